/* Transactions in the state machine: producers, decisions, due markers, pending offsets, limits. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/fsm/fsm_txn.h"
#include "raft-meta/groups/offset_expiry.h"
#include "raft-meta/image/commit_history.h"
#include "raft-meta/image/txn_table.h"
#include "tests/support/c/test_env.h"

#define ID "id"

/* One live node, and topic "t" with 4 partitions. */
static int setup(void **state)
{
    struct meta *m = meta_new(1);
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), TRANSACTIONS_LEVEL);
    image_unref(m->image);
    m->image = i;
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE); /* the next change makes coordinators */
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("t", 4, 1)), ERR_NONE);
    *state = m;
    return 0;
}

/* One bit for each of the first producer ids. */
static uint64_t unreplicated_producers(const struct image *i)
{
    uint64_t bits = 0;

    for (int id = 0; id < 64; id++)
        bits |= (uint64_t)txn_table_has_unreplicated(image_txns(i), id) << id;
    return bits;
}

/* Whatever a test has made survives a snapshot, with all that is derived from it. */
static int teardown(void **state)
{
    struct meta *m = *state;
    uint64_t digest = snapshot_digest(m->image);
    int64_t markers = image_txns(m->image)->marker_count;
    uint64_t unreplicated = unreplicated_producers(m->image);

    meta_reload(m);
    assert_int_equal(snapshot_digest(m->image), digest);
    assert_int_equal(image_txns(m->image)->marker_count, markers);
    assert_int_equal(unreplicated_producers(m->image), unreplicated);
    meta_free(m);
    return 0;
}

static const struct txn_table *table(const struct meta *m)
{
    return image_txns(m->image);
}

static const struct txn_image *txn(const struct meta *m, const char *id)
{
    return txn_table_find(table(m), str_from(id));
}

static struct topic_partition place(const struct meta *m, int32_t partition)
{
    return (struct topic_partition){image_topic(m->image, STR_LIT("t"))->id, partition};
}

static const struct due_markers *due(const struct meta *m, int32_t partition)
{
    struct topic_partition p = place(m, partition);

    return txn_table_due(table(m), &p);
}

/* The fixture's own copy of the image, to set up what would take too long to reach. */
static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

static void set_level(struct meta *m, int16_t level)
{
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), level);
}

/* ---- commands ---- */

static enum err apply(struct meta *m, MetaCommand *c)
{
    uint8_t *bytes;

    c->node = 1;
    bytes = xmalloc(meta_command__get_packed_size(c) + 1);
    c = meta_command__unpack(NULL, meta_command__pack(c, bytes), bytes);
    free(bytes);
    return meta_do(m, c);
}

static enum err submit(struct meta *m, MetaGroupBatch__Item *item)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaGroupBatch batch = META_GROUP_BATCH__INIT;

    batch.items = &item;
    batch.n_items = 1;
    c.body_case = META_COMMAND__BODY_TXN_BATCH;
    c.txn_batch = &batch;
    return apply(m, &c);
}

static int32_t shard_epoch(const struct meta *m, const char *id)
{
    return image_groups(m->image)->shards[group_shard_of(str_from(id))].epoch;
}

/* The id's current producer, as its coordinator names it. */
static MetaTxnProducer current(const struct meta *m, const char *id)
{
    MetaTxnProducer p = META_TXN_PRODUCER__INIT;
    const struct txn_image *x = txn(m, id);

    p.transactional_id = proto_borrow(str_from(id));
    p.id = x != NULL ? x->producer_id : -1;
    p.epoch = x != NULL ? x->producer_epoch : -1;
    p.coordinator_epoch = shard_epoch(m, id);
    return p;
}

static enum err init_as(struct meta *m, MetaTxnProducer p)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnInit body = META_TXN_INIT__INIT;

    body.producer = &p;
    body.timeout_ms = 60000;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_INIT;
    item.txn_init = &body;
    return submit(m, &item);
}

/* A new instance of the producer. */
static MetaTxnProducer init(struct meta *m, const char *id)
{
    MetaTxnProducer p = current(m, id);

    p.id = p.epoch = -1;
    assert_int_equal(init_as(m, p), ERR_NONE);
    p.id = m->outcome->items[0]->producer_id;
    p.epoch = m->outcome->items[0]->producer_epoch;
    return p;
}

