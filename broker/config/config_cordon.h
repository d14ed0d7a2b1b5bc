/* broker/config/config_cordon.h -- cordoned.log.dirs: the log directories that get no new replicas
 * (KIP-1066).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_CORDON_H
#define FLUXMQ_BROKER_CONFIG_CORDON_H

#include "broker/config/config.h"

#define CORDON_KEY      "cordoned.log.dirs"
#define CORDON_EXPECTED "* or a list of entries of log.dirs"

/* The name of a log directory for clients. It stays relative if the working directory is unknown.
 */
struct str config_absolute_path(const struct config *c, struct arena *a, const char *path);
/* The index of a path in log.dirs, or -1. A relative entry also has its absolute path as a name. */
int config_log_dir_index(const struct config *c, struct str path);
/* Below DIRECTORY_MOVES_LEVEL, no directory is cordoned. */
bool config_is_cordoned(const struct config *c, const struct image *i, int index);
bool config_cordon_is_valid(const struct config *c, struct str value);
/* For a dynamic change. It accepts all other keys. */
MUST_USE enum err config_check_cordon(const struct config *c, const struct image *i,
                                      const struct config_entry *e, struct errmsg *why);

#endif
