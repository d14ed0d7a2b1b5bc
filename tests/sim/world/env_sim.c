#include "tests/sim/world/env_sim.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/heap.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/name_server.h"

#define UNIX_MS_BEGIN     1750000000000 /* the wall clock at virtual time 0 */
#define COST_LEAST_NS     SIM_US(2)     /* of a turn or a job */
#define COST_MOST_NS      SIM_US(50)
#define TIMER_LATE_NS     SIM_MS(1)
#define CLOCK_READ_NS     100
#define PREEMPTED_NS      SIM_MS(2)
#define PREEMPTED_ONE_IN  2048 /* reads of a clock */
#define STARVED_NS        SIM_MS(60)
#define TURNS_MAX         12000 /* in a second: who never sleeps has about 40,000 */
#define READS_CUT_ONE_IN  8
#define FILE_SEND_BYTES   ((size_t)32 << 10)
#define ACCEPTS_PER_EVENT 64
#define HANGUPS_ONE_IN    8 /* of the resets are told as such */

/* What a fiber of the process is to the product. */
struct thread {
    struct fiber *fiber;
    struct sim_loop *loop; /* NULL: a pool thread, or the main one */
    int held;              /* locks */
    bool is_worker, is_write_blocked;
    uint64_t invented_cpu_ns, invented_at_ns;
};

struct pool {
    struct list jobs;
    struct list idle; /* struct pool_thread */
    const char *name;
    enum job_class class;
    int busy, thread_count;
};

struct pool_thread {
    struct list_node node;
    struct env_sim *env;
    struct pool *pool;
    struct fiber *fiber;
};

struct env_sim {
    struct env env;
    struct env_sim_options o;
    struct sim *sim;
    struct name_client *names;
    struct pool *pool_sets[POOL_SETS_MAX]; /* each has JOB_CLASSES pools, or is NULL */
    int unfinished_reads;                  /* of JOB_READ */
    uint64_t reads_began_ns, reads_ended_ns, slow_reads_ended_ns;
    int unfinished_jobs;
    struct fiber *drainer;  /* waits until there are none */
    int held;               /* locks, of all threads */
    int held_in_disk_waits; /* those of them whose threads wait for the disk */
    struct list lock_waiters;
    struct pool loop_jobs; /* its threads stand for those of the loops while they run jobs */
    int blocked_jobs[POOL_SETS_MAX];
    bool starved, draining;
};

/* Something that a loop looks at: a stream or a listener. */
struct source {
    struct list_node node; /* in the loop's `ready` or `closed` */
    struct sim_loop *loop; /* NULL: not attached */
    unsigned (*events)(const struct source *s);
    void (*run)(struct source *s, unsigned events);
    bool closed;
};

struct sim_loop {
    struct loop loop;
    struct env_sim *env;
    struct fiber *fiber;
    struct list mailbox;
    struct list jobs;          /* of loop_submit() */
    struct loop_job *job;      /* the one that it waits for, or NULL */
    struct list ready, closed; /* sources; a closed one is freed when the turn is over */
    struct heap timers;
    int source_count;
    uint64_t now_ns, turn_began_ns;
    uint64_t turns_since_ns; /* the second in which turns are counted */
    int turns;
    void (*turn_end)(void *ctx);
    void *turn_end_ctx;
    void (*on_start)(struct loop *loop, void *ctx);
    void *start_ctx;
    struct message stop;
    bool started, stopping, over;
    struct fiber *waiter; /* for the start, or the end */
    char name[24];
};

static struct env_sim *of(struct env *env)
{
    return CONTAINER_OF(env, struct env_sim, env);
}

struct sim *env_sim_sim(struct env *env)
{
    return of(env)->sim;
}

struct process *env_sim_process(struct env *env)
{
    return of(env)->o.process;
}

struct disk *env_sim_disk(struct env *env)
{
    return of(env)->o.disk;
}

bool env_sim_is_inside(struct env *env)
{
    const struct fiber *f = fiber_current(of(env)->sim);

    return f != NULL && fiber_process(f) == of(env)->o.process;
}

/* NULL: called from outside of the process, by an oracle. */
static struct thread *thread_of(struct env *env)
{
    struct fiber *f = fiber_current(of(env)->sim);
    struct thread *t;

    if (!env_sim_is_inside(env))
        return NULL;
    t = fiber_local(f);
    if (t == NULL) {
        t = xcalloc(1, sizeof *t);
        t->fiber = f;
        fiber_set_local(f, t);
    }
    return t;
}

struct loop *env_sim_current_loop(struct env *env)
{
    const struct thread *t = thread_of(env);

    return t != NULL && t->loop != NULL ? &t->loop->loop : NULL;
}

bool env_sim_is_worker(struct env *env)
{
    const struct thread *t = thread_of(env);

    return t != NULL && t->is_worker;
}

bool env_sim_is_quiet(struct env *env)
{
    return of(env)->held == 0;
}

bool env_sim_has_short_locks_free(struct env *env)
{
    return of(env)->held == of(env)->held_in_disk_waits;
}

void env_sim_wait_for_disk(struct env *env, uint64_t ns)
{
    const struct thread *t = thread_of(env);

    of(env)->held_in_disk_waits += t->held;
    fiber_sleep(of(env)->sim, ns);
    of(env)->held_in_disk_waits -= t->held;
}

