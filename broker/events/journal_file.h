/* broker/events/journal_file.h -- keeps the journal in `fluxmq-raft.events`, in metadata.log.dir.
 *
 *   file  = batch batch ...
 *   batch = u32 size of the body, u32 CRC-32C of the body, body
 *   body  = version, the mark, the reach, event event ...
 *
 * Numbers in a body are varints, and texts have their length in front. A batch is appended without
 * a sync. If the file is too large or an append has failed, the file is replaced by one batch.
 * Nothing depends on the file, so it may be lost or damaged (EJ7).
 *
 * Thread: one at a time. [pool] as in env.h.
 */
#ifndef FLUXMQ_BROKER_EVENTS_JOURNAL_FILE_H
#define FLUXMQ_BROKER_EVENTS_JOURNAL_FILE_H

#include "broker/events/journal.h"

#define JOURNAL_FILE_NAME      "fluxmq-raft.events"
#define JOURNAL_FILE_BYTES_MAX ((size_t)2 * JOURNAL_BYTES_MAX)

/* What the node knew when it wrote a batch. */
struct journal_mark {
    uint64_t index;      /* the events of the metadata log up to here are in the journal */
    uint64_t generation; /* of the metadata (raft-meta/fsm/recovery.h) */
    int64_t time_ms;     /* 0: there is no mark */
};

/* Returns one batch, which the caller frees. */
uint8_t *journal_batch_encode(const struct journal_view *v, const struct journal_mark *mark,
                              size_t *size);
/* Restores the batches before the first damaged one, and returns their size. */
size_t journal_batches_decode(struct bytes file, struct journal *j, struct journal_mark *mark);

struct journal_file {
    struct env *env;
    char *path;
    uint64_t size, saved_sequence;
    bool needs_replacement;
};

/* [start] Returns false if there is a file of which some part cannot be used. */
bool journal_file_init(struct journal_file *f, struct env *env, const char *dir, struct journal *j,
                       struct journal_mark *mark);
void journal_file_deinit(struct journal_file *f);
/* [pool] `v` is a view of the whole journal. The file is open only during the call. */
MUST_USE enum err journal_file_save(struct journal_file *f, const struct journal_view *v,
                                    const struct journal_mark *mark, struct errmsg *why);

#endif
