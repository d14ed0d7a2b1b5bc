/* broker/tier/tier_lookup.h -- finds offsets, times and epochs in the cache, and plans read-ahead.
 *
 * A lookup goes from a manifest through a page and a footer to a range. It stops at the first item
 * that is missing, and makes its wait demand that item. The errors are those of tier_reader.h.
 *
 * Objects never change, so an older manifest is as good as the view's for the offsets that it
 * covers. A lookup uses it, and a reader of records has the view's read ahead. A new manifest thus
 * stalls no reader.
 *
 * This is a core. Thread: that of the cache. Results are valid until the cache may evict.
 */
#ifndef FLUXMQ_BROKER_TIER_LOOKUP_H
#define FLUXMQ_BROKER_TIER_LOOKUP_H

#include "broker/context/tier_view.h"
#include "broker/tier/tier_cache.h"

struct tier_lookup {
    struct tier_cache *cache;
    const struct tier_view *view;
    struct tier_wait *wait; /* NULL: what is missing is only read ahead */
    uint64_t now_ns;
};

#define TIER_ANY_TIME INT64_MIN

struct tier_spot {
    struct tier_item *footer, *range;
    int32_t block; /* in the footer */
};

/* Finds the first block that ends above `offset`, and that has this timestamp or a later one.
 * Offsets that lie between the manifest's objects are skipped. ERR_NOT_FOUND means that no such
 * block begins below `limit` and the tiered end. Only a lookup of TIER_ANY_TIME reads ahead. */
MUST_USE enum err tier_lookup_block(const struct tier_lookup *l, int64_t offset, int64_t limit,
                                    int64_t timestamp_ms, struct tier_spot *out);

/* The greatest timestamp of the blocks that end above `offset`, or -1. */
MUST_USE enum err tier_lookup_max_timestamp(const struct tier_lookup *l, int64_t offset,
                                            int64_t *out);

MUST_USE enum err tier_lookup_epoch_at(const struct tier_lookup *l, int64_t offset, int32_t *out);
/* As leader_epochs_end_offset(), for an epoch that is below the view's `end_epoch`. */
MUST_USE enum err tier_lookup_epoch_end(const struct tier_lookup *l, int32_t epoch,
                                        int32_t *epoch_out, int64_t *end_out);

#endif
