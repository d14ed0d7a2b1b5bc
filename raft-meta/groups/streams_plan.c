#include "raft-meta/groups/streams_plan.h"

#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/hmap.h"

#define NAMES_SHOWN_MAX 3

#define UNRESOLVED_TEXT                                                                            \
    "Failed to compute number of partitions for all repartition topics. Each must be the sink of " \
    "a subtopology, and must follow from a source topic."

static bool is_internal(const struct streams_topic *topic)
{
    return topic->info != NULL;
}

static bool is_flexible(const struct streams_topic *topic)
{
    return topic->kind == STREAMS_TOPIC_REPARTITION && topic->info->partitions == 0;
}

/* ---- the counts of repartition topics ---- */

/* A repartition topic gets the greatest count among the inputs of the subtopologies that write to
 * it. Kafka's two protocols can stop at a lower count, depending on the order in which they visit
 * the subtopologies. So a topic that one of them has created may have any count in this range. */
struct range {
    int32_t lowest, highest; /* 0: unknown */
};

static struct range range_of_inputs(const struct streams_topology *t,
                                    const struct streams_subtopology *s, const struct range *ranges)
{
    int32_t highest = 0;
    int32_t highest_given = 0;
    int32_t lowest_derived = INT32_MAX;

    for (int32_t k = 0; k < s->inputs.n; k++) {
        struct range r = ranges[s->inputs.v[k]];

        highest = MAX(highest, r.highest);
        if (!is_flexible(&t->topics[s->inputs.v[k]]))
            highest_given = MAX(highest_given, r.highest);
        else if (r.highest > 0)
            lowest_derived = MIN(lowest_derived, r.lowest);
    }
    return (struct range){highest_given > 0 ? highest_given : MIN(lowest_derived, highest),
                          highest};
}

/* Returns whether the range of a sink has changed. */
static bool widen_sinks(const struct streams_topology *t, const struct streams_subtopology *s,
                        struct range *ranges)
{
    struct range in = range_of_inputs(t, s, ranges);
    bool is_changed = false;

    for (int32_t k = 0; in.highest > 0 && k < s->sinks.n; k++) {
        struct range *r = &ranges[s->sinks.v[k]];

        if (!is_flexible(&t->topics[s->sinks.v[k]]) ||
            (r->highest >= in.highest && r->lowest <= in.lowest))
            continue;
        r->lowest = r->highest == 0 ? in.lowest : MIN(r->lowest, in.lowest);
        r->highest = MAX(r->highest, in.highest);
        is_changed = true;
    }
    return is_changed;
}

/* Sets the counts of the source and repartition topics. False: one of them has none. */
static bool derive_repartitions(const struct streams_topology *t, const int32_t *existing,
                                int32_t *partitions)
{
    struct range *ranges = xcalloc((size_t)t->topic_count + 1, sizeof *ranges);
    bool is_changed = true;
    bool is_complete = true;

    for (int32_t k = 0; k < t->topic_count; k++) {
        if (t->topics[k].kind == STREAMS_TOPIC_SOURCE)
            ranges[k] = (struct range){existing[k], existing[k]};
        else if (t->topics[k].kind == STREAMS_TOPIC_REPARTITION)
            ranges[k].lowest = ranges[k].highest = t->topics[k].info->partitions;
    }
    /* Each pass takes every count one subtopology further. */
    for (int32_t pass = 0; is_changed && pass < t->subtopology_count; pass++) {
        is_changed = false;
        for (int32_t k = 0; k < t->subtopology_count; k++)
            is_changed = widen_sinks(t, &t->subtopologies[k], ranges) || is_changed;
    }
    for (int32_t k = 0; k < t->topic_count; k++) {
        bool fits = existing[k] >= ranges[k].lowest && existing[k] <= ranges[k].highest;

        partitions[k] = fits ? existing[k] : ranges[k].highest;
        is_complete = is_complete && (t->topics[k].reader < 0 || partitions[k] > 0);
    }
    free(ranges);
    return is_complete;
}

enum err streams_plan_check(const struct streams_topology *t, struct errmsg *why)
{
    int32_t *counts = xcalloc((size_t)t->topic_count + 1, sizeof *counts);

    for (int32_t k = 0; k < t->topic_count; k++)
        counts[k] = 1;

    bool is_complete = derive_repartitions(t, counts, counts);

    free(counts);
    if (is_complete)
        return ERR_NONE;
    errmsg_set(why, UNRESOLVED_TEXT);
    return ERR_STREAMS_INVALID_TOPOLOGY;
}

/* ---- co-partitioning ---- */

