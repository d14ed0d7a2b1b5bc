/* raft-meta/fsm/fsm_reassign.c -- replicas move from node to node (KIP-455).
 *
 * A reassignment has no state but the partition's own: `replicas` are the target's followed by
 * those that are to go, `adding` and `removing` say which of them are on the way in and out. So
 * whoever is the controller goes on with it [H21 d]. It ends in the apply that brings the last of
 * the target's replicas into the ISR: partition_apply() checks that at every change.
 *
 * A new target takes the place of the old one. Who came for the old one alone goes at once, unless
 * it may hold what others lack: then it is in both lists, and stays until the new ones are in sync.
 * A cancellation drops who has come, as in Kafka; but where fewer than the min ISR would be left
 * with what was acknowledged it is such a new target: the replicas of before.
 *
 * While it goes on, neither who comes nor who goes raises the effective min ISR: no acks=all write
 * is refused because replicas move.
 */
#include "raft-meta/fsm/factor_growth.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/topic_policy.h"

/* Whether a replica that a new target leaves out stays until the new ones are in sync: all but
 * those who are on the way in and have nothing that others lack. */
static bool stays_meanwhile(const struct image *i, const struct partition_image *p, int32_t node)
{
    return !contains(p->adding, p->adding_count, node) ||
           (reassign_keeps_holders(i) &&
            (contains(p->isr, p->isr_count, node) || contains(p->elr, p->elr_count, node) ||
             (partition_is_lost(p) && contains(p->last_known_elr, p->last_known_elr_count, node))));
}

/* To the target, from where the partition was before anything was on the way: whoever was on the
 * way in still is, so that it neither raises the min ISR nor outlives a cancellation. */
static void plan(const struct image *i, const struct partition_image *p, const int32_t *target,
                 int16_t count, struct assignment *a)
{
    a->replica_count = a->adding_count = a->removing_count = 0;
    for (int16_t t = 0; t < count; t++) {
        const struct uuid *known = replica_directory(p, target[t]);
        bool comes = known == NULL || contains(p->adding, p->adding_count, target[t]);
        struct uuid home = known == NULL || (comes && !reassign_keeps_holders(i))
                               ? replica_home(i, target[t])
                               : *known;

        assignment_add_replica(a, target[t], &home);
        if (comes)
            a->adding[a->adding_count++] = target[t];
    }
    for (int16_t r = 0; r < p->replica_count; r++) {
        int32_t node = p->replicas[r];

        if (contains(target, count, node) || !stays_meanwhile(i, p, node))
            continue;
        a->removing[a->removing_count++] = node;
        if (contains(p->adding, p->adding_count, node))
            a->adding[a->adding_count++] = node;
    }
    /* In the order in which Kafka tells them. */
    sort_ids(a->adding, (size_t)a->adding_count);
    sort_ids(a->removing, (size_t)a->removing_count);
    for (int16_t r = 0; r < a->removing_count; r++)
        assignment_add_replica(a, a->removing[r], replica_directory(p, a->removing[r]));
}

/* Whether all who have what was acknowledged are among those who are dropped; or, while somebody
 * leads, all of them who could lead. */
static bool would_be_unclean(const struct fsm_step *s, const struct partition_image *p,
                             const struct assignment *to)
{
    if (p->isr_count + p->elr_count == 0) {
        /* Any of the last known members may turn out to have the longest log. */
        for (int16_t m = 0; reassign_keeps_holders(s->after) && m < p->last_known_elr_count; m++) {
            if (!contains(to->replicas, to->replica_count, p->last_known_elr[m]))
                return true;
        }
        return false;
    }
    for (int16_t m = 0; m < p->isr_count; m++) {
        if (contains(to->replicas, to->replica_count, p->isr[m]))
            return false;
    }
    for (int16_t m = 0; m < p->elr_count; m++) {
        if (contains(to->replicas, to->replica_count, p->elr[m]) &&
            (p->isr_count == 0 || replica_is_live(s->after, p, p->elr[m])))
            return false;
    }
    return true;
}

/* Whether some who have what was acknowledged are dropped, and fewer than the min ISR stay (P1). */
static bool leaves_too_few(const struct partition_image *p, const struct assignment *to)
{
    int32_t stay = 0;

    for (int16_t r = 0; r < to->replica_count; r++)
        stay += contains(p->isr, p->isr_count, to->replicas[r]) ||
                contains(p->elr, p->elr_count, to->replicas[r]);
    return stay < MIN(p->isr_count + p->elr_count, p->effective_min_isr);
}

