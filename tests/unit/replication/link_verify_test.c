/* A mirror equals its source, or it stops (Y9, Y12 and Y13). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/support/c/link_fetcher_fixture.h"

#define MB ((size_t)1 << 20)

/* Each batch has ten records of a new key. */
static void write_batches(struct world *w, int count)
{
    for (int i = 0; i < count; i++, w->key++)
        source_append(w, 0, 10, 10, 1);
}

/* Partition 0 and its mirror have the offsets 0 to 29. */
static int setup(void **state)
{
    struct world *w = *state = world_new(256 * MB, 16 * MB, 2 * MB);

    write_batches(w, 3);
    world_run(w, 500);
    return 0;
}

static int teardown(void **state)
{
    world_free(*state);
    return 0;
}

/* The source keeps its first batch, and takes others in the same leader epoch. */
static void restore(struct world *w, int batches)
{
    source_truncate(&w->source[0], 10);
    write_batches(w, batches);
}

static void interrupt(struct world *w, int ms)
{
    w->is_down = true;
    world_run(w, ms);
    w->is_down = false;
}

/* The mirror must never count as equal on the way. */
static void assert_stops(struct world *w, const char *reason, int64_t end)
{
    const struct mirror_part *m = &w->mirrors[0];

    for (int i = 0; i < 600; i++) {
        world_step(w, 10);
        assert_int_equal(link_partition_equal_ns(&m->core), 0);
    }
    assert_non_null(strstr(m->stop, reason));
    assert_int_equal(m->log.view.log_start_offset, 0);
    assert_int_equal(m->log.view.log_end_offset, end);
}

static void assert_goes_on(struct world *w)
{
    const struct mirror_part *m = &w->mirrors[0];

    world_run(w, 6000);
    assert_string_equal(m->stop, "");
    assert_null(link_partition_problem(&m->core));
    assert_int_equal(m->log.view.log_end_offset, w->source[0].end);
    assert_in_range(w->now.ns - link_partition_equal_ns(&m->core), 0, 300 * MS);
}

static void a_lost_connection_is_a_break(void **state)
{
    struct world *w = *state;

    interrupt(w, 100);
    restore(w, 4);
    w->source[0].start = 25;
    assert_stops(w, "offset 25 differs", 30);
}

static void a_connection_that_closes_without_an_error_is_a_break(void **state)
{
    struct world *w = *state;

    link_fetcher_on_disconnect(w->fetcher, 0);
    restore(w, 4);
    assert_stops(w, "differs", 30);
}

static void a_new_leader_compares_a_source_that_ends_at_its_end(void **state)
{
    struct world *w = *state;

    restore(w, 2);
    mirror_start(w, 0);
    assert_stops(w, "differs", 30);
    assert_int_equal(w->mirrors[0].core.complete.ns, 0);
}

static void a_promotion_compares_afresh(void **state)
{
    struct world *w = *state;

    restore(w, 2);
    w->rules.promotion = 7;
    assert_stops(w, "differs", 30);
}

static void an_equal_last_batch_does_not_overrule_the_epochs(void **state)
{
    struct world *w = *state;

    w->source[0].batches[1].partition_leader_epoch = w->source[0].epoch = 1;
    assert_stops(w, "diverges from the mirror's at offset 10", 30);
}

static void the_comparison_goes_back_past_compacted_batches(void **state)
{
    struct world *w = *state;

    interrupt(w, 100);
    restore(w, 4);
    source_remove(&w->source[0], 2);
    assert_stops(w, "offset 10 differs", 30);
}

static void a_partly_compacted_batch_is_compared_by_its_records(void **state)
{
    struct world *w = *state;
    int64_t now_unix_ms = w->now.unix_ms;

    w->key--;
    for (w->value = 0; w->value < 2; w->value++) {
        w->now.unix_ms = w->mirrors[0].batches[2].max_timestamp;
        source_truncate(&w->source[0], 20);
        source_append(w, 0, 10, 3, 1);
        w->now.unix_ms = now_unix_ms;
        mirror_start(w, 0);
        if (w->value == 0)
            assert_goes_on(w);
    }
    assert_stops(w, "offset 20 differs", 30);
}

