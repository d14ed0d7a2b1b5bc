/* broker/tls/key_store_pkcs12.c -- PKCS12, as keytool and openssl write it.
 *
 * PKCS12_parse() is not enough, because Java lets a key have a password of its own. */
#include "broker/tls/key_store.h"

#include <openssl/err.h>
#include <openssl/pkcs12.h>

/* keytool gives this attribute to a trusted certificate entry. */
#define TRUSTED_KEY_USAGE "2.16.840.1.113894.746875.1.1"

static bool is_key(const PKCS12_SAFEBAG *bag)
{
    int kind = PKCS12_SAFEBAG_get_nid(bag);

    return kind == NID_keyBag || kind == NID_pkcs8ShroudedKeyBag;
}

static bool is_certificate(const PKCS12_SAFEBAG *bag)
{
    return PKCS12_SAFEBAG_get_nid(bag) == NID_certBag;
}

static bool is_trusted_entry(const PKCS12_SAFEBAG *bag)
{
    ASN1_OBJECT *usage = OBJ_txt2obj(TRUSTED_KEY_USAGE, 1);
    bool has_usage = X509at_get_attr_by_OBJ(PKCS12_SAFEBAG_get0_attrs(bag), usage, -1) >= 0;

    ASN1_OBJECT_free(usage);
    return is_certificate(bag) && has_usage;
}

static bool have_same(const PKCS12_SAFEBAG *a, const PKCS12_SAFEBAG *b, int attribute)
{
    const ASN1_TYPE *x = PKCS12_SAFEBAG_get0_attr(a, attribute);
    const ASN1_TYPE *y = PKCS12_SAFEBAG_get0_attr(b, attribute);

    return x != NULL && y != NULL && ASN1_TYPE_cmp(x, y) == 0;
}

/* A key names its certificate by an id or an alias. Without those, it is the first one. */
static const PKCS12_SAFEBAG *certificate_of(const STACK_OF(PKCS12_SAFEBAG) * bags,
                                            const PKCS12_SAFEBAG *key)
{
    const PKCS12_SAFEBAG *first = NULL, *by_alias = NULL;

    for (int i = 0; i < sk_PKCS12_SAFEBAG_num(bags); i++) {
        const PKCS12_SAFEBAG *bag = sk_PKCS12_SAFEBAG_value(bags, i);

        if (!is_certificate(bag))
            continue;
        if (have_same(bag, key, NID_localKeyID))
            return bag;
        if (by_alias == NULL && have_same(bag, key, NID_friendlyName))
            by_alias = bag;
        if (first == NULL)
            first = bag;
    }
    if (by_alias != NULL)
        return by_alias;
    return PKCS12_SAFEBAG_get0_attr(key, NID_localKeyID) == NULL ? first : NULL;
}

static bool add_key(struct key_store *s, const PKCS12_SAFEBAG *bag,
                    const struct key_store_access *access, struct errmsg *why)
{
    const char *password =
        access->key_password != NULL ? access->key_password : access->store_password;
    const PKCS8_PRIV_KEY_INFO *plain = PKCS12_SAFEBAG_get0_p8inf(bag);
    EVP_PKEY *key = plain != NULL
                        ? EVP_PKCS82PKEY(plain)
                        : key_store_decrypt(PKCS12_SAFEBAG_get0_pkcs8(bag), password, why);

    if (key == NULL && plain != NULL)
        errmsg_set(why, "the private key is damaged");
    return key_store_take_key(s, key);
}

static bool add_certificate(STACK_OF(X509) * to, const PKCS12_SAFEBAG *bag, struct errmsg *why)
{
    X509 *certificate = PKCS12_SAFEBAG_get1_cert(bag);

    if (certificate == NULL) {
        errmsg_set(why, "a certificate is damaged");
        return false;
    }
    CHECK(sk_X509_push(to, certificate) > 0);
    return true;
}

static bool add_as_key_store(struct key_store *s, const STACK_OF(PKCS12_SAFEBAG) * bags,
                             const struct key_store_access *access, struct errmsg *why)
{
    bool ok = true;

    for (int i = 0; ok && i < sk_PKCS12_SAFEBAG_num(bags); i++) {
        const PKCS12_SAFEBAG *bag = sk_PKCS12_SAFEBAG_value(bags, i);

        if (is_key(bag) && key_store_wants_key(s, access))
            ok = add_key(s, bag, access, why);
        else if (is_certificate(bag))
            ok = add_certificate(is_trusted_entry(bag) ? s->others : s->certificates, bag, why);
    }
    return ok;
}

