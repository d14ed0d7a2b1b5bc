/* tests/sim/checkers/watch_feed.h -- checks that no observer needs what a voter holds back (Q50).
 *
 * While a voter holds entries back from an observer that has applied all the others, their images
 * must agree on the brokers, the partitions, the observer's own commands, and the transactions that
 * it coordinates or whose partitions it leads. An observer that waits for the index of a barrier
 * must have asked for all entries.
 */
#ifndef FLUXMQ_TESTS_SIM_WATCH_FEED_H
#define FLUXMQ_TESTS_SIM_WATCH_FEED_H

#include "broker/node.h"
#include "raft-meta/image/image.h"
#include "tests/sim/run.h"

/* A node, and the image that it has published. */
struct feed_view {
    const struct node *node;
    const struct image *image;
};

/* Zeroed, it has seen nothing. */
struct feed_watch {
    int32_t sources[NODES_MAX + 1]; /* by observer; 0: none yet */
};

/* It does nothing unless the first node is an observer, and the second is its source. */
void feed_watch_look(struct feed_watch *w, struct sim *s, struct feed_view observer,
                     struct feed_view voter);

#endif
