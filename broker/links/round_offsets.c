#include "broker/links/round_offsets.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/hmap.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/groups/group_kind.h"

#define GROUP_NAME_SHOWN 200

bool round_offsets_is_linked(const struct round_topic *t)
{
    return mirror_is_running(t->mirror) ||
           (t->mirror != NULL && t->mirror->state == MIRROR_SEALING && !t->mirror->is_failover);
}

struct round_offsets *round_offsets_new(const struct round_topics *l, uint64_t now_ns,
                                        int64_t unix_ms)
{
    if (!round_topics_has_running(l))
        return NULL;

    struct round_offsets *c = xcalloc(1, sizeof *c);

    arena_init(&c->arena, ROUND_ARENA_BYTES);
    c->read_ns = now_ns;
    c->read_unix_ms = unix_ms;
    c->is_listed = true;
    c->session = 1;
    c->topics = ROUND_ARRAY(&c->arena, struct source_topic, l->count);
    for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        struct source_topic *s = &c->topics[c->topic_count++];

        s->name = str_from(round_text(&c->arena, t->name));
        if (!round_offsets_is_linked(t))
            continue;
        c->is_stable |= t->promotion != 0 && t->memory.ready_since_ns != 0;
        c->has_reversed |= t->mirror->reversed_unix_ms != 0;
        s->id = t->local->id;
    }
    return c;
}

void round_offsets_free(struct round_offsets *c)
{
    if (c == NULL)
        return;
    arena_deinit(&c->arena);
    free(c->groups);
    free(c->changes);
    free(c);
}

void round_offsets_fail(struct round_offsets *c, const char *fmt, ...)
{
    va_list arguments;

    if (c->problem.text[0] != '\0')
        return;
    va_start(arguments, fmt);
    vsnprintf(c->problem.text, sizeof c->problem.text, fmt, arguments);
    va_end(arguments);
}

static bool has_room(struct round_offsets *c, size_t bytes)
{
    if (c->arena.bytes_used + bytes <= ROUND_OFFSET_BYTES_MAX)
        return true;
    round_offsets_fail(c, "The groups' offsets take more than %zu MiB. Narrow the group pattern.",
                       ROUND_OFFSET_BYTES_MAX >> 20);
    return false;
}

/* ---- reading ---- */

