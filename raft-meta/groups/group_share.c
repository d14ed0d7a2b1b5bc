/* raft-meta/groups/group_share.c -- the members, heartbeats and sessions of a share group. */
#include "raft-meta/groups/group_share_internal.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"

/* What a subscribed name counts beside its text. A member may get partitions of each of its topics,
 * so the limits of group_texts.h also bound the assignments. */
#define NAME_BYTES 64
#define NS_PER_MS  1000000

struct group_share *group_share_new(const struct group_share_options *o)
{
    struct group_share *g = xcalloc(1, sizeof *g);

    g->options = *o;
    g->epoch = g->assignment_epoch = 1; /* as in Kafka, the first member gets epoch 2 */
    list_init(&g->entries);
    hmap_init(&g->ids, o->seed);
    heap_init(&g->sessions);
    group_texts_init(&g->texts, true, o->seed);
    group_changes_init(&g->gone);
    return g;
}

static void entry_free(struct group_share *g, struct group_share_entry *e)
{
    list_remove(&e->node);
    hmap_remove(&g->ids, &e->by_id.node);
    heap_remove(&g->sessions, &e->session);
    group_texts_release(&g->texts, e->list);
    group_texts_resize(&g->texts, &e->size, (struct member_size){0, 0});
    partition_set_clear(&e->member.assigned);
    partition_set_clear(&e->lent);
    free(e->memory);
    free(e);
}

void group_share_free(struct group_share *g)
{
    list_for_each_safe (n, &g->entries)
        entry_free(g, group_share_entry_at(n));
    group_changes_deinit(&g->gone);
    group_texts_deinit(&g->texts);
    heap_deinit(&g->sessions);
    hmap_deinit(&g->ids);
    free(g);
}

void group_share_configure(struct group_share *g, const struct group_share_options *o)
{
    g->options = *o;
}

/* ---- members ---- */

static size_t length_of(struct str s)
{
    return (size_t)MAX(s.len, 0);
}

static struct member_size size_of(const struct group_share_member *m)
{
    size_t own =
        length_of(m->id) + length_of(m->rack) + length_of(m->client_id) + length_of(m->client_host);
    struct member_size size = {.said = own, .own = own};

    for (int32_t t = 0; t < m->topic_count; t++)
        size.said += NAME_BYTES + length_of(m->topics[t]);
    return size;
}

/* Replaces the entry's texts and topics with copies of those in `from`, which may point into the
 * old ones. It returns whether the topics have changed. */
static bool copy_texts(struct group_share *g, struct group_share_entry *e,
                       const struct group_share_member *from)
{
    struct member_size size = size_of(from);
    struct topic_list *list = group_texts_names(&g->texts, from->topics, from->topic_count);
    bool has_other_topics = list != e->list;
    char *memory = xmalloc(size.own + 1);
    char *at = memory;

    if (e->memory != NULL)
        hmap_remove(&g->ids, &e->by_id.node);
    e->member.id = str_put(&at, from->id);
    e->member.rack = str_put(&at, from->rack);
    e->member.client_id = str_put(&at, from->client_id);
    e->member.client_host = str_put(&at, from->client_host);
    hmap_insert_text(&g->ids, &e->by_id, e->member.id);
    free(e->memory);
    e->memory = memory;
    group_texts_release(&g->texts, e->list);
    e->list = list;
    e->member.topics = list->names;
    e->member.topic_count = list->count;
    group_texts_resize(&g->texts, &e->size, size);
    return has_other_topics;
}

static void extend_session(struct group_share *g, struct group_share_entry *e, uint64_t now_ns)
{
    if (heap_contains(&e->session))
        heap_remove(&g->sessions, &e->session);
    heap_push(&g->sessions, &e->session, after_ms(now_ns, g->options.session_timeout_ms));
}

struct group_share_entry *group_share_add(struct group_share *g, const struct group_share_member *m,
                                          uint64_t now_ns)
{
    struct group_share_entry *e = xcalloc(1, sizeof *e);

    (void)copy_texts(g, e, m);
    e->is_changed = true;
    list_push_back(&g->entries, &e->node);
    heap_node_init(&e->session);
    extend_session(g, e, now_ns);
    return e;
}

