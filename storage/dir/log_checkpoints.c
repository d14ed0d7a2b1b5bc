/* storage/dir/log_checkpoints.c -- writes the offset checkpoint files of a log directory. */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_cleaning.h"

static enum err write_text(struct log_dir *d, const char *name, struct text *lines, int count,
                           struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct text t = {.ptr = NULL};

    (void)log_dir_path(d, name, path);
    text_add(&t, "0\n%d\n%s", count, lines->size > 0 ? lines->ptr : "");

    enum err e = file_replace(d->env, path, t.ptr, t.size, why);

    text_deinit(&t);
    return e;
}

static void add_line(struct text *t, int *count, const struct log *l, int64_t offset)
{
    text_add(t, "%s %d %lld\n", l->id.topic, l->id.partition, (long long)offset);
    (*count)++;
}

static void add_offset(struct text *t, int *count, const struct log_identity *id, int64_t offset)
{
    if (offset <= 0)
        return;
    text_add(t, "%s %d %lld\n", id->topic, id->partition, (long long)offset);
    (*count)++;
}

/* What was written down of folders that cannot tell whose they are, and that nobody has asked for
 * yet, stays: it says that they held records (D3). */
static void add_unnamed(struct log_dir *d, struct text *recovery, int *recovery_count,
                        struct text *starts, int *start_count)
{
    struct log_manager *m = d->manager;

    mutex_lock(&m->lock);
    list_for_each_safe (n, &m->unnamed) {
        const struct unnamed *u = list_entry(n, struct unnamed, node);

        if (u->dir != d || !u->held_records)
            continue;
        if (recovery != NULL)
            add_offset(recovery, recovery_count, &u->id, u->recovery_point);
        add_offset(starts, start_count, &u->id, u->start_offset);
    }
    mutex_unlock(&m->lock);
}

/* A follower that has emptied its log restarts it once more when the producer state arrives, often
 * at a lower offset (F10). Until then the checkpoints omit its offsets, or that restart would have
 * to rewrite them twice. The synced name of the empty segment keeps the log start offset. */
static bool restarts_again(const struct log *l) REQUIRES(l->lock)
{
    return l->start_is_provisional && l->wants_producers && l->segment_count == 1 &&
           l->segments[0]->base_offset == l->end_offset && l->kept_start == l->end_offset;
}

/* `all` as they were when the file was made. */
static enum err write_start_offsets(struct log_dir *d, struct log **all, size_t count,
                                    struct text *starts, int start_count, struct errmsg *why)
    REQUIRES(d->checkpoint_lock)
{
    enum err e = write_text(d, FILE_START_OFFSETS, starts, start_count, why);

    for (size_t i = 0; e == ERR_NONE && i < count; i++) {
        if (all[i]->dir != d)
            continue;
        mutex_lock(&all[i]->lock);
        if (all[i]->writing_start >= 0 && !restarts_again(all[i]))
            all[i]->kept_start = all[i]->writing_start;
        log_unlock(all[i]);
    }
    return e;
}

static void free_logs(struct log **all, size_t count)
{
    for (size_t i = 0; i < count; i++)
        log_unref(all[i]);
    free(all);
}

static int64_t high_watermark_of(struct log *l)
{
    const struct log_manager_options *o = &l->dir->manager->options;

    return o->high_watermark != NULL ? o->high_watermark(o->ctx, l)
                                     : l->checkpointed_high_watermark;
}

/* What the checkpoints are to say of a log. */
struct written {
    int64_t start, recovery_point, high_watermark;
};

static struct written offsets_of(const struct log *l, int64_t high_watermark) REQUIRES(l->lock)
{
    struct written w = {.high_watermark = high_watermark};

    w.start = l->settled_start;
    w.recovery_point = MUTANT(920) ? log_durable_end_offset(l) : l->recovery_point;
    /* A start that has overtaken it has moved it: that is no word about a sync. */
    if (w.start < l->start_offset && w.recovery_point <= l->start_offset)
        w.recovery_point = w.start;

    int64_t most = MAX(l->cut_soon, w.start);

