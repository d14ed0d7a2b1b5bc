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
    bool poll_varies; /* evenly, from a half to one and a half times `poll_ms` */
    bool jobs_vary;   /* about exponentially, with `record_ms` as the mean */
    bool renews;
    bool fetches_ahead; /* so the restart precedes its late acknowledgement */
    struct share_pace pace;
    uint64_t now_ns, random;
    int expiries;
    int overlong_polls; /* their first job alone took longer than the lock time */
    int64_t records;
};

static int64_t below(struct member *m, int64_t bound)
{
    m->random = m->random * 6364136223846793005U + 1442695040888963407U;
    return (int64_t)(m->random >> 33) % bound;
}

static int64_t job_ms(struct member *m)
{
    int64_t steps = 1;

    if (!m->jobs_vary)
        return m->record_ms;
    while (below(m, 20) != 0)
        steps++;
    return m->record_ms * steps / 20;
}

static void restart(struct member *m)
{
    share_pace_restart(&m->pace, LOCK_MS, m->now_ns);
}

/* Polls a backlog so many times, and returns the size of the last delivery. */
static int32_t work(struct member *m, int polls)
{
    int32_t count = 0;

    for (int i = 0; i < polls; i++) {
        int64_t took_ms = m->poll_varies ? m->poll_ms / 2 + below(m, m->poll_ms) : m->poll_ms;

        count = MIN(share_pace_limit(&m->pace), ASKED);
        took_ms += job_ms(m);
        m->overlong_polls += took_ms >= LOCK_MS;
        for (int32_t k = 1; k < count; k++)
            took_ms += job_ms(m);

        bool is_late = took_ms >= LOCK_MS && !m->renews;

        share_pace_on_delivery(&m->pace, ++m->now_ns);
        m->now_ns += ns_of_ms(took_ms);
        m->expiries += is_late;
        m->records += count;
        if (is_late && m->fetches_ahead)
            restart(m);
        share_pace_on_finished(&m->pace, count, is_late, LOCK_MS, m->now_ns);
        if (is_late && !m->fetches_ahead)
            restart(m);
    }
    return count;
}

/* One poll takes two lock times. */
static void suffer_outage(struct member *m)
{
    int64_t poll_ms = m->poll_ms;

    m->poll_ms = (int64_t)2 * LOCK_MS;
    work(m, 1);
    m->poll_ms = poll_ms;
}

static void a_fixed_cost_keeps_full_deliveries_and_regains_them(void **state)
{
    (void)state;
    for (int64_t ms = 4000; ms < 90000; ms += 1000) {
        struct member m = {.poll_ms = ms, .renews = ms >= LOCK_MS};

        for (int i = 0; i < 50; i++)
            assert_int_equal(work(&m, 1), ASKED);
        m.now_ns += ns_of_ms(LOCK_MS);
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
    for (int i = 0; i < 30; i++)
        assert_int_equal(work(&m, 1), ASKED);
    m.poll_ms = 28000; /* so near the lock time, smaller deliveries are tried first */
    assert_int_equal(work(&m, 30), ASKED);
    assert_int_equal(m.expiries, 0);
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

/* No size saves a job that takes longer than the lock time by itself. */
static void jobs_of_varying_length_rarely_expire(void **state)
{
    (void)state;
    for (int64_t ms = 1000; ms <= 8000; ms += 1000) {
        int avoidable = 0;

        for (uint64_t seed = 0; seed < 50; seed++) {
            struct member m = {.record_ms = ms, .jobs_vary = true, .random = seed};

            restart(&m);
            work(&m, 200);
            avoidable += m.expiries - m.overlong_polls;
        }
        assert_in_range(avoidable, 0, 50 * 200 / 100);
    }
}

static void a_fixed_cost_may_vary_and_be_only_a_part(void **state)
{
    static const struct member members[] = {
        {.poll_ms = 15000, .poll_varies = true},
        {.poll_ms = 5000, .record_ms = 10},
        {.poll_ms = 10000, .record_ms = 20},
        {.poll_ms = 10000, .poll_varies = true, .record_ms = 20, .jobs_vary = true},
    };

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(members); i++) {
        int64_t records = 0;

        for (uint64_t seed = 0; seed < 10; seed++) {
            struct member m = members[i];

            m.random = seed;
            restart(&m);
            work(&m, 200);
            assert_int_equal(m.expiries, 0);
            records += m.records;
        }
        assert_in_range(records / 10 / 200, ASKED * 85 / 100, ASKED);
    }
}

static void outages_during_trials_do_not_add_up(void **state)
{
    struct member m = {.poll_ms = 10000};

    (void)state;
    restart(&m);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(work(&m, 2), 2);
        suffer_outage(&m);
        assert_int_equal(work(&m, 16 + 9), ASKED);
        suffer_outage(&m);
    }
}

static void an_expiry_sets_back_only_idle_or_stuck_members(void **state)
{
    struct member m = {.poll_ms = 3000};

    (void)state;
    work(&m, 5);
    restart(&m);
    assert_int_equal(work(&m, 1), ASKED);
    m.now_ns += ns_of_ms(LOCK_MS);
    restart(&m);
    assert_int_equal(work(&m, 1), 1);
}

/* The expired jobs may be much slower than those that it has had. */
static void a_quick_member_has_no_bulk_size_after_a_pause(void **state)
{
    struct member m = {.poll_ms = 3000};

    (void)state;
    work(&m, 1);
    m.poll_ms = 10;
    work(&m, 1);
    restart(&m);
    assert_int_equal(work(&m, 1), 1);
}

static void a_trial_that_is_acknowledged_in_parts_fails_too(void **state)
{
    struct member m = {.record_ms = 20000};

    (void)state;
    restart(&m);
    work(&m, 1);
    assert_int_equal(share_pace_limit(&m.pace), 2);
    share_pace_on_delivery(&m.pace, m.now_ns);
    for (int k = 0; k < 2; k++) {
        m.now_ns += ns_of_ms(m.record_ms);
        share_pace_on_finished(&m.pace, 1, k == 1, LOCK_MS, m.now_ns);
    }
    restart(&m);
    work(&m, 16);
    assert_int_equal(m.expiries, 0);
}

static void a_restart_forgets_quicker_jobs(void **state)
{
    struct member m = {.record_ms = 1};

    (void)state;
    (void)work(&m, 5);
    m.now_ns += ns_of_ms(LOCK_MS);
    m.record_ms = LOCK_MS / 12;
    restart(&m);
    assert_int_equal(work(&m, 2), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_fixed_cost_keeps_full_deliveries_and_regains_them),
        cmocka_unit_test(a_fixed_cost_that_rises_is_learned),
        cmocka_unit_test(growth_stops_before_a_lock_expires),
        cmocka_unit_test(long_jobs_get_ever_fewer_trials),
        cmocka_unit_test(a_job_that_hung_is_no_fixed_cost),
        cmocka_unit_test(jobs_of_varying_length_rarely_expire),
        cmocka_unit_test(a_restart_forgets_quicker_jobs),
        cmocka_unit_test(a_fixed_cost_may_vary_and_be_only_a_part),
        cmocka_unit_test(outages_during_trials_do_not_add_up),
        cmocka_unit_test(an_expiry_sets_back_only_idle_or_stuck_members),
        cmocka_unit_test(a_quick_member_has_no_bulk_size_after_a_pause),
        cmocka_unit_test(a_trial_that_is_acknowledged_in_parts_fails_too),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
