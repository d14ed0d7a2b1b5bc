#include "broker/tls/principal_rules.h"

#include <ctype.h>
#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <wctype.h>

#include "broker/tls/java_pattern.h"
#include "protocol/base/utf8.h"
#include "raft-meta/groups/regex.h"

#define GROUPS_MAX 100

struct rule {
    struct regex *pattern; /* NULL: DEFAULT */
    struct str replacement;
    char letter_case; /* 'L', 'U' or 0 */
};

struct principal_rules {
    char *text;      /* the replacements point into it */
    locale_t locale; /* for the case of letters beyond ASCII */
    int count;
    struct rule rules[PRINCIPAL_RULES_MAX];
};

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
static int take_part(struct str *rest, const struct regex *pattern, char *c)
{
    int groups = regex_group_count(pattern);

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
        return take_named_group(rest, pattern);
    if (!isdigit((unsigned char)rest->ptr[0]))
        return INVALID;
    if (rest->ptr[0] - '0' > groups) /* Kafka keeps a reference to a missing group as text */
        return groups > 0 ? LITERAL : INVALID;

    int group = 0;

    while (rest->len > 0 && isdigit((unsigned char)rest->ptr[0]) &&
           group * 10 + (rest->ptr[0] - '0') <= groups) {
        group = group * 10 + (rest->ptr[0] - '0');
        skip(rest, 1);
    }
    return group;
}

/* ---- parsing ---- */

static void skip_blanks(struct str *s)
{
    while (s->len > 0 && isspace((unsigned char)s->ptr[0]))
        skip(s, 1);
}

static bool take_word(struct str *s, const char *word)
{
    int32_t size = (int32_t)strlen(word);
    bool found = s->len >= size && memcmp(s->ptr, word, (size_t)size) == 0;

    if (found)
        skip(s, size);
    return found;
}

/* Takes the text up to the next slash that has no backslash before it, and the slash. */
static bool take_field(struct str *s, struct str *out)
{
    for (int32_t i = 0; i < s->len; i += s->ptr[i] == '\\' ? 2 : 1) {
        if (s->ptr[i] == '/') {
            *out = (struct str){s->ptr, i};
            skip(s, i + 1);
            return true;
        }
    }
    return false;
}

static bool compile_pattern(struct str pattern, struct rule *rule, struct errmsg *why)
{
    size_t size = 0;
    char reason[200], *text = java_pattern_for_re2(pattern, &size);

    if (text == NULL) {
        errmsg_set(why, "a character class cannot contain && or a negated class; list the "
                        "characters that it should match");
        return false;
    }
    rule->pattern = regex_new_with_groups(text, size, reason, sizeof reason);
    free(text);
    if (rule->pattern == NULL || regex_group_count(rule->pattern) >= GROUPS_MAX) {
        errmsg_set(why, "the pattern is not valid in RE2's syntax, which has no lookaround: %s",
                   rule->pattern == NULL ? reason : "too many groups");
        return false;
    }
    return true;
}

static bool take_rule(struct str *s, struct rule *rule, struct errmsg *why)
{
    struct str pattern;
    char c;

    if (take_word(s, "DEFAULT"))
        return true;
    if (!take_word(s, "RULE:") || !take_field(s, &pattern) || !take_field(s, &rule->replacement)) {
        errmsg_set(why, "expected DEFAULT or RULE:pattern/replacement/ with an optional L or U");
        return false;
    }
    rule->letter_case = (char)(take_word(s, "L") ? 'L' : take_word(s, "U") ? 'U' : 0);
    if (!compile_pattern(pattern, rule, why))
        return false;
    for (struct str rest = rule->replacement; rest.len > 0;) {
        if (take_part(&rest, rule->pattern, &c) == INVALID) {
            errmsg_set(why, "a $ in the replacement names no group of the pattern");
            return false;
        }
    }
    return true;
}

static bool take_rules(struct principal_rules *r, struct str s, struct errmsg *why)
{
    for (skip_blanks(&s); s.len > 0; skip_blanks(&s)) {
        if (take_word(&s, ","))
            continue;
        if (r->count == PRINCIPAL_RULES_MAX) {
            errmsg_set(why, "no rule may follow it");
            return false;
        }
        if (!take_rule(&s, &r->rules[r->count++], why))
            return false;
        skip_blanks(&s);
        if (s.len > 0 && s.ptr[0] != ',') {
            errmsg_set(why, "expected a comma after it");
            return false;
        }
    }
    return true;
}

enum err principal_rules_new(struct str text, struct principal_rules **out, struct errmsg *why)
{
    struct principal_rules *r = xcalloc(1, sizeof *r);
    struct errmsg reason;

    r->text = xcalloc(1, (size_t)text.len + 1);
    memcpy(r->text, text.ptr, (size_t)text.len);
    r->locale = newlocale(LC_CTYPE_MASK, "C.UTF-8", NULL);
    if (r->locale == NULL)
        r->locale = newlocale(LC_CTYPE_MASK, "C", NULL);
    CHECK(r->locale != NULL);
    if (!take_rules(r, (struct str){r->text, text.len}, &reason)) {
        errmsg_set(why, "ssl.principal.mapping.rules: rule %d: %.400s", r->count, reason.text);
        principal_rules_free(r);
        return ERR_CONFIG;
    }
    *out = r;
    return ERR_NONE;
}

void principal_rules_free(struct principal_rules *r)
{
    if (r == NULL)
        return;
    for (int i = 0; i < r->count; i++)
        regex_free(r->rules[i].pattern);
    freelocale(r->locale);
    free(r->text);
    free(r);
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

/* Java's replaceAll(): every match is replaced, also an empty one at the end. */
static void replace_all(const struct rule *rule, const char *text, struct name *out)
{
    struct regex_span groups[GROUPS_MAX];
    size_t size = strlen(text), copied = 0, from = 0;

    while (from <= size && !out->too_long && regex_find(rule->pattern, text, size, from, groups)) {
        append(out, text + copied, groups[0].begin - copied);
        for (struct str rest = rule->replacement; rest.len > 0;) {
            char c;
            int group = take_part(&rest, rule->pattern, &c);

            if (group == LITERAL)
                append(out, &c, 1);
            else
                append(out, text + groups[group].begin, groups[group].end - groups[group].begin);
        }
        copied = groups[0].end;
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

char *principal_rules_apply(const struct principal_rules *r, const char *distinguished_name)
{
    size_t size = strlen(distinguished_name);

    for (int i = 0; i < r->count && size <= PRINCIPAL_NAME_BYTES_MAX; i++) {
        const struct rule *rule = &r->rules[i];

        if (rule->pattern == NULL)
            return xstrdup(distinguished_name);
        if (!regex_matches(rule->pattern, distinguished_name, size))
            continue;

        struct name replaced = {0}, user = {0};

        replace_all(rule, distinguished_name, &replaced);
        change_case(&replaced, rule->letter_case, r->locale, &user);
        return user.too_long ? NULL : strndup(user.text, user.size);
    }
    return NULL;
}
