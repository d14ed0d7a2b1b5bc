/* storage/tier/tier_builder.h -- makes a data object from a log's batches, and adds it to the draft
 * of the next manifest.
 *
 * TS2: each batch is checked against its CRC and against the offsets before it.
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_TIER_BUILDER_H
#define FLUXMQ_STORAGE_TIER_BUILDER_H

#include "storage/tier/tier_manifest.h"
#include "storage/tier/tier_object.h"

struct tier_builder {
    struct tier_manifest *draft;
    struct tier_entry entry; /* its end offset is where the next batch must be read */
    struct tier_footer footer;
    uint8_t *bytes;
    size_t size, capacity;
};

/* The object begins at `base_offset`, which is at least tier_draft_next_offset(). If it is higher,
 * the draft records a gap. If the object gets a batch but is not stored, discard the draft. */
void tier_builder_init(struct tier_builder *b, struct tier_manifest *draft, uint64_t id,
                       int64_t base_offset);
void tier_builder_deinit(struct tier_builder *b);

/* Returns space for `size` further bytes. Fill it with whole batches, and call the next function.
 */
uint8_t *tier_builder_space(struct tier_builder *b, size_t size);
/* Returns false if a batch is damaged or out of order. */
MUST_USE bool tier_builder_take(struct tier_builder *b, size_t size);

/* Adds the footer to `bytes`, and the object to the draft. The object must have a batch. `aborted`
 * is what TS4 asks for. Returns false if the footer would be too large. */
MUST_USE bool tier_builder_finish(struct tier_builder *b,
                                  const struct completed_transaction *aborted, size_t aborted_count,
                                  int64_t now_ms);

#endif
