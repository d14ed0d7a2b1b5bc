/* raft-meta/groups/group_changes.h -- a GroupChange command while it is being filled.
 *
 * The cores of groups say what is to be kept of them as records: a kind, an id, a protobuf message
 * (proto/meta_group.proto).
 *
 * Thread: one at a time. Memory: its own; the command and all in it live until _deinit().
 */
#ifndef FLUXMQ_RAFT_META_GROUP_CHANGES_H
#define FLUXMQ_RAFT_META_GROUP_CHANGES_H

#include "meta_command.pb-c.h"
#include "protocol/base/bytes.h"

enum group_record_kind {
    GROUP_RECORD_RUNNING = 'A', /* without id */
    GROUP_RECORD_CLASSIC = 'g', /* without id */
    GROUP_RECORD_CLASSIC_MEMBER = 'm',
    GROUP_RECORD_CONSUMER = 'G', /* without id */
    GROUP_RECORD_CONSUMER_MEMBER = 'M',
    GROUP_RECORD_PATTERN = 'R', /* read after the members: records come by their keys */
    GROUP_RECORD_TOPIC_LIST = 'S',
    GROUP_RECORD_SHARE = 'H', /* without id */
    GROUP_RECORD_SHARE_MEMBER = 'h',
    GROUP_RECORD_STREAMS = 'T',  /* without id; beside the records of a consumer group */
    GROUP_RECORD_TOPOLOGY = 'Y', /* without id */
};

struct group_changes {
    MetaGroupChange change; /* group and epoch are the caller's to set */
    size_t record_capacity, removed_capacity;
    size_t bytes;
};

void group_changes_init(struct group_changes *c);
void group_changes_deinit(struct group_changes *c);

/* `hash` is that of the record as it was stored last, 0 for never: what is the same is left out. */
void group_changes_put(struct group_changes *c, enum group_record_kind kind, struct str id,
                       const ProtobufCMessage *m, uint64_t *hash);
void group_changes_put_bytes(struct group_changes *c, enum group_record_kind kind, struct str id,
                             struct bytes value);
void group_changes_remove(struct group_changes *c, enum group_record_kind kind, struct str id);

/* What `from` removes is removed by `c`. */
void group_changes_move_removed(struct group_changes *c, struct group_changes *from);

#endif
