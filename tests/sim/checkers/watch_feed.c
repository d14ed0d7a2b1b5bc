/* tests/sim/checkers/watch_feed.c -- see watch_feed.h. */
#include "tests/sim/checkers/watch_feed.h"

#include "broker/context/node_context.h"
#include "raft-meta/image/txn_table.h"
#include "raft-meta/quorum/feed_server.h"
#include "raft-meta/quorum/raft_node_internal.h"

static bool has_brokers(const struct image *own, const struct image *newer)
{
    for (const struct broker_image *b = image_broker_next(newer, -1); b != NULL;
         b = image_broker_next(newer, b->id)) {
        const struct broker_image *known = image_broker(own, b->id);

        if (known == NULL || known->epoch != b->epoch || known->fenced != b->fenced)
            return false;
    }
    return true;
}

static bool has_partitions(const struct image *own, const struct image *newer)
{
    for (const struct topic_image *t = image_topic_next(newer, STR_NULL); t != NULL;
         t = image_topic_next(newer, t->name)) {
        const struct topic_image *known = image_topic_by_id(own, &t->id);

        if (known == NULL || known->partition_count != t->partition_count)
            return false;
        for (int32_t k = 0; k < t->partition_count; k++) {
            if (topic_partition(known, k)->partition_epoch !=
                topic_partition(t, k)->partition_epoch)
                return false;
        }
    }
    return image_topic_count(own) == image_topic_count(newer);
}

static bool has_commands(const struct image *own, const struct image *newer, int32_t node)
{
    for (const struct lane_image *l = image_lane_next(newer, NULL); l != NULL;
         l = image_lane_next(newer, l)) {
        const struct lane_image *known = image_lane(own, l->node, l->lane);

        if (l->node == node && (known == NULL || known->seq != l->seq))
            return false;
    }
    return true;
}

/* Whether `other` has the ongoing transactions of `i` too, as far as they concern the node. */
static bool shares_txns(const struct image *i, const struct image *other, int32_t node)
{
    const struct txn_table *table = image_txns(i);

    for (const struct txn_image *x = txn_table_next_ongoing(table, -1); x != NULL;
         x = txn_table_next_ongoing(table, x->producer_id)) {
        const struct txn_image *y = txn_table_find(image_txns(other), x->id);
        bool is_same = y != NULL && y->state == TXN_ONGOING && y->serial == x->serial;

        if (!is_same && image_groups(i)->shards[group_shard_of(x->id)].node == node)
            return false;
        for (struct txn_walk walk = txn_walk_of(x); txn_walk_next(&walk);) {
            const struct topic_partition p = walk.at;
            const struct topic_image *t = image_topic_by_id(i, &p.topic);

            if (t != NULL && topic_partition(t, p.partition)->leader == node &&
                !(is_same && txn_has_partition(y, &p)))
                return false;
        }
    }
    return true;
}

/* Returns NULL if the node lacks nothing that it needs. */
static const char *lack_of(const struct image *own, const struct image *newer, int32_t node)
{
    if (!has_brokers(own, newer))
        return "a change of a broker";
    if (!has_partitions(own, newer))
        return "a change of a partition";
    if (!has_commands(own, newer, node))
        return "its own command";
    if (!shares_txns(own, newer, node) || !shares_txns(newer, own, node))
        return "a transaction that it has a part in";
    return NULL;
}

void feed_watch_look(struct feed_watch *w, struct sim *s, struct feed_view observer,
                     struct feed_view voter)
{
    const struct raft_node *n = observer.node->raft, *source = voter.node->raft;
    int32_t id = n->o.node_id;

    if (n->guard != NULL || feed_source(n) != source->o.node_id)
        return;
    if (w->sources[id] != 0 && w->sources[id] != source->o.node_id)
        sim_count(s, "observer changed its source");
    w->sources[id] = source->o.node_id;
    if (!list_empty(&n->barriers_known) && feed_takes_batches(n))
        sim_violation(s, "Q50", "node %d waits for a barrier, and lets node %d hold entries back",
                      id, source->o.node_id);

    uint64_t sent_index = feed_server_held_after(
        feed_server_of(source), &(struct peer_identity){id, n->o.directory_id, n->o.incarnation});

    if (sent_index == 0 || node_applied(n) < sent_index || n->image != observer.image ||
        image_index(observer.image) >= image_index(voter.image))
        return;
    sim_count(s, "entries held back from an observer");
    sim_checked(s, "Q50");

    const char *lack = lack_of(observer.image, voter.image, id);

    if (lack != NULL)
        sim_violation(s, "Q50", "node %d holds the entries after %llu back from node %d, with %s",
                      source->o.node_id, (unsigned long long)sent_index, id, lack);
}
