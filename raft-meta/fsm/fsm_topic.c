/* raft-meta/fsm/fsm_topic.c -- topics come, grow and go. Errors and their words are Kafka's, so
 * that stock tools print the same.
 *
 * Placement was decided by the controller and is in the command; here it is only checked.
 */
#include "raft-meta/fsm/factor_growth.h"
#include "raft-meta/fsm/fsm_internal.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_link_deletions.h"
#include "raft-meta/fsm/fsm_origin.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/topic_durability.h"
#include "raft-meta/fsm/topic_policy.h"
#include "raft-meta/fsm/topic_readers.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/tier_table_edit.h"
#include "raft-meta/image/txn_table.h"

#define TOPIC_NAME_MAX        249
#define CONFIGS_PER_TOPIC_MAX 256

bool topic_name_is_bad(struct str name, struct errmsg *why)
{
    if (name.len <= 0) {
        errmsg_set(why, "Topic name is invalid: the empty string is not allowed");
        return true;
    }
    if (str_eq_lit(name, ".") || str_eq_lit(name, "..")) {
        errmsg_set(why, "Topic name is invalid: '%.*s' is not allowed", STR_ARG(name));
        return true;
    }
    if (name.len > TOPIC_NAME_MAX) {
        errmsg_set(why,
                   "Topic name is invalid: the length of '%.*s' is longer than the max allowed "
                   "length %d",
                   STR_ARG(name), TOPIC_NAME_MAX);
        return true;
    }
    for (int32_t i = 0; i < name.len; i++) {
        char c = name.ptr[i];

        if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
            c == '.' || c == '_' || c == '-')
            continue;
        errmsg_set(why,
                   "Topic name is invalid: '%.*s' contains one or more characters other than "
                   "ASCII alphanumerics, '.', '_' and '-'",
                   STR_ARG(name));
        return true;
    }
    return false;
}

/* ---- assignments ---- */

bool assignment_is_bad(const struct fsm_step *s, const int32_t *replicas, size_t count,
                       int32_t factor, struct errmsg *why)
{
    int32_t *sorted;
    size_t i = 0;

    if (count == 0) {
        errmsg_set(why, "The manual partition assignment includes an empty replica list.");
        return true;
    }
    /* Kafka names the least id that is wrong. */
    sorted = xcalloc(count, sizeof *sorted);
    memcpy(sorted, replicas, count * sizeof *sorted);
    sort_ids(sorted, count);
    while (i < count && image_may_hold_replicas(s->after, sorted[i]) &&
           (i == 0 || sorted[i] != sorted[i - 1]))
        i++;
    if (i < count && !image_may_hold_replicas(s->after, sorted[i]))
        errmsg_set(why,
                   "The manual partition assignment includes broker %d, but no such broker is "
                   "registered.",
                   sorted[i]);
    else if (i < count)
        errmsg_set(why, "The manual partition assignment includes the broker %d more than once.",
                   sorted[i]);
    else if (count > REPLICAS_MAX)
        errmsg_set(why, "A partition has at most %d replicas.", REPLICAS_MAX);
    else if (factor > 0 && count != (size_t)factor)
        errmsg_set(why,
                   "The manual partition assignment includes a partition with %zu replica(s), but "
                   "this is not consistent with previous partitions, which have %d replica(s).",
                   count, factor);
    else
        count = 0;
    free(sorted);
    return count > 0;
}

bool assignment_adds_cordoned(const struct fsm_step *s, const struct partition_image *p,
                              const int32_t *replicas, size_t count, struct errmsg *why)
{
    for (size_t i = 0; i < count; i++) {
        if (!image_broker(s->after, replicas[i])->is_cordoned ||
            (p != NULL && replica_directory(p, replicas[i]) != NULL))
            continue;
        errmsg_set(why,
                   "The manual partition assignment includes broker %d, but all its log "
                   "directories are cordoned.",
                   replicas[i]);
        return true;
    }
    return false;
}

/* Whether a placement by the controller still holds: brokers may have left since. */
static bool placement_is_stale(const struct fsm_step *s, const MetaAssignment *a, size_t factor)
{
    if (a->n_replicas == 0 || a->n_replicas > REPLICAS_MAX || a->n_replicas != factor)
        return true;
    for (size_t i = 0; i < a->n_replicas; i++) {
        if (!image_may_hold_replicas(s->after, a->replicas[i]))
            return true;
        for (size_t k = 0; k < i; k++) {
            if (a->replicas[k] == a->replicas[i])
                return true;
        }
    }
    return false;
}

