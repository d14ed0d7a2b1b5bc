#include "broker/os/env_uv_threads.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "protocol/base/elapsed.h"

/* The watchdog looks at the loops at this interval, and once more if it has found one in a job. Its
 * wake-ups cost CPU time, so it looks often only for a while after a takeover. */
#define LOOK_NS       UINT64_C(100000000)
#define CONFIRM_NS    UINT64_C(5000000)
#define ALERT_LOOK_NS UINT64_C(10000000)
#define ALERT_NS      UINT64_C(5000000000)
/* After a blocked job, its pool set uses the pool for so many times the job's duration. A disk that
 * blocks again and again then takes only a small part of a loop's time. */
#define DETOUR_FACTOR 50
#define DETOUR_NS_MAX UINT64_C(2000000000)
/* After jobs of this duration, the loop's sockets get a turn. */
#define JOBS_NS UINT64_C(10000000)

struct detour {
    atomic_int blocked_threads;
    _Atomic uint64_t until_ns;
};

struct loop_threads {
    pthread_mutex_t lock;
    pthread_cond_t wake, thread_ended;
    pthread_t watchdog;
    struct list loops;
    bool has_watchdog, is_stopping, is_confirming;
    uint64_t alert_until_ns;
    atomic_bool is_watching; /* LT3; it changes under the lock */
    struct detour detours[POOL_SETS_MAX];
};

static void *run_watchdog(void *arg);

/* ---- a loop's thread ---- */

void loop_threads_submit(struct loop *loop, struct job *j)
{
    struct uv_env_loop *l = loop_of(loop);

    list_push_back(&l->jobs, &j->node);
    if (l->is_in_uv_run)
        uv_stop(&l->uv);
}

static void wake_watchdog(struct loop_threads *t)
{
    pthread_mutex_lock(&t->lock);
    if (!t->has_watchdog)
        t->has_watchdog = pthread_create(&t->watchdog, NULL, run_watchdog, t) == 0;
    atomic_store(&t->is_watching, t->has_watchdog);
    pthread_mutex_unlock(&t->lock);
    pthread_cond_signal(&t->wake);
}

static void report(struct message *m)
{
    struct job *j = CONTAINER_OF(m, struct job, message);

    j->done(j);
}

/* bench/profile/check.py looks for this function by name. */
static __attribute__((noinline)) void send_to_write_thread(struct job *j)
{
    env_pool_submit_to(j->report_to->env, j->pool_set, JOB_WRITE, j);
}

/* Returns false if another thread has taken over the loop. */
static bool run_job(struct uv_env_loop *l, struct job *j, uint64_t began_ns)
{
    struct detour *d = &l->threads->detours[j->pool_set];

    if (atomic_load(&d->blocked_threads) > 0 || began_ns < atomic_load(&d->until_ns)) { /* LT2 */
        send_to_write_thread(j);
        return true;
    }
    l->job_pool_set = j->pool_set;

    uint64_t serial = atomic_fetch_add(&l->job_serial, 1) + 1;

    if (!atomic_load(&l->threads->is_watching))
        wake_watchdog(l->threads);
    j->work(j);

    uint64_t now_ns = monotonic_ns(), took_ns = elapsed_ns(now_ns, began_ns);

    if (atomic_compare_exchange_strong(&l->job_serial, &serial, serial + 1)) { /* LT1 */
        j->cost_ns = took_ns;
        j->done(j);
        return true;
    }
    atomic_store(&d->until_ns, now_ns + MIN(took_ns * DETOUR_FACTOR, DETOUR_NS_MAX));
    atomic_fetch_sub(&d->blocked_threads, 1);
    j->message.run = report;
    loop_post(&l->loop, &j->message);
    return false;
}

