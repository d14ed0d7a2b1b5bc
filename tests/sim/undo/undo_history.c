#include "tests/sim/undo/undo_history.h"

#include <inttypes.h>
#include <stdlib.h>

#include "replication/replica_manager.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/faults.h"

void undo_count(const struct run *r, const char *what)
{
    char text[72];

    snprintf(text, sizeof text, "undo: %s", what);
    sim_trace(r->sim, "undo: %s", what);
    sim_count(r->sim, text);
}

/* ---- topics ---- */

struct undo_topic *undo_history_add(struct undo_history *h, const char *name, int32_t partitions)
{
    struct undo_topic *t = xcalloc(1, sizeof *t);

    CHECK(h->topic_count < UNDO_TOPICS_MAX && partitions <= UNDO_PARTITIONS_MAX);
    snprintf(t->name, sizeof t->name, "%s", name);
    t->partition_count = partitions;
    t->expires_ns = UINT64_MAX;
    for (int32_t p = 0; p < partitions; p++)
        t->partitions[p] = (struct undo_partition){
            .first_own_record = h->record_count, .committed_offset = -1, .highest_commit = -1};
    h->topics[h->topic_count++] = t;
    return t;
}

struct undo_topic *undo_history_find(const struct undo_history *h, const struct uuid *id)
{
    for (int k = 0; k < h->topic_count; k++)
        if (uuid_eq(&h->topics[k]->id, id))
            return h->topics[k];
    return NULL;
}

bool undo_history_may_lose(const struct undo_history *h, const struct undo_topic *t)
{
    int count = 0;

    for (int node = 1; node <= h->run->node_count; node++)
        count += faults_may_have_lost(h->run->faults, node, t->born_ns);
    return excused(h->run->sim, EXCUSE_KEPT_LOSS, count >= t->copy_count);
}

static bool has(const struct undo_topic *t, uint32_t record, unsigned marks)
{
    return (t->marks[record] & marks) != 0;
}

static void unmark(struct undo_topic *t, uint32_t record, unsigned marks)
{
    t->marks[record] &= (uint8_t)~marks;
}

/* ---- deletions ---- */

void undo_history_doom(struct undo_history *h, struct undo_topic *t, int32_t partition,
                       int64_t below)
{
    for (uint32_t k = 0; k < h->record_count; k++)
        if (h->records[k].partition == partition && h->records[k].offset < below)
            t->marks[k] |= MARK_DOOMED;
}

static const struct partition_image *partition_in(const struct image *i, const struct undo_topic *t,
                                                  int32_t partition)
{
    const struct topic_image *topic = i != NULL ? image_topic_by_id(i, &t->id) : NULL;

    return topic != NULL ? topic_partition(topic, partition) : NULL;
}

void undo_history_deleted(struct undo_history *h, struct undo_topic *t, int32_t partition,
                          int64_t low_watermark)
{
    struct undo_partition *p = &t->partitions[partition];
    struct image *i = run_newest_image(h->run);
    const struct partition_image *now = partition_in(i, t, partition);

    for (uint32_t k = 0; k < h->record_count; k++) {
        const struct undo_record *r = &h->records[k];

        if (has(t, k, MARK_WRITTEN) && r->partition == partition && r->offset >= 0 &&
            r->offset < low_watermark)
            t->marks[k] |= MARK_DELETED;
    }
    p->deleted_below = MAX(p->deleted_below, low_watermark);
    for (int16_t k = 0; now != NULL && k < now->isr_count; k++)
        p->starts[now->isr[k]] = MAX(p->starts[now->isr[k]], low_watermark);
    image_unref(i);
}

/* As in Kafka, deleted records are back in their topic if a replica that has missed the deletion
 * becomes the leader. That does not hold for purged records. */
static void note_return(struct undo_history *h, struct undo_topic *t, int32_t partition,
                        int64_t start_offset)
{
    for (uint32_t k = 0; k < h->record_count; k++) {
        if (h->records[k].partition != partition || h->records[k].offset < start_offset)
            continue;
        unmark(t, k, MARK_DELETED);
    }
    t->partitions[partition].deleted_below = start_offset;
    undo_count(h->run, "leader has missed a deletion");
}

