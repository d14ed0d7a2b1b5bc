/* Deleted topics, purges and restores in the state machine and in snapshots (KP2 to KP4). */
#include "raft-meta/fsm/fsm_kept.h"

#include <stdio.h>

#include "raft-meta/fsm/budget.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/group_table.h"
#include "tests/support/c/tier_commands.h"

#define KEEP_MS 5000

#define assert_applies(m, c) assert_int_equal(meta_do(m, c), ERR_NONE)
#define assert_refused(m, c, text)                                                                 \
    do {                                                                                           \
        assert_int_equal(meta_do(m, c), ERR_INVALID_REQUEST);                                      \
        assert_non_null(strstr(meta_message(m), text));                                            \
    } while (0)

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

static struct uuid id_of(const struct meta *m, const char *name)
{
    return image_topic(m->image, str_from(name))->id;
}

static const struct kept_topic *kept(const struct meta *m, struct uuid id)
{
    return kept_table_topic(image_kept(m->image), &id);
}

static bool is_purged(const struct meta *m, struct uuid id)
{
    return deleted_topics_has(&image_kept(m->image)->purged, &id);
}

/* The fixture's own ids repeat after 256 draws. */
static void counted_random(void *ctx, void *out, size_t size)
{
    const struct meta *m = ctx;

    memset(out, 1, size);
    if (size == sizeof(struct uuid))
        store_be64((uint8_t *)out + 8, m->index);
}

/* ---- commands ---- */

static MetaCommand *create_on_all(const char *name, int32_t partitions)
{
    MetaCommand *c = create_topic(name, -1, -1);

    for (int32_t p = 0; p < partitions; p++)
        add_manual(c, p, 3, 1, 2, 3);
    return c;
}

/* Returns the topic's id. */
static struct uuid delete_for(struct meta *m, const char *name, int64_t keep_ms, bool purges)
{
    const struct uuid id = id_of(m, name);
    MetaCommand *c = delete_topic(name);

    c->delete_topics->keep_ms = keep_ms;
    c->delete_topics->purges = purges;
    assert_applies(m, c);
    return id;
}

static struct uuid delete_kept(struct meta *m, const char *name)
{
    return delete_for(m, name, KEEP_MS, false);
}

static MetaCommand *purge(struct uuid id)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_FORGET_KEPT);

    c->forget_kept = tier_message(&meta_forget_kept__descriptor);
    c->forget_kept->topic_id = binary(id.b, sizeof id.b);
    return c;
}

/* Each partition gets the offsets from 10 up to 100. */
static MetaCommand *restore(struct uuid source, const char *name, int32_t partitions)
{
    MetaCommand *c = create_on_all(name, partitions);
    MetaOrigin *o = topic_of(c)->origin = tier_message(&meta_origin__descriptor);
    size_t count = (size_t)partitions;

    o->source = binary(source.b, sizeof source.b);
    o->source_name = xstrdup("t");
    o->n_start_offsets = o->n_end_offsets = o->n_epochs = count;
    o->start_offsets = xcalloc(count, sizeof *o->start_offsets);
    o->end_offsets = xcalloc(count, sizeof *o->end_offsets);
    o->epochs = xcalloc(count, sizeof *o->epochs);
    for (size_t p = 0; p < count; p++) {
        o->start_offsets[p] = 10;
        o->end_offsets[p] = 100;
    }
    return c;
}

static MetaCommand *restore_range(struct uuid source, const char *name, int32_t purge_count)
{
    MetaCommand *c = restore(source, name, 1);

    topic_of(c)->origin->is_range = true;
    topic_of(c)->origin->purge_count = purge_count;
    return c;
}

static void report_log(struct meta *m, const char *name, int32_t node, int32_t last_epoch,
                       int64_t end_offset)
{
    const struct uuid id = id_of(m, name);
    MetaCommand *c = command_new(META_COMMAND__BODY_REPLICA_ENDS);
    MetaReplicaEnds__Item *item = tier_message(&meta_replica_ends__item__descriptor);

    item->topic_id = binary(id.b, sizeof id.b);
    item->last_epoch = last_epoch;
    item->end_offset = item->reached = end_offset;
    c->replica_ends = tier_message(&meta_replica_ends__descriptor);
    c->replica_ends->node = node;
    c->replica_ends->broker_epoch = image_broker(m->image, node)->epoch;
    c->replica_ends->items = (MetaReplicaEnds__Item **)tier_list_of(item);
    c->replica_ends->n_items = 1;
    assert_applies(m, c);
}

