/* The size budget of the image (Q40). */
#include "raft-meta/fsm/budget.h"

#include <stdio.h>

#include "raft-meta/fsm/fsm_txn.h"
#include "raft-meta/image/acl_table.h"
#include "raft-meta/image/txn_table.h"
#include "raft-meta/image/user_table.h"
#include "tests/support/c/meta_fixture.h"

#define MIB ((int64_t)1 << 20)

/* The fixture's own copy of the image, to set up what would take too long to reach. */
static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

static int setup(void **state)
{
    struct meta *m = meta_new(3);

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), BUDGET_LEVEL);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE); /* the next change makes coordinators */
    assert_int_equal(meta_do(m, unfence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("t", 40, 2)), ERR_NONE);
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

/* It pretends that users take the difference, so that no other table reaches its own limit. */
static void fill_clients_to(struct meta *m, int64_t bytes)
{
    int64_t more = bytes - image_usage(m->image).client_bytes;

    image_edit_users(edit(m))->bytes += more;
}

/* ---- commands ---- */

static enum err apply(struct meta *m, const MetaCommand *c)
{
    uint8_t *bytes = xmalloc(meta_command__get_packed_size(c) + 1);
    MetaCommand *copy = meta_command__unpack(NULL, meta_command__pack(c, bytes), bytes);

    free(bytes);
    return meta_do(m, copy);
}

static const struct group_shard *shard_of(const struct meta *m, const char *id)
{
    return &image_groups(m->image)->shards[group_shard_of(str_from(id))];
}

static enum err submit(struct meta *m, const char *id, MetaGroupBatch__Item *item)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaGroupBatch batch = META_GROUP_BATCH__INIT;

    batch.items = &item;
    batch.n_items = 1;
    c.node = shard_of(m, id)->node;
    c.body_case = META_COMMAND__BODY_TXN_BATCH;
    c.txn_batch = &batch;
    return apply(m, &c);
}

static enum err commit(struct meta *m, const char *group, int32_t partition)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaCommitOffsets body = META_COMMIT_OFFSETS__INIT;
    MetaCommitOffsets__Topic topic = META_COMMIT_OFFSETS__TOPIC__INIT, *topics = &topic;
    struct uuid id = image_topic(m->image, STR_LIT("t"))->id;
    int64_t offset = (int64_t)m->index;
    int32_t epoch = 0;

    topic.topic_id = (ProtobufCBinaryData){.len = sizeof id.b, .data = id.b};
    topic.n_partitions = topic.n_offsets = topic.n_leader_epochs = 1;
    topic.partitions = &partition;
    topic.offsets = &offset;
    topic.leader_epochs = &epoch;
    body.group = xstrdup(group);
    body.coordinator_epoch = shard_of(m, group)->epoch;
    body.retention_ms = -1;
    body.topics = &topics;
    body.n_topics = 1;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    item.commit = &body;

    enum err e = submit(m, group, &item);

    free(body.group);
    return e;
}

static MetaTxnProducer producer_of(const struct meta *m, const char *id)
{
    MetaTxnProducer p = META_TXN_PRODUCER__INIT;
    const struct txn_image *x = txn_table_find(image_txns(m->image), str_from(id));

    p.transactional_id = proto_borrow(str_from(id));
    p.id = x != NULL ? x->producer_id : -1;
    p.epoch = x != NULL ? x->producer_epoch : -1;
    return p;
}

static enum err init_producer(struct meta *m, const char *id)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnInit body = META_TXN_INIT__INIT;
    MetaTxnProducer p = producer_of(m, id);

    p.coordinator_epoch = shard_of(m, id)->epoch;
    body.producer = &p;
    body.timeout_ms = 60000;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_INIT;
    item.txn_init = &body;
    return submit(m, id, &item);
}

static enum err enrol_group(struct meta *m, const char *id, const char *group)
{
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    MetaTxnEnrol body = META_TXN_ENROL__INIT;
    MetaTxnProducer p = producer_of(m, id);
    ProtobufCBinaryData name = proto_borrow(str_from(group));

    body.producer = &p;
    body.groups = &name;
    body.n_groups = 1;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_ENROL;
    item.txn_enrol = &body;
    return submit(m, id, &item);
}

