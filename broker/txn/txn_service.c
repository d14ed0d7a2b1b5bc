/* broker/txn/txn_service.c -- see txn_service.h. */
#include "broker/txn/txn_service.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/txn/txn_expiry.h"

static void on_create(struct worker *w)
{
    w->txns = xcalloc(1, sizeof *w->txns);
    txn_waits_init(&w->txns->waits, w);
}

static void on_start(struct worker *w)
{
    if (w->index == 0)
        w->txns->expiry = txn_expiry_new(w);
}

static void on_close(struct worker *w)
{
    txn_waits_close(&w->txns->waits);
    if (w->txns->expiry != NULL)
        txn_expiry_close(w->txns->expiry);
}

/* What it has proposed keeps group_service busy. */
static bool is_quiet(const struct worker *w)
{
    return list_empty(&w->txns->waits.waiting);
}

static void on_destroy(struct worker *w)
{
    txn_expiry_free(w->txns->expiry);
    free(w->txns);
}

const struct worker_service txn_service = {
    .create = on_create,
    .start = on_start,
    .close = on_close,
    .is_quiet = is_quiet,
    .destroy = on_destroy,
};

void txn_service_on_image(struct node *n)
{
    for (int i = 0; i < n->worker_count; i++)
        txn_waits_wake(&n->workers[i]->txns->waits);
}