static void look_at_partition(struct undo_history *h, struct undo_topic *t, int32_t partition,
                              const struct partition_image *now)
{
    struct undo_partition *p = &t->partitions[partition];

    for (int node = 1; node <= h->run->node_count; node++) {
        const struct machine *m = run_machine(h->run, node);
        struct replica *r = machine_is_ready(m) && machine_is_quiet(m)
                                ? replica_manager_find(machine_node(m)->replicas, &t->id, partition)
                                : NULL;
        struct replica_view v;

        if (r == NULL)
            continue;
        replica_look(r, &v);
        p->starts[node] = v.log_start_offset;
        replica_unref(r);
    }
    if (now->leader > 0 &&
        excused(h->run->sim, EXCUSE_DELETION_MISSED, p->starts[now->leader] < p->deleted_below))
        note_return(h, t, partition, p->starts[now->leader]);
}

void undo_history_look(struct undo_history *h)
{
    struct image *i = run_newest_image(h->run);

    for (int k = 0; k < h->topic_count; k++) {
        struct undo_topic *t = h->topics[k];

        for (int32_t p = 0; t->deleted_ns == 0 && p < t->partition_count; p++)
            if (t->partitions[p].deleted_below > 0 && partition_in(i, t, p) != NULL)
                look_at_partition(h, t, p, partition_in(i, t, p));
    }
    image_unref(i);
}

/* ---- purges ---- */

/* A replica that has missed the restore still has the records under the id of this topic. */
static struct undo_topic *former_self(const struct undo_topic *t)
{
    return t->is_range || t->is_copy ? NULL : t->source;
}

static void owe_nothing(struct undo_history *h, struct undo_topic *t)
{
    (void)excused(h->run->sim, EXCUSE_KEPT_SOURCE_GONE, true);
    for (uint32_t k = 0; k < h->record_count; k++)
        unmark(t, k, MARK_ACKED | (t->is_copy && !t->is_range ? MARK_COMMITTED : 0));
    for (int32_t p = 0; t->is_copy && p < t->partition_count; p++) {
        t->partitions[p].committed_offset = -1;
        t->partitions[p].committed_ns = 0;
    }
}

void undo_history_taking(struct undo_history *h, const struct undo_topic *source)
{
    for (int k = 0; k < h->topic_count; k++) {
        struct undo_topic *t = h->topics[k];

        if (t->source == source && t->is_copy && !t->is_checked)
            owe_nothing(h, t);
    }
}

static bool is_pending_range(const struct undo_topic *t, const struct undo_topic *source)
{
    return t->source == source && t->is_range && !t->is_copy && !t->is_checked;
}

static bool has_pending_range(const struct undo_history *h, const struct undo_topic *source)
{
    for (int k = 0; k < h->topic_count; k++)
        if (is_pending_range(h->topics[k], source))
            return true;
    return false;
}

/* Their replicas may not have taken their entries yet. */
static bool excuse_pending_ranges(struct undo_history *h, const struct undo_topic *source)
{
    for (int k = 0; k < h->topic_count; k++)
        if (is_pending_range(h->topics[k], source))
            owe_nothing(h, h->topics[k]);
    return has_pending_range(h, source);
}

void undo_history_purging(struct undo_history *h, struct undo_topic *t, bool is_late)
{
    for (; t != NULL; t = former_self(t)) {
        t->may_be_purged = true;
        t->has_late_purge = t->has_late_purge || is_late;
        (void)excuse_pending_ranges(h, t);
        undo_history_taking(h, t);
    }
}

void undo_history_purged(struct undo_history *h, struct undo_topic *t)
{
    t->is_purged = t->deleted_ns != 0;
    for (uint32_t k = 0; k < h->record_count; k++) {
        if (!has(t, k, t->is_purged ? MARK_WRITTEN : MARK_DELETED))
            continue;
        t->marks[k] |= MARK_PURGED;
        /* A topic that was restored from strays may have a live source, which is not purged. */
        for (struct undo_topic *was = former_self(t); was != NULL; was = former_self(was))
            if (was->deleted_ns != 0)
                was->marks[k] |= MARK_PURGED;
    }
}

