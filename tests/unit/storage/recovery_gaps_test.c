/* In a log that may have gaps, recovery must tell them from records that a power failure took (S7).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/format/gaps_state.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_link.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/cleaner_fixture.h"

#define RECOVERY_POINTS "../recovery-point-offset-checkpoint"
#define ADOPTED_LOG     "0:a=1 | 2:b=2 | 4:c=2"

enum loss { LOSS_EMPTY, LOSS_SHORT, LOSS_ZEROED, LOSS_MISSING, LOSS_KINDS };

static void write_file(struct cleaner_fixture *c, const char *name, const char *text)
{
    char path[1024];
    FILE *f = fopen(log_fixture_path(&c->f, path, name), "w");

    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static void remove_file(struct cleaner_fixture *c, const char *name)
{
    char path[1024];

    (void)unlink(log_fixture_path(&c->f, path, name));
}

static void lose_power(struct cleaner_fixture *c)
{
    log_fixture_crash(&c->f);
    remove_file(c, "../" FILE_STORAGE_LIFE);
}

static void assert_opens_whole(struct cleaner_fixture *c)
{
    log_fixture_open(&c->f);
    assert_null(log_offline_reason(c->f.log));
    assert_string_equal(cleaner_fixture_text(c), ADOPTED_LOG);
}

/* Appends a segment of two batches, each `step` offsets after the one before. */
static void add_segment(struct cleaner_fixture *c, int64_t step)
{
    cleaner_fixture_roll(c);
    for (int i = 0; i < 2; i++)
        assert_int_equal(log_fixture_follow(&c->f, log_end_offset(c->f.log) + step - 1), ERR_NONE);
}

/* Of two unsynced segments, the first loses records and the second stays whole. */
static void assert_ends_at_loss(struct cleaner_fixture *c, enum loss loss, int64_t step)
{
    char name[SEGMENT_NAME_SIZE], path[1024];
    int64_t base = log_end_offset(c->f.log);

    add_segment(c, step);

    off_t size = (off_t)log_active(c->f.log)->size_bytes;

    add_segment(c, step);
    lose_power(c);
    segment_file_name(base, ".log", name);
    log_fixture_path(&c->f, path, name);
    assert_int_equal(truncate(path, loss == LOSS_SHORT ? size / 2 : 0), 0);
    if (loss == LOSS_ZEROED)
        assert_int_equal(truncate(path, size), 0);
    if (loss == LOSS_MISSING)
        assert_int_equal(unlink(path), 0);
    for (int start = 0; start < 2; start++) {
        if (start > 0)
            log_fixture_crash(&c->f);
        log_fixture_open(&c->f);
        assert_null(log_offline_reason(c->f.log));
        assert_int_equal(log_end_offset(c->f.log), base + (loss == LOSS_SHORT ? step : 0));
    }
}

static void assert_ends_at_each_loss(void (*prepare)(struct cleaner_fixture *c), int64_t step)
{
    for (int loss = 0; loss < LOSS_KINDS; loss++) {
        void *c;

        assert_int_equal(cleaner_fixture_setup(&c), 0);
        prepare(c);
        assert_ends_at_loss(c, (enum loss)loss, step);
        assert_int_equal(cleaner_fixture_teardown(&c), 0);
    }
}

/* Kafka's cleaner has removed one segment and emptied another. There is no recovery point. */
static void adopt(struct cleaner_fixture *c)
{
    static const char *const records[] = {"a=1", "b=1", "b=2", "c=1", "c=2"};

    for (size_t i = 0; i < ARRAY_COUNT(records); i++) {
        cleaner_fixture_roll(c);
        cleaner_fixture_put_spec(c, records[i], (struct batch_spec){.records = 0});
    }
    log_fixture_close(&c->f);
    remove_file(c, "00000000000000000001.log");
    write_file(c, "00000000000000000003.log", "");
    remove_file(c, RECOVERY_POINTS);
    write_file(c, "../.kafka_cleanshutdown", "{\"version\":0,\"brokerEpoch\":7}");
    assert_opens_whole(c);
}

