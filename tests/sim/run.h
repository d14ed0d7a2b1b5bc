/* tests/sim/run.h -- one seed's run: what it draws, its nodes, its clients, its phases.
 *
 *   start    the nodes boot, the first topics are made
 *   outages  in some runs one node at a time fails, and the cluster must recover in time
 *   faults   >= 30 virtual seconds of clients, while faults.c does its worst
 *   heal     faults end, nodes are started once more, clients finish what they were at
 *   serve    each partition takes a batch, in some runs first with one node down
 *   read     everything is read from start to end, the nodes are stopped
 *
 * Swarm testing: the seed draws which kinds of clients and faults there are at all, so that what
 * one kind hides another run shows.
 */
#ifndef FLUXMQ_TESTS_SIM_RUN_H
#define FLUXMQ_TESTS_SIM_RUN_H

#include "tests/sim/world/machine.h"
#include "tests/sim/checkers/oracle.h"
#include "tests/sim/world/sim.h"

/* What is counted of a run that is too small to count as a seed. */
#define TOO_FEW_FAULTS     "fewer than 5 faults"
#define TOO_FEW_OPERATIONS "fewer than 300 operations"

#define WORKLOADS(X)                                                                               \
    X(IDEMPOTENT, "idempotent producer")                                                           \
    X(PLAIN, "plain producer")                                                                     \
    X(CONSUMER, "consumer")                                                                        \
    X(LOOKUP, "offset lookups")                                                                    \
    X(DELETER, "DeleteRecords")                                                                    \
    X(TOPICS, "topics made and deleted")                                                           \
    X(PARTITIONS, "CreatePartitions")                                                              \
    X(CONFIGS, "config changes")                                                                   \
    X(POLLER, "metadata poller")                                                                   \
    X(HOSTILE, "hostile client")                                                                   \
    X(REASSIGNMENTS, "reassignments") /* from here on with several nodes only */                   \
    X(VOTERS, "voters that come and go")                                                           \
    X(UPGRADE, "upgrade of older software")                                                        \
    X(GROUP, "members of groups")                  /* from here on with any number of nodes */     \
    X(ELECTIONS, "elections of preferred leaders") /* with several nodes only */                   \
    X(GROUP_ADMIN, "groups deleted")                                                               \
    X(STATIC, "static members of groups")                                                          \
    X(KEYED, "keys and tombstones in a compacted topic")                                           \
    X(TRANSACTIONS, "transactions")                                                                \
    X(SCHEMAS, "schema registry")

enum workload {
#define WORKLOAD_ENUM_(name, text) WORKLOAD_##name,
    WORKLOADS(WORKLOAD_ENUM_)
#undef WORKLOAD_ENUM_
        WORKLOAD_COUNT,
    WORKLOAD_LATER = WORKLOAD_REASSIGNMENTS, /* see plan_draw() */
    WORKLOAD_LATEST = WORKLOAD_ELECTIONS     /* as those, and drawn after them */
};
const char *workload_name(enum workload w);

#define FAULTS(X)                                                                                  \
    X(KILL, "kill -9")                                                                             \
    X(STOP, "clean stop")                                                                          \
    X(POWER, "power failure")                                                                      \
    X(POWER_AGAIN, "power failure in recovery")                                                    \
    X(PAUSE, "pause")                                                                              \
    X(DISK_FULL, "disk full")                                                                      \
    X(WRITE_EIO, "EIO on write")                                                                   \
    X(READ_EIO, "EIO on read")                                                                     \
    X(SYNC_EIO, "EIO on fsync")                                                                    \
    X(DISK_SLOW, "slow disk")                                                                      \
    X(DISK_STALL, "stalled disk")                                                                  \
    X(CLOCK_SKEW, "skewed clock")                                                                  \
    X(CLOCK_JUMP, "clock jumps by hours")                                                          \
    X(CUT_SHORT, "short network cut")                                                              \
    X(CUT_LONG, "long network cut")                                                                \
    X(RESETS, "connection resets")                                                                 \
    X(REFUSALS, "connections refused")                                                             \
    X(LINK_SLOW, "slow links")                                                                     \
    X(BIT_FLIP, "bit flip at rest")                                                                \
    X(NODE_CUT, "nodes cut from each other") /* from here on with several nodes only */            \
    X(NODE_SLOW, "slow links between nodes")                                                       \
    X(TOGETHER, "several nodes at once")                                                           \
    X(ROLLING, "rolling restart")                                                                  \
    X(POWER_TWICE, "power failure right after a return")                                           \
    X(SNAPSHOTS, "metadata log kept short")                                                        \
    X(WIPE, "machine replaced by an empty one")                                                    \
    X(DIRECTORY, "one of two log directories lost") /* where it is drawn each node has two */      \
    X(NAME_EIO, "EIO on names")                     /* from here on with any number of nodes */    \
    X(DESCRIPTORS, "too many open files")                                                          \
    X(RECORDS_FILL, "records fill a small disk")

