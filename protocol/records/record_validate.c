/* What a leader checks of a batch that a client sent, and what it rewrites (record_batch.h). The
 * order of the checks is Kafka's: a batch with several faults gets the answer it gets there. */
#include "protocol/records/record_batch.h"

#include <inttypes.h>
#include <stdio.h>

#include "protocol/base/check.h"
#include "protocol/base/mutant.h"

#define PRODUCE_VERSION_ZSTD 7 /* KIP-110 */

static enum err refuse(struct record_verdict *v, enum err err, const char *reason)
{
    v->reason = reason;
    return err;
}

/* ---- the batch as a whole ---- */

static enum err check_frame(const uint8_t *p, size_t n, struct record_verdict *v)
{
    switch (record_batch_frame(p, n, &v->batch)) {
    case ERR_NONE:
        return ERR_NONE;
    case ERR_AGAIN:
        return refuse(v, ERR_INVALID_RECORD,
                      "the request has no complete record batch for the partition");
    case ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT:
        return refuse(v, ERR_INVALID_RECORD, "only record batches of magic 2 can be produced");
    default:
        return refuse(v, ERR_CORRUPT_MESSAGE, "the size or magic of the record batch is invalid");
    }
}

static enum err check_integrity(size_t n, const struct record_validation *rules,
                                struct record_verdict *v)
{
    const struct record_batch *b = &v->batch;

    if (record_batch_codec(b) == COMPRESSION_ZSTD && rules->produce_version < PRODUCE_VERSION_ZSTD)
        return refuse(v, ERR_UNSUPPORTED_COMPRESSION_TYPE, "zstd needs Produce version 7 or later");
    if ((size_t)b->size_bytes != n)
        return refuse(v, ERR_INVALID_RECORD, "there is more than one record batch for a partition");
    if (b->base_offset != 0)
        return refuse(v, ERR_INVALID_RECORD, "the base offset of a produced batch must be 0");
    if (b->size_bytes > rules->max_message_bytes)
        return refuse(v, ERR_MESSAGE_TOO_LARGE,
                      "the record batch is larger than max.message.bytes");
    if (!record_batch_crc_ok(b) && !MUTANT(119))
        return refuse(v, ERR_CORRUPT_MESSAGE, "the record batch has a wrong CRC");
    if (record_batch_codec(b) > COMPRESSION_ZSTD)
        return refuse(v, ERR_UNSUPPORTED_COMPRESSION_TYPE, "the compression codec is unknown");
    return ERR_NONE;
}

/* The CRC is right, so from here on a contradiction is what the client meant to send. */
static enum err check_meaning(struct record_verdict *v)
{
    const struct record_batch *b = &v->batch;

    if (b->record_count <= 0)
        return refuse(v, ERR_INVALID_RECORD, "the record batch has no records");
    if (b->last_offset_delta != b->record_count - 1)
        return refuse(v, ERR_INVALID_RECORD,
                      "the last offset delta does not match the record count");
    if (record_batch_is_control(b))
        return refuse(v, ERR_INVALID_RECORD, "clients must not write control records");
    if (record_batch_has_producer_id(b) && b->base_sequence < 0)
        return refuse(v, ERR_INVALID_RECORD,
                      "a batch with a producer id must have a sequence number");
    if (record_batch_has_producer_id(b) && b->producer_epoch < 0)
        return refuse(v, ERR_INVALID_RECORD,
                      "a batch with a producer id must have a producer epoch");
    if (record_batch_is_transactional(b) && !record_batch_has_producer_id(b))
        return refuse(v, ERR_INVALID_RECORD, "a transactional batch must have a producer id");
    /* Kafka lets some of these through and clears the bit, which changes the times it has just
     * checked; no client sends one. */
    if (record_batch_is_log_append_time(b))
        return refuse(v, ERR_INVALID_TIMESTAMP, "a producer must not set LogAppendTime");
    return ERR_NONE;
}

/* ---- its records ---- */

static void note_record_error(struct record_verdict *v, int32_t index, enum record_error_kind kind,
                              int64_t timestamp)
{
    if (v->record_error_count < RECORD_ERRORS_MAX)
        v->record_errors[v->record_error_count] =
            (struct record_error){.batch_index = index, .kind = kind, .timestamp = timestamp};
    v->record_error_count++;
}