/* Both a group and a topic begin with their name. */
static int compare_names(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static int compare_places(const void *a, const void *b)
{
    const struct source_offset *x = a, *y = b;

    return x->topic != y->topic ? x->topic - y->topic : x->partition - y->partition;
}

struct source_group *round_offsets_group(const struct round_offsets *c, struct str id)
{
    return c != NULL && c->group_count > 0
               ? bsearch(&id, c->groups, (size_t)c->group_count, sizeof *c->groups, compare_names)
               : NULL;
}

static struct source_topic *topic_named(const struct round_offsets *c, struct str name)
{
    struct source_topic *s =
        bsearch(&name, c->topics, (size_t)c->topic_count, sizeof *c->topics, compare_names);

    return s != NULL && !uuid_is_zero(&s->id) ? s : NULL;
}

struct source_topic *round_offsets_topic(const struct round_offsets *c, const struct image *i,
                                         const struct uuid *id)
{
    const struct topic_image *local = image_topic_by_id(i, id);
    struct source_topic *t = local != NULL ? topic_named(c, local->name) : NULL;

    return t != NULL && uuid_eq(&t->id, id) ? t : NULL;
}

static void add_group(struct round_offsets *c, struct str id, bool is_share, bool is_listed)
{
    if (!has_room(c, (size_t)id.len)) {
        c->is_listed = false;
        return;
    }
    if (c->group_count == c->group_capacity) {
        c->group_capacity = 2 * c->group_capacity + 16;
        c->groups = xrealloc(c->groups, (size_t)c->group_capacity * sizeof *c->groups);
    }
    c->groups[c->group_count++] = (struct source_group){.id = {round_text(&c->arena, id), id.len},
                                                        .coordinator = -1,
                                                        .is_share = is_share,
                                                        .is_listed = is_listed};
}

void round_offsets_add_group(struct round_offsets *c, struct str id, bool is_share)
{
    if (memchr(id.ptr, 0, (size_t)id.len) != NULL) {
        round_offsets_fail(c, "The id of the group '%.*s' has a NUL, which this cluster refuses.",
                           MIN(id.len, GROUP_NAME_SHOWN), id.ptr);
    } else if (c->group_count >= ROUND_GROUPS_MAX) {
        round_offsets_fail(c, "More than %d groups match the pattern.", ROUND_GROUPS_MAX);
        c->is_listed = false;
    } else {
        add_group(c, id, is_share, true);
    }
}

static bool has_copied_offset(const struct round_offsets *c, const struct image *i,
                              const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    while (link_position_next(i, g, &at, &o))
        if (o.is_copied && round_offsets_topic(c, i, &at.topic) != NULL)
            return true;
    return false;
}

void round_offsets_end_listing(struct round_offsets *c, const struct image *i,
                               const struct link_pattern *pattern)
{
    const struct group_table *local = image_groups(i);
    int32_t kept = 0;

    for (const struct group_image *g = group_table_next(local, STR_NULL); g != NULL;
         g = group_table_next(local, group_image_id(g)))
        if (link_pattern_matches(pattern, group_image_id(g)) && has_copied_offset(c, i, g))
            add_group(c, group_image_id(g), group_stored_kind(g) == GROUP_SHARE, false);
    if (c->group_count > 1)
        qsort(c->groups, (size_t)c->group_count, sizeof *c->groups, compare_names);
    for (int32_t k = 0; k < c->group_count; k++) {
        if (kept == 0 || !str_eq(c->groups[kept - 1].id, c->groups[k].id))
            c->groups[kept++] = c->groups[k];
        else if (c->groups[k].is_listed)
            c->groups[kept - 1] = c->groups[k];
    }
    c->group_count = kept;
    /* Below that level, a share group has no offsets to copy, and a finding names it. */
    for (int32_t k = 0; !link_copies_shares(i) && k < kept; k++)
        c->groups[k].is_read = c->groups[k].is_share;
}

static void add_offset(struct round_offsets *c, struct source_group *g, enum err error,
                       struct source_offset o)
{
    if (error != ERR_NONE) {
        g->error = error;
        c->topics[o.topic].has_error = true;
        o.offset = -1;
    }
    g->offsets[g->count++] = o;

    const int64_t numbers[] = {g - c->groups, o.topic, o.partition, o.offset};

    c->hash += hash_bytes(0, numbers, sizeof numbers);
}

static void take_topic(struct round_offsets *c, struct source_group *g, struct source_topic *t,
                       const struct offset_fetch_response_offset_fetch_response_topics *in)
{
    for (int32_t k = 0; k < in->partitions.n; k++) {
        const struct offset_fetch_response_offset_fetch_response_partitions *p =
            &in->partitions.v[k];
        struct source_offset o = {(int32_t)(t - c->topics), p->partition_index, p->committed_offset,
                                  STR_EMPTY};

        if (o.partition < 0 || (p->error_code == 0 && p->committed_offset < 0))
            continue;
        if (p->metadata.len > 0)
            o.metadata = (struct str){round_text(&c->arena, p->metadata), p->metadata.len};
        add_offset(c, g, (enum err)p->error_code, o);
    }
}

void round_offsets_take(struct round_offsets *c,
                        const struct offset_fetch_response_offset_fetch_response_group *in)
{
    struct source_group *g = round_offsets_group(c, in->group_id);
    size_t count = 0, text_bytes = 0;

    if (g == NULL || g->is_read || g->is_share)
        return;
    g->error = in->error_code == ERR_GROUP_ID_NOT_FOUND ? ERR_NONE : (enum err)in->error_code;
    for (int32_t k = 0; k < in->topics.n; k++) {
        const struct offset_fetch_response_offset_fetch_response_topics *t = &in->topics.v[k];

        if (topic_named(c, t->name) == NULL)
            continue;
        for (int32_t p = 0; p < t->partitions.n; p++, count++)
            text_bytes += (size_t)MAX(t->partitions.v[p].metadata.len, 0);
    }
    if (g->error != ERR_NONE || !has_room(c, count * sizeof *g->offsets + text_bytes))
        return;
    g->is_read = true;
    g->offsets = ROUND_ARRAY(&c->arena, struct source_offset, count);
    for (int32_t k = 0; k < in->topics.n; k++) {
        struct source_topic *t = topic_named(c, in->topics.v[k].name);

        if (t != NULL)
            take_topic(c, g, t, &in->topics.v[k]);
    }
    qsort(g->offsets, (size_t)g->count, sizeof *g->offsets, compare_places);
}

/* Kafka has no start offset for a partition until the group has acknowledged a record there,
 * although records may be waiting. So such a partition begins at its log's start. */
static void take_starts(
    struct round_offsets *c, struct source_group *g, struct source_topic *t,
    const struct describe_share_group_offsets_response_describe_share_group_offsets_response_topic
        *in)
{
    for (int32_t k = 0; k < in->partitions.n; k++)
        if (in->partitions.v[k].partition_index >= 0)
            add_offset(c, g, (enum err)in->partitions.v[k].error_code,
                       (struct source_offset){
                           (int32_t)(t - c->topics), in->partitions.v[k].partition_index,
                           MAX(in->partitions.v[k].start_offset, (int64_t)0), STR_EMPTY});
}

void round_offsets_take_starts(
    struct round_offsets *c,
    const struct describe_share_group_offsets_response_describe_share_group_offsets_response_group
        *in)
{
    struct source_group *g = round_offsets_group(c, in->group_id);
    size_t count = 0;

    if (g == NULL || g->is_read || !g->is_share)
        return;
    g->error = in->error_code == ERR_GROUP_ID_NOT_FOUND ? ERR_NONE : (enum err)in->error_code;
    for (int32_t k = 0; k < in->topics.n; k++)
        if (topic_named(c, in->topics.v[k].topic_name) != NULL)
            count += (size_t)MAX(in->topics.v[k].partitions.n, 0);
    if (g->error != ERR_NONE || !has_room(c, count * sizeof *g->offsets))
        return;
    g->is_read = true;
    g->offsets = ROUND_ARRAY(&c->arena, struct source_offset, count);
    for (int32_t k = 0; k < in->topics.n; k++) {
        struct source_topic *t = topic_named(c, in->topics.v[k].topic_name);

        if (t != NULL)
            take_starts(c, g, t, &in->topics.v[k]);
    }
    qsort(g->offsets, (size_t)g->count, sizeof *g->offsets, compare_places);
}

/* ---- waiting ---- */

struct round_topic *round_offsets_mirror(const struct round_topics *l, const struct source_topic *s)
{
    struct round_topic *t = round_topics_find(l, s->name);

    return t != NULL && round_offsets_is_linked(t) && uuid_eq(&t->local->id, &s->id) ? t : NULL;
}

static bool is_empty(const struct round_topic *t)
{
    for (int32_t p = 0; p < t->source_count; p++)
        if (t->partitions[p].ends[END_SOURCE] != 0)
            return false;
    return t->source_count > 0;
}

bool round_offsets_take_ends(struct round_offsets *c, const struct round_topics *l)
{
    if (c->may_lack_topic)
        return false;
    for (struct source_topic *s = c->topics; s < c->topics + c->topic_count; s++) {
        const struct round_topic *t = round_topics_find(l, s->name);

        if (t == NULL)
            continue;
        s->is_empty |= !c->has_ends && is_empty(t);
        if (!c->has_ends)
            s->has_offsets = round_topic_is_confirmed(t);
        else if (!s->has_offsets && round_offsets_mirror(l, s) != NULL &&
                 round_topic_is_confirmed(t))
            return false;
        if (s->target.ends == NULL) /* A later end is at least as safe. */
            s->target = round_topic_target(t, &c->arena);
        for (int32_t p = 0; round_topic_is_confirmed(t) && p < MIN(s->target.count, t->count);
             p++) {
            int64_t end = t->partitions[p].ends[END_SOURCE];

            if (end >= 0 && end < s->target.ends[p])
                return false;
        }
    }
    c->has_gap = !c->is_listed;
    for (int32_t k = 0; k < c->group_count; k++) {
        const struct source_group *g = &c->groups[k];

        if (g->is_read)
            continue;
        c->has_gap |= g->error != ERR_GROUP_AUTHORIZATION_FAILED;
        round_offsets_fail(c, "The source has not returned the offsets of the group '%.*s' (%s).",
                           MIN(g->id.len, GROUP_NAME_SHOWN), g->id.ptr,
                           g->error != ERR_NONE ? err_name(g->error) : "no response");
    }
    c->has_ends = true;
    return true;
}

/* ---- storing ---- */

bool source_group_has(const struct source_group *g, int32_t topic, int32_t partition)
{
    const struct source_offset key = {.topic = topic, .partition = partition};

    return g->count > 0 &&
           bsearch(&key, g->offsets, (size_t)g->count, sizeof key, compare_places) != NULL;
}

bool round_offsets_has(const struct round_offsets *c, struct str group, struct str topic,
                       int32_t partition)
{
    const struct source_group *g = round_offsets_group(c, group);
    const struct source_topic *s = topic_named(c, topic);

    return g != NULL && s != NULL && source_group_has(g, (int32_t)(s - c->topics), partition);
}

void round_offsets_on_stored(struct round_offsets *c, const struct round_offsets *previous,
                             struct round_topics *l)
{
    for (int32_t k = 0; k < c->group_count; k++) {
        struct source_group *g = &c->groups[k];
        const struct source_group *old = round_offsets_group(previous, g->id);

        if (g->state != LINK_GROUP_FAILED && g->held == 0)
            g->copied_unix_ms = c->read_unix_ms;
        else if (old != NULL)
            g->copied_unix_ms = old->copied_unix_ms;
    }
    for (const struct source_topic *s = c->topics; s < c->topics + c->topic_count; s++) {
        struct round_topic *t = round_offsets_mirror(l, s);

        if (t != NULL && c->is_stable && c->problem.text[0] == '\0' && s->has_offsets &&
            s->is_exact)
            t->memory.offsets_ns = c->read_ns;
    }
    free(c->changes);
    c->changes = NULL;
    c->change_count = c->change_capacity = 0;
}

static void report_group(const struct source_group *g, struct round_report *out)
{
    struct link_rounds_view *v = &out->view;

    if (g->is_read && g->count == 0)
        return;
    v->group_total++;
    v->share_group_total += g->is_share;
    if (v->group_count == LINK_GROUPS_MAX)
        return;
    v->groups[v->group_count++] = (struct link_group_view){
        .id = round_report_text(out, g->id),
        .state = g->state,
        .reason = g->state != LINK_GROUP_FAILED ? STR_EMPTY
                  : g->error != ERR_NONE        ? str_from(err_name(g->error))
                                                : STR_LIT("no response"),
        .partitions = g->count,
        .copied_unix_ms = g->copied_unix_ms,
        .is_share = g->is_share,
    };
}

void round_offsets_report(const struct round_offsets *stored, const struct round_offsets *waiting,
                          struct round_report *out)
{
    int32_t s = 0, s_count = stored != NULL ? stored->group_count : 0;
    int32_t w = 0, w_count = waiting != NULL ? waiting->group_count : 0;

    out->view.groups =
        ROUND_ARRAY(&out->arena, struct link_group_view, MIN(s_count + w_count, LINK_GROUPS_MAX));
    while (s < s_count || w < w_count) {
        int order = s == s_count   ? 1
                    : w == w_count ? -1
                                   : str_cmp(stored->groups[s].id, waiting->groups[w].id);
        bool is_new =
            order > 0 || (order == 0 && stored->groups[s].is_read && stored->groups[s].count == 0);

        report_group(is_new ? &waiting->groups[w] : &stored->groups[s], out);
        s += order <= 0;
        w += order >= 0;
    }
}
