/* Was the page cache lost, or only the process? [H2] Each row of the decision that needs no root;
 * what a disk or a kernel would do is done to the files or told by disk_identify(). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "protocol/records/crc32c.h"
#include "storage/format/published.h"
#include "storage/os/disk_posix.h"
#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_manager.h"
#include "storage/tools/repair.h"
#include "tests/support/c/log_fixture.h"

#define FIRST "00000000000000000000.log"

struct fixture {
    struct log_fixture log;
    struct disk_identity change; /* added to what the disk says of the directory */
    bool nameless;               /* a file system that cannot be named */
    bool is_old_kernel;          /* it names the disk, but not its page cache */
    bool lost_pages;             /* writing back has failed, and nobody was told */
    enum err store_error;        /* of published-offsets */
    bool copies_at_sync;         /* each sync saves published-offsets as published-offsets.old */
    struct file_ops file_ops, published_ops;
    enum err (*store_whole)(struct file *f, uint64_t offset, uint64_t value, struct errmsg *why);
};

static struct fixture *of_env(struct env *env)
{
    return CONTAINER_OF(CONTAINER_OF(env, struct test_env, env), struct fixture, log.t);
}

static enum err identify(struct env *env, const char *path, struct disk_identity *out,
                         struct errmsg *why)
{
    const struct fixture *f = of_env(env);
    enum err e = disk_posix_ops.identify(env, path, out, why);

    if (f->nameless) {
        *out = (struct disk_identity){.inode = 0};
        errmsg_set(why, "no name");
        return ERR_NOT_FOUND;
    }
    out->boot.b[3] ^= f->change.boot.b[3];
    out->super_block += f->change.super_block;
    out->device += f->change.device;
    out->warnings += f->change.warnings;
    out->errors += f->change.errors;
    out->read_only = out->read_only || f->change.read_only;
    if (f->is_old_kernel) {
        out->super_block = out->warnings = out->errors = 0;
        errmsg_set(why, "the kernel is too old");
        return ERR_NOT_FOUND;
    }
    return e;
}

static enum err ask_errors(struct file *f, struct errmsg *why)
{
    if (!of_env(f->env)->lost_pages)
        return ERR_NONE;
    errmsg_set(why, "an earlier write did not reach the disk");
    return ERR_IO;
}

static enum err store(struct file *f, uint64_t offset, uint64_t value, struct errmsg *why)
{
    struct fixture *of = of_env(f->env);

    errmsg_set(why, "write failed");
    return of->store_error != ERR_NONE ? of->store_error : of->store_whole(f, offset, value, why);
}

static void save_published(const struct fixture *f)
{
    char command[2200];

    (void)snprintf(command, sizeof command,
                   "cd '%s' && cp " FILE_PUBLISHED " " FILE_PUBLISHED ".old", f->log.dir);
    assert_int_equal(system(command), 0);
}

static enum err sync_published(struct file *f, struct errmsg *why)
{
    (void)why;
    save_published(of_env(f->env));
    return ERR_NONE;
}

static enum err open_file(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    struct fixture *f = of_env(env);
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e == ERR_NONE) {
        f->file_ops = *(*out)->ops;
        f->store_whole = f->file_ops.store;
        f->file_ops.ask_errors = ask_errors;
        f->file_ops.store = store;
        (*out)->ops = &f->file_ops;
    }
    if (e == ERR_NONE && f->copies_at_sync && strstr(path, FILE_PUBLISHED) != NULL) {
        f->published_ops = f->file_ops;
        f->published_ops.sync = sync_published;
        (*out)->ops = &f->published_ops;
    }
    return e;
}

static void start(struct fixture *f)
{
    f->log.t.disk.identify = identify;
    f->log.t.disk.open = open_file;
    log_fixture_open(&f->log);
}

