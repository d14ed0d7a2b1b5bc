/* tests/sim/workloads/keyed_reader.c -- reads the replicas of the compacted topic from start to
 * end, and has each pass judged by the model.
 *
 * The records come through Fetch. The reader also looks into the node before and after a pass, to
 * learn what the pass may be held to.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "broker/replicas/scrubber.h"
#include "protocol/base/hmap.h"
#include "raft-meta/fsm/feature_levels.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_consumer.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/workloads/keyed.h"
#include "tests/sim/world/disk_sim.h"

#define EMPTY_RESPONSES_MAX 10 /* a response may be empty because its pages were evicted */
#define SETTLE_NS           SIM_S(60)

/* ---- looking into a node ---- */

struct replica_look {
    const struct process *process;
    struct replica_view view;
    int64_t cleaned_offset, touched_offset, removal_offset;
    uint32_t replicas; /* bits by node */
    bool is_in_sync, had_unclean_election, is_cleaned;
    bool scrubber_differs;
};

static void look_at_image(const struct image *i, const struct partition_image *p, int node,
                          struct replica_look *out)
{
    for (int k = 0; k < p->isr_count; k++)
        out->is_in_sync = out->is_in_sync || p->isr[k] == node;
    for (int k = 0; k < p->replica_count; k++)
        out->replicas |= 1u << p->replicas[k];
    out->is_in_sync = out->is_in_sync && p->leader_epoch == out->view.leader_epoch;
    out->had_unclean_election = p->recovering_epoch > 0;
    out->removal_offset = p->removal_offset;
    out->is_cleaned = image_feature(i, "fluxmq.version") >= COMPACTION_LEVEL;
}

/* Returns false if the node is not ready, or has no working replica. */
static bool look(struct client *c, int node, int32_t partition, struct replica_look *out)
{
    const struct machine *m = run_machine(c->run, node);
    const struct uuid *id = oracle_topic_id(c->run->oracle, c->run->keyed->topic);
    char finding[SCRUB_FINDING_SIZE];

    for (int i = 0; i < 20 && machine_is_ready(m) && !machine_is_quiet(m); i++)
        fiber_sleep(c->run->sim, SIM_MS(1));
    if (!machine_is_ready(m) || !machine_is_quiet(m))
        return false;

    struct node *n = machine_node(m);
    struct replica *r = replica_manager_find(n->replicas, id, partition);

    if (r == NULL)
        return false;

    struct image *i = image_slot_acquire(&n->images);

    *out = (struct replica_look){
        .process = machine_process(m),
        .cleaned_offset = log_cleaned_offset(replica_log(r)),
        .touched_offset = log_touched_offset(replica_log(r)),
    };
    out->scrubber_differs = n->scrubber != NULL &&
                            scrubber_finding(n->scrubber, log_identity(replica_log(r)), finding) &&
                            !excused(c->run->sim, EXCUSE_KEYED_UNREADABLE,
                                     strstr(finding, "cannot be read") == finding &&
                                         disk_has_failed_read(machine_disk(m)));
    replica_look(r, &out->view);
    look_at_image(i, topic_partition(image_topic_by_id(i, id), partition), node, out);
    image_unref(i);
    replica_unref(r);
    return out->view.offline_reason == NULL;
}

bool keyed_is_cleaned(struct client *c)
{
    struct replica_look l;

    for (int node = 1; node <= c->run->node_count; node++)
        if (look(c, node, 0, &l))
            return l.is_cleaned;
    return false;
}

int64_t keyed_removal_offset(struct client *c)
{
    struct replica_look l;
    int64_t highest = 0;

    for (int node = 1; node <= c->run->node_count; node++)
        if (look(c, node, 0, &l))
            highest = MAX(highest, l.removal_offset);
    return highest;
}

/* A flipped bit in a base offset is outside the CRC, and may have been copied to other replicas. */
static bool is_damaged(struct client *c, int32_t partition)
{
    return oracle_was_ever_damaged(c->run->oracle, c->run->keyed->topic, partition);
}

/* ---- one pass ---- */

struct pass {
    int32_t partition;
    int32_t replica_id, bytes_max;
    int64_t hashed_from; /* the batches from this offset on go into `hash` */
    uint64_t hash;
    int64_t high_watermark;
    bool is_stuck;
    struct replica_look before, after;
    struct keyed_reading reading;
};

