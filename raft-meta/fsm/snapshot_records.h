/* raft-meta/fsm/snapshot_records.h -- the records of a snapshot, without their framing.
 *
 * snapshot.c implements this. snapshot_encoder.c and snapshot_decoder.c add the chunks and the
 * manifest.
 */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_RECORDS_H
#define FLUXMQ_RAFT_META_SNAPSHOT_RECORDS_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/fsm/snapshot.h"

struct group_image;

/* Where a record stands. Encoding can resume only at a record of a group. */
struct snapshot_position {
    const struct group_image *group; /* NULL: the record belongs to no group */
    size_t record;                   /* how many of the group's records precede it */
};

struct snapshot_sink {
    /* Returns false if it wants no more records. */
    bool (*put)(void *ctx, const MetaSnapshotRecord *r, struct snapshot_position at);
    void *ctx;
};

uint16_t snapshot_format_of(const struct image *i);
/* `from` is zero for the first record, or a position in a group that a sink was given. */
void snapshot_records_put(const struct image *i, struct snapshot_position from,
                          const struct snapshot_sink *sink);

/* An image that is being built. The caller sets `image`, and frees it and `group`. */
struct snapshot_records {
    struct image *image;
    struct uuid topic; /* whose partitions may follow */
    bool has_topic;
    char *group; /* whose offsets may follow; NULL: none yet */
    const char *problem;
};

/* Adds the records of one chunk. If either function returns false, `problem` says why. */
bool snapshot_records_take(struct snapshot_records *d, const uint8_t *bytes, size_t size);
bool snapshot_records_end(struct snapshot_records *d);

#endif
