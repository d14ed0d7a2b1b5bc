/* storage/dir/log_order.h -- the order in which a node visits its logs. */
#ifndef FLUXMQ_STORAGE_LOG_ORDER_H
#define FLUXMQ_STORAGE_LOG_ORDER_H

#include "storage/log/log.h"

/* Sorts by topic name, partition, topic id and log directory. `seed` is for a hash table. */
void log_order_sort(struct log **logs, size_t count, uint64_t seed);

#endif
