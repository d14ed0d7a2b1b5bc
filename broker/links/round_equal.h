/* broker/links/round_equal.h -- whether the source that a round has read is the mirror's (Y12).
 *
 * A leader compares its log with the source's after each break. The result holds for as long as the
 * same connection answers. A round has connections of its own, so it may reach a restored source
 * before the leader has noticed the break. It therefore asks when that connection last answered.
 *
 * This is a core. Its results are valid after round_ask_local_ends().
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_EQUAL_H
#define FLUXMQ_BROKER_LINKS_ROUND_EQUAL_H

#include "broker/links/round_topics.h"

/* A source that goes silent without closing its connections is not restored within this time. */
#define ROUND_EQUAL_LEASE_MS 2000

/* Whether the mirror is fetching, and the partition was a prefix of the source's at `read_ns`. */
bool round_partition_is_equal(const struct round_topic *t, int32_t partition, uint64_t read_ns);
/* The first partition of the mirror of which that is not known, or -1. */
int32_t round_topic_unequal(const struct round_topic *t, uint64_t read_ns);
/* The same for a promotion. The leader must have compared the logs during that promotion, and must
 * have heard from the source since its ends stand still. */
int32_t round_topic_unproven(const struct round_topic *t, uint64_t read_ns);

#endif
