/* The leader epoch of a log's last batch has no successor that could contradict it (EP1 to EP4). */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/format/sync_marks.h"
#include "storage/log/log_internal.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

#define FIRST     "00000000000000000000.log"
#define PUBLISHED "../" FILE_PUBLISHED
#define EPOCH_AT  12 /* in a batch */
#define BATCHES   3  /* all alike, but for their offsets and epochs */

struct fixture {
    struct log_fixture f;
    uint64_t batch_bytes;
    struct file_ops real, watched; /* of published-offsets */
    int syncs;
    uint8_t *on_disk; /* that file as of its last write to the disk */
    size_t on_disk_size;
};

static void write_to_disk(struct fixture *x)
{
    struct errmsg why;
    char path[1024];

    free(x->on_disk);
    assert_int_equal(file_slurp(&x->f.t.env, log_fixture_path(&x->f, path, PUBLISHED), 1 << 20,
                                &x->on_disk, &x->on_disk_size, &why),
                     ERR_NONE);
}

static enum err watch_sync(struct file *f, struct errmsg *why)
{
    struct fixture *x = CONTAINER_OF(f->env, struct fixture, f.t.env);

    if (x->f.t.disk.open != disk_posix_ops.open) /* log_fixture_crash() is closing the manager */
        return ERR_IO;
    x->syncs++;
    write_to_disk(x);
    return x->real.sync(f, why);
}

static void start(struct fixture *x)
{
    log_fixture_open(&x->f);

    struct file *f = published_marks(x->f.log->dir->published)->file;

    x->real = x->watched = *f->ops;
    x->watched.sync = watch_sync;
    f->ops = &x->watched;
}

static int setup(void **state)
{
    struct fixture *x = xcalloc(1, sizeof *x);
    struct iobuf *batch = log_fixture_batch(&(struct batch_spec){.records = 1});

    x->batch_bytes = batch->len;
    iobuf_unref(batch);
    log_fixture_init(&x->f);
    start(x);
    *state = x;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;

    log_fixture_deinit(&x->f);
    free(x->on_disk);
    free(x);
    return 0;
}

/* The last batch begins its epoch, so its predecessor also allows a lower one. */
static void fill(struct fixture *x, int32_t last_epoch)
{
    log_manager_allow_stamps(x->f.manager);
    for (int i = 1; i <= BATCHES; i++)
        assert_int_equal(log_fixture_append(&x->f, .leader_epoch = i < BATCHES ? 2 : last_epoch),
                         ERR_NONE);
}

static void put(struct fixture *x, const char *name, uint64_t at, const void *p, size_t size)
{
    char path[1024];
    int fd = open(log_fixture_path(&x->f, path, name), O_WRONLY);

    assert_int_equal(pwrite(fd, p, size, (off_t)at), size);
    assert_int_equal(close(fd), 0);
}

static void set_last_epoch(struct fixture *x, uint32_t epoch)
{
    uint8_t bytes[4];

    store_be32(bytes, epoch);
    put(x, FIRST, x->batch_bytes * (BATCHES - 1) + EPOCH_AT, bytes, sizeof bytes);
}

static void assert_whole(struct fixture *x, int32_t last_epoch)
{
    struct errmsg why;
    char path[1024];
    uint8_t *p;
    size_t size;

    assert_null(log_offline_reason(x->f.log));
    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), BATCHES);
    assert_int_equal(log_latest_epoch(x->f.log), last_epoch);
    assert_int_equal(
        file_slurp(&x->f.t.env, log_fixture_path(&x->f, path, FIRST), 1 << 20, &p, &size, &why),
        ERR_NONE);
    assert_int_equal(load_be32(p + x->batch_bytes * (BATCHES - 1) + EPOCH_AT), last_epoch);
    free(p);
}

static void lose_page_cache(struct fixture *x)
{
    char path[1024];

    (void)unlink(log_fixture_path(&x->f, path, "../" FILE_STORAGE_LIFE));
}

