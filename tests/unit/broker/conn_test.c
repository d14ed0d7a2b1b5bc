/* A connection: frames however they are cut, answers in order, and a closed connection for what
 * cannot be answered. The stream is scripted; the rest is real up to the handlers: ApiVersions is
 * called, and in the place of Produce stands one that the tests lead step by step. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "broker/groups/group_service.h"
#include "broker/handlers/api_table.h"
#include "broker/network/conn_internal.h"
#include "broker/network/dispatch.h"
#include "broker/handlers/handlers.h"
#include "broker/node.h"
#include "protocol/wire/api.h"
#include "protocol/wire/frame.h"
#include "raft-meta/image/commit_history.h"
#include "tests/support/c/test_env.h"

#define BYTES_MAX     (256 * 1024)
#define REQUEST_BYTES 15 /* of ApiVersions v99 without client id */

struct script {
    struct stream stream;
    uint8_t in[BYTES_MAX];
    size_t in_size, in_at;
    size_t read_max; /* bytes a read may return */
    bool eof, closed;
    bool reset; /* sending fails */
    bool holds_output;
    size_t send_room; /* bytes the peer takes before the socket is full */
    uint8_t out[BYTES_MAX];
    size_t out_size;
    unsigned wanted;
    size_t batch_received, batch_sent;
};

#define PRODUCE_MAX 8

struct fixture {
    struct test_env t;
    struct request *produce[PRODUCE_MAX]; /* as they were started */
    struct request *waiting;
    int produce_count;
    uint64_t work_ns; /* not 0: each takes this long and is over then */
    int made;         /* answers by request_send_made() */
    const struct request *made_last;
    struct config config;
    struct node node;
    struct worker *worker;
    struct worker *former; /* if the connection has moved */
    struct listener_config listener;
    struct script *script;
};

/* ---- the scripted stream ---- */

static struct script *script_of(const struct stream *s)
{
    return CONTAINER_OF((struct stream *)(uintptr_t)s, struct script, stream);
}

static void script_attach(struct stream *s)
{
    (void)s;
}

static void script_want(struct stream *s, unsigned events)
{
    script_of(s)->wanted = events;
}

static enum err script_read(struct stream *stream, void *p, size_t size, size_t *n_read)
{
    struct script *s = script_of(stream);
    size_t n = MIN(MIN(size, s->read_max), s->in_size - s->in_at);

    if (n == 0 && !s->eof)
        return ERR_AGAIN;
    memcpy(p, s->in + s->in_at, n);
    s->in_at += n;
    *n_read = n;
    return ERR_NONE;
}

static enum err script_send(struct stream *stream, struct ioqueue *q)
{
    struct script *s = script_of(stream);
    const struct ioslice *sl;

    if (s->reset)
        return ERR_CLOSED;
    while ((sl = ioqueue_at(q, 0)) != NULL) {
        size_t n = MIN(sl->len, s->send_room);

        if (n == 0)
            return ERR_AGAIN;
        assert_true(s->out_size + n <= BYTES_MAX);
        memcpy(s->out + s->out_size, sl->buf->ptr + sl->offset, n);
        s->out_size += n;
        s->send_room -= n;
        ioqueue_consume(q, n);
    }
    return ERR_NONE;
}

static bool script_holds_output(struct stream *s)
{
    return script_of(s)->holds_output;
}

static const char *script_peer(const struct stream *s)
{
    (void)s;
    return "192.0.2.1:4711";
}

static const char *script_peer_host(const struct stream *s)
{
    (void)s;
    return "192.0.2.1";
}

static void script_close(struct stream *s)
{
    script_of(s)->closed = true;
}

static const struct stream_ops script_ops = {
    .attach = script_attach,
    .want = script_want,
    .read = script_read,
    .send = script_send,
    .holds_output = script_holds_output,
    .peer = script_peer,
    .peer_host = script_peer_host,
    .close = script_close,
};

/* ---- a scripted batch (CB): it receives as the stream does, and sends at most one slice ---- */

static void batch_receive(struct stream_batch *b, struct stream_transfer *transfers, int count)
{
    static uint8_t in[STREAM_BATCH_BYTES];

    (void)b;
    assert_in_range(count, 0, 1);
    if (count == 0)
        return;
    transfers->in = in;
    if (script_read(transfers->stream, in, sizeof in, &transfers->size) != ERR_NONE)
        transfers->size = 0;
    script_of(transfers->stream)->batch_received += transfers->size;
}

static void batch_send(struct stream_batch *b, struct stream_transfer *transfers, int count)
{
    (void)b;
    for (struct stream_transfer *t = transfers; t < transfers + count; t++) {
        struct script *s = script_of(t->stream);
        const struct ioslice *first = ioqueue_at(t->out, 0);

        t->size = s->reset ? 0 : MIN(first->len, s->send_room);
        assert_true(s->out_size + t->size <= BYTES_MAX);
        memcpy(s->out + s->out_size, first->buf->ptr + first->offset, t->size);
        s->out_size += t->size;
        s->send_room -= t->size;
        s->batch_sent += t->size;
        ioqueue_consume(t->out, t->size);
    }
}

static void batch_destroy(struct stream_batch *b)
{
    free(b);
}

static enum err batch_new(struct stream_batch **out, struct errmsg *why)
{
    (void)why;
    *out = xmalloc(sizeof **out);
    **out = (struct stream_batch){batch_receive, batch_send, batch_destroy};
    return ERR_NONE;
}

/* ---- the fixture ---- */

static struct stream *script_detach(struct stream *s)
{
    assert_int_equal(script_of(s)->wanted, 0);
    s->loop = NULL;
    return s;
}

static struct worker_options worker_options = {
    .apis = &api_table, .services = {&group_service}, .moves.detach = script_detach};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct errmsg why = {""};

    test_env_init(&f->t);
    f->config.workers = 1;
    f->config.socket_request_max_bytes = 100000;
    f->config.connections_max_idle_ms = 600000;
    f->config.connection_inflight_requests_max = 64;
    f->config.connection_inflight_bytes_max = 1 << 20;
    f->config.queued_max_request_bytes = 1 << 24;
    f->node.env = &f->t.env;
    f->node.config = &f->config;
    image_slot_init(&f->node.images, &f->t.env);
    connection_limits_init(&f->node.connections, &f->t.env);
    offences_init(&f->node.offences, &f->t.env);
    f->node.commit_history = commit_history_new(&f->t.env, 1);
    assert_int_equal(worker_new(&f->node, 0, &worker_options, &f->worker, &why), ERR_NONE);
    f->script = calloc(1, sizeof *f->script);
    f->script->stream.ops = &script_ops;
    f->script->read_max = SIZE_MAX;
    f->script->send_room = SIZE_MAX;
    assert_true(connection_limits_open(&f->node.connections, "192.0.2.1", 10, 10));
    atomic_fetch_add(&f->worker->conn_count, 1);
    conn_open(f->worker, &f->script->stream, &f->listener);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    if (!f->script->closed)
        conn_close(f->script->stream.ctx);
    assert_int_equal(f->worker->inflight_bytes, 0);
    loop_timer_stop(&f->worker->tick);
    worker_free(f->worker);
    if (f->former != NULL) {
        assert_int_equal(f->former->inflight_bytes, 0);
        assert_int_equal(f->former->load.departures, 0);
        loop_timer_stop(&f->former->tick);
        worker_free(f->former);
    }
    commit_history_free(f->node.commit_history);
    connection_limits_deinit(&f->node.connections);
    offences_deinit(&f->node.offences);
    image_slot_deinit(&f->node.images);
    test_env_deinit(&f->t);
    free(f->script);
    free(f);
    return 0;
}

