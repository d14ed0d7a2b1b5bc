/* What a source's response means for one partition, and which of its batches may be appended.
 *
 * When a response arrives, only the batches' headers are read, which gives the next fetch offset.
 * CRCs are checked just before the append, a slice at a time, so that the worker's turns stay
 * short.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/records/record_batch.h"
#include "replication/link_fetcher_internal.h"
#include "storage/log/log_consumer.h"

#define APPEND_BATCHES_MAX     1000
#define DECOMPRESSED_BYTES_MAX ((size_t)16 << 20)
#define MARK_BYTES             (LINK_UNREPLICATED_BYTES_MAX / LINK_UNREPLICATED_MARKS)
/* No real log comes near it, and sums of offsets below it cannot overflow. */
#define OFFSET_MAX (INT64_MAX / 4)
#define CODEC_MAX  4

/* Whether compaction has removed records of the batch, or a fluxmq source has made it up for
 * records that compaction has removed (CR4). */
static bool lacks_records(const struct record_batch *b)
{
    return b->record_count <= b->last_offset_delta || b->producer_id == LOG_FILLER_PRODUCER_ID;
}

static void report_damage(struct link_partition *p, int64_t offset, const char *what,
                          uint64_t now_ns)
{
    link_partition_fail(p, now_ns, true,
                        "the source's batch at offset %" PRId64 " %s, and is fetched again", offset,
                        what);
}

static struct record_batch_iterator batches_of(const struct fetch_response_partition_data *data)
{
    return (struct record_batch_iterator){data->records.ptr, (size_t)MAX(data->records.len, 0)};
}

/* ---- responses ---- */

static bool has_record_from(const struct record_batch *b, int64_t offset)
{
    struct record found;

    return !lacks_records(b) ||
           record_batch_find_timestamp(b, INT64_MIN, offset, NULL, DECOMPRESSED_BYTES_MAX,
                                       &found) != ERR_NOT_FOUND;
}

/* Moves `it` to the first batch that reaches `offset`, and reads it without moving past it.
 * ERR_NOT_FOUND: the response has no whole batch. After another error, the partition has failed. */
static enum err find_first(struct link_partition *p, struct record_batch_iterator *it,
                           int64_t offset, struct record_batch *b, uint64_t now_ns)
{
    for (bool has_skipped = false;; has_skipped = true) {
        struct record_batch_iterator next = *it;
        enum err e = record_batch_next(&next, b);

        if (e == ERR_NONE && record_batch_last_offset(b) >= offset)
            return ERR_NONE;
        if (e == ERR_NONE) {
            *it = next;
            continue;
        }
        if ((e == ERR_NOT_FOUND || e == ERR_AGAIN) && !has_skipped)
            return ERR_NOT_FOUND;
        if (e == ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT)
            link_partition_doubt(p, LINK_OLD_FORMAT, now_ns,
                                 "the source's records at offset %" PRId64 " have the message "
                                 "format of before Kafka 0.11, which a link cannot copy",
                                 offset);
        else if (e == ERR_AGAIN)
            return ERR_NOT_FOUND;
        else
            report_damage(p, offset, "is malformed", now_ns);
        return ERR_MALFORMED;
    }
}

/* The base offset lies outside the CRC, so a gap is believed only below the high watermark. A batch
 * without a gap may lie above it, because Kafka reads the high watermark before the records. */
static bool follows(const struct record_batch *b, int64_t offset, int64_t high_watermark)
{
    return b->base_offset >= offset && record_batch_last_offset(b) < OFFSET_MAX &&
           (b->base_offset == offset || record_batch_last_offset(b) < high_watermark);
}

static void queue_batches(struct link_partition *p, struct record_batch_iterator it,
                          int64_t high_watermark, struct link_frame *frame, struct link_time now)
{
    struct link_chunk *c = xcalloc(1, sizeof *c);
    struct record_batch b;

    /* The frame is writable, and only the codec's view of it is constant. */
    memcpy(&c->records, &it.ptr, sizeof c->records);
    p->omits_epoch = false;
    c->frame = frame;
    c->arrived_unix_ms = now.unix_ms;
    frame->references++;
    if (p->is_empty && p->chunk_count == 0) {
        p->empty_unix_ms = p->session->asked.unix_ms;
        c->begins_log = true;
    }
    while (record_batch_next(&it, &b) == ERR_NONE && follows(&b, p->next_offset, high_watermark)) {
        c->size += (size_t)b.size_bytes;
        p->next_offset = record_batch_last_offset(&b) + 1;
        if (b.partition_leader_epoch >= 0)
            p->next_epoch = b.partition_leader_epoch;
    }
    list_push_back(&p->chunks, &c->node);
    p->chunk_count++;
    p->source_end = MAX(p->source_end, p->next_offset);
    link_partition_touch(p);
}

