#include "broker/registry/route_access.h"

#include "broker/security/authorizer.h"
#include "raft-meta/image/link_table.h"

#define AUTHORIZATION_COST (4 * (int64_t)ROUTE_ITEM_COST)

static struct str topic_of(struct str subject)
{
    const struct str suffixes[] = {STR_LIT("-key"), STR_LIT("-value")};
    struct str name = subject_key_name(subject);

    for (size_t i = 0; i < ARRAY_COUNT(suffixes); i++) {
        int32_t size = name.len - suffixes[i].len;

        if (size > 0 && str_eq((struct str){name.ptr + size, suffixes[i].len}, suffixes[i]))
            return (struct str){name.ptr, size};
    }
    return name;
}

const struct mirror_image *registry_mirror_of(const struct image *i, struct str subject)
{
    const struct topic_image *t = image_topic(i, topic_of(subject));
    const struct mirror_image *m = t != NULL ? link_table_mirror(image_links(i), &t->id) : NULL;
    const struct link_image *l = m != NULL ? link_table_find(image_links(i), m->link) : NULL;

    return l != NULL && l->settings.copies_schemas ? m : NULL;
}

static bool is_allowed(struct route *r, enum acl_operation operation, enum acl_resource resource,
                       struct str name)
{
    if (r->authorizer == NULL)
        return true;
    r->budget -= AUTHORIZATION_COST;
    return (authorizer_operations(r->authorizer, image_acls(r->image), r->call->principal, resource,
                                  name) &
            ACL_BIT(operation)) != 0;
}

bool route_may_describe(struct route *r, struct str subject)
{
    return is_allowed(r, ACL_DESCRIBE, ACL_TOPIC, topic_of(subject));
}

bool route_may_describe_cluster(struct route *r)
{
    return is_allowed(r, ACL_DESCRIBE_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

static bool authorize(struct route *r, enum acl_operation operation, enum acl_resource resource,
                      struct str name)
{
    bool allowed = is_allowed(r, operation, resource, name);
    char *at = r->audit_name.text;

    if (allowed && operation == ACL_DESCRIBE)
        return true;
    r->audit = (struct audit_event){.kind = allowed ? AUDIT_CHANGE : AUDIT_DENIED,
                                    .api = r->api,
                                    .operation = acl_operation_name(operation),
                                    .resource_type = acl_resource_name(resource),
                                    .resource_name = str_put(&at, name)};
    if (r->authorizer != NULL)
        r->audit_reason = authorizer_explain(r->authorizer, image_acls(r->image),
                                             r->call->principal, operation, resource, name)
                              .reason;
    return allowed || route_fail(r, API_DENIED, "%.*s is denied the operation %s on the %s '%.*s'.",
                                 STR_ARG(r->call->principal->name), acl_operation_name(operation),
                                 resource == ACL_TOPIC ? "topic" : "cluster", STR_ARG(name));
}

bool route_authorize(struct route *r, enum acl_operation operation, struct str subject)
{
    return authorize(r, operation, ACL_TOPIC, topic_of(subject));
}

bool route_authorize_cluster(struct route *r)
{
    return authorize(r, ACL_ALTER_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME);
}
