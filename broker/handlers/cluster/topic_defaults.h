/* broker/handlers/cluster/topic_defaults.h -- the configs that a topic inherits, as responses
 * describe them.
 *
 * A partition never needs more in-sync replicas than it has replicas, and our default for
 * min.insync.replicas is 2. The inherited value is therefore described as it is in effect for the
 * topic; tools that compare it with the ISR would otherwise flag every single-replica topic. Its
 * synonyms keep the configured value. A value set on the topic is described as it was set, as in
 * Kafka, because tools that manage topics compare it with what they set.
 *
 * Thread: the request's worker. Memory: the request's arena.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_TOPIC_DEFAULTS_H
#define FLUXMQ_BROKER_HANDLERS_TOPIC_DEFAULTS_H

#include "broker/config/config.h"
#include "broker/network/request.h"

/* Shared by all topics of one request that have the same min ISR. */
struct topic_defaults {
    struct config_described *lines;
    int32_t count;
    int32_t min_isr;
    const void *response; /* the handler's: an entry of its response that shows just these lines */
    struct topic_defaults *next;
};

/* The defaults of a topic whose min ISR is at most `min_isr_max`. *known starts as NULL and is kept
 * for the request. Returns NULL when the arena's budget is used up. */
struct topic_defaults *topic_defaults_get(struct request *r, struct topic_defaults **known,
                                          int32_t min_isr_max);
/* The lowest min ISR that is in effect for a partition of the topic. */
int32_t topic_defaults_min_isr(const struct topic_image *t);

#endif
