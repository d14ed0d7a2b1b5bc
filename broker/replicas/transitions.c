#include "broker/replicas/transitions.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_cordon.h"
#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/replicas/dir_rules.h"
#include "broker/replicas/fetchers.h"
#include "broker/replicas/follower_token.h"
#include "broker/replicas/handover.h"
#include "broker/replicas/kept_rules.h"
#include "broker/replicas/log_orders.h"
#include "broker/replicas/repair_rules.h"
#include "broker/replicas/salvage_rules.h"
#include "broker/replicas/tier_order.h"
#include "broker/replicas/topic_rules.h"
#include "broker/replicas/truncation_order.h"
#include "broker/config/config_keys.h"
#include "broker/config/topic_settings_cache.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/line_budget.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/fsm_log_loss.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/tier_table.h"
#include "storage/dir/log_dir_health.h"
#include "storage/dir/log_late.h"
#include "storage/dir/log_placement.h"
#include "storage/log/log_account.h"
#include "storage/log/log_cleaning.h"

#define RETRY_NS         5000000000u
#define HANDOVER_POLL_NS 5000000u

struct transition {
    struct list_node node;
    uint64_t sequence;
    struct image *before, *after; /* before: NULL for the whole image at start */
    struct uuid *topics;          /* that changed */
    int32_t topic_count;
    struct str *config_topics; /* whose config changed, in `names` */
    int32_t config_topic_count;
    char *names;
    bool all_configs; /* a broker-level value changed */
    bool brokers;     /* a broker came, went, or changed */
    bool everything;
    bool truncates;           /* it is only a slice of the truncation and tier orders */
    bool reviews;             /* it only reviews the salvage entries, with the kept ones */
    struct node *home;        /* for that review */
    bool again;               /* of what could not be made; its reason has been told */
    _Atomic bool *incomplete; /* set when a log cannot be made */
    struct log *reopens;      /* a reference, if it only reopens this log */
    struct log_reopening how;
    struct log_identity remakes; /* if it has a topic, in `names`, it only remakes this log */
    struct log_remaking remaking;
    bool admits; /* it begins with the admission of a late directory */
    int admitted_index;
    uint64_t pushed_ns;
    bool has_sought_handovers;
    struct handovers handovers;
    struct topic_settings_cache *settings;
    const _Atomic bool *ended; /* the node stops: do no more of it */
};

struct waiter {
    struct list_node node;
    uint64_t sequence;
    struct loop *loop;
    struct message *message;
};

struct transitions {
    struct node *owner;
    struct mutex lock;
    struct list queue GUARDED_BY(lock);
    struct list waiters GUARDED_BY(lock);
    uint64_t pushed GUARDED_BY(lock), done GUARDED_BY(lock); /* sequence numbers */
    uint64_t settled GUARDED_BY(lock);                       /* done, and so are its log orders */
    bool must_collect GUARDED_BY(lock);
    bool begun GUARDED_BY(lock), running GUARDED_BY(lock);
    _Atomic bool ended, incomplete, has_log_orders;
    struct log_orders *log_orders;
    struct image *followed; /* of the job: the last transition's, while log orders are open */
    bool has_truncations, is_truncation_queued; /* of the job */
    int64_t tiered_broker_epoch;    /* of the job: all tiered logs know this registration */
    uint64_t retried_ns;            /* by its caller's thread */
    struct kept_review kept_review; /* likewise */
    struct topic_settings_cache *settings;
    struct tier_orders *tier_orders;
    struct message tier_orders_over, *over; /* of transitions_end() */
    struct loop *over_loop;
    struct line_budget empty_lines;
    /* The first transition waits for a handover. The job posts the message, which sets the timer.
     */
    bool is_paused GUARDED_BY(lock);
    struct message pause;
    struct loop_timer resume;
    bool has_timer; /* of the meta thread */
    struct job job;
};

/* ---- one partition ---- */

static int replica_index(const struct partition_image *p, int32_t node_id)
{
    for (int i = 0; i < p->replica_count; i++)
        if (p->replicas[i] == node_id)
            return i;
    return -1;
}

static enum partition_link_mode link_mode(const struct image *i, const struct uuid *topic_id)
{
    static const enum partition_link_mode modes[] = {
        [MIRROR_MIRRORING] = PARTITION_LINK_FETCHING, [MIRROR_PAUSED] = PARTITION_LINK_HALTED,
        [MIRROR_STOPPED] = PARTITION_LINK_HALTED,     [MIRROR_DRAINING] = PARTITION_LINK_FETCHING,
        [MIRROR_SEALING] = PARTITION_LINK_SEALING,    [MIRROR_ABORTING] = PARTITION_LINK_ABORTING,
        [MIRROR_PROMOTED] = PARTITION_LINK_PROMOTED,  [MIRROR_FROZEN] = PARTITION_LINK_FROZEN,
    };
    const struct mirror_image *m = link_table_mirror(image_links(i), topic_id);

    return m != NULL ? modes[m->state] : PARTITION_LINK_NONE;
}

/* The mirror's state is a part of the partition's, so it arrives with the epoch that it raised. */
static void fill_state(const struct image *i, const struct partition_image *p,
                       const struct log_identity *id, struct partition_state *s)
{
    *s = (struct partition_state){
        .leader = p->leader,
        .leader_epoch = p->leader_epoch,
        .partition_epoch = p->partition_epoch,
        .replica_count = MIN(p->replica_count, PARTITION_REPLICAS_MAX),
        .isr_count = MIN(p->isr_count, PARTITION_REPLICAS_MAX),
        .incoming = p->adding_count,
        .reassigning = p->adding_count + p->removing_count > 0,
        .effective_min_isr = p->effective_min_isr,
        .durable = p->durable,
        .recovering = p->leader_recovery == LEADER_RECOVERING,
        .reports_log = log_loss_awaits_report(i, p),
        .first_lost_epoch = p->first_lost_epoch,
        .recovering_epoch = p->recovering_epoch > 0 ? p->recovering_epoch : -1,
        .removal_offset = p->removal_offset,
        .drops_stalled = image_feature(i, "fluxmq.version") >= DURABLE_DEFAULT_LEVEL,
        .lacks_replicas = partition_lacks_replicas(i, p),
        .link_mode = link_mode(i, &id->topic_id),
        .purged = kept_table_floor(image_kept(i), &id->topic_id, id->partition),
    };
    if (s->link_mode != PARTITION_LINK_NONE)
        s->writable_epoch =
            link_table_partition(image_links(i), &id->topic_id, id->partition).writable_epoch;
    for (int r = 0; r < s->replica_count; r++) {
        s->replicas[r] = p->replicas[r];
        s->live_broker_epochs[r] = replica_may_be_in_sync(i, p, p->replicas[r])
                                       ? image_broker(i, p->replicas[r])->epoch
                                       : -1;
        s->directories[r] = load_be32(p->directories[r].b);
        s->is_stuck[r] = replica_is_stuck(i, p, p->replicas[r]);
    }
    for (int r = 0; r < s->isr_count; r++) {
        const struct broker_image *b = image_broker(i, p->isr[r]);

        s->isr[r] = p->isr[r];
        s->isr_broker_epochs[r] = b != NULL ? b->epoch : -1;
    }
}

