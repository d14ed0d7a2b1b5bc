/* An application's input and output may be reversed by different commands, in either order. So a
 * reversal always stores its topic's safe offsets, and the groups go back to those as soon as any
 * mirror of the link is truncated. */
#include "raft-meta/fsm/fsm_rewind.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/image/link_table.h"

struct finished {
    struct uuid id;
    const MetaReverseMirrors__Topic *in;
    size_t next_group; /* in its safe offsets */
};

struct rewind {
    struct finished *topics; /* sorted by id */
    size_t count;
    int32_t truncated_count;  /* of the link's mirrors */
    struct uuid truncated_id; /* one of them */
};

bool fsm_rewind_is_truncated(const struct image *i, const struct uuid *topic_id)
{
    int32_t count = image_topic_by_id(i, topic_id)->partition_count;

    for (int32_t p = 0; p < count; p++) {
        struct mirror_partition part = link_table_partition(image_links(i), topic_id, p);

        if (part.truncation_epoch > part.writable_epoch)
            return true;
    }
    return false;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct uuid));
}

/* The groups must be asked for in their order. -1: the other cluster has handed none over. */
static int64_t handed_offset(struct finished *t, struct str group, int32_t partition)
{
    for (; t->next_group < t->in->n_safe_offsets; t->next_group++) {
        const MetaSafeOffsets *g = t->in->safe_offsets[t->next_group];
        int order = str_cmp(proto_view(g->group), group);

        if (order >= 0)
            return order == 0 && (size_t)partition < g->n_offsets ? g->offsets[partition] : -1;
    }
    return -1;
}

/* Returns whether the offset must be stored. */
static bool rewind_offset(const struct rewind *x, struct str group,
                          const struct topic_partition *at, struct committed_offset *o)
{
    struct finished *t = bsearch(&at->topic, x->topics, x->count, sizeof *t, compare_ids);
    int64_t handed = t != NULL ? handed_offset(t, group, at->partition) : -1;

    if (t != NULL) {
        int64_t start = (size_t)at->partition < t->in->n_starts ? t->in->starts[at->partition] : 0;

        o->has_safe_offset = true;
        o->safe_offset = MAX(MIN(o->offset, MAX(handed, start)), (int64_t)0);
    }

    /* Few groups write to the topic that they read. If only that topic is truncated, a group does
     * not go back to the log's start, and the plans name it instead. */
    bool is_spared = handed < 0 && x->truncated_count == 1 && uuid_eq(&x->truncated_id, &at->topic);

    if (x->truncated_count == 0 || is_spared || !o->has_safe_offset ||
        o->offset <= o->safe_offset || MUTANT(245))
        return t != NULL;
    o->offset = o->safe_offset;
    o->metadata = STR_EMPTY; /* It has described the later position. */
    return true;
}

static void rewind_all(struct fsm_step *s, struct str link, struct rewind *x)
{
    const struct link_table *links = image_links(s->after);
    struct group_table *groups = image_edit_groups(s->after);
    const struct mirror_image *m = NULL;

    while ((m = link_table_mirror_next(links, link, m)) != NULL) {
        if (fsm_rewind_is_truncated(s->after, &m->topic_id)) {
            x->truncated_count++;
            x->truncated_id = m->topic_id;
        }
    }
    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g))) {
        struct topic_partition at = TOPIC_PARTITION_FIRST;
        struct committed_offset o;

        while (link_position_next(s->after, g, &at, &o)) {
            m = o.is_copied ? link_table_mirror(links, &at.topic) : NULL;
            if (m == NULL || !str_eq(m->link, link) ||
                !rewind_offset(x, group_image_id(g), &at, &o))
                continue;
            g = link_position_put(s, g, &at, &o);
        }
    }
}

void fsm_rewind_groups(struct fsm_step *s, const MetaReverseMirrors *c, const MetaOutcome *outcome)
{
    if (image_feature(s->after, "fluxmq.version") < SAFE_LINKS_LEVEL)
        return;

    struct rewind x = {.topics = xcalloc(c->n_topics + 1, sizeof *x.topics)};

    for (size_t k = 0; k < c->n_topics; k++) {
        const MetaReverseMirrors__Topic *in = c->topics[k];

        if (in->step == META_REVERSE_MIRRORS__TOPIC__STEP__FINISH &&
            outcome->items[k]->error == ERR_NONE && in->n_starts > 0 &&
            proto_uuid(&in->topic_id, &x.topics[x.count].id))
            x.topics[x.count++].in = in;
    }
    qsort(x.topics, x.count, sizeof *x.topics, compare_ids);
    if (x.count > 0 && !MUTANT(380))
        rewind_all(s, proto_view(c->link), &x);
    free(x.topics);
}
