/* Rounds of healing against the real state machine (HL1 to HL11). Topic t has one partition on the
 * brokers 1, 2 and 3 of six. */
#include "tests/support/c/meta_fixture.h"

#include "broker/healing/pace.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/factor_growth.h"
#include "raft-meta/fsm/maintenance.h"
#include "storage/format/share_topic_id.h"

#define NODES      6
#define TIMEOUT_MS 60000
#define ROUND_MS   (TIMEOUT_MS / 20)
#define WINDOW_MS  (TIMEOUT_MS / 4) /* of the throttle */
#define GIB        ((int64_t)1 << 30)

struct fixture {
    struct meta *m;
    struct healing_round round;
    struct healing_memory memory;
    enum healing_mode mode;
    int32_t default_factor;
    int64_t free_bytes[NODES + 1], write_rate; /* a broker with -1 free bytes does not respond */
    int32_t disk_wait_ms;
    int32_t unmeasured; /* this broker does not know the size of its disk */
    bool is_suspect;
    int64_t grown_bytes[NODES + 1], growth_bytes[NODES + 1]; /* of its replica, and in a round */
};

static bool decide(struct fixture *f);

static void set(struct fixture *f, const char *topic, const char *key, const char *value)
{
    assert_int_equal(meta_do(f->m, set_config(topic[0] != '\0' ? CONFIG_TOPIC : CONFIG_BROKER,
                                              topic, key, META_SET_CONFIGS__OP__SET, value)),
                     ERR_NONE);
}

static struct image *edit(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    return m->image = i;
}

static void set_level(struct fixture *f, int16_t level)
{
    image_put_feature(edit(f->m), STR_LIT("fluxmq.version"), level);
}

/* The controller has run for a timeout. */
static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    MetaCommand *c = create_topic("t", -1, -1);

    f->m = meta_new(NODES);
    set_level(f, PROBATION_LEVEL);
    add_manual(c, 0, 3, 1, 2, 3);
    assert_int_equal(meta_do(f->m, c), ERR_NONE);
    set(f, "", HEALING_KEY, "on");
    f->mode = HEALING_ON;
    for (int n = 1; n <= NODES; n++)
        f->free_bytes[n] = 90 * GIB;
    assert_false(decide(f));
    f->m->now_ms += TIMEOUT_MS;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    if (f->round.image != NULL)
        healing_round_deinit(&f->round);
    healing_memory_clear(&f->memory);
    meta_free(f->m);
    free(f);
    return 0;
}

static const struct partition_image *now(const struct fixture *f)
{
    return partition_of(f->m, "t", 0);
}

static void send_load(struct fixture *f, int32_t node)
{
    bool is_in_sync = layout_holds((struct int32_array){now(f)->isr, now(f)->isr_count}, node);
    int64_t bytes = (is_in_sync ? 4 * GIB : GIB) + f->grown_bytes[node];
    struct peer_load_peer_load_dir dir = {.total_bytes = 100 * GIB,
                                          .usable_bytes = f->free_bytes[node]};
    struct peer_load_peer_load_replica replica = {.is_suspect = f->is_suspect,
                                                  .local_bytes = bytes,
                                                  .copy_bytes = bytes,
                                                  .write_rate = is_in_sync ? f->write_rate : 0};
    struct peer_load_peer_load_topic topic = {
        .topic_id = image_topic(f->m->image, STR_LIT("t"))->id, .replicas = {&replica, 1}};
    struct peer_load load = {.node_id = node,
                             .dirs = {&dir, 1},
                             .topics = {&topic, replica_directory(now(f), node) != NULL}};

    if (node == f->unmeasured)
        dir.total_bytes = dir.usable_bytes = 0;
    if (f->free_bytes[node] >= 0)
        assert_true(healing_round_take_load(&f->round, node,
                                            healing_encode(&f->round.arena, &peer_load_desc, &load),
                                            f->disk_wait_ms));
}

/* Returns whether the round has a command. */
static bool decide(struct fixture *f)
{
    if (f->round.image != NULL)
        healing_round_deinit(&f->round);
    healing_round_init(&f->round, image_ref(f->m->image),
                       &(struct healing_settings){.mode = f->mode,
                                                  .default_factor = f->default_factor,
                                                  .broker_timeout_ms = TIMEOUT_MS,
                                                  .throttle_window_ms = WINDOW_MS},
                       f->m->now_ms);
    for (int32_t k = 0; k < f->round.load_count; k++)
        send_load(f, f->round.loads[k].node_id);
    healing_round_decide(&f->round, &f->memory);
    return f->round.command != NULL;
}