static void report_end(struct meta *m, const char *name, int32_t node, int64_t end_offset)
{
    report_log(m, name, node, 0, end_offset);
}

/* Returns the leader of the topic's first partition afterwards. */
static int32_t elect(struct meta *m, const char *name, bool has_waited)
{
    MetaCommand *c = controller_recover(m->image, WAITED(has_waited));

    if (c != NULL)
        assert_applies(m, c);
    return partition_of(m, name, 0)->leader;
}

/* The topic has one partition. Its first leader is elected, and reports its log. */
static void finish_restore(struct meta *m, const char *name)
{
    const struct uuid id = id_of(m, name);
    struct log_loss report = {.end_offset = 100};

    for (int32_t node = 1; node <= 3; node++)
        report_end(m, name, node, 100);
    assert_true(elect(m, name, false) > 0);

    struct partition_image p = *partition_of(m, name, 0);
    struct image *before = image_ref(m->image); /* `p` points into it */

    p.losses = &report;
    p.loss_count = 1;
    image_put_partition(edit(m), &id, 0, &p);
    image_unref(before);
}

/* Returns whether anything had expired. */
static bool expire_at(struct meta *m, int64_t now_ms)
{
    MetaCommand *c = fsm_kept_expiry(m->image, m->now_ms = now_ms);

    if (c != NULL)
        assert_applies(m, c);
    return c != NULL;
}

static int setup(void **state)
{
    struct meta *m = *state = meta_new(3);

    m->controller.random = counted_random;
    tier_prepare(m, KEPT_TOPICS_LEVEL);
    assert_applies(m, create_on_all("t", 1));
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

/* ---- keeping (KP2) ---- */

static int64_t snapshot_size(const struct meta *m)
{
    size_t size;

    free(flat(m->image, &size));
    return (int64_t)size;
}

/* Every third deletion purges. The last 3,000 add nothing that has not been there before. */
static void ten_thousand_deletions_leave_the_image_bounded(void **state)
{
    struct meta *m = *state;
    struct uuid first = delete_kept(m, "t"), last = first;
    int64_t usage = 0, size = 0;

    for (int k = 1; k <= 10000; k++, m->now_ms++) {
        assert_applies(m, create_on_all("t", 1));
        last = delete_for(m, "t", 86400000, k % 3 == 0);
        assert_true(pmap_count(&image_kept(m->image)->topics) <= KEPT_TOPICS_MAX);
        if (k == 7000) {
            usage = usage_total(image_usage(m->image));
            size = snapshot_size(m);
        }
    }
    assert_int_equal(pmap_count(&image_kept(m->image)->topics), KEPT_TOPICS_MAX);
    assert_null(kept(m, first));
    assert_non_null(kept(m, last));
    /* Only the purged ids still grow, up to their own bound. */
    assert_true(usage_total(image_usage(m->image)) - usage <= 1000 * 24);
    assert_true(snapshot_size(m) - size <= 1000 * 24);
    assert_true(snapshot_size(m) <= usage_total(image_usage(m->image)));
}

static void the_ids_of_purged_topics_are_bounded(void **state)
{
    struct meta *m = *state;

    for (int k = 0; k <= DELETED_TOPICS_MAX; k++) {
        (void)delete_for(m, "t", KEEP_MS, true);
        assert_applies(m, create_on_all("t", 1));
    }
    assert_int_equal(deleted_topics_count(&image_kept(m->image)->purged), DELETED_TOPICS_MAX);
    assert_int_equal(image_kept(m->image)->kept_bytes, 0);
}

static void too_many_partitions_displace_the_topic_that_expires_first(void **state)
{
    struct meta *m = *state;
    struct uuid ids[3];

    for (int k = 0; k < 3; k++) {
        assert_applies(m, create_on_all("wide", KEPT_PARTITIONS_MAX / 2));
        ids[k] = delete_for(m, "wide", k == 1 ? KEEP_MS / 2 : KEEP_MS, false);
    }
    assert_non_null(kept(m, ids[0]));
    assert_null(kept(m, ids[1]));
    assert_non_null(kept(m, ids[2]));
    assert_int_equal(image_kept(m->image)->partition_count, KEPT_PARTITIONS_MAX);
}

static void a_topic_is_forgotten_with_its_purge_count_when_its_time_is_over(void **state)
{
    struct meta *m = *state;
    const int64_t deleted_ms = m->now_ms;

    assert_applies(m, purge(id_of(m, "t")));

    const struct uuid id = delete_kept(m, "t");

    assert_false(expire_at(m, deleted_ms + KEEP_MS - 1));
    assert_int_equal(kept_table_purge_count(image_kept(m->image), &id), 1);
    assert_true(expire_at(m, deleted_ms + KEEP_MS));
    assert_null(kept(m, id));
    assert_int_equal(image_kept(m->image)->topic_bytes, 0);
    assert_int_equal(image_kept(m->image)->kept_bytes, 0);
}

static void without_a_time_nothing_is_kept(void **state)
{
    struct meta *m = *state;

    assert_applies(m, purge(id_of(m, "t")));
    assert_null(kept(m, delete_for(m, "t", 0, false)));
    assert_int_equal(image_kept(m->image)->topic_bytes, 0);
}

/* ---- what a limit takes first (KP7) ---- */

#define DAY_MS 86400000

/* The node reports these offsets for the partitions from `first` up to `end`. */
static void measure(struct meta *m, struct uuid id, int32_t node, int32_t first, int32_t end,
                    int64_t start_offset, int64_t end_offset)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_MEASURE_KEPT);
    MetaMeasureKept *b = c->measure_kept = tier_message(&meta_measure_kept__descriptor);

    b->node = node;
    b->items = (MetaMeasureKept__Item **)xcalloc((size_t)(end - first), sizeof *b->items);
    for (int32_t p = first; p < end; p++) {
        MetaMeasureKept__Item *item = b->items[b->n_items++] =
            tier_message(&meta_measure_kept__item__descriptor);

        item->topic_id = binary(id.b, sizeof id.b);
        item->partition = p;
        item->start_offset = start_offset;
        item->end_offset = end_offset;
    }
    assert_applies(m, c);
}

