/* raft-meta/image/user_table.h -- the SCRAM credentials of the cluster, as a part of the image.
 *
 * The table holds what RFC 5802 lets a server store. It never holds a password or a salted
 * password, so a reader of the table cannot log in without guessing.
 *
 * Thread:    as the image. Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_USER_TABLE_H
#define FLUXMQ_RAFT_META_USER_TABLE_H

#include "raft-meta/image/pmap.h"

enum scram_mechanism { SCRAM_SHA_256 = 1, SCRAM_SHA_512 = 2 }; /* Kafka's numbers */

#define SCRAM_ITERATIONS_MIN 4096
#define SCRAM_ITERATIONS_MAX 16384
#define SCRAM_USER_BYTES_MAX 1024
#define SCRAM_SALT_BYTES_MAX 1024
#define SCRAM_KEY_BYTES_MAX  64
#define USER_CREDENTIALS_MAX 100000
#define USER_DECOY_KEY_BYTES 32

struct scram_credential {
    struct str user;
    int32_t mechanism; /* enum scram_mechanism */
    int32_t iterations;
    struct bytes salt, stored_key, server_key;
};

static inline bool scram_mechanism_is_known(int32_t mechanism)
{
    return mechanism == SCRAM_SHA_256 || mechanism == SCRAM_SHA_512;
}

static inline int32_t scram_key_bytes(int32_t mechanism)
{
    return mechanism == SCRAM_SHA_256 ? 32 : 64;
}

bool scram_credential_is_valid(const struct scram_credential *c);

struct user_table {
    struct pmap credentials; /* by mechanism and user */
    int64_t bytes;           /* at least what they take in a snapshot */
    /* The salts of unknown users are made from this secret, so that every node gives the same
     * ones. It is set with the first credential, and is zero while the table is empty. */
    uint8_t decoy_key[USER_DECOY_KEY_BYTES];
};

struct user_table user_table_share(const struct user_table *t);
void user_table_drop(struct user_table *t);

int32_t user_table_count(const struct user_table *t);
const struct scram_credential *user_table_find(const struct user_table *t, int32_t mechanism,
                                               struct str user);
/* The credential of that mechanism with the least user greater than `after`, or NULL. */
const struct scram_credential *user_table_next(const struct user_table *t, int32_t mechanism,
                                               struct str after);

/* Copies a valid credential. `decoy_key` is used only if the table is empty. */
void user_table_put(struct user_table *t, const struct scram_credential *c,
                    const uint8_t decoy_key[USER_DECOY_KEY_BYTES]);
/* Returns false if there was no such credential. */
bool user_table_remove(struct user_table *t, int32_t mechanism, struct str user);

#endif
