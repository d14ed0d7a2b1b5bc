/* raft-meta/fsm/recovery.c -- see recovery.h. */
#include "raft-meta/fsm/recovery.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_schema.h"
#include "raft-meta/fsm/fsm_tier.h"
#include "raft-meta/fsm/fsm_txn.h"
#include "raft-meta/fsm/unclean_hold.h"
#include "raft-meta/groups/group_reset.h"
#include "raft-meta/image/schema_table.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/txn_table.h"

#define CLOCK_START_MS     INT64_C(1767225600000) /* 2026-01-01 */
#define CLOCK_S_MAX        INT64_C(1000000000)
#define COUNTER_PER_S      UINT64_C(1000000)
#define EPOCH_MAX          (INT32_MAX - 100 * RECOVERY_EPOCH_JUMP) /* leaves room for elections */
#define COUNTER_MAX        UINT64_C(9000000000000000) /* libraft's file names have 16 digits */
#define SPREAD_AGE_MS_MAX  (INT64_C(100) * 86400000)
#define SPREAD_PER_ROOT_MS 300
#define GENERATION_SLACK_S 1000 /* repeated recoveries put the generation ahead of the clock */
#define WAIT_MS_MAX        3000
#define RANDOM_SPREAD_S    (1 << 24)
#define FENCE_CAUSE_WAIT   "the cluster was recovered, and this node has not registered since"

struct recovering {
    const struct recovery_options *o;
    const struct image *base;
    struct image *image;
    uint64_t clock_ms;        /* since CLOCK_START_MS */
    uint64_t base_generation; /* the clock of the base's own recovery, in seconds; 0: none */
    uint64_t random_s;        /* 0 unless the clock is behind */
    bool overflows;
};

/* ---- rule 1 ----
 *
 * A counter jumps by a fixed margin, and at least to a floor that grows with the wall clock. The
 * margin covers a base that is behind, whatever the clock says. The floor covers a backup that is
 * restored a second time, after the first restored cluster has used the values behind the margin.
 *
 * A link, an import or an earlier recovery can put a counter ahead of the clock. Its floor keeps
 * that lead, so that the clock still tells two restores apart. The lead is rounded to whole
 * margins, so that backups of slightly different ages share it.
 */

static uint64_t clock_ms_at(int64_t unix_ms)
{
    return (uint64_t)MIN(MAX(unix_ms, CLOCK_START_MS) - CLOCK_START_MS, CLOCK_S_MAX * 1000);
}

static uint64_t lead_s(const struct recovering *r, uint64_t value_s)
{
    if (MUTANT(222))
        return 0;
    if (r->base_generation == 0)
        return value_s / RECOVERY_EPOCH_JUMP * RECOVERY_EPOCH_JUMP;

    /* The base's own recovery may be recent, and the floor must still be above the margin. */
    uint64_t jumped_s = value_s + RECOVERY_EPOCH_JUMP + GENERATION_SLACK_S;

    if (jumped_s < r->base_generation)
        return 0;
    return ((jumped_s - r->base_generation) / RECOVERY_EPOCH_JUMP + 1) * RECOVERY_EPOCH_JUMP;
}

static uint64_t jump(struct recovering *r, uint64_t value, uint64_t per_second, uint64_t most)
{
    uint64_t margin = RECOVERY_EPOCH_JUMP * per_second;

    if (value > most - margin) {
        r->overflows = true;
        return value;
    }

    uint64_t floor = lead_s(r, value / per_second) * per_second + r->clock_ms * per_second / 1000;

    return MAX(value + margin, MIN(floor, most));
}

static int32_t jump_epoch(struct recovering *r, int32_t epoch)
{
    return (int32_t)jump(r, (uint64_t)epoch, 1, EPOCH_MAX);
}

static uint64_t jump_counter(struct recovering *r, uint64_t counter)
{
    return jump(r, counter, COUNTER_PER_S, COUNTER_MAX);
}

struct recovery_floors recovery_floors_at(int64_t unix_ms)
{
    /* Recoveries lead the clock by whole margins. Half a margin more stays clear of them. */
    uint64_t ms = clock_ms_at(unix_ms) + UINT64_C(1500) * RECOVERY_EPOCH_JUMP;

    return (struct recovery_floors){.producer_id = (int64_t)(ms * (COUNTER_PER_S / 1000)),
                                    .schema_id = (int32_t)(ms / 1000),
                                    .leader_epoch = (int32_t)(ms / 1000)};
}

