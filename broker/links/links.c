#include "broker/links/links.h"

#include "broker/links/link_rounds.h"
#include "broker/links/link_schemas.h"
#include "broker/links/mirror_fetchers.h"
#include "broker/links/mirror_sealer.h"

#include <stdlib.h>

struct links *links_new(struct node *n)
{
    struct links *l = xcalloc(1, sizeof *l);

    l->node = n;
    l->fetchers = mirror_fetchers_new(n);
    l->rounds = link_rounds_new(n);
    l->sealer = mirror_sealer_new(n);
    l->schemas = link_schemas_new(n);
    return l;
}

void links_start(struct links *l)
{
    mirror_fetchers_start(l->fetchers);
    link_rounds_start(l->rounds);
    mirror_sealer_start(l->sealer);
    link_schemas_start(l->schemas);
}

void links_on_delta(struct links *l, const struct image_delta *delta)
{
    mirror_fetchers_on_delta(l->fetchers, delta);
    link_rounds_on_delta(l->rounds, delta);
    mirror_sealer_on_delta(l->sealer, delta);
    link_schemas_on_delta(l->schemas, delta);
}

/* Each part posts `part_over` to the meta thread when it has ended. */
static void end_next_part(struct message *part_over)
{
    struct links *l = CONTAINER_OF(part_over, struct links, part_over);

    switch (l->parts_ended++) {
    case 0:
        mirror_fetchers_end(l->fetchers, part_over);
        break;
    case 1:
        link_rounds_end(l->rounds, part_over);
        break;
    case 2:
        mirror_sealer_end(l->sealer, part_over);
        break;
    case 3:
        link_schemas_end(l->schemas, part_over);
        break;
    default:
        loop_post(l->node->meta_loop, l->over);
    }
}

void links_end(struct links *l, struct message *over)
{
    l->over = over;
    l->part_over.run = end_next_part;
    end_next_part(&l->part_over);
}

void links_free(struct links *l)
{
    if (l == NULL)
        return;
    mirror_fetchers_free(l->fetchers);
    link_rounds_free(l->rounds);
    mirror_sealer_free(l->sealer);
    link_schemas_free(l->schemas);
    free(l);
}
