/* broker/txn/txn_expiry.c -- see txn_expiry.h. */
#include "broker/txn/txn_expiry.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/groups/coordinator.h"
#include "broker/network/worker.h"
#include "broker/txn/txn_call.h"
#include "protocol/base/mutant.h"
#include "protocol/base/utf8.h"

#define TIMEOUT_CHECK_MS_MAX 1000
#define STEP_PAUSE_MS        10 /* between two parts of a walk */
#define LOGGED_PER_WALK      20
#define LOGGED_ID_MAX        200

struct txn_expiry {
    struct worker *worker;
    int32_t proposed; /* items on their way; a walk pauses until there are none */
    int32_t logged;
    struct loop_timer ongoing_timer, idle_timer;
    int64_t last_producer_id; /* of the walk over ongoing transactions; -1: at its start */
    char *last_id;            /* of the walk over all ids; NULL: at its start */
    int32_t last_id_size;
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
    return config_number(e->worker->node->config, NULL, key);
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

static void propose(struct txn_expiry *e, const struct image *i, const struct txn_image *txn)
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
    return setting(e, "transaction.remove.expired.transaction.cleanup.interval.ms");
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
            run_again(e, t, timeout_check_ms(e));
            return;
        }
        e->last_producer_id = x->producer_id;
        if (age_ms(e, i, x->start_ms) > x->timeout_ms)
            propose(e, i, x);
    }
    run_again(e, t, STEP_PAUSE_MS);
}

static void walk_ids(struct loop_timer *t)
{
    struct txn_expiry *e = CONTAINER_OF(t, struct txn_expiry, idle_timer);
    const struct image *i = worker_image(e->worker);
    int64_t expiration_ms = setting(e, "transactional.id.expiration.ms");
    struct str at = e->last_id != NULL ? (struct str){e->last_id, e->last_id_size} : STR_NULL;

    if (e->proposed > 0) {
        run_again(e, t, STEP_PAUSE_MS);
        return;
    }
    for (int steps = 0; steps < WORKER_TURN_ITEMS; steps++) {
        const struct txn_image *x = txn_table_next(image_txns(i), at);

        if (x == NULL) {
            free(e->last_id);
            e->last_id = NULL;
            run_again(e, t, idle_check_ms(e));
            return;
        }
        at = x->id;
        if (x->state != TXN_ONGOING && age_ms(e, i, x->update_ms) >= expiration_ms)
            propose(e, i, x);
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
