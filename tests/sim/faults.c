#include "tests/sim/faults.h"

#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/tier/tiered_space.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/net.h"
#include "tests/sim/world/small_disk.h"
#include "tests/sim/checkers/watch.h"

#define READY_WITHIN_NS    SIM_S(60)
#define STOPPED_WITHIN_NS  SIM_S(60)
#define FAULTS_LEAST       5 /* of a run, before it heals */
#define POLL_NS            SIM_MS(5)
#define WHOLE_WITHIN_NS    SIM_S(10)
#define REPLACED_WITHIN_NS SIM_S(30) /* with the session of the machine before it */

/* The clients' machines have these numbers; the nemesis reaches each of them. */
#define CLIENT_MACHINE_FIRST 100

struct patient {
    bool disk_bad;      /* an error of the disk is being injected */
    bool eio;           /* there was one in this life: some logs may be offline until the next */
    bool inherits_eio;  /* its process started with errors that the one before had not seen */
    bool changing;      /* the node is being stopped or started, or its disk is at fault */
    uint64_t filled_ns; /* when its disk was filled last; 0: never */
    uint64_t lost_ns;   /* when a fault last may have taken data; UINT64_MAX: one may now */
};

struct faults {
    struct run *run;
    uint64_t until;
    int fibers;   /* that still run */
    int in_force; /* for run_was_quiet() */
    int clocks;   /* of them */
    int begun;
    int errands;                            /* under way */
    bool over;                              /* the nodes are being stopped */
    bool is_healed;                         /* faults_heal() has begun */
    bool replacing;                         /* a machine has not got everything back yet */
    struct patient patients[NODES_MAX + 1]; /* by node */
};

static const char *const fault_names[] = {
#define FAULT_TEXT_(name, text) text,
    FAULTS(FAULT_TEXT_)
#undef FAULT_TEXT_
};

const char *fault_name(enum fault_kind f)
{
    return fault_names[f];
}

struct faults *faults_new(struct run *r)
{
    struct faults *f = xcalloc(1, sizeof *f);

    f->run = r;
    return f;
}

static struct sim *sim_of(const struct faults *f)
{
    return f->run->sim;
}

static uint64_t below(const struct faults *f, uint64_t n)
{
    return sim_below(sim_of(f), DICE_FAULTS, n);
}

static struct machine *machine_at(const struct faults *f, int node)
{
    return run_machine(f->run, node);
}

static bool is_cluster(const struct faults *f)
{
    return f->run->node_count > 1;
}

int faults_quorum_leader(const struct faults *f)
{
    for (int node = 1; node <= f->run->node_count; node++) {
        const struct machine *m = machine_at(f, node);
        struct quorum_view v;

        if (!machine_shows_metadata(m))
            continue;
        raft_node_quorum(machine_node(m)->raft, &v);
        if (v.leader_id > 0)
            return v.leader_id;
    }
    return 0;
}

static bool chance(const struct faults *f, double p)
{
    return sim_chance(sim_of(f), DICE_FAULTS, p);
}

/* A fault that lasts for the rest of the run would hide all others. */
static void wait_about(const struct faults *f, uint64_t typical)
{
    fiber_sleep(sim_of(f), MIN(sim_delay_ns(sim_of(f), DICE_FAULTS, typical), typical * 4));
}

static void disturb_by(struct faults *f, bool begins, bool by_clock)
{
    f->in_force += begins ? 1 : -1;
    if (!by_clock)
        f->run->harmed_ns = f->in_force > f->clocks ? UINT64_MAX : sim_now(sim_of(f));
    else
        f->clocks += begins ? 1 : -1;
    f->run->disturbed_ns = f->in_force > 0 ? UINT64_MAX : sim_now(sim_of(f));
    oracle_disturbed(f->run->oracle, f->run->disturbed_ns);
}

void faults_disturb(struct faults *f, bool begins)
{
    disturb_by(f, begins, false);
}

void faults_disturb_clients(struct faults *f, bool begins)
{
    disturb_by(f, begins, true);
}

static void note_loss(struct faults *f, int node)
{
    f->patients[node].lost_ns = MAX(f->patients[node].lost_ns, sim_now(sim_of(f)));
}

bool faults_may_have_lost(const struct faults *f, int node, uint64_t since_ns)
{
    const struct patient *p = &f->patients[node];

    return p->lost_ns > since_ns || p->eio || p->inherits_eio;
}

static void began(struct faults *f, enum fault_kind kind)
{
    char what[80];

    f->begun++;
    snprintf(what, sizeof what, "fault: %s", fault_name(kind));
    sim_trace(sim_of(f), "%s", what);
    sim_count(sim_of(f), what);
}

/* ---- the life of a node ---- */

/* The quorum asks for room before it writes (raft_space.h), some files one after the other, and a
 * slow disk takes its time for each. What others take meanwhile ends the process; the next one has
 * the ballast to begin with. */
static bool was_filled_under_a_write(const struct faults *f, int node)
{
    const struct machine *m = machine_at(f, node);
    uint64_t filled = f->patients[node].filled_ns;

    return filled != 0 && machine_exit_ns(m) - filled < SIM_MS(500) &&
           strstr(machine_exit_reason(m), "No space left") != NULL;
}

