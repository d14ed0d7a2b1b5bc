/* broker/links/round_offsets_plan.c -- which offsets a copy stores and removes (Y7, Y8, Y15). */
#include "broker/links/round_offsets.h"

#include <stdlib.h>

#include "broker/links/round_equal.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/fsm/link_positions.h"

struct plan {
    struct round_offsets *copy;
    const struct round_offsets_input *in;
    bool keeps_safe_offsets;
    bool lacks_old_output;
    bool must_delete; /* the mirrors follow the source's deletions, even past a group's offset */
    struct source_group *group;
    const struct group_image *local; /* the same group here, or NULL */
    bool is_busy;                    /* link_group_is_busy() */
};

static void add_change(const struct plan *p, struct source_offset value)
{
    struct round_offsets *c = p->copy;

    if (c->change_count == c->change_capacity) {
        c->change_capacity = 2 * c->change_capacity + 16;
        c->changes = xrealloc(c->changes, (size_t)c->change_capacity * sizeof *c->changes);
    }
    c->changes[c->change_count++] = (struct offset_change){p->group, value};
}

/* Both offsets come from clients, so the sum stops at its maximum. */
static void add_distance(int64_t *sum, int64_t from, int64_t to)
{
    if (from >= 0 && to > from)
        *sum += MIN(to - from, INT64_MAX - *sum);
}

/* These return -1 if the log start offset is unknown. */
static int64_t source_start(const struct round_topic *t, int32_t partition)
{
    return partition < t->memory.starts.count ? t->memory.starts.ends[partition] : -1;
}

static int64_t local_start(const struct round_topic *t, int32_t partition)
{
    int64_t start = t->partitions[partition].ends[END_LOCAL_START];

    return start < 0 && t->memory.has_same_starts ? source_start(t, partition) : start;
}

/* Y15: whether the source's offsets count the records that the mirror has. */
static bool is_trusted(const struct round_offsets *c, const struct round_topic *t)
{
    return t->memory.verified_session == c->session;
}

/* While the copy is held back, an offset rises only to stay within the log. A group without an
 * offset would apply auto.offset.reset, so it gets the log's start. `safe` is -1 for such a group.
 */
static int64_t held_offset(const struct plan *p, const struct round_topic *t,
                           const struct source_offset *o, int64_t safe)
{
    int64_t offset = MAX(safe, local_start(t, o->partition));

    if (offset < 0 || !is_trusted(p->copy, t))
        return offset;
    return MIN(o->offset, p->must_delete ? MAX(offset, source_start(t, o->partition)) : offset);
}

/* The offset from which the group skips nothing, or -1 if none is known. */
static int64_t choose_offset(const struct plan *p, const struct round_topic *t,
                             const struct source_offset *o, int64_t safe)
{
    struct round_offsets *c = p->copy;
    int64_t stable = t->partitions[o->partition].ends[END_LOCAL_STABLE];
    /* A promotion has a living source, so the missing output can still be copied. */
    bool is_last_copy = c->obstacles == OFFSETS_HOLD && c->is_stable && t->promotion != 0 &&
                        t->memory.ready_since_ns != 0;
    bool is_taken = is_trusted(c, t) && (c->obstacles == OFFSETS_FREE || is_last_copy);
    int64_t offset = is_taken ? o->offset : held_offset(p, t, o, safe);

    c->has_rewind |= is_trusted(c, t) && o->offset < safe;
    if (offset > stable && (is_taken || offset > safe) && !MUTANT(207)) /* Y7 */
        offset = stable;
    if (c->obstacles != OFFSETS_FREE)
        add_distance(&p->group->without_output, safe >= 0 || !is_taken ? safe : 0, offset);
    if (p->lacks_old_output)
        add_distance(&p->group->passed,
                     local_start(t, o->partition) >= 0 ? local_start(t, o->partition)
                                                       : source_start(t, o->partition),
                     offset);
    if (!is_taken && offset != o->offset) {
        add_distance(&p->group->held, MAX(offset, (int64_t)0), o->offset);
        c->is_held |= c->obstacles != OFFSETS_FREE;
        c->holds_deletion |=
            mirror_is_fetching(t->mirror) && !p->must_delete &&
            (source_start(t, o->partition) < 0 || offset < source_start(t, o->partition));
    }
    c->topics[o->topic].is_exact &= is_taken;
    return offset;
}

/* Y8: the local commit stays. The safe offset shows how far it is ahead of the source (Y14). */
static void plan_moved(const struct plan *p, const struct round_topic *t, struct source_offset o,
                       const struct committed_offset *old)
{
    if (is_trusted(p->copy, t))
        add_distance(&p->group->behind, old->offset, o.offset);
    if (!p->keeps_safe_offsets) {
        add_distance(&p->group->ahead, o.offset, old->offset);
        return;
    }
    o.offset = choose_offset(p, t, &o, old->has_safe_offset ? old->safe_offset : -1);
    if (o.offset >= 0 && (!old->has_safe_offset || old->safe_offset != o.offset))
        add_change(p, o);
}

