/* broker/links/link_reverse_inspect.c -- the call `inspect`: what the leaders' logs hold at the
 * cut.
 */
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/links/link_reverse.h"
#include "broker/links/safe_offsets.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "broker/tier/tier_query.h"
#include "raft-meta/image/link_table.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_replay.h"

/* Tiered storage gets this long for one call, which is less than the caller waits. A partition
 * whose reads have not ended by then is left out, and the caller repeats the call. */
#define TIER_TIMEOUT_MS  4000
#define TIER_QUERIES_MAX 16 /* at a time */

/* What a partition's description needs from the bucket. */
struct tiered_need {
    struct tier_query query;
    enum { NEED_EPOCH, NEED_BATCH, NEED_OPEN_AT_CUT } kind;
    struct request *request;
    struct peer_link_result_peer_partition_log *partition;
    struct tiered_need *next;
};

struct inspection {
    const struct peer_link_call *call;
    struct peer_link_result *out;
    link_reverse_sender *send;
    const struct image *image;
    int32_t topic, partition; /* the next one */
    size_t safe_bytes;
    struct tiered_need *needs; /* that have not been asked for */
    int queries;
    uint64_t tier_deadline_ns;
};

bool link_reverse_list_topics(struct request *r, const struct image *i,
                              const struct peer_link_call *call, struct peer_link_result *out)
{
    if (call->topics.n < 1 || call->topics.n > LINK_REVERSE_TOPICS_MAX ||
        (call->topic_offsets.n > 0 && call->topic_offsets.n != call->topics.n) ||
        !CODEC_ARRAY(&r->arena, out->logs, call->topics.n, peer_link_result_peer_topic_log)) {
        out->error_code = ERR_INVALID_REQUEST;
        out->error_message =
            request_text(r, "The call needs 1 to %d topics, and offsets for all or none of them.",
                         LINK_REVERSE_TOPICS_MAX);
        return false;
    }
    for (int32_t k = 0; k < call->topics.n; k++) {
        struct peer_link_result_peer_topic_log *log = &out->logs.v[k];
        const struct topic_image *t = image_topic(i, call->topics.v[k]);
        const struct mirror_image *m = t != NULL ? link_table_mirror(image_links(i), &t->id) : NULL;

        if (t == NULL) {
            log->error_code = ERR_UNKNOWN_TOPIC_OR_PARTITION;
            continue;
        }
        log->topic_id = t->id;
        log->partition_count = t->partition_count;
        if (m == NULL)
            continue;
        log->state = (int8_t)m->state;
        log->link = m->link;
        log->source_topic_id = m->source_topic_id;
        log->sealed_ms = m->sealed_unix_ms;
        log->is_frozen = m->state == MIRROR_FROZEN;
    }
    return true;
}

/* ---- on the pool ---- */

/* After a success, drop_read() frees the result. */
static bool read_one_batch(struct log *l, int64_t offset, struct log_read_result *out)
{
    struct log_read_options o = {.offset = offset,
                                 .offset_limit = log_end_offset(l),
                                 .bytes_max = 1,
                                 .at_least_one = true,
                                 .need_aborted = true};

    return log_read_waiting(l, &o, out) == ERR_NONE;
}

static void drop_read(struct log_read_result *read)
{
    ioqueue_deinit(&read->data);
    free(read->aborted);
}

static bool copy_header(const struct ioqueue *q, uint8_t out[RECORD_BATCH_HEADER_SIZE])
{
    const struct ioslice *s = ioqueue_at(q, 0);
    size_t size = RECORD_BATCH_HEADER_SIZE;

    if (s->len < size)
        return false;
    if (s->buf->file == NULL) {
        memcpy(out, s->buf->ptr + s->offset, size);
        return true;
    }
    return file_read(s->buf->file, s->buf->file_offset + s->offset, out, size, &size) == ERR_NONE &&
           size == RECORD_BATCH_HEADER_SIZE;
}

/* protocol/records/record_batch.h has the layout of the header. */
static bool take_batch(const struct log_read_result *read, int64_t offset,
                       struct peer_link_result_peer_partition_log *p)
{
    uint8_t header[RECORD_BATCH_HEADER_SIZE];
    bool is_there = read->bytes > 0, ok = !is_there || copy_header(&read->data, header);

    if (ok && is_there && (int64_t)load_be64(header) <= offset) { /* or else it was compacted */
        p->batch_base_offset = (int64_t)load_be64(header);
        p->batch_crc = load_be32(header + 17);
        p->batch_last_offset = p->batch_base_offset + load_be32(header + 23);
    }
    return ok;
}

static bool take_open_at_cut(struct arena *a, const struct log_read_result *read,
                             struct peer_link_result_peer_partition_log *p)
{
    bool ok = CODEC_ARRAY(a, p->open_at_cut, (int64_t)read->aborted_count,
                          peer_link_result_peer_open_transaction);

