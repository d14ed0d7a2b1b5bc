#include "broker/security/kerberos_rules.h"

#include <ctype.h>
#include <stdlib.h>

#include "broker/config/config_keys.h"
#include "broker/security/sasl_text.h"

struct rule {
    bool is_default;
    int32_t components;
    struct str format;
    struct regex *filter; /* NULL: none */
    struct name_rewrite rewrite;
};

struct kerberos_rules {
    char *text; /* the rules point into it */
    locale_t locale;
    int count;
    struct rule rules[PRINCIPAL_RULES_MAX];
};

/* ---- parsing ---- */

static bool take_number(struct str *s, int32_t *out)
{
    struct str digits = {s->ptr, 0};

    while (digits.len < s->len && isdigit((unsigned char)s->ptr[digits.len]))
        digits.len++;
    *s = (struct str){s->ptr + digits.len, s->len - digits.len};
    return digits.len > 0 && parse_int32(digits, out);
}

/* Returns false if the delimiter is missing. */
static bool take_until(struct str *s, char delimiter, struct str *out)
{
    *out = sasl_take_field(s, delimiter);
    return !str_is_null(*s);
}

static bool check_format(const struct rule *rule, struct errmsg *why)
{
    struct str rest = rule->format, text;
    int32_t index = 0;

    while (take_until(&rest, '$', &text)) {
        if (!take_number(&rest, &index) || index > rule->components) {
            errmsg_set(why, "expected a number from 0 to %d after each $ in the brackets",
                       rule->components);
            return false;
        }
    }
    return true;
}

static bool parse_rule(struct str s, struct rule *rule, struct errmsg *why)
{
    struct name_rewrite *w = &rule->rewrite;
    struct str pattern;

    if (str_eq_lit(s, "DEFAULT")) {
        *rule = (struct rule){.is_default = true, .format = STR_LIT("$1")};
        return true;
    }
    errmsg_set(why, "expected DEFAULT, or a rule such as RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*///L");
    if (!str_take_prefix(&s, "RULE:[") || !take_number(&s, &rule->components) ||
        !str_take_prefix(&s, ":") || !take_until(&s, ']', &rule->format) ||
        !check_format(rule, why))
        return false;
    if (str_take_prefix(&s, "(") &&
        (!take_until(&s, ')', &pattern) || !name_rewrite_compile(pattern, &rule->filter, why)))
        return false;
    if (str_take_prefix(&s, "s/")) {
        if (!take_until(&s, '/', &pattern) || !take_until(&s, '/', &w->replacement) ||
            !name_rewrite_compile(pattern, &w->pattern, why) || !name_rewrite_check(w, why))
            return false;
        w->replaces_all = str_take_prefix(&s, "g");
    }
    (void)str_take_prefix(&s, "/");
    w->letter_case = (char)(str_take_prefix(&s, "L") ? 'L' : str_take_prefix(&s, "U") ? 'U' : 0);
    return s.len == 0;
}

enum err kerberos_rules_new(struct str text, struct kerberos_rules **out, struct errmsg *why)
{
    struct kerberos_rules *r = xcalloc(1, sizeof *r);

    r->text = xcalloc(1, (size_t)text.len + 1);
    memcpy(r->text, text.ptr, (size_t)text.len);
    r->locale = name_rewrite_locale();
    for (struct str rest = {r->text, text.len}, item; config_list_next(&rest, &item);) {
        struct errmsg reason = {"no rule may follow it"};

        if (r->count == PRINCIPAL_RULES_MAX || !parse_rule(item, &r->rules[r->count++], &reason)) {
            errmsg_set(why, "sasl.kerberos.principal.to.local.rules: rule %d: %.400s", r->count,
                       reason.text);
            kerberos_rules_free(r);
            return ERR_CONFIG;
        }
    }
    *out = r;
    return ERR_NONE;
}

void kerberos_rules_free(struct kerberos_rules *r)
{
    if (r == NULL)
        return;
    for (int i = 0; i < r->count; i++) {
        regex_free(r->rules[i].filter);
        regex_free(r->rules[i].rewrite.pattern);
    }
    freelocale(r->locale);
    free(r->text);
    free(r);
}

/* ---- applying ---- */

/* Gives $0, $1 and $2, and returns the number of components, or 0 for a name of another form. The
 * library writes a backslash before a delimiter that is a part of a component. */
static int split(struct str principal, struct str parts[3])
{
    parts[0] = principal;
    if (!take_until(&parts[0], '@', &parts[2]))
        return 0;

    int components = take_until(&parts[2], '/', &parts[1]) ? 2 : 1;

    for (int i = 0; i <= components; i++)
        for (int32_t k = 0; k < parts[i].len; k++)
            if (strchr("/@\\", parts[i].ptr[k]) != NULL)
                return 0;
    return components;
}

static bool append(char out[PRINCIPAL_NAME_BYTES_MAX + 1], struct str text)
{
    if (strlen(out) + (size_t)text.len > PRINCIPAL_NAME_BYTES_MAX)
        return false;
    (void)strncat(out, text.ptr, (size_t)text.len);
    return true;
}

static bool fill_format(struct str format, const struct str parts[3],
                        char out[PRINCIPAL_NAME_BYTES_MAX + 1])
{
    struct str text;
    int32_t index = 0;

    out[0] = '\0';
    while (take_until(&format, '$', &text))
        if (!take_number(&format, &index) || !append(out, text) || !append(out, parts[index]))
            return false;
    return append(out, text);
}

char *kerberos_rules_apply(const struct kerberos_rules *r, const char *default_realm,
                           struct str principal)
{
    char name[PRINCIPAL_NAME_BYTES_MAX + 1];
    struct str parts[3];
    int components = split(principal, parts);

    for (const struct rule *rule = r->rules; components > 0 && rule < r->rules + r->count; rule++) {
        if (rule->is_default ? !str_eq_lit(parts[0], default_realm)
                             : rule->components != components)
            continue;
        if (!fill_format(rule->format, parts, name))
            return NULL;
        if (rule->filter != NULL && !regex_matches(rule->filter, name, strlen(name)))
            continue;

        char *user = name_rewrite_apply(&rule->rewrite, r->locale, name);

        if (user != NULL && user[0] != '\0' && strpbrk(user, "/@") == NULL)
            return user;
        free(user);
        return NULL;
    }
    return NULL;
}