static void an_outage_costs_one_comparison_and_no_report(void **state)
{
    struct world *w = *state;

    interrupt(w, 20000);
    assert_goes_on(w);
    assert_int_equal(w->mirrors[0].comparisons, 1);
    assert_int_equal(w->mirrors[0].reports, 1);
    assert_int_equal(w->mirrors[0].core.partial_comparisons, 0);
}

/* The mirror ends in epoch 1. The source's new leader has no batch of it, and goes on in `epoch`.
 */
static void lose_an_epoch(struct world *w, int32_t epoch)
{
    struct source_part *p = &w->source[0];

    p->epoch = 1;
    write_batches(w, 1);
    assert_goes_on(w);
    p->epoch = epoch;
    write_batches(w, 1);
    source_remove(p, 3);
    p->epoch = 3;
    p->learns_epochs = true;
}

static void an_epoch_that_was_compacted_away_stops_nothing(void **state)
{
    struct world *w = *state;

    lose_an_epoch(w, 2);
    assert_goes_on(w);
    assert_int_equal(w->mirrors[0].core.partial_comparisons, 1);
}

static void an_older_epoch_after_the_end_stops_the_mirror(void **state)
{
    lose_an_epoch(*state, 0);
    assert_stops(*state, "may exist only here", 40);
}

static void records_that_may_be_the_only_copy_are_not_dropped(void **state)
{
    struct world *w = *state;

    write_batches(w, 3);
    source_remove(&w->source[0], 2);
    w->mirrors[0].log.needs_proof = true;
    for (w->source[0].start = 10; w->source[0].start <= 60; w->source[0].start += 10) {
        w->mirrors[0].stop[0] = '\0';
        mirror_start(w, 0);
        assert_stops(w, "may exist only here", 30);
    }
}

static void a_proof_is_needed_only_once(void **state)
{
    struct world *w = *state;

    w->mirrors[0].log.needs_proof = true;
    mirror_start(w, 0);
    assert_goes_on(w);
    write_batches(w, 3);
    w->source[0].start = 50;
    mirror_start(w, 0);
    assert_goes_on(w);
}

static void assert_stops_until_the_source_deletes(struct world *w)
{
    world_run(w, 6000);
    assert_int_equal(link_partition_equal_ns(&w->mirrors[0].core), 0);
    assert_non_null(strstr(w->mirrors[0].stop, "has some again"));
    assert_int_equal(w->mirrors[0].log.view.log_end_offset, 30);
    w->source[0].start = 30;
    w->mirrors[0].stop[0] = '\0';
    w->mirrors[0].log.needs_proof = true;
    mirror_start(w, 0);
    assert_goes_on(w);
}

static void an_empty_mirror_stops_if_deleted_offsets_are_back(void **state)
{
    struct world *w = *state;

    w->source[0].start = 30;
    assert_goes_on(w);
    interrupt(w, 100);
    restore(w, 4);
    w->source[0].start = 0;
    assert_stops_until_the_source_deletes(w);
}

static void an_empty_reversed_mirror_stops_too_after_a_restart(void **state)
{
    struct world *w = *state;

    w->rules.is_reversed = true;
    w->source[0].start = 30;
    assert_goes_on(w);
    restore(w, 4);
    w->source[0].start = 0;
    mirror_start(w, 0);
    assert_stops_until_the_source_deletes(w);
}

static void a_reversed_topic_may_have_deleted_its_own_records(void **state)
{
    struct world *w = *state;

    w->source[0].start = 30;
    assert_goes_on(w);
    w->rules.is_reversed = true;
    w->mirrors[0].log.epoch = (struct link_epoch){w->source[0].epoch, -1, 30};
    w->source[0].start = 0;
    mirror_start(w, 0);
    assert_goes_on(w);
    assert_int_equal(w->mirrors[0].core.partial_comparisons, 1);
}

