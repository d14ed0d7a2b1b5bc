#include "tests/sim/run.h"

#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/dir_moves.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/workloads/keyed.h"
#include "tests/sim/workloads/workload_schemas.h"
#include "tests/sim/workloads/workload_txn.h"
#include "tests/sim/copies.h"
#include "tests/sim/drills.h"
#include "tests/sim/faults.h"
#include "tests/sim/journal_drill.h"
#include "tests/sim/links/sites.h"
#include "tests/sim/queue/queue_audit.h"
#include "tests/sim/queue/queue_run.h"
#include "tests/sim/recovery/rescue.h"
#include "tests/sim/retirement.h"
#include "tests/sim/rot.h"
#include "tests/sim/self_healing.h"
#include "tests/sim/sick_disks.h"
#include "tests/sim/streams/streams.h"
#include "tests/sim/tier/tiered.h"
#include "tests/sim/undo/undo.h"
#include "tests/sim/acks_one.h"
#include "tests/sim/aging.h"
#include "tests/sim/checkers/availability.h"
#include "tests/sim/checkers/demotions.h"
#include "tests/sim/checkers/group_positions.h"
#include "tests/sim/checkers/healing_rules.h"
#include "tests/sim/checkers/rewinds.h"
#include "tests/sim/checkers/oracle_txn.h"
#include "tests/sim/checkers/schema_history.h"
#include "tests/sim/world/raft_disk_sim.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/checkers/watch_txn.h"

#define CLIENT_MACHINE_FIRST 100
#define DRIVER_MACHINE       99
/* After healing everybody must be done, and everything read, within this virtual time. */
#define CONVERGE_NS      SIM_S(90)
#define MORE_WORK_NS     SIM_S(360)
#define DISK_BYTES       (INT64_C(2) << 30)
#define OPERATIONS_LEAST 300
/* A cluster that has healed takes a batch, and has it on all replicas, within this time. */
#define SERVE_NS SIM_S(10)
/* How long clients go on after healing. What one node says of another is judged only after 10 s of
 * peace, which the long one has. */
#define PEACE_NS      SIM_S(3)
#define LONG_PEACE_NS SIM_S(15)
/* Nothing is said about how long something takes right after a fault. */
#define CALM_NS SIM_S(2)

static const char *const workload_names[] = {
#define WORKLOAD_TEXT_(name, text) text,
    WORKLOADS(WORKLOAD_TEXT_)
#undef WORKLOAD_TEXT_
};

const char *workload_name(enum workload w)
{
    return workload_names[w];
}

static const char *const extra_names[] = {
#define EXTRA_TEXT_(name, text) text,
    EXTRAS(EXTRA_TEXT_)
#undef EXTRA_TEXT_
};

const char *extra_name(enum extra e)
{
    return extra_names[e];
}

const char *link_kind_name(enum link_kind k)
{
    static const char *const names[] = {
#define LINK_KIND_TEXT_(name, text) text,
        LINK_KINDS(LINK_KIND_TEXT_)
#undef LINK_KIND_TEXT_
    };

    return names[k];
}

const char *rescue_kind_name(enum rescue_kind k)
{
    static const char *const names[] = {
#define RESCUE_KIND_TEXT_(name, text) text,
        RESCUE_KINDS(RESCUE_KIND_TEXT_)
#undef RESCUE_KIND_TEXT_
    };

    return names[k];
}

const char *queue_kind_name(enum queue_kind k)
{
    static const char *const names[] = {
#define QUEUE_KIND_TEXT_(name, text) text,
        QUEUE_KINDS(QUEUE_KIND_TEXT_)
#undef QUEUE_KIND_TEXT_
    };

    return names[k];
}

const char *streams_kind_name(enum streams_kind k)
{
    static const char *const names[] = {
#define STREAMS_KIND_TEXT_(name, text) text,
        STREAMS_KINDS(STREAMS_KIND_TEXT_)
#undef STREAMS_KIND_TEXT_
    };

    return names[k];
}

const char *tier_run_kind_name(enum tier_run_kind k)
{
    static const char *const names[] = {
#define TIER_RUN_KIND_TEXT_(name, text) text,
        TIER_RUN_KINDS(TIER_RUN_KIND_TEXT_)
#undef TIER_RUN_KIND_TEXT_
    };

    return names[k];
}

/* ---- the plan ---- */

/* The plan's own generator (splitmix64), so that it can be drawn without a simulator. */
static uint64_t draw(uint64_t *x)
{
    uint64_t z = *x += UINT64_C(0x9e3779b97f4a7c15);

    z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
    return z ^ (z >> 31);
}

static uint64_t draw_below(uint64_t *x, uint64_t n)
{
    return draw(x) % n;
}

static bool draw_chance(uint64_t *x, int percent)
{
    return draw_below(x, 100) < (uint64_t)percent;
}

static int64_t draw_of(uint64_t *x, const int64_t *of, size_t n)
{
    return of[draw_below(x, n)];
}

static void draw_kinds(struct plan *p, uint64_t *x)
{
    for (int i = 0; i < WORKLOAD_LATER; i++)
        if (draw_chance(x, 55))
            p->workloads |= 1u << i;
    if ((p->workloads & (1u << WORKLOAD_PLAIN)) == 0 || draw_chance(x, 50))
        p->workloads |= 1u << WORKLOAD_IDEMPOTENT;
    p->workloads |= 1u << WORKLOAD_CONSUMER;
    if (__builtin_popcount(p->workloads) < 3)
        p->workloads |= 1u << WORKLOAD_POLLER;
    for (int i = 0; i < FAULT_ALONE_COUNT; i++)
        if (draw_chance(x, 30))
            p->faults |= 1u << i;
    /* Something must go down, or little happens. */
    if ((p->faults & (1u << FAULT_KILL | 1u << FAULT_STOP | 1u << FAULT_POWER)) == 0)
        p->faults |= 1u << draw_below(x, FAULT_POWER + 1);
}

static void draw_clients(struct plan *p, uint64_t *x)
{
    for (int i = 0; i < WORKLOAD_COUNT; i++)
        if ((p->workloads & (1u << i)) != 0)
            p->clients[i] = 1;
    p->clients[WORKLOAD_IDEMPOTENT] *= 1 + (int)draw_below(x, 3);
    p->clients[WORKLOAD_PLAIN] *= 1 + (int)draw_below(x, 2);
    p->clients[WORKLOAD_CONSUMER] *= 1 + (int)draw_below(x, 3);
}

