/* Replicas on the move, and leaders that are asked for: what the state machine makes of
 * AlterPartitionReassignments and ElectLeaders. */
#include "tests/support/c/meta_fixture.h"

static int nodes(void **state, int count)
{
    struct meta *m = *state = meta_new(count);

    image_put_feature(m->image, STR_LIT("fluxmq.version"), 6);
    return 0;
}

static int four_nodes(void **state)
{
    return nodes(state, 4);
}

static int seven_nodes(void **state)
{
    return nodes(state, 7);
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

/* Topic "t" with one partition on `count` nodes; the cluster's min.insync.replicas is 2. */
static void create_on(struct meta *m, int count, int a, int b, int c)
{
    MetaCommand *create = create_topic("t", -1, -1);

    add_manual(create, 0, count, a, b, c);
    assert_int_equal(meta_do(m, create), ERR_NONE);
}

static MetaCommand *reassign_command(const struct meta *m, int32_t partition)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ALTER_REASSIGNMENTS);
    MetaAlterReassignments *b = xmalloc(sizeof *b);
    const struct topic_image *t = image_topic(m->image, STR_LIT("t"));

    meta_alter_reassignments__init(b);
    b->items = xcalloc(1, sizeof *b->items);
    b->items[0] = xmalloc(sizeof **b->items);
    meta_alter_reassignments__item__init(b->items[0]);
    b->items[0]->topic_id = binary(t->id.b, sizeof t->id.b);
    b->items[0]->partition = partition;
    b->n_items = 1;
    c->alter_reassignments = b;
    return c;
}

static MetaCommand *to(const struct meta *m, int count, ...)
{
    MetaCommand *c = reassign_command(m, 0);
    MetaAlterReassignments__Item *i = c->alter_reassignments->items[0];
    va_list ap;

    i->replicas = xcalloc((size_t)count + 1, sizeof *i->replicas);
    i->n_replicas = (size_t)count;
    va_start(ap, count);
    for (int k = 0; k < count; k++)
        i->replicas[k] = va_arg(ap, int);
    va_end(ap);
    return c;
}

static MetaCommand *cancel(const struct meta *m)
{
    MetaCommand *c = reassign_command(m, 0);

    c->alter_reassignments->items[0]->cancel = true;
    return c;
}

static const struct partition_image *now(const struct meta *m)
{
    return partition_of(m, "t", 0);
}

#define assert_replicas(m, ...)                                                                    \
    do {                                                                                           \
        const int32_t expected_[] = {__VA_ARGS__};                                                 \
        assert_int_equal(now(m)->replica_count, ARRAY_COUNT(expected_));                           \
        assert_memory_equal(now(m)->replicas, expected_, sizeof expected_);                        \
    } while (0)

static int64_t epoch_of(const struct meta *m, int32_t node)
{
    return image_broker(m->image, node)->epoch;
}

/* The present leader proposes it. */
#define in_sync(m, count, ...)                                                                     \
    assert_int_equal(meta_do((m), partition_change((m), now(m)->leader, epoch_of((m), 2), (count), \
                                                   __VA_ARGS__)),                                  \
                     ERR_NONE)

static void assert_settled(const struct meta *m)
{
    assert_int_equal(now(m)->adding_count, 0);
    assert_int_equal(now(m)->removing_count, 0);
}

/* The new replica is there at once, the old one goes in the apply that brings the new one in. */
static void replica_moves(void **state)
{
    struct meta *m = *state;
    int32_t epoch;

    create_on(m, 3, 1, 2, 3);
    epoch = now(m)->leader_epoch;
    assert_int_equal(meta_do(m, to(m, 3, 4, 1, 2)), ERR_NONE);
    assert_replicas(m, 4, 1, 2, 3);
    assert_ids(now(m), adding, 4);
    assert_ids(now(m), removing, 3);
    assert_ids(now(m), isr, 1, 2, 3);
    assert_int_equal(now(m)->leader_epoch, epoch); /* nobody is disturbed */
    assert_true(uuid_eq(&now(m)->directories[0], &image_broker(m->image, 4)->directories[0]));
    assert_true(uuid_eq(&now(m)->directories[3], &image_broker(m->image, 3)->directories[0]));

    /* All that there is to it is in the image: whoever is the controller goes on with it. */
    meta_reload(m);
    in_sync(m, 4, 4, 1, 2, 3);
    assert_replicas(m, 4, 1, 2);
    assert_ids(now(m), isr, 1, 2, 4);
    assert_settled(m);
    assert_int_equal(now(m)->leader, 1);
    /* What 3 had fetched must not count if it comes back empty. */
    assert_int_equal(now(m)->leader_epoch, epoch + 1);
    assert_true(uuid_eq(&now(m)->directories[0], &image_broker(m->image, 4)->directories[0]));
}