static void feed(struct fixture *f, const void *p, size_t size)
{
    struct script *s = f->script;

    assert_true(s->in_size + size <= BYTES_MAX);
    memcpy(s->in + s->in_size, p, size);
    s->in_size += size;
}

/* Turns, as long as the connection wants to read and there is something. */
static void run(struct fixture *f)
{
    struct script *s = f->script;

    for (int i = 0; i < 100000 && !s->closed; i++) {
        bool readable = (s->wanted & STREAM_READABLE) && (s->in_at < s->in_size || s->eof);
        bool writable = (s->wanted & STREAM_WRITABLE) && s->send_room > 0;

        if (!readable && !writable)
            break;
        s->stream.on_event(&s->stream, (readable ? (unsigned)STREAM_READABLE : 0u) |
                                           (writable ? (unsigned)STREAM_WRITABLE : 0u));
        conn_flush_all(f->worker);
    }
    if (!s->closed)
        conn_flush_all(f->worker);
}

/* ApiVersions v99, of which nothing but the header counts. */
static size_t unknown_versions(uint8_t *p, int32_t correlation_id)
{
    store_be32(p, REQUEST_BYTES - 4);
    store_be16(p + 4, 18);
    store_be16(p + 6, 99);
    store_be32(p + 8, (uint32_t)correlation_id);
    store_be16(p + 12, 0xffff); /* no client id */
    p[14] = 0;                  /* no tagged fields */
    return REQUEST_BYTES;
}

/* ---- Produce, as the tests want it ---- */

void handle_produce(struct request *r)
{
    struct fixture *f = CONTAINER_OF(r->home, struct fixture, node);

    assert_true(f->produce_count < PRODUCE_MAX);
    f->produce[f->produce_count++] = r;
    if (f->work_ns > 0) {
        f->t.now_ns += f->work_ns;
        request_finish_silent(r, false);
    }
}

void handle_fetch(struct request *r) /* a long poll that finds no records */
{
    (void)request_response(r);
    request_park(r, UINT64_MAX, request_send);
}

void handle_delete_records(struct request *r) /* it waits until the test answers */
{
    CONTAINER_OF(r->home, struct fixture, node)->waiting = r;
}

static void feed_request(struct fixture *f, int16_t api, int16_t version, int32_t correlation_id,
                         const void *q)
{
    struct ioqueue out;

    ioqueue_init(&out);
    assert_int_equal(request_encode(api_find(api), version, correlation_id, STR_NULL, q, &out),
                     ERR_NONE);
    for (size_t i = 0; i < out.count; i++) {
        const struct ioslice *s = ioqueue_at(&out, i);

        feed(f, s->buf->ptr + s->offset, s->len);
    }
    ioqueue_deinit(&out);
}

static void feed_produce(struct fixture *f, int32_t correlation_id, int16_t acks)
{
    struct produce_request q;

    codec_init(&produce_request_desc, &q);
    q.acks = acks;
    feed_request(f, API_PRODUCE, 9, correlation_id, &q);
}

static void answer_produce(struct fixture *f, int i)
{
    (void)request_response(f->produce[i]);
    request_send(f->produce[i]);
    conn_flush_all(f->worker);
}

/* The correlation ids that went out, in order. */
static void check_answers(struct fixture *f, const uint32_t *ids, size_t count)
{
    const struct script *s = f->script;
    size_t at = 0;

    for (size_t i = 0; i < count; i++) {
        assert_true(at + 8 <= s->out_size);
        assert_int_equal(load_be32(s->out + at + 4), ids[i]);
        at += 4 + load_be32(s->out + at);
    }
    assert_int_equal(at, s->out_size);
}

/* ---- tests ---- */

/* A version of ApiVersions that we do not know is answered in version 0 with error 35 and the one
 * range that helps: the bytes of a stock 4.4.0 broker (KIP-511). */
static void unknown_api_versions_is_answered_like_kafka(void **state)
{
    static const uint8_t expected[] = {0, 0, 0, 16, 0, 0,  0, 7, 0, 35,
                                       0, 0, 0, 1,  0, 18, 0, 0, 0, 5};
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    feed(f, request, unknown_versions(request, 7));
    run(f);
    assert_int_equal(f->script->out_size, sizeof expected);
    assert_memory_equal(f->script->out, expected, sizeof expected);
    if (worker_options.stream_batch_new != NULL) {
        assert_int_equal(f->script->batch_received, REQUEST_BYTES);
        assert_true(f->script->batch_sent > 0);
    }
    assert_false(f->script->closed);
}

/* However the bytes are cut, each request is answered once, in order (B2). */
static void frames_arrive_in_pieces(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->read_max = 1;
    for (int32_t i = 0; i < 50; i++)
        feed(f, request, unknown_versions(request, i));
    run(f);
    assert_int_equal(f->script->out_size, 50 * 20);
    for (uint32_t i = 0; i < 50; i++)
        assert_int_equal(load_be32(f->script->out + i * 20 + 4), i);
}

/* An ApiVersions v99 of `size` bytes in all; what follows the header is not looked at. */
static void feed_large(struct fixture *f, int32_t correlation_id, size_t size)
{
    uint8_t *p = xcalloc(1, size);

    (void)unknown_versions(p, correlation_id);
    store_be32(p, (uint32_t)size - 4);
    feed(f, p, size);
    free(p);
}

/* The same when large and small ones alternate, which are received in different ways. */
static void large_frames_arrive_in_pieces(void **state)
{
    static const size_t reads[] = {SIZE_MAX, 65536, 4096, 4095, 997};
    uint8_t small[REQUEST_BYTES];

    for (size_t i = 0; i < ARRAY_COUNT(reads); i++) {
        struct fixture *f = *state;

        f->script->in_size = f->script->in_at = f->script->out_size = 0;
        f->script->read_max = reads[i];
        feed_large(f, 0, 90000);
        feed(f, small, unknown_versions(small, 1));
        feed_large(f, 2, 65536 + 4);
        feed_large(f, 3, 65536 + 3);
        feed(f, small, unknown_versions(small, 4));
        feed(f, small, unknown_versions(small, 5));
        run(f);
        assert_int_equal(f->script->out_size, 6 * 20);
        for (uint32_t k = 0; k < 6; k++)
            assert_int_equal(load_be32(f->script->out + k * 20 + 4), k);
        assert_int_equal(f->worker->inflight_bytes, 0);
    }
}

/* What cannot start before a request that waits stays with the peer (B3). */
static void nothing_large_is_held_behind_one_that_waits(void **state)
{
    struct fixture *f = *state;
    struct delete_records_request q;

    codec_init(&delete_records_request_desc, &q);
    f->script->read_max = 4096;
    feed_request(f, API_DELETE_RECORDS, 2, 1, &q);
    feed_large(f, 2, 90000);
    feed_large(f, 3, 90000);
    run(f);
    assert_true(f->worker->inflight_bytes < 80000);
    (void)request_response(f->waiting);
    request_send(f->waiting);
    run(f);
    assert_int_equal(f->script->in_at, f->script->in_size);
    assert_int_equal(f->worker->inflight_bytes, 0);
}

