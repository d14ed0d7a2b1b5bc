/* storage/salvage/salvage_reader.c -- see salvage_reader.h. */
#include "storage/salvage/salvage_reader.h"

#include <inttypes.h>
#include <stdlib.h>

#include "storage/format/batch_search.h"
#include "storage/format/checkpoint.h"
#include "storage/format/partition_files.h"

/* A page ends after it has passed this many bytes, even if it is still empty. */
#define SCAN_BYTES_MAX (UINT64_C(32) << 20)

struct open_segment {
    char name[SEGMENT_NAME_SIZE];
    int64_t base_offset;
    bool is_begun; /* the file of SV5 */
    struct batch_reader reader;
};

static enum err segment_open(struct env *env, const char *folder, struct salvage_cursor at,
                             bool is_begun, struct open_segment *out, struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    struct file *f;

    out->base_offset = at.segment;
    out->is_begun = is_begun;
    segment_file_name(at.segment, is_begun ? SALVAGE_BEGUN_SUFFIX : ".log", out->name);
    text_add(&path, "%s/%s", folder, out->name);

    enum err e = file_open(env, path.ptr, FILE_READ_ONLY, &f, why);

    text_deinit(&path);
    if (e == ERR_NONE)
        batch_reader_init(&out->reader, f, (uint64_t)at.position, file_size(f),
                          xmalloc(BATCH_READER_LARGE), BATCH_READER_LARGE);
    return e;
}

static void segment_close(struct open_segment *s)
{
    file_unref(s->reader.file);
    free(s->reader.buffer);
}

/* As batch_reader_next(), but preallocated zeros count as the end of the file. */
static enum err next_batch(struct batch_reader *r, bool check_crc, struct record_batch *out,
                           struct errmsg *why)
{
    enum err e = batch_reader_next(r, check_crc, out, why);
    bool is_zero = false;

    if (e == ERR_CORRUPT && file_rest_is_zero(r->file, r->position, r->end, &is_zero) != ERR_NONE)
        return ERR_IO;
    return is_zero ? ERR_NOT_FOUND : e;
}

/* A linked file also holds the batches that stayed in the log, and those lie below its name. If a
 * crash interrupted the truncation, the log may have appended to the same file since. */
static bool belongs(const struct salvage_manifest *m, const struct open_segment *s,
                    const struct record_batch *b)
{
    if (s->is_begun)
        return true;
    return record_batch_last_offset(b) >= MAX(s->base_offset, m->start_offset) &&
           (m->end_offset < 0 || b->base_offset < m->end_offset) &&
           (m->cause_epoch < 0 || b->partition_leader_epoch < m->cause_epoch);
}

static void skip_damage(struct open_segment *s, const char *what, struct errmsg *out)
{
    uint64_t position = s->reader.position;

    batch_search_next(&s->reader, s->base_offset);
    errmsg_set(out, "%s: %s; %" PRIu64 " bytes were skipped", s->name, what,
               s->reader.position - position);
}

/* Finds the next run of batches, and returns where it begins. It sets the size of the page. */
static uint64_t find_run(const struct salvage_manifest *m, struct open_segment *s, size_t max_bytes,
                         struct salvage_page *page)
{
    struct batch_reader *r = &s->reader;
    uint64_t begin = r->position, scan_end = r->position + SCAN_BYTES_MAX;

    while (r->position < scan_end) {
        struct errmsg what = {"cannot be read"};
        struct record_batch b;
        enum err e = next_batch(r, true, &b, &what);

        if (e == ERR_NOT_FOUND)
            r->position = r->end;
        else if (e != ERR_NONE)
            skip_damage(s, what.text, &page->damage);
        if (e != ERR_NONE)
            break;
        if (page->size > 0 && (!belongs(m, s, &b) || r->position - begin > max_bytes)) {
            r->position = begin + page->size;
            break;
        }
        if (belongs(m, s, &b))
            page->size += (size_t)b.size_bytes;
        else
            begin = r->position;
    }
    return begin;
}

static enum err read_run(const struct salvage_manifest *m, struct open_segment *s, size_t max_bytes,
                         struct salvage_page *page, struct errmsg *why)
{
    uint64_t begin = find_run(m, s, max_bytes, page);
    size_t size = 0;

    if (page->size == 0)
        return ERR_NONE;
    page->batches = xmalloc(page->size);
    if (file_read(s->reader.file, begin, page->batches, page->size, &size) == ERR_NONE &&
        size == page->size)
        return ERR_NONE;
    free(page->batches);
    *page = (struct salvage_page){.batches = NULL};
    errmsg_set(why, "%s cannot be read at position %" PRIu64, s->name, begin);
    return ERR_IO;
}

/* An entry with that file begins above offset 0, so a cursor can call the file segment 0. */
static enum err read_begun(struct env *env, const char *path, const struct salvage_manifest *m,
                           int64_t position, int64_t first_segment, size_t max_bytes,
                           struct salvage_page *out, struct errmsg *why)
{
    struct open_segment s;
    enum err e =
        segment_open(env, path, (struct salvage_cursor){m->start_offset, position}, true, &s, why);