/* From draws of its own: a plan of one node is what it was before there were clusters. */
static void draw_cluster(struct plan *p)
{
    static const int64_t sessions[] = {1000, 1500, 3000, 6000};
    static const int64_t lags[] = {1000, 3000, 10000, 30000};
    static const int64_t waits[] = {50, 500, 500, 2000};
    static const int64_t recoveries[] = {0, 1000, 5000, 30000};
    uint64_t x = p->seed * UINT64_C(0xd6e8feb86659fd93) + 2, kind = draw_below(&x, 100);

    p->nodes = kind < 35 ? 1 : kind < 90 ? 3 : 5;
    p->fetchers = 1 + (int)draw_below(&x, 3);
    p->session_ms = draw_of(&x, sessions, ARRAY_COUNT(sessions));
    p->lag_ms = draw_of(&x, lags, ARRAY_COUNT(lags));
    p->fetch_wait_ms = draw_of(&x, waits, ARRAY_COUNT(waits));
    p->fetch_wait_ms = MIN(p->fetch_wait_ms, p->lag_ms); /* as Kafka wants it */
    p->recovery_wait_ms = draw_of(&x, recoveries, ARRAY_COUNT(recoveries));
    for (int i = FAULT_ALONE_COUNT; i < FAULT_LATER; i++)
        if (draw_chance(&x, 40))
            p->faults |= 1u << i;
    p->min_isr_moves = draw_chance(&x, 40);
    p->near_readers = draw_chance(&x, 60);
}

static void draw_later(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0xaf251af3b0f025b5) + 3;

    for (int i = WORKLOAD_LATER; i < WORKLOAD_LATEST; i++) {
        if (draw_chance(&x, i == WORKLOAD_UPGRADE ? 15 : 40)) {
            p->workloads |= 1u << i;
            p->clients[i] = i == WORKLOAD_GROUP ? 2 + (int)draw_below(&x, 4) : 1;
        }
    }
    for (int i = FAULT_LATER; i < FAULT_LATEST; i++)
        if (draw_chance(&x, 30))
            p->faults |= 1u << i;
    if (draw_chance(&x, 25)) /* requests of a few clients are too much at once */
        p->queued_bytes = (INT64_C(8) << 10) << draw_below(&x, 5);
    /* With a snapshot for each entry the quorum needs room all the time, and looks for it ten times
     * a second: a disk that is full from one moment to the next would end it now and then. */
    if ((p->faults & (1u << FAULT_DISK_FULL)) != 0)
        p->faults &= ~(1u << FAULT_SNAPSHOTS);
}

/* Each from draws of its own. */
static void draw_latest(struct plan *p)
{
    for (int i = WORKLOAD_LATEST; i < WORKLOAD_COUNT; i++) {
        uint64_t x = p->seed * UINT64_C(0x9fb21c651e98df25) + 5 + (uint64_t)i;

        if (!draw_chance(&x, i == WORKLOAD_TRANSACTIONS ? 30 : 25))
            continue;
        p->workloads |= 1u << i;
        p->clients[i] = i == WORKLOAD_STATIC ? 1 + (int)draw_below(&x, 2) : 1;
        if (i == WORKLOAD_TRANSACTIONS)
            p->clients[i] = 2 + (int)draw_below(&x, 2);
        if (i == WORKLOAD_SCHEMAS)
            p->clients[i] = SCHEMA_CLIENTS;
    }
    for (int i = FAULT_LATEST; i < FAULT_COUNT; i++) {
        uint64_t x = p->seed * UINT64_C(0xdb4f0b9175ae2165) + 6 + (uint64_t)i;

        if (draw_chance(&x, 20))
            p->faults |= 1u << i;
    }
}

static int extra_percent(enum extra e)
{
    switch (e) {
    case EXTRA_BESIDE:
    case EXTRA_WAVERING:
    case EXTRA_RETIREMENT: /* this and the next also need their workloads */
    case EXTRA_TOMBSTONE:
        return 75;
    case EXTRA_SLOW_DISKS: /* of the runs with drills */
        return 40;
    default:
        return 25;
    }
}

static void draw_extras(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0xc2b2ae3d27d4eb4f) + 4;

    for (int i = 0; i < EXTRA_BANDWIDTH; i++)
        if (draw_chance(&x, extra_percent((enum extra)i)))
            p->extras |= 1u << i;
    /* Few runs would otherwise see an observer return under steady commits. */
    if ((p->extras & 1u << EXTRA_DRILLS) != 0 && draw_chance(&x, 50))
        p->extras |= 1u << EXTRA_OBSERVERS;
    if (draw_chance(&x, 50))
        p->extras |= 1u << EXTRA_BANDWIDTH;
    if (draw_chance(&x, 20) && p->seed > 100 && (p->extras & 1u << EXTRA_DRILLS) == 0)
        p->extras |= 1u << EXTRA_SICK_DISKS;
    if (draw_chance(&x, 15) && p->seed > 100)
        p->extras |= 1u << EXTRA_ROT;
}

/* The gate counts on the rare events of seeds 1 to 100, so these keep their single cluster. */
static void draw_link(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0xe7037ed1a0b428db) + 9;

    p->has_link = draw_chance(&x, 10) && p->seed > 100;
    p->link_kinds = 1u << WITH_WRITERS;
    for (int i = 0; i < LINK_KIND_COUNT; i++)
        if (draw_chance(&x, i == WITH_SOURCE_LOSS || i == WITH_MIRROR_LOSS ? 25 : 55))
            p->link_kinds |= 1u << i;
}

static int rescue_percent(enum rescue_kind k)
{
    if (k == RESCUE_GROUPS)
        return 80;
    return k == RESCUE_LEVEL_13 ? 20 : k >= RESCUE_LINK ? 35 : 60;
}

static void draw_disasters(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x8ebc6af09c88c6e3) + 11;
    int count = 2 + (int)draw_below(&x, 3);

    p->disasters = draw_chance(&x, 11) && p->seed > 100 && !p->has_link ? count : 0;
    p->rescue_kinds = 1u << RESCUE_RESTORE;
    for (int i = 0; i < RESCUE_KIND_COUNT; i++)
        if (draw_chance(&x, rescue_percent((enum rescue_kind)i)))
            p->rescue_kinds |= 1u << i;
}

