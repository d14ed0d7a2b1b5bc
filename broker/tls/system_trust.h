/* Finds the certificate authorities that the operating system trusts. */
#ifndef FLUXMQ_BROKER_TLS_SYSTEM_TRUST_H
#define FLUXMQ_BROKER_TLS_SYSTEM_TRUST_H

#include <openssl/ssl.h>
#include <stdbool.h>

/* Makes `ssl` trust them, or those in the directory SSL_CERT_DIR if that is set. It also trusts
 * those in the file SSL_CERT_FILE. A system without any authority is no failure. */
bool system_trust_load(SSL_CTX *ssl);

#endif
