#include "tests/sim/drills.h"

#include <stdlib.h>

#include "raft-meta/image/image.h"
#include "tests/sim/checkers/availability.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/world/disk_sim.h"

#define OUTAGES           3
#define CALM_NS           SIM_S(3)
#define SLOW_CALM_NS      SIM_S(20) /* the first calm on slow disks; it spans background syncs */
#define EARLY_FENCE_NS    SIM_S(2)
#define AFTER_ELECTION_NS SIM_MS(300) /* two rounds of an election can take 2 s themselves */
#define SLOW_SYNC_NS      SIM_MS(200)
#define MEASURE_NS        SIM_S(5)
#define BANDWIDTH_LEAST   (UINT64_C(256) << 10) /* so that no single batch takes long */
/* A connection carries one window in a round trip. With 4 KiB in 30 ms, a follower would be slower
 * than the producers. */
#define WINDOW_LEAST ((size_t)64 << 10)
/* Commits are frequent only while a node returns, because each costs real time. */
#define COMMIT_GAP_NS        SIM_MS(200)
#define RETURN_COMMIT_GAP_NS SIM_MS(10)

struct drills {
    struct run *run;
    int committer; /* the number of the one committer that goes on */
};

static uint64_t below(const struct drills *d, uint64_t n)
{
    return sim_below(d->run->sim, DICE_FAULTS, n);
}

/* ---- steady commits ---- */

struct committer {
    const struct drills *drills;
    int number;
    uint64_t gap_ns;
};

/* The group has no members, and the oracle of groups does not know it. */
static bool commit_offset(struct client *c, int64_t offset)
{
    struct offset_commit_request q;
    struct offset_commit_request_offset_commit_request_topic t;
    struct offset_commit_request_offset_commit_request_partition p;
    void *response = NULL;

    codec_init(&offset_commit_request_desc, &q);
    codec_init(&offset_commit_request_offset_commit_request_topic_desc, &t);
    codec_init(&offset_commit_request_offset_commit_request_partition_desc, &p);
    p.committed_offset = offset;
    t.name = client_topic_name(c, 0);
    t.topic_id = *oracle_topic_id(c->run->oracle, 0);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.group_id = STR_LIT("steady");
    q.member_id = STR_LIT("");
    q.generation_id_or_member_epoch = -1;
    q.topics.v = &t;
    q.topics.n = 1;
    arena_reset(&c->arena);
    if (!client_connect(c, SIM_MS(100)) ||
        client_call(c, API_OFFSET_COMMIT, &q, SIM_S(5), &response) != ERR_NONE)
        return false;

    const struct offset_commit_response *a = response;

    CHECK(a->topics.n == 1 && a->topics.v[0].partitions.n == 1);
    return a->topics.v[0].partitions.v[0].error_code == ERR_NONE;
}

static void run_committer(void *arg)
{
    struct committer *k = arg;
    struct run *r = k->drills->run;
    struct client c;

    client_init(&c, r, r->driver, CLIENT_NEWEST);
    for (int64_t offset = 0; k->drills->committer == k->number; offset++) {
        if (commit_offset(&c, offset))
            sim_count(r->sim, "steady commit");
        else
            client_close(&c); /* the next connection may reach the coordinator */
        fiber_sleep(r->sim, k->gap_ns);
    }
    client_deinit(&c);
    free(k);
}

/* Replaces the committer, because the previous one may be waiting for a silent node. */
static void commit_steadily(struct drills *d, uint64_t gap_ns)
{
    struct committer *k = xmalloc(sizeof *k);

    *k = (struct committer){.drills = d, .number = ++d->committer, .gap_ns = gap_ns};
    (void)fiber_spawn(d->run->driver, "steady commits", run_committer, k);
}

/* ---- the surroundings ---- */

static void set_distance(struct run *r, uint64_t one_way_ns)
{
    for (int from = 1; from <= r->node_count; from++)
        for (int to = 1; to <= r->node_count; to++)
            if (from != to)
                net_slow(sim_net(r->sim), from, to, one_way_ns);
}

static struct disk_speed *speed_of(const struct run *r, int node)
{
    return disk_speed(machine_disk(run_machine(r, node)));
}

/* The bounds on single requests (H48e) are for fast disks, so to them this is a disturbance. */
static void set_disks(struct run *r, uint64_t sync_ns, uint64_t bytes_per_s)
{
    sim_trace(r->sim, "each sync takes %llu us more, and the disks write %llu bytes a second",
              (unsigned long long)sync_ns / 1000, (unsigned long long)bytes_per_s);
    r->disks_are_slow = sync_ns > 0;
    faults_disturb(r->faults, r->disks_are_slow);
    for (int node = 1; node <= r->node_count; node++) {
        speed_of(r, node)->sync_ns = sync_ns;
        speed_of(r, node)->bytes_per_s = bytes_per_s;
    }
}

bool drills_have_slow_disks(const struct plan *p)
{
    return plan_has_outages(p, EXTRA_DRILLS) && (p->extras & 1u << EXTRA_SLOW_DISKS) != 0;
}

