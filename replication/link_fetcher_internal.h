/* replication/link_fetcher_internal.h -- what the files of the link fetcher's core share. */
#ifndef FLUXMQ_REPLICATION_LINK_FETCHER_INTERNAL_H
#define FLUXMQ_REPLICATION_LINK_FETCHER_INTERNAL_H

#include "protocol/base/elapsed.h"
#include "replication/link_fetcher.h"

#define LINK_MS UINT64_C(1000000)
/* An error that a change of leaders explains is shown only after this many failures in a row. */
#define LINK_QUIET_FAILURES 3
/* The responses from which one partition may have records that are not appended yet. */
#define LINK_CHUNKS_MAX  8
#define LINK_BROKERS_MAX 64 /* that Metadata requests rotate through */
/* A request names no more than the fetcher's own partitions, so its arena needs no budget. */
#define LINK_ARENA_BYTES (SIZE_MAX / 2)

struct link_topic {
    struct text_node by_name;
    struct list_node in_fetcher;
    struct list_node in_queue; /* of topics that need Metadata, or of those that were asked for */
    struct uuid source_id;
    struct list partitions;
    char name[];
};

struct link_session {
    struct list_node node;
    int32_t broker;
    int32_t id, epoch; /* KIP-227; in epoch 0, the request is a full one */
    bool must_reset;   /* the next request is a full one */
    bool is_in_flight;
    bool is_disconnected;   /* the connection has closed since the request under way was made */
    struct list partitions; /* those that had records last are at the end */
    struct list changed;    /* the next request must name or forget these */
    int32_t count, wanted_count;
    bool has_start_to_find;
    uint64_t due_ns, paused_ns;
    int failures, futile_responses;
    uint32_t responses; /* those that a quota has emptied do not count */
    char problem[LINK_PROBLEM_BYTES_MAX];
    struct link_time asked, heard;
    int32_t wait_ms;
    bool is_urgent; /* the request names a partition that is not equal until it is answered */

    size_t reserved_bytes, held_bytes;
    bool is_short_of_buffer;
    /* A response was too large, so requests reserve this much until `large_until_ns`. */
    size_t large_bytes, usual_bytes;
    uint64_t large_until_ns;
    /* Even the largest reservation was too small. To find the partition with that batch, requests
     * name only `search_width` partitions, until `search_left` have been tried. */
    int32_t search_width, search_left;
};

struct link_fetcher {
    struct link_fetcher_options options;
    struct hmap partitions, topics_by_name;
    struct list topics, sessions, work;
    struct heap retries;
    int64_t throttle_rate;
    uint64_t throttle_until_ns, due_ns;

    struct list metadata_queue, metadata_asked;
    bool metadata_is_in_flight, metadata_rotates;
    uint64_t metadata_due_ns, refresh_due_ns;
    int metadata_failures;
    char metadata_problem[LINK_PROBLEM_BYTES_MAX];
    int32_t brokers[LINK_BROKERS_MAX];
    uint32_t broker_count, broker_turn;
};

/* Whole batches of one partition in one response. */
struct link_chunk {
    struct list_node node;
    struct link_frame *frame;
    uint8_t *records;
    size_t size;
    /* So many of its first bytes have passed all checks. An append may have overwritten their
     * leader epoch, which was `checked_epoch`. */
    size_t checked;
    int32_t checked_epoch;
    int64_t arrived_unix_ms;
    bool has_transactions; /* among the batches that have been checked */
    bool begins_log;       /* the log held no batch before it */
};

static inline uint64_t link_backoff_ns(int failures)
{
    return MIN(25 * LINK_MS << MIN(failures, 6), 1000 * LINK_MS);
}

/* link_fetcher.c */
struct link_partition *link_fetcher_find(const struct link_fetcher *f, const struct uuid *source_id,
                                         int32_t index);
