/* D7: partition directories that were changed by hand while the node was stopped. These tests check
 * what the log directory tells the cluster; tests/cluster/operations/directories_test.py checks
 * what clients see.
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "protocol/base/dir_scan.h"
#include "storage/dir/clean_state.h"
#include "storage/dir/log_manager.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

#define FIRST_SEGMENT "00000000000000000000.log"
#define MANY          40 /* more unsynced logs than a stop syncs one by one */

static int setup(void **state)
{
    struct log_fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(f);
    log_fixture_open(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    log_fixture_deinit(*state);
    free(*state);
    return 0;
}

static void fill(struct log_fixture *f, int batches, int32_t leader_epoch)
{
    for (int i = 0; i < batches; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 200, .leader_epoch = leader_epoch),
                         ERR_NONE);
}

static const char *path_of(const struct log_fixture *f, char out[1024], const char *name)
{
    (void)snprintf(out, 1024, "%s/%s", f->dir, name);
    return out;
}

static void move(const struct log_fixture *f, const char *from, const char *to)
{
    char a[1024], b[1024];

    assert_int_equal(rename(path_of(f, a, from), path_of(f, b, to)), 0);
}

static void remove_partition(struct log_fixture *f)
{
    char path[1024];
    struct errmsg why;

    assert_int_equal(disk_remove_tree(&f->t.env, path_of(f, path, "orders-0"), &why), ERR_NONE);
}

/* Makes the clean state older than every change, however coarse the file system's clock is. */
static void age_clean_state(const struct log_fixture *f)
{
    const struct timespec long_ago[2] = {{.tv_sec = 1000}, {.tv_sec = 1000}};
    char path[1024];

    assert_int_equal(utimensat(AT_FDCWD, path_of(f, path, FILE_CLEAN_STATE), long_ago, 0), 0);
}

/* Whether the log directory claims to have everything that the previous run had synced. */
static bool claims_previous_run(const struct log_fixture *f)
{
    struct log_dir_view v;

    log_manager_dir_view(f->manager, 0, &v);
    for (int i = 0; i < v.synced->count; i++) {
        if (v.synced->v[i].b[0] == f->life - 1)
            return true;
    }
    return false;
}

/* chown -R or cp -a changes every inode and no record. */
static void touched_files_lose_nothing(void **state)
{
    struct log_fixture *f = *state;

    fill(f, 100, 1);
    log_fixture_close(f);
    age_clean_state(f);
    log_fixture_open(f);
    assert_true(claims_previous_run(f));
    assert_int_equal(log_checkpointed_high_watermark(f->log), 100);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 100);
}

static void deleted_oldest_segment_moves_the_start(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    fill(f, 100, 1);

    int64_t second = f->log->segments[1]->base_offset;

    log_fixture_close(f);
    assert_int_equal(unlink(log_fixture_path(f, path, FIRST_SEGMENT)), 0);
    log_fixture_open(f);
    assert_int_equal(log_start_offset(f->log), second);
    assert_true(log_has_lost_start(f->log));
    assert_false(claims_previous_run(f));

    log_fixture_close(f);
    age_clean_state(f);
    log_fixture_open(f);
    assert_true(log_has_lost_start(f->log));
    log_forget_lost_start(f->log);
    (void)test_env_run(&f->t);
    assert_false(log_fixture_exists(f, FILE_LOST_START));
    log_fixture_close(f);
    log_fixture_open(f);
    assert_false(log_has_lost_start(f->log));
}

/* The copy has the same names and sizes, and other records. */
static void copy_of_a_diverged_replica_is_noticed(void **state)
{
    struct log_fixture *f = *state;

    fill(f, 10, 1);
    log_fixture_close(f);
    move(f, "orders-0", "../copy");
    log_fixture_open(f);
    fill(f, 10, 2);
    log_fixture_close(f);
    remove_partition(f);
    move(f, "../copy", "orders-0");
    age_clean_state(f);
    log_fixture_open(f);
    assert_int_equal(log_latest_epoch(f->log), 1);
    assert_int_equal(log_checkpointed_high_watermark(f->log), -1);
    assert_false(claims_previous_run(f));
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 10);
}

