/* broker/client/quorum.h -- asks for the metadata quorum and the registered nodes.
 *
 * A node of fluxmq answers these requests itself. If it is cut off or has been removed, what it
 * knows is out of date, so the client looks for a node that hears from the quorum's leader.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLIENT_QUORUM_H
#define FLUXMQ_BROKER_CLIENT_QUORUM_H

#include "broker/client/admin.h"

struct quorum_question {
    struct describe_quorum_request request;
    struct describe_quorum_request_topic_data topic;
    struct describe_quorum_request_partition_data partition;
};
/* Returns the DescribeQuorum request for the metadata log, which lives in `q`. */
const struct describe_quorum_request *quorum_request(struct quorum_question *q);
/* Fills a DescribeCluster request that includes fenced brokers and asks for OWN_TAG_MEMBERS. */
void quorum_members_request(struct arena *arena, struct describe_cluster_request *out);
/* The metadata log in a response, or NULL. */
const struct describe_quorum_response_partition_data *quorum_log(
    const struct describe_quorum_response *r);

/* How much a node knows of the quorum. A later value is better. */
enum quorum_knowledge {
    QUORUM_NO_LEADER,
    QUORUM_REMOVED,   /* it knows a leader, but is not registered itself */
    QUORUM_LEADER_ID, /* it knows a leader, but has no recent offsets from it */
    QUORUM_CURRENT,
};
/* It takes one node's responses to the two requests above. */
enum quorum_knowledge quorum_knowledge(struct arena *arena,
                                       const struct describe_quorum_response *quorum,
                                       const struct describe_cluster_response *cluster);

/* Makes TO_ANY_NODE go to the node that knows the quorum best. Call it before you read the metadata
 * that a report or a safety check rests on. It fails if no node responds. */
MUST_USE bool admin_choose_current_node(struct admin *a);
/* The registered nodes with their software. An older release does not send the software, so other
 * brokers are then asked. `out` has no members if the cluster is Apache Kafka. */
MUST_USE bool admin_members(struct admin *a, struct peer_members *out);
/* Returns NULL if the node is not registered. */
const struct peer_members_peer_member *quorum_find_member(const struct peer_members *all,
                                                          int32_t id);

#endif