/* The records have reached the disk, and published-offsets has not since write_to_disk(). */
static void lose_power(struct fixture *x)
{
    log_fixture_crash(&x->f);
    lose_page_cache(x);
    put(x, PUBLISHED, 0, x->on_disk, x->on_disk_size);
}

/* No start appends, so each also shows that the one before has kept the stamp. */
static void each_flipped_bit_is_corrected(void **state)
{
    struct fixture *x = *state;

    fill(x, 7);
    for (unsigned bit = 0; bit < 32; bit++) {
        log_fixture_crash(&x->f);
        set_last_epoch(x, 7u ^ 1u << bit);
        start(x);
        assert_whole(x, 7);
    }
    assert_int_equal(x->syncs, 0);
}

static void a_copy_of_the_directory_is_corrected(void **state)
{
    struct fixture *x = *state;

    fill(x, 2);
    log_fixture_crash(&x->f);
    lose_page_cache(x);
    set_last_epoch(x, 65538);
    start(x);
    assert_whole(x, 2);
}

static void a_rolled_segment_is_corrected(void **state)
{
    struct fixture *x = *state;
    struct errmsg why;
    struct file *next;
    char path[1024];

    fill(x, 7);
    log_fixture_close(&x->f);
    assert_int_equal(file_open(&x->f.t.env,
                               log_fixture_path(&x->f, path, "00000000000000000003.log"),
                               FILE_CREATE, &next, &why),
                     ERR_NONE);
    file_unref(next);
    set_last_epoch(x, 6);
    start(x);
    assert_int_equal(log_segment_count(x->f.log), 2);
    assert_whole(x, 7);
}

/* A clean start reads no batch, so the first reader finds the damage. */
static void damage_after_a_clean_start_is_not_served(void **state)
{
    struct fixture *x = *state;

    fill(x, 7);
    log_fixture_close(&x->f);
    start(x);
    set_last_epoch(x, 6);
    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), -ERR_KAFKA_STORAGE_ERROR);
    assert_non_null(strstr(log_offline_reason(x->f.log), "found leader epoch 6, expected 7"));
    log_fixture_close(&x->f);
    start(x);
    assert_whole(x, 7);
}

static void a_damaged_stamp_changes_nothing(void **state)
{
    struct fixture *x = *state;
    const size_t at = 5 * PUBLISHED_ENTRY_SIZE - 8;

    fill(x, 7);
    log_fixture_crash(&x->f);
    start(x); /* the log now has the first cell */
    write_to_disk(x);
    assert_int_equal(load_be32(x->on_disk + at), 7);
    for (unsigned bit = 0; bit < 64; bit++) {
        x->on_disk[at + bit / 8] ^= (uint8_t)(1u << bit % 8);
        lose_power(x);
        x->on_disk[at + bit / 8] ^= (uint8_t)(1u << bit % 8);
        start(x);
        assert_whole(x, 7);
    }
}

/* The producer has sent its batch again, and the next leader has put it at the same offset. */
static void replace_last(struct fixture *x, int32_t epoch)
{
    assert_int_equal(log_truncate(x->f.log, BATCHES - 1), ERR_NONE);
    assert_int_equal(log_fixture_append(&x->f, .leader_epoch = epoch), ERR_NONE);
}

static void a_stamp_from_before_a_truncation_changes_nothing(void **state)
{
    struct fixture *x = *state;

    fill(x, 2);
    write_to_disk(x);
    replace_last(x, 3);
    lose_power(x);
    start(x);
    assert_whole(x, 3);
}

static void a_stamp_from_before_a_full_truncation_changes_nothing(void **state)
{
    struct fixture *x = *state;

    fill(x, 2);
    write_to_disk(x);
    assert_int_equal(log_restart(x->f.log, 0, NULL, 0), ERR_NONE);
    fill(x, 3);
    lose_power(x);
    start(x);
    assert_whole(x, 3);
}

