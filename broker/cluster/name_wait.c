#include "broker/cluster/name_wait.h"

#include <stdio.h>
#include <string.h>

#include "broker/config/config_keys.h"
#include "broker/config/ip_address.h"
#include "broker/context/in_sync.h"
#include "protocol/base/elapsed.h"

#define POLL_MS 250
#define WARN_MS 60000

static struct str addresses_of(const struct config *c)
{
    return config_trim(config_value(c, NULL, "advertised.host.addresses"));
}

static int64_t cache_ms_of(const struct config *c)
{
    return config_number(c, NULL, "advertised.host.cache.ms");
}

static const char *host_for_nodes(const struct config *c)
{
    for (int i = 0; i < c->listener_count; i++)
        if (c->listeners[i].inter_broker || c->controller_only)
            return c->listeners[i].advertised_host;
    return "";
}

static bool is_alone(const struct image *i, int32_t id)
{
    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id))
        if (v->node_id != id)
            return false;
    return image_broker_count(i) == (image_broker(i, id) != NULL ? 1 : 0);
}

static void on_address(struct lookup *l, const char *address)
{
    struct name_wait *w = CONTAINER_OF(l, struct name_wait, lookup);
    struct str list = addresses_of(w->node->config);
    char text[IP_ADDRESS_SIZE];

    w->is_looking_up = address != NULL;
    for (struct str own; address != NULL && config_list_next(&list, &own);)
        w->is_resolved = w->is_resolved || str_eq_lit(ip_address_canonical(own, text), address);
}

static void look_up(struct name_wait *w, uint64_t now_ns)
{
    if (now_ns >= w->warn_ns) {
        w->warn_ns = after_ms(now_ns, WARN_MS);
        log_warn(w->node->logger, "node",
                 "this node still waits for the DNS to resolve %s to %.*s; check the name server, "
                 "or set advertised.host.cache.ms=0",
                 w->name, STR_ARG(addresses_of(w->node->config)));
    }
    if (!w->is_looking_up) {
        w->is_looking_up = true;
        loop_lookup(w->node->meta_loop, &w->lookup);
    }
}

static void on_timer(struct loop_timer *t)
{
    struct name_wait *w = CONTAINER_OF(t, struct name_wait, timer);
    struct node *n = w->node;
    uint64_t now_ns = env_now_ns(n->env);
    struct image *i = image_slot_acquire(&n->images);
    bool has_expired = elapsed_ns(now_ns, w->started_ns) >= ns_of_ms(cache_ms_of(n->config));
    bool is_likely = w->is_resolved || has_expired, alone = is_alone(i, n->config->node_id);
    /* No cache has a former address of a new node, and no other node can serve for a lone one. */
    bool is_over = alone ? is_likely : w->is_resolved && (has_expired || w->is_new);
    bool joins = !w->has_joined &&
                 (is_over || alone || (is_likely && in_sync_is_needed(i, n->config->node_id)));

    image_unref(i);
    atomic_store(&n->awaits_name, !is_over);
    if (!is_over)
        loop_timer_set(t, after_ms(now_ns, POLL_MS));
    if (!is_over && !w->is_resolved)
        look_up(w, now_ns);
    if (joins) {
        w->has_joined = true;
        w->may_join(n);
    }
}

void name_wait_init(struct name_wait *w, struct node *n, void (*may_join)(struct node *))
{
    *w = (struct name_wait){.node = n, .may_join = may_join};
    if (addresses_of(n->config).len > 0)
        w->started_ns = env_now_ns(n->env);
}

void name_wait_begin(struct name_wait *w)
{
    struct node *n = w->node;
    const struct config *c = n->config;
    const char *host = host_for_nodes(c);
    char text[IP_ADDRESS_SIZE];

    if (addresses_of(c).len <= 0 || cache_ms_of(c) == 0 || host[0] == '\0' ||
        !str_is_null(ip_address_canonical(str_from(host), text))) {
        w->may_join(n);
        return;
    }

    struct image *i = image_slot_acquire(&n->images);

    w->is_new = image_broker(i, c->node_id) == NULL;
    image_unref(i);
    /* A pod's /etc/hosts has its own name. With a final dot, only the name server can answer. */
    (void)snprintf(w->name, sizeof w->name, "%s%s", host, host[strlen(host) - 1] == '.' ? "" : ".");
    log_info(n->logger, "node",
             "waiting until other machines resolve %s to %.*s (advertised.host.cache.ms is %lld)",
             host, STR_ARG(addresses_of(c)), (long long)cache_ms_of(c));
    w->lookup = (struct lookup){.host = w->name, .on_address = on_address};
    w->warn_ns = after_ms(env_now_ns(n->env), WARN_MS);
    w->is_running = true;
    loop_timer_init(&w->timer, n->meta_loop, on_timer);
    on_timer(&w->timer);
}

void name_wait_end(struct name_wait *w)
{
    if (w->is_running)
        loop_timer_stop(&w->timer);
}
