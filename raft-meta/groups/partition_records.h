/* raft-meta/groups/partition_records.h -- a set of partitions as a member's record stores it. */
#ifndef FLUXMQ_RAFT_META_PARTITION_RECORDS_H
#define FLUXMQ_RAFT_META_PARTITION_RECORDS_H

#include "meta_group.pb-c.h"
#include "raft-meta/image/partition_set.h"

/* Returns one entry for each topic. The entries borrow their topic ids from the set. */
MetaPartitions **partition_records_new(const struct partition_set *s, size_t *count);
/* It also frees `since`, if the caller has allocated that. */
void partition_records_free(MetaPartitions **list, size_t count);
/* Adds the partitions to `out`. False: a topic id is malformed. */
MUST_USE bool partition_records_read(MetaPartitions *const *list, size_t count,
                                     struct partition_set *out);

#endif