/* Returns false if the partition has failed. A response's partial last batch is dropped. */
static bool take_batches(struct link_partition *p, const struct fetch_response_partition_data *data,
                         struct link_frame *frame, struct link_time now)
{
    struct record_batch_iterator it = batches_of(data);
    struct record_batch b;
    enum err e = find_first(p, &it, p->next_offset, &b, now.ns);

    /* A fluxmq source shortens a compacted batch at its end (CR4), and may later send it whole. */
    if (e == ERR_NONE && b.base_offset < p->next_offset && record_batch_crc_ok(&b)) {
        if (has_record_from(&b, p->next_offset)) {
            link_partition_doubt(p, LINK_DIVERGED, now.ns,
                                 "the source has other records than the mirror: its batch from "
                                 "offset %" PRId64 " reaches across the mirror's end at %" PRId64,
                                 b.base_offset, p->next_offset);
            return false;
        }
        e = find_first(p, &it, record_batch_last_offset(&b) + 1, &b, now.ns);
    }
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND;
    if (p->omits_epoch && b.partition_leader_epoch >= 0 &&
        b.partition_leader_epoch < p->next_epoch) {
        link_partition_doubt(p, LINK_DIVERGED, now.ns,
                             "the source has lost records: its batch at offset %" PRId64
                             " has an older leader epoch than the mirror's last one",
                             b.base_offset);
        return false;
    }
    if (!follows(&b, p->next_offset, data->high_watermark)) {
        link_partition_fail(p, now.ns, false,
                            "the source's batch at offset %" PRId64 " has impossible offsets",
                            p->next_offset);
        return false;
    }
    queue_batches(p, it, data->high_watermark, frame, now);
    return true;
}

static void copy(struct link_partition *p, const struct fetch_response_partition_data *data,
                 struct link_frame *frame, struct link_time now)
{
    int64_t start = MIN(data->log_start_offset, p->next_offset);

    if (!link_verify_admits_copy(p, data->log_start_offset, now.ns))
        return;
    link_partition_note_source(p, data->high_watermark, p->session->heard);
    if (!take_batches(p, data, frame, now))
        return;
    p->is_equal = true;
    p->needs_proof = false;
    link_partition_note_start(p, start, now.unix_ms);
    if (p->chunk_count == 0) /* otherwise, the append shows whether the records are good */
        link_partition_recover(p);
    p->doubt = LINK_NO_DOUBT;
}

static void verify(struct link_partition *p, const struct fetch_response_partition_data *data,
                   struct link_frame *frame, uint64_t now_ns)
{
    struct record_batch_iterator it = batches_of(data);
    struct record_batch b;
    enum err e = find_first(p, &it, p->verify.offset, &b, now_ns);

    if (e == ERR_NONE)
        link_verify_on_batches(p, data, it, frame);
    else if (e == ERR_NOT_FOUND)
        link_verify_on_no_batch(p, data->high_watermark);
}

/* Y5: the source has deleted records that were never copied. A log can start inside a batch, so the
 * mirror begins at that batch's base offset, and then advances its start. */
static void skip_to(struct link_partition *p, int64_t start, int64_t base_offset)
{
    if (base_offset > p->end) {
        p->restart_offset = p->next_offset = base_offset;
        p->last_epoch = p->next_epoch = -1;
        p->is_empty = true;
    }
    if (p->is_empty)
        p->start_due = MAX(p->start_due, start);
}

static void probe(struct link_partition *p, const struct fetch_response_partition_data *data,
                  struct link_frame *frame, struct link_time now)
{
    struct record_batch_iterator it = batches_of(data);
    int64_t start = data->log_start_offset;
    struct record_batch b;

