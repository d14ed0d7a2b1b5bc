/* raft-meta/transport/peer_handshake.c -- see peer_handshake.h. OpenSSL does all the arithmetic. */
#include "raft-meta/transport/peer_handshake.h"

#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/obj_mac.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/bytes.h"

#define HANDSHAKE_SPAKE2 2
#define NONCE_SIZE       32
#define MAC_SIZE         32
#define POINT_SIZE       65 /* uncompressed */
#define LABEL_BYTES_MAX  64
/* RFC 9382, section 6: two points of P-256 whose discrete logarithms are unknown. */
#define POINT_M "02886e2f97ace46e55ba9dd7242579f2993b64e16ef3dcab95afd497333d8fa12f"
#define POINT_N "03d8bbd6c639c62937b04d997f38c3770719c629d7014d49a24b4f98baa1292b49"

struct handshake_secret {
    char *text;
    EC_GROUP *group;
    EC_POINT *dialer_blind, *acceptor_blind; /* w * M and w * N, where w is the secret's scalar */
};

static void mac_of(const void *key, size_t key_size, const void *text, size_t size,
                   uint8_t out[MAC_SIZE])
{
    CHECK(HMAC(EVP_sha256(), key, (int)key_size, text, size, out, NULL) != NULL);
}

/* ---- SPAKE2 ---- */

/* Stretches `seed` to 512 bits, so that the remainder modulo the group's order is uniform. */
static BIGNUM *scalar_of(const EC_GROUP *group, const void *seed, size_t size)
{
    static const char label[] = "fluxmq peer, scalar";
    uint8_t wide[64];
    BN_CTX *ctx = BN_CTX_new();
    BIGNUM *scalar;

    CHECK(ctx != NULL);
    CHECK(HMAC(EVP_sha512(), label, sizeof label, seed, size, wide, NULL) != NULL);
    scalar = BN_bin2bn(wide, sizeof wide, NULL);
    CHECK(scalar != NULL);
    BN_set_flags(scalar, BN_FLG_CONSTTIME);
    CHECK(BN_nnmod(scalar, scalar, EC_GROUP_get0_order(group), ctx) == 1);
    BN_CTX_free(ctx);
    OPENSSL_cleanse(wide, sizeof wide);
    return scalar;
}

static EC_POINT *blind_of(const EC_GROUP *group, const char *base_hex, const BIGNUM *w)
{
    EC_POINT *base = EC_POINT_hex2point(group, base_hex, NULL, NULL), *blind = EC_POINT_new(group);

    CHECK(base != NULL);
    CHECK(blind != NULL);
    CHECK(EC_POINT_mul(group, blind, NULL, base, w, NULL) == 1);
    EC_POINT_free(base);
    return blind;
}

struct handshake_secret *handshake_secret_new(const char *text)
{
    if (text == NULL || text[0] == 0)
        return NULL;

    struct handshake_secret *s = xcalloc(1, sizeof *s);

    s->text = xstrdup(text);
    s->group = EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1);
    CHECK(s->group != NULL);

    BIGNUM *w = scalar_of(s->group, text, strlen(text));

    s->dialer_blind = blind_of(s->group, POINT_M, w);
    s->acceptor_blind = blind_of(s->group, POINT_N, w);
    BN_clear_free(w);
    return s;
}

void handshake_secret_free(struct handshake_secret *s)
{
    if (s == NULL)
        return;
    EC_POINT_clear_free(s->dialer_blind);
    EC_POINT_clear_free(s->acceptor_blind);
    EC_GROUP_free(s->group);
    OPENSSL_cleanse(s->text, strlen(s->text));
    free(s->text);
    free(s);
}

/* False for the point at infinity. */
static bool store_point(const EC_GROUP *group, const EC_POINT *p, uint8_t out[POINT_SIZE])
{
    return EC_POINT_point2oct(group, p, POINT_CONVERSION_UNCOMPRESSED, out, POINT_SIZE, NULL) ==
           POINT_SIZE;
}

