/* The removal offset of a compacted partition: when the state machine raises and resets it. */
#include "tests/support/c/meta_fixture.h"

static const struct partition_image *now(const struct meta *m)
{
    return partition_of(m, "t", 0);
}

/* Topic "t" has one partition on nodes 1, 2 and 3. Node 1 leads. */
static int setup(void **state)
{
    struct meta *m = *state = meta_new(3);
    MetaCommand *create = create_topic("t", -1, -1);

    add_manual(create, 0, 3, 1, 2, 3);
    assert_int_equal(meta_do(m, create), ERR_NONE);
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

/* The leader's proposal, with the epochs of the current image. */
static MetaCommand *raise_to(const struct meta *m, int64_t offset)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_RAISE_REMOVAL_OFFSETS);
    MetaRaiseRemovalOffsets *body = xmalloc(sizeof *body);
    MetaRaiseRemovalOffsets__Item *item = xmalloc(sizeof *item);
    const struct partition_image *p = now(m);

    meta_raise_removal_offsets__init(body);
    meta_raise_removal_offsets__item__init(item);
    item->topic_id = binary(image_topic(m->image, STR_LIT("t"))->id.b, sizeof(struct uuid));
    item->leader_epoch = p->leader_epoch;
    item->partition_epoch = p->partition_epoch;
    item->removal_offset = offset;
    item->n_broker_epochs = (size_t)p->replica_count;
    item->broker_epochs = xcalloc(item->n_broker_epochs, sizeof *item->broker_epochs);
    for (int r = 0; r < p->replica_count; r++)
        item->broker_epochs[r] = image_broker(m->image, p->replicas[r])->epoch;
    body->node = p->leader;
    body->broker_epoch = image_broker(m->image, p->leader)->epoch;
    body->items = (MetaRaiseRemovalOffsets__Item **)xcalloc(1, sizeof(void *));
    body->items[0] = item;
    body->n_items = 1;
    c->raise_removal_offsets = body;
    return c;
}

static MetaRaiseRemovalOffsets__Item *item_of(MetaCommand *c)
{
    return c->raise_removal_offsets->items[0];
}

static void assert_ignored(struct meta *m, MetaCommand *c)
{
    int64_t before = now(m)->removal_offset;

    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(m->outcome->count, 0);
    assert_int_equal(now(m)->removal_offset, before);
}

static void it_only_rises_and_keeps_the_partition_epoch(void **state)
{
    struct meta *m = *state;
    int32_t partition_epoch = now(m)->partition_epoch;
    MetaCommand *c = raise_to(m, 100);

    assert_int_equal(command_level(c), COMPACTION_LEVEL);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(now(m)->removal_offset, 100);
    assert_int_equal(now(m)->partition_epoch, partition_epoch);
    assert_int_equal(m->topics_changed, 1);
    assert_ignored(m, raise_to(m, 99));
    assert_ignored(m, raise_to(m, -1));
}

static void a_stale_or_invalid_proposal_is_ignored(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    item_of(c = raise_to(m, 100))->leader_epoch--;
    assert_ignored(m, c);
    item_of(c = raise_to(m, 100))->partition_epoch--;
    assert_ignored(m, c);
    item_of(c = raise_to(m, 100))->n_broker_epochs--;
    assert_ignored(m, c);
    item_of(c = raise_to(m, 100))->partition = -1;
    assert_ignored(m, c);
    item_of(c = raise_to(m, 100))->topic_id.len = 3;
    assert_ignored(m, c);
    c = raise_to(m, 100);
    c->raise_removal_offsets->node = 2;
    c->raise_removal_offsets->broker_epoch = image_broker(m->image, 2)->epoch;
    assert_ignored(m, c);
}

/* Node 3 is outside the ISR, so its restart does not change the partition epoch (M71). */
static void a_report_from_before_a_restart_does_not_count(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);

    MetaCommand *c = raise_to(m, 100);

    assert_int_equal(meta_do(m, register_broker(3, 2)), ERR_NONE);
    assert_int_equal(item_of(c)->partition_epoch, now(m)->partition_epoch);
    assert_ignored(m, c);
}

/* The new leader may lack records that the other replicas had cleaned past. */
static void only_an_unclean_election_resets_it(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, raise_to(m, 100)), ERR_NONE);
    for (int node = 1; node <= 3; node++)
        assert_int_equal(meta_do(m, fence(m, node)), ERR_NONE);
    assert_int_equal(now(m)->removal_offset, 100);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "unclean.leader.election.enable",
                                           META_SET_CONFIGS__OP__SET, "true")),
                     ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(now(m)->leader_recovery, LEADER_RECOVERING);
    assert_int_equal(now(m)->removal_offset, 0);
}

static void a_snapshot_keeps_it(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, raise_to(m, 100)), ERR_NONE);
    meta_reload(m);
    assert_int_equal(now(m)->removal_offset, 100);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(it_only_rises_and_keeps_the_partition_epoch),
        TEST(a_stale_or_invalid_proposal_is_ignored),
        TEST(a_report_from_before_a_restart_does_not_count),
        TEST(only_an_unclean_election_resets_it),
        TEST(a_snapshot_keeps_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