/* librdkafka has no limit of requests in flight, and sends its whole queue (B3). */
static void little_is_read_behind_a_produce_that_has_not_appended(void **state)
{
    struct fixture *f = *state;
    struct script *s = f->script;

    f->config.connection_inflight_bytes_max = 100 << 20;
    feed_produce(f, 0, 1);
    run(f);
    while (s->in_at == s->in_size) {
        s->in_at = s->in_size = 0;
        feed_large(f, 1, 90000);
        run(f);
    }
    assert_in_range(f->worker->inflight_bytes, 2 << 20, (2 << 20) + 100000);
    request_appended(f->produce[0]);
    run(f);
    assert_int_equal(s->in_at, s->in_size);
    answer_produce(f, 0);
    assert_int_equal(f->worker->inflight_bytes, 0);
}

/* Where large requests follow each other, one is served before the next is received: all use one
 * buffer. */
static void a_large_frame_is_served_at_once(void **state)
{
    struct fixture *f = *state;

    feed_large(f, 0, 80000);
    run(f);
    feed_large(f, 1, 80000);
    feed_large(f, 2, 80000);
    run(f);
    assert_int_equal(f->script->out_size, 3 * 20);
    assert_int_equal(f->worker->frames.small_bytes, 128 * 1024);
}

/* Another connection of the same worker takes the place of the one that feed() and run() mean. */
static struct script *open_another(struct fixture *f)
{
    struct script *before = f->script;

    f->script = calloc(1, sizeof *f->script);
    *f->script = (struct script){
        .stream = {.ops = &script_ops}, .read_max = before->read_max, .send_room = SIZE_MAX};
    assert_true(connection_limits_open(&f->node.connections, "192.0.2.1", 10, 10));
    atomic_fetch_add(&f->worker->conn_count, 1);
    conn_open(f->worker, &f->script->stream, &f->listener);
    return before;
}

static void close_other(struct script *s)
{
    if (!s->closed)
        conn_close(s->stream.ctx);
    free(s);
}

/* A request may be larger than all that its worker should hold (B3). */
static void a_request_beyond_the_share_is_received(void **state)
{
    struct fixture *f = *state;

    f->script->read_max = 4096;
    f->worker->inflight_bytes_max = 66000;
    feed_large(f, 7, 90000);
    run(f);
    assert_int_equal(f->script->out_size, 20);
}

/* What was not read because the worker holds too much (B3) is read once it holds less: here when
 * the connection that was let go on has its answer. */
static void reading_goes_on_when_the_worker_holds_less(void **state)
{
    struct fixture *f = *state;
    struct script *first;

    f->script->read_max = 4096;
    f->worker->inflight_bytes_max = 66000;
    feed_large(f, 7, 90000);
    f->script->in_size -= 10000;
    run(f);
    assert_true(f->script->wanted & STREAM_READABLE);
    first = open_another(f);
    feed_large(f, 8, 90000);
    run(f);
    assert_int_equal(f->script->out_size, 0);
    assert_false(f->script->wanted & STREAM_READABLE);

    struct script *second = f->script;

    f->script = first;
    f->script->in_size += 10000;
    run(f);
    assert_int_equal(f->script->out_size, 20);
    assert_true(second->wanted & STREAM_READABLE);
    f->script = second;
    run(f);
    assert_int_equal(f->script->out_size, 20);
    close_other(first);
}

/* The connection that was let go on may also end: then the next one is, and none is blamed for
 * what we did not read. */
static void a_connection_that_ends_lets_the_next_one_finish(void **state)
{
    struct fixture *f = *state;
    struct script *first;

    f->script->read_max = 4096;
    f->worker->inflight_bytes_max = 66000;
    feed_large(f, 7, 90000);
    f->script->in_size -= 10000;
    run(f);
    first = open_another(f);
    feed_large(f, 8, 90000);
    run(f);
    assert_false(f->script->wanted & STREAM_READABLE);
    test_env_advance_ms(&f->t, 61000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_true(first->closed);
    assert_false(f->script->closed);
    assert_true(f->script->wanted & STREAM_READABLE);
    run(f);
    assert_int_equal(f->script->out_size, 20);
    assert_int_equal(counter_get(&f->worker->metrics.bad_requests), 1);
    close_other(first);
}

/* A muted connection gives up the right to finish (B3). If it still received its frame, any number
 * of them could hold a whole request each beyond the worker's share. */
static void a_muted_connection_receives_nothing(void **state)
{
    struct fixture *f = *state;

    f->script->read_max = 4096;
    f->worker->inflight_bytes_max = 66000;
    feed_large(f, 7, 90000);
    f->script->in_size -= 80000;
    run(f);
    conn_mute(f->script->stream.ctx, env_now_ns(&f->t.env) + ns_of_ms(500));
    f->script->in_size += 80000;
    run(f);
    assert_true(f->worker->inflight_bytes <= 10000);
    test_env_advance_ms(&f->t, 500);
    test_env_run(&f->t);
    run(f);
    assert_int_equal(f->script->out_size, 20);
}

/* A peer that sends much and reads nothing is not read any more (B3), and served when it does. */
static void a_peer_that_does_not_read_is_not_read(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->send_room = 0;
    for (int32_t i = 0; i < 10000; i++)
        feed(f, request, unknown_versions(request, i));
    run(f);
    assert_int_equal(f->script->out_size, 0);
    f->script->send_room = SIZE_MAX;
    run(f);
    assert_int_equal(f->script->out_size, 10000 * 20);
    for (uint32_t i = 0; i < 10000; i++)
        assert_int_equal(load_be32(f->script->out + i * 20 + 4), i);
}

/* What was answered before still goes out when garbage follows (B5). */
static void garbage_closes_after_the_answers(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    feed(f, request, unknown_versions(request, 1));
    feed(f, "\xff\xff\xff\xff garbage", 12);
    run(f);
    assert_int_equal(f->script->out_size, 20);
    assert_true(f->script->closed);
    assert_int_equal(counter_get(&f->worker->metrics.bad_requests), 1);
}

static void closes_on(void **state, const void *bytes, size_t size)
{
    struct fixture *f = *state;

    feed(f, bytes, size);
    run(f);
    assert_int_equal(f->script->out_size, 0);
    assert_true(f->script->closed);
    assert_int_equal(counter_get(&f->worker->metrics.bad_requests), 1);
}

static void tls_hello_closes(void **state)
{
    closes_on(state, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 11);
}

static void too_long_a_request_closes(void **state)
{
    closes_on(state, "\x00\x01\x86\xa1\x00\x12", 6); /* 100001 bytes */
}

static void an_unknown_api_closes(void **state)
{
    closes_on(state, "\x00\x00\x00\x0a\x7f\x00\x00\x00\x00\x00\x00\x01\xff\xff", 14);
}

static void a_version_that_is_not_offered_closes(void **state)
{
    closes_on(state, "\x00\x00\x00\x0a\x00\x03\x7f\xff\x00\x00\x00\x01\xff\xff", 14);
}

/* As with Kafka: some clients send a byte too many. */
static void bytes_behind_a_request_are_ignored(void **state)
{
    static const uint8_t produce[] = {
        0, 0,    0,    21, 0, 0, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0, /* v9, correlation id 1 */
        0, 0xff, 0xff, 0,  0, 0, 0, 1, 0,                         /* no topics */
        0,
    };
    struct fixture *f = *state;

    feed(f, produce, sizeof produce);
    run(f);
    assert_int_equal(f->produce_count, 1);
    assert_false(f->script->closed);
    answer_produce(f, 0);
}

/* C1, C2: the next Produce starts when the records of the one before are in the log, whatever the
 * acks of either; answers leave in the order of the requests, and acks=0 has none. */
static void produce_requests_start_and_end_in_order(void **state)
{
    struct fixture *f = *state;
    static const int16_t acks[] = {-1, 0, 0, 1};

    for (int32_t i = 0; i < 4; i++)
        feed_produce(f, i + 1, acks[i]);
    run(f);
    assert_int_equal(f->produce_count, 1);
    request_appended(f->produce[0]); /* it waits for its acknowledgements */
    assert_int_equal(f->produce_count, 2);
    assert_int_equal(f->produce[1]->correlation_id, 2);
    run(f); /* acks=0, and it waits for room in the log: nobody may overtake it */
    assert_int_equal(f->produce_count, 2);
    request_finish_silent(f->produce[1], false);
    assert_int_equal(f->produce_count, 3);
    request_finish_silent(f->produce[2], false);
    assert_int_equal(f->produce_count, 4);
    answer_produce(f, 3);
    check_answers(f, NULL, 0);
    answer_produce(f, 0);
    check_answers(f, (const uint32_t[]){1, 4}, 2);
}

/* What is no Produce waits until all before it are answered, and holds what follows. */
static void other_requests_wait_for_produce(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    feed_produce(f, 1, -1);
    feed(f, request, unknown_versions(request, 2));
    feed_produce(f, 3, 0);
    run(f);
    request_appended(f->produce[0]);
    run(f);
    assert_int_equal(f->produce_count, 1);
    check_answers(f, NULL, 0);
    answer_produce(f, 0);
    check_answers(f, (const uint32_t[]){1, 2}, 2);
    assert_int_equal(f->produce_count, 2);
    request_finish_silent(f->produce[1], false);
}

/* acks=0 and an error: nothing behind it starts, also while an earlier one still waits for its
 * acknowledgements; that one is answered, and then the connection closes. */
static void failed_produce_without_acks_closes(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, -1);
    feed_produce(f, 2, 0);
    feed_produce(f, 3, 0);
    feed_produce(f, 4, -1);
    run(f);
    request_appended(f->produce[0]);
    request_finish_silent(f->produce[1], true);
    run(f);
    assert_int_equal(f->produce_count, 2);
    assert_false(f->script->closed);
    answer_produce(f, 0);
    check_answers(f, (const uint32_t[]){1}, 1);
    assert_true(f->script->closed);
    assert_int_equal(f->produce_count, 2);
}

