/* storage/journal/journal_reader.h -- finds the runs that a journal still needs.
 *
 * Only one frame is written at a time, so a crash can tear only the newest one. If a frame between
 * the tail and the newest valid frame is missing, the journal is damaged (JN5).
 *
 * Thread: pool threads. Once it is open, several may use a reader at once.
 */
#ifndef FLUXMQ_STORAGE_JOURNAL_READER_H
#define FLUXMQ_STORAGE_JOURNAL_READER_H

#include "storage/journal/journal_format.h"

struct journal_reader;

/* The runs of one log, oldest first, as one frame. A saved file has the same bytes. */
struct journal_runs {
    uint8_t *bytes; /* the caller frees them */
    size_t size;
};

/* Reads the whole journal of the log directory `dir`, to which nothing may write meanwhile.
 * Returns ERR_NOT_FOUND if the directory has none. Damage is no error here. */
MUST_USE enum err journal_reader_open(struct env *env, const char *dir, struct journal_reader **out,
                                      struct errmsg *why);
void journal_reader_free(struct journal_reader *r);
/* Says what is missing, or returns NULL. The runs of the remaining frames can still be read. */
const char *journal_reader_damage(const struct journal_reader *r);

/* The logs that have runs are numbered from 0. */
int journal_reader_log_count(const struct journal_reader *r);
/* Returns the number of a log, or -1 if it has no runs. */
int journal_reader_find(const struct journal_reader *r, const struct uuid *topic_id,
                        int32_t partition);
/* Whether a log with runs has this topic name. A false match is possible, but very rare. */
bool journal_reader_has_name(const struct journal_reader *r, struct str topic, int32_t partition);
/* Runs that follow each other in a segment are joined. */
MUST_USE enum err journal_reader_collect(const struct journal_reader *r, int log,
                                         struct journal_runs *out, struct errmsg *why);

/* Returns ERR_NOT_FOUND if the directory has no file of this name. */
MUST_USE enum err journal_find_file(struct env *env, const char *dir, const char *name,
                                    struct errmsg *why);

/* Steps through the runs. *at begins as 0. */
bool journal_runs_next(const struct journal_runs *runs, size_t *at, struct journal_entry *out);

#endif
