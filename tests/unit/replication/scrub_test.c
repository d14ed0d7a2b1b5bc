/* Comparing replicas: what the sum of a piece of a log is, and what follows from two of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "replication/scrub.h"
#include "tests/support/c/log_fixture.h"

/* ---- what follows ---- */

static struct log_sum piece(int64_t from, int64_t to, uint32_t sum)
{
    return (struct log_sum){.from = from,
                            .to = to,
                            .bytes = 100 * (to - from),
                            .batches = (int32_t)(to - from),
                            .sum = sum};
}

static enum scrub_verdict judge(struct scrub *s, struct log_sum own, struct log_sum theirs)
{
    return scrub_judge(s, &own, &(struct scrub_answer){.err = ERR_NONE, .sum = theirs});
}

static void what_is_the_same_is_left_behind(void **state)
{
    struct scrub s;

    (void)state;
    scrub_begin(&s, 10, 1000);
    assert_int_equal(judge(&s, piece(10, 20, 7), piece(10, 20, 7)), SCRUB_ON);
    assert_int_equal(s.offset, 20);
    assert_int_equal(s.look_bytes, 1000);
}

/* Each look is at less, until one batch has differed by itself; what turns out to be the same on
 * the way is left behind. */
static void a_difference_is_narrowed_down_to_its_batch(void **state)
{
    struct scrub s;

    (void)state;
    scrub_begin(&s, 0, 1 << 20);
    assert_int_equal(judge(&s, piece(0, 100, 1), piece(0, 100, 2)), SCRUB_DOUBT);
    assert_int_equal(s.look_bytes, 1 << 16);
    assert_int_equal(judge(&s, piece(0, 50, 3), piece(0, 50, 3)), SCRUB_ON);
    assert_int_equal(s.look_bytes, 1 << 16);
    assert_int_equal(judge(&s, piece(50, 90, 3), piece(50, 90, 4)), SCRUB_DOUBT);
    assert_int_equal(judge(&s, piece(50, 51, 3), piece(50, 51, 4)), SCRUB_DOUBT);
    assert_int_equal(s.look_bytes, 1);
    assert_int_equal(judge(&s, piece(50, 51, 3), piece(50, 51, 4)), SCRUB_DIFFERS);
    assert_int_equal(s.offset, 50);
}

/* A log of one batch is looked at twice too. */
static void one_look_is_no_alarm(void **state)
{
    struct scrub s;

    (void)state;
    scrub_begin(&s, 0, 1);
    assert_int_equal(judge(&s, piece(0, 1, 1), piece(0, 1, 2)), SCRUB_DOUBT);
    assert_int_equal(judge(&s, piece(0, 1, 1), piece(0, 1, 2)), SCRUB_DIFFERS);
}

/* What was about to be cut is gone at the second look; then the pieces are large again. */
static void a_doubt_ends_behind_the_piece(void **state)
{
    struct scrub s;

    (void)state;
    scrub_begin(&s, 0, 1 << 20);
    assert_int_equal(judge(&s, piece(0, 100, 1), piece(0, 100, 2)), SCRUB_DOUBT);
    assert_int_equal(judge(&s, piece(0, 60, 5), piece(0, 60, 5)), SCRUB_ON);
    assert_int_equal(judge(&s, piece(60, 120, 5), piece(60, 120, 5)), SCRUB_ON);
    assert_int_equal(s.look_bytes, 1 << 20);
    assert_int_equal(judge(&s, piece(120, 121, 5), piece(120, 121, 6)), SCRUB_DOUBT);
}

/* Other offsets, another size, or nothing at all in that place is a difference whatever the sum. */
static void a_sum_alone_does_not_decide(void **state)
{
    struct scrub s;
    struct log_sum other = piece(0, 10, 1);

    (void)state;
    scrub_begin(&s, 0, 1000);
    assert_int_equal(judge(&s, piece(0, 10, 1), piece(0, 9, 1)), SCRUB_DOUBT);
    other.bytes++;
    assert_int_equal(judge(&s, piece(0, 10, 1), other), SCRUB_DOUBT);
    assert_int_equal(judge(&s, piece(0, 10, 0), (struct log_sum){.batches = 0}), SCRUB_DOUBT);
}

static void a_leader_that_cannot_say_is_asked_again(void **state)
{
    struct scrub_answer refusal = {.err = ERR_FENCED_LEADER_EPOCH, .log_start_offset = -1};
    struct log_sum own = piece(0, 10, 1);
    struct scrub s;

    (void)state;
    scrub_begin(&s, 0, 1000);
    for (int i = 0; i < 4; i++)
        assert_int_equal(scrub_judge(&s, &own, &refusal), SCRUB_LATER);
    assert_int_equal(judge(&s, own, own), SCRUB_ON);
    own = piece(10, 20, 1);
    for (int i = 0; i < 4; i++)
        assert_int_equal(scrub_judge(&s, &own, &refusal), SCRUB_LATER);
    assert_int_equal(scrub_judge(&s, &own, &refusal), SCRUB_GIVE_UP);
}

