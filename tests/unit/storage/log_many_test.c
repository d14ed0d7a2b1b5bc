/* What keeps a node with many logs small, and the order in which it visits them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "storage/dir/log_manager.h"
#include "storage/dir/log_order.h"
#include "tests/support/c/log_fixture.h"

static int setup(void **state)
{
    struct log_fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(f);
    log_fixture_open(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    log_fixture_deinit(*state);
    free(*state);
    return 0;
}

static void equal_configurations_are_shared_and_unused_ones_are_freed(void **state)
{
    struct log_fixture *f = *state;
    struct log_config config = f->config;
    struct log *other = log_new(f->log->dir, &f->id, &config);

    assert_ptr_equal(other->config, f->log->config);
    for (config.retention_ms = 1; config.retention_ms < 10; config.retention_ms++) {
        log_configure(other, &config);
        assert_int_equal(other->config->retention_ms, config.retention_ms);
        assert_int_equal(f->log->config->retention_ms, f->config.retention_ms);
        assert_int_equal(f->manager->shared.configs.copies.count, 2);
    }
    log_unref(other);
    assert_int_equal(f->manager->shared.configs.copies.count, 1);
}

static void unused_state_is_not_allocated(void **state)
{
    struct log_fixture *f = *state;

    for (int round = 0; round < 3; round++) {
        assert_int_equal(log_fixture_append(f, .value_bytes = 10), ERR_NONE);
        assert_false(log_has_own_producers(f->log));
        assert_null(f->log->cleaning.notes);
        assert_null(f->log->remembered);
        if (round == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
        log_fixture_open(f);
    }
}

static void logs_are_sorted_by_topic_partition_and_id(void **state)
{
    static const struct log_identity ids[] = {
        {"a", {{9}}, 2},   {"a", {{1}}, 10}, {"a", {{9}}, 10}, {"a", {{1}}, INT32_MAX},
        {"a-1", {{2}}, 0}, {"ab", {{3}}, 0}, {"b", {{1}}, 1},
    };
    enum { COUNT = ARRAY_COUNT(ids) };
    struct log_fixture *f = *state;
    struct log *wanted[COUNT], *logs[COUNT];

    for (size_t i = 0; i < COUNT; i++)
        wanted[i] = log_new(f->log->dir, &ids[i], &f->config);
    for (size_t step = 1; step < COUNT; step++) { /* COUNT is prime */
        for (size_t i = 0; i < COUNT; i++)
            logs[i] = wanted[(i + 1) * step % COUNT];
        log_order_sort(logs, COUNT, step);
        assert_memory_equal(logs, wanted, sizeof logs);
    }
    for (size_t i = 0; i < COUNT; i++)
        log_unref(wanted[i]);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(equal_configurations_are_shared_and_unused_ones_are_freed),
        TEST(unused_state_is_not_allocated),
        TEST(logs_are_sorted_by_topic_partition_and_id),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
