/* raft-meta/libraft/raft_files.h -- reads raft_uv's files without libraft: is what was stored still
 * there?
 *
 * libraft drops everything behind the first bad batch of an open segment, bytes that were
 * acknowledged included, and names no offset where it refuses. So the files are checked before it
 * opens them, and `fluxmq verify` and `fluxmq repair` use the same reader.
 *
 *   metadata1, metadata2   four u64: format 1, version, term, vote; the higher version counts
 *   open-N                 a segment being written, preallocated with zeros: u64 format 1, batches
 *   FIRST-LAST             a closed segment: the same, cut behind its last batch
 *   batch                  u32 crc of header, u32 crc of data, header: u64 count,
 *                          count times (u64 term, u8 type, 3 unused, u32 size); data
 *   snapshot-TERM-INDEX-TIME, and .meta: u64 format 1, u64 crc, u64 configuration index, u64
 *                          size, configuration
 *   forming                ours: the first bootstrap has begun and may not have ended
 *   member                 ours: "RAFT-ID NODE@DIRECTORY\n", without a checksum
 *   closed-INDEX           ours, empty: closed segments reach that far (raft_files_mark_end())
 *
 * All numbers are little endian; the CRC is CRC-32 with the polynomial 04C11DB7, most significant
 * bit first, begun with 0 and not inverted.
 *
 * A batch that does not check, with nothing but garbage behind it in the last segment with data,
 * is a write that was torn by a crash: nobody was told of it, and it is cut. A valid batch behind
 * a bad one, a bad batch in an earlier segment, or a gap between segments is corruption of what
 * was acknowledged: it is reported and never cut but by `fluxmq repair`.
 *
 * Beside the directory, in files named after it, lie notes of our own: `.voters`, whom to dial,
 * `.retired`, the raft id that was given up, and `.cutting`, from which index on the log is being
 * cut: while it is there nobody relies on what begins behind that index, be it what was to go or
 * what was stored since; a start ends the cut. (Older software left a `.cut`, which promises less:
 * nobody heeds it.) raft_founding.c adds `.split` and `.identities`. Text, with its CRC-32C in the
 * last line.
 *
 * Thread: any, while nobody writes the files.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_FILES_H
#define FLUXMQ_RAFT_META_RAFT_FILES_H

#include "protocol/base/bytes.h"
#include "protocol/base/env.h"

struct image;

enum raft_finding_kind {
    RAFT_TORN, /* no loss: what a crash has left half-written, or an older snapshot */
    RAFT_CORRUPT_FILE,
};

struct raft_finding {
    enum raft_finding_kind kind;
    char file[300];
    uint64_t offset;
    char what[160];
    uint64_t first_lost, last_lost; /* indexes that a repair gives up; 0: none known */
};

struct raft_files_report {
    bool any;     /* there are raft files at all */
    bool forming; /* the first bootstrap may not have ended */
    uint64_t term, snapshot_index, first_index, last_index; /* 0: none */
    int segment_count, snapshot_count;
    uint64_t bytes_total;
    int corrupt_count, torn_count;
    struct raft_finding first; /* the first corruption */
    /* The newest configuration has o->voter alone, and the note of whom to dial names nobody else:
     * what it has acknowledged, nobody else relies on. */
    bool votes_alone;
    /* What is wrong with `member`, or NULL. Only raft_notes_check() counts this as corruption,
     * because a start judges that file itself. */
    const char *member_problem;
};

/* What the operator does about a damaged voter among others, with the path of its raft files: with
 * its log and its vote cut, it could elect a leader that lacks what was committed [H1]. */
#define RAFT_REJOIN                                                                                \
    "The other voters hold this metadata. Move the directory %s away but keep the files beside "   \
    "it, remove meta.properties from each data directory, and start the node. It then joins them " \
    "as a new voter"

/* The image of the newest snapshot, which the check has had to build. */
struct checked_snapshot {
    struct image *image; /* a reference; NULL if there is no sound snapshot */
    char name[128];      /* of its file */
};

struct raft_files_options {
    struct env *env;
    const char *dir;   /* .../fluxmq-raft */
    const char *voter; /* "node id@directory id", whose files they are; for votes_alone */
    /* As a start does: what is RAFT_TORN is cut, and so are the zeros that were preallocated behind
     * the data, so that libraft does not read them all again. */
    bool cut_torn;
    /* A sync has failed, and the process with it: what the page cache still has may not be on the
     * disk, and the next sync would not say so. What is read is written again, and synced. */
    bool rewrite;
    /* A start sets this, so that it need not decode the snapshot again. Beside a sound newest
     * snapshot, only the hashes of older ones are then checked. It is set even after an error. */
    struct checked_snapshot *newest;
    /* Each finding as it is made; may be NULL. */
    void (*on_finding)(void *ctx, const struct raft_finding *f);
    /* Each entry of the log that checks, for `fluxmq dump` and deep checks; may be NULL. */
    void (*on_entry)(void *ctx, uint64_t index, uint64_t term, int type, struct bytes data);
    void *ctx;
};

/* [pool] An absent directory is no error: report->any is false.
 * Errors: ERR_IO; ERR_CONFIG for a snapshot of an unknown format. Corruption is in the report. */
MUST_USE enum err raft_files_check(const struct raft_files_options *o,
                                   struct raft_files_report *report, struct errmsg *why);

/* Nothing in libraft's files says where the last closed segment ended, nor where an open one
 * begins: without that segment the log would be shorter, or its end be read in the wrong place. The
 * mark says it, as of the last start or clean stop. Not while a cut or an install is unfinished.
 * A mark that cannot be made is done without. Blocks. */
void raft_files_mark_end(struct env *env, const char *dir);
/* Durably, before the log is cut or replaced by a snapshot. Blocks. */
MUST_USE enum err raft_files_unmark_end(struct env *env, const char *dir, struct errmsg *why);

/* [pool] Adds damaged notes, and a damaged `member`, to the report of raft_files_check(). */
void raft_notes_check(const struct raft_files_options *o, struct raft_files_report *report);

/* `dir`: the raft files'. [pool] */
MUST_USE enum err raft_note_write(struct env *env, const char *dir, const char *name,
                                  const char *text, struct errmsg *why);
/* *text is malloc'ed. ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
MUST_USE enum err raft_note_read(struct env *env, const char *dir, const char *name, char **text,
                                 struct errmsg *why);

/* Durably. */
MUST_USE enum err raft_note_remove(struct env *env, const char *dir, const char *name,
                                   struct errmsg *why);

/* [pool] What would make the files loadable, for a voter that votes alone: cuts the log at the
 * first corruption, sets later segments and bad snapshots aside as FILE.cut, and damaged notes;
 * what an earlier repair has set aside stays. Prints its plan line by line; acts when `act`.
 * ERR_CONFIG: others vote too; `why` says what to do instead. */
MUST_USE enum err raft_files_repair(const struct raft_files_options *o, bool act,
                                    void (*print)(void *ctx, const char *line), struct errmsg *why);

#endif
