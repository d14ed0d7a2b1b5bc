/* tests/sim/world/journal_model.h -- the runs that a replay would find in one directory's journal.
 *
 * It follows the writes to the file, and shares only the format with the product's reader. A frame
 * is *in flight* until its write has succeeded, and a crash may or may not keep it.
 */
#ifndef FLUXMQ_TESTS_SIM_JOURNAL_MODEL_H
#define FLUXMQ_TESTS_SIM_JOURNAL_MODEL_H

#include "storage/journal/journal_format.h"

/* A batch's header from its offset to its CRC, which tells it from any other batch. */
#define RUN_MARK_BYTES 21

struct model_run {
    uint64_t sequence;
    int64_t segment_base, end_offset;
    uint32_t position, size;
    uint32_t last_position; /* of its last batch, which begins with `mark` */
    uint8_t mark[RUN_MARK_BYTES];
};

/* A log that has runs in some outcome of a crash. */
struct model_log {
    struct uuid topic_id;
    int32_t partition;
    char folder[288];
    struct model_run *runs; /* oldest first */
    size_t count;
    bool is_leaving; /* the frame in flight releases it */
};

struct journal_model {
    struct journal_frame durable, in_flight; /* the sequence is 0 if there is no such frame */
    struct model_place *places;              /* of the frames from the durable tail on */
    size_t place_count;
    struct model_log *logs;
    size_t log_count;
};

/* Forgets everything, as for a journal that was removed. */
void journal_model_clear(struct journal_model *m);
/* Returns false if the write destroys a frame that a replay needs (JN4). */
MUST_USE bool journal_model_begin_write(struct journal_model *m, uint64_t offset, const uint8_t *p,
                                        size_t size);
/* Returns false if that write was no frame. The file may be extended beside a frame in flight. */
bool journal_model_end_write(struct journal_model *m, uint64_t offset);
/* Keeps only the runs that the next start finds whether or not the frame in flight has landed. */
void journal_model_on_crash(struct journal_model *m);

/* Returns NULL if the log has no runs. */
const struct model_log *journal_model_find(const struct journal_model *m,
                                           const struct uuid *topic_id, int32_t partition);
/* Returns the log's runs that every crash keeps. */
const struct model_run *journal_model_sure_runs(const struct journal_model *m,
                                                const struct model_log *l, size_t *count);

#endif
