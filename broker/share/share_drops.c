/* broker/share/share_drops.c -- records in the quorum what the delivery limit drops.
 *
 * SH10 If a group has no dead-letter topic, an exhausted record is finished only when the quorum
 *      has its offset among the share partition's drops. Until then it is stored as archiving, so
 *      a new leader records it too, perhaps a second time.
 *
 * An owner has one command in flight, and fills the next meanwhile. See share_leader_internal.h.
 */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>

#include "raft-meta/fsm/command.h"

#define ITEMS_MAX           1000
#define GROUP_BYTES_MAX     (128 * 1024)
#define PROPOSAL_TIMEOUT_MS 5000
/* Last deliveries fail one record at a time, which must not become one command for each. */
#define INTERVAL_MS 500

struct item {
    MetaShareDrops__Item meta; /* it borrows the entry's group and topic id */
    struct share_entry *entry; /* pinned */
    uint64_t generation;
};

struct share_drop_batch {
    struct message send;
    struct proposal proposal;
    struct share_owner *owner;
    MetaCommand command;
    MetaShareDrops body;
    int32_t group_bytes;
    MetaShareDrops__Item *items[ITEMS_MAX];
};

static void end_item(struct item *item, enum err error)
{
    const struct share_drops drops = {item->meta.count, item->meta.first_offset,
                                      item->meta.last_offset};
    struct share_entry *e = item->entry;

    mutex_lock(&e->lock);
    e->is_recording_drops = false;
    if (error == ERR_NONE) {
        share_drops_add(&e->unreported_drops, &drops);
        if (item->generation == e->generation)
            share_partition_finish_dead_letters(&e->core);
    } else if (error != ERR_FENCED_STATE_EPOCH && !e->owner->is_closed) {
        share_report_failure(e, "cannot record what it drops at its delivery limit", error,
                             "Those records stay unfinished meanwhile. Run fluxmq status");
    }
    share_owner_serve(e);
    share_entry_unlock(e);
    e->pins--;
    free(item);
}

static void send_next(struct share_owner *o)
{
    if (o->is_proposing_drops || o->drops == NULL)
        return;
    o->is_proposing_drops = true;
    loop_post(o->worker->loop, &o->drops->send);
}

static void finish(struct share_drop_batch *b)
{
    struct proposal *p = &b->proposal;
    struct share_owner *o = b->owner;

    for (size_t k = 0; k < b->body.n_items; k++) {
        enum err error = p->err;

        if (error == ERR_NONE)
            error = k < p->outcome->n_items ? (enum err)p->outcome->items[k]->error
                                            : ERR_UNKNOWN_SERVER_ERROR;
        end_item(CONTAINER_OF(b->items[k], struct item, meta), error);
    }
    proposal_release(p);
    free(b);
    o->is_proposing_drops = false;
    o->outstanding--;
    send_next(o);
}

static void on_outcome(struct proposal *p)
{
    finish(CONTAINER_OF(p, struct share_drop_batch, proposal));
}

static void propose(struct message *m)
{
    struct share_drop_batch *b = CONTAINER_OF(m, struct share_drop_batch, send);
    struct share_owner *o = b->owner;

    o->drops = NULL;
    b->proposal = (struct proposal){.command = &b->command,
                                    .lane = NODE_LANE_SHARE_OFFSETS,
                                    .deadline_ns =
                                        after_ms(loop_now_ns(o->worker->loop), PROPOSAL_TIMEOUT_MS),
                                    .loop = o->worker->loop,
                                    .done = on_outcome};
    if (o->is_closed) {
        b->proposal.err = ERR_CLOSED;
        finish(b);
    } else {
        raft_node_propose(o->leader->node->raft, &b->proposal);
    }
}

static struct share_drop_batch *batch_new(struct share_owner *o)
{
    struct share_drop_batch *b = xcalloc(1, sizeof *b);

    b->send.run = propose;
    b->owner = o;
    meta_command__init(&b->command);
    meta_share_drops__init(&b->body);
    b->body.items = b->items;
    b->command.body_case = META_COMMAND__BODY_RECORD_DROPS;
    b->command.record_drops = &b->body;
    o->outstanding++;
    return b;
}

/* A rejection is its member's decision, and no drop. */
static struct share_drops begin_drops(struct share_partition *p)
{
    struct dead_letter_range *ranges = xmalloc((size_t)p->spans.count * sizeof *ranges);
    const int32_t count = share_partition_begin_dead_letters(p, ranges, p->spans.count);
    struct share_drops drops = {0};

    for (const struct dead_letter_range *r = ranges; r < ranges + count; r++) {
        if (r->cause == DEAD_LETTER_EXHAUSTED)
            share_drops_add(&drops, &(struct share_drops){r->last_offset - r->first_offset + 1,
                                                          r->first_offset, r->last_offset});
    }
    free(ranges);
    return drops;
}

void share_drops_record(struct share_entry *e)
{
    struct share_owner *o = e->owner;
    const uint64_t now_ns = loop_now_ns(o->worker->loop);

    if (now_ns < e->next_drops_ns ||
        (o->drops != NULL &&
         (o->drops->body.n_items == ITEMS_MAX || o->drops->group_bytes >= GROUP_BYTES_MAX)))
        return;

    const struct share_drops drops = begin_drops(&e->core);

    if (drops.count == 0) {
        share_partition_finish_dead_letters(&e->core);
        return;
    }

    struct item *item = xmalloc(sizeof *item);

    *item = (struct item){META_SHARE_DROPS__ITEM__INIT, e, e->generation};
    item->meta.group = proto_borrow(share_entry_group(e));
    item->meta.topic_id = (ProtobufCBinaryData){sizeof e->place.topic, (uint8_t *)&e->place.topic};
    item->meta.partition = e->place.partition;
    item->meta.state_epoch = e->state_epoch;
    item->meta.count = drops.count;
    item->meta.first_offset = drops.first_offset;
    item->meta.last_offset = drops.last_offset;
    e->pins++;
    e->is_recording_drops = true;
    e->next_drops_ns = after_ms(now_ns, INTERVAL_MS);
    if (o->drops == NULL)
        o->drops = batch_new(o);
    o->drops->items[o->drops->body.n_items++] = &item->meta;
    o->drops->group_bytes += share_entry_group(e).len;
    send_next(o);
}
