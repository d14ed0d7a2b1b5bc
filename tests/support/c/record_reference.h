/* tests/support/c/record_reference.h -- compares what is done by runs of records (record_run.h)
 * with the same done one record at a time. A difference stops the process. */
#ifndef FLUXMQ_TESTS_RECORD_REFERENCE_H
#define FLUXMQ_TESTS_RECORD_REFERENCE_H

#include "protocol/records/record_batch.h"

/* Walks the batch with vector runs, with scalar runs and without runs. Returns how many records
 * were taken in runs. */
int32_t check_runs_against_iterator(const struct record_batch *b, size_t record_bytes_max);

/* `err` and `v` are what record_batch_validate() returned for a batch whose header is valid. */
void check_verdict_against_iterator(enum err err, const struct record_verdict *v,
                                    const struct record_validation *rules);

#endif