void plan_add_queue(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x589965cc75374cc3) + 12;

    p->has_link = false;
    p->rescue_kinds &= ~(1u << RESCUE_LEVEL_13);
    p->queue_kinds = 1u << QUEUE_PLAIN;
    for (int i = 0; i < QUEUE_KIND_COUNT; i++)
        if (draw_chance(&x, i == QUEUE_GROUPS ? 80 : i < QUEUE_LATEST ? 55 : 30))
            p->queue_kinds |= 1u << i;
}

/* A run with disasters has its own topics, operator and faults. */
bool plan_queue_has(const struct plan *p, enum queue_kind k)
{
    /* After an adoption, a share partition without a state is new, and may start at the end. */
    if (k == QUEUE_LATEST && p->disasters > 0 && p->nodes == 1 &&
        (p->rescue_kinds & 1u << RESCUE_DAMAGE) != 0)
        return false;
    if (k == QUEUE_LATEST && plan_queue_has(p, QUEUE_DEFAULTS))
        return false;
    /* With an upgrade, the defaults change during the run. */
    if (k == QUEUE_DEFAULTS && p->disasters == 0 && (p->workloads & 1u << WORKLOAD_UPGRADE) != 0)
        return false;
    return (p->queue_kinds & 1u << k) != 0 &&
           (p->disasters == 0 || k == QUEUE_PLAIN || k == QUEUE_UNRULY || k == QUEUE_BACKOFF ||
            k == QUEUE_FRAIL_STATE || k == QUEUE_LATEST || k == QUEUE_DEFAULTS);
}

static void draw_queue(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x1d8e4e27c47d124f) + 13;

    if (draw_chance(&x, 30) && p->seed > 100 && !p->has_link &&
        (p->rescue_kinds & 1u << RESCUE_LEVEL_13) == 0)
        plan_add_queue(p);
}

void plan_add_streams(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0xeb44accab455d165) + 14;

    p->has_link = false;
    p->disasters = 0;
    p->streams_kinds = 1u << STREAMS_PLAIN;
    for (int i = 0; i < STREAMS_KIND_COUNT; i++)
        if (draw_chance(&x, i == STREAMS_TOPIC_CHANGES ? 40 : 70))
            p->streams_kinds |= 1u << i;
}

static void draw_streams(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x2d358dccaa6c78a5) + 15;

    if (draw_chance(&x, 32) && p->seed > 100 && !p->has_link && p->disasters == 0)
        plan_add_streams(p);
}

void plan_fit_tiers(struct plan *p)
{
    if (p->tier_kinds == 0)
        return;
    p->has_link = false;
    p->workloads &= ~(1u << WORKLOAD_UPGRADE);
    p->clients[WORKLOAD_UPGRADE] = 0;
    p->rescue_kinds &= ~(1u << RESCUE_LEVEL_13);
}

void plan_add_tiers(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x4b33a62ed433d4a3) + 16;

    p->tier_kinds = 1u << TIER_RUN_PLAIN;
    for (int i = 0; i < TIER_RUN_KIND_COUNT; i++)
        if (draw_chance(&x, i <= TIER_RUN_LATE_WRITES ? 70 : 40))
            p->tier_kinds |= 1u << i;
    plan_fit_tiers(p);
}

/* It takes nothing away from the plan, because a recorded seed may rely on what it has drawn. */
static void draw_tiers(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x4d5a2da51de1aa47) + 17;

    if (draw_chance(&x, 30) && p->seed > 100 && !p->has_link &&
        (p->workloads & 1u << WORKLOAD_UPGRADE) == 0 &&
        (p->rescue_kinds & 1u << RESCUE_LEVEL_13) == 0)
        plan_add_tiers(p);
}

/* As draw_tiers(), it takes no kind away from the plan. */
static void draw_undo_or_moves(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x6c8e9cf570932bd5) + 18;

    if (draw_chance(&x, 35) && p->seed > 100 && (p->faults & 1u << FAULT_BIT_FLIP) == 0 &&
        (p->workloads & 1u << WORKLOAD_UPGRADE) == 0)
        p->extras |= 1u << EXTRA_UNDO;
    else if (draw_below(&x, 100) >= 91 && p->seed > 100 &&
             (p->workloads & 1u << WORKLOAD_UPGRADE) == 0)
        p->extras |= 1u << EXTRA_DIR_MOVES;
}

/* The checks of queues and of restores rely on replicas that stay where they are. */
static void draw_healing(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x3c6ef372fe94f82b) + 19;

    if (draw_chance(&x, 50) && p->seed > 100 && p->queue_kinds == 0 &&
        (p->extras & 1u << EXTRA_UNDO) == 0)
        p->extras |= 1u << EXTRA_HEALING;
}

static void draw_silences(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0xa54ff53a5f1d36f1) + 23;

    if (draw_chance(&x, 25) && p->seed > 40) /* the short runs of other plans keep their timers */
        p->extras |= 1u << EXTRA_SILENCES;
}

/* The other runs opt out on all nodes, so that power failures still lose records. */
static void draw_syncs(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x510e527fade682d1) + 29;

    if (draw_chance(&x, 40))
        p->extras |= 1u << EXTRA_SYNCED;
    else if (draw_chance(&x, 25))
        p->extras |= 1u << EXTRA_MIXED_SYNCS;
}

/* Healing would move the drill's replicas. */
static void draw_acks_one(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x9b05688c2b3e6c1f) + 31;

    if (draw_chance(&x, 20) && p->seed > 100 && (p->extras & 1u << EXTRA_HEALING) == 0)
        p->extras |= 1u << EXTRA_ACKS_ONE;
}

static void draw_journal(struct plan *p)
{
    uint64_t x = p->seed * UINT64_C(0x1f83d9abfb41bd6b) + 38;

    if (draw_chance(&x, 20) && p->seed > 100 && p->nodes == 1)
        p->extras |= 1u << EXTRA_JOURNAL;
}