/* Each such topic expires after the previous one. */
static struct uuid delete_unknown(struct meta *m, int32_t partitions)
{
    m->now_ms++;
    assert_applies(m, create_on_all("next", partitions));
    return delete_for(m, "next", DAY_MS, false);
}

static struct uuid delete_measured(struct meta *m, int32_t partitions, int64_t start_offset,
                                   int64_t end_offset)
{
    const struct uuid id = delete_unknown(m, partitions);

    measure(m, id, 1, 0, partitions, start_offset, end_offset);
    return id;
}

static void empty_topics_push_out_no_records(void **state)
{
    struct meta *m = *state;

    assert_applies(m, raise_level(KEPT_SIZES_LEVEL));

    const struct uuid full = delete_measured(m, 1, 0, 5), emptied = delete_measured(m, 1, 5, 5);
    const struct uuid unknown = delete_unknown(m, 1), empty = delete_measured(m, 1, 0, 0);

    meta_reload(m);
    for (int k = 0; k < KEPT_TOPICS_MAX; k++)
        (void)delete_measured(m, 1, 0, 0);
    assert_int_equal(pmap_count(&image_kept(m->image)->topics), KEPT_TOPICS_MAX + 1);
    assert_null(kept(m, empty));
    assert_null(kept(m, delete_measured(m, KEPT_PARTITIONS_MAX, 0, 0)));
    assert_int_equal(kept(m, full)->contents, KEPT_HAS_RECORDS);
    assert_int_equal(kept(m, emptied)->contents, KEPT_EMPTIED);
    assert_int_equal(kept(m, unknown)->contents, KEPT_CONTENTS_UNKNOWN);
}

static void emptied_and_restored_topics_go_before_those_with_records(void **state)
{
    struct meta *m = *state;

    assert_applies(m, raise_level(KEPT_SIZES_LEVEL));

    const struct uuid first = delete_measured(m, 1, 0, 5), second = delete_measured(m, 1, 0, 5);
    const struct uuid emptied = delete_measured(m, 1, 5, 5),
                      restored = delete_measured(m, 1, 0, 100);

    assert_applies(m, restore(restored, "r", 1));
    finish_restore(m, "r");
    (void)delete_measured(m, KEPT_PARTITIONS_MAX - 2, 0, 5);
    assert_null(kept(m, emptied));
    assert_null(kept(m, restored));
    assert_non_null(kept(m, first));
    (void)delete_measured(m, 1, 0, 5);
    assert_null(kept(m, first));
    assert_non_null(kept(m, second));
}

static void unknown_topics_are_bounded_and_push_out_only_each_other(void **state)
{
    struct meta *m = *state;

    assert_applies(m, raise_level(KEPT_SIZES_LEVEL));

    const struct uuid full = delete_measured(m, 1, 0, 5), unknown = delete_unknown(m, 1);

    for (int k = 0; k < KEPT_UNKNOWN_PARTITIONS_MAX / KEPT_PARTITIONS_MAX; k++) {
        assert_non_null(kept(m, unknown));
        (void)delete_unknown(m, KEPT_PARTITIONS_MAX);
    }
    assert_null(kept(m, unknown));
    assert_non_null(kept(m, full));
    assert_int_equal(image_kept(m->image)->unknown.partition_count, KEPT_UNKNOWN_PARTITIONS_MAX);
}

