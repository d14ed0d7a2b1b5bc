/* What a node counts in its image of the cluster. */
#include "tests/support/c/meta_fixture.h"

#include "broker/cluster/cluster_metrics.h"

static void the_cluster_is_counted(void **state)
{
    struct meta *m = meta_new(3);
    MetaCommand *c = create_topic("a", -1, -1);
    struct cluster_counts n;

    (void)state;
    add_manual(c, 0, 2, 1, 2);
    add_manual(c, 1, 2, 2, 3);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    c = create_topic("b", -1, -1);
    add_manual(c, 0, 1, 3);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    cluster_count(m->image, 1, &n);
    assert_int_equal(n.topics, 2);
    assert_int_equal(n.partitions, 3);
    assert_int_equal(n.offline + n.imbalanced + n.at_min_isr + n.fenced_brokers, 1);
    assert_int_equal(n.at_min_isr, 1); /* a-0: two of two */
    assert_int_equal(n.active_brokers, 3);

    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    cluster_count(m->image, 2, &n);
    assert_int_equal(n.offline, 1);
    assert_int_equal(n.imbalanced, 1); /* the same one */
    assert_int_equal(n.at_min_isr, 0); /* a-1 is below */
    assert_int_equal(n.active_brokers, 2);
    assert_int_equal(n.fenced_brokers, 1);
    assert_int_equal(n.index, image_index(m->image));
    meta_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_cluster_is_counted)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
