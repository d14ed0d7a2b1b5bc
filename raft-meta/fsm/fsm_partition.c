/* raft-meta/fsm/fsm_partition.c -- the commands that change a partition's ISR, leader or
 * directories. partition_change.c has the rules that they apply. */
#include "raft-meta/fsm/fsm_internal.h"

#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_log_loss.h"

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

        if (!replica_may_be_in_sync(s->after, p, c->isr[i]->node) ||
            (c->isr[i]->broker_epoch != -1 && c->isr[i]->broker_epoch != b->epoch && !MUTANT(27)))
            return ERR_INELIGIBLE_REPLICA;
    }
    return ERR_NONE;
}

/* Only the leader that ends a recovery reports its log. */
static bool may_report(const MetaPartitionChange *c, const MetaPartitionChange__Item *item,
                       const struct partition_image *p)
{
    return c->node >= 0 && p->leader_recovery == LEADER_RECOVERING && item->has_leader_recovery &&
           item->leader_recovery == LEADER_RECOVERED && log_report_is_valid(item->log_report);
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
    if (item->log_report != NULL && !may_report(c, item, p))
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
                             const MetaPartitionChange__Item *in, MetaItemOutcome *item,
                             struct log_losses *losses)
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

    if (in->log_report != NULL)
        fsm_note_log_loss(s, &(struct topic_partition){id, in->partition}, in->log_report, losses);
    (void)partition_apply(s, image_topic_by_id(s->after, &id), in->partition, &change);
    t = image_topic_by_id(s->after, &id);
    describe_partition(topic_partition(t, in->partition), item);
}

MetaOutcome *fsm_partition_change(struct fsm_step *s, const MetaPartitionChange *c)
{
    MetaOutcome *o =
        c->node >= 0 && !MUTANT(5) ? check_broker_epoch(s, c->node, c->broker_epoch) : NULL;
    struct log_losses losses = {.v = NULL};

    if (o != NULL)
        return o;
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_items);
    for (size_t i = 0; i < c->n_items; i++)
        change_partition(s, c, c->items[i], o->items[i], &losses);
    fsm_rewind_to_losses(s, &losses);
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

/* RR5: the repaired log may be shorter. A new leader epoch makes the leader forget the replica's
 * last Fetch, and a last-known election needs a new report. */
static void forget_log_end(struct partition_image *p, int32_t node, struct last_known_end *ends)
{
    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        ends[k] = p->last_known_ends[k];
        if (p->last_known_elr[k] == node && ends[k].broker_epoch >= 0)
            ends[k] = (struct last_known_end){.broker_epoch = -1};
    }
    p->last_known_ends = ends;
    if (p->leader >= 0)
        p->leader_epoch++;
}

/* Takes the node out of the offline list; true when it was in it. */
static bool forget_offline(struct fsm_step *s, const struct uuid *id, int32_t partition,
                           int32_t node)
{
    struct partition_image n = *topic_partition(image_topic_by_id(s->after, id), partition);
    int32_t offline[REPLICAS_MAX];
    struct last_known_end ends[REPLICAS_MAX];
    int16_t kept = 0;

    if (!contains(n.offline, n.offline_count, node))
        return false;
    /* A recovering leader must keep its epoch until it has reported. The node asks again. */
    if (n.leader >= 0 && n.leader_recovery == LEADER_RECOVERING &&
        image_feature(s->after, "fluxmq.version") >= REPAIR_LEVEL)
        return false;
    for (int16_t i = 0; i < n.offline_count; i++) {
        if (n.offline[i] != node)
            offline[kept++] = n.offline[i];
    }
    n.offline = offline;
    n.offline_count = kept;
    if (image_feature(s->after, "fluxmq.version") >= REPAIR_LEVEL && !MUTANT(481))
        forget_log_end(&n, node, ends);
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
    if (c->sets_cordon) {
        struct broker_image b = *image_broker(s->after, c->node);

        b.is_cordoned = c->is_cordoned;
        image_put_broker(s->after, &b);
        s->brokers_changed = true;
    }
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
        /* LD2: a copy in another directory must not escape the verdict on the late one. */
        if (broker_late_directory(image_broker(s->after, c->node), &n.directories[at]) != NULL ||
            (late_directory_is_unplaced(&n.directories[at]) && uuid_is_zero(&directory))) {
            item_set(o->items[i], ERR_KAFKA_STORAGE_ERROR, NULL);
            continue;
        }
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
    ends[at] = log_loss_reported_end(s->after, &ends[at],
                                     (struct last_known_end){.broker_epoch = c->broker_epoch,
                                                             .last_epoch = in->last_epoch,
                                                             .end_offset = in->end_offset,
                                                             .reached = in->reached});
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

/* A preferred election whose preferred replica is in maintenance. It can still take the leadership
 * off such a node (Q42). */
static void keep_leader_off_maintenance(struct fsm_step *s, const struct topic_image *t,
                                        int32_t partition, MetaItemOutcome *item)
{
    struct replica_change change = REPLICA_CHANGE_NONE;

    item_set(item, ERR_PREFERRED_LEADER_NOT_AVAILABLE,
             "The preferred leader, node %d, is in maintenance.",
             topic_partition(t, partition)->replicas[0]);
    change.prefer_first = true;
    (void)partition_apply(s, t, partition, &change);
}

static void elect_leader(struct fsm_step *s, bool unclean, const struct topic_image *t,
                         int32_t partition, MetaItemOutcome *item)
{
    const struct partition_image *p = topic_partition(t, partition);
    struct replica_change change = REPLICA_CHANGE_NONE;
    struct uuid id = t->id;

    if (!unclean && maintenance_has(maintenance_nodes(s->after), p->replicas[0])) {
        keep_leader_off_maintenance(s, t, partition, item);
        return;
    }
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
    else if (needs_election(p, unclean) &&
             replica_directory_state(s->after, p, p->replicas[0]) != DIRECTORY_HEALTHY)
        item_set(item, ERR_PREFERRED_LEADER_NOT_AVAILABLE,
                 "The log directory of the preferred leader, node %d, is demoted.", p->replicas[0]);
    else if (needs_election(p, unclean))
        item_set(item, ERR_PREFERRED_LEADER_NOT_AVAILABLE,
                 "The preferred leader was not available.");
}

static void elect_as_configured(struct fsm_step *s, const struct topic_image *t, int32_t partition)
{
    struct replica_change change = REPLICA_CHANGE_NONE;

    change.as_configured = true;
    (void)partition_apply(s, t, partition, &change);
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

        if (t != NULL && c->items[i]->as_configured)
            elect_as_configured(s, t, partition);
        else if (t != NULL)
            elect_leader(s, unclean, t, partition, o->items[i]);
    }
    return o;
}
