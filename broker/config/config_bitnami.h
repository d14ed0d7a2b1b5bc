/* broker/config/config_bitnami.h -- the variables of Bitnami's Kafka image.
 *
 * KAFKA_CFG_* names a key. From its other variables, the image's start script derives the stores,
 * the JAAS lines and the first SCRAM users. docs/reference/configuration-sources.md has the rules.
 *
 * Invariants
 *  BN1  A derived value never replaces one that a source has set.
 *  BN2  No password has a default, although older images had one.
 */
#ifndef FLUXMQ_BROKER_CONFIG_BITNAMI_H
#define FLUXMQ_BROKER_CONFIG_BITNAMI_H

#include "broker/config/config.h"
#include "broker/config/sasl_settings.h"

#define BITNAMI_PREFIX    "KAFKA_CFG_"
#define BITNAMI_USERS_MAX 100

/* A user that the cluster gets if this node forms it. */
struct config_scram_user {
    enum sasl_mechanism mechanism;
    const char *name, *password;
    struct config_scram_user *next;
};

/* NULL if the variables name none. */
const struct config_scram_user *config_scram_users(const struct config *c);

/* ---- steps of config_load(), in config_bitnami.c ---- */

/* Points a->variables to a copy in which NAME_FILE has become NAME, and in which a mounted JAAS
 * file is named as the JVM's options would name it. */
MUST_USE enum err config_bitnami_read_files(struct config *c, struct config_arguments *a,
                                            struct errmsg *why);
/* Whether a KAFKA_CFG_* variable is set. */
bool config_bitnami_is_used(const struct config_arguments *a);
/* Whether the variable is one of the image's own, and does not spell a key. */
bool config_bitnami_owns(const char *name);
/* Reads a variable for which config_bitnami_owns() is true. */
MUST_USE enum err config_bitnami_load(struct config *c, const char *name, const char *value,
                                      struct errmsg *why);
/* Puts the underscores of SASL_SSL and SASL_PLAINTEXT back into the key of a KAFKA_CFG_* name. */
void config_bitnami_mend_key(char *key);
/* Returns the path of a file in one of the image's configuration folders, or NULL. */
const char *config_bitnami_find_file(struct config *c, const struct config_arguments *a,
                                     const char *name);

/* ---- config_bitnami_security.c ---- */

/* After the listeners are resolved, and before their TLS and SASL settings are. */
MUST_USE enum err config_bitnami_secure(struct config *c, const struct config_arguments *a,
                                        struct errmsg *why);

#endif