/* A leader that goes hands over in the same apply, to the first of the new order that is in sync.
 */
static void leader_moves_with_its_replica(void **state)
{
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    assert_int_equal(meta_do(m, to(m, 2, 3, 4)), ERR_NONE);
    assert_replicas(m, 3, 4, 1, 2);
    in_sync(m, 3, 4, 1, 2);
    assert_ids(now(m), removing, 1, 2); /* 3 is not there yet */
    in_sync(m, 4, 3, 4, 1, 2);
    assert_replicas(m, 3, 4);
    assert_int_equal(now(m)->leader, 3);
    assert_int_equal(now(m)->leader_epoch, 1);
    assert_int_equal(image_unclean_elections(m->image), 0);
}

/* No acks=all write is refused because replicas move: neither who comes nor who goes raises the
 * effective min ISR. */
static void moving_raises_no_min_isr(void **state)
{
    struct meta *m = *state;

    create_on(m, 1, 1, 0, 0);
    assert_int_equal(now(m)->effective_min_isr, 1);
    assert_int_equal(meta_do(m, to(m, 1, 2)), ERR_NONE);
    assert_int_equal(now(m)->effective_min_isr, 1);
    in_sync(m, 2, 1, 2);
    assert_replicas(m, 2);
    assert_int_equal(now(m)->leader, 2);
    assert_int_equal(now(m)->effective_min_isr, 1);
    /* More replicas: the new value holds when they are in sync. */
    assert_int_equal(meta_do(m, to(m, 3, 2, 3, 4)), ERR_NONE);
    assert_int_equal(now(m)->effective_min_isr, 1);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "3")),
                     ERR_NONE);
    assert_int_equal(now(m)->effective_min_isr, 1);
    in_sync(m, 3, 2, 3, 4);
    assert_int_equal(now(m)->effective_min_isr, 3);
    /* Fewer: from the beginning, for some of them are on their way out. */
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_ids(now(m), elr, 2);
    assert_int_equal(meta_do(m, to(m, 1, 2)), ERR_NONE);
    assert_int_equal(now(m)->effective_min_isr, 1);
    assert_int_equal(now(m)->elr_count, 0); /* H6 */
    assert_ids(now(m), isr, 3, 4);
    assert_ids(now(m), removing, 3, 4);
}

/* Where replicas become fewer, all that stay must be in sync. */
static void removal_waits_for_those_who_stay(void **state)
{
    struct meta *m = *state;

    create_on(m, 3, 1, 2, 3);
    in_sync(m, 2, 1, 3);
    assert_int_equal(meta_do(m, to(m, 2, 1, 2)), ERR_NONE);
    assert_replicas(m, 1, 2, 3);
    assert_ids(now(m), removing, 3);
    in_sync(m, 3, 1, 2, 3);
    assert_replicas(m, 1, 2);
    assert_ids(now(m), isr, 1, 2);
    /* In sync already: at once. */
    assert_int_equal(meta_do(m, to(m, 1, 2)), ERR_NONE);
    assert_replicas(m, 2);
    assert_int_equal(now(m)->leader, 2);
    assert_settled(m);
}

/* What goes is kept until all that stay are in sync, as in Kafka (KAFKA-15665): the partition would
 * have fewer copies than it was asked to. */
static void members_go_when_all_stay_in_sync(void **state)
{
    struct meta *m = *state;

    create_on(m, 3, 1, 2, 3);
    in_sync(m, 2, 1, 3);
    assert_int_equal(meta_do(m, to(m, 3, 4, 2, 3)), ERR_NONE);
    in_sync(m, 3, 4, 1, 3);
    assert_ids(now(m), removing, 1);
    in_sync(m, 4, 4, 1, 2, 3);
    assert_replicas(m, 4, 2, 3);
    assert_settled(m);
}

