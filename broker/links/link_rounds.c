#include "broker/links/link_rounds.h"

#include <stdlib.h>

struct link_rounds {
    struct node *node;
};

const char *link_group_state_name(enum link_group_state state)
{
    static const char *const names[] = {"waiting", "copied", "lowered", "moved", "failed"};

    return names[state];
}

struct link_rounds *link_rounds_new(struct node *n)
{
    struct link_rounds *r = xcalloc(1, sizeof *r);

    r->node = n;
    return r;
}

void link_rounds_start(struct link_rounds *r)
{
    (void)r;
}

void link_rounds_on_delta(struct link_rounds *r, const struct image_delta *delta)
{
    (void)r;
    (void)delta;
}

void link_rounds_end(struct link_rounds *r, struct message *over)
{
    loop_post(r->node->meta_loop, over);
}

void link_rounds_free(struct link_rounds *r)
{
    free(r);
}

enum err link_rounds_describe(struct link_rounds *r, struct str link, struct arena *a,
                              struct link_rounds_view *out)
{
    (void)r;
    (void)link;
    (void)a;
    *out = (struct link_rounds_view){0};
    return ERR_NOT_COORDINATOR;
}