enum fault_kind {
#define FAULT_ENUM_(name, text) FAULT_##name,
    FAULTS(FAULT_ENUM_)
#undef FAULT_ENUM_
        FAULT_COUNT,
    FAULT_ALONE_COUNT = FAULT_NODE_CUT, /* of one node */
    FAULT_LATER = FAULT_SNAPSHOTS,
    FAULT_LATEST = FAULT_DIRECTORY, /* see plan_draw() */
    FAULT_ANYWHERE = FAULT_NAME_EIO
};
const char *fault_name(enum fault_kind f);

/* What some of the seeds have besides. */
#define EXTRAS(X)                                                                                  \
    X(ONE_DOWN, "the end with one node down") /* with several nodes only, as all of these */       \
    X(PEACE, "a long peace")                                                                       \
    X(TIMERS, "short timers")                                                                      \
    X(OBSERVERS, "nodes that do not vote")                                                         \
    X(UNCLEAN, "unclean elections allowed for some topics")                                        \
    X(BESIDE, "faults beside a replacement")                                                       \
    X(SLOW_READERS, "consumers that leave answers unread")                                         \
    X(WAVERING, "min.insync.replicas that wavers")                                                 \
    X(FOUNDER, "a cluster that node 1 founds alone, and whose founder is replaced")                \
    X(COPIES, "copies of nodes that start beside the cluster")                                     \
    X(DRILLS, "one outage at a time, under steady commits")                                        \
    X(SLOW_DISKS, "slow disks during the drills")                                                  \
    X(RETIREMENT, "outages of a leader as it retires a marker")                                    \
    X(TOMBSTONE, "outages of a replica around a tombstone's removal")                              \
    X(BANDWIDTH, "slow disks that lack bandwidth")                                                 \
    X(SICK_DISKS, "stalled, relapsing and slow directories")                                       \
    X(UNDO, "deletions, purges and restores") /* with any number of nodes */                       \
    X(ROT, "damage in all copies of a partition")                                                  \
    X(DIR_MOVES, "moves between log directories") /* with any number of nodes */                   \
    X(HEALING, "cluster.healing=on")                                                               \
    X(SILENCES, "default timers, with lost and with late nodes")                                   \
    X(SYNCED, "the default of flush.messages") /* with any number of nodes */                      \
    X(MIXED_SYNCS, "only some nodes that opt out of synced writes")                                \
    X(ACKS_ONE, "acks=1 during failures, handovers and stalls")                                    \
    X(JOURNAL, "a drill of the journal")             /* with one node only */                      \
    X(AGING, "old timestamps, a move and a restart") /* only if the plan names it */

enum extra {
#define EXTRA_ENUM_(name, text) EXTRA_##name,
    EXTRAS(EXTRA_ENUM_)
#undef EXTRA_ENUM_
        EXTRA_COUNT
};
const char *extra_name(enum extra e);

