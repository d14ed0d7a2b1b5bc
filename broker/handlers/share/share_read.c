#include "broker/handlers/share/share_read.h"

#include <stdlib.h>

#include "protocol/base/ioqueue_copy.h"
#include "storage/format/segment.h"

/* The log checks that a whole read is in memory, and lists all its aborted transactions. A member
 * takes only a few batches, so it reads in steps of this size. */
#define STEP_BYTES ((size_t)256 << 10)
/* A worker looks into a compacted batch only up to this size, stored and decompressed. */
#define INSPECTED_BYTES_MAX ((size_t)2 << 20)

static enum err read_log(const struct share_plan *plan, size_t bytes_max, bool need_aborted,
                         struct replica_read_result *out)
{
    const struct replica_read q = {
        .log = {.offset = plan->offset,
                .bytes_max = bytes_max,
                .at_least_one = true,
                .need_aborted = need_aborted},
        .leader_epoch = plan->leader_epoch,
        .last_fetched_epoch = -1,
        .read_committed = plan->read_committed,
        .replica_id = -1,
    };

    return replica_read(plan->replica, &q, out);
}

/* Must see the batches in order, because a marker takes its transaction off the list. */
static bool is_aborted(struct log_read_result *data, const struct record_batch *b)
{
    for (size_t i = 0; record_batch_is_transactional(b) && i < data->aborted_count; i++) {
        struct aborted_transaction *t = &data->aborted[i];

        if (t->producer_id != b->producer_id || t->first_offset > record_batch_last_offset(b))
            continue;
        if (record_batch_is_control(b))
            *t = data->aborted[--data->aborted_count];
        return true;
    }
    return false;
}

static enum err read_header(const struct iobuf *view, struct batch_reader *reader, size_t position,
                            struct record_batch *out)
{
    struct errmsg why;

    if (view->file == NULL) /* a copy from the bucket */
        return record_batch_parse(view->ptr + position, view->len - position, out);
    return batch_reader_next(reader, false, out, &why);
}

/* Returns the offset of the first record from `offset` on in the first batch of `view`, or else the
 * batch's end. If the batch cannot be read now, it returns `offset`, so that nothing is skipped. */
static int64_t next_record_offset(const struct iobuf *view, size_t size, int64_t offset)
{
    uint8_t *copy = NULL;
    struct record_batch b;
    struct record r;

    if (size > INSPECTED_BYTES_MAX)
        return offset;
    if (view->file != NULL) {
        copy = xmalloc(size);
        if (!file_resident(view->file, view->file_offset, size) ||
            file_read(view->file, view->file_offset, copy, size, &size) != ERR_NONE)
            size = 0;
    }
    if (record_batch_parse(copy != NULL ? copy : view->ptr, size, &b) == ERR_NONE &&
        record_batch_crc_ok(&b)) {
        enum err e =
            record_batch_find_timestamp(&b, INT64_MIN, offset, NULL, INSPECTED_BYTES_MAX, &r);

        if (e == ERR_NONE)
            offset = r.offset;
        else if (e == ERR_NOT_FOUND)
            offset = record_batch_last_offset(&b) + 1;
    }
    free(copy);
    return offset;
}

/* librdkafka does not acknowledge a delivery that has only removed offsets. So a batch with gaps is
 * listed only if the read begins with a record. Otherwise the read ends, and may set `gap_end`. */
static bool ends_before(struct share_read *read, const struct record_batch *b, int64_t offset)
{
    if (b->record_count > b->last_offset_delta)
        return false;
    if (read->count > 0)
        return read->batches[0].is_skipped || read->batches[0].first_offset > offset;

    const struct iobuf *view = ioqueue_at(&read->result.data.data, 0)->buf;
    int64_t next = next_record_offset(view, (size_t)b->size_bytes, offset);

    read->gap_end = next > offset ? next : 0;
    return next > offset;
}

