#include "broker/groups/coordinator.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "broker/config/config_controller.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_streams.h"
#include "broker/context/node_context.h"
#include "broker/groups/group_expiry.h"
#include "broker/network/worker.h"
#include "broker/groups/topic_search.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/groups/group_parts.h"
#include "raft-meta/groups/group_running.h"

#define OWNER_SEED        0x6f776e6572ull
#define WALK_STEP         500 /* groups that are looked at in one turn */
#define WARNINGS_MAX      20  /* of group_warn(), in WARNINGS_WINDOW_NS */
#define REFRESH_NS        (1000ull * 1000 * 1000)
#define REFRESH_FAILED_NS (60 * REFRESH_NS)
/* So long after a linearizable check heartbeats are answered without another [H7]. A coordinator
 * may have been deposed meanwhile: its successor gives every member this time, too. */
#define TRUST_NS (3000ull * 1000 * 1000)
/* Of one part of a decision. Other groups of the worker wait for one part, not for the whole. */
#define PART_BYTES ((size_t)1 << 20)
/* A group that lists more than this is large. Descriptions of large groups are limited to a rate.
 */
#define LISTING_BYTES_SMALL   ((size_t)8 << 20)
#define DESCRIBED_NS_PER_BYTE 4 /* 250 MB a second */
#define DESCRIBED_BURST_NS    (1000ull * 1000 * 1000)
#define REFUSALS_LOGGED_NS    (1000ull * 1000 * 1000) /* at most one line in this time */
#define WARNINGS_WINDOW_NS    (60ull * 1000 * 1000 * 1000)

struct coordinator {
    struct worker *worker;
    struct group_batch *batch;
    struct hmap groups;
    struct list all; /* struct live_group, in the order in which they came to life */
    /* Shards as they were when it looked last, and how far the look for groups with members is. */
    struct group_shard shards[GROUP_SHARDS];
    struct message moved, walk;
    _Atomic bool told; /* `moved` is on its way */
    bool walking, closing;
    uint64_t trusted_until_ns;
    uint64_t described_until_ns; /* until when the large descriptions so far use up their rate */
    uint64_t refusal_quiet_ns;   /* no refusal is logged before then */
    uint64_t warnings_end_ns;    /* of the window in which group_warn() counts */
    int64_t warning_count;
    char *walked; /* the last id */
    int32_t walked_size;
    struct group_expiry *expiry;
    struct loop_timer expiry_timer;
    struct group_options defaults; /* of a group without configs */
    uint64_t defaults_index;       /* their image_configs_index(), or 0 */
};

/* A group while somebody belongs to it or asks for it. */
struct live_group {
    struct text_node by_id;
    struct list_node node;
    struct coordinator *owner;
    int32_t shard, epoch; /* of its coordination by this node */
    struct group core;
    struct classic_output output;
    struct loop_timer timer;
    struct list waiting, held; /* struct group_call: in the core; answered, and not yet true */
    uint64_t decided, applied; /* numbers of its decisions; one is on its way at a time: the next
                                * says only what differs from it */
    bool undecided;            /* another is due */
    bool refreshing;           /* a regular expression is looked up again; not before refresh_ns */
    bool has_withheld;         /* see group_note_withheld() */
    uint64_t refresh_ns;
    uint64_t connected_ns; /* the least of group_note_client() since the last decision */
    uint64_t unsettled_ns; /* since when members are on their way to new shares; 0: they are not */
    bool running;          /* a call, which may drop it: it is freed when that has returned */
    bool dropped;          /* only decisions on their way keep it */
    int32_t id_size;
    char id[];
};

/* One decision on its way into the image. */
struct decision {
    struct group_ticket ticket;
    struct group_changes changes;
    struct group_parts parts;
    struct live_group *group;
    uint64_t number;
};

static struct coordinator *owner_of(struct node *n, struct str group)
{
    uint64_t hash = hash_bytes(OWNER_SEED, group.ptr, (size_t)MAX(group.len, 0));

    return n->workers[hash % (uint64_t)n->worker_count]->coordinator;
}

static uint64_t deadline_ns(const struct coordinator *c, const struct image *i)
{
    struct node *n = c->worker->node;

    return env_now_ns(n->env) +
           (uint64_t)config_number(n->config, i, "offsets.commit.timeout.ms") * 1000000u;
}

/* In a quiet cluster the time of the last command, which the image has, can be long ago. */
static int64_t cluster_now_ms(const struct coordinator *c)
{
    struct node *n = c->worker->node;

    return cluster_time_now_ms(&n->images.time, env_now_ns(n->env));
}

static bool is_wide(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= WIDE_GROUPS_LEVEL;
}

