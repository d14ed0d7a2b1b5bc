/* How many awaited syncs run at once. Each sync runs the other flushers before it returns, as if
 * the disk were slower than all threads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/dir/log_manager.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

#define LOGS 20
#define UNIT 4096

struct fixture {
    struct log_fixture f;
    struct file_ops ops;
    struct log *logs[LOGS];
    int syncs, running, running_max;
    int appends_during_sync;
};

static void append(struct fixture *x, struct log *l, int value_bytes)
{
    struct log *first = x->f.log;

    x->f.log = l;
    assert_int_equal(log_fixture_append(&x->f, .value_bytes = value_bytes), ERR_NONE);
    x->f.log = first;
}

static void run_flushers(struct fixture *x)
{
    while (test_env_run_job(&x->f.t, JOB_FLUSH))
        ;
}

static enum err slow_sync(struct file *file, struct errmsg *why)
{
    struct fixture *x = CONTAINER_OF(file->env, struct fixture, f.t.env);

    (void)why;
    x->syncs++;
    x->running++;
    x->running_max = MAX(x->running_max, x->running);
    for (; x->appends_during_sync > 0; x->appends_during_sync--) {
        append(x, x->logs[0], 10);
        log_request_sync(x->logs[0]);
    }
    run_flushers(x);
    x->running--;
    return ERR_NONE;
}

static enum err open_slow(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    struct fixture *x = CONTAINER_OF(env, struct fixture, f.t.env);
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e == ERR_NONE && strstr(path, ".log") != NULL) {
        x->ops = *(*out)->ops;
        x->ops.sync = slow_sync;
        (*out)->ops = &x->ops;
    }
    return e;
}

static int setup(void **state)
{
    struct fixture *x = xcalloc(1, sizeof *x);
    struct errmsg why;

    log_fixture_init(&x->f);
    x->f.config.segment_bytes = 1 << 20;
    x->f.t.disk.open = open_slow;
    log_fixture_open(&x->f);
    x->f.manager->dirs[0].write_back.unit_bytes = UNIT;
    for (int i = 0; i < LOGS; i++) {
        struct log_identity id = {.topic = "many", .topic_id = {{9}}, .partition = i};

        assert_int_equal(log_manager_create(x->f.manager, &id, &x->f.config, &x->logs[i], &why),
                         ERR_NONE);
        append(x, x->logs[i], 10);
    }
    x->f.t.pool_at_once = false;
    *state = x;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;

    (void)test_env_run(&x->f.t);
    for (int i = 0; i < LOGS; i++)
        log_unref(x->logs[i]);
    log_fixture_deinit(&x->f);
    free(x);
    return 0;
}

static void sync_logs(struct fixture *x, int count)
{
    for (int i = 0; i < count; i++)
        log_request_sync(x->logs[i]);
    run_flushers(x);
    for (int i = 0; i < count; i++)
        assert_int_equal(log_durable_end_offset(x->logs[i]), log_end_offset(x->logs[i]));
}

/* GC1 */
static void requests_during_a_sync_share_the_next_one(void **state)
{
    struct fixture *x = *state;

    x->appends_during_sync = 5;
    sync_logs(x, 1);
    assert_int_equal(x->syncs, 2);
    assert_int_equal(x->running_max, 1);
}

/* GC2 */
static void small_syncs_all_run_at_once(void **state)
{
    struct fixture *x = *state;

    sync_logs(x, LOGS);
    assert_int_equal(x->syncs, LOGS);
    assert_int_equal(x->running_max, LOGS);
}

/* GC3 */
static void few_descriptors_allow_few_syncs(void **state)
{
    struct fixture *x = *state;

    x->f.manager->options.open_logs_max = 48;
    sync_logs(x, LOGS);
    assert_int_equal(x->running_max, 6);
}

/* GC4 */
static void large_syncs_keep_the_queue_of_the_disk_short(void **state)
{
    struct fixture *x = *state;

    for (int i = 0; i < LOGS; i++)
        append(x, x->logs[i], WRITE_BACK_PIECE_UNITS * UNIT);
    sync_logs(x, LOGS);
    assert_int_equal(x->running_max, 8);
}

static void a_log_that_leaves_the_queue_is_not_synced(void **state)
{
    struct fixture *x = *state;
    struct log *l = x->logs[1];

    /* It stays open, as in a move to another directory. */
    log_request_sync(l);
    mutex_lock(&l->lock);
    mutex_lock(&l->dir->lock);
    l->refs -= log_unlink_from_lists(l);
    mutex_unlock(&l->dir->lock);
    log_touch(l);
    log_unlock(l);
    sync_logs(x, 1);
    assert_int_equal(x->syncs, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(requests_during_a_sync_share_the_next_one),
        TEST(small_syncs_all_run_at_once),
        TEST(few_descriptors_allow_few_syncs),
        TEST(large_syncs_keep_the_queue_of_the_disk_short),
        TEST(a_log_that_leaves_the_queue_is_not_synced),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