/* What a run of two linked clusters may have (tests/sim/links/sites.h). */
#define LINK_KINDS(X)                                                                              \
    X(WRITERS, "idempotent producers")                                                             \
    X(TRANSACTIONS, "transactional producers")                                                     \
    X(KEYED, "a compacted topic")                                                                  \
    X(APPLICATION, "a read-process-write application")                                             \
    X(TRIMMING, "DeleteRecords and retention")                                                     \
    X(GROWTH, "new partitions, topics and configs")                                                \
    X(PAUSES, "pauses")                                                                            \
    X(PROMOTE, "promotions")                                                                       \
    X(FORGOTTEN, "a forgotten producer")                                                           \
    X(FAILOVER, "failovers")                                                                       \
    X(REVERSE, "reversals")                                                                        \
    X(OUTAGES, "long outages of the link")                                                         \
    X(SOURCE_LOSS, "a source that loses records")                                                  \
    X(RECREATE, "a recreated topic")                                                               \
    X(LOCAL_COMMITS, "commits on both sides")                                                      \
    X(STRAY, "writes to mirrors")                                                                  \
    X(MIRROR_LOSS, "mirrors that lose records")

enum link_kind {
#define LINK_KIND_ENUM_(name, text) WITH_##name,
    LINK_KINDS(LINK_KIND_ENUM_)
#undef LINK_KIND_ENUM_
        LINK_KIND_COUNT
};
const char *link_kind_name(enum link_kind k);

/* What a run with disasters and an operator may have (tests/sim/recovery/rescue.h). */
#define RESCUE_KINDS(X)                                                                            \
    X(RESTORE, "restores of a backup")                                                             \
    X(SOLE_VOTER, "repairs with --sole-voter")                                                     \
    X(DAMAGE, "a damaged or missing metadata log")                                                 \
    X(BLACKOUT, "power failures of several nodes")                                                 \
    X(ELECTION, "unclean elections")                                                               \
    X(LOST_DISKS, "lost disks") /* the last disaster */                                            \
    X(MOVES, "moved partitions")                                                                   \
    X(GROWTH, "new topics and partitions")                                                         \
    X(TRANSACTIONS, "transactional producers")                                                     \
    X(KEYED, "a compacted topic")                                                                  \
    X(SCHEMAS, "schemas")                                                                          \
    X(LINK, "a link from a second cluster")                                                        \
    X(LATE_NODES, "nodes that return late")                                                        \
    X(INTERRUPTIONS, "interrupted recoveries")                                                     \
    X(NAME_SERVER, "a failing name server")                                                        \
    X(QUOTAS, "used-up disk quotas")                                                               \
    X(RECREATE, "a topic that is deleted and created again")                                       \
    X(LEVEL_13, "fluxmq.version 13")                                                               \
    X(GROUPS, "consumer groups")

enum rescue_kind {
#define RESCUE_KIND_ENUM_(name, text) RESCUE_##name,
    RESCUE_KINDS(RESCUE_KIND_ENUM_)
#undef RESCUE_KIND_ENUM_
        RESCUE_KIND_COUNT,
    RESCUE_DISASTER_COUNT = RESCUE_MOVES
};
const char *rescue_kind_name(enum rescue_kind k);

/* What a run with a share group may have (tests/sim/queue/queue.h). */
#define QUEUE_KINDS(X)                                                                             \
    X(PLAIN, "a share group")                                                                      \
    X(KEYED, "a compacted queue")                                                                  \
    X(TRANSACTIONS, "a transactional queue")                                                       \
    X(TRIMMING, "DeleteRecords in a queue")                                                        \
    X(GROWTH, "a partition added to a queue")                                                      \
    X(RESETS, "resets of a share group")                                                           \
    X(DEAD_LETTERS, "dead letters")                                                                \
    X(UNRULY, "unruly members")                                                                    \
    X(LATEST, "a share group that starts at the end")                                              \
    X(BACKOFF, "delayed retries")                                                                  \
    X(OUTAGES, "outages of leader, store and coordinator")                                         \
    X(UNCLEAN, "an unclean election in a queue")                                                   \
    X(FRAIL_STATE, "a state topic with one replica")                                               \
    X(BLACKOUT, "a failure of all nodes after a confirmation")                                     \
    X(GROUPS, "consumer groups on the queue's topics")                                             \
    X(JOBS, "a second share group with slow jobs")                                                 \
    X(SEESAW, "many unclean elections in a queue")                                                 \
    X(DEFAULTS, "a share group with the default configs")

