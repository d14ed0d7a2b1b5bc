/* What the plan of a restore says if the brokers cannot know a deleted topic's records (KP4, KP8).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/client/kept_plan.h"

/* The topic was on the brokers 1 to 3. Broker 1 led it in epoch 4, and it had the offsets 2 to 9.
 */
struct deletion {
    bool is_reported;
    int32_t complete_count; /* the ISR and the ELR have the brokers up to this one */
    int32_t holder;         /* the only broker with an entry */
    int32_t last_epoch;     /* of that entry */
    bool is_doubtful;
};

static struct kept_partition_plan plan_of(struct deletion d)
{
    int32_t brokers[] = {1, 2, 3}, count;
    struct peer_kept_result_peer_kept_partition was = {.replicas = {brokers, 3},
                                                       .complete = {brokers, d.complete_count},
                                                       .start_offset = d.is_reported ? 2 : 0,
                                                       .end_offset = d.is_reported ? 10 : -1,
                                                       .leader = 1,
                                                       .leader_epoch = 4};
    struct peer_kept_result_peer_kept_topic topic = {.partitions = {&was, 1}};
    struct peer_kept_result_peer_kept_entry entry = {.is_doubtful = d.is_doubtful,
                                                     .last_epoch = d.last_epoch,
                                                     .end_offset = 10,
                                                     .reused_offset = -1};
    struct peer_kept_result results[3];
    const struct kept_survey survey = {results, 3};
    struct kept_source *sources;
    struct kept_plan plan;
    struct arena a;

    for (int k = 0; k < 3; k++)
        results[k] = (struct peer_kept_result){.node_id = brokers[k],
                                               .brokers = {brokers, 3},
                                               .topics = {&topic, 1},
                                               .entries = {&entry, brokers[k] == d.holder}};
    arena_init(&a, 1 << 20);
    assert_true(kept_plan_sources(&a, &survey, &sources, &count));
    assert_int_equal(count, 1);
    assert_true(kept_plan_make(&a, &survey, sources, NULL, 0, &plan));

    const struct kept_partition_plan p = plan.partitions[0];

    arena_deinit(&a);
    return p;
}

#define PLAN(...) plan_of((struct deletion){__VA_ARGS__})

/* A doubtful entry may have lost its manifest, and a member of the ELR may have missed a deletion.
 */
static void without_a_report_only_the_leader_knows_the_start(UNUSED void **state)
{
    assert_false(PLAN(.complete_count = 3, .holder = 1).may_revive);
    assert_true(PLAN(.complete_count = 3, .holder = 1, .is_doubtful = true).may_revive);
    assert_true(PLAN(.complete_count = 3, .holder = 2).may_revive);
    assert_true(PLAN(.complete_count = 2, .holder = 3).may_revive);
}

static void a_report_gives_any_entry_its_start(UNUSED void **state)
{
    const struct kept_partition_plan p =
        PLAN(.is_reported = true, .complete_count = 2, .holder = 3, .is_doubtful = true);

    assert_false(p.may_revive);
    assert_int_equal(p.start_offset, 2);
}

static void a_stale_entry_is_complete_only_with_a_record_of_the_last_epoch(UNUSED void **state)
{
    struct deletion d = {.is_reported = true, .complete_count = 2, .holder = 3, .last_epoch = 3};

    assert_true(plan_of(d).may_differ);
    assert_int_equal(plan_of(d).lack, KEPT_LACKS_HISTORY);
    assert_int_equal(plan_of(d).missing_count, -1);
    d.last_epoch = 4;
    assert_false(plan_of(d).may_differ);
    assert_int_equal(plan_of(d).missing_count, 0);
    d.last_epoch = 3;
    d.holder = 2;
    assert_false(plan_of(d).may_differ);
    assert_int_equal(plan_of(d).missing_count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_a_report_only_the_leader_knows_the_start),
        cmocka_unit_test(a_report_gives_any_entry_its_start),
        cmocka_unit_test(a_stale_entry_is_complete_only_with_a_record_of_the_last_epoch),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
