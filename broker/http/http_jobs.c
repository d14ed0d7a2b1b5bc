#include "broker/http/http_jobs.h"

#include <event2/event.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include "protocol/base/check.h"

struct http_jobs {
    struct http_jobs_options options;
    /* Only the HTTP thread changes these. */
    struct event_base *base;
    struct event *on_done; /* NULL until the first job */
    int done_fd;
    pthread_t threads[HTTP_JOB_THREADS_MAX];
    int thread_count, job_count;

    pthread_mutex_t lock; /* guards the fields below */
    pthread_cond_t has_work;
    struct list waiting, finished;
    bool is_stopping;
};

static struct http_job *take(struct list *jobs)
{
    struct list_node *first = list_pop_front(jobs);

    return first != NULL ? CONTAINER_OF(first, struct http_job, node) : NULL;
}

void http_jobs_finish(struct http_jobs *pool, struct http_job *j)
{
    (void)pthread_mutex_lock(&pool->lock);
    list_push_back(&pool->finished, &j->node);
    (void)pthread_mutex_unlock(&pool->lock);
    CHECK(eventfd_write(pool->done_fd, 1) == 0);
}

static void *work(void *ctx)
{
    struct http_jobs *pool = ctx;

    (void)pthread_setname_np(pthread_self(), pool->options.thread_name);
    /* On Linux, this applies to the calling thread alone. */
    (void)setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + pool->options.niceness);
    (void)pthread_mutex_lock(&pool->lock);
    while (!pool->is_stopping) {
        struct http_job *j = take(&pool->waiting);

        if (j == NULL) {
            (void)pthread_cond_wait(&pool->has_work, &pool->lock);
            continue;
        }
        (void)pthread_mutex_unlock(&pool->lock);
        j->run(j);
        http_jobs_finish(pool, j);
        (void)pthread_mutex_lock(&pool->lock);
    }
    (void)pthread_mutex_unlock(&pool->lock);
    return NULL;
}

static void finish_all(struct http_jobs *pool, struct list *jobs)
{
    for (;;) {
        (void)pthread_mutex_lock(&pool->lock);

        struct http_job *j = take(jobs);

        (void)pthread_mutex_unlock(&pool->lock);
        if (j == NULL)
            return;
        pool->job_count--;
        j->done(j);
    }
}

static void on_done(evutil_socket_t fd, short events, void *ctx)
{
    struct http_jobs *pool = ctx;
    eventfd_t count;

    (void)events;
    (void)eventfd_read(fd, &count);
    finish_all(pool, &pool->finished);
}

static bool open_done_fd(struct http_jobs *pool)
{
    if (pool->on_done != NULL)
        return true;
    pool->done_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (pool->done_fd < 0)
        return false;
    pool->on_done = event_new(pool->base, pool->done_fd, EV_READ | EV_PERSIST, on_done, pool);
    CHECK(pool->on_done != NULL && event_add(pool->on_done, NULL) == 0);
    return true;
}

static void start_thread(struct http_jobs *pool)
{
    if (open_done_fd(pool) &&
        pthread_create(&pool->threads[pool->thread_count], NULL, work, pool) == 0)
        pool->thread_count++;
}

bool http_jobs_expect(struct http_jobs *pool)
{
    if (!open_done_fd(pool))
        return false;
    pool->job_count++;
    return true;
}

void http_jobs_add(struct http_jobs *pool, struct http_job *j)
{
    if (pool->job_count >= pool->thread_count && pool->thread_count < pool->options.threads_max)
        start_thread(pool);
    if (pool->thread_count == 0) {
        j->done(j);
        return;
    }
    pool->job_count++;
    (void)pthread_mutex_lock(&pool->lock);
    list_push_back(&pool->waiting, &j->node);
    (void)pthread_mutex_unlock(&pool->lock);
    (void)pthread_cond_signal(&pool->has_work);
}

struct http_jobs *http_jobs_new(struct event_base *base, struct http_jobs_options options)
{
    struct http_jobs *pool = xcalloc(1, sizeof *pool);

    CHECK(options.threads_max <= HTTP_JOB_THREADS_MAX);
    pool->options = options;
    pool->base = base;
    list_init(&pool->waiting);
    list_init(&pool->finished);
    CHECK(pthread_mutex_init(&pool->lock, NULL) == 0);
    CHECK(pthread_cond_init(&pool->has_work, NULL) == 0);
    return pool;
}

void http_jobs_free(struct http_jobs *pool)
{
    (void)pthread_mutex_lock(&pool->lock);
    pool->is_stopping = true;
    (void)pthread_mutex_unlock(&pool->lock);
    (void)pthread_cond_broadcast(&pool->has_work);
    for (int i = 0; i < pool->thread_count; i++)
        CHECK(pthread_join(pool->threads[i], NULL) == 0);
    finish_all(pool, &pool->finished);
    finish_all(pool, &pool->waiting);
    if (pool->on_done != NULL) {
        event_free(pool->on_done);
        close(pool->done_fd);
    }
    (void)pthread_cond_destroy(&pool->has_work);
    (void)pthread_mutex_destroy(&pool->lock);
    free(pool);
}
