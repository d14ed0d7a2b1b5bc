/* raft-meta/image/partition_set.h -- a set of partitions: a sorted list, with the operations that
 * assigning them takes.
 *
 * Thread: one at a time. Ownership: a set owns its list; what makes a set leaves its operands
 * alone.
 */
#ifndef FLUXMQ_RAFT_META_PARTITION_SET_H
#define FLUXMQ_RAFT_META_PARTITION_SET_H

#include "protocol/base/bytes.h"

struct topic_partition {
    struct uuid topic;
    int32_t partition;
};
/* By topic id, then partition. */
int topic_partition_cmp(const struct topic_partition *a, const struct topic_partition *b);

struct partition_set {
    struct topic_partition *v; /* ascending, each once */
    int32_t n, capacity;
};

void partition_set_clear(struct partition_set *s); /* and frees */
/* In any order and with repetitions; partition_set_end() makes a set of it. */
void partition_set_add(struct partition_set *s, const struct topic_partition *p);
void partition_set_end(struct partition_set *s);

/* The end of the partitions that are of the same topic as the first. */
int32_t partition_set_topic_end(const struct partition_set *s, int32_t first);

bool partition_set_has(const struct partition_set *s, const struct topic_partition *p);
bool partition_set_eq(const struct partition_set *a, const struct partition_set *b);
bool partition_set_within(const struct partition_set *a, const struct partition_set *b);
bool partition_set_meets(const struct partition_set *a, const struct partition_set *b);

struct partition_set partition_set_copy(const struct partition_set *s);
struct partition_set partition_set_both(const struct partition_set *a,
                                        const struct partition_set *b);
struct partition_set partition_set_without(const struct partition_set *a,
                                           const struct partition_set *b);
struct partition_set partition_set_either(const struct partition_set *a,
                                          const struct partition_set *b);
/* Takes `from` over. */
void partition_set_move(struct partition_set *to, struct partition_set *from);

#endif
