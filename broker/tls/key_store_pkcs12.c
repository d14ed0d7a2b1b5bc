/* broker/tls/key_store_pkcs12.c -- PKCS12, as keytool and openssl write it.
 *
 * PKCS12_parse() is not enough, because Java lets a key have a password of its own. */
#include "broker/tls/key_store.h"

#include <openssl/err.h>
#include <openssl/pkcs12.h>
#include <openssl/provider.h>

static bool add_key(struct key_store *s, const PKCS12_SAFEBAG *bag,
                    const struct key_store_access *access, struct errmsg *why)
{
    const char *password =
        access->key_password != NULL ? access->key_password : access->store_password;
    PKCS8_PRIV_KEY_INFO *decrypted = NULL;
    const PKCS8_PRIV_KEY_INFO *info = PKCS12_SAFEBAG_get0_p8inf(bag);

    if (info == NULL)
        info = decrypted = PKCS12_decrypt_skey(bag, password, password != NULL ? -1 : 0);
    s->key = info != NULL ? EVP_PKCS82PKEY(info) : NULL;
    PKCS8_PRIV_KEY_INFO_free(decrypted);
    if (s->key == NULL)
        errmsg_set(why, "cannot decrypt the private key; check ssl.key.password");
    return s->key != NULL;
}

static bool add_bag(struct key_store *s, const PKCS12_SAFEBAG *bag,
                    const struct key_store_access *access, struct errmsg *why)
{
    int kind = PKCS12_SAFEBAG_get_nid(bag);

    if (kind == NID_keyBag || kind == NID_pkcs8ShroudedKeyBag)
        return access->skip_keys || s->key != NULL || add_key(s, bag, access, why);
    if (kind != NID_certBag)
        return true;

    X509 *certificate = PKCS12_SAFEBAG_get1_cert(bag);

    if (certificate == NULL) {
        errmsg_set(why, "certificate %d is damaged", sk_X509_num(s->certificates) + 1);
        return false;
    }
    CHECK(sk_X509_push(s->certificates, certificate) > 0);
    return true;
}

/* Java 8 and OpenSSL 1 encrypt certificates with RC2, which only the legacy provider has. */
static STACK_OF(PKCS12_SAFEBAG) * decrypt_bags(PKCS7 *safe, const char *password)
{
    int length = password != NULL ? -1 : 0;
    STACK_OF(PKCS12_SAFEBAG) *bags = PKCS12_unpack_p7encdata(safe, password, length);
    OSSL_PROVIDER *legacy = bags == NULL ? OSSL_PROVIDER_try_load(NULL, "legacy", 1) : NULL;

    if (legacy != NULL) {
        bags = PKCS12_unpack_p7encdata(safe, password, length);
        (void)OSSL_PROVIDER_unload(legacy);
    }
    return bags;
}

static bool add_safe(struct key_store *s, PKCS7 *safe, const struct key_store_access *access,
                     struct errmsg *why)
{
    STACK_OF(PKCS12_SAFEBAG) *bags = PKCS7_type_is_encrypted(safe)
                                         ? decrypt_bags(safe, access->store_password)
                                         : PKCS12_unpack_p7data(safe);
    bool ok = bags != NULL;

    if (!ok && access->store_password == NULL)
        errmsg_set(why, "the PKCS12 store is encrypted; set its password");
    else if (!ok)
        errmsg_set(why, "cannot decrypt the PKCS12 store; if it uses RC2, convert it with Java 17: "
                        "keytool -importkeystore -srckeystore OLD -destkeystore NEW.p12");
    for (int i = 0; ok && i < sk_PKCS12_SAFEBAG_num(bags); i++)
        ok = add_bag(s, sk_PKCS12_SAFEBAG_value(bags, i), access, why);
    sk_PKCS12_SAFEBAG_pop_free(bags, PKCS12_SAFEBAG_free);
    return ok;
}

enum err key_store_add_pkcs12(struct key_store *s, struct bytes content,
                              const struct key_store_access *access, struct errmsg *why)
{
    const uint8_t *at = content.ptr;
    PKCS12 *store = d2i_PKCS12(NULL, &at, content.len);
    STACK_OF(PKCS7) *safes = store != NULL ? PKCS12_unpack_authsafes(store) : NULL;
    struct key_store_access used = *access;
    bool ok = safes != NULL;

    if (!ok)
        errmsg_set(why, "the content is not PEM, PKCS12 or JKS, or it is incomplete");
    if (ok && PKCS12_mac_present(store)) {
        if (used.store_password == NULL && PKCS12_verify_mac(store, "", 0) == 1)
            used.store_password = "";
        ok = used.store_password == NULL || PKCS12_verify_mac(store, used.store_password, -1) == 1;
        if (!ok)
            errmsg_set(why, "the password of the PKCS12 store is wrong, or the store is damaged");
    }
    for (int i = 0; ok && i < sk_PKCS7_num(safes); i++)
        ok = add_safe(s, sk_PKCS7_value(safes, i), &used, why);
    sk_PKCS7_pop_free(safes, PKCS7_free);
    PKCS12_free(store);
    return ok ? ERR_NONE : ERR_CONFIG;
}
