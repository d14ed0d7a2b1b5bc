/* storage/journal/journal_recovery.h -- replays the journal of a whole log directory, and decides
 * what counts as a loss (JN5). A start and `fluxmq repair` both use it.
 *
 * The caller opens it, replays and checks each log, and saves the rest. It then syncs the segments,
 * and calls journal_remove().
 *
 * Thread: pool threads. Several may replay and check logs at once.
 */
#ifndef FLUXMQ_STORAGE_JOURNAL_RECOVERY_H
#define FLUXMQ_STORAGE_JOURNAL_RECOVERY_H

#include "storage/journal/journal_replay.h"

/* The caller sets the first five fields. If it is not opened, it replays only saved runs. */
struct journal_recovery {
    struct env *env;
    const char *dir;
    void (*on_loss)(void *ctx, const char *cause);
    /* It may be NULL. Returns the log directory to which the run's partition was moved, or NULL. */
    const char *(*find_moved)(void *ctx, const struct journal_entry *run);
    void *ctx;
    struct journal_reader *reader; /* NULL if there is nothing to replay */
    atomic_bool *has_log;          /* for each of the reader's logs */
};

/* Returns ERR_NOT_FOUND if the directory has no journal. If the directory has Kafka's
 * clean-shutdown marker, the segments may have changed, so no run is replayed. */
MUST_USE enum err journal_recovery_open(struct journal_recovery *r, bool has_kafkas_marker,
                                        struct errmsg *why);
void journal_recovery_deinit(struct journal_recovery *r);
int journal_recovery_log_count(const struct journal_recovery *r);
bool journal_recovery_has_runs(const struct journal_recovery *r, const struct uuid *topic_id,
                               int32_t partition);

/* Replays a log's saved runs and those of the journal, and sets the end that the log must reach. A
 * run that does not fit is a loss, and no error. */
MUST_USE enum err journal_recovery_replay(struct journal_recovery *r,
                                          const struct journal_target *t, int32_t partition,
                                          int64_t *durable_end_offset, struct errmsg *why);
/* The valid batches in the partition directory `path` end at `end_offset` after the replay. */
void journal_recovery_check_end(const struct journal_recovery *r, const char *path,
                                int64_t end_offset, int64_t durable_end_offset);
/* If a log was not replayed, its directory could not be read or was moved. That directory gets the
 * runs for a later start. */
MUST_USE enum err journal_recovery_save_rest(const struct journal_recovery *r, struct errmsg *why);

#endif