void group_share_begin_epoch(struct group_share *g)
{
    g->epoch = g->epoch % INT32_MAX + 1; /* epochs are only compared for equality */
    g->is_changed = true;
}

static void remove_member(struct group_share *g, struct group_share_entry *e)
{
    if (e->stored_hash != 0)
        group_changes_remove(&g->gone, GROUP_RECORD_SHARE_MEMBER, e->member.id);
    entry_free(g, e);
    group_share_begin_epoch(g);
    if (list_empty(&g->entries)) {
        g->assignment_epoch = g->epoch; /* no heartbeat will come to compute the empty assignment */
        g->has_assigned = false;
        g->surveyed_hash = 0; /* an operator may now delete start offsets */
    }
}

/* ---- heartbeats ---- */

/* `e` is NULL for a new member. */
static enum err check_limits(const struct group_share *g, const struct group_share_entry *e,
                             const struct group_share_member *m, struct errmsg *why)
{
    if (e == NULL && group_share_member_count(g) >= g->options.size_max) {
        errmsg_set(why, "The share group has reached its maximum capacity of %d members.",
                   g->options.size_max);
        return ERR_GROUP_MAX_SIZE_REACHED;
    }
    if (group_texts_refusal(&g->texts, e != NULL ? e->size.said : 0, size_of(m).said) != NULL) {
        errmsg_set(why, "The subscriptions of the member or of its share group are too large. "
                        "Subscribe to fewer topics, or split the group.");
        return ERR_GROUP_MAX_SIZE_REACHED;
    }
    return ERR_NONE;
}

static enum err check_epoch(const struct group_share_entry *e, int32_t epoch, struct errmsg *why)
{
    if (epoch == SHARE_GROUP_EPOCH_JOIN || epoch == e->member.epoch || epoch == e->previous_epoch)
        return ERR_NONE;
    errmsg_set(why,
               "The share group member has a %s member epoch (%d) than the one known by the group "
               "coordinator (%d). The member must abandon all its partitions and rejoin.",
               epoch > e->member.epoch ? "greater" : "smaller", epoch, e->member.epoch);
    return ERR_FENCED_MEMBER_EPOCH;
}

/* Returns `m` with the changes that the heartbeat asks for. */
static struct group_share_member restated(struct group_share_member m,
                                          const struct group_share_heartbeat *h)
{
    m.id = h->member_id;
    m.client_id = str_is_null(h->client_id) ? STR_EMPTY : h->client_id;
    m.client_host = h->client_host;
    if (!str_is_null(h->rack))
        m.rack = h->rack;
    if (h->topic_count >= 0) {
        m.topics = h->topics;
        m.topic_count = h->topic_count;
    }
    return m;
}

static enum err join(struct group_share *g, const struct group_share_heartbeat *h, uint64_t now_ns,
                     struct group_share_entry **out, struct errmsg *why)
{
    struct group_share_member m = restated((struct group_share_member){.rack = STR_NULL}, h);
    enum err err = check_limits(g, NULL, &m, why);

    if (err != ERR_NONE)
        return err;
    *out = group_share_add(g, &m, now_ns);
    group_share_begin_epoch(g);
    return ERR_NONE;
}

static enum err update(struct group_share *g, struct group_share_entry *e,
                       const struct group_share_heartbeat *h, const struct image *i,
                       struct errmsg *why)
{
    struct group_share_member m = restated(e->member, h);
    bool has_same_texts = str_eq(m.client_id, e->member.client_id) &&
                          str_eq(m.client_host, e->member.client_host) &&
                          str_eq(m.rack, e->member.rack);
    enum err err = check_epoch(e, h->epoch, why);