static void a_topic_is_empty_only_if_each_leader_says_so(void **state)
{
    struct meta *m = *state;

    assert_applies(m, raise_level(KEPT_SIZES_LEVEL));

    const struct uuid id = delete_unknown(m, 2);

    measure(m, id, 1, 0, 1, 0, 0);
    measure(m, id, 2, 1, 2, 0, 0);  /* a follower */
    measure(m, id, 1, 1, 2, 0, -1); /* not an offset */
    measure(m, id, 1, 2, 3, 0, 0);  /* not a partition */
    measure(m, (struct uuid){{9}}, 1, 1, 2, 0, 0);
    meta_reload(m);
    assert_int_equal(kept(m, id)->contents, KEPT_CONTENTS_UNKNOWN);
    assert_int_equal(image_kept(m->image)->awaited_count, 1);
    measure(m, id, 1, 1, 2, 0, 0);
    assert_int_equal(kept(m, id)->contents, KEPT_NEVER_WRITTEN);
    measure(m, id, 1, 1, 2, 0, 7); /* the first report was of an outdated copy */
    measure(m, id, 1, 1, 2, 0, 0);
    assert_int_equal(kept(m, id)->contents, KEPT_HAS_RECORDS);
    assert_int_equal(image_kept(m->image)->awaited_count, 0);
}

/* Returns how many replicas the deleted topic's state names as being added or removed. */
static size_t delete_during_move(struct meta *m)
{
    assert_applies(m, create_on_all("moving", 1));

    const struct uuid id = id_of(m, "moving");
    struct partition_image p = *partition_of(m, "moving", 0);
    struct image *before = image_ref(m->image); /* `p` points into it */

    p.adding = &p.replicas[1];
    p.removing = &p.replicas[2];
    p.adding_count = p.removing_count = 1;
    image_put_partition(edit(m), &id, 0, &p);
    image_unref(before);
    (void)delete_kept(m, "moving");
    meta_reload(m);

    MetaKeptState *was = kept_state_unpack(kept(m, id));
    size_t count = was->partitions[0]->n_adding + was->partitions[0]->n_removing;

    meta_kept_state__free_unpacked(was, NULL);
    return count;
}

static void a_reassignment_is_kept_from_its_level_on(void **state)
{
    struct meta *m = *state;

    assert_int_equal(delete_during_move(m), 0);
    assert_applies(m, raise_level(KEPT_SIZES_LEVEL));
    assert_int_equal(delete_during_move(m), 2);
}

/* ---- purging (KP4) ---- */

static void a_purge_voids_the_deleted_records_before_it(void **state)
{
    struct meta *m = *state;
    const struct uuid id = id_of(m, "t");

    assert_applies(m, purge(id));
    meta_reload(m);
    assert_refused(m, restore_range(id, "r", 0), "purged");
    assert_applies(m, restore_range(id, "r", 1));
}

static void a_purged_topic_cannot_be_restored(void **state)
{
    struct meta *m = *state;
    const struct uuid at_once = delete_for(m, "t", KEEP_MS, true);

    assert_applies(m, create_on_all("t", 1));

    const struct uuid later = delete_kept(m, "t");

    assert_applies(m, purge(later));
    meta_reload(m);
    assert_int_equal(pmap_count(&image_kept(m->image)->topics), 0);
    assert_refused(m, restore(at_once, "r", 1), "purged");
    assert_refused(m, restore(later, "r", 1), "purged");
    assert_refused(m, restore_range(later, "r", 0), "purged");
    assert_int_equal(meta_do(m, purge((struct uuid){{9}})), ERR_UNKNOWN_TOPIC_ID);
}

/* A node that has missed the restores still has the records under one of the earlier ids. */
static void a_purge_reaches_every_earlier_id(void **state)
{
    struct meta *m = *state;

    for (int way = 0; way < 3; way++) {
        struct uuid earlier[2];

        for (int k = 0; k < 2; k++) {
            earlier[k] = delete_kept(m, "t");
            assert_applies(m, restore(earlier[k], "t", 1));
            finish_restore(m, "t");
        }
        if (way == 0)
            assert_applies(m, purge(id_of(m, "t")));

        const struct uuid last = delete_for(m, "t", KEEP_MS, way == 1);

        if (way == 2)
            assert_applies(m, purge(last));
        assert_true(is_purged(m, earlier[0]));
        assert_true(is_purged(m, earlier[1]));
        assert_applies(m, create_on_all("t", 1));
    }
}

