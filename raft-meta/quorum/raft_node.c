/* raft-meta/quorum/raft_node.c -- see raft_node.h and raft_node_internal.h; the invariants are in
 * README.md.
 *
 * libraft is entered only from events of the loop, never from one of its own callbacks: those post
 * `pump`.
 */
#include "raft-meta/quorum/raft_node.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/libraft/raft_files.h"
#include "raft-meta/quorum/raft_node_internal.h"

#define RAFT_DIR_NAME               "fluxmq-raft"
#define FORMING_NAME                "forming"
#define SOUND_NAME                  "sound"
#define MEMBER_NAME                 "member"
#define LEADERLESS_NS               1000000000u
#define SNAPSHOT_AFTER_BYTES_MIN    ((uint64_t)1 << 20)
#define SNAPSHOT_AFTER_BYTES_QUIET  ((uint64_t)1 << 17) /* where the last one is that old */
#define SNAPSHOT_QUIET_NS           60000000000u
#define SNAPSHOT_NEVER              (UINT32_MAX / 4)
#define MIN_INSYNC_REPLICAS_DEFAULT "2"

static const enum config_resource config_types[] = {
    CONFIG_TOPIC, CONFIG_BROKER, CONFIG_BROKER_LOGGER, CONFIG_CLIENT_METRICS, CONFIG_GROUP};

uint64_t node_now_ns(const struct raft_node *n)
{
    return env_now_ns(n->o.env);
}

void node_post_pump(struct raft_node *n)
{
    if (n->pump_posted)
        return;
    n->pump_posted = true;
    loop_post(n->o.loop, &n->pump);
}

void node_fail(struct raft_node *n, enum err e, const char *why)
{
    if (n->state == STATE_LOADING) /* raft_node_new() will say it */
        errmsg_set(&n->problem, "%s", why);
    if (n->state == STATE_LOADING || n->state == STATE_CLOSING || n->state == STATE_FAILED)
        return;
    n->state = STATE_FAILED;
    log_error(n->o.logger, "raft", "%s", why);
    n->o.on_fatal(n->o.ctx, e, why);
}

/* ---- the members ---- */

int node_voter_count(const struct raft_node *n)
{
    int count = 0;

    if (n->guard == NULL || n->raft.configuration.n == 0)
        return MAX(n->voter_count, 1);
    for (unsigned i = 0; i < n->raft.configuration.n; i++)
        count += n->raft.configuration.servers[i].role == RAFT_VOTER;
    return count;
}

bool node_is_member(const struct raft_node *n, int32_t node_id)
{
    for (unsigned i = 0; n->guard != NULL && i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        struct uuid directory;
        int32_t id;

        if (s->role == RAFT_VOTER && quorum_parse_address(n, s->address, &id, &directory) &&
            id == node_id)
            return true;
    }
    return false;
}

static bool only_self_is_configured(const struct raft_node *n)
{
    return n->voter_count == 0 || (n->voter_count == 1 && n->voters[0].node_id == n->o.node_id);
}

bool node_is_alone(const struct raft_node *n)
{
    return n->guard != NULL ? node_voter_count(n) <= 1 : only_self_is_configured(n);
}

bool node_leads(const struct raft_node *n)
{
    return n->guard != NULL && guard_leads(n->guard);
}

bool node_observes(const struct raft_node *n)
{
    if (n->state != STATE_JOINING && n->state != STATE_READY)
        return false;
    /* One who is not yet a voter, or is no more, is told nothing by libraft, and does not know. */
    return n->guard == NULL || (!node_leads(n) && (!members_is_settled(n) ||
                                                   node_now_ns(n) - n->led_ns > LEADERLESS_NS));
}

uint64_t node_applied(const struct raft_node *n)
{
    uint64_t own = n->guard != NULL ? raft_last_applied((struct raft *)(uintptr_t)&n->raft) : 0;

    return MAX(MAX(own, feed_index(n)), image_index(n->image));
}

/* ---- the state machine ---- */

static bool delta_is_empty(const struct image_delta *d)
{
    return d->topic_count == 0 && d->config_count == 0 && !d->brokers_changed &&
           !d->features_changed && !d->coordinators_changed;
}

/* A node finds its own commands by their request ids, whoever led when they were stored. */
static void take_outcome(struct raft_node *n, const MetaCommand *c, uint64_t index, MetaOutcome *o)
{
    if (c->node == n->o.node_id)
        proposals_resolve(n, c, index, o);
    else
        meta_outcome__free_unpacked(o, NULL);
}

static enum err apply_commands(struct raft_node *n, struct fsm_step *s, uint64_t index,
                               const void *bytes, size_t size)
{
    struct entry_reader r;
    MetaCommand *c;

    entry_reader_init(&r, bytes, size);
    for (int i = 0;; i++) {
        enum err e = entry_reader_next(&r, &c);

        if (e != ERR_NONE) {
            n->is_too_old = e == ERR_UNSUPPORTED_VERSION;
            errmsg_set(&n->problem, "entry %" PRIu64 ", command %d: %s", index, i,
                       e == ERR_UNSUPPORTED_VERSION
                           ? "written by a newer version of fluxmq; this one cannot go on"
                           : "malformed");
            return e;
        }
        if (c == NULL)
            return ERR_NONE;
        take_outcome(n, c, index, fsm_apply(s, c));
        meta_command__free_unpacked(c, NULL);
        counter_add(&n->commands, 1);
    }
}

/* Some times the last snapshot: so the log takes a bounded multiple of what it leads to, on the
 * disk, in memory and at a start, and snapshots a bounded share of what is written. */
static uint64_t snapshots_worth(const struct raft_node *n, uint64_t least, uint64_t most)
{
    return MIN(MAX((uint64_t)4 * n->snapshot_bytes, least), most);
}

static bool needs_snapshot(const struct raft_node *n)
{
    bool quiet = node_now_ns(n) - n->snapshot_ns >= SNAPSHOT_QUIET_NS;

    return n->snapshot_always ||
           n->bytes_since_snapshot >=
               snapshots_worth(n, quiet ? SNAPSHOT_AFTER_BYTES_QUIET : SNAPSHOT_AFTER_BYTES_MIN,
                               SNAPSHOT_AFTER_BYTES);
}

