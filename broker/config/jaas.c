#include "broker/config/jaas.h"

#include <string.h>
#include <strings.h>

#include "broker/text/pasted.h"

struct parser {
    const char *at, *end;
    int line;
    struct arena *arena;
    struct jaas_module **tail;
    const char *expected; /* what was missing when the parser failed */
};

static bool fail(struct parser *p, const char *expected)
{
    if (p->expected == NULL)
        p->expected = expected;
    return false;
}

static void *allocate(struct parser *p, size_t size)
{
    void *memory = arena_alloc(p->arena, size);

    if (memory == NULL)
        (void)fail(p, "fewer options");
    return memory;
}

/* ---- tokens ---- */

static bool looks_at(const struct parser *p, const char *text)
{
    return (size_t)(p->end - p->at) >= strlen(text) && memcmp(p->at, text, strlen(text)) == 0;
}

static void advance(struct parser *p)
{
    p->line += *p->at++ == '\n';
}

/* Returns false if a comment has no end. */
static bool skip_past(struct parser *p, const char *text)
{
    while (p->at < p->end && !looks_at(p, text))
        advance(p);
    if (p->at == p->end)
        return false;
    for (size_t i = 0; i < strlen(text); i++)
        advance(p);
    return true;
}

static struct str rest_of(const struct parser *p)
{
    return (struct str){p->at, (int32_t)(p->end - p->at)};
}

/* A byte order mark and a non-breaking space before a token count as blanks. */
static void skip_blanks(struct parser *p)
{
    while (p->at < p->end) {
        if ((unsigned char)*p->at <= ' ') {
            advance(p);
        } else if (pasted_invisible_at(rest_of(p)) > 0) {
            p->at += pasted_invisible_at(rest_of(p));
        } else if (looks_at(p, "//")) {
            (void)skip_past(p, "\n");
        } else if (looks_at(p, "/*")) {
            p->at += 2;
            if (!skip_past(p, "*/"))
                (void)fail(p, "the end of the comment");
        } else {
            return;
        }
    }
}

static bool take_sign(struct parser *p, char sign)
{
    skip_blanks(p);
    if (p->at == p->end || *p->at != sign)
        return false;
    p->at++;
    return true;
}

static bool is_octal(const struct parser *p)
{
    return p->at < p->end && *p->at >= '0' && *p->at <= '7';
}

/* The character after a backslash, as java.io.StreamTokenizer reads it. */
static char take_escape(struct parser *p)
{
    static const char letters[] = "abfnrtv", meanings[] = "\a\b\f\n\r\t\v";
    const char *letter = *p->at != '\0' ? strchr(letters, *p->at) : NULL;
    char c = *p->at;

    if (!is_octal(p)) {
        advance(p);
        if (letter != NULL)
            return meanings[letter - letters];
        return c;
    }

    int value = 0;

    for (int digits = c <= '3' ? 3 : 2; digits > 0 && is_octal(p); digits--)
        value = value * 8 + (*p->at++ - '0');
    return (char)value;
}

static const char *take_string(struct parser *p)
{
    char quote = *p->at++;
    const char *close = p->at;

    while (close < p->end && *close != quote && *close != '\n')
        close += *close == '\\' && close + 1 < p->end ? 2 : 1;
    if (close == p->end || *close != quote) {
        (void)fail(p, "the closing quote of a string");
        return NULL;
    }

    char *text = allocate(p, (size_t)(close - p->at) + 1);

    for (char *out = text; text != NULL && p->at < close; out++) {
        *out = *p->at++;
        if (*out == '\\')
            *out = take_escape(p);
        if (*out == '\0') {
            (void)fail(p, "a string without a zero character");
            return NULL;
        }
    }
    p->at = close + 1;
    return text;
}

