#include "broker/groups/group_batch.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command_work.h"
#include "raft-meta/fsm/fsm_txn.h"

#define ITEMS_MAX 4096
#define BYTES_MAX (256 << 10) /* as much as joins an entry of the quorum's log */

struct group_batch {
    struct worker *worker;
    struct list waiting, flying;
    struct message flush; /* posted, so that those of one turn go together */
    bool posted, is_flying;
    bool only_freeing; /* the next command takes only items that a full disk does not refuse */
    struct proposal proposal;
    MetaCommand command;
    MetaGroupBatch body;
    MetaGroupBatch__Item *items[ITEMS_MAX];
};

void group_ticket_change(struct group_ticket *t, MetaGroupChange *change)
{
    meta_group_batch__item__init(&t->item);
    t->item.body_case = META_GROUP_BATCH__ITEM__BODY_CHANGE;
    t->item.change = change;
}

void group_ticket_commit(struct group_ticket *t, MetaCommitOffsets *commit)
{
    meta_group_batch__item__init(&t->item);
    t->item.body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    t->item.commit = commit;
}

static void post(struct group_batch *b)
{
    if (b->posted || b->is_flying || list_empty(&b->waiting))
        return;
    b->posted = true;
    loop_post(b->worker->loop, &b->flush);
}

static bool is_of_transaction(const MetaGroupBatch__Item *item)
{
    return item->body_case != META_GROUP_BATCH__ITEM__BODY_CHANGE &&
           item->body_case != META_GROUP_BATCH__ITEM__BODY_COMMIT;
}

/* Of item `i`; an outcome without items speaks for all of them. */
static enum err take_result(struct group_ticket *t, const struct proposal *p, size_t i)
{
    enum err e = p->err;

    if (e == ERR_NONE)
        e = (enum err)p->outcome->error;
    if (e == ERR_NONE && i < p->outcome->n_items) {
        const MetaItemOutcome *item = p->outcome->items[i];

        t->producer_id = item->producer_id;
        t->producer_epoch = (int16_t)item->producer_epoch;
        e = (enum err)item->error;
        if (is_of_transaction(&t->item)) /* a fenced producer must not be told to retry */
            return e;
    }
    if (e == ERR_TOO_LARGE)
        return ERR_GROUP_MAX_SIZE_REACHED;
    return e == ERR_NONE || e == ERR_NOT_COORDINATOR || e == ERR_GROUP_MAX_SIZE_REACHED
               ? e
               : ERR_COORDINATOR_NOT_AVAILABLE;
}

/* A full disk has refused the command. If that was for the sake of other items, the ends of
 * transactions go again, by themselves. */
static void retry_freeing(struct group_batch *b)
{
    struct list freeing;

    list_init(&freeing);
    list_for_each_safe (n, &b->flying) {
        if (txn_item_frees(&list_entry(n, struct group_ticket, node)->item)) {
            list_remove(n);
            list_push_back(&freeing, n);
        }
    }
    if (list_empty(&b->flying)) {
        list_splice_back(&b->flying, &freeing);
        return;
    }
    b->only_freeing = !list_empty(&freeing);
    list_splice_back(&freeing, &b->waiting);
    list_splice_back(&b->waiting, &freeing);
}

static void on_applied(struct proposal *p)
{
    struct group_batch *b = CONTAINER_OF(p, struct group_batch, proposal);
    struct list_node *n;

    if (p->err == ERR_REQUEST_TIMED_OUT && MUTANT(33))
        list_splice_back(&b->waiting, &b->flying);
    if (p->err == ERR_NO_SPACE)
        retry_freeing(b);
    for (size_t i = 0; (n = list_pop_front(&b->flying)) != NULL; i++) {
        struct group_ticket *t = list_entry(n, struct group_ticket, node);

        t->done(t, take_result(t, p, i));
    }
    proposal_release(p);
    b->is_flying = false;
    post(b);
}

static void on_flush(struct message *m)
{
    struct group_batch *b = CONTAINER_OF(m, struct group_batch, flush);
    struct node *node = b->worker->node;
    const struct image *image = worker_image(b->worker);
    int64_t timeout_ms = config_number(node->config, image, "offsets.commit.timeout.ms");
    int64_t work = 0;
    size_t bytes = 0;

    b->posted = false;
    meta_command__init(&b->command);
    meta_group_batch__init(&b->body);
    b->command.body_case = META_COMMAND__BODY_GROUP_BATCH;
    while (!list_empty(&b->waiting) && b->body.n_items < ITEMS_MAX && bytes < BYTES_MAX) {
        struct group_ticket *t = list_entry(list_first(&b->waiting), struct group_ticket, node);
        size_t size = protobuf_c_message_get_packed_size(&t->item.base);

        work += command_work_of_item(image, &t->item);
        if (bytes > 0 && (bytes + size > BYTES_MAX || work > ENTRY_WORK_MAX ||
                          (b->only_freeing && !txn_item_frees(&t->item))))
            break;
        if (is_of_transaction(&t->item))
            b->command.body_case = META_COMMAND__BODY_TXN_BATCH;
        bytes += size;
        b->items[b->body.n_items++] = &t->item;
        list_remove(&t->node);
        list_push_back(&b->flying, &t->node);
    }
    b->body.items = b->items;
    b->command.group_batch = &b->body; /* `txn_batch` is the same member of the union */
    b->only_freeing = false;
    b->proposal = (struct proposal){
        .command = &b->command,
        .lane = NODE_LANE_WORKER(b->worker->index),
        .deadline_ns = env_now_ns(node->env) + (uint64_t)timeout_ms * 1000000u,
        .loop = b->worker->loop,
        .done = on_applied,
    };
    b->is_flying = true;
    raft_node_propose(node->raft, &b->proposal);
}

struct group_batch *group_batch_new(struct worker *w)
{
    struct group_batch *b = xcalloc(1, sizeof *b);

    b->worker = w;
    b->flush.run = on_flush;
    list_init(&b->waiting);
    list_init(&b->flying);
    return b;
}

void group_batch_free(struct group_batch *b)
{
    free(b);
}

void group_batch_add(struct group_batch *b, struct group_ticket *t)
{
    list_push_back(&b->waiting, &t->node);
    if (MUTANT(47) && !is_of_transaction(&t->item)) {
        list_for_each_safe (n, &b->waiting) {
            if (n == &t->node)
                break;
            if (list_entry(n, struct group_ticket, node)->item.body_case ==
                META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS) {
                list_remove(n);
                list_push_back(&b->waiting, n);
            }
        }
    }
    post(b);
}

bool group_batch_is_idle(const struct group_batch *b)
{
    return !b->posted && !b->is_flying && list_empty(&b->waiting);
}

/* NULL: the item changes no group's records or offsets by name. */
static const char *group_of_item(const MetaGroupBatch__Item *item)
{
    switch (item->body_case) {
    case META_GROUP_BATCH__ITEM__BODY_CHANGE:
        return item->change->group;
    case META_GROUP_BATCH__ITEM__BODY_COMMIT:
        return item->commit->group;
    case META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS:
        return item->txn_offsets->commit->group;
    default:
        return NULL;
    }
}

static bool any_concerns(const struct list *tickets, struct str group)
{
    list_for_each (n, tickets) {
        const char *id = group_of_item(&list_entry(n, struct group_ticket, node)->item);

        if (id != NULL && str_eq(group, str_from(id)))
            return true;
    }
    return false;
}

bool group_batch_concerns(const struct group_batch *b, struct str group)
{
    return any_concerns(&b->waiting, group) || any_concerns(&b->flying, group);
}
