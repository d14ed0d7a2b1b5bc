/* An election prefers the records (Q43). The topic "t" has its replicas on the nodes 1 to 3. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/fsm/stale_position.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/unclean_hold.h"

#define WAIT_NS 30
#define UNCLEAN "unclean.leader.election.enable"

#define assert_done(m, command) assert_int_equal(meta_do(m, command), ERR_NONE)

/* Where unclean elections are allowed. */
enum unclean { NOWHERE, IN_TOPIC, IN_CLUSTER, IN_FILE, UNCLEAN_KINDS };

struct scene {
    struct meta *m;
    enum unclean unclean;
    struct election_waits waits;
    uint64_t now_ns;
};

static void create(struct meta *m, const char *name)
{
    MetaCommand *c = create_topic(name, -1, -1);

    add_manual(c, 0, 3, 1, 2, 3);
    assert_done(m, c);
}

static struct scene begin(int level, enum unclean unclean)
{
    struct meta *m = meta_new(3);
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), (int16_t)level);
    image_unref(m->image);
    m->image = i;
    assert_done(m, record_voters(3));
    create(m, "t");
    if (unclean == IN_TOPIC)
        assert_done(m, set_config(CONFIG_TOPIC, "t", UNCLEAN, META_SET_CONFIGS__OP__SET, "true"));
    if (unclean == IN_CLUSTER)
        assert_done(m, set_config(CONFIG_BROKER, "", UNCLEAN, META_SET_CONFIGS__OP__SET, "true"));
    return (struct scene){.m = m, .unclean = unclean, .waits = {.wait_ns = WAIT_NS}};
}

static void end(struct scene *s)
{
    election_waits_clear(&s->waits);
    meta_free(s->m);
}

/* Applies a command that lies on the stack. */
static void apply(struct scene *s, const MetaCommand *c)
{
    uint8_t packed[128];

    assert_done(s->m, meta_command__unpack(NULL, meta_command__pack(c, packed), packed));
}

static int32_t leader(const struct scene *s)
{
    return partition_of(s->m, "t", 0)->leader;
}

/* Time passes, and the controller looks at the partitions. Returns the leader. */
static int32_t look(struct scene *s, uint64_t passed_ns)
{
    s->now_ns += passed_ns;
    election_waits_update(&s->waits, s->m->image, s->now_ns);

    MetaCommand *c = controller_recover(s->m->image, &s->waits);
    bool has_hold;

    if (c == NULL)
        c = controller_elect_unclean(s->m->image, s->unclean == IN_FILE, &s->waits);
    if (c == NULL)
        c = unclean_hold_release(s->m->image, &has_hold);
    if (c != NULL) {
        assert_true(command_level(c) <= image_feature(s->m->image, "fluxmq.version"));
        assert_done(s->m, c);
    }
    return leader(s);
}

static void register_again(struct scene *s, int32_t node, bool is_intact)
{
    MetaCommand *c = register_broker(node, 2);
    MetaRegisterBroker *r = c->register_broker;

    vouch_for(r, 1, is_intact);
    r->features = xcalloc(1, sizeof(void *));
    r->features[r->n_features++] = xmalloc(sizeof **r->features);
    meta_feature_range__init(r->features[0]);
    r->features[0]->name = xstrdup("fluxmq.version");
    r->features[0]->max = LOG_LOSS_LEVEL;
    assert_done(s->m, c);
}

/* The controller looks after each step, and must not elect a leader in between. */
static void start(struct scene *s, int32_t node, bool is_intact)
{
    register_again(s, node, is_intact);
    assert_int_equal(look(s, 0), -1);
    assert_done(s->m, unfence(s->m, node));
    assert_int_equal(look(s, 0), -1);
}

static void report(struct scene *s, int32_t node, int64_t end_offset)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaReplicaEnds ends = META_REPLICA_ENDS__INIT;
    MetaReplicaEnds__Item item = META_REPLICA_ENDS__ITEM__INIT, *items[] = {&item};
    struct uuid id = image_topic(s->m->image, STR_LIT("t"))->id;

    item.topic_id = (ProtobufCBinaryData){sizeof id.b, id.b};
    item.last_epoch = end_offset > 0 ? 0 : -1;
    item.end_offset = end_offset;
    ends.node = node;
    ends.broker_epoch = image_broker(s->m->image, node)->epoch;
    ends.n_items = 1;
    ends.items = items;
    c.body_case = META_COMMAND__BODY_REPLICA_ENDS;
    c.replica_ends = &ends;
    apply(s, &c);
}

static int32_t come_back(struct scene *s, int32_t node, int64_t end_offset)
{
    start(s, node, true);
    report(s, node, end_offset);
    return look(s, 0);
}