/* The clean state does not name an offline log. */
static void removed_offline_partition_is_missed(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    fill(f, 10, 1);
    log_fixture_close(f);
    assert_int_equal(truncate(log_fixture_path(f, path, FIRST_SEGMENT), 100), 0);
    log_fixture_open(f);
    assert_non_null(log_offline_reason(f->log));
    log_fixture_close(f);
    remove_partition(f);
    log_fixture_open(f);
    assert_false(claims_previous_run(f));
}

static enum log_claim claim_misnamed(void *ctx, const struct log_identity *id,
                                     struct uuid *right_id)
{
    (void)ctx;
    (void)id;
    (void)right_id;
    return LOG_MISNAMED;
}

/* After a crash the partitions are recognized by their topic id, which a rename keeps. */
static void renamed_partition_is_missed(void **state)
{
    struct log_fixture *f = *state;

    fill(f, 10, 1);
    log_fixture_crash(f);
    move(f, "orders-0", "old-orders-0");
    log_fixture_open(f);
    log_manager_set_aside_strays(f->manager, claim_misnamed, NULL);
    assert_int_equal(log_fixture_strays(f), 1);
    assert_false(claims_previous_run(f));
}

static enum err refuse_sync_all(struct file *file, struct errmsg *why)
{
    (void)file;
    errmsg_set(why, "a sync of this file system does not cover a linked segment");
    return ERR_IO;
}

static void linked_segments_are_synced_one_by_one(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];
    struct errmsg why;

    fill(f, 1, 1);
    log_fixture_close(f);
    move(f, "orders-0/" FIRST_SEGMENT, "../segment");
    assert_int_equal(symlink("../../segment", log_fixture_path(f, path, FIRST_SEGMENT)), 0);
    log_fixture_open(f);
    for (f->id.partition = 1; f->id.partition <= MANY; f->id.partition++) {
        log_unref(f->log);
        assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why),
                         ERR_NONE);
        fill(f, 1, 1);
    }

    struct file *lock = f->manager->dirs[0].lock_file;

    f->broken = *lock->ops;
    f->broken.sync_all = refuse_sync_all;
    lock->ops = &f->broken;
    log_fixture_close(f);
    assert_int_equal(access(path_of(f, path, FILE_CLEAN_MARKER), F_OK), 0);
}

static void removing_a_tree_does_not_follow_links(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];
    struct errmsg why;

    fill(f, 1, 1);
    assert_int_equal(mkdir(path_of(f, path, "../tree"), 0755), 0);
    assert_int_equal(symlink(f->dir, path_of(f, path, "../tree/link")), 0);
    assert_int_equal(disk_remove_tree(&f->t.env, path_of(f, path, "../tree"), &why), ERR_NONE);
    assert_true(log_fixture_exists(f, FIRST_SEGMENT));
}

/* Committed offsets that are out of reach would be left out of the adoption for good. */
static void dangling_link_is_not_adopted(void **state)
{
    struct log_fixture *f = *state;
    struct log_manager_options o = {
        .env = &f->t.env, .dirs = f->dirs, .dir_count = 1, .node_id = 1};
    struct log_manager *m;
    char path[1024];
    struct errmsg why = {""};

    log_fixture_close(f);
    assert_int_equal(unlink(path_of(f, path, FILE_FORMAT)), 0);
    assert_int_equal(symlink("unmounted", path_of(f, path, "__consumer_offsets-3")), 0);
    assert_int_equal(log_manager_new(&o, true, &m, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "__consumer_offsets-3: is a symbolic link"));
}

/* Overwrites a file in place, and dates the clean state so that no change time gives it away. */
static void overwrite_unseen(const struct log_fixture *f, const char *name, const char *text)
{
    const struct timespec future[2] = {{.tv_sec = INT32_MAX}, {.tv_sec = INT32_MAX}};
    char path[1024];
    int fd = open(path_of(f, path, name), O_WRONLY);

    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(close(fd), 0);
    assert_int_equal(utimensat(AT_FDCWD, path_of(f, path, FILE_CLEAN_STATE), future, 0), 0);
}