/* Not by an image that tells of an earlier life: what that one decided later is not in it [H22]. */
static bool coordinates(const struct coordinator *c, const struct image *i, int32_t shard)
{
    return image_groups(i)->shards[shard].node == c->worker->node->config->node_id &&
           node_is_registered(c->worker->node, i);
}

/* ---- answers leave ---- */

/* On the pool. */
static bool finish_listing(struct request *r, const struct image *i)
{
    struct group_call *call = r->handler_state;

    (void)i;
    return group_listing_finish(&call->listing, &r->arena);
}

void group_send(struct group_call *call)
{
    if (call->listing.large)
        request_send_made(call->request, finish_listing);
    else
        request_send(call->request);
}

static void on_send(struct request *r)
{
    struct group_call *call = r->handler_state;

    if (call->overflow)
        request_overflow(r);
    else if (call->next != NULL)
        call->next(r);
    else
        group_send(call);
}

static void send_now(struct group_call *call)
{
    request_post(call->request, on_send);
}

static void refuse(struct group_call *call, enum err e)
{
    call->refuse(call->request, e);
    send_now(call);
}

/* Who has asked meanwhile whether this node still coordinates finds the answer in its image. */
static void on_confirmed(struct barrier_wait *w)
{
    struct group_call *call = CONTAINER_OF(w, struct group_call, barrier);
    const struct image *i = worker_image(call->owner->worker);
    int32_t shard = group_shard_of(call->group);

    if (w->err == ERR_NONE)
        call->owner->trusted_until_ns =
            MAX(call->owner->trusted_until_ns, call->checked_ns + TRUST_NS);
    if (w->err == ERR_NONE && coordinates(call->owner, i, shard) &&
        image_groups(i)->shards[shard].epoch == call->epoch)
        send_now(call);
    else
        refuse(call, ERR_NOT_COORDINATOR);
}

static void leave(struct group_call *call)
{
    struct coordinator *c = call->owner;

    call->checked_ns = env_now_ns(c->worker->node->env);
    if (call->due > call->arrived || (!call->confirm && call->checked_ns < c->trusted_until_ns)) {
        send_now(call);
        return;
    }
    call->barrier.loop = c->worker->loop;
    call->barrier.deadline_ns = deadline_ns(c, worker_image(c->worker));
    call->barrier.done = on_confirmed;
    raft_node_barrier(c->worker->node->raft, &call->barrier);
}

static void release_held(struct live_group *g)
{
    struct list_node *n;

    while ((n = list_first(&g->held)) != NULL &&
           (list_entry(n, struct group_call, node)->due <= g->applied || MUTANT(35))) {
        list_remove(n);
        leave(list_entry(n, struct group_call, node));
    }
}

void group_reply(struct group_call *call, bool confirm)
{
    struct live_group *g = call->live;

    call->confirm = confirm;
    call->due = g->decided + (g->undecided ? 1 : 0);
    if (list_linked(&call->node))
        list_remove(&call->node);
    list_push_back(&g->held, &call->node);
    release_held(g);
}

void group_overflow(struct group_call *call)
{
    call->overflow = true;
    group_reply(call, false);
}

void group_refuse(struct group_call *call, enum err e)
{
    call->refuse(call->request, e);
    group_reply(call, false);
}

static size_t listing_bytes(const struct live_group *g)
{
    return group_said_bytes(&g->core) +
           (g->core.classic != NULL ? classic_assignment_bytes(g->core.classic) : 0) +
           (g->core.streams != NULL ? group_streams_description_bytes(g->core.streams) : 0);
}

void group_allow_listing(struct group_call *call, struct live_group *g)
{
    size_t bytes = listing_bytes(g);

    if (bytes <= LISTING_BYTES_SMALL)
        return;
    call->request->arena.bytes_max += 2 * bytes; /* for the pieces, and for the whole */
    call->listing.large = true;
}

bool group_allow_description(struct group_call *call, struct live_group *g)
{
    struct coordinator *c = g->owner;
    uint64_t now_ns = group_now_ns(g);
    size_t bytes = listing_bytes(g);

    if (bytes <= LISTING_BYTES_SMALL)
        return true;
    if (c->described_until_ns > now_ns + DESCRIBED_BURST_NS)
        return false;
    c->described_until_ns = MAX(c->described_until_ns, now_ns) + bytes * DESCRIBED_NS_PER_BYTE;
    group_allow_listing(call, g);
    return true;
}

/* ---- the life of a group here ---- */

static void free_if_over(struct live_group *g)
{
    if (!g->dropped || g->running || g->applied < g->decided)
        return;
    classic_output_deinit(&g->output);
    free(g);
}

