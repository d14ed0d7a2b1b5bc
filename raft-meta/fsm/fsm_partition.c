/* raft-meta/fsm/fsm_partition.c -- ISR, ELR and leaders (KIP-966), and the commands that change
 * them.
 *
 * ISR: replicas that hold everything the leader acknowledges. ELR: replicas that left the ISR while
 * it was below the effective min ISR; since the high watermark stands still then, they hold all
 * that was ever acknowledged, and may lead when the ISR is empty.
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

/* A partition's state taken apart; `pub` points into the arrays once it is put together. */
struct partition_edit {
    int32_t isr[REPLICAS_MAX], elr[REPLICAS_MAX], last_known[REPLICAS_MAX];
    struct last_known_end ends[REPLICAS_MAX]; /* of last_known */
    int16_t isr_count, elr_count, last_known_count;
    struct assignment lists[2];
};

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

bool topic_is_durable(const struct image *i, struct str topic)
{
    struct str text;
    int64_t value;

    return image_config_get(i, CONFIG_TOPIC, topic, STR_LIT("flush.messages"), &text) &&
           parse_int64(text, &value) && value == 1;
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

const struct last_known_end *last_known_told(const struct image *i, const struct partition_image *p,
                                             int16_t k)
{
    const struct broker_image *b = image_broker(i, p->last_known_elr[k]);

    return replica_is_live(i, p, p->last_known_elr[k]) &&
                   p->last_known_ends[k].broker_epoch == b->epoch
               ? &p->last_known_ends[k]
               : NULL;
}

int32_t last_known_longest(const struct image *i, const struct partition_image *p)
{
    const struct last_known_end *best = NULL;
    int32_t longest = -1;

    for (int16_t k = (int16_t)(p->last_known_elr_count - 1); k >= 0; k--) {
        const struct last_known_end *e = last_known_told(i, p, k);

        if (e == NULL || (best != NULL && (e->last_epoch < best->last_epoch ||
                                           (e->last_epoch == best->last_epoch &&
                                            e->end_offset <= best->end_offset))))
            continue;
        best = e;
        longest = p->last_known_elr[k];
    }
    return longest;
}

void partition_store(struct fsm_step *s, const struct uuid *id, int32_t partition,
                     struct partition_image *p)
{
    p->partition_epoch++;
    image_put_partition(s->after, id, partition, p);
    step_topic_changed(s, id);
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

/* Who leads after the change; *unclean: from outside ISR and ELR. */
static int32_t elect(const struct image *i, const struct topic_image *t,
                     const struct partition_image *p, const struct partition_edit *e,
                     const struct replica_change *c, bool *unclean)
{
    *unclean = false;
    if (c->leader >= 0 && is_eligible(i, p, e, c->leader))
        return c->leader;
    if (c->prefer_first && is_eligible(i, p, e, p->replicas[0]))
        return p->replicas[0];
    if (p->leader >= 0 && is_eligible(i, p, e, p->leader))
        return p->leader;
    for (int16_t r = 0; r < p->replica_count; r++) {
        if (is_eligible(i, p, e, p->replicas[r]))
            return p->replicas[r];
    }

    *unclean = true;
    if (c->last_known >= 0 && e->isr_count == 0 && e->elr_count == 0 &&
        contains(e->last_known, e->last_known_count, c->last_known) &&
        replica_is_live(i, p, c->last_known))
        return c->last_known;
    /* A single replica has nobody to wait for: at once (H3). */
    if (e->isr_count == 0 && e->elr_count == 0 && p->replica_count == 1 &&
        replica_is_live(i, p, p->replicas[0]))
        return p->replicas[0];
    if (c->allow_unclean || unclean_allowed(i, t->name, false) || MUTANT(23)) {
        int32_t any = elect_any(i, p);

        if (any >= 0)
            return any;
    }
    *unclean = false;
    return -1;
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
 * one that stopped cleanly, say. They stand first and are heard, not waited for (ENDS_NOT_AWAITED).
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
        image_set_unclean_elections(s->after, image_unclean_elections(s->after) + 1);
        /* With one replica there is nothing to settle with others. */
        n.leader_recovery = n.replica_count > 1 ? LEADER_RECOVERING : LEADER_RECOVERED;
        n.durable = false; /* nobody vouches for what the new leader has */
    } else if (c->recovery >= 0) {
        n.leader_recovery = (uint8_t)c->recovery;
    }
    if (n.effective_min_isr != p->effective_min_isr &&
        new_min_isr_ends_elr(s->after, &n, e.isr_count))
        e.elr_count = 0;
    if (c->durable >= 0)
        n.durable = c->durable != 0 && e.elr_count == 0;
    settle_last_known(p, c, n.leader, unclean, &e);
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
        n.durable == p->durable && same_replicas(&n, p) &&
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
    partition_store(s, &t->id, partition, &n);
    return true;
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
        if (n.adding_count + n.removing_count > 0)
            (void)partition_apply(s, image_topic_by_id(s->after, &id), i, &REPLICA_CHANGE_NONE);
    }
}