/* Returns the state that this offset gives its group. */
static enum link_group_state plan_offset(const struct plan *p, const struct round_topic *t,
                                         struct source_offset o)
{
    struct source_topic *s = &p->copy->topics[o.topic];
    struct committed_offset old = {.offset = -1};
    bool has_old =
        p->local != NULL &&
        link_position(p->in->image, p->local, &(struct topic_partition){s->id, o.partition}, &old);
    bool is_usable = s->has_offsets && o.partition < t->count &&
                     t->partitions[o.partition].ends[END_LOCAL_STABLE] >= 0;

    /* A share group would count the offsets below the log's start as lost records. */
    if (p->group->is_share && is_usable && o.offset >= 0)
        o.offset = MAX(o.offset, local_start(t, o.partition));

    const int64_t at_source = o.offset;

    if (has_old && (!old.is_copied || p->is_busy) && !MUTANT(208)) {
        if (is_usable && o.offset >= 0)
            plan_moved(p, t, o, &old);
        return LINK_GROUP_MOVED;
    }
    if (o.offset < 0)
        return LINK_GROUP_FAILED;
    if (s->has_offsets && o.partition >= t->count) /* The topic has no such partition. */
        return LINK_GROUP_COPIED;
    if (!is_usable) {
        s->is_exact = false;
        p->copy->holds_deletion |= mirror_is_fetching(t->mirror) && !p->must_delete;
        return LINK_GROUP_LOWERED;
    }

    /* Y14: a reversed offset may count output that a later reversal truncates. Whatever is stored
     * becomes the safe offset, so a change must begin from the old safe offset. */
    bool changes =
        o.offset < old.offset || (o.offset == old.offset && !str_eq(o.metadata, old.metadata));

    o.offset = choose_offset(
        p, t, &o, changes && old.has_safe_offset ? MIN(old.offset, old.safe_offset) : old.offset);
    if (o.offset != at_source) /* The text describes another position. */
        o.metadata = has_old && old.offset == o.offset ? old.metadata : STR_EMPTY;

    bool becomes_safe = p->keeps_safe_offsets && p->copy->obstacles == OFFSETS_FREE &&
                        (!old.has_safe_offset || old.safe_offset != o.offset);

    if (o.offset >= 0 &&
        (old.offset != o.offset || !str_eq(old.metadata, o.metadata) || becomes_safe))
        add_change(p, o);
    return o.offset != at_source ? LINK_GROUP_LOWERED : LINK_GROUP_COPIED;
}

/* Y15: an offset also vanishes if the source is restored, and a reversed topic has offsets that the
 * source never had. So it counts as deleted only if the source had it earlier in this session. */
static bool was_deleted(const struct plan *p, const struct round_topic *t, int32_t partition)
{
    const struct round_offsets *previous = p->in->previous;

    return previous != NULL && previous->read_ns <= p->copy->read_ns &&
           previous->session == p->in->session && is_trusted(p->copy, t) &&
           round_offsets_has(previous, p->group->id, t->name, partition) &&
           !link_group_has_had_members(p->local);
}

static bool reads_topic(const struct source_group *g, int32_t topic)
{
    for (int32_t k = 0; k < g->count; k++)
        if (g->offsets[k].topic == topic)
            return true;
    return false;
}

/* A share group's offsets are removed by topic. */
static void plan_missing(const struct plan *p)
{
    const struct round_offsets *c = p->copy;
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset old;

    while (link_position_next(p->in->image, p->local, &at, &old)) {
        const struct source_topic *s =
            old.is_copied ? round_offsets_topic(c, p->in->image, &at.topic) : NULL;
        const struct round_topic *t =
            s != NULL && s->has_offsets ? round_offsets_mirror(p->in->list, s) : NULL;

        if (t == NULL || !mirror_is_running(t->mirror) || at.partition >= t->count ||
            source_group_has(p->group, (int32_t)(s - c->topics), at.partition))
            continue;

        struct source_offset o = {(int32_t)(s - c->topics), at.partition, -1, STR_EMPTY};

        if (was_deleted(p, t, at.partition) &&
            !(p->group->is_share && reads_topic(p->group, o.topic))) {
            add_change(p, o);
        } else if (old.offset < local_start(t, at.partition)) {
            o.offset = local_start(t, at.partition);
            add_change(p, o);
        } else {
            add_distance(&p->group->only_here, MAX(local_start(t, at.partition), (int64_t)0),
                         old.offset);
        }
    }
}

