/* broker/cluster/id_note.h -- what a node remembers of the ids and epochs that its cluster has
 * used.
 *
 * Records outlive the metadata that has assigned their schema ids. So each node that may hold such
 * records keeps `fluxmq-raft.ids`. If it finds that the metadata has gone back, the blocks that
 * were in use count as lost, and it asks the cluster to skip them (Q37). This does not depend on a
 * clock. The note also has a ceiling of the leader epochs, so that no recovery lowers them (Q49).
 *
 * The note is one line of hexadecimal digits. They give the fields below in their order, and the
 * numbers are big endian. A ceiling of 0 is left out. raft_note_write() adds a checksum.
 *
 * Thread: any. Only id_note_read() and id_note_write() do I/O, and they block.
 */
#ifndef FLUXMQ_BROKER_ID_NOTE_H
#define FLUXMQ_BROKER_ID_NOTE_H

#include "raft-meta/image/id_blocks.h"
#include "raft-meta/image/image.h"

#define ID_NOTE_BYTES     (24 + 2 * sizeof(struct id_blocks))
#define ID_NOTE_TEXT_SIZE (2 * ID_NOTE_BYTES + 2)

struct id_note {
    /* These three describe the metadata that `used` belongs to. */
    uint32_t cluster; /* the CRC-32C of its id */
    uint64_t generation, revision;
    struct id_blocks used, lost;
    int32_t leader_epoch_ceiling; /* 0 below level 20, and until the first recovery */
};

/* `i` must be at least as new as this process's registration. Returns whether the note must be
 * written. That never happens in a cluster without schemas and recoveries. */
bool id_note_update(struct id_note *n, const struct image *i);

/* The ceiling if `i` is of another generation than the note, and otherwise 0. */
int32_t id_note_lost_leader_epoch(const struct id_note *n, const struct image *i);

void id_note_format(const struct id_note *n, char out[ID_NOTE_TEXT_SIZE]);
MUST_USE bool id_note_parse(struct str text, struct id_note *out);

/* `raft_dir` is .../fluxmq-raft. If the file is missing, or after an error, the note is empty. */
MUST_USE enum err id_note_read(struct env *env, const char *raft_dir, struct id_note *out,
                               struct errmsg *why);
MUST_USE enum err id_note_write(struct env *env, const char *raft_dir, const struct id_note *n,
                                struct errmsg *why);

#endif