static void count_entry(struct raft_node *n, size_t size)
{
    counter_add(&n->entries, 1);
    counter_add(&n->entry_bytes, size);
    if (n->guard == NULL)
        return;
    n->bytes_since_snapshot += size;
    n->entries_since_snapshot++;
    if (needs_snapshot(n))
        raft_set_snapshot_threshold(&n->raft, 1);
}

static bool may_go_on(struct raft_node *n, const struct image *i)
{
    struct errmsg why;

    if (n->o.knows_features == NULL || n->o.knows_features(n->o.ctx, i, &why))
        return true;
    n->is_too_old = true;
    node_fail(n, ERR_CONFIG, why.text);
    return false;
}

enum err node_apply(struct raft_node *n, uint64_t index, const void *bytes, size_t size)
{
    const struct image_delta *d;
    struct fsm_step *s;
    enum err e;

    if (index <= image_index(n->image)) /* it came by the other way */
        return ERR_NONE;
    s = fsm_begin(n->image, index);
    e = apply_commands(n, s, index, bytes, size);
    if (e != ERR_NONE) {
        fsm_step_free(s);
        if (n->state != STATE_LOADING)
            node_fail(n, n->is_too_old ? ERR_CONFIG : ERR_IO, n->problem.text);
        return e;
    }
    d = fsm_finish(s);
    if (d->features_changed && !may_go_on(n, fsm_step_image(s))) {
        fsm_step_free(s);
        return ERR_UNSUPPORTED_VERSION;
    }
    image_unref(n->image);
    n->image = image_ref(fsm_step_image(s));
    atomic_store_explicit(&n->applied_index.value, index, memory_order_relaxed);
    if (!node_leads(n))
        cluster_time_follow(&n->o.slot->time, image_time_ms(n->image), node_now_ns(n));
    if (n->state != STATE_LOADING) {
        image_slot_publish(n->o.slot, n->image);
        if (!delta_is_empty(d))
            n->o.on_delta(n->o.ctx, d);
    }
    fsm_step_free(s);
    proposals_answer_resolved(n);
    count_entry(n, size);
    return ERR_NONE;
}

static int on_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct raft_node *n = fsm->data;

    *result = NULL;
    /* libraft counts it as applied only when we have returned. */
    return node_apply(n, raft_last_applied(&n->raft) + 1, buf->base, buf->len) == ERR_NONE
               ? 0
               : RAFT_MALFORMED;
}

/* ---- a snapshot of another node's: everything may have changed ---- */

static void add_topics(const struct image *from, struct image_delta *d, struct topic_change *list)
{
    const struct topic_image *t = NULL;

    while ((t = image_topic_next(from, t != NULL ? t->name : STR_NULL)) != NULL) {
        const struct topic_image *before = image_topic_by_id(d->before, &t->id);

        if (from == d->after && before != NULL)
            continue; /* it is there already */
        list[d->topic_count++] = (struct topic_change){
            .id = t->id, .before = before, .after = image_topic_by_id(d->after, &t->id)};
    }
}

static int32_t count_configs(const struct image *i)
{
    int32_t count = 0;

    for (size_t k = 0; k < ARRAY_COUNT(config_types); k++) {
        for (struct str name = STR_NULL; image_config_next(i, config_types[k], name, &name);)
            count++;
    }
    return count;
}

static void add_configs(const struct image *from, struct image_delta *d, struct config_change *list)
{
    for (size_t k = 0; k < ARRAY_COUNT(config_types); k++) {
        for (struct str name = STR_NULL; image_config_next(from, config_types[k], name, &name);) {
            const struct config_entry *entries;
            int32_t count;

            if (from == d->after &&
                image_config_entries(d->before, config_types[k], name, &entries, &count))
                continue;
            list[d->config_count++] = (struct config_change){config_types[k], name};
        }
    }
}

static void show_jump(struct raft_node *n, const struct image *before)
{
    struct image_delta d = {.before = before,
                            .after = n->image,
                            .brokers_changed = true,
                            .features_changed = true,
                            .coordinators_changed = true};
    size_t topics = (size_t)image_topic_count(before) + (size_t)image_topic_count(n->image);
    size_t configs = (size_t)count_configs(before) + (size_t)count_configs(n->image);
    struct topic_change *topic_list = xcalloc(topics + 1, sizeof *topic_list);
    struct config_change *config_list = xcalloc(configs + 1, sizeof *config_list);

    add_topics(before, &d, topic_list);
    add_topics(n->image, &d, topic_list);
    add_configs(before, &d, config_list);
    add_configs(n->image, &d, config_list);
    d.topics = topic_list;
    d.configs = config_list;
    n->o.on_delta(n->o.ctx, &d);
    free(topic_list);
    free(config_list);
}

enum err node_install(struct raft_node *n, struct image *i)
{
    struct image *before = n->image;

    if (image_index(i) < image_index(before)) { /* Q1 */
        image_unref(i);
        return ERR_NONE;
    }
    if (!may_go_on(n, i)) {
        image_unref(i);
        return ERR_UNSUPPORTED_VERSION;
    }
    n->image = i;
    atomic_store_explicit(&n->applied_index.value, image_index(i), memory_order_relaxed);
    cluster_time_follow(&n->o.slot->time, image_time_ms(i), node_now_ns(n));
    if (n->state != STATE_LOADING) {
        image_slot_publish(n->o.slot, n->image);
        n->restored++;
        show_jump(n, before);
        proposals_after_restore(n);
    }
    image_unref(before);
    return ERR_NONE;
}

static int on_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct raft_node *n = fsm->data;
    struct errmsg why;
    struct image *i;
    enum err e = snapshot_decode(buf->base, buf->len, &i, &why);

    if (e != ERR_NONE) {
        n->is_too_old = e == ERR_UNSUPPORTED_VERSION;
        errmsg_set(&n->problem, "the newest snapshot: %s", why.text);
        return RAFT_CORRUPT;
    }
    if (node_install(n, i) != ERR_NONE)
        return RAFT_CORRUPT;
    n->snapshot_bytes = buf->len;
    raft_free(buf->base);
    return 0;
}