/* Whether this node is a member of the ISR under a live leader, and another one is too. */
static bool in_sync(const struct node *n, const struct image *i, const struct partition_image *p)
{
    bool member = false;

    for (int r = 0; r < p->isr_count; r++)
        member = member || p->isr[r] == n->config->node_id;
    return member && p->isr_count > 1 && p->leader >= 0 && node_is_registered(n, i) &&
           !image_broker(i, n->config->node_id)->fenced;
}

static void tell_replica(struct node *n, const struct image *i, const struct partition_image *p,
                         struct replica *r)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct partition_state state;

    fill_state(i, p, id, &state);
    /* R1: what an earlier life led this one does not, for its log may have lost its end: the epoch
     * would begin a second time, at another offset. */
    if (state.leader == n->config->node_id && !node_is_registered(n, i))
        state.leader = -1;
    state.is_electable = dir_rules_is_electable(p, n->config->node_id);
    if (tier_table_topic(image_tiers(i), &id->topic_id) != NULL && node_is_registered(n, i)) {
        struct tier_partition tier =
            tier_table_partition(image_tiers(i), &id->topic_id, id->partition);

        state.tiered_end_offset = tier.end_offset;
        state.tiered_end_epoch = tier.end_epoch;
    }
    /* An image from before this registration may be older than the log, and an unclean election
     * may have reset the removal offset in between. */
    log_set_removal_offset(replica_log(r), node_is_registered(n, i) ? p->removal_offset : 0);
    if (truncation_order_is_due(i, r) ||
        (state.leader == n->config->node_id &&
         tier_orders_hold(n->transitions->tier_orders, i, r, &state))) {
        state.leader = -1;
        n->transitions->has_truncations = true;
    }
    log_account_set_role(replica_log(r), state.is_electable,
                         dir_rules_is_adding(p, n->config->node_id));
    replica_set_state(r, &state);
    log_set_in_sync(replica_log(r), in_sync(n, i, p), p->replica_count == 1);
}

/* Whether a replica that a reassignment removes may hold records that an unclean election dropped,
 * because no leader has compared it since (F14). */
static bool may_be_last_copy(struct node *n, struct log *l, const struct partition_image *old,
                             const struct partition_image *new)
{
    if (new == NULL || new->recovering_epoch == 0 || log_start_offset(l) == log_end_offset(l))
        return false;

    int32_t epoch = log_latest_epoch(l);

    if (epoch >=
        new->recovering_epoch) /* a higher epoch than the leader's is of another recovery */
        return epoch > new->leader_epoch;

    const struct log_identity *id = log_identity(l);
    struct replica *r = replica_manager_find(n->replicas, &id->topic_id, id->partition);
    struct fetch_log_view view = {.confirmed_epoch = -1};

    if (r != NULL)
        (void)replica_fetch_view(r, &view);
    replica_unref(r);
    return old->recovering_epoch != new->recovering_epoch ||
           view.confirmed_epoch < new->recovering_epoch;
}

static struct log_order_origin origin_of(const struct transition *x)
{
    return (struct log_order_origin){.sequence = x->sequence, .is_retry = x->again};
}

static void drop_partition(struct node *n, const struct transition *x, const struct uuid *topic_id,
                           int32_t partition, const struct partition_image *old,
                           const struct partition_image *new)
{
    struct log *l = log_manager_find(n->logs, topic_id, partition);
    bool is_kept = l != NULL && may_be_last_copy(n, l, old, new);
    int64_t kept_high_watermark = kept_rules_prepare_entry(n, x->after, topic_id, partition);

    replica_manager_remove(n->replicas, topic_id, partition);
    if (l != NULL) {
        if (is_kept)
            log_orders_keep_as_stray(n->transitions->log_orders, origin_of(x), l);
        else if (kept_high_watermark >= 0)
            log_orders_keep(n->transitions->log_orders, origin_of(x), l, kept_high_watermark);
        else if (deleted_topics_has(&image_kept(x->after)->purged, topic_id))
            log_orders_purge(n->transitions->log_orders, origin_of(x), l); /* KP4 */
        else
            log_orders_delete(n->transitions->log_orders, origin_of(x), l);
        log_unref(l);
    }
}

/* Whether the log is in a directory that was offline when this node started, or may be: the image
 * need not have heard where it is, unless the replica `is_new`. It waits there for a start that
 * finds it (KIP-858), or until dir_refill.c has it made again. */
static bool is_on_failed_disk(const struct node *n, const struct partition_image *p, bool is_new,
                              const struct log_identity *id)
{
    const struct uuid *home = replica_directory(p, n->config->node_id);
    struct log *l = log_manager_find(n->logs, &id->topic_id, id->partition);
    bool failed = false, found = l != NULL;

    if (found)
        log_unref(l);
    if (found || (uuid_is_zero(home) && is_new))
        return false;
    for (int i = 0; i < log_manager_dir_count(n->logs); i++) {
        struct placement_view v = log_placement_view(n->logs, i);

        if (!v.is_offline && uuid_eq(&v.id, home))
            return false;
        failed = failed || log_manager_dir_health(n->logs, i).is_offline;
    }
    return failed;
}

