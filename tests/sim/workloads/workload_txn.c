/* tests/sim/workloads/workload_txn.c -- applications with a transactional producer.
 *
 * An application runs one producer instance after another. An instance mostly has the application's
 * own transactional id, and sometimes that of another application, which it then fences. Its
 * transactions write to the topics that all other clients use, and commit offsets to their groups.
 * An instance may stall beyond its timeout, or die with its transaction open.
 *
 * After the faults, each application must commit once more.
 */
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/drills.h"
#include "tests/sim/workloads/txn_producer.h"
#include "tests/sim/workloads/workload_txn.h"

#define STEPS_MAX 4 /* of one transaction */

struct application {
    struct txn_producer p;
    int own_id;
    struct member *member; /* NULL: it commits no offsets */
    bool has_finished;     /* it has committed after the faults */
};

/* ---- one transaction ---- */

static bool can_be_written(const struct run *r, int topic, int32_t partition)
{
    return !oracle_is_damaged(r->oracle, topic, partition) &&
           oracle_damaged_nodes(r->oracle, topic, partition) == 0;
}

/* NULL: there is no partition to write to at the moment. */
static struct txn_lane *pick_lane(struct txn_producer *p)
{
    struct client *c = p->c;
    struct oracle *o = c->run->oracle;
    int topic = txn_oracle_compacted_topic(c->run->txns);
    int32_t partition;

    if (topic < 0 || client_chance(c, 0.4))
        topic = client_chance(c, 0.5) ? client_pick_lasting(c) : client_pick_topic(c);
    if (topic < 0)
        return NULL;
    partition = client_pick_partition(c, topic);
    if (c->run->stopping && !can_be_written(c->run, topic, partition))
        return NULL;
    for (int i = 0; i < p->lane_count; i++) {
        struct txn_lane *l = &p->lanes[i];

        if (l->topic == topic && l->partition == partition)
            return l;
        /* A late batch for a deleted topic could take the sequence of one for its successor. */
        if (l->topic != topic &&
            strcmp(oracle_topic_name(o, l->topic), oracle_topic_name(o, topic)) == 0)
            return NULL;
    }
    if (p->lane_count == TXN_LANES_MAX)
        return NULL;
    p->lanes[p->lane_count] = (struct txn_lane){
        .topic = topic, .partition = partition, .cuts_at_first = oracle_cuts(o, topic, partition)};
    return &p->lanes[p->lane_count++];
}

static enum txn_result write_records(struct txn_producer *p)
{
    struct txn_lane *l = pick_lane(p);
    enum txn_result result = TXN_DONE;

    if (l == NULL)
        return TXN_DONE;
    if (!p->v2 && !l->is_enrolled)
        result = txn_add_partition(p, l);
    if (result != TXN_DONE)
        return result;
    l->is_enrolled = p->has_started = true;
    return txn_produce(p, l);
}

static enum txn_result write_offset(struct application *a)
{
    struct client *c = a->p.c;
    struct member_commit commit;
    enum txn_result result;

    if (!member_begin_commit(a->member, &commit))
        return TXN_DONE;
    result = txn_send_offset(&a->p, a->member, &commit);
    if (result != TXN_DONE || c->run->stopping)
        return result;
    /* What other consumers may do while the offset is pending. */
    if (client_chance(c, 0.15))
        (void)member_commit(a->member, commit.topic, commit.partition);
    if (client_chance(c, 0.2))
        (void)member_fetch_offset(a->member, commit.topic, commit.partition, client_chance(c, 0.7));
    return TXN_DONE;
}

static enum txn_result take_step(struct application *a)
{
    struct txn_producer *p = &a->p;
    struct client *c = p->c;
    enum txn_result result =
        a->member != NULL && client_chance(c, 0.35) ? write_offset(a) : write_records(p);

    if (result != TXN_DONE || c->run->stopping)
        return result;
    if (client_chance(c, 0.01))
        return TXN_FATAL; /* the process dies */
    if (client_chance(c, 0.01))
        client_pause(c, SIM_MS(p->who.timeout_ms));
    else if (client_chance(c, 0.4))
        client_pause(c, c->run->plan.think_ns);
    return TXN_DONE;
}

static void begin(struct txn_producer *p)
{
    p->txn = txn_oracle_begin(p->c->run->txns, &p->who, p->v2);
    p->has_started = p->has_group = false;
    for (int i = 0; i < p->lane_count; i++)
        p->lanes[i].is_enrolled = false;
}

/* False: the instance is over. */
static bool transact(struct application *a)
{
    struct txn_producer *p = &a->p;
    struct client *c = p->c;
    bool is_last = c->run->stopping, commits = is_last || client_chance(c, 0.7);
    enum txn_result result = TXN_DONE;

    begin(p);
    for (uint64_t steps = 1 + client_below(c, STEPS_MAX); steps > 0 && result == TXN_DONE; steps--)
        result = take_step(a);
    if (result == TXN_DONE && commits) {
        result = p->has_started ? txn_end(p, true) : TXN_DONE;
        a->has_finished = is_last && result == TXN_DONE;
        if (result == TXN_DONE && p->has_started)
            sim_count(c->run->sim,
                      p->v2 ? "transaction committed, v2" : "transaction committed, v1");
        if (result == TXN_DONE)
            return true;
    }
    if (result != TXN_FATAL && p->has_started) {
        result = txn_end(p, false);
        if (result == TXN_DONE)
            sim_count(c->run->sim, p->v2 ? "transaction aborted, v2" : "transaction aborted, v1");
    }
    return result != TXN_FATAL && (!p->needs_bump || txn_init(p) == TXN_DONE);
}

