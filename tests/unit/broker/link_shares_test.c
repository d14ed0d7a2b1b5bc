/* What a link does to share groups (Y22). Each test starts with the mirror "m" and the ordinary
 * topic "t", which have two partitions. The group is "q". */
#include "broker/config/config_sources.h"
#include "broker/links/round_shares.h"
#include "broker/share/dead_letter_rights.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/groups/group_changes.h"
#include "raft-meta/image/share_table.h"
#include "tests/support/c/link_commands.h"

#define TOPIC_KEY "errors.deadletterqueue.topic.name"
#define COPY_KEY  "errors.deadletterqueue.copy.record.enable"
#define LOCK_KEY  "share.record.lock.duration.ms"
#define LIMIT_KEY "share.delivery.count.limit"

#define assert_done(m, command) assert_int_equal(meta_do(m, command), ERR_NONE)

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    return m->image = i;
}

static int setup(void **state)
{
    struct meta *m = *state = link_meta_new();

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), LINKED_SHARES_LEVEL);
    assert_done(m, create_mirror(m, "m", 2));
    assert_done(m, create_topic("t", 2, 1));
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static void *new_message(const ProtobufCMessageDescriptor *d)
{
    void *message = xmalloc(d->sizeof_message);

    d->message_init(message);
    return message;
}

static void *list_of(void *message)
{
    void **list = xmalloc(sizeof *list);

    *list = message;
    return list;
}

static const struct share_image *share_of(const struct meta *m, const char *topic,
                                          int32_t partition)
{
    return share_table_find(image_shares(m->image), STR_LIT("q"),
                            &(struct topic_partition){*id_of(m, topic), partition});
}

static MetaCommand *link_start(const struct meta *m, const char *topic, int32_t partition,
                               int64_t offset)
{
    MetaCommand *c = link_offset(m, "q", topic, offset);

    c->link_offsets->groups[0]->is_share = true;
    c->link_offsets->groups[0]->topics[0]->partitions[0] = partition;
    return c;
}

/* What the partition's leader proposes. */
static MetaCommand *base(const struct meta *m, MetaCommand__BodyCase type, const char *topic,
                         int32_t partition, int64_t offset)
{
    MetaShareBases__Item *item = new_message(&meta_share_bases__item__descriptor);
    const struct share_image *share = share_of(m, topic, partition);
    MetaCommand *c = command_new(type);

    item->group = binary("q", 1);
    item->topic_id = binary(id_of(m, topic), sizeof(struct uuid));
    item->partition = partition;
    item->leader_epoch = partition_of(m, topic, partition)->leader_epoch;
    item->state_epoch = share != NULL ? share->state_epoch : 0;
    item->base_offset = offset;
    c->node = partition_of(m, topic, partition)->leader;
    c->create_shares = new_message(&meta_share_bases__descriptor);
    c->create_shares->items = list_of(item);
    c->create_shares->n_items = 1;
    return c;
}

/* Adds or removes one record of the group. */
static void change(struct meta *m, const char *key, bool adds)
{
    const struct group_shard shard = image_groups(m->image)->shards[group_shard_of(STR_LIT("q"))];
    MetaGroupChange *body = new_message(&meta_group_change__descriptor);
    MetaCommand *c = command_new(META_COMMAND__BODY_GROUP_BATCH);

    body->group = xstrdup("q");
    body->coordinator_epoch = shard.epoch;
    if (adds) {
        body->records = list_of(new_message(&meta_group_change__record__descriptor));
        body->records[body->n_records++]->key = binary(key, strlen(key));
    } else {
        body->removed = xmalloc(sizeof *body->removed);
        body->removed[body->n_removed++] = binary(key, strlen(key));
    }
    c->node = shard.node;
    c->group_batch = new_message(&meta_group_batch__descriptor);
    c->group_batch->items = list_of(new_message(&meta_group_batch__item__descriptor));
    c->group_batch->n_items = 1;
    c->group_batch->items[0]->body_case = META_GROUP_BATCH__ITEM__BODY_CHANGE;
    c->group_batch->items[0]->change = body;
    assert_done(m, c);
}

#define GROUP    ((const char[]){GROUP_RECORD_SHARE, 0})
#define MEMBER_1 ((const char[]){GROUP_RECORD_SHARE_MEMBER, '1', 0})
#define MEMBER_2 ((const char[]){GROUP_RECORD_SHARE_MEMBER, '2', 0})

