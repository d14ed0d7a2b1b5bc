#include "broker/client/strategy.h"

#include <stdlib.h>

#include "raft-meta/groups/assignor.h"

struct str strategy_name(enum strategy strategy)
{
    static const char *const names[STRATEGY_COUNT] = {"range", "roundrobin", "sticky",
                                                      "cooperative-sticky"};

    return str_from(names[strategy]);
}

/* The assignor knows topics by id. Here, the id is the place of the topic's first partition. */
static struct uuid id_of(int32_t first)
{
    struct uuid id = {{0}};

    store_be32(id.b + 12, (uint32_t)first);
    return id;
}

static int32_t place_of(struct topic_partition p)
{
    return (int32_t)load_be32(p.topic.b + 12) + p.partition;
}

static bool subscribes(const struct strategy_member *m, struct str topic)
{
    for (int32_t i = 0; i < m->subscription.topics.n; i++)
        if (str_eq(m->subscription.topics.v[i], topic))
            return true;
    return false;
}

/* If two members claim a partition, the later generation counts. */
static void note_claims(const struct partition_list *l, const struct strategy_member *m,
                        const struct strategy_member **owners)
{
    const struct consumer_protocol_subscription *s = &m->subscription;

    for (int32_t t = 0; t < s->owned_partitions.n; t++) {
        for (int32_t p = 0; p < s->owned_partitions.v[t].partitions.n; p++) {
            int32_t at = partitions_find(l, s->owned_partitions.v[t].topic,
                                         s->owned_partitions.v[t].partitions.v[p]);

            if (at >= 0 &&
                (owners[at] == NULL || owners[at]->subscription.generation_id < s->generation_id))
                owners[at] = m;
        }
    }
}

static struct assignor_member describe(struct admin *a, const struct partition_list *l,
                                       const struct strategy_member *m,
                                       const struct strategy_member **owners,
                                       struct partition_set *owned)
{
    int32_t *topics = admin_alloc(a, (size_t)m->subscription.topics.n, sizeof *topics);
    struct assignor_member out = {m->id, m->instance_id, topics, .before = owned};

    for (int32_t at = 0, topic = -1; at < l->n; at++) {
        int32_t index = l->v[at].index;

        topic += index == 0;
        if (index == 0 && subscribes(m, l->v[at].topic))
            topics[out.topic_count++] = topic;
        if (owners[at] == m)
            partition_set_add(owned, &(struct topic_partition){id_of(at - index), index});
    }
    partition_set_end(owned);
    return out;
}

static void write_assignment(struct admin *a, const struct partition_list *l,
                             struct strategy_member *m, const struct strategy_member **owners,
                             const struct partition_set *target)
{
    struct consumer_protocol_assignment *to = &m->assignment;
    struct consumer_protocol_assignment_topic_partition *t = NULL;
    int32_t *next = admin_alloc(a, (size_t)target->n, sizeof *next);

    *to = (struct consumer_protocol_assignment){.user_data = BYTES_NULL};
    to->assigned_partitions.v = admin_alloc(a, (size_t)target->n, sizeof *t);
    for (int32_t i = 0; i < target->n; i++) {
        int32_t at = place_of(target->v[i]);

        if (owners[at] != NULL && owners[at] != m) /* AS2 */
            continue;
        if (t == NULL || !str_eq(t->topic, l->v[at].topic)) {
            t = &to->assigned_partitions.v[to->assigned_partitions.n++];
            t->topic = l->v[at].topic;
            t->partitions.v = next;
        }
        *next++ = l->v[at].index;
        t->partitions.n++;
    }
}

void strategy_assign(struct admin *a, enum strategy strategy, const struct partition_list *l,
                     struct strategy_member *members, int32_t count)
{
    const struct strategy_member **owners = admin_alloc(a, (size_t)l->n, sizeof(void *));
    struct assignor_topic *topics = admin_alloc(a, (size_t)l->n, sizeof *topics);
    struct assignor_member *described = admin_alloc(a, (size_t)count, sizeof *described);
    struct partition_set *owned = admin_alloc(a, (size_t)count, sizeof *owned);
    int32_t topic_count = 0;

    for (int32_t at = 0; at < l->n; at++) {
        if (l->v[at].index == 0)
            topics[topic_count++].id = id_of(at);
        topics[topic_count - 1].partition_count++;
    }
    for (int32_t m = 0; m < count && strategy == STRATEGY_COOPERATIVE; m++)
        note_claims(l, &members[m], owners);
    for (int32_t m = 0; m < count; m++)
        described[m] = describe(a, l, &members[m], owners, &owned[m]);
    assignor_assign(strategy == STRATEGY_RANGE ? ASSIGNOR_RANGE : ASSIGNOR_UNIFORM, topics,
                    topic_count, described, count);
    for (int32_t m = 0; m < count; m++) {
        write_assignment(a, l, &members[m], owners, &described[m].target);
        partition_set_clear(&described[m].target);
        partition_set_clear(&owned[m]);
    }
}
