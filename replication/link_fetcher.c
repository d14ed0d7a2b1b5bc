/* The fetch sessions of a link fetcher (KIP-227), and their shares of the node's buffer. */
#include "replication/link_fetcher.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "replication/link_fetcher_internal.h"

#define SESSIONS_MAX      1000
#define FETCH_VERSION_MIN 13 /* the first with topic ids */
/* A partition that joins a session waits this long at most for the Fetch that is under way. */
#define WAIT_MS_MAX 250
#define WAIT_MS_MIN 2
/* What a response may hold beside its records. */
#define RESPONSE_BYTES           4096
#define RESPONSE_PARTITION_BYTES 128
#define RESERVE_BYTES_USUAL      ((size_t)16 << 20)
#define RESERVE_BYTES_MIN        ((size_t)2048)
#define BUFFER_RETRY_NS          (5 * LINK_MS)
#define LARGE_NS                 (10000 * LINK_MS)
#define UNREADABLE_RETRY_NS      (30000 * LINK_MS)

/* ---- the buffer ---- */

static void end_starvation(struct link_buffer *b, struct link_session *s)
{
    if (atomic_load(&b->starved) == s)
        atomic_store(&b->starved, NULL);
}

/* A reservation that is larger than the whole buffer succeeds when the buffer is empty. */
static bool reserve(struct link_buffer *b, struct link_session *s, size_t bytes)
{
    struct link_session *starved = atomic_load(&b->starved);
    size_t used = atomic_load(&b->bytes);

    if (starved != NULL && starved != s)
        return false;
    while (used == 0 || used + bytes <= b->bytes_max) {
        if (atomic_compare_exchange_weak(&b->bytes, &used, used + bytes)) {
            end_starvation(b, s);
            s->reserved_bytes = bytes;
            return true;
        }
    }
    (void)atomic_compare_exchange_strong(&b->starved, &starved, s);
    return false;
}

/* One half of a session's share is for the response under way, and one for the previous one. */
static bool reserve_share(struct link_fetcher *f, struct link_session *s, uint64_t now_ns)
{
    struct link_buffer *b = f->options.buffer;
    size_t share = b->bytes_max / (size_t)MAX(atomic_load(&b->sessions), 1);
    size_t enough = MAX(f->options.fetch_bytes_max / 7 * 8 + 8, RESERVE_BYTES_USUAL);

    if (now_ns >= s->large_until_ns)
        s->large_bytes = 0;
    s->usual_bytes = MAX(MIN(share / 2, enough), RESERVE_BYTES_MIN);

    size_t bytes = MAX(s->usual_bytes, s->large_bytes);

    s->is_short_of_buffer = s->held_bytes > 0 && s->held_bytes + bytes > MIN(share, 3 * bytes);
    if (s->is_short_of_buffer) {
        end_starvation(b, s);
        return false;
    }
    if (reserve(b, s, bytes))
        return true;
    f->due_ns = MIN(f->due_ns, now_ns + BUFFER_RETRY_NS);
    return false;
}

void link_frame_unref(struct link_fetcher *f, struct link_frame *frame)
{
    if (--frame->references > 0)
        return;
    frame->session->held_bytes -= frame->bytes;
    atomic_fetch_sub(&f->options.buffer->bytes, frame->bytes);
    atomic_fetch_sub(&f->options.buffer->held_bytes, frame->bytes);
    frame->release(frame);
}

/* ---- sessions and their partitions ---- */

/* NULL: the fetcher has too many sessions. */
static struct link_session *session_of(struct link_fetcher *f, int32_t broker)
{
    int count = 0;

    list_for_each (n, &f->sessions) {
        struct link_session *s = list_entry(n, struct link_session, node);

        if (s->broker == broker)
            return s;
        count++;
    }
    if (count >= SESSIONS_MAX)
        return NULL;

    struct link_session *s = xcalloc(1, sizeof *s);

