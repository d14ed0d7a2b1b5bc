/* raft-meta/controller/controller.c -- see controller.h. */
#include "raft-meta/controller/controller.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/command_table.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/topic_policy.h"
#include "raft-meta/fsm/unclean_hold.h"
#include "raft-meta/controller/placement.h"
#include "raft-meta/image/kept_table.h"

#define PLACEMENT_SEED 0x706c6163656dull

void controller_random_uuid(const struct controller *k, struct uuid *out)
{
    do {
        k->random(k->ctx, out->b, sizeof out->b);
        out->b[6] = (uint8_t)((out->b[6] & 0x0f) | 0x40); /* version 4: never a reserved id */
        out->b[8] = (uint8_t)((out->b[8] & 0x3f) | 0x80);
    } while (out->b[0] >> 2 == 62); /* '-' in URL-safe base64 */
}

int32_t controller_default_replication_factor(const struct controller *k, const struct image *i)
{
    return image_default_replication_factor(i, k->voter_count);
}

static MetaAssignment **assignments_new(const int32_t *replicas, int32_t count, int32_t factor)
{
    MetaAssignment **list = xcalloc((size_t)count + 1, sizeof *list);

    for (int32_t p = 0; p < count; p++) {
        list[p] = xmalloc(sizeof **list);
        meta_assignment__init(list[p]);
        list[p]->n_replicas = (size_t)factor;
        list[p]->replicas = xcalloc((size_t)factor, sizeof *list[p]->replicas);
        memcpy(list[p]->replicas, replicas + (size_t)p * (size_t)factor,
               (size_t)factor * sizeof *replicas);
    }
    return list;
}

static void assignments_free(MetaAssignment ***list, size_t *count)
{
    for (size_t i = 0; i < *count; i++)
        meta_assignment__free_unpacked((*list)[i], NULL);
    free(*list);
    *list = NULL;
    *count = 0;
}

/* ---- CreateTopics ---- */

static void place_topic(const struct image *i, struct placement *brokers,
                        MetaCreateTopics__Topic *t, int32_t partitions, int32_t factor)
{
    uint64_t seed = hash_bytes(PLACEMENT_SEED, t->topic_id.data, t->topic_id.len);
    int32_t *replicas;
    struct errmsg why;
    enum err e;

    t->resolved_replication_factor = factor;
    /* More replicas than brokers can never be; do not ask for the memory. */
    replicas = xcalloc((size_t)partitions,
                       sizeof *replicas * (size_t)(MIN(factor, image_broker_count(i)) + 1));
    e = placement_place(brokers, seed, 0, partitions, factor, replicas, &why);
    if (e == ERR_NONE) {
        t->assignments = assignments_new(replicas, partitions, factor);
        t->n_assignments = (size_t)partitions;
    } else {
        char text[sizeof why.text + 64];

        snprintf(text, sizeof text, "Unable to replicate the partition %d time(s): %s", factor,
                 why.text);
        t->placement_error = e;
        proto_set_str(&t->placement_message, str_from(text));
    }
    free(replicas);
}

static void complete_create_topics(const struct controller *k, const struct image *i,
                                   struct placement *brokers, MetaCreateTopics *c)
{
    int32_t default_factor = c->default_replication_factor > 0
                                 ? c->default_replication_factor
                                 : controller_default_replication_factor(k, i);
    int64_t total = 0;

    for (size_t n = 0; n < c->n_topics; n++) {
        MetaCreateTopics__Topic *t = c->topics[n];
        int32_t partitions = t->num_partitions, factor = t->replication_factor;
        struct uuid id;

        if (t->topic_id.len != sizeof id.b) { /* an adopted topic brings its own (clients cannot) */
            t->follows_policy = image_feature(i, "fluxmq.version") >= TOPIC_POLICY_LEVEL;
            controller_random_uuid(k, &id);
            proto_set_bytes(&t->topic_id, id.b, sizeof id.b);
        }
        assignments_free(&t->assignments, &t->n_assignments);
        t->placement_error = 0;
        if (t->n_manual > 0) {
            total += (int64_t)t->n_manual;
            continue;
        }
        if (partitions == -1)
            partitions = c->default_num_partitions > 0 ? c->default_num_partitions : 1;
        if (factor == -1)
            factor = default_factor;
        if (partitions <= 0 || factor <= 0)
            continue; /* the state machine says so */
        total += partitions;
        if (total > COMMAND_PARTITIONS_MAX) {
            t->placement_error = ERR_POLICY_VIOLATION;
            return;
        }
        place_topic(i, brokers, t, partitions, factor);
    }
    topic_policy_match_names(i, c);
}

