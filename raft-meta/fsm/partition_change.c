/* raft-meta/fsm/partition_change.c -- the rules for a partition's ISR, ELR, leader (KIP-966) and
 * replicas, which all commands apply.
 *
 * ISR: replicas that hold everything the leader acknowledges. ELR: replicas that left the ISR while
 * it was below the effective min ISR. The high watermark cannot pass them then (R3), so they hold
 * all that was ever acknowledged, and may lead when the ISR is empty.
 *
 * Last known members (H3): who had to leave ISR or ELR because records may be missing, and the
 * leader whom nobody followed. When nobody else is left they tell how far their logs go, and the
 * controller lets one of them lead: the only exit that may lose records. A single replica leads
 * again by itself.
 */
#include "raft-meta/fsm/fsm_internal.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/concerns.h"
#include "raft-meta/fsm/fsm_log_loss.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/kept_table.h"

/* A partition's state taken apart; `pub` points into the arrays once it is put together. */
struct partition_edit {
    int32_t isr[REPLICAS_MAX], elr[REPLICAS_MAX], last_known[REPLICAS_MAX];
    struct last_known_end ends[REPLICAS_MAX]; /* of last_known */
    int16_t isr_count, elr_count, last_known_count;
    struct assignment lists[2];
};

static int by_id(const void *a, const void *b)
{
    const int32_t *x = a, *y = b;

    return (*x > *y) - (*x < *y);
}

void sort_ids(int32_t *ids, size_t count)
{
    qsort(ids, count, sizeof *ids, by_id);
}

static bool same(const int32_t *a, int16_t a_count, const int32_t *b, int16_t b_count)
{
    return a_count == b_count && (a_count == 0 || memcmp(a, b, (size_t)a_count * sizeof *a) == 0);
}

int16_t effective_min_isr(const struct image *i, struct str topic, int32_t replication_factor)
{
    struct str text;
    int32_t value;

    if (!(image_config_get(i, CONFIG_TOPIC, topic, STR_LIT(MIN_INSYNC_REPLICAS), &text) &&
          parse_int32(text, &value)) &&
        !(image_config_get(i, CONFIG_BROKER, STR_EMPTY, STR_LIT(MIN_INSYNC_REPLICAS), &text) &&
          parse_int32(text, &value)))
        value = 1;
    return (int16_t)MAX(1, MIN(value, replication_factor));
}

bool unclean_allowed(const struct image *i, struct str topic, bool by_default)
{
    const struct str key = STR_LIT("unclean.leader.election.enable");
    struct str text;

    if (!image_config_get(i, CONFIG_TOPIC, topic, key, &text) &&
        !image_config_get(i, CONFIG_BROKER, STR_EMPTY, key, &text))
        return by_default;
    return str_eq_lit(text, "true");
}

bool broker_is_active(const struct image *i, int32_t node)
{
    const struct broker_image *b = image_broker(i, node);

    return b != NULL && !b->controller_only && !b->fenced && !b->in_controlled_shutdown;
}

bool replica_is_live(const struct image *i, const struct partition_image *p, int32_t node)
{
    const struct uuid *directory = replica_directory(p, node);

    return broker_is_active(i, node) && !contains(p->offline, p->offline_count, node) &&
           directory != NULL &&
           (uuid_is_zero(directory) || broker_has_directory(image_broker(i, node), directory));
}

bool partition_has_live_replica(const struct image *i, const struct partition_image *p)
{
    for (int16_t r = 0; r < p->replica_count; r++) {
        if (replica_is_live(i, p, p->replicas[r]))
            return true;
    }
    return false;
}

const struct last_known_end *last_known_told(const struct image *i, const struct partition_image *p,
                                             int16_t k)
{
    const struct broker_image *b = image_broker(i, p->last_known_elr[k]);

    return replica_is_live(i, p, p->last_known_elr[k]) &&
                   p->last_known_ends[k].broker_epoch == b->epoch
               ? &p->last_known_ends[k]
               : NULL;
}