/* Y20: a promotion seals its mirrors only when they have followed the source's deletions. */
static bool promotion_needs_deletion(const struct round_topics *l)
{
    for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++)
        if (t->promotion != 0 && t->memory.ready_since_ns != 0 && !t->memory.has_same_starts)
            return true;
    return false;
}

/* Y5: a transaction may hold a group's first commit, which the copy does not show yet. One that has
 * begun since the previous copy does not count, or a steady load would stop all deletion. */
static bool has_old_transaction(const struct plan *p, const struct source_topic *s,
                                const struct round_topic *t)
{
    const struct source_topic *before =
        p->in->previous != NULL ? round_offsets_topic(p->in->previous, p->in->image, &s->id) : NULL;
    struct round_target target =
        before != NULL && before->target.ends != NULL ? before->target : s->target;

    for (int32_t k = 0; mirror_is_fetching(t->mirror) && k < MIN(target.count, t->count); k++)
        if (t->partitions[k].ends[END_LOCAL_STABLE] < target.ends[k] &&
            t->partitions[k].ends[END_LOCAL] >= target.ends[k])
            return true;
    return false;
}

/* If another kind of group has the id here, the state machine would store none of the offsets. */
static bool has_conflict(struct round_offsets *c, struct source_group *g, const struct image *i)
{
    if (g->count == 0 ||
        !(g->is_share ? fsm_is_non_share_group(i, g->id) : fsm_is_share_group(i, g->id)))
        return false;
    g->state = LINK_GROUP_FAILED;
    g->error = ERR_INCONSISTENT_GROUP_PROTOCOL;
    round_offsets_fail(c,
                       "The offsets of the group '%.200s' are not copied, because a %s group of "
                       "this cluster has the same id.",
                       g->id.ptr, g->is_share ? "consumer" : "share");
    return true;
}

bool round_offsets_plan(struct round_offsets *c, const struct round_offsets_input *in)
{
    const struct round_topics *l = in->list;
    struct plan p = {.copy = c, .in = in};

    c->obstacles = round_offsets_obstacles(c, l, in->image, NULL);
    c->change_count = 0;

    /* A copy that is held back gains nothing by waiting, unless a promotion needs it. */
    bool is_done = (c->obstacles & OFFSETS_WAIT) == 0 ||
                   ((c->obstacles & OFFSETS_HOLD) != 0 && !c->is_stable && l->broker_count > 0);

    if (!is_done && c->is_planned)
        return false;
    c->is_planned = true;
    c->is_held = c->holds_deletion = false;
    p.keeps_safe_offsets = image_feature(in->image, "fluxmq.version") >= SAFE_LINKS_LEVEL;
    p.lacks_old_output = round_offsets_lack_old_output(c, in->previous, l) ||
                         round_offsets_leave_out_records(c, l, in->image);
    p.must_delete = is_done && (in->is_overdue || (c->is_stable && promotion_needs_deletion(l)));
    for (struct source_topic *s = c->topics; s < c->topics + c->topic_count; s++) {
        struct round_topic *t = round_offsets_mirror(l, s);

        s->is_exact = !s->has_error;
        if (t != NULL && (c->obstacles & OFFSETS_WAIT) != 0 && !p.must_delete)
            c->holds_deletion |= has_old_transaction(&p, s, t);
        /* A paused mirror compares nothing, so its last comparison counts until a break. */
        if (t != NULL && t->mirror->state != MIRROR_PAUSED)
            t->memory.verified_session = round_topic_unequal(t, c->read_ns) < 0 ? c->session : 0;
    }
    for (int32_t k = 0; k < c->group_count; k++) {
        struct source_group *g = p.group = &c->groups[k];

        p.local = group_table_find(image_groups(in->image), g->id);
        p.is_busy = link_group_is_busy(p.local);
        g->state = g->is_read ? LINK_GROUP_COPIED : LINK_GROUP_FAILED;
        g->held = g->ahead = g->behind = g->only_here = g->passed = g->without_output = 0;
        if (has_conflict(c, g, in->image))
            continue;
        for (int32_t n = 0; n < g->count; n++) {
            const struct round_topic *t = round_offsets_mirror(l, &c->topics[g->offsets[n].topic]);

            /* The later states of the enum are the more important ones. */
            if (t != NULL && mirror_is_running(t->mirror))
                g->state = MAX(g->state, plan_offset(&p, t, g->offsets[n]));
        }
        if (g->is_read && p.local != NULL && !p.is_busy &&
            g->is_share == fsm_is_share_group(in->image, g->id))
            plan_missing(&p);
        if (!is_done)
            g->state = LINK_GROUP_WAITING;
    }
    return is_done;
}
