/* broker/tls/certificate.h -- facts about one X.509 certificate, and the search for its issuer.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_TLS_CERTIFICATE_H
#define FLUXMQ_BROKER_TLS_CERTIFICATE_H

#include <openssl/x509.h>
#include <stdbool.h>
#include <stdint.h>

/* In seconds since 1970, and at least 1. */
int64_t certificate_expires_s(const X509 *c);
bool certificate_is_valid_now(const X509 *c);
bool certificate_is_root(X509 *c);
/* It checks the signature too, because two authorities may have the same name. */
bool certificate_is_issued_by(X509 *c, X509 *issuer);
bool certificate_is_in(const X509 *c, const STACK_OF(X509) * list);
/* Whether the first certificate and its issuers allow an X509_PURPOSE_*. */
bool certificate_chain_has_purpose(const STACK_OF(X509) * chain, int purpose);

/* The length of a host name without a final dot. That dot stops DNS from searching other domains,
 * and is no part of the name in a certificate or in SNI. */
size_t certificate_host_length(const char *host);
bool certificate_is_for_host(X509 *c, const char *host);

/* Makes an empty store verify as Java does. Every certificate in it is an anchor, not only the
 * roots, and of several authorities with one name it takes the one that signed. */
void certificate_store_prepare(X509_STORE *trusted);

#endif
