/* The lab's schedule, with an application that exists only as its progress. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "broker/lab/schedule.h"

#define BIT(kind) (1U << (kind))

struct round {
    char order[100]; /* a letter for each fault */
    unsigned kinds;
    int64_t unfed_at_last_fault, unfed;
};

/* The application starts for `start_ms`, and then springs each trap at once. */
static struct round play(struct schedule_options o, int64_t start_ms)
{
    struct traffic_progress p = {0};
    struct schedule_view v = {.progress = &p, .started_ms = 1, .unfed = o.is_fed ? 1000 : 0};
    struct round r = {0};
    struct schedule s;

    o.nodes = 3;
    o.output = "out";
    schedule_init(&s, &o, 1);
    for (v.now_ms = 100; v.now_ms < start_ms + 30000; v.now_ms += 100) {
        if (v.now_ms > start_ms) {
            memset(p.has_used, true, sizeof p.has_used);
            p.has_acks_all = true;
            p.polled_ms = p.fetched_ms = p.produced_ms = p.committed_ms = v.now_ms;
        }

        struct schedule_order order = schedule_next(&s, &v);

        v.unfed -= v.unfed > 0 ? schedule_feed(&s, &v) : 0;
        if (order.action != SCHEDULE_ARM)
            continue;
        assert_true(v.now_ms > start_ms);
        assert_true(o.has_verdict || order.fault.error == ERR_NONE);
        r.order[strlen(r.order)] = (char)('a' + order.fault.kind);
        r.kinds |= BIT(order.fault.kind);
        r.unfed_at_last_fault = v.unfed;
    }
    r.unfed = v.unfed;
    return r;
}

static struct round verdict_round(int64_t seed, int64_t start_ms)
{
    return play((struct schedule_options){seed, .has_verdict = true, .is_fed = true}, start_ms);
}

static void the_seed_decides_and_a_slow_start_does_not(UNUSED void **state)
{
    struct round quick = verdict_round(1, 0), slow = verdict_round(1, 20000);
    struct round other = verdict_round(2, 0);

    assert_string_equal(quick.order, slow.order);
    assert_string_not_equal(quick.order, other.order);
}

static void a_round_has_every_fault_and_input_for_each(UNUSED void **state)
{
    struct round r = verdict_round(3, 0);

    assert_int_equal(r.kinds, BIT(FAULT_HEAL) - 1);
    assert_in_range(r.unfed_at_last_fault, 1, 999);
    assert_int_equal(r.unfed, 0);
}

static void a_suite_gets_only_what_clients_ride_out(UNUSED void **state)
{
    unsigned harsh = BIT(FAULT_REBALANCE) | BIT(FAULT_FENCE_PRODUCER) | BIT(FAULT_KILL_APP) |
                     BIT(FAULT_ABORTED_INPUT);

    assert_int_equal(play((struct schedule_options){.seed = 4}, 0).kinds,
                     BIT(FAULT_HEAL) - 1 - harsh);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_seed_decides_and_a_slow_start_does_not),
        cmocka_unit_test(a_round_has_every_fault_and_input_for_each),
        cmocka_unit_test(a_suite_gets_only_what_clients_ride_out),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