/* ---- the commands ---- */

/* The partition that a command names; fills the item's error when there is none. */
static const struct topic_image *find_partition(const struct fsm_step *s,
                                                const ProtobufCBinaryData *id, int32_t partition,
                                                MetaItemOutcome *item)
{
    const struct topic_image *t = NULL;
    struct uuid uuid;

    item->partition = partition;
    if (proto_uuid(id, &uuid)) {
        proto_set_bytes(&item->topic_id, uuid.b, sizeof uuid.b);
        t = image_topic_by_id(s->after, &uuid);
    }
    if (t == NULL) {
        item_set(item, ERR_UNKNOWN_TOPIC_ID, NULL);
        return NULL;
    }
    proto_set_str(&item->name, t->name);
    if (topic_partition(t, partition) == NULL) {
        item_set(item, ERR_UNKNOWN_TOPIC_OR_PARTITION, NULL);
        return NULL;
    }
    return t;
}

static void describe_partition(const struct partition_image *p, MetaItemOutcome *item)
{
    item->leader = p->leader;
    item->leader_epoch = p->leader_epoch;
    item->partition_epoch = p->partition_epoch;
    item->leader_recovery = p->leader_recovery;
    item->isr = xcalloc((size_t)p->isr_count + 1, sizeof *item->isr);
    item->n_isr = (size_t)p->isr_count;
    for (int16_t i = 0; i < p->isr_count; i++)
        item->isr[i] = p->isr[i];
}

/* The ISR that a leader proposes: shape first, then each member's standing [H5, KIP-903]. */
static enum err check_proposed_isr(const struct fsm_step *s, const struct partition_image *p,
                                   const MetaPartitionChange__Item *c)
{
    if (c->n_isr == 0 || c->n_isr > (size_t)p->replica_count)
        return ERR_INVALID_REQUEST;
    if (p->leader_recovery == LEADER_RECOVERING && c->n_isr > 1 &&
        !(c->has_leader_recovery && c->leader_recovery == LEADER_RECOVERED))
        return ERR_INVALID_REQUEST;
    for (size_t i = 0; i < c->n_isr; i++) {
        if (!contains(p->replicas, p->replica_count, c->isr[i]->node))
            return ERR_INVALID_REQUEST;
        for (size_t k = 0; k < i; k++) {
            if (c->isr[k]->node == c->isr[i]->node)
                return ERR_INVALID_REQUEST;
        }
    }
    for (size_t i = 0; i < c->n_isr; i++) {
        const struct broker_image *b = image_broker(s->after, c->isr[i]->node);

        if (!replica_is_live(s->after, p, c->isr[i]->node) ||
            (c->isr[i]->broker_epoch != -1 && c->isr[i]->broker_epoch != b->epoch && !MUTANT(27)))
            return ERR_INELIGIBLE_REPLICA;
    }
    return ERR_NONE;
}

