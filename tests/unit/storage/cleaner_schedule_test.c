/* When the cleaner runs a round, how fast, and what its metrics say (K12, K13). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/records/crc32c.h"
#include "tests/support/c/cleaner_fixture.h"

#define put        cleaner_fixture_put
#define roll       cleaner_fixture_roll
#define BACKOFF_MS 1000

#define assert_log(c, expected) assert_string_equal(cleaner_fixture_text(c), expected)

static const struct cleaner_config usual = {
    .threads = 1,
    .backoff_ms = BACKOFF_MS,
    .dedupe_buffer_bytes = 1 << 20,
    .load_factor = 0.9,
    .io_bytes_per_second = -1,
};

static void wait_ms(struct cleaner_fixture *c, int64_t ms)
{
    test_env_advance_ms(&c->f.t, ms);
    (void)test_env_run(&c->f.t);
}

static void enable(struct cleaner_fixture *c, const struct cleaner_config *config)
{
    log_manager_configure_cleaner(c->f.manager, config);
    log_manager_allow_cleaning(c->f.manager, true);
    wait_ms(c, BACKOFF_MS);
}

/* The value of the first series whose line begins with `name`. */
static double metric(struct cleaner_fixture *c, const char *name)
{
    struct metrics *m = metrics_new(&c->f.t.env);
    char start[128];
    size_t size;

    log_manager_register_metrics(c->f.manager, m);
    (void)snprintf(start, sizeof start, "\n%s", name);

    char *text = metrics_scrape(m, &size), *line = strstr(text, start);

    assert_non_null(line);

    double value = strtod(strchr(line, ' '), NULL);

    free(text);
    metrics_free(m);
    return value;
}

/* Puts a log of another partition in the fixture's place, and returns the one that was there. */
static struct log *switch_partition(struct cleaner_fixture *c)
{
    struct log *before = c->f.log;
    struct errmsg why;

    c->f.id.partition++;
    assert_int_equal(log_manager_create(c->f.manager, &c->f.id, &c->f.config, &c->f.log, &why),
                     ERR_NONE);
    return before;
}

static void put_batches(struct cleaner_fixture *c, int count)
{
    for (int i = 0; i < count; i++)
        put(c, "key=thirty-bytes-make-it-100-bytes");
    roll(c);
}

static void nothing_is_cleaned_until_it_is_allowed_and_enabled(void **state)
{
    struct cleaner_fixture *c = *state;
    struct cleaner_config disabled = usual;

    put(c, "a=1 a=2");
    roll(c);
    log_manager_configure_cleaner(c->f.manager, &usual);
    wait_ms(c, BACKOFF_MS);
    disabled.threads = 0;
    enable(c, &disabled);
    assert_log(c, "0:a=1 1:a=2");
    assert_false(log_fixture_exists(&c->f, "fluxmq-cleaned"));
    assert_true(metric(c, "fluxmq_log_cleaner_missing") == 1);
    enable(c, &usual);
    assert_log(c, "1:a=2");
    assert_true(metric(c, "fluxmq_log_cleaner_missing") == 0);
    assert_true(metric(c, "fluxmq_log_cleaner_map_bytes") == 0);
    assert_in_range(metric(c, "kafka_log_logcleaner_cleaner_recopy_percent"), 80, 95);
}

static void a_topic_is_cleaned_once_its_policy_says_so(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.cleanup_compact = false;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1 =nokey a=2");
    roll(c);
    enable(c, &usual);
    assert_log(c, "0:a=1 1:=nokey 2:a=2");
    c->f.config.cleanup_compact = true;
    log_configure(c->f.log, &c->f.config);
    wait_ms(c, BACKOFF_MS);
    assert_log(c, "2:a=2");
}

/* The fixture's configuration is also the default, and it configures only partition 0 at a start.
 */
static void the_brokers_default_policy_cleans_nothing(void **state)
{
    struct cleaner_fixture *c = *state;

    log_unref(switch_partition(c));
    put(c, "a=1 a=2");
    roll(c);
    log_fixture_close(&c->f);
    c->f.id.partition = 0;
    log_fixture_open(&c->f);
    enable(c, &usual);
    assert_true(metric(c, "fluxmq_log_cleaner_rounds_total") == 0);
}

