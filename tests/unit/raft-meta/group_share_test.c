/* The members of a share group, their assignments, and the group as it is stored. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/groups/group_reset.h"
#include "raft-meta/groups/offset_expiry.h"
#include "raft-meta/groups/group_share_survey.h"
#include "raft-meta/groups/share_assignor.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/share_table.h"
#include "tests/support/c/stored_group.h"

#define MS ((uint64_t)1000000)
#define ID STR_LIT("g")

/* ---- the assignor ---- */

enum { MEMBERS_MAX = 14, PARTITIONS_MAX = 12 };

struct team {
    struct assignor_topic topics[2];
    struct assignor_member members[MEMBERS_MAX];
    struct partition_set assigned[MEMBERS_MAX];
};

static const int32_t both[] = {0, 1};

static void team_init(struct team *t, int32_t first_partitions, int32_t second_partitions)
{
    *t = (struct team){.topics = {{{{1}}, first_partitions}, {{{2}}, second_partitions}}};
    for (int m = 0; m < MEMBERS_MAX; m++)
        t->members[m] =
            (struct assignor_member){.topics = both, .topic_count = 2, .before = &t->assigned[m]};
}

static void team_deinit(struct team *t)
{
    for (int m = 0; m < MEMBERS_MAX; m++)
        partition_set_clear(&t->assigned[m]);
}

/* Assigns to the members from `first` to below `end`. Returns how many partitions they have lost.
 */
static int reassign(struct team *t, int first, int end)
{
    int lost = 0;

    share_assignor_assign(t->topics, 2, t->members + first, end - first);
    for (int m = 0; m < MEMBERS_MAX; m++) {
        for (int32_t k = 0; m >= first && k < t->assigned[m].n; k++)
            lost += !partition_set_has(&t->members[m].target, &t->assigned[m].v[k]);
        partition_set_move(&t->assigned[m], &t->members[m].target);
    }
    return lost;
}

static void assert_sharing(const struct team *t, int topic, int expected)
{
    for (int32_t p = 0; p < t->topics[topic].partition_count; p++) {
        int holders = 0;

        for (int m = 0; m < MEMBERS_MAX; m++)
            holders += partition_set_has(&t->assigned[m],
                                         &(struct topic_partition){t->topics[topic].id, p});
        assert_int_equal(holders, expected);
    }
}

static void assert_balanced_and_stable(struct team *t, int first, int end)
{
    int partitions = t->topics[0].partition_count + t->topics[1].partition_count;
    int sharing = (end - first + partitions - 1) / partitions;
    int quota = sharing * partitions / (end - first);

    assert_sharing(t, 0, sharing);
    assert_sharing(t, 1, sharing);
    for (int m = first; m < end; m++)
        assert_in_range(t->assigned[m].n, MAX(quota, 1), quota + 1);
    assert_int_equal(reassign(t, first, end), 0);
}

/* A member that joins takes only its share from the others. */
static void shares_stay_even_while_members_come_and_go(void **state)
{
    (void)state;
    for (int partitions = 2; partitions <= PARTITIONS_MAX; partitions++) {
        struct team t;

        team_init(&t, partitions / 2, partitions - partitions / 2);
        for (int end = 1; end <= MEMBERS_MAX; end++) {
            int lost = reassign(&t, 0, end);

            assert_true(lost <= t.assigned[end - 1].n);
            assert_balanced_and_stable(&t, 0, end);
        }
        for (int first = 1; first < MEMBERS_MAX; first++) {
            int lost = reassign(&t, first, MEMBERS_MAX);

            assert_true(lost == 0 || (MEMBERS_MAX - first) % partitions == 0);
            assert_balanced_and_stable(&t, first, MEMBERS_MAX);
        }
        team_deinit(&t);
    }
}

static void different_subscriptions_are_assigned_topic_by_topic(void **state)
{
    struct team t;

    (void)state;
    team_init(&t, 2, 6);
    t.members[0].topic_count = t.members[1].topic_count = t.members[2].topic_count = 1;
    t.members[2].topics = both + 1;
    t.members[3].topic_count = 0;
    (void)reassign(&t, 0, 5);
    assert_sharing(&t, 0, 2);
    assert_sharing(&t, 1, 1);
    assert_true(t.assigned[0].n > 0 && t.assigned[1].n > 0);
    assert_int_equal(t.assigned[2].n, 3);
    assert_true(uuid_eq(&t.assigned[2].v[0].topic, &t.topics[1].id));
    assert_int_equal(t.assigned[3].n, 0);
    assert_int_equal(reassign(&t, 0, 5), 0);
    team_deinit(&t);
}

/* ---- the group ---- */

