#include "tests/sim/sick_disks.h"

#include "raft-meta/fsm/demotion.h"
#include "storage/dir/log_dir_health.h"
#include "tests/sim/checkers/availability.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/net.h"
#include "tests/sim/world/small_disk.h"

#define POLL_NS      SIM_MS(20)
#define STALLS       3
#define SLOW_SYNC_NS SIM_MS(400)
/* The bounds of AV4. A stall has the session timeout on top. */
#define STALL_FOUND_NS     SIM_S(10)
#define SLOW_FOUND_NS      SIM_S(35)
#define FULL_FOUND_NS      SIM_S(15)
#define PAIR_WRITE_NS      SIM_S(6)
#define FILL_NS            SIM_S(20)
#define STEADY_NS          SIM_S(10)
#define STEADY_CHANGES_MAX 4
#define HANDOVER_NS        SIM_S(10)
#define RECOVERED_NS       SIM_S(20)

struct patient {
    struct run *run;
    int node, directory; /* the index in log.dirs; directory 0 also holds the metadata */
    bool was_killed;     /* by the drill, so it is fenced until it has started */
};

static void set_stall(struct run *r, int node, const char *pattern, bool on)
{
    machine_set_disk_fault(
        run_machine(r, node),
        &(struct disk_fault_options){.kind = on ? DISK_FAULT_STALL : DISK_FAULT_NONE,
                                     .pattern = pattern});
}

/* Returns -1 if no node shows its metadata. Q46: no other directory may be demoted. */
static int state_of(const struct patient *p)
{
    struct image *image = run_newest_image(p->run);

    if (image == NULL)
        return -1;

    const struct broker_image *b = image_broker(image, p->node);
    enum directory_state state = directory_state_of(b, &b->directories[p->directory]);

    if (image_demoted_directory_count(image) >
        (p->directory == 0 ? b->directory_count : state != DIRECTORY_HEALTHY))
        sim_violation(p->run->sim, "Q46", "a healthy directory is demoted beside that of node %d",
                      p->node);
    if (b->fenced && p->directory > 0 && !p->was_killed)
        sim_violation(p->run->sim, "AV4", "one directory has fenced node %d: %.*s", p->node,
                      STR_ARG(b->fence_cause));
    image_unref(image);
    return (int)state;
}

static void await_state(const struct patient *p, enum directory_state wanted, uint64_t within_ns)
{
    struct sim *s = p->run->sim;
    uint64_t deadline_ns = sim_now(s) + within_ns;

    for (int state; (state = state_of(p)) != (int)wanted; fiber_sleep(s, POLL_NS)) {
        if (sim_now(s) > deadline_ns)
            sim_violation(s, "AV4",
                          "directory %d of node %d has the state %d, not %d, after %llu s",
                          p->directory, p->node, state, (int)wanted,
                          (unsigned long long)(within_ns / SIM_S(1)));
    }
    sim_checked(s, "AV4");
}

static void await_return(const struct patient *p, uint64_t least_ns, uint64_t most_ns)
{
    struct sim *s = p->run->sim;
    uint64_t healed_ns = sim_now(s);

    await_state(p, DIRECTORY_HEALTHY, RECOVERED_NS + most_ns);
    sim_checked(s, "Q47");
    /* The controller counts from the last bad heartbeat. */
    if (sim_now(s) + SIM_MS(p->run->plan.session_ms / 6) < healed_ns + least_ns)
        sim_violation(s, "Q47", "node %d was reinstated after %llu ms, and had to wait for %llu",
                      p->node, (unsigned long long)((sim_now(s) - healed_ns) / SIM_MS(1)),
                      (unsigned long long)(least_ns / SIM_MS(1)));
    if (machine_second_directory(run_machine(p->run, p->node)) != NULL)
        await_state(&(struct patient){p->run, p->node, 1, p->was_killed}, DIRECTORY_HEALTHY,
                    RECOVERED_NS + most_ns);
    outage_await_recovery(p->run, sim_now(s));
}

static void expect_no_demotion(struct run *r, uint64_t for_ns)
{
    for (uint64_t end_ns = sim_now(r->sim) + for_ns; sim_now(r->sim) < end_ns;
         fiber_sleep(r->sim, POLL_NS)) {
        struct image *image = run_newest_image(r);

        if (image == NULL)
            continue;
        sim_checked(r->sim, "Q46");
        if (image_demoted_directory_count(image) > 0)
            sim_violation(r->sim, "Q46", "a directory was demoted although all disks stalled");
        image_unref(image);
    }
}

/* No node is better off than another, so AV1 holds as if there were no fault. */
static void stall_all(struct run *r)
{
    availability_expect_calm(r->availability, true);
    for (int round = 0; round < 2; round++) {
        for (int node = 1; node <= r->node_count; node++)
            set_stall(r, node, NULL, true);
        expect_no_demotion(r, SIM_S(8));
        for (int node = 1; node <= r->node_count; node++)
            set_stall(r, node, NULL, false);
        expect_no_demotion(r, SIM_S(3));
    }
    availability_expect_calm(r->availability, false);
    sim_count(r->sim, "all disks stalled");
}

