/* replication/link_fetcher.h -- the core that copies partitions from a cluster link's source.
 *
 * A fetcher has one fetch session with each source broker that leads one of its partitions. It
 * builds the requests and reads the responses (link_fetcher.c). For each partition, it decides what
 * is appended, reported or stopped (link_fetcher_partition.c and link_fetcher_records.c), and when
 * the logs are compared (link_fetcher_verify.c). The invariants are in
 * docs/internals/cluster-link.md.
 *
 * After each event, the shell sends all that link_fetcher_next_request() returns, and then steps
 * the partitions that link_fetcher_next_partition() returns. So the next Fetch is on its way while
 * the previous response is appended.
 *
 * Thread:    one at a time. Only `struct link_buffer` is shared between fetchers.
 * Ownership: the shell owns partitions, requests and frames. The core borrows them.
 */
#ifndef FLUXMQ_REPLICATION_LINK_FETCHER_H
#define FLUXMQ_REPLICATION_LINK_FETCHER_H

#include "protocol/base/heap.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "protocol/wire/api.h"
#include "replication/replica_link.h"

#define LINK_PROBLEM_BYTES_MAX 256
/* A partition appends no more while this much lies above its high watermark. */
#define LINK_UNREPLICATED_BYTES_MAX ((size_t)64 << 20)
#define LINK_UNREPLICATED_MARKS     8
/* One append holds this much at most, unless its first batch is larger. */
#define LINK_APPEND_BYTES_MAX ((size_t)1 << 20)

struct link_fetcher;
struct link_frame;
struct link_session;
struct link_topic;

struct link_time {
    uint64_t ns;
    int64_t unix_ms;
};

/* link.buffer.bytes. Each session has an equal share, and reserves space before it asks. */
struct link_buffer {
    size_t bytes_max;
    _Atomic size_t bytes;      /* reserved or held */
    _Atomic size_t held_bytes; /* of responses whose records are not appended yet */
    _Atomic int sessions;
    /* A session that has found no space. No other session reserves before it has. */
    _Atomic(struct link_session *) starved;
};

struct link_fetcher_options {
    struct link_buffer *buffer;
    size_t fetch_bytes_max; /* link.fetch.max.bytes */
    size_t batch_bytes_max; /* the largest batch that this cluster can replicate */
    uint64_t seed;
};

struct link_fetcher *link_fetcher_new(const struct link_fetcher_options *o);
/* It must have no partition, and no request without a result. */
void link_fetcher_free(struct link_fetcher *f);

/* ---- partitions ---- */

/* Y2: the source's epoch `epoch` begins at `offset`. -1 means unknown. */
struct link_epoch {
    int32_t epoch, previous;
    int64_t offset;
};

/* What the image says about a partition's topic. */
struct link_rules {
    bool is_compacted, has_caught_up, copies_offsets;
    bool is_reversed;   /* `link reverse` has made it a mirror */
    bool is_first_copy; /* it began empty, and has not caught up yet */
    uint64_t promotion; /* 0: none runs */
    int64_t delete_retention_ms, caught_up_unix_ms;
    int64_t offsets_unix_ms; /* when the group offsets that were copied last were read (Y7) */
};

/* The mirror's log, and its source epoch in the image. */
struct link_log {
    struct replica_link_view view;
    struct link_epoch epoch;
    /* Y13: it may hold records that the source never had. A report of the epoch clears this. */
    bool needs_proof;
    bool is_copy_only; /* its leader epochs show that it holds none, so only the report is due */
    bool is_tiered;    /* the view has the start offset that clients see, and not the local one */
};

enum link_phase {
    LINK_CLOSED,     /* the log has not been looked at */
    LINK_COPY,       /* fetches at the end */
    LINK_READ_LAST,  /* needs the place of the last batches of the log (Y12) */
    LINK_VERIFY,     /* fetches batches that the log has already */
    LINK_COMPARE,    /* has them compared with the log */
    LINK_AWAIT_END,  /* waits until the source's high watermark has reached the log's end */
    LINK_FIND_START, /* the offset was out of range, so it asks ListOffsets for a hint */
    LINK_PROBE,      /* fetches at the hint, to learn the start offset by topic id (Y5) */
    LINK_STOPPING,
};

/* Signs that copying on would be unsafe (Y3). */
enum link_doubt {
    LINK_NO_DOUBT,
    LINK_DIVERGED,
    LINK_TOO_SHORT,
    LINK_OLD_FORMAT,
    /* These come from Metadata. */
    LINK_OTHER_ID,
    LINK_MISSING,
    LINK_OLDER_EPOCH,
};