void env_sim_block(struct env *env, uint64_t ns)
{
    const struct thread *t = thread_of(env);

    if (t == NULL || ns == 0)
        return;
    of(env)->held -= t->held;
    fiber_sleep(of(env)->sim, ns);
    of(env)->held += t->held;
}

void env_sim_set_write_blocked(struct env *env, bool is_blocked)
{
    thread_of(env)->is_write_blocked = is_blocked;
}

void env_sim_starve(struct env *env, bool on)
{
    of(env)->starved = on;
}

uint64_t env_sim_invent_cpu_ns(struct env *env)
{
    struct thread *t = thread_of(env);
    struct sim *s = of(env)->sim;
    uint64_t now_ns = sim_now(s), period_ns = now_ns - t->invented_at_ns;
    bool is_heavy = now_ns / SIM_S(8) % 3 != 1;

    t->invented_cpu_ns += sim_below(s, DICE_SCHEDULE, period_ns / (is_heavy ? 1 : 50) + 1);
    t->invented_at_ns = now_ns;
    return t->invented_cpu_ns;
}

static void yield(struct env *env)
{
    if (env_sim_is_inside(env))
        fiber_yield_point(of(env)->sim);
}

/* ---- clock and randomness ---- */

/* No two reads of a clock give the same time, even within a turn. Now and then the thread was
 * preempted, so that the milliseconds differ too. */
static void let_time_pass(struct env *env)
{
    struct sim *s = of(env)->sim;

    if (!env_sim_is_inside(env))
        return;

    bool is_preempted = sim_below(s, DICE_CLOCK, PREEMPTED_ONE_IN) == 0;

    sim_spend(s, 1 + sim_below(s, DICE_CLOCK, is_preempted ? PREEMPTED_NS : CLOCK_READ_NS));
}

static uint64_t sim_now_ns(struct env *env)
{
    let_time_pass(env);
    return sim_now(of(env)->sim) + SIM_S(1); /* never 0 */
}

static int64_t sim_unix_ms(struct env *env)
{
    let_time_pass(env);
    return UNIX_MS_BEGIN + (int64_t)(sim_now(of(env)->sim) / 1000000) + *of(env)->o.skew_ms;
}

/* The clock of the process to that of the run. */
static uint64_t run_time(uint64_t env_ns)
{
    return env_ns > SIM_S(1) ? env_ns - SIM_S(1) : 0;
}

static void sim_random_bytes(struct env *env, void *out, size_t size)
{
    uint8_t *p = out;

    while (size > 0) {
        uint64_t v = sim_random(of(env)->sim, DICE_NODE);
        size_t n = MIN(size, sizeof v);

        for (size_t i = 0; i < n; i++)
            p[i] = (uint8_t)(v >> (8 * i));
        p += n;
        size -= n;
    }
    yield(env);
}

uint64_t env_sim_turn_began(struct env *env)
{
    const struct thread *t = thread_of(env);

    return t != NULL && t->loop != NULL ? run_time(t->loop->turn_began_ns) : 0;
}

/* ---- locks ---- */

struct lock_waiter {
    struct list_node node;
    const struct mutex *mutex;
    struct fiber *fiber;
};

static struct lock_waiter *first_waiter(const struct mutex *m)
{
    list_for_each (n, &of(m->env)->lock_waiters) {
        struct lock_waiter *w = list_entry(n, struct lock_waiter, node);

        if (w->mutex == m)
            return w;
    }
    return NULL;
}

static void sim_mutex_init(struct mutex *m)
{
    m->owner = NULL;
}

static void sim_mutex_deinit(struct mutex *m)
{
    if (m->owner != NULL || first_waiter(m) != NULL)
        sim_violation(of(m->env)->sim, "V2", "a lock is destroyed while it is held or waited for");
}

static void sim_mutex_lock(struct mutex *m)
{
    struct env_sim *e = of(m->env);
    struct thread *t = thread_of(m->env);

    if (t == NULL) { /* an oracle; it has asked env_sim_is_quiet() */
        CHECK(m->owner == NULL);
        return;
    }
    fiber_yield_point(e->sim);
    if (m->owner == t)
        sim_violation(e->sim, "V2", "a lock is taken again by the thread that holds it");
    while (m->owner != NULL) {
        struct lock_waiter w = {.mutex = m, .fiber = t->fiber};

        if (t->loop != NULL && ((const struct thread *)m->owner)->is_write_blocked)
            sim_violation(e->sim, "V3", "loop %s waits for the lock of a blocked write",
                          t->loop->name);
        list_push_back(&e->lock_waiters, &w.node);
        /* If the owner waits for the disk, so does this thread. If it does not, its own lock still
         * counts as a short one. */
        e->held_in_disk_waits += t->held;
        while (list_linked(&w.node)) /* until unlock takes it out */
            (void)fiber_sleep_until(e->sim, UINT64_MAX);
        e->held_in_disk_waits -= t->held;
    }
    m->owner = t;
    t->held++;
    e->held++;
}

