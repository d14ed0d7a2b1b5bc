#include "tests/sim/queue/queue_run.h"

#include "tests/sim/drills.h"
#include "tests/sim/queue/job_worker.h"
#include "tests/sim/workloads/group_readers.h"

#define LOOK_NS SIM_MS(20)

/* ---- metadata ---- */

static void adopt_state_topic(struct queue *q, int node, const struct topic_image *t)
{
    struct oracle *o = q->run->oracle;
    const struct partition_image *p = topic_partition(t, 0);
    int topic = oracle_topic_creating(o, q->state.name, t->partition_count);

    q->state.id[0] = t->id;
    oracle_replication(o, topic, p->replica_count, p->effective_min_isr);
    oracle_topic_created(o, topic, node, &t->id);
    oracle_set_apart(o, topic);
}

static void look_at(struct sites *w, int node)
{
    struct image *i = machine_image(run_machine(w->run, node)), **newest = &w->sites[0].image;
    struct queue *q = w->run->queue;

    if (i == NULL)
        return;

    const struct topic_image *state = q != NULL ? image_topic(i, str_from(q->state.name)) : NULL;

    if (state != NULL && queue_oracle_topic(q, &q->state) < 0)
        adopt_state_topic(q, node, state);
    if (*newest == NULL || image_index(i) > image_index(*newest)) {
        if (*newest != NULL)
            image_unref(*newest);
        *newest = image_ref(i);
    }
    image_unref(i);
}

static void watch(void *arg)
{
    struct sites *w = arg;

    for (;; fiber_sleep(w->sim, LOOK_NS))
        for (int node = 1; node <= w->run->node_count; node++)
            look_at(w, node);
}

int queue_topic_or(struct client *c, int topic)
{
    const struct queue *q = c->run->queue;

    if (q == NULL)
        return topic;

    uint64_t number = client_below(c, SITE_TOPICS + 3);
    int drawn = queue_oracle_topic(q, number < SITE_TOPICS ? &q->w->topics[number] : &q->state);

    return drawn >= 0 ? drawn : topic;
}

/* ---- topics ---- */

static void create_topic(struct client *c, struct sites *w, enum site_topic_number number,
                         const char *name, const struct topic_setting *settings, int count)
{
    struct site_topic *t = &w->topics[number];
    int partitions = number == JOBS                         ? SITE_PARTITIONS_MAX
                     : number == EVENTS || number == ORDERS ? 2
                                                            : 1;
    int topic = workload_create_apart(c, name, partitions, settings, count);
    uint64_t since = sim_now(w->sim);

    t->name = name;
    t->id[0] = *oracle_topic_id(c->run->oracle, topic);
    t->is_used = number != JOBS; /* only its drill writes to that one */
    t->has_lost[0] = true;       /* history_read() does not judge losses */
    if (number == RISKY)
        oracle_may_elect_unclean(c->run->oracle, topic);
    /* The oracle counts the losses of a partition from the first question on. */
    for (int32_t i = 0; i < SITE_PARTITIONS_MAX; i++)
        (void)oracle_cuts(c->run->oracle, topic, i);
    while (w->sites[0].image == NULL || site_topic_image(w, 0, t) == NULL)
        sites_wait(w, since, "P8", "no node shows the topic %s", name);
}

static void create_topics(struct client *c, struct sites *w)
{
    const struct plan *p = &c->run->plan;
    const struct topic_setting keyed[] = {{"cleanup.policy", "compact"},
                                          {"min.cleanable.dirty.ratio", "0.01"},
                                          {"segment.ms", drills_segment_ms(p, "500")}};
    const struct topic_setting risky[] = {{"unclean.leader.election.enable", "true"},
                                          {"min.insync.replicas", "1"}};
    const struct topic_setting letters = {"errors.deadletterqueue.group.enable", "true"};

    w->topics[KEYED].name = "q.keyed"; /* the members subscribe to it, and "keyed" may exist */
    create_topic(c, w, EVENTS, "q.events", NULL, 0);
    if (plan_queue_has(p, QUEUE_TRANSACTIONS))
        create_topic(c, w, ORDERS, "q.orders", NULL, 0);
    if (plan_queue_has(p, QUEUE_KEYED))
        create_topic(c, w, KEYED, w->topics[KEYED].name, keyed, ARRAY_COUNT(keyed));
    if (plan_queue_has(p, QUEUE_UNCLEAN))
        create_topic(c, w, RISKY, "q.risky", risky, ARRAY_COUNT(risky));
    if (plan_queue_has(p, QUEUE_DEAD_LETTERS))
        create_topic(c, w, DEAD_LETTERS, "dlq.queue", &letters, 1);
    if (plan_queue_has(p, QUEUE_JOBS) && !plan_queue_has(p, QUEUE_DEFAULTS))
        create_topic(c, w, JOBS, JOBS_TOPIC, NULL, 0);
}

void queue_create_jobs_topic(struct queue *q)
{
    create_topic(q->admin->clients, q->w, JOBS, JOBS_TOPIC, NULL, 0);
}

/* ---- producers ---- */

static bool step_write(struct site_client *a)
{
    return (a->producers[0].id >= 0 || site_init_producer(a) == ERR_NONE) && site_step_write(a);
}

static bool step_transact(struct site_client *a)
{
    return !queue_has_level(a->w->run->queue) || site_step_transact(a);
}

static void start_producers(struct queue *q)
{
    site_start_writer(site_client_new(q->w), step_write, 150);
    site_start_writer(site_client_new(q->w), step_write, 150);
    for (int i = 0; i < 2 && queue_has(q, QUEUE_TRANSACTIONS); i++) {
        struct site_client *a = site_client_new(q->w);

        a->transactional_id = i == 0 ? "q.older" : "q.newer";
        a->is_v2 = i == 1;
        a->producers[0].needs_bump = true;
        site_start_writer(a, step_transact, 500);
    }
}

void queue_run_begin(struct client *c)
{
    struct run *r = c->run;
    struct sites *w = xmalloc(sizeof *w);

    sites_init_around(w, r);
    (void)fiber_spawn(r->driver, "queue's metadata", watch, w);
    create_topics(c, w);
    r->queue = queue_begin(w, NULL);
    start_producers(r->queue);
    if (queue_has(r->queue, QUEUE_GROUPS))
        r->readers = group_readers_begin(w);
    if (queue_has_level(r->queue))
        queue_drills_run(r->queue);
    r->queue->allows_changes = true;
    client_deinit(c); /* its connections may have died in a drill */
    client_init(c, r, r->driver, CLIENT_NEWEST);
}