/* The topic "a" has 4 partitions. */
struct fixture {
    struct meta *m;
    struct group g;
    struct group_table table;
    struct group_share_result result;
    uint64_t now_ns;
};

static const struct group_options options = {
    .share = {.size_max = 2, .session_timeout_ms = 45000, .heartbeat_interval_ms = 5000, .seed = 7},
};

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    f->m = meta_new(1);
    assert_int_equal(meta_do(f->m, create_topic("a", 4, 1)), ERR_NONE);
    assert_int_equal(group_init(&f->g, &options, NULL, 0), ERR_NONE);
    group_table_init(&f->table);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    group_table_drop(&f->table);
    group_deinit(&f->g);
    meta_free(f->m);
    free(f);
    return 0;
}

static const struct group_image *stored(const struct fixture *f)
{
    return group_table_find(&f->table, ID);
}

static void store(struct fixture *f)
{
    stored_group_put(&f->table, ID, &f->g, (int64_t)(f->now_ns / MS));
}

static void fail_over(struct fixture *f)
{
    group_deinit(&f->g);
    assert_int_equal(group_init(&f->g, &options, stored(f), f->now_ns), ERR_NONE);
    assert_int_equal(f->g.kind, GROUP_SHARE);
}

/* If `topic` is NULL, the subscription stays. */
static enum err beat(struct fixture *f, const char *member, int32_t epoch, const char *topic)
{
    struct str name = str_from(topic);
    struct group_share_heartbeat h = {.member_id = str_from(member),
                                      .client_id = STR_NULL,
                                      .client_host = STR_LIT("/host"),
                                      .rack = STR_NULL,
                                      .epoch = epoch,
                                      .topics = &name,
                                      .topic_count = topic != NULL ? 1 : -1};
    enum err e =
        group_on_share_heartbeat(&f->g, stored(f) != NULL, &h, f->m->image, f->now_ns, &f->result);

    if (f->result.must_store)
        store(f);
    return e;
}

static void assert_told(const struct fixture *f, enum err e, int32_t epoch, int32_t partitions)
{
    assert_int_equal(e, ERR_NONE);
    assert_true(f->result.sends_assignment);
    assert_int_equal(f->result.member->epoch, epoch);
    assert_int_equal(f->result.member->assigned.n, partitions);
}

static void a_steady_heartbeat_stores_nothing_even_after_a_failover(void **state)
{
    struct fixture *f = *state;

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    for (int k = 0; k < 2; k++) {
        assert_int_equal(beat(f, "x", 2, NULL), ERR_NONE);
        assert_false(f->result.must_store || f->result.sends_assignment);
        assert_told(f, beat(f, "x", 2, "a"), 2, 4);
        assert_false(f->result.must_store);
        fail_over(f);
    }
}

