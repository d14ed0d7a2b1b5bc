/* tests/sim/queue/queue_operator.h -- configures and describes the share group, resets its offsets,
 * deletes records and adds a partition. */
#ifndef FLUXMQ_TESTS_SIM_QUEUE_OPERATOR_H
#define FLUXMQ_TESTS_SIM_QUEUE_OPERATOR_H

#include "tests/sim/queue/queue.h"

struct queue_progress {
    int error_code; /* or NO_RESPONSE */
    int64_t start_offset, lag;
};

void queue_operator_begin(struct queue *q);
/* Sends one DescribeShareGroupOffsets request. */
struct queue_progress queue_describe(struct site_client *a, struct queue_partition *p);

#endif
