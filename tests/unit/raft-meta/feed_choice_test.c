/* Which voter an observer follows. */
#include "raft-meta/quorum/feed_choice.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define VOTERS 3
#define LAN_NS 100000u

static int setup(void **state)
{
    struct feed_candidate *v = test_calloc(VOTERS, sizeof *v);

    v[0] = (struct feed_candidate){.node_id = 30, .is_current = true, .round_trip_ns = LAN_NS};
    v[1] = (struct feed_candidate){.node_id = 10, .is_current = true, .round_trip_ns = LAN_NS};
    v[2] = (struct feed_candidate){.node_id = 20, .is_current = true, .round_trip_ns = LAN_NS};
    v[1].leads = true;
    *state = v;
    return 0;
}

static int teardown(void **state)
{
    test_free(*state);
    return 0;
}

static int32_t choose(const struct feed_candidate *v, uint32_t in_cluster, uint32_t in_rack)
{
    return feed_choose(v, VOTERS, (struct feed_rank){in_cluster, in_rack});
}

static void observers_take_turns_among_the_followers(void **state)
{
    for (uint32_t rank = 0; rank < 6; rank++)
        assert_int_equal(choose(*state, rank, 0), rank % 2 == 0 ? 20 : 30);
    assert_int_equal(feed_choose(*state, 0, (struct feed_rank){0}), -1);
}

static void the_own_rack_outranks_a_follower(void **state)
{
    struct feed_candidate *v = *state;

    v[1].shares_rack = true;
    assert_int_equal(choose(v, 0, 0), 10);
    v[0].shares_rack = true;
    assert_int_equal(choose(v, 0, 0), 30);
    v[2].shares_rack = true;
    assert_int_equal(choose(v, 1, 0), 20);
    assert_int_equal(choose(v, 0, 1), 30);
}

/* The observer's own commits would travel there and back. */
static void a_distant_follower_is_passed_over(void **state)
{
    struct feed_candidate *v = *state;

    v[2].round_trip_ns = LAN_NS + FEED_NEAR_NS;
    assert_int_equal(choose(v, 0, 0), 20);
    v[2].round_trip_ns++;
    assert_int_equal(choose(v, 0, 0), 30);
    v[0].round_trip_ns = UINT64_MAX;
    assert_int_equal(choose(v, 0, 0), 10);
}

static void a_voter_that_is_not_current_comes_last(void **state)
{
    struct feed_candidate *v = *state;

    v[2] = (struct feed_candidate){.node_id = 20, .shares_rack = true, .round_trip_ns = 1};
    v[0].round_trip_ns = v[1].round_trip_ns = 10 * FEED_NEAR_NS;
    assert_int_equal(choose(v, 0, 0), 30);
    v[0].is_current = false;
    assert_int_equal(choose(v, 0, 0), 10);
    v[1].is_current = false;
    assert_int_equal(choose(v, 0, 0), 20);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(observers_take_turns_among_the_followers),
        TEST(the_own_rack_outranks_a_follower),
        TEST(a_distant_follower_is_passed_over),
        TEST(a_voter_that_is_not_current_comes_last),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