/* ---- CreatePartitions ---- */

static void complete_create_partitions(const struct image *i, struct placement *brokers,
                                       MetaCreatePartitions *c)
{
    int64_t total = 0;

    for (size_t n = 0; n < c->n_topics; n++) {
        MetaCreatePartitions__Topic *t = c->topics[n];
        const struct topic_image *topic = image_topic(i, proto_view(t->name));
        int32_t added, factor, *replicas;
        struct errmsg why;
        enum err e;

        assignments_free(&t->assignments, &t->n_assignments);
        t->placement_error = 0;
        if (topic == NULL || t->has_manual || t->count <= topic->partition_count)
            continue;
        added = t->count - topic->partition_count;
        total += added;
        if (total > COMMAND_PARTITIONS_MAX) {
            t->placement_error = ERR_POLICY_VIOLATION;
            proto_set_str(&t->placement_message,
                          STR_LIT("Excessively large number of partitions per request."));
            continue;
        }
        factor = partition_replication_factor(topic_partition(topic, 0));
        replicas = xcalloc((size_t)added, sizeof *replicas * (size_t)factor);
        t->first_partition = topic->partition_count;
        e = placement_place(brokers, hash_bytes(PLACEMENT_SEED, topic->id.b, sizeof topic->id.b),
                            t->first_partition, added, factor, replicas, &why);
        if (e == ERR_NONE) {
            t->assignments = assignments_new(replicas, added, factor);
            t->n_assignments = (size_t)added;
        } else {
            t->placement_error = e;
            proto_set_str(&t->placement_message, str_from(why.text));
        }
        free(replicas);
    }
}

/* ---- preferred leaders ---- */

static bool is_away(const struct image *i, struct str in_maintenance,
                    const struct partition_image *p)
{
    bool in_sync = false;

    if (partition_better_leader(i, in_maintenance, p) >= 0)
        return true;
    if (maintenance_has(in_maintenance, p->replicas[0]) ||
        replica_rank(i, in_maintenance, p, p->replicas[0]) >
            replica_rank(i, in_maintenance, p, p->leader))
        return false;
    if (p->leader < 0 || p->leader == p->replicas[0] || !replica_is_live(i, p, p->replicas[0]))
        return false;
    for (int16_t k = 0; k < p->isr_count; k++)
        in_sync = in_sync || p->isr[k] == p->replicas[0];
    return in_sync;
}

/* Into a command of that type, which is made for the first; at most ELECTIONS_MAX. */
static void add_election(MetaCommand **c, int32_t type, const struct topic_image *t,
                         int32_t partition, bool as_configured)
{
    MetaElectLeaders__Item *item;
    MetaElectLeaders *e;

    if (*c == NULL) {
        e = xmalloc(sizeof *e);
        meta_elect_leaders__init(e);
        e->election_type = type;
        e->items = xcalloc(ELECTIONS_MAX, sizeof *e->items);
        *c = xmalloc(sizeof **c);
        meta_command__init(*c);
        (*c)->body_case = META_COMMAND__BODY_ELECT_LEADERS;
        (*c)->elect_leaders = e;
    }
    e = (*c)->elect_leaders;
    if (e->n_items == ELECTIONS_MAX)
        return;
    item = xmalloc(sizeof *item);
    meta_elect_leaders__item__init(item);
    proto_set_bytes(&item->topic_id, t->id.b, sizeof t->id.b);
    item->partition = partition;
    item->as_configured = as_configured;
    e->items[e->n_items++] = item;
}

MetaCommand *controller_balance(const struct image *i)
{
    struct str in_maintenance = maintenance_nodes(i);
    MetaCommand *c = NULL;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL);
         t != NULL && (c == NULL || c->elect_leaders->n_items < ELECTIONS_MAX);
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count; p++) {
            if (is_away(i, in_maintenance, topic_partition(t, p)))
                add_election(&c, 0, t, p, false);
        }
    }
    return c;
}

/* ---- the replicas that an election waits for (Q43) ---- */

/* Whether the longest log that was reported is empty, or ends before a record that is known. */
static bool reports_lack_records(const struct image *i, const struct partition_image *p)
{
    int64_t end = 0, reached = 1;

    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        const struct last_known_end *e = last_known_told(i, p, k);

        if (e != NULL) {
            end = MAX(end, e->end_offset);
            reached = MAX(reached, e->reached);
        }
    }
    return end < reached;
}

