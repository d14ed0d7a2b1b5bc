/* The invariants TT1 to TT4 of broker/tls/tls_stream.h, on sockets and a clock that the test moves.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "broker/tls/tls_kernel.h"
#include "broker/tls/tls_stream_internal.h"
#include "tests/support/c/test_env.h"

#define STORE       "tests/fuzz/corpus/key_store/pkcs8.pem"
#define PIPE_BYTES  5000
#define SOCKETS_MAX (4 * TLS_BEGUN_MAX + 2)

struct fake_socket {
    struct stream stream;
    struct fake_socket *peer;
    uint8_t in[PIPE_BYTES];
    size_t in_size;
    unsigned wanted;
    bool closed;
};

struct fixture {
    struct test_env t;
    struct loop *loop;
    struct tls_owner owner, for_nodes;
    struct tls_context *context;
    struct tls_handshakes *handshakes;
    struct fake_socket sockets[SOCKETS_MAX];
    int socket_count, admitted, failures;
    struct errmsg last_failure;
};

/* ---- sockets ---- */

static struct fake_socket *socket_of(struct stream *s)
{
    return CONTAINER_OF(s, struct fake_socket, stream);
}

static void socket_attach(struct stream *s)
{
    (void)s;
}

static void socket_want(struct stream *s, unsigned events)
{
    socket_of(s)->wanted = events;
}

static enum err socket_read(struct stream *stream, void *p, size_t size, size_t *n)
{
    struct fake_socket *s = socket_of(stream);

    *n = MIN(size, s->in_size);
    memcpy(p, s->in, *n);
    s->in_size -= *n;
    memmove(s->in, s->in + *n, s->in_size);
    return *n > 0 || s->peer->closed ? ERR_NONE : ERR_AGAIN;
}

static enum err socket_send(struct stream *stream, struct ioqueue *q)
{
    struct fake_socket *to = socket_of(stream)->peer;
    const struct ioslice *slice;

    while ((slice = ioqueue_at(q, 0)) != NULL && to->in_size < PIPE_BYTES) {
        size_t n = MIN(slice->len, PIPE_BYTES - to->in_size);

        memcpy(to->in + to->in_size, slice->buf->ptr + slice->offset, n);
        to->in_size += n;
        ioqueue_consume(q, n);
    }
    return q->bytes_total > 0 ? ERR_AGAIN : ERR_NONE;
}

static void socket_close(struct stream *s)
{
    socket_of(s)->closed = true;
}

static const struct stream_ops socket_ops = {.attach = socket_attach,
                                             .want = socket_want,
                                             .read = socket_read,
                                             .send = socket_send,
                                             .close = socket_close};

static struct fake_socket *socket_pair(struct fixture *f)
{
    struct fake_socket *s = &f->sockets[f->socket_count];

    f->socket_count += 2;
    s[0] = (struct fake_socket){.stream.ops = &socket_ops, .peer = &s[1]};
    s[1] = (struct fake_socket){.stream.ops = &socket_ops, .peer = &s[0]};
    return s;
}

/* Reports each socket's events once, without running any message. */
static void poll_sockets(struct fixture *f)
{
    for (struct fake_socket *s = f->sockets; s < f->sockets + f->socket_count; s++) {
        unsigned events = (s->in_size > 0 || s->peer->closed ? STREAM_READABLE : 0U) |
                          (s->peer->in_size < PIPE_BYTES ? STREAM_WRITABLE : 0U);

        if (!s->closed && (events & s->wanted) != 0)
            s->stream.on_event(&s->stream, events & s->wanted);
    }
}

static void run(struct fixture *f)
{
    for (int round = 0; round < 8; round++) {
        poll_sockets(f);
        (void)test_env_run(&f->t);
    }
}

/* ---- the owner ---- */

static struct fixture *fixture_of(struct tls_owner *o)
{
    return o->is_for_nodes ? CONTAINER_OF(o, struct fixture, for_nodes)
                           : CONTAINER_OF(o, struct fixture, owner);
}

static struct tls_handshakes *handshakes_of(struct tls_owner *o, struct loop *loop)
{
    (void)loop;
    return fixture_of(o)->handshakes;
}

static bool admit(struct tls_owner *o, struct stream *s, const char *user,
                  struct tls_failure *failure)
{
    (void)s;
    (void)failure;
    assert_string_equal(user, "CN=node");
    fixture_of(o)->admitted++;
    return true;
}

static void on_failure(struct tls_owner *o, const struct stream *s, const char *dialed_host,
                       const struct tls_failure *failure)
{
    struct fixture *f = fixture_of(o);

    (void)s;
    (void)dialed_host;
    f->failures++;
    f->last_failure = failure->why;
}