void plan_draw(struct plan *p, uint64_t seed)
{
    static const int64_t index_bytes[] = {8, 16, 24, 64, 400, 1 << 20};
    static const int64_t intervals[] = {0, 1, 100, 4096};
    static const int64_t segment_ms[] = {200, 1000, 5000, 60000, 86400000};
    static const int64_t checkpoints[] = {100, 1000, 5000, 60000};
    static const int64_t checks[] = {100, 1000, 10000, 300000};
    static const int64_t delays[] = {0, 10, 1000, 60000};
    uint64_t x = seed * UINT64_C(0x2545f4914f6cdd1d) + 1;

    *p = (struct plan){.seed = seed};
    draw_cluster(p);
    draw_kinds(p, &x);
    draw_clients(p, &x);
    p->topics = 1 + (int)draw_below(&x, 3);
    p->partitions = 1 + (int)draw_below(&x, 3);
    p->workers = 1 + (int)draw_below(&x, 4);
    p->value_bytes = draw_chance(&x, 20) ? 3000 : 20 + (int)draw_below(&x, 300);
    p->faults_ns = SIM_S(30) + SIM_MS(draw_below(&x, 5000));
    p->fault_gap_ns = SIM_MS(500 + draw_below(&x, 2500));
    p->think_ns = SIM_MS(40 + draw_below(&x, 160));
    p->segment_index_bytes = draw_of(&x, index_bytes, ARRAY_COUNT(index_bytes));
    p->index_interval_bytes = draw_of(&x, intervals, ARRAY_COUNT(intervals));
    p->segment_ms = draw_of(&x, segment_ms, ARRAY_COUNT(segment_ms));
    p->checkpoint_ms = draw_of(&x, checkpoints, ARRAY_COUNT(checkpoints));
    p->retention_check_ms = draw_of(&x, checks, ARRAY_COUNT(checks));
    p->delete_delay_ms = draw_of(&x, delays, ARRAY_COUNT(delays));
    p->flush_share = draw_chance(&x, 25) ? 1.0 : draw_chance(&x, 25) ? 0 : 0.4;
    draw_later(p);
    draw_latest(p);
    draw_extras(p);
    draw_link(p);
    draw_disasters(p);
    draw_queue(p);
    draw_streams(p);
    draw_tiers(p);
    draw_undo_or_moves(p);
    draw_healing(p);
    draw_silences(p);
    draw_syncs(p);
    draw_acks_one(p);
    draw_journal(p);
}

int32_t plan_first_partitions(const struct plan *p, int topic)
{
    return 1 + topic % p->partitions;
}

/* With an upgrade, the default changes during the run. */
bool plan_syncs_by_default(const struct plan *p)
{
    return (p->extras & 1u << EXTRA_SYNCED) != 0 && !p->has_link && p->disasters == 0 &&
           (p->workloads & 1u << WORKLOAD_UPGRADE) == 0;
}

bool plan_node_opts_out(const struct plan *p, int node)
{
    if ((p->extras & 1u << EXTRA_SYNCED) != 0)
        return false;
    return (p->extras & 1u << EXTRA_MIXED_SYNCS) == 0 || (p->seed + (uint64_t)node) % 2 == 0;
}

/* Before its upgrade, a cluster has neither transactions nor compaction. */
bool plan_has_outages(const struct plan *p, enum extra e)
{
    return p->nodes > 1 && (p->extras & 1u << e) != 0 &&
           (p->workloads & 1u << WORKLOAD_UPGRADE) == 0;
}

/* ---- the nodes ---- */

/* Each write-back makes several stores, and each store may block. In units of 1 KiB, a disk thus
 * writes only about 1 MB a second, which is too little for the long catch-ups of five healing
 * nodes. */
static bool has_real_write_back(const struct plan *p, int node)
{
    if (drills_have_slow_disks(p))
        return drills_have_slow_syncs(p);
    return node % 3 == 0 || (p->nodes == 5 && plan_has_outages(p, EXTRA_HEALING));
}

#define OVERRIDES_MAX 54

struct overrides {
    char text[OVERRIDES_MAX][96];
    const char *v[OVERRIDES_MAX];
    int count;
};

static void override(struct overrides *o, const char *key, const char *value)
{
    CHECK(o->count < OVERRIDES_MAX);
    snprintf(o->text[o->count], sizeof o->text[0], "%s=%s", key, value);
    o->v[o->count] = o->text[o->count];
    o->count++;
}

static void override_number(struct overrides *o, const char *key, int64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%lld", (long long)value);
    override(o, key, text);
}

static void override_cluster(struct overrides *o, const struct plan *p, int node)
{
    char rack[16];

    snprintf(rack, sizeof rack, "r%d", node);
    override(o, "broker.rack", rack);
    if (p->near_readers)
        override(o, "replica.selector.class",
                 "org.apache.kafka.common.replica.RackAwareReplicaSelector");
    override_number(o, "num.replica.fetchers", p->fetchers);
    if (!plan_has_outages(p, EXTRA_SILENCES)) {
        override_number(o, "broker.session.timeout.ms", p->session_ms);
        override_number(o, "broker.heartbeat.interval.ms", p->session_ms / 6);
    }
    override_number(o, "replica.lag.time.max.ms", p->lag_ms);
    override_number(o, "replica.fetch.wait.max.ms", p->fetch_wait_ms);
    override_number(o, "unclean.recovery.wait.ms", p->recovery_wait_ms);
    if (plan_has_outages(p, EXTRA_HEALING)) {
        override_number(o, "cluster.healing.broker.timeout.ms", HEALING_TIMEOUT_MS);
        override_number(o, "cluster.healing.interval.ms", 500);
    }
}

/* What happens by itself only in minutes, hours or days, and so in no run. */
static void override_timers(struct overrides *o)
{
    override_number(o, "leader.imbalance.check.interval.seconds", 2);
    override_number(o, "replica.scrub.interval.ms", 1000);
    override_number(o, "offsets.retention.check.interval.ms", 500);
}

/* A map of 400 bytes holds fewer keys than one batch may have. */
static void override_cleaner(struct overrides *o, const struct plan *p)
{
    static const int64_t backoffs[] = {100, 300, 1000};
    static const int64_t map_bytes[] = {400, 2000, 1 << 20};
    uint64_t x = p->seed * UINT64_C(0x8cb92ba72f3d8dd7) + 7;

    override_number(o, "log.cleaner.backoff.ms", draw_of(&x, backoffs, ARRAY_COUNT(backoffs)));
    override_number(o, "log.cleaner.dedupe.buffer.size",
                    draw_of(&x, map_bytes, ARRAY_COUNT(map_bytes)));
}

/* With observers there are three voters, and one or two nodes more. */
static bool has_observers(const struct plan *p)
{
    return p->nodes > 1 && (p->extras & (1u << EXTRA_OBSERVERS)) != 0;
}