static void another_topic_id_is_noticed_without_a_clock(void **state)
{
    struct log_fixture *f = *state;

    fill(f, 10, 1);
    log_fixture_close(f);
    overwrite_unseen(f, "orders-0/partition.metadata", "version: 0\ntopic_id: ZZZZ");
    log_fixture_open(f);
    assert_false(claims_previous_run(f));
}

/* The listing of the log directory does not give this time, so the comparison must find it. */
static void the_change_time_of_the_directory_counts(void **state)
{
    struct log_fixture *f = *state;
    struct dir_entry before, after;
    struct errmsg why;

    fill(f, 100, 1);
    log_fixture_close(f);
    log_fixture_open(f);
    assert_true(log_dir_find_entry(f->log->dir, "orders-0", &before));
    assert_true(log_matches_folder(f->log, 0, INT64_MAX, &why));
    do {
        assert_int_equal(chmod(log_folder(f->log).text, 0755), 0);
        assert_true(log_dir_find_entry(f->log->dir, "orders-0", &after));
    } while (after.changed_unix_ms == before.changed_unix_ms);
    assert_false(log_matches_folder(f->log, 0, after.changed_unix_ms - 1, &why));
    assert_non_null(strstr(why.text, "copied, moved or modified"));
}

static enum err scan_on_another_device(struct env *env, const char *path, struct dir_scan *scan,
                                       struct errmsg *why)
{
    enum err e = disk_posix_ops.dir_scan(env, path, scan, why);

    scan->device++;
    return e;
}

static void a_mounted_partition_is_noticed_after_a_stop_and_a_crash(void **state)
{
    struct log_fixture *f = *state;

    fill(f, 1, 1);
    for (int round = 0; round < 4; round++) {
        bool is_mounted = round >= 2;

        if (round % 2 == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
        if (is_mounted)
            f->t.disk.dir_scan = scan_on_another_device;
        log_fixture_open(f);
        assert_int_equal(f->manager->shared.spans_file_systems, is_mounted);
    }
}

/* Whether a start would accept the log's clean state, if it had this end. */
static bool is_accepted_with_end(struct log_fixture *f, int64_t end_offset)
{
    struct log *read = log_new(f->log->dir, &f->id, &f->config);
    int64_t true_end = atomic_exchange(&f->log->end_offset, end_offset);
    struct clean_writer w;
    struct clean_reader r;

    clean_writer_init(&w);
    clean_writer_add(&w, f->log);
    clean_writer_finish(&w);
    f->log->end_offset = true_end;
    assert_true(clean_reader_init(&r, w.ptr, w.size));

    bool is_accepted = clean_reader_next(&r, read);

    clean_writer_deinit(&w);
    log_unref(read);
    return is_accepted;
}

static void a_clean_state_must_end_where_its_segments_do(void **state)
{
    struct log_fixture *f = *state;

    fill(f, 5, 1);
    assert_true(is_accepted_with_end(f, 5));
    assert_false(is_accepted_with_end(f, 4));
    assert_false(is_accepted_with_end(f, 6));
    assert_false(is_accepted_with_end(f, -1));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(touched_files_lose_nothing),
        TEST(deleted_oldest_segment_moves_the_start),
        TEST(copy_of_a_diverged_replica_is_noticed),
        TEST(removed_offline_partition_is_missed),
        TEST(renamed_partition_is_missed),
        TEST(linked_segments_are_synced_one_by_one),
        TEST(another_topic_id_is_noticed_without_a_clock),
        TEST(the_change_time_of_the_directory_counts),
        TEST(a_mounted_partition_is_noticed_after_a_stop_and_a_crash),
        TEST(a_clean_state_must_end_where_its_segments_do),
        TEST(dangling_link_is_not_adopted),
        TEST(removing_a_tree_does_not_follow_links),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
