/* Lookups that may wait for the disk: cold positions, records by timestamp, sums of batches. */
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "storage/log/log_check.h"
#include "storage/log/log_internal.h"

#define CHECK_STEP_BYTES ((uint64_t)1 << 20)
#define ATTEMPTS_MAX     4 /* each has new indexes, or files that were put to rest */

/* A reference to the segment that holds `offset` or follows it; NULL when there is none. */
static struct segment *segment_at(struct log *l, int64_t offset)
{
    mutex_lock(&l->lock);
    int i = log_find_segment(l, offset);
    struct segment *s = i < l->segment_count ? segment_ref(l->segments[i]) : NULL;

    log_unlock(l);
    return s;
}

/* Deleted or replaced while it was looked at: what the log has now is asked instead. */
static bool is_gone(struct log *l, const struct segment *s, enum err e)
{
    if (e != ERR_AGAIN)
        return false;
    mutex_lock(&l->lock);
    bool gone = s->is_gone;

    log_unlock(l);
    return gone;
}

static enum err refuse(struct log *l, enum err e, const struct errmsg *why)
{
    if (e == ERR_NONE)
        return e;
    if (e == ERR_AGAIN) /* put to rest or deleted in this moment */
        return l->closed ? ERR_KAFKA_STORAGE_ERROR : ERR_AGAIN;
    log_failed(l, e, why);
    log_kick(l);
    return ERR_KAFKA_STORAGE_ERROR;
}

static enum err load_index(const struct index_view *v)
{
    if (v->file == NULL || v->stored_count == 0)
        return ERR_NONE;
    return file_load(v->file, 0, v->stored_count * index_entry_size(v->kind));
}

/* The batch that holds `offset`, if there is one; the index is in memory then, and what a search
 * for `limit` reads. */
static enum err load_place(struct log *l, const struct segment_view *v, int64_t offset,
                           int64_t limit, struct batch_position *at)
{
    struct batch_position end;
    int slot = log_dir_io_begin(l->dir);
    enum err e = load_index(&v->offsets);

    if (e == ERR_NONE)
        e = segment_locate_load(v, offset, 0);
    if (e == ERR_NONE && offset < v->next_offset)
        e = segment_locate(v, offset, 0, at);
    if (e == ERR_NONE && offset < v->next_offset && limit > offset)
        (void)!segment_locate(v, limit, at->position, &end);
    log_dir_io_end(l->dir, slot);
    return e;
}

static enum err load_bytes(struct log *l, const struct segment_view *v, uint64_t position,
                           uint64_t bytes)
{
    int slot = log_dir_io_begin(l->dir);
    enum err e = file_load(v->file, position, (size_t)MIN(bytes, v->size_bytes - position));

    atomic_fetch_add(&l->dir->work_bytes, MIN(bytes, v->size_bytes - position));
    log_dir_io_end(l->dir, slot);
    return e;
}

/* Brings and checks `bytes` from the batch on that holds `offset`. */
static enum err load(struct log *l, struct segment *s, int64_t offset, size_t bytes,
                     struct errmsg *why)
{
    struct segment_view v;
    struct batch_position at;
    enum err e = log_view_segment(l, s, &v, why);

    if (e != ERR_NONE)
        return e;
    mutex_lock(&l->lock);
    int64_t limit = s->limit_wanted;

