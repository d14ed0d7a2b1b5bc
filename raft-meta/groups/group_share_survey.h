/* raft-meta/groups/group_share_survey.h -- lends partitions with a backlog to idle members.
 *
 * A member whose job hangs still sends heartbeats, so only the partitions' leaders can see that its
 * records wait. The coordinator asks them in a *survey*, which a heartbeat begins if one is due.
 *
 * Invariants
 *  SH8  If records wait in a partition, each idle member that subscribes to it is assigned it
 *       within one lock time. A member is idle if none of its partitions has a backlog. If records
 *       wait in more than GROUP_SHARE_LOAN_SIZE partitions, the idle members divide those among
 *       themselves, and each gets at least so many.
 *  SH11  A leader fixes the group's start offset when a survey first asks for its partition. A
 *       survey is due at once if a topic is newly assigned, and the assignments wait for it.
 *
 * A backlog counts after a tenth of the lock time, and the next survey is due after another tenth.
 * Up to two heartbeats begin surveys, and a third carries the result. That takes three quarters.
 *
 * A loan ends when the lent partitions have had no backlog for a lock time. It is stored as a part
 * of the assignment, so a new coordinator leaves it until it makes the next assignments.
 *
 * Thread and units: as in group_share.h.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_SHARE_SURVEY_H
#define FLUXMQ_RAFT_META_GROUP_SHARE_SURVEY_H

#include "raft-meta/groups/group_share.h"

/* If each idle member got every waiting partition, the stored assignments and the share sessions
 * would grow with the product of both numbers. */
#define GROUP_SHARE_LOAN_SIZE 64

struct group_share_survey {
    uint64_t began_ns;
    int32_t lock_ms;
    struct partition_set asked;
    /* The results. */
    struct partition_set waiting; /* they have a backlog */
    struct partition_set busy;    /* they have one, or had one within the last interval */
};

static inline uint64_t group_share_survey_interval_ns(int32_t lock_ms)
{
    return (uint64_t)lock_ms * 1000000 / 10;
}

/* The longest heartbeat interval that keeps SH8. */
int32_t group_share_heartbeat_interval_max_ms(const struct group_share *g, int32_t lock_ms);
bool group_share_survey_is_due(const struct group_share *g, uint64_t now_ns);
/* Returns false if there is nothing to ask. Otherwise the caller must end and clear the survey. */
bool group_share_begin_survey(struct group_share *g, struct str id, const struct image *i,
                              int32_t lock_ms, uint64_t now_ns, struct group_share_survey *out);
/* Whether a survey is under way for a partition in which the group has no start offset. */
bool group_share_is_starting(const struct group_share *g);
/* True: the group must be stored. */
bool group_share_end_survey(struct group_share *g, const struct group_share_survey *s,
                            const struct image *i, uint64_t now_ns);
void group_share_survey_clear(struct group_share_survey *s);

#endif
