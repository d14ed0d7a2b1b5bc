#include "tests/sim/sick_disks.h"

#include "raft-meta/fsm/demotion.h"
#include "tests/sim/checkers/availability.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/net.h"

#define POLL_NS      SIM_MS(20)
#define STALLS       3
#define SLOW_SYNC_NS SIM_MS(400)
/* The bounds of A4. A stall has the session timeout on top. */
#define STALL_FOUND_NS SIM_S(10)
#define SLOW_FOUND_NS  SIM_S(35)
#define HANDOVER_NS    SIM_S(10)
#define RECOVERED_NS   SIM_S(20)

struct patient {
    struct run *run;
    int node, directory; /* the index in log.dirs; directory 0 also holds the metadata */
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
    if (b->fenced && p->directory > 0)
        sim_violation(p->run->sim, "A4", "one directory has fenced node %d: %.*s", p->node,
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
            sim_violation(s, "A4", "directory %d of node %d has the state %d, not %d, after %llu s",
                          p->directory, p->node, state, (int)wanted,
                          (unsigned long long)(within_ns / SIM_S(1)));
    }
    sim_checked(s, "A4");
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
        await_state(&(struct patient){p->run, p->node, 1}, DIRECTORY_HEALTHY,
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

/* No node is better off than another, so A1 holds as if there were no fault. */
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
            sim_violation(r->sim, "A4",
                          "node %d has a slow disk, and no other node leads the quorum", p.node);
    speed->sync_ns = 0;
    await_return(&p, SIM_MS(MACHINE_DEMOTION_MS), SIM_MS(MACHINE_DEMOTION_MS) << STALLS);
    sim_count(r->sim, "the quorum left a slow disk");
}

void sick_disks_run(struct run *r)
{
    struct patient p = {.run = r,
                        .node = 1 + (int)sim_below(r->sim, DICE_FAULTS, (uint64_t)r->node_count)};

    outage_await_recovery(r, sim_now(r->sim));
    while (sim_now(r->sim) < net_resent_ns(sim_net(r->sim)))
        fiber_sleep(r->sim, POLL_NS);
    /* A follower joins the ISR at the high watermark. Its lag counts on from the last fault until a
     * Fetch has reached the log's end. */
    fiber_sleep(r->sim, SIM_MS(r->plan.fetch_wait_ms) + SIM_S(1));
    faults_disturb(r->faults, true);
    stall_all(r);
    if (machine_second_directory(run_machine(r, p.node)) != NULL)
        p.directory = 1;
    for (int relapses = 0; relapses < STALLS; relapses++)
        stall_one(&p, relapses);
    slow_down_quorum_leader(r);
    faults_disturb(r->faults, false);
}
