/* broker/commands/archive.h -- writes a .tar.gz file that only its owner may read.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_ARCHIVE_H
#define FLUXMQ_BROKER_COMMANDS_ARCHIVE_H

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

#define CLI_ARCHIVE_NAME_MAX 99

struct cli_archive;

/* Checks that the file can be created, so it must not exist. It borrows `path`. NULL: `why` gives
 * the cause. */
struct cli_archive *cli_archive_create(const char *path, int64_t unix_ms, struct errmsg *why);
/* A failure is reported by cli_archive_finish(). */
void cli_archive_add(struct cli_archive *a, const char *name, const void *data, size_t size);
/* Writes the file, and frees the archive. If a write fails, it deletes the file and returns false.
 */
MUST_USE bool cli_archive_finish(struct cli_archive *a, struct errmsg *why);

#endif
