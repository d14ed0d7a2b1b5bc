/* Fetch (broker/handlers/partitions/fetch.c): who gets how many bytes (KIP-74), when a request
 * waits and what ends the wait, and sessions [H32]. Each record of the stand-in log is a batch of
 * 100 bytes. */
#include "broker/handlers/partitions/fetch_cold.h"
#include "broker/tier/tier_reader.h"
#include "protocol/wire/fetch_tags.h"
#include "protocol/records/record_batch.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "tests/support/c/fetch_fixture.h"

static struct fetch_request *request(struct fixture *f, int16_t version)
{
    struct fetch_request *in = fixture_request(f, API_FETCH, version);

    in->max_wait_ms = 500;
    in->min_bytes = 1;
    in->max_bytes = 100000;
    in->session_epoch = -1;
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 8, fetch_request_fetch_topic));
    in->topics.n = 0;
    return in;
}

static struct fetch_request_fetch_partition *add(struct fixture *f, const char *topic, uint8_t id,
                                                 int32_t partition, int64_t offset)
{
    struct fetch_request *in = f->r.body;
    struct fetch_request_fetch_topic *t = &in->topics.v[in->topics.n++];

    if (f->r.version < 13)
        t->topic = str_from(topic);
    else
        t->topic_id = (struct uuid){{id}};
    assert_true(CODEC_ARRAY(&f->r.arena, t->partitions, 1, fetch_request_fetch_partition));
    t->partitions.v[0].partition = partition;
    t->partitions.v[0].fetch_offset = offset;
    t->partitions.v[0].partition_max_bytes = 50000;
    return &t->partitions.v[0];
}

static void fetch(struct fixture *f)
{
    handle_fetch(&f->r);
    fixture_run(f);
    if (f->t.pool_at_once) /* otherwise the disk stalls until run_loads() */
        run_loads(f);
}

static const struct fetch_response *response(struct fixture *f)
{
    expect_end(f, SENT);
    return f->r.response;
}

/* The i-th partition of the answer, in order. */
static const struct fetch_response_partition_data *answer(struct fixture *f, int i)
{
    const struct fetch_response *out = response(f);

    for (int32_t t = 0; t < out->responses.n; t++) {
        if (i < out->responses.v[t].partitions.n)
            return &out->responses.v[t].partitions.v[i];
        i -= out->responses.v[t].partitions.n;
    }
    fail_msg("the answer has fewer partitions");
    return NULL;
}

static size_t bytes_of(struct fixture *f, int i)
{
    const struct records *r = &answer(f, i)->records;

    return r->queue != NULL ? r->queue->bytes_total : (size_t)r->len;
}

/* Broker 1 appends one record of 100 bytes. */
static void append(struct fixture *f, int log)
{
    struct record_batch b = {.record_count = 1};
    uint8_t bytes[1] = {0};
    struct replica_append_result out;
    struct replica *r = fixture_replica(f, log);

    assert_int_equal(
        replica_append(
            r, &(struct replica_append){.batch = &b, .bytes = bytes, .acks = 1, .leader_epoch = -1},
            &out),
        ERR_NONE);
    replica_unref(r);
}

/* ---- bytes ---- */

static void what_is_there_is_answered_at_once(void **state)
{
    struct fixture *f = *state;

    request(f, 12);
    add(f, "a", 1, 0, 90);
    add(f, "b", 2, 1, 100);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 1000);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
    assert_int_equal(answer(f, 0)->last_stable_offset, 100);
    assert_int_equal(answer(f, 0)->log_start_offset, 0);
    assert_int_equal(answer(f, 0)->preferred_read_replica, -1);
    assert_int_equal(answer(f, 0)->aborted_transactions.n, -1);
    assert_int_equal(answer(f, 1)->records.len, 0);
    assert_true(str_eq_lit(response(f)->responses.v[1].topic, "b"));
    assert_int_equal(response(f)->session_id, 0);
    assert_int_equal(counter_get(&f->worker.metrics.bytes_out), 1000);
}

/* The first batch goes out whole whatever the limits; from then on they hold (KIP-74). */
static void a_consumer_always_gets_on(void **state)
{
    struct fixture *f = *state;

    request(f, 12)->max_bytes = 50;
    add(f, "a", 1, 0, 100); /* empty: does not use up the privilege */
    add(f, "a", 1, 1, 90)->partition_max_bytes = 10;
    add(f, "b", 2, 0, 90);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(bytes_of(f, 1), 100);
    assert_int_equal(bytes_of(f, 2), 0);
}

static void limits_hold_per_partition_request_and_node(void **state)
{
    struct fixture *f = *state;

    request(f, 12)->max_bytes = 650;
    add(f, "a", 1, 0, 0)->partition_max_bytes = 300;
    add(f, "a", 1, 1, 0);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 300);
    assert_int_equal(bytes_of(f, 1), 300);
    f->config.fetch_max_bytes = 400;
    request(f, 12)->max_bytes = INT32_MAX;
    add(f, "a", 1, 0, 0);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 400);
}

/* What is read is bounded by the high watermark; read_committed by the last stable offset, with the
 * list of aborted transactions, which may be empty. */
static void reading_ends_where_the_isolation_says(void **state)
{
    struct fixture *f = *state;

    f->logs[0].unstable = 95;
    request(f, 12)->isolation_level = 1;
    add(f, "a", 1, 0, 90);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 500);
    assert_int_equal(answer(f, 0)->last_stable_offset, 95);
    assert_int_equal(answer(f, 0)->aborted_transactions.n, 0);
    assert_true(f->logs[0].last_read.need_aborted);
}

/* ---- waiting ---- */

static void nothing_to_read_waits_for_an_append(void **state)
{
    struct fixture *f = *state;
    uint64_t began_ns = f->t.now_ns;

    request(f, 12);
    add(f, "a", 1, 0, 100);
    add(f, "b", 2, 0, 100);
    fetch(f);
    expect_end(f, PENDING);
    assert_int_equal(f->deadline_ns, began_ns + 500000000);
    append(f, 2);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(bytes_of(f, 1), 100);
    assert_int_equal(answer(f, 1)->high_watermark, 101);
}

static void the_wait_ends_with_max_wait(void **state)
{
    struct fixture *f = *state;

    request(f, 12);
    add(f, "a", 1, 0, 100);
    fetch(f);
    fixture_expire(f);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(answer(f, 0)->error_code, ERR_NONE);
    request(f, 12)->max_wait_ms = 0;
    add(f, "a", 1, 0, 100);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 0);
}

/* A large one holds memory that others wait for: a second is enough, whatever the client says. */
static void a_large_request_does_not_wait_long(void **state)
{
    struct fixture *f = *state;

    request(f, 12)->max_wait_ms = INT32_MAX;
    add(f, "a", 1, 0, 100);
    f->r.frame_bytes = 1 << 20;
    fetch(f);
    expect_end(f, PENDING);
    assert_int_equal(f->deadline_ns, f->r.started_ns + 1000000000);
    fixture_expire(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_NONE);
}

/* min.bytes is what can be read in all partitions together. */
static void min_bytes_adds_up(void **state)
{
    struct fixture *f = *state;

    request(f, 12)->min_bytes = 400;
    add(f, "a", 1, 0, 99);
    add(f, "a", 1, 1, 100);
    fetch(f);
    expect_end(f, PENDING);
    append(f, 0);
    fixture_run(f);
    append(f, 1);
    fixture_run(f);
    expect_end(f, PENDING);
    append(f, 1);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 200);
    assert_int_equal(bytes_of(f, 1), 200);
}

