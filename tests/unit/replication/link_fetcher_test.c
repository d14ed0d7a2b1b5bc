/* The core of a link's fetcher, between a model of a source and models of mirrors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/support/c/link_fetcher_fixture.h"

#define KB ((size_t)1024)
#define MB (KB * KB)

/* Partition 0 has the offsets 0 to 19 in two batches, and its mirror has them too. */
static struct world *begin(void **state, size_t buffer_bytes, size_t fetch_bytes)
{
    struct world *w = *state = world_new(buffer_bytes, fetch_bytes, 2 * MB);

    source_append(w, 0, 10, 10, 1);
    source_append(w, 0, 10, 10, 2);
    world_run(w, 500);
    assert_int_equal(w->mirrors[0].log.view.log_end_offset, 20);
    return w;
}

static struct world *usual(void **state)
{
    return begin(state, 256 * MB, 16 * MB);
}

static int teardown(void **state)
{
    world_free(*state);
    return 0;
}

static int64_t end_of(const struct world *w, int part)
{
    return w->mirrors[part].log.view.log_end_offset;
}

static void assert_healthy(const struct world *w)
{
    for (int i = 0; i < PARTS; i++) {
        assert_string_equal(w->mirrors[i].stop, "");
        assert_null(link_partition_problem(&w->mirrors[i].core));
        assert_int_equal(end_of(w, i), w->source[i].end);
    }
}

/* Y3: the mirror has stopped, and has kept exactly its records. */
static void assert_stopped(const struct world *w, const char *reason)
{
    assert_non_null(strstr(w->mirrors[0].stop, reason));
    assert_int_equal(w->mirrors[0].log.view.log_start_offset, 0);
    assert_int_equal(end_of(w, 0), 20);
}

static void each_source_epoch_is_reported_once_the_log_is_replicated(void **state)
{
    struct world *w = usual(state);
    struct mirror_part *m = &w->mirrors[0];

    m->lags = true;
    source_append(w, 0, 5, 5, 1);
    w->source[0].epoch = 3;
    w->source[0].leader = 1;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 1000);
    assert_int_equal(end_of(w, 0), 25);
    assert_int_equal(m->reports, 1);
    m->lags = false;
    world_run(w, 100);
    assert_healthy(w);
    assert_int_equal(m->reports, 2);
    assert_memory_equal(&m->log.epoch, (&(struct link_epoch){3, 0, 25}), sizeof m->log.epoch);
}

static void requests_name_only_what_has_changed(void **state)
{
    struct world *w = usual(state);

    w->named = w->fetches = 0;
    source_append(w, 2, 1, 1, 1);
    world_run(w, 1000);
    assert_healthy(w);
    assert_int_equal(w->named, 1);
    assert_in_range(w->fetches, 4, 6);
}

static void the_next_fetch_leaves_before_the_append(void **state)
{
    struct world *w = usual(state);

    w->mirrors[0].lacks_room = true;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 20);
    assert_int_equal(end_of(w, 0), 20);
    assert_int_equal(w->sessions[0].asks[0].fetch_offset, 25);
    w->mirrors[0].lacks_room = false;
    world_run(w, 20);
    assert_healthy(w);
    assert_int_equal(w->mirrors[0].reports, 1); /* the stamped epoch is not taken for a new one */
}

static void a_partition_that_comes_back_waits_for_no_long_poll(void **state)
{
    struct world *w = usual(state);

    w->mirrors[0].lacks_room = true;
    for (int i = 0; i < 10; i++) {
        source_append(w, 0, 1, 1, 1);
        world_step(w, 10);
    }
    assert_false(w->sessions[0].has[0]);
    w->mirrors[0].lacks_room = false;
    world_run(w, 40);
    assert_healthy(w);
}

static void a_diverged_source_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    source_truncate(&w->source[0], 10);
    w->source[0].epoch++;
    for (int i = 0; i < 3; i++)
        source_append(w, 0, 10, 10, 3);
    world_run(w, 5000);
    assert_stopped(w, "at offset 10 differs");
}

