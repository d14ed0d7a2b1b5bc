/* A segment's index entries, and the disk under it: mapped steps, views, room, locks. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/os/disk_posix.h"
#include "storage/format/segment.h"
#include "tests/support/c/test_env.h"

static int setup(void **state)
{
    struct test_env *t = xcalloc(1, sizeof *t);

    test_env_init(t);
    *state = t;
    return 0;
}

static int teardown(void **state)
{
    test_env_deinit(*state);
    free(*state);
    return 0;
}

static struct file *open_new(struct test_env *t)
{
    char path[512];
    struct errmsg why;
    struct file *f;

    assert_int_equal(
        file_open(&t->env, test_env_path(t, path, "f"), FILE_CREATE | FILE_EXCLUSIVE, &f, &why),
        ERR_NONE);
    return f;
}

/* Kafka's rule: the batch that finds more than the interval behind it gets the entry, for its own
 * last offset and position; the time index only when the greatest timestamp has grown. */
static void index_entries_follow_kafkas_rule(void **state)
{
    struct test_env *t = *state;
    struct segment *s = segment_new(&t->env, 100);
    static const int64_t times[] = {50, 60, 40, 70, 70};

    for (int i = 0; i < 5; i++) {
        struct record_batch b = {.base_offset = 100 + i * 2,
                                 .last_offset_delta = 1,
                                 .size_bytes = 150,
                                 .max_timestamp = times[i]};

        segment_account(s, &b, 149);
    }
    /* 150 > 149 bytes are behind each batch but the first. */
    assert_int_equal(index_count(&s->offsets), 4);
    assert_int_equal(s->offsets.last.key, 109);
    assert_int_equal(s->offsets.last.value, 600);
    assert_int_equal(index_count(&s->times), 2); /* 60 and 70 */
    assert_int_equal(s->times.last.key, 70);
    assert_int_equal(s->times.last.value, 107);
    assert_int_equal(s->first_timestamp_ms, 50);
    segment_seal(s);
    assert_int_equal(index_count(&s->times), 2);
    segment_unref(s);
}

static void names_are_kafkas(void **state)
{
    char name[SEGMENT_NAME_SIZE];
    int64_t offset;

    (void)state;
    segment_file_name(42, ".log", name);
    assert_string_equal(name, "00000000000000000042.log");
    assert_true(segment_name_offset(name, ".log", &offset));
    assert_int_equal(offset, 42);
    assert_false(segment_name_offset("42.log", ".log", &offset));
    assert_false(segment_name_offset("00000000000000000042.log.cut", ".log", &offset));
    assert_false(segment_name_offset("99999999999999999999.log", ".log", &offset));
}

/* Both ways in are read by both ways out, across steps; a view outlives trimming and closing. */
static void views_outlive_everything(void **state)
{
    struct test_env *t = *state;
    struct file *f = open_new(t);
    struct iobuf *small, *straddling;
    struct errmsg why;
    uint8_t *p = xmalloc(100000), *q = xmalloc(100000);
    size_t n;

    for (int i = 0; i < 100000; i++)
        p[i] = (uint8_t)(i * 7 + i / 251);
    assert_int_equal(file_ready(f, 1000, &why), ERR_NONE);
    assert_int_equal(file_write(f, 0, p, 1000, &why), ERR_NONE);
    assert_int_equal(file_ready(f, 200000, &why), ERR_NONE); /* small ones came: it is mapped */
    assert_int_equal(file_write(f, 1000, p + 1000, 99000, &why), ERR_NONE);
    assert_int_equal(file_size(f), 100000);
    assert_int_equal(file_view(f, 500, 1000, &small), ERR_NONE);
    assert_non_null(small->ptr);
    assert_int_equal(file_ready(f, 300000, &why), ERR_NONE);
    assert_int_equal(file_write(f, 199990, p, 20, &why), ERR_NONE);
    assert_int_equal(file_view(f, 199990, 20, &straddling), ERR_NONE);
    assert_int_equal(file_read(f, straddling->file_offset, q, 20, &n), ERR_NONE);
    assert_memory_equal(q, p, 20);
    assert_int_equal(file_view(f, 200005, 20, &(struct iobuf *){NULL}), ERR_IO); /* not written */
    assert_int_equal(file_trim(f, &why), ERR_NONE);
    assert_int_equal(file_ready_end(f), 200010);
    file_unref(f);
    assert_memory_equal(small->ptr, p + 500, 1000);
    assert_int_equal(file_read(small->file, 0, q, 100000, &n), ERR_NONE);
    assert_memory_equal(q, p, 100000);
    iobuf_unref(small);
    iobuf_unref(straddling);
    free(p);
    free(q);
}

