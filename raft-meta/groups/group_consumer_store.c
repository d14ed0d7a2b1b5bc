/* raft-meta/groups/group_consumer_store.c -- stores a KIP-848 group as records, and loads it. */
#include "raft-meta/groups/group_consumer_internal.h"

#include <stdlib.h>
#include <string.h>

#include "meta_group.pb-c.h"
#include "protocol/base/mutant.h"
#include "raft-meta/groups/partition_records.h"
#include "raft-meta/groups/streams_member.h"

static ProtobufCBinaryData view(struct str s)
{
    return (ProtobufCBinaryData){.len = text_size(s), .data = (uint8_t *)(uintptr_t)s.ptr};
}

static struct str text_of(const ProtobufCBinaryData *b)
{
    return b->len > 0 ? (struct str){(const char *)b->data, (int32_t)b->len} : STR_NULL;
}

/* Topic by topic; with `g`, since when they are held. Freed by partition_records_free(). */
static MetaPartitions **pack_set(const struct group_consumer *g, const struct partition_set *s,
                                 size_t *count)
{
    MetaPartitions **list = partition_records_new(s, count);
    const struct topic_partition *next = s->v;

    for (size_t i = 0; g != NULL && i < *count; i++) {
        MetaPartitions *p = list[i];

        p->since = xcalloc(p->n_partitions, sizeof *p->since);
        while (p->n_since < p->n_partitions)
            p->since[p->n_since++] = consumer_find_holding(g, next++)->since;
    }
    return list;
}

static void store_member(struct group_consumer *g, struct member *m, struct group_changes *c)
{
    const struct consumer_member *pub = &m->pub;
    MetaConsumerMember r = META_CONSUMER_MEMBER__INIT;

    r.instance_id = view(pub->instance_id);
    r.rack = view(pub->rack);
    r.client_id = view(pub->client_id);
    r.client_host = view(pub->client_host);
    r.rebalance_timeout_ms = pub->rebalance_timeout_ms;
    r.assignor = view(pub->assignor);
    r.regex = view(pub->regex);
    r.topic_list = pub->topic_count > 0 ? group_texts_store(&g->texts, m->list, c) : 0;
    r.n_topics = r.topic_list == 0 ? (size_t)pub->topic_count : 0;
    r.topics = xcalloc(r.n_topics + 1, sizeof *r.topics);
    for (size_t i = 0; i < r.n_topics; i++)
        r.topics[i] = view(pub->topics[i]);
    r.epoch = pub->epoch;
    r.previous_epoch = pub->previous_epoch;
    r.state = (int32_t)pub->state;
    r.assigned = pack_set(g, &pub->assigned, &r.n_assigned);
    r.revoking = pack_set(g, &pub->revoking, &r.n_revoking);
    r.target = pack_set(NULL, &pub->target, &r.n_target);
    r.classic_session_ms = pub->classic_session_ms;
    r.n_protocols = (size_t)pub->protocol_count;
    r.protocols = protocols_store(&g->texts, pub->protocols, pub->protocol_count, c);
    r.streams = pub->streams != NULL ? pub->streams->record : NULL;
    group_changes_put(c, GROUP_RECORD_CONSUMER_MEMBER, pub->id, &r.base, &m->stored);
    free(r.topics);
    free(r.protocols);
    partition_records_free(r.assigned, r.n_assigned);
    partition_records_free(r.revoking, r.n_revoking);
    partition_records_free(r.target, r.n_target);
}

/* What nobody uses any more goes. */
static void store_patterns(struct group_consumer *g, struct group_changes *c)
{
    for (struct list_node *n; (n = list_pop_front(&g->changed_patterns)) != NULL;) {
        struct pattern *p = list_entry(n, struct pattern, changed);
        MetaTopicPattern r = META_TOPIC_PATTERN__INIT;

        if (p->users == 0) {
            if (p->stored != 0)
                group_changes_remove(c, GROUP_RECORD_PATTERN, p->pub.text);
            consumer_pattern_free(g, p);
            continue;
        }
        r.n_topics = (size_t)p->pub.topic_count;
        r.topics = xcalloc(r.n_topics + 1, sizeof *r.topics);
        for (size_t i = 0; i < r.n_topics; i++)
            r.topics[i] = view(p->pub.topics[i]);
        group_changes_put(c, GROUP_RECORD_PATTERN, p->pub.text, &r.base, &p->stored);
        free(r.topics);
    }
}

