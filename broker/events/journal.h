/* broker/events/journal.h -- the events that a node remembers.
 *
 * If the journal is full, it drops an event of the kind that takes the most memory. Within that
 * kind, a busy subject or principal loses its own oldest event first (EJ4).
 *
 * Thread: any. No call waits for the disk or the quorum.
 */
#ifndef FLUXMQ_BROKER_EVENTS_JOURNAL_H
#define FLUXMQ_BROKER_EVENTS_JOURNAL_H

#include "broker/events/event.h"
#include "protocol/base/env.h"

/* Memory is allocated as events arrive. */
#define JOURNAL_BYTES_MAX      (1 << 20)
#define JOURNAL_KIND_BYTES_MAX (256 << 10)

struct journal;

/* How far back a journal reaches. */
struct journal_reach {
    int64_t begun_ms; /* when the node began to keep it */
    /* The time of the latest event of each kind that was dropped; 0: none was. */
    int64_t dropped_ms[EVENT_KIND_COUNT];
};

struct journal *journal_new(struct env *env, int64_t now_ms);
void journal_free(struct journal *j);

/* Stores a copy, and gives it the next sequence. Texts are escaped and cut to their limits. */
void journal_add(struct journal *j, const struct event *e);
/* These two load a saved journal, before the first journal_add(). An event keeps its sequence, and
 * is ignored unless that is greater than all before it. */
void journal_restore(struct journal *j, const struct event *e);
void journal_restore_reach(struct journal *j, const struct journal_reach *reach);

/* All zeros ask for everything. */
struct journal_query {
    uint64_t after_sequence;
    int64_t since_ms;
    struct str topic; /* if not empty, events with EVENT_MATCH_NO are left out */
};

/* The events stay valid until journal_view_release(), and no lock is held meanwhile. */
struct journal_view {
    const struct event **events; /* by sequence */
    size_t count;
    uint64_t last_sequence; /* of the whole journal: the cursor for the next read */
    /* No event later than this was dropped, or happened before the journal began. What the node
     * missed while it was away is marked by an EVENT_HISTORY_GAP. */
    int64_t complete_since_ms;
    /* The greatest sequence that this process has dropped. A reader with a smaller cursor has
     * missed events. */
    uint64_t dropped_sequence;
    struct journal_reach reach;
};

void journal_read(struct journal *j, const struct journal_query *query, struct journal_view *out);
void journal_view_release(struct journal_view *view);

#endif
