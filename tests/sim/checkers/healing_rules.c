#include "tests/sim/checkers/healing_rules.h"

#include <string.h>

#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/healing.h"

#define NEARLY_FULL_BYTES (UINT64_C(30) << 20) /* of which the reserve is 24 MiB */

static struct run *observed;
static uint64_t last_move;
static int small_node;
static const struct volume *small_volume;
static int avoided_node, faulty_leader;
static int cancelled_moves[NODES_MAX + 1];
static uint64_t cancelled_ns[NODES_MAX + 1]; /* of the last of those */

/* What the rounds of one controller have shown of each node, in cluster time. */
static struct term {
    const struct healing_memory *memory;
    int64_t waited_ms[NODES_MAX + 1];
    int64_t in_sync_ms[NODES_MAX + 1];   /* since when all its replicas are; 0: they are not */
    int64_t first_out_ms[NODES_MAX + 1]; /* since it was last in sync for a timeout; 0: none */
} terms[NODES_MAX * 2];
static size_t term_count;

void healing_rules_observe(struct run *r)
{
    observed = r;
}

uint64_t healing_rules_last_move(void)
{
    return last_move;
}

void healing_rules_expect_full(int node, const struct volume *v)
{
    small_node = node;
    small_volume = v;
}

void healing_rules_expect_avoided(int node)
{
    avoided_node = node;
}

void healing_rules_expect_faulty_leader(int node)
{
    faulty_leader = node;
}

int healing_rules_cancelled_moves(int node)
{
    return cancelled_moves[node];
}

/* The node's former replicas, which healing has replaced. */
static uint64_t stray_bytes(const struct inode *dir, bool is_stray)
{
    uint64_t bytes = 0;

    for (const struct entry *e = dir->now; e < dir->now + dir->now_count; e++) {
        if (e->inode->is_dir)
            bytes += stray_bytes(e->inode, strstr(e->name, "-stray") != NULL);
        else if (is_stray)
            bytes += e->inode->allocated;
    }
    return bytes;
}

/* A node's deletions can free the disk again, and a copy may take the space of strays (SA1). */
static uint32_t full_nodes(void)
{
    const struct volume *v = small_volume;

    return v != NULL &&
                   v->total - v->hog - v->used + stray_bytes(v->root, false) < NEARLY_FULL_BYTES
               ? 1u << small_node
               : 0;
}

static uint32_t bits(const int32_t *nodes, int count)
{
    uint32_t all = 0;

    for (int k = 0; k < count; k++)
        all |= 1u << nodes[k];
    return all;
}

static uint32_t target_of(const struct partition_image *p)
{
    return bits(p->replicas, p->replica_count) & ~bits(p->removing, p->removing_count);
}

static bool has_config(const struct image *i, struct str topic, const char *key, const char *wanted)
{
    struct str value;

    return image_config_get(i, topic.len > 0 ? CONFIG_TOPIC : CONFIG_BROKER, topic, str_from(key),
                            &value) &&
           str_eq_lit(value, wanted);
}

static void require(bool holds, const char *rule, const struct topic_image *t, int32_t index,
                    const char *otherwise)
{
    sim_checked(observed->sim, rule);
    if (!holds)
        sim_violation(observed->sim, rule, "%.*s-%d: healing %s", STR_ARG(t->name), index,
                      otherwise);
}

static bool has_vanished(const struct image *i, const struct broker_image *b)
{
    return b->fenced && !maintenance_has(maintenance_nodes(i), b->id) &&
           image_replica_count_of(i, b->id) > 0;
}

/* Of at most five brokers, two are many. */
static bool two_have_vanished(const struct image *i)
{
    for (const struct broker_image *a = image_broker_next(i, -1); a != NULL;
         a = image_broker_next(i, a->id))
        for (const struct broker_image *b = image_broker_next(i, a->id); b != NULL;
             b = image_broker_next(i, b->id))
            if (has_vanished(i, a) && has_vanished(i, b) &&
                MAX(a->state_ms - b->state_ms, b->state_ms - a->state_ms) <= HEALING_TIMEOUT_MS)
                return true;
    return false;
}