static void ended_by_itself(struct faults *f, int node)
{
    const struct machine *m = machine_at(f, node);

    /* P10: only an error in the quorum's own directory stops the process; or it asks for another
     * one by itself, where its log lost a change of voters (raft_io_guard.h, G19). */
    sim_checked(sim_of(f), "P10");
    if (!excused(sim_of(f), EXCUSE_EXIT_ON_EIO, f->patients[node].eio) &&
        !excused(sim_of(f), EXCUSE_EXIT_ON_FULL_DISK, was_filled_under_a_write(f, node)) &&
        !excused(sim_of(f), EXCUSE_EXIT_ON_ROLLBACK,
                 strstr(machine_exit_reason(m), "it must restart") != NULL))
        sim_violation(sim_of(f), "P10", "node %d ended by itself with %d: %s", node,
                      machine_exit_code(m), machine_exit_reason(m));
    sim_count(sim_of(f), "node ended by an error of its disk");
    oracle_killed(f->run->oracle, node);
}

static void begin_life(struct faults *f, int node)
{
    struct disk *d = machine_disk(machine_at(f, node));

    if (f->is_healed)
        disk_forget_errors(d);
    if (f->patients[node].eio || f->patients[node].inherits_eio)
        note_loss(f, node);
    f->patients[node].inherits_eio = disk_has_unreported_errors(d);
    f->patients[node].eio = f->patients[node].disk_bad;
    machine_start(machine_at(f, node));
}

/* Until it is ready; false: it has ended by itself, or the time is over (with several nodes it may
 * have to wait for others). */
static bool wait_until_ready(struct faults *f, int node, uint64_t within_ns)
{
    const struct machine *m = machine_at(f, node);
    uint64_t deadline = sim_now(sim_of(f)) + within_ns;

    while (!machine_is_ready(m)) {
        if (machine_exit_code(m) >= 0) {
            ended_by_itself(f, node);
            return false;
        }
        if (sim_now(sim_of(f)) >= deadline && is_cluster(f))
            return false;
        if (sim_now(sim_of(f)) >= deadline && !f->patients[node].disk_bad && f->in_force <= 1)
            sim_violation(sim_of(f), "H48o", "the node is not ready after %llu s",
                          (unsigned long long)(within_ns / SIM_S(1)));
        fiber_sleep(sim_of(f), POLL_NS);
    }
    sim_count(sim_of(f), "node started");
    return true;
}

void faults_start(struct faults *f)
{
    for (int node = 1; node <= f->run->node_count; node++) {
        begin_life(f, node);
        if (is_cluster(f) && chance(f, 0.5))
            wait_about(f, SIM_MS(100));
    }
    for (int node = 1; node <= f->run->node_count; node++)
        if (!wait_until_ready(f, node, READY_WITHIN_NS))
            sim_violation(sim_of(f), "H48o", "node %d is not ready after %llu s", node,
                          (unsigned long long)(READY_WITHIN_NS / SIM_S(1)));
}

/* False: it did not end cleanly. */
static bool stop_node(struct faults *f, int node)
{
    struct machine *m = machine_at(f, node);
    uint64_t deadline = sim_now(sim_of(f)) + STOPPED_WITHIN_NS;

    machine_stop(m);
    while (machine_process(m) != NULL && machine_exit_code(m) <= 0) {
        if (sim_now(sim_of(f)) >= deadline)
            sim_violation(sim_of(f), "H48o", "a clean stop of node %d is not done after %llu s",
                          node, (unsigned long long)(STOPPED_WITHIN_NS / SIM_S(1)));
        fiber_sleep(sim_of(f), POLL_NS);
    }
    if (machine_exit_code(m) > 0)
        ended_by_itself(f, node);
    else if (machine_stopped_cleanly(m))
        oracle_stopped(f->run->oracle, node);
    else
        oracle_killed(f->run->oracle, node);
    return machine_stopped_cleanly(m);
}

void faults_stop(struct faults *f)
{
    f->over = true;
    for (int node = 1; node <= f->run->node_count; node++)
        (void)stop_node(f, node);
}

static void crash(struct faults *f, int node, enum crash_kind kind)
{
    machine_crash(machine_at(f, node), kind);
    if (kind == CRASH_POWER)
        note_loss(f, node);
    if (kind == CRASH_POWER)
        oracle_power_failed(f->run->oracle, node);
    else
        oracle_killed(f->run->oracle, node);
}

/* Until it is ready; a disk that still fails is mended after some attempts. In a cluster that lacks
 * others it is left alone after a while. */
static void start_again(struct faults *f, int node)
{
    static const struct disk_fault_options none = {.kind = DISK_FAULT_NONE};
    uint64_t within = is_cluster(f) ? SIM_S(1) + SIM_MS(below(f, 4000)) : READY_WITHIN_NS;

    for (int attempt = 0;; attempt++) {
        begin_life(f, node);
        if (wait_until_ready(f, node, within) || machine_exit_code(machine_at(f, node)) < 0)
            return;
        if (attempt > 2) {
            machine_set_disk_fault(machine_at(f, node), &none);
            f->patients[node].disk_bad = false;
        }
        wait_about(f, SIM_MS(200));
    }
}

static void flip_bits(struct faults *f, int node)
{
    static const char *const patterns[] = {".log", ".log", ".index", ".timeindex", ".snapshot"};
    char what[256];

    for (int i = 0; i < 1 + (int)below(f, 3); i++) {
        if (!machine_flip_bit(machine_at(f, node), patterns[below(f, ARRAY_COUNT(patterns))], what))
            continue;
        if (oracle_damaged(f->run->oracle, node, what))
            began(f, FAULT_BIT_FLIP);
    }
}

