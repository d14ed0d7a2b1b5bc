#include "broker/links/round_acls.h"

#include <stdlib.h>

#include "broker/links/round_acls_internal.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/user_table.h"

/* ---- the wanted ACLs ---- */

void acl_planner_note(struct acl_planner *p, struct link_notes *notes, const struct acl *a,
                      const char *text)
{
    struct errmsg name;

    errmsg_set(&name, "%s %.*s %s on %s %.*s%s from %.*s", acl_permission_name(a->permission),
               STR_ARG(a->principal), acl_operation_name(a->operation),
               acl_resource_name(a->resource), STR_ARG(a->name),
               a->pattern == ACL_PREFIXED ? " (prefixed)" : "", STR_ARG(a->host));
    round_report_note(p->report, notes, str_from(name.text), "%s", text);
}

static void refuse(struct acl_planner *p, const struct acl *a, const char *reason)
{
    acl_planner_note(p, &p->report->view.acls_not_copied, a, reason);
}

static bool find_any(void *is_found, const struct acl *a)
{
    (void)a;
    *(bool *)is_found = true;
    return false;
}

bool acl_planner_finds(struct acl_planner *p, const struct acl_table *t, const struct acl *a)
{
    struct acl filter = *a;
    bool is_found = acl_table_has(t, a);

    if (is_found || !acl_is_single(a))
        return is_found;
    filter.pattern = ACL_PATTERN_MATCH;
    p->considered += (int32_t)(acl_table_find(t, &filter, find_any, &is_found) / 256);
    p->is_over_limit |= p->considered > ACLS_CONSIDERED_MAX;
    return is_found;
}

#define REVOKED_TEXT                                                                               \
    "It was deleted in this cluster. Delete it at the source too, or create it here again."

/* Y17. A cluster that has only been a standby follows the source in everything. */
static bool is_revoked_here(const struct acl_planner *p, const struct acl *a)
{
    return p->has_served && a->permission == ACL_ALLOW && acl_table_has(p->revoked_here, a);
}

static void want(struct acl_planner *p, const struct acl *a)
{
    struct errmsg why;

    if (++p->considered > ACLS_CONSIDERED_MAX)
        p->is_over_limit = true;
    else if (acl_check(a, &why) != ERR_NONE)
        refuse(p, a, why.text);
    else if (is_revoked_here(p, a))
        refuse(p, a, REVOKED_TEXT);
    else
        p->is_over_limit |= !acl_table_put(&p->plan->wanted, a);
}

/* Such a denial would also lock this cluster's operators out of all that they create later. */
static bool denies_everyone(const struct acl *a)
{
    return a->permission == ACL_DENY && acl_is_wildcard(a) && str_eq(a->host, ACL_WILDCARD) &&
           str_eq(a->principal, ACL_WILDCARD_PRINCIPAL);
}

static void narrow(struct acl_planner *p, const struct acl_scope *s, const struct acl *a)
{
    struct acl literal = *a;

    refuse(p, a,
           "It would cover more than the link's topics or groups in this cluster. It is "
           "copied as one ACL for each of those instead.");
    literal.pattern = ACL_LITERAL;
    for (int32_t k = acl_names_first(s->own, a); acl_covers_at(s->own, a, k) && !p->is_over_limit;
         k++) {
        literal.name = s->own.v[k];
        if (!acl_is_wildcard(&literal)) /* a group may be named "*" */
            want(p, &literal);
    }
}

