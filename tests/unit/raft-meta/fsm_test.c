/* The state machine: Kafka's answers, leaders and ISR/ELR through lives and deaths of nodes. */
#include "raft-meta/fsm/topic_durability.h"
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/image_edit.h"

static int one_node(void **state)
{
    *state = meta_new(1);
    return 0;
}

static int three_nodes(void **state)
{
    *state = meta_new(3);
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

/* Topic `t` with one partition on nodes 1, 2, 3; min.insync.replicas is 2. */
static void create_on_three(struct meta *m)
{
    MetaCommand *c = create_topic("t", -1, -1);

    add_manual(c, 0, 3, 1, 2, 3);
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

/* ---- creation ---- */

static void topic_is_created(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    assert_int_equal(meta_do(m, create_topic("t", 3, 1)), ERR_NONE);
    assert_int_equal(m->topics_changed, 1);
    assert_int_equal(m->outcome->items[0]->partition_count, 3);
    assert_int_equal(m->outcome->items[0]->replication_factor, 1);
    assert_int_equal(m->outcome->items[0]->topic_id.len, 16);
    assert_int_equal(image_topic_count(m->image), 1);
    assert_int_equal(image_partition_count(m->image), 3);
    p = partition_of(m, "t", 2);
    assert_int_equal(p->leader, 1);
    assert_int_equal(p->leader_epoch, 0);
    assert_int_equal(p->effective_min_isr, 1); /* never more than the replication factor */
    assert_ids(p, isr, 1);
    /* Where the node has one directory, the replica lives there. */
    assert_true(uuid_eq(&p->directories[0], &image_broker(m->image, 1)->directories[0]));
}

static void defaults_are_filled_in(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("a", -1, -1);

    c->create_topics->default_num_partitions = 4;
    c->create_topics->default_replication_factor = 2;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(m->outcome->items[0]->partition_count, 4);
    assert_int_equal(m->outcome->items[0]->replication_factor, 2);
    /* Without any: one partition, and as many replicas as there are nodes, at most 3. */
    assert_int_equal(meta_do(m, create_topic("b", -1, -1)), ERR_NONE);
    assert_int_equal(m->outcome->items[0]->partition_count, 1);
    assert_int_equal(m->outcome->items[0]->replication_factor, 3);
}

static void check_refusal(struct meta *m, MetaCommand *c, enum err e, const char *message)
{
    assert_int_equal(meta_do(m, c), e);
    assert_string_equal(meta_message(m), message);
    assert_int_equal(m->topics_changed, 0);
}

static void bad_names_are_refused(void **state)
{
    struct meta *m = *state;
    char longest[251];

    check_refusal(m, create_topic("", 1, 1), ERR_INVALID_TOPIC_EXCEPTION,
                  "Topic name is invalid: the empty string is not allowed");
    check_refusal(m, create_topic("..", 1, 1), ERR_INVALID_TOPIC_EXCEPTION,
                  "Topic name is invalid: '..' is not allowed");
    check_refusal(m, create_topic("a b", 1, 1), ERR_INVALID_TOPIC_EXCEPTION,
                  "Topic name is invalid: 'a b' contains one or more characters other than ASCII "
                  "alphanumerics, '.', '_' and '-'");
    memset(longest, 'x', 250);
    longest[250] = 0;
    assert_int_equal(meta_do(m, create_topic(longest, 1, 1)), ERR_INVALID_TOPIC_EXCEPTION);
    longest[249] = 0;
    assert_int_equal(meta_do(m, create_topic(longest, 1, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("a.b_c", 1, 1)), ERR_NONE);
    check_refusal(m, create_topic("a.b_c", 1, 1), ERR_TOPIC_ALREADY_EXISTS,
                  "Topic 'a.b_c' already exists.");
    check_refusal(m, create_topic("a_b.c", 1, 1), ERR_INVALID_TOPIC_EXCEPTION,
                  "Topic 'a_b.c' collides with existing topic: a.b_c");
    assert_int_equal(meta_do(m, delete_topic("a.b_c")), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("a_b.c", 1, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, create_topic("__cluster_metadata", 1, 1)), ERR_INVALID_REQUEST);
}

static void bad_counts_are_refused(void **state)
{
    struct meta *m = *state;

    check_refusal(m, create_topic("t", 0, 1), ERR_INVALID_PARTITIONS,
                  "Number of partitions was set to an invalid non-positive value.");
    check_refusal(m, create_topic("t", 1, 0), ERR_INVALID_REPLICATION_FACTOR,
                  "Replication factor must be larger than 0, or -1 to use the default value.");
    check_refusal(m, create_topic("t", 1, 3), ERR_INVALID_REPLICATION_FACTOR,
                  "Unable to replicate the partition 3 time(s): The target replication factor of "
                  "3 cannot be reached because only 1 broker(s) are registered or some brokers "
                  "have all their log directories cordoned.");
    check_refusal(m, create_topic("t", 10001, 1), ERR_POLICY_VIOLATION,
                  "Excessively large number of partitions per request.");
    check_refusal(m, create_topic("t", INT32_MAX, INT32_MAX), ERR_POLICY_VIOLATION,
                  "Excessively large number of partitions per request.");
}

static void bad_assignments_are_refused(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("t", -1, 1);

    add_manual(c, 0, 1, 1);
    check_refusal(m, c, ERR_INVALID_REQUEST,
                  "A manual partition assignment was specified, but replication factor was not "
                  "set to -1.");
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 2, 1, 9);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "The manual partition assignment includes broker 9, but no such broker is "
                  "registered.");
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 2, 1, 1);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "The manual partition assignment includes the broker 1 more than once.");
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 0);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "The manual partition assignment includes an empty replica list.");
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 1, 1);
    add_manual(c, 2, 1, 1);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "partitions should be a consecutive 0-based integer sequence");
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 1, 1);
    add_manual(c, 0, 1, 2);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "Found multiple manual partition assignments for partition 0");
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 1, 1);
    add_manual(c, 1, 2, 1, 2);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "The manual partition assignment includes a partition with 2 replica(s), but "
                  "this is not consistent with previous partitions, which have 1 replica(s).");
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    c = create_topic("t", -1, -1);
    add_manual(c, 0, 1, 2);
    check_refusal(m, c, ERR_INVALID_REPLICA_ASSIGNMENT,
                  "All brokers specified in the manual partition assignment for partition 0 are "
                  "fenced or in controlled shutdown.");
}

/* A manual assignment may come in any order of partitions. */
static void manual_order_does_not_matter(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("t", -1, -1);

    add_manual(c, 1, 2, 2, 3);
    add_manual(c, 0, 2, 1, 2);
    topic_of(c)->manual[0]->leader_epoch = 7; /* as where Kafka's log is taken over */
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->replicas[0], 1);
    assert_int_equal(partition_of(m, "t", 0)->leader_epoch, 0);
    assert_int_equal(partition_of(m, "t", 1)->replicas[0], 2);
    assert_int_equal(partition_of(m, "t", 1)->leader_epoch, 7);
    assert_ids(partition_of(m, "t", 1), isr, 2, 3);
}

