#include "storage/format/published.h"

#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "storage/format/sync_marks.h"

#define ENTRY          ((size_t)PUBLISHED_ENTRY_SIZE)
#define CELL           (3 * ENTRY) /* an entry or the head, and the records that follow it */
#define AT_END         24
#define AT_WORD        (ENTRY + AT_END)
#define AT_START_LIMIT (2 * ENTRY + AT_END)
#define STEP_BYTES     ((uint64_t)4 << 10)
#define PATH_BYTES_MAX 4096

_Static_assert(SYNC_MARKS_BYTES % CELL == 0, "the marks take the place of whole cells");

static const char head[PUBLISHED_ENTRY_SIZE] = "fluxmq published-offsets 1\n";

struct published {
    struct file *file;
    struct sync_marks marks;
    struct mutex lock; /* held across disk waits: pool threads alone take it */
    uint32_t end GUARDED_BY(lock);
    uint32_t *free GUARDED_BY(lock); /* cells that were given up */
    uint32_t free_count GUARDED_BY(lock), free_capacity GUARDED_BY(lock);
    bool is_outdated GUARDED_BY(lock);     /* the disk has the mark */
    bool has_forgotten GUARDED_BY(lock);   /* the disk may still name a log that was given up */
    bool has_failed_sync GUARDED_BY(lock); /* later syncs may skip pages (S3) */
};

/* ---- the bytes ---- */

static void encode(const struct published_entry *e, uint8_t out[CELL])
{
    memset(out, 0, CELL);
    memcpy(out, e->topic_id.b, sizeof e->topic_id.b);
    store_be32(out + 16, (uint32_t)e->partition);
    store_be32(out + 20, crc32c(0, out, 20));
    store_be64(out + AT_END, (uint64_t)e->end_offset);
    store_be64(out + AT_WORD, e->stamp);
    store_be64(out + AT_START_LIMIT, e->start_limit);
}

/* The word that follows the record at `at`. In a file of an earlier release, it is 0. */
static uint64_t word_after(const uint8_t *p, size_t size, size_t at)
{
    static const uint8_t zeros[AT_WORD - ENTRY];

    return at + 2 * ENTRY <= size && memcmp(p + at + ENTRY, zeros, sizeof zeros) == 0
               ? load_be64(p + at + AT_WORD)
               : 0;
}

bool published_was_outdated(const uint8_t *p, size_t size)
{
    return word_after(p, size, 0) != 0;
}

static int by_partition(const void *a, const void *b)
{
    const struct published_entry *x = a, *y = b;
    int c = uuid_cmp(&x->topic_id, &y->topic_id);

    return c != 0 ? c : (x->partition > y->partition) - (x->partition < y->partition);
}

bool published_decode(const uint8_t *p, size_t size, struct published_entry **out, size_t *count)
{
    *out = NULL;
    *count = 0;
    if (size < ENTRY || memcmp(p, head, ENTRY) != 0)
        return false;
    *out = xmalloc(size / ENTRY * sizeof **out);
    for (size_t at = ENTRY; at + ENTRY <= size; at += ENTRY) {
        struct published_entry *e = &(*out)[*count];

        memcpy(e->topic_id.b, p + at, sizeof e->topic_id.b);
        e->partition = (int32_t)load_be32(p + at + 16);
        e->end_offset = (int64_t)load_be64(p + at + AT_END);
        e->stamp = word_after(p, size, at);
        e->start_limit = word_after(p, size, at + ENTRY);
        if (load_be32(p + at + 20) == crc32c(0, p + at, 20) && e->partition >= 0 &&
            e->end_offset >= 0 && !uuid_is_zero(&e->topic_id))
            (*count)++;
    }
    if (*count > 0)
        qsort(*out, *count, sizeof **out, by_partition);
    return true;
}

struct published_entry *published_find(struct published_entry *v, size_t count,
                                       const struct uuid *topic_id, int32_t partition)
{
    const struct published_entry key = {.topic_id = *topic_id, .partition = partition};

    return count == 0 ? NULL : bsearch(&key, v, count, sizeof *v, by_partition);
}

/* ---- the file ---- */

static enum err write_all(struct file *f, const struct published_entry *v, size_t count,
                          struct errmsg *why)
{
    size_t size = (count + 1) * CELL + SYNC_MARKS_BYTES;
    uint8_t *bytes = xcalloc(size, 1);
    enum err e;

    memcpy(bytes, head, ENTRY);
    for (size_t i = 0; i < count; i++)
        encode(&v[i], bytes + (i + 1) * CELL);
    sync_marks_encode_empty(bytes + (count + 1) * CELL);
    e = file_write(f, 0, bytes, size, why);
    free(bytes);
    if (e == ERR_NONE)
        e = file_make_cells(f, (size + STEP_BYTES) / STEP_BYTES * STEP_BYTES, why);
    return e;
}

