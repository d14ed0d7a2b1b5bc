/* broker/links/round_offsets_wait.c -- what keeps a copy of group offsets from being stored (Y7).
 *
 * The link cannot know which topics a group writes to. So every topic counts as its output.
 */
#include "broker/links/round_offsets.h"

#include <inttypes.h>

#include "broker/links/round_deletions.h"
#include "broker/links/round_equal.h"
#include "broker/links/round_findings.h"
#include "protocol/base/mutant.h"

static bool has_reached(const struct source_topic *s, const struct round_topic *t,
                        struct errmsg *why)
{
    int32_t p = round_topic_behind(t, s->target, END_LOCAL_STABLE);

    if (s->target.ends == NULL)
        errmsg_set(why, "The source has not returned its end offsets.");
    else if (p < 0)
        return true;
    else if (p >= t->count || t->partitions[p].ends[END_LOCAL_STABLE] < 0)
        errmsg_set(why, "Partition %d has no leader in this cluster that answers.", p);
    else if (t->partitions[p].ends[END_LOCAL] >= s->target.ends[p])
        errmsg_set(why, "Partition %d has an open transaction at offset %" PRId64 ".", p,
                   t->partitions[p].ends[END_LOCAL_STABLE]);
    else
        errmsg_set(why, "Partition %d is at offset %" PRId64 ", and must reach %" PRId64 ".", p,
                   t->partitions[p].ends[END_LOCAL_STABLE], s->target.ends[p]);
    return false;
}

static enum offsets_obstacle lasting(struct errmsg *why, const char *text)
{
    errmsg_set(why, "%s", text);
    return OFFSETS_HOLD;
}

static bool is_shorter_at_source(const struct round_topic *t)
{
    for (const struct round_partition *p = t->partitions; p < t->partitions + t->count; p++)
        if (p->ends[END_SOURCE] >= 0 && p->ends[END_SOURCE] < p->ends[END_LOCAL])
            return true;
    return false;
}

static enum offsets_obstacle check_mirror(const struct round_offsets *c,
                                          const struct source_topic *s, const struct round_topic *t,
                                          struct errmsg *why)
{
    if (t->mirror->state == MIRROR_STOPPED)
        return t->is_listed || t->is_recreated
                   ? lasting(why, "It is stopped. Delete the mirror, or fail it over "
                                  "and exclude it from the link.")
                   : OFFSETS_FREE;
    if (t->mirror->state == MIRROR_PAUSED)
        return (has_reached(s, t, why) && !is_shorter_at_source(t)) || MUTANT(244)
                   ? OFFSETS_FREE
                   : lasting(why, "It is paused, and may lack records of the source. Resume it.");

    bool is_first_copy = !t->mirror->has_caught_up && t->promotion == 0;

    if (is_first_copy && MUTANT(246))
        return OFFSETS_FREE;
    if (!has_reached(s, t, why))
        return is_first_copy && s->target.ends != NULL ? OFFSETS_HOLD : OFFSETS_WAIT;

    int32_t p = mirror_is_fetching(t->mirror) ? round_topic_unequal(t, c->read_ns) : -1; /* Y15 */

    if (p < 0)
        return OFFSETS_FREE;
    errmsg_set(why, "Partition %d has not been compared with the source since a break.", p);
    return OFFSETS_WAIT;
}

/* An application that still runs at the source writes output that never arrives here. */
static enum offsets_obstacle check_promoted(const struct source_topic *s,
                                            const struct round_topic *t, const struct image *i,
                                            struct errmsg *why)
{
    if (t->mirror->is_failover && !uuid_is_zero(&s->id))
        return lasting(why, "It was failed over after the offsets had been read.");
    if (!(t->is_listed || t->is_recreated) || t->is_unmatched)
        return OFFSETS_FREE;
    if (t->is_recreated)
        return lasting(
            why, "It is promoted, and the source has recreated it. Exclude it from the link.");
    if (s->target.ends == NULL)
        return lasting(why, "The source has not returned its end offsets.");
    for (int32_t p = 0; p < s->target.count; p++)
        if (s->target.ends[p] !=
            MAX(link_table_partition(image_links(i), &t->local->id, p).cut, (int64_t)0))
            return lasting(why,
                           "It is promoted, but the source does not end at its cut. If that was a "
                           "drill, delete it here and run `fluxmq link recopy`. Otherwise reverse "
                           "it in the old site, or exclude it from the link.");
    return OFFSETS_FREE;
}

