/* broker/context/token_cache.h -- the follower tokens that a worker has computed
 * (broker/replicas/follower_token.h), so that a Fetch needs no SHA-256.
 *
 * A slot holds a token together with all that it was computed from, so it cannot become stale.
 * Followers that share a slot replace each other. A cache of zeroes is empty.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_TOKEN_CACHE_H
#define FLUXMQ_BROKER_TOKEN_CACHE_H

#include "protocol/base/bytes.h"

#define TOKEN_CACHE_SLOTS 61

struct token_cache_slot {
    struct uuid follower, leader; /* their incarnations */
    struct uuid token;
};

struct token_cache {
    struct token_cache_slot slots[TOKEN_CACHE_SLOTS]; /* by the follower's id */
};

#endif
