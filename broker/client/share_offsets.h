/* broker/client/share_offsets.h -- reads, resets and deletes the start offsets of a share group.
 *
 * Thread:    one. Calls with `a` block.
 * Ownership: results live in `a->arena`, unless they are JSON.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SHARE_OFFSETS_H
#define FLUXMQ_BROKER_CLIENT_SHARE_OFFSETS_H

#include <jansson.h>

#include "broker/client/partitions.h"

/* Fails if the cluster has no share groups. */
MUST_USE bool share_offsets_check_support(struct admin *a);

/* A new array with a row for each partition of a response's group. A row has "topic", "partition",
 * "offset", "lag", "error", "acquired", "dead_letters_pending", "oldest_holder" and "dropped". A
 * value that is not known is null. Only fluxmq reports the last four, if the request has the tag
 * for them. */
json_t *share_offsets_rows(struct arena *arena,
                           const struct describe_share_group_offsets_response *r, int32_t group);
/* Returns these rows for one group, or NULL. The error of a partition is no failure. */
json_t *share_offsets_describe(struct admin *a, struct str group);
/* Adds the group's partitions to an empty list, and sorts it. If a start offset cannot be read, it
 * warns, and that offset is OFFSET_NONE. */
MUST_USE bool share_offsets_fetch(struct admin *a, struct str group, struct partition_list *out);

/* The group must have no members. A reset creates a group that does not exist. */
MUST_USE bool share_offsets_reset(struct admin *a, struct str group,
                                  const struct partition_list *l);
MUST_USE bool share_offsets_delete(struct admin *a, struct str group, struct str_array topics);
/* Each row has "topic", "partition", and the "count" of dropped records that the user has seen. The
 * group may have members. */
MUST_USE bool share_offsets_clear_drops(struct admin *a, struct str group, const json_t *rows);

#endif
