/* Disaster recovery: the recovered image (Q37), its first elections, the backup file, and the
 * replacement of a voter's files. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/fsm/backup_file.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/image/deleted_topics.h"
#include "raft-meta/image/txn_table.h"
#include "raft-meta/libraft/raft_rebuild.h"
#include "tests/support/c/test_env.h"

#define NOW_MS INT64_C(1800000000000)
#define DAY_MS INT64_C(86400000)

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

static void create(struct meta *m, const char *name, int32_t a, int32_t b, int32_t c)
{
    MetaCommand *command = create_topic(name, -1, -1);

    add_manual(command, 0, 3, a, b, c);
    add_config(command, "min.insync.replicas", "2");
    assert_int_equal(meta_do(m, command), ERR_NONE);
}

/* The second registration of a node. */
static MetaCommand *join_again(int32_t node)
{
    MetaCommand *c = register_broker(node, 2);
    MetaRegisterBroker *r = c->register_broker;

    r->features = xcalloc(1, sizeof *r->features);
    r->features[r->n_features++] = xmalloc(sizeof **r->features);
    meta_feature_range__init(r->features[0]);
    r->features[0]->name = xstrdup("fluxmq.version");
    r->features[0]->max = SECURITY_LEVEL;
    return c;
}

/* Voters 1 to 3, and brokers 4 to 6. */
static int setup(void **state)
{
    struct meta *m = meta_new(6);

    image_put_feature(edit(m), STR_LIT("fluxmq.version"), SECURITY_LEVEL);
    assert_int_equal(meta_do(m, record_voters(3)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 6)), ERR_NONE); /* the next change makes coordinators */
    assert_int_equal(meta_do(m, unfence(m, 6)), ERR_NONE);
    *state = m;
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static struct recovery_options on_node_1(int64_t unix_ms)
{
    return (struct recovery_options){.node_id = 1,
                                     .directory_id = {{7}},
                                     .term = 9,
                                     .unix_ms = unix_ms,
                                     .other_voters_are_lost = true};
}

static struct recovery make(const struct image *base, struct recovery_options o)
{
    struct errmsg why = {""};
    struct recovery r;

    assert_int_equal(recovery_make(base, &o, &r, &why), ERR_NONE);
    return r;
}

/* The fixture continues with the recovered image, as a node loads it from the snapshot. */
static struct recovery recover(struct meta *m, struct recovery_options o)
{
    struct recovery r = make(m->image, o);

    image_unref(m->image);
    m->image = r.image;
    m->index = image_index(r.image);
    meta_reload(m);
    r.image = NULL;
    return r;
}

/* ---- the image ---- */

/* The clock may be wrong, so the jump does not depend on it. */
static void every_counter_jumps_even_without_a_clock(void **state)
{
    struct meta *m = *state;

    create(m, "t", 1, 2, 3);
    image_set_next_producer_id(edit(m), 5000);

    struct partition_image before = *partition_of(m, "t", 0);
    struct uuid id = image_topic(m->image, STR_LIT("t"))->id;

    before.removal_offset = 50;
    image_put_partition(edit(m), &id, 0, &before);

    int32_t shard_epoch = image_groups(m->image)->shards[0].epoch;
    uint64_t index = m->index, far = (uint64_t)RECOVERY_EPOCH_JUMP * 1000000;
    struct recovery r = recover(m, on_node_1(0));
    const struct partition_image *p = partition_of(m, "t", 0);

    assert_int_equal(p->removal_offset, 0);
    assert_int_equal(r.term, 9 + RECOVERY_EPOCH_JUMP);
    assert_int_equal(raft_id_generation(r.raft_id), 1);
    assert_int_equal(image_index(m->image), index + far);
    assert_int_equal(image_next_producer_id(m->image), 5000 + far);
    assert_int_equal(p->leader_epoch, before.leader_epoch + RECOVERY_EPOCH_JUMP);
    assert_int_equal(p->partition_epoch, before.partition_epoch + RECOVERY_EPOCH_JUMP);
    assert_int_equal(image_groups(m->image)->shards[0].epoch, shard_epoch + RECOVERY_EPOCH_JUMP);
    assert_int_equal(image_voter_count(m->image), 1);
    assert_int_equal(image_voter(m->image, r.raft_id)->node_id, 1);
    assert_int_equal(image_next_raft_id(m->image), r.raft_id + 1);
    assert_int_equal(meta_do(m, join_again(1)), ERR_NONE);
    assert_true(image_broker(m->image, 1)->epoch > (int64_t)(index + far));
}