static bool any_active(const struct fsm_step *s, const int32_t *replicas, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (broker_is_active(s->after, replicas[i]))
            return true;
    }
    return false;
}

/* A new partition: in sync are those that are active, the first of them leads; where a node has
 * one log dir its replicas live there. */
static void add_partition(struct fsm_step *s, const struct uuid *id, const int32_t *replicas,
                          size_t count, int32_t leader_epoch, int16_t min_isr, struct str topic)
{
    int32_t copy[REPLICAS_MAX], isr[REPLICAS_MAX];
    struct uuid directories[REPLICAS_MAX];
    struct partition_image p = {.replicas = copy,
                                .replica_count = (int16_t)count,
                                .isr = isr,
                                .directories = directories,
                                .leader = -1,
                                .leader_epoch = leader_epoch,
                                .effective_min_isr = min_isr};

    /* A partition begins above epoch 0 only if older logs of it may exist, with other records. */
    if (image_feature(s->after, "fluxmq.version") >= RESERVED_IDS_LEVEL)
        p.recovering_epoch = leader_epoch;
    for (size_t i = 0; i < count; i++) {
        copy[i] = replicas[i];
        directories[i] = replica_home(s->after, replicas[i]);
        if (broker_is_active(s->after, replicas[i]))
            isr[p.isr_count++] = replicas[i];
    }
    isr_drop_ill_replicas(s->after, &p, isr, &p.isr_count);
    CHECK(p.isr_count > 0);
    p.leader = isr[0];

    int32_t successor = partition_better_leader(s->after, maintenance_nodes(s->after), &p);

    if (successor >= 0) /* Q42, Q45 */
        p.leader = successor;
    p.durable = topic_is_durable(s->after, topic, p.leader); /* so from the first record on */
    image_add_partition(s->after, id, &p);
    step_topic_changed(s, id);
}

/* Q48. Soon after a recovery, a new partition may replace one that only the lost metadata knew. A
 * consumer that has outlived the recovery may still commit its position in that log. */
static void note_lost_log(struct fsm_step *s, const struct uuid *id, int32_t partition)
{
    struct partition_image p = *topic_partition(image_topic_by_id(s->after, id), partition);
    struct log_loss all = {
        .leader_epoch = p.leader_epoch, .last_epoch = -1, .time_ms = image_time_ms(s->after)};

    p.losses = &all;
    p.loss_count = 1;
    image_put_partition(s->after, id, partition, &p);
}

/* Q48. A consumer that has outlived the lost metadata may commit an offset beyond an adopted log.
 * So the partition begins as after a recovery whose base has had all epochs of that log. */
static void await_log_report(struct fsm_step *s, const struct uuid *id, int32_t partition)
{
    struct partition_image p = *topic_partition(image_topic_by_id(s->after, id), partition);

    p.leader_recovery = LEADER_RECOVERING;
    p.first_lost_epoch = p.jumped_epoch = p.leader_epoch;
    image_put_partition(s->after, id, partition, &p);
}

/* ---- CreateTopics ---- */

/* A checked manual assignment by partition: it may come in any order. Freed by the caller. */
static const MetaCreateTopics__Topic__ManualAssignment **manual_by_partition(
    const MetaCreateTopics__Topic *t)
{
    const MetaCreateTopics__Topic__ManualAssignment **list = xcalloc(t->n_manual + 1, sizeof *list);

    for (size_t i = 0; i < t->n_manual; i++)
        list[t->manual[i]->partition] = t->manual[i];
    return list;
}