/* Before level 5 of fluxmq.version: until what stays can acknowledge alone; lowering the min ISR
 * ends the wait. */
static void members_went_when_enough_stayed(void **state)
{
    struct meta *m = *state;

    image_put_feature(m->image, STR_LIT("fluxmq.version"), 4);
    create_on(m, 3, 1, 2, 3);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    in_sync(m, 2, 1, 3);
    assert_int_equal(meta_do(m, to(m, 3, 4, 2, 3)), ERR_NONE);
    in_sync(m, 3, 4, 1, 3);
    assert_replicas(m, 4, 2, 3);
    assert_ids(now(m), isr, 3, 4);

    assert_int_equal(meta_do(m, to(m, 3, 1, 2, 3)), ERR_NONE);
    in_sync(m, 1, 4);
    in_sync(m, 2, 1, 4);
    assert_ids(now(m), removing, 4);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "1")),
                     ERR_NONE);
    assert_settled(m);
    assert_ids(now(m), isr, 1);
    assert_int_equal(now(m)->leader, 1);
}

/* A new order alone changes no leader; preferred election then follows it. */
static void order_changes_at_once(void **state)
{
    struct meta *m = *state;
    int32_t epoch;

    create_on(m, 3, 1, 2, 3);
    epoch = now(m)->partition_epoch;
    assert_int_equal(meta_do(m, to(m, 3, 3, 1, 2)), ERR_NONE);
    assert_replicas(m, 3, 1, 2);
    assert_settled(m);
    assert_int_equal(now(m)->leader, 1);
    assert_int_equal(now(m)->leader_epoch, 0);
    assert_int_equal(now(m)->partition_epoch, epoch + 1);
    assert_true(uuid_eq(&now(m)->directories[0], &image_broker(m->image, 3)->directories[0]));
    assert_int_equal(meta_do(m, controller_balance(m->image)), ERR_NONE);
    assert_int_equal(now(m)->leader, 3);
    /* The same again changes nothing. */
    assert_int_equal(meta_do(m, to(m, 3, 3, 1, 2)), ERR_NONE);
    assert_int_equal(m->topics_changed, 0);
}

static void cancelling_goes_back(void **state)
{
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    assert_int_equal(meta_do(m, cancel(m)), ERR_NO_REASSIGNMENT_IN_PROGRESS);
    assert_int_equal(meta_do(m, to(m, 2, 3, 4)), ERR_NONE);
    in_sync(m, 3, 3, 1, 2);
    assert_int_equal(meta_do(m, cancel(m)), ERR_NONE);
    assert_replicas(m, 1, 2);
    assert_ids(now(m), isr, 1, 2);
    assert_settled(m);
    assert_int_equal(now(m)->leader, 1);
    assert_int_equal(now(m)->leader_epoch, 1);
}

/* What 1 and 3 have acknowledged would be on 1 alone, and its power failure the end of it. */
static void cancelling_leaves_the_min_isr(void **state)
{
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, to(m, 2, 3, 4)), ERR_NONE);
    in_sync(m, 2, 1, 3);
    assert_int_equal(meta_do(m, cancel(m)), ERR_NONE);
    assert_replicas(m, 1, 2, 3);
    assert_ids(now(m), isr, 1, 3);
    assert_ids(now(m), removing, 3);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    in_sync(m, 3, 1, 2, 3);
    assert_replicas(m, 1, 2);
    assert_settled(m);
}

