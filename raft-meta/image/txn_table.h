/* raft-meta/image/txn_table.h -- transactional ids and due markers, as a part of the image.
 *
 * The state machine decides each transaction (raft-meta/fsm/fsm_txn.c). A decision queues one due
 * marker for each enrolled partition. The partition's leader appends the marker from its own image,
 * and retires it once it is replicated and synced.
 *
 * Thread: as for images. Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_TXN_TABLE_H
#define FLUXMQ_RAFT_META_TXN_TABLE_H

#include "protocol/base/bytes.h"
#include "raft-meta/image/partition_set.h"
#include "raft-meta/image/pmap.h"

/* With this many due markers, a partition's leader syncs its log early to retire them. */
#define DUE_MARKERS_SYNC 256
/* With this many due markers, a partition cannot be enrolled (CONCURRENT_TRANSACTIONS). */
#define DUE_MARKERS_MAX 16384

/* Evictions are remembered in so many buckets, which the families of ids share. */
#define TXN_EVICTED_BUCKETS 4096

/* Kafka's feature by which clients choose the protocol. Both protocols work at all its levels. */
#define TRANSACTION_VERSION     "transaction.version"
#define TRANSACTION_VERSION_MAX 2

/* How a transaction ended. Snapshots rely on this order. */
enum txn_result {
    TXN_RESULT_COMMITTED,
    TXN_RESULT_ABORTED, /* by its producer */
    TXN_RESULT_TIMED_OUT,
    TXN_RESULT_FENCED, /* aborted by InitProducerId */
    TXN_RESULT_COUNT,
};

struct txn_table {
    struct pmap ids;     /* transactional id -> struct txn_image */
    struct pmap ongoing; /* producer id -> transactional id */
    struct pmap due;     /* topic id, chunk of partitions -> their due markers */
    struct pmap owed;    /* chunk of producer ids -> the numbers of their due markers */
    struct pmap evicted; /* bucket -> the highest producer id that was evicted from it */
    /* Decisions are numbered from 1 in Raft order. This is the number of the last one. */
    uint64_t decisions;
    /* An InitProducerId waits for markers up to this decision. Leaders retire them at once. */
    uint64_t urgent_decision;
    uint64_t results[TXN_RESULT_COUNT];
    uint64_t offset_commits;   /* the last pending_offset.order */
    int16_t versions_disabled; /* by how much an operator has lowered transaction.version */
    int64_t marker_count;
    int64_t bytes;    /* an estimate that is the same on every node */
    int64_t id_bytes; /* the part of it that the ids take even while they are idle */
};

static inline int16_t txn_table_version(const struct txn_table *t)
{
    return (int16_t)(TRANSACTION_VERSION_MAX - t->versions_disabled);
}

/* ---- transactional ids ---- */

/* Snapshots hold these numbers. */
enum txn_state {
    TXN_EMPTY = 0,
    TXN_ONGOING = 1,
    TXN_COMMITTED = 2,
    TXN_ABORTED = 3,
};

struct txn_image {
    struct str id;
    int64_t producer_id;
    /* A request that repeats the last epoch bump carries this pair. -1: no request may. */
    int64_t previous_producer_id;
    int16_t producer_epoch, previous_epoch;
    /* The number of the ongoing transaction, or else of the next one. It starts at 1, and counts
     * modulo 2^31. */
    int32_t serial;
    int32_t timeout_ms;
    enum txn_state state;
    uint64_t start_index; /* the Raft entry that began the last transaction */
    int64_t start_ms;     /* of the last transaction, by the time of the commands; -1: none */
    int64_t update_ms;    /* of the last change */
    /* A hash of the group whose offsets the last transaction committed; 0: none. That group needs
     * no command to join an ongoing transaction. */
    uint64_t usual_group;
};

static inline int32_t txn_serial_next(int32_t serial)
{
    return serial == INT32_MAX ? 0 : serial + 1;
}

const struct txn_image *txn_table_find(const struct txn_table *t, struct str id);
/* The entry with the least id greater than `after`. Start with the null string. NULL ends. */
const struct txn_image *txn_table_next(const struct txn_table *t, struct str after);
/* The entry with `rank` lesser ids before it. `rank` must be below the count of `ids`. */
const struct txn_image *txn_table_at(const struct txn_table *t, int32_t rank);
/* The producer's ongoing transaction, or NULL. */
const struct txn_image *txn_table_find_ongoing(const struct txn_table *t, int64_t producer_id);
/* The ongoing transaction with the least producer id greater than `after`. Start with -1. */
const struct txn_image *txn_table_next_ongoing(const struct txn_table *t, int64_t after);

/* Whether the id's transactions have ended, and are complete in all their partitions. */
bool txn_table_is_idle(const struct txn_table *t, const struct txn_image *x);
/* What the id counts in txn_table.id_bytes. */
int64_t txn_id_bytes(const struct txn_image *x);

/* Whether this producer may have had the id when the id was evicted. It is also true for the older
 * producers of other ids in the same bucket. */
bool txn_table_may_have_evicted(const struct txn_table *t, struct str id, int64_t producer_id);
int32_t txn_evicted_bucket(struct str id);
/* The highest producer id that was evicted from the bucket, or -1. */
int64_t txn_table_evicted(const struct txn_table *t, int32_t bucket);