/* ---- growing and deleting ---- */

static void partitions_are_added(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, create_topic("t", 2, 2)), ERR_NONE);

    struct uuid id = image_topic(m->image, STR_LIT("t"))->id;

    assert_int_equal(meta_do(m, create_partitions("t", 130)), ERR_NONE);
    assert_int_equal(image_topic(m->image, STR_LIT("t"))->partition_count, 130);
    assert_true(uuid_eq(&id, &image_topic(m->image, STR_LIT("t"))->id));
    assert_int_equal(partition_of(m, "t", 129)->replica_count, 2);
    check_refusal(m, create_partitions("t", 130), ERR_INVALID_PARTITIONS,
                  "Topic already has 130 partition(s).");
    check_refusal(m, create_partitions("t", 5), ERR_INVALID_PARTITIONS,
                  "The topic t currently has 130 partition(s); 5 would not be an increase.");
    check_refusal(m, create_partitions("none", 5), ERR_UNKNOWN_TOPIC_OR_PARTITION,
                  "This server does not host this topic-partition.");
}

/* A topic of the same name later is another topic: other id, no configs of the old one [H19]. */
static void deletion_leaves_nothing(void **state)
{
    struct meta *m = *state;
    char value[16];

    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);

    struct uuid old = image_topic(m->image, STR_LIT("t"))->id;

    assert_int_equal(
        meta_do(m, set_config(CONFIG_TOPIC, "t", "retention.ms", META_SET_CONFIGS__OP__SET, "5")),
        ERR_NONE);
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    assert_int_equal(image_topic_count(m->image), 0);
    assert_int_equal(image_partition_count(m->image), 0);
    assert_null(image_topic_by_id(m->image, &old));
    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);
    assert_false(uuid_eq(&old, &image_topic(m->image, STR_LIT("t"))->id));
    assert_null(config_of(m, CONFIG_TOPIC, "t", "retention.ms", value, sizeof value));
    check_refusal(m, delete_topic("none"), ERR_UNKNOWN_TOPIC_OR_PARTITION,
                  "This server does not host this topic-partition.");
}

/* ---- leaders, ISR, ELR ---- */

static void why_a_node_is_away_is_remembered(void **state)
{
    struct meta *m = meta_new(2);
    MetaCommand *c = fence(m, 2);

    (void)state;
    assert_true(str_is_null(image_broker(m->image, 2)->fence_cause));
    proto_set_str(&c->fence_broker->cause, STR_LIT("silent for 3012 ms"));
    m->now_ms = 5000;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_true(str_eq_lit(image_broker(m->image, 2)->fence_cause, "silent for 3012 ms"));
    assert_int_equal(image_broker(m->image, 2)->state_ms, 5000);
    m->now_ms = 6000;
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE); /* it is already */
    assert_int_equal(image_broker(m->image, 2)->state_ms, 5000);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    assert_true(str_is_null(image_broker(m->image, 2)->fence_cause));
    assert_int_equal(image_broker(m->image, 2)->state_ms, 6000);
    meta_free(m);
}

static void leader_moves_when_its_node_is_fenced(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 2);
    assert_int_equal(p->leader_epoch, 1);
    assert_ids(p, isr, 2, 3);
    assert_int_equal(p->elr_count, 0);
    /* Back again it does not take the lead, nor is it in sync before it has caught up. */
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 2);
    assert_int_equal(p->leader_epoch, 1);
    assert_ids(p, isr, 2, 3);
}

/* Below the min ISR who leaves stays eligible, and leads when nobody of the ISR is left. */
static void elr_keeps_those_who_leave_below_min_isr(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 3);
    assert_ids(p, isr, 3);
    assert_ids(p, elr, 2);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, -1);
    assert_int_equal(p->isr_count, 0);
    assert_ids(p, elr, 2, 3);
    assert_ids(p, last_known_elr, 3);
    /* 1 left while the others went on: it may not lead. */
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, -1);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 2);
    assert_ids(p, isr, 2);
    assert_ids(p, elr, 3);
    assert_ids(p, last_known_elr, 3); /* until there are enough others */
    assert_int_equal(image_unclean_elections(m->image), 0);
    assert_int_equal(image_lost_partition_count(m->image), 0);
}

/* A change of the min ISR recomputes the effective one and ends ELR, with a new partition epoch
 * [H6]. */
static void min_isr_change_ends_elr(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;
    int32_t epoch;

    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_ids(p, elr, 2);
    epoch = p->partition_epoch;
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "1")),
                     ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->effective_min_isr, 1);
    assert_int_equal(p->elr_count, 0);
    assert_int_equal(p->partition_epoch, epoch + 1);
    /* Back to the cluster's value, and then another value for the cluster. */
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__DELETE, "")),
                     ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->effective_min_isr, 2);
    assert_int_equal(meta_do(m, set_config(CONFIG_BROKER, "", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "3")),
                     ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->effective_min_isr, 3);
    check_refusal(
        m, set_config(CONFIG_BROKER, "", "min.insync.replicas", META_SET_CONFIGS__OP__DELETE, ""),
        ERR_INVALID_CONFIG,
        "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.");
    check_refusal(
        m, set_config(CONFIG_BROKER, "1", "min.insync.replicas", META_SET_CONFIGS__OP__SET, "1"),
        ERR_INVALID_CONFIG,
        "Broker-level min.insync.replicas cannot be altered while ELR is enabled.");
}

/* Nothing is acknowledged under a min ISR that is not reached: who had everything has it still, and
 * leads when the leader has lost its page cache. */
static void raised_min_isr_leaves_elr(void **state)
{
    struct meta *m = *state;

    image_put_feature(m->image, STR_LIT("fluxmq.version"), 6);
    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "3")),
                     ERR_NONE);
    assert_ids(partition_of(m, "t", 0), elr, 2);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "1")),
                     ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->elr_count, 0);
}

/* One node, one replica: a restart leads again at once, with a new leader epoch [H3, H21b]. */
static void single_replica_leads_after_restart(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, register_broker(1, 2)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, -1);
    assert_ids(p, elr, 1);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 1);
    assert_int_equal(p->leader_epoch, 2);
    assert_ids(p, isr, 1);
    assert_int_equal(p->elr_count, 0);
    assert_int_equal(image_unclean_elections(m->image), 0);
}

/* Its page cache may be gone: what it had synced is there. */
static MetaCommand *suspect(int32_t node, uint8_t life)
{
    MetaCommand *c = register_broker(node, life);

    vouch_for(c->register_broker, (uint8_t)(life - 1), false);
    return c;
}