    s->broker = broker;
    list_init(&s->partitions);
    list_init(&s->changed);
    list_push_back(&f->sessions, &s->node);
    atomic_fetch_add(&f->options.buffer->sessions, 1);
    return s;
}

static void free_session(struct link_fetcher *f, struct link_session *s)
{
    CHECK(s->count == 0 && !s->is_in_flight && s->held_bytes == 0);
    end_starvation(f->options.buffer, s);
    atomic_fetch_sub(&f->options.buffer->sessions, 1);
    list_remove(&s->node);
    free(s);
}

static bool is_wanted(const struct link_partition *p)
{
    if (p->needs_metadata || p->is_parked || heap_contains(&p->retry))
        return false;
    if (p->phase == LINK_COPY)
        return p->chunk_count < LINK_CHUNKS_MAX;
    return (p->phase == LINK_VERIFY || p->phase == LINK_AWAIT_END || p->phase == LINK_PROBE) &&
           p->chunk_count == 0 && p->restart_offset < 0;
}

void link_partition_touch(struct link_partition *p)
{
    struct link_session *s = p->session;

    if (s == NULL)
        return;
    s->wanted_count -= p->is_wanted;
    p->is_wanted = is_wanted(p);
    s->wanted_count += p->is_wanted;
    s->has_start_to_find |= p->phase == LINK_FIND_START;
    if (!list_linked(&p->in_changed))
        list_push_back(&s->changed, &p->in_changed);
}

void link_partition_wake(struct link_partition *p)
{
    if (!list_linked(&p->in_work))
        list_push_back(&p->fetcher->work, &p->in_work);
}

static void forget(struct link_partition *p)
{
    p->heard = link_partition_heard(p);
    p->is_asked = p->is_watched = false;
}

void link_partition_ask_afresh(struct link_partition *p)
{
    if (p->session == NULL || !p->is_asked)
        return;
    p->session->must_reset = true;
    forget(p);
}

static void leave_session(struct link_partition *p)
{
    struct link_session *s = p->session;

    if (s == NULL)
        return;
    s->must_reset |= p->is_asked;
    forget(p);
    s->count--;
    s->wanted_count -= p->is_wanted;
    p->is_wanted = false;
    list_remove(&p->in_session);
    if (list_linked(&p->in_changed))
        list_remove(&p->in_changed);
    p->session = NULL;
}

bool link_partition_set_leader(struct link_partition *p, int32_t broker, int32_t leader_epoch)
{
    if (p->session == NULL || p->session->broker != broker || p->leader_epoch != leader_epoch)
        link_partition_break(p);
    if (p->session == NULL || p->session->broker != broker) {
        leave_session(p);
        p->session = session_of(p->fetcher, broker);
        if (p->session == NULL)
            return false;
        p->session->count++;
        list_push_back(&p->session->partitions, &p->in_session);
    }
    p->leader_epoch = leader_epoch;
    p->needs_metadata = false;
    link_partition_touch(p);
    return true;
}

static uint64_t key_hash(const struct link_fetcher *f, const struct uuid *id, int32_t index)
{
    return hash_bytes(f->partitions.seed + (uint32_t)index, id->b, sizeof id->b);
}

struct link_partition *link_fetcher_find(const struct link_fetcher *f, const struct uuid *source_id,
                                         int32_t index)
{
    for (struct hmap_node *n = hmap_first_with_hash(&f->partitions, key_hash(f, source_id, index));
         n != NULL; n = hmap_next_with_hash(n)) {
        struct link_partition *p = CONTAINER_OF(n, struct link_partition, by_key);

        if (p->index == index && uuid_eq(&p->topic->source_id, source_id))
            return p;
    }
    return NULL;
}

/* The shell removes the partitions of a deleted topic before it adds those of its successor. */
static struct link_topic *topic_of(struct link_fetcher *f, struct str name, const struct uuid *id)
{
    struct text_node *found = hmap_find_text(&f->topics_by_name, name);