static void kill_and_start(struct fixture *f)
{
    log_fixture_crash(&f->log);
    start(f);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(&f->log);
    start(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    log_fixture_deinit(&f->log);
    free(f);
    return 0;
}

static bool has(const struct lives *l, int life)
{
    const struct uuid id = {{(uint8_t)life}};

    for (int i = 0; i < l->count; i++) {
        if (uuid_eq(&l->v[i], &id))
            return true;
    }
    return false;
}

/* What this start says of a life before: all it published is here; only what it had synced; nothing
 * at all. */
enum verdict { LOST, SYNCED, KEPT };

static enum verdict verdict_on(struct fixture *f, int life)
{
    struct log_dir_view v;

    log_manager_dir_view(f->log.manager, 0, &v);
    assert_true(has(v.whole, f->log.life) && has(v.synced, f->log.life)); /* its own */
    return has(v.whole, life) ? KEPT : has(v.synced, life) ? SYNCED : LOST;
}

static void fill(struct fixture *f, int batches)
{
    for (int i = 0; i < batches; i++)
        assert_int_equal(log_fixture_append(&f->log, .value_bytes = 200), ERR_NONE);
}

static const char *path_of(struct fixture *f, char out[1024], const char *name)
{
    (void)snprintf(out, 1024, "%s/%s", f->log.dir, name);
    return out;
}

static bool exists(struct fixture *f, const char *name)
{
    char path[1024];

    return access(path_of(f, path, name), F_OK) == 0;
}

/* The same bytes in another file. */
static void copy(struct fixture *f, const char *name)
{
    char path[1024], command[4200];

    path_of(f, path, name);
    (void)snprintf(command, sizeof command, "cp -a '%s' '%s.2' && mv '%s.2' '%s'", path, path, path,
                   path);
    assert_int_equal(system(command), 0);
}

/* ---- kept ---- */

static void kill_is_no_loss(void **state)
{
    struct fixture *f = *state;

    for (int life = 1; life <= 4; life++) {
        fill(f, 20);
        kill_and_start(f);
        assert_int_equal(verdict_on(f, life), KEPT);
        assert_int_equal(log_end_offset(f->log.log), life * 20);
    }
}

/* Whoever restarts again and again without ever being registered loses nothing by it. */
static void crash_loops_before_the_registration(void **state)
{
    struct fixture *f = *state;

    fill(f, 20);
    for (int i = 0; i < LIVES_MAX + 4; i++)
        kill_and_start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
    assert_int_equal(verdict_on(f, f->log.life - 1), KEPT);
    log_manager_on_registered(f->log.manager);
    (void)test_env_run(&f->log.t);
    assert_int_equal(verdict_on(f, 1), LOST); /* nobody asks for it any more */
    kill_and_start(f);
    assert_int_equal(verdict_on(f, f->log.life - 1), KEPT);
}

/* A clean stop has synced everything: whatever became of the page cache. */
static void clean_stop_needs_no_page_cache(void **state)
{
    struct fixture *f = *state;

    fill(f, 20);
    log_fixture_close(&f->log);
    f->change.boot.b[3] = 1;
    start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
    kill_and_start(f); /* it holds in the new page cache too */
    assert_int_equal(verdict_on(f, 1), KEPT);
    f->nameless = true;
    log_fixture_close(&f->log);
    start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
}

/* The witness is lowered before the log is cut: a shorter log is whole. */
static void truncation_is_no_loss(void **state)
{
    struct fixture *f = *state;

    fill(f, 20);
    assert_int_equal(log_truncate(f->log.log, 7), ERR_NONE);
    kill_and_start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
    assert_int_equal(log_restart(f->log.log, 100, NULL, 0), ERR_NONE);
    kill_and_start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
    fill(f, 5);
    assert_int_equal(log_truncate(f->log.log, 100), ERR_NONE);
    kill_and_start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
}

static void deletion_is_no_loss(void **state)
{
    struct fixture *f = *state;
    const struct log_identity id = {.topic = "gone", .topic_id = {{9}}, .partition = 3};
    struct errmsg why;
    struct log *l;

    for (int i = 0; i < 5; i++) { /* cells are given again */
        assert_int_equal(log_manager_create(f->log.manager, &id, &f->log.config, &l, &why),
                         ERR_NONE);
        log_manager_delete(f->log.manager, l);
        log_unref(l);
        (void)test_env_run(&f->log.t);
    }
    kill_and_start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
}

static enum log_claim knows_no_topic(void *ctx, const struct log_identity *id,
                                     struct uuid *right_id)
{
    (void)ctx, (void)id, (void)right_id;
    return LOG_STRAY;
}

/* Of a topic that was deleted, or set aside, right before a power failure the witness may still
 * tell, while its folder has its new name. */
static void deletion_before_a_power_failure_is_no_loss(void **state)
{
    struct fixture *f = *state;
    char path[1024], command[2200];

    for (int aside = 0; aside < 2; aside++) {
        fill(f, 3);
        log_request_sync(f->log.log);
        (void)test_env_run(&f->log.t);
        path_of(f, path, FILE_PUBLISHED);
        (void)snprintf(command, sizeof command, "cp '%s' '%s.old'", path, path);
        assert_int_equal(system(command), 0);
        if (aside)
            log_manager_set_aside_strays(f->log.manager, knows_no_topic, NULL);
        else
            log_manager_delete(f->log.manager, f->log.log);

        int life = f->log.life;

        log_fixture_crash(&f->log);
        (void)snprintf(command, sizeof command, "mv '%s.old' '%s'", path, path);
        assert_int_equal(system(command), 0);
        f->change.boot.b[3] ^= 1;
        start(f);
        assert_int_equal(verdict_on(f, life), SYNCED);
        test_env_advance_ms(&f->log.t, 2000); /* what was deleted goes */
        (void)test_env_run(&f->log.t);
    }
}

/* A purge does not wait until the kernel has written published-offsets. */
static void a_purge_before_a_power_failure_is_no_loss(void **state)
{
    struct fixture *f = *state;
    char path[1024], old[1024];

    f->copies_at_sync = true;
    kill_and_start(f);
    fill(f, 3);
    log_request_sync(f->log.log);
    (void)test_env_run(&f->log.t);
    save_published(f);
    log_manager_purge(f->log.manager, f->log.log);
    assert_true(log_dir_remove_one(&f->log.manager->dirs[0]));

    int life = f->log.life;

    log_fixture_crash(&f->log);
    path_of(f, path, FILE_PUBLISHED);
    path_of(f, old, FILE_PUBLISHED ".old");
    assert_int_equal(rename(old, path), 0);
    f->change.boot.b[3] ^= 1;
    start(f);
    assert_int_equal(verdict_on(f, life), SYNCED);
}

/* ---- in doubt ---- */

/* Kills the process, does something to `what`, and starts again. */
#define assert_lost_by(f, expected, ...)                                                           \
    do {                                                                                           \
        int life_ = (f)->log.life;                                                                 \
                                                                                                   \
        fill(f, 3);                                                                                \
        log_fixture_crash(&(f)->log);                                                              \
        __VA_ARGS__;                                                                               \
        start(f);                                                                                  \
        assert_int_equal(verdict_on(f, life_), expected);                                          \
        kill_and_start(f); /* and it stays so, though nothing is wrong any more */                 \
        assert_int_equal(verdict_on(f, life_), expected);                                          \
        assert_int_equal(verdict_on(f, (f)->log.life - 1), KEPT);                                  \
    } while (0)

static void another_page_cache(void **state)
{
    struct fixture *f = *state;

    assert_lost_by(f, SYNCED, f->change.boot.b[3] = 1);   /* the machine was started again */
    assert_lost_by(f, SYNCED, f->change.super_block = 1); /* umount, mount; a volume brought back */
    assert_lost_by(f, SYNCED, f->change.device = 1);      /* ... as another device */
    assert_lost_by(f, SYNCED, f->change.warnings = 1);    /* a page could not be written back */
    assert_lost_by(f, SYNCED, f->change.errors = 1);
}

static void what_cannot_be_told_is_in_doubt(void **state)
{
    struct fixture *f = *state;
    int life = f->log.life;

    f->nameless = true;
    kill_and_start(f);
    assert_int_equal(verdict_on(f, life), LOST);
    kill_and_start(f);
    assert_int_equal(verdict_on(f, life + 1), LOST);
    assert_false(exists(f, FILE_STORAGE_LIFE));
}

/* Such a kernel cannot show that the page cache was kept, but it shows that the disk is the same.
 */
static void an_old_kernel_keeps_what_was_synced(void **state)
{
    struct fixture *f = *state;

    f->is_old_kernel = true;
    for (int reboots = 0; reboots < 2; reboots++) {
        f->change.boot.b[3] ^= 1;
        for (int kills = 0; kills < 2; kills++) {
            fill(f, 3);
            kill_and_start(f);
            assert_int_equal(verdict_on(f, f->log.life - 1), SYNCED);
        }
    }
    log_fixture_crash(&f->log);
    copy(f, FILE_DISK_LIFE);
    start(f);
    assert_int_equal(verdict_on(f, f->log.life - 1), LOST);
}

static void read_only_is_in_doubt(void **state)
{
    struct fixture *f = *state;

    f->change.read_only = true;
    kill_and_start(f);
    assert_int_equal(verdict_on(f, 1), SYNCED);
}

/* The directory was put back from a copy, emptied, or changed by hand. */
static void files_that_are_not_those_of_then(void **state)
{
    struct fixture *f = *state;
    char path[1024];

    assert_lost_by(f, SYNCED, unlink(path_of(f, path, FILE_STORAGE_LIFE)));
    assert_lost_by(f, SYNCED, copy(f, FILE_STORAGE_LIFE));
    assert_lost_by(f, SYNCED, truncate(path_of(f, path, FILE_STORAGE_LIFE), 60));
    assert_lost_by(f, SYNCED, unlink(path_of(f, path, FILE_PUBLISHED)));
    assert_lost_by(f, SYNCED, truncate(path_of(f, path, FILE_PUBLISHED), 10));
    assert_lost_by(f, LOST, copy(f, FILE_STORAGE_LIFE); copy(f, FILE_DISK_LIFE));
    assert_lost_by(f, LOST, copy(f, FILE_STORAGE_LIFE); unlink(path_of(f, path, FILE_DISK_LIFE)));
}

/* An older disk-life with a marker beside it: a disk put back to an earlier clean stop. */
static void an_earlier_clean_stop_vouches_for_its_own_time(void **state)
{
    struct fixture *f = *state;
    char command[2100];

    log_fixture_close(&f->log);
    (void)snprintf(command, sizeof command, "rm -rf '%s.old' && cp -a '%s' '%s.old'", f->log.dir,
                   f->log.dir, f->log.dir);
    assert_int_equal(system(command), 0);
    start(f);
    log_manager_on_registered(f->log.manager);
    (void)test_env_run(&f->log.t);
    fill(f, 5);
    log_fixture_close(&f->log);
    (void)snprintf(command, sizeof command, "rm -rf '%s' && mv '%s.old' '%s'", f->log.dir,
                   f->log.dir, f->log.dir);
    assert_int_equal(system(command), 0);
    start(f);
    assert_int_equal(verdict_on(f, 1), KEPT);
    assert_int_equal(verdict_on(f, 2), LOST);
}

/* No kernel tells of it: the log is whole, and ends before what was published. In the same page
 * cache only a damaged disk explains that: what was synced may be gone. */
static void a_tail_that_is_shorter_than_its_witness(void **state)
{
    struct fixture *f = *state;
    char path[1024];
    int64_t before;

    fill(f, 10);
    before = (int64_t)log_active(f->log.log)->size_bytes;
    assert_lost_by(f, LOST, truncate(log_fixture_path(&f->log, path, FIRST), before));
    assert_int_equal(log_reached_before(f->log.log), 10); /* of the last start */
    fill(f, 10);
    before = (int64_t)log_active(f->log.log)->size_bytes;
    assert_lost_by(f, SYNCED, truncate(log_fixture_path(&f->log, path, FIRST), before);
                   f->change.boot.b[3] = 1);
}

/* With the folder goes what was synced. After a clean stop the clean state names it, after a crash
 * the witness. */
static void a_folder_that_is_gone(void **state)
{
    struct fixture *f = *state;
    char path[1024], command[1100];

    (void)snprintf(command, sizeof command, "rm -r '%s'", log_fixture_path(&f->log, path, ""));
    assert_lost_by(f, LOST, assert_int_equal(system(command), 0));
    fill(f, 3);

    int life = f->log.life;

    log_fixture_close(&f->log);
    assert_int_equal(system(command), 0);
    start(f);
    assert_int_equal(verdict_on(f, life), LOST);
}

/* `fluxmq repair` removes the clean state, which alone knew that a folder was there. */
static void a_folder_that_was_gone_before_a_repair(void **state)
{
    struct fixture *f = *state;
    struct verify_report r = {.v = NULL};
    struct repair_plan plan = {.v = NULL};
    struct partition_summary none;
    struct log_dir_facts d;
    char path[1024], command[1100];
    struct errmsg why;

    fill(f, 3);
    log_fixture_close(&f->log);
    (void)snprintf(command, sizeof command, "rm -r '%s'", log_fixture_path(&f->log, path, ""));
    assert_int_equal(system(command), 0);
    assert_int_equal(unlink(path_of(f, path, FILE_PUBLISHED)), 0);
    log_dir_facts_read(&d, &f->log.t.env, f->log.dir, &r);
    verify_together(&d, 1, &none, 0, &r);
    repair_plan_dir(&plan, &d, &r, true);
    assert_int_equal(repair_apply(&plan, &f->log.t.env, &d, 1, &why), ERR_NONE);
    repair_plan_deinit(&plan);
    verify_report_deinit(&r);
    log_dir_facts_deinit(&d);
    start(f);
    assert_int_equal(verdict_on(f, 1), LOST);
}

/* An error of write-back waits for whoever opens the file next. It is told once. */
static void pages_that_could_not_be_written_back(void **state)
{
    struct fixture *f = *state;
    int life = f->log.life;

    f->lost_pages = true;
    kill_and_start(f);
    f->lost_pages = false;
    assert_int_equal(verdict_on(f, life), SYNCED);
    kill_and_start(f);
    assert_int_equal(verdict_on(f, life), SYNCED);
}

/* Nothing vouches any more for a directory that has met an error, not even a clean stop. */
static void an_error_ends_the_life(void **state)
{
    struct fixture *f = *state;

    fill(f, 5);
    mutex_lock(&f->log.log->lock);
    log_want(f->log.log, LOG_WORK_REPORT_OFFLINE);
    mutex_unlock(&f->log.log->lock);
    log_set_offline(f->log.log, "fdatasync failed");
    log_kick(f->log.log);
    (void)test_env_run(&f->log.t);
    assert_false(exists(f, FILE_STORAGE_LIFE));
    assert_false(exists(f, FILE_DISK_LIFE));
    log_manager_on_registered(f->log.manager); /* too late */
    (void)test_env_run(&f->log.t);
    assert_false(exists(f, FILE_DISK_LIFE));
    log_fixture_close(&f->log);
    start(f);
    assert_int_equal(verdict_on(f, 1), LOST);
}

/* L2: who could not store how far a log is published tells nobody that it is. On a full disk that
 * passes, as every refusal there does. */
static void a_record_without_its_witness_is_not_acknowledged(void **state)
{
    struct fixture *f = *state;

    fill(f, 5);
    f->store_error = ERR_NO_SPACE;
    assert_int_equal(log_fixture_append(&f->log, .records = 1), ERR_KAFKA_STORAGE_ERROR);
    assert_null(log_offline_reason(f->log.log));
    f->store_error = ERR_NONE;
    test_env_advance_ms(&f->log.t, 1000);
    (void)test_env_run(&f->log.t);
    fill(f, 1);
    f->store_error = ERR_IO;
    assert_int_equal(log_fixture_append(&f->log, .records = 1), ERR_KAFKA_STORAGE_ERROR);
    (void)test_env_run(&f->log.t);
    assert_non_null(log_offline_reason(f->log.log));
    assert_false(exists(f, FILE_STORAGE_LIFE));
}

/* ---- the oldest segments (L5) ---- */

static int64_t second_base(struct fixture *f)
{
    assert_true(f->log.log->segment_count > 1);
    return f->log.log->segments[1]->base_offset;
}

/* No time passes, so the new start is in no checkpoint. */
static int64_t delete_first_segment(struct fixture *f)
{
    int64_t second = second_base(f);

    assert_int_equal(log_advance_start(f->log.log, second), ERR_NONE);
    (void)test_env_run(&f->log.t);
    assert_int_equal(f->log.log->segments[0]->base_offset, second);
    assert_false(exists(f, FILE_START_OFFSETS));
    return second;
}

static void assert_removal_is_found(struct fixture *f)
{
    int64_t second = second_base(f);
    int life = f->log.life;
    char path[1024], name[SEGMENT_NAME_SIZE];

    segment_file_name(f->log.log->segments[0]->base_offset, ".log", name);
    log_fixture_crash(&f->log);
    assert_int_equal(unlink(log_fixture_path(&f->log, path, name)), 0);
    start(f);
    assert_int_equal(log_start_offset(f->log.log), second);
    assert_true(log_has_lost_start(f->log.log));
    assert_int_equal(verdict_on(f, life), LOST);
    log_forget_lost_start(f->log.log);
    (void)test_env_run(&f->log.t);
}

static void assert_starts_without_loss(struct fixture *f, int64_t offset, enum verdict verdict)
{
    int life = f->log.life;

    kill_and_start(f);
    assert_int_equal(log_start_offset(f->log.log), offset);
    assert_false(log_has_lost_start(f->log.log));
    assert_int_equal(verdict_on(f, life), verdict);
}

static void segments_removed_after_a_kill_are_lost(void **state)
{
    struct fixture *f = *state;

    fill(f, 200);
    assert_removal_is_found(f); /* the limit of a new log */
    assert_removal_is_found(f); /* of a recovered one */
    (void)delete_first_segment(f);
    assert_removal_is_found(f);
    assert_int_equal(log_restart(f->log.log, 3, NULL, 0), ERR_NONE);
    fill(f, 50);
    assert_removal_is_found(f); /* the limit has fallen */
}

static void a_deletion_before_a_kill_is_no_loss(void **state)
{
    struct fixture *f = *state;

    fill(f, 100);

    int64_t offset = delete_first_segment(f);

    assert_starts_without_loss(f, offset, KEPT);
    assert_starts_without_loss(f, offset, KEPT);
}

static enum err fail_at_snapshot(struct env *env, const char *path, unsigned flags,
                                 struct file **out, struct errmsg *why)
{
    errmsg_set(why, "no space");
    return strstr(path, ".snapshot") != NULL ? ERR_NO_SPACE : open_file(env, path, flags, out, why);
}

/* The empty segment exists, and the restart goes no further. */
static void an_unfinished_restart_is_no_loss(void **state)
{
    struct fixture *f = *state;

    fill(f, 3);
    f->log.t.disk.open = fail_at_snapshot;
    assert_int_equal(log_restart(f->log.log, 500, (const uint8_t *)"x", 1),
                     ERR_KAFKA_STORAGE_ERROR);
    assert_starts_without_loss(f, 500, KEPT);
}

static void a_stale_start_limit_is_not_believed(void **state)
{
    struct fixture *f = *state;
    char path[1024], command[2200];

    fill(f, 100);
    path_of(f, path, FILE_PUBLISHED);
    (void)snprintf(command, sizeof command, "cp '%s' '%s.old'", path, path);
    assert_int_equal(system(command), 0);

    int64_t offset = delete_first_segment(f);

    (void)snprintf(command, sizeof command, "mv '%s.old' '%s'", path, path);
    assert_int_equal(system(command), 0);
    f->change.boot.b[3] ^= 1;
    assert_starts_without_loss(f, offset, SYNCED);

    f->store_error = ERR_NO_SPACE;
    offset = delete_first_segment(f);
    f->store_error = ERR_NONE;
    assert_starts_without_loss(f, offset, LOST);
}

/* ---- the files themselves ---- */

/* Release 0.4.0 wrote one record after each entry. */
static void an_earlier_file_has_no_start_limits(void **state)
{
    uint8_t bytes[8 * PUBLISHED_ENTRY_SIZE] = "fluxmq published-offsets 1\n";
    struct published_entry *v;
    size_t count;

    (void)state;
    for (uint8_t i = 1; i <= 2; i++) {
        uint8_t *entry = bytes + (size_t)i * 2 * PUBLISHED_ENTRY_SIZE;

        entry[15] = i;
        store_be32(entry + 20, crc32c(0, entry, 20));
        store_be64(entry + 24, 70);
        store_be64(entry + 56, 80);
    }
    assert_true(published_decode(bytes, sizeof bytes, &v, &count));
    assert_int_equal(count, 2);
    for (size_t i = 0; i < count; i++)
        assert_true(v[i].end_offset == 70 && v[i].stamp == 80 && v[i].start_limit == 0);
    free(v);
}

static void life_survives_its_text(void **state)
{
    struct storage_life l = {.directory = {.boot = {{1, 2}},
                                           .file_system = "ext4",
                                           .super_block = UINT64_MAX - 5,
                                           .device = 2049,
                                           .inode = 12,
                                           .born_ns = 1700000000123456789,
                                           .warnings = 1},
                             .file = {.device = 2049, .inode = 13, .born_ns = -5}},
                        again;
    struct text t = {.ptr = NULL}, second = {.ptr = NULL};
    struct errmsg why;

    (void)state;
    for (int i = 1; i < 40; i++)
        lives_add(&l.whole, &(struct uuid){{(uint8_t)i}});
    assert_int_equal(l.whole.count, LIVES_MAX);
    assert_int_equal(l.whole.v[0].b[0], 1);
    assert_int_equal(l.whole.v[LIVES_MAX - 1].b[0], 39);
    storage_life_format(&l, &t);
    assert_int_equal(storage_life_parse((uint8_t *)t.ptr, t.size, &again, &why), ERR_NONE);
    storage_life_format(&again, &second);
    assert_string_equal(t.ptr, second.ptr);
    for (size_t cut = 0; cut + 1 < t.size; cut++)
        assert_int_equal(storage_life_parse((uint8_t *)t.ptr, cut, &again, &why), ERR_MALFORMED);
    text_deinit(&t);
    text_deinit(&second);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(kill_is_no_loss),
        TEST(crash_loops_before_the_registration),
        TEST(clean_stop_needs_no_page_cache),
        TEST(truncation_is_no_loss),
        TEST(deletion_is_no_loss),
        TEST(deletion_before_a_power_failure_is_no_loss),
        TEST(a_purge_before_a_power_failure_is_no_loss),
        TEST(another_page_cache),
        TEST(what_cannot_be_told_is_in_doubt),
        TEST(an_old_kernel_keeps_what_was_synced),
        TEST(read_only_is_in_doubt),
        TEST(files_that_are_not_those_of_then),
        TEST(an_earlier_clean_stop_vouches_for_its_own_time),
        TEST(a_tail_that_is_shorter_than_its_witness),
        TEST(a_folder_that_is_gone),
        TEST(a_folder_that_was_gone_before_a_repair),
        TEST(pages_that_could_not_be_written_back),
        TEST(an_error_ends_the_life),
        TEST(a_record_without_its_witness_is_not_acknowledged),
        TEST(segments_removed_after_a_kill_are_lost),
        TEST(a_deletion_before_a_kill_is_no_loss),
        TEST(an_unfinished_restart_is_no_loss),
        TEST(a_stale_start_limit_is_not_believed),
        cmocka_unit_test(an_earlier_file_has_no_start_limits),
        cmocka_unit_test(life_survives_its_text),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
