#include "broker/network/request_audit.h"

#include <stdarg.h>
#include <stdio.h>

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/security/audit.h"
#include "broker/security/authorizer.h"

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
        .group_list = r->principal->group_list,
        .address = r->principal->host.ptr,
        .listener = r->listener->name,
        .client_id = r->client_id,
        .api = r->api->name,
        .operation = acl_operation_name(operation),
        .resource_type = acl_resource_name(resource),
        .resource_name = name,
    };
}

/* Without an authorizer, the reason is empty. Any thread. */
static struct authorizer_decision decision_of(const struct request *r, enum acl_operation operation,
                                              enum acl_resource resource, struct str name)
{
    const struct authorizer *a = r->worker->options.authorizer;
    struct authorizer_decision d = {.is_allowed = true};

    if (a != NULL) {
        struct image *i = image_slot_acquire(&r->home->images);

        d = authorizer_explain(a, image_acls(i), r->principal, operation, resource, name);
        image_unref(i);
    }
    return d;
}

static void record_denial(const struct request *r, enum acl_operation operation,
                          enum acl_resource resource, struct str name, bool is_explicit)
{
    if (!request_is_audited(r))
        return;

    const struct authorizer_decision d = decision_of(r, operation, resource, name);
    struct audit_event e = event_of(r, AUDIT_DENIED, operation, resource, name);

    /* A request can also be denied for another resource, such as a group's hidden topic. */
    if (!d.is_allowed && operation == ACL_IDEMPOTENT_WRITE) /* the fallback of KIP-679 */
        e.reason = "the user may write to no topic; `fluxmq acl explain write TOPIC` says why";
    else if (!d.is_allowed)
        e.reason = d.reason.text;
    else if (is_explicit && d.rule == AUTHORIZER_OPEN)
        e.reason = "allow.everyone.if.no.acl.found does not give this right";
    audit_record(r->home->audit, &e);
}

void request_audit_denial(const struct request *r, enum acl_operation operation,
                          enum acl_resource resource, struct str name)
{
    record_denial(r, operation, resource, name, false);
}

void request_audit_explicit_denial(const struct request *r, enum acl_operation operation,
                                   enum acl_resource resource, struct str name)
{
    record_denial(r, operation, resource, name, true);
}

void request_audit_not_admitted(const struct request *r, const char *reason)
{
    if (!request_is_audited(r))
        return;

    struct audit_event e = event_of(r, AUDIT_DENIED, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);

    e.reason = reason;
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

    const struct authorizer_decision d = decision_of(r, operation, resource, name);
    const bool changes_acls = r->api->key == API_CREATE_ACLS || r->api->key == API_DELETE_ACLS;
    struct audit_event e = event_of(r, AUDIT_CHANGE, operation, resource, name);
    char detail[2 * AUDIT_TEXT_BYTES_MAX]; /* the audit log truncates it and says so */
    va_list ap;

    va_start(ap, format);
    (void)vsnprintf(detail, sizeof detail, format, ap);
    va_end(ap);
    e.result = (enum err)error_code;
    e.detail = detail;
    /* The ACLs after a change do not show why that change was allowed. */
    if (d.is_allowed && (!changes_acls || d.rule == AUTHORIZER_SUPER_USER))
        e.reason = d.reason.text;
    audit_record(r->home->audit, &e);
}
