#include "broker/replicas/repair_rules.h"

#include "broker/config/config_keys.h"
#include "broker/context/node_context.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm.h"
#include "storage/log/log_damage.h"

const struct partition_image *repair_rules_partition(const struct node *n, const struct image *i,
                                                     const struct log_identity *id)
{
    const struct topic_image *t = image_topic_by_id(i, &id->topic_id);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;

    return p != NULL && replica_directory(p, n->config->node_id) != NULL ? p : NULL;
}

bool repair_rules_is_listed(const struct node *n, const struct image *i,
                            const struct log_identity *id)
{
    const struct partition_image *p = repair_rules_partition(n, i, id);

    for (int16_t k = 0; p != NULL && k < p->offline_count; k++) {
        if (p->offline[k] == n->config->node_id)
            return node_is_registered(n, i);
    }
    return false;
}

bool repair_rules_apply(const struct node *n, const struct image *i,
                        const struct partition_image *p)
{
    return p->replica_count > 1 && image_feature(i, "fluxmq.version") >= REPAIR_LEVEL &&
           str_eq_nocase(config_trim(config_value(n->config, i, "replica.repair.enable")), "true");
}

bool repair_rules_cover(struct node *n, const struct log *l)
{
    struct image *i = image_slot_acquire(&n->images);
    const struct partition_image *p = repair_rules_partition(n, i, log_identity(l));
    bool applies =
        log_is_damaged(l) && !log_has_damaged_tail(l) && p != NULL && repair_rules_apply(n, i, p);

    image_unref(i);
    return applies;
}

/* Without a leader, a truncation can take acknowledged records from the partition. So it obeys the
 * configs of the last-known election, which follows it. */
int32_t repair_rules_witness(const struct node *n, const struct image *i,
                             const struct partition_image *p, const struct repair_search *s)
{
    if (p->leader >= 0)
        return p->leader != n->config->node_id ? p->leader : -1;
    if (!partition_is_lost(p) || !s->has_place ||
        str_eq_lit(config_value(n->config, NULL, "unclean.recovery.strategy"), "none") ||
        (s->has_silent &&
         s->waited_ms < config_number(n->config, NULL, "unclean.recovery.wait.ms")))
        return -1;
    for (int16_t k = 0; k < p->replica_count; k++) {
        if (p->replicas[k] != n->config->node_id && replica_is_live(i, p, p->replicas[k]))
            return p->replicas[k];
    }
    return -1;
}

bool repair_rules_gives_up_tail(const struct node *n, int64_t waited_ms)
{
    return waited_ms >= config_number(n->config, NULL, "unclean.recovery.wait.ms");
}

bool repair_rules_may_be_last_copy(const struct partition_image *p)
{
    return p->isr_count + p->elr_count == 0;
}

uint64_t repair_rules_pause_ns(const struct node *n, const struct image *i,
                               const struct partition_image *p, uint64_t bytes)
{
    if (p->leader < 0 || p->isr_count < p->effective_min_isr)
        return 0; /* producers wait for this repair */
    return bytes * UINT64_C(1000000000) /
           (uint64_t)config_number(n->config, i, "replica.repair.bytes.per.second");
}
