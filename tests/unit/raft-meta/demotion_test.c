/* The controller judges disks by their heartbeats (Q46, Q47), and the state machine moves only what
 * healthier replicas can take over (Q45). */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/controller/disk_judge.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "tests/support/c/test_env.h"

#define NODES   5
#define MS      UINT64_C(1000000)
#define BEAT_MS 500

struct disk {
    int64_t stalled_since_ms; /* 0: it responds */
    int32_t sync_ms;
    int64_t mb_per_s;
    bool is_silent, is_unprobed;
    struct directory_vitals vitals;
};

struct fixture {
    struct meta *m;
    struct disk_judge *judge;
    struct disk disks[NODES + 1];
    bool holds_commands;
};

static void elect_controller(struct fixture *f)
{
    disk_judge_free(f->judge);
    f->judge = disk_judge_new(&(struct disk_judge_options){
        .stall_ns = 3000 * MS, .silence_ns = 1500 * MS, .demotion_ns = 30000 * MS});
}

static void create(struct meta *m, const char *name, const char *min_isr, int factor)
{
    MetaCommand *c = create_topic(name, -1, -1);

    add_manual(c, 0, factor, 1, 2, 3);
    add_config(c, "min.insync.replicas", min_isr);
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    f->m = meta_new(NODES);
    create(f->m, "t", "2", 3);
    for (int n = 1; n <= NODES; n++)
        f->disks[n] = (struct disk){
            .sync_ms = 5,
            .vitals = {.id = image_broker(f->m->image, n)->directories[0], .path = "/data"}};
    elect_controller(f);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    disk_judge_free(f->judge);
    meta_free(f->m);
    free(f);
    return 0;
}

static MetaCommand *decide(const struct fixture *f)
{
    return disk_judge_decide(f->judge, f->m->image, (uint64_t)f->m->now_ms * MS);
}

static void beat(struct fixture *f, int node)
{
    struct disk *d = &f->disks[node];
    struct directory_vitals *v = &d->vitals;

    v->stall_ms = d->stalled_since_ms != 0 ? (int32_t)(f->m->now_ms - d->stalled_since_ms) : 0;
    v->sync_ms = MAX(d->sync_ms, v->stall_ms);
    v->sync_age_ms = d->is_unprobed ? INT32_MAX : BEAT_MS + v->sync_ms;
    v->work_bytes += d->mb_per_s * 1000 * BEAT_MS;
    if (d->is_silent ||
        !disk_judge_on_report(f->judge, f->m->image, image_broker(f->m->image, node), v, 1,
                              (uint64_t)f->m->now_ms * MS) ||
        f->holds_commands)
        return;

    MetaCommand *c = decide(f);

    if (c != NULL)
        assert_int_equal(meta_do(f->m, c), ERR_NONE);
}

static void pass(struct fixture *f, int ms)
{
    for (int passed = 0; passed < ms; passed += BEAT_MS) {
        f->m->now_ms += BEAT_MS;
        for (int n = 1; n <= NODES; n++)
            beat(f, n);
    }
}

static void stall(struct fixture *f, int first, int last, bool on)
{
    for (int n = first; n <= last; n++)
        f->disks[n].stalled_since_ms = on ? f->m->now_ms : 0;
}

#define assert_state(f, node, state)                                                               \
    assert_int_equal(metadata_directory_state((f)->m->image, node), state)
#define assert_none_demoted(f) assert_int_equal(image_demoted_directory_count((f)->m->image), 0)
#define assert_partition(f, topic, its_leader, ...)                                                \
    do {                                                                                           \
        assert_int_equal(partition_of((f)->m, topic, 0)->leader, its_leader);                      \
        assert_ids(partition_of((f)->m, topic, 0), isr, __VA_ARGS__);                              \
    } while (0)

