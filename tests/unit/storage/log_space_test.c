/* The space budget of a file system (storage/log/log_space.h). The files are real; the disk's size
 * is made up, and its free space follows from the blocks that the files take. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_manager.h"
#include "storage/dir/log_move.h"
#include "storage/dir/log_placement.h"
#include "storage/log/log_keep.h"
#include "storage/salvage/salvage_catalog.h"
#include "tests/support/c/cleaner_fixture.h"

#define MIB         (UINT64_C(1) << 20)
#define LOG_COUNT   8
#define BATCH_BYTES 100000
#define RESERVE     (8 * MIB)

struct fixture {
    struct log_fixture base;
    char second_dir[512];
    struct log *logs[LOG_COUNT]; /* in both directories; base.log is one of them */
    uint64_t total_bytes, foreign_bytes;
    uint64_t least_free_bytes; /* that the node has seen */
    int readings;
};

struct walk {
    struct env *env;
    const char *path;
    uint64_t allocated_bytes;
};

/* Counts segments only, so that the tests can say to the byte what records take. */
static void add_entry(void *ctx, const struct dir_entry *e)
{
    struct walk *w = ctx;
    char path[1024];
    struct errmsg why;
    struct stat st;

    (void)snprintf(path, sizeof path, "%s/%s", w->path, e->name);
    if (e->is_dir) {
        struct walk below = {.env = w->env, .path = path};

        assert_int_equal(dir_list(w->env, path, add_entry, &below, &why), ERR_NONE);
        w->allocated_bytes += below.allocated_bytes;
    } else if (strstr(e->name, ".log") != NULL && stat(path, &st) == 0) {
        w->allocated_bytes += (uint64_t)st.st_blocks * 512;
    }
}

static uint64_t allocated_bytes(struct fixture *f)
{
    struct walk w = {.env = &f->base.t.env, .path = f->base.t.dir};
    struct errmsg why;

    assert_int_equal(dir_list(w.env, w.path, add_entry, &w, &why), ERR_NONE);
    return w.allocated_bytes;
}

static uint64_t free_bytes(struct fixture *f)
{
    return f->total_bytes - MIN(f->total_bytes, allocated_bytes(f) + f->foreign_bytes);
}

static enum err small_disk(struct env *env, const char *path, struct disk_space *out,
                           struct errmsg *why)
{
    struct fixture *f = CONTAINER_OF(env, struct fixture, base.t.env);

    (void)path;
    (void)why;
    *out = (struct disk_space){.total_bytes = f->total_bytes, .free_bytes = free_bytes(f)};
    f->least_free_bytes = MIN(f->least_free_bytes, out->free_bytes);
    f->readings++;
    return ERR_NONE;
}

static uint64_t preallocated_bytes(const struct fixture *f)
{
    uint64_t bytes = 0;

    for (int i = 0; i < LOG_COUNT; i++) {
        const struct segment *s = log_active(f->logs[i]);

        if (s != NULL && s->file != NULL)
            bytes += file_ready_end(s->file) - s->size_bytes;
    }
    return bytes;
}

static void open_logs(struct fixture *f)
{
    struct log_fixture *b = &f->base;
    struct errmsg why;

    log_fixture_open(b);
    for (int i = 0; i < LOG_COUNT; i++) {
        struct log_identity id = b->id;

        id.partition = i;
        assert_int_equal(log_manager_create(b->manager, &id, &b->config, &f->logs[i], &why),
                         ERR_NONE);
    }
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct log_fixture *b = &f->base;

    log_fixture_init(b);
    b->dirs[1] = test_env_path(&b->t, f->second_dir, "second");
    b->dir_count = 2;
    b->config.segment_bytes = 1 << 30;
    b->reserve_bytes = RESERVE;
    b->t.disk.space = small_disk;
    f->total_bytes = f->least_free_bytes = 32 * MIB;
    open_logs(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    f->base.log = f->logs[0];
    for (int i = 0; i < LOG_COUNT; i++)
        log_unref(f->logs[i]);
    log_fixture_deinit(&f->base);
    free(f);
    return 0;
}

static enum err append(struct fixture *f, int log, uint64_t bytes)
{
    f->base.log = f->logs[log];
    return log_fixture_append(&f->base, .records = 1, .value_bytes = (int)bytes,
                              .timestamp_ms = f->base.t.unix_ms);
}

static void pass_seconds(struct fixture *f, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        test_env_advance_ms(&f->base.t, 1000);
        (void)test_env_run(&f->base.t);
    }
}

