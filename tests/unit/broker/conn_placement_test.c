/* The rule that places connections on workers (WP1 to WP6), and the default number of workers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "broker/config/config_workers.h"
#include "broker/network/conn_placement.h"

#define PERCENT(n) (LOAD_CORE * (n) / 100)
#define STEP_NS    UINT64_C(250000000)
#define WORKERS    16

struct fixture {
    struct conn_placement p;
    uint64_t now_ns;
    int changes;
};

static struct fixture node_of(int workers, int cores)
{
    struct fixture f = {.now_ns = 1};

    conn_placement_init(&f.p, workers, cores);
    return f;
}

/* A load with many waits, as that of replication. */
static struct conn_placement_totals replicated(int64_t percent)
{
    return (struct conn_placement_totals){.load = PERCENT(percent),
                                          .wait_load = PERCENT(percent) / 4};
}

static int run(struct fixture *f, struct conn_placement_totals t, int steps)
{
    int width = 0;

    for (int i = 0; i < steps; i++) {
        int before = f->p.width;

        f->now_ns += STEP_NS;
        width = conn_placement_update(&f->p, &t, f->now_ns);
        f->changes += f->p.width != before;
    }
    return width;
}

static void a_new_connection_avoids_stalled_and_busy_workers(UNUSED void **state)
{
    struct conn_placement_worker w[] = {{.connections = 1}, {.connections = 2}, {.connections = 3}};

    assert_int_equal(conn_placement_of_new(w, 3), 0);
    w[0].load = PERCENT(30);
    assert_int_equal(conn_placement_of_new(w, 3), 0);
    w[0].load = PERCENT(60);
    assert_int_equal(conn_placement_of_new(w, 3), 1);
    w[1].is_stalled = true;
    assert_int_equal(conn_placement_of_new(w, 3), 2);
    w[2].is_stalled = true;
    assert_int_equal(conn_placement_of_new(w, 3), 0);
    w[0].is_stalled = true;
    assert_int_equal(conn_placement_of_new(w, 3), 0);
}

static void the_width_grows_with_the_load(UNUSED void **state)
{
    struct fixture large = node_of(60, 64), small = node_of(WORKERS, 2);

    assert_int_equal(run(&large, replicated(40), 100), 1);
    assert_int_equal(run(&large, replicated(41), 1), 2);
    assert_int_equal(run(&large, replicated(400), 1), 16);
    assert_int_equal(run(&large, replicated(5000), 1), 60);
    assert_int_equal(run(&small, replicated(40), 100), 1);
    assert_int_equal(run(&small, replicated(50), 1), WORKERS);
}

static void a_load_without_waits_or_without_memory_is_spread(UNUSED void **state)
{
    struct fixture f = node_of(WORKERS, WORKERS), g = f;
    struct conn_placement_totals starved = replicated(5);

    starved.lacks_memory = true;
    assert_int_equal(run(&f, (struct conn_placement_totals){.load = PERCENT(5)}, 1), WORKERS);
    assert_int_equal(run(&g, starved, 1), WORKERS);
}

static void the_width_shrinks_late(UNUSED void **state)
{
    struct fixture f = node_of(WORKERS, WORKERS);

    assert_int_equal(run(&f, replicated(45), 1), 2);
    assert_int_equal(run(&f, replicated(31), 1000), 2);
    assert_int_equal(run(&f, replicated(29), 12), 2);
    assert_int_equal(run(&f, replicated(29), 1), 1);
}

static void a_load_at_a_threshold_changes_the_width_once(UNUSED void **state)
{
    struct fixture f = node_of(WORKERS, WORKERS);

    for (int i = 0; i < 100; i++)
        run(&f, replicated(i % 2 == 0 ? 35 : 45), 40);
    assert_int_equal(f.changes, 1);
}

