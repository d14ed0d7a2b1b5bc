#include "broker/context/connection_limits.h"

#include "broker/config/config_keys.h"
#include "protocol/base/descriptors.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct host_count {
    struct text_node node;
    int count;       /* of connections, or how many may be */
    char *listed_as; /* of an override: by which name */
    char host[64];
};

void connection_limits_init(struct connection_limits *l, struct env *env)
{
    mutex_init(&l->lock, env);
    hmap_init(&l->hosts, env_random_u64(env));
    hmap_init(&l->overrides, env_random_u64(env));
    l->count = 0;
}

static void free_hosts(struct hmap *hosts)
{
    for (struct hmap_node *n = hmap_begin(hosts), *next; n != NULL; n = next) {
        struct host_count *h = CONTAINER_OF(n, struct host_count, node.node);

        next = hmap_after(hosts, n);
        free(h->listed_as);
        free(h);
    }
    hmap_deinit(hosts);
}

void connection_limits_deinit(struct connection_limits *l)
{
    CHECK(l->hosts.count == 0);
    hmap_deinit(&l->hosts);
    free_hosts(&l->overrides);
    mutex_deinit(&l->lock);
}

static struct host_count *find(const struct hmap *hosts, const char *host)
{
    struct text_node *n = hmap_find_text(hosts, str_from(host));

    return n != NULL ? CONTAINER_OF(n, struct host_count, node) : NULL;
}

static struct host_count *add(struct hmap *hosts, const char *host)
{
    struct host_count *h = xcalloc(1, sizeof *h);

    (void)snprintf(h->host, sizeof h->host, "%s", host);
    hmap_insert_text(hosts, &h->node, str_from(h->host));
    return h;
}

/* ---- max.connections.per.ip.overrides ---- */

/* A list on its way into force. Its hosts are looked up at the same time. */
struct overrides {
    int pending; /* lookups, and one more until all of them have begun */
    struct connection_limits *limits;
    struct hmap hosts;
    char unknown[256];
    void (*done)(void *ctx, const char *unknown);
    void *ctx;
};

struct override {
    struct overrides *all;
    struct lookup lookup; /* of `name` */
    char name[256];
    int32_t limit;
    bool found;
};

/* Where hosts share an address, the higher limit holds. */
static void allow(struct override *o, const char *address)
{
    struct host_count *c = find(&o->all->hosts, address);

    if (c == NULL)
        c = add(&o->all->hosts, address);
    if (c->count < o->limit || c->listed_as == NULL) {
        free(c->listed_as);
        c->listed_as = xstrdup(o->name);
    }
    c->count = MAX(c->count, o->limit);
    o->found = true;
}

/* A name server that fails for a moment takes no address away that was known. */
static void keep_known(struct override *o)
{
    struct connection_limits *l = o->all->limits;

    mutex_lock(&l->lock);
    for (struct hmap_node *n = hmap_begin(&l->overrides); n != NULL;
         n = hmap_after(&l->overrides, n)) {
        const struct host_count *c = CONTAINER_OF(n, struct host_count, node.node);

        if (strcmp(c->listed_as, o->name) == 0)
            allow(o, c->host);
    }
    mutex_unlock(&l->lock);
}

static void come_into_force(struct overrides *o)
{
    struct connection_limits *l = o->limits;

    mutex_lock(&l->lock);

    struct hmap before = l->overrides;

    l->overrides = o->hosts;
    mutex_unlock(&l->lock);
    free_hosts(&before);
    o->done(o->ctx, o->unknown);
    free(o);
}

/* All addresses of a name count, for who connects may choose. */
static void on_address(struct lookup *lookup, const char *address)
{
    struct override *o = CONTAINER_OF(lookup, struct override, lookup);

    if (address != NULL) {
        allow(o, address);
        return;
    }
    if (!o->found)
        keep_known(o);
    if (!o->found)
        (void)snprintf(o->all->unknown, sizeof o->all->unknown, "%s", o->name);
    if (--o->all->pending == 0)
        come_into_force(o->all);
    free(o);
}

