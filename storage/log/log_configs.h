/* storage/log/log_configs.h -- one copy of each distinct log configuration of a node.
 *
 * A copy never changes, and lives as long as a log uses it. So there are never more copies than
 * logs.
 *
 * Thread: any. Nothing is locked under the table's lock, and appends and reads do not take it.
 */
#ifndef FLUXMQ_STORAGE_LOG_CONFIGS_H
#define FLUXMQ_STORAGE_LOG_CONFIGS_H

#include "protocol/base/hmap.h"
#include "storage/log/log.h"

struct log_configs {
    struct mutex lock;
    struct hmap copies;
};

void log_configs_init(struct log_configs *all, struct env *env);
void log_configs_deinit(struct log_configs *all);
/* Returns the copy of `wanted`, with its sizes brought into their ranges, and releases `old`. Each
 * of the two may be NULL. */
const struct log_config *log_configs_exchange(struct log_configs *all, const struct log_config *old,
                                              const struct log_config *wanted);

#endif
