/* Groups in the state machine: who coordinates them, whose decisions count, what is kept. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/image/commit_history.h"
#include "raft-meta/groups/offset_expiry.h"
#include "tests/support/c/test_env.h"

/* Three live nodes that know groups, and topic `t` with 40 partitions. */
static int setup(void **state)
{
    struct meta *m = meta_new(3);
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), 3);
    image_unref(m->image);
    m->image = i;
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE); /* the next change makes coordinators */
    assert_int_equal(meta_do(m, unfence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("t", 40, 3)), ERR_NONE);
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static const struct group_shard *shard_of(const struct meta *m, const char *group)
{
    return &image_groups(m->image)->shards[group_shard_of(str_from(group))];
}

static const struct uuid *topic_id(const struct meta *m)
{
    return &image_topic(m->image, STR_LIT("t"))->id;
}

static MetaGroupBatch__Item *item_of(MetaCommand *c)
{
    return c->group_batch->items[0];
}

static MetaCommand *batch_new(void)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_GROUP_BATCH);

    c->group_batch = xmalloc(sizeof *c->group_batch);
    meta_group_batch__init(c->group_batch);
    c->group_batch->items = xcalloc(1, sizeof(void *));
    c->group_batch->items[0] = xmalloc(sizeof **c->group_batch->items);
    meta_group_batch__item__init(c->group_batch->items[0]);
    c->group_batch->n_items = 1;
    return c;
}

/* From the group's coordinator, unless the caller says otherwise. */
static MetaCommand *commit(const struct meta *m, const char *group, int32_t partition,
                           int64_t offset, const char *metadata)
{
    MetaCommand *c = batch_new();
    MetaCommitOffsets *b = xmalloc(sizeof *b);
    MetaCommitOffsets__Topic *t = xmalloc(sizeof *t);

    meta_commit_offsets__init(b);
    meta_commit_offsets__topic__init(t);
    t->topic_id = binary(topic_id(m)->b, 16);
    t->n_partitions = t->n_offsets = t->n_leader_epochs = t->n_metadata = 1;
    t->partitions = xcalloc(1, sizeof *t->partitions);
    t->offsets = xcalloc(1, sizeof *t->offsets);
    t->leader_epochs = xcalloc(1, sizeof *t->leader_epochs);
    t->metadata = xcalloc(1, sizeof *t->metadata);
    t->partitions[0] = partition;
    t->offsets[0] = offset;
    t->leader_epochs[0] = 7;
    t->metadata[0] = binary(metadata, strlen(metadata));
    b->group = xstrdup(group);
    b->coordinator_epoch = shard_of(m, group)->epoch;
    b->retention_ms = -1;
    b->topics = xcalloc(1, sizeof *b->topics);
    b->topics[0] = t;
    b->n_topics = 1;
    item_of(c)->body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    item_of(c)->commit = b;
    c->node = shard_of(m, group)->node;
    return c;
}

static int64_t committed(const struct meta *m, const char *group, int32_t partition)
{
    const struct group_image *g = group_table_find(image_groups(m->image), str_from(group));
    struct committed_offset o;

    return g != NULL &&
                   group_image_offset(g, &(struct topic_partition){*topic_id(m), partition}, &o)
               ? o.offset
               : -1;
}

static void shards_are_shared_out(void **state)
{
    struct meta *m = *state;
    int held[4] = {0};

    for (int i = 0; i < GROUP_SHARDS; i++)
        held[image_groups(m->image)->shards[i].node]++;
    assert_in_range(held[1], GROUP_SHARDS / 3, GROUP_SHARDS / 3 + 1);
    assert_in_range(held[2], GROUP_SHARDS / 3, GROUP_SHARDS / 3 + 1);
    assert_in_range(held[3], GROUP_SHARDS / 3, GROUP_SHARDS / 3 + 1);

    struct group_table before = *image_groups(m->image);

    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    for (int i = 0; i < GROUP_SHARDS; i++) {
        const struct group_shard *now = &image_groups(m->image)->shards[i];

        assert_int_not_equal(now->node, 2);
        /* Nobody else is disturbed. */
        if (before.shards[i].node != 2)
            assert_int_equal(now->epoch, before.shards[i].epoch);
        else
            assert_true(now->epoch > before.shards[i].epoch);
    }
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(image_groups(m->image)->shards[0].node, -1);
}