    s->limit_wanted = 0;
    log_unlock(l);
    e = log_check_indexes(l, s, &v, why);
    if (e == ERR_NONE) {
        e = load_place(l, &v, offset, limit, &at);
        if (e == ERR_CORRUPT || e == ERR_NOT_FOUND)
            e = log_judge(l, s, why);
    }
    if (e == ERR_NONE && offset < v.next_offset) {
        uint64_t end =
            at.position + MIN(MAX(bytes, (size_t)at.batch.size_bytes), v.size_bytes - at.position);
        /* A damaged base offset in the batch before it would look like a gap. */
        bool follows_gap = at.position > 0 && at.batch.base_offset > offset && !MUTANT(968);

        e = log_check_again(l, s, &v, at.position - follows_gap, end, why);
        atomic_fetch_add(&l->dir->work_bytes, end - at.position);
        if (e == ERR_NONE) /* and what a walk to its end reads */
            e = load_bytes(l, &v, end - 1, 1 + 2 * BATCH_READER_SMALL);
    }
    if (e != ERR_NONE && why->text[0] == '\0')
        errmsg_set(why, "%020lld.log: offset %lld cannot be read", (long long)v.base_offset,
                   (long long)offset);
    segment_view_drop(&v);
    return e;
}

enum err log_load(struct log *l, int64_t offset, size_t bytes)
{
    struct errmsg why = {""};
    enum err e = ERR_AGAIN;

    if (log_offline_reason(l) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;

    struct segment *s = segment_at(l, offset);

    if (s == NULL)
        return ERR_NONE;
    if (!log_descriptors_may_send(l, s))
        e = ERR_NO_DESCRIPTORS;
    for (int i = 0; e == ERR_AGAIN && i < ATTEMPTS_MAX; i++)
        e = load(l, s, offset, bytes, &why);
    if (is_gone(l, s, e))
        e = ERR_NONE; /* who asked reads again, and finds it loaded, or out of range */
    segment_unref(s);
    return refuse(l, e, &why);
}

/* ---- timestamps ---- */

/* The whole batch at `position` in memory of its own, its CRC checked. */
static enum err read_batch(const struct segment_view *v, const struct batch_position *at,
                           struct record_batch *out, uint8_t **bytes)
{
    size_t size = (size_t)at->batch.size_bytes, n = 0;

    *bytes = xmalloc(size); /* no larger than its file: batch_reader has checked */

    enum err e = file_read(v->file, at->position, *bytes, size, &n);

    if (e == ERR_NONE && (n != size || record_batch_parse(*bytes, size, out) != ERR_NONE ||
                          !record_batch_crc_ok(out)))
        e = ERR_CORRUPT;
    if (e != ERR_NONE)
        free(*bytes);
    return e;
}

/* A batch with a right CRC is not damaged, whatever is in it. Where its records cannot be walked
 * (Kafka stores uncompressed ones with the offset deltas that the client sent), its first offset is
 * the answer. */
static enum err find_in_batch(const struct segment_view *v, const struct batch_position *at,
                              int64_t timestamp_ms, int64_t start_offset, bool greatest,
                              struct timestamp_offset *out)
{
    struct record_batch b;
    struct record r;
    uint8_t *bytes;
    enum err e = read_batch(v, at, &b, &bytes);

    if (e != ERR_NONE)
        return e;
    /* No limit: the walk holds nothing. */
    e = greatest ? record_batch_find_max_timestamp(&b, NULL, SIZE_MAX, &r)
                 : record_batch_find_timestamp(&b, timestamp_ms, start_offset, NULL, SIZE_MAX, &r);
    free(bytes);
    if (e == ERR_NOT_FOUND && !greatest)
        return e;
    *out = (struct timestamp_offset){b.max_timestamp, MAX(b.base_offset, start_offset),
                                     b.partition_leader_epoch};
    if (e == ERR_NONE) {
        out->timestamp_ms = r.timestamp;
        out->offset = r.offset;
    }
    return ERR_NONE;
}

/* One segment that is searched; its bytes are checked before anything is believed of them. */
struct search {
    struct log *log;
    struct segment *segment;
    struct segment_view view;
    struct batch_reader reader;
    uint64_t checked_end;
    struct errmsg *why;
    uint8_t buffer[BATCH_READER_SMALL];
};

static void search_from(struct search *s, uint64_t position)
{
    batch_reader_init(&s->reader, s->view.file, position, s->view.size_bytes, s->buffer,
                      sizeof s->buffer);
    s->checked_end = position;
}

/* The batch at the reader's position. ERR_AGAIN: take another view. */
static enum err search_next(struct search *s, struct batch_position *at)
{
    struct errmsg why;
    enum err e = ERR_NONE;