/* D7: a start never creates an empty replica without saying so. */
static void report_if_new(const struct node *n, const struct partition_image *p, struct log *l)
{
    const struct log_identity *id = log_identity(l);

    if (log_reached_before(l) >= 0 || log_offline_reason(l) != NULL)
        return;
    logger_write(n->logger,
                 p->replica_count > 1
                     ? line_budget_take(&n->transitions->empty_lines, n->logger, LOG_WARN,
                                        "start empty and fetch from their leaders")
                     : LOG_WARN,
                 "node",
                 "%s-%d is in none of log.dirs, so this replica starts empty. Either it is newly "
                 "assigned, or its directory is missing. %s",
                 id->topic, id->partition,
                 p->replica_count > 1 ? "It fetches any records from the leader"
                                      : "If it had records, no other replica has them");
}

static struct uuid tier_folder(const struct image *i, const struct uuid *topic_id)
{
    const struct tier_topic *t = tier_table_topic(image_tiers(i), topic_id);

    return t != NULL ? t->folder : (struct uuid){{0}};
}

/* Whether the topic's link mode or tiering changes, which concerns all of its partitions. */
static bool changes_mode(const struct transition *x, const struct uuid *topic_id)
{
    if (x->before == NULL)
        return false;

    struct uuid before = tier_folder(x->before, topic_id), after = tier_folder(x->after, topic_id);

    return link_mode(x->before, topic_id) != link_mode(x->after, topic_id) ||
           !uuid_eq(&before, &after);
}

static bool has_log(struct node *n, const struct uuid *topic_id, int32_t partition)
{
    struct log *l = log_manager_find(n->logs, topic_id, partition);

    if (l != NULL)
        log_unref(l);
    return l != NULL;
}

/* Returns a reference. If it returns NULL, the log has been ordered or will be retried. */
static struct log *obtain_log(struct node *n, const struct transition *x,
                              const struct log_identity *id, const struct log_config *config)
{
    struct log *l = log_manager_find(n->logs, &id->topic_id, id->partition);
    struct errmsg why = {""};

    if (l != NULL)
        return l;
    if (x->before != NULL || x->again) {
        log_orders_create(n->transitions->log_orders, origin_of(x), x->after, id, config);
        return NULL;
    }
    /* A node that starts has all its logs before it registers. */
    if (log_manager_create(n->logs, id, config, &l, &why) == ERR_NONE)
        return l;
    atomic_store(x->incomplete, true);
    log_error(n->logger, "node", "%s-%d cannot be created and will be retried: %s", id->topic,
              id->partition, why.text);
    return NULL;
}

/* KP3: a replica of a restored topic does not begin empty if this node has its records. Returns
 * true if the log has been ordered or will be retried. */
static bool awaits_restore(struct node *n, const struct transition *x, const struct topic_image *t,
                           const struct log_identity *id)
{
    const struct topic_origin *origin = kept_table_origin(image_kept(x->after), &t->id);
    struct log_orders *orders = n->transitions->log_orders;
    struct log_origin from;

    if (!kept_rules_origin(x->after, t, id->partition, &from) ||
        has_log(n, &t->id, id->partition) ||
        (!from.is_range &&
         fsm_kept_missed_purge(x->after, &from.source, id->partition, n->config->node_id)))
        return false;

    bool is_being_kept = !from.is_range && image_topic_by_id(x->after, &from.source) == NULL &&
                         (has_log(n, &from.source, id->partition) ||
                          log_orders_is_open(orders, origin->source_name, id->partition));

    if (is_being_kept)
        atomic_store(&n->transitions->incomplete, true);
    return is_being_kept || log_orders_restore(orders, origin_of(x), id, &from) ||
           log_manager_late_path(n->logs) != NULL; /* that directory may have the records */
}

static void follow_partition(struct node *n, const struct transition *x,
                             const struct topic_image *t, int32_t partition, bool is_new,
                             const struct topic_rules *rules)
{
    const struct partition_image *p = topic_partition(t, partition);
    struct replica *r = replica_manager_find(n->replicas, &t->id, partition);

    if (r == NULL) {
        char topic[LOG_TOPIC_SIZE];
        struct log_identity id = {.topic = topic, .topic_id = t->id, .partition = partition};

        (void)snprintf(topic, sizeof topic, "%.*s", STR_ARG(t->name));
        if (log_orders_is_open(n->transitions->log_orders, t->name, partition) ||
            dir_rules_awaits_late_dir(n, p, &id, is_new) || is_on_failed_disk(n, p, is_new, &id) ||
            awaits_restore(n, x, t, &id))
            return;
        if (partition_awaits_recovery(p))
            log_manager_take_back(n->logs, &id);

        struct log *l = obtain_log(n, x, &id, &rules->settings.log);

        if (l == NULL)
            return;
        if (x->again)
            log_info(n->logger, "node", "%s-%d was created after a retry", id.topic, partition);
        if (x->before == NULL && !x->again)
            report_if_new(n, p, l);
        log_configure(l, &rules->settings.log);
        kept_rules_begin_log(x->after, t, l);
        r = replica_manager_add(n->replicas, l, log_checkpointed_high_watermark(l));
        topic_rules_apply(rules, r, partition);
        log_unref(l);
    } else if (rules->settings.log.is_tiered || rules->depends_on_leader ||
               changes_mode(x, &t->id)) {
        topic_rules_apply(rules, r, partition);
    }
    tell_replica(n, x->after, p, r);
    replica_unref(r);
}

/* ---- whose a folder is ---- */

static bool is_assigned(const struct topic_image *t, int32_t partition, int32_t node_id)
{
    const struct partition_image *p = t != NULL ? topic_partition(t, partition) : NULL;

    return p != NULL && replica_index(p, node_id) >= 0;
}

/* Ids are random: two that share half of their bytes are one, of which some bits have changed. */
static bool resembles(const struct uuid *a, const struct uuid *b)
{
    int same = 0;

    for (size_t i = 0; i < sizeof a->b; i++)
        same += a->b[i] == b->b[i];
    return same >= (int)sizeof a->b / 2;
}

