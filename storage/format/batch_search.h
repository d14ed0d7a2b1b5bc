/* storage/format/batch_search.h -- finds the batches that follow damage in a segment.
 *
 * Thread: pool threads.
 */
#ifndef FLUXMQ_STORAGE_BATCH_SEARCH_H
#define FLUXMQ_STORAGE_BATCH_SEARCH_H

#include "storage/format/segment.h"

/* The reader stands at an invalid batch of the segment with this base offset. This moves it to the
 * next batch with a valid CRC, or to its end. */
void batch_search_next(struct batch_reader *r, int64_t base_offset);

#endif
