/* broker/txn/txn_expiry.c -- see txn_expiry.h. */
#include "broker/txn/txn_expiry.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/groups/coordinator.h"
#include "broker/network/worker.h"
#include "broker/txn/txn_call.h"
#include "broker/txn/txn_eviction.h"
#include "protocol/base/mutant.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/fsm_txn.h"

#define TIMEOUT_CHECK_MS_MAX 1000
#define STEP_PAUSE_MS        10 /* between two parts of a walk */
#define LOGGED_PER_WALK      20
#define LOGGED_ID_MAX        200
#define IDLE_CHECK_MS_MIN    1000 /* unless the check interval itself is shorter */
#define STEP_BYTES_MAX                                                                             \
    (1 << 20) /* of the ids that one part proposes; commits queue behind them                      \
               */
#define EVICTION_LOG_PAUSE_MS 60000

struct txn_expiry {
    struct worker *worker;
    int32_t proposed; /* items on their way; a walk pauses until there are none */
    int32_t logged;
    struct loop_timer ongoing_timer, idle_timer;
    int64_t last_producer_id; /* of the walk over ongoing transactions; -1: at its start */
    char *last_id;            /* of the walk over all ids; NULL: at its start */
    int32_t last_id_size;
    int64_t expiration_ms; /* with which the last walk over all ids began */
    bool evicts;           /* that walk has an eviction */
    struct txn_eviction eviction;
    uint64_t next_eviction_log_ns;
};

struct expiring {
    struct group_ticket ticket;
    struct txn_expiry *owner;
    MetaTxnExpire body;
    MetaTxnProducer producer;
    int32_t timeout_ms;
    char id[];
};

static int64_t setting(const struct txn_expiry *e, const char *key)
{
    return config_number(e->worker->node->config, worker_image(e->worker), key);
}

static void run_again(struct txn_expiry *e, struct loop_timer *t, int64_t ms)
{
    loop_timer_set(t, after_ms(env_now_ns(e->worker->node->env), ms));
}

static int64_t age_ms(const struct txn_expiry *e, const struct image *i, int64_t then_ms)
{
    const struct node *n = e->worker->node;

    if (MUTANT(49)) /* in a quiet cluster, the time of the last command stands still */
        return image_time_ms(i) - then_ms;
    return cluster_time_age_ms(&n->images.time, then_ms, env_now_ns(n->env));
}

/* An item that failed is found again by the next walk. */
static void on_expired(struct group_ticket *t, enum err error)
{
    struct expiring *x = CONTAINER_OF(t, struct expiring, ticket);
    struct str id = {x->id, (int32_t)x->producer.transactional_id.len};

    if (error == ERR_NONE && !x->body.forget && x->owner->logged++ < LOGGED_PER_WALK)
        log_warn(x->owner->worker->node->logger, "txn",
                 "%.*s: aborted the transaction of producer %lld, because it was open for longer "
                 "than the producer's transaction.timeout.ms of %d",
                 STR_ARG(utf8_prefix(id, LOGGED_ID_MAX)), (long long)x->producer.id, x->timeout_ms);
    x->owner->proposed--;
    free(x);
}

static void propose(struct txn_expiry *e, const struct image *i, const struct txn_image *txn,
                    bool evicts)
{
    int32_t epoch;

    if (txn_check_coordinator(e->worker->node, i, txn->id, &epoch) != ERR_NONE)
        return;

    struct expiring *x = xcalloc(1, sizeof *x + (size_t)txn->id.len);
    struct txn_producer producer = {{x->id, txn->id.len}, txn->producer_id, txn->producer_epoch};

    memcpy(x->id, txn->id.ptr, (size_t)txn->id.len);
    x->owner = e;
    x->timeout_ms = txn->timeout_ms;
    txn_producer_fill(&x->producer, &producer, epoch);
    meta_txn_expire__init(&x->body);
    x->body.producer = &x->producer;
    x->body.serial = txn->serial;
    x->body.forget = txn->state != TXN_ONGOING;
    x->body.evicts = evicts;
    meta_group_batch__item__init(&x->ticket.item);
    x->ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE;
    x->ticket.item.txn_expire = &x->body;
    x->ticket.done = on_expired;
    e->proposed++;
    group_batch_add(coordinator_batch(e->worker->coordinator), &x->ticket);
}

static int64_t timeout_check_ms(const struct txn_expiry *e)
{
    int64_t ms = setting(e, "transaction.abort.timed.out.transaction.cleanup.interval.ms");

    return MIN(ms, TIMEOUT_CHECK_MS_MAX);
}

static int64_t idle_check_ms(const struct txn_expiry *e)
{
    int64_t ms = setting(e, "transaction.remove.expired.transaction.cleanup.interval.ms");

    return MIN(ms, MAX(e->expiration_ms, (int64_t)IDLE_CHECK_MS_MIN));
}

