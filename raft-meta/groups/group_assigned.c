#include "raft-meta/groups/group_assigned.h"

#include <string.h>

#include "meta_group.pb-c.h"
#include "raft-meta/groups/consumer_protocol.h"
#include "raft-meta/groups/group.h"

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

/* If a member is stuck, its partitions stay in `revoking` or `target`, and their records wait. */
static void add_consumer_member(struct bytes record, struct partition_set *out)
{
    MetaConsumerMember *m = meta_consumer_member__unpack(NULL, (size_t)record.len, record.ptr);

    if (m == NULL)
        return;
    add_topics(m->assigned, m->n_assigned, out);
    add_topics(m->revoking, m->n_revoking, out);
    add_topics(m->target, m->n_target, out);
    meta_consumer_member__free_unpacked(m, NULL);
}

static void add_classic_member(struct bytes record, const struct image *i,
                               struct partition_set *out)
{
    MetaClassicMember *m = meta_classic_member__unpack(NULL, (size_t)record.len, record.ptr);

    if (m == NULL)
        return;
    consumer_assignment_add((struct bytes){m->assignment.data, (int32_t)m->assignment.len}, i, out);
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

static bool has_consumers(const struct group_image *g)
{
    enum { ARENA_BYTES_MAX = 1 << 20 };
    struct str type = STR_NULL;
    struct arena a;

    arena_init(&a, ARENA_BYTES_MAX);

    bool consumes = group_stored_protocol_type(g, &a, &type) && str_eq_lit(type, CONSUMER_PROTOCOL);

    arena_deinit(&a);
    return consumes;
}

struct partition_set group_assigned_partitions(const struct group_image *g, const struct image *i)
{
    struct partition_set set = {0};
    struct bytes key = BYTES_NULL;
    struct bytes record;

    if (group_stored_kind(g) == GROUP_STREAMS && group_stored_member_count(g) > 0)
        add_streams_inputs(g, i, &set);
    /* One record is the group's own. */
    if (group_image_record_count(g) < 2 || !has_consumers(g))
        return set;
    while (group_image_record_next(g, key, &key, &record)) {
        if (key.len > 0 && key.ptr[0] == GROUP_RECORD_CONSUMER_MEMBER)
            add_consumer_member(record, &set);
        else if (key.len > 0 && key.ptr[0] == GROUP_RECORD_CLASSIC_MEMBER)
            add_classic_member(record, i, &set);
    }
    partition_set_end(&set);
    return set;
}
