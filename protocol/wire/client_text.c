#include "protocol/wire/client_text.h"

#include <inttypes.h>
#include <stdio.h>

#include "protocol/base/hmap.h"
#include "protocol/base/utf8.h"

#define MARKER       "\xef\xb7\x90"
#define MARKER_BYTES 3
#define ESCAPE_BYTES (MARKER_BYTES + 2)

/* A shortened form: at most so much of the start, and then the suffix. */
#define SHORT_START_BYTES  200
#define SHORT_SUFFIX_BYTES (MARKER_BYTES + 1 + 16)

static const char hex_digits[] = "0123456789ABCDEF";

static struct str from(struct str s, int32_t at)
{
    return (struct str){s.ptr + at, s.len - at};
}

/* The last word overlaps the one before it. */
static inline bool is_ascii(struct str s)
{
    uint64_t all = 0;

    if (s.len >= 8) {
        all = load_le64(s.ptr + s.len - 8);
        for (int32_t i = 0; i < s.len - 8; i += 8)
            all |= load_le64(s.ptr + i);
    } else if (s.len >= 4) {
        all = load_le32(s.ptr) | load_le32(s.ptr + s.len - 4);
    } else {
        for (int32_t i = 0; i < s.len; i++)
            all |= (uint8_t)s.ptr[i];
    }
    return (all & UINT64_C(0x8080808080808080)) == 0;
}

static int hex_value(char c)
{
    return c >= '0' && c <= '9' ? c - '0' : c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

/* The byte that an escape at the start of `s` stands for, or -1. ASCII is never escaped. */
static int escaped_byte(struct str s)
{
    if (s.len < ESCAPE_BYTES || memcmp(s.ptr, MARKER, MARKER_BYTES) != 0)
        return -1;

    int high = hex_value(s.ptr[MARKER_BYTES]), low = hex_value(s.ptr[MARKER_BYTES + 1]);

    return high >= 8 && low >= 0 ? high * 16 + low : -1;
}

static bool starts_suffix(struct str s)
{
    return s.len > MARKER_BYTES && memcmp(s.ptr, MARKER "~", MARKER_BYTES + 1) == 0;
}

/* The length of the character that starts `s`, or 0 if its first byte must be escaped. The other
 * bytes of an escaped marker are then invalid, and so are escaped too. */
static int32_t kept_length(struct str s)
{
    uint32_t ignored;

    return escaped_byte(s) >= 0 || starts_suffix(s) ? 0 : utf8_decode(s, &ignored);
}

/* Escapes as much of `s` as fits into `limit` bytes; *whole says whether that was all of it. */
static int32_t escape(struct str s, int32_t limit, char *out, bool *whole)
{
    int32_t at = 0, size = 0;

    while (at < s.len) {
        int32_t kept = kept_length(from(s, at)), length = kept > 0 ? kept : ESCAPE_BYTES;
        uint8_t byte = (uint8_t)s.ptr[at];
        const char escaped[] = {MARKER[0], MARKER[1], MARKER[2], hex_digits[byte >> 4],
                                hex_digits[byte & 15]};

        if (length > limit - size)
            break;
        if (out != NULL)
            memcpy(out + size, kept > 0 ? s.ptr + at : escaped, (size_t)length);
        size += length;
        at += MAX(kept, 1);
    }
    *whole = at >= s.len;
    return size;
}

static int32_t shorten(struct str s, char *out)
{
    char suffix[SHORT_SUFFIX_BYTES + 1];
    bool whole;
    int32_t size = escape(s, SHORT_START_BYTES, out, &whole);

    if (out != NULL) {
        (void)snprintf(suffix, sizeof suffix, MARKER "~%016" PRIx64,
                       hash_bytes(0, s.ptr, (size_t)s.len));
        memcpy(out + size, suffix, SHORT_SUFFIX_BYTES);
    }
    return size + SHORT_SUFFIX_BYTES;
}

int32_t client_text_write(struct str s, char *out)
{
    bool whole;
    int32_t size = escape(s, CLIENT_TEXT_MAX, NULL, &whole);

    if (!whole)
        return shorten(s, out);
    return out != NULL ? escape(s, size, out, &whole) : size;
}

bool client_text_shortens_to(struct str s, struct str shortened)
{
    char form[SHORT_START_BYTES + SHORT_SUFFIX_BYTES];

    return s.len > CLIENT_TEXT_WHOLE_MAX && str_eq((struct str){form, shorten(s, form)}, shortened);
}

static __attribute__((noinline)) bool needs_no_escape(struct str s)
{
    for (int32_t at = 0, kept; at < s.len; at += kept) {
        kept = kept_length(from(s, at));
        if (kept == 0)
            return false;
    }
    return true;
}

static inline bool is_own_form(struct str s)
{
    return s.len <= CLIENT_TEXT_MAX && (is_ascii(s) || needs_no_escape(s));
}

bool client_text_is_verbatim(const struct client_text *t, struct str s)
{
    if (is_own_form(s))
        return true;
    for (int32_t i = 0; i < t->sent_count; i++)
        if (str_eq(t->sent[i], s))
            return true;
    return false;
}

/* Sets *text to the text whose wire form `s` is, or to null. False: the arena is used up. */
static bool unescape(struct arena *a, struct str s, struct str *text)
{
    char *bytes = arena_alloc(a, 2 * (size_t)s.len);
    int32_t size = 0;
    bool whole;

    if (bytes == NULL)
        return false;
    for (int32_t at = 0; at < s.len;) {
        int byte = escaped_byte(from(s, at));

        bytes[size++] = byte >= 0 ? (char)byte : s.ptr[at];
        at += byte >= 0 ? ESCAPE_BYTES : 1;
    }
    *text = (struct str){bytes, size};

    /* T2: escapes that we would not have written give no second name to a text. */
    char *again = bytes + s.len;
    struct str form = {again, escape(*text, s.len, again, &whole)};

    if (!whole || !str_eq(form, s))
        *text = STR_NULL;
    return true;
}

static bool is_shortened(struct str s)
{
    return s.len >= SHORT_SUFFIX_BYTES && starts_suffix(from(s, s.len - SHORT_SUFFIX_BYTES));
}

bool client_text_read(struct client_text *t, struct arena *a, struct str *s)
{
    struct str text = STR_NULL;

    if (is_own_form(*s))
        return true;
    if (!is_shortened(*s)) {
        if (!unescape(a, *s, &text))
            return false;
    } else if (t->expand != NULL && t->search_count++ < CLIENT_TEXT_SEARCHES_MAX) {
        if (!arena_str(a, t->expand(t, *s), &text))
            return false;
    }
    if (!str_is_null(text)) {
        *s = text;
        return true;
    }
    if (!t->echoes || t->sent_count == CLIENT_TEXT_ECHOES_MAX)
        return true;
    if (t->sent == NULL)
        t->sent = arena_array(a, CLIENT_TEXT_ECHOES_MAX, sizeof *t->sent);
    if (t->sent == NULL)
        return false;
    t->sent[t->sent_count++] = *s;
    return true;
}
