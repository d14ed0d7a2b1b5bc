/* A link fetcher between a model of a source and models of mirrors, on a clock that the test moves.
 *
 * The source has one topic on two brokers. It keeps fetch sessions and holds long polls as Kafka
 * does. The mirrors check each action against the invariants.
 */
#ifndef FLUXMQ_TESTS_LINK_FETCHER_FIXTURE_H
#define FLUXMQ_TESTS_LINK_FETCHER_FIXTURE_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/records/record_batch.h"
#include "replication/link_fetcher.h"

#define PARTS   4
#define BROKERS 2
#define BATCHES 128
#define MS      UINT64_C(1000000)

struct source_part {
    struct iobuf *bytes[BATCHES];
    struct record_batch batches[BATCHES];
    int count;
    int64_t start, end;
    int64_t high_watermark; /* -1: the end */
    int32_t leader, epoch;
    int16_t error;
    bool is_store_slow; /* it responds without records */
    bool
        learns_epochs; /* it knows only the epochs of its batches, as a new replica of Kafka does */
};

struct source_session {
    int32_t epoch;
    bool has[PARTS];
    struct fetch_request_fetch_partition asks[PARTS];
    int64_t told[PARTS][2];
    int first; /* the partition that gets bytes first */
};

struct mirror_part {
    struct link_partition core;
    struct link_log log;
    struct record_batch *batches; /* it owns their bytes */
    int count;
    struct link_suspects *suspects;
    struct link_action awaited;
    bool lags, lacks_room; /* its high watermark stands still; its appends get ERR_AGAIN */
    bool is_disk_full;
    int reports, restarts, comparisons;
    char stop[LINK_PROBLEM_BYTES_MAX];
};

struct pending {
    struct link_request request;
    uint64_t sent_ns;
    bool is_used;
};

struct world {
    struct link_time now;
    struct link_buffer buffer;
    struct link_fetcher *fetcher;
    struct link_rules rules;
    struct uuid id, source_id;
    struct source_part source[PARTS];
    struct source_session sessions[BROKERS];
    struct mirror_part mirrors[PARTS];
    struct pending pending[BROKERS + 1];
    bool is_down, is_other_cluster, grants_no_session;
    int16_t topic_error;
    int fetches, named;
    uint8_t key, value; /* the first bytes of the next records */
    size_t buffer_peak;
    struct bytes input; /* what is left of a fuzz target's input */
    /* They may change a response before the core sees it. */
    void (*on_data)(struct world *w, struct fetch_response_partition_data *data, uint8_t *records);
    void (*on_metadata)(struct world *w, struct metadata_response *r);
};

struct model_frame {
    struct link_frame frame;
    uint8_t bytes[];
};

/* ---- the source ---- */

/* Appends a batch of `offsets` offsets, of which the first `records` have a record. */
static inline void source_append(struct world *w, int part, int offsets, int records, size_t bytes)
{
    struct source_part *p = &w->source[part];
    uint8_t *value = xcalloc(bytes + 1, 1);
    struct record_batch_builder b;

    CHECK(p->count < BATCHES);
    value[0] = w->value;
    record_batch_builder_init(&b, p->end);
    for (int i = 0; i < records; i++)
        record_batch_builder_add(&b, w->now.unix_ms, (struct bytes){&w->key, 1},
                                 (struct bytes){value, (int32_t)bytes}, NULL, 0);
    b.partition_leader_epoch = p->epoch;
    b.last_offset_delta = offsets - 1;
    CHECK(record_batch_builder_finish(&b, &p->bytes[p->count]) == ERR_NONE);
    CHECK(record_batch_parse(p->bytes[p->count]->ptr, p->bytes[p->count]->len,
                             &p->batches[p->count]) == ERR_NONE);
    record_batch_builder_deinit(&b);
    free(value);
    p->count++;
    p->end += offsets;
}

static inline void source_truncate(struct source_part *p, int64_t end)
{
    for (p->end = end; p->count > 0 && record_batch_last_offset(&p->batches[p->count - 1]) >= end;)
        iobuf_unref(p->bytes[--p->count]);
}

/* Compaction removes a whole batch. */
static inline void source_remove(struct source_part *p, int index)
{
    iobuf_unref(p->bytes[index]);
    for (p->count--; index < p->count; index++) {
        p->bytes[index] = p->bytes[index + 1];
        p->batches[index] = p->batches[index + 1];
    }
}

