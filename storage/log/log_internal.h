/* storage/log/log_internal.h -- the inside of a log and of a log directory, shared by the files of
 * storage/log/, storage/cleaner/ and storage/dir/. No other product code includes it.
 *
 * Locks, outermost first:
 *   those of the directory's journal, as log_journal.h says
 *   log.sync_lock  one sync or write-back at a time; held across disk waits, pool threads only
 *   log.upkeep     background work that releases `structure` across its syncs; see log_locks.h
 *   log.naming     a sync writes files by name, so the directory must keep its own
 *   log.structure  one structural change at a time (grow, roll, store indexes, trim, delete,
 *                  truncate, recover); held across disk waits, so only pool threads take it
 *   log.storing_cleaned  one write of fluxmq-cleaned at a time
 *   log.opening, and then descriptor_share.lock
 *   log.writing    one append at a time; held across its write (U5)
 *   log.lock       short; the log's fields
 *   log_dir.lock   short; lists of logs
 * `lock` and log_dir.lock are not held when a job is submitted or an observer is called.
 */
#ifndef FLUXMQ_STORAGE_LOG_INTERNAL_H
#define FLUXMQ_STORAGE_LOG_INTERNAL_H

#include "protocol/base/hmap.h"
#include "protocol/base/logger.h"
#include "storage/format/age_marks.h"
#include "storage/format/checkpoint.h"
#include "storage/format/cleaned_state.h"
#include "storage/format/leader_epoch.h"
#include "storage/format/link_state.h"
#include "storage/format/partition_files.h"
#include "storage/log/log.h"
#include "storage/log/log_account.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_configs.h"
#include "storage/log/log_descriptors.h"
#include "storage/log/log_journal.h"
#include "storage/log/log_space.h"
#include "storage/log/log_waiters.h"
#include "storage/log/log_write_back.h"
#include "storage/format/producer_state.h"
#include "storage/format/published.h"
#include "storage/format/segment.h"
#include "storage/format/storage_life.h"
#include "storage/log/log_quota.h"

#define LOG_PATH_MAX   4096
#define STEP_BYTES_MIN ((uint64_t)64 << 10)
#define STEP_BYTES_MAX ((uint64_t)16 << 20)
#define IDLE_TICKS_MAX 30 /* seconds of silence until room, descriptors and caches go */

/* Where batches begin, so that readers at the tail and readers who go on need no index. */
struct position_hint {
    int64_t offset; /* the batch's base offset */
    int64_t segment_base;
    uint64_t position;
};
#define HINTS_APPENDED 32
#define HINTS_READ     16
/* Two rings: one of appends, and then one of reads. Most partitions of a large node take only a few
 * batches before they rest again. So the rings begin small, and grow before either would wrap. */
struct position_hints {
    unsigned appended_count, read_count; /* the sizes of the rings; powers of two */
    unsigned appended_next, read_next;
    struct position_hint slots[];
};

/* The producers as they were when the log ended at `offset`, as a snapshot's bytes. */
struct producers_then {
    int64_t offset;
    uint8_t *bytes; /* NULL: none */
    size_t size;
};

/* With these, the truncation of a large segment need not read it from its front. */
struct remembered_producers {
    struct producers_then states[2]; /* the youngest first */
    uint64_t segment_bytes;          /* the size of the active segment at the youngest */
    uint64_t next_point_ns;          /* no resume point is stored before */
};

enum log_work {
    LOG_WORK_ROOM = 1,          /* grow or roll */
    LOG_WORK_STORE_INDEXES = 2, /* of the active segment */
    LOG_WORK_DELETE_BELOW = 4,  /* segments that lie below the start offset */
    LOG_WORK_GIVE_BACK = 8,     /* preallocated room */
    LOG_WORK_REST = 16,         /* sync, give back, close: 30 s of silence */
    LOG_WORK_REPORT_OFFLINE = 32,
    LOG_WORK_DISCARD_CUT = 64, /* what recovery had cut, of a replica that is in sync */
    LOG_WORK_SNAPSHOT = 128,   /* log.deferred_snapshot */
    LOG_WORK_RESUME_POINT = 256,
    LOG_WORK_TRIM_ROLLED = 512,
    LOG_WORK_FORGET_LOST_START = 1024,
};

/* Why a log waits for a syncer; the greater one counts. */
enum sync_need {
    SYNC_NONE,
    SYNC_BEHIND,  /* by the clock: nobody waits for it */
    SYNC_AWAITED, /* acknowledgements may */
};

/* Why appends wait. Only the holder of `structure` changes it, so there is one reason at a time. */
enum log_gate {
    LOG_GATE_OPEN,
    LOG_GATE_CLOSED,     /* a structural change is under way */
    LOG_GATE_ALLOCATING, /* the active segment is being extended (U4) */
};

enum log_phase {
    LOG_PHASE_SERVING,
    LOG_PHASE_RECOVERING, /* log_recover() runs, and changes the log without `lock` */
    LOG_PHASE_TRUNCATING, /* the recovery point stays where the truncation put it */
};

