/* storage/dir/log_dir_shared_files.h -- how much space the deletion of a salvage entry would free.
 *
 * Kept records and the copy of a repaired replica are hard links, which free nothing while the log
 * has the same files.
 */
#ifndef FLUXMQ_STORAGE_LOG_DIR_SHARED_FILES_H
#define FLUXMQ_STORAGE_LOG_DIR_SHARED_FILES_H

#include "storage/dir/log_dir.h"
#include "storage/salvage/salvage.h"

/* [pool] Updates the catalog, unless the log has not changed since the last call. `path` is the
 * entry's directory. */
void log_manager_measure_own_bytes(struct log_manager *m, const struct salvage_entry *e,
                                   const char *path);

#endif
