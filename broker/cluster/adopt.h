/* broker/cluster/adopt.h -- taking over the topics of a Kafka data directory (--adopt-log-dirs).
 *
 * The log manager takes over the folders (log_manager_new() with `adopt`: only a single node's,
 * only stopped cleanly, internal topics untouched with a line each). What remains is to tell the
 * cluster: one CreateTopics per topic, with the id that partition.metadata says, so that the
 * folders are found again as theirs, and what the consumer groups have committed.
 *
 * A pure translation of the open logs; the caller proposes the commands and repeats what failed. To
 * repeat is harmless: a topic that the image has under the same id is left out.
 */
#ifndef FLUXMQ_BROKER_ADOPT_H
#define FLUXMQ_BROKER_ADOPT_H

#include "meta_command.pb-c.h"
#include "protocol/base/logger.h"
#include "raft-meta/image/image.h"
#include "storage/dir/log_dir.h"

/* Partitions created by one command, offsets committed by one, and their bytes. */
#define ADOPT_PARTITIONS_PER_COMMAND   1000
#define ADOPT_OFFSETS_PER_COMMAND      1000
#define ADOPT_OFFSET_BYTES_PER_COMMAND (256 << 10)

struct adopted_config {
    char *key, *value;
};

struct adopted_log {
    struct log_identity id;
    int32_t latest_epoch; /* -1: it is empty */
    int64_t start_offset;
};

struct adopted_topic {
    char name[250];
    struct uuid id;
    int32_t partition_count;
    int32_t *leader_epochs; /* with which each partition begins: above all in its log */
    bool is_trimmed;        /* one of its logs starts above offset 0 */
    struct adopted_config *configs;
    size_t config_count;
};

struct adopted_offset;

struct adoption {
    struct adopted_topic *v; /* sorted by name */
    size_t count;
    bool empty;        /* no folder of ours: nothing to adopt */
    bool may_lack_end; /* consumers may have read records that the logs have lost */
    struct adopted_offset **offsets;
    size_t offset_count;
    int64_t offsets_read_ms;
};

/* Collects the topics of all open logs. ERR_CONFIG, with the topic and what is missing, when a
 * topic has no partition 0..n-1 without gaps, or two ids: such a directory is not a whole node's.
 * With `fills_gaps`, a missing partition begins empty instead. */
MUST_USE enum err adoption_collect(struct log_manager *m, bool fills_gaps, struct adoption *out,
                                   struct errmsg *why);
/* The same without a log manager; for tests. Sorts `logs`. */
MUST_USE enum err adoption_from(struct adopted_log *logs, size_t count, struct adoption *out,
                                struct errmsg *why);
void adoption_deinit(struct adoption *a);

/* A topic's own settings stand in Kafka's metadata log alone; without them a compacted topic would
 * be trimmed by time. Reads DIR/__cluster_metadata-0 (its youngest snapshot, then its log), where
 * there is one, and writes nothing. [pool or start] ERR_NOT_FOUND when no directory has one;
 * ERR_CORRUPT. */
MUST_USE enum err adoption_read_configs(struct adoption *a, struct env *env,
                                        const char *const *dirs, int dir_count, struct errmsg *why);

/* What consumer groups have committed stands in Kafka's __consumer_offsets alone; without it they
 * would all begin anew. Directories of which it was taken over before are passed over: groups may
 * be gone since. [pool or start] ERR_CORRUPT. */
MUST_USE enum err adoption_read_offsets(struct adoption *a, struct env *env,
                                        const char *const *dirs, int dir_count, struct errmsg *why);
/* The cluster has them all: writes that down in the directories. */
MUST_USE enum err adoption_end_offsets(struct env *env, const char *const *dirs, int dir_count,
                                       struct errmsg *why);
/* Whether an earlier adoption has written that down in any of the directories. */
bool adoption_has_ended(struct env *env, const char *const *dirs, int dir_count);

/* The next command: CreateTopics for topics from *at on that `image` has not, all on `node`; moves
 * *at behind them. NULL when none is left. ERR_EXISTS, with the topic, when the image has a name
 * under another id. Freed with meta_command__free_unpacked(). */
MUST_USE enum err adopt_topics(const struct adoption *a, const struct image *image, int32_t node,
                               size_t *at, MetaCommand **out, struct errmsg *why);
/* The next command once all topics are there: offsets from *at on; moves *at behind them. Offsets
 * of topics that are not adopted, or whose time is over, are left out; adds the others to *count.
 */
MetaCommand *adopt_offsets(const struct adoption *a, size_t *at, size_t *count);

#endif