/* Bytes above the high watermark cannot be read, and so do not count. */
static void what_is_not_committed_does_not_count(void **state)
{
    struct fixture *f = *state;

    fixture_add_follower(f, 0);
    request(f, 12);
    add(f, "a", 1, 0, 100);
    fetch(f);
    append(f, 0);
    fixture_run(f);
    expect_end(f, PENDING);
    fixture_drop_follower(f, 0);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 100);
}

/* A request may not wait for more than it may get. */
static void min_bytes_is_at_most_max_bytes(void **state)
{
    struct fixture *f = *state;
    struct fetch_request *in = request(f, 12);

    in->min_bytes = 1000000;
    in->max_bytes = 200;
    add(f, "a", 1, 0, 90);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 200);
}

/* Whole batches rarely come to min.bytes exactly: who has more to read does not wait for it. */
static void a_backlog_does_not_wait_for_min_bytes(void **state)
{
    struct fixture *f = *state;

    request(f, 12)->min_bytes = 350;
    add(f, "a", 1, 0, 0)->partition_max_bytes = 350;
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 300);
}

/* A partition in trouble completes the request at once. */
static void an_error_completes_at_once(void **state)
{
    struct fixture *f = *state;

    f->logs[3].start = 50;
    request(f, 12);
    add(f, "a", 1, 0, 100);
    add(f, "nowhere", 9, 0, 0);
    add(f, "a", 1, 1, 101);
    add(f, "b", 2, 1, 49);
    add(f, "b", 2, 0, 100)->current_leader_epoch = 6;
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_NONE);
    assert_int_equal(answer(f, 1)->error_code, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(answer(f, 2)->error_code, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(answer(f, 2)->high_watermark, -1);
    assert_int_equal(answer(f, 3)->error_code, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(answer(f, 4)->error_code, ERR_UNKNOWN_LEADER_EPOCH);
}

/* That a topic is unknown is told along with the rest, or at once when there is no rest. */
static void an_unknown_topic_does_not_end_the_wait_of_others(void **state)
{
    struct fixture *f = *state;

    request(f, 12);
    add(f, "nowhere", 9, 0, 0);
    add(f, "a", 1, 0, 100);
    fetch(f);
    expect_end(f, PENDING);
    append(f, 0);
    fixture_run(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(bytes_of(f, 1), 100);
    request(f, 12);
    add(f, "nowhere", 9, 0, 0);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_TOPIC_OR_PARTITION);
}

/* A reader learns at once that its log has parted from ours. */
static void a_diverging_epoch_completes_at_once(void **state)
{
    struct fixture *f = *state;

    f->logs[0].epoch_end = 80;
    request(f, 12);
    add(f, "a", 1, 0, 100)->last_fetched_epoch = 4;
    fetch(f);
    assert_int_equal(answer(f, 0)->diverging_epoch.epoch, 4);
    assert_int_equal(answer(f, 0)->diverging_epoch.end_offset, 80);
    assert_int_equal(bytes_of(f, 0), 0);
}

static void losing_the_leadership_ends_the_wait(void **state)
{
    struct fixture *f = *state;

    request(f, 16);
    add(f, NULL, 1, 0, 100)->current_leader_epoch = 5;
    fetch(f);
    f->image.here.leader = 2; /* the image moves first */
    fixture_move_leader(f, 0);
    fixture_run(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(answer(f, 0)->current_leader.leader_id, 2);
    assert_int_equal(response(f)->node_endpoints.n, 1);
    assert_int_equal(response(f)->node_endpoints.v[0].port, 9093);
}

static void deleting_the_topic_ends_the_wait(void **state)
{
    struct fixture *f = *state;

    request(f, 13);
    add(f, NULL, 2, 0, 100);
    fetch(f);
    expect_end(f, PENDING);
    fixture_delete_topic_b(f);
    fixture_run(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_TOPIC_ID);
}

/* The deadline and a wake-up together are one answer. */
static void a_wake_up_under_way_at_the_deadline_does_no_harm(void **state)
{
    struct fixture *f = *state;
    void (*deadline)(struct request *);

    request(f, 12);
    add(f, "a", 1, 0, 100);
    fetch(f);
    deadline = f->deadline;
    append(f, 0);
    assert_non_null(f->posted);
    deadline(&f->r);
    expect_end(f, PENDING);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 100);
}

/* ---- the disk ---- */

/* What lies on the disk is loaded on the pool before it is answered. */
static void cold_ranges_are_loaded_first(void **state)
{
    struct fixture *f = *state;

    f->logs[0].cold = 1;
    f->logs[1].again = 1;
    request(f, 12);
    add(f, "a", 1, 0, 90);
    add(f, "a", 1, 1, 90);
    fetch(f);
    assert_int_equal(fetch_loads_arrivals(connection.loads), 1);
    assert_int_equal(f->logs[0].loads, 1);
    assert_int_equal(f->logs[1].loads, 1);
    assert_int_equal(bytes_of(f, 0), 1000);
    assert_int_equal(bytes_of(f, 1), 1000);
}

/* When memory is so short that it is gone again each time, the request is still answered. */
static void a_range_that_will_not_stay_is_answered_without(void **state)
{
    struct fixture *f = *state;

    f->logs[0].cold = 1000;
    f->logs[1].again = 1000;
    request(f, 12);
    add(f, "a", 1, 0, 90);
    add(f, "a", 1, 1, 90);
    fetch(f);
    assert_int_equal(f->logs[1].loads, 3);
    assert_int_equal(bytes_of(f, 0), 1000);
    assert_int_equal(bytes_of(f, 1), 0);
    assert_int_equal(answer(f, 1)->error_code, ERR_NONE);
}

/* A bad sector is that partition's error; clients before version 6 know no such error. */
static void a_failing_load_is_that_partitions_error(void **state)
{
    struct fixture *f = *state;

    for (int16_t version = 5; version <= 6; version++) {
        close_connection(f);
        f->logs[0].cold = 1;
        f->logs[0].load_err = ERR_IO;
        request(f, version);
        add(f, "a", 1, 0, 90);
        add(f, "a", 1, 1, 90);
        fetch(f);
        assert_int_equal(answer(f, 0)->error_code,
                         version == 5 ? ERR_NOT_LEADER_OR_FOLLOWER : ERR_KAFKA_STORAGE_ERROR);
        assert_int_equal(bytes_of(f, 0), 0);
        assert_int_equal(bytes_of(f, 1), 1000);
    }
}

/* ---- whom, and in which words ---- */

/* Nobody becomes a follower by saying so. */
static void followers_are_told_to_come_again(void **state)
{
    struct fixture *f = *state;

    request(f, 12)->replica_id = 2;
    add(f, "a", 1, 0, 0)->current_leader_epoch = 5;
    add(f, "a", 1, 1, 0);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_LEADER_EPOCH);
    assert_int_equal(answer(f, 1)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
    request(f, 15)->replica_state.replica_id = 2;
    add(f, NULL, 1, 0, 0);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(f->logs[0].reads, 0);
}

static const struct uuid token = {{2, 7, 7}};

/* Broker 2, registered in epoch 2001, by the inter-broker listener, is in the ISR of a-0. */
static void admit_follower(struct fixture *f)
{
    f->listener.inter_broker = true;
    f->image.brokers[1].incarnation = token;
    f->image.brokers[1].epoch = 2001;
    fixture_add_follower(f, 0);
}

static struct fetch_request_fetch_partition *follower_request(struct fixture *f, int64_t offset)
{
    struct fetch_request *in = request(f, 18);
    struct fetch_request_fetch_partition *p = add(f, NULL, 1, 0, offset);

    in->replica_state.replica_id = 2;
    in->replica_state.replica_epoch = 2001;
    assert_true(fetch_tags_set_token(&f->r.arena, in, &token));
    p->current_leader_epoch = 5;
    p->last_fetched_epoch = offset > 0 ? 5 : -1;
    p->high_watermark = 0;
    return p;
}

static void make_cold(struct fixture *f, int log, uint64_t load_ns)
{
    f->logs[log].cold = 1;
    f->logs[log].clock_ns = &f->t.now_ns;
    f->logs[log].load_ns = load_ns;
}

/* FL2, FC3: on a slow disk, each partition is a job of its own, and the client pays for them. */
static void slow_loads_give_up_their_thread(void **state)
{
    struct fixture *f = *state;

    request(f, 12);
    for (int i = 0; i < 3; i++) {
        make_cold(f, i, FETCH_LOADS_SLICE_NS);
        add(f, i < 2 ? "a" : "b", 0, i % 2, 90);
    }
    fetch(f);
    assert_int_equal(fetch_loads_arrivals(connection.loads), 3);
    assert_int_equal(connection.charged_ns, 3 * FETCH_LOADS_SLICE_NS);
    for (int i = 0; i < 3; i++)
        assert_int_equal(bytes_of(f, i), 1000);
}

static void fetch_both_of_a(struct fixture *f)
{
    request(f, 12);
    add(f, "a", 1, 0, 90);
    add(f, "a", 1, 1, 90);
    fetch(f);
}

/* FC3: only the first request waits for the stalled disk, and the load is not repeated. */
static void what_cannot_be_loaded_in_time_is_left_for_the_next_request(void **state)
{
    struct fixture *f = *state;

    f->t.pool_at_once = false;
    make_cold(f, 0, 0);
    fetch_both_of_a(f);
    assert_int_equal(f->deadline_ns, f->t.now_ns + FETCH_COLD_GATHER_NS);
    fixture_expire(f);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(bytes_of(f, 0), 0);
        assert_int_equal(answer(f, 0)->error_code, ERR_NONE);
        assert_int_equal(answer(f, 0)->high_watermark, 100);
        assert_int_equal(bytes_of(f, 1), 1000);
        fetch_both_of_a(f);
    }
    assert_int_equal(f->logs[0].reads, 1);
    assert_true(test_env_run_job(&f->t, JOB_READ));
    run_loads(f);
    fetch_both_of_a(f);
    assert_int_equal(bytes_of(f, 0), 1000);
    assert_int_equal(f->logs[0].loads, 1);
}

/* FC4, FC5 */
static void a_consumer_without_records_waits_for_its_load(void **state)
{
    struct fixture *f = *state;
    struct fetch_request *in = request(f, 12);

    f->t.pool_at_once = false;
    make_cold(f, 0, 0);
    in->max_wait_ms = in->min_bytes = 0;
    add(f, "a", 1, 0, 90);
    fetch(f);
    fixture_expire(f);
    assert_int_equal(f->deadline_ns, after_ms(f->r.started_ns, FETCH_COLD_PATIENT_MS));
    run_loads(f);
    assert_int_equal(bytes_of(f, 0), 1000);
}

/* FC6: the repeated loads do not extend the wait. */
static void a_consumer_without_records_loads_an_evicted_range_again(void **state)
{
    struct fixture *f = *state;
    struct fetch_request *in = request(f, 12);
    uint64_t began_ns = f->t.now_ns;

    f->logs[0].again = 10;
    f->logs[0].clock_ns = &f->t.now_ns;
    f->logs[0].load_ns = ns_of_ms(1000);
    in->max_wait_ms = in->min_bytes = 0;
    add(f, "a", 1, 0, 90);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 1000);
    assert_int_equal(f->t.now_ns, after_ms(began_ns, 10 * 1000));
    assert_int_equal(f->deadline_ns, after_ms(began_ns, FETCH_COLD_PATIENT_MS));
}

