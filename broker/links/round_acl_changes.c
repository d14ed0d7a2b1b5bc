/* broker/links/round_acl_changes.c -- which ACLs a round adds, removes or names (Y11, Y17). */
#include "broker/links/round_acls_internal.h"

/* What this cluster's ACLs allow one principal. */
struct rights {
    const struct acl_planner *planner;
    struct str principal;
    bool uses_moved, writes_moved, writes_foreign;
    bool alters_cluster, describes_cluster, describes_configs;
};

struct changes {
    struct acl_planner *planner;
    struct rights everyone; /* of User:* and of all groups */
    struct rights anyone;   /* of all principals together */
    struct rights last;     /* The ACLs are visited in the order of their principals. */
};

static bool allows(const struct acl *a, enum acl_operation operation)
{
    return a->operation == operation || a->operation == ACL_ALL;
}

static bool add_right(void *ctx, const struct acl *a)
{
    struct rights *r = ctx;
    const struct acl_scope *topics = &r->planner->topics;
    bool is_own = str_eq(a->principal, r->principal);

    if (a->resource == ACL_TOPIC) {
        r->uses_moved |= acl_covers_any(topics->moved, a);
        r->writes_moved |= allows(a, ACL_WRITE) && acl_covers_any(topics->moved, a);
        r->writes_foreign |= allows(a, ACL_WRITE) && acl_covers_any(topics->foreign, a);
        r->describes_configs |= is_own && allows(a, ACL_DESCRIBE_CONFIGS);
    } else if (a->resource == ACL_CLUSTER && is_own) {
        r->alters_cluster |= allows(a, ACL_ALTER);
        r->describes_cluster |= allows(a, ACL_DESCRIBE);
    }
    return true;
}

static bool add_right_of_group(void *ctx, const struct acl *a)
{
    return a->permission != ACL_ALLOW || !principal_names_group(a->principal) || add_right(ctx, a);
}

static void add_rights(struct rights *r, struct str principal)
{
    struct acl filter = ACL_FILTER_ALL;

    filter.permission = ACL_ALLOW;
    filter.principal = principal;
    acl_table_find(r->planner->local, &filter, add_right, r);
}

static const struct rights *rights_of(struct changes *c, const struct acl *a)
{
    if (!str_eq(c->last.principal, a->principal)) {
        c->last = acl_may_be_of_any_user(a) ? c->anyone : c->everyone;
        c->last.principal = a->principal;
        add_rights(&c->last, a->principal);
    }
    return &c->last;
}

static void add_to_phase(struct acl_planner *p, enum acl_phase phase, const struct acl *a)
{
    struct acl_list *l = &p->plan->phases[phase];

    if (l->count == l->capacity) {
        l->capacity = 2 * l->capacity + 16;
        l->acls = xrealloc(l->acls, (size_t)l->capacity * sizeof(const struct acl *));
    }
    l->acls[l->count++] = a;
}

static void remove_acl(struct acl_planner *p, const struct acl *a)
{
    add_to_phase(p, a->permission == ACL_DENY ? ACLS_REMOVE_DENIALS : ACLS_REMOVE_GRANTS, a);
}

static void note_only_here(struct acl_planner *p, const struct acl *a, const char *text)
{
    acl_planner_note(p, &p->report->view.acls_only_here, a, text);
}

/* NULL for a transactional id. */
static const struct acl_scope *scope_of(const struct acl_planner *p, const struct acl *a)
{
    return a->resource == ACL_TOPIC ? &p->topics : a->resource == ACL_GROUP ? &p->groups : NULL;
}

/* Whether an application that has moved to this cluster may depend on the ACL. */
static bool has_moved(struct changes *c, const struct acl *a)
{
    const struct acl_planner *p = c->planner;
    const struct acl_scope *s = scope_of(p, a);

    if (p->is_active) /* Its own topics are stopped mirrors. */
        return a->resource != ACL_TOPIC || !acl_is_single(a) || !acl_covers_any(p->topics.own, a);
    if (p->topics.moved.count == 0)
        return false;
    if (s == NULL)
        return rights_of(c, a)->writes_moved;
    if (acl_covers_any(s->moved, a) || (acl_is_single(a) && acl_covers_any(s->foreign, a)))
        return true;
    return a->resource == ACL_GROUP && !acl_covers_any(s->own, a) && rights_of(c, a)->uses_moved;
}