static bool run_jobs(struct uv_env_loop *l)
{
    for (uint64_t until_ns = 0; !list_empty(&l->jobs);) {
        uint64_t now_ns = monotonic_ns();

        if (until_ns == 0)
            until_ns = now_ns + JOBS_NS;
        if (now_ns >= until_ns)
            break;
        turn_enter(l);
        if (!run_job(l, list_entry(list_pop_front(&l->jobs), struct job, node), now_ns))
            return false;
    }
    return true;
}

static void run_loop(struct uv_env_loop *l)
{
    for (bool is_alive = true; is_alive && run_jobs(l);) {
        l->is_in_uv_run = true;
        is_alive = uv_run(&l->uv, list_empty(&l->jobs) ? UV_RUN_DEFAULT : UV_RUN_NOWAIT) != 0;
        l->is_in_uv_run = false;
    }
}

static void own_loop(struct uv_env_loop *l)
{
    atomic_store(&l->self, pthread_self());
    atomic_store(&l->thread_id, gettid());
    (void)pthread_setname_np(pthread_self(), l->name);
}

/* Each thread joins the one that has ended before it, and loop_threads_join() joins the last. */
static void *end_thread(struct uv_env_loop *l)
{
    struct loop_threads *t = l->threads;

    pthread_mutex_lock(&t->lock);

    bool joins = l->has_ended_thread;
    pthread_t previous = l->ended_thread;

    l->has_ended_thread = true;
    l->ended_thread = pthread_self();
    l->thread_count--;
    pthread_cond_broadcast(&t->thread_ended);
    pthread_mutex_unlock(&t->lock);
    if (joins)
        pthread_join(previous, NULL);
    return NULL;
}

static void *run_first_thread(void *arg)
{
    struct uv_env_loop *l = arg;

    own_loop(l);
    turn_enter(l);
    if (l->on_start != NULL)
        l->on_start(&l->loop, l->start_ctx);
    uv_sem_post(&l->started);
    run_loop(l);
    return end_thread(l);
}

/* The former thread cannot end while this one holds the lock. */
static void *run_successor(void *arg)
{
    struct uv_env_loop *l = arg;

    pthread_mutex_lock(&l->threads->lock);

    uint64_t serial = l->blocked_serial;
    bool takes_over = atomic_compare_exchange_strong(&l->job_serial, &serial, serial + 1); /* LT1 */

    if (takes_over) {
        atomic_fetch_add(&l->threads->detours[l->job_pool_set].blocked_threads, 1);
        (void)pthread_setname_np(atomic_load(&l->self), "fluxmq-blocked");
        own_loop(l);
    }
    pthread_mutex_unlock(&l->threads->lock);
    if (takes_over)
        run_loop(l);
    return end_thread(l);
}

/* The file has the thread's CPU time, then its time on a run queue, and then a count. */
uint64_t env_uv_thread_delay_ns(void)
{
    char text[80] = "";
    int fd = open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return 0;
    (void)!read(fd, text, sizeof text - 1);
    (void)close(fd);

    const char *second = strchr(text, ' ');

    return second != NULL ? strtoull(second, NULL, 10) : 0;
}

/* ---- the watchdog; it holds the lock unless it waits ---- */

/* A thread that only lacks CPU time gains nothing from a successor. Returns false without /proc. */
static bool is_runnable(pid_t thread_id)
{
    char path[48], text[64] = "";

    (void)snprintf(path, sizeof path, "/proc/self/task/%d/stat", (int)thread_id);

    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return false;
    (void)!read(fd, text, sizeof text - 1);
    (void)close(fd);
    return strstr(text, ") R ") != NULL;
}

static void replace_thread(struct uv_env_loop *l, uint64_t serial)
{
    pthread_t thread;

    if (l->blocked_serial == serial || is_runnable(atomic_load(&l->thread_id)) ||
        pthread_create(&thread, NULL, run_successor, l) != 0)
        return;
    l->blocked_serial = serial;
    l->thread_count++;
    l->threads->alert_until_ns = monotonic_ns() + ALERT_NS;
}

