/* The order in which entries leave protocol/base/fair_queue.h. */
#include "protocol/base/fair_queue.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#define MS    UINT64_C(1000000)
#define BURST 1000

static void push(struct fair_queue *q, struct heap_node *n, uint64_t cost_ns)
{
    heap_node_init(n);
    fair_queue_push(q, n, cost_ns);
}

static void a_cheap_entry_overtakes_a_burst_at_any_time(void **state)
{
    struct heap_node burst[BURST], cheap;
    struct fair_queue q;

    (void)state;
    fair_queue_init(&q);
    for (int i = 0; i < BURST; i++)
        push(&q, &burst[i], 2 * MS);
    for (int i = 0; i < BURST; i++) {
        push(&q, &cheap, 0);
        assert_ptr_equal(fair_queue_pop(&q), &cheap);
        assert_ptr_equal(fair_queue_pop(&q), &burst[i]);
    }
    assert_null(fair_queue_pop(&q));
    fair_queue_deinit(&q);
}

/* It waits until the cheap entries together have had as much time as it needs itself. */
static void a_burst_of_cheap_entries_does_not_starve_an_expensive_one(void **state)
{
    struct heap_node burst[BURST], expensive;
    struct fair_queue q;
    int before = 0;

    (void)state;
    fair_queue_init(&q);
    for (int i = 0; i < BURST; i++)
        push(&q, &burst[i], MS);
    push(&q, &expensive, 10 * MS);
    while (fair_queue_pop(&q) != &expensive)
        before++;
    assert_int_equal(before, 10);
    fair_queue_deinit(&q);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cheap_entry_overtakes_a_burst_at_any_time),
        cmocka_unit_test(a_burst_of_cheap_entries_does_not_starve_an_expensive_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
