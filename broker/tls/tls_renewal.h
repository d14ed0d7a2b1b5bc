/* broker/tls/tls_renewal.h -- whether a new context may replace a listener's current one.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_TLS_RENEWAL_H
#define FLUXMQ_BROKER_TLS_RENEWAL_H

#include "broker/config/config.h"
#include "broker/tls/tls_context.h"

struct tls_renewal {
    const struct tls_context *current, *next;
    const char *hosts[2]; /* the advertised one, and the one among the voters; NULL: none */
    bool is_server;       /* the node listens with it */
    bool is_for_peers;    /* nodes connect to each other with it */
    bool is_client;       /* and they ask each other for a certificate */
    /* Set for the controller listener, where super.users may decide which nodes can join. */
    const struct config *quorum;
    /* Kafka's rules for kafka-configs, unless ssl.allow.dn.changes or ssl.allow.san.changes. */
    bool keeps_subject, keeps_alternative_names;
};

/* Refuses a context that would break what works with the current one. */
MUST_USE bool tls_renewal_is_safe(const struct tls_renewal *r, struct errmsg *why);
/* Why peers cannot use `c` in the roles of `r`, as a constant text. NULL if they can. */
const char *tls_renewal_fault(const struct tls_renewal *r, const struct tls_context *c);
/* Whether `a` trusts every certificate that `b` trusts. */
bool tls_trusts_all_of(const struct tls_context *a, const struct tls_context *b);
/* Whether a node with the trust store of `judge` accepts the certificate of `c`. If not, *reason is
 * a constant text. */
bool tls_is_trusted(const struct tls_context *c, const struct tls_context *judge,
                    const char **reason);
bool tls_has_same_subject(const struct tls_context *a, const struct tls_context *b);
/* Whether the certificate names the host. The context must have a certificate. */
bool tls_is_for_host(const struct tls_context *c, const char *host);

#endif
