/* broker/cluster/adopt_join.h -- the last step of joining: what the logs know and the quorum does
 * not.
 *
 * With --adopt-log-dirs it proposes the topics and offsets of a Kafka log directory. At every start
 * it reserves the producer ids that the logs contain, and the schema ids of lost metadata.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_BROKER_ADOPT_JOIN_H
#define FLUXMQ_BROKER_ADOPT_JOIN_H

#include "broker/cluster/adopt.h"
#include "broker/cluster/id_keeper.h"
#include "broker/cluster/own_proposal.h"

struct adopt_join {
    struct node *node;
    /* Exactly one of these follows each step that returns true. */
    void (*on_applied)(struct adopt_join *m); /* take the next step */
    void (*on_refused)(struct adopt_join *m); /* repeat the step later */
    void (*on_failed)(struct adopt_join *m, enum err e, const char *why); /* the process must end */
    /* The caller sets `adopting` and `had_no_cluster_id`, and zeroes the rest. */
    struct adoption adoption; /* --adopt-log-dirs: what is to be told to the cluster */
    size_t adopted;           /* topics of it that have been */
    size_t offsets_at, offsets_adopted;
    bool adopting, adoption_read;
    bool had_no_cluster_id; /* meta.properties was removed, so the logs are not Kafka's */
    struct id_keeper *ids;  /* NULL before adopt_join_begin() */
    int32_t lost_leader_epoch;
    bool producer_ids_read;
    int64_t producer_ids_end;     /* a client has made up those from here on */
    int64_t greatest_producer_id; /* of the others that the logs knew at the start */
};

/* Call this when the node is registered in `i`, and before any step. It returns the leader epoch
 * that the node's UnfenceBroker must name (Q49). */
int32_t adopt_join_begin(struct adopt_join *m, const struct image *i);
/* Proposes the next command. False: nothing is left to propose. */
bool adopt_join_step(struct adopt_join *m);
/* Once a second, after the last step. */
void adopt_join_tick(struct adopt_join *m);
void adopt_join_deinit(struct adopt_join *m);

#endif
