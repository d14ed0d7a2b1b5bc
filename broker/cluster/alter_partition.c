#include "broker/cluster/alter_partition.h"

#include <inttypes.h>
#include <stdlib.h>

#include "protocol/base/line_budget.h"
#include "raft-meta/fsm/fsm_log_loss.h"

#define ISRS_MAX 1000 /* in one command */
/* A broker marks at most 10,000 partitions a second, and 500 in one command. */
#define MARKS_MAX 500
#define MARK_NS   100000

/* A proposal of one replica, from its thread to the meta loop. All that wait go in one command:
 * they share a lane, and when a node returns there is one for each partition. */
struct isr_proposal {
    struct message message;
    struct list_node node;
    struct isr_proposer *proposer;
    struct uuid topic_id;
    int32_t partition, leader_epoch, partition_epoch;
    bool recovered, has_durable, durable, has_report, is_logged;
    struct log_report report;
    int count;
    struct isr_member {
        int32_t id;
        int64_t broker_epoch;
    } isr[];
};

/* Whether the image brings a newer partition epoch, which settles the proposal. One that came too
 * late is not refused: it may repeat what was applied, and its members are in the ISR then. */
static bool is_settled_by_image(enum err answer)
{
    return answer == ERR_NONE || answer == ERR_INVALID_UPDATE_VERSION ||
           answer == ERR_FENCED_LEADER_EPOCH;
}

/* Without an answer the proposed members stay in the maximal ISR until a newer partition epoch is
 * seen [H4]. */
static void end_isr_proposal(struct isr_proposal *p, const MetaItemOutcome *answer)
{
    struct replica *r = NULL;

    if (answer == NULL || !is_settled_by_image((enum err)answer->error))
        r = replica_manager_find(p->proposer->node->replicas, &p->topic_id, p->partition);
    if (r != NULL)
        replica_isr_result(r, p->partition_epoch, answer != NULL);
    replica_unref(r);
    free(p);
}

static void propose_isrs(struct isr_proposer *m);

/* Whoever was proposed holds the high watermark until there is an answer: a follower that dies
 * meanwhile would hold it for ever. Each names its partition epoch, so repeating is harmless. */
static void propose_again(struct isr_proposer *m)
{
    list_splice_back(&m->isr_flying, &m->isr_waiting); /* in their order */
    list_splice_back(&m->isr_waiting, &m->isr_flying);
    loop_timer_set(&m->isrs_again, env_now_ns(m->node->env) + RETRY_NS);
}

static void on_isr_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct isr_proposer *m = o->owner;
    bool whole = p->err == ERR_NONE && p->outcome->error == ERR_NONE &&
                 p->outcome->n_items == p->command->partition_change->n_items;

    if (p->err != ERR_NONE && !m->ended) {
        propose_again(m);
        own_free(o);
        return;
    }
    for (size_t i = 0; !list_empty(&m->isr_flying); i++)
        end_isr_proposal(list_entry(list_pop_front(&m->isr_flying), struct isr_proposal, node),
                         whole ? p->outcome->items[i] : NULL);
    own_free(o);
    propose_isrs(m);
}

static MetaPartitionChange__Item *isr_item(struct own_proposal *o, struct isr_proposal *p)
{
    MetaPartitionChange__Item *item = own_array(o, 1, sizeof *item);

    meta_partition_change__item__init(item);
    item->topic_id = binary_of(&p->topic_id);
    item->partition = p->partition;
    item->expected_leader = o->node->config->node_id;
    item->expected_leader_epoch = p->leader_epoch;
    item->expected_partition_epoch = p->partition_epoch;
    item->has_isr = true;
    item->n_isr = (size_t)p->count;
    item->isr = own_array(o, item->n_isr, sizeof *item->isr);
    for (int i = 0; i < p->count; i++) {
        item->isr[i] = own_array(o, 1, sizeof **item->isr);
        meta_broker_epoch__init(item->isr[i]);
        item->isr[i]->node = p->isr[i].id;
        item->isr[i]->broker_epoch = p->isr[i].broker_epoch;
    }
    item->has_leader_recovery = p->recovered;
    item->leader_recovery = LEADER_RECOVERED;
    if (p->has_report) {
        item->log_report = own_array(o, 1, sizeof *item->log_report);
        meta_partition_change__log_report__init(item->log_report);
        item->log_report->start_offset = p->report.start_offset;
        item->log_report->high_watermark = p->report.high_watermark;
        item->log_report->end_offset = p->report.end_offset;
        item->log_report->base_end_offset = p->report.base_end_offset;
        item->log_report->last_epoch = p->report.last_epoch;
        item->log_report->base_last_epoch = p->report.base_last_epoch;
    }
    item->has_durable = p->has_durable;
    item->durable = p->durable;
    return item;
}

/* Only the first reports of a command get a line above DEBUG, and a repeated one gets none. The
 * fault tests read this line (jepsen/runner/log_losses.py). */
