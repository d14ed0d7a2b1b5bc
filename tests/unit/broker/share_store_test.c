/* Which calls a store accepts (SH2), when it deletes a state (SH3), and the bytes of its records.
 */
#include "tests/support/c/meta_fixture.h"

#include "broker/share/share_client.h"
#include "broker/share/share_record.h"
#include "broker/share/share_store.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/share_table.h"

#define GROUP       STR_LIT("workers")
#define TOPIC       ((struct uuid){{7}})
#define PARTITIONS  (SHARE_STORE_SWEEP_KEYS + 10)
#define BATCHES_MAX 1000
#define NO_STATE    (-1)

struct fixture {
    struct image *image;
    struct share_store *store;
    struct iobuf *log[BATCHES_MAX];
    int batch_count;
    int64_t end_offset;
    uint64_t state_epoch;
    struct share_decision decision; /* of the last call */
    int64_t start_offset;           /* that the last call has returned */
};

struct arguments {
    enum share_call_kind kind;
    int32_t partition, leader_epoch;
    int64_t sequence, start_offset;
    uint64_t caller_index;
};

static void advance(struct fixture *f)
{
    image_set_applied(f->image, image_index(f->image) + 1);
}

static void begin_state_epoch(struct fixture *f, bool was_reset)
{
    advance(f);
    f->state_epoch = image_index(f->image);
    for (int32_t p = 0; p < PARTITIONS; p++)
        share_table_put(image_edit_shares(f->image), GROUP,
                        &(struct share_image){.place = {TOPIC, p},
                                              .state_epoch = f->state_epoch,
                                              .was_reset = was_reset},
                        PARTITIONS);
}

static void elect(struct fixture *f, int32_t leader_epoch)
{
    advance(f);
    image_put_partition(f->image, &TOPIC, 0,
                        &(struct partition_image){.leader_epoch = leader_epoch});
}

static struct record_batch parse(const struct iobuf *batch)
{
    struct record_batch b;

    assert_int_equal(record_batch_parse(batch->ptr, batch->len, &b), ERR_NONE);
    return b;
}

/* Returns the number of damaged records. */
static int32_t append(struct fixture *f, struct iobuf *batch)
{
    record_batch_patch(iobuf_bytes(batch), f->end_offset, 0);

    struct record_batch b = parse(batch);

    f->log[f->batch_count++] = batch;
    f->end_offset += b.record_count;
    return share_store_learn(f->store, &b);
}

static void fail_over(struct fixture *f)
{
    share_store_free(f->store);
    f->store = share_store_new(1);
    for (int i = 0; i < f->batch_count; i++) {
        struct record_batch b = parse(f->log[i]);

        (void)share_store_learn(f->store, &b);
    }
    share_store_open(f->store, f->image);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->image = image_new();
    image_set_applied(f->image, 100);
    image_put_topic(f->image, &TOPIC, STR_LIT("jobs"), 1);
    for (int32_t p = 0; p < PARTITIONS; p++)
        image_add_partition(f->image, &TOPIC, &(struct partition_image){0});
    begin_state_epoch(f, false);
    fail_over(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < f->batch_count; i++)
        iobuf_unref(f->log[i]);
    share_store_free(f->store);
    image_unref(f->image);
    free(f);
    return 0;
}

static struct bytes key_of(int32_t partition, uint8_t *to)
{
    struct share_state_key key = {GROUP, TOPIC, partition};

    return (struct bytes){to, (int32_t)share_record_encode_key(&key, to)};
}

static enum err call(struct fixture *f, struct arguments a)
{
    struct share_state s = {.start_offset = a.start_offset, .end_offset = a.start_offset};
    struct share_range *ranges;
    uint8_t key[64], value[64];
    struct peer_share_request_peer_share_call c = {
        .kind = (int8_t)a.kind,
        .key = key_of(a.partition, key),
        .state_epoch = (int64_t)f->state_epoch,
        .leader_epoch = a.leader_epoch,
        .sequence = a.sequence,
        .state = {value, (int32_t)share_record_encode_state(&s, value)},
    };
    enum err e = share_store_decide(f->store, f->image, &c, a.caller_index, 0, &f->decision);

    f->start_offset =
        share_record_decode_state(f->decision.state, &s, &ranges) ? s.start_offset : NO_STATE;
    free(ranges);
    assert_int_equal(f->decision.batch != NULL, e == ERR_NONE && a.kind != SHARE_CALL_READ);
    if (f->decision.batch != NULL)
        assert_int_equal(append(f, f->decision.batch), 0);
    return e;
}

#define LOAD(f, ...)  call(f, (struct arguments){.kind = SHARE_CALL_LOAD, __VA_ARGS__})
#define WRITE(f, ...) call(f, (struct arguments){.kind = SHARE_CALL_WRITE, __VA_ARGS__})

