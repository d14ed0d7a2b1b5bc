/* tests/sim/queue/job_drills.c -- a second share group works through slow jobs, without a fault.
 *
 * The checks are those of the promises to users, and know nothing of surveys or paces.
 *
 *  SH11  Once a member of a new group has an assignment, the group gets every later record of every
 *        partition, although it starts at the log's end and has not fetched yet.
 *  SH8   If a member hangs, an idle one is assigned its waiting jobs within one lock time.
 *  SH7   A job runs at most twice in the first backlog that outlasts a lock, and once in the next.
 *  SH12  Without a delivery limit, more failing jobs than the partition has locks hold up no later
 *        job. Their leader names them, and they are finished once they succeed.
 *  SH13  A group that starts at the log's end gets all records of a topic that is created after its
 *        member has subscribed.
 */
#include <limits.h>

#include "broker/share/share_failures.h"
#include "tests/sim/queue/job_worker.h"
#include "tests/sim/queue/queue_run.h"

#define LOOK_NS      SIM_MS(5)
#define PATIENCE_NS  SIM_S(90)
#define WORKERS_MAX  3
#define LOCKS        "100"
#define FAILING_JOBS 120
#define EVERYWHERE   ((1u << SITE_PARTITIONS_MAX) - 1)

struct drill {
    struct jobs jobs;
    struct job_worker *workers[WORKERS_MAX];
    int worker_count;
    uint64_t lock_ns;
    int64_t checked[SITE_PARTITIONS_MAX], ends[SITE_PARTITIONS_MAX];
};

static void configure_group(struct queue *q, const char *key, const char *value)
{
    uint64_t since = sim_now(q->sim);

    while (!client_set_group_config(q->admin->clients, JOBS_GROUP,
                                    &(struct topic_setting){key, value}))
        sites_wait(q->w, since, "H48o", "the group " JOBS_GROUP " cannot be configured");
    fiber_sleep(q->sim, SIM_MS(500)); /* every node applies it */
}

static void write_jobs(struct drill *d, unsigned partitions, int count)
{
    struct queue *q = d->jobs.queue;
    uint64_t since = sim_now(q->sim);

    for (int32_t p = 0; p < SITE_PARTITIONS_MAX; p++) {
        for (int left = count; left > 0 && (partitions & 1u << p) != 0; left -= SITE_BATCH_MAX) {
            struct site_batch b = {
                .topic = d->jobs.topic, .partition = p, .count = MIN(left, SITE_BATCH_MAX)};

            while (site_produce(q->admin, &b) != ERR_NONE)
                sites_wait(q->w, since, "H48o", "%s accepts no write", b.topic->name);
            d->ends[p] = b.offset + b.count;
            CHECK(d->ends[p] <= JOBS_MAX);
        }
    }
}

/* Waits until the new jobs are accepted, and the workers are idle. */
static void check_jobs(struct drill *d, const char *invariant, int runs_max)
{
    struct sim *s = d->jobs.queue->sim;
    uint64_t deadline = sim_now(s) + PATIENCE_NS;

    for (int32_t p = 0; p < SITE_PARTITIONS_MAX; p++) {
        for (; d->checked[p] < d->ends[p]; d->checked[p]++) {
            const int *runs = &d->jobs.runs[p][d->checked[p]];
            const bool *is_accepted = &d->jobs.is_accepted[p][d->checked[p]];

            while (!*is_accepted && *runs <= runs_max && sim_now(s) < deadline)
                fiber_sleep(s, LOOK_NS);
            sim_checked(s, invariant);
            if (!*is_accepted || *runs > runs_max)
                sim_violation(s, invariant, "%s-%d: the job at offset %lld has run %d times%s",
                              d->jobs.topic->name, p, (long long)d->checked[p], *runs,
                              *is_accepted ? "" : ", and is not finished");
        }
    }
    for (int i = 0; i < d->worker_count; i++)
        while (d->workers[i]->is_busy)
            fiber_sleep(s, LOOK_NS);
}

static struct job_worker *add_worker(struct drill *d)
{
    struct sim *s = d->jobs.queue->sim;
    struct job_worker *k = job_worker_begin(&d->jobs, d->worker_count);
    uint64_t deadline = sim_now(s) + PATIENCE_NS;

    d->workers[d->worker_count++] = k;
    while (k->assigned == 0) {
        if (sim_now(s) > deadline)
            sim_violation(s, "H48o", "%s gets no assignment", k->id);
        fiber_sleep(s, SIM_US(500));
    }
    return k;
}

static void start_group(struct drill *d)
{
    struct job_worker *first = add_worker(d);

    write_jobs(d, EVERYWHERE, 1);
    first->hangs = false;
    check_jobs(d, "SH11", 1);
}

static void start_before_topic(struct drill *d)
{
    struct queue *q = d->jobs.queue;

    configure_group(q, "share.auto.offset.reset", "latest");

    struct job_worker *first = d->workers[d->worker_count++] = job_worker_begin(&d->jobs, 0);

    for (uint64_t since = sim_now(q->sim); first->epoch == 0;)
        sites_wait(q->w, since, "H48o", "%s cannot join", first->id);
    queue_create_jobs_topic(q);
    write_jobs(d, EVERYWHERE, 1);
    first->hangs = false;
    check_jobs(d, "SH13", 1);
}