static int32_t serial_of(const struct meta *m, const MetaTxnProducer *p)
{
    const struct txn_image *x = txn_table_find(table(m), proto_bytes_view(&p->transactional_id));

    return x != NULL ? x->serial : -1;
}

/* Partitions `first` to `first + count - 1` of "t", and a group unless it is NULL. */
static enum err enrol_at(struct meta *m, MetaTxnProducer p, int32_t serial, int32_t first,
                         int32_t count, const char *group)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnEnrol body = META_TXN_ENROL__INIT;
    MetaTxnEnrol__Topic topic = META_TXN_ENROL__TOPIC__INIT, *topics = &topic;
    ProtobufCBinaryData name = proto_borrow(group != NULL ? str_from(group) : STR_EMPTY);
    struct uuid id = place(m, 0).topic;
    enum err e;

    topic.topic_id = (ProtobufCBinaryData){.len = sizeof id.b, .data = id.b};
    topic.partitions = xcalloc((size_t)count + 1, sizeof(int32_t));
    for (int32_t i = 0; i < count; i++)
        topic.partitions[topic.n_partitions++] = first + i;
    body.producer = &p;
    body.serial = serial;
    body.topics = &topics;
    body.n_topics = 1;
    body.groups = &name;
    body.n_groups = group != NULL ? 1 : 0;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_ENROL;
    item.txn_enrol = &body;
    e = submit(m, &item);
    free(topic.partitions);
    return e;
}

static enum err enrol(struct meta *m, MetaTxnProducer p, int32_t partition)
{
    return enrol_at(m, p, serial_of(m, &p), partition, 1, NULL);
}

enum protocol { V1, V2 };

static enum err end_at(struct meta *m, MetaTxnProducer p, int32_t serial, bool commit,
                       enum protocol protocol)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnEnd body = META_TXN_END__INIT;

    body.producer = &p;
    body.serial = serial;
    body.commit = commit;
    body.bumps_epoch = protocol == V2;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_END;
    item.txn_end = &body;
    return submit(m, &item);
}

static enum err end(struct meta *m, MetaTxnProducer p, bool commit, enum protocol protocol)
{
    return end_at(m, p, serial_of(m, &p), commit, protocol);
}

static enum err expire_as(struct meta *m, MetaTxnProducer p, int32_t serial, bool forget,
                          bool evicts)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnExpire body = META_TXN_EXPIRE__INIT;

    body.producer = &p;
    body.serial = serial;
    body.forget = forget;
    body.evicts = evicts;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE;
    item.txn_expire = &body;
    return submit(m, &item);
}

static enum err expire(struct meta *m, MetaTxnProducer p, int32_t serial, bool forget)
{
    return expire_as(m, p, serial, forget, false);
}

/* For partition 0 of "t". Without a producer it is a plain commit. */
static enum err commit(struct meta *m, MetaTxnProducer *p, const char *group, int64_t offset,
                       enum protocol protocol)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnOffsets body = META_TXN_OFFSETS__INIT;
    MetaCommitOffsets c = META_COMMIT_OFFSETS__INIT;
    MetaCommitOffsets__Topic topic = META_COMMIT_OFFSETS__TOPIC__INIT, *topics = &topic;
    struct uuid id = place(m, 0).topic;
    int32_t zero = 0;
    char name[16];

    (void)snprintf(name, sizeof name, "%s", group);
    topic.topic_id = (ProtobufCBinaryData){.len = sizeof id.b, .data = id.b};
    topic.partitions = topic.leader_epochs = &zero;
    topic.offsets = &offset;
    topic.n_partitions = topic.n_leader_epochs = topic.n_offsets = 1;
    c.group = name;
    c.coordinator_epoch = shard_epoch(m, group);
    c.retention_ms = -1;
    c.topics = &topics;
    c.n_topics = 1;
    body.producer = p;
    body.commit = &c;
    body.enrols = protocol == V2;
    item.body_case =
        p != NULL ? META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS : META_GROUP_BATCH__ITEM__BODY_COMMIT;
    if (p != NULL)
        item.txn_offsets = &body;
    else
        item.commit = &c;
    return submit(m, &item);
}

