#include "tests/sim/checkers/watch.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/image/image.h"
#include "raft-meta/fsm/snapshot.h"
#include "replication/replica_manager.h"
#include "storage/log/log.h"
#include "tests/sim/checkers/blackouts.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/watch_events.h"
#include "tests/sim/checkers/watch_feed.h"
#include "tests/sim/checkers/watch_time.h"
#include "tests/sim/tier/tiered.h"

#define LOOK_NS           SIM_MS(40)
#define UNHARMED_NS       SIM_S(10)   /* longer than any session */
#define OWED_NS           SIM_MS(400) /* F18's wait and some slack, but below a whole long poll */
#define DIGEST_ONE_IN     8           /* looks */
#define DIGESTS_MAX       64          /* of the newest indexes */
#define PARTITIONS_MAX    4096
#define REQUEST_BYTES_MAX ((int64_t)1 << 20) /* no client here sends a larger one */

/* What a replica was at the last look. */
struct last_look {
    int life; /* of its node */
    int32_t leader_epoch;
    int64_t high_watermark;
    int64_t first_end;       /* of its log, when it was first seen to lead this epoch */
    int32_t partition_epoch; /* of the image that the node had */
    bool leads, under_min_isr, awaits_report;
};

/* How far a node's log went at the last look. */
struct last_end {
    int life;
    int64_t offset;
    int64_t highest; /* at any look, in any life */
};

/* A high watermark of the leader that a follower lacked, and when it was first seen to lack it. */
struct owed {
    int64_t high_watermark;
    int32_t partition_epoch;
    uint64_t since_ns;
};

struct watched {
    struct uuid topic_id;
    int32_t partition;
    int32_t partition_epoch; /* of the newest image so far, and what that said: */
    int32_t leader, leader_epoch, min_isr;
    unsigned isr, elr, last_known; /* bits by node */
    int cuts;               /* of the oracle: what counted before the last one counts no more */
    int32_t cut_epoch;      /* who led before it may have known what is lost */
    int64_t high_watermark; /* greatest that a leader has had since */
    uint64_t index;         /* of the image that this leader had then */
    struct last_look last[NODES_MAX + 1];
    struct last_end ends[NODES_MAX + 1];
    struct owed owed[NODES_MAX + 1];
};

struct digest {
    uint64_t index, value;
    int node;
};

/* What a node shows now; NULL image: it cannot be looked at. */
struct view {
    struct node *node;
    struct image *image;
};

struct watch {
    struct run *run;
    struct watched *partitions;
    int partition_count;
    struct digest digests[DIGESTS_MAX];
    uint64_t index[NODES_MAX + 1]; /* of each node's last image */
    int life[NODES_MAX + 1];
    struct process *process[NODES_MAX + 1];
    struct view views[NODES_MAX + 1];
    uint64_t unfenced_ns[NODES_MAX + 1]; /* since when in this life; 0: it is fenced */
    int64_t unclean_elections;
    uint64_t next_events_ns;
    struct time_watch time;
    struct feed_watch feed;
    char cluster_id[CLUSTER_ID_TEXT_MAX]; /* of the first node that was seen ready */
    char complaint[500];
};

static struct sim *sim_of(const struct watch *w)
{
    return w->run->sim;
}

/* ---- nodes ---- */

/* What a worker holds of requests: its share, small ones of each connection beyond it, and one that
 * may be received to its end [H11]. */
static void check_memory(struct watch *w, int node)
{
    const struct node *n = w->views[node].node;

    for (int i = 0; i < n->config->workers; i++) {
        const struct worker *k = n->workers[i];
        int64_t most = k->inflight_bytes_max + REQUEST_BYTES_MAX +
                       2 * WORKER_SCRATCH_BYTES * (int64_t)atomic_load(&k->conn_count);

        if (counter_get(&k->metrics.connections_moved) > 0)
            sim_count(sim_of(w), "look at a worker that has got connections");
        sim_checked(sim_of(w), "H48p");
        if (k->inflight_bytes > most)
            sim_violation(sim_of(w), "H48p",
                          "worker %d of node %d holds %lld bytes of requests; its share is %lld", i,
                          node, (long long)k->inflight_bytes, (long long)k->inflight_bytes_max);
    }
}

/* A node accepts clients only when it is ready, and it stays ready for many looks. */
static void check_cluster_id(struct watch *w, int node)
{
    struct str id = image_cluster_id(w->views[node].image);

    if (w->cluster_id[0] == '\0')
        (void)snprintf(w->cluster_id, sizeof w->cluster_id, "%.*s", STR_ARG(id));
    sim_checked(sim_of(w), "Q31");
    if (!str_eq_lit(id, w->cluster_id))
        sim_violation(sim_of(w), "Q31", "node %d serves cluster %.*s beside cluster %s", node,
                      STR_ARG(id), w->cluster_id);
}