/* Whoever waits looks for the coordinator again. */
static void drop(struct live_group *g, enum err e)
{
    struct list_node *n;

    if (g->dropped)
        return;
    g->dropped = true;
    loop_timer_stop(&g->timer);
    hmap_remove(&g->owner->groups, &g->by_id.node);
    list_remove(&g->node);
    while ((n = list_pop_front(&g->waiting)) != NULL)
        refuse(list_entry(n, struct group_call, node), e);
    while ((n = list_pop_front(&g->held)) != NULL)
        refuse(list_entry(n, struct group_call, node), e);
    group_deinit(&g->core);
    free_if_over(g);
}

static void drop_if_idle(struct live_group *g)
{
    if (!g->dropped && g->decided == g->applied && !g->undecided && list_empty(&g->waiting) &&
        list_empty(&g->held) && group_is_idle(&g->core))
        drop(g, ERR_NONE);
}

static void on_timer(struct loop_timer *t)
{
    struct live_group *g = CONTAINER_OF(t, struct live_group, timer);

    g->output.store = group_on_time(&g->core, group_now_ns(g), group_output(g));
    group_carry_out(g);
    drop_if_idle(g);
}

static void set_timer(struct live_group *g)
{
    uint64_t next_ns = group_next_ns(&g->core);

    if (next_ns == UINT64_MAX)
        loop_timer_stop(&g->timer);
    else
        loop_timer_set(&g->timer, next_ns);
}

static struct live_group *find(struct coordinator *c, struct str id)
{
    struct text_node *n = hmap_find_text(&c->groups, id);

    return n != NULL ? CONTAINER_OF(n, struct live_group, by_id) : NULL;
}

struct live_group *coordinator_find(struct coordinator *c, struct str id)
{
    return c->closing ? NULL : find(c, id);
}

int32_t group_setting(const struct live_group *g, const char *key)
{
    return config_group_number(g->owner->worker->node->config, group_image_now(g),
                               (struct str){g->id, g->id_size}, key);
}

void group_follow_settings(struct live_group *g)
{
    if (!g->core.o.classic.wide && is_wide(group_image_now(g)))
        group_widen(&g->core);
    if (g->core.consumer != NULL)
        consumer_set_assignment_interval(g->core.consumer,
                                         group_setting(g, "consumer.assignment.interval.ms"));
}

static struct group_share_options share_options_of(const struct live_group *g)
{
    const struct worker *w = g->owner->worker;

    return (struct group_share_options){
        .size_max = (int32_t)config_number(w->node->config, NULL, "group.share.max.size"),
        .session_timeout_ms = group_setting(g, "share.session.timeout.ms"),
        .heartbeat_interval_ms = group_setting(g, "share.heartbeat.interval.ms"),
        .assignment_interval_ms = group_setting(g, "share.assignment.interval.ms"),
        .seed = w->seed,
    };
}

void group_follow_share_settings(struct live_group *g)
{
    g->core.o.share = share_options_of(g);
}

static struct group_streams_options streams_options_of(const struct live_group *g)
{
    const struct worker *w = g->owner->worker;
    struct str allows_update =
        config_own_value(group_image_now(g), CONFIG_GROUP, (struct str){g->id, g->id_size},
                         "streams.topology.update.enable");
    int64_t standbys = group_setting(g, "streams.num.standby.replicas");
    int64_t standbys_max = config_controller_number(w->node->config, group_image_now(g),
                                                    "group.streams.max.standby.replicas");
    struct str keys[STREAMS_TAG_KEYS_MAX];
    int32_t key_count =
        config_streams_tag_keys(w->node->config, group_image_now(g),
                                (struct str){g->id, g->id_size}, keys, STREAMS_TAG_KEYS_MAX);
    struct group_streams_options o = {
        .size_max = (int32_t)config_number(w->node->config, NULL, "group.streams.max.size"),
        .session_timeout_ms = group_setting(g, "streams.session.timeout.ms"),
        .heartbeat_interval_ms = group_setting(g, "streams.heartbeat.interval.ms"),
        .assignment_interval_ms = group_setting(g, "streams.assignment.interval.ms"),
        .initial_delay_ms = group_setting(g, "streams.initial.rebalance.delay.ms"),
        .standby_replicas = (int32_t)MIN(standbys, standbys_max),
        .allows_topology_update = str_eq_lit(allows_update, "true"),
        .seed = w->seed,
    };

    for (int32_t k = 0; k < key_count; k++)
        o.tag_keys[k] = streams_tag_hash(keys[k]);
    return o;
}

void group_follow_streams_settings(struct live_group *g)
{
    g->core.o.streams = streams_options_of(g);
}

/* The first of the node's list. */
static enum assignor default_assignor(const struct config *config)
{
    struct str list = config_value(config, NULL, "group.consumer.assignors"), first;
    enum assignor a = ASSIGNOR_UNIFORM;

    return config_list_next(&list, &first) && assignor_find(first, &a) ? a : ASSIGNOR_UNIFORM;
}