    if (start < p->end && p->must_verify) {
        link_verify_begin(p, start);
        return;
    }
    /* The source has deleted all that the log has, so nothing can be compared. */
    if (p->must_verify && !link_verify_admits_unproven(p, now.ns))
        return;
    if (start <= p->end) {
        if (p->is_equal)
            link_partition_note_start(p, start, now.unix_ms);
        p->must_verify = false;
        link_partition_ask_afresh(p);
        link_partition_resume(p);
        return;
    }
    if (start != p->probe_offset || start > data->high_watermark) {
        p->phase = LINK_FIND_START;
        p->asks_end = false;
        link_partition_fail(p, now.ns, false, "the source gives different start offsets");
        return;
    }

    enum err e = find_first(p, &it, start, &b, now.ns);

    if (e == ERR_NONE && !record_batch_crc_ok(&b)) {
        report_damage(p, start, "has a wrong CRC", now.ns);
    } else if (e == ERR_NONE || (e == ERR_NOT_FOUND && data->high_watermark == start)) {
        skip_to(p, start, e == ERR_NONE ? MIN(b.base_offset, start) : start);
        p->must_verify = false;
        link_partition_resume(p);
        copy(p, data, frame, now);
        /* The start may lie inside the first batch, and a fetch session does not repeat it. */
        if (p->is_equal && p->next_offset >= start)
            link_partition_note_start(p, start, now.unix_ms);
    }
}

void link_partition_on_start_hint(struct link_partition *p, int64_t start, uint64_t now_ns)
{
    if (start > p->asked_offset && start < OFFSET_MAX) {
        p->probe_offset = start;
        p->phase = LINK_PROBE;
        link_partition_touch(p);
    } else if (p->asked_phase == LINK_PROBE) {
        link_partition_resume(p);
        link_partition_fail(p, now_ns, false, "the source refuses a Fetch at its start offset");
    } else {
        p->needs_proof = true; /* Y13: the source may grow again before it gives its end */
        p->is_equal = p->is_listed = false;
        p->asks_end = p->session->has_start_to_find = true;
    }
}

/* Above the source's end, an offset that is out of range means loss (Y3), because a new leader has
 * all committed records even while its high watermark lags. Below the end, Kafka gives the same
 * error if it cannot find a segment in its tiered storage. `end` is -1 if it is unknown. */
void link_partition_on_end_hint(struct link_partition *p, int64_t end, uint64_t now_ns)
{
    if (end <= p->asked_offset) {
        link_partition_doubt(p, LINK_TOO_SHORT, now_ns,
                             "the source has lost records: its log ends before the mirror's, which "
                             "ends at offset %" PRId64,
                             p->next_offset);
        return;
    }
    link_partition_break(p);
    link_partition_fail(p, now_ns, false,
                        "the source cannot read offset %" PRId64 ", although that lies inside its "
                        "log. If the topic is tiered there, check the source's remote storage",
                        p->asked_offset);
}

static bool take_error(struct link_partition *p, const struct fetch_response_partition_data *data,
                       uint64_t now_ns)
{
    if (data->error_code == ERR_OFFSET_OUT_OF_RANGE) {
        p->phase = LINK_FIND_START;
        p->is_listed = p->asks_end = false;
        link_partition_touch(p);
    } else if (data->error_code != ERR_NONE) {
        link_partition_break(p);
        link_partition_fail(p, now_ns, data->error_code == ERR_TOPIC_AUTHORIZATION_FAILED,
                            "the source's broker %d refuses to serve the partition: %s",
                            p->session->broker, err_name((enum err)MAX(data->error_code, -1)));
    } else if (data->diverging_epoch.end_offset >= p->next_offset && !p->omits_epoch) {
        /* KIP-320: a replica that has copied a compacted log does not know the epochs whose batches
         * are gone. Its log is not shorter, so only the records can show a divergence. */
        p->omits_epoch = true;
        link_partition_ask_afresh(p);
        link_partition_touch(p);
    } else if (data->diverging_epoch.epoch >= 0 || data->diverging_epoch.end_offset >= 0) {
        link_partition_doubt(p, LINK_DIVERGED, now_ns,
                             "the source has lost records: its log diverges from the mirror's at "
                             "offset %" PRId64 " or before, and the mirror ends at %" PRId64,
                             data->diverging_epoch.end_offset, p->next_offset);
    } else if (data->high_watermark < 0 || data->high_watermark >= OFFSET_MAX) {
        link_partition_fail(p, now_ns, false, "the source gives no valid high watermark");
    } else {
        return false;
    }
    return true;
}

