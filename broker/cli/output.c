#include "broker/cli/output.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdlib.h>

#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/base/utf8.h"

#define COLUMNS_MAX 16
/* A longer cell is printed whole, but does not widen the other rows. */
#define COLUMN_WIDTH_MAX 80

static bool is_plain_ascii(char c)
{
    return c >= ' ' && c <= '~' && c != '\\';
}

void cli_write_text(FILE *out, struct str text)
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
    cli_write_text(out, str_from(line));
    fputc('\n', out);
    free(line);
}

void cli_say(const struct cli *cli, const char *fmt, ...)
{
    va_list arguments;

    if (cli->json)
        return;
    va_start(arguments, fmt);
    write_line(stdout, fmt, arguments);
    va_end(arguments);
}

void cli_print_warning(void *ctx, const char *text)
{
    const struct cli *cli = ctx;
    const char *action = cli->options.action != NULL ? cli->options.action->name : NULL;

    fflush(stdout);
    fprintf(stderr, "fluxmq %s%s%s: ", cli->command->name, action != NULL ? " " : "",
            action != NULL ? action : "");
    cli_write_text(stderr, str_from(text));
    fputc('\n', stderr);
}

/* ---- JSON ---- */

/* jansson escapes only the control characters below the space. */
void cli_write_json_text(FILE *out, const char *text)
{
    char buffer[UTF8_ESCAPE_SIZE];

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
}

void cli_write_json(FILE *out, const json_t *value, bool indents)
{
    char *text = json_dumps(value, (indents ? JSON_INDENT(2) : JSON_COMPACT) | JSON_ENCODE_ANY |
                                       JSON_REAL_PRECISION(15));

    CHECK(text != NULL);
    cli_write_json_text(out, text);
    fputc('\n', out);
    free(text);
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

    for (; words_split(&rest, ' ', &word); count++) {
        CHECK(count < COLUMNS_MAX);
        (void)words_split(&word, '=', &out[count].heading);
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
        cli_write_text(out, text);
    while (text.len > 0) {
        struct str piece = utf8_escape_next(&text, UTF8_PLAIN, buffer);

        width += (unsigned char)piece.ptr[0] < 0x80 ? piece.len : 1;
    }
    return width;
}

static int put_scalar(FILE *out, struct str key, const json_t *value)
{
    char text[UNITS_TEXT_SIZE] = "-";

    if (json_string_length(value) > 0)
        return put_text(out, row_value_text(value));
    if (json_is_boolean(value))
        return put_text(out, str_from(json_is_true(value) ? "yes" : "no"));
    if (json_is_real(value))
        (void)snprintf(text, sizeof text, "%.15g", json_real_value(value));
    else if (json_is_integer(value) && ends_with(key, "_bytes"))
        (void)units_format_bytes(json_integer_value(value), text);
    else if (json_is_integer(value) && ends_with(key, "time_ms"))
        (void)units_format_time(json_integer_value(value), text);
    else if (json_is_integer(value) && ends_with(key, "_ms"))
        (void)units_format_duration(json_integer_value(value), text);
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

void cli_print_table(const struct cli *cli, const json_t *rows, const char *columns)
{
    struct column c[COLUMNS_MAX];
    int count = parse_columns(columns, c);

    if (cli->json)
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

void cli_print_fields(const struct cli *cli, const json_t *object, const char *columns)
{
    struct column c[COLUMNS_MAX];
    int count = parse_columns(columns, c), width = 0;

    for (int i = 0; i < count; i++)
        width = MAX(width, c[i].width);
    for (int i = 0; i < count && !cli->json; i++) {
        pad(put_heading(c[i].heading), width);
        (void)put_cell(stdout, object, c[i].key);
        putchar('\n');
    }
}
