/* A dedicated controller is a registered node that gets no replicas and coordinates no groups. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/quorum/packing.h"

static void add_feature(MetaCommand *c, int32_t max)
{
    MetaRegisterBroker *r = c->register_broker;
    MetaFeatureRange *f = xmalloc(sizeof *f);

    meta_feature_range__init(f);
    f->name = xstrdup("fluxmq.version");
    f->min = 1;
    f->max = max;
    r->features = xcalloc(1, sizeof(MetaFeatureRange *));
    r->features[r->n_features++] = f;
}

static MetaCommand *registration(int32_t node, uint8_t life, bool controller_only, int32_t level)
{
    MetaCommand *c = register_broker(node, life);

    c->register_broker->controller_only = controller_only;
    add_feature(c, level);
    return c;
}

static MetaCommand *raise_level(int32_t level)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_UPDATE_FEATURES);
    MetaUpdateFeatures *b = xmalloc(sizeof *b);
    MetaUpdateFeatures__Update *u = xmalloc(sizeof *u);

    meta_update_features__init(b);
    meta_update_features__update__init(u);
    u->name = xstrdup("fluxmq.version");
    u->level = u->supported_max = level;
    u->supported_min = u->upgrade_type = 1;
    b->updates = xcalloc(1, sizeof(MetaUpdateFeatures__Update *));
    b->updates[b->n_updates++] = u;
    c->update_features = b;
    return c;
}

/* Nodes 1 to 3 are dedicated controllers whose software knows level 7. Nodes 4 and 5 are brokers
 * whose software knows level 8. */
static int setup(void **state)
{
    struct meta *m = meta_new(0);

    m->controller.voter_count = 3;
    assert_int_equal(meta_do(m, raise_level(7)), ERR_NONE);
    for (int32_t n = 1; n <= 5; n++) {
        assert_int_equal(meta_do(m, registration(n, 1, n <= 3, n <= 3 ? 7 : 8)), ERR_NONE);
        assert_int_equal(meta_do(m, unfence(m, n)), ERR_NONE);
    }
    meta_reload(m); /* a snapshot keeps the roles */
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static int shards_of(const struct meta *m, int32_t node)
{
    int count = 0;

    for (int i = 0; i < GROUP_SHARDS; i++)
        count += image_groups(m->image)->shards[i].node == node;
    return count;
}

static void replicas_go_to_brokers_only(void **state)
{
    struct meta *m = *state;
    MetaCommand *manual = create_topic("manual", -1, -1);

    assert_int_equal(meta_do(m, create_topic("t", 12, -1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_partitions("t", 20)), ERR_NONE);
    for (int32_t n = 1; n <= 5; n++)
        assert_int_equal(image_replica_count_of(m->image, n), n <= 3 ? 0 : 20);
    assert_int_equal(meta_do(m, create_topic("wide", 1, 3)), ERR_INVALID_REPLICATION_FACTOR);
    assert_non_null(strstr(meta_message(m), "only 2 broker(s)"));
    add_manual(manual, 0, 2, 4, 1);
    assert_int_equal(meta_do(m, manual), ERR_INVALID_REPLICA_ASSIGNMENT);
}

static void groups_go_to_brokers_only(void **state)
{
    struct meta *m = *state;

    assert_int_equal(shards_of(m, 4) + shards_of(m, 5), GROUP_SHARDS);
    assert_int_equal(meta_do(m, fence(m, 4)), ERR_NONE);
    assert_int_equal(shards_of(m, 5), GROUP_SHARDS);
    assert_int_equal(meta_do(m, fence(m, 5)), ERR_NONE);
    assert_int_equal(shards_of(m, -1), GROUP_SHARDS);
}

static void a_broker_with_replicas_keeps_its_role(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, create_topic("t", 2, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, registration(4, 2, true, 8)), ERR_INVALID_REGISTRATION);
    assert_true(image_may_hold_replicas(m->image, 4));
    assert_int_equal(partition_of(m, "t", 0)->isr_count, 2);

    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    assert_int_equal(meta_do(m, registration(4, 2, true, 8)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 4)), ERR_NONE);
    assert_int_equal(shards_of(m, 4), 0);
}

static void a_controller_may_become_a_broker(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, registration(1, 2, false, 7)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("t", 1, -1)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->isr_count, 3);
    assert_true(shards_of(m, 1) > 0);
}

static void an_older_controller_holds_the_level_back(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, raise_level(8)), ERR_INVALID_UPDATE_VERSION);
    assert_non_null(strstr(meta_message(m), "Controller 1 only supports versions 1-7"));
    for (int32_t n = 1; n <= 3; n++)
        assert_int_equal(meta_do(m, registration(n, 2, true, 8)), ERR_NONE);
    assert_int_equal(meta_do(m, raise_level(8)), ERR_NONE);
}

/* Software of level 6 would take the registration for a broker's and give it groups. */
static void no_controller_registers_below_level_7(void **state)
{
    struct meta *m = meta_new(0);
    MetaCommand *c = registration(1, 1, true, 7);
    MetaOutcome *refusal;

    assert_null(command_refusal(((struct meta *)*state)->image, c));
    assert_int_equal(meta_do(m, raise_level(6)), ERR_NONE);
    refusal = command_refusal(m->image, c);
    assert_non_null(refusal);
    assert_int_equal(refusal->error, ERR_UNSUPPORTED_VERSION);
    meta_outcome__free_unpacked(refusal, NULL);
    meta_command__free_unpacked(c, NULL);
    meta_free(m);
}

int main(void)
{
#define t(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        t(replicas_go_to_brokers_only),
        t(groups_go_to_brokers_only),
        t(a_broker_with_replicas_keeps_its_role),
        t(a_controller_may_become_a_broker),
        t(an_older_controller_holds_the_level_back),
        t(no_controller_registers_below_level_7),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
