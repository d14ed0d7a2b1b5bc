/* Which topics a Kafka directory holds, and the commands that tell the cluster of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "broker/cluster/adopt.h"
#include "tests/support/c/test_env.h"

static struct adopted_log folder(const char *topic, uint8_t id, int32_t partition)
{
    struct adopted_log out = {.id.partition = partition, .latest_epoch = partition - 1};

    out.id.topic = topic;
    memset(out.id.topic_id.b, id, sizeof out.id.topic_id.b);
    return out;
}

/* Partitions are counted per topic, whatever the order in which they come. */
static void topics_are_collected(void **state)
{
    struct adopted_log logs[] = {folder("b", 2, 1), folder("a", 1, 0), folder("b", 2, 0)};
    struct adoption a;
    struct errmsg why;

    (void)state;
    assert_int_equal(adoption_from(logs, 3, &a, &why), ERR_NONE);
    assert_int_equal(a.count, 2);
    assert_string_equal(a.v[0].name, "a");
    assert_int_equal(a.v[0].partition_count, 1);
    assert_string_equal(a.v[1].name, "b");
    assert_int_equal(a.v[1].partition_count, 2);
    assert_int_equal(a.v[1].leader_epochs[0], 0); /* one above the log's */
    assert_int_equal(a.v[1].leader_epochs[1], 1);
    assert_false(a.empty);
    adoption_deinit(&a);
}

/* A directory in which a partition is missing is not a whole node's, and is refused by name. */
static void a_missing_partition_is_refused(void **state)
{
    struct adopted_log logs[] = {folder("orders", 1, 0), folder("orders", 1, 2)};
    struct adoption a;
    struct errmsg why;

    (void)state;
    assert_int_equal(adoption_from(logs, 2, &a, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "orders"));
    assert_non_null(strstr(why.text, "expected partition 1"));
}

/* Two ids under one name: one of the folders is not what its name says. */
static void two_ids_are_refused(void **state)
{
    struct adopted_log logs[] = {folder("orders", 1, 0), folder("orders", 2, 1)};
    struct adoption a;
    struct errmsg why;

    (void)state;
    assert_int_equal(adoption_from(logs, 2, &a, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "differs from that of partition 0"));
}

/* One metadata record: TopicRecord or ConfigRecord, as Kafka frames them. */
static void add_record(struct record_batch_builder *b, const uint8_t *p, size_t n)
{
    record_batch_builder_add(b, 1, BYTES_NULL, (struct bytes){p, (int32_t)n}, NULL, 0);
}

static size_t put_string(uint8_t *p, const char *s)
{
    p[0] = (uint8_t)(strlen(s) + 1);
    memcpy(p + 1, s, strlen(s));
    return strlen(s) + 1;
}

static void add_topic(struct record_batch_builder *b, const char *name)
{
    uint8_t p[64] = {1, 2, 0};
    size_t n = 3 + put_string(p + 3, name);

    add_record(b, p, n + 17); /* the id, no tagged fields */
}

static void add_config(struct record_batch_builder *b, const char *name, const char *key,
                       const char *value)
{
    uint8_t p[128] = {1, 4, 0, CONFIG_TOPIC};
    size_t n = 4;

    n += put_string(p + n, name);
    n += put_string(p + n, key);
    n += value != NULL ? put_string(p + n, value) : 1;
    add_record(b, p, n + 1);
}

/* Adds the batch to the first segment of the folder, which is made for it. */
static void write_batch(struct test_env *t, const char *folder, struct record_batch_builder *b)
{
    struct errmsg why;
    struct iobuf *batch;
    struct file *f;
    char path[512], name[64];

    assert_int_equal(record_batch_builder_finish(b, &batch), ERR_NONE);
    record_batch_builder_deinit(b);

    enum err e = disk_mkdir(&t->env, test_env_path(t, path, folder), &why);

    assert_true(e == ERR_NONE || e == ERR_EXISTS);
    (void)snprintf(name, sizeof name, "%s/00000000000000000000.log", folder);
    test_env_path(t, path, name);
    assert_int_equal(file_open(&t->env, path, FILE_CREATE, &f, &why), ERR_NONE);
    assert_int_equal(file_write(f, file_size(f), batch->ptr, batch->len, &why), ERR_NONE);
    file_unref(f);
    iobuf_unref(batch);
}

/* The last value of each setting counts; a removed one and those of an earlier topic of the same
 * name do not. */
static void settings_come_from_the_metadata_log(void **state)
{
    struct adopted_log logs[] = {folder("orders", 1, 0)};
    struct record_batch_builder b;
    struct test_env t;
    struct adoption a;
    struct errmsg why;

    (void)state;
    test_env_init(&t);
    record_batch_builder_init(&b, 0);
    add_topic(&b, "orders");
    add_config(&b, "orders", "segment.bytes", "1");
    add_topic(&b, "orders");
    add_config(&b, "orders", "cleanup.policy", "delete");
    add_config(&b, "orders", "retention.ms", "5");
    add_config(&b, "other", "retention.ms", "7");
    add_config(&b, "orders", "cleanup.policy", "compact");
    add_config(&b, "orders", "retention.ms", NULL);
    add_config(&b, "orders", "remote.storage.enable", "true"); /* it is not adopted */
    write_batch(&t, "__cluster_metadata-0", &b);

    const char *dirs[] = {t.dir};

    assert_int_equal(adoption_from(logs, 1, &a, &why), ERR_NONE);
    assert_int_equal(adoption_read_configs(&a, &t.env, dirs, 1, &why), ERR_NONE);
    assert_int_equal(a.v[0].config_count, 1);
    assert_string_equal(a.v[0].configs[0].key, "cleanup.policy");
    assert_string_equal(a.v[0].configs[0].value, "compact");
    adoption_deinit(&a);
    test_env_deinit(&t);
}

