/* protocol/base/mutant.h -- planted bugs (docs/internals/testing.md): each the smallest edit
 * that breaks a rule, so that the simulator can show that it would notice.
 *
 * In every build but the preset `mutants` MUTANT(n) is the constant false and nothing of it is
 * left. In that build one bug is chosen for the process before anything runs.
 */
#ifndef FLUXMQ_BASE_MUTANT_H
#define FLUXMQ_BASE_MUTANT_H

#include <stdbool.h>

/* Number, the plan (tests/sim/farm.h) that brings about what shows it, and what is broken. A number
 * above 100 is a second way to break the same rule: 112 is another M12. Those of the quorum (18,
 * 24) are listed in tests/sim/raft_only/mutants.py, and so are those above 1000, which leave out a
 * rule of raft_io_guard.h: 1025 is G25. Those that only a unit test catches are in
 * tests/unit/mutants.py. */
#define MUTANTS(X)                                                                                 \
    X(1, "n=3", "acks=all is answered before anybody has replicated it")                           \
    X(2, "n=3", "min.insync.replicas counts as 1")                                                 \
    X(3, "n=3", "a follower cuts its log to its high watermark")                                   \
    X(4, "n=3", "a follower does not truncate")                                                    \
    X(5, "n=3,w=5,f=180010", "ISR proposals are not fenced")                                       \
    X(6, "n=3", "who lags does not count before the ISR is smaller")                               \
    X(7, "n=3", "what a broker had before its restart counts")                                     \
    X(8, "n=3", "a deposed leader goes on leading")                                                \
    X(9, "n=3", "a new leader tells its end before it knows what is committed")                    \
    X(10, "n=1", "consumers can read past the high watermark")                                     \
    X(12, "n=1", "sequences of idempotent producers are not checked")                              \
    X(112, "n=1", "producer state is not rebuilt after a restart")                                 \
    X(13, "n=1", "a duplicate batch is answered with a fresh offset")                              \
    X(16, "n=3,w=2001,f=180010", "a deposed coordinator still decides and commits")                \
    X(17, "w=2005", "a partition is given away before its owner has given it up")                  \
    X(19, "n=1", "recovery does not verify checksums: a torn tail stays")                          \
    X(119, "n=1", "checksums are not verified on produce")                                         \
    X(20, "n=1", "a failed fsync is taken for a success")                                          \
    X(21, "n=1", "a full disk leaves half a batch in the log")                                     \
    X(22, "n=3,w=5,f=1800", "sessions of nodes go by the wall clock")                              \
    X(23, "n=3", "an unclean leader is elected although that is disabled")                         \
    X(25, "n=3,w=5,f=2000003", "a machine that was replaced takes up its old vote")                \
    X(26, "n=3", "the high watermark moves while the ISR is too small")                            \
    X(126, "n=3", "below the min ISR, a new leader commits all that it has")                       \
    X(27, "n=3,w=5,f=800000", "a proposal admits who has restarted since then")                    \
    X(28, "n=3", "a duplicate is acknowledged before its original is safe")                        \
    X(29, "n=3,w=8d,f=300013,m=1", "the ELR is kept when the min ISR changes")                     \
    X(30, "n=3,w=d,f=5", "the boot id alone says that no page cache was lost")                     \
    X(31, "n=3,w=2001,f=180010", "a deposed coordinator tells committed offsets")                  \
    X(32, "n=3,w=7,f=80000,e=40", "a log is cut in place under a queued answer")                   \
    X(33, "n=3,w=2001,f=180010", "a commit whose time is over is tried again, behind newer ones")  \
    X(34, "n=1", "the directory of a deleted topic is used again")                                 \
    X(35, "n=3,w=2005", "members hear of a group's decision before it is stored")                  \
    X(36, "n=3,w=2005", "a new coordinator forgets who has to give up what")                       \
    X(37, "n=3,w=2001,f=180010", "a commit that could not be stored is acknowledged")              \
    X(40, "n=3,w=2005,f=1800", "commands carry the leader's wall clock")                           \
    X(55, "n=3,w=5,f=1,s=3000,e=408", "a voter drops its snapshot after each piece")               \
    X(57, "n=3,w=42005,f=1,s=3000,e=8", "a voter holds back the entries that concern an observer") \
    X(58, "n=3,w=42005,f=1,s=3000,e=8", "an observer takes batches during a barrier")              \
    X(56, "n=3,w=5,f=1,s=3000,e=c00", "elections take no account of slow syncs")                   \
    X(60, "n=3,e=200", "a restored copy dials the addresses in its stored metadata")               \
    X(61, "n=3,e=200", "a twin takes the place of a connected node")                               \
    X(62, "n=3,e=208", "a restored copy leaves the original's brokers unfenced")                   \
    X(63, "n=3,w=47,f=1000001,e=200",                                                              \
      "a restored copy forgets the original when it has registered")                               \
    X(64, "n=3,w=1,f=280404,s=30000", "a follower's unsynced records count with flush.messages=1") \
    X(165, "n=3,w=5,f=180011,m=1", "a replica that is joining the ISR does not count")             \
    X(70, "n=3,w=20000,f=1,s=5000", "the removal offset goes by the ISR alone")                    \
    X(72, "n=3,w=20000,f=1,s=5000", "a log that ends below the removal offset is kept")            \
    X(73, "n=3,w=20000,f=1,s=5000,e=10", "a compacted log is kept after an unclean election")      \
    X(75, "n=3,w=20400,f=1,s=15000", "a follower does not take over the touched offset")           \
    X(77, "n=1,w=20000,f=20d", "records that are not synced supersede others")                     \
    X(80, "n=3,w=20400,f=1", "the cleaner removes a producer's last batches")                      \
    X(81, "n=1,w=20000,f=20d", "position hints survive a swap")                                    \
    X(150, "n=1,w=20000,f=1", "a consumer gets empty batches")                                     \
    X(151, "n=1,w=20000,f=1", "a consumer misses the record after an empty batch")                 \
    X(83, "n=1,w=20000,f=40000", "the cleaner does not check its input")                           \
    X(11, "n=3,w=40004,f=1", "the last stable offset passes an unreplicated marker")               \
    X(14, "n=1,w=40004,f=411", "a late EndTxn or timeout ends the next transaction")               \
    X(15, "n=1,w=40004,f=1", "a new leader does not write older due markers")                      \
    X(38, "n=1,w=40004,f=1", "an abandoned connection may end a transaction")                      \
    X(41, "n=1,w=40004,f=1", "a new leader repeats a marker")                                      \
    X(42, "n=1,w=40004,f=4", "a marker is retired before it is synced")                            \
    X(46, "n=1,w=40004,f=1", "a transaction rewinds a later offset commit")                        \
    X(49, "n=1,w=40004,f=1", "transactions time out by the time of commands")                      \
    X(50, "n=1,w=40014,f=1", "the last stable offset may be below the log start")                  \
    X(51, "n=1,w=40024,f=1", "the markers of a deleted topic stay due")                            \
    X(52, "n=3,w=40004,f=1,s=3000,e=1000", "a marker is retired before it is replicated")          \
    X(53, "n=3,w=20000,f=1,s=3000,e=2000", "a tombstone at the removal offset is removed")         \
    X(54, "n=3,w=20000,f=1,s=3000,e=2000", "a log that lacks only one tombstone is kept")          \
    X(90, "n=3,w=40004,f=180010", "a partition is enrolled before its last marker is written")     \
    X(95, "n=1,w=40004,f=1", "a batch overtakes its producer's due marker")                        \
    X(111, "n=1,w=40004,f=4", "a producer snapshot relies on an unsynced index")                   \
    X(140, "n=3,w=2001,f=0", "a group's state carries the time of the last command")               \
    X(91, "n=1,w=80001,f=1", "the id of a deleted schema is assigned again")                       \
    X(92, "n=3,w=80001,f=1", "a schema is added although its subject has changed")                 \
    X(192, "n=3,w=80001,f=1", "a schema is added although the global config has changed")          \
    X(93, "n=3,w=80001,f=180010", "a read that finds a version takes no barrier")                  \
    X(193, "n=3,w=80001,f=180010", "a node without a quorum answers a miss with 404")              \
    X(94, "n=1,w=80001,f=1", "a soft-deleted version does not protect its references")             \
    X(194, "n=3,w=80001,f=1", "a schema is added although its reference was deleted")              \
    X(96, "n=3,w=80001,f=1000001", "a snapshot forgets that a version is soft-deleted")            \
    X(202, "l=1,k=1001", "a mirror compares neither epochs nor records")                           \
    X(203, "l=1,k=1001", "a mirror goes on although its source has diverged")                      \
    X(204, "l=1,k=8003", "a mirror accepts a local write")                                         \
    X(206, "l=1,k=283", "a promoted log remembers the source's producers")                         \
    X(207, "l=1,k=a49", "group offsets are copied before the records")                             \
    X(208, "l=1,k=4001", "a copied offset replaces a local commit")                                \
    X(209, "l=1,k=846", "a compacted mirror goes on after a long outage")                          \
    X(244, "l=1,k=49", "group offsets do not wait for a paused mirror")                            \
    X(245, "l=1,k=e09", "a truncating reversal keeps the group offsets")                           \
    X(246, "l=1,k=e09", "group offsets do not wait for a first copy")                              \
    X(761, "l=1,n=1,k=7,f=400", "a mirror spins behind a blocked append")                          \
    X(210, "d=3,n=3,o=10", "a follower deletes what an unclean election drops")                    \
    X(211, "d=3,n=3,o=2010", "a truncation does not sync its salvage first")                       \
    X(212, "d=4,n=3,o=891", "salvage is deleted if the metadata lacks its topic")                  \
    X(213, "d=1,n=1,o=808", "link reverse deletes what it truncates")                              \
    X(220, "d=3,n=3,o=1", "the first replica to return leads an unclean topic")                    \
    X(221, "d=3,n=3,o=8", "a replica outside the ELR is not awaited")                              \
    X(222, "d=4,n=1,o=901", "a high counter ignores the clock")                                    \
    X(223, "d=4,n=1,o=2401", "schema ids ignore a backup's age")                                   \
    X(224, "d=4,n=1,o=405", "nodes forget lost schema ids")                                        \
    X(225, "d=3,n=1,o=504", "an adoption raises no counter")                                       \
    X(226, "d=3,n=1,o=504", "no recovery follows a repair")                                        \
    X(227, "d=4,n=3,o=1", "a returning log's epoch stays ahead")                                   \
    X(228, "d=3,n=1,o=81", "an added partition begins at epoch 0")                                 \
    X(230, "d=2,n=3,o=4008", "a node forgets the addresses of a name")                             \
    X(301, "n=3,w=1,f=80001,s=5000,q=401", "a share acknowledgement is not replicated first")      \
    X(302, "n=3,w=1,f=180010,q=401", "a store takes a former leader's write")                      \
    X(303, "n=3,w=1,f=100001,s=5000,q=401", "a new store reads only to its high watermark")        \
    X(304, "n=1,w=1,f=4,s=5000,q=2101", "missing share state resumes at the log's end")            \
    X(305, "n=1,w=1,f=1,s=5000,q=81", "a held record is acquired again")                           \
    X(306, "n=3,w=1,f=1,s=3000,q=801", "share state is kept after a truncation")                   \
    X(520, "n=1,w=2005,f=1", "a description omits the partitions that a member must give up")      \
    X(311, "n=1,w=1,f=1,t=f", "an active task is given away before its owner has released it")     \
    X(312, "n=1,w=1,f=1,t=f", "a standby is given to a process that still runs the task")          \
    X(313, "n=3,w=1,f=1,t=f", "a new coordinator forgets the endpoint epoch")                      \
    X(321, "n=1,w=5,f=1,b=3", "a manifest is proposed although a PUT has failed")                  \
    X(322, "n=3,w=5,f=180010,b=3", "a former leader's manifest is accepted")                       \
    X(323, "n=1,w=5,f=1,b=3", "a replica deletes records above the tiered end")                    \
    X(324, "n=1,w=40004,f=1,b=1", "a footer omits transactions that are aborted above it")         \
    X(325, "n=3,w=5,f=1,b=81", "a new leader keeps a log that ends below the tiered end")          \
    X(326, "n=3,w=5,f=1,b=81", "a new leader keeps another epoch below the tiered end")            \
    X(327, "n=3,w=5,f=180010,b=7", "a sweep deletes the keys of later generations")                \
    X(328, "n=1,w=5,f=1,b=101", "a node writes although another cluster owns the prefix")          \
    X(329, "n=1,w=5,f=1,b=3", "a failed read of the bucket gives OFFSET_OUT_OF_RANGE")             \
    X(330, "n=3,w=5,f=1,s=3000,e=8000", "a demotion ignores the min ISR")                          \
    X(331, "n=3,w=5,f=1,s=3000,e=8000", "a stalled disk is demoted although all are stalled")      \
    X(332, "n=3,w=5,f=1,s=3000,e=8000", "a relapse does not prolong a demotion")                   \
    X(600, "n=3,w=5,f=1,s=1000,e=8000", "a full directory is not demoted")                         \
    X(601, "n=3,w=5,f=1,s=1000,e=8000", "a demotion leaves one electable replica")                 \
    X(602, "n=3,w=5,f=1,s=1000,e=8000", "a full follower has the whole lag time")                  \
    X(603, "n=3,w=5,f=1,s=1000,e=8000", "a full follower rejoins although it holds up a commit")   \
    X(500, "n=5,w=5,f=1,s=1000,e=80000", "healing moves a pinned topic")                           \
    X(501, "n=5,w=5,f=1,s=1000,e=80000", "healing replaces brokers that vanished together")        \
    X(502, "n=5,w=5,f=1,s=1000,e=80000", "moves go on when healing is turned off")                 \
    X(503, "n=5,w=5,f=1,s=1000,e=80000", "healing replaces a node in maintenance")                 \
    X(504, "n=5,w=5,f=1,s=1000,e=80000", "healing ignores the free space")                         \
    X(505, "n=5,w=5,f=1,s=9000,e=80000", "healing does not wait for a broker's timeout")           \
    X(630, "n=5,w=5,f=1,s=1000,e=80000", "a moment in sync resets a replica's time out of sync")   \
    X(631, "n=5,w=5,f=1,s=1000,e=80000", "a broker's restarts add up for ever")                    \
    X(632, "n=5,w=5,f=1,s=1000,e=80000", "a move that copies nothing goes on")                     \
    X(633, "n=5,w=5,f=1,s=1000,e=80000", "the followers of a faulty leader are replaced")          \
    X(634, "n=5,w=5,f=1,s=1000,e=80000", "a target that has failed is chosen again at once")       \
    X(635, "n=5,w=5,f=1,s=1000,e=80000", "the timeouts go on through a wait")                      \
    X(636, "n=5,w=5,f=1,s=1000,e=80000", "a new controller trusts the time of a fence")            \
    X(637, "n=5,w=5,f=1,s=1000,e=80000", "no broker is on probation")                              \
    X(540, "n=3,w=5,f=1,s=1,e=100000", "the controller's suspicion alone fences a node")           \
    X(541, "n=3,w=5,f=1,s=1,e=100000", "voters suspect a node although delays are usual")          \
    X(542, "n=3,w=5,f=1,s=1,e=100000", "a lost node keeps its whole session")                      \
    X(810, "n=3,w=5,f=1", "a connection moves before its responses are sent")                      \
    X(340, "n=1,w=5,f=1", "a restarted log shows consumers an early end")                          \
    X(341, "n=1,w=5,f=100", "a running sync leaves no mark for recovery")                          \
    X(342, "n=1,w=5,f=100", "recovery rewrites nothing after a failed sync")                       \
    X(375, "n=3,w=1,f=1,s=3000,q=4801", "a log that may differ counts up to its end")              \
    X(376, "n=1,w=1,f=4,s=15000,q=4001", "pending offsets stay beyond the log's end")              \
    X(378, "d=4,n=3,o=81", "a restore of an older backup lowers a leader epoch")                   \
    X(379, "d=4,o=431ff", "offsets of a backup ignore a loss in the lost metadata")                \
    X(390, "n=1,w=1,f=4,s=15000,q=4001", "a late commit of lost records is stored as it is")       \
    X(391, "n=3,w=1,f=1,s=3000,q=4801", "a running consumer goes on in a log that differs")        \
    X(392, "n=3,w=1,f=1,s=1000,q=8001", "a delivery ignores the member's pace")                    \
    X(393, "n=3,w=1,f=1,s=1000,q=8001", "a backlog is lent to no idle member")                     \
    X(394, "n=3,w=1,f=1,s=1000,q=8001", "a new share group starts only where it fetches")          \
    X(415, "n=1,w=1,f=1,s=10000,e=10000", "a purge does not raise the count")                      \
    X(416, "n=1,w=1,f=1,s=10000,e=10000", "a deletion with a purge keeps the topic")               \
    X(417, "n=1,w=1,f=1,s=10000,e=10000", "a restore leaves the groups' offsets behind")           \
    X(418, "n=3,w=1,f=1,s=3000,e=10000", "followers get no order to keep records")                 \
    X(419, "n=1,w=1,f=1,s=10000,e=10000", "a restored range gets no markers")                      \
    X(473, "n=1,w=1,f=1,s=10000,e=10000", "a copy uses its entries up")                            \
    X(474, "n=1,w=1,f=1,s=10000,e=10000", "the purge of a copy takes its source")                  \
    X(420, "n=1,w=1,f=1,s=1000,b=101", "a claim compares only the epochs and sizes of batches")    \
    X(421, "n=1,w=1,f=1,s=1000,b=101", "a leader that is behind its bucket accepts writes")        \
    X(422, "n=1,w=1,f=1,s=1000,b=101", "a claim keeps an epoch that two histories share")          \
    X(423, "n=1,w=1,f=1,s=1000,b=101", "a claim does not salvage the uploads that it replaces")    \
    X(424, "n=1,w=1,f=1,s=1000,b=101", "a claim takes over a higher start offset")                 \
    X(425, "n=1,w=1,f=1,s=1000,b=101", "a claim drops the records below a raised start offset")    \
    X(426, "n=1,w=1,f=1,s=1000,b=101", "a claim does not pause the cleanup")                       \
    X(427, "d=3,n=1,o=5281f,b=3", "a claim leaves groups behind the records that it replaces")     \
    X(428, "d=3,n=1,o=5281f,b=3", "a claim ignores the epochs that the backup does not know")      \
    X(739, "n=3,w=40407,f=180017,s=15000,b=1ff", "a node without a replica refuses a claim")       \
    X(429, "n=3,w=1,e=10000", "a replica that has missed a purge keeps the records")               \
    X(430, "n=1,w=5,f=1,b=409", "a sweep deletes what a borrower needs")                           \
    X(431, "n=1,w=5,f=1,b=421", "a retired folder is emptied although it is borrowed")             \
    X(432, "n=1,w=5,f=1,b=409", "a sweep does not wait for the commit of its generation")          \
    X(433, "n=1,w=5,f=1,b=401", "a restore takes a folder of a prefix that another cluster owns")  \
    X(434, "n=1,w=5,f=1,b=409", "a borrower reads only the last of its manifests")                 \
    X(435, "n=1,w=5,f=1,b=401", "a restore as of a time takes the newest manifest")                \
    X(436, "n=1,w=5,f=1,b=409", "a sweep deletes the pages of an older manifest")                  \
    X(437, "n=1,w=5,f=1,b=1", "a reader skips the second block of an object")                      \
    X(440, "n=1,w=5,f=20000001,b=3", "a full disk evicts a segment that is not uploaded")          \
    X(441, "n=1,w=5,f=20000001,b=1", "a full disk keeps its uploaded segments")                    \
    X(450, "n=1,w=5,f=1,b=3", "a check overlooks the newest objects of its listing")               \
    X(451, "n=3,w=5,f=180010,b=3", "a manifest that a sweep has deleted proves another store")     \
    X(482, "n=3,w=1,f=1,s=1000,e=20000", "a damaged replica supplies no batch for a repair")       \
    X(483, "n=3,w=1,f=1,s=1000,e=20000", "the scrubber takes a sole replica offline")              \
    X(650, "n=3,w=1,f=1,s=1000,e=20000", "recovery takes a damaged tail for a torn write")         \
    X(651, "n=3,w=1,f=1,s=1000,e=20000", "a damaged tail is truncated without a salvage entry")    \
    X(652, "n=1,w=1,f=4,s=15000", "recovery takes a torn write for damage")                        \
    X(653, "n=3,w=1,f=200004,s=3000,q=4001", "a group goes back although all logs are whole")      \
    X(642, "n=3,w=5,f=7,s=5000,e=40000", "the replicas of a late directory are created again")     \
    X(490, "n=1,w=20015,f=7,s=8000,e=40000", "a move between directories omits its last pass")     \
    X(491, "n=1,w=5,f=7,s=5000,e=40000", "a moved replica stays assigned to its source")           \
    X(492, "n=3,w=5,f=7,s=5000,e=40000", "the copy of a failed directory wins at a start")         \
    X(900, "n=3,w=1,f=1,s=1,e=800000", "acks=1 does not wait for the ISR")                         \
    X(901, "n=3,w=1,f=1,s=1,e=800000", "a follower joins the ISR without the acks=1 records")      \
    X(902, "n=3,w=1,f=1,s=1,e=800000", "a planned handover does not wait for the successor")       \
    X(903, "n=3,w=1,f=1,s=1,e=800000", "a leader keeps a stalled follower")                        \
    X(904, "n=3,w=1,f=1,s=1,e=800000", "a stalled leader drops its follower")                      \
    X(920, "n=1,w=5,f=1,s=5000,e=200000", "a checkpoint stores the durable end")                   \
    X(921, "n=1,w=5,f=1,s=1000,e=1000000", "a pin follows the recovery point")                     \
    X(922, "n=3,w=7,f=80000,e=200000", "a truncation precedes its release")                        \
    X(923, "n=3,w=7,f=80000,e=200000", "a truncated log keeps its durable end")                    \
    X(924, "n=1,w=7,f=1,s=10000,e=200000", "a run passes a running sync")                          \
    X(925, "n=1,w=5,f=1,s=5000,e=200000", "a run enters an unsynced segment")                      \
    X(926, "n=1,w=5,f=1,s=5000,e=200000", "the tail passes a pinned frame")                        \
    X(927, "n=1,w=5,f=1,s=1000,e=1000000", "a client's record passes for a frame")                 \
    X(928, "n=1,w=5,f=1,s=5000,e=200000", "a replay is not synced")                                \
    X(929, "n=1,w=5,f=1,s=1000,e=1000000", "an offline log pins the journal")                      \
    X(930, "n=1,w=2051,f=1,s=15000", "a stopped group skips a new partition")                      \
    X(931, "n=1,w=1,f=1,t=1f", "a running group skips a new topic")                                \
    X(933, "l=1,n=1,k=29,f=1", "a new partition's offset blocks the link")                         \
    X(934, "n=3,w=2051,f=1,s=15000,e=4", "a position expires by its age")                          \
    X(935, "n=3,w=2051,f=1,s=15000,e=4", "a leader removes an offset in its log")                  \
    X(950, "n=1,w=1,f=1,s=1000,q=28001", "a group without a delivery limit drops records")         \
    X(951, "n=1,w=1,f=1,s=1000,q=28001", "failing records use up the locks")                       \
    X(952, "n=1,w=1,f=1,s=1000,q=28001", "failing records always come first")                      \
    X(953, "n=1,w=1,f=1,s=8000,q=20005", "a share group reads uncommitted records")                \
    X(954, "n=3,w=1,f=1,s=1000,q=20001", "a new share group starts at the log's end")              \
    X(955, "n=1,w=1,f=1,s=1000,q=28001",                                                           \
      "a share group skips the start of a topic that it waits for")                                \
    X(940, "n=3,w=1,f=1,s=1,e=2000000", "retention goes by timestamps alone")                      \
    X(970, "n=3,w=1,f=0,s=2000,e=80000", "an automatic factor counts as chosen")                   \
    X(972, "n=3,w=1,f=0,s=2000,e=80000", "a chosen factor grows")                                  \
    X(941, "n=3,w=1,f=1,s=1,e=2000000", "a start dates records by their timestamps")               \
    X(942, "n=3,w=1,f=1,s=1,e=2000000", "a new replica begins the retention again")                \
    X(944, "n=3,w=1,f=1,s=1,e=2000000,b=1", "the bucket expires by timestamps alone")              \
    X(620, "n=1,w=1,f=1,s=10000,e=10000", "a deleted partition is reported as empty")

#ifdef FLUXMQ_MUTANTS
/* 0: none. Set once, before the first thread; the one mutable datum that all nodes of a process
 * share, and no release has it. */
extern int mutant_chosen;
#define MUTANT(n) (mutant_chosen == (n))
#else
#define MUTANT(n) false
#endif

#endif
