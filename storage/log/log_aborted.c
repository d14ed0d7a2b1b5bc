#include "storage/log/log_aborted.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/recovery.h"
#include "storage/log/log_locks.h"

struct aborted_file {
    uint8_t *bytes; /* NULL: there is no file */
    size_t size;
    bool wrong; /* it is unreadable or contradicts the snapshot */
};

static void index_path(const struct log *l, const struct segment *s, char out[LOG_PATH_MAX])
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(s->base_offset, ".txnindex", name);
    log_path(l, name, out);
}

enum err log_aborted_store(struct log *l, struct segment *s, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    uint8_t *bytes = NULL;
    uint32_t first = 0, count = 0;
    size_t size = 0;
    struct file *f;

    mutex_lock(&l->lock);
    if (s->aborted != NULL && s->aborted->count > s->aborted->stored_count) {
        first = s->aborted->stored_count;
        count = s->aborted->count;
        bytes = txn_index_encode(s->aborted, first, &size);
        l->directory_dirty = l->directory_dirty || first == 0;
    }
    log_unlock(l);
    if (bytes == NULL)
        return ERR_NONE;
    index_path(l, s, path);

    enum err e = file_open(l->env, path, FILE_CREATE, &f, why);

    if (e == ERR_NONE) {
        e = file_write(f, (uint64_t)first * TXN_INDEX_ENTRY_BYTES, bytes, size, why);
        file_unref(f);
    }
    free(bytes);
    if (e == ERR_NONE) {
        mutex_lock(&l->lock);
        s->aborted->stored_count = count;
        s->aborted->unsynced = true;
        log_unlock(l);
    }
    return e;
}

static enum err sync_index(struct log *l, struct segment *s, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct file *f;

    index_path(l, s, path);

    /* If the file was removed meanwhile, the snapshot's sum has it rebuilt. */
    enum err e = file_open(l->env, path, FILE_CREATE, &f, why);

    if (e != ERR_NONE)
        return e;

    bool paused = log_pause_upkeep(l);

    e = file_sync(f, why);
    log_resume_upkeep(l, paused);
    file_unref(f);
    s->aborted->unsynced = e != ERR_NONE;
    return e;
}

bool log_aborted_needs_sync(const struct log *l, int64_t offset)
{
    for (int i = 0; i < l->segment_count && l->segments[i]->base_offset < offset; i++) {
        const struct txn_index *x = l->segments[i]->aborted;

        if (x != NULL && (x->unsynced || x->count > x->stored_count))
            return true;
    }
    return false;
}

enum err log_aborted_sync(struct log *l, int64_t offset, struct txn_index_sum **sums,
                          uint32_t *count, struct errmsg *why)
{
    bool synced = false;
    enum err e = ERR_NONE;

    *sums = xcalloc((size_t)l->segment_count + 1, sizeof **sums);
    *count = 0;
    for (int i = 0; i < l->segment_count && e == ERR_NONE && !MUTANT(111); i++) {
        struct segment *s = l->segments[i];

        if (s->base_offset >= offset || s->aborted == NULL || s->aborted->count == 0)
            continue;
        (*sums)[(*count)++] = txn_index_sum(s->aborted, s->base_offset, offset);
        e = log_aborted_store(l, s, why);
        if (e == ERR_NONE && s->aborted->unsynced) {
            e = sync_index(l, s, why);
            synced = true;
        }
    }
    /* A clean stop syncs the names of all its logs afterwards. */
    return e == ERR_NONE && synced && !l->stopping ? log_sync_folder(l, why) : e;
}

/* ---- recovery ---- */

static int by_base_offset(const void *a, const void *b)
{
    const struct txn_index_sum *x = a, *y = b;

    return (x->base_offset > y->base_offset) - (x->base_offset < y->base_offset);
}

static bool matches(const struct producer_state *snapshot, const struct txn_index_sum *found)
{
    const struct txn_index_sum *expected = bsearch(
        found, snapshot->index_sums, snapshot->index_sum_count, sizeof *found, by_base_offset);

    if (expected == NULL)
        return found->count == 0;
    return expected->count == found->count && expected->crc == found->crc;
}