/* Nodes that join by themselves would undo what other plans do with voters and observers, and older
 * software adds no voters. */
static bool has_founder(const struct plan *p)
{
    return p->nodes > 1 && (p->extras & (1u << EXTRA_FOUNDER)) != 0 && !has_observers(p) &&
           (p->workloads & (1u << WORKLOAD_VOTERS | 1u << WORKLOAD_UPGRADE)) == 0;
}

static int count_nodes(const struct plan *p)
{
    return has_observers(p) ? MIN(p->nodes + 1, NODES_MAX) : p->nodes;
}

/* A simulated image has a few kilobytes, so it spans many pieces only if they are tiny. */
static size_t draw_piece_bytes(const struct plan *p)
{
    static const int64_t sizes[] = {23, 64, 64, 200, 0};
    uint64_t x = p->seed * UINT64_C(0xa0761d6478bd642f) + 8;

    return (size_t)draw_of(&x, sizes, ARRAY_COUNT(sizes));
}

/* For the same reason, an entry reaches the apply thread only if the limit is tiny. The nodes
 * differ, so that a follower can be ahead of its leader. */
static int64_t draw_turn_work(const struct plan *p, int node)
{
    static const int64_t limits[] = {1, 30, 60, 0};
    uint64_t x = p->seed * UINT64_C(0xe7037ed1a0b428db) + (uint64_t)node;

    return draw_of(&x, limits, ARRAY_COUNT(limits));
}

static struct machine *make_machine(struct run *r, int node, struct ballots *ballots)
{
    struct overrides *o = xcalloc(1, sizeof *o); /* as long as the machine */
    const struct plan *p = &r->plan;

    override_number(o, "log.flush.offset.checkpoint.interval.ms", p->checkpoint_ms);
    override_number(o, "log.flush.start.offset.checkpoint.interval.ms", p->checkpoint_ms);
    if (plan_node_opts_out(p, node))
        override(o, "log.flush.interval.messages", UNSYNCED);
    override_number(o, "log.retention.check.interval.ms", p->retention_check_ms);
    override_number(o, "group.min.session.timeout.ms", 500);
    override_number(o, "group.initial.rebalance.delay.ms", 200);
    override_number(o, "group.consumer.min.session.timeout.ms", MODERN_SESSION_MS);
    override_number(o, "group.consumer.session.timeout.ms", MODERN_SESSION_MS);
    override_number(o, "group.consumer.min.heartbeat.interval.ms", MODERN_SESSION_MS / 5);
    override_number(o, "group.consumer.heartbeat.interval.ms", MODERN_SESSION_MS / 5);
    override_number(o, "group.consumer.assignment.interval.ms", MODERN_SESSION_MS / 10);
    if (p->queued_bytes > 0)
        override_number(o, "queued.max.request.bytes", p->queued_bytes);
    if (p->nodes > 1)
        override_cluster(o, p, node);
    if (run_has(r, EXTRA_TIMERS))
        override_timers(o);
    else if (run_has(r, EXTRA_ROT))
        override_number(o, "replica.scrub.interval.ms", 1000);
    if ((p->workloads & (1u << WORKLOAD_KEYED)) != 0 || p->queue_kinds != 0)
        override_cleaner(o, p);
    CHECK(o->count + QUEUE_SETTINGS_MAX + STREAMS_SETTINGS_MAX + TIERED_BROKER_SETTINGS_MAX <=
          OVERRIDES_MAX);
    o->count += queue_broker_settings(p, o->v + o->count);
    o->count += streams_broker_settings(p, o->v + o->count);

    struct machine_options options = {
        .number = node,
        .voters = has_observers(p) ? 3 : p->nodes,
        .founder = has_founder(p),
        .workers = p->workers,
        .two_directories = (p->nodes > 1 && (p->faults & (1u << FAULT_DIRECTORY)) != 0) ||
                           dir_moves_are_planned(p),
        .disk_bytes = DISK_BYTES,
        /* With a segment for every batch there are thousands: a slow disk would be busy
         * with them for minutes. */
        .sync_ns_max = p->segment_index_bytes < 64 ? SIM_US(400) : SIM_MS(10),
        .real_write_back = has_real_write_back(p, node),
        .piece_bytes = draw_piece_bytes(p),
        .turn_work = draw_turn_work(p, node),
        .overrides = o->v,
        .ballots = ballots,
        .outdated = (p->workloads & (1u << WORKLOAD_UPGRADE)) != 0 && p->nodes > 1,
    };

    options.override_count = o->count + tiered_equip(r->tiered, &options, o->v + o->count);
    return machine_new(r->sim, &options);
}

static void make_machines(struct run *r)
{
    struct ballots *ballots = ballots_new();

    r->node_count = count_nodes(&r->plan);
    for (int i = 0; i < r->node_count; i++)
        r->machines[i] = make_machine(r, i + 1, ballots);
}

struct machine *run_machine(const struct run *r, int node)
{
    CHECK(node >= 1 && node <= r->node_count);
    return r->machines[node - 1];
}

struct image *run_image(const struct run *r, int node)
{
    const struct machine *m = run_machine(r, node);

    if (machine_node(m) == NULL || !machine_is_ready(m) || !machine_is_quiet(m))
        return NULL;
    return image_slot_acquire(&machine_node(m)->images);
}

struct image *run_newest_image(const struct run *r)
{
    struct image *newest = NULL;

    for (int node = 1; node <= r->node_count; node++) {
        struct image *image = machine_image(run_machine(r, node)), *older = image;

        if (image != NULL && (newest == NULL || image_index(image) > image_index(newest))) {
            older = newest;
            newest = image;
        }
        if (older != NULL)
            image_unref(older);
    }
    return newest;
}

/* ---- clients ---- */

struct client_start {
    struct run *run;
    struct client client;
    void (*work)(struct client *c);
};

static void run_client(void *arg)
{
    struct client_start *s = arg;

    s->work(&s->client);
    client_deinit(&s->client);
    s->run->clients_running--;
    s->run->clients_mask &= ~(UINT64_C(1) << (s->client.number - CLIENT_MACHINE_FIRST));
}