/* Returns the time until the next look, or 0 if no loop has run a job since the last one. */
static uint64_t look_at_loops(struct loop_threads *t)
{
    bool has_run = false, is_running = false;

    list_for_each (n, &t->loops) {
        struct uv_env_loop *l = list_entry(n, struct uv_env_loop, in_threads);
        uint64_t serial = atomic_load(&l->job_serial);

        if (serial % 2 == 1 && serial == l->seen_serial)
            replace_thread(l, serial);
        is_running = is_running || serial % 2 == 1;
        has_run = has_run || serial != l->seen_serial;
        l->seen_serial = serial;
    }
    t->is_confirming = is_running && !t->is_confirming;
    if (t->is_confirming)
        return CONFIRM_NS;
    if (!has_run && !is_running)
        return 0;
    return monotonic_ns() < t->alert_until_ns ? ALERT_LOOK_NS : LOOK_NS;
}

static void pause_watchdog(struct loop_threads *t, uint64_t ns)
{
    uint64_t until_ns = monotonic_ns() + ns;
    const struct timespec until = {(time_t)(until_ns / 1000000000u),
                                   (long)(until_ns % 1000000000u)};

    while (!t->is_stopping && pthread_cond_timedwait(&t->wake, &t->lock, &until) == 0)
        continue;
}

static void *run_watchdog(void *arg)
{
    struct loop_threads *t = arg;

    (void)pthread_setname_np(pthread_self(), "fluxmq-watchdog");
    pthread_mutex_lock(&t->lock);
    while (!t->is_stopping) {
        uint64_t pause_ns = look_at_loops(t);

        /* LT3. A loop counts its job and then reads the flag, so one more look must follow. */
        bool was_watching = atomic_exchange(&t->is_watching, pause_ns > 0);

        if (pause_ns > 0)
            pause_watchdog(t, pause_ns);
        else if (!was_watching)
            pthread_cond_wait(&t->wake, &t->lock);
    }
    pthread_mutex_unlock(&t->lock);
    return NULL;
}

/* ---- lifecycle ---- */

void loop_threads_start(struct loop_threads *t, struct uv_env_loop *l)
{
    pthread_t thread;

    l->threads = t;
    l->thread_count = 1;
    list_init(&l->jobs);
    pthread_mutex_lock(&t->lock);
    list_push_back(&t->loops, &l->in_threads);
    pthread_mutex_unlock(&t->lock);
    CHECK(pthread_create(&thread, NULL, run_first_thread, l) == 0);
    uv_sem_wait(&l->started);
}

void loop_threads_join(struct uv_env_loop *l)
{
    struct loop_threads *t = l->threads;

    pthread_mutex_lock(&t->lock);
    while (l->thread_count > 0)
        pthread_cond_wait(&t->thread_ended, &t->lock);
    list_remove(&l->in_threads);
    pthread_mutex_unlock(&t->lock);
    pthread_join(l->ended_thread, NULL);
}

struct loop_threads *loop_threads_new(void)
{
    struct loop_threads *t = xcalloc(1, sizeof *t);
    pthread_condattr_t monotonic;

    CHECK(pthread_condattr_init(&monotonic) == 0);
    CHECK(pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(&t->wake, &monotonic) == 0);
    pthread_condattr_destroy(&monotonic);
    CHECK(pthread_cond_init(&t->thread_ended, NULL) == 0);
    CHECK(pthread_mutex_init(&t->lock, NULL) == 0);
    list_init(&t->loops);
    return t;
}

void loop_threads_free(struct loop_threads *t)
{
    pthread_mutex_lock(&t->lock);
    t->is_stopping = true;
    pthread_cond_signal(&t->wake);
    pthread_mutex_unlock(&t->lock);
    if (t->has_watchdog)
        pthread_join(t->watchdog, NULL);
    pthread_cond_destroy(&t->wake);
    pthread_cond_destroy(&t->thread_ended);
    pthread_mutex_destroy(&t->lock);
    free(t);
}
