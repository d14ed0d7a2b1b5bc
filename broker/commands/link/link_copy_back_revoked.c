/* broker/commands/link/link_copy_back_revoked.c -- names the ACLs and group offsets that would
 * apply again after `fluxmq link copy-back`, although they have been changed in this cluster. */
#include "broker/cli/output.h"
#include "broker/client/acls.h"
#include "broker/client/groups.h"
#include "broker/commands/link/link_copy_back_internal.h"
#include "broker/links/link_patterns.h"
#include "broker/text/rows.h"

#define LISTING_MS 5000 /* a broker that hangs must not hold up the copy */

/* ---- ACLs ---- */

/* Lists the ACLs of the resource types that a link copies. */
static bool list_acls(struct admin *a, enum acl_permission permission, struct acl_list *out)
{
    static const enum acl_resource types[] = {ACL_TOPIC, ACL_GROUP, ACL_TRANSACTIONAL_ID};

    for (size_t k = 0; k < ARRAY_COUNT(types); k++) {
        const struct acl filter = {.resource = types[k],
                                   .name = STR_NULL,
                                   .pattern = ACL_PATTERN_ANY,
                                   .principal = STR_NULL,
                                   .host = STR_NULL,
                                   .operation = ACL_OPERATION_ANY,
                                   .permission = permission};

        if (!acls_describe(a, &filter, out))
            return false;
    }
    return true;
}

/* Names the grants that only the old cluster has, or the denials that only this one has. */
static bool name_acls(struct copy_back *x, enum acl_permission permission)
{
    struct acl_list here = {0}, there = {0};
    const bool are_grants = permission == ACL_ALLOW;

    if (!list_acls(x->here, permission, &here) || !list_acls(x->there, permission, &there))
        return false;

    const struct acl_list rest =
        are_grants ? acls_without(x->here, &there, &here) : acls_without(x->here, &here, &there);
    json_t *rows = acls_json(&rest);

    json_object_set_new(x->cli->result, are_grants ? "grants_only_there" : "denials_only_here",
                        rows);
    if (rest.n == 0)
        return true;
    cli_say(x->cli, "%s",
            are_grants ? "Only the old cluster has these grants. If you have revoked one here, "
                         "delete it there too:"
                       : "The old cluster lacks these denials:");
    cli_print_table(x->cli, rows, ACLS_COLUMNS);
    return true;
}

/* ---- groups ---- */

static bool is_planned(const struct copy_back *x, struct str id)
{
    for (int32_t k = 0; k < x->group_count; k++)
        if (str_eq(x->groups[k].id, id))
            return true;
    return false;
}

static bool name_group(struct copy_back *x, struct str id, json_t *rows)
{
    struct partition_list offsets = {0};
    int64_t count = 0;

    if (!partitions_fetch_committed(x->there, id, &offsets))
        return false;
    for (int32_t i = 0; i < offsets.n; i++) {
        const struct copy_back_partition *p = copy_back_find_partition(x, &offsets.v[i]);

        if (p != NULL && p->start_there >= 0 && offsets.v[i].offset > p->start_there)
            count += MIN(offsets.v[i].offset - p->start_there, INT64_MAX - count);
    }
    if (count > 0)
        rows_add(rows, "{so sI}", "group", json_of_text(id), "passed_records", (json_int_t)count);
    return true;
}

static bool name_groups(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    struct group_listing groups;
    const int64_t timeout_ms = x->there->timeout_ms;

    x->there->timeout_ms = MIN(timeout_ms, (int64_t)LISTING_MS);

    bool ok = groups_list(x->there, &groups);

    x->there->timeout_ms = timeout_ms;
    if (!ok)
        return false;

    struct link_pattern *pattern = link_pattern_new(l->group_pattern, l->excluded_groups);
    json_t *rows = json_array();

    for (int32_t i = 0; ok && i < groups.n; i++) {
        const struct str id = groups.v[i]->group_id;

        if (link_pattern_matches(pattern, id) && !str_eq_lit(id, COPY_BACK_GROUP) &&
            !is_planned(x, id))
            ok = name_group(x, id, rows);
    }
    link_pattern_free(pattern);
    if (json_array_size(rows) > 0) {
        cli_say(x->cli, "These groups have offsets only in the old cluster. If you have deleted "
                        "one here, delete it there too:");
        cli_print_table(x->cli, rows, "group passed_records");
    }
    if (ok)
        json_object_set(x->cli->result, "groups_only_there", rows);
    json_decref(rows);
    return ok;
}

void copy_back_name_revoked(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    if (l->copies_acls && !(name_acls(x, ACL_ALLOW) && name_acls(x, ACL_DENY)))
        admin_warn(x->here, "a cluster has not listed its ACLs; if you have revoked a right here, "
                            "revoke it in the old cluster too");
    if (l->group_pattern.len > 0 && !name_groups(x, l))
        admin_warn(x->here, "the old cluster has not listed its groups; if you have deleted a "
                            "group here, delete it there too");
}
