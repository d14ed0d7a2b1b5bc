#include "broker/client/acls.h"

#include <stdlib.h>

#include "broker/text/rows.h"
#include "broker/text/words.h"

/* In one request. Kafka's controller refuses more than 10,000. */
#define ACLS_PER_REQUEST 1000

void acls_add(struct admin *a, struct acl_list *l, const struct acl *acl)
{
    if (l->n == l->capacity) {
        const struct acl *old = l->v;

        l->capacity = MAX(l->capacity * 2, 16);
        l->v = admin_alloc(a, (size_t)l->capacity, sizeof *l->v);
        if (l->n > 0)
            memcpy(l->v, old, (size_t)l->n * sizeof *l->v);
    }
    l->v[l->n++] = *acl;
}

static int compare_acls(const void *left, const void *right)
{
    const struct acl *x = left, *y = right;
    const int orders[] = {(int)x->resource - (int)y->resource,
                          str_cmp(x->name, y->name),
                          (int)x->pattern - (int)y->pattern,
                          str_cmp(x->principal, y->principal),
                          (int)x->operation - (int)y->operation,
                          (int)x->permission - (int)y->permission,
                          str_cmp(x->host, y->host)};

    for (size_t i = 0; i < ARRAY_COUNT(orders); i++)
        if (orders[i] != 0)
            return orders[i];
    return 0;
}

void acls_sort(struct acl_list *l)
{
    int32_t kept = 0;

    if (l->n > 1)
        qsort(l->v, (size_t)l->n, sizeof *l->v, compare_acls);
    for (int32_t i = 0; i < l->n; i++)
        if (kept == 0 || compare_acls(&l->v[kept - 1], &l->v[i]) != 0)
            l->v[kept++] = l->v[i];
    l->n = kept;
}

struct acl_list acls_without(struct admin *a, const struct acl_list *l,
                             const struct acl_list *others)
{
    struct acl_list rest = {0};

    for (int32_t i = 0; i < l->n; i++)
        if (others->n == 0 ||
            bsearch(&l->v[i], others->v, (size_t)others->n, sizeof *l->v, compare_acls) == NULL)
            acls_add(a, &rest, &l->v[i]);
    return rest;
}

bool acls_describe(struct admin *a, const struct acl *filter, struct acl_list *out)
{
    const struct describe_acls_request q = {.resource_type_filter = (int8_t)filter->resource,
                                            .resource_name_filter = filter->name,
                                            .pattern_type_filter = (int8_t)filter->pattern,
                                            .principal_filter = filter->principal,
                                            .host_filter = filter->host,
                                            .operation = (int8_t)filter->operation,
                                            .permission_type = (int8_t)filter->permission};
    const struct describe_acls_response *r =
        admin_call(a, TO_ANY_NODE, API_DESCRIBE_ACLS, &q, "list the ACLs");

    for (int32_t i = 0; r != NULL && i < r->resources.n; i++) {
        const struct describe_acls_response_describe_acls_resource *on = &r->resources.v[i];

        for (int32_t k = 0; k < on->acls.n; k++) {
            const struct describe_acls_response_acl_description *x = &on->acls.v[k];

            acls_add(a, out,
                     &(struct acl){
                         (enum acl_resource)on->resource_type, (enum acl_pattern)on->pattern_type,
                         (enum acl_operation)x->operation, (enum acl_permission)x->permission_type,
                         on->resource_name, x->principal, x->host});
        }
    }
    acls_sort(out);
    return r != NULL;
}

/* ---- changes ---- */

static bool create_some(struct admin *a, const struct acl *v, int32_t count)
{
    struct create_acls_request q = {0};

    (void)ADMIN_ARRAY(a, q.creations, count, create_acls_request_acl_creation);
    for (int32_t i = 0; i < count; i++)
        q.creations.v[i] =
            (struct create_acls_request_acl_creation){.resource_type = (int8_t)v[i].resource,
                                                      .resource_name = v[i].name,
                                                      .resource_pattern_type = (int8_t)v[i].pattern,
                                                      .principal = v[i].principal,
                                                      .host = v[i].host,
                                                      .operation = (int8_t)v[i].operation,
                                                      .permission_type = (int8_t)v[i].permission};
    return admin_call(a, TO_CONTROLLER, API_CREATE_ACLS, &q, "create all of the ACLs") != NULL;
}

/* Each filter matches exactly one ACL, so nothing is deleted that the plan did not show. */
static bool delete_some(struct admin *a, const struct acl *v, int32_t count)
{
    struct delete_acls_request q = {0};

    (void)ADMIN_ARRAY(a, q.filters, count, delete_acls_request_delete_acls_filter);
    for (int32_t i = 0; i < count; i++)
        q.filters.v[i] = (struct delete_acls_request_delete_acls_filter){
            .resource_type_filter = (int8_t)v[i].resource,
            .resource_name_filter = v[i].name,
            .pattern_type_filter = (int8_t)v[i].pattern,
            .principal_filter = v[i].principal,
            .host_filter = v[i].host,
            .operation = (int8_t)v[i].operation,
            .permission_type = (int8_t)v[i].permission};
    return admin_call(a, TO_CONTROLLER, API_DELETE_ACLS, &q, "delete all of the ACLs") != NULL;
}

