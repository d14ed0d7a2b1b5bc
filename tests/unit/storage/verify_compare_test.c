/* What `verify --compare` finds between the copies that several nodes have of one partition. */
#include "storage/format/cleaned_state.h"
#include "storage/tools/last_values.h"
#include "tests/support/c/folder_fixture.h"

#define COPIES 3

struct copies {
    struct folder_fixture of[COPIES]; /* written alike */
};

static int setup(void **state)
{
    struct copies *c = xcalloc(1, sizeof *c);

    for (int i = 0; i < COPIES; i++)
        fixture_init(&c->of[i]);
    *state = c;
    return 0;
}

static int teardown(void **state)
{
    struct copies *c = *state;

    for (int i = 0; i < COPIES; i++)
        fixture_deinit(&c->of[i]);
    free(c);
    return 0;
}

static void compare(struct copies *c, struct verify_report *r)
{
    static const char *const names[COPIES] = {"a", "b", "c"};
    struct compared_replica replicas[COPIES];
    char paths[COPIES][512];

    *r = (struct verify_report){.v = NULL};
    for (int i = 0; i < COPIES; i++) {
        struct verify_report ignored = {.v = NULL};
        struct log_dir_facts d;

        log_dir_facts_read(&d, &c->of[i].t.env, c->of[i].t.dir, &ignored);
        replicas[i] = (struct compared_replica){.directory = names[i]};
        replicas[i].path = fixture_path(&c->of[i], paths[i], "orders-0");
        log_dir_facts_of(&d, "orders", 0, &replicas[i].facts);
        log_dir_facts_deinit(&d);
        verify_report_deinit(&ignored);
    }
    verify_compare(&c->of[0].t.env, "orders-0", replicas, COPIES, r);
}

/* One finding of that weight and text, and so many batches that are the same. */
static void expect(struct copies *c, enum finding_weight weight, const char *text, uint64_t same)
{
    struct verify_report r;

    compare(c, &r);
    assert_int_equal(r.count, 1);
    if (strstr(r.v[0].text, text) == NULL)
        fail_msg("found \"%s\", expected \"%s\"", r.v[0].text, text);
    assert_int_equal(r.v[0].weight, weight);
    assert_int_equal(r.v[0].kind, FINDING_REPLICAS);
    assert_int_equal(r.batches, same);
    verify_report_deinit(&r);
}

static void copies_that_are_alike_have_no_finding(void **state)
{
    struct verify_report r;

    compare(*state, &r);
    assert_int_equal(r.count, 0);
    assert_int_equal(r.batches, 41);
    assert_int_equal(r.partitions, 1);
    assert_int_equal(r.compacted, 0);
    verify_report_deinit(&r);
}

/* The copy whose bytes are not what its own CRC says is the damaged one. */
static void a_flipped_byte_is_found_with_all_checksums(void **state)
{
    struct copies *c = *state;
    struct verify_report r;
    uint32_t sums[COPIES];
    char where[8];

    fixture_flip(&c->of[1], FIXTURE_LOG_0, c->of[1].positions[4] + 70, 0x10);
    expect(c, FINDING_DAMAGE, "orders-0 offset 12: CRC ", 40);
    compare(c, &r);
    assert_int_equal(sscanf(strstr(r.v[0].text, "CRC"),
                            "CRC %u in a, CRC %u (damaged) in b, CRC %u in %7s", &sums[0], &sums[1],
                            &sums[2], where),
                     4);
    assert_int_equal(sums[0], sums[2]);
    assert_int_not_equal(sums[0], sums[1]);
    assert_non_null(strstr(r.v[0].text, "1 batches up to offset 14 differ"));
    verify_report_deinit(&r);
}

/* Both lie outside the CRC. */
static void epochs_and_offsets_are_compared_too(void **state)
{
    struct copies *c = *state;

    fixture_flip(&c->of[0], FIXTURE_LOG_60, c->of[0].positions[39] + 15, 0x04);
    expect(c, FINDING_DAMAGE, "leader epoch 6 in a, leader epoch 2 in b", 40);
    fixture_flip(&c->of[0], FIXTURE_LOG_60, c->of[0].positions[39] + 15, 0x04);
    fixture_flip(&c->of[2], FIXTURE_LOG_0, c->of[2].positions[5] + 7, 0x40);
    expect(c, FINDING_DAMAGE, "offset 15: base offset 15 in a, base offset 15 in b, base offset 79",
           40);
}

/* A length that leads astray hides the rest of its segment; the next one is compared again. */
static void what_cannot_be_followed_is_missing_there(void **state)
{
    struct copies *c = *state;

    fixture_flip(&c->of[2], FIXTURE_LOG_0, c->of[2].positions[2] + 8, 0x7f);
    expect(c, FINDING_DAMAGE, "18 batches up to offset 59 differ", 23);
    expect(c, FINDING_DAMAGE, "offset 6: CRC", 23);
    expect(c, FINDING_DAMAGE, "no batch in c", 23);
}

