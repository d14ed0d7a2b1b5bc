/* broker/client/kept_drops.h -- what a restore would lack if some brokers left the cluster.
 *
 * A copy counts as staying only if its broker has responded. If a leaving broker has not responded,
 * it is taken to have the deleted topics of which it had a replica.
 *
 * Thread: any; no I/O.
 */
#ifndef FLUXMQ_BROKER_CLIENT_KEPT_DROPS_H
#define FLUXMQ_BROKER_CLIENT_KEPT_DROPS_H

#include "broker/client/kept_plan.h"

struct kept_drop {
    int32_t partition_count; /* that would lose records, or may */
    int64_t offset_count;    /* -1: not known */
};

/* Strays drop nothing here, because they are listed as salvage entries. */
struct kept_drop kept_drops_count(const struct kept_survey *survey,
                                  const struct kept_source *source, struct int32_array leaving);

#endif
