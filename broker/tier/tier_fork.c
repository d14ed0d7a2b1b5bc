#include "broker/tier/tier_fork.h"

#include "protocol/base/mutant.h"

/* The comparison may have begun above the fork, because the log starts there or because only one
 * batch was compared. So a different batch is the fork only if equal ones came before it. Otherwise
 * only the objects that both manifests list are known to be shared. */
static int64_t fork_of_log(const struct partition_image *p, const struct tier_merge *m,
                           const struct tier_comparison *c)
{
    int64_t from = MAX(c->log_start_offset, m->manifest.start_offset);

    if (c->differs_offset > MAX(from, m->fork_offset) &&
        !tier_compare_trusts_epochs(p, &m->manifest))
        return c->differs_offset;
    if (c->differs_offset >= 0)
        return MIN(c->differs_offset, m->fork_offset);
    /* The manifest's further records may share their epochs with records that this log has lost. */
    if (p->loss_count > 0 && c->log_end_offset < m->manifest.end_offset &&
        m->losers[0].count == 0 && !tier_compare_trusts_epochs(p, &m->manifest) && !MUTANT(790))
        return c->log_end_offset;

    bool was_compared = from < MIN(c->log_end_offset, m->manifest.end_offset);

    return c->continues || was_compared || m->losers[0].count == 0 ? -1 : m->fork_offset;
}

/* After a recovery of the metadata, the groups have the backup's offsets until a leader reports its
 * log. They may have read other records than the manifest's in two cases:
 *  - The manifest has an epoch that began after the backup. That leader may have been elected
 *    uncleanly and have reused offsets, so the fork is where its epoch begins.
 *  - The backup has an unclean election after the manifest's last epoch. The groups have read the
 *    new leader's records, but the manifest has the old ones, so the fork is where they differ. */
static int64_t fork_of_backup(const struct partition_image *p, const struct tier_merge *merge)
{
    const struct tier_manifest *m = &merge->manifest;
    int64_t fork = INT64_MAX;

    for (int32_t k = 0; k < m->epochs.count && !MUTANT(428); k++)
        if (m->epochs.v[k].epoch >= p->first_lost_epoch)
            fork = MIN(fork, m->epochs.v[k].start_offset);
    for (int16_t k = 0; k < p->loss_count && !MUTANT(781); k++) {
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

    /* Until the leader has reported its log, the groups may have read another one. */
    bool groups_follow_log = log != NULL && (p->leader_recovery == LEADER_RECOVERED || MUTANT(789));

    return (struct tier_fork){.offset = groups_follow_log ? fork_of_log(p, m, log) : m->fork_offset,
                              .epochs_are_shared = true};
}