static void a_stalled_replica_gives_up_only_what_others_can_take(void **state)
{
    struct fixture *f = *state;

    create(f->m, "all", "3", 3);
    create(f->m, "alone", "1", 1);
    stall(f, 1, 1, true);
    pass(f, 2500);
    assert_none_demoted(f);
    pass(f, 500);
    assert_state(f, 1, DIRECTORY_STALLED);
    assert_partition(f, "t", 2, 2, 3);
    assert_partition(f, "all", 2, 1, 2, 3);
    assert_partition(f, "alone", 1, 1);
    assert_null(controller_balance(f->m->image));
    create(f->m, "new", "2", 3);
    assert_partition(f, "new", 2, 2, 3);
    assert_int_equal(meta_do(f->m, set_config(CONFIG_TOPIC, "all", "min.insync.replicas",
                                              META_SET_CONFIGS__OP__SET, "2")),
                     ERR_NONE);
    assert_partition(f, "all", 2, 2, 3);
}

static void a_demoted_replica_returns_at_once_where_it_is_needed(void **state)
{
    struct fixture *f = *state;

    stall(f, 1, 1, true);
    pass(f, 4000);
    stall(f, 1, 1, false);
    pass(f, 4000);
    assert_state(f, 1, DIRECTORY_RECOVERING);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 2, -1, 3, 1, 2, 3)),
                     ERR_INELIGIBLE_REPLICA);
    stall(f, 3, 3, true);
    pass(f, 4000);
    assert_partition(f, "t", 2, 2, 3);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 2, -1, 3, 1, 2, 3)), ERR_NONE);
    assert_partition(f, "t", 2, 1, 2);
    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    assert_partition(f, "t", 1, 1);
}

/* The stalls begin and end one heartbeat apart. */
static void a_shared_stall_demotes_nothing(void **state)
{
    struct fixture *f = *state;

    for (int on = 1; on >= 0; on--) {
        stall(f, 1, 1, on);
        pass(f, BEAT_MS);
        stall(f, 2, NODES, on);
        pass(f, 12000);
        assert_none_demoted(f);
    }
}

static void replicas_that_stall_together_keep_their_places(void **state)
{
    struct fixture *f = *state;

    stall(f, 1, 1, true);
    pass(f, BEAT_MS);
    stall(f, 2, 3, true);
    pass(f, 12000);
    assert_int_equal(image_demoted_directory_count(f->m->image), 3);
    stall(f, 2, 3, false);
    pass(f, 1000);
    stall(f, 1, 1, false);
    pass(f, 40000);
    assert_none_demoted(f);
    assert_int_equal(partition_of(f->m, "t", 0)->partition_epoch, 0);
}

static void an_unprobed_peer_proves_nothing(void **state)
{
    struct fixture *f = *state;

    for (int n = 2; n <= NODES; n++)
        f->disks[n].is_unprobed = true;
    pass(f, 1000);
    assert_false(disk_judge_wants_probes(f->judge, (uint64_t)f->m->now_ms * MS));
    stall(f, 1, 1, true);
    pass(f, 60000);
    assert_true(disk_judge_wants_probes(f->judge, (uint64_t)f->m->now_ms * MS));
    assert_none_demoted(f);
}

static void a_verdict_waits_for_the_fence_of_a_silent_broker(void **state)
{
    struct fixture *f = *state;

    pass(f, 1000);
    f->disks[2].is_silent = true;
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    pass(f, BEAT_MS);
    assert_partition(f, "t", 3, 1, 3);
}

static void a_verdict_is_dropped_if_its_cause_has_ended(void **state)
{
    struct fixture *f = *state;

    f->holds_commands = true;
    stall(f, 1, 1, true);
    pass(f, 4000);

    MetaCommand *c = decide(f);

    assert_true(disk_judge_upholds(f->judge, f->m->image, c->set_directory_health));
    stall(f, 1, 1, false);
    pass(f, BEAT_MS);
    assert_false(disk_judge_upholds(f->judge, f->m->image, c->set_directory_health));
    meta_command__free_unpacked(c, NULL);
}

static void expect_wait_after_stall(struct fixture *f, int wait_s)
{
    stall(f, 1, 1, true);
    pass(f, 4000);
    meta_reload(f->m);
    elect_controller(f);
    stall(f, 1, 1, false);
    pass(f, wait_s * 1000);
    assert_state(f, 1, DIRECTORY_RECOVERING);
    pass(f, BEAT_MS);
    assert_none_demoted(f);
}