/* Node 3 leaves the ISR, and node 2 leaves it for the ELR. */
static void a_replica_that_missed_a_purge_is_void(void **state)
{
    struct meta *m = *state;
    const struct uuid id = id_of(m, "t");

    assert_applies(m, create_on_all("unpurged", 1));
    assert_applies(m, fence(m, 3));
    assert_applies(m, fence(m, 2));
    assert_ids(partition_of(m, "t", 0), elr, 2);
    assert_applies(m, purge(id));
    (void)delete_kept(m, "t");

    const struct uuid unpurged = delete_kept(m, "unpurged");

    for (int32_t node = 1; node <= 3; node++) {
        assert_int_equal(fsm_kept_missed_purge(m->image, &id, 0, node), node != 1);
        assert_false(fsm_kept_missed_purge(m->image, &unpurged, 0, node));
    }
    assert_true(expire_at(m, m->now_ms + KEEP_MS));
    assert_true(is_purged(m, id));
    assert_false(is_purged(m, unpurged));
}

/* ---- restoring (KP3) ---- */

static void a_restore_is_refused_if_it_does_not_fit(void **state)
{
    struct meta *m = *state;
    const struct uuid id = delete_kept(m, "t");
    MetaCommand *backwards = restore(id, "r", 1), *too_late = restore(id, "r", 1);

    topic_of(backwards)->origin->end_offsets[0] = 9;
    topic_of(too_late)->origin->epochs[0] = INT32_MAX;
    assert_refused(m, backwards, "offsets");
    assert_refused(m, too_late, "epochs");
    assert_refused(m, restore(id, "r", 2), "number of partitions");
    assert_applies(m, create_on_all("t", 1));
    assert_int_equal(meta_do(m, restore(id, "t", 1)), ERR_TOPIC_ALREADY_EXISTS);
    assert_applies(m, restore(id, "r", 1));
    assert_refused(m, restore(id, "again", 1), "restored already");
}

static void a_pending_restore_holds_off_the_expiry_and_a_purge(void **state)
{
    struct meta *m = *state;
    const struct uuid id = delete_kept(m, "t");

    assert_applies(m, restore(id, "r", 1));
    assert_refused(m, purge(id), "being restored");
    assert_refused(m, purge(id_of(m, "r")), "being restored");
    assert_false(expire_at(m, m->now_ms + KEEP_MS));
    finish_restore(m, "r");
    assert_true(expire_at(m, m->now_ms));
}

static void a_log_with_all_planned_records_is_elected_without_a_fenced_broker(void **state)
{
    struct meta *m = *state;

    assert_applies(m, restore(delete_kept(m, "t"), "r", 1));
    assert_applies(m, fence(m, 1));
    report_end(m, "r", 2, 100);
    assert_int_equal(elect(m, "r", false), -1);
    report_end(m, "r", 3, 60);
    assert_int_equal(elect(m, "r", false), 2);
}

static void a_shorter_log_waits_for_a_fenced_broker(void **state)
{
    struct meta *m = *state;

    assert_applies(m, restore(delete_kept(m, "t"), "r", 1));
    assert_applies(m, fence(m, 1));
    report_end(m, "r", 2, 60);
    report_end(m, "r", 3, 60);
    assert_int_equal(elect(m, "r", true), -1);
    assert_applies(m, unfence(m, 1));
    report_end(m, "r", 1, 100);
    assert_int_equal(elect(m, "r", false), 1);
}

static void an_unknown_end_waits_for_a_fenced_broker(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = restore(delete_kept(m, "t"), "r", 1);

    topic_of(c)->origin->end_offsets[0] = -1;
    assert_applies(m, c);
    assert_applies(m, fence(m, 1));
    report_end(m, "r", 2, 60);
    report_end(m, "r", 3, 60);
    assert_int_equal(elect(m, "r", true), -1);
}

/* Broker 3 is out of sync at the deletion. The log of `emptied` ends at 100 and knows no epoch. */
static int32_t elect_beside_emptied(struct meta *m, int32_t emptied, int64_t other_end_offset)
{
    assert_applies(m, fence(m, 3));

    const struct uuid source = delete_kept(m, "t");

    assert_applies(m, unfence(m, 3));
    assert_applies(m, restore(source, "t", 1));
    report_log(m, "t", 2, -1, 0);
    report_log(m, "t", emptied, -1, 100);
    report_log(m, "t", emptied == 1 ? 3 : 1, 0, other_end_offset);
    return elect(m, "t", true);
}