/* Returns NULL after any error. */
static const struct fetch_response_partition_data *fetch(struct client *c, const struct pass *pass)
{
    struct fetch_request q;
    struct fetch_request_fetch_topic t;
    struct fetch_request_fetch_partition p;
    void *answer = NULL;

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_topic_desc, &t);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = pass->partition;
    p.fetch_offset = pass->reading.end_offset;
    p.partition_max_bytes = pass->bytes_max;
    t.topic_id = *oracle_topic_id(c->run->oracle, c->run->keyed->topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.replica_state.replica_id = pass->replica_id;
    q.max_bytes = pass->bytes_max;
    q.session_epoch = -1;
    q.topics.v = &t;
    q.topics.n = 1;
    arena_reset(&c->arena);
    if (!client_connect_node(c, pass->reading.node) ||
        client_call(c, API_FETCH, &q, 0, &answer) != ERR_NONE)
        return NULL;

    const struct fetch_response *a = answer;

    if (a->responses.n != 1 || a->responses.v[0].partitions.n != 1)
        return NULL;
    client_check_error(c, API_FETCH, a->responses.v[0].partitions.v[0].error_code);
    return a->responses.v[0].partitions.v[0].error_code == ERR_NONE
               ? &a->responses.v[0].partitions.v[0]
               : NULL;
}

static void take_batches(struct client *c, struct pass *pass, const struct records *records)
{
    const struct keyed_model *m = &c->run->keyed->partitions[pass->partition].model;
    struct record_batch_iterator it = {records->ptr, (size_t)MAX(records->len, 0)};
    struct keyed_reading *r = &pass->reading;
    int64_t from = r->end_offset;
    struct record_batch b;

    for (bool first = true; it.left > 0; first = false) {
        sim_checked(c->run->sim, "KV4");
        if (record_batch_next(&it, &b) != ERR_NONE || !record_batch_crc_ok(&b) ||
            (first ? record_batch_last_offset(&b) : b.base_offset) < r->end_offset)
            sim_violation(c->run->sim, "KV4",
                          "%s on m%d: an invalid or repeated batch comes after offset %" PRId64,
                          m->name, r->node, r->end_offset);
        if (b.base_offset >= pass->high_watermark)
            break;
        if (pass->replica_id == -1 && b.record_count == 0)
            sim_violation(c->run->sim, "KV7",
                          "%s on m%d: a consumer got an empty batch at offset %" PRId64, m->name,
                          r->node, b.base_offset);
        if (pass->replica_id == -1 && b.producer_id == LOG_FILLER_PRODUCER_ID)
            r->last_record = b.base_offset + 1;
        else
            keyed_model_read(m, r, &b);
        if (b.base_offset > r->end_offset)
            r->last_gap = b.base_offset;
        if (b.record_count <= b.last_offset_delta)
            r->last_gap = b.base_offset + 1;
        r->end_offset = record_batch_last_offset(&b) + 1;
        if (b.base_offset >= pass->hashed_from)
            pass->hash = hash_bytes(pass->hash, b.ptr, (size_t)b.size_bytes);
    }
    if (pass->replica_id == -1 && r->end_offset > from && r->last_record <= from &&
        !excused(c->run->sim, EXCUSE_KEYED_DAMAGE, is_damaged(c, pass->partition)))
        sim_violation(c->run->sim, "KV7",
                      "%s on m%d: a consumer got no record from offset %" PRId64 " on", m->name,
                      r->node, from);
}

/* Returns true if the pass has read the committed records of one log. A follower outside the ISR
 * may be truncated at any time, and below the touched offset a log lacks superseded values. */
static bool read_replica(struct client *c, struct pass *pass)
{
    struct keyed_reading *r = &pass->reading;
    int empty = 0;

    if (!look(c, r->node, pass->partition, &pass->before) || !pass->before.is_in_sync)
        return false;
    r->end_offset = pass->before.view.log_start_offset;
    do {
        int64_t from = r->end_offset;
        const struct fetch_response_partition_data *d = fetch(c, pass);

        if (d == NULL)
            return false;
        pass->high_watermark = d->high_watermark;
        r->start_offset = d->log_start_offset;
        take_batches(c, pass, &d->records);
        empty = r->end_offset > from ? 0 : empty + 1;
    } while (r->end_offset < pass->high_watermark && empty < EMPTY_RESPONSES_MAX);
    pass->is_stuck = r->end_offset < pass->high_watermark;
    return look(c, r->node, pass->partition, &pass->after) &&
           pass->after.process == pass->before.process &&
           pass->after.view.leader_epoch == pass->before.view.leader_epoch &&
           !excused(c->run->sim, EXCUSE_KEYED_DAMAGE, is_damaged(c, pass->partition));
}