static void stall_one(const struct patient *p, int relapses)
{
    struct run *r = p->run;
    const char *pattern =
        p->directory > 0 ? machine_second_directory(run_machine(r, p->node)) : NULL;

    set_stall(r, p->node, pattern, true);
    await_state(p, DIRECTORY_STALLED, STALL_FOUND_NS + SIM_MS(r->plan.session_ms));
    outage_await_writes(&(struct outage){.run = r,
                                         .node = p->node,
                                         .kind = FAULT_DISK_STALL,
                                         .began_ns = sim_now(r->sim),
                                         .failover_ns = SIM_S(3)});
    set_stall(r, p->node, pattern, false);
    await_return(p, SIM_MS(MACHINE_DEMOTION_MS) << relapses,
                 SIM_MS(MACHINE_DEMOTION_MS) << relapses);
    sim_count(r->sim, p->directory > 0 ? "one of two directories stalled" : "one disk stalled");
}

static void slow_down_quorum_leader(struct run *r)
{
    struct patient p = {.run = r};

    while ((p.node = faults_quorum_leader(r->faults)) <= 0)
        fiber_sleep(r->sim, POLL_NS);

    struct disk_speed *speed = disk_speed(machine_disk(run_machine(r, p.node)));

    speed->sync_ns = SLOW_SYNC_NS;
    await_state(&p, DIRECTORY_SLOW, SLOW_FOUND_NS);

    uint64_t deadline_ns = sim_now(r->sim) + HANDOVER_NS;

    for (int leader; (leader = faults_quorum_leader(r->faults)) <= 0 || leader == p.node;
         fiber_sleep(r->sim, POLL_NS))
        if (sim_now(r->sim) > deadline_ns)
            sim_violation(r->sim, "AV4",
                          "node %d has a slow disk, and no other node leads the quorum", p.node);
    speed->sync_ns = 0;
    await_return(&p, SIM_MS(MACHINE_DEMOTION_MS), SIM_MS(MACHINE_DEMOTION_MS) << STALLS);
    sim_count(r->sim, "the quorum left a slow disk");
}

/* ---- a partition with two replicas and a min ISR of 1 ---- */

struct pair {
    struct run *run;
    struct client client;
    int topic;
};

struct pair_state {
    int32_t leader, follower, isr_count;
    bool quorum_needs_leader;
};

static struct image *await_image(struct run *r)
{
    struct image *image;

    while ((image = run_newest_image(r)) == NULL)
        fiber_sleep(r->sim, POLL_NS);
    return image;
}

static struct pair_state look_at(const struct pair *x)
{
    struct image *image = await_image(x->run);
    const struct partition_image *p =
        topic_partition(image_topic_by_id(image, oracle_topic_id(x->run->oracle, x->topic)), 0);
    struct pair_state state = {.leader = p->leader,
                               .follower = p->replicas[p->replicas[0] == p->leader],
                               .isr_count = p->isr_count,
                               .quorum_needs_leader = image_voter_count(image) < 3};

    image_unref(image);
    return state;
}

static void expect_write(struct pair *x, const char *when)
{
    struct sim *s = x->run->sim;
    int code = client_write_one(&x->client, x->topic, 0, sim_now(s) + PAIR_WRITE_NS);

    sim_checked(s, "AV4");
    if (code != ERR_NONE)
        sim_violation(s, "AV4", "pair-0 accepts no write %s: %s", when, err_name((enum err)code));
}

/* R27. The fault has only just begun, so a partition may still change a few times. */
static void expect_steady_partitions(struct run *r)
{
    struct image *before = await_image(r);

    fiber_sleep(r->sim, STEADY_NS);

    struct image *after = await_image(r);

    for (int topic = 0; topic < r->plan.topics; topic++) {
        const struct uuid *id = oracle_topic_id(r->oracle, topic);

        for (int32_t k = 0; k < plan_first_partitions(&r->plan, topic); k++) {
            int32_t changes = topic_partition(image_topic_by_id(after, id), k)->partition_epoch -
                              topic_partition(image_topic_by_id(before, id), k)->partition_epoch;

            sim_checked(r->sim, "R27");
            if (changes > STEADY_CHANGES_MAX)
                sim_violation(r->sim, "R27", "%s-%d has changed %d times beside a full disk",
                              oracle_topic_name(r->oracle, topic), k, changes);
        }
    }
    image_unref(before);
    image_unref(after);
}

/* The demoted replica catches up, and must then be able to succeed its leader (Q45). Returns the
 * node that it has killed, or 0. */