    w.recovery_point = MIN(w.recovery_point, most);
    if (atomic_load(&l->dir->needs_syncfs)) /* DB6 */
        w.recovery_point = MIN(w.recovery_point, MAX(l->synced_at_start, w.start));
    w.high_watermark = MIN(w.high_watermark, most);
    if (restarts_again(l))
        w = (struct written){.high_watermark = MIN(w.high_watermark, INT64_C(0))};
    return w;
}

/* An arriving log does not change, and its notes still describe its own directory's files. */
static struct written offsets_of_arriving(struct log *l)
{
    int64_t high_watermark = high_watermark_of(l);

    mutex_lock(&l->lock);
    struct written w = offsets_of(l, high_watermark);

    log_unlock(l);
    return w;
}

static struct written begin_writing(struct log *l)
{
    int64_t high_watermark = high_watermark_of(l);

    mutex_lock(&l->lock);
    struct written w = offsets_of(l, high_watermark);

    l->writing_start = restarts_again(l) ? -1 : w.start;
    l->writing_max = MAX(w.start, w.recovery_point);
    l->written_max = MAX(l->written_max, l->writing_max);
    l->writing_high_watermark = w.high_watermark;
    l->written_high_watermark = MAX(l->written_high_watermark, w.high_watermark);
    log_unlock(l);
    return w;
}

/* All three files are there. */
static void end_writing(struct log_dir *d, struct log **all, size_t count)
    REQUIRES(d->checkpoint_lock)
{
    for (size_t i = 0; i < count; i++) {
        struct log *l = all[i];

        if (l->dir != d)
            continue;
        mutex_lock(&l->lock);
        l->written_max = l->writing_max;
        l->written_high_watermark = l->writing_high_watermark;
        log_unlock(l);
    }
}

/* This file is only for Kafka and its tools. fluxmq never reads it, because it goes by topic name,
 * and because Kafka's cleaned offset promises less than ours. */
static enum err write_cleaner_offsets(struct log_dir *d, struct log **all, size_t count,
                                      struct errmsg *why) REQUIRES(d->checkpoint_lock)
{
    char path[LOG_PATH_MAX];
    struct text lines = {.ptr = NULL};
    int line_count = 0;
    enum err e = ERR_NONE;

    for (size_t i = 0; i < count; i++) {
        if (all[i]->dir == d)
            add_offset(&lines, &line_count, &all[i]->id, log_cleaned_offset(all[i]));
    }
    if (line_count > 0)
        e = write_text(d, FILE_CLEANER, &lines, line_count, why);
    else if (!d->lacks_cleaner_checkpoint && log_dir_path(d, FILE_CLEANER, path))
        e = disk_unlink(d->env, path, why);
    text_deinit(&lines);
    e = e == ERR_NOT_FOUND ? ERR_NONE : e;
    d->lacks_cleaner_checkpoint = line_count == 0 && e == ERR_NONE;
    return e;
}

static enum err write_checkpoints(struct log_dir *d, struct errmsg *why)
    REQUIRES(d->checkpoint_lock)
{
    struct text recovery = {.ptr = NULL}, replication = recovery, starts = recovery;
    int recovery_count = 0, replication_count = 0, start_count = 0;
    size_t count;
    uint64_t changed = atomic_load(&d->names_changed);

    mutex_lock(&d->lock);
    uint64_t left = d->names_left_ever; /* whose logs have left the table, too */

    d->starts_dirty = false;
    mutex_unlock(&d->lock);

    struct log **all = log_manager_all(d->manager, &count);

    for (size_t i = 0; i < count; i++) {
        struct log *l = all[i];

        if (l->dir != d && l != d->arriving)
            continue;

        struct written w = l == d->arriving ? offsets_of_arriving(l) : begin_writing(l);

        add_line(&recovery, &recovery_count, l, w.recovery_point);
        if (w.high_watermark >= 0)
            add_line(&replication, &replication_count, l, w.high_watermark);
        if (w.start > 0)
            add_line(&starts, &start_count, l, w.start);
    }
    add_unnamed(d, &recovery, &recovery_count, &starts, &start_count);

    enum err e = write_start_offsets(d, all, count, &starts, start_count, why);

    if (e == ERR_NONE)
        e = write_text(d, FILE_RECOVERY, &recovery, recovery_count, why);
    else
        log_dir_start_moved(d);
    if (e == ERR_NONE)
        e = write_text(d, FILE_REPLICATION, &replication, replication_count, why);
    if (e == ERR_NONE) {
        end_writing(d, all, count);
        log_dir_forget_names(d, left);
        log_dir_names_synced(d, changed); /* with the checkpoints' own */
        e = write_cleaner_offsets(d, all, count, why);
    }
    free_logs(all, count);
    text_deinit(&recovery);
    text_deinit(&replication);
    text_deinit(&starts);
    return e;
}

