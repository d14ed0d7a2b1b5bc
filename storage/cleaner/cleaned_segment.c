#include "storage/cleaner/cleaned_segment.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"
#include "protocol/base/mutant.h"
#include "storage/format/swap_files.h"

/* One long fsync would delay the Raft log and the syncs of appends (WB1). */
#define SYNC_STEP_BYTES WRITE_BACK_PIECE_BYTES

static const char *const index_kinds[] = {".index", ".timeindex", ".txnindex"};

static void path_of(const struct cleaned_segment *c, const char *kind, const char *suffix,
                    char out[LOG_PATH_MAX])
{
    char name[SEGMENT_NAME_SIZE + sizeof SUFFIX_CLEANED];

    segment_file_name(c->segment->base_offset, kind, name);
    (void)snprintf(name + strlen(name), sizeof SUFFIX_CLEANED, "%s", suffix);
    log_path(c->log, name, out);
}

/* ---- writing ---- */

static enum err create(struct cleaned_segment *c, const char *kind, struct file **out,
                       struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct file *f = NULL;

    path_of(c, kind, SUFFIX_CLEANED, path);

    int slot = log_dir_io_begin(c->log->dir);
    enum err e = file_open(c->log->env, path, FILE_CREATE | FILE_TRUNCATE | FILE_HELD, &f, why);

    log_dir_io_end(c->log->dir, slot);
    *out = e == ERR_NONE ? f : NULL;
    return e;
}

enum err cleaned_segment_open(struct cleaned_segment *c, struct log *l, int64_t base_offset,
                              size_t buffer_size, struct errmsg *why)
{
    struct segment *s = segment_new(l->env, base_offset);

    *c = (struct cleaned_segment){
        .log = l, .segment = s, .buffer = xmalloc(buffer_size), .buffer_size = buffer_size};
    mutex_lock(&l->lock);
    c->index_interval_bytes = l->config->index_interval_bytes;
    log_unlock(l);

    enum err e = create(c, ".log", &s->file, why);

    if (e == ERR_NONE)
        e = create(c, ".index", &s->offsets.file, why);
    if (e == ERR_NONE)
        e = create(c, ".timeindex", &s->times.file, why);
    return e == ERR_NONE ? create(c, ".txnindex", &c->txn_file, why) : e;
}

static enum err sync_file(struct cleaned_segment *c, struct file *f, struct errmsg *why)
{
    int slot = log_dir_io_begin(c->log->dir);
    enum err e = file_sync(f, why);

    log_dir_io_end(c->log->dir, slot);
    return e;
}

/* Appends to the file, within the space that the cleaner may use (SP4). */
static enum err write_end(struct cleaned_segment *c, struct file *f, const uint8_t *p, size_t size,
                          struct errmsg *why)
{
    uint64_t at = file_size(f);
    struct space_claim claim;

    if (size == 0)
        return ERR_NONE;

    enum err e = log_space_claim_for_cleaner(c->log, at, at + size, &claim, why);

    if (e != ERR_NONE)
        return e;

    int slot = log_dir_io_begin(c->log->dir);

    e = file_write(f, at, p, size, why);
    log_dir_io_end(c->log->dir, slot);
    log_space_end_claim(&claim);
    c->unsynced_bytes += size;
    if (e != ERR_NONE || c->unsynced_bytes < SYNC_STEP_BYTES)
        return e;
    c->unsynced_bytes = 0;
    return sync_file(c, f, why);
}

static enum err flush(struct cleaned_segment *c, struct errmsg *why)
{
    size_t size = c->buffered;

    c->buffered = 0;
    return write_end(c, c->segment->file, c->buffer, size, why);
}

static enum err store_index(struct cleaned_segment *c, struct index *x, struct errmsg *why)
{
    struct index_view v;
    struct file *f;

    index_view_take(x, &v);

    int slot = log_dir_io_begin(c->log->dir);
    enum err e = index_store(&v, c->log->env, "", &f, why); /* the file is open */

    log_dir_io_end(c->log->dir, slot);
    if (e == ERR_NONE)
        index_stored(x, &v, f);
    index_view_drop(&v);
    return e;
}

static enum err store_indexes(struct cleaned_segment *c, struct errmsg *why)
{
    enum err e = store_index(c, &c->segment->offsets, why);

    return e == ERR_NONE ? store_index(c, &c->segment->times, why) : e;
}

