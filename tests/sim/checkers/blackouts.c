#include "tests/sim/checkers/blackouts.h"

static bool may_harm_disks(const struct plan *p)
{
    const uint32_t faults = 1U << FAULT_DISK_FULL | 1U << FAULT_WRITE_EIO | 1U << FAULT_READ_EIO |
                            1U << FAULT_SYNC_EIO | 1U << FAULT_NAME_EIO | 1U << FAULT_BIT_FLIP |
                            1U << FAULT_WIPE | 1U << FAULT_DIRECTORY | 1U << FAULT_DESCRIPTORS |
                            1U << FAULT_RECORDS_FILL;
    const uint32_t extras = 1U << EXTRA_FOUNDER | 1U << EXTRA_SICK_DISKS | 1U << EXTRA_ROT |
                            1U << EXTRA_DIR_MOVES | 1U << EXTRA_HEALING;

    return (p->faults & faults) != 0 || (p->extras & extras) != 0;
}

void blackouts_check(const struct run *r, const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);

    if (!p->durable || p->leader >= 0 || may_harm_disks(&r->plan))
        return;
    sim_checked(r->sim, "blackout");
    if (partition_is_lost(p))
        sim_violation(r->sim, "blackout",
                      "%.*s-%d syncs its writes and no disk has failed, but its ISR and its ELR "
                      "are empty",
                      STR_ARG(t->name), partition);
}
