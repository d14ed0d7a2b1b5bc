#include "tests/sim/recovery/surroundings.h"

#include "tests/sim/recovery/chores.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/tier/tiered_rescue.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/name_server.h"

/* As AV2, and shorter than a lookup at a silent name server. */
#define FAILOVER_NS SIM_S(3)

/* A node dies while no name resolves. Each partition with three replicas must accept a write. */
static void fail_name_server(struct rescue *r)
{
    struct sites *w = &r->w;
    struct machine *m = rescue_machine(r, rescue_draw_node(r, rescue_dispensable_nodes(r)));

    rescue_count(r, "name server down");
    name_server_set(w->sim, (enum name_server_state)(NAME_SERVER_SILENT + rescue_below(r, 3)));
    rescue_sleep_up_to(r, 2000);
    machine_crash(m, CRASH_PROCESS);

    uint64_t deadline = sim_now(w->sim) + FAILOVER_NS;

    EACH_PARTITION (t, p, w, HOME) {
        struct site_batch b = {.topic = t, .partition = p, .count = 1};

        if (t->number == OUTPUT || site_partition_image(w, HOME, t, p)->replica_count < 3)
            continue;
        sim_checked(w->sim, "name-server");
        if (site_produce(r->admin, &b) != ERR_NONE || sim_now(w->sim) > deadline)
            sim_violation(w->sim, "name-server",
                          "%s-%d accepts no write in time after the death of node %d", t->name, p,
                          machine_number(m));
    }
    name_server_set(w->sim, NAME_SERVER_ANSWERS);
    machine_start(m);
    chores_settle(r);
}

/* The watcher reports it if the node ends. */
static void use_up_quota(struct rescue *r)
{
    int node = rescue_draw_node(r, r->nodes);
    struct machine *m = rescue_machine(r, node);

    fiber_sleep(r->w.sim, SIM_S(2)); /* a new voter makes its reserve file */
    rescue_count(r, "quota used up");
    last_copy_excuse_salvage(r, node);
    disk_set_quota(machine_disk(m), (uint64_t)rescue_below(r, 3) * 8192);
    chores_do_some(r, rescue_below(r, 5));
    if (rescue_chance(r, 0.5)) {
        rescue_count(r, "restart under a quota");
        machine_crash(m, CRASH_PROCESS);
        machine_start(m);
    }
    chores_do_some(r, 3);
    machine_set_disk_fault(m, &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
    chores_settle(r);
    last_copy_audit(r);
}

void surroundings_fail(struct rescue *r)
{
    if (rescue_has(r, RESCUE_NAME_SERVER) && rescue_dispensable_nodes(r) != 0 &&
        rescue_chance(r, 0.5)) {
        tiered_rescue_claim_added_partitions(r);
        fail_name_server(r);
    }
    if (rescue_has(r, RESCUE_QUOTAS) && rescue_chance(r, 0.4))
        use_up_quota(r);
}