/* A record without a timestamp is in time; so is every one when the append time counts. */
static inline bool timestamp_ok(const struct record_validation *rules, int64_t timestamp)
{
    int64_t age_ms;

    if (rules->log_append_time || timestamp == RECORD_NO_TIMESTAMP)
        return true;
    if (__builtin_sub_overflow(rules->now_unix_ms, timestamp, &age_ms))
        return false; /* further off than any limit can say */
    return age_ms <= rules->timestamp_before_max_ms && age_ms >= -rules->timestamp_after_max_ms;
}

static void look_at_record(const struct record *r, const struct record_validation *rules,
                           int32_t index, bool *late, struct record_verdict *v)
{
    if (rules->compacted && r->key.len < 0) {
        note_record_error(v, index, RECORD_ERROR_NO_KEY, r->timestamp);
    } else if (!timestamp_ok(rules, r->timestamp)) {
        note_record_error(v, index, RECORD_ERROR_TIMESTAMP, r->timestamp);
        *late = true;
    }
    if (r->timestamp > v->max_timestamp) {
        v->max_timestamp = r->timestamp;
        v->max_timestamp_offset_delta = index;
    }
    if (r->offset_delta != index)
        v->rewrite = RECORD_REWRITE_ALL;
}

static enum err refuse_structure(struct record_verdict *v, enum err err)
{
    if (err == ERR_TOO_LARGE)
        return refuse(v, ERR_MESSAGE_TOO_LARGE, "the decompressed record batch is too large");
    if (err == ERR_CORRUPT_MESSAGE)
        return refuse(v, ERR_INVALID_RECORD, "the records cannot be decompressed");
    return refuse(v, err,
                  "the records are malformed, their number differs from the record count, or one "
                  "is larger than max.decompressed.message.bytes");
}

static size_t decompressed_max(const struct record_batch *b)
{
    return MAX((size_t)b->size_bytes * RECORD_BATCH_EXPANSION_MAX, RECORD_BATCH_DECOMPRESSED_MIN);
}

/* Has the effect of look_at_record() on each record of the run. If one of them might have to be
 * named in the response, it returns false and changes nothing. */
static inline bool look_at_run(const struct record_run *run, const struct record_validation *rules,
                               struct record_verdict *v)
{
    int64_t earliest, latest;

    if (run->count == 0)
        return true;
    if ((rules->compacted && run->has_null_key) ||
        __builtin_add_overflow(v->batch.base_timestamp, run->timestamp_delta_min, &earliest) ||
        __builtin_add_overflow(v->batch.base_timestamp, run->timestamp_delta_max, &latest))
        return false;
    /* If two timestamps are in time, so are all between them. RECORD_NO_TIMESTAMP is always in
     * time, so it says nothing about the others. */
    if (earliest < 0 || !timestamp_ok(rules, earliest) ||
        (latest != earliest && !timestamp_ok(rules, latest)))
        return false;
    if (latest > v->max_timestamp) {
        v->max_timestamp = latest;
        v->max_timestamp_offset_delta = run->timestamp_max_index;
    }
    return true;
}

/* The common case needs no iterator: the batch is not compressed, and is a single run. */
static bool records_are_plainly_right(const struct record_validation *rules,
                                      struct record_verdict *v)
{
    const struct record_batch *b = &v->batch;
    size_t size = (size_t)b->size_bytes - RECORD_BATCH_HEADER_SIZE;

    if (record_batch_codec(b) != COMPRESSION_NONE)
        return false;

    const uint8_t *p = b->ptr + RECORD_BATCH_HEADER_SIZE;
    struct record_run run =
        rules->filter == NULL
            ? record_run_take(p, size, 0, b->record_count)
            : record_run_take_filtered(p, size, 0, b->record_count, rules->filter);

    return run.count == b->record_count && run.size_bytes == size && look_at_run(&run, rules, v);
}

/* Takes runs and single records in turn, and returns what ended the iterator. After a run that
 * look_at_run() refuses, it takes only single records, so that the time stays linear. */
