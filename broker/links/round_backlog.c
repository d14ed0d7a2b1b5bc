#include "broker/links/round_backlog.h"
#include "raft-meta/fsm/command.h"

#include <stdlib.h>

static int compare_ids(const void *a, const void *b)
{
    return uuid_cmp(&((const struct link_mirror_view *)a)->topic_id,
                    &((const struct link_mirror_view *)b)->topic_id);
}

const struct link_mirror_view *link_rounds_mirror(const struct link_rounds_view *v,
                                                  const struct uuid *topic_id)
{
    const struct link_mirror_view key = {.topic_id = *topic_id};

    return v->mirror_count > 0
               ? bsearch(&key, v->mirrors, (size_t)v->mirror_count, sizeof key, compare_ids)
               : NULL;
}

static struct link_end_view next_end(const struct round_topic *t, int32_t p,
                                     struct link_end_view old)
{
    const int64_t *ends = t->partitions[p].ends;
    struct link_end_view e = old;

    e.is_current = round_topic_is_confirmed(t) && ends[END_SOURCE] >= 0;
    if (e.is_current)
        e.source_end = ends[END_SOURCE];
    e.is_behind = ends[END_LOCAL] >= 0 ? ends[END_LOCAL] < e.source_end
                                       : old.is_behind || e.source_end > MAX(old.source_end, 0);
    e.is_backlog =
        e.is_behind && (!mirror_is_fetching(t->mirror) || ends[END_LOCAL] < old.source_end);
    return e;
}

static struct link_mirror_view view_of(const struct round_topic *t,
                                       const struct link_mirror_view *old, struct round_report *out)
{
    struct link_mirror_view m = {.topic_id = t->local->id,
                                 .count = MIN(t->count, t->local->partition_count),
                                 .complete_unix_ms = t->memory.complete_unix_ms};

    if (round_topic_is_confirmed(t) && !t->has_moved && t->source_count <= m.count)
        m.listed_unix_ms = out->view.ends_unix_ms;
    else if (old != NULL)
        m.listed_unix_ms = old->listed_unix_ms;
    m.ends = ROUND_ARRAY(&out->arena, struct link_end_view, m.count);
    for (int32_t p = 0; p < m.count; p++)
        m.ends[p] =
            next_end(t, p,
                     old != NULL && p < old->count ? old->ends[p]
                                                   : (struct link_end_view){.source_end = -1});
    return m;
}

void round_backlog_report(const struct round_topics *l, int64_t read_unix_ms,
                          struct round_report *out)
{
    struct link_rounds_view *v = &out->view;

    v->ends_unix_ms = read_unix_ms;
    v->mirrors = ROUND_ARRAY(&out->arena, struct link_mirror_view, l->count);
    for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++)
        if (mirror_is_running(t->mirror))
            v->mirrors[v->mirror_count++] =
                view_of(t, link_rounds_mirror(&out->known, &t->local->id), out);
    qsort(v->mirrors, (size_t)v->mirror_count, sizeof *v->mirrors, compare_ids);
}

/* A stored end is also corrected if the source has become shorter. */
static bool needs_storing(const struct link_mirror_view *m, int32_t p, const struct link_table *t)
{
    const struct link_end_view *e = &m->ends[p];
    const int64_t stored = link_table_partition(t, &m->topic_id, p).source_end;

    return (e->is_backlog && e->source_end > stored) || (e->is_current && e->source_end < stored);
}

/* NULL: the image has all that it needs. */
static MetaLinkFindings__Backlog *backlog_of(const struct link_mirror_view *m,
                                             const struct link_table *t, struct arena *a)
{
    const struct mirror_image *stored = link_table_mirror(t, &m->topic_id);
    bool keeps_up = true;
    int32_t count = 0;

    if (!mirror_is_running(stored))
        return NULL;
    for (int32_t p = 0; p < m->count; p++) {
        keeps_up &= m->ends[p].is_current && !m->ends[p].is_backlog;
        count += count < ROUND_BACKLOG_ENTRIES_MAX && needs_storing(m, p, t);
    }
    if (count == 0 && (keeps_up || !stored->has_caught_up || stored->state == MIRROR_STOPPED ||
                       m->complete_unix_ms <= stored->caught_up_unix_ms))
        return NULL;

    MetaLinkFindings__Backlog *b = ROUND_ARRAY(a, MetaLinkFindings__Backlog, 1);
    struct uuid *id = ROUND_ARRAY(a, struct uuid, 1);

    *id = m->topic_id;
    meta_link_findings__backlog__init(b);
    b->topic_id = binary_of(id);
    b->complete_unix_ms = m->complete_unix_ms;
    b->partitions = ROUND_ARRAY(a, int32_t, count);
    b->source_ends = ROUND_ARRAY(a, int64_t, count);
    for (int32_t p = 0; b->n_partitions < (size_t)count; p++) {
        if (needs_storing(m, p, t)) {
            b->partitions[b->n_partitions++] = p;
            b->source_ends[b->n_source_ends++] = m->ends[p].source_end;
        }
    }
    return b;
}

void round_backlog_plan(const struct link_rounds_view *v, const struct image *i, int32_t *cursor,
                        struct arena *a, MetaLinkFindings *out)
{
    size_t entries = 0;

    out->backlogs = ROUND_ARRAY(a, MetaLinkFindings__Backlog *,
                                MIN(v->mirror_count, ROUND_BACKLOG_ENTRIES_MAX));
    for (int32_t k = 0; k < v->mirror_count && entries < ROUND_BACKLOG_ENTRIES_MAX; k++) {
        *cursor = (*cursor + 1) % v->mirror_count;

        MetaLinkFindings__Backlog *b = backlog_of(&v->mirrors[*cursor], image_links(i), a);

        if (b != NULL) {
            out->backlogs[out->n_backlogs++] = b;
            entries += 1 + b->n_partitions;
        }
    }
}