enum log_claim transitions_claim(const struct image *i, int32_t node_id,
                                 const struct log_identity *folder, struct uuid *right_id)
{
    const struct topic_image *by_id = image_topic_by_id(i, &folder->topic_id);
    const struct topic_image *by_name = image_topic(i, str_from(folder->topic));

    if (by_id != NULL && by_id == by_name)
        return is_assigned(by_id, folder->partition, node_id) ? LOG_OURS : LOG_STRAY;
    if (!is_assigned(by_name, folder->partition, node_id))
        return is_assigned(by_id, folder->partition, node_id) ? LOG_MISNAMED : LOG_STRAY;
    if (by_id == NULL && !resembles(&by_name->id, &folder->topic_id))
        return LOG_STRAY; /* an earlier topic of this name [H19] */
    *right_id = by_name->id;
    return LOG_WRONG_ID;
}

/* ---- one topic ---- */

static void configure_partition(struct node *n, const struct topic_rules *rules, int32_t partition)
{
    struct replica *r = replica_manager_find(n->replicas, &rules->topic->id, partition);

    if (r != NULL) {
        topic_rules_apply(rules, r, partition);
        replica_unref(r);
    }
}

/* If `all_told` is set, every replica that x->after assigns here exists and has its state. */
static void change_topic(struct node *n, const struct transition *x, const struct uuid *topic_id,
                         bool all_told)
{
    const struct topic_image *before =
        x->before != NULL ? image_topic_by_id(x->before, topic_id) : NULL;
    const struct topic_image *after = image_topic_by_id(x->after, topic_id);
    int32_t was = before != NULL ? before->partition_count : 0;
    int32_t is = after != NULL ? after->partition_count : 0;
    struct topic_rules rules = {.leaders = NULL};
    bool is_new_mode = changes_mode(x, topic_id);

    if (after != NULL)
        topic_rules_read(n, x->settings, x->after, after, &rules);
    for (int32_t p = 0; p < MAX(was, is) && !atomic_load(x->ended); p++) {
        const struct partition_image *old = p < was ? topic_partition(before, p) : NULL;
        const struct partition_image *new = p < is ? topic_partition(after, p) : NULL;
        int32_t me = n->config->node_id;
        bool was_here = old != NULL && replica_index(old, me) >= 0;

        if (old == new && !is_new_mode)
            continue; /* images share what did not change */

        bool is_here = new != NULL &&replica_index(new, me) >= 0;

        if (is_here && was_here &&
            (old->move_reason != new->move_reason ||
             (rules.depends_on_leader && old->leader != new->leader)))
            configure_partition(n, &rules, p);
        if (is_here && (!all_told || is_new_mode))
            follow_partition(n, x, after, p, x->before != NULL && !was_here, &rules);
        else if (!is_here && was_here &&
                 !log_orders_is_open(n->transitions->log_orders, before->name, p))
            drop_partition(n, x, topic_id, p, old, new);
    }
    topic_rules_deinit(&rules);
}

static void configure_topic(struct node *n, const struct transition *x, const struct topic_image *t)
{
    struct topic_rules rules;

    kept_rules_follow_retention(n, x->before, x->after, t);
    topic_rules_read(n, x->settings, x->after, t, &rules);
    for (int32_t p = 0; p < t->partition_count; p++)
        configure_partition(n, &rules, p);
    topic_rules_deinit(&rules);
}

/* ---- after a log order ---- */

struct collection {
    struct transitions *transitions;
    const struct topic_image *topic; /* the one whose rules these are, or NULL */
    struct topic_rules rules;
};

/* LO1: the partition catches up with the transitions that have passed it by. */
static void follow_order(void *ctx, const struct log_order_result *r)
{
    struct collection *c = ctx;
    struct transitions *t = c->transitions;
    struct node *n = t->owner;
    int32_t partition = r->id.partition, me = n->config->node_id;
    const struct topic_image *by_id = image_topic_by_id(t->followed, &r->id.topic_id);
    const struct topic_image *by_name = image_topic(t->followed, str_from(r->id.topic));
    const struct transition x = {.sequence = r->origin.sequence,
                                 .again = r->origin.is_retry,
                                 .before = t->followed,
                                 .after = t->followed};

    if (atomic_load(&t->ended) || (MUTANT(352) && !r->has_log))
        return;
    if (r->is_reopened)
        replica_manager_remove(n->replicas, &r->id.topic_id, partition);
    if (r->has_failed) {
        atomic_store(&t->incomplete, true);
    } else if (r->has_log && !is_assigned(by_id, partition, me)) {
        drop_partition(n, &x, &r->id.topic_id, partition, NULL, NULL);
    } else if (is_assigned(by_name, partition, me)) {
        if (c->topic != by_name) {
            topic_rules_deinit(&c->rules);
            topic_rules_read(n, t->settings, t->followed, by_name, &c->rules);
            c->topic = by_name;
        }
        follow_partition(n, &x, by_name, partition, true, &c->rules);
    }
}

/* Returns the last sequence number for which no log order must be awaited. */
static uint64_t collect_log_orders(struct transitions *t)
{
    struct collection c = {.transitions = t};

    log_orders_collect(t->log_orders, follow_order, &c);
    topic_rules_deinit(&c.rules);
    atomic_store(&t->has_log_orders, !log_orders_are_idle(t->log_orders));
    if (atomic_load(&t->has_log_orders))
        return atomic_load(&t->ended) ? 0 : log_orders_oldest(t->log_orders) - 1;
    if (t->followed != NULL)
        image_unref(t->followed);
    t->followed = NULL;
    return UINT64_MAX;
}

/* ---- the brokers ---- */

static void tell_peer(struct node *n, const struct image *i, const struct broker_image *b)
{
    const struct broker_image *me = image_broker(i, n->config->node_id);
    struct uuid token =
        me != NULL ? follower_token(image_feature(i, "fluxmq.version"), me, b) : (struct uuid){{0}};
    const struct endpoint_image *e = node_peer_endpoint(n, b);
    char host[256] = "";

    if (e != NULL)
        (void)snprintf(host, sizeof host, "%.*s", STR_ARG(e->host));
    fetchers_set_peer(n->fetchers, b->id, host, e != NULL ? e->port : 0, &token);
}

