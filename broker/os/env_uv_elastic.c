#include "broker/os/env_uv_elastic.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "broker/os/env_uv_internal.h"

/* A stack of this size cannot get a huge page. */
#define STACK_BYTES ((size_t)1 << 20)

struct elastic_thread {
    struct elastic_pool *pool;
    sem_t wake; /* is posted once for each job that the idle thread is given, and at the stop */
    struct list_node node; /* in elastic_pool.idle */
    struct job *job;
};

struct elastic_pool {
    const char *name;
    int threads_max;
    uint64_t idle_ns;

    pthread_mutex_t lock; /* for all that follows, and for the fields of the threads */
    pthread_cond_t emptied;
    struct list idle;
    int thread_count;
    int lowered_max; /* takes the place of threads_max until lowered_until_ns */
    uint64_t lowered_until_ns;
    bool stopping;
    bool has_ended;
    pthread_t ended; /* the last thread that has ended; the next one joins it */
};

static int thread_limit(const struct elastic_pool *p)
{
    if (p->stopping)
        return 0;
    return monotonic_ns() < p->lowered_until_ns ? p->lowered_max : p->threads_max;
}

static void uncount_thread(struct elastic_pool *p)
{
    if (--p->thread_count == 0)
        pthread_cond_signal(&p->emptied);
}

static struct elastic_thread *thread_new(struct elastic_pool *p, struct job *j)
{
    struct elastic_thread *t = xcalloc(1, sizeof *t);

    t->pool = p;
    t->job = j;
    CHECK(sem_init(&t->wake, 0, 0) == 0);
    return t;
}

static void thread_free(struct elastic_thread *t)
{
    sem_destroy(&t->wake);
    free(t);
}

/* Returns false if the thread was not woken within the idle time. It releases the lock meanwhile.
 */
static bool sleep_idle(struct elastic_pool *p, struct elastic_thread *t)
{
    uint64_t until_ns = monotonic_ns() + p->idle_ns;
    struct timespec until = {(time_t)(until_ns / 1000000000), (long)(until_ns % 1000000000)};
    int result;

    pthread_mutex_unlock(&p->lock);
    do {
        result = sem_clockwait(&t->wake, CLOCK_MONOTONIC, &until);
    } while (result != 0 && errno == EINTR);
    pthread_mutex_lock(&p->lock);
    return result == 0;
}

/* Returns false if the thread must end. The caller holds the lock. */
static bool await_job(struct elastic_pool *p, struct elastic_thread *t)
{
    if (p->thread_count > thread_limit(p))
        return false;
    t->job = NULL;
    list_push_front(&p->idle, &t->node);
    /* If a job came just as the time ran out, its post is still on its way. */
    while (!sleep_idle(p, t) && t->job != NULL)
        ;
    if (t->job == NULL)
        list_remove(&t->node);
    return t->job != NULL;
}

static void *run_thread(void *arg)
{
    struct elastic_thread *t = arg;
    struct elastic_pool *p = t->pool;

    pthread_setname_np(pthread_self(), p->name);
    for (;;) {
        t->job->work(t->job);
        pthread_mutex_lock(&p->lock);
        if (!await_job(p, t))
            break;
        pthread_mutex_unlock(&p->lock);
    }

    bool has_previous = p->has_ended;
    pthread_t previous = p->ended;

    p->has_ended = true;
    p->ended = pthread_self();
    uncount_thread(p);
    pthread_mutex_unlock(&p->lock);
    thread_free(t);
    if (has_previous)
        pthread_join(previous, NULL);
    return NULL;
}

/* The thread has been counted already. */
static bool start_thread(struct elastic_pool *p, struct job *j)
{
    struct elastic_thread *t = thread_new(p, j);
    pthread_attr_t attributes;
    pthread_t id;

    CHECK(pthread_attr_init(&attributes) == 0);
    CHECK(pthread_attr_setstacksize(&attributes, STACK_BYTES) == 0);

    int error = pthread_create(&id, &attributes, run_thread, t);

    pthread_attr_destroy(&attributes);
    if (error == 0)
        return true;
    thread_free(t);
    pthread_mutex_lock(&p->lock);
    uncount_thread(p);
    p->lowered_max = p->thread_count / 2; /* J5 */
    p->lowered_until_ns = monotonic_ns() + p->idle_ns;
    pthread_mutex_unlock(&p->lock);
    return false;
}

/* J6: a thread inherits its creator's nice value, which only root can lower. */
static bool has_full_priority(void)
{
    return getpriority(PRIO_PROCESS, 0) <= getpriority(PRIO_PROCESS, (id_t)getpid());
}

bool elastic_pool_run(struct elastic_pool *p, struct job *j)
{
    DCHECK(j->report_to == NULL);
    pthread_mutex_lock(&p->lock);

    struct list_node *idle = p->stopping ? NULL : list_pop_front(&p->idle);
    bool grows = idle == NULL && p->thread_count < thread_limit(p) && has_full_priority();

    if (idle != NULL) {
        struct elastic_thread *t = list_entry(idle, struct elastic_thread, node);

        t->job = j;
        pthread_mutex_unlock(&p->lock); /* first, or the thread would wake only to wait for it */
        sem_post(&t->wake);
        return true;
    }
    p->thread_count += grows;
    pthread_mutex_unlock(&p->lock);
    return grows && start_thread(p, j);
}

struct elastic_pool *elastic_pool_new(const char *name, int threads_max, uint64_t idle_ns)
{
    struct elastic_pool *p = xcalloc(1, sizeof *p);

    p->name = name;
    p->threads_max = threads_max;
    p->idle_ns = idle_ns;
    CHECK(pthread_mutex_init(&p->lock, NULL) == 0);
    CHECK(pthread_cond_init(&p->emptied, NULL) == 0);
    list_init(&p->idle);
    return p;
}

void elastic_pool_stop(struct elastic_pool *p)
{
    pthread_mutex_lock(&p->lock);
    p->stopping = true;
    list_for_each (n, &p->idle)
        sem_post(&list_entry(n, struct elastic_thread, node)->wake);
    while (p->thread_count > 0)
        pthread_cond_wait(&p->emptied, &p->lock);
    pthread_mutex_unlock(&p->lock);
    if (p->has_ended)
        pthread_join(p->ended, NULL);
}

void elastic_pool_free(struct elastic_pool *p)
{
    pthread_cond_destroy(&p->emptied);
    pthread_mutex_destroy(&p->lock);
    free(p);
}
