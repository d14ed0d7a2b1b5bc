/* storage/log/log_journal.c -- creates, extends and removes the file of a directory's journal. */
#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "storage/journal/journal_replay.h"
#include "storage/log/log_internal.h"

#define EXTENTS_MIN 4
/* A larger journal saves syncs only if many logs share it, and it makes a replay longer. */
#define EXTENTS_FOR_ANY_LOGS 8
#define EXTENTS_PER_LOG      4
#define EXTENTS_ADDED_MAX    16
#define LOGS_PER_FREE_EXTENT 8
#define FILE_SYSTEM_PART     32
#define USABLE_PART          8
/* On a cloud volume, an I/O of its own costs as much as writing about 42 KB a second time. */
#define RUNS_PER_EXTENT 16
/* A frame may wait behind one such write. */
#define ZEROS_BYTES_MAX ((size_t)256 << 10)
/* A client that waits for each acknowledgement leaves shorter gaps, so it meets no empty frame. */
#define CONFIRM_AFTER_MS 50

void log_journal_init(struct log_dir *d, int64_t idle_ms)
{
    struct dir_journal *j = &d->journal;
    size_t extent_bytes = MAX((size_t)d->write_back.unit_bytes / 2, 4 * FILE_BLOCK_BYTES);

    j->ring = (struct journal_ring){
        .extent_bytes = MIN(extent_bytes, JOURNAL_EXTENT_BYTES_MAX), .next = 2, .tail = 1};
    j->tail = j->ring.tail; /* the frames of the last process all count as frame 1 */
    j->run_bytes_max = MAX(j->ring.extent_bytes / RUNS_PER_EXTENT, FILE_BLOCK_BYTES);
    j->idle_ms = idle_ms;
    mutex_init(&j->files, d->env);
    mutex_init(&j->turn, d->env);
    mutex_init(&j->writing, d->env);
    mutex_init(&j->lock, d->env);
    list_init(&j->queue);
    list_init(&j->pins);
}

void log_journal_deinit(struct log_dir *d)
{
    struct dir_journal *j = &d->journal;

    if (j->file != NULL)
        file_unref(j->file);
    free(j->frame);
    free(j->ring.newest);
    mutex_deinit(&j->lock);
    mutex_deinit(&j->writing);
    mutex_deinit(&j->turn);
    mutex_deinit(&j->files);
}

void log_journal_lock_writing(struct dir_journal *j) NO_LOCK_CHECK
{
    mutex_lock(&j->turn);
    mutex_lock(&j->writing);
    mutex_unlock(&j->turn);
}

static void end_frames(struct dir_journal *j)
{
    log_journal_lock_writing(j);
    if (j->state == JOURNAL_OPEN)
        j->state = JOURNAL_CLOSING;
    mutex_unlock(&j->writing);
}

void log_journal_stop(struct log_dir *d)
{
    atomic_store(&d->journal.is_stopped, true);
    end_frames(&d->journal);
}

void log_journal_fail(struct log_dir *d, const struct errmsg *why)
{
    log_warn(d->logger, "storage",
             "%s. No record is lost, but for now each partition of this log directory syncs its "
             "own files, which is slower",
             why->text);
    d->journal.state = JOURNAL_CLOSING;
    atomic_store(&d->journal.retry_ns, after_ms(env_now_ns(d->env), d->journal.idle_ms / 10));
}

static enum err create_file(struct log_dir *d, const char *name, unsigned flags, struct file **out,
                            struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    int slot = log_dir_io_begin(d);

    (void)log_dir_path(d, name, path);

    enum err e = file_open(d->env, path, FILE_CREATE | FILE_TRUNCATE | flags, out, why);

    if (e == ERR_NONE)
        e = dir_sync(d->env, d->path, why);
    log_dir_io_end(d, slot);
    return e;
}

/* ---- closing ---- */

static bool is_pinned(struct log *l)
{
    mutex_lock(&l->lock);

    bool pinned = log_commit_is_pinned(l);

    log_unlock(l);
    return pinned;
}

/* An offline log is never synced again, so its directory gets its runs. If that directory is gone,
 * so are the segments that they belong to. */
