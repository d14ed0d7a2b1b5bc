#include "raft-meta/fsm/topic_readers.h"

#include <stdlib.h>

#include "protocol/base/grow.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/groups/group_running.h"
#include "raft-meta/groups/group_subscribed.h"
#include "raft-meta/image/link_table.h"

/* What an offset adds to the image's usage at most, and the first one of a group's topic. */
#define OFFSET_USAGE       INT64_C(43)
#define FIRST_OFFSET_USAGE INT64_C(83)

struct read_topic {
    struct str name;
    const struct group_image **readers;
    size_t count;
    bool is_adopted;
};

struct topic_readers {
    struct group_table groups;         /* as it was before the command; it holds the readers */
    const struct group_image *visited; /* during the search */
    size_t count;
    struct read_topic topics[]; /* sorted by name */
};

static bool is_on(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= NEW_PARTITION_START_LEVEL;
}

/* ---- storing the offsets ---- */

static bool has_offset_in(const struct group_image *g, const struct uuid *topic)
{
    struct topic_partition at = {*topic, -1};
    struct committed_offset o;

    return group_image_offset_next(g, &at, &o) && uuid_eq(&at.topic, topic);
}

/* The offset is as old as the group's last commit in the topic, so an unused group stays unused. If
 * a link copies the group, the link may replace it (Y8). */
static struct committed_offset first_offset(const struct image *i, const struct group_image *g,
                                            const struct uuid *topic)
{
    struct committed_offset first = {.leader_epoch = -1, .metadata = STR_EMPTY};
    struct topic_partition at = {*topic, -1};
    struct committed_offset o;

    while (group_image_offset_next(g, &at, &o) && uuid_eq(&at.topic, topic)) {
        first.commit_ms = MAX(first.commit_ms, o.commit_ms);
        first.is_copied = first.is_copied || (o.is_copied && !MUTANT(933));
    }
    if (!has_offset_in(g, topic))
        first.commit_ms = image_time_ms(i);
    first.has_safe_offset = first.is_copied;
    return first;
}

static void start_group(struct fsm_step *s, struct str group, const struct topic_image *t,
                        int32_t first)
{
    struct group_table *table = image_edit_groups(s->after);
    struct group_image *g = group_table_make(table, group);
    struct committed_offset o = first_offset(s->after, g, &t->id);

    for (struct topic_partition at = {t->id, first}; at.partition < t->partition_count;
         at.partition++) {
        struct committed_offset old;

        o.partition_leader_epoch = topic_partition(t, at.partition)->leader_epoch;
        if (!group_image_offset(g, &at, &old)) /* An adopted topic may reuse its id. */
            group_table_put_offset(table, g, &at, &o);
    }
}

/* ---- the readers of a command's topics ---- */

static int compare_names(const void *a, const void *b)
{
    return str_cmp(((const struct read_topic *)a)->name, ((const struct read_topic *)b)->name);
}

/* Returns the topic's index, or -1. */
static ptrdiff_t find(const struct topic_readers *r, struct str name)
{
    const struct read_topic *t = r != NULL ? bsearch(&(struct read_topic){.name = name}, r->topics,
                                                     r->count, sizeof *t, compare_names)
                                           : NULL;

    return t != NULL ? t - r->topics : -1;
}

static void add_reader(void *ctx, struct str name)
{
    struct topic_readers *r = ctx;
    ptrdiff_t k = find(r, name);

    if (k < 0)
        return;

    struct read_topic *t = &r->topics[k];

    if (t->count > 0 && t->readers[t->count - 1] == r->visited)
        return;
    t->readers =
        (const struct group_image **)grow_by_one((void *)t->readers, t->count, sizeof *t->readers);
    t->readers[t->count++] = r->visited;
}

static void add_committer(struct topic_readers *r, const struct image *i)
{
    struct committed_offset o;

    for (struct topic_partition at = TOPIC_PARTITION_FIRST;
         group_image_offset_next(r->visited, &at, &o); at.partition = INT32_MAX - 1) {
        const struct topic_image *t = image_topic_by_id(i, &at.topic);

        if (t != NULL)
            add_reader(r, t->name);
        if (at.partition >= INT32_MAX - 1) /* Only a damaged snapshot can hold that. */
            return;
    }
}

static struct topic_readers *readers_new(const struct image *i, size_t count)
{
    struct topic_readers *r = xcalloc(1, sizeof *r + count * sizeof *r->topics);

    r->groups = group_table_share(image_groups(i));
    return r;
}

static struct topic_readers *search(struct topic_readers *r, const struct image *i, bool is_growth)
{
    qsort(r->topics, r->count, sizeof *r->topics, compare_names);
    for (r->visited = group_table_next(&r->groups, STR_NULL); r->visited != NULL;
         r->visited = group_table_next(&r->groups, group_image_id(r->visited))) {
        if (!MUTANT(931))
            group_subscribed_each(r->visited, add_reader, r);
        if (!is_growth)
            group_subscribed_each_shared(r->visited, add_reader, r);
        if (is_growth && !MUTANT(930))
            add_committer(r, i);
    }
    return r;
}