static bool policy_allows(struct str policy, const char *direction)
{
    return str_eq_nocase(policy, direction) || str_eq_nocase(policy, "bidirectional");
}

static struct group_options read_options(const struct live_group *g)
{
    const struct coordinator *c = g->owner;
    const struct config *config = c->worker->node->config;
    const struct image *i = group_image_now(g);
    struct str policy = config_value(config, i, "group.consumer.migration.policy");

    return (struct group_options){
        .may_upgrade = policy_allows(policy, "upgrade"),
        .may_downgrade = policy_allows(policy, "downgrade"),
        .classic =
            {
                .initial_delay_ms =
                    (int32_t)config_number(config, i, "group.initial.rebalance.delay.ms"),
                .size_max = (int32_t)config_number(config, i, "group.max.size"),
                .seed = c->worker->seed,
                .wide = is_wide(i),
            },
        .consumer =
            {
                .session_timeout_ms = group_setting(g, "consumer.session.timeout.ms"),
                .assignment_interval_ms = group_setting(g, "consumer.assignment.interval.ms"),
                .size_max = (int32_t)config_number(config, i, "group.consumer.max.size"),
                .assignor = default_assignor(config),
                .seed = c->worker->seed,
                .wide = is_wide(i),
            },
    };
}

/* A group without members is loaded for each of its commits. */
static struct group_options options_of(const struct live_group *g)
{
    struct coordinator *c = g->owner;
    const struct image *i = group_image_now(g);
    const struct config_entry *entries;
    int32_t count;

    if (image_config_entries(i, CONFIG_GROUP, (struct str){g->id, g->id_size}, &entries, &count))
        return read_options(g);
    if (c->defaults_index == 0 || c->defaults_index != image_configs_index(i) ||
        c->defaults.classic.wide != is_wide(i)) {
        c->defaults_index = image_configs_index(i);
        c->defaults = read_options(g);
    }
    return c->defaults;
}

/* The group as the image has it. NULL: this node's software cannot read that. */
static struct live_group *bring_to_life(struct coordinator *c, const struct image *i, struct str id)
{
    const struct group_image *stored = group_table_find(image_groups(i), id);
    size_t size = (size_t)MAX(id.len, 0);
    struct live_group *g = xcalloc(1, sizeof *g + size + 1);
    struct group_options o;

    g->owner = c;
    g->shard = group_shard_of(id);
    g->epoch = image_groups(i)->shards[g->shard].epoch;
    g->connected_ns = UINT64_MAX;
    g->id_size = (int32_t)size;
    if (size > 0)
        memcpy(g->id, id.ptr, size);
    o = options_of(g);
    if (group_stored_kind(stored) == GROUP_SHARE)
        o.share = share_options_of(g);
    if (group_stored_kind(stored) == GROUP_STREAMS)
        o.streams = streams_options_of(g);
    if (group_init(&g->core, &o, stored, group_now_ns(g) + TRUST_NS) != ERR_NONE) {
        log_error(c->worker->node->logger, "group",
                  "%.*s: this version of fluxmq cannot read the stored state of the group; check "
                  "that all nodes run the same version",
                  STR_ARG(id));
        free(g);
        return NULL;
    }
    list_init(&g->waiting);
    list_init(&g->held);
    loop_timer_init(&g->timer, c->worker->loop, on_timer);
    hmap_insert_text(&c->groups, &g->by_id, (struct str){g->id, g->id_size});
    list_push_back(&c->all, &g->node);
    set_timer(g);
    return g;
}

static enum err find_or_bring_to_life(struct coordinator *c, struct str id, struct live_group **out)
{
    const struct image *i = worker_image(c->worker);
    const struct group_shard *shard = &image_groups(i)->shards[group_shard_of(id)];
    struct live_group *g = find(c, id);

    *out = NULL;
    if (c->closing || (shard->node >= 0 && shard->node != c->worker->node->config->node_id))
        return ERR_NOT_COORDINATOR;
    if (shard->node < 0 || !node_is_registered(c->worker->node, i))
        return ERR_COORDINATOR_NOT_AVAILABLE;
    if (g != NULL && g->epoch != shard->epoch) { /* it was away */
        drop(g, ERR_NOT_COORDINATOR);
        g = NULL;
    }
    if (g == NULL)
        g = bring_to_life(c, i, id);
    *out = g;
    return g != NULL ? ERR_NONE : ERR_COORDINATOR_NOT_AVAILABLE;
}

/* ---- requests come ---- */

static void arrive(struct group_call *call)
{
    enum err e = find_or_bring_to_life(call->owner, call->group, &call->live);
    struct live_group *g = call->live;

    if (e != ERR_NONE) {
        refuse(call, e);
        return;
    }
    call->epoch = g->epoch;
    call->arrived = g->decided;
    list_push_back(&g->waiting, &call->node);
    g->running = true;
    call->run(call, g);
    drop_if_idle(g);
    g->running = false;
    free_if_over(g);
}

