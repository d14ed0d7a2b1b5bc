/* storage/log/log_read_turn.h -- gives a follower's cold reads the disk's spare bandwidth.
 *
 * Otherwise they would take bandwidth from write-back, until the backlog throttles the producers.
 *
 * Invariant
 *  WB7 While the in-sync logs of a directory have a backlog of more than 16 units, a large read
 *      waits until six times its size has been written back, but at most half a second. A load that
 *      only checks bytes of the page cache does not wait.
 */
#ifndef FLUXMQ_STORAGE_LOG_READ_TURN_H
#define FLUXMQ_STORAGE_LOG_READ_TURN_H

#include "storage/log/log.h"

/* [pool] */
void log_read_turn_await(struct log *l, int64_t offset, size_t bytes);

#endif
