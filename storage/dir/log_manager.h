/* storage/dir/log_manager.h -- the inside of the log manager, shared by the files of storage/dir/.
 */
#ifndef FLUXMQ_STORAGE_LOG_MANAGER_H
#define FLUXMQ_STORAGE_LOG_MANAGER_H

#include "storage/dir/log_dir.h"
#include "storage/log/log_internal.h"

/* A folder that nobody needs, under a name of its own. */
struct removal {
    struct list_node node;
    uint64_t due_ns;
    char *path;
};

/* A folder in which nothing says whose it is. */
struct unnamed {
    struct list_node node;
    struct log_dir *dir;
    struct log_identity id; /* by its name; no topic id */
    char topic[LOG_TOPIC_SIZE];
    int64_t recovery_point, start_offset;
    bool held_records;
    struct errmsg why;
};

/* The copy of a move that the last stop has interrupted. */
struct future {
    struct list_node node;
    struct log_dir *dir;
    struct log_identity id; /* without a topic id */
    char topic[LOG_TOPIC_SIZE], name[256];
};

/* In a partition directory: a move may have left a second copy in another directory (DM3). */
#define FILE_MOVED "fluxmq-moved"

#define FUTURE_SUFFIX      "-future"
#define FILE_META          "meta.properties"
#define FILE_LOCK          ".lock"
#define FILE_FORMAT        "fluxmq-format"
#define FILE_CLEAN_MARKER  ".kafka_cleanshutdown"
#define FILE_CLEAN_STATE   "fluxmq-clean-state"
#define FILE_RECOVERY      "recovery-point-offset-checkpoint"
#define FILE_REPLICATION   "replication-offset-checkpoint"
#define FILE_START_OFFSETS "log-start-offset-checkpoint"
#define FILE_CLEANER       "cleaner-offset-checkpoint"
#define FILE_PROBE         "fluxmq-probe.tmp"
#define RAFT_FOLDER        "fluxmq-raft" /* in metadata.log.dir; raft-meta owns it */

/* What we write into the marker; Kafka writes the epoch that it was registered with. */
#define CLEAN_MARKER_FRONT "{\"version\":0,\"brokerEpoch\":"
#define CLEAN_MARKER       CLEAN_MARKER_FRONT "-1}"

/* A job of which one at a time is queued or runs. */
struct clock_job {
    struct job job;
    bool is_busy; /* under log_manager.lock */
};

/* What log_manager_new() does with each log directory, in this order. */
enum start_step { START_OPEN, START_FORMAT, START_SPACE };

/* The opening of one log directory; see log_late.h. */
struct dir_start {
    uint64_t patience_ns; /* 0: the start always waits for this directory */
    bool adopts;
    struct job job; /* of a step, which owns the next three while it runs */
    enum start_step step;
    enum err result;
    struct errmsg why;
    atomic_int resume_votes;
    /* Its log-start-offset-checkpoint, for partitions that were moved from here by hand. */
    uint8_t *start_offsets;
    size_t start_offsets_size;
    struct log **logs; /* opened, and not yet in the table (LD1); each is a reference */
    size_t log_count, log_capacity;
    struct log_identity *moved; /* see log_dir_find_moved(); they have no names */
    size_t moved_count;

    /* ---- under log_manager.lock ---- */
    struct opening *opening; /* if log_manager_open_all() waits for this directory */
    bool is_step_running, has_ended, is_abandoned;

    /* ---- of log_manager_watch_start() ---- */
    uint64_t progress_ns;
    int seen_log_count;
    _Atomic uint64_t warned_ns;
};

/* The periodic work of one log directory. It runs on the directory's threads, and waits for no
 * other directory (D8). */
struct dir_clock {
    struct log_dir *dir;
    struct dir_start start;
    struct clock_job tick, maintain, removal, starts, early_reading;
    bool lacked_space;    /* at the last `early_reading`, which alone uses it */
    struct list removals; /* struct removal; under log_manager.lock, as is the next */
    bool starts_wanted;
    _Atomic bool needs_space;
    _Atomic bool is_cordoned;
    _Atomic bool is_drained; /* it is full, and its leaders have committed all their records */
    _Atomic bool is_short, needs_uploads; /* of log_dir_tier.c, as is the next */
    uint64_t eviction_warn_ns;            /* under log_dir_shared.giving_way */
    uint64_t ticks; /* only `tick` uses it, and only `maintain` uses the rest */
    uint64_t retention_due_ns, checkpoint_due_ns, evictable_due_ns;
    /* When the checkpoints were last written by the clock, and all write-back until then. */
    uint64_t checkpointed_ns, checkpointed_units;
};