/* x * G + this side's blind. */
static void make_share(const struct handshake *h, uint8_t out[POINT_SIZE])
{
    const struct handshake_secret *s = h->secret;
    BIGNUM *x = scalar_of(s->group, h->scalar, sizeof h->scalar);
    EC_POINT *p = EC_POINT_new(s->group);

    CHECK(p != NULL);
    CHECK(EC_POINT_mul(s->group, p, x, NULL, NULL, NULL) == 1);
    CHECK(EC_POINT_add(s->group, p, p, h->is_dialer ? s->dialer_blind : s->acceptor_blind, NULL) ==
          1);
    CHECK(store_point(s->group, p, out));
    EC_POINT_clear_free(p);
    BN_clear_free(x);
}

/* The key is a MAC by the secret over x * (share - the other side's blind). */
static bool derive_key(struct handshake *h, struct bytes share)
{
    const struct handshake_secret *s = h->secret;
    BIGNUM *x = scalar_of(s->group, h->scalar, sizeof h->scalar);
    EC_POINT *theirs = EC_POINT_new(s->group);
    EC_POINT *p = EC_POINT_dup(h->is_dialer ? s->acceptor_blind : s->dialer_blind, s->group);
    uint8_t shared[POINT_SIZE];

    CHECK(theirs != NULL);
    CHECK(p != NULL);

    /* oct2point() refuses a point that is not on the curve. */
    bool ok = share.len == POINT_SIZE &&
              EC_POINT_oct2point(s->group, theirs, share.ptr, POINT_SIZE, NULL) == 1 &&
              EC_POINT_invert(s->group, p, NULL) == 1 &&
              EC_POINT_add(s->group, theirs, theirs, p, NULL) == 1 &&
              EC_POINT_mul(s->group, p, NULL, theirs, x, NULL) == 1 &&
              store_point(s->group, p, shared);

    if (ok)
        mac_of(s->text, strlen(s->text), shared, sizeof shared, h->key);
    OPENSSL_cleanse(shared, sizeof shared);
    EC_POINT_clear_free(p);
    EC_POINT_clear_free(theirs);
    BN_clear_free(x);
    return ok;
}

/* ---- hellos ---- */

void handshake_init(struct handshake *h, const struct handshake_secret *secret, struct env *env,
                    bool is_dialer)
{
    *h = (struct handshake){.secret = secret, .env = env, .is_dialer = is_dialer};
    env_random(env, h->scalar, sizeof h->scalar);
}

void handshake_deinit(struct handshake *h)
{
    OPENSSL_cleanse(h->scalar, sizeof h->scalar);
    OPENSSL_cleanse(h->key, sizeof h->key);
}

void handshake_write_hello(struct handshake *h, struct peer_hello hello, struct ioqueue *out)
{
    uint8_t nonce[NONCE_SIZE], share[POINT_SIZE];
    struct ioqueue payload;

    env_random(h->env, nonce, sizeof nonce);
    hello.nonce = (struct bytes){nonce, sizeof nonce};
    hello.handshake = h->is_legacy ? 0 : HANDSHAKE_SPAKE2;
    if (!h->is_legacy && h->secret != NULL) {
        make_share(h, share);
        hello.share = (struct bytes){share, sizeof share};
    }
    ioqueue_init(&payload);

    enum err e = codec_encode(&peer_hello_desc, 0, &hello, &payload);

    CHECK(e == ERR_NONE);
    CHECK(payload.bytes_total <= sizeof h->mine.bytes);
    h->mine.size = 0;
    for (size_t i = 0; i < payload.count; i++) {
        const struct ioslice *slice = ioqueue_at(&payload, i);

        memcpy(h->mine.bytes + h->mine.size, slice->buf->ptr + slice->offset, slice->len);
        h->mine.size += slice->len;
    }
    peer_frame_write(PEER_HELLO, &payload, out);
    ioqueue_deinit(&payload);
}

enum err handshake_read_hello(struct handshake *h, struct bytes payload, struct arena *a,
                              struct peer_hello *out)
{
    size_t size = (size_t)payload.len, used;

    if (size > sizeof h->theirs.bytes ||
        codec_decode(&peer_hello_desc, 0, payload.ptr, size, a, out, &used) != ERR_NONE)
        return ERR_UNSUPPORTED_VERSION;
    if (out->node_id < 0 || out->nonce.len != NONCE_SIZE)
        return ERR_MALFORMED;
    memcpy(h->theirs.bytes, payload.ptr, size);
    h->theirs.size = size;
    h->is_legacy = out->handshake < HANDSHAKE_SPAKE2;
    if (h->is_legacy)
        return ERR_NONE;
    if (h->secret == NULL)
        return out->share.len <= 0 ? ERR_NONE : ERR_INVALID_REQUEST;
    return derive_key(h, out->share) ? ERR_NONE : ERR_INVALID_REQUEST;
}