enum queue_kind {
#define QUEUE_KIND_ENUM_(name, text) QUEUE_##name,
    QUEUE_KINDS(QUEUE_KIND_ENUM_)
#undef QUEUE_KIND_ENUM_
        QUEUE_KIND_COUNT
};
const char *queue_kind_name(enum queue_kind k);
#define QUEUE_RUN "queue: share group" /* is counted once in each such run */

/* What a run with a streams group may have (tests/sim/streams/streams.h). */
#define STREAMS_KINDS(X)                                                                           \
    X(PLAIN, "a streams group")                                                                    \
    X(STANDBYS, "standby tasks")                                                                   \
    X(STATIC, "static stream threads")                                                             \
    X(UNRULY, "unruly stream threads")                                                             \
    X(TOPIC_CHANGES, "changes of a topology's topics")                                             \
    X(TAGS, "client tags")

enum streams_kind {
#define STREAMS_KIND_ENUM_(name, text) STREAMS_##name,
    STREAMS_KINDS(STREAMS_KIND_ENUM_)
#undef STREAMS_KIND_ENUM_
        STREAMS_KIND_COUNT
};
const char *streams_kind_name(enum streams_kind k);
#define STREAMS_RUN "streams: group" /* is counted once in each such run */

/* What a run with tiered topics may have (tests/sim/tier/tiered.h). */
#define TIER_RUN_KINDS(X)                                                                          \
    X(PLAIN, "tiered topics")                                                                      \
    X(STORE_FAULTS, "faults of the store")                                                         \
    X(LATE_WRITES, "writes that complete late")                                                    \
    X(TRIMMING, "DeleteRecords and retention of tiered topics")                                    \
    X(PAUSES, "pauses of the copying")                                                             \
    X(SWITCHES, "tiering that ends and begins")                                                    \
    X(RESTORES, "restores of deleted topics")                                                      \
    X(UNCLEAN, "unclean elections of a tiered partition")                                          \
    X(CLAIMS, "claims of the prefix")                                                              \
    X(COPIES, "a backup that is restored beside the cluster")                                      \
    X(LOANS, "restores that only read")

enum tier_run_kind {
#define TIER_RUN_KIND_ENUM_(name, text) TIER_RUN_##name,
    TIER_RUN_KINDS(TIER_RUN_KIND_ENUM_)
#undef TIER_RUN_KIND_ENUM_
        TIER_RUN_KIND_COUNT
};
const char *tier_run_kind_name(enum tier_run_kind k);
#define TIER_RUN "tier: store" /* is counted once in each such run */

#define SCHEMA_CLIENTS 4

#define UNSYNCED "9223372036854775807" /* the value of flush.messages that opts out */

#define NODES_MAX ORACLE_NODES_MAX
/* group.consumer.session.timeout.ms: the node says how long members of such groups may be silent.
 */
#define MODERN_SESSION_MS 2500

/* What a seed draws; the shrinker takes parts of it away. */
struct plan {
    uint64_t seed;
    int nodes;                          /* 1, 3 or 5, all of them voters but for OBSERVERS */
    uint32_t workloads, faults, extras; /* bits */
    int clients[WORKLOAD_COUNT];
    int topics, partitions, workers;
    int value_bytes;       /* typical */
    uint64_t faults_ns;    /* how long the faults last */
    uint64_t fault_gap_ns; /* typically between two of them */
    uint64_t think_ns;     /* typically between two operations of a client */
    int64_t segment_index_bytes, index_interval_bytes, segment_ms;
    int64_t checkpoint_ms, retention_check_ms, delete_delay_ms;
    double flush_share;   /* of the topics: flush.messages=1 */
    int64_t queued_bytes; /* queued.max.request.bytes, 0: plenty */
    /* with several nodes */
    int fetchers;
    int64_t session_ms, lag_ms, fetch_wait_ms, recovery_wait_ms;
    bool min_isr_moves; /* min.insync.replicas is lowered where too few are in sync */
    bool near_readers;  /* followers serve consumers of their rack (KIP-392) */
    /* With a link, `link_kinds` replaces the workloads and the extras. */
    bool has_link;
    uint32_t link_kinds;
    /* With disasters, `rescue_kinds` replaces the workloads, the faults, the extras and the link.
     */
    int disasters;
    uint32_t rescue_kinds;
    uint32_t queue_kinds;   /* 0: the run has no share group */
    uint32_t streams_kinds; /* 0: it has no streams group; ignored with a link or disasters */
    uint32_t tier_kinds;    /* 0: the nodes have no object store */
};
/* The kinds from WORKLOAD_LATER and FAULT_LATER on are drawn apart, so that what older seeds and
 * plans do stays as it was: a plan that is written down has only those of them that it names. So it
 * is with all extras. */
