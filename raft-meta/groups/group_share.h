/* raft-meta/groups/group_share.h -- the members of one share group (KIP-932).
 *
 * Each change of the members, their subscriptions or their topics begins a group epoch. The first
 * heartbeat after the assignment interval makes the assignments for that epoch (KIP-1263). Members
 * may share a partition, so nothing is revoked: each member gets its whole new assignment with its
 * next heartbeat. The locks on records belong to the partitions' leaders, and not to this group.
 *
 * This is a core without I/O. If a call says that the group must be stored, the response must wait
 * for that.
 *
 * Thread: one at a time. Ownership: it copies what it keeps. Units: `*_ns` are monotonic.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_SHARE_H
#define FLUXMQ_RAFT_META_GROUP_SHARE_H

#include "raft-meta/groups/group_texts.h"
#include "raft-meta/image/image.h"

#define SHARE_PROTOCOL_TYPE     "share"
#define SHARE_GROUP_EPOCH_JOIN  0
#define SHARE_GROUP_EPOCH_LEAVE (-1)

struct group_share;

struct group_share_options {
    int32_t size_max; /* group.share.max.size */
    int32_t session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms;
    uint64_t seed;
};

struct group_share_member {
    struct str id, client_id, client_host;
    struct str rack;          /* null: none */
    const struct str *topics; /* ascending names; members with the same names share the array */
    int32_t topic_count;
    int32_t epoch;
    struct partition_set assigned; /* the member knows it once its epoch is the assignment epoch */
};

struct group_share_heartbeat {
    struct str member_id, client_id, client_host;
    int32_t epoch;
    struct str rack; /* null: unchanged */
    const struct str *topics;
    int32_t topic_count; /* -1: unchanged */
};

struct group_share_result {
    const struct group_share_member *member; /* NULL: it has left */
    int32_t heartbeat_interval_ms;
    bool sends_assignment;
    bool must_store;
    struct errmsg why; /* after an error */
};

struct group_share *group_share_new(const struct group_share_options *o);
/* The members' sessions begin at `now_ns`. ERR_CORRUPT: the records cannot be read. */
MUST_USE enum err group_share_load(const struct group_share_options *o,
                                   const struct group_image *stored, uint64_t now_ns,
                                   struct group_share **out);
void group_share_free(struct group_share *g);
/* A new session timeout applies to each member from its next heartbeat. */
void group_share_configure(struct group_share *g, const struct group_share_options *o);

/* The errors change nothing: ERR_UNKNOWN_MEMBER_ID, ERR_FENCED_MEMBER_EPOCH and
 * ERR_GROUP_MAX_SIZE_REACHED. */
MUST_USE enum err group_share_on_heartbeat(struct group_share *g,
                                           const struct group_share_heartbeat *h,
                                           const struct image *i, uint64_t now_ns,
                                           struct group_share_result *out);
/* Removes the members whose sessions have ended. True: the group must be stored. */
bool group_share_on_time(struct group_share *g, uint64_t now_ns);
uint64_t group_share_next_ns(const struct group_share *g); /* UINT64_MAX: never */
/* Adds the records that have changed. The first call adds all of them. */
void group_share_store(struct group_share *g, int64_t now_ms, struct group_changes *c);

int32_t group_share_epoch(const struct group_share *g);
int32_t group_share_assignment_epoch(const struct group_share *g);
int32_t group_share_member_count(const struct group_share *g);
/* Pass NULL for the first member. NULL follows the last one. */
const struct group_share_member *group_share_member_next(const struct group_share *g,
                                                         const struct group_share_member *after);
struct group_texts *group_share_texts(struct group_share *g);

#endif