static void append(struct errmsg *to, const char *before, struct str text)
{
    size_t used = strlen(to->text);

    (void)snprintf(to->text + used, sizeof to->text - used, "%s%.*s", before, STR_ARG(text));
}

static int32_t count_of(const struct streams_plan *p, int32_t topic)
{
    return p->existing[topic] > 0 ? p->existing[topic] : p->partitions[topic];
}

/* The topics of one copartition group. */
struct copartition {
    const struct streams_subtopology *subtopology;
    const struct streams_group_heartbeat_request_copartition_group *group;
    int32_t sources, size; /* the source topics come first */
};

static int32_t topic_at(const struct copartition *c, int32_t k)
{
    const struct streams_subtopology *s = c->subtopology;

    if (k < c->sources)
        return s->inputs.v[c->group->source_topics.v[k]];
    return s->inputs
        .v[s->sent->source_topics.n + c->group->repartition_source_topics.v[k - c->sources]];
}

/* It lists the group's first `count` topics in the order of their names. */
static bool refuse_unequal(struct streams_plan *p, const struct streams_topology *t,
                           const struct copartition *c, int32_t count)
{
    bool *is_listed = xcalloc((size_t)t->topic_count, sizeof *is_listed);
    const char *before = "";

    for (int32_t k = 0; k < count; k++)
        is_listed[topic_at(c, k)] = true;
    errmsg_set(&p->detail, "Following topics do not have the same number of partitions: [{");
    for (int32_t k = 0; k < t->topic_count; k++) {
        char number[16];

        if (!is_listed[k])
            continue;
        (void)snprintf(number, sizeof number, "%d", count_of(p, k));
        append(&p->detail, before, t->topics[k].name);
        append(&p->detail, "=", str_from(number));
        before = ", ";
    }
    append(&p->detail, "}]", STR_EMPTY);
    free(is_listed);
    return false;
}

/* The source topics decide. Without any, the fixed counts decide, or else the greatest count. */
static bool copartition(struct streams_plan *p, const struct streams_topology *t,
                        const struct copartition *c)
{
    int32_t given = 0;
    int32_t highest = 0;

    for (int32_t k = 0; k < c->size; k++) {
        int32_t topic = topic_at(c, k);
        int32_t count = count_of(p, topic);

        highest = MAX(highest, count);
        if (is_flexible(&t->topics[topic]))
            continue;
        if (given == 0)
            given = count;
        if (count == given)
            continue;
        if (k < c->sources || c->sources == 0)
            return refuse_unequal(p, t, c, c->sources > 0 ? c->sources : c->size);
        errmsg_set(&p->detail,
                   "Number of partitions [%d] of repartition topic [%.*s] doesn't match number of "
                   "partitions [%d] of the source topic.",
                   count, STR_ARG(t->topics[topic].name), given);
        return false;
    }
    for (int32_t k = c->sources; k < c->size; k++) {
        if (is_flexible(&t->topics[topic_at(c, k)]))
            p->partitions[topic_at(c, k)] = given > 0 ? given : highest;
    }
    return true;
}

static bool copartition_all(struct streams_plan *p, const struct streams_topology *t)
{
    for (int32_t k = 0; k < t->subtopology_count; k++) {
        const struct streams_subtopology *s = &t->subtopologies[k];

        for (int32_t g = 0; g < s->sent->copartition_groups.n; g++) {
            struct copartition c = {.subtopology = s, .group = &s->sent->copartition_groups.v[g]};

            c.sources = c.group->source_topics.n;
            c.size = c.sources + c.group->repartition_source_topics.n;
            if (!copartition(p, t, &c))
                return false;
        }
    }
    return true;
}

/* ---- tasks and changelogs ---- */

static bool count_tasks(struct streams_plan *p, const struct streams_topology *t)
{
    int64_t total = 0;

    for (int32_t k = 0; k < t->subtopology_count; k++) {
        const struct streams_subtopology *s = &t->subtopologies[k];

        p->tasks[k] = 0;
        for (int32_t n = 0; n < s->inputs.n; n++)
            p->tasks[k] = MAX(p->tasks[k], count_of(p, s->inputs.v[n]));
        for (int32_t n = 0; n < s->changelogs.n; n++) {
            int32_t topic = s->changelogs.v[n];

            if (t->topics[topic].kind == STREAMS_TOPIC_CHANGELOG)
                p->partitions[topic] = MAX(p->partitions[topic], p->tasks[k]);
        }
        total += p->tasks[k];
    }
    if (total > STREAMS_TASKS_MAX) {
        errmsg_set(&p->detail, "The topology has %lld tasks, but a streams group may have %d.",
                   (long long)total, STREAMS_TASKS_MAX);
        return false;
    }
    p->task_count = (int32_t)total;
    return true;
}