static void sim_mutex_unlock(struct mutex *m)
{
    struct env_sim *e = of(m->env);
    struct thread *t = thread_of(m->env);

    if (t == NULL)
        return;
    if (m->owner != t)
        sim_violation(e->sim, "V2", "a lock is released by a thread that does not hold it");
    m->owner = NULL;
    t->held--;
    e->held--;

    struct lock_waiter *first = first_waiter(m);

    if (first != NULL) {
        list_remove(&first->node);
        fiber_wake(first->fiber);
    }
    fiber_yield_point(e->sim);
}

/* At the end of a turn or a job. */
static void check_no_lock_held(const struct env_sim *e, const struct thread *t, const char *what)
{
    if (t->held != 0)
        sim_violation(e->sim, "V2", "%d locks are held at the end of a %s", t->held, what);
}

static void cost(struct env_sim *e)
{
    fiber_sleep(e->sim,
                COST_LEAST_NS + sim_below(e->sim, DICE_SCHEDULE, COST_MOST_NS - COST_LEAST_NS));
}

/* ---- the pool ---- */

/* As in broker/os/env_uv_pool.c. Without them, the syncs of two logs would stop all write-back. */
#define EXTRA_SYNC_THREADS 2
#define LONG_APPLY_NS      SIM_MS(60)

static void job_report(struct message *m)
{
    struct job *j = CONTAINER_OF(m, struct job, message);

    j->done(j);
}

static void run_job(struct pool_thread *p, struct job *j)
{
    struct loop *report_to = j->report_to; /* without one, `work` may free the job */

    /* A simulated image is small. In a large one, an entry can outlast several heartbeats. */
    if (p->pool->class == JOB_APPLY && sim_below(p->env->sim, DICE_SCHEDULE, 32) == 0)
        fiber_sleep(p->env->sim, sim_below(p->env->sim, DICE_SCHEDULE, LONG_APPLY_NS));
    j->work(j);
    check_no_lock_held(p->env, thread_of(&p->env->env), "job");
    cost(p->env);
    if (report_to != NULL) {
        j->message.run = job_report;
        loop_post(report_to, &j->message);
    }
}

/* FC4's wait, less the time that a load may spend outside the pool. */
#define SLOW_READS_NS SIM_MS(2900)

static bool has_slow_reads(const struct env_sim *e)
{
    return e->unfinished_reads > 0 && sim_now(e->sim) - e->reads_began_ns >= SLOW_READS_NS;
}

static void end_read(struct env_sim *e)
{
    if (has_slow_reads(e))
        e->slow_reads_ended_ns = sim_now(e->sim);
    e->reads_ended_ns = sim_now(e->sim);
    e->unfinished_reads--;
}

bool env_sim_had_reads(struct env *env, uint64_t since_ns)
{
    return of(env)->unfinished_reads > 0 || of(env)->reads_ended_ns >= since_ns;
}

bool env_sim_had_slow_reads(struct env *env, uint64_t since_ns)
{
    return has_slow_reads(of(env)) || of(env)->slow_reads_ended_ns >= since_ns;
}

static void pool_main(void *arg)
{
    struct pool_thread *p = arg;
    struct list_node *n;

    for (;;) {
        while ((n = list_pop_front(&p->pool->jobs)) == NULL) {
            list_push_back(&p->pool->idle, &p->node);
            p->pool->busy--;
            while (list_linked(&p->node))
                (void)fiber_sleep_until(p->env->sim, UINT64_MAX);
            p->pool->busy++;
        }
        run_job(p, list_entry(n, struct job, node));
        if (p->pool->class == JOB_READ)
            end_read(p->env);
        if (--p->env->unfinished_jobs == 0 && p->env->drainer != NULL)
            fiber_wake(p->env->drainer);
    }
}

static void pool_add_thread(struct env_sim *e, struct pool *p)
{
    struct pool_thread *t = xcalloc(1, sizeof *t);

    t->env = e;
    t->pool = p;
    p->busy++;
    p->thread_count++;
    t->fiber = fiber_spawn(e->o.process, p->name, pool_main, t);
}

static struct pool *pool_of(struct env_sim *e, int set, enum job_class class)
{
    static const char *const names[JOB_CLASSES] = {
        [JOB_FLUSH] = "flush",         [JOB_SYNC] = "sync",           [JOB_LONG] = "long",
        [JOB_READ] = "read",           [JOB_CATCH_UP] = "catch-up",   [JOB_REQUEST] = "request",
        [JOB_VALIDATE] = "validate",   [JOB_SCHEMA] = "schema",       [JOB_COSTLY] = "costly",
        [JOB_TIER_READ] = "tier-read", [JOB_TIER_COPY] = "tier-copy", [JOB_WRITE] = "write",
        [JOB_PROBE] = "probe",         [JOB_APPLY] = "apply",         [JOB_SHORT] = "short",
    };

    if (e->pool_sets[set] == NULL) {
        struct pool *pools = xcalloc(JOB_CLASSES, sizeof *pools);

        for (int i = 0; i < JOB_CLASSES; i++) {
            pools[i].name = names[i];
            pools[i].class = (enum job_class)i;
            list_init(&pools[i].jobs);
            list_init(&pools[i].idle);
        }
        e->pool_sets[set] = pools;
    }
    return &e->pool_sets[set][class];
}

