#include "tests/sim/outage.h"

#include <stdlib.h>

#include "tests/sim/checkers/availability.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/faults.h"
#include "tests/sim/workloads/client.h"

/* The bounds. tests/sim/README.md states them too. */
#define FAILOVER_NS   SIM_S(3) /* a silent node has its session on top */
#define RETURN_NS     SIM_S(10)
#define SLOW_DISKS_NS SIM_S(25) /* on top of both, while the disks are slow */

#define POLL_NS     SIM_MS(10)
#define LAG_LOOK_NS SIM_S(5)

static uint64_t allowance_ns(const struct run *r)
{
    return r->disks_are_slow ? SLOW_DISKS_NS : 0;
}

static void count_allowance(const struct run *r, uint64_t deadline_ns)
{
    (void)excused(r->sim, EXCUSE_SLOW_DISKS,
                  r->disks_are_slow && sim_now(r->sim) + SLOW_DISKS_NS > deadline_ns);
}

static void isolate(struct run *r, int node, bool on)
{
    for (int other = 1; other <= r->node_count; other++) {
        net_cut(sim_net(r->sim), node, other, on);
        net_cut(sim_net(r->sim), other, node, on);
    }
}

enum fault_kind outage_draw_kind(struct run *r)
{
    static const enum fault_kind kinds[] = {FAULT_KILL,  FAULT_KILL,  FAULT_STOP,
                                            FAULT_POWER, FAULT_PAUSE, FAULT_NODE_CUT};

    return kinds[sim_below(r->sim, DICE_FAULTS, ARRAY_COUNT(kinds))];
}

static bool keeps_process(enum fault_kind kind)
{
    return kind == FAULT_PAUSE || kind == FAULT_NODE_CUT;
}

struct outage outage_begin(struct run *r, int node, enum fault_kind kind)
{
    struct machine *m = run_machine(r, node);

    sim_trace(r->sim, "outage of node %d: %s", node, fault_name(kind));
    if (keeps_process(kind))
        faults_disturb(r->faults, true);
    else
        faults_take_down_by(r->faults, node, kind);
    if (kind == FAULT_PAUSE)
        process_pause(machine_process(m), true);
    if (kind == FAULT_NODE_CUT)
        isolate(r, node, true);

    /* A stop may be interrupted by a power failure. */
    bool is_silent = kind != FAULT_KILL && !machine_stopped_cleanly(m);

    return (struct outage){
        .run = r,
        .node = node,
        .kind = kind,
        .began_ns = sim_now(r->sim),
        .failover_ns = FAILOVER_NS + allowance_ns(r) + (is_silent ? SIM_MS(r->plan.session_ms) : 0),
    };
}

void outage_await_fence(const struct outage *o)
{
    struct sim *s = o->run->sim;

    while (!availability_is_fenced(o->run->availability, o->node)) {
        if (sim_now(s) > o->began_ns + o->failover_ns)
            sim_violation(s, "AV2", "node %d is not fenced %llu ms after its outage began (%s)",
                          o->node, (unsigned long long)(o->failover_ns / SIM_MS(1)),
                          fault_name(o->kind));
        fiber_sleep(s, POLL_NS);
    }
    sim_checked(s, "AV2");
    count_allowance(o->run, o->began_ns + o->failover_ns);
}

static void await_write(const struct outage *o, struct client *c, int topic, int32_t partition)
{
    struct run *r = o->run;
    int code = client_write_one(c, topic, partition, o->began_ns + o->failover_ns);

    sim_checked(r->sim, "AV2");
    count_allowance(r, o->began_ns + o->failover_ns);
    if (code != ERR_NONE)
        sim_violation(r->sim, "AV2",
                      "%s-%d accepts no write %llu ms after the outage of node %d began (%s): %s",
                      oracle_topic_name(r->oracle, topic), partition,
                      (unsigned long long)(o->failover_ns / SIM_MS(1)), o->node,
                      fault_name(o->kind), err_name((enum err)code));
}

