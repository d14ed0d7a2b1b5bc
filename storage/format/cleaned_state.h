/* storage/format/cleaned_state.h -- the file fluxmq-cleaned, which says how far one replica of a
 * partition has been compacted. A log that no cleaner has touched has no such file.
 *
 * The file is text. Each field of the struct below has a line "name: value", in the order of the
 * struct, between a line "version: 0" and a line "crc: " with the CRC-32C of all lines before it.
 *
 * Thread: any; nothing here keeps state.
 */
#ifndef FLUXMQ_STORAGE_CLEANED_STATE_H
#define FLUXMQ_STORAGE_CLEANED_STATE_H

#include "protocol/base/env.h"
#include "storage/format/checkpoint.h"

#define FILE_CLEANED "fluxmq-cleaned"

struct cleaned_state {
    /* Below it, no record is superseded by another record below it, no aborted record remains, and
     * no data batch is transactional. */
    int64_t cleaned_offset;
    /* The highest end of any key map that has shaped this log, here or on a leader that it was
     * copied from. Only below it may offsets be missing, and may replicas differ in their bytes. */
    int64_t touched_offset;
    /* The partition's removal offset when this replica began with an empty log, or 0. */
    int64_t began_under_offset;

    /* These three say when a round can remove a tombstone or a marker; INT64_MAX means never.
     * `expiry_ms` is the earliest delete horizon of those that wait only for their horizon. The
     * other two are the lowest offset and the earliest horizon of those that also wait for the
     * removal offset. */
    int64_t expiry_ms;
    int64_t held_offset, held_expiry_ms;
};

#define CLEANED_STATE_NONE                                                                         \
    ((struct cleaned_state){                                                                       \
        .expiry_ms = INT64_MAX, .held_offset = INT64_MAX, .held_expiry_ms = INT64_MAX})

void cleaned_state_format(struct text *t, const struct cleaned_state *s);
/* Returns false, and leaves `out` alone, unless the bytes are exactly a valid file. */
MUST_USE bool cleaned_state_parse(const uint8_t *p, size_t size, struct cleaned_state *out);

/* Reads the file in the partition directory `folder`. If there is no such file, or after an error,
 * `out` is CLEANED_STATE_NONE. Returns ERR_CORRUPT if the file is damaged. [pool] */
MUST_USE enum err cleaned_state_read(struct env *env, const char *folder, struct cleaned_state *out,
                                     struct errmsg *why);
/* Replaces the file atomically and durably. [pool] */
MUST_USE enum err cleaned_state_write(struct env *env, const char *folder,
                                      const struct cleaned_state *s, struct errmsg *why);

#endif
