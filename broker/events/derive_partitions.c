/* broker/events/derive_partitions.c -- leaders, ISRs, offline replicas and moves. */
#include "broker/events/derive_internal.h"

#include <stdlib.h>

#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/healing.h"

#define DETAILED_PARTITIONS_MAX 8 /* with more, an event lists only their numbers */
#define KIND_BIT(kind)          (UINT64_C(1) << (kind))
#define LAST_PARTITION_KIND     EVENT_MOVE_CANCELLED

_Static_assert(LAST_PARTITION_KIND < 64, "a set of kinds is a uint64_t");

const char *derive_partition_verb(enum event_kind kind)
{
    static const char *const verbs[EVENT_KIND_COUNT] = {
        [EVENT_PARTITION_OFFLINE] = "lost the leader",
        [EVENT_PARTITION_ONLINE] = "regained a leader",
        [EVENT_MIN_ISR_LOST] = "fell below the min ISR",
        [EVENT_MIN_ISR_REGAINED] = "regained the min ISR",
        [EVENT_FOLLOWER_LAGGED] = "dropped a lagging follower from the ISR",
        [EVENT_LEADER_CHANGED] = "got another leader",
        [EVENT_UNCLEAN_ELECTION] = "got a leader that may lack committed records",
        [EVENT_REPLICA_OFFLINE] = "lost a replica to a storage error",
        [EVENT_REPLICA_ONLINE] = "got an offline replica back",
        [EVENT_MOVE_STARTED] = "began to move",
        [EVENT_MOVE_FINISHED] = "finished moving",
        [EVENT_MOVE_CANCELLED] = "stopped moving, because the move was cancelled",
    };

    return verbs[kind];
}

static bool lists_node(const int32_t *ids, int count, int32_t id)
{
    for (int i = 0; i < count; i++) {
        if (ids[i] == id)
            return true;
    }
    return false;
}

static bool lists_differ(const int32_t *a, int a_count, const int32_t *b, int b_count)
{
    return a_count != b_count || (a_count > 0 && memcmp(a, b, (size_t)a_count * sizeof *a) != 0);
}

static bool is_moving(const struct partition_image *p)
{
    return p->adding_count + p->removing_count > 0;
}

/* Whether `p` has the replicas that `was` had before its move. */
static bool is_rolled_back(const struct partition_image *was, const struct partition_image *p)
{
    for (int i = 0; i < was->replica_count; i++) {
        int32_t id = was->replicas[i];
        bool stays = lists_node(p->replicas, p->replica_count, id) &&
                     !lists_node(p->removing, p->removing_count, id);

        if (stays == lists_node(was->adding, was->adding_count, id))
            return false;
    }
    return p->adding_count == 0;
}

static uint64_t move_kinds(const struct derivation *d, const struct partition_image *was,
                           const struct partition_image *p)
{
    if (was->move_reason != MOVE_BY_OPERATOR && is_rolled_back(was, p))
        return KIND_BIT(EVENT_MOVE_CANCELLED);
    if (d->command->body_case != META_COMMAND__BODY_ALTER_REASSIGNMENTS)
        return is_moving(was) && !is_moving(p) ? KIND_BIT(EVENT_MOVE_FINISHED) : 0;
    if (!lists_differ(was->replicas, was->replica_count, p->replicas, p->replica_count) &&
        !lists_differ(was->removing, was->removing_count, p->removing, p->removing_count))
        return 0;
    if (is_moving(was) && is_rolled_back(was, p))
        return KIND_BIT(EVENT_MOVE_CANCELLED);
    return KIND_BIT(EVENT_MOVE_STARTED) | (is_moving(p) ? 0 : KIND_BIT(EVENT_MOVE_FINISHED));
}

static uint64_t replica_kinds(const struct partition_image *was, const struct partition_image *p)
{
    uint64_t kinds = 0;

    for (int i = 0; i < p->replica_count && was->offline_count + p->offline_count > 0; i++) {
        bool is_offline = lists_node(p->offline, p->offline_count, p->replicas[i]);

        if (is_offline != lists_node(was->offline, was->offline_count, p->replicas[i]))
            kinds |= KIND_BIT(is_offline ? EVENT_REPLICA_OFFLINE : EVENT_REPLICA_ONLINE);
    }
    return kinds;
}

