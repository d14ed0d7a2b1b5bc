/* Q48: where the groups' offsets go when a leader reports that its log may have lost its end. */
#include "tests/support/c/meta_fixture.h"

#include "meta_group.pb-c.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/stale_position.h"
#include "raft-meta/groups/group_changes.h"

#define UNKNOWN (-1)

static const struct partition_image *now(const struct meta *m)
{
    return partition_of(m, "t", 0);
}

static struct topic_partition place_of(const struct meta *m, int32_t partition)
{
    return (struct topic_partition){image_topic(m->image, STR_LIT("t"))->id, partition};
}

static void set_level(struct meta *m, int16_t level)
{
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(m->image);
    m->image = i;
}

/* Topic "t" has two partitions with `replicas` replicas. Node 1 leads them. */
static struct meta *cluster_with(int replicas)
{
    struct meta *m = meta_new(3);
    MetaCommand *create = create_topic("t", -1, -1);

    set_level(m, LOG_LOSS_LEVEL);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE); /* the next change makes coordinators */
    assert_int_equal(meta_do(m, unfence(m, 3)), ERR_NONE);
    add_manual(create, 0, replicas, 1, 2);
    add_manual(create, 1, replicas, 1, 2);
    add_config(create, "unclean.leader.election.enable", "true");
    add_config(create, "min.insync.replicas", "1");
    assert_int_equal(meta_do(m, create), ERR_NONE);
    return m;
}

static int setup(void **state)
{
    *state = cluster_with(2);
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static void commit_as(struct meta *m, const char *group, int32_t partition, int64_t offset,
                      int32_t leader_epoch, bool follows_fetch)
{
    const struct group_shard *shard =
        &image_groups(m->image)->shards[group_shard_of(str_from(group))];
    MetaCommand *c = command_new(META_COMMAND__BODY_GROUP_BATCH);
    MetaGroupBatch__Item *item = xmalloc(sizeof *item);
    MetaCommitOffsets *b = xmalloc(sizeof *b);
    MetaCommitOffsets__Topic *t = xmalloc(sizeof *t);

    meta_commit_offsets__topic__init(t);
    t->topic_id = binary(image_topic(m->image, STR_LIT("t"))->id.b, sizeof(struct uuid));
    t->n_partitions = t->n_offsets = t->n_leader_epochs = 1;
    *(t->partitions = xmalloc(sizeof *t->partitions)) = partition;
    *(t->offsets = xmalloc(sizeof *t->offsets)) = offset;
    *(t->leader_epochs = xmalloc(sizeof *t->leader_epochs)) = leader_epoch;
    meta_commit_offsets__init(b);
    b->group = xstrdup(group);
    b->coordinator_epoch = shard->epoch;
    b->retention_ms = -1;
    b->follows_fetch = follows_fetch;
    b->n_topics = 1;
    *(b->topics = xmalloc(sizeof(void *))) = t;
    meta_group_batch__item__init(item);
    item->body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    item->commit = b;
    c->node = shard->node;
    meta_group_batch__init(c->group_batch = xmalloc(sizeof *c->group_batch));
    c->group_batch->n_items = 1;
    *(c->group_batch->items = xmalloc(sizeof(void *))) = item;
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

static struct committed_offset stored(const struct meta *m, const char *group, int32_t partition)
{
    struct topic_partition place = place_of(m, partition);
    struct committed_offset o;

    assert_true(
        group_image_offset(group_table_find(image_groups(m->image), str_from(group)), &place, &o));
    return o;
}

/* Returns the offset that is stored. */
static int64_t commit(struct meta *m, const char *group, int64_t offset, int32_t leader_epoch)
{
    commit_as(m, group, 0, offset, leader_epoch, false);
    return stored(m, group, 0).offset;
}

/* The other node leads alone and fails, so only `node` is left. */
static void elect_uncleanly(struct meta *m, int32_t node)
{
    if (!image_broker(m->image, node)->fenced)
        assert_int_equal(meta_do(m, fence(m, node)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3 - node)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, node)), ERR_NONE);
    assert_int_equal(now(m)->leader, node);
    assert_int_equal(now(m)->leader_recovery, LEADER_RECOVERING);
}

static MetaCommand *report(struct meta *m, int32_t last_epoch, int64_t high_watermark, int64_t end)
{
    MetaCommand *c = partition_change(m, now(m)->leader, -1, 1, now(m)->leader);
    MetaPartitionChange__LogReport *r = xmalloc(sizeof *r);

    meta_partition_change__log_report__init(r);
    r->last_epoch = last_epoch;
    r->high_watermark = high_watermark;
    r->end_offset = r->base_end_offset = end;
    c->partition_change->items[0]->has_leader_recovery = true;
    c->partition_change->items[0]->log_report = r;
    return c;
}

