#include "storage/dir/log_late.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/late_directory.h"
#include "storage/dir/log_manager.h"

/* Once one directory is late, the others on its controller are likely to be too. */
#define FURTHER_PATIENCE_PART 5
/* A directory that opens no log for this many times the patience is late even if it completes
 * probes, because one operation can hang on a disk that works. */
#define HANGING_PATIENCES 6
#define STEP_POLL_NS      UINT64_C(250000)
#define PROBE_AFTER_MS    1000
#define WARN_EVERY_MS     10000

static struct dir_start *start_of(const struct log_dir *d)
{
    return &d->manager->clocks[d->index].start;
}

/* ---- becoming late ---- */

static void warn(struct log_dir *d)
{
    atomic_store(&start_of(d)->warned_ns, env_now_ns(d->env));
    log_warn(d->logger, "storage",
             "the start has to wait for the disk of %s, which is busy or stalled. From "
             "fluxmq.version 21 on, "
             "the node serves its other log directories meanwhile (see "
             "docs/operate/troubleshooting.md)",
             d->path);
}

/* Under the manager's lock. */
static void set_late(struct log_dir *d)
{
    const char *none = NULL;

    atomic_store(&d->is_late, true);
    (void)atomic_compare_exchange_strong(&d->offline, &none, log_dir_late_reason);
}

/* ---- the steps before the survey ---- */

static enum err take_step(struct log_dir *d, enum start_step step, struct errmsg *why)
{
    if (step == START_OPEN)
        return log_dir_open(d, start_of(d)->adopts, why);
    if (step == START_FORMAT)
        return log_dir_failure(d) == NULL ? log_dir_format(d, why) : ERR_NONE;
    log_space_prepare(d);
    return ERR_NONE;
}

/* The node has started, so a directory that it would have refused only goes offline. */
static void resume(struct job *j)
{
    struct dir_start *s = CONTAINER_OF(j, struct dir_start, job);
    struct log_dir *d = CONTAINER_OF(s, struct dir_clock, start)->dir;
    struct log_manager *m = d->manager;
    enum err e = s->result;

    if (e == ERR_NONE && log_dir_failure(d) == NULL)
        e = log_dir_check_meta(d, &s->why); /* the cluster id may not have been known before */
    while (e == ERR_NONE && s->step < START_SPACE && !m->closing)
        e = take_step(d, ++s->step, &s->why);
    if (e != ERR_NONE)
        log_dir_set_offline(d, s->why.text);
    if (log_dir_failure(d) != NULL || m->closing) {
        (void)log_dir_end_opening(d);
    } else {
        mutex_lock(&m->lock);
        log_space_join(d, m->dir_count, m->metadata);
        mutex_unlock(&m->lock);
        log_dir_open_logs_late(d);
    }
    log_manager_unref(m);
}

void log_dir_resume_start(struct log_dir *d)
{
    struct dir_start *s = start_of(d);

    if (atomic_fetch_add(&s->resume_votes, 1) == 0)
        return;
    s->job.work = resume;
    log_manager_ref(d->manager);
    log_dir_submit(d, JOB_LONG, &s->job);
}

static void run_step(struct job *j)
{
    struct dir_start *s = CONTAINER_OF(j, struct dir_start, job);
    struct log_dir *d = CONTAINER_OF(s, struct dir_clock, start)->dir;
    struct log_manager *m = d->manager;

    s->result = take_step(d, s->step, &s->why);
    mutex_lock(&m->lock);
    bool is_late = atomic_load(&d->is_late);

    s->is_step_running = false;
    mutex_unlock(&m->lock);
    if (is_late)
        log_dir_resume_start(d);
    log_manager_unref(m);
}

enum err log_dir_start_step(struct log_dir *d, enum start_step step, struct errmsg *why)
{
    struct log_manager *m = d->manager;
    struct dir_start *s = start_of(d);

    if (atomic_load(&d->is_late))
        return ERR_NONE;
    if (s->patience_ns == 0)
        return take_step(d, step, why);

    uint64_t deadline_ns =
        env_now_ns(m->env) +
        s->patience_ns / (log_manager_late_path(m) != NULL ? FURTHER_PATIENCE_PART : 1);

    s->step = step;
    s->is_step_running = true;
    s->job.work = run_step;
    log_manager_ref(m);
    log_dir_submit(d, JOB_LONG, &s->job);
    for (bool is_running = true; is_running && !atomic_load(&d->is_late);) {
        disk_pause(m->env, STEP_POLL_NS);
        mutex_lock(&m->lock);
        is_running = s->is_step_running;
        if (is_running && env_now_ns(m->env) >= deadline_ns)
            set_late(d);
        mutex_unlock(&m->lock);
    }
    if (atomic_load(&d->is_late)) {
        warn(d);
        return ERR_NONE;
    }
    if (s->result != ERR_NONE)
        *why = s->why;
    return s->result;
}

/* ---- the survey and the recovery ---- */

void log_dir_add_opened(struct log_dir *d, struct log *l)
{
    struct dir_start *s = start_of(d);

    mutex_lock(&d->lock);
    if (s->log_count == s->log_capacity) {
        s->log_capacity = MAX(s->log_capacity * 2, (size_t)64);
        s->logs = xrealloc(s->logs, s->log_capacity * sizeof(struct log *));
    }
    s->logs[s->log_count++] = l;
    mutex_unlock(&d->lock);
    atomic_fetch_add(&d->log_count, 1);
}

static void forget_opened(struct dir_start *s)
{
    free(s->logs);
    s->logs = NULL;
    s->log_count = s->log_capacity = 0;
}

