/* bench/floor/floor_follower.h -- copies the partitions that another node leads.
 *
 * The follower has one Fetch at each leader at all times. That Fetch names only the partitions that
 * have grown, and the leader answers it only with records, never for the high watermark alone.
 */
#ifndef FLUXMQ_BENCH_FLOOR_FOLLOWER_H
#define FLUXMQ_BENCH_FLOOR_FOLLOWER_H

#include "bench/floor/floor.h"

/* Appends the first Fetch to the output of a connection to a leader. */
void floor_follower_start(struct floor_connection *c);
/* Checks the CRC of each batch of a response, appends it, and puts the next Fetch into the output.
 * A bad batch ends the program. */
floor_frame_handler floor_follower_on_response;

#endif
