#include "protocol/base/buffer.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/utf8.h"

#define FIRST_CAPACITY 256

void buffer_init(struct buffer *b, size_t size_max)
{
    CHECK(size_max <= INT32_MAX);
    *b = (struct buffer){.size_max = size_max};
}

void buffer_deinit(struct buffer *b)
{
    free(b->ptr);
    buffer_init(b, b->size_max);
}

void buffer_truncate(struct buffer *b, size_t size)
{
    CHECK(size <= b->size);
    b->size = size;
    b->overflowed = false;
    if (b->ptr != NULL)
        b->ptr[size] = '\0';
}

char *buffer_extend(struct buffer *b, size_t size)
{
    if (b->overflowed || size > b->size_max - b->size) {
        b->overflowed = true;
        return NULL;
    }
    if (b->size + size >= b->capacity) {
        size_t doubled = MIN(MAX(2 * b->capacity, (size_t)FIRST_CAPACITY), b->size_max + 1);

        b->capacity = MAX(doubled, b->size + size + 1);
        b->ptr = xrealloc(b->ptr, b->capacity);
    }
    b->size += size;
    b->ptr[b->size] = '\0';
    return b->ptr + b->size - size;
}

void buffer_add(struct buffer *b, const void *bytes, size_t size)
{
    char *at = buffer_extend(b, size);

    if (at != NULL && size > 0)
        memcpy(at, bytes, size);
}

void buffer_add_char(struct buffer *b, char c)
{
    buffer_add(b, &c, 1);
}

void buffer_add_str(struct buffer *b, struct str s)
{
    buffer_add(b, s.ptr, (size_t)MAX(s.len, 0));
}

void buffer_add_text(struct buffer *b, const char *text)
{
    buffer_add(b, text, strlen(text));
}

void buffer_printf(struct buffer *b, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    int size = vsnprintf(NULL, 0, fmt, args);
    va_end(args);
    CHECK(size >= 0);

    char *at = buffer_extend(b, (size_t)size);

    if (at == NULL)
        return;
    va_start(args, fmt);
    (void)vsnprintf(at, (size_t)size + 1, fmt, args);
    va_end(args);
}

static void add_escape(struct buffer *b, uint8_t c)
{
    static const char plain[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt";
    const char *found = memchr(plain, c, sizeof plain - 1);

    if (found != NULL)
        buffer_add(b, (char[]){'\\', letters[found - plain]}, 2);
    else if (c < 0x20)
        buffer_printf(b, "\\u%04X", c);
    else
        buffer_add_text(b, "\xef\xbf\xbd");
}

void buffer_add_json_string(struct buffer *b, struct str s)
{
    int32_t added = 0;

    buffer_add_char(b, '"');
    for (int32_t at = 0; at < s.len;) {
        uint8_t c = (uint8_t)s.ptr[at];
        uint32_t code_point = 0;
        int32_t size = c >= 0x80 ? utf8_decode((struct str){s.ptr + at, s.len - at}, &code_point)
                                 : c >= 0x20 && c != '"' && c != '\\';

        if (size == 0) {
            buffer_add(b, s.ptr + added, (size_t)(at - added));
            add_escape(b, c);
            added = at + 1;
        }
        at += MAX(size, 1);
    }
    if (added < s.len)
        buffer_add(b, s.ptr + added, (size_t)(s.len - added));
    buffer_add_char(b, '"');
}

struct str buffer_str(const struct buffer *b)
{
    return b->ptr != NULL ? (struct str){b->ptr, (int32_t)b->size} : STR_EMPTY;
}

struct bytes buffer_bytes(const struct buffer *b)
{
    struct str s = buffer_str(b);

    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}