/* ...also when it may have lost its page cache; then the election is counted. */
static void suspect_single_replica_leads_and_is_counted(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, suspect(1, 2)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->elr_count, 0);
    assert_ids(p, last_known_elr, 1);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 1);
    assert_ids(p, isr, 1);
    assert_int_equal(p->leader_recovery, LEADER_RECOVERED);
    assert_int_equal(p->recovering_epoch, 0);
    assert_int_equal(image_unclean_elections(m->image), 1);
}

/* What was always synced is there, if the disk is. */
static void synced_topics_lose_nothing_with_the_page_cache(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("t", 1, 1);

    add_config(c, "flush.messages", "1");
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_true(partition_of(m, "t", 0)->durable);
    assert_int_equal(meta_do(m, suspect(1, 2)), ERR_NONE);
    assert_ids(partition_of(m, "t", 0), elr, 1);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 1);
    assert_int_equal(image_unclean_elections(m->image), 0);
    /* A directory that does not vouch for that life is another disk, or was put back from a copy.
     */
    c = register_broker(1, 3);
    vouch_for(c->register_broker, 1, true);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->elr_count, 0);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(image_unclean_elections(m->image), 1);
    assert_false(partition_of(m, "t", 0)->durable); /* until its leader says so again */
}

static bool begins_durable(struct meta *m, const char *flush_messages)
{
    MetaCommand *c = create_topic("t", 1, 1);

    if (flush_messages != NULL)
        add_config(c, "flush.messages", flush_messages);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(meta_do(m, create_partitions("t", 2)), ERR_NONE);

    bool durable = partition_of(m, "t", 0)->durable;

    assert_int_equal(partition_of(m, "t", 1)->durable, durable);
    assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
    return durable;
}

static void set_flush_default(struct meta *m, const char *broker, const char *value)
{
    assert_int_equal(meta_do(m, set_config(CONFIG_BROKER, broker, "log.flush.interval.messages",
                                           META_SET_CONFIGS__OP__SET, value)),
                     ERR_NONE);
}

/* The topic's value counts first, then the leader's dynamic one, the cluster's and its file's. */
static void a_new_partition_is_durable_unless_its_leader_opts_out(void **state)
{
    struct meta *m = *state;

    image_put_feature(m->image, STR_LIT("fluxmq.version"), DURABLE_DEFAULT_LEVEL);
    assert_true(begins_durable(m, NULL));
    assert_false(begins_durable(m, "2"));

    struct broker_image b = *image_broker(m->image, 1);

    b.features = &(struct broker_feature){.name = STR_LIT(UNSYNCED_FEATURE)};
    b.feature_count = 1;
    image_put_broker(m->image, &b);
    assert_false(begins_durable(m, NULL));
    assert_true(begins_durable(m, "1"));
    set_flush_default(m, "", "1");
    assert_true(begins_durable(m, NULL));
    set_flush_default(m, "1", "100");
    assert_false(begins_durable(m, NULL));
}

static void below_its_level_only_a_topics_own_setting_makes_it_durable(void **state)
{
    struct meta *m = *state;

    image_put_feature(m->image, STR_LIT("fluxmq.version"), DURABLE_DEFAULT_LEVEL - 1);
    assert_false(begins_durable(m, NULL));
    set_flush_default(m, "", "1");
    assert_false(begins_durable(m, NULL));
    assert_true(begins_durable(m, "1"));
}

/* The life that counts is the one that was registered last, whatever the directory vouches for. */
static void an_earlier_life_does_not_count(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = register_broker(1, 3);

    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, register_broker(1, 2)), ERR_NONE); /* kept: it stays eligible */
    assert_ids(partition_of(m, "t", 0), elr, 1, 3);
    vouch_for(c->register_broker, 1, true);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_ids(partition_of(m, "t", 0), elr, 3);
    /* A node that says nothing of a directory has lost it. */
    c = register_broker(3, 2);
    c->register_broker->lives[0]->directory.data[0]++;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->elr_count, 0);
}

/* A suspect replica of several leaves ISR and ELR, and does not lead by itself. */
static void suspect_replica_waits_for_others(void **state)
{
    struct meta *m = *state;

    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, suspect(1, 2)), ERR_NONE);
    assert_ids(partition_of(m, "t", 0), elr, 3);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, -1);
    assert_int_equal(meta_do(m, unfence(m, 3)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 3);
}

/* ---- nobody is left who has everything [H3] ---- */

static enum err tell(struct meta *m, int32_t node, int32_t epoch, int64_t end, int64_t reached)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_REPLICA_ENDS);
    const struct topic_image *t = image_topic(m->image, STR_LIT("t"));

    c->replica_ends = xmalloc(sizeof *c->replica_ends);
    meta_replica_ends__init(c->replica_ends);
    c->replica_ends->node = node;
    c->replica_ends->broker_epoch = image_broker(m->image, node)->epoch;
    c->replica_ends->items = xcalloc(1, sizeof(void *));
    c->replica_ends->items[0] = xmalloc(sizeof **c->replica_ends->items);
    c->replica_ends->n_items = 1;
    meta_replica_ends__item__init(c->replica_ends->items[0]);
    c->replica_ends->items[0]->topic_id = binary(t->id.b, sizeof t->id.b);
    c->replica_ends->items[0]->last_epoch = epoch;
    c->replica_ends->items[0]->end_offset = end;
    c->replica_ends->items[0]->reached = reached;
    return meta_do(m, c);
}

static enum err tell_end(struct meta *m, int32_t node, int32_t epoch, int64_t end)
{
    return tell(m, node, epoch, end, 0);
}

/* The power fails everywhere, and the nodes come back one by one. */
static void lose_all(struct meta *m)
{
    create_on_three(m);
    for (int32_t n = 1; n <= 3; n++) {
        assert_int_equal(image_lost_partition_count(m->image), 0);
        assert_int_equal(meta_do(m, suspect(n, 2)), ERR_NONE);
        assert_int_equal(meta_do(m, unfence(m, n)), ERR_NONE);
    }
    assert_int_equal(partition_of(m, "t", 0)->leader, -1);
    assert_ids(partition_of(m, "t", 0), last_known_elr, 1, 2, 3);
    assert_int_equal(image_lost_partition_count(m->image), 1);
    assert_null(controller_recover(m->image, WAITED(true))); /* nobody has told anything */
}

