/* What replicas tell each other about compaction, and what the leader makes of it (R14, F11 to
 * F13). Node 1 has a compacted log of 100 records, which it has cleaned up to offset 80. */
#include "replication/replica_manager.h"
#include "tests/support/c/test_env.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/wire/fetch_tags.h"
#include "tests/support/c/fake_log.h"

#define EPOCH        5
#define RETENTION_MS 1000
#define PATIENCE_MS  (RETENTION_MS + 300000)

struct fixture {
    struct test_env t;
    struct log log;
    struct replica_manager *m;
    struct replica *r;
    struct partition_state state;
    int isr_proposals, reviews;
    struct removal_view view; /* of the last tick */
};

static void on_alter_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    (void)id;
    (void)e;
    ((struct fixture *)ctx)->isr_proposals++;
}

static void on_removal(void *ctx, const struct log_identity *id, const struct removal_view *v)
{
    struct fixture *f = ctx;

    (void)id;
    f->reviews++;
    f->view = *v;
}

/* Node 1 leads. Node 2 is in the ISR, and node 3 is not. Node n has the broker epoch 1000 + n. */
static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    test_env_init(&f->t);
    f->log = (struct log){
        .id = {.topic = "t", .topic_id = {{7}}},
        .refs = 1,
        .end = 100,
        .epoch_end = 100,
        .latest_epoch = EPOCH,
        .unstable = INT64_MAX,
        .cleaning = {.cleaned_offset = 80, .touched_offset = 90, .held_offset = 10},
    };
    f->m = replica_manager_new(&(struct replica_manager_options){
        .env = &f->t.env, .node_id = 1, .on_alter_isr = on_alter_isr, .ctx = f});
    replica_manager_observe_removal(f->m, on_removal, f);
    f->r = replica_manager_add(f->m, &f->log, 100);
    replica_configure(
        f->r, &(struct log_config){.cleanup_compact = true, .delete_retention_ms = RETENTION_MS});
    f->state = (struct partition_state){
        .leader = 1,
        .leader_epoch = EPOCH,
        .replicas = {1, 2, 3},
        .live_broker_epochs = {1001, 1002, 1003},
        .replica_count = 3,
        .isr = {1, 2},
        .isr_broker_epochs = {1001, 1002},
        .isr_count = 2,
        .effective_min_isr = 1,
    };
    replica_set_state(f->r, &f->state);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    replica_unref(f->r);
    replica_manager_free(f->m);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

static enum err fetch(struct fixture *f, int32_t node, int64_t offset, struct follower_cleaning c)
{
    struct replica_read_result out = {.diverging_epoch = -1};

    return replica_on_fetch(f->r,
                            &(struct replica_fetch){.replica = node,
                                                    .broker_epoch = 1000 + node,
                                                    .leader_epoch = f->state.leader_epoch,
                                                    .fetch_offset = offset,
                                                    .cleaning = c},
                            EPOCH, &out);
}

static void report(struct fixture *f, int32_t node, int64_t cleaned_offset)
{
    assert_int_equal(
        fetch(f, node, 99, (struct follower_cleaning){.cleaned_offset = cleaned_offset}), ERR_NONE);
}

static const struct removal_view *tick(struct fixture *f)
{
    f->reviews = 0;
    assert_true(replica_manager_tick(f->m, UINT64_MAX / 2));
    return f->reviews > 0 ? &f->view : NULL;
}

/* ---- the leader ---- */

static void the_lowest_cleaned_offset_of_all_replicas_is_proposed(void **state)
{
    struct fixture *f = *state;

    report(f, 2, 95);
    assert_int_equal(tick(f)->possible, 0);
    report(f, 3, 40);
    assert_int_equal(tick(f)->possible, 40);
    assert_memory_equal(f->view.broker_epochs, f->state.live_broker_epochs, 3 * sizeof(int64_t));
    report(f, 3, 95);
    assert_int_equal(tick(f)->possible, 80);
    f->state.removal_offset = 80;
    replica_set_state(f->r, &f->state);
    assert_null(tick(f));
}

/* The follower may have lost its log in the restart (M71). */
static void a_report_from_an_earlier_broker_epoch_counts_as_zero(void **state)
{
    struct fixture *f = *state;

    report(f, 2, 80);
    report(f, 3, 80);
    f->state.live_broker_epochs[2] = 2003;
    replica_set_state(f->r, &f->state);
    assert_int_equal(tick(f)->possible, 0);
}

static void a_report_from_an_earlier_leader_epoch_counts_as_zero(void **state)
{
    struct fixture *f = *state;

    report(f, 2, 80);
    report(f, 3, 80);
    f->state.leader_epoch++;
    f->state.partition_epoch++;
    replica_set_state(f->r, &f->state);
    assert_int_equal(tick(f)->possible, 0);
}

