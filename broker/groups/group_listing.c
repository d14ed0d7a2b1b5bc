/* broker/groups/group_listing.c -- see group_listing.h. */
#include "broker/groups/group_listing.h"

#include <string.h>

struct listed_metadata {
    struct listed_metadata *next;
    struct str topics, rest; /* copies */
    struct bytes *to;
};

static struct str text_of(struct bytes b)
{
    return b.len > 0 ? (struct str){(const char *)b.ptr, b.len} : STR_EMPTY;
}

bool group_listing_add(struct group_listing *l, struct arena *a, const struct classic_protocol *p,
                       struct bytes *to)
{
    struct listed_metadata *m;

    if (!l->large || p->topics == NULL)
        return protocol_metadata(p, a, to);
    m = arena_alloc(a, sizeof *m);
    if (m == NULL || !arena_str(a, text_of(p->metadata), &m->rest))
        return false;
    if (l->pieces != NULL && str_eq(l->pieces->topics, text_of(p->topics->bytes)))
        m->topics = l->pieces->topics;
    else if (!arena_str(a, text_of(p->topics->bytes), &m->topics))
        return false;
    m->to = to;
    m->next = l->pieces;
    l->pieces = m;
    return true;
}

bool group_listing_finish(struct group_listing *l, struct arena *a)
{
    for (const struct listed_metadata *m = l->pieces; m != NULL; m = m->next) {
        int32_t size = m->topics.len + m->rest.len;
        uint8_t *whole = arena_alloc(a, (size_t)size);

        if (whole == NULL)
            return false;
        memcpy(whole, m->topics.ptr, (size_t)m->topics.len);
        memcpy(whole + m->topics.len, m->rest.ptr, (size_t)m->rest.len);
        *m->to = (struct bytes){whole, size};
    }
    return true;
}
