/* raft-meta/fsm/fsm_log_loss.h -- moves groups back when a partition may have lost its log's end.
 *
 * After an unclean election, a power failure or a restore, new records get the offsets of lost
 * ones. A group that has committed such an offset would skip the new records.
 *
 * Q48 When a leader from outside the ISR and the ELR has reported its log, no committed or pending
 *     offset of the partition lies beyond the records that this log shares with the one that the
 *     group has read. The leader serves no client before that (R26).
 *
 * docs/internals/rewind.md explains the rules with examples. stale_position.h has those for the
 * consumers that still run, and a share partition's leader applies them when it loads the state
 * (SH6). tests/unit/raft-meta/rewind_model_test.c checks them in all small histories.
 */
#ifndef FLUXMQ_RAFT_META_FSM_LOG_LOSS_H
#define FLUXMQ_RAFT_META_FSM_LOG_LOSS_H

#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/group_table.h"

/* A consumer that has not fetched for this long has left its group, unless it has raised
 * max.poll.interval.ms. The rule for late commits must end, because some clients commit an old
 * epoch with every offset. */
#define LATE_COMMIT_MS 300000

/* As the `last_epoch` of a loss: a claim has replaced records with others of the same epochs. */
#define LOSS_OF_CLAIM (-2)
/* As the `shared_offset` of the first loss after a recovery, from CAUTIOUS_REWIND_LEVEL on: the
 * lost metadata may have had a loss at any offset. */
#define SHARED_UNKNOWN (-1)

static inline bool log_loss_is_cautious(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= CAUTIOUS_REWIND_LEVEL;
}

static inline bool log_loss_is_recent(const struct image *i, const struct log_loss *l)
{
    return l->time_ms >= image_time_ms(i) - LATE_COMMIT_MS;
}

static inline bool log_loss_is_recent_claim(const struct image *i, const struct log_loss *l)
{
    return l->last_epoch == LOSS_OF_CLAIM && log_loss_is_recent(i, l);
}

/* The epoch on which an offset depends. Clients may name none, or a stale one. */
static inline int32_t log_loss_epoch_of(const struct committed_offset *o)
{
    return MAX(o->leader_epoch, o->partition_leader_epoch);
}

/* The invariants of a partition's losses. They are in the order of their leader epochs, none shares
 * more than its log has, and no epoch lies in the future. Debug builds check each change. */
bool log_losses_are_valid(const struct partition_image *p);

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

/* Whether the leader must report its log before it appends or serves anything (R26). */
bool log_loss_awaits_report(const struct image *i, const struct partition_image *p);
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
/* Returns whether the offset was beyond `end`. It then depends only on `last_epoch`. */
bool log_loss_move_back(struct committed_offset *o, int64_t last_epoch, int64_t end);
/* The offset up to which the leader's log is known to equal any log that had a record of `epoch`.
 * It is INT64_MAX if the partition has had no loss since, and 0 if a loss has no report or if lost
 * metadata may have used that epoch. */
int64_t log_loss_shared_offset(const struct partition_image *p, int32_t epoch);

#endif