static void a_shorter_source_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    source_truncate(&w->source[0], 10);
    world_run(w, 5000);
    assert_stopped(w, "its log ends before the mirror's");
}

static void a_source_that_grows_back_in_the_same_epoch_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    source_truncate(&w->source[0], 10);
    world_run(w, 500);
    source_append(w, 0, 10, 10, 3);
    source_append(w, 0, 10, 10, 3);
    world_run(w, 5000);
    assert_stopped(w, "differs from the source's");
}

static void a_batch_across_the_end_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    source_truncate(&w->source[0], 10);
    source_append(w, 0, 15, 15, 1);
    world_run(w, 10);
    assert_non_null(strstr(link_partition_problem(&w->mirrors[0].core), "reaches across"));
    world_run(w, 5000);
    assert_stopped(w, "at offset 10 differs");
}

static void a_batch_that_was_sent_shortened_is_skipped(void **state)
{
    struct world *w = usual(state);

    source_truncate(&w->source[0], 10);
    source_append(w, 0, 15, 10, 2);
    source_append(w, 0, 5, 5, 1);
    world_run(w, 100);
    assert_healthy(w);
}

static void a_recreated_topic_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    w->source_id.b[0]++;
    w->source[0].start = w->source[0].end = 100;
    world_run(w, 10000);
    assert_stopped(w, "created again");
}

static void a_deleted_topic_stops_the_mirror_only_after_a_while(void **state)
{
    struct world *w = usual(state);

    w->topic_error = ERR_UNKNOWN_TOPIC_OR_PARTITION;
    world_run(w, 20000);
    w->topic_error = 0;
    world_run(w, 2000);
    assert_healthy(w);
    w->topic_error = ERR_UNKNOWN_TOPIC_OR_PARTITION;
    world_run(w, 35000);
    assert_stopped(w, "no longer exists");
}

static void another_cluster_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    w->is_other_cluster = true;
    w->source_id.b[0]++;
    world_run(w, 10000);
    assert_stopped(w, "another cluster");
}

static void make_magic_1(struct world *w, struct fetch_response_partition_data *d, uint8_t *records)
{
    (void)w;
    if (d->records.len > 16)
        records[16] = 1;
}

static void an_old_message_format_stops_the_mirror(void **state)
{
    struct world *w = usual(state);

    w->on_data = make_magic_1;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 5000);
    assert_stopped(w, "message format");
}

/* A new leader's high watermark may be below the mirror's end, also when the last batch is checked.
 */
static void a_lagging_leader_stops_nothing(void **state)
{
    struct world *w = usual(state);

    w->source[0].leader = w->source[0].epoch = 1;
    w->source[0].high_watermark = 10;
    world_run(w, 10000);
    w->mirrors[0].log.epoch = (struct link_epoch){-1, -1, 0};
    mirror_start(w, 0);
    world_run(w, 10000);
    w->source[0].error = ERR_OFFSET_NOT_AVAILABLE;
    world_run(w, 10000);
    w->source[0].error = 0;
    w->source[0].high_watermark = -1;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 2000);
    assert_healthy(w);
}

static void make_stale(struct world *w, struct metadata_response *r)
{
    for (size_t i = 0; i < ARRAY_COUNT(w->pending); i++)
        if (w->pending[i].request.api_key == API_METADATA && w->pending[i].request.broker == 1 &&
            !w->pending[i].is_used)
            return;
    r->topics.v[0].topic_id.b[0]++;
}

/* Only broker 1 knows the topic's present id. */
static void one_stale_broker_stops_nothing(void **state)
{
    struct world *w = usual(state);

    w->on_metadata = make_stale;
    w->source[0].leader = w->source[0].epoch = 1;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 70000);
    assert_healthy(w);
}