static void a_second_restore_of_one_backup_jumps_over_the_first(void **state)
{
    struct meta *m = *state;

    create(m, "t", 1, 2, 3);

    struct recovery first = make(m->image, on_node_1(NOW_MS));
    struct recovery second = recover(m, on_node_1(NOW_MS + DAY_MS));
    const struct topic_image *t = image_topic(first.image, STR_LIT("t"));

    assert_true(raft_id_generation(second.raft_id) > raft_id_generation(first.raft_id));
    assert_int_equal(second.term, first.term + 86400);
    assert_int_equal(partition_of(m, "t", 0)->leader_epoch,
                     topic_partition(t, 0)->leader_epoch + 86400);
    assert_true(image_index(m->image) > image_index(first.image));
    assert_true(image_next_producer_id(m->image) > image_next_producer_id(first.image));
    image_unref(first.image);

    /* With a clock that has gone back, the generation still grows. */
    assert_int_equal(raft_id_generation(recover(m, on_node_1(0)).raft_id),
                     raft_id_generation(second.raft_id) + 1);
}

static void open_transactions_abort_and_ids_get_new_producers(void **state)
{
    struct meta *m = *state;

    create(m, "t", 1, 2, 3);

    struct topic_partition place = {image_topic(m->image, STR_LIT("t"))->id, 0};
    struct txn_table *table = image_edit_txns(edit(m));

    txn_table_put(table, &(struct txn_image){.id = STR_LIT("x"),
                                             .producer_id = 3,
                                             .producer_epoch = 8,
                                             .previous_producer_id = -1,
                                             .previous_epoch = -1,
                                             .serial = 5,
                                             .timeout_ms = 1000,
                                             .state = TXN_ONGOING});
    txn_table_enrol_partition(table, txn_table_modify(table, STR_LIT("x")), &place);
    (void)recover(m, on_node_1(0));

    const struct txn_image *x = txn_table_find(image_txns(m->image), STR_LIT("x"));
    const struct due_marker *marker =
        due_markers_next(txn_table_due(image_txns(m->image), &place), 0);

    assert_int_equal(x->state, TXN_EMPTY);
    assert_true(x->producer_id >= (int64_t)RECOVERY_EPOCH_JUMP * 1000000);
    assert_true(x->producer_id < image_next_producer_id(m->image));
    assert_int_equal(x->previous_producer_id, -1);
    assert_non_null(marker);
    assert_false(marker->commit);
    assert_int_equal(marker->producer_id, 3);
    assert_int_equal(marker->serial, 5);
}

static void store_record(struct meta *m, const char *group, const char *key, const char *value)
{
    group_table_put_record(image_edit_groups(edit(m)), str_from(group),
                           (struct bytes){(const uint8_t *)key, (int32_t)strlen(key)},
                           (struct bytes){(const uint8_t *)value, (int32_t)strlen(value)});
}

/* A stored static member would fence the consumer that has taken its instance id since. */
static void groups_lose_their_members_and_keep_their_type(void **state)
{
    struct meta *m = *state;
    const char *ids[] = {"classic", "consumer"};
    struct str type;
    struct arena a;

    /* Generation 5, stable, with the protocol type "connect"; and group epoch 5. */
    store_record(m, "classic", "g",
                 "\x08\x05\x10\x03\x1a\x07"
                 "connect");
    store_record(m, "classic", "mmember", "\x0a\x03pod");
    store_record(m, "consumer", "G", "\x08\x05");
    store_record(m, "consumer", "Mmember", "\x0a\x03pod");
    (void)recover(m, on_node_1(0));
    arena_init(&a, 4096);
    for (size_t i = 0; i < ARRAY_COUNT(ids); i++) {
        const struct group_image *g = group_table_find(image_groups(m->image), str_from(ids[i]));
        struct group_summary s;

        assert_int_equal(group_stored_member_count(g), 0);
        assert_true(group_stored_summary(g, &s));
        assert_int_equal(s.generation, 5);
        assert_int_equal(s.state_ms, image_time_ms(m->image));
        assert_true(group_stored_protocol_type(g, &a, &type));
        assert_true(str_eq_lit(type, i == 0 ? "connect" : "consumer"));
    }
    arena_deinit(&a);
}