/* The rank of an ACL in its list. The right to alter the cluster is the one that this command
 * needs, so the cluster's ACLs are deleted in the last request. */
static int rank_of(const struct acl *acl, bool deletes)
{
    if (!deletes)
        return acl->permission == ACL_DENY ? 0 : 1;
    return (acl->resource == ACL_CLUSTER ? 2 : 0) + (acl->permission == ACL_DENY);
}

static bool change_in_order(struct admin *a, const struct acl_list *l, bool deletes)
{
    struct acl_list ordered = {0};

    for (int rank = 0; rank < 4; rank++)
        for (int32_t i = 0; i < l->n; i++)
            if (rank_of(&l->v[i], deletes) == rank)
                acls_add(a, &ordered, &l->v[i]);
    for (int32_t done = 0, count; done < ordered.n; done += count) {
        count = (ordered.n - done - 1) % ACLS_PER_REQUEST + 1; /* the last request is a full one */
        if (!(deletes ? delete_some : create_some)(a, ordered.v + done, count))
            return false;
    }
    return true;
}

bool acls_change(struct admin *a, const struct acl_list *created, const struct acl_list *deleted)
{
    return change_in_order(a, created, false) && change_in_order(a, deleted, true);
}

/* ---- words ---- */

json_t *acls_json(const struct acl_list *l)
{
    json_t *rows = json_array();

    for (int32_t i = 0; i < l->n; i++) {
        const struct acl *x = &l->v[i];

        rows_add(rows, "{so ss so ss ss ss so}", "principal", json_of_text(x->principal),
                 "resource_type", acl_resource_name(x->resource), "resource_name",
                 json_of_text(x->name), "pattern_type", acl_pattern_name(x->pattern), "operation",
                 acl_operation_name(x->operation), "permission", acl_permission_name(x->permission),
                 "host", json_of_text(x->host));
    }
    return rows;
}

/* Returns the index of the word among `count` names, or -1. */
static int find_word(struct admin *a, const char *what, struct str word, const char *const *names,
                     int count)
{
    char letters[64];
    struct nearest nearest = {.typed = {letters, 0}};
    struct str all = STR_EMPTY;

    for (int32_t i = 0; i < word.len && nearest.typed.len < (int32_t)sizeof letters; i++)
        if (word.ptr[i] != '-' && word.ptr[i] != '_')
            letters[nearest.typed.len++] = word.ptr[i];
    for (int i = 0; i < count; i++) {
        nearest_offer(&nearest, str_from(names[i]));
        if (nearest.found && nearest.distance == 0)
            return i;
        all = admin_printf(a, "%s %s", all.ptr, names[i]);
    }
    admin_fail(a, EXIT_USAGE, "there is no %s %.*s%s%s", what, MIN(word.len, 100), word.ptr,
               nearest.found ? nearest_hint(&nearest) : "; expected one of:",
               nearest.found ? "" : all.ptr);
    return -1;
}

bool acls_parse_operation(struct admin *a, struct str word, enum acl_operation *out)
{
    const char *names[ACL_TWO_PHASE_COMMIT - ACL_ALL + 1];

    for (size_t i = 0; i < ARRAY_COUNT(names); i++)
        names[i] = acl_operation_name((enum acl_operation)(ACL_ALL + i));

    int found = find_word(a, "operation", word, names, (int)ARRAY_COUNT(names));

    *out = (enum acl_operation)(ACL_ALL + found);
    return found >= 0;
}

bool acls_parse_resource(struct admin *a, struct str word, enum acl_resource *out)
{
    const char *names[ACL_USER - ACL_TOPIC + 1];

    for (size_t i = 0; i < ARRAY_COUNT(names); i++)
        names[i] = acl_resource_name((enum acl_resource)(ACL_TOPIC + i));

    int found = find_word(a, "resource type", word, names, (int)ARRAY_COUNT(names));

    *out = (enum acl_resource)(ACL_TOPIC + found);
    return found >= 0;
}

bool acls_covers(const struct acl *acl, enum acl_operation operation)
{
    enum acl_operation has = acl->operation;

    if (has == ACL_ALL || has == operation)
        return true;
    if (acl->permission != ACL_ALLOW) /* a denial implies nothing */
        return operation == ACL_ALL;
    if (operation == ACL_DESCRIBE)
        return has == ACL_READ || has == ACL_WRITE || has == ACL_DELETE || has == ACL_ALTER;
    return operation == ACL_DESCRIBE_CONFIGS && has == ACL_ALTER_CONFIGS;
}
