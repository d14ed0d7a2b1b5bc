#include "broker/network/connection_rate.h"

#include <stdio.h>

#include "broker/config/config_listener_keys.h"
#include "broker/context/node_context.h"
#include "broker/security/quota_buckets.h"

#define DELAY_NS UINT64_C(1000000000)
#define RATE_KEY "max.connection.creation.rate"

static void close_until(struct connection_rate *c, uint64_t now_ns)
{
    for (; c->delayed_count > 0; c->delayed_count--) {
        const struct delayed_connection *d = &c->delayed[c->delayed_first];

        if (d->close_ns > now_ns) {
            loop_timer_set(&c->timer, d->close_ns);
            return;
        }
        stream_close(d->stream);
        c->delayed_first = (c->delayed_first + 1) % CONNECTION_RATE_DELAYED_MAX;
    }
}

static void on_timer(struct loop_timer *t)
{
    struct connection_rate *c = CONTAINER_OF(t, struct connection_rate, timer);

    close_until(c, env_now_ns(c->node->env));
}

void connection_rate_init(struct connection_rate *c, struct node *n, struct loop *loop)
{
    *c = (struct connection_rate){.node = n};
    loop_timer_init(&c->timer, loop, on_timer);
}

void connection_rate_deinit(struct connection_rate *c)
{
    close_until(c, UINT64_MAX);
    loop_timer_stop(&c->timer);
}

/* `name` is an address or "listener NAME", or null for the bucket of the whole node. */
static uint64_t take(struct node *n, struct str name, double limit, bool may_refuse)
{
    const struct quota_rate rate = quota_rate_of(n->config, NULL, QUOTA_CONNECTION, limit);
    struct quota_bucket *b =
        quota_bucket_acquire(n->quota_buckets, QUOTA_CONNECTION, STR_NULL, name);
    uint64_t now_ns = env_now_ns(n->env);
    uint64_t wait_ns = may_refuse ? quota_bucket_admit(b, &rate, 1, now_ns)
                                  : quota_bucket_charge(b, &rate, 1, now_ns);

    quota_bucket_release(b);
    return wait_ns;
}

static uint64_t pause_of(struct node *n, struct str name, int64_t limit)
{
    if (limit == INT32_MAX)
        return 0;
    /* As in Kafka, a limit of 0 still lets one connection in each second, so it can be raised. */
    return limit == 0 ? DELAY_NS : MIN(take(n, name, (double)limit, false), DELAY_NS);
}

uint64_t connection_rate_charge_node(struct connection_rate *c, const struct image *i)
{
    struct node *n = c->node;

    return pause_of(n, STR_NULL, config_number(n->config, i, RATE_KEY));
}

uint64_t connection_rate_charge_listener(struct connection_rate *c, const struct image *i,
                                         const char *listener)
{
    struct node *n = c->node;
    char name[128];

    (void)snprintf(name, sizeof name, "listener %s", listener);
    return pause_of(n, str_from(name), config_listener_limit(n->config, i, listener, RATE_KEY));
}

bool connection_rate_admit(struct connection_rate *c, const struct image *i, struct stream *s)
{
    const char *address = stream_peer_host(s);
    double limit = quota_of_address(i, address);

    if (limit == 0 || take(c->node, str_from(address), limit, true) == 0)
        return true;
    if (offences_first(&c->node->offences, address, "connection_creation_rate"))
        log_warn(c->node->logger, "conn",
                 "%s: closing the connection: this address opens more than %.0f connections per "
                 "second, which is its connection_creation_rate quota (logged once per peer)",
                 stream_peer(s), limit);
    if (c->delayed_count == CONNECTION_RATE_DELAYED_MAX) {
        stream_close(s);
        return false;
    }

    struct delayed_connection *d =
        &c->delayed[(c->delayed_first + c->delayed_count) % CONNECTION_RATE_DELAYED_MAX];

    d->stream = s;
    d->close_ns = env_now_ns(c->node->env) + DELAY_NS;
    if (c->delayed_count++ == 0)
        loop_timer_set(&c->timer, d->close_ns);
    return false;
}
