#include "raft-meta/image/partition_set.h"

#include <stdlib.h>
#include <string.h>

int topic_partition_cmp(const struct topic_partition *a, const struct topic_partition *b)
{
    int c = uuid_cmp(&a->topic, &b->topic);

    return c != 0 ? c : (a->partition > b->partition) - (a->partition < b->partition);
}

static int compare(const void *a, const void *b)
{
    return topic_partition_cmp(a, b);
}

void partition_set_clear(struct partition_set *s)
{
    free(s->v);
    *s = (struct partition_set){0};
}

void partition_set_add(struct partition_set *s, const struct topic_partition *p)
{
    if (s->n == s->capacity) {
        s->capacity = 2 * s->capacity + 4;
        s->v = xrealloc(s->v, (size_t)s->capacity * sizeof *s->v);
    }
    s->v[s->n++] = *p;
}

void partition_set_end(struct partition_set *s)
{
    int32_t n = 0;

    if (s->n == 0)
        return;
    qsort(s->v, (size_t)s->n, sizeof *s->v, compare);
    for (int32_t i = 1; i < s->n; i++) {
        if (topic_partition_cmp(&s->v[n], &s->v[i]) != 0)
            s->v[++n] = s->v[i];
    }
    s->n = n + 1;
}

bool partition_set_has(const struct partition_set *s, const struct topic_partition *p)
{
    return s->n > 0 && bsearch(p, s->v, (size_t)s->n, sizeof *s->v, compare) != NULL;
}

bool partition_set_eq(const struct partition_set *a, const struct partition_set *b)
{
    if (a->n != b->n)
        return false;
    for (int32_t i = 0; i < a->n; i++) {
        if (topic_partition_cmp(&a->v[i], &b->v[i]) != 0)
            return false;
    }
    return true;
}

bool partition_set_within(const struct partition_set *a, const struct partition_set *b)
{
    for (int32_t i = 0; i < a->n; i++) {
        if (!partition_set_has(b, &a->v[i]))
            return false;
    }
    return true;
}

bool partition_set_meets(const struct partition_set *a, const struct partition_set *b)
{
    for (int32_t i = 0; i < a->n; i++) {
        if (partition_set_has(b, &a->v[i]))
            return true;
    }
    return false;
}

struct partition_set partition_set_copy(const struct partition_set *s)
{
    struct partition_set copy = {.n = s->n, .capacity = s->n};

    if (s->n > 0) {
        copy.v = xmalloc((size_t)s->n * sizeof *copy.v);
        memcpy(copy.v, s->v, (size_t)s->n * sizeof *copy.v);
    }
    return copy;
}

static struct partition_set select_from(const struct partition_set *a,
                                        const struct partition_set *b, bool in_b)
{
    struct partition_set out = {0};

    for (int32_t i = 0; i < a->n; i++) {
        if (partition_set_has(b, &a->v[i]) == in_b)
            partition_set_add(&out, &a->v[i]);
    }
    return out;
}

struct partition_set partition_set_both(const struct partition_set *a,
                                        const struct partition_set *b)
{
    return select_from(a, b, true);
}

struct partition_set partition_set_without(const struct partition_set *a,
                                           const struct partition_set *b)
{
    return select_from(a, b, false);
}

int32_t partition_set_topic_end(const struct partition_set *s, int32_t first)
{
    int32_t end = first;

    while (end < s->n && uuid_eq(&s->v[end].topic, &s->v[first].topic))
        end++;
    return end;
}

struct partition_set partition_set_either(const struct partition_set *a,
                                          const struct partition_set *b)
{
    struct partition_set out = partition_set_copy(a);

    for (int32_t i = 0; i < b->n; i++)
        partition_set_add(&out, &b->v[i]);
    partition_set_end(&out);
    return out;
}

void partition_set_move(struct partition_set *to, struct partition_set *from)
{
    partition_set_clear(to);
    *to = *from;
    *from = (struct partition_set){0};
}