static bool is_full(const struct fixture *f, int log)
{
    return atomic_load(&f->logs[log]->dir->below_reserve);
}

/* Appends to all logs in turn. Returns the log whose append was refused. */
static int fill(struct fixture *f)
{
    for (int i = 0;; i++) {
        assert_in_range(i, 0, f->total_bytes / BATCH_BYTES);
        if (append(f, i % LOG_COUNT, BATCH_BYTES) != ERR_NONE)
            return i % LOG_COUNT;
        assert_true(free_bytes(f) >= RESERVE);
    }
}

static void write_rounds(struct fixture *f, int rounds)
{
    for (int i = 0; i < rounds * LOG_COUNT; i++)
        assert_int_equal(append(f, i % LOG_COUNT, BATCH_BYTES), ERR_NONE);
}

/* The clock stands still here, so the rate is as high as it can be. */
static void burst_preallocates_less_than_it_wrote(void **state)
{
    struct fixture *f = *state;

    f->total_bytes = 1000000 * MIB;
    write_rounds(f, 5);
    assert_in_range(preallocated_bytes(f), 1, 5 * LOG_COUNT * BATCH_BYTES);
}

/* SP2: the two directories are on one file system, so they have one bound. */
static void preallocation_is_bounded_per_file_system(void **state)
{
    struct fixture *f = *state;

    assert_ptr_not_equal(f->logs[0]->dir, f->logs[1]->dir);
    for (int i = 0; i < 25 * LOG_COUNT; i++) {
        assert_int_equal(append(f, i % LOG_COUNT, BATCH_BYTES), ERR_NONE);
        assert_true(preallocated_bytes(f) <= log_space_preallocation_max(f->total_bytes - RESERVE));
    }
    assert_ptr_equal(f->logs[0]->dir->budget, f->logs[1]->dir->budget);
    pass_seconds(f, 2 * IDLE_TICKS_MAX);
    assert_int_equal(atomic_load(&f->logs[0]->dir->budget->preallocated_bytes), 0);
    assert_int_equal(atomic_load(&f->logs[0]->dir->budget->preallocating_logs), 0);
}

/* SP2 */
static void the_bound_grows_with_a_large_disk(UNUSED void **state)
{
    const uint64_t gib = 1024 * MIB;

    assert_int_equal(log_space_preallocation_max(80 * MIB), 10 * MIB);
    assert_int_equal(log_space_preallocation_max(64 * gib), gib);
    assert_int_equal(log_space_preallocation_max(6400 * gib), 100 * gib);
}

/* Appends 100 KB a second to the first log, beside `other_logs` that preallocate. Returns the
 * number of its steps. */
static int count_steps(struct fixture *f, int other_logs, int seconds)
{
    int steps = 0;

    atomic_fetch_add(&f->logs[0]->dir->budget->preallocating_logs, other_logs);
    for (int i = 0; i < seconds * 10; i++) {
        const struct segment *s = log_active(f->logs[0]);
        uint64_t end = s != NULL ? file_ready_end(s->file) : 0;

        f->base.t.now_ns += 100000000; /* without a tick, which would read the free space too */
        assert_int_equal(append(f, 0, 10000), ERR_NONE);
        steps += file_ready_end(log_active(f->logs[0])->file) > end;
    }
    atomic_fetch_sub(&f->logs[0]->dir->budget->preallocating_logs, other_logs);
    return steps;
}

static void a_step_reads_the_free_space_once(void **state)
{
    struct fixture *f = *state;

    f->total_bytes = 1000000 * MIB;
    (void)count_steps(f, 0, 5);
    f->readings = 0;

    int steps = count_steps(f, 0, 20);

    assert_in_range(steps, 15, 25);
    assert_int_equal(f->readings, steps);
    assert_int_equal(atomic_load(&f->logs[0]->dir->budget->claimed_bytes), 0);
}

