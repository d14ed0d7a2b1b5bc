/* broker/handlers/cluster/acls.c -- CreateAcls, DescribeAcls and DeleteAcls.
 *
 * The ACLs of this node's ACL file are listed together with those of the cluster, but a request
 * cannot delete them.
 */
#include <stdlib.h>

#include "broker/config/config_authorizer.h"
#include "broker/config/sasl_settings.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "broker/context/node_context.h"
#include "broker/security/acl_file.h"
#include "broker/security/authorizer.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_acl.h"
#include "raft-meta/image/link_table.h"

/* These requests have no timeout of their own. */
#define ACL_TIMEOUT_MS 30000

/* DescribeAcls names each ACL at most once, so its memory may grow with the table. This covers the
 * list of matches while it doubles, and the structs of the response. */
#define RESPONSE_BYTES_PER_ACL ((size_t)160)

static const struct authorizer *authorizer_of(const struct request *r)
{
    return r->worker->options.authorizer;
}

/* What refuses every item of a CreateAcls or DeleteAcls request. */
static enum err check_change(struct request *r, int32_t count, struct str *message)
{
    enum err e = authorize_item(r, ACL_CLUSTER_NAME);

    if (e != ERR_NONE) {
        *message = authorize_message(e);
        return e;
    }
    if (authorizer_of(r) == NULL) {
        *message = STR_LIT("No Authorizer is configured.");
        return ERR_SECURITY_DISABLED;
    }
    if (count > ADMIN_ITEMS_MAX) {
        *message = STR_LIT(ADMIN_ITEMS_MAX_TEXT);
        return ERR_POLICY_VIOLATION;
    }
    return ERR_NONE;
}

static struct str outcome_message(struct request *r, const MetaItemOutcome *item)
{
    if (r->proposal.err == ERR_TOO_LARGE)
        return request_text(r,
                            "The request needs more than %d MiB in the metadata log. Send fewer "
                            "ACLs in one request.",
                            COMMAND_BYTES_MAX >> 20);
    return admin_outcome_message(r, item);
}

/* A list of `count` ACLs for a command. NULL without memory. */
static MetaAcl **proto_list(struct request *r, int32_t count)
{
    MetaAcl *items = arena_array(&r->arena, (size_t)count + 1, sizeof *items);
    MetaAcl **list = arena_array(&r->arena, (size_t)count + 1, sizeof(MetaAcl *));

    if (items == NULL || list == NULL)
        return NULL;
    for (int32_t i = 0; i < count; i++)
        list[i] = &items[i];
    return list;
}

/* ---- CreateAcls ---- */

struct acl admin_acl_to_create(const struct create_acls_request_acl_creation *in)
{
    return (struct acl){
        .resource = (enum acl_resource)in->resource_type,
        .pattern = (enum acl_pattern)in->resource_pattern_type,
        .operation = (enum acl_operation)in->operation,
        .permission = (enum acl_permission)in->permission_type,
        .name = in->resource_name,
        .principal = in->principal,
        .host = in->host,
    };
}

/* Kafka accepts an ACL that can never match, such as a denial for a host name. Its creator believes
 * that it applies, so the node warns of the first one in each request. */
static void warn_of_useless_acl(const struct request *r)
{
    const struct create_acls_request *in = r->body;
    const struct create_acls_response *out = r->response;

    for (int32_t i = 0; i < out->results.n; i++) {
        struct acl a = admin_acl_to_create(&in->creations.v[i]);
        struct errmsg why;

        if (out->results.v[i].error_code != 0)
            continue;
        if (principal_names_group(a.principal) && !config_has_groups_claim(r->home->config)) {
            log_warn(r->home->logger, "acl",
                     "%s has created an ACL for a group, which matches no client of this node, "
                     "because no listener with OAUTHBEARER has " OAUTH_GROUPS_CLAIM_KEY,
                     request_peer_host(r));
            return;
        }
        if (acl_can_match(&a, &why))
            continue;

        const char *verdict = acl_has_unusual_name(a.principal)
                                  ? "matches only a name with the same unusual characters"
                                  : "can never match, and should delete it";

        log_warn(r->home->logger, "acl", "%s has created an ACL (%s %s) that %s: %s",
                 request_peer_host(r), acl_permission_name(a.permission),
                 acl_operation_name(a.operation), verdict, why.text);
        return;
    }
}

