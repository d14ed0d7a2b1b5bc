/* What the log manager does by the clock (syncs behind, space, retention, checkpoints, removals).
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/dir/log_dir_tier.h"
#include "storage/dir/log_manager.h"
#include "storage/salvage/salvage_catalog.h"

#define TICK_NS          UINT64_C(1000000000)
#define REMOVALS_AT_ONCE 64 /* folders; then other jobs of the pool have their turn */

/* After a crash, recovery reads all that lies above the checkpointed recovery points.
 * So a busy node writes its checkpoints early, after this much write-back but not more often. They
 * have lines for each log, so they take more write-back if there are many. */
#define EARLY_CHECKPOINT_UNITS 8
#define LOGS_PER_FURTHER_UNIT  256
#define EARLY_CHECKPOINT_MS    5000

/* ---- the clock's work ---- */

bool log_manager_claim_job(struct log_manager *m, struct clock_job *j, void (*work)(struct job *j))
{
    mutex_lock(&m->lock);
    bool is_claimed = !j->is_busy && !m->closing;

    if (is_claimed) {
        j->is_busy = true;
        j->job.work = work;
        log_manager_ref(m);
    }
    mutex_unlock(&m->lock);
    return is_claimed;
}

static void end_job(struct log_manager *m, struct clock_job *j)
{
    mutex_lock(&m->lock);
    j->is_busy = false;
    mutex_unlock(&m->lock);
    log_manager_unref(m);
}

/* Logs that were first written together would all be due for a sync at the same tick, again and
 * again. So if there are many, each tick syncs its share of them without waiting for that. */
static bool has_turn_to_sync(const struct log_dir *d, size_t index, size_t count)
{
    const struct log_manager *m = d->manager;
    uint64_t period = (uint64_t)m->options.sync_behind_ms / 2 * 1000000u / TICK_NS;

    return period > 0 && count >= 2 * period && (index + m->clocks[d->index].ticks) % period == 0;
}

/* A follower's high watermark trails its leader's, so only logs that a leader wrote last count. */
static bool has_uncommitted(const struct log_manager *m, struct log **logs, size_t count)
{
    for (size_t i = 0; i < count && m->options.high_watermark != NULL; i++) {
        mutex_lock(&logs[i]->lock);

        bool leads = logs[i]->write_back.leads;

        log_unlock(logs[i]);
        if (leads && m->options.high_watermark(m->options.ctx, logs[i]) < log_end_offset(logs[i]))
            return true;
    }
    return false;
}

static void tick_dir(struct log_dir *d)
{
    int64_t sync_behind_ms = d->manager->options.sync_behind_ms;
    bool is_short, crowded;
    size_t count;

    if (atomic_load(&d->offline) != NULL)
        return;

    bool client_waits = atomic_exchange(&d->client_waits, false);

    log_dir_evict_if_full(d);
    log_dir_salvage_tick(d, client_waits);
    is_short = log_space_tick(d, client_waits);
    atomic_store(&d->starts_full, false);
    log_journal_tick(d);
    if (log_space_is_dwindling(d)) {
        cleaner_scan_soon(d->manager->cleaner);
        /* Retention frees what it can before a salvage entry has to give way. */
        if (!salvage_catalog_is_empty(d->shared->salvage))
            atomic_store(&d->shared->needs_space, true);
    }

    struct log **active = log_dir_active_logs(d, &count);
    int64_t most = d->manager->options.open_logs_max / d->manager->dir_count;

    crowded = atomic_exchange(&d->crowded, false) || (most > 0 && (int64_t)count > most);
    log_write_back_tick(d, d->manager->dir_count, active, count);
    log_account_count_preallocation(d, active, count);
    atomic_store(&d->manager->clocks[d->index].is_drained,
                 atomic_load(&d->below_reserve) && !has_uncommitted(d->manager, active, count));

    for (size_t i = 0; i < count; i++) {
        if (log_tick(active[i], is_short, crowded, sync_behind_ms, has_turn_to_sync(d, i, count)))
            log_dir_request_sync(d, active[i], SYNC_BEHIND);
        log_unref(active[i]);
    }
    free(active);
}

static struct removal *take_due(struct log_manager *m, struct dir_clock *c)
{
    uint64_t now = env_now_ns(m->env);
    struct removal *due = NULL;

    mutex_lock(&m->lock);
    list_for_each_safe (n, &c->removals) {
        struct removal *r = list_entry(n, struct removal, node);

        if (!m->closing && !atomic_load(&c->dir->is_late) && r->due_ns <= now) {
            list_remove(n);
            due = r;
            break;
        }
    }
    c->removal.is_busy = due != NULL;
    mutex_unlock(&m->lock);
    return due;
}

