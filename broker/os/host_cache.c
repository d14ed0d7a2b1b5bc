#include "broker/os/host_cache.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/check.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"

#define FAILURES_MAX 8

void host_cache_init(struct host_cache *c, uint64_t seed)
{
    *c = (struct host_cache){0};
    hmap_init(&c->names, seed);
    list_init(&c->by_use);
    for (int i = 0; i < HOST_URGENCIES; i++)
        list_init(&c->queues[i]);
}

static void forget(struct host_cache *c, struct host_name *n)
{
    hmap_remove(&c->names, &n->by_text.node);
    list_remove(&n->by_use);
    if (list_linked(&n->queued))
        list_remove(&n->queued);
    free(n->addresses);
    free(n);
}

void host_cache_deinit(struct host_cache *c)
{
    list_for_each_safe (node, &c->by_use)
        forget(c, list_entry(node, struct host_name, by_use));
    hmap_deinit(&c->names);
}

static void evict(struct host_cache *c)
{
    list_for_each_safe (node, &c->by_use) {
        struct host_name *n = list_entry(node, struct host_name, by_use);

        if (c->names.count < HOST_NAMES_MAX)
            return;
        if (n->users == 0)
            forget(c, n);
    }
}

static struct host_name *add(struct host_cache *c, const char *host, bool is_address)
{
    size_t size = strlen(host) + 1;
    struct host_name *n = xcalloc(1, sizeof *n + size);

    evict(c);
    memcpy(n->text, host, size);
    n->is_address = is_address;
    if (is_address) {
        n->addresses = xcalloc(1, sizeof *n->addresses);
        n->count = 1;
        (void)snprintf(n->addresses->text, sizeof n->addresses->text, "%s", host);
    }
    hmap_insert_text(&c->names, &n->by_text, str_from(n->text));
    return n;
}

struct host_name *host_cache_acquire(struct host_cache *c, const char *host, bool is_address)
{
    struct text_node *found = hmap_find_text(&c->names, str_from(host));
    struct host_name *n =
        found != NULL ? CONTAINER_OF(found, struct host_name, by_text) : add(c, host, is_address);

    if (found != NULL)
        list_remove(&n->by_use);
    list_push_back(&c->by_use, &n->by_use);
    n->users++;
    return n;
}

void host_cache_release(struct host_name *n)
{
    CHECK(n->users > 0);
    n->users--;
}

void host_cache_ask(struct host_cache *c, struct host_name *n, enum host_urgency urgency,
                    uint64_t now_ns)
{
    bool moves_up = list_linked(&n->queued) && urgency < n->urgency;

    if (n->is_address || (n->is_pending && !moves_up))
        return;
    if (moves_up)
        list_remove(&n->queued);
    if (MUTANT(230))
        n->count = 0;
    n->is_pending = true;
    n->urgency = urgency;
    n->asked_ns = now_ns;
    list_push_back(&c->queues[urgency], &n->queued);
}

void host_cache_refresh(struct host_cache *c, struct host_name *n, uint64_t now_ns)
{
    uint64_t pause_ns = HOST_REFRESH_NS;

    if (n->failures > 0)
        pause_ns = MIN(pause_ns, HOST_SECOND_NS << (n->failures - 1));
    if (n->lookups == 0 || elapsed_ns(now_ns, n->ended_ns) >= pause_ns)
        host_cache_ask(c, n, HOST_BACKGROUND, now_ns);
}

struct host_name *host_cache_next_lookup(struct host_cache *c)
{
    if (c->running[HOST_URGENT] + c->running[HOST_BACKGROUND] == HOST_LOOKUPS_MAX)
        return NULL;

    struct list_node *node = list_pop_front(&c->queues[HOST_URGENT]);

    if (node == NULL && c->running[HOST_BACKGROUND] < HOST_BACKGROUND_LOOKUPS_MAX)
        node = list_pop_front(&c->queues[HOST_BACKGROUND]);
    if (node == NULL)
        return NULL;

    struct host_name *n = list_entry(node, struct host_name, queued);

    c->running[n->urgency]++;
    n->users++;
    return n;
}

void host_cache_on_answer(struct host_cache *c, struct host_name *n, const struct host_answer *a,
                          uint64_t now_ns)
{
    c->running[n->urgency]--;
    n->is_pending = false;
    n->lookups++;
    n->ended_ns = now_ns;
    n->error = a->error;
    n->failures = a->count > 0 ? 0 : MIN(n->failures + 1, FAILURES_MAX);
    if (a->count > 0) {
        n->count = MIN(a->count, HOST_ADDRESSES_MAX);
        n->addresses = xrealloc(n->addresses, (size_t)n->count * sizeof *n->addresses);
        memcpy(n->addresses, a->addresses, (size_t)n->count * sizeof *n->addresses);
        n->answers++;
        n->forget_ns = 0;
    } else if (a->is_missing && n->forget_ns == 0) {
        n->forget_ns = now_ns + HOST_MISSING_NS;
    } else if (a->is_missing && now_ns >= n->forget_ns) {
        n->count = 0;
    }
    host_cache_release(n);
}