bool recovery_raises_epochs_of(const struct image *i, const struct partition_image *p)
{
    return p->recovering_epoch >= RECOVERY_EPOCH_JUMP &&
           image_feature(i, "fluxmq.version") >= RESERVED_IDS_LEVEL;
}

int32_t recovery_epoch_above(int32_t epoch, int32_t seen)
{
    int32_t lacking = MAX(seen + RECOVERY_EPOCH_JUMP - epoch, 0);

    return epoch + (lacking + RECOVERY_EPOCH_JUMP - 1) / RECOVERY_EPOCH_JUMP * RECOVERY_EPOCH_JUMP;
}

/* ---- voters and brokers ---- */

static uint64_t replace_voters(struct recovering *r)
{
    const struct voter_image *old = image_voter_of_node(r->base, r->o->node_id);
    uint64_t last = MAX(r->base_generation, r->o->generation);
    struct voter_image own = {.raft_id =
                                  MAX(last + 1, r->clock_ms / 1000) * RAFT_IDS_PER_GENERATION + 1,
                              .node_id = r->o->node_id,
                              .directory_id = r->o->directory_id,
                              /* The voter corrects its address when it has registered. */
                              .host = old != NULL ? old->host : STR_EMPTY,
                              .port = old != NULL ? old->port : 0,
                              .stage = VOTER_MEMBER};

    r->overflows = r->overflows || last >= COUNTER_MAX / RAFT_IDS_PER_GENERATION;
    for (const struct voter_image *v = image_voter_next(r->base, 0); v != NULL;
         v = image_voter_next(r->base, v->raft_id))
        image_remove_voter(r->image, v->raft_id);
    image_put_voter(r->image, &own);
    image_set_next_raft_id(r->image, own.raft_id + 1);
    return own.raft_id;
}

static bool is_former_voter(const struct recovering *r, int32_t node)
{
    return node != r->o->node_id && image_voter_of_node(r->base, node) != NULL;
}

bool recovery_has_given_up(const struct image *i, int32_t node)
{
    const struct broker_image *b = image_broker(i, node);

    return b != NULL && b->fenced && str_eq_lit(b->fence_cause, FENCE_CAUSE_LOST_VOTER);
}

/* A repeated recovery no longer finds the lost voters among the voters, only by their mark. */
static bool is_lost_voter(const struct recovering *r, int32_t node)
{
    return (r->o->other_voters_are_lost && is_former_voter(r, node)) ||
           (node != r->o->node_id && recovery_has_given_up(r->base, node));
}

bool partition_lacks_replicas(const struct image *i, const struct partition_image *p)
{
    int32_t left = p->replica_count;

    if (p->isr_count >= p->effective_min_isr || p->elr_count > 0)
        return false;
    for (int16_t k = 0; k < p->replica_count; k++)
        left -= recovery_has_given_up(i, p->replicas[k]) ? 1 : 0;
    return left < p->effective_min_isr;
}

static void fence_brokers(struct recovering *r)
{
    for (const struct broker_image *b = image_broker_next(r->base, -1); b != NULL;
         b = image_broker_next(r->base, b->id)) {
        struct broker_image fenced = *b;

        image_drop_lanes(r->image, b->id);
        /* It holds no replica, and its registration would block the next upgrade. */
        if (b->controller_only && is_former_voter(r, b->id)) {
            image_remove_broker(r->image, b->id);
            continue;
        }
        fenced.fenced = true;
        fenced.in_controlled_shutdown = false;
        fenced.health_count = 0;
        fenced.state_ms = image_time_ms(r->base);
        fenced.fence_cause =
            str_from(is_lost_voter(r, b->id) ? FENCE_CAUSE_LOST_VOTER : FENCE_CAUSE_WAIT);
        image_put_broker(r->image, &fenced);
    }
}

static void reset_coordinators(struct recovering *r)
{
    struct group_shard *shards = image_edit_groups(r->image)->shards;

    for (int32_t i = 0; i < GROUP_SHARDS; i++)
        shards[i] = (struct group_shard){.node = -1, .epoch = jump_epoch(r, shards[i].epoch)};
}

/* The members join again, and offsets expire counting from the time at which a group became empty.
 * A group's epoch does not jump: librdkafka takes the first byte of the member epoch as the end of
 * the member id, so it cannot join with an epoch of 2^24 or more. */
