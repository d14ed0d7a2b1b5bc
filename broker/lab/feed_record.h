/* broker/lab/feed_record.h -- makes the records that the lab writes to an input topic.
 *
 * Thread:    one at a time; no I/O.
 * Ownership: `record` points into this struct and into the source, until the next call.
 */
#ifndef FLUXMQ_BROKER_LAB_FEED_RECORD_H
#define FLUXMQ_BROKER_LAB_FEED_RECORD_H

#include "broker/client/producer.h"
#include "broker/lab/identity.h"
#include "broker/schemas/schema.h"
#include "broker/schemas/schema_frame.h"

#define FEED_HEADERS_MAX 64

/* How a made-up value differs from {"id":1,"key":"key-1","amount":38}, so that it fits a schema. */
enum {
    FEED_QUOTED = 1, /* the identity is a string */
    FEED_NO_KEY = 2,
    FEED_NO_AMOUNT = 4,
    FEED_NO_ID = 8, /* if the identity is another field */
    FEED_SHAPES = 16,
};

struct feed_record {
    struct identity identity;
    /* The caller may set these for feed_record_make(). */
    unsigned shape;
    int32_t topic_count; /* that get the numbers in turn; each then gets all keys */
    struct outgoing_record record;
    struct record_header headers[FEED_HEADERS_MAX];
    char number[24], key[24];
    struct buffer text, json, encoded;
};

void feed_record_init(struct feed_record *f, struct identity identity);
void feed_record_deinit(struct feed_record *f);

/* Makes up a record whose identity is `number`. */
void feed_record_make(struct feed_record *f, int64_t number);
/* Parses VALUE, or KEY, a tab and VALUE. If the identity is a header or a missing key, it is
 * `number`. Returns false if the value lacks the JSON field. */
MUST_USE bool feed_record_parse(struct feed_record *f, struct str line, int64_t number);
/* Copies a record with a new identity. Returns false if it has none, or too many headers. */
MUST_USE bool feed_record_imitate(struct feed_record *f, const struct record *r, uint32_t number);
/* The same if the key or the value that holds the identity has this frame, which names `s`. In a
 * key, it changes the first field. Returns false if the schema allows no new identity. */
MUST_USE bool feed_record_imitate_framed(struct feed_record *f, const struct record *r,
                                         const struct schema *s, const struct schema_frame *frame,
                                         uint32_t number);
/* Replaces the record's JSON value with its framed encoding. Protobuf takes the first message. */
MUST_USE bool feed_record_encode(struct feed_record *f, const struct schema *s, int32_t id,
                                 struct errmsg *why);
/* Makes the record that cannot be parsed. */
void feed_record_spoil(struct feed_record *f);

#endif
