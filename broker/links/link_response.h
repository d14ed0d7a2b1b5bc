/* broker/links/link_response.h -- what a link's client takes from a broker's responses.
 *
 * This is a core. Its input is untrusted.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_RESPONSE_H
#define FLUXMQ_BROKER_LINKS_LINK_RESPONSE_H

#include "broker/links/link_client.h"

#define LINK_API_KEYS        128
#define LINK_BROKERS_MAX     1024
#define LINK_THROTTLE_MS_MAX 300000
/* Memory for the decoded form of one response. A Fetch response's records need none of it. */
#define LINK_DECODED_BYTES_MAX       ((size_t)256 << 20)
#define LINK_DECODED_FETCH_BYTES_MAX ((size_t)32 << 20)

struct link_versions {
    int16_t min[LINK_API_KEYS], max[LINK_API_KEYS]; /* max -1: the broker does not have the API */
};

struct link_broker {
    int32_t id, port;
    char host[256];
};

struct link_brokers {
    struct link_broker *v; /* malloc'ed */
    int count;
};

/* Takes over `frame` and decodes it as the response to `call`, whose `version` is set. In any case,
 * link_call_release() frees it. */
MUST_USE bool link_response_decode(struct link_call *call, int32_t correlation_id, uint8_t *frame,
                                   size_t size, struct errmsg *why);
/* The throttle time of a decoded response, at most LINK_THROTTLE_MS_MAX. */
int32_t link_response_throttle_ms(const struct link_call *call);

void link_versions_take(struct link_versions *v, const struct api_versions_response *r);
/* Sets the call's `version` to the newest one that the call, the codec and the broker have. */
MUST_USE bool link_versions_choose(const struct link_versions *v, struct link_call *call,
                                   struct errmsg *why);

/* Replaces the brokers with those of the response that have a valid address, if there are any.
 * Unless `cluster_id` is empty, it refuses the response of another cluster. */
MUST_USE bool link_brokers_take(struct link_brokers *b, const struct metadata_response *r,
                                struct str cluster_id, struct errmsg *why);
const struct link_broker *link_brokers_find(const struct link_brokers *b, int32_t id);

/* Says what an invalid length at the start of a frame suggests. */
void link_response_explain_length(const uint8_t length[4], size_t bytes_max, struct errmsg *why);

#endif
