#include "broker/events/node_watch.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/events/commit_watch.h"
#include "broker/events/recorder.h"
#include "broker/events/sentence.h"
#include "raft-meta/quorum/raft_shortage.h"
#include "storage/dir/log_dir_health.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/dir/log_placement.h"
#include "storage/salvage/salvage_catalog.h"

#define WATCH_TIMER_MS      1500
#define STANDSTILL_MS       4000 /* between two ticks */
#define START_GRACE_MS      5000 /* to connect to the voters */
#define PEER_CALM_MS        10000
#define DISK_SLOW_MS        1000
#define DISK_STALLED_MS     3000
#define DISK_CALM_MS        10000
#define SHORTAGE_EVERY_MS   60000
#define SALVAGE_EVERY_MS    5000
#define SALVAGE_ENTRIES_MAX 1024

struct node_watch {
    struct node *node;
    int32_t id;
    struct commit_watch commits;
    struct loop_timer timer;
    uint64_t started_ns, ticked_ns;
    bool was_unformatted, was_new, has_logs, was_stale, lacks_quorum, lacks_metadata_space;
    struct quorum_contact contact; /* at the last look at the voters */
    uint64_t quorum_lost_ns;
    uint64_t slow_peer_ns; /* when a round trip was last slow; 0: none is */
    int64_t worst_wait_ms; /* since the disk became slow; 0: it is not */
    uint64_t slow_ns;
    bool has_stalled_follower[STALLED_FOLLOWER_SLOTS];
    uint64_t shortages, next_shortage_ns;
    uint64_t refusals, next_refusal_ns;
    int64_t salvaged_ms;
    uint64_t next_salvage_ns;
    struct log_dir_health dirs[];
};

#define OBSERVE(w, event_kind, about, ...)                                                         \
    recorder_observe((w)->node->recorder, (struct event){.kind = (event_kind), .node = (about)},   \
                     __VA_ARGS__)

/* ---- the quorum ---- */

static bool is_unreached(const struct quorum_contact *c, int32_t id)
{
    for (int i = 0; i < c->unreached_count; i++) {
        if (c->unreached[i] == id)
            return true;
    }
    return false;
}

static void watch_voters(struct node_watch *w, const struct quorum_view *v)
{
    for (int i = 0; i < v->voter_count; i++) {
        int32_t peer = v->voters[i].node_id;
        bool is_lost = is_unreached(&v->contact, peer);

        if (is_lost && !is_unreached(&w->contact, peer))
            OBSERVE(w, EVENT_PEER_LOST, peer, "node %d has no connection to node %d", w->id, peer);
        else if (!is_lost && is_unreached(&w->contact, peer))
            OBSERVE(w, EVENT_PEER_REGAINED, peer, "node %d reaches node %d again", w->id, peer);
    }
    w->contact = v->contact;
}

static void watch_round_trips(struct node_watch *w, const struct quorum_contact *c, uint64_t now_ns)
{
    if (c->slow_round_trip_ms > 0) {
        if (w->slow_peer_ns == 0)
            OBSERVE(w, EVENT_PEER_SLOW, c->slow_voter,
                    "a round trip from node %d to node %d takes %" PRId64 " ms", w->id,
                    c->slow_voter, c->slow_round_trip_ms);
        w->slow_peer_ns = now_ns;
    } else if (w->slow_peer_ns != 0 && now_ns >= after_ms(w->slow_peer_ns, PEER_CALM_MS)) {
        if (c->unreached_count == 0)
            OBSERVE(w, EVENT_PEER_REGAINED, w->id, "node %d reaches the voters in time again",
                    w->id);
        w->slow_peer_ns = 0;
    }
}

