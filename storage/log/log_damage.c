#include "storage/log/log_damage.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/format/batch_patch.h"
#include "storage/format/batch_search.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_stamp.h"

#define SCAN_BYTES (UINT64_C(16) << 20)

bool log_is_damaged(const struct log *l)
{
    return atomic_load(&l->offline) != NULL && atomic_load(&l->is_damaged) &&
           atomic_load(&l->dir->offline) == NULL;
}

bool log_has_damaged_tail(const struct log *l)
{
    return log_is_damaged(l) && l->has_damaged_tail;
}

/* ---- one segment's file ---- */

struct raw_segment {
    struct log *log;
    int64_t base, next_base; /* INT64_MAX: it is the last one */
    bool has_gaps, has_swaps;
    struct batch_reader reader;
};

static enum err open_listed(struct raw_segment *s, const struct folder *f, int64_t offset,
                            unsigned flags, struct errmsg *why)
{
    char name[SEGMENT_NAME_SIZE], path[LOG_PATH_MAX];
    struct file *file;
    int k = 0;

    if (f->segment_count == 0)
        return ERR_NOT_FOUND;
    while (k + 1 < f->segment_count && f->segments[k + 1] <= offset)
        k++;
    s->base = f->segments[k];
    s->next_base = k + 1 < f->segment_count ? f->segments[k + 1] : INT64_MAX;
    s->has_gaps = f->gaps || s->log->dir->marker == MARKER_KAFKA;
    s->has_swaps = f->swaps;
    segment_file_name(s->base, ".log", name);
    log_path(s->log, name, path);

    enum err e = file_open(s->log->env, path, flags, &file, why);

    if (e == ERR_NONE)
        batch_reader_init(&s->reader, file, 0, file_size(file), xmalloc(BATCH_READER_LARGE),
                          BATCH_READER_LARGE);
    return e;
}

/* Opens the segment of this offset, or the first one. ERR_NOT_FOUND: there is none. Once the log
 * is closed, its path may belong to another topic. */
static enum err raw_open(struct log *l, int64_t offset, unsigned flags, struct raw_segment *out,
                         struct errmsg *why)
{
    enum err e = ERR_KAFKA_STORAGE_ERROR;
    struct folder f;

    *out = (struct raw_segment){.log = l};
    errmsg_set(why, "the log is closed");
    log_lock_files(l);
    if (!l->closed && !l->stopping)
        e = folder_read(l->env, log_folder(l).text, &f, why);
    if (e == ERR_NONE) {
        e = open_listed(out, &f, offset, flags, why);
        folder_deinit(&f);
    }
    log_unlock_files(l);
    return e;
}

static void raw_close(struct raw_segment *s)
{
    file_unref(s->reader.file);
    free(s->reader.buffer);
}

/* As batch_reader_next(), but preallocated zeros count as the end of the file. */
static enum err raw_next(struct raw_segment *s, struct record_batch *b, struct errmsg *why)
{
    struct batch_reader *r = &s->reader;
    int slot = log_dir_io_begin(s->log->dir);
    enum err e = batch_reader_next(r, true, b, why);
    bool is_zero = false;

    log_dir_io_end(s->log->dir, slot);
    if (e == ERR_NONE)
        atomic_fetch_add(&s->log->dir->work_bytes, (uint64_t)b->size_bytes);
    if (e == ERR_CORRUPT && file_rest_is_zero(r->file, r->position, r->end, &is_zero) != ERR_NONE)
        e = ERR_IO;
    if (e == ERR_IO)
        errmsg_set(why, "%020lld.log cannot be read", (long long)s->base);
    return is_zero && e != ERR_IO ? ERR_NOT_FOUND : e;
}

/* ---- scanning ---- */

struct log_scan log_scan_begin(const struct log *l)
{
    int64_t point = l->recovery_point;
    struct log_place first =
        l->has_damaged_tail ? (struct log_place){point, 0, point, INT32_MIN} : LOG_PLACE_FIRST;

    return (struct log_scan){.at = first, .previous = first};
}

static int64_t known_end(const struct log *l)
{
    return MAX(log_end_offset(l), l->has_damaged_tail ? l->reached : 0);
}

/* If recovery has failed, the log's end and its last epoch are only lower bounds. */
static bool has_wrong_epoch(struct log *l, const struct record_batch *b)
{
    int32_t latest = l->found_offline ? -1 : log_latest_epoch(l);

    return (latest >= 0 && b->partition_leader_epoch > latest) ||
           log_stamp_epoch(l->stamp, l->reached, b) != b->partition_leader_epoch;
}

static bool has_wrong_offset(const struct raw_segment *s, const struct log_place *at,
                             const struct record_batch *b)
{
    int64_t end = MIN(s->next_base, s->log->found_offline ? INT64_MAX : log_end_offset(s->log));

    return b->base_offset < at->offset || record_batch_last_offset(b) >= end ||
           (b->base_offset > MAX(at->offset, log_touched_offset(s->log)) && !s->has_gaps);
}

static enum err scan_segment_end(const struct raw_segment *s, struct log_scan *scan)
{
    if (s->next_base == INT64_MAX || (scan->at.offset < s->next_base && !s->has_gaps))
        return scan->at.offset < known_end(s->log) ? ERR_CORRUPT : ERR_NONE;
    scan->at = (struct log_place){s->next_base, 0, s->next_base, scan->at.epoch};
    return ERR_AGAIN;
}