struct log_manager {
    atomic_int refs; /* one of the owner, one of each log, one of each job */
    struct env *env;
    struct logger *logger;
    struct log_manager_options options; /* without the strings */
    struct log_dir *dirs;
    struct dir_clock *clocks; /* one for each of `dirs` */
    int dir_count;
    struct log_dir *metadata;       /* metadata.log.dir: one of `dirs`, or */
    struct log_dir *metadata_apart; /* one that holds no partitions */
    char cluster_id[64];
    bool started_clean;
    struct log_dir_shared shared;

    struct mutex lock;
    struct hmap by_id;   /* struct log, one reference each */
    struct log **sorted; /* the same logs by name, without references; NULL after a change */
    uint64_t table_changes;
    struct list unnamed;        /* struct unnamed */
    atomic_bool has_unfinished; /* one of the unnamed has held no records; needs no lock */
    struct list futures;        /* struct future; only the opening of a directory adds one */
    _Atomic bool closing;

    struct loop *loop; /* the clock; NULL until started */
    struct loop_timer timer, pace_timer;
    _Atomic uint64_t stop_warning_ns; /* when the next one may be logged; 0: no stop has begun */
    struct message start_message, stop_message;
    struct clock_job salvage_job;

    _Atomic uint64_t evicted_bytes;
    struct cleaner *cleaner;
    char salvage_cursor[SALVAGE_ID_SIZE]; /* where log_manager_salvage_upkeep() goes on */
};

/* ---- log_dir_identity.c ---- */

/* Locks and reads the directory; see log_manager_new(). Changes nothing in it, so that one which is
 * refused can go back to Kafka. */
MUST_USE enum err log_dir_open(struct log_dir *d, bool adopt, struct errmsg *why);
/* Makes it ours; one that is gets an identity where an operator has removed it. */
MUST_USE enum err log_dir_format(struct log_dir *d, struct errmsg *why);
MUST_USE enum err log_manager_open_metadata_dir(struct log_manager *m, const char *path,
                                                struct errmsg *why);

/* Whether the directory belongs to this node and its cluster, and is no copy of an open one. */
MUST_USE enum err log_dir_check_meta(const struct log_dir *d, struct errmsg *why);
MUST_USE enum err log_dir_refuse_copy(const struct log_dir *d, struct errmsg *why);
/* Both may be called before any directory is opened. The first looks only at metadata.log.dir. */
bool log_manager_has_run_before(const struct log_manager *m, const char *metadata_path);
bool log_dir_holds_metadata(const struct log_dir *d, const char *metadata_path);

/* ---- log_late.c ---- */

/* If the directory has a patience, the step runs on its threads. If it is late, then or from an
 * earlier step, the result is ERR_NONE. */
MUST_USE enum err log_dir_start_step(struct log_dir *d, enum start_step step, struct errmsg *why);
/* A directory that became late in a step goes on at the second call. One comes from the end of that
 * step, and one from log_manager_open_all(), because a start that is refused changes nothing. */
void log_dir_resume_start(struct log_dir *d);
void log_dir_add_opened(struct log_dir *d, struct log *l); /* takes over the reference */
/* Returns true if the directory is not late. The table has its logs then. */
bool log_dir_end_opening(struct log_dir *d);
/* The stop does not wait for a late directory, whose lock is released when its opening has ended.
 */
void log_dir_close_late(struct log_dir *d);

/* ---- log_open.c ---- */

/* Reads dir_start.start_offsets. [pool] */
void log_dir_read_start_offsets(struct log_dir *d);
/* log_manager_open_all() no longer waits for this directory. */
void opening_end_dir(struct opening *o, const struct log_dir *d);
/* Opens the logs of a directory that became late in a step. */
void log_dir_open_logs_late(struct log_dir *d);