/* FC4: the node is paused while the request waits, and then the new records are cold. */
static void a_first_load_after_the_deadline_gets_its_time(void **state)
{
    struct fixture *f = *state;

    f->t.pool_at_once = false;
    request(f, 12)->max_wait_ms = 500;
    add(f, "a", 1, 0, 100);
    fetch(f);
    f->t.now_ns = after_ms(f->t.now_ns, 2 * FETCH_COLD_WAIT_MS);
    make_cold(f, 0, 0);
    append(f, 0);
    fixture_expire(f);
    expect_end(f, PENDING);
    run_loads(f);
    assert_int_equal(bytes_of(f, 0), 100);
}

/* FC4: the time counts from the request that asked for the load. */
static void later_requests_wait_only_for_a_young_load(void **state)
{
    struct fixture *f = *state;
    uint64_t until_ns = after_ms(f->t.now_ns, FETCH_COLD_WAIT_MS);

    f->t.pool_at_once = false;
    make_cold(f, 0, 0);
    fetch_both_of_a(f);
    fixture_expire(f);
    for (int i = 0; i < 2; i++) {
        request(f, 12)->max_wait_ms = 500;
        add(f, "a", 1, 0, 90);
        fetch(f);
        fixture_expire(f);
        assert_int_equal(bytes_of(f, 0), 0);
        assert_int_equal(f->t.now_ns, after_ms(until_ns, i == 0 ? 0 : 500));
    }
}

/* FL1, FL2: three large loads of one directory leave a job for another directory. */
static void each_directory_has_its_own_jobs(void **state)
{
    struct fixture *f = *state;

    f->t.pool_at_once = false;
    f->config.fetch_max_bytes = request(f, 12)->max_bytes = 4 << 20;
    for (int i = 0; i < 4; i++) {
        make_cold(f, i, 0);
        f->logs[i].end = 100000;
        f->logs[i].pool_set = i < 3 ? 1 : 2;
        add(f, i < 2 ? "a" : "b", 0, i % 2, 90)->partition_max_bytes = 1 << 20;
    }
    fetch(f);

    int jobs[3] = {0};

    list_for_each (n, &f->t.jobs[JOB_READ])
        jobs[list_entry(n, struct job, node)->pool_set]++;
    assert_int_equal(jobs[1], FETCH_LOADS_JOBS_MAX);
    assert_int_equal(jobs[2], 1);
    run_loads(f);
    assert_int_equal(bytes_of(f, 2), 1000);
}

/* FL3 */
static void one_range_is_loaded_ahead(void **state)
{
    struct fixture *f = *state;

    f->t.pool_at_once = false;
    make_cold(f, 0, 0);
    for (int i = 0; i < 2; i++) {
        run_loads(f);
        request(f, 12);
        add(f, "a", 1, 0, 10)->partition_max_bytes = 1000;
        fetch(f);
        while (f->end == PENDING)
            fixture_expire(f);
    }
    assert_int_equal(bytes_of(f, 0), 1000);
    f->logs[0].cold = 1000;
    run_loads(f);
    assert_int_equal(f->logs[0].last_read.offset, 20);
    assert_int_equal(f->logs[0].loads, 2);
}

/* FL3: the consumer has turned to another partition. */
static void an_unwanted_range_blocks_no_load(void **state)
{
    struct fixture *f = *state;

    f->config.fetch_max_bytes = (int32_t)FETCH_LOADS_WINDOW_BYTES;
    f->logs[0].end = 1000000;
    for (int i = 0; i < 2; i++) {
        make_cold(f, i, 0);
        f->t.pool_at_once = i == 1;
        request(f, 12)->max_bytes = INT32_MAX;
        add(f, "a", 1, i, 90)->partition_max_bytes = INT32_MAX;
        fetch(f);
        while (f->end == PENDING)
            fixture_expire(f);
        run_loads(f);
    }
    assert_int_equal(bytes_of(f, 0), 1000);
}

