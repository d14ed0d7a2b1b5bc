/* raft-meta/groups/group_share_topics.c -- finds a share group's topics, and assigns them. */
#include "raft-meta/groups/group_share_internal.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "raft-meta/groups/share_assignor.h"

/* A list of names that one or more members subscribe to. Each list is looked up once. */
struct subscription {
    const struct topic_list *list;
    struct partition_set topics; /* the last partition of each topic that exists */
    int32_t *indexes;            /* of those in subscriptions.topics */
};

struct subscriptions {
    struct subscription *v;
    int32_t n;
    struct partition_set topics; /* of all subscriptions */
};

static struct subscription *find_subscription(const struct subscriptions *all,
                                              const struct topic_list *list)
{
    for (int32_t k = 0; k < all->n; k++) {
        if (all->v[k].list == list)
            return &all->v[k];
    }
    return NULL;
}

static void add_subscription(struct subscriptions *all, const struct topic_list *list,
                             const struct image *i)
{
    struct subscription *s = &all->v[all->n++];

    s->list = list;
    for (int32_t k = 0; k < list->count; k++) {
        const struct topic_image *t = image_topic(i, list->names[k]);

        if (t == NULL)
            continue;

        struct topic_partition last = {t->id, t->partition_count - 1};

        partition_set_add(&s->topics, &last);
        partition_set_add(&all->topics, &last);
    }
    partition_set_end(&s->topics);
}

static void subscriptions_init(struct subscriptions *all, const struct group_share *g,
                               const struct image *i)
{
    *all = (struct subscriptions){.v = xcalloc(g->texts.lists.count + 1, sizeof *all->v)};
    list_for_each (n, &g->entries) {
        const struct topic_list *list = group_share_entry_at(n)->list;

        if (find_subscription(all, list) == NULL)
            add_subscription(all, list, i);
    }
    partition_set_end(&all->topics);
}

static void subscriptions_deinit(struct subscriptions *all)
{
    for (int32_t k = 0; k < all->n; k++) {
        partition_set_clear(&all->v[k].topics);
        free(all->v[k].indexes);
    }
    partition_set_clear(&all->topics);
    free(all->v);
}

/* The hash is stored, so it must be the same on every machine. */
static uint64_t hash_topics(const struct partition_set *topics)
{
    uint64_t hash = 1;

    for (int32_t t = 0; t < topics->n; t++) {
        uint8_t bytes[sizeof(struct uuid) + sizeof(uint32_t)];

        memcpy(bytes, topics->v[t].topic.b, sizeof(struct uuid));
        store_be32(bytes + sizeof(struct uuid), (uint32_t)topics->v[t].partition);
        hash = hash_bytes(hash, bytes, sizeof bytes);
    }
    return hash;
}

static void find_indexes(struct subscription *s, const struct partition_set *all)
{
    s->indexes = xcalloc((size_t)s->topics.n + 1, sizeof *s->indexes);
    for (int32_t t = 0, found = 0; t < all->n && found < s->topics.n; t++) {
        if (uuid_eq(&all->v[t].topic, &s->topics.v[found].topic))
            s->indexes[found++] = t;
    }
}

/* The member keeps its loans, or members that come and go could delay them without end (SH8). */
static void take_target(struct group_share_entry *e, struct partition_set *target,
                        const struct image *i)
{
    struct partition_set lent = partition_set_without(&e->lent, target);

    e->is_changed =
        e->is_changed || e->lent.n > 0 || !partition_set_eq(&e->member.assigned, target);
    group_share_trim(&e->member, &lent, i);
    partition_set_move(&e->lent, &lent);

    struct partition_set all = partition_set_either(target, &e->lent);

    partition_set_move(&e->member.assigned, &all);
    partition_set_clear(target);
}

static void assign(struct group_share *g, const struct subscriptions *all, const struct image *i)
{
    struct assignor_topic *topics = xcalloc((size_t)all->topics.n + 1, sizeof *topics);
    struct assignor_member *members = xcalloc(g->ids.count + 1, sizeof *members);
    struct assignor_member *m = members;

    for (int32_t t = 0; t < all->topics.n; t++)
        topics[t] = (struct assignor_topic){all->topics.v[t].topic, all->topics.v[t].partition + 1};
    for (int32_t k = 0; k < all->n; k++)
        find_indexes(&all->v[k], &all->topics);
    list_for_each (n, &g->entries) {
        struct group_share_entry *e = group_share_entry_at(n);
        const struct subscription *s = find_subscription(all, e->list);
        struct partition_set own = partition_set_without(&e->member.assigned, &e->lent);

        CHECK(s != NULL);
        partition_set_move(&e->member.assigned, &own);
        *m++ = (struct assignor_member){
            .topics = s->indexes, .topic_count = s->topics.n, .before = &e->member.assigned};
    }
    share_assignor_assign(topics, all->topics.n, members, group_share_member_count(g));
    m = members;
    list_for_each (n, &g->entries)
        take_target(group_share_entry_at(n), &m++->target, i);
    free(members);
    free(topics);
}

uint64_t group_share_assignment_due_ns(const struct group_share *g)
{
    return g->has_assigned ? after_ms(g->assigned_ns, g->options.assignment_interval_ms) : 0;
}

void group_share_follow_topics(struct group_share *g, const struct image *i, uint64_t now_ns)
{
    bool is_due = now_ns >= group_share_assignment_due_ns(g);
    bool knows_topics = g->topics_index != 0 && g->topics_index == image_topics_index(i);
    struct subscriptions all;

    if (g->epoch == g->assignment_epoch ? knows_topics : !is_due)
        return;
    subscriptions_init(&all, g, i);

    uint64_t hash = hash_topics(&all.topics);

    if (hash != g->topics_hash && g->epoch == g->assignment_epoch)
        group_share_begin_epoch(g);
    g->topics_hash = hash;
    g->topics_index = image_topics_index(i);
    if (g->epoch != g->assignment_epoch && is_due) {
        assign(g, &all, i);
        g->assignment_epoch = g->epoch;
        g->assigned_ns = now_ns;
        g->has_assigned = g->is_changed = true;
    }
    subscriptions_deinit(&all);
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

void group_share_trim(const struct group_share_member *m, struct partition_set *s,
                      const struct image *i)
{
    int32_t kept = 0;

    for (int32_t k = 0; k < s->n; k++) {
        const struct topic_image *t = image_topic_by_id(i, &s->v[k].topic);

        if (t != NULL &&
            bsearch(&t->name, m->topics, (size_t)m->topic_count, sizeof t->name, by_name) != NULL)
            s->v[kept++] = s->v[k];
    }
    s->n = kept;
}
