/* broker/commands/backup.h -- reads and writes a backup of the metadata on the local disk.
 * raft-meta/fsm/backup_file.h has the format.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_BACKUP_H
#define FLUXMQ_BROKER_COMMANDS_BACKUP_H

#include "raft-meta/fsm/backup_file.h"

MUST_USE bool cli_backup_read(const char *path, struct backup *out, struct errmsg *why);
/* Writes a new file with mode 0600, syncs it, and renames it to `path`. If it fails, a file that
 * was at `path` is unchanged. It replaces nothing but a regular file. */
MUST_USE bool cli_backup_write(const char *path, const uint8_t *bytes, size_t size,
                               struct errmsg *why);

#endif
