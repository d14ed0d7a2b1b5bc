/* When the leader's next entry waits for more commands. */
#include "raft-meta/quorum/gathering.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define COMMIT_NS UINT64_C(2000000)

struct fixture {
    struct gathering g;
    uint64_t now_ns;
};

static void commit_in(struct fixture *f, uint64_t ns)
{
    gathering_on_entry(&f->g, false, f->now_ns);
    f->now_ns += ns;
    gathering_on_commit(&f->g, f->now_ns);
}

static void set_disk(struct fixture *f, uint64_t ns)
{
    for (int i = 0; i < 100; i++)
        commit_in(f, ns);
}

static uint64_t wait_ns(const struct fixture *f)
{
    return MAX(gathering_until_ns(&f->g), f->now_ns) - f->now_ns;
}

static void send_items(struct fixture *f, int32_t node, MetaGroupBatch__Item *item, size_t count)
{
    MetaGroupBatch__Item *items[] = {item, item};
    MetaGroupBatch batch = {.items = items, .n_items = count};
    MetaCommand c = {.body_case = META_COMMAND__BODY_TXN_BATCH, .txn_batch = &batch};

    gathering_on_command(&f->g, node, &c, f->now_ns);
}

static void send_offsets(struct fixture *f, int32_t node, size_t count)
{
    MetaGroupBatch__Item item = {.body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT};

    send_items(f, node, &item, count);
}

static void enrol(struct fixture *f, int32_t node, int32_t epoch)
{
    MetaTxnProducer producer = {.id = 7, .epoch = epoch};
    MetaTxnEnrol body = {.producer = &producer};
    MetaGroupBatch__Item item = {.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_ENROL,
                                 .txn_enrol = &body};

    send_items(f, node, &item, 1);
}

static void report(struct fixture *f, uint64_t written)
{
    MetaRetireMarkers__Item item = {.written = written}, *items = &item;
    MetaRetireMarkers body = {.items = &items, .n_items = 1};
    MetaCommand c = {.body_case = META_COMMAND__BODY_RETIRE_MARKERS, .retire_markers = &body};

    gathering_on_command(&f->g, 1, &c, f->now_ns);
}

/* Nodes 1 and 2 share two entries, and then node 1 comes again. */
static void run_two_lanes(struct fixture *f, size_t items)
{
    for (int i = 0; i < 2; i++) {
        send_offsets(f, 1, items);
        send_offsets(f, 2, items);
        commit_in(f, COMMIT_NS);
    }
    send_offsets(f, 1, items);
}

static int setup(void **state)
{
    *state = xcalloc(1, sizeof(struct fixture));
    set_disk(*state, COMMIT_NS);
    return 0;
}

static int teardown(void **state)
{
    free(*state);
    return 0;
}

static void a_busy_lane_is_awaited(void **state)
{
    run_two_lanes(*state, 2);
    assert_in_range(wait_ns(*state), 1, COMMIT_NS);
    send_offsets(*state, 2, 2);
    assert_int_equal(wait_ns(*state), 0);
}

static void a_single_client_is_not_awaited(void **state)
{
    run_two_lanes(*state, 1);
    assert_int_equal(wait_ns(*state), 0);
}

static void a_lane_that_was_late_is_not_awaited(void **state)
{
    struct fixture *f = *state;

    run_two_lanes(f, 2);
    f->now_ns += COMMIT_NS;
    send_offsets(f, 2, 2);
    commit_in(f, COMMIT_NS);
    send_offsets(f, 1, 2);
    assert_int_equal(wait_ns(f), 0);
}

static void another_command_or_a_full_entry_ends_the_wait(void **state)
{
    struct fixture *f = *state;

    run_two_lanes(f, 2);
    gathering_on_command(&f->g, 1, &(MetaCommand){.body_case = META_COMMAND__BODY_CREATE_TOPICS},
                         f->now_ns);
    assert_int_equal(wait_ns(f), 0);
    gathering_on_entry(&f->g, true, f->now_ns);
    gathering_on_commit(&f->g, f->now_ns);
    report(f, 0);
    assert_int_equal(wait_ns(f), 0);
}

static void as_many_enrolments_are_awaited_as_came_together_last_time(void **state)
{
    struct fixture *f = *state;

    for (int32_t epoch = 0; epoch < 4; epoch++) {
        enrol(f, 1, epoch);
        assert_int_equal(wait_ns(f) > 0, epoch == 1 || epoch == 2);
        f->now_ns += epoch == 2 ? COMMIT_NS : 1;
        enrol(f, 2, epoch);
        assert_int_equal(wait_ns(f), 0);
        commit_in(f, COMMIT_NS);
    }
}

static void a_report_joins_the_next_command_unless_a_transaction_awaits_it(void **state)
{
    report(*state, 0);
    assert_in_range(wait_ns(*state), 1, COMMIT_NS);
    send_offsets(*state, 1, 1);
    assert_int_equal(wait_ns(*state), 0);
    commit_in(*state, COMMIT_NS);
    report(*state, 1);
    assert_int_equal(wait_ns(*state), 0);
}

static void the_older_protocol_enrols_in_the_entry_of_the_reports(void **state)
{
    MetaTxnEnd ending = {.commit = true};
    MetaTxnProducer producer = {.coordinator_epoch = 1};
    MetaTxnEnrol addition = {.producer = &producer};
    MetaGroupBatch__Item end = {.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_END,
                                .txn_end = &ending};
    MetaGroupBatch__Item add = {.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_ENROL,
                                .txn_enrol = &addition};

    for (int i = 0; i < 3; i++) {
        send_items(*state, 1, &end, 1);
        assert_int_equal(wait_ns(*state), 0);
        commit_in(*state, COMMIT_NS);
        report(*state, 1);
        send_items(*state, 1, &add, 1);
        assert_int_equal(wait_ns(*state) > 0, i > 0);
        report(*state, 1);
        assert_int_equal(wait_ns(*state), 0);
        commit_in(*state, COMMIT_NS);
    }
}

static void the_wait_is_bounded_on_slow_disks_and_absent_on_fast_ones(void **state)
{
    set_disk(*state, 100 * GATHERING_NS_MAX);
    report(*state, 0);
    assert_in_range(wait_ns(*state), COMMIT_NS, GATHERING_NS_MAX);
    set_disk(*state, GATHERING_NS_MIN / 2);
    report(*state, 0);
    assert_int_equal(wait_ns(*state), 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_busy_lane_is_awaited),
        TEST(a_single_client_is_not_awaited),
        TEST(a_lane_that_was_late_is_not_awaited),
        TEST(another_command_or_a_full_entry_ends_the_wait),
        TEST(as_many_enrolments_are_awaited_as_came_together_last_time),
        TEST(a_report_joins_the_next_command_unless_a_transaction_awaits_it),
        TEST(the_older_protocol_enrols_in_the_entry_of_the_reports),
        TEST(the_wait_is_bounded_on_slow_disks_and_absent_on_fast_ones),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