/* One stale look may be this node's own delay, so a loss takes two. */
static void watch_quorum(struct node_watch *w, const struct quorum_view *v, uint64_t now_ns)
{
    bool is_stale = quorum_view_is_stale(v, now_ns);

    if (is_stale && w->was_stale && !w->lacks_quorum) {
        struct sentence voters = {0};

        for (int i = 0; i < v->contact.unreached_count; i++)
            sentence_add(&voters, "%s node %d", i > 0 ? "," : "; it has no connection to",
                         v->contact.unreached[i]);
        w->lacks_quorum = true;
        w->quorum_lost_ns = MAX(v->contact.confirmed_ns, w->started_ns);
        OBSERVE(w, EVENT_QUORUM_LOST, w->id,
                "node %d has had no contact with a working quorum for %" PRIu64 " s%s", w->id,
                (now_ns - w->quorum_lost_ns) / 1000000000, voters.text);
    } else if (!is_stale && w->lacks_quorum) {
        w->lacks_quorum = false;
        OBSERVE(w, EVENT_QUORUM_REGAINED, w->id,
                "node %d has contact with the quorum again after %" PRIu64 " s", w->id,
                (now_ns - w->quorum_lost_ns) / 1000000000);
    }
    w->was_stale = is_stale;
}

/* ---- disks ---- */

static void watch_space(struct node_watch *w, const char *dir, bool was_full, bool is_full)
{
    if (is_full && !was_full)
        OBSERVE(w, EVENT_DISK_FULL, w->id, "node %d ran out of disk space in %s", w->id, dir);
    else if (was_full && !is_full)
        OBSERVE(w, EVENT_DISK_RECOVERED, w->id, "node %d has disk space in %s again", w->id, dir);
}

/* The reason of a failure is left to the log, because it may name a topic. */
static void watch_dirs(struct node_watch *w)
{
    for (int i = 0; i < log_manager_dir_count(w->node->logs); i++) {
        struct log_dir_health h = log_manager_dir_health(w->node->logs, i);

        if (h.is_offline && !w->dirs[i].is_offline)
            OBSERVE(w, EVENT_DISK_FAILED, w->id, "the log directory %s of node %d has failed",
                    h.path, w->id);
        watch_space(w, h.path, w->dirs[i].is_full, h.is_full);
        w->dirs[i] = h;
    }
}

static void watch_disk_waits(struct node_watch *w, int64_t append_wait_ms, bool stood_still,
                             uint64_t now_ns)
{
    const char *path = w->node->config->metadata_log_dir;
    int64_t wait_ms = append_wait_ms;

    for (int i = 0; i < log_manager_measured_count(w->node->logs); i++) {
        struct directory_vitals v;
        const char *dir = log_manager_measure(w->node->logs, i, &v);

        if (v.stall_ms > wait_ms) {
            wait_ms = v.stall_ms;
            path = dir;
        }
    }
    /* After a standstill, an unfinished operation is old even on a good disk. */
    if (stood_still || wait_ms < DISK_SLOW_MS) {
        wait_ms = slow_calls_recent_ms(&w->node->env->slow_disk_calls, now_ns);
        path = "one of its data directories";
    }
    if (wait_ms > 0) {
        bool is_stalled = wait_ms >= DISK_STALLED_MS;

        if (w->worst_wait_ms == 0 || (is_stalled && w->worst_wait_ms < DISK_STALLED_MS))
            OBSERVE(w, is_stalled ? EVENT_DISK_STALLED : EVENT_DISK_SLOW, w->id,
                    "node %d has waited for %" PRId64 " ms for the disk under %s", w->id, wait_ms,
                    path);
        w->worst_wait_ms = MAX(w->worst_wait_ms, wait_ms);
        w->slow_ns = now_ns;
    } else if (w->worst_wait_ms > 0 && now_ns >= after_ms(w->slow_ns, DISK_CALM_MS)) {
        OBSERVE(w, EVENT_DISK_RECOVERED, w->id,
                "the disks of node %d respond in time again, after a wait of at least %" PRId64
                " ms",
                w->id, w->worst_wait_ms);
        w->worst_wait_ms = 0;
    }
}

static void watch_followers(struct node_watch *w, uint64_t now_ns)
{
    for (int slot = 0; slot < STALLED_FOLLOWER_SLOTS; slot++) {
        if (atomic_load(&w->node->stalled_followers.slots[slot]) == 0)
            continue;

        struct image *i = image_slot_acquire(&w->node->images);
        int32_t id = stalled_followers_fenced(&w->node->stalled_followers, slot, i, now_ns);

        if (id >= 0 && !w->has_stalled_follower[slot])
            OBSERVE(w, EVENT_DISK_STALLED, id, "node %d has told node %d that its disk is stalled",
                    id, w->id);
        w->has_stalled_follower[slot] = id >= 0;
        image_unref(i);
    }
}

