#include "broker/text/words.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

/* Longer texts are never near. A topic's name has at most 249 bytes. */
#define NEAREST_LENGTH_MAX 255
#define NEAREST_EDITS_MAX  3
#define PREFIX_LENGTH_MIN  3

bool words_split(struct str *rest, char separator, struct str *part)
{
    if (str_is_null(*rest))
        return false;

    const char *at = rest->len > 0 ? memchr(rest->ptr, separator, (size_t)rest->len) : NULL;

    *part = (struct str){rest->ptr, at != NULL ? (int32_t)(at - rest->ptr) : rest->len};
    *rest = at != NULL ? (struct str){at + 1, rest->len - part->len - 1} : STR_NULL;
    return true;
}

bool words_have(const char *words, struct str wanted)
{
    struct str rest = str_from(words), word;

    while (words_split(&rest, ' ', &word))
        if (str_eq(word, wanted))
            return true;
    return false;
}

/* ---- the nearest choice ---- */

int words_distance(struct str a, struct str b, int limit)
{
    int rows[3][NEAREST_LENGTH_MAX + 1];

    if (a.len < 0 || b.len < 0 || b.len > NEAREST_LENGTH_MAX || abs(a.len - b.len) >= limit)
        return limit;
    for (int j = 0; j <= b.len; j++)
        rows[0][j] = j;
    for (int i = 1; i <= a.len; i++) {
        int *row = rows[i % 3], least = i;
        const int *above = rows[(i + 2) % 3], *second_above = rows[(i + 1) % 3];

        row[0] = i;
        for (int j = 1; j <= b.len; j++) {
            int gap = MIN(above[j], row[j - 1]) + 1;

            row[j] = MIN(gap, above[j - 1] + (a.ptr[i - 1] != b.ptr[j - 1]));
            if (i > 1 && j > 1 && a.ptr[i - 1] == b.ptr[j - 2] && a.ptr[i - 2] == b.ptr[j - 1])
                row[j] = MIN(row[j], second_above[j - 2] + 1);
            least = MIN(least, row[j]);
        }
        if (least >= limit)
            return limit;
    }
    return MIN(rows[a.len % 3][b.len], limit);
}

static struct str in_lower_case(struct str s, char out[NEAREST_LENGTH_MAX])
{
    for (int i = 0; i < s.len; i++)
        out[i] = (char)tolower((unsigned char)s.ptr[i]);
    return (struct str){out, s.len};
}

static struct str without_dashes(struct str s)
{
    while (s.len > 0 && s.ptr[0] == '-')
        s = (struct str){s.ptr + 1, s.len - 1};
    return s;
}

void nearest_offer(struct nearest *n, struct str choice)
{
    struct str a = without_dashes(n->typed), b = without_dashes(choice);
    int shorter = MIN(a.len, b.len), longer = MAX(a.len, b.len);

    if (shorter <= 0 || longer > NEAREST_LENGTH_MAX)
        return;

    int allowed = MIN((longer + 1) / 3, NEAREST_EDITS_MAX);
    char x[NEAREST_LENGTH_MAX], y[NEAREST_LENGTH_MAX];
    int distance = words_distance(in_lower_case(a, x), in_lower_case(b, y), allowed + 1);

    if (distance > allowed) {
        if (shorter < PREFIX_LENGTH_MIN || strncasecmp(a.ptr, b.ptr, (size_t)shorter) != 0)
            return;
        distance = NEAREST_EDITS_MAX + longer - shorter;
    }
    if (!n->found || distance < n->distance) {
        n->found = true;
        n->best = choice;
        n->distance = distance;
    }
}

void nearest_offer_words(struct nearest *n, const char *words)
{
    struct str rest = str_from(words), word;

    while (words_split(&rest, ' ', &word))
        nearest_offer(n, word);
}

const char *nearest_hint(struct nearest *n)
{
    if (!n->found)
        return "";
    (void)snprintf(n->hint, sizeof n->hint, "; did you mean %.*s?", STR_ARG(n->best));
    return n->hint;
}

const char *words_plural(int64_t count)
{
    return count == 1 ? "" : "s";
}