/* Retention on the leader has been faster. */
static void what_the_leader_has_deleted_is_skipped(void **state)
{
    struct scrub_answer gone = {.err = ERR_OFFSET_OUT_OF_RANGE, .log_start_offset = 70};
    struct log_sum own = piece(0, 10, 1);
    struct scrub s;

    (void)state;
    scrub_begin(&s, 0, 1000);
    assert_int_equal(scrub_judge(&s, &own, &gone), SCRUB_ON);
    assert_int_equal(s.offset, 70);
    assert_int_equal(scrub_judge(&s, &own, &gone), SCRUB_LATER); /* it says nothing new */
}

/* ---- sums ---- */

static int setup(void **state)
{
    struct log_fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    log_fixture_deinit(*state);
    free(*state);
    return 0;
}

static struct log_sum sum(struct log_fixture *f, int64_t from, int64_t limit, int64_t bytes)
{
    struct log_sum out;

    assert_int_equal(log_sum(f->log, from, limit, bytes, &out), ERR_NONE);
    return out;
}

static void fill(struct log_fixture *f, int batches)
{
    for (int i = 0; i < batches; i++)
        assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
}

/* Whole batches between the two offsets, as many as the bytes reach. */
static void a_sum_is_of_whole_batches(void **state)
{
    struct log_fixture *f = *state;
    struct log_sum all, one;

    log_fixture_open(f);
    fill(f, 10);
    all = sum(f, 0, 30, INT64_MAX);
    assert_int_equal(all.from, 0);
    assert_int_equal(all.to, 30);
    assert_int_equal(all.batches, 10);
    assert_int_equal(all.bytes, log_size_bytes(f->log));
    one = sum(f, 4, 30, 1); /* 3 to 5 lies on both sides */
    assert_int_equal(one.from, 6);
    assert_int_equal(one.to, 9);
    assert_int_equal(sum(f, 0, 29, INT64_MAX).to, 27);
    assert_int_equal(sum(f, 0, 2, INT64_MAX).batches, 0);
    assert_int_equal(sum(f, 30, 30, INT64_MAX).batches, 0);
    log_fixture_close(f);
}

/* Replicas roll at different places. */
static void segments_do_not_show_in_a_sum(void **state)
{
    struct log_fixture *f = *state;
    struct log_sum whole, pieces[2];
    struct log_config config;

    log_fixture_open(f);
    fill(f, 40);
    whole = sum(f, 0, 60, INT64_MAX);
    log_fixture_close(f);
    log_fixture_deinit(f);

    log_fixture_init(f);
    config = f->config;
    f->config.segment_bytes = 500;
    log_fixture_open(f);
    fill(f, 40);
    assert_true(log_segment_count(f->log) > 3);
    pieces[0] = sum(f, 0, 60, INT64_MAX);
    assert_int_equal(pieces[0].from, whole.from);
    assert_int_equal(pieces[0].to, whole.to);
    assert_int_equal(pieces[0].batches, whole.batches);
    assert_int_equal(pieces[0].bytes, whole.bytes);
    assert_int_equal(pieces[0].sum, whole.sum);
    assert_int_equal(pieces[0].first_crc, whole.first_crc);
    pieces[0] = sum(f, 0, 60, whole.bytes / 2);
    pieces[1] = sum(f, pieces[0].to, 60, INT64_MAX);
    assert_int_equal(pieces[0].bytes + pieces[1].bytes, whole.bytes);
    assert_int_equal(pieces[1].to, 60);
    log_fixture_close(f);
    f->config = config;
}

/* What nobody reads is read here: the damage is found while there are other replicas. */
static void a_damaged_batch_takes_the_log_offline(void **state)
{
    struct log_fixture *f = *state;
    struct log_sum out;

    log_fixture_open(f);
    fill(f, 10);
    log_fixture_close(f);
    log_fixture_flip(f, "00000000000000000000.log", 300);
    log_fixture_open(f);
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_sum(f->log, 0, 30, INT64_MAX, &out), ERR_KAFKA_STORAGE_ERROR);
    assert_non_null(strstr(log_offline_reason(f->log), "CRC mismatch"));
    assert_int_equal(log_sum(f->log, 0, 30, INT64_MAX, &out), ERR_KAFKA_STORAGE_ERROR);
    log_fixture_close(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_the_same_is_left_behind),
        cmocka_unit_test(a_difference_is_narrowed_down_to_its_batch),
        cmocka_unit_test(one_look_is_no_alarm),
        cmocka_unit_test(a_doubt_ends_behind_the_piece),
        cmocka_unit_test(a_sum_alone_does_not_decide),
        cmocka_unit_test(a_leader_that_cannot_say_is_asked_again),
        cmocka_unit_test(what_the_leader_has_deleted_is_skipped),
        cmocka_unit_test_setup_teardown(a_sum_is_of_whole_batches, setup, teardown),
        cmocka_unit_test_setup_teardown(segments_do_not_show_in_a_sum, setup, teardown),
        cmocka_unit_test_setup_teardown(a_damaged_batch_takes_the_log_offline, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
