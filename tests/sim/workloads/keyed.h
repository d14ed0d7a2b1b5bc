/* tests/sim/workloads/keyed.h -- the workload of a compacted topic: a writer of keys and
 * tombstones, a reader of its replicas, and an operator who changes its cleanup policy.
 *
 * The main oracle knows the topic's replicas and losses, but not its records. Those are checked
 * against tests/sim/checkers/keyed_model.h.
 */
#ifndef FLUXMQ_TESTS_SIM_KEYED_H
#define FLUXMQ_TESTS_SIM_KEYED_H

#include "tests/sim/checkers/keyed_model.h"
#include "tests/sim/workloads/client.h"

#define KEYED_PARTITIONS_MAX 2

struct keyed_partition {
    struct keyed_model model;
    struct iobuf *pending; /* the batch that is not acknowledged yet, or NULL */
    bool needs_generation;
};

struct keyed {
    int topic;
    int32_t partition_count;
    int key_count;
    struct keyed_partition partitions[KEYED_PARTITIONS_MAX];
};

/* ---- workload_keyed.c ---- */

/* Creates the topic, and sets the run's `keyed`. */
void keyed_begin(struct client *c);
void keyed_writer(struct client *c);
void keyed_operator(struct client *c);
/* Sometimes returns the keyed topic instead of `topic`, for workloads that move replicas. */
int keyed_topic_or(struct client *c, int topic);
/* From now on, every replica cleans its whole log soon after each write. */
void keyed_clean_eagerly(struct client *c);
/* After healing, in some runs: deletes keys while a replica is down, and brings it back later.
 * If the topic allows unclean elections, that replica may then be made the leader. */
void keyed_leave_one_behind(struct client *c);
/* Before the clients start: a replica is away at each step of a single tombstone's removal. */
void keyed_miss_tombstones(struct client *c);

/* ---- keyed_reader.c ---- */

void keyed_reader(struct client *c);
/* Whether the cluster has reached the level at which logs are cleaned. */
bool keyed_is_cleaned(struct client *c);
/* The highest removal offset of partition 0 that a node shows. */
int64_t keyed_removal_offset(struct client *c);
/* Checks all replicas of partition 0, when they are in sync and no client writes. */
void keyed_check_replicas(struct client *c);
/* The last checks, when all replicas are in sync and no client writes. */
void keyed_finish(struct client *c);

#endif
