#include "tests/sim/self_healing.h"

#include "broker/healing/round.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/maintenance.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/healing_rules.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/early_topic.h"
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

    bool is_first = memory->round_ms == 0;

    __real_healing_round_decide(r, memory);
    healing_rules_check_round(r, memory, is_first);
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

/* If each batch rolls a segment, the producers can use all of a disk's syncs, and no target could
 * catch up. So if a move still lags at the bound, they pause, and its lag must then keep falling.
 */
static void await_healed(struct run *r, int node)
{
    uint64_t deadline_ns = sim_now(r->sim) + BOUND_NS;
    int64_t lag = INT64_MAX;

    for (; count_unhealed(r, node) > 0; fiber_sleep(r->sim, POLL_NS)) {
        if (sim_now(r->sim) <= deadline_ns)
            continue;

        const int64_t before = lag;

        lag = watch_lag_of_moves(r->watch);
        if (!excused(r->sim, EXCUSE_LONG_MOVE, lag < before && (lag > 0 || before < INT64_MAX)))
            sim_violation(r->sim, "AV5", "%d partitions still move, or have a replica on node %d",
                          count_unhealed(r, node), node);
        r->producer_pause_ns = SIM_MS(200);
        deadline_ns += SIM_S(5);
    }
    r->producer_pause_ns = 0;
    sim_checked(r->sim, "AV5");
}

static int quorum_leader(struct run *r)
{
    int leader;

    while ((leader = faults_quorum_leader(r->faults)) <= 0)
        fiber_sleep(r->sim, POLL_NS);
    return leader;
}

/* AV2 holds however long a plan takes. */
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
    give_time(r); /* HL8: the timeouts begin again */
    disturb_moves(r);
    set(r, THROTTLE_KEY, NULL);
    await_healed(r, node);
    return_nearly_full(r, node);
}

/* The last two of five nodes are no majority, whether or not they vote. */
static void lose_two(struct run *r)
{
    faults_take_down_by(r->faults, 4, FAULT_KILL);
    faults_take_down_by(r->faults, 5, FAULT_KILL);
    give_time(r);
    faults_bring_back_alone(r->faults, 4);
    fiber_sleep(r->sim, SIM_MS(HEALING_TIMEOUT_MS / 2)); /* HL8 */
    faults_bring_back(r->faults, 5);
    await_healed(r, 0);
    outage_await_recovery(r, sim_now(r->sim));
}

/* ---- brokers that fail without staying down ---- */

/* The replicas on the node that are out of sync, and that healing is adding or could replace. */
static int count_out_of_sync(const struct run *r, int node, bool only_new)
{
    struct image *i;
    int count = 0;

    while ((i = run_newest_image(r)) == NULL)
        fiber_sleep(r->sim, POLL_NS);
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t index = 0; index < t->partition_count; index++) {
            const struct partition_image *p = topic_partition(t, index);
            struct int32_array replicas = {p->replicas, p->replica_count};
            struct int32_array adding = {p->adding, p->adding_count};

            count += layout_holds(only_new ? adding : replicas, node) && p->leader >= 0 &&
                     !layout_holds((struct int32_array){p->isr, p->isr_count}, node) &&
                     partition_replication_factor(p) < r->node_count &&
                     !healing_is_pinned(i, t->name);
        }
    }
    image_unref(i);
    return count;
}

static bool await_none_out_of_sync(struct run *r, int node, bool only_new, uint64_t within_ns)
{
    for (uint64_t end_ns = sim_now(r->sim) + within_ns; count_out_of_sync(r, node, only_new) > 0;
         fiber_sleep(r->sim, POLL_NS))
        if (sim_now(r->sim) > end_ns)
            return false;
    return true;
}

static void require_replaced(struct run *r, bool is_replaced, int node, const char *fault)
{
    sim_checked(r->sim, "AV5");
    if (!is_replaced)
        sim_violation(r->sim, "AV5", "node %d keeps replicas that are out of sync, with %s", node,
                      fault);
}

/* The responses of the leader do not reach the follower. 0 stands for all other nodes. */
static void cut_fetches(struct run *r, int leader, int follower, bool on)
{
    for (int from = 1; from <= r->node_count; from++)
        for (int to = 1; to <= r->node_count; to++)
            if (from != to && (from == leader || to == follower))
                net_cut_port(sim_net(r->sim), from, to,
                             on ? machine_port(run_machine(r, from)) : 0);
}