static void on_arrive(struct message *m)
{
    arrive(CONTAINER_OF(m, struct request, message)->handler_state);
}

void coordinator_ask(struct group_call *call)
{
    struct request *r = call->request;

    r->handler_state = call;
    call->live = NULL;
    call->owner = owner_of(r->home, call->group);
    if (call->owner->worker == r->worker) {
        arrive(call);
        return;
    }
    r->message.run = on_arrive;
    loop_post(call->owner->worker->loop, &r->message);
}

/* ---- regular expressions ---- */

/* One of a group's, which new topics may match. The group may be gone when it is done. */
struct refresh {
    struct topic_search search;
    struct coordinator *owner;
    struct principal *viewer; /* a copy that belongs to this worker, or NULL */
    struct str group;
    char bytes[];
};

static void on_refreshed(struct topic_search *s)
{
    struct refresh *f = CONTAINER_OF(s, struct refresh, search);
    struct live_group *g = find(f->owner, f->group);

    if (g != NULL) {
        g->refreshing = false;
        if (s->err != ERR_NONE) {
            log_warn(f->owner->worker->node->logger, "group",
                     "%.*s: cannot match the group's regular expression against new topics: %s",
                     g->id_size, g->id, s->why.text);
            g->refresh_ns = group_now_ns(g) + REFRESH_FAILED_NS;
        } else if (group_of(g)->consumer != NULL) {
            struct classic_output *out = group_output(g);

            group_follow_settings(g);

            const struct image *image = group_image_now(g);

            out->store =
                consumer_on_topics(group_of(g)->consumer, &s->pattern, image, group_now_ns(g));
            group_carry_out(g);
        }
    }
    topic_pattern_clear(&s->pattern);
    principal_unref(f->viewer);
    free(f);
}

static void start_refresh(struct live_group *g, struct str text, const struct principal *viewer)
{
    struct refresh *f = xcalloc(1, sizeof *f + (size_t)(g->id_size + text.len));

    if (viewer != NULL)
        f->search.viewer = f->viewer =
            principal_new_in_groups(viewer->user, viewer->group_list, viewer->host.ptr);
    memcpy(f->bytes, g->id, (size_t)g->id_size);
    memcpy(f->bytes + g->id_size, text.ptr, (size_t)text.len);
    f->owner = g->owner;
    f->group = (struct str){f->bytes, g->id_size};
    f->search.pattern.text = (struct str){f->bytes + g->id_size, text.len};
    f->search.done = on_refreshed;
    g->refreshing = true;
    g->refresh_ns = group_now_ns(g) + REFRESH_NS;
    topic_search_start(g->owner->worker->searcher, &f->search);
}

/* Not more often than REFRESH_NS: topics may come by the thousand. */
static void refresh_patterns(struct live_group *g)
{
    struct str text;

    if (g->owner->worker->options.authorizer == NULL && !g->refreshing &&
        g->core.consumer != NULL && group_now_ns(g) >= g->refresh_ns &&
        consumer_stale_pattern(g->core.consumer, group_image_now(g), &text))
        start_refresh(g, text, NULL);
}

void group_refresh_pattern(struct live_group *g, struct str text, const struct principal *viewer)
{
    /* A new token may give the member more groups, although no topic or ACL has changed. */
    const bool has_new_token =
        viewer->group_count > 0 && viewer->login_ns + REFRESH_NS > g->refresh_ns;

    if (text.len > 0 && !g->refreshing && group_now_ns(g) >= g->refresh_ns &&
        (has_new_token || consumer_pattern_is_stale(g->core.consumer, text, group_image_now(g))))
        start_refresh(g, text, viewer);
}

void group_note_withheld(struct live_group *g)
{
    g->has_withheld = true;
}

bool group_has_withheld(const struct live_group *g)
{
    return g->has_withheld;
}

struct worker *group_worker(const struct live_group *g)
{
    return g->owner->worker;
}

/* ---- decisions ---- */

static void decide(struct live_group *g);

/* Below WIDE_GROUPS_LEVEL a decision is one command, however large. */
static void send_part(struct decision *d)
{
    const struct live_group *g = d->group;
    size_t part_bytes = g->owner->worker->node->group_part_bytes;

    if (part_bytes == 0)
        part_bytes = PART_BYTES;
    group_parts_next(&d->parts, &d->changes.change,
                     is_wide(group_image_now(g)) ? part_bytes : SIZE_MAX);
    group_ticket_change(&d->ticket, &d->parts.part);
    group_batch_add(g->owner->batch, &d->ticket);
}

