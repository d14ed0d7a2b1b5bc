#include "tests/sim/tier/tiered_findings.h"

#include "broker/tier/tier.h"
#include "broker/tier/tier_findings.h"
#include "tests/sim/checkers/excuses.h"

/* A leader that has been replaced may miss what its successor has swept. */
static bool is_current(const struct tiered *t, const struct topic_image *seen, int32_t partition)
{
    const struct partition_image *now =
        topic_partition(image_topic_by_id(t->history.image, &seen->id), partition);

    return now != NULL && now->leader_epoch == topic_partition(seen, partition)->leader_epoch;
}

void tiered_check_findings(struct tiered *t, const struct bucket_folder *f, int node)
{
    const struct machine *m = run_machine(t->run, node);
    const struct tier *tier = machine_node(m)->tier;
    struct image *i =
        !excused(t->run->sim, EXCUSE_WITH_DISASTERS, t->run->plan.disasters > 0) && tier != NULL
            ? machine_image(m)
            : NULL;

    if (i == NULL)
        return;

    const struct tier_topic *tiered = tier_table_topic(image_tiers(i), &f->topic_id);
    const struct topic_image *topic = tiered != NULL ? image_topic_by_id(i, &f->topic_id) : NULL;

    for (int32_t partition = 0; topic != NULL && partition < topic->partition_count; partition++) {
        struct tier_findings found;

        if (!is_current(t, topic, partition) ||
            !uuid_eq(&tiered->folder, &f->partitions[partition].place.folder))
            continue;
        tier_findings_of(tier->keeper, i, topic, partition, &found);
        sim_checked(t->run->sim, found.checked_ms >= 0 ? "TS15" : "TS16");
        for (const struct tier_finding *x = found.v; x < found.v + found.count; x++)
            if (x->kind != TIER_FINDING_UNCHECKED)
                sim_violation(t->run->sim, x->kind == TIER_FINDING_OTHER_STORE ? "TS16" : "TS15",
                              "%s-%d: node %d has the finding %s, and the store has lost nothing",
                              f->topic, partition, node, tier_finding_name(x->kind));
    }
    image_unref(i);
}