/* A segment that begins with a large batch is not mapped for it, nor is what follows such ones. */
static void large_pieces_are_not_mapped(void **state)
{
    struct test_env *t = *state;
    struct file *f = open_new(t);
    uint8_t *p = xcalloc(2, 100000);
    struct iobuf *view;
    struct errmsg why;

    for (uint64_t at = 0; at < 200000; at += 100000) {
        assert_int_equal(file_ready(f, at + 100000, &why), ERR_NONE);
        assert_int_equal(file_write(f, at, p, 100000, &why), ERR_NONE);
        assert_int_equal(file_view(f, at, 100, &view), ERR_NONE);
        assert_null(view->ptr);
        iobuf_unref(view);
    }
    file_unref(f);
    free(p);
}

/* Prepares a step of 100,000 bytes, fills it with small writes, and says whether it was mapped. */
static bool fill_step(struct file *f, bool sync_twice)
{
    static const uint8_t piece[1000];
    uint64_t begin = file_size(f);
    struct iobuf *view;
    struct errmsg why;

    assert_int_equal(file_ready(f, begin + 100 * sizeof piece, &why), ERR_NONE);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(file_write(f, file_size(f), piece, sizeof piece, &why), ERR_NONE);
        if (sync_twice && i % 50 == 49)
            assert_int_equal(file_sync(f, &why), ERR_NONE);
    }
    assert_int_equal(file_view(f, begin + 50000, 100, &view), ERR_NONE);

    bool mapped = view->ptr != NULL;

    iobuf_unref(view);
    return mapped;
}

/* Each sync of a mapped step would write far more than was appended. */
static void a_file_that_is_synced_often_is_not_mapped(void **state)
{
    struct file *f = open_new(*state);

    (void)fill_step(f, true);
    assert_false(fill_step(f, true));
    assert_false(fill_step(f, false));
    assert_true(fill_step(f, false)); /* the syncs have ended */
    file_unref(f);
}

/* Fills a step of the smallest size with writes of `size` bytes, and says whether it was mapped. */
static bool fill_small_step(struct file *f, size_t size)
{
    uint64_t begin = file_size(f);
    uint8_t piece[8192], found[sizeof piece];
    struct iobuf *view;
    struct errmsg why;
    size_t n;

    memset(piece, (int)(begin / DISK_STEP_UNMAPPED_BYTES) + 1, size);
    assert_int_equal(file_ready(f, begin + DISK_STEP_UNMAPPED_BYTES, &why), ERR_NONE);
    while (file_size(f) < begin + DISK_STEP_UNMAPPED_BYTES)
        assert_int_equal(file_write(f, file_size(f), piece, size, &why), ERR_NONE);
    assert_int_equal(file_read(f, file_size(f) - size, found, size, &n), ERR_NONE);
    assert_memory_equal(found, piece, size);
    assert_int_equal(file_view(f, begin, size, &view), ERR_NONE);

    bool mapped = view->ptr != NULL;

    iobuf_unref(view);
    return mapped;
}

static void a_small_step_is_mapped_after_tiny_writes(void **state)
{
    struct file *f = open_new(*state);
    struct errmsg why;

    assert_false(fill_small_step(f, 256)); /* the file is still short */
    assert_true(fill_small_step(f, 8192));
    assert_false(fill_small_step(f, 4096));
    assert_true(fill_small_step(f, 256));
    assert_int_equal(file_sync(f, &why), ERR_NONE);
    assert_int_equal(file_sync(f, &why), ERR_NONE);
    assert_false(fill_small_step(f, 256)); /* it is synced more often than a step fills */
    file_unref(f);
}

static void a_file_maps_fewer_steps_if_the_process_has_many_mappings(void **state)
{
    enum { MANY = 100000000 }; /* the pause is then hours long */
    struct test_env *t = *state;
    struct file *f = open_new(t);

    t->env.mappings += MANY;
    assert_false(fill_small_step(f, 256)); /* the file is still short */
    assert_true(fill_small_step(f, 256));
    assert_false(fill_small_step(f, 256));
    t->env.mappings -= MANY;
    assert_true(fill_small_step(f, 256));
    file_unref(f);
}

static void with_many_mappings_a_step_after_medium_writes_is_not_mapped(void **state)
{
    enum { MANY = 1024, STEP = 2 * DISK_STEP_UNMAPPED_BYTES };
    struct test_env *t = *state;
    struct file *f = open_new(t);
    struct errmsg why;

    t->env.mappings += MANY;
    assert_false(fill_small_step(f, 8192));
    assert_int_equal(file_ready(f, file_ready_end(f) + STEP, &why), ERR_NONE);
    t->env.mappings -= MANY;
    assert_int_equal(t->env.mappings, 0);
    assert_false(fill_small_step(f, 8192));
    assert_int_equal(file_ready(f, file_ready_end(f) + STEP, &why), ERR_NONE);
    assert_int_equal(t->env.mappings, 1);
    file_unref(f);
}