static void take_views_if(struct watch *w, bool (*may_look)(const struct machine *m))
{
    for (int i = 1; i <= w->run->node_count; i++) {
        const struct machine *m = run_machine(w->run, i);
        struct view *v = &w->views[i];

        *v = (struct view){NULL, NULL};
        if (machine_process(m) != w->process[i]) {
            w->process[i] = machine_process(m);
            w->life[i]++;
            w->index[i] = w->unfenced_ns[i] = 0;
        }
        if (machine_node(m) == NULL || !machine_is_ready(m) || !may_look(m))
            continue;
        v->node = machine_node(m);
        v->image = image_slot_acquire(&v->node->images);
        check_cluster_id(w, i);
        sim_checked(sim_of(w), "P8");
        if (image_index(v->image) < w->index[i])
            sim_violation(sim_of(w), "P8", "the image of node %d went back from %llu to %llu", i,
                          (unsigned long long)w->index[i],
                          (unsigned long long)image_index(v->image));
        w->index[i] = image_index(v->image);
        check_memory(w, i);
    }
}

static void take_views(struct watch *w)
{
    take_views_if(w, machine_is_quiet);
}

static void drop_views(struct watch *w)
{
    for (int i = 1; i <= w->run->node_count; i++)
        if (w->views[i].image != NULL)
            image_unref(w->views[i].image);
}

/* NULL: none can be looked at. */
static struct image *newest_image(const struct watch *w)
{
    struct image *newest = NULL;

    for (int i = 1; i <= w->run->node_count; i++)
        if (w->views[i].image != NULL &&
            (newest == NULL || image_index(w->views[i].image) > image_index(newest)))
            newest = w->views[i].image;
    return newest;
}

static void check_digest(struct watch *w, int node)
{
    const struct image *i = w->views[node].image;
    struct digest *d = &w->digests[image_index(i) % DIGESTS_MAX];
    uint64_t value = snapshot_digest(i);

    if (d->index == image_index(i) && d->node != node)
        sim_checked(sim_of(w), "H48j");
    if (d->index == image_index(i) && d->value != value)
        sim_violation(sim_of(w), "H48j", "at index %llu the images of nodes %d and %d differ",
                      (unsigned long long)d->index, d->node, node);
    *d = (struct digest){image_index(i), value, node};
}

/* ---- replicas ---- */

static struct watched *watched_at(struct watch *w, const struct uuid *topic_id, int32_t partition)
{
    struct watched *p;

    for (int i = 0; i < w->partition_count; i++) {
        p = &w->partitions[i];
        if (p->partition == partition && uuid_eq(&p->topic_id, topic_id))
            return p;
    }
    CHECK(w->partition_count < PARTITIONS_MAX);
    w->partitions = xrealloc(w->partitions, (size_t)(w->partition_count + 1) * sizeof *p);
    p = &w->partitions[w->partition_count++];
    *p = (struct watched){.topic_id = *topic_id, .partition = partition, .partition_epoch = -1};
    return p;
}

static bool look(const struct watch *w, int node, const struct watched *p, struct replica_view *out)
{
    const struct node *n = w->views[node].node;
    struct replica *r =
        n == NULL ? NULL : replica_manager_find(n->replicas, &p->topic_id, p->partition);

    if (r == NULL)
        return false;
    replica_look(r, out);
    replica_unref(r);
    return true;
}

/* Whoever leads tells where the log ends only once that is known [H18]. One that was deposed and
 * has not heard of it may tell what was true in its time. */
static void check_told_end(struct watch *w, const struct watched *p, int topic, int node,
                           const struct image *newest)
{
    const struct topic_image *t = image_topic_by_id(newest, &p->topic_id);
    const struct partition_image *state = topic_partition(t, p->partition);
    struct replica *r =
        replica_manager_find(w->views[node].node->replicas, &p->topic_id, p->partition);
    int64_t end;
    int32_t epoch;
    enum err e = replica_end_offset(r, -1, REPLICA_END_HIGH_WATERMARK, false, &end, &epoch);

    replica_unref(r);
    if (e != ERR_NONE || epoch != state->leader_epoch || image_index(newest) < p->index ||
        !oracle_is_aware(w->run->oracle, topic, p->partition, node) ||
        excused(sim_of(w), EXCUSE_AT_RISK, oracle_is_at_risk(w->run->oracle, topic, p->partition)))
        return;
    sim_checked(sim_of(w), "R6");
    if (end < p->high_watermark)
        sim_violation(sim_of(w), "R6",
                      "%s-%d: node %d leads epoch %d and says that the log ends at %lld, but %lld "
                      "was committed",
                      oracle_topic_name(w->run->oracle, topic), p->partition, node, epoch,
                      (long long)end, (long long)p->high_watermark);
}

/* A follower may have lost records since its Fetch, so the highest end that it had counts. */
static void check_advance_below_min_isr(struct watch *w, const struct watched *p, int topic,
                                        const struct partition_image *state, int node,
                                        const struct replica_view *v)
{
    struct replica *r =
        replica_manager_find(w->views[node].node->replicas, &p->topic_id, p->partition);
    int32_t epoch = log_leader_epoch_at(replica_log(r), v->high_watermark - 1);
    const char *name = oracle_topic_name(w->run->oracle, topic);
    /* Before it leads, a replica ends the bucket's open transactions with markers of its epoch. */
    bool precedes_leadership = tiered_limit(w->run, topic, p->partition) > 0 &&
                               v->high_watermark <= p->last[node].first_end;

    replica_unref(r);
    sim_count(sim_of(w), "high watermark regained below the min ISR");
    if (epoch >= v->leader_epoch && !excused(sim_of(w), EXCUSE_BUCKET_MARKERS, precedes_leadership))
        sim_violation(sim_of(w), "H48c",
                      "%s-%d: the ISR is too small, and the high watermark of node %d moved to "
                      "%lld, past a record of its own epoch",
                      name, p->partition, node, (long long)v->high_watermark);
    for (int i = 0; state != NULL && i < state->replica_count; i++) {
        int32_t id = state->replicas[i];
        struct replica_view other;

        if (look(w, id, p, &other) &&
            MAX(other.log_end_offset, p->ends[id].highest) < v->high_watermark)
            sim_violation(sim_of(w), "H48c",
                          "%s-%d: the ISR is too small, and the high watermark of node %d moved to "
                          "%lld, past the end of node %d",
                          name, p->partition, node, (long long)v->high_watermark, id);
    }
}

