/* broker/commands/link/link_copy_back_match.c -- whether both clusters have the same log below a
 * cut. */
#include "broker/commands/link/link_copy_back_internal.h"

struct last_batch {
    int64_t offset; /* the last one below the cut */
    bool is_found;
    bool is_intact; /* compaction has not rewritten it */
    int64_t base_offset, last_offset;
    uint32_t crc;
};

static bool note_batch(void *ctx, const struct record_batch *b)
{
    struct last_batch *out = ctx;

    if (b->record_count > 0 && b->base_offset <= out->offset &&
        out->offset <= record_batch_last_offset(b)) {
        out->is_found = true;
        out->is_intact =
            b->record_count - 1 == b->last_offset_delta && record_batch_delete_horizon(b) < 0;
        out->base_offset = b->base_offset;
        out->last_offset = record_batch_last_offset(b);
        out->crc = b->crc;
    }
    return true;
}

static bool read_last_batch(struct admin *a, const struct copy_back_partition *p,
                            const struct uuid *topic_id, struct last_batch *out)
{
    const struct link_range range = {.topic = p->topic->name,
                                     .topic_id = *topic_id,
                                     .partition = p->log->index,
                                     .first = p->log->cut - 1,
                                     .end = p->log->cut};

    out->offset = range.first;
    return link_records_read_batches(a, &range, note_batch, out);
}

static bool are_alike(const struct last_batch *a, const struct last_batch *b)
{
    return a->base_offset == b->base_offset && a->last_offset == b->last_offset &&
           (!a->is_intact || !b->is_intact || a->crc == b->crc);
}

bool copy_back_match(struct copy_back *x, const struct copy_back_partition *p)
{
    const struct peer_link_result_peer_topic_log *t = &p->topic->log.topic;
    struct last_batch here = {0}, there = {0};

    if (p->start_there >= p->log->cut)
        return true;
    if (p->log->batch_base_offset >= 0 && !read_last_batch(x->here, p, &t->topic_id, &here))
        return false;
    if (here.is_found && !read_last_batch(x->there, p, &t->source_topic_id, &there))
        return copy_back_fail_there(x);

    bool is_in_doubt = p->topic->was_failed_over && p->log->cut_source_epoch < 0;

    if (there.is_found ? are_alike(&here, &there) : !is_in_doubt)
        return true;
    admin_fail(x->here, EXIT_FINDING,
               "%.*s-%d %s below its cut %lld in the old cluster, so groups could skip records "
               "there; copy the whole topic into an empty one, and name the other topics",
               STR_ARG(p->topic->name), p->log->index,
               there.is_found ? "has other records" : "cannot be compared with the records",
               (long long)p->log->cut);
    return false;
}