/* ---- proofs ---- */

/* A MAC over the label, both hellos and `tail`. The label keeps a proof from being reflected. */
static void transcript_mac(const struct handshake *h, const char *label, struct bytes tail,
                           uint8_t out[MAC_SIZE])
{
    const struct handshake_hello *dialer = h->is_dialer ? &h->mine : &h->theirs;
    const struct handshake_hello *acceptor = h->is_dialer ? &h->theirs : &h->mine;
    uint8_t *text = xmalloc(LABEL_BYTES_MAX + dialer->size + acceptor->size + (size_t)tail.len);
    size_t at = strlen(label) + 1;

    memcpy(text, label, at);
    store_be32(text + at, (uint32_t)dialer->size);
    at += 4;
    memcpy(text + at, dialer->bytes, dialer->size);
    at += dialer->size;
    memcpy(text + at, acceptor->bytes, acceptor->size);
    at += acceptor->size;
    if (tail.len > 0)
        memcpy(text + at, tail.ptr, (size_t)tail.len);
    at += (size_t)tail.len;
    if (h->is_legacy)
        mac_of(h->secret->text, strlen(h->secret->text), text, at, out);
    else
        mac_of(h->key, sizeof h->key, text, at, out);
    free(text);
}

static void proof_mac(const struct handshake *h, bool by_dialer, const struct peer_proof *p,
                      uint8_t out[MAC_SIZE])
{
    uint8_t tail[sizeof p->incarnation.b + 1];

    memcpy(tail, p->incarnation.b, sizeof p->incarnation.b);
    tail[sizeof p->incarnation.b] = p->in_use;
    transcript_mac(h, by_dialer ? "fluxmq peer, dialer" : "fluxmq peer, acceptor",
                   (struct bytes){tail, h->is_legacy ? 0 : (int32_t)sizeof tail}, out);
}

/* Encrypts or decrypts an incarnation with a pad that serves one side of one connection. */
static void apply_pad(const struct handshake *h, bool by_dialer, struct uuid *incarnation)
{
    uint8_t pad[MAC_SIZE];

    if (h->secret == NULL)
        return;
    transcript_mac(h, by_dialer ? "fluxmq peer, dialer's pad" : "fluxmq peer, acceptor's pad",
                   (struct bytes){NULL, 0}, pad);
    for (size_t i = 0; i < sizeof incarnation->b; i++)
        incarnation->b[i] ^= pad[i];
}

void handshake_write_proof(const struct handshake *h, const struct uuid *incarnation, bool in_use,
                           struct ioqueue *out)
{
    uint8_t mac[MAC_SIZE];
    struct peer_proof p;

    codec_init(&peer_proof_desc, &p);
    if (!h->is_legacy) {
        p.incarnation = *incarnation;
        p.in_use = in_use;
        apply_pad(h, h->is_dialer, &p.incarnation);
    }
    if (h->secret != NULL)
        proof_mac(h, h->is_dialer, &p, mac);
    p.mac = (struct bytes){mac, h->secret != NULL ? MAC_SIZE : 0};
    peer_frame_encode(PEER_PROOF, &peer_proof_desc, &p, out);
}

static bool mac_fits(const struct handshake *h, const struct peer_proof *p)
{
    uint8_t expected[MAC_SIZE];

    if (h->secret == NULL)
        return p->mac.len == 0;
    proof_mac(h, !h->is_dialer, p, expected);
    return p->mac.len == MAC_SIZE && CRYPTO_memcmp(p->mac.ptr, expected, MAC_SIZE) == 0;
}

bool handshake_read_proof(const struct handshake *h, struct bytes payload, struct uuid *incarnation,
                          bool *in_use)
{
    struct peer_proof p;
    struct arena a;

    arena_init(&a, PEER_HELLO_BYTES_MAX);

    bool ok = peer_frame_decode(&peer_proof_desc, payload, &a, &p) && mac_fits(h, &p);

    *in_use = ok && !h->is_legacy && p.in_use;
    if (ok && !h->is_legacy) {
        *incarnation = p.incarnation;
        apply_pad(h, !h->is_dialer, incarnation);
    }
    arena_deinit(&a);
    return ok;
}