static enum err alter_user(struct meta *m, const char *user, bool remove)
{
    uint8_t key[USER_DECOY_KEY_BYTES] = {1};
    MetaCommand c = META_COMMAND__INIT;
    MetaAlterUsers body = META_ALTER_USERS__INIT;
    MetaAlterUsers__Change change = META_ALTER_USERS__CHANGE__INIT, *changes = &change;

    change.user = xstrdup(user);
    change.mechanism = SCRAM_SHA_256;
    change.remove = remove;
    change.iterations = SCRAM_ITERATIONS_MIN;
    body.decoy_key = (ProtobufCBinaryData){.len = sizeof key, .data = key};
    change.salt = change.stored_key = change.server_key = body.decoy_key;
    body.changes = &changes;
    body.n_changes = 1;
    c.body_case = META_COMMAND__BODY_ALTER_USERS;
    c.alter_users = &body;

    enum err e = apply(m, &c);

    free(change.user);
    return e;
}

static enum err create_acl(struct meta *m, const char *topic)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaCreateAcls body = META_CREATE_ACLS__INIT;
    MetaAcl acl = META_ACL__INIT, *acls = &acl;

    acl.resource = ACL_TOPIC;
    acl.pattern = ACL_LITERAL;
    acl.operation = ACL_READ;
    acl.permission = ACL_ALLOW;
    acl.name = proto_borrow(str_from(topic));
    acl.principal = proto_borrow(STR_LIT("User:a"));
    acl.host = proto_borrow(STR_LIT("*"));
    body.acls = &acls;
    body.n_acls = 1;
    c.body_case = META_COMMAND__BODY_CREATE_ACLS;
    c.create_acls = &body;
    return apply(m, &c);
}

static enum err set(struct meta *m, enum config_resource type, const char *name, const char *value)
{
    return meta_do(m, set_config(type, name, "key", META_SET_CONFIGS__OP__SET, value));
}

/* Partition 0 of "t" gets all three brokers. */
static enum err add_replica(struct meta *m)
{
    int32_t replicas[] = {1, 2, 3};
    struct uuid id = image_topic(m->image, STR_LIT("t"))->id;
    MetaCommand c = META_COMMAND__INIT;
    MetaAlterReassignments body = META_ALTER_REASSIGNMENTS__INIT;
    MetaAlterReassignments__Item item = META_ALTER_REASSIGNMENTS__ITEM__INIT, *items = &item;

    item.topic_id = (ProtobufCBinaryData){.len = sizeof id.b, .data = id.b};
    item.replicas = replicas;
    item.n_replicas = ARRAY_COUNT(replicas);
    body.items = &items;
    body.n_items = 1;
    c.body_case = META_COMMAND__BODY_ALTER_REASSIGNMENTS;
    c.alter_reassignments = &body;
    return apply(m, &c);
}

static enum err register_fourth_broker(struct meta *m)
{
    MetaCommand *c = register_broker(4, 1);
    MetaFeatureRange *range = xmalloc(sizeof *range);

    meta_feature_range__init(range);
    range->name = xstrdup("fluxmq.version");
    range->min = 1;
    range->max = BUDGET_LEVEL;
    c->register_broker->features = xcalloc(1, sizeof(void *));
    c->register_broker->features[c->register_broker->n_features++] = range;
    return meta_do(m, c);
}

static enum err raise_level(struct meta *m)
{
    char name[] = "fluxmq.version";
    MetaCommand c = META_COMMAND__INIT;
    MetaUpdateFeatures body = META_UPDATE_FEATURES__INIT;
    MetaUpdateFeatures__Update update = META_UPDATE_FEATURES__UPDATE__INIT, *updates = &update;

    update.name = name;
    update.level = update.supported_max = BUDGET_LEVEL;
    update.upgrade_type = 1;
    body.updates = &updates;
    body.n_updates = 1;
    c.body_case = META_COMMAND__BODY_UPDATE_FEATURES;
    c.update_features = &body;
    return apply(m, &c);
}

static void add_client_state(struct meta *m, const char *name)
{
    assert_int_equal(commit(m, name, 0), ERR_NONE);
    assert_int_equal(init_producer(m, name), ERR_NONE);
    assert_int_equal(alter_user(m, name, false), ERR_NONE);
    assert_int_equal(create_acl(m, name), ERR_NONE);
    assert_int_equal(set(m, CONFIG_GROUP, name, "value"), ERR_NONE);
}

