#include "storage/cleaner/segment_scan.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"

void segment_scan_init(struct segment_scan *s, struct log *l, size_t buffer_size)
{
    *s =
        (struct segment_scan){.log = l, .buffer = xmalloc(buffer_size), .buffer_size = buffer_size};
}

void segment_scan_deinit(struct segment_scan *s)
{
    free(s->buffer);
}

void segment_scan_restart(struct segment_scan *s)
{
    s->position = 0;
}

enum err segment_scan_begin(struct segment_scan *s, struct segment *segment, uint64_t bytes,
                            struct errmsg *why)
{
    enum err e = log_view_segment(s->log, segment, &s->view, why);

    if (e != ERR_NONE)
        return e;
    if (s->position == 0)
        s->next_offset = s->view.base_offset;
    s->slice_end = MIN(s->position + MAX(bytes, (uint64_t)1), s->view.size_bytes);
    e = log_check_indexes(s->log, segment, &s->view, why);
    if (e == ERR_NONE && !MUTANT(83))
        e = log_check(s->log, segment, &s->view, s->position, s->slice_end, why);
    if (e != ERR_NONE) {
        segment_view_drop(&s->view);
        return e;
    }
    batch_reader_init(&s->reader, s->view.file, s->position, s->view.size_bytes, s->buffer,
                      s->buffer_size);
    return ERR_NONE;
}

void segment_scan_end(struct segment_scan *s)
{
    segment_view_drop(&s->view);
    free(s->large);
    s->large = NULL;
}

/* The reader has checked the CRC piece by piece, so the size is not a damaged one. */
static enum err read_large(struct segment_scan *s, struct record_batch *b, struct errmsg *why)
{
    size_t size = (size_t)b->size_bytes, n = 0;

    free(s->large);
    s->large = xmalloc(size);
    b->ptr = s->large;

    enum err e = file_read(s->view.file, s->position, s->large, size, &n);

    if (e != ERR_NONE || MUTANT(83) || (n == size && record_batch_crc_ok(b)))
        return e;
    errmsg_set(why, "position %llu: CRC mismatch", (unsigned long long)s->position);
    return ERR_CORRUPT;
}

static enum err read_batch(struct segment_scan *s, struct record_batch *b, struct errmsg *why)
{
    int slot = batch_reader_has_next_buffered(&s->reader) ? -1 : log_dir_io_begin(s->log->dir);
    enum err e = batch_reader_next(&s->reader, !MUTANT(83), b, why);

    if (e == ERR_NONE && b->ptr == NULL)
        e = read_large(s, b, why);
    log_dir_io_end(s->log->dir, slot);
    if (e != ERR_NONE)
        return e;

    /* The base offset lies outside the CRC. */
    int64_t last_offset = record_batch_last_offset(b);
    bool is_last = s->reader.position == s->view.size_bytes;

    if (b->base_offset >= s->next_offset && last_offset < s->view.next_offset &&
        is_last == (last_offset + 1 == s->view.next_offset))
        return ERR_NONE;
    errmsg_set(why, "position %llu: found base offset %lld, which contradicts its neighbours",
               (unsigned long long)s->position, (long long)b->base_offset);
    return ERR_CORRUPT;
}

enum err segment_scan_next(struct segment_scan *s, struct record_batch *out, struct errmsg *why)
{
    struct errmsg what;

    if (s->position >= s->slice_end)
        return ERR_NOT_FOUND;

    enum err e = read_batch(s, out, &what);

    if (e != ERR_NONE) {
        errmsg_set(why, "%020lld.log: %s", (long long)s->view.base_offset,
                   e == ERR_CORRUPT ? what.text : "cannot be read");
        return e == ERR_CORRUPT ? e : ERR_IO;
    }
    s->position = s->reader.position;
    s->next_offset = record_batch_last_offset(out) + 1;
    return ERR_NONE;
}
