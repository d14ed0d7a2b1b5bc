#include "broker/network/conn_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/config/config_client_access.h"
#include "broker/config/config_keys.h"
#include "broker/context/node_context.h"
#include "broker/network/authenticator.h"
#include "broker/network/client_quota.h"
#include "broker/network/controller_clients.h"
#include "broker/network/dispatch.h"
#include "broker/network/worker.h"
#include "broker/network/request.h"
#include "broker/security/principal.h"
#include "protocol/base/elapsed.h"
#include "protocol/wire/frame.h"
#include "replication/fetch_loads.h"
#include "replication/fetch_memo.h"

/* Answers that the peer has not read yet: beyond this nothing new starts for it. File ranges
 * count as well; they cost no memory, but a peer that reads nothing gets nothing more. */
#define OUT_BYTES_MAX (1024 * 1024)
/* See may_exceed_default(). */
#define REQUESTS_MAX_DEFAULT 100
#define SMALL_PRODUCES_MAX   1000
#define SMALL_PRODUCE_BYTES  4096
/* One connection's share of a turn. */
#define READ_BYTES_PER_EVENT (4 * 1024 * 1024)
/* After a frame this large another is expected: the read that finds its length takes little more,
 * so that the rest is received in place. */
#define LARGE_FRAME_BYTES WORKER_SCRATCH_BYTES
#define SHORT_READ_BYTES  4096
#define READ_AHEAD_BYTES  (2 * 1024 * 1024)
#define SLOW_APPEND_MS    100
#define PROBATION_MS      2000
#define OWN_CLIENT_ID     "fluxmq" /* the prefix for fetchers, SASL logins and the command line */

const char *conn_peer(const struct conn *c)
{
    return stream_peer(c->stream);
}

const char *conn_peer_host(const struct conn *c)
{
    return stream_peer_host(c->stream);
}

struct principal *conn_principal(const struct conn *c)
{
    return c->principal;
}

struct authenticator *conn_authenticator(const struct conn *c)
{
    return c->authenticator;
}

void conn_set_principal(struct conn *c, struct str user, struct str group_list)
{
    struct principal *former = c->principal;

    c->principal = principal_new_in_groups(user, group_list, conn_peer_host(c));
    c->principal->login_ns = env_now_ns(c->worker->node->env);
    principal_unref(former);
    c->notes.is_settled = false;
}

struct quota_cache *conn_quota_cache(struct conn *c)
{
    return &c->quotas;
}

struct fetch_loads *conn_fetch_loads(struct conn *c)
{
    struct worker *w = c->worker;

    if (c->fetch_loads == NULL)
        c->fetch_loads =
            fetch_loads_new(&(struct fetch_loads_options){.loop = w->loop,
                                                          .replicas = w->node->replicas,
                                                          .seed = w->seed,
                                                          .job_count = &w->fetch_load_jobs});
    return c->fetch_loads;
}

struct fetch_memo *conn_fetch_memo(struct conn *c)
{
    struct worker *w = c->worker;

    if (c->fetch_memo == NULL)
        c->fetch_memo = fetch_memo_new(w->node->env, w->seed, &w->node->fetch_memo_room);
    return c->fetch_memo;
}

uint64_t conn_opened_ns(const struct conn *c)
{
    return c->opened_ns;
}

struct conn_offsets *conn_offsets(struct conn *c)
{
    return &c->offsets;
}

uint64_t conn_live_index(const struct conn *c)
{
    return c->live_index;
}

void conn_set_live_index(struct conn *c, uint64_t index)
{
    c->live_index = index;
}

uint64_t conn_job_cost_ns(const struct conn *c)
{
    return c->job_cost_ns;
}

/* The estimate falls slowly, so one cheap job between expensive ones does not reset it. */
void conn_note_job_cost(struct conn *c, uint64_t cost_ns)
{
    c->job_cost_ns = MAX(cost_ns, c->job_cost_ns - c->job_cost_ns / 4);
}

struct conn *conn_of_stream(const struct stream *s)
{
    return s->ctx;
}

struct conn *conn_of_node(struct list_node *n)
{
    return list_entry(n, struct conn, node);
}

static void touch(struct conn *c)
{
    c->active_ns = loop_now_ns(c->worker->loop);
    list_remove(&c->node);
    list_push_back(&c->worker->conns, &c->node);
}

/* ---- closing ---- */

static void account(struct conn *c, int64_t bytes)
{
    c->inflight_bytes += bytes;
    c->worker->inflight_bytes += bytes;
}