/* The cleaner's own notes on a log. They belong to log.lock. */
struct cleaning_notes {
    int64_t rounds;
    int64_t trailed_offset; /* the target that the log has been below since trailing_since_ns */
    uint64_t trailing_since_ns;
    uint64_t due_since_ns;      /* 0: no round is due */
    uint64_t retry_ns;          /* no round starts before this time */
    uint64_t round_ended_ns;    /* of the last round that was completed (K14) */
    uint64_t overdue_round_ns;  /* the same, of the last one with overdue records (K15) */
    int overdue_rounds;         /* how many of those have followed each other */
    uint64_t rolled_ns;         /* when the cleaner last rolled the log (K16); 0: never */
    uint64_t lacked_room_bytes; /* the room that was too little for the last round, or 0 */
    enum cleaning_obstacle obstacle;
    int failures; /* rounds that have failed in a row */
    int64_t uncleanable_offset;
    char *uncleanable_reason; /* NULL unless the last round failed */
};

/* What a log knows about compaction; see log_cleaning.h. The fields that are not atomic belong to
 * log.lock, and `stored` is changed only under log.storing_cleaned. */
struct log_cleaning {
    const struct cleaned_state *stored;             /* what fluxmq-cleaned holds */
    _Atomic int64_t cleaned_offset, touched_offset; /* the same, for readers without the lock */
    int64_t touched_wanted, began_under_wanted;     /* appends wait until these are stored */
    int64_t removal_offset;
    _Atomic int64_t target_offset;
    uint32_t cuts;                /* counts truncations and restarts, each of which ends a round */
    uint32_t swaps;               /* counts the cleaned segments that have replaced others */
    struct cleaning_notes *notes; /* NULL until the cleaner has found the log compacted */
};

/* See log_link.h. */
struct log_link {
    bool was_mirror;
    bool has_file;          /* fluxmq-link exists and is valid */
    int32_t writable_epoch; /* 0: the log has not been promoted */
    int32_t stored_epoch;   /* what fluxmq-link holds */
};

/* Appends wait until this is true. */
static inline bool log_link_is_stored(const struct log_link *k)
{
    return !k->was_mirror || (k->has_file && k->stored_epoch == k->writable_epoch);
}

/* See log_age.h. */
struct log_ages {
    struct age_marks marks;
    struct age_offer *offer; /* or NULL */
    int32_t thinned_count;   /* of the marks, when they were last thinned out */
    bool has_restarted;      /* stored claims below the log start offset may be of other records */
};

/* A node may have 100,000 of these. State that most logs never use is allocated at its first use.
 */
struct log {
    atomic_int refs;
    atomic_bool is_damaged; /* it is offline for ERR_CORRUPT; see log_damage.h */
    atomic_bool is_tier_held;
    bool may_pause; /* under `structure`: its holder is upkeep */
    struct env *env;
    struct logger *logger;
    /* A move changes it, with every lock of the log but `writing`, the lock of the former
     * directory, and the checkpoint locks of both (storage/dir/log_move.h). */
    _Atomic(struct log_dir *) dir;
    struct log_identity id;

    _Atomic int64_t start_offset, end_offset, recovery_point;
    _Atomic int64_t committed_offset; /* the journal has made the log durable up to here */
    _Atomic int64_t transaction_end;  /* log_transaction_end_offset() */
    _Atomic int64_t tier_start_soon;  /* from log_upload_set_start_soon() */
    _Atomic(const char *) offline;    /* NULL: whole */

    struct mutex sync_lock;
    struct mutex upkeep, naming, structure, storing_cleaned;
    /* This belongs to `structure`. */
    struct producers_then *deferred_snapshot; /* of a roll, or NULL; upkeep writes it */
    /* One opener of segments: whoever appends has a segment that is open, and by then nobody may be
     * looking at how long its file was before. Across disk waits; after `structure`. */
    struct mutex opening;
    struct mutex writing;
    struct mutex lock;

    /* Its part of the budget's preallocation. Appends do not lower it, so it is an upper bound.
     * Changed under `structure`. */
    _Atomic uint64_t preallocated_bytes;
    _Atomic int64_t floor_bytes; /* see log_account_set_floor() */

    /* ---- under `lock` ---- */
    const struct log_config *config; /* shared; it may be freed once `lock` is released */
    int64_t roll_jitter_ms;
    struct segment **segments;    /* ascending; the last one is active */
    struct segment *only_segment; /* `segments` points here until there is a second one */
    int segment_count, segment_capacity;
    struct leader_epochs epochs;
    const struct producer_state *producers;  /* see log_own_producers() */
    struct position_hints *hints;            /* NULL while nobody writes or reads */
    struct remembered_producers *remembered; /* or NULL */
    _Atomic(struct keep_mark *) keep;        /* NULL until log_keep(); freed with the log */
    struct log_commit *commit;               /* NULL until it uses the journal */
    struct log_ages *ages;                   /* NULL until it has records */
    struct log_observer observer;
    struct log_cleaning cleaning;
    struct log_write_back write_back;
    struct log_link link;