static int64_t committed(const struct meta *m, const char *group)
{
    const struct group_image *g = group_table_find(image_groups(m->image), str_from(group));
    struct topic_partition p = place(m, 0);
    struct committed_offset o;

    return g != NULL && group_image_offset(g, &p, &o) ? o.offset : -1;
}

static void report(struct meta *m, int32_t partition, int32_t epoch_ahead, uint64_t decision,
                   uint64_t written, uint64_t replicated)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaRetireMarkers body = META_RETIRE_MARKERS__INIT;
    MetaRetireMarkers__Item item = META_RETIRE_MARKERS__ITEM__INIT, *items = &item;
    struct uuid id = place(m, 0).topic;

    item.topic_id = (ProtobufCBinaryData){.len = sizeof id.b, .data = id.b};
    item.partition = partition;
    item.leader_epoch = partition_of(m, "t", partition)->leader_epoch + epoch_ahead;
    item.decision = decision;
    item.written = written;
    item.replicated = replicated;
    body.items = &items;
    body.n_items = 1;
    c.body_case = META_COMMAND__BODY_RETIRE_MARKERS;
    c.retire_markers = &body;
    assert_int_equal(apply(m, &c), ERR_NONE);
}

static void retire(struct meta *m, int32_t partition, int32_t epoch_ahead, uint64_t decision,
                   uint64_t written)
{
    report(m, partition, epoch_ahead, decision, written, 0);
}

/* ---- decisions and markers ---- */

static void a_decision_queues_a_marker_for_each_partition(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(enrol_at(m, p, 1, 0, 2, NULL), ERR_NONE);
    meta_reload(m);
    assert_ptr_equal(txn_table_find_ongoing(table(m), p.id), txn(m, ID));
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(enrol(m, p, 1), ERR_NONE); /* the next one need not wait */
    assert_int_equal(end(m, p, false, V2), ERR_NONE);
    assert_null(txn_table_next_ongoing(table(m), -1));
    assert_int_equal(due_markers_count(due(m, 0)), 1);
    assert_null(due(m, 2));

    const struct due_marker *first = due_markers_next(due(m, 1), 0);
    const struct due_marker *second = due_markers_next(due(m, 1), first->decision);

    assert_true(first->commit && first->same_epoch && first->serial == 1);
    assert_int_equal(first->producer_epoch, p.epoch);
    assert_true(!second->commit && !second->same_epoch && second->serial == 2);
    assert_int_equal(second->producer_epoch, p.epoch + 1);
}

static void list_partition(void *ctx, const struct topic_partition *p)
{
    partition_set_add(ctx, p);
}

static void a_leader_finds_only_the_partitions_with_new_markers(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(enrol_at(m, p, 1, 0, 4, NULL), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);

    struct image *before = image_ref(m->image);
    struct partition_set found = {0};

    for (int i = 0; i < 2; i++) {
        assert_int_equal(enrol(m, p, 2), ERR_NONE);
        assert_int_equal(end(m, p, true, V1), ERR_NONE);
    }
    txn_table_each_decided(image_txns(before), table(m), list_partition, &found);
    assert_true(found.n == 1 && found.v[0].partition == 2);
    partition_set_clear(&found);
    image_unref(before);
}

static void only_the_leader_retires_markers(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);
    int64_t idle_bytes = table(m)->bytes;

    for (int i = 0; i < 70; i++) { /* more than one record of a snapshot holds */
        assert_int_equal(enrol(m, p, 0), ERR_NONE);
        assert_int_equal(end(m, p, true, V1), ERR_NONE);
    }
    retire(m, 0, -1, 70, 70);
    assert_true(due_markers_count(due(m, 0)) == 70 && due_markers_may_be_unseen(due(m, 0), p.id));
    retire(m, 0, 0, 2, 99);
    meta_reload(m);
    assert_int_equal(due_markers_count(due(m, 0)), 68);
    assert_int_equal(due_markers_written(due(m, 0)), 70);
    assert_false(due_markers_may_be_unseen(due(m, 0), p.id));
    assert_true(txn_table_has_unretired(table(m), p.id));
    retire(m, 0, 0, 70, 0);
    assert_false(txn_table_has_unretired(table(m), p.id));
    assert_int_equal(table(m)->bytes, idle_bytes);
}

