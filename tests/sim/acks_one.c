#include "tests/sim/acks_one.h"

#include <inttypes.h>

#include "tests/sim/drills.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/world/disk_sim.h"

#define TOPIC      "acks-one"
#define TIMEOUT_MS 3000
#define POLL_NS    SIM_MS(2)
#define WITHIN_NS  SIM_S(60)
#define FAR_NS     SIM_MS(30) /* between the nodes, so that a follower always lacks records */
#define STALL_NS   SIM_S(2)   /* the bound of R31 */
/* The bounds assume that the links are faster than the producer. */
#define WINDOW_LEAST ((size_t)64 << 10)

struct drill {
    struct client *client;
    struct run *run;
    int topic;
    const char *rule;  /* that a loss would break */
    int64_t acked_end; /* of the last acknowledged batch */
    int acked_count;
    bool is_writing, must_stop;
};

/* ---- the producer ---- */

/* There is no other producer, so a batch below the last one has taken the place of a lost one. */
static void on_acked(struct drill *d, int64_t base_offset)
{
    sim_checked(d->run->sim, d->rule);
    if (base_offset < d->acked_end)
        sim_violation(d->run->sim, d->rule,
                      TOPIC "-0 has lost the offsets from %" PRId64 " to %" PRId64
                            ", which were acknowledged with acks=1",
                      base_offset, d->acked_end - 1);
    d->acked_end = base_offset + 1;
    d->acked_count++;
}

/* Returns whether it was acknowledged. */
static bool write_record(struct drill *d, struct client *c)
{
    struct oracle *o = d->run->oracle;
    const struct oracle_batch b = {.topic = d->topic,
                                   .first_value = oracle_values_new(o, 1),
                                   .count = 1,
                                   .producer_id = -1,
                                   .producer_epoch = -1,
                                   .base_sequence = -1,
                                   .acks = 1};
    struct iobuf *bytes = client_make_batch(c, &b, client_version(c, API_PRODUCE));
    struct produce_request_partition_produce_data part = {
        .records = {.ptr = iobuf_bytes(bytes), .len = (int32_t)bytes->len}};
    struct produce_request_topic_produce_data topic = {.name = STR_LIT(TOPIC),
                                                       .topic_id = *oracle_topic_id(o, d->topic),
                                                       .partition_data = {&part, 1}};
    const struct produce_request q = {.transactional_id = STR_NULL,
                                      .acks = 1,
                                      .timeout_ms = TIMEOUT_MS,
                                      .topic_data = {&topic, 1}};
    const struct oracle_mark mark = oracle_sending(o, &b, c->link->node);
    const struct produce_response_partition_produce_response *p = NULL;
    void *answer = NULL;

    if (client_call(c, API_PRODUCE, &q, SIM_MS(TIMEOUT_MS), &answer) == ERR_NONE)
        p = &((struct produce_response *)answer)->responses.v[0].partition_responses.v[0];
    iobuf_unref(bytes);
    if (p != NULL && p->error_code == ERR_NONE) {
        on_acked(d, p->base_offset);
        oracle_sent(o, &mark, &b, ORACLE_ACKED, p->base_offset);
        return true;
    }
    oracle_sent(o, &mark, &b, ORACLE_UNKNOWN, -1);
    client_leader_moved(c, d->topic, 0, -1, -1);
    return false;
}

static void run_producer(void *arg)
{
    struct drill *d = arg;
    struct client c;

    client_init(&c, d->run, d->run->driver, CLIENT_NEWEST);
    while (!d->must_stop) {
        arena_reset(&c.arena);
        if (!client_connect_leader(&c, d->topic, 0, SIM_S(1)) || !write_record(d, &c)) {
            client_turn_to(&c, 0); /* that node may be cut off, and name itself again */
            client_close(&c);
        }
        fiber_sleep(d->run->sim, SIM_MS(10));
    }
    client_deinit(&c);
    d->is_writing = false;
}

static void await_writes(const struct drill *d, int count, uint64_t within_ns)
{
    struct sim *s = d->run->sim;
    uint64_t deadline_ns = sim_now(s) + within_ns;

    for (int wanted = d->acked_count + count; d->acked_count < wanted; fiber_sleep(s, POLL_NS))
        if (sim_now(s) > deadline_ns)
            sim_violation(s, d->rule, TOPIC "-0 has not acknowledged %d writes in %" PRIu64 " ms",
                          count, within_ns / SIM_MS(1));
}

/* ---- the cluster ---- */

struct pair {
    int leader, follower, isr_count, replica_count, voter_count, epoch;
    bool has_ill_node; /* one is fenced, or has a demoted directory */
};

static struct pair look(const struct drill *d)
{
    struct image *image;

