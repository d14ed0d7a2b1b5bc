/* What the metadata says of a stray and of a salvage entry (SV3). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/replicas/salvage_rules.h"
#include "meta_kept.pb-c.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/image_edit.h"

#define NODE 3

static const struct salvage_manifest replica = {
    .topic = "orders", .topic_id = {{7}}, .last_epoch = 4};

static struct image *without_topic(int16_t level)
{
    struct image *i = image_new();

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    return i;
}

static struct image *with_partition(int32_t leader_epoch, int32_t recovering_epoch)
{
    struct image *i = without_topic(DELETED_TOPICS_LEVEL);
    struct partition_image p = {.replicas = (int32_t[]){1},
                                .replica_count = 1,
                                .directories = &(struct uuid){{0}},
                                .leader = 1,
                                .leader_epoch = leader_epoch,
                                .recovering_epoch = recovering_epoch};

    image_put_topic(i, &replica.topic_id, STR_LIT("orders"), 1);
    image_add_partition(i, &replica.topic_id, &p);
    return i;
}

static struct image *with_deleted_topic(void)
{
    struct image *i = without_topic(DELETED_TOPICS_LEVEL);

    image_add_deleted_topic(i, &replica.topic_id);
    return i;
}

/* The topic had one partition, and was deleted in this leader epoch. */
static struct image *with_kept_topic(int32_t leader_epoch)
{
    struct image *i = with_deleted_topic();
    MetaKeptState__Partition p = META_KEPT_STATE__PARTITION__INIT, *partitions = &p;
    MetaKeptState state = META_KEPT_STATE__INIT;
    struct kept_topic t = {.id = replica.topic_id, .name = STR_LIT("orders"), .partition_count = 1};
    int32_t node = NODE;
    uint8_t bytes[64];

    p.replicas = p.complete = &node;
    p.n_replicas = p.n_complete = 1;
    p.leader_epoch = leader_epoch;
    state.partitions = &partitions;
    state.n_partitions = 1;
    t.state = (struct bytes){bytes, (int32_t)meta_kept_state__pack(&state, bytes)};
    image_put_feature(i, STR_LIT("fluxmq.version"), KEPT_TOPICS_LEVEL);
    fsm_kept_put_topic(i, t);
    return i;
}

static enum salvage_cause cause_in(struct image *i)
{
    enum salvage_cause cause = salvage_rules_stray_cause(i, NODE, &replica);

    image_unref(i);
    return cause;
}

static enum salvage_review review(enum salvage_cause cause, struct image *before,
                                  struct image *after)
{
    struct salvage_manifest m = replica;

    m.cause = cause;

    enum salvage_review r = salvage_rules_review(before, after, &m);

    if (before != NULL)
        image_unref(before);
    image_unref(after);
    return r;
}

static void a_stray_is_harmless_only_if_the_metadata_proves_it(void **state)
{
    struct image *recovered = without_topic(LINKS_LEVEL);

    (void)state;
    assert_int_equal(cause_in(with_partition(5, 4)), SALVAGE_MOVED);
    assert_int_equal(cause_in(with_partition(6, 5)), SALVAGE_STRAY);
    assert_int_equal(cause_in(with_partition(4, 0)), SALVAGE_STRAY);
    assert_int_equal(cause_in(with_deleted_topic()), SALVAGE_DELETED);
    assert_int_equal(cause_in(without_topic(DELETED_TOPICS_LEVEL)), SALVAGE_STRAY);
    assert_int_equal(cause_in(without_topic(LINKS_LEVEL)), SALVAGE_FOUND);
    image_set_next_raft_id(recovered, RAFT_IDS_PER_GENERATION + 2);
    assert_int_equal(cause_in(recovered), SALVAGE_STRAY);
}

static void an_entry_goes_with_a_deleted_topic_but_not_with_a_forgotten_one(void **state)
{
    (void)state;
    assert_int_equal(review(SALVAGE_FOUND, with_partition(5, 0), without_topic(LINKS_LEVEL)),
                     SALVAGE_TOPIC_DELETED);
    assert_int_equal(review(SALVAGE_ELECTION, NULL, with_deleted_topic()), SALVAGE_TOPIC_DELETED);
    assert_int_equal(
        review(SALVAGE_ELECTION, without_topic(DELETED_TOPICS_LEVEL), with_deleted_topic()),
        SALVAGE_TOPIC_DELETED);
    assert_int_equal(review(SALVAGE_ELECTION, NULL, without_topic(DELETED_TOPICS_LEVEL)),
                     SALVAGE_UNCHANGED);
    assert_int_equal(review(SALVAGE_DELETED, NULL, with_deleted_topic()), SALVAGE_UNCHANGED);
    assert_int_equal(review(SALVAGE_FOUND, NULL, with_deleted_topic()), SALVAGE_UNCHANGED);
}