static void many_logs_take_longer_steps_unless_space_is_short(void **state)
{
    struct fixture *f = *state;

    f->total_bytes = 1000000 * MIB;
    (void)count_steps(f, 0, 20);
    assert_in_range(count_steps(f, 2000, 40), 4, 6);
    f->total_bytes = 3000 * MIB; /* a log's share is about 190 KB */
    (void)count_steps(f, 2000, 10);
    assert_in_range(count_steps(f, 2000, 20), 15, 25);
    assert_int_equal(atomic_load(&f->logs[0]->dir->budget->claimed_bytes), 0);
}

/* SP1, SP3: no tick comes in between, and the records get all the space above the reserve. */
static void records_fill_the_disk_up_to_the_reserve(void **state)
{
    struct fixture *f = *state;
    int refused = fill(f);

    assert_true(is_full(f, refused));
    assert_in_range(free_bytes(f), RESERVE, RESERVE + BATCH_BYTES + 4096);
    assert_true(preallocated_bytes(f) < LOG_COUNT * UINT64_C(4096));
    pass_seconds(f, 3);
    assert_true(is_full(f, refused));
    f->total_bytes += 4 * MIB;
    pass_seconds(f, 1);
    assert_int_equal(append(f, refused, BATCH_BYTES), ERR_NONE);
}

/* SP3 */
static void preallocation_of_other_logs_is_released_for_an_append(void **state)
{
    struct fixture *f = *state;

    f->total_bytes = 1000 * MIB;
    write_rounds(f, 20);
    assert_true(preallocated_bytes(f) > 2 * MIB);

    uint64_t batch_bytes = preallocated_bytes(f) - BATCH_BYTES;

    f->foreign_bytes = free_bytes(f) - RESERVE;
    assert_int_equal(append(f, 0, batch_bytes), ERR_NONE);
    assert_true(free_bytes(f) >= RESERVE);
}

static void batch_that_does_not_fit_stops_no_smaller_ones(void **state)
{
    struct fixture *f = *state;

    f->foreign_bytes = free_bytes(f) - RESERVE - 3 * MIB;
    assert_int_equal(append(f, 0, 4 * MIB), ERR_KAFKA_STORAGE_ERROR);
    assert_ptr_equal(f->logs[0]->dir, f->logs[2]->dir);
    assert_int_equal(append(f, 2, BATCH_BYTES), ERR_NONE);
    pass_seconds(f, 1);
    assert_int_equal(append(f, 0, BATCH_BYTES), ERR_NONE);
}

static void follower_stays_out_of_the_reserve(void **state)
{
    struct fixture *f = *state;

    f->foreign_bytes = free_bytes(f) - RESERVE;
    assert_int_equal(log_fixture_follow(&f->base, 0), ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(free_bytes(f), RESERVE);
}

static void reserve_grows_with_the_need_of_the_quorum(void **state)
{
    struct fixture *f = *state;
    static const _Atomic uint64_t quorum_bytes = 12 * MIB;

    f->base.manager->options.quorum_reserve_bytes = &quorum_bytes;
    (void)fill(f);
    assert_in_range(free_bytes(f), 12 * MIB, 13 * MIB);
}

/* The next regular check is 300 s away. */
static void full_disk_applies_a_shorter_retention_at_once(void **state)
{
    struct fixture *f = *state;

    pass_seconds(f, 31);

    int refused = fill(f);

    f->base.config.retention_ms = 1;
    log_configure(f->logs[3], &f->base.config);
    pass_seconds(f, 5);
    assert_int_equal(append(f, refused, BATCH_BYTES), ERR_NONE);
}

/* file.delete.delay.ms is 60 s. */
static void full_disk_removes_a_deleted_partition_at_once(void **state)
{
    struct fixture *f = *state;
    int refused = fill(f);

    log_manager_delete(f->base.manager, f->logs[(refused + 1) % LOG_COUNT]);
    pass_seconds(f, 5);
    assert_int_equal(append(f, refused, BATCH_BYTES), ERR_NONE);
}

static enum err cannot_detach(struct env *env, const char *path, uint64_t offset, size_t size,
                              struct errmsg *why)
{
    (void)env, (void)path, (void)offset, (void)size, (void)why;
    return ERR_NOT_FOUND;
}

/* A reader was given the bytes that go, and the file system cannot detach their pages. So the
 * truncation has to copy what stays. */
static void truncation_by_copy_stays_out_of_the_reserve(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 10; i++)
        assert_int_equal(append(f, 0, BATCH_BYTES), ERR_NONE);
    assert_int_equal(log_fixture_read(&f->base, 0, INT64_MAX, 10 * MIB), 10);
    f->base.t.disk.detach = cannot_detach;
    f->foreign_bytes = free_bytes(f) - RESERVE;
    assert_int_equal(log_truncate(f->logs[0], 9), ERR_KAFKA_STORAGE_ERROR);
    assert_null(log_offline_reason(f->logs[0]));
    f->foreign_bytes = 0;
    assert_int_equal(log_truncate(f->logs[0], 9), ERR_NONE);
    assert_int_equal(log_end_offset(f->logs[0]), 9);
}