static void check_leader(struct watch *w, struct watched *p, int topic, int node,
                         const struct replica_view *v)
{
    const struct topic_image *t = image_topic_by_id(w->views[node].image, &p->topic_id);
    const struct partition_image *state = t != NULL ? topic_partition(t, p->partition) : NULL;
    struct last_look *last = &p->last[node];
    struct last_look now = {
        .life = w->life[node],
        .leader_epoch = v->leader_epoch,
        .high_watermark = v->high_watermark,
        .partition_epoch = v->partition_epoch, /* a handover lets it lag behind the image */
        .leads = true,
        .under_min_isr = v->under_min_isr,
        .awaits_report = v->awaits_report,
    };
    bool same = last->leads && last->life == now.life && last->leader_epoch == now.leader_epoch;
    const char *name = oracle_topic_name(w->run->oracle, topic);

    /* The markers of the bucket's transactions come after the report (R26). */
    now.first_end = same && !last->awaits_report ? last->first_end : v->log_end_offset;
    oracle_leader(w->run->oracle, topic, p->partition, node, v->leader_epoch);
    if (same)
        sim_checked(sim_of(w), "R2");
    if (same && now.high_watermark < last->high_watermark)
        sim_violation(
            sim_of(w), "R2",
            "%s-%d: node %d leads epoch %d, and its high watermark went back from %lld to "
            "%lld",
            name, p->partition, node, v->leader_epoch, (long long)last->high_watermark,
            (long long)now.high_watermark);
    if (same && last->under_min_isr && now.under_min_isr &&
        last->partition_epoch == now.partition_epoch) {
        sim_checked(sim_of(w), "H48c");
        if (now.high_watermark > last->high_watermark)
            check_advance_below_min_isr(w, p, topic, state, node, v);
    }
    *last = now;
    if (v->leader_epoch >= p->cut_epoch && v->high_watermark > p->high_watermark) {
        p->high_watermark = v->high_watermark;
        p->index = image_index(w->views[node].image);
    }
}

/* Its present life is the one that is registered. */
static bool is_registered(const struct watch *w, const struct image *image, int node)
{
    const struct broker_image *b = image_broker(image, node);

    return w->views[node].node != NULL && b != NULL &&
           b->epoch == node_broker_epoch(w->views[node].node);
}

static void check_members(struct watch *w, const struct watched *p, int topic,
                          const struct image *image, const int32_t *members, int count,
                          const char *invariant)
{
    struct oracle *o = w->run->oracle;

    for (int i = 0; i < count; i++) {
        struct replica_view v;

        if (!is_registered(w, image, members[i]) || !look(w, members[i], p, &v))
            continue;
        if (strcmp(invariant, "H48b") == 0 && v.log_end_offset >= p->high_watermark)
            oracle_in_sync(o, topic, p->partition, members[i]);
        if (!oracle_is_aware(o, topic, p->partition, members[i]) || v.offline_reason != NULL ||
            excused(sim_of(w), EXCUSE_AT_RISK, oracle_is_at_risk(o, topic, p->partition)))
            continue;
        sim_checked(sim_of(w), invariant);
        /* After TS5, the followers are in the ISR before they have restarted at the tiered end. */
        if (v.log_end_offset < p->high_watermark &&
            !excused(sim_of(w), EXCUSE_ONLY_IN_BUCKET,
                     tiered_limit(w->run, topic, p->partition) >= p->high_watermark))
            sim_violation(sim_of(w), invariant,
                          "%s-%d: the log of node %d ends at %lld, a high watermark was %lld, and "
                          "it is in the %s of index %llu",
                          oracle_topic_name(o, topic), p->partition, members[i],
                          (long long)v.log_end_offset, (long long)p->high_watermark,
                          strcmp(invariant, "H48b") == 0 ? "ISR" : "ELR",
                          (unsigned long long)image_index(image));
    }
}

/* Nobody waits for one that is fenced, nor is it told what the others acknowledge. */
static void check_fenced(struct watch *w, const struct partition_image *s, int topic,
                         int32_t partition, const struct image *image)
{
    for (int i = 0; i < s->isr_count && s->leader >= 0; i++) {
        const struct broker_image *b = image_broker(image, s->isr[i]);

        sim_checked(sim_of(w), "H48k");
        if (b == NULL || b->fenced)
            sim_violation(sim_of(w), "H48k",
                          "%s-%d: node %d is fenced, and in the ISR of index %llu",
                          oracle_topic_name(w->run->oracle, topic), partition, s->isr[i],
                          (unsigned long long)image_index(image));
    }
}

