/* broker/share/share_leader_internal.h -- the shell around share_partition.h. Not for others.
 *
 * An *entry* is a share partition on its partition's leader. Any worker may lock it and change its
 * core. One worker, its *owner*, runs its timer, loads, writes, dead letters and proposals.
 *
 *   share_leader.c   the table of entries, and the node's calls
 *   share_entry.c    follows the image and the replica, and wakes waiting fetches
 *   share_owner.c    what an owner does for one entry
 *   share_bases.c    creation and base offsets in the quorum (SH4)
 *   share_drops.c    records in the quorum what the delivery limit drops (SH10)
 *   share_failures.c lists the entries with failing records (SH12)
 *   share_sweep.c    finds share partitions without consumers, and frees unused entries
 *   share_ages.c     reads the timestamps of the oldest unfinished records
 *   share_tiered.c   checks a loaded state against the leader epochs of tiered records
 *   share_survey.c   tells the coordinator where records wait
 *   share_report.c   events and log lines
 *   share_metrics.c  the scrape
 *
 * An entry without consumers stays loaded, so that its lag is known and its dead letters are
 * written. It then has no timer and no reference to its replica.
 *
 * Locks:     an owner's, then an entry's, then a replica's. The leader's lock is taken last.
 * Ownership: only the owner frees an entry. Other threads reach it through a seat, or lock it while
 *            they hold the owner's lock.
 */
#ifndef FLUXMQ_BROKER_SHARE_LEADER_INTERNAL_H
#define FLUXMQ_BROKER_SHARE_LEADER_INTERNAL_H

#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "broker/share/share_leader.h"
#include "broker/share/share_partition.h"
#include "broker/share/share_proposals.h"
#include "broker/share/share_seat.h"
#include "protocol/base/hmap.h"
#include "raft-meta/image/share_table.h"

/* If a node's entries and seats take this much memory, no further seat is opened. */
#define SHARE_LEADER_BYTES_MAX ((int64_t)256 * 1024 * 1024)
#define SHARE_RETRY_MS         100

/* What the entries of one group have in common. */
struct share_tally {
    struct text_node node; /* its text is the group id */
    int32_t entries GUARDED_BY(leader->lock);
    _Atomic uint64_t expired, archived, lost;
    char group[];
};

struct share_seat {
    struct share_holder holder;
    struct share_entry *entry;
    _Atomic int32_t opens; /* with 0, the seat remains until it holds no record */
    int32_t member_size;
    char member[];
};

/* A start offset, with the leader epoch of the batch before it. */
struct share_base {
    int64_t offset;
    int32_t epoch;
};

struct share_entry {
    /* These never change. */
    struct share_owner *owner;
    struct share_tally *tally;
    struct topic_partition place;
    struct hmap_node by_key GUARDED_BY(owner->lock);
    struct list_node in_owner GUARDED_BY(owner->lock);

    /* A copy of the core's. It is written under the entry's lock and the leader's. */
    struct share_failures failures;
    struct list_node in_failing;

    /* The replica writes these two under its own lock. */
    _Atomic bool is_posted, is_watching;
    struct message message;

    struct mutex lock; /* guards the fields up to the owner's */
    struct share_partition core;
    uint64_t generation; /* grows whenever the state is dropped */
    uint64_t image_index, configs_index;
    uint64_t state_epoch; /* 0: the image has no such share partition */
    struct share_base base;
    int32_t leader_epoch;
    enum err image_error, error; /* why this node does not serve it */
    enum err refusal;            /* the next plan returns it once */
    int64_t readable_end;
    bool was_reset, is_loaded;
    bool is_added;     /* a new partition of the group's topic, which is created without a fetch */
    bool is_wanted;    /* a fetch has asked for it since the last attempt to create it */
    bool is_busy;      /* a creation, a load or a write is under way */
    bool is_contended; /* fetches wait for record locks, so new ones must queue behind them */
    bool has_backlog;  /* records wait for a member since `backlog_began_ns` (SH8) */
    uint64_t backlog_began_ns, long_backlog_ended_ns;
    int32_t closed_seats;
    struct list fetches, acknowledgements; /* of struct share_wait */
    struct share_wait *turn;               /* the fetch that was woken and has not acquired yet */
    uint64_t timer_ns;
    int64_t unreported_loss;
    /* The timestamp of the record at `aged_offset`, which is or recently was the start offset. */
    int64_t aged_offset, oldest_unix_ms;

