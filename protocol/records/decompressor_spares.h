/* protocol/records/decompressor_spares.h -- decompressors that jobs on a pool pass on to each
 * other.
 *
 * A new context of zstd maps megabytes, and its page faults cost more than decompressing a batch.
 * A context may keep as much as its last input needed, so the owner clears the spares regularly.
 *
 * Thread: any. A zeroed struct is empty.
 */
#ifndef FLUXMQ_DECOMPRESSOR_SPARES_H
#define FLUXMQ_DECOMPRESSOR_SPARES_H

#define DECOMPRESSOR_SPARES_MAX 4

struct decompressor;

struct decompressor_spares {
    _Atomic(struct decompressor *) slots[DECOMPRESSOR_SPARES_MAX];
};

/* Makes a new one if there is no spare. */
struct decompressor *decompressor_spares_take(struct decompressor_spares *s);
/* Frees the oldest if there are enough. */
void decompressor_spares_put(struct decompressor_spares *s, struct decompressor *d);
/* Frees those that are not taken. */
void decompressor_spares_clear(struct decompressor_spares *s);

#endif
