/* Cluster links in the state machine: the fence, the states of mirrors, copied offsets, the
 * snapshot and the recovery. Each test starts with the mirrors "a" of two partitions and "b" of
 * one. */
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/image_usage.h"
#include "tests/support/c/link_commands.h"

#define SET META_SET_CONFIGS__OP__SET

#define assert_done(m, command)         assert_int_equal(meta_do(m, command), ERR_NONE)
#define assert_refused(m, command, err) assert_int_equal(meta_do(m, command), err)
#define assert_state(m, topic, name)    assert_int_equal(mirror_of(m, topic)->state, MIRROR_##name)

static int setup(void **state)
{
    struct meta *m = *state = link_meta_new();

    assert_done(m, create_mirror(m, "a", 2));
    assert_done(m, create_mirror(m, "b", 1));
    return 0;
}

/* Whatever state a test has left must survive a snapshot. */
static int teardown(void **state)
{
    struct meta *m = *state;
    size_t size = 0, size_again = 0;
    int64_t usage = usage_total(image_usage(m->image));
    uint8_t *before = flat(m->image, &size);

    meta_reload(m);

    uint8_t *again = flat(m->image, &size_again);

    assert_int_equal(size_again, size);
    assert_memory_equal(again, before, size);
    assert_int_equal(usage_total(image_usage(m->image)), usage);
    free(before);
    free(again);
    meta_free(m);
    return 0;
}

static MetaCommand *promotion_step(const struct meta *m, MetaMoveMirrors__Step step)
{
    MetaCommand *c = move_mirrors(step, NULL);

    c->move_mirrors->promotion = mirror_of(m, "b")->promotion;
    return by_link(m, c);
}

/* CONFIRM with the source's end of "b" alone. */
static MetaCommand *confirm(const struct meta *m, int64_t end)
{
    MetaCommand *c = promotion_step(m, STEP(CONFIRM));
    MetaMoveMirrors__Cuts *cuts = xmalloc(sizeof *cuts);

    meta_move_mirrors__cuts__init(cuts);
    cuts->topic_id = binary(id_of(m, "b"), sizeof(struct uuid));
    cuts->n_offsets = c->move_mirrors->n_cuts = 1;
    cuts->offsets = xmalloc(sizeof end);
    cuts->offsets[0] = end;
    c->move_mirrors->cuts = xmalloc(sizeof *c->move_mirrors->cuts);
    c->move_mirrors->cuts[0] = cuts;
    return c;
}

static void fail_over_b(struct meta *m, int64_t cut)
{
    assert_done(m, move_mirrors(STEP(FAILOVER), "b"));
    assert_done(m, mirror_report(m, "b", 0, REPORT(CUT), cut));
    assert_done(m, mirror_report(m, "b", 0, REPORT(ABORTED), 0));
    assert_state(m, "b", PROMOTED);
}

static struct committed_offset offset_of(const struct meta *m, const char *group, const char *topic)
{
    const struct group_image *g = group_table_find(image_groups(m->image), str_from(group));
    struct committed_offset o = {.offset = -1};

    if (g != NULL)
        (void)group_image_offset(g, &(struct topic_partition){*id_of(m, topic), 0}, &o);
    return o;
}

static void commit_locally(struct meta *m, const char *group, const char *topic, int64_t offset)
{
    struct image *i = image_edit(m->image);
    struct group_table *t = image_edit_groups(i);

    group_table_put_offset(
        t, group_table_make(t, str_from(group)), &(struct topic_partition){*id_of(m, topic), 0},
        &(struct committed_offset){.offset = offset, .leader_epoch = 3, .metadata = STR_EMPTY});
    image_unref(m->image);
    m->image = i;
}

