/* storage/tools/last_values.h -- the last value of each key in two replicas of a compacted
 * partition, for `fluxmq verify --compare`.
 *
 * Memory is bounded: if there are more than `keys_max` keys, only a share of them is kept, chosen
 * by their hashes, and it is the same share in both replicas.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_LAST_VALUES_H
#define FLUXMQ_STORAGE_LAST_VALUES_H

#include "protocol/records/record_batch.h"

#define LAST_VALUES_KEYS_MAX ((size_t)1 << 19)

struct last_values;

struct last_values *last_values_new(size_t keys_max);
void last_values_free(struct last_values *v);

/* Takes the records in [from, to) of a data batch of replica `side`, which is 0 or 1. The batches
 * of one replica must come in order. Returns false if the records cannot be parsed. */
MUST_USE bool last_values_add(struct last_values *v, int side, const struct record_batch *b,
                              int64_t from, int64_t to);

struct last_values_result {
    uint64_t share;     /* one key in this many was compared */
    uint64_t differing; /* keys among them */
    /* Of the differing key with the lowest offset: where each replica has its last value, or -1 if
     * the key is deleted or absent there. */
    int64_t offsets[2];
};
struct last_values_result last_values_compare(const struct last_values *v);

#endif
