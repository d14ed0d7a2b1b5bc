#include "broker/security/name_rewrite.h"

#include <ctype.h>
#include <stdlib.h>
#include <wctype.h>

#include "broker/security/java_pattern.h"
#include "protocol/base/utf8.h"

#define GROUPS_MAX 100

/* ---- replacements, as Java's Matcher reads them ---- */

enum { LITERAL = -1, INVALID = -2 };

static void skip(struct str *s, int32_t count)
{
    *s = (struct str){s->ptr + count, s->len - count};
}

static int take_named_group(struct str *rest, const struct regex *pattern)
{
    const char *end = memchr(rest->ptr, '}', (size_t)rest->len);
    int group =
        end != NULL ? regex_group_named(pattern, rest->ptr + 1, (size_t)(end - rest->ptr - 1)) : -1;

    if (group < 0)
        return INVALID;
    skip(rest, (int32_t)(end - rest->ptr + 1));
    return group;
}

/* Takes the next part of a replacement. Returns a group's number, or LITERAL with *c, or INVALID.
 */
static int take_part(struct str *rest, const struct name_rewrite *rule, char *c)
{
    int groups = regex_group_count(rule->pattern);

    *c = rest->ptr[0];
    skip(rest, 1);
    if (*c != '\\' && *c != '$')
        return LITERAL;
    if (rest->len == 0)
        return INVALID;
    if (*c == '\\') {
        *c = rest->ptr[0];
        skip(rest, 1);
        return LITERAL;
    }
    if (rest->ptr[0] == '{')
        return take_named_group(rest, rule->pattern);
    if (!isdigit((unsigned char)rest->ptr[0]))
        return INVALID;
    if (rest->ptr[0] - '0' > groups)
        return groups > 0 && rule->keeps_missing_groups ? LITERAL : INVALID;

    int group = 0;

    while (rest->len > 0 && isdigit((unsigned char)rest->ptr[0]) &&
           group * 10 + (rest->ptr[0] - '0') <= groups) {
        group = group * 10 + (rest->ptr[0] - '0');
        skip(rest, 1);
    }
    return group;
}

bool name_rewrite_compile(struct str pattern, struct regex **out, struct errmsg *why)
{
    size_t size = 0;
    char reason[200], *text = java_pattern_for_re2(pattern, &size);

    if (text == NULL) {
        errmsg_set(why, "a character class cannot contain && or a negated class; list the "
                        "characters that it should match");
        return false;
    }
    *out = regex_new_with_groups(text, size, reason, sizeof reason);
    free(text);
    if (*out == NULL || regex_group_count(*out) >= GROUPS_MAX) {
        errmsg_set(why, "the pattern is not valid in RE2's syntax, which has no lookaround: %s",
                   *out == NULL ? reason : "too many groups");
        return false;
    }
    return true;
}

bool name_rewrite_check(const struct name_rewrite *rule, struct errmsg *why)
{
    char c;

    for (struct str rest = rule->replacement; rest.len > 0;) {
        if (take_part(&rest, rule, &c) == INVALID) {
            errmsg_set(why, "a $ in the replacement names no group of the pattern");
            return false;
        }
    }
    return true;
}

/* ---- applying ---- */

struct name {
    char text[PRINCIPAL_NAME_BYTES_MAX];
    size_t size;
    bool too_long;
};

static void append(struct name *n, const char *text, size_t size)
{
    n->too_long |= size > sizeof n->text - n->size;
    if (n->too_long)
        return;
    memcpy(n->text + n->size, text, size);
    n->size += size;
}

/* As in Java's replaceAll(), an empty match at the end counts too. */
static void replace(const struct name_rewrite *rule, const char *text, struct name *out)
{
    struct regex_span groups[GROUPS_MAX];
    size_t size = strlen(text), copied = 0, from = 0;

    while (from <= size && !out->too_long && regex_find(rule->pattern, text, size, from, groups)) {
        append(out, text + copied, groups[0].begin - copied);
        for (struct str rest = rule->replacement; rest.len > 0;) {
            char c;
            int group = take_part(&rest, rule, &c);

            if (group == LITERAL)
                append(out, &c, 1);
            else
                append(out, text + groups[group].begin, groups[group].end - groups[group].begin);
        }
        copied = groups[0].end;
        if (!rule->replaces_all)
            break;
        from = copied + (groups[0].end == groups[0].begin);
        while (from < size && (text[from] & 0xc0) == 0x80)
            from++;
    }
    append(out, text + copied, size - copied);
}

static void append_character(struct name *n, uint32_t c)
{
    static const uint8_t lead[] = {0x00, 0xc0, 0xe0, 0xf0};
    size_t more = (size_t)(c >= 0x80) + (c >= 0x800) + (c >= 0x10000);
    char bytes[4] = {(char)(lead[more] | c >> (6 * more))};

    for (size_t i = 1; i <= more; i++)
        bytes[i] = (char)(0x80 | ((c >> (6 * (more - i))) & 0x3f));
    append(n, bytes, more + 1);
}

static void change_case(const struct name *in, char letter_case, locale_t locale, struct name *out)
{
    struct str rest = {in->text, (int32_t)in->size};

    out->too_long = in->too_long;
    while (rest.len > 0) {
        uint32_t c = 0;
        int32_t used = utf8_decode(rest, &c);

        if (used == 0 || letter_case == 0)
            append(out, rest.ptr, (size_t)MAX(used, 1));
        else if (letter_case == 'U' && c == 0xdf) /* the sharp s */
            append(out, "SS", 2);
        else
            append_character(out,
                             letter_case == 'L' ? towlower_l(c, locale) : towupper_l(c, locale));
        skip(&rest, MAX(used, 1));
    }
}

locale_t name_rewrite_locale(void)
{
    locale_t locale = newlocale(LC_CTYPE_MASK, "C.UTF-8", NULL);

    if (locale == NULL)
        locale = newlocale(LC_CTYPE_MASK, "C", NULL);
    CHECK(locale != NULL);
    return locale;
}

char *name_rewrite_apply(const struct name_rewrite *rule, locale_t locale, const char *text)
{
    struct name replaced = {0}, user = {0};

    if (rule->pattern != NULL)
        replace(rule, text, &replaced);
    else
        append(&replaced, text, strlen(text));
    change_case(&replaced, rule->letter_case, locale, &user);
    return user.too_long ? NULL : strndup(user.text, user.size);
}