/* FL4 */
static void nothing_is_loaded_for_a_closed_connection(void **state)
{
    struct fixture *f = *state;

    f->t.pool_at_once = false;
    make_cold(f, 0, 0);
    fetch_both_of_a(f);
    f->r.conn = NULL;
    close_connection(f);
    expect_end(f, SENT);
    assert_int_equal(f->logs[0].loads, 0);
}

/* FL1, FC1 */
static void a_follower_loads_on_threads_of_its_own(void **state)
{
    struct fixture *f = *state;

    admit_follower(f);
    f->t.pool_at_once = false;
    f->logs[0].epoch_end = 100;
    make_cold(f, 0, 0);
    follower_request(f, 90);
    fetch(f);
    assert_int_equal(f->end, PENDING);
    assert_true(test_env_run_job(&f->t, JOB_CATCH_UP));
    run_loads(f);
    assert_int_equal(bytes_of(f, 0), 1000);
}

/* FC2 */
static void a_cold_partition_does_not_hold_a_followers_fetch(void **state)
{
    struct fixture *f = *state;
    struct replica *r = fixture_replica(f, 1);

    admit_follower(f);
    replica_set_state(r, &f->states[0]);
    replica_unref(r);
    f->t.pool_at_once = false;
    f->logs[0].epoch_end = 100;
    make_cold(f, 0, 0);
    follower_request(f, 90);
    add(f, NULL, 1, 1, 100)->current_leader_epoch = 5;
    fetch(f);
    assert_int_equal(f->end, PENDING);
    append(f, 1);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(bytes_of(f, 1), 100);
}

/* The follower has learned of a new topic before its leader. */
static void an_unknown_topic_ends_the_wait_of_a_follower(void **state)
{
    struct fixture *f = *state;

    admit_follower(f);
    f->logs[0].epoch_end = 100;
    follower_request(f, 100)->high_watermark = INT64_MAX;
    add(f, NULL, 9, 0, 0);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_NONE);
    assert_int_equal(answer(f, 1)->error_code, ERR_UNKNOWN_TOPIC_ID);
}

static int64_t high_watermark_of(struct fixture *f)
{
    struct replica *r = fixture_replica(f, 0);
    struct replica_view v;

    replica_look(r, &v);
    replica_unref(r);
    return v.high_watermark;
}

/* A follower reads beyond the high watermark, and what it asks for says what it has. */
static void a_followers_fetch_is_its_acknowledgement(void **state)
{
    struct fixture *f = *state;

    admit_follower(f);
    f->logs[0].end = 110;
    f->logs[0].epoch_end = 110;
    follower_request(f, 105);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, 0);
    assert_int_equal(bytes_of(f, 0), 500);
    assert_int_equal(high_watermark_of(f), 105);
}

/* Nobody else moves it: neither with a wrong token, nor without one, nor by a clients' listener,
 * nor with the epoch of another registration. */
static void nobody_acknowledges_for_a_follower(void **state)
{
    struct fixture *f = *state;
    int64_t before;

    admit_follower(f);
    before = high_watermark_of(f);
    f->logs[0].end = f->logs[0].epoch_end = 110;
    for (int i = 0; i < 4; i++) {
        follower_request(f, 110);
        if (i == 0)
            f->image.brokers[1].incarnation.b[15] = 1;
        else if (i == 1)
            ((struct fetch_request *)f->r.body)->unknown_tags = NULL;
        else if (i == 2)
            f->listener.inter_broker = false;
        else
            ((struct fetch_request *)f->r.body)->replica_state.replica_epoch = 2000;
        fetch(f);
        assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_LEADER_EPOCH);
        assert_int_equal(high_watermark_of(f), before);
        f->image.brokers[1].incarnation = token;
        f->listener.inter_broker = true;
    }
}

/* During a rolling change of inter.broker.listener.name, the two nodes have different ones. */
static void a_follower_may_use_its_own_inter_broker_listener(void **state)
{
    struct fixture *f = *state;

    admit_follower(f);
    f->listener.inter_broker = false;
    (void)snprintf(f->listener.name, sizeof f->listener.name, "BROKER");
    f->image.endpoints[1].listener = STR_LIT("CLIENT");
    follower_request(f, 100);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_LEADER_EPOCH);
    f->image.endpoints[1].listener = STR_LIT("BROKER");
    follower_request(f, 100);
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, 0);
}

/* One whose log has parted from ours has acknowledged nothing, and hears where ours starts. */
static void a_follower_that_must_cut_acknowledges_nothing(void **state)
{
    struct fixture *f = *state;
    int64_t before;

    admit_follower(f);
    before = high_watermark_of(f);
    f->logs[0].start = 3;
    f->logs[0].end = 120;
    f->logs[0].epoch_end = 90;
    follower_request(f, 115)->last_fetched_epoch = 4;
    fetch(f);
    assert_int_equal(answer(f, 0)->diverging_epoch.end_offset, 90);
    assert_int_equal(answer(f, 0)->log_start_offset, 3);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(high_watermark_of(f), before);
    follower_request(f, 121)->last_fetched_epoch = -1; /* beyond our end */
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(answer(f, 0)->log_start_offset, 3);
    assert_int_equal(high_watermark_of(f), before);
}

/* A follower that has everything waits; its next request ends that at once. */
static void the_next_fetch_ends_a_followers_wait(void **state)
{
    struct fixture *f = *state;
    void (*superseded)(struct request * r);

    admit_follower(f);
    f->logs[0].epoch_end = 100;
    follower_request(f, 100)->high_watermark = 100;
    fetch(f);
    expect_end(f, PENDING);
    superseded = f->r.on_superseded;
    assert_non_null(superseded);
    f->r.on_superseded = NULL;
    superseded(&f->r);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 0);
}

/* One that does not know how far the log is committed hears it soon [H18]; at once when it serves
 * readers. */