static int threads_max(const struct env_sim *e, enum job_class class)
{
    if (class == JOB_WRITE || class == JOB_PROBE || class == JOB_APPLY)
        return 1;
    return e->o.pool_threads + (class == JOB_SYNC ? EXTRA_SYNC_THREADS : 0);
}

/* As broker/os/env_uv_elastic.h, on a system that refuses one new thread in eight. */
static bool has_flush_thread(struct env_sim *e)
{
    const struct pool *p = pool_of(e, 0, JOB_FLUSH);

    if (e->draining)
        return false;
    if (list_empty(&p->idle) &&
        (p->thread_count == JOB_FLUSH_THREADS_MAX || sim_below(e->sim, DICE_SCHEDULE, 8) == 0)) {
        sim_count(e->sim, "flush thread refused");
        return false;
    }
    if (p->busy >= 4)
        sim_count(e->sim, "more than four flush threads at once");
    return true;
}

static void sim_pool_submit(struct env *env, enum job_class class, struct job *j)
{
    if (class == JOB_FLUSH && !has_flush_thread(of(env)))
        class = JOB_SYNC;

    struct pool *p = pool_of(of(env), class == JOB_FLUSH ? 0 : j->pool_set, class);
    struct list_node *n = list_pop_front(&p->idle);

    if (class == JOB_READ && of(env)->unfinished_reads++ == 0)
        of(env)->reads_began_ns = sim_now(of(env)->sim);
    of(env)->unfinished_jobs++;
    list_push_back(&p->jobs, &j->node);
    if (n != NULL)
        fiber_wake(list_entry(n, struct pool_thread, node)->fiber);
    else if (class == JOB_FLUSH || p->thread_count < threads_max(of(env), class))
        pool_add_thread(of(env), p);
    yield(env);
}

void env_sim_drain(struct env *env)
{
    struct env_sim *e = of(env);

    e->draining = true;
    e->drainer = fiber_current(e->sim);
    while (e->unfinished_jobs > 0)
        (void)fiber_sleep_until(e->sim, UINT64_MAX);
    e->drainer = NULL;
}

/* ---- loops ---- */

static struct sim_loop *loop_of(const struct loop *l)
{
    return CONTAINER_OF((struct loop *)(uintptr_t)l, struct sim_loop, loop);
}

static void check_own_thread(const struct sim_loop *l, const char *what)
{
    if (fiber_current(l->env->sim) != l->fiber)
        sim_violation(l->env->sim, "V4", "%s of loop %s is touched by another thread", what,
                      l->name);
}

static void sim_loop_post(struct loop *loop, struct message *m)
{
    struct sim_loop *l = loop_of(loop);

    if (l->over)
        sim_violation(l->env->sim, "V5", "a message is posted to loop %s, which has ended",
                      l->name);
    list_push_back(&l->mailbox, &m->node);
    fiber_wake(l->fiber);
    yield(loop->env);
}

static uint64_t sim_loop_now_ns(const struct loop *loop)
{
    return loop_of(loop)->now_ns;
}

static void sim_loop_on_turn_end(struct loop *loop, void (*fn)(void *ctx), void *ctx)
{
    loop_of(loop)->turn_end = fn;
    loop_of(loop)->turn_end_ctx = ctx;
}

static uint64_t sim_loop_turn_began_ns(const struct loop *loop)
{
    return loop_of(loop)->turn_began_ns;
}

static void hook(struct sim_loop *l)
{
    if (l->turn_end != NULL)
        l->turn_end(l->turn_end_ctx);
}

/* ---- jobs of a loop, as in broker/os/env_uv_threads.h ---- */

#define TAKEOVER_NS   SIM_MS(5)
#define DETOUR_ONE_IN 32

struct loop_job {
    struct job runner;
    struct job *job;
    struct sim_loop *loop;
};

static void sim_loop_submit(struct loop *loop, struct job *j)
{
    check_own_thread(loop_of(loop), "a job");
    list_push_back(&loop_of(loop)->jobs, &j->node);
}

static void work_loop_job(struct job *runner)
{
    struct loop_job *w = CONTAINER_OF(runner, struct loop_job, runner);
    struct sim_loop *l = w->loop;

    w->job->work(w->job);
    if (l->job == w) {
        l->job = NULL;
        fiber_wake(l->fiber);
    } else {
        l->env->blocked_jobs[w->job->pool_set]--;
        w->job->message.run = job_report;
        loop_post(&l->loop, &w->job->message);
    }
    free(w);
}

static void run_loop_job(struct sim_loop *l, struct job *j)
{
    struct env_sim *e = l->env;
    struct list_node *idle = list_pop_front(&e->loop_jobs.idle);
    uint64_t until_ns = sim_now(e->sim) + TAKEOVER_NS;

    l->job = xmalloc(sizeof *l->job);
    *l->job = (struct loop_job){.runner.work = work_loop_job, .job = j, .loop = l};
    e->unfinished_jobs++;
    list_push_back(&e->loop_jobs.jobs, &l->job->runner.node);
    if (idle != NULL)
        fiber_wake(list_entry(idle, struct pool_thread, node)->fiber);
    else
        pool_add_thread(e, &e->loop_jobs);
    while (l->job != NULL && sim_now(e->sim) < until_ns)
        (void)fiber_sleep_until(e->sim, until_ns);
    if (l->job == NULL) {
        j->done(j);
        return;
    }
    l->job = NULL;
    e->blocked_jobs[j->pool_set]++;
    sim_count(e->sim, "a loop goes on without its blocked job");
}