static enum err save_runs(struct log *l, struct journal_reader **reader, struct errmsg *why)
{
    struct journal_runs runs = {.bytes = NULL};
    enum err e =
        *reader == NULL ? journal_reader_open(l->env, l->dir->path, reader, why) : ERR_NONE;
    int index = e == ERR_NONE ? journal_reader_find(*reader, &l->id.topic_id, l->id.partition) : -1;

    if (index >= 0)
        e = journal_reader_collect(*reader, index, &runs, why);
    if (index >= 0 && e == ERR_NONE)
        e = journal_save(l->env, l->dir->path, &runs, why);
    free(runs.bytes);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    mutex_lock(&l->lock);
    log_commit_unpin(l);
    log_unlock(l);
    return ERR_NONE;
}

/* JN4. The flushers sync the logs side by side, and this thread waits for each in turn. */
static enum err remove_pins(struct log_dir *d, struct errmsg *why)
{
    struct journal_reader *reader = NULL;
    size_t count;
    struct log **logs = log_commit_pinning(&d->journal, UINT64_MAX, &count);
    enum err e = ERR_NONE;

    for (size_t i = 1; i < count; i++)
        d->calls->request_sync(d, logs[i], SYNC_AWAITED);
    for (size_t i = 0; i < count; i++) {
        struct log *l = logs[i];

        mutex_lock(&l->sync_lock);
        mutex_unlock(&l->sync_lock);
        if (e == ERR_NONE && is_pinned(l))
            log_sync(l);
        if (e == ERR_NONE && is_pinned(l) && log_offline_reason(l) != NULL) {
            e = save_runs(l, &reader, why);
        } else if (e == ERR_NONE && is_pinned(l)) {
            errmsg_set(why, "%s cannot be synced for lack of space or file descriptors",
                       log_folder(l).text);
            e = ERR_AGAIN;
        }
        log_unref(l);
    }
    journal_reader_free(reader);
    free(logs);
    return e;
}

static void let_go_of_file(struct dir_journal *j)
{
    log_journal_lock_writing(j);

    struct file *f = j->file;

    j->file = NULL;
    free(j->frame);
    j->frame = NULL;
    journal_ring_clear(&j->ring);
    atomic_store(&j->tail, j->ring.tail);
    atomic_store(&j->file_bytes, 0);
    j->state = JOURNAL_ABSENT;
    mutex_unlock(&j->writing);
    if (f != NULL)
        file_unref(f);
}

static enum err close_file(struct log_dir *d, struct errmsg *why) REQUIRES(d->journal.files)
{
    struct dir_journal *j = &d->journal;

    if (j->state == JOURNAL_ABSENT)
        return ERR_NONE;
    end_frames(j);
    if (log_dir_failure(d) != NULL) {
        errmsg_set(why, "log directory %s is offline", d->path);
        return ERR_KAFKA_STORAGE_ERROR;
    }

    enum err e = remove_pins(d, why);

    if (e == ERR_NONE) {
        mutex_lock(&d->checkpoint_lock);
        j->is_in_disk_life = false;
        mutex_unlock(&d->checkpoint_lock);

        int slot = log_dir_io_begin(d);

        e = journal_remove(d->env, d->path, j->is_damaged, why);
        log_dir_io_end(d, slot);
    }
    if (e == ERR_NONE) {
        j->is_damaged = false;
        let_go_of_file(j);
    } else if (e != ERR_AGAIN && e != ERR_NO_SPACE && e != ERR_NO_DESCRIPTORS) {
        d->calls->set_offline(d, why->text); /* the next start replays the journal */
    }
    return e;
}

enum err log_journal_close(struct log_dir *d, struct errmsg *why)
{
    mutex_lock(&d->journal.files);

    enum err e = close_file(d, why);

    mutex_unlock(&d->journal.files);
    return e;
}

enum err log_journal_release_by_file(struct log *l, bool needs_records, struct errmsg *why)
{
    struct log_dir *d = l->dir;
    char name[JOURNAL_RELEASE_NAME_SIZE];
    struct file *f = NULL;
    enum err e = ERR_NONE;

