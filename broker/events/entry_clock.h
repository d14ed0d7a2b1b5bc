/* broker/events/entry_clock.h -- the wall time of commands below PRINCIPALS_LEVEL.
 *
 * Those commands carry only cluster time. If a command arrives later than its cluster time
 * suggests, either this node is catching up or cluster time has stood still. The clock is then
 * unsettled until the node has caught up, and the newest command gives the time of the others
 * (EJ8).
 *
 * Thread: one at a time; no I/O. Units: `now_ms` is monotonic.
 */
#ifndef FLUXMQ_BROKER_EVENTS_ENTRY_CLOCK_H
#define FLUXMQ_BROKER_EVENTS_ENTRY_CLOCK_H

#include <stdbool.h>
#include <stdint.h>

#define ENTRY_CLOCK_LATE_MS   2000
#define ENTRY_CLOCK_SETTLE_MS 2000

/* It starts zeroed. The first command that it sees must be a new one. */
struct entry_clock {
    bool is_set, is_unsettled;
    int64_t offset_ms; /* monotonic time minus cluster time */
    int64_t settles_ms;
};

void entry_clock_on_command(struct entry_clock *c, int64_t cluster_ms, int64_t now_ms);
/* `is_current`: the quorum has confirmed this node's image lately. */
void entry_clock_tick(struct entry_clock *c, bool is_current, int64_t now_ms);
int64_t entry_clock_age_ms(const struct entry_clock *c, int64_t cluster_ms, int64_t now_ms);

#endif
