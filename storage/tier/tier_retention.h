/* storage/tier/tier_retention.h -- finds the start offset that retention gives a tiered partition.
 *
 * The caller shows it the committed objects in order, and then the local segments above the tiered
 * end. So no byte counts twice, and no upload counts before the quorum has committed it (TS6).
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_TIER_RETENTION_H
#define FLUXMQ_STORAGE_TIER_RETENTION_H

#include "storage/tier/tier_manifest.h"

struct tier_retention {
    int64_t retention_ms, retention_bytes; /* -1: no limit */
    int64_t now_ms;
    int64_t aged_offset;  /* the records from here on have not been in the cluster for that long */
    int64_t size_bytes;   /* of all that has not been dropped */
    int64_t start_offset; /* at first the committed one */
};

/* Returns true if the piece is dropped. After false, the caller shows no further piece. Only the
 * end offset, the size and the youngest time of `piece` count. */
static inline bool tier_retention_drops(struct tier_retention *r, const struct tier_entry *piece)
{
    bool is_deleted = piece->end_offset <= r->start_offset;
    bool is_old = r->retention_ms >= 0 && r->now_ms - piece->youngest_ms > r->retention_ms &&
                  piece->end_offset <= r->aged_offset; /* AG1 */
    bool is_surplus =
        r->retention_bytes >= 0 && r->size_bytes - piece->size_bytes >= r->retention_bytes;

    if (!is_deleted && !is_old && !is_surplus)
        return false;
    r->size_bytes -= piece->size_bytes;
    r->start_offset = MAX(r->start_offset, piece->end_offset);
    return true;
}

#endif
