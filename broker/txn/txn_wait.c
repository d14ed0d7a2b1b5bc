/* broker/txn/txn_wait.c -- see txn_wait.h. */
#include "broker/txn/txn_wait.h"

#include "broker/context/node_context.h"
#include "broker/network/worker.h"

static void finish(struct txn_wait *w, enum err e)
{
    loop_timer_stop(&w->timer);
    list_remove(&w->node);
    w->done(w, e);
}

/* Both sides exchange the flag. So either this image is the new one, or a wake is posted. */
static const struct txn_table *watch(struct txn_waits *waits)
{
    (void)atomic_exchange(&waits->wants_wake, true);
    return image_txns(worker_image(waits->worker));
}

static void on_wake(struct message *m)
{
    struct txn_waits *waits = CONTAINER_OF(m, struct txn_waits, wake);
    struct list looked_at;

    waits->is_watching = !list_empty(&waits->waiting);
    if (!waits->is_watching)
        return;

    const struct txn_table *table = watch(waits);

    /* A `done` may start the connection's next request, and that may start a wait. */
    list_init(&looked_at);
    list_splice_back(&looked_at, &waits->waiting);
    for (struct list_node *n; (n = list_pop_front(&looked_at)) != NULL;) {
        struct txn_wait *w = list_entry(n, struct txn_wait, node);

        list_push_back(&waits->waiting, n);
        if (w->is_met(w, table))
            finish(w, ERR_NONE);
    }
}

static void on_timeout(struct loop_timer *t)
{
    finish(CONTAINER_OF(t, struct txn_wait, timer), ERR_CONCURRENT_TRANSACTIONS);
}

void txn_wait_start(struct txn_waits *waits, struct txn_wait *w, int32_t timeout_ms)
{
    bool is_met = w->is_met(w, image_txns(worker_image(waits->worker)));

    if (!is_met && !waits->closed && !waits->is_watching) {
        waits->is_watching = true;
        is_met = w->is_met(w, watch(waits));
    }
    if (is_met || waits->closed) {
        w->done(w, is_met ? ERR_NONE : ERR_CONCURRENT_TRANSACTIONS);
        return;
    }
    list_push_back(&waits->waiting, &w->node);
    loop_timer_init(&w->timer, waits->worker->loop, on_timeout);
    loop_timer_set(&w->timer, after_ms(env_now_ns(waits->worker->node->env), timeout_ms));
}

void txn_waits_init(struct txn_waits *waits, struct worker *w)
{
    *waits = (struct txn_waits){.worker = w, .wake.run = on_wake};
    list_init(&waits->waiting);
}

void txn_waits_close(struct txn_waits *waits)
{
    waits->closed = true;
    (void)atomic_exchange(&waits->wants_wake, false);
    for (struct list_node *n; (n = list_first(&waits->waiting)) != NULL;)
        finish(list_entry(n, struct txn_wait, node), ERR_CONCURRENT_TRANSACTIONS);
}

void txn_waits_wake(struct txn_waits *waits)
{
    if (atomic_exchange(&waits->wants_wake, false))
        loop_post(waits->worker->loop, &waits->wake);
}