/* Above the lowest high watermark replicas may part, until the follower is back. */
static void what_is_not_committed_may_differ(void **state)
{
    struct copies *c = *state;

    fixture_flip(&c->of[1], FIXTURE_LOG_60, c->of[1].positions[30] + 70, 0x10);
    fixture_put_text(&c->of[2], "replication-offset-checkpoint", "0\n1\norders 0 60\n");
    expect(c, FINDING_CRASH, "(not known to be committed)", 40);
}

/* A replica that ends below what all know to be committed has lost records, also where only a hole
 * keeps the walk from what is behind. */
static void committed_records_are_missed_at_the_end(void **state)
{
    struct copies *c = *state;

    fixture_flip(&c->of[2], FIXTURE_LOG_60, c->of[2].positions[39] + 8, 0x7f);
    expect(c, FINDING_DAMAGE, "2 batches up to offset 119 differ", 39);
    fixture_cut(&c->of[1], FIXTURE_LOG_60, c->of[1].positions[30]);
    fixture_cut(&c->of[2], FIXTURE_LOG_60, c->of[2].positions[30]);
    expect(c, FINDING_DAMAGE, "no batch in b, no batch in c; 11 batches up to offset 119 differ",
           30);
}

/* From the later start to the earlier end. */
static void only_what_all_have_is_compared(void **state)
{
    struct copies *c = *state;
    struct verify_report r;
    struct errmsg why;
    char path[512];

    fixture_put_text(&c->of[0], "log-start-offset-checkpoint", "0\n1\norders 0 31\n");
    fixture_cut(&c->of[1], FIXTURE_LOG_60, c->of[1].positions[30]);
    fixture_put_text(&c->of[1], "replication-offset-checkpoint", "0\n1\norders 0 90\n");
    fixture_flip(&c->of[2], FIXTURE_LOG_0, c->of[2].positions[10] + 70, 1); /* 30 to 32 */
    compare(c, &r);
    assert_int_equal(r.count, 0);
    assert_int_equal(r.batches, 19);
    verify_report_deinit(&r);

    assert_int_equal(
        disk_unlink(&c->of[0].t.env, fixture_path(&c->of[0], path, FIXTURE_LOG_0), &why), ERR_NONE);
    compare(c, &r);
    assert_int_equal(r.count, 0);
    assert_int_equal(r.batches, 10);
    verify_report_deinit(&r);
}

/* The cleaner takes records out as it comes by. */
static void compacted_parts_are_left_out(void **state)
{
    struct copies *c = *state;
    struct verify_report r;

    fixture_put_text(&c->of[1], "cleaner-offset-checkpoint", "0\n1\norders 0 60\n");
    fixture_flip(&c->of[1], FIXTURE_LOG_0, c->of[1].positions[4] + 70, 0x10);
    compare(c, &r);
    assert_int_equal(r.count, 0);
    assert_int_equal(r.batches, 21);
    verify_report_deinit(&r);
}

/* Replaces the first segment. Each record is three characters of `records`: its offset as a digit,
 * its key, and its value, where '-' is a tombstone. A capital key is written by a transaction. */
static void put_keyed(struct folder_fixture *f, const char *records)
{
    struct cleaned_state cleaned = CLEANED_STATE_NONE;
    struct errmsg why;
    uint8_t log[1024];
    char path[512];
    size_t size = 0;

    for (const char *p = records; *p != '\0'; p += 3) {
        struct record_batch_builder b;
        struct iobuf *bytes;

        record_batch_builder_init(&b, p[0] - '0');
        if (p[1] < 'a') {
            b.producer_id = 9;
            b.producer_epoch = 0;
            b.base_sequence = 0;
            b.attributes = RECORD_BATCH_TRANSACTIONAL;
        }
        record_batch_builder_add(
            &b, FIXTURE_TIME, (struct bytes){(const uint8_t *)p + 1, 1},
            p[2] == '-' ? BYTES_NULL : (struct bytes){(const uint8_t *)p + 2, 1}, NULL, 0);
        assert_int_equal(record_batch_builder_finish(&b, &bytes), ERR_NONE);
        memcpy(log + size, bytes->ptr, bytes->len);
        size += bytes->len;
        iobuf_unref(bytes);
        record_batch_builder_deinit(&b);
    }
    fixture_put(f, FIXTURE_LOG_0, log, size);
    cleaned.touched_offset = FIXTURE_ROLL;
    assert_int_equal(
        cleaned_state_write(&f->t.env, fixture_path(f, path, "orders-0"), &cleaned, &why),
        ERR_NONE);
}

static void expect_nothing(struct copies *c, uint64_t same)
{
    struct verify_report r;

    compare(c, &r);
    assert_int_equal(r.count, 0);
    assert_int_equal(r.batches, same);
    assert_int_equal(r.compacted, 1);
    verify_report_deinit(&r);
}

