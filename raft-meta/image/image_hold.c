/* raft-meta/image/image_hold.c -- the holds of an image cache (image.h). */
#include <stdlib.h>

#include "raft-meta/image/image.h"

struct image_hold {
    struct image *image;
    size_t refs;
};

struct image_hold *image_cache_hold(struct image_cache *c, struct image *i)
{
    struct image_hold *h = i == c->image ? c->hold : NULL;

    if (h == NULL) {
        h = xmalloc(sizeof *h);
        *h = (struct image_hold){image_ref(i), i == c->image};
    }
    if (i == c->image)
        c->hold = h;
    h->refs++;
    return h;
}

void image_hold_release(struct image_hold *h)
{
    if (h == NULL || --h->refs > 0)
        return;
    image_unref(h->image);
    free(h);
}
