/* broker/client/partitions.h -- a list of partitions, and their offsets in the log and in a group.
 *
 * Thread:    one.
 * Ownership: the list and what it returns live in `a->arena`. Topic names are borrowed.
 */
#ifndef FLUXMQ_BROKER_CLIENT_PARTITIONS_H
#define FLUXMQ_BROKER_CLIENT_PARTITIONS_H

#include "broker/client/router.h"

#define OFFSET_NONE        (-1)
#define TIMESTAMP_LATEST   (-1)
#define TIMESTAMP_EARLIEST (-2)

struct listed_partition {
    struct str topic;
    int32_t index;
    int32_t leader;       /* -1: none, or not looked up */
    int64_t offset;       /* committed, or to be committed; OFFSET_NONE */
    struct str metadata;  /* of the committed offset */
    int32_t leader_epoch; /* to be committed with the offset; -1: not known */
    struct uuid topic_id; /* as the metadata had it last; zero: not known */
};

/* A list of zeroes is empty. After adding, sort it before any other use. */
struct partition_list {
    struct listed_partition *v;
    int32_t n, capacity;
};

struct listed_partition *partitions_add(struct admin *a, struct partition_list *l, struct str topic,
                                        int32_t index);
/* Adds a topic's partitions: all, or those that `numbers` names as in "0,2,3". */
MUST_USE bool partitions_add_topic(struct admin *a, struct partition_list *l, struct str topic,
                                   struct str numbers);
/* Sorts by topic and index, and removes duplicates. */
void partitions_sort(struct partition_list *l);
/* The position in the list, or -1. */
int32_t partitions_find(const struct partition_list *l, struct str topic, int32_t index);
/* The offset that the list has for this partition of another list, or OFFSET_NONE. */
int64_t partitions_offset(const struct partition_list *l, const struct listed_partition *p);
/* Sets each partition's leader and topic id from new metadata, and returns that. */
struct metadata_response *partitions_find_leaders(struct admin *a, struct partition_list *l);
/* Fails if a topic has been deleted since its id was set, also if a new topic has its name. */
MUST_USE bool partitions_check_topics(struct admin *a, const struct partition_list *l);

enum offsets_mode {
    /* Without it, an offset that cannot be had soon is OFFSET_NONE and no failure. */
    OFFSETS_REQUIRED = 1,
    OFFSETS_COMMITTED = 2, /* the end is the last stable offset */
};
/* Returns for each partition the first offset at or after a time, or OFFSET_NONE if no record is
 * that new. `mode` is a set of enum offsets_mode. */
int64_t *partitions_list_offsets(struct admin *a, struct partition_list *l, int64_t timestamp,
                                 unsigned mode);

/* Adds all partitions for which the group has an offset to an empty list, and sorts it. */
MUST_USE bool partitions_fetch_committed(struct admin *a, struct str group,
                                         struct partition_list *out);
/* Commits the partitions that have an offset. A caller that is no member passes the generation -1
 * and an empty member id. Returns the first error code, or ERR_CLOSED if no response came; in both
 * cases the failure is recorded. For a member, a topic that has been deleted is no error. */
int partitions_commit(struct admin *a, struct str group, int32_t generation, struct str member_id,
                      const struct partition_list *l);
/* Deletes the group's offsets of these partitions. */
MUST_USE bool partitions_delete_committed(struct admin *a, struct str group,
                                          const struct partition_list *l);

#endif