static enum err look_at_records(struct record_iterator *it, const struct record_validation *rules,
                                bool *late, struct record_verdict *v)
{
    bool by_runs = true;

    for (;;) {
        struct record r;

        if (by_runs) {
            struct record_run run = record_iterator_peek_run(it);

            by_runs = look_at_run(&run, rules, v);
            if (by_runs)
                record_iterator_skip_run(it, &run);
        }

        int32_t index = it->index;
        enum err err = record_iterator_next(it, &r);

        if (err != ERR_NONE)
            return err;
        look_at_record(&r, rules, index, late, v);
        if (it->filter != NULL && !record_filter_accepts(it->filter, &r)) {
            v->is_accepted_by_filter = false;
            it->filter = NULL;
        }
    }
}

static enum err check_records(const struct record_validation *rules, struct record_verdict *v)
{
    struct record_iterator it;
    size_t limit = decompressed_max(&v->batch);
    bool late = false, hasty = rules->patience_bytes > 0 && rules->patience_bytes < limit;
    enum err err =
        record_iterator_init(&it, &v->batch, rules->filter != NULL ? RECORDS_WHOLE : RECORDS_SKIP,
                             rules->scratch, hasty ? rules->patience_bytes : limit);

    if (err != ERR_NONE)
        return refuse(v, err, "the compression codec is unknown");
    it.record_bytes_max = rules->decompressed_bytes_max;
    it.any_deltas = true;
    it.filter = rules->filter;
    err = look_at_records(&it, rules, &late, v);
    /* Only what every consumer can decompress is stored. */
    if (it.decompressor != NULL && it.decompressor->irregular)
        v->rewrite = RECORD_REWRITE_ALL;
    record_iterator_deinit(&it);

    if (err == ERR_TOO_LARGE && hasty)
        return ERR_AGAIN;
    if (err != ERR_NOT_FOUND)
        return refuse_structure(v, err);
    if (late)
        return refuse(v, ERR_INVALID_TIMESTAMP,
                      "One or more records have been rejected due to invalid timestamp");
    if (v->record_error_count > 0)
        return refuse(v, ERR_INVALID_RECORD,
                      "One or more records have been rejected: a compacted topic needs keys");
    return ERR_NONE;
}

static int codec_wanted(const struct record_validation *rules, const struct record_batch *b)
{
    return rules->compression_type == RECORD_COMPRESSION_PRODUCER ? record_batch_codec(b)
                                                                  : rules->compression_type;
}

static enum record_rewrite needed_rewrite(const struct record_validation *rules,
                                          const struct record_verdict *v)
{
    const struct record_batch *b = &v->batch;

    if (v->rewrite == RECORD_REWRITE_ALL || codec_wanted(rules, b) != record_batch_codec(b))
        return RECORD_REWRITE_ALL;
    /* A max timestamp that no record has would mislead every search by time. */
    if (rules->log_append_time || b->max_timestamp != v->max_timestamp)
        return RECORD_REWRITE_HEADER;
    return RECORD_REWRITE_NONE;
}

enum err record_batch_validate(const uint8_t *p, size_t n, const struct record_validation *rules,
                               struct record_verdict *out)
{
    enum err err;

    out->batch = (struct record_batch){.ptr = p};
    out->rewrite = RECORD_REWRITE_NONE;
    out->max_timestamp = RECORD_NO_TIMESTAMP;
    out->max_timestamp_offset_delta = 0;
    out->is_accepted_by_filter = rules->filter != NULL;
    out->reason = NULL;
    out->record_error_count = 0;

    if ((err = check_frame(p, n, out)) != ERR_NONE)
        return err;
    if ((err = check_integrity(n, rules, out)) != ERR_NONE)
        return err;
    if ((err = check_meaning(out)) != ERR_NONE)
        return err;
    if (!records_are_plainly_right(rules, out) && (err = check_records(rules, out)) != ERR_NONE)
        return err;

    if (rules->log_append_time) {
        out->max_timestamp = rules->now_unix_ms;
        out->max_timestamp_offset_delta = 0;
    }
    out->rewrite = needed_rewrite(rules, out);
    return ERR_NONE;
}