static void log_reports(struct isr_proposer *m)
{
    int lines = 0;

    list_for_each (n, &m->isr_flying) {
        struct isr_proposal *p = list_entry(n, struct isr_proposal, node);

        if (!p->has_report || p->is_logged)
            continue;

        struct image *i = image_slot_acquire(&m->node->images);
        const struct topic_image *t = image_topic_by_id(i, &p->topic_id);
        const struct partition_image *now = t != NULL ? topic_partition(t, p->partition) : NULL;

        p->is_logged = true;
        if (now != NULL)
            logger_write(
                m->node->logger, lines++ < LINE_BUDGET_LINES ? LOG_INFO : LOG_DEBUG, "node",
                "%.*s-%d may have lost the end of its log, which now ends at %" PRId64
                ", with the high watermark %" PRId64 ". Its records are confirmed up to %" PRId64
                ". Groups that have read further go back to one of these offsets",
                STR_ARG(t->name), p->partition, p->report.end_offset, p->report.high_watermark,
                MAX(p->report.high_watermark,
                    log_loss_confirmed_offset(now, p->report.last_epoch, p->report.end_offset)));
        image_unref(i);
    }
}

/* Puts the next marks behind the waiting proposals, if their pace allows it. */
static void admit_marks(struct isr_proposer *m)
{
    uint64_t count = 0;

    if (list_empty(&m->marks_waiting))
        return;
    if (m->ended) {
        list_splice_back(&m->isr_waiting, &m->marks_waiting);
        return;
    }

    uint64_t now_ns = env_now_ns(m->node->env);

    if (now_ns < m->next_marks_ns) {
        loop_timer_set(&m->marks_due, m->next_marks_ns);
        return;
    }
    for (; count < MARKS_MAX && !list_empty(&m->marks_waiting); count++)
        list_push_back(&m->isr_waiting, list_pop_front(&m->marks_waiting));
    m->next_marks_ns = now_ns + count * MARK_NS;
}

static void propose_isrs(struct isr_proposer *m)
{
    struct own_proposal *o;
    MetaPartitionChange *c;

    if (!list_empty(&m->isr_flying))
        return;
    admit_marks(m);
    if (list_empty(&m->isr_waiting))
        return;
    if (m->ended) {
        while (!list_empty(&m->isr_waiting))
            end_isr_proposal(list_entry(list_pop_front(&m->isr_waiting), struct isr_proposal, node),
                             NULL);
        return;
    }
    o = own_new(m->node, m, NODE_LANE_REPLICAS, on_isr_outcome);
    c = own_array(o, 1, sizeof *c);
    meta_partition_change__init(c);
    c->node = m->node->config->node_id;
    c->broker_epoch = node_broker_epoch(m->node);
    c->items = own_array(o, ISRS_MAX, sizeof *c->items);
    while (c->n_items < ISRS_MAX && !list_empty(&m->isr_waiting)) {
        struct list_node *n = list_pop_front(&m->isr_waiting);

        c->items[c->n_items++] = isr_item(o, list_entry(n, struct isr_proposal, node));
        list_push_back(&m->isr_flying, n);
    }
    log_reports(m);
    o->proposal.command->body_case = META_COMMAND__BODY_PARTITION_CHANGE;
    o->proposal.command->partition_change = c;
    raft_node_propose(m->node->raft, &o->proposal);
}

/* Behind what is in the mailbox already: that goes along. */
static void on_isrs_due(struct message *msg)
{
    struct isr_proposer *m = CONTAINER_OF(msg, struct isr_proposer, isrs_due);

    m->isrs_are_due = false;
    propose_isrs(m);
}

static void on_isrs_again(struct loop_timer *t)
{
    propose_isrs(CONTAINER_OF(t, struct isr_proposer, isrs_again));
}

static void on_marks_due(struct loop_timer *t)
{
    propose_isrs(CONTAINER_OF(t, struct isr_proposer, marks_due));
}

static void on_isr_proposal(struct message *msg)
{
    struct isr_proposal *p = CONTAINER_OF(msg, struct isr_proposal, message);
    struct isr_proposer *m = p->proposer;

    list_push_back(p->has_durable ? &m->marks_waiting : &m->isr_waiting, &p->node);
    if (m->isrs_are_due)
        return;
    m->isrs_are_due = true;
    loop_post(m->node->meta_loop, &m->isrs_due);
}

void isr_proposer_add(struct isr_proposer *m, const struct log_identity *id, const struct effect *e)
{
    struct isr_proposal *p =
        xcalloc(1, sizeof *p + (size_t)e->isr_count * sizeof(struct isr_member));

    p->message.run = on_isr_proposal;
    p->proposer = m;
    p->topic_id = id->topic_id;
    p->partition = id->partition;
    p->leader_epoch = e->epoch;
    p->partition_epoch = e->partition_epoch;
    p->recovered = e->recovered;
    p->has_report = e->has_report;
    if (e->has_report)
        p->report = e->report;
    p->has_durable = e->has_durable;
    p->durable = e->durable;
    p->count = e->isr_count;
    for (int i = 0; i < e->isr_count; i++)
        p->isr[i] = (struct isr_member){e->isr[i], e->isr_broker_epochs[i]};
    loop_post(m->node->meta_loop, &p->message);
}

void isr_proposer_init(struct isr_proposer *m, struct node *n)
{
    *m = (struct isr_proposer){.node = n};
    m->isrs_due.run = on_isrs_due;
    list_init(&m->isr_waiting);
    list_init(&m->isr_flying);
    list_init(&m->marks_waiting);
}

void isr_proposer_attach(struct isr_proposer *m, struct loop *meta_loop)
{
    loop_timer_init(&m->isrs_again, meta_loop, on_isrs_again);
    loop_timer_init(&m->marks_due, meta_loop, on_marks_due);
}

void isr_proposer_end(struct isr_proposer *m)
{
    m->ended = true;
    loop_timer_stop(&m->isrs_again);
    loop_timer_stop(&m->marks_due);
    propose_isrs(m); /* none any more: those that wait end */
}
