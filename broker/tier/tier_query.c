#include "broker/tier/tier_query.h"

#include <stdlib.h>

#include "broker/tier/tier_range.h"

/* A step runs only from the message, so the query ends only when no message is on its way. */
struct tier_query_state {
    struct tier_query *query;
    struct tier_reader *reader;
    struct tier_wait wait;
    struct message step;
    atomic_bool is_posted;
    struct loop_timer deadline;
    bool is_expired, is_finished;
    /* Of a search. No step runs while its job does. */
    int64_t from;
    struct tier_timed_block block;
    struct job job;
    bool is_searching;
};

static void post_step(struct tier_query_state *s)
{
    if (!atomic_exchange(&s->is_posted, true))
        loop_post(s->query->loop, &s->step);
}

static void on_wake(struct tier_wait *w)
{
    post_step(CONTAINER_OF(w, struct tier_query_state, wait));
}

static void expire(struct tier_query_state *s)
{
    s->is_expired = true;
    post_step(s);
}

static void on_deadline(struct loop_timer *t)
{
    expire(CONTAINER_OF(t, struct tier_query_state, deadline));
}

/* ---- searches ---- */

/* On the pool. */
static void search_block(struct job *j)
{
    struct tier_query_state *s = CONTAINER_OF(j, struct tier_query_state, job);
    struct tier_query *q = s->query;

    if (q->question == TIER_QUERY_MAX_TIMESTAMP)
        tier_range_find_max(s->block.batches, s->from, &q->found);
    else
        (void)tier_range_find_time(s->block.batches, s->from, q->timestamp_ms, &q->found);
}

static void on_block_searched(struct job *j)
{
    struct tier_query_state *s = CONTAINER_OF(j, struct tier_query_state, job);

    s->is_searching = false;
    s->from = s->block.end_offset;
    iobuf_unref(s->block.range);
    post_step(s);
}

static enum err search_next_block(struct tier_query_state *s, int64_t limit, int64_t timestamp_ms)
{
    struct tier_query *q = s->query;
    enum err e = tier_reader_timed_block(s->reader, &q->view, s->from, limit, timestamp_ms,
                                         &s->wait, &s->block);

    if (e != ERR_NONE)
        return e;
    s->is_searching = true;
    s->job = (struct job){.work = search_block, .report_to = q->loop, .done = on_block_searched};
    env_pool_submit(q->loop->env, JOB_READ, &s->job);
    return ERR_AGAIN;
}

static enum err search_time(struct tier_query_state *s)
{
    struct tier_query *q = s->query;
    int64_t limit = q->options.offset_limit;

    if (q->found.offset >= limit)
        q->found = (struct timestamp_offset){-1, -1, -1};
    if (q->found.offset >= 0 || s->from >= limit)
        return ERR_NONE;

    enum err e = search_next_block(s, limit, MAX(q->timestamp_ms, (int64_t)-1));

    if (e != ERR_NOT_FOUND)
        return e;
    return limit <= q->view.state.end_offset ? ERR_NONE : ERR_OFFSET_NOT_AVAILABLE;
}

/* The footers give the greatest timestamp, unless its record is below the start offset. */
static enum err search_max_timestamp(struct tier_query_state *s)
{
    struct tier_query *q = s->query;
    int64_t end = q->view.state.end_offset, greatest_ms = -1;
    enum err e = ERR_NONE;

    if (q->options.offset_limit > MAX(end, q->options.offset))
        return ERR_OFFSET_NOT_AVAILABLE;
    if (s->from < end)
        e = tier_reader_max_timestamp(s->reader, &q->view, s->from, &s->wait, &greatest_ms);
    if (e != ERR_NONE || greatest_ms <= q->found.timestamp_ms || greatest_ms < q->timestamp_ms)
        return e;
    e = search_next_block(s, end, greatest_ms);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

/* ---- steps ---- */

static enum err ask(struct tier_query_state *s)
{
    struct tier_query *q = s->query;

    switch (q->question) {
    case TIER_QUERY_READ:
        return tier_reader_read(s->reader, &q->view, &q->options, &s->wait, &q->read);
    case TIER_QUERY_TIME:
        return search_time(s);
    case TIER_QUERY_MAX_TIMESTAMP:
        return search_max_timestamp(s);
    case TIER_QUERY_EPOCH_AT:
        return tier_reader_epoch_at(s->reader, &q->view, q->options.offset, &s->wait,
                                    &q->found.leader_epoch);
    case TIER_QUERY_EPOCH_END:
        break;
    }
    return tier_reader_epoch_end(s->reader, &q->view, q->log, q->epoch, &s->wait, &q->epoch_end);
}

static void step(struct message *m)
{
    struct tier_query_state *s = CONTAINER_OF(m, struct tier_query_state, step);
    struct tier_query *q = s->query;

    atomic_store(&s->is_posted, false);
    if (s->is_searching)
        return;
    if (!s->is_finished) {
        q->err = ask(s);
        if (q->err == ERR_AGAIN && (s->is_searching || !s->is_expired))
            return;
        if (q->err == ERR_AGAIN)
            q->err = ERR_REQUEST_TIMED_OUT;
        s->is_finished = true;
        loop_timer_stop(&s->deadline);
        tier_reader_end_wait(s->reader, &s->wait);
    }
    if (atomic_load(&s->is_posted))
        return;
    free(s);
    q->state = NULL;
    q->done(q);
}

void tier_query_start(struct tier_reader *r, struct tier_query *q)
{
    struct tier_query_state *s = xmalloc(sizeof *s);

    *s = (struct tier_query_state){
        .query = q, .reader = r, .wait.wake = on_wake, .step.run = step, .from = q->options.offset};
    q->state = s;
    q->read = (struct tier_read){.next_offset = q->options.offset};
    ioqueue_init(&q->read.log.data);
    q->found = (struct timestamp_offset){-1, -1, -1};
    q->epoch_end = (struct tier_epoch_end){-1, -1};
    loop_timer_init(&s->deadline, q->loop, on_deadline);
    loop_timer_set(&s->deadline, q->deadline_ns);
    post_step(s);
}

void tier_query_cancel(struct tier_query *q)
{
    if (q->state != NULL)
        expire(q->state);
}