/* Each stop is shorter than the timeout, and the node is in sync for a round after each start. */
static void crash_in_a_loop(struct run *r, int node)
{
    uint64_t deadline_ns = sim_now(r->sim) + BOUND_NS;

    for (bool is_replaced = false; !is_replaced;) {
        faults_take_down_by(r->faults, node, FAULT_KILL);
        fiber_sleep(r->sim, SIM_MS(HEALING_TIMEOUT_MS * 2 / 3));
        is_replaced = count_unhealed(r, node) == 0;
        require_replaced(r, is_replaced || sim_now(r->sim) < deadline_ns, node, "a crash loop");
        faults_bring_back_alone(r->faults, node);
        (void)await_none_out_of_sync(r, node, false, SIM_S(1));
        fiber_sleep(r->sim, SIM_MS(600));
    }
}

/* The checker of HL4 sees it if these stops add up. */
static void restart_now_and_then(struct run *r, int node)
{
    for (int k = 0; k < 3; k++) {
        faults_take_down_by(r->faults, node, FAULT_KILL);
        fiber_sleep(r->sim, SIM_MS(HEALING_TIMEOUT_MS * 2 / 3));
        faults_bring_back(r->faults, node);
        fiber_sleep(r->sim, SIM_MS(HEALING_TIMEOUT_MS * 2));
    }
}

static void hang_disk(struct run *r, int node)
{
    struct machine *m = run_machine(r, node);

    machine_set_disk_fault(m, &(struct disk_fault_options){.kind = DISK_FAULT_STALL});
    fiber_sleep(r->sim, SIM_S(6)); /* until it is demoted */
    require_replaced(r, await_none_out_of_sync(r, node, false, BOUND_NS), node, "a hung disk");
    machine_set_disk_fault(m, &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
}

/* The node loses its replicas, and then fails as the target of the moves that balance the rest. */
static void block_follower(struct run *r, int node)
{
    int cancelled = healing_rules_cancelled_moves(node);

    cut_fetches(r, 0, node, true);
    faults_take_down_by(r->faults, node, FAULT_KILL);
    await_healed(r, node);
    faults_bring_back_alone(r->faults, node);
    give_time(r);
    if (count_out_of_sync(r, node, true) > 0) {
        sim_checked(r->sim, "HL10");
        if (!await_none_out_of_sync(r, node, true, BOUND_NS))
            sim_violation(r->sim, "HL10", "moves to node %d copy nothing, and go on", node);
        healing_rules_expect_avoided(healing_rules_cancelled_moves(node) > cancelled ? node : 0);
        fiber_sleep(r->sim, SIM_MS(HEALING_TIMEOUT_MS / 2));
        healing_rules_expect_avoided(0);
    }
    cut_fetches(r, 0, node, false);
}

static void block_leader(struct run *r, int node)
{
    cut_fetches(r, node, 0, true);
    healing_rules_expect_faulty_leader(node);
    fiber_sleep(r->sim, SIM_MS(MIN(r->plan.lag_ms, 10000) * 3 / 2));
    give_time(r);
    healing_rules_expect_faulty_leader(0);
    cut_fetches(r, node, 0, false);
}

/* Balancing then finds an empty broker, and only the controller is not on probation (HL9). */
static void return_in_a_rolling_restart(struct run *r, int node)
{
    faults_take_down_by(r->faults, node, FAULT_KILL);
    await_healed(r, node);

    int controller = quorum_leader(r);

    for (int other = 1; other <= r->node_count; other++) {
        if (other == node || other == controller)
            continue;
        faults_take_down_by(r->faults, other, FAULT_KILL);
        faults_bring_back_alone(r->faults, other);
        (void)await_none_out_of_sync(r, other, false, SIM_MS(500));
    }
    faults_bring_back(r->faults, node);
    give_time(r);
}

static void fail_without_staying_down(struct run *r)
{
    static void (*const drills[])(
        struct run *, int) = {crash_in_a_loop, restart_now_and_then, hang_disk,
                              block_follower,  block_leader,         return_in_a_rolling_restart,
                              crash_in_a_loop}; /* seven, so that each meets each kind of topic */

    drills[r->plan.seed % ARRAY_COUNT(drills)](r, 1 + (int)sim_below(r->sim, DICE_FAULTS, 5));
    await_healed(r, 0);
    outage_await_recovery(r, sim_now(r->sim) + SIM_S(20)); /* a demotion or a cut lingers */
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

    if (r->node_count == 5) {
        fail_without_staying_down(r);
        lose_two(r);
    }
    lose_one(r);
    if (voter_ids(r) != voters)
        sim_violation(r->sim, "AV5", "the voters have changed without an operator");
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
    set(r, HEALING_KEY, NULL);
    early_topic_drill(r);
    set(r, HEALING_KEY, "off");
}