static bool plan_addition(void *ctx, const struct acl *a)
{
    struct changes *c = ctx;
    struct acl_planner *p = c->planner;
    /* Below the level, nothing says whether such a right was revoked here. */
    bool may_be_revoked = !p->has_level && p->topics.moved.count > 0 && a->resource != ACL_TOPIC &&
                          a->permission == ACL_ALLOW;

    if (acl_table_has(p->local, a))
        return true;
    if (has_moved(c, a) || may_be_revoked)
        acl_planner_note(p, &p->report->view.acls_not_copied, a,
                         "It may concern an application that runs in this cluster. If it should "
                         "apply here, create it here.");
    else
        add_to_phase(p, a->permission == ACL_DENY ? ACLS_ADD_DENIALS : ACLS_ADD_GRANTS, a);
    return true;
}

/* Replaces a prefix or a wildcard by one ACL for each name that this cluster serves. */
static void split(struct acl_planner *p, const struct acl_scope *s, const struct acl *a)
{
    struct acl literal = *a;
    struct errmsg ignored;

    literal.pattern = ACL_LITERAL;
    for (int32_t k = acl_names_first(s->foreign, a);
         acl_covers_at(s->foreign, a, k) && !p->is_over_limit; k++) {
        literal.name = s->foreign.v[k];
        p->is_over_limit |= ++p->considered > ACLS_CONSIDERED_MAX;
        if (acl_is_single(&literal) && acl_check(&literal, &ignored) == ERR_NONE &&
            !acl_table_has(p->local, &literal) && !acl_table_has(p->revoked_here, &literal))
            p->is_over_limit |= !acl_table_put(&p->plan->remainders, &literal);
    }
    remove_acl(p, a);
}

#define MOVED_TEXT                                                                                 \
    "The source no longer has it. It stays, because an application that has moved to this "        \
    "cluster may need it."

static bool plan_remainder(void *planner, const struct acl *a)
{
    add_to_phase(planner, ACLS_ADD_REMAINDERS, a);
    note_only_here(planner, a, MOVED_TEXT);
    return true;
}

/* For an ACL that the link has added, and no longer wants. */
static void judge_copy(struct changes *c, const struct acl *a)
{
    struct acl_planner *p = c->planner;
    const struct acl_scope *s = scope_of(p, a);
    bool knows_groups =
        p->groups.pattern == NULL || (p->in->groups != NULL && p->in->groups->is_listed);

    if (!has_moved(c, a)) {
        if (a->resource != ACL_GROUP || knows_groups || !acl_planner_finds(p, &p->at_source, a))
            remove_acl(p, a);
    } else if (!acl_planner_finds(p, &p->at_source, a)) {
        if (s != NULL && !p->is_active && !acl_is_single(a) && acl_covers_any(s->own, a))
            split(p, s, a);
        else
            note_only_here(p, a, MOVED_TEXT);
    }
}

static bool covers_local_name(const struct acl_scope *s, const struct acl *a)
{
    for (int32_t k = acl_names_first(s->foreign, a); acl_covers_at(s->foreign, a, k); k++)
        if (a->resource != ACL_TOPIC || !link_topic_is_internal(s->foreign.v[k]))
            return true;
    return false;
}

