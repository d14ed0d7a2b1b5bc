#include "broker/cli/output.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdlib.h>

#include "broker/text/units.h"
#include "protocol/base/utf8.h"

#define COLUMNS_MAX 16
/* A longer cell is printed whole, but does not widen the other rows. */
#define COLUMN_WIDTH_MAX 80

static bool is_plain_ascii(char c)
{
    return c >= ' ' && c <= '~' && c != '\\';
}

void admin_write_text(FILE *out, struct str text)
{
    char buffer[UTF8_ESCAPE_SIZE];

    while (text.len > 0) {
        struct str piece = {text.ptr, 0};

        while (piece.len < text.len && is_plain_ascii(text.ptr[piece.len]))
            piece.len++;
        text = (struct str){text.ptr + piece.len, text.len - piece.len};
        if (piece.len == 0)
            piece = utf8_escape_next(&text, UTF8_PLAIN, buffer);
        fwrite(piece.ptr, 1, (size_t)piece.len, out);
    }
}

PRINTF(2, 0) static void write_line(FILE *out, const char *fmt, va_list arguments)
{
    char *line;

    CHECK(vasprintf(&line, fmt, arguments) >= 0);
    admin_write_text(out, str_from(line));
    fputc('\n', out);
    free(line);
}

void admin_say(const struct admin *a, const char *fmt, ...)
{
    va_list arguments;

    if (a->json)
        return;
    va_start(arguments, fmt);
    write_line(stdout, fmt, arguments);
    va_end(arguments);
}

void admin_warn(const struct admin *a, const char *fmt, ...)
{
    const char *action = a->options.action != NULL ? a->options.action->name : NULL;
    va_list arguments;

    fflush(stdout);
    fprintf(stderr, "fluxmq %s%s%s: ", a->command->name, action != NULL ? " " : "",
            action != NULL ? action : "");
    va_start(arguments, fmt);
    write_line(stderr, fmt, arguments);
    va_end(arguments);
}

/* ---- JSON ---- */

/* jansson escapes only the control characters below the space. */
void admin_write_json(FILE *out, const json_t *value, bool indents)
{
    char *text = json_dumps(value, (indents ? JSON_INDENT(2) : JSON_COMPACT) | JSON_ENCODE_ANY |
                                       JSON_REAL_PRECISION(15));
    char buffer[UTF8_ESCAPE_SIZE];

    CHECK(text != NULL);
    for (const char *at = text; *at != '\0';) {
        size_t plain = 0;

        while (at[plain] != '\0' && (unsigned char)at[plain] < 0x7f)
            plain++;
        fwrite(at, 1, plain, out);
        at += plain;
        if (*at != '\0') {
            struct str rest = {at, (int32_t)strnlen(at, 4)};
            struct str piece = utf8_escape_next(&rest, UTF8_JSON, buffer);

            fwrite(piece.ptr, 1, (size_t)piece.len, out);
            at = rest.ptr;
        }
    }
    fputc('\n', out);
    free(text);
}

json_t *admin_json_text(struct str text)
{
    if (text.len <= 0)
        return str_is_null(text) ? json_null() : json_string("");

    json_t *value = json_stringn(text.ptr, (size_t)text.len);

    if (value != NULL)
        return value;

    char *valid = xmalloc((size_t)text.len * 4 + 1), *to = valid;

    while (text.len > 0) {
        uint32_t code_point;
        int32_t size = utf8_decode(text, &code_point);

        if (size > 0)
            to = mempcpy(to, text.ptr, (size_t)size);
        else
            to += snprintf(to, 5, "\\x%02x", (unsigned char)text.ptr[0]);
        text = (struct str){text.ptr + MAX(size, 1), text.len - MAX(size, 1)};
    }
    value = json_stringn(valid, (size_t)(to - valid));
    free(valid);
    return value;
}

json_t *admin_json_count(int64_t number)
{
    return number < 0 ? json_null() : json_integer(number);
}

json_t *admin_json_ids(struct int32_array ids)
{
    json_t *array = json_array();

    for (int32_t i = 0; i < ids.n; i++)
        json_array_append_new(array, json_integer(ids.v[i]));
    return array;
}

json_t *admin_add_row(json_t *rows, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);

    json_t *row = json_vpack_ex(NULL, 0, fmt, arguments);

    va_end(arguments);
    CHECK(row != NULL && json_array_append_new(rows, row) == 0);
    return row;
}

static struct str text_of(const json_t *value)
{
    return json_is_string(value)
               ? (struct str){json_string_value(value), (int32_t)json_string_length(value)}
               : STR_NULL;
}

struct str admin_row_text(const json_t *row, const char *key)
{
    return text_of(json_object_get(row, key));
}

static int compare_rows(const void *left, const void *right, void *keys)
{
    struct str rest = *(struct str *)keys, key;
    int order = 0;

    while (order == 0 && admin_split(&rest, ' ', &key)) {
        const json_t *x = json_object_getn(*(json_t *const *)left, key.ptr, (size_t)key.len);
        const json_t *y = json_object_getn(*(json_t *const *)right, key.ptr, (size_t)key.len);

        order = str_cmp(text_of(x), text_of(y));
        if (order == 0)
            order = (json_integer_value(x) > json_integer_value(y)) -
                    (json_integer_value(x) < json_integer_value(y));
    }
    return order;
}