static enum err apply(struct fixture *f)
{
    uint8_t packed[512];
    size_t size = meta_command__pack(f->round.command, packed);

    return meta_do(f->m, meta_command__unpack(NULL, size, packed));
}

static void lose(struct fixture *f, int32_t node)
{
    assert_int_equal(meta_do(f->m, fence(f->m, node)), ERR_NONE);
    f->m->now_ms += TIMEOUT_MS + 1;
}

static void step(struct fixture *f)
{
    assert_true(decide(f));
    assert_int_equal(apply(f), ERR_NONE);
}

/* Returns the new replica. */
static int32_t replace_3(struct fixture *f)
{
    lose(f, 3);
    step(f);
    assert_int_equal(now(f)->move_reason, MOVE_FOR_GONE_BROKER);
    return now(f)->adding[0];
}

static bool says(struct str text, const char *part)
{
    return text.len > 0 && memmem(text.ptr, (size_t)text.len, part, strlen(part)) != NULL;
}

static bool notes(const struct fixture *f, const char *part)
{
    for (int32_t k = 0; k < f->round.report.notes.n; k++)
        if (says(f->round.report.notes.v[k], part))
            return true;
    return false;
}

/* Runs rounds until one has a command, and returns false if none has within that time. */
static bool acts_within(struct fixture *f, int64_t ms)
{
    for (int64_t end_ms = f->m->now_ms + ms; !decide(f); f->m->now_ms += ROUND_MS) {
        if (f->m->now_ms + ROUND_MS > end_ms)
            return false;
        for (int n = 1; n <= NODES; n++)
            f->grown_bytes[n] += f->growth_bytes[n];
    }
    return true;
}

static void acts_between(struct fixture *f, int64_t least_ms, int64_t most_ms)
{
    assert_false(acts_within(f, least_ms - ROUND_MS));
    assert_true(acts_within(f, most_ms - least_ms + 2 * ROUND_MS));
    assert_int_equal(apply(f), ERR_NONE);
}

#define SET_ISR(f, count, ...)                                                                     \
    assert_int_equal(meta_do((f)->m, partition_change((f)->m, 1, -1, count, __VA_ARGS__)), ERR_NONE)

static void stop(struct fixture *f, int32_t node)
{
    assert_int_equal(meta_do(f->m, fence(f->m, node)), ERR_NONE);
}

static void start(struct fixture *f, int32_t node)
{
    assert_int_equal(meta_do(f->m, unfence(f->m, node)), ERR_NONE);
}

/* Returns whether healing acts meanwhile. */
static bool restart_3(struct fixture *f, int64_t down_ms, int64_t in_sync_ms)
{
    stop(f, 3);
    if (acts_within(f, down_ms))
        return true;
    start(f, 3);
    SET_ISR(f, 3, 1, 2, 3);
    return acts_within(f, in_sync_ms);
}

static void demote(struct fixture *f, int32_t node, enum directory_state to)
{
    struct broker_image b = *image_broker(f->m->image, node);
    struct directory_health health = {.id = b.directories[0], .state = to};
    struct image *old = image_ref(f->m->image);

    b.health = &health;
    b.health_count = 1;
    image_put_broker(edit(f->m), &b);
    image_unref(old);
}

static void a_broker_is_replaced_after_its_timeout(void **state)
{
    struct fixture *f = *state;

    assert_false(decide(f));
    assert_int_equal(meta_do(f->m, fence(f->m, 3)), ERR_NONE);
    f->m->now_ms += TIMEOUT_MS - 1;
    assert_false(decide(f));
    assert_true(says(f->round.report.notes.v[0], "node 3 keeps its replicas"));
    f->m->now_ms++;
    f->mode = HEALING_REPORT;
    assert_false(decide(f));
    assert_int_equal(f->round.report.planned_bytes, 4 * GIB);
    f->mode = HEALING_ON;
    step(f);
    meta_reload(f->m);
    assert_false(decide(f));
    assert_int_equal(f->round.report.moves.v[0].reason, MOVE_FOR_GONE_BROKER);
    assert_int_equal(f->round.report.moves.v[0].copied_bytes, GIB);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 1, -1, 3, 1, 2, now(f)->adding[0])),
                     ERR_NONE);
    assert_null(replica_directory(now(f), 3));
    assert_int_equal(now(f)->move_reason, MOVE_BY_OPERATOR);
    assert_false(decide(f));
}

