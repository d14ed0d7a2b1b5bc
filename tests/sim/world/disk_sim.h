/* tests/sim/world/disk_sim.h -- a machine's disk: what the process sees, and what is durable.
 *
 * A file's bytes are pages of 4 KiB. A page that was written holds, until it reaches the disk, what
 * the disk has of it; a name operation stays in its directory's journal until dir_sync. A power
 * failure decides for each (machine.h). Now and then dirty pages and names reach the disk by
 * themselves, and clean pages leave the page cache, so that reading them waits.
 *
 * [pool] calls take virtual time; on a worker's loop that is a violation (V3). The others only
 * offer the seed a point to switch at.
 */
#ifndef FLUXMQ_TESTS_SIM_DISK_SIM_H
#define FLUXMQ_TESTS_SIM_DISK_SIM_H

#include "protocol/base/env.h"
#include "tests/sim/world/disk_speed.h"
#include "tests/sim/world/machine.h"

struct disk;
struct volume;
struct small_disk;

extern const struct disk_ops disk_sim_ops;

/* These calls must not change the run. */
struct disk_observer {
    /* A call begins to wait for the disk. */
    void (*on_wait)(struct disk_observer *o);
    /* The path was just truncated, renamed or removed. */
    void (*on_change)(struct disk_observer *o, const char *path);
    /* A write to a file with FILE_DURABLE has begun, and then it has succeeded. */
    void (*on_durable_write)(struct disk_observer *o, const char *path, uint64_t offset,
                             const void *p, size_t size);
    void (*on_durable)(struct disk_observer *o, const char *path, uint64_t offset);
};

/* A sync takes up to `sync_ns_max`. */
struct disk *disk_new(struct sim *s, int machine, int64_t bytes, uint64_t sync_ns_max);
/* The longest wait for a file of the Raft log that has begun since the last call. */
uint64_t disk_take_longest_raft_wait_ns(struct disk *d);
void disk_free(struct disk *d);
void disk_set_observer(struct disk *d, struct disk_observer *o);
struct volume *disk_volume(struct disk *d);
struct disk_speed *disk_speed(struct disk *d);
/* A directory of the operator's, durable: "/data". */
void disk_make_directory(struct disk *d, const char *path);
/* The process that used it is gone: its locks and open files are not any more. */
void disk_on_crash(struct disk *d);
/* After that: what was not durable is, or is not. */
void disk_on_power_failure(struct disk *d);
void disk_set_fault(struct disk *d, const struct disk_fault_options *o);
/* From now on, files may take only `spare_bytes` more, and disk_space() does not show that. The
 * quota outlasts crashes, and DISK_FAULT_NONE lifts it. */
void disk_set_quota(struct disk *d, uint64_t spare_bytes);
/* See small_disk_begin(); NULL if it refuses. DISK_FAULT_NONE gives the disk its size back. */
struct small_disk *disk_make_small(struct disk *d, uint64_t usable_bytes);
/* What the open segments have allocated beyond their records, without partly filled pages. */
uint64_t disk_preallocated_bytes(struct disk *d);
bool disk_flip_bit(struct disk *d, const char *pattern, char what[256]);

/* For sendfile: exactly `size` bytes as the file holds them now; false when it has fewer. */
bool disk_sim_peek(struct file *f, uint64_t offset, void *p, size_t size);

/* A failed syncfs leaves an error in each file that it lost. As on Linux, the next process gets it.
 */
bool disk_has_unreported_errors(struct disk *d);
/* Drops those errors together with the files' clean pages, as mounting the disk again does. */
void disk_forget_errors(struct disk *d);
/* If DISK_FAULT_SYNC_EIO has a time, a failing sync or write-back of a segment takes that long, and
 * the file system does not count it, as XFS does not. Returns whether such a call has begun. */
bool disk_hides_error(const struct disk *d);
/* Whether any read has ever returned EIO. */
bool disk_has_failed_read(const struct disk *d);

#endif
