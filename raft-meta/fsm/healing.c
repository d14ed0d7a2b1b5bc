#include "raft-meta/fsm/healing.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/factor_growth.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/kept_table.h"

#define MANY_BROKERS_SHARE 5 /* several, and more than a fifth */

static const struct {
    const char *name, *text;
} REASONS[MOVE_REASONS] = {
    [MOVE_BY_OPERATOR] = {"other", "for another reason"},
    [MOVE_FOR_GONE_BROKER] = {"gone_broker", "to replace a broker that is gone"},
    [MOVE_FOR_LOST_REPLICA] = {"lost_replica", "to replace a replica that stays out of sync"},
    [MOVE_FOR_FULL_DISK] = {"full_disk", "to relieve a disk that is filling"},
    [MOVE_FOR_RACKS] = {"racks", "to spread the replicas over the racks"},
    [MOVE_FOR_BYTES] = {"bytes", "to even out the disks"},
    [MOVE_FOR_TRAFFIC] = {"traffic", "to even out the leaders' traffic"},
    [MOVE_FOR_COUNTS] = {"counts", "to even out the numbers of replicas and leaders"},
    [MOVE_FOR_FACTOR] = {"factor", "to raise an automatic replication factor"},
};

const char *move_reason_name(int reason)
{
    return REASONS[reason > 0 && reason < MOVE_REASONS ? reason : 0].name;
}

const char *move_reason_text(int reason)
{
    return REASONS[reason > 0 && reason < MOVE_REASONS ? reason : 0].text;
}

/* ---- configs ---- */

/* A string is checked without the spaces around it, but stored with them. */
static struct str trimmed(struct str s)
{
    while (s.len > 0 && (uint8_t)s.ptr[s.len - 1] <= ' ')
        s.len--;
    while (s.len > 0 && (uint8_t)s.ptr[0] <= ' ')
        s = (struct str){s.ptr + 1, s.len - 1};
    return s;
}

static struct str cluster_value(const struct image *i, const char *key)
{
    struct str value;

    return image_config_get(i, CONFIG_BROKER, STR_EMPTY, str_from(key), &value) ? trimmed(value)
                                                                                : STR_EMPTY;
}

enum healing_mode healing_mode_of(const struct image *i, struct str value)
{
    value = trimmed(value);
    if (image_feature(i, "fluxmq.version") < HEALING_LEVEL || str_eq_lit(value, "off"))
        return HEALING_OFF;
    return str_eq_lit(value, "on") ? HEALING_ON : HEALING_REPORT;
}

bool healing_mode_allows(enum healing_mode mode, int reason)
{
    return mode == HEALING_ON || (mode == HEALING_REPORT && reason == MOVE_FOR_FACTOR);
}

bool healing_is_stopped(const struct image *before, const struct image *after)
{
    struct str value = cluster_value(after, HEALING_KEY);

    return !str_eq(value, cluster_value(before, HEALING_KEY)) && !str_eq_lit(value, "on") &&
           !MUTANT(502);
}

bool healing_is_pinned(const struct image *i, struct str topic)
{
    struct str value;

    return image_config_get(i, CONFIG_TOPIC, topic, STR_LIT(HEALING_PINNED_KEY), &value) &&
           str_eq_lit(value, "true") && !MUTANT(500);
}

/* ---- outages (HL3, HL4) ---- */

static bool is_away(const struct image *i, const struct broker_image *b)
{
    return b->fenced && !b->controller_only &&
           (!maintenance_has(maintenance_nodes(i), b->id) || MUTANT(503));
}

bool healing_broker_is_gone(const struct image *i, int32_t node, int64_t now_ms, int64_t timeout_ms)
{
    const struct broker_image *b = image_broker(i, node);

    return b == NULL || (is_away(i, b) && (now_ms - b->state_ms >= timeout_ms || MUTANT(505)));
}

/* Brokers that have failed, and still have replicas. Those that were replaced do not count. */
struct outage {
    const struct healing_absence *lost;
    int32_t lost_count, others;
    const char *verb, *remedy;
};

/* Moves the holders of replicas of `t` to the front of `away`, and returns how many are there. */
static int32_t find_holders(struct healing_absence *away, int32_t count, int32_t found,
                            const struct topic_image *t)
{
    for (int32_t index = 0; index < t->partition_count; index++) {
        const struct partition_image *p = topic_partition(t, index);

        for (int32_t k = found; p->isr_count < p->replica_count && k < count; k++) {
            struct healing_absence a = away[k];

            if (!contains(p->replicas, p->replica_count, a.broker->id))
                continue;
            away[k] = away[found];
            away[found++] = a;
        }
    }
    return found;
}

