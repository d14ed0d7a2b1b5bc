#include "broker/tls/principal_rules.h"

#include <ctype.h>
#include <stdlib.h>

struct principal_rules {
    char *text;      /* the replacements point into it */
    locale_t locale; /* for the case of letters beyond ASCII */
    int count;
    struct name_rewrite rules[PRINCIPAL_RULES_MAX]; /* DEFAULT has no pattern */
};

/* ---- parsing ---- */

static void skip(struct str *s, int32_t count)
{
    *s = (struct str){s->ptr + count, s->len - count};
}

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

static bool take_rule(struct str *s, struct name_rewrite *rule, struct errmsg *why)
{
    struct str pattern;

    if (take_word(s, "DEFAULT"))
        return true;
    if (!take_word(s, "RULE:") || !take_field(s, &pattern) || !take_field(s, &rule->replacement)) {
        errmsg_set(why, "expected DEFAULT or RULE:pattern/replacement/ with an optional L or U");
        return false;
    }
    rule->letter_case = (char)(take_word(s, "L") ? 'L' : take_word(s, "U") ? 'U' : 0);
    rule->replaces_all = rule->keeps_missing_groups = true;
    return name_rewrite_compile(pattern, &rule->pattern, why) && name_rewrite_check(rule, why);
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
    r->locale = name_rewrite_locale();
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

char *principal_rules_apply(const struct principal_rules *r, const char *distinguished_name)
{
    size_t size = strlen(distinguished_name);

    for (int i = 0; i < r->count && size <= PRINCIPAL_NAME_BYTES_MAX; i++) {
        const struct name_rewrite *rule = &r->rules[i];

        if (rule->pattern == NULL)
            return xstrdup(distinguished_name);
        if (regex_matches(rule->pattern, distinguished_name, size))
            return name_rewrite_apply(rule, r->locale, distinguished_name);
    }
    return NULL;
}
