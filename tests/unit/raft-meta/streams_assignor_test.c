/* The assignor of streams groups: balance, stickiness and the places of standby tasks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "protocol/base/check.h"
#include "raft-meta/groups/streams_assignor.h"

enum { MEMBERS_MAX = 12, SUBTOPOLOGIES = 2 };

struct team {
    struct streams_assignor_subtopology subtopologies[SUBTOPOLOGIES];
    struct streams_assignor_member members[MEMBERS_MAX];
    struct partition_set assigned[MEMBERS_MAX];
    int threads, standbys;
    int moved, moved_cold; /* stateful active tasks; cold: without their state */
};

/* The first subtopology is stateless, and the second is stateful. */
static void team_init(struct team *t, int32_t stateless, int32_t stateful, int threads,
                      int standbys)
{
    *t = (struct team){.subtopologies = {{stateless, false}, {stateful, true}},
                       .threads = threads,
                       .standbys = standbys};
    for (int m = 0; m < MEMBERS_MAX; m++)
        t->members[m] = (struct streams_assignor_member){.process = (uint64_t)(m / threads) + 1,
                                                         .before = &t->assigned[m]};
}

static void team_deinit(struct team *t)
{
    for (int m = 0; m < MEMBERS_MAX; m++)
        partition_set_clear(&t->assigned[m]);
}

/* With `process` 0, it counts the holders in all processes. */
static int holders(const struct team *t, struct task task, enum task_role role, uint64_t process)
{
    int count = 0;

    for (int m = 0; m < MEMBERS_MAX; m++) {
        struct topic_partition key = task_key(task, role, t->members[m].process);

        if (process == 0 || process == t->members[m].process)
            count += partition_set_has(&t->assigned[m], &key);
    }
    return count;
}

static int stateful_tasks(const struct partition_set *s)
{
    int count = 0;

    for (int32_t k = 0; k < s->n; k++)
        count += task_role_of(&s->v[k]) == TASK_ACTIVE && task_of(&s->v[k]).subtopology == 1;
    return count;
}

static void check_task(const struct team *t, struct task task, int processes)
{
    assert_int_equal(holders(t, task, TASK_ACTIVE, 0), 1);
    assert_int_equal(holders(t, task, TASK_STANDBY, 0),
                     task.subtopology == 1 ? MIN(t->standbys, processes - 1) : 0);
    for (uint64_t p = 1; p <= MEMBERS_MAX; p++)
        assert_true(holders(t, task, TASK_ACTIVE, p) + holders(t, task, TASK_STANDBY, p) <= 1);
}

/* Assigns to the members from `first` to below `end`, and checks the result. */
static void reassign(struct team *t, int first, int end)
{
    int quota = (t->subtopologies[0].task_count + t->subtopologies[1].task_count) / (end - first);
    int stateful_quota = t->subtopologies[1].task_count / (end - first);

    streams_assignor_assign(t->subtopologies, SUBTOPOLOGIES, t->standbys, t->members + first,
                            end - first);
    t->moved = t->moved_cold = 0;
    for (int m = first; m < end; m++) {
        struct partition_set active = tasks_in_role(&t->members[m].target, TASK_ACTIVE);

        assert_in_range(active.n, quota, quota + 1);
        assert_in_range(stateful_tasks(&active), stateful_quota, stateful_quota + 1);
        for (int32_t k = 0; k < active.n; k++) {
            struct task task = task_of(&active.v[k]);
            uint64_t process = t->members[m].process;

            t->moved += task.subtopology == 1 && !partition_set_has(&t->assigned[m], &active.v[k]);
            t->moved_cold += task.subtopology == 1 && holders(t, task, TASK_ACTIVE, process) == 0 &&
                             holders(t, task, TASK_STANDBY, process) == 0;
        }
    }
    for (int m = 0; m < MEMBERS_MAX; m++)
        partition_set_move(&t->assigned[m], &t->members[m].target);
    for (int32_t s = 0; s < SUBTOPOLOGIES; s++) {
        for (int32_t p = 0; p < t->subtopologies[s].task_count; p++)
            check_task(t, (struct task){s, p}, (end - 1) / t->threads - first / t->threads + 1);
    }
}

/* A member that joins takes only its share, and only the state of one that leaves moves. */
static void come_and_go(struct team *t)
{
    for (int end = 1; end <= MEMBERS_MAX; end++) {
        reassign(t, 0, end);
        assert_int_equal(t->moved, stateful_tasks(&t->assigned[end - 1]));
        reassign(t, 0, end);
        assert_int_equal(t->moved, 0);
    }
    for (int first = 1; first < MEMBERS_MAX; first++) {
        int orphans = stateful_tasks(&t->assigned[first - 1]);

        reassign(t, first, MEMBERS_MAX);
        assert_int_equal(t->moved, orphans);
    }
}