/* ---- snapshots ---- */

static int on_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;
    /* Kept for peers that lag: behind it they need a snapshot [H24]. The faster it is written, the
     * more. */
    uint64_t least = MIN(n->bytes_since_snapshot, SNAPSHOT_AFTER_BYTES_MIN);
    uint64_t trail = n->snapshot_always        ? 1
                     : node_voter_count(n) > 1 ? snapshots_worth(n, least, 2 * SNAPSHOT_AFTER_BYTES)
                                               : least;
    uint64_t each = n->bytes_since_snapshot / MAX(n->entries_since_snapshot, (uint64_t)1) + 1;

    *bufs = NULL;
    *count = 0;
    if (n->frozen != NULL || !guard_may_snapshot(n->guard) ||
        image_index(n->image) > raft_last_applied(&n->raft) || /* the feed was ahead */
        !raft_space_fits_snapshot(n->space, n->snapshot_bytes))
        return RAFT_BUSY;
    n->frozen = image_ref(n->image);
    /* libraft counts entries, we bytes: by the average since the last snapshot. */
    raft_set_snapshot_trailing(&n->raft, (unsigned)MAX(trail / each, (uint64_t)1));
    raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
    n->bytes_since_snapshot = n->entries_since_snapshot = 0;
    n->snapshot_ns = node_now_ns(n);
    return 0;
}

/* On the pool: the image is immutable. */
static int on_snapshot_async(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;
    struct raft_buffer *list;

    snapshot_encode(n->frozen, &n->encoded);
    list = raft_malloc(n->encoded.part_count * sizeof *list);
    CHECK(list != NULL);
    for (size_t i = 0; i < n->encoded.part_count; i++)
        list[i] = (struct raft_buffer){n->encoded.parts[i].bytes, n->encoded.parts[i].size};
    *bufs = list;
    *count = (unsigned)n->encoded.part_count;
    return 0;
}

static int on_snapshot_finalize(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct raft_node *n = fsm->data;

    if (*bufs != NULL)
        raft_free(*bufs);
    *bufs = NULL;
    *count = 0;
    n->snapshot_bytes = n->encoded.bytes_total;
    snapshot_deinit(&n->encoded);
    image_unref(n->frozen);
    n->frozen = NULL;
    counter_add(&n->snapshots, 1);
    return 0;
}

/* ---- the meta loop ---- */

static void begin_close(struct raft_node *n);

static void become_ready(struct raft_node *n)
{
    n->state = STATE_READY;
    quorum_update(n);
    loop_post(n->ready_loop, n->ready);
}

static void on_formed(struct proposal *p)
{
    struct raft_node *n = CONTAINER_OF(p, struct raft_node, form);
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;
    struct errmsg why;

    proposal_release(p);
    if (n->state != STATE_FORMING)
        return;
    if (e != ERR_NONE && image_cluster_id(n->image).len == 0) {
        errmsg_set(&why, "the cluster could not be formed: %s", err_name(e));
        node_fail(n, ERR_IO, why.text);
        return;
    }
    log_info(n->o.logger, "raft", "formed cluster %.*s", STR_ARG(image_cluster_id(n->image)));
    become_ready(n);
    node_post_pump(n);
}

/* This node leads, and has applied all that was committed before. */
static void lead(struct raft_node *n)
{
    struct submission *s;

    if (image_cluster_id(n->image).len > 0) {
        become_ready(n);
        return;
    }
    n->state = STATE_FORMING; /* the cluster id is the first command [H1] */
    /* It may be that of a peer's directory by now. */
    free(n->form.command->form_cluster->cluster_id);
    n->form.command->form_cluster->cluster_id = proto_str(str_from(n->cluster_id));
    s = submission_new(n->form.command, &n->form, n->o.node_id);
    s->command->lane = META_LANE_CONTROLLER;
    s->command->request_id = n->next_request_id++;
    n->waiting_count++;
    list_push_front(&n->control, &s->node);
}

/* As a follower: ready when the image holds all that was committed when a leader was asked. */
static void on_joined(struct barrier_wait *w)
{
    struct raft_node *n = CONTAINER_OF(w, struct raft_node, join);

    n->join_asked = false;
    if (n->state != STATE_JOINING || w->err != ERR_NONE)
        return;
    if (image_cluster_id(n->image).len == 0) {
        node_post_pump(n);
        return;
    }
    become_ready(n);
    node_post_pump(n);
}

static void join(struct raft_node *n)
{
    if (node_leads(n)) {
        lead(n);
    } else if (!n->join_asked && n->leader_id >= 0 && n->leader_id != n->o.node_id) {
        n->join_asked = true;
        n->join.done = on_joined;
        n->join.loop = n->o.loop;
        raft_node_barrier(n, &n->join);
    }
}

static void pump_closing(struct raft_node *n)
{
    /* Whoever is handed the leadership begins at once; without this it waits for the time-out. */
    if (n->guard != NULL && !guard_has_failed(n->guard) && !n->close_at_once &&
        node_voter_count(n) > 1 && guard_leads(n->guard) && node_now_ns(n) < n->close_deadline_ns) {
        guard_transfer(n->guard);
        return;
    }
    if (!n->flying)
        begin_close(n);
}

static void on_pump(struct message *m)
{
    struct raft_node *n = CONTAINER_OF(m, struct raft_node, pump);

    n->pump_posted = false;
    if (n->state == STATE_FAILED) {
        proposals_refuse(n, ERR_IO);
        return;
    }
    if (n->state == STATE_CLOSING) {
        pump_closing(n);
        return;
    }
    if (n->state == STATE_OUTSIDE)
        return;
    if (n->guard != NULL)
        guard_poll(n->guard);
    quorum_refresh_leader(n);
    members_update(n);
    if (n->state == STATE_FAILED)
        return;
    if (n->state == STATE_JOINING)
        join(n);
    restore_update(n);
    node_sessions_update(n);
    proposals_pump(n);
    feed_update(n);
    quorum_update(n);
}

