#include "broker/os/env_uv_resolver.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/os/env_uv_internal.h"

#define STACK_BYTES    ((size_t)1 << 20)
#define CANCEL_POLL_NS (HOST_SECOND_NS / 20)
/* Blocking callers send passwords, and no failover waits for them. So they give the name server
 * more time than a dial does before they use an earlier answer. */
#define FIND_GRACE_NS (HOST_SECOND_NS / 2)

struct resolver {
    pthread_mutex_t lock;
    pthread_cond_t answered;
    struct host_cache cache;
    struct list watches;
    int threads;
    bool is_closed;
};

/* ---- the system's resolver ---- */

socklen_t resolver_socket_address(const char *address, int port, struct sockaddr_storage *out)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_NUMERICSERV | AI_NUMERICHOST};
    struct addrinfo *found = NULL;
    char service[16];

    *out = (struct sockaddr_storage){0};
    (void)snprintf(service, sizeof service, "%d", port);
    if (getaddrinfo(address, service, &hints, &found) != 0)
        return 0;

    socklen_t size = found->ai_addrlen;

    memcpy(out, found->ai_addr, size);
    freeaddrinfo(found);
    return size;
}

static bool format_address(const void *address, socklen_t size, struct host_address *out)
{
    return getnameinfo(address, size, out->text, sizeof out->text, NULL, 0, NI_NUMERICHOST) == 0;
}

static struct host_answer look_up(const char *host, struct host_address out[HOST_ADDRESSES_MAX])
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    struct host_answer a = {.addresses = out, .error = getaddrinfo(host, NULL, &hints, &found)};

    a.is_missing = a.error == EAI_NONAME || a.error == EAI_NODATA;
    if (a.error != 0)
        return a;
    for (const struct addrinfo *i = found; i != NULL && a.count < HOST_ADDRESSES_MAX;
         i = i->ai_next)
        a.count += format_address(i->ai_addr, i->ai_addrlen, &out[a.count]);
    freeaddrinfo(found);
    return a;
}

/* ---- threads ---- */

struct lookup_thread {
    struct resolver *resolver;
    struct host_name *name;
};

static void publish(struct resolver *r, struct host_name *name, const struct host_answer *a)
{
    host_cache_on_answer(&r->cache, name, a, monotonic_ns());
    list_for_each (node, &r->watches) {
        struct resolver_watch *w = list_entry(node, struct resolver_watch, node);

        if (w->name == name)
            resolver_wake(w);
    }
    CHECK(pthread_cond_broadcast(&r->answered) == 0);
}

static void *run_lookup(void *arg)
{
    struct lookup_thread t = *(struct lookup_thread *)arg;
    struct host_address addresses[HOST_ADDRESSES_MAX];

    free(arg);
    (void)pthread_setname_np(pthread_self(), "fluxmq-lookup");

    struct host_answer a = look_up(t.name->text, addresses);

    (void)resolver_lock(t.resolver);
    publish(t.resolver, t.name, &a);
    t.resolver->threads--;
    resolver_unlock(t.resolver);
    return NULL;
}

static void start_lookup(struct resolver *r, struct host_name *name)
{
    struct lookup_thread *t = xmalloc(sizeof *t);
    pthread_attr_t attributes;
    pthread_t thread;

    *t = (struct lookup_thread){r, name};
    CHECK(pthread_attr_init(&attributes) == 0);
    CHECK(pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED) == 0);
    CHECK(pthread_attr_setstacksize(&attributes, STACK_BYTES) == 0);
    if (pthread_create(&thread, &attributes, run_lookup, t) == 0) {
        r->threads++;
    } else {
        free(t);
        publish(r, name, &(struct host_answer){.error = EAI_AGAIN});
    }
    CHECK(pthread_attr_destroy(&attributes) == 0);
}

static void start_lookups(struct resolver *r)
{
    for (struct host_name *n; !r->is_closed && (n = host_cache_next_lookup(&r->cache)) != NULL;)
        start_lookup(r, n);
}

