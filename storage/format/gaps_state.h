/* storage/format/gaps_state.h -- the content of the file fluxmq-gaps.
 *
 * If the file exists, offsets may be missing inside the log's segments. Its content is the *gap
 * limit*: the highest base offset of a segment that may begin after the end of its predecessor.
 * Only Kafka's cleaner leaves such segments, so the limit is 0 in a log that fluxmq wrote itself.
 *
 * The lines are "version: 0", "gap_limit: N" and "crc: " with the CRC-32C of the first two. Earlier
 * releases write an empty file and never read it, so the content needs no feature level.
 *
 * Thread: any; nothing here keeps state.
 */
#ifndef FLUXMQ_STORAGE_GAPS_STATE_H
#define FLUXMQ_STORAGE_GAPS_STATE_H

#include "protocol/base/env.h"

#define GAP_LIMIT_UNKNOWN INT64_C(-1)

/* Returns GAP_LIMIT_UNKNOWN unless the bytes are exactly a valid file. */
int64_t gaps_state_parse(const uint8_t *p, size_t size);
/* Reads the file in the partition directory `folder`. If it is empty or damaged, the limit is
 * GAP_LIMIT_UNKNOWN. Returns ERR_NOT_FOUND if there is no such file. [pool] */
MUST_USE enum err gaps_state_read(struct env *env, const char *folder, int64_t *limit,
                                  struct errmsg *why);
/* Replaces the file atomically and durably. [pool] */
MUST_USE enum err gaps_state_write(struct env *env, const char *folder, int64_t limit,
                                   struct errmsg *why);
/* Durably lowers the limit to `offset`, if there is a file with a higher one. [pool] */
MUST_USE enum err gaps_state_lower(struct env *env, const char *folder, int64_t offset,
                                   struct errmsg *why);

#endif
