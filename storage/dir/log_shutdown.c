/* storage/dir/log_shutdown.c -- the clean shutdown of the log manager. */
#include <stdlib.h>
#include <string.h>

#include "storage/dir/clean_state.h"
#include "storage/dir/log_dir_health.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_locks.h"

#define SYNCS_EACH_MAX 32 /* unsynced segments at a stop; more are synced as one */

#define STOPS_LAST_AFTER_MS 500 /* of a stall, as is the next */
#define WARN_AFTER_MS       3000
#define WARN_EVERY_MS       10000

static int by_folder(const void *a, const void *b)
{
    char x[288], y[288];

    log_name(*(struct log *const *)a, x);
    log_name(*(struct log *const *)b, y);
    return strcmp(x, y);
}

static enum err write_marker(struct log_dir *d, struct clean_writer *w, struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    clean_writer_finish(w);
    (void)log_dir_path(d, FILE_CLEAN_STATE, path);

    enum err e = file_replace(d->env, path, w->ptr, w->size, why);

    (void)log_dir_path(d, FILE_CLEAN_MARKER, path);
    return e == ERR_NONE ? file_replace(d->env, path, CLEAN_MARKER, strlen(CLEAN_MARKER), why) : e;
}

/* Ends all writing, and syncs once for all logs when that is the shorter way: a sync of each costs
 * up to three waits for the disk. An error of that one sync is the directory's; which logs it
 * concerns cannot be told, so none of them is vouched for (S3). */
static void sync_together(struct log_dir *d, struct log **all, size_t count)
{
    struct errmsg why = {""};
    size_t unsynced = 0;

    for (size_t i = 0; i < count; i++)
        unsynced += all[i]->dir == d ? log_stop_writing(all[i]) : 0;
    if (atomic_load(&d->needs_syncfs))
        log_dir_sync_once_more(d, d->lock_file);
    if (unsynced > SYNCS_EACH_MAX && !atomic_load(&d->shared->spans_file_systems)) {
        log_dir_write_back_all(d);

        int slot = log_dir_io_begin(d);
        enum err e = file_sync_all(d->lock_file, &why);

        log_dir_io_end(d, slot);
        if (e != ERR_NONE && e != ERR_NOT_FOUND)
            log_dir_set_offline(d, why.text);
        for (size_t i = 0; e == ERR_NONE && i < count; i++) {
            if (all[i]->dir == d)
                log_stop_synced(all[i]);
        }
        if (e != ERR_NOT_FOUND)
            return;
    }
    for (size_t i = 0; unsynced > 1 && i < count; i++) {
        if (all[i]->dir == d)
            log_sync_begin(all[i]);
    }
}

static void stop_dir(struct log_dir *d, struct log **all, size_t count)
{
    struct clean_writer w;
    struct errmsg why;

    log_journal_stop(d);
    if (atomic_load(&d->offline) != NULL)
        return;
    sync_together(d, all, count);
    if (atomic_load(&d->offline) != NULL)
        return;
    log_dir_store_last_ages(d);
    clean_writer_init(&w);
    for (size_t i = 0; i < count; i++) {
        if (all[i]->dir != d)
            continue;
        /* What cannot be vouched for is recovered at the next start. */
        if (log_stop_end(all[i]) && !log_wants_producers(all[i]))
            clean_writer_add(&w, all[i]);
        else if (log_offline_reason(all[i]) != NULL && !all[i]->found_offline)
            log_dir_end_life(d); /* the marker must not vouch for what was lost */
    }
    if (d->published != NULL)
        published_settle(d->published);

    enum err e = log_journal_close(d, &why);

    if (e == ERR_NONE)
        e = log_dir_write_last_checkpoints(d, &why);
    if (e == ERR_NONE)
        e = write_marker(d, &w, &why);
    if (e != ERR_NONE)
        log_error(d->logger, "storage",
                  "log directory %s was not stopped cleanly, so the next start will recover "
                  "it: %s",
                  d->path, why.text);
    clean_writer_deinit(&w);
}

/* Stalled directories come last, so that the others are clean if the process is killed meanwhile.
 * No heartbeat reports the disks any more, so a whole step may count as one operation. */
