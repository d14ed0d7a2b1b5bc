/* The assignor of streams groups with client tags. The oracle here tries all places for a task. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "protocol/base/check.h"
#include "raft-meta/groups/streams_assignor.h"

enum { PROCESSES_MAX = 12, THREADS_MAX = 4, TASKS_MAX = 72, KEYS = 3, ZONE = 0 };

struct instance {
    int threads; /* 0: it is down */
    uint64_t tags[KEYS];
    struct partition_set assigned[THREADS_MAX];
    struct task_offset on_disk[TASKS_MAX];
    int32_t on_disk_count;
};

/* A set of instances has a bit for each. */
struct application {
    struct instance instances[PROCESSES_MAX];
    int32_t tasks, standbys;
    int owner[TASKS_MAX];
    uint32_t copies[TASKS_MAX];
    /* Of the last assignment. */
    int changed_threads, cold_copies, cold_actives;
    uint64_t random;
};

static int below(struct application *a, int end)
{
    a->random = a->random * 6364136223846793005u + 1442695040888963407u;
    return (int)((a->random >> 33) % (uint64_t)end);
}

static uint32_t running(const struct application *a)
{
    uint32_t set = 0;

    for (int p = 0; p < PROCESSES_MAX; p++)
        set |= a->instances[p].threads > 0 ? 1u << p : 0;
    return set;
}

static void stop(struct application *a, int p)
{
    for (int t = 0; t < THREADS_MAX; t++)
        partition_set_clear(&a->instances[p].assigned[t]);
    a->instances[p].threads = 0;
}

static void stop_all(struct application *a)
{
    for (int p = 0; p < PROCESSES_MAX; p++)
        stop(a, p);
}

static void note_copies(struct application *a, int p, const struct partition_set *s,
                        const uint32_t *before)
{
    for (int32_t k = 0; k < s->n; k++) {
        int32_t task = s->v[k].partition;
        bool is_cold = (before[task] & 1u << p) == 0;

        assert_false(a->copies[task] & 1u << p);
        a->copies[task] |= 1u << p;
        a->cold_copies += is_cold;
        if (task_role_of(&s->v[k]) == TASK_ACTIVE) {
            assert_int_equal(a->owner[task], -1);
            a->owner[task] = p;
            a->cold_actives += is_cold;
        }
    }
}

static void assign(struct application *a)
{
    const struct streams_assignor_subtopology subtopology = {a->tasks, true};
    struct streams_assignor_member members[PROCESSES_MAX * THREADS_MAX];
    uint32_t before[TASKS_MAX];
    int32_t n = 0;

    for (int p = 0; p < PROCESSES_MAX; p++) {
        struct instance *i = &a->instances[p];

        for (int t = 0; t < i->threads; t++)
            members[n++] =
                (struct streams_assignor_member){.process = (uint64_t)(p * 5 % PROCESSES_MAX),
                                                 .tags = {i->tags[0], i->tags[1], i->tags[2]},
                                                 .before = &i->assigned[t],
                                                 .on_disk = {i->on_disk, i->on_disk_count}};
    }
    streams_assignor_assign(&subtopology, 1, a->standbys, members, n);
    memcpy(before, a->copies, sizeof before);
    memset(a->copies, 0, sizeof a->copies);
    memset(a->owner, -1, sizeof a->owner);
    n = a->changed_threads = a->cold_copies = a->cold_actives = 0;
    for (int p = 0; p < PROCESSES_MAX; p++) {
        for (int t = 0; t < a->instances[p].threads; t++) {
            struct partition_set *assigned = &a->instances[p].assigned[t];

            a->changed_threads += !partition_set_eq(assigned, &members[n].target);
            partition_set_move(assigned, &members[n++].target);
            note_copies(a, p, assigned, before);
        }
    }
}

/* ---- the oracle ---- */

static int values_in(const struct application *a, uint32_t set, int key)
{
    uint32_t values = 0;

    for (int p = 0; p < PROCESSES_MAX; p++)
        values |= (set & 1u << p) != 0 ? 1u << a->instances[p].tags[key] : 0;
    return __builtin_popcount(values >> 1);
}

/* It has a digit for each of the first keys. One value is no better than none if no second one can
 * be added. */
