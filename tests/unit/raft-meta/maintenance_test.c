/* The state machine decides which nodes may be in maintenance (Q41), and keeps leaders off them
 * (Q42). */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/fsm/maintenance.h"

#define NODES 5

static void set_level(struct meta *m, int16_t level)
{
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(m->image);
    m->image = i;
}

static bool always(void *ctx, int32_t without)
{
    (void)ctx;
    (void)without;
    return true;
}

/* Five brokers, of which 1 to 3 vote. */
static int setup(void **state)
{
    struct meta *m = meta_new(NODES);

    m->controller.majority_is_left = always;
    assert_int_equal(meta_do(m, record_voters(3)), ERR_NONE);
    set_level(m, MAINTENANCE_LEVEL);
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static enum err begin(struct meta *m, const char *nodes)
{
    return meta_do(
        m, set_config(CONFIG_BROKER, "", MAINTENANCE_KEY, META_SET_CONFIGS__OP__APPEND, nodes));
}

static enum err end(struct meta *m, const char *nodes)
{
    return meta_do(
        m, set_config(CONFIG_BROKER, "", MAINTENANCE_KEY, META_SET_CONFIGS__OP__SUBTRACT, nodes));
}

#define assert_stored(m, text) assert_true(str_eq_lit(maintenance_nodes((m)->image), text))

static void create(struct meta *m, const char *name, const char *min_isr, int a, int b, int c)
{
    MetaCommand *command = create_topic(name, -1, -1);

    add_manual(command, 0, 3, a, b, c);
    add_config(command, "min.insync.replicas", min_isr);
    assert_int_equal(meta_do(m, command), ERR_NONE);
}

static enum err elect_preferred(struct meta *m)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ELECT_LEADERS);

    c->elect_leaders = xmalloc(sizeof *c->elect_leaders);
    meta_elect_leaders__init(c->elect_leaders);
    c->elect_leaders->all = true;
    return meta_do(m, c);
}

static enum err remove_voter(struct meta *m, int32_t node)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_REMOVE_VOTER);

    c->remove_voter = xmalloc(sizeof *c->remove_voter);
    meta_remove_voter__init(c->remove_voter);
    c->remove_voter->node = node;
    c->remove_voter->directory = binary_id((uint8_t)node, 1);
    return meta_do(m, c);
}

static enum err add_voter(struct meta *m, int32_t node)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ADD_VOTER);

    c->add_voter = xmalloc(sizeof *c->add_voter);
    meta_add_voter__init(c->add_voter);
    c->add_voter->node = node;
    c->add_voter->directory = binary_id((uint8_t)node, 1);
    c->add_voter->host = xstrdup("host");
    c->add_voter->port = 9093;
    return meta_do(m, c);
}