bool link_partition_on_data(struct link_partition *p,
                            const struct fetch_response_partition_data *data,
                            struct link_frame *frame, struct link_time now)
{
    link_partition_wake(p);
    if (take_error(p, data, now.ns)) {
        p->is_watched = false;
        return false;
    }
    if (p->phase == LINK_COPY) {
        copy(p, data, frame, now);
    } else if (p->phase == LINK_VERIFY) {
        verify(p, data, frame, now.ns);
    } else if (p->phase == LINK_PROBE) {
        probe(p, data, frame, now);
    } else if (data->high_watermark >= p->end) {
        link_partition_resume(p);
    }
    p->is_watched = p->is_wanted && p->is_asked && p->is_equal && p->phase == LINK_COPY;
    return p->phase != p->asked_phase || link_partition_fetch_offset(p) != p->asked_offset;
}

/* ---- appends ---- */

static void free_chunk(struct link_partition *p, struct link_chunk *c)
{
    list_remove(&c->node);
    p->chunk_count--;
    link_frame_unref(p->fetcher, c->frame);
    free(c);
}

void link_partition_drop_chunks(struct link_partition *p)
{
    list_for_each_safe (n, &p->chunks)
        free_chunk(p, list_entry(n, struct link_chunk, node));
    p->has_dropped = true;
    p->next_offset = p->restart_offset >= 0 ? p->restart_offset : p->end;
    p->next_epoch = p->last_epoch;
    link_partition_touch(p);
}

/* Y9: the source removes a tombstone or a marker delete.retention.ms after it was written at the
 * earliest. If the log was empty, an older one has nothing to delete here. */
static bool may_miss_tombstones(const struct link_partition *p, const struct link_chunk *c)
{
    int64_t safe_unix_ms =
        MAX(MAX(p->rules.caught_up_unix_ms, p->complete.unix_ms), p->empty_unix_ms);

    /* The source may have become compacted before a round has copied that config. */
    return (p->rules.is_compacted || p->rules.has_caught_up) && !c->begins_log && !MUTANT(209) &&
           c->arrived_unix_ms - safe_unix_ms > p->rules.delete_retention_ms;
}

/* An audit finds no missing marker, so no transaction may be open where whole batches are gone. The
 * view does not show the batches of the slice that is being checked. */
static bool can_audit_later(struct link_partition *p, const struct link_chunk *c,
                            const struct record_batch *b, int64_t end, const struct link_log *log)
{
    bool may_be_open = log->view.has_open_transaction || (c->checked > 0 && c->has_transactions);
    bool may_lack_marker =
        b->base_offset > end || b->record_count == 0 || record_batch_is_control(b);

    return !(may_be_open && may_lack_marker) && link_audit_defer(p);
}

/* Checks the batch that would be appended at `end`. Only the first batch of a slice acts on a
 * finding. A later one ends the slice, and is the first of the next. */
static bool may_append(struct link_partition *p, const struct link_chunk *c,
                       const struct record_batch *b, int64_t end, const struct link_log *log,
                       uint64_t now_ns)
{
    int32_t epoch = b->partition_leader_epoch;
    bool is_first = c->checked == 0;

    if (!record_batch_crc_ok(b) || record_batch_codec(b) > CODEC_MAX) {
        if (is_first) {
            link_partition_drop_chunks(p);
            report_damage(p, end, "has a wrong CRC or an unknown codec", now_ns);
        }
        return false;
    }
    if ((b->base_offset > end || lacks_records(b)) && may_miss_tombstones(p, c) &&
        !can_audit_later(p, c, b, end, log)) {
        if (is_first)
            link_partition_stop(
                p,
                "the mirror was behind for longer than delete.retention.ms, and the "
                "source has compacted its log at offset %" PRId64
                ", so tombstones or transaction markers may be missing",
                end);
        return false;
    }
    if (epoch >= 0 && (epoch != log->epoch.epoch || log->epoch.offset > p->end)) {
        p->has_report = is_first;
        p->report = (struct link_epoch){.epoch = epoch, .previous = p->last_epoch, .offset = end};
        return false;
    }
    return true;
}

