#include "storage/journal/journal_replay.h"

#include <stdlib.h>

#include "protocol/base/descriptors.h"
#include "protocol/base/dir_scan.h"
#include "protocol/base/mutant.h"
#include "storage/format/checkpoint.h"
#include "storage/format/segment.h"
#include "storage/format/storage_life.h"

#define AT_BATCH_CRC 17

/* A lost sector reads as zeros, so a crash leaves no other difference. */
static enum err has_foreign_bytes(struct file *f, const struct journal_entry *run, uint8_t *buffer,
                                  bool *out)
{
    *out = false;
    for (size_t at = 0; at < run->size && !*out; at += BATCH_READER_LARGE) {
        size_t size = MIN(run->size - at, BATCH_READER_LARGE);
        enum err e = file_read(f, run->position + at, buffer, size, &size);

        if (e != ERR_NONE)
            return e;
        for (size_t i = 0; i < size; i++)
            *out |= buffer[i] != 0 && buffer[i] != run->batches[at + i];
    }
    return ERR_NONE;
}

/* Foreign bytes are either damage, which the run repairs, or batches that another program has
 * written since. Only a walk from the front tells where the segment's batches begin. */
static enum err check_batches(struct file *f, const struct journal_entry *run, uint8_t *buffer,
                              struct errmsg *why)
{
    uint64_t end = (uint64_t)run->position + run->size;
    struct batch_reader r;
    struct record_batch b;

    batch_reader_init(&r, f, 0, file_size(f), buffer, BATCH_READER_LARGE);
    while (r.position < end) {
        uint64_t at = r.position;
        enum err e = batch_reader_next(&r, true, &b, why);

        if (e != ERR_NONE)
            return e == ERR_IO ? e : ERR_NONE;
        if (r.position > run->position &&
            (at < run->position || r.position > end ||
             b.crc != load_be32(run->batches + (at - run->position) + AT_BATCH_CRC)))
            return ERR_CORRUPT;
    }
    return ERR_NONE;
}

/* The bytes are written even if they are equal, because the page cache may hold them as clean
 * although the disk lacks them (S3). */
static enum err write_run(struct file *f, const char *path, const struct journal_entry *run,
                          struct errmsg *why)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    bool is_foreign = false;
    enum err e =
        file_size(f) < run->position ? ERR_CORRUPT : has_foreign_bytes(f, run, buffer, &is_foreign);

    if (e == ERR_NONE && is_foreign)
        e = check_batches(f, run, buffer, why);
    free(buffer);
    if (e == ERR_NONE)
        return file_write(f, run->position, run->batches, run->size, why);
    errmsg_set(why, "%s %s position %u, where the journal has the records below offset %lld", path,
               e != ERR_CORRUPT ? "cannot be read at"
               : is_foreign     ? "has other batches at"
                                : "ends before",
               run->position, (long long)run->end_offset);
    return e;
}

static enum err replay_run(const struct journal_target *t, const struct journal_entry *run,
                           struct errmsg *why)
{
    char name[SEGMENT_NAME_SIZE];
    struct text path = {.ptr = NULL};
    struct file *f;

    segment_file_name(run->segment_base, ".log", name);
    text_add(&path, "%s/%s", t->path, name);

    enum err e = file_open(t->env, path.ptr, 0, &f, why);

    if (e == ERR_NONE) {
        e = write_run(f, path.ptr, run, why);
        if (e == ERR_NONE && t->syncs)
            e = file_sync(f, why);
        file_unref(f);
    }
    text_deinit(&path);
    return e == ERR_NOT_FOUND ? ERR_CORRUPT : e;
}

enum err journal_replay(const struct journal_target *t, const struct journal_runs *runs,
                        int64_t *end_offset, struct errmsg *why)
{
    int64_t first_base = t->folder->segment_count > 0 ? t->folder->segments[0] : 0;
    struct journal_entry run;

    for (size_t at = 0; journal_runs_next(runs, &at, &run);) {
        /* Retention deletes segments without releasing their runs. */
        if (run.is_release || !uuid_eq(&run.topic_id, &t->topic_id) ||
            run.segment_base < first_base)
            continue;

        enum err e = run.end_offset > t->synced_offset ? replay_run(t, &run, why) : ERR_NONE;

        if (e != ERR_NONE)
            return e;
        *end_offset = MAX(*end_offset, run.end_offset);
    }
    return ERR_NONE;
}

/* ---- saved runs ---- */

enum err journal_save(struct env *env, const char *dir, const struct journal_runs *runs,
                      struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    struct journal_entry first;
    size_t at = 0;

    CHECK(journal_runs_next(runs, &at, &first));
    text_add(&path, "%s/%.*s-%d/" FILE_SAVED_RUNS, dir, first.topic.len, first.topic.ptr,
             first.partition);

    enum err e = file_replace(env, path.ptr, runs->bytes, runs->size, why);

    text_deinit(&path);
    return e;
}

enum err journal_load_saved(struct env *env, const char *path, struct journal_runs *out,
                            struct errmsg *why)
{
    struct text file = {.ptr = NULL};
    struct journal_frame frame;

    *out = (struct journal_runs){.bytes = NULL};
    text_add(&file, "%s/" FILE_SAVED_RUNS, path);

    enum err e = file_slurp(env, file.ptr, JOURNAL_EXTENTS_BYTES_MAX, &out->bytes, &out->size, why);