static bool is_longer(const struct last_known_end *a, const struct last_known_end *b)
{
    return a->last_epoch != b->last_epoch ? a->last_epoch > b->last_epoch
                                          : a->end_offset > b->end_offset;
}

int32_t last_known_longest(const struct image *i, const struct partition_image *p)
{
    const struct last_known_end *best = NULL;
    int32_t longest = -1;

    for (int16_t k = (int16_t)(p->last_known_elr_count - 1); k >= 0; k--) {
        const struct last_known_end *e = last_known_told(i, p, k);

        if (e == NULL || (best != NULL && !is_longer(e, best)))
            continue;
        best = e;
        longest = p->last_known_elr[k];
    }
    return longest;
}

void partition_store(struct fsm_step *s, const struct uuid *id, int32_t partition,
                     struct partition_image *p)
{
    const struct partition_image *old = topic_partition(image_topic_by_id(s->after, id), partition);

    if (p->leader_epoch - old->leader_epoch >= RECOVERY_EPOCH_JUMP &&
        image_feature(s->after, "fluxmq.version") >= LOG_LOSS_LEVEL)
        p->jumped_epoch = p->leader_epoch;
    /* A snapshot is input, and may have brought an invalid list. */
    DCHECK(log_losses_are_valid(p) || !log_losses_are_valid(old));
    p->partition_epoch++;
    image_put_partition(s->after, id, partition, p);
    step_topic_changed(s, id);
}

/* A single replica has nothing to settle with others, but it must report its log (Q48). */
static uint8_t recovery_of_new_leader(const struct image *i, const struct partition_image *p)
{
    return p->replica_count > 1 || image_feature(i, "fluxmq.version") >= LOG_LOSS_LEVEL
               ? LEADER_RECOVERING
               : LEADER_RECOVERED;
}

void partition_store_as_recovering(struct fsm_step *s, const struct uuid *id, int32_t partition,
                                   struct partition_image p)
{
    int32_t leader = p.leader;

    p.isr = &leader;
    p.isr_count = 1;
    p.elr_count = p.last_known_elr_count = 0;
    p.leader_recovery = recovery_of_new_leader(s->after, &p);
    p.recovering_epoch = p.leader_epoch;
    p.durable = false;
    p.removal_offset = 0;
    partition_store(s, id, partition, &p);
}

/* The ISR after the change, before any election. */
static void target_isr(const struct partition_image *p, const struct replica_change *c,
                       struct partition_edit *e)
{
    const int32_t *isr = c->isr != NULL ? c->isr : p->isr;
    int16_t isr_count = c->isr != NULL ? c->isr_count : p->isr_count;

    e->isr_count = e->elr_count = 0;
    for (int16_t i = 0; i < isr_count; i++) {
        if (isr[i] != c->remove && isr[i] != c->lost)
            e->isr[e->isr_count++] = isr[i];
    }
}

/* A replica on a recovering directory keeps what it has, because disks that stalled together are
 * not reinstated at the same moment. */
static bool is_ill(const struct image *i, const struct partition_image *p, int32_t node)
{
    return replica_directory_state(i, p, node) >= DIRECTORY_SLOW;
}

void isr_drop_ill_replicas(const struct image *i, const struct partition_image *p, int32_t *isr,
                           int16_t *isr_count)
{
    if (image_demoted_directory_count(i) == 0)
        return;

    int32_t members[REPLICAS_MAX];
    struct partition_image whole = *p;

    whole.isr = memcpy(members, isr, (size_t)*isr_count * sizeof *isr);
    whole.isr_count = *isr_count;
    *isr_count = 0;
    for (int16_t k = 0; k < whole.isr_count; k++)
        if (!is_ill(i, p, members[k]) || !replica_is_dispensable(i, &whole, members[k]))
            isr[(*isr_count)++] = members[k];
    CHECK(*isr_count >= MIN(whole.isr_count, p->effective_min_isr) || MUTANT(330)); /* Q45 */
}