static void a_follower_hears_of_the_high_watermark(void **state)
{
    struct fixture *f = *state;
    uint64_t asked_ns;

    admit_follower(f);
    f->logs[0].epoch_end = 100;
    asked_ns = f->t.now_ns;
    follower_request(f, 100)->high_watermark = 90;
    fetch(f);
    expect_end(f, PENDING);
    fixture_expire(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
    assert_in_range(f->t.now_ns, asked_ns, asked_ns + 10000000);
    f->config.rack_aware_readers = true;
    follower_request(f, 100)->high_watermark = 90;
    fetch(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
}

/* F15 */
static void a_follower_without_consumers_gets_the_high_watermark_later(void **state)
{
    struct fixture *f = *state;

    f->config.rack_aware_readers = true;
    admit_follower(f);
    f->logs[0].epoch_end = 100;
    follower_request(f, 100)->high_watermark = 90;
    assert_true(fetch_tags_set_no_consumers(&f->r.arena, f->r.body));
    fetch(f);
    expect_end(f, PENDING);
    fixture_expire(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
}

static void await_records(struct fixture *f)
{
    admit_follower(f);
    f->logs[0].epoch_end = 100;
    follower_request(f, 100)->high_watermark = 90;
    assert_true(fetch_tags_set_awaits_records(&f->r.arena, f->r.body));
    fetch(f);
    expect_end(f, PENDING);
}

/* F18 */
static void the_high_watermark_waits_for_records_if_the_follower_allows_it(void **state)
{
    struct fixture *f = *state;
    uint64_t asked_ns = f->t.now_ns;

    await_records(f);
    fixture_expire(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
    assert_int_equal(f->t.now_ns - asked_ns, 100000000);
}

/* F18 */
static void a_stopping_leader_delays_no_high_watermark(void **state)
{
    struct fixture *f = *state;

    await_records(f);
    replica_manager_hand_over(f->node.replicas);
    fixture_run(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
    follower_request(f, 100)->high_watermark = 90;
    fetch(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
}

/* Having waited for that in vain, it waits for whatever comes first. */
static void a_follower_waits_on_for_the_high_watermark(void **state)
{
    struct fixture *f = *state;

    admit_follower(f);
    f->logs[0].end = f->logs[0].epoch_end = 110;
    follower_request(f, 110)->high_watermark = 110;
    fetch(f);
    fixture_expire(f);
    expect_end(f, PENDING);
    append(f, 0);
    fixture_run(f);
    assert_true(bytes_of(f, 0) > 0);
}

/* Broker 2 lags on a-0, which is throttled, and is in sync on a-1, which is not. */
static void throttle_follower(struct fixture *f, int64_t limit)
{
    struct replica *r;

    admit_follower(f);
    fixture_drop_follower(f, 0);
    fixture_add_follower(f, 1);
    r = fixture_replica(f, 0);
    replica_set_throttled(r, &(struct replica_throttled){.as_leader = true});
    replica_unref(r);
    throttle_set_limit(replica_manager_leader_throttle(f->node.replicas), limit);
    f->logs[0].end = f->logs[0].epoch_end = 110;
    f->logs[1].epoch_end = 100;
}

/* A follower has thousands of partitions: those where nothing happens are read once per request. */
static void what_has_not_moved_is_not_read_again(void **state)
{
    struct fixture *f = *state;

    admit_follower(f);
    fixture_add_follower(f, 1);
    f->logs[0].epoch_end = 100;
    follower_request(f, 100);
    add(f, NULL, 1, 1, 100);
    fetch(f);
    f->logs[1].end = 110; /* as no log grows: without a word */
    append(f, 0);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 100);
    assert_int_equal(f->logs[1].reads, 0);

    request(f, 12)->min_bytes = 400;
    add(f, "b", 2, 0, 99);
    fetch(f);
    expect_end(f, PENDING);
    assert_int_equal(f->logs[2].reads, 1);
    fixture_expire(f);
    assert_int_equal(bytes_of(f, 0), 100);
}

/* Delivers what was posted to the worker, turn by turn, and returns how many it took. */
static int run_turns(struct fixture *f)
{
    int before = f->posts - 1;

    assert_non_null(f->posted);
    fixture_run(f);
    return f->posts - before;
}

/* So many partitions of topic "a" that a request for them takes several turns. */
#define MANY 2500

static struct log *add_many(struct fixture *f)
{
    struct log *logs = xcalloc(MANY, sizeof *logs);

    f->image.topics[0].partition_count = MANY;
    for (int32_t p = 2; p < MANY; p++) {
        struct replica *r;

        logs[p] = f->logs[0];
        logs[p].refs = 1;
        logs[p].id.partition = p;
        r = replica_manager_add(f->node.replicas, &logs[p], 0);
        replica_set_state(r, &f->states[0]);
        replica_unref(r);
    }
    return logs;
}

static void remove_many(struct fixture *f, struct log *logs)
{
    request(f, 12); /* the one before lets go of them */
    for (int32_t p = 2; p < MANY; p++) {
        replica_manager_remove(f->node.replicas, &logs[p].id.topic_id, p);
        assert_int_equal(logs[p].refs, 1);
    }
    free(logs);
}

/* All of them, the last one first, as the one that the request names. */
static void name_many(struct fixture *f)
{
    struct fetch_request_fetch_topic *t = ((struct fetch_request *)f->r.body)->topics.v;
    struct fetch_request_fetch_partition one = t->partitions.v[0];

    assert_true(CODEC_ARRAY(&f->r.arena, t->partitions, MANY, fetch_request_fetch_partition));
    for (int32_t p = 0; p < MANY; p++) {
        t->partitions.v[p] = one;
        t->partitions.v[p].partition = MANY - 1 - p;
    }
}

/* Who asks for thousands of partitions leaves the worker to others in between, whether he reads or
 * waits. */
static void many_partitions_take_several_turns(void **state)
{
    struct fixture *f = *state;
    struct log *logs = add_many(f);

    request(f, 12);
    add(f, "a", 1, 0, 100);
    name_many(f);
    f->turns_are_long = true;
    fetch(f);
    expect_end(f, PENDING);
    assert_int_equal(f->posts, 4); /* two more to read, two more to wait */
    append(f, 0);
    fixture_run(f);
    assert_int_equal(f->posts, 4 + 1 + 2);
    assert_int_equal(bytes_of(f, MANY - 1), 100);
    remove_many(f, logs);
}

/* A second Fetch that comes before the first has read everything supersedes it, too. */
static void a_fetch_superseded_while_it_reads_does_not_wait(void **state)
{
    struct fixture *f = *state;
    struct replica *r = fixture_replica(f, 1);

    admit_follower(f);
    replica_set_state(r, &f->states[0]);
    replica_unref(r);
    f->logs[0].epoch_end = f->logs[1].epoch_end = 100;

    struct log *logs = add_many(f);

    follower_request(f, 100)->high_watermark = 100;
    name_many(f);
    f->turns_are_long = true;
    handle_fetch(&f->r);
    expect_end(f, PENDING);
    assert_null(f->deadline);
    assert_non_null(f->r.on_superseded);
    f->r.on_superseded(&f->r);
    fixture_run(f);
    for (int32_t p = 0; p < MANY; p++)
        assert_int_equal(answer(f, p)->error_code, ERR_NONE);
    remove_many(f, logs);
}

/* Producers wait for it. */
static void what_a_follower_has_counts_before_all_is_read(void **state)
{
    struct fixture *f = *state;
    struct fetch_request *in;
    struct log *logs;
    int32_t session;

    admit_follower(f);
    fixture_add_follower(f, 1);
    f->logs[0].epoch_end = f->logs[1].epoch_end = 200;
    logs = add_many(f);
    follower_request(f, 100);
    name_many(f);
    ((struct fetch_request *)f->r.body)->session_epoch = 0;
    fetch(f);
    fixture_expire(f);
    session = response(f)->session_id;
    append(f, 0);
    assert_int_equal(high_watermark_of(f), 100);

    follower_request(f, 101);
    in = f->r.body;
    in->session_id = session;
    in->session_epoch = 1;
    f->turns_are_long = true;
    handle_fetch(&f->r);
    expect_end(f, PENDING);
    assert_int_equal(high_watermark_of(f), 101);
    fixture_run(f);
    fixture_expire(f);
    expect_end(f, SENT);
    remove_many(f, logs);
}

/* What a throttled follower was sent counts; when that was too much, it waits until it may have
 * more, and for nothing else. Other partitions are served. */
static void a_follower_that_lags_waits_for_its_throttle(void **state)
{
    struct fixture *f = *state;
    uint64_t asked_ns;

    throttle_follower(f, 800);
    follower_request(f, 90);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 2000);
    follower_request(f, 100);
    add(f, NULL, 1, 1, 90);
    fetch(f);
    assert_int_equal(response(f)->responses.n, 1);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(bytes_of(f, 1), 1000);
    asked_ns = f->t.now_ns;
    follower_request(f, 100);
    ((struct fetch_request *)f->r.body)->max_wait_ms = 10000;
    fetch(f);
    append(f, 0);
    assert_null(f->posted);
    fixture_expire(f); /* of the high watermark there is no news */
    expect_end(f, PENDING);
    fixture_expire(f);
    assert_in_range(f->t.now_ns, asked_ns + 2000000000, asked_ns + 2500000000 + 1);
    assert_true(bytes_of(f, 0) > 0);
}

/* Whoever is in sync is not held up, for all who write with acks=all would be, too. */
static void a_follower_in_sync_is_not_throttled(void **state)
{
    struct fixture *f = *state;

    throttle_follower(f, 0);
    follower_request(f, 90);
    fetch(f);
    f->states[0].partition_epoch++;
    f->states[0].isr_count = 2;
    fixture_tell_state(f, 0);
    follower_request(f, 100);
    fetch(f);
    assert_int_equal(bytes_of(f, 0), 1000);
}

/* KIP-392: a consumer in the rack of an ISR member is sent there; else it is served here. */
static void a_consumer_is_sent_to_its_rack(void **state)
{
    struct fixture *f = *state;

    f->config.rack_aware_readers = true;
    admit_follower(f);
    f->logs[0].epoch_end = 100;
    follower_request(f, 100)->high_watermark = 90;
    fetch(f);
    f->image.brokers[1].rack = str_from("near");
    request(f, 16)->rack_id = str_from("near");
    add(f, NULL, 1, 0, 90);
    fetch(f);
    assert_int_equal(answer(f, 0)->preferred_read_replica, 2);
    assert_int_equal(bytes_of(f, 0), 0);
    request(f, 16)->rack_id = str_from("far");
    add(f, NULL, 1, 0, 90);
    fetch(f);
    assert_int_equal(answer(f, 0)->preferred_read_replica, -1);
    assert_int_equal(bytes_of(f, 0), 1000);
}

/* Partitions of one topic that follow each other share an entry. */
static void partitions_of_a_topic_stand_together(void **state)
{
    struct fixture *f = *state;

    request(f, 12);
    add(f, "a", 1, 0, 90);
    add(f, "a", 1, 1, 90);
    add(f, "b", 2, 0, 90);
    fetch(f);
    assert_int_equal(response(f)->responses.n, 2);
    assert_int_equal(response(f)->responses.v[0].partitions.n, 2);
    assert_int_equal(response(f)->responses.v[0].partitions.v[1].partition_index, 1);
}

/* ---- sessions ---- */

/* The second answer holds only what is new; an idle session waits. */
static void a_session_answers_only_news(void **state)
{
    struct fixture *f = *state;
    struct fetch_request *in = request(f, 13);
    int32_t session;

    in->session_epoch = 0;
    add(f, NULL, 1, 0, 100);
    add(f, NULL, 2, 0, 90);
    fetch(f);
    assert_int_equal(response(f)->responses.n, 2);
    session = response(f)->session_id;
    assert_true(session != 0);

    in = request(f, 13);
    in->session_id = session;
    in->session_epoch = 1;
    add(f, NULL, 2, 0, 100); /* the consumer has read on */
    fetch(f);
    expect_end(f, PENDING);
    append(f, 0);
    fixture_run(f);
    assert_int_equal(response(f)->session_id, session);
    assert_int_equal(response(f)->responses.n, 1);
    assert_int_equal(response(f)->responses.v[0].topic_id.b[0], 1);
    assert_int_equal(bytes_of(f, 0), 100);

    in = request(f, 13);
    in->session_id = session;
    in->session_epoch = 2;
    in->max_wait_ms = 0;
    add(f, NULL, 1, 0, 101);
    fetch(f);
    assert_int_equal(response(f)->responses.n, 0);
}

static void session_errors_are_the_whole_answer(void **state)
{
    struct fixture *f = *state;
    struct fetch_request *in = request(f, 12);

    in->session_id = 12345;
    in->session_epoch = 1;
    add(f, "a", 1, 0, 0);
    fetch(f);
    assert_int_equal(response(f)->error_code, ERR_FETCH_SESSION_ID_NOT_FOUND);
    assert_int_equal(response(f)->session_id, 0);
    assert_int_equal(response(f)->responses.n, 0);
}

/* Versions before 7 know no sessions. */
static void old_versions_have_no_sessions(void **state)
{
    struct fixture *f = *state;

    request(f, 6)->session_epoch = 0;
    add(f, "a", 1, 0, 90);
    fetch(f);
    assert_int_equal(response(f)->session_id, 0);
    assert_int_equal(bytes_of(f, 0), 1000);
}

/* ---- idle partitions of a session (R18, R19) ---- */

struct session {
    int32_t id, epoch;
    bool of_follower;
};

/* The session's next request, which names no partition yet. */
static struct fetch_request *next_request(struct fixture *f, struct session *s)
{
    if (s->of_follower)
        follower_request(f, 100);
    else
        request(f, 13);

    struct fetch_request *in = f->r.body;

    in->topics.n = 0;
    in->session_id = s->id;
    in->session_epoch = s->epoch++;
    return in;
}

static void name_in(struct fixture *f, int32_t partition, int64_t offset)
{
    struct fetch_request_fetch_partition *p = add(f, NULL, 1, partition, offset);

    p->current_leader_epoch = 5;
    p->log_start_offset = 0;
    p->high_watermark = 100;
}

/* Sends the request, and returns how many partitions it has visited. */
static uint64_t visits_of_fetch(struct fixture *f)
{
    uint64_t before = fetch_session_cache_visits(f->node.fetch_sessions);

    fetch(f);
    while (f->end == PENDING)
        fixture_expire(f);
    return fetch_session_cache_visits(f->node.fetch_sessions) - before;
}

/* A session for a-0 and a-1, or for MANY partitions, all of which are idle. */
static struct session idle_session(struct fixture *f, bool of_follower, bool many)
{
    struct session s = {.of_follower = of_follower};

    next_request(f, &s);
    name_in(f, 0, 100);
    if (many)
        name_many(f);
    else
        name_in(f, 1, 100);
    (void)visits_of_fetch(f);
    s.id = response(f)->session_id;
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), many ? MANY : 2);
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 0);
    return s;
}

static void admit_follower_to_a(struct fixture *f)
{
    admit_follower(f);
    fixture_add_follower(f, 1);
}

static void tick(struct fixture *f)
{
    while (!replica_manager_tick(f->node.replicas, 30000000000u))
        continue;
}

/* F18: the follower has learned of the leader epoch before the leader. */
static void a_follower_gets_the_high_watermark_soon_after_an_error(void **state)
{
    struct fixture *f = *state;
    struct session s;

    admit_follower_to_a(f);
    s = idle_session(f, true, false);
    next_request(f, &s);
    add(f, NULL, 1, 0, 100)->current_leader_epoch = 6;
    fetch(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_UNKNOWN_LEADER_EPOCH);
    f->states[0].partition_epoch++;
    f->states[0].leader_epoch++;
    fixture_tell_state(f, 0);

    uint64_t asked_ns = f->t.now_ns;

    next_request(f, &s)->max_wait_ms = 500;
    (void)visits_of_fetch(f);
    assert_int_equal(answer(f, 0)->high_watermark, 100);
    assert_in_range(f->t.now_ns, asked_ns, asked_ns + 10000000);
}

static void visit_only_what_changed(struct fixture *f, bool of_follower)
{
    struct log *logs = add_many(f);
    struct session s = idle_session(f, of_follower, true);
    uint64_t before = fetch_session_cache_visits(f->node.fetch_sessions);

    next_request(f, &s);
    fetch(f);
    expect_end(f, PENDING);
    append(f, 0);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 100);
    assert_int_equal(fetch_session_cache_visits(f->node.fetch_sessions) - before, 1);

    next_request(f, &s);
    name_in(f, 0, 101);
    assert_int_equal(visits_of_fetch(f), 1);
    assert_int_equal(high_watermark_of(f), 101);
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 0);
    remove_many(f, logs); /* the session holds no reference to them */
}

