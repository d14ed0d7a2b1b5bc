/* Which records the offset export writes for a change of the image. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "broker/cluster/offset_diff.h"
#include "raft-meta/image/image_edit.h"
#include "protocol/base/export_topic_id.h"

#define BATCHES_MAX 16
#define CLUSTER_MS  5000
#define UNIX_MS     1000000

struct fixture {
    struct meta *meta;
    struct offset_diff *diff;
    struct iobuf *topic[BATCHES_MAX]; /* all that was exported */
    int batch_count;
    int64_t unix_ms;
    char text[256]; /* the first records of the last pass */
    int records;
};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->meta = meta_new(1);
    f->diff = offset_diff_new(1);
    f->unix_ms = UNIX_MS;
    assert_int_equal(meta_do(f->meta, create_topic("t", 2, 1)), ERR_NONE);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < f->batch_count; i++)
        iobuf_unref(f->topic[i]);
    offset_diff_free(f->diff);
    meta_free(f->meta);
    free(f);
    return 0;
}

/* Replaces the image, as the state machine would. */
static struct group_table *edit(struct fixture *f)
{
    struct image *next = image_edit(f->meta->image);

    image_unref(f->meta->image);
    f->meta->image = next;
    return image_edit_groups(next);
}

static struct topic_partition place(const struct fixture *f, int32_t partition)
{
    return (struct topic_partition){.topic = image_topic(f->meta->image, STR_LIT("t"))->id,
                                    .partition = partition};
}

static void commit(struct fixture *f, const char *group, int32_t partition, int64_t offset,
                   int64_t commit_ms)
{
    struct topic_partition p = place(f, partition);
    struct group_table *t = edit(f);

    group_table_put_offset(
        t, group_table_make(t, str_from(group)), &p,
        &(struct committed_offset){
            .offset = offset, .leader_epoch = 7, .commit_ms = commit_ms, .metadata = STR_LIT("m")});
}

static struct str take_string(struct byte_reader *r)
{
    int16_t size = take_int16(r);

    return (struct str){(const char *)take_span(r, (size_t)size), size};
}

/* As GROUP/TOPIC-PARTITION=OFFSET@AGE, or with "=gone" for a tombstone. */
static void describe(struct fixture *f, const struct record *r)
{
    struct byte_reader key = reader_of(r->key), value = reader_of(r->value);
    size_t used = strlen(f->text);
    char what[64] = "gone";

    assert_int_equal(take_int16(&key), 1);

    struct str group = take_string(&key);
    struct str topic = take_string(&key);
    int32_t partition = take_int32(&key);

    if (r->value.len >= 0) {
        assert_int_equal(take_int16(&value), 3);

        long long offset = take_int64(&value);

        assert_int_equal(take_int32(&value), 7);
        assert_true(str_eq_lit(take_string(&value), "m"));
        (void)snprintf(what, sizeof what, "%lld@%lld", offset,
                       (long long)(f->unix_ms - take_int64(&value)));
    }
    assert_false(key.failed || value.failed);
    assert_int_equal(bytes_left(&key) + bytes_left(&value), 0);
    (void)snprintf(f->text + used, sizeof f->text - used, "%.*s/%.*s-%d=%s ", STR_ARG(group),
                   STR_ARG(topic), partition, what);
    f->records++;
}

static struct record_batch parsed(const struct iobuf *bytes)
{
    struct record_batch b;

    assert_int_equal(record_batch_parse(bytes->ptr, bytes->len, &b), ERR_NONE);
    return b;
}

static const char *pass(struct fixture *f)
{
    f->text[0] = '\0';
    f->records = 0;
    offset_diff_begin(f->diff, f->meta->image, CLUSTER_MS, f->unix_ms);
    for (struct iobuf *bytes; (bytes = offset_diff_next(f->diff)) != NULL;) {
        struct record_batch b = parsed(bytes);
        struct record_iterator it;
        struct record r;

        assert_true(f->batch_count < BATCHES_MAX);
        f->topic[f->batch_count++] = bytes;
        assert_int_equal(record_iterator_init(&it, &b, RECORDS_WHOLE, NULL, SIZE_MAX), ERR_NONE);
        while (record_iterator_next(&it, &r) == ERR_NONE)
            describe(f, &r);
        record_iterator_deinit(&it);
    }
    return f->text;
}

/* The successor has another seed, and its wall clock is ahead. */
static void change_leader(struct fixture *f)
{
    offset_diff_free(f->diff);
    f->diff = offset_diff_new(2);
    f->unix_ms += 12345;
    for (int i = 0; i < f->batch_count; i++) {
        struct record_batch b = parsed(f->topic[i]);

        assert_int_equal(offset_diff_learn(f->diff, &b), ERR_NONE);
    }
}

