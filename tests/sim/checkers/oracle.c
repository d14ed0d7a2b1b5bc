#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/oracle_internal.h"

#define OFFSETS_MAX 4000000 /* of one partition: more is a lie */
#define SETTLE_NS   SIM_S(10)

struct oracle *oracle_new(struct sim *s, int nodes)
{
    struct oracle *o = xcalloc(1, sizeof *o);

    CHECK(nodes >= 1 && nodes <= ORACLE_NODES_MAX);
    o->sim = s;
    o->nodes = nodes;
    o->sent_count = 1;
    return o;
}

static struct part *part_at(const struct oracle *o, int topic, int32_t partition)
{
    struct topic *t = topic_at(o, topic);

    CHECK(partition >= 0 && partition < ORACLE_PARTITIONS_MAX);
    if (t->parts[partition] == NULL)
        t->parts[partition] = xcalloc(1, sizeof *t->parts[partition]);
    return t->parts[partition];
}

/* What clients say of a topic that is on its way out may be about its successor. */
static bool counts(const struct oracle *o, int topic, int32_t partition)
{
    const struct topic *t = topic_at(o, topic);

    return !excused(o->sim, EXCUSE_TOPIC_LEAVING, t->state != TOPIC_THERE) &&
           !excused(o->sim, EXCUSE_UNCLEAN_TOPIC, t->unclean) &&
           !excused(o->sim, EXCUSE_DAMAGED_PARTITION, part_at(o, topic, partition)->damaged);
}

/* What was answered to this request says something of this topic. */
static bool tells(const struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition)
{
    return counts(o, topic, partition) &&
           !oracle_may_mean_predecessor(o, topic, m->node, m->asked_ns);
}

/* ---- cuts ---- */

static void cuts_narrow(struct oracle *o, const char *name, int32_t partition, const struct part *p,
                        int from, int to)
{
    for (int i = from; i < to; i++)
        if (p->cuts[i].least > p->cuts[i].most)
            sim_violation(o->sim, "P1",
                          "%s-%d: after the power failure or failed sync number %d the log must "
                          "have ended at %lld or above, and at %lld or below: a hole, or a durable "
                          "record is gone",
                          name, partition, i + 1, (long long)p->cuts[i].least,
                          (long long)p->cuts[i].most);
}

static void cut(const struct oracle *o, struct part *p)
{
    CHECK(p->cut_count < CUTS_MAX);
    /* What only a damaged log has may be there, or not, and is not believed. */
    p->damaged = p->damaged || p->damaged_on != 0;
    p->cuts[p->cut_count++] = (struct bounds){p->durable_end, INT64_MAX, INT64_MAX};
    p->kept_end = p->durable_end;
    p->diverged = UINT32_MAX;
    /* Of which nothing was ever synced may be gone as a whole, its start too. */
    if (excused(o->sim, EXCUSE_NEVER_FLUSHED, p->durable_end == 0 && p->start_floor > 0))
        p->start_floor = 0;
    /* A replica that follows who lost more loses it, too. */
    for (int i = 1; i <= ORACLE_NODES_MAX && p->replicas != 0; i++)
        p->told[i] = (struct told){.start = 0};
}

/* What was there after `cuts` cuts up to `end` has survived all that came until `now`. */
static void survived(struct oracle *o, int topic, int32_t partition, int from, int until,
                     int64_t end)
{
    struct part *p = part_at(o, topic, partition);

    for (int i = from; i < until; i++)
        p->cuts[i].least = MAX(p->cuts[i].least, end);
    cuts_narrow(o, topic_at(o, topic)->name, partition, p, from, until);
}

/* What was at `offset` after `from` cuts is not there any more: some cut must have taken it. */
static bool taken(struct oracle *o, int topic, int32_t partition, int from, int64_t offset)
{
    struct part *p = part_at(o, topic, partition);
    int candidates = 0, last = 0;

    for (int i = from; i < p->cut_count; i++) {
        if (p->cuts[i].least > offset)
            continue;
        candidates++;
        last = i;
    }
    if (candidates == 1) {
        p->cuts[last].most = MIN(p->cuts[last].most, offset);
        cuts_narrow(o, topic_at(o, topic)->name, partition, p, last, last + 1);
    }
    if (candidates > 0)
        sim_count(o->sim, "record lost with the page cache");
    return excused(o->sim, EXCUSE_CUT, candidates > 0);
}

static void durable(struct oracle *o, int topic, int32_t partition, int from, int64_t end)
{
    struct part *p = part_at(o, topic, partition);

    p->durable_end = MAX(p->durable_end, end);
    survived(o, topic, partition, from, p->cut_count, end);
}

/* ---- replicas, and what they lose ---- */

void oracle_replication(struct oracle *o, int topic, int replicas, int min_isr)
{
    struct topic *t = topic_at(o, topic);

    t->replicas = replicas;
    min_isr = MIN(min_isr, replicas);
    t->min_isr = t->min_isr == 0 ? min_isr : MIN(t->min_isr, min_isr);
}

void oracle_may_elect_unclean(struct oracle *o, int topic)
{
    topic_at(o, topic)->unclean = true;
}

bool oracle_is_unclean(const struct oracle *o, int topic)
{
    return topic_at(o, topic)->unclean;
}

void oracle_replicas(struct oracle *o, int topic, int32_t partition, const int32_t *nodes,
                     int32_t count)
{
    struct part *p = part_at(o, topic, partition);
    uint32_t replicas = 0;

    for (int32_t i = 0; i < count; i++) {
        if (nodes[i] < 1 || nodes[i] > o->nodes)
            sim_violation(o->sim, "P8", "%s-%d has a replica on node %d, which does not exist",
                          topic_at(o, topic)->name, partition, nodes[i]);
        replicas |= 1u << nodes[i];
    }
    if (p->replicas != 0)
        sim_checked(o->sim, "P8");
    if (p->replicas != 0 && ((p->replicas ^ replicas) & ~p->movers) != 0)
        sim_violation(o->sim, "P8", "%s-%d: the replicas changed from %x to %x (bits by node)",
                      topic_at(o, topic)->name, partition, p->replicas, replicas);
    if (p->replicas == 0)
        oracle_moved(o, topic, partition, replicas, 0);
}

uint32_t oracle_replica_nodes(const struct oracle *o, int topic, int32_t partition)
{
    return part_at(o, topic, partition)->replicas;
}

void oracle_moving(struct oracle *o, int topic, int32_t partition, uint32_t nodes)
{
    struct part *p = part_at(o, topic, partition);

    p->movers |= p->replicas ^ nodes;
    p->target = 0;
    p->moves_open++;
}

void oracle_move_answered(struct oracle *o, int topic, int32_t partition, uint32_t nodes,
                          bool accepted)
{
    struct part *p = part_at(o, topic, partition);

    p->moves_open--;
    p->target = accepted ? nodes : 0;
}