static void check_node(struct client *c, const struct pass *pass, const char *name)
{
    const struct replica_look *l = &pass->after;

    if (l->scrubber_differs)
        sim_violation(c->run->sim, "KV5", "%s on m%d: the scrubber reports a difference", name,
                      pass->reading.node);
    if (pass->reading.last_gap > MAX(l->touched_offset, l->view.log_start_offset))
        sim_violation(c->run->sim, "KV5",
                      "%s on m%d: records below offset %" PRId64
                      " are missing, but the touched offset is %" PRId64,
                      name, pass->reading.node, pass->reading.last_gap, l->touched_offset);
    if (l->view.role != PARTITION_LEADER || !l->is_in_sync)
        return;
    sim_checked(c->run->sim, "KV6");
    if (l->removal_offset > l->view.log_end_offset)
        sim_violation(c->run->sim, "KV6",
                      "%s: the removal offset is %" PRId64
                      ", but the log of the leader m%d ends at "
                      "%" PRId64,
                      name, l->removal_offset, pass->reading.node, l->view.log_end_offset);
}

static void judge(struct client *c, const struct pass *pass, bool is_last)
{
    struct oracle *o = c->run->oracle;
    int topic = c->run->keyed->topic;
    const struct keyed_model *m = &c->run->keyed->partitions[pass->partition].model;
    bool is_single = __builtin_popcount(pass->after.replicas) == 1;
    bool lost_nothing = oracle_cuts(o, topic, pass->partition) == 0 &&
                        !oracle_is_at_risk(o, topic, pass->partition) &&
                        !oracle_is_unclean(o, topic);

    check_node(c, pass, m->name);
    if (excused(c->run->sim, EXCUSE_KEYED_BEHIND,
                pass->high_watermark < pass->after.touched_offset))
        return;
    if (pass->is_stuck)
        sim_violation(c->run->sim, "KV4",
                      "%s on m%d: a read from offset %" PRId64
                      " does not advance; the high watermark is %" PRId64,
                      m->name, pass->reading.node, pass->reading.end_offset, pass->high_watermark);
    if (pass->replica_id == -1) /* the model needs the empty batches */
        return;
    if (pass->reading.record_count < pass->reading.end_offset - pass->reading.start_offset)
        sim_count(c->run->sim, "compacted log read");
    keyed_model_judge(
        m, &pass->reading,
        &(struct keyed_promise){
            .has_no_holes = is_single || !pass->after.had_unclean_election,
            .has_one_history = is_single || lost_nothing,
            .saw_all_tombstones = pass->after.cleaned_offset == pass->before.cleaned_offset,
            .is_complete = is_last && lost_nothing,
        });
}

/* Reads the stored batches of the log that a consumer has just read. */
static void check_consumer(struct client *c, const struct pass *consumer, struct pass *stored)
{
    *stored = (struct pass){.partition = consumer->partition,
                            .replica_id = -2,
                            .bytes_max = 1 << 20,
                            .hashed_from = INT64_MAX,
                            .reading.node = consumer->reading.node};
    if (!read_replica(c, stored))
        return;
    judge(c, stored, false);
    if (stored->after.process == consumer->before.process &&
        stored->after.view.leader_epoch == consumer->before.view.leader_epoch)
        keyed_model_check_consumer(&c->run->keyed->partitions[consumer->partition].model,
                                   &consumer->reading, &stored->reading);
}

void keyed_reader(struct client *c)
{
    struct pass *pass = xmalloc(2 * sizeof *pass);

    while (!c->run->stopping) {
        client_pause(c, SIM_MS(700));
        *pass = (struct pass){.hashed_from = INT64_MAX};
        pass->partition = (int32_t)client_below(c, (uint64_t)c->run->keyed->partition_count);
        pass->replica_id = client_chance(c, 0.5) ? -1 : -2;
        pass->bytes_max = client_chance(c, 0.3) ? 600 : 1 << 20;
        pass->reading.node = 1 + (int)client_below(c, (uint64_t)c->run->node_count);
        if (!read_replica(c, pass))
            continue;
        judge(c, pass, false);
        if (pass->replica_id == -1)
            check_consumer(c, pass, pass + 1);
    }
    free(pass);
}

/* ---- the end ---- */