/* The zeros that create a mapped step's pages must never replace data. Here steps begin inside
 * pages, appends cross steps, large appends pass the mapping by, and old bytes are written again.
 */
static void preparing_pages_keeps_all_data(void **state)
{
    enum { TOTAL = 4 << 20, LARGE = 40000 };
    struct file *f = open_new(*state);
    uint8_t *wanted = xmalloc(TOTAL), *found = xmalloc(TOTAL);
    struct errmsg why;
    size_t at = 0, n;

    for (size_t i = 0; i < TOTAL; i++)
        wanted[i] = (uint8_t)(1 + i % 251);
    for (size_t i = 1, steps = 0; at + LARGE <= TOTAL; i++) {
        size_t size = i % 150 == 0 ? LARGE : 1 + i * 37 % 1500;

        if (file_ready_end(f) < at + LARGE) {
            uint64_t step = ++steps % 5 == 0 ? 100001 : DISK_STEP_UNMAPPED_BYTES;

            assert_int_equal(file_ready(f, file_ready_end(f) + step, &why), ERR_NONE);
        }
        assert_int_equal(file_write(f, at, wanted + at, size, &why), ERR_NONE);
        assert_int_equal(file_write(f, at + size / 2, wanted + at + size / 2, 1, &why), ERR_NONE);
        at += size;
    }
    assert_int_equal(file_read(f, 0, found, TOTAL, &n), ERR_NONE);
    assert_int_equal(n, at);
    assert_true(memcmp(found, wanted, at) == 0);
    file_unref(f);
    free(wanted);
    free(found);
}

static void reading_the_tail_leaves_the_inode_alone(void **state)
{
    struct file *f = open_new(*state);
    const struct timespec times[2] = {{.tv_sec = 1000}, {.tv_sec = 1000}};
    struct stat st;

    assert_int_equal(futimens(f->ops->descriptor(f), times), 0);
    assert_false(fill_small_step(f, 8192)); /* which also reads */
    assert_int_equal(fstat(f->ops->descriptor(f), &st), 0);
    assert_int_equal(st.st_atime, 1000);
    file_unref(f);
}

/* A step of the smallest size leaves the file's size alone: it ends with its last byte. */
static void small_steps_do_not_show(void **state)
{
    struct test_env *t = *state;
    struct file *f = open_new(t), *again;
    char path[512];
    struct errmsg why;

    assert_int_equal(file_ready(f, DISK_STEP_UNMAPPED_BYTES, &why), ERR_NONE);
    assert_int_equal(file_write(f, 0, "abc", 3, &why), ERR_NONE);
    assert_int_equal(file_open(&t->env, test_env_path(t, path, "f"), FILE_READ_ONLY, &again, &why),
                     ERR_NONE);
    assert_int_equal(file_size(again), 3);
    file_unref(again);
    file_unref(f);
}

static uint64_t size_on_disk(struct file *f)
{
    struct stat st;

    assert_int_equal(fstat(f->ops->descriptor(f), &st), 0);
    return (uint64_t)st.st_size;
}

/* The zeros follow only much unsynced data. They stay within the preallocated space, and replace no
 * record, also if an earlier one is written again. */
static void a_large_append_ends_in_a_whole_folio(void **state)
{
    enum { BATCH = 40000, BATCHES = 60, SIZE = BATCH * BATCHES, FOLIO = 65536 };
    struct file *f = open_new(*state);
    bool has_large_folios = disk_posix_has_large_folios(f->ops->descriptor(f));
    char *bytes = memset(xmalloc(SIZE), 'x', SIZE);
    struct errmsg why;
    size_t n;

    assert_int_equal(file_ready(f, SIZE, &why), ERR_NONE);
    for (uint64_t end = BATCH; end <= SIZE; end += BATCH) {
        uint64_t aligned = (end + FOLIO - 1) / FOLIO * FOLIO;

        assert_int_equal(file_write(f, end - BATCH, bytes, BATCH, &why), ERR_NONE);
        if (end < 1 << 20 || !has_large_folios || aligned > SIZE)
            assert_int_equal(size_on_disk(f), end);
        else if (end > (1 << 20) + 2 * FOLIO)
            assert_int_equal(size_on_disk(f), aligned);
    }
    assert_int_equal(file_write(f, FOLIO - 1, bytes, BATCH, &why), ERR_NONE);
    assert_int_equal(file_read(f, 0, bytes, SIZE, &n), ERR_NONE);
    assert_int_equal(n, SIZE);
    assert_null(memchr(bytes, 0, n));
    free(bytes);
    file_unref(f);
}

