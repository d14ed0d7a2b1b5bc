/* broker/security/sasl_server.h -- the server's side of one SASL exchange: PLAIN (RFC 4616), SCRAM,
 * or OAUTHBEARER (RFC 7628). The messages of GSSAPI go to kerberos_acceptor.h instead.
 *
 * Invariant: what the client is told, and the work that is done, are the same for a user that does
 * not exist and for a wrong password. Only `cause` differs.
 *
 * This is a core. broker/network/authenticator.h runs it on a connection.
 */
#ifndef FLUXMQ_BROKER_SASL_SERVER_H
#define FLUXMQ_BROKER_SASL_SERVER_H

#include "broker/config/sasl_settings.h"
#include "broker/security/scram.h"

#define SASL_USER_BYTES_MAX 1024

struct kerberos_exchange;

struct sasl_server {
    enum sasl_mechanism mechanism;
    /* The name that the client claims, which is empty before it has named one. For OAUTHBEARER it
     * is the optional authorization id. */
    struct str user;
    bool user_exists; /* if not, `user` may be a password in the wrong field and is never shown */
    struct str group_list; /* of an accepted token, and borrowed from its request */
    struct scram scram;
    struct kerberos_exchange *kerberos; /* owned; NULL while the pool has it */
    struct arena arena;
};

enum sasl_outcome {
    SASL_CONTINUE, /* send `text`, and wait for the next message */
    SASL_ACCEPT,   /* send `text`; the client is `user` */
    SASL_VERIFY,   /* `text` is a token, in the message, that decides who the client is */
    SASL_REJECT,
    /* Close the connection without an error, so that the client tries again. Its password may still
     * be right, because tools store the same one again with a new salt. */
    SASL_RETRY,
};

struct sasl_step {
    enum sasl_outcome outcome;
    struct str text;
    const char *cause;   /* SASL_REJECT and SASL_RETRY: a constant for the log */
    const char *message; /* SASL_REJECT: Kafka's text for the client; NULL: its general one */
};

struct sasl_server *sasl_server_new(enum sasl_mechanism mechanism);
/* `s` may be NULL. */
void sasl_server_free(struct sasl_server *s);
/* It may be called again only after SASL_CONTINUE. */
struct sasl_step sasl_server_step(struct sasl_server *s, const struct jaas_option *plain_users,
                                  const struct user_table *scram_users,
                                  const uint8_t entropy[SCRAM_RANDOM_BYTES], struct str message);
/* The check of PLAIN, for a name and a password that have come by another protocol. */
bool sasl_plain_password_is_right(const struct jaas_option *users, struct str user,
                                  struct str password, bool *user_exists);

#endif