static void drop_request(struct conn *c, struct request *r)
{
    if (c->passed == &r->node)
        c->passed = NULL;
    list_remove(&r->node);
    c->request_count--;
    account(c, -(int64_t)r->frame_bytes);
    request_detach(r);
}

void conn_unlist(struct conn *c)
{
    struct worker *w = c->worker;

    list_for_each_safe (n, &c->requests)
        drop_request(c, list_entry(n, struct request, node));
    loop_timer_stop(&c->unmute);
    list_remove(&c->node);
    movable_unlist(&c->movable);
    if (w->finishing == c)
        w->finishing = NULL;
    if (list_linked(&c->flush_node))
        list_remove(&c->flush_node);
    if (list_linked(&c->readable_node))
        list_remove(&c->readable_node);
    if (list_linked(&c->starved_node))
        list_remove(&c->starved_node);
    if (conn_is_postponed(c))
        fair_queue_remove(&w->postponed, &c->postponed_node);
}

void conn_close(struct conn *c)
{
    struct worker *w = c->worker;

    conn_unlist(c);
    if (c->attachment != NULL)
        c->attachment->on_close(c->attachment);
    account(c, -(int64_t)c->frame_have);
    DCHECK(c->inflight_bytes == 0);
    if (c->frame != NULL)
        iobuf_unref(c->frame);
    if (c->leftover != NULL)
        iobuf_unref(c->leftover);
    client_quotas_unref(c->quotas.quotas);
    client_notes_close(c);
    ioqueue_deinit(&c->out);
    atomic_fetch_sub(&w->conn_count, 1);
    connection_limits_close(&w->node->connections, stream_peer_host(c->stream));
    counter_add(&w->metrics.connections_closed, 1);
    worker_count_connection(c->first_worker, c->listener, -1);
    stream_close(c->stream);
    principal_unref(c->principal);
    authenticator_free(c->authenticator);
    fetch_memo_unref(c->fetch_memo);
    fetch_loads_close(c->fetch_loads);
    free(c);
    conn_resume_starved(w);
}

void conn_log_refusal(const struct conn *c, const struct refusal *why)
{
    char key[96];

    if (authenticator_is_pending(c->authenticator))
        authenticator_record(c->authenticator, NULL, why->kind);
    /* The key holds nothing that a client can vary without bound. */
    (void)snprintf(key, sizeof key, "%d %s", why->api != NULL ? why->api->key : -1, why->kind);
    if (worker_first_offence(c->worker, conn_peer_host(c), key))
        log_warn(c->worker->node->logger, "conn",
                 "%s: closing the connection: %s (logged once per peer)", conn_peer(c),
                 why->text.text);
}

/* The peer sent something that cannot be answered (C4): what came before is still served. */
void conn_refuse(struct conn *c, const struct refusal *why)
{
    counter_add(&c->worker->metrics.bad_requests, 1);
    conn_log_refusal(c, why);
    c->reading_over = true;
}

static void drop_output(struct conn *c)
{
    ioqueue_consume(&c->out, c->out.bytes_total);
}

static void hang_up(struct conn *c)
{
    c->hung_up = c->quotas.cannot_be_muted = true;
    c->muted_until_ns = 0; /* what has arrived is served, so that its memory is given back */
    c->movable.destination = NULL;
    c->blocked = false;
    drop_output(c);
}

/* Whether closing would lose nothing. After a hang-up, a request can finish as an orphan. */
static bool is_finished(const struct conn *c)
{
    if (!c->reading_over || c->out.bytes_total > 0 || c->blocked)
        return false;
    return c->hung_up ? !conn_has_unserved_request(c) : list_empty(&c->requests);
}

/* ---- sending ---- */

static void update_interest(struct conn *c);
static void pump(struct conn *c);
static void receive_together(struct worker *w);

void conn_schedule_flush(struct conn *c)
{
    if (!list_linked(&c->flush_node))
        list_push_back(&c->worker->flush, &c->flush_node);
}

/* Moves answers that are next in order to the output (C2). */
static void gather(struct conn *c)
{
    struct list_node *n;

    while ((n = list_first(&c->requests)) != NULL) {
        struct request *r = list_entry(n, struct request, node);

        if (r->state != REQUEST_ANSWERED)
            return;
        movable_count(&c->movable, &c->worker->load, r->out.bytes_total);
        ioqueue_splice(&c->out, &r->out);
        if (c->hung_up)
            drop_output(c);
        if (r->close_after)
            c->reading_over = true;

        bool last = r->close_after;

        drop_request(c, r);
        if (last) {
            /* Nothing after it is served; what has not started is forgotten. */
            list_for_each_safe (m, &c->requests)
                drop_request(c, list_entry(m, struct request, node));
        }
    }
}