/* A shorter expiration and a lack of room do not wait for the check interval. */
static void hasten_idle_check(struct txn_expiry *e, const struct image *i)
{
    if (e->last_id == NULL &&
        (setting(e, "transactional.id.expiration.ms") < e->expiration_ms || txn_ids_are_crowded(i)))
        run_again(e, &e->idle_timer, 0);
}

static void walk_ongoing(struct loop_timer *t)
{
    struct txn_expiry *e = CONTAINER_OF(t, struct txn_expiry, ongoing_timer);
    const struct image *i = worker_image(e->worker);
    int steps = e->proposed == 0 ? WORKER_TURN_ITEMS : 0;

    if (steps > 0 && e->last_producer_id < 0)
        e->logged = 0;
    while (steps-- > 0) {
        const struct txn_image *x = txn_table_next_ongoing(image_txns(i), e->last_producer_id);

        if (x == NULL) {
            e->last_producer_id = -1;
            hasten_idle_check(e, i);
            run_again(e, t, timeout_check_ms(e));
            return;
        }
        e->last_producer_id = x->producer_id;
        if (age_ms(e, i, x->start_ms) > x->timeout_ms)
            propose(e, i, x, false);
    }
    run_again(e, t, STEP_PAUSE_MS);
}

static void begin_walk_of_ids(struct txn_expiry *e, const struct image *i)
{
    const struct node *n = e->worker->node;
    uint64_t now_ns = env_now_ns(n->env);
    struct str example = STR_NULL;

    e->expiration_ms = setting(e, "transactional.id.expiration.ms");
    e->evicts =
        txn_ids_are_crowded(i) && txn_eviction_choose(image_txns(i), &e->eviction, &example);
    if (!e->evicts || now_ns < e->next_eviction_log_ns)
        return;
    e->next_eviction_log_ns = after_ms(now_ns, EVICTION_LOG_PAUSE_MS);
    log_warn(n->logger, "txn",
             "the cluster's %d transactional ids are near their limit, so ids like %.*s are "
             "evicted once they have been idle for %lld s; make that application reuse its ids, or "
             "shorten transactional.id.expiration.ms",
             pmap_count(&image_txns(i)->ids), STR_ARG(utf8_prefix(example, LOGGED_ID_MAX)),
             (long long)(age_ms(e, i, e->eviction.update_ms) / 1000));
}

/* As in Kafka, an id stays until its transactions are complete, so that InitProducerId waits. */
static bool forget_if_due(struct txn_expiry *e, const struct image *i, const struct txn_image *x)
{
    bool has_expired = age_ms(e, i, x->update_ms) >= e->expiration_ms;

    if (!(has_expired || (e->evicts && txn_eviction_takes(&e->eviction, x))) ||
        !txn_table_is_idle(image_txns(i), x))
        return false;
    propose(e, i, x, !has_expired);
    return true;
}

static void walk_ids(struct loop_timer *t)
{
    struct txn_expiry *e = CONTAINER_OF(t, struct txn_expiry, idle_timer);
    const struct image *i = worker_image(e->worker);
    int64_t bytes = 0;
    struct str at = e->last_id != NULL ? (struct str){e->last_id, e->last_id_size} : STR_NULL;

    if (e->proposed > 0) {
        run_again(e, t, STEP_PAUSE_MS);
        return;
    }
    if (e->last_id == NULL)
        begin_walk_of_ids(e, i);
    for (int steps = 0; steps < WORKER_TURN_ITEMS && bytes < STEP_BYTES_MAX; steps++) {
        const struct txn_image *x = txn_table_next(image_txns(i), at);

        if (x == NULL) {
            free(e->last_id);
            e->last_id = NULL;
            run_again(e, t, idle_check_ms(e));
            return;
        }
        at = x->id;
        bytes += forget_if_due(e, i, x) ? x->id.len : 0;
    }
    e->last_id = xrealloc(e->last_id, (size_t)at.len);
    memcpy(e->last_id, at.ptr, (size_t)at.len);
    e->last_id_size = at.len;
    run_again(e, t, STEP_PAUSE_MS);
}

struct txn_expiry *txn_expiry_new(struct worker *w)
{
    struct txn_expiry *e = xcalloc(1, sizeof *e);

    e->worker = w;
    e->last_producer_id = -1;
    e->expiration_ms = setting(e, "transactional.id.expiration.ms");
    loop_timer_init(&e->ongoing_timer, w->loop, walk_ongoing);
    loop_timer_init(&e->idle_timer, w->loop, walk_ids);
    run_again(e, &e->ongoing_timer, timeout_check_ms(e));
    run_again(e, &e->idle_timer, idle_check_ms(e));
    return e;
}

void txn_expiry_close(struct txn_expiry *e)
{
    loop_timer_stop(&e->ongoing_timer);
    loop_timer_stop(&e->idle_timer);
}

void txn_expiry_free(struct txn_expiry *e)
{
    if (e != NULL)
        free(e->last_id);
    free(e);
}