static int64_t stored_start(struct fixture *f)
{
    assert_int_equal(call(f, (struct arguments){.kind = SHARE_CALL_READ}), ERR_NONE);
    return f->start_offset;
}

/* Returns the number of tombstones. */
static int64_t sweep(struct fixture *f)
{
    struct iobuf *batch = share_store_sweep(f->store, f->image, 0);
    int64_t before = f->end_offset;

    if (batch != NULL)
        assert_int_equal(append(f, batch), 0);
    return f->end_offset - before;
}

/* A former leader may write until its successor has loaded, and never afterwards. */
static void a_load_fences_the_former_leader(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(LOAD(f, .sequence = 50), ERR_NONE);
    assert_int_equal(f->start_offset, NO_STATE);
    elect(f, 1);
    assert_int_equal(WRITE(f, .sequence = 51, .start_offset = 10), ERR_NONE);
    assert_int_equal(LOAD(f, .leader_epoch = 1, .sequence = 1), ERR_NONE);
    assert_int_equal(f->start_offset, 10);
    assert_int_equal(WRITE(f, .sequence = 52, .start_offset = 20), ERR_FENCED_LEADER_EPOCH);
    fail_over(f);
    assert_int_equal(WRITE(f, .sequence = 52, .start_offset = 20), ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(LOAD(f, .sequence = 53), ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(stored_start(f), 10);
    assert_int_equal(f->decision.required_offset, f->end_offset);
}

static void a_call_may_be_repeated_but_not_overtaken(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(WRITE(f, .sequence = 1, .start_offset = 10), ERR_NONE);
    assert_int_equal(WRITE(f, .sequence = 1, .start_offset = 10), ERR_NONE);
    assert_int_equal(LOAD(f, .sequence = 3), ERR_NONE);
    assert_int_equal(WRITE(f, .sequence = 2, .start_offset = 20), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(LOAD(f, .sequence = 2), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(f->decision.stored_sequence, 3);
    assert_int_equal(stored_start(f), 10);
}

static void without_a_record_the_image_fences(void **state)
{
    struct fixture *f = *state;

    elect(f, 2);
    assert_int_equal(WRITE(f, .leader_epoch = 1), ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(WRITE(f, .leader_epoch = 3), ERR_COORDINATOR_LOAD_IN_PROGRESS);
    assert_int_equal(WRITE(f, .leader_epoch = 2), ERR_NONE);
}

static void a_reset_ends_the_state(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(WRITE(f, .sequence = 9, .start_offset = 10), ERR_NONE);
    f->state_epoch++;
    assert_int_equal(LOAD(f, .caller_index = f->state_epoch), ERR_COORDINATOR_LOAD_IN_PROGRESS);
    begin_state_epoch(f, true);
    assert_int_equal(LOAD(f, .sequence = 1), ERR_NONE);
    assert_int_equal(f->start_offset, NO_STATE);
    assert_int_equal(sweep(f), 0);
    f->state_epoch--;
    assert_int_equal(WRITE(f, .sequence = 10), ERR_FENCED_STATE_EPOCH);
}

/* Otherwise a worker with an older image would put the state of an ended epoch back. */
static void an_older_image_decides_nothing(void **state)
{
    struct fixture *f = *state;
    struct image *older = f->image;

    f->image = image_edit(older);
    begin_state_epoch(f, true);
    assert_int_equal(WRITE(f, .start_offset = 10), ERR_NONE);
    image_unref(f->image);
    f->image = older;
    f->state_epoch--;
    assert_int_equal(WRITE(f, .start_offset = 20), ERR_COORDINATOR_LOAD_IN_PROGRESS);
    assert_int_equal(sweep(f), 0);
}

static void a_deleted_group_gets_tombstones(void **state)
{
    struct fixture *f = *state;

    for (int32_t p = 0; p < PARTITIONS; p++)
        assert_int_equal(WRITE(f, .partition = p), ERR_NONE);
    advance(f);
    assert_int_equal(sweep(f), 0);
    share_table_remove_group(image_edit_shares(f->image), GROUP);
    advance(f);
    iobuf_unref(share_store_sweep(f->store, f->image, 0)); /* its append fails */
    assert_int_equal(sweep(f), SHARE_STORE_SWEEP_KEYS);
    assert_int_equal(sweep(f), PARTITIONS - SHARE_STORE_SWEEP_KEYS);
    assert_int_equal(WRITE(f, .sequence = 1), ERR_FENCED_STATE_EPOCH);
    fail_over(f);
    assert_int_equal(share_store_key_count(f->store), 0);
}

/* After a restore, the state is still used, although the metadata has lost its epochs. */
static void lost_epochs_fence_nothing(void **state)
{
    struct fixture *f = *state;

    elect(f, 5);
    assert_int_equal(WRITE(f, .leader_epoch = 5, .start_offset = 10), ERR_NONE);
    elect(f, 1);
    assert_int_equal(LOAD(f, .leader_epoch = 1, .sequence = 9), ERR_NONE);
    share_table_remove_group(image_edit_shares(f->image), GROUP);
    share_table_add_lost(image_edit_shares(f->image), (struct share_lost_epochs){50, 1000});
    image_set_applied(f->image, 1000);
    assert_int_equal(sweep(f), 0);
    begin_state_epoch(f, false);
    assert_int_equal(LOAD(f, .leader_epoch = 1), ERR_NONE);
    assert_int_equal(f->start_offset, 10);
}

static void a_damaged_record_counts_as_absent(void **state)
{
    struct fixture *f = *state;
    struct bytes nonsense = {(const uint8_t *)"nonsense", 8};
    struct record_batch_builder b;
    struct iobuf *batch;
    uint8_t key[64];

    assert_int_equal(WRITE(f, .start_offset = 10), ERR_NONE);
    record_batch_builder_init(&b, 0);
    record_batch_builder_add(&b, 0, BYTES_NULL, nonsense, NULL, 0);
    record_batch_builder_add(&b, 0, key_of(0, key), nonsense, NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);
    assert_int_equal(append(f, batch), 2);
    fail_over(f);
    assert_int_equal(stored_start(f), NO_STATE);
    assert_int_equal(sweep(f), 1);
}

static void malformed_calls_are_refused(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(WRITE(f, .partition = -1), ERR_INVALID_REQUEST);
    assert_int_equal(WRITE(f, .leader_epoch = -1), ERR_INVALID_REQUEST);
    assert_int_equal(WRITE(f, .sequence = INT64_MAX), ERR_INVALID_REQUEST);
    assert_int_equal(WRITE(f, .start_offset = -1), ERR_INVALID_REQUEST);
    assert_int_equal(call(f, (struct arguments){.kind = SHARE_CALL_PROGRESS}), ERR_INVALID_REQUEST);
}

/* These bytes are stored, so they must never change. */
static void the_format_is_fixed(UNUSED void **state)
{
    const struct share_range ranges[] = {{10, 14, 1, SHARE_RANGE_AVAILABLE},
                                         {35, 35, 5, SHARE_RANGE_REJECTED}};
    const struct share_state s = {10, 100, 2, 2, ranges, 1, {{1, 8}}};
    const uint8_t value[] = {0, 9, 1, 7, 10, 90, 3, 1, 1, 8, 2, 0, 4, 4, 20, 0, 21};
    uint8_t bytes[128];
    size_t head = share_record_encode_version(&(struct share_version){9, 1, 7}, bytes);
    int32_t size = (int32_t)share_record_encode_state(&s, bytes + head);

    assert_int_equal(head + (size_t)size, sizeof value);
    assert_memory_equal(bytes, value, sizeof value);
    for (int32_t length = 0; length <= size + 1; length++)
        assert_int_equal(share_record_is_state((struct bytes){bytes + head, length}),
                         length == size);
    assert_int_equal(key_of(3, bytes).len, 29);
    assert_memory_equal(bytes, "\x6d\x60\7\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\3workers", 29);
    assert_int_equal(share_state_lag(&s, 12, 110), 3 + 1 + 10);
}

static void the_largest_state_fits_into_the_smallest_segment(UNUSED void **state)
{
    const int64_t step = INT64_MAX / SHARE_STATE_RANGES_MAX;
    struct share_range *ranges = xcalloc(SHARE_STATE_RANGES_MAX, sizeof *ranges);
    struct share_state s = {
        .end_offset = INT64_MAX, .range_count = SHARE_STATE_RANGES_MAX, .ranges = ranges};
    uint8_t *bytes = xmalloc(share_record_state_size_max(&s));

    for (int32_t i = 0; i < s.range_count; i++)
        ranges[i] =
            (struct share_range){i * step, i * step + step / 2, INT16_MAX, SHARE_RANGE_EXHAUSTED};

    size_t size = share_record_encode_state(&s, bytes);

    assert_true(share_record_is_state((struct bytes){bytes, (int32_t)size}));
    assert_in_range(size, 1, 900 << 10);
    free(bytes);
    free(ranges);
}

#define STORE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORE_TEST(a_load_fences_the_former_leader),
        STORE_TEST(a_call_may_be_repeated_but_not_overtaken),
        STORE_TEST(without_a_record_the_image_fences),
        STORE_TEST(a_reset_ends_the_state),
        STORE_TEST(an_older_image_decides_nothing),
        STORE_TEST(a_deleted_group_gets_tombstones),
        STORE_TEST(lost_epochs_fence_nothing),
        STORE_TEST(a_damaged_record_counts_as_absent),
        STORE_TEST(malformed_calls_are_refused),
        cmocka_unit_test(the_format_is_fixed),
        cmocka_unit_test(the_largest_state_fits_into_the_smallest_segment),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
