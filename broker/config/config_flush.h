/* broker/config/config_flush.h -- whether this node's own settings opt out of synced writes.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_FLUSH_H
#define FLUXMQ_BROKER_CONFIG_FLUSH_H

#include "broker/config/config.h"

#define FLUSH_DEFAULT_KEY "log.flush.interval.messages"

/* Whether the file, the environment or the command line sets that key above 1. */
bool config_flush_file_opts_out(const struct config *c);
/* Whether the key is above 1 here by a setting that the other brokers need not share: that static
 * one, or this broker's dynamic one. It is false below DURABLE_DEFAULT_LEVEL. */
bool config_flush_node_opts_out(const struct config *c, const struct image *i);

#endif