/* Call it when anything has changed that decides whether or where the partition is fetched. */
void link_partition_touch(struct link_partition *p);
/* Ignores what the request under way returns for it, and makes the next response name it. */
void link_partition_ask_afresh(struct link_partition *p);
void link_partition_wake(struct link_partition *p);
/* False: the source names too many brokers as leaders. */
bool link_partition_set_leader(struct link_partition *p, int32_t broker, int32_t leader_epoch);
void link_session_fail(struct link_fetcher *f, struct link_session *s, const char *why,
                       uint64_t now_ns);
void link_session_end_request(struct link_fetcher *f, struct link_request *q);
void link_frame_unref(struct link_fetcher *f, struct link_frame *frame);

/* link_fetcher_metadata.c */
void link_topic_want_metadata(struct link_fetcher *f, struct link_topic *t);
bool link_metadata_next_request(struct link_fetcher *f, uint64_t now_ns, struct link_request *out);
void link_metadata_on_failure(struct link_fetcher *f, bool is_other_cluster, const char *why,
                              uint64_t now_ns);
bool link_session_find_starts(struct link_session *s, struct link_request *out);

/* link_fetcher_partition.c */
int64_t link_partition_fetch_offset(const struct link_partition *p);
/* It backs off, and then asks for Metadata. An error that is not `is_lasting` is shown late. */
void link_partition_fail(struct link_partition *p, uint64_t now_ns, bool is_lasting,
                         const char *fmt, ...) PRINTF(4, 5);
void link_partition_doubt(struct link_partition *p, enum link_doubt doubt, uint64_t now_ns,
                          const char *fmt, ...) PRINTF(4, 5);
void link_partition_stop(struct link_partition *p, const char *fmt, ...) PRINTF(2, 3);
void link_partition_recover(struct link_partition *p);
/* Enters the phase in which it copies, or the one that must come before. */
void link_partition_resume(struct link_partition *p);
void link_partition_note_source(struct link_partition *p, int64_t end, struct link_time heard);
void link_partition_note_start(struct link_partition *p, int64_t start, int64_t now_unix_ms);

/* link_fetcher_records.c */
/* Returns whether the response has brought the partition any further. */
bool link_partition_on_data(struct link_partition *p,
                            const struct fetch_response_partition_data *data,
                            struct link_frame *frame, struct link_time now);
void link_partition_on_start_hint(struct link_partition *p, int64_t start, uint64_t now_ns);
void link_partition_on_end_hint(struct link_partition *p, int64_t end, uint64_t now_ns);
struct link_action link_partition_next_append(struct link_partition *p, const struct link_log *log,
                                              struct link_time now);
void link_partition_consume(struct link_partition *p, size_t taken);
void link_partition_drop_chunks(struct link_partition *p);

/* link_fetcher_verify.c */
/* Y12: the next response may come from another log, so the partition must compare again. */
void link_partition_break(struct link_partition *p);
/* `source_start` is below the log's end, and is 0 if it is not known. */
void link_verify_begin(struct link_partition *p, int64_t source_start);
void link_verify_on_no_batch(struct link_partition *p, int64_t high_watermark);
/* `it` stands before a whole batch that reaches the fetched offset. */
void link_verify_on_batches(struct link_partition *p,
                            const struct fetch_response_partition_data *data,
                            struct record_batch_iterator it, struct link_frame *frame);
struct link_action link_verify_action(struct link_partition *p);
void link_verify_release(struct link_partition *p);
/* If these return false, the partition has failed. The first is for a log whose last record the
 * source lacks (Y13), and the second for each response at the log's end. */
bool link_verify_admits_unproven(struct link_partition *p, uint64_t now_ns);
bool link_verify_admits_copy(struct link_partition *p, int64_t source_start, uint64_t now_ns);
/* Y9: a tombstone may be missing. Returns whether an audit will decide that later. */
bool link_audit_defer(struct link_partition *p);
void link_audit_step(struct link_partition *p);

#endif
