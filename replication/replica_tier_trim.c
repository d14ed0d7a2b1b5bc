/* replication/replica_tier_trim.c -- deletes what a tiered replica need not keep (TS3).
 *
 * replica_configure() brings the image's offsets (storage/log/log_tier.h). The replica deletes what
 * they allow at once, and again at each tick in which it has changed.
 */
#include "protocol/base/mutant.h"
#include "replication/replica_internal.h"
#include "storage/log/log_tier.h"

void replica_tier_trim(struct replica *r)
{
    int64_t now_unix_ms = env_unix_ms(r->manager->options.env);

    r->holds_retention = partition_holds_local_retention(r->partition, replica_now_ns(r));
    log_tier_hold(r->log, r->holds_retention && !MUTANT(752));
    replica_advance_start(
        r, log_tier_due_start(r->log, partition_high_watermark(r->partition), now_unix_ms));
}

void replica_tier_configure(struct replica *r, const struct log_config *config, int64_t old_start)
{
    bool has_switched = r->is_tiered != config->is_tiered;

    r->is_tiered = config->is_tiered;
    /* When tiering ends, the image forgets the start offset. A new leader cannot wait for its high
     * watermark any longer. Its followers then take the start offset from it. */
    if (r->is_tiered)
        replica_tier_trim(r);
    else if (partition_role(r->partition) == PARTITION_LEADER)
        replica_advance_start(r, MIN(old_start, log_end_offset(r->log)));
    if (has_switched || old_start != config->tier_start_offset)
        replica_wake_for_start(r);
}