static void the_longest_log_leads_when_all_have_lost_something(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;
    MetaCommand *c;

    lose_all(m);
    assert_int_equal(tell_end(m, 1, 7, 500), ERR_NONE);
    assert_int_equal(tell_end(m, 3, 6, 900), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(false)));
    assert_int_equal(tell_end(m, 2, 7, 501), ERR_NONE);
    c = controller_recover(m->image, WAITED(false));
    assert_non_null(c);
    assert_int_equal(c->partition_change->items[0]->leader, 2);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 2);
    assert_ids(p, isr, 2);
    assert_int_equal(p->elr_count, 0);
    assert_int_equal(p->last_known_elr_count, 0);
    assert_int_equal(p->leader_recovery, LEADER_RECOVERING);
    assert_int_equal(p->recovering_epoch, p->leader_epoch);
    assert_int_equal(image_unclean_elections(m->image), 1);
    assert_int_equal(image_lost_partition_count(m->image), 0);
    assert_null(controller_recover(m->image, WAITED(true)));
    assert_int_equal(tell_end(m, 1, 7, 500), ERR_ELECTION_NOT_NEEDED);
    /* Settled, the epoch is still known to have begun so. */
    c = partition_change(m, 2, -1, 1, 2);
    c->partition_change->items[0]->has_leader_recovery = true;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader_recovery, LEADER_RECOVERED);
    assert_int_equal(p->recovering_epoch, p->leader_epoch);
}

/* Retention has emptied two logs; the third still has records. */
static void an_emptied_log_counts_by_its_end(void **state)
{
    static const struct {
        int32_t recovering_epoch;
        int64_t ends[3];
        int32_t leader;
    } cases[] = {
        {0, {779, 1132, 1000}, 2}, {0, {1132, 1132, 1000}, 2}, {0, {1133, 1132, 1000}, 1},
        {3, {779, 1132, 700}, 2},  {2, {779, 1132, 700}, 1},   {2, {779, 1132, 1000}, 3},
    };
    struct meta *m = *state;

    lose_all(m);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct partition_image p;
        struct image *image;
        MetaCommand *c;

        for (int32_t n = 1; n <= 3; n++)
            assert_int_equal(tell_end(m, n, n == 1 ? 2 : -1, cases[i].ends[n - 1]), ERR_NONE);
        p = *partition_of(m, "t", 0);
        p.recovering_epoch = cases[i].recovering_epoch;
        image = image_edit(m->image);
        image_put_partition(image, &image_topic(m->image, STR_LIT("t"))->id, 0, &p);
        c = controller_recover(image, WAITED(false));
        assert_int_equal(c->partition_change->items[0]->leader, cases[i].leader);
        meta_command__free_unpacked(c, NULL);
        image_unref(image);
    }
}

/* An operator who does not wait gets the longest log of those that have told, where all nodes
 * decide so; else the first replica that lives. */
static void an_unclean_election_takes_the_longest_log(void **state)
{
    struct meta *m = *state;
    struct image *lost;

    lose_all(m);
    assert_int_equal(tell_end(m, 2, 7, 500), ERR_NONE);
    assert_int_equal(tell_end(m, 3, 6, 900), ERR_NONE);
    assert_null(
        controller_elect_unclean(m->image, true, WAITED(false))); /* 1 lives, and will tell */
    lost = image_ref(m->image);
    for (int16_t level = 3; level <= 4; level++) {
        MetaCommand *c = command_new(META_COMMAND__BODY_ELECT_LEADERS);

        image_unref(m->image);
        m->image = image_edit(lost);
        image_put_feature(m->image, STR_LIT("fluxmq.version"), level);
        c->elect_leaders = xmalloc(sizeof *c->elect_leaders);
        meta_elect_leaders__init(c->elect_leaders);
        c->elect_leaders->election_type = 1;
        c->elect_leaders->all = true;
        assert_int_equal(meta_do(m, c), ERR_NONE);
        assert_int_equal(partition_of(m, "t", 0)->leader, level == 3 ? 1 : 2);
    }
    image_unref(lost);
}

/* One that had left before the others lost their records may have more than they. */
static void who_left_in_time_may_have_the_longest_log(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    create_on_three(m);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    for (int32_t n = 2; n <= 3; n++) {
        assert_int_equal(meta_do(m, suspect(n, 2)), ERR_NONE);
        assert_int_equal(meta_do(m, unfence(m, n)), ERR_NONE);
    }
    assert_ids(partition_of(m, "t", 0), last_known_elr, 1, 2, 3);
    assert_int_equal(tell_end(m, 2, -1, 0), ERR_NONE);
    /* Who knows of no record may have a new disk. */
    assert_int_equal(tell_end(m, 3, -1, 0), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(true)));
    assert_int_equal(tell_end(m, 2, 5, 10), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(false)));
    assert_int_equal(tell_end(m, 2, -1, 0), ERR_NONE);
    assert_int_equal(tell(m, 3, -1, 0, 200), ERR_NONE);
    /* Otherwise the wait for node 1 is bounded. */
    assert_null(controller_recover(m->image, WAITED(false)));
    c = controller_recover(m->image, WAITED(true));
    assert_non_null(c);
    assert_int_equal(c->partition_change->items[0]->leader, 3);
    meta_command__free_unpacked(c, NULL);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(false)));
    assert_int_equal(tell_end(m, 1, 5, 113), ERR_NONE);
    c = controller_recover(m->image, WAITED(false));
    assert_non_null(c);
    assert_int_equal(c->partition_change->items[0]->leader, 1);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 1);
}

/* Those who do not come back are waited for; the one that was the last to leave must be there. */
static void missing_members_are_waited_for(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    lose_all(m);
    assert_int_equal(tell_end(m, 1, 7, 500), ERR_NONE);
    assert_int_equal(tell_end(m, 2, 7, 400), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(true)));
    assert_int_equal(tell_end(m, 3, 7, 300), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE); /* what it told is no help without it */
    assert_null(controller_recover(m->image, WAITED(false)));
    c = controller_recover(m->image, WAITED(true));
    assert_non_null(c);
    assert_int_equal(c->partition_change->items[0]->leader, 2);
    /* Meanwhile 2 has restarted: the command comes too late. */
    assert_int_equal(meta_do(m, register_broker(2, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, c), ERR_INELIGIBLE_REPLICA);
    assert_int_equal(partition_of(m, "t", 0)->leader, -1);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    c = controller_recover(m->image, WAITED(true)); /* and it tells anew */
    assert_int_equal(c->partition_change->items[0]->leader, 3);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 3);
}

/* 3, the last to leave, is back with a new disk. */
static void lose_all_and_the_disk_of_3(struct meta *m)
{
    MetaCommand *c = register_broker(3, 3);

    lose_all(m);
    c->register_broker->directories[0].data[0]++;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 3)), ERR_NONE);
}

/* The controller proposes nobody whom the state machine refuses: it would do so for ever. */
static void a_replaced_disk_leads_once_it_was_told_of(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    lose_all_and_the_disk_of_3(m);
    assert_int_equal(tell_end(m, 3, 7, 900), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(true)));
    assert_int_equal(meta_do(m, assign_home(m, 3, image_broker(m->image, 3)->directories)),
                     ERR_NONE);
    c = controller_recover(m->image, WAITED(true));
    assert_non_null(c);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 0)->leader, 3);
}

