/* broker/lab/reference.h -- the whole output of one run: a multiset of rows, or the last row of
 * each key. That of a run without faults is the reference for a run with them.
 *
 * Thread:    one; no I/O.
 * Ownership: rows are copied.
 */
#ifndef FLUXMQ_BROKER_LAB_REFERENCE_H
#define FLUXMQ_BROKER_LAB_REFERENCE_H

#include "broker/lab/canon.h"
#include "broker/lab/verdict_core.h"
#include "protocol/base/hmap.h"

#define REFERENCE_BYTES_MAX ((size_t)256 << 20)
#define REFERENCE_ROW_BYTES 128 /* that each row counts beside its key and value */

struct reference_row {
    struct hmap_node node;
    struct reference_row *next; /* in the order of their first copies */
    struct canon_row text;
    char *storage;
    struct record_place place; /* of the first copy, or of the last value */
    uint64_t identity;         /* from verdict_core_hash() */
    int64_t copies;            /* 0: a tombstone has deleted the key */
};

struct reference {
    bool keeps_last, is_sink;
    bool is_over_limit;
    int64_t records;
    /* With `keeps_last`: the records that have no key, or follow their key's in another partition.
     */
    int64_t keyless, scattered;
    uint64_t digest_at_start; /* the caller's, of a sink */
    size_t bytes;
    struct hmap index;
    struct reference_row *first, *last;
};

void reference_init(struct reference *r, bool keeps_last, bool is_sink);
void reference_deinit(struct reference *r);

/* Returns the row that has taken it, or NULL if it is over the limit or lacks a key that it needs.
 */
const struct reference_row *reference_add(struct reference *r, struct canon_row text,
                                          struct record_place place, uint64_t identity);
/* The row of `r` that stands for a row of another output, or NULL if it has no copy. */
const struct reference_row *reference_find(const struct reference *r,
                                           const struct reference_row *row);
/* Appends a sentence for each reason why this output cannot be compared. */
void reference_explain(const struct reference *r, json_t *doubts);
/* Returns NULL if two runs without faults agree, or else a new text that says where they differ,
 * and what the user can do. */
json_t *reference_difference(const struct reference *first, const struct reference *second);

#endif