static void a_lost_dedicated_controller_is_unregistered(void **state)
{
    struct meta *m = *state;
    struct broker_image controller = *image_broker(m->image, 2);

    controller.controller_only = true;
    image_put_broker(edit(m), &controller);
    (void)recover(m, on_node_1(0));
    assert_null(image_broker(m->image, 2));
    assert_true(str_eq_lit(image_broker(m->image, 3)->fence_cause, FENCE_CAUSE_LOST_VOTER));
    assert_true(image_broker(m->image, 4)->fenced);
}

static void unusable_metadata_is_refused(void **state)
{
    struct meta *m = *state;
    struct recovery_options o = on_node_1(0);
    struct image *empty = image_new();
    struct errmsg why = {""};
    struct recovery r;

    assert_int_equal(recovery_make(empty, &o, &r, &why), ERR_CONFIG);
    image_unref(empty);
    o.term = INT32_MAX;
    assert_int_equal(recovery_make(m->image, &o, &r, &why), ERR_CONFIG);
    assert_non_null(strstr(why.text, "too high"));
    o.term = 1;
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), LOST_LOG_LEVEL - 1);
    assert_int_equal(recovery_make(m->image, &o, &r, &why), ERR_CONFIG);
    assert_null(r.image);
}

static void set_level(struct meta *m, int16_t level)
{
    image_put_feature(edit(m), STR_LIT("fluxmq.version"), level);
}

static struct uuid create_and_delete(struct meta *m)
{
    create(m, "t", 1, 2, 3);

    struct uuid id = image_topic(m->image, STR_LIT("t"))->id;

    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    return id;
}

static void the_last_deleted_topics_are_remembered(void **state)
{
    struct meta *m = *state;
    struct uuid early = create_and_delete(m);

    assert_false(image_topic_was_deleted(m->image, &early));
    set_level(m, DELETED_TOPICS_LEVEL);

    struct uuid first = create_and_delete(m), second = create_and_delete(m), other = {{0}};

    for (uint32_t i = 2; i < DELETED_TOPICS_MAX; i++) {
        store_be32(other.b, i);
        image_add_deleted_topic(edit(m), &other);
    }
    meta_reload(m);
    assert_true(image_topic_was_deleted(m->image, &first));
    (void)create_and_delete(m);
    (void)recover(m, on_node_1(0));
    assert_false(image_topic_was_deleted(m->image, &first));
    assert_true(image_topic_was_deleted(m->image, &second));
}

/* ---- the first elections ---- */

/* The node joins, and reports its log of "t". */
static void report(struct meta *m, int32_t node, int32_t last_epoch, int64_t end_offset)
{
    MetaCommand c = META_COMMAND__INIT;
    MetaReplicaEnds ends = META_REPLICA_ENDS__INIT;
    MetaReplicaEnds__Item item = META_REPLICA_ENDS__ITEM__INIT, *items[] = {&item};
    struct uuid id = image_topic(m->image, STR_LIT("t"))->id;
    uint8_t packed[128];

    assert_int_equal(meta_do(m, join_again(node)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, node)), ERR_NONE);
    item.topic_id = (ProtobufCBinaryData){sizeof id.b, id.b};
    item.last_epoch = last_epoch;
    item.end_offset = end_offset;
    ends.node = node;
    ends.broker_epoch = image_broker(m->image, node)->epoch;
    ends.n_items = 1;
    ends.items = items;
    c.body_case = META_COMMAND__BODY_REPLICA_ENDS;
    c.replica_ends = &ends;
    assert_int_equal(meta_do(m, meta_command__unpack(NULL, meta_command__pack(&c, packed), packed)),
                     ERR_NONE);
}