    if (found != NULL)
        return CONTAINER_OF(found, struct link_topic, by_name);

    struct link_topic *t = xcalloc(1, sizeof *t + (size_t)name.len + 1);

    memcpy(t->name, name.ptr, (size_t)name.len);
    t->source_id = *id;
    list_init(&t->partitions);
    list_push_back(&f->topics, &t->in_fetcher);
    hmap_insert_text(&f->topics_by_name, &t->by_name, (struct str){t->name, name.len});
    return t;
}

void link_fetcher_add(struct link_fetcher *f, struct link_partition *p, struct str topic,
                      const struct uuid *source_topic_id, int32_t index)
{
    *p = (struct link_partition){.source_end = -1,
                                 .fetcher = f,
                                 .topic = topic_of(f, topic, source_topic_id),
                                 .index = index,
                                 .leader_epoch = -1,
                                 .needs_metadata = true,
                                 .must_verify = true,
                                 .tail_end = -1,
                                 .goal = -1,
                                 .restart_offset = -1,
                                 .unreplicated = &p->first_mark,
                                 .copied_epoch = -1,
                                 .last_epoch = -1,
                                 .next_epoch = -1};
    heap_node_init(&p->retry);
    list_init(&p->chunks);
    list_push_back(&p->topic->partitions, &p->in_topic);
    hmap_insert(&f->partitions, &p->by_key, key_hash(f, source_topic_id, index));
    link_topic_want_metadata(f, p->topic);
    link_partition_wake(p);
}

void link_fetcher_remove(struct link_partition *p)
{
    struct link_fetcher *f = p->fetcher;
    struct link_topic *t = p->topic;

    link_partition_drop_chunks(p);
    link_verify_release(p);
    leave_session(p);
    if (heap_contains(&p->retry))
        heap_remove(&f->retries, &p->retry);
    if (list_linked(&p->in_work))
        list_remove(&p->in_work);
    hmap_remove(&f->partitions, &p->by_key);
    list_remove(&p->in_topic);
    free(p->problem);
    if (p->unreplicated != &p->first_mark)
        free(p->unreplicated);
    if (!list_empty(&t->partitions))
        return;
    if (list_linked(&t->in_queue))
        list_remove(&t->in_queue);
    list_remove(&t->in_fetcher);
    hmap_remove(&f->topics_by_name, &t->by_name.node);
    free(t);
}

bool link_fetcher_has_work(const struct link_fetcher *f)
{
    return !list_empty(&f->work);
}

struct link_partition *link_fetcher_next_partition(struct link_fetcher *f)
{
    struct list_node *n = list_pop_front(&f->work);

    return n != NULL ? list_entry(n, struct link_partition, in_work) : NULL;
}

/* ---- Fetch requests ---- */

static void begin_full_request(struct link_session *s)
{
    int32_t room = s->search_width > 0 ? s->search_width : INT32_MAX;

    list_for_each_safe (n, &s->changed)
        list_remove(n);
    list_for_each (n, &s->partitions) {
        struct link_partition *p = list_entry(n, struct link_partition, in_session);

        forget(p);
        if (p->is_wanted && room-- > 0)
            list_push_back(&s->changed, &p->in_changed);
    }
    s->epoch = 0;
    s->must_reset = false;
}

static void name_partition(struct link_partition *p, struct fetch_request_fetch_partition *out)
{
    size_t bytes = p->fetcher->options.fetch_bytes_max; /* one partition may fill the response */
    bool is_at_end = p->phase == LINK_COPY || p->phase == LINK_AWAIT_END;

    p->is_asked = true;
    p->session->is_urgent |= p->phase == LINK_COPY && !p->is_equal;
    p->asked_phase = p->phase;
    p->asked_offset = link_partition_fetch_offset(p);
    codec_init(&fetch_request_fetch_partition_desc, out);
    out->partition = p->index;
    out->current_leader_epoch = p->leader_epoch;
    out->fetch_offset = p->asked_offset;
    out->last_fetched_epoch =
        is_at_end && !p->omits_epoch && !MUTANT(202) ? p->next_epoch : -1; /* Y2 */
    out->partition_max_bytes = (int32_t)(p->phase == LINK_VERIFY ? p->verify.bytes : bytes);
}