    while ((image = run_newest_image(d->run)) == NULL)
        fiber_sleep(d->run->sim, POLL_NS);

    const struct partition_image *p = topic_partition(image_topic(image, STR_LIT(TOPIC)), 0);
    struct pair pair = {.leader = p->leader,
                        .follower = p->replicas[p->replicas[0] == p->leader],
                        .isr_count = p->isr_count,
                        .replica_count = p->replica_count,
                        .epoch = p->partition_epoch,
                        .voter_count = image_voter_count(image),
                        .has_ill_node = image_demoted_directory_count(image) > 0};

    for (int node = 1; node <= d->run->node_count; node++)
        pair.has_ill_node |= image_broker(image, node)->fenced;
    image_unref(image);
    return pair;
}

static struct pair await_pair(const struct drill *d)
{
    struct sim *s = d->run->sim;
    uint64_t deadline_ns = sim_now(s) + WITHIN_NS;
    struct pair p;

    for (; (p = look(d)).isr_count != 2 || p.replica_count != 2; fiber_sleep(s, POLL_NS))
        if (sim_now(s) > deadline_ns)
            sim_violation(s, d->rule, TOPIC "-0 does not get two replicas in sync");
    return p;
}

static void await_health(const struct drill *d)
{
    struct sim *s = d->run->sim;

    for (uint64_t end_ns = sim_now(s) + WITHIN_NS; look(d).has_ill_node; fiber_sleep(s, POLL_NS))
        if (sim_now(s) > end_ns)
            sim_violation(s, "AV4", "a node is still fenced or demoted after its stall");
    outage_await_recovery(d->run, sim_now(s));
}

static void set_distance(const struct drill *d, uint64_t ns)
{
    for (int from = 1; from <= d->run->node_count; from++)
        for (int to = 1; to <= d->run->node_count; to++)
            if (from != to)
                net_slow(sim_net(d->run->sim), from, to, ns);
}

/* Each node has the setting when this returns. */
static void configure(const struct drill *d, const char *key, const char *value)
{
    while (!client_set_config(d->client, d->topic, &(struct topic_setting){key, value}))
        fiber_sleep(d->run->sim, SIM_MS(100));
    fiber_sleep(d->run->sim, SIM_S(1));
}

static void fail_leader(const struct drill *d, int leader, enum fault_kind kind)
{
    struct outage o = outage_begin(d->run, leader, kind);

    set_distance(d, 0);
    outage_await_fence(&o);
    await_writes(d, 3, WITHIN_NS);
    outage_end(&o);
}

/* ---- R29 ---- */

static void fail_with_both_in_sync(const struct drill *d)
{
    set_distance(d, FAR_NS);
    await_writes(d, 5, WITHIN_NS);
    fail_leader(d, await_pair(d).leader, outage_draw_kind(d->run));
}

/* The follower's Fetch arrives at once, and the response is slow. */
static void fail_after_return(const struct drill *d)
{
    configure(d, "min.insync.replicas", "2");

    struct pair p = await_pair(d);

    faults_take_down_cleanly(d->run->faults, p.follower);
    await_writes(d, 20, WITHIN_NS);
    sim_count(d->run->sim, "acks=1 below the min ISR");
    net_slow(sim_net(d->run->sim), p.leader, p.follower, 4 * FAR_NS);
    faults_bring_back_alone(d->run->faults, p.follower);
    fail_leader(d, await_pair(d).leader, FAULT_NODE_CUT);
    configure(d, "min.insync.replicas", "1");
}

/* ---- R30 ---- */

static void elect_preferred(const struct drill *d)
{
    int32_t partition = 0;
    struct elect_leaders_request_topic_partitions topic = {.topic = STR_LIT(TOPIC),
                                                           .partitions = {&partition, 1}};
    const struct elect_leaders_request q = {.topic_partitions = {&topic, 1},
                                            .timeout_ms = TIMEOUT_MS};
    void *answer = NULL;

    arena_reset(&d->client->arena);
    if (client_connect(d->client, SIM_S(5)))
        (void)!client_call(d->client, API_ELECT_LEADERS, &q, SIM_MS(TIMEOUT_MS), &answer);
}

/* Only the records are slow. The old leader's image and its successor's then change together. */
static struct pair prepare_handover(const struct drill *d)
{
    struct pair p = await_pair(d);

    set_distance(d, 0);
    net_slow(sim_net(d->run->sim), p.leader, p.follower, FAR_NS);
    await_writes(d, 10, WITHIN_NS);
    return p;
}