/* The leader of "t" after the controller has looked at it. */
static int32_t elect(struct meta *m, bool waited)
{
    MetaCommand *c = controller_recover(m->image, WAITED(waited));

    if (c != NULL)
        assert_int_equal(meta_do(m, c), ERR_NONE);
    return partition_of(m, "t", 0)->leader;
}

/* This also holds after a repeated recovery. */
static void the_survivor_does_not_wait_for_lost_voters(void **state)
{
    struct meta *m = *state;

    create(m, "t", 2, 3, 1);
    (void)recover(m, on_node_1(0));
    (void)recover(m, on_node_1(0));
    assert_int_equal(elect(m, true), -1);
    report(m, 1, 0, 10);
    assert_int_equal(elect(m, false), 1);
    assert_true(partition_lacks_replicas(m->image, partition_of(m, "t", 0)));
    assert_int_equal(meta_do(m, join_again(2)), ERR_NONE);
    assert_false(partition_lacks_replicas(m->image, partition_of(m, "t", 0)));
}

static void a_broker_with_a_longer_log_is_awaited(void **state)
{
    struct meta *m = *state;

    create(m, "t", 1, 2, 4);
    (void)recover(m, on_node_1(0));
    report(m, 1, 0, 10);
    assert_int_equal(elect(m, false), -1);
    report(m, 4, 1, 8);
    assert_int_equal(elect(m, false), 4);
}

static void the_survivor_leads_when_the_wait_is_over(void **state)
{
    struct meta *m = *state;

    create(m, "t", 1, 4, 5);
    (void)recover(m, on_node_1(0));
    report(m, 1, 0, 10);
    assert_int_equal(elect(m, false), -1);
    assert_int_equal(elect(m, true), 1);
}

/* Brokers may be started long after each other, and must not be truncated for that. */
static void missing_brokers_that_may_hold_a_record_alone_are_awaited_for_ever(void **state)
{
    struct meta *m = *state;

    create(m, "t", 4, 5, 6);
    (void)recover(m, on_node_1(0));
    report(m, 4, 0, 10);
    assert_int_equal(elect(m, true), -1);
    report(m, 5, 0, 12);
    assert_int_equal(elect(m, false), -1);
    assert_int_equal(elect(m, true), 5);
}

/* A restore does not know whether the former voters still have their replicas. */
static void after_a_restore_empty_logs_do_not_outvote_a_missing_one(void **state)
{
    struct meta *m = *state;
    struct recovery_options o = on_node_1(0);

    create(m, "t", 1, 2, 3);
    o.other_voters_are_lost = false;
    (void)recover(m, o);
    report(m, 1, -1, 0);
    report(m, 2, -1, 0);
    assert_int_equal(elect(m, true), -1);
    report(m, 3, 0, 5);
    assert_int_equal(elect(m, false), 3);
}

/* ---- the backup file ---- */

static void every_damaged_byte_and_every_truncation_is_found(void **state)
{
    struct meta *m = *state;
    struct errmsg why = {""};
    struct backup b;
    size_t size;
    uint8_t *snapshot = flat(m->image, &size), *file = xmalloc(BACKUP_HEADER_SIZE + size + 1);

    backup_encode_header(file, 9, NOW_MS, size);
    memcpy(file + BACKUP_HEADER_SIZE, snapshot, size);
    size += BACKUP_HEADER_SIZE;
    assert_int_equal(backup_decode(file, size, &b, &why), ERR_NONE);
    assert_int_equal(b.term, 9);
    assert_int_equal(b.unix_ms, NOW_MS);
    assert_int_equal(snapshot_digest(b.image), snapshot_digest(m->image));
    image_unref(b.image);
    assert_int_equal(backup_decode(file, size + 1, &b, &why), ERR_CORRUPT);
    assert_int_equal(backup_decode(snapshot, size - BACKUP_HEADER_SIZE, &b, &why), ERR_MALFORMED);
    for (size_t at = 0; at < size; at++) {
        assert_int_not_equal(backup_decode(file, at, &b, &why), ERR_NONE);
        file[at] ^= 1;
        assert_int_not_equal(backup_decode(file, size, &b, &why), ERR_NONE);
        file[at] ^= 1;
    }
    free(file);
    free(snapshot);
}

