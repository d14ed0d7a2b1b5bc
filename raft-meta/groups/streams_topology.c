#include "raft-meta/groups/streams_topology.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"
#include "protocol/base/ioqueue_copy.h"

#define ENCODING_VERSION 0
/* The decoded form of a real topology takes about three times its bytes. */
#define ARENA_BYTES_MAX ((size_t)8 * STREAMS_TOPOLOGY_BYTES_MAX)

static bool too_large(struct errmsg *why)
{
    errmsg_set(why,
               "The topology is too large. It may have %d subtopologies, %d topic entries and %d "
               "MiB. Split the application.",
               STREAMS_SUBTOPOLOGIES_MAX, STREAMS_TOPIC_ENTRIES_MAX,
               STREAMS_TOPOLOGY_BYTES_MAX >> 20);
    return false;
}

/* ---- checks of one subtopology ---- */

static bool are_below(const struct int16_array *indexes, int32_t count)
{
    for (int32_t k = 0; k < indexes->n; k++) {
        if (indexes->v[k] < 0 || indexes->v[k] >= count)
            return false;
    }
    return true;
}

static bool check_copartitions(const struct streams_group_heartbeat_request_subtopology *s,
                               struct errmsg *why)
{
    for (int32_t k = 0; k < s->copartition_groups.n; k++) {
        const struct streams_group_heartbeat_request_copartition_group *g =
            &s->copartition_groups.v[k];

        if (!are_below(&g->source_topics, s->source_topics.n) || g->source_topic_regex.n > 0 ||
            !are_below(&g->repartition_source_topics, s->repartition_source_topics.n)) {
            errmsg_set(why, "A copartition group of subtopology %.*s names a topic that it lacks.",
                       STR_ARG(s->subtopology_id));
            return false;
        }
    }
    return true;
}

static bool check_subtopology(const struct streams_group_heartbeat_request_subtopology *s,
                              struct errmsg *why)
{
    if (s->source_topics.n + s->repartition_source_topics.n == 0) {
        errmsg_set(why, "No source topics found for subtopology %.*s", STR_ARG(s->subtopology_id));
        return false;
    }
    for (int32_t k = 0; k < s->state_changelog_topics.n; k++) {
        const struct streams_group_heartbeat_request_topic_info *t =
            &s->state_changelog_topics.v[k];

        if (t->partitions != 0) {
            errmsg_set(why,
                       "Changelog topic %.*s must have an undefined partition count, but it is "
                       "set to %d.",
                       STR_ARG(t->name), t->partitions);
            return false;
        }
    }
    for (int32_t k = 0; k < s->repartition_source_topics.n; k++) {
        if (s->repartition_source_topics.v[k].partitions < 0) {
            errmsg_set(why, "Repartition topic %.*s has a negative partition count.",
                       STR_ARG(s->repartition_source_topics.v[k].name));
            return false;
        }
    }
    return check_copartitions(s, why);
}

/* ---- the index ---- */

static int by_id(const void *a, const void *b)
{
    const struct streams_subtopology *x = a;
    const struct streams_subtopology *y = b;

    return str_cmp(x->sent->subtopology_id, y->sent->subtopology_id);
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct streams_topic *)a)->name,
                   ((const struct streams_topic *)b)->name);
}

int32_t streams_topology_find_subtopology(const struct streams_topology *t, struct str id)
{
    struct streams_group_heartbeat_request_subtopology sent = {.subtopology_id = id};
    struct streams_subtopology key = {.sent = &sent};
    const struct streams_subtopology *found =
        bsearch(&key, t->subtopologies, (size_t)t->subtopology_count, sizeof key, by_id);

    return found != NULL ? (int32_t)(found - t->subtopologies) : -1;
}

int32_t streams_topology_find_topic(const struct streams_topology *t, struct str name)
{
    struct streams_topic key = {.name = name};
    const struct streams_topic *found =
        bsearch(&key, t->topics, (size_t)t->topic_count, sizeof key, by_name);

    return found != NULL ? (int32_t)(found - t->topics) : -1;
}

