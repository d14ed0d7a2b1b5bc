/* Compaction with bad input, a bad disk, and a log that changes during a round. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/records/crc32c.h"
#include "storage/log/log_internal.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/cleaner_fixture.h"

#define put   cleaner_fixture_put
#define clean cleaner_fixture_clean
#define roll  cleaner_fixture_roll
#define FIRST "00000000000000000000.log"

#define assert_log(c, expected) assert_string_equal(cleaner_fixture_text(c), expected)

static enum round_state run_round(struct cleaner_fixture *c)
{
    return cleaner_fixture_finish(c, cleaner_fixture_begin(c));
}

/* Runs a round until it has written a batch of its output. */
static struct round *begin_writing(struct cleaner_fixture *c)
{
    struct round *r = cleaner_fixture_begin(c);

    while (round_progress(r)->written_bytes == 0)
        assert_int_equal(round_slice(r, 1), ROUND_RUNNING);
    assert_int_equal(cleaner_fixture_leftovers(c), 4);
    return r;
}

/* Runs a round over a log of two batches until it has written both, so that the swap comes next. */
static struct round *run_until_the_swap(struct cleaner_fixture *c)
{
    struct round *r = begin_writing(c);
    uint64_t first_batch = round_progress(r)->written_bytes;

    while (round_progress(r)->written_bytes == first_batch)
        assert_int_equal(round_slice(r, 1), ROUND_RUNNING);
    return r;
}

/* ---- bad input ---- */

/* Each round ends inside the one batch, and the next goes on from there. */
static void more_keys_than_the_map_holds_take_more_rounds(void **state)
{
    struct cleaner_fixture *c = *state;
    struct text records = {.ptr = NULL}, expected = {.ptr = NULL};
    int rounds = 0;

    for (int i = 0; i < 100; i++)
        text_add(&records, "k%d=%s ", i % 30, i == 75 ? "-" : "v");
    for (int i = 70; i < 100; i++)
        text_add(&expected, "%d:k%d=%s ", i, i % 30, i == 75 ? "-" : "v");
    text_add(&expected, "H");
    put(c, records.ptr, .codec = COMPRESSION_ZSTD);
    roll(c);
    c->options.map_bytes = 400;
    for (int64_t before = 0; before < 100; before = log_cleaned_offset(c->f.log), rounds++) {
        assert_int_equal(run_round(c), ROUND_DONE);
        assert_true(log_cleaned_offset(c->f.log) > before);
        assert_true(c->progress.map_bytes <= 400);
        /* The delete horizon starts only when the whole batch is clean. */
        assert_true((strchr(cleaner_fixture_text(c), 'H') != NULL) ==
                    (log_cleaned_offset(c->f.log) == 100));
    }
    assert_true(rounds > 3);
    assert_log(c, expected.ptr);
    text_deinit(&records);
    text_deinit(&expected);
}

static void add_long(struct text *t, char letter, size_t size, const char *end)
{
    char *run = xcalloc(size + 1, 1);

    text_add(t, "%s%s", (char *)memset(run, letter, size), end);
    free(run);
}

/* Keys and values that are longer than the window of decompression and than the read buffer. */
static void huge_records_are_streamed(void **state)
{
    struct cleaner_fixture *c = *state;
    struct text records = {.ptr = NULL}, expected = {.ptr = NULL};
    size_t size = (1 << 20) + 3;

    add_long(&records, 'k', size, "1=old ");
    add_long(&records, 'k', size, "2=other ");
    add_long(&records, 'k', size, "1=");
    add_long(&records, 'v', size, "");
    text_add(&expected, "1:");
    add_long(&expected, 'k', size, "2=other 2:");
    add_long(&expected, 'k', size, "1=");
    add_long(&expected, 'v', size, "");
    put(c, records.ptr, .codec = COMPRESSION_LZ4);
    clean(c);
    assert_true(strcmp(cleaner_fixture_text(c), expected.ptr) == 0);
    text_deinit(&records);
    text_deinit(&expected);
}

static void a_batch_that_cannot_be_parsed_fails_only_the_round(void **state)
{
    struct cleaner_fixture *c = *state;

    for (int codec = COMPRESSION_NONE; codec <= COMPRESSION_GZIP; codec++) {
        struct iobuf *b = cleaner_fixture_batch("a=3 b=3", &(struct batch_spec){.codec = codec});
        uint8_t *p = iobuf_bytes(b);

        p[RECORD_BATCH_HEADER_SIZE] = 0x7e; /* a record's length, or gzip's magic */
        store_be32(p + 17, crc32c(0, p + RECORD_BATCH_CRC_START, b->len - RECORD_BATCH_CRC_START));
        assert_int_equal(log_restart(c->f.log, 0, NULL, 0), ERR_NONE);
        put(c, "a=1 a=2");
        assert_int_equal(log_fixture_append_buf(&c->f, b, 0, NULL), ERR_NONE);
        roll(c);

        uint64_t size = log_fixture_file_size(&c->f, FIRST);

        assert_int_equal(run_round(c), ROUND_FAILED);
        assert_int_equal(c->progress.failed_offset, 2);
        assert_non_null(strstr(c->progress.why.text, codec == 0 ? "malformed" : "decompressed"));
        assert_null(log_offline_reason(c->f.log));
        assert_int_equal(log_cleaned_offset(c->f.log), 0);
        assert_int_equal(log_fixture_file_size(&c->f, FIRST), size);
    }
}