    p->open_at_cut.n = 0;
    for (size_t i = 0; ok && i < read->aborted_count; i++)
        if (read->aborted[i].first_offset < p->cut)
            p->open_at_cut.v[p->open_at_cut.n++] = (struct peer_link_result_peer_open_transaction){
                .producer_id = read->aborted[i].producer_id,
                .first_offset = read->aborted[i].first_offset};
    return ok;
}

/* One partition while it is inspected. */
struct inspected_log {
    struct request *request;
    struct log *log;
    int64_t local_start;
    struct tier_view tier; /* if the partition starts below `local_start` */
    struct peer_link_result_peer_partition_log *out;
    struct tiered_need *needs;
};

static bool add_need(struct inspected_log *l, struct tiered_need need, int64_t offset)
{
    struct tiered_need *n = arena_alloc(&l->request->arena, sizeof *n);

    if (n == NULL)
        return false;
    *n = need;
    n->query.question = need.kind == NEED_EPOCH ? TIER_QUERY_EPOCH_AT : TIER_QUERY_READ;
    n->query.view = l->tier;
    n->query.options = (struct log_read_options){.offset = offset,
                                                 .offset_limit = l->local_start,
                                                 .bytes_max = 1,
                                                 .at_least_one = true,
                                                 .need_aborted = true};
    n->request = l->request;
    n->partition = l->out;
    n->next = l->needs;
    l->needs = n;
    return true;
}

static bool find_batch(struct inspected_log *l, int64_t offset)
{
    struct log_read_result read;

    if (offset < l->out->start_offset)
        return true;
    if (offset < l->local_start)
        return add_need(l, (struct tiered_need){.kind = NEED_EPOCH}, offset) &&
               add_need(l, (struct tiered_need){.kind = NEED_BATCH}, offset);
    if (!read_one_batch(l->log, offset, &read))
        return false;

    bool ok = take_batch(&read, offset, l->out);

    l->out->batch_epoch = log_leader_epoch_at(l->log, offset);
    drop_read(&read);
    return ok;
}

static bool find_open_at_cut(struct inspected_log *l)
{
    struct peer_link_result_peer_partition_log *p = l->out;
    struct log_read_result read;

    if (p->cut == 0 || p->cut < p->start_offset || p->cut >= p->end_offset)
        return true;
    if (p->cut < l->local_start)
        return add_need(l, (struct tiered_need){.kind = NEED_OPEN_AT_CUT}, p->cut);
    if (!read_one_batch(l->log, p->cut, &read))
        return false;

    bool ok = take_open_at_cut(&l->request->arena, &read, p);

    drop_read(&read);
    return ok;
}

/* The call's image may be older than the local start. */
static int64_t find_start(struct inspected_log *l, int32_t partition)
{
    struct image *i = image_slot_acquire(&l->request->home->images);
    bool is_tiered = tier_view_of(i, &log_identity(l->log)->topic_id, partition, &l->tier);

    image_unref(i);
    return is_tiered ? tier_view_start(&l->tier, l->local_start) : l->local_start;
}

/* Y2 */
static int32_t source_epoch_before_cut(const struct mirror_partition *m)
{
    if (m->cut < m->source_epoch_offset)
        return -1;
    return m->cut == m->source_epoch_offset ? m->previous_source_epoch : m->source_epoch;
}

static int64_t asked_offset(const struct inspection *x, int64_t cut)
{
    if (x->call->topic_offsets.n == 0)
        return cut;

    struct int64_array asked = x->call->topic_offsets.v[x->topic].offsets;

    return x->partition < asked.n && asked.v[x->partition] >= 0 ? asked.v[x->partition] : cut;
}

/* Returns false if the replica does not lead, or cannot be read now. */
static bool inspect_replica(struct request *request, struct replica *r,
                            struct peer_link_result_peer_partition_log *p)
{
    struct inspection *x = request->handler_state;
    struct log *l = replica_log(r);
    struct mirror_partition m =
        link_table_partition(image_links(x->image), &log_identity(l)->topic_id, x->partition);
    struct replica_view v;

    replica_look(r, &v);
    if (v.role != PARTITION_LEADER || v.offline_reason != NULL)
        return false;

    struct inspected_log log = {.request = request,
                                .log = l,
                                .local_start = v.log_start_offset,
                                .out = p,
                                .needs = x->needs};

    codec_init(&peer_link_result_peer_partition_log_desc, p);
    p->index = x->partition;
    p->leader_epoch = v.leader_epoch;
    p->start_offset = MIN(find_start(&log, x->partition), v.log_end_offset);
    p->last_stable_offset = v.last_stable_offset;
    p->high_watermark = v.high_watermark;
    p->end_offset = v.log_end_offset;
    p->touched_offset = log_touched_offset(l);
    p->cut = MAX(m.cut, 0);
    p->cut_source_epoch = source_epoch_before_cut(&m);
    p->writable_epoch = m.writable_epoch;
    if (!find_batch(&log, MIN(asked_offset(x, p->cut), p->end_offset) - 1) ||
        !find_open_at_cut(&log))
        return false;
    x->needs = log.needs;
    return true;
}