    struct list waiters; /* struct log_room_waiter */
    uint64_t room_wanted;
    uint64_t step_bytes, rate_bytes; /* of the last growth; appended since */
    uint64_t rate_began_ns;
    uint64_t
        burst_bytes; /* appended between the last release of preallocation and the last growth */
    unsigned no_space_epoch; /* log_dir.space_epoch in which there was no room; 0: there is */
    unsigned work;           /* enum log_work wanted */
    bool working;            /* the job is queued or runs */
    unsigned upkeep_work;    /* these two are the same for the job of upkeep */
    bool upkeep_working;
    uint8_t gate;  /* enum log_gate */
    uint8_t phase; /* enum log_phase */
    bool is_dirty; /* something has changed since the last sync began */
    bool roll_wanted;
    bool has_untrimmed;   /* a segment may have is_untrimmed */
    _Atomic bool closed;  /* deleted, or the manager closes; jobs look without `lock` */
    bool directory_dirty; /* names were added that are not synced */
    bool snapshot_gone;   /* the name of one may be back after a power failure */
    bool metadata_dirty;  /* partition.metadata is not synced */
    bool epochs_saved;    /* there is a leader-epoch-checkpoint, which must be kept true */
    bool was_cut;
    bool has_begun_sync;    /* since the log was opened */
    bool sync_lacked_space; /* the last one did; see log_sync_again_later() */
    bool cut_kept;          /* LOG_CUT_SUFFIX files lie beside it; see log_set_in_sync() */
    bool has_manifest;      /* recovery has found FILE_SALVAGE; see log_finish_restore() */
    bool in_sync, alone;
    atomic_bool was_in_sync;     /* at any time since the node has started */
    _Atomic uint8_t copy_reason; /* enum log_copy_reason */
    atomic_bool is_held_back;    /* see log_account_is_held_back() */
    bool in_sync_synced;         /* a sync has succeeded since it is in sync */
    char **older_cuts; /* names of those that an earlier recovery left, if this one has cut too */
    int older_cut_count;
    _Atomic int32_t first_own_epoch; /* the records of earlier epochs were restored; 0: none were */
    bool in_active; /* active_node is linked; its neighbours belong to the directory's lock */
    bool syncing;   /* a sync is under way: what it covers stays open */
    _Atomic bool stopping; /* a clean stop: no appends any more; as `closed` */
    /* FILE_GAPS is known to be there; an append waits for it. */
    bool gaps, gaps_wanted;
    uint8_t idle_ticks;
    _Atomic bool active;   /* touched since the last tick */
    uint32_t cell;         /* of log_dir.published; 0: it has no witness */
    uint64_t name_change;  /* of log_dir.names_changed: the one that made its folder */
    int64_t settled_start; /* the start as far as it may be written down; log_settle_start() */
    int64_t writing_start, kept_start; /* being written down, and written down */
    /* No checkpoint says a greater start or recovery point; and what one that is being written
     * says. */
    int64_t written_max, writing_max;
    /* The same of the high watermark, under the directory's checkpoint_lock. */
    int64_t written_high_watermark, writing_high_watermark;
    int64_t cut_soon;          /* log_expect_cut() */
    bool start_awaited;        /* log_keep_start() */
    bool start_is_provisional; /* the last truncation was log_restart() without producers */
    bool wants_producers;      /* log_wants_producers() */
    /* The first stays set, because older snapshots lack what log_add_producers() has added. */
    _Atomic bool has_lost_snapshot, lacks_producers;
    _Atomic bool has_lost_start;
    bool found_offline;     /* by this start */
    bool has_damaged_tail;  /* that is why (S18) */
    uint32_t truncations;   /* a sync that began before one says nothing */
    int64_t rebuilt_offset; /* below it, `producers` was loaded, or was copied across a gap */
    int64_t stray_snapshot; /* offset of a producer snapshot that belongs to no segment, -1 */
    int64_t checkpointed_high_watermark;
    int64_t synced_at_start; /* the recovery point that this start found */
    int64_t reached; /* known to have been published before this start, -1: there was no log */
    uint64_t stamp;  /* of the batch that ended there; 0: none, or the log was truncated since */
    uint64_t dirty_since_ns; /* when a tick first saw is_dirty, or 0 if none has */

    /* ---- under the manager's or the directory's lock ---- */
    struct hmap_node by_id;
    struct list_node sync_node;   /* in one of log_dir.sync_* */
    struct list_node active_node; /* in log_dir.active */
    enum sync_need sync_need;
    bool sync_running;         /* a syncer is at it, */
    enum sync_need sync_again; /* and who has asked meanwhile is heard when that has ended */

    char topic[]; /* what id.topic points to */
};

#define SYNCERS_PER_DIR 2

enum marker { MARKER_NONE, MARKER_OURS, MARKER_KAFKA, MARKER_DAMAGED };

#define IO_SLOTS 256

struct log_manager;

/* State that all log directories of a node share. The log manager owns it. */
struct log_dir_shared {
    /* A partition may have files on another file system than its log directory, through a link or a
     * mount. A sync of the log directory's file system does not cover them. */
    _Atomic bool spans_file_systems;
    _Atomic bool needs_space;  /* appends were refused since retention was last checked */
    _Atomic bool has_stamps;   /* see log_stamp.h; it is never cleared */
    _Atomic bool has_journals; /* the feature level allows them; it is never cleared */
    _Atomic bool may_evict;    /* SP9; see storage/dir/log_dir_tier.h */
    struct descriptor_share descriptors;
    struct log_configs configs;
    struct salvage_catalog *salvage;
    /* One thread at a time deletes uploaded segments or salvage entries for space, so that no more
     * go than must. It is held across disk waits, and taken before any other lock. */
    struct mutex giving_way;
};