static enum err link_sets_config(struct meta *m)
{
    return meta_do(
        m, by_link(m, set_config(CONFIG_GROUP, "q", LIMIT_KEY, META_SET_CONFIGS__OP__SET, "3")));
}

static void a_copy_is_a_reset_and_goes_with_its_source(void **state)
{
    struct meta *m = *state;

    assert_int_equal(link_sets_config(m), ERR_NONE); /* The group has not started. */
    assert_done(m, link_start(m, "t", 0, 5));
    assert_false(fsm_is_share_group(m->image, STR_LIT("q")));
    assert_done(m, link_start(m, "m", 0, 5));
    assert_int_equal(link_sets_config(m), ERR_NONE);

    const uint64_t first_epoch = share_of(m, "m", 0)->state_epoch;

    /* The leader starts a partition that the link has missed, and the link may still replace it. */
    assert_done(m, base(m, META_COMMAND__BODY_CREATE_SHARES, "m", 1, 99));
    assert_int_equal(share_of(m, "m", 1)->base_offset, 0);
    assert_done(m, base(m, META_COMMAND__BODY_ADVANCE_SHARES, "m", 0, 6));
    meta_reload(m);
    for (int32_t p = 0; p < 2; p++) {
        assert_done(m, link_start(m, "m", p, 8));
        assert_int_equal(share_of(m, "m", p)->base_offset, 8);
    }
    assert_true(share_of(m, "m", 0)->state_epoch > first_epoch);
    assert_done(m, link_start(m, "m", 0, -1));
    assert_null(share_of(m, "m", 1));
    assert_null(group_table_find(image_groups(m->image), STR_LIT("q")));

    MetaCommand *c = link_start(m, "m", 0, 5);

    assert_int_equal(command_level(c), LINKED_SHARES_LEVEL);
    assert_done(m, c);
}

/* Y8 */
static void local_progress_is_never_replaced(void **state)
{
    struct meta *m = *state;

    assert_done(m, link_start(m, "m", 0, 5));

    const uint64_t epoch = share_of(m, "m", 0)->state_epoch;

    change(m, MEMBER_1, true);
    change(m, MEMBER_1, false);
    assert_done(m, link_start(m, "m", 0, 8));
    assert_done(m, link_start(m, "m", 0, -1));
    meta_reload(m);
    assert_int_equal(share_of(m, "m", 0)->base_offset, 5);
    assert_int_equal(share_of(m, "m", 0)->state_epoch, epoch);
    assert_int_equal(share_of(m, "m", 0)->copy.safe_offset, 8);
    assert_int_equal(link_sets_config(m), ERR_POLICY_VIOLATION);
}

static void a_promotion_ends_the_copy(void **state)
{
    struct meta *m = *state;

    assert_done(m, link_start(m, "m", 0, 9));
    assert_done(m, move_mirrors(STEP(FAILOVER), "m"));
    for (int i = 0; i < 4; i++)
        assert_done(m, mirror_report(m, "m", i % 2, i < 2 ? REPORT(CUT) : REPORT(ABORTED), 5));
    assert_int_equal(share_of(m, "m", 0)->base_offset, 5);
    assert_false(share_of(m, "m", 0)->copy.is_copied);
    assert_int_equal(link_sets_config(m), ERR_POLICY_VIOLATION);
}

static void a_reversal_moves_a_share_group_back(void **state)
{
    struct meta *m = *state;

    change(m, GROUP, true);
    change(m, MEMBER_1, true);
    change(m, MEMBER_2, true);
    assert_done(m, base(m, META_COMMAND__BODY_CREATE_SHARES, "t", 0, 9));
    assert_done(m, base(m, META_COMMAND__BODY_CREATE_SHARES, "t", 1, 3));

    const uint64_t epoch = share_of(m, "t", 1)->state_epoch;

    assert_done(m, reverse(m, "t", GO(FREEZE), 0));
    assert_done(m, reverse(m, "t", GO(FINISH), 6));
    assert_int_equal(share_of(m, "t", 0)->base_offset, 6);
    /* Its state may have been anywhere above the base offset. */
    assert_int_equal(share_of(m, "t", 1)->base_offset, 3);
    assert_true(share_of(m, "t", 1)->state_epoch > epoch);

    /* The link takes over when the last member from before the reversal has gone. */
    change(m, MEMBER_1, false);
    assert_done(m, link_start(m, "t", 0, 8));
    assert_int_equal(share_of(m, "t", 0)->base_offset, 6);
    change(m, MEMBER_2, false);
    assert_done(m, link_start(m, "t", 0, 8));
    assert_int_equal(share_of(m, "t", 0)->base_offset, 8);
}