static const struct {
    const char *topic, *key, *forbids, *allows;
} BANS[] = {{"", HEALING_KEY, "off", "on"},
            {"", HEALING_KEY, "report", " on "},
            {"t", HEALING_PINNED_KEY, "true", "false"},
            {"", MAINTENANCE_KEY, "3:force", ""},
            {"", MAINTENANCE_KEY, "4:force,5:force,6:force", ""}};

static void a_ban_refuses_a_late_command_and_cancels_a_running_move(void **state)
{
    struct fixture *f = *state;

    lose(f, 3);
    for (size_t k = 0; k < ARRAY_COUNT(BANS); k++) {
        assert_true(decide(f));
        set(f, BANS[k].topic, BANS[k].key, BANS[k].forbids);
        assert_int_equal(apply(f), ERR_POLICY_VIOLATION);
        set(f, BANS[k].topic, BANS[k].key, BANS[k].allows);
        assert_int_equal(apply(f), ERR_NONE);
        assert_int_equal(now(f)->replica_count, 4);
        set(f, BANS[k].topic, BANS[k].key, BANS[k].forbids);
        assert_int_equal(now(f)->replica_count, 3);
        assert_non_null(replica_directory(now(f), 3));
        set(f, BANS[k].topic, BANS[k].key, BANS[k].allows);
        assert_int_equal(apply(f), ERR_POLICY_VIOLATION); /* its partition epoch is over */
    }
}

static void an_operator_takes_a_move_over(void **state)
{
    struct fixture *f = *state;
    int32_t added = replace_3(f);

    f->round.command->alter_reassignments->healing = NULL;
    assert_int_equal(apply(f), ERR_NONE);
    lose(f, added);
    assert_false(decide(f));
    set(f, "", HEALING_KEY, "off");
    assert_int_equal(now(f)->adding_count, 1);
}

static void it_waits_for_many_brokers_a_rack_and_a_restore(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    lose(f, 3);
    assert_false(decide(f));
    assert_true(says(f->round.report.waits, "2 of 6 brokers"));
    for (int32_t node = 2; node <= 3; node++) {
        struct broker_image b = *image_broker(f->round.image, node);

        b.rack = STR_LIT("b");
        image_put_broker(edit(f->m), &b);
    }
    assert_false(decide(f));
    assert_true(says(f->round.report.waits, "whole rack"));
    assert_int_equal(meta_do(f->m, unfence(f->m, 2)), ERR_NONE);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 1, -1, 2, 1, 2)), ERR_NONE);
    assert_false(acts_within(f, TIMEOUT_MS - ROUND_MS)); /* HL8 */
    assert_int_equal(f->round.report.unrepaired_replicas, 0);
    assert_true(acts_within(f, 2 * ROUND_MS));
    set(f, "", "log.cleanup.paused", "true");
    assert_int_equal(apply(f), ERR_POLICY_VIOLATION);
    assert_false(decide(f));
    assert_true(says(f->round.report.waits, "restore"));
    assert_int_equal(f->round.report.unrepaired_replicas, 1);
    set(f, "", "log.cleanup.paused", "false");
    acts_between(f, TIMEOUT_MS, TIMEOUT_MS);
}

static void a_target_that_fills_or_dies_is_given_up(void **state)
{
    struct fixture *f = *state;
    int32_t first = replace_3(f);

    f->free_bytes[first] = 3 * GIB - 1;
    step(f);
    assert_int_equal(now(f)->adding_count, 0);
    step(f);

    int32_t second = now(f)->adding[0], third = 4 + 5 + 6 - first - second;

    assert_int_not_equal(second, first);
    lose(f, second);
    step(f);
    f->free_bytes[third] = -1;
    assert_false(decide(f));
    f->free_bytes[third] = 90 * GIB;
    step(f);
    assert_int_equal(now(f)->adding[0], third);
}