static void adopt_and_truncate(struct cleaner_fixture *c)
{
    adopt(c);
    assert_int_equal(log_truncate(c->f.log, 1), ERR_NONE);
}

static void adopt_by_earlier_release(struct cleaner_fixture *c)
{
    adopt(c);
    log_fixture_close(&c->f);
    write_file(c, FILE_GAPS, "");
    write_file(c, "../fluxmq-adopted", "");
    assert_opens_whole(c);
}

static void an_adopted_log_ends_at_the_loss(void **state)
{
    (void)state;
    assert_ends_at_each_loss(adopt, 1);
    assert_ends_at_each_loss(adopt_and_truncate, 1);
    assert_ends_at_each_loss(adopt_by_earlier_release, 1);
}

static void copy(struct cleaner_fixture *c)
{
    add_segment(c, 5);
}

static void copy_by_earlier_release(struct cleaner_fixture *c)
{
    copy(c);
    write_file(c, FILE_GAPS, "");
}

static void a_copy_of_kafkas_log_ends_at_the_loss(void **state)
{
    (void)state;
    assert_ends_at_each_loss(copy, 1);
    assert_ends_at_each_loss(copy, 5);
    assert_ends_at_each_loss(copy_by_earlier_release, 5);
}

static void copy_below_touched_offset(struct cleaner_fixture *c)
{
    log_take_touched_offset(c->f.log, 1000);
    copy(c);
}

static void adopt_and_clean(struct cleaner_fixture *c)
{
    adopt(c);
    cleaner_fixture_clean(c);
    add_segment(c, 1);
}

static void a_cleaned_log_ends_at_the_loss(void **state)
{
    (void)state;
    assert_ends_at_each_loss(copy_below_touched_offset, 5);
    assert_ends_at_each_loss(adopt_and_clean, 1);
}

static void mirror(struct cleaner_fixture *c)
{
    log_link_set(c->f.log, 0);
    copy(c);
}

static void mirror_and_promote(struct cleaner_fixture *c)
{
    mirror(c);
    log_link_set(c->f.log, 1);
}

static void a_mirror_ends_at_the_loss(void **state)
{
    (void)state;
    assert_ends_at_each_loss(mirror, 5);
    assert_ends_at_each_loss(mirror_and_promote, 1);
}

static void kafkas_gaps_need_no_recovery_point(void **state)
{
    adopt(*state);
    lose_power(*state);
    assert_opens_whole(*state);
}

static void an_earlier_releases_log_needs_no_recovery_point(void **state)
{
    struct cleaner_fixture *c = *state;
    struct errmsg why;
    int64_t limit;

    adopt_by_earlier_release(c);
    lose_power(c);
    remove_file(c, RECOVERY_POINTS);
    assert_opens_whole(c);
    assert_int_equal(gaps_state_read(&c->f.t.env, log_folder(c->f.log).text, &limit, &why),
                     ERR_NONE);
    assert_int_equal(limit, 4);
}

static enum err unlink_after_gaps(struct env *env, const char *path, struct errmsg *why)
{
    if (strstr(path, ".kafka_cleanshutdown") != NULL && access(path, F_OK) == 0)
        assert_true(log_fixture_exists(CONTAINER_OF(env, struct log_fixture, t.env), FILE_GAPS));
    return disk_posix_ops.unlink(env, path, why);
}

/* After a crash without both files, the gaps would count as lost records. */
static void kafkas_marker_stays_until_the_gaps_are_recorded(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.t.disk.unlink = unlink_after_gaps;
    adopt(c);
    assert_false(log_fixture_exists(&c->f, "../.kafka_cleanshutdown"));
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_adopted_log_ends_at_the_loss),
        cmocka_unit_test(a_copy_of_kafkas_log_ends_at_the_loss),
        cmocka_unit_test(a_cleaned_log_ends_at_the_loss),
        cmocka_unit_test(a_mirror_ends_at_the_loss),
        TEST(kafkas_marker_stays_until_the_gaps_are_recorded),
        TEST(kafkas_gaps_need_no_recovery_point),
        TEST(an_earlier_releases_log_needs_no_recovery_point),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
