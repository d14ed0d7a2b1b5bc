/* Cleaned logs and interrupted swaps, as recovery, readers, `verify` and `repair` find them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "storage/tools/repair.h"
#include "tests/support/c/cleaner_fixture.h"
#include "tests/support/c/power_cut.h"

#define put   cleaner_fixture_put
#define clean cleaner_fixture_clean
#define roll  cleaner_fixture_roll
#define AT_0  "00000000000000000000"
#define AT_2  "00000000000000000002"

#define BEFORE "0:a=1 1:b=1 | 2:a=x T | 3:abort | 4:a=2 | 5:c=1"
#define AFTER  "1:b=1 | (2-2) | 3:abort | 4:a=2 | 5:c=1"

#define assert_log(c, expected) assert_string_equal(cleaner_fixture_text(c), expected)

/* Two rolled segments and an active one, all of them synced. */
static void fill(struct cleaner_fixture *c)
{
    put(c, "a=1 b=1");
    roll(c);
    put(c, "a=x", .producer_id = 7, .attributes = RECORD_BATCH_TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, false);
    put(c, "a=2");
    roll(c);
    put(c, "c=1");
    log_fixture_close(&c->f);
    log_fixture_open(&c->f);
}

static void run_round(struct cleaner_fixture *c)
{
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
}

static const char *folder_of(struct cleaner_fixture *c, char out[1024])
{
    (void)snprintf(out, 1024, "%s/orders-0", c->f.dir);
    return out;
}

static void rename_file(struct cleaner_fixture *c, const char *from, const char *to)
{
    char a[1024], b[1024];

    assert_int_equal(rename(log_fixture_path(&c->f, a, from), log_fixture_path(&c->f, b, to)), 0);
}

static void write_file(struct cleaner_fixture *c, const char *name, const char *text)
{
    char path[1024];
    struct errmsg why;

    assert_int_equal(
        file_replace(&c->f.t.env, log_fixture_path(&c->f, path, name), text, strlen(text), &why),
        ERR_NONE);
}

/* Returns the number of findings of damage. With `mend`, it also repairs them. */
static uint64_t verify(struct cleaner_fixture *c, bool mend)
{
    struct verify_report report = {.v = NULL}, of_dir = {.v = NULL};
    struct repair_plan plan = {.v = NULL};
    struct partition_summary summary;
    struct partition_facts facts;
    struct log_dir_facts dir;
    struct errmsg why;
    char folder[1024];

    log_dir_facts_read(&dir, &c->f.t.env, c->f.dir, &of_dir);
    log_dir_facts_of(&dir, "orders", 0, &facts);
    verify_partition(&c->f.t.env, folder_of(c, folder), &facts,
                     &(struct verify_options){.deep = true}, &report, &summary);
    if (mend) {
        repair_plan_partition(&plan, &c->f.t.env, folder, &facts, &report);
        repair_plan_dir(&plan, &dir, &of_dir, false);
        assert_int_equal(repair_apply(&plan, &c->f.t.env, &dir, 1, &why), ERR_NONE);
    }

    uint64_t damage = report.weights[FINDING_DAMAGE];

    repair_plan_deinit(&plan);
    verify_report_deinit(&report);
    verify_report_deinit(&of_dir);
    log_dir_facts_deinit(&dir);
    return damage;
}

/* Starts from the files as they are, and returns whether the log is the cleaned one. */
static bool recovers_whole(struct cleaner_fixture *c)
{
    struct log_read_options o = {
        .offset = 2, .offset_limit = 6, .bytes_max = 4096, .need_aborted = true};
    struct log_read_result r;

    assert_int_equal(verify(c, false), 0);
    log_fixture_open(&c->f);
    if (log_offline_reason(c->f.log) != NULL)
        fail_msg("%s", log_offline_reason(c->f.log));
    assert_int_equal(cleaner_fixture_leftovers(c), 0);

    bool is_cleaned = strcmp(cleaner_fixture_text(c), BEFORE) != 0;

    if (is_cleaned) {
        assert_log(c, AFTER);
        assert_true(log_touched_offset(c->f.log) >= 5);
    } else {
        assert_int_equal(log_cleaned_offset(c->f.log), 0);
        assert_int_equal(cleaner_fixture_read(c, &o, &r), ERR_NONE);
        assert_int_equal(r.aborted_count, 1);
        free(r.aborted);
        ioqueue_deinit(&r.data);
    }
    log_fixture_crash(&c->f);
    return is_cleaned;
}