/* Large batches are preallocated beyond the file's size, where recovery sees no zeros to remove. */
static void recovery_releases_preallocation(void **state)
{
    struct fixture *f = *state;

    f->total_bytes = 1000 * MIB;
    for (int i = 0; i < 20; i++)
        assert_int_equal(append(f, 0, BATCH_BYTES), ERR_NONE);

    uint64_t record_bytes = (uint64_t)log_size_bytes(f->logs[0]);

    assert_true(allocated_bytes(f) > record_bytes + BATCH_BYTES);
    for (int i = 0; i < LOG_COUNT; i++)
        log_unref(f->logs[i]);
    log_fixture_crash(&f->base);
    open_logs(f);
    assert_in_range(allocated_bytes(f), record_bytes, record_bytes + 8192);
}

/* ---- the account, and last copies (SA1) ---- */

#define KEPT_BYTES     (8 * MIB)
#define OUTDATED_BYTES (6 * MIB)
#define SLACK_BYTES    (MIB / 4)

static struct space_account account(const struct fixture *f)
{
    return log_placement_space(f->base.manager, 0).account;
}

static void assert_about(int64_t bytes, uint64_t expected)
{
    assert_in_range(bytes, expected - MIN(expected, SLACK_BYTES), expected + SLACK_BYTES);
}

static void write_bytes(struct fixture *f, int log, uint64_t bytes)
{
    for (uint64_t i = 0; i < bytes / BATCH_BYTES; i++)
        assert_int_equal(append(f, log, BATCH_BYTES), ERR_NONE);
}

/* The deleted topic is the older of the two entries. No preallocation is left. */
static void make_entries(struct fixture *f, bool has_outdated)
{
    write_bytes(f, 6, KEPT_BYTES);
    log_manager_keep_deleted(f->base.manager, f->logs[6], log_end_offset(f->logs[6]));
    pass_seconds(f, 1);
    if (has_outdated) {
        write_bytes(f, 7, OUTDATED_BYTES);
        log_manager_set_aside_because(f->base.manager, f->logs[7], SALVAGE_MOVED, "it has moved");
    }
    pass_seconds(f, 2 * IDLE_TICKS_MAX);
}

static size_t evictions(struct fixture *f)
{
    size_t count;
    struct salvage_eviction *all = log_placement_take_evictions(f->base.manager, &count);

    if (count > 0) {
        assert_string_equal(all[0].topic, "orders");
        assert_int_equal(all[0].partition, 6);
    }
    free(all);
    return count;
}

static void write_until_refused(struct fixture *f, int log)
{
    for (uint64_t i = 0; append(f, log, BATCH_BYTES) == ERR_NONE; i++)
        assert_in_range(i, 0, f->total_bytes / BATCH_BYTES);
}

static void every_byte_is_in_one_part_of_the_account(void **state)
{
    struct fixture *f = *state;

    make_entries(f, true);
    write_bytes(f, 0, 3 * MIB);
    pass_seconds(f, 1);

    struct space_account a = account(f);

    assert_int_equal(a.capacity_bytes, f->total_bytes - RESERVE);
    assert_int_equal(a.free_bytes, free_bytes(f) - RESERVE);
    assert_about(a.last_copy_bytes, KEPT_BYTES);
    assert_about(space_of_replicas(&a), 3 * MIB);
}

static void a_client_evicts_disposable_copies_and_then_last_copies(void **state)
{
    struct fixture *f = *state;

    make_entries(f, true);
    write_bytes(f, 0, 15 * MIB);
    assert_about(account(f).last_copy_bytes, KEPT_BYTES);
    assert_int_equal(evictions(f), 0);
    write_bytes(f, 0, 5 * MIB);
    assert_int_equal(account(f).last_copy_bytes, 0);
    assert_int_equal(evictions(f), 1);
    assert_int_equal(evictions(f), 0);
}

