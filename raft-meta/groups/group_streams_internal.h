/* raft-meta/groups/group_streams_internal.h -- what the files behind group_streams.h share.
 *
 *     group_streams.c        heartbeats
 *     group_streams_tasks.c  targets, and the tasks that members report
 *     group_streams_roles.c  active and standby tasks within a process
 *     group_streams_store.c  the group as records
 */
#ifndef FLUXMQ_RAFT_META_GROUP_STREAMS_INTERNAL_H
#define FLUXMQ_RAFT_META_GROUP_STREAMS_INTERNAL_H

#include "raft-meta/groups/group_consumer_internal.h"
#include "raft-meta/groups/group_streams.h"

struct group_streams {
    struct group_streams_options options;
    struct group_consumer *members;
    struct streams_topology *topology; /* changes only while the group has no members */
    struct streams_plan plan;
    struct streams_notes notes;
    /* See MetaStreamsGroup. */
    bool is_ready, may_replace_topology;
    int32_t standby_replicas;
    uint32_t endpoint_changes;
    uint64_t delayed_until_ns; /* the end of the initial delay */
    uint64_t creation_due_ns;
    uint64_t listed_until_ns; /* until when the endpoint lists so far use up their rate */
    uint64_t stored_hash;
    bool is_changed, is_topology_stored;
};

/* Takes over `members` and `topology`. */
struct group_streams *group_streams_wrap(const struct group_streams_options *o,
                                         struct group_consumer *members,
                                         struct streams_topology *topology);
struct consumer_options group_streams_member_options(const struct group_streams_options *o);
void group_streams_set_shutdown(struct group_streams *g, struct str member_id);

/* ---- group_streams_roles.c ---- */

bool group_streams_is_blocked(const struct group_consumer *g, const struct member *m,
                              const struct topic_partition *key);
void group_streams_adjust_step(const struct member *m, struct partition_set *keep,
                               struct partition_set *revoke);
/* After a step, it drops the standbys whose active tasks the member has got. */
void group_streams_finish_promotions(struct group_consumer *g, struct member *m);
/* If the member reports a standby that has been promoted, it still occupies that task (ST2). So
 * this puts the active task into `owned` instead. True: there was such a standby. */
bool group_streams_count_promotions(const struct member *m, struct partition_set *owned);

/* ---- group_streams_tasks.c ---- */

/* The earliest time at which the next targets may be made. */
uint64_t group_streams_targets_due_ns(const struct group_streams *g);
/* Begins an epoch if the plan or the settings have changed, and makes the targets if they are due.
 */
enum streams_news group_streams_follow_plan(struct group_streams *g, uint64_t now_ns);
/* Adds the tasks that the member reports to `owned`. ERR_INVALID_REQUEST: one does not exist. */
MUST_USE enum err group_streams_read_owned(const struct group_streams *g, const struct member *m,
                                           const struct streams_group_heartbeat_request *h,
                                           struct partition_set *owned, struct errmsg *why);
void group_streams_keep_offsets(const struct group_streams *g, struct streams_member *m,
                                const struct streams_group_heartbeat_request *h);

#endif