/* A new target takes the place of the old one: what that was adding leaves again. */
static void new_target_replaces_the_old(void **state)
{
    static const struct uuid elsewhere = {{9}};
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    assert_int_equal(meta_do(m, to(m, 2, 1, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, to(m, 2, 1, 4)), ERR_NONE);
    assert_replicas(m, 1, 4, 2);
    assert_ids(now(m), adding, 4);
    assert_ids(now(m), removing, 2);
    /* Where it is now, it is still on the way, and on the disk that it had come to. */
    assert_int_equal(meta_do(m, assign_home(m, 4, &elsewhere)), ERR_NONE);
    assert_int_equal(meta_do(m, to(m, 3, 1, 4, 2)), ERR_NONE);
    assert_ids(now(m), adding, 4);
    assert_true(uuid_eq(replica_directory(now(m), 4), &elsewhere));
    assert_int_equal(now(m)->removing_count, 0);
    assert_int_equal(meta_do(m, cancel(m)), ERR_NONE);
    assert_replicas(m, 1, 2);
}

/* What came for the old target and is in sync may hold what others lack: it goes only when the new
 * ones are there. Meanwhile it raises no min ISR. */
static void new_target_keeps_who_is_in_sync(void **state)
{
    struct meta *m = *state;

    create_on(m, 3, 1, 2, 3);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, to(m, 3, 1, 4, 5)), ERR_NONE);
    in_sync(m, 2, 1, 4);
    assert_int_equal(meta_do(m, to(m, 3, 1, 6, 7)), ERR_NONE);
    assert_replicas(m, 1, 6, 7, 2, 3, 4);
    assert_ids(now(m), isr, 1, 4);
    assert_ids(now(m), adding, 4, 6, 7);
    assert_ids(now(m), removing, 2, 3, 4);
    assert_int_equal(now(m)->effective_min_isr, 2);
    /* It may even lead. */
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(now(m)->leader, 4);
    assert_int_equal(meta_do(m, to(m, 2, 6, 7)), ERR_NONE);
    assert_int_equal(now(m)->leader, 4);
    in_sync(m, 3, 4, 6, 7);
    assert_replicas(m, 6, 7);
    assert_settled(m);
    assert_int_equal(image_unclean_elections(m->image), 0);
}

/* Nobody leads, and what the newcomer had acknowledged alone is nowhere else: it is not dropped for
 * an old replica that is back. */
static void lost_partition_keeps_its_last_members(void **state)
{
    struct meta *m = *state;

    create_on(m, 1, 1, 0, 0);
    assert_int_equal(meta_do(m, to(m, 3, 2, 3, 4)), ERR_NONE);
    in_sync(m, 2, 1, 2);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, replica_offline(m, 2, true)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_true(partition_is_lost(now(m)));
    assert_int_equal(meta_do(m, cancel(m)), ERR_INVALID_REPLICA_ASSIGNMENT);
    assert_int_equal(meta_do(m, to(m, 1, 1)), ERR_NONE);
    assert_non_null(replica_directory(now(m), 2));
    assert_int_equal(now(m)->leader, -1);
}

/* Giving up must not drop the only ones that hold what was acknowledged, unless unclean elections
 * are allowed. */
static void cancelling_drops_no_last_holder(void **state)
{
    struct meta *m = *state;

    create_on(m, 1, 1, 0, 0);
    assert_int_equal(meta_do(m, to(m, 3, 2, 3, 4)), ERR_NONE);
    in_sync(m, 2, 1, 2);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_ids(now(m), isr, 2);
    assert_int_equal(meta_do(m, cancel(m)), ERR_INVALID_REPLICA_ASSIGNMENT);
    assert_string_equal(meta_message(m),
                        "Unable to revert partition assignment for t:0 because it would require an "
                        "unclean leader election.");
    /* Neither when the holder is away too. */
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(now(m)->leader, -1);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(now(m)->leader, -1);
    assert_int_equal(meta_do(m, cancel(m)), ERR_INVALID_REPLICA_ASSIGNMENT);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "unclean.leader.election.enable",
                                           META_SET_CONFIGS__OP__SET, "true")),
                     ERR_NONE);
    assert_int_equal(meta_do(m, cancel(m)), ERR_NONE);
    assert_replicas(m, 1);
    assert_int_equal(now(m)->leader, 1);
    assert_int_equal(image_unclean_elections(m->image), 1);
}

static void refused(struct meta *m, MetaCommand *c, enum err e, const char *message)
{
    assert_int_equal(meta_do(m, c), e);
    assert_string_equal(meta_message(m), message);
    assert_int_equal(m->topics_changed, 0);
}

