/* broker/client/link_logs.h -- puts the brokers' responses to the call `inspect` together.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_CLIENT_LINK_LOGS_H
#define FLUXMQ_BROKER_CLIENT_LINK_LOGS_H

#include "protocol/wire/api.h"

/* Zero it before the first response. */
struct link_log {
    /* It has all partitions, in order. If no leader has described one, its leader epoch is -1. It
     * keeps no text. */
    struct peer_link_result_peer_topic_log topic;
    bool is_known;    /* a broker has responded */
    bool is_disputed; /* the brokers' images differ, so ask again */
};

/* Adds one broker's response to `count` logs, and copies what it keeps into the arena. The response
 * is untrusted. It returns false if that makes no sense, or if the arena is used up. */
MUST_USE bool link_logs_add(struct arena *a, struct link_log *logs, int32_t count,
                            const struct peer_link_result *result);
/* Whether the brokers agree, and every partition has been described. */
bool link_log_is_complete(const struct link_log *log);

#endif