static bool list_subtopologies(struct streams_topology *t,
                               const struct streams_group_heartbeat_request_topology *sent,
                               struct errmsg *why)
{
    int32_t count = sent->subtopologies.n;

    t->subtopologies = arena_array(&t->arena, (size_t)count + 1, sizeof *t->subtopologies);
    if (count > STREAMS_SUBTOPOLOGIES_MAX || t->subtopologies == NULL)
        return too_large(why);
    t->subtopology_count = count;
    for (int32_t k = 0; k < count; k++)
        t->subtopologies[k].sent = &sent->subtopologies.v[k];
    qsort(t->subtopologies, (size_t)count, sizeof *t->subtopologies, by_id);
    for (int32_t k = 0; k < count; k++) {
        if (k > 0 && by_id(&t->subtopologies[k - 1], &t->subtopologies[k]) == 0) {
            errmsg_set(why, "Two subtopologies have the id %.*s.",
                       STR_ARG(t->subtopologies[k].sent->subtopology_id));
            return false;
        }
        if (!check_subtopology(t->subtopologies[k].sent, why))
            return false;
    }
    return true;
}

static void add_name(struct streams_topology *t, struct str name)
{
    t->topics[t->topic_count++] = (struct streams_topic){.name = name, .reader = -1};
}

static void add_names(struct streams_topology *t,
                      const struct streams_group_heartbeat_request_subtopology *s)
{
    for (int32_t k = 0; k < s->source_topics.n; k++)
        add_name(t, s->source_topics.v[k]);
    for (int32_t k = 0; k < s->repartition_sink_topics.n; k++)
        add_name(t, s->repartition_sink_topics.v[k]);
    for (int32_t k = 0; k < s->repartition_source_topics.n; k++)
        add_name(t, s->repartition_source_topics.v[k].name);
    for (int32_t k = 0; k < s->state_changelog_topics.n; k++)
        add_name(t, s->state_changelog_topics.v[k].name);
}

static bool list_topics(struct streams_topology *t, struct errmsg *why)
{
    int32_t entries = 0;

    for (int32_t k = 0; k < t->subtopology_count; k++) {
        const struct streams_group_heartbeat_request_subtopology *s = t->subtopologies[k].sent;

        entries += s->source_topics.n + s->repartition_sink_topics.n +
                   s->repartition_source_topics.n + s->state_changelog_topics.n;
    }
    t->topics = arena_array(&t->arena, (size_t)entries + 1, sizeof *t->topics);
    if (entries > STREAMS_TOPIC_ENTRIES_MAX || t->topics == NULL)
        return too_large(why);
    for (int32_t k = 0; k < t->subtopology_count; k++)
        add_names(t, t->subtopologies[k].sent);
    qsort(t->topics, (size_t)entries, sizeof *t->topics, by_name);
    t->topic_count = 0;
    for (int32_t k = 0; k < entries; k++) {
        if (k == 0 || !str_eq(t->topics[k].name, t->topics[t->topic_count - 1].name))
            t->topics[t->topic_count++] = t->topics[k];
    }
    return true;
}

/* If a topic has several roles, the greatest kind counts. */
static int32_t note_role(struct streams_topology *t, struct str name, enum streams_topic_kind kind,
                         const struct streams_group_heartbeat_request_topic_info *info)
{
    int32_t at = streams_topology_find_topic(t, name);

    CHECK(at >= 0);
    if (kind > t->topics[at].kind) {
        t->topics[at].kind = kind;
        t->topics[at].info = info;
    }
    return at;
}