/* A replica that had left the ISR before the others lost records may have more than they have now.
 * A voter that the operator has declared lost is awaited only if records seem to be missing. */
static bool is_awaited(const struct image *i, const struct partition_image *p, int16_t k)
{
    int32_t node = p->last_known_elr[k];

    if (p->last_known_ends[k].broker_epoch != ENDS_NOT_AWAITED || replica_is_live(i, p, node))
        return true;
    if (recovery_has_given_up(i, node))
        return partition_awaits_recovery(p) && reports_lack_records(i, p);
    return image_broker(i, node) != NULL && !contains(p->offline, p->offline_count, node) &&
           !MUTANT(221);
}

/* Whether the broker was stopped cleanly, or is starting. */
static bool is_restarting(const struct image *i, int32_t node)
{
    const struct broker_image *b = image_broker(i, node);

    return b != NULL && (b->in_controlled_shutdown || !b->fenced || str_is_null(b->fence_cause));
}

/* ---- unclean elections ---- */

/* Whether an automatic unclean election waits for the report of last known member k. The topic
 * prefers availability, so outside a recovery it waits for a broker that has failed only if records
 * seem to be missing. */
static bool delays_unclean_election(const struct image *i, const struct partition_image *p,
                                    int16_t k, bool waited, bool is_manual)
{
    if (last_known_told(i, p, k) != NULL)
        return false;
    if (replica_is_live(i, p, p->last_known_elr[k]))
        return true;
    if (partition_awaits_recovery(p))
        return (is_manual || (!waited && is_awaited(i, p, k))) && !MUTANT(220);
    if (waited || !is_awaited(i, p, k) ||
        contains(p->offline, p->offline_count, p->last_known_elr[k]))
        return false;
    return is_restarting(i, p->last_known_elr[k]) || reports_lack_records(i, p);
}

static bool may_elect_any(const struct image *i, const struct topic_image *t, int32_t partition,
                          const struct election_waits *w)
{
    const struct partition_image *p = topic_partition(t, partition);

    if (p->leader >= 0)
        return false;

    bool waited = election_wait_is_over(w, t, partition);

    for (int16_t k = 0; partition_is_lost(p) && k < p->last_known_elr_count; k++) {
        if (delays_unclean_election(i, p, k, waited, w->is_manual))
            return false;
    }
    return partition_has_live_replica(i, p);
}

MetaCommand *controller_elect_unclean(const struct image *i, bool by_default,
                                      const struct election_waits *w)
{
    bool compares = image_feature(i, "fluxmq.version") >= COMPARED_LOGS_LEVEL;
    MetaCommand *c = NULL;

    if (image_leaderless_partition_count(i) == 0) /* as nearly always */
        return NULL;
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        if (!unclean_allowed(i, t->name, by_default) && !unclean_is_held(i, t->name))
            continue;
        for (int32_t p = 0; p < t->partition_count; p++) {
            if (may_elect_any(i, t, p, w))
                add_election(&c, 1, t, p, compares && !partition_is_lost(topic_partition(t, p)));
        }
    }
    return c;
}

/* ---- last known members ---- */

/* The last who left. An empty log that knows of no record may lie on a disk that has replaced a
 * lost one (after a restart nothing tells), and would have the others cut all that they have: it
 * counts only once everybody has told. No other empty one takes its place, nor one on its way in.
 */
static int16_t latest(const struct image *i, const struct partition_image *p)
{
    int16_t last = (int16_t)(p->last_known_elr_count - 1);
    const struct last_known_end *e = last_known_told(i, p, last);

    if (e == NULL || e->end_offset > 0 || e->reached > 0)
        return last;
    for (int16_t k = (int16_t)(last - 1); k >= 0; k--) {
        e = last_known_told(i, p, k);
        if (e == NULL ||
            (e->end_offset > 0 && !contains(p->adding, p->adding_count, p->last_known_elr[k])))
            return k;
    }
    return last;
}

/* A log whose records are all deleted may know no epoch, but all below its end was committed. Who
 * ends there or before has nothing that counts, and would give those offsets out again. Unless they
 * were, after an unclean election that the emptied one has missed; the last who left missed none.
 */