/* Consecutive partitions of a topic share an entry. */
static void name_changes(struct link_session *s, struct arena *a, struct fetch_request *q,
                         uint64_t now_ns)
{
    size_t count = 1;

    list_for_each (n, &s->changed)
        count++;

    struct fetch_request_fetch_partition *next = arena_array(a, count, sizeof *next);
    struct fetch_request_fetch_topic *topic = NULL;

    q->topics.v = arena_array(a, count, sizeof *q->topics.v);
    q->forgotten_topics_data.v = arena_array(a, count, sizeof *q->forgotten_topics_data.v);
    CHECK(next != NULL && q->topics.v != NULL && q->forgotten_topics_data.v != NULL);
    list_for_each_safe (n, &s->changed) {
        struct link_partition *p = list_entry(n, struct link_partition, in_changed);

        list_remove(n);
        if (p->is_wanted) {
            if (topic == NULL || !uuid_eq(&topic->topic_id, &p->topic->source_id)) {
                topic = &q->topics.v[q->topics.n++];
                topic->topic_id = p->topic->source_id;
                topic->partitions.v = next;
            }
            topic->partitions.n++;
            name_partition(p, next++);
        } else if (p->is_asked) {
            struct fetch_request_forgotten_topic *gone =
                &q->forgotten_topics_data.v[q->forgotten_topics_data.n++];

            gone->topic_id = p->topic->source_id;
            CHECK(CODEC_ARRAY_PLAIN(a, gone->partitions, 1));
            gone->partitions.v[0] = p->index;
            forget(p);
            s->paused_ns = now_ns;
        }
    }
}

/* A partition that has just left the session will soon be back, and must not wait for a long poll
 * of idle partitions. The longer it stays away, the longer the polls become. */
static int32_t wait_ms(const struct link_session *s, uint64_t now_ns)
{
    uint64_t ms = WAIT_MS_MAX;

    if (s->is_urgent)
        return WAIT_MS_MIN;
    if (s->wanted_count < s->count)
        ms = elapsed_ns(now_ns, s->paused_ns) / LINK_MS / 4;
    if (s->reserved_bytes > s->usual_bytes)
        ms = MIN(ms, WAIT_MS_MAX / 10u); /* other sessions may be waiting for the buffer */
    return (int32_t)MAX(MIN(ms, (uint64_t)WAIT_MS_MAX), (uint64_t)WAIT_MS_MIN);
}

static void build_fetch(struct link_fetcher *f, struct link_session *s, struct link_time now,
                        struct link_request *out)
{
    struct fetch_request *q = &out->body.fetch;
    size_t bytes = MIN(f->options.fetch_bytes_max, s->usual_bytes / 8 * 7);

    if (f->throttle_rate > 0)
        bytes = MIN(bytes, (size_t)MAX(f->throttle_rate / 4, 1024));
    *out = (struct link_request){.api_key = API_FETCH,
                                 .version_min = FETCH_VERSION_MIN,
                                 .broker = s->broker,
                                 .response_bytes_max = s->reserved_bytes + RESPONSE_BYTES +
                                                       (size_t)s->count * RESPONSE_PARTITION_BYTES,
                                 .session = s};
    arena_init(&out->arena, LINK_ARENA_BYTES);
    codec_init(&fetch_request_desc, q);
    if (s->must_reset || s->id == 0 || s->search_width > 0) {
        if (s->must_reset || s->id != 0 || s->paused_ns == 0)
            s->paused_ns = now.ns;
        begin_full_request(s);
    }
    s->is_urgent = false;
    name_changes(s, &out->arena, q, now.ns);
    s->asked = now;
    s->wait_ms = wait_ms(s, now.ns);
    q->session_id = s->id;
    q->session_epoch = s->epoch;
    q->max_wait_ms = s->wait_ms;
    q->min_bytes = 1;
    q->max_bytes = (int32_t)bytes;
}