/* The last to leave has a new, empty disk: it would have the others cut what they hold. */
static void an_empty_disk_is_not_the_latest(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    lose_all_and_the_disk_of_3(m);
    assert_int_equal(meta_do(m, assign_home(m, 3, image_broker(m->image, 3)->directories)),
                     ERR_NONE);
    assert_int_equal(tell(m, 3, -1, 0, -1), ERR_NONE);
    assert_null(controller_recover(m->image, WAITED(true))); /* 2 was the last before it */
    assert_int_equal(tell_end(m, 2, 7, 400), ERR_NONE);
    c = controller_recover(m->image, WAITED(true));
    assert_non_null(c);
    assert_int_equal(c->partition_change->items[0]->leader, 2);
    meta_command__free_unpacked(c, NULL);
    /* Where all have lost their disks nothing is left to wait for. */
    assert_int_equal(tell(m, 1, -1, 0, -1), ERR_NONE);
    assert_int_equal(tell(m, 2, -1, 0, -1), ERR_NONE);
    c = controller_recover(m->image, WAITED(false));
    assert_non_null(c);
    assert_int_equal(c->partition_change->items[0]->leader, 3);
    meta_command__free_unpacked(c, NULL);
}

/* ISR proposals are fenced by leader, leader epoch, partition epoch and each member's broker
 * epoch [H5]. */
static void isr_proposals_are_fenced(void **state)
{
    struct meta *m = *state;
    MetaCommand *stale;
    int64_t epoch_2 = image_broker(m->image, 2)->epoch;

    create_on_three(m);
    assert_int_equal(meta_do(m, partition_change(m, 1, -1, 1, 1)), ERR_NONE);
    assert_ids(partition_of(m, "t", 0), isr, 1);
    assert_ids(partition_of(m, "t", 0), elr, 2, 3);
    assert_int_equal(m->outcome->items[0]->partition_epoch, 1);

    stale = partition_change(m, 1, epoch_2, 2, 1, 2);
    stale->partition_change->items[0]->expected_partition_epoch = 0;
    assert_int_equal(meta_do(m, stale), ERR_INVALID_UPDATE_VERSION);
    assert_int_equal(m->outcome->items[0]->partition_epoch, 1); /* told what holds */
    stale = partition_change(m, 1, epoch_2, 2, 1, 2);
    stale->partition_change->items[0]->expected_leader_epoch = -1;
    assert_int_equal(meta_do(m, stale), ERR_FENCED_LEADER_EPOCH);
    stale = partition_change(m, 1, epoch_2, 2, 1, 2);
    stale->partition_change->broker_epoch--;
    assert_int_equal(meta_do(m, stale), ERR_STALE_BROKER_EPOCH);
    assert_int_equal(meta_do(m, partition_change(m, 2, -1, 2, 1, 2)), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, partition_change(m, 1, -1, 1, 3)), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, partition_change(m, 1, -1, 2, 1, 9)), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, partition_change(m, 1, -1, 2, 1, 1)), ERR_INVALID_REQUEST);

    /* KIP-903: node 2 restarts; a proposal that saw its old life is refused, a new one is not. */
    assert_int_equal(meta_do(m, register_broker(2, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, partition_change(m, 1, epoch_2, 2, 1, 2)), ERR_INELIGIBLE_REPLICA);
    assert_int_equal(meta_do(m, partition_change(m, 1, image_broker(m->image, 2)->epoch, 2, 1, 2)),
                     ERR_NONE);
    assert_ids(partition_of(m, "t", 0), isr, 1, 2);
    assert_int_equal(partition_of(m, "t", 0)->elr_count, 0);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, partition_change(m, 1, -1, 3, 1, 2, 3)), ERR_INELIGIBLE_REPLICA);
}

/* A replica that cannot be read leaves ISR and ELR, the leader moves, and it is eligible again
 * only when it says so [H8]. */