/* Called at the end of each event of libraft. */
static void on_guard_event(void *ctx)
{
    struct raft_node *n = ctx;
    bool leads;

    if (n->state == STATE_LOADING || n->guard == NULL)
        return;
    leads = guard_leads(n->guard);
    if (leads != n->was_leading || guard_leader(n->guard) != n->seen_leader ||
        n->raft.current_term != n->seen_term || proposals_may_go_on(n) || feed_has_news(n) ||
        n->state == STATE_CLOSING)
        node_post_pump(n);
}

/* Proposals whose time is over; and a look at what no event tells. */
static void on_sweep(struct loop_timer *t)
{
    struct raft_node *n = CONTAINER_OF(t, struct raft_node, sweep);
    uint64_t now_ns = node_now_ns(n);

    if (n->state != STATE_CLOSING && n->state != STATE_FAILED) {
        proposals_sweep(n, now_ns);
        quorum_sweep(n, now_ns);
        if (n->space != NULL)
            raft_space_renew(n->space, n->snapshot_bytes);
    }
    node_post_pump(n);
    if (n->transport != NULL || proposals_waiting(n))
        loop_timer_set(t, now_ns + SWEEP_NS);
}

/* ---- starting ---- */

/* `sound` stands beside the files while no write or sync of them has failed. It need not outlive a
 * power failure: then there is nothing left to doubt. */
static void sound_path(const struct raft_node *n, char out[PATH_BYTES_MAX + 16])
{
    (void)snprintf(out, PATH_BYTES_MAX + 16, "%s/%s", n->raft_dir, SOUND_NAME);
}

static bool is_sound(struct raft_node *n)
{
    char path[PATH_BYTES_MAX + 16];
    struct errmsg ignored;
    struct file *f;

    sound_path(n, path);
    if (file_open(n->o.env, path, 0, &f, &ignored) != ERR_NONE)
        return false;
    file_unref(f);
    return true;
}

static void note_sound(struct raft_node *n, bool sound)
{
    char path[PATH_BYTES_MAX + 16];
    struct errmsg ignored;
    struct file *f;

    sound_path(n, path);
    if (!sound)
        (void)!disk_unlink(n->o.env, path, &ignored);
    else if (file_open(n->o.env, path, FILE_CREATE, &f, &ignored) == ERR_NONE)
        file_unref(f);
}

static void on_guard_fatal(void *ctx, const char *what, int raft_error)
{
    struct raft_node *n = ctx;
    struct errmsg why;

    errmsg_set(&why, "%s: %s failed: %s (%s)", n->raft_dir, what, raft_strerror(raft_error),
               n->inner->errmsg);
    note_sound(n, false);
    node_fail(n, ERR_IO, why.text);
    node_post_pump(n);
}

static void on_guard_restart(void *ctx)
{
    node_fail(ctx, ERR_IO,
              "the log of this voter was rolled back past a change of members; it must restart");
}

static void on_guard_leading(void *ctx)
{
    node_post_pump(ctx);
}

static bool is_voter(void *ctx, int32_t node)
{
    const struct raft_node *n = ctx;

    if (n->guard != NULL && n->raft.configuration.n > 0)
        return node_is_member(n, node);
    for (int i = 0; i < n->voter_count; i++) {
        if (n->voters[i].node_id == node)
            return true;
    }
    return false;
}

static void random_bytes(void *ctx, void *out, size_t size)
{
    env_random(((struct raft_node *)ctx)->o.env, out, size);
}

/* "RAFT-ID NODE@DIRECTORY": whose files they are, also while the log does not say it. */
static enum err note_member(struct raft_node *n, struct errmsg *why)
{
    char path[PATH_BYTES_MAX + 16], text[WIRE_ADDRESS_MAX + 32];
    int size = snprintf(text, sizeof text, "%llu %s\n", n->raft.id, n->address);

    (void)snprintf(path, sizeof path, "%s/%s", n->raft_dir, MEMBER_NAME);
    return file_replace(n->o.env, path, text, (size_t)size, why);
}

/* The log may name this voter, too, and the greater id counts. A file that is damaged is left
 * aside, unless this directory has voted before under another id: then only it tells whose the log
 * is. Whether the log is this voter's at all, check_identity() sees. */
static enum err read_member(struct raft_node *n, struct errmsg *why)
{
    char path[PATH_BYTES_MAX + 16];
    const char *space;
    uint8_t *bytes;
    int64_t id;
    size_t size;
    enum err e;

    (void)snprintf(path, sizeof path, "%s/%s", n->raft_dir, MEMBER_NAME);
    e = file_slurp(n->o.env, path, WIRE_ADDRESS_MAX + 32, &bytes, &size, why);
    if (e == ERR_NOT_FOUND) /* then the log says it */
        return ERR_NONE;
    if (e != ERR_NONE)
        return e;
    space = memchr(bytes, ' ', size);

    bool whole = space != NULL && bytes[size - 1] == '\n' &&
                 parse_int64((struct str){(char *)bytes, (int32_t)(space - (char *)bytes)}, &id) &&
                 id > 0 &&
                 str_eq_lit((struct str){space + 1, (int32_t)((char *)bytes + size - space) - 2},
                            n->address);

    free(bytes);
    n->member_id = whole ? (raft_id)id : 0;
    if (whole)
        return ERR_NONE;
    errmsg_set(why, "%s: offset 0: expected a raft id and voter %s", path, n->address);
    if (n->retired_id != 0)
        return ERR_CORRUPT;
    log_warn(n->o.logger, "raft", "%s; what the log says counts", why->text);
    return ERR_NONE;
}

static enum err write_forming(struct raft_node *n, bool present, struct errmsg *why)
{
    char path[PATH_BYTES_MAX + 16];
    enum err e;

    (void)snprintf(path, sizeof path, "%s/%s", n->raft_dir, FORMING_NAME);
    if (present)
        return file_replace(n->o.env, path, "1\n", 2, why);
    e = disk_unlink(n->o.env, path, why);
    if (e == ERR_NONE || e == ERR_NOT_FOUND)
        e = dir_sync(n->o.env, n->raft_dir, why);
    return e;
}

/* First formation [H1]. The note in meta.properties says for ever that this voter has had files;
 * `forming` says that it may not have had them yet: a voter that has not finished it has never
 * voted nor stored anything, and begins anew. So it is there before anything else goes. */