/* ---- a bad disk ---- */

/* M83: the rewritten batch would carry the flipped value under a new, valid CRC. */
static void a_damaged_batch_is_not_signed_again(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 a=2222");
    roll(c);

    uint64_t size = log_fixture_file_size(&c->f, FIRST);

    log_fixture_flip(&c->f, FIRST, size - 2);
    assert_int_equal(run_round(c), ROUND_ABANDONED);
    assert_non_null(strstr(log_offline_reason(c->f.log), "CRC mismatch"));
    assert_int_equal(log_fixture_file_size(&c->f, FIRST), size);
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
}

static void a_changed_base_offset_is_noticed(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 a=2");
    roll(c);
    log_fixture_flip(&c->f, FIRST, 7);
    assert_int_equal(run_round(c), ROUND_ABANDONED);
    assert_non_null(strstr(log_offline_reason(c->f.log), "base offset"));
}

static uint64_t free_bytes;

static enum err report_space(struct env *env, const char *path, struct disk_space *out,
                             struct errmsg *why)
{
    (void)env;
    (void)path;
    (void)why;
    *out = (struct disk_space){.total_bytes = UINT64_C(1) << 30, .free_bytes = free_bytes};
    return ERR_NONE;
}

static void a_round_stays_out_of_the_reserve(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 a=2");
    roll(c);
    free_bytes = 0;
    c->f.t.disk.space = report_space;
    assert_int_equal(run_round(c), ROUND_FAILED);
    assert_non_null(strstr(c->progress.why.text, "log.dir.reserve.bytes"));
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
    assert_log(c, "0:a=1 1:a=2");
    free_bytes = 1 << 20;
    assert_int_equal(run_round(c), ROUND_DONE);
    assert_log(c, "1:a=2");
}

static void less_is_merged_when_room_is_short(void **state)
{
    struct cleaner_fixture *c = *state;

    for (int i = 0; i < 2; i++) {
        assert_int_equal(log_fixture_append(&c->f, .value_bytes = 400000), ERR_NONE);
        roll(c);
    }
    free_bytes = 1 << 20;
    c->f.t.disk.space = report_space;
    assert_int_equal(run_round(c), ROUND_DONE);
    assert_int_equal(log_segment_count(c->f.log), 3);
}

/* The call with this number fails, counting opens, renames and syncs of directories. */
static int calls_until_failure;
static enum err failure;

static bool fails(struct errmsg *why)
{
    errmsg_set(why, "the test's failure");
    return calls_until_failure-- == 0;
}

static enum err failing_open(struct env *env, const char *path, unsigned flags, struct file **out,
                             struct errmsg *why)
{
    return fails(why) ? failure : disk_posix_ops.open(env, path, flags, out, why);
}

static enum err failing_rename(struct env *env, const char *from, const char *to,
                               struct errmsg *why)
{
    return fails(why) ? failure : disk_posix_ops.rename(env, from, to, why);
}

static enum err failing_dir_sync(struct env *env, const char *path, struct errmsg *why)
{
    (void)env;
    (void)path;
    return fails(why) ? failure : ERR_NONE;
}

/* K7: the log is either whole and online, or offline until a restart makes it whole. */
static void any_call_may_find_the_disk_full(void **state)
{
    struct cleaner_fixture *c = *state;
    int offline = 0, failed = 0;

    failure = ERR_NO_SPACE;
    for (int n = 0; calls_until_failure <= 0; n++) {
        assert_int_equal(log_restart(c->f.log, 0, NULL, 0), ERR_NONE);
        put(c, "a=1 b=1");
        roll(c);
        put(c, "a=2");
        roll(c);
        log_sync(c->f.log);
        calls_until_failure = n;
        c->f.t.disk.open = failing_open;
        c->f.t.disk.rename = failing_rename;
        c->f.t.disk.dir_sync = failing_dir_sync;
        failed += run_round(c) == ROUND_FAILED;
        c->f.t.disk = disk_posix_ops;
        if (log_offline_reason(c->f.log) != NULL) {
            offline++;
            log_fixture_close(&c->f);
            log_fixture_open(&c->f);
        }
        assert_int_equal(cleaner_fixture_leftovers(c), 0);
        if (strcmp(cleaner_fixture_text(c), "0:a=1 1:b=1 | 2:a=2") != 0)
            assert_log(c, "1:b=1 | 2:a=2");
        test_env_advance_ms(&c->f.t, 1000); /* the directory sees that there is space */
    }
    assert_true(offline > 0 && failed > 0);
}

/* ---- a log that changes during a round ---- */