/* `p`: with its replicas after the change, and its ISR and ELR before. */
static void target_elr(const struct partition_image *p, const struct replica_change *c,
                       struct partition_edit *e)
{
    if (e->isr_count >= p->effective_min_isr)
        return;
    /* In the order of the assignment, so that the shape has one reason only. */
    for (int16_t r = 0; r < p->replica_count; r++) {
        int32_t id = p->replicas[r];

        if (id != c->lost && !contains(e->isr, e->isr_count, id) &&
            (contains(p->isr, p->isr_count, id) || contains(p->elr, p->elr_count, id)))
            e->elr[e->elr_count++] = id;
    }
}

static bool is_eligible(const struct image *i, const struct partition_image *p,
                        const struct partition_edit *e, int32_t node)
{
    bool member = e->isr_count > 0 ? contains(e->isr, e->isr_count, node)
                                   : contains(e->elr, e->elr_count, node);

    return member && replica_is_live(i, p, node);
}

/* Where any live replica may lead: who is known to have lost least, else the first. -1: none lives.
 */
static int32_t elect_any(const struct image *i, const struct partition_image *p)
{
    int32_t newcomer = -1; /* has the least, perhaps nothing */
    int32_t longest =
        image_feature(i, "fluxmq.version") >= LONGEST_LOG_LEVEL ? last_known_longest(i, p) : -1;

    if (longest >= 0)
        return longest;
    for (int16_t r = 0; r < p->replica_count; r++) {
        if (!replica_is_live(i, p, p->replicas[r]))
            continue;
        if (!contains(p->adding, p->adding_count, p->replicas[r]))
            return p->replicas[r];
        newcomer = newcomer < 0 ? p->replicas[r] : newcomer;
    }
    return newcomer;
}

/* The first of the eligible replicas with the best rank, or -1. */
static int32_t best_eligible(const struct image *i, const struct partition_image *p,
                             const struct partition_edit *e, struct str maintenance)
{
    int best_rank = INT32_MAX;
    int32_t best = -1;

    for (int16_t r = 0; r < p->replica_count && best_rank > 0; r++) {
        int rank = replica_rank(i, maintenance, p, p->replicas[r]);

        if (rank < best_rank && is_eligible(i, p, e, p->replicas[r])) {
            best = p->replicas[r];
            best_rank = rank;
        }
    }
    return best;
}

/* A leader stays unless its directory is ill or a preferred election is asked for. Q42 and Q45 hold
 * here. -1: none is eligible. */
static int32_t elect_cleanly(const struct image *i, const struct partition_image *p,
                             const struct partition_edit *e, bool prefer_first)
{
    bool may_stay = p->leader >= 0 && is_eligible(i, p, e, p->leader);

    if (may_stay && !prefer_first && !is_ill(i, p, p->leader))
        return p->leader;

    struct str maintenance = maintenance_nodes(i);
    int32_t best = best_eligible(i, p, e, maintenance);

    if (!may_stay ||
        replica_rank(i, maintenance, p, best) < replica_rank(i, maintenance, p, p->leader))
        return best;
    return prefer_first && best == p->replicas[0] && !maintenance_has(maintenance, best)
               ? best
               : p->leader;
}

/* The latest stands last. */
static void add_last_known(struct partition_edit *e, int32_t node)
{
    int16_t kept = 0;

    for (int16_t i = 0; i < e->last_known_count; i++) {
        if (e->last_known[i] == node)
            continue;
        e->last_known[kept] = e->last_known[i];
        e->ends[kept++] = e->ends[i];
    }
    e->last_known[kept] = node;
    e->ends[kept] = (struct last_known_end){.broker_epoch = -1};
    e->last_known_count = (int16_t)(kept + 1);
}