/* ---- log_folder.c ---- */

/* Describes one entry of the log directory, without its name. False: there is no such entry. */
bool log_dir_find_entry(const struct log_dir *d, const char *name, struct dir_entry *out);
/* Compares the partition directory with `l`, which was read from the clean state.
 * `folder_changed_ms` is the directory's change time and `stopped_ms` is when the clean state was
 * written. False: they differ, `why` says how, and the log must be recovered from its files.
 * If the directory or its topic id cannot be read, `why` is empty. `folder_changed_ms` may be 0
 * if it comes from dir_scan().
 * The clean state does not hold fluxmq-cleaned, so this also loads that file. */
bool log_matches_folder(struct log *l, int64_t folder_changed_ms, int64_t stopped_ms,
                        struct errmsg *why);
/* A partition directory was found on this device; 0 is unknown. */
void log_dir_note_device(struct log_dir *d, uint64_t device);
/* Whether the recovered log `now` holds the last record of `then`, which the clean stop left. */
bool log_continues(struct log *now, struct log *then);

/* ---- log_life.c: at the start, in this order ---- */

/* Which program wrote the clean-shutdown marker that the directory has. [pool] */
enum marker log_dir_read_marker(struct env *env, const char *dir, bool is_ours);
/* What the life before left behind, before anything is changed. */
void log_dir_read_life(struct log_dir *d);
/* Whether the kernel lost a page of the tail of this folder. */
void log_dir_ask_errors(struct log_dir *d, const char *folder, int64_t recovery_point);
/* No error was found: the certificate is there again, for a crash during recovery. */
void log_dir_keep_life(struct log_dir *d);
/* A folder is gone, and with it what was synced: the directory vouches for no life before. */
void log_dir_miss_folder(struct log_dir *d, const char *name);
/* Every log is recovered: the verdict, and a life of its own begins. */
void log_dir_begin_life(struct log_dir *d, struct log **logs, size_t count);
/* An error was met: storage-life and disk-life go, before anybody hears of it. [pool] */
void log_dir_end_life(struct log_dir *d);
/* Makes disk-life say that the directory has a journal. Its synced list then counts only together
 * with that journal (JN5). [pool] */
MUST_USE enum err log_dir_note_journal(struct log_dir *d, struct errmsg *why);
/* A run's partition directory is missing here. Returns the other log directory that has it, or
 * NULL. That one may have recovered the log already, so the log goes offline at the end of the
 * start, and the next start replays the runs that the caller saves there. [pool] */
const char *log_dir_find_moved(struct log_dir *d, const struct journal_entry *run);
/* From now on the directory answers only for this incarnation: either the cluster has registered
 * it, or records of earlier ones turned out to be missing. */
void log_dir_forget_earlier_lives(struct log_dir *d);
/* After an unclean start, takes the directory offline if a syncfs reports an error (DB6). */
void log_dir_sync_once_more(struct log_dir *d, struct file *lock_file);

/* ---- log_syncer.c ---- */

void log_dir_request_sync(struct log_dir *d, struct log *l, enum sync_need need);

/* ---- log_health.c ---- */

/* For how long an operation has waited while the disk has completed no sync. */
uint64_t log_dir_stall_ns(const struct log_dir *d);
/* If an operation has been waiting for a while, this tests whether the disk completes a sync. */
void log_dir_probe_if_stalled(struct log_dir *d);
/* Once a second; see log_manager_expect_stop(). */
void log_manager_warn_if_stop_waits(struct log_manager *m);
/* Starts a probe, unless one is running. */
void log_dir_probe(struct log_dir *d);
void log_manager_register_disk_metrics(struct log_manager *m, struct metrics *metrics);

/* ---- log_checkpoints.c ---- */

/* The checkpoints of a directory say what holds now, or later, when it returns. */
MUST_USE enum err log_dir_write_checkpoints(struct log_dir *d, struct errmsg *why);
/* At a start, lowers the high watermark of each of the directory's logs to what was synced. The
 * file is rewritten too, or the next start would take the old value for one of newer records. */
MUST_USE enum err log_dir_lower_high_watermarks(struct log_dir *d, struct log **logs, size_t count,
                                                struct errmsg *why);