    if (err != ERR_NONE || (has_same_texts && h->topic_count < 0))
        return err;
    err = check_limits(g, e, &m, why);
    if (err != ERR_NONE)
        return err;
    if (copy_texts(g, e, &m)) {
        group_share_trim(&e->member, &e->member.assigned, i);
        group_share_trim(&e->member, &e->lent, i);
        e->is_changed = true;
        group_share_begin_epoch(g);
    } else if (!has_same_texts) {
        e->is_changed = g->is_changed = true;
    }
    return ERR_NONE;
}

static int32_t heartbeat_interval_ms(const struct group_share *g,
                                     const struct group_share_member *m, uint64_t now_ns)
{
    int32_t interval_ms = g->options.heartbeat_interval_ms;

    /* Such settings were accepted while they had no effect. They would end every session. */
    if (interval_ms >= g->options.session_timeout_ms)
        interval_ms = MAX(g->options.session_timeout_ms / 3, 1);
    if (g->epoch == g->assignment_epoch || m->assigned.n > 0)
        return interval_ms;

    /* A member without work comes back as soon as the next assignments are due. */
    uint64_t wait_ms = elapsed_ns(group_share_assignment_due_ns(g), now_ns) / NS_PER_MS + 1;

    return (int32_t)MIN(wait_ms, (uint64_t)interval_ms);
}

enum err group_share_on_heartbeat(struct group_share *g, const struct group_share_heartbeat *h,
                                  const struct image *i, uint64_t now_ns,
                                  struct group_share_result *out)
{
    struct text_node *n = hmap_find_text(&g->ids, h->member_id);
    struct group_share_entry *e =
        n != NULL ? CONTAINER_OF(n, struct group_share_entry, by_id) : NULL;

    *out = (struct group_share_result){.member = NULL};
    if (e == NULL && h->epoch != SHARE_GROUP_EPOCH_JOIN) {
        errmsg_set(&out->why, "The share group has no such member.");
        return ERR_UNKNOWN_MEMBER_ID;
    }
    if (h->epoch == SHARE_GROUP_EPOCH_LEAVE) {
        remove_member(g, e);
        out->must_store = true;
        return ERR_NONE;
    }

    enum err err = e == NULL ? join(g, h, now_ns, &e, &out->why) : update(g, e, h, i, &out->why);

    if (err != ERR_NONE)
        return err;
    extend_session(g, e, now_ns);
    group_share_follow_topics(g, i, now_ns);
    if (e->member.epoch != g->assignment_epoch) {
        e->previous_epoch = h->epoch;
        e->member.epoch = g->assignment_epoch;
        e->is_changed = g->is_changed = true;
    }
    out->member = &e->member;
    out->heartbeat_interval_ms = heartbeat_interval_ms(g, &e->member, now_ns);
    out->sends_assignment = h->epoch != e->member.epoch || h->topic_count >= 0;
    out->must_store = g->is_changed;
    return ERR_NONE;
}

/* ---- time ---- */

bool group_share_on_time(struct group_share *g, uint64_t now_ns)
{
    for (struct heap_node *n; (n = heap_min(&g->sessions)) != NULL && n->key <= now_ns;)
        remove_member(g, CONTAINER_OF(n, struct group_share_entry, session));
    return g->is_changed;
}

uint64_t group_share_next_ns(const struct group_share *g)
{
    const struct heap_node *first = heap_min(&g->sessions);

    return first != NULL ? first->key : UINT64_MAX;
}

/* ---- descriptions ---- */

int32_t group_share_epoch(const struct group_share *g)
{
    return g->epoch;
}

int32_t group_share_assignment_epoch(const struct group_share *g)
{
    return g->assignment_epoch;
}

int32_t group_share_member_count(const struct group_share *g)
{
    return (int32_t)g->ids.count;
}

const struct group_share_member *group_share_member_next(const struct group_share *g,
                                                         const struct group_share_member *after)
{
    struct list_node *n =
        after != NULL ? CONTAINER_OF(after, const struct group_share_entry, member)->node.next
                      : g->entries.head.next;

    return n != &g->entries.head ? &group_share_entry_at(n)->member : NULL;
}

struct group_texts *group_share_texts(struct group_share *g)
{
    return &g->texts;
}
