/* storage/cleaner/segment_scan.h -- reads the batches of a rolled segment, a slice at a time.
 *
 * The cleaner signs what it writes with a new CRC, so it must never take damaged bytes for good
 * ones. Bytes of an earlier process are checked as for any reader (S12), and every batch is
 * compared with its CRC each time that it is read.
 *
 * Errors: ERR_CORRUPT and ERR_IO must take the log offline. ERR_AGAIN and ERR_NO_DESCRIPTORS mean
 * that the slice should be tried again.
 * Thread: one pool thread at a time, without a lock of the log.
 */
#ifndef FLUXMQ_STORAGE_SEGMENT_SCAN_H
#define FLUXMQ_STORAGE_SEGMENT_SCAN_H

#include "storage/log/log_internal.h"

struct segment_scan {
    struct log *log;
    uint64_t position;   /* of the next batch */
    int64_t next_offset; /* after the last batch that was read */

    struct segment_view view;
    struct batch_reader reader;
    uint64_t slice_end;
    uint8_t *buffer, *large; /* the second holds a batch that does not fit the first */
    size_t buffer_size;
};

void segment_scan_init(struct segment_scan *s, struct log *l, size_t buffer_size);
void segment_scan_deinit(struct segment_scan *s);
/* The next slice begins at the front of its segment. */
void segment_scan_restart(struct segment_scan *s);

/* Begins a slice of about `bytes` at `position`. After a success, call segment_scan_end(). */
MUST_USE enum err segment_scan_begin(struct segment_scan *s, struct segment *segment,
                                     uint64_t bytes, struct errmsg *why);
/* The next batch, which is valid until the next call. ERR_NOT_FOUND ends the slice. */
MUST_USE enum err segment_scan_next(struct segment_scan *s, struct record_batch *out,
                                    struct errmsg *why);
void segment_scan_end(struct segment_scan *s);

#endif
