#include "broker/tls/tls_stream_internal.h"

#include <openssl/err.h>
#include <stdlib.h>

#include "broker/os/env_uv.h"
#include "broker/tls/tls_kernel.h"
#include "storage/format/loans.h"
#include "storage/os/disk_posix.h"

/* How much more than its caller asks for a read may take from the socket. */
#define READ_AHEAD_BYTES ((size_t)2 * SSL3_RT_MAX_PACKET_SIZE)
/* One call's share of the loop. */
#define SEND_BYTES_PER_CALL ((size_t)2 << 20)
/* Ciphertext that waits. Only a peer that provokes alerts and does not read them can reach it. */
#define OUT_BYTES_MAX  ((size_t)512 * 1024)
#define LOAD_BYTES_MAX ((size_t)1 << 20)

static struct tls_stream *tls_of(const struct stream *s)
{
    return CONTAINER_OF((struct stream *)s, struct tls_stream, stream);
}

/* ---- the loop's buffer ---- */

/* TT3. A node's stream may have moved to a loop that has no buffer. */
static void borrow_buffer(struct tls_stream *t, size_t size)
{
    t->buffer = t->handshakes->loop == t->stream.loop ? iobuf_ref(t->handshakes->buffer)
                                                      : iobuf_new(MIN(size, TLS_BUFFER_BYTES));
}

static uint8_t *buffer_bytes(const struct tls_stream *t)
{
    return (uint8_t *)(t->buffer + 1);
}

/* Copies the ciphertext that OpenSSL or the socket has not taken, and gives the buffer back. */
static void return_buffer(struct tls_stream *t)
{
    const struct ioslice *unsent = ioqueue_at(&t->out, 0);

    if (t->in == buffer_bytes(t)) {
        t->in_size -= t->in_used;
        t->in = memcpy(xmalloc(t->in_size), t->in + t->in_used, t->in_size);
        t->in_used = 0;
    }
    if (unsent != NULL && unsent->buf == t->buffer) {
        struct ioqueue own;

        ioqueue_init(&own);
        ioqueue_push_copy(&own, buffer_bytes(t) + unsent->offset, unsent->len);
        ioqueue_consume(&t->out, unsent->len);
        ioqueue_splice(&own, &t->out);
        ioqueue_deinit(&t->out);
        t->out = own;
    }
    iobuf_unref(t->buffer);
    t->buffer = NULL;
}

/* ---- OpenSSL's end of the socket ---- */

static size_t take_buffered(struct tls_stream *t, void *p, size_t size)
{
    size_t n = MIN(size, t->in_size - t->in_used);

    memcpy(p, t->in + t->in_used, n);
    t->in_used += n;
    if (t->in_used == t->in_size) {
        if (t->buffer == NULL || t->in != buffer_bytes(t))
            free(t->in);
        t->in = NULL;
        t->in_size = t->in_used = 0;
    }
    return n;
}

/* OpenSSL's own read-ahead is off, because it moves all that it holds to the front of its buffer
 * after each record. With SSL_OP_ENABLE_KTLS, OpenSSL 3.5 could also lose those bytes at a key
 * update. */
static enum err read_ahead(struct tls_stream *t)
{
    if (t->read_budget == 0)
        return ERR_AGAIN;

    size_t size = MIN(t->read_budget, t->buffer->len), n = 0;
    enum err e = stream_read(t->inner, buffer_bytes(t), size, &n);

    /* After a short read, the socket is empty. */
    t->read_budget = n < size ? 0 : t->read_budget - n;
    t->in = n > 0 ? buffer_bytes(t) : NULL;
    t->in_size = n;
    return e;
}

static int bio_read(BIO *bio, char *p, size_t size, size_t *n)
{
    struct tls_stream *t = BIO_get_data(bio);
    enum err e = t->in == NULL ? read_ahead(t) : ERR_NONE;

    BIO_clear_retry_flags(bio);
    *n = t->in != NULL ? take_buffered(t, p, size) : 0;
    if (e == ERR_AGAIN)
        BIO_set_retry_read(bio);
    else if (*n == 0)
        t->socket_ended = true;
    return *n > 0;
}

/* Moves the ciphertext in the buffer to `out`. Whatever OpenSSL writes later goes behind it. */
static void queue_collected(struct tls_stream *t)
{
    if (t->collected_bytes > 0)
        ioqueue_push(&t->out, iobuf_ref(t->buffer), 0, t->collected_bytes);
    t->collected_bytes = t->collected_bytes_max = 0;
}