/* The count survives snapshots and new controllers. */
static void each_relapse_doubles_the_wait(void **state)
{
    static const int waits_s[] = {30, 60, 120, 240, 480, 960, 960};
    struct fixture *f = *state;

    for (size_t k = 0; k < ARRAY_COUNT(waits_s); k++)
        expect_wait_after_stall(f, waits_s[k]);
    pass(f, DIRECTORY_RELAPSE_MS);
    expect_wait_after_stall(f, 30);
}

static void a_slow_disk_is_demoted_until_it_is_fast_again(void **state)
{
    struct fixture *f = *state;

    pass(f, 1000);
    f->disks[1].sync_ms = 150;
    pass(f, 19500);
    assert_none_demoted(f);
    pass(f, BEAT_MS);
    assert_partition(f, "t", 2, 2, 3);
    elect_controller(f);
    pass(f, 120000);
    assert_state(f, 1, DIRECTORY_SLOW);
    f->disks[1].sync_ms = 5;
    pass(f, 29500);
    assert_state(f, 1, DIRECTORY_RECOVERING);
    pass(f, BEAT_MS);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 2, -1, 3, 1, 2, 3)), ERR_NONE);
    assert_int_equal(meta_do(f->m, controller_balance(f->m->image)), ERR_NONE);
    assert_partition(f, "t", 1, 1, 2, 3);
}

static void a_disk_is_not_slow_if_most_peers_are_like_it(void **state)
{
    struct fixture *f = *state;

    for (int n = 1; n < NODES; n++)
        f->disks[n].sync_ms = 100 * n;
    pass(f, 120000);
    assert_none_demoted(f);
}

static void a_busy_disk_is_slow_only_beside_an_equally_busy_peer(void **state)
{
    struct fixture *f = *state;

    f->disks[1].sync_ms = 400;
    f->disks[1].mb_per_s = 100;
    f->disks[2].mb_per_s = 60;
    pass(f, 120000);
    assert_none_demoted(f);
    f->disks[2].mb_per_s = 100;
    pass(f, 30000);
    assert_state(f, 1, DIRECTORY_SLOW);
}

static void a_long_queue_is_no_stall_while_the_disk_works(void **state)
{
    struct fixture *f = *state;

    f->disks[1].mb_per_s = 10;
    pass(f, 10000);
    stall(f, 1, 1, true);
    pass(f, 8000);
    assert_none_demoted(f);
    stall(f, 1, 1, false);
    pass(f, 1000);
    f->disks[1].mb_per_s = 0;
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_state(f, 1, DIRECTORY_STALLED);
}