static bool lies_in(const struct log_dir *d, const char *path)
{
    size_t size = strlen(d->path);

    return strncmp(path, d->path, size) == 0 && path[size] == '/';
}

/* If one log directory lies inside another, the inner one holds the path. */
static struct dir_clock *clock_of_path(struct log_manager *m, const char *path)
{
    struct dir_clock *found = NULL;

    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++)
        if (lies_in(c->dir, path) && (found == NULL || lies_in(found->dir, c->dir->path)))
            found = c;
    CHECK(found != NULL);
    return found;
}

void log_manager_remove_later(struct log_manager *m, const char *path, int64_t delay_ms)
{
    struct removal *r = xcalloc(1, sizeof *r);

    r->path = xstrdup(path);
    r->due_ns = after_ms(env_now_ns(m->env), delay_ms);
    mutex_lock(&m->lock);
    list_push_back(&clock_of_path(m, path)->removals, &r->node);
    mutex_unlock(&m->lock);
}

/* A folder is emptied only under its last name: after a power failure it would otherwise stand
 * under the old one again, without what says whose it is. In a directory that has failed no name is
 * certain: that is for the next start. */
static bool may_empty(struct log_dir *d)
{
    struct errmsg why;

    if (atomic_load(&d->offline) != NULL)
        return false;
    if (log_dir_sync_names(d, atomic_load(&d->names_changed), &why) != ERR_NONE) {
        log_warn(d->logger, "storage", "%s", why.text);
        return false;
    }
    return true;
}

struct emptying {
    struct log_manager *manager;
    const char *path;
};

/* Whether a broker writes a file of this name into a partition directory. The name of a segment, an
 * index or a snapshot begins with an offset of 20 digits. */
static bool is_partition_file(const char *name)
{
    return (strspn(name, "0123456789") == 20 && name[20] == '.') ||
           strcmp(name, "partition.metadata") == 0 ||
           strcmp(name, "leader-epoch-checkpoint") == 0 || strcmp(name, FILE_GAPS) == 0 ||
           strcmp(name, FILE_CLEANED) == 0 || strcmp(name, FILE_LINK) == 0 ||
           strcmp(name, FILE_LOST_START) == 0 || strcmp(name, FILE_SALVAGE) == 0 ||
           strncmp(name, FILE_SAVED_RUNS, strlen(FILE_SAVED_RUNS)) == 0;
}

/* What cannot be removed, disk_remove_tree() tells of. */
static void remove_file(void *ctx, const struct dir_entry *e)
{
    const struct emptying *x = ctx;
    char path[LOG_PATH_MAX];
    struct errmsg ignored;

    if (!e->is_dir && is_partition_file(e->name) && !x->manager->closing &&
        snprintf(path, sizeof path, "%s/%s", x->path, e->name) < (int)sizeof path)
        (void)!disk_unlink(x->manager->env, path, &ignored);
}

/* A folder may hold a thousand large files: a stop waits for one of them, and leaves the others to
 * the next start. If `path` is a symbolic link, only the partition's own files and the link are
 * removed, because the target directory belongs to the operator. */
enum err log_manager_remove_folder(struct log_manager *m, const char *path, struct errmsg *why)
{
    struct emptying x = {.manager = m, .path = path};
    struct published *published = clock_of_path(m, path)->dir->published;

    /* L3. A failure must not stop the removal, which may be what frees the disk. */
    if (published != NULL && published_sync_forgotten(published, why) != ERR_NONE)
        log_warn(m->logger, "storage", "%s", why->text);

    enum err e = dir_list(m->env, path, remove_file, &x, why);

    if (m->closing)
        return ERR_NONE;
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    e = disk_rmdir(m->env, path, why);
    if (e == ERR_NOT_FOUND) /* it is no directory, or it is gone */
        e = disk_unlink(m->env, path, why);
    else if (e != ERR_NONE)
        e = disk_remove_tree(m->env, path, why);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static void carry_out(struct log_dir *d, struct removal *r)
{
    struct errmsg why;

    if (may_empty(d) && log_manager_remove_folder(d->manager, r->path, &why) != ERR_NONE)
        log_warn(d->logger, "storage", "%s", why.text);
    free(r->path);
    free(r);
}

bool log_dir_remove_one(struct log_dir *d)
{
    struct log_manager *m = d->manager;

    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++) {
        mutex_lock(&m->lock);
        struct list_node *n = c->dir->budget == d->budget && !atomic_load(&c->dir->is_late)
                                  ? list_pop_front(&c->removals)
                                  : NULL;

        mutex_unlock(&m->lock);
        if (n != NULL) {
            carry_out(c->dir, list_entry(n, struct removal, node));
            return true;
        }
    }
    return false;
}

