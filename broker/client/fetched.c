#include "broker/client/fetched.h"

/* A producer's first marker after the start of an aborted transaction ends that transaction. */
bool fetched_is_aborted(struct fetch_response_partition_data *p, const struct record_batch *b)
{
    bool is_control = record_batch_is_control(b);

    for (int32_t i = 0; record_batch_is_transactional(b) && i < p->aborted_transactions.n; i++) {
        struct fetch_response_aborted_transaction *t = &p->aborted_transactions.v[i];

        if (t->producer_id != b->producer_id || t->first_offset > record_batch_last_offset(b))
            continue;
        if (!is_control)
            return true;
        t->first_offset = INT64_MAX;
    }
    return false;
}

/* Returns ERR_CLOSED if it stopped before the end of the batch. */
static enum err walk_batch(const struct record_batch *b, int64_t *position, int64_t end,
                           fetched_visitor *visit, void *ctx)
{
    struct record_iterator it;
    struct record r;
    enum err e = record_iterator_init(&it, b, RECORDS_WHOLE, NULL, FETCHED_BATCH_BYTES_MAX);

    if (e != ERR_NONE)
        return e;
    while ((e = record_iterator_next(&it, &r)) == ERR_NONE) {
        if (r.offset < *position)
            continue;
        *position = MIN(r.offset, end);
        if (r.offset >= end || !visit(ctx, &r)) {
            e = ERR_CLOSED;
            break;
        }
        *position = r.offset + 1;
    }
    record_iterator_deinit(&it);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err fetched_walk(struct fetch_response_partition_data *p, int64_t *position, int64_t end,
                      fetched_visitor *visit, void *ctx)
{
    struct record_batch_iterator batches = {p->records.ptr, (size_t)MAX(p->records.len, 0)};
    struct record_batch b;
    enum err e = ERR_NONE;

    while (*position < end && (e = record_batch_next(&batches, &b)) == ERR_NONE) {
        int64_t last = record_batch_last_offset(&b);

        if (!record_batch_crc_ok(&b))
            return ERR_CORRUPT_MESSAGE;
        if (!fetched_is_aborted(p, &b) && !record_batch_is_control(&b))
            e = walk_batch(&b, position, end, visit, ctx);
        if (e != ERR_NONE)
            break;
        /* Compaction may have removed the batch's last records. */
        *position = MAX(*position, last < end ? last + 1 : end);
    }
    return e == ERR_NOT_FOUND || e == ERR_AGAIN || e == ERR_CLOSED ? ERR_NONE : e;
}