    if (e != ERR_NONE)
        return e;
    e = read_run(m, &s, max_bytes, out, why);
    if (s.reader.position < s.reader.end)
        out->next.position = (int64_t)s.reader.position;
    else
        out->next.segment = first_segment;
    segment_close(&s);
    return e;
}

static enum err read_page(struct env *env, const char *path, const struct salvage_manifest *m,
                          const struct folder *f, struct salvage_cursor at, size_t max_bytes,
                          struct salvage_page *out, struct errmsg *why)
{
    struct open_segment s;
    /* A truncation names no file below its start, unless it was interrupted. */
    int64_t lowest = m->cause_epoch >= 0 ? m->start_offset : 0;
    int i = 0;

    while (i < f->segment_count &&
           (f->segments[i] < MAX(at.segment, lowest) ||
            (i + 1 < f->segment_count && f->segments[i + 1] <= m->start_offset)))
        i++;
    if (at.segment == 0 && lowest > 0 && i < f->segment_count) {
        enum err e = read_begun(env, path, m, at.position, f->segments[i], max_bytes, out, why);

        if (e != ERR_NOT_FOUND)
            return e;
    }
    if (at.segment > 0 || at.position > 0) {
        if (i == f->segment_count || f->segments[i] != at.segment) {
            errmsg_set(why, "%s has no segment %" PRId64 " any more", path, at.segment);
            return ERR_NOT_FOUND;
        }
    }
    out->is_last = i == f->segment_count;
    if (out->is_last)
        return ERR_NONE;
    at.segment = f->segments[i];

    enum err e = segment_open(env, path, at, false, &s, why);

    if (e != ERR_NONE)
        return e;
    e = read_run(m, &s, max_bytes, out, why);
    if (s.reader.position >= s.reader.end && i + 1 < f->segment_count) {
        out->next = (struct salvage_cursor){f->segments[i + 1], 0};
    } else {
        out->next = (struct salvage_cursor){at.segment, (int64_t)s.reader.position};
        out->is_last = s.reader.position >= s.reader.end;
    }
    segment_close(&s);
    return e;
}

/* A segment that is gone, or that ends early between two batches, shows only in the size. */
static void check_size(struct env *env, const char *path, const struct salvage_manifest *m,
                       struct errmsg *damage)
{
    struct salvage_entry now;

    if (salvage_describe(env, path, &now, damage) == ERR_NONE &&
        now.size_bytes < (uint64_t)m->segment_bytes)
        errmsg_set(damage, "its segments have only %" PRIu64 " of their %" PRId64 " bytes",
                   now.size_bytes, m->segment_bytes);
}

enum err salvage_read(struct env *env, const char *path, const struct salvage_manifest *m,
                      struct salvage_cursor at, size_t max_bytes, struct salvage_page *out,
                      struct errmsg *why)
{
    struct folder f;

    *out = (struct salvage_page){.batches = NULL};
    if (at.segment < 0 || at.position < 0) {
        errmsg_set(why, "the cursor is negative");
        return ERR_INVALID_REQUEST;
    }

    enum err e = folder_read(env, path, &f, why);

    if (e != ERR_NONE)
        return e;
    e = read_page(env, path, m, &f, at, max_bytes, out, why);
    if (e == ERR_NONE && out->is_last && m->segment_bytes > 0)
        check_size(env, path, m, &out->damage);
    folder_deinit(&f);
    return e;
}

enum err salvage_find_end(struct env *env, const char *path, struct salvage_manifest *m,
                          struct errmsg *why)
{
    int64_t end_offset = m->start_offset;
    int32_t last_epoch = -1;
    bool is_damaged = false;
    struct folder f;
    enum err e = folder_read(env, path, &f, why);

    for (int i = f.segment_count - 1; e == ERR_NONE && i >= 0 && end_offset == m->start_offset;
         i--) {
        struct open_segment s;
        struct record_batch b;

        e = segment_open(env, path, (struct salvage_cursor){f.segments[i], 0}, false, &s, why);
        if (e != ERR_NONE)
            break;
        while ((e = next_batch(&s.reader, false, &b, why)) == ERR_NONE) {
            end_offset = MAX(end_offset, MIN(record_batch_last_offset(&b), INT64_MAX - 1) + 1);
            last_epoch = b.partition_leader_epoch;
        }
        is_damaged = is_damaged || e == ERR_CORRUPT;
        e = e == ERR_NOT_FOUND || e == ERR_CORRUPT ? ERR_NONE : e;
        segment_close(&s);
    }
    folder_deinit(&f);
    if (e == ERR_NONE && is_damaged) {
        m->last_epoch = MAX(m->last_epoch, last_epoch);
    } else if (e == ERR_NONE) {
        m->end_offset = end_offset;
        m->last_epoch = last_epoch;
    }
    return e == ERR_CORRUPT ? ERR_NONE : e;
}