/* What Kafka had stored is taken from any node, and never over what was committed here. */
static void adopted_offsets_come_before_all_others(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, commit(m, "g", 0, 5, "")), ERR_NONE);
    for (int32_t partition = 0; partition < 2; partition++) {
        MetaCommand *c = commit(m, "g", partition, 3, "");

        item_of(c)->commit->adopted = true;
        item_of(c)->commit->coordinator_epoch = 0;
        assert_int_equal(meta_do(m, c), ERR_NONE);
    }
    assert_int_equal(committed(m, "g", 0), 5);
    assert_int_equal(committed(m, "g", 1), 3);
}

/* [H7] Whatever a deposed coordinator had on its way changes nothing. */
static void deposed_coordinator_is_refused(void **state)
{
    struct meta *m = *state;
    MetaCommand *late = commit(m, "g", 0, 50, ""), *wrong = commit(m, "g", 0, 60, "");
    int32_t old = late->node;

    assert_int_equal(meta_do(m, commit(m, "g", 0, 100, "")), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, old)), ERR_NONE);
    assert_int_equal(meta_do(m, commit(m, "g", 0, 200, "")), ERR_NONE);
    assert_int_equal(meta_do(m, late), ERR_NOT_COORDINATOR);
    wrong->node = shard_of(m, "g")->node; /* the right node, in an epoch that is over */
    assert_int_equal(meta_do(m, wrong), ERR_NOT_COORDINATOR);
    assert_int_equal(committed(m, "g", 0), 200);
    /* The same node again, after it was away, is another coordinator. */
    assert_int_equal(meta_do(m, unfence(m, old)), ERR_NONE);
    assert_int_equal(committed(m, "g", 0), 200);
}

static void offsets_are_kept_by_topic(void **state)
{
    struct meta *m = *state;
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    const struct group_image *g;
    struct committed_offset o;
    int count = 0;

    for (int i = 39; i >= 0; i--)
        assert_int_equal(meta_do(m, commit(m, "g", i, 1000 + i, i % 3 == 0 ? "note" : "")),
                         ERR_NONE);
    assert_int_equal(meta_do(m, commit(m, "g", 40, 1, "")), ERR_NONE); /* no such partition */
    g = group_table_find(image_groups(m->image), STR_LIT("g"));
    while (group_image_offset_next(g, &at, &o)) {
        assert_int_equal(at.partition, count);
        assert_int_equal(o.offset, 1000 + count);
        assert_int_equal(o.leader_epoch, 7);
        assert_int_equal(o.commit_ms, image_time_ms(m->image));
        assert_int_equal(o.metadata.len, count % 3 == 0 ? 4 : 0);
        count++;
    }
    assert_int_equal(count, 40);
    /* A topic of the same name is another one. */
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("t", 40, 3)), ERR_NONE);
    assert_int_equal(committed(m, "g", 0), -1);
}

static void removed_offsets_are_gone(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;
    MetaCommitOffsets__Removed *r = xmalloc(sizeof *r);

    for (int i = 0; i < 20; i++)
        assert_int_equal(meta_do(m, commit(m, "g", i, i, "")), ERR_NONE);
    c = commit(m, "g", 30, 30, "");
    meta_commit_offsets__removed__init(r);
    r->topic_id = binary(topic_id(m)->b, 16);
    r->partitions = xcalloc(2, sizeof *r->partitions);
    r->partitions[0] = 3;
    r->partitions[1] = 17;
    r->n_partitions = 2;
    item_of(c)->commit->removed = xcalloc(1, sizeof r);
    item_of(c)->commit->removed[0] = r;
    item_of(c)->commit->n_removed = 1;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(committed(m, "g", 3), -1);
    assert_int_equal(committed(m, "g", 17), -1);
    assert_int_equal(committed(m, "g", 4), 4);
    assert_int_equal(committed(m, "g", 30), 30);
}