void group_warn(const struct live_group *g, const char *what, const char *why)
{
    struct coordinator *c = g->owner;

    if (group_now_ns(g) >= c->warnings_end_ns) {
        c->warnings_end_ns = group_now_ns(g) + WARNINGS_WINDOW_NS;
        c->warning_count = 0;
    }
    if (c->warning_count++ < WARNINGS_MAX)
        log_warn(c->worker->node->logger, "group", "%.*s: %s %s", g->id_size, g->id, what, why);
}

static void log_refusal(const struct live_group *g, const char *why)
{
    struct coordinator *c = g->owner;

    if (group_now_ns(g) < c->refusal_quiet_ns)
        return;
    c->refusal_quiet_ns = group_now_ns(g) + REFUSALS_LOGGED_NS;
    log_warn(c->worker->node->logger, "group",
             "%.*s: a member is refused with GROUP_MAX_SIZE_REACHED. %s", g->id_size, g->id, why);
}

static const char *why_not_stored(const struct decision *d)
{
    /* The command around the change takes far less than the margin. */
    if (protobuf_c_message_get_packed_size(&d->parts.part.base) < COMMAND_BYTES_MAX - 1024)
        return "The groups and offsets of this cluster have reached their limit of 512 MiB. Delete "
               "unused groups, or shorten offsets.retention.minutes.";
    if (!is_wide(group_image_now(d->group)))
        return "The group's subscriptions and assignments are larger than 4 MiB together. To allow "
               "more, raise the feature fluxmq.version to 7.";
    return "The subscription and assignment of one member are larger than 4 MiB. Add members, or "
           "subscribe to fewer topics.";
}

static void on_decided(struct group_ticket *t, enum err e)
{
    struct decision *d = CONTAINER_OF(t, struct decision, ticket);
    struct live_group *g = d->group;

    /* A part follows only one that was applied, and never follows the group's deletion. */
    if (e == ERR_NONE && !g->dropped && !group_parts_are_sent(&d->parts)) {
        send_part(d);
        return;
    }
    g->applied = d->number;
    if (e == ERR_NONE && !g->dropped) {
        if (g->undecided)
            decide(g);
        release_held(g);
        drop_if_idle(g);
    } else if (!g->dropped && e == ERR_GROUP_MAX_SIZE_REACHED) {
        log_refusal(g, why_not_stored(d));
        drop(g, e);
    } else if (!g->dropped) {
        log_warn(g->owner->worker->node->logger, "group",
                 "%.*s: the group's state could not be stored (%s); its members must find the "
                 "coordinator again",
                 g->id_size, g->id, err_name(e));
        drop(g, e);
    } else {
        free_if_over(g);
    }
    group_changes_deinit(&d->changes);
    free(d);
}

void group_note_client(struct live_group *g, uint64_t connected_ns)
{
    g->connected_ns = MIN(g->connected_ns, connected_ns);
}

static void store_running(struct live_group *g, int64_t now_ms, struct group_changes *c)
{
    const struct image *i = group_image_now(g);
    int64_t client_since_ms =
        g->connected_ns != UINT64_MAX
            ? cluster_time_now_ms(&g->owner->worker->node->images.time, g->connected_ns)
            : now_ms;

    g->connected_ns = UINT64_MAX;
    if (group_kind_commits_offsets(g->core.kind) &&
        image_feature(i, "fluxmq.version") >= NEW_PARTITION_START_LEVEL)
        group_running_store(group_table_find(image_groups(i), (struct str){g->id, g->id_size}),
                            client_since_ms, now_ms, c);
}

static void decide(struct live_group *g)
{
    struct decision *d = xcalloc(1, sizeof *d);
    int64_t now_ms = MUTANT(140) ? image_time_ms(group_image_now(g)) : cluster_now_ms(g->owner);

    g->undecided = false;
    group_changes_init(&d->changes);
    group_store(&g->core, now_ms, &d->changes);
    store_running(g, now_ms, &d->changes);
    d->changes.change.group = g->id;
    d->changes.change.coordinator_epoch = g->epoch;
    d->group = g;
    d->number = ++g->decided;
    d->ticket.done = on_decided;
    send_part(d);
}

static void log_rebalance(const struct live_group *g, const char *reason)
{
    log_info(g->owner->worker->node->logger, "group", "%.*s: rebalance after generation %d: %s",
             g->id_size, g->id, g->output.generation, reason);
}

static void time_rebalance(struct live_group *g)
{
    uint64_t now_ns = group_now_ns(g);

    if (!group_is_settled(&g->core)) {
        if (g->unsettled_ns == 0)
            g->unsettled_ns = now_ns;
    } else if (g->unsettled_ns != 0) {
        histogram_record(&g->owner->worker->metrics.rebalances,
                         elapsed_ns(now_ns, g->unsettled_ns) / 1000);
        g->unsettled_ns = 0;
    }
}

