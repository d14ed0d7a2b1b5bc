#include "tests/sim/queue/job_worker.h"

#include "tests/sim/queue/share_history.h"

#define POLL_NS     SIM_MS(60)
#define MAX_RECORDS 500 /* the Java client's default */

/* ---- the group ---- */

static void take_assignment(struct job_worker *k,
                            const struct share_group_heartbeat_response_assignment *a)
{
    k->assigned = 0;
    for (int32_t i = 0; i < a->topic_partitions.n; i++)
        for (int32_t n = 0; n < a->topic_partitions.v[i].partitions.n; n++)
            k->assigned |= 1u << a->topic_partitions.v[i].partitions.v[n];
    sim_trace(k->jobs->queue->sim, "jobs: %s has the partitions %#x", k->id, k->assigned);
}

static void send_heartbeats(void *arg)
{
    struct job_worker *k = arg;
    struct str name = STR_LIT(JOBS_TOPIC);

    while (!k->jobs->is_over) {
        struct share_group_heartbeat_request q = {.group_id = STR_LIT(JOBS_GROUP),
                                                  .member_id = str_from(k->id),
                                                  .member_epoch = k->epoch,
                                                  .rack_id = STR_NULL,
                                                  .subscribed_topic_names = {&name, 1}};
        const struct share_group_heartbeat_response *r =
            site_call(k->heartbeats, site_coordinator(k->heartbeats, JOBS_GROUP),
                      API_SHARE_GROUP_HEARTBEAT, &q);
        bool is_well = r != NULL && r->error_code == ERR_NONE;

        k->epoch = is_well ? r->member_epoch : 0;
        if (is_well && r->assignment != NULL)
            take_assignment(k, r->assignment);
        fiber_sleep(k->jobs->queue->sim, SIM_MS(is_well ? r->heartbeat_interval_ms : 100));
    }
}

/* ---- the jobs ---- */

/* The offsets of one response, by partition. */
struct acquired {
    struct share_acknowledge_request_acknowledgement_batch v[SITE_PARTITIONS_MAX][JOBS_MAX];
    int32_t counts[SITE_PARTITIONS_MAX];
    int8_t acceptance, release;
    int jobs;
};

static bool continues_session(struct job_worker *k, int node, bool is_well)
{
    k->session_epochs[node] = is_well ? k->session_epochs[node] + 1 : 0;
    return is_well;
}

static void take_partition(struct job_worker *k,
                           const struct share_fetch_response_partition_data *d,
                           struct acquired *out)
{
    int32_t p = d->partition_index;

    for (int32_t i = 0; i < d->acquired_records.n; i++) {
        const struct share_fetch_response_acquired_records *a = &d->acquired_records.v[i];

        sim_trace(k->jobs->queue->sim, "jobs: %s: partition %d: acquired %lld to %lld", k->id, p,
                  (long long)a->first_offset, (long long)a->last_offset);
        CHECK(a->last_offset < JOBS_MAX);

        bool fails = p == 0 && a->last_offset >= k->jobs->failing_from &&
                     a->first_offset < k->jobs->failing_end;

        out->v[p][out->counts[p]++] = (struct share_acknowledge_request_acknowledgement_batch){
            a->first_offset, a->last_offset, {fails ? &out->release : &out->acceptance, 1}, NULL};
        for (int64_t offset = a->first_offset; offset <= a->last_offset; offset++, out->jobs++)
            k->jobs->runs[p][offset]++;
    }
}

