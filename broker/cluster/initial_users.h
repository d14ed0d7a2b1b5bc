/* broker/cluster/initial_users.h -- the SCRAM users with which a new cluster starts.
 *
 * `fluxmq format --add-scram` writes INITIAL_USERS_FILE into the metadata directory. It is a batch
 * of Kafka's UserScramCredentialRecords. `kafka-storage format --add-scram` puts the same records
 * into its bootstrap checkpoint, which is read too. The node that forms the cluster puts the users
 * into its first command. After that the files have no effect.
 *
 * Invariant: no message repeats a part of an --add-scram argument, other than a mechanism.
 */
#ifndef FLUXMQ_BROKER_INITIAL_USERS_H
#define FLUXMQ_BROKER_INITIAL_USERS_H

#include "protocol/base/arena.h"
#include "protocol/base/logger.h"
#include "raft-meta/image/user_table.h"
#include "protocol/base/env.h"

#define INITIAL_USERS_FILE      "fluxmq-initial-users"
#define INITIAL_USERS_MAX       256
#define INITIAL_USERS_BYTES_MAX ((size_t)1 << 20)

struct initial_users {
    struct scram_credential v[INITIAL_USERS_MAX];
    int count;
    struct arena arena;
};

struct initial_users *initial_users_new(void);
void initial_users_free(struct initial_users *u);

/* Adds the user of an argument such as SCRAM-SHA-256=[name=alice,password=secret]. Its other keys
 * are salt, iterations and saltedpassword. Error: ERR_CONFIG. */
MUST_USE enum err initial_users_add(struct initial_users *u, struct env *env, struct str argument,
                                    struct errmsg *why);
/* The password must not be empty. Error: ERR_CONFIG. */
MUST_USE enum err initial_users_add_password(struct initial_users *u, struct env *env,
                                             int32_t mechanism, struct str name,
                                             struct str password, struct errmsg *why);
/* Adds a user of the configuration, unless `u` has it already. Error: ERR_CONFIG. */
struct config_scram_user;
MUST_USE enum err initial_users_add_configured(struct initial_users *u, struct env *env,
                                               const struct config_scram_user *user,
                                               struct errmsg *why);
/* The content of INITIAL_USERS_FILE. There must be a user. */
struct iobuf *initial_users_encode(struct initial_users *u, int64_t unix_ms);
/* Adds the users of a file, and skips its other records. Error: ERR_CORRUPT. */
MUST_USE enum err initial_users_decode(struct initial_users *u, struct bytes file,
                                       struct errmsg *why);

/* Adds the users that formatting has left in `dir`. Only an error in fluxmq's own file is returned,
 * as ERR_CONFIG. One in a file of Kafka's is logged. */
MUST_USE enum err initial_users_load(struct initial_users *u, struct env *env,
                                     struct logger *logger, const char *dir,
                                     bool with_files_of_kafka, struct errmsg *why);
/* A packed MetaAlterUsers in u->arena, which is empty if there is no user. */
struct bytes initial_users_command(struct initial_users *u, struct env *env);

#endif
