/* broker/network/request_audit.h -- writes what a request did, or was denied, to the audit log.
 *
 * Thread: the one that has the request.
 */
#ifndef FLUXMQ_BROKER_REQUEST_AUDIT_H
#define FLUXMQ_BROKER_REQUEST_AUDIT_H

#include "broker/network/request.h"
#include "raft-meta/image/acl.h"

/* False if the audit log is off. Then a caller need not prepare its events. */
bool request_is_audited(const struct request *r);

void request_audit_denial(const struct request *r, enum acl_operation operation,
                          enum acl_resource resource, struct str name);
/* The same for authorize_explicitly(). */
void request_audit_explicit_denial(const struct request *r, enum acl_operation operation,
                                   enum acl_resource resource, struct str name);
/* The controller listener has refused the client. */
void request_audit_not_admitted(const struct request *r, const char *reason);

/* Records an administrative change that the principal was allowed to ask for. `error_code` is its
 * result as the response has it. The format says what was to be changed, and must not be given a
 * secret. If the result is a denial, which has a line of its own, nothing is recorded. */
void request_audit_change(const struct request *r, enum acl_operation operation,
                          enum acl_resource resource, struct str name, int16_t error_code,
                          const char *format, ...) PRINTF(6, 7);

#endif
