/* broker/security/kerberos_acceptor.h -- the server's side of GSSAPI (RFC 4752).
 *
 * An acceptor never contacts a KDC. It reads the keytab for each ticket, so a new one needs no
 * restart.
 *
 * Invariant: only the ticket and the rules decide who the client is. As in Kafka, the authorization
 * id is ignored, because clients send all kinds of names in it.
 *
 * Thread: any for an acceptor, and one at a time for an exchange.
 */
#ifndef FLUXMQ_BROKER_SECURITY_KERBEROS_ACCEPTOR_H
#define FLUXMQ_BROKER_SECURITY_KERBEROS_ACCEPTOR_H

#include "broker/security/sasl_server.h"

#define KERBEROS_TOKEN_BYTES_MAX 65536 /* Active Directory's tokens are no longer */

struct kerberos_acceptor;

/* Checks the library, the keytab and the rules. `settings` is borrowed. If `sibling` is not NULL,
 * the two share their replay cache. Error: ERR_CONFIG. */
MUST_USE enum err kerberos_acceptor_new(const struct kerberos_settings *settings,
                                        const struct kerberos_acceptor *sibling,
                                        struct kerberos_acceptor **out, struct errmsg *why);
void kerberos_acceptor_free(struct kerberos_acceptor *a); /* `a` may be NULL */

struct kerberos_exchange *kerberos_exchange_new(const struct kerberos_acceptor *a);
void kerberos_exchange_free(struct kerberos_exchange *x); /* `x` may be NULL */
/* It may be called again only after SASL_CONTINUE, and the text is valid until then. [pool] */
struct sasl_step kerberos_exchange_step(struct kerberos_exchange *x, struct str message);
/* It is empty until a ticket has been accepted and mapped. */
struct str kerberos_exchange_user(const struct kerberos_exchange *x);
/* What there is to add to the cause of a failure. It may be empty. */
const char *kerberos_exchange_detail(const struct kerberos_exchange *x);

#endif
