#include "broker/cluster/marker_writer.h"

#include <stdlib.h>

#include "broker/cluster/own_proposal.h"
#include "broker/replicas/due_write.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"

/* So many partitions are served in one turn of the meta thread, which Raft's heartbeats share. */
#define TURN_PARTITIONS 128
#define REPORTS_MAX     1000 /* in one command */
/* A partition that waits for room, a sync or its followers is polled at a growing interval. */
#define POLL_NS_MIN 1000000u
#define POLL_NS_MAX 128000000u
/* After so many polls without a replicated marker, only the tick looks at the partition. */
#define REPLICATION_POLLS_MAX 16
/* The least time between two commands that only report replicated markers and that no client
 * waits for. Without it, each transaction would cost another Raft commit. */
#define LAZY_REPORT_PAUSE_MS 50

/* A partition that this broker leads and that has due markers. */
struct led_partition {
    struct hmap_node node;
    struct list_node in_all, in_queue, in_reports;
    struct marker_writer *writer;
    bool is_writing; /* a job appends its markers */
    struct topic_partition id;
    struct replica *replica; /* a reference, or NULL */
    int32_t leader_epoch;
    uint64_t appended; /* the decision up to which the log has the markers */
    /* The markers up to goal_decision can be retired once goal_offset is safe. The goal stands
     * still until then, or a busy partition would never reach it. */
    uint64_t goal_decision;
    int64_t goal_offset;
    bool sync_requested; /* for that goal */
    bool lacks_room;
    bool has_just_failed; /* the next attempt waits for a poll */
    /* The same kind of goal, for the high watermark alone. */
    uint64_t replicating_decision;
    int64_t replicating_offset;
    int replication_polls;
    /* The decisions that the quorum is to hear of. The tick repeats what it has not taken. */
    uint64_t retire, written, replicated;
};

struct marker_writer {
    struct node *node;
    bool running;
    struct hmap partitions;
    struct list all;            /* in the order of their coming, which the simulator can repeat */
    struct list ready, waiting; /* served in the next turn; served at the next poll */
    struct list paused;         /* served at next_lazy_report_ns */
    struct list reports;        /* for the next command */
    struct loop_timer turn, poll, lazy_report;
    uint64_t poll_ns, next_lazy_report_ns;
    uint64_t decisions, urgent_decision; /* of the table that was seen last */
    struct message written;              /* one run serves all partitions whose jobs have ended */
    bool is_written_posted;
    bool must_rescan, proposing;
    bool must_report; /* one of `reports` cannot wait for next_lazy_report_ns */
};

/* ---- the partitions ---- */

static struct led_partition *track(struct marker_writer *w, const struct topic_partition *id)
{
    uint64_t hash =
        hash_bytes(w->partitions.seed + (uint32_t)id->partition, id->topic.b, sizeof id->topic.b);