/* Returns the high watermark that allows the next append, or -1 if it is allowed now. */
static int64_t awaited_offset(struct link_partition *p, int64_t high_watermark)
{
    while (p->unreplicated_count > 0 && p->unreplicated[0].end <= high_watermark)
        memmove(p->unreplicated, p->unreplicated + 1,
                (size_t)--p->unreplicated_count * sizeof *p->unreplicated);

    size_t bytes = 0;

    for (int i = 0; i < p->unreplicated_count; i++)
        bytes += p->unreplicated[i].bytes;
    return bytes >= LINK_UNREPLICATED_BYTES_MAX ? p->unreplicated[0].end : -1;
}

struct link_action link_partition_next_append(struct link_partition *p, const struct link_log *log,
                                              struct link_time now)
{
    struct link_chunk *c = list_entry(list_first(&p->chunks), struct link_chunk, node);
    struct record_batch_iterator it = {c->records, c->size};
    int64_t end = p->end, awaited = awaited_offset(p, log->view.high_watermark);
    int room = c->checked == 0 ? APPEND_BATCHES_MAX : 0;
    struct record_batch b;

    if (awaited >= 0)
        return (struct link_action){.kind = LINK_DO_AWAIT_REPLICAS, .offset = awaited};
    if (c->checked == 0)
        c->checked_epoch = p->last_epoch;
    for (; room > 0 && record_batch_next(&it, &b) == ERR_NONE; room--) {
        bool is_first = c->checked == 0;

        if (!is_first && c->checked + (size_t)b.size_bytes > LINK_APPEND_BYTES_MAX)
            break;
        if (!may_append(p, c, &b, end, log, now.ns)) {
            if (is_first) /* the chunk may have been freed */
                return (struct link_action){.kind = LINK_DO_NOTHING};
            break;
        }
        c->has_transactions |= record_batch_is_transactional(&b);
        c->checked += (size_t)b.size_bytes;
        if (b.partition_leader_epoch >= 0)
            c->checked_epoch = b.partition_leader_epoch;
        end = record_batch_last_offset(&b) + 1;
    }
    p->has_dropped = false;
    return (struct link_action){.kind = LINK_DO_APPEND,
                                .frame = c->frame,
                                .offset = p->end,
                                .records = c->records,
                                .records_size = c->checked};
}

static void note_unreplicated(struct link_partition *p, size_t bytes)
{
    int last = p->unreplicated_count - 1;

    if (last < 0 ||
        (p->unreplicated[last].bytes >= MARK_BYTES && last + 1 < LINK_UNREPLICATED_MARKS)) {
        last = p->unreplicated_count++;
        if (last > 0 && p->unreplicated == &p->first_mark) {
            p->unreplicated = xcalloc(LINK_UNREPLICATED_MARKS, sizeof *p->unreplicated);
            p->unreplicated[0] = p->first_mark;
        }
        p->unreplicated[last].bytes = 0;
    }
    p->unreplicated[last].end = p->end;
    p->unreplicated[last].bytes += bytes;
}

void link_partition_consume(struct link_partition *p, size_t taken)
{
    /* After a drop, the next step finds that the log has another end, and opens it again. */
    if (taken == 0 || p->has_dropped)
        return;

    struct link_chunk *c = list_entry(list_first(&p->chunks), struct link_chunk, node);
    struct record_batch_iterator it = {c->records, taken};
    struct record_batch b;

    CHECK(taken <= c->checked);
    while (record_batch_next(&it, &b) == ERR_NONE) {
        p->end = record_batch_last_offset(&b) + 1;
        p->appended_records += (uint64_t)b.record_count;
    }
    p->appended_bytes += taken;
    p->last_epoch = c->checked_epoch;
    p->is_empty = false;
    note_unreplicated(p, taken);
    if (p->is_wanted && p->phase == LINK_COPY && p->doubt == LINK_NO_DOUBT)
        link_partition_recover(p);
    c->records += taken;
    c->size -= taken;
    c->checked -= taken;
    if (c->size > 0)
        return;
    free_chunk(p, c);
    if (!p->is_wanted)
        link_partition_touch(p);
}