/* ---- restores ---- */

static uint8_t inherited_marks(const struct undo_history *h, const struct undo_topic *source,
                               uint32_t record, const struct kept_plan *plan)
{
    const struct undo_record *r = &h->records[record];
    bool is_range = plan->call.is_range;
    /* A stray of a topic that exists may hold records that were deleted after it was set aside. */
    bool is_deleted_topic = !is_range && source->deleted_ns != 0;

    if (has(source, record, MARK_BANNED | MARK_PURGED))
        return MARK_BANNED;
    if (!has(source, record, MARK_WRITTEN))
        return 0;

    const struct kept_partition_plan *p = &plan->partitions[r->partition];

    if (is_deleted_topic && has(source, record, MARK_DELETED) &&
        !excused(h->run->sim, EXCUSE_KEPT_START_UNKNOWN, p->may_revive))
        return MARK_BANNED;

    bool is_owed = is_range ? r->offset >= p->start_offset && r->offset < p->end_offset
                            : !has(source, record, MARK_DOOMED) &&
                                  (p->lack == KEPT_LACKS_NOTHING || p->lack == KEPT_LACKS_MARKERS);
    /* A record beyond a range comes along only in the last batch, and has that batch's outcome. */
    bool is_committed =
        !r->is_transactional ||
        (is_range ? r->offset < p->end_offset && has(source, record, MARK_STABLE)
                  : has(source, record, MARK_COMMITTED) && p->lack == KEPT_LACKS_NOTHING);

    return (uint8_t)(MARK_WRITTEN | (is_owed ? source->marks[record] & MARK_ACKED : 0) |
                     (is_committed ? MARK_COMMITTED : 0));
}

void undo_history_restored(struct undo_history *h, struct undo_topic *t, struct undo_topic *source,
                           const struct kept_plan *plan, bool is_promised)
{
    /* Two restores of a range compete for its entries. A copy takes them from no other (KP9). */
    if (plan->call.is_range &&
        ((plan->call.is_copy ? has_pending_range(h, source) : excuse_pending_ranges(h, source)) ||
         source->has_late_range))
        is_promised = false;
    t->source = source;
    t->is_copy = plan->call.is_copy;
    t->is_range = plan->call.is_range;
    t->replica_count = plan->call.partitions.v[0].replicas.n;
    t->copy_count = t->is_range ? 1 : source->copy_count;
    t->born_ns = source->born_ns;
    t->is_trimming = source->is_trimming && !t->is_range;
    for (uint32_t k = 0; k < h->record_count; k++) {
        t->marks[k] = inherited_marks(h, source, k, plan);
        if (t->is_trimming)
            t->marks[k] |= MARK_DOOMED;
        if (!is_promised && !t->is_range)
            unmark(t, k, MARK_COMMITTED);
    }
    if (!is_promised)
        owe_nothing(h, t);
    for (int32_t k = 0; k < t->partition_count; k++) {
        const struct undo_partition *was = &source->partitions[k];
        struct undo_partition *p = &t->partitions[k];

        p->planned_end = plan->partitions[k].end_offset;
        p->highest_commit = t->is_range ? -1 : was->highest_commit;
        if (t->is_range || !is_promised || source->may_be_restored ||
            (t->is_copy && strcmp(t->name, source->name) != 0))
            continue;
        p->committed_offset = was->committed_offset;
        p->committed_ns = t->is_trimming || was->has_unanswered_commit ? 0 : was->committed_ns;
    }
}

/* ---- checks ---- */

_Noreturn static void fail(const struct undo_history *h, const char *invariant,
                           const struct undo_topic *t, uint32_t record, const char *what)
{
    sim_violation(h->run->sim, invariant, "%s-%d (from %s): record %u of offset %" PRId64 " %s",
                  t->name, h->records[record].partition,
                  t->source != NULL ? t->source->name : "no restore", record,
                  h->records[record].offset, what);
}

