/* broker/handlers/groups/streams_endpoints.c -- the map from endpoints to partitions, by which
 * interactive queries find the instance that has a key. */
#include "broker/handlers/groups/streams_request.h"

#include <stdlib.h>

struct listing {
    struct arena *arena;
    const struct group_streams *group;
    const struct streams_topology *topology;
    const struct streams_plan *plan;
};

static int by_endpoint(const void *a, const void *b)
{
    const MetaStreamsMember *x = (*(const struct consumer_member *const *)a)->streams->record;
    const MetaStreamsMember *y = (*(const struct consumer_member *const *)b)->streams->record;
    int order = str_cmp(streams_text(x->endpoint_host), streams_text(y->endpoint_host));

    if (order != 0)
        return order;
    return (x->endpoint_port > y->endpoint_port) - (x->endpoint_port < y->endpoint_port);
}

/* The threads of an instance share its endpoint, so their tasks are listed together. */
static struct partition_set tasks_of(const struct listing *l,
                                     const struct consumer_member *const *members, int32_t count)
{
    struct partition_set all = {.v = NULL};

    for (int32_t m = 0; m < count; m++)
        group_streams_add_served(l->group, members[m], &all);
    for (int32_t k = 0; k < all.n; k++) /* several processes may name the same endpoint */
        all.v[k] = task_key(task_of(&all.v[k]), task_role_of(&all.v[k]), 0);
    partition_set_end(&all);
    return all;
}

static const struct int32_array *inputs_of(const struct listing *l,
                                           const struct topic_partition *key)
{
    return &l->topology->subtopologies[task_of(key).subtopology].inputs;
}

/* A topic with fewer partitions than its subtopology has tasks is not read by the last tasks. */
static bool fill_topic(const struct listing *l, const struct partition_set *tasks, int32_t first,
                       int32_t topic, struct streams_group_heartbeat_response_topic_partition *out)
{
    struct partition_set read = {.v = tasks->v + first};

    while (first + read.n < tasks->n && uuid_eq(&read.v[read.n].topic, &read.v[0].topic) &&
           read.v[read.n].partition < l->plan->existing[topic])
        read.n++;
    return arena_str(l->arena, l->topology->topics[topic].name, &out->topic) &&
           group_copy_partitions(l->arena, &read, 0, &out->partitions);
}

/* Whether any of the tasks of one subtopology, which begin at `first`, reads the topic. */
static bool reads(const struct listing *l, const struct topic_partition *first, int32_t topic)
{
    return first->partition < l->plan->existing[topic];
}

static bool fill_role(const struct listing *l, struct partition_set tasks,
                      struct streams_group_heartbeat_response_topic_partition **out, int32_t *count)
{
    size_t topics = 0;

    for (int32_t k = 0; k < tasks.n; k = partition_set_topic_end(&tasks, k)) {
        const struct int32_array *inputs = inputs_of(l, &tasks.v[k]);

        for (int32_t n = 0; n < inputs->n; n++)
            topics += reads(l, &tasks.v[k], inputs->v[n]);
    }
    *out = arena_array(l->arena, topics + 1, sizeof **out);
    *count = 0;
    if (*out == NULL)
        return false;
    for (int32_t k = 0; k < tasks.n; k = partition_set_topic_end(&tasks, k)) {
        const struct int32_array *inputs = inputs_of(l, &tasks.v[k]);

        for (int32_t n = 0; n < inputs->n; n++) {
            if (reads(l, &tasks.v[k], inputs->v[n]) &&
                !fill_topic(l, &tasks, k, inputs->v[n], &(*out)[(*count)++]))
                return false;
        }
    }
    return true;
}

static bool fill_endpoint(const struct listing *l, const struct consumer_member *const *members,
                          int32_t count,
                          struct streams_group_heartbeat_response_endpoint_to_partitions *out)
{
    const MetaStreamsMember *record = members[0]->streams->record;
    struct partition_set tasks = tasks_of(l, members, count);
    bool ok = arena_str(l->arena, streams_text(record->endpoint_host), &out->user_endpoint.host) &&
              fill_role(l, tasks_in_role(&tasks, TASK_ACTIVE), &out->active_partitions.v,
                        &out->active_partitions.n) &&
              fill_role(l, tasks_in_role(&tasks, TASK_STANDBY), &out->standby_partitions.v,
                        &out->standby_partitions.n);

    out->user_endpoint.port = (uint16_t)record->endpoint_port;
    partition_set_clear(&tasks);
    return ok;
}

bool streams_fill_endpoints(struct arena *a, const struct group_streams *g,
                            const struct streams_plan *plan,
                            struct streams_group_heartbeat_response *out)
{
    const struct listing l = {a, g, group_streams_topology(g), plan};
    const struct group_consumer *group = group_streams_members(g);
    const struct consumer_member **members =
        arena_array(a, (size_t)consumer_member_count(group) + 1, sizeof *members);
    const struct consumer_member *m = NULL;
    int32_t count = 0;

    if (members == NULL)
        return false;
    while ((m = consumer_member_next(group, m)) != NULL) {
        if (m->streams->record->has_endpoint)
            members[count++] = m;
    }
    qsort(members, (size_t)count, sizeof *members, by_endpoint);
    if (!CODEC_ARRAY(a, out->partitions_by_user_endpoint, count,
                     streams_group_heartbeat_response_endpoint_to_partitions))
        return false;
    out->partitions_by_user_endpoint.n = 0;
    for (int32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && by_endpoint(&members[first], &members[end]) == 0)
            end++;
        if (!fill_endpoint(
                &l, members + first, end - first,
                &out->partitions_by_user_endpoint.v[out->partitions_by_user_endpoint.n++]))
            return false;
    }
    return true;
}
