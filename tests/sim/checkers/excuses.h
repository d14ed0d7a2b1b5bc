/* tests/sim/checkers/excuses.h -- the cases in which a checker accepts what its invariant forbids.
 *
 * An excuse that PASSES is counted only where the check would otherwise fail. One that SKIPS is
 * counted where a check is left out or a promise is withdrawn, whether or not it would have held.
 * Counting changes neither the trace nor the random draws.
 *
 * The number is the percentage of the seeds in tests/sim/regressions in which the excuse usually
 * applies, rounded up. tests/sim/seeds_test.py fails if an excuse applies in far more of them.
 */
#ifndef FLUXMQ_TESTS_SIM_EXCUSES_H
#define FLUXMQ_TESTS_SIM_EXCUSES_H

#include "tests/sim/world/sim.h"

#define EXCUSES(X)                                                                                 \
    X(CUT, PASSES, 12, "P1, P4, P5: a permitted loss took the record")                             \
    X(AT_RISK, SKIPS, 19, "P1, R6, H48a, H48b, TX2: a loss is permitted now")                      \
    X(WOUNDED, SKIPS, 39, "R6, H48a, H48b: the replica may lack records")                          \
    X(DIVERGED, SKIPS, 8, "P2, P4, TX2: the replica has not followed a loss")                      \
    X(RECORD_BACK, SKIPS, 3, "P1: a second loss may undo the first")                               \
    X(EARLIER_ATTEMPT, PASSES, 0, "H48d: a loss brought back an earlier attempt")                  \
    X(UNCLEAN_TOPIC, SKIPS, 20, "the topic allows unclean elections")                              \
    X(TOPIC_LEAVING, SKIPS, 10, "the topic is being created or deleted")                           \
    X(NAMESAKE, SKIPS, 25, "the name may mean another topic")                                      \
    X(RECORD_OF_NAMESAKE, PASSES, 0, "P4: sent to an earlier topic of the name")                   \
    X(ELR_DROPPED, SKIPS, 2, "P1: a new min ISR empties the ELR below level 6")                    \
    X(FLUSH_ENDED, SKIPS, 9, "P1: flush.messages=1 was turned off")                                \
    X(NEVER_FLUSHED, SKIPS, 12, "H48h: a log without a sync may lose its start")                   \
    X(DELETION_MISSED, SKIPS, 39, "H48h, KP4: the leader may have missed a deletion")              \
    X(UNINFORMED, PASSES, 2, "H48h, P5: the node is behind after a fault")                         \
    X(LONG_RESPONSE, PASSES, 0, "F18, AV1: the leader is still sending a long response")           \
    X(METADATA_LAG, SKIPS, 78, "P8: the node may not have the change yet")                         \
    X(NEW_INCARNATION, PASSES, 0, "H48h, P2: lower after a restart, move or loss")                 \
    X(WRONG_CLOCK, SKIPS, 20, "H48h, KV6, TS8: a wall clock may be wrong")                         \
    X(OLD_DUPLICATE, SKIPS, 42, "P5: the batch is more than five batches back")                    \
    X(SEQUENCE_AFTER_LOSS, PASSES, 7, "P5: a gap or a refusal after a permitted loss")             \
    X(TRIMMED, SKIPS, 70, "P5, H48i, TS3: records may have been deleted")                          \
    X(UNDER_FAULTS, SKIPS, 100, "H48e, AV1, KP1, TS8: a fault is active or recent")                \
    X(SLOW_READ, SKIPS, 2, "H48g: a Fetch may give up on a slow disk")                             \
    X(SLOW_DISKS, PASSES, 4, "AV2, AV3: met only with the bound for slow disks")                   \
    X(LONG_MOVE, PASSES, 1, "AV5: a move ended only after the producers had paused")               \
    X(LONG_CATCH_UP, PASSES, 0, "AV3: in sync only after the producers had paused")                \
    X(SLOW_ELECTION, PASSES, 0, "AV6: the fence waited for the quorum's election")                 \
    X(SLOW_SYNC, PASSES, 0, "AV6: a voter's own sync of the fence was slow")                       \
    X(VOTERS_CHANGE, SKIPS, 17, "AV1: the run changes the voters")                                 \
    X(LEVEL_TOO_LOW, PASSES, 5, "P9, SR4: refused before the upgrade")                             \
    X(EVENT_GAP, SKIPS, 66, "EJ2: the timeline has a gap or a summary")                            \
    X(EXIT_ON_EIO, PASSES, 4, "P10: the node ended after an I/O error")                            \
    X(EXIT_ON_FULL_DISK, PASSES, 0, "P10: the disk was filled during a write")                     \
    X(EXIT_ON_ROLLBACK, PASSES, 0, "P10: a change of voters was rolled back (G19)")                \
    X(DAMAGED_PARTITION, SKIPS, 19, "no replica is known to be intact")                            \
    X(GONE_WITH_DISK, PASSES, 5, "H48o: the only replica was on a lost disk")                      \
    X(HIDDEN_DAMAGE, SKIPS, 14, "AV1, SP2, SP9, H48o, TX5: a read may find damage")                \
    X(KEYED_DAMAGE, SKIPS, 3, "KV2 to KV7: a wrong base offset may have spread")                   \
    X(KEYED_UNREADABLE, PASSES, 0, "KV5: the scrubber reports a read that has failed")             \
    X(KEYED_LOSS, SKIPS, 6, "KV2, KV3, TX7: the log may have lost records")                        \
    X(KEYED_CLEANING, PASSES, 0, "KV3: the cleaner ran during the read")                           \
    X(KEYED_BEHIND, SKIPS, 0, "KV2 to KV4: cleaned above the high watermark")                      \
    X(GROUP_FORGOTTEN, SKIPS, 15, "GR1, GR2, GR4, ST3: the group may be a new one")                \
    X(SESSION_OVER, PASSES, 20, "GR1, ST1: the owner's session may have ended")                    \
    X(GROUP_REWOUND, SKIPS, 9, "P6, P7, Y8: a loss has moved the offset back")                     \
    X(BLIND_COMMIT, PASSES, 1, "no-skip: a commit without an epoch crossed a loss")                \
    X(BELOW_START, PASSES, 0, "no-skip: the log's start had passed the record")                    \
    X(STRAY_REQUEST, SKIPS, 9, "TX1, TX4: a late request of the older protocol")                   \
    X(TXN_AFTER_LOSS, SKIPS, 12, "TX1 to TX4: the log may have lost a marker")                     \
    X(SERIAL_REPEATED, PASSES, 0, "TX4: an abort after a loss repeats a serial")                   \
    X(LOST_INIT, PASSES, 10, "TX6: fenced by an unanswered InitProducerId")                        \
    X(STABLE_AT_START, SKIPS, 2, "TX2, TX5: the log starts inside a transaction")                  \
    X(STABLE_AFTER_RESTART, PASSES, 0, "TX2: the node has restarted since the batch")              \
    X(ID_STUCK, SKIPS, 1, "H48o: an id waits for a damaged partition")                             \
    X(STALE_SCHEMA, PASSES, 3, "SR4: a read without a barrier")                                    \
    X(SHARE_REPEATED, PASSES, 8, "SH1: after a reset or loss, or by a stale leader")               \
    X(SHARE_NOT_OWED, SKIPS, 1, "SH1, SH2, SH4: below a deletion or a reset")                      \
    X(SHARE_LOCK_LOST, PASSES, 4, "SH5: a fault or a new leader ended the lock")                   \
    X(SHARE_LOST_FETCH, PASSES, 0, "SH4: unanswered fetches count as deliveries")                  \
    X(SHARE_LOSS, SKIPS, 12, "aborted, dead-letter: a log may have lost records")                  \
    X(SHARE_STATE_BACK, PASSES, 0, "SH2: a recovery set the state epoch back")                     \
    X(FORMER_OWNER, PASSES, 2, "TS9: a write soon after the prefix was lost")                      \
    X(CLAIM_WRITES, SKIPS, 9, "TS9: a claim stores manifests before its token")                    \
    X(CLAIM_FORK, PASSES, 6, "TS5: an epoch ends at the fork of a claim")                          \
    X(DOWNLOAD, SKIPS, 15, "H48e, H48g: a download may be late")                                   \
    X(ONLY_IN_BUCKET, PASSES, 0, "H48a, H48b: the bucket has what a replica lacks")                \
    X(BUCKET_MARKERS, PASSES, 0, "H48c: markers end the bucket's transactions")                    \
    X(BUCKET_PRODUCERS, SKIPS, 9, "H48i: a log may have restarted at the tiered end")              \
    X(BUCKET_STABLE, PASSES, 0, "TX2: the transaction begins in the bucket")                       \
    X(BUCKET_ABORTED, PASSES, 0, "TX3: the response has no record of the transaction")             \
    X(BUCKET_GAP, SKIPS, 0, "TS2: records left before the topic was tiered")                       \
    X(BUCKET_UNAVAILABLE, PASSES, 1, "P9: ShareFetch below the local start")                       \
    X(KEY_UNSWEPT, PASSES, 2, "garbage: stored after the last commit or emptying")                 \
    X(FOLDER_UNKNOWN, PASSES, 0, "garbage: a recovery has lost the topic")                         \
    X(PARTITION_LOST, SKIPS, 1, "best-log: a recovery lost the tiered partition")                  \
    X(KEPT_LOSS, SKIPS, 7, "KP1, KP3, outcome: too many disks had faults")                         \
    X(KEPT_SOURCE_GONE, SKIPS, 7, "KP3: the source was purged, expired or restored")               \
    X(KEPT_START_UNKNOWN, SKIPS, 0, "KP4: the plan warns that deleted records may return")         \
    X(KEPT_ABORTED, PASSES, 1, "outcome: the commit was not promised")                             \
    X(KEPT_OFFSET_BACK, PASSES, 0, "offset: lower after a fault")                                  \
    X(SITE_LOSS, SKIPS, 12, "Y1, Y7, Y20, TX1, promotion: a site may lose data")                   \
    X(SITE_CHANGED, PASSES, 10, "Y3, Y6, P5, reversal: a site has lost records")                   \
    X(MIRROR_BEHIND, PASSES, 0, "needless-stop: a compacted mirror was behind")                    \
    X(OFFSETS_HELD, PASSES, 2, "catch-up: offsets wait for a stopped topic")                       \
    X(REVERSAL_REFUSED, PASSES, 1, "reversal: a log may lack records")                             \
    X(WITH_DISASTERS, SKIPS, 5, "SH10, TS7, TS12, TS15: metadata may be lost")                     \
    X(COPY_DESTROYED, PASSES, 5, "last-copy: destroyed, or only in the bucket")                    \
    X(KEYED_TRANSACTION, SKIPS, 2, "last-copy: a transaction in a compacted topic")                \
    X(LATE_NODE, SKIPS, 3, "best-log: a node was late, or the new voter lost")                     \
    X(LEVEL_13, SKIPS, 1, "schema-id, leader-epoch, best-log: level 13")

enum excuse {
#define EXCUSE_ENUM_(name, effect, usual_percent, text) EXCUSE_##name,
    EXCUSES(EXCUSE_ENUM_)
#undef EXCUSE_ENUM_
        EXCUSE_COUNT
};

#define EXCUSE_PREFIX "excuse: "

struct excuse_row {
    const char *counter; /* for sim_count(): the prefix and the name */
    const char *name, *effect, *text;
};

static inline const struct excuse_row *excuse_row(enum excuse e)
{
    static const struct excuse_row rows[] = {
#define EXCUSE_ROW_(name, effect, usual_percent, text) {EXCUSE_PREFIX #name, #name, #effect, text},
        EXCUSES(EXCUSE_ROW_)
#undef EXCUSE_ROW_
    };

    return &rows[e];
}

/* Counts the excuse if it applies, and returns whether it does. */
static inline bool excused(struct sim *s, enum excuse e, bool applies)
{
    if (applies)
        sim_count(s, excuse_row(e)->counter);
    return applies;
}

#endif
