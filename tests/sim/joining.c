/* tests/sim/joining.c -- see joining.h. */
#include "tests/sim/joining.h"

#include "raft-meta/image/image.h"
#include "replication/replica_internal.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/faults.h"

#define LOOK_NS     SIM_US(300) /* a proposal is in flight for about a millisecond */
#define PATIENCE_NS SIM_S(20)
#define LAG_MS_MAX  10000 /* the scene lasts longer than the lag, and virtual time costs CPU */

struct scene {
    struct run *run;
    int topic, leader, follower;
    bool is_over, is_isolated;
    int64_t end_offset; /* of the leader's log when it was isolated */
};

/* Returns a reference, or NULL if the leader cannot be looked at now. */
static struct replica *leaders_replica(const struct scene *s)
{
    const struct machine *m = run_machine(s->run, s->leader);

    if (!machine_is_ready(m) || !machine_is_quiet(m))
        return NULL;
    return replica_manager_find(machine_node(m)->replicas,
                                oracle_topic_id(s->run->oracle, s->topic), 0);
}

static int32_t partition_epoch_at_leader(const struct scene *s)
{
    struct image *i = image_slot_acquire(&machine_node(run_machine(s->run, s->leader))->images);
    const struct topic_image *t = image_topic_by_id(i, oracle_topic_id(s->run->oracle, s->topic));
    int32_t epoch = topic_partition(t, 0)->partition_epoch;

    image_unref(i);
    return epoch;
}

/* Far in the future, a leader waits only for the followers in its maximal ISR. */
static bool is_proposed(const struct scene *s, struct replica *r, int *isr_count)
{
    mutex_lock(&r->lock);

    struct log_view log = replica_log_view(r);

    log.log_end_offset++; /* or the follower would count as caught up for ever */

    bool awaited = partition_awaits(r->partition, s->follower, &log, UINT64_MAX / 2);

    *isr_count = partition_isr_count(r->partition);
    mutex_unlock(&r->lock);
    return awaited && *isr_count == 1;
}

static void isolate_at_proposal(void *arg)
{
    struct scene *s = arg;
    uint64_t deadline = sim_now(s->run->sim) + PATIENCE_NS;
    int isr_count = 1;

    while (!s->is_isolated && isr_count == 1 && sim_now(s->run->sim) < deadline) {
        struct replica *r = leaders_replica(s);

        if (r != NULL && is_proposed(s, r, &isr_count)) {
            s->is_isolated = true;
            s->end_offset = log_end_offset(replica_log(r));
            replica_isr_result(r, partition_epoch_at_leader(s), false);
            faults_isolate(s->run->faults, s->leader, true);
        }
        replica_unref(r);
        fiber_sleep(s->run->sim, LOOK_NS);
    }
    s->is_over = true;
}

static void check_high_watermark(const struct scene *s)
{
    struct replica *r;
    struct replica_view v;

    while ((r = leaders_replica(s)) == NULL)
        fiber_sleep(s->run->sim, LOOK_NS);
    replica_look(r, &v);
    replica_unref(r);
    if (v.role != PARTITION_LEADER || v.log_end_offset == s->end_offset)
        return;
    sim_checked(s->run->sim, "R7");
    if (v.high_watermark > s->end_offset)
        sim_violation(s->run->sim, "R7",
                      "node %d advanced its high watermark to %lld without node %d, whose log ends "
                      "at %lld and which may be in the ISR",
                      s->leader, (long long)v.high_watermark, s->follower,
                      (long long)s->end_offset);
}

static bool take_follower_down(struct scene *s, struct client *c)
{
    struct run *r = s->run;

    if (client_write_one(c, s->topic, 0, sim_now(r->sim) + PATIENCE_NS) != ERR_NONE)
        return false;
    s->leader = client_leader(c, s->topic, 0, NULL);
    s->follower = __builtin_ctz(oracle_replica_nodes(r->oracle, s->topic, 0) & ~(1u << s->leader));
    if (!watch_can_spare(r->watch, s->follower))
        return false;
    faults_take_down(r->faults, s->follower);
    return true;
}

void joining_lose_answer(struct client *c)
{
    struct run *r = c->run;

    if (r->plan.lag_ms > LAG_MS_MAX)
        return;

    struct scene s = {.run = r, .topic = workload_create_pair(c, "pair")};

    if (!take_follower_down(&s, c))
        return;
    c->shunned = s.follower;
    /* This write is acknowledged when the ISR has shrunk to the leader. */
    (void)client_write_one(c, s.topic, 0, sim_now(r->sim) + PATIENCE_NS);
    c->shunned = 0;
    (void)fiber_spawn(r->driver, "joining", isolate_at_proposal, &s);
    faults_bring_back(r->faults, s.follower);
    while (!s.is_over)
        fiber_sleep(r->sim, SIM_MS(5));
    if (!s.is_isolated)
        return;
    (void)client_write_one(c, s.topic, 0, sim_now(r->sim) + SIM_MS(2 * r->plan.lag_ms));
    check_high_watermark(&s);
    faults_isolate(r->faults, s.leader, false);
}