static int score(const struct application *a, uint32_t set, int keys)
{
    int digits = 0;

    for (int key = 0; key < keys; key++) {
        bool has_use = MIN(a->standbys, __builtin_popcount(running(a)) - 1) >= 2 &&
                       values_in(a, running(a), key) >= 2;

        digits = digits * 100 + MAX(values_in(a, set, key), has_use ? 0 : 1);
    }
    return digits;
}

static int best_score(const struct application *a, int task, int keys)
{
    uint32_t others = running(a) & ~(1u << a->owner[task]);
    int best = score(a, 1u << a->owner[task], keys);

    for (uint32_t set = others; set != 0; set = (set - 1) & others) {
        if (__builtin_popcount(set) <= a->standbys)
            best = MAX(best, score(a, set | 1u << a->owner[task], keys));
    }
    return best;
}

static int standbys_of(const struct instance *i, int thread)
{
    return tasks_in_role(&i->assigned[thread], TASK_STANDBY).n;
}

static void check_standby_cannot_move(const struct application *a, int task, int from, int load)
{
    uint32_t rest = a->copies[task] & ~(1u << from);

    for (int p = 0; p < PROCESSES_MAX; p++) {
        int gain = score(a, rest | 1u << p, KEYS) - score(a, a->copies[task], KEYS);

        for (int t = 0; t < a->instances[p].threads && (rest & 1u << p) == 0; t++)
            assert_true(gain < 0 || (gain == 0 && standbys_of(&a->instances[p], t) >= load - 1));
    }
}

static void check_nothing_can_move(const struct application *a)
{
    for (int p = 0; p < PROCESSES_MAX; p++) {
        for (int t = 0; t < a->instances[p].threads; t++) {
            struct partition_set s = tasks_in_role(&a->instances[p].assigned[t], TASK_STANDBY);

            for (int32_t k = 0; k < s.n; k++)
                check_standby_cannot_move(a, s.v[k].partition, p, s.n);
        }
    }
}

static void check_task_survives_any_zone(const struct application *a, int task)
{
    for (int lost = 0; lost < PROCESSES_MAX; lost++) {
        uint32_t left = a->copies[task];

        for (int p = 0; p < PROCESSES_MAX; p++) {
            if (a->instances[p].tags[ZONE] != 0 &&
                a->instances[p].tags[ZONE] == a->instances[lost].tags[ZONE])
                left &= ~(1u << p);
        }
        assert_int_not_equal(left, 0);
    }
}

/* For the first `exact_keys` keys, no other places may cover more values. */
static void assign_and_check(struct application *a, int exact_keys)
{
    int copies = MIN(a->standbys + 1, __builtin_popcount(running(a)));

    assign(a);
    for (int task = 0; task < a->tasks; task++) {
        assert_int_not_equal(a->owner[task], -1);
        assert_int_equal(__builtin_popcount(a->copies[task]), copies);
        assert_int_equal(score(a, a->copies[task], exact_keys), best_score(a, task, exact_keys));
        if (a->standbys > 0 && values_in(a, running(a), ZONE) >= 2)
            check_task_survives_any_zone(a, task);
    }
    if (score(a, running(a), KEYS) == score(a, 0, KEYS))
        return; /* the tags say nothing */
    check_nothing_can_move(a);

    struct application last = *a;

    assign(a);
    assert_int_equal(a->changed_threads, 0);
    a->cold_copies = last.cold_copies;
    a->cold_actives = last.cold_actives;
}

/* ---- random groups ---- */

static void start_random(struct application *a, int p, const int value_counts[KEYS])
{
    struct instance *i = &a->instances[p];

    stop(a, p);
    i->threads = 1 + below(a, THREADS_MAX);
    for (int key = 0; key < KEYS; key++)
        i->tags[key] = below(a, 8) == 0 ? 0 : (uint64_t)below(a, value_counts[key]) + 1;
    i->on_disk_count = below(a, 2) * below(a, a->tasks);
    for (int32_t k = 0; k < i->on_disk_count; k++)
        i->on_disk[k] = (struct task_offset){{0, below(a, a->tasks)}, below(a, 100)};
}

static void random_groups_cover_the_most_zones(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 400; seed++) {
        struct application a = {.random = seed};
        int value_counts[KEYS];

        a.tasks = 1 + below(&a, 30);
        a.standbys = 1 + below(&a, 3);
        for (int key = 0; key < KEYS; key++)
            value_counts[key] = 1 + below(&a, 5);
        for (int p = below(&a, 9); p >= 0; p--)
            start_random(&a, p, value_counts);
        for (int step = 0; step < 10; step++) {
            int p = below(&a, 9);

            assign_and_check(&a, a.standbys == 1 ? KEYS : 1);
            if (below(&a, 5) == 0)
                a.standbys = below(&a, 5);
            else if (below(&a, 2) == 0 && running(&a) != 1u << p)
                stop(&a, p);
            else
                start_random(&a, p, value_counts);
        }
        stop_all(&a);
    }
}