static enum err prepare_formation(struct raft_node *n, struct errmsg *why)
{
    enum err e;

    /* It is about the log that was here before. */
    e = raft_note_remove(n->o.env, n->raft_dir, "cutting", why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    if ((e = disk_mkdir(n->o.env, n->raft_dir, why)) != ERR_NONE ||
        (e = write_forming(n, true, why)) != ERR_NONE ||
        (e = dir_sync(n->o.env, n->dir, why)) != ERR_NONE ||
        (e = disk_clear_dir(n->o.env, n->raft_dir, FORMING_NAME, why)) != ERR_NONE)
        return e;
    return n->o.on_note_raft_files(n->o.ctx, why);
}

/* What exists before libraft may vote: the first configuration, or, for one who joins, a term. */
static enum err first_files(struct raft_node *n, const struct raft_configuration *members,
                            struct errmsg *why)
{
    struct raft_io *io = guard_io(n->guard);
    int rv = members != NULL ? raft_bootstrap(&n->raft, members) : io->set_term(io, 1);
    enum err e;

    if (rv != 0 || guard_has_failed(n->guard)) {
        errmsg_set(why, "%s: cannot begin a log: %s (%s)", n->raft_dir, raft_strerror(rv),
                   io->errmsg);
        return ERR_IO;
    }
    note_sound(n, true);
    e = note_member(n, why);
    return e == ERR_NONE ? write_forming(n, false, why) : e;
}

/* What is corrupt, the error tells. */
static void log_cut(void *ctx, const struct raft_finding *f)
{
    const struct raft_node *n = ctx;

    if (f->kind == RAFT_TORN)
        log_info(n->o.logger, "raft", "%s/%s: cut at offset %" PRIu64 ", nothing is lost: %s",
                 n->raft_dir, f->file, f->offset, f->what);
}

/* What an operator can do about files that cannot be used. */
static void add_way_out(const struct raft_node *n, struct errmsg *why)
{
    size_t size = strlen(why->text);

    if (n->votes_alone)
        (void)snprintf(why->text + size, sizeof why->text - size,
                       ". To give up what follows it: fluxmq repair %s", n->dir);
    else
        (void)snprintf(why->text + size, sizeof why->text - size, ". " RAFT_REJOIN, n->raft_dir);
}

/* What is on the disk decides whether this voter begins, goes on, or must not start. */
static enum err look_at_files(struct raft_node *n, bool *fresh, struct errmsg *why)
{
    struct raft_files_report r;
    bool sound = is_sound(n);
    enum err e = raft_files_check(&(struct raft_files_options){.env = n->o.env,
                                                               .dir = n->raft_dir,
                                                               .voter = n->address,
                                                               .cut_torn = true,
                                                               .rewrite = !sound,
                                                               .on_finding = log_cut,
                                                               .ctx = n},
                                  &r, why);

    if (e != ERR_NONE)
        return e;
    n->votes_alone = r.votes_alone;
    if (r.any && !sound)
        note_sound(n, true);
    if ((e = members_load(n, why)) != ERR_NONE || (e = read_member(n, why)) != ERR_NONE)
        return e;
    /* What an earlier voter of this directory has left is of no use to anyone [H1]. */
    *fresh = !r.any || r.forming || (n->retired_id != 0 && n->member_id <= n->retired_id);
    if (!r.any && !r.forming && n->o.had_raft_files && n->retired_id == 0) {
        errmsg_set(why,
                   "%s: the files of this voter are missing, though meta.properties says that it "
                   "has had them: its votes and its log are lost. Put them back, or remove "
                   "meta.properties in each data directory to begin as an empty node",
                   n->raft_dir);
        return ERR_CONFIG;
    }
    if (*fresh || r.corrupt_count == 0)
        return ERR_NONE;
    errmsg_set(why, "%s/%s: offset %" PRIu64 ": %s", n->raft_dir, r.first.file, r.first.offset,
               r.first.what);
    add_way_out(n, why);
    return ERR_CORRUPT;
}

static enum err check_voters(const struct raft_node *n, struct errmsg *why)
{
    bool named = false;

    for (int i = 0; i < n->voter_count; i++)
        named = named || n->voters[i].node_id == n->o.node_id;
    if (named && n->voter_count > 1 && n->o.listen_host == NULL) {
        errmsg_set(why,
                   "controller.quorum.voters names %d voters, and there is no controller "
                   "listener",
                   n->voter_count);
        return ERR_CONFIG;
    }
    return ERR_NONE;
}

/* The files must be those of this very voter. (One that has joined may have none yet; one that came
 * back, those of its earlier id.) */
static enum err check_identity(struct raft_node *n, struct errmsg *why)
{
    const struct raft_configuration *c = &n->raft.configuration;

