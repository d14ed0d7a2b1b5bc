/* storage/log/log_replay.h -- reads of a log by a job that may wait for the disk.
 *
 * Thread: the pool.
 */
#ifndef FLUXMQ_STORAGE_LOG_REPLAY_H
#define FLUXMQ_STORAGE_LOG_REPLAY_H

#include "storage/log/log.h"

/* Like log_read(), but it loads what is not in memory. It returns ERR_AGAIN only if the pages are
 * evicted as fast as it loads them. */
MUST_USE enum err log_read_waiting(struct log *l, const struct log_read_options *o,
                                   struct log_read_result *out);

/* A replay is complete when `offset` has reached `end_offset`. */
struct log_replay {
    int64_t offset, end_offset;
    int64_t bytes; /* of the batches that `learn` has accepted */
};

typedef enum err log_replay_fn(void *context, const struct record_batch *b);

/* Shows the next batches to `learn`, about 1 MiB of them, and advances past those that it accepts.
 * It skips offsets below the log start offset, but never a damaged batch. If the damage is in the
 * file, the log goes offline, and the result is ERR_KAFKA_STORAGE_ERROR. */
MUST_USE enum err log_replay_step(struct log *l, struct log_replay *r, log_replay_fn *learn,
                                  void *context);

#endif
