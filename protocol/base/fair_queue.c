#include "protocol/base/fair_queue.h"

#include "protocol/base/check.h"

void fair_queue_init(struct fair_queue *q)
{
    *q = (struct fair_queue){.served_key = 0};
    heap_init(&q->entries);
}

void fair_queue_deinit(struct fair_queue *q)
{
    heap_deinit(&q->entries);
}

void fair_queue_push(struct fair_queue *q, struct heap_node *n, uint64_t cost_ns)
{
    int band = 0;

    for (uint64_t rest = cost_ns / FAIR_QUEUE_COST_MIN_NS; rest >= 4 && band < FAIR_QUEUE_BANDS - 1;
         rest /= 4)
        band++;
    q->last_keys[band] =
        MAX(q->last_keys[band], q->served_key) + MAX(cost_ns, FAIR_QUEUE_COST_MIN_NS);
    heap_push(&q->entries, n, q->last_keys[band]);
}

struct heap_node *fair_queue_pop(struct fair_queue *q)
{
    struct heap_node *n = heap_min(&q->entries);

    if (n != NULL) {
        q->served_key = n->key;
        heap_remove(&q->entries, n);
    }
    return n;
}

void fair_queue_remove(struct fair_queue *q, struct heap_node *n)
{
    heap_remove(&q->entries, n);
}