/* Records every state that a power failure during a round can leave. */
static struct power_cuts *watch_round(struct cleaner_fixture *c, int *count)
{
    char folder[1024];

    fill(c);

    struct power_cuts *cuts = power_cuts_watch(&c->f.t, folder_of(c, folder));

    run_round(c);
    *count = power_cuts_end(cuts);
    log_fixture_crash(&c->f);
    return cuts;
}

/* Leaves the state just after the commit point, in which all inputs still exist. */
static void stop_at_the_commit_point(struct cleaner_fixture *c)
{
    int count, i = 0;
    struct power_cuts *cuts = watch_round(c, &count);

    for (; !log_fixture_exists(&c->f, AT_0 ".log.swap"); i++) {
        assert_true(i < count);
        power_cuts_restore(cuts, i);
    }
    assert_true(log_fixture_exists(&c->f, AT_0 ".log") && log_fixture_exists(&c->f, AT_2 ".log"));
    power_cuts_free(cuts);
}

/* M85 */
static void power_may_fail_at_each_step_of_a_swap(void **state)
{
    struct cleaner_fixture *c = *state;
    int count, cleaned = 0;
    struct power_cuts *cuts = watch_round(c, &count);

    for (int i = 0; i < count; i++) {
        power_cuts_restore(cuts, i);
        cleaned += recovers_whole(c);
    }
    assert_true(cleaned > 10 && count - cleaned > 10);
    power_cuts_free(cuts);
}

static void power_may_fail_again_during_recovery(void **state)
{
    struct cleaner_fixture *c = *state;
    char folder[1024];

    stop_at_the_commit_point(c);

    struct power_cuts *cuts = power_cuts_watch(&c->f.t, folder_of(c, folder));

    log_fixture_open(&c->f);

    int count = power_cuts_end(cuts);

    log_fixture_crash(&c->f);
    assert_true(count > 10);
    for (int i = 0; i < count; i++) {
        power_cuts_restore(cuts, i);
        assert_true(recovers_whole(c));
    }
    power_cuts_free(cuts);
}

/* Kafka renames the .log file first, so its commit point is the rename of the last index. */
static void kafkas_swap_is_rolled_back_while_an_index_is_not_renamed(void **state)
{
    struct cleaner_fixture *c = *state;

    stop_at_the_commit_point(c);
    rename_file(c, AT_0 ".timeindex.swap", AT_0 ".timeindex.cleaned");
    assert_false(recovers_whole(c));
}

static void kafkas_swap_is_completed_after_its_log_was_renamed(void **state)
{
    struct cleaner_fixture *c = *state;

    stop_at_the_commit_point(c);
    rename_file(c, AT_0 ".timeindex", AT_0 ".timeindex.deleted");
    rename_file(c, AT_2 ".log", AT_2 ".log.deleted");
    rename_file(c, AT_2 ".txnindex", AT_2 ".txnindex.deleted");
    rename_file(c, AT_2 ".snapshot", AT_2 ".snapshot.deleted");
    rename_file(c, AT_0 ".log.swap", AT_0 ".log");
    log_fixture_open(&c->f);
    assert_log(c, AFTER);
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
    assert_true(log_fixture_exists(&c->f, AT_0 ".txnindex"));
}

