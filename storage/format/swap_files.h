/* storage/format/swap_files.h -- the files that a log cleaner leaves behind if it is interrupted,
 * whether that cleaner was fluxmq's or Kafka's.
 *
 * A cleaner writes a new segment under names that end in .cleaned, and commits it by renaming them
 * to end in .swap. From then on BASE.log.swap replaces every segment whose base offset lies in its
 * range, and some of those may be gone already. A .swap file is not committed while there is a
 * .cleaned file with the same or a lower base offset.
 *
 * Thread: any; nothing here keeps state. All functions are [pool].
 */
#ifndef FLUXMQ_STORAGE_SWAP_FILES_H
#define FLUXMQ_STORAGE_SWAP_FILES_H

#include "storage/format/segment.h"

#define SUFFIX_CLEANED ".cleaned"
#define SUFFIX_SWAP    ".swap"

/* A committed BASE.log.swap. */
struct swap_segment {
    int64_t base_offset, next_offset; /* if it is damaged, the range of its valid batches */
    struct errmsg damage;             /* "" if all its batches are valid */
};

struct swap_files {
    struct swap_segment *committed; /* ascending; only Kafka's split leaves more than one */
    int committed_count;
    char **names; /* of all .cleaned and .swap files, sorted */
    int name_count;
    int64_t first_cleaned; /* the lowest base offset of a .cleaned file, or INT64_MAX */
};

/* Whether a file of this name in a partition directory is a cleaner's. */
bool swap_file_name(const char *name);

/* Lists the directory and reads every committed segment through. It changes nothing. */
MUST_USE enum err swap_files_read(struct env *env, const char *folder, struct swap_files *out,
                                  struct errmsg *why);
void swap_files_deinit(struct swap_files *s);
/* Whether a committed segment replaces the segment with this base offset. */
bool swap_files_replace(const struct swap_files *s, int64_t base_offset);

/* Puts the committed segments in place and deletes the other files, durably. After a crash at any
 * step, reading and finishing again gives the same log (S11). */
MUST_USE enum err swap_files_finish(struct env *env, const char *folder, const struct swap_files *s,
                                    struct errmsg *why);

#endif