/* ---- one instance ---- */

/* The Java client follows transaction.version between transactions. It bumps its epoch before it
 * uses the newer protocol, so that no late request of the older one can take effect. */
static bool follow_protocol(struct txn_producer *p)
{
    if (p->style != TXN_JAVA || !client_chance(p->c, p->v2 ? 0.02 : 0.2) ||
        (!p->v2 && !txn_cluster_has_v2(p)))
        return true;
    txn_choose_versions(p, !p->v2);
    sim_count(p->c->run->sim, "transaction protocol switched");
    return !p->v2 || txn_init(p) == TXN_DONE;
}

static bool start_instance(struct application *a)
{
    static const int32_t timeouts_ms[] = {700, 2000, 5000, TXN_TIMEOUT_MAX_MS};
    static const enum txn_style styles[] = {TXN_JAVA, TXN_JAVA, TXN_LIBRDKAFKA, TXN_SIMPLE};
    struct txn_producer *p = &a->p;
    struct client *c = p->c;
    bool is_rival = !c->run->stopping && client_chance(c, 0.25);
    int ids = c->run->plan.clients[WORKLOAD_TRANSACTIONS];

    p->who = (struct txn_identity){
        .id = is_rival ? (int)client_below(c, (uint64_t)ids) : a->own_id,
        .instance = txn_oracle_instance(c->run->txns),
        .producer_id = -1,
        .producer_epoch = -1,
    };
    p->who.timeout_ms = timeouts_ms[client_below(c, ARRAY_COUNT(timeouts_ms))];
    snprintf(p->name, sizeof p->name, "x%d", p->who.id);
    p->style = styles[client_below(c, ARRAY_COUNT(styles))];
    p->flakiness = client_chance(c, 0.5) ? 0.12 : 0;
    p->coordinator = 0;
    p->txn = -1;
    if (!client_connect(c, SIM_S(5)))
        return false;
    txn_choose_versions(p, p->style == TXN_JAVA && txn_cluster_has_v2(p));
    return txn_init(p) == TXN_DONE;
}

static void run_instance(struct application *a)
{
    struct client *c = a->p.c;

    for (uint64_t left = 5 + client_below(c, 40); left > 0 && !a->has_finished; left--) {
        if (c->run->stopping && a->p.who.id != a->own_id)
            return;
        /* Otherwise the next transaction follows at once, and may overtake the markers. */
        if (client_chance(c, 0.6)) {
            client_think(c);
            if (a->member != NULL && !c->run->stopping)
                member_poll(a->member);
        }
        if (!follow_protocol(&a->p) || !transact(a))
            return;
    }
}

/* ---- the application ---- */

/* As in Kafka, an id cannot be used while one of its markers cannot be written. */
static bool may_be_stuck(struct run *r)
{
    if (r->watch != NULL)
        (void)watch_is_whole(r->watch); /* it tells the oracle of replicas that went with a disk */
    for (int topic = 0; topic < oracle_topic_count(r->oracle); topic++)
        for (int32_t i = 0; i < oracle_topic_partitions(r->oracle, topic); i++)
            if (oracle_topic_state(r->oracle, topic) == TOPIC_THERE && !run_can_serve(r, topic, i))
                return true;
    return false;
}

/* Most use the same classic group or the same group of the consumer protocol, and so meet. */
static struct member *choose_member(struct client *c)
{
    int group = (int)client_below(c, 2) * (GROUPS_MAX / 2);

    group += client_chance(c, 0.2);
    return client_chance(c, 0.2) ? NULL : member_new(c, group, client_chance(c, 0.6));
}

void txn_begin(struct client *c)
{
    const struct topic_setting compacted[] = {
        {"cleanup.policy", "compact"},
        {"segment.ms", drills_segment_ms(&c->run->plan, "400")},
        {"min.cleanable.dirty.ratio", "0.01"},
        {"delete.retention.ms", "500"},
    };
    struct run *r = c->run;

    if (run_has_workload(r, WORKLOAD_KEYED))
        txn_oracle_compacted(
            r->txns, workload_create_apart(c, "txn-keys", 1, compacted, ARRAY_COUNT(compacted)));
}

int txn_topic_or(struct client *c, int topic)
{
    int compacted = c->run->txns != NULL ? txn_oracle_compacted_topic(c->run->txns) : -1;

    return compacted >= 0 && client_chance(c, 0.3) ? compacted : topic;
}

void workload_transactions(struct client *c)
{
    struct application a = {
        .p = {.c = c}, .own_id = c->run->next_transactional_id++, .member = choose_member(c)};

    CHECK(a.own_id < TXN_IDS_MAX);
    while (!a.has_finished) {
        client_think(c);
        if (start_instance(&a))
            run_instance(&a);
        else if (c->run->stopping && excused(c->run->sim, EXCUSE_ID_STUCK, may_be_stuck(c->run)))
            break;
    }
    while (a.p.delayed_count > 0) {
        txn_deliver_delayed(&a.p, 0.5);
        client_pause(c, SIM_MS(10));
    }
    /* Only the timeout can end this one. */
    if (a.has_finished && client_chance(c, 0.2)) {
        begin(&a.p);
        (void)take_step(&a);
        sim_count(c->run->sim, "transaction left open");
    }
    if (a.member != NULL)
        member_free(a.member);
}