static bool check_manual(struct fsm_step *s, const MetaCreateTopics__Topic *t,
                         MetaItemOutcome *item)
{
    uint8_t *seen;
    int32_t factor = 0, missing = 0;
    struct errmsg why;

    if (t->replication_factor != -1) {
        item_set(item, ERR_INVALID_REQUEST,
                 "A manual partition assignment was specified, but replication factor was not set "
                 "to -1.");
        return false;
    }
    if (t->num_partitions != -1) {
        item_set(item, ERR_INVALID_REQUEST,
                 "A manual partition assignment was specified, but numPartitions was not set to "
                 "-1.");
        return false;
    }
    seen = xcalloc(t->n_manual, 1);
    for (size_t i = 0; i < t->n_manual; i++) {
        const MetaCreateTopics__Topic__ManualAssignment *m = t->manual[i];
        bool in_range = m->partition >= 0 && (size_t)m->partition < t->n_manual;

        if (in_range && seen[m->partition]) {
            item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                     "Found multiple manual partition assignments for partition %d", m->partition);
            goto fail;
        }
        if (assignment_is_bad(s, m->replicas, m->n_replicas, factor, &why) ||
            (!fsm_origin_ignores_cordons(s, t) &&
             assignment_adds_cordoned(s, NULL, m->replicas, m->n_replicas, &why))) {
            item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT, "%s", why.text);
            goto fail;
        }
        factor = (int32_t)m->n_replicas;
        if (!any_active(s, m->replicas, m->n_replicas)) {
            item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                     "All brokers specified in the manual partition assignment for partition %d "
                     "are fenced or in controlled shutdown.",
                     m->partition);
            goto fail;
        }
        if (in_range)
            seen[m->partition] = 1;
        else
            missing++;
    }
    if (missing > 0) {
        item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                 "partitions should be a consecutive 0-based integer sequence");
        goto fail;
    }
    free(seen);
    return true;

fail:
    free(seen);
    return false;
}

static bool check_placed(struct fsm_step *s, const MetaCreateTopics__Topic *t,
                         MetaItemOutcome *item)
{
    int32_t factor = t->resolved_replication_factor;

    if (t->replication_factor < -1 || t->replication_factor == 0) {
        item_set(item, ERR_INVALID_REPLICATION_FACTOR,
                 "Replication factor must be larger than 0, or -1 to use the default value.");
        return false;
    }
    if (t->num_partitions < -1 || t->num_partitions == 0) {
        item_set(item, ERR_INVALID_PARTITIONS,
                 "Number of partitions was set to an invalid non-positive value.");
        return false;
    }
    if (t->placement_error != 0) {
        item_set(item, (enum err)t->placement_error, "%s", proto_view(t->placement_message).ptr);
        return false;
    }
    if (t->n_assignments == 0) {
        item_set(item, ERR_INVALID_REQUEST, "The topic was not placed.");
        return false;
    }
    for (size_t i = 0; i < t->n_assignments; i++) {
        if (factor <= 0 || placement_is_stale(s, t->assignments[i], (size_t)factor)) {
            item_set(item, ERR_NOT_CONTROLLER, "The brokers have changed meanwhile; try again.");
            return false;
        }
        if (!any_active(s, t->assignments[i]->replicas, t->assignments[i]->n_replicas)) {
            item_set(item, ERR_INVALID_REPLICATION_FACTOR,
                     "Unable to replicate the partition %d time(s): All brokers are currently "
                     "fenced or in controlled shutdown.",
                     factor);
            return false;
        }
    }
    return true;
}

static bool check_name(struct fsm_step *s, struct str name, MetaItemOutcome *item)
{
    struct errmsg why;
    struct str other;

    if (topic_name_is_bad(name, &why)) {
        item_set(item, ERR_INVALID_TOPIC_EXCEPTION, "%s", why.text);
        return false;
    }
    /* Kafka's log of the metadata; ours is no topic, and the name must not suggest one. */
    if (str_eq_lit(name, "__cluster_metadata")) {
        item_set(item, ERR_INVALID_REQUEST, "Creation of internal topic %.*s is prohibited.",
                 STR_ARG(name));
        return false;
    }
    if (image_topic(s->after, name) != NULL) {
        item_set(item, ERR_TOPIC_ALREADY_EXISTS, "Topic '%.*s' already exists.", STR_ARG(name));
        return false;
    }
    other = image_colliding_topic(s->after, name);
    if (!str_is_null(other)) {
        item_set(item, ERR_INVALID_TOPIC_EXCEPTION,
                 "Topic '%.*s' collides with existing topic: %.*s", STR_ARG(name), STR_ARG(other));
        return false;
    }
    return true;
}

