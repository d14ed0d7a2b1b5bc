#include "broker/client/endpoint.h"

#define ENDPOINT_CONTROLLERS 2

bool endpoint_is_controller(const struct connection *c)
{
    return !connection_has(c, API_METADATA) && connection_has(c, API_DESCRIBE_QUORUM);
}

const struct describe_cluster_response *endpoint_describe(struct connection *c,
                                                          struct describe_cluster_request *q,
                                                          struct arena *a, struct errmsg *why)
{
    if (endpoint_is_controller(c))
        q->endpoint_type = ENDPOINT_CONTROLLERS;

    const struct describe_cluster_response *r = connection_ask(c, API_DESCRIBE_CLUSTER, q, a, why);

    if (r == NULL || r->error_code == 0 || !endpoint_is_controller(c))
        return r;
    errmsg_set(why, "%.*s (%s)", STR_ARG(r->error_message), err_name(r->error_code));
    return NULL;
}

void endpoint_open_brokers(const struct client_security *security, struct connection_opening *v,
                           int count, int grace_ms, int answer_ms)
{
    connections_open(security, v, count, grace_ms, answer_ms);
    for (struct connection_opening *o = v; o < v + count; o++) {
        if (o->client == NULL || !endpoint_is_controller(o->client))
            continue;
        connection_close(o->client);
        o->client = NULL;
        o->failure = CLIENT_FAILED;
        errmsg_set(&o->why, "this is a controller listener, which only `fluxmq status` and `fluxmq "
                            "events` can ask; name a broker's client listener");
    }
}