static void a_second_loss_gives_the_move_another_target(void **state)
{
    struct fixture *f = *state;
    int32_t first = replace_3(f);

    lose(f, 2);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 1, -1, 2, 1, first)), ERR_NONE);
    set(f, "", HEALING_KEY, "off");
    assert_int_equal(now(f)->isr_count, 2); /* HL1 */
    set(f, "", HEALING_KEY, "on");
    step(f);
    assert_int_equal(now(f)->adding_count, 2);
    assert_int_equal(now(f)->isr_count, 2);
    assert_int_equal(f->round.report.running_moves, 1);
}

static void a_broker_that_returns_keeps_its_replica(void **state)
{
    struct fixture *f = *state;

    (void)replace_3(f);
    assert_int_equal(meta_do(f->m, unfence(f->m, 3)), ERR_NONE);
    assert_false(decide(f));
    assert_int_equal(meta_do(f->m, partition_change(f->m, 1, -1, 3, 1, 2, 3)), ERR_NONE);
    step(f);
    assert_int_equal(now(f)->replica_count, 3);
    assert_int_equal(now(f)->isr_count, 3);
}

static void an_offline_replica_gets_time_for_its_repair(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->m, replica_offline(f->m, 3, true)), ERR_NONE);
    assert_false(decide(f));
    f->m->now_ms += TIMEOUT_MS;
    step(f);
    assert_int_equal(now(f)->move_reason, MOVE_FOR_LOST_REPLICA);
}

static void off_watches_nothing_but_its_remaining_moves(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->m, replica_offline(f->m, 3, true)), ERR_NONE);
    assert_false(decide(f));
    f->m->now_ms += TIMEOUT_MS;
    step(f);
    f->mode = HEALING_OFF; /* as by a file, so the state machine has cancelled nothing */
    step(f);
    assert_int_equal(now(f)->adding_count, 0);
    assert_false(decide(f));
    assert_int_equal(f->memory.count, 0);
    assert_true(f->round.encoded_report.len > 0);
}

static void unknown_space_delays_balancing_and_is_no_cordon(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = create_topic("u", -1, -1);

    for (int32_t p = 0; p < 4; p++)
        add_manual(c, p, 3, 1, 2, 3);
    assert_int_equal(meta_do(f->m, c), ERR_NONE);
    assert_true(decide(f));
    f->unmeasured = 6;
    assert_false(decide(f));
    assert_int_equal(f->round.report.notes.n, 1);
    assert_true(says(f->round.report.notes.v[0], "free space of node 6 is unknown"));
}

static void a_move_without_a_leader_stays_throttled(void **state)
{
    struct fixture *f = *state;
    int32_t added = replace_3(f);

    for (int32_t node = 1; node <= 2; node++)
        assert_int_equal(meta_do(f->m, fence(f->m, node)), ERR_NONE);
    assert_int_equal(now(f)->leader, -1);
    assert_false(decide(f));
    assert_int_equal(f->round.report.throttles.n, 1);
    assert_int_equal(f->round.report.throttles.v[0].node_id, added);
}

static void a_damaged_partition_stays(void **state)
{
    struct fixture *f = *state;

    f->is_suspect = true;
    lose(f, 3);
    assert_false(decide(f));
    assert_true(says(f->round.report.notes.v[0], "1 partition cannot move"));
}

static void a_stopped_node_in_maintenance_prevents_no_replacement(void **state)
{
    struct fixture *f = *state;

    set(f, "", MAINTENANCE_KEY, "2:force");
    lose(f, 2);

    int32_t added = replace_3(f);

    assert_int_equal(meta_do(f->m, partition_change(f->m, 1, -1, 2, 1, added)), ERR_NONE);
    assert_false(decide(f));
    assert_true(says(f->round.report.notes.v[0], "1 further move cannot end"));
}

static void a_cordon_ends_with_the_registration(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = command_new(META_COMMAND__BODY_UNREGISTER_BROKER);
    struct str key = STR_LIT("cordoned.log.dirs"), value;

    image_put_config(edit(f->m), CONFIG_BROKER, STR_LIT("6"), key, STR_LIT("*"));
    c->unregister_broker = xmalloc(sizeof *c->unregister_broker);
    meta_unregister_broker__init(c->unregister_broker);
    c->unregister_broker->node = 6;
    assert_int_equal(meta_do(f->m, c), ERR_NONE);
    assert_false(image_config_get(f->m->image, CONFIG_BROKER, STR_LIT("6"), key, &value));
}

