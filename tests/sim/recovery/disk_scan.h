/* tests/sim/recovery/disk_scan.h -- finds the clients' records on a machine's disk. */
#ifndef FLUXMQ_TESTS_SIM_DISK_SCAN_H
#define FLUXMQ_TESTS_SIM_DISK_SCAN_H

#include "protocol/records/record_batch.h"
#include "tests/sim/world/machine.h"

enum copy_place { IN_REPLICA, IN_SALVAGE, IN_STRAY };

struct record_copy {
    uint32_t record; /* its number; 0: a marker */
    int64_t offset;
    uint64_t directory; /* its inode's number, which a rename keeps */
    enum copy_place place;
};

/* Zero it before its first use, and free `v`. */
struct disk_scan {
    struct record_copy *v;
    size_t count, capacity;
};

/* Adds what the segments hold at this instant. A replica's segment counts up to its first damage.
 * It takes no virtual time, and uses none of the product's storage code. */
void disk_scan_files(struct disk_scan *s, const struct machine *m);
/* Adds what an operator can get from the running node: the salvage entries that it lists, as the
 * product's reader returns them. If the node is not ready or holds a lock, its list cannot be read.
 * Entries may then be missing, and the result is false. */
bool disk_scan_salvage(struct disk_scan *s, struct machine *m);
void disk_scan_batch(struct disk_scan *s, const struct record_batch *b);

#endif
