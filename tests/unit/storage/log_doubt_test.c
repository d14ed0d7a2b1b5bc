/* Which bytes recovery writes again (storage/log/log_doubt.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/dir/log_manager.h"
#include "storage/format/sync_marks.h"
#include "storage/log/log_doubt.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

/* The log has ten synced batches, and then ten unsynced ones. No checkpoint knows of the sync. */
struct fixture {
    struct log_fixture f;
    struct file_ops real, ops;
    uint64_t size, written;
    uint8_t boots, mounts;
    bool disk_matches, is_old_kernel;
    enum err unreported, write_error, sync_error;
    uint8_t *at_death; /* published-offsets as it was inside the last sync or write-back */
    size_t at_death_size;
};

static struct fixture *fixture_of(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, f.t.env);
}

static struct folder_path published_path(const struct fixture *x)
{
    struct folder_path path;

    assert_true(log_dir_path(x->f.log->dir, FILE_PUBLISHED, path.text));
    return path;
}

static enum err count_write(struct file *f, uint64_t offset, const void *p, size_t size,
                            struct errmsg *why)
{
    struct fixture *x = fixture_of(f->env);

    x->written += size;
    return x->write_error != ERR_NONE ? x->write_error : x->real.write(f, offset, p, size, why);
}

static enum err copy_marks(struct file *f, struct errmsg *why)
{
    struct fixture *x = fixture_of(f->env);

    free(x->at_death);
    x->at_death = NULL;
    if (x->f.log != NULL)
        (void)!file_slurp(f->env, published_path(x).text, 1 << 20, &x->at_death, &x->at_death_size,
                          why);
    return x->sync_error;
}

static enum err write_back(struct file *f, uint64_t offset, uint64_t size, struct errmsg *why)
{
    (void)offset, (void)size;
    return copy_marks(f, why);
}

static enum err sync_from(struct file *f, uint64_t offset, struct errmsg *why)
{
    return write_back(f, offset, 0, why);
}

static enum err ask_errors(struct file *f, struct errmsg *why)
{
    errmsg_set(why, "an earlier write did not reach the disk");
    return fixture_of(f->env)->unreported;
}

static enum err open_file(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    struct fixture *x = fixture_of(env);
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e == ERR_NONE && strcmp(path + strlen(path) - 4, ".log") == 0) {
        x->real = x->ops = *(*out)->ops;
        x->ops.write = count_write;
        x->ops.sync = copy_marks;
        x->ops.sync_from = sync_from;
        x->ops.write_back = write_back;
        x->ops.ask_errors = ask_errors;
        (*out)->ops = &x->ops;
    }
    return e;
}

static enum err identify(struct env *env, const char *path, struct disk_identity *out,
                         struct errmsg *why)
{
    enum err e = disk_posix_ops.identify(env, path, out, why);

    out->boot.b[0] ^= fixture_of(env)->boots;
    out->super_block += fixture_of(env)->mounts;
    if (!fixture_of(env)->is_old_kernel)
        return e;
    out->super_block = out->warnings = out->errors = 0;
    errmsg_set(why, "the kernel is too old");
    return ERR_NOT_FOUND;
}

static bool matches(struct env *env, const char *path, uint64_t offset, uint64_t size)
{
    (void)path, (void)offset, (void)size;
    return fixture_of(env)->disk_matches;
}

/* These two return how many bytes of records recovery has written. */
static uint64_t start(struct fixture *x)
{
    x->f.t.disk.open = open_file;
    x->f.t.disk.identify = identify;
    x->f.t.disk.matches_cache = matches;
    x->written = 0;
    log_fixture_open(&x->f);
    return x->written;
}

static uint64_t restart(struct fixture *x)
{
    log_fixture_crash(&x->f);
    return start(x);
}

static uint64_t restart_from_inside_the_call(struct fixture *x)
{
    struct folder_path path = published_path(x);
    struct errmsg why;

    log_fixture_crash(&x->f);
    assert_int_equal(file_replace(&x->f.t.env, path.text, x->at_death, x->at_death_size, &why),
                     ERR_NONE);
    return start(x);
}

static int setup(void **state)
{
    struct fixture *x = xcalloc(1, sizeof *x);

    log_fixture_init(&x->f);
    x->f.config.segment_bytes = 1 << 30;
    (void)start(x);
    for (int i = 0; i < 20; i++) {
        if (i == 10)
            log_sync(x->f.log);
        assert_int_equal(log_fixture_append(&x->f, .value_bytes = 1000), ERR_NONE);
    }
    x->size = (uint64_t)log_size_bytes(x->f.log);
    *state = x;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;

    log_fixture_deinit(&x->f);
    free(x->at_death);
    free(x);
    return 0;
}