static int32_t emptied_beyond(const struct image *i, const struct partition_image *p,
                              int32_t longest)
{
    struct last_known_end best;
    int16_t k = 0;

    while (p->last_known_elr[k] != longest)
        k++;
    best = p->last_known_ends[k];
    for (k = 0; k < p->last_known_elr_count && best.last_epoch >= 0; k++) {
        const struct last_known_end *e = last_known_told(i, p, k);

        if (e == NULL || e->last_epoch >= 0 || e->end_offset < best.end_offset)
            continue;
        if (p->recovering_epoch == 0 || best.last_epoch < p->recovering_epoch ||
            k == p->last_known_elr_count - 1) {
            best.end_offset = e->end_offset;
            longest = p->last_known_elr[k];
        }
    }
    return longest;
}

/* The first leader after a disaster recovery, or -1. No replica is known to have left last, so all
 * that are awaited must report. When the wait is over, a missing replica is passed over only if a
 * replica with records has reported, and one of two conditions holds. Either too few are missing
 * to have acknowledged a record alone, or a voter's replica has records: the operator has chosen
 * that node to continue from. A voter that was declared lost does not count as missing. */
static int32_t leader_after_disaster(const struct image *i, const struct partition_image *p,
                                     bool waited)
{
    bool has_records = false, voter_has_records = false;
    int16_t missing = 0;

    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        const struct last_known_end *e = last_known_told(i, p, k);

        if (e == NULL && is_awaited(i, p, k)) {
            if (!waited)
                return -1;
            if (!recovery_has_given_up(i, p->last_known_elr[k]))
                missing++;
        }
        if (e == NULL || e->end_offset == 0)
            continue;
        has_records = true;
        if (image_voter_of_node(i, p->last_known_elr[k]) != NULL)
            voter_has_records = true;
    }

    int32_t longest = last_known_longest(i, p);
    bool may_pass_over = has_records && (missing < p->effective_min_isr || voter_has_records);

    return longest >= 0 && (missing == 0 || may_pass_over) ? longest : -1;
}

/* KP4: a log whose records are all deleted may know no epoch, and so does not count as the longest.
 * If it was in sync at the topic's deletion, a log that ends no later has only deleted records. */
static int32_t best_restored_log(const struct image *i, const struct partition_image *p,
                                 const struct topic_origin *origin, int32_t partition)
{
    const struct kept_topic *source =
        origin->is_range || MUTANT(798) ? NULL : kept_table_topic(image_kept(i), &origin->source);
    int32_t best = last_known_longest(i, p);
    int64_t end_offset = 0;

    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        if (p->last_known_elr[k] == best)
            end_offset = p->last_known_ends[k].end_offset;
    }
    for (int16_t k = 0; source != NULL && k < p->last_known_elr_count; k++) {
        const struct last_known_end *e = last_known_told(i, p, k);

        if (e != NULL && e->last_epoch < 0 && e->end_offset > 0 && e->end_offset >= end_offset &&
            kept_topic_was_in_sync(source, partition, p->last_known_elr[k])) {
            best = p->last_known_elr[k];
            end_offset = e->end_offset;
        }
    }
    return best;
}

/* The first leader of a restored partition, or -1. If a log has all that the restore has found, a
 * broker that is down need not be awaited. Otherwise it may have the rest, so the wait has no end.
 */
static int32_t leader_after_restore(const struct image *i, const struct partition_image *p,
                                    const struct origin_partition *origin, int32_t best,
                                    bool waited)
{
    bool is_whole = false, awaits_live = false, awaits_any = false;

    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        const struct last_known_end *e = last_known_told(i, p, k);

        awaits_any = awaits_any || (e == NULL && image_broker(i, p->last_known_elr[k]) != NULL &&
                                    !contains(p->offline, p->offline_count, p->last_known_elr[k]));
        awaits_live = awaits_live || (e == NULL && replica_is_live(i, p, p->last_known_elr[k]));
        if (e != NULL && p->last_known_elr[k] == best)
            is_whole = origin->end_offset >= 0 && e->end_offset >= origin->end_offset;
    }
    if (is_whole && !awaits_live)
        return best;

    bool may_give_up = is_whole || (origin->end_offset < 0 && !awaits_any) || MUTANT(472);

    return leader_after_disaster(i, p, waited && may_give_up) >= 0 ? best : -1;
}