static void a_follower_is_named_when_it_is_down_or_overdue(void **state)
{
    struct fixture *f = *state;

    report(f, 2, 80);
    report(f, 3, 40);
    assert_int_equal(tick(f)->holder_count, 0);
    test_env_advance_ms(&f->t, PATIENCE_MS + 1);
    assert_int_equal(tick(f)->holder_count, 1);
    assert_int_equal(f->view.holders[0], 3);

    f->state.live_broker_epochs[2] = -1;
    replica_set_state(f->r, &f->state);
    assert_int_equal(tick(f)->holder_count, 1);
    f->log.cleaning.held_offset = -1; /* no tombstone waits */
    assert_int_equal(tick(f)->holder_count, 0);

    f->log.cleaning.held_offset = 10;
    f->state.live_broker_epochs[2] = 2003; /* back, with the full time to clean */
    replica_set_state(f->r, &f->state);
    assert_int_equal(tick(f)->holder_count, 0);
}

/* It is told to copy the log again, and its fetch does not bring it into the ISR (F12). */
static void an_unconfirmed_log_below_a_touched_offset_is_out_of_range(void **state)
{
    struct fixture *f = *state;
    struct follower_cleaning c = {.is_unconfirmed = true, .touched_offset = 101};
    struct replica_read_result out;

    assert_int_equal(fetch(f, 3, 100, c), ERR_OFFSET_OUT_OF_RANGE);
    c.touched_offset = 0;
    assert_int_equal(fetch(f, 3, 89, c), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(replica_read(f->r,
                                  &(struct replica_read){.log.offset = 89,
                                                         .leader_epoch = EPOCH,
                                                         .last_fetched_epoch = EPOCH,
                                                         .replica_id = 3,
                                                         .cleaning = c},
                                  &out),
                     ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(f->isr_proposals, 0);
    c.touched_offset = 100;
    assert_int_equal(fetch(f, 3, 100, c), ERR_NONE);
    assert_int_equal(f->isr_proposals, 1);
}

/* ---- the follower ---- */

static void take_one(struct fixture *f)
{
    struct record_batch_builder b;
    struct iobuf *batch;
    size_t taken;
    size_t room;

    record_batch_builder_init(&b, f->log.end);
    record_batch_builder_add(&b, 1, BYTES_NULL, BYTES_NULL, NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    assert_int_equal(
        replica_take(f->r,
                     &(struct replica_take){
                         .leader_epoch = f->state.leader_epoch,
                         .expected_end = f->log.end,
                         .records = batch->ptr,
                         .records_size = batch->len,
                         .leader_cleaning = {.cleaned_offset = 500, .touched_offset = 600}},
                     &taken, &room),
        ERR_NONE);
    iobuf_unref(batch);
    record_batch_builder_deinit(&b);
}

static void a_follower_takes_over_the_offsets_of_its_leader(void **state)
{
    struct fixture *f = *state;
    struct fetch_log_view view;

    f->state.leader = 2;
    f->state.leader_epoch++;
    f->state.partition_epoch++;
    f->state.removal_offset = 400;
    replica_set_state(f->r, &f->state);
    take_one(f);
    assert_int_equal(f->log.cleaning.touched_offset, 600);
    assert_int_equal(f->log.cleaning_target, 500);
    assert_int_equal(f->log.began_under, 0);
    f->log.start = f->log.end; /* only an empty log begins under the removal offset */
    take_one(f);
    assert_true(replica_fetch_view(f->r, &view));
    assert_int_equal(view.began_under_offset, 400);
    assert_int_equal(view.confirmed_epoch, f->state.leader_epoch);
    assert_null(tick(f));
}

/* ---- the tags ---- */

static void the_tags_carry_the_offsets_and_are_left_out_when_zero(void **state)
{
    const struct follower_cleaning sent = {1, 2, 3, true};
    struct fetch_request_fetch_partition request = {0};
    struct fetch_response_partition_data response = {0};
    struct arena a;

    (void)state;
    arena_init(&a, 1 << 16);
    assert_true(fetch_tags_set_follower_cleaning(&a, &request, &(struct follower_cleaning){0}));
    assert_true(fetch_tags_set_leader_cleaning(&a, &response, &(struct leader_cleaning){0}));
    assert_null(request.unknown_tags);
    assert_null(response.unknown_tags);
    assert_true(fetch_tags_set_follower_cleaning(&a, &request, &sent));
    assert_true(fetch_tags_set_leader_cleaning(&a, &response, &(struct leader_cleaning){-4, 5}));

    struct follower_cleaning received = fetch_tags_follower_cleaning(&request);

    assert_true(follower_cleaning_eq(&received, &sent));
    assert_int_equal(fetch_tags_leader_cleaning(&response).cleaned_offset, 0);
    assert_int_equal(fetch_tags_leader_cleaning(&response).touched_offset, 5);
    arena_deinit(&a);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_lowest_cleaned_offset_of_all_replicas_is_proposed),
        TEST(a_report_from_an_earlier_broker_epoch_counts_as_zero),
        TEST(a_report_from_an_earlier_leader_epoch_counts_as_zero),
        TEST(a_follower_is_named_when_it_is_down_or_overdue),
        TEST(an_unconfirmed_log_below_a_touched_offset_is_out_of_range),
        TEST(a_follower_takes_over_the_offsets_of_its_leader),
        cmocka_unit_test(the_tags_carry_the_offsets_and_are_left_out_when_zero),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
