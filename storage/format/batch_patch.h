/* storage/format/batch_patch.h -- decides whether another replica's batches are the ones that
 * damaged bytes once were (RR2 in docs/internals/repair.md).
 *
 * Thread: any; no I/O.
 */
#ifndef FLUXMQ_STORAGE_BATCH_PATCH_H
#define FLUXMQ_STORAGE_BATCH_PATCH_H

#include <stddef.h>
#include <stdint.h>

/* Both buffers have `size` bytes. `own` begins where the log expects a batch of at least this
 * offset and leader epoch. `theirs` is not trusted. Returns how many of its first bytes must
 * replace those of `own`, or 0. */
size_t batch_patch_size(const uint8_t *own, const uint8_t *theirs, size_t size, int64_t offset,
                        int32_t epoch);

#endif