static enum err check_change(const struct fsm_step *s, const MetaPartitionChange *c,
                             const MetaPartitionChange__Item *item, const struct partition_image *p)
{
    bool has_leader = false;

    if (item->expected_leader_epoch > p->leader_epoch)
        return ERR_NOT_CONTROLLER; /* the proposer knows more than we do: it must ask again */
    if (MUTANT(5))
        return item->has_isr ? check_proposed_isr(s, p, item) : ERR_NONE;
    if (item->expected_leader_epoch < p->leader_epoch || item->expected_leader != p->leader)
        return ERR_FENCED_LEADER_EPOCH;
    if (c->node >= 0 && c->node != p->leader)
        return ERR_INVALID_REQUEST;
    if (item->expected_partition_epoch > p->partition_epoch)
        return ERR_NOT_CONTROLLER;
    if (item->expected_partition_epoch < p->partition_epoch)
        return ERR_INVALID_UPDATE_VERSION;
    if (item->has_leader_recovery &&
        (item->leader_recovery < LEADER_RECOVERED || item->leader_recovery > p->leader_recovery))
        return ERR_INVALID_REQUEST;
    if (item->has_isr) {
        enum err e = check_proposed_isr(s, p, item);

        if (e != ERR_NONE)
            return e;
        for (size_t i = 0; i < item->n_isr; i++)
            has_leader = has_leader || item->isr[i]->node == p->leader;
        if (c->node >= 0 && !has_leader)
            return ERR_INVALID_REQUEST;
    }
    if (item->has_leader && !replica_is_live(s->after, p, item->leader))
        return ERR_INELIGIBLE_REPLICA;
    return ERR_NONE;
}

static void change_partition(struct fsm_step *s, const MetaPartitionChange *c,
                             const MetaPartitionChange__Item *in, MetaItemOutcome *item)
{
    const struct topic_image *t = find_partition(s, &in->topic_id, in->partition, item);
    struct replica_change change = REPLICA_CHANGE_NONE;
    int32_t isr[REPLICAS_MAX];
    enum err e;

    if (t == NULL)
        return;
    e = check_change(s, c, in, topic_partition(t, in->partition));
    if (e != ERR_NONE) {
        item_set(item, e, NULL);
        describe_partition(topic_partition(t, in->partition), item);
        return;
    }
    if (in->has_isr) {
        for (size_t i = 0; i < in->n_isr; i++)
            isr[i] = in->isr[i]->node;
        sort_ids(isr, in->n_isr); /* as Kafka's leaders propose it: tools show the order */
        change.isr = isr;
        change.isr_count = (int16_t)in->n_isr;
    }
    if (in->has_leader && in->last_known)
        change.last_known = in->leader;
    else if (in->has_leader)
        change.leader = in->leader;
    if (in->has_durable)
        change.durable = in->durable ? 1 : 0;
    change.by_leader = c->node >= 0;
    if (in->has_leader_recovery)
        change.recovery = (int8_t)in->leader_recovery;

    struct uuid id = t->id;

    (void)partition_apply(s, t, in->partition, &change);
    t = image_topic_by_id(s->after, &id);
    describe_partition(topic_partition(t, in->partition), item);
}

MetaOutcome *fsm_partition_change(struct fsm_step *s, const MetaPartitionChange *c)
{
    MetaOutcome *o =
        c->node >= 0 && !MUTANT(5) ? check_broker_epoch(s, c->node, c->broker_epoch) : NULL;

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_items);
    for (size_t i = 0; i < c->n_items; i++)
        change_partition(s, c, c->items[i], o->items[i]);
    return o;
}

MetaOutcome *fsm_replica_offline(struct fsm_step *s, const MetaReplicaOffline *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_replicas);
    for (size_t i = 0; i < c->n_replicas; i++) {
        int32_t partition = c->replicas[i]->partition, offline[REPLICAS_MAX];
        struct replica_change change = REPLICA_CHANGE_NONE;
        const struct topic_image *t =
            find_partition(s, &c->replicas[i]->topic_id, partition, o->items[i]);
        struct partition_image n;

        if (t == NULL)
            continue;
        n = *topic_partition(t, partition);
        if (!contains(n.replicas, n.replica_count, c->node)) {
            item_set(o->items[i], ERR_REPLICA_NOT_AVAILABLE, NULL);
            continue;
        }
        if (contains(n.offline, n.offline_count, c->node))
            continue;
        if (n.offline_count > 0)
            memcpy(offline, n.offline, (size_t)n.offline_count * sizeof *offline);
        offline[n.offline_count++] = c->node;
        n.offline = offline;

        struct uuid id = t->id;

        partition_store(s, &id, partition, &n);
        change.lost = c->node;
        (void)partition_apply(s, image_topic_by_id(s->after, &id), partition, &change);
    }
    return o;
}

