/* storage/salvage/salvage.h -- records that a node keeps although no replica serves them.
 *
 * An *entry* is one directory beside the partition directories. TOPIC-N.*-salvage holds what a
 * truncation took from a log, and TOPIC-N.*-stray is a whole replica that the metadata does not
 * assign to this node. docs/internals/salvage.md explains the design.
 *
 * Invariants
 *  SV1  If a truncation drops records that may have been committed, they are in an entry on stable
 *       storage before the log changes. The one exception is a disk without space for that.
 *  SV2  An entry ends where its log ended, so it has every marker that the log had for its records.
 *  SV3  An entry is deleted only if the operator drops it, it expires, its topic is known to be
 *       deleted, its records are purged, or its disk would refuse a write. Each deletion is logged.
 *       A topic that the metadata merely lacks is not known to be deleted.
 *  SV4  An entry without a valid manifest neither expires nor gives way.
 *  SV5  If a truncation splits a transaction, the entry also has the batches that stay in the log.
 */
#ifndef FLUXMQ_STORAGE_SALVAGE_H
#define FLUXMQ_STORAGE_SALVAGE_H

#include "protocol/base/env.h"
#include "storage/format/partition_files.h"

#define SALVAGE_SUFFIX  "-salvage"
#define STRAY_SUFFIX    "-stray"
#define SALVAGE_ID_SIZE 13 /* 12 hexadecimal digits */

/* This empty file marks a stray whose leader epochs another log of the partition has used again. */
#define FILE_SUPERSEDED "fluxmq-superseded"

/* START.begun holds the batches of SV5, which lie below the start offset. */
#define SALVAGE_BEGUN_SUFFIX ".begun"

enum salvage_cause {
    SALVAGE_ELECTION, /* truncated after an unclean election or a recovery of the metadata */
    SALVAGE_LINK,     /* truncated by `link reverse --truncate` */
    SALVAGE_STRAY,    /* a replica that the metadata lacks, or that may have more than the leader */
    SALVAGE_MOVED,    /* a replica that was replaced while its node or directory was down */
    SALVAGE_DELETED,  /* a replica of a topic that was deleted while this node was down */
    SALVAGE_DAMAGED,  /* a replica as it was before a repair truncated it */
    SALVAGE_KEPT_TOPIC,   /* a replica of a deleted topic that can be restored */
    SALVAGE_KEPT_RECORDS, /* what DeleteRecords or a shortened retention has taken (log_keep.h) */
    SALVAGE_FOUND, /* a directory without a manifest, such as a stray of an earlier release */
};
#define SALVAGE_CAUSE_COUNT (SALVAGE_FOUND + 1)
/* "election", "link", "stray", "moved", "deleted", "damaged", "kept-topic", "kept-records" or
 * "found". */
const char *salvage_cause_name(enum salvage_cause cause);

/* Such an entry serves only to undo a deletion, so `fluxmq salvage` does not list it. */
static inline bool salvage_cause_is_kept(enum salvage_cause cause)
{
    return cause == SALVAGE_KEPT_TOPIC || cause == SALVAGE_KEPT_RECORDS;
}

struct salvage_manifest {
    char topic[250];
    struct uuid topic_id; /* zero: not known */
    int32_t partition;    /* -1: not known */
    enum salvage_cause cause;
    int32_t cause_epoch; /* the leader epoch that caused the truncation or began a restore, or -1 */
    int32_t last_epoch;  /* the log's last leader epoch, or -1 */
    /* The records lie in [start_offset, end_offset). An end of -1 is not known. */
    int64_t start_offset, end_offset;
    int64_t created_unix_ms;
    int64_t renewed_unix_ms; /* the entry ages from this time */
    int64_t synced_offset;   /* the log's recovery point */
    int64_t segment_bytes;   /* if the segments are smaller, records are missing */
    /* Only the two kept causes have these. */
    int64_t high_watermark; /* of a kept topic's replica; 0: not known */
    int64_t keep_ms;        /* for so long, kept records stay */
    int32_t purge_count;    /* of the topic, when the records were deleted */
    bool is_doubtful;       /* a power failure may have taken the end of a kept topic's replica */
};

#define SALVAGE_NOT_MEASURED INT64_MIN

struct salvage_entry {
    char id[SALVAGE_ID_SIZE];  /* unique on its node, and the same after a restart */
    char name[256];            /* of the directory */
    bool is_measured;          /* salvage_find_end() has run */
    bool has_unstored_renewal; /* the manifest is newer than its file */
    bool is_superseded;        /* it has FILE_SUPERSEDED */
    bool is_claimed;           /* a thread is changing or deleting it */
    int dir_index;             /* in log.dirs */
    struct salvage_manifest manifest;
    uint64_t size_bytes;     /* of its segments */
    uint64_t own_bytes;      /* of those that it does not share with its log */
    int64_t log_state;       /* in which that was measured, or SALVAGE_NOT_MEASURED */
    int64_t expires_unix_ms; /* -1: never */
};

/* Whether the entry may hold the last copy of a committed record, so that an operator must act. */
static inline bool salvage_needs_attention(const struct salvage_entry *e)
{
    return e->manifest.cause <= SALVAGE_STRAY;
}

bool salvage_is_entry_name(const char *name);
/* The id follows from the directory's name. If it is taken, the next attempt gives another. */
void salvage_make_id(const char *name, uint64_t attempt, char out[SALVAGE_ID_SIZE]);

/* Returns false unless the bytes are exactly what salvage_manifest_write() writes. */
bool salvage_manifest_parse(const uint8_t *p, size_t size, struct salvage_manifest *out);
/* [pool] With `is_durable`, the manifest and all names in `path` are synced when this returns. */
MUST_USE enum err salvage_manifest_write(struct env *env, const char *path,
                                         const struct salvage_manifest *m, bool is_durable,
                                         struct errmsg *why);
/* [pool] Returns false if the directory `path` has no valid manifest that can be read. */
bool salvage_manifest_read(struct env *env, const char *path, struct salvage_manifest *out);
/* [pool] Describes the directory `path`, which may also be a partition directory of a stopped node.
 * It reads no record, so an entry without a manifest has no known end. ERR_NOT_FOUND, ERR_IO. */
MUST_USE enum err salvage_describe(struct env *env, const char *path, struct salvage_entry *out,
                                   struct errmsg *why);

#endif