/* Only an ongoing transaction has enrolled partitions and groups. */
/* What they would count in txn_table.bytes with so many more partitions. */
int64_t txn_enrolled_bytes(const struct txn_image *x, int64_t more_partitions);
bool txn_has_partition(const struct txn_image *x, const struct topic_partition *p);
int32_t txn_partition_count(const struct txn_image *x);
/* A walk over the partitions, in their order. The transaction must not change during it. */
struct txn_walk {
    struct topic_partition at;
    const struct pmap *partitions;
    const struct pmap_item *chunk;
};
struct txn_walk txn_walk_of(const struct txn_image *x);
/* Moves `at` to the next partition. False ends. */
bool txn_walk_next(struct txn_walk *w);
bool txn_has_group(const struct txn_image *x, struct str group);
int32_t txn_group_count(const struct txn_image *x);
/* Moves `at` to the next group. Start with the null string. False ends. */
bool txn_group_next(const struct txn_image *x, struct str *at);
uint64_t txn_group_hash(struct str group);
/* Whether the transaction is ongoing and takes this group's offsets without an enrolment. */
bool txn_takes_usual_group(const struct txn_image *x, struct str group);

/* ---- due markers ---- */

struct due_marker {
    uint64_t decision;
    int64_t producer_id;
    int32_t serial;         /* for the marker's coordinator epoch field */
    int16_t producer_epoch; /* already bumped, if the decision bumped it */
    bool commit;
    bool same_epoch; /* the producer's next transaction has the same epoch (the older protocol) */
};

struct due_markers; /* of one partition; never empty */

/* NULL: the partition has no due marker. */
const struct due_markers *txn_table_due(const struct txn_table *t, const struct topic_partition *p);
int32_t due_markers_count(const struct due_markers *d);
/* The first marker of a decision greater than `after`. Start with 0. NULL ends. `d` may be NULL. */
const struct due_marker *due_markers_next(const struct due_markers *d, uint64_t after);
struct due_span {
    const struct due_marker *v;
    int32_t n;
};
/* The markers of the decisions greater than `after` and at most `up_to`. `d` may be NULL. */
struct due_span due_markers_between(const struct due_markers *d, uint64_t after, uint64_t up_to);
/* A leader of the partition has appended the markers up to this decision, so it and every later
 * leader have applied those decisions. 0: none has said so. `d` may be NULL. */
uint64_t due_markers_written(const struct due_markers *d);
/* The markers up to this decision have been below the high watermark, so their transactions are
 * complete in the partition. They stay due until they are synced too. `d` may be NULL. */
uint64_t due_markers_replicated(const struct due_markers *d);
/* Whether the leader may not yet know that an earlier transaction of this producer has ended, and
 * would take a batch of the same epoch for a part of it. `d` may be NULL. */
bool due_markers_may_be_unseen(const struct due_markers *d, int64_t producer_id);

/* Moves `at` to the next partition with due markers. Start with {.partition = -1}. False ends. */
bool txn_table_due_next(const struct txn_table *t, struct topic_partition *at);
/* Visits each partition that has a due marker of a decision which the older table `before` lacks.
 * The cost depends on what differs between the tables. If `before` is NULL, it visits all. */
void txn_table_each_decided(const struct txn_table *before, const struct txn_table *t,
                            void (*visit)(void *ctx, const struct topic_partition *p), void *ctx);

/* Whether any partition has a due marker of this producer. */
bool txn_table_has_unretired(const struct txn_table *t, int64_t producer_id);
/* Whether any has one above its due_markers_replicated(). */
bool txn_table_has_unreplicated(const struct txn_table *t, int64_t producer_id);

/* Whether nothing has changed between two tables. Both must be alive. */
bool txn_table_same(const struct txn_table *a, const struct txn_table *b);

/* ---- the next table: for the state machine and the snapshot alone ---- */

struct txn_table txn_table_share(const struct txn_table *t);
void txn_table_drop(struct txn_table *t);

/* Stores a copy. If the new state is not TXN_ONGOING, the enrolments are dropped. An ongoing
 * transaction must keep its producer id, and no other ongoing transaction may have it. */
void txn_table_put(struct txn_table *t, const struct txn_image *x);
void txn_table_remove(struct txn_table *t, struct str id); /* not while it is ongoing */
/* Raises txn_table_evicted(). */
void txn_table_note_evicted(struct txn_table *t, int32_t bucket, int64_t producer_id);
/* An ongoing transaction, for enrolments. It is valid until the table is changed by its id again.
 */
struct txn_image *txn_table_modify(struct txn_table *t, struct str id);
void txn_table_enrol_partition(struct txn_table *t, struct txn_image *x,
                               const struct topic_partition *p);
void txn_table_enrol_group(struct txn_table *t, struct txn_image *x, struct str group);

/* The marker's decision must be greater than those of the partition's other markers. */
void txn_table_add_marker(struct txn_table *t, const struct topic_partition *p,
                          const struct due_marker *m);
/* The same for each partition of the transaction. */
void txn_table_add_markers(struct txn_table *t, const struct txn_image *x,
                           const struct due_marker *m);
/* What a partition's leader says of the markers up to each of these decisions. */
struct due_report {
    uint64_t retired;
    /* These raise due_markers_written() and due_markers_replicated(), at most to the partition's
     * newest decision. */
    uint64_t written, replicated;
};
void txn_table_report(struct txn_table *t, const struct topic_partition *p, struct due_report r);
/* Drops the due markers and the enrolments of a deleted topic. */
void txn_table_remove_topic(struct txn_table *t, const struct uuid *topic);

#endif