/* ---- the voter's files ---- */

struct failing_env {
    struct test_env t;
    enum err (*rename)(struct env *env, const char *from, const char *to, struct errmsg *why);
    int renames_left; /* negative: any number */
};

static enum err rename_or_fail(struct env *env, const char *from, const char *to,
                               struct errmsg *why)
{
    struct failing_env *f = CONTAINER_OF(env, struct failing_env, t.env);

    if (f->renames_left == 0)
        return ERR_IO;
    f->renames_left--;
    return f->rename(env, from, to, why);
}

/* Does what `fluxmq repair --sole-voter --yes` does. */
static enum err repair(struct env *env, const char *dir)
{
    struct errmsg why = {""};
    struct raft_replay base;
    struct recovery_options o = on_node_1(0);

    assert_int_equal(raft_rebuild_replay(env, dir, &base, &why), ERR_NONE);
    assert_int_equal(base.report.corrupt_count, 0);
    assert_non_null(image_topic(base.image, STR_LIT("t")));
    o.term = base.report.term;
    o.generation = raft_rebuild_noted_generation(env, dir);

    struct recovery r = make(base.image, o);
    enum err e = raft_rebuild_replace(env, dir, &r, &why);

    image_unref(r.image);
    image_unref(base.image);
    return e;
}

/* Each file and each step takes effect by a rename. After any of them, the node has its old files
 * or refuses to start, and a second run succeeds. */
static void a_repair_can_be_interrupted_anywhere(void **state)
{
    struct meta *m = *state;
    enum err e = ERR_IO;
    int unfinished = 0;

    create(m, "t", 1, 2, 3);

    struct recovery first = make(m->image, on_node_1(0));

    for (int renames = 0; e != ERR_NONE; renames++) {
        struct failing_env f = {.renames_left = -1};
        struct errmsg why = {""};
        struct raft_replay now;
        char dir[512];

        test_env_init(&f.t);
        f.rename = f.t.disk.rename;
        f.t.disk.rename = rename_or_fail;
        (void)test_env_path(&f.t, dir, "fluxmq-raft");
        assert_int_equal(raft_rebuild_replace(&f.t.env, dir, &first, &why), ERR_NONE);
        f.renames_left = renames;
        e = repair(&f.t.env, dir);
        f.renames_left = -1;
        assert_int_equal(raft_rebuild_replay(&f.t.env, dir, &now, &why), ERR_NONE);
        if (raft_rebuild_is_unfinished(&f.t.env, dir))
            unfinished++;
        else
            assert_int_equal(now.report.term == first.term, e != ERR_NONE);
        image_unref(now.image);
        assert_int_equal(repair(&f.t.env, dir), ERR_NONE);
        assert_false(raft_rebuild_is_unfinished(&f.t.env, dir));
        test_env_deinit(&f.t);
    }
    assert_int_equal(unfinished, 3);
    image_unref(first.image);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_counter_jumps_even_without_a_clock),
        TEST(a_second_restore_of_one_backup_jumps_over_the_first),
        TEST(open_transactions_abort_and_ids_get_new_producers),
        TEST(groups_lose_their_members_and_keep_their_type),
        TEST(a_lost_dedicated_controller_is_unregistered),
        TEST(unusable_metadata_is_refused),
        TEST(the_last_deleted_topics_are_remembered),
        TEST(the_survivor_does_not_wait_for_lost_voters),
        TEST(a_broker_with_a_longer_log_is_awaited),
        TEST(the_survivor_leads_when_the_wait_is_over),
        TEST(missing_brokers_that_may_hold_a_record_alone_are_awaited_for_ever),
        TEST(after_a_restore_empty_logs_do_not_outvote_a_missing_one),
        TEST(every_damaged_byte_and_every_truncation_is_found),
        TEST(a_repair_can_be_interrupted_anywhere),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
