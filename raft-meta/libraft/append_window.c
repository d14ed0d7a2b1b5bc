/* raft-meta/libraft/append_window.c -- see append_window.h. */
#include "raft-meta/libraft/append_window.h"

bool append_window_narrow(struct raft_append_entries *a, size_t window_bytes, raft_index *sent)
{
    raft_index prev = a->prev_log_index;
    unsigned first = *sent > prev ? (unsigned)MIN(*sent - prev, (raft_index)a->n_entries) : 0;
    unsigned end = 0;

    for (size_t bytes = 0; end < a->n_entries; end++) {
        bytes += a->entries[end].buf.len;
        if (end > 0 && bytes > window_bytes)
            break;
    }
    end = MAX(end, first);

    bool has_more = end < a->n_entries;

    *sent = has_more ? prev + end : 0;
    if (first > 0) {
        a->prev_log_index = prev + first;
        a->prev_log_term = a->entries[first - 1].term;
        a->entries += first;
    }
    a->n_entries = end - first;
    return has_more;
}
