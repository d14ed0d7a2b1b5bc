/* broker/tls/tls_expiry.h -- when the certificates of a context expire, and the warnings of it.
 *
 * A root in the own chain does not count, because peers use their own copy of it. A trusted
 * certificate does not count if the trust store also has its renewal with the same name and key.
 *
 * Thread: any. Times are seconds since 1970, and 0 means that there is no such certificate.
 */
#ifndef FLUXMQ_BROKER_TLS_EXPIRY_H
#define FLUXMQ_BROKER_TLS_EXPIRY_H

#include "broker/tls/tls_context.h"
#include "protocol/base/logger.h"

#define TLS_EXPIRY_WARNING_S (INT64_C(30) * 86400)

/* The first expiry in the own chain, and the first in the trust store. */
int64_t tls_expiry_of_chain_s(const struct tls_context *c);
int64_t tls_expiry_of_trust_s(const struct tls_context *c);
/* The next expiry in either. It is in the past only if the own chain or the whole trust store has
 * expired, because bundles of authorities often keep an expired one. */
int64_t tls_expiry_next_s(const struct tls_context *c, int64_t now_s);

/* Logs each certificate that has expired or expires within TLS_EXPIRY_WARNING_S. Returns the time
 * of the next call: in a day, or at the next expiry. */
int64_t tls_expiry_warn(const struct tls_context *c, const char *listener, int64_t now_s,
                        struct logger *logger);

#endif
