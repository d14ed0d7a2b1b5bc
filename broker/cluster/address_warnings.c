#include "broker/cluster/address_warnings.h"

#include <string.h>

static bool advertises(const struct broker_image *b, struct str host, int32_t port)
{
    for (int32_t i = 0; b != NULL && i < b->endpoint_count; i++) {
        if (b->endpoints[i].port == port && str_eq(b->endpoints[i].host, host))
            return true;
    }
    return false;
}

/* A fenced broker is not given to clients, and its address may have passed to its replacement. */
static bool is_unfenced(const struct broker_image *b)
{
    return b != NULL && !b->fenced;
}

static bool was_unfenced(const struct image *before, const struct broker_image *b)
{
    const struct broker_image *old = before != NULL ? image_broker(before, b->id) : NULL;

    return is_unfenced(old) && old->epoch == b->epoch;
}

void warn_of_shared_addresses(const struct node *n, const struct uuid *incarnation,
                              const struct image_delta *delta)
{
    const struct broker_image *own = image_broker(delta->after, n->config->node_id);

    if (!is_unfenced(own) || !uuid_eq(&own->incarnation, incarnation))
        return;
    for (const struct broker_image *b = image_broker_next(delta->after, -1); b != NULL;
         b = image_broker_next(delta->after, b->id)) {
        if (b->id == own->id || b->fenced ||
            (was_unfenced(delta->before, own) && was_unfenced(delta->before, b)))
            continue;
        for (int32_t i = 0; i < own->endpoint_count; i++) {
            const struct endpoint_image *e = &own->endpoints[i];

            if (advertises(b, e->host, e->port))
                log_warn(n->logger, "node",
                         "this node and node %d both advertise %.*s:%d, so clients and followers "
                         "reach only one of them. Correct advertised.listeners on the node that "
                         "does not listen there, and restart it",
                         b->id, STR_ARG(e->host), e->port);
        }
    }
}

void warn_of_original_addresses(struct node *n)
{
    const struct config *c = n->config;
    struct image *image = image_slot_acquire(&n->images);
    const struct broker_image *original = image_broker(image, c->node_id);

    for (int i = 0; i < c->listener_count; i++) {
        const struct listener_config *l = &c->listeners[i];
        bool is_bound_here = strcmp(l->host, l->advertised_host) == 0 &&
                             node_listener_port(n, i) == l->advertised_port;

        if (!l->controller && !is_bound_here &&
            advertises(original, str_from(l->advertised_host), l->advertised_port))
            log_warn(
                n->logger, "node",
                "this node starts as part of a restored copy, but listener %s still advertises "
                "%s:%d, as the original did. If that address leads to the original, clients "
                "and followers of the copy are sent there. In that case, stop this node and "
                "correct advertised.listeners",
                l->name, l->advertised_host, l->advertised_port);
    }
    image_unref(image);
}