static void set_level(struct fixture *f, int16_t level)
{
    struct image *i = image_edit(f->m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(f->m->image);
    f->m->image = i;
}

static void only_a_stalled_disk_is_worse_than_maintenance(void **state)
{
    struct fixture *f = *state;

    set_level(f, DEMOTION_LEVEL);
    create(f->m, "pair", "1", 2);
    assert_int_equal(meta_do(f->m, set_config(CONFIG_BROKER, "", MAINTENANCE_KEY,
                                              META_SET_CONFIGS__OP__APPEND, "2")),
                     ERR_NONE);
    f->disks[1].sync_ms = 150;
    pass(f, 30000);
    assert_partition(f, "t", 3, 1, 2, 3);
    assert_partition(f, "pair", 1, 1, 2);
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_partition(f, "pair", 2, 2);
}

static void no_command_makes_the_quorum_depend_on_a_stalled_voter(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = command_new(META_COMMAND__BODY_REMOVE_VOTER);

    assert_int_equal(meta_do(f->m, delete_topic("t")), ERR_NONE);
    assert_int_equal(meta_do(f->m, record_voters(3)), ERR_NONE);
    set_level(f, DEMOTION_LEVEL);
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_int_not_equal(meta_do(f->m, set_config(CONFIG_BROKER, "", MAINTENANCE_KEY,
                                                  META_SET_CONFIGS__OP__APPEND, "2")),
                         ERR_NONE);
    assert_non_null(strstr(meta_message(f->m), "stalled"));
    c->remove_voter = xmalloc(sizeof *c->remove_voter);
    meta_remove_voter__init(c->remove_voter);
    c->remove_voter->node = 2;
    c->remove_voter->directory =
        binary(image_voter_of_node(f->m->image, 2)->directory_id.b, sizeof(struct uuid));
    assert_int_equal(meta_do(f->m, c), ERR_REQUEST_TIMED_OUT);
    assert_non_null(strstr(meta_message(f->m), "node 1, whose disk is stalled"));
}

static bool has_working_voter(const struct fixture *f, uint64_t within_ms)
{
    return disk_judge_has_working_voter(f->judge, f->m->image, 1, within_ms * MS,
                                        (uint64_t)f->m->now_ms * MS);
}

/* The leader's sync was slow, the others completed a probe meanwhile, and then they stalled too. */
static void a_voter_that_has_stalled_since_its_probe_is_not_working(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->m, record_voters(3)), ERR_NONE);
    for (int n = 1; n <= 3; n++)
        assert_true(
            uuid_eq(&image_voter_of_node(f->m->image, n)->directory_id, &f->disks[n].vitals.id));
    stall(f, 1, 1, true);
    pass(f, 1000);
    assert_true(has_working_voter(f, 900));
    stall(f, 2, 3, true);
    pass(f, 500);
    assert_false(has_working_voter(f, 1400));
    assert_true(has_working_voter(f, 5000)); /* A slow disk is better than a long stall. */
    stall(f, 3, 3, false);
    pass(f, 500);
    assert_true(has_working_voter(f, 1900));
}

/* The append of node 1 has waited for two seconds. The last probes of the other voters began
 * `probe_ms` after it, and have ended. */
static bool may_hand_over(const struct fixture *f, int32_t probe_ms)
{
    struct test_env t;
    struct raft_node n = {
        .o = {.env = &t.env, .node_id = 1}, .image = f->m->image, .disks.judge = f->judge};

    test_env_init(&t);
    t.now_ns = (uint64_t)f->m->now_ms * MS;
    for (int node = 2; node <= 3; node++) {
        struct directory_vitals v = f->disks[node].vitals;

        v.sync_age_ms = 2000 - probe_ms;
        (void)disk_judge_on_report(f->judge, n.image, image_broker(n.image, node), &v, 1, t.now_ns);
    }

    bool may = raft_disks_may_hand_over(&n, 2000);

    test_env_deinit(&t);
    return may;
}

/* A healthy leader may have one slow sync just before all disks stall. A probe that the others
 * completed during that sync does not show that their disks are better. */
static void an_early_probe_allows_no_handover(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->m, record_voters(3)), ERR_NONE);
    assert_false(may_hand_over(f, 400));
    assert_true(may_hand_over(f, 600));
}

static void a_new_topic_avoids_a_node_without_a_good_disk(void **state)
{
    struct fixture *f = *state;

    stall(f, 5, 5, true);
    pass(f, 4000);
    assert_int_equal(meta_do(f->m, create_topic("new", 10, 2)), ERR_NONE);
    assert_int_equal(image_replica_count_of(f->m->image, 5), 0);
}

static void a_restart_ends_a_demotion(void **state)
{
    struct fixture *f = *state;

    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_state(f, 1, DIRECTORY_STALLED);
    assert_int_equal(meta_do(f->m, register_broker(1, 2)), ERR_NONE);
    assert_none_demoted(f);
}

/* ---- full directories ---- */

static void fill(struct fixture *f, int first, int last, bool on)
{
    for (int n = first; n <= last; n++)
        f->disks[n].vitals.is_full = on;
}

static const struct directory_health *health_of(const struct fixture *f, int node)
{
    return directory_health_of(image_broker(f->m->image, node), &f->disks[node].vitals.id);
}

