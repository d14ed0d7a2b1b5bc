/* broker/healing/pace.h -- how much a broker copies for healing at a time, and how fast.
 *
 * Pure. `node` is an index into the layout's nodes.
 */
#ifndef FLUXMQ_BROKER_HEALING_PACE_H
#define FLUXMQ_BROKER_HEALING_PACE_H

#include "broker/healing/survey.h"

#define PACE_MOVES_MAX  16                 /* to one broker */
#define PACE_BYTES_MAX  ((int64_t)1 << 30) /* with so much left to copy, it gets no further move */
#define PACE_RATE_LEAST ((int64_t)8 << 20) /* per second, beyond the writes, on healthy disks */

struct pace_intake {
    int32_t moves;
    int64_t bytes_left, write_rate;
};
/* What the survey's moves copy to the node. */
struct pace_intake pace_intake(const struct healing_survey *s, int32_t node, bool only_urgent);
/* Whether the move can start beside them. An urgent move waits only for other urgent ones. */
bool pace_admits(const struct healing_survey *s, const struct healing_move *m);
/* In bytes per second, or 0 if the node copies nothing. It is above the write rate of the
 * partitions that it copies, because their moves would otherwise never end. */
int64_t pace_throttle(const struct healing_survey *s, int32_t node);

#endif