/* The items without an error are those of the command, in its order. */
static void on_created(struct request *r)
{
    struct create_acls_response *out = r->response;
    enum err whole = admin_command_error(r);
    struct str why = outcome_message(r, NULL);
    size_t item = 0;

    for (int32_t i = 0; i < out->results.n; i++) {
        if (out->results.v[i].error_code != 0)
            continue;

        const MetaItemOutcome *o = whole == ERR_NONE ? r->proposal.outcome->items[item++] : NULL;

        out->results.v[i].error_code = err_to_wire(o != NULL ? (enum err)o->error : whole);
        out->results.v[i].error_message = o != NULL ? outcome_message(r, o) : why;
    }
    warn_of_useless_acl(r);
    request_send(r);
}

void handle_create_acls(struct request *r)
{
    const struct create_acls_request *in = r->body;
    struct create_acls_response *out = request_response(r);
    MetaCommand *command = admin_command(r);
    MetaCreateAcls *create = arena_alloc(&r->arena, sizeof *create);
    MetaAcl **list = proto_list(r, MIN(in->creations.n, ADMIN_ITEMS_MAX));
    struct str refusal = STR_NULL;
    enum err whole = check_change(r, in->creations.n, &refusal);

    REQUEST_ARRAY(r, out->results, in->creations.n, create_acls_response_acl_creation_result);
    if (command == NULL || create == NULL || list == NULL) {
        request_overflow(r);
        return;
    }
    meta_create_acls__init(create);
    create->acls = list;
    for (int32_t i = 0; i < in->creations.n; i++) {
        struct acl a = admin_acl_to_create(&in->creations.v[i]);
        struct errmsg why;
        enum err e = whole != ERR_NONE ? whole : acl_check_new(&a, &why);

        out->results.v[i].error_code = err_to_wire(e);
        if (e == ERR_NONE)
            acl_to_proto(&a, list[create->n_acls++]);
        else
            out->results.v[i].error_message =
                whole != ERR_NONE ? refusal : admin_message(r, why.text);
    }
    if (create->n_acls == 0) {
        request_send(r);
        return;
    }
    command->body_case = META_COMMAND__BODY_CREATE_ACLS;
    command->create_acls = create;
    request_propose(r, command, ACL_TIMEOUT_MS, on_created);
}

/* ---- a list of matching ACLs ---- */

struct matches {
    struct arena *arena;
    const struct acl_table *unless_in; /* NULL, or a table whose ACLs are left out */
    const struct acl **v;
    size_t count, capacity;
    bool overflow;
};

static bool add_match(void *ctx, const struct acl *a)
{
    struct matches *m = ctx;

    if (m->unless_in != NULL && acl_table_has(m->unless_in, a))
        return true;
    if (m->count == m->capacity) {
        size_t capacity = 2 * m->capacity + 8;
        const struct acl **v = arena_array(m->arena, capacity, sizeof(struct acl *));

        m->overflow = v == NULL;
        if (v == NULL)
            return false;
        for (size_t i = 0; i < m->count; i++)
            v[i] = m->v[i];
        m->v = v;
        m->capacity = capacity;
    }
    m->v[m->count++] = a;
    return true;
}

/* ---- DescribeAcls ---- */

static struct acl filter_to_describe(const struct describe_acls_request *in)
{
    return (struct acl){
        .resource = (enum acl_resource)in->resource_type_filter,
        .pattern = (enum acl_pattern)in->pattern_type_filter,
        .operation = (enum acl_operation)in->operation,
        .permission = (enum acl_permission)in->permission_type,
        .name = in->resource_name_filter,
        .principal = in->principal_filter,
        .host = in->host_filter,
    };
}