void oracle_leader(struct oracle *o, int topic, int32_t partition, int32_t leader, int32_t epoch)
{
    struct part *p = part_at(o, topic, partition);

    if (leader < 0 || epoch < 0)
        return;

    int32_t at = p->leader_count;

    while (at > 0 && p->leaders[at - 1].epoch > epoch)
        at--;
    if (at > 0 && p->leaders[at - 1].epoch == epoch) {
        sim_checked(o->sim, "P3");
        if (p->leaders[at - 1].node != leader)
            sim_violation(o->sim, "P3", "%s-%d: nodes %d and %d both lead in epoch %d",
                          topic_at(o, topic)->name, partition, p->leaders[at - 1].node, leader,
                          epoch);
        return;
    }
    p->leaders = xrealloc(p->leaders, (size_t)(p->leader_count + 1) * sizeof *p->leaders);
    memmove(p->leaders + at + 1, p->leaders + at,
            (size_t)(p->leader_count - at) * sizeof *p->leaders);
    p->leaders[at] = (struct epoch_leader){epoch, leader};
    p->leader_count++;
}

/* Until somebody has said where the replicas are, each node may have one. */
static bool has_replica(const struct part *p, int node)
{
    return p->replicas == 0 || (p->replicas & (1u << node)) != 0;
}

/* What the wounded lack may be lost now, and as long as they are that many, and nobody else can be
 * elected who has it. */
static bool over_budget(const struct topic *t, const struct part *p)
{
    int budget = p->left_eligible > 0 ? MIN(p->left_eligible, t->min_isr) : t->min_isr;

    return __builtin_popcount(p->wounded) >= budget && (p->eligible & ~p->wounded) == 0;
}

static void wound(const struct oracle *o, const struct topic *t, struct part *p, int node)
{
    p->wounded |= 1u << node;
    p->wounded_in[node] = o->lives[node];
    sim_trace(o->sim, "oracle: %s: wounded %x, %d cuts", t->name, p->wounded, p->cut_count);
    if (over_budget(t, p))
        cut(o, p);
}

void oracle_in_sync(struct oracle *o, int topic, int32_t partition, int node)
{
    struct part *p = part_at(o, topic, partition);

    p->diverged &= ~(1u << node);
    if ((p->wounded & ~p->damaged_on & (1u << node)) == 0 || p->wounded_in[node] == o->lives[node])
        return;
    if (over_budget(topic_at(o, topic), p))
        cut(o, p);
    p->wounded &= ~(1u << node);
    sim_trace(o->sim, "oracle: %s-%d: node %d is in sync, wounded %x, %d cuts",
              topic_at(o, topic)->name, partition, node, p->wounded, p->cut_count);
}

/* Who stays is in sync, as many as the min ISR: what the wounded among those who went had alone is
 * lost by now, or nothing is. So it is when others are eligible: they have it, or it is lost. */
void oracle_moved(struct oracle *o, int topic, int32_t partition, uint32_t nodes, uint32_t eligible)
{
    struct part *p = part_at(o, topic, partition);
    bool was_at_risk = oracle_is_at_risk(o, topic, partition);

    if (p->replicas == nodes && p->eligible == eligible)
        return;
    if (was_at_risk)
        cut(o, p);
    p->replicas = nodes;
    p->eligible = eligible;
    if (__builtin_popcount(eligible) >= topic_at(o, topic)->min_isr)
        p->left_eligible = 0;
    /* Who goes and comes back may not have heard of it in between, and has its folder still. */
    p->damaged_on = p->ever_damaged_on & nodes;
    p->wounded = (p->wounded & nodes) | p->damaged_on;
    if (!was_at_risk && oracle_is_at_risk(o, topic, partition))
        cut(o, p);
}

void oracle_elr_dropped(struct oracle *o, int topic, int32_t partition, int isr_count)
{
    struct part *p = part_at(o, topic, partition);
    bool was_at_risk = oracle_is_at_risk(o, topic, partition);

    (void)excused(o->sim, EXCUSE_ELR_DROPPED, true);
    p->left_eligible = isr_count;
    if (!was_at_risk && oracle_is_at_risk(o, topic, partition))
        cut(o, p);
}

bool oracle_is_at_risk(const struct oracle *o, int topic, int32_t partition)
{
    const struct part *p = part_at(o, topic, partition);

    return p->wounded != 0 && over_budget(topic_at(o, topic), p);
}

bool oracle_is_aware(const struct oracle *o, int topic, int32_t partition, int node)
{
    const struct part *p = part_at(o, topic, partition);

    return !excused(o->sim, EXCUSE_DAMAGED_PARTITION, p->damaged) &&
           !excused(o->sim, EXCUSE_UNCLEAN_TOPIC, topic_at(o, topic)->unclean) &&
           !excused(o->sim, EXCUSE_WOUNDED,
                    (p->wounded & (1u << node)) != 0 && p->wounded_in[node] >= o->lives[node]);
}

static void part_life_ends(const struct oracle *o, const struct topic *t, struct part *p, int node,
                           bool clean)
{
    if (o->sync_failing[node] && has_replica(p, node)) {
        if (t->replicas <= 1) /* what it starts with is what there is */
            cut(o, p);
        else
            wound(o, t, p, node);
    }
    p->told[node].acked_end = 0;
    /* Whoever was down when records were deleted has them until it follows again. */
    if (!clean || o->disk_failing[node])
        p->told[node].start = o->nodes == 1 ? p->start_floor : 0;
    else if (o->nodes == 1 || p->replicas == 1u << node)
        p->durable_end = MAX(p->durable_end, p->kept_end);
}

static void life_ends(struct oracle *o, int node, bool clean)
{
    for (int t = 0; t < o->topic_count; t++)
        for (int i = 0; i < ORACLE_PARTITIONS_MAX; i++)
            if (o->topics[t]->parts[i] != NULL)
                part_life_ends(o, o->topics[t], o->topics[t]->parts[i], node, clean);
    o->disk_failing[node] = o->sync_failing[node] = false;
    o->lives[node]++;
}

void oracle_killed(struct oracle *o, int node)
{
    life_ends(o, node, false);
}

void oracle_power_failed(struct oracle *o, int node)
{
    o->sync_failing[node] = true;
    life_ends(o, node, false);
}

void oracle_clock_moved(struct oracle *o)
{
    o->clock_moved = true;
}

void oracle_stopped(struct oracle *o, int node)
{
    life_ends(o, node, true);
}

void oracle_disk_failing(struct oracle *o, int node)
{
    o->disk_failing[node] = true;
}

void oracle_disk_broken(struct oracle *o, int node)
{
    for (int t = 0; t < o->topic_count; t++)
        for (int i = 0; i < ORACLE_PARTITIONS_MAX; i++)
            if (o->topics[t]->parts[i] != NULL && o->topics[t]->replicas > 1 &&
                has_replica(o->topics[t]->parts[i], node))
                wound(o, o->topics[t], o->topics[t]->parts[i], node);
}

void oracle_directory_lost(struct oracle *o, int node)
{
    o->has_lost_disks[node] = true;
}

