/* broker/links/round_acl_scope.c -- which cluster serves the topics and groups that ACLs cover. */
#include "broker/links/round_acls_internal.h"
#include "broker/links/round_deletions.h"
#include "raft-meta/fsm/link_positions.h"

int32_t acl_names_first(struct acl_names n, const struct acl *a)
{
    int32_t low = 0, high = acl_is_wildcard(a) ? 0 : n.count;

    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (str_cmp(n.v[middle], a->name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool acl_covers_at(struct acl_names n, const struct acl *a, int32_t k)
{
    if (k >= n.count)
        return false;
    if (a->pattern == ACL_LITERAL)
        return acl_is_wildcard(a) || str_eq(n.v[k], a->name);
    return str_eq((struct str){n.v[k].ptr, MIN(n.v[k].len, a->name.len)}, a->name);
}

bool acl_covers_any(struct acl_names n, const struct acl *a)
{
    return acl_covers_at(n, a, acl_names_first(n, a));
}

bool acl_scope_has(const struct acl_scope *s, const struct acl *a)
{
    if (acl_is_wildcard(a) && s->pattern != NULL)
        return true;
    return acl_covers_any(s->own, a) ||
           (link_pattern_matches(s->pattern, a->name) &&
            !(a->resource == ACL_TOPIC && link_topic_is_internal(a->name)));
}

static void find_linked_topics(struct acl_planner *p)
{
    const struct round_topics *l = p->in->topics;
    struct acl_scope *s = &p->topics;

    s->own.v = ROUND_ARRAY(&p->arena, struct str, l->count);
    s->moved.v = ROUND_ARRAY(&p->arena, struct str, l->count);
    for (const struct round_topic *t = l->topics; t < l->topics + l->count; t++) {
        p->is_active &= !round_topic_is_candidate(t);
        if (mirror_is_running(t->mirror) || round_topic_is_candidate(t))
            s->own.v[s->own.count++] = t->name;
        else if (t->mirror != NULL ? !round_deletions_is_stale(l, t->local)
                                   : t->was_deleted && !l->is_reversed)
            s->moved.v[s->moved.count++] = t->name;
    }
    p->is_active |= s->own.count == 0 && (s->moved.count > 0 || l->mirrors_us);
}

static void find_local_topics(struct acl_planner *p)
{
    const struct image *i = p->in->image;
    struct acl_names *foreign = &p->topics.foreign;

    foreign->v = ROUND_ARRAY(&p->arena, struct str, image_topic_count(i));
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        const struct round_topic *linked = round_topics_find(p->in->topics, t->name);
        const struct mirror_image *m = link_table_mirror(image_links(i), &t->id);

        p->has_served |= m != NULL && !mirror_is_running(m);
        if ((linked == NULL || !mirror_is_running(linked->mirror)) &&
            !round_deletions_is_stale(p->in->topics, t))
            foreign->v[foreign->count++] = t->name;
    }
}

/* A promotion makes the copied offsets of its topics local ones (Y8). */
static bool group_has_moved(const struct acl_planner *p, const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;
    bool has_copies = false;

    if (g == NULL || p->topics.moved.count == 0)
        return false;
    while (link_position_next(p->in->image, g, &at, &o)) {
        if (!o.is_copied)
            return true;
        has_copies = true;
    }
    return !has_copies;
}

static void find_groups(struct acl_planner *p)
{
    const struct round_offsets *source = p->in->groups;
    const struct group_table *local = image_groups(p->in->image);
    struct acl_scope *s = &p->groups;

    s->own.v = ROUND_ARRAY(&p->arena, struct str, source != NULL ? source->group_count : 0);
    for (int32_t k = 0; source != NULL && k < source->group_count; k++)
        if (!group_has_moved(p, group_table_find(local, source->groups[k].id)))
            s->own.v[s->own.count++] = source->groups[k].id;
    s->moved.v = ROUND_ARRAY(&p->arena, struct str, pmap_count(&local->groups));
    s->foreign.v = ROUND_ARRAY(&p->arena, struct str, pmap_count(&local->groups));
    for (const struct group_image *g = group_table_next(local, STR_NULL); g != NULL;
         g = group_table_next(local, group_image_id(g))) {
        bool matches = link_pattern_matches(s->pattern, group_image_id(g));

        if (matches && !group_has_moved(p, g))
            continue;
        s->foreign.v[s->foreign.count++] = group_image_id(g);
        if (matches)
            s->moved.v[s->moved.count++] = group_image_id(g);
    }
}

void acl_planner_find_scopes(struct acl_planner *p)
{
    const struct round_topics *l = p->in->topics;

    p->topics.pattern = p->in->topic_pattern;
    p->groups.pattern = p->in->group_pattern;
    p->is_active = l->is_active;
    find_linked_topics(p);
    find_local_topics(p);
    find_groups(p);
    p->was_source |= l->is_reversed || l->mirrors_us;
    /* If all topics were copied anew after a failover, only the source still shows that past. */
    p->has_served |= p->was_source || p->topics.moved.count > 0 || l->has_failed_over;
}
