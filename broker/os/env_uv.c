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

#include "broker/os/env_uv_internal.h"
#include "broker/os/env_uv_mutex.h"
#include "broker/os/env_uv_pool.h"
#include "broker/os/env_uv_resolver.h"
#include "storage/os/disk_posix.h"

#define MAIL_NS 10000000u /* of a turn */

struct env_uv {
    struct env env;
    struct pools *pools;
    struct resolver *resolver;
};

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
    pools_submit(CONTAINER_OF(env, struct env_uv, env)->pools, class, j);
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

static void on_check(uv_check_t *h)
{
    turn_end(h->data);
}

/* ---- messages ---- */

/* Under the lock. True: the caller must send_signal(). */
static bool claim_signal(struct uv_env_loop *l)
{
    bool first = !l->signalled;

    l->signalled = true;
    return first;
}

/* Brings the loop to on_wake(), which alone takes mail from now on: the loop may end with what it
 * takes, and the sender needs it until here.
 *
 * Not uv_async_send(): whoever that wakes spins until the sender is back from its write, and when
 * they share a core the sender cannot run meanwhile. */
static void send_signal(const struct uv_env_loop *l)
{
    const uint64_t one = 1;

    CHECK(write(l->wake_fd, &one, sizeof one) == sizeof one);
}

/* Sockets have their turn: what is left after MAIL_NS comes first the next time. */
static void run_all(struct uv_env_loop *l, struct list *messages)
{
    uint64_t began_ns = monotonic_ns(); /* the turn may have begun with long work for sockets */

    for (struct list_node *n; (n = list_pop_front(messages)) != NULL;) {
        struct message *m = list_entry(n, struct message, node);

        m->run(m);
        if (list_empty(messages) || l->stopping || monotonic_ns() - began_ns < MAIL_NS)
            continue;
        pthread_mutex_lock(&l->lock);
        list_splice_back(messages, &l->mailbox);
        list_splice_back(&l->mailbox, messages);
        pthread_mutex_unlock(&l->lock);
        l->own_mail = true;
    }
}

static void on_wake(uv_poll_t *h, int status, int events)
{
    struct uv_env_loop *l = h->data;
    struct list batch;
    uint64_t count;

    (void)status;
    (void)events;
    CHECK(read(l->wake_fd, &count, sizeof count) == sizeof count);
    turn_enter(l);
    l->own_mail = false;
    list_init(&batch);
    pthread_mutex_lock(&l->lock);
    l->signalled = false;
    list_splice_back(&batch, &l->mailbox);
    pthread_mutex_unlock(&l->lock);
    run_all(l, &batch);
}

/* What the loop has posted to itself needs no signal; while one is on its way all waits for that.
 */
static void take_own_mail(struct uv_env_loop *l)
{
    struct list batch;

    turn_enter(l);
    l->own_mail = false;
    list_init(&batch);
    pthread_mutex_lock(&l->lock);
    if (!l->signalled)
        list_splice_back(&batch, &l->mailbox);
    pthread_mutex_unlock(&l->lock);
    run_all(l, &batch);
}

/* Before the loop sleeps: what timers did is a turn as well, and so is what it has told itself.
 * What that brings comes after the sockets. */
static void on_prepare(uv_prepare_t *h)
{
    struct uv_env_loop *l = h->data;

    turn_end(l);
    atomic_store_explicit(&l->turn_began_ns, 0, memory_order_relaxed);
    if (!l->own_mail)
        return;
    take_own_mail(l);
    turn_end(l);
    atomic_store_explicit(&l->turn_began_ns, 0, memory_order_relaxed);
    if (!l->own_mail)
        return;
    pthread_mutex_lock(&l->lock);

    bool signal = claim_signal(l);

    pthread_mutex_unlock(&l->lock);
    if (signal)
        send_signal(l);
}

static void uv_loop_post(struct loop *loop, struct message *m)
{
    struct uv_env_loop *l = loop_of(loop);
    bool own = pthread_equal(pthread_self(), l->self);

    pthread_mutex_lock(&l->lock);
    list_push_back(&l->mailbox, &m->node);

    bool signal = !own && claim_signal(l);

    pthread_mutex_unlock(&l->lock);
    if (own)
        l->own_mail = true;
    else if (signal)
        send_signal(l);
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

    if (n == NULL) {
        uv_timer_stop(&l->timer);
        return;
    }

    uint64_t now = monotonic_ns();
    uint64_t wait_ms = n->key <= now ? 0 : (n->key - now + 999999) / 1000000;

    uv_update_time(&l->uv);
    uv_timer_start(&l->timer, on_timer, wait_ms, 0);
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
    if (heap_min(&l->timers) == n)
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

static void *loop_thread(void *arg)
{
    struct uv_env_loop *l = arg;

    l->self = pthread_self();
    pthread_setname_np(l->self, l->name);
    turn_enter(l);
    if (l->on_start != NULL)
        l->on_start(&l->loop, l->start_ctx);
    uv_sem_post(&l->started);
    uv_run(&l->uv, UV_RUN_DEFAULT);
    return NULL;
}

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
    pthread_join(l->thread, NULL);
    CHECK(uv_loop_close(&l->uv) == 0); /* fails when a stream or timer of its own was left open */
    close(l->wake_fd);
    heap_deinit(&l->timers);
    pthread_mutex_destroy(&l->lock);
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
};

static enum err env_uv_loop_new(struct env *env, const char *name,
                                void (*on_start)(struct loop *loop, void *ctx), void *ctx,
                                struct loop **out, struct errmsg *why)
{
    struct uv_env_loop *l = xcalloc(1, sizeof *l);

    l->loop.ops = &uv_loop_ops;
    l->loop.env = env;
    (void)snprintf(l->name, sizeof l->name, "%s", name);
    l->loop.name = l->name;
    l->on_start = on_start;
    l->start_ctx = ctx;
    list_init(&l->mailbox);
    list_init(&l->lookups);
    heap_init(&l->timers);
    CHECK(pthread_mutex_init(&l->lock, NULL) == 0);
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
    CHECK(uv_timer_init(&l->uv, &l->timer) == 0);
    l->wake.data = l->prepare.data = l->check.data = l->timer.data = l;
    uv_poll_start(&l->wake, UV_READABLE, on_wake);
    uv_prepare_start(&l->prepare, on_prepare);
    uv_check_start(&l->check, on_check);

    rv = pthread_create(&l->thread, NULL, loop_thread, l);
    CHECK(rv == 0);
    uv_sem_wait(&l->started);
    *out = &l->loop;
    return ERR_NONE;

fail:
    uv_sem_destroy(&l->started);
    pthread_mutex_destroy(&l->lock);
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
    e->env.disk = &disk_posix_ops;
    if (pools_new(pool_threads, &e->pools, why) != ERR_NONE) {
        free(e);
        return ERR_IO;
    }
    e->resolver = resolver_new(env_random_u64(&e->env));
    *out = &e->env;
    return ERR_NONE;
}

void env_uv_free(struct env *env)
{
    struct env_uv *e = CONTAINER_OF(env, struct env_uv, env);

    pools_free(e->pools);
    resolver_free(e->resolver);
    free(e);
}