/* One pass over each replica of a partition. */
struct survey {
    struct pass passes[NODES_MAX];
    int count;
};

/* Returns false unless all passes succeed and end at the same offset, with no round in between. */
static bool survey_once(struct client *c, int32_t partition, struct survey *s)
{
    uint32_t replicas = oracle_replica_nodes(c->run->oracle, c->run->keyed->topic, partition);
    int64_t from = 0;

    s->count = 0;
    for (int node = 1; node <= c->run->node_count; node++) {
        struct replica_look l;

        if (c->run->node_count > 1 && (replicas & (1u << node)) == 0)
            continue;
        if (!look(c, node, partition, &l))
            return false;
        from = MAX(from, MAX(l.touched_offset, l.view.log_start_offset));
        s->passes[s->count++] = (struct pass){
            .partition = partition, .replica_id = -2, .bytes_max = 1 << 20, .reading.node = node};
    }
    for (struct pass *p = s->passes; p < s->passes + s->count; p++) {
        p->hashed_from = from;
        if (!read_replica(c, p) || p->after.touched_offset > from ||
            p->after.cleaned_offset != p->before.cleaned_offset ||
            p->high_watermark != p->after.view.log_end_offset ||
            p->high_watermark != s->passes[0].high_watermark)
            return false;
    }
    return true;
}

static void pause_until(struct client *c, uint64_t deadline, int32_t partition, const char *what)
{
    if (sim_now(c->run->sim) >= deadline)
        sim_violation(c->run->sim, "KV6", "keyed-%d: %s after %llu s without faults", partition,
                      what, (unsigned long long)(SETTLE_NS / SIM_S(1)));
    fiber_sleep(c->run->sim, SIM_MS(500));
}

static void check_replicas(struct client *c, int32_t partition, struct survey *s)
{
    const struct keyed_model *m = &c->run->keyed->partitions[partition].model;
    uint64_t deadline = sim_now(c->run->sim) + SETTLE_NS;

    while (!survey_once(c, partition, s))
        pause_until(c, deadline, partition, "the replicas cannot be read to the same end");
    for (int i = 0; i < s->count; i++) {
        const struct pass *p = &s->passes[i];

        judge(c, p, true);
        keyed_model_compare(m, &p->reading, &s->passes[0].reading);
        keyed_model_compare(m, &s->passes[0].reading, &p->reading);
        if (p->hash != s->passes[0].hash)
            sim_violation(c->run->sim, "KV5",
                          "%s: m%d and m%d have different bytes above the touched offset %" PRId64,
                          m->name, s->passes[0].reading.node, p->reading.node, p->hashed_from);
    }
}

void keyed_check_replicas(struct client *c)
{
    struct survey *s = xmalloc(sizeof *s);

    check_replicas(c, 0, s);
    free(s);
}

static bool has_tombstones(const struct survey *s)
{
    for (int i = 0; i < s->count; i++) {
        const struct keyed_reading *r = &s->passes[i].reading;

        if (r->tombstone_count > (r->last_tombstone == r->end_offset ? 1 : 0))
            return true;
    }
    return false;
}

static void await_removal(struct client *c, int32_t partition, struct survey *s)
{
    uint64_t deadline = sim_now(c->run->sim) + SETTLE_NS;

    while (has_tombstones(s)) {
        /* Each time, because a change that the operator gave up on may still be applied. */
        keyed_clean_eagerly(c);
        pause_until(c, deadline, partition, "a tombstone is still there");
        fiber_sleep(c->run->sim, SIM_S(1));
        check_replicas(c, partition, s);
    }
    sim_checked(c->run->sim, "KV6");
    sim_count(c->run->sim, "all tombstones removed");
}

void keyed_finish(struct client *c)
{
    const struct keyed *k = c->run->keyed;
    struct survey *s = xmalloc(sizeof *s);
    /* A delete horizon may have been stamped by a clock that was hours ahead. */
    bool clocks_jumped = (c->run->plan.faults & (1u << FAULT_CLOCK_JUMP)) != 0;

    for (int32_t i = 0; k != NULL && i < k->partition_count; i++) {
        if (excused(c->run->sim, EXCUSE_KEYED_DAMAGE, is_damaged(c, i)))
            continue;
        check_replicas(c, i, s);
        if (!excused(c->run->sim, EXCUSE_WRONG_CLOCK, clocks_jumped) && keyed_is_cleaned(c))
            await_removal(c, i, s);
    }
    free(s);
}
