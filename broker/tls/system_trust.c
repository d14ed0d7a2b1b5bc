#include "broker/tls/system_trust.h"

#include <dirent.h>
#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The static OpenSSL knows only the directory of the system that built it. */
#define RED_HAT_BUNDLE   "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
#define DEBIAN_BUNDLE    "/etc/ssl/certs/ca-certificates.crt"
#define COMMON_DIRECTORY "/etc/ssl/certs"

static bool load_bundle(SSL_CTX *ssl, const char *path)
{
    bool ok = path != NULL && access(path, R_OK) == 0 && SSL_CTX_load_verify_file(ssl, path) == 1;

    ERR_clear_error();
    return ok;
}

/* OpenSSL finds an authority in a directory by the hash of its name. */
static bool has_hashed_names(const char *directory)
{
    DIR *listing = opendir(directory);
    const struct dirent *entry = NULL;
    bool found = false;

    while (listing != NULL && !found && (entry = readdir(listing)) != NULL)
        found = strspn(entry->d_name, "0123456789abcdef") == 8 && entry->d_name[8] == '.';
    if (listing != NULL)
        (void)closedir(listing);
    return found;
}

/* A directory comes before a bundle, because it is read only as needed. */
bool system_trust_load(SSL_CTX *ssl)
{
    (void)load_bundle(ssl, getenv(X509_get_default_cert_file_env()));
    if (getenv(X509_get_default_cert_dir_env()) != NULL ||
        has_hashed_names(X509_get_default_cert_dir()))
        return SSL_CTX_set_default_verify_dir(ssl) == 1;
    if (!has_hashed_names(COMMON_DIRECTORY) &&
        (load_bundle(ssl, RED_HAT_BUNDLE) || load_bundle(ssl, DEBIAN_BUNDLE)))
        return true;
    return SSL_CTX_load_verify_dir(ssl, COMMON_DIRECTORY) == 1;
}