static bool is_replacement(uint32_t reason)
{
    return reason == MOVE_FOR_GONE_BROKER || reason == MOVE_FOR_LOST_REPLICA;
}

/* The brokers that have been serving since `before_ms`. */
static uint32_t serving_since(const struct image *i, int64_t before_ms)
{
    uint32_t all = 0;

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (!b->controller_only && !b->fenced && !b->in_controlled_shutdown &&
            b->state_ms <= before_ms)
            all |= 1u << b->id;
    return all;
}

static void check_start(const struct image *i, const struct topic_image *t, int32_t index,
                        const struct partition_image *now, uint32_t reason)
{
    const struct partition_image *was = topic_partition(t, index);
    uint32_t changed = target_of(was) ^ target_of(now);
    uint32_t proven = serving_since(i, image_time_ms(i) - HEALING_TIMEOUT_MS);
    bool has_probation = image_feature(i, "fluxmq.version") >= PROBATION_LEVEL;

    if (reason == MOVE_FOR_FACTOR)
        require(__builtin_popcount(changed) == 1 && (changed & target_of(was)) == 0 &&
                    now->replica_count <= 3 && now->replicas[0] == was->replicas[0],
                "FG1", t, index, "does more than add one of three replicas");
    else if (has_probation && !is_replacement(reason) && changed != 0 && proven != 0)
        require((target_of(now) & proven) != 0, "HL9", t, index,
                "leaves all replicas on brokers that have only just started");
    require(reason == MOVE_FOR_FACTOR ? !has_config(i, STR_EMPTY, HEALING_KEY, "off")
                                      : has_config(i, STR_EMPTY, HEALING_KEY, "on"),
            "HL5", t, index, "moves although it is off");
    require(!has_config(i, t->name, HEALING_PINNED_KEY, "true"), "HL2", t, index,
            "moves a pinned topic");
    require(!two_have_vanished(i) && !has_config(i, STR_EMPTY, "log.cleanup.paused", "true"), "HL3",
            t, index, "moves although it must wait");
    for (; changed != 0; changed &= changed - 1) {
        const struct broker_image *b = image_broker(i, __builtin_ctz(changed));

        require(b == NULL || !maintenance_has(maintenance_nodes(i), b->id), "HL2", t, index,
                "changes a node in maintenance");
        if (has_probation && is_replacement(reason) && (target_of(now) & changed & -changed) == 0)
            continue; /* see check_replacement() */
        require(b == NULL || !b->fenced || image_time_ms(i) - b->state_ms >= HEALING_TIMEOUT_MS,
                "HL4", t, index, "replaces a broker before its timeout");
    }
}

static void check_copies(const struct topic_image *t, int32_t index,
                         const struct partition_image *now)
{
    const struct partition_image *was = topic_partition(t, index);

    require(now->isr_count >= MIN((int32_t)was->isr_count, partition_replication_factor(was)),
            "HL1", t, index, "has lowered the number of in-sync replicas");
    require(
        partition_replication_factor(now) == partition_replication_factor(was) ||
            now->move_reason == MOVE_FOR_FACTOR ||
            (was->move_reason == MOVE_FOR_FACTOR && now->replica_count == partition_factor(was)),
        "HL1", t, index, "has changed the replication factor");
    require(contains(was->isr, was->isr_count, now->leader), "HL1", t, index,
            "has left no leader that was in sync");
    require(was->adding_count + was->removing_count == 0 || was->move_reason != MOVE_BY_OPERATOR,
            "HL2", t, index, "has changed an operator's move");
}

/* The oracle may not know the id of a new topic yet. */
static void tell_oracle(const struct topic_image *t, int32_t index, uint32_t nodes)
{
    struct oracle *o = observed->oracle;

    for (int topic = 0; topic < oracle_topic_count(o); topic++) {
        if (!str_eq_lit(t->name, oracle_topic_name(o, topic)))
            continue;
        oracle_moving(o, topic, index, nodes);
        oracle_move_answered(o, topic, index, nodes, false);
    }
}