static struct str value_of(void *ctx, const char *key)
{
    static const char *const values[][2] = {{"ssl.keystore.location", STORE},
                                            {"ssl.truststore.location", STORE},
                                            {"ssl.key.password", "secret"},
                                            {"ssl.client.auth", "required"},
                                            {"ssl.endpoint.identification.algorithm", "https"}};

    (void)ctx;
    for (size_t i = 0; i < ARRAY_COUNT(values); i++)
        if (strcmp(key, values[i][0]) == 0)
            return str_from(values[i][1]);
    return STR_NULL;
}

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct tls_settings s;
    struct errmsg why;

    test_env_init(&f->t);
    f->loop = test_env_loop(&f->t);
    f->handshakes = tls_handshakes_new(f->loop, test_env_loop(&f->t), test_env_loop(&f->t));
    f->owner = (struct tls_owner){
        .handshakes_of = handshakes_of, .admit = admit, .on_failure = on_failure};
    f->for_nodes = f->owner;
    f->for_nodes.is_for_nodes = true;
    tls_settings_init(&s, value_of, NULL);
    assert_int_equal(tls_settings_read_files(&s, &why), ERR_NONE);
    assert_int_equal(tls_context_new(&s, &f->context, &why), ERR_NONE);
    tls_settings_deinit(&s);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    (void)test_env_run(&f->t);
    assert_int_equal(f->context->references, 1); /* every stream was freed */
    tls_context_unref(f->context);
    test_env_deinit(&f->t);
    tls_handshakes_free(f->handshakes);
    free(f);
    return 0;
}

/* Collects the events in *ctx, and asks for no more. */
static void on_event(struct stream *s, unsigned events)
{
    if (s->ctx != NULL)
        *(unsigned *)s->ctx |= events;
    stream_want(s, 0);
}

static struct stream *secure(struct fixture *f, struct fake_socket *socket, const char *dialed_host,
                             unsigned *events)
{
    struct stream *s =
        tls_stream_new(&f->owner, tls_context_ref(f->context), &socket->stream, dialed_host);

    stream_attach(s, f->loop, on_event, events);
    return s;
}

struct connection {
    struct stream *client, *server;
    unsigned server_events;
};

static void dial(struct fixture *f, struct connection *c, const char *host)
{
    struct fake_socket *s = socket_pair(f);

    *c = (struct connection){0};
    c->client = secure(f, &s[0], host, NULL);
    c->server = secure(f, &s[1], NULL, &c->server_events);
}

static void hang_up(struct connection *c)
{
    stream_close(c->client);
    stream_close(c->server);
}

/* ---- tests ---- */

/* TT2 */
static void closing_after_the_queue_has_emptied_loses_nothing(void **state)
{
    enum { SIZE = 300001 };
    struct fixture *f = *state;
    uint8_t *sent = xmalloc(SIZE), *received = xmalloc(SIZE + 1);
    struct connection c;
    struct ioqueue q;
    size_t have = 0, n = 0;
    enum err e;

    env_random(&f->t.env, sent, SIZE);
    ioqueue_init(&q);
    ioqueue_push_copy(&q, sent, 7);
    ioqueue_push_copy(&q, sent + 7, SIZE - 7);
    dial(f, &c, "node");
    assert_int_equal(stream_send(c.server, &q), ERR_AGAIN);
    run(f);
    while (stream_send(c.server, &q) == ERR_AGAIN)
        while (stream_read(c.client, received + have, SIZE - have, &n) == ERR_NONE)
            have += n;
    assert_int_equal(q.bytes_total, 0);
    stream_close(c.server);
    while ((e = stream_read(c.client, received + have, SIZE + 1 - have, &n)) == ERR_NONE && n > 0)
        have += n;
    assert_int_equal(e, ERR_NONE);
    assert_int_equal(have, SIZE);
    assert_memory_equal(received, sent, SIZE);
    stream_close(c.client);
    ioqueue_deinit(&q);
    free(sent);
    free(received);
}

static void input_that_openssl_holds_is_reported_as_readable(void **state)
{
    struct fixture *f = *state;
    struct connection c;
    struct ioqueue q;
    char byte;
    size_t n;

    dial(f, &c, "node");
    run(f);
    ioqueue_init(&q);
    ioqueue_push_copy(&q, "ab", 2);
    assert_int_equal(stream_send(c.client, &q), ERR_NONE);
    for (int left = 1; left >= 0; left--) {
        assert_int_equal(stream_read(c.server, &byte, 1, &n), ERR_NONE);
        c.server_events = 0;
        stream_want(c.server, STREAM_READABLE);
        run(f);
        assert_int_equal(c.server_events, left > 0 ? STREAM_READABLE : 0);
    }
    ioqueue_deinit(&q);
    hang_up(&c);
}

