/* Mail and timers of the real loops: ML1 and ML2 of broker/os/env_uv.c. The loops have no tick, so
 * a lost wake-up makes a test wait until it gives up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <semaphore.h>
#include <stdlib.h>
#include <unistd.h>

#include "broker/os/env_uv_internal.h"

#define LOOPS      19
#define PATIENCE_S 30
#define NS_PER_MS  UINT64_C(1000000)

struct letter {
    struct message message;
    struct loop_timer timer;
    struct world *world;
    int hops;
};

struct world {
    struct env *env;
    struct loop *loops[LOOPS];
    struct letter letters[LOOPS];
    sem_t done, may_return;
    atomic_bool flag;
};

static struct letter *letter_of(struct message *m)
{
    return CONTAINER_OF(m, struct letter, message);
}

static void wait_for(sem_t *s)
{
    struct timespec until = {.tv_sec = time(NULL) + PATIENCE_S};

    CHECK(sem_timedwait(s, &until) == 0);
}

static void post(struct world *w, int letter, int loop, void (*run)(struct message *m))
{
    w->letters[letter].message.run = run;
    loop_post(w->loops[loop], &w->letters[letter].message);
}

static void on_turn_end(UNUSED void *ctx)
{
}

static void become_worker(struct loop *loop, void *ctx)
{
    loop_on_turn_end(loop, on_turn_end, ctx);
}

/* Loop 2 is not a worker. */
static int set_up(void **state)
{
    struct world *w = xcalloc(1, sizeof *w);
    struct errmsg why;

    CHECK(sem_init(&w->done, 0, 0) == 0 && sem_init(&w->may_return, 0, 0) == 0);
    CHECK(env_uv_new(2, &w->env, &why) == ERR_NONE);
    for (int i = 0; i < LOOPS; i++) {
        CHECK(env_loop_new(w->env, "test", i != 2 ? become_worker : NULL, w, &w->loops[i], &why) ==
              ERR_NONE);
        w->letters[i].world = w;
    }
    *state = w;
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;

    for (int i = 0; i < LOOPS; i++)
        if (w->loops[i] != NULL)
            env_loop_stop(w->loops[i]);
    env_uv_free(w->env);
    free(w);
    return 0;
}

static void report(struct message *m)
{
    sem_post(&letter_of(m)->world->done);
}

static void hop(struct message *m)
{
    struct letter *l = letter_of(m);

    if (++l->hops == 5000)
        report(m);
    else
        loop_post(l->world->loops[l->hops * l->hops / 7 % 3], m);
}

static void no_wake_up_is_lost(void **state)
{
    struct world *w = *state;

    post(w, 0, 0, hop);
    post(w, 1, 1, hop);
    wait_for(&w->done);
    wait_for(&w->done);
}

static void post_to_all(struct message *m)
{
    for (int i = 1; i < LOOPS; i++)
        post(letter_of(m)->world, i, i, report);
}

static void a_worker_wakes_many_loops(void **state)
{
    struct world *w = *state;

    post(w, 0, 0, post_to_all);
    for (int i = 1; i < LOOPS; i++)
        wait_for(&w->done);
}

static void post_and_stall(struct message *m)
{
    struct world *w = letter_of(m)->world;

    post(w, 1, 1, report);
    report(m);
    wait_for(&w->may_return);
}

static void a_stalled_worker_does_not_hold_up_its_mail(void **state)
{
    struct world *w = *state;

    post(w, 0, 0, post_and_stall);
    wait_for(&w->done);
    wait_for(&w->done);
    sem_post(&w->may_return);
}

static void stop_other_loop(struct message *m)
{
    struct world *w = letter_of(m)->world;

    env_loop_stop(w->loops[2]);
    w->loops[2] = NULL;
    report(m);
}

/* The worker of a link ends the link's helper thread in this way. */
static void a_worker_can_stop_another_loop(void **state)
{
    struct world *w = *state;

    post(w, 0, 0, stop_other_loop);
    wait_for(&w->done);
}

static void mail_for_a_busy_loop_needs_no_signal(void **state)
{
    struct world *w = *state;
    struct uv_env_loop *busy = loop_of(w->loops[2]);
    uint64_t count;

    post(w, 0, 2, post_and_stall);
    wait_for(&w->done);
    wait_for(&w->done);
    (void)!read(busy->wake_fd, &count, sizeof count);
    post(w, 2, 2, report);

    ssize_t size = read(busy->wake_fd, &count, sizeof count);

    sem_post(&w->may_return);
    assert_int_equal(size, -1);
    wait_for(&w->done);
}

static void on_timer(struct loop_timer *t)
{
    CONTAINER_OF(t, struct letter, timer)->world->flag = true;
}

static void repeat_until_timer(struct message *m)
{
    struct world *w = letter_of(m)->world;

    post(w, 0, 0, w->flag ? report : repeat_until_timer);
}

static void move_timer(struct message *m)
{
    struct letter *l = letter_of(m);
    uint64_t now_ns = loop_now_ns(l->world->loops[0]);

    loop_timer_init(&l->timer, l->world->loops[0], on_timer);
    loop_timer_set(&l->timer, now_ns + 3600000 * NS_PER_MS);
    loop_timer_set(&l->timer, now_ns + 60 * NS_PER_MS);
    loop_timer_set(&l->timer, now_ns + 90 * NS_PER_MS);
    repeat_until_timer(m);
}

static void a_moved_timer_fires_at_its_last_deadline_despite_endless_mail(void **state)
{
    struct world *w = *state;
    uint64_t began_ns = monotonic_ns();

    while (!atomic_load(&loop_of(w->loops[0])->is_asleep)) /* its next turn begins after that */
        usleep(1000);
    post(w, 0, 0, move_timer);
    wait_for(&w->done);
    assert_true(monotonic_ns() - began_ns >= 90 * NS_PER_MS);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(no_wake_up_is_lost),
        TEST(a_worker_wakes_many_loops),
        TEST(a_stalled_worker_does_not_hold_up_its_mail),
        TEST(a_worker_can_stop_another_loop),
        TEST(mail_for_a_busy_loop_needs_no_signal),
        TEST(a_moved_timer_fires_at_its_last_deadline_despite_endless_mail),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