static void offsets_beyond_the_end_go_back_to_it(void **state)
{
    struct meta *m = *state;

    assert_int_equal(commit(m, "named", 150, 0), 150);
    assert_int_equal(commit(m, "unnamed", 150, UNKNOWN), 150);
    assert_int_equal(commit(m, "behind", 90, 0), 90);
    commit_as(m, "named", 1, 150, 0, false);
    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 80, 100)), ERR_NONE);
    assert_int_equal(now(m)->leader_recovery, LEADER_RECOVERED);
    assert_int_equal(stored(m, "named", 0).offset, 100);
    assert_int_equal(stored(m, "named", 0).leader_epoch, UNKNOWN);
    assert_int_equal(stored(m, "unnamed", 0).offset, 100);
    assert_int_equal(stored(m, "behind", 0).offset, 90);
    assert_int_equal(stored(m, "behind", 0).leader_epoch, 0);
    assert_int_equal(stored(m, "named", 1).offset, 150);
}

/* Node 1 has records of epoch 0 above offset 100 that were never committed. Node 2 wrote others. */
static void a_longer_log_that_may_differ_is_read_again(void **state)
{
    struct meta *m = *state;

    assert_int_equal(commit(m, "early", 120, UNKNOWN), 120);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(commit(m, "named", 150, now(m)->leader_epoch), 150);
    assert_int_equal(commit(m, "unnamed", 150, UNKNOWN), 150);
    assert_int_equal(commit(m, "stale", 150, 0), 150);
    meta_reload(m);
    assert_int_equal(stored(m, "unnamed", 0).leader_epoch, UNKNOWN);
    elect_uncleanly(m, 1);
    assert_int_equal(meta_do(m, report(m, 0, 100, 200)), ERR_NONE);
    assert_int_equal(stored(m, "named", 0).offset, 100);
    assert_int_equal(stored(m, "unnamed", 0).offset, 100);
    assert_int_equal(stored(m, "stale", 0).offset, 100);
    assert_int_equal(stored(m, "early", 0).offset, 120);
}

/* Node 1 had committed 200 records, and node 2 has replaced those from offset 100 on. */
static void a_log_that_was_given_up_comes_back(void **state)
{
    struct meta *m = *state;

    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 100, 100)), ERR_NONE);
    assert_int_equal(commit(m, "g", 150, now(m)->leader_epoch), 150);
    meta_reload(m);
    elect_uncleanly(m, 1);
    assert_int_equal(meta_do(m, report(m, 0, 200, 200)), ERR_NONE);
    assert_int_equal(stored(m, "g", 0).offset, 100);
    assert_int_equal(commit(m, "g", 180, 0), 180);
}

static void offsets_of_an_open_transaction_go_back_too(void **state)
{
    struct meta *m = *state;
    struct pending_offset p = {.place = place_of(m, 0),
                               .producer_id = 7,
                               .order = 1,
                               .value = {.offset = 150, .metadata = STR_LIT("later")}};
    struct image *i = image_edit(m->image);

    group_table_put_pending(image_edit_groups(i),
                            group_table_make(image_edit_groups(i), STR_LIT("g")), &p);
    image_unref(m->image);
    m->image = i;
    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 100, 100)), ERR_NONE);
    assert_true(
        group_image_pending(group_table_find(image_groups(m->image), STR_LIT("g")), &p, &p));
    assert_int_equal(p.value.offset, 100);
    assert_int_equal(p.value.metadata.len, 0);
}

static void only_a_late_commit_of_lost_records_is_moved(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    elect_uncleanly(m, 1);
    assert_int_equal(now(m)->leader_epoch, 3);
    assert_int_equal(meta_do(m, report(m, 1, 80, 100)), ERR_NONE);
    meta_reload(m);
    assert_int_equal(commit(m, "g", 150, 1), 100);
    assert_int_equal(commit(m, "g", 150, 2), 80);
    assert_int_equal(commit(m, "g", 90, 1), 90);
    assert_int_equal(commit(m, "g", 150, 3), 150);
    assert_int_equal(commit(m, "g", 151, UNKNOWN), 151);
    assert_int_equal(commit(m, "g", 152, 0), 152); /* as from a client that never sets the epoch */
    m->now_ms += LATE_COMMIT_MS + 1;
    assert_int_equal(commit(m, "g", 153, 1), 153);
}

