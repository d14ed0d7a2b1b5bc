#include "broker/os/host_dial.h"

#include <string.h>

#include "protocol/base/check.h"
#include "protocol/base/elapsed.h"

#define QUICK_NS              (3 * HOST_SECOND_NS)
#define QUICK_CONNECTIONS_MAX 4
#define TRUST_NS              (10 * HOST_SECOND_NS)

static bool has_address(const struct host_name *n, const struct host_address *a)
{
    for (int i = 0; i < n->count; i++)
        if (strcmp(n->addresses[i].text, a->text) == 0)
            return true;
    return false;
}

static uint64_t hash_of(const struct host_address *a)
{
    return hash_bytes(0, a->text, strlen(a->text));
}

/* Returns ERR_NONE if the address has not failed in this dial. */
static enum err failure_of(const struct host_dial *d, const struct host_address *a)
{
    uint64_t hash = hash_of(a);

    for (int i = 0; i < d->try_count; i++)
        if (d->tries[i].address_hash == hash)
            return d->tries[i].result;
    return ERR_NONE;
}

void host_dial_begin(struct host_dial *d, struct host_cache *c, struct host_name *name,
                     uint64_t deadline_ns, uint64_t now_ns)
{
    *d = (struct host_dial){.cache = c,
                            .name = name,
                            .deadline_ns = deadline_ns,
                            .lookups = name->lookups,
                            .answers = name->answers,
                            .is_trusted = name->is_address || now_ns < name->trusted_until_ns};
    host_cache_ask(c, name, HOST_URGENT, now_ns);
}

void host_dial_on_result(struct host_dial *d, enum err result)
{
    if (d->state != HOST_DIAL_CONNECTING) /* the dial has given that address up */
        return;
    d->state = result == ERR_NONE ? HOST_DIAL_CONNECTED : HOST_DIAL_IDLE;
    if (result != ERR_NONE)
        d->tries[d->try_count++] = (struct host_dial_try){hash_of(&d->address), result};
}

/* If callers keep coming back, the address may accept connections and still be useless. For
 * example, a name for all voters may lead a node to itself. Then the name server's order counts. */
static bool prefers_last_good(const struct host_name *n, uint64_t now_ns)
{
    return n->quick_connections < QUICK_CONNECTIONS_MAX || n->failures > 0 ||
           elapsed_ns(now_ns, n->connected_ns) >= QUICK_NS;
}

static void note_good(struct host_dial *d, uint64_t now_ns)
{
    struct host_name *n = d->name;

    if (elapsed_ns(now_ns, n->connected_ns) >= QUICK_NS)
        n->quick_connections = 0;
    n->quick_connections = MIN(n->quick_connections + 1, QUICK_CONNECTIONS_MAX);
    n->connected_ns = now_ns;
    n->last_good = d->address;
}

static uint64_t untried_count(const struct host_dial *d)
{
    uint64_t count = 0;

    for (int i = 0; i < d->name->count; i++)
        count += failure_of(d, &d->name->addresses[i]) == ERR_NONE;
    return count;
}

static bool choose_address(struct host_dial *d, uint64_t now_ns)
{
    const struct host_name *n = d->name;
    const struct host_address *best = NULL;

    for (int i = 0; i < n->count && d->try_count < HOST_DIAL_TRIES_MAX; i++) {
        const struct host_address *a = &n->addresses[i];
        bool is_preferred = prefers_last_good(n, now_ns) && strcmp(a->text, n->last_good.text) == 0;

        if ((best == NULL || is_preferred) && failure_of(d, a) == ERR_NONE)
            best = a;
    }
    if (best == NULL)
        return false;
    d->address = *best;
    d->address_deadline_ns = d->deadline_ns;
    d->state = HOST_DIAL_CONNECTING;
    return true;
}