static bool check_budget(const struct fsm_step *s, int64_t bytes, MetaItemOutcome *item)
{
    if (budget_allows(s->after, BUDGET_TOPICS, bytes))
        return true;
    item_set(item, ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
    return false;
}

static int64_t new_topic_usage(const struct image *image, const MetaCreateTopics__Topic *t,
                               size_t partitions, int32_t factor)
{
    struct str name = proto_view(t->name);
    int64_t bytes = usage_of_topic(name) + usage_of_config(name, STR_EMPTY) +
                    (int64_t)partitions * usage_of_partition(factor);

    for (size_t i = 0; i < t->n_configs; i++)
        bytes += usage_of_config(proto_view(t->configs[i]->key), proto_view(t->configs[i]->value));
    return bytes + (t->origin != NULL
                        ? usage_of_origin((int64_t)partitions, fsm_kept_stores_lineage(image))
                        : 0);
}

static void create_topic(struct fsm_step *s, const MetaCreateTopics *c,
                         const MetaCreateTopics__Topic *t, const struct topic_readers *readers,
                         MetaItemOutcome *item)
{
    struct str name = proto_view(t->name);
    size_t partitions = t->n_manual > 0 ? t->n_manual : t->n_assignments;
    const MetaCreateTopics__Topic__ManualAssignment **manual;
    struct errmsg why;
    struct uuid id;
    int32_t factor;
    int16_t min_isr;

    proto_set_str(&item->name, name);
    if (!check_name(s, name, item) || !fsm_link_admits_topic(s, t, item))
        return;
    if (t->n_configs > CONFIGS_PER_TOPIC_MAX) {
        item_set(item, ERR_INVALID_CONFIG, "Too many configs");
        return;
    }
    if (!(t->n_manual > 0 ? check_manual(s, t, item) : check_placed(s, t, item)))
        return;
    if (!proto_uuid(&t->topic_id, &id) || uuid_is_zero(&id) ||
        image_topic_by_id(s->after, &id) != NULL) {
        item_set(item, ERR_INVALID_REQUEST, "The topic has no id of its own.");
        return;
    }
    factor = (int32_t)(t->n_manual > 0 ? t->manual[0]->n_replicas : t->assignments[0]->n_replicas);
    if (s->link == NULL &&
        !topic_policy_admits_topic(s->after, t, (int32_t)partitions, factor, &why)) {
        item_set(item, ERR_POLICY_VIOLATION, "%s", why.text);
        return;
    }
    if (!fsm_origin_admits_topic(s, t, item) ||
        !fsm_tier_admits_topic(s, t, &id, partitions, item) ||
        !check_budget(s,
                      new_topic_usage(s->after, t, partitions, factor) +
                          fsm_tier_topic_usage(s, t, partitions),
                      item) ||
        !topic_readers_fit(readers, s->after, name, (int32_t)partitions, item))
        return;

    image_put_topic(s->after, &id, name, s->index);
    image_set_topic_growth(s->after, &id, factor_growth_of_new_topic(s->after, c, t, factor));
    step_topic_changed(s, &id);
    for (size_t i = 0; i < t->n_configs; i++)
        image_put_config(s->after, CONFIG_TOPIC, name, proto_view(t->configs[i]->key),
                         proto_view(t->configs[i]->value));
    if (t->n_configs > 0)
        step_config_changed(s, CONFIG_TOPIC, name);
    min_isr = effective_min_isr(s->after, name, factor);
    manual = manual_by_partition(t);
    for (size_t p = 0; p < partitions; p++) {
        int32_t epoch = t->n_manual > 0 ? MAX(manual[p]->leader_epoch, 0) : 0;

        add_partition(s, &id, t->n_manual > 0 ? manual[p]->replicas : t->assignments[p]->replicas,
                      (size_t)factor, fsm_tier_first_epoch(t, p, epoch), min_isr, name);
        if (t->may_lack_end && factor == 1) /* A recovering leader is alone in its ISR. */
            await_log_report(s, &id, (int32_t)p);
    }
    free(manual);
    fsm_link_on_topic(s, t, &id);
    fsm_tier_on_topic(s, t, &id);
    topic_readers_start(readers, s, name, 0);
    fsm_origin_on_topic(s, t, &id);
    proto_set_bytes(&item->topic_id, id.b, sizeof id.b);
    item->partition_count = (int32_t)partitions;
    item->replication_factor = factor;
}

MetaOutcome *fsm_create_topics(struct fsm_step *s, const MetaCreateTopics *c)
{
    MetaOutcome *o;
    size_t partitions = 0;

    for (size_t i = 0; i < c->n_topics; i++) {
        partitions +=
            c->topics[i]->n_manual > 0 ? c->topics[i]->n_manual : c->topics[i]->n_assignments;
        if (c->topics[i]->placement_error == ERR_POLICY_VIOLATION ||
            partitions > COMMAND_PARTITIONS_MAX)
            return outcome_new(ERR_POLICY_VIOLATION,
                               "Excessively large number of partitions per request.");
    }

    struct topic_readers *readers = topic_readers_of_creation(s->after, c);

    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_topics);
    for (size_t i = 0; i < c->n_topics; i++)
        create_topic(s, c, c->topics[i], readers, o->items[i]);
    topic_readers_free(readers);
    return o;
}

