/* broker/commands/link/link_copy_map.h -- where the records of `fluxmq link copy-back` lie in one
 * partition of the old cluster, and the note of a run's progress.
 *
 * All runs write with one producer id, and continue its sequence (RV7). So the old cluster's log
 * shows which batches are copies. The *number* of a copy is its sequence without the wrap at 2^31.
 * All other batches beyond the cut are *surplus*.
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_COPY_MAP_H
#define FLUXMQ_BROKER_COMMANDS_LINK_COPY_MAP_H

#include "protocol/base/arena.h"
#include "protocol/base/bytes.h"

struct copy_span {
    struct copy_span *next;
    int64_t offset, count;
    int64_t number; /* of the first copy */
};

struct copy_spans {
    struct copy_span *first, *last; /* in rising order */
};

/* A map of zeroes is empty. */
struct copy_map {
    struct copy_spans copies, surplus;
    int64_t count; /* of all copies, with those that are gone; the number of the next one */
    int64_t end;   /* the offset after the last copy */
};

/* Add in rising order. If `count` is 0, copies that are gone have ended at `offset`. These return
 * false if the arena is used up. */
MUST_USE bool copy_map_add_copies(struct copy_map *m, struct arena *a, int32_t sequence,
                                  int64_t offset, int64_t count);
MUST_USE bool copy_map_add_surplus(struct copy_map *m, struct arena *a, int64_t offset,
                                   int64_t count);

/* The sequence of the next copy. */
int32_t copy_map_sequence(const struct copy_map *m);
/* The offset of a copy, or `otherwise` if it has not been made. If the copy is gone, the result is
 * not above the next copy that is there. */
int64_t copy_map_offset(const struct copy_map *m, int64_t number, int64_t otherwise);
/* The first offset of the surplus from `offset` on, or INT64_MAX. */
int64_t copy_map_next_surplus(const struct copy_map *m, int64_t offset);

/* ---- the note ---- */

/* The text fits the default of offset.metadata.max.bytes. */
#define COPY_NOTE_SIZE       4096
#define COPY_NOTE_GROUPS_MAX 200
#define COPY_NOTE_PAIR_SIZE  16

struct copy_note {
    int64_t producer_id;
    /* The records below `offset` of the promoted cluster are copied. They have the sequences before
     * `sequence`, and end at `end_there` in the old cluster. */
    int64_t offset, sequence, end_there;
    /* The next batch, which may be stored, has `batch_count` records below `batch_end`. */
    int64_t batch_end, batch_count;
    /* A pair of hashes for each group whose offset a run has translated: of that offset, and of the
     * result. */
    struct str marks;
};

enum copy_mark { COPY_MARK_HERE, COPY_MARK_THERE };

struct str copy_note_format(const struct copy_note *n, char out[COPY_NOTE_SIZE]);
/* The text is untrusted. The marks point into it. */
MUST_USE bool copy_note_parse(struct str text, struct copy_note *out);
/* Writes one half of a pair. */
void copy_note_make_mark(enum copy_mark kind, struct str group, int64_t offset,
                         char pair[COPY_NOTE_PAIR_SIZE]);
/* The pair that has this mark, or NULL. */
const char *copy_note_find_mark(const struct copy_note *n, enum copy_mark kind, struct str group,
                                int64_t offset);

#endif
