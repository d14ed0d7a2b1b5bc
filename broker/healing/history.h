/* broker/healing/history.h -- what the controller remembers from round to round: how long each
 * replica has been out of sync, and which brokers make progress. judge.h draws the conclusions.
 *
 * A broker in a crash loop can be in sync for a moment after each start. So time in sync does not
 * reset a replica's count, but lowers it by half as much. The count therefore rises if the replica
 * is out of sync for more than a third of the time, which a rolling restart does not reach. A whole
 * timeout in sync clears it.
 *
 * Progress is measured for each broker, because its replicas share the fetchers and the throttle,
 * and so take turns.
 *
 * Pure. Units: `*_ms` that name a moment are cluster times.
 */
#ifndef FLUXMQ_BROKER_HEALING_HISTORY_H
#define FLUXMQ_BROKER_HEALING_HISTORY_H

#include "broker/healing/round.h"

#define HISTORY_NEVER (INT64_MIN / 2)

enum history_condition {
    HISTORY_IN_SYNC,
    HISTORY_FETCHING,   /* it may join the ISR as soon as it has caught up */
    HISTORY_RECOVERING, /* its directory works again, and is about to be reinstated */
    HISTORY_OFFLINE,    /* it is damaged, or its directory has failed */
    HISTORY_BLOCKED,    /* its broker is down, or its directory is demoted */
};

/* A replica has one while it is out of sync, and until its count is back at 0. */
struct replica_history {
    struct uuid topic_id;
    int32_t index, node_id;
    int32_t partition, node; /* indexes into this round's layout */
    enum history_condition condition;
    bool is_new;                     /* a move of healing is adding it */
    bool has_relapsed;               /* it was in sync or could fetch, and has failed again */
    bool is_lost;                    /* in the last round; judge.c sets it */
    int64_t out_ms;                  /* the count; at most the timeout */
    int64_t since_ms;                /* when its condition last changed */
    int64_t spared_ms;               /* when it last returned or made progress */
    int64_t own_bytes, leader_bytes; /* when it was last measured; -1: it was not */
};

struct broker_history {
    int32_t id;
    int64_t resumed_ms; /* its timeouts count from here at the earliest (HL8) */
    /* Since `window_ms`: what its new replicas have copied, and how far its other replicas have
     * gained on their leaders. */
    int64_t window_ms, copied_bytes, gained_bytes;
    int64_t gained_ms; /* the end of the last window in which they gained */
    /* judge.c keeps these. */
    int64_t failing_ms; /* since when many of its replicas are out of sync, or HISTORY_NEVER */
    int64_t failed_ms;  /* since when it is avoided */
    int32_t failures;
};

/* Bounded, so that it can be added and multiplied. */
static inline int64_t history_timeout_ms(const struct healing_round *r)
{
    return MIN(r->settings.broker_timeout_ms, INT64_C(1) << 50);
}

/* How long a replica may show no progress. A throttle can pause it for a whole window. */
static inline int64_t history_patience_ms(const struct healing_round *r)
{
    return history_timeout_ms(r) + r->settings.throttle_window_ms;
}

/* A round calls these three in this order. Afterwards, the brokers of `m` are the layout's nodes.
 */
void history_take_image(struct healing_memory *m, const struct healing_round *r,
                        const struct layout *l);
/* The layout must have the sizes from all loads, and `load` must be one of those. */
void history_take_load(struct healing_memory *m, const struct layout *l,
                       const struct peer_load *load);
void history_credit_progress(struct healing_memory *m, const struct healing_round *r);

/* Returns NULL if the replica has no history. */
const struct replica_history *history_find(const struct healing_memory *m, const struct layout *l,
                                           const struct layout_partition *p, int32_t node_id);

#endif