static void a_deletion_may_be_in_a_later_epoch_than_the_last_record(void **state)
{
    struct world *w = *state;

    w->source[0].epoch++;
    w->source[0].start = 30;
    mirror_start(w, 0);
    assert_goes_on(w);
    interrupt(w, 100);
    w->source[0].start = 0;
    assert_stops_until_the_source_deletes(w);
}

static void a_new_epoch_does_not_excuse_a_source_that_was_too_short(void **state)
{
    struct world *w = *state;

    w->source[0].start = 30;
    assert_goes_on(w);
    restore(w, 0);
    w->source[0].start = 0;
    w->source[0].epoch++;
    mirror_start(w, 0);
    world_run(w, 300);
    write_batches(w, 4);
    assert_stops_until_the_source_deletes(w);
}

static void a_new_leader_that_has_forgotten_a_deletion_stops_nothing(void **state)
{
    struct world *w = *state;

    w->source[0].start = 30;
    assert_goes_on(w);
    w->source[0].start = 0;
    w->source[0].epoch++;
    assert_goes_on(w);
    assert_int_equal(w->mirrors[0].core.partial_comparisons, 1);
}

/* A gap arrives later than delete.retention.ms after the copy has begun. */
static struct world *slow_first_copy(void **state)
{
    struct world *w = *state;

    w->rules.is_compacted = w->rules.is_first_copy = true;
    interrupt(w, 6000);
    w->source[0].end += 10;
    write_batches(w, 1);
    return w;
}

static void a_slow_first_copy_of_an_unchanged_log_completes(void **state)
{
    struct world *w = slow_first_copy(state);

    assert_goes_on(w);
    assert_int_equal(w->mirrors[0].core.audit.count, 1);
}

static void a_slow_first_copy_allows_for_replaced_values(void **state)
{
    struct world *w = slow_first_copy(state);

    source_remove(&w->source[0], 1);
    w->key = 1;
    write_batches(w, 1);
    assert_goes_on(w);
}

static void a_slow_first_copy_that_has_missed_a_tombstone_stops(void **state)
{
    struct world *w = slow_first_copy(state);

    source_remove(&w->source[0], 1);
    assert_stops(w, "tombstones may be missing", 50);
    w->mirrors[0].stop[0] = '\0';
    mirror_start(w, 0); /* the next leader has not seen the gap */
    assert_stops(w, "tombstones may be missing", 50);
}

static void a_slow_first_copy_that_may_have_missed_a_marker_stops(void **state)
{
    struct world *w = slow_first_copy(state);

    w->mirrors[0].log.view.has_open_transaction = true;
    assert_stops(w, "markers may be missing", 30);
}

#define t(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        t(a_lost_connection_is_a_break),
        t(a_connection_that_closes_without_an_error_is_a_break),
        t(a_new_leader_compares_a_source_that_ends_at_its_end),
        t(a_promotion_compares_afresh),
        t(an_equal_last_batch_does_not_overrule_the_epochs),
        t(the_comparison_goes_back_past_compacted_batches),
        t(a_partly_compacted_batch_is_compared_by_its_records),
        t(an_outage_costs_one_comparison_and_no_report),
        t(an_epoch_that_was_compacted_away_stops_nothing),
        t(an_older_epoch_after_the_end_stops_the_mirror),
        t(records_that_may_be_the_only_copy_are_not_dropped),
        t(a_proof_is_needed_only_once),
        t(an_empty_mirror_stops_if_deleted_offsets_are_back),
        t(an_empty_reversed_mirror_stops_too_after_a_restart),
        t(a_reversed_topic_may_have_deleted_its_own_records),
        t(a_deletion_may_be_in_a_later_epoch_than_the_last_record),
        t(a_new_epoch_does_not_excuse_a_source_that_was_too_short),
        t(a_new_leader_that_has_forgotten_a_deletion_stops_nothing),
        t(a_slow_first_copy_of_an_unchanged_log_completes),
        t(a_slow_first_copy_allows_for_replaced_values),
        t(a_slow_first_copy_that_has_missed_a_tombstone_stops),
        t(a_slow_first_copy_that_may_have_missed_a_marker_stops),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