/* KP4: broker 3 has missed the DeleteRecords. */
static void an_emptied_log_that_was_in_sync_is_elected(void **state)
{
    assert_int_equal(elect_beside_emptied(*state, 1, 100), 1);
}

/* KP3: a power failure may have taken the records that followed the deleted ones. */
static void an_emptied_log_loses_to_later_records(void **state)
{
    assert_int_equal(elect_beside_emptied(*state, 1, 101), 3);
}

/* KP3: it may have missed an unclean election, whose leader has used the offsets again. */
static void an_emptied_log_that_was_out_of_sync_is_not_elected(void **state)
{
    assert_int_equal(elect_beside_emptied(*state, 3, 60), 1);
}

static void only_a_whole_topic_takes_the_offsets_of_its_groups(void **state)
{
    struct meta *m = *state;
    const struct topic_partition old = {id_of(m, "t"), 0};
    struct group_table *groups = image_edit_groups(edit(m));
    struct committed_offset o = {.offset = 42, .leader_epoch = -1, .metadata = STR_LIT("note")};

    group_table_put_offset(groups, group_table_make(groups, STR_LIT("g")), &old, &o);
    (void)delete_kept(m, "t");
    meta_reload(m);
    assert_applies(m, restore_range(old.topic, "range", 0));
    assert_applies(m, restore(old.topic, "t", 1));

    const struct group_image *g = group_table_next(image_groups(m->image), STR_NULL);

    assert_false(group_image_offset(g, &old, &o));
    assert_false(group_image_offset(g, &(struct topic_partition){id_of(m, "range"), 0}, &o));
    assert_true(group_image_offset(g, &(struct topic_partition){id_of(m, "t"), 0}, &o));
    assert_int_equal(o.offset, 42);
    assert_true(str_eq_lit(o.metadata, "note"));
}

/* ---- copies (KP9) and shares of the limits (KP10) ---- */

static MetaCommand *copy(struct uuid source, const char *name)
{
    MetaCommand *c = restore(source, name, 1);

    topic_of(c)->origin->is_copy = true;
    return c;
}

static void a_copy_leaves_the_source_to_its_owner(void **state)
{
    struct meta *m = *state;
    const struct topic_partition old = {id_of(m, "t"), 0};
    struct group_table *groups = image_edit_groups(edit(m));
    struct committed_offset o = {.offset = 42, .leader_epoch = -1, .metadata = STR_EMPTY};

    group_table_put_offset(groups, group_table_make(groups, STR_LIT("g")), &old, &o);
    (void)delete_kept(m, "t");

    MetaCommand *early = copy(old.topic, "look");

    assert_int_equal(command_level(early), KEPT_OWNERS_LEVEL);
    meta_command__free_unpacked(early, NULL);
    assert_applies(m, raise_level(KEPT_OWNERS_LEVEL));
    assert_applies(m, copy(old.topic, "look"));
    assert_applies(m, copy(old.topic, "other"));
    meta_reload(m);
    finish_restore(m, "look");
    assert_applies(m, purge(id_of(m, "look")));
    (void)delete_for(m, "look", KEEP_MS, true);
    assert_false(is_purged(m, old.topic));
    assert_applies(m, copy(old.topic, "t"));
    assert_applies(m, restore(old.topic, "back", 1));

    const struct group_image *g = group_table_next(image_groups(m->image), STR_NULL);

    assert_false(group_image_offset(g, &(struct topic_partition){id_of(m, "other"), 0}, &o));
    assert_true(group_image_offset(g, &(struct topic_partition){id_of(m, "t"), 0}, &o));
    assert_true(group_image_offset(g, &(struct topic_partition){id_of(m, "back"), 0}, &o));
    assert_int_equal(o.offset, 42);
}

static void a_pending_copy_holds_off_neither_a_purge_nor_the_expiry(void **state)
{
    struct meta *m = *state;

    assert_applies(m, raise_level(KEPT_OWNERS_LEVEL));
    assert_applies(m, create_on_all("u", 1));

    const struct uuid t = delete_kept(m, "t"), u = delete_kept(m, "u");

    assert_applies(m, copy(t, "of-t"));
    assert_applies(m, copy(u, "of-u"));
    assert_applies(m, purge(t));
    assert_true(expire_at(m, m->now_ms + KEEP_MS));
    assert_refused(m, copy(t, "late"), "purged");
    assert_refused(m, copy(u, "late"), "no longer kept");
}