static unsigned assigned_to_others(const struct drill *d, const struct job_worker *k)
{
    unsigned all = 0;

    for (int i = 0; i < d->worker_count; i++)
        all |= d->workers[i] != k ? d->workers[i]->assigned : 0;
    return all;
}

static void hang_one(struct drill *d)
{
    struct queue *q = d->jobs.queue;
    struct job_worker *k = d->workers[site_client_below(q->admin, d->worker_count)];

    /* The assignments settle, and earlier loans end. */
    fiber_sleep(q->sim, 2 * d->lock_ns + SIM_MS(site_client_below(q->admin, 1000)));
    k->hangs = true;
    while (k->is_busy)
        fiber_sleep(q->sim, LOOK_NS);

    unsigned own = k->assigned & ~assigned_to_others(d, k), partition = own & -own;

    write_jobs(d, partition, 2);
    for (uint64_t since = sim_now(q->sim); (assigned_to_others(d, k) & partition) != partition;) {
        if (sim_now(q->sim) > since + d->lock_ns)
            sim_violation(q->sim, "SH8", "%s-%d: jobs wait for %s beside an idle member",
                          d->jobs.topic->name, __builtin_ctz(partition), k->id);
        fiber_sleep(q->sim, LOOK_NS);
    }
    check_jobs(d, "SH8", 1);
    k->hangs = false;
}

/* The workers wait for the writes, so that they find a whole backlog. */
static void work_off_backlog(struct drill *d, int count, int runs_max)
{
    for (int i = 0; i < d->worker_count; i++)
        d->workers[i]->hangs = true;
    write_jobs(d, EVERYWHERE, count);
    for (int i = 0; i < d->worker_count; i++)
        d->workers[i]->hangs = false;
    check_jobs(d, "SH7", runs_max);
}

static void await_failures(struct drill *d)
{
    struct queue *q = d->jobs.queue;
    uint64_t since = sim_now(q->sim);

    for (int64_t at = d->jobs.failing_from; at < d->jobs.failing_end; at++)
        while (d->jobs.runs[0][at] <= SHARE_FAILING_COUNT)
            sites_wait(q->w, since, "SH12", "the failing job at offset %lld has run only %d times",
                       (long long)at, d->jobs.runs[0][at]);
}

static bool is_named(const struct drill *d)
{
    const struct queue *q = d->jobs.queue;
    struct share_failures_row rows[SITE_TOPICS * SITE_PARTITIONS_MAX];
    const struct machine *m = site_machine(q->w, 0, site_leader(q->admin, d->jobs.topic, 0));
    int32_t count = share_failures_list(machine_node(m), rows, ARRAY_COUNT(rows));

    for (int32_t i = 0; i < MIN(count, (int32_t)ARRAY_COUNT(rows)); i++)
        if (strcmp(rows[i].group, JOBS_GROUP) == 0)
            return rows[i].failures.count == FAILING_JOBS &&
                   rows[i].failures.first_offset == d->jobs.failing_from;
    return false;
}

static void work_beside_failing_jobs(struct drill *d)
{
    struct queue *q = d->jobs.queue;

    configure_group(q, "share.partition.max.record.locks", LOCKS);
    d->jobs.job_ns = SIM_MS(1);
    d->jobs.failing_from = d->ends[0];
    d->jobs.failing_end = d->ends[0] + FAILING_JOBS;
    write_jobs(d, 1, FAILING_JOBS);
    await_failures(d);

    /* A round now outlasts the longest backoff, so a failing job is always due. */
    d->jobs.job_ns = SIM_MS(150);
    fiber_sleep(q->sim, SIM_S(4));
    if (!is_named(d))
        sim_violation(q->sim, "SH12", "the leader does not name the failing jobs");
    d->checked[0] = d->ends[0];
    write_jobs(d, 1, 2);
    check_jobs(d, "SH12", 1);

    d->jobs.job_ns = SIM_MS(1);
    d->checked[0] = d->jobs.failing_from;
    d->jobs.failing_end = 0;
    check_jobs(d, "SH12", INT_MAX);
}

void job_drills_run(struct queue *q)
{
    struct drill *d = xcalloc(1, sizeof *d);
    int lock_ms = site_client_chance(q->admin, 0.5) ? 2000 : 3000;
    int jobs_per_lock = 3 + site_client_below(q->admin, 14);
    char lock[16];

    d->lock_ns = SIM_MS(lock_ms);
    d->jobs = (struct jobs){.queue = q, .topic = &q->w->topics[JOBS], .job_ns = SIM_MS(1)};
    sim_trace(q->sim, "jobs: locks of %d ms, which last for %d jobs", lock_ms, jobs_per_lock);
    (void)snprintf(lock, sizeof lock, "%d", lock_ms);
    configure_group(q, "share.record.lock.duration.ms", lock);
    if (queue_has(q, QUEUE_DEFAULTS))
        start_before_topic(d);
    else
        start_group(d);
    for (int i = 1 + site_client_below(q->admin, WORKERS_MAX - 1); i > 0; i--)
        add_worker(d)->hangs = false;
    hang_one(d);
    d->jobs.job_ns = d->lock_ns / (uint64_t)jobs_per_lock;
    work_off_backlog(d, jobs_per_lock * 3 / 2, 2);
    work_off_backlog(d, jobs_per_lock * 3 / 2, 1);
    if (queue_has(q, QUEUE_DEFAULTS))
        work_beside_failing_jobs(d);
    d->jobs.is_over = true;
}