static void run_loop_jobs(struct sim_loop *l)
{
    for (struct list_node *n; (n = list_pop_front(&l->jobs)) != NULL;) {
        struct job *j = list_entry(n, struct job, node);

        if (l->env->blocked_jobs[j->pool_set] > 0 ||
            sim_below(l->env->sim, DICE_SCHEDULE, DETOUR_ONE_IN) == 0)
            env_pool_submit_to(&l->env->env, j->pool_set, JOB_WRITE, j);
        else
            run_loop_job(l, j);
    }
}

static void free_closed(struct sim_loop *l)
{
    struct list_node *n;

    while ((n = list_pop_front(&l->closed)) != NULL)
        free(list_entry(n, struct source, node));
}

/* ---- timers ---- */

static struct heap_node *timer_node(const struct loop_timer *t)
{
    _Static_assert(sizeof(struct heap_node) <= sizeof t->storage, "timer storage");
    return (struct heap_node *)(uintptr_t)t->storage;
}

static void sim_timer_init(struct loop_timer *t)
{
    heap_node_init(timer_node(t));
}

static void sim_timer_set(struct loop_timer *t, uint64_t deadline_ns)
{
    struct sim_loop *l = loop_of(t->loop);

    check_own_thread(l, "a timer");
    if (heap_contains(timer_node(t)))
        heap_remove(&l->timers, timer_node(t));
    heap_push(&l->timers, timer_node(t), deadline_ns);
}

static void sim_timer_stop(struct loop_timer *t)
{
    struct sim_loop *l = loop_of(t->loop);

    check_own_thread(l, "a timer");
    if (heap_contains(timer_node(t)))
        heap_remove(&l->timers, timer_node(t));
}

static bool sim_timer_is_set(const struct loop_timer *t)
{
    return heap_contains(timer_node(t));
}

static bool timer_is_due(const struct sim_loop *l, uint64_t now)
{
    const struct heap_node *n = heap_min(&l->timers);

    return n != NULL && n->key <= now;
}

static void run_timers(struct sim_loop *l)
{
    bool ran = false;

    while (timer_is_due(l, l->now_ns)) {
        struct heap_node *n = heap_min(&l->timers);
        struct loop_timer *t =
            (struct loop_timer *)(void *)((char *)n - offsetof(struct loop_timer, storage));

        heap_remove(&l->timers, n);
        t->fire(t);
        ran = true;
    }
    if (ran)
        hook(l);
}

/* ---- turns ---- */

static void run_messages(struct sim_loop *l)
{
    struct list batch;
    struct list_node *n;

    list_init(&batch);
    list_splice_back(&batch, &l->mailbox);
    while ((n = list_pop_front(&batch)) != NULL) {
        struct message *m = list_entry(n, struct message, node);

        m->run(m);
    }
}

/* Puts a source among those that are looked at, when something is there for it. */
static void source_changed(struct source *s)
{
    if (s->loop == NULL || s->closed || list_linked(&s->node) || s->events(s) == 0)
        return;
    list_push_back(&s->loop->ready, &s->node);
    fiber_wake(s->loop->fiber);
}

static void run_sources(struct sim_loop *l)
{
    struct list batch;
    struct list_node *n;

    list_init(&batch);
    list_splice_back(&batch, &l->ready);
    while (!list_empty(&batch)) {
        struct source *s;
        unsigned events;

        n = sim_below(l->env->sim, DICE_SCHEDULE, 2) == 0 ? batch.head.next : batch.head.prev;
        list_remove(n);
        s = list_entry(n, struct source, node);
        events = s->events(s);
        if (events != 0)
            s->run(s, events);
        source_changed(s); /* level triggered */
    }
}

static void count_turn(struct sim_loop *l)
{
    if (l->now_ns - l->turns_since_ns >= SIM_S(1)) {
        l->turns_since_ns = l->now_ns;
        l->turns = 0;
    }
    if (++l->turns > TURNS_MAX)
        sim_violation(l->env->sim, "V6", "loop %s does not rest: %d turns within a second", l->name,
                      l->turns);
}

static void run_turn(struct sim_loop *l)
{
    bool messages_first = sim_below(l->env->sim, DICE_SCHEDULE, 2) == 0;

    if (l->env->starved && env_sim_is_worker(&l->env->env))
        fiber_sleep(l->env->sim, sim_below(l->env->sim, DICE_SCHEDULE, STARVED_NS));
    l->now_ns = l->turn_began_ns = env_now_ns(&l->env->env);
    count_turn(l);
    run_timers(l);
    if (!list_empty(&l->mailbox) || !list_empty(&l->ready) || !list_empty(&l->jobs)) {
        if (messages_first)
            run_messages(l);
        run_sources(l);
        if (!messages_first)
            run_messages(l);
        run_loop_jobs(l);
        hook(l);
    }
    free_closed(l);
    check_no_lock_held(l->env, thread_of(&l->env->env), "turn");
    cost(l->env);
}

static bool loop_has_work(const struct sim_loop *l)
{
    return !list_empty(&l->mailbox) || !list_empty(&l->ready) || !list_empty(&l->jobs) ||
           timer_is_due(l, env_now_ns(&l->env->env));
}

