/* raft-meta/image/id_blocks.h -- a coarse set of schema ids, with one bit for each block of ids.
 *
 * Its size does not depend on the number of schemas or contexts. Block n is bit n % 8 of byte n /
 * 8, and these bytes are stored. Ids are not negative.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_RAFT_META_ID_BLOCKS_H
#define FLUXMQ_RAFT_META_ID_BLOCKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ID_BLOCK_SIZE  (1 << 20)
#define ID_BLOCK_COUNT 2048

struct id_blocks {
    uint8_t bits[ID_BLOCK_COUNT / 8];
};

bool id_blocks_has(const struct id_blocks *b, int32_t id);
bool id_blocks_is_empty(const struct id_blocks *b);
void id_blocks_add(struct id_blocks *b, int32_t id);
/* Returns whether `into` has grown. */
bool id_blocks_merge(struct id_blocks *into, const struct id_blocks *from);
/* Raises `id` by whole blocks until it is outside the set. Imports can touch every block, and must
 * not use up the ids of all contexts. So if no higher block is free, it returns `id`. */
int32_t id_blocks_skip(const struct id_blocks *b, int32_t id);
/* A size of 0 gives the empty set. Returns false if the size is wrong. */
bool id_blocks_load(struct id_blocks *out, const uint8_t *bytes, size_t size);

#endif
