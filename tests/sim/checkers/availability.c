#include "tests/sim/checkers/availability.h"

#include "raft-meta/image/image.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/world/net.h"

#define LOOK_NS     SIM_MS(20)
#define UNHARMED_NS SIM_S(10) /* longer than any session */

struct availability {
    struct run *run;
    bool expects_calm;
    /* The newest image and the highest term since the calm began; NULL and 0 outside a calm. */
    struct image *last;
    int32_t term;
    char missing[80];
};

/* Returns 0 if the node cannot be looked at. */
static int32_t term_of(const struct run *r, int node, int32_t *leader)
{
    const struct machine *m = run_machine(r, node);
    struct quorum_view v;

    *leader = -1;
    if (!machine_shows_metadata(m))
        return 0;
    raft_node_quorum(machine_node(m)->raft, &v);
    *leader = v.leader_id;
    return v.leader_epoch;
}

/* ---- AV1 ---- */

static void check_term(struct availability *a)
{
    for (int node = 1; node <= a->run->node_count; node++) {
        int32_t leader, term = term_of(a->run, node, &leader);

        if (a->term > 0 && term > a->term)
            sim_violation(a->run->sim, "AV1",
                          "node %d went from term %d to term %d of the quorum without a fault",
                          node, a->term, term);
        a->term = MAX(a->term, term);
    }
}

static void check_brokers(const struct availability *a, const struct image *image)
{
    for (int node = 1; node <= a->run->node_count; node++) {
        const struct broker_image *was = image_broker(a->last, node);
        const struct broker_image *is = image_broker(image, node);

        /* The time also reveals a fence that began and ended between two looks. */
        if (was != NULL && is != NULL && !was->fenced &&
            (is->fenced || is->state_ms != was->state_ms))
            sim_violation(a->run->sim, "AV1", "node %d was fenced without a fault: %.*s", node,
                          STR_ARG(is->fence_cause));
    }
}

static uint32_t nodes_of(const int32_t *nodes, int count)
{
    uint32_t bits = 0;

    for (int i = 0; i < count; i++)
        bits |= 1u << nodes[i];
    return bits;
}

/* One response can take longer than the lag time, and the follower then does lag. */
static bool awaits_long_response(const struct availability *a, int leader, int follower)
{
    struct sim *s = a->run->sim;
    uint64_t at_ns = leader > 0 ? net_long_response_ns(sim_net(s), leader, follower) : 0;

    return excused(s, EXCUSE_LONG_RESPONSE, at_ns != 0 && sim_now(s) - at_ns < SIM_S(1));
}

static void check_partition(const struct availability *a, const struct topic_image *t,
                            int32_t partition, const struct partition_image *was)
{
    const struct partition_image *is = topic_partition(t, partition);
    uint32_t replicas = nodes_of(is->replicas, is->replica_count);
    uint32_t left = nodes_of(was->isr, was->isr_count) & ~nodes_of(is->isr, is->isr_count);

    /* A reassignment may remove a replica, even the leader. */
    if ((left & replicas) != 0 &&
        !awaits_long_response(a, was->leader, __builtin_ctz(left & replicas)))
        sim_violation(a->run->sim, "AV1", "%.*s-%d: node %d left the ISR without a fault",
                      STR_ARG(t->name), partition, __builtin_ctz(left & replicas));
    if (was->leader >= 0 && is->leader != was->leader && is->leader != is->replicas[0] &&
        (replicas & 1u << was->leader) != 0)
        sim_violation(a->run->sim, "AV1",
                      "%.*s-%d: leadership moved from node %d to node %d without a fault",
                      STR_ARG(t->name), partition, was->leader, is->leader);
}

static void check_partitions(const struct availability *a, const struct image *image)
{
    for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
         t = image_topic_next(image, t->name)) {
        const struct topic_image *was = image_topic_by_id(a->last, &t->id);

        for (int32_t i = 0; was != NULL && i < was->partition_count; i++)
            check_partition(a, t, i, topic_partition(was, i));
    }
}

static void forget(struct availability *a)
{
    if (a->last != NULL)
        image_unref(a->last);
    a->last = NULL;
    a->term = 0;
}

static void look(struct availability *a)
{
    const struct run *r = a->run;
    struct image *image = run_newest_image(r);
    /* A flipped bit is a fault that strikes only when the log is read. */
    bool may_be_damaged = !a->expects_calm && (r->plan.faults & 1u << FAULT_BIT_FLIP) != 0;

    /* A leader that is removed from the voters hands over. */
    if (a->expects_calm ||
        !excused(r->sim, EXCUSE_VOTERS_CHANGE, run_has_workload(r, WORKLOAD_VOTERS)))
        check_term(a);
    if (image == NULL)
        return;
    if (a->last != NULL && image_index(image) <= image_index(a->last)) {
        image_unref(image);
        return;
    }
    if (a->last != NULL) {
        sim_checked(r->sim, "AV1");
        check_brokers(a, image);
        if (!excused(r->sim, EXCUSE_HIDDEN_DAMAGE, may_be_damaged))
            check_partitions(a, image);
        image_unref(a->last);
    }
    a->last = image;
}

static bool is_calm(const struct availability *a)
{
    const struct run *r = a->run;
    uint64_t now = sim_now(r->sim);

    return a->expects_calm || (now > r->harmed_ns && now - r->harmed_ns > UNHARMED_NS);
}

static void run_looks(void *arg)
{
    struct availability *a = arg;

    while (!a->run->shutting_down) {
        if (excused(a->run->sim, EXCUSE_UNDER_FAULTS, !is_calm(a)))
            forget(a);
        else
            look(a);
        fiber_sleep(a->run->sim, LOOK_NS);
    }
}

struct availability *availability_begin(struct run *r)
{
    struct availability *a = xcalloc(1, sizeof *a);

    a->run = r;
    (void)fiber_spawn(r->driver, "availability", run_looks, a);
    return a;
}

void availability_expect_calm(struct availability *a, bool on)
{
    a->expects_calm = on;
}

/* ---- for AV2 and AV3 ---- */

/* Whether `viewer` can be looked at, and shows `node` in that state. */
static bool shows(const struct run *r, int viewer, int node, bool fenced)
{
    struct image *image = machine_image(run_machine(r, viewer));

    if (image == NULL)
        return false;

    const struct broker_image *b = image_broker(image, node);
    bool is_so = b != NULL && b->fenced == fenced &&
                 (fenced || b->epoch == node_broker_epoch(machine_node(run_machine(r, node))));

    image_unref(image);
    return is_so;
}

bool availability_is_fenced(const struct availability *a, int node)
{
    for (int viewer = 1; viewer <= a->run->node_count; viewer++)
        if (viewer != node && !shows(a->run, viewer, node, true))
            return false;
    return true;
}

const char *availability_missing(struct availability *a)
{
    const struct run *r = a->run;
    int32_t first_leader, first_term = term_of(r, 1, &first_leader);

    if (!watch_is_whole(r->watch))
        return watch_complaint(r->watch);
    for (int viewer = 1; viewer <= r->node_count; viewer++) {
        int32_t leader, term = term_of(r, viewer, &leader);

        if (leader < 0 || leader != first_leader || term != first_term)
            return "the nodes do not agree on the quorum's leader";
        for (int node = 1; node <= r->node_count; node++) {
            if (shows(r, viewer, node, false))
                continue;
            (void)snprintf(a->missing, sizeof a->missing, "node %d shows node %d as fenced", viewer,
                           node);
            return a->missing;
        }
    }
    return NULL;
}
