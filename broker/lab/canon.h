/* broker/lab/canon.h -- the form in which a record or a sink's row is compared with the reference.
 *
 * A JSON object or array gets sorted fields and no spaces, and 7.0 becomes 7. Any other text is a
 * list of columns. Their separator is the first tab, bar or comma outside of CSV's quotes.
 *
 * Thread:    one; no I/O.
 * Ownership: a result points into its source or the struct, and lasts until the next call.
 */
#ifndef FLUXMQ_BROKER_LAB_CANON_H
#define FLUXMQ_BROKER_LAB_CANON_H

#include "broker/lab/identity.h"

struct canon {
    struct identity identity;
    const char *const *ignored;
    struct buffer key, value;
};

/* Both may be null. */
struct canon_row {
    struct str key, value;
};

/* `ignored` ends with NULL, or is NULL. It names fields, and columns by their numbers from 1. */
void canon_init(struct canon *c, struct identity identity, const char *const *ignored);
void canon_deinit(struct canon *c);

/* Ignored fields are removed from the value, and ignored columns are emptied. */
struct canon_row canon_of_record(struct canon *c, struct bytes key, struct bytes value);
/* The value is the whole line. The key is the field that the identity names, or else the first
 * field or column that is not ignored. */
struct canon_row canon_of_line(struct canon *c, struct str line);

/* Counts the fields or columns in which two values differ, and writes the name of the first into
 * the empty `name`. Returns 0 if they are equal, or have no fields or columns to compare. */
int64_t canon_differences(struct str a, struct str b, struct buffer *name);

#endif