/* Bits by node: the trace keeps numbers alone. */
static unsigned bits_of(const int32_t *nodes, int count)
{
    unsigned bits = 0;

    for (int i = 0; i < count; i++)
        bits |= 1u << nodes[i];
    return bits;
}

/* What lies between two looks is not seen: these are the least that there were. */
static void count_change(const struct watch *w, const struct watched *p, int topic, unsigned isr,
                         const struct partition_image *s)
{
    unsigned leader = s->leader >= 0 ? 1u << s->leader : 0;

    if (p->partition_epoch < 0)
        return; /* it is new */
    if (s->leader != p->leader && s->leader_epoch > p->leader_epoch) {
        if ((p->isr & leader) != 0)
            sim_count(sim_of(w), "election: clean");
        else if ((p->elr & leader) != 0)
            sim_count(sim_of(w), "election: from the ELR");
        else if (leader != 0 && (p->last_known & leader) == 0 &&
                 oracle_is_unclean(w->run->oracle, topic))
            sim_count(sim_of(w), "election: unclean");
    }
    if ((p->isr & ~isr) != 0)
        sim_count(sim_of(w), "ISR shrunk");
    if ((isr & ~p->isr) != 0)
        sim_count(sim_of(w), "ISR grown");
}

static void note_replicas(const struct watch *w, int topic, int32_t partition,
                          const struct partition_image *s)
{
    oracle_moved(w->run->oracle, topic, partition, bits_of(s->replicas, s->replica_count),
                 bits_of(s->isr, s->isr_count) | bits_of(s->elr, s->elr_count));
}

static void note_min_isr(const struct watch *w, struct watched *p, int topic,
                         const struct image *image, const struct partition_image *s)
{
    if (p->min_isr != 0 && s->effective_min_isr != p->min_isr && s->leader >= 0 &&
        s->elr_count == 0 && s->isr_count < s->effective_min_isr &&
        image_feature(image, "fluxmq.version") < 6)
        oracle_elr_dropped(w->run->oracle, topic, p->partition, s->isr_count);
    p->min_isr = s->effective_min_isr;
}

/* If the watch missed a state, the new leader may have left the ISR in it. */
static bool may_lead_from_outside_isr(const struct watched *p, const struct partition_image *s)
{
    bool missed_a_state = s->partition_epoch > p->partition_epoch + 1;

    return s->leader >= 0 &&
           ((p->isr & 1u << s->leader) == 0 || (missed_a_state && s->leader != p->leader));
}

static void note_change(struct watch *w, struct watched *p, int topic, const struct image *image,
                        const struct partition_image *s)
{
    unsigned isr = bits_of(s->isr, s->isr_count);

    if (s->partition_epoch <= p->partition_epoch)
        return;
    count_change(w, p, topic, isr, s);
    if (may_lead_from_outside_isr(p, s))
        oracle_deleted_may_return(w->run->oracle, topic, p->partition);
    note_replicas(w, topic, p->partition, s);
    note_min_isr(w, p, topic, image, s);
    p->partition_epoch = s->partition_epoch;
    p->leader = s->leader;
    p->leader_epoch = s->leader_epoch;
    p->isr = isr;
    p->elr = bits_of(s->elr, s->elr_count);
    p->last_known = bits_of(s->last_known_elr, s->last_known_elr_count);
    sim_trace(sim_of(w),
              "topic %d (%s) partition %d: leader %d in epoch %d (%d), ISR %x, ELR %x, last known "
              "%x, offline %x of %x%s",
              topic, oracle_topic_name(w->run->oracle, topic), p->partition, s->leader,
              s->leader_epoch, s->partition_epoch, p->isr, p->elr, p->last_known,
              bits_of(s->offline, s->offline_count), bits_of(s->replicas, s->replica_count),
              s->leader_recovery == LEADER_RECOVERED ? "" : ", recovering");
}

/* What the replica of a node knows. */
struct known {
    int node; /* 0: there is none */
    int64_t end;
    struct producer_view *v;
    size_t count;
};

static struct known producers_of(struct watch *w, const struct watched *p, int node)
{
    const struct node *n = w->views[node].node;
    struct replica *r =
        n == NULL ? NULL : replica_manager_find(n->replicas, &p->topic_id, p->partition);
    struct known k = {.node = 0};

    if (r == NULL)
        return k;
    if (log_offline_reason(replica_log(r)) == NULL) { /* else it may know nobody */
        k.node = node;
        k.end = log_end_offset(replica_log(r));
        k.count = log_producers(replica_log(r), &k.v);
    }
    replica_unref(r);
    return k;
}

/* A follower's log ends earlier than it did; a new life knows producers though nothing was appended
 * since the one before. */
static void note_end(struct watch *w, struct watched *p, int node, const struct replica_view *v)
{
    struct last_end *last = &p->ends[node];
    struct last_end now = {w->life[node], v->log_end_offset, MAX(last->highest, v->log_end_offset)};

    if (last->life == now.life && now.offset < last->offset && v->role == PARTITION_FOLLOWER)
        sim_count(sim_of(w), "follower's log truncated");
    if (last->life != 0 && last->life != now.life && last->offset == now.offset && now.offset > 0) {
        struct known k = producers_of(w, p, node);

        if (k.count > 0)
            sim_count(sim_of(w), "producers known from the disk");
        free(k.v);
    }
    *last = now;
}