static inline int16_t source_check(const struct world *w, int32_t broker, int part,
                                   int32_t leader_epoch)
{
    const struct source_part *p = &w->source[part];

    if (!uuid_eq(&w->id, &w->source_id) || w->topic_error != 0)
        return ERR_UNKNOWN_TOPIC_ID;
    if (p->leader != broker)
        return ERR_NOT_LEADER_OR_FOLLOWER;
    return leader_epoch != p->epoch ? (int16_t)ERR_FENCED_LEADER_EPOCH : p->error;
}

/* Returns the number of bytes that it has put at `out`, which has room for the whole log. */
static inline size_t source_read(const struct source_part *p,
                                 const struct fetch_request_fetch_partition *ask, size_t room,
                                 bool is_first, struct fetch_response_partition_data *data,
                                 uint8_t *out)
{
    int64_t epoch_end = p->end;
    bool knows_epoch = !p->learns_epochs;
    size_t size = 0;

    for (int i = 0; i < p->count; i++)
        knows_epoch |= p->batches[i].partition_leader_epoch == ask->last_fetched_epoch;
    for (int i = p->count - 1; i >= 0; i--)
        if (p->batches[i].partition_leader_epoch > ask->last_fetched_epoch)
            epoch_end = p->batches[i].base_offset;
    if (ask->last_fetched_epoch >= 0 && ask->last_fetched_epoch < p->epoch &&
        ask->fetch_offset >= p->start && (epoch_end < ask->fetch_offset || !knows_epoch)) {
        data->diverging_epoch.epoch = ask->last_fetched_epoch;
        data->diverging_epoch.end_offset = epoch_end;
        return 0;
    }
    if (ask->fetch_offset < p->start || ask->fetch_offset > p->end) {
        data->error_code = ERR_OFFSET_OUT_OF_RANGE;
        return 0;
    }
    data->log_start_offset = p->start;
    data->high_watermark = p->high_watermark >= 0 ? p->high_watermark : p->end;
    room = MIN(room, (size_t)ask->partition_max_bytes);
    for (int i = 0; i < p->count && !p->is_store_slow; i++) {
        int64_t last = record_batch_last_offset(&p->batches[i]);

        if (last < ask->fetch_offset || last >= data->high_watermark)
            continue;
        if (is_first && size == 0)
            room = MAX(room, (size_t)p->bytes[i]->len);

        size_t n = MIN((size_t)p->bytes[i]->len, room - size);

        memcpy(out + size, p->bytes[i]->ptr, n);
        size += n;
    }
    return size;
}

static inline void source_update_session(struct world *w, const struct link_request *q)
{
    const struct fetch_request *in = &q->body.fetch;
    struct source_session *s = &w->sessions[q->broker];

    if (in->session_epoch == 0)
        *s = (struct source_session){.first = in->topics.v[0].partitions.v[0].partition};
    CHECK(in->session_epoch == s->epoch++);
    w->fetches++;
    for (int t = 0; t < in->topics.n; t++) {
        for (int i = 0; i < in->topics.v[t].partitions.n; i++, w->named++) {
            int32_t part = in->topics.v[t].partitions.v[i].partition;

            if (!s->has[part])
                s->told[part][0] = -2;
            s->has[part] = true;
            s->asks[part] = in->topics.v[t].partitions.v[i];
        }
    }
    for (int t = 0; t < in->forgotten_topics_data.n; t++)
        s->has[in->forgotten_topics_data.v[t].partitions.v[0]] = false;
}

static inline void free_frame(struct link_frame *frame)
{
    free(frame);
}

static inline struct model_frame *new_frame(const struct world *w)
{
    size_t size = 0;

    for (int part = 0; part < PARTS; part++)
        for (int i = 0; i < w->source[part].count; i++)
            size += w->source[part].bytes[i]->len;

    struct model_frame *f = xmalloc(sizeof *f + size);

    f->frame = (struct link_frame){.release = free_frame};
    return f;
}