void oracle_lost_with_directory(struct oracle *o, int topic, int32_t partition, int node)
{
    struct part *p = part_at(o, topic, partition);
    uint32_t whole_elsewhere = p->replicas & ~p->damaged_on & ~(1u << node);

    if (topic_at(o, topic)->replicas <= 1 || (p->damaged_on != 0 && whole_elsewhere == 0))
        p->damaged = true;
}

void oracle_replica_offline(struct oracle *o, int topic, int32_t partition, int node)
{
    struct part *p = part_at(o, topic, partition);

    if (topic_at(o, topic)->replicas <= 1)
        return;
    p->seen_offline[node]++;
    p->told[node] = (struct told){.start = 0};
}

void oracle_gone_with_disk(struct oracle *o, int topic, int32_t partition, int node)
{
    if (topic >= 0 && part_at(o, topic, partition)->damaged)
        return;
    if (!o->has_lost_disks[node])
        sim_violation(o->sim, "P1",
                      "partition %d of topic %d is on a disk of node %d that never was there",
                      partition, topic, node);
    if (topic >= 0)
        part_at(o, topic, partition)->damaged = true;
}

void oracle_wiped(struct oracle *o, int node)
{
    o->has_lost_disks[node] = true;
    for (int t = 0; t < o->topic_count; t++) {
        const struct topic *topic = o->topics[t];

        for (int i = 0; i < topic->partitions_asked && topic->state != TOPIC_GONE; i++)
            if (topic->replicas <= 1 && has_replica(part_at(o, t, i), node))
                part_at(o, t, i)->damaged = true;
    }
}

void oracle_sync_failing(struct oracle *o, int node)
{
    oracle_disk_failing(o, node);
    o->sync_failing[node] = true;
}

void oracle_disturbed(struct oracle *o, uint64_t until_ns)
{
    o->disturbed_ns = until_ns;
}

bool oracle_was_settled(const struct oracle *o, uint64_t since_ns, uint64_t asked_ns)
{
    return o->disturbed_ns != UINT64_MAX && asked_ns > MAX(since_ns, o->disturbed_ns) + SETTLE_NS;
}

/* At rest: the node's next life has to find out. */
static void damage(struct oracle *o, int topic, int32_t partition, int node)
{
    const struct topic *t = topic_at(o, topic);
    struct part *p = part_at(o, topic, partition);

    sim_trace(o->sim, "oracle: %s-%d is damaged on node %d", t->name, partition, node);
    if (t->replicas <= 1) {
        p->damaged = true;
        return;
    }
    p->damaged_on |= 1u << node;
    p->ever_damaged_on |= 1u << node;
    wound(o, t, p, node);
    p->wounded_in[node] = o->lives[node] - 1;
}

bool oracle_damaged(struct oracle *o, int node, const char *path)
{
    for (int t = o->topic_count - 1; t >= 0; t--) {
        const struct topic *topic = o->topics[t];

        if (topic->state == TOPIC_GONE)
            continue;
        for (int i = 0; i < ORACLE_PARTITIONS_MAX; i++) {
            char folder[64];

            snprintf(folder, sizeof folder, "/%s-%d/", topic->name, i);
            if (strstr(path, folder) == NULL)
                continue;
            if (strstr(path, ".log") != NULL)
                damage(o, t, i, node);
            else if (strstr(path, ".snapshot") != NULL &&
                     (topic->was_tiered || oracle_is_trimmed(o, t, i)))
                part_at(o, t, i)->damaged = true; /* it alone knew who wrote what was deleted */
            return true;
        }
    }
    return false;
}

bool oracle_is_trimmed(const struct oracle *o, int topic, int32_t partition)
{
    const struct part *p = part_at(o, topic, partition);

    return p->delete_asked > 0 || p->deletions_open > 0 || topic_at(o, topic)->retentions > 0;
}

bool oracle_is_trimmed_by_size(const struct oracle *o, int topic, int32_t partition, int64_t start)
{
    const struct part *p = part_at(o, topic, partition);

    return start > p->delete_asked && p->deletions_open == 0 &&
           !topic_at(o, topic)->had_retention_ms;
}

bool oracle_is_damaged(const struct oracle *o, int topic, int32_t partition)
{
    return part_at(o, topic, partition)->damaged;
}

uint32_t oracle_damaged_nodes(const struct oracle *o, int topic, int32_t partition)
{
    return part_at(o, topic, partition)->damaged_on;
}

int oracle_cuts(struct oracle *o, int topic, int32_t partition)
{
    return part_at(o, topic, partition)->cut_count;
}

struct oracle_mark oracle_mark(struct oracle *o, int topic, int32_t partition, int node)
{
    const struct part *p = part_at(o, topic, partition);

    CHECK(node >= 1 && node <= o->nodes);
    return (struct oracle_mark){
        .asked_ns = sim_now(o->sim),
        .node = node,
        .cuts = p->cut_count,
        .lives = o->lives[node],
        .seen_offline = p->seen_offline[node],
        .acked_end = p->told[node].acked_end,
        .kept_end = p->kept_end,
        .durable_end = p->durable_end,
        .start_seen = p->told[node].start,
        .start_floor = p->start_floor,
        .diverged = topic_at(o, topic)->replicas > 1 && (p->diverged & (1u << node)) != 0,
    };
}

/* Of what the node told before holds what it tells now. A replica that was taken away and came back
 * began anew, with an empty log. */
static bool same_life(struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition)
{
    return m->lives == o->lives[m->node] &&
           m->seen_offline == part_at(o, topic, partition)->seen_offline[m->node] &&
           (part_at(o, topic, partition)->movers & (1u << m->node)) == 0 &&
           (o->nodes == 1 || m->cuts == oracle_cuts(o, topic, partition));
}

/* The node that was asked knows what others had told. */
static bool was_informed(const struct oracle *o, const struct oracle_mark *m)
{
    return o->nodes == 1 || oracle_was_settled(o, 0, m->asked_ns);
}

/* ---- what is known of an offset ---- */

static struct entry *entry_at(struct oracle *o, struct part *p, int64_t offset)
{
    if (offset < 0 || offset >= OFFSETS_MAX)
        sim_violation(o->sim, "P1", "offset %lld in a log that cannot be that long",
                      (long long)offset);
    if (offset >= p->entry_capacity) {
        int64_t capacity = MAX(offset + 1, p->entry_capacity * 2);

        p->entries = xrealloc(p->entries, (size_t)capacity * sizeof *p->entries);
        memset(p->entries + p->entry_capacity, 0,
               (size_t)(capacity - p->entry_capacity) * sizeof *p->entries);
        p->entry_capacity = capacity;
    }
    p->entry_count = MAX(p->entry_count, offset + 1);
    return &p->entries[offset];
}

static void check_replaced(struct oracle *o, const struct sent *v, uint64_t value,
                           const struct entry *e, int64_t offset, int cuts)
{
    sim_checked(o->sim, "P4");
    if (!taken(o, v->topic, v->partition, MIN(e->cuts, cuts), offset))
        sim_violation(o->sim, "P4", "%s-%d: offset %lld held record %llu, and now %llu",
                      topic_at(o, v->topic)->name, v->partition, (long long)offset,
                      (unsigned long long)e->value, (unsigned long long)value);
}