static MetaCommand *decide(const struct meta *m, const char *group, const char *key,
                           const char *value)
{
    MetaCommand *c = batch_new();
    MetaGroupChange *b = xmalloc(sizeof *b);
    MetaGroupChange__Record *r = xmalloc(sizeof *r);

    meta_group_change__init(b);
    meta_group_change__record__init(r);
    r->key = binary(key, strlen(key));
    r->value = binary(value, strlen(value));
    b->group = xstrdup(group);
    b->coordinator_epoch = shard_of(m, group)->epoch;
    b->records = xcalloc(1, sizeof r);
    b->records[0] = r;
    b->n_records = 1;
    item_of(c)->body_case = META_GROUP_BATCH__ITEM__BODY_CHANGE;
    item_of(c)->change = b;
    c->node = shard_of(m, group)->node;
    return c;
}

static void check_record(const struct meta *m, const char *group, const char *key,
                         const char *expected)
{
    const struct group_image *g = group_table_find(image_groups(m->image), str_from(group));
    struct bytes value =
        g != NULL
            ? group_image_record(g, (struct bytes){(const uint8_t *)key, (int32_t)strlen(key)})
            : BYTES_NULL;

    if (expected == NULL) {
        assert_int_equal(value.len, -1);
        return;
    }
    assert_int_equal(value.len, strlen(expected));
    assert_memory_equal(value.ptr, expected, strlen(expected));
}

static void decisions_replace_each_other(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    assert_int_equal(meta_do(m, decide(m, "g", "a", "1")), ERR_NONE);
    assert_int_equal(meta_do(m, decide(m, "g", "b", "2")), ERR_NONE);
    check_record(m, "g", "a", "1");
    c = decide(m, "g", "c", "3");
    item_of(c)->change->anew = true;
    assert_int_equal(meta_do(m, commit(m, "g", 0, 5, "")), ERR_NONE);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    check_record(m, "g", "a", NULL);
    check_record(m, "g", "c", "3");
    assert_int_equal(committed(m, "g", 0), 5);
    c = decide(m, "g", "d", "4");
    item_of(c)->change->forget = true;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    check_record(m, "g", "c", NULL);
    assert_int_equal(committed(m, "g", 0), -1);
}

/* All of it survives, with offsets of open transactions. */
static void snapshot_holds_groups(void **state)
{
    struct meta *m = *state;
    struct pending_offset p = {.place = {*topic_id(m), 9},
                               .producer_id = 4000,
                               .producer_epoch = 2,
                               .value = {.offset = 77, .metadata = STR_LIT("p")}};
    struct image *restored;
    struct errmsg why;
    char group[16];
    size_t size;
    uint8_t *bytes;

    for (int i = 0; i < 300; i++) {
        (void)snprintf(group, sizeof group, "g%d", i);
        assert_int_equal(meta_do(m, commit(m, group, i % 40, i, i % 7 == 0 ? "x" : "")), ERR_NONE);
        if (i % 2 == 0)
            assert_int_equal(meta_do(m, decide(m, group, "k", group)), ERR_NONE);
    }
    for (int i = 0; i < 40; i++)
        assert_int_equal(meta_do(m, commit(m, "g1", i, i, "")), ERR_NONE);
    restored = image_edit(m->image);
    group_table_put_pending(image_edit_groups(restored),
                            group_table_make(image_edit_groups(restored), STR_LIT("g1")), &p);
    image_unref(m->image);
    m->image = restored;
    bytes = flat(m->image, &size);
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    assert_true(snapshot_digest(restored) == snapshot_digest(m->image));
    image_unref(m->image);
    m->image = restored;
    assert_int_equal(committed(m, "g1", 39), 39);
    check_record(m, "g298", "k", "g298");
    assert_true(group_image_offset_is_pending(
        group_table_find(image_groups(m->image), STR_LIT("g1")), &p.place));
    p.place.partition = 8;
    assert_false(group_image_offset_is_pending(
        group_table_find(image_groups(m->image), STR_LIT("g1")), &p.place));
    free(bytes);
}