/* ---- the marks ---- */

static void new_client_state_is_refused_first(void **state)
{
    struct meta *m = *state;

    add_client_state(m, "old");
    fill_clients_to(m, 704 * MIB + 1);
    assert_int_equal(commit(m, "new", 0), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(init_producer(m, "new"), ERR_POLICY_VIOLATION);
    assert_int_equal(alter_user(m, "new", false), ERR_POLICY_VIOLATION);
    assert_int_equal(create_acl(m, "new"), ERR_POLICY_VIOLATION);
    assert_int_equal(set(m, CONFIG_GROUP, "new", "value"), ERR_POLICY_VIOLATION);
    assert_int_equal(image_usage(m->image).client_bytes, 704 * MIB + 1);
    assert_int_equal(commit(m, "old", 1), ERR_NONE);
    assert_int_equal(enrol_group(m, "old", "old"), ERR_NONE);
}

static void clients_leave_room_for_topics(void **state)
{
    struct meta *m = *state;

    add_client_state(m, "old");
    fill_clients_to(m, 768 * MIB + 1);
    assert_int_equal(commit(m, "old", 1), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(enrol_group(m, "old", "old"), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(meta_do(m, create_topic("u", 10000, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, create_partitions("t", 50)), ERR_NONE);
    assert_int_equal(set(m, CONFIG_TOPIC, "t", "value"), ERR_NONE);
    assert_int_equal(add_replica(m), ERR_NONE);
}

/* A topic counts with its whole size before it is created. */
static void topics_stop_at_their_mark(void **state)
{
    struct meta *m = *state;

    fill_clients_to(m, 895 * MIB);
    assert_int_equal(meta_do(m, create_topic("u", 10000, 3)), ERR_POLICY_VIOLATION);
    assert_int_equal(meta_do(m, create_partitions("t", 10000)), ERR_POLICY_VIOLATION);
    assert_int_equal(meta_do(m, create_topic("u", 100, 3)), ERR_NONE);
    fill_clients_to(m, 896 * MIB);
    assert_int_equal(set(m, CONFIG_TOPIC, "t", "value"), ERR_POLICY_VIOLATION);
    assert_int_equal(add_replica(m), ERR_POLICY_VIOLATION);
    assert_string_equal(meta_message(m), BUDGET_REFUSAL);
}

static void full_image_takes_nodes_overwrites_and_deletions(void **state)
{
    struct meta *m = *state;

    add_client_state(m, "old");
    assert_int_equal(set(m, CONFIG_TOPIC, "t", "12345"), ERR_NONE);
    fill_clients_to(m, 961 * MIB);
    add_client_state(m, "old");
    assert_int_equal(set(m, CONFIG_TOPIC, "t", "1"), ERR_NONE);
    assert_int_equal(register_fourth_broker(m), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 4)), ERR_NONE);

    int32_t leader = partition_of(m, "t", 0)->leader;

    assert_int_equal(meta_do(m, partition_change(m, leader, -1, 1, leader)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, leader)), ERR_NONE);
    assert_int_equal(alter_user(m, "old", true), ERR_NONE);
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
}

/* An older cluster above the budget goes on as before, and gets the budget only once it fits. */
static void budget_begins_with_its_level(void **state)
{
    struct meta *m = *state;
    struct broker_feature known = {STR_LIT("fluxmq.version"), 1, BUDGET_LEVEL};

    for (int32_t id = 1; id <= 3; id++) {
        struct broker_image b = *image_broker(edit(m), id);

        b.features = &known;
        b.feature_count = 1;
        image_put_broker(m->image, &b);
    }
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), BUDGET_LEVEL - 1);
    fill_clients_to(m, 961 * MIB);
    add_client_state(m, "new");
    assert_int_equal(enrol_group(m, "new", "new"), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("u", 1, 1)), ERR_NONE);
    assert_int_equal(raise_level(m), ERR_INVALID_UPDATE_VERSION);
    assert_non_null(strstr(meta_message(m), "too large"));
    fill_clients_to(m, 704 * MIB);
    assert_int_equal(raise_level(m), ERR_NONE);
}

/* ---- the count ---- */

struct sizes {
    int64_t usage, snapshot;
};

