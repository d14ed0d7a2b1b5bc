/* broker/share/share_partition.h -- decides which member gets which records of a partition.
 *
 * This core keeps only the unfinished records below `end_offset`. Each change that must be stored
 * raises `version`. The shell stores a snapshot, and reports when that version is durable.
 *
 * Invariants
 *  SH1  A released record goes to no member, and a failed record to no dead-letter topic, before
 *       the change is durable. If a write fails, the shell clears the core and restores it.
 *  SH5  A record has at most one holder. The start offset passes only finished records.
 *  SH6  A restored state is truncated to the part of the log that it still describes.
 *  SH7  A delivery is limited by its member's pace (share_pace.h), even within a batch.
 *  SH12 Without a delivery limit, a record is retried until a member accepts or rejects it, and it
 *       holds up no other record. After SHARE_FAILING_COUNT failed deliveries, it is *failing*.
 *       Failing records get at most every second delivery while other records wait, and take turns
 *       in the order of their offsets. They do not count against the lock limit. Unless that limit
 *       is configured, neither does any other record that waits for a retry.
 *
 * Fair shares: a member may acquire while it holds less than its share, which is the lock limit
 * divided by the number of members. It can come to hold more, because a batch is delivered whole
 * and because members join. That excess does not count against the limit, so it takes nothing from
 * the other members. Unfinished records without a holder count in full, except as SH12 says.
 *
 * Thread:    one at a time.
 * Ownership: the caller owns the holders. It may read all fields, and sets `keeps_drops`.
 * Units:     `*_ns` are monotonic nanoseconds.
 */
#ifndef FLUXMQ_BROKER_SHARE_PARTITION_H
#define FLUXMQ_BROKER_SHARE_PARTITION_H

#include "broker/config/config_share.h"
#include "broker/share/dead_letter.h"
#include "broker/share/share_records.h"
#include "broker/share/share_spans.h"
#include "broker/share/share_state.h"
#include "protocol/base/list.h"

/* A batch is split if its member would otherwise hold more records than this. */
#define SHARE_HELD_MAX 12288
/* With so many unfinished records, no new ones are acquired. So a state can always be stored, even
 * if each record needs its own range. */
#define SHARE_UNFINISHED_MAX (SHARE_STATE_RANGES_MAX - SHARE_HELD_MAX)
#define SHARE_NEVER          UINT64_MAX
/* With Kafka's default limit, the delivery after so many failed ones is the last. */
#define SHARE_FAILING_COUNT 4

struct share_holder {
    struct list_node node;
    int32_t held;
};

/* Numbers of records. The core only adds to them. */
struct share_counts {
    uint64_t acknowledged[SHARE_ACK_TYPES];
    uint64_t expired;
    uint64_t archived; /* rejected, or at the delivery limit */
    uint64_t lost;     /* deleted from the log while they still needed a delivery */
};

/* The failing records (SH12). If there is none, all fields are 0. */
struct share_failures {
    int64_t first_offset;
    int32_t count;
    int16_t first_delivery_count; /* the failed deliveries of the record at `first_offset` */
    bool is_full;                 /* SHARE_UNFINISHED_MAX is reached */
};

/* It is derived from the spans after each change. */
struct share_summary {
    int64_t start_offset;
    int64_t undelivered_offset; /* the first record that still needs a delivery */
    int64_t available_offset;   /* the first record that can be delivered again, or -1 */
    int64_t failing_offset;     /* failing records count only here: the next in turn, or -1 */
    uint64_t due_ns;            /* when share_partition_advance() has work, or SHARE_NEVER */
    int32_t unfinished, held, archiving;
    int32_t exempt; /* from the lock limit (SH12) */
    struct share_failures failures;
    bool has_dead_letters; /* some can be written now */
    bool awaits_write;     /* a span waits for a version to become durable */
};

