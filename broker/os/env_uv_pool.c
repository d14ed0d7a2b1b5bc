#include "broker/os/env_uv_pool.h"

#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "broker/os/env_uv_elastic.h"
#include "broker/os/env_uv_internal.h"
#include "protocol/base/fair_queue.h"

#define FLUSH_IDLE_NS UINT64_C(10000000000)
/* The kernel's own time slice is at most 3 ms. */
#define LONG_SLICE_NS 4000000

#define LANE_THREADS_MIN 4
#define LANES_MAX        32 /* one bit for each in `struct lanes` */

struct pool_kind {
    const char *name;
    int extra_threads; /* Threads that mostly wait for the disk need no core of their own. */
    int nice;          /* If cores are few, the workers go first. */
    bool serves_clients, has_one_thread, has_lanes;
};

static const struct pool_kind KINDS[JOB_CLASSES] = {
    [JOB_SYNC] = {.name = "fluxmq-pool", .extra_threads = 2},
    [JOB_LONG] = {.name = "fluxmq-pool", .nice = 5},
    [JOB_READ] = {.name = "fluxmq-read",
                  .extra_threads = 8,
                  .nice = 5,
                  .serves_clients = true,
                  .has_lanes = true},
    [JOB_CATCH_UP] = {.name = "fluxmq-catchup",
                      .extra_threads = 2,
                      .serves_clients = true,
                      .has_lanes = true},
    [JOB_REQUEST] = {.name = "fluxmq-request", .serves_clients = true, .has_lanes = true},
    [JOB_VALIDATE] = {.name = "fluxmq-validate", .serves_clients = true, .has_lanes = true},
    /* With extra threads, a few large schemas leave a thread for the small ones. */
    [JOB_SCHEMA] = {.name = "fluxmq-schema",
                    .extra_threads = 2,
                    .nice = 5,
                    .serves_clients = true,
                    .has_lanes = true},
    [JOB_COSTLY] = {.name = "fluxmq-costly", .nice = 10, .serves_clients = true},
    /* broker/tier/ limits how many of these jobs run, by the configured numbers of threads. */
    [JOB_TIER_READ] = {.name = "fluxmq-tier-get",
                       .extra_threads = 64,
                       .nice = 5,
                       .serves_clients = true},
    [JOB_TIER_COPY] = {.name = "fluxmq-tier-put",
                       .extra_threads = 64,
                       .nice = 10,
                       .serves_clients = true},
    [JOB_WRITE] = {.name = "fluxmq-write", .has_one_thread = true},
    [JOB_PROBE] = {.name = "fluxmq-probe", .has_one_thread = true},
    [JOB_APPLY] = {.name = "fluxmq-apply", .has_one_thread = true},
    [JOB_SHORT] = {.name = "fluxmq-pool"},
};
static const struct pool_kind STARTER = {.name = "fluxmq-starter"};

/* One lane. */
struct pool {
    struct pools *all;
    const struct pool_kind *kind;
    struct lanes *lanes; /* NULL if it is the only one */
    unsigned index;
    /* A job can be submitted to one lane and finished by another, so only the sums agree. */
    _Atomic uint64_t submitted, finished;
    pthread_mutex_t lock; /* for all that follows */
    pthread_cond_t wake;
    struct fair_queue jobs;
    bool stopping;
    pthread_t *threads;
    size_t thread_count, threads_max, busy_count;
};

struct lanes {
    unsigned count;
    struct pool *pools;
    /* A lane is full if it has a job for each thread that it may have, and overloaded if it has
     * more. It writes its bits under its lock, and only when they change. A thread that has set an
     * overloaded bit or cleared a full bit calls balance() afterwards, so one of them sees both. */
    _Atomic uint32_t full, overloaded;
};

struct pool_set {
    struct lanes of[JOB_CLASSES]; /* from JOB_SYNC on */
};

struct pools {
    int threads, nice;
    struct elastic_pool *flush;
    struct pool starter;                            /* J7 */
    _Atomic(struct pool_set *) sets[POOL_SETS_MAX]; /* each is NULL until its first job */
    atomic_bool is_draining;
    sem_t job_finished; /* is posted only while it drains */
};

static void count_finished(struct pool *p)
{
    atomic_fetch_add(&p->finished, 1);
    if (atomic_load(&p->all->is_draining))
        sem_post(&p->all->job_finished);
}

