/* `link reverse`: its steps in the state machine, and the comparison of the two logs. Each test of
 * the state machine starts with three nodes, the link, and the ordinary topic "t" of two
 * partitions. */
#include "broker/links/link_reverse_match.h"
#include "raft-meta/image/tier_table_edit.h"
#include "raft-meta/image/txn_table.h"
#include "tests/support/c/link_commands.h"

#define assert_done(m, command) assert_int_equal(meta_do(m, command), ERR_NONE)

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    return m->image = i;
}

static int setup(void **state)
{
    struct meta *m = *state = meta_new(3);

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), LINKS_LEVEL);
    assert_done(m, fence(m, 1)); /* Unfencing assigns the coordinators. */
    assert_done(m, unfence(m, 1));
    assert_done(m, put_link(LINK_NAME, 0));
    assert_done(m, create_topic("t", 2, 3));
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static void unfreezing_restores_what_was_before(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, reverse(m, "t", GO(FINISH), 10)), ERR_INVALID_REQUEST);
    assert_done(m, reverse(m, "t", GO(FREEZE), 0));
    meta_reload(m);
    assert_true(mirror_is_read_only(mirror_of(m, "t")));
    assert_int_equal(partition_of(m, "t", 1)->leader_epoch, 1);
    assert_int_not_equal(meta_do(m, delete_link()), ERR_NONE);
    assert_done(m, reverse(m, "t", GO(UNFREEZE), 0));
    assert_null(mirror_of(m, "t"));
    assert_int_equal(partition_of(m, "t", 1)->leader_epoch, 2);

    assert_done(m, create_mirror(m, "p", 2));
    assert_int_equal(meta_do(m, reverse(m, "p", GO(FREEZE), 0)), ERR_INVALID_REQUEST);
    assert_done(m, move_mirrors(STEP(FAILOVER), "p"));
    for (int i = 0; i < 4; i++)
        assert_done(m, mirror_report(m, "p", i % 2, i < 2 ? REPORT(CUT) : REPORT(ABORTED), 5));
    assert_done(m, reverse(m, "p", GO(FREEZE), 0));
    meta_reload(m);
    assert_done(m, reverse(m, "p", GO(UNFREEZE), 0));
    assert_int_equal(mirror_of(m, "p")->state, MIRROR_PROMOTED);
    assert_true(str_eq_lit(mirror_of(m, "p")->link, LINK_NAME));
    assert_int_equal(mirror_partition_of(m, "p", 0).cut, 5);
}