static void check_moved(struct oracle *o, const struct sent *v, uint64_t value, int64_t offset,
                        int cuts)
{
    /* The older of the two places must have been lost before. */
    int64_t lost = v->offset_cuts <= cuts ? v->offset : offset;

    sim_checked(o->sim, "P5");
    if (!taken(o, v->topic, v->partition, MIN(v->offset_cuts, cuts), lost))
        sim_violation(o->sim, v->producer_id >= 0 ? "P5" : "P4",
                      "%s-%d: record %llu of producer %lld (sequence %d) is at offset %lld and at "
                      "%lld",
                      topic_at(o, v->topic)->name, v->partition, (unsigned long long)value,
                      (long long)v->producer_id, v->sequence, (long long)v->offset,
                      (long long)offset);
}

/* With several replicas a cut has no moment: as long as as many are wounded, records may go, and
 * what is learned meanwhile, or was asked for, says nothing of what there is afterwards. */
static bool is_certain(struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition)
{
    return topic_at(o, topic)->replicas <= 1 ||
           !excused(o->sim, EXCUSE_AT_RISK,
                    m->cuts != oracle_cuts(o, topic, partition) ||
                        oracle_is_at_risk(o, topic, partition));
}

/* What stays where it is keeps its epoch, too. */
static void check_epoch(struct oracle *o, const struct sent *v, struct entry *e, int64_t offset,
                        int32_t epoch)
{
    if (e->epoch == 0 || epoch < 0)
        return;
    sim_checked(o->sim, "H48d");
    if (e->epoch != epoch + 1)
        sim_violation(o->sim, "H48d", "%s-%d: the record at offset %lld is of epoch %d, and of %d",
                      topic_at(o, v->topic)->name, v->partition, (long long)offset, e->epoch - 1,
                      epoch);
}

/* One of these cuts has taken the offset, or the log may have been written anew up to it, and
 * another came after it: then a replica may have led that had missed the first, and has what that
 * took. */
static bool may_be_back(const struct oracle *o, const struct sent *v, int from, int until,
                        int64_t offset)
{
    const struct part *p = part_at(o, v->topic, v->partition);

    for (int i = from; i + 1 < until && topic_at(o, v->topic)->replicas > 1; i++)
        if (MIN(p->cuts[i].most, p->cuts[i].resent) <= offset)
            return true;
    return false;
}

/* Two leaders may each store an attempt of a record at the same offset. If a cut then takes the
 * later attempt, a replica with the earlier one can lead. */
static bool is_earlier_attempt(struct oracle *o, const struct sent *v, const struct entry *e,
                               int64_t offset, int cuts, int32_t epoch)
{
    return v->attempts > 1 && topic_at(o, v->topic)->replicas > 1 && e->cuts < cuts && epoch >= 0 &&
           epoch + 1 < e->epoch && taken(o, v->topic, v->partition, e->cuts, offset);
}

/* `value` was at `offset` at a time when there had been `cuts` cuts, in a batch of this epoch (-1:
 * not known). */
static void learn(struct oracle *o, uint64_t value, int64_t offset, int cuts, int32_t epoch)
{
    struct sent *v = &o->sent[value];
    struct part *p = part_at(o, v->topic, v->partition);
    struct entry *e = entry_at(o, p, offset);

    if (v->offset >= 0 && v->offset != offset)
        check_moved(o, v, value, offset, cuts);
    if (e->value != 0 && e->value != value)
        check_replaced(o, v, value, e, offset, cuts);
    /* Unless it was sent again since: then it may have been lost, and stored anew in its place. */
    if (e->value == value && v->last_cuts <= MIN(e->cuts, cuts) &&
        !excused(o->sim, EXCUSE_EARLIER_ATTEMPT,
                 is_earlier_attempt(o, v, e, offset, cuts, epoch))) {
        int from = MIN(e->cuts, cuts), until = MAX(e->cuts, cuts);

        if (!excused(o->sim, EXCUSE_RECORD_BACK, may_be_back(o, v, from, until, offset)))
            survived(o, v->topic, v->partition, from, until, offset + 1);
        check_epoch(o, v, e, offset, epoch);
    }
    if (v->last_cuts > v->first_cuts && v->last_cuts <= cuts)
        p->cuts[v->last_cuts - 1].resent = MIN(p->cuts[v->last_cuts - 1].resent, offset);
    /* Appended after the last cut, so the log ended here or below. */
    if (v->first_cuts == p->cut_count && p->cut_count > 0) {
        int last = p->cut_count - 1;

        p->cuts[last].most = MIN(p->cuts[last].most, offset);
        cuts_narrow(o, topic_at(o, v->topic)->name, v->partition, p, last, last + 1);
    }
    if (e->value == 0 || e->cuts <= cuts) {
        if (e->value != value || e->cuts != cuts || epoch >= 0)
            e->epoch = epoch + 1;
        if (e->value != value || e->cuts != cuts)
            e->known_ns = sim_now(o->sim);
        e->value = value;
        e->cuts = cuts;
        e->final = e->final || o->final;
    }
    if (v->offset < 0 || v->offset_cuts <= cuts) {
        v->offset = offset;
        v->offset_cuts = cuts;
    }
    if (cuts == p->cut_count)
        p->kept_end = MAX(p->kept_end, offset + 1);
}

/* ---- producing ---- */

uint64_t oracle_values_new(struct oracle *o, int32_t count)
{
    uint64_t first = o->sent_count;

    o->sent_count += (uint64_t)count;
    if (o->sent_count > o->sent_capacity) {
        uint64_t capacity = MAX(o->sent_count, MAX(o->sent_capacity * 2, UINT64_C(1024)));

        o->sent = xrealloc(o->sent, capacity * sizeof *o->sent);
        memset(o->sent + o->sent_capacity, 0, (capacity - o->sent_capacity) * sizeof *o->sent);
        o->sent_capacity = capacity;
    }
    return first;
}

void oracle_count_from_arrival(struct oracle *o)
{
    o->counts_arrival = true;
}

void oracle_record_made(struct oracle *o, uint64_t value, int64_t age_ms)
{
    CHECK(value < o->sent_count);
    o->sent[value].born_ns = (int64_t)sim_now(o->sim) - (o->counts_arrival ? 0 : age_ms * 1000000);
}

struct oracle_mark oracle_sending(struct oracle *o, const struct oracle_batch *b, int node)
{
    const struct topic *t = topic_at(o, b->topic);
    int cuts = part_at(o, b->topic, b->partition)->cut_count;

    for (int32_t i = 0; i < b->count; i++) {
        struct sent *v = &o->sent[b->first_value + (uint64_t)i];

        v->by_name = v->by_name || b->by_name;
        v->last_cuts = cuts;
        if (v->attempts++ > 0)
            continue;
        v->topic = b->topic;
        v->partition = b->partition;
        v->producer_id = b->producer_id;
        v->producer_epoch = b->producer_epoch;
        v->sequence = b->producer_id >= 0
                          ? (int32_t)(((uint32_t)b->base_sequence + (uint32_t)i) & INT32_MAX)
                          : -1;
        v->acks = b->acks;
        v->offset = -1;
        v->first_cuts = cuts;
        v->flush_version = t->setting_on[SETTING_FLUSH] ? t->flush_version : -1;
    }
    return oracle_mark(o, b->topic, b->partition, node);
}

