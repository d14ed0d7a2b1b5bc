/* storage/cleaner/producer_facts.h -- what one round must know about producers: the aborted
 * transactions, and the batches and markers from which a replica rebuilds its producer state.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_PRODUCER_FACTS_H
#define FLUXMQ_STORAGE_PRODUCER_FACTS_H

#include "storage/format/producer_state.h"

struct remembered_producer {
    int64_t producer_id;
    int64_t marker_offset; /* of its last marker in the key map's range, or -1 */
};

/* All zeros is a log without producers. */
struct producer_facts {
    struct txn_index aborted;              /* by producer id, and then by offset */
    struct remembered_producer *producers; /* by producer id */
    size_t producer_count;
    int64_t *batch_offsets; /* the last offsets of the remembered batches, ascending */
    size_t batch_count;
};

/* `state` is the producer state at the round's limit. Fill `aborted`, in any order, before this. */
void producer_facts_complete(struct producer_facts *f, const struct producer_state *state);
void producer_facts_deinit(struct producer_facts *f);

/* The aborted transaction to which this data batch or marker belongs, or NULL. */
const struct completed_transaction *producer_facts_aborted(const struct producer_facts *f,
                                                           const struct record_batch *b);
/* Whether the producer may still send this batch again (P5). */
bool producer_facts_remember_batch(const struct producer_facts *f, const struct record_batch *b);
/* NULL if the producer has expired. */
struct remembered_producer *producer_facts_find(const struct producer_facts *f,
                                                int64_t producer_id);

#endif