/* `away` must have space for all brokers. */
static struct outage outage_of(const struct image *i, struct healing_absence *away)
{
    struct outage o = {.lost = away, .verb = "vanished", .remedy = "start"};
    int32_t count = 0;

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        if (is_away(i, b))
            away[count++] = (struct healing_absence){b, b->state_ms};
        else
            o.others += !b->controller_only;
    }
    for (const struct topic_image *t = image_topic_next(i, STR_NULL);
         t != NULL && count > 1 && o.lost_count < count; t = image_topic_next(i, t->name))
        o.lost_count = find_holders(away, count, o.lost_count, t);
    return o;
}

static bool is_lost(const struct outage *o, const struct broker_image *b)
{
    for (int32_t k = 0; k < o->lost_count; k++)
        if (o->lost[k].broker->id == b->id)
            return true;
    return false;
}

static bool rack_is_down(const struct image *i, const struct outage *o, struct str rack)
{
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (!b->fenced && !b->controller_only && str_eq(b->rack, rack) && !is_lost(o, b))
            return false;
    return rack.len > 0;
}

/* Brokers fail together if one fails before the timeout of the `first` is over. */
static bool begins_mass_outage(const struct image *i, const struct outage *o,
                               const struct healing_absence *first, int64_t timeout_ms,
                               struct errmsg *why)
{
    int32_t together = 0, in_rack = 0, all = o->lost_count + o->others;

    for (int32_t k = 0; k < o->lost_count; k++) {
        int64_t later_ms = o->lost[k].since_ms - first->since_ms;

        if (later_ms < 0 || later_ms > timeout_ms)
            continue;
        together++;
        in_rack += str_eq(o->lost[k].broker->rack, first->broker->rack);
    }
    if (in_rack > 1 && rack_is_down(i, o, first->broker->rack)) {
        errmsg_set(why, "the whole rack of node %d has %s; %s those brokers, or decommission them",
                   first->broker->id, o->verb, o->remedy);
        return true;
    }
    errmsg_set(why, "%d of %d brokers have %s together; %s those brokers, or decommission them",
               together, all, o->verb, o->remedy);
    return together > 1 && together * MANY_BROKERS_SHARE > all;
}

static bool is_mass_outage(const struct image *i, const struct outage *o, int64_t timeout_ms,
                           struct errmsg *why)
{
    for (int32_t k = 0; k < o->lost_count; k++)
        if (begins_mass_outage(i, o, &o->lost[k], timeout_ms, why))
            return !MUTANT(501);
    return false;
}

bool healing_is_mass_failure(const struct image *i, const struct healing_absence *all,
                             int32_t count, int64_t timeout_ms, struct errmsg *why)
{
    struct outage o = {
        .lost = all, .lost_count = count, .verb = "fallen out of sync", .remedy = "repair"};

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        o.others += !b->controller_only && !is_away(i, b) && !is_lost(&o, b);
    return is_mass_outage(i, &o, timeout_ms, why);
}

/* A topic that `fluxmq topic restore` has brought back says nothing about the other topics. */
static bool awaits_recovery(const struct image *i)
{
    bool skips_restored = image_feature(i, "fluxmq.version") >= HEALING_BESIDE_RESTORE_LEVEL;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL);
         t != NULL && image_lost_partition_count(i) > 0; t = image_topic_next(i, t->name))
        for (int32_t index = 0; index < t->partition_count; index++)
            if (partition_awaits_recovery(topic_partition(t, index)) &&
                !(skips_restored && kept_pending_origin(i, t, index) != NULL))
                return true;
    return false;
}

bool healing_must_wait(const struct image *i, int64_t timeout_ms, struct errmsg *why)
{
    if (str_eq_lit(cluster_value(i, "log.cleanup.paused"), "true")) {
        errmsg_set(why, "a restore is in progress for as long as log.cleanup.paused is true");
        return true;
    }
    if (awaits_recovery(i)) {
        errmsg_set(why,
                   "a restore is in progress, and a partition still waits for its first leader");
        return true;
    }

    struct healing_absence *away = xcalloc((size_t)image_broker_count(i) + 1, sizeof *away);
    struct outage o = outage_of(i, away);
    bool waits = is_mass_outage(i, &o, timeout_ms, why);

    free(away);
    return waits;
}

/* ---- probation (HL9) ---- */

static bool has_stayed_up(const struct broker_image *b, int64_t now_ms, int64_t timeout_ms)
{
    return b != NULL && !b->controller_only && !b->fenced && !b->in_controlled_shutdown &&
           now_ms - b->state_ms >= timeout_ms;
}

bool healing_is_on_probation(const struct image *i, int32_t node, int64_t now_ms,
                             int64_t timeout_ms)
{
    if (has_stayed_up(image_broker(i, node), now_ms, timeout_ms) || MUTANT(637))
        return false;
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (has_stayed_up(b, now_ms, timeout_ms))
            return true;
    return false;
}

