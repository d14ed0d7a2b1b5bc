/* protocol/base/late_directory.h -- a log directory is *late* if its disk has stalled while the
 * node started, and the node has gone on without it. It *arrives* when its logs are open, or when
 * it has failed. docs/internals/storage.md has the steps.
 *
 * Invariants
 *  LD1  Until a late directory has arrived, only the threads that open it see its logs.
 *  LD2  A replica that may be in a late directory leaves the ISR and stays in the ELR. It does not
 *       lead, and is not created or made again in another directory.
 *  LD3  When the directory arrives, Q26 judges it by the last incarnation that had registered it.
 *  LD4  A replica whose directory the image does not know is served earlier only from an open
 *       directory that has lost nothing. By DM1, no other copy can have more records then.
 */
#ifndef FLUXMQ_BASE_LATE_DIRECTORY_H
#define FLUXMQ_BASE_LATE_DIRECTORY_H

#include "protocol/base/bytes.h"

/* DescribeLogDirs gives this as the reason why the directory is out of use. */
#define LATE_DIRECTORY_REASON                                                                      \
    "its disk has stalled during the node's start, and the node serves its replicas as soon as "   \
    "the disk responds"

/* The image remembers so many for a broker. The replicas of a further one count as lost. */
#define LATE_DIRECTORIES_MAX 256

struct late_directory {
    struct uuid id;
    struct uuid incarnation; /* LD3 */
};

/* In the place of an unknown directory while the broker has a late one (LD4). Kafka reserves the
 * first 100 ids, so no directory has this one. */
static inline struct uuid late_directory_unplaced(void)
{
    return (struct uuid){.b[15] = 99};
}

static inline bool late_directory_is_unplaced(const struct uuid *id)
{
    struct uuid unplaced = late_directory_unplaced();

    return uuid_eq(id, &unplaced);
}

#endif
