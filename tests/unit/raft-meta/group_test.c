/* A group of classic consumers, when one of the consumer protocol comes: what they read stays
 * theirs, and what cannot be carried over stays as it is. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/groups/consumer_protocol.h"
#include "raft-meta/groups/group.h"

#define MS ((uint64_t)1000000)

/* Topic "a" has 7 partitions. */
struct fixture {
    struct meta *m;
    struct group g;
    struct classic_output out;
    struct consumer_answer answer;
};

static int setup(void **state)
{
    static const struct group_options o = {
        .may_upgrade = true,
        .may_downgrade = true,
        .classic = {.size_max = 10, .seed = 7},
        .consumer = {.size_max = 10, .session_timeout_ms = 45000, .seed = 7},
    };
    struct fixture *f = xcalloc(1, sizeof *f);

    f->m = meta_new(3);
    assert_int_equal(meta_do(f->m, create_topic("a", 7, 1)), ERR_NONE);
    assert_int_equal(group_init(&f->g, &o, NULL, MS), ERR_NONE);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    group_deinit(&f->g);
    classic_output_deinit(&f->out);
    meta_free(f->m);
    free(f);
    return 0;
}

/* Reads "a"; without an id it is only promised one. */
static void join(struct fixture *f, const char *id)
{
    static const uint8_t subscription[] = {0, 0, 0, 0, 0, 1, 0, 1, 'a', 0xff, 0xff, 0xff, 0xff};
    struct classic_protocol range = {STR_LIT("range"), {subscription, sizeof subscription}, NULL};
    struct classic_join j = {.member_id = str_from(id),
                             .instance_id = STR_NULL,
                             .client_id = STR_LIT("c"),
                             .client_host = STR_LIT("/h"),
                             .protocol_type = STR_LIT(CONSUMER_PROTOCOL),
                             .session_timeout_ms = 45000,
                             .rebalance_timeout_ms = 60000,
                             .protocols = &range,
                             .protocol_count = 1,
                             .new_id = STR_LIT("x"),
                             .asks_for_id = true,
                             .token = f};

    classic_on_join(f->g.classic, &j, MS, &f->out);
    while (classic_next_ns(f->g.classic) <= MS)
        classic_on_time(f->g.classic, MS, &f->out);
}

/* A stable group of "x", who has all partitions; its assignor adds `user_data`. */
static void one_member(struct fixture *f, const char *user_data)
{
    const struct topic_image *t = image_topic(f->m->image, STR_LIT("a"));
    struct partition_set all = {0};
    size_t size, more = strlen(user_data);
    uint8_t *bytes;

    for (int32_t p = 0; p < t->partition_count; p++)
        partition_set_add(&all, &(struct topic_partition){t->id, p});
    bytes = consumer_assignment_write(&all, f->m->image, 0, &size);
    if (more > 0) {
        bytes = xrealloc(bytes, size + more);
        store_be32(bytes + size - 4, (uint32_t)more);
        memcpy(bytes + size, user_data, more);
    }
    join(f, "");
    join(f, "x");
    classic_on_sync(
        f->g.classic,
        &(struct classic_sync){
            .member_id = STR_LIT("x"),
            .instance_id = STR_NULL,
            .generation = 1,
            .protocol_type = STR_NULL,
            .protocol = STR_NULL,
            .assignments =
                &(struct classic_assignment){STR_LIT("x"), {bytes, (int32_t)(size + more)}},
            .assignment_count = 1,
            .token = f,
        },
        MS, &f->out);
    assert_int_equal(classic_group_state(f->g.classic), CLASSIC_STABLE);
    partition_set_clear(&all);
    free(bytes);
}

/* One of the consumer protocol joins, or leaves. */
static enum err beat_consumer(struct fixture *f, int32_t epoch)
{
    struct str topic = STR_LIT("a");
    struct consumer_heartbeat h = {.member_id = STR_LIT("new"),
                                   .instance_id = STR_NULL,
                                   .epoch = epoch,
                                   .client_id = STR_LIT("c"),
                                   .client_host = STR_LIT("/h"),
                                   .rack = STR_NULL,
                                   .assignor = STR_NULL,
                                   .rebalance_timeout_ms = 60000,
                                   .topics = &topic,
                                   .topic_count = 1};

    return group_on_consumer_heartbeat(&f->g, &h, f->m->image, MS, &f->out, &f->answer);
}

static enum err join_consumer(struct fixture *f)
{
    return beat_consumer(f, CONSUMER_EPOCH_JOIN);
}

/* Also while their leader assigns anew. */
static void members_keep_what_they_read(void **state)
{
    struct fixture *f = *state;

    one_member(f, "");
    join(f, "x"); /* it leads: a new generation */
    assert_int_equal(classic_group_state(f->g.classic), CLASSIC_COMPLETING);
    assert_int_equal(join_consumer(f), ERR_NONE);
    assert_int_equal(f->answer.member->assigned.n, 0);
    assert_int_equal(consumer_member_count(f->g.consumer), 2);
}

/* Kafka Streams tells its members more than partitions: without that it would break. */
static void custom_assignors_stay(void **state)
{
    struct fixture *f = *state;

    one_member(f, "tasks");
    assert_int_equal(join_consumer(f), ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(classic_group_state(f->g.classic), CLASSIC_STABLE);
}

/* Else its members would rebalance each time that it tries. */
static void who_is_refused_changes_nothing(void **state)
{
    struct fixture *f = *state;

    f->g.o.consumer.size_max = 1;
    one_member(f, "");
    assert_int_equal(join_consumer(f), ERR_GROUP_MAX_SIZE_REACHED);
    assert_non_null(f->g.classic);
    assert_int_equal(classic_group_state(f->g.classic), CLASSIC_STABLE);
}

/* Who has only been given an id reads nothing, and may join what the group is then. */
static void promised_ids_hold_nobody_up(void **state)
{
    struct fixture *f = *state;

    join(f, "");
    assert_false(group_is_idle(&f->g));
    assert_int_equal(join_consumer(f), ERR_NONE);
    assert_int_equal(f->answer.member->assigned.n, 7);
}

/* To the classic protocol and back, before its only classic member has heard of any of it. */
static void quick_returns_harm_nobody(void **state)
{
    struct fixture *f = *state;

    one_member(f, "");
    assert_int_equal(join_consumer(f), ERR_NONE);
    assert_int_equal(beat_consumer(f, CONSUMER_EPOCH_LEAVE), ERR_NONE);
    assert_true(group_settle(&f->g, f->m->image, MS, &f->out));
    assert_int_equal(join_consumer(f), ERR_NONE);
    assert_int_equal(consumer_on_classic_heartbeat(f->g.consumer, STR_LIT("x"), STR_NULL, 1, MS),
                     ERR_REBALANCE_IN_PROGRESS);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(members_keep_what_they_read),    T(custom_assignors_stay),
        T(who_is_refused_changes_nothing), T(promised_ids_hold_nobody_up),
        T(quick_returns_harm_nobody),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