static bool check_existing(struct streams_plan *p, const struct streams_topology *t)
{
    for (int32_t k = 0; k < t->topic_count; k++) {
        if (is_internal(&t->topics[k]) && count_of(p, k) != p->partitions[k]) {
            errmsg_set(&p->detail,
                       "Existing topic %.*s has different number of partitions: expected %d, "
                       "found %d",
                       STR_ARG(t->topics[k].name), p->partitions[k], p->existing[k]);
            return false;
        }
    }
    return true;
}

/* ---- the plan ---- */

bool streams_plan_lacks(const struct streams_plan *p, const struct streams_topology *t,
                        int32_t topic)
{
    return is_internal(&t->topics[topic]) && p->existing[topic] == 0;
}

static bool lacks_source(const struct streams_plan *p, const struct streams_topology *t,
                         int32_t topic)
{
    return t->topics[topic].kind == STREAMS_TOPIC_SOURCE && p->existing[topic] == 0;
}

/* Returns whether any topic is missing. */
static bool list_missing(const struct streams_plan *p, const struct streams_topology *t,
                         bool (*is_missing)(const struct streams_plan *,
                                            const struct streams_topology *, int32_t),
                         struct errmsg *names)
{
    int32_t count = 0;
    char more[48];

    names->text[0] = '\0';
    for (int32_t k = 0; k < t->topic_count; k++) {
        if (!is_missing(p, t, k))
            continue;
        if (count < NAMES_SHOWN_MAX)
            append(names, count > 0 ? ", " : "", t->topics[k].name);
        count++;
    }
    if (count > NAMES_SHOWN_MAX) {
        (void)snprintf(more, sizeof more, " and %d additional topics", count - NAMES_SHOWN_MAX);
        append(names, more, STR_EMPTY);
    }
    return count > 0;
}

static enum streams_status evaluate(struct streams_plan *p, const struct streams_topology *t)
{
    struct errmsg names;

    p->detail.text[0] = '\0';
    p->task_count = 0;
    if (list_missing(p, t, lacks_source, &names)) {
        errmsg_set(&p->detail, "Source topics %s are missing.", names.text);
        return STREAMS_MISSING_SOURCE_TOPICS;
    }
    if (!derive_repartitions(t, p->existing, p->partitions)) {
        errmsg_set(&p->detail, UNRESOLVED_TEXT);
        return STREAMS_INCORRECTLY_PARTITIONED_TOPICS;
    }
    if (!copartition_all(p, t) || !count_tasks(p, t) || !check_existing(p, t))
        return STREAMS_INCORRECTLY_PARTITIONED_TOPICS;
    if (!list_missing(p, t, streams_plan_lacks, &names))
        return STREAMS_READY;
    errmsg_set(&p->detail, "Internal topics are missing: %s", names.text);
    return STREAMS_MISSING_INTERNAL_TOPICS;
}

/* Fills `existing`, and returns the hash, which is stored. */
static uint64_t look_up_topics(struct streams_plan *p, const struct streams_topology *t,
                               const struct image *i)
{
    uint64_t hash = 1;

    for (int32_t k = 0; k < t->topic_count; k++) {
        const struct topic_image *topic = image_topic(i, t->topics[k].name);
        uint8_t bytes[sizeof(struct uuid) + 4] = {0};

        p->existing[k] = topic != NULL ? topic->partition_count : 0;
        if (topic != NULL)
            memcpy(bytes, topic->id.b, sizeof topic->id.b);
        store_be32(bytes + sizeof(struct uuid), (uint32_t)p->existing[k]);
        hash = hash_bytes(hash, bytes, sizeof bytes);
    }
    return hash;
}

void streams_plan_update(struct streams_plan *p, const struct streams_topology *t,
                         const struct image *i)
{
    bool is_new = p->existing == NULL;

    if (is_new) {
        p->existing = xcalloc((size_t)t->topic_count + 1, sizeof *p->existing);
        p->partitions = xcalloc((size_t)t->topic_count + 1, sizeof *p->partitions);
        p->tasks = xcalloc((size_t)t->subtopology_count + 1, sizeof *p->tasks);
    } else if (p->topics_index != 0 && p->topics_index == image_topics_index(i)) {
        return;
    }

    uint64_t hash = look_up_topics(p, t, i);

    if (is_new || hash != p->topics_hash)
        p->status = evaluate(p, t);
    p->topics_hash = hash;
    p->topics_index = image_topics_index(i);
}

void streams_plan_clear(struct streams_plan *p)
{
    free(p->existing);
    free(p->partitions);
    free(p->tasks);
    *p = (struct streams_plan){.existing = NULL};
}
