#include "raft-meta/groups/abandoned_offsets.h"

#include <stdlib.h>

#include "protocol/base/grow.h"
#include "protocol/base/heap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_assigned.h"
#include "raft-meta/groups/group_subscribed.h"

/* An old client may have asked for a time of its own. */
static bool is_old(const struct committed_offset *o, int64_t cutoff_ms)
{
    return o->commit_ms <= cutoff_ms && o->expire_ms == 0;
}

static struct partition_set topics_with_old_commits(const struct group_image *g, int64_t cutoff_ms)
{
    struct partition_set old = {.v = NULL};
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    for (bool more = group_image_offset_next(g, &at, &o); more;) {
        const struct topic_partition topic = {.topic = at.topic};
        bool are_old = true;

        for (; more && uuid_eq(&at.topic, &topic.topic); more = group_image_offset_next(g, &at, &o))
            are_old = are_old && is_old(&o, cutoff_ms);
        if (are_old)
            partition_set_add(&old, &topic);
    }
    partition_set_end(&old);
    return old;
}

struct subscribed {
    const struct image *image;
    const struct partition_set *among;
    struct partition_set topics;
};

static void note_subscribed(void *ctx, struct str name)
{
    struct subscribed *s = ctx;
    const struct topic_image *t = name.len > 0 ? image_topic(s->image, name) : NULL;

    if (t != NULL && abandoned_topics_have(s->among, &t->id))
        partition_set_add(&s->topics, &(struct topic_partition){.topic = t->id});
}

/* It is INT64_MIN for a group that has only committed. */
static int64_t empty_since_ms(const struct group_image *g)
{
    struct group_summary s;

    return group_stored_summary(g, &s) ? s.state_ms : INT64_MIN;
}

struct partition_set abandoned_topics(const struct image *i, const struct group_image *g,
                                      int64_t cutoff_ms)
{
    struct partition_set old = topics_with_old_commits(g, cutoff_ms);
    struct partition_set abandoned = {.v = NULL};

    if (old.n == 0 || (!group_has_members(g) && empty_since_ms(g) <= cutoff_ms))
        return old;
    /* Members of another protocol may read any topic. */
    if (group_has_members(g) && (group_stored_kind(g) == GROUP_STREAMS || group_has_consumers(g))) {
        struct subscribed s = {.image = i, .among = &old};

        group_subscribed_each(g, note_subscribed, &s);
        group_subscribed_each_internal(g, note_subscribed, &s);
        partition_set_end(&s.topics);
        abandoned = partition_set_without(&old, &s.topics);
        partition_set_clear(&s.topics);
    }
    partition_set_clear(&old);
    return abandoned;
}

int64_t abandoned_since_ms(const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;
    struct pending_offset pending;

    if (group_has_members(g) || !group_kind_commits_offsets(group_stored_kind(g)) ||
        group_image_pending_next(g, NULL, &pending))
        return INT64_MAX;

    int64_t since_ms = empty_since_ms(g);

    while (group_image_offset_next(g, &at, &o))
        since_ms = MAX(since_ms, o.expire_ms != 0 ? INT64_MAX : o.commit_ms);
    return since_ms;
}

struct passed_offsets abandoned_find_passed(const struct image *i, const struct group_image *g,
                                            int64_t cutoff_ms, log_start_fn *log_start, void *ctx)
{
    struct partition_set topics = abandoned_topics(i, g, cutoff_ms);
    struct passed_offsets out = {.log_starts = NULL};
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    while (topics.n > 0 && group_image_offset_next(g, &at, &o)) {
        if (o.is_copied || !abandoned_topics_have(&topics, &at.topic)) /* Y8 */
            continue;

        int64_t start = log_start(ctx, i, &at);
        size_t count = (size_t)out.partitions.n;

        if (start < 0 || (o.offset >= start && !MUTANT(935)))
            continue;
        out.log_starts = grow_by_one(out.log_starts, count, sizeof *out.log_starts);
        out.log_starts[count] = start;
        partition_set_add(&out.partitions, &at); /* They come in the set's order. */
    }
    partition_set_clear(&topics);
    return out;
}

/* ---- eviction ---- */

struct victim {
    struct heap_node by_age;
    int64_t since_ms, bytes;
};

struct eviction_survey {
    struct image *image;
    const struct group_image *next;
    int64_t cutoff_ms;
    int64_t spare_bytes; /* by which the victims have more than must go */
    struct heap victims; /* the youngest is first */
};

static bool has_copied_offset(const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    while (group_image_offset_next(g, &at, &o))
        if (o.is_copied)
            return true;
    return false;
}

bool eviction_takes(const struct group_image *g, int64_t until_ms)
{
    return until_ms != INT64_MIN && abandoned_since_ms(g) <= until_ms && !has_copied_offset(g);
}

struct eviction_survey *eviction_survey_new(const struct image *i, int64_t cutoff_ms, int64_t bytes)
{
    struct eviction_survey *s = xcalloc(1, sizeof *s);

    CHECK(bytes > 0);
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): a reader changes only the reference count */
    s->image = image_ref((struct image *)(uintptr_t)i);
    s->next = group_table_next(image_groups(i), STR_NULL);
    s->cutoff_ms = cutoff_ms;
    s->spare_bytes = -bytes;
    heap_init(&s->victims);
    return s;
}

static struct victim *youngest(const struct eviction_survey *s)
{
    struct heap_node *n = heap_min(&s->victims);

    return n != NULL ? CONTAINER_OF(n, struct victim, by_age) : NULL;
}

static void spare(struct eviction_survey *s, struct victim *v)
{
    s->spare_bytes -= v->bytes;
    heap_remove(&s->victims, &v->by_age);
    free(v);
}

void eviction_survey_free(struct eviction_survey *s)
{
    if (s == NULL)
        return;
    for (struct victim *v = youngest(s); v != NULL; v = youngest(s))
        spare(s, v);
    heap_deinit(&s->victims);
    image_unref(s->image);
    free(s);
}

bool eviction_survey_step(struct eviction_survey *s)
{
    const struct group_image *g = s->next;

    if (g == NULL)
        return false;
    s->next = group_table_next(image_groups(s->image), group_image_id(g));
    if (!eviction_takes(g, s->cutoff_ms))
        return true;

    struct victim *v = xmalloc(sizeof *v);

    *v = (struct victim){.since_ms = abandoned_since_ms(g), .bytes = group_image_bytes(g)};
    heap_node_init(&v->by_age);
    heap_push(&s->victims, &v->by_age, (uint64_t)s->cutoff_ms - (uint64_t)v->since_ms);
    s->spare_bytes += v->bytes;
    for (v = youngest(s); v->bytes <= s->spare_bytes && !MUTANT(937); v = youngest(s))
        spare(s, v);
    return true;
}

int64_t eviction_survey_until_ms(const struct eviction_survey *s)
{
    const struct victim *v = youngest(s);

    DCHECK(v == NULL || v->since_ms <= s->cutoff_ms); /* GR7: never before Kafka would expire it */
    return v != NULL ? v->since_ms : INT64_MIN;
}
