#include "storage/dir/log_copy.h"

#include <stdio.h>
#include <stdlib.h>

#include "storage/format/swap_files.h"

#define BUFFER_BYTES ((uint64_t)256 << 10)
/* What a file counts as at least, so that one call does not sync thousands. */
#define FILE_COST_BYTES ((uint64_t)256 << 10)

/* A segment at the beginning of a pass. */
struct extent {
    struct segment *segment;
    uint64_t size_bytes;
    int64_t next_offset;
};

struct copied_file {
    char *name;
    struct extent of; /* the segment, with a reference, that it belongs to; or none */
    uint64_t size_bytes, copied_bytes;
    int64_t modified_ms;
    bool has_records, is_volatile, exists;
};

static void free_files(struct copied_file *v, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free(v[i].name);
        if (v[i].of.segment != NULL)
            segment_unref(v[i].of.segment);
    }
    free(v);
}

void log_copy_deinit(struct log_copy *c)
{
    free_files(c->files, c->count);
    c->files = NULL;
    c->count = c->next = 0;
}

static void target_path(const struct log_copy *c, const char *name, char out[LOG_PATH_MAX])
{
    CHECK(snprintf(out, LOG_PATH_MAX, "%s/%s", c->path, name) < LOG_PATH_MAX);
}

/* ---- the comparison ---- */

struct listing {
    struct extent *extents;
    int extent_count, at, found_count;
    bool is_last;
    struct copied_file *files;
    size_t count;
};

static bool is_temporary(const char *name)
{
    const char *suffix = strrchr(name, '.');

    return swap_file_name(name) || (suffix != NULL && strcmp(suffix, ".tmp") == 0);
}

static bool is_segment_file(const char *name, int64_t *base_offset)
{
    static const char *const suffixes[] = {".log", ".index", ".timeindex", ".txnindex",
                                           ".snapshot"};

    for (size_t k = 0; k < ARRAY_COUNT(suffixes); k++)
        if (segment_name_offset(name, suffixes[k], base_offset))
            return true;
    return false;
}

/* Names come sorted. */
static void find_segment(struct listing *x, const char *name, int64_t base, struct copied_file *f)
{
    while (x->at < x->extent_count && x->extents[x->at].segment->base_offset < base)
        x->at++;
    f->is_volatile = true;
    if (x->at == x->extent_count || x->extents[x->at].segment->base_offset != base)
        return;
    f->of = x->extents[x->at];
    f->has_records = segment_name_offset(name, ".log", &base);
    /* The first snapshot is no mere hint (S5), so its time of change is not trusted. */
    f->is_volatile =
        !f->has_records && (x->at == x->extent_count - 1 ||
                            (x->at == 0 && segment_name_offset(name, ".snapshot", &base)));
    if (f->has_records) {
        x->found_count += f->size_bytes >= f->of.size_bytes;
        f->size_bytes = f->of.size_bytes;
    }
}

static void list_file(void *ctx, const struct dir_entry *e)
{
    struct listing *x = ctx;
    struct copied_file f = {.size_bytes = e->size_bytes, .modified_ms = e->modified_unix_ms};
    int64_t base;

    if (e->is_dir || is_temporary(e->name))
        return;
    if (is_segment_file(e->name, &base))
        find_segment(x, e->name, base, &f);
    else
        f.is_volatile = strncmp(e->name, "fluxmq-", strlen("fluxmq-")) == 0 ||
                        strcmp(e->name, "leader-epoch-checkpoint") == 0;
    if (f.is_volatile && !x->is_last)
        return;
    if (f.of.segment != NULL)
        (void)segment_ref(f.of.segment);
    f.name = xstrdup(e->name);
    if ((x->count & (x->count - 1)) == 0)
        x->files = xrealloc(x->files, MAX(2 * x->count, (size_t)1) * sizeof *x->files);
    x->files[x->count++] = f;
}

static enum err list_files(struct log *l, struct listing *x, struct errmsg *why)
{
    mutex_lock(&l->lock);
    x->extent_count = l->segment_count;
    x->extents = xcalloc((size_t)l->segment_count + 1, sizeof *x->extents);
    for (int i = 0; i < l->segment_count; i++)
        x->extents[i] = (struct extent){l->segments[i], l->segments[i]->size_bytes,
                                        l->segments[i]->next_offset};
    log_unlock(l);

    enum err e = dir_list(l->env, log_folder(l).text, list_file, x, why);

    free(x->extents);
    if (e != ERR_NONE || x->found_count == x->extent_count)
        return e;
    errmsg_set(why, "a segment in %s is missing or too short", log_folder(l).text);
    return ERR_CORRUPT;
}

static bool is_still_valid(const struct copied_file *old, const struct copied_file *now)
{
    if (old->is_volatile || now->is_volatile || old->of.segment != now->of.segment)
        return false;
    return now->has_records ||
           (old->size_bytes == now->size_bytes && old->modified_ms == now->modified_ms &&
            old->of.size_bytes == now->of.size_bytes);
}

static int by_name(const void *name, const void *file)
{
    return strcmp(name, ((const struct copied_file *)file)->name);
}

static enum err keep_or_remove(const struct log_copy *c, const struct copied_file *old,
                               struct listing *x, struct errmsg *why)
{
    struct copied_file *now =
        x->count > 0 ? bsearch(old->name, x->files, x->count, sizeof *x->files, by_name) : NULL;
    char path[LOG_PATH_MAX];

    if (!old->exists)
        return ERR_NONE;
    if (now != NULL && is_still_valid(old, now)) {
        now->copied_bytes = old->copied_bytes;
        now->exists = true;
        return ERR_NONE;
    }
    target_path(c, old->name, path);
    return disk_unlink(c->log->env, path, why);
}