static void removal_job(struct job *j)
{
    struct dir_clock *c = CONTAINER_OF(j, struct dir_clock, removal.job);
    struct log_manager *m = c->dir->manager;
    struct removal *r;

    for (int i = 0; i < REMOVALS_AT_ONCE; i++) {
        r = take_due(m, c);
        if (r == NULL) {
            log_manager_unref(m);
            return;
        }
        carry_out(c->dir, r);
    }
    log_dir_submit(c->dir, JOB_LONG, j);
}

void log_manager_remove_now(struct log_manager *m)
{
    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++) {
        mutex_lock(&m->lock);
        bool has_any = !list_empty(&c->removals);

        mutex_unlock(&m->lock);
        if (has_any && log_manager_claim_job(m, &c->removal, removal_job))
            log_dir_submit(c->dir, JOB_LONG, &c->removal.job);
    }
}

static bool has_dirty_starts(struct log_dir *d)
{
    mutex_lock(&d->lock);
    bool dirty = d->starts_dirty;

    mutex_unlock(&d->lock);
    return dirty;
}

/* While appends are refused, deleted partitions do not wait for file.delete.delay.ms. */
static void hasten_removals(struct log_manager *m, struct dir_clock *c)
{
    mutex_lock(&m->lock);
    list_for_each_safe (n, &c->removals)
        list_entry(n, struct removal, node)->due_ns = 0;
    mutex_unlock(&m->lock);
}

static void tick_job(struct job *j)
{
    struct dir_clock *c = CONTAINER_OF(j, struct dir_clock, tick.job);
    struct log_manager *m = c->dir->manager;

    if (!m->closing)
        tick_dir(c->dir);
    c->ticks++;
    end_job(m, &c->tick);
}

static void retain(void *now_unix_ms, struct log *l)
{
    const struct log_manager *m = l->dir->manager;
    const struct log_manager_options *o = &m->options;
    int64_t limit = o->high_watermark != NULL ? o->high_watermark(o->ctx, l) : log_end_offset(l);

    if (!m->closing && limit >= 0)
        (void)log_maintain(l, limit, *(const int64_t *)now_unix_ms);
}

static uint64_t units_written_back(const struct log_dir *d)
{
    return (atomic_load(&d->write_back.written_bytes) + atomic_load(&d->write_back.synced_bytes)) /
           d->write_back.unit_bytes;
}

static bool checkpoint_is_due(const struct dir_clock *c, uint64_t now)
{
    uint64_t units =
        EARLY_CHECKPOINT_UNITS + (uint64_t)atomic_load(&c->dir->log_count) / LOGS_PER_FURTHER_UNIT;

    return now >= c->checkpoint_due_ns ||
           (units_written_back(c->dir) >= c->checkpointed_units + units &&
            now >= after_ms(c->checkpointed_ns, EARLY_CHECKPOINT_MS));
}

static void maintain_job(struct job *j)
{
    struct dir_clock *c = CONTAINER_OF(j, struct dir_clock, maintain.job);
    struct log_dir *d = c->dir;
    struct log_manager *m = d->manager;
    uint64_t now = env_now_ns(m->env);

    /* While appends are refused, a shorter retention takes effect at once, in all directories. */
    if (atomic_exchange(&m->shared.needs_space, false))
        for (int i = 0; i < m->dir_count; i++)
            atomic_store(&m->clocks[i].needs_space, true);

    bool needs_space = atomic_exchange(&c->needs_space, false);

    if (needs_space) {
        hasten_removals(m, c);
        cleaner_scan_soon(m->cleaner);
    }
    if (!m->closing)
        log_dir_keep_ages(d);
    if (!m->closing && (needs_space || now >= c->retention_due_ns)) {
        int64_t now_unix_ms = env_unix_ms(m->env);

        c->retention_due_ns = after_ms(now, m->options.retention_check_ms);
        log_dir_each(d, retain, &now_unix_ms);
    }
    log_dir_evict_ahead(d);
    log_dir_count_evictable(d);

    bool is_due = checkpoint_is_due(c, now);

    if (is_due) {
        c->checkpointed_ns = now;
        c->checkpointed_units = units_written_back(d);
        c->checkpoint_due_ns = after_ms(now, m->options.checkpoint_interval_ms);
    }
    /* If each moved log start offset rewrote all checkpoints, a slow disk would do nothing else,
     * and truncations would wait for it. */
    if (!m->closing && (is_due || has_dirty_starts(d))) {
        log_dir_checkpoint(d, !is_due);
        log_dir_tell_starts(d);
    }
    end_job(m, &c->maintain);
}

static void salvage_job(struct job *j)
{
    struct log_manager *m = CONTAINER_OF(j, struct log_manager, salvage_job.job);

    log_manager_salvage_upkeep(m);
    end_job(m, &m->salvage_job);
}