static bool may_lose_power(const struct faults *f)
{
    return !is_cluster(f) || (!f->replacing && (f->run->plan.faults & (1u << FAULT_POWER)) != 0);
}

/* Somebody has no patience with it, or the machine is switched off behind it: that takes nothing
 * more, for it has synced all. */
static void stop_badly(struct faults *f, int node)
{
    struct machine *m = machine_at(f, node);

    if (chance(f, 0.5)) {
        if (!stop_node(f, node) || f->patients[node].eio) /* which may have kept it from syncing */
            return;
        sim_count(sim_of(f), "power failure after a clean stop");
        machine_crash(m, CRASH_POWER);
        note_loss(f, node); /* a stop does not sync the replicas of deleted topics */
        return;
    }
    machine_stop(m);
    fiber_sleep(sim_of(f), SIM_MS(below(f, chance(f, 0.5) ? 10 : 200)));
    if (machine_process(m) == NULL) {
        (void)stop_node(f, node);
        return;
    }
    sim_count(sim_of(f), "clean stop interrupted");
    crash(f, node, may_lose_power(f) && chance(f, 0.5) ? CRASH_POWER : CRASH_PROCESS);
}

static void take_down(struct faults *f, int node, enum fault_kind kind)
{
    f->patients[node].changing = true;
    began(f, kind);
    if (kind != FAULT_STOP)
        crash(f, node, kind == FAULT_KILL || kind == FAULT_BIT_FLIP ? CRASH_PROCESS : CRASH_POWER);
    else if (chance(f, 0.3))
        stop_badly(f, node);
    else
        (void)stop_node(f, node);
}

static void down_and_up(struct faults *f, int node, enum fault_kind kind)
{
    take_down(f, node, kind);
    wait_about(f, chance(f, 0.5) ? SIM_MS(20) : SIM_S(1));
    if (kind == FAULT_BIT_FLIP)
        flip_bits(f, node);
    if (kind == FAULT_POWER_AGAIN) {
        machine_start(machine_at(f, node));
        wait_about(f, SIM_MS(chance(f, 0.5) ? 3 : 40));
        if (machine_exit_code(machine_at(f, node)) < 0)
            crash(f, node, chance(f, 0.3) ? CRASH_PROCESS : CRASH_POWER);
        wait_about(f, SIM_MS(50));
    }
    start_again(f, node);
    f->patients[node].changing = false;
}

/* What all but `other` send to `to`. */
static void cut_off(struct faults *f, int to, int other, bool cut)
{
    for (int i = 1; i <= f->run->node_count; i++)
        if (i != to && i != other)
            net_cut(sim_net(sim_of(f)), i, to, cut);
}

/* It goes again while others still tell of its return. Now and then what they tell reaches the
 * quorum's leader after its next return, before which it has not asked for what it lost (KIP-903).
 */
static void down_twice(struct faults *f, int node)
{
    int leader;

    down_and_up(f, node, FAULT_POWER_TWICE);
    f->patients[node].changing = true;
    leader = faults_quorum_leader(f);

    bool late = is_cluster(f) && leader > 0 && leader != node && chance(f, 0.5);

    if (late)
        cut_off(f, leader, node, true);
    fiber_sleep(sim_of(f), SIM_MS(below(f, 300)));
    if (late)
        cut_off(f, node, leader, true);
    if (machine_exit_code(machine_at(f, node)) < 0)
        down_and_up(f, node, FAULT_POWER_TWICE);
    if (!late)
        return;
    f->patients[node].changing = true; /* nobody else begins anything with it meanwhile */
    cut_off(f, leader, node, false);
    fiber_sleep(sim_of(f), SIM_MS(below(f, 200)));
    cut_off(f, node, leader, false);
}

/* ---- the disk ---- */

static const char *pick_pattern(struct faults *f)
{
    static const char *const patterns[] = {
        ".log", ".log", ".index", ".timeindex", ".snapshot", "-0/", "-1/", "t0-", "checkpoint",
    };

    if (chance(f, 0.04))
        return "raft";
    return patterns[below(f, ARRAY_COUNT(patterns))];
}

static enum fault_kind next_stop(struct faults *f)
{
    enum fault_kind kind = chance(f, 0.5) ? FAULT_KILL : chance(f, 0.5) ? FAULT_STOP : FAULT_POWER;

    return kind == FAULT_POWER && !may_lose_power(f) ? FAULT_KILL : kind;
}

/* DB1: the process dies after the kernel has handed it an error, and before it can act on it. If
 * recovery does not write the lost pages again, readers miss them once they are evicted. */
static void kill_in_failing_sync(struct faults *f, int node)
{
    static const struct disk_fault_options none = {.kind = DISK_FAULT_NONE};
    const struct disk_fault_options failure = {
        .kind = DISK_FAULT_SYNC_EIO, .pattern = ".log", .count = 1, .ns = SIM_MS(100)};
    struct machine *m = machine_at(f, node);

    machine_set_disk_fault(m, &failure);
    for (int i = 0; i < 40 && !disk_hides_error(machine_disk(m)); i++)
        fiber_sleep(sim_of(f), failure.ns / 2);
    machine_set_disk_fault(m, &none);
    f->patients[node].disk_bad = false;
    down_and_up(f, node, FAULT_KILL);
}

