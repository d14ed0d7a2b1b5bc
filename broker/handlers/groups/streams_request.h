/* broker/handlers/groups/streams_request.h -- what the handlers of streams groups share.
 *
 * Thread: the group's owner, unless a comment says otherwise. Memory: the request's arena. A
 * function that returns false has used up the arena's budget.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_STREAMS_REQUEST_H
#define FLUXMQ_BROKER_HANDLERS_STREAMS_REQUEST_H

#include "broker/handlers/groups/group.h"

/* ERR_UNSUPPORTED_VERSION with `why`: the cluster or this node has no streams groups. Any thread.
 */
MUST_USE enum err streams_check_enabled(const struct request *r, const struct image *i,
                                        struct str *why);

/* Whether the topology has a topic that the request's principal may not describe. */
bool streams_hides_any(const struct request *r, const struct live_group *g,
                       const struct streams_topology *t);

/* Of tasks that have one role, it copies those of the subtopology that begins at `*at`, and moves
 * `*at` to the next one. */
MUST_USE bool streams_copy_tasks(struct arena *a, const struct streams_topology *t,
                                 const struct partition_set *tasks, int32_t *at,
                                 struct str *subtopology_id, struct int32_array *partitions);

/* Lists each endpoint once, with the partitions that the tasks of its members read. */
MUST_USE bool streams_fill_endpoints(struct arena *a, const struct group_streams *g,
                                     const struct streams_plan *plan,
                                     struct streams_group_heartbeat_response *out);

#endif
