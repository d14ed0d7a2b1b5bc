#include "broker/healing/judge.h"

#include "broker/healing/history.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"

#define FAILURES_MAX      3  /* a broker is avoided for one timeout, then two, and then four */
#define FORGIVEN_TIMEOUTS 16 /* after so many, its next failure counts as its first */
#define FAILING_SHARE     3  /* with a third of its replicas out of sync, a broker has failed */

/* What the round has found out about one node. */
struct tally {
    int32_t replicas, failing_replicas;
    bool has_overdue;
    int32_t cut_off; /* a follower that it does not serve, as an index plus 1 */
};

struct judging {
    struct healing_round *round;
    struct healing_survey *survey;
    struct layout *layout;
    struct healing_memory *memory;
    struct tally *tallies; /* as the layout's nodes */
    int64_t now_ms, timeout_ms, patience_ms;
};

/* ---- one replica ---- */

static bool is_catching_up(const struct judging *j, const struct replica_history *h)
{
    return h->condition == HISTORY_FETCHING &&
           j->now_ms - j->memory->brokers[h->node].gained_ms < j->patience_ms;
}

static bool is_spared(const struct judging *j, const struct replica_history *h)
{
    return h->condition == HISTORY_IN_SYNC || h->condition == HISTORY_RECOVERING ||
           (h->condition == HISTORY_FETCHING && j->now_ms - h->spared_ms < j->patience_ms);
}

/* HL4 */
static bool is_overdue(const struct judging *j, const struct replica_history *h)
{
    return h->out_ms >= j->timeout_ms && !is_spared(j, h);
}

/* ---- faults of a leader (HL11) ---- */

/* The index of the leader if no other replica of the partition is in sync, and otherwise -1. */
static int32_t lone_leader(const struct judging *j, const struct replica_history *h)
{
    const struct layout_partition *p = &j->layout->partitions[h->partition];

    return p->isr.n == 1 ? layout_find(j->layout, p->leader) : -1;
}

static void find_faulty_leaders(struct judging *j)
{
    for (int32_t k = 0; k < j->memory->count; k++) {
        const struct replica_history *h = &j->memory->replicas[k];
        int32_t leader = lone_leader(j, h);

        if (leader < 0 || h->is_new || h->condition != HISTORY_FETCHING || is_catching_up(j, h))
            continue;
        if (j->tallies[leader].cut_off == 0)
            j->tallies[leader].cut_off = h->node + 1;
        else if (j->tallies[leader].cut_off != h->node + 1)
            j->survey->serves_no_follower[leader] = !MUTANT(633);
    }
}

static bool has_faulty_leader(const struct judging *j, const struct replica_history *h)
{
    int32_t leader = lone_leader(j, h);

    return h->condition == HISTORY_FETCHING && leader >= 0 && j->survey->serves_no_follower[leader];
}

/* Whether the replica has nothing to fetch from. A new replica of a faulty leader is not excused,
 * because its move would hold up other moves to its broker. */
static bool is_excused(const struct judging *j, const struct replica_history *h)
{
    return (h->condition == HISTORY_FETCHING && j->layout->partitions[h->partition].leader < 0) ||
           (!h->is_new && has_faulty_leader(j, h));
}

/* ---- waits (HL3, HL8) ---- */

/* A replica in a crash loop is failing even in the moments in which it is in sync. */
static bool is_failing(const struct judging *j, const struct replica_history *h)
{
    return !h->is_new && h->out_ms >= j->timeout_ms / 2 && !is_excused(j, h) &&
           (!is_spared(j, h) || (h->has_relapsed && !is_catching_up(j, h)));
}

static void tally_replicas(struct judging *j)
{
    const struct layout *l = j->layout;

    for (int32_t p = 0; p < l->partition_count && j->memory->count > 0; p++)
        for (int32_t k = 0; k < l->partitions[p].replicas.n; k++)
            j->tallies[layout_find(l, l->partitions[p].replicas.v[k])].replicas++;
    for (int32_t k = 0; k < j->memory->count; k++) {
        const struct replica_history *h = &j->memory->replicas[k];
        struct tally *t = &j->tallies[h->node];

        if (!is_failing(j, h))
            continue;
        t->failing_replicas++;
        t->has_overdue = t->has_overdue || is_overdue(j, h);
    }
}

/* The state machine sees only fenced brokers. This applies its rule to all failing ones. Brokers
 * also fall behind together under a burst, so the wait begins only when a replica is overdue. */
static bool many_are_failing(struct judging *j, struct errmsg *why)
{
    struct healing_absence *all = healing_array(j->round, j->layout->node_count, sizeof *all);
    bool is_due = j->memory->waited != HEALING_GOES_ON;
    int32_t count = 0;

    tally_replicas(j);
    for (int32_t n = 0; n < j->layout->node_count; n++) {
        struct broker_history *b = &j->memory->brokers[n];
        const struct broker_image *image = image_broker(j->round->image, b->id);
        const struct tally *t = &j->tallies[n];

        if (image == NULL || t->failing_replicas == 0 ||
            t->failing_replicas * (int64_t)FAILING_SHARE < t->replicas) {
            b->failing_ms = HISTORY_NEVER;
            continue;
        }
        if (b->failing_ms == HISTORY_NEVER)
            b->failing_ms = j->now_ms - j->timeout_ms / 2;
        if (image->fenced)
            b->failing_ms = MIN(b->failing_ms, image->state_ms);
        all[count++] = (struct healing_absence){image, b->failing_ms};
        is_due = is_due || t->has_overdue;
    }
    return is_due && !MUTANT(633) &&
           healing_is_mass_failure(j->round->image, all, count, j->timeout_ms, why);
}

