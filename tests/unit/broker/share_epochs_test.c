/* SH6: how much of a state still holds on another leader's log. In these tests a log is a string,
 * in which each digit is the leader epoch of one record. A letter is an epoch above the leader's.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/share/share_epochs.h"
#include "storage/format/leader_epoch.h"
#include "storage/log/log_internal.h"
#include "tests/support/c/log_fixture.h"

#define LEADER_EPOCH 9

static void make_log(struct log_fixture *f, const char *epochs)
{
    log_fixture_init(f);
    log_fixture_open(f);
    for (const char *c = epochs; *c != '\0'; c++)
        assert_int_equal(log_fixture_append(f, .leader_epoch = *c - '0'), ERR_NONE);
}

/* The group has finished all of the old log, which was compacted below `touched_offset`. */
static int64_t valid_end_of_compacted(const char *old_log, int64_t touched_offset,
                                      const char *new_log, int64_t shared_offset)
{
    struct log_fixture f;
    struct share_state state = {0};

    make_log(&f, old_log);

    struct cleaned_state cleaned = log_cleaned_state(f.log);
    struct errmsg why;

    cleaned.touched_offset = touched_offset;
    assert_int_equal(log_store_cleaned(f.log, &cleaned, &why), ERR_NONE);
    state.start_offset = state.end_offset = log_end_offset(f.log);
    share_epochs_describe(f.log, &state);
    assert_true(share_state_is_valid(&state));
    log_fixture_deinit(&f);

    make_log(&f, new_log);
    log_begin_leader_epoch(f.log, LEADER_EPOCH);

    int64_t end = share_epochs_valid_end(f.log, NULL, shared_offset, &state);

    log_fixture_deinit(&f);
    return end;
}

static int64_t valid_end(const char *old_log, const char *new_log, int64_t shared_offset)
{
    return valid_end_of_compacted(old_log, 0, new_log, shared_offset);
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

static void without_a_common_epoch_the_recorded_losses_decide(UNUSED void **state)
{
    assert_int_equal(valid_end("00123456", "00111111", 0), 0);
    assert_int_equal(valid_end("0345678", "0112222", 0), 0);
    assert_int_equal(valid_end("00123456", "00111111", 2), 2);
    assert_int_equal(valid_end("00123456", "00111111", INT64_MAX), 4);
}

/* The old log is a copy of "112233" from which compaction had removed epoch 2. */
static void an_epoch_that_ends_in_the_compacted_part_is_not_believed(UNUSED void **state)
{
    assert_int_equal(valid_end_of_compacted("111133", 4, "111111", 2), 2);
    assert_int_equal(valid_end_of_compacted("111133", 4, "112233", 0), 6);
}

/* A base offset names a single epoch. */
static int64_t valid_end_of_base(int64_t offset, char epoch, const char *new_log,
                                 int64_t shared_offset)
{
    struct log_fixture f;
    const struct share_state state = {
        .start_offset = offset, .end_offset = offset, .last_batch_epoch = epoch - '0'};

    make_log(&f, new_log);
    log_begin_leader_epoch(f.log, LEADER_EPOCH);

    int64_t end = share_epochs_valid_end(f.log, NULL, shared_offset, &state);

    log_fixture_deinit(&f);
    return end;
}

static void an_epoch_from_lost_metadata_says_nothing_about_lower_ones(UNUSED void **state)
{
    assert_int_equal(valid_end_of_base(4, 'A', "99", 0), 0);
    assert_int_equal(valid_end_of_base(4, 'A', "778899", 0), 0);
    assert_int_equal(valid_end_of_base(4, '8', "779999", INT64_MAX), 2);
    assert_int_equal(valid_end("11AA", "1199", 0), 2);
}

/* The second election has brought back epoch 1, of which the group had read only two records. */
static void a_base_offset_follows_a_second_unclean_election(UNUSED void **state)
{
    assert_int_equal(valid_end_of_base(4, '2', "111111", 2), 2);
}

static bool find_in_manifest(void *epochs, int32_t epoch, struct share_epoch_end *out)
{
    if (epochs != NULL)
        leader_epochs_end_offset(epochs, epoch, INT64_MAX, &out->epoch, &out->end_offset);
    return epochs != NULL;
}

/* The first `tiered_count` records of the new log are only in the bucket. */
static int64_t tiered_valid_end(const char *old_log, const char *new_log, int64_t tiered_count,
                                bool has_manifest)
{
    struct log_fixture f;
    struct share_state state = {0};
    struct leader_epochs epochs = {0};

    make_log(&f, old_log);
    state.start_offset = state.end_offset = log_end_offset(f.log);
    share_epochs_describe(f.log, &state);
    log_fixture_deinit(&f);

    make_log(&f, new_log);
    assert_int_equal(log_advance_start(f.log, tiered_count), ERR_NONE);
    log_begin_leader_epoch(f.log, LEADER_EPOCH);
    for (int64_t offset = 0; offset < tiered_count; offset++)
        leader_epochs_assign(&epochs, new_log[offset] - '0', offset);

    const struct share_tiered_log tiered = {.end_offset = tiered_count,
                                            .end_epoch = leader_epochs_latest(&epochs),
                                            .find = find_in_manifest,
                                            .ctx = has_manifest ? &epochs : NULL};
    int64_t end = share_epochs_valid_end(f.log, &tiered, 0, &state);

    leader_epochs_deinit(&epochs);
    log_fixture_deinit(&f);
    return end;
}

static void a_divergence_among_tiered_records_is_found(UNUSED void **state)
{
    assert_int_equal(tiered_valid_end("1111", "113333", 5, false), -1);
    assert_int_equal(tiered_valid_end("1111", "113333", 5, true), 2);
    assert_int_equal(tiered_valid_end("1122", "111111", 6, false), 2);
    assert_int_equal(tiered_valid_end("11246", "111335", 6, true), 2);
    assert_int_equal(tiered_valid_end("00123456", "00111111", 7, true), 0);
}

static void tiered_records_are_no_truncation(UNUSED void **state)
{
    assert_int_equal(tiered_valid_end("0112", "01122334", 7, true), 4);
    /* A group that has kept up needs no manifest. */
    assert_int_equal(tiered_valid_end("0112", "0112", 4, false), 4);
    assert_int_equal(tiered_valid_end("0112", "011223", 4, false), 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_clean_election_keeps_the_state),
        cmocka_unit_test(the_state_ends_where_the_logs_diverge),
        cmocka_unit_test(without_a_common_epoch_the_recorded_losses_decide),
        cmocka_unit_test(an_epoch_that_ends_in_the_compacted_part_is_not_believed),
        cmocka_unit_test(a_base_offset_follows_a_second_unclean_election),
        cmocka_unit_test(an_epoch_from_lost_metadata_says_nothing_about_lower_ones),
        cmocka_unit_test(a_divergence_among_tiered_records_is_found),
        cmocka_unit_test(tiered_records_are_no_truncation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