    for (struct hmap_node *n = hmap_first_with_hash(&w->partitions, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct led_partition *p = CONTAINER_OF(n, struct led_partition, node);

        if (topic_partition_cmp(&p->id, id) == 0)
            return p;
    }

    struct led_partition *p = xcalloc(1, sizeof *p);

    p->writer = w;
    p->id = *id;
    p->leader_epoch = -1;
    list_node_init(&p->in_queue);
    list_node_init(&p->in_reports);
    hmap_insert(&w->partitions, &p->node, hash);
    list_push_back(&w->all, &p->in_all);
    return p;
}

static void unlink_if_linked(struct list_node *n)
{
    if (list_linked(n))
        list_remove(n);
}

static void forget(struct marker_writer *w, struct led_partition *p)
{
    hmap_remove(&w->partitions, &p->node);
    list_remove(&p->in_all);
    unlink_if_linked(&p->in_queue);
    unlink_if_linked(&p->in_reports);
    replica_unref(p->replica);
    if (!p->is_writing)
        free(p);
}

static void enqueue(struct list *queue, struct led_partition *p)
{
    unlink_if_linked(&p->in_queue);
    list_push_back(queue, &p->in_queue);
}

/* -1: another broker leads the partition, or it is gone. */
static int32_t own_leader_epoch(const struct marker_writer *w, const struct image *i,
                                const struct topic_partition *id)
{
    const struct topic_image *t = image_topic_by_id(i, &id->topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;

    return p != NULL && p->leader == w->node->config->node_id ? p->leader_epoch : -1;
}

struct search {
    struct marker_writer *writer;
    const struct image *image;
    struct list found;
};

static void on_decided(void *ctx, const struct topic_partition *id)
{
    struct search *s = ctx;

    if (own_leader_epoch(s->writer, s->image, id) >= 0)
        enqueue(&s->found, track(s->writer, id));
}

/* Queues the partitions that are led here and have a due marker that is newer than `before`, which
 * may be NULL. Consumers wait for these, so they go before those that the tick has queued. */
static void find_due(struct marker_writer *w, const struct txn_table *before, const struct image *i)
{
    struct search s = {.writer = w, .image = i};

    list_init(&s.found);
    txn_table_each_decided(before, image_txns(i), on_decided, &s);
    list_splice_back(&s.found, &w->ready);
    list_splice_back(&w->ready, &s.found);
}

/* ---- one partition ---- */

static void report_lazily(struct marker_writer *w, struct led_partition *p)
{
    if (!list_linked(&p->in_reports))
        list_push_back(&w->reports, &p->in_reports);
}

static void report(struct marker_writer *w, struct led_partition *p)
{
    report_lazily(w, p);
    w->must_report = true;
}

/* R17: under the older protocol, the producer's next transaction waits until the quorum has heard
 * that the marker is in the log. */
static void note_appended(struct marker_writer *w, struct led_partition *p,
                          const struct due_markers *due, uint64_t decision)
{
    for (const struct due_marker *m = due_markers_next(due, p->appended);
         m != NULL && m->decision <= decision; m = due_markers_next(due, m->decision)) {
        if (m->same_epoch && m->decision > due_markers_written(due)) {
            p->written = decision;
            report(w, p);
            break;
        }
    }
    p->appended = decision;
}

static void set_goal(struct led_partition *p, const struct marker_progress *progress)
{
    p->goal_decision = progress->decision;
    p->goal_offset = progress->end_offset;
    p->sync_requested = false;
}

static void note_safe(struct marker_writer *w, struct led_partition *p,
                      const struct marker_progress *progress)
{
    if (progress->end_offset <= progress->safe_offset)
        set_goal(p, progress);
    if (p->goal_offset <= progress->safe_offset && p->goal_decision > p->retire) {
        p->retire = p->goal_decision;
        report(w, p);
    }
    if (p->goal_decision <= p->retire)
        set_goal(p, progress);
}

/* A poll during the pause would only wake the thread for news that it may not report yet. */
static void await_replication(struct marker_writer *w, struct led_partition *p)
{
    if (list_linked(&p->in_queue) || env_now_ns(w->node->env) >= w->next_lazy_report_ns) {
        enqueue(&w->waiting, p);
        return;
    }
    enqueue(&w->paused, p);
    if (!loop_timer_is_set(&w->lazy_report))
        loop_timer_set(&w->lazy_report, w->next_lazy_report_ns);
}

/* If the partition goes offline before its next sync, the quorum must know which transactions are
 * complete in it. Otherwise InitProducerId would wait for them. */
static void note_replicated(struct marker_writer *w, struct led_partition *p,
                            const struct marker_progress *progress)
{
    uint64_t before = p->replicated;

    if (progress->end_offset <= progress->high_watermark)
        p->replicated = progress->decision;
    else if (p->replicating_offset <= progress->high_watermark)
        p->replicated = MAX(p->replicated, p->replicating_decision);
    if (p->replicated > before)
        report_lazily(w, p);
    if (p->replicating_decision <= p->replicated) {
        p->replicating_decision = progress->decision;
        p->replicating_offset = progress->end_offset;
        p->replication_polls = 0;
    }
    if (p->replicated < progress->decision && p->replication_polls < REPLICATION_POLLS_MAX) {
        p->replication_polls++;
        await_replication(w, p);
    }
}

/* Whether the markers must not wait for a background sync. */
static bool is_urgent(const struct led_partition *p, const struct txn_table *t,
                      const struct due_markers *due)
{
    const struct due_marker *first = due_markers_next(due, p->retire);

    if (first == NULL)
        return false;
    /* While a retirement is on its way, the count includes its markers. */
    return first->decision <= t->urgent_decision ||
           (due_markers_count(due) >= DUE_MARKERS_SYNC && first == due_markers_next(due, 0));
}

static void on_written(void *ctx, enum err e)
{
    struct led_partition *p = ctx;
    struct marker_writer *w = p->writer;

    if (!list_linked(&p->in_all)) { /* it was forgotten */
        free(p);
        return;
    }
    if (e == ERR_AGAIN && !p->lacks_room) { /* the log normally makes room within a moment */
        w->poll_ns = POLL_NS_MIN;
        loop_timer_stop(&w->poll);
    }
    p->is_writing = false;
    p->lacks_room = e == ERR_AGAIN;
    p->has_just_failed = e != ERR_NONE;
    unlink_if_linked(&p->in_queue);
    list_push_front(&w->ready, &p->in_queue);
    if (!w->is_written_posted)
        loop_post(w->node->meta_loop, &w->written);
    w->is_written_posted = true;
}

static void write_markers(struct marker_writer *w, struct led_partition *p)
{
    if (p->has_just_failed) {
        p->has_just_failed = false;
        enqueue(&w->waiting, p);
    } else if (!p->is_writing) {
        p->is_writing = true;
        due_write_start(&(struct due_write){.node = w->node,
                                            .replica = p->replica,
                                            .loop = w->node->meta_loop,
                                            .done = on_written,
                                            .ctx = p});
    }
}

static void read_progress(struct marker_writer *w, struct led_partition *p,
                          struct marker_progress *progress)
{
    *progress = (struct marker_progress){.leader_epoch = -1};
    if (p->replica == NULL)
        p->replica = replica_manager_find(w->node->replicas, &p->id.topic, p->id.partition);
    if (p->replica == NULL)
        return;
    *progress = replica_marker_progress(p->replica);
    if (progress->leader_epoch != p->leader_epoch) {
        p->leader_epoch = progress->leader_epoch;
        p->appended = p->goal_decision = p->retire = p->written = 0;
        p->replicating_decision = p->replicated = 0;
        unlink_if_linked(&p->in_reports);
    }
    if (progress->leader_epoch < 0) { /* a reassignment may bring another replica */
        replica_unref(p->replica);
        p->replica = NULL;
    }
}

static void serve(struct marker_writer *w, const struct image *i, struct led_partition *p)
{
    const struct due_markers *due = txn_table_due(image_txns(i), &p->id);
    int32_t leader_epoch = own_leader_epoch(w, i, &p->id);
    struct marker_progress progress;

    if (due == NULL || leader_epoch < 0) {
        forget(w, p);
        return;
    }
    read_progress(w, p, &progress);
    if (progress.leader_epoch != leader_epoch) { /* the replica follows the image with a delay */
        enqueue(&w->waiting, p);
        return;
    }
    if (due_markers_next(due, progress.decision) != NULL)
        write_markers(w, p);
    note_appended(w, p, due, progress.decision);
    note_safe(w, p, &progress);
    if (image_feature(i, "fluxmq.version") >= REPLICATED_MARKERS_LEVEL)
        note_replicated(w, p, &progress);
    if (!is_urgent(p, image_txns(i), due))
        return;
    w->must_report = w->must_report || list_linked(&p->in_reports);
    if (!p->sync_requested && p->goal_decision > p->retire) {
        if (log_durable_end_offset(replica_log(p->replica)) < p->goal_offset)
            set_goal(p, &progress); /* the sync covers the later markers too */
        p->sync_requested = true;
        log_request_sync(replica_log(p->replica));
        w->poll_ns = POLL_NS_MIN;
    }
    enqueue(&w->waiting, p);
}

/* ---- reports to the quorum ---- */

static void propose(struct marker_writer *w);

/* What the quorum has not taken is still due, and the next tick reports it again. */
static void on_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct marker_writer *w = o->owner;

    own_free(o);
    w->proposing = false;
    propose(w);
}

static MetaRetireMarkers__Item *item_of(struct own_proposal *o, const struct led_partition *p)
{
    MetaRetireMarkers__Item *item = own_array(o, 1, sizeof *item);
    struct uuid *topic_id = own_array(o, 1, sizeof *topic_id);

    *topic_id = p->id.topic;
    meta_retire_markers__item__init(item);
    item->topic_id = binary_of(topic_id);
    item->partition = p->id.partition;
    item->leader_epoch = p->leader_epoch;
    item->decision = p->retire;
    item->written = p->written;
    item->replicated = p->replicated;
    return item;
}

static void propose(struct marker_writer *w)
{
    if (!w->running || w->proposing || list_empty(&w->reports))
        return;

    uint64_t now_ns = env_now_ns(w->node->env);

    if (!w->must_report && now_ns < w->next_lazy_report_ns) {
        loop_timer_set(&w->lazy_report, w->next_lazy_report_ns);
        return;
    }
    if (!w->must_report)
        w->next_lazy_report_ns = after_ms(now_ns, LAZY_REPORT_PAUSE_MS);

    struct own_proposal *o = own_new(w->node, w, NODE_LANE_MARKERS, on_outcome);
    MetaRetireMarkers *c = own_array(o, 1, sizeof *c);

    meta_retire_markers__init(c);
    c->items = own_array(o, MIN(w->partitions.count, (size_t)REPORTS_MAX), sizeof *c->items);
    list_for_each_safe (n, &w->reports) {
        if (c->n_items == REPORTS_MAX)
            break;
        c->items[c->n_items++] = item_of(o, list_entry(n, struct led_partition, in_reports));
        list_remove(n);
    }
    w->must_report = !list_empty(&w->reports);
    o->proposal.command->body_case = META_COMMAND__BODY_RETIRE_MARKERS;
    o->proposal.command->retire_markers = c;
    w->proposing = true;
    raft_node_propose(w->node->raft, &o->proposal);
}

/* ---- turns ---- */

static void run(struct marker_writer *w, const struct image *i)
{
    uint64_t poll_ns = w->poll_ns;
    int served = 0;

    list_for_each_safe (n, &w->ready) {
        if (served++ == TURN_PARTITIONS)
            break;
        list_remove(n);
        serve(w, i, list_entry(n, struct led_partition, in_queue));
    }
    propose(w);
    if (!list_empty(&w->ready) && !loop_timer_is_set(&w->turn))
        loop_timer_set(&w->turn, env_now_ns(w->node->env) + POLL_NS_MIN);
    if (list_empty(&w->waiting) && list_empty(&w->ready))
        w->poll_ns = POLL_NS_MIN;
    else if (!loop_timer_is_set(&w->poll) || w->poll_ns < poll_ns)
        loop_timer_set(&w->poll, env_now_ns(w->node->env) + w->poll_ns);
}

static void run_on_newest(struct marker_writer *w)
{
    struct image *i = image_slot_acquire(&w->node->images);

    /* A new leader goes through all its due markers: its log may lack some that are old. */
    if (w->must_rescan && !MUTANT(15))
        find_due(w, NULL, i);
    w->must_rescan = false;
    run(w, i);
    image_unref(i);
}

static void on_turn(struct loop_timer *t)
{
    run_on_newest(CONTAINER_OF(t, struct marker_writer, turn));
}

static void on_some_written(struct message *m)
{
    struct marker_writer *w = CONTAINER_OF(m, struct marker_writer, written);

    w->is_written_posted = false;
    if (w->running)
        run_on_newest(w);
}

static void on_poll(struct loop_timer *t)
{
    struct marker_writer *w = CONTAINER_OF(t, struct marker_writer, poll);

    w->poll_ns = MIN(w->poll_ns * 2, (uint64_t)POLL_NS_MAX);
    list_splice_back(&w->ready, &w->waiting);
    run_on_newest(w);
}

static void on_lazy_report(struct loop_timer *t)
{
    struct marker_writer *w = CONTAINER_OF(t, struct marker_writer, lazy_report);

    list_splice_back(&w->ready, &w->paused);
    run_on_newest(w);
}

static void queue_all(struct marker_writer *w)
{
    list_splice_back(&w->ready, &w->paused);
    list_for_each (n, &w->all) {
        struct led_partition *p = list_entry(n, struct led_partition, in_all);

        if (!list_linked(&p->in_queue))
            enqueue(&w->ready, p);
    }
}

void marker_writer_on_txns(struct marker_writer *w, const struct txn_table *before,
                           const struct image *i)
{
    const struct txn_table *t = image_txns(i);

    if (!w->running || (t->decisions == w->decisions && t->urgent_decision == w->urgent_decision))
        return;
    find_due(w, before, i);
    if (t->urgent_decision != w->urgent_decision)
        queue_all(w);
    w->decisions = t->decisions;
    w->urgent_decision = t->urgent_decision;
    run(w, i);
}

void marker_writer_on_leaders(struct marker_writer *w)
{
    if (!w->running || w->decisions == 0)
        return;
    w->must_rescan = true;
    if (!loop_timer_is_set(&w->turn))
        loop_timer_set(&w->turn, env_now_ns(w->node->env) + POLL_NS_MIN);
}

void marker_writer_tick(struct marker_writer *w)
{
    if (!w->running || list_empty(&w->all))
        return;

    struct image *i = image_slot_acquire(&w->node->images);

    list_for_each (n, &w->all) {
        struct led_partition *p = list_entry(n, struct led_partition, in_all);
        const struct due_markers *due = txn_table_due(image_txns(i), &p->id);
        uint64_t first = due != NULL ? due_markers_next(due, 0)->decision : UINT64_MAX;

        p->sync_requested = false; /* the sync may have been put off */
        if (!w->proposing &&
            (first <= p->retire || (first <= p->written && due_markers_written(due) < p->written) ||
             (first <= p->replicated && due_markers_replicated(due) < p->replicated)))
            report(w, p);
    }
    queue_all(w);
    run(w, i);
    image_unref(i);
}

/* ---- lifecycle ---- */

struct marker_writer *marker_writer_new(struct node *n)
{
    struct marker_writer *w = xcalloc(1, sizeof *w);