static void decide_wait(struct judging *j)
{
    struct healing_survey *s = j->survey;
    struct errmsg why, why_failing;
    bool are_failing = many_are_failing(j, &why_failing);

    if (healing_must_wait(j->round->image, j->round->settings.broker_timeout_ms, &why))
        s->wait = HEALING_WAITS;
    else if (are_failing)
        s->wait = HEALING_ONLY_RELIEVES;
    if (s->wait != HEALING_GOES_ON)
        s->wait_cause = arena_printf(&j->round->arena, "%s",
                                     s->wait == HEALING_WAITS ? why.text : why_failing.text);

    /* The wait has lasted until some time before the first round that does not see it. */
    bool resumes = s->wait != HEALING_GOES_ON || j->memory->waited != HEALING_GOES_ON;

    for (int32_t n = 0; n < j->layout->node_count && resumes && !MUTANT(635); n++)
        j->memory->brokers[n].resumed_ms = j->now_ms;
    j->memory->waited = s->wait;
}

static bool has_resumed(const struct judging *j, int32_t node)
{
    return j->now_ms - j->memory->brokers[node].resumed_ms >= j->timeout_ms || MUTANT(505);
}

/* ---- brokers (HL9, HL10) ---- */

static int64_t avoidance_ms(const struct judging *j, const struct broker_history *b)
{
    return b->failures > 0 ? j->timeout_ms << (b->failures - 1) : 0;
}

static bool is_avoided(const struct judging *j, const struct broker_history *b)
{
    return b->failures > 0 && j->now_ms - b->failed_ms < avoidance_ms(j, b);
}

static void blame(const struct judging *j, struct broker_history *b)
{
    if (j->now_ms - b->failed_ms >= FORGIVEN_TIMEOUTS * j->patience_ms)
        b->failures = 0;
    if (!is_avoided(j, b))
        b->failures = MIN(b->failures + 1, FAILURES_MAX);
    b->failed_ms = j->now_ms;
}

static void judge_target(const struct judging *j, int32_t node)
{
    struct layout_node *n = &j->layout->nodes[node];
    struct broker_history *b = &j->memory->brokers[node];

    /* A broker in a crash loop stays avoided, because only unbroken uptime counts. */
    if (is_avoided(j, b))
        b->failed_ms =
            MAX(b->failed_ms, n->up ? image_broker(j->round->image, n->id)->state_ms : j->now_ms);
    n->avoided = is_avoided(j, b) && !MUTANT(634);
    n->on_probation =
        healing_is_on_probation(j->round->image, n->id, j->now_ms, j->timeout_ms) ||
        (b->failures > 0 && j->now_ms - b->failed_ms < avoidance_ms(j, b) + j->timeout_ms);
}

/* ---- the results ---- */

/* Below PROBATION_LEVEL, the state machine keeps a fenced broker's replicas until it is gone. */
static bool may_be_replaced(const struct judging *j, const struct replica_history *h)
{
    const struct layout_node *n = &j->layout->nodes[h->node];

    return h->is_new || n->up ||
           image_feature(j->round->image, "fluxmq.version") >= PROBATION_LEVEL;
}

static void judge_replica(struct judging *j, struct replica_history *h)
{
    struct layout_partition *p = &j->layout->partitions[h->partition];
    bool is_gone = j->layout->nodes[h->node].gone, was_lost = h->is_lost;
    bool excused = is_excused(j, h), stays = layout_holds(p->replicas, h->node_id);
    bool is_due = has_resumed(j, h->node) || j->survey->wait != HEALING_GOES_ON;

    if (excused) {
        h->spared_ms = j->now_ms;
        p->frozen = p->frozen || p->leader >= 0;
    }
    if (stays && !h->is_new &&
        (is_gone || (is_due && (excused ? h->out_ms >= j->timeout_ms : is_overdue(j, h)))))
        j->survey->overdue[h->partition]++;
    /* While relief goes on, so must the review of its moves. */
    h->is_lost =
        is_overdue(j, h) && !(h->is_new && MUTANT(632)) &&
        (has_resumed(j, h->node) || (h->is_new && j->survey->wait == HEALING_ONLY_RELIEVES));
    if (h->is_lost && !was_lost && !is_gone && h->condition != HISTORY_OFFLINE &&
        !has_faulty_leader(j, h))
        blame(j, &j->memory->brokers[h->node]);
    if (!h->is_lost || !stays || !may_be_replaced(j, h))
        return;
    if (p->lost.v == NULL)
        p->lost.v = healing_array(j->round, p->replicas.n, sizeof *p->lost.v);
    p->lost.v[p->lost.n++] = h->node_id;
}

void judge_survey(struct healing_round *r, struct healing_survey *s, struct healing_memory *m)
{
    struct layout *l = &s->layout;
    struct judging j = {.round = r,
                        .survey = s,
                        .layout = l,
                        .memory = m,
                        .tallies = healing_array(r, l->node_count, sizeof *j.tallies),
                        .now_ms = r->now_ms,
                        .timeout_ms = history_timeout_ms(r),
                        .patience_ms = history_patience_ms(r)};

    s->overdue = healing_array(r, l->partition_count, sizeof *s->overdue);
    s->serves_no_follower = healing_array(r, l->node_count, sizeof *s->serves_no_follower);
    find_faulty_leaders(&j);
    decide_wait(&j);
    for (int32_t n = 0; n < l->node_count; n++)
        l->nodes[n].gone =
            healing_broker_is_gone(r->image, l->nodes[n].id, j.now_ms, j.timeout_ms) &&
            (has_resumed(&j, n) || !l->nodes[n].registered);
    for (int32_t k = 0; k < m->count; k++)
        judge_replica(&j, &m->replicas[k]);
    for (int32_t n = 0; n < l->node_count; n++)
        judge_target(&j, n);
}