static void bad_targets_are_refused(void **state)
{
    struct meta *m = *state;
    MetaCommand *c;

    create_on(m, 2, 1, 2, 0);
    refused(m, to(m, 2, 9, 7), ERR_INVALID_REPLICA_ASSIGNMENT,
            "The manual partition assignment includes broker 7, but no such broker is registered.");
    refused(m, to(m, 2, 1, 1), ERR_INVALID_REPLICA_ASSIGNMENT,
            "The manual partition assignment includes the broker 1 more than once.");
    refused(m, to(m, 0), ERR_INVALID_REPLICA_ASSIGNMENT,
            "The manual partition assignment includes an empty replica list.");
    refused(m, reassign_command(m, 5), ERR_UNKNOWN_TOPIC_OR_PARTITION,
            "Unable to find partition t:5.");
    c = reassign_command(m, 0);
    c->alter_reassignments->items[0]->topic_id.data[0] ^= 1;
    assert_int_equal(meta_do(m, c), ERR_UNKNOWN_TOPIC_OR_PARTITION);
    c = reassign_command(m, 0);
    c->alter_reassignments->items[0]->topic_id.len = 3;
    assert_int_equal(meta_do(m, c), ERR_UNKNOWN_TOPIC_OR_PARTITION);

    /* KIP-860: what counts is where the partition is heading. */
    c = to(m, 3, 1, 2, 3);
    c->alter_reassignments->keep_replication_factor = true;
    refused(m, c, ERR_INVALID_REPLICATION_FACTOR, "The replication factor is changed from 2 to 3");
    assert_int_equal(meta_do(m, to(m, 3, 2, 3, 4)), ERR_NONE);
    c = to(m, 2, 1, 2);
    c->alter_reassignments->keep_replication_factor = true;
    refused(m, c, ERR_INVALID_REPLICATION_FACTOR, "The replication factor is changed from 3 to 2");
    c = to(m, 3, 1, 2, 3);
    c->alter_reassignments->keep_replication_factor = true;
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

/* A partition that is added while others move has as many replicas as they will have. */
static void new_partitions_take_the_target_factor(void **state)
{
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    assert_int_equal(meta_do(m, to(m, 2, 3, 4)), ERR_NONE);
    assert_int_equal(now(m)->replica_count, 4);
    assert_int_equal(meta_do(m, create_partitions("t", 2)), ERR_NONE);
    assert_int_equal(partition_of(m, "t", 1)->replica_count, 2);
}

/* A replica that goes takes its verdict with it; one that is lost does not hold the others up. */
static void dead_node_is_replaced(void **state)
{
    struct meta *m = *state;

    create_on(m, 3, 1, 2, 3);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, to(m, 3, 1, 2, 4)), ERR_NONE);
    in_sync(m, 3, 1, 2, 4);
    assert_replicas(m, 1, 2, 4);
    assert_settled(m);
}

/* ---- ElectLeaders ---- */

enum { PREFERRED, UNCLEAN };

/* Of partition `partition` of "t"; -1: of all. */
static MetaCommand *elect(const struct meta *m, int type, int32_t partition)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ELECT_LEADERS);
    const struct topic_image *t = image_topic(m->image, STR_LIT("t"));
    MetaElectLeaders *e = xmalloc(sizeof *e);

    meta_elect_leaders__init(e);
    e->election_type = type;
    e->all = partition < 0;
    e->items = xcalloc(1, sizeof *e->items);
    e->items[0] = xmalloc(sizeof **e->items);
    meta_elect_leaders__item__init(e->items[0]);
    e->items[0]->topic_id = binary(t->id.b, sizeof t->id.b);
    e->items[0]->partition = partition;
    e->n_items = 1;
    c->elect_leaders = e;
    return c;
}

static void leaders_are_elected_on_request(void **state)
{
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, 0)), ERR_ELECTION_NOT_NEEDED);
    assert_int_equal(meta_do(m, elect(m, UNCLEAN, 0)), ERR_ELECTION_NOT_NEEDED);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, 1)), ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(meta_do(m, elect(m, 2, 0)), ERR_INVALID_REQUEST);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, 0)), ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    in_sync(m, 2, 2, 1);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, 0)), ERR_NONE);
    assert_int_equal(now(m)->leader, 1);
}