static int bio_write(BIO *bio, const char *p, size_t size, size_t *n)
{
    struct tls_stream *t = BIO_get_data(bio);

    if (t->kernel != NULL) {
        BIO_clear_retry_flags(bio);
        if (!tls_kernel_write(t, p, size)) {
            BIO_set_retry_write(bio);
            return 0;
        }
    } else if (t->collected_bytes + size < t->collected_bytes_max) {
        memcpy(buffer_bytes(t) + t->collected_bytes, p, size);
        t->collected_bytes += size;
    } else if (t->out.bytes_total <= OUT_BYTES_MAX) {
        queue_collected(t);
        ioqueue_push_copy(&t->out, p, size);
    } else {
        return 0;
    }
    *n = size;
    return 1;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    struct tls_stream *t = BIO_get_data(bio);

    if (command == BIO_CTRL_FLUSH || command == BIO_CTRL_EOF)
        return command == BIO_CTRL_FLUSH || t->socket_ended;
    if (command == TLS_KERNEL_SET_KEY)
        return tls_kernel_set_key(t, number != 0, pointer);
    return t->kernel != NULL ? BIO_ctrl(t->kernel, command, number, pointer) : 0;
}

BIO_METHOD *tls_bio_method_new(void)
{
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "stream");

    CHECK(method != NULL && BIO_meth_set_read_ex(method, bio_read) == 1 &&
          BIO_meth_set_write_ex(method, bio_write) == 1 &&
          BIO_meth_set_ctrl(method, bio_control) == 1);
    return method;
}

void tls_stream_begin(struct tls_stream *t)
{
    BIO *bio = BIO_new(t->handshakes->bio_method);

    CHECK(bio != NULL);
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    t->ssl = tls_context_open(t->context, t->dialed_host, &t->failure);
    SSL_set_bio(t->ssl, bio, bio);
    if (t->kernel_version_max != 0)
        SSL_set_options(t->ssl, SSL_OP_ENABLE_KTLS);
}

enum err tls_stream_flush(struct tls_stream *t)
{
    return t->out.bytes_total > 0 ? stream_send(t->inner, &t->out) : ERR_NONE;
}

/* ---- lifetime ---- */

static void drop_buffers(struct tls_stream *t)
{
    SSL_free(t->ssl);
    t->ssl = NULL;
    tls_kernel_end(t);
    free(t->in);
    t->in = NULL;
    ioqueue_consume(&t->out, t->out.bytes_total);
}

/* A closed stream lives on until its messages have run. Returns whether it was closed. */
static bool reap(struct tls_stream *t)
{
    if (t->inner != NULL)
        return false;
    if (t->is_away || t->notice_is_posted)
        return true;
    if (t->closing != NULL)
        stream_close(t->closing);
    drop_buffers(t);
    ioqueue_deinit(&t->out);
    tls_context_unref(t->context);
    free(t->user);
    free(t->dialed_host);
    free(t);
    return true;
}

void tls_stream_send_away(struct tls_stream *t, struct loop *helper,
                          void (*errand)(struct message *m))
{
    t->is_away = true;
    t->errand.run = errand;
    loop_post(helper, &t->errand);
}

void tls_stream_return(struct tls_stream *t, void (*then)(struct message *m))
{
    t->errand.run = then;
    loop_post(t->stream.loop, &t->errand);
}

bool tls_stream_is_back(struct tls_stream *t)
{
    t->is_away = false;
    return !reap(t);
}

/* ---- events ---- */

/* The events that are due although the socket does not report them. */
static unsigned own_events(const struct tls_stream *t)
{
    if (t->state == TLS_FAILED)
        return t->wanted != 0 ? STREAM_HANGUP : 0;
    return t->has_input && !t->is_updating_key ? t->wanted & STREAM_READABLE : 0;
}

static void update_interest(struct tls_stream *t)
{
    if (t->state == TLS_HANDSHAKING)
        return;

    unsigned events = t->is_away ? t->wanted & ~(unsigned)STREAM_WRITABLE : t->wanted;

    if (t->out.bytes_total > 0 && t->wanted != 0)
        events |= STREAM_WRITABLE;
    if (t->is_updating_key) /* libssl reads nothing until that message is in the socket */
        events &= ~(unsigned)STREAM_READABLE;
    stream_want(t->inner, t->state == TLS_FAILED ? 0 : events);
    if (own_events(t) != 0 && !t->notice_is_posted) {
        t->notice_is_posted = true;
        loop_post(t->stream.loop, &t->notice);
    }
}