static void watch_descriptors(struct node_watch *w, uint64_t now_ns)
{
    uint64_t shortages = atomic_load(&w->node->env->descriptor_shortages);

    if (shortages == w->shortages || now_ns < w->next_shortage_ns)
        return;
    OBSERVE(
        w, EVENT_DESCRIPTORS_EXHAUSTED, w->id,
        "node %d ran out of file descriptors for files or connections (failed attempts: %" PRIu64
        "); raise the limit with LimitNOFILE= or ulimit -Hn",
        w->id, shortages - w->shortages);
    w->shortages = shortages;
    w->next_shortage_ns = after_ms(now_ns, SHORTAGE_EVERY_MS);
}

static void watch_connections(struct node_watch *w, uint64_t now_ns)
{
    uint64_t refusals = atomic_load(&w->node->connections.refusals);

    if (refusals == w->refusals || now_ns < w->next_refusal_ns)
        return;
    OBSERVE(w, EVENT_CONNECTIONS_REFUSED, w->id,
            "node %d closed new connections at max.connections, max.connections.per.ip, a "
            "connection_creation_rate quota or its descriptor limit (connections: %" PRIu64 ")",
            w->id, refusals - w->refusals);
    w->refusals = refusals;
    w->next_refusal_ns = after_ms(now_ns, SHORTAGE_EVERY_MS);
}

static void watch_salvage(struct node_watch *w, uint64_t now_ns)
{
    struct salvage_entry first;

    if (now_ns < w->next_salvage_ns || log_manager_salvage_list(w->node->logs, "", &first, 1) == 0)
        return;

    struct salvage_entry *entries = xmalloc(SALVAGE_ENTRIES_MAX * sizeof *entries);
    size_t count = log_manager_salvage_list(w->node->logs, "", entries, SALVAGE_ENTRIES_MAX);
    int64_t since_ms = w->salvaged_ms;

    for (size_t i = 0; i < count; i++) {
        const struct salvage_manifest *m = &entries[i].manifest;

        if (m->created_unix_ms <= since_ms)
            continue;
        w->salvaged_ms = MAX(w->salvaged_ms, m->created_unix_ms);
        recorder_observe(
            w->node->recorder,
            event_at_node(EVENT_SALVAGE_CHANGED, w->id, str_from(m->topic), STR_EMPTY),
            "node %d set records of %s-%d aside (%s); `fluxmq salvage list` has them as %s", w->id,
            m->topic, m->partition, salvage_cause_name(m->cause), entries[i].id);
    }
    free(entries);
    w->next_salvage_ns = after_ms(now_ns, SALVAGE_EVERY_MS);
}

static void record_eviction(struct node_watch *w, const struct salvage_eviction *x)
{
    struct event e = event_at_node(EVENT_SALVAGE_CHANGED, w->id, str_from(x->topic), STR_EMPTY);
    struct text t = {.ptr = NULL};

    e.partition_count = x->entry_count;
    if (x->topic[0] == '\0') {
        e.scope = EVENT_SCOPE_CLUSTER;
        text_add(&t, "%d more last copies, which its log names", x->entry_count);
    } else {
        text_add(&t, "its copy of the %s records of %s-%d, from offset %" PRId64,
                 x->is_kept ? "deleted" : "salvaged", x->topic, x->partition, x->start_offset);
        if (x->end_offset > x->start_offset)
            text_add(&t, " to %" PRId64, x->end_offset - 1);
        if (x->entry_count > 1)
            text_add(&t, ", and %d more of that topic", x->entry_count - 1);
    }
    recorder_observe(w->node->recorder, e, "node %d evicted %s (%" PRIu64 " bytes), because %s",
                     w->id, t.ptr, x->bytes,
                     x->is_for_limit ? "it has too many entries of deleted records"
                                     : "clients' writes needed the disk space");
    text_deinit(&t);
}