enum err cleaned_segment_add(struct cleaned_segment *c, const struct record_batch *b,
                             const struct completed_transaction *aborted, struct errmsg *why)
{
    struct segment *s = c->segment;
    size_t size = (size_t)b->size_bytes;

    if (s->size_bytes + size > SEGMENT_BYTES_MAX) {
        errmsg_set(why, "the cleaned segment would be larger than 2 GiB");
        return ERR_TOO_LARGE;
    }

    enum err e = size > c->buffer_size - c->buffered ? flush(c, why) : ERR_NONE;

    if (e == ERR_NONE && size > c->buffer_size) {
        e = write_end(c, s->file, b->ptr, size, why);
    } else if (e == ERR_NONE) {
        memcpy(c->buffer + c->buffered, b->ptr, size);
        c->buffered += size;
    }
    if (e != ERR_NONE)
        return e;
    segment_account(s, b, c->index_interval_bytes);
    if (aborted != NULL) {
        if (s->aborted == NULL)
            s->aborted = xcalloc(1, sizeof *s->aborted);
        txn_index_append(s->aborted, aborted);
    }
    return s->offsets.tail_count >= INDEX_TAIL_ENTRIES_STORE ? store_indexes(c, why) : ERR_NONE;
}

static enum err store_aborted(struct cleaned_segment *c, struct errmsg *why)
{
    struct txn_index *x = c->segment->aborted;
    size_t size;

    if (x == NULL)
        return ERR_NONE;

    uint8_t *p = txn_index_encode(x, 0, &size);
    enum err e = write_end(c, c->txn_file, p, size, why);

    free(p);
    x->stored_count = x->count;
    return e;
}

enum err cleaned_segment_finish(struct cleaned_segment *c, struct errmsg *why)
{
    struct segment *s = c->segment;
    struct file *files[] = {s->file, s->offsets.file, s->times.file, c->txn_file};
    enum err e = flush(c, why);

    segment_seal(s);
    checked_add(&s->checked, 0, s->size_bytes, s->next_offset); /* S12 */
    segment_distrust(s, 0, s->size_bytes); /* its front may have been written long ago */
    if (e == ERR_NONE)
        e = store_indexes(c, why);
    if (e == ERR_NONE)
        e = store_aborted(c, why);
    for (size_t i = 0; i < ARRAY_COUNT(files) && e == ERR_NONE; i++)
        file_sync_begin(files[i]);
    for (size_t i = 0; i < ARRAY_COUNT(files) && e == ERR_NONE; i++)
        e = sync_file(c, files[i], why);
    return e;
}

static void release(struct cleaned_segment *c)
{
    if (c->txn_file != NULL)
        file_unref(c->txn_file);
    segment_unref(c->segment);
    free(c->buffer);
    *c = (struct cleaned_segment){.segment = NULL};
}

/* ---- the swap ---- */

static enum err rename_file(struct cleaned_segment *c, const char *kind, const char *from_suffix,
                            const char *to_suffix, struct errmsg *why)
{
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX];

    path_of(c, kind, from_suffix, from);
    path_of(c, kind, to_suffix, to);

    int slot = log_dir_io_begin(c->log->dir);
    enum err e = disk_rename(c->log->env, from, to, why);

    log_dir_io_end(c->log->dir, slot);
    return log_quota_released(c->log->dir, e) ? disk_rename(c->log->env, from, to, why) : e;
}

static enum err rename_indexes(struct cleaned_segment *c, const char *from_suffix,
                               const char *to_suffix, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (size_t i = 0; i < ARRAY_COUNT(index_kinds) && e == ERR_NONE; i++)
        e = rename_file(c, index_kinds[i], from_suffix, to_suffix, why);
    return e == ERR_NONE ? log_sync_folder(c->log, why) : e;
}