static int fail_over(struct pair *x)
{
    struct run *r = x->run;
    uint64_t deadline_ns = sim_now(r->sim) + RECOVERED_NS;
    struct pair_state state;

    /* If the leader's image cannot be read just now, the newest of the others may be stale. */
    while ((state = look_at(x)).isr_count < 2 ||
           (state.leader >= 0 && !machine_shows_metadata(run_machine(r, state.leader)))) {
        if (sim_now(r->sim) > deadline_ns)
            sim_violation(r->sim, "Q45", "node %d does not rejoin the ISR of pair-0",
                          state.follower);
        fiber_sleep(r->sim, POLL_NS);
    }
    if (state.quorum_needs_leader)
        return 0;
    faults_take_down_by(r->faults, state.leader, FAULT_KILL);
    expect_write(x, "after the loss of its leader");
    faults_bring_back_alone(r->faults, state.leader);
    sim_count(r->sim, "a demoted replica took over");
    return state.leader;
}

static bool is_full(const struct patient *p)
{
    const struct machine *m = run_machine(p->run, p->node);

    return log_manager_dir_health(machine_node(m)->logs, 0).is_full;
}

/* Another program takes the disk down to the reserve, and also all that the node frees. Returns
 * false if the disk cannot be made that small, or if it does not stay full. */
static bool fill(struct pair *x, const struct patient *p)
{
    struct run *r = p->run;
    struct machine *m = run_machine(r, p->node);
    const struct small_disk *small =
        small_disk_may_begin(machine_node(m)) ? disk_make_small(machine_disk(m), 0) : NULL;

    if (small == NULL)
        return false;
    oracle_disk_failing(r->oracle, p->node);

    struct volume *v = small->volume;
    uint64_t taken = v->hog + v->used, began_ns = sim_now(r->sim), had_space_ns = began_ns;

    while (state_of(p) != DIRECTORY_FULL) {
        if (v->hog + v->used < taken && small_disk_may_begin(machine_node(m)))
            v->hog = taken - v->used;
        if (!is_full(p)) {
            had_space_ns = sim_now(r->sim);
            if (had_space_ns > began_ns + FILL_NS)
                return false;
            (void)client_write_one(&x->client, x->topic, 0, had_space_ns + SIM_MS(200));
        }
        if (sim_now(r->sim) > had_space_ns + FULL_FOUND_NS)
            sim_violation(r->sim, "AV4", "the full directory of node %d is not demoted", p->node);
        fiber_sleep(r->sim, POLL_NS);
    }
    sim_checked(r->sim, "AV4");
    return true;
}

static void sicken_one_of(struct pair *x, enum directory_state illness)
{
    struct run *r = x->run;
    struct pair_state state = look_at(x);
    struct patient p = {
        .run = r, .node = sim_below(r->sim, DICE_FAULTS, 2) == 0 ? state.leader : state.follower};
    struct machine *m = run_machine(r, p.node);

    if (illness == DIRECTORY_STALLED) {
        set_stall(r, p.node, NULL, true);
        await_state(&p, DIRECTORY_STALLED, STALL_FOUND_NS + SIM_MS(r->plan.session_ms));
        expect_write(x, "beside a stalled disk");
    } else if (fill(x, &p)) {
        outage_await_writes(&(struct outage){.run = r,
                                             .node = p.node,
                                             .kind = FAULT_DISK_STALL,
                                             .began_ns = sim_now(r->sim),
                                             .failover_ns = PAIR_WRITE_NS});
        expect_write(x, "beside a full disk");
        expect_steady_partitions(r);
        sim_count(r->sim, "a full directory was demoted");
    }
    machine_set_disk_fault(m, &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
    p.was_killed = fail_over(x) == p.node;
    await_return(&p, 0, SIM_MS(MACHINE_DEMOTION_MS) << DIRECTORY_RELAPSES_MAX);
}

void sick_disks_run(struct run *r)
{
    struct patient p = {.run = r,
                        .node = 1 + (int)sim_below(r->sim, DICE_FAULTS, (uint64_t)r->node_count)};
    struct pair pair = {.run = r};

    client_init(&pair.client, r, r->driver, CLIENT_NEWEST);
    pair.topic = workload_create_pair(&pair.client, "pair");
    outage_await_recovery(r, sim_now(r->sim));
    while (sim_now(r->sim) < net_resent_ns(sim_net(r->sim)))
        fiber_sleep(r->sim, POLL_NS);
    faults_disturb(r->faults, true);
    stall_all(r);
    if (machine_second_directory(run_machine(r, p.node)) != NULL)
        p.directory = 1;
    for (int relapses = 0; relapses < STALLS; relapses++)
        stall_one(&p, relapses);
    slow_down_quorum_leader(r);
    sicken_one_of(&pair, DIRECTORY_FULL);
    sicken_one_of(&pair, DIRECTORY_STALLED);
    client_deinit(&pair.client);
    faults_disturb(r->faults, false);
}
