/* storage/dir/log_dir_health.h -- the state of a log directory, without a call to its disk.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_STORAGE_LOG_DIR_HEALTH_H
#define FLUXMQ_STORAGE_LOG_DIR_HEALTH_H

#include "protocol/base/directory_vitals.h"
#include "storage/dir/log_dir.h"

struct log_dir_health {
    const char *path;
    bool is_offline, is_full; /* a late directory is neither */
};

struct log_dir_health log_manager_dir_health(const struct log_manager *m, int i);

/* The *measured* directories are the log directories, and then metadata.log.dir if it is apart. */
int log_manager_measured_count(const struct log_manager *m);
/* Returns the directory's whole path. */
const char *log_manager_measure(const struct log_manager *m, int i, struct directory_vitals *out);
/* Starts the probes that are due. Urgent ones are due much sooner. */
void log_manager_probe(struct log_manager *m, bool is_urgent);
/* The node has begun to stop. From now on, each stalled directory is named in the log. */
void log_manager_expect_stop(struct log_manager *m);

#endif
