/* A node between the image and its replicas: the commands that it proposes for itself
 * (broker/cluster/membership.h), and the partitions that it makes (broker/replicas/transitions.h).
 * The state machine is real; the tests are the quorum that answers, loses an answer, or answers too
 * late. */
#include "broker/cluster/membership.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "broker/context/features.h"
#include "broker/replicas/fetchers.h"
#include "broker/node.h"
#include "broker/replicas/log_orders.h"
#include "broker/replicas/transitions.h"
#include "raft-meta/image/tier_table_edit.h"
#include "storage/dir/log_placement.h"
#include "storage/log/log_tier.h"
#include "storage/os/disk_posix.h"
#include "storage/log/log_internal.h"
#include "tests/support/c/log_fixture.h"
#include "tests/support/c/meta_fixture.h"

#define PROPOSED_MAX 16

struct fixture {
    struct log_fixture logs;
    char second_dir[512];
    struct meta *meta;
    struct config *config;
    struct node node;
    struct membership *membership;
    struct proposal *proposed[PROPOSED_MAX]; /* not answered yet */
    int proposed_count;
    int joined, failed;
};

/* ---- what stands around it ---- */

void raft_node_propose(struct raft_node *n, struct proposal *p)
{
    struct fixture *f = (struct fixture *)(void *)n;

    assert_true(f->proposed_count < PROPOSED_MAX);
    f->proposed[f->proposed_count++] = p;
}

void proposal_release(struct proposal *p)
{
    p->outcome = NULL; /* the state machine's */
}

bool raft_node_is_restoring(const struct raft_node *n)
{
    (void)n;
    return false;
}

void raft_node_beat(struct raft_node *n)
{
    (void)n;
}

void raft_node_quorum(struct raft_node *n, struct quorum_view *out)
{
    (void)n;
    *out = (struct quorum_view){.leader_id = 1};
}

void fetchers_set_peer(struct fetchers *f, int32_t node_id, const char *host, int port,
                       const struct uuid *token)
{
    (void)f;
    (void)token;
    (void)node_id;
    (void)host;
    (void)port;
}

void fetchers_set_self(struct fetchers *f, int64_t broker_epoch)
{
    (void)f;
    (void)broker_epoch;
}

/* ---- the quorum ---- */

/* Takes the oldest proposal, which must be of this kind; the state machine applies it. */
static struct proposal *apply_next(struct fixture *f, MetaCommand__BodyCase kind)
{
    assert_true(f->proposed_count > 0);

    struct proposal *p = f->proposed[0];
    size_t size = meta_command__get_packed_size(p->command);
    uint8_t *bytes = xmalloc(size);

    memmove(f->proposed, f->proposed + 1, sizeof f->proposed - sizeof f->proposed[0]);
    f->proposed_count--;
    assert_int_equal(p->command->body_case, kind);
    (void)meta_command__pack(p->command, bytes);
    (void)meta_do(f->meta, meta_command__unpack(NULL, size, bytes));
    free(bytes);
    image_slot_publish(&f->node.images, f->meta->image);
    return p;
}

static void answer(struct fixture *f, struct proposal *p, enum err err)
{
    p->err = err;
    p->outcome = err == ERR_NONE ? f->meta->outcome : NULL;
    p->done(p);
    (void)test_env_run(&f->logs.t);
}

static void lose_next(struct fixture *f)
{
    struct proposal *p = f->proposed[0];

    memmove(f->proposed, f->proposed + 1, sizeof f->proposed - sizeof f->proposed[0]);
    f->proposed_count--;
    answer(f, p, ERR_REQUEST_TIMED_OUT);
}

static void pass_time(struct fixture *f, int64_t ms)
{
    test_env_advance_ms(&f->logs.t, ms);
    (void)test_env_run(&f->logs.t);
}

static void join(struct fixture *f)
{
    membership_join(f->membership);
    answer(f, apply_next(f, META_COMMAND__BODY_REGISTER_BROKER), ERR_NONE);
    answer(f, apply_next(f, META_COMMAND__BODY_UNFENCE_BROKER), ERR_NONE);
    assert_int_equal(f->joined, 1);
    assert_int_equal(f->proposed_count, 0);
}