static void list_opened(struct log_dir *d)
{
    struct dir_start *s = start_of(d);

    for (size_t i = 0; i < s->log_count; i++) {
        atomic_fetch_sub(&d->log_count, 1); /* the table counts it again */
        log_manager_insert(d->manager, s->logs[i]);
    }
    forget_opened(s);
}

/* The directory is left as after a crash, which the next start recovers. */
static void abandon(struct log_dir *d)
{
    struct dir_start *s = start_of(d);

    for (size_t i = 0; i < s->log_count; i++) {
        mutex_lock(&s->logs[i]->lock);
        s->logs[i]->closed = true;
        log_unlock(s->logs[i]);
        log_leave_lists(s->logs[i]);
        log_unref(s->logs[i]);
    }
    forget_opened(s);
    if (d->lock_file != NULL)
        file_unref(d->lock_file);
    d->lock_file = NULL;
}

bool log_dir_end_opening(struct log_dir *d)
{
    struct log_manager *m = d->manager;
    struct dir_start *s = start_of(d);

    mutex_lock(&m->lock);
    bool is_late = atomic_load(&d->is_late), is_abandoned = s->is_abandoned;

    s->has_ended = true;
    s->opening = NULL;
    mutex_unlock(&m->lock);
    if (!is_late)
        list_opened(d);
    else if (is_abandoned)
        abandon(d);
    return !is_late;
}

void log_dir_close_late(struct log_dir *d)
{
    struct dir_start *s = start_of(d);

    mutex_lock(&d->manager->lock);
    bool has_ended = s->has_ended;

    s->is_abandoned = true;
    mutex_unlock(&d->manager->lock);
    if (has_ended)
        abandon(d);
}

/* The recovery of one large log takes long on a healthy disk too. A probe tells it from a stall. */
static bool is_stalled(struct log_dir *d, uint64_t now_ns)
{
    struct dir_start *s = start_of(d);
    int log_count = atomic_load(&d->log_count);

    if (s->progress_ns == 0 || log_count != s->seen_log_count)
        s->progress_ns = now_ns;
    s->seen_log_count = log_count;

    uint64_t waited_ns = elapsed_ns(now_ns, s->progress_ns);

    if (MIN(waited_ns, elapsed_ns(now_ns, atomic_load(&d->probe_queued_ns))) >=
        ns_of_ms(PROBE_AFTER_MS))
        log_dir_probe(d);
    return waited_ns >= HANGING_PATIENCES * s->patience_ns ||
           MIN(waited_ns, elapsed_ns(now_ns, atomic_load(&d->io_progress_ns))) >= s->patience_ns;
}

static void watch(struct log_dir *d, uint64_t now_ns)
{
    struct log_manager *m = d->manager;
    struct dir_start *s = start_of(d);

    mutex_lock(&m->lock);
    bool has_ended = s->has_ended, is_awaited = s->opening != NULL;

    mutex_unlock(&m->lock);
    if (atomic_load(&d->is_late) && !has_ended &&
        elapsed_ns(now_ns, atomic_load(&s->warned_ns)) >= ns_of_ms(WARN_EVERY_MS))
        warn(d);
    if (!is_awaited || !is_stalled(d, now_ns))
        return;
    mutex_lock(&m->lock);
    struct opening *o = s->opening;

    s->opening = NULL;
    if (o != NULL)
        set_late(d);
    mutex_unlock(&m->lock);
    if (o == NULL)
        return;
    warn(d);
    opening_end_dir(o, d);
}

void log_manager_watch_start(struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        if (m->clocks[i].start.patience_ns != 0)
            watch(&m->dirs[i], env_now_ns(m->env));
}

/* ---- arriving ---- */

const char *log_manager_late_path(const struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        if (atomic_load(&m->dirs[i].is_late))
            return m->dirs[i].path;
    return NULL;
}

bool log_manager_has_open_dir(const struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        if (atomic_load(&m->dirs[i].offline) == NULL)
            return true;
    return false;
}

bool log_manager_dir_is_intact(struct log_manager *m, int index)
{
    struct log_dir *d = &m->dirs[index];

    mutex_lock(&d->lock);
    bool is_intact = atomic_load(&d->offline) == NULL && d->doubt.text[0] == '\0';

    mutex_unlock(&d->lock);
    return is_intact;
}

int log_manager_find_arrived(struct log_manager *m)
{
    int found = -1;

    mutex_lock(&m->lock);
    for (int i = m->dir_count - 1; i >= 0; i--)
        if (atomic_load(&m->dirs[i].is_late) && m->clocks[i].start.has_ended)
            found = i;
    mutex_unlock(&m->lock);
    return found;
}

void log_manager_admit(struct log_manager *m, int index,
                       bool (*is_in_use)(void *ctx, const struct log_identity *id), void *ctx)
{
    struct log_dir *d = &m->dirs[index];
    struct dir_start *s = start_of(d);
    const char *late = log_dir_late_reason;
    struct errmsg why = {""};
    size_t kept = 0;

    if (log_dir_refuse_copy(d, &why) != ERR_NONE)
        log_dir_set_offline(d, why.text);
    for (size_t i = 0; i < s->log_count; i++) {
        struct log *l = s->logs[i];

        if (is_in_use == NULL || !is_in_use(ctx, &l->id))
            s->logs[kept++] = l;
        else
            log_manager_set_aside_because(m, l, SALVAGE_MOVED,
                                          "the node already uses a copy in another log directory");
    }
    s->log_count = kept;
    /* No checkpoint may be written before the table has all the directory's logs. */
    list_opened(d);
    atomic_store(&d->is_late, false);
    if (atomic_compare_exchange_strong(&d->offline, &late, NULL))
        log_info(m->logger, "storage",
                 "the disk of %s has responded, and its %zu partitions are open", d->path, kept);
}