/* Q43. If there is no clean leader, a last known member that is live has lost records, or the
 * partition is already collecting the ends of its logs. */
static bool must_compare_logs(const struct image *i, const struct partition_image *p,
                              const struct partition_edit *e)
{
    if (e->isr_count > 0 || image_feature(i, "fluxmq.version") < COMPARED_LOGS_LEVEL || MUTANT(220))
        return false;
    for (int16_t k = 0; k < e->last_known_count; k++) {
        if (replica_is_live(i, p, e->last_known[k]))
            return true;
    }
    return false;
}

/* The unclean election would end the ELR anyway. Without an ELR, all replicas report their logs. */
static void give_up_elr(struct partition_edit *e)
{
    for (int16_t k = 0; k < e->elr_count; k++)
        add_last_known(e, e->elr[k]);
    e->elr_count = 0;
}

/* Who leads after the change; *unclean: from outside ISR and ELR. */
static int32_t elect(const struct image *i, const struct topic_image *t,
                     const struct partition_image *p, struct partition_edit *e,
                     const struct replica_change *c, bool *unclean)
{
    *unclean = false;
    if (c->leader >= 0 && is_eligible(i, p, e, c->leader))
        return c->leader;

    int32_t clean = elect_cleanly(i, p, e, c->prefer_first);

    if (clean >= 0)
        return clean;
    *unclean = true;
    if (c->last_known >= 0 && e->isr_count == 0 && e->elr_count == 0 &&
        contains(e->last_known, e->last_known_count, c->last_known) &&
        replica_is_live(i, p, c->last_known))
        return c->last_known;
    /* A single replica has nobody to wait for: at once (H3). */
    if (e->isr_count == 0 && e->elr_count == 0 && p->replica_count == 1 &&
        replica_is_live(i, p, p->replicas[0]))
        return p->replicas[0];

    bool is_configured = c->as_configured || unclean_allowed(i, t->name, false);

    if (is_configured && !c->allow_unclean && must_compare_logs(i, p, e)) {
        give_up_elr(e);
    } else if (c->allow_unclean || is_configured || MUTANT(23)) {
        int32_t any = elect_any(i, p);

        if (any >= 0)
            return any;
    }
    *unclean = false;
    return -1;
}

static void target_last_known(const struct partition_image *p, const struct replica_change *c,
                              struct partition_edit *e)
{
    e->last_known_count = p->last_known_elr_count;
    for (int16_t i = 0; i < p->last_known_elr_count; i++) {
        e->last_known[i] = p->last_known_elr[i];
        e->ends[i] = p->last_known_ends[i];
    }
    if (c->lost >= 0 &&
        (contains(p->isr, p->isr_count, c->lost) || contains(p->elr, p->elr_count, c->lost)))
        add_last_known(e, c->lost);
}

/* Once a leader that lives has enough others, nobody need be remembered; a single replica never has
 * others. While the nodes of a cluster come back one by one, leaders may be named that are not
 * there any more: they end nothing. */
static void settle_last_known(const struct partition_image *p, const struct replica_change *c,
                              int32_t leader, bool unclean, struct partition_edit *e)
{
    if (unclean || (c->by_leader && e->isr_count >= p->effective_min_isr) ||
        (leader >= 0 && p->replica_count == 1))
        e->last_known_count = 0;
    else if (leader < 0 && e->isr_count == 0 && p->leader >= 0 &&
             !contains(e->last_known, e->last_known_count, p->leader))
        add_last_known(e, p->leader);
}

/* When all that counted have lost records, a replica that had left before may have more than they:
 * one that stopped cleanly, say. They stand first, and the controller waits for them only for a
 * bounded time.
 */
