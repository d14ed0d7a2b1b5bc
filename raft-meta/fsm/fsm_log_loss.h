/* raft-meta/fsm/fsm_log_loss.h -- moves groups back when a partition may have lost its log's end.
 *
 * Q48 When a leader from outside the ISR and the ELR has reported its log, no committed or pending
 *     offset of the partition lies beyond the records that this log shares with the one that the
 *     group has read. The leader takes no record before that (R26).
 *
 * An offset *depends on* the partition's leader epoch at the commit, or on a higher one that the
 * client has named. If the new leader has a record of that epoch or a later one, the logs agree up
 * to its end. Otherwise they are known to agree only up to its high watermark, or as far as the
 * last known members *confirm* its log. After a recovery, an offset also goes back to where the
 * epochs of the recovery's base end in the log.
 *
 * A claim of the bucket can replace records, and two histories can share their epochs (TS9). The
 * offsets then go back to where the histories fork.
 *
 * The state of a share partition is not in the image. Its leader applies the same rule when it
 * loads the state (SH6).
 */
#ifndef FLUXMQ_RAFT_META_FSM_LOG_LOSS_H
#define FLUXMQ_RAFT_META_FSM_LOG_LOSS_H

#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/group_table.h"

/* A consumer that has not fetched for this long has left its group, unless it has raised
 * max.poll.interval.ms. The rule for late commits must end, because some clients commit an old
 * epoch with every offset. */
#define LATE_COMMIT_MS 300000

/* As the `last_epoch` of a loss: a claim has replaced records with others of the same epochs. */
#define LOSS_OF_CLAIM (-2)

/* What one command has learned. It starts zeroed. */
struct log_losses {
    struct reported_loss *v;
    size_t count;
};

/* What the image stores of a replica's report, in the place of `before`. From CONFIRMED_LOG_LEVEL
 * on, `reached` is ENDS_NOT_AWAITED if the replica is whole and was in neither the ISR nor the ELR.
 */
struct last_known_end log_loss_reported_end(const struct image *i,
                                            const struct last_known_end *before,
                                            struct last_known_end reported);
/* `p` is about to get a leader by an unclean election. Returns whether its last known members
 * confirm a log. Until the leader reports, it stays the only last known member, with the end `out`.
 */
bool log_loss_confirm(const struct image *i, const struct partition_image *p,
                      struct last_known_end *out);
/* How far that confirms the log of the leader that is about to report it, or 0. */
int64_t log_loss_confirmed_offset(const struct partition_image *p, int32_t last_epoch,
                                  int64_t end_offset);

bool log_report_is_valid(const MetaPartitionChange__LogReport *r);
/* Stores the loss in the partition, and adds it to `all`. */
void fsm_note_log_loss(struct fsm_step *s, const struct topic_partition *place,
                       const MetaPartitionChange__LogReport *r, struct log_losses *all);
/* The same for a claim that replaces the records from `offset` on. The loss is stored only if the
 * epochs do not show it to a running consumer. */
void fsm_note_fork(struct fsm_step *s, const struct topic_partition *place, int64_t offset,
                   bool epochs_are_shared, struct log_losses *all);
/* Moves the offsets of all groups back, in one pass over the groups. It frees `all`. */
void fsm_rewind_to_losses(struct fsm_step *s, struct log_losses *all);
/* The highest offset that the group may commit with this leader epoch, or INT64_MAX. A client that
 * names no epoch, or always 0, does not notice a loss. So until a classic group has begun a
 * generation after the loss, such a commit cannot rise. Its coordinator then begins a rebalance,
 * after which the members read the committed offsets again. */
int64_t log_loss_commit_limit(const struct image *i, struct str group,
                              const struct topic_partition *place, const struct partition_image *p,
                              int32_t epoch);
/* Completes a new commit. It is moved back if it is above `limit`, or if it names lost records. */
void fsm_place_commit(const struct image *i, const struct partition_image *p, int64_t limit,
                      struct committed_offset *o);
/* Where a running consumer goes on, if its last record has `epoch` and may be one that a recent
 * claim has replaced. Otherwise INT64_MAX. */
int64_t log_loss_fork_offset(const struct image *i, const struct partition_image *p, int32_t epoch);
/* The offset up to which the leader's log is known to equal any log that had a record of `epoch`.
 * It is INT64_MAX if the partition has had no loss since, and 0 if a loss has no report or if lost
 * metadata may have used that epoch. */
int64_t log_loss_shared_offset(const struct partition_image *p, int32_t epoch);

#endif
