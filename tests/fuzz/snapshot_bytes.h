/* tests/fuzz/snapshot_bytes.h -- snapshots in one piece, for the targets that decode them. */
#ifndef FLUXMQ_TESTS_SNAPSHOT_BYTES_H
#define FLUXMQ_TESTS_SNAPSHOT_BYTES_H

#include <string.h>

#include "meta_snapshot.pb-c.h"
#include "protocol/base/hmap.h"
#include "raft-meta/fsm/snapshot.h"

/* A snapshot whose only chunk is these bytes. The caller frees it. */
static inline uint8_t *snapshot_bytes_around(const uint8_t *chunk, size_t chunk_size, size_t *size)
{
    MetaSnapshotManifest m = META_SNAPSHOT_MANIFEST__INIT;
    MetaSnapshotChunk c = META_SNAPSHOT_CHUNK__INIT, *list[] = {&c};
    size_t length;
    uint8_t *bytes;

    c.size = chunk_size;
    c.hash = hash_bytes(SNAPSHOT_HASH_SEED, chunk, chunk_size);
    m.format = SNAPSHOT_FORMAT;
    m.index = 5;
    m.n_chunks = 1;
    m.chunks = list;
    length = meta_snapshot_manifest__get_packed_size(&m);
    *size = SNAPSHOT_HEADER_SIZE + length + chunk_size;
    bytes = xcalloc(1, *size);
    memcpy(bytes, (const uint8_t[]){'F', 'M', 'Q', 'S'}, 4);
    store_be16(bytes + 4, SNAPSHOT_FORMAT);
    store_be32(bytes + 8, (uint32_t)length);
    (void)meta_snapshot_manifest__pack(&m, bytes + SNAPSHOT_HEADER_SIZE);
    store_be64(bytes + 12, hash_bytes(SNAPSHOT_HASH_SEED, bytes + SNAPSHOT_HEADER_SIZE, length));
    if (chunk_size > 0)
        memcpy(bytes + SNAPSHOT_HEADER_SIZE + length, chunk, chunk_size);
    return bytes;
}

/* The snapshot of an image. The caller frees it. */
static inline uint8_t *snapshot_bytes_of(const struct image *i, size_t *size)
{
    struct snapshot s;

    snapshot_encode(i, &s);

    uint8_t *bytes = xmalloc(s.bytes_total);

    *size = 0;
    for (size_t k = 0; k < s.part_count; k++) {
        memcpy(bytes + *size, s.parts[k].bytes, s.parts[k].size);
        *size += s.parts[k].size;
    }
    snapshot_deinit(&s);
    return bytes;
}

#endif
