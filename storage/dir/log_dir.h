/* storage/dir/log_dir.h -- all logs of a node, in one or several log directories.
 *
 * Each directory has Kafka's meta.properties (with a directory id of its own), .lock,
 * recovery-point-offset-checkpoint, replication-offset-checkpoint (high watermarks),
 * log-start-offset-checkpoint, .kafka_cleanshutdown, and one folder per partition. A clean start
 * reads one snapshot file of all its partitions (fluxmq-clean-state) instead of opening each; an
 * unclean one recovers in parallel on the pool. metadata.log.dir, where it is none of them, has the
 * first two and no partitions.
 *
 * Invariants
 *  D1  A directory whose lock is held by another process is never touched.
 *  D2  The clean-shutdown marker is deleted, and the deletion synced, before anything is written.
 *  D3  A partition folder whose topic id is not the image's is set aside (-stray), kept, never
 * re-used [H19]; partition.metadata and its directory entries are synced before the log's durable
 * end first moves (three syncs before each first append would cost minutes for 10,000 partitions,
 * and nothing that is not durable has been promised). D4  Below the reserve (log.dir.reserve.bytes)
 * appends are refused while reads, deletion and checkpoints go on; writing resumes by itself (P10,
 * [H8]). D5  One bad file takes its partition offline, one failed directory its partitions; never
 * the process.
 *
 * Thread: any. [pool] as in env.h.
 */
#ifndef FLUXMQ_STORAGE_LOG_DIR_H
#define FLUXMQ_STORAGE_LOG_DIR_H

#include "protocol/base/env.h"
#include "protocol/base/logger.h"
#include "protocol/base/metrics.h"
#include "storage/cleaner/cleaner.h"
#include "storage/log/log.h"
#include "storage/format/storage_life.h"
#include "storage/salvage/salvage.h"

struct log_manager;

struct log_manager_options {
    struct env *env;
    struct logger *logger;
    const char *const *dirs; /* log.dirs, in order */
    int dir_count;
    const char *metadata_dir; /* metadata.log.dir; NULL: the first of `dirs` */
    int32_t node_id;
    const char *cluster_id;         /* NULL: take it from meta.properties, or none yet */
    int64_t reserve_bytes;          /* -1: min(1 GiB, 5 %) per file system */
    int recovery_threads_per_dir;   /* num.recovery.threads.per.data.dir */
    int64_t retention_check_ms;     /* log.retention.check.interval.ms */
    int64_t checkpoint_interval_ms; /* log.flush.offset.checkpoint.interval.ms */
    int64_t sync_behind_ms;         /* every written partition is fdatasynced within this: 30 s */
    /* 0: the default. Tests set a small power of two; see storage/log/log_write_back.h. */
    uint64_t write_back_unit_bytes;
    int write_back_jobs_max; /* of a directory, which always has two; see write_depth.h */
    /* The logs' share of the file descriptors (storage/log/log_descriptors.h); 0: no limit. With
     * more logs than this in use, the idle ones are closed sooner. */
    int64_t open_logs_max;
    /* What the quorum needs free on the file system of metadata.log.dir. It may change at any time,
     * and the reserve there grows to cover it. NULL: nothing. */
    const _Atomic uint64_t *quorum_reserve_bytes;
    /* The size of the quorum's reserve file. The cleaner may borrow as much of that space (SP4). */
    uint64_t quorum_ballast_bytes;
    /* A directory that stalls for this long at the start becomes late (log_late.h); 0: none does.
     */
    int64_t start_patience_ms;
    struct uuid incarnation;          /* of this process */
    struct log_config default_config; /* until log_configure(); it never compacts a log */
    /* The high watermark, for retention and for the checkpoint; pool thread. */
    int64_t (*high_watermark)(void *ctx, struct log *l);
    /* Sets how far cluster time is ahead of the monotonic clock; pool thread. If it is NULL or
     * returns false, as below their feature level, the records' ages are not stored. */
    bool (*cluster_offset)(void *ctx, int64_t *offset_ms);
    /* Why a replica is a stray; any thread. If it is NULL, the cause of `m` stays. That is
     * SALVAGE_MOVED if a copy in another directory replaces the log, and otherwise SALVAGE_STRAY.
     */
    enum salvage_cause (*stray_cause)(void *ctx, const struct salvage_manifest *m);
    void *ctx;
};

/* Locks and reads the directories (meta.properties, checkpoints); formats empty ones, and takes
 * over those that `kafka-storage format` prepared and that hold no data. ERR_CONFIG with file,
 * found and expected when a directory belongs to another node or cluster, holds data written by
 * Kafka and `adopt` is false, or a transaction that Kafka has left open; ERR_IO when another
 * process holds its lock (D1). [start] */
MUST_USE enum err log_manager_new(const struct log_manager_options *o, bool adopt,
                                  struct log_manager **out, struct errmsg *why);
/* Opens every partition folder, recovering where the last stop was not clean, in parallel; then
 * `done` is posted to `loop`. Progress goes to the log once a second. */
void log_manager_open_all(struct log_manager *m, struct loop *loop, struct message *done);
/* The cluster knows this incarnation, and with it what the directories vouch for. */
void log_manager_on_registered(struct log_manager *m);
/* Starts retention, compaction, checkpoints and the sync behind the tail. */
void log_manager_start(struct log_manager *m);
/* Until log_manager_start(), each call reads the free space in the background, so that the metrics
 * show a full disk while the node waits for the quorum. The logs must be open. Call it on the
 * thread that calls log_manager_start(). */
