/* Bytes that change on the disk while the log is open are never served (S12). */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/log/log_descriptors.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_replay.h"
#include "tests/support/c/log_fixture.h"

#define FIRST "00000000000000000000.log"
#define COUNT 20
#define EPOCH 5

enum { AT_OFFSET = 0, AT_LENGTH = 8, AT_EPOCH = 12, AT_MAGIC = 16, AT_VALUE = 5000 };

/* A log on a disk whose page cache lacks the bytes from `cold_from` on, until any byte is read. */
struct fixture {
    struct file_ops ops; /* first */
    const struct file_ops *real;
    struct log_fixture log;
    uint64_t batch_bytes, cold_from;
};

static struct fixture *fixture_of(const struct file *file)
{
    return (struct fixture *)(uintptr_t)file->ops;
}

static bool is_resident(struct file *file, uint64_t offset, size_t size)
{
    return offset + size <= fixture_of(file)->cold_from;
}

static enum err load_and_read_ahead(struct file *file, uint64_t offset, size_t size)
{
    if (offset + size > fixture_of(file)->cold_from)
        fixture_of(file)->cold_from = UINT64_MAX;
    return ERR_NONE;
}

static void append(struct fixture *f)
{
    assert_int_equal(log_fixture_append(&f->log, .value_bytes = 40000, .leader_epoch = EPOCH),
                     ERR_NONE);
}

/* Each batch has one record and an index entry, and is too large for a mapping. */
static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(&f->log);
    f->log.config.segment_bytes = 10 << 20;
    log_fixture_open(&f->log);
    for (int i = 0; i < COUNT; i++)
        append(f);

    struct segment *s = log_active(f->log.log);

    f->batch_bytes = s->size_bytes / COUNT;
    f->cold_from = UINT64_MAX;
    f->real = s->file->ops;
    f->ops = *f->real;
    f->ops.resident = is_resident;
    f->ops.load = load_and_read_ahead;
    s->file->ops = &f->ops;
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

static void pass_periods(struct fixture *f, int periods)
{
    for (int i = 0; i < periods * TRUSTED_PERIOD_TICKS; i++)
        log_descriptors_tick(f->log.log, false);
}

static void set_byte(struct fixture *f, int batch, int at, uint8_t byte)
{
    char path[1024];
    int fd = open(log_fixture_path(&f->log, path, FIRST), O_RDWR);

    assert_int_equal(pwrite(fd, &byte, 1, (off_t)f->batch_bytes * batch + at), 1);
    assert_int_equal(close(fd), 0);
}

static void damage_value(struct fixture *f, int batch)
{
    log_fixture_flip(&f->log, FIRST, f->batch_bytes * (uint64_t)batch + AT_VALUE);
}

static enum err read_batch(struct fixture *f, int64_t offset, struct log_read_result *out)
{
    const struct log_read_options o = {
        .offset = offset, .offset_limit = INT64_MAX, .bytes_max = 1, .at_least_one = true};

    return log_read(f->log.log, &o, out);
}

static enum err try_batch(struct fixture *f, int64_t offset)
{
    struct log_read_result r;
    enum err e = read_batch(f, offset, &r);

    ioqueue_deinit(&r.data);
    return e;
}

/* The log then waits for its repair. */
static void assert_refused(struct fixture *f, int64_t offset)
{
    enum err e = try_batch(f, offset);

    if (e == ERR_AGAIN)
        e = log_load(f->log.log, offset, 1);
    assert_int_equal(e, ERR_KAFKA_STORAGE_ERROR);
    assert_true(atomic_load(&f->log.log->is_damaged));
}

static void readers_of_the_end_need_no_load(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 4; i++) {
        append(f);
        pass_periods(f, 1);
        assert_int_equal(try_batch(f, COUNT + i), ERR_NONE);
    }
}

static void a_check_serves_all_readers_for_a_while(void **state)
{
    struct fixture *f = *state;

    pass_periods(f, 2);
    assert_int_equal(try_batch(f, 3), ERR_AGAIN);
    assert_int_equal(log_load(f->log.log, 3, 1), ERR_NONE);
    pass_periods(f, 1);
    assert_int_equal(try_batch(f, 3), ERR_NONE);
    pass_periods(f, 1);
    assert_int_equal(try_batch(f, 3), ERR_AGAIN);
}