/* A follower that has left the ISR for no reason that another event gives, or -1. */
static int32_t lagging_follower(const struct derivation *d, const struct partition_image *was,
                                const struct partition_image *p)
{
    for (int i = 0; was != NULL && p->leader == was->leader && i < was->isr_count; i++) {
        int32_t id = was->isr[i];

        if (!lists_node(p->isr, p->isr_count, id) &&
            lists_node(p->replicas, p->replica_count, id) &&
            replica_may_be_in_sync(d->after, p, id))
            return id;
    }
    return -1;
}

static const struct partition_image *partition_before(const struct topic_change *t, int32_t index)
{
    return t->before != NULL ? topic_partition(t->before, index) : NULL;
}

/* A new partition counts as healthy before, so losses and regains always alternate (EJ2). */
static uint64_t partition_kinds(const struct derivation *d, const struct topic_change *t,
                                int32_t index)
{
    const struct partition_image *was = partition_before(t, index);
    const struct partition_image *p = topic_partition(t->after, index);
    uint64_t kinds = 0;

    if (was == p)
        return 0;

    bool is_under = p->isr_count < p->effective_min_isr;

    if ((p->leader < 0) != (was != NULL && was->leader < 0))
        kinds |= KIND_BIT(p->leader < 0 ? EVENT_PARTITION_OFFLINE : EVENT_PARTITION_ONLINE);
    if (is_under != (was != NULL && was->isr_count < was->effective_min_isr))
        kinds |= KIND_BIT(is_under ? EVENT_MIN_ISR_LOST : EVENT_MIN_ISR_REGAINED);
    if (was == NULL)
        return kinds;
    if (p->leader >= 0 && was->leader >= 0 && p->leader != was->leader)
        kinds |= KIND_BIT(EVENT_LEADER_CHANGED);
    if (p->leader >= 0 && image_unclean_elections(d->after) > image_unclean_elections(d->before) &&
        !lists_node(was->isr, was->isr_count, p->leader) &&
        !lists_node(was->elr, was->elr_count, p->leader))
        kinds |= KIND_BIT(EVENT_UNCLEAN_ELECTION);
    if (lagging_follower(d, was, p) >= 0 && d->command->body_case != META_COMMAND__BODY_TIER_ADOPT)
        kinds |= KIND_BIT(EVENT_FOLLOWER_LAGGED);
    return kinds | replica_kinds(was, p) | move_kinds(d, was, p);
}

static void add_target(struct sentence *s, const struct partition_image *p)
{
    int32_t target[REPLICAS_MAX];
    int count = 0;

    for (int i = 0; i < p->replica_count && count < REPLICAS_MAX; i++) {
        if (!lists_node(p->removing, p->removing_count, p->replicas[i]))
            target[count++] = p->replicas[i];
    }
    sentence_add_nodes(s, target, count);
}

static void add_detail(struct sentence *s, enum event_kind kind, const struct partition_image *was,
                       const struct partition_image *p)
{
    switch (kind) {
    case EVENT_FOLLOWER_LAGGED:
    case EVENT_MIN_ISR_LOST:
    case EVENT_MIN_ISR_REGAINED:
        sentence_add(s, "ISR ");
        sentence_add_nodes(s, p->isr, p->isr_count);
        sentence_add(s, ", min ISR %d", p->effective_min_isr);
        break;
    case EVENT_LEADER_CHANGED:
        sentence_add(s, "from node %d to node %d", was->leader, p->leader);
        break;
    case EVENT_PARTITION_ONLINE:
    case EVENT_UNCLEAN_ELECTION:
        sentence_add(s, "node %d", p->leader);
        break;
    case EVENT_REPLICA_OFFLINE:
    case EVENT_REPLICA_ONLINE:
        sentence_add(s, "offline replicas ");
        sentence_add_nodes(s, p->offline, p->offline_count);
        break;
    case EVENT_MOVE_STARTED:
        sentence_add(s, "from ");
        add_target(s, was);
        sentence_add(s, " to ");
        add_target(s, p);
        break;
    default:
        sentence_add(s, "replicas ");
        add_target(s, p);
    }
}