void group_carry_out(struct live_group *g)
{
    struct classic_output *out = &g->output;
    /* Not as an argument: compilers differ on the order, which the simulator's traces show. */
    const struct image *image = group_image_now(g);

    if (group_settle(&g->core, image, group_now_ns(g), out))
        log_info(g->owner->worker->node->logger, "group",
                 "%.*s: the group was converted back to the classic protocol", g->id_size, g->id);

    if (out->refusal != NULL)
        log_refusal(g, out->refusal);
    if (out->reason != NULL)
        log_rebalance(g, out->reason);
    g->undecided = g->undecided || out->store;
    if (g->undecided && g->applied == g->decided)
        decide(g);
    for (int32_t i = 0; i < out->count; i++) {
        struct group_call *call = out->answers[i].token;

        if (call->fill_answer(call, g, &out->answers[i]))
            group_reply(call, out->answers[i].err == ERR_NONE);
        else
            group_overflow(call);
    }
    refresh_patterns(g);
    time_rebalance(g);
    set_timer(g);
}

static void on_ticket(struct group_ticket *t, enum err e)
{
    struct group_call *call = CONTAINER_OF(t, struct group_call, ticket);

    call->done(call, MUTANT(37) ? ERR_NONE : e);
    send_now(call);
}

static void submit(struct group_call *call, void (*done)(struct group_call *call, enum err e))
{
    list_remove(&call->node);
    call->done = done;
    call->ticket.done = on_ticket;
    group_batch_add(call->owner->batch, &call->ticket);
}

void group_commit(struct group_call *call, struct live_group *g, MetaCommitOffsets *body,
                  void (*done)(struct group_call *call, enum err e))
{
    body->group = call->group_text;
    body->coordinator_epoch = g->epoch;
    group_ticket_commit(&call->ticket, body);
    submit(call, done);
}

void group_commit_pending(struct group_call *call, struct live_group *g, MetaTxnOffsets *body,
                          void (*done)(struct group_call *call, enum err e))
{
    body->commit->group = call->group_text;
    body->commit->coordinator_epoch = g->epoch;
    meta_group_batch__item__init(&call->ticket.item);
    call->ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS;
    call->ticket.item.txn_offsets = body;
    submit(call, done);
}

void group_forget(struct group_call *call, struct live_group *g,
                  void (*done)(struct group_call *call, enum err e))
{
    CHECK(group_member_count(&g->core) == 0);
    meta_group_change__init(&call->forget);
    call->forget.group = call->group_text;
    call->forget.coordinator_epoch = g->epoch;
    call->forget.forget = true;
    group_ticket_change(&call->ticket, &call->forget);
    submit(call, done);
    /* Who comes now comes to a new group. */
    drop(g, ERR_COORDINATOR_NOT_AVAILABLE);
}

/* ---- tours ---- */

static void on_tour(struct message *m)
{
    struct request *r = CONTAINER_OF(m, struct request, message);
    struct group_tour *tour = r->handler_state;
    struct coordinator *c = r->home->workers[tour->at]->coordinator;

    list_for_each (n, &c->all) {
        const struct live_group *g = list_entry(n, struct live_group, node);

        if (group_exists(g))
            tour->visit(tour, (struct str){g->id, g->id_size}, &g->core);
    }
    tour->at++;
    coordinator_tour(tour);
}

void coordinator_tour(struct group_tour *tour)
{
    struct request *r = tour->request;

    r->handler_state = tour;
    if (tour->at == r->home->worker_count) {
        request_post(r, tour->next);
        return;
    }
    r->message.run = on_tour;
    loop_post(r->home->workers[tour->at]->loop, &r->message);
}

/* ---- what handlers ask ---- */

struct group *group_of(struct live_group *g)
{
    return &g->core;
}

bool group_exists(const struct live_group *g)
{
    return !group_is_idle(&g->core) || group_table_find(image_groups(group_image_now(g)),
                                                        (struct str){g->id, g->id_size}) != NULL;
}

uint64_t group_now_ns(const struct live_group *g)
{
    return env_now_ns(g->owner->worker->node->env);
}

const struct image *group_image_now(const struct live_group *g)
{
    return worker_image(g->owner->worker);
}

struct classic_output *group_output(struct live_group *g)
{
    classic_output_reset(&g->output);
    return &g->output;
}

/* ---- coordination comes and goes ---- */

