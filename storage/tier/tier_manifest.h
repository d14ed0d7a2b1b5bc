/* storage/tier/tier_manifest.h -- the list of a partition's objects in the bucket.
 *
 * A manifest and its pages never change. Each TIER_PAGE_ENTRIES entries move into a page, so a
 * manifest stays small however long the partition is. The first page may still list objects that
 * end at or below the start offset. Those objects no longer belong to the manifest.
 *
 * Both are big-endian, and end with the CRC-32C of all that precedes it:
 *   manifest  "FMTM", int16 version (0), folder, int32 partition, int64 generation, int64 id, the
 *             other numbers of `struct tier_manifest` in their order, the topic's name, and then
 *             configs, epochs, open transactions, pages and objects, each with an int32 count.
 *   page      "FMTP", the same version, place and name, and its objects with an int32 count.
 * A text has an int32 length. An entry has the numbers of `struct tier_entry` in their order.
 *
 * This is a core. Thread: one at a time; a decoded manifest or page may be read by any.
 */
#ifndef FLUXMQ_STORAGE_TIER_MANIFEST_H
#define FLUXMQ_STORAGE_TIER_MANIFEST_H

#include "storage/format/leader_epoch.h"
#include "storage/tier/tier_key.h"

#define TIER_PAGE_ENTRIES       1024
#define TIER_MANIFEST_BYTES_MAX ((size_t)64 << 20)

/* A data object, or a page with the totals of its objects. */
struct tier_entry {
    struct tier_name name;
    /* The object's first batch may begin before `base_offset`, or after it. */
    int64_t base_offset, end_offset;
    int64_t max_timestamp_ms; /* -1: no batch has one */
    int64_t youngest_ms;      /* for retention: that timestamp, or else the time of the upload */
    int64_t size_bytes;       /* of the batches; the footer follows them */
    int32_t footer_bytes;     /* 0 for a page */
};

/* Offsets ascend, and no two entries overlap. */
struct tier_entries {
    struct tier_entry *v;
    int32_t count;
};

/* A transaction with records below the tiered end, and with its marker above it (TS5). */
struct tier_open_txn {
    int64_t producer_id;
    int16_t producer_epoch;
    bool is_aborted;
};

struct tier_config {
    char *key, *value;
};

struct tier_manifest {
    struct tier_place place;
    struct tier_name name;
    int64_t start_offset, end_offset;
    int64_t size_bytes; /* of the objects that end above the start offset */
    int64_t written_ms;
    /* The last offsets that had left the local logs before they were uploaded. Both are 0 if there
     * are none above the start offset. No entry covers them. */
    int64_t gap_offset, gap_end_offset;
    int32_t end_epoch; /* -1: nothing was uploaded */
    int32_t partition_count;
    char *topic;
    struct tier_config *configs; /* the topic's own */
    struct tier_open_txn *open;  /* by producer id */
    int32_t config_count, open_count;
    struct leader_epochs epochs; /* of the batches from the start offset to the tiered end */
    struct tier_entries pages;   /* they precede the objects */
    struct tier_entries objects;
};

struct tier_page {
    struct tier_place place;
    struct tier_name name;
    struct tier_entries objects; /* at least one */
};

/* The first entry that ends above `offset`, or `count`. */
int32_t tier_entries_find(const struct tier_entries *e, int64_t offset);
void tier_entries_add(struct tier_entries *e, const struct tier_entry *entry);

void tier_manifest_deinit(struct tier_manifest *m);
void tier_page_deinit(struct tier_page *p);
/* The memory that it holds. */
size_t tier_manifest_bytes(const struct tier_manifest *m);

/* malloc'ed. NULL if it would be larger than TIER_MANIFEST_BYTES_MAX. */
uint8_t *tier_manifest_encode(const struct tier_manifest *m, size_t *size);
uint8_t *tier_page_encode(const struct tier_page *p, size_t *size);
/* After a failure, `out` is empty. */
MUST_USE bool tier_manifest_decode(struct bytes in, struct tier_manifest *out);
MUST_USE bool tier_page_decode(struct bytes in, struct tier_page *out);

#endif
