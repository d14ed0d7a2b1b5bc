#include "raft-meta/fsm/fsm_link_deletions.h"

#include <stdlib.h>

#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link.h"

static bool has_level(const struct fsm_step *s)
{
    return image_feature(s->after, "fluxmq.version") >= SAFE_LINKS_LEVEL;
}

/* Whether the mirror is promoted, or can only end as promoted. */
static bool has_left_source(const struct mirror_image *m)
{
    return m->state == MIRROR_PROMOTED || m->state == MIRROR_ABORTING ||
           (m->state == MIRROR_SEALING && m->is_failover);
}

static uint64_t sum_of_cuts(const struct link_table *links, const struct topic_image *t)
{
    uint64_t sum = 0;

    for (int32_t p = 0; p < t->partition_count; p++)
        sum += (uint64_t)MAX(link_table_partition(links, &t->id, p).cut, (int64_t)0);
    return sum;
}

/* Y16 */
void fsm_link_on_topic_deletion(struct fsm_step *s, const struct topic_image *t)
{
    const struct mirror_image *m = link_table_mirror(image_links(s->after), &t->id);
    const struct link_image *l = m != NULL ? link_table_find(image_links(s->after), m->link) : NULL;

    /* Y19: a paused link has no next round that would report the missing mirror. */
    s->links_changed |= l != NULL && l->is_paused;
    if (m == NULL || !has_left_source(m) || !has_level(s))
        return;

    const struct link_deleted_topic deleted = {m->source_topic_id, t->name,
                                               l != NULL ? l->source_cluster_id : STR_EMPTY,
                                               s->index, sum_of_cuts(image_links(s->after), t)};

    link_deletions_put_topic(&image_edit_links(s->after)->deletions, &deleted);
    s->links_changed = true;
}

static bool copies_acls(const struct link_table *t)
{
    const struct link_image *l = link_table_next(t, STR_NULL);

    while (l != NULL && !l->settings.copies_acls)
        l = link_table_next(t, l->name);
    return l != NULL;
}

/* Y17: a link also removes copies for other reasons than a revocation, so only a user's deletion
 * counts. */
void fsm_link_on_acl_deletion(struct fsm_step *s, const struct acl *a)
{
    const struct link_table *t = image_links(s->after);
    bool is_copyable =
        a->resource == ACL_TOPIC || a->resource == ACL_GROUP || a->resource == ACL_TRANSACTIONAL_ID;

    if (s->link == NULL && is_copyable && has_level(s) &&
        (acl_table_link(a) != 0 || pmap_count(&t->mirrors) > 0 || copies_acls(t)))
        link_deletions_put_acl(&image_edit_links(s->after)->deletions, a, s->index);
}

/* Y18 */
void fsm_link_set_taken_over(struct fsm_step *s, struct str link, bool is_taken_over)
{
    struct link_image l = *link_table_find(image_links(s->after), link);

    if (l.is_taken_over == is_taken_over || !has_level(s))
        return;
    l.is_taken_over = is_taken_over;
    link_table_put_link(image_edit_links(s->after), &l);
    s->links_changed = true;
}

static int compare_names(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

MetaOutcome *fsm_recopy_topics(struct fsm_step *s, const MetaRecopyTopics *c)
{
    const struct link_image *l = link_table_find(image_links(s->after), proto_view(c->link));

    if (l == NULL)
        return outcome_of_unknown_link(proto_view(c->link));

    struct link_deletions *d = &image_edit_links(s->after)->deletions;
    struct str *names = xcalloc(c->n_topics + 1, sizeof *names);
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    for (size_t k = 0; k < c->n_topics; k++)
        names[k] = proto_view(c->topics[k]);
    qsort(names, c->n_topics, sizeof *names, compare_names);
    for (const struct link_deleted_topic *t = link_deletions_topic_next(d, NULL), *next = NULL;
         t != NULL; t = next) {
        next = link_deletions_topic_next(d, t);
        if ((t->source_cluster_id.len == 0 || str_eq(t->source_cluster_id, l->source_cluster_id)) &&
            (c->n_topics == 0
                 ? image_topic(s->after, t->name) == NULL
                 : bsearch(&t->name, names, c->n_topics, sizeof *names, compare_names) != NULL)) {
            link_deletions_remove_topic(d, t->source_topic_id);
            o->value++;
        }
    }
    free(names);
    fsm_link_set_taken_over(s, proto_view(c->link), false);
    s->links_changed = true;
    return o;
}
