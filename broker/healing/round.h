/* broker/healing/round.h -- decides one round of healing: an image and the brokers' loads go in,
 * and a report and at most one command come out. raft-meta/fsm/healing.h has HL1 to HL5, and HL9.
 *
 *  HL6  A move starts only if its target has reported enough space in this round, and is cancelled
 *       if the rest of it no longer fits.
 *  HL7  If nothing changes, the rounds come to start no moves, and it stays so.
 *  HL8  No broker is replaced within one timeout after a wait, its maintenance, or a controller's
 *       first round. The exception is a broker that is no longer registered.
 *  HL10 A move that copies nothing for the timeout is given up, and its target is avoided.
 *  HL11 If several followers cannot fetch from a leader, none of them is replaced for that.
 *
 * Pure. Ownership: the results live until healing_round_deinit().
 */
#ifndef FLUXMQ_BROKER_HEALING_ROUND_H
#define FLUXMQ_BROKER_HEALING_ROUND_H

#include "broker/planner/layout.h"
#include "raft-meta/fsm/healing.h"

#define HEALING_LOAD_BYTES_MAX (32 << 20) /* of one broker */
#define HEALING_MOVES_MAX      256        /* that run at a time */

struct healing_settings {
    enum healing_mode mode;
    bool is_on_by_file;
    /* default.replication.factor or 0, and the factor for the state of share groups */
    int32_t default_factor, share_factor;
    int64_t broker_timeout_ms, interval_ms;
    int64_t throttle_window_ms; /* for so long, a throttle can stop all copying */
};

/* HL3. Full disks put replicas out of sync, so a wait for such replicas must not stop relief. */
enum healing_wait { HEALING_GOES_ON, HEALING_ONLY_RELIEVES, HEALING_WAITS };

/* What the image does not say (history.h). It starts zeroed, also on a new controller. */
struct healing_memory {
    struct replica_history *replicas; /* sorted by topic id, partition and node id */
    struct broker_history *brokers;   /* sorted by id */
    int32_t count, broker_count;
    int64_t round_ms; /* of the last round */
    enum healing_wait waited;
};
void healing_memory_clear(struct healing_memory *m);

struct healing_load {
    int32_t node_id, disk_wait_ms;
    struct bytes body; /* a PeerLoad; empty: the broker has not responded */
};

struct healing_round {
    struct image *image;
    struct healing_settings settings;
    int64_t now_ms; /* cluster time */
    struct arena arena;
    struct healing_load *loads; /* one for each broker that must be asked */
    int32_t load_count;
    /* The results. */
    struct peer_healing report;
    struct bytes encoded_report;
    int32_t avoided_brokers;
    MetaCommand *command; /* NULL: none */
};

/* It takes over the reference to the image. */
void healing_round_init(struct healing_round *r, struct image *i, const struct healing_settings *s,
                        int64_t now_ms);
void healing_round_deinit(struct healing_round *r);
/* Copies the load. Returns false if it is not awaited, is empty or is too large. */
bool healing_round_take_load(struct healing_round *r, int32_t node_id, struct bytes body,
                             int32_t disk_wait_ms);
void healing_round_decide(struct healing_round *r, struct healing_memory *memory);

/* A message of protocol/schema/peer/ in the arena. It is empty if it does not fit. */
struct bytes healing_encode(struct arena *a, const struct codec_struct *d, const void *message);

#endif
