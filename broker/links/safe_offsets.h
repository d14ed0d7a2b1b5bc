/* broker/links/safe_offsets.h -- hands the safe offsets of a promoted topic to the cluster that
 * reverses it (Y14). This is a core.
 *
 * If a group is left out, for a limit or for lack of memory, a truncating reversal rewinds it to
 * the log's start. So it repeats more records, and skips none.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LINKS_SAFE_OFFSETS_H
#define FLUXMQ_BROKER_LINKS_SAFE_OFFSETS_H

#include "protocol/wire/api.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/image.h"

#define SAFE_OFFSETS_BYTES_MAX ((size_t)3 << 20) /* in one response, and in one command */

/* Both functions add what they use to `*bytes`, which begins at 0 for each message. */

/* Fills the safe offsets of `log`, if it is promoted. It borrows the groups' ids from the image. */
void safe_offsets_list(struct arena *a, const struct image *i,
                       struct peer_link_result_peer_topic_log *log, size_t *bytes);

struct safe_offsets {
    MetaSafeOffsets **groups;
    size_t count;
};

/* Copies what the other cluster has listed into the form of a command. */
struct safe_offsets safe_offsets_take(struct arena *a,
                                      const struct peer_link_result_peer_topic_log *log,
                                      size_t *bytes);

#endif
