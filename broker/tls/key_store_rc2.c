/* broker/tls/key_store_rc2.c -- PBES2 with RC2, for a system whose legacy provider is of
 * OpenSSL 3.0.
 *
 * The binary's OpenSSL 3.5 does not notice that the RC2 of that provider reads its own ASN.1
 * parameters, and so refuses them. This file sets them explicitly, and does the other steps of
 * RFC 8018 as OpenSSL would.
 */
#include <openssl/evp.h>

#include "broker/tls/key_store.h"

#if OPENSSL_VERSION_PREREQ(3, 5)

static bool prepare(EVP_CIPHER_CTX *cipher, const PBE2PARAM *scheme, const char *password)
{
    EVP_PBE_KEYGEN *derive = NULL;

    return OBJ_obj2nid(scheme->encryption->algorithm) == NID_rc2_cbc &&
           EVP_PBE_find(EVP_PBE_TYPE_KDF, OBJ_obj2nid(scheme->keyfunc->algorithm), NULL, NULL,
                        &derive) == 1 &&
           derive != NULL && EVP_DecryptInit_ex(cipher, EVP_rc2_cbc(), NULL, NULL, NULL) == 1 &&
           EVP_CIPHER_CTX_set_algor_params(cipher, scheme->encryption) == 1 &&
           derive(cipher, password, password != NULL ? (int)strlen(password) : 0,
                  scheme->keyfunc->parameter, NULL, NULL, 0) == 1;
}

void *key_store_decrypt_rc2(const X509_ALGOR *algorithm, const ASN1_OCTET_STRING *encrypted,
                            const char *password, const ASN1_ITEM *type)
{
    if (encrypted == NULL || OBJ_obj2nid(algorithm->algorithm) != NID_pbes2)
        return NULL;

    PBE2PARAM *scheme = ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PBE2PARAM), algorithm->parameter);
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    size_t capacity = (size_t)encrypted->length + EVP_MAX_BLOCK_LENGTH;
    unsigned char *plain = OPENSSL_malloc(capacity);
    const unsigned char *next = plain;
    int size = 0, last_size = 0;
    void *item = NULL;

    if (scheme != NULL && cipher != NULL && plain != NULL && prepare(cipher, scheme, password) &&
        EVP_DecryptUpdate(cipher, plain, &size, encrypted->data, encrypted->length) == 1 &&
        EVP_DecryptFinal_ex(cipher, plain + size, &last_size) == 1)
        item = ASN1_item_d2i(NULL, &next, size + last_size, type);
    OPENSSL_clear_free(plain, capacity);
    EVP_CIPHER_CTX_free(cipher);
    PBE2PARAM_free(scheme);
    return item;
}

#else

void *key_store_decrypt_rc2(UNUSED const X509_ALGOR *algorithm,
                            UNUSED const ASN1_OCTET_STRING *encrypted, UNUSED const char *password,
                            UNUSED const ASN1_ITEM *type)
{
    return NULL;
}

#endif
