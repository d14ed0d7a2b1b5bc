/* tests/sim/world/disk_speed.h -- a disk that is healthy but slow, such as a cloud volume.
 *
 * A sync first writes the file's unsynced bytes at the disk's bandwidth, behind those of earlier
 * syncs. It then takes a fixed latency, which syncs do not queue for. Both come on top of the
 * simulated disk's usual delays.
 */
#ifndef FLUXMQ_TESTS_SIM_DISK_SPEED_H
#define FLUXMQ_TESTS_SIM_DISK_SPEED_H

#include <stddef.h>
#include <stdint.h>

struct fiber;
struct inode;
struct volume;

/* All zeros is a disk without limits. The first two fields may be changed at any time. */
struct disk_speed {
    uint64_t sync_ns;
    uint64_t bytes_per_s;   /* 0: no limit */
    uint64_t written_bytes; /* for a caller that measures the load */
    uint64_t busy_until_ns;
    /* This fiber now does work that the real code leaves to a background thread, so it does not
     * wait for `sync_ns`. NULL: none. */
    const struct fiber *background;
};

void disk_speed_written(struct disk_speed *s, struct inode *i, size_t bytes);
/* These queue unsynced bytes, and return how long the caller must wait. */
uint64_t disk_speed_write_back(struct disk_speed *s, struct inode *i, uint64_t bytes);
uint64_t disk_speed_sync(struct disk_speed *s, struct inode *i);
uint64_t disk_speed_sync_all(struct disk_speed *s, struct volume *v);

#endif
