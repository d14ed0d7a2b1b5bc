/* storage/salvage/salvage_catalog.h -- the salvage entries of a node, in memory.
 *
 * A thread that changes an entry's directory first claims the entry, so that a truncation and a
 * deletion never work on the same directory.
 *
 * Thread: any. Nothing here waits for the disk.
 */
#ifndef FLUXMQ_STORAGE_SALVAGE_CATALOG_H
#define FLUXMQ_STORAGE_SALVAGE_CATALOG_H

#include "protocol/base/metrics.h"
#include "storage/salvage/salvage.h"

/* After a start, an entry stays at least this long, unless the retention is shorter. The clock may
 * be wrong, or the node may have been down for all the time in which the operator could act. */
#define SALVAGE_GRACE_MS INT64_C(3600000)
/* The node looks for expired entries this often. */
#define SALVAGE_SOON_MS 1000

#define SALVAGE_DIRS_MAX 64
/* Between two calls of salvage_catalog_take_evictions(), so many topics are told apart. */
#define SALVAGE_EVICTIONS_MAX 32

/* SA1. Of the other entries, a replica has the records, or SV4 keeps them on the disk. */
static inline bool salvage_is_last_copy(enum salvage_cause cause)
{
    return cause != SALVAGE_MOVED && cause != SALVAGE_DAMAGED && cause != SALVAGE_FOUND;
}

/* The last copies of one topic that clients' writes or the limit of KP2 have evicted. */
struct salvage_eviction {
    char topic[250]; /* empty: it stands for all further topics */
    bool is_kept, is_for_limit;
    int32_t entry_count;
    uint64_t bytes;
    /* Of the first entry. */
    int32_t partition;
    int64_t start_offset, end_offset;
};

struct salvage_catalog;

struct salvage_catalog *salvage_catalog_new(struct env *env);
void salvage_catalog_free(struct salvage_catalog *c);
/* With -1 or during a pause, no entry expires. After a pause, each has its whole time again.
 * Kept entries do not go by this: the metadata or their manifests have their times. */
void salvage_catalog_set_retention(struct salvage_catalog *c, int64_t retention_ms, bool is_paused);
bool salvage_catalog_is_paused(const struct salvage_catalog *c);
/* It takes no lock. */
bool salvage_catalog_is_empty(const struct salvage_catalog *c);

/* Sets the entry's id, and stores a copy. */
void salvage_catalog_add(struct salvage_catalog *c, struct salvage_entry *e);
/* Copies at most `capacity` entries whose ids follow `after_id`, and returns their number. */
size_t salvage_catalog_list(struct salvage_catalog *c, const char *after_id,
                            struct salvage_entry *out, size_t capacity);
/* The same among the entries that wanted() accepts. It runs under the catalog's lock. */
size_t salvage_catalog_list_some(struct salvage_catalog *c, const char *after_id,
                                 bool (*wanted)(const void *ctx, const struct salvage_entry *e),
                                 const void *ctx, struct salvage_entry *out, size_t capacity);
/* What deleting the entries of this cause would free in a log directory. It takes no lock. */
uint64_t salvage_catalog_bytes(const struct salvage_catalog *c, int dir_index,
                               enum salvage_cause cause);
/* An entry may share files with its log. `log_state` is any number that changes when the log may
 * have given up a file. This returns false if the entry was measured in that state. */
bool salvage_catalog_needs_measuring(struct salvage_catalog *c, const char *id, int64_t log_state);
/* Of the entry's segments, the log does not have `own_bytes`. */
void salvage_catalog_set_own_bytes(struct salvage_catalog *c, const char *id, int64_t log_state,
                                   uint64_t own_bytes);
/* How many kept entries were ever added or changed. It takes no lock. */
uint64_t salvage_catalog_kept_changes(const struct salvage_catalog *c);
bool salvage_catalog_find(struct salvage_catalog *c, const char *id, struct salvage_entry *out);
/* Whether the next check would delete the entry, with this retention and without a pause. */
bool salvage_catalog_would_expire(struct salvage_catalog *c, const char *id, int64_t retention_ms);
/* Sets the end offset and the last epoch of an entry whose end was not known. */
void salvage_catalog_set_end(struct salvage_catalog *c, const struct salvage_entry *e);

/* ERR_NOT_FOUND, or ERR_AGAIN if the entry is claimed. */
MUST_USE enum err salvage_catalog_claim(struct salvage_catalog *c, const char *id,
                                        struct salvage_entry *out);
/* Claims the entry of the lowest rank, leaving out claimed entries and negative ranks. Returns
 * false if there is none. rank() runs under the catalog's lock. */
bool salvage_catalog_claim_lowest(struct salvage_catalog *c,
                                  int64_t (*rank)(const void *ctx, const struct salvage_entry *e),
                                  const void *ctx, struct salvage_entry *out);
/* Each of these ends a claim. The first stores the changed entry. */
void salvage_catalog_release(struct salvage_catalog *c, const struct salvage_entry *e);
void salvage_catalog_remove(struct salvage_catalog *c, const struct salvage_entry *e);

void salvage_catalog_note_eviction(struct salvage_catalog *c, const struct salvage_entry *e,
                                   bool is_for_limit);
/* Returns what was noted since the last call, or NULL. The caller frees it. */
struct salvage_eviction *salvage_catalog_take_evictions(struct salvage_catalog *c, size_t *count);
/* Records that may have been the last copy were given up for lack of disk space. */
void salvage_catalog_count_eviction(struct salvage_catalog *c);
void salvage_catalog_register_metrics(struct salvage_catalog *c, struct metrics *metrics);

#endif