static void set_bit(_Atomic uint32_t *bits, unsigned index, bool value)
{
    if ((atomic_load(bits) >> index & 1) != value)
        atomic_fetch_xor(bits, UINT32_C(1) << index);
}

/* The caller holds the pool's lock. */
static size_t load_of(const struct pool *p)
{
    return p->busy_count + fair_queue_count(&p->jobs);
}

/* The caller holds the pool's lock. */
static void publish_load(struct pool *p)
{
    if (p->lanes == NULL)
        return;
    set_bit(&p->lanes->full, p->index, load_of(p) >= p->threads_max);
    set_bit(&p->lanes->overloaded, p->index, load_of(p) > p->threads_max);
}

static void balance(struct lanes *l, unsigned first);

static void await_post(sem_t *s)
{
    while (sem_wait(s) != 0)
        ;
}

static void report(struct message *m)
{
    struct job *j = CONTAINER_OF(m, struct job, message);

    j->done(j);
}

/* J8. A nice value only lowers a thread's share: a worker that wakes on its core still waits for
 * the end of its time slice. From Linux 6.12 on, the thread with the shorter slice runs at once. */
static void lengthen_time_slice(int nice)
{
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t slice_ns, deadline_ns, period_ns;
    } attributes = {.size = sizeof attributes, .nice = nice, .slice_ns = LONG_SLICE_NS};

    if (sched_getscheduler(0) == SCHED_OTHER) /* any other policy is the operator's choice */
        (void)syscall(SYS_sched_setattr, 0L, &attributes, 0L);
}

