/* The longest turn of the meta thread. The test's CPU clock is its only clock. */
#include "broker/cluster/meta_turns.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "tests/support/c/test_env.h"

static void assert_scraped(struct metrics *m, const char *line)
{
    size_t size;
    char *text = metrics_scrape(m, &size);

    assert_non_null(strstr(text, line));
    free(text);
}

static void take_turn(struct test_env *t, struct meta_turns *turns, int64_t ms)
{
    test_env_advance_ms(t, ms);
    meta_turns_on_turn_end(turns);
}

static void the_longest_turn_is_shown_for_one_to_two_windows(void **state)
{
    const int64_t window_ms = META_TURN_WINDOW_NS / 1000000;
    struct meta_turns turns = {.env = NULL};
    struct test_env t;

    (void)state;
    test_env_init(&t);

    struct metrics *m = metrics_new(&t.env);

    meta_turns_register(&turns, &t.env, m);
    take_turn(&t, &turns, 5000); /* the start of the node does not count */
    take_turn(&t, &turns, 250);
    take_turn(&t, &turns, 10);
    assert_scraped(m, "\nfluxmq_meta_long_turns_total 1\n");
    test_env_advance_ms(&t, window_ms - 10);
    assert_scraped(m, "\nfluxmq_meta_turn_cpu_max_seconds 0.25\n");
    test_env_advance_ms(&t, window_ms + 10);
    assert_scraped(m, "\nfluxmq_meta_turn_cpu_max_seconds 0\n");
    metrics_free(m);
    test_env_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_longest_turn_is_shown_for_one_to_two_windows),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
