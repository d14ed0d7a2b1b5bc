/* broker/config/config_workers.h -- the default of the key `workers`. */
#ifndef FLUXMQ_BROKER_CONFIG_WORKERS_H
#define FLUXMQ_BROKER_CONFIG_WORKERS_H

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"

#define WORKERS_MAX 1024

/* One core in 16, rounded up, is left to the meta thread, the pools and the kernel. Under a CPU
 * limit, those can run on the machine's other cores. `cpu_limit` is INT64_MAX if there is none. */
static inline int config_default_workers(int cores, int64_t cpu_limit)
{
    int64_t workers = MIN((int64_t)cores - (cores + 15) / 16, cpu_limit);

    return (int)MIN(MAX(workers, INT64_C(1)), (int64_t)WORKERS_MAX);
}

#endif
