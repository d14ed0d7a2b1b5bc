/* tests/sim/links/mirror_history.h -- what the clients of both sites were told, offset by offset.
 *
 * Each record carries its number in a header. An acknowledgement or a read adds it to the known log
 * of its site. What is known never changes, unless a fault may have taken the log's end or a
 * reversal has truncated it. A mirror's records are also compared with the source's known log.
 */
#ifndef FLUXMQ_TESTS_SIM_MIRROR_HISTORY_H
#define FLUXMQ_TESTS_SIM_MIRROR_HISTORY_H

#include "tests/sim/links/site_client.h"

#define COMMIT_MARKER UINT32_MAX
#define ABORT_MARKER  (UINT32_MAX - 1)

/* Returns the number of the batch's i-th record. */
uint32_t history_add_record(struct site_client *a, const struct site_batch *b, int32_t i,
                            uint8_t key);
uint32_t history_add_transaction(struct site_client *a);

/* How things stood when a batch was first sent. */
struct history_attempt {
    uint32_t first_record;
    int term;
    bool was_reversing;
};
struct history_attempt history_attempt(const struct site_client *a, const struct site_batch *b);
void history_produced(struct site_client *a, const struct site_batch *b,
                      const struct history_attempt *attempt, int code);

/* 0: the offset is unknown. */
uint32_t history_record_at(const struct known_log *l, int64_t offset);
void history_truncate(struct known_log *l, int64_t offset);

struct read_entry {
    int64_t offset;
    struct known_entry known;
    uint8_t key;
    bool is_tombstone;
    bool is_aborted; /* a read_committed consumer skips it */
};

/* A whole partition as a consumer has read it. Zero it before its first use. */
struct log_copy {
    int64_t start, end; /* the end is the last stable offset or the high watermark */
    int64_t high_watermark;
    struct read_entry *v;
    size_t count, capacity;
};

/* Reads the partition on the client's site, checks it and adds it to what is known. It returns
 * false if a request has failed, or if the read was too slow to show one state of the log. */
bool history_read(struct site_client *a, struct site_topic *t, int32_t partition, bool committed,
                  struct log_copy *out);

#endif