/* F18: while nothing goes wrong, a follower in the ISR soon has the leader's high watermark. */
static void check_follower(struct watch *w, struct watched *p, int topic, int node,
                           const struct replica_view *v)
{
    struct owed *owed = &p->owed[node];
    uint64_t now = sim_now(sim_of(w));
    bool is_calm = now - MIN(w->run->harmed_ns, now) > UNHARMED_NS && !w->run->stopping;

    if (!is_calm || (p->isr & 1u << node) == 0 || p->leader <= 0 || !p->last[p->leader].leads) {
        *owed = (struct owed){.since_ns = now};
        return;
    }
    if (v->high_watermark >= owed->high_watermark || owed->partition_epoch != p->partition_epoch) {
        *owed = (struct owed){p->last[p->leader].high_watermark, p->partition_epoch, now};
        return;
    }
    sim_checked(sim_of(w), "F18");
    if (now - owed->since_ns <= OWED_NS)
        return;
    if (excused(sim_of(w), EXCUSE_LONG_RESPONSE,
                net_long_response_ns(sim_net(sim_of(w)), p->leader, node) > owed->since_ns))
        owed->since_ns = now;
    else
        sim_violation(sim_of(w), "F18",
                      "%s-%d: node %d has lacked the high watermark %lld for %llu ms",
                      oracle_topic_name(w->run->oracle, topic), p->partition, node,
                      (long long)owed->high_watermark,
                      (unsigned long long)((now - owed->since_ns) / SIM_MS(1)));
}

/* L5: no fault removes a log's oldest segments, so no start may find that one has. */
static void check_start(struct watch *w, const struct watched *p, int topic, int node)
{
    struct replica *r =
        replica_manager_find(w->views[node].node->replicas, &p->topic_id, p->partition);
    bool is_lost = log_has_lost_start(replica_log(r));

    replica_unref(r);
    sim_checked(sim_of(w), "L5");
    if (is_lost)
        sim_violation(sim_of(w), "L5", "%s-%d: node %d takes its own deletion for a loss",
                      oracle_topic_name(w->run->oracle, topic), p->partition, node);
}

static void watch_partition(struct watch *w, const struct image *image, const struct topic_image *t,
                            int topic, int32_t partition)
{
    const struct partition_image *state = topic_partition(t, partition);
    struct watched *p = watched_at(w, &t->id, partition);
    int cuts = oracle_cuts(w->run->oracle, topic, partition);

    oracle_replicas(w->run->oracle, topic, partition, state->replicas, state->replica_count);
    note_change(w, p, topic, image, state);
    blackouts_check(w->run, t, partition);
    if (cuts != p->cuts || oracle_is_at_risk(w->run->oracle, topic, partition)) {
        p->cuts = cuts;
        p->cut_epoch = state->leader_epoch;
        p->high_watermark = 0;
    }
    for (int node = 1; node <= w->run->node_count; node++) {
        struct replica_view v;
        bool is_found = look(w, node, p, &v), is_offline = is_found && v.offline_reason != NULL;
        bool is_there = is_found && !is_offline;

        if (is_offline)
            oracle_replica_offline(w->run->oracle, topic, partition, node);
        if (is_there) {
            note_end(w, p, node, &v);
            check_start(w, p, topic, node);
        }
        if (is_there && v.role == PARTITION_FOLLOWER)
            check_follower(w, p, topic, node, &v);
        if (is_there && v.role == PARTITION_LEADER) {
            check_leader(w, p, topic, node, &v);
            check_told_end(w, p, topic, node, image);
        } else if (w->views[node].node != NULL) {
            p->last[node].leads = false;
        }
    }
    check_fenced(w, state, topic, partition, image);
    if (image_index(image) < p->index)
        return; /* the ISR may have changed since */
    check_members(w, p, topic, image, state->isr, state->isr_count, "H48b");
    check_members(w, p, topic, image, state->elr, state->elr_count, "H48a");
}

static int topic_of(const struct watch *w, const struct uuid *id)
{
    const struct oracle *o = w->run->oracle;

    for (int i = oracle_topic_count(o) - 1; i >= 0; i--)
        if (oracle_topic_state(o, i) == TOPIC_THERE && uuid_eq(oracle_topic_id(o, i), id))
            return i;
    return -1;
}

/* While nothing goes wrong, nobody loses what it leads, whatever the wall clocks do. */
static void check_session(struct watch *w, const struct image *image, int node)
{
    const struct broker_image *b = image_broker(image, node);
    uint64_t now = sim_now(sim_of(w)), since = MAX(w->unfenced_ns[node], w->run->harmed_ns);
    bool fenced = b == NULL || b->fenced;

    if (w->unfenced_ns[node] != 0 && now - MIN(since, now) > UNHARMED_NS &&
        is_registered(w, image, node) && !w->run->stopping) {
        sim_checked(sim_of(w), "H40");
        if (fenced)
            sim_violation(sim_of(w), "H40", "node %d is fenced, and nothing was done to anybody",
                          node);
    }
    if (fenced || w->unfenced_ns[node] == 0)
        w->unfenced_ns[node] = fenced ? 0 : now;
}