/* Returns false while the source holds the request. */
static inline bool serve_fetch(struct world *w, struct pending *pending)
{
    struct link_request *q = &pending->request;
    struct source_session s = w->sessions[q->broker];
    struct fetch_response_partition_data parts[PARTS];
    struct fetch_response_fetchable_topic_response topic = {.topic_id = w->id,
                                                            .partitions.v = parts};
    struct model_frame *f = new_frame(w);
    size_t size = 0, room = (size_t)q->body.fetch.max_bytes;
    bool is_due = w->now.ns >= pending->sent_ns + (uint64_t)q->body.fetch.max_wait_ms * MS;

    for (int i = 0, first = s.first; i < PARTS; i++) {
        int part = (first + i) % PARTS;
        struct fetch_response_partition_data *d = &parts[topic.partitions.n];

        if (!s.has[part])
            continue;
        codec_init(&fetch_response_partition_data_desc, d);
        d->partition_index = part;
        d->high_watermark = -1;
        d->error_code = source_check(w, q->broker, part, s.asks[part].current_leader_epoch);
        d->records = (struct records){.ptr = f->bytes + size};
        if (d->error_code == 0)
            d->records.len =
                (int32_t)source_read(&w->source[part], &s.asks[part], room - MIN(size, room),
                                     size == 0, d, f->bytes + size);
        s.first = size == 0 && d->records.len > 0 ? part + 1 : s.first;
        size += (size_t)d->records.len;
        is_due |= size > 0 || d->high_watermark < 0;
        topic.partitions.n += d->records.len > 0 || d->high_watermark < 0 ||
                              s.told[part][0] != d->high_watermark ||
                              s.told[part][1] != d->log_start_offset;
        s.told[part][0] = d->high_watermark;
        s.told[part][1] = d->log_start_offset;
    }
    if (!is_due || size > q->response_bytes_max) {
        free(f);
        if (is_due)
            link_fetcher_on_failure(w->fetcher, q, LINK_REQUEST_UNREADABLE, "too large", w->now);
        return is_due;
    }
    w->sessions[q->broker] = s;
    for (int i = 0; w->on_data != NULL && i < topic.partitions.n; i++)
        w->on_data(w, &parts[i], f->bytes + (parts[i].records.ptr - f->bytes));
    f->frame.bytes = size;
    link_fetcher_on_fetch(w->fetcher, q,
                          &(struct fetch_response){.session_id = w->grants_no_session ? 0 : 7,
                                                   .responses = {&topic, 1}},
                          &f->frame, w->now);
    return true;
}

static inline void serve_list_offsets(struct world *w, struct link_request *q)
{
    const struct list_offsets_request_list_offsets_topic *in = q->body.list_offsets.topics.v;
    struct list_offsets_response_list_offsets_partition_response parts[PARTS];
    struct list_offsets_response_list_offsets_topic_response topic = {
        .name = STR_LIT("t"), .partitions = {parts, in->partitions.n}};

    CHECK(q->body.list_offsets.topics.n == 1);
    for (int i = 0; i < in->partitions.n; i++) {
        const struct source_part *p = &w->source[in->partitions.v[i].partition_index];

        parts[i] = (struct list_offsets_response_list_offsets_partition_response){
            .partition_index = in->partitions.v[i].partition_index,
            .offset = in->partitions.v[i].timestamp == -1 ? p->end : p->start};
    }
    link_fetcher_on_list_offsets(w->fetcher, q,
                                 &(struct list_offsets_response){.topics = {&topic, 1}}, w->now);
}

static inline void serve_metadata(struct world *w, struct link_request *q)
{
    struct metadata_response_metadata_response_partition parts[PARTS];
    struct metadata_response_metadata_response_broker brokers[BROKERS] = {{.node_id = 0},
                                                                          {.node_id = 1}};
    struct metadata_response_metadata_response_topic topic = {.error_code = w->topic_error,
                                                              .name = STR_LIT("t"),
                                                              .topic_id = w->source_id,
                                                              .partitions = {parts, PARTS}};
    struct metadata_response r = {.brokers = {brokers, BROKERS}, .topics = {&topic, 1}};

    CHECK(!q->body.metadata.allow_auto_topic_creation);
    for (int i = 0; i < PARTS; i++)
        parts[i] = (struct metadata_response_metadata_response_partition){
            .partition_index = i,
            .leader_id = w->source[i].leader,
            .leader_epoch = w->source[i].epoch};
    if (w->on_metadata != NULL)
        w->on_metadata(w, &r);
    if (w->is_other_cluster)
        link_fetcher_on_failure(w->fetcher, q, LINK_REQUEST_OTHER_CLUSTER, "another cluster",
                                w->now);
    else
        link_fetcher_on_metadata(w->fetcher, q, &r, w->now);
}

static inline void serve(struct world *w, struct pending *p)
{
    p->is_used = false;
    if (w->is_down || p->request.broker >= BROKERS)
        link_fetcher_on_failure(w->fetcher, &p->request, LINK_REQUEST_FAILED, "no connection",
                                w->now);
    else if (p->request.api_key == API_METADATA)
        serve_metadata(w, &p->request);
    else if (p->request.api_key == API_LIST_OFFSETS)
        serve_list_offsets(w, &p->request);
    else
        p->is_used = !serve_fetch(w, p);
}

/* ---- the mirrors ---- */

