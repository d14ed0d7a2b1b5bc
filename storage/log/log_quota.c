#include "storage/log/log_quota.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "protocol/base/reserve_file.h"
#include "storage/log/log_internal.h"

#define MIB            (UINT64_C(1) << 20)
#define FILE_BYTES_MIN (24 * MIB) /* what a quorum with little metadata needs */
/* SP9: the file is deleted below the first amount of usable space, and is created only if it leaves
 * the second. */
#define USABLE_BYTES_MIN       (64 * MIB)
#define USABLE_BYTES_TO_CREATE (192 * MIB)
/* A check that fails takes all that is left for a moment. The next one waits this many times as
 * long. */
#define PAUSE_FACTOR 10
#define PAUSE_NS_MAX UINT64_C(10000000000)

static void remove_named(struct log_dir *d, const char *name)
{
    char path[LOG_PATH_MAX];

    if (log_dir_failure(d) == NULL && log_dir_path(d, name, path)) /* D1 */
        (void)reserve_file_remove(d->env, path);
}

static void release(struct log_dir *d) REQUIRES(d->quota.lock)
{
    atomic_store(&d->quota.file_bytes, 0);
    if (atomic_exchange(&d->quota.has_file, false))
        remove_named(d, FILE_RESERVE);
    d->quota.checked_bytes = 0;
}

void log_quota_open(struct log_dir *d)
{
    remove_named(d, FILE_RESERVE);
    remove_named(d, FILE_RESERVE_PROBE);
}

void log_quota_close(struct log_dir *d)
{
    mutex_lock(&d->quota.lock);
    d->quota.is_closed = true;
    release(d);
    mutex_unlock(&d->quota.lock);
}

static void set_used_up(struct log_dir *d) REQUIRES(d->quota.lock)
{
    if (!atomic_exchange(&d->quota.is_used_up, true))
        log_warn(d->logger, "storage",
                 "log directory %s is full although its file system shows free space, so a disk "
                 "quota is used up; appends are refused until you raise the quota or free "
                 "space, and `fluxmq status` says how",
                 d->path);
    atomic_store(&d->below_reserve, true);
    release(d);
}

void log_quota_exceeded(struct log_dir *d, uint64_t bytes)
{
    if (MUTANT(237))
        return;
    mutex_lock(&d->quota.lock);
    d->quota.refused_bytes = MAX(d->quota.refused_bytes, bytes);
    set_used_up(d);
    mutex_unlock(&d->quota.lock);
}

bool log_quota_released(struct log_dir *d, enum err e)
{
    if (e != ERR_NO_SPACE || !atomic_load(&d->quota.has_file))
        return false;
    log_quota_exceeded(d, 0);
    return true;
}

bool log_quota_needs_check(const struct log_quota *q, uint64_t usable_bytes)
{
    return !atomic_load(&q->is_checked) ||
           (atomic_load(&q->has_file) && usable_bytes < USABLE_BYTES_MIN);
}

/* Whether the file can have `file_bytes`, with `spare_bytes` left beside it. */
static bool fits(struct log_dir *d, uint64_t file_bytes, uint64_t spare_bytes)
    REQUIRES(d->quota.lock)
{
    char path[LOG_PATH_MAX];

    if (file_bytes > 0 && log_dir_path(d, FILE_RESERVE, path)) {
        atomic_store(&d->quota.has_file, true);

        enum err e = reserve_file_fill(d->env, path, file_bytes);

        if (e != ERR_NONE) {
            release(d);
            return e != ERR_NO_SPACE; /* after another error, the next tick tries again */
        }
        atomic_store(&d->quota.file_bytes, file_bytes);
    }
    if (!log_dir_path(d, FILE_RESERVE_PROBE, path))
        return true;
    if (atomic_load(&d->quota.is_checked))
        return reserve_file_probe(d->env, path, spare_bytes) == spare_bytes;

    /* The first append after a start should not wait for a sync. */
    enum err e = reserve_file_fill(d->env, path, spare_bytes);

    remove_named(d, FILE_RESERVE_PROBE);
    return e != ERR_NO_SPACE;
}

/* The quorum's own reserve file covers a part of the need. A log manager without one, as in a
 * tool, keeps no file. */
static uint64_t file_bytes_for(struct log_dir *d, const struct quota_need *need)
{
    uint64_t ballast = d->calls->quorum_ballast_bytes(d->manager);
    uint64_t bytes = MAX(FILE_BYTES_MIN, need->own_bytes - MIN(need->own_bytes, ballast));
    uint64_t least = atomic_load(&d->quota.has_file)
                         ? USABLE_BYTES_MIN + bytes - MIN(bytes, d->quota.checked_bytes)
                         : USABLE_BYTES_TO_CREATE + bytes;

    return ballast > 0 && need->usable_bytes >= least ? bytes : 0;
}

static void check(struct log_dir *d, const struct quota_need *need) REQUIRES(d->quota.lock)
{
    struct log_quota *q = &d->quota;
    uint64_t file_bytes = file_bytes_for(d, need), bytes = MAX(file_bytes, need->own_bytes);

    if (file_bytes == 0)
        release(d);
    if (!atomic_load(&q->is_used_up) && (file_bytes == 0 || bytes < q->checked_bytes + MIB)) {
        q->checked_bytes = MIN(q->checked_bytes, bytes);
        return;
    }

    uint64_t began_ns = env_now_ns(d->env);
    uint64_t spare_bytes = bytes - file_bytes + MAX(LOG_SPACE_RESUME_BYTES, q->refused_bytes);

    q->checked_bytes = file_bytes > 0 ? bytes : 0;
    /* If the file system itself is nearly full, SP1 takes over. */
    if (need->usable_bytes < LOG_SPACE_RESUME_BYTES ||
        fits(d, file_bytes, MIN(spare_bytes, need->usable_bytes))) {
        q->refused_bytes = q->retry_ns = 0;
        atomic_store(&q->is_used_up, false);
        return;
    }
    set_used_up(d);

    uint64_t now_ns = env_now_ns(d->env);

    q->retry_ns = now_ns + MIN(PAUSE_FACTOR * elapsed_ns(now_ns, began_ns), PAUSE_NS_MAX);
}

void log_quota_check(struct log_dir *d, const struct quota_need *need, bool space_was_freed)
{
    struct log_quota *q = &d->quota;

    mutex_lock(&d->quota.lock);
    if (!q->is_closed && (space_was_freed || env_now_ns(d->env) >= q->retry_ns))
        check(d, need);
    atomic_store(&q->is_checked, true);
    mutex_unlock(&d->quota.lock);
}
