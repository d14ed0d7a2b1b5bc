/* storage/journal/journal_replay.h -- writes the runs of one log into its segments.
 *
 * A replay only writes bytes that the segment once had, so it can be repeated after a crash. It
 * never creates a file, and never overwrites another valid batch (JN6).
 *
 * Thread: pool threads.
 */
#ifndef FLUXMQ_STORAGE_JOURNAL_REPLAY_H
#define FLUXMQ_STORAGE_JOURNAL_REPLAY_H

#include "storage/format/partition_files.h"
#include "storage/journal/journal_reader.h"

struct journal_target {
    struct env *env;
    const char *path; /* of the partition directory */
    const struct folder *folder;
    struct uuid topic_id;  /* the runs of other topics are skipped */
    int64_t synced_offset; /* so are the runs that end at or below it */
    bool syncs;            /* the segments are synced afterwards */
};

/* Raises *end_offset to the end of each run that the segments now hold. Returns ERR_CORRUPT at the
 * first run that does not fit, because the segment is missing, is too short or has other batches.
 */
MUST_USE enum err journal_replay(const struct journal_target *t, const struct journal_runs *runs,
                                 int64_t *end_offset, struct errmsg *why);

/* Stores the runs as FILE_SAVED_RUNS in their partition's directory, which lies in the log
 * directory `dir`. Returns ERR_NOT_FOUND if there is no such directory. */
MUST_USE enum err journal_save(struct env *env, const char *dir, const struct journal_runs *runs,
                               struct errmsg *why);
/* Reads that file of the partition directory `path`. Returns ERR_CORRUPT if it is damaged. */
MUST_USE enum err journal_load_saved(struct env *env, const char *path, struct journal_runs *out,
                                     struct errmsg *why);
/* Replays that file, syncs the segments and then removes it. After ERR_CORRUPT, the file has moved
 * to the log directory `dir`, where a purge finds it. After any other error, it stays. */
MUST_USE enum err journal_replay_saved(const struct journal_target *t, const char *dir,
                                       int32_t partition, int64_t *end_offset, struct errmsg *why);

/* Durably removes the journal of the log directory `dir`, or renames it if it `is_damaged`. */
MUST_USE enum err journal_remove(struct env *env, const char *dir, bool is_damaged,
                                 struct errmsg *why);
/* Durably removes the release files. One that is left would void the runs of the next journal. */
MUST_USE enum err journal_remove_releases(struct env *env, const char *dir, struct errmsg *why);
/* Durably removes the damaged runs, and also FILE_JOURNAL_DAMAGED unless it was created at this
 * purge stamp. */
MUST_USE enum err journal_erase_damaged(struct env *env, const char *dir, uint64_t purge_stamp,
                                        struct errmsg *why);

#endif