static void a_shorter_log_compares_its_last_batch(void **state)
{
    struct world *w = usual(state);
    struct mirror_part *m = &w->mirrors[0];

    m->log.epoch = (struct link_epoch){.epoch = 5, .previous = 4, .offset = 90};
    mirror_start(w, 0);

    const struct record_batch last = m->batches[1];

    m->batches[1] = m->batches[0];
    m->batches[1].base_offset = last.base_offset;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 5000);
    assert_stopped(w, "differs from the source's");
    m->batches[1] = last;
    m->stop[0] = '\0';
    mirror_start(w, 0);
    world_run(w, 1000);
    assert_healthy(w);
    assert_memory_equal(&m->log.epoch, (&(struct link_epoch){0, 0, 20}), sizeof m->log.epoch);
}

static void a_last_batch_that_the_source_has_deleted_is_not_compared(void **state)
{
    struct world *w = usual(state);

    w->mirrors[0].log.epoch = (struct link_epoch){-1, -1, 0};
    mirror_start(w, 0);
    w->source[0].start = 20;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 1000);
    assert_healthy(w);
    assert_int_equal(w->mirrors[0].restarts, 0);
}

static void the_start_follows_after_a_later_round(void **state)
{
    struct world *w = usual(state);
    int64_t before_unix_ms = w->now.unix_ms;

    w->rules.copies_offsets = true;
    w->source[0].start = 13;
    world_run(w, 5000);
    w->rules.offsets_unix_ms = before_unix_ms;
    world_run(w, 1000);
    assert_int_equal(w->mirrors[0].log.view.log_start_offset, 0);
    w->rules.offsets_unix_ms = w->now.unix_ms;
    world_run(w, 100);
    assert_int_equal(w->mirrors[0].log.view.log_start_offset, 13);
    w->rules.copies_offsets = false;
    w->source[0].start = 20;
    world_run(w, 500);
    assert_int_equal(w->mirrors[0].log.view.log_start_offset, 20);
}

static void on_a_full_disk_the_start_waits_for_no_round(void **state)
{
    struct world *w = usual(state);

    w->rules.copies_offsets = true;
    world_run(w, 100);
    w->mirrors[0].is_disk_full = true;
    w->source[0].start = 13;
    source_append(w, 0, 10, 10, 1);
    world_run(w, 5000);
    assert_int_equal(w->mirrors[0].log.view.log_start_offset, 13);
}

static void a_start_beyond_the_end_begins_anew_at_its_batch(void **state)
{
    struct world *w = usual(state);
    struct mirror_part *m = &w->mirrors[0];

    source_append(w, 0, 10, 10, 1);
    source_append(w, 0, 10, 10, 1);
    w->rules.copies_offsets = true; /* this start waits for no round */
    w->source[0].start = 34;
    w->source[1].start = w->source[1].end = 500; /* a new mirror of an empty source */
    world_run(w, 1000);
    assert_healthy(w);
    assert_int_equal(m->batches[m->count - 1].base_offset, 30);
    assert_int_equal(m->log.view.log_start_offset, 34);
    assert_int_equal(m->core.skipped_offsets, 10);
    assert_int_equal(w->mirrors[1].log.view.log_start_offset, 500);
    assert_int_equal(w->mirrors[1].core.skipped_offsets, 0);
}

static struct world *compacted_during_outage(void **state, int outage_ms)
{
    struct world *w = usual(state);

    w->rules.is_compacted = true;
    world_run(w, 10000); /* the image's time is now older than delete.retention.ms */
    w->is_down = true;
    world_run(w, outage_ms);
    w->source[0].end += 5;
    source_append(w, 0, 5, 5, 1);
    w->source[1].end += 5; /* an empty mirror has no key that a tombstone could delete */
    source_append(w, 1, 5, 2, 1);
    w->is_down = false;
    world_run(w, 2000);
    assert_int_equal(end_of(w, 1), 10);
    return w;
}

static void a_gap_after_a_long_outage_stops_a_compacted_mirror(void **state)
{
    assert_stopped(compacted_during_outage(state, 6000), "delete.retention.ms");
}

static void a_gap_after_a_short_outage_is_copied(void **state)
{
    assert_healthy(compacted_during_outage(state, 2000));
}

static void flip_last_byte(struct world *w, struct fetch_response_partition_data *d,
                           uint8_t *records)
{
    (void)w;
    if (d->records.len > 0)
        records[d->records.len - 1] ^= 1;
}