static void check_present(struct undo_history *h, struct undo_topic *t,
                          const struct undo_reading *r, uint32_t k)
{
    const struct undo_partition *p = &t->partitions[r->partition];
    struct undo_record *record = &h->records[k];

    if (t->source != NULL)
        sim_checked(h->run->sim, "KP4");
    if (has(t, k, MARK_PURGED))
        fail(h, "KP4", t, k, "is back in its own topic after its purge");
    if (t->source != NULL && has(t, k, MARK_BANNED))
        fail(h, "KP4", t, k,
             has(t->source, k, MARK_PURGED) ? "is back after its purge"
                                            : "is back, but was deleted before its topic");
    if (!has(t, k, MARK_WRITTEN) || record->partition != r->partition ||
        (record->offset >= 0 && record->offset != r->records[k].offset))
        fail(h, "KP3", t, k, "is served in a place where it was not written");
    if (t->is_range && k < p->first_own_record && r->records[k].batch_offset >= p->planned_end)
        fail(h, "KP3", t, k, "lies in a batch beyond the restored range");
    record->offset = r->records[k].offset;
    if (!record->is_transactional || record->offset >= r->last_stable_offset ||
        undo_history_may_lose(h, t))
        return;
    if (k < p->first_own_record)
        sim_checked(h->run->sim, "outcome");
    if (r->records[k].is_aborted ? has(t, k, MARK_COMMITTED) : !record->may_be_committed)
        fail(h, "outcome", t, k,
             r->records[k].is_aborted ? "was committed, and is aborted now"
                                      : "was never committed, and is now");
    (void)excused(h->run->sim, EXCUSE_KEPT_ABORTED,
                  r->records[k].is_aborted && t->source != NULL &&
                      has(t->source, k, MARK_COMMITTED));
    if (!r->records[k].is_aborted)
        t->marks[k] |= MARK_COMMITTED | (has(t, k, MARK_DOOMED) ? 0 : MARK_STABLE);
}

bool undo_history_check_reading(struct undo_history *h, struct undo_topic *t,
                                const struct undo_reading *r)
{
    struct undo_partition *p = &t->partitions[r->partition];
    bool may_lose = undo_history_may_lose(h, t);
    bool is_complete = t->is_checked || r->last_stable_offset == r->high_watermark;

    if (!p->was_led && sim_now(h->run->sim) > t->expires_ns)
        owe_nothing(h, t);
    p->was_led = true;
    p->end_offset = MAX(p->end_offset, r->high_watermark);
    for (uint32_t k = 0; k < h->record_count; k++) {
        if (r->records[k].is_there)
            check_present(h, t, r, k);
        if (h->records[k].partition != r->partition || !has(t, k, MARK_ACKED) ||
            has(t, k, MARK_DOOMED) || may_lose)
            continue;
        if (k < p->first_own_record)
            sim_checked(h->run->sim, "KP3");
        if (h->records[k].offset >= r->high_watermark)
            is_complete = false;
        else if (!r->records[k].is_there)
            fail(h, "KP3", t, k, "was acknowledged, and is missing");
    }
    return is_complete;
}

/* Q48 may move the offset back to the high watermark of the first leader. Without a fault, that is
 * the former leader. */
void undo_history_check_offset(struct undo_history *h, struct undo_topic *t, int32_t partition,
                               int64_t offset)
{
    struct undo_partition *p = &t->partitions[partition];
    bool is_exact = p->committed_ns != 0 && run_was_quiet(h->run, p->committed_ns);
    int64_t lowest = is_exact ? p->committed_offset : MIN(p->committed_offset, INT64_C(0));

    if (p->committed_offset >= 0)
        sim_checked(h->run->sim, "offset");
    if (offset < lowest || offset > p->highest_commit)
        sim_violation(h->run->sim, "offset",
                      "%s-%d (from %s): the group has the offset %" PRId64 ", and had %" PRId64,
                      t->name, partition, t->source->name, offset, p->committed_offset);
    (void)excused(h->run->sim, EXCUSE_KEPT_OFFSET_BACK, offset < p->committed_offset);
    p->committed_offset = offset;
    p->committed_ns = 0;
}