/* Who is to lead, -1: it is not time yet. */
static int32_t recovered_leader(const struct image *i, const struct partition_image *p, bool waited)
{
    if (partition_awaits_recovery(p))
        return leader_after_disaster(i, p, waited);

    int16_t deciding = latest(i, p);
    /* Then any of those who had left before may have the most. */
    bool disk_is_lost = deciding < p->last_known_elr_count - 1;

    if (last_known_told(i, p, deciding) == NULL)
        return -1;
    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        if (last_known_told(i, p, k) == NULL && !waited && (disk_is_lost || is_awaited(i, p, k)))
            return -1;
    }
    return emptied_beyond(i, p, last_known_longest(i, p));
}

/* unclean.recovery.strategy=none does not hold up a restore, which the operator has asked for. */
static int32_t leader_of_lost(const struct image *i, const struct topic_image *t, int32_t partition,
                              const struct election_waits *w)
{
    const struct partition_image *p = topic_partition(t, partition);
    const struct topic_origin *origin = kept_pending_origin(i, t, partition);
    bool waited = election_wait_is_over(w, t, partition);

    if (origin != NULL)
        return leader_after_restore(i, p, &origin->partitions[partition],
                                    best_restored_log(i, p, origin, partition),
                                    waited && !w->is_manual);
    return w->is_manual ? -1 : recovered_leader(i, p, waited);
}

static void add_recovery(MetaPartitionChange *c, const struct topic_image *t, int32_t partition,
                         int32_t leader)
{
    const struct partition_image *p = topic_partition(t, partition);
    MetaPartitionChange__Item *item = xmalloc(sizeof *item);

    meta_partition_change__item__init(item);
    proto_set_bytes(&item->topic_id, t->id.b, sizeof t->id.b);
    item->partition = partition;
    item->expected_leader = p->leader;
    item->expected_leader_epoch = p->leader_epoch;
    item->expected_partition_epoch = p->partition_epoch;
    item->has_leader = item->last_known = true;
    item->leader = leader;
    c->items[c->n_items++] = item;
}

MetaCommand *controller_recover(const struct image *i, const struct election_waits *w)
{
    MetaPartitionChange *change;
    MetaCommand *c;

    if (image_lost_partition_count(i) == 0)
        return NULL;
    change = xmalloc(sizeof *change);
    meta_partition_change__init(change);
    change->node = -1;
    change->items = xcalloc(RECOVER_MAX, sizeof *change->items);
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count && change->n_items < RECOVER_MAX; p++) {
            bool lost = partition_is_lost(topic_partition(t, p));
            int32_t leader = lost ? leader_of_lost(i, t, p, w) : -1;

            if (leader >= 0)
                add_recovery(change, t, p, leader);
        }
    }
    if (change->n_items == 0) {
        meta_partition_change__free_unpacked(change, NULL);
        return NULL;
    }
    c = xmalloc(sizeof *c);
    meta_command__init(c);
    c->body_case = META_COMMAND__BODY_PARTITION_CHANGE;
    c->partition_change = change;
    return c;
}

/* ---- every command ---- */

void controller_complete(const struct controller *k, const struct image *i, int64_t time_ms,
                         MetaCommand *c)
{
    struct placement *brokers = command_has_flag(c, COMMAND_PLACED) ? placement_new(i) : NULL;

    c->time_ms = time_ms;
    switch (c->body_case) {
    case META_COMMAND__BODY_CREATE_TOPICS:
        complete_create_topics(k, i, brokers, c->create_topics);
        break;
    case META_COMMAND__BODY_CREATE_PARTITIONS:
        complete_create_partitions(i, brokers, c->create_partitions);
        break;
    case META_COMMAND__BODY_SET_CONFIGS:
        if (c->set_configs->ends_unclean_hold)
            unclean_hold_recheck(i, c->set_configs);
        break;
    case META_COMMAND__BODY_REGISTER_BROKER:
        c->register_broker->old_session_over =
            k->session_is_over != NULL && k->session_is_over(k->ctx, c->register_broker->node);
        break;
    case META_COMMAND__BODY_UNREGISTER_BROKER:
        c->unregister_broker->is_voter = k->is_voter(k->ctx, c->unregister_broker->node);
        break;
    case META_COMMAND__BODY_ADD_VOTER:
        c->add_voter->majority_is_left =
            k->majority_is_left != NULL && k->majority_is_left(k->ctx, c->add_voter->node);
        break;
    case META_COMMAND__BODY_REMOVE_VOTER:
        c->remove_voter->majority_is_left =
            k->majority_is_left != NULL && k->majority_is_left(k->ctx, c->remove_voter->node);
        break;
    default:
        break;
    }
    placement_free(brokers);
}