/* The cluster has the topic; the replicas follow from transitions_begin() on. */
static void make_topic(struct fixture *f)
{
    assert_int_equal(meta_do(f->meta, create_topic("t", 1, 1)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
}

static struct replica *find_replica(struct fixture *f)
{
    return replica_manager_find(f->node.replicas, &image_topic(f->meta->image, str_from("t"))->id,
                                0);
}

/* ---- set-up ---- */

static const char *no_environment(const char *name)
{
    (void)name;
    return NULL;
}

static void on_joined(void *ctx)
{
    ((struct fixture *)ctx)->joined++;
}

static void on_left(void *ctx)
{
    (void)ctx;
}

static void on_failed(void *ctx, enum err err, const char *why)
{
    (void)err;
    (void)why;
    ((struct fixture *)ctx)->failed++;
}

/* `second_dir`: beside the first one; NULL: there is none. */
static int setup_with(void **state, const char *second_dir)
{
    static const char *const overrides[] = {"node.id=1", "min.insync.replicas=1",
                                            "log.dirs=/first,/second"};
    struct config_arguments a = {.override_count = ARRAY_COUNT(overrides),
                                 .overrides = overrides,
                                 .environment = no_environment,
                                 .hostname = "this-machine"};
    struct fixture *f = xcalloc(1, sizeof *f);
    struct errmsg why = {""};

    log_fixture_init(&f->logs);
    if (second_dir != NULL) {
        (void)snprintf(f->second_dir, sizeof f->second_dir, "%s/%s", f->logs.t.dir, second_dir);
        f->logs.dirs[f->logs.dir_count++] = f->second_dir;
    }
    log_fixture_open(&f->logs);
    f->logs.t.pool_at_once = false;
    if (config_load(&a, &f->config, &why) != ERR_NONE)
        fail_msg("%s", why.text);
    f->meta = meta_new(0);
    f->node.env = &f->logs.t.env;
    f->node.config = f->config;
    f->node.features = supported_features;
    f->node.logs = f->logs.manager;
    f->node.raft = (struct raft_node *)(void *)f;
    f->node.meta_loop = test_env_loop(&f->logs.t);
    image_slot_init(&f->node.images, f->node.env);
    image_slot_publish(&f->node.images, f->meta->image);
    f->membership = membership_new(
        &f->node, &(struct membership_options){on_joined, on_left, on_failed, .ctx = f});
    f->node.replicas = replica_manager_new(&(struct replica_manager_options){
        .env = f->node.env,
        .logs = f->node.logs,
        .node_id = 1,
        .on_alter_isr = membership_propose_isr,
        .on_offline = membership_report_offline,
        .ctx = f->membership,
    });
    f->node.metrics = metrics_new(f->node.env);
    membership_attach(f->membership, f->node.meta_loop);
    f->node.transitions = transitions_new(&f->node);
    *state = f;
    return 0;
}

static int setup(void **state)
{
    return setup_with(state, NULL);
}

static int setup_with_two_disks(void **state)
{
    return setup_with(state, "more");
}

static int setup_with_failed_disk(void **state)
{
    return setup_with(state, "data/meta.properties/more"); /* that is a file */
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    membership_end(f->membership);
    while (f->proposed_count > 0)
        lose_next(f);
    assert_int_equal(f->failed, 0);
    transitions_free(f->node.transitions);
    replica_manager_free(f->node.replicas);
    membership_free(f->membership);
    metrics_free(f->node.metrics);
    image_slot_deinit(&f->node.images);
    meta_free(f->meta);
    config_free(f->config);
    log_fixture_deinit(&f->logs);
    free(f);
    return 0;
}

/* ---- tests ---- */

static void fail_disk_under(void *ctx, struct replica *r)
{
    (void)ctx;
    log_set_offline(replica_log(r), "the disk failed");
    log_want(replica_log(r), LOG_WORK_REPORT_OFFLINE);
    log_kick(replica_log(r));
}

/* H8: a report that got lost is made again, until the image knows of it: also when it was the
 * answer that got lost. */
static void a_lost_report_is_made_again(void **state)
{
    struct fixture *f = *state;
    struct proposal *p;

    join(f);
    make_topic(f);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);

    struct replica *r = find_replica(f);

    assert_non_null(r);
    fail_disk_under(NULL, r);
    (void)test_env_run(&f->logs.t);
    assert_int_equal(f->proposed_count, 1);
    lose_next(f);
    assert_int_equal(f->proposed_count, 0);
    pass_time(f, 600);
    p = apply_next(f, META_COMMAND__BODY_REPLICA_OFFLINE);
    assert_int_equal(partition_of(f->meta, "t", 0)->offline_count, 1);
    answer(f, p, ERR_REQUEST_TIMED_OUT);
    pass_time(f, 600);
    assert_int_equal(f->proposed_count, 0);
    replica_unref(r);
}

/* H8: a disk that dies takes many replicas with it: one command tells of all. A node that registers
 * with them has told it before it may lead anything. */
static void replicas_that_fail_together_are_told_together(void **state)
{
    struct fixture *f = *state;

    join(f);
    assert_int_equal(meta_do(f->meta, create_topic("t", 3, 1)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    replica_manager_each(f->node.replicas, fail_disk_under, NULL);
    (void)test_env_run(&f->logs.t);
    answer(f, apply_next(f, META_COMMAND__BODY_REPLICA_OFFLINE), ERR_NONE);
    assert_int_equal(f->proposed_count, 0);
    for (int32_t p = 0; p < 3; p++)
        assert_int_equal(partition_of(f->meta, "t", p)->offline_count, 1);
    membership_join(f->membership);
    answer(f, apply_next(f, META_COMMAND__BODY_REGISTER_BROKER), ERR_NONE);
    assert_int_equal(f->proposed_count, 2);
    assert_int_equal(f->proposed[0]->lane, f->proposed[1]->lane);
    answer(f, apply_next(f, META_COMMAND__BODY_REPLICA_OFFLINE), ERR_NONE);
    answer(f, apply_next(f, META_COMMAND__BODY_UNFENCE_BROKER), ERR_NONE);
}

/* A new producer under an id of which a log knows sequences would lose its first records. The
 * quorum forgets ids when its own files are repaired; no id is so great by itself that it counts.
 */
static void known_producer_ids_are_not_given_out(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(log_fixture_append(&f->logs, .producer_id = 1000100), ERR_NONE);
    assert_int_equal(log_fixture_append(&f->logs, .producer_id = INT64_MAX), ERR_NONE);
    membership_join(f->membership);
    answer(f, apply_next(f, META_COMMAND__BODY_REGISTER_BROKER), ERR_NONE);
    answer(f, apply_next(f, META_COMMAND__BODY_UNFENCE_BROKER), ERR_NONE);
    lose_next(f);
    pass_time(f, 600);
    answer(f, apply_next(f, META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS), ERR_NONE);
    assert_int_equal(f->joined, 0);
    answer(f, apply_next(f, META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS), ERR_NONE);
    assert_int_equal(f->joined, 1);
    assert_int_equal(image_next_producer_id(f->meta->image), 1000101);
}

/* The epoch in which a node leads that has epoch 9 in its log, of which the quorum knows nothing.
 */
static int32_t epoch_after_loss(struct fixture *f)
{
    MetaCommand *c = create_topic("orders", 1, 1);

    join(f);
    proto_set_bytes(&topic_of(c)->topic_id, f->logs.id.topic_id.b, sizeof f->logs.id.topic_id.b);
    assert_int_equal(meta_do(f->meta, c), ERR_NONE);
    assert_int_equal(meta_do(f->meta, fence(f->meta, 1)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    assert_int_equal(log_fixture_append(&f->logs, .leader_epoch = 9), ERR_NONE);
    membership_join(f->membership);
    answer(f, apply_next(f, META_COMMAND__BODY_REGISTER_BROKER), ERR_NONE);
    answer(f, apply_next(f, META_COMMAND__BODY_UNFENCE_BROKER), ERR_NONE);
    assert_int_equal(partition_of(f->meta, "orders", 0)->leader, 1);
    return partition_of(f->meta, "orders", 0)->leader_epoch;
}

/* After a repair of the quorum's files its leader epochs may be behind those in the logs. */
static void a_leader_begins_above_the_epochs_of_its_log(void **state)
{
    struct fixture *f = *state;

    image_put_feature(f->meta->image, STR_LIT("fluxmq.version"), 4);
    assert_int_equal(epoch_after_loss(f), 10);
}

/* Software from before would not raise them in its image. */
static void epochs_are_raised_only_where_all_nodes_do_so(void **state)
{
    assert_in_range(epoch_after_loss(*state), 0, 8);
}

/* The node stops: an answer that comes in late begins nothing, whatever it says. */
static void check_late_answer(struct fixture *f, enum err err)
{
    struct proposal *p;

    membership_join(f->membership);
    p = apply_next(f, META_COMMAND__BODY_REGISTER_BROKER);
    membership_end(f->membership);
    answer(f, p, err);
    pass_time(f, 60000);
    assert_int_equal(f->proposed_count, 0);
    assert_int_equal(f->joined, 0);
}

static void a_late_answer_begins_nothing(void **state)
{
    check_late_answer(*state, ERR_NONE);
}

static void a_late_refusal_begins_nothing(void **state)
{
    check_late_answer(*state, ERR_REQUEST_TIMED_OUT);
}

static void fetch_as(struct fixture *f, struct replica *r, int32_t node_id, int64_t offset)
{
    struct replica_read_result out = {.diverging_epoch = -1};
    const struct replica_fetch fetch = {
        .replica = node_id,
        .broker_epoch = image_broker(f->meta->image, node_id)->epoch,
        .leader_epoch = partition_of(f->meta, "t", 0)->leader_epoch,
        .fetch_offset = offset,
        .durable_end_offset = -1,
    };

    assert_int_equal(replica_on_fetch(r, &fetch, -1, &out), ERR_NONE);
    (void)test_env_run(&f->logs.t);
}

static int64_t high_watermark_of(struct replica *r)
{
    struct replica_view v;

    replica_look(r, &v);
    return v.high_watermark;
}

static void append_three(struct fixture *f, struct replica *r)
{
    struct log *own = f->logs.log;

    f->logs.log = replica_log(r);
    assert_int_equal(
        log_fixture_append(&f->logs, .records = 3, .timestamp_ms = env_unix_ms(f->node.env)),
        ERR_NONE);
    f->logs.log = own;
}

static void tell_replicas(struct fixture *f)
{
    image_slot_publish(&f->node.images, f->meta->image);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
}

static void edit_image(struct fixture *f, struct image *i)
{
    image_unref(f->meta->image);
    f->meta->image = i;
    image_slot_publish(&f->node.images, i);
}

/* A DeleteRecords and another broker's registration are applied in one turn. */
static void a_tiered_log_gets_its_start_beside_a_change_of_brokers(void **state)
{
    struct fixture *f = *state;

    join(f);
    make_topic(f);

    struct topic_change change = {.id = image_topic(f->meta->image, STR_LIT("t"))->id};
    struct image *i = image_edit(f->meta->image);

    tier_table_add_topic(image_edit_tiers(i),
                         &(struct tier_topic){.topic_id = change.id, .folder = {{1}}}, 1);
    edit_image(f, i);
    tell_replicas(f);

    struct replica *r = find_replica(f);

    for (int64_t start = 1; start <= 2; start++) {
        struct image *before = image_ref(f->meta->image);

        i = image_edit(before);
        tier_table_put_partition(image_edit_tiers(i), &change.id, 0,
                                 &(struct tier_partition){.start_offset = start});
        image_renew_partition(i, &change.id, 0);
        edit_image(f, i);
        transitions_push(f->node.transitions, &(struct image_delta){.before = before,
                                                                    .after = i,
                                                                    .topics = &change,
                                                                    .topic_count = 1,
                                                                    .brokers_changed = true});
        (void)test_env_run(&f->logs.t);
        image_unref(before);
        assert_int_equal(log_tier_start_offset(replica_log(r)), start);
    }
    replica_unref(r);
}

/* Node 1 leads "t", nodes 2 and 3 follow; 3 has been away and is in no ISR. */
static struct replica *lead_two_followers(struct fixture *f)
{
    struct replica *r;
    MetaCommand *c = create_topic("t", -1, -1);

    join(f);
    add_manual(c, 0, 3, 1, 2, 3);
    for (int32_t id = 2; id <= 3; id++) {
        assert_int_equal(meta_do(f->meta, register_broker(id, 1)), ERR_NONE);
        assert_int_equal(meta_do(f->meta, unfence(f->meta, id)), ERR_NONE);
    }
    assert_int_equal(meta_do(f->meta, c), ERR_NONE);
    assert_int_equal(meta_do(f->meta, fence(f->meta, 3)), ERR_NONE);
    assert_int_equal(meta_do(f->meta, unfence(f->meta, 3)), ERR_NONE);
    assert_ids(partition_of(f->meta, "t", 0), isr, 1, 2);
    tell_replicas(f);
    r = find_replica(f);
    append_three(f, r);
    return r;
}

/* H4: who is proposed for the ISR holds the high watermark until there is an answer, so there must
 * be one. That a repetition comes too late does not mean that the first was refused. */
static void an_isr_proposal_is_repeated_until_it_is_answered(void **state)
{
    struct fixture *f = *state;
    struct replica *r = lead_two_followers(f);

    fetch_as(f, r, 3, 0);
    assert_int_equal(f->proposed_count, 1);
    lose_next(f);
    pass_time(f, 600);
    answer(f, apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE), ERR_REQUEST_TIMED_OUT);
    assert_ids(partition_of(f->meta, "t", 0), isr, 1, 2, 3);
    pass_time(f, 60000); /* 3 is silent, and no candidate any more */
    fetch_as(f, r, 2, 3);
    answer(f, apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE), ERR_NONE);
    assert_int_equal(high_watermark_of(r), 0);
    pass_time(f, 60000);
    assert_int_equal(f->proposed_count, 0);
    replica_unref(r);
}

/* One that is refused holds nothing any more, also when that was the answer to a repetition. */
static void a_dead_follower_does_not_join_the_isr(void **state)
{
    struct fixture *f = *state;
    struct replica *r = lead_two_followers(f);

    fetch_as(f, r, 3, 0);
    lose_next(f);
    assert_int_equal(meta_do(f->meta, fence(f->meta, 3)), ERR_NONE);
    pass_time(f, 60000);
    fetch_as(f, r, 2, 3);
    assert_int_equal(high_watermark_of(r), 0);
    answer(f, apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE), ERR_NONE);
    assert_int_equal(high_watermark_of(r), 3);
    replica_unref(r);
}

/* A follower whose disk fails holds nothing from then on, although its node lives. */
static void a_follower_without_its_disk_is_not_waited_for(void **state)
{
    struct fixture *f = *state;
    struct replica *r = lead_two_followers(f);

    fetch_as(f, r, 3, 3);
    append_three(f, r);
    assert_int_equal(meta_do(f->meta, replica_offline(f->meta, 3, true)), ERR_NONE);
    tell_replicas(f);
    fetch_as(f, r, 2, 6);
    assert_int_equal(high_watermark_of(r), 6);
    replica_unref(r);
}

/* A partition may be deleted while its ISR proposal is on the way. */
static void an_answer_for_a_deleted_partition_is_dropped(void **state)
{
    static const enum err answers[] = {ERR_NONE, ERR_REQUEST_TIMED_OUT};
    struct fixture *f = *state;
    struct log_identity id = {.topic = "t"};
    struct effect e = {.isr_count = 1, .isr = {1}};

    join(f);
    make_topic(f);
    id.topic_id = image_topic(f->meta->image, str_from("t"))->id;
    for (size_t i = 0; i < ARRAY_COUNT(answers); i++) {
        struct proposal *p;

        membership_propose_isr(f->membership, &id, &e); /* what comes together goes together */
        membership_propose_isr(f->membership, &id, &e);
        (void)test_env_run(&f->logs.t);
        p = apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE);
        assert_int_equal(p->command->partition_change->n_items, 2);
        answer(f, p, answers[i]);
    }
    assert_int_equal(f->proposed_count, 0);
}

static enum err full_mkdir(struct env *env, const char *path, struct errmsg *why)
{
    (void)env;
    errmsg_set(why, "%s: No space left on device", path);
    return ERR_NO_SPACE;
}

/* P10: a partition that could not be made on a full disk is made when there is room again, without
 * a restart and without another change of the topic. */
static void partitions_are_made_when_there_is_room(void **state)
{
    struct fixture *f = *state;

    join(f);
    make_topic(f);
    f->logs.t.disk.mkdir = full_mkdir;
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    assert_null(find_replica(f));
    for (int i = 0; i < 3; i++) { /* it stays full for a while */
        pass_time(f, 6000);
        transitions_retry(f->node.transitions, env_now_ns(f->node.env));
        (void)test_env_run(&f->logs.t);
        assert_null(find_replica(f));
    }
    f->logs.t.disk.mkdir = disk_posix_ops.mkdir;
    transitions_retry(f->node.transitions, env_now_ns(f->node.env)); /* not so soon */
    (void)test_env_run(&f->logs.t);
    assert_null(find_replica(f));
    pass_time(f, 6000);
    transitions_retry(f->node.transitions, env_now_ns(f->node.env));
    (void)test_env_run(&f->logs.t);

    struct replica *r = find_replica(f);

    assert_non_null(r);
    replica_unref(r);
}

/* Deleted and created again in one step, the new topic takes the folder of the old one, in whatever
 * order their ids are. */
static void a_topic_made_anew_leaves_nothing_behind(void **state)
{
    struct fixture *f = *state;
    struct image *before;
    struct topic_change changes[2];
    struct replica *r;

    join(f);
    make_topic(f);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    before = image_ref(f->meta->image);
    assert_int_equal(meta_do(f->meta, delete_topic("t")), ERR_NONE);
    make_topic(f);
    changes[0] = (struct topic_change){.after = image_topic(f->meta->image, STR_LIT("t"))};
    changes[1] = (struct topic_change){.before = image_topic(before, STR_LIT("t"))};
    changes[0].id = changes[0].after->id;
    changes[1].id = changes[1].before->id;
    transitions_push(f->node.transitions, &(struct image_delta){.before = before,
                                                                .after = f->meta->image,
                                                                .topics = changes,
                                                                .topic_count = 2});
    (void)test_env_run(&f->logs.t);
    r = find_replica(f);
    assert_non_null(r);
    replica_unref(r);
    assert_int_equal(log_fixture_strays(&f->logs), 0);
    image_unref(before);
}

/* Applies a command that creates or deletes the topic, and runs all jobs but those of the first
 * directory, which collect in `stalled`. */
static void change_beside_a_stall(struct fixture *f, const char *name, MetaCommand *command,
                                  struct list *stalled)
{
    struct image *before = image_ref(f->meta->image);
    struct list *jobs = &f->logs.t.jobs[JOB_SHORT];

    assert_int_equal(meta_do(f->meta, command), ERR_NONE);

    struct topic_change c = {.before = image_topic(before, str_from(name)),
                             .after = image_topic(f->meta->image, str_from(name))};

    c.id = (c.before != NULL ? c.before : c.after)->id;
    transitions_push(f->node.transitions, &(struct image_delta){.before = before,
                                                                .after = f->meta->image,
                                                                .topics = &c,
                                                                .topic_count = 1});
    image_unref(before);
    while (!list_empty(jobs)) {
        if (list_entry(list_first(jobs), struct job, node)->pool_set == 1)
            list_push_back(stalled, list_pop_front(jobs));
        else
            (void)test_env_run_job(&f->logs.t, JOB_SHORT);
    }
}

static void begin_stall(struct fixture *f, struct list *stalled)
{
    join(f);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    list_init(stalled);
}

static void end_stall(struct fixture *f, struct list *stalled)
{
    while (!list_empty(stalled))
        list_push_back(&f->logs.t.jobs[JOB_SHORT], list_pop_front(stalled));
    (void)test_env_run(&f->logs.t);
}

/* Without the log that the fixture itself has put into the first directory. */
static int log_count_of(struct fixture *f, int directory)
{
    return log_placement_view(f->node.logs, directory).log_count - (directory == 0);
}

/* LO3 */
static void new_logs_avoid_a_directory_that_has_stalled(void **state)
{
    struct fixture *f = *state;
    struct list stalled;

    begin_stall(f, &stalled);
    change_beside_a_stall(f, "t", create_topic("t", 4, 1), &stalled);
    assert_int_equal(log_count_of(f, 1), 2);
    f->logs.t.now_ns += 2 * LOG_ORDERS_STALL_NS;
    change_beside_a_stall(f, "u", create_topic("u", 2, 1), &stalled);
    assert_int_equal(log_count_of(f, 1), 6);
    assert_int_equal(replica_manager_added(f->node.replicas), 6);
    end_stall(f, &stalled);
    assert_int_equal(log_count_of(f, 0), 0);
}

/* LO1 */
static void a_topic_is_replaced_while_its_log_is_being_created(void **state)
{
    struct fixture *f = *state;
    struct list stalled;

    begin_stall(f, &stalled);
    change_beside_a_stall(f, "t", create_topic("t", 2, 1), &stalled);
    change_beside_a_stall(f, "t", delete_topic("t"), &stalled);
    change_beside_a_stall(f, "t", create_topic("t", 1, 1), &stalled);
    end_stall(f, &stalled);

    struct replica *r = find_replica(f);

    assert_non_null(r);
    replica_unref(r);
    assert_int_equal(log_count_of(f, 0), 1);
    assert_int_equal(log_fixture_strays(&f->logs), 0);
}

/* The image hears in which of two directories a replica is, whether it knew nothing or the wrong
 * one: a start without one of them must know what it lacks. */
static void homes_are_told(void **state)
{
    struct fixture *f = *state;
    struct uuid homes[3] = {{{0}}}; /* unknown, first, second */
    struct replica *r;
    int here;

    for (int i = 0; i < 2; i++) {
        struct log_dir_view v;

        log_manager_dir_view(f->node.logs, i, &v);
        homes[1 + i] = v.directory_id;
    }
    join(f);
    membership_tick(f->membership); /* there is none yet */
    make_topic(f);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    r = find_replica(f);
    here = 1 + log_directory_index(log_directory(replica_log(r)));
    replica_unref(r);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(meta_do(f->meta, assign_home(f->meta, 1, &homes[i])), ERR_NONE);
        image_slot_publish(&f->node.images, f->meta->image);
        membership_on_topics_changed(f->membership);
        membership_tick(f->membership);
        if (i != here)
            answer(f, apply_next(f, META_COMMAND__BODY_ASSIGN_DIRECTORIES), ERR_NONE);
        assert_int_equal(f->proposed_count, 0);
        assert_true(uuid_eq(replica_directory(partition_of(f->meta, "t", 0), 1), &homes[here]));
    }
}

