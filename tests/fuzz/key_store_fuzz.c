/* tests/fuzz/key_store_fuzz.c -- any bytes as a JKS or JCEKS store and as a PEM text.
 *
 * PKCS12 and the decryption of PEM keys are left out. OpenSSL parses those, and
 * their iteration counts would make the run as slow as the input likes.
 */
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "broker/tls/key_store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_with(enum err (*add)(struct key_store *, struct bytes,
                                      const struct key_store_access *, struct errmsg *),
                      struct bytes content, struct key_store_access access)
{
    struct errmsg why = {""};
    struct key_store s;

    key_store_init(&s);
    CHECK(add(&s, content, &access, &why) == ERR_NONE || why.text[0] != '\0');
    CHECK(s.key_count == 0 || !access.skip_keys);
    sk_X509_free(key_store_chain(&s, key_store_choose(&s, X509_PURPOSE_SSL_CLIENT)));
    key_store_deinit(&s);
    ERR_clear_error();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes content = {data, (int32_t)size};

    if (size == 0)
        return 0;
    /* Without the store's password, its digest is not checked. */
    read_with(key_store_add_jks, content, (struct key_store_access){.key_password = "pässwort"});
    read_with(key_store_add_jks, content,
              (struct key_store_access){.store_password = "secret", .skip_keys = true});
    read_with(key_store_add_pem, content, (struct key_store_access){0});
    return 0;
}