static void offline_replica_leaves(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    create_on_three(m);
    assert_int_equal(meta_do(m, replica_offline(m, 1, true)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, 2);
    assert_ids(p, isr, 2, 3);
    assert_ids(p, offline, 1);
    assert_int_equal(meta_do(m, partition_change(m, 2, image_broker(m->image, 2)->epoch, 2, 2, 1)),
                     ERR_INELIGIBLE_REPLICA);
    assert_int_equal(meta_do(m, replica_offline(m, 1, false)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->offline_count, 0);
    assert_ids(p, isr, 2, 3); /* with an empty claim */
}

/* RR5: the leader must not admit a truncated replica for its last Fetch. */
static void a_repaired_replica_returns_in_a_new_leader_epoch(void **state)
{
    struct meta *m = *state;

    create_on_three(m);

    struct image *raised = image_edit(m->image);

    image_unref(m->image);
    m->image = raised;
    image_put_feature(raised, STR_LIT("fluxmq.version"), REPAIR_LEVEL);
    assert_int_equal(meta_do(m, replica_offline(m, 3, true)), ERR_NONE);

    const int32_t epoch = partition_of(m, "t", 0)->leader_epoch;

    for (int k = 0; k < 2; k++) {
        assert_int_equal(meta_do(m, replica_offline(m, 3, false)), ERR_NONE);
        assert_int_equal(partition_of(m, "t", 0)->leader_epoch, epoch + 1);
    }
    assert_ids(partition_of(m, "t", 0), isr, 1, 2);
}

/* ---- registrations ---- */

static void other_directory_needs_the_session_to_be_over(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = register_broker(1, 2);

    free(c->register_broker->metadata_directory.data);
    c->register_broker->metadata_directory = binary_id(77, 77);
    assert_int_equal(meta_do(m, c), ERR_DUPLICATE_BROKER_REGISTRATION);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    c = register_broker(1, 2);
    free(c->register_broker->metadata_directory.data);
    c->register_broker->metadata_directory = binary_id(77, 77);
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

static void registration_is_checked(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = register_broker(2, 1);
    int64_t epoch;

    c->register_broker->cluster_id = xstrdup("another");
    check_refusal(m, c, ERR_INCONSISTENT_CLUSTER_ID,
                  "Expected cluster ID cluster, but got cluster ID another");
    c = register_broker(2, 1);
    free(c->register_broker->directories[0].data);
    c->register_broker->directories[0] = binary_id(1, 1);
    assert_int_equal(meta_do(m, c), ERR_INVALID_REGISTRATION);
    /* The same incarnation again amends its registration and keeps its epoch. */
    epoch = image_broker(m->image, 1)->epoch;
    c = register_broker(1, 1);
    c->register_broker->rack = xstrdup("r1");
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(m->outcome->value, epoch);
    assert_true(str_eq_lit(image_broker(m->image, 1)->rack, "r1"));
    assert_false(image_broker(m->image, 1)->fenced);
}

static MetaCommand *with_second_directory(MetaCommand *c)
{
    MetaRegisterBroker *r = c->register_broker;

    r->directories = xrealloc(r->directories, 2 * sizeof *r->directories);
    r->directories[r->n_directories++] = binary_id((uint8_t)r->node, 2);
    return c;
}

/* A registration that says so. */
static MetaCommand *knowing(MetaCommand *c, const char *feature, int32_t max)
{
    MetaFeatureRange *range = xmalloc(sizeof *range);

    meta_feature_range__init(range);
    range->name = xstrdup(feature);
    range->max = max;
    c->register_broker->features = xcalloc(1, sizeof(void *));
    c->register_broker->features[0] = range;
    c->register_broker->n_features = 1;
    return c;
}

/* In which of its directories the node's replica was, nobody has told; one of them is gone. The
 * other one vouches for itself alone. */
static void a_missing_directory_may_be_the_replicas(void **state)
{
    struct meta *m = *state;
    const struct partition_image *p;

    assert_int_equal(meta_do(m, with_second_directory(register_broker(1, 2))), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    create_on_three(m);
    assert_true(uuid_is_zero(replica_directory(partition_of(m, "t", 0), 1)));
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    image_put_feature(m->image, STR_LIT("fluxmq.version"), 4);
    assert_int_equal(meta_do(m, knowing(register_broker(1, 3), "fluxmq.version", 4)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    p = partition_of(m, "t", 0);
    assert_int_equal(p->leader, -1);
    assert_ids(p, elr, 3);
}

static MetaCommand *unregister(int32_t node)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_UNREGISTER_BROKER);

    c->unregister_broker = xmalloc(sizeof *c->unregister_broker);
    meta_unregister_broker__init(c->unregister_broker);
    c->unregister_broker->node = node;
    return c;
}

/* A voter and a member of an ISR stay; others may go [H42]. */
static void unregistering_is_refused_while_needed(void **state)
{
    struct meta *m = *state;

    create_on_three(m);
    assert_int_equal(meta_do(m, unregister(1)), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, unregister(3)), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, unregister(3)), ERR_NONE);
    assert_null(image_broker(m->image, 3));
    check_refusal(m, unregister(3), ERR_BROKER_ID_NOT_REGISTERED,
                  "Broker ID 3 is not currently registered");
}

/* ---- lanes, time, configs, ids ---- */

static MetaCommand *in_lane(struct meta *m, MetaCommand *c, uint32_t lane, uint64_t seq)
{
    c->node = 1;
    c->broker_epoch = image_broker(m->image, 1)->epoch;
    c->lane = lane;
    c->seq = seq;
    return c;
}

/* A retry gets the first outcome and does nothing; an old duplicate can do nothing either [H13]. */
static void lanes_are_strictly_ordered(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, in_lane(m, create_topic("a", 1, 1), 20, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, in_lane(m, create_topic("a", 1, 1), 20, 1)), ERR_NONE);
    assert_int_equal(m->topics_changed, 0);
    assert_int_equal(m->outcome->items[0]->topic_id.len, 16);
    assert_int_equal(meta_do(m, in_lane(m, create_topic("c", 1, 1), 20, 3)),
                     ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(meta_do(m, in_lane(m, delete_topic("a"), 20, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, in_lane(m, create_topic("a", 1, 1), 20, 1)),
                     ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(image_topic_count(m->image), 0);
    /* Lanes do not know each other, and end with the registration. */
    assert_int_equal(meta_do(m, in_lane(m, create_topic("b", 1, 1), 21, 1)), ERR_NONE);

    MetaCommand *old = in_lane(m, delete_topic("b"), 21, 2);

    assert_int_equal(meta_do(m, register_broker(1, 2)), ERR_NONE);
    assert_null(image_lane(m->image, 1, 21));
    assert_int_equal(meta_do(m, old), ERR_STALE_BROKER_EPOCH);
}

/* Time in the state never goes back, whoever proposes [H40]. */
static void time_never_goes_back(void **state)
{
    struct meta *m = *state;

    m->now_ms = 5000;
    assert_int_equal(meta_do(m, create_topic("a", 1, 1)), ERR_NONE);
    m->now_ms = 10;
    assert_int_equal(meta_do(m, create_topic("b", 1, 1)), ERR_NONE);
    assert_int_equal(image_time_ms(m->image), 5000);
}

static void configs_are_changed(void **state)
{
    struct meta *m = *state;
    uint64_t configs;
    char value[64];

    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "cleanup.policy",
                                           META_SET_CONFIGS__OP__APPEND, "compact")),
                     ERR_NONE);
    assert_string_equal(config_of(m, CONFIG_TOPIC, "t", "cleanup.policy", value, sizeof value),
                        "compact");
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "cleanup.policy",
                                           META_SET_CONFIGS__OP__APPEND, "delete,compact")),
                     ERR_NONE);
    assert_string_equal(config_of(m, CONFIG_TOPIC, "t", "cleanup.policy", value, sizeof value),
                        "compact,delete");
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "cleanup.policy",
                                           META_SET_CONFIGS__OP__SUBTRACT, "compact")),
                     ERR_NONE);
    assert_string_equal(config_of(m, CONFIG_TOPIC, "t", "cleanup.policy", value, sizeof value),
                        "delete");
    assert_int_equal(m->configs_changed, 1);
    configs = image_configs_index(m->image);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "cleanup.policy",
                                           META_SET_CONFIGS__OP__SET, "delete")),
                     ERR_NONE);
    assert_int_equal(m->configs_changed, 0); /* nobody need look at them again */
    assert_int_equal(image_configs_index(m->image), configs);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "cleanup.policy",
                                           META_SET_CONFIGS__OP__DELETE, "")),
                     ERR_NONE);
    assert_null(config_of(m, CONFIG_TOPIC, "t", "cleanup.policy", value, sizeof value));
    check_refusal(
        m, set_config(CONFIG_TOPIC, "none", "cleanup.policy", META_SET_CONFIGS__OP__SET, "delete"),
        ERR_UNKNOWN_TOPIC_OR_PARTITION, "The topic 'none' does not exist.");
    check_refusal(m, set_config(CONFIG_BROKER, "9", "a", META_SET_CONFIGS__OP__SET, "b"),
                  ERR_BROKER_ID_NOT_REGISTERED, "No broker with id 9 found.");
}