static void check_item(const struct image *before, const struct fsm_step *s,
                       const MetaAlterReassignments__Item *in, uint32_t reason)
{
    struct uuid id;

    CHECK(proto_uuid(&in->topic_id, &id));

    const struct topic_image *t = image_topic_by_id(before, &id);
    const struct partition_image *was = topic_partition(t, in->partition);
    const struct partition_image *now =
        topic_partition(image_topic_by_id(s->after, &id), in->partition);

    if (!in->cancel)
        check_start(before, t, in->partition, now, reason);
    check_copies(t, in->partition, now);
    if (s->index < last_move)
        return;
    require((target_of(now) & ~bits(was->replicas, was->replica_count) & full_nodes()) == 0, "HL6",
            t, in->partition, "adds a replica to a disk that is nearly full");
    /* The timeout counts from the cancellation. A later move may have ended with its topic. */
    if (avoided_node != 0 &&
        sim_now(observed->sim) < cancelled_ns[avoided_node] + SIM_MS(HEALING_TIMEOUT_MS * 3 / 4))
        require((target_of(now) & ~target_of(was) & 1u << avoided_node) == 0, "HL10", t,
                in->partition, "adds a replica to a broker that has just failed as a target");
    for (int16_t k = 0; in->cancel && s->index > last_move && k < was->adding_count; k++) {
        cancelled_moves[was->adding[k]]++;
        cancelled_ns[was->adding[k]] = sim_now(observed->sim);
    }
    sim_count(observed->sim, in->cancel ? "healing cancels" : move_reason_text((int)reason));
    tell_oracle(t, in->partition, target_of(was));
    tell_oracle(t, in->partition, target_of(now));
    last_move = s->index;
}

static void check_stopped(const struct image *before, const struct image *after)
{
    for (const struct topic_image *t = image_topic_next(before, STR_NULL); t != NULL;
         t = image_topic_next(before, t->name)) {
        for (int32_t index = 0; index < t->partition_count; index++) {
            const struct partition_image *p = topic_partition(image_topic(after, t->name), index);
            uint32_t holders = bits(p->isr, p->isr_count) | bits(p->elr, p->elr_count) |
                               bits(p->last_known_elr, p->last_known_elr_count);

            if (topic_partition(t, index)->move_reason == MOVE_BY_OPERATOR || p->leader < 0)
                continue;
            sim_count(observed->sim, "healing turned off during a move");
            check_copies(t, index, p);
            require(p->adding_count == 0 || (bits(p->adding, p->adding_count) & holders) != 0,
                    "HL5", t, index, "goes on although it was turned off");
        }
    }
}

/* ---- rounds ---- */

/* Returns NULL if later controllers have taken its place. */
static struct term *term_of(const struct healing_memory *memory, bool is_first)
{
    struct term *found = NULL;

    for (size_t k = 0; k < ARRAY_COUNT(terms); k++)
        found = terms[k].memory == memory ? &terms[k] : found;
    if (!is_first)
        return found;
    if (found == NULL)
        found = &terms[term_count++ % ARRAY_COUNT(terms)];
    *found = (struct term){.memory = memory};
    return found;
}

static uint32_t out_of_sync(const struct image *i)
{
    uint32_t all = 0;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t index = 0; index < t->partition_count; index++) {
            const struct partition_image *p = topic_partition(t, index);

            all |= bits(p->replicas, p->replica_count) &
                   ~(bits(p->isr, p->isr_count) & serving_since(i, INT64_MAX));
        }
    }
    return all;
}

static void follow_round(struct term *term, const struct healing_round *r, bool is_first)
{
    bool waits = is_first || two_have_vanished(r->image) ||
                 has_config(r->image, STR_EMPTY, "log.cleanup.paused", "true");
    uint32_t out = out_of_sync(r->image);

    for (int node = 1; node <= NODES_MAX; node++) {
        if (waits || maintenance_has(maintenance_nodes(r->image), node))
            term->waited_ms[node] = r->now_ms;
        if ((out & 1u << node) != 0) {
            if (term->first_out_ms[node] == 0)
                term->first_out_ms[node] = r->now_ms;
            term->in_sync_ms[node] = 0;
        } else if (term->in_sync_ms[node] == 0) {
            term->in_sync_ms[node] = r->now_ms;
        } else if (r->now_ms - term->in_sync_ms[node] >= HEALING_TIMEOUT_MS) {
            term->first_out_ms[node] = 0;
        }
    }
}

