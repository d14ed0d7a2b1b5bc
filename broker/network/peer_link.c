#include "broker/network/peer_link.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/network/frame_cache.h"
#include "broker/security/sasl_client.h"
#include "protocol/wire/frame.h"

#define BUFFER_BYTES     ((size_t)64 * 1024)
#define READ_BYTES_MAX   ((size_t)1 << 20) /* of one event, so that other streams get a turn */
#define LOGIN_TIMEOUT_MS 10000
#define LOGIN_POLL_MS    5  /* while the login's secret is not there yet */
#define SESSION_PERCENT  85 /* as Kafka's clients */
#define RESERVED_DIAL_MS 500

void peer_link_init(struct peer_link *l, const struct peer_link_options *o)
{
    *l = (struct peer_link){.options = *o};
    ioqueue_init(&l->sending);
    ioqueue_init(&l->out);
}

void peer_link_hang_up(struct peer_link *l)
{
    if (l->connecting.attempt != NULL)
        loop_connect_cancel(&l->connecting);
    if (l->stream != NULL)
        stream_close(l->stream);
    l->stream = NULL;
    ioqueue_deinit(&l->out);
    ioqueue_init(&l->out);
    ioqueue_deinit(&l->sending);
    ioqueue_init(&l->sending);
    if (l->sasl != NULL)
        loop_timer_stop(&l->login_timer);
    sasl_client_free(l->sasl);
    l->sasl = NULL;
    l->next_login_ns = 0;
    if (l->buffer != NULL)
        iobuf_unref(l->buffer);
    else
        free(l->in);
    l->buffer = NULL;
    l->in = NULL;
    l->in_have = l->in_capacity = 0;
}

static void lose(struct peer_link *l)
{
    peer_link_hang_up(l);
    l->options.on_change(l->options.ctx, false);
}

void peer_link_refuse(struct peer_link *l, const char *reason)
{
    log_warn(l->options.logger, l->options.part, "closing the connection to node %d: %s", l->peer,
             reason);
    lose(l);
}

static void flush(struct peer_link *l)
{
    enum err e = stream_send(l->stream, &l->sending);

    if (e == ERR_CLOSED)
        lose(l);
    else
        stream_want(l->stream, STREAM_READABLE | (e == ERR_AGAIN ? STREAM_WRITABLE : 0u));
}

/* ---- logging in ---- */

static void fail_login(struct peer_link *l, const struct errmsg *why)
{
    sasl_login_failed(l->options.login, l->peer, why->text);
    l->failure = ERR_SASL_AUTHENTICATION_FAILED;
    lose(l);
}

static void continue_login(struct peer_link *l)
{
    struct errmsg why = {""};
    enum err e = sasl_client_send(l->sasl, &l->sending, &why);

    if (e == ERR_AGAIN) {
        loop_timer_set(&l->login_timer, after_ms(env_now_ns(l->options.env), LOGIN_POLL_MS));
    } else if (e != ERR_NONE) {
        fail_login(l, &why);
    } else {
        /* A later login waits behind the caller's requests, which have timeouts of their own. */
        if (l->login_deadline_ns != 0)
            loop_timer_set(&l->login_timer, l->login_deadline_ns);
        flush(l);
    }
}

static void on_login_timer(struct loop_timer *t)
{
    struct peer_link *l = CONTAINER_OF(t, struct peer_link, login_timer);

    if (l->login_deadline_ns != 0 && env_now_ns(l->options.env) >= l->login_deadline_ns)
        lose(l);
    else if (!sasl_client_awaits_response(l->sasl))
        continue_login(l);
    else /* the timer was a little early */
        loop_timer_set(t, l->login_deadline_ns);
    l->options.on_turn(l->options.ctx);
}

static void begin_login(struct peer_link *l, uint64_t deadline_ns)
{
    l->sasl = sasl_client_new(l->options.login, l->login_host != NULL ? l->login_host : l->host);
    l->login_deadline_ns = deadline_ns;
    loop_timer_init(&l->login_timer, l->options.loop, on_login_timer);
    continue_login(l);
}

static void finish_login(struct peer_link *l)
{
    uint64_t session_ns = ns_of_ms(sasl_client_session_ms(l->sasl));

    l->next_login_ns =
        session_ns > 0 ? env_now_ns(l->options.env) + session_ns / 100 * SESSION_PERCENT : 0;
    loop_timer_stop(&l->login_timer);
    sasl_client_free(l->sasl);
    l->sasl = NULL;
    if (l->login_deadline_ns != 0) {
        l->options.on_change(l->options.ctx, true);
    } else {
        ioqueue_splice(&l->sending, &l->out);
        flush(l);
    }
}

