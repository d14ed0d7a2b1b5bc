/* broker/lab/identity.h -- what identifies a record: its key, a header or a field of its JSON.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_IDENTITY_H
#define FLUXMQ_BROKER_LAB_IDENTITY_H

#include "protocol/records/record_batch.h"

struct identity {
    enum { IDENTITY_KEY, IDENTITY_HEADER, IDENTITY_JSON } kind;
    const char *name; /* of the header or the field; it points into the parsed text */
};

/* Parses "key", "header:NAME" or "json:FIELD". Dots in FIELD lead into nested objects. */
MUST_USE bool identity_parse(const char *text, struct identity *out, struct errmsg *why);

#endif
