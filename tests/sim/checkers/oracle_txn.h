/* tests/sim/checkers/oracle_txn.h -- what must be true of transactions (P7). It knows only what
 * clients sent and were told.
 *
 *  TX1  A transaction has one outcome. An acknowledged EndTxn, a record that a read_committed
 *       consumer delivers or skips, a marker and a fetched offset each show that outcome, and they
 *       must all agree. No transaction commits before its producer has asked for it.
 *  TX2  The last stable offset lies between the log start offset and the high watermark. It does
 *       not pass a transaction whose marker is not below the high watermark.
 *  TX3  The aborted transactions of a Fetch response are those that a replay of the log finds for
 *       the batches of that response.
 *  TX4  A partition has at most one marker for each serial of a producer. All records of a
 *       transaction end with the same serial.
 *  TX5  Nothing hangs. Without faults, a decided transaction does not hold the last stable offset
 *       back. In the end, every transaction has its markers, and nothing is pending or due.
 *  TX6  Two producer instances never get the same epoch, and a fenced instance commits nothing. An
 *       instance is fenced only by an InitProducerId or after its transaction timeout.
 *  TX7  In a compacted topic, every replica ends with the last committed value of each key.
 *
 * Two things are excused:
 *  - In the older protocol, a Produce or TxnOffsetCommit that got no response may arrive during a
 *    later transaction of the same producer epoch, and then shares that transaction's outcome. The
 *    code calls it *stray*. A late EndTxn is never excused.
 *  - If a replicated partition loses more than P1 allows, it may lose a marker that was already
 *    retired. The batches that were sent to it before that loss may then be aborted, although
 *    their transaction has committed. They must not be committed if it has aborted (R28).
 *
 * A batch is known by its producer id, epoch, partition and sequence, so a producer must not use a
 * sequence twice in an epoch. Transactional ids, transactions and batches are numbered from 0.
 */
#ifndef FLUXMQ_TESTS_SIM_ORACLE_TXN_H
#define FLUXMQ_TESTS_SIM_ORACLE_TXN_H

#include "protocol/wire/api.h"
#include "tests/sim/checkers/oracle.h"
#include "tests/sim/checkers/oracle_group.h"

#define TXN_IDS_MAX 4
#define TXN_KEYS    12 /* of the compacted topic; a key is one byte */

struct txn_oracle;

struct txn_oracle *txn_oracle_new(struct sim *s, struct oracle *records,
                                  struct group_oracle *groups);

/* ---- producers ---- */

/* One producer instance, with the epoch that it has now. */
struct txn_identity {
    int id, instance;
    int64_t producer_id; /* -1: none yet */
    int16_t producer_epoch;
    int32_t timeout_ms;
};

/* What became of one attempt of a request. */
enum txn_reply {
    TXN_ACCEPTED,
    TXN_REFUSED,    /* it had no effect */
    TXN_UNCERTAIN,  /* the error leaves open whether it had an effect */
    TXN_UNANSWERED, /* it may even arrive later */
};

/* Returns a number for a new producer instance. */
int txn_oracle_instance(struct txn_oracle *o);
/* An InitProducerId is sent, and has ended. If it was accepted, `who` has the new epoch. */
void txn_oracle_initializing(struct txn_oracle *o, const struct txn_identity *who);
void txn_oracle_initialized(struct txn_oracle *o, const struct txn_identity *who,
                            enum txn_reply reply);
/* A response has given the instance this epoch. */
void txn_oracle_epoch(struct txn_oracle *o, const struct txn_identity *who);

/* Returns the number of the new transaction. `v2`: it uses the protocol of KIP-890 part 2. */
int txn_oracle_begin(struct txn_oracle *o, const struct txn_identity *who, bool v2);
/* An AddPartitionsToTxn or AddOffsetsToTxn may still take effect, and then begin a transaction. */
void txn_oracle_enrolment_lost(struct txn_oracle *o, int txn);
/* A request of the transaction got an error that says that the transaction is over. */
void txn_oracle_fenced(struct txn_oracle *o, int txn, const char *api, const char *error);
/* An EndTxn is sent, and has ended. */
void txn_oracle_ending(struct txn_oracle *o, int txn, bool commit);
void txn_oracle_ended(struct txn_oracle *o, int txn, bool commit, enum txn_reply reply);

/* ---- records ---- */

/* Record i of a batch for the compacted topic has the key (first + i) % TXN_KEYS. Its value is the
 * number of the batch in four bytes, or null. */
struct txn_keys {
    int first;
    bool tombstones;
};

/* The topic has cleanup.policy=compact, and only transactions write to it. */
void txn_oracle_compacted(struct txn_oracle *o, int topic);
int txn_oracle_compacted_topic(const struct txn_oracle *o); /* -1: there is none */

/* Returns the number of the new batch. */
int txn_oracle_batch(struct txn_oracle *o, int txn, const struct oracle_batch *b,
                     struct txn_keys keys);
void txn_oracle_batch_sent(struct txn_oracle *o, int batch, enum txn_reply reply,
                           int64_t base_offset);
/* Whether any transaction has sent a batch to the partition. */
bool txn_oracle_touches(const struct txn_oracle *o, int topic, int32_t partition);

/* The response of a partition to a Fetch; it has no error. */
void txn_oracle_fetched(struct txn_oracle *o, const struct oracle_mark *m, int topic,
                        bool read_committed, const struct fetch_response_partition_data *d);
/* Since when a client knows that the last stable offset is above `offset`; UINT64_MAX: none does.
 */
uint64_t txn_oracle_stable_since(const struct txn_oracle *o, int topic, int32_t partition,
                                 int64_t offset);

/* ---- offsets ---- */

/* The transaction sends this commit of oracle_group.h. */
void txn_oracle_offset(struct txn_oracle *o, int txn, int64_t offset);
void txn_oracle_offset_sent(struct txn_oracle *o, int64_t offset, enum txn_reply reply);
/* OffsetFetch has returned this offset, which need not be one of a transaction. */
void txn_oracle_offset_fetched(struct txn_oracle *o, int64_t offset);

/* ---- the end ---- */

/* No transaction is open any more. One replica is read with read_committed from its log start to
 * its high watermark, through txn_oracle_fetched(). A read that fails may begin again. */
void txn_oracle_replay_begin(struct txn_oracle *o, int64_t log_start_offset);
void txn_oracle_replay_end(struct txn_oracle *o, int topic, int32_t partition, int node);

#endif