    if (needs_records && is_pinned(l)) {
        errmsg_set(why, "it could not be synced");
        return ERR_AGAIN;
    }
    journal_release_name(&l->id.topic_id, l->id.partition, name);
    mutex_lock(&d->journal.files);
    /* In another state, the file with the runs has been removed meanwhile. */
    if (d->journal.state == JOURNAL_CLOSING) {
        do {
            e = create_file(d, name, 0, &f, why);
            if (f != NULL)
                file_unref(f);
            f = NULL;
        } while (descriptors_awaited(d->env, e));
    }
    mutex_unlock(&d->journal.files);
    return e;
}

void log_journal_give_way(struct log_dir *d)
{
    struct errmsg ignored;

    for (d = d->budget->first_dir; d != NULL; d = d->next_in_budget) {
        if (d->journal.state == JOURNAL_OPEN)
            (void)!log_journal_close(d, &ignored);
    }
}

/* ---- growing ---- */

/* How many extents the file system can spare, by the last reading of its space. */
static int extents_spared(const struct log_dir *d)
{
    const struct dir_journal *j = &d->journal;
    uint64_t usable_bytes = atomic_load(&d->budget->usable_bytes) + atomic_load(&j->file_bytes);
    uint64_t bytes =
        MIN(atomic_load(&d->budget->capacity_bytes) / FILE_SYSTEM_PART, usable_bytes / USABLE_PART);

    if (atomic_load(&d->below_reserve) || atomic_load(&d->quota.is_used_up))
        return 0;
    return (int)(MIN(bytes, JOURNAL_EXTENTS_BYTES_MAX) / j->ring.extent_bytes);
}

static uint8_t *new_blocks(size_t size)
{
    uint8_t *p = aligned_alloc(FILE_BLOCK_BYTES, size);

    CHECK(p != NULL);
    return p;
}

static enum err write_blocks(struct log_dir *d, struct file *f, uint64_t offset, const uint8_t *p,
                             size_t size, struct errmsg *why)
{
    int slot = log_dir_io_begin(d);
    enum err e = file_write(f, offset, p, size, why);

    log_dir_io_end(d, slot);
    return e;
}

/* A frame that overwrites zeros changes no metadata of the file, and so costs one I/O. */
static enum err extend_file(struct log_dir *d, struct file *f, int count, struct errmsg *why)
    REQUIRES(d->journal.files)
{
    struct dir_journal *j = &d->journal;
    uint64_t from = file_size(f), end = journal_ring_file_bytes(&j->ring, count);
    struct space_claim claim;
    enum err e = log_space_claim_for_move(d, from, end, &claim, why);

    if (e != ERR_NONE) {
        errmsg_set(why, "%s has no space for a journal of %llu bytes", d->path,
                   (unsigned long long)end);
        return e;
    }

    size_t size = MIN(j->ring.extent_bytes, ZEROS_BYTES_MAX);
    uint8_t *zeros = memset(new_blocks(size), 0, size);

    for (uint64_t at = from; e == ERR_NONE && at < end; at += size)
        e = write_blocks(d, f, at, zeros, (size_t)MIN(end - at, size), why);
    journal_frame_seal(&(struct journal_frame){j->generation, 0, end, JOURNAL_FRAME_HEADER_BYTES},
                       zeros);
    store_be64(zeros + JOURNAL_AT_PURGE_STAMP, j->file_purge_stamp);
    if (e == ERR_NONE)
        e = write_blocks(d, f, 0, zeros, FILE_BLOCK_BYTES, why);
    log_space_end_claim(&claim);
    atomic_store(&j->file_bytes, file_size(f));
    free(zeros);
    return e;
}

static enum err create_marker(struct log_dir *d, struct errmsg *why) REQUIRES(d->journal.files)
{
    uint8_t generation[sizeof d->journal.generation];
    struct file *f = NULL;
    enum err e = create_file(d, FILE_JOURNAL_MARKER, 0, &f, why);
    int slot = log_dir_io_begin(d);