/* What a log needs from the log manager, which lies above it. log_dir_init() installs the table,
 * and storage/dir/log_manager.h describes the functions. The lock order above applies to them. */
struct log_dir_calls {
    void (*ref_manager)(struct log_manager *m);
    void (*unref_manager)(struct log_manager *m);
    void (*remove_later)(struct log_manager *m, const char *path, int64_t delay_ms);
    void (*remove_now)(struct log_manager *m);
    uint64_t (*give_way)(struct log_dir *d, bool is_for_client);
    void (*request_sync)(struct log_dir *d, struct log *l, enum sync_need need);
    enum err (*lower_checkpoints)(struct log *l, struct errmsg *why);
    void (*end_life)(struct log_dir *d);
    enum err (*note_journal)(struct log_dir *d, struct errmsg *why);
    const char *(*find_moved)(struct log_dir *d, const struct journal_entry *run);
    void (*set_offline)(struct log_dir *d, const char *why);
    uint64_t (*stall_ns)(const struct log_dir *d);
    /* log.dir.reserve.bytes, or -1 for the default. */
    int64_t (*reserve_bytes)(const struct log_manager *m);
    /* What the metadata quorum needs free right now, or 0. */
    uint64_t (*quorum_reserve_bytes)(const struct log_manager *m);
    /* How much of that the quorum can take from its own reserve file. */
    uint64_t (*quorum_ballast_bytes)(const struct log_manager *m);
};

/* What the last process has left in published-offsets. Words that do not count are 0. */
struct published_before {
    struct published_entry *v;
    size_t count;
    bool is_valid, had_stamps;
    struct errmsg why; /* if it is not valid */
};

struct log_dir {
    struct log_manager *manager; /* opaque in storage/log/, which only passes it to `calls` */
    const struct log_dir_calls *calls;
    struct log_dir_shared *shared;
    struct env *env;
    struct logger *logger;
    int index;
    char *path;
    struct meta_properties meta;
    struct file *lock_file;
    bool clean;         /* it had a marker at start */
    enum marker marker; /* who had left that, adopted or not */
    bool adopted;       /* it was Kafka's until this start */
    bool ours;          /* it has FILE_FORMAT */
    bool has_meta;
    /* From the first listing at the start. A listing examines every partition, so it is not
     * repeated for these. */
    bool has_raft_folder;
    bool has_ages;          /* FILE_AGES exists; it later changes under checkpoint_lock */
    int64_t clean_state_ms; /* when FILE_CLEAN_STATE was written; 0: there is none */
    uint64_t format_device; /* of FILE_FORMAT, if the directory is ours */
    uint64_t device;        /* of its file system, for the budget; 0 if it is not known */

    _Atomic(const char *) offline; /* why it is out of use; see also log_dir_failure() */
    _Atomic bool is_late;          /* storage/dir/log_late.h; it has not been admitted yet */
    _Atomic bool below_reserve;
    _Atomic bool starts_full;     /* until the first tick, which waits for the quorum */
    _Atomic bool crowded;         /* since the last tick a file could not be opened */
    _Atomic unsigned space_epoch; /* from 1; moves once a second while there is room */
    uint64_t usable_mark_bytes;   /* of log_space_is_dwindling(), which only the tick calls */
    _Atomic int log_count;
    /* Folders made, deleted or set aside, and how many of these changes the disk has;
     * log_dir_sync_names(). */
    _Atomic uint64_t names_changed, names_synced;
    /* Directories on one file system all use the `own_budget` of the first of them. */
    _Atomic(struct space_budget *) budget;
    struct space_budget own_budget;
    struct log_quota quota;
    /* Its parts of the disposable bytes, as the clock has last counted them (log_account.h). */
    _Atomic uint64_t unused_preallocated_bytes, evictable_bytes;
    _Atomic bool client_waits; /* since the last tick, a client's write was refused for space */
    _Atomic(struct log_dir *) next_in_budget; /* NULL for the last one */

    /* For log_health.c: when each running disk operation began, and when a sync last ended. */
    _Atomic uint64_t io_began_ns[IO_SLOTS], io_progress_ns;
    _Atomic bool probing; /* probe_job is queued or runs */
    struct job probe_job;
    /* When the latest probe was queued; when the last completed one began, or 0 if it failed; and
     * how long that took. */
    _Atomic uint64_t probe_queued_ns, probe_began_ns, probe_took_ns;
    _Atomic uint64_t probe_running_ns; /* when the running probe began, or 0 */
    _Atomic uint64_t sync_count;
    _Atomic uint64_t work_bytes; /* read from the disk, or written outside write-back */

    /* What this start vouches for (log_life.c); of the thread that opens the directory, then under
     * checkpoint_lock. */
    struct disk_identity identity;
    struct lives whole, synced;
    bool life_ended;                /* an error was met: the next start may not trust it */
    struct published *published;    /* NULL: there is no witness */
    struct published_before before; /* it has entries only during the start */

    /* These belong to log_doubt.c. */
    struct last_run *last_run; /* only during the start; NULL: all unsynced bytes are in doubt */
    _Atomic(struct sync_marks *) sync_marks;
    atomic_bool has_void_marks;
    atomic_bool needs_syncfs; /* DB6 */

    struct dir_journal journal;

