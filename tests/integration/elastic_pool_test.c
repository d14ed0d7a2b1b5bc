/* broker/os/env_uv_elastic.h. Jobs wait at a gate, so that no test depends on speed. */
#include "broker/os/env_uv_elastic.h"

#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <cmocka.h>

#define THREADS     20
#define IDLE_NS     UINT64_C(100000)
#define PATIENCE_MS 60000
#define NICEST      19

struct fixture {
    struct elastic_pool *pool;
    struct job job; /* The pool only reads a job, so one serves all threads. */
    sem_t gate, started;
    _Atomic long last_thread;
    _Atomic int done;
};

static void wait_at_gate(struct job *j)
{
    struct fixture *f = CONTAINER_OF(j, struct fixture, job);

    f->last_thread = syscall(SYS_gettid);
    sem_post(&f->started);
    sem_wait(&f->gate);
    f->done++;
}

static void begin(struct fixture *f, unsigned passes)
{
    *f = (struct fixture){.pool = elastic_pool_new("test", THREADS, IDLE_NS),
                          .job.work = wait_at_gate};
    sem_init(&f->gate, 0, passes);
    sem_init(&f->started, 0, 0);
}

static void end(struct fixture *f, int jobs)
{
    elastic_pool_stop(f->pool);
    assert_int_equal(f->done, jobs);
    assert_false(elastic_pool_run(f->pool, &f->job));
    elastic_pool_free(f->pool);
}

static void a_job_beyond_the_limit_is_refused(void **state)
{
    struct fixture f;

    (void)state;
    begin(&f, 0);
    for (int i = 0; i < THREADS; i++) {
        assert_true(elastic_pool_run(f.pool, &f.job));
        sem_wait(&f.started);
    }
    assert_false(elastic_pool_run(f.pool, &f.job));
    for (int i = 0; i < THREADS; i++)
        sem_post(&f.gate);
    end(&f, THREADS);
}

/* J4 */
static void an_idle_thread_ends_and_frees_its_place(void **state)
{
    struct fixture f;

    (void)state;
    begin(&f, THREADS + 1);
    for (int i = 0; i < THREADS + 1; i++) {
        assert_true(elastic_pool_run(f.pool, &f.job));
        sem_wait(&f.started);
        for (int ms = 0; syscall(SYS_tgkill, getpid(), f.last_thread, 0) == 0; ms++) {
            assert_true(ms < PATIENCE_MS);
            (void)usleep(1000);
        }
    }
    end(&f, THREADS + 1);
}

static void no_job_is_lost_to_a_thread_that_ends(void **state)
{
    struct fixture f;
    int accepted = 0;

    (void)state;
    begin(&f, 1000);
    for (unsigned i = 0; i < 1000; i++) {
        accepted += elastic_pool_run(f.pool, &f.job);
        (void)usleep(i % 200);
    }
    end(&f, accepted);
}

static void *submit_with_low_priority(void *arg)
{
    struct fixture *f = arg;

    CHECK(setpriority(PRIO_PROCESS, 0, NICEST) == 0);
    (void)!elastic_pool_run(f->pool, &f->job);
    return NULL;
}

/* J6 */
static void a_thread_of_low_priority_starts_no_thread(void **state)
{
    struct fixture f;
    pthread_t thread;

    (void)state;
    begin(&f, 1);
    assert_int_equal(pthread_create(&thread, NULL, submit_with_low_priority, &f), 0);
    pthread_join(thread, NULL);
    end(&f, getpriority(PRIO_PROCESS, 0) == NICEST ? 1 : 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_job_beyond_the_limit_is_refused),
        cmocka_unit_test(an_idle_thread_ends_and_frees_its_place),
        cmocka_unit_test(no_job_is_lost_to_a_thread_that_ends),
        cmocka_unit_test(a_thread_of_low_priority_starts_no_thread),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
