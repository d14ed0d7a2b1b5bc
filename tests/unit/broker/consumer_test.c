/* tests/unit/broker/consumer_test.c -- the ranges and assignments of `fluxmq consume`. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/client/positions.h"
#include "broker/client/strategy.h"

#define NOW_MS INT64_C(1800000000000)

static void assert_range(const char *text, struct position start, struct position end)
{
    struct position_range r;
    struct errmsg why;

    assert_true(positions_parse(str_from(text), NOW_MS, &r, &why));
    assert_true(r.start.kind == start.kind && r.start.value == start.value);
    assert_true(r.end.kind == end.kind && r.end.value == end.value);
}

static void ranges_are_understood(void **state)
{
    const struct position none = {0}, time = {POSITION_TIME, 1700000000000};

    (void)state;
    assert_range("7", (struct position){POSITION_OFFSET, 7}, none);
    assert_range(":-2", POSITION_EARLIEST, (struct position){POSITION_BEFORE_END, 2});
    assert_range("-5:end", (struct position){POSITION_BEFORE_END, 5}, POSITION_LATEST);
    assert_range("@2023-11-14T22:13:20", time, none);
    assert_range("@1700000000", time, none);
    assert_range("@2023-11-14T23:13:20+01:00:@1s", time,
                 (struct position){POSITION_TIME, NOW_MS - 1000});
    assert_range("3:@2023-11-14T22:13:20", (struct position){POSITION_OFFSET, 3}, time);
}

static void unclear_ranges_are_refused(void **state)
{
    static const char *const wrong[] = {
        "",      ":",         "5:",      "5:5",    "5:2",  "-1:-5",
        "1:2:3", "1-5",       "@",       "--1",    "10m",  "@1h:@2h",
        "@2h:5", "end:start", "5:start", "@2h:1h", "1..5", "@2023-11-14T22:13:61"};
    struct position_range r;
    struct errmsg why;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        if (positions_parse(str_from(wrong[i]), NOW_MS, &r, &why))
            fail_msg("accepted \"%s\"", wrong[i]);
}

/* Two members read topic a with four partitions, of which the first member owns `owned_count`. The
 * second also reads topic b, which has one. */
static void assert_assignment(enum strategy strategy, int32_t owned_count, const char *expected)
{
    struct arena arena;
    struct admin *a = xcalloc(1, sizeof *a);
    struct str topics[] = {STR_LIT("a"), STR_LIT("b")}, all = STR_EMPTY;
    int32_t numbers[] = {0, 1, 2, 3};
    struct consumer_protocol_subscription_topic_partition owned = {topics[0],
                                                                   {numbers, owned_count}};
    struct strategy_member members[] = {
        {STR_LIT("x"), STR_NULL,
         .subscription = {.topics = {topics, 1}, .owned_partitions = {&owned, 1}}},
        {STR_LIT("y"), STR_NULL, .subscription = {.topics = {topics, 2}}}};
    struct partition_list l = {0};

    arena_init(&arena, 1 << 20);
    a->arena = &arena;
    for (int32_t i = 0; i < 5; i++)
        (void)partitions_add(a, &l, topics[i / 4], i % 4);
    strategy_assign(a, strategy, &l, members, 2);
    for (int m = 0; m < 2; m++) {
        for (int32_t i = 0; i < members[m].assignment.assigned_partitions.n; i++) {
            const struct consumer_protocol_assignment_topic_partition *t =
                &members[m].assignment.assigned_partitions.v[i];

            for (int32_t p = 0; p < t->partitions.n; p++)
                all = admin_printf(a, "%s%s%d ", all.ptr, t->topic.ptr, t->partitions.v[p]);
        }
        all = admin_printf(a, "%s|", all.ptr);
    }
    assert_string_equal(all.ptr, expected);
    arena_deinit(&arena);
    free(a);
}

static void eager_strategies_assign_every_partition(void **state)
{
    (void)state;
    assert_assignment(STRATEGY_RANGE, 4, "a0 a1 |a2 a3 b0 |");
    assert_assignment(STRATEGY_ROUNDROBIN, 4, "a0 a2 |a1 a3 b0 |");
    assert_assignment(STRATEGY_STICKY, 0, "a0 a2 |a1 a3 b0 |");
}

/* AS2 */
static void an_owned_partition_moves_only_after_it_was_given_up(void **state)
{
    (void)state;
    assert_assignment(STRATEGY_COOPERATIVE, 4, "a1 a2 a3 |b0 |");
    assert_assignment(STRATEGY_COOPERATIVE, 3, "a0 a1 a2 |a3 b0 |");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ranges_are_understood),
        cmocka_unit_test(unclear_ranges_are_refused),
        cmocka_unit_test(eager_strategies_assign_every_partition),
        cmocka_unit_test(an_owned_partition_moves_only_after_it_was_given_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
