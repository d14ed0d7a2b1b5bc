/* The switch of a move between log directories: what appends wait for, and what a failure leaves.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/dir/log_move.h"
#include "storage/dir/log_manager.h"
#include "storage/dir/log_placement.h"
#include "tests/support/c/log_fixture.h"

static enum err (*real_rename)(struct env *env, const char *from, const char *to,
                               struct errmsg *why);

/* It refuses to rename the source, and any file that is to be called `fluxmq-moved`. */
static enum err failing_rename(struct env *env, const char *from, const char *to,
                               struct errmsg *why)
{
    if (strstr(to, "-delete") == NULL && strstr(to, "fluxmq-moved") == NULL)
        return real_rename(env, from, to, why);
    errmsg_set(why, "%s: cannot be renamed", from);
    return ERR_IO;
}

static bool is_assigned_to(void *ctx, UNUSED const struct log_identity *id, struct log_home *out)
{
    *out = (struct log_home){*(const struct uuid *)ctx, true, true};
    return true;
}

/* Returns the index of the target. */
static int open_log(struct log_fixture *f, char second[512])
{
    log_fixture_init(f);
    f->dirs[1] = test_env_path(&f->t, second, "second");
    f->dir_count = 2;
    log_fixture_open(f);
    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    return 1 - log_directory_index(log_directory(f->log));
}

static void move_to(struct log_fixture *f, int target, bool refuses_renames)
{
    struct log_move *move;
    struct log_move_progress progress;
    struct errmsg why = {""};

    assert_int_equal(log_move_begin(f->log, target, true, &move, &why), ERR_NONE);
    assert_int_equal(log_move_copy(move, 1 << 20, &progress, &why), ERR_NONE);
    real_rename = f->t.disk.rename;
    f->t.disk.rename = refuses_renames ? failing_rename : real_rename;
    assert_int_equal(log_move_switch(move, &why), ERR_NONE);
    log_move_free(move);
}

/* Returns the index of the target. */
static int move_log(struct log_fixture *f, char second[512], bool refuses_renames)
{
    int target = open_log(f, second);

    move_to(f, target, refuses_renames);
    return target;
}

static void a_single_replica_is_found_after_two_refused_renames(UNUSED void **state)
{
    struct log_fixture f;
    char second[512];
    int target = move_log(&f, second, true);
    struct uuid home = log_placement_view(f.manager, target).id;

    log_fixture_crash(&f);
    f.t.disk.rename = real_rename;
    log_fixture_open(&f);
    log_placement_settle_copies(f.manager, is_assigned_to, &home);
    assert_int_equal(log_placement_view(f.manager, 1 - target).log_count, 0);
    assert_int_equal(log_placement_view(f.manager, target).log_count, 1);
    log_fixture_deinit(&f);
}

/* If an operator copies the directory later, a start must not take that for the node's work. */
static void a_finished_move_leaves_no_marker(UNUSED void **state)
{
    struct log_fixture f;
    char second[512], path[1024];
    int target = move_log(&f, second, false);

    (void)snprintf(path, sizeof path, "%s/orders-0", f.dirs[target]);
    assert_int_equal(access(path, F_OK), 0);
    (void)snprintf(path, sizeof path, "%s/orders-0/fluxmq-moved", f.dirs[target]);
    assert_int_equal(access(path, F_OK), -1);
    log_fixture_deinit(&f);
}

static void write_file(const char *dir, const char *name, const char *text)
{
    char path[1100];

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);

    FILE *file = fopen(path, "w");

    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void add_folder_without_id(const char *dir, const char *folder)
{
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/%s", dir, folder);
    assert_int_equal(mkdir(path, 0700), 0);
    write_file(path, "partition.metadata", "");
}

static bool has_folder(const char *dir, const char *folder)
{
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/%s", dir, folder);
    return access(path, F_OK) == 0;
}

/* The node crashes while it remakes the replica, and the next start finds the old copy again. */
static void an_unfinished_remake_blocks_no_move(UNUSED void **state)
{
    struct log_fixture f;
    char second[512];
    int target = open_log(&f, second);

    log_fixture_crash(&f);
    add_folder_without_id(f.dirs[target], "orders-0");
    add_folder_without_id(f.dirs[target], "orders-1");
    log_fixture_open(&f);
    log_placement_clear_unfinished(f.manager);
    assert_true(has_folder(f.dirs[target], "orders-1")); /* no other directory has this one */
    move_to(&f, target, false);
    assert_int_equal(log_directory_index(log_directory(f.log)), target);
    assert_int_equal(log_end_offset(f.log), 3);
    log_fixture_deinit(&f);
}