bool conn_flush(struct conn *c)
{
    if (c->out.bytes_total > 0 && !c->blocked) {
        enum err e = stream_send(c->stream, &c->out);

        if (e == ERR_CLOSED)
            hang_up(c);
        c->blocked = e == ERR_AGAIN;
        touch(c);
    }
    if (!is_finished(c))
        return true;
    if (!c->hung_up && stream_holds_output(c->stream)) {
        c->blocked = true;
        return true;
    }
    conn_close(c);
    return false;
}

/* CB. The connections stay in worker->flush, so conn_flush() sends the rest and sees the errors. */
static void send_together(struct worker *w)
{
    struct stream_transfer transfers[STREAM_BATCH_MAX];
    struct list_node *n = w->flush.head.next;

    while (n != &w->flush.head) {
        int count = 0;

        for (; n != &w->flush.head && count < STREAM_BATCH_MAX; n = n->next) {
            struct conn *c = list_entry(n, struct conn, flush_node);

            if (c->out.bytes_total == 0 || c->blocked || conn_postpones_send(c))
                continue;
            transfers[count++] = (struct stream_transfer){.stream = c->stream, .out = &c->out};
            touch(c);
        }
        w->batch->send(w->batch, transfers, count);
    }
}

void conn_flush_all(struct worker *w)
{
    struct list_node *n;

    while (!list_empty(&w->readable))
        receive_together(w);
    if (w->batch != NULL)
        send_together(w);
    while ((n = list_pop_front(&w->flush)) != NULL) {
        struct conn *c = list_entry(n, struct conn, flush_node);

        if (!conn_postpones_send(c) && conn_flush(c) && !conn_leave(c))
            pump(c); /* room in the output: what was held back may start */
    }
    conn_resume_starved(w);
}

void conn_request_answered(struct conn *c, const struct request *r)
{
    c->is_follower = c->is_follower || r->is_from_follower;
    if (r->is_from_follower && r->api->key == API_DESCRIBE_CLUSTER)
        c->movable.is_pinned = true; /* this worker has the session of its share calls */
    c->worker->load.waits += r->waited_ns > 0;
    if (r->close_after)
        c->passed = NULL;
    if (c->frame != NULL || c->peer_ended) /* it may have waited for this: its silence was ours */
        touch(c);
    gather(c);
    conn_schedule_flush(c);
    pump(c);
}

/* ---- starting requests ---- */

/* C1 */
static struct request *next_to_start(struct conn *c)
{
    if (c->muted_until_ns != 0)
        return NULL;
    for (struct list_node *n = c->passed != NULL ? c->passed->next : c->requests.head.next;
         n != &c->requests.head; n = n->next) {
        struct request *r = list_entry(n, struct request, node);

        if (r->state == REQUEST_QUEUED)
            return n == c->requests.head.next || request_is_produce(r) ? r : NULL;
        if (r->state != REQUEST_APPENDED && r->state != REQUEST_ANSWERED)
            return NULL;
        if (!request_is_produce(r) || r->close_after)
            return NULL;
        c->passed = n;
    }
    return NULL;
}

/* C1: what waits at the front lets the next one of its kind go on. Returns whether it was told. */
static bool supersede(struct conn *c)
{
    struct list_node *n = list_first(&c->requests);

    if (n == NULL || n->next == &c->requests.head)
        return false;

    struct request *first = list_entry(n, struct request, node);
    const struct request *second = list_entry(n->next, struct request, node);
    void (*end_wait)(struct request * r) = first->on_superseded;

    if (first->state != REQUEST_STARTED || end_wait == NULL || second->api != first->api)
        return false;
    first->on_superseded = NULL;
    end_wait(first);
    return true;
}

/* C6, C9: a waiting Fetch would delay later requests and the close. Returns whether it ended. */
static bool end_long_poll(struct conn *c)
{
    int before = c->request_count;
    struct request *first;

    if (!(c->hung_up || c->peer_ended) || before == 0)
        return false;
    first = list_entry(list_first(&c->requests), struct request, node);
    if ((first->api->key == API_FETCH || first->api->key == API_SHARE_FETCH) &&
        first->state == REQUEST_STARTED)
        request_expire(first);
    return c->request_count < before;
}

