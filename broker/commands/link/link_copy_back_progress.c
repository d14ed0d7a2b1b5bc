/* broker/commands/link/link_copy_back_progress.c -- finds out how far earlier runs of `fluxmq link
 * copy-back` have come, and notes how far this one has (RV7, RV8). */
#include "broker/commands/link/link_copy_back_internal.h"

struct scan {
    struct copy_back *x;
    struct copy_back_partition *p;
    int64_t unnoted; /* copies beyond the note, whose records have not been met yet */
    int64_t copied;  /* records that have been met and have a copy */
    struct copy_back_offset *offset; /* the first one that has no number */
};

static void report(const struct scan *s)
{
    if (copy_back_is_report_due(s->x))
        admin_warn(s->x->here, "checking the records of %.*s-%d", STR_ARG(s->p->topic->name),
                   s->p->log->index);
}

/* ---- the notes ---- */

/* Only a missing right lets the command go on. */
static bool go_on_without_notes(struct copy_back *x)
{
    if (x->here->error_code != ERR_GROUP_AUTHORIZATION_FAILED)
        return false;
    admin_warn(
        x->here,
        "this principal lacks Read on group " COPY_BACK_GROUP
        ", so the progress is not noted; a second run may refuse a compacted or purged topic");
    x->keeps_no_notes = true;
    return true;
}

bool copy_back_read_notes(struct copy_back *x)
{
    return partitions_fetch_committed(x->here, STR_LIT(COPY_BACK_GROUP), &x->notes) ||
           go_on_without_notes(x);
}

bool copy_back_write_notes(struct copy_back *x, struct copy_back_partition *p, int32_t count)
{
    struct partition_list list = {0};
    char text[COPY_NOTE_SIZE];

    if (x->keeps_no_notes)
        return true;
    for (int32_t i = 0; i < count; i++) {
        struct listed_partition *entry =
            partitions_add(x->here, &list, p->topic->name, p[i].log->index);

        p[i].note.sequence = copy_map_sequence(&p[i].map);
        p[i].note.end_there = p[i].map.end;
        entry->offset = p[i].note.offset;
        entry->leader_epoch = -1;
        admin_need_memory(
            arena_str(x->here->arena, copy_note_format(&p[i].note, text), &entry->metadata));
    }
    return partitions_commit(x->here, STR_LIT(COPY_BACK_GROUP), -1, STR_EMPTY, &list) == ERR_NONE ||
           go_on_without_notes(x);
}

/* The note's last copy is missing there. Unless it was deleted or compacted, that log has lost it.
 */
static bool is_removed_there(const struct copy_back_partition *p, const struct copy_note *n)
{
    return n->end_there <= p->start_there ||
           (p->topic->rules.is_compacted && n->end_there <= p->end_there &&
            copy_map_next_surplus(&p->map, n->end_there - 1) >= n->end_there);
}

static void take_note(struct copy_back *x, struct copy_back_partition *p)
{
    int32_t at = partitions_find(&x->notes, p->topic->name, p->log->index);
    struct copy_note *n = &p->note;

    p->has_note = at >= 0 && copy_note_parse(x->notes.v[at].metadata, n) &&
                  n->producer_id == p->topic->producer_id && n->offset >= p->log->cut &&
                  n->batch_end <= p->log->end_offset &&
                  (n->end_there <= p->map.end || is_removed_there(p, n));
    if (!p->has_note)
        *n = (struct copy_note){.producer_id = p->topic->producer_id,
                                .offset = p->log->cut,
                                .batch_end = p->log->cut,
                                .marks = STR_EMPTY};
    else if (n->end_there > p->map.end)
        admin_need_memory(
            copy_map_add_copies(&p->map, x->lasting, (int32_t)n->sequence, n->end_there, 0));
}

/* ---- the log there ---- */

static bool map_batch(void *ctx, const struct record_batch *b)
{
    struct scan *s = ctx;
    int64_t count = (int64_t)b->last_offset_delta + 1;

    report(s);
    admin_need_memory(b->producer_id == s->p->topic->producer_id
                          ? copy_map_add_copies(&s->p->map, s->x->lasting, b->base_sequence,
                                                b->base_offset, count)
                          : copy_map_add_surplus(&s->p->map, s->x->lasting, b->base_offset, count));
    return true;
}