static void links_are_checked_and_bounded(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = put_link("second", 0);

    assert_int_equal(command_level(c), LINKS_LEVEL);
    c->put_link->settings->source_config = xstrdup("both");
    assert_refused(m, c, ERR_INVALID_CONFIG);
    c = put_link("second", 0);
    c->put_link->settings->source[0] = '\0';
    c->put_link->settings->source_config = xstrdup("../passwd");
    assert_refused(m, c, ERR_INVALID_CONFIG);
    assert_refused(m, put_link("a/b", 0), ERR_INVALID_REQUEST);
    assert_refused(m, put_link(LINK_NAME, 0), ERR_DUPLICATE_RESOURCE);
    assert_refused(m, put_link("missing", 1), ERR_RESOURCE_NOT_FOUND);
    c = link_round(m, "source");
    c->link_round->offsets_unix_ms = 77;
    assert_done(m, c);
    assert_done(m, put_link(LINK_NAME, 1));
    assert_int_equal(link_of(m)->offsets_unix_ms, 77);
    assert_refused(m, put_link(LINK_NAME, 1), ERR_INVALID_UPDATE_VERSION);
    assert_true(str_eq_lit(link_of(m)->source_cluster_id, "source"));
    assert_refused(m, link_round(m, "another"), ERR_INCONSISTENT_CLUSTER_ID);
    for (int i = 1; i <= LINKS_MAX; i++) {
        char name[] = {(char)('a' + i / 10), (char)('0' + i % 10), '\0'};

        assert_refused(m, put_link(name, 0), i < LINKS_MAX ? ERR_NONE : ERR_POLICY_VIOLATION);
    }
}

static void a_former_coordinator_changes_nothing(void **state)
{
    struct meta *m = *state;
    MetaCommand *late = create_mirror(m, "c", 1);

    assert_int_equal(command_level(late), LINKS_LEVEL);
    assert_done(m, fence(m, 1));
    assert_done(m, unfence(m, 1));
    assert_refused(m, late, ERR_NOT_COORDINATOR);
    assert_refused(m, by_link(m, delete_topic("a")), ERR_INVALID_REQUEST); /* Y3 */
    assert_refused(m, move_mirrors(STEP(STOP), "a"), ERR_INVALID_REQUEST);
}

static void only_the_link_changes_a_mirror_and_it_changes_no_other_topic(void **state)
{
    struct meta *m = *state;

    assert_refused(m, create_partitions("a", 3), ERR_POLICY_VIOLATION);
    assert_done(m, by_link(m, create_partitions("a", 3)));
    assert_done(m, by_link(m, set_config(CONFIG_TOPIC, "a", "retention.ms", SET, "5")));
    assert_done(m, create_topic("local", 1, 1));
    assert_refused(m, create_mirror(m, "local", 1), ERR_TOPIC_ALREADY_EXISTS);
    assert_null(mirror_of(m, "local"));
    assert_refused(m, by_link(m, create_partitions("local", 3)), ERR_POLICY_VIOLATION);
    assert_refused(m, by_link(m, set_config(CONFIG_BROKER, "", "k", SET, "5")),
                   ERR_POLICY_VIOLATION);
    fail_over_b(m, 0);
    assert_refused(m, by_link(m, set_config(CONFIG_TOPIC, "b", "retention.ms", SET, "5")),
                   ERR_POLICY_VIOLATION);
    assert_done(m, create_partitions("b", 2));
}

static void a_promotion_needs_the_cuts_to_equal_the_source(void **state)
{
    struct meta *m = *state;

    assert_done(m, move_mirrors(STEP(DRAIN), "b"));

    MetaCommand *early = mirror_report(m, "b", 0, REPORT(CUT), 8);

    assert_done(m, promotion_step(m, STEP(SEAL)));
    assert_done(m, early); /* It names the epoch before the seal. */
    assert_refused(m, confirm(m, -1), ERR_OFFSET_OUT_OF_RANGE);
    assert_refused(m, confirm(m, 8), ERR_OFFSET_OUT_OF_RANGE);
    assert_done(m, mirror_report(m, "b", 0, REPORT(CUT), 9));
    assert_done(m, mirror_report(m, "b", 0, REPORT(ABORTED), 0));
    assert_state(m, "b", SEALING);
    assert_refused(m, confirm(m, 10), ERR_OFFSET_OUT_OF_RANGE);
    assert_done(m, confirm(m, 9));
    assert_refused(m, promotion_step(m, STEP(ABANDON)), ERR_INVALID_REQUEST);
    assert_done(m, mirror_report(m, "b", 0, REPORT(ABORTED), 0));
    meta_reload(m);
    assert_state(m, "b", PROMOTED);
    assert_int_equal(mirror_partition_of(m, "b", 0).cut, 9);
    assert_int_equal(mirror_partition_of(m, "b", 0).writable_epoch, 2);
    assert_int_equal(partition_of(m, "b", 0)->leader_epoch, 2);
    assert_state(m, "a", MIRRORING);
}

