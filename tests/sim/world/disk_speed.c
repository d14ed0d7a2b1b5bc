#include "tests/sim/world/disk_speed.h"

#include "tests/sim/world/volume.h"

void disk_speed_written(struct disk_speed *s, struct inode *i, size_t bytes)
{
    s->written_bytes += bytes;
    if (s->bytes_per_s > 0)
        i->unsynced_bytes += bytes;
}

/* Queues the file's unsynced bytes, and returns when the disk will have written them. */
static uint64_t enqueue(struct disk_speed *s, struct inode *i)
{
    uint64_t now = sim_now(i->volume->sim), bytes = i->unsynced_bytes;

    i->unsynced_bytes = 0;
    if (s->bytes_per_s == 0)
        return now;
    s->busy_until_ns = MAX(s->busy_until_ns, now) + bytes * SIM_S(1) / s->bytes_per_s;
    return s->busy_until_ns;
}

static void flush_at(const struct disk_speed *s, struct sim *sim, uint64_t written_ns)
{
    uint64_t ns = written_ns - sim_now(sim) + s->sync_ns;

    if (ns > 0)
        fiber_sleep(sim, ns);
}

void disk_speed_sync(struct disk_speed *s, struct inode *i)
{
    flush_at(s, i->volume->sim, enqueue(s, i));
}

void disk_speed_sync_all(struct disk_speed *s, struct volume *v)
{
    uint64_t written_ns = sim_now(v->sim);

    list_for_each (n, &v->inodes)
        written_ns = enqueue(s, list_entry(n, struct inode, node));
    flush_at(s, v->sim, written_ns);
}
