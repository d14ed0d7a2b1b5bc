/* broker/network/controller_clients.h -- what a client may do on the controller listener (KIP-919).
 *
 * Rules
 *  CC1  The listener offers the admin APIs that Kafka's controllers have. It serves no records, and
 *       none of the calls that nodes send to each other.
 *  CC2  controller.client.access is applied to each request. A client that it refuses learns the
 *       versions of the APIs and the cause, and nothing about the cluster.
 *  CC3  Clients are served by the workers, and their number has a limit of its own.
 *  CC4  Until a connection is admitted, its frames are small and its time is limited.
 *
 * Thread: the connection's worker, except for the first two functions.
 */
#ifndef FLUXMQ_BROKER_CONTROLLER_CLIENTS_H
#define FLUXMQ_BROKER_CONTROLLER_CLIENTS_H

#include "broker/network/request.h"

#define CONTROLLER_PROBATION_MS              30000
#define CONTROLLER_PROBATION_FRAME_BYTES_MAX ((size_t)64 << 10)

struct config;

/* CC1, for an API that has a handler. `fluxmq status` needs DescribeTopicPartitions. */
static inline bool controller_clients_may_call(const struct api_desc *api)
{
    return api->key == API_DESCRIBE_TOPIC_PARTITIONS ||
           ((api->listeners & API_ON_CONTROLLER) != 0 && api->key != API_FETCH);
}

int controller_clients_max(const struct config *c);
/* Why the principal is not admitted, or NULL. */
const char *controller_clients_refusal(struct worker *w, const struct principal *p);
/* CC2, for a decoded request. If it returns false, it has ended the request. */
MUST_USE bool controller_clients_admit(struct request *r);

#endif
