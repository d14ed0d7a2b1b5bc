#include "tests/sim/streams/app_topology.h"

#include <string.h>

#include "protocol/base/arena.h"

static const char *const subtopology_ids[SUBTOPOLOGIES] = {"0", "1", "2"};

const char *app_topic_name(enum app_topic t)
{
    static const char *const names[APP_TOPICS] = {"s.events", "app-key-repartition", "s.alerts",
                                                  "app-seen-changelog", "app-counts-changelog"};

    return names[t];
}

bool app_topic_is_internal(enum app_topic t)
{
    return t != APP_EVENTS && t != APP_ALERTS;
}

static void *zeroed(struct arena *a, size_t size)
{
    void *p = arena_alloc(a, size);

    CHECK(p != NULL);
    return memset(p, 0, size);
}

/* ---- the topology ---- */

static struct str_array one_name(struct arena *a, enum app_topic t)
{
    struct str *name = zeroed(a, sizeof *name);

    *name = str_from(app_topic_name(t));
    return (struct str_array){name, 1};
}

static struct streams_group_heartbeat_request_topic_info *internal_topic(struct arena *a,
                                                                         enum app_topic t,
                                                                         int16_t replication_factor)
{
    struct streams_group_heartbeat_request_topic_info *info = zeroed(a, sizeof *info);

    info->name = str_from(app_topic_name(t));
    info->replication_factor = replication_factor;
    info->topic_configs.v = zeroed(a, sizeof *info->topic_configs.v);
    info->topic_configs.v->key = STR_LIT("cleanup.policy");
    info->topic_configs.v->value = str_from(t == APP_REPARTITION ? "delete" : "compact");
    info->topic_configs.n = 1;
    return info;
}

struct streams_group_heartbeat_request_topology *app_topology(struct arena *a,
                                                              int16_t replication_factor)
{
    struct streams_group_heartbeat_request_topology *t = zeroed(a, sizeof *t);
    struct streams_group_heartbeat_request_subtopology *v = zeroed(a, SUBTOPOLOGIES * sizeof *v);

    for (int i = 0; i < SUBTOPOLOGIES; i++)
        v[i].subtopology_id = str_from(subtopology_ids[i]);
    v[0].source_topics = one_name(a, APP_EVENTS);
    v[0].repartition_sink_topics = one_name(a, APP_REPARTITION);
    v[0].state_changelog_topics.v = internal_topic(a, APP_SEEN, replication_factor);
    v[0].state_changelog_topics.n = 1;
    v[1].repartition_source_topics.v = internal_topic(a, APP_REPARTITION, replication_factor);
    v[1].repartition_source_topics.n = 1;
    v[1].state_changelog_topics.v = internal_topic(a, APP_COUNTS, replication_factor);
    v[1].state_changelog_topics.n = 1;
    v[2].source_topics = one_name(a, APP_ALERTS);
    t->subtopologies.v = v;
    t->subtopologies.n = SUBTOPOLOGIES;
    return t;
}

/* ---- tasks ---- */

uint32_t tasks_all(int32_t partitions)
{
    uint32_t first = (1u << partitions) - 1, alerts = (1u << ALERTS_PARTITIONS) - 1;

    return first | first << TASK_PARTITIONS | alerts << 2 * TASK_PARTITIONS;
}

static uint32_t tasks_of(struct sim *s, int subtopology, struct int32_array partitions)
{
    uint32_t tasks = 0;

    for (int32_t i = 0; i < partitions.n; i++) {
        if (partitions.v[i] < 0 || partitions.v[i] >= TASK_PARTITIONS)
            sim_violation(s, "P9", "a response names the task %d_%d, which does not exist",
                          subtopology, partitions.v[i]);
        tasks |= 1u << (subtopology * TASK_PARTITIONS + partitions.v[i]);
    }
    return tasks;
}

uint32_t tasks_of_subtopology(struct sim *s, struct str id, struct int32_array partitions)
{
    for (int i = 0; i < SUBTOPOLOGIES; i++)
        if (str_eq_lit(id, subtopology_ids[i]))
            return tasks_of(s, i, partitions);
    sim_violation(s, "P9", "a response names the subtopology %.*s, which does not exist",
                  STR_ARG(id));
}

uint32_t tasks_of_topic(struct sim *s, struct str topic, struct int32_array partitions)
{
    for (int i = 0; i < SUBTOPOLOGIES; i++)
        if (str_eq_lit(topic, app_topic_name((enum app_topic)i)))
            return tasks_of(s, i, partitions);
    sim_violation(s, "P9", "an endpoint has partitions of %.*s, which no task reads",
                  STR_ARG(topic));
}

struct streams_group_heartbeat_request_task_ids *tasks_list(struct arena *a, uint32_t tasks,
                                                            int32_t *count)
{
    struct streams_group_heartbeat_request_task_ids *v = zeroed(a, SUBTOPOLOGIES * sizeof *v);

    *count = 0;
    for (int i = 0; i < SUBTOPOLOGIES; i++) {
        struct int32_array partitions = {zeroed(a, TASK_PARTITIONS * sizeof(int32_t)), 0};

        for (int32_t p = 0; p < TASK_PARTITIONS; p++)
            if ((tasks & 1u << (i * TASK_PARTITIONS + p)) != 0)
                partitions.v[partitions.n++] = p;
        if (partitions.n == 0)
            continue;
        v[*count].subtopology_id = str_from(subtopology_ids[i]);
        v[(*count)++].partitions = partitions;
    }
    return v;
}
