#include "tests/sim/retirement.h"

#include "raft-meta/image/image.h"
#include "raft-meta/image/txn_table.h"
#include "replication/replica_manager.h"
#include "storage/log/log.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/world/net.h"

#define STRIKES       3
#define SEARCH_NS     SIM_S(8)     /* for each strike */
#define DECISION_NS   SIM_MS(250)  /* for an open transaction to commit */
#define RETIREMENT_NS SIM_MS(1500) /* a leader looks for synced markers once a second */
#define POLL_NS       SIM_MS(2)

struct aim {
    struct run *run;
    struct topic_partition partition;
    int leader;
    int64_t end_offset; /* of the log when the aim was taken; the marker lies at or above it */
    uint64_t decision;  /* first the newest one when the aim was taken, then that of the marker */
};

/* Returns a reference, or NULL if the node's replica cannot be looked at. */
static struct replica *replica_on(const struct aim *a, int node)
{
    const struct machine *m = run_machine(a->run, node);

    if (!machine_is_ready(m) || !machine_is_quiet(m))
        return NULL;
    return replica_manager_find(machine_node(m)->replicas, &a->partition.topic,
                                a->partition.partition);
}

static bool look(const struct aim *a, int node, struct replica_view *out)
{
    struct replica *r = replica_on(a, node);

    if (r == NULL)
        return false;
    replica_look(r, out);
    replica_unref(r);
    return true;
}

/* If so, the transaction can commit although the followers get nothing more. */
static bool has_replicated_open_txn(struct aim *a)
{
    struct replica_view v;

    if (!look(a, a->leader, &v))
        return false;
    a->end_offset = v.log_end_offset;
    return v.last_stable_offset < v.high_watermark && v.high_watermark == v.log_end_offset;
}

static bool aim_at_topic(struct aim *a, const struct topic_image *t)
{
    for (int32_t i = 0; i < t->partition_count; i++) {
        const struct partition_image *p = topic_partition(t, i);

        a->partition = (struct topic_partition){t->id, i};
        a->leader = p->leader;
        if (p->leader > 0 && p->isr_count > 1 && has_replicated_open_txn(a))
            return true;
    }
    return false;
}

static bool take_aim(struct aim *a)
{
    struct image *image = run_newest_image(a->run);

    if (image == NULL)
        return false;

    const struct topic_image *t = image_topic_next(image, STR_NULL);

    while (t != NULL && !aim_at_topic(a, t))
        t = image_topic_next(image, t->name);
    a->decision = image_txns(image)->decisions;
    image_unref(image);
    return t != NULL;
}

static bool has_committed(struct aim *a)
{
    struct image *image = run_image(a->run, a->leader);

    if (image == NULL)
        return false;

    const struct due_markers *due = txn_table_due(image_txns(image), &a->partition);
    const struct due_marker *m = due_markers_next(due, a->decision);

    while (m != NULL && !m->commit)
        m = due_markers_next(due, m->decision);
    if (m != NULL)
        a->decision = m->decision;
    image_unref(image);
    return m != NULL;
}

/* The records of a lost marker may be deleted before any consumer sees their wrong result. */
static void check_replicated(const struct aim *a, const struct image *image)
{
    const struct topic_image *t = image_topic_by_id(image, &a->partition.topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, a->partition.partition) : NULL;

    for (int i = 0; p != NULL && i < p->isr_count; i++) {
        struct replica_view v;

        if (!look(a, p->isr[i], &v))
            continue;
        sim_checked(a->run->sim, "R15");
        if (v.log_end_offset <= a->end_offset)
            sim_violation(a->run->sim, "R15",
                          "%.*s-%d: a marker is retired, but node %d in the ISR does not have it",
                          STR_ARG(t->name), a->partition.partition, p->isr[i]);
    }
}

static bool is_retired(struct aim *a)
{
    struct image *image = run_newest_image(a->run);

    if (image == NULL)
        return false;

    const struct due_marker *first =
        due_markers_next(txn_table_due(image_txns(image), &a->partition), 0);
    /* An image from before the decision does not have the marker either. */
    bool retired = image_txns(image)->decisions >= a->decision &&
                   (first == NULL || first->decision > a->decision);

    if (retired)
        check_replicated(a, image);
    image_unref(image);
    return retired;
}

/* The log's background sync may come at any time, so this makes it come now. */
static bool start_sync(struct aim *a)
{
    struct replica *r = replica_on(a, a->leader);

    if (r == NULL)
        return false;
    log_request_sync(replica_log(r));
    replica_unref(r);
    return true;
}

static bool await(struct aim *a, bool (*is_so)(struct aim *a), uint64_t within_ns)
{
    uint64_t deadline = sim_now(a->run->sim) + within_ns;

    do {
        fiber_sleep(a->run->sim, POLL_NS);
        if (is_so(a))
            return true;
    } while (sim_now(a->run->sim) < deadline);
    return false;
}

/* The leader's Fetch responses do not arrive, but it still reaches the quorum and its clients. */
static void hold_followers(const struct aim *a, bool on)
{
    struct run *r = a->run;
    int port = machine_port(run_machine(r, a->leader));

    faults_disturb(r->faults, on);
    for (int node = 1; node <= r->node_count; node++)
        net_cut_port(sim_net(r->sim), a->leader, node, on ? port : 0);
}

/* Returns false if the transaction did not commit in time. */
static bool strike(struct aim *a, bool holds_followers)
{
    struct run *r = a->run;

    if (holds_followers)
        hold_followers(a, true);
    if (!await(a, has_committed, DECISION_NS)) {
        if (holds_followers)
            hold_followers(a, false);
        return false;
    }
    (void)await(a, start_sync, DECISION_NS);
    /* Without this wait, a leader that is paused or cut off retires the marker too late. */
    if ((holds_followers || sim_chance(r->sim, DICE_FAULTS, 0.5)) &&
        await(a, is_retired, RETIREMENT_NS))
        sim_count(r->sim, "leader lost right after a retirement");
    else
        sim_count(r->sim, "leader lost before a retirement");

    struct outage o = outage_begin(r, a->leader, outage_draw_kind(r));

    outage_await_fence(&o);
    fiber_sleep(r->sim, SIM_MS(sim_below(r->sim, DICE_FAULTS, 1500)));
    if (holds_followers)
        hold_followers(a, false);
    outage_end(&o);
    return true;
}

void retirement_strike_leaders(struct run *r)
{
    struct aim a = {.run = r};

    outage_await_recovery(r, sim_now(r->sim));
    for (int i = 0; i < STRIKES; i++) {
        uint64_t deadline = sim_now(r->sim) + SEARCH_NS;

        do {
            if (sim_now(r->sim) >= deadline || !await(&a, take_aim, SEARCH_NS))
                return; /* no transaction commits to a replicated partition */
        } while (!strike(&a, i % 2 == 0));
    }
}
