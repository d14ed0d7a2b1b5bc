/* An observer applies a run of routine entries in one step (Q57), and the work of such entries. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/fsm/command_work.h"
#include "raft-meta/image/txn_table.h"
#include "raft-meta/quorum/application.h"

#define OBSERVER    2
#define PARTITIONS  2
#define ENTRIES_MAX 2100

/* Node 1 coordinates and leads everything. Each command is an entry, which `m` has applied. */
struct fixture {
    struct meta *m;
    struct image *base;
    struct uuid topic;
    struct bytes entries[ENTRIES_MAX];
    int count;
    int64_t last_work;
};

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct meta *m = f->m = meta_new(1);
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), REPLICATED_MARKERS_LEVEL);
    image_unref(m->image);
    m->image = i;
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE); /* the next change makes coordinators */
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("t", PARTITIONS, 1)), ERR_NONE);
    f->topic = image_topic(m->image, STR_LIT("t"))->id;
    f->base = image_ref(m->image);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    for (int k = 0; k < f->count; k++)
        free((void *)(uintptr_t)f->entries[k].ptr);
    image_unref(f->base);
    meta_free(f->m);
    free(f);
    return 0;
}

static void append(struct fixture *f, MetaCommand *c)
{
    struct entry_writer w;
    struct application a;
    size_t size;

    c->node = 1;
    c->broker_epoch = image_broker(f->m->image, 1)->epoch;
    c->lane = META_LANE_WORKER_FIRST;
    c->seq = (uint64_t)f->count + 1;
    c->time_ms = ++f->m->now_ms;
    entry_writer_init(&w);
    assert_int_equal(entry_writer_add(&w, c), ERR_NONE);
    f->entries[f->count].ptr = entry_writer_take(&w, &size);
    f->entries[f->count].len = (int32_t)size;
    f->last_work = command_work(f->m->image, c);
    application_init(&a, f->m->image, ++f->m->index, f->entries[f->count++], 1);
    assert_true(application_run(&a, INT64_MAX));
    assert_int_equal(a.own[0].outcome->error, ERR_NONE);
    assert_true(a.own[0].outcome->n_items == 0 || a.own[0].outcome->items[0]->error == ERR_NONE);
    image_unref(f->m->image);
    f->m->image = image_ref(fsm_step_image(a.step));
    application_deinit(&a);
}

static void append_item(struct fixture *f, MetaGroupBatch__Item item)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaGroupBatch batch = META_GROUP_BATCH__INIT;

    batch.items = &(MetaGroupBatch__Item *){&item};
    batch.n_items = 1;
    c.body_case = META_COMMAND__BODY_TXN_BATCH;
    c.txn_batch = &batch;
    append(f, &c);
}

#define ITEM(kind, field, body)                                                                    \
    ((MetaGroupBatch__Item){.base = PROTOBUF_C_MESSAGE_INIT(&meta_group_batch__item__descriptor),  \
                            .body_case = META_GROUP_BATCH__ITEM__BODY_##kind,                      \
                            .field = (body)})

static int32_t shard_epoch(const struct fixture *f)
{
    return image_groups(f->m->image)->shards[group_shard_of(STR_LIT("x"))].epoch;
}

static void begin_transaction(struct fixture *f, MetaTxnProducer *p)
{
    MetaTxnInit init = META_TXN_INIT__INIT;
    MetaTxnEnrol enrol = META_TXN_ENROL__INIT;
    MetaTxnEnrol__Topic topic = META_TXN_ENROL__TOPIC__INIT;

    p->transactional_id = proto_borrow(STR_LIT("x"));
    p->coordinator_epoch = shard_epoch(f);
    p->id = p->epoch = -1;
    init.producer = enrol.producer = p;
    init.timeout_ms = 1000;
    if (txn_table_find(image_txns(f->m->image), STR_LIT("x")) == NULL)
        append_item(f, ITEM(TXN_INIT, txn_init, &init));

    const struct txn_image *x = txn_table_find(image_txns(f->m->image), STR_LIT("x"));

    p->id = x->producer_id;
    p->epoch = x->producer_epoch;
    topic.topic_id = (ProtobufCBinaryData){.len = sizeof f->topic.b, .data = f->topic.b};
    topic.partitions = (int32_t[PARTITIONS]){0, 1};
    topic.n_partitions = PARTITIONS;
    enrol.serial = x->serial;
    enrol.topics = &(MetaTxnEnrol__Topic *){&topic};
    enrol.n_topics = 1;
    append_item(f, ITEM(TXN_ENROL, txn_enrol, &enrol));
}

