/* Share partitions in the state machine, in snapshots and after a recovery. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/groups/group_changes.h"
#include "raft-meta/image/image_usage.h"
#include "raft-meta/image/share_table.h"

#define CREATE  META_COMMAND__BODY_CREATE_SHARES
#define ADVANCE META_COMMAND__BODY_ADVANCE_SHARES

#define assert_applies(m, c) assert_int_equal(meta_do(m, c), ERR_NONE)

/* ---- commands ---- */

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

static struct topic_partition place_of(const struct meta *m, const char *topic, int32_t partition)
{
    return (struct topic_partition){image_topic(m->image, str_from(topic))->id, partition};
}

static ProtobufCBinaryData id_of(const struct meta *m, const char *topic)
{
    return binary(image_topic(m->image, str_from(topic))->id.b, sizeof(struct uuid));
}

static const struct share_image *share_of(const struct meta *m, const char *group,
                                          int32_t partition)
{
    const struct topic_partition place = place_of(m, "t", partition);

    return share_table_find(image_shares(m->image), str_from(group), &place);
}

static MetaCommand *batch_of(const struct meta *m, const char *group, int32_t *coordinator_epoch)
{
    const struct group_shard *shard =
        &image_groups(m->image)->shards[group_shard_of(str_from(group))];
    MetaCommand *c = command_new(META_COMMAND__BODY_GROUP_BATCH);

    c->node = shard->node;
    *coordinator_epoch = shard->epoch;
    c->group_batch = new_message(&meta_group_batch__descriptor);
    c->group_batch->items = list_of(new_message(&meta_group_batch__item__descriptor));
    c->group_batch->n_items = 1;
    return c;
}

/* Stores an empty record. If `key` is NULL, it deletes the group. */
static MetaCommand *change(const struct meta *m, const char *group, const char *key)
{
    MetaGroupChange *body = new_message(&meta_group_change__descriptor);
    MetaCommand *c = batch_of(m, group, &body->coordinator_epoch);

    body->group = xstrdup(group);
    body->forget = key == NULL;
    if (key != NULL) {
        body->records = list_of(new_message(&meta_group_change__record__descriptor));
        body->records[body->n_records++]->key = binary(key, strlen(key));
    }
    c->group_batch->items[0]->body_case = META_GROUP_BATCH__ITEM__BODY_CHANGE;
    c->group_batch->items[0]->change = body;
    return c;
}

static MetaCommand *commit(const struct meta *m, const char *group)
{
    MetaCommitOffsets *body = new_message(&meta_commit_offsets__descriptor);
    MetaCommitOffsets__Topic *t = new_message(&meta_commit_offsets__topic__descriptor);
    MetaCommand *c = batch_of(m, group, &body->coordinator_epoch);

    t->topic_id = id_of(m, "t");
    t->partitions = xcalloc(1, sizeof *t->partitions);
    t->offsets = xcalloc(1, sizeof *t->offsets);
    t->leader_epochs = xcalloc(1, sizeof *t->leader_epochs);
    body->n_topics = t->n_partitions = t->n_offsets = t->n_leader_epochs = 1;
    body->group = xstrdup(group);
    body->topics = list_of(t);
    c->group_batch->items[0]->body_case = META_GROUP_BATCH__ITEM__BODY_COMMIT;
    c->group_batch->items[0]->commit = body;
    return c;
}

/* What the present leader of a partition of "t" proposes. */
static MetaCommand *base(const struct meta *m, MetaCommand__BodyCase type, const char *group,
                         int32_t partition, int64_t offset)
{
    MetaShareBases__Item *item = new_message(&meta_share_bases__item__descriptor);
    const struct share_image *share = share_of(m, group, partition);
    MetaCommand *c = command_new(type);

    item->group = binary(group, strlen(group));
    item->topic_id = id_of(m, "t");
    item->partition = partition;
    item->leader_epoch = partition_of(m, "t", partition)->leader_epoch;
    item->state_epoch = share != NULL ? share->state_epoch : 0;
    item->base_offset = offset;
    item->base_leader_epoch = -1;
    c->node = partition_of(m, "t", partition)->leader;
    c->create_shares = new_message(&meta_share_bases__descriptor);
    c->create_shares->items = list_of(item);
    c->create_shares->n_items = 1;
    return c;
}