static enum err list_batches(struct share_read *read, int64_t offset,
                             const struct share_read_limits *limits)
{
    struct log_read_result *data = &read->result.data;
    const struct iobuf *view = ioqueue_at(&data->data, 0)->buf;
    uint8_t buffer[BATCH_READER_SMALL];
    struct batch_reader reader;
    size_t position = 0, bytes = 0;
    int64_t records = 0;

    batch_reader_init(&reader, view->file, view->file_offset, view->file_offset + view->len, buffer,
                      sizeof buffer);
    reader.resident_only = data->cold;
    while (position < view->len && read->count < SHARE_READ_BATCHES_MAX &&
           records < limits->records_max) {
        struct record_batch b;
        enum err e = read_header(view, &reader, position, &b);

        if (e != ERR_NONE)
            return read->count > 0 ? ERR_NONE : e == ERR_AGAIN ? e : ERR_KAFKA_STORAGE_ERROR;

        struct share_batch batch = {
            .first_offset = b.base_offset,
            .last_offset = record_batch_last_offset(&b),
            .is_skipped =
                is_aborted(data, &b) || record_batch_is_control(&b) || b.record_count == 0,
        };

        if (!batch.is_skipped) {
            bytes += (size_t)b.size_bytes;
            read->is_full = bytes > limits->bytes_max && (records > 0 || !limits->at_least_one);
            if (read->is_full || (limits->needs_record && ends_before(read, &b, offset)))
                break;
            records += batch.last_offset - MAX(batch.first_offset, offset) + 1;
        }
        position += (size_t)b.size_bytes;
        read->batches[read->count++] = batch;
        read->positions[read->count] = position;
    }
    return ERR_NONE;
}

enum err share_read_init(struct share_read *read, const struct share_plan *plan,
                         const struct share_read_limits *limits)
{
    const struct replica_read_result *result = &read->result;
    enum err e = read_log(plan, STEP_BYTES, plan->read_committed, &read->result);

    read->gap_end = 0;
    read->is_full = false;
    read->count = 0;
    read->positions[0] = 0;
    if (e != ERR_NONE)
        return e;
    if (result->data.cold && !limits->accepts_cold)
        return ERR_AGAIN;
    if (result->data.bytes > 0)
        return list_batches(read, plan->offset, limits);
    if (!result->at_end && !result->data.more) /* compaction has removed the rest */
        read->gap_end = plan->read_committed ? result->last_stable_offset : result->high_watermark;
    return ERR_NONE;
}

enum err share_read_tiered(struct share_read *read, const struct share_plan *plan,
                           const struct share_read_limits *limits, struct tier_reader *reader,
                           const struct tier_view *view, struct tier_wait *wait)
{
    struct replica_read_result *result = &read->result;
    const struct log_read_options options = {
        .offset = plan->offset,
        .offset_limit = plan->read_committed ? result->last_stable_offset : result->high_watermark,
        .bytes_max = STEP_BYTES,
        .at_least_one = true,
        .need_aborted = plan->read_committed};
    struct tier_read tiered;
    enum err e = tier_reader_read(reader, view, &options, wait, &tiered);

    if (e != ERR_NONE)
        return e;
    result->data.aborted = tiered.log.aborted;
    result->data.aborted_count = tiered.log.aborted_count;
    result->data.bytes = tiered.log.bytes;
    if (tiered.log.bytes > 0) {
        struct iobuf *copy = iobuf_new(tiered.log.bytes);

        e = ioqueue_copy(&tiered.log.data, iobuf_bytes(copy));
        ioqueue_push(&result->data.data, copy, 0, copy->len);
    } else if (tiered.next_offset > plan->offset) {
        read->gap_end = tiered.next_offset;
    }
    ioqueue_deinit(&tiered.log.data);
    return e == ERR_NONE && result->data.bytes > 0 ? list_batches(read, plan->offset, limits) : e;
}

void share_read_deinit(struct share_read *read)
{
    ioqueue_deinit(&read->result.data.data);
    free(read->result.data.aborted);
}

int64_t share_read_take_acquired(const struct share_read *read, struct ioqueue *out)
{
    struct iobuf *view = ioqueue_at(&read->result.data.data, 0)->buf;
    int64_t last_offset = -1;

    for (int32_t i = 0; i < read->count; i++) {
        size_t from = read->positions[i];

        if (!read->batches[i].is_acquired)
            continue;
        while (i + 1 < read->count && read->batches[i + 1].is_acquired)
            i++;
        ioqueue_push(out, iobuf_ref(view), from, read->positions[i + 1] - from);
        last_offset = read->batches[i].last_offset;
    }
    return last_offset;
}

size_t share_read_available(const struct share_plan *plan, size_t enough)
{
    struct replica_read_result result;
    enum err e = read_log(plan, enough, false, &result);

    ioqueue_deinit(&result.data.data);
    return e != ERR_NONE || result.data.more ? enough : MIN(result.data.bytes, enough);
}