/* A comparison of the offsets from `from` to `to`, which has reached `offset`. */
struct link_verify {
    int64_t from, to, offset;
    size_t bytes; /* to fetch */
    int steps;
    int64_t source_start, source_end;
    int64_t matched_offset, unmatched_offset; /* as in struct link_comparison */
    bool has_matched_data;
    bool is_running; /* the shell compares `records` */
    struct link_frame *frame;
    const uint8_t *records;
    size_t records_size;
};

/* Y9: a first copy that may have missed a tombstone is compared as a whole (link_compare.h). */
struct link_audit {
    enum { LINK_AUDIT_NONE, LINK_AUDIT_DUE, LINK_AUDIT_RUNNING, LINK_AUDIT_PASSED } state;
    int64_t goal; /* at this end, it begins if it is due, and is over if it has passed */
    int count;    /* of those that have passed */
};

/* The shell embeds it, and reads only the first group of fields. */
struct link_partition {
    int64_t source_end; /* -1: unknown */
    /* The high watermark has reached all that the source had at this time. Zero means unknown. */
    struct link_time complete;
    uint64_t appended_bytes, appended_records, skipped_offsets;
    bool is_equal; /* Y12: it has been compared with the source since its last break */
    /* How often compaction or a deletion has kept the last records from being compared. */
    uint64_t partial_comparisons;
    struct link_audit audit;

    struct link_fetcher *fetcher;
    struct link_topic *topic;
    struct link_rules rules;
    struct hmap_node by_key;
    struct list_node in_topic, in_session, in_changed, in_work;
    struct heap_node retry;
    int32_t index;
    enum link_phase phase;
    bool has_dropped; /* the records of the last LINK_DO_APPEND are no longer queued */
    bool is_busy;     /* an action has no result yet */
    bool is_resting;  /* it takes no step before `retry` */
    bool is_parked;   /* its records were dropped, and it fetches none while it is busy */
    int failures;     /* in a row */
    char *problem;

    /* The source's side. */
    struct link_session *session;
    int32_t leader_epoch;
    bool needs_metadata;
    bool is_wanted;  /* the session should fetch it */
    bool is_asked;   /* the source's session has it, with the next two fields */
    bool is_watched; /* and has responded, so silence means that nothing has changed */
    bool is_listed;  /* the last ListOffsets request named it */
    bool asks_end;   /* in LINK_FIND_START: the start offset does not explain the error */
    enum link_phase asked_phase;
    int64_t asked_offset, probe_offset;
    enum link_doubt doubt;
    int doubt_count;
    uint64_t doubt_since_ns;
    struct link_time heard, goal_time;
    int64_t goal; /* the source's end at `goal_time` */
    /* The source has records from `offset` on, and has sent none since this time and response. */
    struct {
        int64_t offset;
        uint64_t since_ns;
        uint32_t since_response;
        bool is_overdue;
    } awaited;

    /* The log's side. `next_*` include the records that wait in `chunks`. */
    int64_t end, next_offset, restart_offset;
    int32_t last_epoch, next_epoch;
    /* The last source epoch in which a record was copied, or in which the source had deleted all of
     * the log's offsets. It stays known if the log becomes empty. -1: there is none. */
    int32_t copied_epoch;
    bool is_empty, must_verify, has_report;
    bool needs_proof, has_reported_proof; /* Y13 */
    bool omits_epoch;                     /* the source's leader does not know `next_epoch` */
    int64_t log_start, tail_end;          /* `tail` was read when the log ended at `tail_end` */
    struct replica_link_tail tail;
    struct link_verify verify;
    struct link_epoch report;
    struct list chunks;
    int chunk_count, unreplicated_count;
    uint64_t progress_ns;
    int64_t empty_unix_ms; /* when the log was last known to be empty (Y9) */
    /* The marks are in `first_mark` until a second one is needed, and then on the heap. */
    struct link_mark {
        int64_t end;
        size_t bytes;
    } first_mark, *unreplicated;

    /* Y5: the source's start offset is first seen, then waits for a round, and is then due. */
    int64_t start_seen, start_waiting, start_due, start_applied;
    int64_t start_waiting_unix_ms;
    int start_rounds;
};

void link_fetcher_add(struct link_fetcher *f, struct link_partition *p, struct str topic,
                      const struct uuid *source_topic_id, int32_t index);
/* It may have an action under way, whose result is then not reported. */
void link_fetcher_remove(struct link_partition *p);
/* Call it after link_fetcher_add(), and then about once a second. `log` may be NULL. */
void link_partition_tick(struct link_partition *p, const struct link_rules *rules,
                         const struct link_log *log, struct link_time now);
