/* raft-meta/fsm/snapshot.h -- the whole image as bytes, and back.
 *
 *   snapshot = "FMQS", u16 format, u16 zero, u32 length of the manifest, u64 its hash,
 *              manifest (MetaSnapshotManifest), chunk, chunk ...
 *   chunk    = up to CHUNK_BYTES_MAX bytes of records: u32 length, a packed MetaSnapshotRecord
 *
 * Numbers of the framing are big endian; a hash is XXH3-64 under a fixed seed. The finalized level
 * of `fluxmq.version` chooses the format: what a registered node cannot read is not written.
 * Records come in the order: cluster, features, brokers, voters, topics each with its partitions,
 * configs, users, ACLs, schemas, links, share partitions, lanes, coordinators, groups each with its
 * offsets; each kind sorted by its key. So equal images give equal bytes, on every node, and
 * snapshot_digest() tells them apart [H24].
 *
 * A snapshot is one file of libraft's (raft_snapshot_file.h): 10,000
 * partitions take about 1 MiB, a million committed offsets of 100,000 groups some 20.
 *
 * Thread: encoding from any thread, for an image is immutable.
 */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_H
#define FLUXMQ_RAFT_META_SNAPSHOT_H

#include "raft-meta/image/image.h"

#define SNAPSHOT_FORMAT      5 /* 1 has no voters, 2 no groups, 3 ends at level 7, and 4 at 11 */
#define SNAPSHOT_MAGIC       "FMQS"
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

/* For small images. A large one is encoded part by part, through a plan. */
void snapshot_encode(const struct image *i, struct snapshot *out);
void snapshot_deinit(struct snapshot *s);

/* Checks everything before it believes it: framing, hashes, order, counts, references.
 * Errors: ERR_CORRUPT, ERR_UNSUPPORTED_VERSION (a newer format); `why` says what and where. */
MUST_USE enum err snapshot_decode(const uint8_t *bytes, size_t size, struct image **out,
                                  struct errmsg *why);

/* ---- encoding part by part ----
 *
 * The manifest comes first and has the hash of every chunk, so a plan begins by encoding the whole
 * image once. It keeps the manifest, and where each chunk begins. It keeps the bytes of a chunk
 * only if the chunk begins outside the groups, which are the only part that is about as large in a
 * snapshot as in memory. */
struct snapshot_plan;

/* Takes as long as snapshot_encode(). The image must outlive the plan. */
struct snapshot_plan *snapshot_plan_new(const struct image *i);
void snapshot_plan_free(struct snapshot_plan *p);
size_t snapshot_plan_bytes(const struct snapshot_plan *p);
/* Part 0 is the header with the manifest, and each other part is a chunk. */
size_t snapshot_plan_part_count(const struct snapshot_plan *p);
size_t snapshot_plan_part_size(const struct snapshot_plan *p, size_t part);
/* In any order, and from several threads at once. The caller frees `out->bytes`. */
void snapshot_plan_encode_part(const struct snapshot_plan *p, size_t part,
                               struct snapshot_part *out);

/* ---- decoding piece by piece ----
 *
 * The checks and errors are those of snapshot_decode(). Besides the image, a decoder holds at most
 * one chunk. After an error it can only be freed. */
struct snapshot_decoder;

enum snapshot_decoding {
    SNAPSHOT_BUILD_IMAGE,
    SNAPSHOT_CHECK_HASHES, /* records are not read, and no image is built */
};

/* `size` is that of the whole snapshot. */
struct snapshot_decoder *snapshot_decoder_new(size_t size, enum snapshot_decoding mode);
void snapshot_decoder_free(struct snapshot_decoder *d);
/* Takes the next bytes, which may end anywhere. All pieces together must not exceed the size. */
MUST_USE enum err snapshot_decoder_add(struct snapshot_decoder *d, const uint8_t *bytes,
                                       size_t size, struct errmsg *why);
/* Call it once, after the last piece. With SNAPSHOT_CHECK_HASHES, `*out` is NULL. */
MUST_USE enum err snapshot_decoder_finish(struct snapshot_decoder *d, struct image **out,
                                          struct errmsg *why);

/* Equal for equal images. */
uint64_t snapshot_digest(const struct image *i);

#endif