static void two_of_three_voters_are_refused(void **state)
{
    struct meta *m = *state;

    assert_int_equal(begin(m, "1,2"), ERR_INVALID_CONFIG);
    assert_int_equal(begin(m, "1"), ERR_NONE);
    meta_reload(m);
    assert_int_equal(begin(m, "2"), ERR_INVALID_CONFIG);
    assert_non_null(strstr(meta_message(m), "Only 1 of 3 voters"));
    assert_int_equal(begin(m, "4,1"), ERR_NONE);
    assert_int_equal(end(m, "1"), ERR_NONE);
    assert_int_equal(begin(m, "2"), ERR_NONE);
    assert_int_equal(begin(m, "3:force"), ERR_NONE);
    assert_stored(m, "2,3,4");
    assert_int_equal(end(m, "2,3,4"), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(begin(m, "1"), ERR_INVALID_CONFIG);
    assert_int_equal(begin(m, "3"), ERR_NONE);
}

static void a_partition_keeps_its_min_isr(void **state)
{
    struct meta *m = *state;

    create(m, "t", "2", 4, 5, 1);
    assert_int_equal(begin(m, "4"), ERR_NONE);
    assert_int_equal(begin(m, "5"), ERR_INVALID_CONFIG);
    assert_non_null(strstr(meta_message(m), "Partition t-0"));
    assert_int_equal(begin(m, "2"), ERR_NONE);
}

static void the_voters_do_not_come_to_depend_on_it(void **state)
{
    struct meta *m = *state;

    assert_int_equal(begin(m, "1,4"), ERR_NONE);
    assert_int_equal(remove_voter(m, 2), ERR_INVALID_REQUEST);
    assert_int_equal(add_voter(m, 4), ERR_INVALID_REQUEST);
    assert_int_equal(remove_voter(m, 1), ERR_NONE);
}

static void it_leads_only_as_the_last_candidate(void **state)
{
    struct meta *m = *state;

    create(m, "t", "1", 4, 5, 1);
    assert_int_equal(begin(m, "4"), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 5);
    assert_null(controller_balance(m->image));
    assert_int_equal(elect_preferred(m), ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    assert_int_equal(meta_do(m, fence(m, 5)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 1);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 4);

    assert_int_equal(meta_do(m, unfence(m, 5)), ERR_NONE);
    assert_int_equal(meta_do(m, partition_change(m, 4, -1, 2, 4, 5)), ERR_NONE);
    (void)meta_do(m, controller_balance(m->image));
    assert_int_equal(partition_of(m, "t", 0)->leader, 5);
    assert_int_equal(end(m, "4"), ERR_NONE);
    assert_int_equal(meta_do(m, controller_balance(m->image)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 4);
}

static void new_partitions_avoid_it(void **state)
{
    struct meta *m = *state;

    assert_int_equal(begin(m, "4"), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("narrow", 20, 4)), ERR_NONE);
    assert_int_equal(image_replica_count_of(m->image, 4), 0);
    assert_int_equal(meta_do(m, create_topic("wide", 20, NODES)), ERR_NONE);
    for (int32_t p = 0; p < 20; p++)
        assert_int_not_equal(partition_of(m, "wide", p)->replicas[0], 4);
    create(m, "manual", "1", 4, 5, 1);
    assert_int_equal(partition_of(m, "manual", 0)->leader, 5);
    assert_int_equal(begin(m, "1:force,2:force,3:force,5:force"), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("last", 1, 1)), ERR_NONE);
}

static void it_lasts_until_it_is_ended_or_the_node_is_removed(void **state)
{
    struct meta *m = *state;
    MetaCommand *replace =
        set_config(CONFIG_BROKER, "", "log.retention.ms", META_SET_CONFIGS__OP__SET, "1");
    MetaCommand *unregister = command_new(META_COMMAND__BODY_UNREGISTER_BROKER);

    assert_int_equal(begin(m, "5, 4"), ERR_NONE);
    replace->set_configs->resources[0]->replace_all = true;
    assert_int_equal(meta_do(m, replace), ERR_NONE);
    assert_stored(m, "4,5");
    unregister->unregister_broker = xmalloc(sizeof *unregister->unregister_broker);
    meta_unregister_broker__init(unregister->unregister_broker);
    unregister->unregister_broker->node = 4;
    assert_int_equal(meta_do(m, unregister), ERR_NONE);
    assert_stored(m, "5");
}

static void only_registered_nodes_are_taken(void **state)
{
    static const char *const wrong[] = {"9", "-1", "one", ":force", "4:forc", "4,9", "99999999999"};

    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        assert_int_equal(begin(*state, wrong[i]), ERR_INVALID_CONFIG);
    assert_stored((struct meta *)*state, "");
}

/* An older node would store the key and ignore it, so the command needs the level. */
static void below_its_level_the_key_decides_nothing(void **state)
{
    struct meta *m = *state;
    MetaCommand *c =
        set_config(CONFIG_BROKER, "", MAINTENANCE_KEY, META_SET_CONFIGS__OP__SET, "1,2");

    set_level(m, MAINTENANCE_LEVEL - 1);
    create(m, "t", "2", 1, 2, 3);
    assert_int_equal(command_level(c), MAINTENANCE_LEVEL);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 1);
}

/* Whatever operators ask for, in any order, all nodes in maintenance can stop together. */
static void random_requests_keep_the_invariants(void **state)
{
    struct meta *m = *state;
    uint32_t dice = 1;
    int refused = 0;

    create(m, "a", "2", 1, 4, 5);
    create(m, "b", "1", 4, 5, 2);
    for (int step = 0; step < 2000; step++) {
        char node[4];

        dice = dice * 1103515245u + 12345u;
        (void)snprintf(node, sizeof node, "%u", 1 + (dice >> 16) % NODES);
        refused += ((dice >> 28) % 2 == 0 ? begin : end)(m, node) != ERR_NONE;
        if ((dice >> 24) % 4 == 0)
            (void)elect_preferred(m);

        struct str nodes = maintenance_nodes(m->image);
        int away[NODES + 1];

        for (int32_t n = 1; n <= NODES; n++)
            away[n] = maintenance_has(nodes, n);
        assert_true(away[1] + away[2] + away[3] <= 1);
        assert_true(away[1] + away[4] + away[5] <= 1);
        assert_false(away[partition_of(m, "a", 0)->leader] ||
                     away[partition_of(m, "b", 0)->leader]);
    }
    assert_in_range(refused, 1, 1000);
}

int main(void)
{
#define t(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        t(two_of_three_voters_are_refused),
        t(a_partition_keeps_its_min_isr),
        t(the_voters_do_not_come_to_depend_on_it),
        t(it_leads_only_as_the_last_candidate),
        t(new_partitions_avoid_it),
        t(it_lasts_until_it_is_ended_or_the_node_is_removed),
        t(only_registered_nodes_are_taken),
        t(below_its_level_the_key_decides_nothing),
        t(random_requests_keep_the_invariants),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
