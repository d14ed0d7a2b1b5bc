/* raft-meta/groups/group_kind.h -- the kinds of group, which share one space of group ids.
 *
 * Code that depends on the kind switches on it without a default, so that the compiler names every
 * place that a new kind must handle.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_KIND_H
#define FLUXMQ_RAFT_META_GROUP_KIND_H

#include "raft-meta/image/group_table.h"

enum group_kind {
    GROUP_CLASSIC,
    GROUP_CONSUMER, /* KIP-848 */
    GROUP_SHARE,    /* KIP-932 */
    GROUP_STREAMS,  /* KIP-1071 */
};

/* If `stored` is NULL or has only offsets, the kind is GROUP_CLASSIC, as in Kafka. */
enum group_kind group_stored_kind(const struct group_image *stored);
/* The type that ListGroups reports. */
struct str group_kind_name(enum group_kind kind);
/* Whether a group of this kind can have committed offsets. */
bool group_kind_commits_offsets(enum group_kind kind);

#endif