static void disk_fault(struct faults *f, int node, enum fault_kind kind)
{
    struct patient *p = &f->patients[node];
    struct disk_fault_options o = {.pattern = NULL};
    static const struct disk_fault_options none = {.kind = DISK_FAULT_NONE};

    switch (kind) {
    case FAULT_DISK_FULL:
        o.kind = DISK_FAULT_FULL;
        p->filled_ns = sim_now(sim_of(f));
        break;
    case FAULT_DISK_SLOW:
        o.kind = DISK_FAULT_SLOW;
        o.ns = SIM_MS(1 + below(f, 200));
        break;
    case FAULT_DISK_STALL:
        o.kind = DISK_FAULT_STALL;
        break;
    case FAULT_DESCRIPTORS:
        o.kind = DISK_FAULT_DESCRIPTORS;
        break;
    default:
        o.kind = kind == FAULT_WRITE_EIO  ? DISK_FAULT_WRITE_EIO
                 : kind == FAULT_READ_EIO ? DISK_FAULT_READ_EIO
                 : kind == FAULT_NAME_EIO ? DISK_FAULT_NAME_EIO
                                          : DISK_FAULT_SYNC_EIO;
        /* Names are asked for less often than bytes: mostly those of all topics fail. */
        o.pattern = kind == FAULT_NAME_EIO && chance(f, 0.7) ? "/t" : pick_pattern(f);
        o.count = chance(f, 0.5) ? 1 + (int)below(f, 3) : 0;
        p->eio = p->disk_bad = true;
        oracle_disk_broken(f->run->oracle, node);
        break;
    }
    began(f, kind);
    oracle_disk_failing(f->run->oracle, node);
    if (kind == FAULT_SYNC_EIO)
        oracle_sync_failing(f->run->oracle, node);
    if (kind == FAULT_SYNC_EIO && o.count == 1) {
        kill_in_failing_sync(f, node);
        return;
    }
    machine_set_disk_fault(machine_at(f, node), &o);
    wait_about(f, SIM_S(1));
    machine_set_disk_fault(machine_at(f, node), &none);
    p->disk_bad = false;
    if (machine_exit_code(machine_at(f, node)) < 0) /* else ended_by_itself() judges */
        sim_checked(sim_of(f), "P10");
    if (!p->eio)
        return;
    /* What went offline stays so until a restart. */
    wait_about(f, SIM_S(1));
    down_and_up(f, node, next_stop(f));
}

/* The disk shrinks until little is left above the reserve, and the clients' records take the rest.
 * The node may be restarted meanwhile. Unlike with FAULT_DISK_FULL, the quorum must not notice. */
static void fill_with_records(struct faults *f, int node)
{
    static const struct disk_fault_options none = {.kind = DISK_FAULT_NONE};
    struct machine *m = machine_at(f, node);
    uint64_t until = sim_now(sim_of(f)) + SIM_S(3) + SIM_MS(below(f, 5000));
    uint64_t restart_ns = chance(f, 0.3) ? until - SIM_MS(below(f, 3000)) : UINT64_MAX;
    int shortages = machine_quorum_shortages(m);
    struct small_disk *small = NULL;
    struct tiered_space tiered = {.since_ns = 0};

    if (machine_is_ready(m) && !f->patients[node].eio && small_disk_may_begin(machine_node(m)))
        small = disk_make_small(machine_disk(m), UINT64_C(16384) << below(f, 6));
    if (small == NULL)
        return;
    began(f, FAULT_RECORDS_FILL);
    oracle_disk_failing(f->run->oracle, node);
    while (sim_now(sim_of(f)) < until && machine_exit_code(m) < 0) {
        fiber_sleep(sim_of(f), SIM_MS(50));
        if (sim_now(sim_of(f)) >= restart_ns && machine_exit_code(m) < 0) {
            restart_ns = UINT64_MAX;
            down_and_up(f, node, next_stop(f));
            f->patients[node].changing = is_cluster(f);
            oracle_disk_failing(f->run->oracle, node);
        }
        /* A paused node releases nothing, and nor does a log that went offline for damage. */
        bool is_undisturbed =
            f->in_force == 1 && !excused(sim_of(f), EXCUSE_HIDDEN_DAMAGE,
                                         (f->run->plan.faults & (1u << FAULT_BIT_FLIP)) != 0);

        small_disk_check_node(small, machine_is_ready(m) ? machine_node(m) : NULL,
                              disk_preallocated_bytes(machine_disk(m)), is_undisturbed);
        tiered_space_check(&tiered, f->run, node, is_undisturbed);
    }
    sim_checked(sim_of(f), "P10");
    if (machine_quorum_shortages(m) != shortages)
        sim_violation(sim_of(f), "P10", "records left the quorum of node %d no space", node);
    machine_set_disk_fault(m, &none);
}

/* Kept entries give way (KP5). */
static void fill_disk(struct faults *f, int node, enum fault_kind kind)
{
    f->patients[node].lost_ns = UINT64_MAX;
    if (kind == FAULT_DISK_FULL)
        disk_fault(f, node, kind);
    else
        fill_with_records(f, node);
    f->patients[node].lost_ns = sim_now(sim_of(f));
}

/* ---- what surrounds it ---- */

static int client_count(const struct faults *f)
{
    return f->run->next_client - CLIENT_MACHINE_FIRST;
}

static void cut_clients(struct faults *f, int node)
{
    struct net *n = sim_net(sim_of(f));
    int clients = client_count(f);
    bool both = chance(f, 0.6), inward = chance(f, 0.5);

    for (int i = 0; i < clients; i++) {
        if (chance(f, 0.4))
            continue;
        if (both || inward)
            net_cut(n, CLIENT_MACHINE_FIRST + i, node, true);
        if (both || !inward)
            net_cut(n, node, CLIENT_MACHINE_FIRST + i, true);
    }
}

