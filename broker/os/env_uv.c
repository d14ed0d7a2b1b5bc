#include "broker/os/env_uv.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#include "broker/os/cli_machine.h"
#include "broker/os/env_uv_internal.h"
#include "broker/os/env_uv_mutex.h"
#include "broker/os/env_uv_pool.h"
#include "broker/os/env_uv_resolver.h"
#include "broker/os/env_uv_threads.h"
#include "storage/os/disk_posix.h"

#define MAIL_NS 10000000u /* of a turn */
/* For so long, mail that causes more mail runs without a look at the sockets. */
#define MAIL_CHAIN_NS 100000u
/* A libuv timer that is further away than this may stay armed too early. */
#define TIMER_FAR_NS 50000000u

struct env_uv {
    struct env env;
    struct pools *pools;
    atomic_uint loop_count;
    struct loop_threads *loop_threads;
    struct resolver *resolver;
    struct disk_ops disk;
};

static uint64_t dirty_limit(struct env *env, const char *path)
{
    (void)env;
    return cli_dirty_limit(path);
}

/* ---- clock and randomness ---- */

static uint64_t env_uv_now_ns(struct env *env)
{
    (void)env;
    return monotonic_ns();
}

static uint64_t env_uv_thread_cpu_ns(struct env *env)
{
    struct timespec t;

    (void)env;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t) == 0);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static int64_t env_uv_unix_ms(struct env *env)
{
    struct timespec t;

    (void)env;
    clock_gettime(CLOCK_REALTIME, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static void env_uv_random(struct env *env, void *out, size_t size)
{
    uint8_t *p = out;

    (void)env;
    while (size > 0) {
        ssize_t n = getrandom(p, size, 0);

        CHECK(n > 0 || errno == EINTR);
        if (n > 0) {
            p += n;
            size -= (size_t)n;
        }
    }
}

/* ---- the pool ---- */

static void env_uv_pool_submit(struct env *env, enum job_class class, struct job *j)
{
    unsigned origin = j->report_to != NULL ? loop_of(j->report_to)->number : 0;

    pools_submit(CONTAINER_OF(env, struct env_uv, env)->pools, class, origin, j);
}

/* ---- loops ---- */

static void turn_end(struct uv_env_loop *l)
{
    if (l->ran) {
        l->ran = false;
        if (l->turn_end != NULL)
            l->turn_end(l->turn_end_ctx);
    }
}

/* The jobs of loop_submit() belong to the turn, so that its responses leave together. */
static void on_check(uv_check_t *h)
{
    struct uv_env_loop *l = h->data;

    if (list_empty(&l->jobs))
        turn_end(l);
}

/* ---- messages ----
 *
 * ML1  A loop never sleeps on its mail. It sets `is_asleep` and then reads `has_mail`, and a poster
 *      does the reverse, so at least one sees the other. Mail for a busy loop costs no system call.
 * ML2  A loop is not freed while `wakers` counts a poster, for it may take the mail unwoken and
 *      end.
 */

/* uv_async_send() is not used. The thread that it wakes spins until the sender is back from its
 * write, and if they share a core, the sender cannot run meanwhile. */
static void wake(struct uv_env_loop *l)
{
    static const uint64_t one = 1;

    if (atomic_load(&l->has_mail) && atomic_exchange(&l->is_asleep, false))
        CHECK(write(l->wake_fd, &one, sizeof one) == sizeof one);
}

static void uv_loop_post(struct loop *loop, struct message *m)
{
    struct uv_env_loop *l = loop_of(loop);

    atomic_fetch_add(&l->wakers, 1);
    env_uv_mutex_lock(&l->lock);
    if (list_empty(&l->mailbox))
        atomic_store(&l->has_mail, true);
    list_push_back(&l->mailbox, &m->node);
    env_uv_mutex_unlock(&l->lock);
    /* The thread is compared only now, because a job's thread can lose the loop at any moment. */
    if (!pthread_equal(pthread_self(), atomic_load(&l->self)))
        wake(l);
    atomic_fetch_sub(&l->wakers, 1);
}

/* Sockets have their turn: what is left after MAIL_NS comes first the next time. */
static void run_mail(struct uv_env_loop *l)
{
    bool begins_turn = atomic_load_explicit(&l->turn_began_ns, memory_order_relaxed) == 0;
    struct list messages;

    turn_enter(l);
    list_init(&messages);
    env_uv_mutex_lock(&l->lock);
    list_splice_back(&messages, &l->mailbox);
    atomic_store_explicit(&l->has_mail, false, memory_order_relaxed);
    env_uv_mutex_unlock(&l->lock);

    uint64_t began_ns = begins_turn ? l->now_ns : monotonic_ns();

    for (struct list_node *n; (n = list_pop_front(&messages)) != NULL;) {
        struct message *m = list_entry(n, struct message, node);

        m->run(m);
        if (list_empty(&messages) || l->stopping || monotonic_ns() - began_ns < MAIL_NS)
            continue;
        env_uv_mutex_lock(&l->lock);
        list_splice_back(&messages, &l->mailbox);
        list_splice_back(&l->mailbox, &messages);
        atomic_store(&l->has_mail, true);
        env_uv_mutex_unlock(&l->lock);
    }
}

static void on_wake(uv_poll_t *h, UNUSED int status, UNUSED int events)
{
    struct uv_env_loop *l = h->data;
    uint64_t count;

    CHECK(read(l->wake_fd, &count, sizeof count) == sizeof count);
    if (atomic_load(&l->has_mail))
        run_mail(l);
}

static void on_idle(uv_idle_t *h)
{
    uv_idle_stop(h);
}

static void timers_update(struct uv_env_loop *l);

/* Runs before the loop sleeps. What timers did is a turn as well, and so is each round of mail. */
static void on_prepare(uv_prepare_t *h)
{
    struct uv_env_loop *l = h->data;
    uint64_t until_ns = 0;

    for (;;) {
        turn_end(l);
        atomic_store_explicit(&l->turn_began_ns, 0, memory_order_relaxed);
        if (l->stopping && uv_is_closing((uv_handle_t *)h))
            return;
        if (!atomic_load(&l->has_mail)) {
            atomic_store(&l->is_asleep, true);
            if (!atomic_load(&l->has_mail)) /* ML1 */
                break;
        }
        if (until_ns != 0 && monotonic_ns() >= until_ns) {
            uv_idle_start(&l->idle, on_idle);
            break;
        }
        run_mail(l);
        if (until_ns == 0)
            until_ns = l->now_ns + MAIL_CHAIN_NS;
    }
    if (until_ns != 0) /* or else timers would be late by the time that the mail took */
        uv_update_time(&l->uv);
    timers_update(l);
}

static uint64_t uv_loop_now_ns(const struct loop *loop)
{
    const struct uv_env_loop *l = loop_of(loop);

    return l->now_ns != 0 ? l->now_ns : monotonic_ns();
}

static void uv_loop_on_turn_end(struct loop *loop, void (*fn)(void *ctx), void *ctx)
{
    loop_of(loop)->turn_end = fn;
    loop_of(loop)->turn_end_ctx = ctx;
}

static uint64_t uv_loop_turn_began(const struct loop *loop)
{
    return atomic_load_explicit(&loop_of(loop)->turn_began_ns, memory_order_relaxed);
}

/* ---- timers: one heap and one libuv timer a loop ---- */

static struct heap_node *timer_node(const struct loop_timer *t)
{
    _Static_assert(sizeof(struct heap_node) <= sizeof t->storage, "timer storage");
    return (struct heap_node *)(uintptr_t)t->storage;
}

static void on_timer(uv_timer_t *h);

static void timers_arm(struct uv_env_loop *l)
{
    struct heap_node *n = heap_min(&l->timers);

    l->armed_ns = n != NULL ? n->key : 0;
    if (n == NULL) {
        uv_timer_stop(&l->timer);
        return;
    }

    uint64_t now = monotonic_ns();
    uint64_t wait_ms = n->key <= now ? 0 : (n->key - now + 999999) / 1000000;

    uv_update_time(&l->uv);
    uv_timer_start(&l->timer, on_timer, wait_ms, 0);
}

/* A turn sets and stops many timers, so libuv's timer follows them only before the loop polls.
 * Most requests end long before their timeouts, each of which is later than the one before. */
static void timers_update(struct uv_env_loop *l)
{
    const struct heap_node *n = heap_min(&l->timers);

    if (n != NULL &&
        (n->key < l->armed_ns || (n->key > l->armed_ns && l->armed_ns <= l->now_ns + TIMER_FAR_NS)))
        timers_arm(l);
}

static void on_timer(uv_timer_t *h)
{
    struct uv_env_loop *l = h->data;
    struct heap_node *n;

    turn_enter(l);

    /* Fresh, so that a timer that is set again from loop_now_ns() is not due at once. */
    uint64_t now = l->now_ns = monotonic_ns();

    while ((n = heap_min(&l->timers)) != NULL && n->key <= now) {
        struct loop_timer *t =
            (struct loop_timer *)(void *)((char *)n - offsetof(struct loop_timer, storage));

        heap_remove(&l->timers, n);
        t->fire(t);
    }
    timers_arm(l);
}

static void uv_timer_init_(struct loop_timer *t)
{
    heap_node_init(timer_node(t));
}

static void uv_timer_set_(struct loop_timer *t, uint64_t deadline_ns)
{
    struct uv_env_loop *l = loop_of(t->loop);
    struct heap_node *n = timer_node(t);

    if (heap_contains(n))
        heap_remove(&l->timers, n);
    heap_push(&l->timers, n, deadline_ns);
    if (deadline_ns <= l->now_ns) /* it need not wait for another poll */
        timers_arm(l);
}

static void uv_timer_stop_(struct loop_timer *t)
{
    if (heap_contains(timer_node(t)))
        heap_remove(&loop_of(t->loop)->timers, timer_node(t));
}

static bool uv_timer_is_set_(const struct loop_timer *t)
{
    return heap_contains(timer_node(t));
}

/* ---- life of a loop ---- */

static void on_stop_message(struct message *m)
{
    struct uv_env_loop *l = CONTAINER_OF(m, struct uv_env_loop, stop_message);

    l->stopping = true;
    env_uv_end_lookups(l);
    if (l->attempts > 0)
        return;
    uv_close((uv_handle_t *)&l->wake, NULL);
    uv_close((uv_handle_t *)&l->prepare, NULL);
    uv_close((uv_handle_t *)&l->check, NULL);
    uv_close((uv_handle_t *)&l->idle, NULL);
    uv_close((uv_handle_t *)&l->timer, NULL);
}

void env_uv_attempt_over(struct uv_env_loop *l)
{
    if (--l->attempts == 0 && l->stopping)
        on_stop_message(&l->stop_message);
}

static void uv_loop_stop(struct loop *loop)
{
    struct uv_env_loop *l = loop_of(loop);

    l->stop_message.run = on_stop_message;
    loop_post(loop, &l->stop_message);
    loop_threads_join(l);
    while (atomic_load(&l->wakers) > 0) /* ML2 */
        uv_sleep(1);
    CHECK(uv_loop_close(&l->uv) == 0); /* fails when a stream or timer of its own was left open */
    close(l->wake_fd);
    heap_deinit(&l->timers);
    env_uv_mutex_deinit(&l->lock);
    uv_sem_destroy(&l->started);
    free(l);
}

static const struct loop_ops uv_loop_ops = {
    .stop = uv_loop_stop,
    .post = uv_loop_post,
    .now_ns = uv_loop_now_ns,
    .on_turn_end = uv_loop_on_turn_end,
    .turn_began_ns = uv_loop_turn_began,
    .timer_init = uv_timer_init_,
    .timer_set = uv_timer_set_,
    .timer_stop = uv_timer_stop_,
    .timer_is_set = uv_timer_is_set_,
    .listen = env_uv_listen,
    .connect = env_uv_connect,
    .connect_cancel = env_uv_connect_cancel,
    .lookup = env_uv_lookup,
    .submit = loop_threads_submit,
};

static enum err env_uv_loop_new(struct env *env, const char *name,
                                void (*on_start)(struct loop *loop, void *ctx), void *ctx,
                                struct loop **out, struct errmsg *why)
{
    struct uv_env_loop *l = xcalloc(1, sizeof *l);

    l->loop.ops = &uv_loop_ops;
    l->loop.env = env;
    l->number = atomic_fetch_add(&CONTAINER_OF(env, struct env_uv, env)->loop_count, 1);
    (void)snprintf(l->name, sizeof l->name, "%s", name);
    l->loop.name = l->name;
    l->on_start = on_start;
    l->start_ctx = ctx;
    list_init(&l->mailbox);
    list_init(&l->lookups);
    heap_init(&l->timers);
    env_uv_mutex_init(&l->lock);
    CHECK(uv_sem_init(&l->started, 0) == 0);

    int rv = uv_loop_init(&l->uv);

    if (rv != 0) {
        errmsg_set(why, "cannot create an event loop: %s", uv_strerror(rv));
        goto fail;
    }
    l->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    CHECK(l->wake_fd >= 0);
    CHECK(uv_poll_init(&l->uv, &l->wake, l->wake_fd) == 0);
    CHECK(uv_prepare_init(&l->uv, &l->prepare) == 0);
    CHECK(uv_check_init(&l->uv, &l->check) == 0);
    CHECK(uv_idle_init(&l->uv, &l->idle) == 0);
    CHECK(uv_timer_init(&l->uv, &l->timer) == 0);
    l->wake.data = l->prepare.data = l->check.data = l->timer.data = l;
    uv_poll_start(&l->wake, UV_READABLE, on_wake);
    uv_prepare_start(&l->prepare, on_prepare);
    uv_check_start(&l->check, on_check);

    loop_threads_start(CONTAINER_OF(env, struct env_uv, env)->loop_threads, l);
    *out = &l->loop;
    return ERR_NONE;

fail:
    uv_sem_destroy(&l->started);
    env_uv_mutex_deinit(&l->lock);
    free(l);
    return ERR_IO;
}

struct uv_loop_s *env_uv_loop(struct loop *loop)
{
    return &loop_of(loop)->uv;
}

/* ---- the env ---- */

static const struct env_ops env_uv_ops = {
    .now_ns = env_uv_now_ns,
    .unix_ms = env_uv_unix_ms,
    .thread_cpu_ns = env_uv_thread_cpu_ns,
    .random = env_uv_random,
    .mutex_init = env_uv_mutex_init,
    .mutex_deinit = env_uv_mutex_deinit,
    .mutex_lock = env_uv_mutex_lock,
    .mutex_unlock = env_uv_mutex_unlock,
    .loop_new = env_uv_loop_new,
    .pool_submit = env_uv_pool_submit,
};

struct resolver *env_uv_resolver(struct env *env)
{
    return env != NULL && env->ops == &env_uv_ops ? CONTAINER_OF(env, struct env_uv, env)->resolver
                                                  : NULL;
}

enum err env_uv_new(int pool_threads, struct env **out, struct errmsg *why)
{
    struct env_uv *e = xcalloc(1, sizeof *e);

    e->env.ops = &env_uv_ops;
    e->disk = disk_posix_ops;
    e->disk.dirty_limit = dirty_limit;
    e->env.disk = &e->disk;
    if (pools_new(pool_threads, &e->pools, why) != ERR_NONE) {
        free(e);
        return ERR_IO;
    }
    e->loop_threads = loop_threads_new();
    e->resolver = resolver_new(env_random_u64(&e->env));
    *out = &e->env;
    return ERR_NONE;
}

void env_uv_free(struct env *env)
{
    struct env_uv *e = CONTAINER_OF(env, struct env_uv, env);

    pools_free(e->pools);
    loop_threads_free(e->loop_threads);
    resolver_free(e->resolver);
    free(e);
}