struct writer {
    const struct outage *outage;
    int topic;
    int32_t partition;
    int *running;
};

static void run_writer(void *arg)
{
    struct writer *w = arg;
    struct run *r = w->outage->run;
    struct client c; /* It does not shun the node, which must still respond. */

    client_init(&c, r, r->driver, CLIENT_NEWEST);
    await_write(w->outage, &c, w->topic, w->partition);
    client_deinit(&c);
    (*w->running)--;
    free(w);
}

/* A follower on a full or stalled disk may hold up each partition's first write for a second (R27).
 * If the writes took turns, these waits would add up to more than the bound. */
static void await_concurrent_writes(const struct outage *o)
{
    struct run *r = o->run;
    int running = 0;

    for (int topic = 0; topic < r->plan.topics; topic++) {
        for (int32_t i = 0; i < plan_first_partitions(&r->plan, topic); i++) {
            if (!watch_serves_without(r->watch, topic, i, o->node))
                continue;

            struct writer *w = malloc(sizeof *w);

            CHECK(w != NULL);
            *w = (struct writer){.outage = o, .topic = topic, .partition = i, .running = &running};
            running++;
            (void)fiber_spawn(r->driver, "writer", run_writer, w);
        }
    }
    while (running > 0)
        fiber_sleep(r->sim, POLL_NS);
}

void outage_await_writes(const struct outage *o)
{
    struct run *r = o->run;
    struct client c; /* a new one, which has no connection to the failed node */

    if (o->kind == FAULT_DISK_STALL) {
        await_concurrent_writes(o);
        return;
    }
    client_init(&c, r, r->driver, CLIENT_NEWEST);
    c.shunned = o->node;
    for (int topic = 0; topic < r->plan.topics; topic++)
        for (int32_t i = 0; i < plan_first_partitions(&r->plan, topic); i++)
            if (watch_serves_without(r->watch, topic, i, o->node))
                await_write(o, &c, topic, i);
    client_deinit(&c);
}

/* The producers can use nearly all of a disk's syncs, and a follower with a backlog then gains
 * little on them. So if the lag has fallen in the last half of the bound, they pause, and it must
 * keep falling. */
void outage_await_recovery(struct run *r, uint64_t since_ns)
{
    uint64_t within_ns = RETURN_NS + allowance_ns(r), look_ns = since_ns + within_ns - LAG_LOOK_NS;
    const uint64_t pause_ns = r->producer_pause_ns;
    const char *missing;
    int64_t lag = -1;

    for (; (missing = availability_missing(r->availability)) != NULL;
         fiber_sleep(r->sim, POLL_NS)) {
        if (sim_now(r->sim) <= look_ns)
            continue;

        const int64_t before = lag;

        lag = watch_lag_outside_isrs(r->watch);
        look_ns += LAG_LOOK_NS;
        if (before < 0)
            continue;
        if (!excused(r->sim, EXCUSE_LONG_CATCH_UP, 0 < lag && lag < before))
            sim_violation(r->sim, "AV3", "%llu s after the last fault ended: %s",
                          (unsigned long long)(within_ns / SIM_S(1)), missing);
        r->producer_pause_ns = SIM_MS(200);
    }
    r->producer_pause_ns = pause_ns;
    sim_checked(r->sim, "AV3");
    count_allowance(r, since_ns + within_ns);
}

void outage_end(const struct outage *o)
{
    struct run *r = o->run;
    uint64_t ended_ns = sim_now(r->sim);

    sim_trace(r->sim, "the outage of node %d ends", o->node);
    faults_disturb(r->faults, true); /* until the cluster has recovered */
    if (o->kind == FAULT_PAUSE)
        process_pause(machine_process(run_machine(r, o->node)), false);
    if (o->kind == FAULT_NODE_CUT)
        isolate(r, o->node, false);
    if (keeps_process(o->kind))
        faults_disturb(r->faults, false);
    else
        faults_bring_back_alone(r->faults, o->node);
    outage_await_recovery(r, ended_ns);
    faults_disturb(r->faults, false);
}
