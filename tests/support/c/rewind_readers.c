#include "tests/support/c/rewind_readers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/stale_position.h"
#include "raft-meta/image/image_edit.h"

enum reader_kind {
    READER_MEMBER,         /* a running consumer that names the epoch of its last record */
    READER_ASSIGNED,       /* the same without a membership, which has outlived a recovery */
    READER_BLIND,          /* a running member that names no epoch, or always 0 */
    READER_BLIND_ASSIGNED, /* the same after a recovery, until the next report or claim */
    READER_STORED,         /* a group's offset */
    READER_IN_BACKUP,
};

struct reader {
    /* The fields before `history` are the identity. They have no padding. */
    int32_t epoch, partition_epoch;
    uint8_t kind, offset;
    uint8_t given;      /* a bit for each record */
    uint8_t generation; /* of a blind member's group: the number of losses before it began */
    bool is_blind;      /* `epoch` is not that of the last record */
    uint8_t excused;    /* a bit for each record that the consumer may skip */
    uint8_t unused[2];
    struct history history;
};

#define IDENTITY_SIZE offsetof(struct reader, history)

/* ---- the set ---- */

static void add(struct readers *r, const struct reader *x)
{
    for (size_t k = 0; k < r->count; k++)
        if (memcmp(&r->v[k], x, IDENTITY_SIZE) == 0)
            return;
    if (r->count == r->capacity)
        r->v = xrealloc(r->v, (r->capacity = 2 * r->capacity + 16) * sizeof *r->v);
    r->v[r->count++] = *x;
}

void readers_copy(struct readers *to, const struct readers *from)
{
    *to = (struct readers){xmalloc((from->count + 1) * sizeof *to->v), from->count, from->count};
    if (from->count > 0)
        memcpy(to->v, from->v, from->count * sizeof *to->v);
}

void readers_merge(struct readers *to, const struct readers *from)
{
    for (size_t k = 0; k < from->count; k++)
        add(to, &from->v[k]);
}

void readers_deinit(struct readers *r)
{
    free(r->v);
}

/* ---- the oracle ---- */

static bool skips(const struct world *w, uint8_t given, int64_t offset)
{
    const struct world_log *l = world_leader_log(w);

    for (int64_t at = 0; at < offset; at++)
        if (at >= l->end || ((given | w->is.markers) >> l->records[at] & 1) == 0)
            return true;
    return false;
}

static void complain(struct verdict *v, const struct reader *x, const char *what, int64_t offset)
{
    if (v->text[0] != 0)
        return;
    (void)snprintf(v->text, sizeof v->text,
                   "%s %d (kind %d, offset %d, epoch %d, partition's epoch %d, records 0x%x)", what,
                   (int)offset, x->kind, x->offset, x->epoch, x->partition_epoch, x->given);
    v->history = x->history;
}

static void check(const struct world *w, const struct reader *x, const char *what, int64_t offset,
                  struct verdict *v)
{
    v->checks++;
    if (!skips(w, x->given, offset))
        return;
    if (!skips(w, x->given | x->excused, offset))
        v->excuses++;
    else
        complain(v, x, what, offset);
}

/* A rule that held every commit back would skip nothing either. So a member's valid commit must
 * stand if it has the present epoch, or if the log has all records and no losses were merged. */
static bool must_be_stored(const struct world *w, const struct reader *x)
{
    if (x->kind != READER_MEMBER || world_leader_log(w) == NULL || world_awaits_report(w) ||
        skips(w, x->given, x->offset))
        return false;
    return x->epoch == world_partition(w)->leader_epoch ||
           (world_leader_log(w)->end == w->is.written && !w->is.is_ambiguous &&
            w->is.losses <= LOG_LOSSES_MAX);
}

/* ---- the cluster's steps ---- */

static struct committed_offset offset_of(const struct reader *x)
{
    return (struct committed_offset){.offset = x->offset,
                                     .leader_epoch = x->epoch,
                                     .partition_leader_epoch = x->partition_epoch,
                                     .metadata = STR_EMPTY};
}