static void the_throttle_follows_the_writes_and_the_disks(void **state)
{
    struct fixture *f = *state;

    (void)replace_3(f);

    int64_t idle = f->round.report.throttles.v[0].bytes_per_second;

    f->disk_wait_ms = 200;
    assert_false(decide(f));
    assert_in_range(f->round.report.throttles.v[0].bytes_per_second, 1, idle / 4);
    f->write_rate = 2 * idle;
    assert_false(decide(f));
    assert_in_range(f->round.report.throttles.v[0].bytes_per_second, 2 * idle + 1, 3 * idle);
}

static void a_crash_loop_is_replaced_and_gets_nothing_back(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = create_topic("u", -1, -1);

    assert_false(restart_3(f, TIMEOUT_MS * 6 / 10, TIMEOUT_MS / 10));
    assert_true(restart_3(f, TIMEOUT_MS * 6 / 10, 0));
    assert_int_equal(apply(f), ERR_NONE);
    assert_int_equal(now(f)->move_reason, MOVE_FOR_LOST_REPLICA);

    int32_t added = now(f)->adding[0];

    start(f, 3);
    SET_ISR(f, 3, 1, 2, 3);
    assert_false(decide(f)); /* the move goes on */
    SET_ISR(f, 4, 1, 2, 3, added);
    assert_null(replica_directory(now(f), 3));
    for (int loop = 0; loop < 6; loop++) {
        stop(f, 3);
        assert_false(acts_within(f, TIMEOUT_MS / 2));
        start(f, 3);
        assert_false(acts_within(f, TIMEOUT_MS / 10));
        assert_true(notes(f, "node 3 gets no replicas"));
    }
    for (int32_t p = 0; p < 5; p++)
        add_manual(c, p, 5, 1, 2, 4, 5, 6);
    assert_int_equal(meta_do(f->m, c), ERR_NONE);
    while (f->round.avoided_brokers > 0) {
        for (int32_t k = 0; k < f->round.report.moves.n; k++)
            assert_false(layout_holds(f->round.report.moves.v[k].to, 3));
        f->m->now_ms += ROUND_MS;
        (void)decide(f);
    }
    assert_true(f->m->now_ms - image_broker(f->m->image, 3)->state_ms <= TIMEOUT_MS + ROUND_MS);
    assert_true(layout_holds(f->round.report.moves.v[0].to, 3));
}

static void level_20_reports_a_crash_loop_and_refuses_its_replacement(void **state)
{
    struct fixture *f = *state;

    set_level(f, HEALING_LEVEL);
    assert_false(restart_3(f, TIMEOUT_MS * 6 / 10, TIMEOUT_MS / 10));
    stop(f, 3);
    assert_false(acts_within(f, TIMEOUT_MS * 6 / 10));
    assert_int_equal(f->round.report.unrepaired_replicas, 1);
    set_level(f, PROBATION_LEVEL);
    assert_true(decide(f));
    assert_int_equal(f->round.report.unrepaired_replicas, 0);
    set_level(f, HEALING_LEVEL);
    assert_int_equal(apply(f), ERR_POLICY_VIOLATION);
}

static void restarts_do_not_add_up(void **state)
{
    struct fixture *f = *state;

    for (int roll = 0; roll < 10; roll++)
        assert_false(restart_3(f, TIMEOUT_MS * 3 / 10, TIMEOUT_MS * 6 / 10));
    for (int roll = 0; roll < 3; roll++)
        assert_false(restart_3(f, TIMEOUT_MS * 9 / 10, TIMEOUT_MS));
    assert_int_equal(f->memory.count, 0);
}

static void a_follower_is_replaced_unless_it_gains(void **state)
{
    struct fixture *f = *state;

    stop(f, 3);
    assert_false(acts_within(f, TIMEOUT_MS * 9 / 10));
    start(f, 3);
    f->growth_bytes[1] = f->growth_bytes[2] = 1000;
    f->growth_bytes[3] = 1100;
    assert_false(acts_within(f, 5 * TIMEOUT_MS));
    stop(f, 3); /* the time in which it gained does not count */
    assert_false(acts_within(f, TIMEOUT_MS / 4));
    start(f, 3);
    f->growth_bytes[3] = 900;
    acts_between(f, TIMEOUT_MS, 2 * TIMEOUT_MS);
    assert_int_equal(now(f)->removing[0], 3);
}