/* Why an ACL of this cluster stays although the source has revoked it, or NULL. */
static const char *reason_to_stay(struct changes *c, const struct acl *a)
{
    const struct acl_planner *p = c->planner;
    const struct acl_scope *s = scope_of(p, a);
    const struct rights *r = rights_of(c, a);

    if (a->permission == ACL_ALLOW &&
        (r->alters_cluster || (r->describes_cluster && r->describes_configs)))
        return "It was deleted at the source. It stays, because its principal has the rights of an "
               "administrator or a link.";
    if (p->topics.own.count == 0 || has_moved(c, a) ||
        (s != NULL ? covers_local_name(s, a) : r->writes_foreign) ||
        (a->resource == ACL_GROUP && p->in->topics->mirrors_us))
        return "It was deleted at the source. It stays, because it may concern a topic or a group "
               "that this cluster serves itself.";
    return p->has_level ? NULL
                        : "It was deleted at the source. At this feature level, you must delete it "
                          "here yourself.";
}

static bool is_copy_of_any_link(const struct acl_planner *p, const struct acl *a)
{
    const struct link_table *t = image_links(p->in->image);
    const struct link_image *l = link_table_next(t, STR_NULL);

    while (l != NULL && l->id != acl_table_link(a))
        l = link_table_next(t, l->name);
    return l != NULL;
}

/* Y17: an ACL that the link has not added goes only if a user has deleted it at the source. */
static void judge_local(struct changes *c, const struct acl *a)
{
    struct acl_planner *p = c->planner;
    const struct acl_scope *s = scope_of(p, a);

    if ((s != NULL ? !acl_scope_has(s, a) : a->resource != ACL_TRANSACTIONAL_ID) ||
        acl_table_has(&p->at_source, a) || is_copy_of_any_link(p, a))
        return;
    if (acl_table_has(&p->revoked_at_source, a)) {
        const char *reason = reason_to_stay(c, a);

        if (reason != NULL)
            note_only_here(p, a, reason);
        else
            remove_acl(p, a);
    } else if (!p->is_active && (p->was_source || acl_table_link(a) != 0)) {
        note_only_here(p, a,
                       "The source does not have it. If it was revoked there, delete it here too.");
    }
}

static bool plan_removal(void *ctx, const struct acl *a)
{
    struct changes *c = ctx;
    struct acl_planner *p = c->planner;
    bool is_copy = acl_table_link(a) == p->in->link_id; /* Y11 */

    p->report->view.acls_copied += is_copy;
    if (acl_table_has(&p->plan->wanted, a))
        return true;
    if (is_copy)
        judge_copy(c, a);
    else
        judge_local(c, a);
    return !p->is_over_limit;
}

/* Once neither cluster has a revoked ACL, the same ACL at the source is a new grant. */
static bool plan_forgetting(void *ctx, const struct acl *a)
{
    struct acl_planner *p = ctx;

    if (!acl_planner_finds(p, &p->at_source, a))
        add_to_phase(p, ACLS_FORGET_REVOCATIONS, a);
    return !p->is_over_limit;
}

static bool has_one_source_of_acls(const struct link_table *t)
{
    const struct link_image *first = NULL;

    for (const struct link_image *l = link_table_next(t, STR_NULL); l != NULL;
         l = link_table_next(t, l->name)) {
        if (!l->settings.copies_acls)
            continue;
        if (first != NULL && !str_eq(l->source_cluster_id, first->source_cluster_id))
            return false;
        first = l;
    }
    return true;
}

void acl_planner_find_changes(struct acl_planner *p)
{
    struct changes c = {.planner = p, .everyone = {.planner = p}, .anyone = {.planner = p}};

    add_rights(&c.everyone, ACL_WILDCARD_PRINCIPAL);
    acl_table_visit_by_principal(p->local, add_right_of_group, &c.everyone);
    add_rights(&c.anyone, STR_NULL);
    acl_table_visit_by_principal(&p->plan->wanted, plan_addition, &c);
    acl_table_visit_by_principal(p->local, plan_removal, &c);
    acl_table_find(&p->plan->remainders, &ACL_FILTER_ALL, plan_remainder, p);
    if (has_one_source_of_acls(image_links(p->in->image)))
        acl_table_find(p->revoked_here, &ACL_FILTER_ALL, plan_forgetting, p);
}