/* The same holds if a Produce fails after later ones have started. */
static void nothing_starts_behind_an_appended_produce_that_fails(void **state)
{
    struct fixture *f = *state;

    for (int32_t i = 1; i <= 4; i++)
        feed_produce(f, i, -1);
    run(f);
    request_appended(f->produce[0]);
    request_appended(f->produce[1]);
    request_finish_silent(f->produce[1], true);
    request_finish_silent(f->produce[2], false);
    run(f);
    assert_int_equal(f->produce_count, 3);
    answer_produce(f, 0);
    assert_true(f->script->closed);
}

/* What one connection has sent together does not keep the others waiting: after 10 ms they have
 * their turn. */
static void many_requests_take_several_turns(void **state)
{
    struct fixture *f = *state;

    f->work_ns = 4000000;
    for (int32_t i = 0; i < 8; i++)
        feed_produce(f, i, 0);
    f->t.turn_began_ns = f->t.now_ns;
    run(f);
    assert_int_equal(f->produce_count, 3);
    f->t.turn_began_ns = f->t.now_ns;
    assert_int_equal(test_env_run(&f->t), 3);
    assert_int_equal(f->produce_count, 8);
}

/* A turn that has already lasted for a second. */
static void begin_long_turn(struct fixture *f)
{
    f->t.turn_began_ns = f->t.now_ns;
    f->t.now_ns += 1000000000;
}

/* Opens another connection, whose request has started. Returns the former one. */
static struct script *open_with_request(struct fixture *f)
{
    struct script *former = open_another(f);

    feed_produce(f, 1, 1);
    run(f);
    return former;
}

static void answer_with_bytes(struct request *r, size_t size)
{
    static const uint8_t zeros[BYTES_MAX];

    ioqueue_push_copy(&r->out, zeros, size);
    request_finish_silent(r, false);
}

/* C5: a burst of large responses delays neither a small response nor a follower's. */
static void large_responses_wait_for_a_later_turn(void **state)
{
    struct fixture *f = *state;
    struct script *unused = open_with_request(f), *huge = open_with_request(f);
    struct script *large = open_with_request(f), *small = open_with_request(f);
    struct script *follower = f->script;

    f->produce[3]->is_from_follower = true;
    begin_long_turn(f);
    answer_with_bytes(f->produce[0], 200000);
    answer_with_bytes(f->produce[1], 100000);
    answer_with_bytes(f->produce[2], 100);
    answer_with_bytes(f->produce[3], 200000);
    conn_flush_all(f->worker);
    assert_int_equal(small->out_size, 100);
    assert_int_equal(follower->out_size, 200000);
    assert_int_equal(huge->out_size + large->out_size, 0);
    conn_run_postponed(f->worker); /* even a long turn serves one, and the cheaper goes first */
    assert_int_equal(large->out_size, 100000);
    assert_int_equal(huge->out_size, 0);
    (void)test_env_run(&f->t);
    assert_int_equal(huge->out_size, 200000);
    close_other(unused);
    close_other(huge);
    close_other(large);
    close_other(small);
}

/* C5 */
static void a_large_frame_is_read_in_a_later_turn(void **state)
{
    struct fixture *f = *state;
    struct script *s = f->script;

    feed_large(f, 7, 90000);
    s->in_size -= 80000;
    run(f);
    s->in_size += 80000;
    begin_long_turn(f);
    s->stream.on_event(&s->stream, STREAM_READABLE);
    assert_int_equal(s->in_size - s->in_at, 80000);
    (void)test_env_run(&f->t);
    conn_flush_all(f->worker);
    assert_int_equal(s->out_size, 20);
}

/* Leaves a frame that holds the whole share of memory 10,000 bytes short of its end. */
static void fill_the_share(struct fixture *f)
{
    f->script->read_max = 4096;
    f->worker->inflight_bytes_max = 66000;
    feed_large(f, 7, 90000);
    f->script->in_size -= 10000;
    run(f);
}

static void drip(struct fixture *f, struct script *s, int seconds)
{
    for (int i = 0; i < seconds && !s->closed; i++) {
        s->in_size++;
        s->stream.on_event(&s->stream, STREAM_READABLE);
        f->t.now_ns += 1000000000;
        conn_check_idle(f->worker, f->t.now_ns);
    }
}

/* C8 */
static void a_slow_sender_is_closed_only_if_others_wait_for_its_memory(void **state)
{
    struct fixture *f = *state;

    fill_the_share(f);
    drip(f, f->script, 100);
    assert_false(f->script->closed);

    struct script *slow = open_another(f);

    feed_large(f, 8, 90000);
    run(f);
    drip(f, slow, 9);
    assert_false(slow->closed);
    drip(f, slow, 1);
    assert_true(slow->closed);
    run(f);
    assert_int_equal(f->script->out_size, 20);
    close_other(slow);
}

