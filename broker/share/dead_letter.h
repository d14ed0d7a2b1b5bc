/* broker/share/dead_letter.h -- writes failed records to their group's dead-letter topic
 * (KIP-1191).
 *
 * The leader of a share partition stores a failed record as archiving, hands it over here, and
 * finishes it when done() has run. A write never fails: it is retried, logged and counted here
 * until it succeeds or is cancelled. Each attempt reads the group's settings again. If the group no
 * longer has a dead-letter topic, the write is done without writing anything.
 *
 * Thread:    one worker for each write. done() runs from that worker's loop, never inside a call.
 * Ownership: dead_letter_write() copies the request, with the group's id and the ranges.
 */
#ifndef FLUXMQ_BROKER_SHARE_DEAD_LETTER_H
#define FLUXMQ_BROKER_SHARE_DEAD_LETTER_H

#include "protocol/base/bytes.h"

struct dead_letter_write;
struct node;
struct worker;

enum dead_letter_cause {
    DEAD_LETTER_REJECTED,  /* a member has rejected the record */
    DEAD_LETTER_EXHAUSTED, /* it has reached share.delivery.count.limit */
};

struct dead_letter_range {
    int64_t first_offset, last_offset; /* both are included */
    int16_t delivery_count;
    enum dead_letter_cause cause;
};

struct dead_letter_request {
    struct str group;
    struct uuid topic_id; /* of the failed records, in a partition that this node leads */
    int32_t partition;
    const struct dead_letter_range *ranges; /* ascending, and they do not overlap */
    int32_t range_count;                    /* at least 1 */
    /* All in-sync replicas of the dead-letter topic have the ranges. It may begin another write. */
    void (*done)(void *ctx);
    void *ctx;
};

/* A share partition has at most one write at a time, which bounds the memory of waiting writes.
 * The result is valid until done() begins or the write is cancelled. After the worker has begun to
 * close, done() no longer runs, and the caller must still cancel its writes. */
struct dead_letter_write *dead_letter_write(struct worker *w, const struct dead_letter_request *r);
/* Returns at once, and done() does not run. Some of the records may still reach the topic. */
void dead_letter_cancel(struct dead_letter_write *write);

/* If a write of this node has been failing for 10 s, this returns the reason as a constant clause
 * without names, such as "the dead-letter topic does not exist". Otherwise NULL. Any thread. */
const char *dead_letter_stuck_reason(const struct node *n);

#endif
