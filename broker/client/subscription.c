#include "broker/client/subscription.h"

static bool add_matches(struct admin *a, const struct regex *pattern, struct partition_list *out)
{
    const struct metadata_response *m = admin_metadata(a, NULL, -1);

    for (int32_t i = 0; m != NULL && i < m->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *t = &m->topics.v[i];

        if (t->is_internal || t->name.len <= 0 ||
            !regex_matches(pattern, t->name.ptr, (size_t)t->name.len))
            continue;
        for (int32_t p = 0; p < t->partitions.n; p++)
            (void)partitions_add(a, out, t->name, p);
    }
    return m != NULL;
}

bool subscription_list(struct admin *a, const struct subscription *s, struct partition_list *out)
{
    for (int32_t t = 0; t < s->topics.n; t++)
        if (!partitions_add_topic(a, out, s->topics.v[t], s->partitions))
            return false;
    if (s->pattern != NULL && !add_matches(a, s->pattern, out))
        return false;
    partitions_sort(out);
    return true;
}

struct str_array subscription_topics(struct admin *a, const struct partition_list *l)
{
    struct str_array topics = {admin_alloc(a, (size_t)l->n, sizeof *topics.v), 0};

    for (int32_t i = 0; i < l->n; i++)
        if (i == 0 || !str_eq(l->v[i - 1].topic, l->v[i].topic))
            topics.v[topics.n++] = l->v[i].topic;
    return topics;
}