/* ---- DeleteTopics ---- */

static void delete_topic(struct fsm_step *s, const MetaDeleteTopics *c,
                         const MetaDeleteTopics__Topic *in, MetaItemOutcome *item)
{
    struct str by_name = proto_view(in->name);
    const struct topic_image *t = NULL;
    struct uuid id = {0};

    proto_set_str(&item->name, by_name);
    if (by_name.len > 0) {
        t = image_topic(s->after, by_name);
        if (t == NULL) {
            item_set(item, ERR_UNKNOWN_TOPIC_OR_PARTITION,
                     "This server does not host this topic-partition.");
            return;
        }
    } else {
        if (!proto_uuid(&in->topic_id, &id) || uuid_is_zero(&id)) {
            item_set(item, ERR_INVALID_REQUEST, "Neither topic name nor id were specified.");
            return;
        }
        proto_set_bytes(&item->topic_id, id.b, sizeof id.b);
        t = image_topic_by_id(s->after, &id);
        if (t == NULL) {
            item_set(item, ERR_UNKNOWN_TOPIC_ID, "This server does not host this topic ID.");
            return;
        }
    }
    id = t->id;
    proto_set_str(&item->name, t->name);
    proto_set_bytes(&item->topic_id, id.b, sizeof id.b);
    if (!fsm_kept_admits_deletion(s, t, c, item))
        return;
    item->partition_count = t->partition_count;
    step_topic_changed(s, &id);
    fsm_kept_on_topic_deletion(s, t, c);
    /* Its configs go with it: a topic of the same name later is another topic [H19]. */
    image_remove_config_resource(s->after, CONFIG_TOPIC, t->name);
    step_config_changed(s, CONFIG_TOPIC, t->name);
    if (!MUTANT(51)) /* no leader would ever retire its due markers */
        txn_table_remove_topic(image_edit_txns(s->after), &id);
    fsm_link_on_topic_deletion(s, t);
    link_table_remove_mirror(image_edit_links(s->after), &id);
    share_table_remove_topic(image_edit_shares(s->after), id);
    fsm_tier_on_topic_deletion(s, t);
    image_remove_topic(s->after, &id);
    if (image_feature(s->after, "fluxmq.version") >= DELETED_TOPICS_LEVEL)
        image_add_deleted_topic(s->after, &id);
    fsm_kept_after_topic_deletion(s, &id, c);
}

MetaOutcome *fsm_delete_topics(struct fsm_step *s, const MetaDeleteTopics *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, c->n_topics);
    for (size_t i = 0; i < c->n_topics; i++)
        delete_topic(s, c, c->topics[i], o->items[i]);
    fsm_kept_apply_limits(s->after);
    return o;
}

/* ---- CreatePartitions ---- */

static bool check_growth(const struct topic_image *t, const MetaCreatePartitions__Topic *in,
                         MetaItemOutcome *item)
{
    int32_t now = t->partition_count;

    if (in->count == now) {
        item_set(item, ERR_INVALID_PARTITIONS, "Topic already has %d partition(s).", now);
        return false;
    }
    if (in->count < now) {
        item_set(item, ERR_INVALID_PARTITIONS,
                 "The topic %.*s currently has %d partition(s); %d would not be an increase.",
                 STR_ARG(t->name), now, in->count);
        return false;
    }
    if (in->count - now > COMMAND_PARTITIONS_MAX) {
        item_set(item, ERR_POLICY_VIOLATION, "Excessively large number of partitions per request.");
        return false;
    }
    if (in->has_manual && in->n_manual != (size_t)(in->count - now)) {
        item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                 "Attempted to add %d additional partition(s), but only %zu assignment(s) were "
                 "specified.",
                 in->count - now, in->n_manual);
        return false;
    }
    return true;
}

/* The assignment for partition `p` of the topic; NULL when the command has none. */
static const MetaAssignment *growth_of(const MetaCreatePartitions__Topic *in, int32_t now,
                                       int32_t p)
{
    if (in->has_manual)
        return in->manual[p - now];
    if (p < in->first_partition || (size_t)(p - in->first_partition) >= in->n_assignments)
        return NULL;
    return in->assignments[p - in->first_partition];
}