static void take_offset(struct reader *x, const struct committed_offset *o, struct verdict *v)
{
    v->moves += o->offset != x->offset;
    x->kind = READER_STORED;
    x->offset = (uint8_t)o->offset;
    x->epoch = o->leader_epoch;
    x->partition_epoch = o->partition_leader_epoch;
    x->is_blind = x->is_blind || o->leader_epoch < 0;
    x->generation = 0;
}

struct rewind {
    struct readers *readers;
    struct verdict *verdict;
};

/* Offsets that the state machine cannot tell apart share a group. */
static struct str group_of(const struct reader *x, char name[9])
{
    memcpy(name, x, 8);
    name[8] = (char)x->offset;
    return (struct str){name, 9};
}

/* The offsets are put into a copy of the image, so that the worlds' images stay small. */
static void on_rewind(void *ctx, const struct world *w, const MetaCommand *c)
{
    const struct rewind *r = ctx;
    struct reader *end = r->readers->v + r->readers->count;
    struct fsm_step *s = fsm_begin(w->image, image_index(w->image) + 1);
    struct group_table *groups = image_edit_groups(fsm_step_image(s));
    char name[9];

    for (const struct reader *x = r->readers->v; x < end; x++) {
        struct committed_offset o = offset_of(x);

        if (x->kind == READER_STORED && group_table_find(groups, group_of(x, name)) == NULL)
            group_table_put_offset(groups, group_table_make(groups, group_of(x, name)), &w->place,
                                   &o);
    }
    meta_outcome__free_unpacked(fsm_apply(s, c), NULL);
    for (struct reader *x = r->readers->v; x < end; x++) {
        struct committed_offset o;

        if (x->kind != READER_STORED)
            continue;
        CHECK(group_image_offset(
            group_table_find(image_groups(fsm_step_image(s)), group_of(x, name)), &w->place, &o));
        take_offset(x, &o, r->verdict);
    }
    fsm_step_free(s);
}

/* A recovery ends every membership, and replaces the stored offsets with the backup's. */
static void follow_restore(struct readers *next, struct reader x, const struct world *w)
{
    if (x.kind == READER_IN_BACKUP) {
        add(next, &x);
        x.kind = READER_STORED;
        x.excused |= x.is_blind ? w->is.doubtful : 0;
        add(next, &x);
    } else if (x.kind == READER_MEMBER || x.kind == READER_ASSIGNED) {
        x.kind = READER_ASSIGNED;
        add(next, &x);
    } else if (x.kind == READER_BLIND && x.generation == w->is.losses) {
        x.kind = READER_BLIND_ASSIGNED;
        x.excused |= w->is.doubtful;
        add(next, &x);
    }
}

static void follow_backup(struct readers *next, struct reader x)
{
    if (x.kind == READER_IN_BACKUP)
        return;
    add(next, &x);
    if (x.kind == READER_STORED) {
        x.kind = READER_IN_BACKUP;
        add(next, &x);
    }
}

void readers_step(struct readers *r, struct world *w, struct step s, struct verdict *v)
{
    struct readers next = {.v = NULL};

    for (size_t k = 0; k < r->count; k++)
        r->v[k].history.steps[r->v[k].history.count++] = s;
    world_step(w, s, &(struct world_observer){on_rewind, &(struct rewind){r, v}});
    if (s.kind != STEP_BACKUP && s.kind != STEP_RESTORE && s.kind != STEP_REPORT)
        return;
    for (size_t k = 0; k < r->count; k++) {
        if (s.kind == STEP_RESTORE)
            follow_restore(&next, r->v[k], w);
        else if (s.kind == STEP_BACKUP)
            follow_backup(&next, r->v[k]);
        else
            add(&next, &r->v[k]); /* Many offsets are the same after a report. */
    }
    readers_deinit(r);
    *r = next;
}

/* ---- the consumers' steps ---- */

