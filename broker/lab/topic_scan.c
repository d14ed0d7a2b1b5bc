#include "broker/lab/topic_scan.h"

#include "broker/client/fetched.h"
#include "broker/os/clock.h"

#define FETCH_BYTES (4 << 20)

struct cursor {
    struct topic_scan *scan;
    int32_t partition;
    int64_t position, end;
    topic_scan_visitor *visit;
    void *ctx;
};

bool topic_scan_init(struct topic_scan *s, struct admin *a, const char *topic, int64_t wait_ms)
{
    struct partition_list *l = &s->partitions;

    *s = (struct topic_scan){0};
    if (!partitions_add_topic(a, l, str_from(topic), STR_NULL))
        return false;
    partitions_sort(l);
    s->starts = partitions_list_offsets(a, l, TIMESTAMP_EARLIEST, OFFSETS_REQUIRED);
    if (s->starts == NULL)
        return false;

    const int64_t *high_watermarks =
        partitions_list_offsets(a, l, TIMESTAMP_LATEST, OFFSETS_REQUIRED);
    struct admin_retry retry = {.deadline_ms = clock_now_ms() + wait_ms};

    if (high_watermarks == NULL)
        return false;
    do {
        s->ends =
            partitions_list_offsets(a, l, TIMESTAMP_LATEST, OFFSETS_REQUIRED | OFFSETS_COMMITTED);
        if (s->ends == NULL)
            return false;
        s->has_open_transaction = false;
        for (int32_t i = 0; i < l->n; i++) {
            s->has_open_transaction |= s->ends[i] < high_watermarks[i];
            s->has_gaps |= s->starts[i] > 0;
        }
    } while (s->has_open_transaction && admin_retry(&retry));
    return true;
}

static void skip_to(struct cursor *c, int64_t offset)
{
    c->scan->has_gaps |= MIN(offset, c->end) > c->position;
    c->position = MAX(c->position, offset);
}

static bool walk_batch(struct cursor *c, const struct record_batch *b, bool is_aborted)
{
    struct record_iterator it;
    struct record r;
    enum err e;

    if (!record_batch_crc_ok(b) ||
        record_iterator_init(&it, b, RECORDS_WHOLE, NULL, FETCHED_BATCH_BYTES_MAX) != ERR_NONE)
        return false;
    while ((e = record_iterator_next(&it, &r)) == ERR_NONE) {
        if (r.offset < c->position || r.offset >= c->end)
            continue;
        skip_to(c, r.offset);
        c->position++;
        if (!record_batch_is_control(b))
            c->visit(c->ctx, c->partition, &r, is_aborted);
    }
    record_iterator_deinit(&it);
    skip_to(c, record_batch_last_offset(b) + 1);
    return e == ERR_NOT_FOUND;
}

static bool fetch_once(struct cursor *c, struct admin *a)
{
    const struct listed_partition *p = &c->scan->partitions.v[c->partition];
    struct fetch_request_fetch_partition wanted;
    struct fetch_request_fetch_topic topic = {
        .topic = p->topic, .topic_id = p->topic_id, .partitions = {&wanted, 1}};
    struct fetch_request q;

    codec_init(&fetch_request_fetch_partition_desc, &wanted);
    wanted.partition = c->partition;
    wanted.fetch_offset = c->position;
    wanted.partition_max_bytes = FETCH_BYTES;
    codec_init(&fetch_request_desc, &q);
    q.isolation_level = 1;
    q.topics.v = &topic;
    q.topics.n = 1;

    struct fetch_response *r = admin_call(a, TO_LEADER(p->topic, c->partition), API_FETCH, &q,
                                          "read %.*s-%d", STR_ARG(p->topic), c->partition);

    if (r == NULL || r->responses.n != 1 || r->responses.v[0].partitions.n != 1)
        return r != NULL;

    struct fetch_response_partition_data *data = r->responses.v[0].partitions.v;
    struct record_batch_iterator batches = {data->records.ptr, (size_t)MAX(data->records.len, 0)};
    struct record_batch b;

    while (c->position < c->end && record_batch_next(&batches, &b) == ERR_NONE) {
        if (!walk_batch(c, &b, fetched_is_aborted(data, &b))) {
            admin_fail(a, EXIT_FINDING, "cannot decode the batch at offset %lld of %.*s-%d",
                       (long long)b.base_offset, STR_ARG(p->topic), c->partition);
            return false;
        }
    }
    return true;
}

bool topic_scan_read(struct topic_scan *s, struct admin *a, int32_t partition, int64_t from,
                     topic_scan_visitor *visit, void *ctx)
{
    struct cursor c = {s,     partition, MAX(from, s->starts[partition]), s->ends[partition],
                       visit, ctx};
    struct admin_retry retry = admin_retry_begin(a);
    struct arena responses, *outer = a->arena;
    bool ok = true;

    arena_init(&responses, ADMIN_ARENA_BYTES_MAX);
    a->arena = &responses;
    while (ok && c.position < c.end) {
        int64_t before = c.position;

        arena_reset(&responses);
        ok = fetch_once(&c, a);
        if (c.position > before) {
            retry = admin_retry_begin(a);
        } else if (ok && !admin_retry(&retry)) {
            admin_fail(a, EXIT_FINDING, "%.*s-%d returns no record at offset %lld",
                       STR_ARG(s->partitions.v[partition].topic), partition, (long long)before);
            ok = false;
        }
    }
    a->arena = outer;
    arena_deinit(&responses);
    return ok;
}
