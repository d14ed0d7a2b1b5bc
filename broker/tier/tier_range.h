/* broker/tier/tier_range.h -- consecutive blocks of a data object, in memory.
 *
 * A tiered topic may have been compacted earlier, so a read follows the rules CR1 to CR4 of
 * storage/log/log_consumer.h, except that it adds no filler.
 *
 * This is a core. Thread: one at a time until tier_range_accept() has succeeded, and then any.
 */
#ifndef FLUXMQ_BROKER_TIER_RANGE_H
#define FLUXMQ_BROKER_TIER_RANGE_H

#include "storage/log/log.h"
#include "storage/tier/tier_object.h"

/* A batch that has lost its last records. */
struct tier_short_batch {
    uint32_t position;
    uint32_t crc; /* if the batch ended with its last record */
    int64_t last_record_offset;
};

struct tier_range {
    struct tier_footer footer; /* only the range's blocks, and no transactions */
    uint8_t *bytes;            /* NULL until they are accepted */
    size_t size;
    struct tier_short_batch *short_batches; /* by position */
    size_t short_count;
};

void tier_range_init(struct tier_range *r, const struct tier_footer *f, int32_t first,
                     int32_t count);
void tier_range_deinit(struct tier_range *r);
/* The memory that it holds, or will hold after the download. */
size_t tier_range_bytes(const struct tier_range *r);
int64_t tier_range_end_offset(const struct tier_range *r);

/* Takes `r->size` malloc'ed bytes. It frees them and returns false unless each block consists of
 * whole batches with ascending offsets, and ends where the footer says. It may decompress, so it
 * must not run on a worker. */
MUST_USE bool tier_range_accept(struct tier_range *r, uint8_t *bytes);

/* Adds the batches from `o->offset` on to `out->data`, as slices of `view`, which stands for the
 * range's bytes. Sets `out->bytes`, and sets `out->more` if it has met a record. Returns the offset
 * from which to read on. */
int64_t tier_range_read(const struct tier_range *r, struct iobuf *view,
                        const struct log_read_options *o, struct log_read_result *out);

/* These two search accepted batches for records at or after `from`. They may decompress. */
/* The first record with this timestamp or a later one. Returns false if there is none. */
bool tier_range_find_time(struct bytes batches, int64_t from, int64_t timestamp_ms,
                          struct timestamp_offset *out);
/* Replaces `best` with the first record that has the greatest timestamp, if that is greater. */
void tier_range_find_max(struct bytes batches, int64_t from, struct timestamp_offset *best);

#endif