static void put_text(uint8_t *p, size_t *n, const char *s)
{
    store_be16(p + *n, (uint16_t)strlen(s));
    memcpy(p + *n + 2, s, strlen(s));
    *n += 2 + strlen(s);
}

/* What `group` has committed for partition 0, in this version of the value; offset -1: removed. */
static void add_offset(struct record_batch_builder *b, const char *group, const char *topic,
                       uint16_t version, int64_t offset)
{
    uint8_t key[64] = {0, 1}, value[64] = {0, (uint8_t)version};
    size_t k = 2, v = 10;

    put_text(key, &k, group);
    put_text(key, &k, topic);
    store_be64(value + 2, (uint64_t)offset);
    if (version >= 3)
        value[(v += 4) - 1] = 6; /* leader epoch */
    if (version >= 4)
        v += put_string(value + v, "note");
    else
        put_text(value, &v, "note");
    v += version == 1 ? 16 : 8; /* its time, and then: over since 1970 */
    record_batch_builder_add(b, 1, (struct bytes){key, (int32_t)k + 4},
                             offset < 0 ? BYTES_NULL : (struct bytes){value, (int32_t)v}, NULL, 0);
}

static void begin_batch(struct record_batch_builder *b, int64_t offset, int64_t producer_id,
                        int16_t attributes)
{
    record_batch_builder_init(b, offset);
    b->producer_id = producer_id;
    b->producer_epoch = 0;
    b->base_sequence = 0;
    b->attributes = attributes;
}

static void check_offset(const MetaCommand *c, size_t i, const char *group, int64_t offset)
{
    const MetaCommitOffsets *commit = c->group_batch->items[i]->commit;

    assert_string_equal(commit->group, group);
    assert_true(commit->adopted);
    assert_int_equal(commit->topics[0]->offsets[0], offset);
    assert_int_equal(commit->topics[0]->leader_epochs[0], 6);
    assert_memory_equal(commit->topics[0]->metadata[0].data, "note", 4);
}

/* The last one of each group and partition counts, once its transaction has committed; and once it
 * is the cluster's, it is not taken again. */
static void offsets_come_from_the_groups_log(void **state)
{
    static const uint8_t abort[4] = {0}, commit[4] = {0, 0, 0, 1}, of_a_group[] = {0, 2, 0, 1, 'a'};
    const int16_t in_transaction = RECORD_BATCH_TRANSACTIONAL;
    struct adopted_log logs[] = {folder("orders", 1, 0)};
    struct record_batch_builder b;
    struct test_env t;
    struct adoption a;
    struct errmsg why;
    size_t at = 0, count = 0;

    (void)state;
    test_env_init(&t);
    record_batch_builder_init(&b, 0);
    add_offset(&b, "a", "orders", 3, 5);
    add_offset(&b, "a", "orders", 3, 9);
    add_offset(&b, "a", "gone", 3, 3);
    add_offset(&b, "b", "orders", 3, 7);
    add_offset(&b, "b", "orders", 3, -1);
    add_offset(&b, "d", "orders", 1, 4);
    record_batch_builder_add(&b, 1, (struct bytes){of_a_group, 5}, (struct bytes){of_a_group, 5},
                             NULL, 0);
    record_batch_builder_add(&b, 1, (struct bytes){commit, 4}, (struct bytes){commit, 1}, NULL, 0);
    write_batch(&t, "__consumer_offsets-3", &b);
    begin_batch(&b, 10, 7, in_transaction);
    add_offset(&b, "c", "orders", 4, 11);
    write_batch(&t, "__consumer_offsets-3", &b);
    begin_batch(&b, 11, 8, in_transaction);
    add_offset(&b, "a", "orders", 4, 99);
    write_batch(&t, "__consumer_offsets-3", &b);
    begin_batch(&b, 12, 7, in_transaction | RECORD_BATCH_CONTROL);
    record_batch_builder_add(&b, 1, (struct bytes){commit, 4}, BYTES_NULL, NULL, 0);
    write_batch(&t, "__consumer_offsets-3", &b);
    begin_batch(&b, 13, 8, in_transaction | RECORD_BATCH_CONTROL);
    record_batch_builder_add(&b, 1, (struct bytes){abort, 4}, BYTES_NULL, NULL, 0);
    write_batch(&t, "__consumer_offsets-3", &b);

    const char *dirs[] = {t.dir};

    assert_int_equal(adoption_from(logs, 1, &a, &why), ERR_NONE);
    assert_int_equal(adoption_read_offsets(&a, &t.env, dirs, 1, &why), ERR_NONE);

    MetaCommand *c = adopt_offsets(&a, &at, &count);

    assert_non_null(c);
    assert_int_equal(c->group_batch->n_items, 2);
    check_offset(c, 0, "a", 9);
    check_offset(c, 1, "c", 11);
    meta_command__free_unpacked(c, NULL);
    assert_null(adopt_offsets(&a, &at, &count));
    assert_int_equal(count, 2);
    adoption_deinit(&a);

    assert_int_equal(adoption_end_offsets(&t.env, dirs, 1, &why), ERR_NONE);
    assert_int_equal(adoption_from(logs, 1, &a, &why), ERR_NONE);
    assert_int_equal(adoption_read_offsets(&a, &t.env, dirs, 1, &why), ERR_NONE);
    assert_int_equal(a.offset_count, 0);
    adoption_deinit(&a);
    test_env_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(topics_are_collected),
        cmocka_unit_test(a_missing_partition_is_refused),
        cmocka_unit_test(two_ids_are_refused),
        cmocka_unit_test(settings_come_from_the_metadata_log),
        cmocka_unit_test(offsets_come_from_the_groups_log),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