static void a_lost_response_is_repeated_and_other_epochs_are_fenced(void **state)
{
    struct fixture *f = *state;

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    assert_told(f, beat(f, "y", 0, "a"), 3, 2);
    fail_over(f);
    assert_told(f, beat(f, "x", 2, NULL), 3, 2);
    fail_over(f);
    assert_told(f, beat(f, "x", 2, NULL), 3, 2);
    assert_int_equal(beat(f, "x", 1, "b"), ERR_FENCED_MEMBER_EPOCH);
    assert_int_equal(beat(f, "x", 4, "b"), ERR_FENCED_MEMBER_EPOCH);
    assert_int_equal(beat(f, "z", 3, NULL), ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(beat(f, "z", 0, "a"), ERR_GROUP_MAX_SIZE_REACHED);
    assert_told(f, beat(f, "x", 0, "a"), 3, 2);
}

static void assignments_follow_the_topics(void **state)
{
    struct fixture *f = *state;

    assert_told(f, beat(f, "x", 0, "b"), 2, 0);
    assert_int_equal(meta_do(f->m, create_topic("b", 1, 1)), ERR_NONE);
    assert_told(f, beat(f, "x", 2, NULL), 3, 1);
    assert_int_equal(meta_do(f->m, create_partitions("b", 3)), ERR_NONE);
    fail_over(f);
    assert_told(f, beat(f, "x", 3, NULL), 4, 3);
    assert_int_equal(meta_do(f->m, delete_topic("b")), ERR_NONE);
    assert_told(f, beat(f, "x", 4, NULL), 5, 0);
}

/* Meanwhile a member stops reading the topics that it has given up. */
static void an_idle_member_comes_back_when_the_next_assignment_is_due(void **state)
{
    struct fixture *f = *state;

    f->g.o.share.assignment_interval_ms = 1000;
    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    f->now_ns = 400 * MS;
    assert_told(f, beat(f, "y", 0, "a"), 2, 0);
    assert_int_equal(f->result.heartbeat_interval_ms, 601);
    assert_told(f, beat(f, "x", 2, "b"), 2, 0);
    f->now_ns = 1001 * MS;
    assert_told(f, beat(f, "y", 2, NULL), 4, 4);
    assert_int_equal(f->result.heartbeat_interval_ms, 5000);
    f->g.o.share.session_timeout_ms = 3000;
    assert_int_equal(beat(f, "y", 4, NULL), ERR_NONE);
    assert_int_equal(f->result.heartbeat_interval_ms, 1000);
}

static void a_silent_member_is_removed(void **state)
{
    struct fixture *f = *state;

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    assert_told(f, beat(f, "y", 0, "a"), 3, 2);
    f->now_ns = 44999 * MS;
    assert_told(f, beat(f, "x", 2, NULL), 3, 2);
    assert_false(group_on_time(&f->g, f->now_ns, NULL));
    assert_int_equal(group_next_ns(&f->g), 45000 * MS);
    assert_true(group_on_time(&f->g, 45000 * MS, NULL));
    assert_told(f, beat(f, "x", 3, NULL), 4, 4);
    assert_int_equal(group_stored_member_count(stored(f)), 1);
}

/* `waiting` and `busy` have a bit for each partition. Returns whether an assignment has changed. */
static bool survey(struct fixture *f, unsigned waiting, unsigned busy)
{
    struct group_share_survey s;

    assert_true(group_share_survey_is_due(f->g.share, f->now_ns));
    assert_true(group_share_begin_survey(f->g.share, ID, f->m->image, 10000, f->now_ns, &s));
    assert_false(group_share_survey_is_due(f->g.share, f->now_ns + 60000 * MS));
    assert_int_equal(s.asked.n, 4);
    for (int32_t k = 0; k < s.asked.n; k++) {
        if ((waiting >> k & 1) != 0)
            partition_set_add(&s.waiting, &s.asked.v[k]);
        if (((waiting | busy) >> k & 1) != 0)
            partition_set_add(&s.busy, &s.asked.v[k]);
    }

    bool is_changed = group_share_end_survey(f->g.share, &s, f->m->image, f->now_ns);

    group_share_survey_clear(&s);
    f->now_ns += 1000 * MS;
    return is_changed;
}

/* SH8. The member x has the partitions 0 and 1. */
static void a_backlog_is_lent_only_to_an_idle_member_and_only_for_a_time(void **state)
{
    struct fixture *f = *state;

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    assert_told(f, beat(f, "y", 0, "a"), 3, 2);
    assert_false(survey(f, 0, 0));
    assert_false(survey(f, 1 | 4, 0));
    assert_false(survey(f, 1, 4));
    assert_true(survey(f, 1, 0));
    assert_told(f, beat(f, "y", 3, NULL), 4, 3);
    assert_told(f, beat(f, "x", 2, NULL), 4, 2);
    for (int k = 0; k < 20; k++)
        assert_false(survey(f, k <= 10 ? 1 : 0, 0));
    assert_true(survey(f, 0, 0));
    assert_told(f, beat(f, "y", 4, NULL), 5, 2);
}

static void a_loan_outlasts_new_assignments_but_not_the_subscription(void **state)
{
    struct fixture *f = *state;

    f->g.o.share.size_max = 3;
    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    assert_told(f, beat(f, "y", 0, "a"), 3, 2);
    assert_true(survey(f, 1, 0));
    assert_told(f, beat(f, "z", 0, "b"), 5, 0);
    assert_told(f, beat(f, "y", 3, NULL), 5, 3);
    assert_false(survey(f, 1, 0));
    assert_told(f, beat(f, "y", 5, "b"), 6, 0);
    assert_false(survey(f, 1, 0));
}

/* SH8. Each of eight members owns 125 partitions. In each round, two of the first four hang. */
static void idle_members_divide_many_waiting_partitions(void **state)
{
    static const char *const names[] = {"0", "1", "2", "3", "4", "5", "6", "7"};
    struct fixture *f = *state;
    const struct group_share_member *members[ARRAY_COUNT(names)];
    struct partition_set waiting[2] = {0};

    f->g.o.share.size_max = ARRAY_COUNT(names);
    assert_int_equal(meta_do(f->m, create_topic("b", 1000, 1)), ERR_NONE);
    for (size_t m = 0; m < ARRAY_COUNT(names); m++) {
        assert_int_equal(beat(f, names[m], 0, "b"), ERR_NONE);
        members[m] = f->result.member;
    }
    for (size_t round = 0; round < 2; round++)
        waiting[round] =
            partition_set_either(&members[2 * round]->assigned, &members[2 * round + 1]->assigned);
    for (size_t round = 0; round < 2; round++) {
        struct group_share_survey s;
        struct partition_set left = partition_set_copy(&waiting[round]);

        assert_true(group_share_begin_survey(f->g.share, ID, f->m->image, 10000, round, &s));
        s.waiting = waiting[round];
        s.busy = partition_set_copy(&s.waiting);
        assert_true(group_share_end_survey(f->g.share, &s, f->m->image, round));
        for (size_t m = 0; m < ARRAY_COUNT(names); m++) {
            assert_in_range(members[m]->assigned.n, 125, 125 + GROUP_SHARE_LOAN_SIZE);
            assert_true(partition_set_meets(&members[m]->assigned, &s.waiting));
            if (m / 2 != round) {
                struct partition_set rest = partition_set_without(&left, &members[m]->assigned);

                partition_set_move(&left, &rest);
            }
        }
        assert_int_equal(left.n, 0);
        group_share_survey_clear(&s);
    }
}

/* SH11 */
static void a_new_topic_is_surveyed_at_once_until_it_has_start_offsets(void **state)
{
    struct fixture *f = *state;
    struct image *started = image_edit(f->m->image);
    struct group_share_survey s;

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    for (int32_t k = 0; k < 4; k++) {
        assert_true(group_share_begin_survey(f->g.share, ID, started, 10000, 0, &s));
        assert_int_equal(s.asked.n, 4 - k);
        assert_true(group_share_is_starting(f->g.share));
        share_table_put(image_edit_shares(started), ID,
                        &(struct share_image){.place = s.asked.v[0]}, 4);
        assert_false(group_share_end_survey(f->g.share, &s, started, 0));
        assert_false(group_share_is_starting(f->g.share));
        group_share_survey_clear(&s);
    }
    assert_false(group_share_begin_survey(f->g.share, ID, started, 10000, 0, &s));
    image_unref(started);
    assert_false(group_share_survey_is_due(f->g.share, 0));
    assert_int_equal(meta_do(f->m, create_topic("b", 1, 1)), ERR_NONE);
    assert_told(f, beat(f, "x", 2, "b"), 3, 1);
    assert_true(group_share_survey_is_due(f->g.share, 0));
}

static bool expires(const struct fixture *f, const struct image *i, int64_t now_ms)
{
    struct expired_offsets expired;

    offsets_expire(i, stored(f), NULL, now_ms, (struct offset_retention){.ms = 1000}, &expired);
    return expired.group_is_over;
}

static void an_empty_group_expires_only_without_progress(void **state)
{
    struct fixture *f = *state;
    struct image *with_progress = image_edit(f->m->image);

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);
    share_table_put(image_edit_shares(with_progress), ID,
                    &(struct share_image){.place = f->result.member->assigned.v[0]}, 4);
    assert_int_equal(beat(f, "x", -1, NULL), ERR_NONE);
    assert_int_equal(group_image_record_count(stored(f)), 1);
    assert_false(expires(f, f->m->image, 999));
    assert_true(expires(f, f->m->image, 1000));
    assert_false(expires(f, with_progress, INT32_MAX));
    image_unref(with_progress);
}