static void a_stamp_of_a_deleted_replica_changes_nothing(void **state)
{
    struct fixture *x = *state;
    struct errmsg why;

    fill(x, 2);
    write_to_disk(x);
    log_manager_delete(x->f.manager, x->f.log);
    log_unref(x->f.log);
    assert_int_equal(log_manager_create(x->f.manager, &x->f.id, &x->f.config, &x->f.log, &why),
                     ERR_NONE);
    fill(x, 3);
    lose_power(x);
    start(x);
    assert_whole(x, 3);
}

static void a_truncated_log_is_checked_without_its_old_stamp(void **state)
{
    struct fixture *x = *state;
    struct errmsg why;

    fill(x, 2);
    log_fixture_close(&x->f);
    start(x);
    replace_last(x, 3);
    assert_int_equal(log_judge(x->f.log, log_active(x->f.log), &why), ERR_AGAIN);
    assert_whole(x, 3);
}

static void truncations_share_one_sync_and_a_kill_keeps_the_stamps(void **state)
{
    struct fixture *x = *state;

    fill(x, 2);
    replace_last(x, 3);
    replace_last(x, 4);
    assert_int_equal(x->syncs, 1);
    log_fixture_crash(&x->f);
    set_last_epoch(x, 5);
    start(x);
    assert_whole(x, 4);
}

static void a_clean_stop_makes_the_stamps_count_again(void **state)
{
    struct fixture *x = *state;

    fill(x, 2);
    replace_last(x, 3);
    log_fixture_close(&x->f);
    assert_int_equal(x->syncs, 2);
    lose_page_cache(x);
    start(x);
    log_fixture_crash(&x->f);
    set_last_epoch(x, 2);
    start(x);
    assert_whole(x, 3);
}

static enum err watch_names(struct env *env, const char *path, struct errmsg *why)
{
    struct fixture *x = CONTAINER_OF(env, struct fixture, f.t.env);

    if (strcmp(path, x->f.dir) == 0)
        write_to_disk(x);
    return disk_posix_ops.dir_sync(env, path, why);
}

/* The first power failure takes the batch but leaves its stamp, and the producer sends it again. */
static void a_stamp_from_before_a_start_changes_nothing(void **state)
{
    struct fixture *x = *state;
    char path[1024];

    fill(x, 2);
    write_to_disk(x);
    lose_power(x);
    assert_int_equal(
        truncate(log_fixture_path(&x->f, path, FIRST), (off_t)(x->batch_bytes * (BATCHES - 1))), 0);
    x->f.t.disk.dir_sync = watch_names;
    start(x);
    x->f.t.disk.dir_sync = disk_posix_ops.dir_sync;
    assert_int_equal(log_fixture_append(&x->f, .leader_epoch = 3), ERR_NONE);
    lose_power(x);
    start(x);
    assert_whole(x, 3);
}

static void below_the_level_nothing_is_stamped(void **state)
{
    struct fixture *x = *state;
    struct published_entry *v;
    size_t count;

    for (int i = 0; i < BATCHES; i++)
        assert_int_equal(log_fixture_append(&x->f, .leader_epoch = 2), ERR_NONE);
    replace_last(x, 3);
    write_to_disk(x);
    assert_true(published_decode(x->on_disk, x->on_disk_size, &v, &count));
    assert_int_equal(count, 1);
    assert_int_equal(v[0].stamp, 0);
    assert_int_equal(x->syncs, 0);
    free(v);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(each_flipped_bit_is_corrected),
        TEST(a_copy_of_the_directory_is_corrected),
        TEST(a_rolled_segment_is_corrected),
        TEST(damage_after_a_clean_start_is_not_served),
        TEST(a_damaged_stamp_changes_nothing),
        TEST(a_stamp_from_before_a_truncation_changes_nothing),
        TEST(a_stamp_from_before_a_full_truncation_changes_nothing),
        TEST(a_stamp_of_a_deleted_replica_changes_nothing),
        TEST(a_truncated_log_is_checked_without_its_old_stamp),
        TEST(truncations_share_one_sync_and_a_kill_keeps_the_stamps),
        TEST(a_clean_stop_makes_the_stamps_count_again),
        TEST(a_stamp_from_before_a_start_changes_nothing),
        TEST(below_the_level_nothing_is_stamped),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