static void inspect_some(struct request *r)
{
    struct inspection *x = r->handler_state;
    uint64_t until_ns = env_now_ns(r->home->env) + REQUEST_SLICE_NS;

    for (; x->topic < x->out->logs.n; x->topic++, x->partition = 0) {
        struct peer_link_result_peer_topic_log *t = &x->out->logs.v[x->topic];

        if (x->partition == 0 && x->call->topic_offsets.n == 0)
            safe_offsets_list(&r->arena, x->image, t, &x->safe_bytes);
        while (x->partition < t->partition_count) {
            struct replica *replica =
                replica_manager_find(r->home->replicas, &t->topic_id, x->partition);

            if (replica != NULL && inspect_replica(r, replica, &t->partitions.v[t->partitions.n]))
                t->partitions.n++;
            replica_unref(replica);
            x->partition++;
            if (env_now_ns(r->home->env) > until_ns)
                return;
        }
    }
}

/* ---- on the worker ---- */

static void send_visible(struct request *r, const struct inspection *x)
{
    for (int32_t k = 0; k < x->out->logs.n; k++) {
        struct peer_link_result_peer_topic_log *t = &x->out->logs.v[k];
        int32_t kept = 0;

        for (int32_t g = 0; r->conn != NULL && g < t->safe_offsets.n; g++)
            if (authorize_allows(r, ACL_DESCRIBE, ACL_GROUP, t->safe_offsets.v[g].group))
                t->safe_offsets.v[kept++] = t->safe_offsets.v[g];
        t->safe_offsets.n = kept;
        kept = 0;
        for (int32_t p = 0; p < t->partitions.n; p++)
            if (t->partitions.v[p].index >= 0)
                t->partitions.v[kept++] = t->partitions.v[p];
        t->partitions.n = kept;
    }
    x->send(r, x->out);
}

static void ask_bucket(struct request *r);

static void on_tiered(struct tier_query *q)
{
    struct tiered_need *n = CONTAINER_OF(q, struct tiered_need, query);
    struct inspection *x = n->request->handler_state;
    bool ok = q->err == ERR_NONE;

    if (ok && n->kind == NEED_EPOCH) {
        n->partition->batch_epoch = q->found.leader_epoch;
    } else if (ok) {
        ok = n->kind == NEED_BATCH
                 ? take_batch(&q->read.log, q->options.offset, n->partition)
                 : take_open_at_cut(&n->request->arena, &q->read.log, n->partition);
        drop_read(&q->read.log);
    }
    if (!ok)
        n->partition->index = -1;
    x->queries--;
    ask_bucket(n->request);
}

static void ask_bucket(struct request *r)
{
    struct inspection *x = r->handler_state;
    bool is_late = r->conn == NULL || request_now_ns(r) >= x->tier_deadline_ns;

    while (x->needs != NULL && x->queries < TIER_QUERIES_MAX) {
        struct tiered_need *n = x->needs;

        x->needs = n->next;
        if (is_late) {
            n->partition->index = -1;
            continue;
        }
        n->query.loop = r->worker->loop;
        n->query.deadline_ns = x->tier_deadline_ns;
        n->query.done = on_tiered;
        x->queries++;
        tier_query_start(tier_reader_of(r->home), &n->query);
    }
    if (x->queries == 0)
        send_visible(r, x);
}

static void go_on(struct request *r)
{
    struct inspection *x = r->handler_state;

    if (x->topic < x->out->logs.n && r->conn != NULL) {
        request_on_pool(r, JOB_READ, inspect_some, go_on);
    } else if (x->needs != NULL) {
        x->tier_deadline_ns = after_ms(request_now_ns(r), TIER_TIMEOUT_MS);
        ask_bucket(r);
    } else {
        send_visible(r, x);
    }
}

void link_reverse_inspect(struct request *r, const struct peer_link_call *call,
                          struct peer_link_result *out, link_reverse_sender *send)
{
    struct inspection *x = r->handler_state = arena_alloc(&r->arena, sizeof *x);
    bool is_broker = authorize_allows(r, ACL_CLUSTER_ACTION, ACL_CLUSTER, ACL_CLUSTER_NAME);

    if (x == NULL) {
        request_overflow(r);
        return;
    }
    *x = (struct inspection){.call = call, .out = out, .send = send};
    x->image = request_keep_image(r);
    if (!link_reverse_list_topics(r, x->image, call, out)) {
        send(r, out);
        return;
    }
    for (int32_t k = 0; k < out->logs.n; k++) {
        struct peer_link_result_peer_topic_log *t = &out->logs.v[k];

        if (!is_broker && authorize(r, ACL_READ, ACL_TOPIC, call->topics.v[k]) != ERR_NONE) {
            codec_init(&peer_link_result_peer_topic_log_desc, t);
            t->error_code = ERR_TOPIC_AUTHORIZATION_FAILED;
        }
        REQUEST_ARRAY(r, t->partitions, t->partition_count, peer_link_result_peer_partition_log);
        t->partitions.n = 0;
    }
    go_on(r);
}