static bool flush_held(const struct oracle *o, const struct sent *v)
{
    const struct topic *t = topic_at(o, v->topic);

    return t->setting_on[SETTING_FLUSH] && v->flush_version == t->flush_version;
}

/* A leader alone has it: it may go, but it is nowhere else. */
static void claimed(struct oracle *o, const struct oracle_mark *m, const struct oracle_batch *b,
                    int64_t base_offset)
{
    for (int32_t i = 0; i < b->count; i++) {
        struct sent *v = &o->sent[b->first_value + (uint64_t)i];

        if (v->offset >= 0 && v->offset != base_offset + i)
            check_moved(o, v, b->first_value + (uint64_t)i, base_offset + i, m->cuts);
        v->offset = base_offset + i;
        v->offset_cuts = m->cuts;
    }
}

static void acked(struct oracle *o, const struct oracle_mark *m, const struct oracle_batch *b,
                  int64_t base_offset)
{
    struct part *p = part_at(o, b->topic, b->partition);
    int64_t end = base_offset + b->count;

    if (!is_certain(o, m, b->topic, b->partition))
        return;
    sim_checked(o->sim, "P1");
    if (b->acks != -1 && topic_at(o, b->topic)->replicas > 1) {
        claimed(o, m, b, base_offset);
        return;
    }
    for (int32_t i = 0; i < b->count; i++)
        learn(o, b->first_value + (uint64_t)i, base_offset + i, m->cuts, -1);
    if (b->acks == -1 && same_life(o, m, b->topic, b->partition))
        p->told[m->node].acked_end = MAX(p->told[m->node].acked_end, end);
    /* Who needs no follower's consent may be cut off, and not know of the setting yet. */
    if (flush_held(o, &o->sent[b->first_value]) &&
        (topic_at(o, b->topic)->replicas > 1 || was_informed(o, m))) {
        sim_count(o->sim, "acknowledged with flush.messages=1");
        durable(o, b->topic, b->partition, m->cuts, end);
    }
}

void oracle_sent(struct oracle *o, const struct oracle_mark *m, const struct oracle_batch *b,
                 enum oracle_outcome outcome, int64_t base_offset)
{
    bool there;

    if (outcome == ORACLE_DUPLICATE) {
        sim_checked(o->sim, "P5");
        if (b->producer_id < 0 || o->sent[b->first_value].attempts < 2)
            sim_violation(o->sim, "P5",
                          "%s-%d: a batch that was sent once is called a duplicate (producer %lld, "
                          "sequence %d)",
                          topic_at(o, b->topic)->name, b->partition, (long long)b->producer_id,
                          b->base_sequence);
    }
    /* By its name alone it may have gone to the topic's predecessor, and with it. */
    there = !b->by_name || (topic_at(o, b->topic)->state == TOPIC_THERE &&
                            !oracle_may_mean_predecessor(o, b->topic, m->node, m->asked_ns));
    for (int32_t i = 0; i < b->count; i++) {
        struct sent *v = &o->sent[b->first_value + (uint64_t)i];

        if (outcome == ORACLE_REFUSED)
            v->refused++;
        if (outcome == ORACLE_ACKED || outcome == ORACLE_DUPLICATE)
            v->acked = v->acked || there;
    }
    if (outcome == ORACLE_ACKED && base_offset >= 0 && there && counts(o, b->topic, b->partition))
        acked(o, m, b, base_offset);
}

void oracle_sequence_refused(struct oracle *o, const struct oracle_mark *m,
                             const struct oracle_batch *b, int cuts_at_first)
{
    const struct topic *t = topic_at(o, b->topic);
    const struct part *p = part_at(o, b->topic, b->partition);

    /* Of what was deleted the producers may be forgotten, too. */
    if (!counts(o, b->topic, b->partition) ||
        excused(o->sim, EXCUSE_SEQUENCE_AFTER_LOSS, cuts_at_first != p->cut_count) ||
        excused(o->sim, EXCUSE_TRIMMED, oracle_is_trimmed(o, b->topic, b->partition)) ||
        excused(o->sim, EXCUSE_AT_RISK, oracle_is_at_risk(o, b->topic, b->partition)))
        return;
    /* Who was deposed and does not know it lacks what its successor has acknowledged. */
    if (excused(o->sim, EXCUSE_UNINFORMED, t->replicas > 1 && !was_informed(o, m)))
        return;
    sim_violation(o->sim, "P5",
                  "%s-%d: sequence %d of producer %lld is refused, though all before it are "
                  "acknowledged and nothing was lost",
                  t->name, b->partition, b->base_sequence, (long long)b->producer_id);
}

void oracle_producer_id(struct oracle *o, int64_t producer_id)
{
    sim_checked(o->sim, "P5");
    for (size_t i = 0; i < o->producer_id_count; i++)
        if (o->producer_ids[i] == producer_id)
            sim_violation(o->sim, "P5", "the producer id %lld was given twice",
                          (long long)producer_id);
    o->producer_ids =
        xrealloc(o->producer_ids, (o->producer_id_count + 1) * sizeof *o->producer_ids);
    o->producer_ids[o->producer_id_count++] = producer_id;
}

/* ---- reading ---- */

/* Retention is on, or what it took is not known yet. */
static bool may_expire(const struct topic *t, const struct part *p)
{
    return p->retentions_over != t->retentions;
}

/* Each node has heard for long that the topic keeps its records. */
static bool is_kept(const struct oracle *o, const struct topic *t, uint64_t asked_ns)
{
    if (t->setting_on[SETTING_RETENTION_BYTES] || t->setting_on[SETTING_RETENTION_MS])
        return false;
    return o->nodes == 1 ? asked_ns > t->retention_off_ns + SETTLE_NS
                         : oracle_was_settled(o, t->retention_off_ns, asked_ns);
}

/* What took records from the start of the log, and is long over, took none above what is committed
 * now. */
static void note_trimmed(const struct oracle *o, const struct oracle_mark *m, const struct topic *t,
                         struct part *p, int64_t high_watermark)
{
    if (may_expire(t, p) && is_kept(o, t, m->asked_ns)) {
        sim_count(o->sim, "retention over");
        p->retentions_over = t->retentions;
        p->delete_asked = MAX(p->delete_asked, high_watermark);
    }
    if (p->deletions_open > 0 && oracle_was_settled(o, p->deletion_ns, m->asked_ns)) {
        p->deletions_open = 0;
        p->delete_asked = MAX(p->delete_asked, high_watermark);
    }
}