/* SA1 */
static void watch_evictions(struct node_watch *w)
{
    size_t count;
    struct salvage_eviction *all = log_placement_take_evictions(w->node->logs, &count);

    for (size_t i = 0; i < count; i++)
        record_eviction(w, &all[i]);
    free(all);
    if (raft_shortage_take(w->node->raft))
        log_placement_want_metadata_space(w->node->logs);
}

/* ---- lifecycle ---- */

void node_watch_tick(struct node_watch *w)
{
    uint64_t now_ns = env_now_ns(w->node->env);
    bool stood_still = w->ticked_ns != 0 && now_ns >= after_ms(w->ticked_ns, STANDSTILL_MS);
    struct quorum_view quorum;

    raft_node_watch_space(w->node->raft);
    raft_node_quorum(w->node->raft, &quorum);
    if (stood_still)
        OBSERVE(w, EVENT_NODE_STALLED, w->id,
                "node %d stood still for about %" PRIu64
                " s: it was paused, got no CPU or waited for a disk",
                w->id, (now_ns - w->ticked_ns) / 1000000000);
    if (atomic_load(&w->node->ready) || now_ns >= after_ms(w->started_ns, START_GRACE_MS)) {
        watch_voters(w, &quorum);
        watch_round_trips(w, &quorum.contact, now_ns);
        watch_quorum(w, &quorum, now_ns);
    }
    if (w->has_logs) {
        log_manager_watch_space(w->node->logs);
        watch_disk_waits(w, quorum.contact.append_wait_ms, stood_still, now_ns);
    }
    if (w->has_logs && !stood_still) {
        watch_dirs(w);
        watch_salvage(w, now_ns);
        watch_evictions(w);
    }
    watch_space(w, "metadata.log.dir", w->lacks_metadata_space, quorum.contact.lacks_space);
    w->lacks_metadata_space = quorum.contact.lacks_space;
    if (atomic_load(&w->node->ready))
        watch_followers(w, now_ns);
    watch_descriptors(w, now_ns);
    watch_connections(w, now_ns);
    commit_watch_tick(&w->commits, &quorum);
    recorder_tick(w->node->recorder);
    w->ticked_ns = now_ns;
    loop_timer_set(&w->timer, after_ms(now_ns, WATCH_TIMER_MS));
}

static void on_watch_timer(struct loop_timer *t)
{
    node_watch_tick(CONTAINER_OF(t, struct node_watch, timer));
}

struct node_watch *node_watch_new(struct node *n, const struct uuid *incarnation)
{
    size_t dir_count = (size_t)log_manager_dir_count(n->logs);
    struct node_watch *w = xcalloc(1, sizeof *w + dir_count * sizeof *w->dirs);

    w->node = n;
    w->id = n->config->node_id;
    w->started_ns = env_now_ns(n->env);
    w->was_unformatted = log_manager_cluster_id(n->logs)[0] == '\0';
    w->was_new = w->was_unformatted ||
                 (!log_manager_had_raft_files(n->logs) && recorder_mark(n->recorder)->time_ms == 0);
    w->salvaged_ms = env_unix_ms(n->env);
    commit_watch_init(&w->commits, n, incarnation);
    loop_timer_init(&w->timer, n->meta_loop, on_watch_timer);
    return w;
}

struct apply_watcher *node_watch_watcher(struct node_watch *w)
{
    return &w->commits.watcher;
}

void node_watch_on_logs_open(struct node_watch *w, const char *software)
{
    const char *how = w->was_unformatted ? " on empty or unformatted directories"
                      : w->was_new       ? ""
                      : log_manager_started_clean(w->node->logs) ? " after a clean stop"
                                                                 : " after an unclean stop";

    w->has_logs = true;
    OBSERVE(w, EVENT_NODE_STARTED, w->id, "node %d started%s, and runs %s", w->id, how,
            software != NULL ? software : "fluxmq");
}

void node_watch_stop_ticks(struct node_watch *w)
{
    loop_timer_stop(&w->timer);
}

void node_watch_end(struct node_watch *w, struct message *over)
{
    commit_watch_end(&w->commits);
    OBSERVE(w, EVENT_NODE_STOPPED, w->id, "node %d was stopped", w->id);
    recorder_end(w->node->recorder, over);
    free(w);
}