void log_manager_watch_space(struct log_manager *m);
/* No log is compacted until this is called with true. The caller does that once fluxmq.version has
 * reached the level of compaction, because older software ignores an unfinished swap. */
void log_manager_allow_cleaning(struct log_manager *m, bool allowed);
/* From now on, appends are stamped (storage/log/log_stamp.h). The caller waits for the level. */
void log_manager_allow_stamps(struct log_manager *m);
/* From now on, the directories may have journals (storage/log/log_journal.h). The caller waits for
 * the level, because earlier releases would not replay them. */
void log_manager_allow_journals(struct log_manager *m);
/* Records were purged. Within a tick, each directory begins to remove its journal's file. The stamp
 * changes with each purge, but not with a restart. A damaged journal that was created at this stamp
 * has no purged record, so it stays. */
void log_manager_erase_journals(struct log_manager *m, uint64_t purge_stamp);
/* Until the first call, the cleaner has no threads. */
void log_manager_configure_cleaner(struct log_manager *m, const struct cleaner_config *config);
/* Clean stop: everything synced, trimmed, checkpointed, the marker written. The manager is gone for
 * the caller; logs that are still borrowed stay readable. [pool or stop] */
void log_manager_close(struct log_manager *m);

/* What meta.properties said or what was chosen at format; "" when there is none yet. */
const char *log_manager_cluster_id(const struct log_manager *m);
/* Writes the cluster id into every meta.properties that has none. */
MUST_USE enum err log_manager_set_cluster_id(struct log_manager *m, const char *cluster_id,
                                             struct errmsg *why);

/* The random id of metadata.log.dir, by which this node is known as a voter [H1]. Where it is none
 * of log.dirs it has a lock and a meta.properties of its own, as Kafka's. */
const struct uuid *log_manager_metadata_directory_id(const struct log_manager *m);
/* A reference to its lock, for who writes there until after the manager has closed (D1); NULL: it
 * has none. */
struct file *log_manager_metadata_lock(const struct log_manager *m);
/* The meta.properties note that this voter has had raft files [H1]: in every directory, and one
 * that says so is enough. */
bool log_manager_had_raft_files(const struct log_manager *m);
MUST_USE enum err log_manager_note_raft_files(struct log_manager *m, struct errmsg *why);

/* A reference, or NULL. */
struct log *log_manager_find(struct log_manager *m, const struct uuid *topic_id, int32_t partition);
/* [pool] Creates the folder in the directory with the fewest partitions (Kafka's rule), or finds
 * the one that is there. ERR_KAFKA_STORAGE_ERROR, ERR_NO_SPACE. */
MUST_USE enum err log_manager_create(struct log_manager *m, const struct log_identity *id,
                                     const struct log_config *config, struct log **out,
                                     struct errmsg *why);
/* [pool] Renames the folder to TOPIC-N.UUID-delete and removes it after file.delete.delay.ms;
 * reads in flight keep their files. */
void log_manager_delete(struct log_manager *m, struct log *l);
/* [pool] The same, but the directory is renamed to -stray and kept as a salvage entry. */
void log_manager_keep_as_stray(struct log_manager *m, struct log *l);
/* Whose a folder is, as the image says. */
enum log_claim {
    LOG_OURS,     /* this topic id has this name, and the partition is assigned here */
    LOG_STRAY,    /* neither its id nor its name is one of ours, or another topic had this name */
    LOG_MISNAMED, /* a stray with the id of a partition that is assigned here: renamed or copied */
    LOG_WRONG_ID, /* the name is one of ours, and the id in the folder is a damaged one */
};
/* After the image has caught up: sets aside every folder that is a stray (D3). One whose topic id
 * is damaged, and a partition that two directories hold, stay where they are, offline with a
 * reason. claim() sets *right_id with LOG_WRONG_ID. */
void log_manager_set_aside_strays(struct log_manager *m,
                                  enum log_claim (*claim)(void *ctx, const struct log_identity *id,
                                                          struct uuid *right_id),
                                  void *ctx);

struct log_dir_view {
    const char *path;
    struct uuid directory_id;
    const char *offline_reason; /* NULL: online */
    struct disk_space space;
    bool below_reserve;
    /* Once its logs are open [H2]: all that these incarnations published is here; all that these
     * had synced is. */
    const struct lives *whole, *synced;
};
int log_manager_dir_count(const struct log_manager *m);
void log_manager_dir_view(const struct log_manager *m, int i, struct log_dir_view *out);
int log_directory_index(const struct log_dir *d);
/* Calls fn with each log (a borrowed reference), sorted by topic and partition. */
void log_manager_each(struct log_manager *m, void (*fn)(void *ctx, struct log *l), void *ctx);
/* Age in nanoseconds of the oldest unfinished disk operation; 0 when none. */
uint64_t log_manager_oldest_io_ns(const struct log_manager *m);
/* For how long an operation has been waiting on a disk that makes no progress [H9]. */
uint64_t log_manager_disk_stall_ns(const struct log_manager *m);
void log_manager_register_metrics(struct log_manager *m, struct metrics *metrics);

/* The whole start was clean (every directory had its marker). */
bool log_manager_started_clean(const struct log_manager *m);

#endif
