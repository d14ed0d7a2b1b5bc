#include "broker/context/node_context.h"

bool node_is_ready(const struct node *n)
{
    return atomic_load(&n->ready);
}

int64_t node_broker_epoch(const struct node *n)
{
    return atomic_load(&n->broker_epoch);
}

int node_listener_port(const struct node *n, int i)
{
    return atomic_load(&n->ports[i]);
}

const struct endpoint_image *node_endpoint(const struct broker_image *b, const char *listener)
{
    for (int32_t i = 0; i < b->endpoint_count; i++)
        if (str_eq_lit(b->endpoints[i].listener, listener))
            return &b->endpoints[i];
    return NULL;
}

const struct endpoint_image *node_peer_endpoint(const struct node *n, const struct broker_image *b)
{
    for (int i = 0; i < n->config->listener_count; i++)
        if (n->config->listeners[i].inter_broker)
            return node_endpoint(b, n->config->listeners[i].name);
    return NULL;
}
