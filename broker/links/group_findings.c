#include "broker/links/group_findings.h"

#include <inttypes.h>

#include "broker/text/words.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/fsm_rewind.h"
#include "raft-meta/fsm/link_positions.h"

#define AHEAD_TEXT                                                                                 \
    "It has run in this cluster, and is %" PRId64 " record%s ahead of its offsets from the "       \
    "source. Unless it has moved here on purpose, reset its offsets, or it skips those records."
#define TRUNCATED_TEXT                                                                             \
    "It has kept its offsets through a truncation. If it wrote the truncated records, it skips "   \
    "up to %" PRId64 " record%s of input."

static int64_t add_counts(int64_t a, int64_t b)
{
    return a + MIN(b, INT64_MAX - a);
}

/* ---- in a round ---- */

/* The count so far. If this round has already named the group, that finding is removed. */
static int64_t take_earlier_count(struct round_report *out, struct str name)
{
    struct link_notes *list = &out->view.groups_without_output;
    const struct link_note *known = link_rounds_note(&out->known.groups_without_output, name);

    for (int32_t k = 0; k < list->count; k++) {
        int64_t count = list->items[k].count;

        if (str_eq(list->items[k].name, name)) {
            list->items[k] = list->items[--list->count];
            list->total--;
            return count;
        }
    }
    return known != NULL && !list->is_checked ? known->count : 0;
}

void group_findings_on_stored(const struct round_offsets *c, struct round_report *out)
{
    struct link_notes *list = &out->view.groups_without_output;

    if (c->obstacles == OFFSETS_FREE)
        *list = (struct link_notes){.is_checked = true};
    for (int32_t k = 0; k < c->group_count; k++) {
        const struct source_group *g = &c->groups[k];
        int64_t risen = c->change_count > 0 ? g->without_output : 0;

        if (risen == 0 && g->passed == 0)
            continue;

        int64_t count = add_counts(risen, take_earlier_count(out, round_report_text(out, g->id)));

        count = MAX(count, g->passed);
        (void)round_report_count(out, list, g->id, count,
                                 "Its offsets have passed %" PRId64 " record%s whose output may "
                                 "not be here. Unless all mirrors catch up, it skips that input.",
                                 count, words_plural(count));
    }
}

void group_findings_report(const struct round_offsets *c, struct round_report *out)
{
    out->view.groups_only_here.is_checked = c->problem.text[0] == '\0';
    for (int32_t k = 0; k < c->group_count; k++) {
        const struct source_group *g = &c->groups[k];

        if (g->held > 0)
            (void)round_report_count(out, &out->view.groups_held, g->id, g->held,
                                     "It is %" PRId64 " record%s behind its offsets at the source. "
                                     "After a failover it goes on from here. A promotion takes the "
                                     "source's offsets, even if another topic lacks their output.",
                                     g->held, words_plural(g->held));
        if (g->behind > 0)
            (void)round_report_count(out, &out->view.groups_behind, g->id, g->behind,
                                     "It has run in this cluster, and is %" PRId64
                                     " record%s behind the source. "
                                     "It repeats those records. If that was a trial, delete the "
                                     "group here before the promotion.",
                                     g->behind, words_plural(g->behind));
        if (g->only_here > 0)
            (void)round_report_count(out, &out->view.groups_only_here, g->id, g->only_here,
                                     "If it was deleted at the source in order to start over, "
                                     "delete it here too, or it skips %" PRId64 " record%s.",
                                     g->only_here, words_plural(g->only_here));
        if (g->ahead > 0)
            (void)round_report_count(out, &out->view.groups_ahead, g->id, g->ahead, AHEAD_TEXT,
                                     g->ahead, words_plural(g->ahead));
    }
}

/* ---- from the image ---- */

