#include "broker/security/audit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "protocol/base/logger.h"
#include "protocol/base/utf8.h"

#define TICK_NS UINT64_C(1000000000)
/* Thirteen fields of the greatest length fit. */
#define FIELDS_BYTES_MAX (13 * (AUDIT_TEXT_BYTES_MAX + 32))
#define OMITTED          ",\"details_omitted\":true"

static const char *const kind_names[AUDIT_KINDS] = {"authentication_failed", "denied", "change"};

/* The fields of a line, but for its time and its count. */
struct fields {
    char text[FIELDS_BYTES_MAX];
    size_t size;
};

/* Events with the same fields in the current window. */
struct tally {
    struct text_node node;
    struct list_node order; /* in audit->tallies */
    enum audit_kind kind;
    uint64_t unwritten;
    int detail_count; /* of a source: the different events of it that have a tally */
    char text[];
};

struct buffer {
    char *bytes;
    size_t size, capacity;
};

struct audit {
    struct audit_options options;
    struct loop *loop;
    struct loop_timer tick;
    struct message wake, stop;
    struct buffer writing; /* only the loop touches it */
    uint64_t window_began_ns;
    struct counter events[AUDIT_KINDS], events_without_details, write_failures;
    struct mutex lock;
    struct buffer pending GUARDED_BY(lock);
    bool is_woken GUARDED_BY(lock);
    struct hmap details GUARDED_BY(lock);
    struct hmap sources GUARDED_BY(lock);
    struct list tallies GUARDED_BY(lock);
    uint64_t unattributed[AUDIT_KINDS] GUARDED_BY(lock); /* events without even a source's tally */
};

/* ---- lines ---- */

static void add_raw(struct fields *f, const char *text)
{
    size_t size = strlen(text);

    CHECK(f->size + size < sizeof f->text);
    memcpy(f->text + f->size, text, size + 1);
    f->size += size;
}

static void add_field(struct fields *f, const char *name, struct str value)
{
    char text[AUDIT_TEXT_BYTES_MAX + 1];

    if (value.len <= 0)
        return;

    bool whole = utf8_escape(value, UTF8_JSON, text, sizeof text);

    add_raw(f, f->size > 0 ? ",\"" : "\"");
    add_raw(f, name);
    add_raw(f, "\":\"");
    add_raw(f, text);
    add_raw(f, whole ? "\"" : "...\"");
}

static void add_groups(struct fields *f, struct str list)
{
    char text[2 * AUDIT_TEXT_BYTES_MAX]; /* add_field() truncates it and says so */
    const int32_t size = MIN(list.len - 1, (int32_t)sizeof text);

    for (int32_t i = 0; i < size; i++)
        text[i] = (char)(list.ptr[i] == '\n' ? ';' : list.ptr[i]);
    if (size > 0)
        add_field(f, "groups", (struct str){text, size});
}

static void add_source(struct fields *f, const struct audit_event *e)
{
    add_field(f, "event", str_from(kind_names[e->kind]));
    /* A client that fails to authenticate can claim any number of names. */
    if (e->kind != AUDIT_AUTHENTICATION_FAILED)
        add_field(f, "principal", e->principal);
    add_field(f, "address", str_from(e->address));
}

static void add_details(struct fields *f, const struct audit_event *e)
{
    if (e->kind == AUDIT_AUTHENTICATION_FAILED)
        add_field(f, "principal", e->principal);
    add_field(f, "listener", str_from(e->listener));
    add_field(f, "client_id", e->client_id);
    add_field(f, "api", str_from(e->api));
    add_field(f, "operation", str_from(e->operation));
    add_field(f, "resource_type", str_from(e->resource_type));
    add_field(f, "resource_name", e->resource_name);
    if (e->kind == AUDIT_CHANGE)
        add_field(f, "result", str_from(e->result == ERR_NONE ? "OK" : err_name(e->result)));
    add_field(f, "detail", str_from(e->detail));
    add_field(f, "reason", str_from(e->reason));
    add_groups(f, e->group_list);
}

