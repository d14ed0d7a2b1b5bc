/* broker/replicas/follower_token.c -- see follower_token.h. */
#include "broker/replicas/follower_token.h"

#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <string.h>

struct uuid follower_token(int level, const struct broker_image *follower,
                           const struct broker_image *leader)
{
    const struct uuid both[] = {follower->incarnation, leader->incarnation};
    struct uuid token = follower->incarnation;
    uint8_t digest[SHA256_DIGEST_LENGTH];

    if (level < FOLLOWER_TOKEN_BOUND_LEVEL)
        return token;
    CHECK(SHA256((const uint8_t *)both, sizeof both, digest) != NULL);
    memcpy(token.b, digest, sizeof token.b);
    return token;
}

static bool is_same(const struct uuid *token, struct uuid expected)
{
    return CRYPTO_memcmp(token->b, expected.b, sizeof expected.b) == 0;
}

static struct uuid bound_token(struct token_cache *cache, const struct broker_image *follower,
                               const struct broker_image *leader)
{
    struct token_cache_slot *slot = &cache->slots[(uint32_t)follower->id % TOKEN_CACHE_SLOTS];

    if (!uuid_eq(&slot->follower, &follower->incarnation) ||
        !uuid_eq(&slot->leader, &leader->incarnation))
        *slot = (struct token_cache_slot){
            .follower = follower->incarnation,
            .leader = leader->incarnation,
            .token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL, follower, leader),
        };
    return slot->token;
}

bool follower_token_fits(struct token_cache *cache, const struct uuid *token,
                         const struct broker_image *follower, const struct broker_image *leader)
{
    if (uuid_is_zero(&follower->incarnation))
        return false;
    return is_same(token, follower->incarnation) ||
           (leader != NULL && is_same(token, bound_token(cache, follower, leader)));
}
