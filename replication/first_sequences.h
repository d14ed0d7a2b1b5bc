/* replication/first_sequences.h -- the lowest sequence of each producer that was refused lately.
 *
 * A producer that a log does not know may begin with any sequence. If its first batch gets a
 * retriable error and its second is appended, the first can never be stored (KAFKA-15591). So a
 * refusal is remembered for a minute, and a later batch must not pass the refused one.
 *
 * Another leader may have stored the refused batch since. A client retries its batches in order, so
 * a later batch that comes again without the refused one is admitted.
 *
 * Thread: any. The lock is a leaf.
 */
#ifndef FLUXMQ_REPLICATION_FIRST_SEQUENCES_H
#define FLUXMQ_REPLICATION_FIRST_SEQUENCES_H

#include "protocol/base/env.h"
#include "protocol/records/record_batch.h"

/* Beyond this many refusals, the oldest is forgotten. */
#define FIRST_SEQUENCES_MAX 65536

struct first_sequences;

struct first_sequences *first_sequences_new(struct env *env, uint64_t seed);
void first_sequences_free(struct first_sequences *f);

/* `topic` is a name, or the bytes of a topic id. The partition need not exist yet. */
void first_sequences_refused(struct first_sequences *f, struct str topic, int32_t partition,
                             const struct record_batch *b);
/* Whether no refusal is remembered. It takes no lock. */
bool first_sequences_is_empty(const struct first_sequences *f);
/* Forgets the refusals that are too old. */
void first_sequences_expire(struct first_sequences *f);
/* Whether the batch may be its producer's first. If so, the refusal is forgotten. */
bool first_sequences_admit(struct first_sequences *f, struct str topic, int32_t partition,
                           const struct record_batch *b);

#endif
