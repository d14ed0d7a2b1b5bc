/* raft-meta/fsm/backup_file.h -- the file that `fluxmq metadata backup` writes.
 *
 *   file   = header, snapshot (snapshot.h)
 *   header = "FLUXMQ-METADATA\n", u32 format, u64 Raft term, i64 wall time in ms,
 *            u64 size of the snapshot, u32 CRC-32C of all that
 *
 * Numbers are big endian. The snapshot has a hash for each of its chunks, so every byte is checked.
 *
 * Thread: any. It does no I/O.
 */
#ifndef FLUXMQ_RAFT_META_BACKUP_FILE_H
#define FLUXMQ_RAFT_META_BACKUP_FILE_H

#include "raft-meta/fsm/snapshot.h"

#define BACKUP_HEADER_SIZE 48
#define BACKUP_BYTES_MAX   (BACKUP_HEADER_SIZE + SNAPSHOT_BYTES_MAX)

struct backup {
    struct image *image; /* a reference, which the caller releases */
    uint64_t term;
    int64_t unix_ms; /* when it was taken */
};

void backup_encode_header(uint8_t out[BACKUP_HEADER_SIZE], uint64_t term, int64_t unix_ms,
                          uint64_t snapshot_size);
/* Errors: ERR_MALFORMED (another kind of file), ERR_CORRUPT (damaged or truncated),
 * ERR_UNSUPPORTED_VERSION (a newer format). */
MUST_USE enum err backup_decode(const uint8_t *bytes, size_t size, struct backup *out,
                                struct errmsg *why);

#endif