    /* Only the owner uses the rest. */
    struct loop_timer timer;
    struct replica *watched;
    struct replica_wait watch;
    struct dead_letter_write *dead_letters;
    uint64_t dead_letter_generation, busy_generation, written_version;
    struct share_base written, durable;
    uint64_t retry_ns, next_report_ns;
    int32_t pins; /* jobs and proposals that will use it */
    uint8_t group_misses;
    bool awaits_tiered_age;
    bool is_recording_drops;
    uint64_t next_drops_ns, next_drops_report_ns;
    struct share_drops unreported_drops;
};

struct share_ages;

struct share_sweep {
    struct message begin;
    _Atomic bool is_running;
    _Atomic bool must_discover;
    struct loop_timer timer;
    struct image *image; /* while share partitions are being discovered */
    struct str group;    /* borrowed from `image`, as is the next */
    const struct share_image *share;
    int64_t table_bytes; /* of the last discovery */
    size_t entries_left;
    bool advances_bases, reads_ages;
    uint64_t next_advance_ns;
};

struct share_owner {
    struct share_leader *leader;
    struct worker *worker;
    _Atomic bool is_closed; /* written under the lock */
    struct mutex lock;
    struct hmap by_key GUARDED_BY(lock);
    struct list entries GUARDED_BY(lock);

    /* Only its worker writes the rest. */
    struct counter acknowledged[SHARE_ACK_TYPES]; /* by this worker's connections */
    struct counter write_failures;
    int32_t outstanding; /* calls, proposals and jobs */
    struct share_proposals creations, advances, drops;
    struct share_ages *ages; /* is being filled */
    int32_t age_jobs, age_queries;
    uint64_t next_warning_ns;
    uint64_t report_window_end_ns;
    int32_t reports;
    struct share_sweep sweep;
};

struct share_leader {
    struct node *node;
    _Atomic int64_t bytes;
    _Atomic bool is_stopping;
    struct mutex lock;
    struct hmap tallies GUARDED_BY(lock);
    struct list failing GUARDED_BY(lock); /* the entries with failing records */
    int owner_count;
    struct share_owner owners[];
};

static inline struct str share_entry_group(const struct share_entry *e)
{
    return e->tally->node.text;
}

static inline struct node *share_entry_node(const struct share_entry *e)
{
    return e->owner->leader->node;
}

static inline struct replica *share_entry_replica(const struct share_entry *e)
{
    return replica_manager_find(share_entry_node(e)->replicas, &e->place.topic, e->place.partition);
}

static inline int64_t share_readable_end(const struct share_settings *s,
                                         const struct replica_view *v)
{
    return s->read_committed ? v->last_stable_offset : v->high_watermark;
}

/* Whether the archiving records wait for the quorum instead of a dead-letter topic (SH10). */
static inline bool share_is_dropping(const struct share_partition *p)
{
    return p->keeps_drops && !p->settings.has_dead_letter_topic;
}

static inline int32_t share_waiting_dead_letters(const struct share_partition *p)
{
    return share_is_dropping(p) ? 0 : p->summary.archiving;
}

/* The partition's start offset, which lies below the local one if the topic is tiered. */
static inline int64_t share_log_start(struct worker *w, const struct topic_partition *place,
                                      int64_t local_start)
{
    return tier_view_log_start(worker_image(w), &place->topic, place->partition, local_start);
}

/* ---- share_leader.c; any thread ---- */

/* Creates it at the first call. */
struct share_leader *share_leader_of(struct node *n);
/* Whether the image names this node as the leader. The error is for a client. */
MUST_USE enum err share_leader_check(const struct node *n, const struct image *i,
                                     const struct topic_partition *place);
struct share_owner *share_leader_owner(struct share_leader *l, struct str group,
                                       const struct topic_partition *place);
struct share_entry *share_leader_find(struct share_owner *o, struct str group,
                                      const struct topic_partition *place) REQUIRES(o->lock);