static void a_consumers_fetch_visits_only_what_changed(void **state)
{
    visit_only_what_changed(*state, false);
}

static void a_followers_fetch_visits_only_what_changed(void **state)
{
    admit_follower_to_a(*state);
    visit_only_what_changed(*state, true);
}

static void a_consumer_is_woken_by_the_commit_and_not_by_the_append(void **state)
{
    struct fixture *f = *state;

    admit_follower_to_a(f);

    struct session s = idle_session(f, false, false);
    struct replica *r = fixture_replica(f, 0);
    const struct replica_fetch acknowledgement = {
        .replica = 2, .broker_epoch = -1, .leader_epoch = 5, .fetch_offset = 101};
    struct replica_read_result out = {.diverging_epoch = -1};

    next_request(f, &s);
    fetch(f);
    append(f, 0);
    assert_null(f->posted);
    assert_int_equal(replica_on_fetch(r, &acknowledgement, -1, &out), ERR_NONE);
    replica_unref(r);
    fixture_run(f);
    assert_int_equal(bytes_of(f, 0), 100);
}

static void append_to(struct fixture *f, int32_t partition)
{
    struct record_batch b = {.record_count = 1};
    struct replica_append_result out;
    struct replica *r = replica_manager_find(f->node.replicas, &f->logs[0].id.topic_id, partition);

    assert_int_equal(
        replica_append(r, &(struct replica_append){.batch = &b, .acks = 1, .leader_epoch = -1},
                       &out),
        ERR_NONE);
    replica_unref(r);
}