static void few_tasks_move_while_members_come_and_go(void **state)
{
    (void)state;
    for (int threads = 1; threads <= 3; threads++) {
        for (int standbys = 0; standbys <= 2; standbys++) {
            for (int32_t tasks = 1; tasks <= 25; tasks += 3) {
                struct team t;

                team_init(&t, tasks / 2, tasks, threads, standbys);
                come_and_go(&t);
                team_deinit(&t);
            }
        }
    }
}

static void the_tasks_of_a_lost_process_go_to_their_standbys(void **state)
{
    struct team t;

    (void)state;
    team_init(&t, 12, 12, 2, 1);
    reassign(&t, 0, 6);
    reassign(&t, 2, 6);
    assert_int_equal(t.moved, 4);
    assert_int_equal(t.moved_cold, 0);
    team_deinit(&t);
}

static void a_new_member_gets_its_share_of_each_subtopology(void **state)
{
    struct team t;
    int stateful = 0;

    (void)state;
    team_init(&t, 4, 12, 1, 0);
    reassign(&t, 0, 1);
    reassign(&t, 0, 2);
    for (int32_t p = 0; p < 12; p++)
        stateful += holders(&t, (struct task){1, p}, TASK_ACTIVE, 2);
    assert_int_equal(stateful, 6);
    team_deinit(&t);
}

static void the_last_process_to_join_gets_its_share_of_the_standbys(void **state)
{
    struct team t;

    (void)state;
    team_init(&t, 0, 30, 2, 2);
    for (int end = 2; end <= 8; end += 2)
        reassign(&t, 0, end);
    for (int m = 0; m < 8; m++)
        assert_in_range(tasks_in_role(&t.assigned[m], TASK_STANDBY).n, 6, 8);
    team_deinit(&t);
}

static void the_most_recent_state_wins(void **state)
{
    (void)state;
    for (int32_t p = 0; p < 2; p++) {
        struct task_offset first[] = {{{1, p}, 5}, {{1, 1 - p}, 900}};
        struct task_offset second[] = {{{1, p}, 900}, {{1, 1 - p}, 5}};
        struct team t;

        team_init(&t, 0, 2, 1, 0);
        t.members[0].on_disk = (struct task_offsets){first, 2};
        t.members[1].on_disk = (struct task_offsets){second, 2};
        reassign(&t, 0, 2);
        assert_int_equal(holders(&t, second[0].task, TASK_ACTIVE, 2), 1);
        team_deinit(&t);
    }
}

static void a_task_returns_to_the_process_that_has_it_on_disk(void **state)
{
    struct task_offset on_disk[] = {{{1, 0}, 5}, {{1, 1}, 5}, {{1, 9}, 5}};
    struct team t;

    (void)state;
    team_init(&t, 0, 4, 1, 0);
    t.members[1].on_disk = (struct task_offsets){on_disk, 3};
    reassign(&t, 0, 2);
    assert_int_equal(holders(&t, on_disk[0].task, TASK_ACTIVE, 2), 1);
    assert_int_equal(holders(&t, on_disk[1].task, TASK_ACTIVE, 2), 1);
    team_deinit(&t);
}

/* A third instance joins, and then the oldest one leaves. If a task always went to the next one to
 * leave, it might never have the time to restore its state. */
static void no_task_follows_a_rolling_replacement(void **state)
{
    int stays[4] = {0};
    struct team t;

    (void)state;
    team_init(&t, 0, 4, 1, 0);
    for (int m = 0; m < MEMBERS_MAX; m++)
        t.members[m].process = (uint64_t)(m * 5 % MEMBERS_MAX) + 1;
    reassign(&t, 0, 2);
    for (int oldest = 0; oldest + 3 <= MEMBERS_MAX; oldest++) {
        reassign(&t, oldest, oldest + 3);
        for (int32_t p = 0; p < 4 && oldest > 1; p++)
            stays[p] += !holders(&t, (struct task){1, p}, TASK_ACTIVE, t.members[oldest].process);
        reassign(&t, oldest + 1, oldest + 3);
    }
    for (int32_t p = 0; p < 4; p++)
        assert_true(stays[p] > 0);
    team_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(few_tasks_move_while_members_come_and_go),
        cmocka_unit_test(the_tasks_of_a_lost_process_go_to_their_standbys),
        cmocka_unit_test(a_new_member_gets_its_share_of_each_subtopology),
        cmocka_unit_test(the_last_process_to_join_gets_its_share_of_the_standbys),
        cmocka_unit_test(the_most_recent_state_wins),
        cmocka_unit_test(no_task_follows_a_rolling_replacement),
        cmocka_unit_test(a_task_returns_to_the_process_that_has_it_on_disk),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
