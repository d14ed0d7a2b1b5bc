/* storage/log/recovery.h -- what a log is after a stop that was not clean [H16].
 *
 * The recovery point was moved only after a successful fsync of everything below it. So
 *  - below it any invalid byte is corruption: nothing is cut, the replica goes offline;
 *  - above it the log ends before the first batch that is not whole and valid, or that contradicts
 *    what lies before it: a gap, an overlap of two segments, a leader epoch that goes back. Zeros
 *    behind it were preallocated; anything else is kept beside the log as BASE.OFFSET.unsynced.cut,
 *    later segments as BASE.log.unsynced.cut, until another replica has them (log_set_in_sync());
 *  - if that batch is known to have been written whole, it is damage too (S18 in log_tail.h);
 *  - indexes, epochs and producer snapshots are hints: what is sound is used, the rest is made anew
 *    from the batches.
 * A start never fails for one bad file: the log is offline with a reason. What is cut, and under
 * which names it is kept, is on stable storage before the log is used: else a power failure would
 * bring it back behind, or between, what has been appended since.
 *
 * If a log has FILE_GAPS, a gap inside a segment is no contradiction. A gap between two unsynced
 * segments still is, unless Kafka left it (storage/format/gaps_state.h).
 *
 * Segments that end at or below the recovery point are not read through; their indexes are checked
 * and the last piece is walked, so that a file that has become shorter is noticed.
 */
#ifndef FLUXMQ_STORAGE_RECOVERY_H
#define FLUXMQ_STORAGE_RECOVERY_H

#include "storage/format/leader_epoch.h"
#include "storage/format/partition_files.h"
#include "storage/format/producer_state.h"

#define SMALL_FILE_BYTES_MAX ((size_t)256 << 20)

struct replay {
    struct log *l;
    int64_t from, until;              /* batches that begin in there */
    struct producer_state *producers; /* NULL: not looked for */
    bool aborted;                     /* transactions, into the segments */
    bool epochs;
    struct leader_epochs found;
};

/* Reads the batches of a log and collects what the fields above ask for. [pool] */
MUST_USE enum err log_replay(struct replay *p, struct errmsg *why);
/* Fills `into` with the producers as they were when the log ended at `offset`. [pool] */
MUST_USE enum err log_replay_producers(struct log *l, int64_t offset, struct producer_state *into,
                                       struct errmsg *why);
/* log_reload_producers() for a log that is being recovered. It also finds the aborted transactions
 * of each segment, and corrects the .txnindex files. [pool] */
MUST_USE enum err log_recover_producers(struct log *l, struct errmsg *why);

#endif