static MetaCommand *alter(const char *group)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ALTER_SHARES);

    c->alter_shares = new_message(&meta_alter_shares__descriptor);
    c->alter_shares->group = xstrdup(group);
    return c;
}

/* Resets the first `count` partitions. */
static MetaCommand *reset(const struct meta *m, const char *group, const char *topic, size_t count,
                          int64_t offset)
{
    MetaAlterShares__Reset *r = new_message(&meta_alter_shares__reset__descriptor);
    MetaCommand *c = alter(group);

    r->topic_id = id_of(m, topic);
    r->partitions = xcalloc(count, sizeof *r->partitions);
    r->offsets = xcalloc(count, sizeof *r->offsets);
    r->n_partitions = r->n_offsets = count;
    for (size_t k = 0; k < count; k++) {
        r->partitions[k] = (int32_t)k;
        r->offsets[k] = offset;
    }
    c->alter_shares->resets = list_of(r);
    c->alter_shares->n_resets = 1;
    return c;
}

static MetaCommand *delete_offsets(const struct meta *m, const char *group)
{
    MetaCommand *c = alter(group);

    c->alter_shares->deleted_topics = xmalloc(sizeof(ProtobufCBinaryData));
    c->alter_shares->deleted_topics[c->alter_shares->n_deleted_topics++] = id_of(m, "t");
    return c;
}

/* ---- the fixture ---- */

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

/* The topics "t" and "u" have three partitions, and "g" is an empty share group. */
static int setup(void **state)
{
    struct meta *m = meta_new(3);

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), SHARE_GROUPS_LEVEL);
    assert_applies(m, fence(m, 3)); /* this assigns the coordinators */
    assert_applies(m, unfence(m, 3));
    assert_applies(m, create_topic("t", 3, 3));
    assert_applies(m, create_topic("u", 3, 3));
    assert_applies(m, change(m, "g", "H"));
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static void recover(struct meta *m)
{
    const struct recovery_options o = {
        .node_id = 1, .directory_id = {{1}}, .may_be_unformed = true};
    struct recovery r;
    struct errmsg why;

    assert_int_equal(recovery_make(m->image, &o, &r, &why), ERR_NONE);
    image_unref(m->image);
    m->image = r.image;
    m->index = image_index(r.image);
    meta_reload(m);
}

static enum share_standing standing(const struct meta *m, int32_t partition, uint64_t state_epoch)
{
    const struct topic_partition place = place_of(m, "t", partition);

    return share_table_standing(m->image, STR_LIT("g"), &place, state_epoch);
}

/* ---- tests ---- */

static void creation_needs_a_share_group_and_keeps_an_entry(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, base(m, CREATE, "none", 0, 5)), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(meta_do(m, base(m, CREATE, "g", 0, -1)), ERR_INVALID_REQUEST);
    assert_applies(m, base(m, CREATE, "g", 0, 5));
    assert_applies(m, base(m, CREATE, "g", 0, 9));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 5);
    assert_int_equal(share_of(m, "g", 0)->state_epoch, m->index - 1);
    assert_null(share_of(m, "g", -1));
}

static void an_added_partition_starts_at_zero(void **state)
{
    struct meta *m = *state;

    assert_applies(m, base(m, CREATE, "g", 1, 5));
    assert_applies(m, create_partitions("t", 4));
    assert_applies(m, base(m, CREATE, "g", 0, 6));
    meta_reload(m);
    assert_applies(m, base(m, CREATE, "g", 3, 7));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 6);
    assert_int_equal(share_of(m, "g", 3)->base_offset, 0);
}

static void only_the_leader_moves_a_base_within_its_state_epoch(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, base(m, ADVANCE, "g", 0, 5)), ERR_FENCED_STATE_EPOCH);
    assert_applies(m, base(m, CREATE, "g", 0, 5));

    MetaCommand *late = base(m, ADVANCE, "g", 0, 90);

    assert_applies(m, reset(m, "g", "t", 1, 20));
    assert_int_equal(meta_do(m, late), ERR_FENCED_STATE_EPOCH);
    late = base(m, ADVANCE, "g", 0, 90);
    assert_applies(m, fence(m, late->node));
    late->node = partition_of(m, "t", 0)->leader;
    assert_int_equal(meta_do(m, late), ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(share_of(m, "g", 0)->base_offset, 20);

    assert_applies(m, base(m, ADVANCE, "g", 0, 10)); /* as after a truncation */
    assert_int_equal(share_of(m, "g", 0)->base_offset, 10);
    assert_int_equal(share_of(m, "g", 0)->base_leader_epoch, 1);
}

