/* broker/replicas/follower_token.h -- the credential that makes a Fetch a follower's
 * (protocol/wire/fetch_tags.h).
 *
 * A follower sends its token to whatever listens at the leader's address. After a crash of the
 * leader that may be another program. So the token is a hash of both nodes' incarnations: it is
 * valid at one leader only, and only until either node restarts.
 *
 * Older releases know only the follower's incarnation as its token. It is sent until the cluster
 * reaches FOLLOWER_TOKEN_BOUND_LEVEL. It is always accepted, since nodes see a new level at
 * different moments.
 *
 * Thread: any; a cache belongs to one.
 */
#ifndef FLUXMQ_BROKER_FOLLOWER_TOKEN_H
#define FLUXMQ_BROKER_FOLLOWER_TOKEN_H

#include "broker/context/token_cache.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/image.h"

/* What `follower` sends to `leader` in a cluster at that fluxmq.version. */
struct uuid follower_token(int level, const struct broker_image *follower,
                           const struct broker_image *leader);
/* `leader` is NULL while the image does not have its registration. */
bool follower_token_fits(struct token_cache *cache, const struct uuid *token,
                         const struct broker_image *follower, const struct broker_image *leader);

#endif
