/* broker/config/config_risks.h -- settings that work, but leave a node less safe than the rest of
 * its file suggests. Most are steps of a change that an operator has not finished on this node.
 */
#ifndef FLUXMQ_BROKER_CONFIG_RISKS_H
#define FLUXMQ_BROKER_CONFIG_RISKS_H

#include "broker/config/config.h"

/* Returns the next risk as the rest of a sentence about the node, or NULL. `at` begins as 0. */
const char *config_risks_next(const struct config *c, const struct image *i, size_t *at);

#endif