static void start_ticks(struct log_manager *m)
{
    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++)
        if (log_manager_claim_job(m, &c->tick, tick_job))
            log_dir_submit(c->dir, JOB_SHORT, &c->tick.job);
}

static void start_maintenance(struct log_manager *m)
{
    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++)
        if (log_manager_claim_job(m, &c->maintain, maintain_job))
            log_dir_submit(c->dir, JOB_LONG, &c->maintain.job);
}

/* The timer runs only while there is a backlog, so that an idle node wakes once a second. */
static void set_pace_timer(struct log_manager *m)
{
    for (int i = 0; i < m->dir_count && !loop_timer_is_set(&m->pace_timer); i++) {
        if (log_write_back_backlog(&m->dirs[i]) > 0)
            loop_timer_set(&m->pace_timer, loop_now_ns(m->loop) + WRITE_BACK_PACE_NS);
    }
}

static void on_pace_timer(struct loop_timer *t)
{
    struct log_manager *m = CONTAINER_OF(t, struct log_manager, pace_timer);

    for (int i = 0; i < m->dir_count; i++)
        log_write_back_pace(&m->dirs[i]);
    set_pace_timer(m);
}

static void on_timer(struct loop_timer *t)
{
    struct log_manager *m = CONTAINER_OF(t, struct log_manager, timer);

    start_ticks(m);
    start_maintenance(m);
    if (!salvage_catalog_is_empty(m->shared.salvage) &&
        log_manager_claim_job(m, &m->salvage_job, salvage_job))
        env_pool_submit(m->env, JOB_LONG, &m->salvage_job.job);
    log_manager_remove_now(m);
    for (int i = 0; i < m->dir_count; i++)
        log_dir_probe_if_stalled(&m->dirs[i]);
    log_manager_warn_if_stop_waits(m);
    set_pace_timer(m);
    loop_timer_set(t, loop_now_ns(m->loop) + TICK_NS);
}

static void on_start(struct message *msg)
{
    struct log_manager *m = CONTAINER_OF(msg, struct log_manager, start_message);

    loop_timer_init(&m->timer, m->loop, on_timer);
    loop_timer_init(&m->pace_timer, m->loop, on_pace_timer);
    loop_timer_set(&m->timer, loop_now_ns(m->loop) + TICK_NS);
}

void log_manager_on_stop(struct message *msg)
{
    struct log_manager *m = CONTAINER_OF(msg, struct log_manager, stop_message);

    loop_timer_stop(&m->timer);
    loop_timer_stop(&m->pace_timer);
}

static void early_reading_job(struct job *j)
{
    struct dir_clock *c = CONTAINER_OF(j, struct dir_clock, early_reading.job);
    struct log_dir *d = c->dir;

    if (!d->manager->closing) {
        /* This is the rule of the first log_space_tick(). */
        bool lacks_space =
            log_space_shortfall_for(d, LOG_SPACE_RESUME_BYTES) > log_account_entry_bytes(d);

        /* If a write failed although no reading lacked space, a quota is used up. The flag that
         * the write has set then stays. */
        if (lacks_space || c->lacked_space)
            atomic_store(&d->starts_full, lacks_space);
        c->lacked_space = lacks_space;
    }
    end_job(d->manager, &c->early_reading);
}

void log_manager_watch_space(struct log_manager *m)
{
    if (m->loop != NULL)
        return;
    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++)
        if (atomic_load(&c->dir->offline) == NULL &&
            log_manager_claim_job(m, &c->early_reading, early_reading_job))
            log_dir_submit(c->dir, JOB_SHORT, &c->early_reading.job);
}

void log_manager_start(struct log_manager *m)
{
    struct errmsg why;
    uint64_t now = env_now_ns(m->env);

    for (struct dir_clock *c = m->clocks; c < m->clocks + m->dir_count; c++) {
        c->retention_due_ns = after_ms(now, MIN(m->options.retention_check_ms, 30000));
        c->checkpoint_due_ns = after_ms(now, m->options.checkpoint_interval_ms);
    }
    if (env_loop_new(m->env, "storage", NULL, NULL, &m->loop, &why) != ERR_NONE) {
        log_error(m->logger, "storage", "cannot start the thread for retention and checkpoints: %s",
                  why.text);
        m->loop = NULL;
        return;
    }
    /* A disk that is full at the start is reported at once. */
    start_ticks(m);
    if (m->options.cluster_offset != NULL) /* Until the ages are loaded, all records look new. */
        start_maintenance(m);
    m->start_message.run = on_start;
    loop_post(m->loop, &m->start_message);
    cleaner_start(m->cleaner, m->loop);
}
