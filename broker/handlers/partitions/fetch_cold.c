#include "broker/handlers/partitions/fetch_cold.h"

#include <stdlib.h>

#include "broker/network/client_quota.h"
#include "broker/network/conn.h"

/* A read after a load may need another one, for example to find the high watermark. */
#define GATHERS_MAX      3
#define LONG_POLL_MS_MIN 100

void fetch_cold_begin(struct fetch *s)
{
    struct fetch_cold *c = &s->cold;

    if (s->request->conn == NULL)
        return;
    c->loads = fetch_loads_begin(conn_fetch_loads(s->request->conn), s->follower, s->bytes_max);
    c->has_loads = !fetch_loads_is_empty(c->loads);
    c->arrivals = fetch_loads_arrivals(c->loads);
    c->is_first = !s->follower && !fetch_loads_are_recent(c->loads);
}

/* ---- reading ---- */

static bool is_pending(const struct fetch *s, const struct fetch_item *item)
{
    return fetch_loads_is_pending(s->cold.loads, replica_log(item->replica),
                                  item->at->fetch_offset);
}

void fetch_cold_prepare(struct fetch *s, struct fetch_item *item, struct replica_read *q)
{
    if (!s->cold.has_loads)
        return;
    q->is_known_cold = is_pending(s, item);
    if (!q->is_known_cold && item->load_err == ERR_NONE)
        item->load_err = fetch_loads_collect(s->cold.loads, replica_log(item->replica),
                                             q->log.offset, &item->consumer);
}

/* FC4 */
static void extend_wait(struct fetch *s, uint64_t age_ns)
{
    const struct fetch_request *in = s->request->body;
    bool is_long_poll = in->min_bytes > 0 && in->max_wait_ms >= LONG_POLL_MS_MIN;
    int64_t wait_ms = is_long_poll ? FETCH_COLD_WAIT_MS : FETCH_COLD_PATIENT_MS; /* FC5 */

    if (age_ns >= ns_of_ms(wait_ms))
        return;

    uint64_t since_ns = request_now_ns(s->request) - age_ns;
    /* Loads that are repeated must not extend the wait without end. The first gets its whole time,
     * also if the node was paused beyond the request's deadline. */
    uint64_t latest_ns = MAX(after_ms(s->request->started_ns, in->max_wait_ms), s->cold.asked_ns);
    uint64_t until_ns = after_ms(MIN(since_ns, latest_ns), wait_ms);

    s->cold.until_ns = MAX(s->cold.until_ns, until_ns);
    s->bytes_min = MAX(s->bytes_min, (size_t)1);
}

void fetch_cold_defer(struct fetch *s, struct fetch_item *item)
{
    struct log_read_result *data = &item->read.data;

    if (item->err != ERR_AGAIN && (item->err != ERR_NONE || !data->cold))
        return;

    size_t bytes = MIN((size_t)MAX(item->at->partition_max_bytes, 0), s->bytes_max);
    bool is_needed = !s->follower && s->bytes == 0 && item->err == ERR_AGAIN; /* FC6 */

    item->err = ERR_NONE;
    item->is_loading = s->cold.loads != NULL && item->preferred < 0 &&
                       fetch_loads_ask(s->cold.loads, replica_log(item->replica),
                                       item->at->fetch_offset, bytes, is_needed, &item->consumer);
    if (!item->is_loading) { /* The response goes at once, and its stream loads any records. */
        data->more = true;
        return;
    }
    ioqueue_deinit(&data->data);
    free(data->aborted);
    *data = (struct log_read_result){.bytes = 0};
    ioqueue_init(&data->data);
    if (!s->cold.has_asked)
        s->cold.asked_ns = request_now_ns(s->request);
    s->cold.has_asked = s->cold.has_loads = true;
    if (!s->follower)
        extend_wait(s, fetch_loads_age_ns(s->cold.loads, replica_log(item->replica)));
}

/* ---- waiting ---- */

static bool is_loading(const struct fetch *s)
{
    for (int32_t i = 0; s->cold.has_asked && i < s->count; i++)
        if (s->items[i].is_loading)
            return true;
    return false;
}

bool fetch_cold_start(struct fetch *s)
{
    if (!is_loading(s))
        return false;
    if (s->bytes < s->bytes_min)
        fetch_loads_insist(s->cold.loads);
    return fetch_loads_start(s->cold.loads);
}

bool fetch_cold_holds(const struct fetch *s)
{
    return s->bytes == 0 && is_loading(s) && request_now_ns(s->request) < s->cold.until_ns;
}

int32_t fetch_cold_wait_ms(const struct fetch *s, int32_t max_wait_ms)
{
    if (!fetch_cold_holds(s))
        return max_wait_ms;

    uint64_t ms = (s->cold.until_ns - s->request->started_ns + 999999) / 1000000;
    int32_t wait_ms = (int32_t)MIN(ms, (uint64_t)INT32_MAX);

    return MAX(max_wait_ms, wait_ms);
}

static void on_arrival(void *waiter)
{
    waiter_check_later(waiter);
}

void fetch_cold_listen(struct fetch *s, bool on)
{
    if (s->cold.loads != NULL)
        fetch_loads_listen(s->cold.loads, on ? on_arrival : NULL, &s->waiter);
}

void fetch_cold_take_woken(struct fetch *s)
{
    if (!s->cold.has_asked || s->cold.arrivals == fetch_loads_arrivals(s->cold.loads))
        return;
    s->cold.arrivals = fetch_loads_arrivals(s->cold.loads);
    for (int32_t i = 0; i < s->count; i++) {
        if (s->items[i].is_loading && !is_pending(s, &s->items[i])) {
            s->items[i].read.moves--; /* so it is read again, although the replica is unchanged */
            waiter_unwatch(&s->waiter, i);
        }
    }
}

static void end_gathering(struct request *r)
{
    struct fetch *s = fetch_of(r);

    fetch_cold_listen(s, false);
    waiter_stop(&s->waiter, s->cold.resume);
}

static void check_gathering(struct request *r)
{
    if (!fetch_loads_start(fetch_of(r)->cold.loads))
        end_gathering(r);
}

bool fetch_cold_gather(struct fetch *s, bool has_news, void (*resume)(struct request *r))
{
    struct request *r = s->request;
    uint64_t until_ns = r->started_ns + FETCH_COLD_GATHER_NS;

    if (!s->cold.is_first && !(has_news && fetch_cold_holds(s)))
        return false;
    if (s->cold.gathers == GATHERS_MAX || r->conn == NULL || request_now_ns(r) >= until_ns ||
        !waiter_init(&s->waiter, r, 0, check_gathering, end_gathering))
        return false;
    s->cold.gathers++;
    s->cold.resume = resume;
    s->waiter.counts_as = NULL;
    waiter_set_deadline(&s->waiter, until_ns);
    fetch_cold_listen(s, true);
    return true;
}

void fetch_cold_end(struct fetch *s)
{
    if (!s->cold.has_loads)
        return;
    for (int32_t i = 0; i < s->count; i++) {
        const struct fetch_item *item = &s->items[i];

        if (item->err == ERR_NONE && (item->is_loading || item->read.data.more))
            fetch_loads_keep(s->cold.loads, replica_log(item->replica), &item->read.data);
    }

    uint64_t took_ns = fetch_loads_end(s->cold.loads);

    if (took_ns > 0)
        client_quota_charge_time(s->request, took_ns);
}