/* Another program has read the file, so the log never sees a cold page. */
static void old_bytes_are_checked_although_they_look_warm(void **state)
{
    struct fixture *f = *state;

    pass_periods(f, 2);
    damage_value(f, 7);
    assert_int_equal(log_fixture_read(&f->log, 10, INT64_MAX, 100000), COUNT - 10);
    assert_refused(f, 7);
}

static void assert_header_is_checked(struct fixture *f, int at, uint8_t byte)
{
    pass_periods(f, 2);
    set_byte(f, 7, at, byte);
    assert_refused(f, 7);
}

static void a_lower_offset_is_no_gap(void **state)
{
    assert_header_is_checked(*state, AT_OFFSET + 7, 3);
}

static void a_lower_offset_is_no_gap_before_trusted_bytes(void **state)
{
    struct fixture *f = *state;

    pass_periods(f, 2);
    assert_int_equal(log_load(f->log.log, 8, 1), ERR_NONE);
    set_byte(f, 7, AT_OFFSET + 7, 3);
    assert_refused(f, 7);
}

static void a_higher_offset_is_found(void **state)
{
    assert_header_is_checked(*state, AT_OFFSET + 7, 15);
}

static void a_wrong_length_is_found(void **state)
{
    assert_header_is_checked(*state, AT_LENGTH + 2, 0x10);
}

static void a_lower_epoch_is_found(void **state)
{
    assert_header_is_checked(*state, AT_EPOCH + 3, EPOCH - 1);
}

static void a_wrong_magic_is_found(void **state)
{
    assert_header_is_checked(*state, AT_MAGIC, 3);
}

/* The test of whether the first reader's bytes are in memory may itself bring them back. */
static void a_cold_read_ends_the_trust_in_what_follows(void **state)
{
    struct fixture *f = *state;
    const struct log_read_options all = {.offset_limit = INT64_MAX, .bytes_max = 10 << 20};
    struct log_read_result r;

    damage_value(f, 7);
    f->cold_from = 0;
    assert_int_equal(log_read(f->log.log, &all, &r), ERR_NONE);
    assert_true(r.cold);
    assert_int_equal(loans_state(ioqueue_at(&r.data, 0)->buf), LOAN_UNCHECKED);
    ioqueue_deinit(&r.data);
    f->cold_from = UINT64_MAX;
    assert_refused(f, 7);
}

static void a_reader_on_the_pool_gets_no_cold_bytes(void **state)
{
    struct fixture *f = *state;
    const struct log_read_options all = {.offset_limit = INT64_MAX, .bytes_max = 10 << 20};
    struct log_read_result r;

    set_byte(f, 7, AT_OFFSET + 7, 15);
    f->cold_from = 0;
    assert_int_equal(log_read_waiting(f->log.log, &all, &r), ERR_KAFKA_STORAGE_ERROR);
}

static void a_load_ends_the_trust_in_what_it_reads_ahead(void **state)
{
    struct fixture *f = *state;

    damage_value(f, 7);
    f->cold_from = 0;
    assert_int_equal(try_batch(f, 1), ERR_AGAIN);
    assert_int_equal(log_load(f->log.log, 1, 1), ERR_NONE);
    assert_int_equal(try_batch(f, 1), ERR_NONE);
    assert_refused(f, 7);
}

static void a_load_of_old_bytes_keeps_the_trust_in_a_warm_end(void **state)
{
    struct fixture *f = *state;

    pass_periods(f, 2);
    append(f);
    assert_int_equal(log_load(f->log.log, 1, 1), ERR_NONE);
    assert_int_equal(try_batch(f, COUNT), ERR_NONE);
}

static void a_reopened_segment_is_not_trusted(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 4 && log_active(f->log.log)->file != NULL; i++) {
        (void)log_tick(f->log.log, false, true, 0, false); /* descriptors are short */
        log_request_sync(f->log.log);
        test_env_run(&f->log.t);
    }
    assert_null(log_active(f->log.log)->file);
    damage_value(f, 7);
    append(f);
    assert_int_equal(log_load(f->log.log, COUNT, 1), ERR_NONE);
    assert_refused(f, 7);
}

static void a_truncation_renews_no_trust(void **state)
{
    struct fixture *f = *state;

    pass_periods(f, 2);
    assert_int_equal(log_truncate(f->log.log, COUNT - 1), ERR_NONE);
    assert_int_equal(log_load(f->log.log, COUNT - 2, 1), ERR_NONE);
    damage_value(f, 7);
    assert_refused(f, 7);
}

