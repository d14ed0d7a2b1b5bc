/* broker/client/salvage_stream.h -- the records of one salvage entry, each with the outcome of its
 * transaction.
 *
 * SS1  A transactional batch has the outcome of its producer's next marker. If damage or the end of
 *      the entry comes first, it is undecided, because a later marker may end another transaction.
 * SS2  The stream reads ahead for the markers of `window` batches at a time, so its memory does not
 *      depend on the entry's size. An entry without transactions is read only once.
 * SS3  The stream reports all that it cannot read, and goes on after damage.
 *
 * Thread: one. It does I/O only through its source.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SALVAGE_STREAM_H
#define FLUXMQ_BROKER_CLIENT_SALVAGE_STREAM_H

#include "broker/client/salvage_list.h"
#include "protocol/records/record_batch.h"
#include "storage/salvage/salvage_reader.h"

#define SALVAGE_STREAM_WINDOW 262144

/* If copies of a record disagree, the highest value counts. A marker says more than its absence,
 * and a commit was acknowledged even if a later leader has aborted the transaction. */
enum salvage_outcome { SALVAGE_UNDECIDED, SALVAGE_ABORTED, SALVAGE_COMMITTED };

struct salvage_source {
    /* As salvage_read(). */
    bool (*read)(void *ctx, const struct salvage_item *item, struct salvage_cursor at,
                 struct salvage_page *out, struct errmsg *why);
    void (*on_problem)(void *ctx, const struct salvage_item *item, const char *text);
    void *ctx;
    int32_t window; /* at least 1 */
};

struct salvage_record {
    struct record record;
    int32_t leader_epoch;
    enum salvage_outcome outcome; /* a record outside a transaction is committed */
};

/* It borrows both arguments. */
struct salvage_stream *salvage_stream_new(const struct salvage_source *source,
                                          const struct salvage_item *item);
void salvage_stream_free(struct salvage_stream *s);
/* The record is valid until the next call. Returns NULL at the end. */
const struct salvage_record *salvage_stream_next(struct salvage_stream *s);

#endif
