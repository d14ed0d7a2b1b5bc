/* raft-meta/quorum/feed_download.h -- what an observer has received and cannot apply yet.
 *
 * A *download* decodes a snapshot as its pieces arrive, so the snapshot never exists as a whole.
 * The *backlog* holds the entries that follow the snapshot, until the snapshot is installed and the
 * observer has applied them.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_FEED_DOWNLOAD_H
#define FLUXMQ_RAFT_META_FEED_DOWNLOAD_H

#include "protocol/base/list.h"
#include "raft-meta/fsm/snapshot.h"

#define FEED_BACKLOG_BYTES_MAX SNAPSHOT_BYTES_MAX

struct feed_download {
    uint64_t index; /* of the snapshot; 0: none is being downloaded */
    uint64_t received_bytes, snapshot_bytes;
    struct snapshot_decoder *decoder; /* NULL before the first piece */
    struct list backlog;
    uint64_t backlog_index; /* of its last entry, or of the snapshot before the first entry */
    size_t backlog_bytes;
};

struct feed_entry {
    struct list_node node;
    uint64_t index;
    int32_t size; /* -1: it holds no commands */
    uint8_t bytes[];
};

void feed_download_init(struct feed_download *d);
/* Drops the snapshot and the backlog, and expects the snapshot at `index`; 0 for none. */
void feed_download_reset(struct feed_download *d, uint64_t index);
/* Whether new entries must join the backlog. */
bool feed_download_is_active(const struct feed_download *d);

/* Whether a piece continues the snapshot. Any values may be passed. */
bool feed_download_expects(const struct feed_download *d, int64_t snapshot_bytes, int64_t offset,
                           struct bytes piece);
/* Decodes an expected piece. After the last piece, `*out` is the image and only the backlog is
 * left. Before it, `*out` is NULL. The errors are those of snapshot_decode(). */
MUST_USE enum err feed_download_add_piece(struct feed_download *d, uint64_t snapshot_bytes,
                                          struct bytes piece, struct image **out,
                                          struct errmsg *why);

/* Copies the entry that follows `backlog_index`. */
void feed_download_add_entry(struct feed_download *d, struct bytes entry);
/* The oldest entry, which the caller frees. Returns NULL if there is none, or if the snapshot is
 * not complete. */
struct feed_entry *feed_download_take_entry(struct feed_download *d);

#endif