static void a_long_lineage_keeps_its_ends(void **state)
{
    struct meta *m = *state;
    const struct uuid first = id_of(m, "t");
    struct uuid source = first;

    assert_applies(m, raise_level(KEPT_OWNERS_LEVEL));
    for (int k = 0; k < 2 * LINEAGE_MAX; k++) {
        source = delete_kept(m, "t");
        meta_reload(m);
        assert_applies(m, copy(source, "t"));
        finish_restore(m, "t");
        assert_applies(m, purge(source));
    }
    meta_reload(m);

    const struct uuid last = id_of(m, "t");
    const struct lineage l = lineage_of(m->image, &last);

    assert_int_equal(l.count, LINEAGE_MAX);
    assert_true(uuid_eq(&l.ids[0], &first) && uuid_eq(&l.ids[LINEAGE_MAX - 2], &source) &&
                uuid_eq(&l.ids[LINEAGE_MAX - 1], &last));
}

static struct uuid delete_as(struct meta *m, uint64_t deleter, int32_t partitions)
{
    m->now_ms++;
    assert_applies(m, create_on_all("next", partitions));

    const struct uuid id = id_of(m, "next");
    MetaCommand *c = delete_topic("next");

    c->delete_topics->keep_ms = DAY_MS;
    c->delete_topics->deleter = deleter;
    assert_applies(m, c);
    measure(m, id, 1, 0, partitions, 0, 5);
    return id;
}

static void a_limit_erases_the_topics_of_the_largest_holder(void **state)
{
    struct meta *m = *state;

    assert_applies(m, raise_level(KEPT_OWNERS_LEVEL));

    const struct uuid owned = delete_as(m, 7, 100), first = delete_as(m, 9, 1);

    meta_reload(m);
    for (int k = 0; k < KEPT_TOPICS_MAX - 1; k++)
        (void)delete_as(m, 9, 1);
    assert_null(kept(m, first));
    assert_int_equal(pmap_count(&image_kept(m->image)->topics), KEPT_TOPICS_MAX);

    const struct uuid later = delete_as(m, 7, 1);

    assert_null(kept(m, delete_as(m, 8, KEPT_PARTITIONS_MAX)));
    assert_non_null(kept(m, owned));
    assert_non_null(kept(m, later));
}

/* ---- snapshots ---- */

/* Since the size less the usage was `excess`, the usage has grown at least as the snapshot has. */
static void check_snapshot(struct meta *m, int64_t excess)
{
    const struct image_usage before = image_usage(m->image);
    const uint64_t digest = snapshot_digest(m->image);

    assert_true(snapshot_size(m) <= usage_total(before));
    assert_true(snapshot_size(m) - usage_total(before) <= excess);
    meta_reload(m);

    const struct image_usage after = image_usage(m->image);

    assert_memory_equal(&before, &after, sizeof before);
    assert_int_equal(snapshot_digest(m->image), digest);
}

static void a_snapshot_keeps_the_table_within_its_usage(void **state)
{
    struct meta *m = *state;
    char name[250];

    (void)snprintf(name, sizeof name, "%0249d", 1);
    (void)delete_for(m, "t", 0, false);

    const int64_t excess = snapshot_size(m) - usage_total(image_usage(m->image));
    MetaCommand *c = create_on_all(name, 40);

    add_config(c, "retention.ms", "12345");
    assert_applies(m, c);
    assert_applies(m, purge(id_of(m, name)));

    const struct uuid id = delete_kept(m, name);

    check_snapshot(m, excess);
    assert_applies(m, create_on_all("t", 1));
    (void)delete_for(m, "t", KEEP_MS, true);
    check_snapshot(m, excess);
    c = restore(id, "r", 40);
    for (int p = 0; p < 40; p++)
        topic_of(c)->origin->start_offsets[p] = topic_of(c)->origin->end_offsets[p] = INT64_MAX;
    assert_applies(m, c);
    check_snapshot(m, excess);

    const struct uuid restored = id_of(m, "r");
    MetaKeptState *was = kept_state_unpack(kept(m, id));

    assert_true(uuid_eq(&kept(m, id)->restored_as, &restored));
    assert_string_equal(was->configs[0]->value, "12345");
    assert_int_equal(was->partitions[39]->n_complete, 3);
    assert_int_equal(kept_table_origin(image_kept(m->image), &restored)->partitions[39].end_offset,
                     INT64_MAX);
    meta_kept_state__free_unpacked(was, NULL);
}

