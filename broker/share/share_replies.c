#include "broker/share/share_replies.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/share/share_progress.h"
#include "broker/share/share_stores.h"
#include "broker/share/share_survey.h"
#include "protocol/base/mutant.h"

/* It is twice the number of share partitions that a cluster may have. */
#define WAITING_MAX 200000

struct reply {
    struct list_node node;
    struct share_replies *owner;
    int64_t id;
    bool is_read;
    enum err err;
    struct share_outcome outcome;
    uint64_t deadline_ns;
    struct store_wait store; /* until it is done, only a change of leader ends `wait` */
    struct replica_wait wait;
    _Atomic bool is_woken;
};

struct share_replies {
    struct worker *worker;
    void (*on_final)(void *ctx); /* NULL: it is freed when `wake` arrives */
    void *ctx;
    int64_t timeout_ms;
    struct list waiting, final; /* the oldest first */
    int32_t waiting_count, final_count;
    struct message wake;
    _Atomic bool is_posted;
};

/* SH1. If the reply need not wait, it sets the reply's error and returns true. */
static bool is_final(struct reply *r)
{
    const struct share_outcome *o = &r->outcome;

    if (r->err != ERR_NONE || o->replica == NULL || (MUTANT(301) && r->store.job == NULL))
        return true;
    if (!replica_acknowledged(o->replica, -1, o->leader_epoch, o->required_offset, &r->err))
        return false;
    if (r->err == ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        r->err = r->is_read ? ERR_NONE : ERR_NOT_ENOUGH_REPLICAS;
    else if (r->err != ERR_NONE)
        r->err = ERR_NOT_COORDINATOR;
    return true;
}

static void make_final(struct share_replies *q, struct reply *r)
{
    store_wait_cancel(&r->store);
    if (r->wait.wake != NULL)
        replica_wait_remove(r->outcome.replica, &r->wait);
    replica_unref(r->outcome.replica);
    list_remove(&r->node);
    q->waiting_count--;
    list_push_back(&q->final, &r->node);
    q->final_count++;
}

/* It runs on any thread, with the replica's lock, which make_final() waits for. */
static void on_replica(struct replica_wait *wait, UNUSED enum replica_event event)
{
    struct reply *r = CONTAINER_OF(wait, struct reply, wait);
    struct share_replies *q = r->owner;

    atomic_store(&r->is_woken, true);
    if (!atomic_exchange(&q->is_posted, true))
        loop_post(q->worker->loop, &q->wake);
}

static void finish_or_wait(struct share_replies *q, struct reply *r)
{
    if (!is_final(r)) {
        atomic_store(&r->is_woken, false);
        r->wait = (struct replica_wait){.offset = r->outcome.required_offset, .wake = on_replica};
        (void)replica_wait_add(r->outcome.replica, &r->wait);
        if (!is_final(r)) /* the replica may have moved before the wait was added */
            return;
    }
    make_final(q, r);
}

static void on_wake(struct message *m)
{
    struct share_replies *q = CONTAINER_OF(m, struct share_replies, wake);

    if (q->on_final == NULL) {
        free(q);
        return;
    }
    atomic_store(&q->is_posted, false);
    list_for_each_safe (n, &q->waiting) {
        struct reply *r = list_entry(n, struct reply, node);

        if (atomic_load(&r->is_woken))
            finish_or_wait(q, r);
    }
    if (q->final_count > 0)
        q->on_final(q->ctx);
}

static void on_stored(struct store_wait *w, enum err e, const struct share_outcome *out)
{
    struct reply *r = CONTAINER_OF(w, struct reply, store);
    struct share_replies *q = r->owner;

    replica_wait_remove(r->outcome.replica, &r->wait);
    r->err = e;
    r->outcome = *out;
    finish_or_wait(q, r);
    if (q->final_count > 0 && !atomic_exchange(&q->is_posted, true))
        loop_post(q->worker->loop, &q->wake);
}

void share_replies_serve(struct share_replies *q,
                         const struct peer_share_request_peer_share_call *call,
                         uint64_t caller_index)
{
    struct reply *r = xmalloc(sizeof *r);

    *r = (struct reply){.owner = q,
                        .id = call->id,
                        .store.done = on_stored,
                        .is_read = call->kind == SHARE_CALL_READ,
                        .deadline_ns = after_ms(loop_now_ns(q->worker->loop), q->timeout_ms)};
    if (call->kind == SHARE_CALL_PROGRESS)
        r->err = share_progress_serve(q->worker, call, caller_index, &r->outcome);
    else if (call->kind == SHARE_CALL_SURVEY)
        r->err = share_survey_serve(q->worker, call, caller_index, &r->outcome);
    else if (q->waiting_count < WAITING_MAX)
        r->err = share_stores_serve(q->worker, call, caller_index, &r->store, &r->outcome);
    else
        r->err = ERR_COORDINATOR_NOT_AVAILABLE;
    list_push_back(&q->waiting, &r->node);
    q->waiting_count++;
    finish_or_wait(q, r);
}

static void expire_until(struct share_replies *q, uint64_t now_ns)
{
    list_for_each_safe (n, &q->waiting) {
        struct reply *r = list_entry(n, struct reply, node);

        if (r->deadline_ns > now_ns)
            return;
        r->err = ERR_REQUEST_TIMED_OUT;
        make_final(q, r);
    }
}

void share_replies_expire(struct share_replies *q)
{
    expire_until(q, loop_now_ns(q->worker->loop));
}

int32_t share_replies_final_count(const struct share_replies *q)
{
    return q->final_count;
}

void *share_replies_take(struct share_replies *q, struct peer_share_response_peer_share_result *out)
{
    struct list_node *n = list_pop_front(&q->final);

    CHECK(n != NULL);

    struct reply *r = list_entry(n, struct reply, node);
    uint8_t *value = r->outcome.value;

    *out = (struct peer_share_response_peer_share_result){
        .id = r->id,
        .error_code = err_to_wire(r->err),
        .value = {value, r->err == ERR_NONE ? r->outcome.value_size : 0},
        .sequence = r->outcome.stored_sequence,
    };
    q->final_count--;
    free(r);
    return value;
}

struct share_replies *share_replies_new(struct worker *w, void (*on_final)(void *ctx), void *ctx)
{
    struct share_replies *q = xcalloc(1, sizeof *q);

    q->worker = w;
    q->on_final = on_final;
    q->ctx = ctx;
    q->timeout_ms = config_number(w->node->config, NULL, "share.coordinator.write.timeout.ms");
    q->wake.run = on_wake;
    list_init(&q->waiting);
    list_init(&q->final);
    return q;
}

void share_replies_free(struct share_replies *q)
{
    expire_until(q, UINT64_MAX);
    list_for_each_safe (n, &q->final) {
        struct reply *r = list_entry(n, struct reply, node);

        free(r->outcome.value);
        free(r);
    }
    q->on_final = NULL;
    if (!atomic_load(&q->is_posted))
        free(q);
}