struct share_entry *share_leader_find_or_add(struct share_owner *o, struct str group,
                                             const struct topic_partition *place) REQUIRES(o->lock);
void share_leader_remove(struct share_owner *o, struct share_entry *e) REQUIRES(o->lock);
void share_leader_free_seat(struct share_seat *s);

/* ---- share_entry.c; any worker ---- */

/* Compares the entry with the image, the replica and the clock, and drops an outdated state.
 * Returns a reference to the replica, or NULL with the reason in `error`. */
struct replica *share_entry_refresh(struct share_entry *e, struct worker *w) REQUIRES(e->lock);
/* The same for a caller that does not need the replica. Returns `error`. */
enum err share_entry_check(struct share_entry *e, struct worker *w) REQUIRES(e->lock);
/* Forgets the state and all locks. The waiting acknowledgements fail with `why`. */
void share_entry_drop(struct share_entry *e, enum err why) REQUIRES(e->lock);
/* Ends the waits of the acknowledgements up to `version`. */
void share_entry_confirm(struct share_entry *e, uint64_t version, enum err result)
    REQUIRES(e->lock);
/* Notes when a backlog begins or ends. share_entry_unlock() does so too. */
void share_entry_follow_backlog(struct share_entry *e) REQUIRES(e->lock);
/* Wakes the next fetch and the owner if they have work, and unlocks the entry. */
void share_entry_unlock(struct share_entry *e) RELEASE(e->lock);
/* Makes the owner run share_owner_serve(). */
void share_entry_post(struct share_entry *e);

/* ---- share_owner.c; on the owner ---- */

void share_owner_on_message(struct message *m);
/* Starts whatever the entry needs. */
void share_owner_serve(struct share_entry *e) REQUIRES(e->lock);

/* ---- share_tiered.c; on the owner ---- */

#define SHARE_TIER_ADVICE                                                                          \
    "It gets no records until tiered storage can be read. Run fluxmq tier status"

/* As share_epochs_valid_end(). If that needs a manifest, this begins to read it and returns -1. The
 * entry is busy meanwhile, and is served again afterwards. */
int64_t share_tiered_valid_end(struct share_entry *e, struct log *log, int64_t shared_offset,
                               const struct share_state *state) REQUIRES(e->lock);

/* ---- share_report.c; on the owner ---- */

/* Records an event for `unreported_loss`, or leaves it for a later call. */
void share_report_loss(struct share_entry *e) REQUIRES(e->lock);
/* The same for `unreported_drops`. */
void share_report_drops(struct share_entry *e) REQUIRES(e->lock);
void share_report_truncation(struct share_entry *e, int64_t old_end_offset) REQUIRES(e->lock);
/* Logs at most one line in ten seconds for each owner. */
void share_report_failure(struct share_entry *e, const char *what, enum err why,
                          const char *advice);

/* ---- share_bases.c; on the owner ---- */

/* Resolves share.auto.offset.reset, and proposes the creation. The entry is busy meanwhile. */
void share_bases_create(struct share_entry *e, struct replica *r) REQUIRES(e->lock);
/* Puts the durable start offset into the next command of `advances`, which the sweep sends. */
void share_bases_advance(struct share_entry *e) REQUIRES(e->lock);

/* ---- share_drops.c; on the owner ---- */

/* Proposes the archiving records as drops, and finishes them afterwards. It may leave them for a
 * later call, which the sweep makes. */
void share_drops_record(struct share_entry *e) REQUIRES(e->lock);

/* ---- share_failures.c; any thread ---- */

/* The caller holds the entry's lock, or is about to free the entry. */
void share_failures_publish(struct share_entry *e);

/* ---- share_ages.c; on the owner ---- */

void share_ages_update(struct share_entry *e) REQUIRES(e->lock);
void share_ages_flush(struct share_owner *o);
/* The age of the oldest unfinished record, or -1 if it is not known yet. Any thread. */
int64_t share_ages_oldest_ms(struct share_entry *e, int64_t lag) REQUIRES(e->lock);

/* ---- share_sweep.c; on the owner ---- */

void share_sweep_begin(struct message *m);
void share_sweep_end(struct share_owner *o);

#endif
