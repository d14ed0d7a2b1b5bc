/* broker/lab/feed.h -- writes an application's input, and aborted records that resemble it.
 *
 * Thread:    one at a time. Calls with a `struct admin` block, and record their failure there.
 * Ownership: it borrows the options. Pass the same `struct admin` each time; its arena is not used.
 */
#ifndef FLUXMQ_BROKER_LAB_FEED_H
#define FLUXMQ_BROKER_LAB_FEED_H

#include "broker/lab/verdict.h"

struct feed;

/* The lists end with NULL. Each has no path, one path, or one for each input topic. */
struct feed_options {
    int64_t records; /* made up, if there is no file; with 0, the feed serves only the faults */
    const char *const *files, *const *schemas;
};

/* It uses `input` and `identity` of `o`. It checks the whole of each file, and returns NULL for a
 * usage error. The topics get a record each in turn. The same options give the same records in the
 * same partitions, however they are divided among the writes. */
struct feed *lab_feed_new(const struct verdict_options *o, const struct feed_options *in,
                          struct errmsg *why);
/* Registers the schemas. Call it before the first write. Unlike the rest, it uses `a->arena`. */
MUST_USE bool feed_register(struct feed *f, struct admin *a);
void lab_feed_free(struct feed *f);
/* Call it before the first write, which then begins with an empty transaction in each of a topic's
 * first partitions. The markers shift the offsets of the input, as aborted input does. */
void feed_shift_offsets(struct feed *f);
int64_t feed_remaining(const struct feed *f);

/* Writes up to `count` more records to the topics, which must exist, and waits until they are
 * acknowledged. It rides out faults for `a->timeout_ms`. After a failure, each later call fails. */
MUST_USE bool feed_write(struct feed *f, struct admin *a, int64_t count);
/* Copies some of the next topic's latest records with new identities, in a transaction that it
 * aborts. Returns their number, 0 if there is no record to copy yet, or -1 after a failure. */
int32_t feed_abort(struct feed *f, struct admin *a);
/* Commits one record whose value is no JSON, no UTF-8 and has no framing, after the records of a
 * partition. identity_is_spoiled() recognizes it. The result is as that of feed_abort(). */
int32_t feed_spoil(struct feed *f, struct admin *a);
/* The topic to which the last of these two has written. It lasts as long as the feed. */
const char *feed_disturbed_topic(const struct feed *f);

#endif