    for (unsigned i = 0; i < c->n; i++) {
        if (strcmp(c->servers[i].address, n->address) != 0)
            continue;
        if (n->member_id >= c->servers[i].id)
            return ERR_NONE;
        n->member_id = c->servers[i].id;
        return note_member(n, why);
    }
    if (n->member_id != 0 || (c->n == 0 && !only_self_is_configured(n)))
        return ERR_NONE;
    errmsg_set(why,
               "%s: the log belongs to voter %s, not to %s (node.id@directory.id, as in "
               "meta.properties)",
               n->raft_dir, c->n > 0 ? c->servers[0].address : "nobody", n->address);
    return ERR_CONFIG;
}

static void init_form(struct raft_node *n)
{
    const struct raft_node_options *o = &n->o;
    MetaCommand *c = xmalloc(sizeof *c);
    MetaFormCluster *f = xmalloc(sizeof *f);
    const struct config_entry defaults[] = {
        {STR_LIT("min.insync.replicas"), STR_LIT(MIN_INSYNC_REPLICAS_DEFAULT)}};
    const struct config_entry *configs = o->form_configs != NULL ? o->form_configs : defaults;
    size_t config_count = o->form_configs != NULL ? (size_t)o->form_config_count : 1;
    size_t feature_count = o->form_features != NULL ? (size_t)o->form_feature_count : 0;

    meta_command__init(c);
    meta_form_cluster__init(f);
    f->cluster_id = proto_str(str_from(n->cluster_id));
    f->features = xcalloc(feature_count + 1, sizeof *f->features);
    for (size_t i = 0; i < feature_count; i++) {
        f->features[i] = xmalloc(sizeof **f->features);
        meta_feature_level__init(f->features[i]);
        f->features[i]->name = proto_str(o->form_features[i].name);
        f->features[i]->level = o->form_features[i].level;
    }
    f->n_features = feature_count;
    f->configs = xcalloc(config_count + 1, sizeof *f->configs);
    for (size_t i = 0; i < config_count; i++) {
        f->configs[i] = xmalloc(sizeof **f->configs);
        meta_config_entry__init(f->configs[i]);
        f->configs[i]->key = proto_str(configs[i].key);
        f->configs[i]->value = proto_str(configs[i].value);
    }
    f->n_configs = config_count;
    c->body_case = META_COMMAND__BODY_FORM_CLUSTER;
    c->form_cluster = f;
    n->form = (struct proposal){.raft = n,
                                .command = c,
                                .lane = META_LANE_CONTROLLER,
                                .loop = n->o.loop,
                                .done = on_formed};
}

static void choose_cluster_id(struct raft_node *n)
{
    struct uuid id;
    char text[UUID_TEXT_SIZE];

    if (n->o.cluster_id != NULL && n->o.cluster_id[0] != 0) {
        (void)snprintf(n->cluster_id, sizeof n->cluster_id, "%s", n->o.cluster_id);
        n->cluster_id_given = true;
        return;
    }
    controller_random_uuid(&n->controller, &id);
    uuid_format(&id, text);
    memcpy(n->cluster_id, text, sizeof text);
}

static struct raft_node *node_new(const struct raft_node_options *o, struct loop *ready_loop,
                                  struct message *ready)
{
    struct raft_node *n = xcalloc(1, sizeof *n);

    n->o = *o;
    n->ready_loop = ready_loop;
    n->ready = ready;
    (void)snprintf(n->dir, sizeof n->dir, "%s", o->dir);
    (void)snprintf(n->raft_dir, sizeof n->raft_dir, "%.*s/" RAFT_DIR_NAME,
                   (int)(sizeof n->raft_dir - sizeof RAFT_DIR_NAME - 1), o->dir);
    wire_address(n->address, o->node_id, &o->directory_id);
    n->voter_count = MIN(o->voter_count, QUORUM_VOTERS_MAX);
    for (int i = 0; i < n->voter_count; i++)
        n->voters[i] = o->voters[i];
    n->bootstrap_server_count = MIN(o->bootstrap_server_count, QUORUM_VOTERS_MAX);
    for (int i = 0; i < n->bootstrap_server_count; i++)
        n->bootstrap_servers[i] = o->bootstrap_servers[i];
    n->controller = (struct controller){.voter_count = MAX(n->voter_count, 1),
                                        .is_voter = is_voter,
                                        .majority_is_left = members_majority_is_left,
                                        .session_is_over = node_session_is_over,
                                        .random = random_bytes,
                                        .ctx = n};
    n->state = STATE_LOADING;
    n->image = image_new();
    proposals_init(n);
    feed_init(n);
    quorum_prepare(n);
    n->pump.run = on_pump;
    loop_timer_init(&n->sweep, o->loop, on_sweep);
    mutex_init(&n->view_lock, o->env);
    choose_cluster_id(n);
    n->o.voters = n->o.bootstrap_servers = NULL; /* borrowed only until here */
    n->advertised = (struct voter){.node_id = o->node_id, .port = o->advertised_port};
    if (o->advertised_host != NULL)
        (void)snprintf(n->advertised.host, sizeof n->advertised.host, "%s", o->advertised_host);
    n->o.advertised_host = NULL;
    init_form(n);
    n->o.form_configs = NULL;
    n->o.form_features = NULL;
    n->o.cluster_id = NULL;
    n->fsm = (struct raft_fsm){.version = 3,
                               .data = n,
                               .apply = on_apply,
                               .snapshot = on_snapshot,
                               .restore = on_restore,
                               .snapshot_finalize = on_snapshot_finalize,
                               .snapshot_async = on_snapshot_async};
    return n;
}

static void node_free(struct raft_node *n)
{
    if (n->guard != NULL)
        guard_free(n->guard);
    if (n->disk != NULL)
        raft_disk_uv_free(n->disk);
    if (n->space != NULL)
        raft_space_free(n->space);
    meta_command__free_unpacked(n->form.command, NULL);
    image_unref(n->image);
    mutex_deinit(&n->view_lock);
    quorum_deinit(n);
    node_sessions_free(n);
    feed_free(n);
    restore_free(n);
    free(n->addresses);
    free(n->founding);
    free(n);
}

static bool has_room(void *ctx, size_t bytes, bool snapshot)
{
    struct raft_node *n = ctx;

    return snapshot ? raft_space_fits_snapshot(n->space, bytes)
                    : raft_space_check(n->space, bytes, n->snapshot_bytes) != ROOM_NONE;
}

/* A disk that is not raft_uv tells its failures itself. */
static bool disk_has_failed(void *ctx)
{
    const struct raft_node *n = ctx;

    return n->disk != NULL && raft_disk_uv_has_failed(n->disk);
}

static bool note_cut(void *ctx, raft_index index)
{
    struct raft_node *n = ctx;
    struct errmsg why;
    char text[32];
    enum err e;

    (void)snprintf(text, sizeof text, "%llu\n", index);
    if (index == 0)
        e = raft_note_remove(n->o.env, n->raft_dir, "cutting", &why);
    else
        e = raft_note_write(n->o.env, n->raft_dir, "cutting", text, &why);
    if (e == ERR_NONE || e == ERR_NOT_FOUND)
        return true;
    log_warn(n->o.logger, "raft", "%s", why.text);
    return false;
}

static void open_space(struct raft_node *n)
{
    if (n->space != NULL)
        return;
    n->space = raft_space_new(n->o.env, n->o.loop, n->o.logger, n->dir, n->o.ballast_bytes);
    raft_space_publish_to(n->space, n->o.reserve_bytes);
}

bool node_has_room(struct raft_node *n)
{
    open_space(n);
    return raft_space_check(n->space, 0, n->snapshot_bytes) != ROOM_NONE &&
           !raft_space_is_busy(n->space);
}

static enum err open_disk(struct raft_node *n, raft_id id, struct errmsg *why)
{
    enum err e;
    int rv;