    at->position = s->reader.position;
    if (at->position >= s->checked_end) {
        uint64_t end = MIN(at->position + CHECK_STEP_BYTES, s->view.size_bytes);

        e = log_check(s->log, s->segment, &s->view, at->position, end, s->why);
        s->checked_end = end;
    }
    if (e == ERR_NONE)
        e = batch_reader_next(&s->reader, false, &at->batch, &why);
    return e == ERR_CORRUPT && s->why->text[0] == '\0' ? log_judge(s->log, s->segment, s->why) : e;
}

/* Whether the time index's entry is about the batch that it names: then it may be believed that
 * nothing before it is younger. */
static enum err check_time_entry(struct search *s, const struct index_entry *t)
{
    struct batch_position at;
    enum err e = segment_locate(&s->view, t->value, 0, &at);

    if (e == ERR_NONE) {
        search_from(s, at.position);
        e = search_next(s, &at);
    }
    if (e == ERR_CORRUPT && s->why->text[0] != '\0')
        return e;
    if (e == ERR_CORRUPT || e == ERR_NOT_FOUND ||
        (e == ERR_NONE && (at.batch.max_timestamp != t->key || at.batch.base_offset > t->value ||
                           record_batch_last_offset(&at.batch) < t->value)))
        return log_judge(s->log, s->segment, s->why);
    return e;
}

/* Where a walk for a timestamp may begin. */
static enum err timestamp_start(struct search *s, int64_t timestamp_ms, int64_t start_offset,
                                uint64_t *from)
{
    struct index_entry t, o;
    int64_t offset = start_offset;

    *from = 0;
    if (index_floor_key(&s->view.times, timestamp_ms, &t)) {
        enum err e = check_time_entry(s, &t);

        if (e != ERR_NONE)
            return e;
        offset = MAX(offset, t.value);
    }
    if (index_floor_key(&s->view.offsets, offset, &o) && (uint64_t)o.value < s->view.size_bytes)
        *from = (uint64_t)o.value;
    return ERR_NONE;
}

static enum err find_timestamp(struct search *s, int64_t timestamp_ms, int64_t start_offset,
                               struct timestamp_offset *out)
{
    struct batch_position at;
    enum err e;

    while ((e = search_next(s, &at)) == ERR_NONE) {
        if (at.batch.max_timestamp < timestamp_ms ||
            record_batch_last_offset(&at.batch) < start_offset)
            continue;
        e = find_in_batch(&s->view, &at, timestamp_ms, start_offset, false, out);
        if (e != ERR_NOT_FOUND)
            break;
    }
    return e;
}

static enum err search_once(struct search *s, int64_t timestamp_ms, struct timestamp_offset *out)
{
    int64_t start = log_start_offset(s->log);
    uint64_t from;
    enum err e = log_view_segment(s->log, s->segment, &s->view, s->why);

    if (e != ERR_NONE)
        return e;
    e = log_check_indexes(s->log, s->segment, &s->view, s->why);
    if (e == ERR_NONE)
        e = timestamp_start(s, timestamp_ms, start, &from);
    if (e == ERR_NONE) {
        search_from(s, from);
        e = find_timestamp(s, timestamp_ms, start, out);
    }
    segment_view_drop(&s->view);
    return e;
}

static enum err explain(struct search *s, enum err e)
{
    if ((e == ERR_CORRUPT || e == ERR_IO) && s->why->text[0] == '\0')
        errmsg_set(s->why, "%020lld.log: cannot be searched for a timestamp",
                   (long long)s->segment->base_offset);
    return e;
}

/* One segment; ERR_NOT_FOUND when it has no such record. */
static enum err search_segment(struct log *l, struct segment *segment, int64_t timestamp_ms,
                               struct timestamp_offset *out, struct errmsg *why)
{
    struct search s = {.log = l, .segment = segment, .why = why};
    enum err e = ERR_AGAIN;

