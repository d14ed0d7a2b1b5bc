/* broker/text/words.h -- splits a list of words, and finds the valid choice that is nearest to a
 * typed one.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_TEXT_WORDS_H
#define FLUXMQ_BROKER_TEXT_WORDS_H

#include "protocol/base/bytes.h"

/* Takes the text before the next separator off `rest`. Returns false after the last part. The null
 * string has no parts, and the empty string has one. */
bool words_split(struct str *rest, char separator, struct str *part);
/* Whether `wanted` is one of some words that are separated by spaces. NULL has no words. */
bool words_have(const char *words, struct str wanted);

/* Counts the insertions, deletions, replacements and swaps of neighbours that turn `a` into `b`, up
 * to `limit`. It also returns `limit` if `b` has more than 255 bytes. */
int words_distance(struct str a, struct str b, int limit);

/* Set `typed`, and offer each valid choice. A choice is near if a few typing errors explain the
 * difference, or if one text starts with the other. Case is ignored. */
struct nearest {
    struct str typed;
    bool found;
    struct str best; /* borrowed from the offer */
    int distance;
    char hint[300];
};

void nearest_offer(struct nearest *n, struct str choice);
/* Offers each of some words that are separated by spaces. NULL has no words. */
void nearest_offer_words(struct nearest *n, const char *words);
/* Returns "; did you mean BEST?" for the end of a message, or "" if no choice was near. */
const char *nearest_hint(struct nearest *n);

/* "s" unless the count is 1. */
const char *words_plural(int64_t count);

#endif