static void a_full_directory_gives_way_until_it_has_space(void **state)
{
    struct fixture *f = *state;

    set_level(f, FULL_DIRECTORY_LEVEL);
    create(f->m, "alone", "1", 1);
    fill(f, 1, 1, true);
    pass(f, 2000);
    assert_none_demoted(f);
    pass(f, BEAT_MS);
    assert_partition(f, "t", 2, 2, 3);
    assert_partition(f, "alone", 1, 1);
    assert_null(controller_balance(f->m->image));
    assert_state(f, 1, DIRECTORY_HEALTHY); /* the quorum has its reserve */
    assert_false(directory_is_slow(health_of(f, 1)));
    meta_reload(f->m);
    elect_controller(f);
    pass(f, 60000);
    fill(f, 1, 1, false);
    pass(f, 29500);
    meta_reload(f->m);
    assert_int_equal(health_of(f, 1)->state, DIRECTORY_RECOVERING);
    assert_false(directory_is_slow(health_of(f, 1)));
    pass(f, BEAT_MS);
    assert_int_equal(meta_do(f->m, partition_change(f->m, 2, -1, 3, 1, 2, 3)), ERR_NONE);
    assert_int_equal(meta_do(f->m, controller_balance(f->m->image)), ERR_NONE);
    assert_partition(f, "t", 1, 1, 2, 3);
}

static void a_full_leader_waits_for_its_followers_to_copy(void **state)
{
    struct fixture *f = *state;

    set_level(f, FULL_DIRECTORY_LEVEL);
    fill(f, 1, 1, true);
    f->disks[1].vitals.has_uncommitted = true;
    pass(f, 10000);
    assert_none_demoted(f);
    pass(f, BEAT_MS);
    assert_partition(f, "t", 2, 2, 3);
}

static void two_full_replicas_keep_the_min_isr(void **state)
{
    struct fixture *f = *state;

    set_level(f, FULL_DIRECTORY_LEVEL);
    fill(f, 1, 2, true);
    pass(f, 3000);
    assert_partition(f, "t", 3, 1, 2, 3);
}

static void replicas_that_fill_together_keep_their_places(void **state)
{
    struct fixture *f = *state;

    set_level(f, FULL_DIRECTORY_LEVEL);
    for (int round = 0; round < 3; round++) {
        fill(f, 1, 1, true);
        pass(f, 1000);
        fill(f, 2, 3, true);
        pass(f, 20000);
        assert_int_equal(image_demoted_directory_count(f->m->image), 3);
        fill(f, 2, 3, false);
        pass(f, 1000);
        fill(f, 1, 1, false);
        pass(f, 20000);
    }
    pass(f, 20000);
    assert_none_demoted(f);
    assert_int_equal(partition_of(f->m, "t", 0)->partition_epoch, 0);
}

static void a_disk_that_hovers_at_its_limit_is_demoted_once(void **state)
{
    struct fixture *f = *state;
    uint64_t settled_index = 0;

    set_level(f, FULL_DIRECTORY_LEVEL);
    for (int round = 0; round < 20; round++) {
        settled_index = round == 5 ? f->m->index : settled_index;
        fill(f, 1, 1, true);
        pass(f, 3000);
        fill(f, 1, 1, false);
        pass(f, 10000);
    }
    assert_int_equal(partition_of(f->m, "t", 0)->partition_epoch, 1);
    assert_int_equal(f->m->index, settled_index);
    pass(f, 21000);
    assert_none_demoted(f);
}

static void a_stall_is_worse_than_a_full_disk(void **state)
{
    struct fixture *f = *state;

    set_level(f, FULL_DIRECTORY_LEVEL);
    fill(f, 1, 3, true);
    pass(f, 3000);
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_true(directory_is_slow(health_of(f, 1)));
    assert_partition(f, "t", 2, 2, 3);
    stall(f, 1, 1, false);
    pass(f, 4000);
    assert_int_equal(health_of(f, 1)->state, DIRECTORY_FULL);
}

static enum err begin_maintenance(struct fixture *f, const char *node)
{
    return meta_do(
        f->m, set_config(CONFIG_BROKER, "", MAINTENANCE_KEY, META_SET_CONFIGS__OP__APPEND, node));
}

