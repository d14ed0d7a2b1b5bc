/* broker/replicas/scrubber.h -- compares the replicas of this node with their leaders' in the
 * background: the shell of replication/scrub.h.
 *
 * One partition at a time, in rounds over all that this node follows in sync, from a random place
 * on after a start. A piece is summed up on the pool, then the leader is asked for its sum, by
 * OffsetForLeaderEpoch with a tagged field (PeerSumQuestion) on a connection of its own to the
 * inter-broker listener. What the node reads for itself and for others has one budget,
 * replica.scrub.bytes.per.second; between rounds there is neither a connection nor work.
 *
 * A leader checks the CRCs of its own log in the same rounds. If it is alone in the ISR, it stays
 * online, and its damage is reported as a difference is.
 *
 * A difference is told to the log, by a metric with its labels, and to `fluxmq status`,
 * until a later round finds that partition whole, it has another leader or leader epoch, or the
 * process ends. Nothing is changed: which
 * replica is right is for people to say.
 *
 * Thread: a worker's loop, but for what says otherwise.
 */
#ifndef FLUXMQ_BROKER_SCRUBBER_H
#define FLUXMQ_BROKER_SCRUBBER_H

#include "protocol/base/env.h"
#include "storage/log/log.h"

struct node;
struct scrubber;

struct scrubber *scrubber_new(struct node *n, struct loop *loop);
/* The node has joined: rounds begin. Once; any thread. */
void scrubber_start(struct scrubber *s);
/* Refuses what waits, ends what runs, then posts `m`; after scrubber_start(), or without it. Any
 * thread; before the logs close. */
void scrubber_end(struct scrubber *s, struct loop *loop, struct message *m);
void scrubber_free(struct scrubber *s);

/* A piece of a log to be summed up, when the budget allows it. */
struct sum_task {
    struct log *log; /* borrowed until done() */
    int64_t from, limit, bytes;
    bool only_inspects; /* with log_inspect() */
    enum err
        err; /* as log_sum(); ERR_THROTTLING_QUOTA_EXCEEDED: too much waits, or none is wanted */
    struct log_sum sum;
    void (*done)(struct sum_task *t); /* on the scrubber's loop */
    struct scrubber *scrubber;        /* internal, as is the rest */
    struct message message;
    struct list_node node;
    struct job job;
};
void scrubber_sum(struct scrubber *s, struct sum_task *t); /* any thread */

/* Checks the records from `offset` on out of turn, because a reader may be stuck at them. It does
 * nothing while an earlier such check waits, or if no other replica is in sync. Any worker. */
void scrubber_suspect(struct scrubber *s, const struct log_identity *id, int64_t offset,
                      size_t bytes);

#define SCRUB_FINDING_SIZE 256
/* Whether this replica was found to differ, and how, in words. Any thread. */
bool scrubber_finding(struct scrubber *s, const struct log_identity *id,
                      char out[SCRUB_FINDING_SIZE]);

#endif