static int compare_patterns(const struct acl *a, const struct acl *b)
{
    if (a->resource != b->resource)
        return a->resource < b->resource ? -1 : 1;
    if (a->pattern != b->pattern)
        return a->pattern < b->pattern ? -1 : 1;
    return str_cmp(a->name, b->name);
}

/* No two different ACLs are equal in this order, so the result does not depend on qsort(). */
static int compare_acls(const void *x, const void *y)
{
    const struct acl *a = *(const struct acl *const *)x, *b = *(const struct acl *const *)y;
    int c = compare_patterns(a, b);

    if (c == 0)
        c = str_cmp(a->principal, b->principal);
    if (c == 0)
        c = str_cmp(a->host, b->host);
    if (c == 0)
        c = (int)a->operation - (int)b->operation;
    return c != 0 ? c : (int)a->permission - (int)b->permission;
}

/* What the link of another cluster learns beside the ACLs (Y17). */
struct origins {
    const struct acl_table *revoked; /* NULL: the client is no link */
    uint64_t links[LINKS_MAX];       /* that copy from that cluster */
    int link_count;
    struct unknown_tags *revoked_tag, *copy_tag;
};

static bool find_origins(struct request *r, const struct image *i, struct origins *o)
{
    const struct describe_acls_request *in = r->body;
    const struct bytes *cluster = own_tag_find(in->unknown_tags, OWN_TAG_ACL_COPY_OF);
    const struct link_table *t = image_links(i);

    if (cluster == NULL)
        return true;
    o->revoked = &t->deletions.acls;
    r->arena.bytes_max += RESPONSE_BYTES_PER_ACL * (size_t)acl_table_count(o->revoked);
    for (const struct link_image *l = link_table_next(t, STR_NULL);
         l != NULL && o->link_count < LINKS_MAX; l = link_table_next(t, l->name))
        if (str_eq(l->source_cluster_id, (struct str){(const char *)cluster->ptr, cluster->len}))
            o->links[o->link_count++] = l->id;
    return own_tag_add(&r->arena, &o->revoked_tag, OWN_TAG_ACL_REVOKED, "", 0) &&
           own_tag_add(&r->arena, &o->copy_tag, OWN_TAG_ACL_COPY_OF, "", 0);
}

static struct unknown_tags *origin_of(const struct origins *o, const struct acl *a)
{
    if (o->revoked != NULL && acl_table_get(o->revoked, a) == a)
        return o->revoked_tag;
    for (int k = 0; k < o->link_count; k++)
        if (o->links[k] == acl_table_link(a))
            return o->copy_tag;
    return NULL;
}

static bool fill_resource(struct arena *arena, const struct origins *origins,
                          const struct acl *const *acls, size_t count,
                          struct describe_acls_response_describe_acls_resource *out)
{
    out->resource_type = (int8_t)acls[0]->resource;
    out->pattern_type = (int8_t)acls[0]->pattern;
    out->resource_name = acls[0]->name;
    if (!CODEC_ARRAY(arena, out->acls, (int64_t)count, describe_acls_response_acl_description))
        return false;
    for (size_t i = 0; i < count; i++) {
        out->acls.v[i].principal = acls[i]->principal;
        out->acls.v[i].host = acls[i]->host;
        out->acls.v[i].operation = (int8_t)acls[i]->operation;
        out->acls.v[i].permission_type = (int8_t)acls[i]->permission;
        out->acls.v[i].unknown_tags = origin_of(origins, acls[i]);
    }
    return true;
}