/* Group "g" is a classic group with one member. */
static void begin_generation(struct meta *m)
{
    MetaClassicGroup r = META_CLASSIC_GROUP__INIT;
    const uint8_t own[] = {GROUP_RECORD_CLASSIC}, member[] = {GROUP_RECORD_CLASSIC_MEMBER, 'a'};
    struct image *i = image_edit(m->image);
    uint8_t packed[32];

    r.state_ms = m->now_ms += 1000;
    group_table_put_record(image_edit_groups(i), STR_LIT("g"), (struct bytes){own, 1},
                           (struct bytes){packed, (int32_t)meta_classic_group__pack(&r, packed)});
    group_table_put_record(image_edit_groups(i), STR_LIT("g"), (struct bytes){member, 2},
                           (struct bytes){packed, 0});
    image_unref(m->image);
    m->image = i;
}

static void a_generation_from_before_the_loss_cannot_commit_past_it(void **state)
{
    struct meta *m = *state;

    begin_generation(m);
    assert_int_equal(commit(m, "g", 90, UNKNOWN), 90);
    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 80, 100)), ERR_NONE);
    m->now_ms += LATE_COMMIT_MS + 1;
    assert_int_equal(commit(m, "g", 90, UNKNOWN), 90);
    assert_int_equal(commit(m, "g", 170, UNKNOWN), 90);
    assert_int_equal(commit(m, "g", 170, 0), 90);
    assert_int_equal(commit(m, "g", 120, now(m)->leader_epoch), 120);
    begin_generation(m);
    assert_int_equal(commit(m, "g", 170, UNKNOWN), 170);
}

/* Group "g" is a KIP-848 group whose one member has got its partitions now. */
static void assign_anew(struct meta *m)
{
    MetaConsumerGroup r = META_CONSUMER_GROUP__INIT;
    const uint8_t own[] = {GROUP_RECORD_CONSUMER}, member[] = {GROUP_RECORD_CONSUMER_MEMBER, 'a'};
    struct image *i = image_edit(m->image);
    uint8_t packed[32];

    r.state_ms = m->now_ms += 1000;
    group_table_put_record(image_edit_groups(i), STR_LIT("g"), (struct bytes){own, 1},
                           (struct bytes){packed, (int32_t)meta_consumer_group__pack(&r, packed)});
    group_table_put_record(image_edit_groups(i), STR_LIT("g"), (struct bytes){member, 2},
                           (struct bytes){packed, 0});
    image_unref(m->image);
    m->image = i;
}

static void a_consumer_group_from_before_the_loss_is_held(void **state)
{
    struct meta *m = *state;

    assign_anew(m);
    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 80, 100)), ERR_NONE);
    set_level(m, CAUTIOUS_REWIND_LEVEL);
    assert_int_equal(commit(m, "g", 170, UNKNOWN), 80);
    assert_int_equal(commit(m, "g", 120, now(m)->leader_epoch), 120);
    set_level(m, CAUTIOUS_REWIND_LEVEL - 1); /* An older coordinator would never end the hold. */
    assert_int_equal(commit(m, "g", 160, UNKNOWN), 160);
    set_level(m, CAUTIOUS_REWIND_LEVEL);
    assign_anew(m);
    assert_int_equal(commit(m, "g", 170, UNKNOWN), 170);
}

static void a_single_replica_keeps_what_its_log_has(void **state)
{
    struct meta *m = cluster_with(1);

    (void)state;
    for (int life = 2; life < 2 + 2 * LOG_LOSSES_MAX; life++) {
        MetaCommand *c = register_broker(1, (uint8_t)life);
        int32_t epoch = now(m)->leader_epoch;

        assert_int_equal(commit(m, "ahead", 100 * life + 50, UNKNOWN), 100 * life + 50);
        vouch_for(c->register_broker, 0, false);
        set_level(m, 0); /* The fixture's brokers name no features. */
        assert_int_equal(meta_do(m, c), ERR_NONE);
        set_level(m, LOG_LOSS_LEVEL);
        assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
        assert_int_equal(now(m)->leader_recovery, LEADER_RECOVERING);
        assert_int_equal(meta_do(m, report(m, epoch, 0, 100 * life)), ERR_NONE);
        assert_int_equal(stored(m, "ahead", 0).offset, 100 * life);
        assert_int_equal(now(m)->loss_count, MIN(life - 1, LOG_LOSSES_MAX));
    }
    meta_free(m);
}

