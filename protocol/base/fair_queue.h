/* protocol/base/fair_queue.h -- a queue in which cheap work overtakes expensive work without
 * starving it.
 *
 * Entries of a similar cost (within a factor of four) form a band, and leave in the order of their
 * arrival. The bands that have entries get equal shares of the time (self-clocked fair queuing). So
 * a cheap entry waits for about one entry of each other band, however many of those are queued.
 *
 * Thread: one at a time. Ownership: the nodes are the caller's, and start with heap_node_init().
 */
#ifndef FLUXMQ_BASE_FAIR_QUEUE_H
#define FLUXMQ_BASE_FAIR_QUEUE_H

#include "protocol/base/heap.h"

#define FAIR_QUEUE_BANDS 8
/* A lower cost, or an unknown one, counts as this. */
#define FAIR_QUEUE_COST_MIN_NS UINT64_C(32000)

struct fair_queue {
    struct heap entries;
    uint64_t served_key;                  /* of the entry that left last */
    uint64_t last_keys[FAIR_QUEUE_BANDS]; /* of the entry that arrived last in each band */
};

void fair_queue_init(struct fair_queue *q);
void fair_queue_deinit(struct fair_queue *q);
void fair_queue_push(struct fair_queue *q, struct heap_node *n, uint64_t cost_ns);
/* Returns NULL if the queue is empty. */
struct heap_node *fair_queue_pop(struct fair_queue *q);
void fair_queue_remove(struct fair_queue *q, struct heap_node *n);
static inline size_t fair_queue_count(const struct fair_queue *q)
{
    return q->entries.count;
}

#endif
