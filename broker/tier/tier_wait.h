/* broker/tier/tier_wait.h -- one caller's place in the cache of tiered storage.
 *
 * It waits for the download that the caller's last call needed. Until the next call, or until
 * tier_reader_end_wait(), it also keeps the result of that download in the cache.
 *
 * It starts as all zeros but for `wake`, and must not move until it has ended.
 */
#ifndef FLUXMQ_BROKER_TIER_WAIT_H
#define FLUXMQ_BROKER_TIER_WAIT_H

#include "protocol/base/list.h"

struct tier_item;

struct tier_wait {
    /* It runs on any thread with the reader's lock held, so it may only post a message. It may run
     * again before the call is repeated. It may be NULL. */
    void (*wake)(struct tier_wait *w);
    /* These two belong to the cache. */
    struct tier_item *item;
    struct list_node node;
};

#endif