static void slow_links(struct faults *f, int node)
{
    struct net *n = sim_net(sim_of(f));
    int clients = client_count(f);

    for (int pass = 0; pass < 2; pass++) {
        for (int i = 0; i < clients; i++) {
            uint64_t extra = pass == 0 ? SIM_MS(1 + below(f, 300)) : 0;

            net_slow(n, CLIENT_MACHINE_FIRST + i, node, extra);
            net_slow(n, node, CLIENT_MACHINE_FIRST + i, extra);
        }
        if (pass == 0)
            wait_about(f, SIM_S(2));
    }
}

static void reset_storm(struct faults *f, int node)
{
    int rounds = 1 + (int)below(f, 10);

    for (int i = 0; i < rounds; i++) {
        net_reset(sim_net(sim_of(f)), node, -1);
        wait_about(f, SIM_MS(60));
    }
}

static void pause_node(struct faults *f, int node)
{
    struct process *p = machine_process(machine_at(f, node));

    if (!machine_is_ready(machine_at(f, node)))
        return;
    process_pause(p, true);
    wait_about(f, chance(f, 0.5) ? SIM_MS(100) : SIM_S(3));
    if (machine_process(machine_at(f, node)) == p && process_alive(p))
        process_pause(p, false);
}

void faults_starve(struct faults *f, int node, bool on)
{
    if (on)
        sim_count(sim_of(f), "workers starved");
    faults_disturb(f, on);
    machine_starve(machine_at(f, node), on);
}

static void move_clock(struct faults *f, int node, enum fault_kind kind)
{
    int64_t range = kind == FAULT_CLOCK_SKEW ? 5000 : 9 * 3600 * INT64_C(1000);

    oracle_clock_moved(f->run->oracle);
    machine_set_wall_skew_ms(machine_at(f, node),
                             sim_between(sim_of(f), DICE_FAULTS, -range, range));
    wait_about(f, SIM_S(2));
    if (chance(f, 0.5))
        machine_set_wall_skew_ms(machine_at(f, node), 0);
}

/* ---- what only several nodes have ---- */

/* Nodes lose sight of each other, and clients of none of them: one from all others, a minority, two
 * that a third still reaches (a bridge), or one direction only. */
static void cut_nodes(struct faults *f, int node)
{
    static const char *const shapes[] = {"cut: one node", "cut: a minority", "cut: a bridge",
                                         "cut: one way"};
    struct net *n = sim_net(sim_of(f));
    int nodes = f->run->node_count, shape = (int)below(f, ARRAY_COUNT(shapes));
    int minority = shape == 1 ? nodes / 2 : 1, bridge = shape == 2 ? node % nodes + 1 : 0;
    bool inward = chance(f, 0.5);

    sim_count(sim_of(f), shapes[shape]);
    for (int a = 1; a <= nodes; a++) {
        for (int b = 1; b <= nodes; b++) {
            bool a_in = (a - node + nodes) % nodes < minority;
            bool b_in = (b - node + nodes) % nodes < minority;

            if (a_in == b_in || a == bridge || b == bridge || (shape == 3 && a_in != inward))
                continue;
            net_cut(n, a, b, true);
        }
    }
    wait_about(f, chance(f, 0.5) ? SIM_MS(400) : SIM_S(6));
    net_heal(n);
}

static void slow_nodes(struct faults *f, int node)
{
    struct net *n = sim_net(sim_of(f));

    for (int pass = 0; pass < 2; pass++) {
        for (int i = 1; i <= f->run->node_count; i++) {
            if (i == node)
                continue;
            net_slow(n, i, node, pass == 0 ? SIM_MS(1 + below(f, 300)) : 0);
            net_slow(n, node, i, pass == 0 ? SIM_MS(1 + below(f, 300)) : 0);
        }
        if (pass == 0)
            wait_about(f, SIM_S(2));
    }
}

/* Each entry makes a snapshot of the metadata, on every node that is there meanwhile. */
static void keep_logs_short(struct faults *f)
{
    uint64_t until = sim_now(sim_of(f)) + SIM_S(1) + SIM_MS(below(f, 9000));

    for (bool on = true; on; fiber_sleep(sim_of(f), SIM_MS(20))) {
        on = sim_now(sim_of(f)) < MIN(until, f->until);
        for (int node = 1; node <= f->run->node_count; node++)
            machine_keep_log_short(machine_at(f, node), on);
    }
}

/* One of several things that are done to different nodes at one time. */
struct errand {
    struct faults *faults;
    int node;
    enum fault_kind kind;
};

static void run_errand(void *arg)
{
    struct errand *e = arg;

    if (e->kind == FAULT_PAUSE)
        pause_node(e->faults, e->node);
    else
        down_and_up(e->faults, e->node, e->kind);
    e->faults->patients[e->node].changing = false;
    e->faults->errands--;
    free(e);
}

static void strike_together(struct faults *f, int node)
{
    int nodes = f->run->node_count, count = chance(f, 0.4) ? nodes : 2 + (int)below(f, 2);
    enum fault_kind kind = chance(f, 0.3) ? FAULT_PAUSE : next_stop(f);

    if (count >= nodes)
        sim_count(sim_of(f), "all nodes at once");
    for (int i = 0; i < MIN(count, nodes); i++) {
        int victim = (node + i - 1) % nodes + 1;
        struct errand *e;

        if (f->patients[victim].changing)
            continue;
        e = xcalloc(1, sizeof *e);
        *e = (struct errand){f, victim, kind};
        f->patients[victim].changing = true;
        f->errands++;
        (void)fiber_spawn(f->run->driver, "errand", run_errand, e);
        if (chance(f, 0.5))
            fiber_sleep(sim_of(f), SIM_MS(below(f, 50)));
    }
    while (f->errands > 0)
        fiber_sleep(sim_of(f), SIM_MS(10));
}