static void reset_groups(struct recovering *r)
{
    const struct group_table *before = image_groups(r->base);
    struct group_summary s;

    for (const struct group_image *g = group_table_next(before, STR_NULL); g != NULL;
         g = group_table_next(before, group_image_id(g))) {
        bool has_members = group_stored_member_count(g) > 0;

        if ((!has_members && group_stored_kind(g) != GROUP_STREAMS) || !group_stored_summary(g, &s))
            continue;
        if (has_members)
            s.state_ms = image_time_ms(r->base);
        group_reset(image_edit_groups(r->image), g, s);
    }
}

/* Share partitions keep their state epochs, so the state topic's newer progress stays valid. That
 * topic may also hold state epochs that only the lost voters knew (share_table_standing()). */
static void note_lost_state_epochs(struct recovering *r, uint64_t index)
{
    if (image_feature(r->base, "fluxmq.version") >= SHARE_GROUPS_LEVEL)
        share_table_add_lost(image_edit_shares(r->image),
                             (struct share_lost_epochs){image_index(r->base), index});
}

/* SH4. Cluster time is behind the wall clock, unless the cluster was formed with a wrong one. */
static void note_base_time(struct recovering *r)
{
    int64_t base_ms = MIN(image_time_ms(r->base), share_table_start_ms(r->base));

    if (image_feature(r->base, "fluxmq.version") < LOG_LOSS_LEVEL)
        return;
    image_edit_shares(r->image)->recovery = (struct share_recovery){
        .base_ms = r->o->base_unix_ms > 0 ? MIN(base_ms, r->o->base_unix_ms) : base_ms,
        .until_ms = image_time_ms(r->base) + SHARE_RECOVERY_MS};
}

/* ---- rule 2 ---- */

/* Whether the replica had all acknowledged records, as far as the base knows. */
static bool was_complete(const struct partition_image *p, int32_t node)
{
    for (int16_t k = 0; partition_is_lost(p) && k < p->last_known_elr_count; k++) {
        if (p->last_known_elr[k] == node)
            return p->last_known_ends[k].broker_epoch != ENDS_NOT_AWAITED;
    }
    return contains(p->isr, p->isr_count, node) || contains(p->elr, p->elr_count, node);
}

/* A lost voter may still have its replicas. It is awaited if it had records that all remaining
 * replicas lack. A repeated recovery keeps what the first one has found. */
static bool awaits_lost_voter(const struct recovering *r, const struct partition_image *p,
                              int32_t node)
{
    for (int16_t k = 0; !partition_is_lost(p) && k < p->replica_count; k++) {
        if (!is_lost_voter(r, p->replicas[k]) && was_complete(p, p->replicas[k]))
            return false;
    }
    return was_complete(p, node);
}

static void reset_partition(struct recovering *r, const struct topic_image *t, int32_t index)
{
    struct partition_image p = *topic_partition(t, index);
    struct last_known_end ends[REPLICAS_MAX];

    for (int16_t k = 0; k < p.replica_count; k++) {
        bool is_awaited =
            image_broker(r->base, p.replicas[k]) != NULL &&
            (!is_lost_voter(r, p.replicas[k]) || awaits_lost_voter(r, &p, p.replicas[k]));

        ends[k] = (struct last_known_end){.broker_epoch = is_awaited ? -1 : ENDS_NOT_AWAITED};
    }
    p.leader = -1;
    p.isr_count = p.elr_count = p.offline_count = 0;
    p.last_known_elr = p.replicas;
    p.last_known_elr_count = p.replica_count;
    p.last_known_ends = ends;
    p.leader_epoch = p.recovering_epoch = jump_epoch(r, p.leader_epoch);
    if (image_feature(r->base, "fluxmq.version") >= LOG_LOSS_LEVEL) {
        p.jumped_epoch = p.leader_epoch;
        if (p.first_lost_epoch == 0) /* otherwise the base has not used its own recovery's epochs */
            p.first_lost_epoch = topic_partition(t, index)->leader_epoch + 1;
    }
    p.partition_epoch = jump_epoch(r, p.partition_epoch);
    p.leader_recovery = LEADER_RECOVERED;
    p.durable = false;
    p.removal_offset = 0; /* the lost voters may have reset it, by an unclean election (R14) */
    image_put_partition(r->image, &t->id, index, &p);
}

