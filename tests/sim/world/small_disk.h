/* tests/sim/world/small_disk.h -- a disk that is small enough for the clients' records to fill it,
 * and the oracles of the space budget (storage/log/log_space.h). The oracles count what the volume
 * has allocated; they do not use the budget's own numbers.
 */
#ifndef FLUXMQ_TESTS_SIM_SMALL_DISK_H
#define FLUXMQ_TESTS_SIM_SMALL_DISK_H

#include "tests/sim/world/volume.h"

struct node;

struct small_disk {
    struct volume *volume;    /* NULL: the disk has its usual size, and nothing is checked */
    uint64_t usual_bytes;     /* that size */
    uint64_t other_bytes_min; /* the least that files other than segments have taken */
    uint64_t lent_bytes;      /* what the cleaner may have borrowed of the reserve so far (SP4) */
    uint64_t within_bound_ns; /* when SP2 last held, or could not be judged */
};

bool small_disk_is_segment(const char *path);
/* False while the node has a claim in progress, which it made for the larger disk. */
bool small_disk_may_begin(const struct node *n);
/* Shrinks the volume, so that records have about `usable_bytes` left above the reserve. Returns
 * false while the quorum lacks its reserve file, for which it would need more. */
bool small_disk_begin(struct small_disk *s, struct volume *v, uint64_t usable_bytes);
void small_disk_end(struct small_disk *s);

/* The node reads the free space. */
void small_disk_observe(struct small_disk *s);
/* SP1 and SP4: the segment at `path` has just grown by `bytes`. */
void small_disk_check_reserve(struct small_disk *s, const char *path, uint64_t bytes);
/* SP2, several times a second. `n` is NULL while the node is not ready. `undisturbed`: nothing
 * keeps it from releasing preallocation. */
void small_disk_check_node(struct small_disk *s, const struct node *n, uint64_t preallocated_bytes,
                           bool undisturbed);

#endif