/* librdkafka sends a request for each partition, so the default of C3 would allow it only 100
 * batches in the time of one sync. Beyond that default, a request is taken only behind a small
 * Produce whose records are in the log, so the further requests hold little memory. */
static __attribute__((noinline, cold)) bool may_exceed_default(const struct conn *c)
{
    if (c->request_count < REQUESTS_MAX_DEFAULT || c->request_count >= SMALL_PRODUCES_MAX)
        return false;

    const struct request *last = list_entry(c->requests.head.prev, struct request, node);

    return request_is_produce(last) &&
           (last->state == REQUEST_APPENDED || last->state == REQUEST_ANSWERED) &&
           last->arena.bytes_used <= SMALL_PRODUCE_BYTES &&
           !config_is_set(c->worker->node->config, "connection.inflight.requests.max");
}

static bool may_take_more(const struct conn *c)
{
    const struct config *config = c->worker->node->config;

    if (authenticator_is_pending(c->authenticator) && c->request_count > 0)
        return false; /* AN1: the outcome of one frame decides how the next is read */
    return !c->reading_over && c->muted_until_ns == 0 && !conn_holds_input(c) &&
           (c->request_count < config->connection_inflight_requests_max || may_exceed_default(c)) &&
           (c->request_count == 0 || c->inflight_bytes < config->connection_inflight_bytes_max) &&
           c->out.bytes_total < OUT_BYTES_MAX;
}

static bool feed_leftover(struct conn *c);
static bool read_after_hangup(struct conn *c);

static bool has_work(const struct conn *c)
{
    return c->request_count > 0 || c->leftover != NULL || c->hung_up;
}

/* Starts what may start (C5: at least one if it `must`); looks at bytes already read once there is
 * room. Handlers that answer at once come back here through conn_request_answered(): the loop is
 * then already running. */
void conn_pump(struct conn *c, bool must)
{
    struct request *r;

    if (c->pumping)
        return;
    c->pumping = true;
    while (has_work(c) && !conn_is_postponed(c)) {
        if (c->out.bytes_total < OUT_BYTES_MAX && (r = next_to_start(c)) != NULL) {
            if (!must && conn_postpones_start(c))
                break;
            must = false;
            r->principal = principal_ref(c->principal);
            if (c->authenticator == NULL || authenticator_admit(c->authenticator, r)) {
                client_notes_on_start(&c->notes, r);
                dispatch_start(r);
            }
            continue;
        }
        if (supersede(c))
            continue;
        if (c->leftover != NULL && may_take_more(c) && feed_leftover(c))
            continue;
        if (!read_after_hangup(c) && (is_finished(c) || !end_long_poll(c)))
            break;
    }
    c->pumping = false;
    update_interest(c);
    if (is_finished(c) || (c->movable.destination != NULL && conn_is_between_requests(c)))
        conn_schedule_flush(c); /* which closes or moves it */
}

static void pump(struct conn *c)
{
    conn_pump(c, false);
}

void conn_put_on_probation(struct conn *c)
{
    c->on_probation = true;
    loop_timer_set(&c->unmute, after_ms(loop_now_ns(c->worker->loop), PROBATION_MS));
}

static void fail_probation(struct conn *c)
{
    struct refusal why = {.kind = "max.connections"};

    errmsg_set(&why.text, "too many connections; the rest of what the descriptor limit allows is "
                          "reserved for other nodes");
    worker_count_refusal(c->worker);
    conn_log_refusal(c, &why);
    c->reading_over = true;
}

static bool passes_probation(struct conn *c, struct str client_id)
{
    c->on_probation = false;
    loop_timer_stop(&c->unmute);
    return client_id.len >= (int32_t)strlen(OWN_CLIENT_ID) &&
           memcmp(client_id.ptr, OWN_CLIENT_ID, strlen(OWN_CLIENT_ID)) == 0;
}

/* CC4. Returns false if the controller listener does not admit the client yet. */
static __attribute__((noinline, cold)) bool end_controller_probation(struct conn *c)
{
    if (controller_clients_refusal(c->worker, c->principal) != NULL)
        return false;
    c->on_probation = false;
    loop_timer_stop(&c->unmute);
    return true;
}

static void on_unmute(struct loop_timer *t)
{
    struct conn *c = CONTAINER_OF(t, struct conn, unmute);

    if (c->on_probation && c->listener->controller) {
        if (!end_controller_probation(c))
            conn_close(c);
        return;
    }
    if (c->on_probation) {
        fail_probation(c);
        conn_close(c);
        return;
    }
    c->muted_until_ns = 0;
    touch(c); /* the pause was ours */
    pump(c);
}