/* A topic that has its own life in both clusters would hold the offsets back for ever. After a
 * reversal, however, such a topic is more likely one that has yet to be reversed. */
static bool is_left_out(const struct round_offsets *c, const struct round_topic *t)
{
    return t->mirror == NULL && !round_topic_is_candidate(t) &&
           (t->local == NULL || !c->has_reversed);
}

static enum offsets_obstacle check_topic(const struct round_offsets *c,
                                         const struct source_topic *s, const struct round_topic *t,
                                         const struct image *i, struct errmsg *why)
{
    if (round_offsets_is_linked(t))
        return check_mirror(c, s, t, why);
    if (t->was_deleted && !t->mirrors_us && round_deletions_unseen(t, i) != 0)
        return lasting(why, "It was deleted here, but the source may have later records. Copy it "
                            "again, or exclude it from the link.");
    if (t->mirrors_us || s->is_empty || is_left_out(c, t))
        return OFFSETS_FREE;
    if (t->mirror != NULL && t->mirror->state != MIRROR_FROZEN)
        return check_promoted(s, t, i, why);
    if (t->local != NULL)
        return lasting(why, "It is no mirror yet. Reverse it, or exclude it from the link.");
    return lasting(why, "It has no mirror. Solve its problem, or exclude it from the link.");
}

unsigned round_offsets_obstacles(const struct round_offsets *c, const struct round_topics *l,
                                 const struct image *i, struct round_report *report)
{
    /* Without a listing, the round does not know the topics that have no mirror. */
    unsigned all = l->broker_count > 0 ? OFFSETS_FREE : OFFSETS_WAIT;
    struct errmsg why;

    for (const struct source_topic *s = c->topics; s < c->topics + c->topic_count; s++) {
        const struct round_topic *t = round_topics_find(l, s->name);
        enum offsets_obstacle one =
            t != NULL && !MUTANT(207) ? check_topic(c, s, t, i, &why) : OFFSETS_FREE;

        all |= one;
        /* A promotion shows the first topic, and waits only for this kind. */
        if (report != NULL && (c->is_stable ? one == OFFSETS_WAIT : one != OFFSETS_FREE))
            round_report_note(report, &report->view.offsets_waits, s->name, "%s", why.text);
    }
    return all;
}

bool round_offsets_lack_old_output(struct round_offsets *c, const struct round_offsets *previous,
                                   const struct round_topics *l)
{
    int32_t k = 0, count = previous != NULL ? previous->topic_count : 0;
    bool lacks = false;

    for (struct source_topic *s = c->topics; s < c->topics + c->topic_count; s++) {
        const struct round_topic *t = round_topics_find(l, s->name);

        while (k < count && str_cmp(previous->topics[k].name, s->name) < 0)
            k++;
        s->is_new = previous != NULL && c->obstacles != OFFSETS_FREE &&
                    (k == count || !str_eq(previous->topics[k].name, s->name) ||
                     previous->topics[k].is_new);
        if (t == NULL || s->is_new || s->is_empty)
            continue;
        lacks |= round_topic_is_candidate(t) ||
                 (mirror_is_running(t->mirror) && !t->mirror->has_caught_up &&
                  t->mirror->reversed_unix_ms == 0);
    }
    return lacks && c->obstacles != OFFSETS_FREE;
}

bool round_offsets_leave_out_records(const struct round_offsets *c, const struct round_topics *l,
                                     const struct image *i)
{
    for (const struct source_topic *s = c->topics; s < c->topics + c->topic_count; s++) {
        const struct round_topic *t =
            uuid_is_zero(&s->id) && !s->is_empty ? round_topics_find(l, s->name) : NULL;

        if (t != NULL && !t->mirrors_us && !t->was_deleted && is_left_out(c, t) &&
            !round_findings_has_other_link(t, i))
            return true;
    }
    return false;
}

void round_offsets_report_left_out(const struct round_offsets *c, const struct round_topics *l,
                                   struct round_report *out)
{
    for (const struct round_topic *t = l->topics; c != NULL && t < l->topics + l->count; t++)
        if (!t->mirrors_us && !t->was_deleted && is_left_out(c, t))
            round_report_note(out, &out->view.offsets_left_out, t->name,
                              "It is not mirrored. If a group writes to it at the source, the "
                              "group skips the input of those records here.");
}
