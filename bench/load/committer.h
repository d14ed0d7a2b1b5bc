/* bench/load/committer.h -- commits the offsets of a consumer that assigns its own partitions. */
#ifndef FLUXMQ_BENCH_COMMITTER_H
#define FLUXMQ_BENCH_COMMITTER_H

#include "protocol/wire/api.h"

struct committer {
    const char *port; /* of any node */
    struct str topic; /* The group has the same name. */
    int fd;           /* to the coordinator, or -1 */
};

/* `offsets` has one for each partition. Retries for a minute, and then ends the program. */
void committer_commit(struct committer *c, const int64_t *offsets, int32_t count);

#endif
