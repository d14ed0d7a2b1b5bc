#include "tests/sim/world/name_server.h"

#include <stdlib.h>
#include <string.h>

#include "broker/os/host_dial.h"

#define SILENCE_NS SIM_S(5)
#define NETWORK    "10.0.0."

struct name_client {
    struct sim *sim;
    struct net *net;
    struct process *process;
    struct host_cache cache;
    struct list dials;
};

struct name_dial {
    struct list_node node; /* linked until the dial has ended */
    struct name_client *client;
    struct host_dial core;
    int port;
    int wakes; /* pending events, which keep the memory */
    uint64_t wake_ns;
    struct net_attempt *attempt;
    struct net_end *end;
    void (*done)(void *ctx, enum err e, struct net_end *end);
    void *ctx;
};

void name_server_set(struct sim *s, enum name_server_state state)
{
    static const char *const TEXTS[] = {"answers", "is silent", "fails", "denies every name"};

    sim_trace(s, "the name server %s", TEXTS[state]);
    net_name_server(sim_net(s))->state = state;
}

/* ---- lookups ---- */

/* Returns 0 if the text has another prefix. */
static int machine_after(const char *prefix, const char *text)
{
    size_t size = strlen(prefix);

    return strncmp(text, prefix, size) == 0 ? (int)strtol(text + size, NULL, 10) : 0;
}

static struct host_name *acquire(struct name_client *c, const char *host)
{
    return host_cache_acquire(&c->cache, host, machine_after(NETWORK, host) > 0);
}

static void wake_at(struct name_dial *d, uint64_t when);

static void answer(struct name_client *c, struct host_name *n)
{
    enum name_server_state state = net_name_server(c->net)->state;
    int machine = machine_after("m", n->text);
    bool was_unknown = n->count == 0;
    struct host_address address;
    struct host_answer a = {.addresses = &address, .is_missing = state == NAME_SERVER_DENIES};

    (void)snprintf(address.text, sizeof address.text, NETWORK "%d", machine);
    if (state == NAME_SERVER_ANSWERS) {
        a.count = machine > 0;
        a.is_missing = machine <= 0;
    } else {
        sim_count(c->sim, "names: a lookup fails");
    }
    host_cache_on_answer(&c->cache, n, &a, sim_now(c->sim));
    list_for_each (node, &c->dials) {
        struct name_dial *d = list_entry(node, struct name_dial, node);

        /* Addresses never change, so the answer is news only to a dial that waits for it. */
        if (d->core.name == n && (was_unknown || d->attempt == NULL))
            wake_at(d, sim_now(c->sim));
    }
}

struct silent_lookup {
    struct name_client *client;
    struct host_name *name;
};

static void start_lookups(struct name_client *c);

static void on_silence_over(void *arg)
{
    struct silent_lookup *l = arg;

    answer(l->client, l->name);
    start_lookups(l->client);
    free(l);
}

static void start_lookups(struct name_client *c)
{
    for (struct host_name *n; (n = host_cache_next_lookup(&c->cache)) != NULL;) {
        if (net_name_server(c->net)->state != NAME_SERVER_SILENT) {
            answer(c, n);
            continue;
        }

        struct silent_lookup *l = xmalloc(sizeof *l);

        *l = (struct silent_lookup){c, n};
        sim_at(c->sim, c->process, sim_now(c->sim) + SILENCE_NS, on_silence_over, l);
    }
}

struct name_client *name_client_new(struct net *net, struct process *p)
{
    struct name_client *c = xmalloc(sizeof *c);

    *c = (struct name_client){.sim = process_sim(p), .net = net, .process = p};
    host_cache_init(&c->cache, 0);
    list_init(&c->dials);
    return c;
}

void name_client_lookup(struct name_client *c, struct lookup *l)
{
    struct host_name *n = acquire(c, l->host);

    if (l->on_address == NULL)
        host_cache_refresh(&c->cache, n, sim_now(c->sim));
    else
        host_cache_ask(&c->cache, n, HOST_BACKGROUND, sim_now(c->sim));
    start_lookups(c);
    if (l->on_address != NULL) {
        for (int i = 0; i < n->count; i++)
            l->on_address(l, n->addresses[i].text);
        l->on_address(l, NULL);
    }
    host_cache_release(n);
}

/* ---- dials ---- */

static void hang_up(struct name_dial *d)
{
    if (d->attempt != NULL)
        net_attempt_cancel(d->attempt);
    if (d->end != NULL)
        net_end_close(d->end);
    d->attempt = NULL;
    d->end = NULL;
}

void name_dial_cancel(struct name_dial *d)
{
    hang_up(d);
    list_remove(&d->node);
    host_cache_release(d->core.name);
    if (d->wakes == 0)
        free(d);
}

static void finish(struct name_dial *d, enum err e)
{
    struct name_dial ended = *d;

    if (e == ERR_NONE)
        d->end = NULL;
    name_dial_cancel(d);
    ended.done(ended.ctx, e, e == ERR_NONE ? ended.end : NULL);
}

static void drive(struct name_dial *d);

static void on_result(void *ctx, enum err e, struct net_end *end)
{
    struct name_dial *d = ctx;

    d->attempt = NULL;
    d->end = end;
    host_dial_on_result(&d->core, e);
    drive(d);
}

static void on_wake(void *arg)
{
    struct name_dial *d = arg;

    d->wakes--;
    if (list_linked(&d->node))
        drive(d);
    else if (d->wakes == 0)
        free(d);
}

static void wake_at(struct name_dial *d, uint64_t when)
{
    if (when == d->wake_ns && when > sim_now(d->client->sim))
        return;
    d->wakes++;
    d->wake_ns = when;
    sim_at(d->client->sim, d->client->process, when, on_wake, d);
}

static void drive(struct name_dial *d)
{
    struct name_client *c = d->client;
    struct host_dial_step step;

    while ((step = host_dial_poll(&d->core, sim_now(c->sim))).action == HOST_DIAL_CONNECT) {
        hang_up(d);
        d->attempt = net_attempt(c->net, c->process, machine_after(NETWORK, d->core.address.text),
                                 d->port, d->core.deadline_ns, on_result, d);
    }
    if (step.action == HOST_DIAL_END) {
        finish(d, step.err);
        return;
    }
    if (d->attempt == NULL || step.wake_ns < d->core.deadline_ns) /* an attempt has the deadline */
        wake_at(d, step.wake_ns);
    start_lookups(c);
}

void name_client_dial(struct name_client *c, const char *host, int port, uint64_t deadline,
                      void (*done)(void *ctx, enum err e, struct net_end *end), void *ctx,
                      struct name_dial **out)
{
    struct name_dial *d = *out = xmalloc(sizeof *d);

    *d = (struct name_dial){.client = c, .port = port, .done = done, .ctx = ctx};
    host_dial_begin(&d->core, &c->cache, acquire(c, host), deadline, sim_now(c->sim));
    start_lookups(c);
    list_push_back(&c->dials, &d->node);
    drive(d);
}
