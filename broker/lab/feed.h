/* broker/lab/feed.h -- writes an application's input, and aborted records that resemble it.
 *
 * Thread:    one at a time. Calls with a `struct admin` block, and record their failure there.
 * Ownership: it borrows the options. Pass the same `struct admin` each time; its arena is not used.
 */
#ifndef FLUXMQ_BROKER_LAB_FEED_H
#define FLUXMQ_BROKER_LAB_FEED_H

#include "broker/lab/verdict.h"

struct feed;

/* The input is the lines of `file`, or `records` made-up records if that is NULL. With 0 records,
 * the feed serves only feed_abort(). It uses `input` and `identity` of the options. It checks the
 * whole file, and returns NULL for a usage error. */
struct feed *lab_feed_new(const struct verdict_options *o, int64_t records, const char *file,
                          struct errmsg *why);
void lab_feed_free(struct feed *f);
int64_t feed_remaining(const struct feed *f);

/* Writes up to `count` more records to the topic, which must exist, and waits until they are
 * acknowledged. It rides out faults for `a->timeout_ms`. After a failure, each later call fails. */
MUST_USE bool feed_write(struct feed *f, struct admin *a, int64_t count);
/* Copies some of the topic's latest records with new identities, in a transaction that it aborts.
 * Returns their number, 0 if there is no record to copy yet, or -1 after a failure. */
int32_t feed_abort(struct feed *f, struct admin *a);
/* Commits one record whose value is no JSON, no UTF-8 and has no framing, after the records of a
 * partition. identity_is_spoiled() recognizes it. The result is as that of feed_abort(). */
int32_t feed_spoil(struct feed *f, struct admin *a);

#endif
