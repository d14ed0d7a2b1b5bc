#include "broker/handlers/partitions/tier_queries.h"

#include <stdlib.h>

#include "broker/network/worker.h"

struct tier_queries_slot {
    struct tier_query query;
    struct request *request; /* NULL: the slot is free */
    int32_t item;
};

uint64_t tier_queries_deadline_ns(const struct request *r, int32_t timeout_ms)
{
    return after_ms(r->started_ns, timeout_ms > 0
                                       ? timeout_ms
                                       : config_number(r->home->config, request_image(r),
                                                       "remote.list.offsets.request.timeout.ms"));
}

static int32_t slot_count(const struct tier_queries *s)
{
    return MIN(s->count, TIER_QUERIES_MAX);
}

static void go_on(struct request *r);

static void on_answered(struct tier_query *q)
{
    struct tier_queries_slot *slot = CONTAINER_OF(q, struct tier_queries_slot, query);
    struct request *r = slot->request;
    struct tier_queries *s = r->handler_state;

    s->take(r, slot->item, q);
    slot->request = NULL;
    s->running--;
    if (!s->is_posted)
        go_on(r);
}

static void begin_next(struct request *r, struct tier_queries *s)
{
    struct tier_queries_slot *slot = s->slots;

    while (slot->request != NULL)
        slot++;
    slot->item = s->next++;
    slot->query = (struct tier_query){
        .loop = r->worker->loop, .deadline_ns = s->deadline_ns, .done = on_answered};
    if (!s->prepare(r, slot->item, &slot->query))
        return;
    slot->request = r;
    s->running++;
    tier_query_start(tier_reader_of(r->home), &slot->query);
}

static void go_on(struct request *r)
{
    struct tier_queries *s = r->handler_state;

    s->is_posted = false;
    for (int n = 0; s->next < s->count && s->running < slot_count(s) && r->conn != NULL; n++) {
        if (n == WORKER_TURN_ITEMS) {
            s->is_posted = true;
            request_post(r, go_on);
            return;
        }
        begin_next(r, s);
    }
    if (s->running > 0)
        return;
    request_unpark(r);
    free(s->slots);
    s->done(r);
}

static void cancel_all(struct request *r)
{
    struct tier_queries *s = r->handler_state;

    for (int32_t i = 0; i < slot_count(s); i++)
        if (s->slots[i].request != NULL)
            tier_query_cancel(&s->slots[i].query);
}

void tier_queries_run(struct request *r)
{
    struct tier_queries *s = r->handler_state;

    s->slots = xcalloc((size_t)MAX(slot_count(s), 1), sizeof *s->slots);
    request_park(r, s->deadline_ns, cancel_all);
    go_on(r);
}