/* Where the others are, and by what they know this node: of its present registration alone. */
static void tell_fetchers(struct node *n, const struct image *i)
{
    const struct broker_image *b;

    if (n->fetchers == NULL)
        return;
    for (int32_t id = -1; (b = image_broker_next(i, id)) != NULL; id = b->id) {
        if (b->id != n->config->node_id)
            tell_peer(n, i, b);
        else if (b->epoch == node_broker_epoch(n))
            fetchers_set_self(n->fetchers, b->epoch);
    }
}

/* Returns false if the partition is assigned here, but has no replica yet. */
static bool tell_if_present(struct node *n, const struct image *i, const struct topic_image *t,
                            int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);

    if (replica_index(p, n->config->node_id) < 0)
        return true;

    struct replica *r = replica_manager_find(n->replicas, &t->id, partition);

    if (r == NULL)
        return false;
    tell_replica(n, i, p, r);
    replica_unref(r);
    return true;
}

static void tell_partition(struct node *n, const struct image *i, const struct topic_image *t,
                           int32_t partition)
{
    (void)tell_if_present(n, i, t, partition);
}

/* Each partition's state names the live brokers. Returns true if every replica was told. */
static bool follow_brokers(struct node *n, const struct transition *x)
{
    bool all_told = !x->everything;
    struct str after = STR_NULL;
    const struct topic_image *t;

    log_manager_allow_cleaning(n->logs,
                               image_feature(x->after, "fluxmq.version") >= COMPACTION_LEVEL);
    if (image_feature(x->after, "fluxmq.version") >= STAMPS_LEVEL)
        log_manager_allow_stamps(n->logs);
    if (image_feature(x->after, "fluxmq.version") >= JOURNAL_LEVEL)
        log_manager_allow_journals(n->logs);
    tell_fetchers(n, x->after);
    while (!x->everything && (t = image_topic_next(x->after, after)) != NULL) {
        for (int32_t p = 0; p < t->partition_count && !atomic_load(x->ended); p++)
            all_told = tell_if_present(n, x->after, t, p) && all_told;
        after = t->name;
    }
    return all_told;
}

/* A registration lets the tiered logs act on the image's offsets, and the same transition may move
 * those. The logs get them before any state of the same image, as in follow_partition(). The
 * failure of another broker alone changes nothing here. */
static void configure_tiered_topics(struct node *n, const struct transition *x)
{
    const struct tier_table *tiers = image_tiers(x->after);
    int64_t epoch =
        node_is_registered(n, x->after) ? image_broker(x->after, n->config->node_id)->epoch : -1;

    if (epoch >= 0 && epoch == n->transitions->tiered_broker_epoch && x->before != NULL &&
        tier_table_shares_states(image_tiers(x->before), tiers))
        return;
    n->transitions->tiered_broker_epoch = epoch;
    for (const struct tier_topic *t = tier_table_topic_next(tiers, NULL); t != NULL;
         t = tier_table_topic_next(tiers, &t->topic_id))
        configure_topic(n, x, image_topic_by_id(x->after, &t->topic_id));
}

static void set_throttles(struct node *n, const struct image *i)
{
    throttle_set_limit(replica_manager_leader_throttle(n->replicas),
                       config_number(n->config, i, "leader.replication.throttled.rate"));
    throttle_set_limit(replica_manager_follower_throttle(n->replicas),
                       config_number(n->config, i, "follower.replication.throttled.rate"));
}

static void carry_out(struct node *n, const struct transition *x)
{
    const struct topic_image *t;

    for (int k = 0; (x->brokers || x->all_configs) && k < log_manager_dir_count(n->logs); k++)
        log_placement_cordon(n->logs, k, config_is_cordoned(n->config, x->after, k));
    if (x->everything || x->all_configs) {
        struct cleaner_config cleaner;

        set_throttles(n, x->after);
        config_cleaner(n->config, x->after, &cleaner);
        log_manager_configure_cleaner(n->logs, &cleaner);
        log_manager_salvage_configure(
            n->logs, config_number(n->config, x->after, "log.salvage.retention.ms"),
            cleaner.is_paused);
        if (cleaner.is_paused)
            log_warn(n->logger, "node",
                     "log.cleanup.paused is true, so retention and compaction free no disk space. "
                     "Remove the setting when the topics' configs are right (see "
                     "docs/operate/recovery.md)");
    }

    if (x->brokers && !x->everything)
        configure_tiered_topics(n, x);

    bool all_told = x->brokers && follow_brokers(n, x);

    if (x->everything) {
        struct str after = STR_NULL;

        while ((t = image_topic_next(x->after, after)) != NULL) {
            change_topic(n, x, &t->id, false);
            after = t->name;
        }
        return;
    }
    for (int32_t i = 0; i < x->topic_count; i++)
        change_topic(n, x, &x->topics[i], all_told);
    if (x->all_configs) {
        struct str after = STR_NULL;

        while ((t = image_topic_next(x->after, after)) != NULL) {
            configure_topic(n, x, t);
            after = t->name;
        }
        return;
    }
    for (int32_t i = 0; i < x->config_topic_count; i++)
        if ((t = image_topic(x->after, x->config_topics[i])) != NULL)
            configure_topic(n, x, t);
}

/* ---- a fenced node ---- */

static void resign(const struct image *i, struct replica *r)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct partition_state state;

    fill_state(i, topic_partition(image_topic_by_id(i, &id->topic_id), id->partition), id, &state);
    state.leader = -1; /* it begins to follow only in its turn in the queue */
    replica_set_state(r, &state);
}

static void resign_topic(struct node *n, const struct image_delta *d, const struct topic_change *c)
{
    int32_t me = n->config->node_id;

    for (int32_t k = 0; k < MIN(c->before->partition_count, c->after->partition_count); k++) {
        const struct leader_change change = {d->before, d->after, topic_partition(c->before, k),
                                             topic_partition(c->after, k)};
        bool is_lost =
            change.old->leader == me && change.new->leader != me && !handover_is_planned(&change);
        struct replica *r = is_lost ? replica_manager_find(n->replicas, &c->id, k) : NULL;

        if (r == NULL)
            continue;
        resign(d->after, r);
        replica_unref(r);
    }
}