/* Takes the node out of the offline list; true when it was in it. */
static bool forget_offline(struct fsm_step *s, const struct uuid *id, int32_t partition,
                           int32_t node)
{
    struct partition_image n = *topic_partition(image_topic_by_id(s->after, id), partition);
    int32_t offline[REPLICAS_MAX];
    int16_t kept = 0;

    if (!contains(n.offline, n.offline_count, node))
        return false;
    for (int16_t i = 0; i < n.offline_count; i++) {
        if (n.offline[i] != node)
            offline[kept++] = n.offline[i];
    }
    n.offline = offline;
    n.offline_count = kept;
    partition_store(s, id, partition, &n);
    return true;
}

MetaOutcome *fsm_replica_online(struct fsm_step *s, const MetaReplicaOnline *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_replicas);
    for (size_t i = 0; i < c->n_replicas; i++) {
        int32_t partition = c->replicas[i]->partition;
        const struct topic_image *t =
            find_partition(s, &c->replicas[i]->topic_id, partition, o->items[i]);

        if (t == NULL)
            continue;

        struct uuid id = t->id;

        if (forget_offline(s, &id, partition, c->node))
            (void)partition_apply(s, image_topic_by_id(s->after, &id), partition,
                                  &REPLICA_CHANGE_NONE);
    }
    return o;
}

MetaOutcome *fsm_assign_directories(struct fsm_step *s, const MetaAssignDirectories *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_items);
    for (size_t i = 0; i < c->n_items; i++) {
        const MetaAssignDirectories__Item *in = c->items[i];
        const struct topic_image *t = find_partition(s, &in->topic_id, in->partition, o->items[i]);
        struct uuid directories[REPLICAS_MAX], directory, id;
        struct partition_image n;
        int16_t at = 0;

        if (t == NULL)
            continue;
        id = t->id;
        n = *topic_partition(t, in->partition);
        while (at < n.replica_count && n.replicas[at] != c->node)
            at++;
        if (at == n.replica_count || !proto_uuid(&in->directory, &directory)) {
            item_set(o->items[i], ERR_NOT_LEADER_OR_FOLLOWER, NULL);
            continue;
        }
        if (uuid_eq(&n.directories[at], &directory))
            continue;
        memcpy(directories, n.directories, (size_t)n.replica_count * sizeof *directories);
        directories[at] = directory;
        n.directories = directories;
        partition_store(s, &id, in->partition, &n);
        /* A replica in a directory that its node has not got cannot lead. */
        (void)partition_apply(s, image_topic_by_id(s->after, &id), in->partition,
                              &REPLICA_CHANGE_NONE);
    }
    return o;
}

/* The partition is lost, and the node is one of its last known members. */
static void take_end(struct fsm_step *s, const MetaReplicaEnds *c, const MetaReplicaEnds__Item *in,
                     MetaItemOutcome *item)
{
    const struct topic_image *t = find_partition(s, &in->topic_id, in->partition, item);
    struct last_known_end ends[REPLICAS_MAX];
    struct partition_image n;
    int16_t at = 0;

    if (t == NULL)
        return;
    n = *topic_partition(t, in->partition);
    while (at < n.last_known_elr_count && n.last_known_elr[at] != c->node)
        at++;
    if (!partition_is_lost(&n) || at == n.last_known_elr_count) {
        item_set(item, ERR_ELECTION_NOT_NEEDED, NULL);
        return;
    }
    if (in->end_offset < 0 || in->last_epoch < -1 || in->reached < -1) {
        item_set(item, ERR_INVALID_REQUEST, NULL);
        return;
    }
    memcpy(ends, n.last_known_ends, (size_t)n.last_known_elr_count * sizeof *ends);
    ends[at] = (struct last_known_end){.broker_epoch = c->broker_epoch,
                                       .last_epoch = in->last_epoch,
                                       .end_offset = in->end_offset,
                                       .reached = in->reached};
    n.last_known_ends = ends;

    struct uuid id = t->id;

    partition_store(s, &id, in->partition, &n);
}

MetaOutcome *fsm_replica_ends(struct fsm_step *s, const MetaReplicaEnds *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_items);
    for (size_t i = 0; i < c->n_items; i++)
        take_end(s, c, c->items[i], o->items[i]);
    return o;
}

