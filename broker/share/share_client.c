/* A call is always in one list. It starts in `unrouted`, moves to the `queued` and `sent` lists of
 * its route, and after a retriable error waits in `delayed` to be routed again. */
#include "broker/share/share_client.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/network/worker.h"
#include "broker/share/share_peer.h"
#include "broker/share/share_progress.h"
#include "broker/share/share_record.h"
#include "broker/share/share_replies.h"
#include "broker/share/share_server.h"
#include "broker/share/share_stores.h"
#include "protocol/base/hmap.h"

/* While calls are outstanding, the client looks for new leaders and for deadlines so often. It is
 * also the longest delay before a call is repeated. */
#define REVIEW_MS           25
#define WARNING_INTERVAL_MS 10000

struct call {
    struct list_node node;
    struct hmap_node by_id; /* while it is in a `sent` list */
    /* Each attempt has a new id, so that the result of an abandoned attempt is ignored. The id is 0
     * between attempts. */
    struct peer_share_request_peer_share_call wire;
    void (*done)(void *ctx, const struct share_result *result);
    void *ctx;
    uint64_t deadline_ns, retry_ns;
    int64_t delay_ms;
    enum err last_err;
    uint8_t bytes[]; /* the key and the state */
};

/* The way to one node. */
struct route {
    struct list_node node;
    struct share_client *client;
    int32_t node_id;
    struct share_peer *peer;     /* for another node */
    struct share_replies *local; /* for this node */
    struct list queued, sent;
};

struct share_client {
    struct worker *worker;
    int64_t timeout_ms;
    struct list routes, unrouted, delayed;
    struct hmap sent;
    int64_t call_count, last_id;
    struct message flush;
    bool is_flush_posted;
    struct loop_timer review;
    uint64_t review_ns, reviewed_index, next_warning_ns;
    struct peer_share_request_peer_share_call batch[SHARE_MESSAGE_ITEMS_MAX];
};

static struct call *call_of(struct list_node *n)
{
    return list_entry(n, struct call, node);
}

/* Whether the leader of the user's partition serves the call, and not the store. */
static bool is_for_leader(const struct call *call)
{
    return call->wire.kind == SHARE_CALL_PROGRESS || call->wire.kind == SHARE_CALL_SURVEY;
}

static void flush_soon(struct share_client *c)
{
    if (c->is_flush_posted)
        return;
    c->is_flush_posted = true;
    loop_post(c->worker->loop, &c->flush);
}

static void review_within(struct share_client *c, int64_t ms)
{
    uint64_t due_ns = after_ms(loop_now_ns(c->worker->loop), ms);

    if (loop_timer_is_set(&c->review) && c->review_ns <= due_ns)
        return;
    c->review_ns = due_ns;
    loop_timer_set(&c->review, due_ns);
}

/* ---- the steps of a call ---- */

static void detach(struct share_client *c, struct call *call)
{
    if (call->wire.id != 0)
        hmap_remove(&c->sent, &call->by_id);
    call->wire.id = 0;
    list_remove(&call->node);
}

static void move_to(struct share_client *c, struct call *call, struct list *to)
{
    detach(c, call);
    list_push_back(to, &call->node);
}

static void begin_attempt(struct route *r, struct call *call)
{
    move_to(r->client, call, &r->sent);
    call->wire.id = ++r->client->last_id;
    hmap_insert(&r->client->sent, &call->by_id, (uint64_t)call->wire.id);
}

static void delay(struct share_client *c, struct call *call, enum err why)
{
    call->last_err = why;
    call->delay_ms = MIN(call->delay_ms * 2 + 1, (int64_t)REVIEW_MS);
    call->retry_ns = after_ms(loop_now_ns(c->worker->loop), call->delay_ms);
    move_to(c, call, &c->delayed);
    review_within(c, call->delay_ms);
}

static void finish(struct share_client *c, struct call *call, struct share_result result)
{
    detach(c, call);
    c->call_count--;
    call->done(call->ctx, &result);
    free(call);
}

static void fail(struct share_client *c, struct call *call, enum err e)
{
    finish(c, call, (struct share_result){.err = e});
}