/* The callee may close the stream, so nothing can follow the call. */
static void deliver(struct tls_stream *t, unsigned events)
{
    update_interest(t);
    if (events != 0)
        t->stream.on_event(&t->stream, events);
}

static void on_notice(struct message *m)
{
    struct tls_stream *t = CONTAINER_OF(m, struct tls_stream, notice);

    t->notice_is_posted = false;
    if (!reap(t))
        deliver(t, own_events(t));
}

static void on_socket_event(struct stream *inner, unsigned events)
{
    struct tls_stream *t = inner->ctx;

    if (t->state == TLS_HANDSHAKING) {
        tls_handshake_on_event(t, events);
        return;
    }
    if ((events & STREAM_WRITABLE) && tls_stream_flush(t) == ERR_CLOSED) {
        ioqueue_consume(&t->out, t->out.bytes_total);
        t->sealed_bytes = 0;
        events |= STREAM_HANGUP;
    }
    deliver(t, events & (t->wanted | STREAM_HANGUP));
}

void tls_stream_enter(struct tls_stream *t, enum tls_state state)
{
    t->state = state;
    t->has_input = t->in != NULL;
    (void)tls_stream_flush(t); /* the last flight, or an alert */
    if (state == TLS_OPEN) {
        (void)SSL_free_buffers(t->ssl); /* TT3 */
    } else if (state == TLS_FAILED) {
        drop_buffers(t);
        if (t->failure.kind != NULL)
            t->owner->on_failure(t->owner, &t->stream, t->dialed_host, &t->failure);
    }
    update_interest(t);
}

/* ---- reading ---- */

/* Returns ERR_NONE if the peer has ended its side in good order. */
static enum err why_read_stopped(struct tls_stream *t)
{
    int error = SSL_get_error(t->ssl, 0);

    if (error == SSL_ERROR_WANT_READ)
        return ERR_AGAIN;
    if (error == SSL_ERROR_ZERO_RETURN)
        return ERR_NONE;
    if (error == SSL_ERROR_SSL)
        tls_explain_failure(t->ssl, &t->failure);
    ERR_clear_error();
    tls_stream_enter(t, TLS_FAILED);
    return ERR_CLOSED;
}

/* Returns false if OpenSSL has stopped. */
static bool decrypt(struct tls_stream *t, uint8_t *p, size_t size, size_t *n_read)
{
    size_t n = 0;

    if (ERR_peek_error() != 0) /* SSL_get_error() would see what other code has left */
        ERR_clear_error();
    while (SSL_read_ex(t->ssl, p + *n_read, size - *n_read, &n) == 1) {
        *n_read += n;
        t->has_input = t->in != NULL || SSL_has_pending(t->ssl) == 1;
        /* Without input, OpenSSL would only allocate a buffer and free it again. */
        if (*n_read == size || (!t->has_input && t->read_budget == 0))
            return true;
    }
    return false;
}

static enum err read_records(struct tls_stream *t, uint8_t *p, size_t size, size_t *n_read)
{
    size_t most = size + READ_AHEAD_BYTES;

    if (size == 0)
        return ERR_NONE;
    borrow_buffer(t, most);
    t->read_budget = most - MIN(most, t->in_size - t->in_used);

    bool may_go_on = decrypt(t, p, size, n_read);

    t->read_budget = 0;
    return_buffer(t);
    if (may_go_on)
        return ERR_NONE;

    enum err e = why_read_stopped(t);

    t->has_input = e == ERR_NONE; /* the end is reported by the next read */
    return *n_read > 0 ? ERR_NONE : e;
}

static enum err tls_read(struct stream *s, void *p, size_t size, size_t *n_read)
{
    struct tls_stream *t = tls_of(s);

    *n_read = 0;
    if (t->state == TLS_HANDSHAKING || t->state == TLS_FAILED)
        return t->state == TLS_FAILED ? ERR_CLOSED : ERR_AGAIN;
    if (t->state == TLS_PASSING_THROUGH && t->in == NULL)
        return stream_read(t->inner, p, size, n_read);
    if (t->state == TLS_PASSING_THROUGH) {
        *n_read = take_buffered(t, p, size);
        t->has_input = t->in != NULL;
        return ERR_NONE;
    }

    enum err e = t->is_updating_key ? tls_kernel_update_key(t) : ERR_NONE;

    if (e == ERR_NONE)
        e = read_records(t, p, size, n_read);
    update_interest(t);
    return e;
}

/* ---- sending ---- */