static bool is_hit(const struct derivation *d, const struct topic_change *t, int32_t index,
                   enum event_kind kind)
{
    return index < t->after->partition_count &&
           (partition_kinds(d, t, index) & KIND_BIT(kind)) != 0;
}

static void add_healing_reason(const struct derivation *d, struct sentence *s)
{
    const MetaHealing *healing = d->command->alter_reassignments->healing;

    if (healing != NULL)
        sentence_add(s, " by healing, %s", move_reason_text((int)healing->reason));
}

static void describe_partitions(const struct derivation *d, const struct topic_change *t,
                                const struct event *e, struct sentence *s)
{
    const char *separator = ": ";

    sentence_add(s, "%d partition%s of topic %.*s %s", e->partition_count,
                 words_plural(e->partition_count), STR_ARG(e->name),
                 derive_partition_verb(e->kind));
    if (e->kind == EVENT_MOVE_STARTED)
        add_healing_reason(d, s);
    if (e->node >= 0)
        sentence_add(s, " (node %d)", e->node);
    for (int32_t i = 0; i < t->after->partition_count && !s->is_full; i++) {
        const struct partition_image *was = partition_before(t, i);
        const struct partition_image *p = topic_partition(t->after, i);
        int32_t first = i;

        if (!is_hit(d, t, i, e->kind))
            continue;
        if (e->partition_count <= DETAILED_PARTITIONS_MAX) {
            sentence_add(s, "%s%.*s-%d (", separator, STR_ARG(e->name), i);
            add_detail(s, e->kind, was != NULL ? was : p, p);
            sentence_add(s, ")");
        } else {
            while (is_hit(d, t, i + 1, e->kind))
                i++;
            sentence_add(s, "%s%d", separator, first);
            if (i > first)
                sentence_add(s, "-%d", i);
        }
        separator = ", ";
    }
}

static void derive_kind(struct derivation *d, enum event_kind kind, const uint64_t *kinds)
{
    int32_t topic_count = 0;

    for (int32_t k = 0; k < d->delta->topic_count; k++)
        topic_count += (kinds[k] & KIND_BIT(kind)) != 0;
    for (int32_t k = 0; k < d->delta->topic_count; k++) {
        const struct topic_change *t = &d->delta->topics[k];

        if (t->after == NULL || (kinds[k] & KIND_BIT(kind)) == 0)
            continue;

        struct event e = event_of_topic(kind, t->after->name, 0);

        for (int32_t i = 0; i < t->after->partition_count; i++)
            e.partition_count += is_hit(d, t, i, kind);
        if (topic_count > DERIVE_MASS_TOPICS && d->emitted[kind] >= DERIVE_SAMPLE_TOPICS) {
            derive_add_to_summary(d, &e);
            continue;
        }

        struct sentence text = {0};

        if (d->command->body_case == META_COMMAND__BODY_REPLICA_OFFLINE)
            e.node = d->command->replica_offline->node;
        for (int32_t i = 0; kind == EVENT_FOLLOWER_LAGGED && e.node < 0; i++)
            e.node = lagging_follower(d, partition_before(t, i), topic_partition(t->after, i));
        describe_partitions(d, t, &e, &text);
        derive_emit(d, e, &text);
    }
}

void derive_partitions(struct derivation *d)
{
    uint64_t *kinds = xcalloc((size_t)d->delta->topic_count + 1, sizeof *kinds);
    uint64_t all = 0;

    for (int32_t k = 0; k < d->delta->topic_count; k++) {
        const struct topic_change *t = &d->delta->topics[k];

        for (int32_t i = 0; t->after != NULL && i < t->after->partition_count; i++)
            kinds[k] |= partition_kinds(d, t, i);
        all |= kinds[k];
    }
    for (int kind = 0; kind <= LAST_PARTITION_KIND; kind++) {
        if ((all & KIND_BIT(kind)) != 0)
            derive_kind(d, (enum event_kind)kind, kinds);
    }
    free(kinds);
}
