/* raft-meta/controller/controller.h -- what the raft leader decides before a command enters the
 * log.
 *
 * The state machine throws no dice and reads no clock, so whatever has to be drawn, placed or
 * defaulted is written into the command here: topic ids, assignments, the time. Every decision is
 * checked again when the command is applied, since the image may have moved on by then.
 *
 * A pure core: (image, command, time, random source) -> completed command. It runs on the leader
 * only, on the meta thread; it keeps no state, so a new leader has nothing to learn.
 */
#ifndef FLUXMQ_RAFT_META_CONTROLLER_H
#define FLUXMQ_RAFT_META_CONTROLLER_H

#include "meta_command.pb-c.h"
#include "raft-meta/controller/election_waits.h"
#include "raft-meta/image/image.h"

struct controller {
    int voter_count;
    bool (*is_voter)(void *ctx, int32_t node);
    /* Those who answer are a majority of the voters but for that one; NULL: nobody knows. */
    bool (*majority_is_left)(void *ctx, int32_t without);
    /* The registered incarnation of the node is silent or gone [H21b]; NULL: nobody knows. */
    bool (*session_is_over)(void *ctx, int32_t node);
    void (*random)(void *ctx, void *out, size_t size);
    void *ctx;
};

/* Completes `c` in place against the newest image. What cannot be decided (too few brokers) is
 * noted in the command, for the state machine to answer in the order of Kafka's checks. */
void controller_complete(const struct controller *k, const struct image *i, int64_t time_ms,
                         MetaCommand *c);

/* The replication factor of topics that ask for the default and whose cluster has none set:
 * min(3, max(voters, registered nodes)). What is created before all have registered is refused,
 * as in Kafka, and not under-replicated for ever. */
int32_t controller_default_replication_factor(const struct controller *k, const struct image *i);

/* Leaders that go back to their preferred (first) replica, where it is in the ISR and may lead: a
 * command for at most ELECTIONS_MAX of them, in the order of topics; NULL: all are at home. */
#define ELECTIONS_MAX 1000
MetaCommand *controller_balance(const struct image *i);

/* Any live replica as the leader of partitions without, where unclean.leader.election.enable of the
 * topic, else of the cluster, else `by_default` allows it: that may have changed, and replicas may
 * have come back, since the state machine looked. For at most ELECTIONS_MAX; NULL: there are none.
 * A partition without an ISR and an ELR first waits for replicas that may have more (Q43). */
MetaCommand *controller_elect_unclean(const struct image *i, bool by_default,
                                      const struct election_waits *w);

/* Leaders for partitions that have last known members alone [H3]: the one with the longest log (by
 * the epoch of its last record, then by its end; an emptied one by its end alone), once all of them
 * have told, or the latest of them has and the wait for the others is over. A command for at most
 * RECOVER_MAX of them; NULL: it is nobody's time. */
#define RECOVER_MAX 1000
MetaCommand *controller_recover(const struct image *i, const struct election_waits *w);

/* A random (version 4) id that is neither zero nor reserved, and whose text does not begin with
 * '-' (tools would take it for an option). */
void controller_random_uuid(const struct controller *k, struct uuid *out);

#endif
