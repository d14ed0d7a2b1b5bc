/* raft-meta/groups/group_share_internal.h -- what the files behind group_share.h have in common.
 *
 *     group_share.c         members, heartbeats and sessions
 *     group_share_topics.c  subscribed topics and assignments
 *     group_share_survey.c  partitions that are lent to idle members
 *     group_share_store.c   the group as records
 */
#ifndef FLUXMQ_RAFT_META_GROUP_SHARE_INTERNAL_H
#define FLUXMQ_RAFT_META_GROUP_SHARE_INTERNAL_H

#include "protocol/base/heap.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "raft-meta/groups/group_share.h"

struct group_share_entry {
    struct group_share_member member; /* its short texts lie in `memory` */
    int32_t previous_epoch;           /* the epoch that it has if our last response was lost */
    struct list_node node;
    struct text_node by_id;
    struct heap_node session; /* the key is the session's end */
    struct topic_list *list;  /* of member.topics */
    struct member_size size;
    struct partition_set lent; /* the part of member.assigned that is beyond its share (SH8) */
    uint64_t lent_until_ns;
    char *memory;
    uint64_t stored_hash; /* 0: this core has not stored it */
    bool is_changed;
};

struct group_share {
    struct group_share_options options;
    int32_t epoch, assignment_epoch;
    uint64_t topics_hash;  /* of the subscribed topics and their partition counts */
    uint64_t topics_index; /* image_topics_index() when that hash was computed; 0: never */
    uint64_t survey_began_ns, survey_due_ns;
    uint64_t surveyed_hash; /* the topics_hash at the last survey */
    bool is_starting;       /* the survey that is under way fixes start offsets (SH11) */
    uint64_t assigned_ns;
    bool has_assigned;   /* assigned_ns is valid */
    struct list entries; /* in the order in which they joined */
    struct hmap ids;
    struct heap sessions;
    struct group_texts texts;
    struct group_changes gone; /* the records of members that have left since it was stored */
    uint64_t stored_hash;
    bool is_changed;
};

static inline struct group_share_entry *group_share_entry_at(struct list_node *n)
{
    return list_entry(n, struct group_share_entry, node);
}

/* Adds a member with the texts and topics of `m`, and begins its session. */
struct group_share_entry *group_share_add(struct group_share *g, const struct group_share_member *m,
                                          uint64_t now_ns);
void group_share_begin_epoch(struct group_share *g);
/* The earliest time at which the next assignments may be made. */
uint64_t group_share_assignment_due_ns(const struct group_share *g);
/* Begins an epoch if the subscribed topics have changed, and makes the assignments if they are due.
 */
void group_share_follow_topics(struct group_share *g, const struct image *i, uint64_t now_ns);
/* Removes the topics to which the member does not subscribe from the set. */
void group_share_trim(const struct group_share_member *m, struct partition_set *s,
                      const struct image *i);

#endif
