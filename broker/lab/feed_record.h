/* broker/lab/feed_record.h -- makes the records that the lab writes to an input topic.
 *
 * Thread:    one at a time; no I/O.
 * Ownership: `record` points into this struct and into the source, until the next call.
 */
#ifndef FLUXMQ_BROKER_LAB_FEED_RECORD_H
#define FLUXMQ_BROKER_LAB_FEED_RECORD_H

#include "broker/client/producer.h"
#include "broker/lab/identity.h"

#define FEED_HEADERS_MAX 64

struct feed_record {
    struct identity identity;
    struct outgoing_record record;
    struct record_header headers[FEED_HEADERS_MAX];
    char number[24], key[24];
    struct buffer text;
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
/* Makes the record that cannot be parsed. */
void feed_record_spoil(struct feed_record *f);

#endif
