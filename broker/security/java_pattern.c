#include "broker/security/java_pattern.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/check.h"

/* The members of Java's \h. */
#define HORIZONTAL_BLANKS                                                                          \
    "\\t \\x{a0}\\x{1680}\\x{180e}\\x{202f}\\x{205f}\\x{3000}\\x{2000}-\\x{200a}"

struct rewriter {
    struct str rest;
    FILE *out;
    int depth; /* of the classes that are open; RE2 sees only the outermost one */
};

static bool looks_at(const struct rewriter *w, const char *text)
{
    return (size_t)w->rest.len >= strlen(text) && memcmp(w->rest.ptr, text, strlen(text)) == 0;
}

static void skip(struct rewriter *w, int32_t count)
{
    w->rest = (struct str){w->rest.ptr + count, w->rest.len - count};
}

static bool take(struct rewriter *w, const char *text)
{
    bool found = looks_at(w, text);

    if (found)
        skip(w, (int32_t)strlen(text));
    return found;
}

static void copy(struct rewriter *w, int32_t count)
{
    (void)fwrite(w->rest.ptr, 1, (size_t)count, w->out);
    skip(w, count);
}

/* ---- named classes ---- */

static const char *const class_names[][2] = {
    {"Alnum", "alnum"},   {"Alpha", "alpha"}, {"ASCII", "ascii"}, {"Blank", "blank"},
    {"Cntrl", "cntrl"},   {"Digit", "digit"}, {"Graph", "graph"}, {"Lower", "lower"},
    {"Print", "print"},   {"Punct", "punct"}, {"Space", "space"}, {"Upper", "upper"},
    {"XDigit", "xdigit"},
};

/* Java's \p{Alpha} and \P{Alpha}, or RE2's own [:alpha:] and [:^alpha:] within a class. */
static bool rewrite_named_class(struct rewriter *w)
{
    for (size_t i = 0; i < 2 * ARRAY_COUNT(class_names); i++) {
        bool is_negated = i % 2 == 1;
        char java[16], re2[16];

        (void)snprintf(java, sizeof java, "\\%c{%s}", is_negated ? 'P' : 'p',
                       class_names[i / 2][0]);
        (void)snprintf(re2, sizeof re2, "[:%s%s:]", is_negated ? "^" : "", class_names[i / 2][1]);
        if (take(w, java) || (w->depth > 0 && take(w, re2))) {
            (void)fprintf(w->out, w->depth > 0 ? "%s" : "[%s]", re2);
            return true;
        }
    }
    return false;
}

/* ---- escapes ---- */

/* Half of a surrogate pair would match nothing, so it is left for RE2 to refuse. */
static bool is_unicode_escape(const struct rewriter *w)
{
    const char *digits = w->rest.ptr + 2;

    if (w->rest.len < 6 || !looks_at(w, "\\u"))
        return false;
    for (int i = 0; i < 4; i++)
        if (!isxdigit((unsigned char)digits[i]))
            return false;
    return tolower((unsigned char)digits[0]) != 'd' || digits[1] < '8';
}

static void rewrite_escape(struct rewriter *w)
{
    if (is_unicode_escape(w)) {
        (void)fprintf(w->out, "\\x{%.4s}", w->rest.ptr + 2);
        skip(w, 6);
    } else if (take(w, "\\h")) {
        (void)fputs(w->depth > 0 ? HORIZONTAL_BLANKS : "[" HORIZONTAL_BLANKS "]", w->out);
    } else if (w->depth == 0 && take(w, "\\H")) {
        (void)fputs("[^" HORIZONTAL_BLANKS "]", w->out);
    } else if (looks_at(w, "\\p{Is") || looks_at(w, "\\P{Is")) { /* a script or a category */
        copy(w, 3);
        skip(w, 2);
    } else if (looks_at(w, "\\Q")) {
        const char *end = memmem(w->rest.ptr, (size_t)w->rest.len, "\\E", 2);

        copy(w, end != NULL ? (int32_t)(end - w->rest.ptr) + 2 : w->rest.len);
    } else {
        copy(w, MIN(w->rest.len, 2));
    }
}

/* ---- classes ---- */

/* The members of an inner class join those of the outer one. A hyphen beside one of its brackets
 * is a member, and must not form a range once the bracket is gone. */
static void keep_hyphen(struct rewriter *w)
{
    if (take(w, "-"))
        (void)fputs("\\-", w->out);
}

static void open_class(struct rewriter *w)
{
    if (w->depth++ == 0)
        copy(w, looks_at(w, "[^") ? 2 : 1);
    else
        skip(w, 1);
    if (take(w, "]")) /* in first place it is a member */
        (void)fputs("\\]", w->out);
    else if (w->depth > 1)
        keep_hyphen(w);
}

static void close_class(struct rewriter *w)
{
    if (--w->depth == 0) {
        copy(w, 1);
        return;
    }
    skip(w, 1);
    keep_hyphen(w);
}

/* Returns false at an intersection or a negation that RE2 cannot express. */
static bool rewrite_next(struct rewriter *w)
{
    if (w->depth > 0 && (looks_at(w, "&&") || looks_at(w, "[^")))
        return false;
    if (rewrite_named_class(w))
        return true;
    if (looks_at(w, "\\"))
        rewrite_escape(w);
    else if (looks_at(w, "["))
        open_class(w);
    else if (w->depth > 0 && looks_at(w, "]"))
        close_class(w);
    else if (w->depth > 0 && (looks_at(w, "-[") || looks_at(w, "-]")))
        keep_hyphen(w);
    else
        copy(w, 1);
    return true;
}

char *java_pattern_for_re2(struct str pattern, size_t *size)
{
    char *text = NULL;
    struct rewriter w = {.rest = pattern, .out = open_memstream(&text, size)};

    CHECK(w.out != NULL);
    while (w.rest.len > 0 && rewrite_next(&w))
        continue;
    CHECK(fclose(w.out) == 0);
    if (w.depth == 0)
        return text;
    free(text);
    if (w.rest.len > 0)
        return NULL;
    /* Java would refuse the open class. RE2 may accept it, because a '[' is a member there. */
    *size = (size_t)pattern.len;
    return memcpy(xmalloc(*size + 1), pattern.ptr, *size);
}
