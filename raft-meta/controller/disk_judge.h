/* raft-meta/controller/disk_judge.h -- decides from heartbeats which directories are demoted.
 *
 * A directory is compared with its *peers*: the log directories of the other brokers, or the
 * metadata directories of the other voters. It is slow or stalled only if a peer has shown that it
 * is faster now. A full directory needs no comparison. raft-meta/fsm/demotion.h says what a
 * demotion does to the replicas.
 *
 * Invariants
 *  Q46  If all peers are as ill as a directory, or if its own load explains its latency, that
 *       directory is not demoted for its latency.
 *  Q47  A directory is reinstated only after it has been healthy for `demotion_ns`, doubled for
 *       each relapse. A new controller begins that wait again.
 *
 * A pure core: it reads no clock. Thread: the meta loop's. Units: `*_ns` are monotonic.
 */
#ifndef FLUXMQ_RAFT_META_DISK_JUDGE_H
#define FLUXMQ_RAFT_META_DISK_JUDGE_H

#include "meta_command.pb-c.h"
#include "raft-meta/image/image.h"

#define DISK_SLOW_FOR_NS UINT64_C(20000000000)
#define DISK_FULL_FOR_NS UINT64_C(2000000000)
/* A change of leaders would drop the records that the followers have not copied yet. So while a
 * full directory has uncommitted records, its verdict waits for up to this long. */
#define DISK_DRAIN_NS     UINT64_C(10000000000)
#define DISK_VERDICTS_MAX 1000 /* in one command */

struct disk_judge_options {
    uint64_t stall_ns;   /* a stall of this length demotes */
    uint64_t silence_ns; /* a node that has not reported for this long may be dead */
    uint64_t demotion_ns;
};

struct disk_judge;

struct disk_judge *disk_judge_new(const struct disk_judge_options *o);
void disk_judge_free(struct disk_judge *j); /* `j` may be NULL */

/* Takes one heartbeat of the registered node `b`. Returns whether a verdict on one of its
 * directories is due. */
bool disk_judge_on_report(struct disk_judge *j, const struct image *i, const struct broker_image *b,
                          const struct directory_vitals *v, int count, uint64_t now_ns);
/* Whether all nodes should probe their disks, because some directory is suspect or demoted. */
bool disk_judge_wants_probes(const struct disk_judge *j, uint64_t now_ns);
/* Whether another voter has begun and completed a probe of its metadata directory within that time,
 * and has not stalled since. A voter that cannot report such a probe counts as working. */
bool disk_judge_has_working_voter(const struct disk_judge *j, const struct image *i, int32_t except,
                                  uint64_t within_ns, uint64_t now_ns);
/* Whether the voter has lately reported that its metadata directory is not full. */
bool disk_judge_voter_has_space(const struct disk_judge *j, const struct image *i,
                                const struct voter_image *v, uint64_t now_ns);

/* Call this when a verdict is due. The command also has the verdicts that are nearly due, so that
 * disks which fail or recover together do not pass their leaderships to each other. Returns NULL if
 * the verdicts must wait. The caller frees the command. */
MetaCommand *disk_judge_decide(const struct disk_judge *j, const struct image *i, uint64_t now_ns);
/* Whether all verdicts of a command that has been waiting are still right. */
bool disk_judge_upholds(const struct disk_judge *j, const struct image *i,
                        const MetaSetDirectoryHealth *c);

#endif
