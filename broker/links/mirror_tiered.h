/* broker/links/mirror_tiered.h -- compares a tiered mirror with its source (Y12).
 *
 * Local retention may have deleted the mirror's last records, which are then only in the bucket.
 *
 * Thread: a pool's.
 */
#ifndef FLUXMQ_BROKER_LINKS_MIRROR_TIERED_H
#define FLUXMQ_BROKER_LINKS_MIRROR_TIERED_H

#include "replication/link_compare.h"
#include "storage/log/log.h"

/* Like replica_link_compare(). `tiered` has the bucket's batches from `c.from` up to `tiered_end`,
 * which is -1 if the bucket was not read. The comparison pauses at the first
 * record that is in neither. ERR_AGAIN: that is the first record. */
MUST_USE enum err mirror_tiered_compare(struct log *log, const struct ioqueue *tiered,
                                        int64_t tiered_end, struct link_compare c,
                                        struct link_comparison *out);

#endif