static bool link_topics(struct streams_topology *t, int32_t subtopology, struct errmsg *why)
{
    struct streams_subtopology *s = &t->subtopologies[subtopology];
    const struct streams_group_heartbeat_request_subtopology *sent = s->sent;
    int32_t sources = sent->source_topics.n;

    if (!CODEC_ARRAY_PLAIN(&t->arena, s->inputs, sources + sent->repartition_source_topics.n) ||
        !CODEC_ARRAY_PLAIN(&t->arena, s->sinks, sent->repartition_sink_topics.n) ||
        !CODEC_ARRAY_PLAIN(&t->arena, s->changelogs, sent->state_changelog_topics.n))
        return too_large(why);
    for (int32_t k = 0; k < sources; k++)
        s->inputs.v[k] = note_role(t, sent->source_topics.v[k], STREAMS_TOPIC_SOURCE, NULL);
    for (int32_t k = sources; k < s->inputs.n; k++) {
        const struct streams_group_heartbeat_request_topic_info *info =
            &sent->repartition_source_topics.v[k - sources];

        s->inputs.v[k] = note_role(t, info->name, STREAMS_TOPIC_REPARTITION, info);
    }
    for (int32_t k = 0; k < s->sinks.n; k++)
        s->sinks.v[k] = note_role(t, sent->repartition_sink_topics.v[k], STREAMS_TOPIC_SINK, NULL);
    for (int32_t k = 0; k < s->changelogs.n; k++) {
        const struct streams_group_heartbeat_request_topic_info *info =
            &sent->state_changelog_topics.v[k];

        s->changelogs.v[k] = note_role(t, info->name, STREAMS_TOPIC_CHANGELOG, info);
    }
    for (int32_t k = 0; k < s->inputs.n; k++) {
        struct streams_topic *topic = &t->topics[s->inputs.v[k]];

        /* Two tasks would commit offsets for the same partition. */
        if (topic->reader >= 0) {
            errmsg_set(why, "The topology reads topic %.*s twice.", STR_ARG(topic->name));
            return false;
        }
        topic->reader = subtopology;
    }
    return true;
}

static bool read_topology(struct streams_topology *t, struct bytes encoded, struct errmsg *why)
{
    struct streams_group_heartbeat_request_topology sent;
    struct str copy;
    size_t used = 0;

    if (encoded.len > STREAMS_TOPOLOGY_BYTES_MAX ||
        !arena_str(&t->arena, (struct str){(const char *)encoded.ptr, encoded.len}, &copy))
        return too_large(why);
    t->encoded = (struct bytes){(const uint8_t *)copy.ptr, copy.len};

    enum err e = codec_decode(&streams_group_heartbeat_request_topology_desc, ENCODING_VERSION,
                              copy.ptr, (size_t)MAX(copy.len, 0), &t->arena, &sent, &used);

    if (e == ERR_TOO_LARGE)
        return too_large(why);
    if (e != ERR_NONE) {
        errmsg_set(why, "The topology cannot be decoded.");
        return false;
    }
    if (sent.epoch < 0) {
        errmsg_set(why, "The topology epoch must not be negative.");
        return false;
    }
    t->epoch = sent.epoch;
    if (!list_subtopologies(t, &sent, why) || !list_topics(t, why))
        return false;
    for (int32_t k = 0; k < t->subtopology_count; k++) {
        if (!link_topics(t, k, why))
            return false;
    }
    return true;
}

enum err streams_topology_decode(struct bytes encoded, struct streams_topology **out,
                                 struct errmsg *why)
{
    *out = xcalloc(1, sizeof **out);
    arena_init(&(*out)->arena, ARENA_BYTES_MAX);
    if (read_topology(*out, encoded, why))
        return ERR_NONE;
    streams_topology_free(*out);
    *out = NULL;
    return ERR_STREAMS_INVALID_TOPOLOGY;
}

enum err streams_topology_new(const struct streams_group_heartbeat_request_topology *sent,
                              struct streams_topology **out, struct errmsg *why)
{
    const struct codec_struct *d = &streams_group_heartbeat_request_topology_desc;
    size_t size = codec_size(d, ENCODING_VERSION, sent);
    struct ioqueue q;

    *out = NULL;
    if (size > STREAMS_TOPOLOGY_BYTES_MAX) {
        (void)too_large(why);
        return ERR_STREAMS_INVALID_TOPOLOGY;
    }

    uint8_t *flat = xmalloc(size);

    ioqueue_init(&q);
    CHECK(codec_encode(d, ENCODING_VERSION, sent, &q) == ERR_NONE);
    CHECK(q.bytes_total == size && ioqueue_copy(&q, flat) == ERR_NONE);
    ioqueue_deinit(&q);

    enum err e = streams_topology_decode((struct bytes){flat, (int32_t)size}, out, why);