static MetaCommand *purge_below(struct uuid id, int64_t offset, int32_t leader_epoch)
{
    MetaCommand *c = purge(id);
    MetaForgetKept *f = c->forget_kept;

    f->n_partitions = f->n_start_offsets = f->n_leader_epochs = 1;
    f->partitions = xcalloc(1, sizeof *f->partitions);
    f->start_offsets = memcpy(xmalloc(sizeof offset), &offset, sizeof offset);
    f->leader_epochs = memcpy(xmalloc(sizeof leader_epoch), &leader_epoch, sizeof leader_epoch);
    return c;
}

static void assert_step(const struct meta *m, const char *name, int step, int64_t offset,
                        int32_t leader_epoch)
{
    const struct uuid id = id_of(m, name);
    const struct purge_floor f = kept_table_floor(image_kept(m->image), &id, 0);

    assert_int_equal(f.steps[step].offset, offset);
    assert_int_equal(f.steps[step].leader_epoch, leader_epoch);
}

static void a_floor_outlives_a_lower_one_a_snapshot_and_a_restore(void **state)
{
    struct meta *m = *state;
    const struct uuid id = id_of(m, "t");
    const int32_t first = partition_of(m, "t", 0)->leader_epoch;

    assert_refused(m, purge_below(id, -1, first), "malformed");
    assert_applies(m, purge_below(id, 50, first));
    assert_applies(m, purge_below(id, 40, first));
    assert_step(m, "t", 0, 50, first);
    assert_applies(m, fence(m, 1));
    assert_int_equal(meta_do(m, purge_below(id, 60, first)), ERR_FENCED_LEADER_EPOCH);

    const int32_t second = partition_of(m, "t", 0)->leader_epoch;

    assert_applies(m, purge_below(id, 20, second));
    assert_applies(m, purge_below(id, 30, second));
    (void)delete_kept(m, "t");
    check_snapshot(m, INT32_MAX);
    assert_applies(m, restore(id, "r", 1));
    assert_step(m, "r", 0, 30, second);
    assert_step(m, "r", 1, 50, first);
}

static void a_snapshot_with_a_damaged_state_is_refused(void **state)
{
    struct meta *m = *state;
    struct kept_topic damaged = *kept(m, delete_kept(m, "t"));
    struct image *before = image_ref(m->image), *decoded;
    struct errmsg why;
    size_t size;

    damaged.partition_count++;
    kept_table_put_topic(image_edit_kept(edit(m)), &damaged);

    uint8_t *bytes = flat(m->image, &size);

    assert_int_equal(snapshot_decode(bytes, size, &decoded, &why), ERR_CORRUPT);
    free(bytes);
    image_unref(before);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(ten_thousand_deletions_leave_the_image_bounded),
        TEST(the_ids_of_purged_topics_are_bounded),
        TEST(too_many_partitions_displace_the_topic_that_expires_first),
        TEST(a_topic_is_forgotten_with_its_purge_count_when_its_time_is_over),
        TEST(without_a_time_nothing_is_kept),
        TEST(empty_topics_push_out_no_records),
        TEST(emptied_and_restored_topics_go_before_those_with_records),
        TEST(unknown_topics_are_bounded_and_push_out_only_each_other),
        TEST(a_topic_is_empty_only_if_each_leader_says_so),
        TEST(a_reassignment_is_kept_from_its_level_on),
        TEST(a_purge_voids_the_deleted_records_before_it),
        TEST(a_purged_topic_cannot_be_restored),
        TEST(a_purge_reaches_every_earlier_id),
        TEST(a_replica_that_missed_a_purge_is_void),
        TEST(a_restore_is_refused_if_it_does_not_fit),
        TEST(a_pending_restore_holds_off_the_expiry_and_a_purge),
        TEST(a_log_with_all_planned_records_is_elected_without_a_fenced_broker),
        TEST(a_shorter_log_waits_for_a_fenced_broker),
        TEST(an_unknown_end_waits_for_a_fenced_broker),
        TEST(an_emptied_log_that_was_in_sync_is_elected),
        TEST(an_emptied_log_loses_to_later_records),
        TEST(an_emptied_log_that_was_out_of_sync_is_not_elected),
        TEST(only_a_whole_topic_takes_the_offsets_of_its_groups),
        TEST(a_copy_leaves_the_source_to_its_owner),
        TEST(a_pending_copy_holds_off_neither_a_purge_nor_the_expiry),
        TEST(a_long_lineage_keeps_its_ends),
        TEST(a_limit_erases_the_topics_of_the_largest_holder),
        TEST(a_snapshot_keeps_the_table_within_its_usage),
        TEST(a_floor_outlives_a_lower_one_a_snapshot_and_a_restore),
        TEST(a_snapshot_with_a_damaged_state_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