static void only_changes_are_written(void **state)
{
    struct fixture *f = *state;

    commit(f, "a", 0, 10, 4000);
    commit(f, "a", 1, 20, 4000);
    commit(f, "b", 0, 30, 4900);
    assert_string_equal(pass(f), "a/t-0=10@1000 a/t-1=20@1000 b/t-0=30@100 ");
    assert_string_equal(pass(f), "");
    commit(f, "a", 1, 21, 4500);
    commit(f, "a", 1, 22, 4600);
    assert_string_equal(pass(f), "a/t-1=22@400 ");
}

/* Burrow tells a stalled consumer from a stopped one by these. */
static void repeated_commit_is_written(void **state)
{
    struct fixture *f = *state;

    commit(f, "a", 0, 10, 4000);
    (void)pass(f);
    commit(f, "a", 0, 10, 4001);
    assert_string_equal(pass(f), "a/t-0=10@999 ");
    commit(f, "a", 0, 10, 4002);
    change_leader(f);
    assert_string_equal(pass(f), "a/t-0=10@998 ");
}

static void removals_become_tombstones(void **state)
{
    struct fixture *f = *state;
    struct topic_partition first = place(f, 0);

    commit(f, "a", 0, 10, 4000);
    commit(f, "a", 1, 20, 4000);
    commit(f, "b", 0, 30, 4000);
    (void)pass(f);
    group_table_remove_offset(edit(f), STR_LIT("a"), &first);
    group_table_remove(edit(f), STR_LIT("b"));
    assert_string_equal(pass(f), "a/t-0=gone b/t-0=gone ");
    assert_int_equal(meta_do(f->meta, delete_topic("t")), ERR_NONE);
    assert_string_equal(pass(f), "a/t-1=gone ");
}

/* The old and the new offset have the same key, so a tombstone would delete the new one. */
static void recreated_topic_keeps_its_new_commit(void **state)
{
    struct fixture *f = *state;

    commit(f, "a", 0, 10, 4000);
    commit(f, "a", 1, 20, 4000);
    (void)pass(f);
    assert_int_equal(meta_do(f->meta, delete_topic("t")), ERR_NONE);
    assert_int_equal(meta_do(f->meta, create_topic("t", 2, 1)), ERR_NONE);
    commit(f, "a", 0, 1, 5000);
    assert_string_equal(pass(f), "a/t-0=1@0 a/t-1=gone ");
}

static void successor_writes_only_what_was_missed(void **state)
{
    struct fixture *f = *state;

    commit(f, "changed", 0, 10, 4000);
    commit(f, "removed", 0, 20, 4000);
    commit(f, "same", 0, 30, 4000);
    (void)pass(f);
    commit(f, "changed", 0, 11, 4100);
    group_table_remove(edit(f), STR_LIT("removed"));
    change_leader(f);
    assert_string_equal(pass(f), "changed/t-0=11@900 removed/t-0=gone ");
    change_leader(f);
    assert_string_equal(pass(f), "");
}

static void pending_offsets_are_not_written(void **state)
{
    struct fixture *f = *state;
    struct pending_offset p = {
        .place = place(f, 0), .producer_id = 1, .value = {.offset = 5, .metadata = STR_EMPTY}};
    struct group_table *t = edit(f);

    group_table_put_pending(t, group_table_make(t, STR_LIT("a")), &p);
    assert_string_equal(pass(f), "");
}

static void large_pass_is_split_into_batches(void **state)
{
    struct fixture *f = *state;
    char group[1000];

    for (int i = 0; i < 600; i++) {
        (void)snprintf(group, sizeof group, "%0990d", i);
        commit(f, group, 0, i, 4000);
    }
    (void)pass(f);
    assert_int_equal(f->records, 600);
    assert_int_equal(f->batch_count, 3);
    for (int i = 0; i < f->batch_count; i++)
        assert_true(f->topic[i]->len < OFFSET_DIFF_BATCH_BYTES + 2 * sizeof group);
}

static void group_id_too_long_for_the_key_is_left_out(void **state)
{
    struct fixture *f = *state;
    char *group = xcalloc(1, INT16_MAX + 2);

    memset(group, 'a', INT16_MAX + 1);
    commit(f, group, 0, 1, 4000);
    commit(f, "b", 0, 2, 4000);
    assert_string_equal(pass(f), "b/t-0=2@1000 ");
    free(group);
}

/* Such ids are stored, so their form may never change. */
static void export_topic_id_is_recognized(void **state)
{
    struct fixture *f = *state;
    struct uuid id = export_topic_id_from(42);
    char text[UUID_TEXT_SIZE];

    uuid_format(&id, text);
    assert_string_equal(text, "AAAAAAAAABUGAah42Ypv4w");
    assert_true(export_topic_id_matches(&id));
    assert_false(export_topic_id_matches(&image_topic(f->meta->image, STR_LIT("t"))->id));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_changes_are_written),
        TEST(repeated_commit_is_written),
        TEST(removals_become_tombstones),
        TEST(recreated_topic_keeps_its_new_commit),
        TEST(successor_writes_only_what_was_missed),
        TEST(pending_offsets_are_not_written),
        TEST(large_pass_is_split_into_batches),
        TEST(group_id_too_long_for_the_key_is_left_out),
        TEST(export_topic_id_is_recognized),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
