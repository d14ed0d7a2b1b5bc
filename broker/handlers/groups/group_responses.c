/* broker/handlers/groups/group_responses.c -- parts that the responses of several kinds of group
 * have in common. */
#include "broker/handlers/groups/group.h"

int32_t group_count_topics(const struct partition_set *s)
{
    int32_t count = 0;

    for (int32_t k = 0; k < s->n; k = partition_set_topic_end(s, k))
        count++;
    return count;
}

bool group_copy_partitions(struct arena *a, const struct partition_set *s, int32_t first,
                           struct int32_array *out)
{
    int32_t count = partition_set_topic_end(s, first) - first;

    if (!CODEC_ARRAY_PLAIN(a, *out, count))
        return false;
    for (int32_t k = 0; k < count; k++)
        out->v[k] = s->v[first + k].partition;
    return true;
}

struct str group_why_not_found(const struct group_call *call, const struct live_group *g,
                               enum group_kind wanted)
{
    if (!group_exists(g))
        return request_text(call->request, "Group %.*s not found.", STR_ARG(call->group));
    return request_text(call->request, "Group %.*s is not a %.*s group.", STR_ARG(call->group),
                        STR_ARG(group_kind_name(wanted)));
}