static void on_loaded(struct message *m)
{
    struct tls_stream *t = CONTAINER_OF(m, struct tls_stream, errand);

    iobuf_unref(t->cold.buf);
    if (!tls_stream_is_back(t))
        return;
    t->was_loaded = true;
    update_interest(t);
}

/* On a helper loop. */
static void load(struct message *m)
{
    struct tls_stream *t = CONTAINER_OF(m, struct tls_stream, errand);

    loans_load(t->cold.buf, t->cold.buf->file_offset + t->cold.offset, t->cold.len);
    tls_stream_return(t, on_loaded);
}

/* Copies the first `size` bytes of a slice. Returns ERR_AGAIN if they are not in memory (TT1). */
static enum err copy_slice(struct tls_stream *t, const struct ioslice *slice, uint8_t *to,
                           size_t size)
{
    const struct iobuf *b = slice->buf;
    size_t n = 0;

    if (b->ptr != NULL)
        return disk_posix_copy(to, b->ptr + slice->offset, size) ? ERR_NONE : ERR_CLOSED;
    if (loans_state(b) == LOAN_DAMAGED)
        return ERR_CLOSED;
    if (loans_state(b) == LOAN_UNCHECKED ||
        (!t->was_loaded && !file_resident(b->file, b->file_offset + slice->offset, size))) {
        t->cold =
            (struct ioslice){iobuf_ref(slice->buf), slice->offset, MIN(slice->len, LOAD_BYTES_MAX)};
        tls_stream_send_away(t, t->handshakes->disk, load);
        return ERR_AGAIN;
    }
    t->was_loaded = false;
    return file_read(b->file, b->file_offset + slice->offset, to, size, &n) == ERR_NONE && n == size
               ? ERR_NONE
               : ERR_CLOSED;
}

/* The plaintext may lie in the buffer, behind its headroom. The ciphertext then overwrites only
 * records that OpenSSL has finished with. */
static enum err encrypt(struct tls_stream *t, const uint8_t *plain, size_t size)
{
    enum err e = ERR_NONE;

    for (size_t n = 0; e == ERR_NONE && t->sealed_bytes < size; t->sealed_bytes += n) {
        if (t->out.bytes_total == 0)
            t->collected_bytes_max = TLS_HEADROOM_BYTES + t->sealed_bytes;
        if (SSL_write_ex(t->ssl, plain + t->sealed_bytes,
                         MIN(size - t->sealed_bytes, TLS_RECORD_BYTES), &n) != 1) {
            ERR_clear_error();
            e = ERR_CLOSED;
        }
    }
    queue_collected(t);
    return e;
}

/* Encrypts up to TLS_BATCH_BYTES from the front of `q`. Small slices share a record. */
static enum err seal(struct tls_stream *t, const struct ioqueue *q)
{
    const struct ioslice *slice = ioqueue_at(q, 0);
    size_t most = MIN(q->bytes_total, TLS_BATCH_BYTES), size = 0;

    /* OpenSSL never reads a mapped file, whose failure would end the process by SIGBUS. */
    if (slice->buf->file == NULL && slice->len >= most)
        return encrypt(t, slice->buf->ptr + slice->offset, most);

    uint8_t *gathered = buffer_bytes(t) + TLS_HEADROOM_BYTES;
    enum err e = ERR_NONE;

    for (size_t i = 1; e == ERR_NONE && size < most; slice = ioqueue_at(q, i++)) {
        size_t n = MIN(slice->len, most - size);

        e = copy_slice(t, slice, gathered + size, n);
        size += e == ERR_NONE ? n : 0;
    }
    return e == ERR_CLOSED ? e : encrypt(t, gathered, size);
}

static enum err send_records(struct tls_stream *t, struct ioqueue *q)
{
    for (size_t sent = 0;;) {
        enum err e = tls_stream_flush(t);

        if (e != ERR_NONE)
            return e;
        sent += t->sealed_bytes;
        ioqueue_consume(q, MIN(t->sealed_bytes, q->bytes_total)); /* TT2 */
        t->sealed_bytes = 0;
        if (q->bytes_total == 0)
            return ERR_NONE;
        if (t->is_away || sent >= SEND_BYTES_PER_CALL)
            return ERR_AGAIN;
        if (seal(t, q) != ERR_NONE)
            return ERR_CLOSED;
    }
}

static enum err send_by_kernel(struct tls_stream *t, struct ioqueue *q)
{
    enum err e = tls_kernel_update_key(t);

