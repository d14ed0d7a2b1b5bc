/* broker/os/env_uv_lookup.c -- loop_lookup() on libuv. */
#include "broker/os/env_uv_internal.h"

#include <stdlib.h>

#include "broker/os/env_uv_resolver.h"

struct uv_lookup {
    struct list_node node; /* in its loop's `lookups` */
    struct resolver_watch watch;
    struct lookup *lookup;
};

static void on_looked_up(struct message *m)
{
    struct uv_lookup *u = CONTAINER_OF(m, struct uv_lookup, watch.message);
    struct resolver *r = env_uv_resolver(u->watch.loop->env);
    struct host_address addresses[HOST_ADDRESSES_MAX];

    (void)resolver_lock(r);

    int count = u->watch.name->count;

    for (int i = 0; i < count; i++)
        addresses[i] = u->watch.name->addresses[i];
    resolver_unwatch(&u->watch);
    resolver_unlock(r);
    list_remove(&u->node);
    for (int i = 0; i < count; i++) {
        struct sockaddr_storage address;
        char text[INET6_ADDRSTRLEN];

        if (resolver_socket_address(addresses[i].text, 0, &address) == 0)
            continue;
        (void)env_uv_address_text((const struct sockaddr *)&address, text);
        u->lookup->on_address(u->lookup, text);
    }
    u->lookup->on_address(u->lookup, NULL);
    env_uv_attempt_over(loop_of(u->watch.loop));
    free(u);
}

static void refresh(struct resolver *r, const char *host)
{
    struct resolver_watch w = {.loop = NULL};
    struct host_cache *cache = resolver_lock(r);

    resolver_watch(r, &w, host);
    host_cache_refresh(cache, w.name, monotonic_ns());
    resolver_unwatch(&w);
    resolver_unlock(r);
}

void env_uv_lookup(struct loop *loop, struct lookup *l)
{
    struct resolver *r = env_uv_resolver(loop->env);

    if (l->on_address == NULL) {
        refresh(r, l->host);
        return;
    }
    if (loop_of(loop)->stopping) {
        l->on_address(l, NULL);
        return;
    }

    struct uv_lookup *u = xmalloc(sizeof *u);
    struct host_cache *cache = resolver_lock(r);

    *u = (struct uv_lookup){.watch = {.loop = loop, .message.run = on_looked_up}, .lookup = l};
    loop_of(loop)->attempts++;
    list_push_back(&loop_of(loop)->lookups, &u->node);
    resolver_watch(r, &u->watch, l->host);
    host_cache_ask(cache, u->watch.name, HOST_BACKGROUND, monotonic_ns());
    if (!u->watch.name->is_pending)
        resolver_wake(&u->watch);
    resolver_unlock(r);
}

void env_uv_end_lookups(struct uv_env_loop *l)
{
    struct resolver *r = env_uv_resolver(l->loop.env);

    (void)resolver_lock(r);
    list_for_each (node, &l->lookups)
        resolver_wake(&list_entry(node, struct uv_lookup, node)->watch);
    resolver_unlock(r);
}