void conn_mute(struct conn *c, uint64_t until_ns)
{
    if (c->hung_up || c->on_probation || until_ns <= c->muted_until_ns)
        return;
    c->muted_until_ns = until_ns;
    loop_timer_set(&c->unmute, until_ns);
}

void conn_request_appended(struct conn *c, struct request *r)
{
    account(c, -(int64_t)r->frame_bytes); /* the buffer has been given back */
    r->frame_bytes = 0;
    if (c->peer_ended)
        touch(c);
    pump(c);
}

/* ---- receiving ---- */

static const char *not_kafka(const uint8_t *p)
{
    if (p[0] == 0x16 && p[1] == 0x03)
        return "a TLS handshake on a plaintext listener";
    if (memcmp(p, "GET ", 4) == 0 || memcmp(p, "POST", 4) == 0 || memcmp(p, "HEAD", 4) == 0)
        return "an HTTP request on a Kafka listener";
    return NULL;
}

/* Some clients send their SASL message without a request around it. Its text then lies where the
 * API's version would, and no part of it may be logged as a client id. */
static bool is_stray_sasl_message(const struct conn *c, const struct iobuf *frame)
{
    return authenticator_is_pending(c->authenticator) && load_be16(frame->ptr + 2) > UINT8_MAX;
}

static void frame_whole(struct conn *c)
{
    if (authenticator_is_pending(c->authenticator))
        c->frame = authenticator_end_frame(c->authenticator, c->frame);

    struct iobuf *frame = c->frame;
    bool may_hold_password = is_stray_sasl_message(c, frame);

    movable_count(&c->movable, &c->worker->load, WORKER_LOAD_REQUEST_WORK + frame->len);
    c->large_frames = frame->len >= LARGE_FRAME_BYTES;
    c->frame = NULL;
    c->length_have = 0;
    c->blocking_checks = 0;
    account(c, -(int64_t)c->frame_have);
    c->frame_have = 0;

    struct refusal why;
    struct request *r = dispatch_parse(c, c->worker, c->listener, frame, &why);

    if (r == NULL) {
        if (may_hold_password) {
            why = (struct refusal){.kind = "a frame is not a Kafka request"};
            errmsg_set(&why.text, "%s; check that the client sends SaslHandshake first", why.kind);
        }
        conn_refuse(c, &why);
        return;
    }
    account(c, (int64_t)r->frame_bytes);
    list_push_back(&c->requests, &r->node);
    c->request_count++;
    if (c->on_probation && !c->listener->controller && !passes_probation(c, r->client_id)) {
        drop_request(c, r);
        fail_probation(c);
    }
}

static void refuse_length(struct conn *c, enum err e)
{
    struct refusal why = {.kind = not_kafka(c->length)};
    int32_t length = (int32_t)load_be32(c->length);

    if (why.kind != NULL) {
        errmsg_set(&why.text, "%s (listener %s)", why.kind, c->listener->name);
    } else if (e == ERR_TOO_LARGE) {
        why.kind = "too long";
        errmsg_set(&why.text,
                   "a request of %d bytes is longer than socket.request.max.bytes (%lld)", length,
                   (long long)c->worker->node->config->socket_request_max_bytes);
    } else {
        why.kind = "too short";
        errmsg_set(&why.text, "no Kafka request has a length of %d bytes", length);
    }
    conn_refuse(c, &why);
}

/* AN1 to AN3 of authenticator.h. A bare token may have any length, also 0. */
static bool unauthenticated_frame_begin(struct conn *c)
{
    size_t length = load_be32(c->length);
    bool is_token = authenticator_expects_token(c->authenticator);

    if (!is_token && (not_kafka(c->length) != NULL || length < REQUEST_HEADER_MIN)) {
        refuse_length(c, ERR_MALFORMED);
        return false;
    }
    if (!authenticator_begin_frame(c->authenticator, length)) {
        c->reading_over = true;
        return false;
    }
    c->frame = is_token ? authenticator_token_frame(c->authenticator, length, &c->frame_have)
                        : worker_frame_new(c->worker, length);
    account(c, (int64_t)c->frame_have);
    return true;
}

