/* broker/security_setup.h -- what the process prepares for its node from files: the audit log and
 * the authorizer's settings.
 *
 * Thread: the main thread, before the node starts.
 */
#ifndef FLUXMQ_BROKER_SECURITY_SETUP_H
#define FLUXMQ_BROKER_SECURITY_SETUP_H

#include <limits.h>

#include "broker/config/config.h"
#include "broker/os/audit_file.h"
#include "broker/security/audit.h"
#include "broker/security/authorizer.h"

/* All zero at first. It must outlive the node. */
struct security_setup {
    char audit_path[PATH_MAX + 1]; /* a longer path is truncated, and open() refuses it */
    struct audit_file audit_file;
    struct audit *audit; /* NULL: there is no audit log */
    struct authorizer authorizer;
};

/* Reads acl.config.file, if the configuration names one. */
MUST_USE enum err security_load_authorizer(struct security_setup *s, const struct config *c,
                                           struct errmsg *why);
MUST_USE enum err security_start_audit(struct security_setup *s, const struct config *c,
                                       struct env *env, struct logger *logger, struct errmsg *why);
/* Warns if the loaded authorizer names a Group: principal that no client of this node can have. */
void security_warn_of_groups(const struct security_setup *s, const struct config *c,
                             struct logger *logger);

#endif