/* On the pool. */
static bool fill_description(struct request *r, const struct image *i)
{
    struct describe_acls_response *out = r->response;
    const struct acl_table *cluster = image_acls(i), *file = &authorizer_of(r)->file_acls;
    struct acl filter = filter_to_describe(r->body);
    struct matches m = {.arena = &r->arena};
    struct origins origins = {0};
    int32_t resources = 0;

    if (!find_origins(r, i, &origins))
        return false;
    r->arena.bytes_max +=
        RESPONSE_BYTES_PER_ACL * ((size_t)acl_table_count(cluster) + (size_t)acl_table_count(file));
    acl_table_find(cluster, &filter, add_match, &m);
    m.unless_in = cluster;
    if (!m.overflow)
        acl_table_find(file, &filter, add_match, &m);
    m.unless_in = file;
    if (!m.overflow && origins.revoked != NULL)
        acl_table_find(origins.revoked, &filter, add_match, &m);
    if (m.overflow || m.count == 0)
        return !m.overflow;
    qsort(m.v, m.count, sizeof(struct acl *), compare_acls);
    for (size_t k = 0; k < m.count; k++)
        resources += k == 0 || compare_patterns(m.v[k - 1], m.v[k]) != 0;
    if (!CODEC_ARRAY(&r->arena, out->resources, resources,
                     describe_acls_response_describe_acls_resource))
        return false;
    for (size_t first = 0, end = 0, n = 0; first < m.count; first = end) {
        while (end < m.count && compare_patterns(m.v[first], m.v[end]) == 0)
            end++;
        if (!fill_resource(&r->arena, &origins, m.v + first, end - first, &out->resources.v[n++]))
            return false;
    }
    return true;
}

void handle_describe_acls(struct request *r)
{
    struct describe_acls_response *out = request_response(r);
    struct acl filter = filter_to_describe(r->body);

    if (authorizer_of(r) == NULL) {
        out->error_code = err_to_wire(ERR_SECURITY_DISABLED);
        out->error_message = STR_LIT("No Authorizer is configured on the broker");
    } else if (!acl_filter_is_valid(&filter)) {
        out->error_code = err_to_wire(ERR_INVALID_REQUEST);
        out->error_message = STR_LIT("The filter has an unknown value.");
    } else {
        request_send_made(r, fill_description);
        return;
    }
    request_send(r);
}

/* ---- DeleteAcls ---- */

struct acl admin_acls_to_delete(const struct delete_acls_request_delete_acls_filter *in)
{
    return (struct acl){
        .resource = (enum acl_resource)in->resource_type_filter,
        .pattern = (enum acl_pattern)in->pattern_type_filter,
        .operation = (enum acl_operation)in->operation,
        .permission = (enum acl_permission)in->permission_type,
        .name = in->resource_name_filter,
        .principal = in->principal_filter,
        .host = in->host_filter,
    };
}

static void fill_deleted(const struct acl *a, enum err e, struct str message,
                         struct delete_acls_response_delete_acls_matching_acl *out)
{
    out->error_code = err_to_wire(e);
    out->error_message = message;
    out->resource_type = (int8_t)a->resource;
    out->pattern_type = (int8_t)a->pattern;
    out->operation = (int8_t)a->operation;
    out->permission_type = (int8_t)a->permission;
    out->resource_name = a->name;
    out->principal = a->principal;
    out->host = a->host;
}

/* Lists what the filter has deleted, and then with an error each ACL of the file that it matches.
 * `*budget` bounds the search of the file as ACL_DELETE_LOOKED_AT_MAX bounds that of the cluster.
 */
