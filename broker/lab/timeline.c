#include "broker/lab/timeline.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>

#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "protocol/base/hmap.h"
#include "protocol/base/utf8.h"

#define TEXT_SIZE     512
#define STEPS         160
#define FIRST_STEP_MS 25

struct range {
    int64_t first, last_batch, end;
    int32_t period;
};

/* One flow of one partition, with a range for each period that had traffic. */
struct trace {
    struct hmap_node node;
    struct range *ranges;
    int32_t count;
};

struct lab_timeline {
    pthread_mutex_t lock;
    int64_t start_ms, omitted;
    json_t *faults, *events, *risks;
    int32_t fault_count, range_count;
    uint8_t weights[LAB_TIMELINE_EVENTS_MAX + 1];
    bool causes_retry[LAB_TIMELINE_EVENTS_MAX + 1];
    bool excuses_order[LAB_TIMELINE_EVENTS_MAX + 1];
    struct hmap traces;
    int64_t step_ms, traffic[2][STEPS];
};

struct lab_timeline *lab_timeline_new(void)
{
    struct lab_timeline *t = xcalloc(1, sizeof *t);

    CHECK(pthread_mutex_init(&t->lock, NULL) == 0);
    t->start_ms = clock_now_ms();
    t->step_ms = FIRST_STEP_MS;
    t->faults = json_array();
    t->events = json_array();
    t->risks = json_array();
    hmap_init(&t->traces, 0);
    return t;
}

