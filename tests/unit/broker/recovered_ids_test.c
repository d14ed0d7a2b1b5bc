/* No id is used twice (Q37): repeated recoveries, the nodes' notes, adoption and repair. */
#include "tests/support/c/schema_commands.h"

#include "broker/cluster/id_keeper.h"
#include "broker/cluster/id_note.h"
#include "broker/cluster/voter_recovery.h"
#include "broker/cluster/voter_repair.h"
#include "tests/support/c/test_env.h"

#define NOW_MS    INT64_C(1800000000000)
#define MINUTE_MS 60000
#define HIGH_ID   500000000

#define assert_done(m, command) assert_int_equal(meta_do(m, command), ERR_NONE)

struct fixture {
    struct test_env t;
    struct meta *m;
    struct image *backup;
    enum err (*rename)(struct env *env, const char *from, const char *to, struct errmsg *why);
    int renames_left;    /* negative: any number */
    bool is_mount_point; /* fluxmq-raft cannot be renamed */
};

static enum err rename_or_fail(struct env *env, const char *from, const char *to,
                               struct errmsg *why)
{
    struct fixture *f = CONTAINER_OF(env, struct fixture, t.env);

    if (f->renames_left == 0 ||
        (f->is_mount_point && strcmp(strrchr(from, '/'), "/fluxmq-raft") == 0 &&
         raft_rebuild_has_files(env, from)))
        return ERR_IO;
    f->renames_left--;
    return f->rename(env, from, to, why);
}

static void back_up(struct fixture *f)
{
    image_unref(f->backup);
    f->backup = image_ref(f->m->image);
}

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    test_env_init(&f->t);
    f->t.pool_at_once = true;
    f->rename = f->t.disk.rename;
    f->t.disk.rename = rename_or_fail;
    f->renames_left = -1;
    f->m = meta_new(1);
    image_put_feature(edit_image(f->m), STR_LIT("fluxmq.version"), RESERVED_IDS_LEVEL);
    assert_done(f->m, create_topic("t", 1, 1));
    back_up(f);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    image_unref(f->backup);
    meta_free(f->m);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

static void continue_with(struct fixture *f, struct image *i)
{
    image_unref(f->m->image);
    f->m->image = i;
    f->m->index = image_index(i);
    meta_reload(f->m);
}

/* The backup was taken at NOW_MS. Returns whether the clock is behind. */
static bool restore(struct fixture *f, int64_t unix_ms, uint64_t random)
{
    struct recovery_options o = {.node_id = 1,
                                 .directory_id = {{7}},
                                 .unix_ms = unix_ms,
                                 .base_unix_ms = NOW_MS,
                                 .random = random};
    struct errmsg why = {""};
    struct recovery r;

    assert_int_equal(recovery_make(f->backup, &o, &r, &why), ERR_NONE);
    continue_with(f, r.image);
    return r.clock_is_behind;
}

static int64_t new_id(struct fixture *f, const char *subject)
{
    assert_done(f->m, register_schema(subject, "new"));
    return f->m->outcome->value;
}

/* A node with the fixture's directory joins. Returns whether it has reserved ids. */
static bool join(struct fixture *f, bool adopts)
{
    struct config config = {.metadata_log_dir = f->t.dir};
    struct node node = {.env = &f->t.env, .config = &config};
    MetaCommand c = META_COMMAND__INIT;
    MetaReserveIds body;
    uint8_t packed[512];

    image_slot_init(&node.images, node.env);
    image_slot_publish(&node.images, f->m->image);

    struct id_keeper *k = id_keeper_new(&node);

    if (adopts)
        id_keeper_on_adoption(k);

    bool reserves = id_keeper_reservation(k, &body);

    c.body_case = META_COMMAND__BODY_RESERVE_IDS;
    c.reserve_ids = &body;
    if (reserves) {
        assert_done(f->m, meta_command__unpack(NULL, meta_command__pack(&c, packed), packed));
        meta_reload(f->m);
        image_slot_publish(&node.images, f->m->image);
    }
    assert_false(id_keeper_reservation(k, &body));
    id_keeper_tick(k);
    id_keeper_free(k);
    image_slot_deinit(&node.images);
    return reserves;
}