/* C5 */
static void a_follower_does_not_wait_for_the_share_of_memory(void **state)
{
    struct fixture *f = *state;

    fill_the_share(f);

    struct script *slow = open_with_request(f);

    f->produce[0]->is_from_follower = true;
    request_finish_silent(f->produce[0], false);
    feed_large(f, 8, 90000);
    run(f);
    assert_int_equal(f->script->out_size, 20);
    close_other(slow);
}

static const char *no_environment(const char *name)
{
    (void)name;
    return NULL;
}

/* A request that asks for much is answered in several turns, as if it were one. */
static void many_configs_take_several_turns(void **state)
{
    struct fixture *f = *state;
    const char *override = "node.id=1";
    struct config_arguments a = {.override_count = 1,
                                 .overrides = &override,
                                 .environment = no_environment,
                                 .hostname = "here"};
    struct describe_configs_request q;
    struct config *loaded;
    struct errmsg why;
    struct arena arena;

    assert_int_equal(config_load(&a, &loaded, &why), ERR_NONE);
    f->config.store = loaded->store;
    f->config.node_id = 1;
    arena_init(&arena, 4096);
    codec_init(&describe_configs_request_desc, &q);
    assert_true(
        CODEC_ARRAY(&arena, q.resources, 3, describe_configs_request_describe_configs_resource));
    for (int i = 0; i < 3; i++) {
        q.resources.v[i].resource_type = CONFIG_BROKER;
        q.resources.v[i].resource_name = STR_LIT("1");
        q.resources.v[i].configuration_keys.n = -1;
    }
    feed_request(f, API_DESCRIBE_CONFIGS, 4, 7, &q);
    f->t.turn_began_ns = 1; /* all turns are long: one step in each */
    run(f);
    assert_int_equal(test_env_run(&f->t), 3);
    conn_flush_all(f->worker);
    assert_int_equal(test_env_run(&f->t), 1); /* the response is large, so sending is a step too */
    check_answers(f, (const uint32_t[]){7}, 1);
    assert_true(f->script->out_size > 3 * 10000);
    arena_deinit(&arena);
    config_free(loaded);
}

static bool make(struct request *r, const struct image *i)
{
    CONTAINER_OF(r->home, struct fixture, node)->made++;
    CONTAINER_OF(r->home, struct fixture, node)->made_last = r;
    return i != NULL;
}

/* However many ask for large answers, the pool has threads for others; nothing is made for those
 * who have gone meanwhile. */
static void large_answers_are_made_one_by_one(void **state)
{
    struct fixture *f = *state;
    struct script *first, *second;

    feed_produce(f, 0, 1);
    run(f);
    first = open_another(f);
    feed_produce(f, 1, 1);
    run(f);
    second = open_another(f);
    feed_produce(f, 2, 1);
    run(f);
    f->t.pool_at_once = false;
    for (int i = 0; i < 3; i++) {
        (void)request_response(f->produce[i]);
        request_send_made(f->produce[i], make);
    }
    assert_true(test_env_run_job(&f->t, JOB_REQUEST));
    assert_false(test_env_run_job(&f->t, JOB_REQUEST));
    close_other(second);
    (void)test_env_run(&f->t);
    conn_flush_all(f->worker);
    assert_int_equal(f->made, 2);
    assert_true(first->out_size > 0 && f->script->out_size > 0);
    close_other(first);
}

static void a_cheap_large_answer_overtakes_expensive_ones(void **state)
{
    struct fixture *f = *state;
    struct script *others[2];

    for (int i = 0; i < 3; i++) {
        if (i > 0)
            others[i - 1] = open_another(f);
        feed_produce(f, i, 1);
        run(f);
    }

    const struct request *expensive = f->produce[1];

    f->t.pool_at_once = false;
    for (int i = 0; i < 3; i++) {
        (void)request_response(f->produce[i]);
        f->produce[i]->job.cost_ns = i < 2 ? 0 : 100000;
        request_send_made(f->produce[i], make);
    }
    (void)test_env_run(&f->t);
    assert_int_equal(f->made, 3);
    assert_ptr_equal(f->made_last, expensive);
    conn_flush_all(f->worker);
    close_other(others[0]);
    close_other(others[1]);
}

/* Nobody counts what a request holds whose connection has gone: if it only waits, it ends. */
static void a_parked_request_ends_with_its_connection(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, -1);
    run(f);
    request_park(f->produce[0], UINT64_MAX, request_overflow);
    conn_close(f->script->stream.ctx);
    assert_true(list_empty(&f->worker->orphans));
}

/* A peer that has ended its side gets what it waits for, but not for longer than it may be idle. */
static void a_peer_that_has_ended_does_not_stay(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, -1);
    f->script->eof = true;
    run(f);
    request_park(f->produce[0], UINT64_MAX, request_overflow);
    test_env_advance_ms(&f->t, 599000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_false(f->script->closed);
    test_env_advance_ms(&f->t, 2000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_true(f->script->closed);
}

static void hang_up(struct fixture *f)
{
    f->script->reset = true;
    f->script->stream.on_event(&f->script->stream, STREAM_HANGUP);
}

/* Ends `count` Produce requests as they start, one after the other; then the connection closes. */
static void check_produced_then_closed(struct fixture *f, int count)
{
    for (int i = 0; i < count; i++) {
        run(f);
        assert_false(f->script->closed);
        assert_int_equal(f->produce_count, i + 1);
        assert_int_equal(f->produce[i]->correlation_id, i);
        request_finish_silent(f->produce[i], false);
    }
    run(f);
    assert_true(f->script->closed);
}

/* C6, with the limit on requests in flight reached and most of them still in the socket. */
static void requests_that_arrived_are_served_after_a_reset(void **state)
{
    struct fixture *f = *state;

    f->config.connection_inflight_requests_max = 2;
    f->script->read_max = 7;
    for (int32_t i = 0; i < 6; i++)
        feed_produce(f, i, 0);
    feed(f, "\0\0\0\x20 half a request", 19);
    hang_up(f);
    check_produced_then_closed(f, 6);
}

/* C6: the reset is noticed by a send that fails. */
static void requests_that_arrived_are_served_after_a_failed_send(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->reset = true;
    feed(f, request, unknown_versions(request, 99));
    for (int32_t i = 0; i < 3; i++)
        feed_produce(f, i, 0);
    check_produced_then_closed(f, 3);
}

/* C6: the peer had not read its responses, so the connection was waiting to write. */
static void requests_that_arrived_are_served_after_back_pressure(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->send_room = 0;
    feed(f, request, unknown_versions(request, 99));
    run(f);
    assert_true(f->script->wanted & STREAM_WRITABLE);
    for (int32_t i = 0; i < 3; i++)
        feed_produce(f, i, 0);
    hang_up(f);
    check_produced_then_closed(f, 3);
}

/* C6: the worker's share of memory is in use when the reset comes, and is released later. */
static void a_starved_connection_is_read_after_a_reset(void **state)
{
    struct fixture *f = *state;

    f->worker->inflight_bytes += f->worker->inflight_bytes_max;
    feed_produce(f, 0, 0);
    feed_large(f, 98, WORKER_SCRATCH_BYTES + 100);
    feed_large(f, 99, WORKER_SCRATCH_BYTES + 100);
    feed_produce(f, 1, 0);
    f->worker->finishing = (struct conn *)f; /* stands for another connection; only compared */
    hang_up(f);
    f->worker->finishing = NULL;
    assert_true(f->script->in_at < f->script->in_size);
    f->worker->inflight_bytes -= f->worker->inflight_bytes_max;
    conn_resume_starved(f->worker);
    (void)test_env_run(&f->t);
    assert_int_equal(f->script->in_at, f->script->in_size);
    check_produced_then_closed(f, 2);
}

static void a_long_poll_does_not_delay_requests_after_a_reset(void **state)
{
    struct fixture *f = *state;
    struct fetch_request fetch;

    codec_init(&fetch_request_desc, &fetch);
    feed_request(f, API_FETCH, 12, 99, &fetch);
    feed_produce(f, 0, 0);
    run(f);
    assert_int_equal(f->produce_count, 0);
    hang_up(f);
    check_produced_then_closed(f, 1);
}

/* A Produce that waits only for its acknowledgements does not keep a reset connection open. */
static void a_reset_closes_when_nothing_is_left_to_serve(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 0, -1);
    run(f);
    request_appended(f->produce[0]);
    hang_up(f);
    run(f);
    assert_true(f->script->closed);
    answer_produce(f, 0);
}

