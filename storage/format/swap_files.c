#include "storage/format/swap_files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PATH_SIZE   4096
#define NAME_DIGITS 20

static bool ends_with(const char *name, const char *suffix)
{
    size_t n = strlen(name), m = strlen(suffix);

    return n >= m && strcmp(name + n - m, suffix) == 0;
}

/* The offset with which the name of a segment, an index or a snapshot begins, or -1. */
static int64_t offset_of(const char *name)
{
    int64_t offset = -1;

    if (strnlen(name, NAME_DIGITS + 1) <= NAME_DIGITS || name[NAME_DIGITS] != '.' ||
        !segment_name_offset(name, name + NAME_DIGITS, &offset))
        return -1;
    return offset;
}

bool swap_file_name(const char *name)
{
    return (ends_with(name, SUFFIX_CLEANED) || ends_with(name, SUFFIX_SWAP)) &&
           offset_of(name) >= 0;
}

static const char *join(char out[PATH_SIZE], const char *folder, const char *name)
{
    (void)snprintf(out, PATH_SIZE, "%s/%s", folder, name);
    return out;
}

/* ---- reading ---- */

static void take_name(void *ctx, const struct dir_entry *e)
{
    struct swap_files *s = ctx;

    if (e->is_dir || !swap_file_name(e->name))
        return;
    s->names = xrealloc(s->names, ((size_t)s->name_count + 1) * sizeof *s->names);
    s->names[s->name_count++] = xstrdup(e->name);
    if (ends_with(e->name, SUFFIX_CLEANED))
        s->first_cleaned = MIN(s->first_cleaned, offset_of(e->name));
}

static enum err read_segment(struct env *env, const char *path, struct swap_segment *s,
                             struct errmsg *why)
{
    struct batch_reader reader;
    struct record_batch b;
    struct errmsg what = {""};
    struct file *f;
    enum err e = file_open(env, path, FILE_READ_ONLY, &f, why);

    if (e != ERR_NONE)
        return e;

    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);

    batch_reader_init(&reader, f, 0, file_size(f), buffer, BATCH_READER_LARGE);
    while ((e = batch_reader_next(&reader, true, &b, &what)) == ERR_NONE) {
        int64_t last_offset = record_batch_last_offset(&b);

        if (b.base_offset < s->next_offset || last_offset == INT64_MAX ||
            (s->next_offset > s->base_offset && last_offset - s->base_offset > INT32_MAX)) {
            errmsg_set(&what, "found base offset %lld after offset %lld", (long long)b.base_offset,
                       (long long)s->next_offset - 1);
            e = ERR_CORRUPT;
            break;
        }
        s->next_offset = last_offset + 1;
    }
    free(buffer);
    file_unref(f);
    if (e == ERR_CORRUPT)
        s->damage = what;
    else if (e != ERR_NOT_FOUND)
        errmsg_set(why, "%s: cannot be read", path);
    return e == ERR_CORRUPT || e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err swap_files_read(struct env *env, const char *folder, struct swap_files *out,
                         struct errmsg *why)
{
    *out = (struct swap_files){.first_cleaned = INT64_MAX};

    enum err e = dir_list(env, folder, take_name, out, why);

    out->committed = xcalloc((size_t)out->name_count + 1, sizeof *out->committed);
    for (int i = 0; i < out->name_count && e == ERR_NONE; i++) {
        char path[PATH_SIZE];
        int64_t base;

        if (!segment_name_offset(out->names[i], ".log" SUFFIX_SWAP, &base) ||
            base >= out->first_cleaned)
            continue;

        struct swap_segment *s = &out->committed[out->committed_count++];

        s->base_offset = s->next_offset = base;
        e = read_segment(env, join(path, folder, out->names[i]), s, why);
    }
    if (e != ERR_NONE)
        swap_files_deinit(out);
    return e;
}

void swap_files_deinit(struct swap_files *s)
{
    for (int i = 0; i < s->name_count; i++)
        free(s->names[i]);
    free(s->names);
    free(s->committed);
    *s = (struct swap_files){.first_cleaned = INT64_MAX};
}

static bool is_committed(const struct swap_files *s, int64_t base_offset)
{
    for (int i = 0; i < s->committed_count; i++) {
        if (s->committed[i].base_offset == base_offset)
            return true;
    }
    return false;
}