/* No checkpoint says a greater recovery point or high watermark of the log than it has now when it
 * returns; one write serves all logs for which that was true, or soon would be (log_expect_cut()),
 * when it began. */
MUST_USE enum err log_dir_lower_checkpoints(struct log *l, struct errmsg *why);
/* The same at a clean stop: nobody writes them after it. */
MUST_USE enum err log_dir_write_last_checkpoints(struct log_dir *d, struct errmsg *why);
/* The same, by the clock: a failure that is no lack of space or descriptors takes the directory
 * offline. With `starts_only`, it writes only the log start offsets, and only if one has moved. */
void log_dir_checkpoint(struct log_dir *d, bool starts_only);
/* Whoever waits for a start to be kept (log_keep_start()) hears of it. */
void log_dir_tell_starts(struct log_dir *d);

/* ---- log_dir_ages.c: all [pool] ---- */

/* At the start. If the directory has no FILE_AGES, the timestamps say when its records arrived. */
void log_dir_date_old_records(struct log_dir *d, struct log **logs, size_t count);
/* Once a second, and before retention. Reads FILE_AGES once, and writes it when that is due. */
void log_dir_keep_ages(struct log_dir *d);
void log_dir_store_last_ages(struct log_dir *d); /* at a clean stop */

/* ---- log_dir_salvage.c: all [pool] ---- */

/* The manifest of a log that is about to be renamed to -stray. */
struct salvage_note {
    struct salvage_manifest manifest;
    bool is_unstored; /* it is that of a kept topic, and the disk has refused it */
};

/* Makes the directory `name` a salvage entry, if it may hold records. Returns true if it is a
 * kept one. `note` may be NULL. */
bool log_dir_find_salvage(struct log_dir *d, const char *name, const struct salvage_note *note);
/* Writes that manifest. The option `stray_cause` may replace the cause. */
struct salvage_note log_note_stray(struct log *l, enum salvage_cause cause);
/* The same for a replica of a deleted topic that is kept. */
struct salvage_note log_note_kept(struct log *l, int64_t high_watermark);
/* Ends the caller's claim, and deletes the entry. `reason` ends the line in the node's log. */
enum err log_manager_delete_entry(struct log_manager *m, const struct salvage_entry *e,
                                  const char *reason, bool at_once, struct errmsg *why);
/* If the node has salvage entries, this removes one deleted directory, or else one entry on the
 * file system of `d`. Returns a lower bound of the freed bytes, which is 0 only if nothing was
 * removed. The caller holds `giving_way` and no other lock. */
uint64_t log_dir_give_way(struct log_dir *d, bool is_for_client);
/* Deletes disposable copies until `bytes` are left above the reserve. Returns false if too few are
 * there. The caller holds no lock. */
bool log_dir_free_for_copy(struct log_dir *d, uint64_t bytes);
/* Restores the reserve. It deletes a last copy only if `client_waits` (SA1). */
void log_dir_salvage_tick(struct log_dir *d, bool client_waits);
/* Deletes expired entries, and forgets those whose directories are gone. */
void log_manager_salvage_upkeep(struct log_manager *m);

/* ---- log_clock.c ---- */

/* Returns true if the caller must submit the job, which then holds a reference to the manager. */
bool log_manager_claim_job(struct log_manager *m, struct clock_job *j, void (*work)(struct job *j));
/* Handles log_manager.stop_message on the loop that runs the timer. */
void log_manager_on_stop(struct message *msg);
/* Removes a partition directory or a salvage entry now. [pool] */
MUST_USE enum err log_manager_remove_folder(struct log_manager *m, const char *path,
                                            struct errmsg *why);
/* Removes one of the trees that wait for removal on the directory's file system, due or not. False:
 * none waits. [pool] */
bool log_dir_remove_one(struct log_dir *d);

/* ---- log_dir.c ---- */

