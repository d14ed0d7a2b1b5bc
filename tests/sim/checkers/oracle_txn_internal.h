/* tests/sim/checkers/oracle_txn_internal.h -- what oracle_txn.c (producers and outcomes) and
 * oracle_txn_log.c (Fetch responses and logs) share. */
#ifndef FLUXMQ_TESTS_SIM_ORACLE_TXN_INTERNAL_H
#define FLUXMQ_TESTS_SIM_ORACLE_TXN_INTERNAL_H

#include <stdlib.h>

#include "tests/sim/checkers/oracle_internal.h"
#include "tests/sim/checkers/oracle_txn.h"

/* A growing array. ROWS_ADD() returns the place of the new element. */
#define ROWS(type)                                                                                 \
    struct {                                                                                       \
        type *v; /* NOLINT(bugprone-macro-parentheses): it is a type */                            \
        int n, capacity;                                                                           \
    }
#define ROWS_ADD(rows)                                                                             \
    ((rows).v = rows_reserve((rows).v, (rows).n, &(rows).capacity, sizeof *(rows).v),              \
     &(rows).v[(rows).n++])

static inline void *rows_reserve(void *v, int n, int *capacity, size_t size)
{
    if (n < *capacity)
        return v;
    *capacity = 2 * *capacity + 16;
    return xrealloc(v, (size_t)*capacity * size);
}

#define NEVER         UINT64_MAX
#define BATCH_BUCKETS 1024

enum outcome { OUTCOME_UNKNOWN, OUTCOME_COMMITTED, OUTCOME_ABORTED };

struct transaction {
    struct txn_identity who;
    bool v2;
    uint64_t clock_ns;  /* the coordinator cannot have started the timeout earlier */
    bool has_loose;     /* in this epoch, an enrolment may take effect late */
    bool is_excused;    /* an InitProducerId without a response may have fenced it */
    uint64_t commit_ns; /* when a commit was first sent */
    uint64_t ended_ns;  /* when an EndTxn was acknowledged */
    int commits_open;   /* attempts that were not refused */
    enum outcome outcome;
    char shown_by[96]; /* what showed the outcome first */
    int64_t serial;    /* of the first marker that ended one of its batches; -1: none */
};

struct txn_batch {
    int txn, topic;
    int32_t partition, sequence, count;
    struct txn_keys keys;
    int cuts;                        /* of the partition, when the batch was made */
    int64_t offset;                  /* as acknowledged; -1: not known */
    int lives[ORACLE_NODES_MAX + 1]; /* of each node, when the batch was made */
    bool unanswered;
    int next; /* in its bucket, + 1 */
};

struct txn_offset {
    int txn;
    int64_t offset;
    bool unanswered;
};

/* What one Fetch response said of a partition. */
struct sight {
    int64_t tiered_end;
    int node, lives, cuts;
    int64_t log_start_offset, last_stable_offset, high_watermark;
    int64_t first, last; /* of the batches of a read_committed response; -1: none */
    int aborted_at, aborted_count;
};

struct aborted {
    int64_t producer_id, first_offset;
};

struct stable {
    int64_t offset;
    uint64_t since_ns;
};

struct txn_part {
    ROWS(int) batches;
    ROWS(struct sight) sights;
    ROWS(struct stable) stable; /* growing last stable offsets, told after `stable_cuts` cuts */
    int stable_cuts;
};

enum logged_kind { LOGGED_RECORDS, LOGGED_COMMIT, LOGGED_ABORT };

/* A transactional batch of the replica that is being replayed. */
struct logged {
    enum logged_kind kind;
    int64_t offset, producer_id;
    int16_t producer_epoch;
    int32_t number; /* the base sequence, or a marker's serial */
    int batch;      /* -1: not known */
};

struct replay {
    bool is_on;
    int64_t log_start_offset;
    ROWS(struct logged) log;
    int values[TXN_KEYS]; /* the batch that each key's last delivered value is from; -1: no value */
};

struct txn_id {
    int inits_in_flight;
    int inits_lost; /* each excuses one fenced transaction */
};

struct txn_oracle {
    struct sim *sim;
    struct oracle *records;
    struct group_oracle *groups;
    int instances, compacted_topic;
    struct txn_id ids[TXN_IDS_MAX];
    ROWS(struct txn_identity) epochs; /* all that were given out */
    ROWS(struct transaction) txns;
    ROWS(struct txn_batch) batches;
    ROWS(struct txn_offset) offsets;
    ROWS(struct aborted) aborted; /* of all sights */
    int buckets[BATCH_BUCKETS];   /* the newest batch of each, + 1 */
    struct txn_part *parts[TOPICS_MAX][ORACLE_PARTITIONS_MAX];
    struct replay replay;
};

struct txn_part *txn_part_at(struct txn_oracle *o, int topic, int32_t partition);
/* The number of the batch, or -1. */
int txn_batch_find(const struct txn_oracle *o, int topic, int32_t partition, int64_t producer_id,
                   int16_t producer_epoch, int32_t sequence);
/* Whether the place of the batch in the log says anything about its transaction. */
bool txn_batch_is_telling(const struct txn_oracle *o, const struct txn_batch *b);
bool txn_batch_is_stray(const struct txn_oracle *o, const struct txn_batch *b);
/* TX1: node `node` shows the batch at `offset` with this outcome. `how` is a literal. */
void txn_batch_shown(struct txn_oracle *o, int batch, enum outcome outcome, int node,
                     int64_t offset, const char *how);

#endif