/* Returns whether the ACL belongs to the link. */
static bool consider_named(struct acl_planner *p, const struct acl_scope *s, const struct acl *a)
{
    bool is_single = acl_is_single(a);
    /* A copied prefix stays as it is when its owner creates a topic or a group under it. */
    bool is_kept = !is_single && acl_table_has(p->local, a);

    if (!is_kept && !acl_scope_has(s, a))
        return false;
    if (a->resource == ACL_TOPIC && a->permission == ACL_DENY && a->operation == ACL_WRITE &&
        str_eq(a->principal, ACL_WILDCARD_PRINCIPAL) && str_eq(a->host, ACL_WILDCARD))
        refuse(p, a, "It keeps producers away from the source, and would do the same here.");
    else if (is_kept || is_revoked_here(p, a) ||
             !(acl_covers_any(s->foreign, a) || acl_covers_any(s->moved, a) || denies_everyone(a)))
        want(p, a);
    else if (!is_single)
        narrow(p, s, a);
    else if (!acl_table_has(p->local, a))
        refuse(p, a,
               a->resource == ACL_GROUP
                   ? "The group has moved to this cluster."
                   : "The topic in this cluster is not a mirror of the link, or is promoted.");
    return true;
}

static bool find_writer(void *ctx, const struct acl *a)
{
    bool *is_found = ctx;

    *is_found = a->operation == ACL_WRITE || a->operation == ACL_ALL;
    return !*is_found;
}

static bool find_writing_group(void *ctx, const struct acl *a)
{
    return a->resource != ACL_TOPIC || a->permission != ACL_ALLOW ||
           !principal_names_group(a->principal) || find_writer(ctx, a);
}

/* Whether a wanted ACL lets the principal write to a topic. A null principal stands for any. */
static bool may_write(struct acl_planner *p, struct str principal)
{
    struct acl filter = ACL_FILTER_ALL;
    bool is_found = false;

    filter.resource = ACL_TOPIC;
    filter.permission = ACL_ALLOW;
    filter.principal = principal;
    /* One step of a search costs far less than one ACL that is considered. */
    p->considered +=
        (int32_t)(acl_table_find(&p->plan->wanted, &filter, find_writer, &is_found) / 16);
    p->is_over_limit |= p->considered > ACLS_CONSIDERED_MAX;
    return is_found;
}

static bool consider_transactional(struct acl_planner *p, const struct acl *a)
{
    if (!p->has_writing_group &&
        !may_write(p, acl_may_be_of_any_user(a) ? STR_NULL : a->principal) &&
        !may_write(p, ACL_WILDCARD_PRINCIPAL))
        return false;
    if (denies_everyone(a))
        refuse(p, a, "It would lock out every transactional producer of this cluster.");
    else
        want(p, a);
    return true;
}

static void consider(struct acl_planner *p, const struct acl *a)
{
    struct errmsg why;
    bool belongs = false;

    if (acl_check(a, &why) != ERR_NONE)
        refuse(p, a, why.text);
    else if (a->resource == ACL_TOPIC)
        belongs = consider_named(p, &p->topics, a);
    else if (a->resource == ACL_GROUP)
        belongs = consider_named(p, &p->groups, a);
    else if (a->resource == ACL_TRANSACTIONAL_ID)
        belongs = consider_transactional(p, a);
    else
        refuse(p, a, "A link copies only the ACLs of topics, groups and transactional ids.");
    p->report->view.acls_at_source += belongs;
}

enum pass { PASS_TABLES, PASS_NAMED, PASS_TRANSACTIONAL };

static void take(struct acl_planner *p, enum pass pass, const struct acl *a,
                 const struct unknown_tags *tags)
{
    struct errmsg ignored;
    bool is_valid = acl_check(a, &ignored) == ERR_NONE;
    bool is_revoked = own_tag_find(tags, OWN_TAG_ACL_REVOKED) != NULL;
    bool is_from_here = is_valid && own_tag_find(tags, OWN_TAG_ACL_COPY_OF) != NULL;

    if (pass == PASS_TABLES) {
        p->was_source |= is_from_here;
        p->is_over_limit |=
            is_valid && !acl_table_put(is_revoked ? &p->revoked_at_source : &p->at_source, a);
        return;
    }
    if (is_revoked)
        return;
    /* Y17: if the original is gone, its copy must not bring it back. */
    if (!is_from_here || acl_table_has(p->local, a))
        consider(p, a);
    else if (!acl_planner_finds(p, p->local, a))
        refuse(p, a, REVOKED_TEXT);
}