    struct mutex checkpoint_lock;  /* one writer of the checkpoints; held across disk waits */
    bool stopped;                  /* under it: the last checkpoints are written */
    bool lacks_cleaner_checkpoint; /* under it: that file is known not to exist */
    struct log *arriving; /* under it: the checkpoints also name this log of another directory */
    /* These belong to log_dir_ages.c, under checkpoint_lock. */
    bool has_loaded_ages;
    int64_t cluster_offset_ms; /* the greatest that cluster time was ahead of the monotonic clock */
    uint64_t ages_due_ns;
    atomic_bool has_new_ages; /* FILE_AGES is behind; it needs no lock */
    struct mutex lock;
    struct list sync_awaited, sync_behind; /* by sync_need; each log holds a reference */
    int syncers;                           /* the jobs that serve sync_behind */
    int awaited_count;                     /* the length of sync_awaited */
    int flushers, flushers_queued;         /* the jobs that serve it, and those yet to run */
    uint64_t flushing_bytes;               /* what their syncs have to write at once */
    struct dir_write_back write_back;
    struct list active;     /* logs with open files or unsynced records; each holds a reference */
    struct errmsg doubt;    /* why records may be missing since the life before; "": none are */
    bool doubt_is_of_moves; /* its only cause: partitions were moved to other log directories */
    bool starts_dirty;      /* the log-start-offset checkpoint is behind */
    struct hmap names_left; /* struct left_name: folders that are gone, and checkpoints may name */
    uint64_t names_left_ever;
};

/* ---- log_invariants.c ---- */

void log_assert_invariants(const struct log *l) REQUIRES(l->lock);
/* Releases `lock`. A debug build first asserts the invariants, so only a getter may bypass this. */
static inline void log_unlock(struct log *l) RELEASE(l->lock)
{
#ifndef NDEBUG
    log_assert_invariants(l);
#endif
    mutex_unlock(&l->lock);
}

/* ---- log.c ---- */

struct log *log_new(struct log_dir *dir, const struct log_identity *id,
                    const struct log_config *config);
/* "DIR/TOPIC-N/name"; name may be empty: the folder itself. */
void log_path(const struct log *l, const char *name, char out[LOG_PATH_MAX]);
struct folder_path {
    char text[LOG_PATH_MAX];
};
/* The partition directory. log_folder(l).text is valid until the end of the statement. */
struct folder_path log_folder(const struct log *l);
/* For the operator's eyes: "TOPIC-N". */
void log_identity_name(const struct log_identity *id, char out[288]);
void log_name(const struct log *l, char out[288]);
/* Logs without producer state share this empty one. */
extern const struct producer_state log_no_producers;
static inline bool log_has_own_producers(const struct log *l)
{
    return l->producers != &log_no_producers;
}
void log_allocate_producers(struct log *l);
/* The producer state, to be changed. Under `lock`. */
static inline struct producer_state *log_own_producers(struct log *l)
{
    if (!log_has_own_producers(l))
        log_allocate_producers(l);
    return (struct producer_state *)(uintptr_t)l->producers;
}
void log_push_segment(struct log *l, struct segment *s);
/* Takes `lock` at a moment when no append is writing, so that the caller can stop appends (U5).
 * [pool] */
void log_lock_between_writes(struct log *l) ACQUIRE(l->lock);
/* Stores the log end offset in published-offsets, for a truncation (L2). [pool] */
MUST_USE enum err log_witness(struct log *l, int64_t end_offset, struct errmsg *why);
/* EP2: this must succeed before the offsets of a log are used again. [pool] */
MUST_USE enum err log_outdate_stamps(struct log *l, struct errmsg *why);
static inline struct segment *log_active(const struct log *l)
{
    return l->segment_count > 0 ? l->segments[l->segment_count - 1] : NULL;
}
/* Index of the segment that holds `offset`, or of the first one behind it; segment_count: none. */
int log_find_segment(const struct log *l, int64_t offset);
/* Takes the log out of use, once; the observer hears of it on the pool. `lock` may be held or not;
 * log_kick() must follow without it. */
void log_set_offline(struct log *l, const char *fmt, ...) PRINTF(2, 3);
void log_want(struct log *l, unsigned work); /* under `lock`; log_kick() must follow */
/* Submits the job when there is work; no lock held. */
void log_kick(struct log *l);
/* Puts the log among those that the directory's tick looks at. Under `lock`. */
void log_touch(struct log *l);
/* Under `lock`. An append reads no clock, so the next tick notes the time. */
static inline void log_mark_dirty(struct log *l)
{
    l->is_dirty = true;
}
/* The same, but the wait for the background sync begins again. */
static inline void log_mark_dirty_again(struct log *l)
{
    l->is_dirty = true;
    l->dirty_since_ns = 0;
}
static inline void log_mark_clean(struct log *l)
{
    l->is_dirty = false;
    l->dirty_since_ns = 0;
}

/* ---- log_structure.c, log_sync.c, log_trim.c, log_lookup.c: all [pool], without `lock` ---- */

void log_submit_work(struct log *l); /* of log_jobs.c, for any thread */
/* A view of segment i of those that are there now, with its files open. */
MUST_USE enum err log_view_segment(struct log *l, struct segment *s, struct segment_view *out,
                                   struct errmsg *why);
