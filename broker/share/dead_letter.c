/* broker/share/dead_letter.c -- queues a worker's dead-letter writes, retries them and counts them.
 */
#include "broker/share/dead_letter_internal.h"

#include <stdlib.h>

#include "broker/config/config_share.h"
#include "broker/context/node_context.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/metric_set.h"

#define BACKOFF_MIN_MS    50
#define BACKOFF_MAX_MS    3000
#define WARN_AFTER_MS     1000 /* a change of the leader is over by then */
#define WARN_INTERVAL_MS  10000
#define STUCK_AFTER_MS    10000
#define ATTEMPTS_PER_TURN 64
/* Retries get only the channels from this one on, so that a broken topic cannot take them all. */
#define FIRST_RETRY_CHANNEL (DEAD_LETTER_CHANNELS / 2)

static const char *const reasons[DEAD_LETTER_PROBLEMS] = {
    [DEAD_LETTER_BAD_NAME] = "the name of the dead-letter topic is invalid or reserved",
    [DEAD_LETTER_NO_PREFIX] =
        "the name of the dead-letter topic lacks errors.deadletterqueue.topic.name.prefix",
    [DEAD_LETTER_NO_TOPIC] = "the dead-letter topic does not exist",
    [DEAD_LETTER_NOT_CREATED] = "the dead-letter topic cannot be created",
    [DEAD_LETTER_NO_OPT_IN] =
        "the dead-letter topic lacks errors.deadletterqueue.group.enable=true",
    [DEAD_LETTER_DENIED] = "the user who has configured the dead letters lacks a right",
    [DEAD_LETTER_REFUSED] = "the dead-letter topic refuses the records",
    [DEAD_LETTER_UNAVAILABLE] = "the dead-letter topic is unavailable",
    [DEAD_LETTER_UNREADABLE] = "the failed records cannot be read",
};

static uint64_t now_ns(const struct dead_letters *d)
{
    return env_now_ns(d->worker->node->env);
}

/* ---- queues ---- */

static void post_pump(struct dead_letters *d)
{
    if (d->is_pump_posted || d->is_closing || (list_empty(&d->ready) && list_empty(&d->retrying)))
        return;
    d->is_pump_posted = true;
    loop_post(d->worker->loop, &d->pump);
}

static bool begin_next(struct dead_letters *d, struct list *queue, int channel)
{
    while (channel < DEAD_LETTER_CHANNELS && d->is_busy[channel])
        channel++;
    if (channel == DEAD_LETTER_CHANNELS || list_empty(queue))
        return false;

    struct dead_letter_write *write =
        list_entry(list_pop_front(queue), struct dead_letter_write, node);

    write->channel = channel;
    d->is_busy[channel] = true;
    dead_letter_attempt_begin(write);
    return true;
}

/* Each attempt that ends posts this message again. */
static void on_pump(struct message *m)
{
    struct dead_letters *d = CONTAINER_OF(m, struct dead_letters, pump);

    d->is_pump_posted = false;
    for (int k = 0; k < ATTEMPTS_PER_TURN && !d->is_closing; k++) {
        bool has_retried = begin_next(d, &d->retrying, FIRST_RETRY_CHANNEL);

        if (!begin_next(d, &d->ready, 0) && !has_retried)
            return;
    }
}

static void on_backoff(struct loop_timer *t)
{
    struct dead_letter_write *write = CONTAINER_OF(t, struct dead_letter_write, backoff);

    list_remove(&write->node);
    list_push_back(&write->owner->retrying, &write->node);
    post_pump(write->owner);
}

/* ---- writes ---- */

static void update_gauges(struct dead_letter_write *write, int64_t records,
                          enum dead_letter_problem stuck_with)
{
    struct dead_letters *d = write->owner;

    /* It adds before it subtracts, so that a reader never misses a stuck write. */
    d->waiting += records - write->counted;
    d->stuck[stuck_with] += records;
    d->stuck[write->stuck_with] -= write->counted;
    write->counted = records;
    write->stuck_with = stuck_with;
}

