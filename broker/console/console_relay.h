/* broker/console/console_relay.h -- the Kafka requests that a browser may have sent, as JSON.
 *
 * Fields have the names of Kafka's request log, as codec_print() writes them. A field that is left
 * out has the schema's default.
 *
 * Thread: any. Ownership: a request lies in the arena and borrows its strings from the JSON.
 */
#ifndef FLUXMQ_BROKER_CONSOLE_RELAY_H
#define FLUXMQ_BROKER_CONSOLE_RELAY_H

#include <jansson.h>

#include "protocol/wire/api.h"

struct console_relayed {
    const struct api_desc *api;
    int16_t version_max;
    void *request;
};

/* Returns false, with `why`, if the API is not one that only reads, or if the fields do not fit it.
 * `fields` may be NULL. */
MUST_USE bool console_relay_parse(const char *api_name, json_t *fields, struct arena *a,
                                  struct console_relayed *out, struct errmsg *why);

#endif