static void a_full_replica_stands_in_only_for_another_full_one(void **state)
{
    struct fixture *f = *state;

    set_level(f, FULL_DIRECTORY_LEVEL);
    fill(f, 1, 2, true);
    pass(f, 3000);
    assert_int_not_equal(begin_maintenance(f, "3"), ERR_NONE);
    assert_int_equal(begin_maintenance(f, "2"), ERR_NONE);
}

static void a_full_directory_needs_its_level(void **state)
{
    struct fixture *f = *state;

    f->holds_commands = true;
    fill(f, 1, 1, true);
    pass(f, 3000);

    MetaCommand *c = decide(f);

    assert_int_equal(command_level(c), FULL_DIRECTORY_LEVEL);
    meta_command__free_unpacked(c, NULL);
}

/* ---- a min ISR of 1 ---- */

static void a_demotion_keeps_a_second_replica(void **state)
{
    struct fixture *f = *state;

    set_level(f, SECOND_REPLICA_LEVEL);
    create(f->m, "pair", "1", 2);
    create(f->m, "triple", "1", 3);
    f->disks[1].sync_ms = 150;
    pass(f, 30000);
    assert_partition(f, "pair", 2, 1, 2);
    assert_partition(f, "triple", 2, 2, 3);
    assert_false(replica_is_stuck(f->m->image, partition_of(f->m, "pair", 0), 1));
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_partition(f, "pair", 2, 1, 2);
    assert_true(replica_is_stuck(f->m->image, partition_of(f->m, "pair", 0), 1));
    assert_false(replica_may_be_in_sync(f->m->image, partition_of(f->m, "triple", 0), 1));
    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    assert_partition(f, "pair", 1, 1);
    assert_true(replica_may_be_in_sync(f->m->image, partition_of(f->m, "triple", 0), 1));
}

static void below_its_level_a_demotion_leaves_one_replica(void **state)
{
    struct fixture *f = *state;

    set_level(f, DEMOTION_LEVEL);
    create(f->m, "pair", "1", 2);
    stall(f, 1, 1, true);
    pass(f, 4000);
    assert_partition(f, "pair", 2, 2);
    assert_false(replica_is_stuck(f->m->image, partition_of(f->m, "pair", 0), 1));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_stalled_replica_gives_up_only_what_others_can_take),
        TEST(a_demoted_replica_returns_at_once_where_it_is_needed),
        TEST(a_shared_stall_demotes_nothing),
        TEST(replicas_that_stall_together_keep_their_places),
        TEST(an_unprobed_peer_proves_nothing),
        TEST(a_verdict_waits_for_the_fence_of_a_silent_broker),
        TEST(a_verdict_is_dropped_if_its_cause_has_ended),
        TEST(each_relapse_doubles_the_wait),
        TEST(a_slow_disk_is_demoted_until_it_is_fast_again),
        TEST(a_disk_is_not_slow_if_most_peers_are_like_it),
        TEST(a_busy_disk_is_slow_only_beside_an_equally_busy_peer),
        TEST(a_long_queue_is_no_stall_while_the_disk_works),
        TEST(only_a_stalled_disk_is_worse_than_maintenance),
        TEST(no_command_makes_the_quorum_depend_on_a_stalled_voter),
        TEST(a_voter_that_has_stalled_since_its_probe_is_not_working),
        TEST(an_early_probe_allows_no_handover),
        TEST(a_new_topic_avoids_a_node_without_a_good_disk),
        TEST(a_restart_ends_a_demotion),
        TEST(a_full_directory_gives_way_until_it_has_space),
        TEST(a_full_leader_waits_for_its_followers_to_copy),
        TEST(two_full_replicas_keep_the_min_isr),
        TEST(replicas_that_fill_together_keep_their_places),
        TEST(a_disk_that_hovers_at_its_limit_is_demoted_once),
        TEST(a_stall_is_worse_than_a_full_disk),
        TEST(a_full_replica_stands_in_only_for_another_full_one),
        TEST(a_full_directory_needs_its_level),
        TEST(a_demotion_keeps_a_second_replica),
        TEST(below_its_level_a_demotion_leaves_one_replica),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