static void a_damaged_swap_file_waits_for_repair(void **state)
{
    struct cleaner_fixture *c = *state;

    stop_at_the_commit_point(c);
    log_fixture_flip(&c->f, AT_0 ".log.swap", log_fixture_file_size(&c->f, AT_0 ".log.swap") - 1);
    log_fixture_open(&c->f);
    assert_non_null(strstr(log_offline_reason(c->f.log), ".log.swap: position"));
    assert_true(log_fixture_exists(&c->f, AT_2 ".log"));
    log_fixture_crash(&c->f);
    assert_true(verify(c, true) > 0);
    assert_true(verify(c, true) > 0);
    assert_int_equal(verify(c, false), 0);
    log_fixture_open(&c->f);
    assert_log(c, "1:b=1 | (2-2) | 3:abort");
    assert_true(log_touched_offset(c->f.log) > log_end_offset(c->f.log));
}

static void the_offsets_survive_a_clean_stop_and_a_crash(void **state)
{
    struct cleaner_fixture *c = *state;
    char path[1024];
    struct errmsg why;
    uint8_t *text;
    size_t size;

    fill(c);
    run_round(c);
    log_fixture_close(&c->f);
    assert_int_equal(verify(c, false), 0);
    (void)snprintf(path, sizeof path, "%s/cleaner-offset-checkpoint", c->f.dir);
    assert_int_equal(file_slurp(&c->f.t.env, path, 100, &text, &size, &why), ERR_NONE);
    assert_string_equal((char *)text, "0\n1\norders 0 5\n");
    free(text);
    for (int i = 0; i < 2; i++) {
        log_fixture_open(&c->f);
        assert_int_equal(log_cleaned_offset(c->f.log), 5);
        assert_log(c, AFTER);
        log_fixture_crash(&c->f);
    }
}

static void a_clean_start_sees_leftovers(void **state)
{
    struct cleaner_fixture *c = *state;

    fill(c);
    write_file(c, AT_0 ".log.cleaned", "half a segment");
    log_fixture_close(&c->f);
    assert_false(recovers_whole(c));
}

static void a_damaged_state_file_costs_only_another_round(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "z=1");
    put(c, "a=1");
    put(c, "a=2");
    clean(c);
    for (int mend = 0; mend < 2; mend++) {
        log_fixture_close(&c->f);
        log_fixture_flip(&c->f, FILE_CLEANED, 27);
        assert_int_equal(verify(c, mend), 1);
        assert_int_equal(verify(c, false), !mend);
        log_fixture_open(&c->f);
        assert_int_equal(log_cleaned_offset(c->f.log), 0);
        assert_int_equal(log_touched_offset(c->f.log), 3);
        assert_log(c, "0:z=1 | 2:a=2");
    }
}

/* Our cleaner leaves no gap between segments, so such a gap is damage even in a cleaned log. */
static void a_lost_segment_is_not_taken_for_compaction(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.segment_bytes = 100;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1 a=2");
    put(c, "b=1 b=2");
    put(c, "c=1 c=2");
    clean(c);
    log_fixture_close(&c->f);
    rename_file(c, AT_2 ".log", "lost");
    assert_true(verify(c, false) > 0);
    log_fixture_open(&c->f);
    assert_non_null(strstr(log_offline_reason(c->f.log), "records are missing"));
}

static void a_truncation_into_a_gap_survives_a_crash(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "z=1");
    put(c, "a=1 a=2 a=3");
    put(c, "a=4");
    clean(c);
    log_fixture_close(&c->f);
    log_fixture_open(&c->f);
    assert_int_equal(log_truncate(c->f.log, 3), ERR_NONE);
    assert_int_equal(log_cleaned_offset(c->f.log), 1);
    log_fixture_crash(&c->f);
    log_fixture_open(&c->f);
    assert_null(log_offline_reason(c->f.log));
    assert_int_equal(log_touched_offset(c->f.log), 5);
    assert_log(c, "0:z=1");
}

