/* broker/tls/tls_http.h -- TLS for the HTTP requests that a node sends.
 *
 * Thread: any that may block, so never a worker.
 */
#ifndef FLUXMQ_BROKER_TLS_HTTP_H
#define FLUXMQ_BROKER_TLS_HTTP_H

#include "broker/security/oauth_provider.h"

/* As in Kafka, the ssl.* options of the JAAS entry configure HTTPS, and a listener's ssl.* keys do
 * not. Without a trust store, the system's certificates are trusted. */
oauth_transport tls_http_call;

struct tls_context;

/* A context that trusts the certificates of a PEM file, or the system's if `ca_location` is NULL.
 */
MUST_USE enum err tls_http_context_new(const char *ca_location, struct tls_context **out,
                                       struct errmsg *why);
/* The `open_tls` of a struct http_network whose `ctx` is such a context. */
struct ssl_st *tls_http_open(void *context, const char *host);

#endif
