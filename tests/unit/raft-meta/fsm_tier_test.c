/* Tiered storage in the state machine, in snapshots and after a recovery. */
#include "tests/support/c/tier_commands.h"

#include "protocol/base/export_topic_id.h"
#include "raft-meta/fsm/budget.h"
#include "raft-meta/fsm/fsm_tier.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/snapshot_tiers.h"
#include "raft-meta/fsm/tier_state.h"
#include "raft-meta/image/tier_delta.h"
#include "raft-meta/image/tier_table_edit.h"
#include "storage/tier/tier_key.h"
#include "tests/support/c/link_commands.h"

#define EMPTY             META_TIER_FOLDER__STEP__EMPTY
#define FORGET            META_TIER_FOLDER__STEP__FORGET
#define DELETE_ON_DISABLE "remote.log.delete.on.disable"

#define assert_applies(m, c) assert_int_equal(meta_do(m, c), ERR_NONE)

/* A refused command leaves the image as it was. */
#define assert_refused(m, c, error)                                                                \
    do {                                                                                           \
        const uint64_t before_ = content_of(m);                                                    \
        assert_int_equal(meta_do(m, c), error);                                                    \
        assert_int_equal((m)->topics_changed + (m)->configs_changed, 0);                           \
        assert_int_equal(content_of(m), before_);                                                  \
    } while (0)

/* A digest that leaves out the index and the time. */
static uint64_t content_of(const struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_set_applied(i, UINT64_MAX);
    image_advance_time(i, INT64_MAX);

    const uint64_t digest = snapshot_digest(i);

    image_unref(i);
    return digest;
}

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

static MetaCommand *set(const char *topic, const char *key, const char *value)
{
    return set_config(CONFIG_TOPIC, topic, key,
                      value != NULL ? META_SET_CONFIGS__OP__SET : META_SET_CONFIGS__OP__DELETE,
                      value != NULL ? value : "");
}

static MetaCommand *set_default(const char *node, const char *key, const char *value)
{
    return set_config(CONFIG_BROKER, node, key, META_SET_CONFIGS__OP__SET, value);
}

static MetaCommand *replacing_all(MetaCommand *c)
{
    c->set_configs->resources[0]->replace_all = true;
    return c;
}

static MetaTierAdvance__Item *item_of(MetaCommand *c)
{
    return c->tier_advance->items[0];
}

static const struct tier_retired *retired(const struct meta *m, struct uuid folder)
{
    return tier_table_retired(image_tiers(m->image), &folder);
}

static struct tier_owner owner_of(const struct meta *m)
{
    return tier_table_owner(image_tiers(m->image));
}

/* Applies the commands in one entry. Returns what tier_delta_only_advances() says of its delta. */
static bool apply_entry(struct meta *m, MetaCommand **commands)
{
    struct fsm_step *s = fsm_begin(m->image, ++m->index);

    for (; *commands != NULL; commands++) {
        controller_complete(&m->controller, m->image, m->now_ms, *commands);

        MetaOutcome *o = fsm_apply(s, *commands);

        assert_int_equal(o->n_items > 0 ? o->items[0]->error : o->error, ERR_NONE);
        meta_outcome__free_unpacked(o, NULL);
        meta_command__free_unpacked(*commands, NULL);
    }

    const bool only_advances = tier_delta_only_advances(fsm_finish(s));

    image_unref(m->image);
    m->image = image_ref(fsm_step_image(s));
    fsm_step_free(s);
    return only_advances;
}
#define ENTRY(m, ...) apply_entry((m), (MetaCommand *[]){__VA_ARGS__, NULL})

static void recover(struct meta *m)
{
    const struct recovery_options options = {.node_id = 1, .directory_id = {{1}}};
    struct recovery r;
    struct errmsg why;

    assert_int_equal(recovery_make(m->image, &options, &r, &why), ERR_NONE);
    image_unref(m->image);
    m->image = r.image;
    m->index = image_index(r.image);
    meta_reload(m);
}