static void check_copy_stops(struct fixture *f, uint64_t margin_bytes)
{
    write_until_refused(f, 0);
    pass_seconds(f, 3);
    write_until_refused(f, 0);
    assert_true(log_account_is_held_back(f->logs[0]));
    assert_about(log_size_bytes(f->logs[0]), f->total_bytes - RESERVE - KEPT_BYTES - margin_bytes);
    assert_about(account(f).last_copy_bytes, KEPT_BYTES);
    assert_false(is_full(f, 0));
    assert_int_equal(evictions(f), 0);

    log_account_set_role(f->logs[0], true, true); /* it has joined the ISR */
    pass_seconds(f, 1);
    write_bytes(f, 0, 3 * MIB);
    assert_int_equal(evictions(f), 1);
}

static void an_added_replica_takes_disposable_space_and_spares_last_copies(void **state)
{
    struct fixture *f = *state;

    make_entries(f, true);
    log_account_set_role(f->logs[0], false, true);
    check_copy_stops(f, (f->total_bytes - RESERVE) / 16);
}

static void a_repaired_replica_spares_last_copies(void **state)
{
    struct fixture *f = *state;
    struct log_identity id = f->base.id;
    struct log *damaged = f->logs[0];
    struct errmsg why;

    make_entries(f, false);
    write_bytes(f, 0, 2 * MIB);
    log_manager_keep_damaged(f->base.manager, f->logs[0]);
    log_unref(f->logs[0]);
    assert_int_equal(log_manager_create(f->base.manager, &id, &f->base.config, &f->logs[0], &why),
                     ERR_NONE);
    (void)log_ref(f->logs[0]);
    log_unref(damaged); /* the base fixture's reference passes to the new log */
    log_account_set_role(f->logs[0], false, false);
    check_copy_stops(f, 0);
}

static void a_remade_replica_stops_at_its_floor(void **state)
{
    struct fixture *f = *state;
    struct log_identity id = f->base.id;
    const int64_t floor_bytes = 10 * MIB;
    struct errmsg why;

    make_entries(f, true);

    int64_t disposable_bytes = account(f).disposable_bytes;

    log_placement_give_up(f->logs[0]);
    assert_int_equal(
        log_placement_remake(f->base.manager, (struct log_remaking){0, floor_bytes}, &id, &why),
        ERR_NONE);
    log_unref(f->logs[0]);
    log_unref(f->logs[0]); /* the base fixture's reference passes to the new log */
    f->logs[0] = log_ref(log_manager_find(f->base.manager, &id.topic_id, id.partition));
    write_until_refused(f, 0);
    assert_true(log_account_is_held_back(f->logs[0]));
    assert_about(account(f).disposable_bytes, disposable_bytes);
    assert_about(account(f).free_bytes, floor_bytes - disposable_bytes);

    log_account_set_floor(f->logs[0], 0); /* its partition is below the min ISR */
    assert_false(log_account_is_held_back(f->logs[0]));
    pass_seconds(f, 1);
    write_bytes(f, 0, 3 * MIB);
}

static void another_program_evicts_no_last_copy_until_a_client_writes(void **state)
{
    struct fixture *f = *state;

    make_entries(f, true);
    f->foreign_bytes = free_bytes(f) - MIB / 2;
    pass_seconds(f, 5);
    assert_int_equal(account(f).disposable_bytes, 0);
    assert_int_equal(evictions(f), 0);
    assert_false(is_full(f, 0));
    assert_int_equal(append(f, 0, BATCH_BYTES), ERR_NONE);
    assert_int_equal(evictions(f), 1);
}

static void a_refused_write_of_the_metadata_log_evicts_a_last_copy(void **state)
{
    struct fixture *f = *state;

    make_entries(f, false);
    f->foreign_bytes = free_bytes(f) - RESERVE / 2;
    pass_seconds(f, 2);
    assert_int_equal(evictions(f), 0);
    log_placement_want_metadata_space(f->base.manager);
    pass_seconds(f, 1);
    assert_int_equal(evictions(f), 1);
}