    for (int i = 0; e == ERR_AGAIN && i < ATTEMPTS_MAX; i++)
        e = search_once(&s, timestamp_ms, out);
    return explain(&s, e);
}

/* The first segment with records at or after `from` that is young enough, and where it ends now;
 * NULL at the end. It may begin before `from`, if the cleaner has just merged it with one that was
 * searched. */
static struct segment *next_segment(struct log *l, int64_t from, int64_t offset_limit,
                                    int64_t timestamp_ms, int64_t *end)
{
    struct segment *found = NULL;

    mutex_lock(&l->lock);
    for (int i = log_find_segment(l, from); i < l->segment_count && found == NULL; i++) {
        struct segment *s = l->segments[i];

        if (MAX(s->base_offset, from) >= offset_limit)
            break;
        *end = s->next_offset;
        if (s->max_timestamp_ms >= timestamp_ms && *end > from && s->size_bytes > 0)
            found = segment_ref(s);
    }
    log_unlock(l);
    return found;
}

enum err log_offset_for_timestamp(struct log *l, int64_t timestamp_ms, int64_t offset_limit,
                                  struct timestamp_offset *out)
{
    struct errmsg why = {""};
    enum err e = ERR_NOT_FOUND;
    int64_t from = -1, end = -1;

    *out = (struct timestamp_offset){-1, -1, -1};
    if (log_offline_reason(l) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    for (struct segment *s; e == ERR_NOT_FOUND && (s = next_segment(l, from, offset_limit,
                                                                    timestamp_ms, &end)) != NULL;) {
        e = search_segment(l, s, timestamp_ms, out, &why);
        if (is_gone(l, s, e))
            e = ERR_NOT_FOUND;
        else
            from = end;
        segment_unref(s);
    }
    if (e == ERR_NOT_FOUND)
        return ERR_NONE;
    if (e == ERR_NONE && out->offset >= offset_limit)
        *out = (struct timestamp_offset){-1, -1, -1};
    return refuse(l, e, &why);
}

/* The batch with the greatest timestamp in [start, limit) of a segment, by a walk over headers. An
 * empty batch does not count, because its timestamp is that of a removed record. */
static enum err walk_for_max(struct search *s, int64_t start, int64_t limit,
                             struct batch_position *best, bool *found)
{
    struct batch_position at;
    enum err e;

    *found = false;
    search_from(s, 0);
    while ((e = search_next(s, &at)) == ERR_NONE && at.batch.base_offset < limit) {
        if (record_batch_last_offset(&at.batch) < start || at.batch.record_count == 0 ||
            (*found && at.batch.max_timestamp <= best->batch.max_timestamp))
            continue;
        *best = at;
        *found = true;
    }
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

/* The batch that holds `offset`. */
static enum err locate_checked(struct search *s, int64_t offset, struct batch_position *at)
{
    enum err e = segment_locate(&s->view, offset, 0, at);

    if (e == ERR_CORRUPT || e == ERR_NOT_FOUND)
        return log_judge(s->log, s->segment, s->why);
    if (e == ERR_NONE) {
        search_from(s, at->position);
        e = search_next(s, at);
    }
    return e;
}

/* The segments are searched from the last to the first, and the first of equal timestamps wins. */
static bool replaces(int64_t timestamp_ms, const struct timestamp_offset *best)
{
    return timestamp_ms >= 0 && timestamp_ms >= best->timestamp_ms;
}

static enum err max_once(struct search *s, int64_t offset, int64_t limit,
                         struct timestamp_offset *best)
{
    int64_t start = log_start_offset(s->log);
    struct batch_position at = {.position = 0};
    bool found = false;
    enum err e = log_view_segment(s->log, s->segment, &s->view, s->why);

