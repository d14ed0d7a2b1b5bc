/* tests/sim/tier/tiered_drills.c -- elections of replicas whose logs differ from the bucket. */
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/tier/tiered.h"

/* An unclean election may first wait for the other replica. */
#define PATIENCE_NS SIM_S(60)

static void wait_on(struct client *c, uint64_t since_ns, const char *what)
{
    if (sim_now(c->run->sim) > since_ns + PATIENCE_NS)
        sim_violation(c->run->sim, "H48o", "the topic \"stale\" %s", what);
    fiber_sleep(c->run->sim, SIM_MS(50));
}

static const struct partition_image *partition_of(const struct client *c, int topic)
{
    return topic_partition(
        image_topic_by_id(c->run->tiered->history.image, oracle_topic_id(c->run->oracle, topic)),
        0);
}

static int create_topic(struct client *c, const int nodes[2])
{
    const struct topic_setting settings[] = {{"unclean.leader.election.enable", "true"},
                                             {"min.insync.replicas", "1"}};
    struct oracle *o = c->run->oracle;
    uint32_t bits = 1u << nodes[0] | 1u << nodes[1];
    uint64_t since = sim_now(c->run->sim);
    int topic = oracle_topic_count(o);

    CHECK(workload_create_tiered(c, "stale", 1, settings, ARRAY_COUNT(settings)));
    oracle_may_elect_unclean(o, topic);
    oracle_replication(o, topic, 2, 1);
    while (oracle_replica_nodes(o, topic, 0) == 0 || !client_reassign(c, topic, 0, bits))
        wait_on(c, since, "cannot be reassigned");
    while (oracle_replica_nodes(o, topic, 0) != bits || partition_of(c, topic)->isr_count < 2)
        wait_on(c, since, "does not get two replicas");
    return topic;
}

static void write_batches(struct client *c, int topic, uint64_t count)
{
    uint64_t since = sim_now(c->run->sim);

    for (uint64_t i = 0; i < count; i++)
        while (client_write_one(c, topic, 0, sim_now(c->run->sim) + SIM_S(1)) != ERR_NONE)
            wait_on(c, since, "accepts no write");
}

static void await_upload(struct client *c, int topic, const struct bucket_folder *f)
{
    struct client_offset end = {.error_code = ERR_REQUEST_TIMED_OUT};
    uint64_t since = sim_now(c->run->sim);

    while (!client_connect_leader(c, topic, 0, SIM_S(1)) ||
           !client_ask_offset(c, topic, 0, -1, TIMESTAMP_LATEST, &end) ||
           end.error_code != ERR_NONE || f->partitions[0].state.end_offset < end.offset)
        wait_on(c, since, "is not uploaded");
}

/* In some turns the store is down, so the leader alone has what it acknowledges. */
static void take_turn(struct client *c, int topic, bool uploads)
{
    struct tiered *t = c->run->tiered;
    const struct bucket_folder *f =
        bucket_history_folder_of(&t->history, oracle_topic_id(c->run->oracle, topic));
    uint64_t since = sim_now(c->run->sim);

    sim_store_set_fault(t->store, STORE_NONE, 0);
    while (tiered_read_whole(c, f, 0) != ERR_NONE)
        wait_on(c, since, "cannot be read");
    if (!uploads)
        sim_store_set_fault(t->store, STORE_OUTAGE, 0);
    write_batches(c, topic, 1 + client_below(c, uploads ? 3 : 8));
    if (uploads)
        await_upload(c, topic, f);
}

void tiered_elect_stale_replicas(struct client *c)
{
    struct run *r = c->run;
    int first = 1 + (int)client_below(c, (uint64_t)r->node_count);
    const int nodes[] = {first, first % r->node_count + 1};
    int topic = create_topic(c, nodes), turns = 1 + (int)client_below(c, 3);

    write_batches(c, topic, client_below(c, 3));
    faults_take_down_by(r->faults, nodes[1], FAULT_KILL);
    for (int turn = 0; turn < turns; turn++) {
        take_turn(c, topic, turn == turns - 1 || client_chance(c, 0.3));
        faults_take_down_by(r->faults, nodes[turn % 2], FAULT_KILL);
        faults_bring_back_alone(r->faults, nodes[1 - turn % 2]);
    }
    take_turn(c, topic, true);
    faults_bring_back(r->faults, nodes[1 - turns % 2]);
    outage_await_recovery(r, sim_now(r->sim));
    tiered_count(r->tiered, "stale replica elected");
    client_deinit(c); /* its connections have died */
    client_init(c, r, r->driver, CLIENT_NEWEST);
}