/* A silent address leaves time for the others, also for those that an answer adds meanwhile. */
static void limit_address(struct host_dial *d, uint64_t now_ns)
{
    uint64_t left = untried_count(d);

    if (left > 1)
        d->address_deadline_ns =
            MIN(d->address_deadline_ns, now_ns + (d->deadline_ns - now_ns) / left);
}

/* A refusal is evidence [H9], so every usable address that the name has now must have refused. */
static enum err overall_failure(const struct host_dial *d)
{
    enum err overall = ERR_CLOSED;

    for (int i = 0; i < d->name->count; i++) {
        enum err e = failure_of(d, &d->name->addresses[i]);

        if (e == ERR_REFUSED)
            overall = e;
        else if (e != ERR_NOT_FOUND)
            return ERR_CLOSED;
    }
    return overall;
}

/* Repeats a failed lookup after a pause. Returns when it must be called again. */
static uint64_t retry_lookup(struct host_dial *d, enum host_urgency urgency, uint64_t now_ns)
{
    struct host_name *n = d->name;

    if (n->is_pending || n->failures == 0)
        return UINT64_MAX;
    if (now_ns < n->ended_ns + HOST_DIAL_RETRY_NS)
        return n->ended_ns + HOST_DIAL_RETRY_NS;
    host_cache_ask(d->cache, n, urgency, now_ns);
    return UINT64_MAX;
}

static struct host_dial_step wait_until(const struct host_dial *d, uint64_t wake_ns)
{
    return (struct host_dial_step){.action = HOST_DIAL_WAIT,
                                   .wake_ns = MIN(wake_ns, d->deadline_ns)};
}

static struct host_dial_step end_with(enum err e)
{
    return (struct host_dial_step){.action = HOST_DIAL_END, .err = e};
}

/* The dial is connected, or has no address left. */
static struct host_dial_step conclude(struct host_dial *d, uint64_t now_ns)
{
    const struct host_name *n = d->name;
    uint64_t grace_end_ns = n->count > 0 ? n->asked_ns + HOST_DIAL_GRACE_NS : UINT64_MAX;

    if (n->is_pending && n->lookups == d->lookups && now_ns < MIN(grace_end_ns, d->deadline_ns))
        return wait_until(d, grace_end_ns);
    if (d->state != HOST_DIAL_CONNECTED)
        return end_with(overall_failure(d));
    note_good(d, now_ns);
    return end_with(ERR_NONE);
}

struct host_dial_step host_dial_poll(struct host_dial *d, uint64_t now_ns)
{
    if (!has_address(d->name, &d->address))
        d->state = HOST_DIAL_IDLE;
    if (d->state != HOST_DIAL_CONNECTED && now_ns >= d->deadline_ns)
        return end_with(ERR_TIMED_OUT);
    if (now_ns >= d->address_deadline_ns)
        host_dial_on_result(d, ERR_TIMED_OUT);
    if (d->state == HOST_DIAL_IDLE && choose_address(d, now_ns))
        return (struct host_dial_step){.action = HOST_DIAL_CONNECT};
    if (d->state != HOST_DIAL_CONNECTING)
        return conclude(d, now_ns);
    limit_address(d, now_ns);

    uint64_t retry_ns = retry_lookup(d, HOST_URGENT, now_ns);

    return wait_until(d, MIN(retry_ns, d->address_deadline_ns));
}

enum host_dial_review host_dial_review(struct host_dial *d, uint64_t now_ns)
{
    struct host_name *n = d->name;

    if (d->is_trusted)
        return HOST_DIAL_CONFIRMED;
    if (n->answers == d->answers) {
        (void)retry_lookup(d, HOST_BACKGROUND, now_ns);
        return HOST_DIAL_UNCONFIRMED;
    }
    if (has_address(n, &d->address))
        return HOST_DIAL_CONFIRMED;
    /* A slow name server may give another address in every answer. The next dial must trust this
     * answer, or no connection would ever last. */
    n->trusted_until_ns = now_ns + TRUST_NS;
    return HOST_DIAL_MOVED;
}