static bool needs_election(const struct partition_image *p, bool unclean)
{
    return unclean ? p->leader < 0 : p->leader != p->replicas[0];
}

/* A node whose disk was replaced does not tell of its new, empty log while that would be taken for
 * all that there is. Who asks for an unclean election has given the old log up: from now on the
 * replica is in the directory that the node has, or where it says when it has several. (Where a
 * disk has only failed the node makes no new log: the old one leads when it is back.) */
static void give_up_lost_log(struct fsm_step *s, const struct uuid *id, int32_t partition)
{
    struct partition_image n = *topic_partition(image_topic_by_id(s->after, id), partition);
    struct uuid home = replica_home(s->after, n.replicas[0]);

    if (image_feature(s->after, "fluxmq.version") < LOST_LOG_LEVEL || n.replica_count != 1 ||
        n.offline_count > 0 || !broker_is_active(s->after, n.replicas[0]) ||
        replica_is_live(s->after, &n, n.replicas[0]))
        return;
    n.directories = &home;
    partition_store(s, id, partition, &n);
}

static void elect_leader(struct fsm_step *s, bool unclean, const struct topic_image *t,
                         int32_t partition, MetaItemOutcome *item)
{
    const struct partition_image *p = topic_partition(t, partition);
    struct replica_change change = REPLICA_CHANGE_NONE;
    struct uuid id = t->id;

    if (!needs_election(p, unclean)) {
        item_set(item, ERR_ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.");
        return;
    }
    if (unclean)
        give_up_lost_log(s, &id, partition);
    change.prefer_first = !unclean;
    change.allow_unclean = unclean;
    (void)partition_apply(s, image_topic_by_id(s->after, &id), partition, &change);
    p = topic_partition(image_topic_by_id(s->after, &id), partition);
    if (needs_election(p, unclean) && unclean)
        item_set(item, ERR_ELIGIBLE_LEADERS_NOT_AVAILABLE,
                 "Eligible topic partition leaders are not available.");
    else if (needs_election(p, unclean))
        item_set(item, ERR_PREFERRED_LEADER_NOT_AVAILABLE,
                 "The preferred leader was not available.");
}

static size_t count_needed(const struct image *i, bool unclean)
{
    size_t count = 0;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count; p++)
            count += needs_election(topic_partition(t, p), unclean);
    }
    return count;
}

/* Tells, as Kafka does, nothing of those that need none. */
static MetaOutcome *elect_all(struct fsm_step *s, bool unclean)
{
    size_t count = count_needed(s->after, unclean), n = 0;
    MetaOutcome *o;

    if (count > COMMAND_PARTITIONS_MAX)
        return outcome_new(ERR_POLICY_VIOLATION,
                           "Unable to perform excessively large batch operation.");
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, count);
    for (const struct topic_image *t = image_topic_next(s->after, STR_NULL); t != NULL;) {
        struct uuid id = t->id;

        for (int32_t p = 0; p < t->partition_count; p++) {
            if (!needs_election(topic_partition(t, p), unclean))
                continue;
            o->items[n]->partition = p;
            proto_set_str(&o->items[n]->name, t->name);
            elect_leader(s, unclean, t, p, o->items[n++]);
            t = image_topic_by_id(s->after, &id); /* the election has made another version of it */
        }
        t = image_topic_next(s->after, t->name);
    }
    return o;
}

MetaOutcome *fsm_elect_leaders(struct fsm_step *s, const MetaElectLeaders *c)
{
    bool unclean = c->election_type == 1;
    MetaOutcome *o;

    if (c->election_type != 0 && !unclean)
        return outcome_new(ERR_INVALID_REQUEST, "Unknown election type %d", c->election_type);
    if (c->all)
        return elect_all(s, unclean);
    if (c->n_items > COMMAND_PARTITIONS_MAX)
        return outcome_new(ERR_POLICY_VIOLATION,
                           "Unable to perform excessively large batch operation.");
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_items);
    for (size_t i = 0; i < c->n_items; i++) {
        int32_t partition = c->items[i]->partition;
        const struct topic_image *t =
            find_partition(s, &c->items[i]->topic_id, partition, o->items[i]);

        if (t != NULL)
            elect_leader(s, unclean, t, partition, o->items[i]);
    }
    return o;
}