    if (e != ERR_NONE)
        return e;
    e = log_check_indexes(s->log, s->segment, &s->view, s->why);
    if (e == ERR_NONE && offset >= start && offset < limit) {
        e = locate_checked(s, offset, &at);
        found = at.batch.record_count > 0;
    }
    if (e == ERR_NONE && !found)
        e = walk_for_max(s, start, limit, &at, &found);
    if (e == ERR_NONE && found && replaces(at.batch.max_timestamp, best))
        e = find_in_batch(&s->view, &at, 0, start, true, best);
    segment_view_drop(&s->view);
    return e;
}

static enum err max_of_segment(struct log *l, struct segment *segment, int64_t limit,
                               struct timestamp_offset *best, struct errmsg *why)
{
    struct search s = {.log = l, .segment = segment, .why = why};
    enum err e = ERR_AGAIN;

    mutex_lock(&l->lock);
    int64_t greatest = segment->max_timestamp_ms, offset = segment->max_timestamp_offset;

    log_unlock(l);
    if (!replaces(greatest, best))
        return ERR_NONE;
    for (int i = 0; e == ERR_AGAIN && i < ATTEMPTS_MAX; i++)
        e = max_once(&s, offset, limit, best);
    return explain(&s, e);
}

/* The last segment with batches that begins below `offset`, or NULL. */
static struct segment *segment_before(struct log *l, int64_t offset)
{
    struct segment *found = NULL;

    mutex_lock(&l->lock);
    for (int i = MIN(log_find_segment(l, offset), l->segment_count - 1); i >= 0 && found == NULL;
         i--) {
        if (l->segments[i]->base_offset < offset && l->segments[i]->size_bytes > 0)
            found = segment_ref(l->segments[i]);
    }
    log_unlock(l);
    return found;
}

/* The last segment usually has the answer, and the older ones then need not be read. */
enum err log_max_timestamp(struct log *l, int64_t offset_limit, struct timestamp_offset *out)
{
    struct errmsg why = {""};
    enum err e = ERR_NONE;
    int64_t before = offset_limit;

    *out = (struct timestamp_offset){-1, -1, -1};
    if (log_offline_reason(l) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    for (struct segment *s; e == ERR_NONE && (s = segment_before(l, before)) != NULL;) {
        e = max_of_segment(l, s, offset_limit, out, &why);
        if (is_gone(l, s, e))
            e = ERR_NONE;
        else
            before = s->base_offset;
        segment_unref(s);
    }
    return refuse(l, e, &why);
}

/* ---- sums ---- */

/* The batch's bytes have been held to its CRC, which so stands for them. */
static void add_batch(struct log_sum *sum, const struct record_batch *b)
{
    uint8_t p[20];

    store_be64(p, (uint64_t)b->base_offset);
    store_be32(p + 8, (uint32_t)b->size_bytes);
    store_be32(p + 12, (uint32_t)b->partition_leader_epoch);
    store_be32(p + 16, b->crc);
    if (sum->batches++ == 0) {
        sum->from = b->base_offset;
        sum->first_crc = b->crc;
    }
    sum->to = record_batch_last_offset(b) + 1;
    sum->bytes += b->size_bytes;
    sum->sum = crc32c(sum->sum, p, sizeof p);
}

/* No CRC covers the base offset and the leader epoch. `before` is the batch before it. */
static bool is_out_of_order(const struct record_batch *before, const struct record_batch *b,
                            const struct segment_view *v, int32_t latest_epoch)
{
    return b->base_offset <= record_batch_last_offset(before) ||
           record_batch_last_offset(b) >= v->next_offset ||
           b->partition_leader_epoch < before->partition_leader_epoch ||
           (latest_epoch >= 0 && b->partition_leader_epoch > latest_epoch);
}

/* Goes on in one segment; ERR_NOT_FOUND when the limit or its end is reached. */
static enum err sum_batches(struct log *l, const struct segment_view *v, int64_t from,
                            int64_t limit, int64_t bytes, struct log_sum *sum, struct errmsg *why)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    struct batch_position at;
    struct batch_reader reader;
    struct record_batch b, before = {.base_offset = -1, .partition_leader_epoch = INT32_MIN};
    int32_t latest_epoch = log_latest_epoch(l);
    int slot = log_dir_io_begin(l->dir);
    enum err e = segment_locate(v, from, 0, &at);