static inline void mirror_append(struct world *w, struct mirror_part *m,
                                 const struct link_action *a)
{
    struct record_batch_iterator it = {a->records, a->records_size};
    struct record_batch b;

    CHECK(a->offset == m->log.view.log_end_offset && a->records_size > 0);
    if (m->is_disk_full) {
        link_partition_on_appended(&m->core, 0, ERR_KAFKA_STORAGE_ERROR, w->now);
        return;
    }
    if (m->lacks_room) {
        record_batch_patch(a->records, (int64_t)load_be64(a->records), 999); /* as Y1 does */
        m->awaited = *a;
        link_partition_on_appended(&m->core, 0, ERR_AGAIN, w->now);
        return;
    }
    while (it.left > 0) {
        CHECK(record_batch_next(&it, &b) == ERR_NONE && record_batch_crc_ok(&b));
        CHECK(b.base_offset >= m->log.view.log_end_offset);
        CHECK(b.partition_leader_epoch < 0 || b.partition_leader_epoch == 999 ||
              b.partition_leader_epoch == m->log.epoch.epoch); /* Y2 */
        b.ptr = memcpy(xmalloc((size_t)b.size_bytes), b.ptr, (size_t)b.size_bytes);
        m->batches = xrealloc(m->batches, (size_t)(m->count + 1) * sizeof b);
        m->batches[m->count++] = b;
        m->log.view.log_end_offset = record_batch_last_offset(&b) + 1;
    }
    m->log.view.is_empty = false;
    link_partition_on_appended(&m->core, a->records_size, ERR_NONE, w->now);
}

static inline enum err mirror_read(void *ctx, int64_t offset, struct record_batch *out)
{
    const struct mirror_part *m = ctx;

    for (int i = 0; i < m->count; i++) {
        *out = m->batches[i];
        if (record_batch_last_offset(out) >= offset)
            return ERR_NONE;
    }
    return ERR_NOT_FOUND;
}

static inline void mirror_compare(struct world *w, struct mirror_part *m,
                                  const struct link_action *a)
{
    struct link_comparison result;

    if (a->compare.is_first) {
        link_suspects_free(m->suspects);
        m->suspects = a->compare.audits ? link_suspects_new(0) : NULL;
    }

    const struct link_compare c = {.records = a->compare.records,
                                   .records_size = a->records_size,
                                   .from = a->offset,
                                   .end = a->compare.end,
                                   .suspects = m->suspects,
                                   .read = mirror_read,
                                   .ctx = m};

    m->comparisons++;
    CHECK(link_compare_run(&c, &result) == ERR_NONE);
    link_partition_on_compared(&m->core, ERR_NONE, &result, w->now);
}

static inline void mirror_act(struct world *w, struct mirror_part *m, const struct link_action *a)
{
    struct replica_link_view *v = &m->log.view;
    struct replica_link_tail tail = {0};

    if (m->count > 0)
        tail = (struct replica_link_tail){m->batches[m->count - 1].base_offset,
                                          (size_t)m->batches[m->count - 1].size_bytes};
    if (a->kind == LINK_DO_COMPARE) {
        mirror_compare(w, m, a);
    } else if (a->kind == LINK_DO_APPEND) {
        mirror_append(w, m, a);
    } else if (a->kind == LINK_DO_AWAIT_REPLICAS) {
        m->awaited = *a;
    } else if (a->kind == LINK_DO_STOP) {
        (void)snprintf(m->stop, sizeof m->stop, "%s", a->reason);
    } else if (a->kind != LINK_DO_NOTHING) {
        if (a->kind == LINK_DO_ADVANCE_START) {
            CHECK(a->offset > v->log_start_offset && a->offset <= v->high_watermark);
            v->log_start_offset = a->offset;
            v->is_empty = v->log_start_offset == v->log_end_offset;
        } else if (a->kind == LINK_DO_RESTART) {
            CHECK(a->offset > v->log_end_offset);
            v->log_start_offset = v->log_end_offset = a->offset;
            v->is_empty = true;
            m->restarts++;
        } else if (a->kind == LINK_DO_REPORT_EPOCH) {
            CHECK(v->high_watermark == v->log_end_offset);
            CHECK(a->epoch.offset == v->log_end_offset ||
                  (m->log.needs_proof && a->epoch.offset == m->log.epoch.offset));
            m->log.needs_proof = false;
            m->log.epoch = a->epoch;
            m->reports++;
        }
        link_partition_on_done(&m->core, a->kind, ERR_NONE, &tail, w->now);
    }
}

