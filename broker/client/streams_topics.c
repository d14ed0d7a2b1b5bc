#include "broker/client/streams_topics.h"

#include <stdlib.h>

#include "broker/client/subscription.h"

int32_t streams_topics_subtopologies(const struct group_view *g,
                                     const struct streams_group_describe_response_subtopology **out)
{
    *out = NULL;
    if (g->streams == NULL || g->streams->topology == NULL)
        return 0;
    *out = g->streams->topology->subtopologies.v;
    return MAX(g->streams->topology->subtopologies.n, 0);
}

/* Here a list with only the partition 0 of each topic serves as a set of topics. */
static void add_topics(struct admin *a, const struct streams_group_describe_response_subtopology *s,
                       unsigned kinds, struct partition_list *out)
{
    for (int32_t i = 0; (kinds & STREAMS_TOPICS_SOURCE) != 0 && i < s->source_topics.n; i++)
        (void)partitions_add(a, out, s->source_topics.v[i], 0);
    for (int32_t i = 0;
         (kinds & STREAMS_TOPICS_REPARTITION) != 0 && i < s->repartition_source_topics.n; i++)
        (void)partitions_add(a, out, s->repartition_source_topics.v[i].name, 0);
    for (int32_t i = 0; (kinds & STREAMS_TOPICS_CHANGELOG) != 0 && i < s->state_changelog_topics.n;
         i++)
        (void)partitions_add(a, out, s->state_changelog_topics.v[i].name, 0);
}

struct str_array streams_topics_list(struct admin *a, const struct group_view *g, unsigned kinds)
{
    const struct streams_group_describe_response_subtopology *s;
    int32_t count = streams_topics_subtopologies(g, &s), kept = 0;
    struct partition_list topics = {0}, unwanted = {0};

    for (int32_t i = 0; i < count; i++) {
        add_topics(a, &s[i], kinds, &topics);
        add_topics(a, &s[i], STREAMS_TOPICS_SOURCE & ~kinds, &unwanted);
    }
    partitions_sort(&topics);
    partitions_sort(&unwanted);
    for (int32_t i = 0; i < topics.n; i++)
        if (partitions_find(&unwanted, topics.v[i].topic, 0) < 0)
            topics.v[kept++] = topics.v[i];
    topics.n = kept;
    return subscription_topics(a, &topics);
}

static int by_name(const void *left, const void *right)
{
    return str_cmp(*(const struct str *)left, *(const struct str *)right);
}

bool streams_topics_have(struct str_array topics, struct str topic)
{
    return topics.n > 0 &&
           bsearch(&topic, topics.v, (size_t)topics.n, sizeof topic, by_name) != NULL;
}

struct str_array streams_topics_unread(struct admin *a, const struct group_view *g)
{
    struct str_array read =
        streams_topics_list(a, g, STREAMS_TOPICS_SOURCE | STREAMS_TOPICS_REPARTITION);
    struct partition_list unread = {0};

    for (int32_t i = 0; read.n > 0 && i < g->committed.n; i++)
        if (!streams_topics_have(read, g->committed.v[i].topic))
            (void)partitions_add(a, &unread, g->committed.v[i].topic, 0);
    partitions_sort(&unread);
    return subscription_topics(a, &unread);
}

/* A subtopology has as many tasks as its largest topic has partitions, so a task need not have a
 * partition in each topic. */
static void add_existing(struct admin *a, const struct group_view *g, struct str topic,
                         struct int32_array indexes, struct partition_list *out)
{
    for (int32_t i = 0; i < indexes.n; i++)
        if (partitions_find(&g->sources, topic, indexes.v[i]) >= 0)
            (void)partitions_add(a, out, topic, indexes.v[i]);
}

static void add_tasks(struct admin *a, const struct group_view *g,
                      const struct streams_group_describe_response_task_ids *tasks,
                      struct partition_list *out)
{
    const struct streams_group_describe_response_subtopology *s;
    int32_t count = streams_topics_subtopologies(g, &s), at = 0;

    while (at < count && !str_eq(s[at].subtopology_id, tasks->subtopology_id))
        at++;
    for (int32_t i = 0; at < count && i < s[at].source_topics.n; i++)
        add_existing(a, g, s[at].source_topics.v[i], tasks->partitions, out);
    for (int32_t i = 0; at < count && i < s[at].repartition_source_topics.n; i++)
        add_existing(a, g, s[at].repartition_source_topics.v[i].name, tasks->partitions, out);
}

bool streams_topics_find_partitions(struct admin *a, struct group_view *g)
{
    struct str_array topics =
        streams_topics_list(a, g, STREAMS_TOPICS_SOURCE | STREAMS_TOPICS_REPARTITION);

    if (topics.n == 0)
        return true;

    const struct metadata_response *m = admin_metadata(a, topics.v, topics.n);

    if (m == NULL)
        return false;
    for (int32_t t = 0; t < m->topics.n; t++)
        for (int32_t p = 0; p < m->topics.v[t].partitions.n; p++)
            (void)partitions_add(a, &g->sources, m->topics.v[t].name,
                                 m->topics.v[t].partitions.v[p].partition_index);
    partitions_sort(&g->sources);
    for (int32_t i = 0; i < g->member_count; i++) {
        const struct streams_group_describe_response_assignment *owned =
            &g->streams->members.v[i].assignment;

        for (int32_t k = 0; k < owned->active_tasks.n; k++)
            add_tasks(a, g, &owned->active_tasks.v[k], &g->members[i].assigned);
        partitions_sort(&g->members[i].assigned);
    }
    return true;
}
