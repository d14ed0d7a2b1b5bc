/* tests/fuzz/distinguished_name_fuzz.c -- any bytes as the DER of a certificate's name. What is
 * printed must be valid UTF-8. */
#include <openssl/err.h>
#include <stdlib.h>

#include "broker/tls/distinguished_name.h"
#include "protocol/base/utf8.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    X509_NAME *name = d2i_X509_NAME(NULL, &data, (long)size);
    char *text = name != NULL ? distinguished_name(name) : NULL;

    for (struct str rest = str_from(text); rest.len > 0;) {
        uint32_t c;
        int32_t used = utf8_decode(rest, &c);

        CHECK(used > 0);
        rest = (struct str){rest.ptr + used, rest.len - used};
    }
    free(text);
    X509_NAME_free(name);
    ERR_clear_error();
    return 0;
}
