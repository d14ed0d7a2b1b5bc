/* tests/fuzz/peer_handshake_fuzz.c -- any bytes as the hello and the proof of a peer.
 *
 * The first byte chooses the side, and whether there is a secret. The second is the length of the
 * hello, and the rest is the proof. With a secret, no input may be accepted as a proof.
 */
#include <string.h>

#include "raft-meta/transport/peer_handshake.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fixed_random(struct env *env, void *out, size_t size)
{
    (void)env;
    memset(out, 7, size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct env_ops ops = {.random = fixed_random};
    struct env env = {.ops = &ops};

    if (size < 2 || size > PEER_HELLO_BYTES_MAX || data[1] > size - 2)
        return 0;

    struct handshake_secret *secret = handshake_secret_new((data[0] & 2) != 0 ? "secret" : NULL);
    struct bytes hello = {data + 2, data[1]};
    struct bytes proof = {data + 2 + data[1], (int32_t)(size - 2 - data[1])};
    struct uuid incarnation = {{1}};
    struct peer_hello mine, theirs;
    struct handshake h;
    struct ioqueue out;
    struct arena a;
    bool in_use;

    codec_init(&peer_hello_desc, &mine);
    mine.cluster_id = STR_EMPTY;
    ioqueue_init(&out);
    arena_init(&a, (size_t)PEER_HELLO_BYTES_MAX * 4);
    handshake_init(&h, secret, &env, (data[0] & 1) != 0);
    if (h.is_dialer)
        handshake_write_hello(&h, mine, &out);
    if (handshake_read_hello(&h, hello, &a, &theirs) == ERR_NONE) {
        if (!h.is_dialer)
            handshake_write_hello(&h, mine, &out);
        handshake_write_proof(&h, &incarnation, false, &out);
        CHECK(!handshake_read_proof(&h, proof, &incarnation, &in_use) || secret == NULL);
    }
    handshake_deinit(&h);
    arena_deinit(&a);
    ioqueue_deinit(&out);
    handshake_secret_free(secret);
    return 0;
}