bool drills_have_slow_syncs(const struct plan *p)
{
    return drills_have_slow_disks(p) && (p->extras & 1u << EXTRA_BANDWIDTH) == 0;
}

void drills_prepare_network(struct run *r)
{
    if (plan_has_outages(&r->plan, EXTRA_DRILLS))
        net_set_least_window(sim_net(r->sim), WINDOW_LEAST);
}

static bool has_slow_phase(const struct plan *p)
{
    return drills_have_slow_disks(p) || plan_has_outages(p, EXTRA_SICK_DISKS);
}

void drills_adapt_plan(struct plan *p)
{
    if (plan_has_outages(p, EXTRA_SILENCES))
        p->session_ms = 3000; /* the nodes get no setting */
    if (!has_slow_phase(p))
        return;
    p->session_ms = MAX(p->session_ms, 3000); /* the default */
    p->lag_ms = MAX(p->lag_ms, 10000);
    p->segment_index_bytes = 1 << 20;
    p->segment_ms = MAX(p->segment_ms, 60000);
    /* The default. The six syncs of a round of checkpoints outlast a shorter interval, and each
     * truncation would wait for several rounds. */
    p->checkpoint_ms = 60000;
}

/* A segment costs up to six syncs: its four files, and its directory twice. If a log rolled faster
 * than that, its unsynced segments would pile up without end, and no bound could hold. */
const char *drills_segment_ms(const struct plan *p, const char *wanted)
{
    return has_slow_phase(p) ? "2000" : wanted;
}

/* ---- the drills ---- */

static void stay_calm(struct drills *d, uint64_t ns)
{
    commit_steadily(d, COMMIT_GAP_NS);
    availability_expect_calm(d->run->availability, true);
    fiber_sleep(d->run->sim, ns);
    availability_expect_calm(d->run->availability, false);
}

/* Returns the bytes per second that the busiest disk writes in a calm. */
static uint64_t measure_writes(struct drills *d)
{
    struct run *r = d->run;
    uint64_t most = 0;

    for (int node = 1; node <= r->node_count; node++)
        speed_of(r, node)->written_bytes = 0;
    stay_calm(d, MEASURE_NS);
    for (int node = 1; node <= r->node_count; node++)
        most = MAX(most, speed_of(r, node)->written_bytes);
    return most / (MEASURE_NS / SIM_S(1));
}

/* Either the syncs are very slow, or the clients use a third of the bandwidth. */
static void slow_disks_down(struct drills *d)
{
    if (drills_have_slow_syncs(&d->run->plan)) {
        set_disks(d->run, SIM_MS(below(d, 4) == 0 ? 100 : 300), 0);
        sim_count(d->run->sim, "drills with slow syncs");
    } else {
        uint64_t used = measure_writes(d);

        set_disks(d->run, SIM_MS(2), MAX(3 * used, BANDWIDTH_LEAST));
        sim_count(d->run->sim, "drills with limited bandwidth");
    }
}

/* The first outage hits the quorum's leader. The second kills the last node, which is an observer
 * if there are any, and then needs a snapshot. */
static int pick_node(struct drills *d, int round)
{
    struct run *r = d->run;
    int leader = faults_quorum_leader(r->faults);

    if (round == 0 && leader > 0)
        return leader;
    return round == 1 ? r->node_count : 1 + (int)below(d, (uint64_t)r->node_count);
}

static void drill(struct drills *d, int round)
{
    struct run *r = d->run;
    int node = pick_node(d, round);
    struct outage o = outage_begin(r, node, round == 1 ? FAULT_KILL : outage_draw_kind(r));
    bool restarts_at_once = o.kind == FAULT_KILL && below(d, 4) == 0;

    if (!restarts_at_once) {
        outage_await_fence(&o);
        outage_await_writes(&o);
        fiber_sleep(r->sim, SIM_MS(below(d, 2000)));
    }
    commit_steadily(d, RETURN_COMMIT_GAP_NS);
    outage_end(&o);
    sim_count(r->sim, "drill");
}

void drills_run(struct run *r)
{
    static const uint64_t distances_ms[] = {0, 1, 5, 15, 15};
    struct drills *d = xcalloc(1, sizeof *d); /* a committer may outlive this call */
    bool is_slow = run_has(r, EXTRA_SLOW_DISKS);

    d->run = r;
    outage_await_recovery(r, sim_now(r->sim));
    set_distance(r, SIM_MS(distances_ms[below(d, ARRAY_COUNT(distances_ms))]));
    if (is_slow)
        slow_disks_down(d);
    stay_calm(d, is_slow ? SLOW_CALM_NS : CALM_NS);
    for (int round = 0; round < OUTAGES; round++) {
        drill(d, round);
        stay_calm(d, CALM_NS);
    }
    d->committer++;
    if (is_slow)
        set_disks(r, 0, 0);
    set_distance(r, 0);
    net_set_least_window(sim_net(r->sim), 0);
}