void plan_draw(struct plan *p, uint64_t seed);
/* Gives the plan a share group, and takes away what cannot have one: a link, or level 13. */
void plan_add_queue(struct plan *p);
bool plan_queue_has(const struct plan *p, enum queue_kind k);
/* Gives the plan a streams group, and takes away its link and its disasters. */
void plan_add_streams(struct plan *p);
/* Gives the plan tiered topics, and calls plan_fit_tiers(). */
void plan_add_tiers(struct plan *p);
/* If the plan has tiered topics, takes away what cannot have them: a link, and older levels. */
void plan_fit_tiers(struct plan *p);
/* How many partitions one of the plan's first topics is created with. */
int32_t plan_first_partitions(const struct plan *p, int topic);
/* Whether a topic without flush.messages must sync its writes on every node, from the run's start.
 */
bool plan_syncs_by_default(const struct plan *p);
/* Whether the node's file sets log.flush.interval.messages to UNSYNCED. */
bool plan_node_opts_out(const struct plan *p, int node);
/* Whether the run has the single outages of this extra. */
bool plan_has_outages(const struct plan *p, enum extra e);

struct availability;
struct faults;
struct group_oracle;
struct group_readers;
struct keyed;
struct queue;
struct schema_history;
struct streams;
struct tiered;
struct txn_oracle;
struct undo;
struct watch;

struct run {
    struct sim *sim;
    struct plan plan;
    struct oracle *oracle;
    struct group_oracle *groups;
    struct group_readers *readers;       /* NULL without QUEUE_GROUPS or RESCUE_GROUPS */
    struct keyed *keyed;                 /* NULL without WORKLOAD_KEYED */
    struct txn_oracle *txns;             /* NULL without WORKLOAD_TRANSACTIONS */
    struct schema_history *schemas;      /* NULL without WORKLOAD_SCHEMAS */
    struct queue *queue;                 /* NULL without a share group */
    struct streams *streams;             /* NULL without a streams group */
    struct tiered *tiered;               /* NULL without an object store */
    struct undo *undo;                   /* NULL without EXTRA_UNDO */
    struct machine *machines[NODES_MAX]; /* [i]: node i + 1 */
    int node_count;
    struct faults *faults;
    struct watch *watch;               /* NULL: one node */
    struct availability *availability; /* NULL: one node */
    struct process *driver;            /* topics of the start, the faults, the last read */
    bool stopping;                     /* clients finish */
    bool shutting_down;                /* the nodes are being stopped for good */
    bool disks_are_slow;
    uint64_t producer_pause_ns; /* if it is above the plan's, it replaces that */
    int clients_running;
    uint64_t clients_mask; /* bit i: number i after the first still runs */
    int next_client, next_transactional_id;
    uint64_t operations;
    uint64_t disturbed_ns; /* when a fault was last in force; UINT64_MAX: one is */
    uint64_t harmed_ns;    /* the same of all but those of wall clocks */
};

/* Runs the seed to its end; a violation does not return. */
void run_seed(struct run *r, const struct plan *p, const struct sim_options *o);

/* By its number, from 1 on. */
struct machine *run_machine(const struct run *r, int node);
/* Returns a reference, or NULL unless the node is ready and free of locks. */
struct image *run_image(const struct run *r, int node);
/* Returns a reference, or NULL if no node shows its metadata. */
struct image *run_newest_image(const struct run *r);

/* H48 e: was the cluster left in peace since then? */
bool run_was_quiet(const struct run *r, uint64_t since_ns);
bool run_has(const struct run *r, enum extra e);
bool run_has_workload(const struct run *r, enum workload w);
/* False: too many of the partition's logs are damaged. */
bool run_can_serve(const struct run *r, int topic, int32_t partition);

#endif
