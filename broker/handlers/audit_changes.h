/* broker/handlers/audit_changes.h -- writes the administrative changes of a request to the audit
 * log. It reads the request and its finished response, so it sees every way in which a handler
 * ends.
 *
 * A handler whose response does not show its change calls request_audit_change() itself.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_AUDIT_CHANGES_H
#define FLUXMQ_BROKER_AUDIT_CHANGES_H

#include "broker/network/request.h"

void audit_changes(const struct request *r);

#endif
