#include "broker/os/text_file.h"

#include <stdlib.h>

#include "broker/os/lines.h"
#include "protocol/base/utf8.h"

/* UTF-16 and CRLF each double a text. The rest is for the mark, and for a split character. */
static size_t file_bytes_max(size_t text_bytes_max)
{
    return 4 * text_bytes_max + 16;
}

/* The text may be a secret. */
static void erase(char *text, size_t size)
{
    if (text != NULL)
        explicit_bzero(text, size);
}

/* Fills `out` with up to `capacity` bytes. Returns the number of a line that breaks TF2, or 0. */
static int64_t join_lines(struct lines *lines, char *out, size_t capacity, size_t *size)
{
    *size = 0;
    for (int64_t number = 1; *size < capacity; number++) {
        struct str line = lines_rest(lines);
        int32_t left = line.len;
        enum lines_result result = lines_next(lines, &line);
        size_t taken = MIN((size_t)line.len, capacity - *size);

        if (result == LINES_END)
            break;
        if (memchr(line.ptr, '\0', taken) != NULL)
            return number;
        memcpy(out + *size, line.ptr, taken);
        *size += taken;
        if (result != LINES_LINE) /* damage beyond the limit may be where the reading has stopped */
            return *size < capacity ? number : 0;
        if (line.len < left && *size < capacity)
            out[(*size)++] = '\n';
    }
    return 0;
}

enum err text_file_decode(const char *path, struct bytes content, size_t bytes_max, char **out,
                          size_t *size, struct errmsg *why)
{
    struct lines lines = {.line_bytes_max = bytes_max};
    char *text = xmalloc(bytes_max + 2);

    lines_feed(&lines, content.ptr, (size_t)content.len);
    lines_end(&lines);

    int64_t bad_line = join_lines(&lines, text, bytes_max + 1, size);

    erase(lines.text, lines.end);
    lines_deinit(&lines);
    if (bad_line == 0) {
        text[*size] = '\0';
        *out = text;
        return ERR_NONE;
    }
    errmsg_set(why, "%.300s: line %lld %s; if the file is text, save it as UTF-8", path,
               (long long)bad_line,
               lines.encoding == LINES_BYTES
                   ? "has a zero byte, as UTF-16 without a byte order mark has"
                   : "is not valid UTF-16");
    erase(text, *size);
    free(text);
    return ERR_MALFORMED;
}

static enum err read_with(cli_file_reader *read_bytes, bool is_secret, const char *path,
                          size_t bytes_max, char **out, size_t *size, struct errmsg *why)
{
    char *bytes = NULL;
    size_t byte_count = 0;
    enum err e = ERR_NONE;

    if (read_bytes(path, file_bytes_max(bytes_max), &bytes, &byte_count, why) != ERR_NONE)
        return ERR_IO;
    if (is_secret && memchr(bytes, '\0', byte_count) == NULL) {
        *size = MIN(byte_count, bytes_max + 1);
        *out = memcpy(xcalloc(1, *size + 1), bytes, *size);
    } else {
        const struct bytes content = {(const uint8_t *)bytes, (int32_t)byte_count};

        e = text_file_decode(path, content, bytes_max, out, size, why);
    }
    erase(bytes, byte_count);
    free(bytes);
    return e;
}

enum err text_file_read(const char *path, size_t bytes_max, char **out, size_t *size,
                        struct errmsg *why)
{
    return read_with(cli_read_file, false, path, bytes_max, out, size, why);
}

enum err text_file_read_regular(const char *path, size_t bytes_max, char **out, size_t *size,
                                struct errmsg *why)
{
    return read_with(cli_config_files.read_bytes, false, path, bytes_max, out, size, why);
}

enum err text_file_read_secret(cli_file_reader *read_bytes, const char *path, size_t bytes_max,
                               char **out, size_t *size, struct errmsg *why)
{
    return read_with(read_bytes, true, path, bytes_max, out, size, why);
}

bool text_file_has_mark(struct str content)
{
    return str_take_prefix(&content, LINES_UTF8_MARK) || str_take_prefix(&content, "\xff\xfe") ||
           str_take_prefix(&content, "\xfe\xff");
}

/* Returns the number of the first line that is not UTF-8, or 0. */
static int64_t first_line_not_utf8(struct str text)
{
    int64_t number = 1;
    uint32_t code_point;

    for (int32_t size; text.len > 0; text = (struct str){text.ptr + size, text.len - size}) {
        size = utf8_decode(text, &code_point);
        if (size == 0)
            return number;
        number += code_point == '\n';
    }
    return 0;
}

bool text_file_read_utf8(struct arena *a, const char *path, size_t bytes_max, struct str *out,
                         struct errmsg *why)
{
    char *bytes = NULL;
    size_t size = 0;

    if (text_file_read(path, bytes_max + 1, &bytes, &size, why) != ERR_NONE)
        return false;
    size -= size > 0 && bytes[size - 1] == '\n';

    const struct str text = {bytes, (int32_t)size};
    int64_t bad_line = first_line_not_utf8(text);
    bool fits = size <= bytes_max && arena_str(a, text, out);

    if (!fits)
        errmsg_set(why, "%.300s: its text is longer than %zu bytes", path, bytes_max);
    else if (bad_line > 0)
        errmsg_set(why, "%.300s: line %lld is not UTF-8 text; save the file as UTF-8", path,
                   (long long)bad_line);
    free(bytes);
    return fits && bad_line == 0;
}

const char *text_file_path_of(const char *argument)
{
    return strcmp(argument, "-") == 0 ? "/dev/stdin" : argument;
}