static void feed_long_poll(struct fixture *f, int32_t correlation_id)
{
    struct fetch_request fetch;

    codec_init(&fetch_request_desc, &fetch);
    feed_request(f, API_FETCH, 12, correlation_id, &fetch);
}

static void feed_waiting_request(struct fixture *f, int32_t correlation_id)
{
    struct delete_records_request q;

    codec_init(&delete_records_request_desc, &q);
    feed_request(f, API_DELETE_RECORDS, 2, correlation_id, &q);
}

static void answer_waiting_request(struct fixture *f)
{
    (void)request_response(f->waiting);
    request_send(f->waiting);
    run(f);
}

static void pass_seconds(struct fixture *f, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        test_env_advance_ms(&f->t, 1000);
        conn_check_idle(f->worker, env_now_ns(&f->t.env));
        (void)test_env_run(&f->t);
        run(f);
    }
}

static void mute_for_a_minute(struct fixture *f)
{
    conn_mute(f->script->stream.ctx, env_now_ns(&f->t.env) + ns_of_ms(60000));
}

/* C9 */
static void long_polls_are_answered_at_the_end_of_the_stream(void **state)
{
    struct fixture *f = *state;

    feed_long_poll(f, 7);
    feed_long_poll(f, 8);
    feed_produce(f, 0, 0);
    run(f);
    check_answers(f, NULL, 0);
    f->script->eof = true;
    check_produced_then_closed(f, 1);
    check_answers(f, (const uint32_t[]){7, 8}, 2);
}

/* C9 */
static void a_waiting_request_does_not_keep_an_ended_connection(void **state)
{
    struct fixture *f = *state;

    feed_waiting_request(f, 1);
    pass_seconds(f, 30);
    f->script->eof = true;
    run(f);
    pass_seconds(f, 3);
    assert_false(f->script->closed);
    pass_seconds(f, 1);

    bool closed = f->script->closed;

    answer_waiting_request(f);
    assert_true(closed);
}

/* C6, C9: the time counts only once every request has started and every Produce has appended. */
static void an_ended_connection_stays_for_unserved_requests(void **state)
{
    struct fixture *f = *state;

    feed_waiting_request(f, 1);
    feed_produce(f, 2, -1);
    f->script->eof = true;
    pass_seconds(f, 30);
    assert_false(f->script->closed);
    answer_waiting_request(f);
    pass_seconds(f, 30);
    assert_false(f->script->closed);
    request_appended(f->produce[0]);
    pass_seconds(f, 3);
    answer_produce(f, 0);
    check_answers(f, (const uint32_t[]){1, 2}, 2);
    assert_true(f->script->closed);
}

/* C9, with kernel TLS */
static void an_ended_connection_stays_while_its_stream_holds_output(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    feed(f, request, unknown_versions(request, 1));
    run(f);
    check_answers(f, (const uint32_t[]){1}, 1);
    f->script->holds_output = f->script->eof = true;
    f->script->send_room = 0;
    pass_seconds(f, 30);
    assert_false(f->script->closed);
    f->script->holds_output = false;
    f->script->send_room = SIZE_MAX;
    run(f);
    assert_true(f->script->closed);
}

/* C9 */
static void an_ended_connection_stays_for_a_slow_reader(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->send_room = 0;
    feed(f, request, unknown_versions(request, 1));
    f->script->eof = true;
    pass_seconds(f, 30);
    f->script->send_room = SIZE_MAX;
    run(f);
    check_answers(f, (const uint32_t[]){1}, 1);
}

/* The first request, a Produce with acks=0, mutes the connection. */
static void mute_after_produce(struct fixture *f)
{
    run(f);
    mute_for_a_minute(f);
    request_finish_silent(f->produce[0], false);
    run(f);
}

/* CQ */
static void a_muted_connection_closes_at_the_end_of_the_stream(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 0, 0);
    mute_after_produce(f);
    f->script->eof = true;
    run(f);
    assert_true(f->script->closed);
}

/* CQ */
static void a_muted_connection_with_only_fetches_closes_at_a_reset(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 0, 0);
    feed_long_poll(f, 1);
    mute_after_produce(f);
    assert_true(f->script->wanted & STREAM_READABLE); /* or a socket would report no reset */
    hang_up(f);
    run(f);
    assert_true(f->script->closed);
}

static void check_second_produce_waits_for_the_quota(struct fixture *f)
{
    pass_seconds(f, 59);
    assert_int_equal(f->produce_count, 1);
    pass_seconds(f, 1);
    assert_int_equal(f->produce_count, 2);
    request_finish_silent(f->produce[1], false);
    run(f);
    assert_true(f->script->closed);
}

/* C6, CQ: the second Produce is still in the socket. */
static void closing_does_not_avoid_a_quota(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 0, 0);
    mute_after_produce(f);
    feed_produce(f, 1, 0);
    f->script->eof = true;
    check_second_produce_waits_for_the_quota(f);
}

/* C6, CQ: the second Produce has been read. */
static void a_reset_does_not_avoid_a_quota(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 0, 0);
    feed_produce(f, 1, 0);
    mute_after_produce(f);
    f->script->eof = true;
    if (f->script->wanted != 0)
        hang_up(f);
    check_second_produce_waits_for_the_quota(f);
}

static void keep_line(void *ctx, const char *line, size_t size)
{
    memcpy(ctx, line, size);
    ((char *)ctx)[size] = '\0';
}

static void closes_and_logs(void **state, const void *bytes, size_t size, const char *expected)
{
    struct fixture *f = *state;
    struct logger logger;
    char line[4096] = "";

    logger_init(&logger, &f->t.env, LOG_WARN, false, keep_line, line);
    f->node.logger = &logger;
    closes_on(state, bytes, size);
    f->node.logger = NULL;
    if (strstr(line, expected) == NULL)
        fail_msg("logged: %s", line);
}

static void the_log_names_a_refused_version(void **state)
{
    closes_and_logs(state, "\0\0\0\x0e\0\1\0\2\0\0\0\1\0\4old\x1b", 18,
                    "Fetch v2 from client \"old\\x1b\": this broker supports versions 4 to ");
}

static void the_log_names_an_unknown_api(void **state)
{
    closes_and_logs(state, "\0\0\0\x0d\x03\xe7\0\2\0\0\0\1\0\3new", 17,
                    "API key 999 v2 from client \"new\"");
}

static void the_log_names_a_request_that_cannot_be_decoded(void **state)
{
    closes_and_logs(state, "\0\0\0\x0d\0\3\0\1\0\0\0\1\0\3bad", 17,
                    "Metadata v1 from client \"bad\": the request body");
}