static void without_a_doubt_nothing_is_written(void **state)
{
    struct fixture *x = *state;

    assert_int_equal(restart(x), 0);
    log_dir_forget_earlier_lives(x->f.log->dir); /* it replaces storage-life */
    assert_int_equal(restart(x), 0);
    x->mounts++;
    assert_int_equal(restart(x), 0);
    x->boots++;
    assert_int_equal(restart(x), 0);
    assert_int_equal(log_end_offset(x->f.log), 20);
    assert_int_equal(log_durable_end_offset(x->f.log), 0);
}

/* DB4. Such a kernel cannot tell a kept page cache from a remount. */
static void on_an_old_kernel_only_a_reboot_ends_the_doubt(void **state)
{
    struct fixture *x = *state;

    x->is_old_kernel = true;
    x->boots++;
    assert_int_equal(restart(x), 0);
    assert_int_equal(restart(x), x->size);
    x->boots++;
    assert_int_equal(restart(x), 0);
}

/* DB1 */
static void an_interrupted_sync_leaves_its_records_in_doubt(void **state)
{
    struct fixture *x = *state;

    log_sync(x->f.log);
    assert_int_equal(restart_from_inside_the_call(x), x->size / 2);
}

static void an_interrupted_write_back_leaves_all_after_it_in_doubt(void **state)
{
    struct fixture *x = *state;
    struct segment *s = log_active(x->f.log);
    struct errmsg why;

    assert_int_equal(log_write_back_segment(x->f.log, s, s->file, x->size - 3000, &why), ERR_NONE);
    assert_int_equal(log_write_back_segment(x->f.log, s, s->file, x->size - 2000, &why), ERR_NONE);
    assert_int_equal(restart_from_inside_the_call(x), 3000);
}

static void an_interrupted_truncation_leaves_the_rest_in_doubt(void **state)
{
    struct fixture *x = *state;

    assert_int_equal(log_truncate(x->f.log, 15), ERR_NONE);
    assert_int_equal(restart_from_inside_the_call(x), x->size / 4);
}

static void a_truncation_widens_a_running_mark(void **state)
{
    struct fixture *x = *state;

    (void)log_doubt_begin_sync(x->f.log);
    assert_int_equal(log_truncate(x->f.log, 15), ERR_NONE);
    assert_int_equal(restart(x), x->size / 4 * 3);
}

/* DB5 */
static void marked_bytes_that_the_disk_has_are_not_written(void **state)
{
    struct fixture *x = *state;

    x->disk_matches = true;
    log_sync(x->f.log);
    assert_int_equal(restart_from_inside_the_call(x), 0);
}

/* DB2. The process dies before its pool has removed storage-life. */
static void a_failed_sync_leaves_everything_in_doubt(void **state)
{
    struct fixture *x = *state;

    x->f.t.pool_at_once = false;
    x->sync_error = ERR_IO;
    log_sync(x->f.log);
    x->sync_error = ERR_NONE;
    assert_int_equal(restart(x), x->size);
}

static void so_does_a_call_without_a_slot(void **state)
{
    struct fixture *x = *state;

    for (int i = 0; i <= SYNC_MARKS_MAX; i++)
        (void)log_doubt_begin_sync(x->f.log);
    assert_int_equal(restart(x), x->size);
}

static void an_unreported_error_counts_until_the_log_is_rewritten(void **state)
{
    struct fixture *x = *state;

    x->unreported = x->write_error = ERR_IO;
    x->boots++;
    (void)restart(x);
    assert_non_null(log_offline_reason(x->f.log));
    x->unreported = x->write_error = ERR_NONE;
    assert_int_equal(restart(x), x->size);
    assert_int_equal(restart(x), 0);
}

/* DB3. A process of any release dies in recovery, and has replaced only storage-life. */
static void another_start_breaks_the_seal(void **state)
{
    struct fixture *x = *state;
    struct storage_life life = {.directory = x->f.log->dir->identity};
    struct errmsg why;

    log_fixture_crash(&x->f);
    assert_int_equal(
        storage_life_write(&x->f.t.env, x->f.dir, FILE_STORAGE_LIFE, &life, false, &why), ERR_NONE);
    assert_int_equal(start(x), x->size);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(without_a_doubt_nothing_is_written),
        TEST(on_an_old_kernel_only_a_reboot_ends_the_doubt),
        TEST(an_interrupted_sync_leaves_its_records_in_doubt),
        TEST(an_interrupted_write_back_leaves_all_after_it_in_doubt),
        TEST(an_interrupted_truncation_leaves_the_rest_in_doubt),
        TEST(a_truncation_widens_a_running_mark),
        TEST(marked_bytes_that_the_disk_has_are_not_written),
        TEST(a_failed_sync_leaves_everything_in_doubt),
        TEST(so_does_a_call_without_a_slot),
        TEST(an_unreported_error_counts_until_the_log_is_rewritten),
        TEST(another_start_breaks_the_seal),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
