#include "storage/log/log_tail.h"

#include <inttypes.h>

#include "storage/format/batch_search.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_salvage.h"
#include "storage/salvage/salvage_catalog.h"

#define SECTOR_BYTES UINT64_C(512)

/* ---- damage or a torn write ---- */

/* A base offset begins with zeros, which must not pass for the end of a lost sector. */
static bool has_expected_offset(const struct log_tail_break *at)
{
    uint8_t bytes[8];
    size_t size = 0;

    return file_read(at->file, at->position, bytes, sizeof bytes, &size) == ERR_NONE &&
           size == sizeof bytes && (int64_t)load_be64(bytes) == at->offset;
}

/* A disk loses whole sectors, and a segment is only appended to. So a lost sector has zeros from
 * the break, or from its own beginning, to its end. */
static bool has_lost_sector(const struct log_tail_break *at, uint64_t end)
{
    for (uint64_t from = at->position, to; from < end; from = to) {
        bool is_zero = false;

        to = MIN((from / SECTOR_BYTES + 1) * SECTOR_BYTES, file_size(at->file));
        if (to <= at->position + sizeof at->offset && has_expected_offset(at))
            continue;
        if (file_rest_is_zero(at->file, from, to, &is_zero) == ERR_NONE && is_zero)
            return true;
    }
    return false;
}

bool log_tail_is_damage(const struct log_tail_break *at, uint8_t *buffer)
{
    struct batch_reader reader;
    struct record_batch b;
    struct errmsg ignored;

    batch_reader_init(&reader, at->file, at->position, file_size(at->file), buffer,
                      BATCH_READER_LARGE);
    batch_search_next(&reader, at->base_offset);

    const uint64_t next = reader.position;

    /* A lost sector may also have taken only the base offset of that next batch. */
    if (batch_reader_next(&reader, false, &b, &ignored) == ERR_NONE)
        return b.base_offset >= at->offset && !has_lost_sector(at, next);
    /* It is the last batch of its segment. If that is incomplete, the file has lost its end. */
    reader.position = at->position;
    return at->has_next_segment && batch_reader_next(&reader, false, &b, &ignored) == ERR_NONE &&
           !has_lost_sector(at, reader.position);
}

/* ---- salvaging ---- */

struct tail_entry {
    struct log *log;
    struct salvage_entry entry;
    char path[LOG_PATH_MAX]; /* of its directory */
    uint8_t *buffer;
};

/* The end must come from valid batches, because a wrong length would hide those after it. */
static void measure(struct tail_entry *x, struct file *f, int64_t base_offset)
{
    struct salvage_manifest *m = &x->entry.manifest;
    struct batch_reader reader;
    struct record_batch b;
    struct errmsg ignored;

    x->entry.size_bytes += file_size(f);
    m->segment_bytes += (int64_t)file_size(f);
    batch_reader_init(&reader, f, 0, file_size(f), x->buffer, BATCH_READER_LARGE);
    while (reader.position < reader.end) {
        if (batch_reader_next(&reader, true, &b, &ignored) != ERR_NONE) {
            batch_search_next(&reader, base_offset);
        } else if ((uint64_t)b.base_offset - (uint64_t)base_offset <= INT32_MAX) {
            m->end_offset = MAX(m->end_offset, record_batch_last_offset(&b) + 1);
            m->last_epoch = MAX(b.partition_leader_epoch, -1);
        }
    }
}

/* Gives a file of the log a second name in the entry, or else copies it there. */
static enum err add_file(struct tail_entry *x, const char *name, int64_t base_offset,
                         struct errmsg *why)
{
    char from[LOG_PATH_MAX], own_name[SEGMENT_NAME_SIZE];
    struct text to = {.ptr = NULL};
    struct file *f;

    log_path(x->log, name, from);

    enum err e = file_open(x->log->env, from, 0, &f, why);

    if (e != ERR_NONE)
        return e;
    segment_file_name(base_offset, ".log", own_name);
    text_add(&to, "%s/%s", x->path, own_name);
    if (disk_link(x->log->env, from, to.ptr, why) == ERR_NONE) {
        e = file_sync(f, why);
    } else {
        struct file *copy = NULL;

        e = log_write_copy(x->log, f, 0, file_size(f), to.ptr, &copy, why);
        if (copy != NULL)
            file_unref(copy);
    }
    if (e == ERR_NONE)
        measure(x, f, base_offset);
    text_deinit(&to);
    file_unref(f);
    return e;
}

static enum err build(struct tail_entry *x, const struct log_tail_rest *rest, struct errmsg *why)
{
    enum err e = disk_mkdir(x->log->env, x->path, why);

    /* If the next segment begins at the break, the bytes before it hold no record. */
    if (e == ERR_NONE && rest->cut_file != NULL &&
        (rest->segment_count == 0 || rest->offset < rest->segments[0]))
        e = add_file(x, rest->cut_file, rest->offset, why);
    for (int k = 0; e == ERR_NONE && k < rest->segment_count; k++) {
        char name[SEGMENT_NAME_SIZE];

        segment_file_name(rest->segments[k], ".log", name);
        e = add_file(x, name, rest->segments[k], why);
    }
    return e;
}

enum err log_tail_salvage(struct log *l, const struct log_tail *tail,
                          const struct log_tail_rest *rest, uint8_t *buffer, struct errmsg *why)
{
    struct log_dir *d = l->dir;
    struct tail_entry x = {
        .log = l,
        .entry = {.dir_index = d->index, .manifest = log_salvage_manifest(l, tail->cause)}};
    struct salvage_manifest *m = &x.entry.manifest;
    char folder[288];

    x.buffer = buffer;
    m->start_offset = MAX(rest->offset, rest->start_offset);
    m->end_offset = tail->end_offset;
    log_name(l, folder);
    log_dir_name_aside(d, folder, "-delete", x.entry.name);
    (void)log_dir_path(d, x.entry.name, x.path);

    enum err e = build(&x, rest, why);

    if (e == ERR_NONE)
        e = log_salvage_publish(l, &x.entry, x.path, why);
    if (e != ERR_NONE)
        d->calls->remove_later(d->manager, x.path, 0);
    if (e == ERR_NONE)
        e = log_dir_sync_names(d, atomic_fetch_add(&d->names_changed, 1) + 1, why);
    if (e == ERR_NONE) {
        log_warn(l->logger, "storage",
                 "%s: the intact records among offsets %" PRId64 " to %" PRId64
                 " are kept as salvage entry %s in %s; see `fluxmq salvage list`",
                 folder, m->start_offset, m->end_offset - 1, x.entry.id, x.entry.name);
    } else if (e == ERR_NO_SPACE) { /* the exception of SV1 */
        salvage_catalog_count_eviction(d->shared->salvage);
        log_error(l->logger, "storage",
                  "%s: %s has no space for a salvage entry of offsets %" PRId64 " to %" PRId64
                  ", so they are only in the partition's " LOG_CUT_SUFFIX " files. Copy those now",
                  folder, d->path, m->start_offset, m->end_offset - 1);
    }
    return e == ERR_NO_SPACE ? ERR_NONE : e;
}