/* Returns NULL if neither a word nor a string follows. */
static const char *take_text(struct parser *p)
{
    skip_blanks(p);
    if (looks_at(p, "\"") || looks_at(p, "'"))
        return take_string(p);
    if (pasted_quote_at(rest_of(p)) > 0) {
        (void)fail(p, "straight quotes in place of typographic ones");
        return NULL;
    }

    const char *start = p->at;

    while (p->at < p->end && (unsigned char)*p->at > ' ' && strchr("=;{}\"'/", *p->at) == NULL &&
           pasted_invisible_at(rest_of(p)) == 0)
        p->at++;

    char *text = p->at > start ? allocate(p, (size_t)(p->at - start) + 1) : NULL;

    return text != NULL ? memcpy(text, start, (size_t)(p->at - start)) : NULL;
}

/* ---- the grammar ---- */

static bool is_flag(const char *word)
{
    return word != NULL &&
           (strcasecmp(word, "required") == 0 || strcasecmp(word, "requisite") == 0 ||
            strcasecmp(word, "sufficient") == 0 || strcasecmp(word, "optional") == 0);
}

static bool take_option(struct parser *p, struct jaas_module *m)
{
    struct jaas_option *o = allocate(p, sizeof *o);

    if (o == NULL)
        return false;
    o->name = take_text(p);
    if (o->name == NULL)
        return fail(p, "an option, or the ';' that ends a login module");
    if (!take_sign(p, '='))
        return fail(p, "'=' after the name of an option");
    o->value = take_text(p);
    if (o->value == NULL)
        return fail(p, "the value of an option, in double quotes");
    o->next = m->options;
    m->options = o;
    return true;
}

static bool take_module(struct parser *p, const char *section)
{
    struct jaas_module *m = allocate(p, sizeof *m);

    if (m == NULL)
        return false;
    m->section = section;
    m->class_name = take_text(p);
    if (m->class_name == NULL)
        return fail(p, "the class of a login module");
    if (!is_flag(take_text(p)))
        return fail(p, "the word `required` after the class of the login module");
    while (!take_sign(p, ';'))
        if (!take_option(p, m))
            return false;
    *p->tail = m;
    p->tail = &m->next;
    return true;
}

static bool take_section(struct parser *p)
{
    const char *name = take_text(p);

    if (name == NULL || !take_sign(p, '{'))
        return fail(p, "the name of a section, such as KafkaServer, and '{'");
    while (!take_sign(p, '}'))
        if (!take_module(p, name))
            return false;
    return take_sign(p, ';') || fail(p, "';' after the '}' of a section");
}

static bool is_at_end(struct parser *p)
{
    skip_blanks(p);
    return p->at == p->end;
}

static struct parser parser_of(struct str text, struct arena *a, struct jaas_module **out)
{
    const char *start = text.len > 0 ? text.ptr : "";

    *out = NULL;
    return (struct parser){
        .at = start, .end = start + MAX(text.len, 0), .line = 1, .arena = a, .tail = out};
}

enum err jaas_parse_line(struct str text, struct arena *a, struct jaas_module **out,
                         struct errmsg *why)
{
    struct parser p = parser_of(text, a, out);

    if (take_module(&p, "") && !is_at_end(&p))
        (void)fail(&p, "only one login module, and nothing after its ';'");
    if (p.expected == NULL)
        return ERR_NONE;
    errmsg_set(why, "expected %s, at character %d of the value", p.expected,
               MAX(text.len, 0) - (int)(p.end - p.at) + 1);
    return ERR_MALFORMED;
}

enum err jaas_parse_file(struct str text, struct arena *a, struct jaas_module **out,
                         struct errmsg *why)
{
    struct parser p = parser_of(text, a, out);

    while (!is_at_end(&p) && take_section(&p))
        continue;
    if (p.expected == NULL)
        return ERR_NONE;
    errmsg_set(why, "line %d: expected %s", p.line, p.expected);
    return ERR_MALFORMED;
}

const char *jaas_option(const struct jaas_option *options, const char *name)
{
    for (const struct jaas_option *o = options; o != NULL; o = o->next)
        if (strcmp(o->name, name) == 0)
            return o->value;
    return NULL;
}
