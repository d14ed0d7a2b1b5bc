/* The first sync of a log whose recovery has left many small unsynced files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

#define SEGMENTS 40

static struct file_ops file_ops;
static int single_syncs, joint_syncs;
static enum err joint_result, earlier_error;
static struct log *trimmed_log; /* the next sync of a file deletes all but its last two segments */

static enum err sync_one(struct file *f, struct errmsg *why)
{
    (void)f;
    (void)why;
    single_syncs++;
    if (trimmed_log != NULL) {
        struct log *l = trimmed_log;

        trimmed_log = NULL;
        assert_int_equal(log_advance_start(l, log_end_offset(l) - 2), ERR_NONE);
    }
    return ERR_NONE;
}

static enum err sync_all(struct file *f, struct errmsg *why)
{
    (void)f;
    (void)why;
    joint_syncs++;
    return joint_result;
}

/* Recovery asks too, so the error appears only later. */
static enum err ask_errors(struct file *f, struct errmsg *why)
{
    (void)f;
    errmsg_set(why, "an earlier write did not reach the disk");
    return joint_syncs > 0 ? earlier_error : ERR_NONE;
}

static enum err open_file(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e == ERR_NONE && strcmp(path + strlen(path) - 4, ".log") == 0) {
        file_ops = *(*out)->ops;
        file_ops.sync = sync_one;
        file_ops.sync_all = sync_all;
        file_ops.ask_errors = ask_errors;
        (*out)->ops = &file_ops;
    }
    return e;
}

static void write_segments(struct log_fixture *f)
{
    for (int i = 0; i < SEGMENTS; i++) {
        f->log->roll_wanted = true;
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    }
}

static void recover(struct log_fixture *f, enum err joint, enum err earlier)
{
    single_syncs = joint_syncs = 0;
    joint_result = joint;
    earlier_error = earlier;
    log_fixture_init(f);
    log_fixture_open(f);
    write_segments(f);
    log_fixture_crash(f);
    f->t.disk.open = open_file;
    log_fixture_open(f);
}

static void recover_and_sync(struct log_fixture *f, enum err joint, enum err earlier)
{
    recover(f, joint, earlier);
    log_sync(f->log);
    assert_int_equal(joint_syncs, 1);
}

static void only_the_first_sync_covers_all_files_at_once(void **state)
{
    struct log_fixture f;

    (void)state;
    recover_and_sync(&f, ERR_NONE, ERR_NONE);
    assert_int_equal(single_syncs, 0);
    assert_int_equal(log_durable_end_offset(f.log), SEGMENTS);
    write_segments(&f);
    log_sync(f.log);
    assert_int_equal(joint_syncs, 1);
    assert_true(single_syncs >= SEGMENTS);
    log_fixture_deinit(&f);
}

/* A follower that catches up has more than a piece to write when its first sync begins. */
static void new_records_do_not_prevent_the_syncfs(void **state)
{
    struct log_fixture f;

    (void)state;
    recover(&f, ERR_NONE, ERR_NONE);
    for (int i = 0; i < 10; i++)
        assert_int_equal(log_fixture_append(&f, .records = 1), ERR_NONE);
    f.log->dir->write_back.unit_bytes = 64;
    log_sync(f.log);
    assert_int_equal(joint_syncs, 1);
    assert_int_equal(single_syncs, 0);
    assert_int_equal(log_durable_end_offset(f.log), SEGMENTS + 10);
    log_fixture_deinit(&f);
}

static void after_a_failed_syncfs_each_file_is_synced(void **state)
{
    struct log_fixture f;

    (void)state;
    recover_and_sync(&f, ERR_IO, ERR_NONE);
    assert_int_equal(single_syncs, SEGMENTS);
    assert_int_equal(log_durable_end_offset(f.log), SEGMENTS);
    log_fixture_deinit(&f);
}

/* R5: the syncs of deleted segments would keep a follower out of the ISR. */
static void a_long_sync_skips_the_segments_that_are_deleted_meanwhile(void **state)
{
    struct log_fixture f;

    (void)state;
    recover(&f, ERR_IO, ERR_NONE);
    trimmed_log = f.log;
    log_sync(f.log);
    assert_int_equal(single_syncs, 1 + 2);
    assert_int_equal(log_durable_end_offset(f.log), SEGMENTS);
    log_fixture_deinit(&f);
}

/* R31: the higher start has let the follower join the ISR, where a long sync is a stall. */
static void a_sync_of_a_few_segments_skips_them_too(void **state)
{
    struct log_fixture f;

    (void)state;
    recover_and_sync(&f, ERR_NONE, ERR_NONE);
    for (int i = 0; i < 7; i++) {
        f.log->roll_wanted = true;
        assert_int_equal(log_fixture_append(&f, .records = 1), ERR_NONE);
    }
    trimmed_log = f.log;
    log_sync(f.log);
    assert_int_equal(single_syncs, 1 + 2);
    assert_int_equal(log_durable_end_offset(f.log), SEGMENTS + 7);
    log_fixture_deinit(&f);
}

/* S3 */
static void an_error_that_syncfs_missed_takes_the_log_offline(void **state)
{
    struct log_fixture f;

    (void)state;
    recover_and_sync(&f, ERR_NONE, ERR_IO);
    assert_non_null(log_offline_reason(f.log));
    assert_int_equal(log_durable_end_offset(f.log), 0);
    log_fixture_deinit(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_first_sync_covers_all_files_at_once),
        cmocka_unit_test(new_records_do_not_prevent_the_syncfs),
        cmocka_unit_test(after_a_failed_syncfs_each_file_is_synced),
        cmocka_unit_test(a_long_sync_skips_the_segments_that_are_deleted_meanwhile),
        cmocka_unit_test(a_sync_of_a_few_segments_skips_them_too),
        cmocka_unit_test(an_error_that_syncfs_missed_takes_the_log_offline),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
