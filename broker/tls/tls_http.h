/* broker/tls/tls_http.h -- the HTTP and HTTPS calls to an OAuth provider.
 *
 * Thread: any that may block, so never a worker.
 */
#ifndef FLUXMQ_BROKER_TLS_HTTP_H
#define FLUXMQ_BROKER_TLS_HTTP_H

#include "broker/security/oauth_provider.h"

/* As in Kafka, the ssl.* options of the JAAS entry configure HTTPS, and a listener's ssl.* keys do
 * not. Without a trust store, the system's certificates are trusted. */
oauth_transport tls_http_call;

#endif
