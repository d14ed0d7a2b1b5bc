/* broker/client/share_reader.h -- a member's share session with one leader: it acquires records and
 * acknowledges them.
 *
 * Thread:    one. Calls block.
 * Ownership: a delivery lives in `a->arena`, and borrows the partitions of the list.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SHARE_READER_H
#define FLUXMQ_BROKER_CLIENT_SHARE_READER_H

#include "broker/client/share_member.h"

struct share_reader {
    const struct share_member *member;
    int32_t node;
    int32_t epoch; /* of the next request; 0: no session is open */
};

struct delivered_partition {
    const struct listed_partition *partition;
    const struct share_fetch_response_partition_data *data; /* it may have an error code */
    int64_t written_end;   /* the caller has finished with the acquired records below this offset */
    int64_t accepted_end;  /* an acceptance was sent for those below this one */
    int64_t written_count; /* of the records between these two offsets */
};

/* What one fetch has acquired. */
struct delivery {
    struct delivered_partition *v;
    int32_t n;
    int32_t lock_ms;
};

/* Acquires records of those partitions of `l` that the reader's node leads. If these differ from
 * the last call's, close the session first. */
MUST_USE bool share_reader_fetch(struct admin *a, struct share_reader *s,
                                 const struct partition_list *l, int32_t records_max,
                                 int32_t wait_ms, struct delivery *out);
/* Accepts the written records. Returns the number of those whose acceptance is not confirmed, and
 * records a failure if there are any. */
int64_t share_reader_accept(struct admin *a, struct share_reader *s, struct delivery *d);
/* These act on the records that were not accepted. If they fail, the locks expire. */
void share_reader_renew(struct admin *a, struct share_reader *s, const struct delivery *d);
void share_reader_release(struct admin *a, struct share_reader *s, const struct delivery *d);
/* The leader releases what the member still holds. */
void share_reader_close(struct admin *a, struct share_reader *s);

#endif