static bool check_growth_replicas(struct fsm_step *s, const struct topic_image *t,
                                  const MetaCreatePartitions__Topic *in, int32_t factor,
                                  MetaItemOutcome *item)
{
    struct errmsg why;

    if (!in->has_manual && in->placement_error != 0) {
        item_set(item, (enum err)in->placement_error, "%s", proto_view(in->placement_message).ptr);
        return false;
    }
    for (int32_t p = t->partition_count; p < in->count; p++) {
        const MetaAssignment *a = growth_of(in, t->partition_count, p);

        if (in->has_manual &&
            (assignment_is_bad(s, a->replicas, a->n_replicas, factor, &why) ||
             assignment_adds_cordoned(s, NULL, a->replicas, a->n_replicas, &why))) {
            item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT, "%s", why.text);
            return false;
        }
        if (a == NULL || placement_is_stale(s, a, (size_t)factor)) {
            item_set(item, ERR_NOT_CONTROLLER, "The brokers have changed meanwhile; try again.");
            return false;
        }
        if (any_active(s, a->replicas, a->n_replicas))
            continue;
        if (in->has_manual)
            item_set(item, ERR_INVALID_REPLICA_ASSIGNMENT,
                     "All brokers specified in the manual partition assignment for partition %d "
                     "are fenced or in controlled shutdown.",
                     p);
        else
            item_set(item, ERR_INVALID_REPLICATION_FACTOR,
                     "Unable to replicate the partition %d time(s): All brokers are currently "
                     "fenced or in controlled shutdown.",
                     factor);
        return false;
    }
    return true;
}

static int64_t new_partition_usage(const struct fsm_step *s, const struct uuid *id, int32_t factor)
{
    bool is_tiered = tier_table_topic(image_tiers(s->after), id) != NULL;

    return usage_of_partition(factor) + (is_tiered ? TIER_PARTITION_BYTES : 0);
}

static void create_partitions(struct fsm_step *s, const MetaCreatePartitions__Topic *in,
                              const struct topic_readers *readers, MetaItemOutcome *item)
{
    struct str name = proto_view(in->name);
    const struct topic_image *t = image_topic(s->after, name);
    struct errmsg why;
    int32_t factor, now;
    int16_t min_isr;
    struct uuid id;

    proto_set_str(&item->name, name);
    if (t == NULL) {
        item_set(item, ERR_UNKNOWN_TOPIC_OR_PARTITION,
                 "This server does not host this topic-partition.");
        return;
    }
    if (!fsm_link_admits_growth(s, t, item) || !check_growth(t, in, item))
        return;
    if (s->link == NULL && !topic_policy_admits_partitions(s->after, in->count, &why)) {
        item_set(item, ERR_POLICY_VIOLATION, "%s", why.text);
        return;
    }
    id = t->id;
    now = t->partition_count;
    CHECK(now > 0);
    factor = partition_replication_factor(topic_partition(t, 0));
    if (!check_growth_replicas(s, t, in, factor, item) ||
        !check_budget(s, (in->count - now) * new_partition_usage(s, &id, factor), item) ||
        !topic_readers_fit(readers, s->after, name, in->count - now, item))
        return;
    min_isr = effective_min_isr(s->after, name, factor);

    /* Lost metadata may have had these partitions too, under the same topic id (Q37). */
    const struct partition_image *first = topic_partition(t, 0);
    int32_t epoch =
        recovery_raises_epochs_of(s->after, first) && !MUTANT(228) ? first->leader_epoch : 0;

    for (int32_t p = now; p < in->count; p++) {
        const MetaAssignment *a = growth_of(in, now, p);

        add_partition(s, &id, a->replicas, a->n_replicas, epoch, min_isr, name);
        if (epoch > 0 && image_is_recently_recovered(s->after) && !MUTANT(782))
            note_lost_log(s, &id, p);
    }
    topic_readers_start(readers, s, name, now);
    proto_set_bytes(&item->topic_id, id.b, sizeof id.b);
    item->partition_count = in->count;
    item->replication_factor = factor;
}

MetaOutcome *fsm_create_partitions(struct fsm_step *s, const MetaCreatePartitions *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);
    struct topic_readers *readers = topic_readers_of_growth(s->after, c);

    outcome_set_items(o, c->n_topics);
    for (size_t i = 0; i < c->n_topics; i++)
        create_partitions(s, c->topics[i], readers, o->items[i]);
    topic_readers_free(readers);
    return o;
}
