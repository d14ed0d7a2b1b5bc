#include "broker/share/share_stores.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/network/worker.h"
#include "broker/share/share_import.h"
#include "broker/share/share_topic_creator.h"

struct share_stores {
    struct worker *worker; /* worker 0 */
    struct share_topic_creator creator;
    _Atomic(struct share_import *) import; /* NULL unless a state topic was lost */
    struct message review;
    /* What the next review has to do. Any thread sets them. */
    _Atomic bool is_posted, wants_topic, is_tick_due, is_wanted[SHARE_TOPIC_PARTITIONS_MAX];
    /* A host stays until the node ends, so finding it takes no lock. */
    _Atomic(struct share_store_host *) hosts[SHARE_TOPIC_PARTITIONS_MAX];
};

static void review_partition(struct share_stores *s, const struct topic_image *t, int32_t partition,
                             bool sweeps)
{
    struct replica *r = replica_manager_find(s->worker->node->replicas, &t->id, partition);
    struct share_store_host *h = atomic_load(&s->hosts[partition]);

    if (h == NULL && r == NULL)
        return;
    if (h == NULL) {
        h = share_store_host_new(s->worker, partition);
        atomic_store(&s->hosts[partition], h);
    }
    share_store_host_follow(h, r);
    replica_unref(r);
    if (sweeps && !worker_turn_is_long(s->worker))
        share_store_host_sweep(h);
}

static void on_review(struct message *m)
{
    struct share_stores *s = CONTAINER_OF(m, struct share_stores, review);

    /* A store would not order the read of the image after it, but an exchange does. */
    (void)atomic_exchange(&s->is_posted, false);
    if (s->worker->closing)
        return;

    const struct topic_image *t = share_topic_find(worker_image(s->worker));
    bool is_tick = atomic_exchange(&s->is_tick_due, false);

    if (is_tick)
        share_import_continue(s->import);
    if (atomic_exchange(&s->wants_topic, false) && t == NULL)
        share_topic_creator_try(&s->creator);
    for (int32_t p = 0; t != NULL && p < MIN(t->partition_count, SHARE_TOPIC_PARTITIONS_MAX); p++)
        if (atomic_exchange(&s->is_wanted[p], false) || is_tick)
            review_partition(s, t, p, is_tick);
}

static struct share_stores *stores_of(struct node *n)
{
    struct share_stores *found = atomic_load(&n->share_stores);

    if (found != NULL)
        return found;

    struct share_stores *s = xcalloc(1, sizeof *s);

    s->worker = s->creator.worker = n->workers[0];
    s->review.run = on_review;
    if (atomic_compare_exchange_strong(&n->share_stores, &found, s))
        return s;
    free(s);
    return found;
}

static void ask_for_review(struct share_stores *s, _Atomic bool *reason)
{
    atomic_store(reason, true);
    if (!atomic_exchange(&s->is_posted, true))
        loop_post(s->worker->loop, &s->review);
}

enum err share_stores_serve(struct worker *w, const struct peer_share_request_peer_share_call *call,
                            uint64_t caller_index, struct store_wait *wait,
                            struct share_outcome *out)
{
    const struct topic_image *t = share_topic_find(worker_image(w));

    if (t == NULL)
        return ERR_NOT_COORDINATOR;

    struct share_stores *s = stores_of(w->node);
    int32_t partition = share_topic_partition(t, call->key);
    struct share_store_host *h = atomic_load(&s->hosts[partition]);
    enum err e = h != NULL ? share_store_host_serve(h, w, call, caller_index, wait, out)
                           : ERR_NOT_COORDINATOR;

    if (e == ERR_NOT_COORDINATOR)
        ask_for_review(s, &s->is_wanted[partition]);
    return e;
}

void share_stores_want_topic(struct worker *w)
{
    struct share_stores *s = stores_of(w->node);

    ask_for_review(s, &s->wants_topic);
}

void share_stores_start(struct node *n)
{
    struct share_import *import = n->worker_count > 0 ? share_import_new(n->workers[0]) : NULL;

    if (import == NULL)
        return;

    struct share_stores *s = stores_of(n);

    s->import = import;
    ask_for_review(s, &s->is_tick_due);
}

void share_stores_tick(struct node *n, const struct image *i)
{
    if (n->worker_count == 0 || (share_topic_find(i) == NULL && n->share_stores == NULL))
        return;

    struct share_stores *s = stores_of(n);

    ask_for_review(s, &s->is_tick_due);
}

void share_stores_close(struct node *n)
{
    struct share_stores *s = atomic_load(&n->share_stores);

    for (int32_t p = 0; s != NULL && p < SHARE_TOPIC_PARTITIONS_MAX; p++)
        if (s->hosts[p] != NULL)
            share_store_host_follow(s->hosts[p], NULL);
}

bool share_stores_are_quiet(const struct node *n)
{
    const struct share_stores *s = n->share_stores;

    for (int32_t p = 0; s != NULL && p < SHARE_TOPIC_PARTITIONS_MAX; p++)
        if (s->hosts[p] != NULL && share_store_host_is_busy(s->hosts[p]))
            return false;
    return s == NULL || (!s->creator.is_busy && !share_import_is_busy(s->import));
}

void share_stores_free(struct node *n)
{
    struct share_stores *s = atomic_exchange(&n->share_stores, NULL);

    for (int32_t p = 0; s != NULL && p < SHARE_TOPIC_PARTITIONS_MAX; p++)
        if (s->hosts[p] != NULL)
            share_store_host_free(s->hosts[p]);
    if (s != NULL)
        share_import_free(s->import);
    free(s);
}