static void transact(struct fixture *f)
{
    MetaTxnProducer p = META_TXN_PRODUCER__INIT;
    MetaTxnEnd end = META_TXN_END__INIT;

    begin_transaction(f, &p);
    end.producer = &p;
    end.commit = end.bumps_epoch = true;
    append_item(f, ITEM(TXN_END, txn_end, &end));
}

static void report(struct fixture *f, uint64_t retired, uint64_t replicated)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaRetireMarkers body = META_RETIRE_MARKERS__INIT;
    MetaRetireMarkers__Item item = META_RETIRE_MARKERS__ITEM__INIT;

    item.topic_id = (ProtobufCBinaryData){.len = sizeof f->topic.b, .data = f->topic.b};
    item.leader_epoch = partition_of(f->m, "t", 0)->leader_epoch;
    item.decision = retired;
    item.replicated = replicated;
    body.items = &(MetaRetireMarkers__Item *){&item};
    body.n_items = 1;
    c.body_case = META_COMMAND__BODY_RETIRE_MARKERS;
    c.retire_markers = &body;
    append(f, &c);
}

static bool join(struct application *a, const struct fixture *f, int k, int64_t work_max)
{
    return application_join(a, image_index(f->base) + 1 + (uint64_t)k, f->entries[k], work_max);
}

/* The run must end with the image that `m` has. */
static void end_run(struct application *a, const struct fixture *f)
{
    assert_true(application_run(a, TURN_WORK_MAX));
    assert_int_equal(a->entry_count, f->count);
    assert_int_equal(image_index(a->delta->after), f->m->index);
    assert_int_equal(snapshot_digest(a->delta->after), snapshot_digest(f->m->image));
    application_deinit(a);
}

static void a_run_gives_the_image_of_its_single_entries(void **state)
{
    struct fixture *f = *state;
    uint64_t base_digest = snapshot_digest(f->base);
    struct application a;

    for (uint64_t k = 1; k <= 10; k++) {
        transact(f);
        report(f, k / 2, k - 1);
    }
    application_init_run(&a, f->base, OBSERVER);
    for (int k = 0; k < f->count; k++)
        assert_true(join(&a, f, k, TURN_WORK_MAX));
    end_run(&a, f);
    assert_int_equal(snapshot_digest(f->base), base_digest);
}

static void a_run_takes_only_routine_commands_of_others_within_its_work(void **state)
{
    struct fixture *f = *state;
    MetaGroupChange change = META_GROUP_CHANGE__INIT;
    MetaCommand other = META_COMMAND__INIT;
    MetaNoOp no_op = META_NO_OP__INIT;
    struct application a, own;
    uint8_t damaged[256] = {0};

    transact(f);
    application_init_run(&own, f->base, 1);
    assert_false(join(&own, f, 0, TURN_WORK_MAX));
    application_deinit(&own);

    application_init_run(&a, f->base, OBSERVER);
    assert_true(join(&a, f, 0, TURN_WORK_MAX));
    assert_false(join(&a, f, 1, a.work + 10));
    memcpy(damaged, f->entries[1].ptr, (size_t)f->entries[1].len);
    assert_false(application_join(&a, a.index + 1, (struct bytes){damaged, sizeof damaged},
                                  TURN_WORK_MAX)); /* after a valid command */
    assert_true(join(&a, f, 1, TURN_WORK_MAX) && join(&a, f, 2, TURN_WORK_MAX));
    end_run(&a, f);

    change.group = (char[]){"x"};
    change.coordinator_epoch = shard_epoch(f);
    append_item(f, ITEM(CHANGE, change, &change));
    other.body_case = META_COMMAND__BODY_NO_OP;
    other.no_op = &no_op;
    append(f, &other);
    application_init_run(&a, f->base, OBSERVER);
    assert_false(join(&a, f, 3, TURN_WORK_MAX) || join(&a, f, 4, TURN_WORK_MAX));
    application_deinit(&a);
}

static void the_work_of_a_report_follows_the_markers_that_it_covers(void **state)
{
    struct fixture *f = *state;

    for (int k = 0; k < 1000; k++)
        transact(f);
    report(f, 0, 999);
    assert_true(f->last_work > 250);
    report(f, 0, 1000);
    assert_true(f->last_work < 20);
    report(f, 1000, 1000);
    assert_true(f->last_work > 250);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_run_gives_the_image_of_its_single_entries),
        TEST(a_run_takes_only_routine_commands_of_others_within_its_work),
        TEST(the_work_of_a_report_follows_the_markers_that_it_covers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