void consumer_store(struct group_consumer *g, int64_t now_ms, struct group_changes *c)
{
    MetaConsumerGroup r = META_CONSUMER_GROUP__INIT;

    r.epoch = g->epoch;
    r.target_epoch = g->stored_target_epoch = g->target_epoch;
    r.topics_hash = g->topics_hash;
    if (g->was_unheld || g->holdings.count == 0 || MUTANT(800))
        g->state_ms = now_ms;
    g->was_unheld = false;
    r.state_ms = g->state_ms;
    group_changes_put(c, GROUP_RECORD_CONSUMER, STR_EMPTY, &r.base, &g->stored);
    for (struct list_node *n; (n = list_pop_front(&g->changed)) != NULL;)
        store_member(g, list_entry(n, struct member, changed), c);
    store_patterns(g, c);
    group_changes_move_removed(c, &g->gone);
    group_changes_move_removed(c, &g->texts.gone);
}

static bool load_held(struct group_consumer *g, struct member *m, MetaPartitions *const *list,
                      size_t count, struct partition_set *out)
{
    struct topic_partition p;

    if (!partition_records_read(list, count, out) || !consumer_hold(g, m, out))
        return false;
    for (size_t i = 0; i < count; i++) {
        memcpy(p.topic.b, list[i]->topic_id.data, sizeof p.topic.b);
        for (size_t k = 0; k < list[i]->n_since && k < list[i]->n_partitions; k++) {
            p.partition = list[i]->partitions[k];
            consumer_find_holding(g, &p)->since = list[i]->since[k];
        }
    }
    return true;
}

static struct topic_list *load_topics(struct group_consumer *g, const struct group_image *stored,
                                      const MetaConsumerMember *r)
{
    struct topic_list *list;
    struct str *topics;

    if (r->topic_list != 0)
        return group_texts_load(&g->texts, stored, r->topic_list);
    topics = xcalloc(r->n_topics + 1, sizeof *topics);
    for (size_t i = 0; i < r->n_topics; i++)
        topics[i] = text_of(&r->topics[i]);
    list = group_texts_names(&g->texts, topics, (int32_t)r->n_topics);
    free(topics);
    return list;
}

/* The member with what it has said of itself. NULL: a topic list of it cannot be read. */
static struct member *load_said(struct group_consumer *g, const struct group_image *stored,
                                struct str id, const MetaConsumerMember *r)
{
    struct topic_list *list = load_topics(g, stored, r);
    const struct classic_protocol *protocols =
        protocols_load(&g->texts, stored, r->protocols, (int32_t)r->n_protocols);
    struct consumer_member said = {
        .id = id,
        .instance_id = text_of(&r->instance_id),
        .rack = text_of(&r->rack),
        .client_id = text_of(&r->client_id),
        .client_host = text_of(&r->client_host),
        .rebalance_timeout_ms = r->rebalance_timeout_ms,
        .assignor = text_of(&r->assignor),
        .topics = list != NULL ? list->names : NULL,
        .topic_count = list != NULL ? list->count : 0,
        .regex = text_of(&r->regex),
        .classic_session_ms = r->classic_session_ms,
        .protocols = protocols,
        .protocol_count = (int32_t)r->n_protocols,
    };
    struct member *m = list != NULL && protocols != NULL ? consumer_member_new(g, &said) : NULL;

    group_texts_release(&g->texts, list);
    if (protocols != NULL)
        protocols_free(&g->texts, protocols, said.protocol_count);
    return m;
}

