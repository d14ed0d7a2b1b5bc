/* storage/cleaner/key_map.h -- which records of the dirty part of a log are the last of their keys.
 *
 * Records are added in the order of the log, and each gets the next *ordinal*, from 0 on. A hash
 * table holds the latest ordinal of each key. Two bits for each ordinal say whether that record is
 * live, which means the last of its key, and whether it is a tombstone. So the second pass over the
 * dirty part hashes no key, and it can drop or copy most batches without decompressing them.
 *
 * The table and the bits together never take more than the budget. They never grow: if either is
 * full, the round ends at that record.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_KEY_MAP_H
#define FLUXMQ_STORAGE_KEY_MAP_H

#include "storage/cleaner/key_hash.h"

/* A smaller budget is raised to this, so that every round makes progress. */
#define KEY_MAP_BYTES_MIN 256
#define KEY_MAP_LOAD_MIN  0.01

struct __attribute__((packed, aligned(4))) key_slot {
    uint64_t low, high;
    uint32_t ordinal_plus_one; /* 0: the slot is free */
};

struct key_map {
    struct key_slot *slots;
    uint32_t slot_count, key_count, keys_max;
    uint64_t *live, *tombstones;
    uint32_t record_count, records_max;
    size_t bytes; /* allocated */
};

/* Makes a map for about `records` records. Returns false if the memory is not available. */
MUST_USE bool key_map_init(struct key_map *m, uint64_t records, uint64_t budget_bytes,
                           double load_factor);
void key_map_deinit(struct key_map *m);

static inline uint32_t key_map_home(const struct key_map *m, struct key_hash hash)
{
    return (uint32_t)((hash.low >> 32) * m->slot_count >> 32);
}

/* Call this some records ahead of key_map_add() or key_map_has(), to hide the cache miss. */
static inline void key_map_prefetch(const struct key_map *m, struct key_hash hash)
{
    const struct key_slot *home = &m->slots[key_map_home(m, hash)];

    __builtin_prefetch(home);
    __builtin_prefetch((const char *)(home + 1) - 1);
}

/* Adds the next record. A record without a key has a NULL hash and is never live. Returns false,
 * and changes nothing, if the map is full. */
MUST_USE bool key_map_add(struct key_map *m, const struct key_hash *hash, bool is_tombstone);
bool key_map_has(const struct key_map *m, struct key_hash hash);

static inline bool key_bit(const uint64_t *bits, uint64_t i)
{
    return (bits[i / 64] >> (i % 64) & 1) != 0;
}

/* Counts the live records among `count` ordinals, and says whether one of them is a tombstone. */
uint32_t key_map_count_live(const struct key_map *m, uint32_t first, uint32_t count,
                            bool *has_tombstone);

#endif