/* Before names change or may be another's, and after `closed` or is_gone says so: when it returns,
 * nobody opens a file by the old name any more. */
void log_wait_for_openers(struct log *l);
/* Writes the tails of both indexes (and aborted transactions) to their files. */
MUST_USE enum err log_store_indexes(struct log *l, struct segment *s, struct errmsg *why);
MUST_USE enum err log_write_snapshot(struct log *l, int64_t offset, const uint8_t *p, size_t size,
                                     struct errmsg *why);
/* The gap limit (gaps_state.h) of the present segments. Under `structure`. */
int64_t log_gap_limit(const struct log *l);
/* Removes a file that may not be there. ERR_IO: it stays, also where it is for lack of space. */
MUST_USE enum err log_remove_file(struct log *l, int64_t base_offset, const char *suffix,
                                  struct errmsg *why);
/* The same of one that may stay: it is found again at the next start. */
void log_discard_file(struct log *l, int64_t base_offset, const char *suffix);
/* partition.metadata and the names that lead to it are on stable storage when it returns, as must
 * be before any number that is written down says that the log held records (D3); the folder itself
 * is synced by then. Under `upkeep` or `naming`. */
MUST_USE enum err log_sync_identity(struct log *l, struct errmsg *why);
/* Syncs everything below log_end_offset and moves the recovery point; reports to the observer. */
void log_sync(struct log *l);
/* Starts the disk on what log_sync() will wait for. */
void log_sync_begin(struct log *l);
/* Indexes stored, room given back, files closed; asks for a sync first where one is missing. */
void log_rest(struct log *l);
/* The same at once, waiting for the sync; without `structure`. */
void log_close_files(struct log *l);
/* A clean stop, in three steps so that the syncs of many logs can be one. The first ends all
 * writing: nothing is appended or changed any more, and what was in memory alone is in the files,
 * snapshot included. It returns the number of unsynced segments, and at least 1 if any sync is
 * missing. Between them comes a sync of the file system, which log_stop_synced() takes note of, or
 * none. The last one syncs what is not synced by then and closes the files; false when the log
 * cannot be vouched for. Without `structure`. */
size_t log_stop_writing(struct log *l);
void log_stop_synced(struct log *l);
MUST_USE bool log_stop_end(struct log *l);
/* Once a second for each active log. True: a sync is due. */
bool log_tick(struct log *l, bool space_is_short, bool crowded, int64_t sync_behind_ms,
              bool syncs_early);
/* Ends the active segment where it is and begins a new one at log_end_offset, with room for
 * `want` bytes; under `structure`. */
MUST_USE enum err log_roll(struct log *l, uint64_t want, struct errmsg *why);
/* Removes the segments that lie wholly below the start offset; under `structure`. */
int log_delete_below_start(struct log *l);
/* An error that is not a lack of space takes the log offline. */
void log_failed(struct log *l, enum err e, const struct errmsg *why);

/* ---- helpers that these files share ---- */

/* log_structure.c */
MUST_USE enum err log_remove_path(struct log *l, const char *path, struct errmsg *why);
void log_discard_stray(struct log *l, int64_t offset);
bool log_is_synced(const struct log *l) REQUIRES(l->lock);
void log_store_tails(struct log *l);
void log_write_deferred_snapshot(struct log *l);    /* under `upkeep` and `structure` */
void log_make_room_or_refuse(struct log *l);        /* under `structure` */
bool log_make_room(struct log *l, bool may_refuse); /* under `structure` */
void log_give_back(struct log *l); /* releases the preallocation; under `structure` */
/* Releases the preallocation of the rolled segments (U7). With `only_written`, it leaves out those
 * that have much to write back. Under `structure`, which upkeep releases meanwhile. */
void log_trim_rolled(struct log *l, bool only_written);
/* log_rewrite.c */
/* Writes the bytes in [from, end) to the same place again. After a failed sync, the kernel may take
 * their pages for clean, and a later sync would succeed without writing them. */
MUST_USE enum err log_write_again(struct file *f, uint64_t from, uint64_t end, struct errmsg *why);
/* A sync or a write-back has failed for lack of space. Returns true if all unsynced records are
 * intact and were written again, so that a later sync covers them. Otherwise the log must go
 * offline (S3). Under `sync_lock` alone, while the caller still holds the files. */
MUST_USE bool log_sync_again_later(struct log *l);
/* log_lost_start.c */
uint64_t log_start_limit(struct log *l); /* as in struct published_entry */
/* L5: stores the start limit, which also allows a first segment at `next_start`. [pool] */
void log_witness_start(struct log *l, int64_t next_start);
bool log_exceeds_start_limit(const struct log *l, int64_t checkpointed_start); /* at the start */
void log_note_lost_start(struct log *l); /* during the start */
void log_discard_lost_start(struct log *l);

/* log_cut_files.c */
bool log_cut_is_due(const struct log *l) REQUIRES(l->lock);
void log_discard_cut(struct log *l);
/* log_trim.c */
enum order { OLDEST_FIRST, YOUNGEST_FIRST };
MUST_USE enum err log_remove_segments(struct log *l, struct segment **gone, int count,
                                      enum order order, int64_t spared, struct errmsg *why);