    if (e == ERR_NONE &&
        (!journal_frame_decode(out->bytes, out->size, 0, &frame) || frame.size != out->size)) {
        errmsg_set(why, "%s is damaged", file.ptr);
        free(out->bytes);
        *out = (struct journal_runs){.bytes = NULL};
        e = ERR_CORRUPT;
    }
    text_deinit(&file);
    return e;
}

enum err journal_replay_saved(const struct journal_target *t, const char *dir, int32_t partition,
                              int64_t *end_offset, struct errmsg *why)
{
    char id[UUID_TEXT_SIZE];
    struct text file = {.ptr = NULL}, damaged = {.ptr = NULL};
    struct journal_target syncing = *t;
    struct journal_runs runs;
    enum err e = journal_load_saved(t->env, t->path, &runs, why);

    syncing.syncs = true;
    if (e == ERR_NONE)
        e = journal_replay(&syncing, &runs, end_offset, why);
    free(runs.bytes);
    if (e != ERR_NONE && e != ERR_CORRUPT)
        return e;
    text_add(&file, "%s/" FILE_SAVED_RUNS, t->path);
    uuid_format(&t->topic_id, id);
    text_add(&damaged, "%s/" FILE_RUNS_DAMAGED "%s.%d", dir, id, partition);

    /* The file must not return after the log has been truncated (JN3). */
    enum err removed = e == ERR_NONE ? disk_unlink(t->env, file.ptr, why)
                                     : disk_rename(t->env, file.ptr, damaged.ptr, why);

    if (removed == ERR_NONE && e != ERR_NONE)
        removed = dir_sync(t->env, dir, why);
    if (removed == ERR_NONE)
        removed = dir_sync(t->env, t->path, why);
    text_deinit(&file);
    text_deinit(&damaged);
    return removed != ERR_NONE ? removed : e;
}

/* ---- after the replay ---- */

/* With a `new_name`, the file is renamed instead. */
static enum err remove_file(struct env *env, const char *dir, const char *name,
                            const char *new_name, struct errmsg *why)
{
    struct text path = {.ptr = NULL}, new_path = {.ptr = NULL};

    text_add(&path, "%s/%s", dir, name);
    if (new_name != NULL)
        text_add(&new_path, "%s/%s", dir, new_name);

    enum err e = new_name != NULL ? disk_rename(env, path.ptr, new_path.ptr, why)
                                  : disk_unlink(env, path.ptr, why);

    text_deinit(&path);
    text_deinit(&new_path);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    do {
        e = dir_sync(env, dir, why);
    } while (descriptors_awaited(env, e));
    return e;
}

struct removal {
    struct env *env;
    const char *dir, *prefix;
    enum err error;
    struct errmsg *why;
};

static enum dir_interest only_journals(const char *name)
{
    return strncmp(name, FILE_JOURNAL, strlen(FILE_JOURNAL)) == 0 ? DIR_NAME : DIR_SKIP;
}

static void remove_match(void *ctx, const struct dir_entry *e)
{
    struct removal *x = ctx;

    if (x->error == ERR_NONE && strncmp(e->name, x->prefix, strlen(x->prefix)) == 0)
        x->error = remove_file(x->env, x->dir, e->name, NULL, x->why);
}

static enum err remove_by_prefix(struct env *env, const char *dir, const char *prefix,
                                 struct errmsg *why)
{
    struct removal x = {.env = env, .dir = dir, .prefix = prefix, .why = why};
    struct dir_scan scan = {.on_entry = remove_match, .ctx = &x, .interest = only_journals};
    enum err e = dir_scan(env, dir, &scan, why);

    return e != ERR_NONE ? e : x.error;
}

enum err journal_remove_releases(struct env *env, const char *dir, struct errmsg *why)
{
    return remove_by_prefix(env, dir, FILE_JOURNAL_RELEASE, why);
}

/* The marker and the line in disk-life go first, because either means a loss without a journal. */
enum err journal_remove(struct env *env, const char *dir, bool is_damaged, struct errmsg *why)
{
    struct errmsg ignored; /* the next journal's creation tries again */
    enum err e = storage_life_end_journaled(env, dir, why);

    if (e == ERR_NONE)
        e = remove_file(env, dir, FILE_JOURNAL_MARKER, NULL, why);
    if (e == ERR_NONE)
        e = remove_file(env, dir, FILE_JOURNAL, is_damaged ? FILE_JOURNAL_DAMAGED : NULL, why);
    if (e == ERR_NONE)
        (void)!journal_remove_releases(env, dir, &ignored);
    return e;
}

enum err journal_erase_damaged(struct env *env, const char *dir, uint64_t purge_stamp,
                               struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    uint8_t stamp[sizeof purge_stamp];
    size_t size = 0;
    struct file *f;
    enum err e = MUTANT(907) ? ERR_NONE : remove_by_prefix(env, dir, FILE_RUNS_DAMAGED, why);

    if (e != ERR_NONE)
        return e;
    text_add(&path, "%s/" FILE_JOURNAL_DAMAGED, dir);
    e = file_open(env, path.ptr, FILE_READ_ONLY, &f, why);
    text_deinit(&path);
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;

    bool is_newer = file_read(f, JOURNAL_AT_PURGE_STAMP, stamp, sizeof stamp, &size) == ERR_NONE &&
                    size == sizeof stamp && load_be64(stamp) == purge_stamp;

    file_unref(f);
    return is_newer ? ERR_NONE : remove_file(env, dir, FILE_JOURNAL_DAMAGED, NULL, why);
}
