/* How long a follower lets its Fetch wait (F16 of replication/README.md). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/replicas/fetchers.h"
#include "replication/partition.h"

#define MS            UINT64_C(1000000)
#define ROUND_TRIP_MS 30

/* A record arrives just after the leader has sent an empty response. The follower needs one round
 * trip to ask again and another to report the record. The tick comes just before that report. */
static bool is_dropped_after(int32_t wait_ms, int64_t lag_max_ms)
{
    const struct partition_state state = {
        .leader = 1,
        .replicas = {1, 2},
        .replica_count = 2,
        .isr = {1, 2},
        .isr_broker_epochs = {7, 8},
        .isr_count = 2,
        .live_broker_epochs = {7, 8},
        .effective_min_isr = 1,
    };
    const struct replica_fetch fetch = {.replica = 2, .broker_epoch = 8, .durable_end_offset = -1};
    struct partition *p = partition_new(1, 0);
    struct log_view log = {.log_end_offset = 0};
    struct effects effects;
    uint64_t now_ns = 0;

    partition_on_state(p, &state, &log, now_ns, &effects);
    assert_int_equal(partition_on_replica_fetch(p, &fetch, &log, now_ns, &effects), ERR_NONE);
    now_ns += (uint64_t)wait_ms * MS;
    log.log_end_offset++;
    partition_on_log(p, &log, now_ns, &effects);
    now_ns += ROUND_TRIP_MS * MS;
    assert_int_equal(partition_on_replica_fetch(p, &fetch, &log, now_ns, &effects), ERR_NONE);
    now_ns += ROUND_TRIP_MS * MS;
    partition_on_tick(p, &log, (uint64_t)lag_max_ms * MS, now_ns, &effects);
    partition_free(p);
    return effects.count > 0 && effects.list[0].kind == EFFECT_ALTER_ISR;
}

static void an_idle_follower_stays_in_the_isr_after_its_longest_wait(void **state)
{
    (void)state;
    assert_true(is_dropped_after(1000, 1000));
    for (int32_t wait_max_ms = 0; wait_max_ms <= 1000; wait_max_ms += 50)
        assert_false(is_dropped_after(fetchers_wait_ms(wait_max_ms, 1000), 1000));
}

static void only_a_wait_above_half_of_the_lag_time_is_shortened(void **state)
{
    (void)state;
    assert_int_equal(fetchers_wait_ms(500, 30000), 500);
    assert_int_equal(fetchers_wait_ms(15001, 30000), 15000);
    assert_int_equal(fetchers_wait_ms(INT32_MAX, INT64_MAX), INT32_MAX);
    assert_int_equal(fetchers_wait_ms(0, 30000), 0);
    assert_int_equal(fetchers_wait_ms(1, 1), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_follower_stays_in_the_isr_after_its_longest_wait),
        cmocka_unit_test(only_a_wait_above_half_of_the_lag_time_is_shortened),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