static void a_deletion_lets_a_full_disk_take_writes_and_stays_until_then(void **state)
{
    struct fixture *f = *state;

    write_bytes(f, 6, KEPT_BYTES);
    write_until_refused(f, 0);
    assert_true(is_full(f, 0));
    pass_seconds(f, 2);
    log_manager_keep_deleted(f->base.manager, f->logs[6], log_end_offset(f->logs[6]));
    pass_seconds(f, 3);
    assert_false(is_full(f, 0));
    assert_int_equal(evictions(f), 0);
    write_bytes(f, 0, MIB);
    assert_int_equal(evictions(f), 1);
}

static enum err copy_to_other_directory(struct fixture *f, int log, struct errmsg *why)
{
    struct log_move_progress progress = {.has_caught_up = false};
    struct log_move *v;
    enum err e = log_move_begin(f->logs[log], 1 - f->logs[log]->dir->index, true, &v, why);

    assert_int_equal(e, ERR_NONE);
    while (e == ERR_NONE && !progress.has_caught_up)
        e = log_move_copy(v, MIB, &progress, why);
    log_move_free(v);
    return e;
}

static void a_move_takes_disposable_space_and_spares_last_copies(void **state)
{
    struct fixture *f = *state;
    struct errmsg why;

    make_entries(f, true);
    write_bytes(f, 0, 6 * MIB);
    assert_int_equal(copy_to_other_directory(f, 0, &why), ERR_NONE);
    assert_true(free_bytes(f) >= RESERVE);
    assert_int_equal(copy_to_other_directory(f, 0, &why), ERR_NO_SPACE);
    assert_non_null(strstr(why.text, "fluxmq topic purge"));
    assert_about(account(f).last_copy_bytes, KEPT_BYTES);
}

static void kept_records_count_once_the_log_has_given_their_files_up(void **state)
{
    struct fixture *f = *state;
    struct log *l = f->logs[0];

    f->base.config.segment_bytes = (int32_t)MIB;
    log_configure(l, &f->base.config);
    write_bytes(f, 0, 8 * MIB);

    struct log_config shorter = f->base.config;

    shorter.retention_ms = 600000;
    log_keep_from_retention(
        l, &shorter, &f->base.config,
        (struct keep_order){.below_offset = log_end_offset(l), .keep_ms = INT32_MAX});
    log_configure(l, &shorter);
    pass_seconds(f, 3);
    assert_in_range(account(f).last_copy_bytes, 1, SLACK_BYTES);
    pass_seconds(f, 1000);
    assert_int_equal(log_size_bytes(l), 0);
    assert_about(account(f).last_copy_bytes, 8 * MIB);
}

/* The log keeps its only segment, so the entry has no file of its own. */
static void delete_one_record(struct fixture *f, int log)
{
    log_keep(f->logs[log], &(struct keep_order){.below_offset = 1, .keep_ms = INT32_MAX});
    assert_int_equal(log_advance_start(f->logs[log], 1), ERR_NONE);
    pass_seconds(f, 2 * IDLE_TICKS_MAX);
}

static void kept_records_count_once_their_replica_has_gone(void **state)
{
    struct fixture *f = *state;

    for (int log = 0; log < 2; log++) {
        write_bytes(f, log, 2 * MIB);
        delete_one_record(f, log);
    }
    assert_about(account(f).last_copy_bytes, 0);
    log_manager_keep_deleted(f->base.manager, f->logs[0], log_end_offset(f->logs[0]));
    pass_seconds(f, 3);
    assert_about(account(f).last_copy_bytes, 2 * MIB); /* two entries share these */
    log_manager_purge(f->base.manager, f->logs[1]);
    pass_seconds(f, 3);
    assert_about(account(f).last_copy_bytes, 4 * MIB);
}

static void kept_records_that_free_nothing_are_evicted_last(void **state)
{
    struct fixture *f = *state;

    write_bytes(f, 1, MIB);
    delete_one_record(f, 1);
    make_entries(f, false);
    for (int i = 0; i < 1000 && account(f).last_copy_bytes > (int64_t)SLACK_BYTES; i++)
        assert_int_equal(append(f, 0, BATCH_BYTES), ERR_NONE);
    assert_int_equal(evictions(f), 1);
    assert_in_range(account(f).last_copy_bytes, 1, SLACK_BYTES);
}

/* ---- compacted logs (SP4, SP5) ---- */