static void a_comparison_counts_only_if_the_logs_could_not_change(void **state)
{
    struct meta *m = *state;
    const struct topic_partition place = {*id_of(m, "t"), 1};
    MetaCommand *early = reverse(m, "t", GO(FINISH), 10);

    assert_done(m, reverse(m, "t", GO(FREEZE), 0));
    assert_int_equal(meta_do(m, early), ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(meta_do(m, reverse(m, "t", GO(FINISH), 11)), ERR_INVALID_REQUEST);

    txn_table_add_marker(image_edit_txns(edit(m)), &place, &(struct due_marker){.decision = 1});
    assert_int_equal(meta_do(m, reverse(m, "t", GO(FINISH), 10)), ERR_CONCURRENT_TRANSACTIONS);
    txn_table_report(image_edit_txns(edit(m)), &place, (struct due_report){.retired = 1});

    struct txn_table *txns = image_edit_txns(edit(m));

    txn_table_put(txns, &(struct txn_image){.id = STR_LIT("x"), .state = TXN_ONGOING});
    txn_table_enrol_partition(txns, txn_table_modify(txns, STR_LIT("x")), &place);
    assert_int_equal(meta_do(m, reverse(m, "t", GO(FINISH), 10)), ERR_CONCURRENT_TRANSACTIONS);
    txn_table_put(image_edit_txns(edit(m)), &(struct txn_image){.id = STR_LIT("x")});

    const struct pending_offset pending = {.place = place, .value.metadata = STR_EMPTY};
    struct group_table *groups = image_edit_groups(edit(m));

    group_table_put_pending(groups, group_table_make(groups, STR_LIT("g")), &pending);
    assert_int_equal(meta_do(m, reverse(m, "t", GO(FINISH), 10)), ERR_CONCURRENT_TRANSACTIONS);
    groups = image_edit_groups(edit(m));
    group_table_remove_pending(groups, group_table_make(groups, STR_LIT("g")), &pending);
    assert_done(m, reverse(m, "t", GO(FINISH), 10));
}

static void a_longer_log_gets_an_order_and_a_recovering_epoch(void **state)
{
    struct meta *m = *state;
    const struct topic_partition place = {*id_of(m, "t"), 0};
    struct group_table *groups = image_edit_groups(edit(m));
    struct committed_offset o = {.offset = 9, .leader_epoch = 0, .metadata = STR_EMPTY};

    group_table_put_offset(groups, group_table_make(groups, STR_LIT("g")), &place, &o);
    assert_done(m, reverse(m, "t", GO(FREEZE), 0));
    assert_done(m, reverse(m, "t", GO(FINISH), 6));
    meta_reload(m);
    assert_int_equal(mirror_of(m, "t")->state, MIRROR_MIRRORING);
    assert_int_equal(mirror_of(m, "t")->reversed_unix_ms, 77);
    assert_int_equal(mirror_partition_of(m, "t", 0).truncation_epoch, 2);
    assert_int_equal(mirror_partition_of(m, "t", 0).truncation_offset, 6);
    assert_int_equal(mirror_partition_of(m, "t", 0).cut, -1);
    assert_int_equal(partition_of(m, "t", 0)->recovering_epoch, 2);
    assert_int_equal(partition_of(m, "t", 0)->isr_count, 1);
    assert_int_equal(mirror_partition_of(m, "t", 1).truncation_epoch, 0);
    assert_int_equal(partition_of(m, "t", 1)->isr_count, 3);
    assert_true(
        group_image_offset(group_table_find(image_groups(m->image), STR_LIT("g")), &place, &o));
    assert_true(o.is_copied && o.offset == 6 && o.leader_epoch == -1);
    assert_int_equal(meta_do(m, reverse(m, "t", GO(UNFREEZE), 0)), ERR_INVALID_REQUEST);
}

static enum err finish_tiered(struct meta *m, struct tier_partition tiered, int64_t offset)
{
    tier_table_put_partition(image_edit_tiers(edit(m)), id_of(m, "t"), 0, &tiered);
    return meta_do(m, reverse(m, "t", GO(FINISH), offset));
}

/* RV11. The second partition needs no truncation, so its bucket is no obstacle. */
static void tiered_records_are_never_truncated(void **state)
{
    struct meta *m = *state;
    const struct tier_topic topic = {*id_of(m, "t"), {{7}}};
    const struct tier_partition whole = {.end_offset = 10, .generation = 1};
    const struct tier_partition open = {.end_offset = 4, .generation = 1, .open_transactions = 1};

    tier_table_add_topic(image_edit_tiers(edit(m)), &topic, 2);
    tier_table_put_partition(image_edit_tiers(edit(m)), &topic.topic_id, 1, &open);
    assert_done(m, reverse(m, "t", GO(FREEZE), 0));
    assert_int_equal(finish_tiered(m, whole, 9), ERR_POLICY_VIOLATION);
    assert_int_equal(finish_tiered(m, open, 6), ERR_POLICY_VIOLATION);
    assert_int_equal(finish_tiered(m, (struct tier_partition){.start_offset = 7}, 6),
                     ERR_POLICY_VIOLATION);
    assert_int_equal(mirror_of(m, "t")->state, MIRROR_FROZEN);
    assert_int_equal(finish_tiered(m, (struct tier_partition){.end_offset = 6, .generation = 1}, 6),
                     ERR_NONE);
    assert_int_equal(mirror_partition_of(m, "t", 0).truncation_offset, 6);
}

/* ---- the comparison ---- */

struct sides {
    struct peer_link_result_peer_partition_log here, there;
    struct mirror_image mirror;
    int64_t saved_end;
    int32_t partitions_there;
};

/* A frozen log that ends at its cut 10, and a source that has gone on to 20. */
static struct sides equal_sides(void)
{
    struct sides s = {.here = {.last_stable_offset = 10,
                               .high_watermark = 10,
                               .end_offset = 10,
                               .batch_base_offset = 8,
                               .batch_last_offset = 9,
                               .batch_epoch = 3,
                               .batch_crc = 1},
                      .mirror.state = MIRROR_FROZEN,
                      .partitions_there = 1};

    s.there = s.here;
    s.there.end_offset = 20;
    s.there.cut = 10;
    s.there.cut_source_epoch = 3;
    s.there.batch_epoch = 0;
    s.there.writable_epoch = 2;
    return s;
}

static enum reverse_verdict verdict_of(struct sides *s)
{
    const struct uuid ours = {{1}};
    struct link_log here = {{.topic_id = ours, .partition_count = 1, .partitions = {&s->here, 1}},
                            .is_known = true};
    struct link_log there = {{.topic_id = {{2}},
                              .source_topic_id = ours,
                              .state = MIRROR_PROMOTED,
                              .sealed_ms = 77,
                              .partition_count = s->partitions_there,
                              .partitions = {&s->there, s->partitions_there}},
                             .is_known = true};
    struct errmsg why;

    return reverse_match(
        &(struct reverse_facts){ours, &s->mirror, &here, &there, {&s->saved_end, 1}, NULL}, &why);
}

#define assert_verdict(verdict, ...)                                                               \
    do {                                                                                           \
        struct sides s = equal_sides();                                                            \
        (void)(__VA_ARGS__);                                                                       \
        assert_int_equal(verdict_of(&s), REVERSE_##verdict);                                       \
    } while (0)
#define LONGER_LOG   (s.here.end_offset = s.here.high_watermark = s.here.last_stable_offset = 15)
#define SHORTER_LOG  (s.there.cut = 12, s.there.cut_source_epoch = 4)
#define NO_EPOCH     (s.there.cut_source_epoch = -1)
#define COMPACTED    (s.there.touched_offset = 20, s.there.batch_crc = 2)
#define WAS_A_MIRROR (s.mirror.source_topic_id.b[0] = 2, s.here.cut = 10, s.here.writable_epoch = 4)

static void logs_must_be_proven_equal_below_the_cut(void **state)
{
    (void)state;
    assert_verdict(READY, 0);
    assert_verdict(REFUSED, s.here.batch_epoch = 4);
    assert_verdict(REFUSED, s.here.batch_crc = 2);
    assert_verdict(REFUSED, s.there.batch_epoch = 2); /* the source has written it again */
    assert_verdict(REFUSED, s.there.end_offset = 9);
    assert_verdict(REFUSED, s.partitions_there = 0);
    assert_verdict(READY, COMPACTED);
    assert_verdict(READY, NO_EPOCH);
    assert_verdict(REFUSED, NO_EPOCH, COMPACTED);
    assert_verdict(READY, NO_EPOCH, COMPACTED, WAS_A_MIRROR);
    assert_verdict(REFUSED, WAS_A_MIRROR, s.mirror.reversed_unix_ms = 77); /* RV1 */
    assert_verdict(READY, SHORTER_LOG);
    assert_verdict(REFUSED, SHORTER_LOG, s.here.batch_crc = 2);
    assert_verdict(REFUSED, SHORTER_LOG, s.there.touched_offset = 11);
    assert_verdict(WAITING, s.here.leader_epoch = -1);
    assert_verdict(WAITING, s.here.high_watermark = 9);
}

static void a_surplus_goes_only_if_exactly_that_was_saved(void **state)
{
    (void)state;
    assert_verdict(LONGER, LONGER_LOG);
    assert_verdict(LONGER, LONGER_LOG, s.saved_end = 14);
    assert_verdict(READY, LONGER_LOG, s.saved_end = 15);
    assert_verdict(WAITING, LONGER_LOG, s.saved_end = 15, s.here.last_stable_offset = 12);
    assert_verdict(REFUSED, LONGER_LOG, s.saved_end = 15, s.here.touched_offset = 11); /* RV5 */
    assert_verdict(REFUSED, LONGER_LOG, s.saved_end = 15, s.here.start_offset = 11);
    assert_verdict(REFUSED, LONGER_LOG, s.saved_end = 15, s.there.start_offset = 11);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(unfreezing_restores_what_was_before, setup, teardown),
        cmocka_unit_test_setup_teardown(a_comparison_counts_only_if_the_logs_could_not_change,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_longer_log_gets_an_order_and_a_recovering_epoch, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(tiered_records_are_never_truncated, setup, teardown),
        cmocka_unit_test(logs_must_be_proven_equal_below_the_cut),
        cmocka_unit_test(a_surplus_goes_only_if_exactly_that_was_saved),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
