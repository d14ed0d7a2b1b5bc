/* storage/dir/log_health.c -- tells a busy disk from one that hangs [H9].
 *
 * An operation on a busy disk can be old while the disk works through its queue. So a disk counts
 * as stalled only for as long as an operation has been waiting and no sync has completed. Other
 * operations prove nothing, because they may not need the disk or the journal. If the logs have
 * nothing to sync meanwhile, a probe syncs a file of one byte.
 *
 * But all commits of a directory wait behind its one frame in flight. So the age of that frame
 * counts as a stall, whatever else the disk completes. */
#include "storage/dir/log_manager.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/untimed_file.h"

/* An operation that takes longer than this hangs, even if the rest of the disk works. */
#define OPERATION_NS_MAX (UINT64_C(30) * 1000000000u)
#define PROBE_AFTER_NS   UINT64_C(500000000)
/* A sync sleeps about this often. If the node is short of CPU, each wake-up takes as long as the
 * probe waited for its thread, and that time is not the disk's. */
#define PROBE_WAKE_UPS 4

static uint64_t oldest_age_ns(const struct log_dir *d, uint64_t now_ns)
{
    uint64_t oldest = 0;

    for (int i = 0; i < IO_SLOTS; i++) {
        uint64_t began_ns = atomic_load(&d->io_began_ns[i]);

        if (began_ns != 0 && now_ns > began_ns)
            oldest = MAX(oldest, now_ns - began_ns);
    }
    return oldest;
}

static uint64_t stall_ns(const struct log_dir *d, uint64_t now_ns)
{
    uint64_t age_ns = oldest_age_ns(d, now_ns), progress_ns = atomic_load(&d->io_progress_ns);
    uint64_t frame_ns = atomic_load(&d->journal.write_began_ns);

    /* If partitions lie on other file systems, the progress may be that of another disk. */
    if (age_ns > OPERATION_NS_MAX || atomic_load(&d->shared->spans_file_systems))
        return age_ns;
    return MAX(MIN(age_ns, elapsed_ns(now_ns, progress_ns)),
               frame_ns != 0 ? elapsed_ns(now_ns, frame_ns) : 0);
}

uint64_t log_dir_stall_ns(const struct log_dir *d)
{
    return stall_ns(d, env_now_ns(d->env));
}

static uint64_t greatest(const struct log_manager *m,
                         uint64_t (*of_dir)(const struct log_dir *d, uint64_t now_ns))
{
    uint64_t now_ns = env_now_ns(m->env), most = 0;

    /* A late directory serves nothing, so its stall must not get the node fenced. */
    for (int i = 0; i < m->dir_count; i++)
        if (!atomic_load(&m->dirs[i].is_late))
            most = MAX(most, of_dir(&m->dirs[i], now_ns));
    return most;
}

uint64_t log_manager_oldest_io_ns(const struct log_manager *m)
{
    return greatest(m, oldest_age_ns);
}

uint64_t log_manager_disk_stall_ns(const struct log_manager *m)
{
    return greatest(m, stall_ns);
}

/* A slow probe is repeated, so that its result does not outlast the fault. */
static bool is_suspect(const struct log_dir *d)
{
    return log_dir_stall_ns(d) >= PROBE_AFTER_NS ||
           atomic_load(&d->probe_took_ns) >= PROBE_AFTER_NS;
}

/* A failure is not reported: the disk may just be full, and the logs notice real errors. */
static void probe(struct log_dir *d, const char *path)
{
    uint64_t began_ns = MAX(env_now_ns(d->env), (uint64_t)1);
    uint64_t cpu_wait_ns = PROBE_WAKE_UPS * elapsed_ns(began_ns, atomic_load(&d->probe_queued_ns));
    /* The routine probes of a healthy directory must not hide the slow calls of another. */
    unsigned flags = is_suspect(d) ? FILE_CREATE : FILE_CREATE | FILE_UNTIMED;
    int slot = log_dir_io_begin(d);
    struct errmsg ignored;
    struct file *f;

    atomic_store(&d->probe_running_ns, began_ns + cpu_wait_ns);

    bool is_open = file_open(d->env, path, flags, &f, &ignored) == ERR_NONE;
    bool is_synced = is_open && file_write(f, 0, "\n", 1, &ignored) == ERR_NONE &&
                     file_sync(f, &ignored) == ERR_NONE;

    if (is_synced)
        log_dir_note_progress(d);
    atomic_store(&d->probe_took_ns, elapsed_ns(env_now_ns(d->env), began_ns + cpu_wait_ns));
    atomic_store(&d->probe_began_ns, is_synced ? began_ns : 0);
    atomic_store(&d->probe_running_ns, 0);
    if (is_open) {
        file_unref(f);
        (void)!disk_unlink(d->env, path, &ignored);
    }
    log_dir_io_end(d, slot);
}

static void run_probe(struct job *j)
{
    struct log_dir *d = CONTAINER_OF(j, struct log_dir, probe_job);
    char path[LOG_PATH_MAX];

    if (!d->manager->closing && log_dir_path(d, FILE_PROBE, path))
        probe(d, path);
    atomic_store(&d->probing, false);
    log_manager_unref(d->manager);
}

void log_dir_probe(struct log_dir *d)
{
    if (atomic_load(&d->offline) != NULL || atomic_exchange(&d->probing, true))
        return;
    atomic_store(&d->probe_queued_ns, env_now_ns(d->env));
    d->probe_job.work = run_probe;
    log_manager_ref(d->manager);
    log_dir_submit(d, JOB_PROBE, &d->probe_job);
}

void log_dir_probe_if_stalled(struct log_dir *d)
{
    if (is_suspect(d))
        log_dir_probe(d);
}

/* ---- metrics ---- */

static double oldest_io_seconds(void *ctx)
{
    return (double)log_manager_oldest_io_ns(ctx) / 1e9;
}

static double stall_seconds(void *ctx)
{
    return (double)log_manager_disk_stall_ns(ctx) / 1e9;
}

static double backlog_bytes(void *ctx)
{
    struct log_manager *m = ctx;
    uint64_t bytes = 0;

    for (int i = 0; i < m->dir_count; i++)
        bytes += log_write_back_backlog(&m->dirs[i]);
    return (double)bytes;
}

static double throttled_partitions(void *ctx)
{
    struct log_manager *m = ctx;
    int logs = 0;

    for (int i = 0; i < m->dir_count; i++)
        logs += log_write_back_throttled(&m->dirs[i]);
    return logs;
}

void log_manager_register_disk_metrics(struct log_manager *m, struct metrics *metrics)
{
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_oldest_io_seconds", "",
                         "Age of the oldest unfinished disk operation", oldest_io_seconds, m);
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_disk_stall_seconds", "",
                         "Time for which an operation has waited while the disk completed no sync",
                         stall_seconds, m);
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_write_back_backlog_bytes", "",
                         "Appended bytes that wait to be written to the disk", backlog_bytes, m);
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_throttled_partitions", "",
                         "Partitions whose appends are slowed because the disk is behind",
                         throttled_partitions, m);
}