static void a_waiting_fetch_takes_in_any_number_of_changes(void **state)
{
    struct fixture *f = *state;
    struct log *logs = add_many(f);
    struct session s = idle_session(f, false, true);

    next_request(f, &s)->min_bytes = 300 * 100;
    fetch(f);
    for (int32_t p = 0; p < 300; p++) {
        assert_int_equal(f->end, PENDING);
        append_to(f, p);
        if (p < 100 || p % 50 == 49) /* first one by one, then in bursts */
            fixture_run(f);
    }
    for (int i = 0; i < 300; i++)
        assert_int_equal(bytes_of(f, i), 100);
    remove_many(f, logs);
}

/* The partition that was served last stands behind the other, whichever changed first. */
static void idle_partitions_keep_their_turn(void **state)
{
    struct fixture *f = *state;
    struct session s = idle_session(f, false, false);

    append(f, 0);
    next_request(f, &s);
    (void)visits_of_fetch(f);
    next_request(f, &s);
    name_in(f, 0, 101);
    (void)visits_of_fetch(f);

    append(f, 0);
    append(f, 1);
    next_request(f, &s)->max_bytes = 100;
    (void)visits_of_fetch(f);
    assert_int_equal(answer(f, 0)->partition_index, 1);
    assert_int_equal(bytes_of(f, 0), 100);
    assert_int_equal(bytes_of(f, 1), 0);

    next_request(f, &s)->max_bytes = 100; /* a-0 got no bytes, and is not idle for that */
    name_in(f, 1, 101);
    (void)visits_of_fetch(f);
    assert_int_equal(answer(f, 0)->partition_index, 0);
    assert_int_equal(bytes_of(f, 0), 100);
}

static void an_idle_partition_reports_a_new_leader_and_a_deletion(void **state)
{
    struct fixture *f = *state;
    struct session s = idle_session(f, false, false);

    next_request(f, &s);
    fetch(f);
    fixture_move_leader(f, 0);
    fixture_run(f);
    assert_int_equal(answer(f, 0)->error_code, ERR_FENCED_LEADER_EPOCH);

    replica_manager_remove(f->node.replicas, &f->logs[1].id.topic_id, 1);
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 2);
    assert_int_equal(answer(f, 1)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
}

/* The log does not call its observer if it fails to delete the segments. */
static void an_idle_partition_reports_its_log_start_by_the_next_tick(void **state)
{
    struct fixture *f = *state;
    struct session s = idle_session(f, false, false);

    f->logs[1].start = 40;
    tick(f);
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 1);
    assert_int_equal(answer(f, 0)->log_start_offset, 40);
}

static void another_reader_visits_every_partition(void **state)
{
    struct fixture *f = *state;
    struct session s = idle_session(f, false, false);

    fake_acl_version++;
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 2);
    next_request(f, &s)->isolation_level = 1;
    assert_int_equal(visits_of_fetch(f), 2);
}

static void an_idle_follower_stays_in_the_isr_while_it_fetches(void **state)
{
    struct fixture *f = *state;

    admit_follower_to_a(f);

    struct session s = idle_session(f, true, false);

    test_env_advance_ms(&f->t, 60000);
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 0);
    test_env_advance_ms(&f->t, 20000);
    append(f, 0);
    tick(f);
    assert_int_equal(f->isr_proposals, 0);
    test_env_advance_ms(&f->t, 11000); /* now its last Fetch is more than 30 s old */
    tick(f);
    assert_int_equal(f->isr_proposals, 1);
}

/* A Fetch counts for the idle partitions only until the follower removes them from its session. */
static void a_forgotten_partition_is_not_caught_up_any_more(void **state)
{
    struct fixture *f = *state;

    admit_follower_to_a(f);

    struct session s = idle_session(f, true, false);
    struct fetch_request *in = next_request(f, &s);

    assert_true(
        CODEC_ARRAY(&f->r.arena, in->forgotten_topics_data, 1, fetch_request_forgotten_topic));
    in->forgotten_topics_data.v[0].topic_id = f->logs[0].id.topic_id;
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->forgotten_topics_data.v[0].partitions, 1));
    (void)visits_of_fetch(f);
    test_env_advance_ms(&f->t, 60000);
    next_request(f, &s);
    (void)visits_of_fetch(f);
    append(f, 0);
    append(f, 1);
    tick(f);
    assert_int_equal(f->isr_proposals, 1);
}

static void a_late_fetch_of_another_session_is_corrected(void **state)
{
    struct fixture *f = *state;

    admit_follower_to_a(f);
    f->logs[0].epoch_end = 100;

    struct session s = idle_session(f, true, false);

    follower_request(f, 90);
    (void)visits_of_fetch(f);
    next_request(f, &s);
    assert_int_equal(visits_of_fetch(f), 1);
    test_env_advance_ms(&f->t, 60000);
    tick(f);
    assert_int_equal(f->isr_proposals, 0);
}

/* ---- tiered partitions, on a node without a store ---- */

static bool bucket_responds; /* with 100 bytes, whatever the offset is */

__typeof__(tier_reader_read) __real_tier_reader_read, __wrap_tier_reader_read;

enum err __wrap_tier_reader_read(struct tier_reader *r, const struct tier_view *v,
                                 const struct log_read_options *o, struct tier_wait *w,
                                 struct tier_read *out)
{
    if (!bucket_responds)
        return __real_tier_reader_read(r, v, o, w, out);
    *out = (struct tier_read){.log = {.bytes = 100, .more = true}};
    ioqueue_init(&out->log.data);
    ioqueue_push(&out->log.data, iobuf_new(100), 0, 100);
    return ERR_NONE;
}

/* Topic a is tiered, and the local log of a-0 begins at 60. */
static void make_tiered(struct fixture *f, struct tier_partition state, struct tier_owner owner)
{
    f->config.node_id = 1;
    fake_tiers = (struct tier_table){{.topic_id = {{1}}}, state, owner};
    bucket_responds = false;
    assert_int_equal(log_advance_start(&f->logs[0], 60), ERR_NONE);
}

static const struct fetch_response_partition_data *fetch_tiered(struct fixture *f, int64_t offset)
{
    request(f, 12)->max_wait_ms = 0;
    add(f, "a", 1, 0, offset);
    fetch(f);
    if (f->deadline != NULL)
        fixture_expire(f);
    return answer(f, 0);
}

