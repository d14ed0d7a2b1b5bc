/* The real pools (broker/os/env_uv_pool.h). Jobs wait at a gate, so that no test depends on time.
 */
#include "broker/os/env_uv_pool.h"

#include <dirent.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

#define JOBS_MAX   1024
#define PATIENCE_S 60
#define MS         UINT64_C(1000000)

/* It is 0 before Linux 6.12. */
static uint64_t own_slice_ns(void)
{
    uint64_t attributes[6] = {0}; /* struct sched_attr */

    (void)syscall(SYS_sched_getattr, 0L, attributes, sizeof attributes, 0L);
    return attributes[3];
}

struct fixture;

struct test_job {
    struct job job;
    struct fixture *fixture;
    int started_as, nice;
    uint64_t slice_ns;
};

struct fixture {
    struct pools *pools;
    sem_t gate, started;
    _Atomic int start_count;
    struct test_job jobs[JOBS_MAX];
    int job_count, pool_set;
};

static void start(struct job *j)
{
    struct test_job *t = CONTAINER_OF(j, struct test_job, job);

    t->nice = getpriority(PRIO_PROCESS, 0);
    t->slice_ns = own_slice_ns();
    t->started_as = atomic_fetch_add(&t->fixture->start_count, 1);
    sem_post(&t->fixture->started);
}

static void start_and_block(struct job *j)
{
    start(j);
    sem_wait(&CONTAINER_OF(j, struct test_job, job)->fixture->gate);
}

static struct test_job *submit(struct fixture *f, enum job_class class, struct test_job job)
{
    struct test_job *t = &f->jobs[f->job_count++];

    *t = job;
    t->fixture = f;
    t->job.pool_set = f->pool_set;
    pools_submit(f->pools, class, 0, &t->job);
    return t;
}

static void await_starts(struct fixture *f, int count)
{
    struct timespec until = {.tv_sec = time(NULL) + PATIENCE_S};

    for (int i = 0; i < count; i++)
        assert_int_equal(sem_timedwait(&f->started, &until), 0);
}

/* Blocks every thread of the class, and leaves `queued` more jobs waiting. */
static void saturate(struct fixture *f, enum job_class class, int queued)
{
    for (int i = 0; i < pools_threads_max(class, 1) + queued; i++)
        (void)submit(f, class, (struct test_job){.job.work = start_and_block});
    await_starts(f, pools_threads_max(class, 1));
}

static int thread_count(void)
{
    DIR *tasks = opendir("/proc/self/task");
    int count = 0;

    assert_non_null(tasks);
    while (readdir(tasks) != NULL)
        count++;
    closedir(tasks);
    return count;
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct errmsg why;

    sem_init(&f->gate, 0, 0);
    sem_init(&f->started, 0, 0);
    *state = f;
    return pools_new(1, &f->pools, &why) == ERR_NONE ? 0 : -1;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < f->job_count; i++)
        sem_post(&f->gate);
    pools_free(f->pools);
    free(f);
    return 0;
}

/* J3. It runs first, because the thread of an earlier test may stay listed for a moment. */
static void threads_for_clients_start_on_demand(void **state)
{
    struct fixture *f = *state;
    int idle = thread_count();

    (void)submit(f, JOB_READ, (struct test_job){.job.work = start_and_block});
    await_starts(f, 1);
    assert_int_equal(thread_count(), idle + 1);
    for (int i = 0; i < 100; i++)
        (void)submit(f, JOB_READ, (struct test_job){.job.work = start_and_block});
    assert_int_equal(thread_count(), idle + pools_threads_max(JOB_READ, 1));
}

/* J1 */
static void a_job_runs_while_the_classes_before_it_are_blocked(void **state)
{
    for (int class = 0; class < JOB_CLASSES; class ++)
        saturate(*state, (enum job_class) class, class == JOB_FLUSH ? 0 : 20);
}

/* J1 */
static void a_job_runs_while_other_pool_sets_are_blocked(void **state)
{
    struct fixture *f = *state;

    for (f->pool_set = 2; f->pool_set >= 0; f->pool_set--) {
        saturate(f, JOB_SHORT, 5);
        saturate(f, JOB_SYNC, 5);
        saturate(f, JOB_CATCH_UP, 5);
    }
}

static void submit_a_short_job(struct job *j)
{
    (void)submit(CONTAINER_OF(j, struct test_job, job)->fixture, JOB_SHORT,
                 (struct test_job){.job.work = start});
}