/* Since the last call, the usage has grown by at least as much as the snapshot. It is also what a
 * node counts that has loaded the snapshot. */
static void check_growth(struct meta *m, struct sizes *last)
{
    struct image_usage before = image_usage(m->image);
    size_t size;

    free(flat(m->image, &size));
    assert_true(usage_total(before) - last->usage >= (int64_t)size - last->snapshot);
    *last = (struct sizes){usage_total(before), (int64_t)size};
    meta_reload(m);

    struct image_usage after = image_usage(m->image);

    assert_memory_equal(&before, &after, sizeof before);
}

/* Each offset has a record of its own in the snapshot, and the longest numbers. */
static void add_scattered_offsets(struct group_table *t)
{
    struct committed_offset longest = {.offset = INT64_MIN,
                                       .leader_epoch = INT32_MIN,
                                       .commit_ms = INT64_MAX,
                                       .metadata = STR_EMPTY};

    for (uint8_t k = 1; k < 200; k++)
        group_table_put_offset(t, group_table_make(t, STR_LIT("scattered")),
                               &(struct topic_partition){{{k}}, 1 << 30}, &longest);
}

/* The snapshot repeats the group's id before each of these records. */
static void add_records(struct group_table *t, struct str id, uint8_t count, int32_t size)
{
    uint8_t *value = xcalloc(1, (size_t)size + 1);

    for (uint8_t k = 0; k < count; k++)
        group_table_put_record(t, id, (struct bytes){&k, 1}, (struct bytes){value, size});
    free(value);
}

static void usage_covers_the_snapshot_and_depends_only_on_the_content(void **state)
{
    static char text[32000];
    struct meta *m = *state;
    struct sizes last = {0};
    char name[16];

    check_growth(m, &last);
    add_scattered_offsets(image_edit_groups(edit(m)));
    check_growth(m, &last);
    memset(text, 'g', sizeof text);
    add_records(image_edit_groups(edit(m)), (struct str){text, sizeof text}, 200, 1);
    check_growth(m, &last);
    add_records(image_edit_groups(edit(m)), (struct str){text, sizeof text - 1}, 20, 64 << 10);
    check_growth(m, &last);
    for (int k = 0; k < 50; k++) {
        (void)snprintf(name, sizeof name, "n%d", k);
        add_client_state(m, name);
        assert_int_equal(enrol_group(m, name, name), ERR_NONE);
        assert_int_equal(meta_do(m, create_topic(name, 3, 3)), ERR_NONE);
        assert_int_equal(set(m, CONFIG_TOPIC, name, name), ERR_NONE);
    }
    assert_int_equal(add_replica(m), ERR_NONE);
    assert_int_equal(register_fourth_broker(m), ERR_NONE);
    image_put_lane(edit(m), &(struct lane_image){.node = 4, .outcome = BYTES_NULL});
    check_growth(m, &last);

    /* Removals must take back exactly what was counted. */
    struct group_table *groups = image_edit_groups(edit(m));

    group_table_remove_offset(groups, STR_LIT("scattered"), &(struct topic_partition){{{1}}, -1});
    group_table_remove_offset(groups, STR_LIT("scattered"),
                              &(struct topic_partition){{{2}}, 1 << 30});
    group_table_remove_record(groups, (struct str){text, sizeof text},
                              (struct bytes){(const uint8_t *)"\1", 1});
    add_records(groups, (struct str){text, sizeof text}, 1, 5000);
    group_table_clear_records(groups, (struct str){text, sizeof text - 1});
    group_table_remove(groups, STR_LIT("n1"));
    image_drop_lanes(m->image, 4);
    image_remove_broker(m->image, 4);
    assert_int_equal(alter_user(m, "n1", true), ERR_NONE);
    assert_int_equal(set(m, CONFIG_GROUP, "n1", "v"), ERR_NONE);
    assert_int_equal(meta_do(m, delete_topic("n1")), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    last = (struct sizes){0};
    check_growth(m, &last);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(new_client_state_is_refused_first),
        TEST(clients_leave_room_for_topics),
        TEST(topics_stop_at_their_mark),
        TEST(full_image_takes_nodes_overwrites_and_deletions),
        TEST(budget_begins_with_its_level),
        TEST(usage_covers_the_snapshot_and_depends_only_on_the_content),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