static bool is_for_login(const struct peer_link *l, const uint8_t *frame)
{
    return l->sasl != NULL &&
           (l->login_deadline_ns != 0 || load_be32(frame) == SASL_CLIENT_CORRELATION_ID);
}

static void take_login_response(struct peer_link *l, const uint8_t *frame, size_t size)
{
    struct errmsg why = {""};

    if (sasl_client_receive(l->sasl, (struct bytes){frame, to_int32_checked((int64_t)size)},
                            &why) != ERR_NONE)
        fail_login(l, &why);
    else if (sasl_client_is_done(l->sasl))
        finish_login(l);
    else
        continue_login(l);
}

/* ---- receiving ---- */

static bool is_buffer_shared(const struct peer_link *l)
{
    return atomic_load(&l->buffer->refs) > 1;
}

/* Moves the `in_have` bytes at `from` to the front of a new buffer. */
static void replace_buffer(struct peer_link *l, size_t from, size_t capacity)
{
    struct iobuf *fresh = frame_cache_take(l->options.frames, capacity);

    if (l->buffer != NULL) {
        memcpy(frame_cache_bytes(fresh), l->in + from, l->in_have);
        iobuf_unref(l->buffer);
    }
    l->buffer = fresh;
    l->in = frame_cache_bytes(fresh);
    l->in_capacity = frame_cache_capacity(fresh);
}

void peer_link_release_buffer(struct peer_link *l)
{
    if (l->buffer == NULL || l->in_have > 0 || l->in_capacity <= BUFFER_BYTES)
        return;
    iobuf_unref(l->buffer);
    l->buffer = NULL;
    l->in = NULL;
    l->in_capacity = 0;
}

/* Serves the whole frames that have come; false when the connection has been given up. */
static bool take_frames(struct peer_link *l)
{
    size_t used = 0, length = 0;

    while (l->in_have - used >= FRAME_LENGTH_SIZE) {
        enum err e =
            frame_length(l->in + used, l->in_have - used, l->options.answer_bytes_max, &length);

        if (e != ERR_NONE) {
            peer_link_refuse(l, "its response has an invalid length");
            return false;
        }
        if (l->in_have - used < FRAME_LENGTH_SIZE + length)
            break;
        if (is_for_login(l, l->in + used + FRAME_LENGTH_SIZE)) {
            take_login_response(l, l->in + used + FRAME_LENGTH_SIZE, length);
            if (l->stream == NULL)
                return false;
        } else if (l->options.on_frame(l->options.ctx, l->in + used + FRAME_LENGTH_SIZE, length) !=
                   ERR_NONE) {
            peer_link_refuse(l, "its response is malformed or does not match the request");
            return false;
        }
        used += FRAME_LENGTH_SIZE + length;
        length = 0;
    }
    l->in_have -= used;
    if (FRAME_LENGTH_SIZE + length > l->in_capacity || (l->in_have > 0 && is_buffer_shared(l)))
        replace_buffer(l, used, MAX(FRAME_LENGTH_SIZE + length, l->in_capacity));
    else
        memmove(l->in, l->in + used, l->in_have);
    return true;
}

static void on_readable(struct peer_link *l)
{
    size_t n = 0;

    if (l->buffer == NULL || is_buffer_shared(l))
        replace_buffer(l, 0, BUFFER_BYTES);
    for (;;) {
        enum err e = stream_read(l->stream, l->in + l->in_have, l->in_capacity - l->in_have, &n);

        if (e == ERR_AGAIN)
            return;
        if (e != ERR_NONE || n == 0) {
            lose(l);
            return;
        }

        bool filled = n == l->in_capacity - l->in_have;

        l->doubts_reserved_port = false;
        l->in_have += n;
        if (!take_frames(l) || !filled || is_buffer_shared(l))
            return;
    }
}

/* Returns whether the first `size` bytes at `to` are there. */
static bool receive(struct peer_link *l, uint8_t *to, size_t size)
{
    size_t n = 0;
    enum err e =
        stream_read(l->stream, to + l->in_have, MIN(size - l->in_have, READ_BYTES_MAX), &n);

    if (e == ERR_AGAIN)
        return false;
    if (e != ERR_NONE || n == 0) {
        lose(l);
        return false;
    }
    l->doubts_reserved_port = false;
    l->in_have += n;
    return l->in_have == size;
}