static void a_follower_stores_the_leaders_offsets_before_it_appends(void **state)
{
    struct cleaner_fixture *c = *state;

    log_mark_began_under(c->f.log, 40);
    log_take_touched_offset(c->f.log, 50);
    assert_int_equal(log_touched_offset(c->f.log), 0);
    assert_int_equal(log_fixture_follow(&c->f, 30), ERR_NONE);
    log_fixture_crash(&c->f);
    log_fixture_open(&c->f);
    assert_int_equal(log_end_offset(c->f.log), 31);
    assert_int_equal(log_touched_offset(c->f.log), 50);
    assert_int_equal(log_began_under_offset(c->f.log), 40);
    assert_int_equal(log_restart(c->f.log, 0, NULL, 0), ERR_NONE);
    assert_int_equal(log_touched_offset(c->f.log), 0);
    assert_int_equal(log_began_under_offset(c->f.log), 0);
}

/* ---- reads in gaps ---- */

static const struct file_ops *real_file_ops;
static uint64_t lowest_position_read;

static enum err note_read(struct file *f, uint64_t offset, void *p, size_t size, size_t *n_read)
{
    lowest_position_read = MIN(lowest_position_read, offset);
    return real_file_ops->read(f, offset, p, size, n_read);
}

static void a_read_in_a_gap_does_not_walk_the_segment(void **state)
{
    struct cleaner_fixture *c = *state;
    struct log_read_options o = {.offset = 1001, .offset_limit = INT64_MAX, .bytes_max = 100};
    struct log_read_result r;

    for (int64_t offset = 0; offset < 1200; offset += 2)
        assert_int_equal(log_fixture_follow(&c->f, offset), ERR_NONE);

    struct segment *s = log_active(c->f.log);

    real_file_ops = s->file->ops;
    c->f.broken = *real_file_ops;
    c->f.broken.read = note_read;
    s->file->ops = &c->f.broken;
    lowest_position_read = UINT64_MAX;
    assert_int_equal(log_read(c->f.log, &o, &r), ERR_NONE);
    s->file->ops = real_file_ops;
    assert_true(r.bytes > 0);
    assert_in_range(lowest_position_read, s->size_bytes / 2, s->size_bytes);
    ioqueue_deinit(&r.data);
}

/* Kafka's cleaner has removed the end of the first segment, and everything in the second. */
static void a_read_in_a_gap_passes_an_empty_segment(void **state)
{
    struct cleaner_fixture *c = *state;
    char path[1024];

    put(c, "a=1");
    roll(c);
    put(c, "b=1");
    roll(c);
    put(c, "b=2");
    roll(c);
    put(c, "b=3");
    log_fixture_close(&c->f);
    assert_int_equal(remove(log_fixture_path(&c->f, path, "00000000000000000001.log")), 0);
    write_file(c, AT_2 ".log", "");
    write_file(c, FILE_GAPS, "");
    log_fixture_open(&c->f);
    assert_log(c, "0:a=1 | 3:b=3");
    assert_null(log_offline_reason(c->f.log));
    clean(c);
    log_fixture_crash(&c->f);
    log_fixture_open(&c->f);
    assert_log(c, "0:a=1 | 3:b=3");
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(power_may_fail_at_each_step_of_a_swap),
        TEST(power_may_fail_again_during_recovery),
        TEST(kafkas_swap_is_rolled_back_while_an_index_is_not_renamed),
        TEST(kafkas_swap_is_completed_after_its_log_was_renamed),
        TEST(a_damaged_swap_file_waits_for_repair),
        TEST(the_offsets_survive_a_clean_stop_and_a_crash),
        TEST(a_clean_start_sees_leftovers),
        TEST(a_damaged_state_file_costs_only_another_round),
        TEST(a_lost_segment_is_not_taken_for_compaction),
        TEST(a_truncation_into_a_gap_survives_a_crash),
        TEST(a_follower_stores_the_leaders_offsets_before_it_appends),
        TEST(a_read_in_a_gap_does_not_walk_the_segment),
        TEST(a_read_in_a_gap_passes_an_empty_segment),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
