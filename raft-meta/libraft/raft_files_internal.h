/* raft-meta/libraft/raft_files_internal.h -- what the check and the repair of libraft's files
 * share. Not for others. */
#ifndef FLUXMQ_RAFT_META_RAFT_FILES_INTERNAL_H
#define FLUXMQ_RAFT_META_RAFT_FILES_INTERNAL_H

#include "raft-meta/libraft/raft_files.h"

#define DISK_FORMAT       1
#define METADATA_SIZE     32
#define SEGMENT_BYTES_MAX (256u << 20)
#define PATH_BYTES_MAX    4096
#define NAME_BYTES_MAX    128

struct segment {
    char name[NAME_BYTES_MAX];
    bool is_open;
    uint64_t first, last; /* closed */
    uint64_t counter;     /* open */
};

struct snapshot_name {
    char name[NAME_BYTES_MAX]; /* without .meta */
    uint64_t term, index, time;
    bool has_meta, has_data;
};

struct checker {
    const struct raft_files_options *o;
    struct raft_files_report *report;
    struct segment *segments;
    int segment_count;
    int last_with_data; /* index of the last open segment that is not all zeros; -1: none */
    struct snapshot_name *snapshots;
    int snapshot_count;
    bool metadata[2];
    uint64_t next_index, last_term;
    uint64_t marked_end;             /* of the closed segments; 0: there is no mark */
    uint64_t cut;                    /* the log was being cut from there on; 0: it was not */
    struct segment *corrupt_segment; /* the first one, for the repair */
    uint64_t corrupt_offset, corrupt_kept_last;
    bool corrupt_metadata, corrupt_snapshot;
    uint64_t configuration_index;                   /* of the newest that was read */
    bool configuration_read, configuration_is_ours; /* ... which has o->voter alone */
    uint8_t *configuration;                         /* a copy of the newest, or NULL */
    size_t configuration_size;
};

/* ---- raft_files.c ---- */

void checker_path(const struct checker *c, const char *name, char out[PATH_BYTES_MAX]);
void checker_add_finding(struct checker *c, enum raft_finding_kind kind, const char *file,
                         uint64_t offset, const char *what);
bool snapshot_name_is_newer(const struct snapshot_name *a, const struct snapshot_name *b);
/* Ends the segment at `at`. What was torn off must not come back and is synced; preallocated zeros
 * may, they say nothing. */
enum err checker_cut_segment(struct checker *c, const struct segment *s, uint64_t at, bool durably,
                             struct errmsg *why);
enum err checker_run(struct checker *c, struct errmsg *why);
void checker_deinit(struct checker *c);
enum err checker_remove_end_mark(const struct checker *c, struct errmsg *why);

/* ---- raft_files_member.c ---- */

#define MEMBER_FILE "member"

/* Sets report->member_problem, after the log has been read. */
enum err checker_check_member(struct checker *c, struct errmsg *why);
/* The raft id of o->voter in the newest configuration. It is 0 if the voter is not in it, or has
 * given that id up. */
uint64_t checker_own_raft_id(const struct checker *c);

/* ---- raft_notes.c ---- */

void raft_note_path(const char *dir, const char *name, char out[PATH_BYTES_MAX]);

#endif