    store_be64(generation, d->journal.generation);
    if (e == ERR_NONE)
        e = file_write(f, 0, generation, sizeof generation, why);
    if (e == ERR_NONE)
        e = file_sync(f, why);
    log_dir_io_end(d, slot);
    if (f != NULL)
        file_unref(f);
    return e;
}

static void open_file(struct log_dir *d) REQUIRES(d->journal.files)
{
    struct dir_journal *j = &d->journal;
    struct file *f = NULL;
    struct errmsg why = {""};

    j->generation = env_random_u64(d->env) | 1;
    j->file_purge_stamp = atomic_load(&j->purge_stamp);

    int slot = log_dir_io_begin(d);
    enum err e = journal_remove_releases(d->env, d->path, &why);

    log_dir_io_end(d, slot);
    if (e == ERR_NONE)
        e = create_file(d, FILE_JOURNAL, FILE_DURABLE | FILE_HELD, &f, &why);
    if (e == ERR_NONE)
        e = extend_file(d, f, EXTENTS_MIN, &why);
    if (e == ERR_NONE)
        e = create_marker(d, &why);
    if (e == ERR_NONE)
        e = d->calls->note_journal(d, &why);
    log_journal_lock_writing(j);
    j->file = f;
    j->frame = new_blocks(j->ring.extent_bytes);
    j->filled_ns = env_now_ns(d->env);
    journal_ring_extend(&j->ring, EXTENTS_MIN);
    j->state = e == ERR_NONE && !atomic_load(&j->is_stopped) ? JOURNAL_OPEN : JOURNAL_CLOSING;
    if (e != ERR_NONE)
        log_journal_fail(d, &why);
    mutex_unlock(&j->writing);
}

static void grow(struct log_dir *d, int count) REQUIRES(d->journal.files)
{
    struct dir_journal *j = &d->journal;
    struct errmsg why = {""};
    enum err e = extend_file(d, j->file, count, &why);

    log_journal_lock_writing(j);
    if (e == ERR_NONE)
        journal_ring_extend(&j->ring, count);
    else
        log_journal_fail(d, &why);
    mutex_unlock(&j->writing);
}

/* ---- upkeep ---- */

static void sync_oldest(struct log_dir *d, uint64_t below_sequence)
{
    size_t count;
    struct log **logs = log_commit_pinning(&d->journal, below_sequence, &count);

    for (size_t i = 0; i < count; i++) {
        d->calls->request_sync(d, logs[i], SYNC_BEHIND);
        log_unref(logs[i]);
    }
    free(logs);
}

static bool is_pinned_by_offline_log(struct dir_journal *j, uint64_t oldest_pin)
{
    size_t count;
    struct log **logs = log_commit_pinning(j, oldest_pin + 1, &count);
    bool is_offline = false;

    for (size_t i = 0; i < count; i++) {
        is_offline = is_offline || log_offline_reason(logs[i]) != NULL;
        log_unref(logs[i]);
    }
    free(logs);
    return is_offline && !MUTANT(929);
}

/* Damage to the newest frame looks like a torn write, so an empty frame follows it when the journal
 * is quiet. Such a frame also moves the tail, which keeps a replay short. */
static bool wants_empty_frame(const struct dir_journal *j, uint64_t oldest_pin, uint64_t quiet_ns)
{
    return quiet_ns >= ns_of_ms(CONFIRM_AFTER_MS) && j->filled_frame >= j->ring.tail &&
           (j->filled_frame + 1 == j->ring.next || oldest_pin > j->ring.tail);
}

/* Frames in a file without a name would be acknowledged, and no start would find them. */
static bool was_removed(struct log_dir *d)
{
    struct errmsg ignored;
    int slot = log_dir_io_begin(d);
    bool is_gone = journal_find_file(d->env, d->path, FILE_JOURNAL, &ignored) == ERR_NOT_FOUND;

    log_dir_io_end(d, slot);
    if (is_gone)
        log_warn(d->logger, "storage",
                 "%s/" FILE_JOURNAL " was removed while the node was running. Its records are now "
                 "synced in their segments, and the file is created again",
                 d->path);
    return is_gone;
}

