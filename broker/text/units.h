/* broker/text/units.h -- the small parsers and formatters of the admin commands, and the
 * search for the nearest valid choice.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_TEXT_UNITS_H
#define FLUXMQ_BROKER_TEXT_UNITS_H

#include "protocol/base/bytes.h"

/* Takes the text before the next separator off `rest`. Returns false after the last part. The null
 * string has no parts, and the empty string has one. */
bool admin_split(struct str *rest, char separator, struct str *part);

/* Set `typed`, and offer each valid choice. A choice is near if a few typing errors explain the
 * difference, or if one text starts with the other. Case is ignored. */
struct admin_nearest {
    struct str typed;
    bool found;
    struct str best; /* borrowed from the offer */
    int distance;
    char hint[300];
};

void admin_nearest_offer(struct admin_nearest *n, struct str choice);
/* Offers each of some words that are separated by spaces. NULL has no words. */
void admin_nearest_offer_words(struct admin_nearest *n, const char *words);
/* Returns "; did you mean BEST?" for the end of a message, or "" if no choice was near. */
const char *admin_nearest_hint(struct admin_nearest *n);

/* "500ms", "90s", "10m", "2h", "3d", or several such as "1h30m". */
MUST_USE bool admin_parse_duration(struct str text, int64_t *ms);
/* "1048576", or with a unit: "500kB", "10MB", "1GB", "64KiB", "10MiB", "1GiB". K, M, G and T alone
 * are the binary units. */
MUST_USE bool admin_parse_bytes(struct str text, int64_t *bytes);
/* "2026-01-31", "2026-01-31T12:00[:00[.000]][Z|+01:00]" (UTC without a zone), milliseconds since
 * 1970, or an age such as "10m", which is counted back from `now_ms`. */
MUST_USE bool admin_parse_time(struct str text, int64_t now_ms, int64_t *ms);

/* "s" unless the count is 1. */
const char *admin_plural(int64_t count);

#define ADMIN_TEXT_SIZE 40
/* These return `out`: "1.5 GiB", "2m 5s" and "2026-01-31T12:00:00.000Z". */
const char *admin_format_bytes(int64_t bytes, char out[ADMIN_TEXT_SIZE]);
const char *admin_format_duration(int64_t ms, char out[ADMIN_TEXT_SIZE]);
const char *admin_format_time(int64_t ms, char out[ADMIN_TEXT_SIZE]);

#endif
