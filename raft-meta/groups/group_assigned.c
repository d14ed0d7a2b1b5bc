#include "raft-meta/groups/group_assigned.h"

#include <string.h>

#include "meta_group.pb-c.h"
#include "raft-meta/groups/consumer_protocol.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_subscribed.h"

static void add_topics(MetaPartitions *const *topics, size_t count, struct partition_set *out)
{
    struct topic_partition p;

    for (size_t t = 0; t < count; t++) {
        if (topics[t]->topic_id.len != sizeof p.topic.b)
            continue;
        memcpy(p.topic.b, topics[t]->topic_id.data, sizeof p.topic.b);
        for (size_t k = 0; k < topics[t]->n_partitions; k++) {
            p.partition = topics[t]->partitions[k];
            partition_set_add(out, &p);
        }
    }
}

/* Without a function, the set gathers the partitions of all members. */
struct walk {
    struct partition_set set;
    group_assigned_fn *fn;
    void *ctx;
};

static struct str text_of(ProtobufCBinaryData d)
{
    return d.len > 0 ? (struct str){(const char *)d.data, (int32_t)d.len} : STR_EMPTY;
}

static void end_member(struct walk *w, struct str client_id, struct str host)
{
    if (w->fn == NULL)
        return;
    partition_set_end(&w->set);
    w->fn(w->ctx, client_id, host, &w->set);
    partition_set_clear(&w->set);
}

/* If a member is stuck, its partitions stay in `revoking` or `target`, and their records wait. */
static void add_consumer_member(struct bytes record, struct walk *w)
{
    MetaConsumerMember *m = meta_consumer_member__unpack(NULL, (size_t)record.len, record.ptr);

    if (m == NULL)
        return;
    add_topics(m->assigned, m->n_assigned, &w->set);
    add_topics(m->revoking, m->n_revoking, &w->set);
    add_topics(m->target, m->n_target, &w->set);
    end_member(w, text_of(m->client_id), text_of(m->client_host));
    meta_consumer_member__free_unpacked(m, NULL);
}

static void add_classic_member(struct bytes record, const struct image *i, struct walk *w)
{
    MetaClassicMember *m = meta_classic_member__unpack(NULL, (size_t)record.len, record.ptr);

    if (m == NULL)
        return;
    consumer_assignment_add((struct bytes){m->assignment.data, (int32_t)m->assignment.len}, i,
                            &w->set);
    end_member(w, text_of(m->client_id), text_of(m->client_host));
    meta_classic_member__free_unpacked(m, NULL);
}

/* The members of a streams group read all inputs of its topology. If the group is not ready, they
 * have no tasks, but the records wait all the same. */
static void add_streams_inputs(const struct group_image *g, const struct image *i,
                               struct partition_set *out)
{
    struct streams_topology *t = group_streams_stored_topology(g);

    for (int32_t k = 0; t != NULL && k < t->topic_count; k++) {
        const struct topic_image *topic = image_topic(i, t->topics[k].name);

        if (topic == NULL || t->topics[k].reader < 0)
            continue;
        for (int32_t p = 0; p < topic->partition_count; p++)
            partition_set_add(out, &(struct topic_partition){topic->id, p});
    }
    streams_topology_free(t);
    partition_set_end(out);
}

bool group_has_consumers(const struct group_image *g)
{
    enum { ARENA_BYTES_MAX = 1 << 20 };
    struct str type = STR_NULL;
    struct arena a;

    arena_init(&a, ARENA_BYTES_MAX);

    bool consumes = group_stored_protocol_type(g, &a, &type) && str_eq_lit(type, CONSUMER_PROTOCOL);

    arena_deinit(&a);
    return consumes;
}

static void walk_members(const struct group_image *g, const struct image *i, struct walk *w)
{
    struct bytes key = BYTES_NULL;
    struct bytes record;

    if (group_stored_kind(g) == GROUP_STREAMS && group_stored_member_count(g) > 0) {
        add_streams_inputs(g, i, &w->set);
        end_member(w, STR_EMPTY, STR_EMPTY);
    }
    if (!group_has_members(g) || !group_has_consumers(g))
        return;
    while (group_image_record_next(g, key, &key, &record)) {
        if (key.len > 0 && key.ptr[0] == GROUP_RECORD_CONSUMER_MEMBER)
            add_consumer_member(record, w);
        else if (key.len > 0 && key.ptr[0] == GROUP_RECORD_CLASSIC_MEMBER)
            add_classic_member(record, i, w);
    }
    partition_set_end(&w->set);
}

struct partition_set group_assigned_partitions(const struct group_image *g, const struct image *i)
{
    struct walk w = {0};

    walk_members(g, i, &w);
    return w.set;
}

void group_assigned_each(const struct group_image *g, const struct image *i, group_assigned_fn *fn,
                         void *ctx)
{
    walk_members(g, i, &(struct walk){.fn = fn, .ctx = ctx});
}