/* M560. The report was on its way while the partition lost its leader and got one again. */
static void a_deposed_leader_retires_no_marker(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);
    int32_t epoch = partition_of(m, "t", 0)->leader_epoch;

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), REPLICATED_MARKERS_LEVEL);
    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    report(m, 0, 0, 1, 1, 1);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    report(m, 0, epoch - partition_of(m, "t", 0)->leader_epoch, 1, 1, 1);
    assert_int_equal(due_markers_count(due(m, 0)), 1);
    assert_true(due_markers_may_be_unseen(due(m, 0), p.id));
    assert_true(txn_table_has_unreplicated(table(m), p.id));
    report(m, 0, 0, 1, 1, 1);
    assert_null(due(m, 0));
}

static void a_transaction_is_complete_when_all_its_markers_are_replicated(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    for (int32_t serial = 1; serial <= 70; serial++) {
        assert_int_equal(enrol_at(m, p, serial, 0, 2, NULL), ERR_NONE);
        assert_int_equal(end(m, p, true, V1), ERR_NONE);
    }
    report(m, 0, 0, 0, 0, 70);
    assert_int_equal(due_markers_replicated(due(m, 0)), 0);
    set_level(m, REPLICATED_MARKERS_LEVEL);
    report(m, 0, 0, 0, 0, 99);
    report(m, 1, 0, 2, 0, 69);
    report(m, 1, -1, 0, 0, 70);
    meta_reload(m);
    assert_false(txn_table_is_idle(table(m), txn(m, ID)));
    report(m, 1, 0, 0, 0, 70);
    assert_true(txn_table_is_idle(table(m), txn(m, ID)));
    assert_int_equal(table(m)->marker_count, 138);
    retire(m, 0, 0, 70, 0);
    assert_false(txn_table_has_unreplicated(table(m), p.id));
}

static void move_shard(struct meta *m, const char *id, int32_t node)
{
    image_edit_groups(edit(m))->shards[group_shard_of(str_from(id))].node = node;
}

static void an_entry_concerns_the_brokers_that_act_on_it(void **state)
{
    enum { NODE_1 = 1 << 1, LEADER = 1 << 5, GROUP_COORDINATOR = 1 << 6, NEW_COORDINATOR = 1 << 7 };
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);
    struct partition_image moved = *partition_of(m, "t", 1);
    struct uuid topic = place(m, 1).topic;

    set_level(m, REPLICATED_MARKERS_LEVEL);
    assert_int_equal(m->concerns.bits[0], NODE_1);
    moved.leader = 5;
    image_put_partition(edit(m), &topic, 1, &moved);
    move_shard(m, "g", 6);
    assert_int_equal(enrol_at(m, p, 1, 0, 2, "g"), ERR_NONE);
    assert_int_equal(m->concerns.bits[0], NODE_1 | LEADER);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(m->concerns.bits[0], NODE_1 | LEADER | GROUP_COORDINATOR);
    report(m, 0, 0, 0, 1, 0);
    assert_int_equal(m->concerns.bits[0], 0); /* no AddPartitionsToTxn waits */

    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    move_shard(m, ID, 7);
    report(m, 0, 0, 0, 2, 1);
    assert_int_equal(m->concerns.bits[0], NEW_COORDINATOR);
    move_shard(m, ID, 1);

    (void)init(m, ID);
    assert_true(concerns_has(&m->concerns, 1000));
    report(m, 0, 0, 0, 0, 3);
    assert_true(concerns_has(&m->concerns, 1000));
    report(m, 0, 0, 3, 3, 3);
    assert_int_equal(m->concerns.bits[0], 0);

    p = current(m, ID);
    for (int i = 0; i < 300; i++) {
        assert_int_equal(enrol(m, p, 0), ERR_NONE);
        assert_int_equal(end(m, p, true, V1), ERR_NONE);
    }
    report(m, 0, 0, 0, UINT64_MAX, 0); /* too many to search for their coordinators */
    assert_true(concerns_has(&m->concerns, 1000));
    moved = *partition_of(m, "t", 0);
    image_put_partition(edit(m), &topic, 1, &moved);
}