static bool next_request_of(struct link_fetcher *f, struct link_session *s, struct link_time now,
                            struct link_request *out)
{
    uint64_t due_ns = MAX(s->due_ns, f->throttle_until_ns);

    if (now.ns >= s->due_ns && s->has_start_to_find && link_session_find_starts(s, out)) {
        end_starvation(f->options.buffer, s);
        return true;
    }
    if (s->wanted_count == 0 || now.ns < due_ns) {
        s->is_short_of_buffer = false;
        end_starvation(f->options.buffer, s);
        if (now.ns < due_ns)
            f->due_ns = MIN(f->due_ns, now.ns < s->due_ns ? s->due_ns : due_ns);
        return false;
    }
    if (!reserve_share(f, s, now.ns))
        return false;
    build_fetch(f, s, now, out);
    return true;
}

static void end_backoffs(struct link_fetcher *f, uint64_t now_ns)
{
    struct heap_node *n;

    while ((n = heap_min(&f->retries)) != NULL && n->key <= now_ns) {
        struct link_partition *p = CONTAINER_OF(n, struct link_partition, retry);

        heap_remove(&f->retries, n);
        p->is_resting = false;
        if (p->needs_metadata && p->phase != LINK_STOPPING)
            link_topic_want_metadata(f, p->topic);
        link_partition_touch(p);
        link_partition_wake(p);
    }
}

bool link_fetcher_next_request(struct link_fetcher *f, struct link_time now,
                               struct link_request *out)
{
    f->due_ns = UINT64_MAX;
    end_backoffs(f, now.ns);
    if (link_metadata_next_request(f, now.ns, out))
        return true;
    list_for_each_safe (n, &f->sessions) {
        struct link_session *s = list_entry(n, struct link_session, node);

        if (s->is_in_flight)
            continue;
        if (s->count == 0 && s->held_bytes == 0) {
            free_session(f, s);
        } else if (next_request_of(f, s, now, out)) {
            s->is_in_flight = true;
            list_remove(n); /* the next call begins with the sessions that have no request */
            list_push_back(&f->sessions, n);
            return true;
        }
    }
    return false;
}

uint64_t link_fetcher_due_ns(const struct link_fetcher *f)
{
    const struct heap_node *n = heap_min(&f->retries);

    return n != NULL ? MIN(n->key, f->due_ns) : f->due_ns;
}

void link_fetcher_set_throttle(struct link_fetcher *f, int64_t rate, uint64_t until_ns)
{
    f->throttle_rate = rate;
    f->throttle_until_ns = until_ns;
}

/* ---- their results ---- */

void link_session_end_request(struct link_fetcher *f, struct link_request *q)
{
    arena_deinit(&q->arena);
    q->session->is_in_flight = false;
    atomic_fetch_sub(&f->options.buffer->bytes, q->session->reserved_bytes);
    q->session->reserved_bytes = 0;
    if (q->session->is_disconnected)
        link_fetcher_on_disconnect(f, q->session->broker);
}

/* The broker may no longer lead, so all its topics need Metadata. */
void link_session_fail(struct link_fetcher *f, struct link_session *s, const char *why,
                       uint64_t now_ns)
{
    s->must_reset = true;
    s->due_ns = now_ns + link_backoff_ns(s->failures);
    s->failures = MIN(s->failures + 1, 100);
    (void)snprintf(s->problem, sizeof s->problem, "%s", why);
    list_for_each (n, &s->partitions) {
        struct link_partition *p = list_entry(n, struct link_partition, in_session);

        forget(p);
        link_partition_break(p);
        s->has_start_to_find |= p->phase == LINK_FIND_START;
        link_topic_want_metadata(f, p->topic);
    }
}