/* APPEND to a key without a dynamic value starts from its default. */
static void append_starts_from_the_default(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;
    char value[64];

    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);
    c = set_config(CONFIG_TOPIC, "t", "cleanup.policy", META_SET_CONFIGS__OP__APPEND, "compact");
    c->set_configs->resources[0]->entries[0]->default_value = xstrdup("delete");
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_string_equal(config_of(m, CONFIG_TOPIC, "t", "cleanup.policy", value, sizeof value),
                        "delete,compact");
}

/* Legacy AlterConfigs: what is not named goes back to its default. */
static void replace_all_removes_the_others(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;
    char value[64];

    assert_int_equal(meta_do(m, create_topic("t", 1, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "a", META_SET_CONFIGS__OP__SET, "1")),
                     ERR_NONE);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "b", META_SET_CONFIGS__OP__SET, "2")),
                     ERR_NONE);
    c = set_config(CONFIG_TOPIC, "t", "c", META_SET_CONFIGS__OP__SET, "3");
    c->set_configs->resources[0]->replace_all = true;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_null(config_of(m, CONFIG_TOPIC, "t", "a", value, sizeof value));
    assert_null(config_of(m, CONFIG_TOPIC, "t", "b", value, sizeof value));
    assert_string_equal(config_of(m, CONFIG_TOPIC, "t", "c", value, sizeof value), "3");
}

static void producer_ids_are_never_given_twice(void **state)
{
    struct meta *m = *state;
    int64_t first;

    for (int k = 0; k < 2; k++) {
        MetaCommand *c = command_new(META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS);

        c->allocate_producer_ids = xmalloc(sizeof *c->allocate_producer_ids);
        meta_allocate_producer_ids__init(c->allocate_producer_ids);
        c->allocate_producer_ids->node = 1;
        c->allocate_producer_ids->broker_epoch = image_broker(m->image, 1)->epoch;
        assert_int_equal(meta_do(m, c), ERR_NONE);
        assert_int_equal(m->outcome->count, 1000);
        if (k == 0)
            first = m->outcome->value;
        else
            assert_int_equal(m->outcome->value, first + 1000);
    }
}

static MetaCommand *update_feature(const char *name, int32_t level, int32_t type, int32_t max)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_UPDATE_FEATURES);
    MetaUpdateFeatures *b = xmalloc(sizeof *b);

    meta_update_features__init(b);
    b->updates = xcalloc(1, sizeof *b->updates);
    b->updates[0] = xmalloc(sizeof **b->updates);
    meta_update_features__update__init(b->updates[0]);
    b->updates[0]->name = xstrdup(name);
    b->updates[0]->level = level;
    b->updates[0]->upgrade_type = type;
    b->updates[0]->supported_max = max;
    b->n_updates = 1;
    c->update_features = b;
    return c;
}

static void features_are_updated(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, knowing(register_broker(1, 1), "group.version", 1)), ERR_NONE);
    assert_int_equal(meta_do(m, update_feature("group.version", 1, 1, 1)), ERR_NONE);
    assert_true(m->features_changed);
    assert_int_equal(image_feature(m->image, "group.version"), 1);
    assert_int_equal(image_features_epoch(m->image), (int64_t)m->index);
    check_refusal(m, update_feature("group.version", 0, 1, 1), ERR_INVALID_UPDATE_VERSION,
                  "Invalid update version 0 for feature group.version. Can't downgrade the version "
                  "of this feature without setting the upgrade type to either safe or unsafe "
                  "downgrade.");
    check_refusal(m, update_feature("group.version", 2, 1, 1), ERR_INVALID_UPDATE_VERSION,
                  "Invalid update version 2 for feature group.version. Local controller 0 only "
                  "supports versions 0-1");
    check_refusal(m, update_feature("nonsense", 1, 1, 0), ERR_INVALID_UPDATE_VERSION,
                  "Invalid update version 1 for feature nonsense. Local controller 0 does not "
                  "support this feature.");
    assert_int_equal(meta_do(m, update_feature("group.version", 0, 2, 1)), ERR_NONE);
    assert_int_equal(image_feature(m->image, "group.version"), 0);
}

/* Nothing comes before the cluster is formed; forming again is harmless, or refused. */
static void formation_is_first_and_once(void **state)
{
    struct meta *m = *state;
    struct image *formed = image_ref(m->image);

    check_refusal(m, form_cluster("other"), ERR_INCONSISTENT_CLUSTER_ID,
                  "Expected cluster ID cluster, but got cluster ID other");
    assert_int_equal(meta_do(m, form_cluster("cluster")), ERR_NONE);
    assert_false(m->features_changed);
    image_unref(m->image);
    m->image = image_new();
    m->index = 0;
    assert_int_not_equal(meta_do(m, register_broker(1, 1)), ERR_NONE);
    image_unref(formed);
}

/* ---- voters ---- */

static MetaCommand *add_voter(int32_t node, uint8_t directory, bool replace)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ADD_VOTER);
    MetaAddVoter *a = xmalloc(sizeof *a);

    meta_add_voter__init(a);
    a->node = node;
    a->directory = binary_id((uint8_t)node, directory);
    a->host = xstrdup("new");
    a->port = 9093;
    a->replace = replace;
    c->add_voter = a;
    return c;
}

static MetaCommand *remove_voter(int32_t node, uint8_t directory)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_REMOVE_VOTER);

    c->remove_voter = xmalloc(sizeof *c->remove_voter);
    meta_remove_voter__init(c->remove_voter);
    c->remove_voter->node = node;
    c->remove_voter->directory = binary_id((uint8_t)node, directory);
    return c;
}

static MetaCommand *settle_voter(uint64_t raft_id, bool votes)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_SETTLE_VOTER);

    c->settle_voter = xmalloc(sizeof *c->settle_voter);
    meta_settle_voter__init(c->settle_voter);
    c->settle_voter->raft_id = raft_id;
    c->settle_voter->votes = votes;
    return c;
}

static bool majority = true;

static bool majority_is_left(void *ctx, int32_t without)
{
    (void)ctx;
    (void)without;
    return majority;
}