static void add_others(const struct partition_image *after, struct partition_edit *e)
{
    int32_t others[REPLICAS_MAX];
    int16_t count = 0;

    for (int16_t r = 0; r < after->replica_count; r++) {
        if (!contains(e->last_known, e->last_known_count, after->replicas[r]))
            others[count++] = after->replicas[r];
    }
    memmove(e->last_known + count, e->last_known,
            (size_t)e->last_known_count * sizeof *e->last_known);
    memmove(e->ends + count, e->ends, (size_t)e->last_known_count * sizeof *e->ends);
    for (int16_t k = 0; k < count; k++) {
        e->last_known[k] = others[k];
        e->ends[k] = (struct last_known_end){.broker_epoch = ENDS_NOT_AWAITED};
    }
    e->last_known_count = (int16_t)(e->last_known_count + count);
}

/* Who replicates it no more is not waited for. */
static void forget_dropped(const struct partition_image *after, struct partition_edit *e)
{
    int16_t kept = 0;

    for (int16_t i = 0; i < e->last_known_count; i++) {
        if (!contains(after->replicas, after->replica_count, e->last_known[i]))
            continue;
        e->last_known[kept] = e->last_known[i];
        e->ends[kept++] = e->ends[i];
    }
    e->last_known_count = kept;
}

static bool same_replicas(const struct partition_image *a, const struct partition_image *b)
{
    return same(a->replicas, a->replica_count, b->replicas, b->replica_count) &&
           same(a->adding, a->adding_count, b->adding, b->adding_count) &&
           same(a->removing, a->removing_count, b->removing, b->removing_count);
}

/* Who is dropped may come back with an empty log: then the leader must not count what it had
 * fetched before. A new leader epoch sees to that, as in Kafka [R4]. */
static bool drops_replica(const struct partition_image *before, const struct partition_image *after)
{
    for (int16_t r = 0; r < before->replica_count; r++) {
        if (!contains(after->replicas, after->replica_count, before->replicas[r]))
            return true;
    }
    return false;
}

/* [H6] Whether the leader may acknowledge, under the new min ISR of `n`, what a member of the ELR
 * has not got. Else those still have all, and may soon be the only ones (P1). */
static bool new_min_isr_ends_elr(const struct image *i, const struct partition_image *n,
                                 int16_t isr_count)
{
    return n->leader >= 0 && !MUTANT(29) &&
           (isr_count >= n->effective_min_isr ||
            image_feature(i, "fluxmq.version") < ELR_STAYS_LEVEL);
}

/* Whether a leader from outside the ISR and the ELR has all that any replica has synced. That is
 * known only if it is the only replica, or if all have reported and no log is longer. The
 * controller passes over a longer log if its broker has failed since the report. */
static bool has_all_synced(const struct partition_image *p, const struct replica_change *c,
                           int32_t leader)
{
    const struct last_known_end *own = NULL;
    int compared = 0;

    for (int16_t k = 0; k < p->last_known_elr_count && leader == c->last_known; k++) {
        if (p->last_known_elr[k] == leader)
            own = &p->last_known_ends[k];
    }
    for (int16_t k = 0; k < p->last_known_elr_count && own != NULL; k++) {
        const struct last_known_end *e = &p->last_known_ends[k];

        compared += e->broker_epoch >= 0 && e->reached != -1 && (!is_longer(e, own) || MUTANT(834));
    }
    return p->replica_count == 1 || compared == p->replica_count;
}

