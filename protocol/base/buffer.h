/* protocol/base/buffer.h -- bytes or text that grow up to a limit.
 *
 * A write that would pass the limit is dropped, as is every later one, and sets `overflowed`. So a
 * writer checks once, at its end, or in a loop that input could keep running.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BASE_BUFFER_H
#define FLUXMQ_BASE_BUFFER_H

#include "protocol/base/bytes.h"

struct buffer {
    char *ptr; /* NULL until the first write, and terminated from then on */
    size_t size, capacity;
    size_t size_max; /* at most INT32_MAX */
    bool overflowed;
};

void buffer_init(struct buffer *b, size_t size_max);
void buffer_deinit(struct buffer *b);
/* Keeps the first `size` bytes, and clears `overflowed`. */
void buffer_truncate(struct buffer *b, size_t size);

/* Adds `size` bytes that the caller fills. Returns NULL if they do not fit. */
MUST_USE char *buffer_extend(struct buffer *b, size_t size);
void buffer_add(struct buffer *b, const void *bytes, size_t size);
void buffer_add_char(struct buffer *b, char c);
void buffer_add_str(struct buffer *b, struct str s);
void buffer_add_text(struct buffer *b, const char *text);
void buffer_printf(struct buffer *b, const char *fmt, ...) PRINTF(2, 3);
/* Adds a JSON string with its quotes. It escapes only quotes, backslashes and the characters below
 * U+0020, as Jackson does. An invalid byte becomes U+FFFD. */
void buffer_add_json_string(struct buffer *b, struct str s);

/* Both are valid until the next write. */
struct str buffer_str(const struct buffer *b);
struct bytes buffer_bytes(const struct buffer *b);

#endif