/* D3: a checkpoint says that the directory held records, so an operator must decide. */
static void a_copy_that_has_lost_its_id_is_not_unfinished(UNUSED void **state)
{
    struct log_fixture f;
    char second[512];
    int target = open_log(&f, second);

    log_fixture_crash(&f);
    add_folder_without_id(f.dirs[target], "orders-0");
    write_file(f.dirs[target], "recovery-point-offset-checkpoint", "0\n1\norders 0 3\n");
    log_fixture_open(&f);
    log_placement_clear_unfinished(f.manager);
    assert_true(has_folder(f.dirs[target], "orders-0"));
    log_fixture_deinit(&f);
}

static void add_tiny_segments(struct log_fixture *f, int count)
{
    for (int k = 0; k < count; k++)
        assert_int_equal(log_fixture_append(f, .value_bytes = (int)f->config.segment_bytes * 2 / 3),
                         ERR_NONE);
}

/* Returns the number of passes. */
static int catch_up(struct log_move *move)
{
    struct log_move_progress progress = {.has_caught_up = false};
    struct errmsg why = {""};
    int count = 0;

    for (; !progress.has_caught_up; count++) {
        assert_true(count < 10);
        assert_int_equal(log_move_copy(move, UINT64_MAX, &progress, &why), ERR_NONE);
    }
    return count;
}

/* The segments are far below the limits in bytes, but each of their files needs a sync. */
static void appends_do_not_wait_for_the_syncs_of_many_files(UNUSED void **state)
{
    struct log_fixture f;
    struct log_move *move;
    struct errmsg why = {""};
    char second[512];
    int target = open_log(&f, second);

    add_tiny_segments(&f, 20);
    assert_int_equal(log_move_begin(f.log, target, true, &move, &why), ERR_NONE);
    assert_int_equal(catch_up(move), 2);
    add_tiny_segments(&f, 120); /* a switch copies 256 files before it stops the appends */
    assert_int_equal(log_move_switch(move, &why), ERR_AGAIN);
    add_tiny_segments(&f, 1);
    (void)catch_up(move);
    assert_int_equal(log_move_switch(move, &why), ERR_NONE);
    log_move_free(move);
    assert_int_equal(log_directory_index(log_directory(f.log)), target);
    assert_int_equal(log_end_offset(f.log), 144);
    for (int64_t offset = 3; offset < 144; offset++)
        assert_int_equal(log_fixture_read(&f, offset, offset + 1, 1 << 20), 1);
    log_fixture_deinit(&f);
}

/* SP1: an append has claimed the target's free space, and has not allocated it yet. */
static void a_copy_does_not_take_claimed_space(UNUSED void **state)
{
    struct log_fixture f;
    char second[512];
    int target = open_log(&f, second);
    struct space_budget *budget = f.manager->dirs[target].budget;
    const uint64_t all = UINT64_C(1) << 60;
    struct log_move *move;
    struct log_move_progress progress;
    struct errmsg why = {""};

    assert_int_equal(log_move_begin(f.log, target, false, &move, &why), ERR_NONE);
    atomic_fetch_add(&budget->claimed_bytes, all);
    assert_int_equal(log_move_copy(move, 1 << 20, &progress, &why), ERR_NO_SPACE);
    assert_int_equal(atomic_fetch_sub(&budget->claimed_bytes, all), all);
    log_move_discard(move);
    log_move_free(move);
    log_fixture_deinit(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_single_replica_is_found_after_two_refused_renames),
        cmocka_unit_test(a_finished_move_leaves_no_marker),
        cmocka_unit_test(an_unfinished_remake_blocks_no_move),
        cmocka_unit_test(a_copy_that_has_lost_its_id_is_not_unfinished),
        cmocka_unit_test(appends_do_not_wait_for_the_syncs_of_many_files),
        cmocka_unit_test(a_copy_does_not_take_claimed_space),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
