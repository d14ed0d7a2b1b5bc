/* SH7 for members whose polls have a fixed cost, a cost for each record, or both. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/share/share_pace.h"
#include "protocol/base/env.h"

#define LOCK_MS 30000
#define ASKED   500

struct member {
    int64_t poll_ms, record_ms;
    bool renews;
    bool fetches_ahead; /* so the restart precedes its late acknowledgement */
    struct share_pace pace;
    uint64_t now_ns;
    int expiries;
};

static void restart(struct member *m)
{
    share_pace_restart(&m->pace, LOCK_MS, m->now_ns);
}

/* Polls a backlog so many times, and returns the size of the last delivery. */
static int32_t work(struct member *m, int polls)
{
    int32_t count = 0;

    for (int i = 0; i < polls; i++) {
        count = MIN(share_pace_limit(&m->pace, LOCK_MS), ASKED);

        int64_t took_ms = m->poll_ms + count * m->record_ms;
        bool is_late = took_ms >= LOCK_MS && !m->renews;

        share_pace_on_delivery(&m->pace, ++m->now_ns);
        m->now_ns += ns_of_ms(took_ms);
        m->expiries += is_late;
        if (is_late && m->fetches_ahead)
            restart(m);
        if (is_late)
            share_pace_on_late(&m->pace);
        share_pace_on_finished(&m->pace, count, LOCK_MS, m->now_ns);
        if (is_late && !m->fetches_ahead)
            restart(m);
    }
    return count;
}

static void a_fixed_cost_keeps_full_deliveries_and_regains_them(void **state)
{
    (void)state;
    for (int64_t ms = 4000; ms < 90000; ms += 1000) {
        struct member m = {.poll_ms = ms, .renews = ms >= LOCK_MS};

        for (int i = 0; i < 50; i++)
            assert_int_equal(work(&m, 1), ASKED);
        restart(&m);
        assert_int_equal(work(&m, 1), 1);
        assert_int_equal(work(&m, 9), ASKED);
    }
}

static void a_fixed_cost_that_rises_is_learned(void **state)
{
    struct member m = {.poll_ms = 100};

    (void)state;
    restart(&m);
    assert_int_equal(work(&m, 20), ASKED);
    m.poll_ms = 20000;
    assert_int_equal(work(&m, 30), ASKED);
}

static void growth_stops_before_a_lock_expires(void **state)
{
    (void)state;
    for (int64_t poll_ms = 0; poll_ms < LOCK_MS; poll_ms += 500)
        for (int64_t ms = 1; poll_ms + 2 * ms < LOCK_MS; ms += 1 + ms / 8) {
            struct member m = {.poll_ms = poll_ms, .record_ms = ms};

            restart(&m);
            work(&m, 50);
            assert_int_equal(m.expiries, 0);
        }
}

static void long_jobs_get_ever_fewer_trials(void **state)
{
    (void)state;
    for (int ahead = 0; ahead < 2; ahead++) {
        struct member m = {.record_ms = 20000, .fetches_ahead = ahead};

        restart(&m);
        assert_int_equal(work(&m, 4000), 1);
        assert_int_equal(m.expiries, 3);
    }
}

static void a_job_that_hung_is_no_fixed_cost(void **state)
{
    struct member m = {.record_ms = 3600000};

    (void)state;
    restart(&m);
    assert_int_equal(work(&m, 1), 1);
    m.record_ms = 400;
    assert_int_equal(work(&m, 50), LOCK_MS / 4 / 400);
    assert_int_equal(m.expiries, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_fixed_cost_keeps_full_deliveries_and_regains_them),
        cmocka_unit_test(a_fixed_cost_that_rises_is_learned),
        cmocka_unit_test(growth_stops_before_a_lock_expires),
        cmocka_unit_test(long_jobs_get_ever_fewer_trials),
        cmocka_unit_test(a_job_that_hung_is_no_fixed_cost),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