/* X2, M14 */
static void a_late_command_does_not_reach_the_next_transaction(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(enrol_at(m, p, 1, 0, 1, NULL), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(end_at(m, p, 1, true, V1), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(end_at(m, p, -1, true, V1), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(expire(m, p, 1, false), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(expire(m, p, 2, true), ERR_CONCURRENT_TRANSACTIONS);
    p.coordinator_epoch--;
    assert_int_equal(end(m, p, true, V1), ERR_NOT_COORDINATOR);
    assert_int_equal(txn(m, ID)->state, TXN_ONGOING);
}

static void a_timeout_aborts_and_fences(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(expire(m, p, 1, false), ERR_NONE);
    assert_false(due_markers_next(due(m, 0), 0)->commit);
    assert_int_equal(table(m)->results[TXN_RESULT_TIMED_OUT], 1);
    assert_int_equal(enrol(m, p, 0), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, p, true, V1), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, p, true, V2), ERR_INVALID_TXN_STATE);
    assert_int_equal(init_as(m, p), ERR_NONE); /* KIP-360 */
    assert_int_equal(m->outcome->items[0]->producer_epoch, p.epoch + 1);
}

static void an_idle_id_is_forgotten_unless_it_was_used_meanwhile(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer before = init(m, ID), p = init(m, ID);

    assert_int_equal(expire(m, before, 1, true), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(expire(m, p, 1, true), ERR_NONE);
    assert_int_equal(table(m)->bytes, 0);
    assert_int_equal(enrol(m, p, 0), ERR_INVALID_PRODUCER_ID_MAPPING);
    assert_true(init(m, ID).id > p.id);
}

/* X6 */
static void an_eviction_does_not_revive_a_fenced_producer(void **state)
{
    struct meta *m = *state;

    set_level(m, TXN_FAIRNESS_LEVEL);

    MetaTxnProducer expired = init(m, "billing"), zombie = init(m, "sink-1");
    MetaTxnProducer p = init(m, "sink-1");

    assert_int_equal(expire(m, expired, 1, true), ERR_NONE);
    assert_int_equal(expire_as(m, p, 1, true, true), ERR_NONE);

    int64_t bytes = table(m)->bytes;

    meta_reload(m);
    assert_int_equal(table(m)->bytes, bytes);
    assert_int_equal(table(m)->id_bytes, 0);
    assert_int_equal(init_as(m, zombie), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, zombie, true, V2), ERR_INVALID_PRODUCER_ID_MAPPING);
    assert_true(init(m, "sink-1").id > p.id);
    assert_int_equal(init_as(m, zombie), ERR_PRODUCER_FENCED);
    assert_int_equal(init_as(m, expired), ERR_NONE); /* as in Kafka */
}

/* ---- producers ---- */

static void a_fenced_producer_cannot_abort_its_successor(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer zombie = init(m, ID);

    assert_int_equal(enrol(m, zombie, 0), ERR_NONE);

    MetaTxnProducer p = init(m, ID);

    assert_int_equal(due_markers_next(due(m, 0), 0)->producer_epoch, p.epoch);
    assert_int_equal(table(m)->urgent_decision, 1);
    assert_int_equal(init_as(m, zombie), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, zombie, false, V2), ERR_PRODUCER_FENCED);
    assert_int_equal(init_as(m, p), ERR_NONE);
    assert_int_equal(enrol(m, current(m, ID), 0), ERR_NONE);
    assert_int_equal(init_as(m, p), ERR_PRODUCER_FENCED); /* a late duplicate */
    assert_int_equal(txn(m, ID)->state, TXN_ONGOING);
}

static MetaTxnProducer use_up_epochs(struct meta *m)
{
    struct txn_image x = *txn(m, ID);

    x.id = STR_LIT(ID);
    x.producer_epoch = TXN_EPOCH_MAX;
    x.serial = INT32_MAX;
    txn_table_put(image_edit_txns(edit(m)), &x);
    return current(m, ID);
}

/* X3 */
static void the_last_epoch_leads_to_a_new_producer_id(void **state)
{
    struct meta *m = *state;

    (void)init(m, ID);

    MetaTxnProducer p = use_up_epochs(m);

    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    for (int retry = 0; retry < 2; retry++) {
        assert_int_equal(end(m, p, true, V2), ERR_NONE);
        assert_int_equal(m->outcome->items[0]->producer_id, p.id + 1);
        assert_int_equal(m->outcome->items[0]->producer_epoch, 0);
    }
    assert_int_equal(due_markers_next(due(m, 0), 0)->producer_id, p.id);
    assert_int_equal(due_markers_next(due(m, 0), 0)->producer_epoch, INT16_MAX);
    assert_int_equal(txn(m, ID)->serial, 0);
    p = use_up_epochs(m);
    for (int retry = 0; retry < 2; retry++) {
        assert_int_equal(init_as(m, p), ERR_NONE);
        assert_int_equal(m->outcome->items[0]->producer_id, p.id + 1);
    }
}

/* KAFKA-20090 */
static void a_timeout_in_the_last_epoch_fences_like_any_other(void **state)
{
    struct meta *m = *state;

    (void)init(m, ID);

    MetaTxnProducer p = use_up_epochs(m);

    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(expire(m, p, INT32_MAX, false), ERR_NONE);
    assert_int_equal(enrol(m, p, 0), ERR_INVALID_PRODUCER_ID_MAPPING);
    set_level(m, LAST_EPOCH_FENCED_LEVEL);
    assert_int_equal(enrol(m, p, 0), ERR_PRODUCER_FENCED);
    assert_int_equal(commit(m, &p, "g", 1, V2), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, p, true, V1), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, p, false, V2), ERR_NONE);
    assert_int_equal(m->outcome->items[0]->producer_id, p.id + 1);
}