/* M84 */
static void a_swap_does_not_undo_a_truncation(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 b=1");
    put(c, "a=2");
    roll(c);

    struct round *r = run_until_the_swap(c);

    assert_int_equal(log_truncate(c->f.log, 2), ERR_NONE);
    put(c, "c=1");
    assert_int_equal(cleaner_fixture_finish(c, r), ROUND_ABANDONED);
    assert_log(c, "0:a=1 1:b=1 | 2:c=1");
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
}

/* M88 */
static void a_round_goes_on_after_retention(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.cleanup_delete = true;
    c->f.config.retention_ms = 1000;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1 b=1");
    roll(c);
    put(c, "a=2 c=1 a=3", .timestamp_ms = c->f.t.unix_ms);
    roll(c);

    struct round *r = run_until_the_swap(c);

    assert_int_equal(log_maintain(c->f.log, INT64_MAX, c->f.t.unix_ms), 1);
    assert_int_equal(cleaner_fixture_finish(c, r), ROUND_DONE);
    assert_false(log_fixture_exists(&c->f, FIRST));
    assert_log(c, "3:c=1 4:a=3");
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
}

static void compact_alone_is_not_subject_to_retention(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.retention_ms = c->f.config.retention_bytes = 0;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1");
    clean(c);
    assert_int_equal(log_maintain(c->f.log, INT64_MAX, c->f.t.unix_ms), 0);
    assert_log(c, "0:a=1");
}

static void a_change_of_policy_ends_the_round(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 a=2");
    roll(c);

    struct round *r = begin_writing(c);

    c->f.config.cleanup_compact = false;
    log_configure(c->f.log, &c->f.config);
    assert_int_equal(cleaner_fixture_finish(c, r), ROUND_ABANDONED);
    assert_log(c, "0:a=1 1:a=2");
}

/* An unclean election resets the removal offset. */
static void a_lower_removal_offset_ends_the_round(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=- b=1");
    clean(c);
    c->f.t.unix_ms += CLEANER_FIXTURE_RETENTION_MS;
    log_set_removal_offset(c->f.log, 2);

    struct round *r = begin_writing(c);

    log_set_removal_offset(c->f.log, 0);
    assert_int_equal(cleaner_fixture_finish(c, r), ROUND_ABANDONED);
    assert_log(c, "0:a=- 1:b=1 H");
}

/* The new topic's directory has the name of the old one's. */
static void a_deleted_log_is_left_alone(void **state)
{
    struct cleaner_fixture *c = *state;
    struct errmsg why;

    put(c, "a=1 a=2");
    roll(c);

    struct round *old = begin_writing(c);

    log_manager_delete(c->f.manager, c->f.log);
    log_unref(c->f.log);
    c->f.id.topic_id.b[0]++;
    assert_int_equal(log_manager_create(c->f.manager, &c->f.id, &c->f.config, &c->f.log, &why),
                     ERR_NONE);
    put(c, "b=1 b=2");
    roll(c);

    struct round *r = begin_writing(c);

    assert_int_equal(cleaner_fixture_finish(c, old), ROUND_ABANDONED);
    assert_int_equal(cleaner_fixture_finish(c, r), ROUND_DONE);
    assert_log(c, "1:b=2");
}

static void a_reader_keeps_the_bytes_that_it_was_given(void **state)
{
    struct cleaner_fixture *c = *state;
    struct log_read_options o = {.offset_limit = INT64_MAX, .bytes_max = 4096};
    struct log_read_result r;
    struct record_batch b;
    uint8_t bytes[256];
    size_t n;

    put(c, "a=1 a=2");
    roll(c);
    assert_int_equal(cleaner_fixture_read(c, &o, &r), ERR_NONE);
    assert_int_equal(run_round(c), ROUND_DONE);
    test_env_advance_ms(&c->f.t, 2000); /* the old file is deleted */
    assert_int_equal(file_read(ioqueue_at(&r.data, 0)->buf->file, 0, bytes, r.bytes, &n), ERR_NONE);
    assert_int_equal(record_batch_parse(bytes, n, &b), ERR_NONE);
    assert_true(record_batch_crc_ok(&b) && b.record_count == 2);
    ioqueue_deinit(&r.data);
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(more_keys_than_the_map_holds_take_more_rounds),
        TEST(huge_records_are_streamed),
        TEST(a_batch_that_cannot_be_parsed_fails_only_the_round),
        TEST(a_damaged_batch_is_not_signed_again),
        TEST(a_changed_base_offset_is_noticed),
        TEST(a_round_stays_out_of_the_reserve),
        TEST(less_is_merged_when_room_is_short),
        TEST(any_call_may_find_the_disk_full),
        TEST(a_swap_does_not_undo_a_truncation),
        TEST(a_round_goes_on_after_retention),
        TEST(compact_alone_is_not_subject_to_retention),
        TEST(a_change_of_policy_ends_the_round),
        TEST(a_lower_removal_offset_ends_the_round),
        TEST(a_deleted_log_is_left_alone),
        TEST(a_reader_keeps_the_bytes_that_it_was_given),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