static void check_events(struct watch *w)
{
    if (sim_now(sim_of(w)) < w->next_events_ns)
        return;
    w->next_events_ns = sim_now(sim_of(w)) + SIM_MS(500);
    for (int i = 1; i <= w->run->node_count; i++) {
        if (w->views[i].image != NULL)
            events_watch_look(sim_of(w), w->views[i].node, w->views[i].image);
    }
}

static void check_feeds(struct watch *w)
{
    for (int i = 1; i <= w->run->node_count; i++) {
        for (int k = 1; k <= w->run->node_count; k++) {
            const struct view *a = &w->views[i], *b = &w->views[k];

            if (a->image != NULL && b->image != NULL)
                feed_watch_look(&w->feed, sim_of(w), (struct feed_view){a->node, a->image},
                                (struct feed_view){b->node, b->image});
        }
    }
}

static void watch_once(struct watch *w, bool digests)
{
    struct image *image;

    take_views(w);
    check_events(w);
    check_feeds(w);
    image = newest_image(w);
    if (image != NULL) {
        for (int node = 1; node <= w->run->node_count; node++)
            check_session(w, image, node);
        time_watch_look(&w->time, w->run, image);
        for (; w->unclean_elections < image_unclean_elections(image); w->unclean_elections++)
            sim_count(sim_of(w), "election: of a last known leader");
        for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
             t = image_topic_next(image, t->name)) {
            int topic = topic_of(w, &t->id);

            for (int32_t i = 0; i < t->partition_count && topic >= 0; i++)
                watch_partition(w, image, t, topic, i);
        }
    }
    for (int i = 1; i <= w->run->node_count && digests; i++)
        if (w->views[i].image != NULL)
            check_digest(w, i);
    drop_views(w);
}

static void watch_fiber(void *arg)
{
    struct watch *w = arg;

    for (int i = 0;; i++) {
        watch_once(w, i % DIGEST_ONE_IN == 0);
        fiber_sleep(sim_of(w), LOOK_NS);
    }
}

struct watch *watch_begin(struct run *r)
{
    struct watch *w = xcalloc(1, sizeof *w);

    w->run = r;
    (void)fiber_spawn(r->driver, "watch", watch_fiber, w);
    return w;
}

/* ---- after healing ---- */

static void complain(struct watch *w, int node, const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);
    const struct watched key = {.topic_id = t->id, .partition = partition};
    int used =
        snprintf(w->complaint, sizeof w->complaint,
                 "%.*s-%d, as node %d sees it: leader %d, %d of %d replicas in the ISR;",
                 STR_ARG(t->name), partition, node, p->leader, p->isr_count, p->replica_count);

    for (int i = 1; i <= w->run->node_count; i++) {
        struct replica_view v;
        bool in_isr = false;

        for (int k = 0; k < p->isr_count; k++)
            in_isr = in_isr || p->isr[k] == i;
        if (used >= (int)sizeof w->complaint || !look(w, i, &key, &v))
            continue;
        used += snprintf(w->complaint + used, sizeof w->complaint - (size_t)used,
                         " m%d%s [%lld, %lld) hw %lld durable %lld epoch %d%s", i,
                         in_isr ? " in sync" : "", (long long)v.log_start_offset,
                         (long long)v.log_end_offset, (long long)v.high_watermark,
                         (long long)v.durable_end_offset, v.leader_epoch,
                         v.offline_reason != NULL ? " offline" : "");
    }
}

/* A single replica in a directory that its node has not got any more. */
static bool is_gone_with_disk(const struct image *image, const struct partition_image *p)
{
    const struct broker_image *b = image_broker(image, p->replicas[0]);

    if (p->replica_count > 1 || p->leader >= 0 || b == NULL || uuid_is_zero(&p->directories[0]))
        return false;
    if (b->has_late_directories) /* LD2: it may still arrive, so the partition is awaited */
        return false;
    for (int32_t i = 0; i < b->directory_count; i++)
        if (uuid_eq(&b->directories[i], &p->directories[0]))
            return false;
    return true;
}

static bool lacks_nobody(const struct partition_image *p)
{
    return (bits_of(p->replicas, p->replica_count) & ~bits_of(p->isr, p->isr_count)) == 0;
}

/* Even if records may be lost, one intact replica is enough for the others to come back. */
static bool awaits_repair(const struct watch *w, int topic, int32_t partition,
                          const struct partition_image *p)
{
    unsigned damaged = oracle_damaged_nodes(w->run->oracle, topic, partition);

    return (bits_of(p->replicas, p->replica_count) & ~damaged) != 0 &&
           (bits_of(p->offline, p->offline_count) & damaged) != 0;
}

static bool topic_is_whole(struct watch *w, int node, const struct image *image,
                           const struct topic_image *t)
{
    for (int32_t i = 0; i < t->partition_count; i++) {
        const struct partition_image *p = topic_partition(t, i);
        int topic = topic_of(w, &t->id);

        if (excused(sim_of(w), EXCUSE_GONE_WITH_DISK, is_gone_with_disk(image, p))) {
            oracle_gone_with_disk(w->run->oracle, topic, i, p->replicas[0]);
            continue;
        }
        if (topic >= 0 && oracle_is_damaged(w->run->oracle, topic, i) &&
            excused(sim_of(w), EXCUSE_DAMAGED_PARTITION, !awaits_repair(w, topic, i, p)))
            continue;
        /* Also for the oracle, which learns of it by a look: else it counts nothing as read. */
        if (p->leader >= 0 && lacks_nobody(p) &&
            (topic < 0 || !oracle_is_at_risk(w->run->oracle, topic, i)))
            continue;
        complain(w, node, t, i);
        return false;
    }
    return true;
}