/* Kafka's answers in Kafka's order (KIP-853); one change at a time; ids are never given again. */
static void voters_change_one_at_a_time(void **state)
{
    struct meta *m = *state;

    m->controller.majority_is_left = majority_is_left;
    check_refusal(m, add_voter(4, 1, false), ERR_REQUEST_TIMED_OUT,
                  "Request timed out waiting for leader to establish HWM and fence previous voter "
                  "changes");
    assert_int_equal(meta_do(m, record_voters(3)), ERR_NONE);
    assert_int_equal(image_voter_count(m->image), 3);
    check_refusal(m, add_voter(4, 0, false), ERR_NONE, "");
    assert_int_equal(m->outcome->value, 4);
    assert_int_equal(image_voter(m->image, 4)->stage, VOTER_JOINING);
    check_refusal(m, remove_voter(1, 1), ERR_REQUEST_TIMED_OUT,
                  "Request timed out waiting for leader to handle previous voter change request");
    assert_int_equal(meta_do(m, settle_voter(4, true)), ERR_NONE);
    assert_int_equal(image_voter(m->image, 4)->stage, VOTER_MEMBER);
    assert_int_equal(meta_do(m, settle_voter(4, false)), ERR_NONE); /* of an earlier leader */
    assert_int_equal(image_voter_count(m->image), 4);
    assert_int_equal(meta_do(m, add_voter(4, 7, false)), ERR_DUPLICATE_VOTER);
    assert_int_equal(meta_do(m, remove_voter(4, 7)), ERR_VOTER_NOT_FOUND);
    assert_int_equal(meta_do(m, remove_voter(9, 1)), ERR_VOTER_NOT_FOUND);
    assert_int_equal(meta_do(m, remove_voter(4, 0)), ERR_NONE);
    assert_int_equal(m->outcome->value, 4);
    assert_int_equal(meta_do(m, settle_voter(4, true)), ERR_NONE); /* it leaves all the same */
    assert_int_equal(image_voter(m->image, 4)->stage, VOTER_LEAVING);
    assert_int_equal(meta_do(m, settle_voter(4, false)), ERR_NONE);
    assert_int_equal(image_voter_count(m->image), 3);
    /* A leader that records what it remembers brings nobody back. */
    assert_int_equal(meta_do(m, record_voters(4)), ERR_NONE);
    assert_int_equal(image_voter_count(m->image), 3);
    assert_int_equal(meta_do(m, add_voter(4, 0, false)), ERR_NONE);
    assert_int_equal(m->outcome->value, 5);
    assert_int_equal(meta_do(m, settle_voter(5, false)), ERR_NONE); /* given up */
    assert_int_equal(image_voter_count(m->image), 3);
}

/* A node that has lost its disk takes its own old place, if the others can do without it. */
static void lost_voter_is_replaced(void **state)
{
    struct meta *m = *state;

    m->controller.majority_is_left = majority_is_left;
    assert_int_equal(meta_do(m, record_voters(3)), ERR_NONE);
    majority = false;
    assert_int_equal(meta_do(m, add_voter(2, 9, true)), ERR_REQUEST_TIMED_OUT);
    assert_int_equal(meta_do(m, remove_voter(2, 1)), ERR_REQUEST_TIMED_OUT);
    majority = true;
    assert_int_equal(meta_do(m, add_voter(2, 1, true)), ERR_DUPLICATE_VOTER); /* it votes */
    assert_int_equal(meta_do(m, add_voter(2, 9, true)), ERR_NONE);
    assert_int_equal(image_voter(m->image, 2)->stage, VOTER_LEAVING);
    assert_int_equal(image_voter(m->image, 4)->stage, VOTER_JOINING);
    assert_int_equal(image_voter(m->image, 4)->node_id, 2);
}

static void bad_voters_are_refused(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    m->controller.majority_is_left = majority_is_left;
    assert_int_equal(meta_do(m, record_voters(1)), ERR_NONE);
    c = add_voter(4, 1, false);
    c->add_voter->port = 0;
    check_refusal(m, c, ERR_INVALID_REQUEST, "Add voter request didn't include a valid voter");
    c = add_voter(-1, 1, false);
    assert_int_equal(meta_do(m, c), ERR_INVALID_REQUEST);
    c = add_voter(4, 1, false);
    c->add_voter->directory.len = 3;
    assert_int_equal(meta_do(m, c), ERR_INVALID_REQUEST);
    c = remove_voter(1, 1);
    memset(c->remove_voter->directory.data, 0, 16);
    assert_int_equal(meta_do(m, c), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, remove_voter(1, 1)), ERR_INVALID_REQUEST); /* the last one */
    c = record_voters(2);
    c->record_voters->voters[1]->port = 70000;
    assert_int_equal(meta_do(m, c), ERR_INVALID_REQUEST);
    for (int32_t node = 2; node <= 15; node++) {
        assert_int_equal(meta_do(m, add_voter(node, 1, false)), ERR_NONE);
        assert_int_equal(meta_do(m, settle_voter((uint64_t)m->outcome->value, true)), ERR_NONE);
    }
    assert_int_equal(meta_do(m, add_voter(16, 1, false)), ERR_INVALID_REQUEST);
}

int main(void)
{
#define ONE(name)   cmocka_unit_test_setup_teardown(name, one_node, teardown)
#define THREE(name) cmocka_unit_test_setup_teardown(name, three_nodes, teardown)
    const struct CMUnitTest tests[] = {
        ONE(topic_is_created),
        THREE(defaults_are_filled_in),
        ONE(bad_names_are_refused),
        ONE(bad_counts_are_refused),
        THREE(bad_assignments_are_refused),
        THREE(manual_order_does_not_matter),
        THREE(partitions_are_added),
        ONE(deletion_leaves_nothing),
        THREE(why_a_node_is_away_is_remembered),
        THREE(leader_moves_when_its_node_is_fenced),
        THREE(elr_keeps_those_who_leave_below_min_isr),
        THREE(min_isr_change_ends_elr),
        THREE(raised_min_isr_leaves_elr),
        ONE(single_replica_leads_after_restart),
        ONE(suspect_single_replica_leads_and_is_counted),
        ONE(synced_topics_lose_nothing_with_the_page_cache),
        ONE(a_new_partition_is_durable_unless_its_leader_opts_out),
        ONE(below_its_level_only_a_topics_own_setting_makes_it_durable),
        THREE(an_earlier_life_does_not_count),
        THREE(suspect_replica_waits_for_others),
        THREE(the_longest_log_leads_when_all_have_lost_something),
        THREE(missing_members_are_waited_for),
        THREE(a_replaced_disk_leads_once_it_was_told_of),
        THREE(an_empty_disk_is_not_the_latest),
        THREE(an_emptied_log_counts_by_its_end),
        THREE(an_unclean_election_takes_the_longest_log),
        THREE(who_left_in_time_may_have_the_longest_log),
        THREE(isr_proposals_are_fenced),
        THREE(offline_replica_leaves),
        THREE(a_repaired_replica_returns_in_a_new_leader_epoch),
        ONE(other_directory_needs_the_session_to_be_over),
        ONE(registration_is_checked),
        THREE(a_missing_directory_may_be_the_replicas),
        THREE(unregistering_is_refused_while_needed),
        ONE(lanes_are_strictly_ordered),
        ONE(time_never_goes_back),
        ONE(configs_are_changed),
        ONE(append_starts_from_the_default),
        ONE(replace_all_removes_the_others),
        ONE(producer_ids_are_never_given_twice),
        ONE(features_are_updated),
        ONE(formation_is_first_and_once),
        ONE(voters_change_one_at_a_time),
        ONE(lost_voter_is_replaced),
        ONE(bad_voters_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
