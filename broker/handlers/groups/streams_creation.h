/* broker/handlers/groups/streams_creation.h -- creates the internal topics of a streams group.
 *
 * A member's heartbeat creates them, as if that member had sent CreateTopics. So its rights, its
 * quota and the topic policy apply.
 *
 * Memory: the request's arena.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_STREAMS_CREATION_H
#define FLUXMQ_BROKER_HANDLERS_STREAMS_CREATION_H

#include "broker/handlers/groups/group.h"

/* Begins as zeroes. */
struct streams_creation {
    struct group_call call; /* first: it reports the outcome to the group */
    struct create_topics_request_creatable_topic *topics;
    int32_t topic_count; /* 0: there is nothing to start */
    struct errmsg failure;
    void (*done)(struct streams_creation *c);
};

/* On the group's owner, if internal topics are missing. If it is this member's turn, it lists the
 * topics. If the member may not create them, it sets `failure`. False: the arena is used up. */
MUST_USE bool streams_creation_prepare(struct streams_creation *c,
                                       const struct group_call *heartbeat, struct live_group *g);
/* On the request's worker. It takes over the request's handler state, and calls done() there. */
void streams_creation_start(struct streams_creation *c, void (*done)(struct streams_creation *c));

#endif