/* A link has raised the producer ids, and each later backup follows a restore. */
static void counters_ahead_of_the_clock_still_follow_it(void **state)
{
    struct fixture *f = *state;

    image_set_next_producer_id(edit_image(f->m), INT64_C(1) << 50);
    for (int64_t now_ms = NOW_MS; now_ms < NOW_MS + 60000; now_ms += 20000) {
        back_up(f);
        assert_false(restore(f, now_ms, 0));

        int64_t producer_id = image_next_producer_id(f->m->image);
        uint64_t index = f->m->index, revision = table_of(f->m)->revision;
        int32_t epoch = partition_of(f->m, "t", 0)->leader_epoch;

        assert_false(restore(f, now_ms + 10000, 0));
        assert_int_equal(image_next_producer_id(f->m->image), producer_id + 10000000);
        assert_int_equal(f->m->index, index + 10000000);
        assert_int_equal(table_of(f->m)->revision, revision + 10000000);
        assert_int_equal(partition_of(f->m, "t", 0)->leader_epoch, epoch + 10);
    }
}

/* An empty machine knows no generation, so only its clock can put it ahead. */
static void a_repeated_restore_waits_until_the_clock_passes_its_generation(void **state)
{
    struct fixture *f = *state;
    struct recovery_options o = {.node_id = 1, .directory_id = {{7}}, .unix_ms = NOW_MS};
    struct errmsg why = {""};
    struct recovery r;

    for (int i = 0; i < 2; i++) {
        assert_int_equal(recovery_make(f->backup, &o, &r, &why), ERR_NONE);
        image_unref(r.image);
        o.generation = raft_id_generation(r.raft_id);
    }
    assert_false(restore(f, NOW_MS + r.wait_ms, 0));
    assert_int_equal(raft_id_generation(image_next_raft_id(f->m->image)), o.generation + 1);
}

/* A restore that is repeated within a second takes the next generation. */
static void a_generation_ahead_of_the_counters_does_not_stop_their_clock(void **state)
{
    struct fixture *f = *state;

    assert_false(restore(f, NOW_MS, 0));

    uint64_t next_raft_id = image_next_raft_id(f->m->image) + RAFT_IDS_PER_GENERATION;

    image_set_next_raft_id(edit_image(f->m), next_raft_id);
    back_up(f);
    assert_false(restore(f, NOW_MS + 5000, 0));

    int64_t first = image_next_producer_id(f->m->image);

    assert_false(restore(f, NOW_MS + 6000, 0));
    assert_int_equal(image_next_producer_id(f->m->image), first + 1000000);
}

static void restores_in_quick_succession_leave_room_for_many_schemas(void **state)
{
    struct fixture *f = *state;
    const char *subjects[] = {":.:new", ":.low:new", ":.high:new", ":.unknown:new"};

    assert_done(f->m, import_schema(":.low:a", "one", 5, 1));
    assert_done(f->m, import_schema(":.high:a", "two", HIGH_ID, 1));
    back_up(f);
    for (int16_t level = LINKS_LEVEL; level <= RESERVED_IDS_LEVEL; level++) {
        continue_with(f, image_ref(f->backup));
        image_put_feature(edit_image(f->m), STR_LIT("fluxmq.version"), level);
        back_up(f);
        for (size_t i = 0; i < ARRAY_COUNT(subjects); i++) {
            assert_false(restore(f, NOW_MS + MINUTE_MS, 0));

            int64_t first = new_id(f, subjects[i]);
            bool has_only_the_generation = level == LINKS_LEVEL && i == 3;

            assert_false(restore(f, NOW_MS + MINUTE_MS + 2000, 0));
            assert_true(new_id(f, subjects[i]) >= first + (has_only_the_generation ? 2 : 1000));
        }
    }
}

static void a_clock_that_is_behind_spreads_the_ids(void **state)
{
    struct fixture *f = *state;

    assert_true(restore(f, 0, 1000));

    int64_t producer_id = image_next_producer_id(f->m->image), schema_id = new_id(f, ":.:a");

    assert_true(restore(f, NOW_MS - 1, 3000));
    assert_int_equal(image_next_producer_id(f->m->image), producer_id + 2000000000);
    assert_int_equal(new_id(f, ":.:a"), schema_id + 2000);
}