/* The last read compares the replicas that there are now, not at the last look. */
static void note_all_replicas(struct watch *w, const struct image *image)
{
    for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
         t = image_topic_next(image, t->name)) {
        int topic = topic_of(w, &t->id);

        for (int32_t i = 0; i < t->partition_count && topic >= 0; i++)
            note_replicas(w, topic, i, topic_partition(t, i));
    }
}

static bool image_is_whole(struct watch *w, int node, const struct image *image)
{
    if (image == NULL) {
        (void)snprintf(w->complaint, sizeof w->complaint, "node %d %s", node,
                       machine_is_ready(run_machine(w->run, node)) ? "holds a lock"
                                                                   : "is not ready");
        return false;
    }
    for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
         t = image_topic_next(image, t->name))
        if (!topic_is_whole(w, node, image, t))
            return false;
    return true;
}

/* R5: if the partition is durable, a follower joins the ISR only with what it has synced. */
static int64_t lag_of(const struct watch *w, const struct watched *key,
                      const struct partition_image *p, bool of_moves)
{
    const unsigned left_out = of_moves ? 0 : bits_of(p->isr, p->isr_count);
    const int32_t *nodes = of_moves ? p->adding : p->replicas;
    struct replica_view leader, follower;
    int64_t lag = 0;

    for (int k = 0; p->leader >= 0 && k < (of_moves ? p->adding_count : p->replica_count); k++) {
        if ((left_out & 1u << nodes[k]) == 0 && look(w, p->leader, key, &leader) &&
            look(w, nodes[k], key, &follower))
            lag += leader.log_end_offset -
                   (p->durable ? follower.durable_end_offset : follower.log_end_offset);
    }
    return lag;
}

static int64_t total_lag(struct watch *w, bool of_moves)
{
    int64_t lag = 0;

    take_views_if(w, machine_shows_metadata);

    const struct image *i = newest_image(w);

    for (const struct topic_image *t = i != NULL ? image_topic_next(i, STR_NULL) : NULL; t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t k = 0; k < t->partition_count; k++)
            lag += lag_of(w, &(struct watched){.topic_id = t->id, .partition = k},
                          topic_partition(t, k), of_moves);
    }
    drop_views(w);
    return lag;
}

int64_t watch_lag_of_moves(struct watch *w)
{
    return total_lag(w, true);
}

int64_t watch_lag_outside_isrs(struct watch *w)
{
    return total_lag(w, false);
}

bool watch_is_whole(struct watch *w)
{
    bool whole = true;

    w->complaint[0] = '\0';
    take_views_if(w, machine_shows_metadata);
    for (int i = 1; i <= w->run->node_count && whole; i++)
        whole = image_is_whole(w, i, w->views[i].image);
    if (whole)
        note_all_replicas(w, newest_image(w));
    drop_views(w);
    return whole;
}

static bool voters_can_spare(const struct image *image, int node)
{
    int others = 0;

    for (const struct voter_image *v = image_voter_next(image, 0); v != NULL;
         v = image_voter_next(image, v->raft_id)) {
        const struct broker_image *b = image_broker(image, v->node_id);

        /* Else its machine was replaced, and has not yet taken its place. */
        if (v->stage != VOTER_MEMBER || b == NULL ||
            !uuid_eq(&b->metadata_directory, &v->directory_id))
            return false;
        others += v->node_id != node;
    }
    return 2 * others > image_voter_count(image);
}

bool watch_can_spare(struct watch *w, int node)
{
    /* watch_directory_goes() looks at the logs of that node next. */
    bool spare = watch_is_whole(w) && machine_is_quiet(run_machine(w->run, node));

    take_views_if(w, machine_shows_metadata);
    spare = spare && voters_can_spare(newest_image(w), node);
    drop_views(w);
    return spare;
}

bool watch_all_vote(struct watch *w)
{
    bool all = watch_is_whole(w);

    if (!all)
        return false;
    take_views_if(w, machine_shows_metadata);
    all = image_voter_count(newest_image(w)) == w->run->node_count &&
          voters_can_spare(newest_image(w), 1);
    drop_views(w);
    if (!all)
        (void)snprintf(w->complaint, sizeof w->complaint, "not every node is a voter");
    return all;
}

void watch_directory_goes(struct watch *w, int node)
{
    const struct image *image;

    oracle_directory_lost(w->run->oracle, node);
    take_views(w);
    image = w->views[node].image;
    CHECK(image != NULL);
    for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
         t = image_topic_next(image, t->name)) {
        int topic = topic_of(w, &t->id);

        for (int32_t i = 0; i < t->partition_count && topic >= 0; i++) {
            struct replica *r = replica_manager_find(w->views[node].node->replicas, &t->id, i);

            if (r == NULL)
                continue;
            if (log_directory_index(log_directory(replica_log(r))) > 0)
                oracle_lost_with_directory(w->run->oracle, topic, i, node);
            replica_unref(r);
        }
    }
    drop_views(w);
}