static void receive_own_frame(struct peer_link *l)
{
    if (l->in == NULL) {
        if (!receive(l, l->length, sizeof l->length))
            return;

        enum err e =
            frame_length(l->length, sizeof l->length, l->options.answer_bytes_max, &l->in_capacity);

        if (e != ERR_NONE) {
            l->failure = e;
            lose(l);
            return;
        }
        l->in = l->options.new_frame(l->options.ctx, l->in_capacity);
        l->in_have = 0;
    }
    if (!receive(l, l->in, l->in_capacity))
        return;

    uint8_t *frame = l->in;
    size_t size = l->in_capacity;

    l->in = NULL;
    l->in_have = l->in_capacity = 0;
    if (is_for_login(l, frame)) {
        take_login_response(l, frame, size);
        free(frame);
    } else {
        l->options.on_own_frame(l->options.ctx, frame, size);
    }
}

/* ---- the stream ---- */

void peer_link_send(struct peer_link *l)
{
    if (l->sasl != NULL)
        return;
    if (l->next_login_ns != 0 && env_now_ns(l->options.env) >= l->next_login_ns) {
        begin_login(l, 0);
        return;
    }
    ioqueue_splice(&l->sending, &l->out);
    flush(l);
}

static void on_event(struct stream *s, unsigned events)
{
    struct peer_link *l = s->ctx;

    if ((events & STREAM_READABLE) && l->options.on_own_frame != NULL)
        receive_own_frame(l);
    else if (events & STREAM_READABLE)
        on_readable(l);
    else if (events & STREAM_HANGUP)
        lose(l);
    if (l->stream != NULL && (events & STREAM_WRITABLE))
        flush(l);
    l->options.on_turn(l->options.ctx);
}

bool peer_link_may_pause(const struct peer_link *l)
{
    return l->connecting.attempt == NULL && l->sasl == NULL && l->in_have == 0 &&
           l->sending.bytes_total == 0;
}

void peer_link_pause(struct peer_link *l)
{
    if (l->buffer != NULL) /* it belongs to this loop's cache */
        iobuf_unref(l->buffer);
    l->buffer = NULL;
    l->in = NULL;
    l->in_capacity = 0;
    if (l->stream != NULL)
        stream_want(l->stream, 0);
}

void peer_link_resume(struct peer_link *l, struct loop *loop, struct frame_cache *frames)
{
    l->options.loop = loop;
    l->options.frames = frames;
    if (l->stream == NULL)
        return;
    if (l->stream->loop == NULL)
        stream_attach(l->stream, loop, on_event, l);
    stream_want(l->stream, STREAM_READABLE);
}

static void connect_to_next_port(struct peer_link *l)
{
    bool is_reserved = l->options.reserved_port != 0 && !l->doubts_reserved_port;

    l->doubts_reserved_port = is_reserved;
    l->connecting.port = is_reserved ? l->options.reserved_port : l->port;
    l->connecting.deadline_ns =
        env_now_ns(l->options.env) +
        (is_reserved ? ns_of_ms(RESERVED_DIAL_MS) : l->options.connect_timeout_ns);
    loop_connect(l->options.loop, &l->connecting);
}

static void on_connected(struct connecting *c, enum err err, struct stream *s)
{
    struct peer_link *l = CONTAINER_OF(c, struct peer_link, connecting);

    if (err != ERR_NONE && l->doubts_reserved_port) {
        connect_to_next_port(l);
        return;
    }
    if (err == ERR_NONE) {
        s = stream_layer_wrap(l->options.layer, s, l->host);
        l->stream = s;
        stream_attach(s, l->options.loop, on_event, l);
        stream_want(s, STREAM_READABLE);
    } else {
        l->failure = err;
        log_debug(l->options.logger, l->options.part, "node %d at %s:%d cannot be reached: %s",
                  l->peer, l->host, l->port, err_name(err));
    }
    if (err == ERR_NONE && l->options.login != NULL)
        begin_login(l, after_ms(env_now_ns(l->options.env), LOGIN_TIMEOUT_MS));
    else
        l->options.on_change(l->options.ctx, err == ERR_NONE);
    l->options.on_turn(l->options.ctx);
}

void peer_link_dial(struct peer_link *l, int32_t peer, const char *host, int port)
{
    l->peer = peer;
    (void)snprintf(l->host, sizeof l->host, "%s", host);
    l->port = port;
    l->failure = ERR_CLOSED;
    if (host[0] == '\0') {
        l->options.on_change(l->options.ctx, false);
        return;
    }
    l->connecting = (struct connecting){.host = l->host, .done = on_connected};
    connect_to_next_port(l);
}
