/* broker/commands/predecessor.h -- waits for the previous process of this node to finish exiting.
 *
 * kill -9 returns before the kernel has closed the files of the process. A supervisor that starts
 * the node again at once would otherwise find the log directories locked or the ports in use.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_PREDECESSOR_H
#define FLUXMQ_BROKER_COMMANDS_PREDECESSOR_H

#include "broker/config/config.h"
#include "protocol/base/logger.h"

/* Blocks until the directories' locks and the ports are free, or until the bounds in
 * docs/reference/data-directories.md are reached. It takes nothing and reports no error: the start
 * that follows refuses what is still held. */
void wait_for_predecessor(const struct config *c, uint64_t silent_dirs, struct logger *logger);
/* Returns a bit for each of several log directories whose disk does not respond within a second.
 * The checks before the node starts leave those out, so that they do not hold the start. */
uint64_t find_silent_dirs(const struct config *c);

#endif