static void check_replacement(const struct term *term, const struct healing_round *r,
                              const MetaAlterReassignments__Item *in)
{
    struct uuid id;

    CHECK(proto_uuid(&in->topic_id, &id));

    const struct topic_image *t = image_topic_by_id(r->image, &id);
    const struct partition_image *p = topic_partition(t, in->partition);
    uint32_t serving = serving_since(r->image, INT64_MAX), in_sync = bits(p->isr, p->isr_count);
    int64_t due_ms = r->now_ms - HEALING_TIMEOUT_MS;

    if (faulty_leader != 0 && p->leader == faulty_leader && p->isr_count == 1)
        require(__builtin_popcount(target_of(p) & serving & ~bits(p->adding, p->adding_count)) < 3,
                "HL11", t, in->partition, "replaces a follower although the leader serves none");
    for (int node = 1; node <= NODES_MAX; node++) {
        const struct broker_image *b = image_broker(r->image, node);

        if (b == NULL ||
            (target_of(p) & ~bits(in->replicas, (int)in->n_replicas) & 1u << node) == 0)
            continue;
        require(term->waited_ms[node] <= due_ms, "HL8", t, in->partition,
                "replaces a replica within a timeout after a wait");
        require((in_sync & serving & 1u << node) == 0, "HL4", t, in->partition,
                "replaces a replica that is in sync");
        require((b->fenced && b->state_ms <= due_ms) ||
                    (term->first_out_ms[node] != 0 && term->first_out_ms[node] <= due_ms),
                "HL4", t, in->partition, "replaces a replica before its timeout");
        if (partition_replication_factor(p) == 2 && p->effective_min_isr == 1)
            sim_count(observed->sim, "healing replaces one of two replicas with min ISR 1");
    }
}

void healing_rules_check_round(const struct healing_round *r, const struct healing_memory *memory,
                               bool is_first)
{
    struct term *term = term_of(memory, is_first);
    const MetaAlterReassignments *c = r->command != NULL ? r->command->alter_reassignments : NULL;

    if (term == NULL)
        return;
    follow_round(term, r, is_first);
    for (size_t k = 0; c != NULL && is_replacement(c->healing->reason) && k < c->n_items; k++)
        check_replacement(term, r, c->items[k]);
}

/* ---- commands ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
MetaOutcome *__real_fsm_alter_reassignments(struct fsm_step *s, const MetaAlterReassignments *c);
MetaOutcome *__wrap_fsm_alter_reassignments(struct fsm_step *s, const MetaAlterReassignments *c);
MetaOutcome *__real_fsm_set_configs(struct fsm_step *s, const MetaSetConfigs *c);
MetaOutcome *__wrap_fsm_set_configs(struct fsm_step *s, const MetaSetConfigs *c);

MetaOutcome *__wrap_fsm_alter_reassignments(struct fsm_step *s, const MetaAlterReassignments *c)
{
    if (c->healing == NULL)
        return __real_fsm_alter_reassignments(s, c);

    struct image *before = s->after;

    s->after = image_edit(before);

    MetaOutcome *o = __real_fsm_alter_reassignments(s, c);

    for (size_t k = 0; k < o->n_items; k++)
        if (o->items[k]->error == ERR_NONE)
            check_item(before, s, c->items[k], c->healing->reason);
    image_unref(before);
    return o;
}

MetaOutcome *__wrap_fsm_set_configs(struct fsm_step *s, const MetaSetConfigs *c)
{
    if (!has_config(s->after, STR_EMPTY, HEALING_KEY, "on"))
        return __real_fsm_set_configs(s, c);

    struct image *before = s->after;

    s->after = image_edit(before);

    MetaOutcome *o = __real_fsm_set_configs(s, c);

    if (!has_config(s->after, STR_EMPTY, HEALING_KEY, "on"))
        check_stopped(before, s->after);
    image_unref(before);
    return o;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