static bool frame_begin(struct conn *c)
{
    if (authenticator_is_pending(c->authenticator))
        return unauthenticated_frame_begin(c);

    size_t length = 0;
    enum err e = frame_length(c->length, sizeof c->length,
                              (size_t)c->worker->node->config->socket_request_max_bytes, &length);

    if (e != ERR_NONE) {
        refuse_length(c, e);
        return false;
    }
    if (c->on_probation && c->listener->controller && !end_controller_probation(c) &&
        length > CONTROLLER_PROBATION_FRAME_BYTES_MAX) {
        struct refusal why = {.kind = "not admitted"};

        errmsg_set(&why.text,
                   "a long request of a client that " CLIENT_ACCESS_KEY " does not admit");
        conn_refuse(c, &why);
        return false;
    }
    c->frame = worker_frame_new(c->worker, length);
    c->frame_have = 0;
    return true;
}

/* Takes bytes; returns how many it looked at (all, unless a limit stopped it). */
static size_t feed(struct conn *c, const uint8_t *p, size_t size)
{
    size_t used = 0;

    while (used < size && (c->frame != NULL || may_take_more(c))) {
        size_t rest = size - used, n;

        if (c->frame == NULL) {
            n = MIN(rest, sizeof c->length - c->length_have);
            memcpy(c->length + c->length_have, p + used, n);
            c->length_have += n;
            used += n;
            if (c->length_have < sizeof c->length || !frame_begin(c))
                continue;
        } else {
            n = MIN(rest, c->frame->len - c->frame_have);
            memcpy(worker_frame_bytes(c->frame) + c->frame_have, p + used, n);
            c->frame_have += n;
            account(c, (int64_t)n);
            used += n;
        }
        if (c->frame != NULL && c->frame_have == c->frame->len)
            frame_whole(c);
    }
    return c->reading_over ? size : used;
}

/* Returns whether anything was taken. */
static bool feed_leftover(struct conn *c)
{
    struct iobuf *b = c->leftover;
    size_t before = c->leftover_offset;

    c->leftover_offset += feed(c, b->ptr + before, b->len - before);

    bool moved = c->leftover_offset > before;

    if (c->leftover_offset == b->len) {
        iobuf_unref(b);
        c->leftover = NULL;
    }
    return moved;
}

static void keep_leftover(struct conn *c, const uint8_t *p, size_t size)
{
    c->leftover = iobuf_new(size);
    memcpy(iobuf_bytes(c->leftover), p, size);
    c->leftover_offset = 0;
}

/* One read: into the frame when its rest is large (no copy), else into the worker's scratch.
 * Returns ERR_AGAIN when the socket has no more for now. */
static enum err read_some(struct conn *c, size_t *n)
{
    uint8_t *scratch = c->worker->scratch;
    size_t rest = c->frame != NULL ? c->frame->len - c->frame_have : 0;
    bool direct = rest > SHORT_READ_BYTES && (rest > WORKER_SCRATCH_BYTES / 2 || c->large_frames);
    size_t most = c->large_frames || authenticator_is_pending(c->authenticator)
                      ? SHORT_READ_BYTES
                      : WORKER_SCRATCH_BYTES;
    enum err e = direct
                     ? stream_read(c->stream, worker_frame_bytes(c->frame) + c->frame_have, rest, n)
                     : stream_read(c->stream, scratch, most, n);

    if (e != ERR_NONE)
        return e;
    if (*n == 0)
        return ERR_CLOSED;
    if (direct) {
        c->frame_have += *n;
        account(c, (int64_t)*n);
        if (c->frame_have == c->frame->len)
            frame_whole(c);
        return *n < rest ? ERR_AGAIN : ERR_NONE;
    }

    size_t used = feed(c, scratch, *n);

    if (used < *n)
        keep_leftover(c, scratch + used, *n - used);
    return *n < most ? ERR_AGAIN : ERR_NONE;
}

/* Beyond the worker's share of bytes one connection may receive the rest of the request that it has
 * begun; it keeps that right until the request's buffer is given back. Else requests that have
 * begun could fill the share, each waiting for the others, and one larger than the share would
 * never be whole. */
static bool may_finish(const struct conn *c)
{
    const struct worker *w = c->worker;

    return c->frame != NULL && !authenticator_is_pending(c->authenticator) &&
           (w->finishing == NULL || w->finishing == c);
}

bool conn_is_starved(const struct conn *c)
{
    return !c->is_follower && c->worker->inflight_bytes >= c->worker->inflight_bytes_max &&
           c->inflight_bytes >= WORKER_SCRATCH_BYTES; /* small requests always get through */
}

/* Whether the Produce that is appending has waited long for its disk, or has enough requests behind
 * it. More of them would only take new memory, and leave the processor's cache before their turn.
 */