enum err log_copy_begin_pass(struct log_copy *c, bool is_last, struct errmsg *why)
{
    struct listing x = {.is_last = is_last};
    enum err e = list_files(c->log, &x, why);

    for (size_t i = 0; e == ERR_NONE && i < c->count; i++)
        e = keep_or_remove(c, &c->files[i], &x, why);
    if (e != ERR_NONE) {
        free_files(x.files, x.count);
        return e;
    }
    log_copy_deinit(c);
    c->files = x.files;
    c->count = x.count;
    c->is_last_pass = is_last;
    c->left_bytes = 0;
    c->changed_count = 0;
    for (size_t i = 0; i < c->count; i++) {
        const struct copied_file *f = &c->files[i];

        c->left_bytes += f->size_bytes - f->copied_bytes;
        c->changed_count += !f->is_volatile && (!f->exists || f->copied_bytes < f->size_bytes);
    }
    return ERR_NONE;
}

/* ---- copying ---- */

/* ERR_NOT_FOUND: the file has become shorter. */
static enum err read_source(struct log *l, const struct copied_file *f, struct file *from,
                            uint8_t *buffer, size_t size, struct errmsg *why)
{
    size_t got = 0;
    int slot = log_dir_io_begin(l->dir);
    enum err e = file_read(from, f->copied_bytes, buffer, size, &got);

    log_dir_io_end(l->dir, slot);
    atomic_fetch_add(&l->dir->work_bytes, got);
    if (e == ERR_NONE && got == size)
        return ERR_NONE;
    errmsg_set(why, "%s/%s cannot be read", log_folder(l).text, f->name);
    return e == ERR_NONE ? ERR_NOT_FOUND : e;
}

/* Appends may have taken the space that the move found at the beginning of its step (SP1). */
static enum err write_target(struct log_copy *c, const struct copied_file *f, struct file *to,
                             const uint8_t *buffer, size_t size, struct errmsg *why)
{
    struct space_claim claim = {.budget = NULL};
    enum err e = f->has_records ? log_space_claim_for_move(c->target, f->copied_bytes,
                                                           f->copied_bytes + size, &claim, why)
                                : ERR_NONE;

    if (e != ERR_NONE)
        return e;
    e = file_write(to, f->copied_bytes, buffer, size, why);
    log_space_end_claim(&claim);
    return e;
}

static enum err transfer(struct log_copy *c, struct copied_file *f, struct file *from,
                         struct file *to, uint64_t bytes, struct errmsg *why)
{
    uint8_t *buffer = xmalloc((size_t)MIN(bytes + 1, BUFFER_BYTES));
    uint64_t end = f->copied_bytes + bytes;
    enum err e = ERR_NONE;

    while (e == ERR_NONE && f->copied_bytes < end) {
        size_t size = (size_t)MIN(end - f->copied_bytes, BUFFER_BYTES);

        e = read_source(c->log, f, from, buffer, size, why);
        if (e == ERR_NONE)
            e = write_target(c, f, to, buffer, size, why);
        f->copied_bytes += size;
    }
    free(buffer);
    if (e != ERR_NONE)
        return e;

    int slot = log_dir_io_begin(c->target);

    e = file_sync(to, why);
    log_dir_io_end(c->target, slot);
    log_dir_note_progress(c->target);
    atomic_fetch_add(&c->target->work_bytes, bytes);
    c->written_bytes += bytes;
    c->left_bytes -= bytes;
    return e;
}

static enum err copy_part(struct log_copy *c, struct copied_file *f, uint64_t bytes,
                          struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct file *from, *to;

    log_path(c->log, f->name, path);

    enum err e = file_open(c->log->env, path, FILE_READ_ONLY, &from, why);

    if (e != ERR_NONE)
        return e;
    target_path(c, f->name, path);
    e = file_open(c->log->env, path, f->exists ? 0 : FILE_CREATE | FILE_TRUNCATE, &to, why);
    if (e == ERR_NONE) {
        f->exists = true;
        e = transfer(c, f, from, to, bytes, why);
        file_unref(to);
    } else if (e == ERR_NOT_FOUND) { /* the copy was removed by hand */
        e = ERR_IO;
    }
    file_unref(from);
    return e;
}

enum err log_copy_some(struct log_copy *c, uint64_t bytes, struct errmsg *why)
{
    while (c->next < c->count) {
        struct copied_file *f = &c->files[c->next];
        uint64_t part = MIN(bytes, f->size_bytes - f->copied_bytes);

        if (f->exists && f->copied_bytes == f->size_bytes) {
            c->next++;
            continue;
        }
        if (bytes == 0)
            break;

        enum err e = copy_part(c, f, part, why);

        if (e == ERR_NOT_FOUND && !c->is_last_pass) { /* the next pass sees what became of it */
            f->is_volatile = true;
            c->next++;
        } else if (e != ERR_NONE) {
            return e;
        }
        bytes -= MIN(bytes, MAX(part, FILE_COST_BYTES));
    }
    return ERR_NONE;
}

void log_copy_progress(const struct log_copy *c, int64_t *size_bytes, int64_t *end_offset)
{
    *size_bytes = 0;
    *end_offset = log_start_offset(c->log);
    for (size_t i = 0; i < c->count; i++) {
        const struct copied_file *f = &c->files[i];

        if (!f->has_records || f->copied_bytes == 0)
            continue;

        int64_t base = f->of.segment->base_offset;
        double share = (double)f->copied_bytes / (double)f->size_bytes;

        *size_bytes += (int64_t)f->copied_bytes;
        *end_offset = base + (int64_t)(share * (double)(f->of.next_offset - base));
    }
}