    free(flat);
    return e;
}

void streams_topology_free(struct streams_topology *t)
{
    if (t == NULL)
        return;
    arena_deinit(&t->arena);
    free(t);
}

/* ---- comparison ---- */

static bool names_eq(const struct str_array *a, const struct str_array *b)
{
    return str_list_eq(a->v, a->n, b->v, b->n);
}

static bool info_eq(const struct streams_group_heartbeat_request_topic_info *a,
                    const struct streams_group_heartbeat_request_topic_info *b)
{
    if (!str_eq(a->name, b->name) || a->partitions != b->partitions ||
        a->replication_factor != b->replication_factor || a->topic_configs.n != b->topic_configs.n)
        return false;
    for (int32_t k = 0; k < a->topic_configs.n; k++) {
        if (!str_eq(a->topic_configs.v[k].key, b->topic_configs.v[k].key) ||
            !str_eq(a->topic_configs.v[k].value, b->topic_configs.v[k].value))
            return false;
    }
    return true;
}

static bool infos_eq(const struct streams_group_heartbeat_request_topic_info *a, int32_t a_count,
                     const struct streams_group_heartbeat_request_topic_info *b, int32_t b_count)
{
    for (int32_t k = 0; a_count == b_count && k < a_count; k++) {
        if (!info_eq(&a[k], &b[k]))
            return false;
    }
    return a_count == b_count;
}

static uint64_t hash_indexes(uint64_t seed, const struct int16_array *indexes)
{
    uint64_t sum = 0;

    for (int32_t k = 0; k < indexes->n; k++)
        sum += hash_bytes(seed, &indexes->v[k], sizeof indexes->v[k]);
    return sum;
}

/* The client sorts everything else, but it sends these in the order of its hash sets. */
static uint64_t hash_copartitions(const struct streams_group_heartbeat_request_subtopology *s)
{
    uint64_t sum = 0;

    for (int32_t k = 0; k < s->copartition_groups.n; k++) {
        uint64_t group = hash_indexes(1, &s->copartition_groups.v[k].source_topics) +
                         hash_indexes(2, &s->copartition_groups.v[k].repartition_source_topics);

        sum += hash_bytes(3, &group, sizeof group);
    }
    return sum;
}

/* NULL: they are equal. */
static const char *difference_of(const struct streams_group_heartbeat_request_subtopology *a,
                                 const struct streams_group_heartbeat_request_subtopology *b)
{
    if (!str_eq(a->subtopology_id, b->subtopology_id))
        return "another id";
    if (!names_eq(&a->source_topics, &b->source_topics))
        return "other source topics";
    if (!names_eq(&a->repartition_sink_topics, &b->repartition_sink_topics) ||
        !infos_eq(a->repartition_source_topics.v, a->repartition_source_topics.n,
                  b->repartition_source_topics.v, b->repartition_source_topics.n))
        return "other repartition topics, or other settings for them";
    if (!infos_eq(a->state_changelog_topics.v, a->state_changelog_topics.n,
                  b->state_changelog_topics.v, b->state_changelog_topics.n))
        return "other changelog topics, or other settings for them";
    return hash_copartitions(a) != hash_copartitions(b) ? "other copartition groups" : NULL;
}

bool streams_topology_differs(const struct streams_topology *t,
                              const struct streams_topology *other, struct errmsg *how)
{
    if (other->subtopology_count != t->subtopology_count) {
        errmsg_set(how, "the number of subtopologies is %d instead of %d", other->subtopology_count,
                   t->subtopology_count);
        return true;
    }
    for (int32_t k = 0; k < t->subtopology_count; k++) {
        const char *what = difference_of(t->subtopologies[k].sent, other->subtopologies[k].sent);

        if (what != NULL) {
            errmsg_set(how, "subtopology %.*s has %s",
                       STR_ARG(t->subtopologies[k].sent->subtopology_id), what);
            return true;
        }
    }
    if (other->epoch != t->epoch)
        errmsg_set(how, "the topology epoch is %d instead of %d", other->epoch, t->epoch);
    return other->epoch != t->epoch;
}
