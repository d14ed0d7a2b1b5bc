#include "bench/floor/floor_fetch.h"

#include "bench/load/raw_client.h"

static struct floor_cursor *cursor_of(const struct floor *f, const struct floor_reader *r,
                                      struct floor_partition *p)
{
    return &p->cursors[r - f->readers];
}

static bool is_follower(const struct floor *f, const struct floor_reader *r)
{
    return r < f->readers + FLOOR_NODES_MAX;
}

static struct floor_entry limit_of(const struct floor *f, const struct floor_reader *r,
                                   const struct floor_partition *p)
{
    return is_follower(f, r) ? floor_log_end(&p->log) : p->high_watermark;
}

static bool has_records(const struct floor *f, const struct floor_reader *r,
                        struct floor_partition *p)
{
    const struct floor_cursor *cursor = cursor_of(f, r, p);

    return cursor->session == r->session && cursor->at.position < limit_of(f, r, p).position;
}

static void list(const struct floor *f, struct floor_reader *r, struct floor_partition *p)
{
    struct floor_cursor *cursor = cursor_of(f, r, p);

    if (!cursor->is_listed)
        r->listed[r->listed_count++] = p;
    cursor->is_listed = true;
}

static void unlist_all(const struct floor *f, struct floor_reader *r)
{
    while (r->listed_count > 0)
        cursor_of(f, r, r->listed[--r->listed_count])->is_listed = false;
}

static void unlist_idle(const struct floor *f, struct floor_reader *r)
{
    int32_t kept = 0;

    for (int32_t i = 0; i < r->listed_count; i++) {
        if (has_records(f, r, r->listed[i]))
            r->listed[kept++] = r->listed[i];
        else
            cursor_of(f, r, r->listed[i])->is_listed = false;
    }
    r->listed_count = kept;
}

static void offer(const struct floor *f, struct floor_reader *r, struct floor_partition *p)
{
    if (has_records(f, r, p)) {
        list(f, r, p);
        r->is_due = true;
    }
}

/* Every replica has appended all that is below the high watermark. */
static void advance_high_watermark(struct floor *f, struct floor_partition *p)
{
    struct floor_entry lowest = floor_log_end(&p->log);

    for (int32_t i = 0; i < f->node_count; i++)
        if (i + 1 != f->id && p->cursors[i].at.offset < lowest.offset)
            lowest = p->cursors[i].at;
    if (lowest.offset <= p->high_watermark.offset)
        return;
    p->high_watermark = lowest;
    for (int i = FLOOR_NODES_MAX; i < f->reader_end; i++)
        if (f->readers[i].connection != NULL)
            offer(f, &f->readers[i], p);
}

void floor_fetch_on_append(struct floor *f, struct floor_partition *p)
{
    for (int32_t i = 0; i < f->node_count; i++)
        if (i + 1 != f->id)
            offer(f, &f->readers[i], p);
    advance_high_watermark(f, p);
}

static bool claim_reader(struct floor_connection *c, int32_t replica_id)
{
    struct floor *f = c->floor;
    int i = replica_id > 0 ? replica_id - 1 : FLOOR_NODES_MAX;

    while (replica_id <= 0 && i < FLOOR_READERS_MAX - 1 && f->readers[i].connection != NULL)
        i++;
    if (replica_id > f->node_count || f->readers[i].connection != NULL)
        return false;
    c->reader = &f->readers[i];
    c->reader->connection = c;
    c->reader->session = replica_id > 0 ? 0 : ++f->last_id;
    f->reader_end = MAX(f->reader_end, i + 1);
    return true;
}

static void move_cursor(struct floor *f, struct floor_reader *r, struct floor_partition *p,
                        const struct fetch_request_fetch_partition *in)
{
    struct floor_cursor *cursor = cursor_of(f, r, p);

    if (in->fetch_offset != cursor->at.offset)
        cursor->at = in->fetch_offset == cursor->sent.offset
                         ? cursor->sent
                         : floor_log_find(&p->log, in->fetch_offset);
    cursor->session = r->session;
    cursor->bytes_max = in->partition_max_bytes;
    list(f, r, p);
    offer(f, r, p);
    if (is_follower(f, r))
        advance_high_watermark(f, p);
}

static bool move_cursors(struct floor *f, struct floor_reader *r, const struct fetch_request *in)
{
    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct fetch_request_fetch_topic *named = &in->topics.v[i];
        const struct floor_topic *t = floor_find_topic(f, named->topic);

        for (int32_t k = 0; k < named->partitions.n; k++) {
            struct floor_partition *p = floor_find_partition(t, named->partitions.v[k].partition);

            if (p != NULL && p->leader == f->id)
                move_cursor(f, r, p, &named->partitions.v[k]);
            else if (!is_follower(f, r)) /* A follower may name a topic that was just deleted. */
                return false;
        }
    }
    for (int32_t i = 0; i < in->forgotten_topics_data.n; i++) {
        const struct fetch_request_forgotten_topic *named = &in->forgotten_topics_data.v[i];
        const struct floor_topic *t = floor_find_topic(f, named->topic);

        for (int32_t k = 0; k < named->partitions.n; k++) {
            struct floor_partition *p = floor_find_partition(t, named->partitions.v[k]);

            if (p != NULL)
                cursor_of(f, r, p)->session = 0;
        }
    }
    return true;
}

