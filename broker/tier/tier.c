#include "broker/tier/tier.h"

#include <stdlib.h>

#include "broker/tier/tier_keeper.h"

struct tier *tier_new(struct node *n, struct object_store *store, const char *prefix)
{
    struct tier *t = xcalloc(1, sizeof *t);

    t->bucket = tier_bucket_new(store, prefix, n->metrics);
    t->keeper = tier_keeper_new(n, t->bucket);
    return t;
}

void tier_start(struct tier *t)
{
    if (t != NULL)
        tier_keeper_start(t->keeper);
}

void tier_on_delta(struct tier *t, const struct image_delta *delta)
{
    if (t != NULL)
        tier_keeper_on_delta(t->keeper, delta);
}

void tier_cancel(struct tier *t)
{
    if (t != NULL)
        tier_bucket_cancel(t->bucket);
}

void tier_end(struct tier *t, struct message *over)
{
    if (t != NULL)
        tier_keeper_end(t->keeper, over);
    else
        over->run(over);
}

void tier_free(struct tier *t)
{
    if (t == NULL)
        return;
    tier_keeper_free(t->keeper);
    tier_bucket_free(t->bucket);
    free(t);
}
