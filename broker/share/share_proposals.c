#include "broker/share/share_proposals.h"

#include <stdlib.h>

#include "broker/share/share_leader_internal.h"
#include "broker/share/share_stores.h"

#define ITEMS_MAX           1000
#define GROUP_BYTES_MAX     (128 * 1024)
#define PROPOSAL_TIMEOUT_MS 5000

struct share_command {
    struct message send;
    struct proposal proposal;
    struct share_owner *owner;
    struct share_proposals *queue;
    bool is_posted;
    int32_t count, group_bytes;
    MetaCommand command;
    MetaShareBases bases;
    MetaShareDrops drops;
    union { /* as the command's kind says */
        MetaShareBases__Item *bases[ITEMS_MAX];
        MetaShareDrops__Item *drops[ITEMS_MAX];
    } items;
};

static bool is_for_drops(const struct share_command *c)
{
    return c->command.body_case == META_COMMAND__BODY_RECORD_DROPS;
}

static struct share_proposal *item_at(const struct share_command *c, size_t k)
{
    return is_for_drops(c) ? CONTAINER_OF(c->items.drops[k], struct share_proposal, drops)
                           : CONTAINER_OF(c->items.bases[k], struct share_proposal, base);
}

static void post(struct share_command *c)
{
    if (c->is_posted)
        return;
    c->is_posted = true;
    c->queue->in_flight++;
    loop_post(c->owner->worker->loop, &c->send);
}

static void finish(struct share_command *c)
{
    struct proposal *p = &c->proposal;
    struct share_proposals *q = c->queue;

    for (size_t k = 0; k < (size_t)c->count; k++) {
        struct share_proposal *item = item_at(c, k);
        bool has_own_error = p->err == ERR_NONE && k < p->outcome->n_items;

        if (item->done != NULL)
            item->done(item, has_own_error ? (enum err)p->outcome->items[k]->error : p->err);
        item->entry->pins--;
        free(item);
    }
    c->owner->outstanding--;
    proposal_release(p);
    free(c);
    q->in_flight--;
    if (q->is_due)
        share_proposals_send(q);
}

static void on_outcome(struct proposal *p)
{
    finish(CONTAINER_OF(p, struct share_command, proposal));
}

static void stop_filling(struct share_command *c)
{
    if (c->queue->filling != c)
        return;
    c->queue->filling = NULL;
    c->queue->is_due = false;
}

static void propose(struct message *m)
{
    struct share_command *c = CONTAINER_OF(m, struct share_command, send);
    struct worker *w = c->owner->worker;

    stop_filling(c);
    c->bases.n_items = c->drops.n_items = (size_t)c->count;
    c->proposal = (struct proposal){
        .command = &c->command,
        .lane = NODE_LANE_SHARE_OFFSETS,
        .deadline_ns = after_ms(loop_now_ns(w->loop), PROPOSAL_TIMEOUT_MS),
        .loop = w->loop,
        .done = on_outcome,
    };
    if (c->owner->is_closed) {
        c->proposal.err = ERR_CLOSED;
        finish(c);
        return;
    }
    share_stores_want_topic(w); /* the first load after a creation will need it */
    raft_node_propose(w->node->raft, &c->proposal);
}

static struct share_command *command_new(struct share_proposals *q, MetaCommand__BodyCase kind,
                                         struct share_owner *o)
{
    struct share_command *c = xcalloc(1, sizeof *c);

    c->send.run = propose;
    c->owner = o;
    c->queue = q;
    meta_command__init(&c->command);
    meta_share_bases__init(&c->bases);
    meta_share_drops__init(&c->drops);
    c->bases.items = c->items.bases;
    c->drops.items = c->items.drops;
    c->command.body_case = kind;
    if (is_for_drops(c))
        c->command.record_drops = &c->drops;
    else if (kind == META_COMMAND__BODY_CREATE_SHARES)
        c->command.create_shares = &c->bases;
    else
        c->command.advance_shares = &c->bases;
    o->outstanding++;
    return c;
}

/* Both kinds of item begin with these fields. They borrow the entry's group and topic id. */
#define NAME_SHARE(item, e)                                                                        \
    do {                                                                                           \
        (item).group = proto_borrow(share_entry_group(e));                                         \
        (item).topic_id =                                                                          \
            (ProtobufCBinaryData){sizeof(e)->place.topic, (uint8_t *)&(e)->place.topic};           \
        (item).partition = (e)->place.partition;                                                   \
        (item).state_epoch = (e)->state_epoch;                                                     \
    } while (0)

struct share_proposal *share_proposals_add(struct share_proposals *q, MetaCommand__BodyCase kind,
                                           struct share_entry *e)
{
    struct share_proposal *item = xcalloc(1, sizeof *item);

    if (q->filling == NULL)
        q->filling = command_new(q, kind, e->owner);

    struct share_command *c = q->filling;

    if (is_for_drops(c)) {
        meta_share_drops__item__init(&item->drops);
        NAME_SHARE(item->drops, e);
        c->items.drops[c->count++] = &item->drops;
    } else {
        meta_share_bases__item__init(&item->base);
        NAME_SHARE(item->base, e);
        c->items.bases[c->count++] = &item->base;
    }
    item->entry = e;
    item->generation = e->generation;
    e->pins++;
    c->group_bytes += share_entry_group(e).len;
    if (c->count == ITEMS_MAX || c->group_bytes >= GROUP_BYTES_MAX) {
        post(c);
        stop_filling(c);
    }
    return item;
}

void share_proposals_send(struct share_proposals *q)
{
    q->is_due = q->filling != NULL;
    if (q->is_due && q->in_flight == 0)
        post(q->filling);
}