static bool is_busy_elsewhere(const struct faults *f, int node)
{
    for (int other = 1; other <= f->run->node_count; other++)
        if (other != node && f->patients[other].changing)
            return true;
    return false;
}

static void keep_others(struct faults *f, int node, bool on)
{
    for (int other = 1; other <= f->run->node_count; other++)
        if (other != node)
            f->patients[other].changing = on;
}

/* Until it has got everything back from the others; the world goes on meanwhile. */
static void await_whole(struct faults *f, int node, uint64_t until)
{
    while (!watch_is_whole(f->run->watch) && machine_exit_code(machine_at(f, node)) < 0 &&
           sim_now(sim_of(f)) < until)
        fiber_sleep(sim_of(f), SIM_MS(20));
}

static void wipe(struct faults *f, int node)
{
    crash(f, node, CRASH_POWER);
    machine_wipe(machine_at(f, node));
    oracle_wiped(f->run->oracle, node);
}

/* Its disk, or one of its log directories, is gone for good, at a moment when the others have all
 * that it had. Until it has that, too, no other machine loses anything: one copy less is what the
 * budget has for this. Without EXTRA_BESIDE nothing at all is done to them. What lies in the other
 * directory stays as a kill -9 leaves it. */
static void replace_disk(struct faults *f, int node, enum fault_kind kind)
{
    bool beside = run_has(f->run, EXTRA_BESIDE);
    uint64_t deadline = MIN(sim_now(sim_of(f)) + WHOLE_WITHIN_NS, f->until);

    while (is_busy_elsewhere(f, node) || !watch_can_spare(f->run->watch, node)) {
        if (sim_now(sim_of(f)) >= deadline)
            return;
        fiber_sleep(sim_of(f), SIM_MS(20));
    }
    if (beside)
        f->replacing = true;
    else
        keep_others(f, node, true);
    began(f, kind);
    if (kind == FAULT_WIPE) {
        wipe(f, node);
    } else {
        watch_directory_goes(f->run->watch, node);
        crash(f, node, CRASH_PROCESS);
        machine_replace_directory(machine_at(f, node));
        note_loss(f, node);
    }
    wait_about(f, chance(f, 0.5) ? SIM_MS(20) : SIM_S(1));
    start_again(f, node);
    await_whole(f, node, beside ? f->until : sim_now(sim_of(f)) + REPLACED_WITHIN_NS);
    if (beside)
        f->replacing = !watch_is_whole(f->run->watch);
    else
        keep_others(f, node, false);
}

/* The next as soon as the last one is ready. */
static void restart_in_turn(struct faults *f)
{
    for (int node = 1; node <= f->run->node_count; node++)
        if (!f->patients[node].changing && machine_exit_code(machine_at(f, node)) < 0)
            down_and_up(f, node, FAULT_STOP);
}

/* 0: something is being done to all of them. */
static int pick_node(struct faults *f)
{
    int nodes = f->run->node_count, first;

    if (nodes == 1)
        return 1;
    first = 1 + (int)below(f, (uint64_t)nodes);
    if (chance(f, 0.3) && faults_quorum_leader(f) > 0)
        first = faults_quorum_leader(f);
    for (int i = 0; i < nodes; i++) {
        int node = (first + i - 1) % nodes + 1;

        if (f->patients[node].changing)
            continue;
        if (node == faults_quorum_leader(f))
            sim_count(sim_of(f), "fault of the quorum's leader");
        return node;
    }
    return 0;
}

/* ---- the fibers ---- */

static void world_fault(struct faults *f, int node, enum fault_kind kind)
{
    struct net *n = sim_net(sim_of(f));

    began(f, kind);
    switch (kind) {
    case FAULT_PAUSE:
        pause_node(f, node);
        break;
    case FAULT_CLOCK_SKEW:
    case FAULT_CLOCK_JUMP:
        move_clock(f, node, kind);
        break;
    case FAULT_CUT_SHORT:
    case FAULT_CUT_LONG:
        cut_clients(f, node);
        wait_about(f, kind == FAULT_CUT_SHORT ? SIM_MS(200) : SIM_S(8));
        net_heal(n);
        break;
    case FAULT_NODE_CUT:
        cut_nodes(f, node);
        break;
    case FAULT_NODE_SLOW:
        slow_nodes(f, node);
        break;
    case FAULT_SNAPSHOTS:
        keep_logs_short(f);
        break;
    case FAULT_RESETS:
        reset_storm(f, node);
        break;
    case FAULT_REFUSALS:
        net_refuse(n, node, true);
        wait_about(f, SIM_MS(500));
        net_refuse(n, node, false);
        break;
    default:
        slow_links(f, node);
        break;
    }
}

static bool is_of_the_world(enum fault_kind kind)
{
    switch (kind) {
    case FAULT_PAUSE:
    case FAULT_CLOCK_SKEW:
    case FAULT_CLOCK_JUMP:
    case FAULT_CUT_SHORT:
    case FAULT_CUT_LONG:
    case FAULT_RESETS:
    case FAULT_REFUSALS:
    case FAULT_LINK_SLOW:
    case FAULT_NODE_CUT:
    case FAULT_NODE_SLOW:
    case FAULT_SNAPSHOTS:
        return true;
    default:
        return false;
    }
}

