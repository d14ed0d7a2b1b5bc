/* tests/sim/checkers/skips.h -- checks that no consumer group skips a record that the log serves.
 *
 *  no-skip  Each record of the log below a group's committed offset was given to a consumer of that
 *           group, at that offset. A lost record at the same offset does not count.
 *
 * Two kinds of record are not owed: those that the log's start had passed when a consumer began
 * there, and those below a commit that names no leader epoch and arrives after a loss. Without
 * a group's generation, the brokers cannot tell that commit from a new one.
 */
#ifndef FLUXMQ_TESTS_SIM_SKIPS_H
#define FLUXMQ_TESTS_SIM_SKIPS_H

#include "raft-meta/image/group_table.h"
#include "tests/sim/links/sites.h"

#define SKIPS_GROUPS        4
#define SKIPS_METADATA_SIZE 48

/* One group's view of one partition of site 0. */
struct group_place {
    int group;
    const struct site_topic *topic;
    int32_t partition;
};

/* A run has one checker, which this begins. */
void skips_begin(struct sites *w);
const char *skips_group_name(int group);

/* The leader epoch of the partition's last loss, or -1. */
int64_t skips_last_loss(const struct partition_image *p);
/* The metadata that a commit without an epoch must carry. Its consumer has seen `last_loss`. */
void skips_label_commit(const struct group_place *at, int64_t last_loss,
                        char out[SKIPS_METADATA_SIZE]);

/* The state machine is about to store this commit. */
void skips_on_commit(const struct partition_image *p, const struct committed_offset *o);

void skips_on_record(const struct group_place *at, int64_t offset, uint32_t record);
/* A consumer has followed auto.offset.reset to this start offset. */
void skips_on_reset(const struct group_place *at, int64_t start_offset);
/* The log serves the record, and the group's offset is `committed` in the same leader epoch. */
void skips_check(const struct group_place *at, int64_t committed, int64_t offset, uint32_t record);

#endif