static struct tls_stream *tls_of(struct stream *s)
{
    return CONTAINER_OF(s, struct tls_stream, stream);
}

enum { TRANSFER_BYTES = 3 * TLS_BATCH_BYTES + 1, SHORT_SENDS = 40, SHORT_SEND_BYTES = 50 };

struct transfer {
    struct connection c;
    struct ioqueue q;
    uint8_t sent[TRANSFER_BYTES], received[TRANSFER_BYTES];
    size_t have;
};

/* Short records come first, so that one read of the socket takes several. The rest is in many
 * slices, so that it is gathered in the buffer. */
static void begin_transfer(struct fixture *f, struct transfer *t)
{
    env_random(&f->t.env, t->sent, TRANSFER_BYTES);
    ioqueue_init(&t->q);
    for (size_t i = 0, at = 0, n; at < TRANSFER_BYTES; i++, at += n) {
        n = MIN(i < SHORT_SENDS ? SHORT_SEND_BYTES : 5000, TRANSFER_BYTES - at);
        ioqueue_push_copy(&t->q, t->sent + at, n);
        if (i < SHORT_SENDS)
            assert_int_equal(stream_send(t->c.server, &t->q), ERR_NONE);
    }
}

static void continue_transfer(struct transfer *t)
{
    size_t size = MIN(TRANSFER_BYTES - t->have, 777), n;

    assert_int_not_equal(stream_send(t->c.server, &t->q), ERR_CLOSED);
    assert_int_not_equal(stream_read(t->c.client, t->received + t->have, size, &n), ERR_CLOSED);
    t->have += n;
    assert_in_range(tls_of(t->c.server)->out.bytes_total, 0, 2 * TLS_BATCH_BYTES);
}

static size_t pad_long_records(SSL *ssl, int type, size_t size, void *ctx)
{
    (void)ssl;
    (void)ctx;
    return type == SSL3_RT_APPLICATION_DATA && size > SHORT_SEND_BYTES + 1 ? TLS_RECORD_BYTES : 0;
}

static struct stream *stay_the_same(struct stream *s)
{
    return s;
}

/* TT3. The second sender pads its records, so that their ciphertext outgrows the buffer's headroom.
 * The third has moved to a loop without a buffer. */
static void streams_that_take_turns_keep_their_own_bytes(void **state)
{
    enum { COUNT = 3 };
    struct fixture *f = *state;
    struct transfer *all = xcalloc(COUNT, sizeof *all);

    for (int i = 0; i < COUNT; i++) {
        SSL_CTX_set_record_padding_callback(f->context->ssl, i == 1 ? pad_long_records : NULL);
        assert_int_equal(SSL_CTX_set_max_send_fragment(f->context->ssl, i == 1 ? 4000 : 16384), 1);
        dial(f, &all[i].c, "node");
        run(f);
    }
    tls_stream_mark_node(all[2].c.server);
    assert_true(tls_stream_detach(all[2].c.server, stay_the_same));
    tls_of(all[2].c.server)->inner->loop = NULL;
    stream_attach(all[2].c.server, test_env_loop(&f->t), on_event, NULL);
    for (int i = 0; i < COUNT; i++)
        begin_transfer(f, &all[i]);
    for (int turn = 0; turn < TRANSFER_BYTES / 100; turn++) {
        continue_transfer(&all[turn % COUNT]);
        assert_int_equal(f->handshakes->buffer->refs, 1);
    }
    for (struct transfer *t = all; t < all + COUNT; t++) {
        assert_int_equal(t->have, TRANSFER_BYTES);
        assert_memory_equal(t->received, t->sent, TRANSFER_BYTES);
        assert_null(tls_of(t->c.client)->in);
        assert_int_equal(tls_of(t->c.server)->out.count, 0);
        ioqueue_deinit(&t->q);
        hang_up(&t->c);
    }
    free(all);
}

struct cold_file {
    struct file file;
    struct iobuf range;
    bool loaded;
};

static bool cold_resident(struct file *file, uint64_t offset, size_t size)
{
    (void)offset;
    (void)size;
    return CONTAINER_OF(file, struct cold_file, file)->loaded;
}

