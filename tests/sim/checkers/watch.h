/* tests/sim/checkers/watch.h -- looks into the nodes while the cluster runs: images, replicas, high
 * watermarks; and at the logs of all replicas in the end.
 *
 * What must hold between nodes, whether or not a client ever notices:
 *  H48a  who is in the ELR has everything below the greatest high watermark that a leader had
 *  H48b  so has who is in the ISR, all the time
 *  H48c  while the committed ISR is smaller than the min ISR, the high watermark passes only
 *        records of earlier leader epochs that every replica has held
 *  H48d  one leader in each leader epoch of a partition
 *  H48i  replicas with equal logs know the same producers
 *  Q31   all nodes that ever serve clients have one cluster id, so only one cluster acknowledges
 *  R2    a leader's high watermark does not go back in its epoch
 *  R6    who leads says where the log ends only once that is all that was committed
 *  P4    the logs of all replicas are equal to the byte up to the lowest high watermark
 *  P8    images of the same index are equal; a node's image does not go back
 *
 * A node is looked at only while none of its threads holds a lock. Replicas that lose something
 * (oracle.h: wounded) are held to nothing in that life. From the next one on they are: a node that
 * comes back without its page cache must not be in an ISR or ELR for what it had.
 */
#ifndef FLUXMQ_TESTS_SIM_WATCH_H
#define FLUXMQ_TESTS_SIM_WATCH_H

#include "tests/sim/run.h"

struct watch;

/* Looks again and again, on a fiber of the driver, until the run stops. */
struct watch *watch_begin(struct run *r);
/* After healing: every partition is led, every replica is in its ISR, and all nodes know it.
 * It needs only metadata, because busy cleaners may never leave all nodes free of locks at once. */
bool watch_is_whole(struct watch *w);
/* All of that now, and the voters of the quorum are a majority without this node: whatever was
 * acknowledged is elsewhere too, but for what has one replica. */
bool watch_can_spare(struct watch *w, int node);
/* All of watch_is_whole(), and every node votes with the directory that it has now. */
bool watch_all_vote(struct watch *w);
/* The node is about to lose its second log directory: tells the oracle which single replicas go
 * with it. */
void watch_directory_goes(struct watch *w, int node);
/* The partition has as many whole replicas on the others as must be in sync. If `node` is 0, all
 * nodes count, and so does a replica that can be repaired. */
bool watch_serves_without(struct watch *w, int topic, int32_t partition, int node);
/* Nobody writes any more: each replica has the whole log, and knows that all of it is committed. */
bool watch_is_level(struct watch *w);
/* The offsets that the targets of all running moves have yet to copy. */
int64_t watch_lag_of_moves(struct watch *w);
/* The same for all followers that are out of sync. */
int64_t watch_lag_outside_isrs(struct watch *w);
/* What is not so, for a message; "" when it is whole. */
const char *watch_complaint(const struct watch *w);
/* After the last read, with all nodes up and in sync. */
void watch_compare_producers(struct watch *w);

#endif
