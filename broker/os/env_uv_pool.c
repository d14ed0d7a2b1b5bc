#include "broker/os/env_uv_pool.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "broker/os/env_uv_elastic.h"
#include "broker/os/env_uv_internal.h"
#include "protocol/base/fair_queue.h"

#define FLUSH_IDLE_NS UINT64_C(10000000000)

struct pool_kind {
    const char *name;
    int extra_threads; /* Threads that mostly wait for the disk need no core of their own. */
    int nice;          /* If cores are few, the workers go first. */
    bool serves_clients;
};

static const struct pool_kind KINDS[JOB_CLASSES] = {
    [JOB_SYNC] = {.name = "fluxmq-pool", .extra_threads = 2},
    [JOB_LONG] = {.name = "fluxmq-pool", .nice = 5},
    [JOB_READ] = {.name = "fluxmq-read", .extra_threads = 8, .nice = 5, .serves_clients = true},
    [JOB_CATCH_UP] = {.name = "fluxmq-catchup", .extra_threads = 2, .serves_clients = true},
    [JOB_REQUEST] = {.name = "fluxmq-request", .serves_clients = true},
    [JOB_VALIDATE] = {.name = "fluxmq-validate", .serves_clients = true},
    /* With extra threads, a few large schemas leave a thread for the small ones. */
    [JOB_SCHEMA] = {.name = "fluxmq-schema", .extra_threads = 2, .nice = 5, .serves_clients = true},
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
    [JOB_SHORT] = {.name = "fluxmq-pool"},
};

struct pool {
    const struct pool_kind *kind;
    pthread_mutex_t lock; /* for all that follows */
    pthread_cond_t wake;
    struct fair_queue jobs;
    bool stopping;
    pthread_t *threads;
    size_t thread_count, threads_max, busy_count;
};

struct pools {
    struct elastic_pool *flush;
    struct pool of[JOB_CLASSES]; /* from JOB_SYNC on */
};

static void report(struct message *m)
{
    struct job *j = CONTAINER_OF(m, struct job, message);

    j->done(j);
}

static void *run_jobs(void *arg)
{
    struct pool *p = arg;

    pthread_setname_np(pthread_self(), p->kind->name);
    if (p->kind->nice != 0)
        (void)setpriority(PRIO_PROCESS, (id_t)gettid(), p->kind->nice);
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
        pthread_mutex_lock(&p->lock);
        p->busy_count--; /* before the report, so that the job that follows starts no thread (J3) */
        if (report_to == NULL)
            continue;
        pthread_mutex_unlock(&p->lock);
        j->cost_ns = monotonic_ns() - began_ns;
        j->message.run = report;
        loop_post(report_to, &j->message);
        pthread_mutex_lock(&p->lock);
    }
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

/* Returns the error number. The thread inherits the caller's nice value, which only root can lower.
 * So the classes that pool threads submit to have all their threads from the start. */
static int add_thread(struct pool *p)
{
    int error = pthread_create(&p->threads[p->thread_count], NULL, run_jobs, p);

    p->thread_count += error == 0;
    return error;
}

/* Returns false if the class has no thread and cannot start one. */
static bool enqueue(struct pool *p, struct job *j)
{
    pthread_mutex_lock(&p->lock);
    if (p->busy_count + fair_queue_count(&p->jobs) >= p->thread_count &&
        p->thread_count < p->threads_max)
        (void)add_thread(p);

    bool has_thread = p->thread_count > 0;

    if (has_thread) {
        heap_node_init(&j->place);
        fair_queue_push(&p->jobs, &j->place, p->kind->serves_clients ? j->cost_ns : 0);
        pthread_cond_signal(&p->wake);
    }
    pthread_mutex_unlock(&p->lock);
    return has_thread;
}

void pools_submit(struct pools *p, enum job_class class, struct job *j)
{
    if (class == JOB_FLUSH) {
        if (elastic_pool_run(p->flush, j))
            return;
        class = JOB_SYNC;
    }
    /* If the process has reached its limit of threads, the job shares those of the long jobs. */
    if (!enqueue(&p->of[class], j))
        CHECK(enqueue(&p->of[JOB_LONG], j));
}

int pools_threads_max(enum job_class class, int threads)
{
    return class == JOB_FLUSH ? JOB_FLUSH_THREADS_MAX : threads + KINDS[class].extra_threads;
}

enum err pools_new(int threads, struct pools **out, struct errmsg *why)
{
    struct pools *all = xcalloc(1, sizeof *all);
    int error = 0;

    all->flush = elastic_pool_new("fluxmq-flush", JOB_FLUSH_THREADS_MAX, FLUSH_IDLE_NS);
    for (int i = JOB_SYNC; i < JOB_CLASSES; i++) {
        struct pool *p = &all->of[i];

        p->kind = &KINDS[i];
        CHECK(pthread_mutex_init(&p->lock, NULL) == 0);
        CHECK(pthread_cond_init(&p->wake, NULL) == 0);
        fair_queue_init(&p->jobs);
        p->threads_max = (size_t)pools_threads_max((enum job_class)i, threads);
        p->threads = xcalloc(p->threads_max, sizeof *p->threads);
        while (error == 0 && !p->kind->serves_clients && p->thread_count < p->threads_max)
            error = add_thread(p);
    }
    if (error != 0) {
        errmsg_set(why, "cannot start a pool thread: %s", strerror(error));
        pools_free(all);
        return ERR_IO;
    }
    *out = all;
    return ERR_NONE;
}

static void stop(struct pool *p)
{
    pthread_mutex_lock(&p->lock);
    p->stopping = true;
    p->threads_max = p->thread_count;
    pthread_cond_broadcast(&p->wake);
    pthread_mutex_unlock(&p->lock);
    for (size_t i = 0; i < p->thread_count; i++)
        pthread_join(p->threads[i], NULL);
}

void pools_free(struct pools *p)
{
    elastic_pool_stop(p->flush);
    for (int i = JOB_SYNC; i < JOB_CLASSES; i++)
        stop(&p->of[i]);
    elastic_pool_free(p->flush);
    for (int i = JOB_SYNC; i < JOB_CLASSES; i++) {
        free(p->of[i].threads);
        fair_queue_deinit(&p->of[i].jobs);
        pthread_cond_destroy(&p->of[i].wake);
        pthread_mutex_destroy(&p->of[i].lock);
    }
    free(p);
}