void admin_sort_rows(json_t *rows, const char *keys)
{
    size_t count = json_array_size(rows);
    json_t **sorted = xcalloc(count + 1, sizeof *sorted);
    struct str by = str_from(keys);

    for (size_t i = 0; i < count; i++)
        sorted[i] = json_incref(json_array_get(rows, i));
    qsort_r(sorted, count, sizeof *sorted, compare_rows, &by);
    for (size_t i = 0; i < count; i++)
        json_array_set_new(rows, i, sorted[i]);
    free(sorted);
}

/* ---- tables ---- */

struct column {
    struct str heading, key;
    int width;
};

static int parse_columns(const char *text, struct column out[COLUMNS_MAX])
{
    struct str rest = str_from(text), word;
    int count = 0;

    for (; admin_split(&rest, ' ', &word); count++) {
        CHECK(count < COLUMNS_MAX);
        (void)admin_split(&word, '=', &out[count].heading);
        out[count].key = str_is_null(word) ? out[count].heading : word;
        out[count].width = out[count].heading.len;
    }
    return count;
}

static bool ends_with(struct str text, const char *end)
{
    size_t size = strlen(end);

    return (size_t)text.len >= size && memcmp(text.ptr + text.len - size, end, size) == 0;
}

/* Writes to `out` unless that is NULL, and returns the number of characters. */
static int put_text(FILE *out, struct str text)
{
    char buffer[UTF8_ESCAPE_SIZE];
    int width = 0;

    if (out != NULL)
        admin_write_text(out, text);
    while (text.len > 0) {
        struct str piece = utf8_escape_next(&text, UTF8_PLAIN, buffer);

        width += (unsigned char)piece.ptr[0] < 0x80 ? piece.len : 1;
    }
    return width;
}

static int put_scalar(FILE *out, struct str key, const json_t *value)
{
    char text[ADMIN_TEXT_SIZE] = "-";

    if (json_string_length(value) > 0)
        return put_text(out, text_of(value));
    if (json_is_boolean(value))
        return put_text(out, str_from(json_is_true(value) ? "yes" : "no"));
    if (json_is_real(value))
        (void)snprintf(text, sizeof text, "%.15g", json_real_value(value));
    else if (json_is_integer(value) && ends_with(key, "_bytes"))
        (void)admin_format_bytes(json_integer_value(value), text);
    else if (json_is_integer(value) && ends_with(key, "time_ms"))
        (void)admin_format_time(json_integer_value(value), text);
    else if (json_is_integer(value) && ends_with(key, "_ms"))
        (void)admin_format_duration(json_integer_value(value), text);
    else if (json_is_integer(value))
        (void)snprintf(text, sizeof text, "%lld", json_integer_value(value));
    return put_text(out, str_from(text));
}

static int put_cell(FILE *out, const json_t *row, struct str key)
{
    const json_t *value = json_object_getn(row, key.ptr, (size_t)key.len);
    int width = 0;

    if (json_array_size(value) == 0)
        return put_scalar(out, key, value);
    for (size_t i = 0; i < json_array_size(value); i++) {
        width += put_text(out, i > 0 ? STR_LIT(",") : STR_EMPTY);
        width += put_scalar(out, key, json_array_get(value, i));
    }
    return width;
}

static int put_heading(struct str heading)
{
    for (int32_t i = 0; i < heading.len; i++)
        putchar(heading.ptr[i] == '_' ? '-' : toupper((unsigned char)heading.ptr[i]));
    return heading.len;
}

static void pad(int used, int width)
{
    printf("%*s", MAX(width - used, 0) + 2, "");
}

void admin_print_table(const struct admin *a, const json_t *rows, const char *columns)
{
    struct column c[COLUMNS_MAX];
    int count = parse_columns(columns, c);

    if (a->json)
        return;
    for (size_t r = 0; r < json_array_size(rows); r++)
        for (int i = 0; i < count; i++)
            c[i].width = MAX(c[i].width, MIN(put_cell(NULL, json_array_get(rows, r), c[i].key),
                                             COLUMN_WIDTH_MAX));
    for (size_t line = 0; line <= json_array_size(rows); line++) {
        for (int i = 0; i < count; i++) {
            int used = line == 0 ? put_heading(c[i].heading)
                                 : put_cell(stdout, json_array_get(rows, line - 1), c[i].key);

            if (i + 1 < count)
                pad(used, c[i].width);
        }
        putchar('\n');
    }
}

void admin_print_fields(const struct admin *a, const json_t *object, const char *columns)
{
    struct column c[COLUMNS_MAX];
    int count = parse_columns(columns, c), width = 0;

    for (int i = 0; i < count; i++)
        width = MAX(width, c[i].width);
    for (int i = 0; i < count && !a->json; i++) {
        pad(put_heading(c[i].heading), width);
        (void)put_cell(stdout, object, c[i].key);
        putchar('\n');
    }
}