/* ---- lost and late nodes (AV6) ---- */

static int32_t voter_count(const struct run *r)
{
    struct image *image = run_newest_image(r);
    int32_t count = image_voter_count(image);

    image_unref(image);
    return count;
}

/* When the node was last fenced or unfenced. */
static int64_t state_ms_of(const struct run *r, int node)
{
    struct image *image = run_newest_image(r);
    int64_t state_ms = image_broker(image, node)->state_ms;

    image_unref(image);
    return state_ms;
}

/* Returns how long it took until another node led the quorum. AV2 bounds that. */
static uint64_t await_controller(const struct outage *o)
{
    const struct machine *other = run_machine(o->run, o->node == 1 ? 2 : 1);

    for (;;) {
        struct quorum_view v;
        uint64_t took_ns = sim_now(o->run->sim) - o->began_ns;

        raft_node_quorum(machine_node(other)->raft, &v);
        if ((v.leader_id > 0 && v.leader_id != o->node) || took_ns > o->failover_ns)
            return took_ns;
        fiber_sleep(o->run->sim, SIM_MS(10));
    }
}

/* A healthy disk has rare syncs of 90 times the usual length. A voter applies the fence only after
 * its own sync, so such a one delays it. Returns 0 if there was none since the last call. */
static uint64_t take_slow_sync_ns(const struct run *r)
{
    uint64_t ns = 0;

    for (int node = 1; node <= r->node_count; node++) {
        uint64_t longest_ns = disk_take_longest_raft_wait_ns(machine_disk(run_machine(r, node)));

        ns = MAX(ns, longest_ns);
    }
    return ns > SLOW_SYNC_NS ? ns : 0;
}

static void lose_silently(struct drills *d, int node)
{
    struct run *r = d->run;
    struct outage o = outage_begin(r, node, below(d, 2) == 0 ? FAULT_PAUSE : FAULT_NODE_CUT);

    (void)take_slow_sync_ns(r);

    uint64_t elected_ns = await_controller(&o);

    outage_await_fence(&o);

    uint64_t took_ns = sim_now(r->sim) - o.began_ns;

    if (took_ns > EARLY_FENCE_NS &&
        !excused(r->sim, EXCUSE_SLOW_ELECTION, took_ns <= elected_ns + AFTER_ELECTION_NS) &&
        !excused(r->sim, EXCUSE_SLOW_SYNC, took_ns <= EARLY_FENCE_NS + take_slow_sync_ns(r)))
        sim_violation(r->sim, "AV6", "node %d was fenced only %llu ms after its loss", node,
                      (unsigned long long)(took_ns / SIM_MS(1)));
    outage_await_writes(&o);
    fiber_sleep(r->sim, SIM_MS(r->plan.session_ms));
    outage_end(&o);
    stay_calm(d, CALM_NS);
}

/* The node is late once, and then for longer than a punctual node may be. */
static void throttle(struct run *r, int node)
{
    for (int round = 0; round < 3; round++) {
        process_pause(machine_process(run_machine(r, node)), true);
        fiber_sleep(r->sim, SIM_MS(round == 0 ? 950 : 1900));
        process_pause(machine_process(run_machine(r, node)), false);
        fiber_sleep(r->sim, SIM_S(1));
    }
}

/* As if TCP had to repeat a segment several times. */
static void delay_link(struct run *r, int from, int to)
{
    net_slow(sim_net(r->sim), from, to, SIM_MS(1900));
    fiber_sleep(r->sim, SIM_MS(600));
    net_slow(sim_net(r->sim), from, to, 0);
    fiber_sleep(r->sim, SIM_S(3));
}

static void make_late(struct drills *d, int node)
{
    struct run *r = d->run;
    int leader = faults_quorum_leader(r->faults);
    int64_t state_ms = state_ms_of(r, node);

    sim_trace(r->sim, "node %d becomes late", node);
    faults_disturb(r->faults, true);
    if (node != leader && below(d, 2) == 0)
        delay_link(r, node, leader);
    else
        throttle(r, node);
    if (state_ms_of(r, node) != state_ms)
        sim_violation(r->sim, "AV6", "node %d was fenced although it was only late", node);
    outage_await_recovery(r, sim_now(r->sim));
    faults_disturb(r->faults, false);
}

void drills_run_silences(struct run *r)
{
    outage_await_recovery(r, sim_now(r->sim));
    if (voter_count(r) < 3)
        return;

    struct drills *d = xcalloc(1, sizeof *d); /* a committer may outlive this call */

    d->run = r;
    set_distance(r, SIM_MS(below(d, 16)));
    for (int round = 0; round < 2; round++) {
        commit_steadily(d, RETURN_COMMIT_GAP_NS);
        fiber_sleep(r->sim, SIM_MS(500 + below(d, 500)));
        d->committer++;
        lose_silently(d, pick_node(d, round));
    }
    make_late(d, 1 + (int)below(d, (uint64_t)r->node_count));
    sim_checked(r->sim, "AV6");
    d->committer++;
    set_distance(r, 0);
}