static void a_promotion_is_all_or_nothing_and_has_a_deadline(void **state)
{
    struct meta *m = *state;

    assert_done(m, move_mirrors(STEP(DRAIN), NULL));
    assert_refused(m, move_mirrors(STEP(PAUSE), NULL), ERR_INVALID_REQUEST);
    assert_done(m, mirror_report(m, "a", 1, REPORT(STOP), 0));
    assert_state(m, "a", STOPPED);
    assert_state(m, "b", MIRRORING);
    assert_refused(m, move_mirrors(STEP(DRAIN), NULL), ERR_INVALID_REQUEST);
    assert_non_null(strstr(meta_message(m), "it has diverged"));
    assert_done(m, move_mirrors(STEP(RESUME), "a"));
    assert_done(m, move_mirrors(STEP(DRAIN), NULL));
    assert_done(m, promotion_step(m, STEP(SEAL)));
    assert_done(m, mirror_report(m, "b", 0, REPORT(CUT), 9));
    assert_refused(m, confirm(m, 9), ERR_OFFSET_OUT_OF_RANGE); /* "a" has no cuts. */
    assert_done(m, promotion_step(m, STEP(ABANDON)));
    assert_state(m, "a", MIRRORING);
    assert_int_equal(mirror_partition_of(m, "b", 0).cut, -1);
    assert_done(m, move_mirrors(STEP(DRAIN), "b"));
    m->now_ms += 90001;
    assert_refused(m, promotion_step(m, STEP(SEAL)), ERR_INVALID_REQUEST);
}

static void a_promotion_passes_the_epoch_of_the_source_unless_it_is_huge(void **state)
{
    struct meta *m = *state;

    for (int32_t p = 0; p < 2; p++) {
        MetaCommand *c = mirror_report(m, "a", p, REPORT(SOURCE_EPOCH), 0);

        c->mirror_reports->items[0]->source_epoch = p == 0 ? 40 : INT32_MAX;
        assert_done(m, c);
    }
    assert_done(m, mirror_report(m, "a", 0, REPORT(STOP), 0));
    assert_done(m, move_mirrors(STEP(FAILOVER), "a"));
    for (int32_t k = 0; k < 4; k++)
        assert_done(m, mirror_report(m, "a", k % 2, k < 2 ? REPORT(CUT) : REPORT(ABORTED), 0));
    assert_state(m, "a", PROMOTED);
    assert_int_equal(mirror_of(m, "a")->reason.len, 0);
    assert_int_equal(mirror_partition_of(m, "a", 0).writable_epoch, 41);
    assert_int_equal(partition_of(m, "a", 0)->leader_epoch, 41);
    assert_int_equal(partition_of(m, "a", 1)->leader_epoch, 2);
}

static void a_failover_waits_for_every_leader(void **state)
{
    struct meta *m = *state;

    assert_done(m, move_mirrors(STEP(PAUSE), NULL));
    assert_true(link_of(m)->is_paused);
    assert_done(m, move_mirrors(STEP(FAILOVER), "a"));
    assert_done(m, mirror_report(m, "a", 1, REPORT(CUT), 4));
    assert_state(m, "a", SEALING);
    assert_done(m, mirror_report(m, "a", 0, REPORT(CUT), 0));
    assert_done(m, mirror_report(m, "a", 0, REPORT(ABORTED), 0));
    assert_done(m, mirror_report(m, "a", 1, REPORT(CUT), 5)); /* The cut is final. */
    meta_reload(m);
    assert_state(m, "a", ABORTING);
    assert_done(m, mirror_report(m, "a", 1, REPORT(ABORTED), 0));
    assert_state(m, "a", PROMOTED);
    assert_int_equal(mirror_partition_of(m, "a", 1).cut, 4);
    assert_state(m, "b", PAUSED);
}