/* Under `structure`, or during recovery. */
MUST_USE enum err log_sync_folder(struct log *l, struct errmsg *why);
/* The youngest record's timestamp; a segment without any counts from its last write [H37]. */
static inline int64_t log_youngest_ms(const struct segment *s)
{
    return s->max_timestamp_ms >= 0 ? s->max_timestamp_ms : s->modified_ms;
}
/* Where the log should begin by time and by size; never beyond `limit`. */
int64_t log_retained_start(const struct log *l, int64_t limit, int64_t now_unix_ms)
    REQUIRES(l->lock);
/* The same with the config `c`, if the records had arrived `older_ms` earlier. */
int64_t log_retained_start_by(const struct log *l, const struct log_config *c, int64_t limit,
                              int64_t now_unix_ms, int64_t older_ms) REQUIRES(l->lock);
/* log_keep.c: links what the log must keep before it deletes a segment (KP1). Under upkeep. */
void log_keep_marked(struct log *l);
/* log_tier.c: the offset below which a tiered log may delete now (TS3). */
int64_t log_tier_limit(const struct log *l) REQUIRES(l->lock);
/* These three apply TS14 to a tiered log. The first says whether a segment's records are due. */
bool log_tier_is_due(const struct log *l, const struct segment *s, int64_t now_unix_ms)
    REQUIRES(l->lock);
/* Whether a batch of this size begins a new segment. The active segment is not empty. */
bool log_tier_must_roll(const struct log *l, uint64_t batch_bytes, int64_t now_unix_ms)
    REQUIRES(l->lock);
/* Whether a log of this size deletes its oldest segment even if less than the retention is left. */
bool log_tier_is_oversized(const struct log_config *c, int64_t size_bytes);
/* log_tier_evictable() for a caller that holds the lock. */
struct log_evictable;
bool log_tier_find_evictable(const struct log *l, int64_t high_watermark, struct log_evictable *out)
    REQUIRES(l->lock);
/* The wall time at which the segment got its first record, or an earlier one. */
int64_t log_tier_arrival_ms(const struct segment *s);
/* How long after that time its records are due. */
int64_t log_tier_wait_ms(const struct log_config *c, const struct segment *s);

/* ---- log_age.c ---- */

/* Marks the records that have arrived since the last call. */
void log_age_note(struct log *l) REQUIRES(l->lock);
/* For a log without stored arrival times. It counts them from their timestamps. */
void log_age_by_timestamps(struct log *l);
void log_age_on_start(struct log *l) REQUIRES(l->lock);      /* the log start offset has risen */
void log_age_on_truncation(struct log *l) REQUIRES(l->lock); /* the log end offset has fallen */
void log_age_on_restart(struct log *l) REQUIRES(l->lock);
int64_t log_age_end_locked(const struct log *l, int64_t age_ms) REQUIRES(l->lock);
/* About how much later the second record has arrived than the first. */
int64_t log_age_span_ms(const struct log *l, int64_t first_offset, int64_t last_offset)
    REQUIRES(l->lock);
/* Both add `shift_ms` to the times of the claims. */
void log_age_export(struct log *l, int64_t shift_ms, struct buffer *out);
void log_age_import(struct log *l, struct bytes claims, int64_t shift_ms);
void log_age_free(struct log *l);

/* ---- log_cleaning.c: those that can fail are [pool], under `structure` and without `lock` ---- */

/* Whether an append must wait for log_store_wanted_cleaned(). */
static inline bool log_cleaned_is_wanted(const struct log *l) REQUIRES(l->lock)
{
    return l->cleaning.touched_wanted > l->cleaning.stored->touched_offset ||
           l->cleaning.began_under_wanted != l->cleaning.stored->began_under_offset;
}
void log_cleaning_init(struct log_cleaning *c);
void log_cleaning_deinit(struct log_cleaning *c);
struct cleaning_notes *log_cleaning_notes(struct log *l) REQUIRES(l->lock); /* allocates them */
struct cleaned_state log_cleaned_state(struct log *l);
/* Reads fluxmq-cleaned. Returns ERR_CORRUPT if the file is damaged. */
MUST_USE enum err log_load_cleaned(struct log *l, struct errmsg *why);
/* The new state is on stable storage before any getter returns it. */
MUST_USE enum err log_store_cleaned(struct log *l, const struct cleaned_state *s,
                                    struct errmsg *why);
MUST_USE enum err log_store_wanted_cleaned(struct log *l, struct errmsg *why);
/* Lowers the cleaned offset and the gap limit. It must succeed before the log is truncated to
 * `offset`. */
MUST_USE enum err log_lower_cleaned(struct log *l, int64_t offset, struct errmsg *why);
/* For a log whose records are all durably gone. */
MUST_USE enum err log_reset_cleaned(struct log *l, struct errmsg *why);

/* ---- log_link.c: [pool], without `lock` ---- */

/* Reads fluxmq-link. Returns ERR_CORRUPT if the file is damaged. */
MUST_USE enum err log_load_link(struct log *l, struct errmsg *why);
/* Under `structure`. */
MUST_USE enum err log_store_wanted_link(struct log *l, struct errmsg *why);

/* ---- log_check.c: all [pool], without `lock`. ERR_AGAIN: there are new indexes, so take another
 * view; ERR_CORRUPT: log_failed() must follow. ---- */