/* If the disk hangs, so may the queue and the pool. A node that is fenced or has a demoted
 * directory therefore stops leading on the meta thread. The older states that are still queued
 * cannot undo this (R1) [H9]. */
static void resign_if_fenced(struct node *n, const struct image_delta *d)
{
    const struct broker_image *me = image_broker(d->after, n->config->node_id);

    for (int32_t i = 0; me != NULL && (me->fenced || me->health_count > 0) && i < d->topic_count;
         i++)
        if (d->topics[i].before != NULL && d->topics[i].after != NULL)
            resign_topic(n, d, &d->topics[i]);
}

/* ---- the queue ---- */

static void transition_free(struct transition *x)
{
    if (x->before != NULL)
        image_unref(x->before);
    image_unref(x->after);
    if (x->reopens != NULL)
        log_unref(x->reopens);
    handovers_deinit(&x->handovers);
    free(x->topics);
    free(x->config_topics);
    free(x->names);
    free(x);
}

static void wake_waiters(struct transitions *t) REQUIRES(t->lock)
{
    list_for_each_safe (node, &t->waiters) {
        struct waiter *w = list_entry(node, struct waiter, node);

        if (w->sequence <= t->settled) {
            list_remove(&w->node);
            loop_post(w->loop, w->message);
            free(w);
        }
    }
}

static void enqueue(struct transitions *t, struct transition *x) REQUIRES(t->lock);

static void truncate_some(struct transitions *t, const struct transition *x)
{
    enum truncation_progress progress = truncation_order_obey(t->owner, x->after, tell_partition);
    bool has_tier_orders = tier_orders_obey(t->tier_orders, x->after, tell_partition);

    t->is_truncation_queued = false;
    t->has_truncations = progress == TRUNCATIONS_LEFT || has_tier_orders;
    if (progress == TRUNCATIONS_FAILED)
        atomic_store(&t->incomplete, true);
}

static void queue_orders(struct transitions *t) REQUIRES(t->lock)
{
    struct transition *x = xcalloc(1, sizeof *x);

    x->after = image_slot_acquire(&t->owner->images);
    x->truncates = true;
    enqueue(t, x);
}

static void queue_truncations(struct transitions *t) REQUIRES(t->lock)
{
    if (!t->has_truncations || t->is_truncation_queued || !t->begun)
        return;
    t->is_truncation_queued = true;
    queue_orders(t);
}

static enum salvage_review review_salvage(void *ctx, const struct salvage_manifest *m)
{
    const struct transition *x = ctx;

    return salvage_rules_missed_purge(x->after, x->home->config->node_id, m)
               ? SALVAGE_NO_LONGER_KEPT
               : salvage_rules_review(x->before, x->after, m);
}

static void delete_salvage(void *ctx, const struct salvage_deletion *deletion)
{
    const struct transition *x = ctx;

    log_orders_delete_entry(x->home->transitions->log_orders, origin_of(x), deletion);
}

static void reopen_log(struct transitions *t, const struct transition *x)
{
    const struct log_identity *id = log_identity(x->reopens);
    struct replica *r = replica_manager_find(t->owner->replicas, &id->topic_id, id->partition);

    if (r != NULL && replica_log(r) == x->reopens &&
        repair_rules_is_listed(t->owner, x->after, id) &&
        !log_orders_is_open(t->log_orders, str_from(id->topic), id->partition))
        log_orders_reopen(t->log_orders, origin_of(x), x->reopens, &x->how);
    replica_unref(r);
}

static void remake_log(struct transitions *t, const struct transition *x)
{
    const struct log_identity *id = &x->remakes;

    if (log_orders_is_open(t->log_orders, str_from(id->topic), id->partition) ||
        !dir_rules_may_remake(t->owner, x->after, id))
        return;
    replica_manager_remove(t->owner->replicas, &id->topic_id, id->partition);
    log_orders_remake(t->log_orders, origin_of(x), id, x->remaking);
}

struct admission {
    struct transitions *transitions;
    const struct image *image;
};

static bool is_in_use(void *ctx, const struct log_identity *id)
{
    struct transitions *t = ((struct admission *)ctx)->transitions;
    struct replica *r = replica_manager_find(t->owner->replicas, &id->topic_id, id->partition);
    bool has_replica = r != NULL;

    replica_unref(r);
    return has_replica || log_orders_concerns(t->log_orders, id);
}

static enum log_claim claim_late_log(void *ctx, const struct log_identity *id,
                                     struct uuid *right_id)
{
    const struct admission *a = ctx;

    return transitions_claim(a->image, a->transitions->owner->config->node_id, id, right_id);
}

/* As at a start, the outdated copies and the strays go before any replica is made. */
static void admit_dir(struct transitions *t, const struct transition *x)
{
    struct admission a = {t, x->after};

    log_manager_admit(t->owner->logs, x->admitted_index, is_in_use, &a);
    dir_rules_settle_copies(t->owner);
    log_manager_set_aside_strays_in(t->owner->logs, x->admitted_index, claim_late_log, &a);
}

static void run_transition(struct transitions *t, struct transition *x)
{
    if (x->admits)
        admit_dir(t, x);
    if (x->truncates) {
        truncate_some(t, x);
    } else if (x->reviews) { /* an older image would not know the latest deletions */
        image_unref(x->after);
        x->after = image_slot_acquire(&t->owner->images);
    } else {
        if (x->reopens != NULL)
            reopen_log(t, x);
        else if (x->remakes.topic != NULL)
            remake_log(t, x);
        else
            carry_out(t->owner, x);
        if (t->followed != NULL)
            image_unref(t->followed);
        t->followed = image_ref(x->after);
    }
    x->home = t->owner;
    if (x->everything || x->topic_count > 0 || x->reviews)
        log_manager_salvage_review(t->owner->logs, x->reviews,
                                   &(struct salvage_reviewer){review_salvage, delete_salvage, x});
    transition_free(x);
}