void lab_timeline_free(struct lab_timeline *t)
{
    if (t == NULL)
        return;
    for (struct hmap_node *n; (n = hmap_pop(&t->traces)) != NULL;) {
        struct trace *trace = CONTAINER_OF(n, struct trace, node);

        free(trace->ranges);
        free(trace);
    }
    hmap_deinit(&t->traces);
    json_decref(t->risks);
    json_decref(t->events);
    json_decref(t->faults);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

static json_int_t elapsed_ms(const struct lab_timeline *t)
{
    return clock_now_ms() - t->start_ms;
}

/* ---- events ---- */

static json_t *printable(struct str text)
{
    char escaped[TEXT_SIZE];

    utf8_escape(str_is_null(text) ? STR_EMPTY : text, UTF8_PLAIN, escaped, sizeof escaped);
    return json_string(escaped);
}

/* Returns NULL if the list is full. */
PRINTF(4, 0)
static json_t *add_row(struct lab_timeline *t, json_t *rows, const char *name, const char *fmt,
                       va_list arguments)
{
    char text[TEXT_SIZE];

    if (json_array_size(rows) == LAB_TIMELINE_EVENTS_MAX) {
        t->omitted++;
        return NULL;
    }
    (void)vsnprintf(text, sizeof text, fmt, arguments);
    return rows_add(rows, "{so so sI}", "name", printable(str_from(name)), "text",
                    printable(str_from(text)), "at_ms", elapsed_ms(t));
}

/* How likely the fault is to make an application lose or repeat a record. */
static uint8_t weight_of(struct str name)
{
    if (words_have("kill-app stop-app pause-app", name))
        return 4;
    if (words_have("lost-response error fence-producer rebalance", name))
        return 3;
    if (words_have("aborted-input bad-input", name))
        return 0;
    return str_eq_lit(name, "delay") ? 1 : 2;
}

int32_t lab_timeline_fault(struct lab_timeline *t, const char *name, const char *fmt, ...)
{
    va_list arguments;

    pthread_mutex_lock(&t->lock);
    va_start(arguments, fmt);

    json_t *row = add_row(t, t->faults, name, fmt, arguments);
    int32_t number = ++t->fault_count;

    va_end(arguments);
    if (row != NULL) {
        json_object_set_new(row, "end_ms", json_null());
        json_object_set_new(row, "number", json_integer(number));
        t->weights[number] = weight_of(str_from(name));
        t->causes_retry[number] = words_have("lost-response error", str_from(name));
    }
    pthread_mutex_unlock(&t->lock);
    return number;
}

json_t *lab_timeline_fault_json(struct lab_timeline *t, int32_t fault)
{
    pthread_mutex_lock(&t->lock);

    json_t *row = json_deep_copy(json_array_get(t->faults, (size_t)fault - 1));

    pthread_mutex_unlock(&t->lock);
    return row;
}

void lab_timeline_end(struct lab_timeline *t, int32_t fault)
{
    pthread_mutex_lock(&t->lock);

    json_t *row = json_array_get(t->faults, (size_t)fault - 1);

    if (json_is_null(json_object_get(row, "end_ms")))
        json_object_set_new(row, "end_ms", json_integer(elapsed_ms(t)));
    pthread_mutex_unlock(&t->lock);
}

void lab_timeline_excuse_order(struct lab_timeline *t, int32_t fault)
{
    pthread_mutex_lock(&t->lock);
    if (fault > 0 && fault <= LAB_TIMELINE_EVENTS_MAX)
        t->excuses_order[fault] = true;
    pthread_mutex_unlock(&t->lock);
}

bool lab_timeline_excuses_order(struct lab_timeline *t, int32_t period)
{
    pthread_mutex_lock(&t->lock);

    bool excuses = period > 0 && period <= LAB_TIMELINE_EVENTS_MAX && t->excuses_order[period];

    pthread_mutex_unlock(&t->lock);
    return excuses;
}

void lab_timeline_event(struct lab_timeline *t, const char *name, const char *fmt, ...)
{
    va_list arguments;

    pthread_mutex_lock(&t->lock);
    va_start(arguments, fmt);
    add_row(t, t->events, name, fmt, arguments);
    va_end(arguments);
    pthread_mutex_unlock(&t->lock);
}

void lab_timeline_risk(struct lab_timeline *t, const char *setting, struct str client_id,
                       const char *text)
{
    json_t *risk = json_pack("{so so so}", "setting", printable(str_from(setting)), "client_id",
                             printable(client_id), "text", printable(str_from(text)));
    size_t i = 0;

    pthread_mutex_lock(&t->lock);
    while (i < json_array_size(t->risks) && !json_equal(json_array_get(t->risks, i), risk))
        i++;
    if (i == json_array_size(t->risks) && i < LAB_TIMELINE_RISKS_MAX)
        json_array_append(t->risks, risk);
    json_decref(risk);
    pthread_mutex_unlock(&t->lock);
}

int32_t lab_timeline_fault_count(struct lab_timeline *t)
{
    pthread_mutex_lock(&t->lock);

    int32_t count = t->fault_count;

    pthread_mutex_unlock(&t->lock);
    return count;
}

/* ---- offsets ---- */

/* The hash stands for the name, because a collision could only name the wrong fault. */
static uint64_t trace_hash(enum lab_flow flow, struct str topic, int32_t partition)
{
    uint64_t parts[] = {hash_bytes(0, topic.ptr, (size_t)MAX(topic.len, 0)), (uint64_t)partition,
                        flow};

    return hash_bytes(0, parts, sizeof parts);
}

static struct trace *find_trace(const struct lab_timeline *t, uint64_t hash)
{
    struct hmap_node *n = hmap_first_with_hash(&t->traces, hash);

    return n != NULL ? CONTAINER_OF(n, struct trace, node) : NULL;
}

/* If the run has outgrown the steps, their length doubles. */
static int64_t step_at(struct lab_timeline *t, int64_t at_ms)
{
    for (; at_ms / t->step_ms >= STEPS; t->step_ms *= 2) {
        for (size_t flow = 0; flow < ARRAY_COUNT(t->traffic); flow++) {
            int64_t *counts = t->traffic[flow];

            for (size_t i = 0; i < STEPS; i++)
                counts[i] = i < STEPS / 2 ? counts[2 * i] + counts[2 * i + 1] : 0;
        }
    }
    return at_ms / t->step_ms;
}

static void add_range(struct lab_timeline *t, uint64_t hash, int64_t first, int64_t end)
{
    struct trace *trace = find_trace(t, hash);
    struct range *last = trace != NULL ? &trace->ranges[trace->count - 1] : NULL;

    if (last != NULL && last->period == t->fault_count) {
        last->first = MIN(last->first, first);
        last->last_batch = MAX(last->last_batch, first);
        last->end = MAX(last->end, end);
        return;
    }
    if (t->range_count == LAB_TIMELINE_RANGES_MAX)
        return;
    if (trace == NULL) {
        trace = xcalloc(1, sizeof *trace);
        hmap_insert(&t->traces, &trace->node, hash);
    }
    trace->ranges = xrealloc(trace->ranges, ((size_t)trace->count + 1) * sizeof *trace->ranges);
    trace->ranges[trace->count++] = (struct range){first, first, end, t->fault_count};
    t->range_count++;
}

void lab_timeline_offsets(struct lab_timeline *t, enum lab_flow flow, struct str topic,
                          int32_t partition, int64_t first, int64_t end)
{
    if (first < 0 || end <= first)
        return;
    pthread_mutex_lock(&t->lock);

    int64_t step = step_at(t, elapsed_ms(t));

    t->traffic[flow][step] += end - first;
    add_range(t, trace_hash(flow, topic, partition), first, end);
    pthread_mutex_unlock(&t->lock);
}

/* An offset that was never acknowledged counts with the acknowledged ones before it. */
int32_t lab_timeline_produced_in(struct lab_timeline *t, struct str topic, int32_t partition,
                                 int64_t offset)
{
    pthread_mutex_lock(&t->lock);

    const struct trace *trace = find_trace(t, trace_hash(LAB_PRODUCED, topic, partition));
    int32_t period = -1;

    for (int32_t i = 0; trace != NULL && i < trace->count; i++) {
        if (offset >= trace->ranges[i].first)
            period = trace->ranges[i].period;
        if (offset < trace->ranges[i].end)
            break;
    }
    pthread_mutex_unlock(&t->lock);
    return period;
}

bool lab_timeline_ends_period(struct lab_timeline *t, struct str topic, int32_t partition,
                              int64_t offset)
{
    pthread_mutex_lock(&t->lock);

    const struct trace *trace = find_trace(t, trace_hash(LAB_PRODUCED, topic, partition));
    bool is_last = false;

    for (int32_t i = 0; trace != NULL && i < trace->count && trace->ranges[i].first <= offset; i++)
        is_last = offset >= trace->ranges[i].last_batch && trace->ranges[i].period < t->fault_count;
    pthread_mutex_unlock(&t->lock);
    return is_last;
}

int32_t lab_timeline_fetched_in(struct lab_timeline *t, struct str topic, int32_t partition,
                                int64_t offset, int32_t latest)
{
    pthread_mutex_lock(&t->lock);

    const struct trace *trace = find_trace(t, trace_hash(LAB_FETCHED, topic, partition));
    int32_t period = -1;

    for (int32_t i = 0; trace != NULL && i < trace->count; i++) {
        const struct range *r = &trace->ranges[i];

        if (r->period <= latest && r->first <= offset && offset < r->end)
            period = r->period;
    }
    pthread_mutex_unlock(&t->lock);
    return period;
}

int32_t lab_timeline_suspect(struct lab_timeline *t, int32_t from, int32_t to)
{
    int32_t best = 0;

    if (to > LAB_TIMELINE_EVENTS_MAX)
        return 0;
    pthread_mutex_lock(&t->lock);
    for (int32_t fault = MAX(from, 0) + 1; fault <= to; fault++)
        if (t->weights[fault] > t->weights[best])
            best = fault;
    for (int32_t fault = to; best == 0 && fault > 0; fault--)
        if (t->weights[fault] > 0)
            best = fault;
    pthread_mutex_unlock(&t->lock);
    return best > 0 ? best : MAX(to, 0);
}

int32_t lab_timeline_suspect_of_order(struct lab_timeline *t, int32_t from, int32_t to)
{
    int32_t fault = to;

    if (to > LAB_TIMELINE_EVENTS_MAX)
        return 0;
    pthread_mutex_lock(&t->lock);
    while (fault >= MAX(from, 1) && !t->causes_retry[fault])
        fault--;
    pthread_mutex_unlock(&t->lock);
    return fault >= MAX(from, 1) ? fault : lab_timeline_suspect(t, from, to);
}

int32_t lab_timeline_last(struct lab_timeline *t, const char *name, int32_t period)
{
    int32_t fault = MAX(period, 0);

    pthread_mutex_lock(&t->lock);
    while (fault > 0 &&
           !str_eq_lit(row_text(json_array_get(t->faults, (size_t)fault - 1), "name"), name))
        fault--;
    pthread_mutex_unlock(&t->lock);
    return fault;
}

json_t *lab_timeline_json(struct lab_timeline *t)
{
    pthread_mutex_lock(&t->lock);

    json_t *fetched = json_array(), *produced = json_array();
    json_int_t duration_ms = elapsed_ms(t);

    for (int64_t i = 0, last = step_at(t, duration_ms); i <= last; i++) {
        json_array_append_new(fetched, json_integer(t->traffic[LAB_FETCHED][i]));
        json_array_append_new(produced, json_integer(t->traffic[LAB_PRODUCED][i]));
    }

    json_t *all = json_pack(
        "{sI si so so sI so s{sI so so}}", "duration_ms", duration_ms, "fault_count",
        t->fault_count, "faults", json_deep_copy(t->faults), "events", json_deep_copy(t->events),
        "events_omitted", (json_int_t)t->omitted, "risks", json_deep_copy(t->risks), "traffic",
        "step_ms", (json_int_t)t->step_ms, "fetched", fetched, "produced", produced);

    pthread_mutex_unlock(&t->lock);
    return all;
}