/* If the last copies have been deleted there, the leader still knows their sequence. */
static bool map_deleted_copies(struct copy_back *x, struct copy_back_partition *p)
{
    int32_t index = p->log->index;
    struct describe_producers_request_topic_request topic = {.name = p->topic->name,
                                                             .partition_indexes = {&index, 1}};
    struct describe_producers_request q = {.topics = {&topic, 1}};
    int64_t deleted = p->start_there - MAX(p->map.end, p->log->cut);

    if (deleted <= 0)
        return true;

    const struct describe_producers_response *r =
        admin_call(x->there, TO_LEADER(topic.name, index), API_DESCRIBE_PRODUCERS, &q,
                   "list the producers of %.*s-%d", STR_ARG(topic.name), index);

    if (r == NULL)
        return copy_back_fail_there(x);
    if (r->topics.n != 1 || r->topics.v[0].partitions.n != 1)
        return true;

    const struct describe_producers_response_partition_response *list = r->topics.v[0].partitions.v;

    for (int32_t i = 0; i < list->active_producers.n; i++) {
        int32_t next = record_sequence_add(list->active_producers.v[i].last_sequence, 1);
        int64_t more = (next - p->map.count) & INT32_MAX;

        if (list->active_producers.v[i].producer_id == p->topic->producer_id && more > 0 &&
            more <= deleted)
            admin_need_memory(copy_map_add_copies(&p->map, x->lasting, next, p->start_there, 0));
    }
    return true;
}

static bool map_there(struct scan *s)
{
    struct copy_back_partition *p = s->p;
    struct link_range range = {p->topic->name, p->topic->log.topic.source_topic_id, p->log->index,
                               MAX(p->log->cut, p->start_there), p->end_there};
    int64_t agreed = p->log->cut;

    /* The old cluster may have committed a transaction that a failover has aborted here. */
    for (int32_t i = 0; i < p->log->open_at_cut.n; i++)
        agreed = MIN(agreed, p->log->open_at_cut.v[i].first_offset);
    admin_need_memory(copy_map_add_surplus(&p->map, s->x->lasting, agreed, p->log->cut - agreed));
    if (!link_records_read_batches(s->x->there, &range, map_batch, s))
        return copy_back_fail_there(s->x);
    take_note(s->x, p);
    return map_deleted_copies(s->x, p);
}

/* ---- the log here ---- */

static void count_up_to(struct scan *s, int64_t offset)
{
    for (; s->offset != NULL && s->offset->here <= offset; s->offset = s->offset->next)
        s->offset->number = s->copied;
}

static bool scan_record(void *ctx, const struct record *r)
{
    struct scan *s = ctx;
    struct copy_note *n = &s->p->note;

    report(s);
    count_up_to(s, r->offset);
    if (r->offset >= n->offset) {
        if (s->unnoted == 0)
            return copy_back_check_record(s->x, s->p, r);
        if (r->offset > n->offset) /* compaction must not have made this gap */
            s->p->counted_from = MIN(s->p->counted_from, n->offset);
        n->offset = n->batch_end = r->offset + 1;
        n->batch_count = 0;
        s->unnoted--;
    }
    s->copied++;
    return true;
}

/* Each offset has the count of the records before it. The log's start may have moved since they
 * were copied, so this counts back from the last copy. If compaction may have removed records too,
 * it takes the better of two lower bounds, so that a group never skips a copy. */
static void number_offsets(const struct scan *s)
{
    const struct copy_back_partition *p = s->p;
    bool is_whole = p->topic->delete_retention_ms < 0 && p->log->touched_offset <= p->log->cut;
    bool may_have_wrapped = p->note.offset - p->log->cut > INT32_MAX;

    for (struct copy_back_offset *o = p->offsets; o != NULL; o = o->next) {
        int64_t by_offsets = p->map.count - MAX(p->note.offset - o->here, (int64_t)0);

        if (is_whole)
            o->number = p->map.count - (s->copied - o->number);
        else
            o->number = may_have_wrapped ? by_offsets : MAX(o->number, by_offsets);
    }
}

bool copy_back_find_progress(struct copy_back *x, struct copy_back_partition *p)
{
    struct scan s = {.x = x, .p = p, .offset = p->offsets};
    struct link_range range = {p->topic->name, p->topic->log.topic.topic_id, p->log->index,
                               MAX(p->log->cut, p->log->start_offset), p->log->end_offset};
    struct copy_note *n = &p->note;

    if (!map_there(&s))
        return false;
    s.unnoted = (p->map.count - n->sequence) & INT32_MAX;
    if (n->batch_count > 0 && s.unnoted >= n->batch_count) {
        s.unnoted -= n->batch_count;
        n->offset = n->batch_end;
        n->batch_count = 0;
    }

    bool can_count = s.unnoted == 0 || n->offset >= p->log->start_offset;

    if (can_count && !link_records_read_range(x->here, &range, scan_record, &s))
        return false;
    if (s.unnoted > 0) {
        admin_fail(x->here, EXIT_FINDING,
                   "an earlier run has copied records of %.*s-%d that are gone here, and "
                   "group " COPY_BACK_GROUP " has no note of them, so the copy cannot go on; name "
                   "the other topics to copy only those",
                   STR_ARG(p->topic->name), p->log->index);
        return false;
    }
    count_up_to(&s, INT64_MAX);
    number_offsets(&s);
    return true;
}