void log_manager_ref(struct log_manager *m);
void log_manager_unref(struct log_manager *m);
void log_dir_set_offline(struct log_dir *d, const char *why);
void log_dir_init(struct log_dir *d, struct log_manager *m, int i, const char *path);
/* There is no folder of this name any more, and a checkpoint may still say something of it. */
void log_dir_name_left(struct log_dir *d, const char *folder);
/* Forgets the first `count` names that log_dir_name_left() recorded. */
void log_dir_forget_names(struct log_dir *d, uint64_t count);
/* Every log with a reference of its own, sorted by topic and partition; malloc'ed. */
struct log **log_manager_all(struct log_manager *m, size_t *count);
/* As log_manager_each(), for the logs of one directory. */
void log_dir_each(struct log_dir *d, void (*fn)(void *ctx, struct log *l), void *ctx);
void log_manager_insert(struct log_manager *m, struct log *l); /* takes over the reference */
/* Takes the log out of `by_id`. The table's reference passes to the caller. */
void log_manager_unlist(struct log_manager *m, struct log *l) REQUIRES(m->lock);
/* Renames a folder out of the way, to be removed after file.delete.delay.ms. Returns whether it was
 * renamed. */
#define FOLDER_KEPT INT64_C(-1) /* instead of a delay */
bool log_dir_set_folder_aside(struct log_dir *d, const char *folder, const char *suffix,
                              int64_t delay_ms);
/* The tree is removed by the clock, after `delay_ms`. */
void log_manager_remove_later(struct log_manager *m, const char *path, int64_t delay_ms);
/* Starts to remove the trees that are due, without waiting for the clock. No lock is held. */
void log_manager_remove_now(struct log_manager *m);
/* Out of the directory's lists of active and of waiting logs. */
void log_leave_lists(struct log *l);
/* The same under both locks. Returns how many references the lists held. */
int log_unlink_from_lists(struct log *l);
bool log_manager_lists(struct log_manager *m, const struct log *l) REQUIRES(m->lock);
/* "TOPIC-N" -> topic and partition; false for any other name. */
bool folder_name_parse(const char *name, struct log_identity *out, char topic[LOG_TOPIC_SIZE]);
/* The partition that was deleted or set aside and lies under this name now; false: none does. */
bool log_dir_read_aside(struct log_dir *d, const char *folder, struct log_identity *out,
                        char topic[LOG_TOPIC_SIZE]);
bool topic_is_internal(const struct log_identity *id); /* one of Kafka's own coordinators */

/* ---- for log_placement.c ---- */

/* Compares the topic names, then the partitions, and then the topic ids. */
int log_compare_identities(const struct log *x, const struct log *y);
/* Lists an offline placeholder. The result is borrowed from the table. */
struct log *log_dir_stand_in(struct log_dir *d, const struct log_identity *id, int64_t start_offset,
                             int64_t end_offset, const char *why);
/* From now on, the directory records the log's end offset (published.h). */
void log_add_witness(struct log *l);
void log_recover_while_running(struct log *l, const struct salvage_manifest *known,
                               struct errmsg *why);
/* These make a salvage entry of a log that has no replica. */
void log_manager_set_aside(struct log_manager *m, struct log *l);
void log_manager_set_aside_because(struct log_manager *m, struct log *l, enum salvage_cause cause,
                                   const char *reason);
/* Removes the log from the table. Its files are deleted, unless its directory has failed. */
void log_manager_drop_offline(struct log_manager *m, struct log *l);

/* ---- log_dir_kept.c ---- */

/* KP4: a restored log keeps the manifest of its entry until its start offset is checkpointed. This
 * takes the manifest's start offset, stores it, and then removes the manifest. [pool] */
void log_finish_restore(struct log *l);

/* ---- log_placement.c ---- */

/* Gives a stray the name of its partition, and recovers it as a log. [pool] */
MUST_USE enum err log_dir_reopen_stray(struct log_dir *d, const struct log_identity *id,
                                       const struct salvage_entry *stray, struct errmsg *why);

/* ---- for log_dir_reopen.c ---- */

/* Recovers the directory of an offline log, and puts the result in its place. */
void log_dir_recover_again(struct log *old, const struct salvage_manifest *known,
                           const struct log_tail *tail);
/* As log_manager_keep_as_stray() and log_note_stray(), with the cause SALVAGE_DAMAGED. */
void log_manager_keep_damaged(struct log_manager *m, struct log *l);
void log_note_damaged(struct log *l);

#endif