/* Puts the new segment into the log's list, and returns the inputs with the list's references. */
static struct segment **replace_inputs(struct cleaned_segment *c, int64_t last_base_offset,
                                       int *count)
{
    struct log *l = c->log;
    int first = 0;

    *count = 0;
    mutex_lock(&l->lock);
    struct segment **inputs = xcalloc((size_t)l->segment_count + 1, sizeof(struct segment *));

    while (first < l->segment_count && l->segments[first]->base_offset < c->segment->base_offset)
        first++;
    for (int i = first; i < l->segment_count && l->segments[i]->base_offset <= last_base_offset;
         i++) {
        l->segments[i]->is_gone = true;
        c->segment->modified_ms = l->segments[i]->modified_ms;
        inputs[(*count)++] = l->segments[i];
    }
    CHECK(*count > 0);
    l->segments[first] = segment_ref(c->segment);
    memmove(l->segments + first + 1, l->segments + first + *count,
            (size_t)(l->segment_count - first - *count) * sizeof(struct segment *));
    l->segment_count -= *count - 1;
    l->cleaning.swaps++;
    if (!MUTANT(81)) { /* a hint names a position in a file that has been replaced */
        free(l->hints);
        l->hints = NULL;
    }
    log_touch(l);
    log_unlock(l);
    return inputs;
}

/* Once the swap has begun, a failure takes the log offline (K7). */
static enum err sync_swap(struct log *l, struct errmsg *why)
{
    enum err e;

    do {
        e = log_sync_folder(l, why);
    } while (descriptors_awaited(l->env, e));
    return e;
}

/* Readers get the new segment at once, through the descriptors that wrote it. The view keeps those
 * open until the files have their final names. */
static enum err complete(struct cleaned_segment *c, int64_t last_base_offset, struct errmsg *why)
{
    struct log *l = c->log;
    struct segment_view keep_open;
    int count;

    segment_view_take(c->segment, &keep_open);

    struct segment **inputs = replace_inputs(c, last_base_offset, &count);
    enum err e = log_remove_segments(l, inputs, count, OLDEST_FIRST, c->segment->base_offset, why);

    free(inputs);
    if (e == ERR_NONE)
        e = sync_swap(l, why);
    if (e == ERR_NONE)
        e = rename_indexes(c, SUFFIX_SWAP, "", why);
    if (e == ERR_NONE)
        e = rename_file(c, ".log", SUFFIX_SWAP, "", why);
    if (e == ERR_NONE && c->segment->aborted == NULL)
        log_discard_file(l, c->segment->base_offset, ".txnindex");
    if (e == ERR_NONE)
        e = sync_swap(l, why);
    segment_view_drop(&keep_open);
    return e;
}

enum err cleaned_segment_swap(struct cleaned_segment *c, int64_t last_base_offset,
                              struct errmsg *why)
{
    enum err e = rename_indexes(c, SUFFIX_CLEANED, SUFFIX_SWAP, why);

    if (e == ERR_NONE)
        e = rename_file(c, ".log", SUFFIX_CLEANED, SUFFIX_SWAP, why);
    if (e != ERR_NONE)
        return e;
    if (!MUTANT(85))
        e = sync_swap(c->log, why); /* K6 */
    if (e == ERR_NONE)
        e = complete(c, last_base_offset, why);
    if (e != ERR_NONE) /* K7; `upkeep` is still held, so no truncation can come between */
        log_failed(c->log, ERR_IO, why);
    else
        log_descriptors_close(c->log, c->segment);
    release(c);
    return e == ERR_NONE ? ERR_NONE : ERR_IO;
}

static enum err remove_file(struct cleaned_segment *c, const char *kind, const char *suffix,
                            struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    path_of(c, kind, suffix, path);

    enum err e = log_remove_path(c->log, path, why);

    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static enum err remove_files(struct cleaned_segment *c, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (size_t i = 0; i < ARRAY_COUNT(index_kinds) && e == ERR_NONE; i++) {
        e = remove_file(c, index_kinds[i], SUFFIX_SWAP, why);
        if (e == ERR_NONE)
            e = remove_file(c, index_kinds[i], SUFFIX_CLEANED, why);
    }
    return e == ERR_NONE ? remove_file(c, ".log", SUFFIX_CLEANED, why) : e;
}

void cleaned_segment_discard(struct cleaned_segment *c)
{
    struct log *l = c->log;
    struct errmsg why = {""};

    if (c->segment == NULL)
        return;
    /* The directory of a closed log has another name, and goes with all its files. The open
     * descriptors put off the slow freeing of blocks until `structure` is free. */
    mutex_lock(&l->structure);
    if (!l->closed && remove_files(c, &why) != ERR_NONE)
        log_failed(l, ERR_IO, &why); /* K8 */
    mutex_unlock(&l->structure);
    release(c);
    log_kick(l);
}
