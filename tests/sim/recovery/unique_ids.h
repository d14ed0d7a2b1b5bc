/* tests/sim/recovery/unique_ids.h -- checks that no id of a cluster names two things, whatever
 * happens to its metadata.
 *
 *  producer-id   A producer id has one owner, and each InitProducerId raises its epoch.
 *  schema-id     An id names one schema in its context.
 *  leader-epoch  Only one process leads a partition in each leader epoch.
 *  broker-epoch  A broker epoch names one process of its node.
 */
#ifndef FLUXMQ_TESTS_SIM_UNIQUE_IDS_H
#define FLUXMQ_TESTS_SIM_UNIQUE_IDS_H

#include "raft-meta/image/image.h"
#include "tests/sim/world/sim.h"

struct unique_ids;

/* Schema ids and leader epochs are promised only from fluxmq.version 14. */
struct unique_ids *unique_ids_new(struct sim *s, bool has_level_14);
/* `transactional_id` may be NULL. */
void unique_ids_check_producer(struct unique_ids *u, const char *transactional_id, int64_t id,
                               int16_t epoch);
void unique_ids_check_schema(struct unique_ids *u, struct str context, int32_t id, int64_t shape);
void unique_ids_check_image(struct unique_ids *u, const struct image *i);

#endif