static void stop_dirs(struct log_manager *m, struct log **all, size_t count)
{
    int *passes = xcalloc((size_t)m->dir_count, sizeof *passes);

    for (int i = 0; i < m->dir_count; i++)
        passes[i] = log_dir_stall_ns(&m->dirs[i]) >= ns_of_ms(STOPS_LAST_AFTER_MS) ? 2 : 0;
    for (int pass = 0; pass < 4; pass++) {
        for (int i = 0; i < m->dir_count; i++) {
            if (atomic_load(&m->dirs[i].is_late))
                continue;

            int slot = log_dir_io_begin(&m->dirs[i]);

            if (pass == passes[i]) /* another directory may need the space that this frees */
                log_quota_close(&m->dirs[i]);
            else if (pass == passes[i] + 1)
                stop_dir(&m->dirs[i], all, count);
            log_dir_io_end(&m->dirs[i], slot);
        }
    }
    free(passes);
}

void log_manager_warn_if_stop_waits(struct log_manager *m)
{
    uint64_t due_ns = atomic_load(&m->stop_warning_ns);

    if (due_ns == 0 || env_now_ns(m->env) < due_ns)
        return;
    for (int i = 0; i <= m->dir_count; i++) {
        const struct log_dir *d = i < m->dir_count ? &m->dirs[i] : m->metadata_apart;
        uint64_t stall_ns = d != NULL ? log_dir_stall_ns(d) : 0;

        if (d == NULL || atomic_load(&d->is_late) || stall_ns < ns_of_ms(WARN_AFTER_MS))
            continue;
        log_warn(
            m->logger, "storage",
            "the stop has to wait for the disk of %s, which has been busy or stalled for %llu s. "
            "kill -9 loses no acknowledged record, but a reboot can lose this node's copy of "
            "those that are not synced",
            d->path, (unsigned long long)(stall_ns / 1000000000u));
        atomic_store(&m->stop_warning_ns, after_ms(env_now_ns(m->env), WARN_EVERY_MS));
    }
}

void log_manager_expect_stop(struct log_manager *m)
{
    atomic_store(&m->stop_warning_ns, 1);
    log_manager_warn_if_stop_waits(m);
}

/* Its owner may go once this returns: what is under way ends first, and he hears of nothing more.
 */
static void leave_owner(struct log *l)
{
    mutex_lock(&l->sync_lock);
    log_lock_files(l);
    log_observe(l, &(struct log_observer){.ctx = NULL});
    log_unlock_files(l);
    mutex_unlock(&l->sync_lock);
}

void log_manager_close(struct log_manager *m)
{
    size_t count;

    mutex_lock(&m->lock);
    m->closing = true;
    mutex_unlock(&m->lock);
    cleaner_stop(m->cleaner);

    struct log **all = log_manager_all(m, &count);

    if (count > 0)
        qsort(all, count, sizeof(struct log *), by_folder);
    stop_dirs(m, all, count);
    if (m->loop != NULL) {
        m->stop_message.run = log_manager_on_stop;
        loop_post(m->loop, &m->stop_message);
        env_loop_stop(m->loop);
        m->loop = NULL;
    }
    for (size_t i = 0; i < count; i++) {
        if (atomic_load(&all[i]->dir->offline) != NULL) /* else the stop has waited for its sync */
            leave_owner(all[i]);
        mutex_lock(&m->lock);
        log_manager_unlist(m, all[i]);
        mutex_unlock(&m->lock);
        mutex_lock(&all[i]->lock);
        all[i]->closed = true;
        log_want(all[i], LOG_WORK_ROOM);
        log_unlock(all[i]);
        log_wait_for_openers(all[i]);
        log_kick(all[i]);
        log_leave_lists(all[i]);
        log_unref(all[i]); /* the table's */
        log_unref(all[i]);
    }
    free(all);
    /* The next process may have the directories now, whoever still holds a log. */
    for (int i = 0; i < m->dir_count; i++) {
        if (atomic_load(&m->dirs[i].is_late)) {
            log_dir_close_late(&m->dirs[i]);
            continue;
        }
        if (m->dirs[i].lock_file != NULL)
            file_unref(m->dirs[i].lock_file);
        m->dirs[i].lock_file = NULL;
    }
    if (m->metadata_apart != NULL && m->metadata_apart->lock_file != NULL) {
        file_unref(m->metadata_apart->lock_file);
        m->metadata_apart->lock_file = NULL;
    }
    log_manager_unref(m);
}
