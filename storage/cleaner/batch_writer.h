/* storage/cleaner/batch_writer.h -- makes the cleaned form of a batch.
 *
 * The new batch keeps the base offset, the last offset, the leader epoch, the producer id, its
 * epoch and the base sequence of the old one, and every record that stays keeps its offset and
 * timestamp. Each function describes the new batch in `out`. Its bytes are valid until the next
 * call.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_BATCH_WRITER_H
#define FLUXMQ_STORAGE_BATCH_WRITER_H

#include "storage/cleaner/record_stream.h"

struct batch_writer {
    uint8_t *bytes;
    size_t size, capacity;
};

/* Which records of a batch stay, and what its header becomes. */
struct batch_edit {
    const uint64_t *stays; /* record i stays if bit first_bit + i is set; NULL: all stay */
    uint64_t first_bit;
    int16_t attributes;
    int64_t base_timestamp; /* this is the delete horizon if the attributes say so */
};

void batch_writer_deinit(struct batch_writer *w);

/* The same records under other attributes. Nothing is decompressed. */
void batch_writer_relabel(struct batch_writer *w, const struct record_batch *b, int16_t attributes,
                          struct record_batch *out);
/* The header without any record. */
void batch_writer_empty(struct batch_writer *w, const struct record_batch *b, int16_t attributes,
                        struct record_batch *out);
/* The records that stay, in the batch's own codec. The stream must stand before its first record.
 * The errors are the stream's. ERR_TOO_LARGE also means that the result would be far larger than
 * the old batch. */
MUST_USE enum err batch_writer_edit(struct batch_writer *w, struct record_stream *s,
                                    const struct batch_edit *edit, struct record_batch *out);

#endif