static bool fill_filter(struct request *r, const struct acl *filter, const MetaItemOutcome *o,
                        int64_t *budget, struct delete_acls_response_delete_acls_filter_result *out)
{
    struct matches kept = {.arena = &r->arena};

    if (*budget < 0) {
        out->error_code = err_to_wire(ERR_INVALID_REQUEST);
        out->error_message = STR_LIT("The cluster's matching ACLs were deleted, but there are too "
                                     "many filters to search the ACL file for this one.");
        return true;
    }
    *budget -= acl_table_find(&authorizer_of(r)->file_acls, filter, add_match, &kept);
    if (kept.overflow ||
        !CODEC_ARRAY(&r->arena, out->matching_acls, (int64_t)(o->n_acls + kept.count),
                     delete_acls_response_delete_acls_matching_acl))
        return false;
    for (size_t k = 0; k < o->n_acls; k++) {
        struct acl a = acl_from_proto(o->acls[k]);

        fill_deleted(&a, ERR_NONE, STR_NULL, &out->matching_acls.v[k]);
    }
    for (size_t k = 0; k < kept.count; k++)
        fill_deleted(kept.v[k], ERR_POLICY_VIOLATION,
                     STR_LIT("This ACL is in the file that acl.config.file names. Remove it there "
                             "and restart each node."),
                     &out->matching_acls.v[o->n_acls + k]);
    return true;
}

/* On the pool. */
static bool fill_deletions(struct request *r)
{
    const struct delete_acls_request *in = r->body;
    struct delete_acls_response *out = r->response;
    enum err whole = admin_command_error(r);
    struct str why = outcome_message(r, NULL);
    int64_t budget = ACL_DELETE_LOOKED_AT_MAX;

    for (int32_t i = 0; i < in->filters.n; i++) {
        struct delete_acls_response_delete_acls_filter_result *to = &out->filter_results.v[i];
        const MetaItemOutcome *o = whole == ERR_NONE ? r->proposal.outcome->items[i] : NULL;
        struct acl filter = admin_acls_to_delete(&in->filters.v[i]);

        to->error_code = err_to_wire(o != NULL ? (enum err)o->error : whole);
        to->error_message = o != NULL ? outcome_message(r, o) : why;
        if (o != NULL && o->error == ERR_NONE && !fill_filter(r, &filter, o, &budget, to))
            return false;
    }
    return true;
}

static void fill_on_pool(struct request *r)
{
    *(bool *)r->handler_state = fill_deletions(r);
}

static void on_filled(struct request *r)
{
    if (*(const bool *)r->handler_state)
        request_send_large(r);
    else
        request_overflow(r);
}

/* The response is filled even if the client has gone, because the audit log reads it. */
static void on_deleted(struct request *r)
{
    request_on_pool(r, JOB_REQUEST, fill_on_pool, on_filled);
}

void handle_delete_acls(struct request *r)
{
    const struct delete_acls_request *in = r->body;
    struct delete_acls_response *out = request_response(r);
    MetaCommand *command = admin_command(r);
    MetaDeleteAcls *delete = arena_alloc(&r->arena, sizeof *delete);
    MetaAcl **list = proto_list(r, MIN(in->filters.n, ADMIN_ITEMS_MAX));
    struct str refusal = STR_NULL;
    enum err whole = check_change(r, in->filters.n, &refusal);

    r->handler_state = arena_alloc(&r->arena, sizeof(bool));
    REQUEST_ARRAY(r, out->filter_results, in->filters.n,
                  delete_acls_response_delete_acls_filter_result);
    if (command == NULL || delete == NULL || list == NULL || r->handler_state == NULL) {
        request_overflow(r);
        return;
    }
    meta_delete_acls__init(delete);
    delete->filters = list;
    for (int32_t i = 0; i < in->filters.n; i++) {
        struct acl filter = admin_acls_to_delete(&in->filters.v[i]);

        out->filter_results.v[i].error_code = err_to_wire(whole);
        out->filter_results.v[i].error_message = refusal;
        if (whole == ERR_NONE)
            acl_to_proto(&filter, list[delete->n_filters++]);
    }
    if (delete->n_filters == 0) {
        request_send(r);
        return;
    }
    command->body_case = META_COMMAND__BODY_DELETE_ACLS;
    command->delete_acls = delete;
    request_propose(r, command, ACL_TIMEOUT_MS, on_deleted);
}
