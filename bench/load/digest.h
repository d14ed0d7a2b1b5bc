/* bench/load/digest.h -- one number for a set of records, to compare what was acknowledged with
 * what is read back.
 *
 * The digest is the sum, modulo 2^64, of value_factor() * position_factor() over all records. It
 * changes if a record is lost, repeated, altered, or stored at another offset or in another
 * partition. It is linear in the offset, so a producer can add a whole batch in constant time.
 * FourProducers.java computes the same sum.
 */
#ifndef FLUXMQ_BENCH_DIGEST_H
#define FLUXMQ_BENCH_DIGEST_H

#include "protocol/records/crc32c.h"

static inline uint64_t value_factor(const void *value, size_t size)
{
    return (uint64_t)crc32c(0, value, size) * 2 + 1;
}

static inline uint64_t position_factor(int32_t partition, int64_t offset)
{
    return ((uint64_t)partition << 40) + (uint64_t)offset + 1;
}

#endif