static enum err load_file(struct log *l, struct segment *s, const struct producer_state *snapshot,
                          int64_t offset, struct aborted_file *file, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct txn_index x = {.count = 0};
    struct errmsg what;

    index_path(l, s, path);

    enum err e = file_slurp(l->env, path, SMALL_FILE_BYTES_MAX, &file->bytes, &file->size, &what);

    if (e != ERR_NONE)
        *file = (struct aborted_file){.bytes = NULL};
    if (e != ERR_NONE && e != ERR_NOT_FOUND) {
        *why = what;
        return e;
    }
    if (s->base_offset >= offset)
        return ERR_NONE;

    bool readable =
        file->size == 0 || txn_index_decode(&x, file->bytes, file->size, s->base_offset);
    struct txn_index_sum sum = txn_index_sum(&x, s->base_offset, MIN(offset, s->next_offset));

    /* Kafka and earlier versions write no sums. Their files are trusted if they can be read. */
    file->wrong = snapshot->index_sum_count > 0 ? !matches(snapshot, &sum) : !readable;
    if (file->wrong || sum.count == 0) {
        txn_index_deinit(&x);
        return ERR_NONE;
    }
    x.count = x.stored_count = sum.count;
    s->aborted = xmalloc(sizeof *s->aborted);
    *s->aborted = x;
    return ERR_NONE;
}

/* No aborted record remains below the cleaned offset, so no reader needs such a segment's entries.
 * If Kafka has had the directory, the stored cleaned offset does not count. */
static bool is_cleaned(const struct log *l, const struct segment *s)
{
    return s->next_offset <= log_cleaned_offset(l) && l->dir->marker != MARKER_KAFKA;
}

enum err log_aborted_load(struct log *l, const struct producer_state *snapshot, int64_t offset,
                          struct aborted_files *out, struct errmsg *why)
{
    enum err e = ERR_NONE;

    *out = (struct aborted_files){
        .v = xcalloc((size_t)l->segment_count + 1, sizeof *out->v),
        .count = l->segment_count,
        .rebuild_from = INT64_MAX,
    };
    for (int i = 0; i < l->segment_count && e == ERR_NONE; i++) {
        struct segment *s = l->segments[i];

        e = load_file(l, s, snapshot, offset, &out->v[i], why);
        if (out->v[i].wrong && !is_cleaned(l, s)) {
            out->rebuild_from = MIN(out->rebuild_from, s->base_offset);
            out->rebuild_until = s->next_offset;
        }
    }
    return e;
}

/* The number of entries at the front of the file that are the segment's. */
static uint32_t count_right(const struct segment *s, const struct aborted_file *file)
{
    size_t size, at = 0;

    if (s->aborted == NULL)
        return 0;

    uint8_t *right = txn_index_encode(s->aborted, 0, &size);

    while (at + TXN_INDEX_ENTRY_BYTES <= MIN(size, file->size) &&
           memcmp(right + at, file->bytes + at, TXN_INDEX_ENTRY_BYTES) == 0)
        at += TXN_INDEX_ENTRY_BYTES;
    free(right);
    return (uint32_t)(at / TXN_INDEX_ENTRY_BYTES);
}

static enum err correct_file(struct log *l, struct segment *s, const struct aborted_file *file,
                             struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    uint32_t right = count_right(s, file), count = s->aborted != NULL ? s->aborted->count : 0;
    bool too_long = file->size > (size_t)right * TXN_INDEX_ENTRY_BYTES;

    index_path(l, s, path);
    /* The cleaner replaces these files, and leaves the sums in the snapshots as they were. */
    if (file->wrong && (too_long || right < count))
        logger_write(
            l->logger, s->base_offset < log_touched_offset(l) ? LOG_DEBUG : LOG_WARN, "storage",
            "%s did not match its segment and is rebuilt; it lists %u aborted transactions", path,
            count);

    enum err e = too_long ? txn_index_cut(l->env, path, right, why) : ERR_NONE;

    if (e != ERR_NONE || s->aborted == NULL)
        return e;
    s->aborted->stored_count = right;
    e = log_aborted_store(l, s, why);
    /* The entries are in memory, and are stored before the next snapshot. */
    return e == ERR_NO_SPACE || e == ERR_NO_DESCRIPTORS ? ERR_NONE : e;
}

enum err log_aborted_correct(struct log *l, const struct aborted_files *files, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < files->count && e == ERR_NONE; i++)
        e = correct_file(l, l->segments[i], &files->v[i], why);
    return e;
}

void aborted_files_deinit(struct aborted_files *files)
{
    for (int i = 0; i < files->count; i++)
        free(files->v[i].bytes);
    free(files->v);
}
