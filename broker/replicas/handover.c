#include "broker/replicas/handover.h"

#include <stdlib.h>

#include "protocol/base/grow.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "replication/replica_handover.h"

struct handover {
    struct replica *replica; /* one reference */
    int32_t other;           /* the successor if `gives`, and otherwise the old leader */
    bool gives;
};

static bool is_among(const int32_t *ids, int16_t count, int32_t id)
{
    for (int16_t k = 0; k < count; k++)
        if (ids[k] == id)
            return true;
    return false;
}

bool handover_is_planned(const struct leader_change *c)
{
    int32_t leader = c->old->leader;

    if (leader < 0 || c->new->leader < 0 || c->new->leader == leader ||
        c->new->recovering_epoch != c->old->recovering_epoch ||
        image_feature(c->after, "fluxmq.version") < ACKS_ONE_LEVEL || MUTANT(902))
        return false;

    const struct broker_image *was = image_broker(c->before, leader);
    const struct broker_image *is = image_broker(c->after, leader);

    return was != NULL && is != NULL && is->epoch == was->epoch && !is->fenced &&
           !is_among(c->new->offline, c->new->offline_count, leader) &&
           replica_directory_state(c->after, c->old, leader) != DIRECTORY_STALLED;
}

static void add(struct handovers *h, struct handover one)
{
    if (one.replica == NULL)
        return;
    h->v = grow_by_one(h->v, h->count, sizeof *h->v);
    h->v[h->count++] = one;
}

void handovers_add_topic(struct handovers *h, const struct node *n, const struct image *before,
                         const struct image *after, const struct uuid *topic_id)
{
    const struct topic_image *was = image_topic_by_id(before, topic_id);
    const struct topic_image *is = image_topic_by_id(after, topic_id);
    int32_t count = was != NULL && is != NULL ? MIN(was->partition_count, is->partition_count) : 0;

    for (int32_t k = 0; k < count; k++) {
        const struct leader_change c = {before, after, topic_partition(was, k),
                                        topic_partition(is, k)};

        if (c.old == c.new)
            continue;

        int32_t me = n->config->node_id;
        bool gives = c.old->leader == me;

        if ((gives || c.new->leader == me || is_among(c.old->isr, c.old->isr_count, me)) &&
            handover_is_planned(&c))
            add(h, (struct handover){.replica = replica_manager_find(n->replicas, topic_id, k),
                                     .other = gives ? c.new->leader : c.old->leader,
                                     .gives = gives});
    }
}

/* Two nodes may wait for each other in different partitions, so each one resigns on its own. */
bool handovers_advance(struct handovers *h, const struct image *after,
                       void (*resign)(const struct image *i, struct replica *r))
{
    size_t kept = 0;

    for (size_t k = 0; k < h->count; k++) {
        struct handover one = h->v[k];

        if (one.gives ? !replica_give_way(one.replica, one.other)
                      : replica_awaits_records_of(one.replica, one.other)) {
            h->v[kept++] = one;
            continue;
        }
        if (one.gives)
            resign(after, one.replica);
        replica_unref(one.replica);
    }
    h->count = kept;
    return kept == 0;
}

void handovers_deinit(struct handovers *h)
{
    for (size_t k = 0; k < h->count; k++)
        replica_unref(h->v[k].replica);
    free(h->v);
    *h = (struct handovers){.v = NULL};
}