static bool has_slow_append(const struct conn *c)
{
    struct list_node *n = c->passed != NULL ? c->passed->next : c->requests.head.next;

    if (n == &c->requests.head)
        return false;

    const struct request *r = list_entry(n, struct request, node);

    return r->state == REQUEST_STARTED && request_is_produce(r) &&
           (c->inflight_bytes - (int64_t)r->frame_bytes >= READ_AHEAD_BYTES ||
            elapsed_ns(loop_now_ns(c->worker->loop), r->started_ns) >= ns_of_ms(SLOW_APPEND_MS));
}

/* The first request is under way, and may wait as long as its client likes: nothing behind it can
 * start. What is large stays in the socket until then, or it would hold the worker's share. */
static bool is_held_up(const struct conn *c)
{
    const struct request *first;

    if (list_empty(&c->requests) || c->inflight_bytes < WORKER_SCRATCH_BYTES)
        return false;
    if (has_slow_append(c))
        return true;
    first = list_entry(list_first(&c->requests), struct request, node);
    return first->state == REQUEST_STARTED && first->on_superseded == NULL &&
           !request_is_produce(first);
}

bool conn_may_read(const struct conn *c)
{
    if (c->reading_over || c->leftover != NULL || c->muted_until_ns != 0 ||
        !(c->frame != NULL || may_take_more(c)) || is_held_up(c))
        return false;
    return !conn_is_starved(c) || may_finish(c);
}

/* The same, and takes the right to finish when that is what lets it read. */
static bool begin_reading(struct conn *c)
{
    if (!conn_may_read(c))
        return false;
    if (conn_is_starved(c)) {
        c->worker->finishing = c;
        c->worker->load.was_starved = true;
    }
    return true;
}

/* C6: the socket reports no more events, and the first read that finds nothing is the last. Returns
 * whether the limits allowed a read. */
static bool read_after_hangup(struct conn *c)
{
    size_t n = 0;

    if (!c->hung_up || !begin_reading(c))
        return false;
    if (read_some(c, &n) == ERR_CLOSED || n == 0)
        c->reading_over = true;
    return true;
}

void conn_receive(struct conn *c)
{
    size_t total = 0, n = 0;
    enum err e = ERR_NONE;

    touch(c);
    while (e == ERR_NONE && total < READ_BYTES_PER_EVENT && !conn_is_postponed(c) &&
           begin_reading(c)) {
        e = read_some(c, &n);
        total += n;
        /* A large request is served while its bytes are in the processor's cache, and before the
         * next one needs a buffer. Its append runs when this callback has returned. */
        if (c->large_frames && c->frame == NULL)
            break;
    }
    if (e == ERR_CLOSED)
        c->reading_over = c->peer_ended = true; /* C9 */
    pump(c);
}

/* CQ. A hang-up ends the mute, so a reset counts as one only if the peer gains nothing by it. */
static void look_for_end(struct conn *c, bool is_reset)
{
    uint8_t byte;
    size_t n = 0;
    enum err e = stream_read(c->stream, &byte, 1, &n);

    touch(c);
    if (e == ERR_NONE && n > 0) {
        keep_leftover(c, &byte, 1);
    } else if (e != ERR_AGAIN || is_reset) {
        c->reading_over = c->peer_ended = true;
        if (is_reset && conn_has_only_fetches_queued(c))
            hang_up(c);
    }
    pump(c);
}

static void on_readable(struct conn *c)
{
    if (!conn_is_postponed(c) && conn_postpones_read(c))
        touch(c);
    else
        conn_receive(c);
}

/* CB */
static bool may_receive_together(const struct conn *c)
{
    return c->worker->batch != NULL && c->frame == NULL && !c->large_frames && !c->hung_up &&
           !authenticator_is_pending(c->authenticator) && !conn_is_postponed(c) && conn_may_read(c);
}

/* Returns whether the socket had no more bytes. */
static bool take_received(struct conn *c, const struct stream_transfer *t)
{
    size_t used = feed(c, t->in, t->size);

    if (used < t->size)
        keep_leftover(c, t->in + used, t->size - used);
    touch(c);
    return t->size > 0 && t->size < STREAM_BATCH_BYTES;
}

/* CB, for the first connections of worker->readable. A handler may close another connection, so no
 * request starts before all received bytes are taken and the connections are in lists again. */
