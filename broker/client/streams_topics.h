/* broker/client/streams_topics.h -- the topics of a streams group (KIP-1071), and the partitions
 * that its tasks read.
 *
 * Thread:    one.
 * Ownership: results live in `a->arena`.
 */
#ifndef FLUXMQ_BROKER_CLIENT_STREAMS_TOPICS_H
#define FLUXMQ_BROKER_CLIENT_STREAMS_TOPICS_H

#include "broker/client/groups.h"

enum streams_topic_kind {
    STREAMS_TOPICS_SOURCE = 1,
    STREAMS_TOPICS_REPARTITION = 2,
    STREAMS_TOPICS_CHANGELOG = 4,
    STREAMS_TOPICS_INTERNAL = STREAMS_TOPICS_REPARTITION | STREAMS_TOPICS_CHANGELOG,
};

/* The subtopologies of the group. There are none if it is no streams group. */
int32_t streams_topics_subtopologies(
    const struct group_view *g, const struct streams_group_describe_response_subtopology **out);
/* The sorted names of the group's topics of some kinds. If a source topic is also the changelog of
 * a table, it counts only as a source topic. */
struct str_array streams_topics_list(struct admin *a, const struct group_view *g, unsigned kinds);
/* Whether a result of streams_topics_list() has the topic. */
bool streams_topics_have(struct str_array topics, struct str topic);
/* The sorted topics in which the group has offsets, but that its topology does not read. There are
 * none if the topology is not known. */
struct str_array streams_topics_unread(struct admin *a, const struct group_view *g);
/* Puts the existing partitions of the source and repartition topics into `g->sources`, and gives
 * each member those of its active tasks. It does nothing for a group of another type. */
MUST_USE bool streams_topics_find_partitions(struct admin *a, struct group_view *g);

#endif