static enum err write_starts(struct log_dir *d, struct errmsg *why) REQUIRES(d->checkpoint_lock)
{
    struct text starts = {.ptr = NULL};
    int start_count = 0;
    size_t count;
    struct log **all = log_manager_all(d->manager, &count);

    for (size_t i = 0; i < count; i++) {
        if (all[i]->dir != d)
            continue;
        mutex_lock(&all[i]->lock);
        int64_t start = restarts_again(all[i]) ? -1 : all[i]->settled_start;

        all[i]->writing_start = start;
        all[i]->written_max = MAX(all[i]->written_max, start);
        /* Without its start, an older recovery point claims records. So the next restart must
         * write all checkpoints before it removes the last segment. */
        if (start < 0 && all[i]->written_max > 0)
            all[i]->written_max = INT64_MAX;
        log_unlock(all[i]);
        if (start > 0)
            add_line(&starts, &start_count, all[i], start);
    }
    if (d->arriving != NULL)
        add_offset(&starts, &start_count, &d->arriving->id, offsets_of_arriving(d->arriving).start);
    add_unnamed(d, NULL, NULL, &starts, &start_count);

    enum err e = write_start_offsets(d, all, count, &starts, start_count, why);

    free_logs(all, count);
    text_deinit(&starts);
    return e;
}

static void settle_start(void *ctx, struct log *l)
{
    (void)ctx;
    log_settle_start(l);
}

static enum err save_starts(struct log_dir *d, struct errmsg *why)
{
    enum err e = ERR_NONE;

    mutex_lock(&d->checkpoint_lock); /* who comes second finds it done by the first */
    mutex_lock(&d->lock);
    bool dirty = d->starts_dirty && !d->stopped && atomic_load(&d->offline) == NULL;

    if (dirty)
        d->starts_dirty = false;
    mutex_unlock(&d->lock);
    if (dirty)
        e = write_starts(d, why);
    if (e != ERR_NONE)
        log_dir_start_moved(d); /* still to be done */
    mutex_unlock(&d->checkpoint_lock);
    return e;
}

bool log_save_start(struct log *l, int64_t offset)
{
    struct errmsg why;

    if (log_kept_start_offset(l) >= offset)
        return true;
    for (struct log_dir *d = NULL; d != l->dir;) { /* once more if the log moves meanwhile */
        d = l->dir;
        log_dir_start_moved(d); /* another thread may have settled it, and not said so yet */
        if (save_starts(d, &why) != ERR_NONE)
            log_error(l->logger, "storage", "log start offsets cannot be saved: %s", why.text);
    }
    return log_kept_start_offset(l) >= offset;
}

int64_t log_kept_start_offset(const struct log *l)
{
    struct log *w = (struct log *)(uintptr_t)l;

    mutex_lock(&w->lock);
    int64_t start = w->kept_start;

    mutex_unlock(&w->lock);
    return start;
}

static void tell_kept(void *ctx, struct log *l)
{
    struct log_observer o = {.on_start_offset = NULL};

    (void)ctx;
    mutex_lock(&l->lock);
    if (l->start_awaited && l->kept_start >= l->start_offset) {
        l->start_awaited = false;
        o = l->observer;
    }
    log_unlock(l);
    if (o.on_start_offset != NULL)
        o.on_start_offset(o.ctx, l);
}

void log_dir_tell_starts(struct log_dir *d)
{
    log_dir_each(d, tell_kept, NULL);
}

static bool take_starts_wanted(struct log_manager *m, struct dir_clock *c)
{
    mutex_lock(&m->lock);
    bool wanted = c->starts_wanted && !m->closing;

    c->starts_wanted = false;
    c->starts.is_busy = wanted;
    mutex_unlock(&m->lock);
    return wanted;
}

