/* broker/network/conn_idle.c -- closes the connections that are idle or have stalled. */
#include "broker/network/conn_internal.h"

#include "broker/context/cache_loan.h"
#include "broker/context/node_context.h"
#include "broker/network/dispatch.h"
#include "storage/log/log.h"

/* A frame that has begun must go on. */
#define FRAME_STALL_NS (60ull * 1000000000u)
/* C8. The checks are a second apart. */
#define BLOCKING_CHECKS_MAX 10

static void refuse_stalled(struct conn *c)
{
    struct refusal why = {.kind = "stalled"};

    errmsg_set(&why.text, "a request stopped arriving for %llu s, after %zu of %zu bytes",
               FRAME_STALL_NS / 1000000000u, c->length_have + c->frame_have,
               sizeof c->length + (c->frame != NULL ? c->frame->len : 0));
    conn_refuse(c, &why);
}

static uint64_t idle_for_ns(const struct conn *c, uint64_t now_ns)
{
    return now_ns > c->active_ns ? now_ns - c->active_ns : 0;
}

/* C7. Whatever arrives next calls touch(), which puts the connection back into worker->conns. */
static bool may_become_dormant(const struct conn *c)
{
    struct list_node *last = c->worker->dormant.head.prev;

    return c->frame == NULL && c->length_have == 0 && c->leftover == NULL &&
           list_empty(&c->requests) && !c->blocked &&
           (list_empty(&c->worker->dormant) || conn_of_node(last)->active_ns <= c->active_ns);
}

static bool keeps_others_waiting(const struct conn *c)
{
    list_for_each (n, &c->worker->starved) {
        const struct conn *other = list_entry(n, struct conn, starved_node);

        if (other != c && other->frame != NULL && conn_is_starved(other))
            return true;
    }
    return false;
}

/* C8 */
static void check_finishing(struct conn *c)
{
    struct refusal why = {.kind = "too slow"};

    if (c == NULL || c->frame == NULL || !conn_may_read(c) || !keeps_others_waiting(c) ||
        ++c->blocking_checks < BLOCKING_CHECKS_MAX)
        return;
    errmsg_set(&why.text,
               "only %zu of the %zu bytes of a request have arrived, and other clients have waited "
               "%d s for its memory; send smaller requests, or raise queued.max.request.bytes",
               c->frame_have, c->frame->len, BLOCKING_CHECKS_MAX);
    conn_refuse(c, &why);
    conn_close(c);
}

/* A truncation waits for records that the peer does not take [H10]. It would otherwise have to copy
 * the segment, only to send records that are no longer part of the log. */
static void close_if_recalled(struct conn *c)
{
    const struct ioslice *s;

    for (size_t i = 0; (s = ioqueue_at(&c->out, i)) != NULL; i++) {
        if (!log_bytes_are_recalled(s->buf))
            continue;
        log_info(c->worker->node->logger, "conn",
                 "%s: closing the connection: its unsent response holds truncated records",
                 conn_peer(c));
        conn_close(c);
        return;
    }
}

/* Readers of tiered storage wait for the memory that this connection's response holds. */
static bool close_if_overdue(struct conn *c, uint64_t now_ns)
{
    const struct ioslice *s;

    for (size_t i = 0; (s = ioqueue_at(&c->out, i)) != NULL; i++) {
        if (!cache_loan_is_overdue(s->buf, idle_for_ns(c, now_ns), now_ns))
            continue;
        if (worker_first_offence(c->worker, stream_peer_host(c->stream), "holds the cache"))
            log_warn(c->worker->node->logger, "conn",
                     "%s: closing the connection, because the client does not read a response "
                     "whose memory other readers of tiered storage need; fix the client, or raise "
                     "remote.log.cache.bytes (logged once per peer)",
                     conn_peer(c));
        conn_close(c);
        return true;
    }
    return false;
}

void conn_check_idle(struct worker *w, uint64_t now_ns)
{
    uint64_t idle_max_ns = (uint64_t)w->node->config->connections_max_idle_ms * 1000000u;
    struct list_node *first;

    check_finishing(w->finishing);
    list_for_each_safe (n, &w->conns) {
        struct conn *c = list_entry(n, struct conn, node);

        if (c->blocked && close_if_overdue(c, now_ns))
            continue;
        if (c->blocked)
            close_if_recalled(c);
        else if (c->peer_ended)
            conn_check_ended(c, now_ns);
    }
    while ((first = list_first(&w->dormant)) != NULL &&
           idle_for_ns(conn_of_node(first), now_ns) >= idle_max_ns)
        conn_close(conn_of_node(first));
    list_for_each_safe (n, &w->conns) {
        struct conn *c = list_entry(n, struct conn, node);
        uint64_t idle_ns = idle_for_ns(c, now_ns);

        if (idle_ns < FRAME_STALL_NS && idle_ns < idle_max_ns)
            return; /* sorted: the rest has been active since */
        /* What we do not read for now is not the peer's fault. */
        if ((c->frame != NULL || c->length_have > 0) && conn_may_read(c) &&
            idle_ns >= FRAME_STALL_NS) {
            refuse_stalled(c);
            conn_close(c);
        } else if (idle_ns >= idle_max_ns && (list_empty(&c->requests) || c->blocked ||
                                              c->reading_over || c->muted_until_ns != 0)) {
            conn_close(c);
        } else if (may_become_dormant(c)) {
            list_remove(&c->node);
            list_push_back(&w->dormant, &c->node);
        }
    }
}
