/* protocol/wire/straight.h -- generated straight-line code for the most frequent messages.
 *
 * protocol/gen/straight.py writes these functions, and codec.c prefers them to the tables. They
 * give the same values, bytes and errors as the tables, and use as much of the arena (W9). They set
 * every field of a struct, but not its padding.
 *
 * A message is found by the address of its description. A copy of the description therefore selects
 * the tables, which is how the tests compare the two.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_STRAIGHT_H
#define FLUXMQ_STRAIGHT_H

#include "protocol/wire/codec.h"

struct straight_reader {
    const uint8_t *end;
    struct arena *arena;
    struct client_text *text; /* may be NULL */
    bool is_too_large;        /* after a failure: the arena is used up, or else the input is bad */
    uint32_t varint;          /* the result of a call, kept here so that no local escapes */
};

struct straight_writer {
    const struct client_text *text; /* may be NULL */

    /* Counting sets these. */
    size_t moved;    /* the bytes of records queues, which take no room in the buffer */
    uint32_t tagged; /* has a bit for each type of struct of which one has a tagged field */
    bool declined;   /* the message is invalid or needs escaping, so the tables must handle it */

    /* Writing needs these. */
    struct iobuf *buffer;
    size_t pushed; /* so much of the buffer is in `out` already */
    struct ioqueue *out;
};

/* Each function handles the `n` structs at `v`, and `n` is at least 1. */
struct straight_codec {
    /* Returns the position behind the structs, or NULL. */
    const uint8_t *(*read)(struct straight_reader *r, const uint8_t *at, void *v, int32_t n);
    /* Returns the bytes that write() needs in the buffer. */
    size_t (*count)(struct straight_writer *w, const void *v, int32_t n);
    uint8_t *(*write)(struct straight_writer *w, uint8_t *at, const void *v, int32_t n);
};

typedef void straight_init_fn(void *v, int32_t n);

/* These return NULL if only the tables know the struct. The message must have the version. */
const struct straight_codec *straight_find(const struct codec_struct *d, int16_t version);
straight_init_fn *straight_find_init(const struct codec_struct *d);

#endif