static void operators_change_only_an_empty_share_group(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, delete_offsets(m, "new")), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(meta_do(m, reset(m, "new", "t", 2, -1)), ERR_INVALID_REQUEST);
    assert_applies(m, reset(m, "new", "t", 2, 4));
    meta_reload(m);
    assert_true(fsm_is_share_group(m->image, STR_LIT("new")));
    assert_applies(m, change(m, "new", "hmember"));
    assert_int_equal(meta_do(m, reset(m, "new", "t", 2, 0)), ERR_NON_EMPTY_GROUP);
    assert_int_equal(meta_do(m, delete_offsets(m, "new")), ERR_NON_EMPTY_GROUP);
    assert_int_equal(share_of(m, "new", 1)->base_offset, 4);
}

static void a_share_group_never_mixes_with_another_kind(void **state)
{
    struct meta *m = *state;

    assert_applies(m, commit(m, "offsets"));
    assert_applies(m, change(m, "classic", "g"));
    assert_int_equal(meta_do(m, change(m, "offsets", "H")), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(meta_do(m, change(m, "classic", "H")), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(meta_do(m, reset(m, "offsets", "t", 1, 0)), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(meta_do(m, change(m, "g", "G")), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(meta_do(m, commit(m, "g")), ERR_GROUP_ID_NOT_FOUND);
}

static void its_records_need_the_level_in_both_kinds_of_batch(void **state)
{
    MetaCommand *c = change(*state, "g", "hmember");

    assert_int_equal(command_level(c), SHARE_GROUPS_LEVEL);
    c->body_case = META_COMMAND__BODY_TXN_BATCH;
    assert_int_equal(command_level(c), SHARE_GROUPS_LEVEL);
    meta_command__free_unpacked(c, NULL);
}

static void entries_go_with_their_group_or_topic(void **state)
{
    struct meta *m = *state;
    const char *const groups[] = {"g", "g2", "h"};
    MetaCommand *expiry = change(m, "g", NULL);

    for (size_t k = 0; k < ARRAY_COUNT(groups); k++) {
        assert_applies(m, reset(m, groups[k], "t", 3, 1));
        assert_applies(m, reset(m, groups[k], "u", 2, 1));
    }

    struct image *old = image_ref(m->image);
    const uint64_t digest = snapshot_digest(old);

    expiry->group_batch->items[0]->change->only_if_unused = true;
    assert_applies(m, expiry);
    assert_int_equal(image_shares(m->image)->count, 15);
    assert_applies(m, change(m, "g", NULL));
    assert_int_equal(image_shares(m->image)->count, 10);
    assert_applies(m, delete_topic("u"));
    assert_applies(m, delete_offsets(m, "h"));
    assert_int_equal(image_shares(m->image)->count, 3);
    assert_non_null(share_of(m, "g2", 2));
    assert_applies(m, delete_topic("t"));
    assert_int_equal(image_shares(m->image)->bytes, 0);
    assert_true(str_is_null(share_table_next_group(image_shares(m->image), STR_NULL)));
    assert_int_equal(snapshot_digest(old), digest);
    image_unref(old);
}

static void a_reset_beyond_a_limit_changes_nothing(void **state)
{
    struct meta *m = *state;

    image_edit_shares(edit(m))->count = SHARE_PARTITIONS_MAX - 2;
    assert_int_equal(meta_do(m, reset(m, "new", "t", 3, 1)), ERR_POLICY_VIOLATION);
    assert_null(share_of(m, "new", 0));
    assert_false(fsm_is_share_group(m->image, STR_LIT("new")));
    assert_applies(m, reset(m, "g", "t", 2, 1));
    assert_int_equal(meta_do(m, base(m, CREATE, "g", 2, 0)), ERR_GROUP_MAX_SIZE_REACHED);

    image_edit_shares(edit(m))->count = 2;
    image_edit_shares(m->image)->bytes = (int64_t)768 << 20;
    assert_int_equal(meta_do(m, base(m, CREATE, "g", 2, 0)), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(meta_do(m, reset(m, "g", "t", 3, 1)), ERR_POLICY_VIOLATION);
    assert_applies(m, reset(m, "g", "t", 2, 7));
    assert_applies(m, base(m, ADVANCE, "g", 0, 8));
}

static void the_usage_covers_the_snapshot_of_a_wide_topic(void **state)
{
    struct meta *m = *state;
    char *group = memset(xcalloc(1, GROUP_ID_MAX + 1), 'x', GROUP_ID_MAX);
    size_t before, after;

    assert_applies(m, create_partitions("t", 4097));
    assert_applies(m, change(m, group, "H"));
    m->index = UINT64_C(1) << 52;
    free(flat(m->image, &before));
    assert_applies(m, reset(m, group, "t", 4097, INT64_MAX));
    free(flat(m->image, &after));

    const int64_t usage = image_usage(m->image).client_bytes;

    assert_in_range(after - before, 2 * GROUP_ID_MAX, image_shares(m->image)->bytes);
    meta_reload(m);
    assert_int_equal(image_usage(m->image).client_bytes, usage);
    assert_int_equal(share_of(m, group, 4096)->base_offset, INT64_MAX);
    assert_int_equal(share_of(m, group, 4096)->state_epoch, m->index);
    assert_true(share_of(m, group, 4096)->was_reset);
    free(group);
}

static void a_recovery_orphans_only_the_lost_state_epochs(void **state)
{
    struct meta *m = *state;

    assert_applies(m, reset(m, "g", "t", 1, 5));

    const uint64_t kept = m->index, lost = kept + 1;

    recover(m);
    recover(m);
    assert_int_equal(standing(m, 0, kept), SHARE_STANDING_CURRENT);
    assert_int_equal(standing(m, 0, kept - 1), SHARE_STANDING_OBSOLETE);
    assert_int_equal(standing(m, 1, kept), SHARE_STANDING_OBSOLETE);
    assert_int_equal(standing(m, 3, lost), SHARE_STANDING_OBSOLETE);
    assert_int_equal(standing(m, 0, lost), SHARE_STANDING_ORPHANED);
    assert_int_equal(standing(m, 1, lost), SHARE_STANDING_ORPHANED);
    assert_int_equal(standing(m, 1, m->index + 1), SHARE_STANDING_ORPHANED);

    assert_applies(m, reset(m, "g", "t", 2, 0));
    assert_int_equal(standing(m, 1, lost), SHARE_STANDING_OBSOLETE);
    /* SH3: a store whose image is behind must never delete the record of a later reset. */
    assert_int_equal(standing(m, 1, m->index + 1), SHARE_STANDING_ORPHANED);
    for (int k = 0; k < SHARE_RECOVERIES_MAX; k++)
        recover(m);
    assert_int_equal(standing(m, 2, lost), SHARE_STANDING_OBSOLETE);
}

/* An older release must be able to read the result. */
static void a_recovery_below_the_level_notes_nothing(void **state)
{
    struct meta *m = *state;

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), SHARE_GROUPS_LEVEL - 1);
    recover(m);
    assert_null(share_table_lost(image_shares(m->image), 0));
}

static MetaCommand *import_of(const struct meta *m, const char *group, int32_t partition,
                              int64_t offset)
{
    MetaCommand *c = base(m, CREATE, group, partition, offset);
    MetaShareBases__Item *item = c->create_shares->items[0];

    c->node = 1;
    item->leader_epoch = SHARE_IMPORT_EPOCH;
    item->state_epoch = 0;
    item->base_leader_epoch = 0;
    return c;
}

static void an_import_takes_an_automatic_start_back_once(void **state)
{
    struct meta *m = *state;

    assert_applies(m, reset(m, "g", "t", 1, 50));
    assert_applies(m, base(m, CREATE, "g", 1, 50));
    assert_applies(m, base(m, CREATE, "g", 2, 3));
    for (int32_t partition = 0; partition < 3; partition++) {
        assert_applies(m, import_of(m, "g", partition, 7));
        assert_int_equal(share_of(m, "g", partition)->state_epoch == m->index, partition > 0);
        assert_applies(m, import_of(m, "g", partition, 1));
    }
    assert_int_equal(share_of(m, "g", 0)->base_offset, 50);
    assert_int_equal(share_of(m, "g", 1)->base_offset, 7);
    assert_int_equal(share_of(m, "g", 2)->base_offset, 3);
}

static void an_import_keeps_an_epoch_above_the_leaders(void **state)
{
    struct meta *m = *state;
    const int32_t lost_epoch = partition_of(m, "t", 0)->leader_epoch + 1;
    MetaCommand *import = import_of(m, "g", 0, 99);

    import->create_shares->items[0]->base_leader_epoch = lost_epoch;
    assert_applies(m, base(m, CREATE, "g", 0, 50));
    assert_applies(m, import);
    assert_int_equal(share_of(m, "g", 0)->base_leader_epoch, lost_epoch);
}

static MetaCommand *import_in_epoch(const struct meta *m, int64_t offset, uint64_t state_epoch)
{
    MetaCommand *c = import_of(m, "g", 0, offset);

    c->create_shares->items[0]->imported_epoch = state_epoch;
    return c;
}

/* The first replica of the lost state topic had missed a reset from 90 to 20. */
static void an_import_that_knows_a_later_reset_wins(void **state)
{
    struct meta *m = *state;

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), LOG_LOSS_LEVEL);
    assert_applies(m, import_in_epoch(m, 90, 5));
    assert_applies(m, import_in_epoch(m, 80, 5));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 90);
    meta_reload(m);
    assert_applies(m, import_in_epoch(m, 20, 6));
    assert_applies(m, import_in_epoch(m, 10, 5));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 20);
    assert_applies(m, reset(m, "g", "t", 1, 50));
    assert_applies(m, import_in_epoch(m, 20, 7));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 50);

    const uint64_t in_backup = share_of(m, "g", 0)->state_epoch;

    recover(m);
    assert_applies(m, import_in_epoch(m, 30, in_backup));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 50);
    assert_applies(m, import_in_epoch(m, 30, in_backup + 1));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 30);
}