bool partition_apply(struct fsm_step *s, const struct topic_image *t, int32_t partition,
                     const struct replica_change *c)
{
    const struct partition_image *p = topic_partition(t, partition);
    struct partition_edit e;
    struct partition_image n = *p;
    bool unclean;

    target_isr(p, c, &e);
    if (c->to != NULL || p->adding_count + p->removing_count > 0)
        partition_reassign(s->after, t->name, c->to, e.lists, &n, e.isr, &e.isr_count);
    if (n.adding_count + n.removing_count == 0)
        n.move_reason = 0;
    else if (c->to != NULL)
        n.move_reason = c->move_reason;
    isr_drop_ill_replicas(s->after, &n, e.isr, &e.isr_count);
    target_elr(&n, c, &e);
    target_last_known(p, c, &e);
    n.leader = elect(s->after, t, &n, &e, c, &unclean);
    if (n.leader >= 0 && (unclean || e.isr_count == 0)) {
        int16_t kept = 0;

        for (int16_t i = 0; i < e.elr_count; i++) {
            if (!unclean && e.elr[i] != n.leader)
                e.elr[kept++] = e.elr[i];
        }
        /* A single member may already be enough for the min ISR: then ELR ends here. */
        e.elr_count = n.effective_min_isr <= 1 ? 0 : kept;
        e.isr[0] = n.leader;
        e.isr_count = 1;
    }
    if (unclean) {
        if (kept_pending_origin(s->after, t, partition) == NULL) /* a restore loses nothing */
            image_set_unclean_elections(s->after, image_unclean_elections(s->after) + 1);
        n.leader_recovery = recovery_of_new_leader(s->after, &n);
        n.durable = false; /* nobody vouches for what the new leader has */
        if (!MUTANT(74))
            n.removal_offset = 0; /* the offsets below it may be written a second time */
    } else if (c->recovery >= 0) {
        n.leader_recovery = (uint8_t)c->recovery;
    }
    if (n.effective_min_isr != p->effective_min_isr &&
        new_min_isr_ends_elr(s->after, &n, e.isr_count))
        e.elr_count = 0;
    if (c->durable >= 0)
        n.durable = c->durable != 0 && e.elr_count == 0;
    settle_last_known(p, c, n.leader, unclean, &e);
    if (unclean && log_loss_confirm(s->after, p, &e.ends[0]))
        e.last_known[e.last_known_count++] = n.leader;
    /* The dropped replica may be the one that left last, so the others confirm no log (Q48). */
    if (e.isr_count + e.elr_count == 0 && drops_replica(p, &n) &&
        image_feature(s->after, "fluxmq.version") >= CONFIRMED_LOG_LEVEL)
        n.leader_recovery = LEADER_RECOVERING;
    forget_dropped(&n, &e);
    if (n.leader < 0 && e.isr_count == 0 && e.elr_count == 0 && e.last_known_count > 0)
        add_others(&n, &e);
    n.isr = e.isr;
    n.isr_count = e.isr_count;
    n.elr = e.elr;
    n.elr_count = e.elr_count;
    n.last_known_elr = e.last_known;
    n.last_known_ends = e.ends;
    n.last_known_elr_count = e.last_known_count;
    if (n.leader == p->leader && !unclean && n.leader_recovery == p->leader_recovery &&
        n.durable == p->durable && n.move_reason == p->move_reason && same_replicas(&n, p) &&
        same(n.isr, n.isr_count, p->isr, p->isr_count) &&
        same(n.elr, n.elr_count, p->elr, p->elr_count) &&
        same(n.last_known_elr, n.last_known_elr_count, p->last_known_elr, p->last_known_elr_count))
        return false;
    if (n.leader != p->leader || unclean || drops_replica(p, &n))
        n.leader_epoch++;
    /* Also of a single replica: one that held more may come back to it. */
    if (unclean && (n.leader_recovery == LEADER_RECOVERING ||
                    image_feature(s->after, "fluxmq.version") >= LOST_LOG_LEVEL))
        n.recovering_epoch = n.leader_epoch;
    if (unclean && !has_all_synced(p, c, n.leader) &&
        image_feature(s->after, "fluxmq.version") >= LOSSY_EPOCH_LEVEL)
        n.lossy_epoch = n.leader_epoch;
    partition_store(s, &t->id, partition, &n);
    return true;
}

static bool has_ill_member(const struct image *i, const struct partition_image *p)
{
    for (int16_t k = 0; k < p->isr_count; k++)
        if (is_ill(i, p, p->isr[k]))
            return true;
    return false;
}