/* An older backup had brought the topic back, and a newer one says again that it is deleted. */
static void records_that_are_later_than_a_kept_deletion_are_listed(void **state)
{
    struct salvage_manifest added = replica;
    struct image *i = with_kept_topic(4);

    (void)state;
    assert_int_equal(cause_in(with_kept_topic(4)), SALVAGE_KEPT_TOPIC);
    assert_int_equal(cause_in(with_kept_topic(3)), SALVAGE_DELETED);
    added.partition = 1;
    assert_int_equal(salvage_rules_stray_cause(i, NODE, &added), SALVAGE_DELETED);
    image_unref(i);
    assert_int_equal(review(SALVAGE_DELETED, with_kept_topic(3), with_deleted_topic()),
                     SALVAGE_UNCHANGED);
}

static void an_entry_that_is_later_than_a_kept_deletion_stays(void **state)
{
    (void)state;
    assert_int_equal(review(SALVAGE_ELECTION, NULL, with_kept_topic(4)), SALVAGE_TOPIC_DELETED);
    assert_int_equal(review(SALVAGE_ELECTION, NULL, with_kept_topic(3)), SALVAGE_UNCHANGED);
}

static void a_harmless_stray_needs_attention_after_a_recovery(void **state)
{
    (void)state;
    assert_int_equal(review(SALVAGE_MOVED, NULL, with_partition(9, 0)), SALVAGE_UNCHANGED);
    assert_int_equal(review(SALVAGE_MOVED, NULL, with_partition(9, 9)), SALVAGE_MAY_BE_LAST_COPY);
    assert_int_equal(review(SALVAGE_DELETED, NULL, with_partition(9, 9)), SALVAGE_MAY_BE_LAST_COPY);
}

static void a_replaced_copy_is_harmless_until_an_unclean_election(void **state)
{
    static const struct {
        int32_t leader_epoch, recovering_epoch;
        bool is_harmless;
    } cases[] = {{4, 0, true}, {5, 4, true}, {5, 5, false}, {3, 0, false}};
    struct salvage_manifest copy = replica;

    (void)state;
    copy.cause = SALVAGE_MOVED;
    for (size_t k = 0; k < ARRAY_COUNT(cases); k++) {
        struct image *i = with_partition(cases[k].leader_epoch, cases[k].recovering_epoch);

        image_put_feature(i, STR_LIT("fluxmq.version"), DIRECTORY_MOVES_LEVEL);
        assert_int_equal(salvage_rules_stray_cause(i, 1, &replica), SALVAGE_STRAY);
        assert_int_equal(salvage_rules_stray_cause(i, 1, &copy),
                         cases[k].is_harmless ? SALVAGE_MOVED : SALVAGE_STRAY);
        assert_int_equal(review(SALVAGE_MOVED, NULL, i),
                         cases[k].is_harmless ? SALVAGE_UNCHANGED : SALVAGE_MAY_BE_LAST_COPY);
    }
}

static void a_stray_is_superseded_if_its_epochs_are_used_again(void **state)
{
    (void)state;
    assert_int_equal(review(SALVAGE_STRAY, NULL, with_partition(0, 0)), SALVAGE_SUPERSEDED);
    assert_int_equal(review(SALVAGE_STRAY, NULL, with_partition(4, 0)), SALVAGE_SUPERSEDED);
    assert_int_equal(review(SALVAGE_STRAY, NULL, with_partition(5, 5)), SALVAGE_UNCHANGED);
    assert_int_equal(review(SALVAGE_STRAY, NULL, without_topic(LINKS_LEVEL)), SALVAGE_UNCHANGED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stray_is_harmless_only_if_the_metadata_proves_it),
        cmocka_unit_test(an_entry_goes_with_a_deleted_topic_but_not_with_a_forgotten_one),
        cmocka_unit_test(records_that_are_later_than_a_kept_deletion_are_listed),
        cmocka_unit_test(an_entry_that_is_later_than_a_kept_deletion_stays),
        cmocka_unit_test(a_replaced_copy_is_harmless_until_an_unclean_election),
        cmocka_unit_test(a_harmless_stray_needs_attention_after_a_recovery),
        cmocka_unit_test(a_stray_is_superseded_if_its_epochs_are_used_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
