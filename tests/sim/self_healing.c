#include "tests/sim/self_healing.h"

#include "broker/healing/round.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/maintenance.h"
#include "tests/sim/checkers/healing_rules.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/small_disk.h"

#define POLL_NS      SIM_MS(20)
#define BOUND_NS     SIM_S(60)
#define STEADY_NS    SIM_S(15)
#define FULL_BYTES   (UINT64_C(3) << 20) /* the clients do not write so much meanwhile */
#define THROTTLE_KEY "follower.replication.throttled.rate"

/* While this is set, the controller's plan does not end. */
static struct sim *holds_plans;
static bool plan_is_held;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void __real_healing_round_decide(struct healing_round *r, struct healing_memory *memory);
void __wrap_healing_round_decide(struct healing_round *r, struct healing_memory *memory);

void __wrap_healing_round_decide(struct healing_round *r, struct healing_memory *memory)
{
    while ((plan_is_held = holds_plans != NULL))
        fiber_sleep(holds_plans, POLL_NS);
    __real_healing_round_decide(r, memory);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void set(struct run *r, const char *key, const char *value)
{
    uint64_t deadline_ns = sim_now(r->sim) + BOUND_NS;
    struct client c;

    sim_trace(r->sim, "the operator sets %s=%s", key, value != NULL ? value : "");
    client_init(&c, r, r->driver, CLIENT_NEWEST);
    while (!client_set_cluster_config(&c, &(struct topic_setting){key, value})) {
        if (sim_now(r->sim) > deadline_ns)
            sim_violation(r->sim, "HL5", "%s cannot be set", key);
        fiber_sleep(r->sim, POLL_NS);
    }
    client_deinit(&c);
}

/* Long enough for a fence, its timeout, a new controller and two rounds. */
static void give_time(struct run *r)
{
    fiber_sleep(r->sim, SIM_MS(r->plan.session_ms + HEALING_TIMEOUT_MS) + SIM_S(3));
}

/* The partitions that are moving, or that could do without the node and still have it. */
static int count_unhealed(const struct run *r, int node)
{
    struct image *i = run_newest_image(r);
    int count = 0;

    if (i == NULL)
        return 1;
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t index = 0; index < t->partition_count; index++) {
            const struct partition_image *p = topic_partition(t, index);

            count += p->move_reason != MOVE_BY_OPERATOR ||
                     (replica_directory(p, node) != NULL && p->leader >= 0 &&
                      p->replica_count < r->node_count && !healing_is_pinned(i, t->name));
        }
    }
    image_unref(i);
    return count;
}

static void await_healed(struct run *r, int node)
{
    uint64_t deadline_ns = sim_now(r->sim) + BOUND_NS;

    for (; count_unhealed(r, node) > 0; fiber_sleep(r->sim, POLL_NS))
        if (sim_now(r->sim) > deadline_ns)
            sim_violation(r->sim, "A5", "%d partitions still move, or have a replica on node %d",
                          count_unhealed(r, node), node);
    sim_checked(r->sim, "A5");
}

static int quorum_leader(struct run *r)
{
    int leader;

    while ((leader = faults_quorum_leader(r->faults)) <= 0)
        fiber_sleep(r->sim, POLL_NS);
    return leader;
}

/* A2 holds however long a plan takes. */
static void fail_during_plan(struct run *r)
{
    holds_plans = r->sim;
    set(r, HEALING_KEY, "off");
    while (!plan_is_held)
        fiber_sleep(r->sim, POLL_NS);

    struct outage o = outage_begin(r, quorum_leader(r) % r->node_count + 1, FAULT_KILL);

    outage_await_fence(&o);
    outage_await_writes(&o);
    holds_plans = NULL;
    outage_end(&o);
}

/* The operator's throttle keeps the moves running while the controller and the mode change. */
static void disturb_moves(struct run *r)
{
    int controller = quorum_leader(r);

    faults_take_down_by(r->faults, controller, FAULT_KILL);
    faults_bring_back_alone(r->faults, controller);
    set(r, HEALING_KEY, "off");
    fiber_sleep(r->sim, SIM_S(1));
    set(r, HEALING_KEY, "on");
}