/* SH12: when failing records are delivered. A new leader begins with all zeros. */
struct share_retries {
    int64_t next_offset;      /* the round continues here */
    uint64_t paused_until_ns; /* 0: they are not paused */
    int32_t recovered;        /* so many were accepted since one has failed again */
    bool has_turn;            /* the last delivery had other records */
};

struct share_partition {
    struct share_settings settings;
    bool keeps_drops; /* SH10: an exhausted record is archiving even without a dead-letter topic */
    struct share_spans spans;
    int64_t end_offset; /* no offset from here on was delivered */
    uint64_t version, durable_version;
    bool has_skipped;    /* offsets were finished since the last snapshot, without a new version */
    bool has_slow_jobs;  /* a pace has limited a delivery, so a new member starts with one record */
    uint64_t expired_ns; /* when a lock last expired, or 0 */
    /* When a record was last accepted or rejected, and its share of its delivery's time. */
    uint64_t finished_ns, record_ns;
    struct share_retries retries;
    int32_t holder_count;
    struct list holders;
    struct share_summary summary;
    struct share_counts counts;
};

void share_partition_init(struct share_partition *p);
void share_partition_configure(struct share_partition *p, const struct share_settings *s);
/* Forgets all records and locks, and frees their memory. The holders stay. */
void share_partition_clear(struct share_partition *p);
/* Takes a valid state. The offsets from `valid_end` on count as never delivered (SH6). */
void share_partition_restore(struct share_partition *p, const struct share_state *s,
                             int64_t valid_end);
/* Fills all of `out` but its epochs. Returns its ranges, which the caller frees. */
struct share_range *share_partition_snapshot(struct share_partition *p, struct share_state *out);
/* Raises the version, so that the state is stored. */
void share_partition_touch(struct share_partition *p);
void share_partition_on_durable(struct share_partition *p, uint64_t version);

void share_partition_join(struct share_partition *p, struct share_holder *h);
/* The member must hold nothing. */
void share_partition_leave(struct share_partition *p, struct share_holder *h);

/* How many more records the member may hold. */
int32_t share_partition_allowance(const struct share_partition *p, const struct share_holder *h);
/* The offset below `readable_end` that a member with an allowance acquires next, or -1. */
int64_t share_partition_next_offset(const struct share_partition *p, int64_t readable_end);
/* Whether a member that joined now could acquire a record below `readable_end`. */
bool share_partition_has_backlog(const struct share_partition *p, int64_t readable_end);
void share_partition_acquire(struct share_partition *p, struct share_holder *h,
                             struct share_acquisition *a, uint64_t now_ns);
/* ERR_AGAIN: the acknowledgements are applied, and succeed when the current version is durable.
 * After ERR_INVALID_REQUEST or ERR_INVALID_RECORD_STATE, nothing has changed. */
MUST_USE enum err share_partition_acknowledge(struct share_partition *p, struct share_holder *h,
                                              const struct share_ack *acks, int32_t count,
                                              uint64_t now_ns);
void share_partition_release(struct share_partition *p, struct share_holder *h, uint64_t now_ns);
/* Expires locks, and makes released records available. It costs nothing unless one is due. */
void share_partition_advance(struct share_partition *p, uint64_t now_ns);
/* Gives up the deleted records that need a delivery. A held record can still be acknowledged, and a
 * failed one still gets its dead letter, so the start offset can be below the log's. If a held one
 * is released, the next call gives it up. */
void share_partition_on_log_start(struct share_partition *p, int64_t log_start_offset);

/* Returns how many ranges it has put into `out`. Only one write may be under way. */
int32_t share_partition_begin_dead_letters(struct share_partition *p, struct dead_letter_range *out,
                                           int32_t capacity);
void share_partition_finish_dead_letters(struct share_partition *p);

/* The number of unfinished offsets, including those below `readable_end` that were not delivered.
 */
int64_t share_partition_lag(const struct share_partition *p, int64_t readable_end);
/* The span that has been held longest, or NULL. */
const struct share_span *share_partition_oldest_lock(const struct share_partition *p);

#endif
