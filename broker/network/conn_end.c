/* broker/network/conn_end.c -- decides how long a connection outlives its peer (C6, C9, CQ). */
#include "broker/network/conn_internal.h"

#include "broker/network/dispatch.h"
#include "broker/network/request.h"
#include "protocol/base/elapsed.h"

#define ENDED_WAIT_NS (4ull * 1000000000u)

struct conn_attachment **conn_attachment_slot(struct conn *c)
{
    return &c->attachment;
}

bool conn_is_ending(const struct conn *c)
{
    return c->hung_up || c->peer_ended;
}

bool conn_has_unserved_request(const struct conn *c)
{
    list_for_each (n, &c->requests) {
        const struct request *r = list_entry(n, struct request, node);

        if (r->state == REQUEST_QUEUED || (r->state == REQUEST_STARTED && request_is_produce(r)))
            return true;
    }
    return false;
}

bool conn_watches_for_end(const struct conn *c)
{
    return (c->muted_until_ns != 0 || conn_holds_input(c)) && !c->reading_over && !c->blocked &&
           c->frame == NULL && c->leftover == NULL;
}

bool conn_has_only_fetches_queued(const struct conn *c)
{
    list_for_each (n, &c->requests) {
        const struct request *r = list_entry(n, struct request, node);

        if (r->state == REQUEST_QUEUED && r->api->key != API_FETCH)
            return false;
    }
    return true;
}

/* Unsent output needs no deadline here, because a closed socket answers it with a reset. */
void conn_check_ended(struct conn *c, uint64_t now_ns)
{
    if (conn_has_unserved_request(c))
        conn_postpone(c, 0); /* ends a long poll that began to wait after the last conn_pump() */
    else if (c->out.bytes_total == 0 && elapsed_ns(now_ns, c->active_ns) >= ENDED_WAIT_NS)
        conn_close(c);
}