/* Each schema is registered after the node has written its note for the last time. */
static void a_node_reserves_the_blocks_of_lost_metadata(void **state)
{
    struct fixture *f = *state;
    int64_t last = 0;

    for (int64_t i = 0; i < 4; i++) {
        assert_false(restore(f, NOW_MS + i * 1000, 0));
        assert_int_equal(join(f, false), i > 0);

        int64_t id = new_id(f, ":.:a");

        assert_true(id / ID_BLOCK_SIZE > last / ID_BLOCK_SIZE);
        last = id;
    }
    assert_false(join(f, false));
}

static void a_lost_import_is_skipped_and_can_be_repeated(void **state)
{
    struct fixture *f = *state;

    assert_false(restore(f, NOW_MS, 0));

    int32_t id = (int32_t)new_id(f, ":.other:a");

    continue_with(f, image_ref(f->backup));
    assert_done(f->m, import_schema(":.other:lost", "lost", id, 1));
    assert_false(join(f, false));
    assert_false(restore(f, NOW_MS, 0));
    assert_true(join(f, false));
    assert_true(new_id(f, ":.other:a") > id);
    assert_done(f->m, import_schema(":.other:lost", "lost", id, 1));
}

/* Damage to the last entry looks like a torn write, so no repair follows it. */
static void a_node_notices_that_the_registry_has_gone_back(void **state)
{
    struct fixture *f = *state;

    assert_done(f->m, register_schema(":.:a", "one"));
    assert_false(join(f, false));
    back_up(f);
    assert_int_equal(new_id(f, ":.:b"), 2);
    assert_false(join(f, false));
    continue_with(f, image_ref(f->backup));
    assert_true(join(f, false));
    assert_true(new_id(f, ":.:b") > RECOVERY_EPOCH_JUMP);
}

static void an_adoption_raises_the_counters(void **state)
{
    struct fixture *f = *state;

    assert_done(f->m, register_schema(":.:a", "one"));
    assert_true(join(f, true));
    assert_true(new_id(f, ":.:b") > RECOVERY_EPOCH_JUMP);
    assert_true(new_id(f, ":.other:b") > RECOVERY_EPOCH_JUMP);
    assert_true(image_next_producer_id(f->m->image) > INT64_C(1000000) * RECOVERY_EPOCH_JUMP);
}

static void an_older_cluster_gets_no_command_and_no_note(void **state)
{
    struct fixture *f = *state;
    char dir[512];

    image_put_feature(edit_image(f->m), STR_LIT("fluxmq.version"), LINKS_LEVEL);
    assert_int_equal(new_id(f, ":.:a"), 1);
    assert_false(join(f, true));
    assert_false(
        raft_rebuild_has_note(&f->t.env, test_env_path(&f->t, dir, "fluxmq-raft"), IDS_NOTE));
}

static int32_t lost_leader_epoch(struct fixture *f)
{
    struct config config = {.metadata_log_dir = f->t.dir};
    struct node node = {.env = &f->t.env, .config = &config};
    struct id_keeper *k = id_keeper_new(&node);
    int32_t epoch = id_keeper_lost_leader_epoch(k, f->m->image);

    id_keeper_free(k);
    return epoch;
}

/* Q49: the second recovery puts the epochs ahead of the clock, and the third lacks that lead. */
static void a_node_remembers_the_leader_epochs_of_an_earlier_recovery(void **state)
{
    struct fixture *f = *state;

    image_put_feature(edit_image(f->m), STR_LIT("fluxmq.version"), LOG_LOSS_LEVEL);
    back_up(f);
    (void)join(f, false);

    struct image *oldest = image_ref(f->backup);

    (void)restore(f, NOW_MS + MINUTE_MS, 0);
    assert_int_equal(lost_leader_epoch(f), 0);
    back_up(f);
    (void)restore(f, NOW_MS + 2 * MINUTE_MS, 0);
    (void)join(f, false);
    assert_int_equal(lost_leader_epoch(f), 0);

    int32_t highest = partition_of(f->m, "t", 0)->leader_epoch;

    image_unref(f->backup);
    f->backup = oldest;
    (void)restore(f, NOW_MS + 3 * MINUTE_MS, 0);
    assert_true(partition_of(f->m, "t", 0)->leader_epoch < highest);
    assert_true(lost_leader_epoch(f) > highest);
}