static enum client_age draw_age(struct run *r, enum workload w)
{
    /* Who makes topics must be new enough to learn their ids, or those of voters' directories;
     * static members to say who they are. */
    if (w == WORKLOAD_TOPICS || w == WORKLOAD_VOTERS || w == WORKLOAD_STATIC ||
        w == WORKLOAD_KEYED || w == WORKLOAD_TRANSACTIONS)
        return CLIENT_NEWEST;
    return (enum client_age)sim_below(r->sim, DICE_CLIENTS, 3);
}

static void start_named(struct run *r, const char *name, enum client_age age,
                        void (*work)(struct client *c))
{
    struct client_start *s = xcalloc(1, sizeof *s);
    struct process *p = process_new(r->sim, r->next_client++, name);
    char what[80];

    s->run = r;
    s->work = work;
    client_init(&s->client, r, p, age);
    r->clients_running++;
    r->clients_mask |= UINT64_C(1) << (s->client.number - CLIENT_MACHINE_FIRST);
    snprintf(what, sizeof what, "client: %s", name);
    sim_count(r->sim, what);
    (void)fiber_spawn(p, "client", run_client, s);
}

static void start_client(struct run *r, enum workload w, void (*work)(struct client *c))
{
    start_named(r, workload_name(w), draw_age(r, w), work);
}

static void start_tier_clients(struct run *r)
{
    start_named(r, "reader of the bucket", CLIENT_NEWEST, tiered_consumer);
    start_named(r, "operator of the bucket", CLIENT_NEWEST, tiered_operator);
    if (tiered_has(r->tiered, TIER_RUN_LOANS))
        start_named(r, "restorer of the bucket", CLIENT_NEWEST, tiered_restorer);
    if (tiered_has(r->tiered, TIER_RUN_TRIMMING) && !run_has_workload(r, WORKLOAD_DELETER))
        start_client(r, WORKLOAD_DELETER, workload_deleter);
}

static bool of_clusters(int w)
{
    return (w >= WORKLOAD_LATER && w < WORKLOAD_GROUP) || w == WORKLOAD_ELECTIONS;
}

/* `kinds`: bits by workload. */
static void start_clients(struct run *r, uint32_t kinds)
{
    static void (*const works[])(struct client * c) = {
        [WORKLOAD_IDEMPOTENT] = workload_idempotent,
        [WORKLOAD_PLAIN] = workload_plain,
        [WORKLOAD_CONSUMER] = workload_consumer,
        [WORKLOAD_LOOKUP] = workload_lookup,
        [WORKLOAD_DELETER] = workload_deleter,
        [WORKLOAD_TOPICS] = workload_topics,
        [WORKLOAD_PARTITIONS] = workload_partitions,
        [WORKLOAD_CONFIGS] = workload_configs,
        [WORKLOAD_POLLER] = workload_poller,
        [WORKLOAD_HOSTILE] = workload_hostile,
        [WORKLOAD_REASSIGNMENTS] = workload_reassignments,
        [WORKLOAD_VOTERS] = workload_voters,
        [WORKLOAD_UPGRADE] = workload_upgrade,
        [WORKLOAD_GROUP] = workload_group,
        [WORKLOAD_ELECTIONS] = workload_elections,
        [WORKLOAD_GROUP_ADMIN] = workload_group_admin,
        [WORKLOAD_STATIC] = workload_static,
        [WORKLOAD_KEYED] = keyed_writer,
        [WORKLOAD_TRANSACTIONS] = workload_transactions,
        [WORKLOAD_SCHEMAS] = workload_schemas,
    };

    for (int w = 0; w < WORKLOAD_COUNT; w++)
        for (int i = 0; i < r->plan.clients[w] && (r->node_count > 1 || !of_clusters(w)); i++)
            if ((kinds & 1u << w) != 0)
                start_client(r, (enum workload)w, works[w]);
    if (r->keyed != NULL && (kinds & 1u << WORKLOAD_KEYED) != 0) {
        start_client(r, WORKLOAD_KEYED, keyed_reader);
        start_client(r, WORKLOAD_KEYED, keyed_operator);
    }
    if (r->txns != NULL && (kinds & 1u << WORKLOAD_TRANSACTIONS) != 0)
        start_client(r, WORKLOAD_TRANSACTIONS, workload_committed_reader);
    if (r->schemas != NULL && (kinds & 1u << WORKLOAD_SCHEMAS) != 0)
        start_client(r, WORKLOAD_SCHEMAS, workload_schemas_at_stops);
}

bool run_was_quiet(const struct run *r, uint64_t since_ns)
{
    /* For one connection, a cut lasts until the bytes that it has held arrive. */
    return r->disturbed_ns != UINT64_MAX && since_ns > r->disturbed_ns + CALM_NS &&
           since_ns > net_resent_ns(sim_net(r->sim));
}

bool run_has(const struct run *r, enum extra e)
{
    return r->node_count > 1 && (r->plan.extras & (1u << e)) != 0;
}

bool run_has_workload(const struct run *r, enum workload w)
{
    return (r->plan.workloads & (1u << w)) != 0;
}

/* ---- the phases ---- */

static void make_topics(struct run *r, struct client *c)
{
    for (int i = 0; i < r->plan.topics; i++) {
        char name[ORACLE_TOPIC_NAME_SIZE];

        snprintf(name, sizeof name, "t%d", i);
        (void)workload_create_topic(c, name, plan_first_partitions(&r->plan, i));
    }
    if ((r->plan.workloads & (1u << WORKLOAD_KEYED)) != 0)
        keyed_begin(c);
    if (r->txns != NULL)
        txn_begin(c);
}