/* Whoever lives, when it is asked for by hand; a newcomer only when nobody else does. */
static void unclean_election_takes_newcomers_last(void **state)
{
    struct meta *m = *state;

    create_on(m, 2, 1, 2, 0);
    in_sync(m, 1, 1);
    assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, "t", "min.insync.replicas",
                                           META_SET_CONFIGS__OP__SET, "1")),
                     ERR_NONE);
    assert_int_equal(meta_do(m, to(m, 2, 3, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(now(m)->leader, -1);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, 0)), ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    assert_int_equal(meta_do(m, elect(m, UNCLEAN, 0)), ERR_NONE);
    assert_int_equal(now(m)->leader, 2);
    assert_int_equal(image_unclean_elections(m->image), 1);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    assert_int_equal(meta_do(m, elect(m, UNCLEAN, 0)), ERR_NONE);
    assert_int_equal(now(m)->leader, 3);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 4)), ERR_NONE);
    assert_int_equal(meta_do(m, elect(m, UNCLEAN, 0)), ERR_ELIGIBLE_LEADERS_NOT_AVAILABLE);
}

/* A single replica whose disk was replaced leads by an operator's word alone: its log is empty. */
static void replaced_disk_leads_on_request(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = register_broker(2, 2);

    image_put_feature(m->image, STR_LIT("fluxmq.version"), 0); /* the node need not know it */
    create_on(m, 1, 2, 0, 0);
    c->register_broker->directories[0].data[0] ^= 0x80;
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    image_put_feature(m->image, STR_LIT("fluxmq.version"), 5);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, 0)), ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    assert_int_equal(now(m)->leader, -1);
    assert_int_equal(meta_do(m, elect(m, UNCLEAN, 0)), ERR_NONE);
    assert_int_equal(now(m)->leader, 2);
    assert_false(uuid_is_zero(&now(m)->directories[0])); /* else any later disk would do */
    assert_int_equal(image_unclean_elections(m->image), 1);
}

/* All at once tells only of those that needed it. */
static void all_leaders_are_elected(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("u", -1, -1);

    create_on(m, 2, 1, 2, 0);
    add_manual(c, 0, 2, 2, 3);
    add_manual(c, 1, 2, 1, 3);
    add_manual(c, 2, 2, 3, 1);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, -1)), ERR_NONE);
    assert_int_equal(m->outcome->n_items, 0);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    in_sync(m, 2, 2, 1);
    assert_int_equal(meta_do(m, elect(m, PREFERRED, -1)), ERR_NONE);
    assert_int_equal(m->outcome->n_items, 2);
    assert_string_equal(m->outcome->items[0]->name, "t");
    assert_string_equal(m->outcome->items[1]->name, "u");
    assert_int_equal(m->outcome->items[1]->partition, 1);
    assert_int_equal(m->outcome->items[1]->error, ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    assert_int_equal(now(m)->leader, 1);
}

int main(void)
{
#define FOUR(name)  cmocka_unit_test_setup_teardown(name, four_nodes, teardown)
#define SEVEN(name) cmocka_unit_test_setup_teardown(name, seven_nodes, teardown)
    const struct CMUnitTest tests[] = {
        FOUR(replica_moves),
        FOUR(leader_moves_with_its_replica),
        FOUR(moving_raises_no_min_isr),
        FOUR(removal_waits_for_those_who_stay),
        FOUR(members_go_when_all_stay_in_sync),
        FOUR(members_went_when_enough_stayed),
        FOUR(order_changes_at_once),
        FOUR(cancelling_goes_back),
        FOUR(cancelling_leaves_the_min_isr),
        FOUR(new_target_replaces_the_old),
        SEVEN(new_target_keeps_who_is_in_sync),
        FOUR(lost_partition_keeps_its_last_members),
        FOUR(cancelling_drops_no_last_holder),
        FOUR(bad_targets_are_refused),
        FOUR(new_partitions_take_the_target_factor),
        FOUR(dead_node_is_replaced),
        FOUR(leaders_are_elected_on_request),
        FOUR(unclean_election_takes_newcomers_last),
        FOUR(replaced_disk_leads_on_request),
        FOUR(all_leaders_are_elected),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
