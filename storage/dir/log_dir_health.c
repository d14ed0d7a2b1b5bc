#include "storage/dir/log_dir_health.h"

#include <stdio.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "storage/dir/log_manager.h"

#define URGENT_PROBE_EVERY_MS 100
#define PROBE_EVERY_MS        5000
#define OVERTAKEN_NS          UINT64_C(1500000000)
/* a sync occupies a disk about as long as this many bytes */
#define SYNC_WORK_BYTES (32u << 10)

struct log_dir_health log_manager_dir_health(const struct log_manager *m, int i)
{
    const struct log_dir *d = &m->dirs[i];

    return (struct log_dir_health){.path = d->path,
                                   .is_offline = log_dir_failure(d) != NULL,
                                   .is_full = atomic_load(&d->below_reserve)};
}

int log_manager_measured_count(const struct log_manager *m)
{
    return MIN(m->dir_count + (m->metadata_apart != NULL), DIRECTORY_VITALS_MAX);
}

static struct log_dir *measured_dir(const struct log_manager *m, int i)
{
    return i < m->dir_count ? &m->dirs[i] : m->metadata_apart;
}

static int32_t to_ms(uint64_t ns)
{
    return (int32_t)MIN(ns / 1000000, (uint64_t)INT32_MAX);
}

/* If a probe that began much later has ended, the one of `d` does not just wait in their queue. */
static bool has_overtaken(const struct log_dir *other, const struct log_dir *d)
{
    uint64_t running_ns = atomic_load(&d->probe_running_ns);

    return running_ns != 0 && atomic_load(&other->probe_began_ns) > running_ns + OVERTAKEN_NS;
}

/* If a much later probe has ended, the journal's frame does not just wait in the disk's queue. The
 * directory then reports no work, because the controller would take that for the stall's excuse. */
static bool has_hung_frame(const struct log_dir *d)
{
    uint64_t frame_ns = atomic_load(&d->journal.write_began_ns);

    return frame_ns != 0 && atomic_load(&d->probe_began_ns) > frame_ns + OVERTAKEN_NS;
}

/* The directories of one file system slow each other down, so they share their work. */
static uint64_t work_bytes(const struct log_manager *m, const struct log_dir *d)
{
    uint64_t bytes = 0;

    for (const struct log_dir *other = m->dirs; other < m->dirs + m->dir_count; other++)
        if ((d == m->metadata_apart ? other->budget->holds_metadata : other->budget == d->budget) &&
            (!has_overtaken(other, d) || MUTANT(754)))
            bytes += atomic_load(&other->write_back.written_bytes) +
                     atomic_load(&other->work_bytes) +
                     SYNC_WORK_BYTES * atomic_load(&other->sync_count);
    return bytes;
}

const char *log_manager_measure(const struct log_manager *m, int i, struct directory_vitals *out)
{
    const struct log_dir *d = measured_dir(m, i);
    size_t length = strlen(d->path);

    *out = (struct directory_vitals){.id = log_dir_id(d), .sync_age_ms = INT32_MAX};
    if (length < sizeof out->path)
        memcpy(out->path, d->path, length);
    else
        (void)snprintf(out->path, sizeof out->path, "...%.*s", (int)sizeof out->path - 4,
                       d->path + length - (sizeof out->path - 4));
    if (atomic_load(&d->offline) != NULL)
        return d->path;

    uint64_t now_ns = env_now_ns(m->env), running_ns = atomic_load(&d->probe_running_ns);
    uint64_t began_ns = atomic_load(&d->probe_began_ns), took_ns = atomic_load(&d->probe_took_ns);

    out->stall_ms = to_ms(log_dir_stall_ns(d));
    out->sync_ms = to_ms(running_ns != 0 ? MAX(took_ns, elapsed_ns(now_ns, running_ns)) : took_ns);
    if (began_ns != 0)
        out->sync_age_ms = to_ms(elapsed_ns(now_ns, began_ns));
    out->work_bytes = has_hung_frame(d) ? 0 : (int64_t)work_bytes(m, d);
    out->is_full = i < m->dir_count && atomic_load(&d->below_reserve);
    out->has_uncommitted = out->is_full && !atomic_load(&m->clocks[i].is_drained);
    return d->path;
}

void log_manager_probe(struct log_manager *m, bool is_urgent)
{
    uint64_t now_ns = env_now_ns(m->env);

    for (int i = 0; i < log_manager_measured_count(m); i++) {
        struct log_dir *d = measured_dir(m, i);
        uint64_t queued_ns = atomic_load(&d->probe_queued_ns);
        int32_t since_ms = to_ms(elapsed_ns(now_ns, queued_ns));

        if (queued_ns == 0 || since_ms >= (is_urgent ? URGENT_PROBE_EVERY_MS : PROBE_EVERY_MS))
            log_dir_probe(d);
    }
}