static void set_policy(struct fixture *f, bool compact)
{
    f->base.config.cleanup_compact = compact;
    f->base.config.min_cleanable_dirty_ratio = 0.5;
    for (int i = 0; i < LOG_COUNT; i++)
        log_configure(f->logs[i], &f->base.config);
    pass_seconds(f, 1);
}

static void enable_cleaner(struct fixture *f, int64_t backoff_ms)
{
    struct cleaner_config config = {.threads = 1,
                                    .backoff_ms = backoff_ms,
                                    .dedupe_buffer_bytes = MIB,
                                    .load_factor = 0.9,
                                    .io_bytes_per_second = -1};

    log_manager_configure_cleaner(f->base.manager, &config);
    log_manager_allow_cleaning(f->base.manager, true);
    pass_seconds(f, 1);
}

static enum err update(struct fixture *f, int log, int key)
{
    static char record[BATCH_BYTES];
    int key_size = snprintf(record, sizeof record, "%d=", key);
    struct batch_spec spec = {.timestamp_ms = f->base.t.unix_ms};

    memset(record + key_size, 'v', sizeof record - 1 - (size_t)key_size);
    f->base.log = f->logs[log];
    return log_fixture_append_buf(&f->base, cleaner_fixture_batch(record, &spec), 0, NULL);
}

/* Updates `keys` keys in each of the first `logs` logs, until the disk is full. */
static void fill_with_updates(struct fixture *f, int logs, int keys)
{
    for (int i = 0; update(f, i % logs, i / logs % keys) == ERR_NONE; i++)
        assert_in_range(i, 0, f->total_bytes / BATCH_BYTES);
    assert_true(is_full(f, 0) || is_full(f, 1));
}

static void assert_writes_resume(struct fixture *f)
{
    pass_seconds(f, 12);
    for (int i = 0; i < LOG_COUNT; i++)
        assert_false(is_full(f, i));
    assert_int_equal(update(f, 0, 0), ERR_NONE);
}

/* The live records take 18 of 24 MiB, so the dirty ratio never reaches 0.5 again. The cleaner's own
 * timer is too slow to help. */
static void full_disk_is_compacted_although_most_records_are_live(void **state)
{
    struct fixture *f = *state;

    set_policy(f, true);
    enable_cleaner(f, 600000);
    for (int i = 0; i < 3; i++) {
        fill_with_updates(f, 1, 190);
        assert_writes_resume(f);
    }
}

/* Less than a tenth of the log is dirty, so the round would otherwise wait for the backoff. */
static void full_disk_is_compacted_for_a_small_gain(void **state)
{
    struct fixture *f = *state;

    f->total_bytes = 64 * MIB;
    set_policy(f, true);
    enable_cleaner(f, 600000);
    for (int i = 0; i < 2; i++) {
        fill_with_updates(f, 1, 550);
        assert_writes_resume(f);
    }
}

static void full_disk_is_compacted_after_a_change_of_the_policy(void **state)
{
    struct fixture *f = *state;

    enable_cleaner(f, 600000);
    fill_with_updates(f, LOG_COUNT, 20);
    set_policy(f, true);
    assert_writes_resume(f);
}

static void logs_are_compacted_before_the_disk_is_full(void **state)
{
    struct fixture *f = *state;

    set_policy(f, true);
    enable_cleaner(f, 600000);
    for (int i = 0; i < 600; i++) {
        assert_int_equal(update(f, i % LOG_COUNT, i / LOG_COUNT % 10), ERR_NONE);
        pass_seconds(f, i % 10 == 0);
    }
}

static void disk_that_others_have_nearly_filled_starts_no_round(void **state)
{
    struct fixture *f = *state;

    f->foreign_bytes = 20 * MIB;
    set_policy(f, true);
    enable_cleaner(f, 1000);
    for (int i = 0; i < 2; i++)
        assert_int_equal(update(f, 0, 0), ERR_NONE);
    pass_seconds(f, 3);
    assert_int_equal(log_cleaned_offset(f->logs[0]), 0);
}