static void use_up_room(struct meta *m, int64_t bytes)
{
    struct image *next = image_edit(m->image);

    image_edit_groups(next)->bytes += bytes;
    image_unref(m->image);
    m->image = next;
}

/* Nobody fills the nodes' memory, and who is there already has room left. */
static void groups_have_bounds(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, commit(m, "g", 0, 5, "")), ERR_NONE);
    assert_int_equal(meta_do(m, decide(m, "g", "k", "value")), ERR_NONE);
    use_up_room(m, 512 << 20);
    assert_int_equal(meta_do(m, commit(m, "new", 0, 5, "")), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(meta_do(m, decide(m, "new", "k", "v")), ERR_GROUP_MAX_SIZE_REACHED);
    assert_null(group_table_find(image_groups(m->image), STR_LIT("new")));
    assert_int_equal(meta_do(m, commit(m, "g", 1, 6, "")), ERR_NONE);
    use_up_room(m, 128 << 20);
    assert_int_equal(meta_do(m, commit(m, "g", 2, 6, "")), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(meta_do(m, commit(m, "g", 1, 7, "")), ERR_NONE);
    assert_int_equal(meta_do(m, decide(m, "g", "k", "v")), ERR_NONE);
    assert_int_equal(committed(m, "g", 2), -1);
    assert_int_equal(committed(m, "g", 1), 7);
    check_record(m, "g", "k", "v");
    use_up_room(m, -(640ll << 20));
    assert_int_equal(meta_do(m, commit(m, "new", 0, 5, "")), ERR_NONE);
}

/* What is counted is what is there, whatever came before. */
static void bytes_are_those_of_a_new_table(void **state)
{
    struct meta *m = *state;
    struct image *restored;
    struct errmsg why;
    size_t size;
    uint8_t *bytes;

    for (int i = 0; i < 40; i++) {
        assert_int_equal(meta_do(m, commit(m, "g", i, i, i % 3 == 0 ? "note" : "")), ERR_NONE);
        assert_int_equal(meta_do(m, commit(m, "g", i / 2, i, i % 5 == 0 ? "other" : "")), ERR_NONE);
        assert_int_equal(meta_do(m, decide(m, "g", i % 2 == 0 ? "a" : "b", i % 3 == 0 ? "" : "v")),
                         ERR_NONE);
    }
    bytes = flat(m->image, &size);
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    assert_int_equal(image_groups(restored)->bytes, image_groups(m->image)->bytes);
    image_unref(restored);
    free(bytes);
}

/* How many of "g"'s offsets are due `age_ms` after the last command, by a retention of 1000 ms. */
static int due(const struct meta *m, const struct group *live, int64_t age_ms, bool *is_over)
{
    struct expired_offsets e;
    int n;

    offsets_expire(m->image, group_table_find(image_groups(m->image), STR_LIT("g")), live,
                   image_time_ms(m->image) + age_ms, (struct offset_retention){.ms = 1000}, &e);
    n = e.due.n;
    *is_over = e.group_is_over;
    partition_set_clear(&e.due);
    return n;
}

/* Nobody manages the group: each offset has its own time (KIP-211). */
static void offsets_expire_by_their_age(void **state)
{
    struct meta *m = *state;
    struct pending_offset p = {.place = {*topic_id(m), 2}, .producer_id = 4000};
    struct image *next;
    MetaCommand *c;
    bool is_over;

    assert_int_equal(meta_do(m, commit(m, "g", 0, 5, "")), ERR_NONE);
    m->now_ms += 600;
    assert_int_equal(meta_do(m, commit(m, "g", 1, 5, "")), ERR_NONE);
    c = commit(m, "g", 2, 5, "");
    item_of(c)->commit->retention_ms = 5000; /* as old clients may ask */
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(due(m, NULL, 399, &is_over), 0);
    assert_int_equal(due(m, NULL, 400, &is_over), 1);
    assert_int_equal(due(m, NULL, 1000, &is_over), 2);
    assert_false(is_over);
    assert_int_equal(due(m, NULL, 5000, &is_over), 3);
    assert_true(is_over);
    /* An open transaction will say something about this one. */
    next = image_edit(m->image);
    group_table_put_pending(image_edit_groups(next),
                            group_table_make(image_edit_groups(next), STR_LIT("g")), &p);
    image_unref(m->image);
    m->image = next;
    assert_int_equal(due(m, NULL, 5000, &is_over), 2);
    assert_false(is_over);
}

static void offsets_of_members_stay(void **state)
{
    struct meta *m = *state;
    struct group_options o = {.consumer = {.session_timeout_ms = 45000, .size_max = 10}};
    struct str topic = STR_LIT("t");
    struct consumer_heartbeat join = {.member_id = STR_LIT("m"),
                                      .rebalance_timeout_ms = 1000,
                                      .topics = &topic,
                                      .topic_count = 1};
    struct classic_output out = {0};
    struct consumer_answer a;
    struct group live;
    bool is_over;

    assert_int_equal(meta_do(m, create_topic("other", 1, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, commit(m, "g", 0, 5, "")), ERR_NONE);
    assert_int_equal(group_init(&live, &o, NULL, 1), ERR_NONE);
    assert_int_equal(group_on_consumer_heartbeat(&live, &join, m->image, 1, &out, &a), ERR_NONE);
    assert_int_equal(due(m, &live, 1000000, &is_over), 0);
    assert_false(is_over);
    /* What they do not read does not, nor what is no more. */
    topic = STR_LIT("other");
    join.epoch = a.member->epoch;
    assert_int_equal(consumer_on_heartbeat(live.consumer, &join, m->image, 2, &a), ERR_NONE);
    assert_int_equal(due(m, &live, 999, &is_over), 0);
    assert_int_equal(due(m, &live, 1000, &is_over), 1);
    assert_false(is_over);
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    assert_int_equal(due(m, &live, 0, &is_over), 1);
    classic_output_deinit(&out);
    group_deinit(&live);
}

static void store(struct meta *m, struct group *g)
{
    struct image *next = image_edit(m->image);
    struct group_changes c;

    group_changes_init(&c);
    group_store(g, image_time_ms(m->image), &c);
    for (size_t i = 0; i < c.change.n_records; i++) {
        const MetaGroupChange__Record *r = c.change.records[i];

        group_table_put_record(image_edit_groups(next), STR_LIT("g"),
                               (struct bytes){r->key.data, (int32_t)r->key.len},
                               (struct bytes){r->value.data, (int32_t)r->value.len});
    }
    group_changes_deinit(&c);
    image_unref(m->image);
    m->image = next;
}

/* Time counts since the last member left, also when somebody is about to join. */
static void offsets_of_an_empty_group_have_time(void **state)
{
    struct meta *m = *state;
    struct group_options o = {.classic = {.size_max = 10}};
    struct classic_protocol range = {STR_LIT("range"), BYTES_NULL, NULL};
    struct classic_join join = {.instance_id = STR_NULL,
                                .protocol_type = STR_LIT("consumer"),
                                .protocols = &range,
                                .protocol_count = 1,
                                .new_id = STR_LIT("x"),
                                .asks_for_id = true};
    struct classic_output out = {0};
    struct group live;
    bool is_over;

    assert_int_equal(meta_do(m, commit(m, "g", 0, 5, "")), ERR_NONE);
    m->now_ms += 900;
    assert_int_equal(meta_do(m, create_topic("other", 1, 3)), ERR_NONE);
    assert_int_equal(group_init(&live, &o, NULL, 1), ERR_NONE);
    store(m, &live);
    for (int promised = 0; promised < 2; promised++) {
        assert_int_equal(due(m, &live, 999, &is_over), 0);
        assert_int_equal(due(m, &live, 1000, &is_over), 1);
        classic_on_join(live.classic, &join, 1, &out);
    }
    classic_output_deinit(&out);
    group_deinit(&live);
}

/* How many minutes before the last command the newest state that is not newer than `age` is. */
static int64_t remembered(struct commit_history *h, const struct meta *m, int64_t age)
{
    int64_t found_ms = -1;
    struct image *i = commit_history_find(h, image_time_ms(m->image) - age * 60000, &found_ms);
    int64_t minutes = i != NULL ? (image_time_ms(m->image) - image_time_ms(i)) / 60000 : -1;

    if (i != NULL) {
        assert_int_equal(found_ms, image_time_ms(i));
        image_unref(i);
    }
    return minutes;
}

/* Both clocks of the node show the time of the last command. */
static void remember(struct commit_history *h, struct test_env *t, const struct meta *m)
{
    t->unix_ms = image_time_ms(m->image);
    t->now_ns = (uint64_t)t->unix_ms * 1000000;
    commit_history_add(h, m->image, 0);
}

/* A commit a minute for a week: eight states are near where one looks for them. */
static void history_reaches_back(void **state)
{
    struct meta *m = *state;
    struct test_env t;
    struct commit_history *h;
    int64_t before = -1;

    test_env_init(&t);
    h = commit_history_new(&t.env, 8);
    remember(h, &t, m); /* no group yet */
    assert_int_equal(remembered(h, m, 0), -1);
    for (int minute = 0; minute < 7 * 24 * 60; minute++) {
        m->now_ms += 60000;
        assert_int_equal(meta_do(m, commit(m, "g", 0, minute, "")), ERR_NONE);
        remember(h, &t, m);
        m->now_ms += 100;
        assert_int_equal(meta_do(m, commit(m, "g", 1, minute, "")), ERR_NONE);
        remember(h, &t, m); /* too soon */
    }
    for (int64_t age = 1; age < 3 * 24 * 60; age *= 4) {
        int64_t found = remembered(h, m, age);

        assert_in_range(found, age, 10 * age + 10);
        assert_true(found >= before);
        before = found;
    }
    assert_int_equal(remembered(h, m, 8 * 24 * 60), -1);

    /* While the wall clock is a year ahead, so is the history. Afterwards it is right again. */
    t.unix_ms += 365 * 24 * 3600000ll;
    assert_int_equal(remembered(h, m, 0), -1);
    t.unix_ms -= 365 * 24 * 3600000ll;
    assert_int_equal(remembered(h, m, 0), 0);
    commit_history_free(h);
    test_env_deinit(&t);
}

/* The state before a reset is kept within the interval, and outlasts the states around it. */
static void history_keeps_the_state_before_a_reset(void **state)
{
    struct meta *m = *state;
    struct commit_history *h;
    struct test_env t;

    test_env_init(&t);
    h = commit_history_new(&t.env, 4);
    for (int minute = 0; minute <= 100; minute++) {
        m->now_ms += 60000;
        assert_int_equal(meta_do(m, commit(m, "g", 0, minute, "")), ERR_NONE);
        remember(h, &t, m);
        if (minute == 50) {
            assert_int_equal(meta_do(m, commit(m, "g", 0, 7777, "")), ERR_NONE);
            commit_history_mark(h, m->image);
        }
    }

    int64_t found_ms = INT64_MAX;
    int states = 0, marked = 0;

    for (struct image *i; (i = commit_history_find(h, found_ms - 1, &found_ms)) != NULL; states++) {
        marked += image_index(m->image) - image_index(i) == 50;
        image_unref(i);
    }
    assert_int_equal(states, 4);
    assert_int_equal(marked, 1);
    commit_history_free(h);
    test_env_deinit(&t);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(shards_are_shared_out),
        T(adopted_offsets_come_before_all_others),
        T(deposed_coordinator_is_refused),
        T(offsets_are_kept_by_topic),
        T(removed_offsets_are_gone),
        T(decisions_replace_each_other),
        T(snapshot_holds_groups),
        T(groups_have_bounds),
        T(bytes_are_those_of_a_new_table),
        T(history_reaches_back),
        T(history_keeps_the_state_before_a_reset),
        T(offsets_expire_by_their_age),
        T(offsets_of_members_stay),
        T(offsets_of_an_empty_group_have_time),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