void link_fetcher_on_disconnect(struct link_fetcher *f, int32_t broker)
{
    list_for_each (n, &f->sessions) {
        struct link_session *s = list_entry(n, struct link_session, node);

        if (s->broker != broker)
            continue;
        s->is_disconnected = s->is_in_flight;
        list_for_each (m, &s->partitions) {
            struct link_partition *p = list_entry(m, struct link_partition, in_session);

            /* on_unreadable() must still see what a failed request has asked for. */
            if (!s->is_in_flight)
                link_partition_break(p);
            p->is_equal = false;
            link_partition_wake(p);
        }
    }
}

static void move_to_end(struct link_partition *p)
{
    list_remove(&p->in_session);
    list_push_back(&p->session->partitions, &p->in_session);
}

/* The partitions of the last request do not have the unreadable batch, so the others come next. */
static void continue_search(struct link_session *s)
{
    struct list_node *n = s->partitions.head.next;

    for (int32_t left = s->count; left > 0; left--) {
        struct link_partition *p = list_entry(n, struct link_partition, in_session);

        n = n->next;
        /* A partition that still compares has not been tried at its end. */
        if (p->must_verify && (p->is_asked || p->phase == LINK_COMPARE || p->is_busy) &&
            p->chunk_count == 0 && p->failures == 0)
            s->search_left = s->count + s->search_width;
        if (p->is_asked)
            move_to_end(p);
    }
    s->must_reset = true;
    s->search_left -= s->search_width;
    if (s->search_left <= 0)
        s->search_width = 0;
}

/* A broker sends the first batch of a response whole, whatever its size. So the next request
 * reserves more. If that cannot help, the partition is found by halving, and is set aside. */
static void on_unreadable(struct link_fetcher *f, struct link_session *s, uint64_t now_ns)
{
    struct link_partition *last = NULL;
    int32_t asked = 0;

    s->large_until_ns = now_ns + LARGE_NS;
    if (s->reserved_bytes < f->options.batch_bytes_max) {
        s->large_bytes = MIN(s->reserved_bytes * 4, f->options.batch_bytes_max);
        return;
    }
    list_for_each (n, &s->partitions) {
        struct link_partition *p = list_entry(n, struct link_partition, in_session);

        asked += p->is_asked;
        last = p->is_asked ? p : last;
    }
    s->search_width = asked / 2;
    s->search_left = s->count;
    if (asked != 1 || last->phase == LINK_STOPPING)
        return;
    link_partition_fail(last, now_ns, true,
                        "the source's response at offset %lld is malformed, or has a batch that is "
                        "larger than this cluster's socket.request.max.bytes (%zu)",
                        (long long)last->asked_offset, f->options.batch_bytes_max);
    heap_remove(&f->retries, &last->retry);
    heap_push(&f->retries, &last->retry, now_ns + UNREADABLE_RETRY_NS);
}

void link_fetcher_on_failure(struct link_fetcher *f, struct link_request *q,
                             enum link_request_failure failure, const char *why,
                             struct link_time now)
{
    if (q->session == NULL) {
        arena_deinit(&q->arena);
        link_metadata_on_failure(f, failure == LINK_REQUEST_OTHER_CLUSTER, why, now.ns);
        return;
    }
    if (failure == LINK_REQUEST_UNREADABLE && q->api_key == API_FETCH)
        on_unreadable(f, q->session, now.ns);
    link_session_end_request(f, q);
    link_session_fail(f, q->session, why, now.ns);
}

static bool take_partitions(struct link_fetcher *f, struct link_session *s,
                            const struct fetch_response *r, struct link_frame *frame,
                            struct link_time now)
{
    bool has_progress = false;