static void below_the_touched_offset_last_values_are_compared(void **state)
{
    struct copies *c = *state;

    put_keyed(&c->of[0], "0a11b12a23b-");
    put_keyed(&c->of[1], "2a23b-");
    put_keyed(&c->of[2], "2a2");
    expect_nothing(c, 21);
    put_keyed(&c->of[2], "1b12a2");
    expect(c, FINDING_DAMAGE, "the first has no value in b, and the value of offset 1 in c", 21);
    put_keyed(&c->of[2], "0a1");
    expect(c, FINDING_DAMAGE, "the value of offset 2 in b, and the value of offset 0 in c", 21);
    put_keyed(&c->of[2], "2a3");
    expect(c, FINDING_DAMAGE, "1 keys differ below offset 60", 21);
}

/* One cleaner has removed the aborted record, and another has not. */
static void an_aborted_record_is_no_last_value(void **state)
{
    struct copies *c = *state;
    struct txn_index aborted = {.v = NULL};
    size_t size;

    put_keyed(&c->of[0], "0a1");
    put_keyed(&c->of[1], "0a1");
    put_keyed(&c->of[2], "0a11B1");
    expect(c, FINDING_DAMAGE, "no value in b, and the value of offset 1 in c", 21);
    txn_index_append(&aborted, &(struct completed_transaction){9, 1, 2, 3, true});

    uint8_t *bytes = txn_index_encode(&aborted, 0, &size);

    fixture_put(&c->of[2], "orders-0/00000000000000000000.txnindex", bytes, size);
    expect_nothing(c, 21);
    free(bytes);
    txn_index_deinit(&aborted);
}

static void a_log_with_an_unfinished_swap_is_not_compared(void **state)
{
    struct copies *c = *state;

    fixture_put_text(&c->of[1], FIXTURE_LOG_0 ".swap", "");
    expect(c, FINDING_NOTE, "a crash interrupted the cleaner in b", 0);
}

static void add_keys(struct last_values *v, int side, const char *value)
{
    struct record_batch_builder builder;
    struct record_batch b;
    struct iobuf *bytes;

    record_batch_builder_init(&builder, 0);
    for (uint32_t key = 0; key < 1000; key++)
        record_batch_builder_add(&builder, 0, (struct bytes){(const uint8_t *)&key, sizeof key},
                                 (struct bytes){(const uint8_t *)value, 1}, NULL, 0);
    assert_int_equal(record_batch_builder_finish(&builder, &bytes), ERR_NONE);
    assert_int_equal(record_batch_parse(bytes->ptr, bytes->len, &b), ERR_NONE);
    assert_true(last_values_add(v, side, &b, 0, INT64_MAX));
    iobuf_unref(bytes);
    record_batch_builder_deinit(&builder);
}

static void of_too_many_keys_the_same_share_is_compared(void **state)
{
    struct last_values *v = last_values_new(100);

    (void)state;
    add_keys(v, 0, "x");
    add_keys(v, 1, "x");
    assert_int_equal(last_values_compare(v).share, 16);
    assert_int_equal(last_values_compare(v).differing, 0);
    add_keys(v, 1, "y");
    assert_in_range(last_values_compare(v).differing, 40, 100);
    last_values_free(v);
}

static void a_topic_made_anew_is_another_one(void **state)
{
    struct copies *c = *state;

    fixture_put_text(&c->of[1], "orders-0/partition.metadata",
                     "version: 0\ntopic_id: " FIXTURE_DIR_ID);
    expect(c, FINDING_NOTE, "is not compared: topic id " FIXTURE_TOPIC " in a", 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(copies_that_are_alike_have_no_finding, setup, teardown),
        cmocka_unit_test_setup_teardown(a_flipped_byte_is_found_with_all_checksums, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(epochs_and_offsets_are_compared_too, setup, teardown),
        cmocka_unit_test_setup_teardown(what_cannot_be_followed_is_missing_there, setup, teardown),
        cmocka_unit_test_setup_teardown(what_is_not_committed_may_differ, setup, teardown),
        cmocka_unit_test_setup_teardown(committed_records_are_missed_at_the_end, setup, teardown),
        cmocka_unit_test_setup_teardown(only_what_all_have_is_compared, setup, teardown),
        cmocka_unit_test_setup_teardown(compacted_parts_are_left_out, setup, teardown),
        cmocka_unit_test_setup_teardown(below_the_touched_offset_last_values_are_compared, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_aborted_record_is_no_last_value, setup, teardown),
        cmocka_unit_test_setup_teardown(a_log_with_an_unfinished_swap_is_not_compared, setup,
                                        teardown),
        cmocka_unit_test(of_too_many_keys_the_same_share_is_compared),
        cmocka_unit_test_setup_teardown(a_topic_made_anew_is_another_one, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
