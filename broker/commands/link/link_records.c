#include "broker/commands/link/link_records.h"

#define FETCH_BYTES (4 << 20)

struct reading {
    const struct peer_link_result_peer_partition_log *log;
    fetched_visitor *visit;
    link_batch_visitor *visit_batch; /* instead of `visit` */
    void *ctx;
    int64_t position, producer_id;
    bool has_failed;
};

static bool on_record(void *ctx, const struct record *r)
{
    struct reading *x = ctx;
    bool is_wanted = r->offset >= x->log->cut;

    for (int32_t i = 0; !is_wanted && i < x->log->open_at_cut.n; i++)
        is_wanted = x->log->open_at_cut.v[i].producer_id == x->producer_id &&
                    x->log->open_at_cut.v[i].first_offset <= r->offset;
    x->has_failed = is_wanted && !x->visit(x->ctx, r);
    return !x->has_failed;
}

/* It walks one batch at a time, because a record does not name its producer. */
static enum err walk(struct reading *x, struct fetch_response_partition_data *data)
{
    struct record_batch_iterator it = {data->records.ptr, (size_t)MAX(data->records.len, 0)};
    struct record_batch b;
    enum err e = ERR_NONE;

    while (e == ERR_NONE && !x->has_failed && record_batch_next(&it, &b) == ERR_NONE) {
        if (x->visit_batch != NULL) {
            if (b.base_offset < x->log->end_offset && record_batch_last_offset(&b) >= x->position)
                x->has_failed = !x->visit_batch(x->ctx, &b);
            x->position = MAX(x->position, record_batch_last_offset(&b) + 1);
            continue;
        }
        data->records.ptr = b.ptr;
        data->records.len = b.size_bytes;
        x->producer_id = b.producer_id;
        e = fetched_walk(data, &x->position, x->log->end_offset, on_record, x);
    }
    return e;
}

static bool fetch_once(struct admin *a, struct str topic, const struct uuid *topic_id,
                       struct reading *x)
{
    struct fetch_request_fetch_partition partition;
    struct fetch_request_fetch_topic t = {
        .topic = topic, .topic_id = *topic_id, .partitions = {&partition, 1}};
    struct fetch_request q;

    codec_init(&fetch_request_fetch_partition_desc, &partition);
    partition.partition = x->log->index;
    partition.fetch_offset = x->position;
    codec_init(&fetch_request_desc, &q);
    q.max_bytes = partition.partition_max_bytes = FETCH_BYTES;
    q.isolation_level = (int8_t)(x->visit_batch == NULL);
    q.topics.v = &t;
    q.topics.n = 1;

    const struct fetch_response *r =
        admin_call(a, TO_LEADER(topic, x->log->index), API_FETCH, &q, "read offset %lld of %.*s-%d",
                   (long long)x->position, STR_ARG(topic), x->log->index);
    enum err e = ERR_NONE;

    if (r != NULL && r->responses.n == 1 && r->responses.v[0].partitions.n == 1)
        e = walk(x, &r->responses.v[0].partitions.v[0]);
    if (e != ERR_NONE)
        admin_fail(a, EXIT_FINDING, "cannot decode the batch at offset %lld of %.*s-%d (%s)",
                   (long long)x->position, STR_ARG(topic), x->log->index, err_name(e));
    return r != NULL && e == ERR_NONE && !x->has_failed;
}

static bool read_all(struct admin *a, struct str topic, const struct uuid *topic_id,
                     struct reading x)
{
    const struct peer_link_result_peer_partition_log *p = x.log;
    struct admin_retry retry = admin_retry_begin(a);
    struct arena *outer = a->arena, responses;
    bool ok = true;

    x.position = p->cut;
    for (int32_t i = 0; i < p->open_at_cut.n; i++)
        x.position = MIN(x.position, MAX(p->open_at_cut.v[i].first_offset, p->start_offset));
    arena_init(&responses, ADMIN_ARENA_BYTES_MAX);
    a->arena = &responses;
    while (ok && p->cut < p->end_offset && x.position < p->end_offset) {
        int64_t before = x.position;

        arena_reset(&responses);
        ok = fetch_once(a, topic, topic_id, &x);
        if (x.position > before) {
            retry = admin_retry_begin(a);
        } else if (ok && !admin_retry(&retry)) {
            admin_fail(
                a, EXIT_FINDING,
                "offset %lld of %.*s-%d is not committed, or tiered storage has not returned it",
                (long long)x.position, STR_ARG(topic), p->index);
            ok = false;
        }
    }
    a->arena = outer;
    arena_deinit(&responses);
    return ok;
}

bool link_records_read(struct admin *a, struct str topic, const struct uuid *topic_id,
                       const struct peer_link_result_peer_partition_log *p, fetched_visitor *visit,
                       void *ctx)
{
    return read_all(a, topic, topic_id, (struct reading){.log = p, .visit = visit, .ctx = ctx});
}

static bool read_range(struct admin *a, const struct link_range *range, struct reading x)
{
    const struct peer_link_result_peer_partition_log log = {
        .index = range->partition, .cut = range->first, .end_offset = range->end};

    x.log = &log;
    return read_all(a, range->topic, &range->topic_id, x);
}

bool link_records_read_range(struct admin *a, const struct link_range *range,
                             fetched_visitor *visit, void *ctx)
{
    return read_range(a, range, (struct reading){.visit = visit, .ctx = ctx});
}

bool link_records_read_batches(struct admin *a, const struct link_range *range,
                               link_batch_visitor *visit, void *ctx)
{
    return read_range(a, range, (struct reading){.visit_batch = visit, .ctx = ctx});
}
