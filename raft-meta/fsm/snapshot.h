/* raft-meta/fsm/snapshot.h -- the whole image as bytes, and back.
 *
 *   snapshot = "FMQS", u16 format, u16 zero, u32 length of the manifest, u64 its hash,
 *              manifest (MetaSnapshotManifest), chunk, chunk ...
 *   chunk    = up to CHUNK_BYTES_MAX bytes of records: u32 length, a packed MetaSnapshotRecord
 *
 * Numbers of the framing are big endian; a hash is XXH3-64 under a fixed seed. The finalized level
 * of `fluxmq.version` chooses the format: what a registered node cannot read is not written.
 * Records come in the order: cluster, features, brokers, voters, topics each with its partitions,
 * configs, users, ACLs, lanes, coordinators, groups each with its offsets; each kind sorted by its
 * key. So equal images give equal bytes, on every node, and snapshot_digest() tells them apart
 * [H24].
 *
 * The image lies inside the libraft snapshot, which fits one file and one message: 10,000
 * partitions take about 1 MiB, a million committed offsets of 100,000 groups some 20.
 *
 * Thread: encoding from any thread, for an image is immutable.
 */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_H
#define FLUXMQ_RAFT_META_SNAPSHOT_H

#include "raft-meta/image/image.h"

#define SNAPSHOT_FORMAT      4 /* the newest; 1 has no voters, 2 no groups, 3 ends at level 7 */
#define SNAPSHOT_HASH_SEED   0x736e6170ull
#define CHUNK_BYTES_MAX      (1 << 20)
#define SNAPSHOT_HEADER_SIZE 20
#define SNAPSHOT_BYTES_MAX   (1ull << 30)

struct snapshot_part {
    uint8_t *bytes; /* malloc'ed */
    size_t size;
};

struct snapshot {
    struct snapshot_part *parts; /* header and manifest, then the chunks */
    size_t part_count;
    size_t bytes_total;
};

void snapshot_encode(const struct image *i, struct snapshot *out);
void snapshot_deinit(struct snapshot *s);

/* Checks everything before it believes it: framing, hashes, order, counts, references.
 * Errors: ERR_CORRUPT, ERR_UNSUPPORTED_VERSION (a newer format); `why` says what and where. */
MUST_USE enum err snapshot_decode(const uint8_t *bytes, size_t size, struct image **out,
                                  struct errmsg *why);

/* Equal for equal images. */
uint64_t snapshot_digest(const struct image *i);

#endif
