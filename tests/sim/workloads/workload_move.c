/* tests/sim/workloads/workload_move.c -- who changes where replicas are, while nodes come and go
 * (KIP-455), and who has them led by their preferred replicas (KIP-460).
 *
 * A partition goes to any two or more nodes, so that it may get more replicas or fewer. One with a
 * single replica stays: who appends with acks=1 to a log that moves may lose what only he had, and
 * the oracle holds a single replica to more than that.
 */
#include "tests/sim/queue/queue_run.h"
#include "tests/sim/workloads/keyed.h"
#include "tests/sim/workloads/workload_txn.h"

#define TIMEOUT_MS   4000
#define REPLICAS_MAX 4
#define DONE_NS      SIM_S(8) /* then another one is begun, and takes its place */

struct move {
    int topic;
    int32_t partition;
    int32_t nodes[NODES_MAX], count;
    uint32_t bits; /* the same */
};

static struct oracle *oracle_of(struct client *c)
{
    return c->run->oracle;
}

/* False: there is none that may move. */
static bool draw_move(struct client *c, struct move *m)
{
    int32_t all = c->run->node_count;

    *m = (struct move){
        .topic = txn_topic_or(c, keyed_topic_or(c, queue_topic_or(c, client_pick_lasting(c))))};
    if (m->topic < 0)
        return false;
    m->partition = client_pick_partition(c, m->topic);
    if (__builtin_popcount(oracle_replica_nodes(oracle_of(c), m->topic, m->partition)) < 2)
        return false;
    m->count = 2 + (int32_t)client_below(c, (uint64_t)(MIN(all, REPLICAS_MAX) - 1));
    for (int32_t i = 0; i < m->count;) {
        int32_t node = 1 + (int32_t)client_below(c, (uint64_t)all);

        if ((m->bits & (1u << node)) != 0)
            continue;
        m->nodes[i++] = node;
        m->bits |= 1u << node;
    }
    return true;
}

