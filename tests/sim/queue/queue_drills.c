/* tests/sim/queue/queue_drills.c -- scripted faults of a queue. Most of them strike at the moment
 * of a confirmation, when the state is least likely to be safe. */
#include "tests/sim/checkers/watch.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/queue/queue_audit.h"
#include "tests/sim/queue/queue_run.h"

#define CALM_NS SIM_S(3) /* for the checks of SH5 */

enum role { LEADER = 1, STORE = 2, COORDINATOR = 4 };

static unsigned roles_of(const struct queue_partition *p, int node)
{
    const struct queue *q = p->queue;

    return (site_leader(q->admin, p->topic, p->index) == node ? LEADER : 0u) |
           (site_leader(q->admin, &q->state, queue_state_partition(p)) == node ? STORE : 0u) |
           (site_coordinator(q->admin, QUEUE_GROUP) == node ? COORDINATOR : 0u);
}

/* Returns a partition for which a node has exactly these of the roles in `among`, or NULL. */
static struct queue_partition *find_roles(struct queue *q, unsigned roles, unsigned among,
                                          int *node)
{
    EACH_QUEUE_PARTITION (p, q)
        for (*node = 1; *node <= q->run->node_count; ++*node)
            if ((roles_of(p, *node) & among) == roles)
                return p;
    return NULL;
}

/* A producer waits for each of its partitions in turn, so all of them must be available. */
static bool works_without(struct queue *q, int node)
{
    for (int i = 0; i <= SITE_TOPICS; i++) {
        const struct site_topic *t = i < SITE_TOPICS ? &q->w->topics[i] : &q->state;

        for (int32_t k = 0; k < site_partition_count(q->w, 0, t); k++)
            if (!watch_serves_without(q->run->watch, queue_oracle_topic(q, t), k, node))
                return false;
    }
    return true;
}

/* A delay keeps the followers' high watermarks behind what the node has confirmed. */
static void delay_from(struct run *r, int node, uint64_t ns)
{
    faults_disturb(r->faults, ns > 0);
    for (int other = 1; other <= r->node_count; other++)
        if (other != node)
            net_slow(sim_net(r->sim), node, other, ns);
}

static void fail_roles(struct queue *q, unsigned roles, unsigned among, const char *what)
{
    struct run *r = q->run;
    int node = 0;
    struct queue_partition *p = find_roles(q, roles, among, &node);

    if (p == NULL)
        return;
    delay_from(r, node, SIM_MS(15));
    queue_await_confirmation(p);

    struct outage o = outage_begin(r, node, outage_draw_kind(r));

    delay_from(r, node, 0);
    outage_await_fence(&o);
    if (works_without(q, node) && site_client_chance(q->admin, 0.7)) {
        queue_await_confirmation(p);
        queue_count(q, "confirmed during an outage");
    }
    outage_end(&o);
    queue_count(q, what);
}

static void fail_all_nodes(struct queue *q)
{
    struct run *r = q->run;
    enum fault_kind kind = site_client_chance(q->admin, 0.5) ? FAULT_KILL : FAULT_POWER;

    queue_await_confirmation(queue_next(q, NULL));
    for (int node = 1; node <= r->node_count; node++)
        faults_take_down_by(r->faults, node, kind);
    for (int node = 1; node <= r->node_count; node++)
        faults_bring_back_alone(r->faults, node);
    if (r->node_count > 1)
        outage_await_recovery(r, sim_now(r->sim));
    queue_count(q, "all nodes failed");
}

/* ---- SH6 ---- */

static void keep_two_replicas(struct queue_partition *p, int32_t nodes[2])
{
    struct queue *q = p->queue;
    uint64_t since = sim_now(q->sim);

    oracle_moving(q->run->oracle, queue_oracle_topic(q, p->topic), 0,
                  1u << nodes[0] | 1u << nodes[1]);
    while (site_partition_image(q->w, 0, p->topic, 0)->replica_count > 2) {
        int code = site_reassign(q->admin, p->topic, 0, nodes, 2);

        sites_wait(q->w, since, "H48o", "%s cannot be reassigned: %d", p->topic->name, code);
    }
}

static void write_batches(struct queue_partition *p, int count)
{
    struct queue *q = p->queue;
    struct site_batch b = {.topic = p->topic, .count = SITE_BATCH_MAX};
    uint64_t since = sim_now(q->sim);

    for (int i = 0; i < count; i++)
        while (site_produce(q->admin, &b) != ERR_NONE)
            sites_wait(q->w, since, "H48o", "%s accepts no write", p->topic->name);
}

/* The members are paused before and after this. */
static void consume_a_while(struct queue *q)
{
    q->pauses--;
    fiber_sleep(q->sim, SIM_S(3));
    queue_pause(q);
}

/* Two replicas take turns, and neither sees what the other has written. The group finishes the
 * records of some turns. */
static void reuse_offsets(struct queue_partition *p)
{
    struct queue *q = p->queue;
    struct faults *f = q->run->faults;
    const struct partition_image *image = site_partition_image(q->w, 0, p->topic, 0);

    if (image->replica_count < 2)
        return;

    int32_t nodes[] = {image->replicas[0], image->replicas[1]};
    int turns = queue_has(q, QUEUE_SEESAW) ? 3 + site_client_below(q->admin, 5)
                                           : 1 + site_client_below(q->admin, 2);

    keep_two_replicas(p, nodes);
    queue_pause(q);
    faults_take_down_by(f, nodes[1], FAULT_KILL);
    for (int turn = 0; turn < turns; turn++) {
        write_batches(p, 1 + site_client_below(q->admin, 3));
        if (turn == turns - 1 || site_client_chance(q->admin, 0.3))
            consume_a_while(q);
        faults_take_down_by(f, nodes[turn % 2], FAULT_KILL);
        faults_bring_back_alone(f, nodes[1 - turn % 2]);
    }
    write_batches(p, 1 + site_client_below(q->admin, 8));
    q->pauses--;
    faults_bring_back(f, nodes[1 - turns % 2]);
    outage_await_recovery(q->run, sim_now(q->sim));
    queue_count(q, "stale replica elected");
}

void queue_drills_run(struct queue *q)
{
    const unsigned all = LEADER | STORE | COORDINATOR;

    queue_await_confirmation(queue_next(q, NULL));
    fiber_sleep(q->sim, CALM_NS);
    if (queue_has(q, QUEUE_JOBS))
        job_drills_run(q);
    if (queue_has(q, QUEUE_OUTAGES) && q->run->node_count > 1) {
        fail_roles(q, LEADER, all, "leader failed");
        fail_roles(q, STORE, all, "store failed");
        fail_roles(q, COORDINATOR, all, "coordinator failed");
        fail_roles(q, LEADER | STORE, LEADER | STORE, "leader and store failed");
    }
    if (queue_has(q, QUEUE_UNCLEAN))
        reuse_offsets(queue_find(q, &q->w->topics[RISKY].id[0], 0));
    if (queue_has(q, QUEUE_BLACKOUT))
        fail_all_nodes(q);
}
