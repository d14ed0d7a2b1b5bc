/* broker/commands/link/link_writers.h -- finds out whether producers still write to a topic that
 * `fluxmq link reverse` would freeze (RV6).
 *
 * Thread: one. It blocks.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_WRITERS_H
#define FLUXMQ_BROKER_COMMANDS_LINK_WRITERS_H

#include "broker/client/router.h"

/* Whether a record lies beyond `ends`, which are earlier end offsets of the partitions. The marker
 * of a transaction is no record. An offset that cannot be read counts as one. */
bool link_writers_have_written(struct admin *a, struct str topic,
                               const struct peer_link_result_peer_topic_log *log,
                               struct int64_array ends);

/* A slow producer looks like a stopped one between its writes. This estimates from the timestamps
 * of the last records how long it takes until such a producer is overdue. That may be 0. */
MUST_USE bool link_writers_overdue_in(struct admin *a, struct str topic,
                                      const struct peer_link_result_peer_topic_log *log,
                                      int64_t *wait_ms);

#endif