static enum err cold_load(struct file *file, uint64_t offset, size_t size)
{
    (void)offset;
    (void)size;
    CONTAINER_OF(file, struct cold_file, file)->loaded = true;
    return ERR_NONE;
}

static enum err cold_read(struct file *file, uint64_t offset, void *p, size_t size, size_t *n)
{
    assert_true(cold_resident(file, offset, size));
    memset(p, 'x', size);
    *n = size;
    return ERR_NONE;
}

/* TT1 */
static void a_cold_range_is_loaded_on_another_loop(void **state)
{
    static const struct file_ops ops = {
        .resident = cold_resident, .load = cold_load, .read = cold_read};
    struct fixture *f = *state;
    struct cold_file cold = {.file.ops = &ops,
                             .range = {.refs = 1, .len = 100, .file = &cold.file}};
    struct connection c;
    struct ioqueue q;
    char received[200];
    size_t n;

    dial(f, &c, "node");
    run(f);
    ioqueue_init(&q);
    ioqueue_push_copy(&q, "head", 4);
    ioqueue_push(&q, iobuf_ref(&cold.range), 0, 100);
    assert_int_equal(stream_send(c.server, &q), ERR_AGAIN);
    stream_want(c.server, STREAM_WRITABLE);
    poll_sockets(f);
    assert_false(cold.loaded);
    assert_int_equal(c.server_events, 0);
    run(f);
    assert_int_equal(c.server_events, STREAM_WRITABLE);
    assert_int_equal(stream_send(c.server, &q), ERR_NONE);
    assert_int_equal(stream_read(c.client, received, sizeof received, &n), ERR_NONE);
    assert_int_equal(n, 104);
    assert_memory_equal(received, "headxxxx", 8);
    assert_int_equal(cold.range.refs, 1);
    ioqueue_deinit(&q);
    hang_up(&c);
}

/* A mapped page beyond the file's end raises SIGBUS, as one of a failed disk does. */
static void a_failed_mapping_ends_only_its_connection(void **state)
{
    enum { STEP = 1 << 20 };
    struct fixture *f = *state;
    struct connection c;
    struct ioqueue q;
    struct errmsg why;
    struct file *file;
    struct iobuf *view;
    char path[512];

    assert_int_equal(
        file_open(&f->t.env, test_env_path(&f->t, path, "log"), FILE_CREATE, &file, &why),
        ERR_NONE);
    assert_int_equal(file_write(file, 0, "small", 5, &why), ERR_NONE);
    assert_int_equal(file_ready(file, STEP, &why), ERR_NONE);
    assert_int_equal(file_write(file, 5, "batch", 5, &why), ERR_NONE);
    assert_int_equal(file_view(file, 5, 5, &view), ERR_NONE);
    assert_non_null(view->ptr);
    assert_int_equal(truncate(path, 0), 0);
    dial(f, &c, "node");
    run(f);
    ioqueue_init(&q);
    ioqueue_push(&q, view, 0, 5);
    assert_int_equal(stream_send(c.server, &q), ERR_CLOSED);
    ioqueue_deinit(&q);
    file_unref(file);
    hang_up(&c);
}

static void a_certificate_for_another_host_is_refused(void **state)
{
    struct fixture *f = *state;
    struct connection c;

    dial(f, &c, "other");
    stream_want(c.server, STREAM_READABLE);
    run(f);
    assert_int_equal(f->admitted, 0);
    assert_int_equal(f->failures, 2);
    assert_int_equal(c.server_events, STREAM_HANGUP);
    hang_up(&c);
}

static void a_stream_may_be_closed_during_a_step(void **state)
{
    struct fixture *f = *state;
    struct connection c;

    dial(f, &c, "node");
    hang_up(&c);
    run(f);
    assert_int_equal(f->failures, 0);
}

/* TT8 */
static void the_kernel_gets_tls_1_3_only_if_keys_can_be_updated(void **state)
{
    static const char old[] = "TlsCurrTxSw\t0\n", new[] = "TlsCurrTxSw\t0\nTlsTxRekeyOk\t0\n";

    (void)state;
    assert_int_equal(tls_kernel_version_max(NULL, 0x30500000), 0);
    assert_int_equal(tls_kernel_version_max(old, 0x30500000), TLS1_2_VERSION);
    assert_int_equal(tls_kernel_version_max(new, 0x30000130), TLS1_2_VERSION);
    assert_int_equal(tls_kernel_version_max(new, 0x30500000), TLS1_3_VERSION);
}