static void loop_sleep(struct sim_loop *l)
{
    const struct heap_node *n = heap_min(&l->timers);
    uint64_t until = n == NULL
                         ? UINT64_MAX
                         : run_time(n->key) + sim_below(l->env->sim, DICE_SCHEDULE, TIMER_LATE_NS);

    l->turn_began_ns = 0;
    (void)fiber_sleep_until(l->env->sim, until);
}

static void loop_main(void *arg)
{
    struct sim_loop *l = arg;
    struct thread *t = thread_of(&l->env->env);

    t->loop = l;
    t->is_worker = strstr(l->name, "worker") != NULL;
    l->now_ns = l->turn_began_ns = env_now_ns(&l->env->env);
    if (l->on_start != NULL)
        l->on_start(&l->loop, l->start_ctx);
    l->started = true;
    fiber_wake(l->waiter);
    hook(l);
    while (!l->stopping) {
        if (loop_has_work(l))
            run_turn(l);
        else
            loop_sleep(l);
    }
    l->over = true;
    fiber_wake(l->waiter);
}

static void on_stop(struct message *m)
{
    CONTAINER_OF(m, struct sim_loop, stop)->stopping = true;
}

static void sim_loop_stop(struct loop *loop)
{
    struct sim_loop *l = loop_of(loop);

    l->waiter = fiber_current(l->env->sim);
    if (l->waiter == l->fiber)
        sim_violation(l->env->sim, "V4", "loop %s is stopped by itself", l->name);
    l->stop.run = on_stop;
    loop_post(loop, &l->stop);
    while (!l->over)
        (void)fiber_sleep_until(l->env->sim, UINT64_MAX);
    if (l->source_count > 0 || !list_empty(&l->mailbox))
        sim_violation(l->env->sim, "V5", "loop %s is stopped with %d streams or listeners open%s",
                      l->name, l->source_count,
                      list_empty(&l->mailbox) ? "" : " and messages unread");
    free_closed(l);
    heap_deinit(&l->timers);
    free(l);
}

/* ---- streams ---- */

struct sim_stream {
    struct source source; /* first: it is what is freed */
    struct stream stream;
    struct env_sim *env;
    struct net_end *end;
    unsigned wanted;
    char peer[40], host[24];
};

static struct sim_stream *stream_of(const struct stream *s)
{
    return CONTAINER_OF((struct stream *)(uintptr_t)s, struct sim_stream, stream);
}

static unsigned stream_events(const struct source *source)
{
    const struct sim_stream *s = (const struct sim_stream *)source;
    unsigned events = 0;

    if ((s->wanted & STREAM_READABLE) && net_end_readable(s->end))
        events |= STREAM_READABLE;
    if ((s->wanted & STREAM_WRITABLE) && net_end_writable(s->end))
        events |= STREAM_WRITABLE;
    return events;
}

static void stream_run(struct source *source, unsigned events)
{
    struct sim_stream *s = (struct sim_stream *)source;

    if (net_end_is_reset(s->end) && sim_below(s->env->sim, DICE_NET, HANGUPS_ONE_IN) == 0)
        events = STREAM_HANGUP;
    s->stream.on_event(&s->stream, events);
}

static void on_end_changed(void *ctx)
{
    source_changed(ctx);
}

static void sim_stream_attach(struct stream *stream)
{
    struct sim_stream *s = stream_of(stream);

    s->source.loop = loop_of(stream->loop);
    check_own_thread(s->source.loop, "a stream");
    s->source.loop->source_count++;
    net_end_watch(s->end, on_end_changed, &s->source);
}

static void sim_stream_want(struct stream *stream, unsigned events)
{
    struct sim_stream *s = stream_of(stream);

    check_own_thread(s->source.loop, "a stream");
    s->wanted = events;
    source_changed(&s->source);
}

static enum err sim_stream_read(struct stream *stream, void *p, size_t size, size_t *n_read)
{
    struct sim_stream *s = stream_of(stream);

    if (s->source.loop != NULL)
        check_own_thread(s->source.loop, "a stream");
    if (size > 1 && sim_below(s->env->sim, DICE_NET, READS_CUT_ONE_IN) == 0)
        size = 1 + (size_t)sim_below(s->env->sim, DICE_NET, MIN(size - 1, (size_t)512));
    return net_end_read(s->end, p, size, n_read);
}

/* As sendfile: what is read is what the file holds now. */
static enum err send_file_range(struct sim_stream *s, const struct ioslice *sl, size_t *n,
                                bool *part)
{
    uint8_t bytes[FILE_SEND_BYTES];
    size_t size = MIN(sl->len, sizeof bytes);
    enum err e;

    if (!disk_sim_peek(sl->buf->file, sl->buf->file_offset + sl->offset, bytes, size))
        return ERR_CLOSED; /* the file is shorter than what was published */
    e = net_end_put(s->end, bytes, size, n);
    *part = *n < size;
    return e;
}

static enum err put_queue(struct sim_stream *s, struct ioqueue *q)
{
    const struct ioslice *sl;