static void a_report_that_is_not_due_changes_nothing(void **state)
{
    struct meta *m = *state;

    assert_int_equal(commit(m, "g", 150, 0), 150);
    assert_int_equal(meta_do(m, report(m, 0, 100, 100)), ERR_INVALID_REQUEST);
    elect_uncleanly(m, 2);

    MetaCommand *invalid = report(m, 0, 101, 100);

    assert_int_equal(command_level(invalid), LOG_LOSS_LEVEL);
    assert_int_equal(meta_do(m, invalid), ERR_INVALID_REQUEST);
    assert_int_equal(stored(m, "g", 0).offset, 150);
    assert_int_equal(now(m)->loss_count, 0);
}

static void recover(struct meta *m)
{
    struct recovery_options o = {.node_id = 1, .unix_ms = INT64_C(1800000000000)};
    struct errmsg why = {""};
    struct recovery r;

    assert_int_equal(recovery_make(m->image, &o, &r, &why), ERR_NONE);
    image_unref(m->image);
    m->image = r.image;
    m->index = image_index(r.image);
    meta_reload(m);
}

/* Only node 1 is back, and the controller elects it. */
static void elect_after_recovery(struct meta *m)
{
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);

    MetaCommand *c = partition_change(m, 1, -1, 0);
    MetaPartitionChange__Item *item = c->partition_change->items[0];

    c->partition_change->node = -1;
    item->has_isr = false;
    item->has_leader = item->last_known = true;
    item->leader = 1;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(now(m)->leader_recovery, LEADER_RECOVERING);
}

/* After the backup, an unclean election has replaced the records from offset 100 on. */
static void an_offset_from_a_backup_ends_with_the_backups_epochs(void **state)
{
    struct meta *m = *state;

    assert_int_equal(commit(m, "named", 150, 0), 150);
    assert_int_equal(commit(m, "unnamed", 150, UNKNOWN), 150);
    assert_int_equal(commit(m, "behind", 90, UNKNOWN), 90);
    recover(m);
    recover(m);
    assert_int_equal(now(m)->first_lost_epoch, 1);
    elect_after_recovery(m);
    assert_int_equal(commit(m, "newer", 170, 2), 170);

    MetaCommand *c = report(m, 2, 200, 200);

    c->partition_change->items[0]->log_report->base_end_offset = 100;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(stored(m, "named", 0).offset, 100);
    assert_int_equal(stored(m, "unnamed", 0).offset, 100);
    assert_int_equal(stored(m, "behind", 0).offset, 90);
    assert_int_equal(stored(m, "newer", 0).offset, 100);
    assert_int_equal(commit(m, "newer", 170, 2), 170);
    assert_int_equal(now(m)->first_lost_epoch, 0);
}

static void each_later_loss_bounds_what_an_epoch_shares(void **state)
{
    struct meta *m = *state;

    assert_int_equal(log_loss_shared_offset(now(m), 0), INT64_MAX);
    elect_uncleanly(m, 2);

    int32_t second = now(m)->leader_epoch;

    assert_int_equal(log_loss_shared_offset(now(m), 0), 0);
    assert_int_equal(meta_do(m, report(m, 0, 100, 100)), ERR_NONE);
    assert_int_equal(log_loss_shared_offset(now(m), 0), 100);
    assert_int_equal(log_loss_shared_offset(now(m), second), INT64_MAX);
    elect_uncleanly(m, 1);
    assert_int_equal(meta_do(m, report(m, 0, 200, 200)), ERR_NONE);
    assert_int_equal(log_loss_shared_offset(now(m), second), 100);
    assert_int_equal(log_loss_shared_offset(now(m), now(m)->leader_epoch + 1), 0);
}

/* Q49: node 2 returns late, and has seen a recovery that had jumped further. */
static void a_node_raises_the_epochs_above_those_that_it_knows(void **state)
{
    struct meta *m = *state;

    recover(m);
    elect_after_recovery(m);
    assert_int_equal(meta_do(m, report(m, 0, 0, 0)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("new", 1, 1)), ERR_NONE);

    int32_t lost = now(m)->leader_epoch + 2 * RECOVERY_EPOCH_JUMP + 7;
    MetaCommand *c = unfence(m, 2);

    c->unfence_broker->lost_leader_epoch = lost;
    assert_int_equal(command_level(c), LOG_LOSS_LEVEL);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_true(now(m)->leader_epoch > lost);
    assert_true(partition_of(m, "t", 1)->leader_epoch > lost);
    assert_int_equal(partition_of(m, "new", 0)->leader_epoch, 0);
    assert_int_equal(meta_do(m, report(m, lost - 7, 50, 50)), ERR_NONE);
    meta_reload(m);
    /* The records of the first recovery are not those that the log has now. */
    assert_int_equal(log_loss_shared_offset(now(m), lost), 0);
    assert_int_equal(log_loss_shared_offset(now(m), now(m)->leader_epoch), INT64_MAX);
}