static void for_a_day_after_a_recovery_groups_start_as_of_its_base(void **state)
{
    struct meta *m = *state;
    const int64_t base_ms = image_time_ms(m->image);

    recover(m);
    assert_int_equal(share_table_start_ms(m->image), INT64_MAX);
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), LOG_LOSS_LEVEL);
    recover(m);
    m->now_ms = base_ms + SHARE_RECOVERY_MS - 1000;
    assert_applies(m, unfence(m, 1));
    meta_reload(m);
    assert_int_equal(share_table_start_ms(m->image), base_ms);
    recover(m);
    m->now_ms += SHARE_RECOVERY_MS - 1000;
    assert_applies(m, unfence(m, 1));
    assert_int_equal(share_table_start_ms(m->image), base_ms);
    m->now_ms += 2000;
    assert_applies(m, unfence(m, 2));
    assert_int_equal(share_table_start_ms(m->image), INT64_MAX);
}

static void form_again(struct meta *m, int16_t level, bool is_recovered)
{
    image_unref(m->image);
    m->image = image_new();
    m->now_ms = INT64_C(1800000000000);
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), level);
    if (is_recovered)
        recover(m);
    assert_applies(m, form_cluster("cluster"));
    meta_reload(m);
}

/* The damage was in the log's first entry, so the base has no time. */
static void after_a_recovery_from_nothing_groups_start_at_the_beginning(void **state)
{
    struct meta *m = *state;

    form_again(m, CAUTIOUS_REWIND_LEVEL, false);
    assert_int_equal(share_table_start_ms(m->image), INT64_MAX);
    form_again(m, CAUTIOUS_REWIND_LEVEL - 1, true);
    assert_int_equal(share_table_start_ms(m->image), INT64_MAX);
    form_again(m, CAUTIOUS_REWIND_LEVEL, true);
    assert_int_equal(share_table_start_ms(m->image), 0);
    m->now_ms += SHARE_RECOVERY_MS;
    assert_applies(m, form_cluster("cluster"));
    assert_int_equal(share_table_start_ms(m->image), INT64_MAX);
}

