/* When a node counts as caught up, so that a rolling restart may go on. */
#include "tests/support/c/meta_fixture.h"

#include "broker/context/in_sync.h"

/* `disk` 1 is the directory that record_voters() gives the node. NULL expects it to be in sync. */
static void expect(const struct meta *m, int32_t node, uint8_t disk, const char *reason)
{
    const struct uuid directory = {{(uint8_t)node, disk, 1}};
    struct errmsg why = {""};

    assert_int_equal(in_sync_by_image(m->image, node, &directory, &why), reason == NULL);
    assert_string_equal(why.text, reason != NULL ? reason : "");
}

static struct meta *three_nodes_with_replicas_on_1_and_2(void)
{
    struct meta *m = meta_new(3);
    MetaCommand *c = create_topic("t", -1, -1);

    add_manual(c, 0, 2, 1, 2);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    return m;
}

static void a_node_waits_until_it_is_back_in_the_isr(void **state)
{
    struct meta *m = three_nodes_with_replicas_on_1_and_2();

    (void)state;
    expect(m, 2, 1, NULL);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    expect(m, 2, 1, "node 2 is fenced or stopping");
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    expect(m, 2, 1, "node 2 is outside the ISR of 1 partition(s)");
    expect(m, 1, 1, NULL);
    expect(m, 3, 1, NULL);
    expect(m, 4, 1, "node 4 is fenced or stopping");
    assert_int_equal(meta_do(m, partition_change(m, 1, image_broker(m->image, 2)->epoch, 2, 1, 2)),
                     ERR_NONE);
    expect(m, 2, 1, NULL);
    meta_free(m);
}

static void a_partition_without_a_leader_does_not_count(void **state)
{
    struct meta *m = three_nodes_with_replicas_on_1_and_2();

    (void)state;
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "1")),
                     ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, -1);
    expect(m, 2, 1, NULL);
    meta_free(m);
}

static void a_voter_with_a_new_disk_waits_for_its_vote(void **state)
{
    struct meta *m = meta_new(3);

    (void)state;
    assert_int_equal(meta_do(m, record_voters(2)), ERR_NONE);
    expect(m, 2, 1, NULL);
    expect(m, 2, 9, "node 2 is a voter, but cannot vote yet");
    expect(m, 3, 9, NULL);
    meta_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_waits_until_it_is_back_in_the_isr),
        cmocka_unit_test(a_partition_without_a_leader_does_not_count),
        cmocka_unit_test(a_voter_with_a_new_disk_waits_for_its_vote),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