/* By time alone, retention takes no record before its time. */
static void check_expired(struct oracle *o, int topic, int32_t partition, int64_t start)
{
    const struct topic *t = topic_at(o, topic);
    struct part *p = part_at(o, topic, partition);

    if (excused(o->sim, EXCUSE_WRONG_CLOCK, o->clock_moved && !o->counts_arrival) ||
        p->deletions_open > 0 || t->retentions_by_bytes > p->retentions_over ||
        excused(o->sim, EXCUSE_AT_RISK, oracle_is_at_risk(o, topic, partition)))
        return;
    for (int64_t i = MAX(p->delete_asked, p->expired_end); i < MIN(start, p->entry_count); i++) {
        const struct entry *e = &p->entries[i];
        const char *rule = o->counts_arrival ? "AG1" : "H48h";
        int64_t age_ns;

        if (e->value == 0 || e->cuts != p->cut_count)
            continue;
        age_ns = (int64_t)sim_now(o->sim) - o->sent[e->value].born_ns;
        sim_checked(o->sim, rule);
        if (age_ns < ORACLE_RETENTION_MS * INT64_C(1000000))
            sim_violation(o->sim, rule,
                          "%s-%d: the log starts at %lld, and the record at offset %lld is %lld ms "
                          "old; retention.ms is %d",
                          t->name, partition, (long long)start, (long long)i,
                          (long long)(age_ns / 1000000), ORACLE_RETENTION_MS);
        sim_count(o->sim, "record expired");
    }
    p->expired_end = MAX(p->expired_end, start);
}

static void check_start(struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition,
                        int64_t start)
{
    const struct topic *t = topic_at(o, topic);
    struct part *p = part_at(o, topic, partition);

    if (was_informed(o, m)) {
        sim_checked(o->sim, "H48h");
        if (start < m->start_floor)
            sim_violation(o->sim, "H48h",
                          "%s-%d: the log starts at %lld, though DeleteRecords was acknowledged up "
                          "to %lld",
                          t->name, partition, (long long)start, (long long)m->start_floor);
    } else {
        (void)excused(o->sim, EXCUSE_UNINFORMED, start < m->start_floor);
    }
    if (same_life(o, m, topic, partition)) {
        sim_checked(o->sim, "H48h");
        if (start < MIN(m->start_seen, p->told[m->node].start))
            sim_violation(o->sim, "H48h",
                          "%s-%d on m%d: the log start offset went back from %lld to %lld", t->name,
                          partition, m->node, (long long)m->start_seen, (long long)start);

        /* A slow client can read a response long after oracle_bucket_begins() has outdated it. */
        struct told *told = &p->told[m->node];
        bool may_be_outdated = m->asked_ns < told->bucket_ns;

        told->start = MAX(told->start, may_be_outdated ? MIN(start, told->bucket_start) : start);
    } else {
        (void)excused(o->sim, EXCUSE_NEW_INCARNATION, start < m->start_seen);
    }
    if (may_expire(t, p)) {
        check_expired(o, topic, partition, start);
    } else if (p->deletions_open == 0) {
        sim_checked(o->sim, "H48h");
        if (start > p->delete_asked)
            sim_violation(o->sim, "H48h",
                          "%s-%d: the log starts at %lld, but nobody deleted beyond %lld", t->name,
                          partition, (long long)start, (long long)p->delete_asked);
    }
}

static void check_high_watermark(struct oracle *o, const struct oracle_mark *m, int topic,
                                 int32_t partition, int64_t high_watermark)
{
    struct part *p = part_at(o, topic, partition);

    note_trimmed(o, m, topic_at(o, topic), p, high_watermark);
    if (!same_life(o, m, topic, partition)) {
        (void)excused(o->sim, EXCUSE_NEW_INCARNATION, high_watermark < m->acked_end);
        return;
    }
    sim_checked(o->sim, "P2");
    if (high_watermark < m->acked_end)
        sim_violation(o->sim, "P2",
                      "%s-%d: the high watermark is %lld, though %lld was acknowledged or shown "
                      "before the request",
                      topic_at(o, topic)->name, partition, (long long)high_watermark,
                      (long long)m->acked_end);
    /* R23. In a cluster, a new leader or a follower may know a lower high watermark [H18]. */
    if (o->nodes == 1 && high_watermark < m->durable_end)
        sim_violation(o->sim, "P2", "%s-%d ends early: at %lld, though %lld was flushed",
                      topic_at(o, topic)->name, partition, (long long)high_watermark,
                      (long long)m->durable_end);
    /* A replica that has not followed a permitted loss yet will lower its high watermark (F4). */
    if (!excused(o->sim, EXCUSE_DIVERGED, m->diverged))
        p->told[m->node].acked_end = MAX(p->told[m->node].acked_end, high_watermark);
}

void oracle_fetched(struct oracle *o, const struct oracle_mark *m, const struct oracle_fetch *f)
{
    const char *name = topic_at(o, f->topic)->name;

    if (!tells(o, m, f->topic, f->partition))
        return;
    sim_checked(o->sim, "P2");
    if (f->last_stable_offset > f->high_watermark || f->log_start_offset > f->high_watermark)
        sim_violation(o->sim, "P2",
                      "%s-%d: log start %lld, last stable offset %lld, high watermark %lld", name,
                      f->partition, (long long)f->log_start_offset,
                      (long long)f->last_stable_offset, (long long)f->high_watermark);
    check_high_watermark(o, m, f->topic, f->partition, f->high_watermark);
    if (f->log_start_offset >= 0)
        check_start(o, m, f->topic, f->partition, f->log_start_offset);
}

void oracle_read_batch(struct oracle *o, const struct oracle_mark *m, struct oracle_fetch *f,
                       int64_t base_offset, int64_t last_offset)
{
    bool first = f->next < 0;
    int64_t next = f->next;

    (void)m;
    f->next = last_offset + 1;
    if (!counts(o, f->topic, f->partition))
        return;
    sim_checked(o->sim, "P1");
    if (first ? base_offset > f->fetch_offset || last_offset < f->fetch_offset
              : base_offset != next)
        sim_violation(o->sim, "P1",
                      "%s-%d: a fetch from %lld got a batch [%lld, %lld] where %lld comes next",
                      topic_at(o, f->topic)->name, f->partition, (long long)f->fetch_offset,
                      (long long)base_offset, (long long)last_offset,
                      (long long)(first ? f->fetch_offset : next));
}

/* Sent by name to a topic that was deleted meanwhile, so that its successor got it. */
static bool is_for_predecessor(const struct oracle *o, const struct oracle_fetch *f,
                               const struct sent *v)
{
    const struct topic *t = topic_at(o, f->topic);
    /* If one attempt is known to be in the predecessor, only another one can be here. */
    int elsewhere = v->acked || v->offset >= 0;

    return v->attempts > elsewhere && v->topic != f->topic && v->by_name &&
           v->partition == f->partition && strcmp(topic_at(o, v->topic)->name, t->name) == 0;
}