bool watch_serves_without(struct watch *w, int topic, int32_t partition, int node)
{
    const struct uuid *id = oracle_topic_id(w->run->oracle, topic);
    const struct topic_image *t;
    const struct image *image;
    int others = node == 0, least = 1; /* what is said when no node can be looked at */

    take_views_if(w, machine_shows_metadata);
    image = newest_image(w);
    t = image != NULL ? image_topic_by_id(image, id) : NULL;
    if (t != NULL) {
        const struct partition_image *p = topic_partition(t, partition);
        unsigned nodes = bits_of(p->replicas, p->replica_count) & ~(1u << node);
        unsigned intact = nodes & ~oracle_damaged_nodes(w->run->oracle, topic, partition);

        least = MAX(p->effective_min_isr, 1);
        others = __builtin_popcount(nodes);
        /* The repair of damage that is found only now may need the node that is down. */
        if (others >= least && __builtin_popcount(intact) < least &&
            excused(sim_of(w), EXCUSE_HIDDEN_DAMAGE, node != 0))
            others = 0;
    }
    drop_views(w);
    return others >= least;
}

static bool partition_is_level(struct watch *w, const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);
    const struct watched key = {.topic_id = t->id, .partition = partition};
    int topic = topic_of(w, &t->id);
    int64_t end = -1;

    if (topic < 0 || excused(sim_of(w), EXCUSE_DAMAGED_PARTITION,
                             oracle_is_damaged(w->run->oracle, topic, partition)))
        return true;
    for (int i = 0; i < p->replica_count; i++) {
        struct replica_view v;

        if (!look(w, p->replicas[i], &key, &v) || v.high_watermark != v.log_end_offset ||
            (end >= 0 && v.log_end_offset != end)) {
            complain(w, p->leader, t, partition);
            return false;
        }
        end = v.log_end_offset;
    }
    return true;
}

bool watch_is_level(struct watch *w)
{
    const struct image *image;
    bool level;

    /* After a crash, a node may sync hundreds of segments without a pause, while it replicates. */
    take_views_if(w, machine_shows_metadata);
    image = newest_image(w);
    level = image != NULL;
    if (!level)
        (void)snprintf(w->complaint, sizeof w->complaint, "no node can be looked at");
    for (const struct topic_image *t = level ? image_topic_next(image, STR_NULL) : NULL;
         t != NULL && level; t = image_topic_next(image, t->name))
        for (int32_t i = 0; i < t->partition_count && level; i++)
            level = partition_is_level(w, t, i);
    drop_views(w);
    return level;
}

const char *watch_complaint(const struct watch *w)
{
    return w->complaint;
}

/* ---- producers ---- */

static void print_producers(struct watch *w, const struct known *k)
{
    sim_trace(sim_of(w), "node %d knows %zu producers", k->node, k->count);
    for (size_t i = 0; i < k->count; i++)
        sim_trace(sim_of(w), "producer %lld epoch %d: sequence %d", (long long)k->v[i].producer_id,
                  k->v[i].producer_epoch, k->v[i].last_sequence);
}

static bool same_producers(const struct known *a, const struct known *b)
{
    for (size_t i = 0; i < a->count && a->count == b->count; i++)
        if (a->v[i].producer_id != b->v[i].producer_id ||
            a->v[i].producer_epoch != b->v[i].producer_epoch ||
            a->v[i].last_sequence != b->v[i].last_sequence)
            return false;
    return a->count == b->count;
}

/* A marker of TS5 leaves an entry without an epoch for a producer that stays unknown. */
static void drop_unknown_producers(struct known *k)
{
    size_t count = 0;

    for (size_t i = 0; i < k->count; i++)
        if (k->v[i].producer_epoch >= 0)
            k->v[count++] = k->v[i];
    k->count = count;
}

static void compare_producers(struct watch *w, const struct watched *p, int topic)
{
    struct known first = {.node = 0};

    for (int node = 1; node <= w->run->node_count; node++) {
        struct known k = producers_of(w, p, node);

        if (tiered_limit(w->run, topic, p->partition) > 0)
            drop_unknown_producers(&k);
        if (k.node != 0 && first.node != 0 && k.end == first.end) {
            sim_checked(sim_of(w), "H48i");
            if (!same_producers(&first, &k)) {
                print_producers(w, &first);
                print_producers(w, &k);
                sim_violation(sim_of(w), "H48i",
                              "%s-%d: the logs of nodes %d and %d end at %lld and know different "
                              "producers",
                              oracle_topic_name(w->run->oracle, topic), p->partition, first.node,
                              node, (long long)k.end);
            }
        }
        if (first.node == 0)
            first = k;
        else
            free(k.v);
    }
    free(first.v);
}

void watch_compare_producers(struct watch *w)
{
    take_views(w);
    for (int i = 0; i < w->partition_count; i++) {
        int topic = topic_of(w, &w->partitions[i].topic_id);

        /* A follower whose log began anew behind what was deleted has not seen who wrote that. */
        if (topic >= 0 &&
            !excused(sim_of(w), EXCUSE_TRIMMED,
                     oracle_is_trimmed(w->run->oracle, topic, w->partitions[i].partition)) &&
            !excused(sim_of(w), EXCUSE_BUCKET_PRODUCERS,
                     oracle_may_have_restarted(w->run->oracle, topic, w->partitions[i].partition)))
            compare_producers(w, &w->partitions[i], topic);
    }
    drop_views(w);
}