/* ---- configs ---- */

/* Copies the pairs of keys and values, which end with NULL. Returns whether the group is named. */
static bool copy_configs(struct meta *m, const char *const *pairs)
{
    struct describe_configs_response_describe_configs_resource_result values[8] = {
        {.name = STR_LIT("share.isolation.level"),
         .value = STR_LIT("read_committed"),
         .config_source = CONFIG_SOURCE_DEFAULT}};
    struct describe_configs_response_describe_configs_result source = {
        .resource_name = STR_LIT("q"), .configs = {values, 1}};
    struct round_report *report = round_report_new();
    struct config *config = NULL;
    struct errmsg why;

    for (; *pairs != NULL; pairs += 2)
        values[source.configs.n++] =
            (struct describe_configs_response_describe_configs_resource_result){
                .name = str_from(pairs[0]),
                .value = str_from(pairs[1]),
                .config_source = CONFIG_SOURCE_GROUP};
    assert_int_equal(config_load(&(struct config_arguments){0}, &config, &why), ERR_NONE);

    const MetaSetConfigs__Resource *r = round_share_plan_configs(
        &(struct round_share_input){config, m->image, &source, false}, &report->arena, report);
    const bool is_named = report->view.share_groups_not_copied.total > 0;

    for (size_t k = 0; r != NULL && k < r->n_entries; k++)
        assert_done(m, by_link(m, set_config(CONFIG_GROUP, r->name, r->entries[k]->key,
                                             r->entries[k]->op, r->entries[k]->value)));
    config_free(config);
    round_report_free(report);
    return is_named;
}

#define COPY(m, ...) copy_configs(m, (const char *const[]){__VA_ARGS__, NULL})

static bool has(const struct meta *m, const char *key, const char *value)
{
    char buffer[64];
    const char *found = config_of(m, CONFIG_GROUP, "q", key, buffer, sizeof buffer);

    return found != NULL && value != NULL ? strcmp(found, value) == 0 : found == value;
}

static void only_the_groups_own_valid_configs_are_copied(void **state)
{
    struct meta *m = *state;

    assert_done(m, link_start(m, "m", 0, 5));
    assert_false(COPY(m, LOCK_KEY, "20000", LIMIT_KEY, "3"));
    assert_true(has(m, LOCK_KEY, "20000") && has(m, "share.isolation.level", NULL));
    assert_true(COPY(m, LOCK_KEY, "99999999", LIMIT_KEY, "4"));
    assert_true(has(m, LOCK_KEY, "20000") && has(m, LIMIT_KEY, "4"));
    assert_true(COPY(m, LIMIT_KEY, "many"));
    assert_true(has(m, LOCK_KEY, NULL) && has(m, LIMIT_KEY, "4"));
}

/* SH9 */
static void a_copied_route_of_dead_letters_has_no_users_rights(void **state)
{
    struct meta *m = *state;

    assert_done(m, link_start(m, "m", 0, 5));
    (void)COPY(m, TOPIC_KEY, "dlq.a", DEAD_LETTER_USER_KEY, "::1 root");
    assert_true(has(m, TOPIC_KEY, "dlq.a") && has(m, DEAD_LETTER_USER_KEY, DEAD_LETTER_USER_LINK));
    for (int widens = 0; widens < 2; widens++) {
        assert_done(m, set_config(CONFIG_GROUP, "q", DEAD_LETTER_USER_KEY,
                                  META_SET_CONFIGS__OP__SET, "::1 ann"));
        (void)COPY(m, TOPIC_KEY, "dlq.a", COPY_KEY, "false");
        assert_true(has(m, DEAD_LETTER_USER_KEY, "::1 ann"));
        (void)COPY(m, TOPIC_KEY, widens ? "dlq.b" : "dlq.a", COPY_KEY, widens ? "false" : "true");
        assert_true(has(m, DEAD_LETTER_USER_KEY, DEAD_LETTER_USER_LINK));
    }
    (void)COPY(m, LIMIT_KEY, "3");
    assert_true(has(m, TOPIC_KEY, NULL) && has(m, DEAD_LETTER_USER_KEY, NULL));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_copy_is_a_reset_and_goes_with_its_source),
        TEST(local_progress_is_never_replaced),
        TEST(a_promotion_ends_the_copy),
        TEST(a_reversal_moves_a_share_group_back),
        TEST(only_the_groups_own_valid_configs_are_copied),
        TEST(a_copied_route_of_dead_letters_has_no_users_rights),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
