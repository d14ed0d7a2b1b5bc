/* storage/journal/journal_format.h -- the files of a log directory's journal, and their bytes.
 *
 * The journal is a sequence of *frames*, each of which begins at a multiple of FILE_BLOCK_BYTES.
 * A frame holds entries. A *run* is a copy of whole batches that were appended to one segment. A
 * *release* voids all earlier runs of its log. docs/internals/journal.md has the layout.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_STORAGE_JOURNAL_FORMAT_H
#define FLUXMQ_STORAGE_JOURNAL_FORMAT_H

#include "protocol/base/env.h"

/* In a log directory. The marker exists only while the journal does, and holds its generation. So a
 * start notices if the journal was removed or replaced. A journal that could not be replayed whole
 * gets the third name. */
#define FILE_JOURNAL         "fluxmq-journal"
#define FILE_JOURNAL_MARKER  "storage-journaled"
#define FILE_JOURNAL_DAMAGED "fluxmq-journal.damaged"
/* Saved runs that could not be replayed. The topic id and the partition follow. */
#define FILE_RUNS_DAMAGED FILE_JOURNAL_DAMAGED "."
/* If the journal takes no more frames, an empty file with this prefix is the release of one log. */
#define FILE_JOURNAL_RELEASE "fluxmq-journal.released."

#define JOURNAL_FRAME_HEADER_BYTES ((size_t)36)
#define JOURNAL_ENTRY_HEADER_BYTES ((size_t)46) /* the topic's name follows */
/* After its first block, the file consists of extents, whose size is a power of two up to this. No
 * frame lies in two of them. */
#define JOURNAL_EXTENT_BYTES_MAX  ((size_t)1 << 20)
#define JOURNAL_EXTENTS_BYTES_MAX ((uint64_t)1 << 30)

/* In the first block, this is the place of the purge stamp that was current at the file's creation.
 */
#define JOURNAL_AT_PURGE_STAMP JOURNAL_FRAME_HEADER_BYTES

/* The first block holds a frame without entries. Its sequence is 0, and its tail is the size that
 * the file has at least. */
struct journal_frame {
    uint64_t generation; /* random for each file, so that no client can forge a frame */
    uint64_t sequence;
    uint64_t tail; /* the oldest frame that a replay needs */
    size_t size;   /* with the header, and without the padding */
};

struct journal_entry {
    bool is_release; /* then only the next three are set */
    struct str topic;
    struct uuid topic_id;
    int32_t partition;
    int64_t segment_base, end_offset;
    uint32_t position, size; /* of the batches, in the segment */
    const uint8_t *batches;
};

static inline size_t journal_padded_size(size_t size)
{
    return (size + FILE_BLOCK_BYTES - 1) / FILE_BLOCK_BYTES * FILE_BLOCK_BYTES;
}

static inline size_t journal_entry_size(const struct journal_entry *e)
{
    return JOURNAL_ENTRY_HEADER_BYTES + (size_t)e->topic.len + e->size;
}

#define JOURNAL_RELEASE_NAME_SIZE 64
void journal_release_name(const struct uuid *topic_id, int32_t partition,
                          char out[JOURNAL_RELEASE_NAME_SIZE]);
bool journal_is_release_name(const char *name);

/* Writes journal_entry_size() bytes. If `batches` is NULL, it leaves their place as it is. */
void journal_entry_encode(const struct journal_entry *e, uint8_t *out);
/* Decodes the entry at *at, and moves *at past it. Returns false if no valid one begins there. */
MUST_USE bool journal_entry_decode(const uint8_t *p, size_t size, size_t *at,
                                   struct journal_entry *out);

/* Writes the header in front of the entries, which are in place. */
void journal_frame_seal(const struct journal_frame *f, uint8_t *frame);
/* Returns false unless a whole frame with a valid CRC and valid entries begins at `p`. If
 * `generation` is not 0, the frame must have it. */
MUST_USE bool journal_frame_decode(const uint8_t *p, size_t size, uint64_t generation,
                                   struct journal_frame *out);

#endif
