#include "broker/tier/tier.h"

#include <stdlib.h>

#include "broker/tier/tier_keeper.h"
#include "broker/tier/tier_reader.h"

struct tier *tier_new(struct node *n, struct object_store *store, const char *prefix)
{
    struct tier *t = xcalloc(1, sizeof *t);

    t->bucket = tier_bucket_new(store, prefix, n->metrics);
    t->keeper = tier_keeper_new(n, t->bucket);
    t->reader = tier_reader_new(n, t->bucket);
    return t;
}

void tier_start(struct tier *t)
{
    if (t != NULL)
        tier_keeper_start(t->keeper);
}

void tier_on_delta(struct tier *t, const struct image_delta *delta)
{
    if (t == NULL)
        return;
    tier_keeper_on_delta(t->keeper, delta);
    tier_reader_on_delta(t->reader, delta);
}

void tier_cancel(struct tier *t)
{
    if (t == NULL)
        return;
    tier_bucket_cancel(t->bucket);
    tier_reader_cancel(t->reader);
}

static void on_reader_over(struct message *m)
{
    struct tier *t = CONTAINER_OF(m, struct tier, reader_over);

    tier_keeper_end(t->keeper, t->over);
}

void tier_end(struct tier *t, struct message *over)
{
    if (t == NULL) {
        over->run(over);
        return;
    }
    t->over = over;
    t->reader_over.run = on_reader_over;
    tier_reader_end(t->reader, &t->reader_over);
}

void tier_free(struct tier *t)
{
    if (t == NULL)
        return;
    tier_reader_free(t->reader);
    tier_keeper_free(t->keeper);
    tier_bucket_free(t->bucket);
    free(t);
}
