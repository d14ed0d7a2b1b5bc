/* tests/sim/checkers/oracle_group.h -- what must be true of what members of groups are told.
 *
 *  GR1  in one generation a partition belongs to one member; in a group of the consumer protocol at
 *       one time, as long as a member may count on its session
 *  GR2  generations only grow: whoever asks after one was told is told no older one
 *  GR3  where an instance has come back with another id, the one that it had before is refused
 *  GR4  who sends a commit after others were told of a later generation, or after another member
 *       was given the partition, is refused
 *  GR5  a description shows a member with each partition that it has not released
 *       (workload_group.c)
 *  GR6  a group that reads a topic begins a new partition at its first record (group_positions.h)
 *  GR7  by default, an offset is kept while its partition has that position (likewise)
 *  P6  an OffsetFetch that began after a commit was acknowledged answers that commit, or one that
 *      did not end before it began; never one that was refused, and never nothing
 *
 * Committed offsets are numbers, one for each commit that is ever sent; so a fetch says which it
 * found. A commit without an answer may come into force at any time, or never. A deletion is a
 * commit of nothing: what was committed before it does not come back.
 *
 * A commit of a transaction is *pending* until the transaction commits. Its place among the other
 * commits is where it was stored, not where it was committed. OffsetFetch with require_stable must
 * not return an older offset while it is pending, nor before it is stored if the group has gone on
 * to a later generation (KIP-447).
 *
 * Where expired offsets are looked for within the run, a group that has neither members nor offsets
 * is forgotten, and begins again with its first generation: until a commit was acknowledged nothing
 * is said of its generations. So it is with one that is deleted.
 */
#ifndef FLUXMQ_TESTS_SIM_ORACLE_GROUP_H
#define FLUXMQ_TESTS_SIM_ORACLE_GROUP_H

#include "tests/sim/world/sim.h"

#define GROUPS_MAX 4

struct group_oracle;

struct group_oracle *group_oracle_new(struct sim *s, bool forgets);

/* JoinGroup, sent at `asked_ns`, has told of it. */
void group_oracle_generation(struct group_oracle *o, int group, int32_t generation,
                             uint64_t asked_ns);
/* SyncGroup has given the partition to client `member`, in that life of it; it had joined with a
 * request that was sent at `joined_ns`. */
void group_oracle_owned(struct group_oracle *o, int group, int32_t generation, uint64_t joined_ns,
                        int topic, int32_t partition, int member, int life);

/* The same of a group of the consumer protocol: the member reads it from now on, until it gives it
 * up.
 */
void group_oracle_holds(struct group_oracle *o, int group, int topic, int32_t partition,
                        int member);
void group_oracle_gave_up(struct group_oracle *o, int group, int topic, int32_t partition,
                          int member);
/* Its coordinator has heard of it after `sent_ns`, and keeps its place until `until_ns` at least.
 */
void group_oracle_alive(struct group_oracle *o, int member, uint64_t until_ns);

enum group_outcome { GROUP_COMMITTED, GROUP_REFUSED, GROUP_UNKNOWN };
/* The offset that client `member` is to commit now; `generation` is a member's epoch where the
 * group speaks the consumer protocol. Member 0 is a client that has not joined. */
int64_t group_oracle_committing(struct group_oracle *o, int group, int topic, int32_t partition,
                                int member, int32_t generation);
void group_oracle_committed(struct group_oracle *o, int64_t offset, enum group_outcome outcome);
/* The commit is one of a transaction, and TxnOffsetCommit has acknowledged it. If an earlier
 * attempt had no response, it may be stored again. */
enum group_pending { PENDING_ONCE, PENDING_UNTIL_DECIDED, PENDING_ANY_TIME };
void group_oracle_pending_stored(struct group_oracle *o, int64_t offset, enum group_pending when);
/* Its transaction is known to have committed. */
void group_oracle_pending_committed(struct group_oracle *o, int64_t offset);
/* The same of a deletion of what is committed for a partition; topic -1: of the whole group. */
int64_t group_oracle_deleting(struct group_oracle *o, int group, int topic, int32_t partition);
void group_oracle_deleted(struct group_oracle *o, int64_t number, enum group_outcome outcome);
/* -1: there is none. */
void group_oracle_fetched(struct group_oracle *o, int group, int topic, int32_t partition,
                          uint64_t asked_ns, int64_t offset);
/* The same in addition, if the request had require_stable. */
void group_oracle_fetched_stable(struct group_oracle *o, int group, int topic, int32_t partition,
                                 uint64_t asked_ns, int64_t offset);

#endif