static void reset_partitions(struct recovering *r)
{
    for (const struct topic_image *t = image_topic_next(r->base, STR_NULL); t != NULL;
         t = image_topic_next(r->base, t->name)) {
        for (int32_t p = 0; p < t->partition_count; p++)
            reset_partition(r, t, p);
    }
}

/* ---- transactions ---- */

/* If the lost voters have decided the transaction, a log that holds their marker keeps that result:
 * a leader never writes a second marker for the same serial (R15). */
static void abort_transaction(struct fsm_step *s, const struct txn_image *x)
{
    MetaTxnProducer producer = META_TXN_PRODUCER__INIT;
    MetaTxnExpire expire = META_TXN_EXPIRE__INIT;
    MetaGroupBatch__Item item = META_GROUP_BATCH__ITEM__INIT, *items[] = {&item};
    MetaGroupBatch batch = META_GROUP_BATCH__INIT;

    producer.transactional_id =
        (ProtobufCBinaryData){(size_t)x->id.len, (uint8_t *)(uintptr_t)x->id.ptr};
    producer.id = x->producer_id;
    producer.epoch = x->producer_epoch;
    expire.producer = &producer;
    expire.serial = x->serial;
    expire.by_operator = true;
    item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE;
    item.txn_expire = &expire;
    batch.n_items = 1;
    batch.items = items;
    meta_outcome__free_unpacked(fsm_txn_batch(s, -1, &batch), NULL);
}

static void replace_producers(struct recovering *r, struct fsm_step *s)
{
    const struct txn_table *before = image_txns(r->base);
    uint64_t next = jump_counter(r, (uint64_t)image_next_producer_id(r->base));

    image_set_next_producer_id(r->image, (int64_t)(next + r->random_s * COUNTER_PER_S));
    for (const struct txn_image *old = txn_table_next(before, STR_NULL);
         old != NULL && !r->overflows; old = txn_table_next(before, old->id)) {
        if (old->state == TXN_ONGOING)
            abort_transaction(s, old);

        struct txn_image x = *txn_table_find(image_txns(r->image), old->id);

        CHECK(x.state != TXN_ONGOING);
        x.id = old->id;
        x.producer_id = image_next_producer_id(r->image);
        x.producer_epoch = 0;
        x.previous_producer_id = x.previous_epoch = -1;
        x.state = TXN_EMPTY;
        x.start_ms = -1;
        x.usual_group = 0;
        txn_table_put(image_edit_txns(r->image), &x);
        image_set_next_producer_id(r->image, x.producer_id + 1);
    }
}

/* ---- schemas ---- */

static uint64_t square_root(uint64_t n)
{
    uint64_t root = 0;

    for (uint64_t bit = UINT64_C(1) << 31; bit != 0; bit >>= 1) {
        if ((root | bit) * (root | bit) <= n)
            root |= bit;
    }
    return root;
}

/* Clients can register more than one schema a second, but 31 bits allow no faster floor for good.
 * So the ids also jump by the root of the base's age, which grows fast while the base is young. */
static uint64_t schema_spread(const struct recovering *r)
{
    uint64_t base_ms = clock_ms_at(r->o->base_unix_ms);

    if (base_ms == 0 || base_ms > r->clock_ms || MUTANT(223))
        return r->random_s;
    return r->random_s + SPREAD_PER_ROOT_MS *
                             square_root(MIN(r->clock_ms - base_ms, (uint64_t)SPREAD_AGE_MS_MAX));
}

/* An import can have left a counter too high to jump. That must not prevent the recovery, so such a
 * context then assigns no more ids. */
static int32_t jump_schema_id(struct recovering *r, int32_t id)
{
    if (id > EPOCH_MAX - RECOVERY_EPOCH_JUMP)
        return INT32_MAX;
    return to_int32_checked(jump_epoch(r, id) + (int64_t)schema_spread(r));
}

