#include "tests/sim/early_topic.h"

#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/workloads/client.h"

#define PARTITIONS 3
#define POLL_NS    SIM_MS(20)
#define BOUND_NS   SIM_S(60)

static bool is_alone;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
int32_t __real_image_default_replication_factor(const struct image *i, int32_t voter_count);
int32_t __wrap_image_default_replication_factor(const struct image *i, int32_t voter_count);

int32_t __wrap_image_default_replication_factor(const struct image *i, int32_t voter_count)
{
    return is_alone ? 1 : __real_image_default_replication_factor(i, voter_count);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static bool create(struct client *c, const char *name, int16_t factor)
{
    struct create_topics_request_creatable_topic t = {
        .name = str_from(name), .num_partitions = PARTITIONS, .replication_factor = factor};
    const struct create_topics_request q = {.topics = {&t, 1}, .timeout_ms = 3000};
    void *answer = NULL;

    arena_reset(&c->arena);
    if (!client_connect(c, SIM_S(5)) ||
        client_call(c, API_CREATE_TOPICS, &q, SIM_S(3), &answer) != ERR_NONE)
        return false;

    int16_t error = ((const struct create_topics_response *)answer)->topics.v[0].error_code;

    return error == ERR_NONE || error == ERR_TOPIC_ALREADY_EXISTS;
}

/* Whether each partition has exactly so many replicas, and they are in sync. */
static bool has_replicas(const struct run *r, const char *name, int count)
{
    struct image *i = run_newest_image(r);

    if (i == NULL)
        return false;

    const struct topic_image *t = image_topic(i, str_from(name));
    bool has = t != NULL;

    for (int32_t p = 0; has && p < PARTITIONS; p++)
        has = topic_partition(t, p)->replica_count == count &&
              topic_partition(t, p)->isr_count == count;
    image_unref(i);
    return has;
}

static void wait_a_little(struct run *r, uint64_t deadline_ns, const char *rule, const char *fault)
{
    if (sim_now(r->sim) > deadline_ns)
        sim_violation(r->sim, rule, "%s", fault);
    fiber_sleep(r->sim, POLL_NS);
}

void early_topic_drill(struct run *r)
{
    uint64_t deadline_ns = sim_now(r->sim) + BOUND_NS;
    struct client c;
    int controller;

    client_init(&c, r, r->driver, CLIENT_NEWEST);
    is_alone = true;
    while (!create(&c, "chosen", 1) || !create(&c, "early", -1))
        wait_a_little(r, deadline_ns, "FG1", "a topic cannot be created");
    is_alone = false;
    client_deinit(&c);

    fiber_sleep(r->sim, SIM_MS(sim_below(r->sim, DICE_FAULTS, 1500)));
    while ((controller = faults_quorum_leader(r->faults)) <= 0)
        wait_a_little(r, deadline_ns, "FG1", "the quorum has no leader");
    faults_take_down_by(r->faults, controller, FAULT_KILL);
    faults_bring_back_alone(r->faults, controller);

    for (deadline_ns = sim_now(r->sim) + BOUND_NS;
         !has_replicas(r, "early", MIN(r->node_count, 3));)
        wait_a_little(r, deadline_ns, "FG1", "an automatic factor does not grow to three");
    sim_checked(r->sim, "FG1");
    while (!has_replicas(r, "chosen", 1))
        wait_a_little(r, deadline_ns, "FG2", "a chosen factor has grown");
    sim_checked(r->sim, "FG2");
}