/* A store into a mapped page that cannot be written goes by pwrite, and its answer counts. Here the
 * file is cut from outside; a file system that has shut down raises the same signal. */
static void a_mapped_page_may_refuse_a_store(void **state)
{
    struct test_env *t = *state;
    struct file *f = open_new(t);
    struct rlimit limit;
    char path[512], found[8];
    struct errmsg why;
    size_t n;

    assert_int_equal(file_write(f, 0, "a", 1, &why), ERR_NONE);
    assert_int_equal(file_ready(f, 200000, &why), ERR_NONE);
    assert_int_equal(truncate(test_env_path(t, path, "f"), 0), 0);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &limit), 0);
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){4096, limit.rlim_max}), 0);
    assert_int_equal(file_write(f, 100000, "bc", 2, &why), ERR_IO);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
    assert_int_equal(file_write(f, 100000, "bc", 2, &why), ERR_NONE);
    assert_int_equal(file_read(f, 100000, found, 2, &n), ERR_NONE);
    assert_memory_equal(found, "bc", 2);

    assert_int_equal(file_make_cells(f, 300000, &why), ERR_NONE);
    assert_int_equal(truncate(path, 0), 0);
    assert_int_equal(file_store(f, 200000, UINT64_MAX, &why), ERR_NONE);
    assert_int_equal(file_read(f, 200000, found, 8, &n), ERR_NONE);
    assert_memory_equal(found, "\377\377\377\377\377\377\377\377", 8);

    uint64_t two[2];

    assert_int_equal(truncate(path, 0), 0);
    assert_int_equal(file_store_two(f, 250008, 2, 250000, 1, &why), ERR_NONE);
    assert_int_equal(file_read(f, 250000, two, sizeof two, &n), ERR_NONE);
    assert_true(two[0] == 1 && two[1] == 2);
    file_unref(f);
}

/* As on ZFS: what was read of a file in sysfs is not in the page cache, and who loads it before he
 * reads it must get it all the same. */
static void what_was_loaded_is_there_without_a_page_cache(void **state)
{
    struct test_env *t = *state;
    struct errmsg why;
    struct file *f;

    assert_int_equal(file_open(&t->env, "/sys/devices/system/cpu/online", FILE_READ_ONLY, &f, &why),
                     ERR_NONE);
    assert_false(file_resident(f, 0, 1));
    assert_int_equal(file_load(f, 0, 1), ERR_NONE);
    assert_true(file_resident(f, 0, 1));
    file_unref(f);
}

static void errors_have_names(void **state)
{
    struct test_env *t = *state;
    char path[512];
    struct errmsg why = {""};
    struct file *f, *lock;

    assert_int_equal(file_open(&t->env, test_env_path(t, path, "no"), 0, &f, &why), ERR_NOT_FOUND);
    assert_non_null(strstr(why.text, "No such file"));
    assert_int_equal(disk_mkdir(&t->env, test_env_path(t, path, "a/b/c"), &why), ERR_NONE);
    assert_int_equal(disk_mkdir(&t->env, path, &why), ERR_NONE);
    assert_int_equal(file_open(&t->env, path, 0, &f, &why), ERR_IO); /* a directory */
    assert_int_equal(disk_lock(&t->env, test_env_path(t, path, "lock"), &lock, &why), ERR_NONE);
    assert_int_equal(disk_lock(&t->env, path, &f, &why), ERR_EXISTS);
    file_unref(lock);
    assert_int_equal(disk_lock(&t->env, path, &f, &why), ERR_NONE);
    file_unref(f);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(index_entries_follow_kafkas_rule),
        TEST(names_are_kafkas),
        TEST(views_outlive_everything),
        TEST(large_pieces_are_not_mapped),
        TEST(a_file_that_is_synced_often_is_not_mapped),
        TEST(preparing_pages_keeps_all_data),
        TEST(reading_the_tail_leaves_the_inode_alone),
        TEST(small_steps_do_not_show),
        TEST(a_small_step_is_mapped_after_tiny_writes),
        TEST(a_file_maps_fewer_steps_if_the_process_has_many_mappings),
        TEST(with_many_mappings_a_step_after_medium_writes_is_not_mapped),
        TEST(a_large_append_ends_in_a_whole_folio),
        TEST(a_mapped_page_may_refuse_a_store),
        TEST(what_was_loaded_is_there_without_a_page_cache),
        TEST(errors_have_names),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