    while ((sl = ioqueue_at(q, 0)) != NULL) {
        size_t n = 0;
        bool part = false;
        enum err e;

        if (sl->buf->ptr == NULL) {
            e = send_file_range(s, sl, &n, &part);
        } else {
            e = net_end_put(s->end, sl->buf->ptr + sl->offset, sl->len, &n);
            part = n < sl->len;
        }
        if (e != ERR_NONE)
            return e;
        ioqueue_consume(q, n);
        if (part)
            return ERR_AGAIN;
    }
    return ERR_NONE;
}

static enum err sim_stream_send(struct stream *stream, struct ioqueue *q)
{
    struct sim_stream *s = stream_of(stream);
    struct sim_loop *l = s->source.loop;
    size_t before = q->bytes_total;
    enum err e;

    if (l != NULL)
        check_own_thread(l, "a stream");
    e = put_queue(s, q);
    /* V6: a loop that has filled a socket's window is not idle, and needs a turn for the rest. */
    if (l != NULL && l->turns > 0 && q->bytes_total > 0 && q->bytes_total < before)
        l->turns--;
    net_end_push(s->end);
    return e;
}

static const char *sim_stream_peer(const struct stream *stream)
{
    return stream_of(stream)->peer;
}

static const char *sim_stream_peer_host(const struct stream *stream)
{
    return stream_of(stream)->host;
}

/* Freed when the turn is over, for its event may be running. */
static void source_close(struct source *s)
{
    if (s->loop == NULL) {
        free(s);
        return;
    }
    check_own_thread(s->loop, "a stream or listener");
    CHECK(!s->closed);
    s->closed = true;
    s->loop->source_count--;
    if (list_linked(&s->node))
        list_remove(&s->node);
    list_push_back(&s->loop->closed, &s->node);
}

static unsigned no_events(const struct source *s)
{
    (void)s;
    return 0;
}

static void sim_stream_close(struct stream *stream)
{
    struct sim_stream *s = stream_of(stream);

    net_end_watch(s->end, NULL, NULL);
    net_end_close(s->end);
    s->source.events = no_events;
    source_close(&s->source);
}

static const struct stream_ops sim_stream_ops = {
    .attach = sim_stream_attach,
    .want = sim_stream_want,
    .read = sim_stream_read,
    .send = sim_stream_send,
    .peer = sim_stream_peer,
    .peer_host = sim_stream_peer_host,
    .close = sim_stream_close,
};

static struct stream *stream_new(struct env_sim *e, struct net_end *end)
{
    struct sim_stream *s = xcalloc(1, sizeof *s);

    s->source.events = stream_events;
    s->source.run = stream_run;
    s->stream.ops = &sim_stream_ops;
    s->env = e;
    s->end = end;
    (void)snprintf(s->host, sizeof s->host, "10.0.0.%d", net_end_peer_machine(end));
    (void)snprintf(s->peer, sizeof s->peer, "%s:%d", s->host, net_end_peer_port(end));
    return &s->stream;
}

struct stream *env_sim_stream_detach(struct stream *stream)
{
    struct sim_stream *old = stream_of(stream);

    CHECK(stream->ops == &sim_stream_ops && old->source.loop != NULL);
    sim_count(old->env->sim, "connection moved");
    net_end_watch(old->end, NULL, NULL);
    old->source.events = no_events;
    source_close(&old->source);
    return stream_new(old->env, old->end);
}

/* ---- listeners ---- */

struct sim_listener {
    struct source source; /* first: it is what is freed */
    struct listener listener;
    struct env_sim *env;
    struct net_listener *net;
    bool paused;
    void (*on_accept)(void *ctx, struct stream *s);
    void *ctx;
};

static struct sim_listener *listener_of(const struct listener *l)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)l, struct sim_listener, listener);
}

static unsigned listener_events(const struct source *source)
{
    const struct sim_listener *l = (const struct sim_listener *)source;

    return !l->paused && net_listener_has(l->net) ? STREAM_READABLE : 0;
}

static void listener_run(struct source *source, unsigned events)
{
    struct sim_listener *l = (struct sim_listener *)source;

    (void)events;
    for (int i = 0; i < ACCEPTS_PER_EVENT && !source->closed && !l->paused; i++) {
        struct net_end *end = net_accept(l->net);

        if (end == NULL)
            return;
        l->on_accept(l->ctx, stream_new(l->env, end));
    }
}

static int sim_listener_port(const struct listener *l)
{
    return net_listener_port(listener_of(l)->net);
}

static void sim_listener_pause(struct listener *listener, bool paused)
{
    struct sim_listener *l = listener_of(listener);

    check_own_thread(l->source.loop, "a listener");
    l->paused = paused;
    source_changed(&l->source);
}

static void sim_listener_close(struct listener *listener)
{
    struct sim_listener *l = listener_of(listener);

    net_listener_close(l->net);
    l->source.events = no_events;
    source_close(&l->source);
}

static const struct listener_ops sim_listener_ops = {
    .port = sim_listener_port,
    .pause = sim_listener_pause,
    .close = sim_listener_close,
};

static enum err sim_listen(struct loop *loop, const struct listen_options *o, struct listener **out,
                           struct errmsg *why)
{
    struct sim_loop *l = loop_of(loop);
    struct sim_listener *n = xcalloc(1, sizeof *n);

