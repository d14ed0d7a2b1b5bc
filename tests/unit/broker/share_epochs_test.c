/* SH6: how much of a state still holds on another leader's log. In these tests a log is a string,
 * in which each digit is the leader epoch of one record. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/share/share_epochs.h"
#include "tests/support/c/log_fixture.h"

static void make_log(struct log_fixture *f, const char *epochs)
{
    log_fixture_init(f);
    log_fixture_open(f);
    for (const char *c = epochs; *c != '\0'; c++)
        assert_int_equal(log_fixture_append(f, .leader_epoch = *c - '0'), ERR_NONE);
}

/* The group has finished all of the old log. */
static int64_t valid_end(const char *old_log, const char *new_log, int64_t touched_offset)
{
    struct log_fixture f;
    struct share_state state = {0};

    make_log(&f, old_log);
    state.start_offset = state.end_offset = log_end_offset(f.log);
    share_epochs_describe(f.log, &state);
    assert_true(share_state_is_valid(&state));
    log_fixture_deinit(&f);

    make_log(&f, new_log);
    log_begin_leader_epoch(f.log, 9);

    int64_t end = share_epochs_valid_end(f.log, touched_offset, &state);

    log_fixture_deinit(&f);
    return end;
}

static void a_clean_election_keeps_the_state(UNUSED void **state)
{
    assert_int_equal(valid_end("0123456", "01234566", 0), 7);
    assert_int_equal(valid_end("", "11", 0), 0);
}

static void the_state_ends_where_the_logs_diverge(UNUSED void **state)
{
    assert_int_equal(valid_end("1111", "119999", 0), 2);
    assert_int_equal(valid_end("11122", "119999", 0), 2);
    assert_int_equal(valid_end("1122", "111111", 0), 2);
    assert_int_equal(valid_end("11246", "111335", 0), 2);
    assert_int_equal(valid_end("22", "111", 0), 0);
    assert_int_equal(valid_end("11", "222", 0), 0);
}

static void without_a_common_epoch_the_whole_log_is_delivered_again(UNUSED void **state)
{
    assert_int_equal(valid_end("00123456", "00111111", 7), 0);
    assert_int_equal(valid_end("0345678", "0112222", 0), 0);
    assert_int_equal(valid_end("00123456", "00111111", 8), 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_clean_election_keeps_the_state),
        cmocka_unit_test(the_state_ends_where_the_logs_diverge),
        cmocka_unit_test(without_a_common_epoch_the_whole_log_is_delivered_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