/* Returns false if the pending lines would exceed `bytes_max`. */
static bool append_line(struct audit *a, struct str fields, bool omitted, uint64_t count,
                        size_t bytes_max) REQUIRES(a->lock)
{
    struct buffer *b = &a->pending;
    size_t most = (size_t)fields.len + 128;
    char time[LOGGER_TIME_SIZE];

    if (b->size + most > bytes_max)
        return false;
    if (b->size + most > b->capacity) {
        b->capacity = MAX(2 * b->capacity, b->size + most);
        b->bytes = xrealloc(b->bytes, b->capacity);
    }
    logger_format_time(env_unix_ms(a->options.env), time);
    b->size += (size_t)snprintf(b->bytes + b->size, most,
                                "{\"time\":\"%s\",%.*s%s,\"count\":%" PRIu64 "}\n", time,
                                STR_ARG(fields), omitted ? OMITTED : "", count);
    return true;
}

/* ---- counting ---- */

static struct tally *find_tally(const struct hmap *m, struct str fields)
{
    struct text_node *n = hmap_find_text(m, fields);

    return n != NULL ? CONTAINER_OF(n, struct tally, node) : NULL;
}

static struct tally *add_tally(struct audit *a, struct hmap *m, enum audit_kind kind,
                               struct str fields) REQUIRES(a->lock)
{
    struct tally *t = xcalloc(1, sizeof *t + (size_t)fields.len);

    memcpy(t->text, fields.ptr, (size_t)fields.len);
    t->kind = kind;
    hmap_insert_text(m, &t->node, (struct str){t->text, fields.len});
    list_push_back(&a->tallies, &t->order);
    return t;
}

/* A client needs no right to have a change refused, so refusals are counted like denials (AU3). */
static bool may_have_changed(const struct audit_event *e)
{
    return e->kind == AUDIT_CHANGE && (e->result == ERR_NONE || e->result == ERR_REQUEST_TIMED_OUT);
}

static void record(struct audit *a, const struct audit_event *e, struct str source_fields,
                   struct str fields) REQUIRES(a->lock)
{
    enum audit_kind kind = e->kind;

    if (may_have_changed(e) && append_line(a, fields, false, 1, AUDIT_PENDING_BYTES_MAX))
        return;

    struct tally *same = find_tally(&a->details, fields);

    if (same != NULL) {
        same->unwritten++;
        return;
    }

    struct tally *source = find_tally(&a->sources, source_fields);

    if (source == NULL && a->sources.count < AUDIT_SOURCES_MAX)
        source = add_tally(a, &a->sources, kind, source_fields);
    if (source != NULL && source->detail_count < AUDIT_DETAILS_PER_SOURCE_MAX && /* AU3 */
        a->details.count < AUDIT_DETAILS_MAX &&
        append_line(a, fields, false, 1, AUDIT_PENDING_BYTES_MAX / 2)) {
        source->detail_count++;
        (void)add_tally(a, &a->details, kind, fields);
        return;
    }
    counter_add(&a->events_without_details, 1);
    if (source != NULL)
        source->unwritten++;
    else
        a->unattributed[kind]++;
}

void audit_record(struct audit *a, const struct audit_event *e)
{
    struct fields f;

    if (a == NULL)
        return;
    f.size = 0;
    add_source(&f, e);

    struct str source_fields = {f.text, (int32_t)f.size};

    add_details(&f, e);
    mutex_lock(&a->lock);
    counter_add(&a->events[e->kind], 1);
    record(a, e, source_fields, (struct str){f.text, (int32_t)f.size});

    bool wakes = a->pending.size > 0 && !a->is_woken;

    a->is_woken = a->is_woken || wakes;
    mutex_unlock(&a->lock);
    if (wakes)
        loop_post(a->loop, &a->wake);
}

/* Turns all tallies into lines. A count that finds no room is carried into the next window (AU1).
 */
static void end_window(struct audit *a)
{
    struct list_node *n;

    mutex_lock(&a->lock);
    while ((n = list_pop_front(&a->tallies)) != NULL) {
        struct tally *t = list_entry(n, struct tally, order);
        bool is_source = find_tally(&a->sources, t->node.text) == t;

        if (t->unwritten > 0 &&
            !append_line(a, t->node.text, is_source, t->unwritten, AUDIT_PENDING_BYTES_MAX))
            a->unattributed[t->kind] += t->unwritten;
        hmap_remove(is_source ? &a->sources : &a->details, &t->node.node);
        free(t);
    }
    for (int kind = 0; kind < AUDIT_KINDS; kind++) {
        struct fields f;

        f.size = 0;
        add_field(&f, "event", str_from(kind_names[kind]));
        if (a->unattributed[kind] > 0 &&
            append_line(a, str_from(f.text), true, a->unattributed[kind], AUDIT_PENDING_BYTES_MAX))
            a->unattributed[kind] = 0;
    }
    mutex_unlock(&a->lock);
}

