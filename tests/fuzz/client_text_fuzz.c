/* Any bytes as a client's text: the wire form is valid UTF-8 and leads back to the text, and the
 * printable forms are valid UTF-8 without control bytes, however little space they get.
 */
#include <stdlib.h>

#include "protocol/base/utf8.h"
#include "protocol/wire/client_text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_valid(struct str s, bool printable)
{
    for (int32_t at = 0, length; at < s.len; at += length) {
        uint32_t c = 0;

        length = utf8_decode((struct str){s.ptr + at, s.len - at}, &c);
        CHECK(length > 0);
        CHECK(!printable || (c >= 0x20 && (c < 0x7f || c > 0x9f)));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str text = {(const char *)data, (int32_t)MIN(size, (size_t)CLIENT_TEXT_MAX)};
    int32_t form_size = client_text_write(text, NULL);
    char *bytes = xmalloc((size_t)form_size + 1), printed[100];
    struct str form = {bytes, client_text_write(text, bytes)}, sent = text;
    struct client_text t = {.echoes = true};
    struct arena a;

    arena_init(&a, 1 << 20);
    CHECK(form.len == form_size);
    CHECK(form.len <= CLIENT_TEXT_MAX);
    check_valid(form, false);
    CHECK(client_text_is_verbatim(&t, text) == str_eq(form, text));
    if (!client_text_shortens_to(text, form)) {
        CHECK(client_text_read(&t, &a, &form));
        CHECK(str_eq(form, text));
    }
    /* T4: the sender gets its own spelling back. */
    CHECK(client_text_read(&t, &a, &sent));
    if (client_text_is_verbatim(&t, sent))
        CHECK(str_eq(sent, text));
    else
        CHECK(client_text_write(sent, NULL) == text.len);

    for (int style = UTF8_PLAIN; style <= UTF8_JSON; style++) {
        (void)utf8_escape(text, (enum utf8_style)style, printed, 1 + size % sizeof printed);
        check_valid(str_from(printed), true);
    }
    arena_deinit(&a);
    free(bytes);
    return 0;
}
