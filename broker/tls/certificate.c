#include "broker/tls/certificate.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"

int64_t certificate_expires_s(const X509 *c)
{
    ASN1_TIME *epoch = ASN1_TIME_set(NULL, 0);
    int days = 0, seconds = 0;

    (void)ASN1_TIME_diff(&days, &seconds, epoch, X509_get0_notAfter(c));
    ASN1_TIME_free(epoch);
    return MAX((int64_t)days * 86400 + seconds, (int64_t)1);
}

bool certificate_is_valid_now(const X509 *c)
{
    return X509_cmp_current_time(X509_get0_notBefore(c)) < 0 &&
           X509_cmp_current_time(X509_get0_notAfter(c)) > 0;
}

bool certificate_is_issued_by(X509 *c, X509 *issuer)
{
    (void)ERR_set_mark();

    /* Whether the issuer may sign is for the verification of the chain to decide. */
    int result = X509_check_issued(issuer, c);
    bool is_issued = (result == X509_V_OK || result == X509_V_ERR_KEYUSAGE_NO_CERTSIGN) &&
                     X509_verify(c, X509_get0_pubkey(issuer)) == 1;

    (void)ERR_pop_to_mark();
    return is_issued;
}

bool certificate_is_root(X509 *c)
{
    return certificate_is_issued_by(c, c);
}

bool certificate_is_in(const X509 *c, const STACK_OF(X509) * list)
{
    for (int i = 0; i < sk_X509_num(list); i++)
        if (X509_cmp(sk_X509_value(list, i), c) == 0)
            return true;
    return false;
}

bool certificate_chain_has_purpose(const STACK_OF(X509) * chain, int purpose)
{
    for (int i = 0; i < sk_X509_num(chain); i++) {
        X509 *c = sk_X509_value(chain, i);

        if ((i == 0 || !certificate_is_root(c)) && X509_check_purpose(c, purpose, i > 0) <= 0)
            return false;
    }
    return true;
}

size_t certificate_host_length(const char *host)
{
    size_t length = strlen(host);

    return length > 1 && host[length - 1] == '.' ? length - 1 : length;
}

bool certificate_is_for_host(X509 *c, const char *host)
{
    int as_address = X509_check_ip_asc(c, host, 0);

    if (as_address != -2) /* -2: the host is not an address */
        return as_address == 1;
    return X509_check_host(c, host, 0, 0, NULL) == 1 ||
           X509_check_host(c, host, certificate_host_length(host), 0, NULL) == 1;
}

/* OpenSSL takes the first authority with the right name if `c` has no authority key identifier. */
static int find_trusted_issuer(X509 **out, X509_STORE_CTX *verification, X509 *c)
{
    STACK_OF(X509) *named = X509_STORE_CTX_get1_certs(verification, X509_get_issuer_name(c));
    X509 *best = NULL;
    int best_rank = 0;

    for (int i = 0; i < sk_X509_num(named); i++) {
        X509 *candidate = sk_X509_value(named, i);
        /* OpenSSL trusts a self-signed certificate only if the store has exactly that one. */
        int rank = 1 + 2 * certificate_is_valid_now(candidate) + (X509_cmp(candidate, c) == 0);

        if (rank > best_rank && certificate_is_issued_by(c, candidate)) {
            best = candidate;
            best_rank = rank;
        }
    }
    *out = best != NULL && X509_up_ref(best) == 1 ? best : NULL;
    sk_X509_pop_free(named, X509_free);
    return *out != NULL;
}

void certificate_store_prepare(X509_STORE *trusted)
{
    CHECK(X509_STORE_set_flags(trusted, X509_V_FLAG_PARTIAL_CHAIN) == 1);
    X509_STORE_set_get_issuer(trusted, find_trusted_issuer);
}
