/* storage/format/published.h -- the witness of the tails: how far each log of a directory was
 * published.
 *
 * A page that the kernel lost may look like an append in flight. So beside the logs lies
 * `published-offsets`, a file that is kept in memory: the end of a log is stored there after the
 * log was published up to it and before anybody is told, and lowered before the log is cut. It is
 * not synced for that: it counts only where the page cache was kept (storage_life.h), and then
 * recovery must find at least as much [H2].
 *
 * Format, big endian: records of 32 bytes, the first one a head. An entry: topic id (16), partition
 * (int32), CRC-32C of these (uint32), end offset (int64; -1: the log was given up). The
 * records of sync_marks.h follow the entries that the file was created with.
 *
 * The head and each entry are followed by two records of 24 zeros and one word, which earlier
 * releases take for unused ones. The head's first word is 1 if the file is outdated. An entry's
 * first word is its stamp (storage/log/log_stamp.h), and its second is its start limit (L5).
 *
 * Thread: published_store*() any, for one log one at a time; the others on pool threads, at start
 *         and at stop.
 */
#ifndef FLUXMQ_STORAGE_PUBLISHED_H
#define FLUXMQ_STORAGE_PUBLISHED_H

#include "protocol/base/env.h"

#define FILE_PUBLISHED       "published-offsets"
#define PUBLISHED_ENTRY_SIZE 32

struct published_entry {
    struct uuid topic_id;
    int32_t partition;
    int64_t end_offset;
    uint64_t stamp;       /* of the batch that ends there; 0: none */
    uint64_t start_limit; /* the first segment begins below this offset; 0: unknown */
};

/* The entries that hold, sorted by topic id and partition; malloc'ed. False: not such a file. */
MUST_USE bool published_decode(const uint8_t *p, size_t size, struct published_entry **out,
                               size_t *count);
/* Whether the file was outdated when it had these bytes (EP2). */
bool published_was_outdated(const uint8_t *p, size_t size);
/* NULL: none. */
struct published_entry *published_find(struct published_entry *v, size_t count,
                                       const struct uuid *topic_id, int32_t partition);

/* The file in use. */
struct published;

/* Makes DIR/published-offsets anew, with these entries, each in the cell of its index + 1. */
MUST_USE enum err published_new(struct env *env, const char *dir, const struct published_entry *v,
                                size_t count, struct published **out, struct errmsg *why);
void published_free(struct published *p);
struct sync_marks *published_marks(struct published *p);
/* *cell: where the end offset is stored from now on. */
MUST_USE enum err published_add(struct published *p, const struct published_entry *e,
                                uint32_t *cell, struct errmsg *why);
/* The log is given up; the cell will be another's. */
void published_forget(struct published *p, uint32_t cell);
/* Syncs the file if a log was given up since the last such sync (L3). */
MUST_USE enum err published_sync_forgotten(struct published *p, struct errmsg *why);
MUST_USE enum err published_store(struct published *p, uint32_t cell, int64_t end_offset,
                                  struct errmsg *why);
MUST_USE enum err published_store_stamped(struct published *p, uint32_t cell, int64_t end_offset,
                                          uint64_t stamp, struct errmsg *why);
MUST_USE enum err published_store_start_limit(struct published *p, uint32_t cell, uint64_t limit,
                                              struct errmsg *why);
/* Durably marks the file as outdated (EP2). Only the first call that succeeds syncs it. */
MUST_USE enum err published_outdate(struct published *p, struct errmsg *why);
/* Syncs an outdated file, and removes the mark if that succeeds. No truncation may be running. */
void published_settle(struct published *p);

#endif