struct dead_letter_write *dead_letter_write(struct worker *w, const struct dead_letter_request *r)
{
    size_t range_bytes = (size_t)r->range_count * sizeof *r->ranges;
    struct dead_letter_write *write =
        xcalloc(1, sizeof *write + range_bytes + (size_t)r->group.len);
    char *text = (char *)&write->ranges[r->range_count];

    CHECK(r->range_count > 0);
    for (int32_t k = 0; k < r->range_count; k++) {
        CHECK(r->ranges[k].first_offset <= r->ranges[k].last_offset);
        CHECK(k == 0 || r->ranges[k - 1].last_offset < r->ranges[k].first_offset);
        write->ranges[k] = r->ranges[k];
        write->records_left += r->ranges[k].last_offset - r->ranges[k].first_offset + 1;
    }
    write->owner = w->dead_letters;
    write->request = *r;
    write->request.ranges = write->ranges;
    write->request.group = str_put(&text, r->group);
    write->too_large_offset = -1;
    write->records_max = INT32_MAX;
    write->channel = -1;
    loop_timer_init(&write->backoff, w->loop, on_backoff);
    update_gauges(write, write->records_left, DEAD_LETTER_OK);
    list_push_back(&write->owner->ready, &write->node);
    post_pump(write->owner);
    return write;
}

void dead_letter_cancel(struct dead_letter_write *write)
{
    update_gauges(write, 0, DEAD_LETTER_OK);
    if (write->channel >= 0) {
        write->is_cancelled = true;
        return;
    }
    if (!write->owner->is_closing)
        loop_timer_stop(&write->backoff);
    list_remove(&write->node);
    free(write);
}

void dead_letter_warn(const struct dead_letter_write *write, const char *text)
{
    struct dead_letters *d = write->owner;
    const struct dead_letter_request *r = &write->request;
    const struct image *i = worker_image(d->worker);
    const struct topic_image *source = image_topic_by_id(i, &r->topic_id);
    struct str target = config_dead_letter_topic(i, r->group);

    if (source == NULL || now_ns(d) < d->quiet_until_ns)
        return;
    d->quiet_until_ns = after_ms(now_ns(d), WARN_INTERVAL_MS);
    log_warn(d->worker->node->logger, "share", "%.*s: dead letters from %.*s-%d to %.*s %s",
             STR_ARG(r->group), STR_ARG(source->name), r->partition, STR_ARG(target), text);
}

static void on_failure(struct dead_letter_write *write, enum dead_letter_problem problem,
                       const char *detail)
{
    struct dead_letters *d = write->owner;
    uint64_t now = now_ns(d);
    struct errmsg line;

    d->failures++;
    if (write->backoff_ms == 0)
        write->failing_since_ns = now;
    if (now >= after_ms(write->failing_since_ns, STUCK_AFTER_MS))
        update_gauges(write, write->records_left, problem);
    if (now >= after_ms(write->failing_since_ns, WARN_AFTER_MS)) {
        errmsg_set(&line, "are retried, and their records stay unfinished, because %s%s%s",
                   reasons[problem], detail[0] != '\0' ? ": " : "", detail);
        dead_letter_warn(write, line.text);
    }
    write->backoff_ms = MIN(MAX(2 * write->backoff_ms, BACKOFF_MIN_MS), BACKOFF_MAX_MS);
    list_push_back(&d->backing_off, &write->node);
    loop_timer_set(&write->backoff, after_ms(now, write->backoff_ms));
}

/* After each batch, the other writes have their turn. */
static void on_success(struct dead_letter_write *write)
{
    struct dead_letter_request request = write->request;

    update_gauges(write, write->records_left, DEAD_LETTER_OK);
    if (write->records_left > 0) {
        write->backoff_ms = 0;
        list_push_back(&write->owner->ready, &write->node);
        return;
    }
    free(write);
    request.done(request.ctx);
}

void dead_letter_on_attempt(struct dead_letter_write *write, enum dead_letter_problem problem,
                            const char *detail)
{
    struct dead_letters *d = write->owner;

    d->is_busy[write->channel] = false;
    write->channel = -1;
    if (write->is_cancelled)
        free(write);
    else if (d->is_closing) /* it waits to be cancelled */
        list_push_back(&d->ready, &write->node);
    else if (problem != DEAD_LETTER_OK)
        on_failure(write, problem, detail);
    else
        on_success(write);
    post_pump(d);
}