/* Starts the clients. Those that change the cluster wait until the single outages are over. */
static void start_work(struct run *r, struct client *c)
{
    const uint32_t operators =
        1u << WORKLOAD_CONFIGS | 1u << WORKLOAD_REASSIGNMENTS | 1u << WORKLOAD_VOTERS;
    bool has_drills = plan_has_outages(&r->plan, EXTRA_DRILLS);
    bool has_strikes = plan_has_outages(&r->plan, EXTRA_RETIREMENT) && r->txns != NULL;
    bool has_sick_disks = plan_has_outages(&r->plan, EXTRA_SICK_DISKS);
    bool has_failed_dir = plan_has_outages(&r->plan, EXTRA_DIR_MOVES);
    bool has_healing = plan_has_outages(&r->plan, EXTRA_HEALING);
    uint32_t later = has_healing || has_failed_dir || has_sick_disks || has_drills || has_strikes
                         ? operators
                         : 0;

    if (plan_has_outages(&r->plan, EXTRA_SILENCES))
        drills_run_silences(r);
    if (plan_has_outages(&r->plan, EXTRA_ROT) && r->tiered == NULL)
        rot_run(c);
    if (plan_has_outages(&r->plan, EXTRA_ACKS_ONE) && r->tiered == NULL)
        acks_one_run(c);
    if (plan_has_outages(&r->plan, EXTRA_AGING))
        aging_run(c);
    if ((r->plan.extras & 1u << EXTRA_JOURNAL) != 0 && r->node_count == 1 && r->tiered == NULL)
        journal_drill_run(c);
    if ((r->plan.extras & 1u << EXTRA_UNDO) != 0)
        undo_begin(c);
    if (plan_has_outages(&r->plan, EXTRA_TOMBSTONE) && r->keyed != NULL)
        keyed_miss_tombstones(c);
    if (r->tiered != NULL && tiered_has(r->tiered, TIER_RUN_CLAIMS))
        tiered_claim_in_wrong_order(c);
    if (r->tiered != NULL && tiered_has(r->tiered, TIER_RUN_UNCLEAN) && r->node_count > 1)
        tiered_elect_stale_replicas(c);
    if (r->plan.queue_kinds != 0)
        queue_run_begin(c);
    if (r->plan.streams_kinds != 0)
        streams_begin(c);
    client_close(c);
    start_clients(r, ~later);
    if (has_strikes)
        retirement_strike_leaders(r);
    if (has_drills)
        drills_run(r);
    if (has_sick_disks)
        sick_disks_run(r);
    if (has_failed_dir) {
        dir_moves_stall_start(r);
        dir_moves_fail_directory(r);
    }
    for (int i = 0; dir_moves_are_planned(&r->plan) && i < 2; i++)
        start_named(r, "operator who moves replicas between disks", CLIENT_NEWEST,
                    dir_moves_operator);
    if (has_healing)
        self_healing_begin(r);
    start_clients(r, later);
    for (int i = 0; r->undo != NULL && i < UNDO_OPERATORS; i++)
        start_named(r, "operator who deletes and restores", CLIENT_NEWEST, undo_operator);
    if (r->tiered != NULL) {
        start_tier_clients(r);
        tiered_allow_faults(r->tiered, true);
    }
}

static void wait_for_clients(struct run *r)
{
    uint64_t deadline = sim_now(r->sim) + CONVERGE_NS;

    while (r->clients_running > 0) {
        if (sim_now(r->sim) >= deadline)
            sim_violation(r->sim, "H48o",
                          "%d clients, the first of them c%d, do not end, %llu s after all faults "
                          "did",
                          r->clients_running,
                          CLIENT_MACHINE_FIRST + __builtin_ctzll(r->clients_mask | 1ull << 63),
                          (unsigned long long)(CONVERGE_NS / SIM_S(1)));
        fiber_sleep(r->sim, SIM_MS(20));
    }
}

bool run_can_serve(const struct run *r, int topic, int32_t partition)
{
    return !excused(r->sim, EXCUSE_DAMAGED_PARTITION,
                    oracle_is_damaged(r->oracle, topic, partition)) &&
           (r->watch == NULL || watch_serves_without(r->watch, topic, partition, 0));
}

static void read_everything(struct run *r, struct client *c)
{
    struct oracle *o = r->oracle;

    oracle_final_begin(o);
    for (int t = 0; t < oracle_topic_count(o); t++) {
        if (!oracle_is_shared(o, t))
            continue;
        for (int32_t i = 0; i < oracle_topic_partitions(o, t); i++) {
            uint64_t patience = run_can_serve(r, t, i) ? CONVERGE_NS : SIM_S(1);

            if (patience < CONVERGE_NS)
                oracle_need_not_be_read(o, t, i);
            (void)client_read_whole(c, t, i, sim_now(r->sim) + patience);
            if (r->node_count > 1 && !oracle_is_damaged(o, t, i))
                client_compare_replicas(c, t, i, sim_now(r->sim) + CONVERGE_NS);
        }
    }
}

static void await_cluster(struct run *r, bool (*is_so)(struct watch *w), uint64_t within_ns)
{
    uint64_t deadline = sim_now(r->sim) + within_ns;

    while (!is_so(r->watch)) {
        if (sim_now(r->sim) >= deadline)
            sim_violation(r->sim, "H48o", "in peace for %llu s, and still: %s",
                          (unsigned long long)(within_ns / SIM_S(1)), watch_complaint(r->watch));
        fiber_sleep(r->sim, SIM_MS(50));
    }
}

/* Each partition that can do without the node `down` (0: none is) takes a batch. */
static void write_everywhere(struct run *r, struct client *c, int down)
{
    struct oracle *o = r->oracle;
    /* Who is silent leads, and is waited for, until its session ends. */
    uint64_t within_ns = SERVE_NS + (down != 0 ? SIM_MS(r->plan.session_ms) : 0);

    if (down != 0) { /* A request on an old connection to a silent node would use up that time. */
        client_turn_to(c, down);
        client_close(c);
    }
    for (int t = 0; t < oracle_topic_count(o); t++) {
        if (!oracle_is_shared(o, t))
            continue;
        for (int32_t i = 0; i < oracle_topic_partitions(o, t); i++) {
            int code;

            if (!run_can_serve(r, t, i) ||
                (down != 0 && !watch_serves_without(r->watch, t, i, down)))
                continue;
            sim_checked(r->sim, "H48o");
            code = client_write_one(c, t, i, sim_now(r->sim) + within_ns);
            if (code != ERR_NONE)
                sim_violation(r->sim, "H48o",
                              "%s-%d takes no batch within %llu s: %s (node %d is down; 0: none)",
                              oracle_topic_name(o, t), i,
                              (unsigned long long)(within_ns / SIM_S(1)), err_name((enum err)code),
                              down);
        }
    }
}

static void serve_without_one(struct run *r, struct client *c)
{
    int nodes = r->node_count, node = 1 + (int)sim_below(r->sim, DICE_FAULTS, (uint64_t)nodes);

    for (int i = 0; i < nodes && !watch_can_spare(r->watch, node); i++)
        node = node % nodes + 1;
    if (!watch_can_spare(r->watch, node))
        return; /* voters were removed: the quorum needs each that is left */
    faults_take_down(r->faults, node);
    c->shunned = node;
    write_everywhere(r, c, node);
    c->shunned = 0;
    faults_bring_back(r->faults, node);
    await_cluster(r, watch_is_whole, CONVERGE_NS);
    sim_count(r->sim, "written with one node down");
}