static bool load_member(struct group_consumer *g, const struct group_image *stored, struct str id,
                        MetaConsumerMember *r, uint64_t now_ns)
{
    /* A classic member has at least one protocol, and the downgrade of the group reads it. */
    bool lacks_protocol = r->classic_session_ms != 0 && r->n_protocols == 0;
    struct member *m = lacks_protocol ? NULL : load_said(g, stored, id, r);

    if (m == NULL)
        return false;
    if (r->streams != NULL)
        m->pub.streams = streams_member_new(r->streams);
    r->streams = NULL;
    m->pub.epoch = r->epoch;
    m->pub.previous_epoch = r->previous_epoch;
    if (r->state < MEMBER_STABLE || r->state > MEMBER_WAITING ||
        !load_held(g, m, r->assigned, r->n_assigned, &m->pub.assigned) ||
        (!MUTANT(36) && !load_held(g, m, r->revoking, r->n_revoking, &m->pub.revoking)) ||
        !partition_records_read(r->target, r->n_target, &m->pub.target))
        return false;
    m->pub.state = (enum consumer_member_state)r->state;
    consumer_extend(g, m, now_ns);
    if (m->pub.state == MEMBER_REVOKING)
        m->rebalance_ns = after_ms(now_ns, m->pub.rebalance_timeout_ms);
    consumer_schedule(g, m);
    return true;
}

/* Of an image that is not told: it is looked at again. */
static bool load_pattern(struct group_consumer *g, struct str text, struct bytes value)
{
    MetaTopicPattern *r = meta_topic_pattern__unpack(NULL, (size_t)value.len, value.ptr);
    struct topic_pattern found = {.text = text};
    struct pattern *p = consumer_find_pattern(g, text);
    struct str *topics;

    if (r == NULL)
        return false;
    topics = xcalloc(r->n_topics + 1, sizeof *topics);
    for (size_t i = 0; i < r->n_topics; i++)
        topics[i] = text_of(&r->topics[i]);
    found.topics = topics;
    found.topic_count = (int32_t)r->n_topics;
    if (p != NULL)
        topic_pattern_copy(&p->pub, &found);
    free(topics);
    meta_topic_pattern__free_unpacked(r, NULL);
    return true;
}

static bool load_members(struct group_consumer *g, const struct group_image *stored,
                         uint64_t now_ns)
{
    struct bytes key = BYTES_NULL, value;
    bool ok = true;

    while (ok && group_image_record_next(stored, key, &key, &value)) {
        struct str id = {(const char *)key.ptr + 1, key.len - 1};
        MetaConsumerMember *r;

        if (id.len > 0 && key.ptr[0] == GROUP_RECORD_PATTERN) /* after the members */
            ok = load_pattern(g, id, value);
        if (id.len <= 0 || key.ptr[0] != GROUP_RECORD_CONSUMER_MEMBER)
            continue;
        r = meta_consumer_member__unpack(NULL, (size_t)value.len, value.ptr);
        ok = r != NULL && load_member(g, stored, id, r, now_ns);
        if (r != NULL)
            meta_consumer_member__free_unpacked(r, NULL);
    }
    return ok;
}

enum err consumer_load(const struct consumer_options *o, const struct group_image *stored,
                       uint64_t now_ns, struct group_consumer **out)
{
    static const uint8_t key = GROUP_RECORD_CONSUMER;
    struct bytes value = group_image_record(stored, (struct bytes){&key, 1});
    struct group_consumer *g = consumer_new(o);
    MetaConsumerGroup *r =
        value.len >= 0 ? meta_consumer_group__unpack(NULL, (size_t)value.len, value.ptr) : NULL;

    *out = NULL;
    if (r == NULL || !load_members(g, stored, now_ns)) {
        if (r != NULL)
            meta_consumer_group__free_unpacked(r, NULL);
        consumer_free(g);
        return ERR_CORRUPT;
    }
    g->epoch = r->epoch;
    g->target_epoch = g->stored_target_epoch = r->target_epoch;
    list_for_each (n, &g->members)
        consumer_count_settled(g, member_at(n));
    g->topics_hash = r->topics_hash;
    g->state_ms = r->state_ms;
    g->was_unheld = false;
    meta_consumer_group__free_unpacked(r, NULL);
    *out = g;
    return ERR_NONE;
}
