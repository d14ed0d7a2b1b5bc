#include "broker/cluster/removal_offsets.h"

#include <stdlib.h>
#include <string.h>

#include "broker/cluster/own_proposal.h"

#define ITEMS_MAX 1000 /* in one command; the next tick proposes the rest */

/* For each follower that holds a removal offset back, the number of such partitions. */
struct holders {
    struct holder {
        int32_t node_id;
        int64_t partitions;
    } * v;
    size_t count;
};

struct removal_offsets {
    struct node *node;
    struct own_proposal *next; /* being filled in this round, or NULL */
    bool in_flight;
    uint64_t due_ns;
    struct holders counting; /* in this round */
    struct mutex lock;
    struct holders counted GUARDED_BY(lock); /* in the last whole round */
};

static void count_holder(struct holders *h, int32_t node_id)
{
    size_t i = 0;

    while (i < h->count && h->v[i].node_id != node_id)
        i++;
    if (i == h->count) {
        h->v = xrealloc(h->v, ++h->count * sizeof *h->v);
        h->v[i] = (struct holder){.node_id = node_id};
    }
    h->v[i].partitions++;
}

static void write_holders(void *ctx, struct metric_lines *out)
{
    struct removal_offsets *m = ctx;

    mutex_lock(&m->lock);
    for (size_t i = 0; i < m->counted.count; i++)
        metric_line(out, (double)m->counted.v[i].partitions, "replica=\"%d\"",
                    m->counted.v[i].node_id);
    mutex_unlock(&m->lock);
}

static void on_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct removal_offsets *m = o->owner;

    m->in_flight = false;
    own_free(o);
}

static MetaRaiseRemovalOffsets *next_command(struct removal_offsets *m)
{
    if (m->next != NULL)
        return m->next->proposal.command->raise_removal_offsets;
    m->next = own_new(m->node, m, NODE_LANE_REMOVAL, on_outcome);

    MetaRaiseRemovalOffsets *c = own_array(m->next, 1, sizeof *c);

    meta_raise_removal_offsets__init(c);
    c->node = m->node->config->node_id;
    c->broker_epoch = node_broker_epoch(m->node);
    c->items = (MetaRaiseRemovalOffsets__Item **)own_array(m->next, ITEMS_MAX, sizeof(void *));
    m->next->proposal.command->body_case = META_COMMAND__BODY_RAISE_REMOVAL_OFFSETS;
    m->next->proposal.command->raise_removal_offsets = c;
    return c;
}

static void add_item(struct removal_offsets *m, const struct log_identity *id,
                     const struct removal_view *v)
{
    MetaRaiseRemovalOffsets *c = next_command(m);

    if (c->n_items == ITEMS_MAX)
        return;

    MetaRaiseRemovalOffsets__Item *item = own_array(m->next, 1, sizeof *item);
    struct uuid *topic_id = own_array(m->next, 1, sizeof *topic_id);

    *topic_id = id->topic_id;
    meta_raise_removal_offsets__item__init(item);
    item->topic_id = binary_of(topic_id);
    item->partition = id->partition;
    item->leader_epoch = v->leader_epoch;
    item->partition_epoch = v->partition_epoch;
    item->removal_offset = v->possible;
    item->n_broker_epochs = (size_t)v->replica_count;
    item->broker_epochs = own_array(m->next, item->n_broker_epochs, sizeof *item->broker_epochs);
    memcpy(item->broker_epochs, v->broker_epochs,
           item->n_broker_epochs * sizeof *item->broker_epochs);
    c->items[c->n_items++] = item;
}

static void on_partition(void *ctx, const struct log_identity *id, const struct removal_view *v)
{
    struct removal_offsets *m = ctx;

    for (int i = 0; i < v->holder_count; i++)
        count_holder(&m->counting, v->holders[i]);
    if (v->possible > v->removal_offset && !m->in_flight && env_now_ns(m->node->env) >= m->due_ns)
        add_item(m, id, v);
}

static uint64_t interval_ns(struct node *n)
{
    struct image *i = image_slot_acquire(&n->images);
    int64_t interval_ms = config_number(n->config, i, "log.cleaner.backoff.ms");

    image_unref(i);
    return ns_of_ms(MIN(interval_ms, INT64_C(60000)));
}

void removal_offsets_tick(struct removal_offsets *m)
{
    mutex_lock(&m->lock);
    free(m->counted.v);
    m->counted = m->counting;
    mutex_unlock(&m->lock);
    m->counting = (struct holders){.v = NULL};
    if (m->next == NULL)
        return;
    if (next_command(m)->n_items < ITEMS_MAX)
        m->due_ns = env_now_ns(m->node->env) + interval_ns(m->node);

    struct proposal *p = &m->next->proposal;

    m->next = NULL;
    m->in_flight = true;
    raft_node_propose(m->node->raft, p);
}

struct removal_offsets *removal_offsets_new(struct node *n)
{
    struct removal_offsets *m = xcalloc(1, sizeof *m);

    m->node = n;
    mutex_init(&m->lock, n->env);
    replica_manager_observe_removal(n->replicas, on_partition, m);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_log_cleaner_removal_held_partitions",
                       "Partitions led by this node whose tombstones cannot be removed, because "
                       "the labelled replica is down or has not cleaned its log",
                       write_holders, m);
    return m;
}

void removal_offsets_free(struct removal_offsets *m) NO_LOCK_CHECK
{
    if (m == NULL)
        return;
    if (m->next != NULL)
        own_free(m->next);
    free(m->counting.v);
    free(m->counted.v);
    mutex_deinit(&m->lock);
    free(m);
}