static void an_import_adds_only_what_the_backup_lacks(void **state)
{
    struct meta *m = *state;

    assert_applies(m, base(m, CREATE, "g", 0, 50));
    assert_applies(m, commit(m, "classic"));
    recover(m);
    assert_applies(m, import_of(m, "g", 0, 7));
    assert_int_equal(share_of(m, "g", 0)->base_offset, 50);
    assert_int_equal(meta_do(m, import_of(m, "classic", 0, 7)), ERR_GROUP_ID_NOT_FOUND);
    assert_applies(m, import_of(m, "new", 0, 7));
    meta_reload(m);
    assert_true(fsm_is_share_group(m->image, STR_LIT("new")));
    assert_int_equal(share_of(m, "new", 0)->base_offset, 7);
}

static void a_full_table_survives_a_snapshot(void **state)
{
    struct meta *m = *state;
    enum { WIDTH = 1000 };
    char group[16];

    assert_applies(m, create_partitions("t", WIDTH));
    for (int k = 0; k < SHARE_PARTITIONS_MAX / WIDTH; k++) {
        (void)snprintf(group, sizeof group, "g%d", k);
        assert_applies(m, reset(m, group, "t", WIDTH, k));
    }

    const uint64_t digest = snapshot_digest(m->image);

    meta_reload(m);
    assert_int_equal(snapshot_digest(m->image), digest);
    assert_int_equal(image_shares(m->image)->count, SHARE_PARTITIONS_MAX);
    assert_int_equal(share_of(m, "g42", WIDTH - 1)->base_offset, 42);
    assert_int_equal(meta_do(m, reset(m, "g", "t", 1, 0)), ERR_POLICY_VIOLATION);
    assert_int_equal(meta_do(m, base(m, CREATE, "g", 0, 0)), ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(meta_do(m, import_of(m, "g", 0, 0)), ERR_GROUP_MAX_SIZE_REACHED);
    assert_applies(m, delete_offsets(m, "g42"));
    assert_applies(m, base(m, CREATE, "g", 0, 0));
}

/* ---- drops (SH10) ---- */

#define RECORD META_COMMAND__BODY_RECORD_DROPS
#define CLEAR  META_COMMAND__BODY_CLEAR_DROPS

static MetaCommand *drops(const struct meta *m, MetaCommand__BodyCase type, struct share_drops d)
{
    MetaShareDrops__Item *item = new_message(&meta_share_drops__item__descriptor);
    const struct share_image *share = share_of(m, "g", 0);
    MetaCommand *c = command_new(type);

    item->group = binary("g", 1);
    item->topic_id = id_of(m, "t");
    item->state_epoch = share != NULL ? share->state_epoch : 0;
    item->count = d.count;
    item->first_offset = d.first_offset;
    item->last_offset = d.last_offset;
    c->record_drops = new_message(&meta_share_drops__descriptor);
    c->record_drops->items = list_of(item);
    c->record_drops->n_items = 1;
    return c;
}

static void assert_drops(const struct meta *m, struct share_drops expected)
{
    const struct topic_partition place = place_of(m, "t", 0);
    const struct share_table *t = image_shares(m->image);
    const struct share_drops found = share_table_drops(t, STR_LIT("g"), &place);

    assert_memory_equal(&found, &expected, sizeof found);
    assert_int_equal(share_table_dropped(t, STR_LIT("g")), expected.count);
    assert_int_equal(t->drops_count, expected.count > 0);
}

static void drops_add_up_and_stay_until_all_are_seen(void **state)
{
    const struct share_drops some = {2, 10, 12};
    struct meta *m = *state;

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), SHARE_DROPS_LEVEL);
    assert_int_equal(meta_do(m, drops(m, RECORD, some)), ERR_FENCED_STATE_EPOCH);
    assert_applies(m, base(m, CREATE, "g", 0, 5));
    assert_int_equal(meta_do(m, drops(m, RECORD, (struct share_drops){4, 10, 12})),
                     ERR_INVALID_REQUEST);
    assert_applies(m, drops(m, RECORD, some));
    assert_applies(m, drops(m, RECORD, some));
    assert_drops(m, (struct share_drops){3, 10, 12});
    assert_applies(m, drops(m, RECORD, (struct share_drops){1, 7, 7}));
    assert_applies(m, base(m, ADVANCE, "g", 0, 90));
    meta_reload(m);
    assert_int_equal(meta_do(m, drops(m, CLEAR, (struct share_drops){.count = 3})),
                     ERR_INVALID_RECORD_STATE);
    assert_drops(m, (struct share_drops){4, 7, 12});
    assert_applies(m, drops(m, CLEAR, (struct share_drops){.count = 4}));
    assert_drops(m, (struct share_drops){0});
}