/* The indexes of the segment hold what is said of them, in order. Without `structure`. */
MUST_USE enum err log_check_indexes(struct log *l, struct segment *s, const struct segment_view *v,
                                    struct errmsg *why);
/* What is in [from, to), `from` being where a batch should begin, are the batches that were
 * written there. Without `structure`. */
MUST_USE enum err log_check(struct log *l, struct segment *s, const struct segment_view *v,
                            uint64_t from, uint64_t to, struct errmsg *why);
/* Whether the indexes and all from the batch that holds `offset` on are right; false: look at the
 * whole. Nothing is appended meanwhile. */
bool log_check_end(struct log *l, struct segment *s, const struct segment_view *v, int64_t offset);
/* The same for all of it, without a look at its indexes. */
MUST_USE enum err log_check_whole(struct log *l, struct segment *s, const struct segment_view *v,
                                  struct errmsg *why);
/* Records and indexes contradict each other: the segment is walked from its front, and is corrupt,
 * or gets new indexes (ERR_AGAIN). Without `structure`. */
MUST_USE enum err log_judge(struct log *l, struct segment *s, struct errmsg *why);

/* ---- recovery.c, recovery_producers.c ---- */

/* Fills a new log from its folder. Never fails: a log that cannot be trusted is offline. If `tail`
 * is NULL, it is taken from what the start has found in published-offsets. */
struct log_tail;
void log_recover(struct log *l, int64_t recovery_point, int64_t start_offset,
                 const struct log_tail *tail);

/* A sound snapshot of the producers at `offset`, where a segment begins, is on stable storage when
 * it returns (its name is not): made anew from the segments before it where it is missing. Under
 * `structure`. [pool] */
MUST_USE enum err log_keep_producers(struct log *l, int64_t offset, struct errmsg *why);
/* Sets *sound if there is a valid snapshot at `offset`, which is then on stable storage. Under
 * `structure`. [pool] */
MUST_USE enum err log_sync_snapshot(struct log *l, int64_t offset, bool *sound, struct errmsg *why);

/* A snapshot of the producers that belongs to no segment, or to another history. */
MUST_USE enum err log_remove_snapshot(struct log *l, int64_t offset, struct errmsg *why);
/* Forgets what is remembered of them behind `offset`. Under `lock`. */
void log_forget_producers(struct log *l, int64_t offset);
/* The producers as the log says, from the youngest snapshot that fits on. [pool] */
MUST_USE enum err log_reload_producers(struct log *l, struct errmsg *why);

/* ---- log_dir_state.c ---- */

/* What log_dir.offline points to while the directory is late. */
extern const char log_dir_late_reason[];
/* Why the directory has failed, or NULL. A late directory is offline, but its recovery goes on. */
static inline const char *log_dir_failure(const struct log_dir *d)
{
    const char *reason = atomic_load(&d->offline);

    return reason != log_dir_late_reason ? reason : NULL;
}
/* A late directory may still be reading its id, which is zero until then. */
static inline struct uuid log_dir_id(const struct log_dir *d)
{
    return atomic_load(&d->is_late) ? (struct uuid){{0}} : d->meta.directory_id;
}
bool log_dir_path(const struct log_dir *d, const char *name, char out[LOG_PATH_MAX]);
/* The log directory of the same node that has this index in log.dirs. */
static inline struct log_dir *log_dir_sibling(struct log_dir *d, int index)
{
    return d + (index - d->index);
}
/* The logs with open files or unsynced records, each with a reference; malloc'ed. */
struct log **log_dir_active_logs(struct log_dir *d, size_t *count);
/* A new folder beside the log's own, for files that are to be removed: it is named like that of a
 * deleted partition, so that the next start removes what is left of it. False: there is none. */
bool log_make_trash(struct log *l, char out[LOG_PATH_MAX]);
/* Writes the name that a partition directory gets when it is deleted or set aside. */
void log_dir_name_aside(struct log_dir *d, const char *folder, const char *suffix, char out[256]);
/* Records that the first `changed` changes of log_dir.names_changed are on disk. */
void log_dir_names_synced(struct log_dir *d, uint64_t changed);
/* The disk has the directory's own names at least as they were after change number `change` of
 * log_dir.names_changed when it returns; one sync covers all that were made by then. [pool] */
MUST_USE enum err log_dir_sync_names(struct log_dir *d, uint64_t change, struct errmsg *why);
/* A log start moved: the checkpoint is written soon. */
void log_dir_start_moved(struct log_dir *d);
void log_dir_no_space(struct log_dir *d);
/* Too many files are open: logs that are not used right now come to rest at the next ticks. */
void log_dir_crowded(struct log_dir *d);
/* Something says that what was published may be missing; the first reason is kept. At the start. */
void log_dir_doubt(struct log_dir *d, const char *fmt, ...) PRINTF(2, 3);
/* For log_manager_disk_stall_ns(): brackets a disk operation; never the wait for a lock or a loop
 * over many files or a whole segment, by which a busy node would look like one whose disk does not
 * answer. */
int log_dir_io_begin(struct log_dir *d);
void log_dir_io_end(struct log_dir *d, int slot);
/* A sync of a file with new bytes has ended, so the disk still works. */
void log_dir_note_progress(struct log_dir *d);
/* Whether U6 applies. It takes no lock. */
bool log_dir_is_unresponsive(const struct log_dir *d);

#endif
