/* Loading a range of a file that is not in the page cache. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/os/disk_posix.h"
#include "tests/support/c/test_env.h"

#define FILE_BYTES (((size_t)6 << 20) + 123)
#define CACHESTAT  451 /* the system call's number on x86-64 and ARM */

struct fixture {
    struct test_env t;
    struct file *file;
    int fd;
};

static void evict(const struct fixture *f)
{
    assert_int_equal(posix_fadvise(f->fd, 0, 0, POSIX_FADV_DONTNEED), 0);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    uint8_t *bytes = xcalloc(1, FILE_BYTES);
    struct errmsg why;
    char path[512];

    test_env_init(&f->t);
    assert_int_equal(
        file_open(&f->t.env, test_env_path(&f->t, path, "cold"), FILE_CREATE, &f->file, &why),
        ERR_NONE);
    assert_int_equal(file_write(f->file, 0, bytes, FILE_BYTES, &why), ERR_NONE);
    assert_int_equal(file_sync(f->file, &why), ERR_NONE);
    f->fd = f->file->ops->descriptor(f->file);
    evict(f);
    free(bytes);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    file_unref(f->file);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

/* 0 also if the kernel does not say. */
static uint64_t cached_pages(const struct fixture *f)
{
    uint64_t whole_file[2] = {0, 0}, pages[5] = {0};

    return syscall(CACHESTAT, f->fd, whole_file, pages, 0) == 0 ? pages[0] : 0;
}

/* Without read-ahead, only the load itself can bring the pages. It takes several reads. */
static void a_loaded_range_is_resident(void **state)
{
    struct fixture *f = *state;
    const uint64_t from = 4001;

    assert_int_equal(posix_fadvise(f->fd, 0, 0, POSIX_FADV_RANDOM), 0);
    assert_int_equal(file_load(f->file, from, 2 * FILE_BYTES), ERR_NONE);
    assert_true(file_resident(f->file, from, FILE_BYTES - from));
    assert_true(file_resident(f->file, FILE_BYTES - 1, 1));
}

static void a_load_ends_where_the_file_was_truncated(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(ftruncate(f->fd, 100000), 0);
    assert_int_equal(file_load(f->file, 0, FILE_BYTES), ERR_NONE);
    assert_true(file_resident(f->file, 0, 100000));
    assert_false(file_resident(f->file, 0, FILE_BYTES));
}

static void asking_about_a_cold_file_reads_nothing(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(file_load(f->file, 0, FILE_BYTES), ERR_NONE);

    bool counts_pages = cached_pages(f) * (uint64_t)sysconf(_SC_PAGESIZE) >= FILE_BYTES;

    evict(f);
    if (!counts_pages || cached_pages(f) > 0) /* before Linux 6.5, on overlayfs, or on tmpfs */
        skip();
    assert_false(file_resident(f->file, 1 << 20, 1 << 20));
    assert_int_equal(cached_pages(f), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_loaded_range_is_resident, setup, teardown),
        cmocka_unit_test_setup_teardown(a_load_ends_where_the_file_was_truncated, setup, teardown),
        cmocka_unit_test_setup_teardown(asking_about_a_cold_file_reads_nothing, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