static void bursts_keep_the_width(UNUSED void **state)
{
    struct fixture f = node_of(WORKERS, WORKERS);

    for (int i = 0; i < 100; i++) {
        run(&f, replicated(400), 4);
        run(&f, replicated(10), 40);
    }
    assert_int_equal(f.changes, 5);
    assert_int_equal(run(&f, replicated(10), 400), 1);
}

static void an_idle_node_keeps_its_width(UNUSED void **state)
{
    struct fixture f = node_of(WORKERS, WORKERS);

    assert_int_equal(run(&f, (struct conn_placement_totals){.load = LOAD_IDLE - 1}, 1000), 0);
    assert_int_equal(run(&f, replicated(10), 1), 1);
}

static void a_connection_outside_the_width_moves_in(UNUSED void **state)
{
    struct conn_placement_worker w[] = {{.load = PERCENT(30)}, {.load = PERCENT(20)}, {.load = 1}};

    assert_int_equal(conn_placement_of_busy(w, 2, 2, 1), 1);
    assert_int_equal(conn_placement_of_busy(w, 1, 2, 1), 0);
    assert_int_equal(conn_placement_of_busy(w, 0, 2, 1), 2);
    w[0].is_stalled = true;
    assert_int_equal(conn_placement_of_busy(w, 1, 2, 1), 2);
}

static void a_workers_only_connection_stays(UNUSED void **state)
{
    const struct conn_placement_worker w[] = {{.load = PERCENT(100)}, {.load = 0}};

    assert_int_equal(conn_placement_of_busy(w, 2, 0, PERCENT(100)), 0);
    assert_int_equal(conn_placement_of_busy(w, 2, 0, PERCENT(50)), 1);
}

/* Connections of unequal loads begin on one worker. Each measurement is off by up to a tenth. */
static void connections_even_out_and_then_stay(UNUSED void **state)
{
    enum { COUNT = 50 };
    int on[COUNT] = {0}, late_moves = 0;
    int64_t loads[COUNT], total = 0, most = 0;
    uint32_t random = 1;

    for (int round = 0; round < 200; round++) {
        struct conn_placement_worker w[WORKERS] = {{0}};

        total = most = 0;
        for (int c = 0; c < COUNT; c++) {
            random = random * 1664525 + 1013904223;
            loads[c] = PERCENT(1 + c % 5) * (90 + (random >> 16) % 21) / 100;
            w[on[c]].load += loads[c];
            total += loads[c];
        }
        for (int c = 0; c < COUNT; c++) {
            int to = conn_placement_of_busy(w, WORKERS, on[c], loads[c]);

            late_moves += round >= 100 && to != on[c];
            w[on[c]].load -= loads[c];
            w[to].load += loads[c];
            on[c] = to;
        }
        for (int i = 0; i < WORKERS; i++)
            most = MAX(most, w[i].load);
    }
    assert_true(most * WORKERS < total * 3 / 2);
    assert_int_equal(late_moves, 0);
}

static void the_default_uses_nearly_all_cores(UNUSED void **state)
{
    static const int cases[][2] = {{1, 1}, {2, 1}, {4, 3}, {16, 15}, {64, 60}, {2048, 1024}};

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_int_equal(config_default_workers(cases[i][0], INT64_MAX), cases[i][1]);
    assert_int_equal(config_default_workers(64, 4), 4);
    assert_int_equal(config_default_workers(4, 64), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_connection_avoids_stalled_and_busy_workers),
        cmocka_unit_test(the_width_grows_with_the_load),
        cmocka_unit_test(a_load_without_waits_or_without_memory_is_spread),
        cmocka_unit_test(the_width_shrinks_late),
        cmocka_unit_test(a_load_at_a_threshold_changes_the_width_once),
        cmocka_unit_test(bursts_keep_the_width),
        cmocka_unit_test(an_idle_node_keeps_its_width),
        cmocka_unit_test(a_connection_outside_the_width_moves_in),
        cmocka_unit_test(a_workers_only_connection_stays),
        cmocka_unit_test(connections_even_out_and_then_stay),
        cmocka_unit_test(the_default_uses_nearly_all_cores),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
