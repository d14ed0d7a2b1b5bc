/* broker/cluster/marker_writer.h -- writes and retires the markers of the partitions that this
 * broker leads.
 *
 * When the image shows a decision, the marker is appended at once. A due marker is retired when it
 * is below the high watermark and synced here. That normally waits for the log's next background
 * sync, so a transaction causes no fsync of a log. The work depends only on the partitions that
 * have due markers.
 *
 * Until then, the quorum is told which markers are replicated, because InitProducerId waits for
 * that.
 *
 * Thread: the meta thread, except for new and free. The appends are jobs (due_write.h).
 */
#ifndef FLUXMQ_BROKER_MARKER_WRITER_H
#define FLUXMQ_BROKER_MARKER_WRITER_H

#include "broker/context/node_context.h"

struct marker_writer;
struct txn_table;

struct marker_writer *marker_writer_new(struct node *n);
void marker_writer_free(struct marker_writer *w);

/* The node has joined. Before this call and after marker_writer_end(), the others do nothing. */
void marker_writer_start(struct marker_writer *w);
void marker_writer_end(struct marker_writer *w);

/* The image's transactions have changed. `before` is the table of the last call, or NULL. */
void marker_writer_on_txns(struct marker_writer *w, const struct txn_table *before,
                           const struct image *i);
/* This broker may have become a leader. */
void marker_writer_on_leaders(struct marker_writer *w);
/* Once a second. */
void marker_writer_tick(struct marker_writer *w);

#endif