/* ---- a consumer's position from before a loss ---- */

static void a_held_commit_keeps_the_epoch_of_the_stored_offset(void **state)
{
    struct meta *m = *state;

    set_level(m, CAUTIOUS_REWIND_LEVEL);
    begin_generation(m);
    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 100, 100)), ERR_NONE);
    assert_int_equal(commit(m, "g", 150, now(m)->leader_epoch), 150);
    assert_int_equal(commit(m, "g", 180, UNKNOWN), 150);
    assert_int_equal(commit(m, "g", 180, 0), 150);
    elect_uncleanly(m, 1); /* Its records above offset 100 are those that were given up. */
    assert_int_equal(meta_do(m, report(m, 0, 200, 200)), ERR_NONE);
    assert_int_equal(stored(m, "g", 0).offset, 100);
}

/* Each new leader continues the log of the one before, which had 100 records fewer. */
static void lose_nothing(struct meta *m, int count)
{
    for (int64_t end = 200; count-- > 0; end += 100) {
        int32_t epoch = now(m)->leader_epoch;

        elect_uncleanly(m, 3 - now(m)->leader);
        assert_int_equal(meta_do(m, report(m, epoch, end, end)), ERR_NONE);
    }
}

static void a_merged_loss_still_moves_a_late_commit(void **state)
{
    struct meta *m = *state;

    set_level(m, CAUTIOUS_REWIND_LEVEL);
    m->now_ms += LATE_COMMIT_MS; /* The time 0 must not be recent. */
    elect_uncleanly(m, 2);
    assert_int_equal(meta_do(m, report(m, 0, 100, 100)), ERR_NONE);
    lose_nothing(m, LOG_LOSSES_MAX);
    assert_int_equal(commit(m, "g", 150, 0), 100);
}

static void a_recent_claim_is_not_merged(void **state)
{
    struct meta *m = *state;
    struct topic_partition place = place_of(m, 0);
    struct log_losses forks = {.v = NULL};

    set_level(m, CAUTIOUS_REWIND_LEVEL);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);

    struct fsm_step *s = fsm_begin(m->image, ++m->index);

    fsm_note_fork(s, &place, 50, true, &forks);
    fsm_rewind_to_losses(s, &forks);
    (void)fsm_finish(s);
    image_unref(m->image);
    m->image = image_ref(fsm_step_image(s));
    fsm_step_free(s);
    lose_nothing(m, LOG_LOSSES_MAX);
    assert_int_equal(stale_position_limit(m->image, now(m), 0, true), 50);
}

/* The rules for an unknown loss must not hold back the groups that go on in the usual way. */
static void only_a_consumer_that_has_outlived_a_recovery_is_held(void **state)
{
    struct meta *m = *state;

    set_level(m, CAUTIOUS_REWIND_LEVEL);
    assert_int_equal(commit(m, "g", 20, 0), 20);
    assert_int_equal(commit(m, "assigned", 20, 0), 20);
    recover(m);
    elect_after_recovery(m);
    assert_int_equal(commit(m, "assigned", 50, 2), 20);

    MetaCommand *c = report(m, 4, 200, 200);

    c->partition_change->items[0]->log_report->base_end_offset = 30;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    begin_generation(m);
    assert_int_equal(commit(m, "g", 50, 2), 50);
    assert_int_equal(commit(m, "assigned", 50, 2), 20);
    commit_as(m, "assigned", 0, 55, 2, true);
    assert_int_equal(stored(m, "assigned", 0).offset, 55);
    assert_int_equal(commit(m, "assigned", 60, UNKNOWN), 60); /* as the operator's reset does */
    assert_int_equal(commit(m, "assigned", 150, 4), 150);
    commit_as(m, "assigned", 0, 250, 5, true); /* It may have fetched another partition's offset. */
    assert_int_equal(stored(m, "assigned", 0).offset, 200);
    m->now_ms += LATE_COMMIT_MS + 1;
    assert_int_equal(commit(m, "assigned", 160, 2), 160);
}