/* J7 */
static void a_thread_does_not_inherit_a_low_priority(void **state)
{
    struct fixture *f = *state;

    f->pool_set = 1;
    (void)submit(f, JOB_COSTLY, (struct test_job){.job.work = submit_a_short_job});
    await_starts(f, 1);
    assert_true(f->jobs[1].nice <= getpriority(PRIO_PROCESS, 0));
}

/* J8 */
static void only_threads_of_low_priority_have_a_long_slice(void **state)
{
    struct fixture *f = *state;
    uint64_t own_ns = own_slice_ns();

    f->pool_set = 1;
    (void)submit(f, JOB_LONG, (struct test_job){.job.work = start});
    (void)submit(f, JOB_LONG, (struct test_job){.job.work = submit_a_short_job});
    await_starts(f, 2);

    bool is_lowered = own_ns > 0 && sched_getscheduler(0) == SCHED_OTHER &&
                      f->jobs[0].nice > getpriority(PRIO_PROCESS, 0);

    assert_int_equal(f->jobs[0].slice_ns, is_lowered ? 4 * MS : own_ns);
    assert_int_equal(f->jobs[2].slice_ns, own_ns);
}

/* J2 */
static void a_cheap_job_overtakes_expensive_ones(void **state)
{
    struct fixture *f = *state;

    saturate(f, JOB_VALIDATE, 0);
    for (int i = 0; i < 50; i++)
        (void)submit(f, JOB_VALIDATE,
                     (struct test_job){.job = {.work = start, .cost_ns = 99 * MS}});

    const struct test_job *cheap =
        submit(f, JOB_VALIDATE, (struct test_job){.job = {.work = start, .cost_ns = MS}});

    sem_post(&f->gate);
    await_starts(f, 51);
    assert_int_equal(cheap->started_as, 1);
}

/* Makes pools that are large enough for several lanes. */
static int use_lanes(struct fixture *f)
{
    enum { THREADS = 17 };
    struct errmsg why;

    pools_free(f->pools);
    assert_int_equal(pools_new(THREADS, &f->pools, &why), ERR_NONE);
    return pools_threads_max(JOB_VALIDATE, THREADS);
}

/* J9 */
static void one_loop_gets_the_threads_of_all_lanes(void **state)
{
    struct fixture *f = *state;
    int threads = use_lanes(f);

    for (int i = 0; i < 3 * threads; i++)
        (void)submit(f, JOB_VALIDATE, (struct test_job){.job.work = start_and_block});
    await_starts(f, threads);
    for (int i = 0; i < 2 * threads; i++) { /* whichever thread ends a job takes a waiting one */
        assert_int_equal(f->start_count, threads + i);
        sem_post(&f->gate);
        await_starts(f, 1);
    }
}

struct relay {
    struct job job;
    struct fixture *fixture;
    unsigned laps;
};

static void run_lap(struct job *j)
{
    struct relay *r = CONTAINER_OF(j, struct relay, job);

    if (atomic_fetch_add(&r->fixture->start_count, 1) == 0)
        (void)usleep(100000); /* so that pools_free() has probably begun before the next lap */
    if (--r->laps > 0)
        pools_submit(r->fixture->pools, r->laps % 3 == 0 ? JOB_REQUEST : JOB_VALIDATE, r->laps / 8,
                     j);
}

static void freeing_waits_for_jobs_that_move_between_lanes(void **state)
{
    enum { RELAYS = 40, LAPS = 200 };
    struct fixture *f = *state;
    struct relay relays[RELAYS];

    (void)use_lanes(f);
    for (int i = 0; i < RELAYS; i++) {
        relays[i] = (struct relay){.job.work = run_lap, .fixture = f, .laps = LAPS};
        pools_submit(f->pools, JOB_VALIDATE, 0, &relays[i].job);
    }

    struct errmsg why;

    pools_free(f->pools);
    assert_int_equal(pools_new(1, &f->pools, &why), ERR_NONE);
    assert_int_equal(f->start_count, RELAYS * LAPS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(threads_for_clients_start_on_demand, setup, teardown),
        cmocka_unit_test_setup_teardown(a_job_runs_while_the_classes_before_it_are_blocked, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_job_runs_while_other_pool_sets_are_blocked, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_thread_does_not_inherit_a_low_priority, setup, teardown),
        cmocka_unit_test_setup_teardown(only_threads_of_low_priority_have_a_long_slice, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_cheap_job_overtakes_expensive_ones, setup, teardown),
        cmocka_unit_test_setup_teardown(one_loop_gets_the_threads_of_all_lanes, setup, teardown),
        cmocka_unit_test_setup_teardown(freeing_waits_for_jobs_that_move_between_lanes, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
