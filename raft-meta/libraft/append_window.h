/* raft-meta/libraft/append_window.h -- how much of the log is on its way to a follower that lags.
 *
 * libraft puts all entries that a follower lacks into one AppendEntries. If that is not sent whole,
 * libraft begins again at the acknowledged index after each acknowledgement. The connection then
 * fills with entries that are already on their way.
 *
 * So only a window of entries is sent, and each of them once (G32). If nothing new fits, the
 * message is a heartbeat that ends at the last entry sent. A follower that has missed an entry
 * rejects it.
 *
 * This is a core: it does no I/O.
 */
#ifndef FLUXMQ_RAFT_META_APPEND_WINDOW_H
#define FLUXMQ_RAFT_META_APPEND_WINDOW_H

#include "raft-meta/libraft/raft_io_guard.h"

/* This allows 140 MB/s over a round trip of 30 ms. */
#define APPEND_WINDOW_BYTES ((size_t)4 << 20)

/* Narrows `a` to the unsent entries among its first `window_bytes`. One entry always fits. Returns
 * true if later entries were left out.
 *
 * `*sent` is the last entry that was sent of a message which did not fit, or 0. The caller sets it
 * to 0 when the follower rejects a message, or when a message could not be sent. */
bool append_window_narrow(struct raft_append_entries *a, size_t window_bytes, raft_index *sent);

#endif