static void a_damaged_note_is_written_again(void **state)
{
    struct fixture *f = *state;
    struct errmsg why = {""};
    struct id_note note;
    char dir[512];

    (void)test_env_path(&f->t, dir, "fluxmq-raft");
    assert_int_equal(raft_note_write(&f->t.env, dir, IDS_NOTE, "x\n", &why), ERR_NONE);
    assert_int_equal(id_note_read(&f->t.env, dir, &note, &why), ERR_CORRUPT);
    assert_false(join(f, false));
    assert_int_equal(id_note_read(&f->t.env, dir, &note, &why), ERR_NONE);
}

static void lost_blocks_do_not_use_up_the_ids(void **state)
{
    struct fixture *f = *state;

    memset(&image_edit_schemas(edit_image(f->m))->lost_blocks, 0xff, sizeof(struct id_blocks));
    assert_int_equal(new_id(f, ":.:a"), 1);
}

static void print_nothing(void *ctx, const char *step)
{
    (void)ctx;
    (void)step;
}

/* A voter's directory with a snapshot, and a damaged segment behind it. */
static void write_damaged_voter(struct voter_recovery *v)
{
    struct errmsg why = {""};
    char path[PATH_MAX + 64];

    assert_true(voter_recovery_plan(v, &why) && voter_recovery_prepare(v, &why) &&
                voter_recovery_apply(v, &why));

    unsigned long long next = image_index(v->result.image) + 1;

    (void)snprintf(path, sizeof path, "%s/%016llu-%016llu", v->raft_dir, next, next);
    assert_int_equal(file_replace(v->env, path, "this is no segment", 16, &why), ERR_NONE);
}

static void an_interrupted_repair_still_ends_in_a_recovery(void **state)
{
    struct fixture *f = *state;
    const struct backup backup = {.image = f->backup};
    enum err e = ERR_IO;

    for (int renames = 0; e != ERR_NONE; renames++) {
        struct voter_recovery v = {
            .env = &f->t.env, .directory = f->t.dir, .backup = &backup, .node_id = 1};
        struct voter_repair r = {.env = v.env,
                                 .directory = v.directory,
                                 .meta = &v.meta,
                                 .acts = true,
                                 .print = print_nothing};
        struct errmsg why = {""};
        struct raft_replay now;

        write_damaged_voter(&v);
        f->renames_left = renames;
        e = voter_repair_run(&r, &why);
        f->renames_left = -1;
        assert_int_equal(voter_repair_run(&r, &why), ERR_NONE);
        assert_int_equal(r.was_damaged, e != ERR_NONE);
        assert_false(raft_rebuild_is_unfinished(v.env, v.raft_dir));
        assert_false(raft_rebuild_has_note(v.env, v.raft_dir, REPAIRING_NOTE));
        assert_int_equal(raft_rebuild_replay(v.env, v.raft_dir, &now, &why), ERR_NONE);
        assert_true(image_next_producer_id(now.image) > image_next_producer_id(v.result.image));
        image_unref(now.image);
        voter_recovery_deinit(&v);
    }
}

static void a_repair_works_in_a_mount_point(void **state)
{
    struct fixture *f = *state;

    f->is_mount_point = true;
    an_interrupted_repair_still_ends_in_a_recovery(state);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(counters_ahead_of_the_clock_still_follow_it),
        TEST(a_repeated_restore_waits_until_the_clock_passes_its_generation),
        TEST(a_generation_ahead_of_the_counters_does_not_stop_their_clock),
        TEST(restores_in_quick_succession_leave_room_for_many_schemas),
        TEST(a_clock_that_is_behind_spreads_the_ids),
        TEST(a_node_reserves_the_blocks_of_lost_metadata),
        TEST(a_lost_import_is_skipped_and_can_be_repeated),
        TEST(a_node_notices_that_the_registry_has_gone_back),
        TEST(an_adoption_raises_the_counters),
        TEST(an_older_cluster_gets_no_command_and_no_note),
        TEST(a_node_remembers_the_leader_epochs_of_an_earlier_recovery),
        TEST(a_damaged_note_is_written_again),
        TEST(lost_blocks_do_not_use_up_the_ids),
        TEST(an_interrupted_repair_still_ends_in_a_recovery),
        TEST(a_repair_works_in_a_mount_point),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