/* Above the log's known end, recovery decides where the log ends. */
static enum err scan_batch(struct raw_segment *s, struct log_scan *scan, struct errmsg *why)
{
    const struct log_place at = scan->at;
    const enum err if_invalid = at.offset < known_end(s->log) ? ERR_CORRUPT : ERR_NONE;
    struct record_batch b;
    enum err e = raw_next(s, &b, why);

    scan->doubts_previous =
        e == ERR_NONE && (b.base_offset < at.offset || b.partition_leader_epoch < at.epoch);
    if (e == ERR_NOT_FOUND)
        return scan_segment_end(s, scan);
    if (e != ERR_NONE)
        return e == ERR_CORRUPT ? if_invalid : e;
    if (scan->doubts_previous || has_wrong_offset(s, &at, &b))
        return if_invalid;
    if (has_wrong_epoch(s->log, &b))
        return ERR_CORRUPT;
    scan->read_bytes += (uint64_t)b.size_bytes;
    scan->previous = at;
    scan->at = (struct log_place){s->base, s->reader.position, record_batch_last_offset(&b) + 1,
                                  b.partition_leader_epoch};
    return ERR_AGAIN;
}

/* A replica that is less compacted has batches between the expected offset and this one. */
static int64_t claimed_offset(const struct raw_segment *s, const struct log_place *at)
{
    uint8_t bytes[8];
    size_t size = 0;

    if (file_read(s->reader.file, at->position, bytes, sizeof bytes, &size) != ERR_NONE ||
        size < sizeof bytes)
        return at->offset;

    int64_t offset = (int64_t)load_be64(bytes);

    return offset > at->offset && (s->has_gaps || offset <= log_touched_offset(s->log))
               ? offset
               : at->offset;
}

enum err log_scan_some(struct log *l, struct log_scan *scan, struct errmsg *why)
{
    struct raw_segment s;
    enum err e = raw_open(l, scan->at.segment, FILE_READ_ONLY, &s, why);

    scan->read_bytes = 0;
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    if (scan->at.segment != s.base)
        scan->at = scan->previous = (struct log_place){s.base, 0, s.base, INT32_MIN};
    s.reader.position = scan->at.position;
    e = s.has_swaps ? ERR_NONE : ERR_AGAIN; /* recovery must first finish the cleaner's swap */
    for (uint64_t end = s.reader.position + SCAN_BYTES;
         e == ERR_AGAIN && scan->at.segment == s.base && s.reader.position < end;)
        e = scan_batch(&s, scan, why);
    if (e == ERR_CORRUPT)
        scan->claimed_offset = claimed_offset(&s, &scan->at);
    raw_close(&s);
    return e;
}

/* ---- pieces ---- */

/* Returns the size of the piece. */
static size_t find_piece(struct raw_segment *s, int64_t offset, uint64_t *position,
                         struct errmsg *why)
{
    struct record_batch b;
    size_t size = 0;

    if (MUTANT(482) && log_is_damaged(s->log))
        return 0;
    for (int count = 0; (count < 2 || size < LOG_PIECE_BYTES) && !s->log->stopping;) {
        if (count == 0)
            *position = s->reader.position;

        enum err e = raw_next(s, &b, why);

        if (e == ERR_CORRUPT && count == 0) {
            batch_search_next(&s->reader, s->base);
            continue;
        }
        if (e == ERR_NONE && count == 0 && record_batch_last_offset(&b) < offset)
            continue;
        if (e != ERR_NONE || size + (size_t)b.size_bytes > LOG_PIECE_BYTES_MAX)
            break;
        size += (size_t)b.size_bytes;
        count++;
    }
    return size;
}

enum err log_read_piece(struct log *l, int64_t offset, uint8_t **bytes, size_t *size,
                        struct errmsg *why)
{
    struct raw_segment s;
    uint64_t position = 0;
    enum err e = raw_open(l, offset, FILE_READ_ONLY, &s, why);

    *bytes = NULL;
    *size = 0;
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;

    size_t wanted = find_piece(&s, offset, &position, why);

    if (wanted > 0) {
        *bytes = xmalloc(wanted);
        e = file_read(s.reader.file, position, *bytes, wanted, size);
    }
    raw_close(&s);
    return e;
}

/* RR1: only wrong bytes are written, so a crash cannot tear a valid batch. */
static enum err write_difference(struct file *f, uint64_t position, const uint8_t *own,
                                 const uint8_t *piece, size_t end, struct errmsg *why)
{
    size_t from = 0;

    while (from < end && own[from] == piece[from])
        from++;
    while (end > from && own[end - 1] == piece[end - 1])
        end--;
    if (from == end)
        return ERR_NOT_FOUND;

    enum err e = file_write(f, position + from, piece + from, end - from, why);

    return e == ERR_NONE ? file_sync(f, why) : e;
}

enum err log_patch(struct log *l, const struct log_place *at, const uint8_t *piece, size_t size,
                   struct errmsg *why)
{
    struct raw_segment s;
    enum err e = raw_open(l, at->segment, 0, &s, why);

    CHECK(log_offline_reason(l) != NULL);
    if (e != ERR_NONE)
        return e;

    uint8_t *own = xmalloc(size + 1);

    errmsg_set(why, "%020lld.log cannot be read", (long long)at->segment);
    e = s.base == at->segment ? file_read(s.reader.file, at->position, own, size, &size)
                              : ERR_NOT_FOUND;
    if (e == ERR_NONE)
        e = write_difference(s.reader.file, at->position, own, piece,
                             batch_patch_size(own, piece, size, at->offset, at->epoch), why);
    free(own);
    raw_close(&s);
    return e;
}