/* The record can be one that was sent there; false: to its predecessor. */
static bool check_sent(struct oracle *o, const struct oracle_fetch *f, int64_t offset,
                       uint64_t value)
{
    const struct topic *t = topic_at(o, f->topic);
    const struct sent *v;

    if (value == 0 || value >= o->sent_count)
        sim_violation(o->sim, "P4", "%s-%d: offset %lld holds record %llu, which nobody has sent",
                      t->name, f->partition, (long long)offset, (unsigned long long)value);
    v = &o->sent[value];
    if (excused(o->sim, EXCUSE_RECORD_OF_NAMESAKE, is_for_predecessor(o, f, v)))
        return false;
    if (v->attempts == 0 || v->topic != f->topic || v->partition != f->partition)
        sim_violation(o->sim, "P4",
                      "%s-%d: offset %lld holds record %llu, which was sent to %s-%d (topic %d, "
                      "not %d)",
                      t->name, f->partition, (long long)offset, (unsigned long long)value,
                      v->attempts == 0 ? "nothing" : topic_at(o, v->topic)->name, v->partition,
                      v->topic, f->topic);
    if (v->refused == v->attempts)
        sim_violation(o->sim, "P9",
                      "%s-%d: offset %lld holds record %llu, though each attempt to write it was "
                      "refused",
                      t->name, f->partition, (long long)offset, (unsigned long long)value);
    return true;
}

void oracle_read_record(struct oracle *o, const struct oracle_mark *m, const struct oracle_fetch *f,
                        int64_t offset, int32_t leader_epoch, uint64_t value)
{
    if (topic_at(o, f->topic)->state != TOPIC_THERE ||
        oracle_may_mean_predecessor(o, f->topic, m->node, m->asked_ns))
        return;
    if (!check_sent(o, f, offset, value) || !counts(o, f->topic, f->partition))
        return;
    if (f->to_log_end && offset >= f->high_watermark)
        return;
    sim_checked(o->sim, "P2");
    if (offset >= f->high_watermark)
        sim_violation(o->sim, "P2",
                      "%s-%d: offset %lld was read, the high watermark in the answer is %lld",
                      topic_at(o, f->topic)->name, f->partition, (long long)offset,
                      (long long)f->high_watermark);
    if (offset < m->start_floor || !is_certain(o, m, f->topic, f->partition))
        return; /* a batch is never cut: it may begin below the start */
    /* The last read asks the leader, and check_lost() misses each record that it has not counted.
     */
    if (excused(o->sim, EXCUSE_DIVERGED, m->diverged && (!o->final || f->to_log_end)))
        return; /* a follower serves the lost records until it has truncated its log */
    learn(o, value, offset, m->cuts, leader_epoch);
    if (flush_held(o, &o->sent[value]))
        durable(o, f->topic, f->partition, m->cuts, offset + 1);
}

void oracle_read_marker(struct oracle *o, const struct oracle_mark *m, const struct oracle_fetch *f,
                        int64_t offset)
{
    if (!tells(o, m, f->topic, f->partition) || offset >= f->high_watermark ||
        excused(o->sim, EXCUSE_DIVERGED, m->diverged) || !is_certain(o, m, f->topic, f->partition))
        return;

    struct entry *e = entry_at(o, part_at(o, f->topic, f->partition), offset);

    if (e->value == 0)
        return;
    check_replaced(o, &o->sent[e->value], 0, e, offset, m->cuts);
    if (e->cuts <= m->cuts)
        *e = (struct entry){.value = 0};
}

void oracle_read_garbage(struct oracle *o, int topic, int32_t partition, int64_t offset,
                         const char *what)
{
    sim_violation(o->sim, "P4", "%s-%d, offset %lld: %s", topic_at(o, topic)->name, partition,
                  (long long)offset, what);
}

void oracle_read_nothing(struct oracle *o, const struct oracle_mark *m, int topic,
                         int32_t partition, int64_t fetch_offset)
{
    if (!tells(o, m, topic, partition) || !same_life(o, m, topic, partition))
        return;
    sim_checked(o->sim, "H48g");
    if (fetch_offset < m->acked_end)
        sim_violation(o->sim, "H48g",
                      "%s-%d: a fetch from %lld found nothing, though the high watermark was %lld",
                      topic_at(o, topic)->name, partition, (long long)fetch_offset,
                      (long long)m->acked_end);
}

uint64_t oracle_known_since(const struct oracle *o, int topic, int32_t partition, int64_t offset)
{
    const struct part *p = part_at(o, topic, partition);

    if (!counts(o, topic, partition) || offset < 0 || offset >= p->entry_count ||
        p->entries[offset].value == 0 || p->entries[offset].cuts != p->cut_count)
        return UINT64_MAX;
    return p->entries[offset].known_ns;
}

/* With several replicas who leads a later epoch has what an earlier one committed. */
static bool must_reach(struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition,
                       int64_t fetch_offset, int32_t epoch)
{
    const struct part *p = part_at(o, topic, partition);
    const struct entry *before;

    if (topic_at(o, topic)->replicas <= 1)
        return fetch_offset <= m->kept_end;
    if (epoch < 0 || fetch_offset < 1 || fetch_offset > p->entry_count)
        return false;
    before = &p->entries[fetch_offset - 1];
    return before->epoch != 0 && before->epoch - 1 <= epoch && before->cuts == p->cut_count;
}

void oracle_out_of_range(struct oracle *o, const struct oracle_mark *m, int topic,
                         int32_t partition, int64_t fetch_offset, int32_t epoch)
{
    const struct topic *t = topic_at(o, topic);
    const struct part *p = part_at(o, topic, partition);

    if (!tells(o, m, topic, partition) || fetch_offset < p->delete_asked || p->deletions_open > 0 ||
        may_expire(t, p) || m->cuts != p->cut_count)
        return;
    sim_checked(o->sim, "P1");
    if (must_reach(o, m, topic, partition, fetch_offset, epoch))
        sim_violation(o->sim, "P1",
                      "%s-%d: offset %lld is out of range, though the log reached to %lld", t->name,
                      partition, (long long)fetch_offset, (long long)m->kept_end);
}

void oracle_listed_start(struct oracle *o, const struct oracle_mark *m, int topic,
                         int32_t partition, int64_t offset)
{
    if (tells(o, m, topic, partition))
        check_start(o, m, topic, partition, offset);
}

void oracle_listed_end(struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition,
                       int64_t offset)
{
    if (tells(o, m, topic, partition))
        check_high_watermark(o, m, topic, partition, offset);
}

void oracle_deleting(struct oracle *o, int topic, int32_t partition, int64_t before)
{
    struct part *p = part_at(o, topic, partition);

    p->deletion_undone = false;
    if (before != INT64_MAX) {
        p->delete_asked = MAX(p->delete_asked, before);
        return;
    }
    p->deletions_open++;
    p->deletion_ns = sim_now(o->sim);
}

void oracle_deleted(struct oracle *o, int topic, int32_t partition, int64_t before,
                    int64_t low_watermark)
{
    struct part *p = part_at(o, topic, partition);

    if (before == INT64_MAX && p->deletions_open > 0)
        p->deletions_open--;
    /* The acknowledgement may arrive after the election that brought the records back. */
    if (!p->deletion_undone)
        p->start_floor = MAX(p->start_floor, low_watermark);
    p->delete_asked = MAX(p->delete_asked, low_watermark);
}