static void kill_node(struct scene *s, int32_t node)
{
    MetaCommand *c = fence(s->m, node);

    proto_set_str(&c->fence_broker->cause, STR_LIT(FENCE_CAUSE_GONE));
    assert_done(s->m, c);
}

static void stop_cleanly(struct scene *s, int32_t node)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaControlledShutdown body = META_CONTROLLED_SHUTDOWN__INIT;

    body.node = node;
    body.broker_epoch = image_broker(s->m->image, node)->epoch;
    c.body_case = META_COMMAND__BODY_CONTROLLED_SHUTDOWN;
    c.controlled_shutdown = &body;
    apply(s, &c);
    kill_node(s, node);
}

static void elect_by_operator(struct scene *s)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaElectLeaders body = META_ELECT_LEADERS__INIT;

    body.election_type = 1;
    body.all = true;
    c.body_case = META_COMMAND__BODY_ELECT_LEADERS;
    c.elect_leaders = &body;
    apply(s, &c);
}

/* ---- after a recovery on node 1 ---- */

static void recover(struct scene *s, bool other_voters_are_lost)
{
    struct recovery_options o = {
        .node_id = 1, .directory_id = {{7}}, .other_voters_are_lost = other_voters_are_lost};
    struct errmsg why = {""};
    struct recovery r;

    assert_int_equal(recovery_make(s->m->image, &o, &r, &why), ERR_NONE);
    image_unref(s->m->image);
    s->m->image = r.image;
    s->m->index = image_index(r.image);
    meta_reload(s->m);
}

static void after_a_restore_the_longest_log_leads(void **state)
{
    (void)state;
    for (int level = LINKS_LEVEL; level <= COMPARED_LOGS_LEVEL; level++) {
        for (enum unclean u = NOWHERE; u < UNCLEAN_KINDS; u++) {
            struct scene s = begin(level, u);

            recover(&s, false);
            /* The wait has not begun while no replica is live. */
            assert_int_equal(look(&s, 0), -1);
            assert_int_equal(look(&s, WAIT_NS), -1);
            assert_int_equal(come_back(&s, 1, 0), -1);
            assert_int_equal(come_back(&s, 2, 10), -1);
            assert_int_equal(look(&s, WAIT_NS - 1), -1);
            assert_int_equal(come_back(&s, 3, 60), 3);
            end(&s);
        }
    }
}

static void an_unclean_topic_waits_only_for_a_bounded_time(void **state)
{
    (void)state;
    for (int level = LINKS_LEVEL; level <= COMPARED_LOGS_LEVEL; level++) {
        for (enum unclean u = IN_TOPIC; u < UNCLEAN_KINDS; u++) {
            struct scene s = begin(level, u);

            recover(&s, false);
            assert_int_equal(come_back(&s, 1, 0), -1);
            assert_int_equal(look(&s, WAIT_NS), 1);
            assert_int_equal(look(&s, 0), 1);
            if (u == IN_TOPIC)
                assert_string_equal(config_of(s.m, CONFIG_TOPIC, "t", UNCLEAN, (char[8]){0}, 8),
                                    "true");
            if (u == IN_CLUSTER)
                assert_string_equal(config_of(s.m, CONFIG_BROKER, "", UNCLEAN, (char[8]){0}, 8),
                                    "true");
            end(&s);
        }
    }
}

static void an_operator_does_not_wait(void **state)
{
    (void)state;
    for (enum unclean u = NOWHERE; u < UNCLEAN_KINDS; u++) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, u);

        recover(&s, false);
        assert_int_equal(come_back(&s, 1, 0), -1);
        elect_by_operator(&s);
        assert_int_equal(leader(&s), 1);
        end(&s);
    }
}

static void the_end_of_a_hold_keeps_a_newer_value(void **state)
{
    struct scene s = begin(LINKS_LEVEL, IN_TOPIC);
    bool has_hold;

    (void)state;
    recover(&s, false);
    assert_int_equal(come_back(&s, 1, 0), -1);
    elect_by_operator(&s);

    MetaCommand *late = unclean_hold_release(s.m->image, &has_hold);

    assert_non_null(late);
    assert_done(s.m, set_config(CONFIG_TOPIC, "t", UNCLEAN, META_SET_CONFIGS__OP__SET, "false"));
    assert_done(s.m, late);
    assert_string_equal(config_of(s.m, CONFIG_TOPIC, "t", UNCLEAN, (char[8]){0}, 8), "false");
    end(&s);
}

