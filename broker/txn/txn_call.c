/* broker/txn/txn_call.c -- see txn_call.h and txn_enrol.h. */
#include "broker/txn/txn_call.h"

#include "broker/context/node_context.h"
#include "broker/groups/coordinator.h"
#include "broker/network/worker.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_txn.h"

bool txn_is_enabled(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= TRANSACTIONS_LEVEL;
}

enum err txn_check_coordinator(const struct node *n, const struct image *i, struct str id,
                               int32_t *epoch)
{
    if (id.len <= 0 || id.len > TXN_ID_MAX)
        return ERR_INVALID_REQUEST;

    const struct group_shard *shard = &image_groups(i)->shards[group_shard_of(id)];

    *epoch = shard->epoch;
    if (shard->node >= 0 && shard->node != n->config->node_id)
        return ERR_NOT_COORDINATOR;
    /* An image from before this process registered may lack what the previous one proposed. */
    if (shard->node < 0 || !node_is_registered(n, i) || !txn_is_enabled(i))
        return ERR_COORDINATOR_NOT_AVAILABLE;
    return ERR_NONE;
}

void txn_producer_fill(MetaTxnProducer *out, const struct txn_producer *p,
                       int32_t coordinator_epoch)
{
    meta_txn_producer__init(out);
    out->transactional_id = proto_borrow(p->transactional_id);
    out->id = p->id;
    out->epoch = p->epoch;
    out->coordinator_epoch = coordinator_epoch;
}

void txn_call_init(struct txn_call *call, struct request *r, const struct txn_producer *p,
                   int32_t coordinator_epoch)
{
    call->request = r;
    meta_group_batch__item__init(&call->ticket.item);
    txn_producer_fill(&call->producer, p, coordinator_epoch);
}

static bool begins_topic(const struct topic_partition *partitions, int32_t i)
{
    return i == 0 || !uuid_eq(&partitions[i].topic, &partitions[i - 1].topic);
}

struct enrolled_topic {
    MetaTxnEnrol__Topic message;
    struct uuid id;
};

bool txn_call_enrol(struct txn_call *call, MetaTxnEnrol *enrol,
                    const struct topic_partition *partitions, int32_t count)
{
    struct arena *arena = &call->request->arena;
    size_t topic_count = 0;

    meta_txn_enrol__init(enrol);
    enrol->producer = &call->producer;
    call->ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_ENROL;
    call->ticket.item.txn_enrol = enrol;
    for (int32_t i = 0; i < count; i++)
        topic_count += begins_topic(partitions, i) ? 1 : 0;

    struct enrolled_topic *topics = arena_array(arena, topic_count + 1, sizeof *topics);
    int32_t *numbers = arena_array(arena, (size_t)count + 1, sizeof *numbers);

    enrol->topics = arena_array(arena, topic_count + 1, sizeof(MetaTxnEnrol__Topic *));
    if (topics == NULL || numbers == NULL || enrol->topics == NULL)
        return false;
    for (int32_t i = 0; i < count; i++) {
        if (begins_topic(partitions, i)) {
            struct enrolled_topic *t = &topics[enrol->n_topics];

            t->id = partitions[i].topic;
            meta_txn_enrol__topic__init(&t->message);
            t->message.topic_id = binary_of(&t->id);
            t->message.partitions = &numbers[i];
            enrol->topics[enrol->n_topics++] = &t->message;
        }
        numbers[i] = partitions[i].partition;
        topics[enrol->n_topics - 1].message.n_partitions++;
    }
    return true;
}

void txn_call_submit(struct txn_call *call, void (*done)(struct group_ticket *t, enum err e))
{
    call->ticket.done = done;
    group_batch_add(coordinator_batch(call->request->worker->coordinator), &call->ticket);
}

/* ---- enrolment by a partition leader ---- */

struct enrolment {
    struct txn_call call;
    MetaTxnEnrol body;
    void (*done)(struct request *r, enum err e);
};

static void on_enrolled(struct group_ticket *t, enum err e)
{
    struct enrolment *enrolment = CONTAINER_OF(t, struct enrolment, call.ticket);

    enrolment->done(enrolment->call.request, e);
}

bool txn_enrol_partitions(struct request *r, const struct txn_producer *producer,
                          const struct topic_partition *partitions, int32_t count,
                          void (*done)(struct request *r, enum err e))
{
    struct enrolment *enrolment = arena_alloc(&r->arena, sizeof *enrolment);
    struct txn_producer copy = *producer;

    if (enrolment == NULL ||
        !arena_str(&r->arena, producer->transactional_id, &copy.transactional_id))
        return false;
    enrolment->done = done;
    txn_call_init(&enrolment->call, r, &copy, 0);
    if (!txn_call_enrol(&enrolment->call, &enrolment->body, partitions, count))
        return false;
    txn_call_submit(&enrolment->call, on_enrolled);
    return true;
}
