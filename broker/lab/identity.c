#include "broker/lab/identity.h"

#include <ctype.h>

#include "broker/text/rows.h"
#include "broker/text/words.h"

#define FRAMING_SIZE     5 /* a zero and the id of a schema */
#define EXACT_DOUBLE_MAX 0x1p53

bool identity_parse(const char *text, struct identity *out, struct errmsg *why)
{
    const char *colon = strchr(text, ':');
    struct str kind = {text, colon != NULL && colon[1] != '\0' ? (int32_t)(colon - text) : 0};

    if (strcmp(text, "key") == 0) {
        *out = (struct identity){IDENTITY_KEY, ""};
    } else if (str_eq_lit(kind, "header")) {
        *out = (struct identity){IDENTITY_HEADER, text + kind.len + 1};
    } else if (kind.len > 0 && words_have("field json avro protobuf", kind)) {
        *out = (struct identity){IDENTITY_JSON, text + kind.len + 1};
    } else {
        errmsg_set(why, "--id must be key, header:NAME or field:NAME, not \"%s\"", text);
        return false;
    }
    return true;
}

/* ---- JSON ----
 * jansson would build a tree for each record, refuse numbers above 2^63, and not say where the
 * field is. */

struct scanner {
    const char *at, *end;
};

static void skip_space(struct scanner *s)
{
    while (s->at < s->end && isspace((unsigned char)*s->at))
        s->at++;
}

static bool take(struct scanner *s, char c)
{
    skip_space(s);
    if (s->at == s->end || *s->at != c)
        return false;
    s->at++;
    return true;
}

/* Returns the next name or value, or null if no delimiter follows it. */
static struct str take_value(struct scanner *s)
{
    skip_space(s);

    const char *start = s->at;
    int32_t depth = 0;

    for (bool is_quoted = false; s->at < s->end; s->at++) {
        char c = *s->at;

        if (c == '"')
            is_quoted = !is_quoted;
        else if (is_quoted)
            s->at += c == '\\' && s->at + 1 < s->end;
        else if (c == '{' || c == '[')
            depth++;
        else if (depth > 0)
            depth -= c == '}' || c == ']';
        else if (c == ',' || c == ':' || c == '}' || isspace((unsigned char)c))
            return (struct str){start, (int32_t)(s->at - start)};
    }
    return STR_NULL;
}

static bool is_string(struct str token)
{
    return token.len >= 2 && token.ptr[0] == '"' && token.ptr[token.len - 1] == '"';
}

static bool is_number(struct str token)
{
    return token.len > 0 && (token.ptr[0] == '-' || isdigit((unsigned char)token.ptr[0]));
}

static bool is_digits(struct str text)
{
    for (int32_t i = 0; i < text.len; i++)
        if (!isdigit((unsigned char)text.ptr[i]))
            return false;
    return true;
}

static struct str unquote(struct str token, struct buffer *scratch)
{
    if (token.ptr == NULL || !is_string(token))
        return STR_NULL;
    if (memchr(token.ptr, '\\', (size_t)token.len) == NULL)
        return (struct str){token.ptr + 1, token.len - 2};

    json_t *text = json_loadb(token.ptr, (size_t)token.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);

    if (text == NULL)
        return STR_NULL;
    buffer_truncate(scratch, 0);
    buffer_add_str(scratch, row_value_text(text));
    json_decref(text);
    return buffer_str(scratch);
}

/* Takes the next character of a name. If `is_loose`, "_x" is read as "X". */
static int take_letter(struct str name, int32_t *at, bool is_loose)
{
    int c = (unsigned char)name.ptr[(*at)++];

    if (is_loose && c == '_' && *at < name.len && isalnum((unsigned char)name.ptr[*at]))
        return toupper((unsigned char)name.ptr[(*at)++]);
    return c;
}

/* Returns how much of the path a member's name covers, or -1. The name may have dots too. */
static int32_t match_name(struct str name, struct str path, bool is_loose)
{
    int32_t covered = 0;

    for (int32_t at = 0; at < name.len;)
        if (covered == path.len ||
            take_letter(name, &at, is_loose) != take_letter(path, &covered, is_loose))
            return -1;
    return covered == path.len || path.ptr[covered] == '.' ? covered : -1;
}

/* In Avro's own JSON, the value of a union is the only member of an object, under the name of its
 * type. Returns the value of a primitive branch, or else the token. */
static struct str unwrap_primitive(struct str token, struct buffer *scratch)
{
    if (token.len <= 0)
        return token;

    struct scanner s = {token.ptr, token.ptr + token.len};
    struct str name = take(&s, '{') ? unquote(take_value(&s), scratch) : STR_NULL;

    if (name.len <= 0 || !words_have("int long float double string bytes", name) || !take(&s, ':'))
        return token;

    struct str value = take_value(&s);

    return take(&s, '}') ? value : token;
}

static struct str find_field(struct scanner s, struct str path, bool is_loose,
                             struct buffer *scratch)
{
    bool may_be_wrapper = false; /* the member is the first of a nested object */

    for (bool has_more = take(&s, '{'); has_more;) {
        struct str name = unquote(take_value(&s), scratch);

        if (str_is_null(name) || !take(&s, ':'))
            break;

        int32_t covered = match_name(name, path, is_loose);

        if (covered == path.len)
            return unwrap_primitive(take_value(&s), scratch);
        if (covered >= 0 && take(&s, '{')) {
            path = (struct str){path.ptr + covered + 1, path.len - covered - 1};
            may_be_wrapper = is_loose;
            continue;
        }

        struct scanner inside = s;

        has_more = take_value(&s).len > 0 && take(&s, ',');
        if (may_be_wrapper && !has_more && take(&inside, '{')) {
            s = inside;
            has_more = true;
        }
        may_be_wrapper = false;
    }
    return STR_NULL;
}