    open_space(n);
    (void)raft_space_check(n->space, 0, n->snapshot_bytes); /* libraft begins with a probe */
    if (n->o.disk_new != NULL) {
        n->inner = n->o.disk_new(n->o.disk_ctx, n);
    } else {
        e = raft_disk_uv_new(n->o.env, n->o.uv_loop, n->raft_dir, &n->disk, why);
        if (e != ERR_NONE)
            return e;
        n->inner = raft_disk_uv_io(n->disk);
    }
    n->guard = guard_new(&(struct guard_options){.inner = n->inner,
                                                 .raft = &n->raft,
                                                 .on_fatal = on_guard_fatal,
                                                 .on_restart = on_guard_restart,
                                                 .on_leading = on_guard_leading,
                                                 .on_event = on_guard_event,
                                                 .send = quorum_send,
                                                 .has_room = has_room,
                                                 .has_failed = disk_has_failed,
                                                 .on_cut = note_cut,
                                                 .address = n->address,
                                                 .ctx = n});
    rv = raft_init(&n->raft, guard_io(n->guard), &n->fsm, id, n->address);
    if (rv != 0) {
        errmsg_set(why, "%s: %s (%s)", n->raft_dir, raft_strerror(rv), raft_errmsg(&n->raft));
        return ERR_IO;
    }
    n->raft_is_open = true;
    n->raft.data = n;
    changer_init(&n->changer, &n->raft, n->guard);
    raft_set_election_timeout(&n->raft, (unsigned)MAX(n->o.election_timeout_ms, 1));
    raft_set_heartbeat_timeout(&n->raft, (unsigned)MAX(n->o.heartbeat_ms, 1));
    raft_set_install_snapshot_timeout(&n->raft, GUARD_INSTALL_SNAPSHOT_MS);
    raft_set_pre_vote(&n->raft, true);
    raft_set_snapshot_threshold(&n->raft, SNAPSHOT_NEVER);
    return ERR_NONE;
}

/* `first`: there are no files yet. */
static enum err start_raft(struct raft_node *n, bool first,
                           const struct raft_configuration *members, struct errmsg *why)
{
    uint64_t began_ns = node_now_ns(n);
    enum err e = first ? first_files(n, members, why) : ERR_NONE;
    int rv;

    if (e != ERR_NONE)
        return e;
    rv = raft_start(&n->raft);
    if (n->is_too_old) {
        errmsg_set(why, "%s: %s", n->raft_dir, n->problem.text);
        return ERR_CONFIG;
    }
    if (rv != 0 || n->problem.text[0] != 0) {
        errmsg_set(why, "%s: %s", n->raft_dir,
                   n->problem.text[0] != 0 ? n->problem.text : raft_errmsg(&n->raft));
        if (!first)
            add_way_out(n, why);
        return rv == RAFT_IOERR ? ERR_IO : ERR_CORRUPT;
    }
    e = check_identity(n, why);
    if (e != ERR_NONE)
        return e;
    /* The image is not described here: entries are applied once they are known to be committed. */
    log_info(n->o.logger, "raft", "loaded the metadata log up to index %llu in %.1f ms",
             (unsigned long long)raft_last_index(&n->raft),
             (double)(node_now_ns(n) - began_ns) / 1e6);
    return ERR_NONE;
}

/* `state`: what the node was, if it had an image before. */
static void become_member(struct raft_node *n, enum state state)
{
    image_slot_publish(n->o.slot, n->image);
    n->state = state;
    n->led_ns = node_now_ns(n);
    guard_poll(n->guard); /* a single voter leads already: its barrier begins now */
    quorum_update(n);
    node_post_pump(n);
}

void node_begin(struct raft_node *n, raft_id id, const struct raft_configuration *members)
{
    enum state before = n->state;
    struct errmsg why = {""};

    CHECK(n->guard == NULL);
    CHECK(!n->raft_is_ending);
    log_info(n->o.logger, "raft", "this node is to vote: raft id %llu", id);
    n->state = STATE_LOADING;
    n->problem.text[0] = 0;
    n->member_id = id;
    if (prepare_formation(n, &why) != ERR_NONE || open_disk(n, id, &why) != ERR_NONE ||
        start_raft(n, true, members, &why) != ERR_NONE) {
        n->state = before;
        node_fail(n, ERR_IO, why.text);
        return;
    }
    become_member(n, before == STATE_OUTSIDE ? STATE_JOINING : before);
}

void raft_node_begin_no_more(struct raft_node *n)
{
    n->begins_no_more = true;
}

/* ---- voting no more: the node goes on without libraft ---- */

static void on_raft_ended(struct message *m)
{
    struct raft_node *n = CONTAINER_OF(m, struct raft_node, raft_ended);
    struct errmsg why;
    enum err e;

    guard_free(n->ended_guard);
    n->ended_guard = NULL;
    if (n->disk != NULL)
        raft_disk_uv_free(n->disk);
    n->disk = NULL;
    memset(&n->raft, 0, sizeof n->raft);
    n->raft_is_ending = false;
    e = disk_remove_tree(n->o.env, n->raft_dir, &why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND) /* they are noted as given up */
        log_warn(n->o.logger, "raft", "%s", why.text);
    node_post_pump(n);
}

static void on_raft_ending(struct raft *r)
{
    struct raft_node *n = r->data;

    n->flying = n->barrier_flying = false;
    n->raft_ended.run = on_raft_ended;
    loop_post(n->o.loop, &n->raft_ended);
}

void node_end_raft(struct raft_node *n)
{
    CHECK(!n->raft_is_ending);
    n->raft_is_ending = true;
    n->raft_is_open = false;
    n->ended_guard = n->guard;
    n->guard = NULL; /* nobody here looks at it any more */
    raft_close(&n->raft, on_raft_ending);
}

static void on_raft_closed(struct raft *r);

/* Whether an empty node may belong to a cluster that exists already, or needs others to form one.
 */
static bool must_listen_first(const struct raft_node *n)
{
    if (!only_self_is_configured(n) || n->retired_id != 0)
        return true;
    return n->transport != NULL &&
           (n->o.founding_wait_ms > 0 || n->o.never_founds || members_remember_others(n));
}

/* An empty voter among several waits for the others; every other one starts now. */
static enum err begin_now(struct raft_node *n, bool fresh, struct errmsg *why)
{
    struct raft_configuration alone;
    enum err e;