/* R30. The time counts from the delta's arrival, so the waits of several deltas do not add up. */
static bool must_wait(struct transitions *t, struct transition *x)
{
    struct node *n = t->owner;

    for (int32_t i = 0; !x->has_sought_handovers && i < x->topic_count; i++)
        handovers_add_topic(&x->handovers, n, x->before, x->after, &x->topics[i]);
    x->has_sought_handovers = true;
    if (handovers_advance(&x->handovers, x->after, resign))
        return false;
    if (elapsed_ns(env_now_ns(n->env), x->pushed_ns) < HANDOVER_NS)
        return true;
    log_warn(
        n->logger, "node",
        "the next leaders of %zu partitions may not have caught up within %d s, so retries may "
        "be stored twice, and records that only the old leader has acknowledged may be lost",
        x->handovers.count, (int)(HANDOVER_NS / 1000000000));
    return false;
}

/* Returns false, and frees the transition, if the node has stopped meanwhile. */
static bool put_back(struct transitions *t, struct transition *x) REQUIRES(t->lock)
{
    if (!t->begun) {
        transition_free(x);
        return false;
    }
    list_push_front(&t->queue, &x->node);
    t->is_paused = true;
    loop_post(t->owner->meta_loop, &t->pause);
    return true;
}

static bool has_next(const struct transitions *t) REQUIRES(t->lock)
{
    return !t->is_paused && !list_empty(&t->queue);
}

static void work(struct job *j)
{
    struct transitions *t = CONTAINER_OF(j, struct transitions, job);

    mutex_lock(&t->lock);
    while (has_next(t) || t->must_collect) {
        struct transition *x =
            has_next(t) ? list_entry(list_pop_front(&t->queue), struct transition, node) : NULL;

        t->must_collect = false;
        mutex_unlock(&t->lock);

        bool waits = x != NULL && must_wait(t, x);

        if (x != NULL && !waits)
            run_transition(t, x);

        uint64_t unblocked = collect_log_orders(t);

        mutex_lock(&t->lock);
        t->done += waits ? !put_back(t, x) : x != NULL;
        /* After the last waiter, the job must not touch the node again. */
        if (!t->must_collect || !atomic_load(&t->ended))
            t->settled = MAX(t->settled, MIN(t->done, unblocked));
        queue_truncations(t);
        wake_waiters(t);
    }
    t->running = false;
    mutex_unlock(&t->lock);
}

static void run_if_needed(struct transitions *t) REQUIRES(t->lock)
{
    if (t->running || (!t->must_collect && (!t->begun || !has_next(t))))
        return;
    t->running = true;
    t->job.work = work;
    t->job.report_to = NULL;
    env_pool_submit(t->owner->env, JOB_SHORT, &t->job);
}

static void enqueue(struct transitions *t, struct transition *x) REQUIRES(t->lock)
{
    x->ended = &t->ended;
    x->incomplete = &t->incomplete;
    x->settings = t->settings;
    list_push_back(&t->queue, &x->node);
    x->sequence = ++t->pushed;
    run_if_needed(t);
}

static void on_resume(struct loop_timer *timer)
{
    struct transitions *t = CONTAINER_OF(timer, struct transitions, resume);

    mutex_lock(&t->lock);
    t->is_paused = false;
    run_if_needed(t);
    mutex_unlock(&t->lock);
}

static void on_pause(struct message *m)
{
    struct transitions *t = CONTAINER_OF(m, struct transitions, pause);

    if (atomic_load(&t->ended))
        return;
    if (!t->has_timer)
        loop_timer_init(&t->resume, t->owner->meta_loop, on_resume);
    t->has_timer = true;
    loop_timer_set(&t->resume, env_now_ns(t->owner->env) + HANDOVER_POLL_NS);
}

static void on_tier_orders_due(struct node *n)
{
    struct transitions *t = n->transitions;

    mutex_lock(&t->lock);
    if (t->begun)
        queue_orders(t);
    mutex_unlock(&t->lock);
}

static void collect_soon(struct node *n)
{
    struct transitions *t = n->transitions;

    mutex_lock(&t->lock);
    t->must_collect = true;
    run_if_needed(t);
    mutex_unlock(&t->lock);
}

struct transitions *transitions_new(struct node *n)
{
    struct transitions *t = xcalloc(1, sizeof *t);

    t->owner = n;
    t->tiered_broker_epoch = -1;
    t->pause.run = on_pause;
    t->settings = topic_settings_cache_new(n->config, env_random_u64(n->env));
    t->tier_orders = tier_orders_new(n, on_tier_orders_due);
    t->log_orders = log_orders_new(n, &t->ended, collect_soon);
    mutex_init(&t->lock, n->env);
    list_init(&t->queue);
    list_init(&t->waiters);
    return t;
}

void transitions_free(struct transitions *t) NO_LOCK_CHECK
{
    struct list_node *n;

    /* The job wakes the last waiter under the lock, and may still hold it. */
    mutex_lock(&t->lock);
    mutex_unlock(&t->lock);
    while ((n = list_pop_front(&t->queue)) != NULL)
        transition_free(list_entry(n, struct transition, node));
    while ((n = list_pop_front(&t->waiters)) != NULL)
        free(list_entry(n, struct waiter, node));
    mutex_deinit(&t->lock);
    if (t->followed != NULL)
        image_unref(t->followed);
    kept_review_deinit(&t->kept_review);
    log_orders_free(t->log_orders);
    tier_orders_free(t->tier_orders);
    topic_settings_cache_free(t->settings);
    free(t);
}

void transitions_begin(struct transitions *t)
{
    struct transition *x = xcalloc(1, sizeof *x);

    x->after = image_slot_acquire(&t->owner->images);
    x->everything = x->brokers = true;
    mutex_lock(&t->lock);
    t->begun = true;
    enqueue(t, x);
    mutex_unlock(&t->lock);
}

void transitions_reopen(struct transitions *t, struct log *l, const struct log_reopening *how)
{
    mutex_lock(&t->lock);
    if (t->begun) {
        struct transition *x = xcalloc(1, sizeof *x);

        x->after = image_slot_acquire(&t->owner->images);
        x->reopens = log_ref(l);
        x->how = *how;
        enqueue(t, x);
    }
    mutex_unlock(&t->lock);
}