/* The directory in which the image looks for the only replica has gone: an empty log in another one
 * is not that replica, but one with records was brought there. */
static void the_only_replica_moves_with_its_records(void **state)
{
    static const struct uuid gone = {{9}};
    struct fixture *f = *state;

    join(f);
    make_topic(f);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    assert_int_equal(meta_do(f->meta, assign_home(f->meta, 1, &gone)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    membership_on_topics_changed(f->membership);
    membership_tick(f->membership);
    assert_int_equal(f->proposed_count, 0);

    struct replica *r = find_replica(f);

    append_three(f, r);
    replica_unref(r);
    membership_on_topics_changed(f->membership);
    membership_tick(f->membership);
    answer(f, apply_next(f, META_COMMAND__BODY_ASSIGN_DIRECTORIES), ERR_NONE);
    assert_false(uuid_eq(replica_directory(partition_of(f->meta, "t", 0), 1), &gone));
}

static bool mkdir_has_failed;

static enum err mkdir_fails_once(struct env *env, const char *path, struct errmsg *why)
{
    if (mkdir_has_failed)
        return disk_posix_ops.mkdir(env, path, why);
    mkdir_has_failed = true;
    errmsg_set(why, "%s: Input/output error", path);
    return ERR_IO;
}

/* D5: a disk that fails just as a partition comes to it leaves it to the other one. */
static void a_partition_finds_a_sound_disk(void **state)
{
    struct fixture *f = *state;
    struct replica *r;

    join(f);
    make_topic(f);
    f->logs.t.disk.mkdir = mkdir_fails_once;
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    r = find_replica(f);
    assert_non_null(r);
    replica_unref(r);
}

/* D5: the node joins with the directories that it has; what lies in the other one waits for it. */
static void a_failed_disk_keeps_nobody_out(void **state)
{
    static const struct uuid homes[] = {{{9}}, {{0}}}; /* there, or nobody has heard where */
    struct fixture *f = *state;

    join(f);
    assert_int_equal(image_broker(f->meta->image, 1)->directory_count, 1);
    make_topic(f);
    for (size_t i = 0; i < ARRAY_COUNT(homes); i++) {
        assert_int_equal(meta_do(f->meta, assign_home(f->meta, 1, &homes[i])), ERR_NONE);
        image_slot_publish(&f->node.images, f->meta->image);
        transitions_begin(f->node.transitions);
        (void)test_env_run(&f->logs.t);
        assert_null(find_replica(f));
    }
}

static int looks;

static enum err count_look(struct env *env, const char *path, struct disk_space *out,
                           struct errmsg *why)
{
    looks++;
    return disk_posix_ops.space(env, path, out, why);
}

/* Of two partitions one lies on the failed disk: it is looked for when something has changed, not
 * each second for as long as the node lives. */
static void a_replica_on_a_failed_disk_is_not_looked_for_each_second(void **state)
{
    static const struct uuid gone = {{9}};
    struct fixture *f = *state;

    join(f);
    assert_int_equal(meta_do(f->meta, create_topic("t", 2, 1)), ERR_NONE);
    assert_int_equal(meta_do(f->meta, assign_home(f->meta, 1, &gone)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    transitions_begin(f->node.transitions);
    (void)test_env_run(&f->logs.t);
    assert_null(find_replica(f));
    assert_int_equal(replica_manager_added(f->node.replicas), 1);
    f->logs.t.disk.space = count_look;
    for (int i = 0; i < 2; i++) {
        looks = 0;
        membership_on_topics_changed(f->membership);
        membership_tick(f->membership);
        assert_int_equal(looks, f->logs.dir_count);
        membership_tick(f->membership);
        assert_int_equal(looks, f->logs.dir_count);
    }
}

static void propose_isr(struct fixture *f, int32_t partition, bool is_mark)
{
    const struct effect e = {.has_durable = is_mark, .durable = is_mark};

    membership_propose_isr(f->membership,
                           &(struct log_identity){.topic = "t", .partition = partition}, &e);
}

/* A new default brings a mark for each partition. Those must not hold up a change of an ISR. */
static void marks_of_durable_partitions_are_paced(void **state)
{
    struct fixture *f = *state;

    join(f);
    for (int32_t p = 0; p < 1200; p++)
        propose_isr(f, p, true);
    (void)test_env_run(&f->logs.t);

    struct proposal *p = apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE);

    assert_int_equal(p->command->partition_change->n_items, 500);
    answer(f, p, ERR_NONE);
    assert_int_equal(f->proposed_count, 0);

    propose_isr(f, 1200, false);
    (void)test_env_run(&f->logs.t);
    p = apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE);
    assert_int_equal(p->command->partition_change->n_items, 1);
    answer(f, p, ERR_NONE);

    pass_time(f, 49);
    assert_int_equal(f->proposed_count, 0);
    pass_time(f, 1);
    p = apply_next(f, META_COMMAND__BODY_PARTITION_CHANGE);
    assert_int_equal(p->command->partition_change->n_items, 500);
    answer(f, p, ERR_NONE); /* the rest still waits when the node stops */
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_lost_report_is_made_again),
        TEST(marks_of_durable_partitions_are_paced),
        TEST(replicas_that_fail_together_are_told_together),
        TEST(known_producer_ids_are_not_given_out),
        TEST(a_leader_begins_above_the_epochs_of_its_log),
        TEST(epochs_are_raised_only_where_all_nodes_do_so),
        TEST(a_late_answer_begins_nothing),
        TEST(a_late_refusal_begins_nothing),
        TEST(an_isr_proposal_is_repeated_until_it_is_answered),
        TEST(a_dead_follower_does_not_join_the_isr),
        TEST(a_follower_without_its_disk_is_not_waited_for),
        TEST(an_answer_for_a_deleted_partition_is_dropped),
        TEST(partitions_are_made_when_there_is_room),
        TEST(a_topic_made_anew_leaves_nothing_behind),
        TEST(a_topic_is_replaced_while_its_log_is_being_created),
        cmocka_unit_test_setup_teardown(new_logs_avoid_a_directory_that_has_stalled,
                                        setup_with_two_disks, teardown),
        cmocka_unit_test_setup_teardown(homes_are_told, setup_with_two_disks, teardown),
        cmocka_unit_test_setup_teardown(the_only_replica_moves_with_its_records,
                                        setup_with_two_disks, teardown),
        cmocka_unit_test_setup_teardown(a_partition_finds_a_sound_disk, setup_with_two_disks,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_tiered_log_gets_its_start_beside_a_change_of_brokers,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_disk_keeps_nobody_out, setup_with_failed_disk,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_replica_on_a_failed_disk_is_not_looked_for_each_second,
                                        setup_with_failed_disk, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
