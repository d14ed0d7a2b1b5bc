/* Reviews on four workers. The movables stand for connections, and the CPU time is made up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "tests/support/c/test_env.h"

#define WORKERS  4
#define MOVABLES 8

struct fixture {
    struct test_env t;
    struct node node;
    struct worker workers[WORKERS], *pointers[WORKERS];
    uint64_t cpu_ns[WORKERS];
    int running;
    struct movable movables[MOVABLES];
    int on[MOVABLES], moves;
};

static uint64_t cpu_ns(struct env *env)
{
    const struct fixture *f = CONTAINER_OF(env, struct fixture, t.env);

    return f->cpu_ns[f->running];
}

/* Of each worker, as the test wants it. */
static uint64_t waited_for_a_core_ns;

static uint64_t delay_ns(void)
{
    return waited_for_a_core_ns;
}

static struct stream *detach(struct stream *s)
{
    return s;
}

static void on_review(UNUSED struct movable *m, bool is_new)
{
    assert_true(is_new);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    test_env_init(&f->t);
    f->node = (struct node){.env = &f->t.env, .workers = f->pointers, .worker_count = WORKERS};
    for (int i = 0; i < WORKERS; i++) {
        struct worker *w = f->pointers[i] = &f->workers[i];

        *w = (struct worker){.node = &f->node,
                             .index = i,
                             .loop = test_env_loop(&f->t),
                             .options.moves = {detach, cpu_ns, WORKERS, delay_ns}};
        list_init(&w->starved);
        worker_load_init(w);
        worker_load_start(w);
    }
    for (int k = 0; k < MOVABLES; k++) {
        f->movables[k].on_review = on_review;
        f->on[k] = k % WORKERS;
    }
    (void)test_env_run(&f->t);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    test_env_deinit(&f->t);
    free(f);
    return 0;
}

static void carry_out_moves(struct fixture *f)
{
    for (int k = 0; k < MOVABLES; k++) {
        struct movable *m = &f->movables[k];

        if (m->destination == NULL)
            continue;
        f->on[k] = m->destination->index;
        f->moves++;
        movable_unlist(m);
        movable_stay(m, f->t.now_ns);
    }
}

/* Each movable causes this percentage of a core. */
static void run(struct fixture *f, int seconds, uint64_t percent, uint64_t waits)
{
    for (int step = 0; step < seconds * 4; step++) {
        for (int k = 0; k < MOVABLES; k++) {
            struct worker_load *l = &f->workers[f->on[k]].load;

            movable_count(&f->movables[k], l, percent * WORKER_LOAD_REQUEST_WORK);
            l->waits += waits;
            f->cpu_ns[f->on[k]] += WORKER_LOAD_REVIEW_NS * percent / 100;
        }
        f->t.now_ns += WORKER_LOAD_REVIEW_NS;
        for (f->running = 0; f->running < WORKERS; f->running++) {
            worker_load_tick(&f->workers[f->running]);
            loop_timer_stop(&f->workers[f->running].load.timer);
        }
        carry_out_moves(f);
    }
}

static int most_on_one_worker(const struct fixture *f)
{
    int counts[WORKERS] = {0}, most = 0;

    for (int k = 0; k < MOVABLES; k++)
        counts[f->on[k]]++;
    for (int i = 0; i < WORKERS; i++)
        most = MAX(most, counts[i]);
    return most;
}

static void a_load_is_packed_and_spread_and_packed_again(void **state)
{
    struct fixture *f = *state;

    run(f, 60, 2, 100);
    assert_int_equal(most_on_one_worker(f), MOVABLES);
    assert_int_equal(f->moves, 6);
    run(f, 4, 12, 600);
    assert_int_equal(most_on_one_worker(f), 2);
    f->moves = 0;
    run(f, 60, 12, 600);
    assert_int_equal(f->moves, 0);
    run(f, 10, 2, 100);
    assert_int_equal(most_on_one_worker(f), MOVABLES);
}

static void a_pinned_movable_stays(void **state)
{
    struct fixture *f = *state;

    f->movables[1].is_pinned = true;
    run(f, 10, 2, 100);
    assert_int_equal(f->on[1], 1);
    assert_int_equal(f->on[5], 0);
}

static void a_starved_worker_gives_work_away(void **state)
{
    struct fixture *f = *state;

    run(f, 10, 2, 100);
    f->workers[0].load.was_starved = true;
    run(f, 1, 2, 100);
    assert_int_equal(most_on_one_worker(f), 2);
}

static void the_clock_of_a_new_thread_is_no_load(void **state)
{
    struct fixture *f = *state;

    run(f, 10, 4, 100);
    f->cpu_ns[0] = 0;
    run(f, 1, 4, 100);
    assert_int_equal(most_on_one_worker(f), MOVABLES);
}

/* The first worker's turns fill each second, but its CPU time stays low. */
static void hold_up_turns(struct fixture *f, uint64_t delay_per_second_ns)
{
    for (int second = 0; second < 5; second++) {
        counter_add(&f->workers[0].metrics.turns.sum_us, 1000000);
        waited_for_a_core_ns += delay_per_second_ns;
        run(f, 1, 3, 100);
    }
}

static void waits_for_the_disk_are_load_and_waits_for_a_core_are_not(void **state)
{
    struct fixture *f = *state;

    run(f, 10, 3, 100);
    hold_up_turns(f, 1000000000);
    assert_int_equal(most_on_one_worker(f), MOVABLES);
    hold_up_turns(f, 1);
    assert_true(most_on_one_worker(f) < MOVABLES);
}

int main(void)
{
#define CASE(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(a_load_is_packed_and_spread_and_packed_again),
        CASE(a_pinned_movable_stays),
        CASE(a_starved_worker_gives_work_away),
        CASE(the_clock_of_a_new_thread_is_no_load),
        CASE(waits_for_the_disk_are_load_and_waits_for_a_core_are_not),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