static void hand_over(const struct drill *d)
{
    configure(d, "acks.one.waits.for.isr", "false");

    struct pair p = prepare_handover(d);

    faults_take_down_cleanly(d->run->faults, p.leader);
    await_writes(d, 3, WITHIN_NS);
    faults_bring_back(d->run->faults, p.leader);
    (void)prepare_handover(d);
    elect_preferred(d);
    p = prepare_handover(d);

    int third = 1;

    while (third == p.leader || third == p.follower)
        third++;
    while (!client_reassign(d->client, d->topic, 0, 1U << p.follower | 1U << third))
        fiber_sleep(d->run->sim, SIM_MS(100));
    fiber_sleep(d->run->sim, SIM_S(1));
    (void)await_pair(d);
    set_distance(d, 0);
    await_writes(d, 3, WITHIN_NS);
    configure(d, "acks.one.waits.for.isr", "true");
    sim_count(d->run->sim, "planned handovers with acks=1");
}

/* ---- R31 ---- */

static void set_stall(const struct drill *d, int node, bool on)
{
    machine_set_disk_fault(
        run_machine(d->run, node),
        &(struct disk_fault_options){.kind = on ? DISK_FAULT_STALL : DISK_FAULT_NONE});
}

/* It ends early if the controller acts on the stall. A dropped follower may be back at once, so
 * only the partition epoch shows the drop. */
static void expect_same_isr(const struct drill *d, struct pair was, uint64_t for_ns, int acked_most)
{
    struct sim *s = d->run->sim;

    for (uint64_t end_ns = sim_now(s) + for_ns; sim_now(s) < end_ns; fiber_sleep(s, POLL_NS)) {
        struct pair p = look(d);

        if (p.leader != was.leader || p.has_ill_node)
            return;

        bool has_dropped = p.epoch != was.epoch && SIM_MS(d->run->plan.lag_ms) > 2 * STALL_NS;

        if (has_dropped || d->acked_count > acked_most)
            sim_violation(s, d->rule, "the stalled leader of " TOPIC "-0 has %s",
                          has_dropped ? "dropped its follower" : "acknowledged a write");
    }
}

static void stall_leader(const struct drill *d, bool with_follower)
{
    struct pair p = await_pair(d);

    await_writes(d, 1, WITHIN_NS); /* the producer now pauses, so no record is under way */
    set_stall(d, p.leader, true);
    set_stall(d, p.follower, with_follower);
    expect_same_isr(d, p, STALL_NS, d->acked_count);
    set_stall(d, p.follower, false);
    set_stall(d, p.leader, false);
    expect_same_isr(d, p, STALL_NS / 4, INT32_MAX);
    await_writes(d, 3, WITHIN_NS);
    await_health(d);
}

static void stall_follower(const struct drill *d)
{
    struct pair p = await_pair(d);

    /* The quorum's handover takes two heartbeats, and most plans have slower ones than the default.
     */
    bool leads_quorum = faults_quorum_leader(d->run->faults) == p.follower;

    set_stall(d, p.follower, true);
    await_writes(d, 3, STALL_NS + (leads_quorum ? SIM_MS(d->run->plan.session_ms / 3) : 0));
    set_stall(d, p.follower, false);
    await_health(d);
    sim_count(d->run->sim, "stalled follower dropped by its leader");
}

void acks_one_run(struct client *c)
{
    struct run *r = c->run;
    struct drill d = {.client = c, .run = r, .topic = workload_create_pair(c, TOPIC)};

    outage_await_recovery(r, sim_now(r->sim));
    if (look(&d).voter_count < 3)
        return;
    faults_disturb(r->faults, true);
    net_set_least_window(sim_net(r->sim), WINDOW_LEAST);
    for (int node = 1; node <= r->node_count; node++)
        for (int other = 1; other < node; other++)
            net_reset(sim_net(r->sim), node, other);
    configure(&d, "segment.index.bytes", "1048576"); /* a Fetch gets only 16 segments */
    d.rule = "R29";
    d.is_writing = true;
    (void)fiber_spawn(r->driver, "acks=1", run_producer, &d);
    fail_with_both_in_sync(&d);
    fail_after_return(&d);
    d.rule = "R30";
    hand_over(&d);
    d.rule = "R31";
    configure(&d, "flush.messages", "1");
    await_writes(&d, 3, WITHIN_NS);
    stall_leader(&d, false);
    stall_leader(&d, true);
    stall_follower(&d);
    for (d.must_stop = true; d.is_writing;)
        fiber_sleep(r->sim, POLL_NS);
    outage_await_recovery(r, sim_now(r->sim));
    for (int node = 0; node <= r->node_count; node++) {
        client_turn_to(c, node);
        client_close(c);
    }
    net_set_least_window(sim_net(r->sim), 0);
    drills_prepare_network(r);
    faults_disturb(r->faults, false);
}