/* Groups with members that are this worker's, some at a time. */
static void on_walk(struct message *m)
{
    struct coordinator *c = CONTAINER_OF(m, struct coordinator, walk);
    const struct image *i = worker_image(c->worker);
    const struct group_image *g = NULL;
    const bool expiring = group_expiry_is_looking(c->expiry);

    c->walking = !c->closing && group_expiry_survey(c->expiry);
    if (c->walking) {
        loop_post(c->worker->loop, &c->walk);
        return;
    }
    for (int steps = 0; steps < (expiring ? GROUP_EXPIRY_STEP : WALK_STEP) && !c->closing &&
                        (steps == 0 || !worker_turn_is_long(c->worker));
         steps++) {
        struct str after = c->walked != NULL ? (struct str){c->walked, c->walked_size} : STR_NULL;
        struct str id;

        g = group_table_next(image_groups(i), after);
        if (g == NULL)
            break;
        id = group_image_id(g);
        c->walked = xrealloc(c->walked, (size_t)id.len + 1);
        memcpy(c->walked, id.ptr, (size_t)id.len);
        c->walked_size = id.len;
        if (owner_of(c->worker->node, id) != c)
            continue;
        if (expiring)
            group_expiry_visit_as_leader(c->expiry, i, g);
        if (!coordinates(c, i, group_shard_of(id)))
            continue;

        const struct live_group *live = find(c, id);

        if (live == NULL && group_stored_member_count(g) > 0)
            live = bring_to_life(c, i, id);
        if (expiring)
            group_expiry_visit_as_coordinator(c->expiry, i, g, live != NULL ? &live->core : NULL);
    }
    if (g == NULL || c->closing) {
        free(c->walked);
        c->walked = NULL;
        group_expiry_end(c->expiry);
        return;
    }
    c->walking = true;
    loop_post(c->worker->loop, &c->walk);
}

static void begin_walk(struct coordinator *c)
{
    free(c->walked); /* from the beginning */
    c->walked = NULL;
    if (!c->walking)
        on_walk(&c->walk);
}

static void set_expiry(struct coordinator *c)
{
    int64_t interval_ms =
        config_number(c->worker->node->config, NULL, "offsets.retention.check.interval.ms");

    loop_timer_set(&c->expiry_timer, after_ms(env_now_ns(c->worker->node->env), interval_ms));
}

static void on_expiry(struct loop_timer *t)
{
    struct coordinator *c = CONTAINER_OF(t, struct coordinator, expiry_timer);

    /* A look that began again each time might never reach the last groups. */
    if (!group_expiry_is_looking(c->expiry)) {
        group_expiry_begin(c->expiry);
        begin_walk(c);
    }
    set_expiry(c);
}

static void on_moved(struct message *m)
{
    struct coordinator *c = CONTAINER_OF(m, struct coordinator, moved);
    const struct group_table *t;
    bool gained = false;

    /* A store would not order the read of the image after it, but an exchange does. */
    (void)atomic_exchange(&c->told, false);
    t = image_groups(worker_image(c->worker));
    list_for_each_safe (n, &c->all) {
        struct live_group *g = list_entry(n, struct live_group, node);

        if (t->shards[g->shard].epoch != g->epoch)
            drop(g, ERR_NOT_COORDINATOR);
    }
    for (int32_t i = 0; i < GROUP_SHARDS; i++) {
        gained = gained || (t->shards[i].epoch != c->shards[i].epoch &&
                            t->shards[i].node == c->worker->node->config->node_id);
        c->shards[i] = t->shards[i];
    }
    if (!gained || c->closing)
        return;
    begin_walk(c);
    if (!loop_timer_is_set(&c->expiry_timer))
        set_expiry(c);
}

void coordinator_shards_moved(struct coordinator *c)
{
    if (!atomic_exchange(&c->told, true))
        loop_post(c->worker->loop, &c->moved);
}

struct group_batch *coordinator_batch(struct coordinator *c)
{
    return c->batch;
}

struct coordinator *coordinator_new(struct worker *w)
{
    struct coordinator *c = xcalloc(1, sizeof *c);

    c->worker = w;
    c->batch = group_batch_new(w);
    c->expiry = group_expiry_new(w, c->batch);
    hmap_init(&c->groups, w->seed);
    list_init(&c->all);
    c->moved.run = on_moved;
    c->walk.run = on_walk;
    return c;
}

void coordinator_start(struct coordinator *c)
{
    loop_timer_init(&c->expiry_timer, c->worker->loop, on_expiry);
}

void coordinator_close(struct coordinator *c)
{
    loop_timer_stop(&c->expiry_timer);
    c->closing = true;
    list_for_each_safe (n, &c->all)
        drop(list_entry(n, struct live_group, node), ERR_NOT_COORDINATOR);
}

bool coordinator_is_quiet(const struct coordinator *c)
{
    return group_batch_is_idle(c->batch);
}

void coordinator_free(struct coordinator *c)
{
    hmap_deinit(&c->groups);
    group_batch_free(c->batch);
    group_expiry_free(c->expiry);
    free(c->walked);
    free(c);
}