/* The error code, or -1000 without an answer. */
static int alter_once(struct client *c, struct move *m, bool cancel)
{
    struct alter_partition_reassignments_request q;
    struct alter_partition_reassignments_request_reassignable_topic t;
    struct alter_partition_reassignments_request_reassignable_partition p;
    const struct alter_partition_reassignments_response *a;
    void *answer = NULL;

    codec_init(&alter_partition_reassignments_request_desc, &q);
    codec_init(&alter_partition_reassignments_request_reassignable_topic_desc, &t);
    codec_init(&alter_partition_reassignments_request_reassignable_partition_desc, &p);
    p.partition_index = m->partition;
    if (!cancel) {
        p.replicas.v = m->nodes;
        p.replicas.n = m->count;
    }
    t.name = client_topic_name(c, m->topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.topics.v = &t;
    q.topics.n = 1;
    q.timeout_ms = TIMEOUT_MS;
    if (client_call(c, API_ALTER_PARTITION_REASSIGNMENTS, &q, SIM_MS(TIMEOUT_MS), &answer) !=
        ERR_NONE)
        return -1000;
    a = answer;
    if (a->responses.n != 1 || a->responses.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "one reassignment is answered with %d topics",
                      a->responses.n);
    client_check_error(c, API_ALTER_PARTITION_REASSIGNMENTS,
                       a->responses.v[0].partitions.v[0].error_code);
    return a->responses.v[0].partitions.v[0].error_code;
}

/* After any other answer, or none, it may be carried out yet. */
static bool is_settled(int code)
{
    return code == ERR_NONE || code == ERR_INVALID_REPLICA_ASSIGNMENT ||
           code == ERR_NO_REASSIGNMENT_IN_PROGRESS;
}

/* Asks until it is known what became of it; false: it was refused, or the clients finish. */
static bool ask(struct client *c, struct move *m, bool cancel)
{
    while (!c->run->stopping) {
        int code;

        arena_reset(&c->arena);
        if (!client_connect(c, SIM_S(5)))
            continue;
        oracle_moving(oracle_of(c), m->topic, m->partition, m->bits);
        code = alter_once(c, m, cancel);
        if (is_settled(code)) {
            oracle_move_answered(oracle_of(c), m->topic, m->partition, m->bits,
                                 code == ERR_NONE && !cancel && !run_has(c->run, EXTRA_HEALING));
            return code == ERR_NONE;
        }
        fiber_sleep(c->run->sim, SIM_MS(30));
    }
    return false;
}

bool client_reassign(struct client *c, int topic, int32_t partition, uint32_t nodes)
{
    struct move m = {.topic = topic, .partition = partition, .bits = nodes};

    for (int32_t node = 1; node <= c->run->node_count; node++)
        if ((nodes & (1u << node)) != 0)
            m.nodes[m.count++] = node;
    arena_reset(&c->arena);
    if (!client_connect(c, SIM_S(5)))
        return false;
    oracle_moving(oracle_of(c), topic, partition, nodes);
    return alter_once(c, &m, false) == ERR_NONE;
}

/* Whether the node that is asked shows that the partition's replicas are on the way. */
static bool is_listed(struct client *c, const struct move *m)
{
    struct list_partition_reassignments_request q;
    struct list_partition_reassignments_request_list_partition_reassignments_topics t;
    int32_t partition = m->partition;
    const struct list_partition_reassignments_response *a;
    void *answer = NULL;

    codec_init(&list_partition_reassignments_request_desc, &q);
    codec_init(&list_partition_reassignments_request_list_partition_reassignments_topics_desc, &t);
    if (client_chance(c, 0.7)) {
        t.name = client_topic_name(c, m->topic);
        t.partition_indexes.v = &partition;
        t.partition_indexes.n = 1;
        q.topics.v = &t;
        q.topics.n = 1;
    }
    if (client_call(c, API_LIST_PARTITION_REASSIGNMENTS, &q, 0, &answer) != ERR_NONE)
        return true;
    a = answer;
    for (int32_t i = 0; i < a->topics.n; i++) {
        if (!str_eq(a->topics.v[i].name, client_topic_name(c, m->topic)))
            continue;
        for (int32_t k = 0; k < a->topics.v[i].partitions.n; k++)
            if (a->topics.v[i].partitions.v[k].partition_index == m->partition)
                return true;
    }
    return false;
}

static void await_end(struct client *c, const struct move *m)
{
    uint64_t until = sim_now(c->run->sim) + DONE_NS;

    while (!c->run->stopping && sim_now(c->run->sim) < until) {
        arena_reset(&c->arena);
        if (client_connect(c, SIM_S(1)) && !is_listed(c, m) &&
            oracle_replica_nodes(oracle_of(c), m->topic, m->partition) == m->bits) {
            sim_count(c->run->sim, "reassignment done");
            return;
        }
        fiber_sleep(c->run->sim, SIM_MS(50));
    }
}

void workload_reassignments(struct client *c)
{
    while (!c->run->stopping) {
        struct move m;

        client_think(c);
        client_pause(c, SIM_S(1));
        if (c->run->stopping || !draw_move(c, &m) || !ask(c, &m, false))
            continue;
        if (!client_chance(c, 0.3)) {
            await_end(c, &m);
            continue;
        }
        fiber_sleep(c->run->sim, SIM_MS(client_below(c, 100)));
        if (ask(c, &m, true))
            sim_count(c->run->sim, "reassignment cancelled");
    }
}

/* ---- preferred leaders ---- */

/* P8: who has said that the first replica leads shows it. Only in peace it stays so, and as long as
 * nobody gives the partition other replicas. */
static void check_preferred(struct client *c, int topic, int32_t partition, uint64_t asked_ns)
{
    const struct metadata_response *a;
    void *answer = NULL;

    if ((c->run->plan.workloads & (1u << WORKLOAD_REASSIGNMENTS)) != 0 ||
        run_has(c->run, EXTRA_HEALING) ||
        !client_ask_metadata(c, oracle_topic_name(oracle_of(c), topic), &answer) ||
        !run_was_quiet(c->run, asked_ns))
        return;
    a = answer;
    for (int32_t i = 0; a->topics.n == 1 && i < a->topics.v[0].partitions.n; i++) {
        const struct metadata_response_metadata_response_partition *p =
            &a->topics.v[0].partitions.v[i];

        if (p->partition_index != partition)
            continue;
        sim_checked(c->run->sim, "P8");
        if (p->replica_nodes.n > 0 && p->leader_id != p->replica_nodes.v[0])
            sim_violation(c->run->sim, "P8",
                          "%s-%d: m%d has said that the preferred replica %d leads, and shows %d",
                          oracle_topic_name(oracle_of(c), topic), partition, c->link->node,
                          p->replica_nodes.v[0], p->leader_id);
    }
}

static void elect_preferred(struct client *c, int topic, int32_t partition)
{
    struct elect_leaders_request q;
    struct elect_leaders_request_topic_partitions t;
    const struct elect_leaders_response *a;
    uint64_t asked_ns = sim_now(c->run->sim);
    void *answer = NULL;
    int16_t code;

    codec_init(&elect_leaders_request_desc, &q);
    codec_init(&elect_leaders_request_topic_partitions_desc, &t);
    t.topic = client_topic_name(c, topic);
    t.partitions.v = &partition;
    t.partitions.n = 1;
    q.topic_partitions.v = &t;
    q.topic_partitions.n = 1;
    q.timeout_ms = TIMEOUT_MS;
    if (client_call(c, API_ELECT_LEADERS, &q, SIM_MS(TIMEOUT_MS), &answer) != ERR_NONE)
        return;
    a = answer;
    if (a->replica_election_results.n != 1 ||
        a->replica_election_results.v[0].partition_result.n != 1)
        sim_violation(c->run->sim, "P9", "ElectLeaders of one partition is answered with another");
    code = a->replica_election_results.v[0].partition_result.v[0].error_code;
    client_check_error(c, API_ELECT_LEADERS, code);
    if (code == ERR_NONE)
        sim_count(c->run->sim, "preferred leader elected");
    if (code == ERR_NONE || code == ERR_ELECTION_NOT_NEEDED)
        check_preferred(c, topic, partition, asked_ns);
}

void workload_elections(struct client *c)
{
    while (!c->run->stopping) {
        int topic;

        client_think(c);
        client_pause(c, SIM_MS(500));
        topic = txn_topic_or(c, keyed_topic_or(c, queue_topic_or(c, client_pick_lasting(c))));
        if (topic >= 0 && client_connect(c, SIM_S(5)))
            elect_preferred(c, topic, client_pick_partition(c, topic));
    }
}