/* The adopted log ends at 18, and a consumer that has outlived the metadata has read to 19. */
static void an_adopted_log_bounds_late_commits(UNUSED void **state)
{
    struct meta *m = meta_new(3);
    MetaCommand *create = create_topic("t", -1, -1);

    set_level(m, CAUTIOUS_REWIND_LEVEL);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 3)), ERR_NONE);
    add_manual(create, 0, 1, 1);
    create->create_topics->topics[0]->manual[0]->leader_epoch = RECOVERY_EPOCH_JUMP + 5;
    create->create_topics->topics[0]->may_lack_end = true;
    assert_int_equal(meta_do(m, create), ERR_NONE);
    assert_true(log_loss_awaits_report(m->image, now(m)));
    meta_reload(m);
    commit_as(m, "early", 0, 19, 4, true);
    assert_int_equal(stored(m, "early", 0).offset, 19);
    assert_int_equal(commit(m, "outlived", 7, 2), 0);
    assert_int_equal(meta_do(m, report(m, 4, 18, 18)), ERR_NONE);
    assert_int_equal(stored(m, "early", 0).offset, 18);
    assert_int_equal(commit(m, "late", 19, 4), 18);
    /* The lost metadata may have had a loss that took the records of epoch 2. */
    assert_int_equal(commit(m, "outlived", 7, 2), 0);
    commit_as(m, "new", 0, 7, 2, true);
    assert_int_equal(stored(m, "new", 0).offset, 7);
    assert_int_equal(commit(m, "new", 30, now(m)->leader_epoch), 30);
    m->now_ms += LATE_COMMIT_MS + 1;
    assert_int_equal(commit(m, "outlived", 7, 2), 7);
    meta_free(m);
}

/* ---- what the last known members confirm ---- */

/* All three nodes have a replica. The last record has epoch 0, and the leader epoch is 2. */
static struct meta *quiet_cluster(int16_t level)
{
    struct meta *m = meta_new(3);
    MetaCommand *create = create_topic("t", -1, -1);

    set_level(m, level);
    add_manual(create, 0, 3, 1, 2, 3);
    add_config(create, "min.insync.replicas", "1");
    assert_int_equal(meta_do(m, create), ERR_NONE);
    for (int32_t node = 1; node <= 2; node++) {
        assert_int_equal(meta_do(m, fence(m, node)), ERR_NONE);
        assert_int_equal(meta_do(m, unfence(m, node)), ERR_NONE);
        assert_int_equal(meta_do(m, partition_change(m, now(m)->leader, -1, 3, 1, 2, 3)), ERR_NONE);
    }
    assert_int_equal(now(m)->leader_epoch, 2);
    return m;
}

/* The nodes restart in the order of their ids, so node 3 leaves the ISR last. */
static void lose_power(struct meta *m)
{
    int16_t level = image_feature(m->image, "fluxmq.version");

    for (int32_t node = 1; node <= 3; node++) {
        MetaCommand *c = register_broker(node, (uint8_t)(m->index % 150 + 2));

        vouch_for(c->register_broker, 0, false);
        set_level(m, 0); /* The fixture's brokers name no features. */
        assert_int_equal(meta_do(m, c), ERR_NONE);
        set_level(m, level);
    }
    for (int32_t node = 1; node <= 3; node++)
        assert_int_equal(meta_do(m, unfence(m, node)), ERR_NONE);
    assert_true(partition_is_lost(now(m)));
}

static void report_end(struct meta *m, int32_t node, int32_t last_epoch, int64_t end)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_REPLICA_ENDS);
    MetaReplicaEnds__Item *item = xmalloc(sizeof *item);

    meta_replica_ends__item__init(item);
    item->topic_id = binary(image_topic(m->image, STR_LIT("t"))->id.b, sizeof(struct uuid));
    item->last_epoch = last_epoch;
    item->end_offset = end;
    item->reached = last_epoch < 0 && end == 0 ? -1 : end;
    meta_replica_ends__init(c->replica_ends = xmalloc(sizeof *c->replica_ends));
    c->replica_ends->node = node;
    c->replica_ends->broker_epoch = image_broker(m->image, node)->epoch;
    c->replica_ends->n_items = 1;
    *(c->replica_ends->items = xmalloc(sizeof(void *))) = item;
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

static void elect_longest(struct meta *m)
{
    MetaCommand *c = partition_change(m, 1, -1, 0);
    MetaPartitionChange__Item *item = c->partition_change->items[0];

    c->partition_change->node = -1;
    item->has_isr = false;
    item->has_leader = item->last_known = true;
    item->leader = last_known_longest(m->image, now(m));
    assert_int_equal(meta_do(m, c), ERR_NONE);
    meta_reload(m);
}

