#include "tests/sim/world/disk_speed.h"

#include "tests/sim/world/volume.h"

void disk_speed_written(struct disk_speed *s, struct inode *i, size_t bytes)
{
    s->written_bytes += bytes;
    if (s->bytes_per_s > 0)
        i->unsynced_bytes += bytes;
}

uint64_t disk_speed_write_back(struct disk_speed *s, struct inode *i, uint64_t bytes)
{
    uint64_t now = sim_now(i->volume->sim);

    bytes = MIN(bytes, i->unsynced_bytes);
    i->unsynced_bytes -= bytes;
    if (s->bytes_per_s == 0)
        return 0;
    s->busy_until_ns = MAX(s->busy_until_ns, now) + bytes * SIM_S(1) / s->bytes_per_s;
    return s->busy_until_ns - now;
}

uint64_t disk_speed_sync(struct disk_speed *s, struct inode *i)
{
    bool is_background = s->background != NULL && s->background == fiber_current(i->volume->sim);

    return disk_speed_write_back(s, i, UINT64_MAX) + (is_background ? 0 : s->sync_ns);
}

uint64_t disk_speed_sync_all(struct disk_speed *s, struct volume *v)
{
    uint64_t ns = 0;

    list_for_each (n, &v->inodes)
        ns = disk_speed_sync(s, list_entry(n, struct inode, node));
    return ns;
}
