/* tests/sim/checkers/keyed_model.h -- what a compacted partition must contain.
 *
 * One idempotent producer writes the partition, one batch at a time. Each of its producer ids is a
 * *generation* with keys of its own. The last batch of a generation that a log holds, even as an
 * empty batch, therefore says which value each of those keys must have in that log. This stays true
 * when a power failure or an unclean election takes the end of the log.
 *
 *  KV1  A record has the key and the value that were sent with its producer id and sequence number.
 *  KV2  The last value of each key is in the log.
 *  KV3  A deleted key has no value.
 *  KV4  A read below the high watermark advances, and offsets only grow.
 *  KV5  All replicas have the same last values. Above the touched offsets they have the same bytes,
 *       and no offset is missing.
 *  KV6  The removal offset never passes the end of the leader's log, or of an absent replica's.
 *       After healing, it passes every tombstone, and the tombstones are removed, except one that
 *       ends the log (K20).
 *  KV7  A consumer gets no empty batch, and a record at or after its offset in each response that
 *       is not empty. It gets every record that the log still holds afterwards (CR1 to CR3).
 */
#ifndef FLUXMQ_TESTS_SIM_KEYED_MODEL_H
#define FLUXMQ_TESTS_SIM_KEYED_MODEL_H

#include "protocol/records/record_batch.h"
#include "tests/sim/world/sim.h"

#define KEYED_KEYS_MAX        48
#define KEYED_GENERATIONS_MAX 48
#define KEYED_OFFSETS_MAX     65536

struct keyed_record {
    uint8_t key;
    bool is_tombstone;
};

struct generation {
    int64_t producer_id;
    int64_t base_offset;          /* of its first record, as acknowledged; -1 before that */
    struct keyed_record *records; /* all that were sent, by sequence number */
    int32_t count;
    int32_t acked_count;
    int32_t kept_count; /* acknowledged, and no later batch was acknowledged at their offsets */
};

struct keyed_model {
    struct sim *sim;
    char name[40]; /* of the partition, for messages */
    struct generation generations[KEYED_GENERATIONS_MAX];
    int generation_count;
};

/* Starts a generation. Returns false if there are too many. */
bool keyed_model_begin(struct keyed_model *m, int64_t producer_id);
/* Adds records to the newest generation, and returns them as a batch. */
struct iobuf *keyed_model_send(struct keyed_model *m, const struct keyed_record *records,
                               int32_t count, int codec, int64_t timestamp_ms);
/* The last batch was acknowledged. Returns false if it does not follow its predecessor, because the
 * log has lost its end. A new generation must begin then. */
bool keyed_model_acked(struct keyed_model *m, int64_t base_offset);

/* What one pass over a log has found of one generation. */
struct generation_reading {
    int32_t end_sequence; /* behind its last batch; 0 if there was none */
    int64_t base_offset;  /* that follows from that batch */
    /* The batches are not where they were acknowledged, so earlier ones may never have been here.
     */
    bool is_displaced;
    int32_t latest[KEYED_KEYS_MAX]; /* the sequence number + 1 of each key's last record, or 0 */
};

struct keyed_reading {
    int node;
    int64_t start_offset, end_offset;
    int64_t last_record, last_tombstone; /* its offset + 1, or 0 */
    int64_t record_count, tombstone_count;
    uint64_t offsets[KEYED_OFFSETS_MAX / 64]; /* a bit for each record, by offset modulo the size */
    int64_t last_gap; /* behind the highest offset that is known to be missing, or 0 */
    struct generation_reading generations[KEYED_GENERATIONS_MAX];
};

/* Takes the next batch of a pass, whose CRC is valid, and checks KV1. */
void keyed_model_read(const struct keyed_model *m, struct keyed_reading *r,
                      const struct record_batch *b);

/* What is known about the log that a pass has read. */
struct keyed_promise {
    /* No committed record is missing, except at the end of the log. */
    bool has_no_holes;
    /* The log holds what was last acknowledged at each of its offsets. */
    bool has_one_history;
    /* No round ended during the pass, so the pass cannot have missed a tombstone. */
    bool saw_all_tombstones;
    /* The log also reaches the last acknowledged record. */
    bool is_complete;
};
/* Checks KV2 and KV3. */
void keyed_model_judge(const struct keyed_model *m, const struct keyed_reading *r,
                       const struct keyed_promise *promise);
/* Checks that `b` has each last value of `a`, for two passes that end at the same offset (KV5). */
void keyed_model_compare(const struct keyed_model *m, const struct keyed_reading *a,
                         const struct keyed_reading *b);
/* Checks that the consumer's pass has each record of a later pass over the stored batches (KV7). */
void keyed_model_check_consumer(const struct keyed_model *m, const struct keyed_reading *consumer,
                                const struct keyed_reading *stored);

#endif