struct topic_readers *topic_readers_of_creation(const struct image *i, const MetaCreateTopics *c)
{
    if (!is_on(i))
        return NULL;

    struct topic_readers *r = readers_new(i, c->n_topics);

    /* A restored topic is not new. Its groups may have read its records already. */
    for (size_t k = 0; k < c->n_topics; k++)
        if (c->topics[k]->origin == NULL && c->topics[k]->restore == NULL)
            r->topics[r->count++] =
                (struct read_topic){.name = proto_view(c->topics[k]->name),
                                    .is_adopted = c->topics[k]->may_lack_end != 0};
    return search(r, i, false);
}

struct topic_readers *topic_readers_of_growth(const struct image *i, const MetaCreatePartitions *c)
{
    if (!is_on(i))
        return NULL;

    struct topic_readers *r = readers_new(i, c->n_topics);

    for (size_t k = 0; k < c->n_topics; k++)
        r->topics[r->count++].name = proto_view(c->topics[k]->name);
    return search(r, i, true);
}

void topic_readers_free(struct topic_readers *r)
{
    if (r == NULL)
        return;
    for (size_t k = 0; k < r->count; k++)
        free((void *)r->topics[k].readers);
    group_table_drop(&r->groups);
    free(r);
}

bool topic_readers_fit(const struct topic_readers *r, const struct image *i, struct str topic,
                       int32_t count, MetaItemOutcome *item)
{
    ptrdiff_t k = find(r, topic);

    if (k < 0 || r->topics[k].count == 0)
        return true;

    /* The offset of a link also has its safe offset. */
    const struct topic_image *t = image_topic(i, topic);
    bool is_mirror = t != NULL && link_table_mirror(image_links(i), &t->id) != NULL;
    int64_t each = FIRST_OFFSET_USAGE + count * OFFSET_USAGE * (is_mirror ? 2 : 1);

    if (fsm_groups_have_room(i, (int64_t)r->topics[k].count * each))
        return true;
    item_set(item, ERR_POLICY_VIOLATION,
             "The groups that read this topic need an offset in each new partition, but the "
             "cluster's metadata has no room for those. Delete unused groups first.");
    return false;
}

void topic_readers_start(const struct topic_readers *r, struct fsm_step *s, struct str topic,
                         int32_t first)
{
    ptrdiff_t k = find(r, topic);

    if (k < 0)
        return;
    if (first == 0)
        image_set_topic_time(s->after, &image_topic(s->after, topic)->id, image_time_ms(s->after));
    for (size_t n = 0; n < r->topics[k].count; n++) {
        const struct str group = group_image_id(r->topics[k].readers[n]);

        if (!fsm_is_share_group(s->after, group))
            start_group(s, group, image_topic(s->after, topic), first);
        else if (!r->topics[k].is_adopted) /* The import has a share group's start offsets. */
            fsm_share_start_topic(s, group, image_topic(s->after, topic));
    }
}

/* ---- subscriptions that gain a topic ---- */

static bool is_recent(const struct image *i, const struct topic_image *t)
{
    return t != NULL && t->created_ms != 0 && t->created_ms > image_time_ms(i) - NEW_TOPIC_MS;
}

struct gain {
    const struct image *image;
    const struct group_image *group;
    int64_t since_ms;
    struct partition_set topics; /* partition 0 of each */
};

static void note_gain(void *ctx, struct str name)
{
    struct gain *g = ctx;
    const struct topic_image *t = name.len > 0 ? image_topic(g->image, name) : NULL;

    if (is_recent(g->image, t) && t->created_ms > g->since_ms && !has_offset_in(g->group, &t->id))
        partition_set_add(&g->topics, &(struct topic_partition){.topic = t->id});
}

void topic_readers_on_change(struct fsm_step *s, const MetaGroupChange *c)
{
    const struct str id = proto_view(c->group);
    const struct group_image *stored = group_table_find(image_groups(s->after), id);
    struct gain g = {s->after, stored, group_running_since_ms(stored), {.v = NULL}};

    if (g.since_ms == INT64_MAX || MUTANT(932))
        return;
    group_subscribed_each_in(stored, c, note_gain, &g);
    partition_set_end(&g.topics);
    for (int32_t k = 0; k < g.topics.n; k++)
        start_group(s, id, image_topic_by_id(s->after, &g.topics.v[k].topic), 0);
    partition_set_clear(&g.topics);
}

void topic_readers_on_deletion(struct fsm_step *s, struct str group, const struct uuid *topic)
{
    const struct topic_image *t = image_topic_by_id(s->after, topic);

    if (is_recent(s->after, t))
        group_running_postpone(image_edit_groups(s->after), group, t->created_ms);
}
