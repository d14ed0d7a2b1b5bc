/* storage/log/log_stamp.h -- protects the leader epoch of a log's last batch.
 *
 * No CRC covers a leader epoch, and the last batch has no successor that could contradict it. So
 * each append leaves a *stamp* in published-offsets. Its upper half is the batch's leader epoch.
 * Its lower half is a checksum of that epoch, the batch's CRC and its end offset.
 *
 * Invariants
 *  EP1 A stamp applies only to the batch that its checksum names, so a damaged stamp applies to
 *      none. Recovery writes the stamp's epoch into that batch. If a reader is the first to find
 *      that they differ, the log goes offline (S12), and the next start corrects it.
 *  EP2 A producer's retry can put the same batch at the same offset in another leader epoch. So
 *      before a log is truncated or deleted, the file is durably marked as outdated. Its stamps
 *      then count only if the page cache was kept. The mark stays until a clean stop.
 *  EP3 A start keeps the stamps of the logs that still end at the same offset. It replaces the file
 *      durably before the first append, so that the other stamps cannot come back.
 *  EP4 No stamp is written below STAMPS_LEVEL, and none counts after Kafka has had the directory.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_STORAGE_LOG_STAMP_H
#define FLUXMQ_STORAGE_LOG_STAMP_H

#include "protocol/base/mutant.h"
#include "protocol/records/record_batch.h"

/* The factors are odd, so a change of one input always changes the checksum. */
static inline uint64_t log_stamp_make(const struct record_batch *b, int32_t leader_epoch)
{
    uint32_t epoch = (uint32_t)leader_epoch;
    uint32_t end = (uint32_t)b->base_offset + (uint32_t)b->last_offset_delta + 1;

    return (uint64_t)epoch << 32 | (b->crc + end * 0x85ebca6bu + epoch * 0x9e3779b1u);
}

/* Returns the epoch in which `b` was appended if the stamp is its own, and else b's epoch. The
 * stamp is that of a log that ended at `end_offset`, or 0. */
static inline int32_t log_stamp_epoch(uint64_t stamp, int64_t end_offset,
                                      const struct record_batch *b)
{
    int32_t epoch = (int32_t)(stamp >> 32);
    bool is_own = stamp != 0 && record_batch_last_offset(b) == end_offset - 1 &&
                  (log_stamp_make(b, epoch) == stamp || MUTANT(411));

    return is_own && !MUTANT(410) ? epoch : b->partition_leader_epoch;
}

#endif
