#include "broker/cluster/peer_names.h"

#include <stdio.h>
#include <stdlib.h>

#define HOST_BYTES_MAX 256

static void refresh(const struct node *n, struct str host)
{
    char text[HOST_BYTES_MAX];

    if (host.len <= 0)
        return;
    (void)snprintf(text, sizeof text, "%.*s", STR_ARG(host));
    loop_lookup(n->meta_loop, &(struct lookup){.host = text});
}

void peer_names_refresh(const struct node *n, const struct image *i)
{
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        for (int32_t k = 0; b->id != n->config->node_id && k < b->endpoint_count; k++)
            refresh(n, b->endpoints[k].host);
    }
    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id)) {
        if (v->node_id != n->config->node_id)
            refresh(n, v->host);
    }
}

struct peer_lookup {
    struct lookup lookup;
    char host[HOST_BYTES_MAX];
};

/* The host cache keeps the addresses. */
static void on_address(struct lookup *l, const char *address)
{
    if (address == NULL)
        free(CONTAINER_OF(l, struct peer_lookup, lookup));
}

static void look_up(const struct node *n, struct str host)
{
    struct peer_lookup *p = xmalloc(sizeof *p);

    (void)snprintf(p->host, sizeof p->host, "%.*s", STR_ARG(host));
    p->lookup = (struct lookup){.host = p->host, .on_address = on_address};
    loop_lookup(n->meta_loop, &p->lookup);
}

void peer_names_on_delta(const struct node *n, const struct image_delta *delta)
{
    if (!delta->brokers_changed)
        return;
    for (const struct broker_image *b = image_broker_next(delta->after, -1); b != NULL;
         b = image_broker_next(delta->after, b->id)) {
        const struct broker_image *before =
            delta->before != NULL ? image_broker(delta->before, b->id) : NULL;

        if (b->id == n->config->node_id || (before != NULL && before->epoch == b->epoch))
            continue;
        for (int32_t k = 0; k < b->endpoint_count; k++)
            look_up(n, b->endpoints[k].host);
    }
}