/* These sockets have no descriptor, so they take neither the handshake nor a key. */
static void libssl_encrypts_if_the_socket_refuses(void **state)
{
    struct fixture *f = *state;
    struct connection c;
    struct ioqueue q;
    char received[8];
    size_t n;

    f->owner.kernel_version_max = TLS1_3_VERSION;
    dial(f, &c, "node");
    run(f);
    ioqueue_init(&q);
    ioqueue_push_copy(&q, "text", 4);
    assert_int_equal(stream_send(c.server, &q), ERR_NONE);
    assert_int_equal(stream_read(c.client, received, sizeof received, &n), ERR_NONE);
    assert_int_equal(n, 4);
    assert_memory_equal(received, "text", 4);
    assert_int_equal(f->owner.kernel_streams, 0);
    ioqueue_deinit(&q);
    hang_up(&c);
}

static void a_socket_stays_open_for_a_step_that_may_use_it(void **state)
{
    struct fixture *f = *state;
    struct connection c;

    f->owner.kernel_version_max = TLS1_3_VERSION;
    dial(f, &c, "node");
    (void)test_env_run(&f->t); /* the client sends its hello */
    poll_sockets(f);
    assert_true(tls_of(c.server)->is_away);
    hang_up(&c);
    assert_false(f->sockets[1].closed);
    (void)test_env_run(&f->t);
    assert_true(f->sockets[1].closed);
}

/* TT4 */
static void stalled_handshakes_give_way_and_time_out(void **state)
{
    struct fixture *f = *state;
    struct stream *stalled[TLS_BEGUN_MAX];
    struct connection c;

    for (int i = 0; i < TLS_BEGUN_MAX; i++) {
        struct fake_socket *s = socket_pair(f);

        s->in[s->in_size++] = SSL3_RT_HANDSHAKE;
        stalled[i] = secure(f, s, NULL, NULL);
    }
    run(f);
    dial(f, &c, "node");
    run(f);
    assert_int_equal(f->admitted + f->failures, 0);
    test_env_advance_ms(&f->t, TLS_GRACE_NS / 1000000);
    run(f);
    assert_int_equal(f->admitted, 1);
    assert_int_equal(f->failures, 1);
    test_env_advance_ms(&f->t, TLS_HANDSHAKE_NS / 1000000);
    assert_int_equal(f->failures, TLS_BEGUN_MAX);
    assert_non_null(strstr(f->last_failure.text, "within 10 s"));
    for (int i = 0; i < TLS_BEGUN_MAX; i++)
        stream_close(stalled[i]);
    hang_up(&c);
}

/* The flood arrives after the follower, so the newest-first order alone would serve it last. */
static void a_handshake_on_a_listener_for_nodes_goes_before_a_flood(void **state)
{
    struct fixture *f = *state;
    struct stream *flood[2 * TLS_BEGUN_MAX];
    struct fake_socket *follower = socket_pair(f);
    struct stream *client = secure(f, &follower[0], "node", NULL);

    (void)test_env_run(&f->t); /* the client sends its hello */

    struct stream *server =
        tls_stream_new(&f->for_nodes, tls_context_ref(f->context), &follower[1].stream, NULL);

    for (size_t i = 0; i < ARRAY_COUNT(flood); i++) {
        struct fake_socket *s = socket_pair(f);

        s->in[s->in_size++] = SSL3_RT_HANDSHAKE;
        flood[i] = secure(f, s, NULL, NULL);
        if (i == TLS_BEGUN_MAX / 2) { /* the helper is busy by now */
            poll_sockets(f);
            stream_attach(server, f->loop, on_event, NULL);
        }
    }
    run(f);
    assert_int_equal(f->admitted, 1);
    for (size_t i = 0; i < ARRAY_COUNT(flood); i++)
        stream_close(flood[i]);
    stream_close(client);
    stream_close(server);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(closing_after_the_queue_has_emptied_loses_nothing),
        CASE(input_that_openssl_holds_is_reported_as_readable),
        CASE(streams_that_take_turns_keep_their_own_bytes),
        CASE(a_cold_range_is_loaded_on_another_loop),
        CASE(a_failed_mapping_ends_only_its_connection),
        CASE(a_certificate_for_another_host_is_refused),
        CASE(a_stream_may_be_closed_during_a_step),
        CASE(the_kernel_gets_tls_1_3_only_if_keys_can_be_updated),
        CASE(libssl_encrypts_if_the_socket_refuses),
        CASE(a_socket_stays_open_for_a_step_that_may_use_it),
        CASE(stalled_handshakes_give_way_and_time_out),
        CASE(a_handshake_on_a_listener_for_nodes_goes_before_a_flood),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