static void receive_together(struct worker *w)
{
    struct stream_transfer transfers[STREAM_BATCH_MAX];
    struct list drained, unread;
    struct list_node *n;
    int count = 0;

    list_init(&drained);
    list_init(&unread);
    while (count < STREAM_BATCH_MAX && (n = list_pop_front(&w->readable)) != NULL) {
        struct conn *c = list_entry(n, struct conn, readable_node);

        if (may_receive_together(c))
            transfers[count++] = (struct stream_transfer){.stream = c->stream};
        else
            list_push_back(&unread, n);
    }
    w->batch->receive(w->batch, transfers, count);
    for (int i = 0; i < count; i++) {
        struct conn *c = conn_of_stream(transfers[i].stream);

        list_push_back(take_received(c, &transfers[i]) ? &drained : &unread, &c->readable_node);
    }
    while ((n = list_pop_front(&drained)) != NULL)
        pump(list_entry(n, struct conn, readable_node));
    while ((n = list_pop_front(&unread)) != NULL)
        on_readable(list_entry(n, struct conn, readable_node));
}

static void update_interest(struct conn *c)
{
    unsigned want = c->blocked ? STREAM_WRITABLE : 0;

    if (begin_reading(c) || conn_watches_for_end(c))
        want |= STREAM_READABLE;
    else if (!c->reading_over && !list_linked(&c->starved_node) &&
             c->worker->inflight_bytes >= c->worker->inflight_bytes_max)
        list_push_back(&c->worker->starved, &c->starved_node);
    stream_want(c->stream, c->hung_up ? 0 : want);
    if (c->hung_up && want != 0)
        conn_postpone(c, 0);
}

void conn_resume_starved(struct worker *w)
{
    struct conn *f = w->finishing;
    struct list waiting;
    struct list_node *n;

    if (f != NULL &&
        (f->inflight_bytes < WORKER_SCRATCH_BYTES || f->reading_over || f->muted_until_ns != 0))
        w->finishing = NULL;
    if (list_empty(&w->starved) ||
        (w->inflight_bytes >= w->inflight_bytes_max && w->finishing != NULL))
        return;
    list_init(&waiting);
    list_splice_back(&waiting, &w->starved);
    while ((n = list_pop_front(&waiting)) != NULL) {
        struct conn *c = list_entry(n, struct conn, starved_node);

        update_interest(c);
        if (conn_may_read(c))
            touch(c); /* its silence was ours */
    }
}

static void on_event(struct stream *s, unsigned events)
{
    struct conn *c = s->ctx;

    if (events & STREAM_HANGUP)
        c->movable.destination = NULL;
    if ((events & (STREAM_READABLE | STREAM_HANGUP)) != 0 && conn_watches_for_end(c)) {
        look_for_end(c, (events & STREAM_HANGUP) != 0);
        return;
    }
    if (events & STREAM_HANGUP) {
        touch(c); /* it may still have requests to serve (C6), so it is not dormant */
        hang_up(c);
        pump(c);
        return;
    }
    if (events & STREAM_WRITABLE) {
        c->blocked = false;
        conn_schedule_flush(c);
        update_interest(c);
    }
    if ((events & STREAM_READABLE) == 0 || list_linked(&c->readable_node))
        return;
    if (may_receive_together(c))
        list_push_back(&c->worker->readable, &c->readable_node);
    else
        on_readable(c);
}

/* ---- life ---- */

void conn_attach_stream(struct conn *c)
{
    stream_attach(c->stream, c->worker->loop, on_event, c);
}

void conn_open(struct worker *w, struct stream *s, const struct listener_config *listener)
{
    struct conn *c = xcalloc(1, sizeof *c);

    c->worker = c->first_worker = w;
    c->stream = s;
    c->listener = listener;
    c->principal = principal_new_anonymous(stream_peer_host(s));
    c->authenticator = authenticator_new(c, w, listener);
    list_init(&c->requests);
    heap_node_init(&c->postponed_node);
    ioqueue_init(&c->out);
    loop_timer_init(&c->unmute, w->loop, on_unmute);
    c->opened_ns = c->active_ns = loop_now_ns(w->loop);
    c->live_index = image_index(worker_image(w));
    list_push_back(&w->conns, &c->node);
    counter_add(&w->metrics.connections_accepted, 1);
    if (listener->controller) {
        c->length_have = 1; /* the zero that the quorum has read (client_sink.h) */
        c->on_probation = true;
        loop_timer_set(&c->unmute, after_ms(c->active_ns, CONTROLLER_PROBATION_MS));
    }
    c->movable = (struct movable){.on_review = conn_on_review, .is_pinned = listener->controller};
    movable_stay(&c->movable, c->active_ns);
    conn_attach_stream(c);
    update_interest(c);
}