bool swap_files_replace(const struct swap_files *s, int64_t base_offset)
{
    for (int i = 0; i < s->committed_count; i++) {
        if (base_offset > s->committed[i].base_offset && base_offset < s->committed[i].next_offset)
            return true;
    }
    return is_committed(s, base_offset);
}

/* ---- finishing ---- */

struct finishing {
    struct env *env;
    const char *folder;
    const struct swap_files *files;
    enum err err; /* after the first error nothing more is done */
    struct errmsg *why;
    char **inputs;
    int input_count;
};

static void sync_folder(struct finishing *f)
{
    if (f->err == ERR_NONE)
        f->err = dir_sync(f->env, f->folder, f->why);
}

static void remove_file(struct finishing *f, const char *name)
{
    char path[PATH_SIZE];

    if (f->err == ERR_NONE)
        f->err = disk_unlink(f->env, join(path, f->folder, name), f->why);
}

static void name_without_suffix(const struct finishing *f, const char *name, char out[PATH_SIZE])
{
    (void)snprintf(out, PATH_SIZE, "%s/%.*s", f->folder, (int)(strlen(name) - strlen(SUFFIX_SWAP)),
                   name);
}

static void drop_suffix(struct finishing *f, const char *name)
{
    char from[PATH_SIZE], to[PATH_SIZE];

    name_without_suffix(f, name, to);
    if (f->err == ERR_NONE)
        f->err = disk_rename(f->env, join(from, f->folder, name), to, f->why);
}

/* Kafka drops the suffix of the .log file first. If it is interrupted then, the other two indexes
 * can be rebuilt, but the aborted transactions exist only under this name. */
static bool is_only_txn_index(const struct finishing *f, const char *name)
{
    char path[PATH_SIZE];
    struct errmsg ignored;
    struct file *namesake;

    if (!ends_with(name, ".txnindex" SUFFIX_SWAP) || offset_of(name) >= f->files->first_cleaned)
        return false;
    name_without_suffix(f, name, path);

    enum err e = file_open(f->env, path, FILE_READ_ONLY, &namesake, &ignored);

    if (e == ERR_NONE)
        file_unref(namesake);
    return e == ERR_NOT_FOUND;
}

/* The snapshot at the base of a new segment is still true. The indexes with that base are either
 * about to be replaced, or are the new ones already. */
static void take_input(void *ctx, const struct dir_entry *e)
{
    static const char *const kinds[] = {".log", ".index", ".timeindex", ".txnindex", ".snapshot"};
    struct finishing *f = ctx;
    int64_t base;

    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        if (!segment_name_offset(e->name, kinds[i], &base) || !swap_files_replace(f->files, base) ||
            is_committed(f->files, base))
            continue;
        f->inputs = xrealloc(f->inputs, ((size_t)f->input_count + 1) * sizeof *f->inputs);
        f->inputs[f->input_count++] = xstrdup(e->name);
    }
}

static void remove_inputs(struct finishing *f)
{
    if (f->err == ERR_NONE)
        f->err = dir_list(f->env, f->folder, take_input, f, f->why);
    for (int i = 0; i < f->input_count; i++) {
        remove_file(f, f->inputs[i]);
        free(f->inputs[i]);
    }
    free(f->inputs);
}

static bool is_committed_log(const struct swap_files *s, const char *name)
{
    return ends_with(name, ".log" SUFFIX_SWAP) && is_committed(s, offset_of(name));
}

enum err swap_files_finish(struct env *env, const char *folder, const struct swap_files *s,
                           struct errmsg *why)
{
    struct finishing f = {.env = env, .folder = folder, .files = s, .why = why};

    if (s->name_count == 0)
        return ERR_NONE;
    sync_folder(&f); /* if only the process died, the commit may not be on the disk yet */
    remove_inputs(&f);
    for (int i = 0; i < s->name_count; i++) {
        const char *name = s->names[i];

        if (ends_with(name, SUFFIX_CLEANED) || is_committed_log(s, name))
            continue;
        if (is_committed(s, offset_of(name)) || is_only_txn_index(&f, name))
            drop_suffix(&f, name);
        else
            remove_file(&f, name);
    }
    /* The remaining names decide what the others mean, so they change last. */
    sync_folder(&f);
    for (int i = 0; i < s->name_count; i++) {
        if (ends_with(s->names[i], SUFFIX_CLEANED))
            remove_file(&f, s->names[i]);
        else if (is_committed_log(s, s->names[i]))
            drop_suffix(&f, s->names[i]);
    }
    sync_folder(&f);
    return f.err;
}
