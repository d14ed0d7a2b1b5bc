#include "broker/tls/system_trust.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdlib.h>
#include <unistd.h>

/* The static OpenSSL knows only the directory of the system that built it. */
#define RED_HAT_BUNDLE   "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
#define COMMON_DIRECTORY "/etc/ssl/certs"

bool system_trust_load(SSL_CTX *ssl)
{
    if (getenv(X509_get_default_cert_dir_env()) != NULL ||
        access(X509_get_default_cert_dir(), F_OK) == 0)
        return SSL_CTX_set_default_verify_dir(ssl) == 1;
    if (access(RED_HAT_BUNDLE, R_OK) == 0 && SSL_CTX_load_verify_file(ssl, RED_HAT_BUNDLE) == 1)
        return true;
    ERR_clear_error();
    return SSL_CTX_load_verify_dir(ssl, COMMON_DIRECTORY) == 1;
}
