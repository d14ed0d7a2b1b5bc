/* broker/cluster/voter_repair.h -- what `fluxmq repair` does to the metadata log of a stopped
 * voter.
 *
 * If the repair discards entries, the metadata goes back in time as it does in a restore. So a
 * recovery follows (Q37). Until that is complete, a note keeps the node from starting, and makes a
 * repeated repair finish it.
 *
 * Thread: one. It blocks. The caller holds the lock of the directory.
 */
#ifndef FLUXMQ_BROKER_VOTER_REPAIR_H
#define FLUXMQ_BROKER_VOTER_REPAIR_H

#include "protocol/base/env.h"
#include "storage/format/checkpoint.h"

struct voter_repair {
    struct env *env;
    const char *directory;              /* the node's metadata directory */
    const struct meta_properties *meta; /* of that directory */
    bool acts;                          /* false: only print the first steps */
    void (*print)(void *ctx, const char *step);
    void *ctx;
    bool was_damaged; /* a result */
    uint32_t wait_ms; /* a result, as in struct recovery */
};

/* ERR_CONFIG: the cluster has other voters, and `why` says what to do instead. */
MUST_USE enum err voter_repair_run(struct voter_repair *r, struct errmsg *why);

#endif
