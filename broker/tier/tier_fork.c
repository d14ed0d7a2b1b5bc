#include "broker/tier/tier_fork.h"

#include "protocol/base/mutant.h"

/* The comparison finds the first difference only if it has passed equal batches before it. */
static int64_t fork_of_log(const struct partition_image *p, const struct tier_merge *m,
                           const struct tier_comparison *c)
{
    int64_t from = MAX(c->log_start_offset, m->manifest.start_offset);

    if (c->differs_offset > MAX(from, m->fork_offset) &&
        !tier_compare_trusts_epochs(p, &m->manifest))
        return c->differs_offset;
    if (c->differs_offset >= 0)
        return MIN(c->differs_offset, m->fork_offset);

    bool was_compared = from < MIN(c->log_end_offset, m->manifest.end_offset);

    return c->continues || was_compared || m->losers[0].count == 0 ? -1 : m->fork_offset;
}

/* Until the first leader after a recovery has reported, the groups have the backup's offsets. The
 * manifest's later epochs may follow a loss that the backup does not know. Or the backup knows a
 * loss after the manifest's last epoch, and the groups have read the records that followed it. */
static int64_t fork_of_backup(const struct partition_image *p, const struct tier_merge *merge)
{
    const struct tier_manifest *m = &merge->manifest;
    int64_t fork = INT64_MAX;

    for (int32_t k = 0; k < m->epochs.count && !MUTANT(428); k++)
        if (m->epochs.v[k].epoch >= p->first_lost_epoch)
            fork = MIN(fork, m->epochs.v[k].start_offset);
    for (int16_t k = 0; k < p->loss_count; k++) {
        int64_t shared = MAX(p->losses[k].shared_offset, merge->fork_offset);

        if (p->losses[k].leader_epoch > leader_epochs_latest(&m->epochs) && shared < m->end_offset)
            fork = MIN(fork, shared);
    }
    return fork < INT64_MAX ? fork : -1;
}

struct tier_fork tier_fork_find(const struct partition_image *p, const struct tier_merge *m,
                                const struct tier_comparison *log)
{
    if (m->outcome != TIER_TAKES_BUCKET)
        return (struct tier_fork){.offset = -1};
    if (p->first_lost_epoch > 0)
        return (struct tier_fork){.offset = fork_of_backup(p, m)};
    return (struct tier_fork){.offset = log != NULL ? fork_of_log(p, m, log) : m->fork_offset,
                              .epochs_are_shared = true};
}