static void *run_jobs(void *arg)
{
    struct pool *p = arg;

    pthread_setname_np(pthread_self(), p->kind->name);
    if (p->kind->nice != 0)
        (void)setpriority(PRIO_PROCESS, (id_t)gettid(), p->kind->nice);
    /* Without a higher nice value, the threads that it starts would inherit the slice (J6, J7). */
    if (p->kind->nice > MAX(p->all->nice, 0))
        lengthen_time_slice(p->kind->nice);
    pthread_mutex_lock(&p->lock);
    for (;;) {
        while (fair_queue_count(&p->jobs) == 0 && !p->stopping)
            pthread_cond_wait(&p->wake, &p->lock);
        if (fair_queue_count(&p->jobs) == 0)
            break;

        struct job *j = CONTAINER_OF(fair_queue_pop(&p->jobs), struct job, place);
        struct loop *report_to = j->report_to; /* without one, `work` may free the job */

        p->busy_count++;
        pthread_mutex_unlock(&p->lock);

        uint64_t began_ns = monotonic_ns();

        j->work(j);
        count_finished(p);
        pthread_mutex_lock(&p->lock);
        p->busy_count--; /* before the report, so that the job that follows starts no thread (J3) */
        publish_load(p);
        if (report_to == NULL && p->lanes == NULL)
            continue;
        pthread_mutex_unlock(&p->lock);
        if (report_to != NULL) {
            j->cost_ns = monotonic_ns() - began_ns;
            j->message.run = report;
            loop_post(report_to, &j->message);
        }
        if (p->lanes != NULL)
            balance(p->lanes, p->index);
        pthread_mutex_lock(&p->lock);
    }
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

/* Returns the error number. */
static int add_thread(struct pool *p)
{
    int error = pthread_create(&p->threads[p->thread_count], NULL, run_jobs, p);

    p->thread_count += error == 0;
    return error;
}

/* The caller holds the pool's lock. */
static void push(struct pool *p, struct job *j)
{
    heap_node_init(&j->place);
    fair_queue_push(&p->jobs, &j->place, p->kind->serves_clients ? j->cost_ns : 0);
    publish_load(p);
}

struct thread_start {
    struct job job;
    struct pool *pool;
    sem_t done;
};

static void run_start(struct job *j)
{
    struct thread_start *s = CONTAINER_OF(j, struct thread_start, job);

    (void)add_thread(s->pool);
    sem_post(&s->done);
}

/* J7: a thread inherits its creator's nice value, which only root can lower. So a caller with a
 * lower priority lets the starter create it. The caller holds the pool's lock. */
static void grow(struct pool *p)
{
    struct thread_start s = {.job.work = run_start, .pool = p};
    struct pool *starter = &p->all->starter;

    if (getpriority(PRIO_PROCESS, 0) <= MAX(p->all->nice, p->kind->nice)) {
        (void)add_thread(p);
        return;
    }
    CHECK(sem_init(&s.done, 0, 0) == 0);
    pthread_mutex_lock(&starter->lock);
    push(starter, &s.job);
    pthread_cond_signal(&starter->wake);
    pthread_mutex_unlock(&starter->lock);
    await_post(&s.done);
    sem_destroy(&s.done);
}

/* Returns false if the pool has no thread and cannot start one. */
static bool enqueue(struct pool *p, struct job *j)
{
    pthread_mutex_lock(&p->lock);
    if (load_of(p) >= p->thread_count && p->thread_count < p->threads_max)
        grow(p);

    bool has_thread = p->thread_count > 0;

    if (has_thread)
        push(p, j);
    pthread_mutex_unlock(&p->lock); /* first, or the thread would wake only to wait for it */
    pthread_cond_signal(&p->wake);
    return has_thread;
}

/* The first lane from `first` on whose bit is set, or NULL. */
static struct pool *lane_in(const struct lanes *l, uint32_t bits, unsigned first)
{
    for (unsigned k = 0; bits != 0 && k < l->count; k++) {
        if ((bits >> (first + k) % l->count & 1) != 0)
            return &l->pools[(first + k) % l->count];
    }
    return NULL;
}

static struct job *take_excess(struct pool *p)
{
    struct job *j = NULL;

    pthread_mutex_lock(&p->lock);
    if (load_of(p) > p->threads_max)
        j = CONTAINER_OF(fair_queue_pop(&p->jobs), struct job, place);
    publish_load(p);
    pthread_mutex_unlock(&p->lock);
    return j;
}

/* J9: moves waiting jobs to lanes that have a thread for them. The caller holds no lock. */
static void balance(struct lanes *l, unsigned first)
{
    for (;;) {
        struct pool *from = lane_in(l, atomic_load(&l->overloaded), first);
        struct pool *to = from != NULL ? lane_in(l, ~atomic_load(&l->full), first) : NULL;

        if (to == NULL)
            return;

        struct job *j = take_excess(from);

        if (j != NULL && !enqueue(to, j)) { /* the system has refused a thread */
            CHECK(enqueue(from, j));
            return;
        }
    }
}

/* Returns false if no lane has a thread or can start one. */
static bool enqueue_in_lanes(struct lanes *l, unsigned origin, struct job *j)
{
    for (unsigned k = 0; k < l->count; k++) {
        unsigned index = (origin + k) % l->count;

        if (enqueue(&l->pools[index], j)) {
            balance(l, index);
            return true;
        }
    }
    return false;
}

static void pool_init(struct pool *p, struct pools *all, const struct pool_kind *kind,
                      int threads_max)
{
    p->all = all;
    p->kind = kind;
    CHECK(pthread_mutex_init(&p->lock, NULL) == 0);
    CHECK(pthread_cond_init(&p->wake, NULL) == 0);
    fair_queue_init(&p->jobs);
    p->threads_max = (size_t)threads_max;
    p->threads = xcalloc(p->threads_max, sizeof *p->threads);
}

static void pool_stop(struct pool *p)
{
    pthread_mutex_lock(&p->lock);
    p->stopping = true;
    pthread_cond_broadcast(&p->wake);
    pthread_mutex_unlock(&p->lock);
    for (size_t i = 0; i < p->thread_count; i++)
        pthread_join(p->threads[i], NULL);
}

static void pool_deinit(struct pool *p)
{
    free(p->threads);
    fair_queue_deinit(&p->jobs);
    pthread_cond_destroy(&p->wake);
    pthread_mutex_destroy(&p->lock);
}

static void lanes_init(struct lanes *l, struct pools *all, enum job_class class)
{
    int threads = pools_threads_max(class, all->threads);
    int wanted = KINDS[class].has_lanes ? MIN(all->threads, threads) / LANE_THREADS_MIN : 1;
    int count = MIN(MAX(wanted, 1), LANES_MAX);

    l->count = (unsigned)count;
    l->pools = xcalloc(l->count, sizeof *l->pools);
    for (int k = 0; k < count; k++) {
        l->pools[k].lanes = count > 1 ? l : NULL;
        l->pools[k].index = (unsigned)k;
        pool_init(&l->pools[k], all, &KINDS[class], (threads + k) / count);
    }
}

/* A thread may lock any lane of its class, so all threads end first. */
static void lanes_deinit(struct lanes *l)
{
    for (unsigned k = 0; k < l->count; k++)
        pool_stop(&l->pools[k]);
    for (unsigned k = 0; k < l->count; k++)
        pool_deinit(&l->pools[k]);
    free(l->pools);
}

static void set_free(struct pool_set *s)
{
    for (int i = JOB_SYNC; s != NULL && i < JOB_CLASSES; i++)
        lanes_deinit(&s->of[i]);
    free(s);
}

static struct pool_set *set_at(struct pools *all, int index)
{
    struct pool_set *known = atomic_load(&all->sets[index]);

    if (known != NULL)
        return known;

    struct pool_set *s = xcalloc(1, sizeof *s);

    for (int i = JOB_SYNC; i < JOB_CLASSES; i++)
        lanes_init(&s->of[i], all, (enum job_class)i);
    if (atomic_compare_exchange_strong(&all->sets[index], &known, s))
        return s;
    set_free(s);
    return known;
}

/* The class of the node whose threads a job shares if the process has reached its limit of threads.
 */
static enum job_class fallback_of(enum job_class class)
{
    if (KINDS[class].has_one_thread)
        return JOB_SHORT;
    return KINDS[class].serves_clients ? JOB_LONG : class;
}

void pools_submit(struct pools *p, enum job_class class, unsigned origin, struct job *j)
{
    if (class == JOB_FLUSH) {
        if (elastic_pool_run(p->flush, j))
            return;
        class = JOB_SYNC;
    }

    struct lanes *l = &set_at(p, j->pool_set)->of[class];

    atomic_fetch_add(&l->pools[origin % l->count].submitted, 1);
    if (!enqueue_in_lanes(l, origin, j))
        CHECK(enqueue_in_lanes(&set_at(p, 0)->of[fallback_of(class)], origin, j));
}

int pools_threads_max(enum job_class class, int threads)
{
    if (class == JOB_FLUSH)
        return JOB_FLUSH_THREADS_MAX;
    return KINDS[class].has_one_thread ? 1 : threads + KINDS[class].extra_threads;
}

enum err pools_new(int threads, struct pools **out, struct errmsg *why)
{
    struct pools *all = xcalloc(1, sizeof *all);

    all->threads = threads;
    all->nice = getpriority(PRIO_PROCESS, 0);
    all->flush = elastic_pool_new("fluxmq-flush", JOB_FLUSH_THREADS_MAX, FLUSH_IDLE_NS);
    CHECK(sem_init(&all->job_finished, 0, 0) == 0);
    pool_init(&all->starter, all, &STARTER, 1);

    int error = add_thread(&all->starter);

    for (enum job_class c = JOB_SYNC; c < JOB_CLASSES && error == 0; c++)
        if (fallback_of(c) == c)
            error = add_thread(set_at(all, 0)->of[c].pools);
    if (error != 0) {
        errmsg_set(why, "cannot start a pool thread: %s", strerror(error));
        pools_free(all);
        return ERR_IO;
    }
    *out = all;
    return ERR_NONE;
}

static uint64_t count_jobs(struct pools *all, bool only_finished)
{
    uint64_t count = 0;

    for (int i = 0; i < POOL_SETS_MAX; i++) {
        const struct pool_set *s = atomic_load(&all->sets[i]);

        for (int c = JOB_SYNC; s != NULL && c < JOB_CLASSES; c++) {
            for (const struct pool *p = s->of[c].pools; p < s->of[c].pools + s->of[c].count; p++)
                count += atomic_load(only_finished ? &p->finished : &p->submitted);
        }
    }
    return count;
}

/* The finished jobs are counted first, so equal counts mean that no job waits or runs. */
static bool is_drained(struct pools *all)
{
    uint64_t finished = count_jobs(all, true);

    return finished == count_jobs(all, false);
}

void pools_free(struct pools *p)
{
    elastic_pool_stop(p->flush);
    atomic_store(&p->is_draining, true);
    while (!is_drained(p))
        await_post(&p->job_finished);
    for (int i = 0; i < POOL_SETS_MAX; i++)
        set_free(p->sets[i]);
    pool_stop(&p->starter);
    pool_deinit(&p->starter);
    elastic_pool_free(p->flush);
    sem_destroy(&p->job_finished);
    free(p);
}