static struct str locate_field(struct bytes value, const char *path)
{
    if (value.len <= 0)
        return STR_NULL;

    struct scanner s = {(const char *)value.ptr, (const char *)value.ptr + value.len};
    struct buffer scratch;

    if (value.len > FRAMING_SIZE && value.ptr[0] == 0)
        s.at += FRAMING_SIZE;
    buffer_init(&scratch, INT32_MAX);

    struct str token = find_field(s, str_from(path), false, &scratch);

    if (str_is_null(token))
        token = find_field(s, str_from(path), true, &scratch);
    buffer_deinit(&scratch);
    return is_string(token) || is_number(token) ? token : STR_NULL;
}

struct str identity_locate_first(struct bytes json)
{
    if (json.len <= 0)
        return STR_NULL;

    struct scanner s = {(const char *)json.ptr, (const char *)json.ptr + json.len};
    struct str token = {s.at, json.len};

    if (take(&s, '{')) {
        do
            if (take_value(&s).len <= 0 || !take(&s, ':'))
                return STR_NULL;
        while (take(&s, '{'));
        token = take_value(&s);
    }
    return is_string(token) || is_number(token) ? token : STR_NULL;
}

/* ---- records ---- */

struct str identity_locate(const struct identity *id, const struct record *r)
{
    struct bytes found = id->kind == IDENTITY_KEY ? r->key : BYTES_NULL, rest = r->headers, value;
    struct str name;

    if (id->kind == IDENTITY_JSON)
        return locate_field(r->value, id->name);
    /* The last header of a name counts, as in Kafka's lastHeader(). */
    while (id->kind == IDENTITY_HEADER && record_header_next(&rest, &name, &value))
        if (str_eq_lit(name, id->name))
            found = value;
    return (struct str){(const char *)found.ptr, found.len};
}

struct str identity_read(const struct identity *id, const struct record *r, struct buffer *scratch)
{
    struct str token = identity_locate(id, r);
    double number;

    if (id->kind != IDENTITY_JSON || is_digits(token))
        return token;
    if (is_string(token))
        return unquote(token, scratch);
    if (!parse_double(token, &number) ||
        !(number > -EXACT_DOUBLE_MAX && number < EXACT_DOUBLE_MAX) ||
        number != (double)(int64_t)number)
        return token;
    buffer_truncate(scratch, 0);
    buffer_printf(scratch, "%lld", (long long)number);
    return buffer_str(scratch);
}

static bool is_uuid(struct str text)
{
    for (int32_t i = 0; i < text.len; i++)
        if (text.ptr[i] != '-' && !isxdigit((unsigned char)text.ptr[i]))
            return false;
    return text.len == 36;
}

static bool is_binary(struct str text)
{
    for (int32_t i = 0; i < text.len; i++)
        if (iscntrl((unsigned char)text.ptr[i]))
            return true;
    return false;
}

void identity_invent(const struct identity *id, struct str old, uint32_t number, struct buffer *out)
{
    bool is_json = id->kind == IDENTITY_JSON, is_quoted = is_json && is_string(old);
    uint8_t word[4];

    if (is_quoted) {
        old = (struct str){old.ptr + 1, old.len - 2};
        buffer_add_char(out, '"');
    }
    if (is_quoted && old.len > 1 && old.ptr[0] == '-') /* Protobuf's JSON quotes an int64 */
        old = (struct str){old.ptr + 1, old.len - 1};
    if (is_digits(old) || (is_json && !is_quoted)) {
        buffer_printf(out, "%u", number);
    } else if (is_uuid(old)) {
        buffer_printf(out, "%.28s%08x", old.ptr, number);
    } else if (!is_json && old.len >= (int32_t)sizeof word && is_binary(old)) {
        store_be32(word, number);
        buffer_add(out, old.ptr, (size_t)old.len - sizeof word);
        buffer_add(out, word, sizeof word);
    } else {
        buffer_add_str(out, old);
        buffer_printf(out, "-%u", number);
    }
    if (is_quoted)
        buffer_add_char(out, '"');
}

bool identity_overwrite(struct str old, uint32_t number, struct buffer *out)
{
    char letters[4];
    int32_t at = 1;

    if (!is_string(old))
        return false;
    for (size_t i = 0; i < sizeof letters; i++, number /= 26) {
        if (at >= old.len - 1)
            return false;
        letters[i] = (char)('A' + number % 26);
        at += old.ptr[at] != '\\' ? 1 : old.ptr[at + 1] == 'u' ? 6 : 2;
    }
    if (at >= old.len)
        return false;
    buffer_add_char(out, '"');
    buffer_add(out, letters, sizeof letters);
    buffer_add(out, old.ptr + at, (size_t)(old.len - at));
    return true;
}

static bool has_mark(struct bytes b)
{
    return b.len > 0 &&
           memmem(b.ptr, (size_t)b.len, IDENTITY_SPOILED, sizeof IDENTITY_SPOILED - 1) != NULL;
}

bool identity_is_spoiled(const struct record *r)
{
    return has_mark(r->key) || has_mark(r->value) || has_mark(r->headers);
}