struct resolver *resolver_new(uint64_t seed)
{
    struct resolver *r = xcalloc(1, sizeof *r);
    pthread_condattr_t attributes;

    CHECK(pthread_mutex_init(&r->lock, NULL) == 0);
    CHECK(pthread_condattr_init(&attributes) == 0);
    CHECK(pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(&r->answered, &attributes) == 0);
    CHECK(pthread_condattr_destroy(&attributes) == 0);
    host_cache_init(&r->cache, seed);
    list_init(&r->watches);
    return r;
}

void resolver_free(struct resolver *r)
{
    (void)resolver_lock(r);
    CHECK(list_empty(&r->watches));
    r->is_closed = true;
    resolver_unlock(r);
}

struct host_cache *resolver_lock(struct resolver *r)
{
    CHECK(pthread_mutex_lock(&r->lock) == 0);
    return &r->cache;
}

void resolver_unlock(struct resolver *r)
{
    start_lookups(r);

    bool is_last = r->is_closed && r->threads == 0;

    CHECK(pthread_mutex_unlock(&r->lock) == 0);
    if (!is_last)
        return;
    host_cache_deinit(&r->cache);
    CHECK(pthread_cond_destroy(&r->answered) == 0);
    CHECK(pthread_mutex_destroy(&r->lock) == 0);
    free(r);
}

/* ---- watches ---- */

void resolver_watch(struct resolver *r, struct resolver_watch *w, const char *host)
{
    struct sockaddr_storage numeric;
    struct host_address address;
    socklen_t size = resolver_socket_address(host, 0, &numeric);
    bool is_address = size > 0 && format_address(&numeric, size, &address);

    w->name = host_cache_acquire(&r->cache, is_address ? address.text : host, is_address);
    list_push_back(&r->watches, &w->node);
}

void resolver_wake(struct resolver_watch *w)
{
    if (w->loop == NULL || w->is_posted)
        return;
    w->is_posted = true;
    loop_post(w->loop, &w->message);
}

void resolver_unwatch(struct resolver_watch *w)
{
    list_remove(&w->node);
    host_cache_release(w->name);
}

/* ---- blocking callers ---- */

static void await_lookup(struct resolver *r, const struct host_name *n, uint64_t lookups,
                         const struct resolver_query *q)
{
    while (n->is_pending && n->lookups == lookups && !q->is_cancelled(q->ctx)) {
        uint64_t now_ns = monotonic_ns(), wake_ns = now_ns + CANCEL_POLL_NS;
        const struct timespec wake = {.tv_sec = (time_t)(wake_ns / HOST_SECOND_NS),
                                      .tv_nsec = (long)(wake_ns % HOST_SECOND_NS)};

        if (n->count > 0 && now_ns >= n->asked_ns + FIND_GRACE_NS)
            return;
        (void)pthread_cond_timedwait(&r->answered, &r->lock, &wake);
    }
}

static struct host_answer find_with_cache(struct resolver *r, const struct resolver_query *q)
{
    struct resolver_watch w = {.loop = NULL};

    (void)resolver_lock(r);
    resolver_watch(r, &w, q->host);
    host_cache_ask(&r->cache, w.name, HOST_URGENT, monotonic_ns());
    start_lookups(r);
    await_lookup(r, w.name, w.name->lookups, q);

    struct host_answer a = {.count = w.name->count, .error = w.name->error};

    for (int i = 0; i < a.count; i++)
        q->addresses[i] = w.name->addresses[i];
    resolver_unwatch(&w);
    resolver_unlock(r);
    return a;
}

const char *resolver_find(struct resolver_query *q)
{
    struct resolver *r = env_uv_resolver(q->env);

    q->addresses = xcalloc(HOST_ADDRESSES_MAX, sizeof *q->addresses);

    struct host_answer a = r != NULL ? find_with_cache(r, q) : look_up(q->host, q->addresses);

    q->count = a.count;
    if (a.count > 0)
        return NULL;
    free(q->addresses);
    q->addresses = NULL;
    return gai_strerror(a.error != 0 ? a.error : EAI_AGAIN);
}