static bool has_copied_offset(const struct image *i, struct str link, const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    while (link_position_next(i, g, &at, &o)) {
        const struct mirror_image *m =
            o.is_copied ? link_table_mirror(image_links(i), &at.topic) : NULL;

        if (mirror_is_running(m) && str_eq(m->link, link))
            return true;
    }
    return false;
}

void group_findings_report_unmatched(const struct image *i, struct str link,
                                     const struct link_pattern *pattern, struct round_report *out)
{
    const struct group_table *groups = image_groups(i);

    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g)))
        if (!link_pattern_matches(pattern, group_image_id(g)) && has_copied_offset(i, link, g))
            round_report_note(out, &out->view.groups_not_followed, group_image_id(g),
                              "The link's pattern leaves it out. Set its offsets before you start "
                              "it here, or delete it.");
}

struct search {
    const struct image *image;
    struct str link;
    bool has_mirror;
    bool has_truncated;
    bool has_fresh_truncation; /* such a mirror has not caught up yet */
};

struct distances {
    int64_t committed, truncated;
};

static struct distances measure(const struct search *s, const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct distances d = {0, 0};
    struct committed_offset o;

    while (link_position_next(s->image, g, &at, &o)) {
        /* Below SAFE_LINKS_LEVEL, a reversal stores no safe offset and rewinds no group. */
        if (o.offset <= o.safe_offset ||
            !(o.has_safe_offset || (o.is_copied && s->has_fresh_truncation)))
            continue;

        const struct mirror_image *m = link_table_mirror(image_links(s->image), &at.topic);

        if (m == NULL || m->state >= MIRROR_PROMOTED || !str_eq(m->link, s->link))
            continue;
        if (!o.is_copied)
            d.committed = add_counts(d.committed, o.offset - o.safe_offset);
        else if (s->has_truncated)
            d.truncated = add_counts(d.truncated, o.offset - o.safe_offset);
    }
    return d;
}

static bool add_note(struct arena *a, struct str group, struct distances d, struct link_notes *out)
{
    struct link_note *n = &out->items[out->count++];
    struct errmsg name;

    (void)utf8_escape(group, UTF8_PLAIN, name.text, sizeof name.text);
    n->count = add_counts(d.committed, d.truncated);
    n->text = arena_printf(a, d.committed > 0 ? AHEAD_TEXT : TRUNCATED_TEXT, n->count,
                           words_plural(n->count));
    return n->text.len > 0 && arena_str(a, str_from(name.text), &n->name);
}

static bool enlarge(struct arena *a, struct link_notes *notes)
{
    struct link_note *items = arena_array(a, LINK_NOTES_MAX, sizeof *items);

    if (items != NULL && notes->count > 0)
        memcpy(items, notes->items, (size_t)notes->count * sizeof *items);
    notes->items = items;
    return items != NULL;
}

bool group_findings_add_ahead(struct arena *a, const struct image *i, struct str link,
                              struct link_notes *out)
{
    const struct group_table *groups = image_groups(i);
    const int32_t first = out->count;
    struct search s = {.image = i, .link = link};

    for (const struct mirror_image *m = NULL;
         (m = link_table_mirror_next(image_links(i), link, m)) != NULL;) {
        bool is_truncated = m->reversed_unix_ms != 0 && fsm_rewind_is_truncated(i, &m->topic_id);

        s.has_mirror |= m->state < MIRROR_PROMOTED;
        s.has_truncated |= is_truncated;
        s.has_fresh_truncation |= is_truncated && !m->has_caught_up;
    }
    for (const struct group_image *g = group_table_next(groups, STR_NULL);
         s.has_mirror && g != NULL; g = group_table_next(groups, group_image_id(g))) {
        struct distances d = measure(&s, g);

        if ((d.committed == 0 && d.truncated == 0) || ++out->total > LINK_NOTES_MAX)
            continue;
        if ((out->count == first && !enlarge(a, out)) || !add_note(a, group_image_id(g), d, out))
            return false;
    }
    return true;
}