/* Who removes a voter while the disk of another is gone may leave no majority for ever: the quorum
 * promises nothing then. Nor does older software, with which a lost voter does not come back. */
static bool may_happen(const struct faults *f, enum fault_kind kind)
{
    const struct plan *p = &f->run->plan;

    return (p->faults & (1u << kind)) != 0 &&
           (kind != FAULT_WIPE ||
            (p->workloads & (1u << WORKLOAD_VOTERS | 1u << WORKLOAD_UPGRADE)) == 0);
}

/* FAULT_COUNT: the plan has none of these. */
static enum fault_kind pick(struct faults *f, bool of_the_world)
{
    enum fault_kind kinds[FAULT_COUNT];
    size_t count = 0;

    for (int i = 0; i < FAULT_COUNT; i++)
        if ((is_cluster(f) || i < FAULT_ALONE_COUNT || i >= FAULT_ANYWHERE) &&
            may_happen(f, (enum fault_kind)i) &&
            is_of_the_world((enum fault_kind)i) == of_the_world)
            kinds[count++] = (enum fault_kind)i;
    return count == 0 ? FAULT_COUNT : kinds[below(f, count)];
}

static void machine_fault(struct faults *f, int node, enum fault_kind kind)
{
    switch (kind) {
    case FAULT_KILL:
    case FAULT_STOP:
    case FAULT_POWER:
    case FAULT_POWER_AGAIN:
    case FAULT_BIT_FLIP:
        down_and_up(f, node, kind);
        break;
    case FAULT_POWER_TWICE:
        down_twice(f, node);
        break;
    case FAULT_DISK_FULL:
    case FAULT_RECORDS_FILL:
        fill_disk(f, node, kind);
        break;
    case FAULT_TOGETHER:
        began(f, kind);
        strike_together(f, node);
        break;
    case FAULT_ROLLING:
        began(f, kind);
        restart_in_turn(f);
        break;
    case FAULT_WIPE:
    case FAULT_DIRECTORY:
        replace_disk(f, node, kind);
        break;
    default:
        disk_fault(f, node, kind);
        break;
    }
}

/* Not while another machine is being replaced. */
static bool takes_data(enum fault_kind kind)
{
    return kind == FAULT_POWER || kind == FAULT_POWER_AGAIN || kind == FAULT_POWER_TWICE ||
           kind == FAULT_BIT_FLIP || kind == FAULT_WRITE_EIO || kind == FAULT_READ_EIO ||
           kind == FAULT_SYNC_EIO || kind == FAULT_NAME_EIO || kind == FAULT_WIPE ||
           kind == FAULT_DIRECTORY;
}

static void strike(struct faults *f, int node, enum fault_kind kind)
{
    if (f->replacing)
        sim_count(sim_of(f), "fault beside a replacement");
    if (f->replacing && takes_data(kind))
        kind = FAULT_KILL;
    if (kind == FAULT_ROLLING || kind == FAULT_TOGETHER) { /* they mark whom they change */
        machine_fault(f, node, kind);
        return;
    }
    f->patients[node].changing = is_cluster(f);
    machine_fault(f, node, kind);
    f->patients[node].changing = false;
}

/* Who died by himself is started again. */
static void look_after(struct faults *f, int node)
{
    if (f->patients[node].changing || machine_exit_code(machine_at(f, node)) < 0)
        return;
    f->patients[node].changing = true;
    faults_disturb(f, true);
    ended_by_itself(f, node);
    start_again(f, node);
    faults_disturb(f, false);
    f->patients[node].changing = false;
}

static void pass_time(struct faults *f, bool of_the_world)
{
    uint64_t until =
        sim_now(sim_of(f)) + sim_delay_ns(sim_of(f), DICE_FAULTS, f->run->plan.fault_gap_ns);

    while (sim_now(sim_of(f)) < MIN(until, f->until)) {
        fiber_sleep(sim_of(f), SIM_MS(50));
        for (int node = 1; node <= f->run->node_count && !of_the_world; node++)
            look_after(f, node);
    }
}

/* Where the gaps were long, until there have been enough. A plan that was shrunk may have none. */
static bool goes_on(struct faults *f)
{
    uint64_t now = sim_now(sim_of(f));

    if (now >= f->until && f->begun < FAULTS_LEAST && now < 12 * f->run->plan.faults_ns)
        f->until = now + 2 * f->run->plan.fault_gap_ns;
    return now < f->until;
}

static void run_fiber(struct faults *f, bool of_the_world)
{
    while (goes_on(f)) {
        enum fault_kind kind = pick(f, of_the_world);
        bool is_clock = kind == FAULT_CLOCK_SKEW || kind == FAULT_CLOCK_JUMP;
        int node;

        pass_time(f, of_the_world);
        if (kind == FAULT_COUNT || sim_now(sim_of(f)) >= f->until)
            continue;
        node = pick_node(f);
        if (node == 0)
            continue;
        disturb_by(f, true, is_clock);
        if (of_the_world)
            world_fault(f, node, kind);
        else if (machine_exit_code(machine_at(f, node)) < 0)
            strike(f, node, kind);
        disturb_by(f, false, is_clock);
    }
    if (--f->fibers == 0 && f->begun < FAULTS_LEAST)
        sim_count(sim_of(f), TOO_FEW_FAULTS);
}