static void wrong_producers_change_nothing(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID), other_id = p, other_epoch = p, nameless = p;
    MetaGroupBatch__Item empty = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnEnd without_producer = META_TXN_END__INIT;
    struct image *before = image_ref(m->image);

    other_id.id++;
    other_epoch.epoch = 65536; /* it is 0 if it is narrowed */
    nameless.transactional_id.len = 0;
    assert_int_equal(enrol(m, other_id, 0), ERR_INVALID_PRODUCER_ID_MAPPING);
    assert_int_equal(enrol(m, other_epoch, 0), ERR_PRODUCER_FENCED);
    assert_int_equal(commit(m, &other_epoch, "g", 1, V2), ERR_PRODUCER_FENCED);
    assert_int_equal(end(m, other_id, false, V2), ERR_INVALID_PRODUCER_ID_MAPPING);
    assert_int_equal(init_as(m, nameless), ERR_INVALID_REQUEST);
    assert_int_equal(submit(m, &empty), ERR_INVALID_REQUEST);
    empty.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_END;
    empty.txn_end = &without_producer;
    assert_int_equal(submit(m, &empty), ERR_INVALID_REQUEST);
    assert_true(txn_table_same(image_txns(before), table(m)));
    image_unref(before);
}

static void nothing_is_stored_below_the_level(void **state)
{
    struct meta *m = *state;

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), TRANSACTIONS_LEVEL - 1);
    assert_int_equal(init_as(m, current(m, ID)), ERR_UNSUPPORTED_VERSION);
    assert_null(txn(m, ID));
}

/* ---- offsets ---- */

static void offsets_share_the_result(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(commit(m, &p, "g", 5, V1), ERR_INVALID_TXN_STATE);
    assert_int_equal(enrol_at(m, p, 1, 0, 0, "g"), ERR_NONE);
    assert_int_equal(commit(m, &p, "g", 5, V1), ERR_NONE);
    assert_int_equal(end(m, p, false, V1), ERR_NONE);
    assert_int_equal(image_groups(m->image)->bytes, 0);
    assert_int_equal(commit(m, &p, "g", 6, V2), ERR_NONE);
    assert_int_equal(commit(m, &p, "h", 7, V2), ERR_NONE);
    meta_reload(m);
    assert_int_equal(committed(m, "g"), -1);
    assert_int_equal(end(m, p, true, V2), ERR_NONE);
    assert_true(committed(m, "g") == 6 && committed(m, "h") == 7);
}

