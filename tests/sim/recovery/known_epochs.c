#include "tests/sim/recovery/known_epochs.h"

#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/image.h"

#define NOTED_NS SIM_S(2) /* a node looks for changes once a second */

struct known_epoch {
    struct uuid topic;
    int32_t partition, leader_epoch;
};

struct node_epochs {
    struct known_epoch *v;
    size_t count;
    /* The image that the node is about to know; may be NULL. */
    struct image *image;
    const struct process *process;
    uint64_t shown_ns;
};

struct known_epochs {
    struct sim *sim;
    struct node_epochs nodes[NODES_MAX + 1];
};

struct known_epochs *known_epochs_new(struct sim *s)
{
    struct known_epochs *k = xcalloc(1, sizeof *k);

    k->sim = s;
    return k;
}

static void learn(struct node_epochs *n, const struct topic_image *t, int32_t partition)
{
    size_t i = 0;

    while (i < n->count && (n->v[i].partition != partition || !uuid_eq(&n->v[i].topic, &t->id)))
        i++;
    if (i == n->count) {
        n->v = xrealloc(n->v, ++n->count * sizeof *n->v);
        n->v[i] = (struct known_epoch){t->id, partition, 0};
    }
    n->v[i].leader_epoch = MAX(n->v[i].leader_epoch, topic_partition(t, partition)->leader_epoch);
}

static void forget_image(struct node_epochs *n)
{
    if (n->image != NULL)
        image_unref(n->image);
    n->image = NULL;
}

void known_epochs_on_node(struct known_epochs *k, const struct machine *m, struct image *i)
{
    struct node_epochs *n = &k->nodes[machine_number(m)];

    if (image_feature(i, "fluxmq.version") < LOG_LOSS_LEVEL)
        return;
    if (n->image != NULL && n->process == machine_process(m)) {
        if (sim_now(k->sim) < n->shown_ns + NOTED_NS)
            return;
        for (const struct topic_image *t = image_topic_next(n->image, STR_NULL); t != NULL;
             t = image_topic_next(n->image, t->name))
            for (int32_t p = 0; p < t->partition_count; p++)
                learn(n, t, p);
    }
    forget_image(n);
    n->image = image_ref(i);
    n->process = machine_process(m);
    n->shown_ns = sim_now(k->sim);
}

void known_epochs_on_lost_disk(struct known_epochs *k, int node)
{
    forget_image(&k->nodes[node]);
    k->nodes[node].count = 0;
}

static void check_node(struct known_epochs *k, const struct image *i, int node)
{
    const struct node_epochs *n = &k->nodes[node];

    for (size_t at = 0; at < n->count; at++) {
        const struct known_epoch *e = &n->v[at];
        const struct topic_image *t = image_topic_by_id(i, &e->topic);
        const struct partition_image *p = t != NULL ? topic_partition(t, e->partition) : NULL;

        if (p == NULL)
            continue;
        sim_checked(k->sim, "Q49");
        if (p->leader_epoch < e->leader_epoch)
            sim_violation(k->sim, "Q49",
                          "%.*s-%d has leader epoch %d, although node %d has joined and knew %d",
                          STR_ARG(t->name), e->partition, p->leader_epoch, node, e->leader_epoch);
    }
}

void known_epochs_check(struct known_epochs *k, const struct image *i)
{
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (!b->fenced)
            check_node(k, i, b->id);
}