bool floor_fetch_begin(struct floor_connection *c, const struct frame_header *header,
                       const struct fetch_request *in)
{
    struct floor *f = c->floor;
    struct floor_reader *r;

    if (c->reader == NULL && !claim_reader(c, in->replica_id))
        return false;
    r = c->reader;
    r->is_full = in->session_epoch <= 0 && !is_follower(f, r);
    r->is_due = false;
    if (r->is_full) {
        unlist_all(f, r);
        r->session = ++f->last_id;
        r->has_session_id = in->session_epoch == 0;
    }
    if (!move_cursors(f, r, in))
        return false;
    if (!r->is_full) {
        unlist_idle(f, r);
        r->is_due = r->listed_count > 0;
    }
    r->is_due |= in->max_wait_ms <= 0 || in->min_bytes <= 0;
    r->is_waiting = true;
    r->version = header->api_version;
    r->correlation_id = header->correlation_id;
    r->bytes_max = in->max_bytes;
    r->deadline_us = UINT64_MAX;
    if (!r->is_due && !is_follower(f, r))
        r->deadline_us = now_us() + (uint64_t)in->max_wait_ms * 1000;
    f->deadline_us = MIN(f->deadline_us, r->deadline_us);
    return true;
}

static void drop_queue(void *queue)
{
    ioqueue_deinit(queue);
}

/* `room` is what the response may still take. The range that uses it up may go beyond it. */
static void read_log(struct floor *f, const struct floor_reader *r, struct floor_partition *p,
                     int64_t *room, struct fetch_response_partition_data *out)
{
    struct floor_cursor *cursor = cursor_of(f, r, p);
    size_t bytes_max = (size_t)(is_follower(f, r) ? *room : cursor->bytes_max), size;
    struct ioqueue *queue;

    out->partition_index = p->index;
    out->high_watermark = out->last_stable_offset = p->high_watermark.offset;
    out->log_start_offset = 0;
    out->records = (struct records){0};
    if (*room <= 0 || !has_records(f, r, p))
        return;
    cursor->sent = floor_log_read_end(&p->log, cursor->at, limit_of(f, r, p), bytes_max);
    size = cursor->sent.position - cursor->at.position;
    *room -= (int64_t)size;
    queue = arena_alloc(&f->arena, sizeof *queue);
    CHECK(queue != NULL);
    arena_hold(&f->arena, queue, drop_queue);
    ioqueue_push(queue, iobuf_ref(&p->log.file->buf), cursor->at.position, size);
    out->records = RECORDS_QUEUE(queue);
}

void floor_fetch_answer(struct floor_connection *c)
{
    struct floor *f = c->floor;
    struct floor_reader *r = c->reader;
    struct fetch_response_fetchable_topic_response *answer = NULL;
    struct fetch_response_fetchable_topic_response all;
    struct fetch_response out = {0};
    int32_t runs = 0;
    int64_t room;

    if (r == NULL || !r->is_waiting)
        return;
    for (int32_t i = 0; i < r->listed_count; i++)
        runs += i == 0 || r->listed[i]->topic != r->listed[i - 1]->topic;
    arena_reset(&f->arena);
    CHECK(CODEC_ARRAY(&f->arena, out.responses, runs, fetch_response_fetchable_topic_response));
    CHECK(CODEC_ARRAY(&f->arena, all.partitions, r->listed_count, fetch_response_partition_data));
    room = r->bytes_max;
    for (int32_t i = 0; i < r->listed_count; i++) {
        if (i == 0 || r->listed[i]->topic != r->listed[i - 1]->topic) {
            answer = i == 0 ? out.responses.v : answer + 1;
            answer->topic = r->listed[i]->topic->name;
            answer->partitions.v = &all.partitions.v[i];
        }
        read_log(f, r, r->listed[i], &room, &answer->partitions.v[answer->partitions.n++]);
    }
    out.session_id = r->has_session_id ? (int32_t)(r->session % INT32_MAX) + 1 : 0;
    c->has_ended |= response_encode(api_find(API_FETCH), r->version, r->correlation_id, &out,
                                    &c->stream.output) != ERR_NONE;
    r->is_waiting = false;
    floor_touch(c);
}

void floor_fetch_answer_due(struct floor *f)
{
    for (struct floor_reader *r = f->readers; r < f->readers + f->reader_end; r++)
        if (r->is_waiting && r->is_due)
            floor_fetch_answer(r->connection);
}

void floor_fetch_on_deadline(struct floor *f)
{
    uint64_t now = now_us();

    f->deadline_us = UINT64_MAX;
    for (struct floor_reader *r = f->readers; r < f->readers + f->reader_end; r++) {
        if (r->deadline_us <= now)
            r->is_due = true;
        else if (r->is_waiting)
            f->deadline_us = MIN(f->deadline_us, r->deadline_us);
    }
}

void floor_fetch_forget_topic(struct floor *f, const struct floor_topic *t)
{
    for (struct floor_reader *r = f->readers; r < f->readers + f->reader_end; r++) {
        int32_t kept = 0;

        for (int32_t i = 0; i < r->listed_count; i++)
            if (r->listed[i]->topic != t)
                r->listed[kept++] = r->listed[i];
        r->listed_count = kept;
    }
}

void floor_fetch_forget_connection(struct floor_connection *c)
{
    if (c->reader == NULL)
        return;
    unlist_all(c->floor, c->reader);
    c->reader->connection = NULL;
    c->reader->is_waiting = false;
}