/* Records may name ids that only the lost voters knew, also in contexts that the base lacks. */
static void raise_schema_ids(struct recovering *r)
{
    const struct schema_table *before = image_schemas(r->base);
    struct schema_table *t = image_edit_schemas(r->image);
    int16_t level = image_feature(r->base, "fluxmq.version");
    /* The state machine starts a new context one margin above the generation, or higher. */
    int32_t floor = jump_schema_id(r, MAX(fsm_schema_id_floor(r->base), RECOVERY_EPOCH_JUMP));

    if (level < SCHEMAS_LEVEL)
        return;
    if (level >= RESERVED_IDS_LEVEL)
        t->id_floor = floor;
    else
        schema_table_put_context(
            t, &(struct schema_context){SCHEMA_CONTEXT_DEFAULT, floor, SCHEMA_NO_USER});
    for (const struct schema_context *c = NULL; (c = schema_table_next_context(before, c)) != NULL;)
        schema_table_put_context(
            t, &(struct schema_context){c->name, jump_schema_id(r, c->last_id), c->user});
    /* A broker that kept running has cached lost schemas by their serials, which are revisions. */
    t->revision = jump_counter(r, before->revision);
}

/* ---- the whole image ---- */

static enum err check_base(const struct image *base, const struct recovery_options *o,
                           struct errmsg *why)
{
    int16_t level = image_feature(base, "fluxmq.version");

    if (image_cluster_id(base).len == 0 && !o->may_be_unformed) {
        errmsg_set(why, "the metadata holds no cluster, so there is nothing to recover");
        return ERR_CONFIG;
    }
    if (level < LOST_LOG_LEVEL) {
        errmsg_set(why, "the cluster is at fluxmq.version %d, and a recovery needs at least %d",
                   level, LOST_LOG_LEVEL);
        return ERR_CONFIG;
    }
    return ERR_NONE;
}

/* The clock never counts as earlier than a time that is known to have passed. Returns false if it
 * is. Two recoveries may then get the same floors, so the ids are spread at random. */
static bool set_clock(struct recovering *r)
{
    uint64_t generation = MAX(r->base_generation, r->o->generation);
    uint64_t known_ms =
        MAX(clock_ms_at(r->o->base_unix_ms), MIN(generation, (uint64_t)CLOCK_S_MAX) * 1000);

    r->clock_ms = clock_ms_at(r->o->unix_ms);
    if (r->clock_ms > 0 && r->clock_ms >= known_ms)
        return true;
    r->clock_ms = known_ms;
    r->random_s = r->o->random % RANDOM_SPREAD_S;
    return false;
}

/* If the clock is far behind the generation, no wait can help. */
static uint32_t wait_ms_after(uint64_t generation, int64_t unix_ms)
{
    uint64_t ms = (generation + 1) * 1000 - clock_ms_at(unix_ms);

    return ms <= WAIT_MS_MAX ? (uint32_t)ms : 0;
}

enum err recovery_make(const struct image *base, const struct recovery_options *o,
                       struct recovery *out, struct errmsg *why)
{
    struct recovering r = {
        .o = o, .base = base, .base_generation = raft_id_generation(image_next_raft_id(base))};
    enum err e = check_base(base, o, why);

    *out = (struct recovery){.clock_is_behind = !set_clock(&r)};
    if (e != ERR_NONE)
        return e;

    uint64_t index = jump_counter(&r, image_index(base));
    struct fsm_step *s = fsm_begin(base, index);

    r.image = fsm_step_image(s);
    out->term = jump(&r, o->term, 1, EPOCH_MAX); /* DescribeQuorum shows it in 32 bits */
    out->raft_id = replace_voters(&r);
    out->wait_ms = wait_ms_after(raft_id_generation(out->raft_id), o->unix_ms);
    fence_brokers(&r);
    reset_coordinators(&r);
    reset_groups(&r);
    note_lost_state_epochs(&r, index);
    note_base_time(&r);
    reset_partitions(&r);
    unclean_hold_begin(base, r.image);
    replace_producers(&r, s);
    raise_schema_ids(&r);
    fsm_stop_recovered_mirrors(s);
    fsm_tier_disown(r.image);
    if (o->pauses_cleanup)
        image_put_config(r.image, CONFIG_BROKER, STR_EMPTY, STR_LIT("log.cleanup.paused"),
                         STR_LIT("true"));
    image_set_features_epoch(r.image, (int64_t)index);
    image_set_voters_epoch(r.image, index);
    (void)fsm_finish(s);
    if (r.overflows)
        errmsg_set(why, "an epoch or an id in the metadata is too high to be raised any further");
    else
        out->image = image_ref(r.image);
    fsm_step_free(s);
    return r.overflows ? ERR_CONFIG : ERR_NONE;
}