static void the_log_names_the_size_of_a_request_that_is_too_long(void **state)
{
    closes_and_logs(state, "\0\x10\0\0", 4,
                    "1048576 bytes is longer than socket.request.max.bytes (100000)");
}

static uint8_t *put_count(uint8_t *p, uint32_t n)
{
    for (n++; n > 0x7f; n >>= 7)
        *p++ = (uint8_t)(n | 0x80);
    *p++ = (uint8_t)n;
    return p;
}

/* A request that takes all the memory that one may have leaves room for its answer. */
static void a_request_leaves_room_for_its_answer(void **state)
{
    static const uint8_t head[] = {0, 0, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0, /* Produce v9 */
                                   0, 0, 1, 0, 0, 0, 0};
    const size_t topics = 900000, topic_bytes = 3, partition_bytes = 6,
                 rest = (64u << 20) - sizeof(struct produce_request) -
                        topics * sizeof(struct produce_request_topic_produce_data),
                 partitions = rest / sizeof(struct produce_request_partition_produce_data);
    struct fixture *f = *state;
    struct iobuf *frame =
        iobuf_new(sizeof head + 6 + topics * topic_bytes + partitions * partition_bytes);
    uint8_t *p = iobuf_bytes(frame);
    struct refusal reason;
    struct request *r;

    memcpy(p, head, sizeof head);
    p = put_count(p + sizeof head, (uint32_t)topics);
    *p++ = 1; /* no name */
    p = put_count(p, (uint32_t)partitions);
    memset(p, 0, partitions * partition_bytes + 1);
    p += partitions * partition_bytes + 1;
    for (size_t t = 1; t < topics; t++, p += topic_bytes)
        memcpy(p, "\1\1", topic_bytes);
    *p++ = 0;
    frame->len = (size_t)(p - frame->ptr);
    r = dispatch_parse(NULL, f->worker, &f->listener, frame, &reason);
    assert_non_null(r);
    list_push_back(&f->worker->orphans, &r->node);
    dispatch_start(r);
    if (f->produce_count > 0)
        answer_produce(f, 0);
    assert_true(list_empty(&f->worker->orphans));
}

/* The peer ends its side: what it asked before is still answered, then it closes. */
static void end_of_stream_after_a_request(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    feed(f, request, unknown_versions(request, 1));
    f->script->eof = true;
    run(f);
    assert_int_equal(f->script->out_size, 20);
    assert_true(f->script->closed);
    assert_int_equal(counter_get(&f->worker->metrics.bad_requests), 0);
}

/* A peer that ends its side while it reads nothing is waited for, not spun for; once it reads, it
 * gets its answers and the connection closes. */
static void end_of_stream_with_a_full_socket(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->send_room = 0;
    feed(f, request, unknown_versions(request, 1));
    f->script->eof = true;
    run(f);
    assert_false(f->script->closed);
    f->script->send_room = SIZE_MAX;
    run(f);
    assert_int_equal(f->script->out_size, 20);
    assert_true(f->script->closed);
}

/* Nor is it spun for when its side ends within a request. */
static void end_of_stream_within_a_request(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    f->script->send_room = 0;
    feed(f, request, unknown_versions(request, 1));
    feed(f, request, REQUEST_BYTES - 1);
    f->script->eof = true;
    run(f);
    assert_false(f->script->closed);
    assert_false(f->script->wanted & STREAM_READABLE);
    f->script->send_room = SIZE_MAX;
    run(f);
    assert_int_equal(f->script->out_size, 20);
    assert_true(f->script->closed);
}

/* A request that begins and does not go on is given up after a minute; a silent connection only
 * after connections.max.idle.ms. */