/* ---- lifecycle ---- */

static void on_client_ended(struct message *m)
{
    CONTAINER_OF(m, struct dead_letters, client_ended)->client = NULL;
}

void dead_letters_create(struct worker *w, const struct dead_letter_transport *transport)
{
    struct dead_letters *d = w->dead_letters = xcalloc(1, sizeof *d);

    d->worker = w;
    d->transport = transport;
    d->pump.run = on_pump;
    d->client_ended.run = on_client_ended;
    list_init(&d->ready);
    list_init(&d->retrying);
    list_init(&d->backing_off);
}

void dead_letters_close(struct worker *w)
{
    struct dead_letters *d = w->dead_letters;

    d->is_closing = true;
    list_for_each (n, &d->backing_off)
        loop_timer_stop(&list_entry(n, struct dead_letter_write, node)->backoff);
    if (d->client != NULL)
        d->transport->end(d->client, &d->client_ended);
}

bool dead_letters_are_quiet(const struct worker *w)
{
    const struct dead_letters *d = w->dead_letters;

    for (int channel = 0; channel < DEAD_LETTER_CHANNELS; channel++) {
        if (d->is_busy[channel])
            return false;
    }
    return d->client == NULL && !d->is_pump_posted;
}

void dead_letters_destroy(struct worker *w)
{
    free(w->dead_letters);
}

/* ---- metrics ---- */

enum { WRITTEN, NOT_COPIED, LOOPED, FAILURES, WAITING, STUCK, METRICS };

static const struct metric_description descriptions[METRICS] = {
    [WRITTEN] = {METRIC_COUNTER, "fluxmq_share_dead_letters_total",
                 "Dead letters that this node has written for the partitions that it leads"},
    [NOT_COPIED] = {METRIC_COUNTER, "fluxmq_share_dead_letters_not_copied_total",
                    "Dead letters that lack the record's copy, because it was removed, too large "
                    "or unreadable"},
    [LOOPED] = {METRIC_COUNTER, "fluxmq_share_dead_letter_loops_total",
                "Failed records of dead-letter topics that were not passed on, to end a loop"},
    [FAILURES] = {METRIC_COUNTER, "fluxmq_share_dead_letter_failures_total",
                  "Attempts to write dead letters that have failed and are retried"},
    [WAITING] = {METRIC_GAUGE, "fluxmq_share_dead_letters_waiting",
                 "Records whose dead letters are being written"},
    [STUCK] = {METRIC_GAUGE, "fluxmq_share_dead_letters_stuck",
               "Records in dead-letter writes that have been failing for 10 seconds"},
};

static void collect(void *ctx, struct metric_lines *const *out)
{
    const struct node *n = ctx;
    int64_t sums[METRICS] = {0};

    for (int k = 0; k < n->worker_count; k++) {
        const struct dead_letters *d = n->workers[k]->dead_letters;

        sums[WRITTEN] += d->written;
        sums[NOT_COPIED] += d->not_copied;
        sums[LOOPED] += d->looped;
        sums[FAILURES] += d->failures;
        sums[WAITING] += d->waiting;
        for (int problem = DEAD_LETTER_OK + 1; problem < DEAD_LETTER_PROBLEMS; problem++)
            sums[STUCK] += d->stuck[problem];
    }
    for (int metric = 0; metric < METRICS; metric++)
        metric_count(out[metric], "", sums[metric]);
}

void dead_letters_register_metrics(struct node *n)
{
    metrics_add_set(n->metrics, descriptions, METRICS, collect, n);
}

const char *dead_letter_stuck_reason(const struct node *n)
{
    for (int problem = DEAD_LETTER_OK + 1; problem < DEAD_LETTER_PROBLEMS; problem++) {
        for (int k = 0; k < n->worker_count; k++) {
            const struct dead_letters *d = n->workers[k]->dead_letters;

            if (d != NULL && d->stuck[problem] > 0)
                return reasons[problem];
        }
    }
    return NULL;
}