void oracle_tiering_begins(struct oracle *o, int topic)
{
    topic_at(o, topic)->was_tiered = true;
}

bool oracle_may_have_restarted(const struct oracle *o, int topic, int32_t partition)
{
    const struct topic *t = topic_at(o, topic);

    return t->was_tiered && (t->unclean || part_at(o, topic, partition)->cut_count > 0);
}

void oracle_tiered(struct oracle *o, int topic, int32_t partition, int64_t end)
{
    part_at(o, topic, partition)->tiered_end = end;
}

void oracle_bucket_begins(struct oracle *o, int topic, int32_t partition, int leader, int64_t start)
{
    struct part *p = part_at(o, topic, partition);

    for (int node = 1; node <= o->nodes; node++) {
        if (node == leader)
            continue;
        p->told[node].start = MIN(p->told[node].start, start);
        p->told[node].bucket_ns = sim_now(o->sim);
        p->told[node].bucket_start = start;
    }
}

void oracle_tiering_ends(struct oracle *o, int topic)
{
    /* The request may arrive after further partitions were added. */
    for (int32_t i = 0; i < ORACLE_PARTITIONS_MAX; i++)
        oracle_deleting(o, topic, i, INT64_MAX);
}

void oracle_deleted_may_return(struct oracle *o, int topic, int32_t partition)
{
    struct part *p = part_at(o, topic, partition);

    (void)excused(o->sim, EXCUSE_DELETION_MISSED, p->start_floor > 0);
    p->start_floor = 0;
    p->deletion_undone = true;
}

/* ---- the end ---- */

void oracle_final_begin(struct oracle *o)
{
    o->final = true;
}

/* What is known and was not in the last read must have been lost within the budget. */
static void check_lost(struct oracle *o, int topic, int32_t partition, int64_t start, int64_t end)
{
    struct part *p = part_at(o, topic, partition);

    for (int64_t i = MAX(start, p->start_floor); i < p->entry_count; i++) {
        const struct entry *e = &p->entries[i];

        if (e->value == 0 || e->final)
            continue;

        const struct sent *v = &o->sent[e->value];

        if (i < end || !taken(o, topic, partition, e->cuts, i))
            sim_violation(
                o->sim, "P1",
                "%s-%d: record %llu (acks %d, %s) was at offset %lld and is lost; the log "
                "is [%lld, %lld)",
                topic_at(o, topic)->name, partition, (unsigned long long)e->value, v->acks,
                v->acked ? "acknowledged" : "read", (long long)i, (long long)start, (long long)end);
    }
}

/* What was acknowledged as a duplicate is somewhere. */
static void check_placed(struct oracle *o, int topic, int32_t partition)
{
    const struct part *p = part_at(o, topic, partition);

    if (excused(o->sim, EXCUSE_TRIMMED, oracle_is_trimmed(o, topic, partition)) ||
        excused(o->sim, EXCUSE_AT_RISK, oracle_is_at_risk(o, topic, partition)))
        return;
    for (uint64_t i = 1; i < o->sent_count; i++) {
        const struct sent *v = &o->sent[i];

        if (v->topic == topic && v->partition == partition && v->attempts > 0 && v->acked &&
            v->offset < 0 && v->first_cuts == p->cut_count)
            sim_violation(o->sim, "P5",
                          "%s-%d: record %llu was acknowledged as a duplicate and is nowhere",
                          topic_at(o, topic)->name, partition, (unsigned long long)i);
    }
}

struct producer_last {
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t sequence;
};

/* P5: in the log the sequences of a producer follow each other within each of its epochs. */
static void check_sequences(struct oracle *o, int topic, int32_t partition, int64_t start,
                            int64_t end)
{
    struct part *p = part_at(o, topic, partition);
    struct producer_last *last = NULL;
    size_t count = 0;

    for (int64_t i = start; i < MIN(end, p->entry_count); i++) {
        const struct sent *v = &o->sent[p->entries[i].value];
        size_t k = 0;

        if (p->entries[i].value == 0 || v->producer_id < 0)
            continue;
        while (k < count && last[k].producer_id != v->producer_id)
            k++;
        if (k < count && v->producer_epoch < last[k].producer_epoch)
            sim_violation(o->sim, "P5",
                          "%s-%d, offset %lld: epoch %d of producer %lld comes after %d",
                          topic_at(o, topic)->name, partition, (long long)i, v->producer_epoch,
                          (long long)v->producer_id, last[k].producer_epoch);

        bool continues = k < count && v->producer_epoch == last[k].producer_epoch;

        if (continues && v->sequence <= last[k].sequence)
            sim_violation(o->sim, "P5",
                          "%s-%d, offset %lld: sequence %d of producer %lld comes after %d",
                          topic_at(o, topic)->name, partition, (long long)i, v->sequence,
                          (long long)v->producer_id, last[k].sequence);
        if (continues && v->sequence != last[k].sequence + 1 &&
            !excused(o->sim, EXCUSE_SEQUENCE_AFTER_LOSS, p->cut_count > 0))
            sim_violation(o->sim, "P5",
                          "%s-%d, offset %lld: sequence %d of producer %lld comes right after %d",
                          topic_at(o, topic)->name, partition, (long long)i, v->sequence,
                          (long long)v->producer_id, last[k].sequence);
        if (k == count) {
            last = xrealloc(last, (count + 1) * sizeof *last);
            last[count++].producer_id = v->producer_id;
        }
        last[k].producer_epoch = v->producer_epoch;
        last[k].sequence = v->sequence;
        sim_checked(o->sim, "P5");
    }
    free(last);
}

void oracle_partition_read(struct oracle *o, const struct oracle_mark *m, int topic,
                           int32_t partition, int64_t log_start_offset, int64_t high_watermark)
{
    struct part *p = part_at(o, topic, partition);

    p->read_at_end = true;
    if (!counts(o, topic, partition))
        return;
    if (p->target != 0 && p->moves_open == 0) {
        sim_checked(o->sim, "P8");
        if (p->replicas != p->target)
            sim_violation(o->sim, "P8", "%s-%d: the replicas are on %x, and were to be on %x",
                          topic_at(o, topic)->name, partition, p->replicas, p->target);
    }
    check_start(o, m, topic, partition, log_start_offset);
    check_lost(o, topic, partition, log_start_offset, high_watermark);
    check_placed(o, topic, partition);
    check_sequences(o, topic, partition, log_start_offset, high_watermark);
    sim_checked(o->sim, "P1");
}

void oracle_need_not_be_read(struct oracle *o, int topic, int32_t partition)
{
    part_at(o, topic, partition)->read_at_end = true;
}

void oracle_finish(struct oracle *o)
{
    for (int t = 0; t < o->topic_count; t++) {
        const struct topic *topic = o->topics[t];

        for (int i = 0; topic->state == TOPIC_THERE && i < topic->partitions; i++)
            if (!part_at(o, t, i)->read_at_end)
                sim_violation(o->sim, "P1", "%s-%d could not be read in the end", topic->name, i);
    }
}