static void run_machine_faults(void *arg)
{
    run_fiber(arg, false);
}

static void run_world_faults(void *arg)
{
    run_fiber(arg, true);
}

void faults_begin(struct faults *f, uint64_t until)
{
    f->until = until;
    f->begun = 0; /* single outages do not count */
    f->fibers = is_cluster(f) ? 3 : 2;
    for (int i = 1; i < f->fibers; i++)
        (void)fiber_spawn(f->run->driver, "faults of the machine", run_machine_faults, f);
    (void)fiber_spawn(f->run->driver, "faults of the world", run_world_faults, f);
}

bool faults_are_over(const struct faults *f)
{
    return f->fibers == 0;
}

static void heal_node(struct faults *f, int node)
{
    static const struct disk_fault_options none = {.kind = DISK_FAULT_NONE};
    struct machine *m = machine_at(f, node);
    bool eio = f->patients[node].eio || f->patients[node].inherits_eio;

    if (f->patients[node].inherits_eio)
        oracle_sync_failing(f->run->oracle, node);
    machine_set_disk_fault(m, &none);
    f->patients[node].disk_bad = false;
    machine_set_wall_skew_ms(m, 0);
    if (machine_exit_code(m) >= 0) {
        ended_by_itself(f, node);
        start_again(f, node);
    } else if (eio || chance(f, 0.5)) {
        down_and_up(f, node, next_stop(f));
    }
}

/* Until all are ready. Who asks for another process gets it: the others may wait for just that. */
static void await_healed(struct faults *f)
{
    uint64_t deadline = sim_now(sim_of(f)) + READY_WITHIN_NS;
    int lives[NODES_MAX + 1] = {0};

    for (int node = 1; node <= f->run->node_count;) {
        if (machine_is_ready(machine_at(f, node))) {
            node++;
            continue;
        }
        for (int i = 1; i <= f->run->node_count; i++) {
            if (machine_exit_code(machine_at(f, i)) < 0)
                continue;
            ended_by_itself(f, i);
            if (++lives[i] > 3)
                deadline = 0;
            begin_life(f, i);
            node = MIN(node, i);
        }
        if (sim_now(sim_of(f)) >= deadline)
            sim_violation(sim_of(f), "H48o", "node %d is not ready %llu s after all faults ended",
                          node, (unsigned long long)(READY_WITHIN_NS / SIM_S(1)));
        fiber_sleep(sim_of(f), POLL_NS);
    }
}

/* What a service manager does; only a change of voters makes work for it. */
static void run_service_manager(void *arg)
{
    struct faults *f = arg;

    while (!f->over) {
        for (int node = 1; node <= f->run->node_count; node++)
            look_after(f, node);
        fiber_sleep(sim_of(f), SIM_MS(50));
    }
}

void faults_heal(struct faults *f)
{
    f->is_healed = true;
    faults_disturb(f, true);
    net_heal(sim_net(sim_of(f)));
    for (int node = 1; node <= f->run->node_count; node++)
        heal_node(f, node);
    if (is_cluster(f))
        await_healed(f);
    for (int node = 1; node <= f->run->node_count; node++) {
        machine_upgrade(machine_at(f, node));
        if (!machine_is_outdated(machine_at(f, node)))
            continue;
        down_and_up(f, node, FAULT_STOP);
        await_healed(f);
    }
    faults_disturb(f, false);
    if (is_cluster(f) && (f->run->plan.workloads & (1u << WORKLOAD_VOTERS)) != 0)
        (void)fiber_spawn(f->run->driver, "service manager", run_service_manager, f);
}

static void break_files(struct faults *f, int node, enum disk_fault kind, const char *pattern)
{
    f->patients[node].eio = true;
    note_loss(f, node);
    oracle_disk_broken(f->run->oracle, node);
    oracle_disk_failing(f->run->oracle, node);
    machine_set_disk_fault(machine_at(f, node),
                           &(struct disk_fault_options){.kind = kind, .pattern = pattern});
}

void faults_break_second_directory(struct faults *f, int node)
{
    break_files(f, node, DISK_FAULT_WRITE_EIO, machine_second_directory(machine_at(f, node)));
}

void faults_fail_syncs(struct faults *f, int node, const char *pattern)
{
    oracle_sync_failing(f->run->oracle, node);
    break_files(f, node, DISK_FAULT_SYNC_EIO, pattern);
}

void faults_take_down_by(struct faults *f, int node, enum fault_kind kind)
{
    faults_disturb(f, true);
    take_down(f, node, kind);
}

void faults_take_down_cleanly(struct faults *f, int node)
{
    faults_disturb(f, true);
    f->patients[node].changing = true;
    (void)stop_node(f, node);
}

void faults_take_down(struct faults *f, int node)
{
    faults_take_down_by(f, node, next_stop(f));
}

void faults_replace(struct faults *f, int node)
{
    faults_disturb(f, true);
    wipe(f, node);
    wait_about(f, chance(f, 0.5) ? SIM_MS(20) : SIM_S(5));
    faults_bring_back(f, node);
}

void faults_bring_back_alone(struct faults *f, int node)
{
    start_again(f, node);
    f->patients[node].changing = false;
    faults_disturb(f, false);
}

void faults_bring_back(struct faults *f, int node)
{
    start_again(f, node);
    await_healed(f);
    f->patients[node].changing = false;
    faults_disturb(f, false);
}
