#include "raft-meta/image/id_blocks.h"

#include <string.h>

#include "protocol/base/check.h"

static unsigned block_of(int32_t id)
{
    CHECK(id >= 0);
    return (unsigned)id / ID_BLOCK_SIZE;
}

bool id_blocks_has(const struct id_blocks *b, int32_t id)
{
    return (b->bits[block_of(id) / 8] & 1u << block_of(id) % 8) != 0;
}

bool id_blocks_is_empty(const struct id_blocks *b)
{
    static const struct id_blocks empty;

    return memcmp(b->bits, empty.bits, sizeof b->bits) == 0;
}

void id_blocks_add(struct id_blocks *b, int32_t id)
{
    b->bits[block_of(id) / 8] |= (uint8_t)(1u << block_of(id) % 8);
}

bool id_blocks_merge(struct id_blocks *into, const struct id_blocks *from)
{
    bool has_grown = false;

    for (size_t i = 0; i < sizeof into->bits; i++) {
        has_grown = has_grown || (from->bits[i] & ~into->bits[i]) != 0;
        into->bits[i] |= from->bits[i];
    }
    return has_grown;
}

int32_t id_blocks_skip(const struct id_blocks *b, int32_t id)
{
    for (int64_t next = id; next <= INT32_MAX; next += ID_BLOCK_SIZE) {
        if (!id_blocks_has(b, (int32_t)next))
            return (int32_t)next;
    }
    return id;
}

bool id_blocks_load(struct id_blocks *out, const uint8_t *bytes, size_t size)
{
    *out = (struct id_blocks){{0}};
    if (size == sizeof out->bits)
        memcpy(out->bits, bytes, size);
    return size == 0 || size == sizeof out->bits;
}
