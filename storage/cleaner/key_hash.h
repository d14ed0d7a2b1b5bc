/* storage/cleaner/key_hash.h -- the hash by which the cleaner knows a record's key: SipHash-1-3
 * with 128 bits of output.
 *
 * Two keys with the same hash count as one key, so a collision would delete a record. Clients
 * choose the keys. The hash is therefore a pseudorandom function of a secret that is drawn for each
 * round. It is written here because libcrypto's call overhead is several times the cost of a short
 * key.
 *
 * Thread: any; nothing here keeps state.
 */
#ifndef FLUXMQ_STORAGE_KEY_HASH_H
#define FLUXMQ_STORAGE_KEY_HASH_H

#include "protocol/base/bytes.h"

struct key_secret {
    uint64_t k0, k1;
};

struct key_hash {
    uint64_t low, high;
};

struct key_hasher {
    uint64_t v0, v1, v2, v3;
};

static inline uint64_t key_hasher_rotate(uint64_t x, unsigned bits)
{
    return x << bits | x >> (64 - bits);
}

static inline void key_hasher_round(struct key_hasher *h)
{
    h->v0 += h->v1;
    h->v2 += h->v3;
    h->v1 = key_hasher_rotate(h->v1, 13) ^ h->v0;
    h->v3 = key_hasher_rotate(h->v3, 16) ^ h->v2;
    h->v0 = key_hasher_rotate(h->v0, 32) + h->v3;
    h->v2 += h->v1;
    h->v1 = key_hasher_rotate(h->v1, 17) ^ h->v2;
    h->v3 = key_hasher_rotate(h->v3, 21) ^ h->v0;
    h->v2 = key_hasher_rotate(h->v2, 32);
}

static inline void key_hasher_word(struct key_hasher *h, uint64_t word)
{
    h->v3 ^= word;
    key_hasher_round(h);
    h->v0 ^= word;
}

static inline uint64_t key_hasher_squeeze(struct key_hasher *h)
{
    key_hasher_round(h);
    key_hasher_round(h);
    key_hasher_round(h);
    return h->v0 ^ h->v1 ^ h->v2 ^ h->v3;
}

static inline struct key_hasher key_hasher_begin(const struct key_secret *s)
{
    return (struct key_hasher){
        s->k0 ^ UINT64_C(0x736f6d6570736575),
        s->k1 ^ UINT64_C(0x646f72616e646f6d) ^ 0xee,
        s->k0 ^ UINT64_C(0x6c7967656e657261),
        s->k1 ^ UINT64_C(0x7465646279746573),
    };
}

/* Hashes a piece of a key that is not its last one. Only whole words of 8 bytes are taken, and the
 * number of bytes taken is returned. */
static inline size_t key_hasher_add(struct key_hasher *h, const uint8_t *p, size_t size)
{
    size_t at = 0;

    for (; size - at >= 8; at += 8)
        key_hasher_word(h, load_le64(p + at));
    return at;
}

/* Hashes the last piece of a key that is `key_size` bytes long in all. */
static inline struct key_hash key_hasher_end(struct key_hasher *h, const uint8_t *p, size_t size,
                                             size_t key_size)
{
    size_t at = key_hasher_add(h, p, size);
    uint64_t last = (uint64_t)key_size << 56;
    struct key_hash hash;

    for (unsigned shift = 0; at < size; at++, shift += 8)
        last |= (uint64_t)p[at] << shift;
    key_hasher_word(h, last);
    h->v2 ^= 0xee;
    hash.low = key_hasher_squeeze(h);
    h->v1 ^= 0xdd;
    hash.high = key_hasher_squeeze(h);
    return hash;
}

#endif