void topic_recompute_min_isr(struct fsm_step *s, struct str topic)
{
    const struct topic_image *t = image_topic(s->after, topic);
    struct uuid id;
    int32_t count;

    if (t == NULL)
        return;
    id = t->id;
    count = t->partition_count;
    for (int32_t i = 0; i < count; i++) {
        const struct partition_image *p = topic_partition(image_topic_by_id(s->after, &id), i);
        int16_t effective = effective_min_isr(s->after, topic, partition_factor(p));
        struct partition_image n = *p;

        if (effective == p->effective_min_isr)
            continue;
        n.effective_min_isr = effective;
        if (new_min_isr_ends_elr(s->after, &n, n.isr_count))
            n.elr_count = 0;
        partition_store(s, &id, i, &n);
        /* Before level 5 a reassignment may have waited for more members than are asked for now. */
        if (n.adding_count + n.removing_count > 0 ||
            has_ill_member(s->after, topic_partition(image_topic_by_id(s->after, &id), i)))
            (void)partition_apply(s, image_topic_by_id(s->after, &id), i, &REPLICA_CHANGE_NONE);
    }
}

void partitions_follow_ranks(struct fsm_step *s)
{
    struct str nodes = maintenance_nodes(s->after);
    struct replica_change change = REPLICA_CHANGE_NONE;

    /* The leaders must learn which of their followers are dispensable now. */
    s->brokers_changed = s->brokers_changed || image_demoted_directory_count(s->after) > 0;
    for (const struct topic_image *t = image_topic_next(s->after, STR_NULL); t != NULL;
         t = image_topic_next(s->after, t->name)) {
        struct uuid id = t->id;

        for (int32_t p = 0; p < t->partition_count; p++) {
            const struct partition_image *at = topic_partition(t, p);

            change.prefer_first = maintenance_has(nodes, at->leader) &&
                                  partition_better_leader(s->after, nodes, at) >= 0;
            if (!change.prefer_first && !has_ill_member(s->after, at))
                continue;
            (void)partition_apply(s, t, p, &change);
            t = image_topic_by_id(s->after, &id);
        }
    }
}

static bool has_replica_among(const struct partition_image *p, const struct concerns *nodes)
{
    for (int16_t r = 0; r < p->replica_count; r++)
        if (concerns_has(nodes, p->replicas[r]))
            return true;
    return false;
}

static bool was_just_fenced(const struct fsm_step *s, int32_t node)
{
    for (int32_t k = 0; k < s->fenced_count; k++)
        if (s->fenced[k] == node)
            return true;
    return false;
}

/* Members that leave together all have what was acknowledged, so they all may join the ELR. */
static void drop_fenced(struct fsm_step *s, const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);
    struct replica_change change = REPLICA_CHANGE_NONE;
    int32_t isr[REPLICAS_MAX];
    bool is_affected = false;

    for (int16_t r = 0; r < p->replica_count && !is_affected; r++)
        is_affected = was_just_fenced(s, p->replicas[r]);
    if (!is_affected)
        return;
    for (int16_t k = 0; k < p->isr_count; k++)
        if (!was_just_fenced(s, p->isr[k]))
            isr[change.isr_count++] = p->isr[k];
    change.isr = isr;
    (void)partition_apply(s, t, partition, &change);
}

void partitions_drop_fenced(struct fsm_step *s)
{
    struct concerns likely = {0}; /* a quick test, which can name too many nodes */

    if (s->fenced_count == 0)
        return;
    for (int32_t k = 0; k < s->fenced_count; k++)
        concerns_add(&likely, s->fenced[k]);
    /* A change leaves the topic's other partitions as they are, in whichever version `t` is. */
    for (const struct topic_image *t = image_topic_next(s->after, STR_NULL); t != NULL;
         t = image_topic_next(s->after, t->name)) {
        for (int32_t p = 0; p < t->partition_count; p++)
            if (has_replica_among(topic_partition(t, p), &likely))
                drop_fenced(s, t, p);
    }
    free(s->fenced);
    s->fenced = NULL;
    s->fenced_count = 0;
}