static void begin_blind(struct readers *r, const struct world *w, struct reader x)
{
    x.kind = READER_BLIND;
    x.is_blind = true;
    x.excused |= world_partition(w)->first_lost_epoch > 0 ? w->is.doubtful : 0;
    x.partition_epoch = 0;
    x.generation = w->is.losses;
    for (x.epoch = -1; x.epoch <= 0; x.epoch++)
        add(r, &x);
}

static void read_log(struct readers *r, const struct world *w, const struct history *h)
{
    const struct world_log *l = world_leader_log(w);
    struct reader x = {.kind = READER_MEMBER, .history = *h};

    if (l == NULL || (world_awaits_report(w) && !w->is.serves_early))
        return;
    while (x.offset < l->high_watermark) {
        x.given |= (uint8_t)(1u << l->records[x.offset]);
        x.epoch = w->is.epochs[l->records[x.offset++]];
        add(r, &x);
        begin_blind(r, w, x);
    }
}

/* Returns whether the commit was moved back. `stored` is the group's offset, or NULL. */
static bool commit(struct readers *r, const struct world *w, struct reader x,
                   const struct reader *stored, struct verdict *v)
{
    struct committer from = {.has_members = x.kind == READER_MEMBER || x.kind == READER_BLIND,
                             .has_generation = x.kind == READER_BLIND,
                             .has_stored = stored != NULL};
    struct committed_offset o = offset_of(&x);
    struct world then = {.is.losses = x.generation};
    int64_t asked = x.offset;

    if (x.kind == READER_BLIND_ASSIGNED && x.generation != w->is.losses)
        return false;
    from.generation_ms = world_now_ms(&then);
    if (stored != NULL) {
        from.stored = offset_of(stored);
        x.given |= stored->given;
        x.excused |= stored->excused;
    }
    stale_position_place_commit(w->image, world_partition(w), &from, &o);
    if (o.offset != asked && must_be_stored(w, &x))
        complain(v, &x, "a valid commit is stored as", o.offset);
    take_offset(&x, &o, v);
    if (stored != NULL && o.leader_epoch >= 0)
        x.is_blind = x.is_blind || stored->is_blind;
    if (o.offset > 0)
        add(r, &x);
    return o.offset != asked;
}

static void ask_for_epoch_end(const struct world *w, const struct reader *x, struct verdict *v)
{
    int32_t found;
    int64_t end;

    world_epoch_end(w, x->epoch, &found, &end);
    end = MIN(end, stale_position_limit(w->image, world_partition(w), x->epoch, found == x->epoch));
    check(w, x, "a running consumer skips a record below", MIN(end, (int64_t)x->offset), v);
}

void readers_act(struct readers *r, const struct world *w, const struct history *h,
                 struct verdict *v)
{
    if (world_partition(w) == NULL)
        return;
    read_log(r, w, h);
    for (size_t k = 0, count = r->count; k < count; k++)
        if (r->v[k].kind == READER_STORED)
            begin_blind(r, w, r->v[k]);

    /* A commit that is moved back also meets a group with an offset. */
    const struct reader *furthest = NULL;
    struct reader stored;

    for (size_t k = 0; k < r->count; k++)
        if (r->v[k].kind == READER_STORED &&
            (furthest == NULL || r->v[k].offset >= furthest->offset))
            furthest = &r->v[k];
    if (furthest != NULL)
        stored = *furthest;
    for (size_t k = 0, count = r->count; k < count; k++)
        if (r->v[k].kind < READER_STORED && commit(r, w, r->v[k], NULL, v) && furthest != NULL)
            (void)commit(r, w, r->v[k], &stored, v);
    for (size_t k = 0; world_leader_log(w) != NULL && !world_awaits_report(w) && k < r->count;
         k++) {
        if (r->v[k].kind == READER_STORED)
            check(w, &r->v[k], "a group skips a record below", r->v[k].offset, v);
        if (r->v[k].kind != READER_IN_BACKUP && !r->v[k].is_blind)
            ask_for_epoch_end(w, &r->v[k], v);
    }
}