static void succeed(struct share_client *c, struct call *call, struct bytes value)
{
    bool is_progress = call->wire.kind == SHARE_CALL_PROGRESS;
    struct share_range *ranges = NULL;
    struct share_progress progress;
    struct share_state state;

    if (call->wire.kind == SHARE_CALL_SURVEY && value.len == 1 &&
        value.ptr[0] <= SHARE_BACKLOG_WAITING)
        finish(c, call, (struct share_result){.backlog = (enum share_backlog)value.ptr[0]});
    else if (is_progress && share_progress_decode(value, &progress))
        finish(c, call, (struct share_result){.progress = &progress});
    else if (!is_for_leader(call) && value.len <= 0)
        finish(c, call, (struct share_result){.state = NULL});
    else if (!is_for_leader(call) && share_record_decode_state(value, &state, &ranges))
        finish(c, call, (struct share_result){.state = &state});
    else
        delay(c, call, ERR_CORRUPT_MESSAGE);
    free(ranges);
}

/* The counter is the node's, so a load fences the earlier writes of all its workers. */
static int64_t sequence_after(struct node *n, int64_t stored)
{
    int64_t last = atomic_load(&n->share_sequence);

    while (!atomic_compare_exchange_weak(&n->share_sequence, &last, MAX(last, stored) + 1))
        continue;
    return MAX(last, stored) + 1;
}