/* ---- replicas on the move; see fsm_reassign.c ---- */

bool reassign_keeps_holders(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= HOLDERS_LEVEL;
}

struct uuid replica_home(const struct image *i, int32_t node)
{
    const struct broker_image *b = image_broker(i, node);

    return b != NULL && b->directory_count == 1 && !b->has_late_directories ? b->directories[0]
                                                                            : (struct uuid){0};
}

int32_t partition_factor(const struct partition_image *p)
{
    return p->replica_count - MAX(p->adding_count, p->removing_count);
}

void assignment_add_replica(struct assignment *a, int32_t node, const struct uuid *directory)
{
    a->replicas[a->replica_count] = node;
    a->directories[a->replica_count++] = *directory;
}

static int16_t keep_members(int32_t *list, int16_t count, const struct assignment *a)
{
    int16_t kept = 0;

    for (int16_t i = 0; i < count; i++) {
        if (contains(a->replicas, a->replica_count, list[i]))
            list[kept++] = list[i];
    }
    return kept;
}

void assignment_without(const struct partition_image *p, const int32_t *less, int16_t less_count,
                        struct assignment *a)
{
    a->replica_count = a->adding_count = a->removing_count = 0;
    for (int16_t r = 0; r < p->replica_count; r++) {
        if (!contains(less, less_count, p->replicas[r]))
            assignment_add_replica(a, p->replicas[r], &p->directories[r]);
    }
}

/* Puts `a` into `p`, whose lists then lie in it. */
static void use(struct partition_image *p, struct assignment *a)
{
    if (p->offline_count > 0)
        memcpy(a->offline, p->offline, (size_t)p->offline_count * sizeof *a->offline);
    p->offline_count = keep_members(a->offline, p->offline_count, a);
    p->offline = a->offline;
    p->replicas = a->replicas;
    p->replica_count = a->replica_count;
    p->directories = a->directories;
    p->adding = a->adding;
    p->adding_count = a->adding_count;
    p->removing = a->removing;
    p->removing_count = a->removing_count;
}

/* Whether those who go may go: as in Kafka, once all that stay are in sync. */
static bool is_over(const struct image *i, struct str topic, const struct partition_image *p,
                    const int32_t *isr, int16_t isr_count)
{
    int32_t in_sync = 0, stay = partition_replication_factor(p);

    for (int16_t m = 0; m < isr_count; m++)
        in_sync += !contains(p->removing, p->removing_count, isr[m]);
    if (in_sync >= stay)
        return true;
    if (reassign_keeps_holders(i))
        return false;
    for (int16_t m = 0; m < p->adding_count; m++) {
        if (!contains(isr, isr_count, p->adding[m]))
            return false;
    }
    if (p->adding_count < p->removing_count && in_sync < stay)
        return false;
    return in_sync >= effective_min_isr(i, topic, stay);
}

void partition_reassign(const struct image *i, struct str topic, const struct assignment *to,
                        struct assignment lists[2], struct partition_image *p, int32_t *isr,
                        int16_t *isr_count)
{
    if (to != NULL) {
        lists[0] = *to;
        use(p, &lists[0]);
        *isr_count = keep_members(isr, *isr_count, &lists[0]);
    }
    if (p->adding_count + p->removing_count > 0 && is_over(i, topic, p, isr, *isr_count)) {
        assignment_without(p, p->removing, p->removing_count, &lists[1]);
        use(p, &lists[1]);
        *isr_count = keep_members(isr, *isr_count, &lists[1]);
    }
    p->effective_min_isr = effective_min_isr(i, topic, partition_factor(p));
}