static void a_damaged_batch_is_fetched_again(void **state)
{
    struct world *w = usual(state);

    w->on_data = flip_last_byte;
    source_append(w, 0, 5, 5, 1);
    source_append(w, 0, 5, 5, 1);
    world_run(w, 10000);
    assert_int_equal(end_of(w, 0), 25);
    assert_non_null(
        strstr(link_partition_problem(&w->mirrors[0].core), "offset 25 has a wrong CRC"));
    w->on_data = NULL;
    world_run(w, 1500);
    assert_healthy(w);
}

static void a_batch_that_is_too_large_holds_up_only_its_partition(void **state)
{
    struct world *w = begin(state, 256 * KB, KB);

    source_append(w, 1, 1, 1, MB);
    source_append(w, 2, 1, 1, 3 * MB);
    world_run(w, 10000);
    source_append(w, 3, 1, 1, 1);
    world_run(w, 500);
    assert_int_equal(end_of(w, 1), 1);
    assert_int_equal(end_of(w, 2), 0);
    assert_int_equal(end_of(w, 3), 1);
    assert_non_null(
        strstr(link_partition_problem(&w->mirrors[2].core), "socket.request.max.bytes"));
    assert_null(link_partition_problem(&w->mirrors[3].core));
}

static void a_stalled_partition_keeps_to_the_buffer_and_starves_no_other(void **state)
{
    struct world *w = begin(state, 64 * KB, MB);

    w->grants_no_session = true;
    w->source[3].leader = w->source[3].epoch = 1;
    w->mirrors[0].lacks_room = true;
    for (int i = 0; i < 20 * PARTS; i++)
        source_append(w, i % PARTS, 1, 1, 5 * KB);
    world_run(w, 5000);
    for (int i = 1; i < PARTS; i++)
        assert_int_equal(end_of(w, i), 20);
    w->mirrors[0].lacks_room = false;
    world_run(w, 1000);
    assert_healthy(w);
    assert_in_range(w->buffer_peak, 1, 64 * KB);
}

static void appends_stop_at_64_mib_above_the_high_watermark(void **state)
{
    struct world *w = usual(state);

    w->mirrors[0].lags = true;
    for (int i = 0; i < 18; i++)
        source_append(w, 0, 1, 1, 4 * MB);
    world_run(w, 100);
    assert_int_equal(end_of(w, 0), 20 + 16);
    w->mirrors[0].lags = false;
    world_run(w, 30);
    assert_healthy(w);
}

static void the_throttle_holds_fetches_back(void **state)
{
    struct world *w = usual(state);

    link_fetcher_set_throttle(w->fetcher, 8 * KB, w->now.ns + 2000 * MS);
    world_run(w, 500);
    source_append(w, 0, 1, 1, 1);
    world_run(w, 1400);
    assert_int_equal(end_of(w, 0), 20);
    world_run(w, 200);
    assert_healthy(w);
}

static void an_error_does_not_set_the_time_of_completeness_back(void **state)
{
    struct world *w = usual(state);

    world_run(w, 5000);
    w->source[0].error = ERR_NOT_LEADER_OR_FOLLOWER;
    world_run(w, 100);
    assert_in_range(w->now.ns - w->mirrors[0].core.complete.ns, 0, 400 * MS);
}

static void the_time_of_completeness_stands_still_without_a_source(void **state)
{
    struct world *w = usual(state);
    const struct link_partition *p = &w->mirrors[0].core;

    world_run(w, 5000);
    assert_in_range(w->now.ns - p->complete.ns, 0, 300 * MS);
    w->is_down = true;
    world_run(w, 5000);
    assert_in_range(w->now.ns - p->complete.ns, 5000 * MS, 5300 * MS);
    assert_string_equal(link_partition_problem(p), "no connection");
    w->is_down = false;
    w->mirrors[0].lags = true;
    source_append(w, 0, 5, 5, 1);
    world_run(w, 2000);
    assert_int_equal(p->source_end, 25);
    assert_in_range(w->now.ns - p->complete.ns, 7000 * MS, 7300 * MS);
    w->mirrors[0].lags = false;
    world_run(w, 20);
    assert_in_range(w->now.ns - p->complete.ns, 0, 300 * MS);
}