/* Returns false if the journal must be closed. */
static bool tend_open_file(struct log_dir *d, bool has_ticked) REQUIRES(d->journal.files)
{
    struct dir_journal *j = &d->journal;

    log_journal_lock_writing(j);

    uint64_t quiet_ns = elapsed_ns(env_now_ns(d->env), j->filled_ns);
    uint64_t oldest_pin = log_commit_oldest_pin(j, j->ring.next), next = j->ring.next;
    int count = j->ring.count, free_count = journal_ring_free_count(&j->ring, oldest_pin);

    if (wants_empty_frame(j, oldest_pin, quiet_ns))
        log_commit_write_frame(d, true);
    mutex_unlock(&j->writing);
    mutex_lock(&j->lock);

    int useful = EXTENTS_FOR_ANY_LOGS + EXTENTS_PER_LOG * j->pin_count;
    /* If the file runs full, all these logs sync in place, and its growth waits behind them. */
    int reserve = MIN(j->pin_count / LOGS_PER_FREE_EXTENT, EXTENTS_ADDED_MAX);

    mutex_unlock(&j->lock);

    int spared = extents_spared(d), limit = MIN(spared, useful);

    if (j->state != JOURNAL_OPEN || count > 2 * spared || quiet_ns >= ns_of_ms(j->idle_ms) ||
        (has_ticked && oldest_pin < next &&
         (is_pinned_by_offline_log(j, oldest_pin) || was_removed(d))))
        return false;
    if (count - free_count > MAX(count, limit) / 2)
        sync_oldest(d, oldest_pin + (next - oldest_pin) / 4 + 1);
    if (count < limit && free_count <= MAX(MAX(count / 4, 2), reserve))
        grow(d, MIN(limit, count + MIN(count, EXTENTS_ADDED_MAX)));
    return true;
}

static bool is_due_to_open(struct log_dir *d)
{
    struct dir_journal *j = &d->journal;

    return j->state == JOURNAL_ABSENT && atomic_load(&j->is_wanted) &&
           atomic_load(&d->shared->has_journals) && extents_spared(d) >= EXTENTS_MIN &&
           env_now_ns(d->env) >= atomic_load(&j->retry_ns);
}

static void tend(struct log_dir *d) REQUIRES(d->journal.files)
{
    struct dir_journal *j = &d->journal;
    bool has_ticked = atomic_exchange(&j->has_ticked, false);
    bool erases = atomic_exchange(&j->must_erase, false);
    struct errmsg why = {""};

    if (erases || j->state != JOURNAL_OPEN || !tend_open_file(d, has_ticked)) {
        enum err e = close_file(d, &why);

        if (e == ERR_NONE && erases)
            e = journal_erase_damaged(d->env, d->path, atomic_load(&j->purge_stamp), &why);
        if (e != ERR_NONE && erases)
            atomic_store(&j->must_erase, true);
    }
    if (is_due_to_open(d)) {
        open_file(d);
        atomic_store(&j->is_wanted, false);
    }
}

static void run_upkeep(struct job *job)
{
    struct log_dir *d = CONTAINER_OF(job, struct log_dir, journal.upkeep_job);
    struct dir_journal *j = &d->journal;

    mutex_lock(&d->journal.files);
    if (!atomic_load(&j->is_stopped) && atomic_load(&d->offline) == NULL)
        tend(d);
    mutex_unlock(&d->journal.files);
    atomic_store(&j->is_tended, false);
    d->calls->unref_manager(d->manager);
}

void log_journal_start_upkeep(struct log_dir *d)
{
    if (atomic_exchange(&d->journal.is_tended, true))
        return;
    d->journal.upkeep_job.work = run_upkeep;
    d->calls->ref_manager(d->manager);
    log_dir_submit(d, JOB_FLUSH, &d->journal.upkeep_job);
}

void log_journal_tick(struct log_dir *d)
{
    struct dir_journal *j = &d->journal;

    if (j->state == JOURNAL_ABSENT && !atomic_load(&j->must_erase) && !is_due_to_open(d))
        return;
    atomic_store(&j->has_ticked, true);
    log_journal_start_upkeep(d);
}