static void a_demoted_replica_is_replaced_unless_its_disk_recovers(void **state)
{
    struct fixture *f = *state;

    SET_ISR(f, 2, 1, 2);
    demote(f, 3, DIRECTORY_STALLED);
    assert_false(acts_within(f, TIMEOUT_MS / 2));
    demote(f, 3, DIRECTORY_RECOVERING);
    assert_false(acts_within(f, 2 * TIMEOUT_MS));
    demote(f, 3, DIRECTORY_STALLED);
    step(f);
    assert_int_equal(now(f)->removing[0], 3);
}

static void followers_of_a_faulty_leader_stay(void **state)
{
    struct fixture *f = *state;

    SET_ISR(f, 1, 1);
    assert_false(acts_within(f, 3 * TIMEOUT_MS));
    assert_true(notes(f, "cannot fetch from node 1"));
    assert_int_equal(f->round.report.unrepaired_replicas, 2);
    assert_int_equal(f->round.avoided_brokers, 0);
    SET_ISR(f, 2, 1, 2);
    acts_between(f, TIMEOUT_MS, TIMEOUT_MS + WINDOW_MS);
}

static void it_waits_for_many_brokers_that_are_out_of_sync(void **state)
{
    struct fixture *f = *state;

    stop(f, 3);
    assert_false(acts_within(f, TIMEOUT_MS / 4));
    SET_ISR(f, 1, 1);
    assert_false(acts_within(f, 3 * TIMEOUT_MS));
    assert_true(says(f->round.report.waits, "2 of 6 brokers have fallen out of sync"));
    assert_int_equal(f->round.report.unrepaired_replicas, 2);
    SET_ISR(f, 2, 1, 2);
    acts_between(f, TIMEOUT_MS, TIMEOUT_MS);
}

static void a_maintenance_and_a_new_controller_restart_the_timeout(void **state)
{
    struct fixture *f = *state;

    set(f, "", MAINTENANCE_KEY, "3:force");
    stop(f, 3);
    assert_false(acts_within(f, 2 * TIMEOUT_MS));
    assert_int_equal(f->round.report.unrepaired_replicas, 0);
    set(f, "", MAINTENANCE_KEY, "");
    assert_false(acts_within(f, TIMEOUT_MS - ROUND_MS));
    healing_memory_clear(&f->memory);
    acts_between(f, TIMEOUT_MS, TIMEOUT_MS);
}

static void a_pinned_replica_counts_as_unrepaired_only_if_healing_is_on(void **state)
{
    struct fixture *f = *state;

    set(f, "t", HEALING_PINNED_KEY, "true");
    SET_ISR(f, 2, 1, 2);
    assert_false(acts_within(f, 2 * TIMEOUT_MS));
    assert_int_equal(f->round.report.unrepaired_replicas, 1);
    f->mode = HEALING_REPORT;
    assert_false(decide(f));
    assert_int_equal(f->round.report.unrepaired_replicas, 0);
}

static void a_move_is_given_up_only_if_it_copies_nothing(void **state)
{
    struct fixture *f = *state;
    int32_t first = replace_3(f);

    f->growth_bytes[1] = f->growth_bytes[2] = 1000;
    for (int burst = 0; burst < 5; burst++) { /* as under a throttle */
        assert_false(acts_within(f, TIMEOUT_MS / 2));
        f->grown_bytes[first]++;
    }
    acts_between(f, TIMEOUT_MS + WINDOW_MS, 2 * TIMEOUT_MS);
    assert_int_equal(now(f)->adding_count, 0);
    step(f);
    assert_int_not_equal(now(f)->adding[0], first);
    assert_int_equal(f->round.avoided_brokers, 1);
}

static void the_only_target_is_tried_again_ever_later(void **state)
{
    struct fixture *f = *state;

    f->free_bytes[5] = f->free_bytes[6] = -1;
    assert_int_equal(replace_3(f), 4);
    for (int failure = 0; failure < 4; failure++) {
        int64_t avoided_ms = TIMEOUT_MS << MIN(failure, 2);

        acts_between(f, TIMEOUT_MS + WINDOW_MS, TIMEOUT_MS + WINDOW_MS);
        assert_false(decide(f));
        assert_int_equal(f->round.report.unrepaired_replicas, 1);
        acts_between(f, avoided_ms, avoided_ms);
    }
}