    w->node = n;
    w->written.run = on_some_written;
    w->poll_ns = POLL_NS_MIN;
    hmap_init(&w->partitions, 0); /* clients do not choose topic ids */
    list_init(&w->all);
    list_init(&w->ready);
    list_init(&w->waiting);
    list_init(&w->paused);
    list_init(&w->reports);
    return w;
}

void marker_writer_free(struct marker_writer *w)
{
    hmap_deinit(&w->partitions);
    free(w);
}

void marker_writer_start(struct marker_writer *w)
{
    struct image *i = image_slot_acquire(&w->node->images);

    loop_timer_init(&w->turn, w->node->meta_loop, on_turn);
    loop_timer_init(&w->poll, w->node->meta_loop, on_poll);
    loop_timer_init(&w->lazy_report, w->node->meta_loop, on_lazy_report);
    w->running = true;
    w->decisions = MUTANT(15) ? image_txns(i)->decisions : 0;
    marker_writer_on_txns(w, NULL, i);
    image_unref(i);
}

void marker_writer_end(struct marker_writer *w)
{
    if (!w->running)
        return;
    w->running = false;
    loop_timer_stop(&w->turn);
    loop_timer_stop(&w->poll);
    loop_timer_stop(&w->lazy_report);
    list_for_each_safe (n, &w->all)
        forget(w, list_entry(n, struct led_partition, in_all));
}
