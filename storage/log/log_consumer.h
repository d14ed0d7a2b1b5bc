/* storage/log/log_consumer.h -- what a consumer is sent from a compacted log.
 *
 * Compaction leaves batches without records, which followers need (K4). Many clients cannot read
 * those: they repeat the Fetch for ever, go back to an earlier offset, or crash. A consumer's read
 * therefore leaves them out. It depends only on the bytes in the log, so it also serves logs that
 * an older version or Kafka has cleaned.
 *
 * Invariants
 *  CR1  A consumer gets no batch without records.
 *  CR2  A result that is not empty has a record or a marker at or after the consumer's offset. The
 *       exception is `marker_comes_early`.
 *  CR3  No record that the log holds at or after the consumer's offset is skipped.
 *  CR4  A consumer that reads to the limit gets a record or a marker with the last offset below
 *       it, because librdkafka moves its position only with those. If compaction has removed that
 *       record, a filler takes its place: a commit marker that belongs to no transaction, and that
 *       is not stored. A batch that has lost that record is sent with a lower last offset.
 *
 * Thread: any. log_consumer_read() never waits for the disk, and decompresses nothing.
 */
#ifndef FLUXMQ_STORAGE_LOG_CONSUMER_H
#define FLUXMQ_STORAGE_LOG_CONSUMER_H

#include "storage/log/log.h"

/* No producer is given this id. */
#define LOG_FILLER_PRODUCER_ID INT64_MAX

/* One read looks at this many batches at most, and consists of this many pieces at most. */
#define LOG_CONSUMER_BATCHES_MAX 4096
#define LOG_CONSUMER_PIECES_MAX  256

/* What one consumer's reads from one offset share. It starts as all zeros but for the option. */
struct log_consumer {
    /* For a client that would hand a marker to its application. The filler's record then lies just
     * before the consumer's offset, and only the filler's last offset moves the client on. */
    bool marker_comes_early;
    /* Set once a read has asked for log_consumer_load(). */
    struct log_consumer_search *search;
};

void log_consumer_deinit(struct log_consumer *c);

/* Like log_read(). After ERR_AGAIN or with a cold result, the caller calls log_consumer_load() if
 * `search` is set and log_load() otherwise, and then reads again. */
MUST_USE enum err log_consumer_read(struct log *l, const struct log_read_options *o,
                                    struct log_consumer *c, struct log_read_result *out);

/* Finds and loads the next records of the last read, however many empty batches and segments lie
 * before them. Errors as log_load(). [pool] */
MUST_USE enum err log_consumer_load(struct log *l, struct log_consumer *c);

/* CR4. Gives an empty result its filler, if no record lies between the offset and the limit. */
void log_consumer_add_filler(const struct log_read_options *o, bool comes_early,
                             int64_t timestamp_ms, int32_t leader_epoch,
                             struct log_read_result *out);

#endif