    update_interest(t);
    return e == ERR_NONE ? stream_send(t->inner, q) : e;
}

/* TT2. If the socket is full, the kernel keeps its last records outside it, and a close would
 * discard them. */
static bool tls_holds_output(struct stream *s)
{
    const struct tls_stream *t = tls_of(s);

    return t->state == TLS_OPEN && t->kernel != NULL && env_uv_socket_is_full(t->socket);
}

static enum err tls_send(struct stream *s, struct ioqueue *q)
{
    struct tls_stream *t = tls_of(s);

    if (t->state == TLS_HANDSHAKING || t->state == TLS_FAILED)
        return t->state == TLS_FAILED ? ERR_CLOSED : ERR_AGAIN;
    if (t->state == TLS_PASSING_THROUGH)
        return stream_send(t->inner, q);
    if (t->kernel != NULL)
        return send_by_kernel(t, q);
    borrow_buffer(t, TLS_HEADROOM_BYTES + q->bytes_total);

    enum err e = send_records(t, q);

    return_buffer(t);
    if (e == ERR_CLOSED) { /* what has arrived can still be read */
        ioqueue_consume(&t->out, t->out.bytes_total);
        t->sealed_bytes = 0;
    }
    update_interest(t);
    return e;
}

/* ---- the stream ---- */

static void tls_attach(struct stream *s)
{
    struct tls_stream *t = tls_of(s);

    if (!t->is_node)
        t->handshakes = t->owner->handshakes_of(t->owner, s->loop);
    stream_attach(t->inner, s->loop, on_socket_event, t);
    if (t->state == TLS_HANDSHAKING)
        tls_handshake_start(t);
    else if (!t->is_node)
        t->owner->on_moved(t->owner, s);
}

void tls_stream_mark_node(struct stream *s)
{
    tls_of(s)->is_node = true;
}

bool tls_stream_detach(struct stream *s, stream_detach_fn *detach_socket)
{
    struct tls_stream *t = tls_of(s);

    if (t->state != TLS_OPEN)
        return false;
    CHECK(t->wanted == 0 && !t->notice_is_posted && !t->is_away);
    t->inner = detach_socket(t->inner);
    s->loop = NULL;
    return true;
}

const char *tls_stream_user(const struct stream *s)
{
    return tls_of(s)->user;
}

static void tls_want(struct stream *s, unsigned events)
{
    tls_of(s)->wanted = events;
    update_interest(tls_of(s));
}

static const char *tls_peer(const struct stream *s)
{
    return stream_peer(tls_of(s)->inner);
}

static const char *tls_peer_host(const struct stream *s)
{
    return stream_peer_host(tls_of(s)->inner);
}

static void tls_close(struct stream *s)
{
    struct tls_stream *t = tls_of(s);

    if (t->state == TLS_HANDSHAKING && t->handshakes != NULL)
        tls_handshake_cancel(t);
    if (t->state == TLS_OPEN && t->out.bytes_total == 0) {
        (void)SSL_shutdown(t->ssl);
        ERR_clear_error();
        (void)tls_stream_flush(t);
    }
    if (t->is_away && t->state == TLS_HANDSHAKING && t->kernel_version_max != 0)
        t->closing = t->inner; /* the step may use its descriptor, which must not be reused */
    else
        stream_close(t->inner);
    t->inner = NULL;
    (void)reap(t);
}

static const struct stream_ops tls_ops = {
    .attach = tls_attach,
    .want = tls_want,
    .read = tls_read,
    .send = tls_send,
    .holds_output = tls_holds_output,
    .peer = tls_peer,
    .peer_host = tls_peer_host,
    .close = tls_close,
};

struct stream *tls_stream_new(struct tls_owner *owner, struct tls_context *context,
                              struct stream *inner, const char *dialed_host)
{
    struct tls_stream *t = xcalloc(1, sizeof *t);

    t->stream.ops = &tls_ops;
    t->inner = inner;
    t->owner = owner;
    t->is_for_nodes = owner->is_for_nodes;
    t->kernel_version_max = dialed_host == NULL ? owner->kernel_version_max : 0;
    t->socket = env_uv_socket_of(inner);
    t->context = context;
    t->dialed_host = dialed_host != NULL ? xstrdup(dialed_host) : NULL;
    t->notice.run = on_notice;
    ioqueue_init(&t->out);
    return &t->stream;
}

void tls_stream_prefer(struct stream *s)
{
    CONTAINER_OF(s, struct tls_stream, stream)->is_for_nodes = true;
}