static void the_strategy_none_waits_for_lost_voters_too(void **state)
{
    (void)state;
    for (enum unclean u = NOWHERE; u < UNCLEAN_KINDS; u++) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, u);

        s.waits.is_manual = true;
        recover(&s, true);
        assert_int_equal(come_back(&s, 1, 10), -1);
        assert_int_equal(look(&s, WAIT_NS), -1);
        assert_int_equal(come_back(&s, 2, 60), -1);
        assert_int_equal(come_back(&s, 3, 20), u == NOWHERE ? -1 : 2);
        end(&s);
    }
}

/* It is empty, or it knows that it had left the ISR. */
static void a_survivor_that_lacks_records_waits_for_lost_voters(void **state)
{
    (void)state;
    for (int64_t end_offset = 0; end_offset <= 10; end_offset += 10) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, NOWHERE);

        if (end_offset > 0)
            stop_cleanly(&s, 1);
        recover(&s, true);
        recover(&s, true);
        assert_int_equal(come_back(&s, 1, end_offset), -1);
        assert_int_equal(look(&s, WAIT_NS), 1);
        end(&s);
    }
}

static void start_with_epoch(struct scene *s, int32_t node, int32_t epoch)
{
    register_again(s, node, true);

    MetaCommand *c = unfence(s->m, node);
    MetaUnfenceBroker__Epoch *e = xmalloc(sizeof *e);

    meta_unfence_broker__epoch__init(e);
    e->topic_id = binary(image_topic(s->m->image, STR_LIT("t"))->id.b, sizeof(struct uuid));
    e->leader_epoch = epoch;
    c->unfence_broker->epochs = xcalloc(1, sizeof(void *));
    c->unfence_broker->epochs[c->unfence_broker->n_epochs++] = e;
    assert_done(s->m, c);
}

static void epochs_jump_over_a_log_of_another_recovery(void **state)
{
    struct scene s = begin(RESERVED_IDS_LEVEL, IN_TOPIC);

    (void)state;
    recover(&s, false);
    start_with_epoch(&s, 1, 5 * RECOVERY_EPOCH_JUMP - 7);
    report(&s, 1, 10);
    assert_int_equal(look(&s, 0), -1);
    assert_int_equal(partition_of(s.m, "t", 0)->leader_epoch, 6 * RECOVERY_EPOCH_JUMP);
    assert_int_equal(look(&s, WAIT_NS), 1);
    start_with_epoch(&s, 2, 8 * RECOVERY_EPOCH_JUMP);
    assert_int_equal(leader(&s), 1);
    assert_int_equal(partition_of(s.m, "t", 0)->recovering_epoch, 9 * RECOVERY_EPOCH_JUMP + 1);
    end(&s);
}

static void a_partition_that_is_added_again_has_new_epochs(void **state)
{
    (void)state;
    for (int level = LINKS_LEVEL; level <= RESERVED_IDS_LEVEL; level++) {
        struct scene s = begin(level, NOWHERE);

        recover(&s, false);
        start(&s, 1, true);
        assert_done(s.m, create_partitions("t", 2));

        const struct partition_image *p = partition_of(s.m, "t", 1);

        assert_int_equal(p->leader_epoch, level == LINKS_LEVEL ? 0 : RECOVERY_EPOCH_JUMP);
        assert_int_equal(p->recovering_epoch, p->leader_epoch);
        end(&s);
    }
}

static int64_t stored_offset(const struct scene *s, int64_t offset, int32_t leader_epoch)
{
    struct committed_offset o = {.offset = offset, .leader_epoch = leader_epoch};

    stale_position_place_commit(s->m->image, partition_of(s->m, "t", 1), &(struct committer){0},
                                &o);
    return o.offset;
}

static void a_partition_that_is_added_again_takes_no_old_position(void **state)
{
    (void)state;
    for (int level = LOG_LOSS_LEVEL - 1; level <= LOG_LOSS_LEVEL; level++) {
        struct scene s = begin(level, NOWHERE);

        recover(&s, false);
        start(&s, 1, true);
        assert_done(s.m, create_partitions("t", 2));
        meta_reload(s.m);
        assert_int_equal(stored_offset(&s, 26, 0), level == LOG_LOSS_LEVEL ? 0 : 26);
        assert_int_equal(stored_offset(&s, 26, RECOVERY_EPOCH_JUMP), 26);
        end(&s);
    }
}

/* ---- after a power failure ---- */

static void lose_power_of_1_and_2(struct scene *s)
{
    kill_node(s, 1);
    kill_node(s, 2);
    start(s, 1, false);
    start(s, 2, false);
    report(s, 1, 10);
    report(s, 2, 20);
}