/* ---- regular layouts ---- */

/* Instance p is in zone p % zones. */
static void start_in_zones(struct application *a, int count, int zones, int threads)
{
    for (int p = 0; p < count; p++) {
        a->instances[p].threads = threads;
        a->instances[p].tags[ZONE] = (uint64_t)(p % zones) + 1;
    }
}

static void assert_standbys_per_thread(const struct application *a, int least, int most)
{
    for (int p = 0; p < PROCESSES_MAX; p++) {
        for (int t = 0; t < a->instances[p].threads; t++)
            assert_in_range(standbys_of(&a->instances[p], t), least, most);
    }
}

/* Each cluster spans all zones, and each host is in one cell of that grid. */
static void all_keys_of_a_grid_are_covered(void **state)
{
    (void)state;
    for (int layout = 0; layout < 3 * 2 * 3; layout++) {
        struct application a = {.tasks = 24, .standbys = 1 + layout % 3};
        int zones = 2 + layout / 3 % 2;
        int clusters = 2 + layout / 6;

        start_in_zones(&a, zones * clusters, zones, 1);
        for (int p = 0; p < PROCESSES_MAX; p++) {
            a.instances[p].tags[1] = (uint64_t)(p / zones) + 1;
            a.instances[p].tags[2] = (uint64_t)p + 1;
        }
        assign_and_check(&a, KEYS);
        stop_all(&a);
    }
}

static void equal_zones_get_equal_loads(void **state)
{
    (void)state;
    for (int layout = 0; layout < 3 * 3 * 3 * 2; layout++) {
        struct application a = {.tasks = TASKS_MAX, .standbys = 1 + layout % 3};
        int zones = 2 + layout / 3 % 3;
        int count = zones * (1 + layout / 9 % 3);
        int threads = 1 + layout / 27;
        int total = a.tasks * MIN(a.standbys, count - 1);

        start_in_zones(&a, count, zones, threads);
        assign_and_check(&a, KEYS);
        assert_standbys_per_thread(&a, total / (count * threads),
                                   (total - 1) / (count * threads) + 1);
        stop_all(&a);
    }
}

static void a_small_zone_takes_all_standbys_of_a_large_one(void **state)
{
    struct application a = {.tasks = 12, .standbys = 1};

    (void)state;
    start_in_zones(&a, 4, 1, 1);
    a.instances[3].tags[ZONE] = 2;
    assign_and_check(&a, KEYS);
    assert_int_equal(standbys_of(&a.instances[3], 0), 9);
    stop_all(&a);
}

static void the_first_instances_with_tags_take_only_their_share(void **state)
{
    struct application a = {.tasks = 24, .standbys = 1};

    (void)state;
    for (int p = 0; p < 8; p++)
        a.instances[p].threads = 1;
    for (int tagged = 0; tagged <= 8; tagged++) {
        start_in_zones(&a, tagged, 2, 1);
        assign_and_check(&a, KEYS);
        assert_standbys_per_thread(&a, 0, 6);
    }
    assert_standbys_per_thread(&a, 3, 3);
    stop_all(&a);
}

static void few_standbys_go_to_different_instances(void **state)
{
    struct application a = {.tasks = 4, .standbys = 1};
    uint32_t holders = 0;

    (void)state;
    start_in_zones(&a, 4, 2, THREADS_MAX);
    assign_and_check(&a, KEYS);
    for (int task = 0; task < a.tasks; task++)
        holders |= a.copies[task] & ~(1u << a.owner[task]);
    assert_int_equal(holders, running(&a));
    stop_all(&a);
}

/* ---- stickiness ---- */

static void the_tasks_of_a_lost_zone_go_to_their_standbys(void **state)
{
    (void)state;
    for (int zones = 2; zones <= 3; zones++) {
        struct application a = {.tasks = TASKS_MAX, .standbys = 1};

        start_in_zones(&a, 2 * zones, zones, 1);
        assign_and_check(&a, KEYS);
        stop(&a, 0);
        stop(&a, zones);
        assign_and_check(&a, KEYS);
        assert_int_equal(a.cold_actives, 0);
        stop_all(&a);
    }
}

