/* broker/commands/link/link_records.h -- reads the records that a partition has beyond a cut.
 *
 * Thread: one. It blocks.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_RECORDS_H
#define FLUXMQ_BROKER_COMMANDS_LINK_RECORDS_H

#include "broker/client/fetched.h"
#include "broker/client/router.h"

/* Visits the committed records from the cut of `p` to its end offset. Before them, it visits those
 * of `p->open_at_cut` that are committed in this cluster. It never skips a record: if one has been
 * deleted, it fails. If `visit` returns false, it must have recorded a failure. */
MUST_USE bool link_records_read(struct admin *a, struct str topic, const struct uuid *topic_id,
                                const struct peer_link_result_peer_partition_log *p,
                                fetched_visitor *visit, void *ctx);

/* The offsets of a partition from `first` up to but not including `end`. */
struct link_range {
    struct str topic;
    struct uuid topic_id;
    int32_t partition;
    int64_t first, end;
};

/* Visits the committed records of a range, by the same rules. */
MUST_USE bool link_records_read_range(struct admin *a, const struct link_range *range,
                                      fetched_visitor *visit, void *ctx);
/* Visits all batches of a range, also markers and those of open or aborted transactions. It returns
 * false after a failure, or if `visit` has returned false. */
typedef bool link_batch_visitor(void *ctx, const struct record_batch *b);
MUST_USE bool link_records_read_batches(struct admin *a, const struct link_range *range,
                                        link_batch_visitor *visit, void *ctx);

#endif
