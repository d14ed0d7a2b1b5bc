/* broker/replicas/log_question.h -- the frames in which a node asks another about one of its logs.
 * The question and the answer are a tagged field of a partition in OffsetForLeaderEpoch.
 *
 * Thread: any; no I/O.
 */
#ifndef FLUXMQ_BROKER_LOG_QUESTION_H
#define FLUXMQ_BROKER_LOG_QUESTION_H

#include "protocol/wire/frame.h"
#include "protocol/wire/own_tags.h"

struct log_question {
    const char *client_id, *topic;
    int32_t correlation_id, node_id, partition, leader_epoch;
    enum own_tag tag;
    const struct codec_struct *desc;
    const void *message;
};

void log_question_encode(const struct log_question *q, struct ioqueue *out);
/* The result borrows from the arena and the frame. */
MUST_USE enum err log_question_decode(
    const uint8_t *frame, size_t size, int32_t correlation_id, struct arena *a,
    struct offset_for_leader_epoch_response_epoch_end_offset *out);

#endif
