/* raft-meta/groups/group_consumer.c -- see group_consumer.h. */
#include "raft-meta/groups/group_consumer_internal.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/groups/streams_member.h"

struct str consumer_state_name(enum consumer_state s)
{
    static const char *const names[] = {"Empty", "Assigning", "Reconciling", "Stable"};

    return str_from(names[s]);
}

/* ---- times ---- */

void consumer_schedule(struct group_consumer *g, struct member *m)
{
    if (heap_contains(&m->deadline))
        heap_remove(&g->deadlines, &m->deadline);
    heap_push(&g->deadlines, &m->deadline, MIN(m->session_ns, m->rebalance_ns));
}

void consumer_extend(struct group_consumer *g, struct member *m, uint64_t now_ns)
{
    m->session_ns = after_ms(now_ns, m->pub.classic_session_ms > 0 ? m->pub.classic_session_ms
                                                                   : g->o.session_timeout_ms);
    consumer_schedule(g, m);
}

/* ---- who holds which partition (GR1) ---- */

static uint64_t hash_partition(const struct group_consumer *g, const struct topic_partition *p)
{
    return hmap_hash(&g->holdings, p, sizeof *p);
}

struct holding *consumer_find_holding(const struct group_consumer *g,
                                      const struct topic_partition *p)
{
    struct hmap_node *n = hmap_first_with_hash(&g->holdings, hash_partition(g, p));

    while (n != NULL &&
           topic_partition_cmp(&CONTAINER_OF(n, struct holding, node)->partition, p) != 0)
        n = hmap_next_with_hash(n);
    return n != NULL ? CONTAINER_OF(n, struct holding, node) : NULL;
}

void consumer_release(struct group_consumer *g, const struct partition_set *s)
{
    for (int32_t i = 0; i < s->n; i++) {
        struct holding *h = consumer_find_holding(g, &s->v[i]);

        CHECK(h != NULL);
        hmap_remove(&g->holdings, &h->node);
        free(h);
    }
    if (g->holdings.count == 0)
        g->is_recalling = false;
}

static void release_all(struct group_consumer *g, struct member *m)
{
    consumer_release(g, &m->pub.assigned);
    consumer_release(g, &m->pub.revoking);
}

bool consumer_hold(struct group_consumer *g, struct member *m, const struct partition_set *s)
{
    for (int32_t i = 0; i < s->n; i++) {
        struct holding *h = consumer_find_holding(g, &s->v[i]);

        if (h != NULL && h->holder != m)
            return false;
        if (h != NULL)
            continue;
        g->was_unheld = g->was_unheld || g->holdings.count == 0;
        h = xcalloc(1, sizeof *h);
        h->partition = s->v[i];
        h->holder = m;
        h->since = m->pub.epoch;
        hmap_insert(&g->holdings, &h->node, hash_partition(g, &s->v[i]));
    }
    return true;
}

/* ---- members ---- */

void consumer_mark_changed(struct group_consumer *g, struct member *m)
{
    if (!list_linked(&m->changed))
        list_push_back(&g->changed, &m->changed);
}

void consumer_count_settled(struct group_consumer *g, struct member *m)
{
    bool settled = m->pub.state == MEMBER_STABLE && m->pub.epoch == g->target_epoch;

    g->settled_count += settled - m->settled;
    m->settled = settled;
}

struct member *consumer_find(const struct group_consumer *g, struct str id)
{
    struct text_node *n = hmap_find_text(&g->ids, id);

    return n != NULL ? CONTAINER_OF(n, struct member, by_id) : NULL;
}

struct member *consumer_find_instance(const struct group_consumer *g, struct str id)
{
    struct text_node *n = hmap_find_text(&g->instances, id);

    return n != NULL ? CONTAINER_OF(n, struct member, by_instance) : NULL;
}

struct pattern *consumer_find_pattern(const struct group_consumer *g, struct str text)
{
    struct text_node *n = hmap_find_text(&g->patterns, text);

    return n != NULL ? CONTAINER_OF(n, struct pattern, node) : NULL;
}

static struct pattern *pattern_new(struct group_consumer *g, struct str text)
{
    struct pattern *p = xcalloc(1, sizeof *p + (size_t)text.len);

    memcpy(p->text, text.ptr, (size_t)text.len);
    p->pub.text = (struct str){p->text, text.len};
    hmap_insert_text(&g->patterns, &p->node, p->pub.text);
    return p;
}

void consumer_pattern_free(struct group_consumer *g, struct pattern *p)
{
    hmap_remove(&g->patterns, &p->node.node);
    topic_pattern_clear(&p->pub);
    free(p);
}

static void mark_pattern_changed(struct group_consumer *g, struct pattern *p)
{
    if (!list_linked(&p->changed))
        list_push_back(&g->changed_patterns, &p->changed);
}

/* Who subscribes by name alone uses none. */
static void use_pattern(struct group_consumer *g, struct str text, int32_t users)
{
    struct pattern *p;

    if (text.len <= 0)
        return;
    p = consumer_find_pattern(g, text);
    if (p == NULL)
        p = pattern_new(g, text);
    if (p->users == 0 || p->users + users == 0)
        mark_pattern_changed(g, p);
    p->users += users;
}

static struct topic_pattern pattern_of(const struct group_consumer *g,
                                       const struct consumer_member *m)
{
    const struct pattern *p = m->regex.len > 0 ? consumer_find_pattern(g, m->regex) : NULL;

    return p != NULL ? p->pub : (struct topic_pattern){.topic_count = 0};
}