static void a_reset_keeps_the_drops_that_it_does_not_run_again(void **state)
{
    const struct share_drops some = {5, 10, 19};
    struct meta *m = *state;

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), SHARE_DROPS_LEVEL);
    assert_applies(m, base(m, CREATE, "g", 0, 5));
    assert_applies(m, drops(m, RECORD, some));

    MetaCommand *late = drops(m, RECORD, some);

    assert_applies(m, reset(m, "g", "t", 1, 20));
    assert_drops(m, some);
    assert_applies(m, reset(m, "g", "t", 1, 12));
    assert_drops(m, (struct share_drops){2, 10, 11});
    assert_applies(m, reset(m, "g", "t", 1, 10));
    assert_int_equal(meta_do(m, late), ERR_FENCED_STATE_EPOCH);
    assert_drops(m, (struct share_drops){0});
    assert_applies(m, drops(m, RECORD, some));
    assert_applies(m, delete_offsets(m, "g"));
    assert_drops(m, (struct share_drops){0});
    assert_int_equal(image_shares(m->image)->bytes, 0);
}

/* SH13 */
static void a_topic_that_a_member_waits_for_starts_at_zero(void **state)
{
    static const uint8_t key[] = {GROUP_RECORD_TOPIC_LIST, 0, 0, 0, 0, 0, 0, 0, 1};
    static const uint8_t list[] = {0, 0, 0, 0, 0, 3, 0, 1, 'a', 0, 1, 'b', 0, 1, 't'};
    struct meta *m = *state;

    group_table_put_record(image_edit_groups(edit(m)), STR_LIT("g"),
                           (struct bytes){key, sizeof key}, (struct bytes){list, sizeof list});
    assert_applies(m, change(m, "g", "hmember"));
    assert_applies(m, create_topic("a", 3, 3));
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), NEW_PARTITION_START_LEVEL);
    assert_applies(m, create_topic("other", 3, 3));
    assert_int_equal(image_shares(m->image)->count, 0);
    assert_applies(m, create_topic("b", 3, 3));
    assert_int_equal(image_shares(m->image)->count, 1);

    const struct topic_partition first = place_of(m, "b", 0);

    assert_int_equal(share_table_find(image_shares(m->image), STR_LIT("g"), &first)->base_offset,
                     0);
    assert_int_equal(share_table_first_added(image_shares(m->image), STR_LIT("g"), &first.topic),
                     0);
    meta_reload(m);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(creation_needs_a_share_group_and_keeps_an_entry),
        TEST(an_added_partition_starts_at_zero),
        TEST(a_topic_that_a_member_waits_for_starts_at_zero),
        TEST(only_the_leader_moves_a_base_within_its_state_epoch),
        TEST(operators_change_only_an_empty_share_group),
        TEST(a_share_group_never_mixes_with_another_kind),
        TEST(its_records_need_the_level_in_both_kinds_of_batch),
        TEST(entries_go_with_their_group_or_topic),
        TEST(a_reset_beyond_a_limit_changes_nothing),
        TEST(the_usage_covers_the_snapshot_of_a_wide_topic),
        TEST(a_recovery_orphans_only_the_lost_state_epochs),
        TEST(a_recovery_below_the_level_notes_nothing),
        TEST(an_import_takes_an_automatic_start_back_once),
        TEST(an_import_keeps_an_epoch_above_the_leaders),
        TEST(an_import_that_knows_a_later_reset_wins),
        TEST(for_a_day_after_a_recovery_groups_start_as_of_its_base),
        TEST(after_a_recovery_from_nothing_groups_start_at_the_beginning),
        TEST(an_import_adds_only_what_the_backup_lacks),
        TEST(a_full_table_survives_a_snapshot),
        TEST(drops_add_up_and_stay_until_all_are_seen),
        TEST(a_reset_keeps_the_drops_that_it_does_not_run_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
