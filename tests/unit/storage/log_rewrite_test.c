/* A sync that fails for lack of space is repeated only over bytes that are intact (S3). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "tests/support/c/cleaner_fixture.h"

static const struct file_ops *real_ops;
static uint64_t written_bytes;

static enum err refuse_sync(struct file *f, struct errmsg *why)
{
    (void)f;
    errmsg_set(why, "Disk quota exceeded");
    return ERR_NO_SPACE;
}

static enum err count_write(struct file *f, uint64_t offset, const void *p, size_t size,
                            struct errmsg *why)
{
    written_bytes += size;
    return real_ops->write(f, offset, p, size, why);
}

/* Leaves one synced and one unsynced batch, and returns the size of each. */
static uint64_t begin(struct log_fixture *f)
{
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    log_sync(f->log);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);

    struct file *file = log_active(f->log)->file;

    real_ops = file->ops;
    f->broken = *real_ops;
    f->broken.sync = refuse_sync;
    f->broken.write = count_write;
    file->ops = &f->broken;
    written_bytes = 0;
    return file_size(file) / 2;
}

static void a_refused_sync_is_a_full_disk(void **state)
{
    struct log_fixture *f = &((struct cleaner_fixture *)*state)->f;
    uint64_t batch_bytes = begin(f);

    log_sync(f->log);
    assert_null(log_offline_reason(f->log));
    assert_true(f->log->dir->below_reserve);
    assert_int_equal(log_durable_end_offset(f->log), 1);
    assert_int_equal(written_bytes, batch_bytes);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_KAFKA_STORAGE_ERROR);

    f->broken.sync = real_ops->sync;
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(log_durable_end_offset(f->log), 2);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
}

static void dropped_pages_take_the_log_offline(void **state)
{
    struct log_fixture *f = &((struct cleaner_fixture *)*state)->f;

    log_fixture_flip(f, "00000000000000000000.log", 2 * begin(f) - 1);
    log_sync(f->log);
    assert_non_null(log_offline_reason(f->log));
    assert_int_equal(log_durable_end_offset(f->log), 1);
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_refused_sync_is_a_full_disk),
        TEST(dropped_pages_take_the_log_offline),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
