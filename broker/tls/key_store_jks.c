/* broker/tls/key_store_jks.c -- Java's JKS and JCEKS formats.
 *
 *     store        magic, version, count, entries, SHA-1(password, a fixed phrase, all before)
 *     entry        tag, alias, time, then a protected key with its chain, or one certificate
 *     certificate  type (from version 2), length, DER
 *
 * A protected key is salt, the PKCS8 key XORed with a chain of SHA-1 digests, and a checksum.
 * Passwords are hashed as UTF-16. JCEKS differs in its magic, and encrypts keys with Triple DES.
 */
#include "broker/tls/key_store.h"

#include <openssl/md5.h>
#include <openssl/sha.h>
#include <stdlib.h>

#include "protocol/base/utf8.h"

#define TAG_KEY         1
#define TAG_CERTIFICATE 2
#define TAG_SECRET_KEY  3
#define DIGEST_BYTES    SHA_DIGEST_LENGTH
#define PHRASE          "Mighty Aphrodite"

#define JCEKS_SCHEME         "1.3.6.1.4.1.42.2.19.1" /* PBEWithMD5AndTripleDES */
#define JCEKS_SALT_BYTES     8
#define JCEKS_ITERATIONS_MAX 5000000 /* as in Java */
#define DES3_KEY_BYTES       24

static void hash_unit(EVP_MD_CTX *md, uint32_t unit)
{
    uint8_t bytes[2];

    store_be16(bytes, (uint16_t)unit);
    CHECK(EVP_DigestUpdate(md, bytes, sizeof bytes) == 1);
}

/* SHA-1 of the password, `phrase` and `data`. */
static void digest(const char *password, const char *phrase, const uint8_t *data, size_t size,
                   uint8_t out[DIGEST_BYTES])
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();

    CHECK(md != NULL && EVP_DigestInit(md, EVP_sha1()) == 1);
    for (struct str rest = str_from(password); rest.len > 0;) {
        uint32_t c = 0;
        int32_t used = utf8_decode(rest, &c);

        if (used == 0) { /* ISO 8859-1, as Java reads a properties file */
            c = (uint8_t)rest.ptr[0];
            used = 1;
        }
        if (c > 0xffff)
            hash_unit(md, 0xd800 + ((c - 0x10000) >> 10));
        hash_unit(md, c > 0xffff ? 0xdc00 + (c & 0x3ff) : c);
        rest = (struct str){rest.ptr + used, rest.len - used};
    }
    CHECK(EVP_DigestUpdate(md, phrase, strlen(phrase)) == 1);
    CHECK(EVP_DigestUpdate(md, data, size) == 1 && EVP_DigestFinal(md, out, NULL) == 1);
    EVP_MD_CTX_free(md);
}

static EVP_PKEY *unprotect(const uint8_t *protected, size_t size, const char *password)
{
    size_t key_size = size - 2 * (size_t)DIGEST_BYTES;
    uint8_t *plain = xmalloc(key_size), stream[DIGEST_BYTES], checksum[DIGEST_BYTES];
    const uint8_t *at = plain;
    EVP_PKEY *key = NULL;

    memcpy(stream, protected, DIGEST_BYTES);
    for (size_t i = 0; i < key_size; i++) {
        if (i % DIGEST_BYTES == 0)
            digest(password, "", stream, DIGEST_BYTES, stream);
        plain[i] = protected[DIGEST_BYTES + i] ^ stream[i % DIGEST_BYTES];
    }
    digest(password, "", plain, key_size, checksum);
    if (CRYPTO_memcmp(checksum, protected + DIGEST_BYTES + key_size, DIGEST_BYTES) == 0)
        key = d2i_AutoPrivateKey(NULL, &at, (long)key_size);
    OPENSSL_cleanse(plain, key_size);
    free(plain);
    return key;
}

/* Each half of the salt gives 16 bytes of the key and the initialization vector. */
static void derive_des3(const uint8_t *salt, long iterations, const char *password,
                        uint8_t out[2 * MD5_DIGEST_LENGTH])
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();

    CHECK(md != NULL && EVP_DigestInit(md, EVP_md5()) == 1);
    for (size_t half = 0; half < 2; half++) {
        uint8_t *hash = out + half * MD5_DIGEST_LENGTH;
        unsigned size = JCEKS_SALT_BYTES / 2;

        memcpy(hash, salt + half * size, size);
        for (long i = 0; i < iterations; i++)
            CHECK(EVP_DigestInit_ex2(md, NULL, NULL) == 1 &&
                  EVP_DigestUpdate(md, hash, size) == 1 &&
                  EVP_DigestUpdate(md, password, strlen(password)) == 1 &&
                  EVP_DigestFinal_ex(md, hash, &size) == 1);
    }
    EVP_MD_CTX_free(md);
}

static EVP_PKEY *decrypt_des3(const ASN1_OCTET_STRING *protected, const PBEPARAM *parameters,
                              const char *password)
{
    long iterations = ASN1_INTEGER_get(parameters->iter);

    if (ASN1_STRING_length(parameters->salt) != JCEKS_SALT_BYTES || iterations < 1 ||
        iterations > JCEKS_ITERATIONS_MAX)
        return NULL;

    int size = ASN1_STRING_length(protected), used = 0, last = 0;
    size_t room = (size_t)size + EVP_MAX_BLOCK_LENGTH;
    uint8_t secret[2 * MD5_DIGEST_LENGTH], *plain = xmalloc(room);
    const uint8_t *at = plain;
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    EVP_PKEY *key = NULL;

    derive_des3(ASN1_STRING_get0_data(parameters->salt), iterations, password, secret);
    if (cipher != NULL &&
        EVP_DecryptInit(cipher, EVP_des_ede3_cbc(), secret, secret + DES3_KEY_BYTES) == 1 &&
        EVP_DecryptUpdate(cipher, plain, &used, ASN1_STRING_get0_data(protected), size) == 1 &&
        EVP_DecryptFinal(cipher, plain + used, &last) == 1)
        key = d2i_AutoPrivateKey(NULL, &at, used + last);
    EVP_CIPHER_CTX_free(cipher);
    OPENSSL_cleanse(secret, sizeof secret);
    OPENSSL_cleanse(plain, room);
    free(plain);
    return key;
}

