/* The window of a throttle, on a clock that the test moves. */
#include <setjmp.h>
#include <stdlib.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "replication/throttle.h"
#include "tests/support/c/test_env.h"

#define SECOND_NS 1000000000ull
#define MB        1000000

struct fixture {
    struct test_env t;
    struct throttle *throttle; /* 11 samples of a second */
    uint64_t now_ns;
};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    test_env_init(&f->t);
    f->throttle = throttle_new(&f->t.env, 11, SECOND_NS);
    f->now_ns = 1000 * SECOND_NS;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    throttle_free(f->throttle);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

static bool is_open(struct fixture *f)
{
    return throttle_until_ns(f->throttle, f->now_ns) == 0;
}

/* Moves pieces as soon as they may go. -> bytes per second over all that time */
static double fill(struct fixture *f, int64_t bytes, size_t piece)
{
    uint64_t began_ns = f->now_ns;

    for (int64_t moved = 0; moved < bytes; moved += (int64_t)piece) {
        uint64_t until_ns;

        while ((until_ns = throttle_until_ns(f->throttle, f->now_ns)) != 0) {
            assert_true(until_ns > f->now_ns); /* whoever waits for it does not spin */
            f->now_ns = until_ns;
        }
        throttle_count(f->throttle, piece, f->now_ns);
    }
    return (double)bytes * 1e9 / (double)(f->now_ns - began_ns);
}

static void without_a_limit_nothing_waits(void **state)
{
    struct fixture *f = *state;

    throttle_count(f->throttle, (size_t)1 << 40, f->now_ns);
    assert_true(is_open(f));
    throttle_set_limit(f->throttle, 5 * MB);
    assert_false(is_open(f));
    throttle_set_limit(f->throttle, INT64_MAX);
    assert_true(is_open(f));
}

/* A second's worth goes at once; what is beyond it is made up for by the pause. */
static void a_large_piece_makes_a_long_pause(void **state)
{
    struct fixture *f = *state;

    throttle_set_limit(f->throttle, 5 * MB);
    throttle_count(f->throttle, 5 * MB, f->now_ns);
    assert_true(is_open(f));
    throttle_count(f->throttle, 5 * MB, f->now_ns);
    assert_in_range(throttle_until_ns(f->throttle, f->now_ns), f->now_ns + 2 * SECOND_NS,
                    f->now_ns + 2 * SECOND_NS + 10);
    f->now_ns += 2 * SECOND_NS - 1000;
    assert_false(is_open(f));
    f->now_ns += 2000;
    assert_true(is_open(f));
}

static void the_limit_holds_over_time(void **state)
{
    struct fixture *f = *state;
    double rate;

    throttle_set_limit(f->throttle, 5 * MB);
    rate = fill(f, 600 * MB, MB);
    assert_true(rate > 4.9 * MB && rate < 5.3 * MB);
    rate = throttle_rate(f->throttle, f->now_ns);
    assert_true(rate > 4.5 * MB && rate < 5.7 * MB);
    rate = fill(f, 600 * MB, 20 * MB); /* four seconds' worth each */
    assert_true(rate > 4.5 * MB && rate < 5.5 * MB);
}

/* What has not been used is not saved up beyond the window. */
static void silence_earns_no_burst(void **state)
{
    struct fixture *f = *state;

    throttle_set_limit(f->throttle, 5 * MB);
    (void)fill(f, 50 * MB, MB);
    f->now_ns += 3600 * SECOND_NS;
    assert_true(throttle_rate(f->throttle, f->now_ns) == 0);
    throttle_count(f->throttle, 6 * MB, f->now_ns);
    assert_false(is_open(f));
}

/* However low the limit is, something moves once nothing has for a whole window. */
static void nobody_starves(void **state)
{
    struct fixture *f = *state;

    for (int64_t limit = 0; limit < 3; limit++) {
        throttle_set_limit(f->throttle, limit);
        f->now_ns += 11 * SECOND_NS;
        assert_true(is_open(f));
        throttle_count(f->throttle, MB, f->now_ns);
        assert_in_range(throttle_until_ns(f->throttle, f->now_ns), f->now_ns + 11 * SECOND_NS,
                        f->now_ns + 11 * SECOND_NS + 1);
    }
}

/* Another thread may have read the clock before, and counts after. */
static void an_earlier_time_does_no_harm(void **state)
{
    struct fixture *f = *state;

    throttle_set_limit(f->throttle, 5 * MB);
    throttle_count(f->throttle, 6 * MB, f->now_ns);
    throttle_count(f->throttle, MB, f->now_ns - SECOND_NS);
    assert_false(throttle_until_ns(f->throttle, f->now_ns - SECOND_NS) == 0);
    assert_true(throttle_rate(f->throttle, f->now_ns - SECOND_NS) == 7 * MB);
}

static void one_sample_is_a_window_too(void **state)
{
    struct fixture *f = *state;

    throttle_free(f->throttle);
    f->throttle = throttle_new(&f->t.env, 1, SECOND_NS);
    throttle_set_limit(f->throttle, 5 * MB);
    throttle_count(f->throttle, 6 * MB, f->now_ns);
    assert_false(is_open(f));
    f->now_ns += SECOND_NS;
    assert_true(is_open(f));
}

#define t(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        t(without_a_limit_nothing_waits),
        t(a_large_piece_makes_a_long_pause),
        t(the_limit_holds_over_time),
        t(silence_earns_no_burst),
        t(nobody_starves),
        t(an_earlier_time_does_no_harm),
        t(one_sample_is_a_window_too),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