/* The three logs end in epoch 0, and the new leader has no checkpoint of its high watermark. */
static void come_back_with(struct meta *m, int64_t end_1, int64_t end_2, int64_t end_3)
{
    lose_power(m);
    report_end(m, 1, 0, end_1);
    report_end(m, 2, 0, end_2);
    report_end(m, 3, 0, end_3);
    meta_reload(m);
    elect_longest(m);
    assert_int_equal(meta_do(m, report(m, 0, 0, MAX(end_1, MAX(end_2, end_3)))), ERR_NONE);
    assert_int_equal(now(m)->last_known_elr_count, 0);
}

static void a_group_stays_if_every_log_is_whole(UNUSED void **state)
{
    struct meta *m = quiet_cluster(CONFIRMED_LOG_LEVEL);
    struct pending_offset p = {
        .place = place_of(m, 0),
        .producer_id = 7,
        .order = 1,
        .value = {.offset = 500, .partition_leader_epoch = 2, .metadata = STR_EMPTY}};
    struct image *i = image_edit(m->image);

    group_table_put_pending(image_edit_groups(i),
                            group_table_make(image_edit_groups(i), STR_LIT("open")), &p);
    image_unref(m->image);
    m->image = i;
    for (int crashes = 0; crashes < 2 * LOG_LOSSES_MAX; crashes++) {
        assert_int_equal(commit(m, "named", 500, 0), 500);
        assert_int_equal(commit(m, "current", 500, now(m)->leader_epoch), 500);
        assert_int_equal(commit(m, "unnamed", 400, UNKNOWN), 400);
        come_back_with(m, 500, 500, 500);
        assert_int_equal(stored(m, "named", 0).offset, 500);
        assert_int_equal(stored(m, "current", 0).offset, 500);
        assert_int_equal(stored(m, "unnamed", 0).offset, 400);
        assert_true(
            group_image_pending(group_table_find(image_groups(m->image), STR_LIT("open")), &p, &p));
        assert_int_equal(p.value.offset, 500);
        assert_int_equal(log_loss_shared_offset(now(m), 2), 500); /* for share groups */
    }
    meta_free(m);
}

/* Returns where a group at offset 150 goes on. `absent` has left the ISR before, or is 0. */
static int64_t offset_after(int16_t level, int32_t absent, int64_t end_1, int64_t end_2,
                            int64_t end_3)
{
    struct meta *m = quiet_cluster(level);

    if (absent != 0)
        assert_int_equal(meta_do(m, fence(m, absent)), ERR_NONE);
    assert_int_equal(commit(m, "g", 150, 0), 150);
    come_back_with(m, end_1, end_2, end_3);

    int64_t offset = stored(m, "g", 0).offset;

    meta_free(m);
    return offset;
}

static void a_group_stays_as_far_as_the_members_confirm_the_log(UNUSED void **state)
{
    assert_int_equal(offset_after(CONFIRMED_LOG_LEVEL - 1, 0, 150, 150, 150), 0);
    /* Node 1 lags, or has records that were never committed. */
    assert_int_equal(offset_after(CONFIRMED_LOG_LEVEL, 1, 20, 150, 150), 150);
    assert_int_equal(offset_after(CONFIRMED_LOG_LEVEL, 1, 200, 150, 150), 150);
    /* The others have lost the records with which they had replaced those. */
    assert_int_equal(offset_after(CONFIRMED_LOG_LEVEL, 1, 200, 100, 100), 100);
    /* Node 3 left last, but its disk may be an old snapshot. */
    assert_int_equal(offset_after(CONFIRMED_LOG_LEVEL, 0, 100, 100, 200), 100);
}

static void assert_unconfirmed(struct meta *m, int32_t last_epoch)
{
    elect_longest(m);
    assert_int_equal(meta_do(m, report(m, last_epoch, 30, 200)), ERR_NONE);
    assert_int_equal(stored(m, "g", 0).offset, 30);
    meta_free(m);
}

static struct meta *lost_after_commit(void)
{
    struct meta *m = quiet_cluster(CONFIRMED_LOG_LEVEL);

    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(commit(m, "g", 150, UNKNOWN), 150);
    lose_power(m);
    return m;
}

static void other_reports_confirm_nothing(UNUSED void **state)
{
    struct meta *m = lost_after_commit();

    report_end(m, 1, 0, 200); /* The replica that left last has not reported. */
    report_end(m, 2, 0, 200);
    assert_unconfirmed(m, 0);

    m = lost_after_commit();
    report_end(m, 1, 1, 200); /* The members end in another epoch. */
    report_end(m, 2, 0, 200);
    report_end(m, 3, 0, 200);
    assert_unconfirmed(m, 1);

    m = lost_after_commit();
    report_end(m, 1, 0, 200); /* This leader fails before the groups are moved to its log. */
    elect_longest(m);
    lose_power(m);
    report_end(m, 1, 0, 200);
    assert_unconfirmed(m, 0);
}