static void a_broker_on_probation_gets_no_sole_copy(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = create_topic("u", -1, -1);

    for (int32_t p = 0; p < 18; p++)
        add_manual(c, p, 1, 1 + p % 3);
    assert_int_equal(meta_do(f->m, c), ERR_NONE);
    set(f, "t", HEALING_PINNED_KEY, "true");
    assert_true(decide(f));
    for (int32_t node = 4; node <= NODES; node++) {
        stop(f, node);
        start(f, node);
    }
    f->round.command->alter_reassignments->n_items = 1;
    assert_int_equal(apply(f), ERR_POLICY_VIOLATION);
    assert_false(acts_within(f, TIMEOUT_MS - ROUND_MS));
    assert_true(acts_within(f, 2 * ROUND_MS));
    f->round.command->alter_reassignments->n_items = 1;
    stop(f, 4);
    start(f, 4);
    f->round.command->alter_reassignments->items[0]->replicas[0] = 4;
    set_level(f, HEALING_LEVEL);
    assert_int_equal(apply(f), ERR_NONE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* ---- growth (FG1, FG2) ---- */

/* Topic t is made anew in a cluster of one broker, which the others then join. */
static void create_early(struct fixture *f, MetaCommand *create, int16_t level)
{
    meta_free(f->m);
    healing_memory_clear(&f->memory);
    f->m = meta_new(1);
    f->mode = HEALING_REPORT;

    int16_t level_of_brokers = image_feature(f->m->image, "fluxmq.version");

    set_level(f, level);
    assert_int_equal(meta_do(f->m, create), ERR_NONE);
    set_level(f, level_of_brokers);
    for (int32_t node = 2; node <= NODES; node++) {
        assert_int_equal(meta_do(f->m, register_broker(node, 1)), ERR_NONE);
        start(f, node);
    }
    set_level(f, GROWING_FACTOR_LEVEL);
    assert_int_equal(now(f)->replica_count, 1);
}

static void grow_to_two(struct fixture *f)
{
    step(f);
    assert_int_equal(now(f)->move_reason, MOVE_FOR_FACTOR);
    assert_int_equal(now(f)->adding_count, 1);
    assert_int_equal(f->round.report.throttles.n, 1);
    assert_false(decide(f));
    SET_ISR(f, 2, 1, now(f)->replicas[1]);
    assert_int_equal(now(f)->adding_count, 0);
}

static void an_automatic_factor_grows_to_three(void **state)
{
    struct fixture *f = *state;

    create_early(f, create_topic("t", 1, -1), GROWING_FACTOR_LEVEL);
    grow_to_two(f);
    step(f);
    SET_ISR(f, 3, 1, now(f)->replicas[1], now(f)->replicas[2]);
    assert_int_equal(now(f)->replica_count, 3);
    assert_int_equal(now(f)->replicas[0], 1);
    assert_false(acts_within(f, 2 * TIMEOUT_MS));
}

static void a_chosen_factor_stays(void **state)
{
    struct fixture *f = *state;
    MetaCommand *by_default = create_topic("t", 1, -1);

    by_default->create_topics->default_replication_factor = 1;
    create_early(f, by_default, GROWING_FACTOR_LEVEL);
    assert_false(decide(f));
    create_early(f, create_topic("t", 1, 1), GROWING_FACTOR_LEVEL);
    assert_false(decide(f));
    create_early(f, create_topic("t", 1, -1), GROWING_FACTOR_LEVEL - 1);
    assert_false(decide(f));

    create_early(f, create_topic("t", 1, -1), GROWING_FACTOR_LEVEL);
    f->default_factor = 1;
    assert_false(decide(f));
    f->default_factor = 0;
    f->mode = HEALING_OFF;
    assert_false(decide(f));
    f->mode = HEALING_REPORT;
    assert_true(decide(f));
    set(f, "", HEALING_KEY, "off");
    assert_int_equal(apply(f), ERR_POLICY_VIOLATION);
    set(f, "t", HEALING_PINNED_KEY, "true");
    assert_false(decide(f));
}

static void an_operators_factor_ends_the_growth(void **state)
{
    struct fixture *f = *state;

    create_early(f, create_topic("t", 1, -1), GROWING_FACTOR_LEVEL);
    grow_to_two(f);
    assert_true(decide(f));

    MetaAlterReassignments *c = f->round.command->alter_reassignments;
    MetaHealing *healing = c->healing;

    c->healing = NULL;
    c->items[0]->n_replicas = 1;
    assert_int_equal(apply(f), ERR_NONE);
    assert_int_equal(now(f)->replica_count, 1);
    c->healing = healing;
    c->items[0]->n_replicas = 2;
    c->items[0]->partition_epoch = now(f)->partition_epoch;
    assert_int_equal(apply(f), ERR_POLICY_VIOLATION);
    assert_false(decide(f));
}

static void a_growth_needs_space_and_gives_a_dead_target_up(void **state)
{
    struct fixture *f = *state;

    create_early(f, create_topic("t", 1, -1), GROWING_FACTOR_LEVEL);
    for (int n = 2; n <= NODES; n++)
        f->free_bytes[n] = 5 * GIB;
    assert_false(decide(f));
    f->free_bytes[4] = 90 * GIB;
    step(f);
    assert_int_equal(now(f)->adding[0], 4);
    stop(f, 4);
    f->free_bytes[5] = 90 * GIB;
    assert_true(acts_within(f, 3 * TIMEOUT_MS));
    assert_int_equal(apply(f), ERR_NONE);
    assert_int_equal(now(f)->replica_count, 1);
    step(f);
    assert_int_equal(now(f)->adding[0], 5);
}

static MetaCommand *create_internal(int32_t wanted_replicas)
{
    MetaCommand *c = create_topic("t", 1, 1);
    struct uuid id = share_topic_id_from(7);

    proto_set_bytes(&c->create_topics->topics[0]->topic_id, id.b, sizeof id.b);
    c->create_topics->topics[0]->wanted_replicas = wanted_replicas;
    return c;
}

static void an_internal_topic_grows_to_what_its_creator_wanted(void **state)
{
    struct fixture *f = *state;

    create_early(f, create_internal(2), GROWING_FACTOR_LEVEL);
    grow_to_two(f);
    assert_false(decide(f));
    create_early(f, create_internal(0), GROWING_FACTOR_LEVEL - 1);
    grow_to_two(f);
    assert_true(decide(f));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_broker_is_replaced_after_its_timeout),
        TEST(a_ban_refuses_a_late_command_and_cancels_a_running_move),
        TEST(an_operator_takes_a_move_over),
        TEST(it_waits_for_many_brokers_a_rack_and_a_restore),
        TEST(a_target_that_fills_or_dies_is_given_up),
        TEST(a_second_loss_gives_the_move_another_target),
        TEST(a_broker_that_returns_keeps_its_replica),
        TEST(an_offline_replica_gets_time_for_its_repair),
        TEST(off_watches_nothing_but_its_remaining_moves),
        TEST(unknown_space_delays_balancing_and_is_no_cordon),
        TEST(a_move_without_a_leader_stays_throttled),
        TEST(a_damaged_partition_stays),
        TEST(a_stopped_node_in_maintenance_prevents_no_replacement),
        TEST(a_cordon_ends_with_the_registration),
        TEST(the_throttle_follows_the_writes_and_the_disks),
        TEST(a_crash_loop_is_replaced_and_gets_nothing_back),
        TEST(level_20_reports_a_crash_loop_and_refuses_its_replacement),
        TEST(restarts_do_not_add_up),
        TEST(a_follower_is_replaced_unless_it_gains),
        TEST(a_demoted_replica_is_replaced_unless_its_disk_recovers),
        TEST(followers_of_a_faulty_leader_stay),
        TEST(it_waits_for_many_brokers_that_are_out_of_sync),
        TEST(a_maintenance_and_a_new_controller_restart_the_timeout),
        TEST(a_pinned_replica_counts_as_unrepaired_only_if_healing_is_on),
        TEST(a_move_is_given_up_only_if_it_copies_nothing),
        TEST(the_only_target_is_tried_again_ever_later),
        TEST(a_broker_on_probation_gets_no_sole_copy),
        TEST(an_automatic_factor_grows_to_three),
        TEST(a_chosen_factor_stays),
        TEST(an_operators_factor_ends_the_growth),
        TEST(a_growth_needs_space_and_gives_a_dead_target_up),
        TEST(an_internal_topic_grows_to_what_its_creator_wanted),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