void transitions_remake(struct transitions *t, const struct log_identity *id,
                        struct log_remaking how)
{
    struct transition *x = xcalloc(1, sizeof *x);

    x->after = image_slot_acquire(&t->owner->images);
    x->remakes = *id;
    x->remakes.topic = x->names = xstrdup(id->topic);
    x->remaking = how;
    mutex_lock(&t->lock);
    enqueue(t, x);
    mutex_unlock(&t->lock);
}

void transitions_admit(struct transitions *t, int index)
{
    struct transition *x = xcalloc(1, sizeof *x), *review = xcalloc(1, sizeof *review);

    x->after = image_slot_acquire(&t->owner->images);
    x->everything = x->admits = true;
    x->admitted_index = index;
    review->after = image_ref(x->after);
    review->reviews = true;
    mutex_lock(&t->lock);
    enqueue(t, x);
    enqueue(t, review);
    mutex_unlock(&t->lock);
}

static void queue_review(struct transitions *t)
{
    struct image *i = image_slot_acquire(&t->owner->images);

    mutex_lock(&t->lock);
    if (t->begun && kept_review_has_new_purge(&t->kept_review, i))
        log_manager_erase_journals(t->owner->logs, kept_rules_purge_stamp(i));
    if (t->begun &&
        kept_review_is_due(&t->kept_review, i, log_manager_kept_changes(t->owner->logs))) {
        struct transition *x = xcalloc(1, sizeof *x);

        x->after = image_ref(i);
        x->reviews = true;
        enqueue(t, x);
    }
    mutex_unlock(&t->lock);
    image_unref(i);
}

void transitions_retry(struct transitions *t, uint64_t now_ns)
{
    queue_review(t);
    tier_orders_tick(t->tier_orders);
    if (atomic_load(&t->has_log_orders)) /* a directory may have stalled since */
        collect_soon(t->owner);
    if (elapsed_ns(now_ns, t->retried_ns) < RETRY_NS || !atomic_exchange(&t->incomplete, false))
        return;
    t->retried_ns = now_ns;

    struct transition *x = xcalloc(1, sizeof *x);

    x->after = image_slot_acquire(&t->owner->images);
    x->everything = x->again = true;
    mutex_lock(&t->lock);
    enqueue(t, x);
    mutex_unlock(&t->lock);
}

/* What is gone comes first: a topic that was made anew under its name needs the folders. */
static void copy_topics(struct transition *x, const struct image_delta *d)
{
    x->topics = xcalloc((size_t)d->topic_count + 1, sizeof *x->topics);
    for (int32_t i = 0; i < d->topic_count; i++)
        if (d->topics[i].after == NULL)
            x->topics[x->topic_count++] = d->topics[i].id;
    for (int32_t i = 0; i < d->topic_count; i++)
        if (d->topics[i].after != NULL)
            x->topics[x->topic_count++] = d->topics[i].id;
}

static void copy_configs(struct transition *x, const struct image_delta *d)
{
    size_t bytes = 0, used = 0;

    x->all_configs = d->features_changed; /* some defaults depend on the level */
    for (int32_t i = 0; i < d->config_count; i++) {
        if (d->configs[i].type == CONFIG_BROKER)
            x->all_configs = true;
        else if (d->configs[i].type == CONFIG_TOPIC)
            bytes += (size_t)d->configs[i].name.len;
    }
    x->names = xmalloc(bytes + 1);
    x->config_topics = xcalloc((size_t)d->config_count + 1, sizeof *x->config_topics);
    for (int32_t i = 0; i < d->config_count; i++) {
        struct str name = d->configs[i].name;

        if (d->configs[i].type != CONFIG_TOPIC)
            continue;
        memcpy(x->names + used, name.ptr, (size_t)name.len);
        x->config_topics[x->config_topic_count++] = (struct str){x->names + used, name.len};
        used += (size_t)name.len;
    }
}

void transitions_push(struct transitions *t, const struct image_delta *d)
{
    mutex_lock(&t->lock);
    if (t->begun &&
        (d->topic_count > 0 || d->config_count > 0 || d->brokers_changed || d->features_changed)) {
        struct transition *x = xcalloc(1, sizeof *x);

        x->before = image_ref((struct image *)(uintptr_t)d->before);
        x->after = image_ref((struct image *)(uintptr_t)d->after);
        x->brokers = d->brokers_changed || d->features_changed; /* the level decides the tokens */
        x->pushed_ns = env_now_ns(t->owner->env);
        copy_topics(x, d);
        copy_configs(x, d);
        resign_if_fenced(t->owner, d);
        enqueue(t, x);
    }
    mutex_unlock(&t->lock);
}

void transitions_after(struct transitions *t, struct loop *loop, struct message *m)
{
    mutex_lock(&t->lock);
    if (t->settled >= t->pushed) {
        loop_post(loop, m);
    } else {
        struct waiter *w = xcalloc(1, sizeof *w);

        *w = (struct waiter){.sequence = t->pushed, .loop = loop, .message = m};
        list_push_back(&t->waiters, &w->node);
    }
    mutex_unlock(&t->lock);
}

static void on_tier_orders_over(struct message *m)
{
    struct transitions *t = CONTAINER_OF(m, struct transitions, tier_orders_over);

    transitions_after(t, t->over_loop, t->over);
}

void transitions_end(struct transitions *t, struct loop *loop, struct message *m)
{
    struct list_node *n;

    atomic_store(&t->ended, true);
    if (t->has_timer)
        loop_timer_stop(&t->resume);
    mutex_lock(&t->lock);
    t->begun = false;
    while ((n = list_pop_front(&t->queue)) != NULL) {
        transition_free(list_entry(n, struct transition, node));
        t->done++;
    }
    /* The end counts as one more transition, which also waits for stalled directories. */
    t->pushed++;
    t->done++;
    t->must_collect = true;
    run_if_needed(t);
    mutex_unlock(&t->lock);
    t->over_loop = loop;
    t->over = m;
    t->tier_orders_over.run = on_tier_orders_over;
    tier_orders_end(t->tier_orders, &t->tier_orders_over);
}