/* In peace, the default wait must be enough for the others to reach the empty machine. */
static void replace_founder(struct run *r)
{
    await_cluster(r, watch_all_vote, CONVERGE_NS);
    machine_set_founding_wait(run_machine(r, 1), -1);
    faults_replace(r->faults, 1);
    await_cluster(r, watch_all_vote, CONVERGE_NS);
    sim_count(r->sim, "founder replaced");
}

/* After healing: nobody is left behind, and the cluster serves. */
static void serve(struct run *r, struct client *c)
{
    if (r->watch != NULL) {
        await_cluster(r, watch_is_whole, CONVERGE_NS);
        if (has_founder(&r->plan))
            replace_founder(r);
        if (run_has(r, EXTRA_COPIES))
            copies_try_twin(r);
        if (run_has(r, EXTRA_ONE_DOWN))
            serve_without_one(r, c);
        if (r->keyed != NULL) {
            keyed_leave_one_behind(c);
            await_cluster(r, watch_is_whole, CONVERGE_NS);
        }
    }
    if (r->streams != NULL)
        streams_audit(r->streams);
    if (r->queue != NULL)
        queue_audit(r->queue);
    if (r->txns != NULL) {
        txn_await_all_ended(c);
        watch_await_markers_retired(r);
    }
    if (r->undo != NULL)
        undo_audit(c);
    if (r->tiered != NULL)
        tiered_settle(c);
    write_everywhere(r, c, 0);
    if (r->watch != NULL)
        await_cluster(r, watch_is_level, SERVE_NS);
    if (r->tiered != NULL)
        tiered_audit(c);
}

static void drive(void *arg)
{
    struct run *r = arg;
    struct client c;
    uint64_t end;

    client_init(&c, r, r->driver, CLIENT_NEWEST);
    faults_start(r->faults);
    if (r->node_count > 1) {
        r->watch = watch_begin(r);
        r->availability = availability_begin(r);
    }
    if (has_founder(&r->plan)) {
        await_cluster(r, watch_all_vote, CONVERGE_NS);
        /* Faults can keep the others away for any time, and then no default is long enough. */
        machine_set_founding_wait(run_machine(r, 1), INT32_MAX);
    }
    if (r->tiered != NULL)
        tiered_begin(r->tiered, r->driver);
    make_topics(r, &c);
    start_work(r, &c);
    faults_begin(r->faults, sim_now(r->sim) + r->plan.faults_ns);
    if (run_has(r, EXTRA_COPIES))
        copies_begin(r, sim_now(r->sim) + r->plan.faults_ns);
    while (!faults_are_over(r->faults))
        fiber_sleep(r->sim, SIM_MS(20));
    end = sim_now(r->sim);
    sim_trace(r->sim, "healing");
    if (r->streams != NULL)
        streams_calm(r->streams);
    if (r->tiered != NULL)
        tiered_allow_faults(r->tiered, false);
    faults_heal(r->faults);
    fiber_sleep(r->sim, run_has(r, EXTRA_PEACE) ? LONG_PEACE_NS : PEACE_NS);
    /* Where most of the time was an outage the clients get some more. */
    while (r->operations < OPERATIONS_LEAST && sim_now(r->sim) < end + MORE_WORK_NS)
        fiber_sleep(r->sim, SIM_MS(100));
    r->stopping = true;
    sim_trace(r->sim, "clients finish");
    wait_for_clients(r);
    if (plan_has_outages(&r->plan, EXTRA_HEALING))
        self_healing_settle(r);
    sim_trace(r->sim, "last writes");
    serve(r, &c);
    sim_trace(r->sim, "last read");
    read_everything(r, &c);
    keyed_finish(&c);
    if (r->txns != NULL)
        txn_read_everything(&c);
    if (r->schemas != NULL)
        schemas_finish(&c);
    if (r->watch != NULL)
        watch_compare_producers(r->watch);
    client_deinit(&c);
    r->shutting_down = true;
    faults_stop(r->faults);
    rot_check_torn_writes(r);
    oracle_finish(r->oracle);
    sim_stop(r->sim);
}

void run_seed(struct run *r, const struct plan *p, const struct sim_options *o)
{
    *r = (struct run){
        .plan = *p,
        .sim = sim_new(o),
        .next_client = CLIENT_MACHINE_FIRST,
        .disturbed_ns = 0,
    };
    demotions_observe(r->sim);
    healing_rules_observe(r);
    rewinds_observe(r->sim);
    group_positions_observe(r->sim);
    if (p->disasters > 0) {
        rescue_run(r);
        return;
    }
    if (p->has_link) {
        sites_run(r);
        return;
    }
    if ((p->extras & 1u << EXTRA_UNDO) != 0)
        undo_adapt_plan(&r->plan);
    if ((p->extras & 1u << EXTRA_AGING) != 0)
        aging_adapt_plan(&r->plan);
    drills_adapt_plan(&r->plan);
    (void)net_new(r->sim);
    drills_prepare_network(r);
    r->oracle = oracle_new(r->sim, count_nodes(p));
    if (!run_has_workload(r, WORKLOAD_UPGRADE))
        oracle_count_from_arrival(r->oracle);
    if (p->tier_kinds != 0)
        r->tiered = tiered_new(r);
    make_machines(r);
    if (has_observers(p))
        sim_count(r->sim, "observers from the start");
    r->groups = group_oracle_new(r->sim, run_has(r, EXTRA_TIMERS));
    if (run_has_workload(r, WORKLOAD_TRANSACTIONS))
        r->txns = txn_oracle_new(r->sim, r->oracle, r->groups);
    if (run_has_workload(r, WORKLOAD_SCHEMAS))
        r->schemas = schema_history_new(r->sim, r->node_count);
    r->faults = faults_new(r);
    r->driver = process_new(r->sim, DRIVER_MACHINE, "driver");
    (void)fiber_spawn(r->driver, "driver", drive, r);
    sim_run(r->sim, SIM_S(600));
    if (!r->stopping || r->clients_running > 0)
        sim_violation(r->sim, "H48o", "the run is not over after 600 virtual seconds");
    if (r->operations < OPERATIONS_LEAST)
        sim_count(r->sim, TOO_FEW_OPERATIONS);
}
