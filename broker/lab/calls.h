/* broker/lab/calls.h -- what the lab asks of its cluster, as an operator would.
 *
 * Thread: one. Calls block, and record their failure in `a`.
 */
#ifndef FLUXMQ_BROKER_LAB_CALLS_H
#define FLUXMQ_BROKER_LAB_CALLS_H

#include "broker/client/router.h"
#include "broker/lab/traffic.h"

/* A topic that exists is no failure. */
MUST_USE bool calls_create_topic(struct admin *a, struct str name, int32_t partitions,
                                 int32_t nodes);
/* Whether each node knows all nodes, and sees every replica in sync. */
bool calls_is_whole(struct admin *a, int32_t nodes);
/* Whether acks=1 waits for the ISR in every topic. It is false if a request fails. */
bool calls_acks_one_waits(struct admin *a);
/* The coordinator of a group or a transactional id, or -1. */
int32_t calls_coordinator(struct admin *a, const char *key, bool is_group);
/* Gives another leader to the partitions of a topic, or of all for "", that a node leads, or any
 * for 0. Returns how many have moved. */
int32_t calls_move_leaders(struct admin *a, const char *topic, int32_t node);
/* Removes the members with this client id, or all for "". Unless `spared` is NULL, those stay that
 * are in use there. Returns how many it has removed. */
int32_t calls_remove_members(struct admin *a, const char *group, const char *client_id,
                             const struct traffic_names *spared);
/* Takes the transactional id over, as a second instance would. That aborts its transaction. */
bool calls_fence(struct admin *a, const char *transactional_id);

/* Does what the timeout would do, so it leaves a producer alone that has no open transaction. */
void calls_abort(struct admin *a, const char *transactional_id);

enum backlog {
    BACKLOG_NONE,
    BACKLOG_SOME,        /* also if a request has failed */
    BACKLOG_UNCOMMITTED, /* no group has an offset in the input */
};

/* Whether the groups have committed every record of their topics, other than the output, which
 * may be NULL. `input` has topics with commas. If one has offsets and another has none, the records
 * of that other one are a backlog. */
enum backlog calls_backlog(struct admin *a, const struct traffic_names *groups, const char *input,
                           const char *output);

/* Whether the input has an uncommitted record with a timestamp before `unix_ms`, in a topic that
 * one of the groups commits. */
bool calls_is_behind(struct admin *a, const struct traffic_names *groups, const char *input,
                     int64_t unix_ms);

#endif
