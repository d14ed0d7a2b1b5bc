/* protocol/records/record_run_avx2.h -- the AVX2 part of record_run.c. It exists only on x86-64. */
#ifndef FLUXMQ_RECORD_RUN_AVX2_H
#define FLUXMQ_RECORD_RUN_AVX2_H

#include "protocol/records/record_run.h"

/* A run takes a record only if this many bytes can be read from its start: the attributes, and
 * three bytes each for its length, its two deltas and its key's length. */
#define RECORD_RUN_HEAD_BYTES 13

/* Adds records to a run that starts at `p` with the index `first`, eight at a time. It takes only
 * records without headers whose varints have at most two bytes, and the scalar code would take each
 * of them too. The processor must have AVX2. */
void record_run_extend_avx2(struct record_run *run, const uint8_t *p, size_t size, int32_t first,
                            int32_t index_end);
/* The same for records that the filter accepts by a mark of five bytes in the key or value. */
void record_run_extend_filtered_avx2(struct record_run *run, const uint8_t *p, size_t size,
                                     int32_t first, int32_t index_end,
                                     const struct record_filter *filter);

#endif