/* One write for all that have moved since the last. */
static void run_starts(struct job *j)
{
    struct dir_clock *c = CONTAINER_OF(j, struct dir_clock, starts.job);
    struct log_manager *m = c->dir->manager;
    struct errmsg why;

    while (take_starts_wanted(m, c)) {
        log_dir_each(c->dir, settle_start, NULL); /* not under a lock that a log's job may want */
        if (save_starts(c->dir, &why) != ERR_NONE)
            log_warn(m->logger, "storage", "log start offsets cannot be saved: %s", why.text);
        log_dir_tell_starts(c->dir);
    }
    log_manager_unref(m);
}

void log_keep_start(struct log *l)
{
    struct log_manager *m = l->dir->manager;

    mutex_lock(&l->lock);
    struct dir_clock *c = &m->clocks[l->dir->index];

    l->start_awaited = true;
    log_unlock(l);
    mutex_lock(&m->lock);
    c->starts_wanted = true;
    mutex_unlock(&m->lock);
    if (log_manager_claim_job(m, &c->starts, run_starts))
        log_dir_submit(c->dir, JOB_SYNC, &c->starts.job);
}

enum err log_dir_write_checkpoints(struct log_dir *d, struct errmsg *why)
{
    mutex_lock(&d->checkpoint_lock);
    enum err e = d->stopped ? ERR_NONE : write_checkpoints(d, why);

    mutex_unlock(&d->checkpoint_lock);
    return e;
}

enum err log_dir_lower_checkpoints(struct log *l, struct errmsg *why) NO_LOCK_CHECK
{
    struct log_dir *d = l->dir;
    enum err e = ERR_NONE;

    mutex_lock(&d->checkpoint_lock);
    while (l->dir != d) { /* it has moved */
        mutex_unlock(&d->checkpoint_lock);
        d = l->dir;
        mutex_lock(&d->checkpoint_lock);
    }

    bool wrong = l->written_high_watermark > high_watermark_of(l);

    mutex_lock(&l->lock);
    wrong = wrong || l->written_max > l->recovery_point;
    log_unlock(l);
    if (wrong && !d->stopped)
        e = write_checkpoints(d, why);
    mutex_unlock(&d->checkpoint_lock);
    return e;
}

enum err log_dir_lower_high_watermarks(struct log_dir *d, struct log **logs, size_t count,
                                       struct errmsg *why)
{
    struct text lines = {.ptr = NULL};
    int line_count = 0;
    bool is_stale = false;

    for (size_t i = 0; i < count; i++) {
        struct log *l = logs[i];
        int64_t old = l->checkpointed_high_watermark;

        l->checkpointed_high_watermark = MIN(old, l->synced_at_start);

        /* An offline log does not grow, and its repair needs the old value. */
        int64_t kept = l->found_offline ? old : l->checkpointed_high_watermark;

        is_stale = is_stale || kept < old;
        if (kept >= 0)
            add_line(&lines, &line_count, l, kept);
    }
    mutex_lock(&d->checkpoint_lock);
    enum err e = is_stale ? write_text(d, FILE_REPLICATION, &lines, line_count, why) : ERR_NONE;

    mutex_unlock(&d->checkpoint_lock);
    text_deinit(&lines);
    return e;
}

enum err log_dir_write_last_checkpoints(struct log_dir *d, struct errmsg *why)
{
    mutex_lock(&d->checkpoint_lock);
    enum err e = write_checkpoints(d, why);

    d->stopped = true; /* a job that comes later finds no logs to write down */
    mutex_unlock(&d->checkpoint_lock);
    return e;
}

void log_dir_checkpoint(struct log_dir *d, bool starts_only)
{
    struct errmsg why;

    if (atomic_load(&d->offline) != NULL)
        return;
    log_dir_each(d, settle_start, NULL);

    enum err e = starts_only ? save_starts(d, &why) : log_dir_write_checkpoints(d, &why);

    if (e == ERR_NO_SPACE)
        log_dir_no_space(d);
    else if (e == ERR_NO_DESCRIPTORS)
        log_dir_crowded(d);
    else if (e != ERR_NONE)
        log_dir_set_offline(d, why.text);
}
