#include "broker/network/request_audit.h"

#include <stdarg.h>
#include <stdio.h>

#include "broker/context/node_context.h"
#include "broker/security/audit.h"

bool request_is_audited(const struct request *r)
{
    return r->home->audit != NULL;
}

static struct audit_event event_of(const struct request *r, enum audit_kind kind,
                                   enum acl_operation operation, enum acl_resource resource,
                                   struct str name)
{
    return (struct audit_event){
        .kind = kind,
        .principal = r->principal->name,
        .address = r->principal->host.ptr,
        .listener = r->listener->name,
        .client_id = r->client_id,
        .api = r->api->name,
        .operation = acl_operation_name(operation),
        .resource_type = acl_resource_name(resource),
        .resource_name = name,
    };
}

void request_audit_denial(const struct request *r, enum acl_operation operation,
                          enum acl_resource resource, struct str name)
{
    if (!request_is_audited(r))
        return;

    struct audit_event e = event_of(r, AUDIT_DENIED, operation, resource, name);

    audit_record(r->home->audit, &e);
}

static bool is_denial(enum err e)
{
    return e == ERR_TOPIC_AUTHORIZATION_FAILED || e == ERR_GROUP_AUTHORIZATION_FAILED ||
           e == ERR_CLUSTER_AUTHORIZATION_FAILED || e == ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
}

void request_audit_change(const struct request *r, enum acl_operation operation,
                          enum acl_resource resource, struct str name, int16_t error_code,
                          const char *format, ...)
{
    if (!request_is_audited(r) || is_denial((enum err)error_code))
        return;

    struct audit_event e = event_of(r, AUDIT_CHANGE, operation, resource, name);
    char detail[2 * AUDIT_TEXT_BYTES_MAX]; /* the audit log truncates it and says so */
    va_list ap;

    va_start(ap, format);
    (void)vsnprintf(detail, sizeof detail, format, ap);
    va_end(ap);
    e.result = (enum err)error_code;
    e.detail = detail;
    audit_record(r->home->audit, &e);
}
