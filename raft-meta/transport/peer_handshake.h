/* raft-meta/transport/peer_handshake.h -- how two nodes prove to each other that they know
 * cluster.secret.
 *
 *     dialer    HELLO    node id, directory id, cluster id, a key share
 *     acceptor  HELLO    the same
 *     dialer    PROOF    a MAC over both hellos, and its incarnation, encrypted
 *     acceptor  PROOF    the same under another label, once the dialer's proof has been checked
 *
 * The shares are those of SPAKE2 (RFC 9382) on P-256, with a key schedule of our own. A share is
 * a uniformly random point whatever the secret is, and the MAC depends on a Diffie-Hellman value.
 * A party that lacks the secret can therefore test one guess per connection and none offline. The
 * incarnation is a credential (protocol/wire/fetch_tags.h), so it is sent only under the shared
 * key.
 *
 * The legacy handshake is that of the releases up to fluxmq.version 6. It applies when the other
 * side's hello has no Handshake tag. Its hellos carry the incarnations in the clear, its MAC is
 * keyed with the secret itself, and the acceptor proves first. raft_transport.c decides which peers
 * may use it.
 *
 * Without a secret there are no shares, and the MACs are empty.
 *
 * Thread: one at a time for each secret. No I/O; randomness comes from `env`.
 */
#ifndef FLUXMQ_RAFT_META_PEER_HANDSHAKE_H
#define FLUXMQ_RAFT_META_PEER_HANDSHAKE_H

#include "protocol/wire/api.h"
#include "protocol/base/env.h"
#include "raft-meta/transport/peer_frame.h"

#define HANDSHAKE_KEY_SIZE 32

/* cluster.secret and what is computed from it once. */
struct handshake_secret;

/* Returns NULL when `text` is NULL or empty. */
struct handshake_secret *handshake_secret_new(const char *text);
void handshake_secret_free(struct handshake_secret *s);

struct handshake_hello {
    uint8_t bytes[PEER_HELLO_BYTES_MAX];
    size_t size;
};

struct handshake {
    const struct handshake_secret *secret; /* borrowed; NULL: none */
    struct env *env;
    bool is_dialer;
    bool is_legacy; /* known once the other side's hello has been read */
    struct handshake_hello mine, theirs;
    uint8_t scalar[HANDSHAKE_KEY_SIZE], key[HANDSHAKE_KEY_SIZE];
};

void handshake_init(struct handshake *h, const struct handshake_secret *secret, struct env *env,
                    bool is_dialer);
/* Erases the keys. */
void handshake_deinit(struct handshake *h);

/* Adds the nonce and the share to `hello`, and appends its frame to `out`. */
void handshake_write_hello(struct handshake *h, struct peer_hello hello, struct ioqueue *out);
/* Reads the other side's hello; `out` points into `payload` and the arena. A dialer calls it after
 * handshake_write_hello(), an acceptor before.
 * Errors: ERR_UNSUPPORTED_VERSION (it is no hello), ERR_MALFORMED (a field is impossible),
 * ERR_INVALID_REQUEST (only one side has a secret, or the share is no point of the curve). */
MUST_USE enum err handshake_read_hello(struct handshake *h, struct bytes payload, struct arena *a,
                                       struct peer_hello *out);

/* Appends this side's proof to `out`. With `in_use` the acceptor says that another process is
 * connected under the dialer's identity. The legacy proof carries neither argument. */
void handshake_write_proof(const struct handshake *h, const struct uuid *incarnation, bool in_use,
                           struct ioqueue *out);
/* Returns whether the other side has proved the secret. A legacy proof leaves `incarnation` as it
 * is. */
MUST_USE bool handshake_read_proof(const struct handshake *h, struct bytes payload,
                                   struct uuid *incarnation, bool *in_use);

#endif
