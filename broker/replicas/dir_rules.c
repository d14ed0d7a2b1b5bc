#include "broker/replicas/dir_rules.h"

#include "broker/config/config_cordon.h"
#include "broker/replicas/repair_rules.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/recovery.h"
#include "storage/dir/log_late.h"
#include "storage/dir/log_placement.h"

bool dir_rules_apply(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= DIRECTORY_MOVES_LEVEL;
}

bool dir_rules_is_target(const struct node *n, const struct image *i, int index)
{
    struct placement_view v = log_placement_view(n->logs, index);

    return !v.is_offline && !config_is_cordoned(n->config, i, index) &&
           directory_state_of(image_broker(i, n->config->node_id), &v.id) == DIRECTORY_HEALTHY;
}

bool dir_rules_all_cordoned(const struct node *n, const struct image *i)
{
    bool has_cordoned = false;

    for (int k = 0; k < log_manager_dir_count(n->logs); k++) {
        if (config_is_cordoned(n->config, i, k))
            has_cordoned = true;
        else if (!log_placement_view(n->logs, k).is_offline)
            return false;
    }
    return has_cordoned;
}

bool dir_rules_owes_cordon(const struct node *n, const struct image *i)
{
    const struct broker_image *me = image_broker(i, n->config->node_id);

    return me != NULL && me->is_cordoned != dir_rules_all_cordoned(n, i);
}

bool dir_rules_is_electable(const struct partition_image *p, int32_t node_id)
{
    bool member = false;

    for (int r = 0; r < p->isr_count; r++)
        member = member || p->isr[r] == node_id;
    for (int r = 0; r < p->elr_count; r++)
        member = member || p->elr[r] == node_id;
    return member;
}

bool dir_rules_is_adding(const struct partition_image *p, int32_t node_id)
{
    for (int r = 0; r < p->adding_count; r++)
        if (p->adding[r] == node_id)
            return true;
    return false;
}

bool dir_rules_may_remake(const struct node *n, const struct image *i,
                          const struct log_identity *id)
{
    const struct partition_image *p = repair_rules_partition(n, i, id);

    if (p == NULL || p->leader < 0 || !node_is_registered(n, i) ||
        dir_rules_is_electable(p, n->config->node_id) || !repair_rules_apply(n, i, p))
        return false;

    struct log *l = log_manager_find(n->logs, &id->topic_id, id->partition);

    if (l == NULL)
        return log_manager_late_path(n->logs) == NULL; /* LD2 */

    bool is_offline = log_offline_reason(l) != NULL;

    log_unref(l);
    return is_offline && repair_rules_is_listed(n, i, id);
}

bool dir_rules_is_assigned(const struct node *n, const struct image *i, const struct log *l)
{
    const struct partition_image *p = repair_rules_partition(n, i, log_identity(l));
    struct placement_view v = log_placement_view(n->logs, log_directory_index(log_directory(l)));

    return p != NULL && uuid_eq(replica_directory(p, n->config->node_id), &v.id);
}

static int open_index_of(const struct node *n, const struct uuid *directory)
{
    for (int k = 0; k < log_manager_dir_count(n->logs); k++) {
        struct placement_view v = log_placement_view(n->logs, k);

        if (!v.is_offline && uuid_eq(&v.id, directory))
            return k;
    }
    return -1;
}

bool dir_rules_awaits_late_dir(const struct node *n, const struct partition_image *p,
                               const struct log_identity *id, bool is_new)
{
    const struct uuid *assigned = replica_directory(p, n->config->node_id);
    bool is_unplaced = late_directory_is_unplaced(assigned);
    bool has_late = log_manager_late_path(n->logs) != NULL;

    if ((!has_late && !is_unplaced) || MUTANT(642))
        return false;

    struct log *l = log_manager_find(n->logs, &id->topic_id, id->partition);
    int found = l != NULL ? log_directory_index(log_directory(l)) : -1;
    int index = open_index_of(n, assigned);

    if (l != NULL)
        log_unref(l);
    /* An empty log must not get a place before the controller has judged every directory. */
    if (found < 0 && is_unplaced)
        return true;
    if (!has_late)
        return false;
    if (found < 0 && partition_awaits_recovery(p)) /* the log may have moved since the backup */
        return true;
    if (is_unplaced || uuid_is_zero(assigned)) /* LD4 */
        return !is_new && (found < 0 || !log_manager_dir_is_intact(n->logs, found));
    if (index < 0)
        return true;
    /* A directory that misses a log is not intact. It may have been moved to the late one by hand.
     */
    return found < 0 && !is_new && !log_manager_dir_is_intact(n->logs, index);
}

static bool find_home(void *ctx, const struct log_identity *id, struct log_home *out)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);
    const struct partition_image *p = dir_rules_apply(i) ? repair_rules_partition(n, i, id) : NULL;

    if (p != NULL)
        *out = (struct log_home){.directory = *replica_directory(p, n->config->node_id),
                                 .is_electable = dir_rules_is_electable(p, n->config->node_id),
                                 .is_only_replica = p->replica_count == 1};
    if (p != NULL && late_directory_is_unplaced(&out->directory))
        out->directory = (struct uuid){{0}};
    image_unref(i);
    return p != NULL;
}

void dir_rules_settle_copies(struct node *n)
{
    if (log_manager_dir_count(n->logs) > 1)
        log_placement_settle_copies(n->logs, find_home, n);
}