/* TS10. The offsets from 50 on are neither in the image's manifest nor in the local log. */
static void an_offset_that_cannot_be_read_is_retriable(void **state)
{
    struct fixture *f = *state;

    make_tiered(f, (struct tier_partition){.start_offset = 10, .end_offset = 50, .generation = 1},
                (struct tier_owner){.token = {{7}}, .is_stored = true});
    assert_int_equal(fetch_tiered(f, 9)->error_code, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(fetch_tiered(f, 10)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(fetch_tiered(f, 59)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(fetch_tiered(f, 60)->log_start_offset, 10);
    assert_int_equal(bytes_of(f, 0), 4000);
    fixture_move_leader(f, 0);
    fake_tiers.partition.end_offset = 200;
    assert_int_equal(fetch_tiered(f, 150)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
}

/* R23: the checkpoint says 80, and a consumer would take that for the end of the log. */
static void a_restarted_leader_withholds_the_buckets_records_too(void **state)
{
    struct fixture *f = *state;

    make_tiered(f, (struct tier_partition){.end_offset = 60, .generation = 1},
                (struct tier_owner){.token = {{7}}, .is_stored = true});
    bucket_responds = true;
    replica_manager_remove(f->node.replicas, &f->logs[0].id.topic_id, 0);
    replica_unref(replica_manager_add(f->node.replicas, &f->logs[0], 80));
    fixture_add_follower(f, 0);
    assert_int_equal(fetch_tiered(f, 10)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(bytes_of(f, 0), 0);
    fixture_drop_follower(f, 0);
    assert_int_equal(fetch_tiered(f, 10)->high_watermark, 100);
    assert_int_equal(bytes_of(f, 0), 100);
}

/* TS6 */
static void the_images_start_hides_local_records(void **state)
{
    struct fixture *f = *state;

    make_tiered(f, (struct tier_partition){.start_offset = 70}, (struct tier_owner){0});
    assert_int_equal(fetch_tiered(f, 69)->error_code, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(bytes_of(f, 0), 0);
    assert_int_equal(fetch_tiered(f, 70)->log_start_offset, 70);
}

static void without_a_manifest_the_local_start_counts_unless_it_may_be_stale(void **state)
{
    struct fixture *f = *state;

    make_tiered(f, (struct tier_partition){0}, (struct tier_owner){0});
    assert_int_equal(fetch_tiered(f, 59)->error_code, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(fetch_tiered(f, 60)->log_start_offset, 60);
    fake_tiers.owner.is_stored = true; /* the metadata was recovered */
    assert_int_equal(fetch_tiered(f, 59)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
    fake_tiers.owner.is_stored = false;
    fixture_move_leader(f, 0); /* a follower's image may lag */
    assert_int_equal(fetch_tiered(f, 59)->error_code, ERR_NOT_LEADER_OR_FOLLOWER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        fixture_test(what_is_there_is_answered_at_once),
        fixture_test(a_consumer_always_gets_on),
        fixture_test(limits_hold_per_partition_request_and_node),
        fixture_test(reading_ends_where_the_isolation_says),
        fixture_test(nothing_to_read_waits_for_an_append),
        fixture_test(the_wait_ends_with_max_wait),
        fixture_test(a_large_request_does_not_wait_long),
        fixture_test(min_bytes_adds_up),
        fixture_test(what_is_not_committed_does_not_count),
        fixture_test(min_bytes_is_at_most_max_bytes),
        fixture_test(a_backlog_does_not_wait_for_min_bytes),
        fixture_test(an_error_completes_at_once),
        fixture_test(an_unknown_topic_does_not_end_the_wait_of_others),
        fixture_test(a_diverging_epoch_completes_at_once),
        fixture_test(losing_the_leadership_ends_the_wait),
        fixture_test(deleting_the_topic_ends_the_wait),
        fixture_test(a_wake_up_under_way_at_the_deadline_does_no_harm),
        fixture_test(cold_ranges_are_loaded_first),
        fixture_test(slow_loads_give_up_their_thread),
        fixture_test(nothing_is_loaded_for_a_closed_connection),
        fixture_test(what_cannot_be_loaded_in_time_is_left_for_the_next_request),
        fixture_test(a_follower_loads_on_threads_of_its_own),
        fixture_test(a_cold_partition_does_not_hold_a_followers_fetch),
        fixture_test(an_unknown_topic_ends_the_wait_of_a_follower),
        fixture_test(a_consumer_without_records_waits_for_its_load),
        fixture_test(a_consumer_without_records_loads_an_evicted_range_again),
        fixture_test(each_directory_has_its_own_jobs),
        fixture_test(one_range_is_loaded_ahead),
        fixture_test(a_first_load_after_the_deadline_gets_its_time),
        fixture_test(later_requests_wait_only_for_a_young_load),
        fixture_test(an_unwanted_range_blocks_no_load),
        fixture_test(a_range_that_will_not_stay_is_answered_without),
        fixture_test(a_failing_load_is_that_partitions_error),
        fixture_test(followers_are_told_to_come_again),
        fixture_test(a_followers_fetch_is_its_acknowledgement),
        fixture_test(nobody_acknowledges_for_a_follower),
        fixture_test(a_follower_may_use_its_own_inter_broker_listener),
        fixture_test(a_follower_that_must_cut_acknowledges_nothing),
        fixture_test(the_next_fetch_ends_a_followers_wait),
        fixture_test(a_follower_without_consumers_gets_the_high_watermark_later),
        fixture_test(a_consumer_is_woken_by_the_commit_and_not_by_the_append),
        fixture_test(a_follower_hears_of_the_high_watermark),
        fixture_test(a_follower_waits_on_for_the_high_watermark),
        fixture_test(the_high_watermark_waits_for_records_if_the_follower_allows_it),
        fixture_test(a_stopping_leader_delays_no_high_watermark),
        fixture_test(a_follower_gets_the_high_watermark_soon_after_an_error),
        fixture_test(what_has_not_moved_is_not_read_again),
        fixture_test(a_fetch_superseded_while_it_reads_does_not_wait),
        fixture_test(many_partitions_take_several_turns),
        fixture_test(what_a_follower_has_counts_before_all_is_read),
        fixture_test(a_follower_that_lags_waits_for_its_throttle),
        fixture_test(a_follower_in_sync_is_not_throttled),
        fixture_test(a_consumer_is_sent_to_its_rack),
        fixture_test(partitions_of_a_topic_stand_together),
        fixture_test(a_session_answers_only_news),
        fixture_test(session_errors_are_the_whole_answer),
        fixture_test(old_versions_have_no_sessions),
        fixture_test(a_consumers_fetch_visits_only_what_changed),
        fixture_test(a_followers_fetch_visits_only_what_changed),
        fixture_test(a_waiting_fetch_takes_in_any_number_of_changes),
        fixture_test(idle_partitions_keep_their_turn),
        fixture_test(an_idle_partition_reports_a_new_leader_and_a_deletion),
        fixture_test(an_idle_partition_reports_its_log_start_by_the_next_tick),
        fixture_test(another_reader_visits_every_partition),
        fixture_test(an_idle_follower_stays_in_the_isr_while_it_fetches),
        fixture_test(a_forgotten_partition_is_not_caught_up_any_more),
        fixture_test(a_late_fetch_of_another_session_is_corrected),
        fixture_test(an_offset_that_cannot_be_read_is_retriable),
        fixture_test(a_restarted_leader_withholds_the_buckets_records_too),
        fixture_test(the_images_start_hides_local_records),
        fixture_test(without_a_manifest_the_local_start_counts_unless_it_may_be_stale),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