    check_own_thread(l, "a listener");
    n->net = net_listen(l->env->o.net, l->env->o.process, o->port, o->backlog, on_end_changed,
                        &n->source);
    if (n->net == NULL) {
        errmsg_set(why, "%s:%d: cannot listen: Address already in use", o->host, o->port);
        free(n);
        return ERR_IO;
    }
    n->source = (struct source){.loop = l, .events = listener_events, .run = listener_run};
    n->listener.ops = &sim_listener_ops;
    n->env = l->env;
    n->on_accept = o->on_accept;
    n->ctx = o->ctx;
    l->source_count++;
    *out = &n->listener;
    return ERR_NONE;
}

/* ---- connecting ---- */

struct attempt {
    struct message message;
    struct sim_loop *loop;
    struct connecting *c; /* NULL: cancelled */
    struct name_dial *net;
    enum err err;
    struct net_end *end;
};

static void run_attempt_done(struct message *m)
{
    struct attempt *a = CONTAINER_OF(m, struct attempt, message);
    struct connecting *c = a->c;
    struct stream *s = a->end != NULL ? stream_new(a->loop->env, a->end) : NULL;

    if (c != NULL) {
        c->attempt = NULL;
        c->done(c, a->err, s);
    } else if (s != NULL) {
        stream_close(s);
    }
    free(a);
}

static void on_attempt_done(void *ctx, enum err e, struct net_end *end)
{
    struct attempt *a = ctx;

    a->net = NULL;
    a->err = e;
    a->end = end;
    a->message.run = run_attempt_done;
    loop_post(&a->loop->loop, &a->message);
}

static void sim_connect(struct loop *loop, struct connecting *c)
{
    struct sim_loop *l = loop_of(loop);
    struct attempt *a = xcalloc(1, sizeof *a);

    check_own_thread(l, "a connection");
    c->attempt = a;
    a->loop = l;
    a->c = c;
    name_client_dial(l->env->names, c->host, c->port, run_time(c->deadline_ns), on_attempt_done, a,
                     &a->net);
}

static void sim_connect_cancel(struct loop *loop, struct connecting *c)
{
    struct attempt *a = c->attempt;

    check_own_thread(loop_of(loop), "a connection");
    c->attempt = NULL;
    a->c = NULL;
    if (a->net == NULL)
        return; /* its message is on the way */
    name_dial_cancel(a->net);
    free(a);
}

static void sim_lookup(struct loop *loop, struct lookup *l)
{
    check_own_thread(loop_of(loop), "a lookup");
    name_client_lookup(loop_of(loop)->env->names, l);
}

static const struct loop_ops sim_loop_ops = {
    .stop = sim_loop_stop,
    .post = sim_loop_post,
    .now_ns = sim_loop_now_ns,
    .submit = sim_loop_submit,
    .on_turn_end = sim_loop_on_turn_end,
    .turn_began_ns = sim_loop_turn_began_ns,
    .timer_init = sim_timer_init,
    .timer_set = sim_timer_set,
    .timer_stop = sim_timer_stop,
    .timer_is_set = sim_timer_is_set,
    .listen = sim_listen,
    .connect = sim_connect,
    .connect_cancel = sim_connect_cancel,
    .lookup = sim_lookup,
};

static enum err sim_loop_new(struct env *env, const char *name,
                             void (*on_start)(struct loop *loop, void *ctx), void *ctx,
                             struct loop **out, struct errmsg *why)
{
    struct sim_loop *l = xcalloc(1, sizeof *l);

    (void)why;
    l->loop = (struct loop){.ops = &sim_loop_ops, .env = env, .name = l->name};
    l->env = of(env);
    (void)snprintf(l->name, sizeof l->name, "%s", name);
    list_init(&l->mailbox);
    list_init(&l->jobs);
    list_init(&l->ready);
    list_init(&l->closed);
    heap_init(&l->timers);
    l->on_start = on_start;
    l->start_ctx = ctx;
    l->waiter = fiber_current(l->env->sim);
    CHECK(l->waiter != NULL);
    l->fiber = fiber_spawn(l->env->o.process, l->name, loop_main, l);
    while (!l->started)
        (void)fiber_sleep_until(l->env->sim, UINT64_MAX);
    *out = &l->loop;
    return ERR_NONE;
}

/* ---- the env ---- */

static const struct env_ops env_sim_ops = {
    .now_ns = sim_now_ns,
    .unix_ms = sim_unix_ms,
    .random = sim_random_bytes,
    .mutex_init = sim_mutex_init,
    .mutex_deinit = sim_mutex_deinit,
    .mutex_lock = sim_mutex_lock,
    .mutex_unlock = sim_mutex_unlock,
    .loop_new = sim_loop_new,
    .pool_submit = sim_pool_submit,
};

struct env *env_sim_new(const struct env_sim_options *o)
{
    struct env_sim *e = xcalloc(1, sizeof *e);

    list_init(&e->lock_waiters);
    e->loop_jobs.name = "append";
    list_init(&e->loop_jobs.jobs);
    list_init(&e->loop_jobs.idle);
    e->env.ops = &env_sim_ops;
    e->env.disk = &disk_sim_ops;
    e->o = *o;
    e->sim = process_sim(o->process);
    e->names = name_client_new(o->net, o->process);
    return &e->env;
}