static void fetch(struct job_worker *k, int node, struct acquired *out)
{
    const struct site_topic *t = k->jobs->topic;
    struct share_fetch_request_fetch_partition wanted[SITE_PARTITIONS_MAX];
    int32_t unwanted[SITE_PARTITIONS_MAX];
    struct share_fetch_request_fetch_topic topic = {.topic_id = t->id[0], .partitions.v = wanted};
    struct share_fetch_request_forgotten_topic forgotten = {.topic_id = t->id[0],
                                                            .partitions.v = unwanted};
    struct share_fetch_request q = {.group_id = STR_LIT(JOBS_GROUP),
                                    .member_id = str_from(k->id),
                                    .share_session_epoch = k->session_epochs[node],
                                    .min_bytes = 1,
                                    .max_bytes = 1 << 20,
                                    .max_records = MAX_RECORDS,
                                    .batch_size = MAX_RECORDS,
                                    .topics = {&topic, 1},
                                    .forgotten_topics_data.v = &forgotten};

    for (int32_t p = 0; p < SITE_PARTITIONS_MAX; p++) {
        if ((k->assigned & 1u << p) != 0 && site_leader(k->fetches, t, p) == node)
            wanted[topic.partitions.n++] =
                (struct share_fetch_request_fetch_partition){.partition_index = p};
        else
            unwanted[forgotten.partitions.n++] = p;
    }
    if (topic.partitions.n == 0)
        return;
    q.forgotten_topics_data.n = q.share_session_epoch > 0 && forgotten.partitions.n > 0;

    const struct share_fetch_response *r = site_call(k->fetches, node, API_SHARE_FETCH, &q);

    if (!continues_session(k, node, r != NULL && r->error_code == ERR_NONE))
        return;
    for (int32_t i = 0; i < r->responses.n; i++)
        for (int32_t n = 0; n < r->responses.v[i].partitions.n; n++)
            take_partition(k, &r->responses.v[i].partitions.v[n], out);
}

static void accept_jobs(struct job_worker *k, int node, struct acquired *a)
{
    struct share_acknowledge_request_acknowledge_partition partitions[SITE_PARTITIONS_MAX];
    struct share_acknowledge_request_acknowledge_topic topic = {.topic_id = k->jobs->topic->id[0],
                                                                .partitions.v = partitions};
    struct share_acknowledge_request q = {.group_id = STR_LIT(JOBS_GROUP),
                                          .member_id = str_from(k->id),
                                          .share_session_epoch = k->session_epochs[node],
                                          .topics = {&topic, 1}};

    for (int32_t p = 0; p < SITE_PARTITIONS_MAX; p++)
        if (a->counts[p] > 0)
            partitions[topic.partitions.n++] =
                (struct share_acknowledge_request_acknowledge_partition){
                    .partition_index = p, .acknowledgement_batches = {a->v[p], a->counts[p]}};

    const struct share_acknowledge_response *r =
        site_call(k->fetches, node, API_SHARE_ACKNOWLEDGE, &q);

    if (!continues_session(k, node, r != NULL && r->error_code == ERR_NONE))
        return;
    for (int32_t n = 0; n < r->responses.v[0].partitions.n; n++) {
        int32_t p = r->responses.v[0].partitions.v[n].partition_index;
        int code = r->responses.v[0].partitions.v[n].error_code;

        sim_trace(k->jobs->queue->sim, "jobs: %s: partition %d: accepted: error %d", k->id, p,
                  code);
        for (int32_t i = 0; i < a->counts[p] && code == ERR_NONE; i++)
            for (int64_t at = a->v[p][i].first_offset; at <= a->v[p][i].last_offset; at++)
                k->jobs->is_accepted[p][at] |= a->v[p][i].acknowledge_types.v == &a->acceptance;
    }
}

static void work(void *arg)
{
    struct job_worker *k = arg;
    const struct queue *q = k->jobs->queue;

    for (; !k->jobs->is_over; fiber_sleep(q->sim, POLL_NS)) {
        for (int node = 1; node <= q->run->node_count && !k->hangs; node++) {
            struct acquired a = {.acceptance = ACK_ACCEPT, .release = ACK_RELEASE};

            k->is_busy = true;
            fetch(k, node, &a);
            if (a.jobs > 0) {
                fiber_sleep(q->sim, (uint64_t)a.jobs * k->jobs->job_ns);
                accept_jobs(k, node, &a);
            }
            k->is_busy = false;
        }
    }
}

struct job_worker *job_worker_begin(struct jobs *jobs, int number)
{
    struct queue *q = jobs->queue;
    struct job_worker *k = xmalloc(sizeof *k);

    *k = (struct job_worker){.jobs = jobs, .hangs = true};
    k->heartbeats = site_client_new(q->w);
    k->fetches = site_client_new(q->w);
    (void)snprintf(k->id, sizeof k->id, "worker-%d", number);
    (void)fiber_spawn(q->run->driver, "worker's heartbeats", send_heartbeats, k);
    (void)fiber_spawn(q->run->driver, "worker", work, k);
    return k;
}
