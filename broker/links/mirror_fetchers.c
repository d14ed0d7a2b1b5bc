#include "broker/links/mirror_fetchers.h"

#include <stdlib.h>

struct mirror_fetchers {
    struct node *node;
};

bool mirror_fetchers_lag(struct mirror_fetchers *f, const struct uuid *topic_id, int32_t partition,
                         struct mirror_lag *out)
{
    (void)f;
    (void)topic_id;
    (void)partition;
    (void)out;
    return false;
}

struct mirror_fetchers *mirror_fetchers_new(struct node *n)
{
    struct mirror_fetchers *f = xcalloc(1, sizeof *f);

    f->node = n;
    return f;
}

void mirror_fetchers_start(struct mirror_fetchers *f)
{
    (void)f;
}

void mirror_fetchers_on_delta(struct mirror_fetchers *f, const struct image_delta *delta)
{
    (void)f;
    (void)delta;
}

void mirror_fetchers_end(struct mirror_fetchers *f, struct message *over)
{
    loop_post(f->node->meta_loop, over);
}

void mirror_fetchers_free(struct mirror_fetchers *f)
{
    free(f);
}