/* Java trusts the trusted entries and the first certificate of each key. A store from `openssl
 * pkcs12 -nokeys` has neither. It can only be meant as a list of authorities. */
static bool add_as_trust_store(struct key_store *s, const STACK_OF(PKCS12_SAFEBAG) * bags,
                               struct errmsg *why)
{
    bool ok = true, is_plain_list = true;

    for (int i = 0; i < sk_PKCS12_SAFEBAG_num(bags); i++)
        is_plain_list &= !is_key(sk_PKCS12_SAFEBAG_value(bags, i)) &&
                         !is_trusted_entry(sk_PKCS12_SAFEBAG_value(bags, i));
    for (int i = 0; ok && i < sk_PKCS12_SAFEBAG_num(bags); i++) {
        const PKCS12_SAFEBAG *bag = sk_PKCS12_SAFEBAG_value(bags, i);
        const PKCS12_SAFEBAG *own = is_key(bag) ? certificate_of(bags, bag) : NULL;

        if (own != NULL)
            ok = add_certificate(s->certificates, own, why);
        else if (is_certificate(bag))
            ok = add_certificate(
                is_plain_list || is_trusted_entry(bag) ? s->certificates : s->others, bag, why);
    }
    return ok;
}

/* Java 8 and OpenSSL 1 encrypt certificates with RC2, which only the legacy provider has. */
static STACK_OF(PKCS12_SAFEBAG) * decrypt_bags(PKCS7 *safe, const char *password)
{
    int length = password != NULL ? -1 : 0;
    STACK_OF(PKCS12_SAFEBAG) *bags = PKCS12_unpack_p7encdata(safe, password, length);
    OSSL_PROVIDER *legacy = bags == NULL ? key_store_load_legacy() : NULL;

    if (legacy != NULL) {
        bags = PKCS12_unpack_p7encdata(safe, password, length);
        if (bags == NULL && safe->d.encrypted != NULL)
            bags = key_store_decrypt_rc2(safe->d.encrypted->enc_data->algorithm,
                                         safe->d.encrypted->enc_data->enc_data, password,
                                         ASN1_ITEM_rptr(PKCS12_SAFEBAGS));
        (void)OSSL_PROVIDER_unload(legacy);
    }
    return bags;
}

static bool add_safe(STACK_OF(PKCS12_SAFEBAG) * all, PKCS7 *safe,
                     const struct key_store_access *access, struct errmsg *why)
{
    STACK_OF(PKCS12_SAFEBAG) *bags = PKCS7_type_is_encrypted(safe)
                                         ? decrypt_bags(safe, access->store_password)
                                         : PKCS12_unpack_p7data(safe);
    bool ok = bags != NULL;

    if (!ok && access->store_password == NULL)
        errmsg_set(why, "the PKCS12 store is encrypted; set its password");
    else if (!ok)
        errmsg_set(why, "cannot decrypt the PKCS12 store; if it uses RC2, convert it to PEM with: "
                        "openssl pkcs12 -in OLD -out NEW.pem (with OpenSSL 3, add -legacy)");
    for (int i = 0; i < sk_PKCS12_SAFEBAG_num(bags); i++)
        CHECK(sk_PKCS12_SAFEBAG_push(all, sk_PKCS12_SAFEBAG_value(bags, i)) > 0);
    sk_PKCS12_SAFEBAG_free(bags);
    return ok;
}

enum err key_store_add_pkcs12(struct key_store *s, struct bytes content,
                              const struct key_store_access *access, struct errmsg *why)
{
    const uint8_t *at = content.ptr;
    PKCS12 *store = d2i_PKCS12(NULL, &at, content.len);
    STACK_OF(PKCS7) *safes = store != NULL ? PKCS12_unpack_authsafes(store) : NULL;
    struct key_store_access used = *access;
    STACK_OF(PKCS12_SAFEBAG) *bags = sk_PKCS12_SAFEBAG_new_null();
    bool ok = safes != NULL;

    CHECK(bags != NULL);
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
        ok = add_safe(bags, sk_PKCS7_value(safes, i), &used, why);
    ok = ok && (used.skip_keys ? add_as_trust_store(s, bags, why)
                               : add_as_key_store(s, bags, &used, why));
    sk_PKCS12_SAFEBAG_pop_free(bags, PKCS12_SAFEBAG_free);
    sk_PKCS7_pop_free(safes, PKCS7_free);
    PKCS12_free(store);
    return ok ? ERR_NONE : ERR_CONFIG;
}
