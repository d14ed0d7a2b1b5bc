/* storage/log/log_resume_point.h -- lets recovery skip the front of a large active segment.
 *
 * Recovery reads a segment from its last stored index entry, and replays the producers from their
 * newest snapshot. Without the files that are written here, both would begin at the last roll.
 *
 * Invariants
 *  RP1  The snapshot lies below the recovery point. So no crash leaves it at or beyond the log's
 *       end, where every release would take it for the sign of a lost segment.
 *  RP2  It is the log's `stray_snapshot`, which a roll or a clean stop removes. The previous one is
 *       removed after this one's sync. If both are lost, recovery replays from the last roll.
 *
 * Thread: pool threads.
 */
#ifndef FLUXMQ_STORAGE_LOG_RESUME_POINT_H
#define FLUXMQ_STORAGE_LOG_RESUME_POINT_H

#include "storage/log/log_internal.h"

/* A log remembers its producers after each so many units of write-back. A smaller segment gets no
 * resume point. */
#define RESUME_POINT_UNITS 4

/* After a sync. Asks for LOG_WORK_RESUME_POINT if a later point can be stored. */
void log_resume_point_consider(struct log *l) REQUIRES(l->lock);
/* As upkeep. */
void log_resume_point_store(struct log *l);

#endif
