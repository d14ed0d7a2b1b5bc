/* raft-meta/groups/group_running.h -- since when a group has been running.
 *
 * A classic client matches its pattern itself, so the coordinator sees a new topic in the
 * subscription only after the client has refreshed its metadata. This time tells such a topic from
 * one that was there before the group (GR6).
 *
 * Thread: any. Units: cluster time.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_RUNNING_H
#define FLUXMQ_RAFT_META_GROUP_RUNNING_H

#include "raft-meta/groups/group_changes.h"
#include "raft-meta/image/group_table.h"

/* How long a client may take to find a new topic. By default, clients refresh every five minutes.
 */
#define NEW_TOPIC_MS INT64_C(3600000)

/* INT64_MAX if the group has not stored the time. `stored` may be NULL. */
int64_t group_running_since_ms(const struct group_image *stored);

/* Adds the time to a decision, if necessary. A pause of less than NEW_TOPIC_MS does not count as a
 * stop. `client_since_ms` is when a joining member had connected, or else `now_ms`. */
void group_running_store(const struct group_image *stored, int64_t client_since_ms, int64_t now_ms,
                         struct group_changes *c);

/* For the state machine: the group counts as running from `since_ms` at the earliest. */
void group_running_postpone(struct group_table *t, struct str id, int64_t since_ms);

#endif