static void a_round_waits_for_the_dirty_ratio(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1");
    roll(c);
    enable(c, &usual);
    put(c, "a=2");
    roll(c);
    wait_ms(c, BACKOFF_MS);
    assert_log(c, "0:a=1 | 1:a=2");
    assert_true(metric(c, "kafka_log_logcleanermanager_max_dirty_percent") == 50);
    put(c, "b=1");
    roll(c);
    wait_ms(c, BACKOFF_MS);
    assert_log(c, "(0-0) | 1:a=2 | 2:b=1");
    assert_true(metric(c, "fluxmq_log_cleaner_rounds_total") == 2);
}

static void the_maximum_lag_rolls_and_cleans_a_quiet_log(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.min_cleanable_dirty_ratio = 1;
    c->f.config.max_compaction_lag_ms = 5000;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1 a=2", .timestamp_ms = c->f.t.unix_ms);
    enable(c, &usual);
    wait_ms(c, 3000);
    assert_log(c, "0:a=1 1:a=2");
    wait_ms(c, 2000);
    assert_log(c, "1:a=2");
    put(c, "a=3");
    assert_log(c, "1:a=2 | 2:a=3");
}

static void a_follower_that_trails_its_leader_rolls_and_cleans(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.min_cleanable_dirty_ratio = 1;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1 a=2");
    log_set_cleaning_target(c->f.log, 2);
    enable(c, &usual);
    wait_ms(c, CLEANER_FIXTURE_RETENTION_MS / 2);
    assert_int_equal(log_cleaned_offset(c->f.log), 0);
    wait_ms(c, CLEANER_FIXTURE_RETENTION_MS / 2);
    assert_int_equal(log_cleaned_offset(c->f.log), 2);
}

/* The log gets no more records, and what it waits for is remembered across a restart. */
static void a_tombstone_gets_a_round_of_its_own(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=- b=1");
    roll(c);
    enable(c, &usual);
    log_fixture_close(&c->f);
    log_fixture_open(&c->f);
    enable(c, &usual);
    wait_ms(c, CLEANER_FIXTURE_RETENTION_MS);
    assert_true(metric(c, "fluxmq_log_cleaner_rounds_total") == 0);
    log_set_removal_offset(c->f.log, 2);
    wait_ms(c, BACKOFF_MS);
    assert_log(c, "1:b=1 H");
    wait_ms(c, CLEANER_FIXTURE_RETENTION_MS);
    assert_true(metric(c, "fluxmq_log_cleaner_rounds_total") == 1);
}

static void rounds_go_on_after_the_map_was_full(void **state)
{
    struct cleaner_fixture *c = *state;
    struct cleaner_config small = usual;

    small.dedupe_buffer_bytes = -5;
    put(c, "a=1 b=1 c=1 d=1 e=1 f=1 g=1 h=1 i=1 j=1 k=1 l=1 a=2");
    roll(c);
    enable(c, &small);
    assert_int_equal(log_cleaned_offset(c->f.log), 13);
    assert_true(metric(c, "fluxmq_log_cleaner_rounds_total") == 2);
}

static void count_warning(void *ctx, const char *line, size_t size)
{
    *(int *)ctx += memmem(line, size, "log.cleaner.", strlen("log.cleaner.")) != NULL;
}

static void a_value_out_of_range_is_logged_once(void **state)
{
    struct cleaner_fixture *c = *state;
    struct cleaner_config odd = usual;
    static struct logger logger;
    static int warnings;

    log_fixture_close(&c->f);
    logger_init(&logger, &c->f.t.env, LOG_WARN, false, count_warning, &warnings);
    c->f.logger = &logger;
    log_fixture_open(&c->f);
    log_manager_configure_cleaner(c->f.manager, &usual);
    assert_int_equal(warnings, 0);
    odd.dedupe_buffer_bytes = -1;
    log_manager_configure_cleaner(c->f.manager, &odd);
    assert_int_equal(warnings, 1);
    odd.load_factor = 5;
    log_manager_configure_cleaner(c->f.manager, &odd);
    log_manager_configure_cleaner(c->f.manager, &odd);
    assert_int_equal(warnings, 2);
}

