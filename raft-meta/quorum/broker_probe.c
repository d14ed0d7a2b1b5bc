/* raft-meta/quorum/broker_probe.c -- see broker_probe.h. */
#include "raft-meta/quorum/broker_probe.h"

#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/list.h"

#define CONNECT_NS     1000000000u
#define REFUSED_ROUNDS 2

struct probe {
    struct list_node node;
    struct broker_probes *all;
    struct peer_identity who;
    struct loop_timer pause;
    struct connecting connecting;
    int rounds, refused_rounds;
    int32_t at, address_count; /* `at`: the address that this round has reached */
    struct probe_address {
        char host[256];
        int port;
    } addresses[];
};

struct broker_probes {
    struct broker_probe_options o;
    struct list probes;
};

static void probe_free(struct probe *p)
{
    list_remove(&p->node);
    loop_timer_stop(&p->pause);
    if (p->connecting.attempt != NULL)
        loop_connect_cancel(&p->connecting);
    free(p);
}

static void next_round(struct probe *p)
{
    if (p->rounds++ == BROKER_PROBE_ROUNDS)
        probe_free(p);
    else
        loop_timer_set(&p->pause, env_now_ns(p->all->o.env) + BROKER_PROBE_PAUSE_NS);
}

static void dial(struct probe *p)
{
    p->connecting.host = p->addresses[p->at].host;
    p->connecting.port = p->addresses[p->at].port;
    p->connecting.deadline_ns = env_now_ns(p->all->o.env) + CONNECT_NS;
    loop_connect(p->all->o.loop, &p->connecting);
}

static void conclude(struct probe *p)
{
    const struct broker_probe_options *o = &p->all->o;
    struct peer_identity who = p->who;

    probe_free(p);
    if (!o->is_connected(o->ctx, who.node_id))
        o->on_gone(o->ctx, &who);
}

static void on_connected(struct connecting *c, enum err e, struct stream *s)
{
    struct probe *p = CONTAINER_OF(c, struct probe, connecting);

    if (s != NULL)
        stream_close(s);
    if (e != ERR_REFUSED) { /* a process that is being killed may still accept or reset */
        p->refused_rounds = 0;
        next_round(p);
    } else if (++p->at < p->address_count) {
        dial(p);
    } else if (++p->refused_rounds < REFUSED_ROUNDS) {
        next_round(p);
    } else {
        conclude(p);
    }
}

static void on_pause_over(struct loop_timer *t)
{
    struct probe *p = CONTAINER_OF(t, struct probe, pause);

    if (p->all->o.is_connected(p->all->o.ctx, p->who.node_id)) {
        probe_free(p);
        return;
    }
    p->at = 0;
    dial(p);
}

void broker_probes_on_hangup(struct broker_probes *all, const struct image *i,
                             const struct peer_identity *who)
{
    const struct broker_image *b = image_broker(i, who->node_id);
    struct probe *p;

    if (b == NULL || b->fenced || b->endpoint_count == 0 ||
        !uuid_eq(&b->incarnation, &who->incarnation) || image_voter_of_node(i, b->id) != NULL)
        return;
    list_for_each_safe (node, &all->probes) {
        struct probe *earlier = list_entry(node, struct probe, node);

        if (earlier->who.node_id == who->node_id)
            probe_free(earlier);
    }
    p = xcalloc(1, sizeof *p + (size_t)b->endpoint_count * sizeof *p->addresses);
    p->all = all;
    p->who = *who;
    p->connecting.done = on_connected;
    p->address_count = b->endpoint_count;
    for (int32_t k = 0; k < b->endpoint_count; k++) {
        (void)snprintf(p->addresses[k].host, sizeof p->addresses[k].host, "%.*s",
                       STR_ARG(b->endpoints[k].host));
        p->addresses[k].port = b->endpoints[k].port;
    }
    loop_timer_init(&p->pause, all->o.loop, on_pause_over);
    list_push_back(&all->probes, &p->node);
    next_round(p);
}

struct broker_probes *broker_probes_new(const struct broker_probe_options *o)
{
    struct broker_probes *all = xcalloc(1, sizeof *all);

    all->o = *o;
    list_init(&all->probes);
    return all;
}

void broker_probes_free(struct broker_probes *all)
{
    if (all == NULL)
        return;
    list_for_each_safe (node, &all->probes)
        probe_free(list_entry(node, struct probe, node));
    free(all);
}