static void stalled_frames_and_idle_connections_close(void **state)
{
    struct fixture *f = *state;

    test_env_advance_ms(&f->t, 59000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_false(f->script->closed);
    feed(f, "\x00\x00\x00\x0a\x00", 5);
    run(f);
    test_env_advance_ms(&f->t, 61000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_true(f->script->closed);
}

static void idle_connections_close(void **state)
{
    struct fixture *f = *state;

    test_env_advance_ms(&f->t, 599000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_false(f->script->closed);
    test_env_advance_ms(&f->t, 2000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_true(f->script->closed);
}

/* C7: the check leaves a dormant connection alone, and watches it again once it has sent bytes. */
static void a_dormant_connection_can_still_stall(void **state)
{
    struct fixture *f = *state;

    test_env_advance_ms(&f->t, 61000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_true(list_empty(&f->worker->conns));
    assert_false(f->script->closed);
    feed(f, "\x00\x00\x00\x0a\x00", 5);
    run(f);
    assert_true(list_empty(&f->worker->dormant));
    test_env_advance_ms(&f->t, 61000);
    conn_check_idle(f->worker, env_now_ns(&f->t.env));
    assert_true(f->script->closed);
}

static void a_connection_with_a_waiting_request_is_not_dormant(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, -1);
    run(f);
    for (int minute = 0; minute < 11; minute++) {
        test_env_advance_ms(&f->t, 61000);
        conn_check_idle(f->worker, env_now_ns(&f->t.env));
    }
    assert_false(f->script->closed);
    answer_produce(f, 0);
    check_answers(f, (const uint32_t[]){1}, 1);
}

/* P9: what a host does is news to the log once, whichever worker meets it. */
static void an_offence_is_news_once(void **state)
{
    struct fixture *f = *state;
    struct worker *other;
    struct errmsg why = {""};

    assert_int_equal(worker_new(&f->node, 1, &worker_options, &other, &why), ERR_NONE);
    assert_true(worker_first_offence(f->worker, "192.0.2.9", "no follower"));
    assert_false(worker_first_offence(other, "192.0.2.9", "no follower"));
    assert_true(worker_first_offence(other, "192.0.2.9", "max.connections"));
    assert_true(worker_first_offence(other, "192.0.2.8", "no follower"));
    loop_timer_stop(&other->tick);
    worker_free(other);

    /* Nor do many hosts fill the log, however often they come. */
    int told = 0;

    for (int i = 0; i < 4 * OFFENCES_REMEMBERED; i++) {
        char host[16];

        (void)snprintf(host, sizeof host, "h%d", i % (2 * OFFENCES_REMEMBERED));
        told += worker_first_offence(f->worker, host, "TLS");
    }
    assert_true(told <= OFFENCES_REMEMBERED);
}

/* ---- moves (CW) ---- */

/* Does what a review does. Until has_moved(), `former` is the destination. */
static struct conn *order_move(struct fixture *f)
{
    struct conn *c = conn_of_stream(&f->script->stream);
    struct errmsg why = {""};

    f->config.listeners[0] = f->listener;
    c->listener = &f->config.listeners[0];
    assert_int_equal(worker_new(&f->node, 1, &worker_options, &f->former, &why), ERR_NONE);
    c->movable.destination = f->former;
    conn_on_review(&c->movable, true);
    conn_flush_all(f->worker);
    return c;
}

static bool has_moved(struct fixture *f)
{
    struct worker *to = f->former;

    (void)test_env_run(&f->t);
    if (f->script->stream.loop != to->loop)
        return false;
    assert_int_equal(f->worker->conn_count, 0);
    assert_int_equal(counter_get(&to->metrics.connections_moved), 1);
    f->former = f->worker;
    f->worker = to;
    return true;
}

static void a_pipelining_producer_moves_between_two_requests(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, -1);
    feed_produce(f, 2, -1);
    run(f);
    request_appended(f->produce[0]);
    order_move(f);
    feed_produce(f, 3, -1);
    request_appended(f->produce[1]);
    run(f);
    answer_produce(f, 1);
    assert_false(has_moved(f));
    assert_int_equal(f->produce_count, 2);
    answer_produce(f, 0);
    assert_true(has_moved(f));
    run(f);
    assert_ptr_equal(f->produce[2]->worker, f->worker);
    answer_produce(f, 2);
    check_answers(f, (const uint32_t[]){1, 2, 3}, 3);
}

static void a_move_that_holds_up_a_request_is_given_up(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, -1);
    run(f);
    request_appended(f->produce[0]);

    struct conn *c = order_move(f);

    conn_on_review(&c->movable, false);
    assert_non_null(c->movable.destination); /* a long poll would wait like this */
    feed_produce(f, 2, -1);
    run(f);
    conn_on_review(&c->movable, false);
    conn_flush_all(f->worker);
    run(f);
    assert_int_equal(f->produce_count, 2);
    answer_produce(f, 0);
    answer_produce(f, 1);
    assert_false(has_moved(f));
    check_answers(f, (const uint32_t[]){1, 2}, 2);
}

static void a_move_waits_for_a_frame_and_for_unsent_responses(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    feed(f, request, unknown_versions(request, 1) - 1);
    run(f);
    order_move(f);
    assert_false(has_moved(f));
    f->script->send_room = 1;
    feed(f, request + REQUEST_BYTES - 1, 1);
    run(f);
    assert_false(has_moved(f));
    f->script->send_room = SIZE_MAX;
    run(f);
    assert_true(has_moved(f));
    check_answers(f, (const uint32_t[]){1}, 1);
}

static void a_mute_moves_with_its_connection(void **state)
{
    struct fixture *f = *state;
    uint8_t request[REQUEST_BYTES];

    conn_mute(conn_of_stream(&f->script->stream), after_ms(f->t.now_ns, 500));
    feed(f, request, unknown_versions(request, 1));
    run(f);
    order_move(f);
    assert_true(has_moved(f));
    test_env_advance_ms(&f->t, 499);
    run(f);
    check_answers(f, NULL, 0);
    test_env_advance_ms(&f->t, 1);
    run(f);
    check_answers(f, (const uint32_t[]){1}, 1);
}

/* C6 */
static void a_reset_ends_a_move_and_loses_no_request(void **state)
{
    struct fixture *f = *state;

    feed_produce(f, 1, 0);
    run(f);
    order_move(f);
    feed_produce(f, 2, 0);
    f->script->stream.on_event(&f->script->stream, STREAM_HANGUP);
    request_finish_silent(f->produce[0], false);
    assert_int_equal(f->produce_count, 2);
    request_finish_silent(f->produce[1], false);
    conn_flush_all(f->worker);
    assert_true(f->script->closed);
}

static void a_connection_that_arrives_at_a_closing_worker_is_closed(void **state)
{
    struct fixture *f = *state;

    order_move(f);
    assert_int_equal(f->worker->load.departures, 1);
    f->former->closing = true;
    assert_true(has_moved(f));
    assert_true(f->script->closed);
}

int main(void)
{
#define CASE(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(unknown_api_versions_is_answered_like_kafka),
        CASE(frames_arrive_in_pieces),
        CASE(large_frames_arrive_in_pieces),
        CASE(little_is_read_behind_a_produce_that_has_not_appended),
        CASE(a_large_frame_is_served_at_once),
        CASE(nothing_large_is_held_behind_one_that_waits),
        CASE(a_request_beyond_the_share_is_received),
        CASE(reading_goes_on_when_the_worker_holds_less),
        CASE(a_connection_that_ends_lets_the_next_one_finish),
        CASE(a_muted_connection_receives_nothing),
        CASE(a_peer_that_does_not_read_is_not_read),
        CASE(garbage_closes_after_the_answers),
        CASE(tls_hello_closes),
        CASE(too_long_a_request_closes),
        CASE(an_unknown_api_closes),
        CASE(a_version_that_is_not_offered_closes),
        CASE(bytes_behind_a_request_are_ignored),
        CASE(produce_requests_start_and_end_in_order),
        CASE(other_requests_wait_for_produce),
        CASE(failed_produce_without_acks_closes),
        CASE(nothing_starts_behind_an_appended_produce_that_fails),
        CASE(many_requests_take_several_turns),
        CASE(many_configs_take_several_turns),
        CASE(large_answers_are_made_one_by_one),
        CASE(a_cheap_large_answer_overtakes_expensive_ones),
        CASE(a_parked_request_ends_with_its_connection),
        CASE(a_peer_that_has_ended_does_not_stay),
        CASE(requests_that_arrived_are_served_after_a_reset),
        CASE(requests_that_arrived_are_served_after_a_failed_send),
        CASE(requests_that_arrived_are_served_after_back_pressure),
        CASE(a_starved_connection_is_read_after_a_reset),
        CASE(a_long_poll_does_not_delay_requests_after_a_reset),
        CASE(a_reset_closes_when_nothing_is_left_to_serve),
        CASE(long_polls_are_answered_at_the_end_of_the_stream),
        CASE(a_waiting_request_does_not_keep_an_ended_connection),
        CASE(an_ended_connection_stays_for_unserved_requests),
        CASE(an_ended_connection_stays_while_its_stream_holds_output),
        CASE(an_ended_connection_stays_for_a_slow_reader),
        CASE(a_muted_connection_closes_at_the_end_of_the_stream),
        CASE(a_muted_connection_with_only_fetches_closes_at_a_reset),
        CASE(closing_does_not_avoid_a_quota),
        CASE(a_reset_does_not_avoid_a_quota),
        CASE(the_log_names_a_refused_version),
        CASE(the_log_names_an_unknown_api),
        CASE(the_log_names_a_request_that_cannot_be_decoded),
        CASE(the_log_names_the_size_of_a_request_that_is_too_long),
        CASE(a_request_leaves_room_for_its_answer),
        CASE(end_of_stream_after_a_request),
        CASE(end_of_stream_with_a_full_socket),
        CASE(end_of_stream_within_a_request),
        CASE(stalled_frames_and_idle_connections_close),
        CASE(large_responses_wait_for_a_later_turn),
        CASE(a_large_frame_is_read_in_a_later_turn),
        CASE(a_slow_sender_is_closed_only_if_others_wait_for_its_memory),
        CASE(a_follower_does_not_wait_for_the_share_of_memory),
        CASE(idle_connections_close),
        CASE(a_dormant_connection_can_still_stall),
        CASE(a_connection_with_a_waiting_request_is_not_dormant),
        CASE(an_offence_is_news_once),
        CASE(a_pipelining_producer_moves_between_two_requests),
        CASE(a_move_that_holds_up_a_request_is_given_up),
        CASE(a_move_waits_for_a_frame_and_for_unsent_responses),
        CASE(a_mute_moves_with_its_connection),
        CASE(a_reset_ends_a_move_and_loses_no_request),
        CASE(a_connection_that_arrives_at_a_closing_worker_is_closed),
    };

    int failed = cmocka_run_group_tests(tests, NULL, NULL);

    worker_options.stream_batch_new = batch_new;
    return failed + cmocka_run_group_tests_name("with a batch", tests, NULL, NULL);
}