    if (fresh && (e = prepare_formation(n, why)) != ERR_NONE)
        return e;
    e = open_disk(n, n->member_id != 0 ? n->member_id : 1, why);
    if (e != ERR_NONE)
        return e;
    raft_configuration_init(&alone);
    CHECK(raft_configuration_add(&alone, 1, n->address, RAFT_VOTER) == 0);
    e = start_raft(n, fresh, &alone, why);
    raft_configuration_close(&alone);
    if (e == ERR_NONE)
        become_member(n, STATE_JOINING);
    return e;
}

enum err raft_node_new(const struct raft_node_options *o, struct loop *ready_loop,
                       struct message *ready, struct raft_node **out, struct errmsg *why)
{
    struct raft_node *n = node_new(o, ready_loop, ready);
    bool fresh = false;
    enum err e;

    *out = NULL;
    if ((e = check_voters(n, why)) != ERR_NONE || (e = look_at_files(n, &fresh, why)) != ERR_NONE ||
        (e = founding_init(n, fresh, why)) != ERR_NONE || (e = restore_init(n, why)) != ERR_NONE ||
        (e = quorum_init(n, why)) != ERR_NONE) {
        node_free(n);
        return e;
    }
    node_sessions_init(n);
    if (fresh && must_listen_first(n)) {
        n->state = STATE_OUTSIDE;
        open_space(n); /* its ballast is written while the others are waited for */
        image_slot_publish(n->o.slot, n->image);
        quorum_update(n);
    } else {
        e = begin_now(n, fresh, why);
    }
    if (e != ERR_NONE && n->raft_is_open) {
        /* libraft frees itself on the loop. */
        n->state = STATE_CLOSING;
        begin_close(n);
        return e;
    }
    if (e != ERR_NONE) {
        node_free(n);
        return e;
    }
    n->o.secret = n->o.listen_host = NULL; /* borrowed only until here */
    if (n->transport != NULL)
        loop_timer_set(&n->sweep, node_now_ns(n) + SWEEP_NS);
    *out = n;
    return ERR_NONE;
}

/* ---- closing ---- */

static void on_free(struct message *m)
{
    struct raft_node *n = CONTAINER_OF(m, struct raft_node, freeing);
    struct message *closed = n->closed;
    struct loop *loop = n->closed_loop;

    if (n->pump_posted || n->join_asked || n->raft_is_ending || n->is_asking || n->is_deciding ||
        feed_is_busy(n)) { /* they come before the next round of this one */
        loop_post(n->o.loop, m);
        return;
    }
    node_free(n);
    if (closed != NULL)
        loop_post(loop, closed);
}

/* After every message that was posted to the loop before: the pump may be among them. */
static void post_free(struct raft_node *n)
{
    proposals_refuse(n, ERR_CLOSED);
    n->freeing.run = on_free;
    loop_post(n->o.loop, &n->freeing);
}

static void on_raft_closed(struct raft *r)
{
    struct raft_node *n = r->data;

    n->flying = n->barrier_flying = false;
    post_free(n);
}

static void on_abandoned(struct raft_io *io)
{
    struct raft_node *n = io->data;

    n->flying = n->barrier_flying = false;
    post_free(n);
}

static void begin_close(struct raft_node *n)
{
    if (n->close_begun)
        return;
    n->close_begun = true;
    loop_timer_stop(&n->sweep);
    node_sessions_deinit(n);
    quorum_deinit(n); /* nothing more is said or heard */
    if (!n->raft_is_open) {
        post_free(n);
    } else if (guard_has_failed(n->guard)) {
        guard_io(n->guard)->data = n;
        guard_abandon(n->guard, on_abandoned);
    } else {
        raft_close(&n->raft, on_raft_closed);
    }
}

void raft_node_close(struct raft_node *n, struct loop *closed_loop, struct message *closed)
{
    bool failed = n->state == STATE_FAILED;

    n->closed_loop = closed_loop;
    n->closed = closed;
    n->state = STATE_CLOSING;
    n->close_deadline_ns = node_now_ns(n) + HANDOVER_MS * 1000000ull;
    if (failed)
        n->flying = n->barrier_flying = false;
    proposals_refuse(n, failed ? ERR_IO : ERR_CLOSED);
    loop_timer_set(&n->sweep, node_now_ns(n) + SWEEP_NS);
    node_post_pump(n);
}

void raft_node_register_metrics(struct raft_node *n, struct metrics *m)
{
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_commands_total", "",
                "Metadata commands applied by this process", &n->commands);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_entries_total", "",
                "Raft entries applied by this process", &n->entries);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_entry_bytes_total", "",
                "Bytes of the raft entries applied by this process", &n->entry_bytes);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_refused_total", "",
                "Metadata commands refused for lack of disk space or too many waiting",
                &n->refused);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_snapshots_total", "",
                "Snapshots of the metadata taken by this process", &n->snapshots);
    metrics_add(m, METRIC_GAUGE, "fluxmq_raft_applied_index", "",
                "Index of the last applied raft entry", &n->applied_index);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_forwarded_total", "",
                "Metadata commands given to another node that leads", &n->forwarded);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_retried_total", "",
                "Metadata commands given to another leader, or again", &n->retried);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_leader_changes_total", "",
                "Leaders of the quorum that this process has seen", &n->elections);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_dropped_messages_total", "",
                "Raft messages that did not come from or go to the voter that they name",
                &n->dropped_messages);
    node_sessions_register_metrics(n, m);
    if (n->transport != NULL)
        transport_register_metrics(n->transport, m);
}