enum err published_new(struct env *env, const char *dir, const struct published_entry *v,
                       size_t count, struct published **out, struct errmsg *why)
{
    char path[PATH_BYTES_MAX], fresh[PATH_BYTES_MAX];
    struct published *p;
    struct file *f;

    CHECK(snprintf(path, sizeof path, "%s/" FILE_PUBLISHED, dir) < (int)sizeof path);
    CHECK(snprintf(fresh, sizeof fresh, "%s/" FILE_PUBLISHED ".tmp", dir) < (int)sizeof fresh);

    enum err e = file_open(env, fresh, FILE_CREATE | FILE_TRUNCATE, &f, why);

    if (e != ERR_NONE)
        return e;
    e = write_all(f, v, count, why);
    if (e == ERR_NONE)
        e = disk_rename(env, fresh, path, why);
    if (e != ERR_NONE) {
        file_unref(f);
        return e;
    }
    p = xcalloc(1, sizeof *p);
    p->file = p->marks.file = f;
    p->marks.start = (count + 1) * CELL;
    mutex_init(&p->lock, env);
    mutex_lock(&p->lock);
    p->end = (uint32_t)(count + 1 + SYNC_MARKS_BYTES / CELL);
    mutex_unlock(&p->lock);
    *out = p;
    return ERR_NONE;
}

void published_free(struct published *p) NO_LOCK_CHECK
{
    if (p == NULL)
        return;
    file_unref(p->file);
    mutex_deinit(&p->lock);
    free(p->free);
    free(p);
}

struct sync_marks *published_marks(struct published *p)
{
    return &p->marks;
}

static enum err take_cell(struct published *p, uint32_t *cell, struct errmsg *why) REQUIRES(p->lock)
{
    uint64_t end = ((uint64_t)p->end + 1) * CELL;

    if (p->free_count > 0) {
        *cell = p->free[--p->free_count];
        return ERR_NONE;
    }
    if (end > file_size(p->file)) {
        enum err e = file_make_cells(p->file, file_size(p->file) + STEP_BYTES, why);

        if (e != ERR_NONE)
            return e;
    }
    *cell = p->end++;
    return ERR_NONE;
}

enum err published_add(struct published *p, const struct published_entry *entry, uint32_t *cell,
                       struct errmsg *why)
{
    uint8_t bytes[CELL];

    encode(entry, bytes);
    mutex_lock(&p->lock);

    enum err e = take_cell(p, cell, why);

    if (e == ERR_NONE)
        e = file_write(p->file, *cell * CELL, bytes, CELL, why);
    mutex_unlock(&p->lock);
    return e;
}

void published_forget(struct published *p, uint32_t cell)
{
    struct errmsg ignored;

    if (published_store(p, cell, -1, &ignored) != ERR_NONE)
        return; /* at worst the next start misses a log that was deleted */
    /* A cell can span two pages, so a kill can interrupt the write of its next entry. */
    if (published_store_start_limit(p, cell, 0, &ignored) != ERR_NONE)
        return;
    mutex_lock(&p->lock);
    if (p->free_count == p->free_capacity) {
        p->free_capacity = MAX(p->free_capacity * 2, 16u);
        p->free = xrealloc(p->free, p->free_capacity * sizeof *p->free);
    }
    p->free[p->free_count++] = cell;
    p->has_forgotten = true;
    mutex_unlock(&p->lock);
}

enum err published_sync_forgotten(struct published *p, struct errmsg *why)
{
    mutex_lock(&p->lock);

    enum err e = p->has_forgotten ? file_sync(p->file, why) : ERR_NONE;

    p->has_forgotten = false; /* a second sync would not write the pages of a failed one (S3) */
    p->has_failed_sync = p->has_failed_sync || e != ERR_NONE;
    mutex_unlock(&p->lock);
    return e;
}

static enum err store(struct published *p, uint64_t position, uint64_t value, struct errmsg *why)
{
    uint64_t word;

    store_be64(&word, value);
    return file_store(p->file, position, word, why);
}

enum err published_store(struct published *p, uint32_t cell, int64_t end_offset, struct errmsg *why)
{
    return store(p, cell * CELL + AT_END, (uint64_t)end_offset, why);
}

enum err published_store_stamped(struct published *p, uint32_t cell, int64_t end_offset,
                                 uint64_t stamp, struct errmsg *why)
{
    uint64_t stamp_word, end_word;

    store_be64(&stamp_word, stamp);
    store_be64(&end_word, (uint64_t)end_offset);
    return file_store_two(p->file, cell * CELL + AT_WORD, stamp_word, cell * CELL + AT_END,
                          end_word, why);
}

enum err published_store_start_limit(struct published *p, uint32_t cell, uint64_t limit,
                                     struct errmsg *why)
{
    return store(p, cell * CELL + AT_START_LIMIT, limit, why);
}

enum err published_outdate(struct published *p, struct errmsg *why)
{
    enum err e = ERR_NONE;

    mutex_lock(&p->lock);
    if (!p->is_outdated) {
        e = store(p, AT_WORD, 1, why);
        if (e == ERR_NONE && !MUTANT(412))
            e = file_sync(p->file, why);
        p->is_outdated = e == ERR_NONE;
        p->has_failed_sync = p->has_failed_sync || e != ERR_NONE;
    }
    mutex_unlock(&p->lock);
    return e;
}

void published_settle(struct published *p)
{
    struct errmsg ignored;

    mutex_lock(&p->lock);
    if (p->is_outdated && !p->has_failed_sync && file_sync(p->file, &ignored) == ERR_NONE) {
        p->is_outdated = false;
        (void)store(p, AT_WORD, 0, &ignored); /* a mark that stays only costs the stamps */
    }
    mutex_unlock(&p->lock);
}
