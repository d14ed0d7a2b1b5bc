/* storage/log/log_dir_state.c -- the parts of a log directory that its logs read and change
 * themselves. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "protocol/base/late_directory.h"
#include "protocol/base/striped_map.h"
#include "storage/log/log_internal.h"

const char log_dir_late_reason[] = LATE_DIRECTORY_REASON;

bool log_dir_path(const struct log_dir *d, const char *name, char out[LOG_PATH_MAX])
{
    int n = snprintf(out, LOG_PATH_MAX, "%s/%s", d->path, name);

    return n > 0 && n < LOG_PATH_MAX;
}

/* A metadata directory without partitions has the index -1, and so the node's set. */
int log_dir_pool_set(const struct log_dir *d)
{
    return 1 + d->index % (POOL_SETS_MAX - 1);
}

void log_dir_submit(struct log_dir *d, enum job_class class, struct job *j)
{
    env_pool_submit_to(d->env, log_dir_pool_set(d), class, j);
}

void log_dir_no_space(struct log_dir *d)
{
    struct space_account a = log_account_of(d);

    /* Other files have taken the reserve, and a client's write would evict enough to restore it. */
    if (a.free_bytes == 0 && a.last_copy_bytes >= (int64_t)LOG_SPACE_RESUME_BYTES)
        return;
    atomic_store(&d->quota.write_failed, true);
    if (!atomic_exchange(&d->below_reserve, true))
        log_warn(d->logger, "storage",
                 "log directory %s: no space left; appends are refused until you free space, "
                 "and `fluxmq status` says how",
                 d->path);
}

void log_dir_crowded(struct log_dir *d)
{
    if (!atomic_exchange(&d->crowded, true))
        log_warn(d->logger, "storage",
                 "log directory %s: the file descriptor limit is reached; idle partitions are "
                 "being closed, and other partitions wait for a descriptor. Raise the limit "
                 "(ulimit -Hn, LimitNOFILE=)",
                 d->path);
}

void log_dir_start_moved(struct log_dir *d)
{
    mutex_lock(&d->lock);
    d->starts_dirty = true;
    mutex_unlock(&d->lock);
}

void log_dir_doubt(struct log_dir *d, const char *fmt, ...)
{
    struct errmsg why;
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(why.text, sizeof why.text, fmt, args);
    va_end(args);
    mutex_lock(&d->lock);
    if (d->doubt.text[0] == '\0')
        d->doubt = why;
    d->doubt_is_of_moves = false;
    mutex_unlock(&d->lock);
}

struct log **log_dir_active_logs(struct log_dir *d, size_t *count)
{
    struct log **v = NULL;
    size_t n = 0, capacity = 0;

    mutex_lock(&d->lock);
    list_for_each (node, &d->active) {
        if (n == capacity) {
            capacity = MAX(capacity * 2, (size_t)64);
            v = xrealloc(v, capacity * sizeof(struct log *));
        }
        v[n++] = log_ref(list_entry(node, struct log, active_node));
    }
    mutex_unlock(&d->lock);
    *count = n;
    return v;
}

#define SLOTS_PER_CACHE_LINE 8

int log_dir_io_begin(struct log_dir *d)
{
    uint64_t now = env_now_ns(d->env);

    /* Every append comes here. Each thread has its own stack, so that address spreads the threads
     * over the cache lines of the slots. The choice of a slot changes no result. */
    uint64_t line = ((uintptr_t)__builtin_frame_address(0) >> 16) * STRIPE_SPREAD >> 56;

    for (int k = 0; k < IO_SLOTS; k++) {
        int i = (int)((line * SLOTS_PER_CACHE_LINE + (uint64_t)k) % IO_SLOTS);
        uint64_t none = 0;

        if (atomic_compare_exchange_strong(&d->io_began_ns[i], &none, MAX(now, (uint64_t)1)))
            return (d->index + 1) * IO_SLOTS + i;
    }
    return -1; /* more at once than slots: the oldest are in */
}

void log_dir_io_end(struct log_dir *d, int slot)
{
    unsigned own = (unsigned)(slot - (d->index + 1) * IO_SLOTS);

    if (own < IO_SLOTS)
        atomic_store(&d->io_began_ns[own], 0);
    else if (slot >= 0) /* the caller's log has moved to `d` meanwhile */
        atomic_store(&log_dir_sibling(d, slot / IO_SLOTS - 1)->io_began_ns[slot % IO_SLOTS], 0);
}

void log_dir_note_progress(struct log_dir *d)
{
    atomic_store(&d->io_progress_ns, env_now_ns(d->env));
    atomic_fetch_add(&d->sync_count, 1);
}

#define UNRESPONSIVE_NS UINT64_C(150000000)

bool log_dir_is_unresponsive(const struct log_dir *d)
{
    return d->calls->stall_ns(d) >= UNRESPONSIVE_NS;
}

/* The disk has the first `changed` changes. */
void log_dir_names_synced(struct log_dir *d, uint64_t changed)
{
    for (uint64_t was = atomic_load(&d->names_synced);
         was < changed && !atomic_compare_exchange_weak(&d->names_synced, &was, changed);)
        ;
}

enum err log_dir_sync_names(struct log_dir *d, uint64_t change, struct errmsg *why)
{
    uint64_t changed = atomic_load(&d->names_changed);

    if (atomic_load(&d->names_synced) >= change)
        return ERR_NONE;

    enum err e = dir_sync(d->env, d->path, why);

    if (e == ERR_NONE)
        log_dir_names_synced(d, changed);
    return e;
}

/* TOPIC-N.<32 hex digits>-delete, the topic cut so that it stays a legal name. */
void log_dir_name_aside(struct log_dir *d, const char *folder, const char *suffix, char out[256])
{
    uint64_t id[2] = {env_random_u64(d->env), env_random_u64(d->env)};

    (void)snprintf(out, 256, "%.*s.%016llx%016llx%s", (int)(254 - 33 - strlen(suffix)), folder,
                   (unsigned long long)id[0], (unsigned long long)id[1], suffix);
}

bool log_make_trash(struct log *l, char out[LOG_PATH_MAX])
{
    char folder[288], name[256];
    struct errmsg ignored;

    log_name(l, folder);
    log_dir_name_aside(l->dir, folder, "-delete", name);
    return log_dir_path(l->dir, name, out) && disk_mkdir(l->env, out, &ignored) == ERR_NONE;
}