/* The copy needs 6 MB. The cleaner may borrow 4 MiB, which the quorum's reserve file covers. */
static void cleaner_leaves_the_quorum_its_space_and_says_what_to_do(void **state)
{
    struct fixture *f = *state;
    static const _Atomic uint64_t quorum_bytes = 12 * MIB;
    struct log_cleaning_view view;

    f->base.manager->options.quorum_reserve_bytes = &quorum_bytes;
    f->base.manager->options.quorum_ballast_bytes = 4 * MIB;
    enable_cleaner(f, 600000);
    fill_with_updates(f, 1, 60);
    set_policy(f, true);
    pass_seconds(f, 5);
    assert_in_range(f->least_free_bytes, 8 * MIB, 9 * MIB);
    log_cleaning_view(f->logs[0], &view);
    assert_non_null(strstr(view.uncleanable_reason.text, "enlarge the volume"));

    /* With more room, the round does not wait for its backoff. */
    f->base.manager->options.quorum_ballast_bytes = 10 * MIB;
    assert_writes_resume(f);
}

static void full_disk_names_what_keeps_the_cleaner_away(void **state)
{
    struct fixture *f = *state;
    struct log_cleaning_view view;

    f->base.config.min_compaction_lag_ms = 600000;
    set_policy(f, true);
    enable_cleaner(f, 600000);
    fill_with_updates(f, 1, 10);
    pass_seconds(f, 3);
    log_cleaning_view(f->logs[0], &view);
    assert_int_equal(view.obstacle, CLEANING_OBSTACLE_MIN_LAG);
    f->base.high_watermark = 0;
    pass_seconds(f, 3);
    log_cleaning_view(f->logs[0], &view);
    assert_int_equal(view.obstacle, CLEANING_OBSTACLE_UNSTABLE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* No append has to be refused first. */
static void a_full_disk_is_reported_after_a_restart(void **state)
{
    struct fixture *f = *state;

    f->foreign_bytes = free_bytes(f) - RESERVE - MIB;
    for (int i = 0; i < LOG_COUNT; i++)
        log_unref(f->logs[i]);
    log_fixture_close(&f->base);
    open_logs(f);
    assert_true(f->logs[0]->dir->below_reserve);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(burst_preallocates_less_than_it_wrote),
        TEST(a_full_disk_is_reported_after_a_restart),
        TEST(preallocation_is_bounded_per_file_system),
        TEST(the_bound_grows_with_a_large_disk),
        TEST(a_step_reads_the_free_space_once),
        TEST(many_logs_take_longer_steps_unless_space_is_short),
        TEST(records_fill_the_disk_up_to_the_reserve),
        TEST(preallocation_of_other_logs_is_released_for_an_append),
        TEST(batch_that_does_not_fit_stops_no_smaller_ones),
        TEST(follower_stays_out_of_the_reserve),
        TEST(reserve_grows_with_the_need_of_the_quorum),
        TEST(full_disk_applies_a_shorter_retention_at_once),
        TEST(full_disk_removes_a_deleted_partition_at_once),
        TEST(truncation_by_copy_stays_out_of_the_reserve),
        TEST(recovery_releases_preallocation),
        TEST(every_byte_is_in_one_part_of_the_account),
        TEST(a_client_evicts_disposable_copies_and_then_last_copies),
        TEST(an_added_replica_takes_disposable_space_and_spares_last_copies),
        TEST(a_repaired_replica_spares_last_copies),
        TEST(a_remade_replica_stops_at_its_floor),
        TEST(another_program_evicts_no_last_copy_until_a_client_writes),
        TEST(a_refused_write_of_the_metadata_log_evicts_a_last_copy),
        TEST(a_deletion_lets_a_full_disk_take_writes_and_stays_until_then),
        TEST(a_move_takes_disposable_space_and_spares_last_copies),
        TEST(kept_records_count_once_the_log_has_given_their_files_up),
        TEST(kept_records_count_once_their_replica_has_gone),
        TEST(kept_records_that_free_nothing_are_evicted_last),
        TEST(full_disk_is_compacted_although_most_records_are_live),
        TEST(full_disk_is_compacted_for_a_small_gain),
        TEST(full_disk_is_compacted_after_a_change_of_the_policy),
        TEST(logs_are_compacted_before_the_disk_is_full),
        TEST(disk_that_others_have_nearly_filled_starts_no_round),
        TEST(cleaner_leaves_the_quorum_its_space_and_says_what_to_do),
        TEST(full_disk_names_what_keeps_the_cleaner_away),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
