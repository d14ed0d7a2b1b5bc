/* protocol/records/record_run.h -- checks a run of ordinary records in one pass.
 *
 * A record is ordinary if it is well-formed, each of its varints has at most three bytes, and its
 * offset delta is its index in the batch. Nearly every produced record is ordinary. The iterator of
 * record_batch.h accepts every ordinary record, and it alone decides about all other records.
 *
 * Thread: any; there is no state.
 */
#ifndef FLUXMQ_RECORD_RUN_H
#define FLUXMQ_RECORD_RUN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct record_filter;

struct record_run {
    int32_t count;
    size_t size_bytes;
    /* The other fields mean nothing if `count` is 0. */
    int32_t timestamp_delta_min, timestamp_delta_max;
    int32_t timestamp_max_index; /* of the first record that has timestamp_delta_max */
    bool has_null_key;
};

/* Describes the ordinary records at the start of [p, p + size), and reads nothing outside that
 * range. The first record has the index `index`, and the run ends before the index `index_end`.
 * The run may also end early at a record that has a varint in the last bytes of the range. */
struct record_run record_run_take(const uint8_t *p, size_t size, int32_t index, int32_t index_end);

/* The same, but the run also ends before the first record that the filter does not accept. */
struct record_run record_run_take_filtered(const uint8_t *p, size_t size, int32_t index,
                                           int32_t index_end, const struct record_filter *filter);

/* record_run_take() without vector instructions, for tests and benchmarks. It gives the same
 * result. */
struct record_run record_run_take_scalar(const uint8_t *p, size_t size, int32_t index,
                                         int32_t index_end);

#endif
