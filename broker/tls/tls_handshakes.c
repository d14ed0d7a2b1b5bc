/* broker/tls/tls_handshakes.c -- the order in which the handshakes of one loop get memory and CPU.
 *
 * A handshake is a series of steps. The stream's loop reads what has arrived, a helper loop lets
 * OpenSSL work on it, and the stream's loop sends the result (TT1).
 *
 * Handshakes that have begun go first, because they hold memory. Of the others the newest goes
 * first, so a client that arrives after a flood does not wait behind it. A handshake that this node
 * has dialed, or that a listener for other nodes has accepted, goes before all those of clients.
 */
#include "broker/tls/tls_stream_internal.h"

#include <openssl/err.h>
#include <stdlib.h>

/* A busy loop starts steps only once in each turn, so this also bounds their rate. */
#define STEPS_AWAY_MAX   16
#define STEP_INPUT_BYTES ((size_t)17 * 1024)

static void leave(struct list_node *n)
{
    if (list_linked(n))
        list_remove(n);
}

static void forget(struct tls_stream *t)
{
    t->handshakes->begun_count -= list_linked(&t->begun_node);
    leave(&t->all_node);
    leave(&t->begun_node);
    leave(&t->queue_node);
}

static void end(struct tls_stream *t, enum tls_state state)
{
    forget(t);
    tls_stream_enter(t, state);
}

static void fail(struct tls_stream *t, const char *reason)
{
    t->failure.kind = reason;
    errmsg_set(&t->failure.why, "%s", reason);
    end(t, TLS_FAILED);
}

static void fail_as_closed(struct tls_stream *t)
{
    fail(t, t->dialed_host != NULL
                ? "the peer closed the connection during the handshake; it may have stopped, or "
                  "its listener may not use TLS"
                : "the peer closed the connection during the handshake; it may have timed out, or "
                  "it may not trust this node's certificate");
}

static void wait_for_peer(struct tls_stream *t)
{
    enum err e = tls_stream_flush(t);

    /* After ERR_CLOSED, an alert that names the cause may still be there to read. */
    stream_want(t->inner, STREAM_READABLE | (e == ERR_AGAIN ? (unsigned)STREAM_WRITABLE : 0));
}

/* ---- steps ---- */

static void schedule(struct tls_handshakes *h);

static void fail_as_late(struct tls_stream *t)
{
    fail(t, "the handshake was not completed within 10 s");
}

static void finish_step(struct tls_stream *t)
{
    if (t->step == STEP_MORE && !list_linked(&t->all_node))
        fail_as_late(t);
    else if (t->step == STEP_MORE)
        wait_for_peer(t);
    else if (t->step == STEP_DONE && (t->dialed_host != NULL ||
                                      t->owner->admit(t->owner, &t->stream, t->user, &t->failure)))
        end(t, TLS_OPEN);
    else
        end(t, TLS_FAILED);
}

static void on_step_done(struct message *m)
{
    struct tls_stream *t = CONTAINER_OF(m, struct tls_stream, errand);
    struct tls_handshakes *h = t->handshakes;

    h->steps_away--;
    if (tls_stream_is_back(t))
        finish_step(t);
    schedule(h);
}

/* On a helper loop. */
static void run_step(struct message *m)
{
    struct tls_stream *t = CONTAINER_OF(m, struct tls_stream, errand);

    if (t->ssl == NULL)
        tls_stream_begin(t);
    ERR_clear_error();

    int result = SSL_do_handshake(t->ssl);

    if (result == 1) {
        bool ok =
            t->dialed_host != NULL || tls_context_user(t->context, t->ssl, &t->user, &t->failure);

        t->step = ok ? STEP_DONE : STEP_FAILED;
    } else if (SSL_get_error(t->ssl, result) == SSL_ERROR_WANT_READ) {
        t->step = STEP_MORE;
    } else {
        t->step = STEP_FAILED;
        tls_explain_failure(t->ssl, &t->failure);
    }
    tls_stream_return(t, on_step_done);
}

/* Appends to `in`. Returns false if the peer has closed. */
static bool receive(struct tls_stream *t, size_t size_max)
{
    uint8_t bytes[STEP_INPUT_BYTES];
    size_t n = 0;
    enum err e = stream_read(t->inner, bytes, size_max, &n);

    if (e != ERR_NONE || n == 0)
        return e == ERR_AGAIN;
    t->in = xrealloc(t->in, t->in_size + n);
    memcpy(t->in + t->in_size, bytes, n);
    t->in_size += n;
    return true;
}

static void start_step(struct tls_stream *t)
{
    list_remove(&t->queue_node);
    if (!receive(t, STEP_INPUT_BYTES)) {
        fail_as_closed(t);
        return;
    }
    t->handshakes->steps_away++;
    tls_stream_send_away(t, t->handshakes->cpu, run_step);
}

/* ---- scheduling ---- */

static struct tls_stream *oldest_begun(const struct tls_handshakes *h)
{
    return list_entry(list_first(&h->begun), struct tls_stream, begun_node);
}

static struct tls_stream *next_fresh(const struct tls_handshakes *h)
{
    struct list_node *n = list_first(list_empty(&h->fresh_peers) ? &h->fresh : &h->fresh_peers);