/* A consumer from before the first election may have read other records from offset 100 on. */
static void a_confirmed_log_does_not_hide_an_earlier_loss(UNUSED void **state)
{
    struct meta *m = quiet_cluster(CONFIRMED_LOG_LEVEL);

    come_back_with(m, 200, 100, 100);
    for (int crashes = 0; crashes < 2 * LOG_LOSSES_MAX; crashes++) {
        assert_int_equal(commit(m, "g", 200, UNKNOWN), 200);
        come_back_with(m, 200, 200, 200);
        assert_int_equal(stored(m, "g", 0).offset, 200);
        assert_int_equal(log_loss_shared_offset(now(m), 2), 100);
    }
    meta_free(m);
}

/* ---- the elections that may lose synced records (R28) ---- */

static void an_election_without_a_comparison_is_lossy(void **state)
{
    struct meta *m = *state;

    elect_uncleanly(m, 2);
    assert_int_equal(now(m)->lossy_epoch, 0);
    set_level(m, LOSSY_EPOCH_LEVEL);
    elect_uncleanly(m, 1);
    meta_reload(m);
    assert_int_equal(now(m)->lossy_epoch, now(m)->leader_epoch);
}

static void a_comparison_of_all_logs_is_not_lossy(UNUSED void **state)
{
    struct meta *m = quiet_cluster(LOSSY_EPOCH_LEVEL);

    come_back_with(m, 100, 500, 300);
    assert_int_equal(now(m)->lossy_epoch, 0);
    lose_power(m);
    report_end(m, 1, 0, 500);
    report_end(m, 2, -1, 0); /* its disk is new */
    report_end(m, 3, 0, 500);
    elect_longest(m);
    assert_int_equal(now(m)->lossy_epoch, now(m)->leader_epoch);
    meta_free(m);
}

/* Node 3 reports, and is fenced before the election. */
static bool is_lossy_without_node_3(int32_t last_epoch, int64_t end)
{
    struct meta *m = quiet_cluster(LOSSY_EPOCH_LEVEL);

    lose_power(m);
    report_end(m, 1, 1, 500);
    report_end(m, 2, 1, 400);
    report_end(m, 3, last_epoch, end);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    elect_longest(m);
    assert_int_equal(now(m)->leader, 1);

    bool is_lossy = now(m)->lossy_epoch == now(m)->leader_epoch;

    meta_free(m);
    return is_lossy;
}

static void an_election_that_passes_over_a_longer_log_is_lossy(UNUSED void **state)
{
    assert_true(is_lossy_without_node_3(1, 501));
    assert_true(is_lossy_without_node_3(2, 100));
    assert_false(is_lossy_without_node_3(1, 500));
    assert_false(is_lossy_without_node_3(0, 900));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(offsets_beyond_the_end_go_back_to_it),
        TEST(a_longer_log_that_may_differ_is_read_again),
        TEST(a_log_that_was_given_up_comes_back),
        TEST(offsets_of_an_open_transaction_go_back_too),
        TEST(only_a_late_commit_of_lost_records_is_moved),
        TEST(a_generation_from_before_the_loss_cannot_commit_past_it),
        TEST(a_consumer_group_from_before_the_loss_is_held),
        TEST(a_single_replica_keeps_what_its_log_has),
        TEST(a_report_that_is_not_due_changes_nothing),
        TEST(an_offset_from_a_backup_ends_with_the_backups_epochs),
        TEST(each_later_loss_bounds_what_an_epoch_shares),
        TEST(a_node_raises_the_epochs_above_those_that_it_knows),
        TEST(a_held_commit_keeps_the_epoch_of_the_stored_offset),
        TEST(a_merged_loss_still_moves_a_late_commit),
        TEST(a_recent_claim_is_not_merged),
        TEST(only_a_consumer_that_has_outlived_a_recovery_is_held),
        cmocka_unit_test(an_adopted_log_bounds_late_commits),
        TEST(a_group_stays_if_every_log_is_whole),
        TEST(a_group_stays_as_far_as_the_members_confirm_the_log),
        TEST(other_reports_confirm_nothing),
        TEST(a_confirmed_log_does_not_hide_an_earlier_loss),
        TEST(an_election_without_a_comparison_is_lossy),
        TEST(a_comparison_of_all_logs_is_not_lossy),
        TEST(an_election_that_passes_over_a_longer_log_is_lossy),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