    for (int32_t t = 0; t < r->responses.n; t++) {
        const struct fetch_response_fetchable_topic_response *topic = &r->responses.v[t];

        for (int32_t i = 0; i < topic->partitions.n; i++) {
            const struct fetch_response_partition_data *data = &topic->partitions.v[i];
            struct link_partition *p =
                link_fetcher_find(f, &topic->topic_id, data->partition_index);

            if (p == NULL || p->session != s || !p->is_asked)
                continue;
            if (!p->is_wanted || p->asked_phase != p->phase ||
                p->asked_offset != link_partition_fetch_offset(p)) {
                /* The partition has moved on. The source will not repeat what it has said here. */
                s->must_reset = true;
                forget(p);
            } else if (link_partition_on_data(p, data, frame, now)) {
                has_progress = true;
                if (p->must_verify) /* a large batch is asked for only after the comparison */
                    s->large_until_ns = now.ns + LARGE_NS;
                move_to_end(p); /* for a source that grants no session, and so does not rotate */
            }
        }
    }
    return has_progress;
}

static void take_response(struct link_fetcher *f, struct link_session *s,
                          const struct fetch_response *r, struct link_frame *frame,
                          struct link_time now)
{
    uint64_t wait_ns = (uint64_t)s->wait_ms * LINK_MS;

    s->failures = 0;
    s->must_reset |= s->epoch != 0 && r->session_id != s->id;
    s->id = r->session_id;
    s->epoch = s->epoch == INT32_MAX ? 1 : s->epoch + 1;
    /* A response that a quota has emptied says nothing about the partitions. */
    if (r->throttle_time_ms <= 0 || r->responses.n > 0) {
        s->heard = (struct link_time){MIN(now.ns, s->asked.ns + wait_ns), s->asked.unix_ms};
        s->responses++;
    }
    if (frame->bytes > s->usual_bytes)
        s->large_until_ns = now.ns + LARGE_NS;
    if (s->search_width > 0)
        continue_search(s);
    /* A source that responds at once and without records must not keep this thread busy. */
    if (take_partitions(f, s, r, frame, now) || elapsed_ns(now.ns, s->asked.ns) >= wait_ns / 2)
        s->futile_responses = 0;
    else if (s->futile_responses < LINK_QUIET_FAILURES)
        s->futile_responses++;
    else
        s->due_ns = now.ns + link_backoff_ns(0);
}

void link_fetcher_on_fetch(struct link_fetcher *f, struct link_request *q,
                           const struct fetch_response *r, struct link_frame *frame,
                           struct link_time now)
{
    struct link_session *s = q->session;
    char why[LINK_PROBLEM_BYTES_MAX];

    frame->session = s;
    frame->references = 1;
    s->held_bytes += frame->bytes;
    atomic_fetch_add(&f->options.buffer->bytes, frame->bytes);
    atomic_fetch_add(&f->options.buffer->held_bytes, frame->bytes);
    link_session_end_request(f, q);
    if (r->error_code == ERR_NONE) {
        take_response(f, s, r, frame, now);
    } else {
        (void)snprintf(why, sizeof why, "the source's broker %d refuses Fetch requests with %s",
                       s->broker, err_name((enum err)MAX(r->error_code, -1)));
        link_session_fail(f, s, why, now.ns);
    }
    link_frame_unref(f, frame);
}

/* ---- lifecycle ---- */

struct link_fetcher *link_fetcher_new(const struct link_fetcher_options *o)
{
    struct link_fetcher *f = xcalloc(1, sizeof *f);

    f->options = *o;
    hmap_init(&f->partitions, o->seed);
    hmap_init(&f->topics_by_name, o->seed);
    list_init(&f->topics);
    list_init(&f->sessions);
    list_init(&f->work);
    list_init(&f->metadata_queue);
    list_init(&f->metadata_asked);
    heap_init(&f->retries);
    return f;
}

void link_fetcher_free(struct link_fetcher *f)
{
    CHECK(list_empty(&f->topics));
    list_for_each_safe (n, &f->sessions)
        free_session(f, list_entry(n, struct link_session, node));
    heap_deinit(&f->retries);
    hmap_deinit(&f->topics_by_name);
    hmap_deinit(&f->partitions);
    free(f);
}
