/* broker/security/scram.h -- SCRAM (RFC 5802, RFC 7677): its keys, and both sides of an exchange.
 *
 * Invariant: until the client has proved the password, the server's messages look the same for a
 * user that does not exist. Such a user gets a salt that is the same each time and on each node,
 * with the form and the iteration count of a real credential.
 *
 * Invariant: a proof is accepted only for the credential that the user has when the proof arrives.
 *
 * This is a core: randomness is passed in. Functions that read a message return NULL if it is
 * accepted, and otherwise a constant text for the log. Texts are put into the given arena.
 */
#ifndef FLUXMQ_BROKER_SCRAM_H
#define FLUXMQ_BROKER_SCRAM_H

#include "protocol/base/arena.h"
#include "raft-meta/image/user_table.h"

#define SCRAM_MESSAGE_BYTES_MAX 8192
#define SCRAM_RANDOM_BYTES      18
#define SCRAM_SALT_TEXT_SIZE    27

/* ---- keys ---- */

struct scram_keys {
    uint8_t client[SCRAM_KEY_BYTES_MAX], stored[SCRAM_KEY_BYTES_MAX], server[SCRAM_KEY_BYTES_MAX];
};

/* This runs PBKDF2 for milliseconds, so a worker must not call it. */
void scram_keys_of_password(int32_t mechanism, struct str password, struct bytes salt,
                            int32_t iterations, struct scram_keys *out);
void scram_keys_of_salted_password(int32_t mechanism, struct bytes salted, struct scram_keys *out);
/* A salt as Kafka's tools make it: 130 bits as a number in base 36. It points into `out`. */
struct bytes scram_salt(const uint8_t entropy[SCRAM_RANDOM_BYTES], char out[SCRAM_SALT_TEXT_SIZE]);

/* For a client that sends the password itself. It runs PBKDF2, also for a user that does not exist.
 */
bool scram_password_is_right(const struct user_table *users, int32_t mechanism, struct str user,
                             struct str password);

/* ---- an exchange ---- */

struct scram {
    int32_t mechanism; /* the caller sets it, and zeroes the rest */
    struct str user;
    /* Only the server has these: */
    bool user_exists;
    bool is_outdated;  /* the proof was right, but the credential has been replaced since */
    struct str header; /* the GS2 header of the client's first message */
    struct scram_keys keys;
    struct str nonce;
    struct str transcript; /* as much of RFC 5802's AuthMessage as is known */
    struct bytes salt;     /* on the client, after scram_client_read_challenge() */
    int32_t iterations;
};

const char *scram_server_first(struct scram *s, struct arena *a, const struct user_table *users,
                               const uint8_t entropy[SCRAM_RANDOM_BYTES], struct str message,
                               struct str *reply);
const char *scram_server_final(struct scram *s, struct arena *a, const struct user_table *users,
                               struct str message, struct str *reply);

/* The two that make a message return the null string if the arena's budget is used up. */
struct str scram_client_first(struct scram *s, struct arena *a, struct str user,
                              const uint8_t entropy[SCRAM_RANDOM_BYTES]);
const char *scram_client_read_challenge(struct scram *s, struct arena *a, struct str message);
/* The caller has set s->keys for s->salt and s->iterations. */
struct str scram_client_final(struct scram *s, struct arena *a);
const char *scram_client_read_signature(struct scram *s, struct arena *a, struct str message);

#endif