static bool moves_onto_probation(const struct image *i, const struct partition_image *p,
                                 const MetaAlterReassignments__Item *in, int64_t timeout_ms)
{
    bool adds = false;

    for (size_t k = 0; k < in->n_replicas; k++) {
        if (!healing_is_on_probation(i, in->replicas[k], image_time_ms(i), timeout_ms))
            return false;
        adds = adds || !contains(p->replicas, p->replica_count, in->replicas[k]);
    }
    return adds;
}

/* ---- moves ---- */

bool healing_may_cancel(const struct partition_image *p)
{
    for (int16_t k = 0; k < p->adding_count; k++)
        if (contains(p->isr, p->isr_count, p->adding[k]) ||
            contains(p->elr, p->elr_count, p->adding[k]) ||
            contains(p->last_known_elr, p->last_known_elr_count, p->adding[k]))
            return false;
    return p->move_reason != MOVE_BY_OPERATOR && p->leader >= 0;
}

bool healing_may_go_on(const struct image *i, const struct topic_image *t,
                       const struct partition_image *p)
{
    struct str maintenance = maintenance_nodes(i);

    for (int16_t k = 0; k < p->replica_count; k++)
        if (maintenance_has(maintenance, p->replicas[k]) &&
            (contains(p->adding, p->adding_count, p->replicas[k]) ||
             contains(p->removing, p->removing_count, p->replicas[k])))
            return false;
    return !healing_is_pinned(i, t->name);
}

bool healing_admits_command(const struct image *i, const MetaHealing *h, struct errmsg *why)
{
    struct str value = cluster_value(i, HEALING_KEY);
    bool is_on = value.len > 0 ? str_eq_lit(value, "on") : h->is_on_by_file;

    if (h->reason == MOVE_BY_OPERATOR)
        return true;
    if (h->reason >= MOVE_REASONS || h->broker_timeout_ms < 0)
        errmsg_set(why, "the reason or the timeout is invalid");
    else if (!healing_mode_allows(is_on ? HEALING_ON : healing_mode_of(i, value), (int)h->reason))
        errmsg_set(why, HEALING_KEY " is not on");
    else
        return !healing_must_wait(i, h->broker_timeout_ms, why);
    return false;
}

static const char *refuses_target(const struct image *i, const struct partition_image *p,
                                  const MetaAlterReassignments__Item *in, const MetaHealing *h)
{
    struct str maintenance = maintenance_nodes(i);
    int16_t count = (int16_t)in->n_replicas;
    bool has_probation = image_feature(i, "fluxmq.version") >= PROBATION_LEVEL;
    bool replaces = h->reason <= MOVE_FOR_LOST_REPLICA;

    if (has_probation && !replaces && h->reason != MOVE_FOR_FACTOR &&
        moves_onto_probation(i, p, in, h->broker_timeout_ms))
        return "All replicas would be on brokers that have only just started.";
    for (int16_t k = 0; k < count; k++)
        if (!contains(p->replicas, p->replica_count, in->replicas[k]) &&
            (!broker_is_active(i, in->replicas[k]) ||
             maintenance_has(maintenance, in->replicas[k])))
            return "A new replica's broker is down or in maintenance.";
    for (int16_t k = 0; k < p->replica_count; k++) {
        int32_t node = p->replicas[k];

        if (contains(in->replicas, count, node))
            continue;
        if (maintenance_has(maintenance, node) && !MUTANT(503))
            return "A replica that would be removed is in maintenance.";
        if (has_probation && replaces)
            continue; /* a broker in a crash loop is never fenced for long (HL4) */
        if (!broker_is_active(i, node) && !contains(p->removing, p->removing_count, node) &&
            !healing_broker_is_gone(i, node, image_time_ms(i), h->broker_timeout_ms))
            return "A replica that would be removed has not been down for long enough.";
    }
    return NULL;
}

const char *healing_refuses_item(const struct image *i, const struct topic_image *t,
                                 const MetaAlterReassignments__Item *in, const MetaHealing *h)
{
    const struct partition_image *p = topic_partition(t, in->partition);

    if (p->partition_epoch != in->partition_epoch)
        return "The partition has changed since the plan.";
    if (in->cancel || h->reason == MOVE_BY_OPERATOR)
        return in->cancel && healing_may_cancel(p) ? NULL : "Healing may not cancel this move.";
    if (p->adding_count + p->removing_count > 0 && p->move_reason == MOVE_BY_OPERATOR)
        return "An operator is moving the partition.";
    if (healing_is_pinned(i, t->name))
        return "The topic is pinned.";
    if (p->leader < 0 || p->leader_recovery != LEADER_RECOVERED)
        return "The partition has no leader.";
    if (h->reason != MOVE_FOR_FACTOR && in->n_replicas != (size_t)partition_replication_factor(p))
        return "The replication factor would change.";

    const char *refusal = h->reason == MOVE_FOR_FACTOR ? factor_growth_refuses(i, t, in) : NULL;

    return refusal != NULL ? refusal : refuses_target(i, p, in, h);
}
