/* Where a group begins a new partition (GR6), and for how long it keeps its offsets (GR7). */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/groups/abandoned_offsets.h"
#include "raft-meta/groups/group_running.h"
#include "raft-meta/groups/offset_expiry.h"

static struct group_table *edit(struct meta *m, int16_t level)
{
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(m->image);
    m->image = i;
    return image_edit_groups(i);
}

static struct group_table *groups_of(struct meta *m)
{
    return edit(m, image_feature(m->image, "fluxmq.version"));
}

/* Node 1 coordinates all groups, and the topic "t" has two partitions. */
static int setup(void **state)
{
    struct meta *m = meta_new(1);
    struct group_table *t = edit(m, NEW_PARTITION_START_LEVEL);

    for (int k = 0; k < GROUP_SHARDS; k++)
        t->shards[k] = (struct group_shard){.node = 1, .epoch = 1};
    assert_int_equal(meta_do(m, create_topic("t", 2, 1)), ERR_NONE);
    m->now_ms += 1000;
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static const struct group_image *stored(const struct meta *m, const char *group)
{
    return group_table_find(image_groups(m->image), str_from(group));
}

static struct topic_partition place(const struct meta *m, const char *topic, int32_t partition)
{
    return (struct topic_partition){image_topic(m->image, str_from(topic))->id, partition};
}

static struct committed_offset committed(const struct meta *m, const char *group, const char *topic,
                                         int32_t partition)
{
    const struct topic_partition at = place(m, topic, partition);
    struct committed_offset o = {.offset = -1};

    if (stored(m, group) != NULL)
        (void)group_image_offset(stored(m, group), &at, &o);
    return o;
}

static void put_offset(struct meta *m, const char *group, int32_t partition,
                       struct committed_offset o)
{
    struct group_table *t = groups_of(m);
    const struct topic_partition at = place(m, "t", partition);

    group_table_put_offset(t, group_table_make(t, str_from(group)), &at, &o);
}

static void commit(struct meta *m, const char *group, int32_t partition, int64_t offset)
{
    put_offset(m, group, partition,
               (struct committed_offset){.offset = offset, .commit_ms = m->now_ms});
}

static enum err apply(struct meta *m, MetaGroupBatch__Item *item)
{
    MetaGroupBatch batch = META_GROUP_BATCH__INIT;
    MetaCommand c = META_COMMAND__INIT;

    batch.n_items = 1;
    batch.items = &item;
    c.body_case = META_COMMAND__BODY_GROUP_BATCH;
    c.group_batch = &batch;
    c.node = 1;
    c.broker_epoch = -1;

    uint8_t *bytes = xmalloc(meta_command__get_packed_size(&c));
    MetaCommand *copy = meta_command__unpack(NULL, meta_command__pack(&c, bytes), bytes);

    free(bytes);
    return meta_do(m, copy);
}

/* Stores the group "g" with one member that subscribes to the topic, or with none. */
static void subscribe(struct meta *m, const char *name)
{
    const struct group_options o = {
        .consumer = {.session_timeout_ms = 45000, .size_max = 10, .wide = true}};
    const struct str topic = str_from(name != NULL ? name : "");
    const struct consumer_heartbeat join = {.member_id = STR_LIT("m"),
                                            .rebalance_timeout_ms = 1000,
                                            .topics = &topic,
                                            .topic_count = 1};
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    struct classic_output out = {0};
    struct consumer_answer a;
    struct group_changes c;
    struct group g;
    char id[] = "g";

    assert_int_equal(group_init(&g, &o, NULL, 0), ERR_NONE);
    if (name != NULL)
        assert_int_equal(group_on_consumer_heartbeat(&g, &join, m->image, 0, &out, &a), ERR_NONE);
    group_changes_init(&c);
    group_store(&g, m->now_ms, &c);
    group_running_store(stored(m, id), m->now_ms, m->now_ms, &c);
    c.change.group = id;
    c.change.coordinator_epoch = 1;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_CHANGE;
    item.change = &c.change;
    assert_int_equal(apply(m, &item), ERR_NONE);
    group_changes_deinit(&c);
    classic_output_deinit(&out);
    group_deinit(&g);
    m->now_ms += 1000;
}

/* Removes the offset of "g" in partition 0. With a log start, it does so as the leader. */
static enum err remove_offset(struct meta *m, const char *topic, int64_t log_start)
{
    struct topic_partition at = place(m, topic, 0);
    MetaCommitOffsets__Removed removed = META_COMMIT_OFFSETS__REMOVED__INIT;
    MetaCommitOffsets__Removed *list = &removed;
    MetaCommitOffsets c = META_COMMIT_OFFSETS__INIT;
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT;
    char id[] = "g";

    removed.topic_id = (ProtobufCBinaryData){sizeof at.topic.b, at.topic.b};
    removed.n_partitions = 1;
    removed.partitions = &at.partition;
    removed.n_log_starts = log_start > 0 ? 1 : 0;
    removed.log_starts = &log_start;
    c.group = id;
    c.by_leader = log_start >= 0;
    c.coordinator_epoch = c.by_leader ? -1 : 1;
    c.n_removed = 1;
    c.removed = &list;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    item.commit = &c;
    return apply(m, &item);
}

/* ---- GR6 ---- */

static void readers_begin_added_partitions_at_their_start(void **state)
{
    struct meta *m = *state;
    const int64_t commit_ms = m->now_ms;

    commit(m, "stopped", 0, 5);
    put_offset(m, "copied", 0, (struct committed_offset){.offset = 5, .is_copied = true});
    subscribe(m, "t");
    assert_int_equal(meta_do(m, create_partitions("t", 4)), ERR_NONE);
    for (int32_t p = 2; p < 4; p++) {
        assert_int_equal(committed(m, "stopped", "t", p).offset, 0);
        assert_int_equal(committed(m, "g", "t", p).offset, 0);
        assert_true(committed(m, "copied", "t", p).is_copied);
    }
    assert_int_equal(committed(m, "stopped", "t", 2).commit_ms, commit_ms);
    assert_false(committed(m, "stopped", "t", 2).is_copied);
    assert_int_equal(committed(m, "stopped", "t", 0).offset, 5);
    assert_int_equal(committed(m, "stopped", "t", 1).offset, -1);
    assert_int_equal(committed(m, "g", "t", 0).offset, -1);
}

static void nothing_is_stored_below_the_level(void **state)
{
    struct meta *m = *state;

    (void)edit(m, NEW_PARTITION_START_LEVEL - 1);
    commit(m, "g", 0, 5);
    assert_int_equal(meta_do(m, create_partitions("t", 3)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("new", 1, 1)), ERR_NONE);
    assert_int_equal(committed(m, "g", "t", 2).offset, -1);
    assert_int_equal(image_topic(m->image, STR_LIT("new"))->created_ms, 0);
}

static void a_named_topic_begins_at_its_start_each_time_it_is_created(void **state)
{
    struct meta *m = *state;

    subscribe(m, "new");
    for (int k = 0; k < 2; k++) {
        assert_int_equal(meta_do(m, create_topic("new", 2, 1)), ERR_NONE);
        assert_int_equal(committed(m, "g", "new", 1).offset, 0);
        assert_int_equal(meta_do(m, delete_topic("new")), ERR_NONE);
    }
    assert_int_equal(meta_do(m, create_topic("other", 1, 1)), ERR_NONE);
    assert_int_equal(committed(m, "g", "other", 0).offset, -1);
}

static void a_subscription_gains_only_recent_topics_from_their_start(void **state)
{
    struct meta *m = *state;

    subscribe(m, "none");
    assert_int_equal(meta_do(m, create_topic("soon", 2, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("late", 1, 1)), ERR_NONE);
    meta_reload(m);
    subscribe(m, "t"); /* It is older than the group. */
    assert_int_equal(committed(m, "g", "t", 0).offset, -1);
    subscribe(m, NULL); /* a restart */
    subscribe(m, "soon");
    assert_int_equal(committed(m, "g", "soon", 1).offset, 0);
    m->now_ms += NEW_TOPIC_MS;
    subscribe(m, "late");
    assert_int_equal(committed(m, "g", "late", 0).offset, -1);
}

static void a_group_that_had_long_stopped_gains_nothing(void **state)
{
    struct meta *m = *state;

    subscribe(m, NULL);
    m->now_ms += NEW_TOPIC_MS;
    assert_int_equal(meta_do(m, create_topic("new", 1, 1)), ERR_NONE);
    subscribe(m, "new");
    assert_int_equal(committed(m, "g", "new", 0).offset, -1);
}

static void deleted_offsets_stay_deleted(void **state)
{
    struct meta *m = *state;

    subscribe(m, "new");
    assert_int_equal(meta_do(m, create_topic("new", 1, 1)), ERR_NONE);
    subscribe(m, NULL);
    assert_int_equal(remove_offset(m, "new", -1), ERR_NONE);
    subscribe(m, "new");
    assert_int_equal(committed(m, "g", "new", 0).offset, -1);
}

static void partitions_are_refused_if_the_offsets_do_not_fit(void **state)
{
    struct meta *m = *state;

    commit(m, "stopped", 0, 5);
    subscribe(m, "new");
    assert_true(fsm_groups_excess_bytes(m->image) < 0);
    groups_of(m)->bytes = INT64_C(640) << 20;
    assert_int_equal(fsm_groups_excess_bytes(m->image), INT64_C(256) << 20);
    assert_int_equal(meta_do(m, create_partitions("t", 3)), ERR_POLICY_VIOLATION);
    assert_int_equal(meta_do(m, create_topic("new", 1, 1)), ERR_POLICY_VIOLATION);
    assert_int_equal(meta_do(m, create_topic("unread", 1, 1)), ERR_NONE);
    assert_int_equal(image_topic(m->image, STR_LIT("t"))->partition_count, 2);
}

/* ---- GR7 ---- */

static void time_alone_removes_no_position(void **state)
{
    struct meta *m = *state;
    const struct offset_retention kept = {.ms = 1000, .keeps_positions = true};
    struct expired_offsets e;

    commit(m, "g", 0, 5);
    commit(m, "g", 1, -1);
    offsets_expire(m->image, stored(m, "g"), NULL, INT64_MAX / 2, kept, &e);
    assert_true(e.due.n == 1 && e.due.v[0].partition == 1 && !e.group_is_over);
    partition_set_clear(&e.due);
}

static int32_t abandoned_count(const struct meta *m, int64_t cutoff_ms)
{
    struct partition_set s = abandoned_topics(m->image, stored(m, "g"), cutoff_ms);
    int32_t count = s.n;

    partition_set_clear(&s);
    return count;
}

static void a_topic_is_abandoned_when_nothing_has_used_it(void **state)
{
    struct meta *m = *state;

    commit(m, "g", 0, 5);
    m->now_ms += 1000;
    commit(m, "g", 1, 5);
    assert_int_equal(abandoned_count(m, m->now_ms - 1), 0);
    assert_int_equal(abandoned_count(m, m->now_ms), 1);
    subscribe(m, "t");
    assert_int_equal(abandoned_count(m, m->now_ms), 0);
    subscribe(m, "other");
    assert_int_equal(abandoned_count(m, m->now_ms), 1);
    assert_int_equal(abandoned_since_ms(stored(m, "g")), INT64_MAX);

    const int64_t left_ms = m->now_ms;

    subscribe(m, NULL);
    assert_int_equal(abandoned_count(m, left_ms - 1), 0);
    assert_int_equal(abandoned_count(m, left_ms), 1);
    assert_int_equal(abandoned_since_ms(stored(m, "g")), left_ms);
}

static int64_t starts_at_five(void *ctx, const struct image *i, const struct topic_partition *p)
{
    (void)ctx, (void)i, (void)p;
    return 5;
}

static void an_offset_goes_only_below_the_start_of_its_log(void **state)
{
    struct meta *m = *state;

    commit(m, "g", 0, 4);
    commit(m, "g", 1, 5);

    struct passed_offsets p =
        abandoned_find_passed(m->image, stored(m, "g"), m->now_ms, starts_at_five, NULL);

    assert_true(p.partitions.n == 1 && p.partitions.v[0].partition == 0 && p.log_starts[0] == 5);
    partition_set_clear(&p.partitions);
    free(p.log_starts);
    commit(m, "g", 0, 5); /* while the leader's command is on its way */
    assert_int_equal(remove_offset(m, "t", 5), ERR_NONE);
    assert_int_equal(remove_offset(m, "t", 0), ERR_INVALID_REQUEST); /* it names no start */
    assert_int_equal(committed(m, "g", "t", 0).offset, 5);
    assert_int_equal(remove_offset(m, "t", 6), ERR_NONE);
    assert_int_equal(committed(m, "g", "t", 0).offset, -1);
}

static int64_t evict_until_ms(const struct meta *m, int64_t cutoff_ms, int64_t bytes)
{
    struct eviction_survey *s = eviction_survey_new(m->image, cutoff_ms, bytes);

    while (eviction_survey_step(s))
        continue;

    int64_t until_ms = eviction_survey_until_ms(s);

    eviction_survey_free(s);
    return until_ms;
}

static void the_longest_unused_groups_are_evicted_first(void **state)
{
    struct meta *m = *state;
    static const int64_t used_ms[] = {30, 10, 50, 20, 40};

    for (size_t k = 0; k < ARRAY_COUNT(used_ms); k++) {
        const char id[] = {(char)('a' + k), '\0'};

        put_offset(m, id, 0, (struct committed_offset){.commit_ms = used_ms[k]});
    }
    put_offset(m, "copied", 0, (struct committed_offset){.commit_ms = 1, .is_copied = true});
    put_offset(m, "g", 0, (struct committed_offset){.commit_ms = 1});
    subscribe(m, "other");

    const int64_t each = group_image_bytes(stored(m, "a"));

    assert_int_equal(evict_until_ms(m, 100, 1), 10);
    assert_int_equal(evict_until_ms(m, 100, 2 * each), 20);
    assert_int_equal(evict_until_ms(m, 100, 2 * each + 1), 30);
    assert_int_equal(evict_until_ms(m, 45, 100 * each), 40);
    assert_int_equal(evict_until_ms(m, 9, each), INT64_MIN);
    assert_true(eviction_takes(stored(m, "d"), 20));
    assert_false(eviction_takes(stored(m, "a"), 20));
    assert_false(eviction_takes(stored(m, "copied"), 20) || eviction_takes(stored(m, "g"), 20));
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(readers_begin_added_partitions_at_their_start),
        T(nothing_is_stored_below_the_level),
        T(a_named_topic_begins_at_its_start_each_time_it_is_created),
        T(a_subscription_gains_only_recent_topics_from_their_start),
        T(a_group_that_had_long_stopped_gains_nothing),
        T(deleted_offsets_stay_deleted),
        T(partitions_are_refused_if_the_offsets_do_not_fit),
        T(time_alone_removes_no_position),
        T(a_topic_is_abandoned_when_nothing_has_used_it),
        T(an_offset_goes_only_below_the_start_of_its_log),
        T(the_longest_unused_groups_are_evicted_first),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