static void reads_and_writes_keep_to_the_rate_limit(void **state)
{
    struct cleaner_fixture *c = *state;
    struct cleaner_config slow = usual;

    slow.io_bytes_per_second = 1000;
    put_batches(c, 50);
    enable(c, &slow);
    for (int i = 0; i < 40; i++)
        wait_ms(c, 100);
    assert_in_range(metric(c, "fluxmq_log_cleaner_read_bytes_total"), 2000, 4200);
    assert_int_equal(log_cleaned_offset(c->f.log), 0);
    log_manager_configure_cleaner(c->f.manager, &usual);
    (void)test_env_run(&c->f.t);
    assert_int_equal(log_cleaned_offset(c->f.log), 50);
}

static void threads_share_the_buffer(void **state)
{
    struct cleaner_fixture *c = *state;
    struct cleaner_config two = usual;

    two.threads = 2;
    two.dedupe_buffer_bytes = 1000;
    two.io_bytes_per_second = 1000;
    for (int i = 0; i < 3; i++) {
        put_batches(c, 50);
        log_unref(switch_partition(c));
    }
    enable(c, &two);
    assert_in_range(metric(c, "fluxmq_log_cleaner_map_bytes"), 900, 1000);
}

static void a_stop_abandons_the_round(void **state)
{
    struct cleaner_fixture *c = *state;
    struct cleaner_config slow = usual;

    slow.io_bytes_per_second = 1000;
    put_batches(c, 3);
    enable(c, &slow);
    for (int i = 0; i < 100 && cleaner_fixture_leftovers(c) == 0; i++)
        wait_ms(c, 100);
    assert_int_equal(cleaner_fixture_leftovers(c), 4);
    log_fixture_close(&c->f);
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
    log_fixture_open(&c->f);
    assert_int_equal(log_fixture_read(&c->f, 0, INT64_MAX, 4096), 3);
}

static void an_uncleanable_partition_backs_off_and_stops_no_other(void **state)
{
    struct cleaner_fixture *c = *state;
    struct iobuf *b = cleaner_fixture_batch("a=1", &(struct batch_spec){.records = 0});
    uint8_t *p = iobuf_bytes(b);
    size_t size = b->len;
    struct log_cleaning_view view;

    p[RECORD_BATCH_HEADER_SIZE] = 0x7e;
    store_be32(p + 17, crc32c(0, p + RECORD_BATCH_CRC_START, size - RECORD_BATCH_CRC_START));
    assert_int_equal(log_fixture_append_buf(&c->f, b, 0, NULL), ERR_NONE);
    roll(c);

    struct log *bad = switch_partition(c);

    put(c, "a=1 a=2");
    roll(c);
    enable(c, &usual);
    assert_log(c, "1:a=2");
    log_cleaning_view(bad, &view);
    assert_int_equal(view.uncleanable_offset, 0);
    assert_true(metric(c, "kafka_log_logcleanermanager_uncleanable_partitions_count") == 1);
    assert_true(metric(c, "kafka_log_logcleanermanager_uncleanable_bytes") == (double)size);

    double before = metric(c, "fluxmq_log_cleaner_read_bytes_total");

    for (int i = 0; i < 20; i++) /* it is tried after 1, 2, 4 and 8 more seconds */
        wait_ms(c, BACKOFF_MS);
    assert_true(metric(c, "fluxmq_log_cleaner_read_bytes_total") == before + 4 * (double)size);

    /* DeleteRecords is the operator's way out. */
    assert_int_equal(log_advance_start(bad, 1), ERR_NONE);
    wait_ms(c, 16000);
    assert_true(metric(c, "kafka_log_logcleanermanager_uncleanable_partitions_count") == 0);
    log_unref(bad);
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(nothing_is_cleaned_until_it_is_allowed_and_enabled),
        TEST(a_topic_is_cleaned_once_its_policy_says_so),
        TEST(the_brokers_default_policy_cleans_nothing),
        TEST(a_round_waits_for_the_dirty_ratio),
        TEST(the_maximum_lag_rolls_and_cleans_a_quiet_log),
        TEST(a_follower_that_trails_its_leader_rolls_and_cleans),
        TEST(a_tombstone_gets_a_round_of_its_own),
        TEST(rounds_go_on_after_the_map_was_full),
        TEST(a_value_out_of_range_is_logged_once),
        TEST(reads_and_writes_keep_to_the_rate_limit),
        TEST(threads_share_the_buffer),
        TEST(a_stop_abandons_the_round),
        TEST(an_uncleanable_partition_backs_off_and_stops_no_other),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