static void a_waiting_response_is_checked_again(void **state)
{
    struct fixture *f = *state;
    struct log_read_result r;

    assert_int_equal(read_batch(f, 7, &r), ERR_NONE);

    struct iobuf *b = ioqueue_at(&r.data, 0)->buf;

    assert_int_equal(loans_state(b), LOAN_TRUSTED);
    pass_periods(f, 2);
    assert_int_equal(loans_state(b), LOAN_UNCHECKED);
    loans_load(b, b->file_offset, b->len);
    assert_int_equal(loans_state(b), LOAN_TRUSTED);
    ioqueue_deinit(&r.data);
}

static void damage_in_a_response_reaches_no_later_one(void **state)
{
    struct fixture *f = *state;
    struct log_read_result first, next;

    assert_int_equal(read_batch(f, 7, &first), ERR_NONE);

    struct iobuf *b = ioqueue_at(&first.data, 0)->buf;

    damage_value(f, 7);
    loans_load(b, b->file_offset, b->len);
    assert_int_equal(loans_state(b), LOAN_DAMAGED);
    assert_int_equal(read_batch(f, 7, &next), ERR_NONE);
    assert_int_equal(loans_state(ioqueue_at(&next.data, 0)->buf), LOAN_UNCHECKED);
    ioqueue_deinit(&first.data);
    ioqueue_deinit(&next.data);
    pass_periods(f, 1);
    assert_refused(f, 7);
}

/* Ranges may be dropped at their limit, but no position is ever trusted without a reason. */
static void trusted_ranges_follow_a_model(void **state)
{
    enum { SIZE = 1500 };
    struct trusted_ranges t = {.tail_from = SIZE, .next_tail_from = SIZE};
    uint8_t periods_left[SIZE] = {0};
    uint32_t random = 1;
    bool was_full = false;

    (void)state;
    for (int step = 1; step <= 3000; step++) {
        random = (uint32_t)((uint64_t)random * 48271 % INT32_MAX);

        uint32_t size = 1 + random / 7 % (step < 1000 ? 200 : 3),
                 from = random / 999 % (SIZE - size);
        bool adds = random % 7 < 5;

        (adds ? trusted_ranges_add : trusted_ranges_remove)(&t, from, from + size);
        memset(periods_left + from, adds ? 2 : 0, size);
        if (step % (step < 1000 ? 3 : 100) == 0 && trusted_ranges_tick(&t, SIZE))
            for (int i = 0; i < SIZE; i++)
                periods_left[i] /= 2;
        was_full |= t.count == TRUSTED_RANGES_MAX;
        assert_true(t.count <= TRUSTED_RANGES_MAX);
        assert_int_equal(trusted_ranges_cover(&t, from, from + size), adds);
        for (uint32_t i = (uint32_t)step % 10; i < SIZE; i += 10) {
            bool is_trusted = trusted_ranges_cover(&t, i, i + 1);

            assert_true(is_trusted == (periods_left[i] > 0) || (was_full && !is_trusted));
            assert_int_equal(trusted_ranges_next(&t, i) == i, is_trusted);
        }
    }
    assert_true(was_full);
    trusted_ranges_deinit(&t);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(readers_of_the_end_need_no_load),
        TEST(a_check_serves_all_readers_for_a_while),
        TEST(old_bytes_are_checked_although_they_look_warm),
        TEST(a_lower_offset_is_no_gap),
        TEST(a_lower_offset_is_no_gap_before_trusted_bytes),
        TEST(a_higher_offset_is_found),
        TEST(a_wrong_length_is_found),
        TEST(a_lower_epoch_is_found),
        TEST(a_wrong_magic_is_found),
        TEST(a_cold_read_ends_the_trust_in_what_follows),
        TEST(a_reader_on_the_pool_gets_no_cold_bytes),
        TEST(a_load_ends_the_trust_in_what_it_reads_ahead),
        TEST(a_load_of_old_bytes_keeps_the_trust_in_a_warm_end),
        TEST(a_reopened_segment_is_not_trusted),
        TEST(a_truncation_renews_no_trust),
        TEST(a_waiting_response_is_checked_again),
        TEST(damage_in_a_response_reaches_no_later_one),
        cmocka_unit_test(trusted_ranges_follow_a_model),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
