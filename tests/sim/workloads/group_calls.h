/* tests/sim/workloads/group_calls.h -- the requests of a consumer that commits real positions.
 *
 * Each call makes one attempt, and returns an error code or NO_RESPONSE. The consumer uses
 * assign(), so no rebalance refuses its late commits.
 */
#ifndef FLUXMQ_TESTS_SIM_GROUP_CALLS_H
#define FLUXMQ_TESTS_SIM_GROUP_CALLS_H

#include "tests/sim/checkers/skips.h"
#include "tests/sim/links/site_client.h"

/* A transaction can outlast the restart of a node. */
#define GROUP_TRANSACTION_TIMEOUT_MS 20000

struct position {
    int64_t offset; /* -1: there is none */
    int32_t epoch;  /* the leader epoch of the last batch before the offset; -1: it is unknown */
};

/* The node that is asked for a partition. */
struct source {
    int node;
    int32_t leader_epoch; /* -1: the requests name none */
};

struct record_taker {
    void (*take)(void *arg, const struct group_place *at, int64_t offset, uint32_t record);
    void *arg;
};

int group_list_start(struct site_client *a, const struct group_place *at, struct source from,
                     int64_t *start_offset);
/* OffsetForLeaderEpoch. `end` gets the highest epoch up to `epoch`, and where that ends. */
int group_find_epoch_end(struct site_client *a, const struct group_place *at, struct source from,
                         int32_t epoch, struct position *end);
/* Passes on the records from the position, and advances it. It reads uncommitted ones too. */
int group_fetch(struct site_client *a, const struct group_place *at, struct source from,
                int32_t max_bytes, struct position *position, struct record_taker taker);

int group_fetch_offset(struct site_client *a, const struct group_place *at, struct position *out);
/* If the client has a transactional id, the commit is part of its transaction. */
int group_commit_position(struct site_client *a, const struct group_place *at,
                          struct position position, const char *metadata);
int group_init_producer(struct site_client *a);
int group_end_transaction(struct site_client *a, bool commits);

#endif