/* The tiered topic "t" has two partitions, and the cluster has an owner token. */
static int setup(void **state)
{
    struct meta *m = *state = meta_new(3);

    tier_prepare(m, TIERED_STORAGE_LEVEL);
    assert_applies(m, create_tiered("t", 2));
    assert_applies(m, tier_owner(1, false));
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

/* ---- TierAdvance ---- */

/* An ISR proposal in flight must survive an upload, and the replicas must notice the upload. */
static void an_upload_renews_its_partition_and_keeps_the_epochs(void **state)
{
    struct meta *m = *state;
    struct image *before = image_ref(m->image);
    const struct partition_image *first = partition_of(m, "t", 0),
                                 *second = partition_of(m, "t", 1);
    MetaCommand *c = tier_upload(m, 1, 100);

    assert_int_equal(tier_state_of(m, 1).end_epoch, -1);
    assert_false(owner_of(m).is_stored);
    item_of(c)->manifest->open_transactions = 3;
    assert_int_equal(command_level(c), TIERED_STORAGE_LEVEL);
    assert_applies(m, c);
    assert_int_equal(m->topics_changed, 1);
    assert_ptr_equal(partition_of(m, "t", 0), first);
    assert_ptr_not_equal(partition_of(m, "t", 1), second);
    assert_int_equal(partition_of(m, "t", 1)->partition_epoch, second->partition_epoch);
    assert_int_equal(image_topics_index(m->image), image_topics_index(before));
    assert_int_equal(image_configs_index(m->image), image_configs_index(before));
    assert_true(owner_of(m).is_stored);

    const struct tier_partition expected = {0, 100, 50, 1, 7, 0, 0, 3}, now = tier_state_of(m, 1);

    assert_memory_equal(&now, &expected, sizeof now);
    assert_int_equal(tier_state_of(m, 0).end_epoch, -1);
    assert_int_equal(
        tier_table_partition(image_tiers(before), &tiered(m, "t")->topic_id, 1).generation, 0);
    image_unref(before);
}

/* Equal partitions share one address, so a second change could lead back to the first address. */
static void two_changes_in_one_entry_still_renew_the_partition(void **state)
{
    struct meta *m = *state;
    struct image *before = image_ref(m->image);
    const struct partition_image *was = partition_of(m, "t", 1);

    assert_ptr_equal(was, partition_of(m, "t", 0));
    assert_true(ENTRY(m, tier_upload(m, 1, 100), tier_trim(m, 1, 5)));
    assert_ptr_not_equal(partition_of(m, "t", 1), was);
    image_unref(before);
}

static void only_a_delta_of_offsets_counts_as_an_advance(void **state)
{
    struct meta *m = *state;

    assert_true(ENTRY(m, tier_trim(m, 0, 1)));
    assert_false(ENTRY(m, tier_trim(m, 1, 1), partition_change(m, 1, -1, 2, 1, 3)));
    assert_false(ENTRY(m, tier_trim(m, 0, 2), create_topic("u", 1, 1)));
    assert_false(ENTRY(m, create_partitions("t", 3)));
    assert_false(ENTRY(m, set("t", DELETE_ON_DISABLE, "true"), set("t", TIER_ENABLE_KEY, "false"),
                       set("t", TIER_ENABLE_KEY, "true")));
    assert_false(ENTRY(m, delete_topic("t")));
}

/* TS1 */
static void a_stale_leader_commits_nothing(void **state)
{
    struct meta *m = *state;
    MetaCommand *c, *late = tier_upload(m, 0, 200);

    (c = tier_upload(m, 0, 100))->node = 2;
    c->broker_epoch = image_broker(m->image, 2)->epoch;
    assert_refused(m, c, ERR_FENCED_LEADER_EPOCH);
    (c = tier_upload(m, 0, 100))->broker_epoch--;
    assert_refused(m, c, ERR_STALE_BROKER_EPOCH);
    item_of(c = tier_trim(m, 0, 5))->leader_epoch++;
    assert_refused(m, c, ERR_FENCED_LEADER_EPOCH);
    item_of(c = tier_upload(m, 0, 100))->folder.data[0] ^= 1;
    assert_refused(m, c, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    item_of(c = tier_upload(m, 0, 100))->owner.data[0] ^= 1;
    assert_refused(m, c, ERR_FENCED_STATE_EPOCH);
    item_of(c = tier_upload(m, 0, 100))->manifest->generation++;
    assert_refused(m, c, ERR_FENCED_STATE_EPOCH);

    assert_applies(m, tier_upload(m, 0, 100));
    assert_refused(m, late, ERR_FENCED_STATE_EPOCH);
    item_of(c = tier_upload(m, 0, 99))->start_offset = 5; /* an item applies whole or not at all */
    assert_refused(m, c, ERR_FENCED_STATE_EPOCH);
    assert_applies(m, tier_upload(m, 0, 100));

    late = tier_upload(m, 0, 200);
    assert_applies(m, fence(m, 1));
    assert_refused(m, late, ERR_FENCED_LEADER_EPOCH);
    assert_applies(m, tier_upload(m, 0, 200));
}

static void impossible_numbers_are_refused(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    assert_int_equal(TIER_STATE_GENERATION_MAX, TIER_GENERATION_MAX);
    for (int k = 0; k < 8; k++) {
        MetaTierState *s = item_of(c = tier_upload(m, 0, 100))->manifest;

        s->start_offset = k == 0 ? -1 : 0;
        s->end_offset = k == 1 ? -1 : 100;
        s->size_bytes = k == 2 ? -1 : 1;
        s->end_epoch = k == 3 ? -2 : k == 4; /* 1 is above the leader epoch */
        s->open_transactions = k == 5 ? -1 : 0;
        s->generation = k == 6 ? TIER_GENERATION_MAX + 1 : k != 7;
        assert_refused(m, c, ERR_INVALID_REQUEST);
    }
    assert_refused(m, tier_trim(m, 0, -1), ERR_INVALID_REQUEST);
    item_of(c = tier_trim(m, 0, 1))->partition = 2;
    assert_refused(m, c, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    item_of(c = tier_trim(m, 0, 1))->partition = -1;
    assert_refused(m, c, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    item_of(c = tier_trim(m, 0, 1))->topic_id.len = 3;
    assert_refused(m, c, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_refused(m, tier_adopt(m, 0, NULL), ERR_INVALID_REQUEST);
    assert_refused(m, tier_adopt(m, 0, manifest_of(0, 0, -1)), ERR_INVALID_REQUEST);
    assert_refused(m, tier_adopt(m, 0, manifest_of(1, 1, TIER_FOREIGN_EPOCH_MAX + 1)),
                   ERR_INVALID_REQUEST);
    (c = tier_owner(2, true))->tier_owner->token.len = 15;
    assert_refused(m, c, ERR_INVALID_REQUEST);
    assert_refused(m, tier_folder(tiered(m, "t")->folder, (MetaTierFolder__Step)2, 0),
                   ERR_INVALID_REQUEST);
}

static void items_are_judged_one_by_one_up_to_a_limit(void **state)
{
    struct meta *m = *state;

    for (size_t count = TIER_ITEMS_MAX; count <= TIER_ITEMS_MAX + 1; count++) {
        MetaCommand *c = tier_trim(m, 0, (int64_t)count);
        MetaTierAdvance *body = c->tier_advance;

        body->items =
            (MetaTierAdvance__Item **)xrealloc((void *)body->items, count * sizeof(void *));
        while (body->n_items < count)
            body->items[body->n_items++] = tier_message(&meta_tier_advance__item__descriptor);
        assert_int_equal(meta_do(m, c), count == TIER_ITEMS_MAX ? ERR_NONE : ERR_INVALID_REQUEST);
        assert_int_equal(m->outcome->count, count == TIER_ITEMS_MAX);
        assert_int_equal(tier_state_of(m, 0).start_offset, TIER_ITEMS_MAX);
    }
}

/* TS6 */
static void the_start_offset_only_rises(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    assert_applies(m, tier_trim(m, 0, 500));
    assert_applies(m, tier_trim(m, 0, 400));
    assert_int_equal(m->topics_changed, 0);
    assert_applies(m, tier_upload(m, 0, 100));
    assert_int_equal(tier_state_of(m, 0).start_offset, 500);
    item_of(c = tier_upload(m, 0, 700))->manifest->start_offset = 600;
    assert_applies(m, c);
    assert_int_equal(tier_state_of(m, 0).start_offset, 600);
}

static MetaCommand *retention(const struct meta *m, int64_t start_offset)
{
    MetaCommand *c = tier_trim(m, 0, start_offset);

    item_of(c)->has_configs_sum = true;
    item_of(c)->configs_sum = tier_configs_sum(m->image, STR_LIT("t"), c->node);
    return c;
}

/* TS6: a user who has lengthened the retention must lose no record to the shorter one. */
static void retention_is_refused_after_a_change_of_its_configs(void **state)
{
    struct meta *m = *state;
    MetaCommand *changes[] = {set("t", "retention.ms", "1"), set("t", "retention.ms", "12"),
                              set_default("", "log.retention.ms", "9"),
                              set_default("1", "log.retention.ms", "9")};
    MetaCommand *c;

    for (size_t k = 0; k < ARRAY_COUNT(changes); k++) {
        c = retention(m, 5);
        assert_applies(m, changes[k]);
        assert_refused(m, c, ERR_FENCED_STATE_EPOCH);
    }
    c = retention(m, 5);
    assert_applies(m, set_default("2", "log.retention.ms", "9"));
    meta_reload(m);
    assert_applies(m, c);
    assert_int_equal(tier_state_of(m, 0).start_offset, 5);
}

static void a_mirror_can_be_tiered_but_its_link_cannot_compact_it(void **state)
{
    struct meta *m = link_meta_new();

    (void)state;
    tier_prepare(m, TIERED_STORAGE_LEVEL);
    assert_applies(m, create_mirror(m, "t", 1));
    assert_true(mirror_is_read_only(mirror_of(m, "t")));
    assert_applies(m, set("t", TIER_ENABLE_KEY, "true"));
    assert_applies(m, tier_owner(1, false));
    assert_applies(m, tier_upload(m, 0, 100));
    assert_true(ENTRY(m, tier_trim(m, 0, 200)));
    assert_refused(m, by_link(m, set("t", "cleanup.policy", "compact")), ERR_INVALID_CONFIG);
    meta_free(m);
}

/* ---- owner and adoption ---- */

/* TS9 */
static void only_a_claim_replaces_the_token(void **state)
{
    struct meta *m = *state;

    assert_applies(m, tier_owner(2, false));
    assert_int_equal(owner_of(m).token.b[0], 1);
    assert_applies(m, tier_owner(2, true));
    assert_int_equal(owner_of(m).token.b[0], 2);
    assert_true(owner_of(m).is_stored);
}

/* TS5 */
static void an_adoption_begins_a_recovering_epoch_above_the_bucket(void **state)
{
    struct meta *m = *state;
    MetaCommand *late = tier_adopt(m, 0, manifest_of(9, 900, 40));

    assert_applies(m, tier_upload(m, 0, 100));
    assert_applies(m, tier_trim(m, 0, 50));
    assert_refused(m, late, ERR_FENCED_STATE_EPOCH);
    assert_applies(m, tier_adopt(m, 0, manifest_of(9, 80, 40)));
    assert_int_equal(tier_state_of(m, 0).end_offset, 80);
    assert_int_equal(tier_state_of(m, 0).start_offset, 50);

    const struct partition_image *p = partition_of(m, "t", 0);
    const int32_t epoch = p->leader_epoch;

    assert_true(epoch >= 40 + RECOVERY_EPOCH_JUMP);
    assert_int_equal(p->recovering_epoch, epoch);
    assert_int_equal(p->leader_recovery, LEADER_RECOVERING);
    assert_ids(p, isr, 1);
    assert_refused(m, tier_adopt(m, 0, manifest_of(8, 80, 40)), ERR_INVALID_REQUEST); /* TS7 */
    assert_applies(m, tier_adopt(m, 0, manifest_of(9, 90, 0)));
    assert_true(partition_of(m, "t", 0)->recovering_epoch > epoch);
}

/* The followers of the next leader may truncate only logs of epochs below the recovering one. */
static void a_partition_without_a_leader_can_adopt(void **state)
{
    struct meta *m = *state;

    assert_applies(m, tier_adopt(m, 1, manifest_of(1, 10, 40)));
    for (int32_t node = 3; node >= 1; node--)
        assert_applies(m, fence(m, node));
    for (int32_t k = 0; k < 2; k++) {
        const int32_t old_epoch = partition_of(m, "t", k)->leader_epoch;

        assert_applies(m, tier_adopt(m, k, manifest_of(9, 900, 40)));

        const struct partition_image *p = partition_of(m, "t", k);

        assert_int_equal(p->leader, -1);
        assert_true(p->recovering_epoch > MAX(old_epoch, 40));
        assert_true(p->leader_epoch >= 40 + RECOVERY_EPOCH_JUMP);
        assert_false(partition_awaits_recovery(p));
    }
    meta_reload(m);
    assert_applies(m, unfence(m, 1));
    assert_int_equal(partition_of(m, "t", 0)->leader, 1);

    recover(m);
    assert_applies(m, tier_adopt(m, 0, manifest_of(10, 950, 40)));
    assert_true(partition_awaits_recovery(partition_of(m, "t", 0)));
}

/* ---- TS8 ---- */

static void a_retired_folder_is_emptied_before_it_is_forgotten(void **state)
{
    struct meta *m = *state;
    const struct tier_topic was = *tiered(m, "t");

    assert_applies(m, tier_upload(m, 1, 100));
    assert_refused(m, tier_folder(was.folder, EMPTY, 0), ERR_FENCED_STATE_EPOCH); /* it is in use */
    m->now_ms = 5000;
    assert_applies(m, delete_topic("t"));
    assert_int_equal(tier_table_topic_count(image_tiers(m->image)), 0);
    assert_int_equal(tier_table_partition(image_tiers(m->image), &was.topic_id, 1).generation, 0);
    meta_reload(m);
    assert_true(str_eq_lit(retired(m, was.folder)->topic, "t"));
    assert_int_equal(retired(m, was.folder)->partition_count, 2);
    assert_refused(m, tier_folder(was.folder, FORGET, 0), ERR_FENCED_STATE_EPOCH);
    assert_refused(m, tier_folder(was.folder, EMPTY, 4999), ERR_FENCED_STATE_EPOCH);
    for (int k = 0; k < 2; k++)
        assert_applies(m, tier_folder(was.folder, EMPTY, 5000));
    meta_reload(m);
    assert_true(retired(m, was.folder)->is_being_emptied);
    assert_refused(m, tier_restore("t", was.folder, manifest_of(1, 1, 0)), ERR_INVALID_REQUEST);
    for (int k = 0; k < 2; k++)
        assert_applies(m, tier_folder(was.folder, FORGET, 0));
    assert_null(retired(m, was.folder));
    assert_int_equal(image_tiers(m->image)->bytes, 0);
}

static void a_restore_cancels_the_retirement(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;
    MetaCommand *c;

    assert_refused(m, tier_restore("u", folder, manifest_of(4, 400, 40)), ERR_INVALID_REQUEST);
    assert_applies(m, delete_topic("t"));
    add_manual(c = tier_restore("t", folder, manifest_of(4, 400, 40)), 1, 3, 1, 2, 3);
    assert_refused(m, c, ERR_INVALID_REQUEST); /* the second partition has no state */
    assert_refused(m, tier_restore("t", folder, manifest_of(0, 400, 40)), ERR_INVALID_REQUEST);
    assert_refused(m, tier_restore("t", folder, manifest_of(4, 1, INT32_MAX)), ERR_INVALID_REQUEST);
    assert_refused(m, tier_restore("t", (struct uuid){0}, manifest_of(4, 1, 0)),
                   ERR_INVALID_REQUEST);
    add_config(c = tier_restore("t", folder, manifest_of(4, 400, 40)), TIER_ENABLE_KEY, "false");
    assert_refused(m, c, ERR_INVALID_CONFIG);

    assert_applies(m, tier_restore("t", folder, manifest_of(4, 400, 40)));
    assert_null(retired(m, folder));
    assert_refused(m, tier_folder(folder, EMPTY, m->now_ms), ERR_FENCED_STATE_EPOCH);
    assert_true(uuid_eq(&tiered(m, "t")->folder, &folder));
    assert_int_equal(tier_state_of(m, 0).end_offset, 400);
    assert_applies(m, create_partitions("t", 2));
    for (int32_t k = 0; k < 2; k++) {
        const struct partition_image *p = partition_of(m, "t", k);

        assert_true(p->leader_epoch >= 40 + RECOVERY_EPOCH_JUMP);
        assert_int_equal(p->recovering_epoch, p->leader_epoch);
        assert_applies(m, tier_upload(m, k, 500));
    }
}

/* The broker has read the heads, and its command arrives after the folder was emptied. */
static void a_late_restore_is_refused(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;
    MetaCommand *c = tier_restore("u", folder, manifest_of(4, 400, 40));

    topic_of(c)->restore->was_retired = true;
    assert_applies(m, delete_topic("t"));

    int64_t retired_ms = retired(m, folder)->retired_ms;

    assert_applies(m, tier_folder(folder, EMPTY, retired_ms));
    assert_applies(m, tier_folder(folder, FORGET, retired_ms));
    assert_refused(m, c, ERR_INVALID_REQUEST);
}

static void many_retired_folders_stop_new_ones_but_no_deletion(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;
    struct tier_retired r = {.topic = STR_LIT("old"), .partition_count = 1};

    assert_applies(m, create_topic("plain", 1, 1));

    struct tier_table *t = image_edit_tiers(edit(m));

    for (uint32_t k = 1; k < TIER_RETIRED_MAX; k++) {
        store_be32(r.folder.b, k);
        tier_table_put_retired(t, &r);
    }
    assert_applies(m, create_tiered("u", 1));
    assert_applies(m, delete_topic("u"));
    assert_int_equal(meta_do(m, create_tiered("u", 1)), ERR_POLICY_VIOLATION);
    assert_int_equal(meta_do(m, set("plain", TIER_ENABLE_KEY, "true")), ERR_POLICY_VIOLATION);
    assert_applies(m, delete_topic("t"));
    assert_int_equal(pmap_count(&image_tiers(m->image)->retired), TIER_RETIRED_MAX + 1);
    assert_applies(m, tier_restore("t", folder, manifest_of(0, 0, -1)));
}

/* ---- TS12 ---- */

/* It has a pin unless `pinned` is 0. */
static MetaCommand *borrow(const char *name, struct uuid folder, uint64_t generation,
                           uint64_t pinned)
{
    MetaCommand *c = tier_restore(name, folder, manifest_of(generation, 400, 40));
    MetaTierLoan *loan = topic_of(c)->restore->loan = tier_message(&meta_tier_loan__descriptor);

    if (pinned > 0) {
        loan->pins =
            (MetaTierLoan__Pin **)tier_list_of(tier_message(&meta_tier_loan__pin__descriptor));
        loan->pins[loan->n_pins++]->generation = pinned;
    }
    assert_int_equal(command_level(c), TIER_LOANS_LEVEL);
    return c;
}

static MetaCommand *until_claim(MetaCommand *c)
{
    topic_of(c)->restore->loan->ends_with_claim = true;
    return c;
}

static void a_borrower_needs_nothing_below_the_swept_generation(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;
    MetaCommand *c;

    assert_applies(m, raise_level(TIER_LOANS_LEVEL));
    for (int64_t k = 1; k <= 3; k++)
        assert_applies(m, tier_upload(m, 0, 100 * k));
    item_of(c = tier_trim(m, 0, 0))->swept_generation = 2;
    assert_int_equal(command_level(c), TIER_LOANS_LEVEL);
    assert_applies(m, c);
    assert_applies(m, tier_upload(m, 0, 400));
    assert_refused(m, borrow("u", folder, 1, 0), ERR_FENCED_STATE_EPOCH);
    assert_refused(m, borrow("u", folder, 4, 1), ERR_FENCED_STATE_EPOCH);
    assert_applies(m, borrow("u", folder, 4, 2));
    assert_applies(m, delete_topic("t"));

    const struct image_usage usage = image_usage(m->image);

    meta_reload(m);
    assert_int_equal(image_usage(m->image).topic_bytes, usage.topic_bytes);
    assert_int_equal(tiered(m, "u")->pins[0].generation, 2);
    assert_refused(m, borrow("v", folder, 1, 0), ERR_FENCED_STATE_EPOCH);
    assert_applies(m, tier_restore("t", folder, manifest_of(4, 400, 40)));
    assert_refused(m, borrow("v", folder, 1, 0), ERR_FENCED_STATE_EPOCH);
}

static void a_borrowed_folder_is_neither_emptied_nor_retired(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder, foreign = {{7}};

    assert_applies(m, raise_level(TIER_LOANS_LEVEL));
    assert_applies(m, delete_topic("t"));

    const int64_t retired_ms = retired(m, folder)->retired_ms;

    assert_applies(m, borrow("t", folder, 4, 0));
    assert_refused(m, tier_upload(m, 0, 500), ERR_POLICY_VIOLATION);
    assert_refused(m, tier_trim(m, 0, 5), ERR_POLICY_VIOLATION);
    assert_refused(m, tier_adopt(m, 0, manifest_of(5, 500, 40)), ERR_POLICY_VIOLATION);
    assert_refused(m, tier_folder(folder, EMPTY, retired_ms), ERR_FENCED_STATE_EPOCH);
    assert_applies(m, delete_topic("t"));
    assert_applies(m, tier_folder(folder, EMPTY, retired_ms));
    assert_refused(m, borrow("t", folder, 4, 0), ERR_INVALID_REQUEST);
    assert_applies(m, borrow("t", foreign, 4, 0));
    assert_applies(m, delete_topic("t"));
    assert_null(retired(m, foreign));
}

static void a_claim_ends_the_loan_that_waits_for_it(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;

    assert_applies(m, raise_level(TIER_LOANS_LEVEL));
    assert_refused(m, until_claim(borrow("u", folder, 4, 0)), ERR_INVALID_REQUEST);
    assert_applies(m, delete_topic("t"));
    assert_refused(m, until_claim(borrow("t", folder, 4, 2)), ERR_INVALID_REQUEST);
    assert_applies(m, until_claim(borrow("t", folder, 4, 0)));
    assert_refused(m, until_claim(borrow("u", folder, 4, 0)), ERR_INVALID_REQUEST);
    assert_refused(m, tier_restore("u", folder, manifest_of(4, 400, 40)), ERR_INVALID_REQUEST);
    assert_applies(m, borrow("u", folder, 3, 0));
    meta_reload(m);
    assert_applies(m, tier_adopt(m, 0, manifest_of(5, 500, 40)));
    assert_false(ENTRY(m, tier_owner(2, true)));
    assert_ptr_equal(tier_table_user(image_tiers(m->image), &folder), tiered(m, "t"));
    assert_int_equal(tiered(m, "u")->tenure, TIER_BORROWS);
    assert_null(retired(m, folder));
    assert_applies(m, tier_upload(m, 0, 600));
}

/* ---- TS11 ---- */

static void tiering_ends_only_with_delete_on_disable(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;

    assert_applies(m, tier_upload(m, 0, 100));
    assert_refused(m, set("t", TIER_ENABLE_KEY, "false"), ERR_INVALID_CONFIG);
    assert_refused(m, set("t", TIER_ENABLE_KEY, NULL), ERR_INVALID_CONFIG);
    assert_applies(m, set("t", DELETE_ON_DISABLE, "true"));
    /* AlterConfigs removes both keys. */
    assert_refused(m, replacing_all(set("t", "retention.ms", "1")), ERR_INVALID_CONFIG);
    assert_applies(m, set("t", TIER_ENABLE_KEY, " TRUE "));
    assert_int_equal(m->topics_changed, 0);

    struct image *before = image_ref(m->image);
    const struct partition_image *was = partition_of(m, "t", 1);

    assert_applies(m, replacing_all(set("t", DELETE_ON_DISABLE, "true")));
    assert_null(tiered(m, "t"));
    assert_non_null(retired(m, folder));
    assert_int_equal(m->topics_changed, 1);
    assert_ptr_not_equal(partition_of(m, "t", 1), was);
    image_unref(before);
}

static void each_beginning_gets_a_new_folder(void **state)
{
    struct meta *m = *state;
    MetaCommand *late = tier_upload(m, 0, 100);

    assert_applies(m, tier_upload(m, 1, 100));
    assert_applies(m, set("t", DELETE_ON_DISABLE, "true"));
    (void)ENTRY(m, set("t", TIER_ENABLE_KEY, NULL), set("t", TIER_ENABLE_KEY, "true"),
                set("t", TIER_ENABLE_KEY, NULL), set("t", TIER_ENABLE_KEY, "true"));
    assert_int_equal(pmap_count(&image_tiers(m->image)->retired), 2);
    assert_null(retired(m, tiered(m, "t")->folder));
    assert_int_equal(tier_state_of(m, 1).generation, 0);
    assert_refused(m, late, ERR_UNKNOWN_TOPIC_OR_PARTITION);

    /* A folder that the image has forgotten must not come back either. */
    const struct uuid folder = tiered(m, "t")->folder;

    for (int k = 0; k < 2; k++) {
        const struct uuid last = tiered(m, "t")->folder;

        assert_applies(m, set("t", TIER_ENABLE_KEY, NULL));
        recover(m);
        assert_applies(m, set("t", TIER_ENABLE_KEY, "true"));
        assert_false(uuid_eq(&tiered(m, "t")->folder, &folder));
        assert_false(uuid_eq(&tiered(m, "t")->folder, &last));
    }
}

static void a_tiered_topic_is_neither_compacted_nor_internal(void **state)
{
    struct meta *m = *state;
    const struct uuid export_id = export_topic_id_from(42);
    MetaCommand *c;

    assert_refused(m, set("t", "cleanup.policy", "compact"), ERR_INVALID_CONFIG);
    assert_refused(
        m, set_config(CONFIG_TOPIC, "t", "cleanup.policy", META_SET_CONFIGS__OP__APPEND, "compact"),
        ERR_INVALID_CONFIG);
    add_config(c = create_tiered("u", 1), "cleanup.policy", "delete,compact");
    assert_refused(m, c, ERR_INVALID_CONFIG);
    assert_refused(m, create_tiered("__share_group_state", 1), ERR_INVALID_CONFIG);
    image_put_topic(edit(m), &export_id, STR_LIT("offsets"), 1);
    image_add_partition(m->image, &export_id, partition_of(m, "t", 0));
    assert_refused(m, set("offsets", TIER_ENABLE_KEY, "true"), ERR_INVALID_CONFIG);

    assert_applies(m, set_default("", "log.cleanup.policy", "compact"));
    assert_refused(m, create_tiered("u", 1), ERR_INVALID_CONFIG);
    assert_applies(m, create_topic("u", 1, 1));
    assert_refused(m, set("u", TIER_ENABLE_KEY, "true"), ERR_INVALID_CONFIG);
    assert_applies(m, set("t", "retention.ms", "1"));
    assert_applies(m, set("t", "cleanup.policy", "delete"));
    assert_refused(m, set("t", "cleanup.policy", NULL), ERR_INVALID_CONFIG);
}

static void every_broker_has_the_store_while_a_topic_is_tiered(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = register_with_store(5, 1, false);

    c->register_broker->controller_only = true;
    assert_applies(m, c);
    assert_refused(m, register_with_store(4, 1, false), ERR_INVALID_REGISTRATION);
    assert_refused(m, register_with_store(3, 2, false), ERR_INVALID_REGISTRATION);
    assert_applies(m, delete_topic("t"));
    assert_applies(m, register_with_store(4, 1, false));
    assert_refused(m, create_tiered("t", 1), ERR_INVALID_CONFIG);
    assert_non_null(strstr(meta_message(m), "broker 4"));
    assert_applies(m, create_topic("t", 1, 1));
    assert_refused(m, set("t", TIER_ENABLE_KEY, "true"), ERR_INVALID_CONFIG);
    assert_applies(m, register_with_store(4, 2, true));
    assert_applies(m, set("t", TIER_ENABLE_KEY, "true"));
    assert_non_null(tiered(m, "t"));
}

static void a_validation_decides_alike_and_leaves_no_trace(void **state)
{
    struct meta *m = *state;
    MetaCommand *commands[] = {set("t", TIER_ENABLE_KEY, "false"), create_tiered("u", 1)};
    const uint64_t before = content_of(m);

    for (size_t k = 0; k < ARRAY_COUNT(commands); k++) {
        struct fsm_step *s = fsm_begin(m->image, m->index + 1);

        controller_complete(&m->controller, m->image, m->now_ms, commands[k]);

        MetaOutcome *o = fsm_validate(s, commands[k]);

        assert_int_equal(o->items[0]->error, k == 0 ? ERR_INVALID_CONFIG : ERR_NONE);
        meta_outcome__free_unpacked(o, NULL);
        meta_command__free_unpacked(commands[k], NULL);
        fsm_step_free(s);
    }
    assert_int_equal(content_of(m), before);
}

/* The leader writes no such command below the level, but an older release may have. */
static void below_the_level_the_key_is_only_stored(void **state)
{
    struct meta *m = meta_new(3);
    MetaCommand *c = create_tiered("t", 1);
    char value[8];

    (void)state;
    tier_prepare(m, TIERED_STORAGE_LEVEL - 1);
    add_config(c, "cleanup.policy", "compact");
    assert_int_equal(command_level(c), TIERED_STORAGE_LEVEL);
    assert_applies(m, c);
    c = set("t", TIER_ENABLE_KEY, "false");
    assert_int_equal(command_level(c), FIRST_LEVEL);
    assert_applies(m, c);
    c = set("t", TIER_ENABLE_KEY, "True");
    assert_int_equal(command_level(c), TIERED_STORAGE_LEVEL);
    assert_applies(m, c);
    assert_int_equal(image_tiers(m->image)->bytes, 0);

    assert_applies(m, raise_level(TIERED_STORAGE_LEVEL));
    assert_int_equal(m->configs_changed, 1);
    assert_null(config_of(m, CONFIG_TOPIC, "t", TIER_ENABLE_KEY, value, sizeof value));
    assert_applies(m, set("t", "retention.ms", "1"));
    assert_null(tiered(m, "t"));
    meta_free(m);
}

/* ---- size, snapshots and recovery ---- */

/* Q40: uploads and retirements free the disks, so the budget must never stop them. */
static void the_budget_is_charged_when_tiering_begins(void **state)
{
    struct meta *m = *state;
    const int64_t mark = INT64_C(896) << 20;

    assert_applies(m, set("t", DELETE_ON_DISABLE, "true"));
    assert_applies(m, create_topic("plain", 10, 1));
    image_edit_tiers(edit(m))->bytes += mark - usage_total(image_usage(m->image)) - 500;
    assert_refused(m, set("plain", TIER_ENABLE_KEY, "true"), ERR_POLICY_VIOLATION);
    assert_refused(m, create_partitions("t", 3), ERR_POLICY_VIOLATION); /* 464 bytes and 72 */
    image_edit_tiers(edit(m))->bytes -= 300;
    assert_refused(m, create_tiered("u", 1), ERR_POLICY_VIOLATION);
    image_edit_tiers(edit(m))->bytes += 1000;
    assert_applies(m, tier_upload(m, 0, 100));
    assert_applies(m, set("t", TIER_ENABLE_KEY, "false"));
}

static void count_record(void *bytes, const MetaSnapshotRecord *r)
{
    if (r->body_case != META_SNAPSHOT_RECORD__BODY_TIER_OWNER)
        *(int64_t *)bytes += 4 + (int64_t)meta_snapshot_record__get_packed_size(r);
}

/* Q40 */
static void a_snapshot_keeps_the_table_within_its_usage(void **state)
{
    struct meta *m = *state;
    const struct tier_partition largest = {INT64_MAX,           INT64_MAX,  INT64_MAX,
                                           TIER_GENERATION_MAX, UINT64_MAX, TIER_GENERATION_MAX,
                                           INT32_MAX,           INT32_MAX};
    char name[250] = {0};
    int64_t bytes = 0;

    m->now_ms = INT64_MAX;
    assert_applies(m, create_tiered(memset(name, 'n', sizeof name - 1), 1));
    assert_applies(m, delete_topic(name));
    snapshot_tiers_put(m->image, count_record, &bytes);
    assert_in_range(bytes, 300, image_tiers(m->image)->bytes);
    assert_applies(m, create_partitions("t", 1000));

    const struct uuid id = tiered(m, "t")->topic_id;

    for (int32_t p = 999; p > 0; p--)
        tier_table_put_partition(image_edit_tiers(edit(m)), &id, p, &largest);
    assert_applies(m, tier_trim(m, 0, 5));
    bytes = 0;
    snapshot_tiers_put(m->image, count_record, &bytes);
    assert_in_range(bytes, 50000, image_tiers(m->image)->bytes);

    const struct image_usage usage = image_usage(m->image);
    const uint64_t content = content_of(m);

    meta_reload(m);
    assert_int_equal(content_of(m), content);
    assert_int_equal(image_usage(m->image).topic_bytes, usage.topic_bytes);
    assert_int_equal(owner_of(m).token.b[0], 1);
    assert_int_equal(tier_state_of(m, 0).start_offset, 5);
    for (int32_t p = 1; p < 1000; p++) {
        const struct tier_partition loaded = tier_state_of(m, p);

        assert_memory_equal(&loaded, &largest, sizeof loaded);
    }
}

/* TS8: a folder that is both in use and retired would be emptied. */
static MetaCommand *suspect(const struct meta *m, size_t count)
{
    MetaCommand *c = tier_trim(m, 0, 0);
    MetaTierSuspects *s = item_of(c)->suspects = tier_message(&meta_tier_suspects__descriptor);

    s->offsets = xcalloc(count + 1, sizeof *s->offsets);
    while (s->n_offsets < count)
        s->offsets[s->n_offsets++] = INT64_MAX;
    assert_int_equal(command_level(c), TIER_LOANS_LEVEL);
    return c;
}

static void suspects_stay_until_they_are_replaced_or_the_topic_goes(void **state)
{
    struct meta *m = *state;
    const struct uuid id = tiered(m, "t")->topic_id;

    assert_applies(m, raise_level(TIER_LOANS_LEVEL));

    const int64_t bytes = image_usage(m->image).topic_bytes;

    assert_refused(m, suspect(m, TIER_SUSPECTS_MAX + 1), ERR_INVALID_REQUEST);
    assert_applies(m, suspect(m, TIER_SUSPECTS_MAX));
    assert_applies(m, tier_upload(m, 0, 100));
    meta_reload(m);
    assert_int_equal(tier_table_suspects(image_tiers(m->image), &id, 0)->count, TIER_SUSPECTS_MAX);
    assert_applies(m, suspect(m, 0));
    assert_int_equal(image_usage(m->image).topic_bytes, bytes);
    assert_applies(m, suspect(m, 1));
    assert_applies(m, delete_topic("t"));
    assert_null(tier_table_suspects(image_tiers(m->image), &id, 0));
}

static void a_snapshot_cannot_name_a_folder_twice(void **state)
{
    struct meta *m = *state;
    struct uuid folder = tiered(m, "t")->folder, other = {{1}};
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTierRetired old = META_SNAPSHOT_TIER_RETIRED__INIT;
    MetaSnapshotTierTopic topic = META_SNAPSHOT_TIER_TOPIC__INIT;

    assert_applies(m, create_topic("u", 1, 1));

    struct image *i = edit(m);
    struct uuid id = image_topic(i, STR_LIT("u"))->id;

    old.folder = topic.folder = (ProtobufCBinaryData){sizeof folder, folder.b};
    old.topic = proto_borrow(STR_LIT("old"));
    old.partition_count = 1;
    topic.topic_id = (ProtobufCBinaryData){sizeof id, id.b};
    r.body_case = META_SNAPSHOT_RECORD__BODY_TIER_RETIRED;
    r.tier_retired = &old;
    assert_non_null(snapshot_tiers_take(i, &r));
    old.folder.data = other.b;
    assert_null(snapshot_tiers_take(i, &r));
    r.body_case = META_SNAPSHOT_RECORD__BODY_TIER_TOPIC;
    r.tier_topic = &topic;
    assert_non_null(snapshot_tiers_take(i, &r));
    topic.folder.data = other.b;
    assert_non_null(snapshot_tiers_take(i, &r));
    other.b[0]++;
    topic.first = 2;
    assert_non_null(snapshot_tiers_take(i, &r));
    topic.first = 0;
    assert_null(snapshot_tiers_take(i, &r));
}

/* TS8 and TS9 */
static void a_recovery_drops_the_token_and_the_pending_deletions(void **state)
{
    struct meta *m = *state;
    struct uuid folders[2];

    for (int k = 0; k < 2; k++) {
        assert_applies(m, create_tiered("u", 1));
        folders[k] = tiered(m, "u")->folder;
        assert_applies(m, delete_topic("u"));
    }
    assert_applies(m, tier_folder(folders[1], EMPTY, m->now_ms));
    assert_applies(m, tier_trim(m, 0, 5));
    assert_false(owner_of(m).is_stored);
    recover(m);
    assert_null(retired(m, folders[0]));
    assert_true(retired(m, folders[1])->is_being_emptied);
    assert_int_equal(tier_state_of(m, 0).start_offset, 5);
    assert_applies(m, tier_owner(2, false));

    const struct tier_owner owner = owner_of(m);

    assert_true(uuid_is_zero(&owner.token));
    assert_true(owner.is_stored);
    assert_applies(m, delete_topic("t"));
    recover(m);
    assert_true(owner_of(m).is_stored);
}

static void a_copy_of_all_nodes_drops_them_too(void **state)
{
    struct meta *m = *state;
    const struct uuid folder = tiered(m, "t")->folder;
    MetaCommand *c = tier_owner(1, true);

    c->tier_owner->token.len = 0;
    assert_applies(m, tier_upload(m, 0, 100));
    assert_applies(m, delete_topic("t"));
    assert_true(fsm_tier_is_in_use(m->image));
    assert_applies(m, c);
    assert_null(retired(m, folder));
    assert_false(fsm_tier_is_in_use(m->image));
    assert_true(owner_of(m).is_stored);
}

static void no_manifest_is_accepted_without_a_token(void **state)
{
    struct meta *m = *state;

    image_edit_tiers(edit(m))->owner = (struct tier_owner){.is_stored = true};
    assert_refused(m, tier_upload(m, 0, 100), ERR_FENCED_STATE_EPOCH);
    assert_applies(m, tier_trim(m, 0, 5));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_upload_renews_its_partition_and_keeps_the_epochs),
        TEST(two_changes_in_one_entry_still_renew_the_partition),
        TEST(only_a_delta_of_offsets_counts_as_an_advance),
        TEST(a_stale_leader_commits_nothing),
        TEST(impossible_numbers_are_refused),
        TEST(items_are_judged_one_by_one_up_to_a_limit),
        TEST(the_start_offset_only_rises),
        TEST(retention_is_refused_after_a_change_of_its_configs),
        TEST(a_mirror_can_be_tiered_but_its_link_cannot_compact_it),
        TEST(only_a_claim_replaces_the_token),
        TEST(an_adoption_begins_a_recovering_epoch_above_the_bucket),
        TEST(a_partition_without_a_leader_can_adopt),
        TEST(a_retired_folder_is_emptied_before_it_is_forgotten),
        TEST(a_restore_cancels_the_retirement),
        TEST(a_late_restore_is_refused),
        TEST(a_borrower_needs_nothing_below_the_swept_generation),
        TEST(a_borrowed_folder_is_neither_emptied_nor_retired),
        TEST(a_claim_ends_the_loan_that_waits_for_it),
        TEST(many_retired_folders_stop_new_ones_but_no_deletion),
        TEST(tiering_ends_only_with_delete_on_disable),
        TEST(each_beginning_gets_a_new_folder),
        TEST(a_tiered_topic_is_neither_compacted_nor_internal),
        TEST(every_broker_has_the_store_while_a_topic_is_tiered),
        TEST(a_validation_decides_alike_and_leaves_no_trace),
        TEST(below_the_level_the_key_is_only_stored),
        TEST(the_budget_is_charged_when_tiering_begins),
        TEST(a_snapshot_keeps_the_table_within_its_usage),
        TEST(suspects_stay_until_they_are_replaced_or_the_topic_goes),
        TEST(a_snapshot_cannot_name_a_folder_twice),
        TEST(a_recovery_drops_the_token_and_the_pending_deletions),
        TEST(a_copy_of_all_nodes_drops_them_too),
        TEST(no_manifest_is_accepted_without_a_token),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