static int64_t subtract_clamped(int64_t a, int64_t b)
{
    int64_t result;

    if (__builtin_sub_overflow(a, b, &result))
        return b > 0 ? INT64_MIN : INT64_MAX;
    return result;
}

void record_error_text(const struct record_error *e, const struct record_validation *rules,
                       char *out, size_t size)
{
    switch (e->kind) {
    case RECORD_ERROR_NO_KEY:
        snprintf(out, size, "Compacted topic cannot accept message without key");
        return;
    case RECORD_ERROR_TIMESTAMP:
        snprintf(out, size,
                 "Timestamp %" PRId64 " is out of range: it must be within [%" PRId64 ", %" PRId64
                 "]",
                 e->timestamp, subtract_clamped(rules->now_unix_ms, rules->timestamp_before_max_ms),
                 subtract_clamped(rules->now_unix_ms, -rules->timestamp_after_max_ms));
        return;
    }
}

/* ---- rewriting ---- */

/* The records in this codec, numbered from 0 on, as a buffer. A small batch may hold a thousand
 * times its size: what is decompressed is compressed piece by piece. */
static enum err recompress(const struct record_batch *b, int codec,
                           const struct record_validation *rules, struct iobuf **out)
{
    size_t limit = (size_t)rules->max_message_bytes - RECORD_BATCH_HEADER_SIZE;
    struct record_iterator it;
    struct compressor c;
    enum err err = record_iterator_init(&it, b, RECORDS_SKIP, rules->scratch, decompressed_max(b));

    if (err != ERR_NONE)
        return err;
    err = compressor_init(&c, codec, rules->compression_level, limit);
    if (err == ERR_NONE) {
        err = record_iterator_renumber(&it, &c);
        if (err == ERR_NONE)
            err = compressor_finish(&c, out);
        compressor_deinit(&c);
    }
    record_iterator_deinit(&it);
    return err;
}

/* The header of `b` in front of other records, whose codec has taken the old one's place. */
static struct iobuf *join(const struct record_batch *b, int codec, const struct iobuf *records)
{
    struct iobuf *joined = iobuf_new(RECORD_BATCH_HEADER_SIZE + records->len);
    uint8_t *p = iobuf_bytes(joined);

    memcpy(p, b->ptr, RECORD_BATCH_HEADER_SIZE);
    store_be32(p + RECORD_BATCH_LENGTH_AT,
               to_uint32_checked((int64_t)joined->len - RECORD_BATCH_PREFIX_SIZE));
    store_be16(p + RECORD_BATCH_CRC_START,
               (uint16_t)((b->attributes & ~RECORD_BATCH_CODEC_MASK) | codec));
    if (records->len > 0)
        memcpy(p + RECORD_BATCH_HEADER_SIZE, records->ptr, records->len);
    return joined;
}

enum err record_batch_rewrite(struct record_verdict *verdict, const struct record_validation *rules,
                              struct iobuf **out)
{
    struct record_batch *b = &verdict->batch;
    struct iobuf *whole;

    if (verdict->rewrite == RECORD_REWRITE_ALL) {
        int codec = codec_wanted(rules, b);
        struct iobuf *records;
        enum err err = recompress(b, codec, rules, &records);
        if (err != ERR_NONE) /* the records have been looked at: only their size can be wrong */
            return refuse(verdict, ERR_MESSAGE_TOO_LARGE,
                          "the rewritten record batch is larger than max.message.bytes");
        whole = join(b, codec, records);
        iobuf_unref(records);
    } else {
        whole = iobuf_new((size_t)b->size_bytes);
        memcpy(iobuf_bytes(whole), b->ptr, (size_t)b->size_bytes);
    }
    b->ptr = whole->ptr;
    CHECK(record_batch_frame(whole->ptr, whole->len, b) == ERR_NONE);
    if (verdict->rewrite != RECORD_REWRITE_NONE)
        record_batch_set_timestamp(b, iobuf_bytes(whole), rules->log_append_time,
                                   verdict->max_timestamp);
    *out = whole;
    return ERR_NONE;
}