static void enter_maps(struct group_consumer *g, struct member *m)
{
    use_pattern(g, m->pub.regex, 1);
    if (m->pub.classic_session_ms > 0)
        protocol_choice_add(&g->choice, m->pub.protocols, m->pub.protocol_count);
    hmap_insert_text(&g->ids, &m->by_id, m->pub.id);
    if (!str_is_null(m->pub.instance_id))
        hmap_insert_text(&g->instances, &m->by_instance, m->pub.instance_id);
}

static void leave_maps(struct group_consumer *g, struct member *m)
{
    use_pattern(g, m->pub.regex, -1);
    if (m->pub.classic_session_ms > 0)
        protocol_choice_remove(&g->choice, m->pub.protocols, m->pub.protocol_count);
    hmap_remove(&g->ids, &m->by_id.node);
    if (!str_is_null(m->pub.instance_id))
        hmap_remove(&g->instances, &m->by_instance.node);
}

static int by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static size_t size_of_ids(const struct consumer_member *said)
{
    return text_size(said->id) + text_size(said->instance_id) + text_size(said->rack) +
           text_size(said->client_id) + text_size(said->client_host) + text_size(said->assignor) +
           text_size(said->regex);
}

static size_t size_of(const struct consumer_member *said)
{
    size_t size = size_of_ids(said) + (size_t)said->topic_count * sizeof *said->topics;

    for (int32_t i = 0; i < said->topic_count; i++)
        size += text_size(said->topics[i]);
    return size + protocols_size(said->protocols, said->protocol_count);
}

/* Replaces the member's texts by copies; `said` may point into the old ones. True: it subscribes
 * to something else than before. */
static bool describe(struct group_consumer *g, struct member *m, const struct consumer_member *said)
{
    struct member_size size = {.said = size_of(said), .own = size_of_ids(said)};
    struct topic_list *list = group_texts_names(&g->texts, said->topics, said->topic_count);
    const struct classic_protocol *protocols =
        protocols_copy(&g->texts, said->protocols, said->protocol_count, &size.own);
    bool resubscribed = list != m->list || !str_eq(said->regex, m->pub.regex);
    char *memory = xmalloc(size_of_ids(said) + 1), *at = memory;

    m->pub.classic_session_ms = said->classic_session_ms;
    m->pub.id = str_put(&at, said->id);
    m->pub.instance_id = str_put(&at, said->instance_id);
    m->pub.rack = str_put(&at, said->rack);
    m->pub.client_id = str_put(&at, said->client_id);
    m->pub.client_host = str_put(&at, said->client_host);
    m->pub.assignor = str_put(&at, said->assignor);
    m->pub.regex = str_put(&at, said->regex);
    m->pub.rebalance_timeout_ms = said->rebalance_timeout_ms;
    free(m->memory);
    m->memory = memory;
    protocols_free(&g->texts, m->pub.protocols, m->pub.protocol_count);
    m->pub.protocols = protocols;
    m->pub.protocol_count = said->protocol_count;
    group_texts_release(&g->texts, m->list);
    m->list = list;
    m->pub.topics = list->names;
    m->pub.topic_count = list->count;
    group_texts_resize(&g->texts, &m->size, size);
    consumer_mark_changed(g, m);
    return resubscribed;
}

struct member *consumer_member_new(struct group_consumer *g, const struct consumer_member *said)
{
    struct member *m = xcalloc(1, sizeof *m);

    m->session_ns = m->rebalance_ns = NEVER;
    heap_node_init(&m->deadline);
    (void)describe(g, m, said);
    enter_maps(g, m);
    list_push_back(&g->members, &m->node);
    g->member_count++;
    return m;
}

static void member_free(struct group_consumer *g, struct member *m)
{
    protocols_free(&g->texts, m->pub.protocols, m->pub.protocol_count);
    group_texts_release(&g->texts, m->list);
    group_texts_resize(&g->texts, &m->size, (struct member_size){0, 0});
    partition_set_clear(&m->pub.assigned);
    partition_set_clear(&m->pub.revoking);
    partition_set_clear(&m->pub.target);
    streams_member_free(m->pub.streams);
    free(m->memory);
    free(m);
}

void consumer_member_remove(struct group_consumer *g, struct member *m)
{
    if (m->stored != 0)
        group_changes_remove(&g->gone, GROUP_RECORD_CONSUMER_MEMBER, m->pub.id);
    release_all(g, m);
    leave_maps(g, m);
    list_remove(&m->node);
    if (list_linked(&m->changed))
        list_remove(&m->changed);
    if (heap_contains(&m->deadline))
        heap_remove(&g->deadlines, &m->deadline);
    g->settled_count -= m->settled;
    if (--g->member_count == 0)
        g->assigned_ns = NEVER;
    g->epoch++;
    member_free(g, m);
}

/* ---- targets ---- */

/* A topic that exists and to which a member subscribes. */
struct known_topic {
    struct text_node by_name;
    const struct topic_image *topic;
    int32_t place; /* in the assignor's list */
};

/* What one or more members subscribe to. Each is looked up once, however many members have it. */
struct subscription {
    struct hmap_node node;
    const struct str *names, *matches; /* by name and by regular expression; the two identify it */
    int32_t *places; /* in known_topics.v; after place_topics() in the assignor's list, ascending */
    int32_t count;
};

struct known_topics {
    struct known_topic **v; /* in the order in which they were found */
    int32_t n;
    struct hmap by_name, distinct;
    struct subscription *subscriptions;
    int32_t subscription_count;
    const struct subscription **of_member; /* in the order of g->members */
};

static const struct topic_pattern *pattern_at(const struct hmap_node *n)
{
    return &CONTAINER_OF((struct hmap_node *)(uintptr_t)n, struct pattern, node.node)->pub;
}