/* Why it cannot fetch, or NULL. The text is valid until the next call into the core. */
const char *link_partition_problem(const struct link_partition *p);
/* When `source_end` was last known to be the source's end. Zero means never. */
struct link_time link_partition_heard(const struct link_partition *p);
/* Y12: when the log was last known to be a prefix of the source's. 0: it is not known to be one. */
uint64_t link_partition_equal_ns(const struct link_partition *p);

enum link_action_kind {
    LINK_DO_NOTHING,
    LINK_DO_APPEND,          /* `records` at `offset`; the result goes to _on_appended() */
    LINK_DO_ADVANCE_START,   /* to `offset`; the results of the rest go to _on_done() */
    LINK_DO_AWAIT_REPLICAS,  /* until the high watermark has reached `offset` */
    LINK_DO_RESTART,         /* at `offset` */
    LINK_DO_READ_LAST_BATCH, /* into `tail` of the result */
    LINK_DO_COMPARE,         /* from `offset` on; the result goes to _on_compared() */
    LINK_DO_REPORT_EPOCH,    /* `epoch` */
    LINK_DO_STOP,            /* for `reason` */
};

struct link_action {
    enum link_action_kind kind;
    int64_t offset;
    uint8_t *records;
    size_t records_size;
    struct link_frame *frame; /* has `records`; the core may release it before the append ends */
    struct link_epoch epoch;
    const char *reason; /* valid until the next call into the core */
    struct {
        const uint8_t *records; /* likewise; `records_size` is their size */
        int64_t end;
        bool audits, is_first;
    } compare;
};

bool link_fetcher_has_work(const struct link_fetcher *f);
/* The next partition that needs a step, or NULL. */
struct link_partition *link_fetcher_next_partition(struct link_fetcher *f);
/* `log` is NULL if the replica cannot take records. */
struct link_action link_partition_step(struct link_partition *p, const struct link_log *log,
                                       struct link_time now);
/* After ERR_AGAIN, wait for room in the log, and then call _on_done() with LINK_DO_APPEND. */
void link_partition_on_appended(struct link_partition *p, size_t taken, enum err err,
                                struct link_time now);
void link_partition_on_done(struct link_partition *p, enum link_action_kind kind, enum err err,
                            const struct replica_link_tail *tail, struct link_time now);
void link_partition_on_compared(struct link_partition *p, enum err err,
                                const struct link_comparison *c, struct link_time now);

/* ---- requests ---- */

struct link_request {
    int16_t api_key, version_min;
    int32_t broker; /* -1: any */
    size_t response_bytes_max;
    union {
        struct fetch_request fetch;
        struct list_offsets_request list_offsets;
        struct metadata_request metadata;
    } body;
    struct arena arena;           /* of the body; the result frees it */
    struct link_session *session; /* NULL for Metadata */
};

/* The memory of a Fetch response. The core calls release() once, when it needs no record of it. */
struct link_frame {
    size_t bytes;
    void (*release)(struct link_frame *frame);
    struct link_session *session; /* internal, as is the next */
    int references;
};

/* No Fetch is sent before `until_ns`. A `rate` of 0 means that the link has no throttle. */
void link_fetcher_set_throttle(struct link_fetcher *f, int64_t rate, uint64_t until_ns);
/* Each request must get exactly one of the results below. A session has one request at a time, and
 * so has Metadata. */
bool link_fetcher_next_request(struct link_fetcher *f, struct link_time now,
                               struct link_request *out);
/* When to call link_fetcher_next_request() again, after it has returned false. UINT64_MAX means
 * that only an event can change its result. */
uint64_t link_fetcher_due_ns(const struct link_fetcher *f);

/* The records must be writable, and must live as long as `frame`. */
void link_fetcher_on_fetch(struct link_fetcher *f, struct link_request *q,
                           const struct fetch_response *r, struct link_frame *frame,
                           struct link_time now);
void link_fetcher_on_list_offsets(struct link_fetcher *f, struct link_request *q,
                                  const struct list_offsets_response *r, struct link_time now);
void link_fetcher_on_metadata(struct link_fetcher *f, struct link_request *q,
                              const struct metadata_response *r, struct link_time now);

/* Y12: the connection for this broker's Fetch requests has closed, perhaps between two requests. */
void link_fetcher_on_disconnect(struct link_fetcher *f, int32_t broker);

enum link_request_failure {
    LINK_REQUEST_FAILED,
    LINK_REQUEST_UNREADABLE,    /* the response was too large or malformed */
    LINK_REQUEST_OTHER_CLUSTER, /* Metadata names another cluster id */
};
void link_fetcher_on_failure(struct link_fetcher *f, struct link_request *q,
                             enum link_request_failure failure, const char *why,
                             struct link_time now);

#endif
