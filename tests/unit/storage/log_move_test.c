/* A move whose source cannot be renamed leaves two copies, which the next start settles (DM3). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "storage/dir/log_move.h"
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
static int move_log(struct log_fixture *f, char second[512], bool refuses_renames)
{
    struct log_move *move;
    struct log_move_progress progress;
    struct errmsg why = {""};

    log_fixture_init(f);
    f->dirs[1] = test_env_path(&f->t, second, "second");
    f->dir_count = 2;
    log_fixture_open(f);
    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);

    int target = 1 - log_directory_index(log_directory(f->log));

    assert_int_equal(log_move_begin(f->log, target, true, &move, &why), ERR_NONE);
    assert_int_equal(log_move_copy(move, 1 << 20, &progress, &why), ERR_NONE);
    real_rename = f->t.disk.rename;
    f->t.disk.rename = refuses_renames ? failing_rename : real_rename;
    assert_int_equal(log_move_switch(move, &why), ERR_NONE);
    log_move_free(move);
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_single_replica_is_found_after_two_refused_renames),
        cmocka_unit_test(a_finished_move_leaves_no_marker),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