    return n != NULL ? list_entry(n, struct tls_stream, queue_node) : NULL;
}

static void queue_next_step(struct tls_stream *t)
{
    if (t->dialed_host != NULL || t->is_for_nodes)
        list_push_front(&t->handshakes->continuing, &t->queue_node);
    else
        list_push_back(&t->handshakes->continuing, &t->queue_node);
}

/* TT4 */
static bool make_room(struct tls_handshakes *h, uint64_t now_ns)
{
    if (h->begun_count < TLS_BEGUN_MAX)
        return true;

    struct tls_stream *oldest = oldest_begun(h);

    if (oldest->is_away || now_ns < oldest->begun_ns + TLS_GRACE_NS)
        return false;
    fail(oldest, "the handshake stalled while other clients were waiting for theirs");
    return true;
}

/* A step that comes back calls schedule() anyway, so the timer is needed only without one. */
static void set_timer(struct tls_handshakes *h)
{
    if (list_empty(&h->all)) {
        loop_timer_stop(&h->timer);
        return;
    }

    uint64_t at_ns = list_entry(list_first(&h->all), struct tls_stream, all_node)->deadline_ns;

    if (next_fresh(h) != NULL && h->steps_away == 0)
        at_ns = MIN(at_ns,
                    h->begun_count < TLS_BEGUN_MAX ? 0 : oldest_begun(h)->begun_ns + TLS_GRACE_NS);
    loop_timer_set(&h->timer, at_ns);
}

static void schedule(struct tls_handshakes *h)
{
    uint64_t now_ns = env_now_ns(h->loop->env);

    while (h->steps_away < STEPS_AWAY_MAX) {
        if (!list_empty(&h->continuing)) {
            start_step(list_entry(list_first(&h->continuing), struct tls_stream, queue_node));
            continue;
        }

        struct tls_stream *t = next_fresh(h);

        if (t == NULL || !make_room(h, now_ns))
            break;
        t->begun_ns = now_ns;
        list_push_back(&h->begun, &t->begun_node);
        h->begun_count++;
        start_step(t);
    }
    set_timer(h);
}

static void on_timer(struct loop_timer *timer)
{
    struct tls_handshakes *h = CONTAINER_OF(timer, struct tls_handshakes, timer);
    uint64_t now_ns = env_now_ns(h->loop->env);

    list_for_each_safe (n, &h->all) {
        struct tls_stream *t = list_entry(n, struct tls_stream, all_node);

        if (t->deadline_ns > now_ns)
            break;
        if (t->is_away)
            list_remove(n); /* finish_step() sees that */
        else
            fail_as_late(t);
    }
    schedule(h);
}

/* ---- events ---- */

static void on_first_byte(struct tls_stream *t)
{
    if (!receive(t, 1)) {
        end(t, TLS_FAILED); /* a health check, which is not reported */
    } else if (t->in_size == 0) {
        wait_for_peer(t);
    } else if (t->in[0] == SSL3_RT_HANDSHAKE) {
        stream_want(t->inner, 0);
        list_push_front(t->is_for_nodes ? &t->handshakes->fresh_peers : &t->handshakes->fresh,
                        &t->queue_node);
    } else if (t->owner->accepts_plaintext) {
        end(t, TLS_PASSING_THROUGH);
    } else {
        fail(t, "the peer sent plaintext; set its security protocol to that of the listener");
    }
}

void tls_handshake_on_event(struct tls_stream *t, unsigned events)
{
    if (t->is_away || list_linked(&t->queue_node))
        return;
    if ((events & (STREAM_READABLE | STREAM_HANGUP)) == 0) {
        wait_for_peer(t);
    } else if (t->ssl == NULL) {
        on_first_byte(t);
    } else {
        stream_want(t->inner, 0);
        queue_next_step(t);
    }
    schedule(t->handshakes);
}

void tls_handshake_start(struct tls_stream *t)
{
    struct tls_handshakes *h = t->handshakes;

    t->deadline_ns = env_now_ns(h->loop->env) + TLS_HANDSHAKE_NS;
    list_push_back(&h->all, &t->all_node);
    if (t->dialed_host != NULL)
        queue_next_step(t);
    else
        wait_for_peer(t);
    schedule(h);
}

void tls_handshake_cancel(struct tls_stream *t)
{
    forget(t);
    set_timer(t->handshakes);
}

struct tls_handshakes *tls_handshakes_new(struct loop *loop, struct loop *cpu, struct loop *disk)
{
    struct tls_handshakes *h = xcalloc(1, sizeof *h);

    *h = (struct tls_handshakes){
        .loop = loop, .cpu = cpu, .disk = disk, .bio_method = tls_bio_method_new()};
    h->buffer = iobuf_new(TLS_BUFFER_BYTES);
    list_init(&h->all);
    list_init(&h->begun);
    list_init(&h->fresh);
    list_init(&h->fresh_peers);
    list_init(&h->continuing);
    loop_timer_init(&h->timer, loop, on_timer);
    return h;
}

void tls_handshakes_free(struct tls_handshakes *h)
{
    iobuf_unref(h->buffer);
    BIO_meth_free(h->bio_method);
    free(h);
}