    if (e == ERR_NONE)
        batch_reader_init(&reader, v->file, at.position, v->size_bytes, buffer, BATCH_READER_LARGE);
    while (e == ERR_NONE && sum->bytes < bytes) {
        e = batch_reader_next(&reader, true, &b, why);
        if (e != ERR_NONE)
            break;
        if (is_out_of_order(&before, &b, v, latest_epoch))
            e = ERR_CORRUPT;
        else if (record_batch_last_offset(&b) >= limit)
            e = ERR_NOT_FOUND;
        else if (b.base_offset >= from) /* else the log begins inside it */
            add_batch(sum, &b);
        before = b;
    }
    log_dir_io_end(l->dir, slot);
    free(buffer);
    return e;
}

static enum err sum_segment(struct log *l, struct segment *s, int64_t from, int64_t limit,
                            int64_t bytes, struct log_sum *sum, struct errmsg *why)
{
    struct log_sum before = *sum;
    enum err e = ERR_AGAIN;

    for (int i = 0; e == ERR_AGAIN && i < ATTEMPTS_MAX; i++) {
        struct segment_view v;

        *sum = before;
        e = log_view_segment(l, s, &v, why);
        if (e != ERR_NONE)
            continue;
        e = log_check_indexes(l, s, &v, why);
        if (e == ERR_NONE)
            e = sum_batches(l, &v, from, limit, bytes, sum, why);
        segment_view_drop(&v);
        if (e == ERR_CORRUPT)
            e = log_judge(l, s, why);
    }
    return e;
}

/* It needs no check of the indexes, because segment_locate() takes them only as hints. */
static enum err inspect_segment(struct log *l, struct segment *s, int64_t from, int64_t limit,
                                int64_t bytes, struct log_sum *sum, struct errmsg *why)
{
    struct segment_view v;
    enum err e = log_view_segment(l, s, &v, why);

    if (e == ERR_NONE) {
        e = sum_batches(l, &v, from, limit, bytes, sum, why);
        segment_view_drop(&v);
    } else if (e == ERR_NOT_FOUND) {
        e = ERR_IO; /* the file is missing */
    }
    return is_gone(l, s, ERR_AGAIN) ? ERR_AGAIN : e;
}

static enum err sum_segments(struct log *l, bool only_inspects, int64_t from, int64_t limit,
                             int64_t bytes, struct log_sum *out, struct errmsg *why)
{
    enum err e = ERR_NOT_FOUND;

    while (e == ERR_NOT_FOUND && from < limit) {
        struct segment *s = segment_at(l, from);

        if (s == NULL)
            break;
        e = (only_inspects ? inspect_segment : sum_segment)(l, s, from, limit, bytes, out, why);
        mutex_lock(&l->lock);
        from = MAX(s->next_offset, from + 1);
        log_unlock(l);
        segment_unref(s);
    }
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err log_sum(struct log *l, int64_t from, int64_t limit, int64_t bytes, struct log_sum *out)
{
    struct errmsg why = {""};

    *out = (struct log_sum){.batches = 0};
    if (log_offline_reason(l) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    return refuse(l, sum_segments(l, false, from, limit, bytes, out, &why), &why);
}

enum err log_inspect(struct log *l, int64_t from, int64_t limit, int64_t bytes, struct log_sum *out)
{
    struct errmsg why = {""};

    *out = (struct log_sum){.batches = 0};
    if (log_offline_reason(l) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    return sum_segments(l, true, from, limit, bytes, out, &why);
}