static void a_new_key_moves_only_the_standbys_beside_their_active_tasks(void **state)
{
    struct application a = {.tasks = 60, .standbys = 1};
    int exposed = 0;

    (void)state;
    start_in_zones(&a, 6, 1, 1);
    assign_and_check(&a, KEYS);
    start_in_zones(&a, 6, 3, 1);
    for (int task = 0; task < a.tasks; task++)
        exposed += values_in(&a, a.copies[task], ZONE) == 1;
    assign_and_check(&a, KEYS);
    assert_true(exposed > 0);
    assert_int_equal(a.cold_copies, exposed);
    assert_int_equal(a.cold_actives, 0);
    stop_all(&a);
}

/* Its active tasks may displace a standby each. */
static void a_new_instance_moves_little_more_than_its_share(void **state)
{
    struct application a = {.tasks = TASKS_MAX, .standbys = 1};

    (void)state;
    start_in_zones(&a, 3, 3, 1);
    assign_and_check(&a, KEYS);
    for (int count = 4; count <= PROCESSES_MAX; count++) {
        start_in_zones(&a, count, 3, 1);
        assign_and_check(&a, KEYS);
        assert_in_range(a.cold_copies, 0, a.instances[count - 1].assigned[0].n + a.cold_actives);
    }
    stop_all(&a);
}

static void standbys_return_to_their_state_on_disk(void **state)
{
    struct application a = {.tasks = 36, .standbys = 1};

    (void)state;
    start_in_zones(&a, 6, 3, 1);
    assign_and_check(&a, KEYS);
    for (int p = 0; p < 6; p++) {
        struct instance *i = &a.instances[p];

        for (int task = 0; task < a.tasks; task++) {
            if ((a.copies[task] & 1u << p) != 0)
                i->on_disk[i->on_disk_count++] =
                    (struct task_offset){{0, task}, a.owner[task] == p ? 9 : 8};
        }
    }
    stop_all(&a);
    start_in_zones(&a, 6, 3, 1);
    assign_and_check(&a, KEYS);
    assert_int_equal(a.cold_copies, 0);
    stop_all(&a);
}

/* ---- large groups ---- */

/* The second key's only other value is on one process, so the searches use up their visits. */
static void the_first_key_is_covered_in_a_costly_layout(void **state)
{
    enum { MEMBERS = 3000, TASKS = 30000 };
    const struct streams_assignor_subtopology subtopology = {TASKS, true};
    const struct partition_set nothing = {.v = NULL};
    struct streams_assignor_member *members = xcalloc(MEMBERS, sizeof *members);
    uint32_t *zones = xcalloc(TASKS, sizeof *zones);

    (void)state;
    for (uint64_t m = 0; m < MEMBERS; m++)
        members[m] = (struct streams_assignor_member){
            .process = m,
            .tags = {m < 2 ? m + 1 : 3, m + 1, m % 2 + 1, m % 3 + 1, m == 9 ? 1 : 2},
            .before = &nothing};
    streams_assignor_assign(&subtopology, 1, 4, members, MEMBERS);
    for (int m = 0; m < MEMBERS; m++) {
        for (int32_t k = 0; k < members[m].target.n; k++)
            zones[members[m].target.v[k].partition] |= 1u << members[m].tags[ZONE];
        partition_set_clear(&members[m].target);
    }
    for (int task = 0; task < TASKS; task++)
        assert_int_equal(__builtin_popcount(zones[task]), 3);
    free(zones);
    free(members);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_groups_cover_the_most_zones),
        cmocka_unit_test(all_keys_of_a_grid_are_covered),
        cmocka_unit_test(equal_zones_get_equal_loads),
        cmocka_unit_test(a_small_zone_takes_all_standbys_of_a_large_one),
        cmocka_unit_test(the_first_instances_with_tags_take_only_their_share),
        cmocka_unit_test(few_standbys_go_to_different_instances),
        cmocka_unit_test(the_tasks_of_a_lost_zone_go_to_their_standbys),
        cmocka_unit_test(a_new_key_moves_only_the_standbys_beside_their_active_tasks),
        cmocka_unit_test(a_new_instance_moves_little_more_than_its_share),
        cmocka_unit_test(standbys_return_to_their_state_on_disk),
        cmocka_unit_test(the_first_key_is_covered_in_a_costly_layout),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
