/* The part of cmocka that crc32c_test.c uses. Debian's cross compiler comes without libraries, and
 * installing cmocka for arm64 would add a foreign architecture to the machine. */
#ifndef FLUXMQ_TESTS_ARM_CMOCKA_H
#define FLUXMQ_TESTS_ARM_CMOCKA_H

#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/check.h"

struct CMUnitTest {
    void (*run)(void **state);
};

#define cmocka_unit_test(function) ((struct CMUnitTest){function})
#define print_message              printf
#define assert_true(condition)     CHECK(condition)
#define assert_int_equal(a, b)     CHECK((a) == (b))
#define fail_msg(format, ...)      (fprintf(stderr, format "\n", __VA_ARGS__), exit(1))

#define cmocka_run_group_tests(tests, setup, teardown) run_tests(tests, ARRAY_COUNT(tests))

static inline int run_tests(const struct CMUnitTest *tests, size_t count)
{
    for (size_t i = 0; i < count; i++)
        tests[i].run(NULL);
    return 0;
}

#endif