static bool check_target(const struct fsm_step *s, const struct partition_image *p,
                         const MetaAlterReassignments__Item *in, bool keep_factor,
                         MetaItemOutcome *item)
{
    struct errmsg why;
    int32_t heading = partition_replication_factor(p), all = (int32_t)in->n_replicas;

    if (assignment_is_bad(s, in->replicas, in->n_replicas, 0, &why) ||
        assignment_adds_cordoned(s, p, in->replicas, in->n_replicas, &why)) {
        item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT, "%s", why.text);
        return false;
    }
    if (keep_factor && heading != all) {
        item_set(item, ERR_INVALID_REPLICATION_FACTOR,
                 "The replication factor is changed from %d to %d", heading, all);
        return false;
    }
    if (all < heading && !topic_policy_admits_factor(s->after, all, &why)) {
        item_set(item, ERR_POLICY_VIOLATION, "%s", why.text);
        return false;
    }
    for (int16_t r = 0; r < p->replica_count; r++)
        all += !contains(in->replicas, (int16_t)in->n_replicas, p->replicas[r]) &&
               stays_meanwhile(s->after, p, p->replicas[r]);
    if (all > REPLICAS_MAX) {
        item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                 "A partition has at most %d replicas, those that go included.", REPLICAS_MAX);
        return false;
    }
    if (all > p->replica_count &&
        !budget_allows(s->after, BUDGET_TOPICS,
                       usage_of_partition(all) - usage_of_partition(p->replica_count))) {
        item_set(item, ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
        return false;
    }
    return true;
}

static void alter_reassignment(struct fsm_step *s, const MetaAlterReassignments__Item *in,
                               const MetaAlterReassignments *c, MetaItemOutcome *item)
{
    const struct topic_image *t = NULL;
    const struct partition_image *p;
    struct replica_change change = REPLICA_CHANGE_NONE;
    struct assignment to;
    struct uuid id;

    item->partition = in->partition;
    if (proto_uuid(&in->topic_id, &id)) {
        proto_set_bytes(&item->topic_id, id.b, sizeof id.b);
        t = image_topic_by_id(s->after, &id);
    }
    if (t == NULL) {
        item_set(item, ERR_UNKNOWN_TOPIC_OR_PARTITION, "Unable to find the topic.");
        return;
    }
    p = topic_partition(t, in->partition);
    if (p == NULL) {
        item_set(item, ERR_UNKNOWN_TOPIC_OR_PARTITION, "Unable to find partition %.*s:%d.",
                 STR_ARG(t->name), in->partition);
        return;
    }
    if (c->healing != NULL) {
        const char *refusal = healing_refuses_item(s->after, t, in, c->healing);

        if (refusal != NULL) {
            item_set(item, ERR_POLICY_VIOLATION, "%s", refusal);
            return;
        }
        change.move_reason = (uint8_t)c->healing->reason;
        change.prefer_first = !in->cancel && in->replicas[0] != p->replicas[0];
    }
    if (in->cancel && p->adding_count == 0 && p->removing_count == 0) {
        item_set(item, ERR_NO_REASSIGNMENT_IN_PROGRESS, NULL);
        return;
    }
    if (in->cancel)
        assignment_without(p, p->adding, p->adding_count, &to);
    else if (check_target(s, p, in, c->keep_replication_factor, item))
        plan(s->after, p, in->replicas, (int16_t)in->n_replicas, &to);
    else
        return;
    change.to = &to;

    bool unclean = would_be_unclean(s, p, &to);

    if (unclean && !unclean_allowed(s->after, t->name, false)) {
        item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                 "Unable to revert partition assignment for %.*s:%d because it would require an "
                 "unclean leader election.",
                 STR_ARG(t->name), in->partition);
        return;
    }
    if (in->cancel && !unclean && leaves_too_few(p, &to) &&
        image_feature(s->after, "fluxmq.version") >= WAY_BACK_LEVEL) {
        struct assignment back = to;

        plan(s->after, p, back.replicas, back.replica_count, &to);
    }

    bool chooses_factor = c->healing == NULL && !in->cancel &&
                          in->n_replicas != (size_t)partition_replication_factor(p);

    (void)partition_apply(s, t, in->partition, &change);
    if (chooses_factor)
        factor_growth_end(s->after, &id);
}

MetaOutcome *fsm_alter_reassignments(struct fsm_step *s, const MetaAlterReassignments *c)
{
    MetaOutcome *o;
    struct errmsg why;

    if (c->healing != NULL && !healing_admits_command(s->after, c->healing, &why))
        return outcome_new(ERR_POLICY_VIOLATION, "Healing waits, because %s.", why.text);
    if (c->n_items > COMMAND_PARTITIONS_MAX)
        return outcome_new(ERR_POLICY_VIOLATION,
                           "Unable to perform excessively large batch operation.");
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_items);
    for (size_t i = 0; i < c->n_items; i++)
        alter_reassignment(s, c->items[i], c, o->items[i]);
    return o;
}

void reassign_stop_healing(struct fsm_step *s, struct str topic, bool all)
{
    const struct topic_image *t =
        str_is_null(topic) ? image_topic_next(s->after, STR_NULL) : image_topic(s->after, topic);

    for (; t != NULL; t = str_is_null(topic) ? image_topic_next(s->after, t->name) : NULL) {
        struct uuid id = t->id;

        for (int32_t index = 0; index < t->partition_count; index++) {
            const struct partition_image *p = topic_partition(t, index);
            struct replica_change change = REPLICA_CHANGE_NONE;
            struct assignment back;

            if (!healing_may_cancel(p) || (!all && healing_may_go_on(s->after, t, p)))
                continue;
            assignment_without(p, p->adding, p->adding_count, &back);
            change.to = &back;
            (void)partition_apply(s, t, index, &change);
            t = image_topic_by_id(s->after, &id);
        }
    }
}