static void return_nearly_full(struct run *r, int node)
{
    struct machine *m = run_machine(r, node);

    set(r, HEALING_KEY, "report");
    faults_bring_back(r->faults, node);
    fiber_sleep(r->sim, SIM_S(3)); /* it deletes the replicas that it has lost */

    const struct small_disk *small =
        small_disk_may_begin(machine_node(m)) ? disk_make_small(machine_disk(m), FULL_BYTES) : NULL;

    if (small != NULL) {
        oracle_disk_failing(r->oracle, node);
        fiber_sleep(r->sim, SIM_S(6)); /* until the node has measured it */
        healing_rules_expect_full(node, small->volume);
        set(r, HEALING_KEY, "on");
        fiber_sleep(r->sim, SIM_S(3));
        healing_rules_expect_full(0, NULL);
        machine_set_disk_fault(m, &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
    }
    set(r, HEALING_KEY, "on");
}

static void lose_one(struct run *r)
{
    int node = 1 + (int)sim_below(r->sim, DICE_FAULTS, (uint64_t)r->node_count);
    bool is_in_maintenance = sim_below(r->sim, DICE_FAULTS, 2) == 0;
    const char *hold = is_in_maintenance ? MAINTENANCE_KEY : "log.cleanup.paused";
    char entry[24];

    (void)snprintf(entry, sizeof entry, "%d" MAINTENANCE_FORCE, node);
    set(r, hold, is_in_maintenance ? entry : "true");
    set(r, THROTTLE_KEY, "1");
    faults_take_down_by(r->faults, node, FAULT_KILL);
    give_time(r);
    set(r, hold, NULL);
    fiber_sleep(r->sim, SIM_S(1));
    disturb_moves(r);
    set(r, THROTTLE_KEY, NULL);
    await_healed(r, node);
    return_nearly_full(r, node);
}

/* The last two of five nodes are no majority, whether or not they vote. */
static void lose_two(struct run *r)
{
    /* Producers can use most of a disk's rate, and a follower catches up only with the rest. */
    r->producer_pause_ns = SIM_MS(200);
    faults_take_down_by(r->faults, 4, FAULT_KILL);
    faults_take_down_by(r->faults, 5, FAULT_KILL);
    give_time(r);
    faults_bring_back_alone(r->faults, 4);
    faults_bring_back(r->faults, 5);
    await_healed(r, 0);
    outage_await_recovery(r, sim_now(r->sim));
    r->producer_pause_ns = 0;
}

static uint64_t voter_ids(struct run *r)
{
    struct image *i;

    while ((i = run_newest_image(r)) == NULL)
        fiber_sleep(r->sim, POLL_NS);

    uint64_t ids = 0;

    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id))
        ids |= (uint64_t)(v->stage == VOTER_MEMBER) << v->raft_id % 64;
    image_unref(i);
    return ids;
}

void self_healing_begin(struct run *r)
{
    outage_await_recovery(r, sim_now(r->sim));
    faults_disturb(r->faults, true);
    fail_during_plan(r);
    set(r, HEALING_KEY, "on");
    fiber_sleep(r->sim, SIM_S(2));

    uint64_t voters = voter_ids(r);

    if (r->node_count == 5)
        lose_two(r);
    lose_one(r);
    if (voter_ids(r) != voters)
        sim_violation(r->sim, "A5", "the voters have changed without an operator");
    faults_disturb(r->faults, false);
}

void self_healing_settle(struct run *r)
{
    uint64_t deadline_ns = sim_now(r->sim) + BOUND_NS;

    for (uint64_t last = UINT64_MAX; last != healing_rules_last_move();) {
        if (sim_now(r->sim) > deadline_ns)
            sim_violation(r->sim, "HL7", "healing keeps moving partitions in a steady cluster");
        last = healing_rules_last_move();
        fiber_sleep(r->sim, STEADY_NS);
    }
    sim_checked(r->sim, "HL7");
    set(r, HEALING_KEY, "off");
}
