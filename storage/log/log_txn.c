#include "storage/log/log_txn.h"

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

struct iobuf *log_marker_batch(const struct log_marker *m, int64_t timestamp_ms)
{
    /* The key has a version and the kind, and the value a version and the coordinator epoch. */
    uint8_t key[4] = {0, 0, 0, m->commit}, value[6] = {0};
    struct record_batch_builder builder;
    struct iobuf *bytes;

    store_be32(value + 2, (uint32_t)m->serial);
    record_batch_builder_init(&builder, 0);
    builder.attributes = RECORD_BATCH_TRANSACTIONAL | RECORD_BATCH_CONTROL;
    builder.producer_id = m->producer_id;
    builder.producer_epoch = m->producer_epoch;
    record_batch_builder_add(&builder, timestamp_ms, (struct bytes){key, sizeof key},
                             (struct bytes){value, sizeof value}, NULL, 0);
    CHECK(record_batch_builder_finish(&builder, &bytes) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    CHECK(bytes->len == LOG_MARKER_BYTES);
    return bytes;
}

enum err log_append_marker(struct log *l, const struct log_marker *m, int32_t leader_epoch,
                           int64_t now_unix_ms)
{
    struct iobuf *bytes = log_marker_batch(m, now_unix_ms);
    struct log_append_result ignored;
    struct record_batch batch;

    CHECK(record_batch_parse(bytes->ptr, bytes->len, &batch) == ERR_NONE);

    enum err e = log_append(l, &batch, iobuf_bytes(bytes), leader_epoch, now_unix_ms, &ignored);

    iobuf_unref(bytes);
    return e;
}

static struct producer_view view_of(const struct producer *p)
{
    return (struct producer_view){
        .producer_id = p->producer_id,
        .last_timestamp_ms = p->last_timestamp_ms,
        .current_txn_start_offset = p->txn_first_offset,
        .producer_epoch = p->producer_epoch,
        .last_sequence = p->batch_count > 0 ? p->batches[p->batch_count - 1].last_sequence : -1,
        .coordinator_epoch = p->coordinator_epoch,
    };
}

struct producer_view log_producer(struct log *l, int64_t producer_id)
{
    struct producer_view view = {producer_id, -1, -1, -1, -1, -1};

    mutex_lock(&l->lock);

    const struct producer *p = producer_state_find(l->producers, producer_id);

    if (p != NULL)
        view = view_of(p);
    log_unlock(l);
    return view;
}

size_t log_producers(const struct log *l, struct producer_view **out)
{
    struct log *w = (struct log *)(uintptr_t)l; /* its lock is taken; the log stays as it is */
    size_t count = 0;

    mutex_lock(&w->lock);
    *out = xmalloc(((size_t)producer_state_count(w->producers) + 1) * sizeof **out);
    for (const struct producer *p = w->producers->oldest; p != NULL; p = p->newer) {
        /* Y6: a follower forgets the source's producers only at the first local batch. */
        if (w->producers->leader_epoch >= w->link.writable_epoch || p->txn_first_offset >= 0)
            (*out)[count++] = view_of(p);
    }
    mutex_unlock(&w->lock);
    return count;
}

bool log_oldest_open(struct log *l, struct producer_view *out)
{
    mutex_lock(&l->lock);

    const struct producer *p = l->producers->open_first;

    if (p != NULL)
        *out = view_of(p);
    log_unlock(l);
    return p != NULL;
}

int64_t log_last_stable_offset(struct log *l, int64_t high_watermark)
{
    mutex_lock(&l->lock);

    int64_t first = MUTANT(11) ? producer_state_first_open(l->producers)
                               : producer_state_first_unstable(l->producers, high_watermark);

    /* While appends wait, log_roll() reads the producers without the lock, so they must not change.
     */
    if (l->gate != LOG_GATE_CLOSED && !MUTANT(11) && l->producers->ended_count > 0)
        producer_state_forget_markers(log_own_producers(l), high_watermark);
    /* Retention and DeleteRecords may pass an open transaction. A consumer that is sent below the
     * log start offset would reset its position for ever. */
    if (!MUTANT(50))
        first = MAX(first, log_start_offset(l));
    log_unlock(l);
    return MIN(first, high_watermark);
}
