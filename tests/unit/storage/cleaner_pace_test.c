/* The cleaner's work is bounded by what was written (K14 to K16). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "tests/support/c/cleaner_fixture.h"

#define put        cleaner_fixture_put
#define roll       cleaner_fixture_roll
#define BACKOFF_MS 1000
#define DAY_MS     86400000

static void wait_ms(struct cleaner_fixture *c, int64_t ms)
{
    test_env_advance_ms(&c->f.t, ms);
    (void)test_env_run(&c->f.t);
}

static void enable(struct cleaner_fixture *c, int64_t backoff_ms)
{
    struct cleaner_config config = {.threads = 1,
                                    .backoff_ms = backoff_ms,
                                    .dedupe_buffer_bytes = 1 << 20,
                                    .load_factor = 0.9,
                                    .io_bytes_per_second = -1};

    log_configure(c->f.log, &c->f.config);
    log_manager_configure_cleaner(c->f.manager, &config);
    log_manager_allow_cleaning(c->f.manager, true);
    wait_ms(c, backoff_ms);
}

static int64_t rounds(const struct cleaner_fixture *c)
{
    struct log_cleaning_view view;

    log_cleaning_view(c->f.log, &view);
    return view.rounds;
}

/* Appends one batch of 512 KiB for each key from 0 to `count` - 1. */
static void put_table(struct cleaner_fixture *c, int count)
{
    size_t size = 512 << 10;
    char *record = xcalloc(size + 1, 1);

    for (int i = 0; i < count; i++) {
        int key_size = snprintf(record, size, "%d=", i);

        memset(record + key_size, 'v', size - (size_t)key_size);
        put(c, record, .timestamp_ms = c->f.t.unix_ms);
    }
    free(record);
    roll(c);
}

/* Every 100 ms, calls write() and lets the cleaner look, as it does after a round of any log. */
static void run_seconds(struct cleaner_fixture *c, int seconds,
                        void (*write)(struct cleaner_fixture *c))
{
    for (int i = 0; i < seconds * 10; i++) {
        write(c);
        log_manager_allow_cleaning(c->f.manager, false);
        log_manager_allow_cleaning(c->f.manager, true);
        wait_ms(c, 100);
    }
}

static void write_current(struct cleaner_fixture *c)
{
    put(c, "a=1", .timestamp_ms = c->f.t.unix_ms);
}

static void write_old(struct cleaner_fixture *c)
{
    put(c, "a=1", .timestamp_ms = c->f.t.unix_ms - INT64_C(7) * DAY_MS);
}

static void write_and_roll(struct cleaner_fixture *c)
{
    write_current(c);
    roll(c);
}

static void write_and_follow(struct cleaner_fixture *c)
{
    write_current(c);
    log_set_cleaning_target(c->f.log, log_end_offset(c->f.log));
}

static void write_tombstone(struct cleaner_fixture *c)
{
    char record[32];

    (void)snprintf(record, sizeof record, "k%lld=-", (long long)log_end_offset(c->f.log));
    put(c, record);
    roll(c);
    log_set_removal_offset(c->f.log, log_cleaned_offset(c->f.log));
}

/* K14: a clean part of 8 MiB allows a small round every 2 s, and the log gets no fewer. */
static void assert_paced(struct cleaner_fixture *c, void (*write)(struct cleaner_fixture *c))
{
    put_table(c, 16);
    enable(c, 100);
    run_seconds(c, 7, write);
    assert_in_range(rounds(c), 3, 4);
}

static void a_tiny_maximum_lag_is_paced(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.max_compaction_lag_ms = 1;
    assert_paced(c, write_current);
}

static void a_dirty_ratio_of_zero_is_paced(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.min_cleanable_dirty_ratio = 0;
    assert_paced(c, write_and_roll);
}

static void a_follower_that_chases_its_leader_is_paced(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.delete_retention_ms = 0;
    assert_paced(c, write_and_follow);
}

static void expiring_tombstones_are_paced(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.delete_retention_ms = 0;
    put(c, "first=-");
    assert_paced(c, write_tombstone);
}

static void a_tiny_log_is_cleaned_once_in_a_backoff(void **state)
{
    struct cleaner_fixture *c = *state;

    enable(c, BACKOFF_MS);
    run_seconds(c, 5, write_and_roll);
    assert_in_range(rounds(c), 5, 6);
}

static void a_large_round_does_not_wait(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.min_cleanable_dirty_ratio = 0.1;
    put_table(c, 16);
    enable(c, 100);
    put_table(c, 2);
    wait_ms(c, 100);
    assert_int_equal(rounds(c), 2);
}

/* K15. The rounds come after 0, 1, 3, 7, 15, 31 and 63 s. */
static void the_pauses_in_a_replay_double(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.max_compaction_lag_ms = DAY_MS;
    enable(c, BACKOFF_MS);
    run_seconds(c, 60, write_old);
    assert_int_equal(rounds(c), 6);
    for (int i = 0; i < 5; i++)
        wait_ms(c, BACKOFF_MS);
    assert_int_equal(log_cleaned_offset(c->f.log), log_end_offset(c->f.log));
}

/* No record waits for longer than the lag and one backoff. */
static void a_replay_keeps_the_maximum_lag(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.max_compaction_lag_ms = 4000;
    enable(c, BACKOFF_MS);
    for (int i = 0; i < 12; i++) {
        int64_t end_offset = log_end_offset(c->f.log);

        run_seconds(c, 5, write_old);
        assert_true(log_cleaned_offset(c->f.log) >= end_offset);
    }
    assert_in_range(rounds(c), 12, 18);
}

/* K16 */
static void a_log_behind_an_open_transaction_is_rolled_once(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.max_compaction_lag_ms = 1;
    put(c, "b=1", .producer_id = 7, .attributes = RECORD_BATCH_TRANSACTIONAL);
    enable(c, BACKOFF_MS);
    run_seconds(c, 5, write_current);
    assert_int_equal(log_segment_count(c->f.log), 2);
    cleaner_fixture_end_transaction(c, 7, true);
    wait_ms(c, BACKOFF_MS);
    assert_int_equal(log_cleaned_offset(c->f.log), log_end_offset(c->f.log));
}

static void a_timestamp_in_the_future_does_not_stretch_the_lags(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.min_compaction_lag_ms = 5000;
    c->f.config.max_compaction_lag_ms = 5000;
    put(c, "a=1 a=2", .timestamp_ms = c->f.t.unix_ms + INT64_C(365) * DAY_MS);
    enable(c, BACKOFF_MS);
    wait_ms(c, 3000);
    assert_string_equal(cleaner_fixture_text(c), "0:a=1 1:a=2");
    wait_ms(c, 2000);
    assert_string_equal(cleaner_fixture_text(c), "1:a=2");
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_tiny_maximum_lag_is_paced),
        TEST(a_dirty_ratio_of_zero_is_paced),
        TEST(a_follower_that_chases_its_leader_is_paced),
        TEST(expiring_tombstones_are_paced),
        TEST(a_tiny_log_is_cleaned_once_in_a_backoff),
        TEST(a_large_round_does_not_wait),
        TEST(the_pauses_in_a_replay_double),
        TEST(a_replay_keeps_the_maximum_lag),
        TEST(a_log_behind_an_open_transaction_is_rolled_once),
        TEST(a_timestamp_in_the_future_does_not_stretch_the_lags),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
