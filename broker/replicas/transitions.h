/* broker/replicas/transitions.h -- the node's replicas follow the image.
 *
 * Image deltas are queued on the meta thread and carried out in order by one pool job at a time:
 * replicas are added, removed, configured, and made leaders or followers. The directories' own
 * threads create and delete the logs (log_orders.h). The job waits for a disk only at the start,
 * to take back a stray, to mark a salvage entry, and for the truncations that a link or the bucket
 * orders. replication and raft-meta do not know each other; this is where one becomes the other.
 * When brokers change, every replica is told anew who lives, and the fetchers where the others are
 * reached. A delta that moves a leadership may first wait for a handover (handover.h).
 *
 * Thread: push, begin and end on the meta thread; after() from any.
 */
#ifndef FLUXMQ_BROKER_TRANSITIONS_H
#define FLUXMQ_BROKER_TRANSITIONS_H

#include "protocol/base/env.h"
#include "raft-meta/image/image.h"
#include "storage/dir/log_dir.h"
#include "storage/dir/log_placement.h"

struct log_reopening;
struct node;
struct transitions;

struct transitions *transitions_new(struct node *n);
void transitions_free(struct transitions *t);
/* The logs are open: start with the image as it is now; deltas pushed before are part of it. */
void transitions_begin(struct transitions *t);
void transitions_push(struct transitions *t, const struct image_delta *delta);
/* Tries again, every few seconds at most, to make the logs that could not be made (a full disk). On
 * the meta thread. */
void transitions_retry(struct transitions *t, uint64_t now_ns);
/* Gives the replica of this offline log a new log. It does nothing unless the image lists the
 * replica as offline (RR4). Any thread. */
void transitions_reopen(struct transitions *t, struct log *l, const struct log_reopening *how);
/* Gives the partition an empty log in this directory, if DM5 allows it. On the meta thread. */
void transitions_remake(struct transitions *t, const struct log_identity *id,
                        struct log_remaking how);
/* Puts a late directory in use that has arrived, and makes its replicas. On the meta thread. */
void transitions_admit(struct transitions *t, int index);
/* Posts `m` once everything pushed before has been carried out, except for the logs that a
 * stalled directory has yet to create or delete. */
void transitions_after(struct transitions *t, struct loop *loop, struct message *m);
/* Before the logs close: nothing more is carried out (what is under way ends after its current
 * partition), and then `m` is posted. What is left out, the next start finds in the image. */
void transitions_end(struct transitions *t, struct loop *loop, struct message *m);

/* What the image says of a folder, by its name and the topic id in it; for
 * log_manager_set_aside_strays(). */
enum log_claim transitions_claim(const struct image *i, int32_t node_id,
                                 const struct log_identity *folder, struct uuid *right_id);

#endif