static EVP_PKEY *read_key(struct bytes der, const char *password)
{
    X509_SIG *info = d2i_X509_SIG(NULL, &der.ptr, der.len); /* EncryptedPrivateKeyInfo */
    const ASN1_OCTET_STRING *protected = NULL;
    const X509_ALGOR *scheme = NULL;
    EVP_PKEY *key = NULL;
    char name[32] = "";

    if (info == NULL)
        return NULL;
    X509_SIG_get0(info, &scheme, &protected);
    (void)OBJ_obj2txt(name, sizeof name, scheme->algorithm, 1);
    if (strcmp(name, JCEKS_SCHEME) == 0) {
        PBEPARAM *parameters =
            ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PBEPARAM), scheme->parameter);

        if (parameters != NULL && password != NULL)
            key = decrypt_des3(protected, parameters, password);
        PBEPARAM_free(parameters);
    } else if (ASN1_STRING_length(protected) > 2 * DIGEST_BYTES) {
        key = unprotect(ASN1_STRING_get0_data(protected), (size_t)ASN1_STRING_length(protected),
                        password);
    }
    X509_SIG_free(info);
    return key;
}

static void skip_text(struct byte_reader *r)
{
    (void)take_span(r, (uint16_t)take_int16(r));
}

static struct bytes take_blob(struct byte_reader *r)
{
    int32_t size = take_int32(r);
    const uint8_t *p = take_span(r, (uint32_t)size);

    return r->failed ? BYTES_NULL : (struct bytes){p, size};
}

static void take_certificate(struct byte_reader *r, int32_t version, STACK_OF(X509) * to)
{
    if (version == 2)
        skip_text(r);

    struct bytes der = take_blob(r);
    X509 *certificate = r->failed ? NULL : d2i_X509(NULL, &der.ptr, der.len);

    if (certificate == NULL)
        r->failed = true;
    else
        CHECK(sk_X509_push(to, certificate) > 0);
}

struct protected_keys {
    struct bytes v[KEY_STORE_KEYS_MAX];
    int n;
};

/* Returns the entry's tag. */
static int32_t take_entry(struct byte_reader *r, int32_t version, struct key_store *s,
                          bool is_trust_store, struct protected_keys *keys)
{
    int32_t tag = take_int32(r);
    bool is_first_key = tag == TAG_KEY && keys->n == 0;

    skip_text(r);
    (void)take_int64(r);
    r->failed |= tag != TAG_KEY && tag != TAG_CERTIFICATE;

    struct bytes found = tag == TAG_KEY ? take_blob(r) : BYTES_NULL;
    int32_t count = tag == TAG_KEY ? take_int32(r) : 1;

    if (tag == TAG_KEY && keys->n < KEY_STORE_KEYS_MAX)
        keys->v[keys->n++] = found;
    /* Of a key's chain, Java trusts only the first certificate. */
    for (int32_t i = 0; i < count && !r->failed; i++)
        take_certificate(r, version,
                         (is_trust_store ? i == 0 : is_first_key) ? s->certificates : s->others);
    return tag;
}

static bool has_digest(struct bytes content, const char *password)
{
    size_t size = (size_t)content.len - DIGEST_BYTES;
    uint8_t expected[DIGEST_BYTES];

    digest(password, PHRASE, content.ptr, size, expected);
    return CRYPTO_memcmp(expected, content.ptr + size, DIGEST_BYTES) == 0;
}

enum err key_store_add_jks(struct key_store *s, struct bytes content,
                           const struct key_store_access *access, struct errmsg *why)
{
    struct byte_reader r = reader_of(content);
    struct protected_keys keys = {.n = 0};
    const char *password =
        access->key_password != NULL ? access->key_password : access->store_password;

    (void)take_int32(&r);

    int32_t version = take_int32(&r), count = take_int32(&r);

    for (int32_t i = 0; i < count && !r.failed; i++) {
        /* Such an entry is a serialized Java object, and has no length. */
        if (take_entry(&r, version, s, access->skip_keys, &keys) == TAG_SECRET_KEY) {
            errmsg_set(why, "a JCEKS store with a secret key is not supported; convert it with: "
                            "keytool -importkeystore -srckeystore OLD -srcstoretype JCEKS "
                            "-destkeystore NEW.p12 -deststoretype PKCS12");
            return ERR_CONFIG;
        }
    }
    if ((version != 1 && version != 2) || bytes_left(&r) != DIGEST_BYTES) {
        errmsg_set(why, "the JKS store is damaged or incomplete");
        return ERR_CONFIG;
    }
    if (access->store_password != NULL && !has_digest(content, access->store_password)) {
        errmsg_set(why, "the password of the JKS store is wrong, or the store is damaged");
        return ERR_CONFIG;
    }
    for (int i = 0; i < keys.n && key_store_wants_key(s, access); i++) {
        if (!key_store_take_key(s, read_key(keys.v[i], password))) {
            errmsg_set(why, "cannot decrypt the private key; check ssl.key.password");
            return ERR_CONFIG;
        }
    }
    return ERR_NONE;
}