/* Kafka gives this error if it cannot find a segment in its tiered storage. */
static void an_offset_out_of_range_inside_the_log_stops_nothing(void **state)
{
    struct world *w = usual(state);

    source_append(w, 0, 5, 5, 1);
    w->source[0].error = ERR_OFFSET_OUT_OF_RANGE;
    world_run(w, 20000);
    assert_string_equal(w->mirrors[0].stop, "");
    assert_non_null(strstr(link_partition_problem(&w->mirrors[0].core), "remote storage"));
    assert_int_equal(link_partition_equal_ns(&w->mirrors[0].core), 0);
    w->source[0].error = 0;
    world_run(w, 3000);
    assert_healthy(w);
    assert_int_equal(end_of(w, 0), 25);
}

static void assert_only_the_first_partition_waits(struct world *w)
{
    w->source[0].is_store_slow = true;
    world_run(w, 5000);
    assert_null(link_partition_problem(&w->mirrors[0].core));
    world_run(w, 15000);
    assert_non_null(link_partition_problem(&w->mirrors[0].core));
    assert_non_null(strstr(link_partition_problem(&w->mirrors[0].core), "does not send them"));
    for (int i = 1; i < PARTS; i++)
        assert_null(link_partition_problem(&w->mirrors[i].core));
    w->source[0].is_store_slow = false;
    world_run(w, 1000);
    assert_healthy(w);
}

static void a_source_that_withholds_records_is_a_problem_and_no_loss(void **state)
{
    struct world *w = usual(state);

    source_append(w, 0, 5, 5, 1);
    assert_only_the_first_partition_waits(w);
    assert_int_equal(end_of(w, 0), 25);

    mirror_start(w, 0); /* a new leader needs the last batch for its comparison */
    assert_only_the_first_partition_waits(w);
    assert_int_equal(w->mirrors[0].restarts, 0);
}

#define t(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        t(each_source_epoch_is_reported_once_the_log_is_replicated),
        t(requests_name_only_what_has_changed),
        t(the_next_fetch_leaves_before_the_append),
        t(a_partition_that_comes_back_waits_for_no_long_poll),
        t(a_diverged_source_stops_the_mirror),
        t(a_shorter_source_stops_the_mirror),
        t(a_source_that_grows_back_in_the_same_epoch_stops_the_mirror),
        t(a_batch_across_the_end_stops_the_mirror),
        t(a_batch_that_was_sent_shortened_is_skipped),
        t(a_recreated_topic_stops_the_mirror),
        t(a_deleted_topic_stops_the_mirror_only_after_a_while),
        t(another_cluster_stops_the_mirror),
        t(an_old_message_format_stops_the_mirror),
        t(a_lagging_leader_stops_nothing),
        t(one_stale_broker_stops_nothing),
        t(a_shorter_log_compares_its_last_batch),
        t(a_last_batch_that_the_source_has_deleted_is_not_compared),
        t(the_start_follows_after_a_later_round),
        t(on_a_full_disk_the_start_waits_for_no_round),
        t(a_start_beyond_the_end_begins_anew_at_its_batch),
        t(a_gap_after_a_long_outage_stops_a_compacted_mirror),
        t(a_gap_after_a_short_outage_is_copied),
        t(a_damaged_batch_is_fetched_again),
        t(a_batch_that_is_too_large_holds_up_only_its_partition),
        t(a_stalled_partition_keeps_to_the_buffer_and_starves_no_other),
        t(appends_stop_at_64_mib_above_the_high_watermark),
        t(the_throttle_holds_fetches_back),
        t(an_error_does_not_set_the_time_of_completeness_back),
        t(the_time_of_completeness_stands_still_without_a_source),
        t(an_offset_out_of_range_inside_the_log_stops_nothing),
        t(a_source_that_withholds_records_is_a_problem_and_no_loss),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
