/* storage/cleaner/batch_filter.h -- decides what one round of compaction does to each batch. This
 * is the cleaner's core: it reads no clock and touches no file.
 *
 * The first pass gives the dirty batches to batch_filter_map(). The second pass gives all batches
 * from the start of the log to batch_filter_clean(). Both go in the order of the log, and the
 * caller has checked the CRCs.
 *
 * Invariants
 *  K1  A record goes only if it has no key, if it is aborted, if a later committed record below
 *      `map_end` has its key, or by K2.
 *  K2  A tombstone or marker goes only if its whole batch lies below both the removal offset and
 *      the cleaned offset of the last round, and if its delete horizon has passed.
 *  K3  Below `map_end`, no data batch stays transactional, so none depends on a marker.
 *  K4  These batches stay, if need be without records: the first of each leader epoch, the last of
 *      each output segment, and those that the producer state remembers.
 *  K5  The last marker of each remembered producer stays. It is the only kind of marker that has no
 *      delete horizon after a round, which is how later rounds recognize it. After K21 has applied,
 *      they may take earlier markers for it too, and keep them longer.
 *  K20 If a consumer may read nothing after the round's limit, the tombstone or marker with the
 *      last offset below it stays, whatever its horizon. Kafka never cleans the end of a log, and
 *      clients rely on a record there.
 *  K21 After a round, no delete horizon lies more than a hundred years ahead. The timestamps of the
 *      records are relative to it, and Sarama overflows on a difference of 292 years.
 *  K22 In a mirror, a batch's delete horizon is at least delete.retention.ms after its first round
 *      here. The source's horizon may have passed before a consumer of the mirror could read it.
 *
 * Errors: those of struct record_stream. After an error the filter must not be used further.
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_BATCH_FILTER_H
#define FLUXMQ_STORAGE_BATCH_FILTER_H

#include "storage/cleaner/batch_writer.h"
#include "storage/cleaner/key_map.h"
#include "storage/cleaner/producer_facts.h"

struct batch_filter {
    /* The caller sets these after batch_filter_init(). The filter frees the map and the facts. */
    struct key_secret secret;
    struct key_map map;
    struct producer_facts facts;
    int64_t cleaned_offset; /* the dirty part begins here */
    int64_t map_end;        /* the round's limit; the first pass lowers it if the map gets full */
    int64_t removal_offset;
    int64_t final_offset; /* the offset that K20 keeps, or -1 */
    int64_t now_unix_ms, delete_retention_ms;
    bool was_mirror;

    /* The position of the second pass. A caller that goes back must restore both. */
    uint32_t ordinal;
    int32_t leader_epoch; /* of the batch before; INT32_MIN makes the next one the first of its */

    /* Results. The last three are those of struct cleaned_state. */
    bool saw_transactions; /* a dirty batch was cleaned by the outcome of its transaction */
    int64_t expiry_ms, held_offset, held_expiry_ms;

    struct record_stream stream;
    struct batch_writer writer;
    uint64_t *stays; /* one bit for each record of the current batch */
    size_t stays_words;
};

void batch_filter_init(struct batch_filter *f);
void batch_filter_deinit(struct batch_filter *f);

MUST_USE enum err batch_filter_map(struct batch_filter *f, const struct record_batch *b);

enum batch_fate { BATCH_UNCHANGED, BATCH_CHANGED, BATCH_DROPPED };

/* `is_last` says that the batch ends its output segment. Unless the batch is dropped, `out` is what
 * takes its place, and is valid until the next call. */
MUST_USE enum err batch_filter_clean(struct batch_filter *f, const struct record_batch *b,
                                     bool is_last, enum batch_fate *fate, struct record_batch *out);

/* The entry of .txnindex that belongs with this cleaned batch, or NULL. An entry stays exactly as
 * long as its abort marker, because a consumer ends the aborted range when it reads that marker. */
const struct completed_transaction *batch_filter_index_entry(const struct batch_filter *f,
                                                             const struct record_batch *cleaned);

#endif