static void add_names(struct known_topics *k, const struct image *i, const struct str *names,
                      int32_t count, struct subscription *s)
{
    for (int32_t n = 0; n < count; n++) {
        struct text_node *known = hmap_find_text(&k->by_name, names[n]);
        const struct topic_image *topic = known == NULL ? image_topic(i, names[n]) : NULL;

        if (topic != NULL) {
            struct known_topic *t = xcalloc(1, sizeof *t);

            t->topic = topic;
            t->place = k->n;
            known = &t->by_name;
            hmap_insert_text(&k->by_name, known, topic->name);
            if ((k->n & (k->n - 1)) == 0) /* full at each power of two */
                k->v = xrealloc(k->v, (2 * (size_t)k->n + 1) * sizeof(void *));
            k->v[k->n++] = t;
        }
        if (known != NULL)
            s->places[s->count++] = CONTAINER_OF(known, struct known_topic, by_name)->place;
    }
}

static const struct subscription *find_subscription(struct known_topics *k, const struct image *i,
                                                    const struct consumer_member *m,
                                                    const struct topic_pattern *p)
{
    const void *key[2] = {m->topics, p->topics};
    uint64_t hash = hmap_hash(&k->distinct, key, sizeof key);
    struct subscription *s;

    for (struct hmap_node *n = hmap_first_with_hash(&k->distinct, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        s = CONTAINER_OF(n, struct subscription, node);
        if (s->names == m->topics && s->matches == p->topics)
            return s;
    }
    s = &k->subscriptions[k->subscription_count++];
    s->names = m->topics;
    s->matches = p->topics;
    s->places = xcalloc((size_t)m->topic_count + (size_t)p->topic_count + 1, sizeof *s->places);
    hmap_insert(&k->distinct, &s->node, hash);
    add_names(k, i, m->topics, m->topic_count, s);
    add_names(k, i, p->topics, p->topic_count, s);
    return s;
}

static void find_topics(const struct group_consumer *g, const struct image *i,
                        struct known_topics *k)
{
    int32_t n = 0;

    *k = (struct known_topics){
        .subscriptions = xcalloc((size_t)g->member_count + 1, sizeof *k->subscriptions),
        .of_member = xcalloc((size_t)g->member_count + 1, sizeof(void *)),
    };
    hmap_init(&k->by_name, g->o.seed);
    hmap_init(&k->distinct, g->o.seed);
    list_for_each (at, &g->members) {
        struct topic_pattern p = pattern_of(g, &member_at(at)->pub);

        k->of_member[n++] = find_subscription(k, i, &member_at(at)->pub, &p);
    }
}

static void free_topics(struct known_topics *k)
{
    for (int32_t t = 0; t < k->n; t++)
        free(k->v[t]);
    for (int32_t s = 0; s < k->subscription_count; s++)
        free(k->subscriptions[s].places);
    hmap_deinit(&k->by_name);
    hmap_deinit(&k->distinct);
    free(k->v);
    free(k->subscriptions);
    free(k->of_member);
}

static int by_name(const void *a, const void *b)
{
    return str_cmp((*(const struct topic_image *const *)a)->name,
                   (*(const struct topic_image *const *)b)->name);
}

/* In the order of their names: the hash is stored. */
static uint64_t hash_topics(const struct known_topics *k)
{
    const struct topic_image **sorted = xcalloc((size_t)k->n + 1, sizeof(void *));
    uint64_t hash = 1;

    for (int32_t t = 0; t < k->n; t++)
        sorted[t] = k->v[t]->topic;
    qsort(sorted, (size_t)k->n, sizeof(void *), by_name);
    for (int32_t t = 0; t < k->n; t++) {
        uint8_t bytes[20];

        memcpy(bytes, sorted[t]->id.b, 16);
        store_be32(bytes + 16, (uint32_t)sorted[t]->partition_count);
        hash = hash_bytes(hash, bytes, sizeof bytes);
    }
    free(sorted);
    return hash;
}

static int by_topic_id(const void *a, const void *b)
{
    return uuid_cmp(&((const struct assignor_topic *)a)->id,
                    &((const struct assignor_topic *)b)->id);
}

static struct assignor_topic *sort_topics(struct known_topics *k)
{
    struct assignor_topic *topics = xcalloc((size_t)k->n + 1, sizeof *topics);

    for (int32_t t = 0; t < k->n; t++)
        topics[t] = (struct assignor_topic){k->v[t]->topic->id, k->v[t]->topic->partition_count};
    if (k->n > 0)
        qsort(topics, (size_t)k->n, sizeof *topics, by_topic_id);
    for (int32_t t = 0; t < k->n; t++) {
        struct assignor_topic key = {.id = k->v[t]->topic->id};
        const struct assignor_topic *at =
            bsearch(&key, topics, (size_t)k->n, sizeof *topics, by_topic_id);

        k->v[t]->place = (int32_t)(at - topics);
    }
    return topics;
}

static int by_place(const void *a, const void *b)
{
    int32_t x = *(const int32_t *)a, y = *(const int32_t *)b;

    return (x > y) - (x < y);
}

/* After sort_topics(): each subscription lists its topics as the assignor wants them, each once. */
static void place_topics(struct known_topics *k)
{
    for (int32_t n = 0; n < k->subscription_count; n++) {
        struct subscription *s = &k->subscriptions[n];
        int32_t last = 0;

        for (int32_t i = 0; i < s->count; i++)
            s->places[i] = k->v[s->places[i]]->place;
        qsort(s->places, (size_t)s->count, sizeof *s->places, by_place);
        for (int32_t i = 1; i < s->count; i++) {
            if (s->places[i] != s->places[last])
                s->places[++last] = s->places[i];
        }
        s->count = MIN(s->count, last + 1);
    }
}

void consumer_set_target(struct group_consumer *g, struct member *m, struct partition_set *target)
{
    if (!partition_set_eq(&m->pub.target, target))
        consumer_mark_changed(g, m);
    m->resubscribed = false;
    consumer_count_settled(g, m);
    partition_set_move(&m->pub.target, target);
}

/* Targets for the present epoch. */
static void make_targets(struct group_consumer *g, struct known_topics *k)
{
    struct assignor_topic *topics = sort_topics(k);
    struct assignor_member *members = xcalloc((size_t)g->member_count + 1, sizeof *members);
    int32_t n = 0;

    place_topics(k);
    list_for_each (at, &g->members) {
        const struct consumer_member *m = &member_at(at)->pub;

        members[n].id = m->id;
        members[n].instance_id = m->instance_id;
        members[n].before = &m->target;
        members[n].topics = k->of_member[n]->places;
        members[n].topic_count = k->of_member[n]->count;
        n++;
    }
    assignor_assign(consumer_assignor(g), topics, k->n, members, n);
    g->target_epoch = g->epoch;
    n = 0;
    list_for_each (at, &g->members)
        consumer_set_target(g, member_at(at), &members[n++].target);
    free(members);
    free(topics);
}

bool consumer_may_assign(const struct group_consumer *g, uint64_t now_ns)
{
    if (g->is_recalling)
        return false;
    return g->assigned_ns == NEVER ||
           now_ns >= after_ms(g->assigned_ns, g->o.assignment_interval_ms);
}

void consumer_follow_topics(struct group_consumer *g, const struct image *i, uint64_t now_ns)
{
    struct known_topics k;
    uint64_t hash;

    if (g->epoch > g->target_epoch && !consumer_may_assign(g, now_ns))
        return;
    if (g->epoch == g->target_epoch && g->topics_index != 0 &&
        g->topics_index == image_topics_index(i))
        return;
    find_topics(g, i, &k);
    hash = hash_topics(&k);
    g->epoch += hash != g->topics_hash && g->epoch == g->target_epoch ? 1 : 0;
    g->topics_hash = hash;
    g->topics_index = image_topics_index(i);
    if (g->epoch > g->target_epoch && consumer_may_assign(g, now_ns)) {
        make_targets(g, &k);
        g->assigned_ns = g->member_count > 0 ? now_ns : NEVER;
    }
    free_topics(&k);
}

void consumer_set_assignment_interval(struct group_consumer *g, int32_t interval_ms)
{
    g->o.assignment_interval_ms = interval_ms;
}

static bool names(const struct str *list, int32_t count, struct str topic)
{
    return count > 0 && bsearch(&topic, list, (size_t)count, sizeof topic, by_text) != NULL;
}

/* A member stops reading a topic as soon as it unsubscribes, even if the next targets have to
 * wait. True: its target is smaller now. */
static bool trim_target(struct group_consumer *g, struct member *m, const struct image *i)
{
    struct topic_pattern p = pattern_of(g, &m->pub);
    struct partition_set *s = &m->pub.target;
    int32_t kept = 0, before = s->n;

    for (int32_t at = 0; at < before; at++) {
        const struct topic_image *t = image_topic_by_id(i, &s->v[at].topic);

        if (t != NULL && (names(m->pub.topics, m->pub.topic_count, t->name) ||
                          names(p.topics, p.topic_count, t->name)))
            s->v[kept++] = s->v[at];
    }
    s->n = kept;
    m->resubscribed = false;
    return kept < before;
}

void consumer_adopt_targets(struct group_consumer *g, const struct image *i)
{
    struct known_topics k;
    size_t partition_count = 0;

    list_for_each (at, &g->members) {
        if (trim_target(g, member_at(at), i))
            return;
    }
    find_topics(g, i, &k);
    for (int32_t t = 0; t < k.n; t++)
        partition_count += (size_t)k.v[t]->topic->partition_count;
    if (partition_count == g->holdings.count)
        g->topics_hash = hash_topics(&k);
    free_topics(&k);
}

/* ---- reconciliation ---- */

static void enter_epoch(struct group_consumer *g, struct member *m, int32_t epoch)
{
    if (m->pub.epoch != epoch)
        m->pub.previous_epoch = m->pub.epoch;
    m->pub.epoch = epoch;
    consumer_mark_changed(g, m);
}

/* Nobody else holds them. */
static struct partition_set those_free(const struct group_consumer *g, const struct member *m,
                                       const struct partition_set *wanted)
{
    struct partition_set out = {0};

    for (int32_t i = 0; i < wanted->n; i++) {
        const struct holding *h = consumer_find_holding(g, &wanted->v[i]);

        if ((h == NULL || h->holder == m) &&
            (g->is_blocked == NULL || !g->is_blocked(g, m, &wanted->v[i])))
            partition_set_add(&out, &wanted->v[i]);
    }
    return out;
}

/* One step towards the target: first it gives up what is not in it, then it gets what is free. */
static void step(struct group_consumer *g, struct member *m, int32_t epoch,
                 const struct partition_set *owned, uint64_t now_ns)
{
    struct consumer_member *p = &m->pub;
    struct partition_set keep = partition_set_both(&p->assigned, &p->target);
    struct partition_set revoke = partition_set_without(&p->assigned, &p->target);
    struct partition_set before = partition_set_either(&p->assigned, &p->revoking), gone, held;
    struct partition_set wanted, gets;

    if (g->adjust_step != NULL)
        g->adjust_step(m, &keep, &revoke);
    wanted = partition_set_without(&p->target, &keep);
    if (revoke.n > 0 && (owned == NULL || partition_set_meets(owned, &revoke))) {
        enter_epoch(g, m, epoch);
        p->state = MEMBER_REVOKING;
        partition_set_move(&p->assigned, &keep);
        partition_set_move(&p->revoking, &revoke);
        m->rebalance_ns = after_ms(now_ns, p->rebalance_timeout_ms);
        consumer_schedule(g, m);
    } else {
        gets = those_free(g, m, &wanted);
        enter_epoch(g, m, g->target_epoch);
        p->state = gets.n == wanted.n ? MEMBER_STABLE : MEMBER_WAITING;
        partition_set_clear(&p->assigned);
        p->assigned = partition_set_either(&keep, &gets);
        partition_set_clear(&p->revoking);
        partition_set_clear(&gets);
        m->rebalance_ns = NEVER;
    }
    consumer_count_settled(g, m);
    held = partition_set_either(&p->assigned, &p->revoking);
    gone = partition_set_without(&before, &held);
    consumer_release(g, &gone);
    CHECK(consumer_hold(g, m, &held));
    partition_set_clear(&held);
    partition_set_clear(&gone);
    partition_set_clear(&before);
    partition_set_clear(&keep);
    partition_set_clear(&revoke);
    partition_set_clear(&wanted);
}

static bool waits_in_vain(const struct group_consumer *g, const struct member *m)
{
    struct partition_set wanted = partition_set_without(&m->pub.target, &m->pub.assigned);
    struct partition_set gets = those_free(g, m, &wanted);
    bool vain = m->pub.epoch == g->target_epoch && wanted.n > 0 && gets.n == 0;

    partition_set_clear(&wanted);
    partition_set_clear(&gets);
    return vain;
}

void consumer_reconcile(struct group_consumer *g, struct member *m,
                        const struct partition_set *owned, const struct image *i, uint64_t now_ns)
{
    bool trimmed = m->resubscribed && trim_target(g, m, i);

    switch (m->pub.state) {
    case MEMBER_STABLE:
        if (m->pub.epoch != g->target_epoch || trimmed)
            step(g, m, m->pub.epoch, owned, now_ns);
        break;
    case MEMBER_REVOKING:
        /* What it does not name any more it has given up. */
        if (MUTANT(17) || (owned != NULL && !partition_set_meets(owned, &m->pub.revoking)))
            step(g, m, MIN(m->pub.epoch + 1, g->target_epoch), owned, now_ns);
        break;
    case MEMBER_WAITING:
        if (trimmed || !waits_in_vain(g, m))
            step(g, m, m->pub.epoch, owned, now_ns);
        break;
    }
}

/* ---- heartbeats ---- */

static enum err refuse(struct consumer_answer *out, enum err e, const char *why)
{
    errmsg_set(&out->why, "%s", why);
    return e;
}

static enum err check_epoch(const struct group_consumer *g, const struct member *m,
                            const struct consumer_heartbeat *h, struct consumer_answer *out)
{
    if (h->epoch == m->pub.epoch)
        return ERR_NONE;
    /* The answer with the new epoch may have been lost. */
    if (h->epoch == m->pub.previous_epoch && h->epoch < m->pub.epoch && h->owned != NULL &&
        partition_set_within(h->owned, &m->pub.assigned))
        return ERR_NONE;
    errmsg_set(&out->why,
               "The %s group member has a %s member epoch (%d) than the one known by the "
               "group coordinator (%d). The member must abandon all its partitions and rejoin.",
               g->is_streams ? "streams" : "consumer",
               h->epoch > m->pub.epoch ? "greater" : "smaller", h->epoch, m->pub.epoch);
    return ERR_FENCED_MEMBER_EPOCH;
}

/* An empty one is none: so it is when it is read from its record, too. */
static struct str regex_of(const struct consumer_heartbeat *h)
{
    return h->pattern != NULL && h->pattern->text.len > 0 ? h->pattern->text : STR_NULL;
}

static struct consumer_member described(const struct consumer_heartbeat *h)
{
    return (struct consumer_member){
        .id = h->member_id,
        .instance_id = h->instance_id,
        .rack = h->rack,
        .client_id = h->client_id,
        .client_host = h->client_host,
        .rebalance_timeout_ms = h->rebalance_timeout_ms,
        .assignor = h->assignor,
        .topics = h->topics,
        .topic_count = MAX(h->topic_count, 0),
        .regex = regex_of(h),
    };
}

void consumer_begin_anew(struct group_consumer *g, struct member *m)
{
    release_all(g, m);
    partition_set_clear(&m->pub.assigned);
    partition_set_clear(&m->pub.revoking);
    m->pub.epoch = m->pub.previous_epoch = 0;
    m->pub.state = MEMBER_WAITING;
    consumer_count_settled(g, m);
    m->rebalance_ns = NEVER;
    consumer_mark_changed(g, m);
}

/* A static member that had left for a while is back under a new id, and has its target still. */
static enum err replace(struct group_consumer *g, struct member *m,
                        const struct consumer_heartbeat *h, struct consumer_answer *out)
{
    struct consumer_member said = m->pub;

    if (m->pub.epoch != CONSUMER_EPOCH_AWAY && m->pub.classic_session_ms == 0) {
        errmsg_set(&out->why,
                   "Static member %.*s with instance id %.*s cannot join the group because the "
                   "instance id is owned by %.*s member.",
                   STR_ARG(h->member_id), STR_ARG(h->instance_id), STR_ARG(m->pub.id));
        return ERR_UNRELEASED_INSTANCE_ID;
    }
    if (consumer_find(g, h->member_id) != NULL)
        return refuse(out, ERR_FENCED_INSTANCE_ID, "The member id is in use.");
    if (m->stored != 0)
        group_changes_remove(&g->gone, GROUP_RECORD_CONSUMER_MEMBER, m->pub.id);
    m->stored = 0;
    said.id = h->member_id;
    said.classic_session_ms = said.protocol_count = 0;
    leave_maps(g, m);
    (void)describe(g, m, &said);
    enter_maps(g, m);
    consumer_begin_anew(g, m);
    return ERR_NONE;
}

enum err consumer_check_room(const struct group_consumer *g, const struct member *m,
                             const struct consumer_member *said, struct consumer_answer *out)
{
    const char *why = group_texts_refusal(&g->texts, m != NULL ? m->size.said : 0, size_of(said));

    if (why == NULL && m == NULL && g->member_count >= g->o.size_max)
        why = "The consumer group has reached its maximum capacity (group.consumer.max.size).";
    return why == NULL ? ERR_NONE : refuse(out, ERR_GROUP_MAX_SIZE_REACHED, why);
}

/* `*is_new`: the member was made from the heartbeat. */
static enum err join(struct group_consumer *g, const struct consumer_heartbeat *h,
                     struct member **out, bool *is_new, struct consumer_answer *answer)
{
    struct member *m = !str_is_null(h->instance_id) ? consumer_find_instance(g, h->instance_id)
                                                    : consumer_find(g, h->member_id);
    struct consumer_member said = described(h);
    enum err e = consumer_check_room(g, m, &said, answer);

    *out = m;
    *is_new = m == NULL;
    if (e != ERR_NONE)
        return e;
    if (m == NULL) {
        if (consumer_find(g, h->member_id) != NULL) /* as a dynamic member, or another instance */
            return refuse(answer, ERR_FENCED_INSTANCE_ID, "The member id is in use.");
        /* A new regular expression begins an epoch when it turns out to match a topic. */
        if (said.topic_count > 0 || str_is_null(said.regex) ||
            consumer_find_pattern(g, said.regex) != NULL)
            g->epoch++;
        *out = m = consumer_member_new(g, &said);
        consumer_begin_anew(g, m);
        return ERR_NONE;
    }
    if (!str_eq(m->pub.id, h->member_id))
        return replace(g, m, h, answer);
    consumer_begin_anew(g, m);
    return ERR_NONE;
}

enum err consumer_find_member(const struct group_consumer *g, struct str id, struct str instance_id,
                              struct member **out)
{
    *out =
        !str_is_null(instance_id) ? consumer_find_instance(g, instance_id) : consumer_find(g, id);
    if (*out == NULL)
        return ERR_UNKNOWN_MEMBER_ID;
    return str_eq((*out)->pub.id, id) ? ERR_NONE : ERR_FENCED_INSTANCE_ID;
}

static enum err find_sender(const struct group_consumer *g, const struct consumer_heartbeat *h,
                            struct member **out, struct errmsg *why)
{
    enum err e = consumer_find_member(g, h->member_id, h->instance_id, out);

    if (e == ERR_FENCED_INSTANCE_ID)
        errmsg_set(why, "Static member %.*s with instance id %.*s was fenced by member %.*s.",
                   STR_ARG(h->member_id), STR_ARG(h->instance_id), STR_ARG((*out)->pub.id));
    else if (e != ERR_NONE && !str_is_null(h->instance_id))
        errmsg_set(why, "Instance id %.*s is unknown.", STR_ARG(h->instance_id));
    else if (e != ERR_NONE)
        errmsg_set(why, "Member %.*s is not a member of group %.*s.", STR_ARG(h->member_id),
                   STR_ARG(h->group_id));
    return e;
}

/* A static member that is away has no position, so a recall need not wait for it. */
static void recall_from_absent(struct group_consumer *g, struct member *m)
{
    if (!g->is_recalling || m->pub.epoch != CONSUMER_EPOCH_AWAY)
        return;
    consumer_release(g, &m->pub.assigned);
    partition_set_clear(&m->pub.assigned);
    consumer_mark_changed(g, m);
}

/* A member fetches offsets only for the partitions that are new to it. So the empty targets get an
 * epoch of their own, and the real ones are due in the next. A new coordinator makes those at once,
 * and the next stale commit then begins another recall. */
bool consumer_on_log_loss(struct group_consumer *g)
{
    if (g->is_recalling || g->was_unheld || g->holdings.count == 0)
        return false;
    g->is_recalling = true;
    g->target_epoch = ++g->epoch;
    g->epoch++;
    g->assigned_ns = NEVER;
    list_for_each (at, &g->members) {
        consumer_set_target(g, member_at(at), &(struct partition_set){0});
        recall_from_absent(g, member_at(at));
    }
    return true;
}

enum err consumer_leave(struct group_consumer *g, const struct consumer_heartbeat *h,
                        struct consumer_answer *out)
{
    struct member *m;
    enum err e = find_sender(g, h, &m, &out->why);

    if (e != ERR_NONE)
        return e;
    out->store = true;
    if (h->epoch != CONSUMER_EPOCH_AWAY) {
        consumer_member_remove(g, m);
        return ERR_NONE;
    }
    consumer_release(g, &m->pub.revoking);
    partition_set_clear(&m->pub.revoking);
    m->rebalance_ns = NEVER;
    m->pub.state = MEMBER_STABLE;
    enter_epoch(g, m, CONSUMER_EPOCH_AWAY);
    consumer_count_settled(g, m);
    recall_from_absent(g, m);
    return ERR_NONE;
}

bool consumer_is_changed(const struct group_consumer *g, int32_t epoch)
{
    return g->epoch != epoch || g->target_epoch != g->stored_target_epoch ||
           g->gone.change.n_removed > 0 || !list_empty(&g->changed);
}

/* Whoever subscribes by it has another subscription when it names other topics. */
static void learn(struct group_consumer *g, const struct topic_pattern *found)
{
    struct pattern *p = consumer_find_pattern(g, found->text);

    if (p == NULL)
        return;
    p->pub.topics_index = found->topics_index;
    if (found->topics_index != g->patterns_index)
        g->patterns_index = 0;
    if (str_list_eq(p->pub.topics, p->pub.topic_count, found->topics, found->topic_count))
        return;
    topic_pattern_clear(&p->pub);
    topic_pattern_copy(&p->pub, found);
    mark_pattern_changed(g, p);
    g->epoch++;
}

bool consumer_stale_pattern(struct group_consumer *g, const struct image *i, struct str *text)
{
    if (g->patterns_index != 0 && g->patterns_index == image_topics_index(i))
        return false;
    for (struct hmap_node *n = hmap_begin(&g->patterns); n != NULL;
         n = hmap_after(&g->patterns, n)) {
        const struct pattern *p = CONTAINER_OF(n, struct pattern, node.node);

        if (p->users == 0 || p->pub.topics_index == image_topics_index(i))
            continue;
        *text = p->pub.text;
        return true;
    }
    g->patterns_index = image_topics_index(i);
    return false;
}

bool consumer_pattern_is_stale(const struct group_consumer *g, struct str text,
                               const struct image *i)
{
    const struct pattern *p = consumer_find_pattern(g, text);

    return p != NULL && p->pub.topics_index != image_topics_index(i);
}

bool consumer_on_topics(struct group_consumer *g, const struct topic_pattern *found,
                        const struct image *i, uint64_t now_ns)
{
    int32_t epoch = g->epoch;

    learn(g, found);
    consumer_follow_topics(g, i, now_ns);
    return consumer_is_changed(g, epoch);
}

void consumer_restate(struct group_consumer *g, struct member *m,
                      const struct consumer_member *said)
{
    leave_maps(g, m);
    if (describe(g, m, said)) {
        g->epoch++;
        m->resubscribed = true;
    }
    enter_maps(g, m);
}

static enum err listen(struct group_consumer *g, struct member *m,
                       const struct consumer_heartbeat *h, struct consumer_answer *out)
{
    struct consumer_member said = m->pub;
    bool new_topics = h->topic_count >= 0, new_regex = h->pattern != NULL;
    enum err e;

    said.client_id = h->client_id;
    said.client_host = h->client_host;
    said.rack = str_is_null(h->rack) ? said.rack : h->rack;
    said.assignor = str_is_null(h->assignor) ? said.assignor : h->assignor;
    if (h->rebalance_timeout_ms >= 0)
        said.rebalance_timeout_ms = h->rebalance_timeout_ms;
    if (new_topics) {
        said.topics = h->topics;
        said.topic_count = h->topic_count;
    }
    if (new_regex)
        said.regex = regex_of(h);
    said.classic_session_ms = said.protocol_count = 0;
    if (!new_topics && !new_regex && m->pub.classic_session_ms == 0 &&
        str_eq(said.client_id, m->pub.client_id) && str_eq(said.client_host, m->pub.client_host) &&
        str_eq(said.rack, m->pub.rack) && str_eq(said.assignor, m->pub.assignor) &&
        said.rebalance_timeout_ms == m->pub.rebalance_timeout_ms)
        return ERR_NONE;
    e = consumer_check_room(g, m, &said, out);
    if (e == ERR_NONE)
        consumer_restate(g, m, &said);
    return e;
}

/* It may have missed an answer: it is told all, too. Who subscribes by a regular expression need
 * not name topics. */
static bool says_all(const struct consumer_heartbeat *h)
{
    return h->rebalance_timeout_ms >= 0 && (h->topic_count >= 0 || h->pattern != NULL) &&
           h->owned != NULL;
}

enum err consumer_admit(struct group_consumer *g, const struct consumer_heartbeat *h,
                        struct member **out, struct consumer_answer *answer)
{
    bool is_new = false;
    enum err e;

    if (h->epoch == CONSUMER_EPOCH_JOIN)
        e = join(g, h, out, &is_new, answer);
    else if ((e = find_sender(g, h, out, &answer->why)) == ERR_NONE)
        e = check_epoch(g, *out, h, answer);
    return e == ERR_NONE && !is_new ? listen(g, *out, h, answer) : e;
}

enum err consumer_on_heartbeat(struct group_consumer *g, const struct consumer_heartbeat *h,
                               const struct image *i, uint64_t now_ns, struct consumer_answer *out)
{
    struct partition_set before;
    struct member *m;
    int32_t epoch = g->epoch;
    enum err e;

    *out = (struct consumer_answer){.member = NULL};
    if (h->session_timeout_ms > 0)
        g->o.session_timeout_ms = h->session_timeout_ms;
    if (h->epoch < CONSUMER_EPOCH_JOIN)
        return consumer_leave(g, h, out);
    e = consumer_admit(g, h, &m, out);
    if (e != ERR_NONE)
        return e;
    if (h->pattern != NULL)
        learn(g, h->pattern);
    consumer_follow_topics(g, i, now_ns);
    before = partition_set_copy(&m->pub.assigned);
    consumer_reconcile(g, m, h->owned, i, now_ns);
    consumer_extend(g, m, now_ns);
    out->member = &m->pub;
    out->assignment = h->epoch == CONSUMER_EPOCH_JOIN || says_all(h) ||
                      !partition_set_eq(&before, &m->pub.assigned);
    out->store = consumer_is_changed(g, epoch);
    partition_set_clear(&before);
    return ERR_NONE;
}

enum err consumer_check_member(const struct group_consumer *g, struct str member_id,
                               struct str instance_id, int32_t epoch)
{
    struct member *m;
    enum err e;

    /* An operator's, of a consumer that assigns its partitions itself, or of one that has left. */
    if (epoch < 0 && g->member_count == 0)
        return ERR_NONE;
    e = consumer_find_member(g, member_id, instance_id, &m);
    if (e != ERR_NONE)
        return e;
    if (epoch == m->pub.epoch)
        return ERR_NONE;
    return m->pub.classic_session_ms > 0 ? ERR_ILLEGAL_GENERATION : ERR_STALE_MEMBER_EPOCH;
}

bool consumer_has_held(const struct group_consumer *g, struct str member_id, int32_t epoch,
                       const struct topic_partition *p)
{
    const struct member *m = consumer_find(g, member_id);
    const struct holding *h = consumer_find_holding(g, p);

    return m != NULL && epoch <= m->pub.epoch && h != NULL && h->holder == m && h->since <= epoch;
}

/* ---- time ---- */

bool consumer_on_time(struct group_consumer *g, uint64_t now_ns)
{
    bool any = false;

    for (struct heap_node *n; (n = heap_min(&g->deadlines)) != NULL && n->key <= now_ns;) {
        struct member *m = CONTAINER_OF(n, struct member, deadline);

        if (m->session_ns <= now_ns || m->rebalance_ns <= now_ns) {
            consumer_member_remove(g, m);
            any = true;
        } else {
            consumer_schedule(g, m);
        }
    }
    return any;
}

uint64_t consumer_next_ns(const struct group_consumer *g)
{
    const struct heap_node *first = heap_min(&g->deadlines);

    return first != NULL ? first->key : NEVER;
}

/* ---- what others may know ---- */

enum consumer_state consumer_group_state(const struct group_consumer *g)
{
    if (g->member_count == 0)
        return CONSUMER_EMPTY;
    if (g->epoch > g->target_epoch)
        return CONSUMER_ASSIGNING;
    return g->settled_count == g->member_count ? CONSUMER_STABLE : CONSUMER_RECONCILING;
}

int32_t consumer_epoch(const struct group_consumer *g)
{
    return g->epoch;
}

int32_t consumer_target_epoch(const struct group_consumer *g)
{
    /* As in Kafka 4.4, an empty group is not shown to wait for an assignment. */
    return consumer_member_count(g) > 0 ? g->target_epoch : g->epoch;
}

/* What most of those ask for who ask. */
enum assignor consumer_assignor(const struct group_consumer *g)
{
    int32_t votes[ASSIGNOR_RANGE + 1] = {0};
    enum assignor a;

    list_for_each (n, &g->members) {
        if (assignor_find(member_at(n)->pub.assignor, &a))
            votes[a]++;
    }
    if (votes[ASSIGNOR_RANGE] == 0 && votes[ASSIGNOR_UNIFORM] == 0)
        return g->o.assignor;
    return votes[ASSIGNOR_RANGE] > votes[ASSIGNOR_UNIFORM] ? ASSIGNOR_RANGE : ASSIGNOR_UNIFORM;
}

int32_t consumer_member_count(const struct group_consumer *g)
{
    return g->member_count;
}

const struct consumer_member *consumer_member_next(const struct group_consumer *g,
                                                   const struct consumer_member *after)
{
    const struct list_node *n = after != NULL
                                    ? CONTAINER_OF(after, const struct member, pub)->node.next
                                    : g->members.head.next;

    return n != &g->members.head ? &member_at(n)->pub : NULL;
}

const struct consumer_member *consumer_member_by_id(const struct group_consumer *g, struct str id)
{
    const struct member *m = consumer_find(g, id);

    return m != NULL ? &m->pub : NULL;
}

struct partition_set consumer_member_owned(const struct consumer_member *m)
{
    return partition_set_either(&m->assigned, MUTANT(520) ? &m->assigned : &m->revoking);
}

struct group_texts *consumer_texts(struct group_consumer *g)
{
    return &g->texts;
}

bool consumer_subscribes(const struct group_consumer *g, struct str topic)
{
    if (group_texts_have_name(&g->texts, topic))
        return true;
    for (struct hmap_node *p = hmap_begin(&g->patterns); p != NULL; p = hmap_after(&g->patterns, p))
        if (names(pattern_at(p)->topics, pattern_at(p)->topic_count, topic))
            return true;
    return false;
}

/* ---- beginning and end ---- */

struct group_consumer *consumer_new(const struct consumer_options *o)
{
    struct group_consumer *g = xcalloc(1, sizeof *g);

    g->o = *o;
    g->epoch = 1; /* as Kafka: the first member makes it 2 */
    g->assigned_ns = NEVER;
    list_init(&g->members);
    list_init(&g->changed);
    list_init(&g->changed_patterns);
    heap_init(&g->deadlines);
    protocol_choice_init(&g->choice, o->seed);
    hmap_init(&g->ids, o->seed);
    hmap_init(&g->instances, o->seed);
    hmap_init(&g->holdings, o->seed);
    hmap_init(&g->patterns, o->seed);
    group_changes_init(&g->gone);
    group_texts_init(&g->texts, o->wide, o->seed);
    return g;
}

void consumer_free(struct group_consumer *g)
{
    struct hmap_node *h;
    struct list_node *n;

    while ((h = hmap_pop(&g->holdings)) != NULL)
        free(CONTAINER_OF(h, struct holding, node));
    while ((h = hmap_begin(&g->patterns)) != NULL)
        consumer_pattern_free(g, CONTAINER_OF(h, struct pattern, node.node));
    while ((n = list_pop_front(&g->members)) != NULL)
        member_free(g, member_at(n));
    heap_deinit(&g->deadlines);
    protocol_choice_deinit(&g->choice);
    hmap_deinit(&g->ids);
    hmap_deinit(&g->instances);
    hmap_deinit(&g->holdings);
    hmap_deinit(&g->patterns);
    group_changes_deinit(&g->gone);
    group_texts_deinit(&g->texts);
    free(g);
}