static inline void mirror_wake(struct world *w, struct mirror_part *m)
{
    enum link_action_kind kind = m->awaited.kind;

    if (!m->lags)
        m->log.view.high_watermark = m->log.view.log_end_offset;
    if ((kind == LINK_DO_APPEND && !m->lacks_room) ||
        (kind == LINK_DO_AWAIT_REPLICAS && m->log.view.high_watermark >= m->awaited.offset)) {
        m->awaited.kind = LINK_DO_NOTHING;
        link_partition_on_done(&m->core, kind, ERR_NONE, NULL, w->now);
    }
}

/* As a new leader of the mirror begins. */
static inline void mirror_start(struct world *w, int part)
{
    struct mirror_part *m = &w->mirrors[part];

    if (m->core.fetcher != NULL)
        link_fetcher_remove(&m->core);
    m->awaited.kind = LINK_DO_NOTHING;
    link_fetcher_add(w->fetcher, &m->core, STR_LIT("t"), &w->id, part);
    link_partition_tick(&m->core, &w->rules, &m->log, w->now);
}

/* ---- the world ---- */

static inline void world_send(struct world *w)
{
    for (size_t i = 0; i < ARRAY_COUNT(w->pending); i++) {
        struct pending *p = &w->pending[i];

        if (p->is_used || !link_fetcher_next_request(w->fetcher, w->now, &p->request))
            continue;
        p->is_used = true;
        p->sent_ns = w->now.ns;
        CHECK(codec_size(api_find(p->request.api_key)->request, p->request.version_min,
                         &p->request.body) != SIZE_MAX);
        if (p->request.api_key == API_FETCH && p->request.broker < BROKERS)
            source_update_session(w, &p->request);
    }
    w->buffer_peak = MAX(w->buffer_peak, atomic_load(&w->buffer.bytes));
}

/* One round trip, which takes `ms`. */
static inline void world_step(struct world *w, int ms)
{
    struct link_partition *p;

    w->now.ns += (uint64_t)ms * MS;
    w->now.unix_ms += ms;
    for (size_t i = 0; i < ARRAY_COUNT(w->pending); i++)
        if (w->pending[i].is_used)
            serve(w, &w->pending[i]);
    world_send(w);
    for (int i = 0; i < PARTS; i++) {
        mirror_wake(w, &w->mirrors[i]);
        link_partition_tick(&w->mirrors[i].core, &w->rules, &w->mirrors[i].log, w->now);
    }
    for (int steps = 0; (p = link_fetcher_next_partition(w->fetcher)) != NULL; steps++) {
        struct mirror_part *m = CONTAINER_OF(p, struct mirror_part, core);
        struct link_action a = link_partition_step(p, &m->log, w->now);

        CHECK(steps < 100000);
        mirror_act(w, m, &a);
        mirror_wake(w, m);
    }
    world_send(w);
}

static inline void world_run(struct world *w, int ms)
{
    for (; ms > 0; ms -= 10)
        world_step(w, 10);
}

static inline struct world *world_new(size_t buffer_bytes, size_t fetch_bytes, size_t batch_bytes)
{
    struct world *w = xcalloc(1, sizeof *w);

    w->now = (struct link_time){1000000 * MS, 1700000000000};
    w->buffer.bytes_max = buffer_bytes;
    w->id = w->source_id = (struct uuid){{1}};
    w->rules =
        (struct link_rules){.delete_retention_ms = 5000, .caught_up_unix_ms = w->now.unix_ms};
    w->fetcher = link_fetcher_new(&(struct link_fetcher_options){
        .buffer = &w->buffer, .fetch_bytes_max = fetch_bytes, .batch_bytes_max = batch_bytes});
    for (int i = 0; i < PARTS; i++) {
        w->source[i].high_watermark = -1;
        w->mirrors[i].log = (struct link_log){.view.is_empty = true, .epoch = {-1, -1, 0}};
        mirror_start(w, i);
    }
    return w;
}

static inline void world_free(struct world *w)
{
    w->is_down = true;
    for (int i = 0; i < PARTS; i++) {
        link_fetcher_remove(&w->mirrors[i].core);
        source_truncate(&w->source[i], -1);
        link_suspects_free(w->mirrors[i].suspects);
        for (int k = 0; k < w->mirrors[i].count; k++) {
            void *bytes;

            memcpy((void *)&bytes, (const void *)&w->mirrors[i].batches[k].ptr, sizeof bytes);
            free(bytes);
        }
        free(w->mirrors[i].batches);
    }
    for (size_t i = 0; i < ARRAY_COUNT(w->pending); i++)
        if (w->pending[i].is_used)
            serve(w, &w->pending[i]);
    link_fetcher_free(w->fetcher);
    CHECK(w->buffer.bytes == 0 && w->buffer.held_bytes == 0 && w->buffer.sessions == 0);
    CHECK(w->buffer.starved == NULL);
    free(w);
}

#endif