static void a_replica_that_stopped_cleanly_is_awaited(void **state)
{
    (void)state;
    for (enum unclean u = NOWHERE; u < UNCLEAN_KINDS; u++) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, u);

        stop_cleanly(&s, 3);
        lose_power_of_1_and_2(&s);
        assert_int_equal(look(&s, WAIT_NS - 1), -1);
        assert_int_equal(come_back(&s, 3, 60), 3);
        end(&s);
    }
}

static void all_replicas_that_stopped_cleanly_are_awaited(void **state)
{
    (void)state;
    for (enum unclean u = NOWHERE; u < UNCLEAN_KINDS; u++) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, u);

        assert_done(s.m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                    META_SET_CONFIGS__OP__SET, "1"));
        stop_cleanly(&s, 2);
        stop_cleanly(&s, 3);
        start(&s, 1, false);
        report(&s, 1, 10);
        assert_int_equal(come_back(&s, 2, 30), -1);
        assert_int_equal(come_back(&s, 3, 60), 3);
        end(&s);
    }
}

static void only_a_strict_topic_waits_for_a_replica_that_was_killed(void **state)
{
    (void)state;
    for (enum unclean u = NOWHERE; u < UNCLEAN_KINDS; u++) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, u);

        kill_node(&s, 3);
        lose_power_of_1_and_2(&s);
        assert_int_equal(look(&s, 0), u == NOWHERE ? -1 : 2);
        assert_int_equal(look(&s, WAIT_NS), 2);
        end(&s);
    }
}

static void a_replaced_disk_waits_for_replicas_that_were_killed(void **state)
{
    (void)state;
    for (enum unclean u = IN_TOPIC; u < UNCLEAN_KINDS; u++) {
        struct scene s = begin(COMPARED_LOGS_LEVEL, u);

        for (int32_t node = 3; node >= 1; node--)
            kill_node(&s, node);
        start(&s, 1, false);
        report(&s, 1, 0);
        assert_int_equal(look(&s, WAIT_NS - 1), -1);
        assert_int_equal(come_back(&s, 2, 60), 2);
        end(&s);
    }
}

static void a_new_controller_waits_again_and_no_longer(void **state)
{
    struct scene s = begin(COMPARED_LOGS_LEVEL, IN_TOPIC);

    (void)state;
    s.waits.is_manual = true; /* outside a recovery, this does not stop an unclean election */
    stop_cleanly(&s, 3);
    lose_power_of_1_and_2(&s);
    assert_int_equal(look(&s, WAIT_NS - 1), -1);
    meta_reload(s.m);
    election_waits_clear(&s.waits);
    assert_int_equal(look(&s, 1), -1);
    assert_int_equal(look(&s, WAIT_NS - 1), -1);
    assert_int_equal(look(&s, 1), 2);
    end(&s);
}

/* Below the level, this also holds for a replica that has lost records. */
static void an_unclean_failover_to_an_intact_replica_does_not_wait(void **state)
{
    (void)state;
    for (int level = LINKS_LEVEL; level <= COMPARED_LOGS_LEVEL; level++) {
        struct scene s = begin(level, IN_TOPIC);
        int32_t node = level == LINKS_LEVEL ? 2 : 3;

        for (int32_t n = 3; n >= 1; n--)
            stop_cleanly(&s, n);
        register_again(&s, node, node == 3);
        assert_done(s.m, unfence(s.m, node));
        assert_int_equal(leader(&s), node);
        end(&s);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(after_a_restore_the_longest_log_leads),
        cmocka_unit_test(an_unclean_topic_waits_only_for_a_bounded_time),
        cmocka_unit_test(an_operator_does_not_wait),
        cmocka_unit_test(the_end_of_a_hold_keeps_a_newer_value),
        cmocka_unit_test(the_strategy_none_waits_for_lost_voters_too),
        cmocka_unit_test(a_survivor_that_lacks_records_waits_for_lost_voters),
        cmocka_unit_test(epochs_jump_over_a_log_of_another_recovery),
        cmocka_unit_test(a_partition_that_is_added_again_has_new_epochs),
        cmocka_unit_test(a_partition_that_is_added_again_takes_no_old_position),
        cmocka_unit_test(a_replica_that_stopped_cleanly_is_awaited),
        cmocka_unit_test(all_replicas_that_stopped_cleanly_are_awaited),
        cmocka_unit_test(only_a_strict_topic_waits_for_a_replica_that_was_killed),
        cmocka_unit_test(a_replaced_disk_waits_for_replicas_that_were_killed),
        cmocka_unit_test(a_new_controller_waits_again_and_no_longer),
        cmocka_unit_test(an_unclean_failover_to_an_intact_replica_does_not_wait),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