static void a_recovery_empties_the_group_and_keeps_its_kind(void **state)
{
    struct fixture *f = *state;
    struct group_summary summary;

    assert_told(f, beat(f, "x", 0, "a"), 2, 4);

    struct group_table before = group_table_share(&f->table);

    assert_true(group_stored_summary(stored(f), &summary));
    group_reset(&f->table, group_table_find(&before, ID), summary);
    group_table_drop(&before);
    fail_over(f);
    assert_int_equal(beat(f, "x", 2, NULL), ERR_UNKNOWN_MEMBER_ID);
    assert_told(f, beat(f, "x", 0, "a"), 3, 4);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shares_stay_even_while_members_come_and_go),
        cmocka_unit_test(different_subscriptions_are_assigned_topic_by_topic),
        T(a_steady_heartbeat_stores_nothing_even_after_a_failover),
        T(a_lost_response_is_repeated_and_other_epochs_are_fenced),
        T(assignments_follow_the_topics),
        T(an_idle_member_comes_back_when_the_next_assignment_is_due),
        T(a_silent_member_is_removed),
        T(a_new_topic_is_surveyed_at_once_until_it_has_start_offsets),
        T(a_backlog_is_lent_only_to_an_idle_member_and_only_for_a_time),
        T(a_loan_outlasts_new_assignments_but_not_the_subscription),
        T(idle_members_divide_many_waiting_partitions),
        T(an_empty_group_expires_only_without_progress),
        T(a_recovery_empties_the_group_and_keeps_its_kind),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