/* After a recovery of the metadata, another process may have written in this leader epoch. */
static void on_stale_sequence(struct share_client *c, struct call *call, int64_t stored)
{
    if (call->wire.kind != SHARE_CALL_LOAD || stored >= SHARE_SEQUENCE_MAX / 2) {
        fail(c, call, ERR_FENCED_LEADER_EPOCH);
        return;
    }
    call->wire.sequence = sequence_after(c->worker->node, stored);
    delay(c, call, ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
}

static bool is_retriable(const struct call *call, enum err e)
{
    if (is_for_leader(call))
        return e == ERR_NOT_LEADER_OR_FOLLOWER || e == ERR_OFFSET_NOT_AVAILABLE;
    return e != ERR_FENCED_STATE_EPOCH && e != ERR_FENCED_LEADER_EPOCH && e != ERR_INVALID_REQUEST;
}

/* ---- routes ---- */

static void on_result(void *ctx, const struct peer_share_response_peer_share_result *result)
{
    struct share_client *c = ((struct route *)ctx)->client;
    struct hmap_node *found = hmap_first_with_hash(&c->sent, (uint64_t)result->id);
    enum err e = (enum err)result->error_code;

    if (found == NULL)
        return;

    struct call *call = CONTAINER_OF(found, struct call, by_id);

    if (e == ERR_NONE)
        succeed(c, call, result->value);
    else if (e == ERR_OUT_OF_ORDER_SEQUENCE_NUMBER)
        on_stale_sequence(c, call, result->sequence);
    else if (is_retriable(call, e))
        delay(c, call, e);
    else
        fail(c, call, e);
}

static void take_local_results(void *ctx)
{
    struct route *r = ctx;

    while (share_replies_final_count(r->local) > 0) {
        struct peer_share_response_peer_share_result result;
        void *value = share_replies_take(r->local, &result);

        on_result(r, &result);
        free(value);
    }
}

static void on_lost(void *ctx, enum err why)
{
    struct route *r = ctx;

    list_splice_back(&r->sent, &r->queued);
    list_for_each_safe (n, &r->sent)
        delay(r->client, call_of(n), why);
}

static bool needs_request(const struct route *r)
{
    return !list_empty(&r->queued) || (!list_empty(&r->sent) && !share_peer_has_request(r->peer));
}

static void on_peer_turn(void *ctx)
{
    struct route *r = ctx;

    if (needs_request(r))
        flush_soon(r->client);
}

static struct route *route_to(struct share_client *c, int32_t node_id)
{
    list_for_each (n, &c->routes)
        if (list_entry(n, struct route, node)->node_id == node_id)
            return list_entry(n, struct route, node);

    struct route *r = xcalloc(1, sizeof *r);

    r->client = c;
    r->node_id = node_id;
    list_init(&r->queued);
    list_init(&r->sent);
    list_push_back(&c->routes, &r->node);
    if (node_id == c->worker->node->config->node_id)
        r->local = share_replies_new(c->worker, take_local_results, r);
    else
        r->peer = share_peer_new(&(struct share_peer_options){.worker = c->worker,
                                                              .node_id = node_id,
                                                              .timeout_ms = c->timeout_ms,
                                                              .on_result = on_result,
                                                              .on_lost = on_lost,
                                                              .on_turn = on_peer_turn,
                                                              .ctx = r});
    return r;
}

/* Returns the node that serves the call, or -1. */
static int32_t destination(const struct image *i, const struct call *call)
{
    const struct partition_image *p = NULL;
    struct share_state_key key;

    if (!is_for_leader(call)) {
        const struct topic_image *t = share_topic_find(i);

        p = t != NULL ? topic_partition(t, share_topic_partition(t, call->wire.key)) : NULL;
    } else if (share_record_decode_key(call->wire.key, &key)) {
        const struct topic_image *t = image_topic_by_id(i, &key.topic_id);

        p = t != NULL ? topic_partition(t, key.partition) : NULL;
    }
    return p != NULL ? p->leader : -1;
}

static void route_call(struct share_client *c, struct call *call)
{
    const struct image *i = worker_image(c->worker);
    int32_t node_id = destination(i, call);

    if (c->worker->closing) {
        fail(c, call, ERR_COORDINATOR_NOT_AVAILABLE);
    } else if (node_id >= 0) {
        move_to(c, call, &route_to(c, node_id)->queued);
    } else if (is_for_leader(call)) {
        fail(c, call, ERR_LEADER_NOT_AVAILABLE);
    } else if (share_topic_find(i) != NULL) {
        delay(c, call, ERR_LEADER_NOT_AVAILABLE);
    } else if (call->wire.kind == SHARE_CALL_READ) {
        succeed(c, call, BYTES_NULL);
    } else {
        share_stores_want_topic(c->worker);
        delay(c, call, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    }
}

/* ---- sending ---- */

/* Begins an attempt for as many queued calls as one message takes, and returns their number. */
static int32_t fill_batch(struct route *r)
{
    int32_t count = 0;
    size_t bytes = 0;

    while (!list_empty(&r->queued) && count < SHARE_MESSAGE_ITEMS_MAX &&
           bytes < SHARE_MESSAGE_BYTES) {
        struct call *call = call_of(list_first(&r->queued));

        begin_attempt(r, call);
        r->client->batch[count++] = call->wire;
        bytes += (size_t)call->wire.key.len + (size_t)call->wire.state.len;
    }
    return count;
}

static void flush_local(struct route *r)
{
    struct share_client *c = r->client;
    int32_t count = fill_batch(r);

    for (int32_t k = 0; k < count; k++)
        share_replies_serve(r->local, &c->batch[k], 0);
    take_local_results(r);
    if (!list_empty(&r->queued))
        flush_soon(c);
}

static void flush_remote(struct route *r)
{
    if (!list_empty(&r->queued))
        share_peer_connect(r->peer);
    while (needs_request(r) && share_peer_is_ready(r->peer))
        share_peer_send(r->peer, r->client->batch, fill_batch(r));
}

static void on_flush(struct message *m)
{
    struct share_client *c = CONTAINER_OF(m, struct share_client, flush);
    struct list calls; /* without those that a done() adds meanwhile */

    c->is_flush_posted = false;
    list_init(&calls);
    list_splice_back(&calls, &c->unrouted);
    list_for_each_safe (n, &calls)
        route_call(c, call_of(n));
    list_for_each (n, &c->routes) {
        struct route *r = list_entry(n, struct route, node);

        if (r->local != NULL)
            flush_local(r);
        else
            flush_remote(r);
    }
    if (c->call_count > 0 && !c->worker->closing)
        review_within(c, REVIEW_MS);
}

/* ---- deadlines, retries and new leaders ---- */

static void time_out(struct share_client *c, struct call *call)
{
    const struct image *i = worker_image(c->worker);
    const struct topic_image *t = share_topic_find(i);
    uint64_t now_ns = loop_now_ns(c->worker->loop);

    if (t != NULL && !is_for_leader(call) && now_ns >= c->next_warning_ns) {
        c->next_warning_ns = after_ms(now_ns, WARNING_INTERVAL_MS);
        log_warn(c->worker->node->logger, "share",
                 SHARE_TOPIC_NAME "-%d (leader %d) was not available for %" PRId64 " ms: %s; its "
                                  "share partitions cannot confirm acknowledgements, so run "
                                  "`fluxmq status`",
                 share_topic_partition(t, call->wire.key), destination(i, call), c->timeout_ms,
                 err_name(call->last_err));
    }
    fail(c, call, ERR_COORDINATOR_NOT_AVAILABLE);
}

/* A former leader may be frozen or cut off, so a call does not wait for its response. */
static void review_calls(struct route *r, struct list *calls, const struct image *i)
{
    struct share_client *c = r->client;
    uint64_t now_ns = loop_now_ns(c->worker->loop);
    bool is_new_image = image_index(i) != c->reviewed_index;

    list_for_each_safe (n, calls) {
        if (now_ns >= call_of(n)->deadline_ns)
            time_out(c, call_of(n));
        else if (is_new_image && destination(i, call_of(n)) != r->node_id)
            move_to(c, call_of(n), &c->unrouted);
    }
}

static void on_review(struct loop_timer *t)
{
    struct share_client *c = CONTAINER_OF(t, struct share_client, review);
    const struct image *i = worker_image(c->worker);
    uint64_t now_ns = loop_now_ns(t->loop);

    list_for_each (n, &c->routes) {
        struct route *r = list_entry(n, struct route, node);

        review_calls(r, &r->queued, i);
        review_calls(r, &r->sent, i);
        if (r->local != NULL)
            share_replies_expire(r->local);
        else
            share_peer_check(r->peer);
    }
    c->reviewed_index = image_index(i);
    list_for_each_safe (n, &c->delayed) {
        if (now_ns >= call_of(n)->deadline_ns)
            time_out(c, call_of(n));
        else if (MAX(now_ns, c->review_ns) >= call_of(n)->retry_ns) /* a timer may be early */
            move_to(c, call_of(n), &c->unrouted);
    }
    list_for_each (n, &c->delayed)
        review_within(c, call_of(n)->delay_ms);
    flush_soon(c);
}

/* ---- the interface ---- */

static struct share_client *client_of(struct worker *w)
{
    if (w->share_client != NULL)
        return w->share_client;

    struct share_client *c = xcalloc(1, sizeof *c);

    c->worker = w;
    c->timeout_ms = config_number(w->node->config, NULL, "share.coordinator.write.timeout.ms");
    list_init(&c->routes);
    list_init(&c->unrouted);
    list_init(&c->delayed);
    hmap_init(&c->sent, w->seed);
    c->flush.run = on_flush;
    loop_timer_init(&c->review, w->loop, on_review);
    w->share_client = c;
    return c;
}

void share_client_send(struct worker *w, const struct share_call *call)
{
    bool is_write = call->kind == SHARE_CALL_WRITE;

    CHECK(!is_write || share_state_is_valid(call->state));

    struct share_client *c = client_of(w);
    struct call *copy = xmalloc(sizeof *copy + share_record_key_size(&call->key) +
                                (is_write ? share_record_state_size_max(call->state) : 0));

    *copy = (struct call){.wire = {.kind = (int8_t)call->kind,
                                   .state_epoch = (int64_t)call->state_epoch,
                                   .leader_epoch = call->leader_epoch,
                                   .sequence = sequence_after(w->node, 0)},
                          .done = call->done,
                          .ctx = call->ctx,
                          .deadline_ns = after_ms(loop_now_ns(w->loop), c->timeout_ms),
                          .last_err = ERR_REQUEST_TIMED_OUT};

    size_t key_size = share_record_encode_key(&call->key, copy->bytes);
    uint8_t *state = copy->bytes + key_size;
    size_t state_size = is_write ? share_record_encode_state(call->state, state) : 0;

    copy->wire.key = (struct bytes){copy->bytes, (int32_t)key_size};
    copy->wire.state = (struct bytes){state, (int32_t)state_size};
    list_push_back(&c->unrouted, &copy->node);
    c->call_count++;
    flush_soon(c);
}

void share_client_close(struct worker *w)
{
    struct share_client *c = w->share_client;

    if (c == NULL)
        return;
    list_for_each_safe (n, &c->routes) {
        struct route *r = list_entry(n, struct route, node);

        on_lost(r, ERR_CLOSED);
        if (r->local != NULL)
            share_replies_free(r->local);
        else
            share_peer_free(r->peer);
        free(r);
    }
    list_init(&c->routes);
    loop_timer_stop(&c->review);
    list_splice_back(&c->unrouted, &c->delayed);
    flush_soon(c); /* which fails the calls */
}

bool share_client_is_quiet(const struct worker *w)
{
    return w->share_client == NULL || !w->share_client->is_flush_posted;
}

void share_client_free(struct worker *w)
{
    if (w->share_client != NULL)
        hmap_deinit(&w->share_client->sent);
    free(w->share_client);
    w->share_client = NULL;
}
