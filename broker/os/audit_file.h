/* broker/os/audit_file.h -- where the lines of the audit log go: a file, or standard error.
 *
 * The file is opened anew for each write, so it can be rotated by a rename, without a signal.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_AUDIT_FILE_H
#define FLUXMQ_BROKER_AUDIT_FILE_H

#include "protocol/base/err.h"
#include "protocol/base/logger.h"

struct audit_file {
    const char *path; /* NULL: standard error */
    struct logger *logger;
    bool is_failing;
};

/* Creates the file, readable by its owner only, unless it exists. Returns ERR_CONFIG if the file
 * cannot be written. */
MUST_USE enum err audit_file_check(const struct audit_file *f, struct errmsg *why);
/* The `write` of struct audit_options; `ctx` is a struct audit_file. */
size_t audit_file_write(void *ctx, const char *lines, size_t size);

#endif
