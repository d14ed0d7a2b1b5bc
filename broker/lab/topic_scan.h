/* broker/lab/topic_scan.h -- reads a topic up to fixed last stable offsets. Unlike a consumer, it
 * also shows the aborted records, and notices each offset that has been removed.
 *
 * Thread:    one. Calls block, and record their failure in `a`.
 * Ownership: the scan lives in `a->arena`.
 */
#ifndef FLUXMQ_BROKER_LAB_TOPIC_SCAN_H
#define FLUXMQ_BROKER_LAB_TOPIC_SCAN_H

#include "broker/client/partitions.h"
#include "protocol/records/record_batch.h"

struct topic_scan {
    struct partition_list partitions;
    int64_t *starts, *ends;
    bool has_open_transaction;
    bool has_gaps; /* set before the record that follows the gap is visited */
};

typedef void topic_scan_visitor(void *ctx, int32_t partition, const struct record *r,
                                bool is_aborted);

/* It waits up to `wait_ms` for the transactions that are open now. */
MUST_USE bool topic_scan_init(struct topic_scan *s, struct admin *a, const char *topic,
                              int64_t wait_ms);
MUST_USE bool topic_scan_read(struct topic_scan *s, struct admin *a, int32_t partition,
                              int64_t from, topic_scan_visitor *visit, void *ctx);

#endif
