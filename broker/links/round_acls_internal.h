/* broker/links/round_acls_internal.h -- what the files behind round_acls.h share. */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_ACLS_INTERNAL_H
#define FLUXMQ_BROKER_LINKS_ROUND_ACLS_INTERNAL_H

#include "broker/links/round_acls.h"
#include "broker/security/principal.h"

#define ACLS_CONSIDERED_MAX (4 * ACL_TABLE_COUNT_MAX)

struct acl_names {
    struct str *v; /* sorted */
    int32_t count;
};

/* The topics, or the groups. */
struct acl_scope {
    const struct link_pattern *pattern;
    struct acl_names own;     /* the link's, which the source still serves */
    struct acl_names moved;   /* once the link's, and now served by this cluster */
    struct acl_names foreign; /* in this cluster, and not or no longer the link's */
};

struct acl_planner {
    const struct round_acls_input *in;
    struct round_acls *plan;
    struct round_report *report;
    const struct acl_table *local, *revoked_here;
    struct acl_table at_source, revoked_at_source;
    struct arena arena;
    struct acl_scope topics, groups;
    bool has_level;         /* SAFE_LINKS_LEVEL */
    bool is_active;         /* Y18, and no mirror is about to be created */
    bool was_source;        /* the source has copied from this cluster */
    bool has_served;        /* likewise, or this cluster has promoted a topic of any link */
    bool has_writing_group; /* a wanted ACL lets a Group: principal write to a topic */
    int32_t considered;
    bool is_over_limit;
    struct str last_principal;
};

/* The cluster does not know the members of a Group: principal, so it counts as User:* does. */
static inline bool acl_may_be_of_any_user(const struct acl *a)
{
    return str_eq(a->principal, ACL_WILDCARD_PRINCIPAL) || principal_names_group(a->principal);
}

static inline bool acl_is_wildcard(const struct acl *a)
{
    return a->pattern == ACL_LITERAL && str_eq(a->name, ACL_WILDCARD);
}

static inline bool acl_is_single(const struct acl *a)
{
    return a->pattern == ACL_LITERAL && !acl_is_wildcard(a);
}

/* ---- round_acl_scope.c ---- */

/* The index of the first name that the ACL can cover. The covered names follow each other. */
int32_t acl_names_first(struct acl_names n, const struct acl *a);
bool acl_covers_at(struct acl_names n, const struct acl *a, int32_t k);
bool acl_covers_any(struct acl_names n, const struct acl *a);
/* Whether the ACL matches the link's pattern, or covers one of the link's names. */
bool acl_scope_has(const struct acl_scope *s, const struct acl *a);
/* Fills the scopes, and the flags that follow from the topics. */
void acl_planner_find_scopes(struct acl_planner *p);

/* ---- round_acls.c ---- */

void acl_planner_note(struct acl_planner *p, struct link_notes *notes, const struct acl *a,
                      const char *text);
/* Whether the table has the ACL, or a prefix or wildcard of which it is a narrowed copy. */
bool acl_planner_finds(struct acl_planner *p, const struct acl_table *t, const struct acl *a);

/* ---- round_acl_changes.c ---- */

/* Fills the phases from the wanted ACLs. */
void acl_planner_find_changes(struct acl_planner *p);

#endif