void connection_limits_override(struct connection_limits *l, struct loop *loop, struct str list,
                                void (*done)(void *ctx, const char *unknown), void *ctx)
{
    struct overrides *o = xcalloc(1, sizeof *o);

    *o = (struct overrides){.pending = 1, .limits = l, .done = done, .ctx = ctx};
    hmap_init(&o->hosts, env_random_u64(loop->env));
    for (struct str item; list.len > 0 && config_list_next(&list, &item);) {
        struct override *one = xcalloc(1, sizeof *one);

        CHECK(config_parse_host_limit(item, one->name, &one->limit));
        one->all = o;
        one->lookup = (struct lookup){.host = one->name, .on_address = on_address};
        o->pending++;
        loop_lookup(loop, &one->lookup);
    }
    if (--o->pending == 0)
        come_into_force(o);
}

/* ---- connections ---- */

static bool has_several_listeners(const struct config *c)
{
    int client_listeners = 0;

    for (int n = 0; n < c->listener_count; n++)
        client_listeners += !c->listeners[n].controller;
    return client_listeners > 1;
}

bool connection_limits_spare(const struct config *c, const struct listener_config *listener)
{
    return listener->inter_broker && has_several_listeners(c);
}

int connection_limits_for_registry(const struct config *c, int64_t descriptors)
{
    int64_t all =
        descriptors > 0 ? descriptors_for_connections(descriptors, c->workers) : INT64_MAX;

    return c->registry.is_on ? (int)MIN(MAX(all / 4, 1), REGISTRY_CONNECTIONS_MAX) : 0;
}

int64_t connection_limits_max_reserved(const struct config *c, int64_t descriptors)
{
    if (descriptors <= 0)
        return INT64_MAX;
    return descriptors_for_connections(descriptors, c->workers) -
           connection_limits_for_registry(c, descriptors);
}

static int64_t descriptor_share(const struct config *c, int64_t descriptors)
{
    int64_t all = connection_limits_max_reserved(c, descriptors);

    return c->reserved_port != 0 ? all - all / 16 : all;
}

int64_t connection_limits_max(const struct config *c, const struct image *i,
                              const struct listener_config *listener, int64_t descriptors)
{
    int64_t most = descriptor_share(c, descriptors);

    if (connection_limits_spare(c, listener))
        return most;
    return MIN(most - most / 16, config_number(c, i, "max.connections"));
}

int64_t connection_limits_max_for_nodes(const struct config *c, const struct image *i,
                                        const struct listener_config *listener, int64_t descriptors)
{
    if (has_several_listeners(c))
        return connection_limits_max(c, i, listener, descriptors);
    return MIN(descriptor_share(c, descriptors), config_number(c, i, "max.connections"));
}

bool connection_limits_open(struct connection_limits *l, const char *host, int64_t count_max,
                            int64_t per_host_max)
{
    bool ok = false;

    mutex_lock(&l->lock);

    struct host_count *h = find(&l->hosts, host);
    const struct host_count *override = find(&l->overrides, host);

    if (override != NULL)
        per_host_max = override->count;
    if (l->count < count_max && (h == NULL ? 0 : h->count) < per_host_max) {
        if (h == NULL)
            h = add(&l->hosts, host);
        h->count++;
        l->count++;
        ok = true;
    }
    mutex_unlock(&l->lock);
    return ok;
}

void connection_limits_close(struct connection_limits *l, const char *host)
{
    mutex_lock(&l->lock);

    struct host_count *h = find(&l->hosts, host);

    CHECK(h != NULL);
    l->count--;
    if (--h->count == 0) {
        hmap_remove(&l->hosts, &h->node.node);
        free(h);
    }
    mutex_unlock(&l->lock);
}