static void take_all(struct acl_planner *p, enum pass pass)
{
    const struct describe_acls_response *source = p->in->source;

    for (int32_t k = 0; k < source->resources.n; k++) {
        const struct describe_acls_response_describe_acls_resource *r = &source->resources.v[k];

        if (pass != PASS_TABLES &&
            (r->resource_type == ACL_TRANSACTIONAL_ID) != (pass == PASS_TRANSACTIONAL))
            continue;
        for (int32_t n = 0; n < r->acls.n && !p->is_over_limit; n++)
            take(p, pass,
                 &(struct acl){(enum acl_resource)r->resource_type,
                               (enum acl_pattern)r->pattern_type,
                               (enum acl_operation)r->acls.v[n].operation,
                               (enum acl_permission)r->acls.v[n].permission_type, r->resource_name,
                               r->acls.v[n].principal, r->acls.v[n].host},
                 r->acls.v[n].unknown_tags);
    }
}

/* ---- the plan ---- */

static bool note_missing_user(void *ctx, const struct acl *a)
{
    struct acl_planner *p = ctx;
    const struct user_table *users = image_users(p->in->image);
    const struct str type = STR_LIT("User:");

    if (str_eq(a->principal, p->last_principal) || a->principal.len <= type.len ||
        !str_eq((struct str){a->principal.ptr, type.len}, type) ||
        str_eq(a->principal, ACL_WILDCARD_PRINCIPAL))
        return true;

    struct str user = {a->principal.ptr + type.len, a->principal.len - type.len};

    p->last_principal = a->principal;
    if (user_table_find(users, SCRAM_SHA_256, user) == NULL &&
        user_table_find(users, SCRAM_SHA_512, user) == NULL)
        round_report_note(p->report, &p->report->view.missing_principals, a->principal,
                          "It has no SCRAM credentials in this cluster. Create them, unless it "
                          "logs in another way.");
    return true;
}

bool round_acls_plan(struct round_acls *plan, const struct round_acls_input *in,
                     struct round_report *report)
{
    struct acl_planner p = {.in = in,
                            .plan = plan,
                            .report = report,
                            .local = image_acls(in->image),
                            .revoked_here = &image_links(in->image)->deletions.acls,
                            .has_level =
                                image_feature(in->image, "fluxmq.version") >= SAFE_LINKS_LEVEL};

    plan->local = acl_table_share(p.local);
    plan->revoked = acl_table_share(p.revoked_here);
    arena_init(&p.arena, ROUND_ARENA_BYTES);
    take_all(&p, PASS_TABLES);
    acl_planner_find_scopes(&p);
    take_all(&p, PASS_NAMED);
    acl_table_visit_by_principal(&plan->wanted, find_writing_group, &p.has_writing_group);
    take_all(&p, PASS_TRANSACTIONAL);
    if (!p.is_over_limit)
        acl_planner_find_changes(&p);
    if (p.is_over_limit) {
        round_acls_clear(plan);
        round_report_problem(report, "The link would copy more ACLs than a cluster can hold.");
    } else {
        report->view.acls_only_here.is_checked = report->view.acls_not_copied.is_checked = true;
        acl_table_visit_by_principal(&plan->wanted, note_missing_user, &p);
    }
    acl_table_drop(&p.at_source);
    acl_table_drop(&p.revoked_at_source);
    arena_deinit(&p.arena);
    return !p.is_over_limit;
}

void round_acls_clear(struct round_acls *plan)
{
    acl_table_drop(&plan->wanted);
    acl_table_drop(&plan->local);
    acl_table_drop(&plan->remainders);
    acl_table_drop(&plan->revoked);
    for (int k = 0; k < ACL_PHASES; k++)
        free(plan->phases[k].acls);
    *plan = (struct round_acls){0};
}