/* ---- the audit log's thread ---- */

/* Returns whether all of a->writing has been written. */
static bool write_taken(struct audit *a)
{
    struct buffer *b = &a->writing;
    size_t written = b->size > 0 ? a->options.write(a->options.ctx, b->bytes, b->size) : 0;

    if (written < b->size) {
        counter_add(&a->write_failures, 1);
        memmove(b->bytes, b->bytes + written, b->size - written);
        b->size -= written;
        return false;
    }
    free(b->bytes);
    *b = (struct buffer){.bytes = NULL};
    return true;
}

static void write_pending(struct audit *a)
{
    if (!write_taken(a))
        return;
    mutex_lock(&a->lock);
    a->writing = a->pending;
    a->pending = (struct buffer){.bytes = NULL};
    mutex_unlock(&a->lock);
    (void)write_taken(a);
}

static void on_wake(struct message *m)
{
    struct audit *a = CONTAINER_OF(m, struct audit, wake);

    mutex_lock(&a->lock);
    a->is_woken = false;
    mutex_unlock(&a->lock);
    if (a->writing.size == 0) /* after a failed write, only the tick tries again */
        write_pending(a);
}

static void on_tick(struct loop_timer *t)
{
    struct audit *a = CONTAINER_OF(t, struct audit, tick);
    uint64_t now_ns = env_now_ns(a->options.env);

    if (elapsed_ns(now_ns, a->window_began_ns) >= AUDIT_WINDOW_NS) {
        a->window_began_ns = now_ns;
        end_window(a);
    }
    write_pending(a);
    loop_timer_set(t, now_ns + TICK_NS);
}

static void on_start(struct loop *loop, void *ctx)
{
    struct audit *a = ctx;

    a->window_began_ns = env_now_ns(a->options.env);
    loop_timer_init(&a->tick, loop, on_tick);
    loop_timer_set(&a->tick, a->window_began_ns + TICK_NS);
}

static void on_stop(struct message *m)
{
    struct audit *a = CONTAINER_OF(m, struct audit, stop);

    loop_timer_stop(&a->tick);
    write_pending(a);
    end_window(a);
    write_pending(a);
}

/* ---- life ---- */

static void release(struct audit *a)
{
    mutex_lock(&a->lock);
    hmap_deinit(&a->details);
    hmap_deinit(&a->sources);
    free(a->pending.bytes);
    mutex_unlock(&a->lock);
    mutex_deinit(&a->lock);
    free(a->writing.bytes);
    free(a);
}

enum err audit_new(const struct audit_options *o, struct audit **out, struct errmsg *why)
{
    struct audit *a = xcalloc(1, sizeof *a);

    a->options = *o;
    a->wake.run = on_wake;
    a->stop.run = on_stop;
    mutex_init(&a->lock, o->env);
    mutex_lock(&a->lock);
    hmap_init(&a->details, env_random_u64(o->env));
    hmap_init(&a->sources, env_random_u64(o->env));
    list_init(&a->tallies);
    mutex_unlock(&a->lock);

    enum err e = env_loop_new(o->env, "fluxmq-audit", on_start, a, &a->loop, why);

    if (e != ERR_NONE) {
        release(a);
        return e;
    }
    *out = a;
    return ERR_NONE;
}

void audit_free(struct audit *a)
{
    if (a == NULL)
        return;
    loop_post(a->loop, &a->stop);
    env_loop_stop(a->loop);
    release(a);
}

void audit_register_metrics(struct audit *a, struct metrics *m)
{
    if (a == NULL)
        return;
    for (int kind = 0; kind < AUDIT_KINDS; kind++) {
        char labels[64];

        (void)snprintf(labels, sizeof labels, "event=\"%s\"", kind_names[kind]);
        metrics_add(m, METRIC_COUNTER, "fluxmq_audit_events_total", labels,
                    "Events that were given to the audit log.", &a->events[kind]);
    }
    metrics_add(m, METRIC_COUNTER, "fluxmq_audit_events_without_details_total", "",
                "Events that the audit log counted without their details, because of a limit.",
                &a->events_without_details);
    metrics_add(m, METRIC_COUNTER, "fluxmq_audit_write_failures_total", "",
                "Failed attempts to write to the audit log.", &a->write_failures);
}
