/* broker/os/lines.h -- splits a stream of bytes into lines, as people's files have them.
 *
 * LN1  A line ends at LF or CRLF. If the first line ends at a lone CR, every CR ends a line.
 * LN2  The last line needs no line end. An empty line is a line.
 * LN3  A byte order mark at the start is dropped. If it says UTF-16, the text becomes UTF-8.
 * LN4  In raw mode, only LF ends a line, and no other byte is dropped or converted.
 * LN5  The lines do not depend on the pieces in which the bytes arrive.
 *
 * Thread: one at a time; no I/O.
 */
#ifndef FLUXMQ_BROKER_LINES_H
#define FLUXMQ_BROKER_LINES_H

#include "protocol/base/bytes.h"

#define LINES_UTF8_MARK "\xef\xbb\xbf"

/* Set the first two fields, and zero the rest. */
struct lines {
    bool is_raw;
    size_t line_bytes_max; /* below 1 GiB */

    enum { LINES_UNDECIDED, LINES_BYTES, LINES_UTF16_LE, LINES_UTF16_BE } encoding;
    uint8_t held[4]; /* the start of a byte order mark, or of a UTF-16 character */
    size_t held_size;
    bool has_ended, is_damaged, saw_line_end, splits_at_cr;
    char *text;
    size_t start, scanned, end, capacity; /* text[start..scanned) holds no line end */
};

enum lines_result {
    LINES_LINE,
    LINES_MORE, /* feed more bytes, or end the input */
    LINES_END,
    LINES_TOO_LONG,
    LINES_DAMAGED, /* the next line is not valid UTF-16 */
};

/* Feeding invalidates the lines that were returned. */
void lines_feed(struct lines *l, const void *bytes, size_t size);
void lines_end(struct lines *l);
enum lines_result lines_next(struct lines *l, struct str *line);
/* All text that was fed and not yet returned, with its line ends. */
struct str lines_rest(const struct lines *l);
void lines_deinit(struct lines *l);

#endif