static void the_usual_group_needs_no_enrolment(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(enrol_at(m, p, 1, 0, 0, "g"), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(commit(m, &p, "g", 5, V1), ERR_INVALID_TXN_STATE); /* it begins nothing */
    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(commit(m, &p, "h", 5, V1), ERR_INVALID_TXN_STATE);
    assert_int_equal(commit(m, &p, "g", 5, V1), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(committed(m, "g"), 5);
}

/* P6, M46 */
static void a_transaction_does_not_rewind_a_later_commit(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer a = init(m, "a"), b = init(m, "b"), c = init(m, "c");

    assert_int_equal(commit(m, &a, "g", 1, V2), ERR_NONE);
    assert_int_equal(commit(m, NULL, "g", 2, V1), ERR_NONE);
    assert_int_equal(end(m, a, true, V1), ERR_NONE);
    assert_int_equal(committed(m, "g"), 2);
    assert_int_equal(commit(m, &c, "g", 3, V2), ERR_NONE);
    assert_int_equal(commit(m, &b, "g", 4, V2), ERR_NONE);
    assert_int_equal(commit(m, &a, "g", 5, V2), ERR_NONE);
    meta_reload(m);
    assert_int_equal(end(m, b, true, V1), ERR_NONE);
    assert_int_equal(end(m, c, true, V1), ERR_NONE);
    assert_int_equal(committed(m, "g"), 4);
    assert_int_equal(end(m, a, true, V1), ERR_NONE);
    assert_int_equal(committed(m, "g"), 5);
}

/* M45 */
static void a_group_with_only_pending_offsets_does_not_expire(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);
    struct expired_offsets expired;

    assert_int_equal(commit(m, &p, "g", 5, V2), ERR_NONE);
    offsets_expire(m->image, group_table_find(image_groups(m->image), STR_LIT("g")), NULL,
                   INT64_MAX / 2, (struct offset_retention){.ms = 1}, &expired);
    assert_false(expired.group_is_over);
    partition_set_clear(&expired.due);
}

/* M51 */
static void a_deleted_topic_leaves_nothing_due(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(enrol_at(m, p, 2, 0, 4, NULL), ERR_NONE);
    assert_int_equal(commit(m, &p, "g", 5, V2), ERR_NONE);
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(table(m)->marker_count, 0);
    assert_false(txn_table_has_unretired(table(m), p.id));
    assert_int_equal(image_groups(m->image)->bytes, 0);
}

/* ---- limits ---- */

/* X1 */
static void full_tables_refuse_growth_but_no_decision(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);

    image_edit_txns(edit(m))->bytes = TXN_IDS_BYTES_MAX;
    assert_int_equal(init_as(m, current(m, "new")), ERR_POLICY_VIOLATION);
    p = init(m, ID);
    assert_int_equal(commit(m, &p, "g", 5, V2), ERR_NONE);
    image_edit_txns(edit(m))->bytes = TXN_TABLE_BYTES_MAX;
    image_edit_groups(edit(m))->bytes = INT64_MAX / 2;
    assert_int_equal(enrol(m, p, 0), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(commit(m, &p, "g", 6, V2), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(end(m, p, true, V2), ERR_NONE);
    assert_int_equal(committed(m, "g"), 5);
}

static void a_new_id_waits_for_an_eviction(void **state)
{
    struct meta *m = *state;

    image_edit_txns(edit(m))->bytes = TXN_IDS_BYTES_MAX;
    image_edit_txns(edit(m))->id_bytes = TXN_IDS_BYTES_MAX;
    assert_false(txn_ids_are_crowded(m->image));
    set_level(m, TXN_FAIRNESS_LEVEL);
    assert_int_equal(init_as(m, current(m, ID)), ERR_CONCURRENT_TRANSACTIONS);
    image_edit_txns(edit(m))->id_bytes = 2 * TXN_IDS_BYTES_KEPT;
    assert_false(txn_ids_are_crowded(m->image));
    image_edit_groups(edit(m))->bytes = (int64_t)500 << 20; /* the ids keep new groups out too */
    assert_int_equal(init_as(m, current(m, ID)), ERR_CONCURRENT_TRANSACTIONS);
    image_edit_txns(edit(m))->id_bytes = TXN_IDS_BYTES_KEPT;
    assert_int_equal(init_as(m, current(m, ID)), ERR_POLICY_VIOLATION);
}

static void large_transactions_leave_room_for_small_ones(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer large = init(m, "large");

    assert_int_equal(meta_do(m, create_partitions("t", 2001)), ERR_NONE);
    image_edit_txns(edit(m))->bytes = TXN_TABLE_BYTES_FOR_LARGE;
    assert_int_equal(enrol_at(m, large, 1, 0, 2000, NULL), ERR_NONE);
    set_level(m, TXN_FAIRNESS_LEVEL);
    assert_int_equal(enrol(m, large, 2000), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(enrol(m, init(m, "small"), 0), ERR_NONE);
    assert_int_equal(end(m, large, true, V1), ERR_NONE);
}

static void a_partition_with_too_many_due_markers_refuses_alone(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);
    struct topic_partition stuck = place(m, 1);
    struct txn_table *t = image_edit_txns(edit(m));

    while (t->decisions < DUE_MARKERS_MAX)
        txn_table_add_marker(t, &stuck, &(struct due_marker){.decision = ++t->decisions});
    assert_int_equal(enrol_at(m, p, 1, 0, 2, NULL), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(txn(m, ID)->state, TXN_EMPTY);
    assert_int_equal(enrol(m, p, 0), ERR_NONE);
    retire(m, 1, 0, DUE_MARKERS_MAX - 1, 0);
    assert_int_equal(enrol(m, p, 1), ERR_NONE);
}

static void a_transaction_may_span_10000_partitions_and_1000_groups(void **state)
{
    struct meta *m = *state;
    MetaTxnProducer p = init(m, ID);
    char group[16];

    assert_int_equal(meta_do(m, create_partitions("t", 10000)), ERR_NONE);
    assert_int_equal(enrol_at(m, p, 1, -5, 10010, NULL), ERR_NONE);
    for (int i = 0; i <= TXN_GROUPS_MAX; i++) {
        (void)snprintf(group, sizeof group, "g%d", i);
        assert_int_equal(enrol_at(m, p, 1, 0, 0, group),
                         i < TXN_GROUPS_MAX ? ERR_NONE : ERR_POLICY_VIOLATION);
    }
    assert_int_equal(end(m, p, true, V1), ERR_NONE);
    assert_int_equal(table(m)->marker_count, 10000);
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
}

static void the_history_of_offsets_keeps_no_transactions(void **state)
{
    struct meta *m = *state;
    struct test_env t;
    int64_t found_ms;

    test_env_init(&t);
    (void)init(m, ID);
    assert_int_equal(commit(m, NULL, "g", 5, V1), ERR_NONE);

    struct commit_history *h = commit_history_new(&t.env, 2);

    commit_history_add(h, m->image, 0);

    struct image *kept = commit_history_find(h, INT64_MAX, &found_ms);

    assert_non_null(group_table_find(image_groups(kept), STR_LIT("g")));
    assert_null(txn_table_find(image_txns(kept), STR_LIT(ID)));
    image_unref(kept);
    commit_history_free(h);
    test_env_deinit(&t);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_decision_queues_a_marker_for_each_partition),
        TEST(a_leader_finds_only_the_partitions_with_new_markers),
        TEST(only_the_leader_retires_markers),
        TEST(a_deposed_leader_retires_no_marker),
        TEST(a_transaction_is_complete_when_all_its_markers_are_replicated),
        TEST(an_entry_concerns_the_brokers_that_act_on_it),
        TEST(a_late_command_does_not_reach_the_next_transaction),
        TEST(a_timeout_aborts_and_fences),
        TEST(an_idle_id_is_forgotten_unless_it_was_used_meanwhile),
        TEST(an_eviction_does_not_revive_a_fenced_producer),
        TEST(a_fenced_producer_cannot_abort_its_successor),
        TEST(the_last_epoch_leads_to_a_new_producer_id),
        TEST(a_timeout_in_the_last_epoch_fences_like_any_other),
        TEST(wrong_producers_change_nothing),
        TEST(nothing_is_stored_below_the_level),
        TEST(offsets_share_the_result),
        TEST(the_usual_group_needs_no_enrolment),
        TEST(a_transaction_does_not_rewind_a_later_commit),
        TEST(a_group_with_only_pending_offsets_does_not_expire),
        TEST(a_deleted_topic_leaves_nothing_due),
        TEST(full_tables_refuse_growth_but_no_decision),
        TEST(a_new_id_waits_for_an_eviction),
        TEST(large_transactions_leave_room_for_small_ones),
        TEST(a_partition_with_too_many_due_markers_refuses_alone),
        TEST(a_transaction_may_span_10000_partitions_and_1000_groups),
        TEST(the_history_of_offsets_keeps_no_transactions),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
