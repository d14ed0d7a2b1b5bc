/* broker/security/sasl_login.h -- the secrets with which this node logs in at other brokers.
 *
 * SCRAM keys take milliseconds to derive, and a token comes from another machine. A thread of the
 * login's own does both, and all connections share the results.
 *
 * Thread: any. No call waits.
 */
#ifndef FLUXMQ_BROKER_SASL_LOGIN_H
#define FLUXMQ_BROKER_SASL_LOGIN_H

#include "broker/security/oauth_provider.h"
#include "broker/security/scram.h"
#include "protocol/base/logger.h"

/* The SCRAM keys of a password, for one salt and iteration count. */
struct sasl_derivation {
    uint8_t salt[SCRAM_SALT_BYTES_MAX];
    int32_t salt_bytes, iterations; /* iterations 0: the slot is unused */
    bool is_done;
    struct scram_keys keys;
};

bool sasl_derivation_fits(const struct sasl_derivation *d, struct bytes salt, int32_t iterations);

struct sasl_login;

MUST_USE enum err sasl_login_new(struct env *env, struct logger *logger, oauth_transport *transport,
                                 const struct sasl_login_settings *settings,
                                 struct sasl_login **out, struct errmsg *why);
/* `l` may be NULL. */
void sasl_login_free(struct sasl_login *l);
const struct sasl_login_settings *sasl_login_settings(const struct sasl_login *l);
/* NULL unless the mechanism is GSSAPI. */
struct kerberos_login *sasl_login_kerberos(const struct sasl_login *l);

/* These return false if the result is not there yet. The caller then asks again later. */
MUST_USE bool sasl_login_keys(struct sasl_login *l, struct bytes salt, int32_t iterations,
                              struct scram_keys *out);
/* The caller frees *out. */
MUST_USE bool sasl_login_token(struct sasl_login *l, char **out);

/* A broker has refused the login. This logs at most one line a minute, and gets a new token. */
void sasl_login_failed(struct sasl_login *l, int32_t peer, const char *cause);

#endif
