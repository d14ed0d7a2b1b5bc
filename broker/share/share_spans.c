#include "broker/share/share_spans.h"

#include <stdlib.h>

#include "protocol/base/check.h"

struct share_pass share_pass_begin(struct share_spans *spans)
{
    return (struct share_pass){.from = spans};
}

const struct share_span *share_pass_peek(const struct share_pass *p, int64_t last)
{
    if (p->next == p->from->count || p->from->v[p->next].first > last)
        return NULL;
    return &p->from->v[p->next];
}

bool share_pass_take(struct share_pass *p, int64_t last, struct share_span *out)
{
    if (share_pass_peek(p, last) == NULL)
        return false;
    *out = p->from->v[p->next];
    if (out->last <= last) {
        p->next++;
    } else {
        out->last = last;
        p->from->v[p->next].first = last + 1;
    }
    return true;
}

static bool continues(const struct share_span *a, const struct share_span *b)
{
    return a->last + 1 == b->first && a->holder == b->holder && a->state == b->state &&
           a->acquired_ns == b->acquired_ns && a->due_ns == b->due_ns && a->version == b->version &&
           a->first_delivery_size == b->first_delivery_size &&
           a->delivery_count == b->delivery_count && a->is_written == b->is_written;
}

void share_pass_put(struct share_pass *p, const struct share_span *s)
{
    if (p->to.count > 0) {
        struct share_span *previous = &p->to.v[p->to.count - 1];

        CHECK(previous->last < s->first); /* SH5: an offset has one state, and so one holder */
        if (continues(previous, s)) {
            previous->last = s->last;
            return;
        }
    }
    if (p->to.count == p->capacity) {
        p->capacity = MAX(2 * p->capacity, p->from->count - p->next + 2);
        p->to.v = xrealloc(p->to.v, (size_t)p->capacity * sizeof *p->to.v);
    }
    p->to.v[p->to.count++] = *s;
}

void share_pass_seek(struct share_pass *p, int64_t offset)
{
    struct share_span s;

    while (share_pass_take(p, offset - 1, &s))
        share_pass_put(p, &s);
}

void share_pass_end(struct share_pass *p)
{
    share_pass_seek(p, INT64_MAX);
    free(p->from->v);
    *p->from = p->to;
}
