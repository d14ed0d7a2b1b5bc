/* Metrics that are collected together, and ratios over a recent window. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "protocol/base/metric_set.h"
#include "protocol/base/recent_ratio.h"
#include "tests/support/c/test_env.h"

#define SECOND_NS UINT64_C(1000000000)

static void collect(void *ctx, struct metric_lines *const *out)
{
    int *calls = ctx;

    ++*calls;
    metric_count(out[0], "", *calls);
    metric_count(out[1], "topic=\"t\"", INT64_MAX);
}

/* The set is collected once in each scrape. A member without help joins the node's total. */
static void set_is_collected_once_and_sorted_by_name(void **state)
{
    static const struct metric_description set[] = {{METRIC_GAUGE, "c", "Calls"},
                                                    {METRIC_COUNTER, "a_total", NULL},
                                                    {METRIC_GAUGE, "b", "No series"}};
    struct test_env env;
    struct counter total = {7};
    int calls = 0;
    size_t size;

    (void)state;
    test_env_init(&env);

    struct metrics *m = metrics_new(&env.env);

    metrics_add(m, METRIC_COUNTER, "a_total", "", "Total", &total);
    metrics_add_set(m, set, ARRAY_COUNT(set), collect, &calls);
    free(metrics_scrape(m, &size));

    char *text = metrics_scrape(m, &size);

    assert_string_equal(text, "# HELP a_total Total\n# TYPE a_total counter\n"
                              "a_total 7\na_total{topic=\"t\"} 9223372036854775807\n"
                              "# HELP b No series\n# TYPE b gauge\n"
                              "# HELP c Calls\n# TYPE c gauge\nc 2\n");
    free(text);
    metrics_free(m);
    test_env_deinit(&env);
}

static int rate_at(struct recent_ratio *r, uint64_t second, double total)
{
    struct ratio_reading now = {second * SECOND_NS, total, (double)second};
    double rate = -1;

    assert_true(recent_ratio_read(r, now, &rate));
    return (int)rate;
}

/* 600 events happen in the first ten seconds, and none afterwards. */
static void ratio_forgets_old_events_however_often_it_is_read(void **state)
{
    struct recent_ratio r = {0};

    (void)state;
    assert_int_equal(rate_at(&r, 10, 600), 60);
    assert_int_equal(rate_at(&r, 10, 600), 60);
    assert_int_equal(rate_at(&r, 30, 600), 20);
    assert_int_equal(rate_at(&r, 50, 600), 12);
    assert_int_equal(rate_at(&r, 60, 600), 0);
}

static void mean_of_nothing_has_no_value(void **state)
{
    struct recent_ratio r = {0};
    double mean;

    (void)state;
    assert_false(recent_ratio_read(&r, (struct ratio_reading){.at_ns = SECOND_NS}, &mean));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(set_is_collected_once_and_sorted_by_name),
        cmocka_unit_test(ratio_forgets_old_events_however_often_it_is_read),
        cmocka_unit_test(mean_of_nothing_has_no_value),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