static void a_local_commit_wins_and_a_promotion_lowers_offsets(void **state)
{
    struct meta *m = *state;

    commit_locally(m, "moved", "b", 3);
    commit_locally(m, "ahead", "b", 70);
    assert_done(m, link_offset(m, "moved", "b", 40));
    assert_int_equal(m->outcome->count, 0);
    assert_done(m, link_offset(m, "gone", "b", 5));
    assert_done(m, link_offset(m, "gone", "b", -1));
    assert_int_equal(offset_of(m, "gone", "b").offset, -1);
    assert_done(m, link_offset(m, "g", "a", 60));
    assert_done(m, link_offset(m, "g", "b", 5));
    meta_reload(m);
    assert_done(m, link_offset(m, "g", "b", 60));
    assert_int_equal(offset_of(m, "g", "b").offset, 60);
    assert_int_equal(offset_of(m, "g", "b").leader_epoch, -1);

    fail_over_b(m, 50);
    assert_done(m, link_offset(m, "new", "b", 1));
    assert_int_equal(offset_of(m, "new", "b").offset, -1);
    assert_int_equal(offset_of(m, "g", "b").offset, 50);
    assert_false(offset_of(m, "g", "b").is_copied);
    assert_int_equal(offset_of(m, "ahead", "b").offset, 50);
    assert_int_equal(offset_of(m, "moved", "b").offset, 3);
    assert_int_equal(offset_of(m, "moved", "b").leader_epoch, 3);
    assert_int_equal(offset_of(m, "g", "a").offset, 60);
    assert_true(offset_of(m, "g", "a").is_copied);
}

static void the_writable_epoch_outlives_the_link_but_not_the_topic(void **state)
{
    struct meta *m = *state;

    assert_done(m, mirror_report(m, "a", 1, REPORT(SOURCE_EPOCH), 30));
    fail_over_b(m, 9);
    assert_refused(m, delete_link(), ERR_POLICY_VIOLATION);
    assert_done(m, delete_topic("a"));
    assert_done(m, delete_link());
    meta_reload(m);
    assert_null(link_of(m));
    assert_int_equal(mirror_partition_of(m, "b", 0).writable_epoch, 2);
    assert_done(m, delete_topic("b"));
    assert_int_equal(image_links(m->image)->bytes, 0);
}

static void a_recovery_stops_the_mirrors_also_with_the_highest_producer_ids(void **state)
{
    struct meta *m = *state;
    struct recovery_options o = {.node_id = 1, .unix_ms = LINK_UNIX_MS};
    MetaCommand *c = put_link("second", 0);
    struct recovery r;
    struct errmsg why;

    c->put_link->producer_id_floor = LINK_PRODUCER_ID_FLOOR_MAX;
    assert_done(m, c);
    assert_int_equal(image_next_producer_id(m->image), LINK_PRODUCER_ID_FLOOR_MAX);
    assert_done(m, mirror_report(m, "a", 1, REPORT(SOURCE_EPOCH), 30));
    meta_reload(m);
    assert_int_equal(mirror_partition_of(m, "a", 1).source_epoch, 7);
    assert_int_equal(mirror_partition_of(m, "a", 1).previous_source_epoch, 5);
    assert_int_equal(mirror_partition_of(m, "a", 1).source_epoch_offset, 30);
    fail_over_b(m, 9);
    assert_int_equal(recovery_make(m->image, &o, &r, &why), ERR_NONE);
    image_unref(m->image);
    m->image = r.image;
    assert_state(m, "a", STOPPED);
    assert_int_equal(mirror_partition_of(m, "a", 1).source_epoch, -1);
    assert_state(m, "b", PROMOTED);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(links_are_checked_and_bounded),
        TEST(a_former_coordinator_changes_nothing),
        TEST(only_the_link_changes_a_mirror_and_it_changes_no_other_topic),
        TEST(a_promotion_needs_the_cuts_to_equal_the_source),
        TEST(a_promotion_is_all_or_nothing_and_has_a_deadline),
        TEST(a_promotion_passes_the_epoch_of_the_source_unless_it_is_huge),
        TEST(a_failover_waits_for_every_leader),
        TEST(a_local_commit_wins_and_a_promotion_lowers_offsets),
        TEST(the_writable_epoch_outlives_the_link_but_not_the_topic),
        TEST(a_recovery_stops_the_mirrors_also_with_the_highest_producer_ids),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
