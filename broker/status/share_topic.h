/* broker/status/share_topic.h -- what `fluxmq status` says about the state topic of share groups.
 */
#ifndef FLUXMQ_BROKER_STATUS_SHARE_TOPIC_H
#define FLUXMQ_BROKER_STATUS_SHARE_TOPIC_H

#include <jansson.h>

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Call it for every partition of the cluster. */
void status_share_take_partition(struct cluster_status *s, const struct status_partition *p);
/* If the brokers could hold more replicas of the topic, this asks how many are configured. */
void status_share_ask(struct connection *c, struct arena *a, struct cluster_status *s);

void status_share_print(const struct cluster_status *s, struct text *t);
/* A new object, or JSON's null if the topic does not exist. */
json_t *status_share_json(const struct cluster_status *s);

#endif
