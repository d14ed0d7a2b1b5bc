/* storage/format/partition_files.h -- the name of a partition directory and the names of the files
 * in it. The broker and the offline tools both use these rules.
 */
#ifndef FLUXMQ_STORAGE_PARTITION_FILES_H
#define FLUXMQ_STORAGE_PARTITION_FILES_H

#include "storage/format/segment.h"

/* "TOPIC-N", with a legal topic name; false for any other. */
bool partition_folder_parse(const char *name, char topic[250], int32_t *partition);

/* BASE.OFFSET.unsynced.cut, BASE.log.unsynced.cut: what recovery cut. `fluxmq repair` leaves files
 * of other names, which stay. */
#define LOG_CUT_SUFFIX ".unsynced.cut"

/* If it exists, offsets may be missing in the log although no record is lost; see gaps_state.h. */
#define FILE_GAPS "fluxmq-gaps"

/* If this empty file exists, the oldest segments were removed while the node was stopped. */
#define FILE_LOST_START "fluxmq-lost-start"

/* The journal's runs of a log that could not be synced; see storage/journal/journal_replay.h. */
#define FILE_SAVED_RUNS "fluxmq-runs"

/* The manifest of a salvage entry. A partition has it until its restore is finished. */
#define FILE_SALVAGE "fluxmq-salvage"

/* The files of a partition's folder, by kind; also for tools that look at a folder offline. */
struct folder {
    int64_t *segments; /* base offsets, ascending */
    int segment_count;
    int64_t *snapshots; /* offsets, ascending */
    int snapshot_count;
    char **leftovers; /* names of files that a crash left and nobody needs */
    int leftover_count;
    char **cuts; /* names of what an earlier recovery cut */
    int cut_count;
    bool gaps;     /* it has FILE_GAPS */
    bool link;     /* it has FILE_LINK */
    bool lost;     /* it has FILE_LOST_START */
    bool runs;     /* it has FILE_SAVED_RUNS */
    bool manifest; /* it has FILE_SALVAGE */
    bool swaps;    /* a cleaner has left files; see swap_files.h */
    bool links;    /* one of its entries is a symbolic link */
};
MUST_USE enum err folder_read(struct env *env, const char *path, struct folder *out,
                              struct errmsg *why);
void folder_deinit(struct folder *f);
bool folder_has_segment(const struct folder *f, int64_t base);

/* The n-th name for what is cut: STEM.cut, STEM.2.cut and so on, with `suffix` in the place of
 * ".cut". One that is taken may be the last copy of something else. */
#define CUT_NAME_SIZE 96
void cut_name(const char *stem, int n, const char *suffix, char out[CUT_NAME_SIZE]);

#endif
