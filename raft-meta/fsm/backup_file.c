/* raft-meta/fsm/backup_file.c -- see backup_file.h. */
#include "raft-meta/fsm/backup_file.h"

#include <inttypes.h>
#include <string.h>

#include "protocol/records/crc32c.h"

#define MAGIC  "FLUXMQ-METADATA\n"
#define FORMAT 1

enum { MAGIC_SIZE = 16, FORMAT_AT = 16, TERM_AT = 20, TIME_AT = 28, SIZE_AT = 36, CRC_AT = 44 };

void backup_encode_header(uint8_t out[BACKUP_HEADER_SIZE], uint64_t term, int64_t unix_ms,
                          uint64_t snapshot_size)
{
    for (size_t i = 0; i < MAGIC_SIZE; i++)
        out[i] = (uint8_t)MAGIC[i];
    store_be32(out + FORMAT_AT, FORMAT);
    store_be64(out + TERM_AT, term);
    store_be64(out + TIME_AT, (uint64_t)unix_ms);
    store_be64(out + SIZE_AT, snapshot_size);
    store_be32(out + CRC_AT, crc32c(0, out, CRC_AT));
}

static enum err check_header(const uint8_t *bytes, size_t size, struct errmsg *why)
{
    if (size < MAGIC_SIZE || memcmp(bytes, MAGIC, MAGIC_SIZE) != 0) {
        errmsg_set(why, "this is not a file that `fluxmq metadata backup` has written");
        return ERR_MALFORMED;
    }
    if (size < BACKUP_HEADER_SIZE) {
        errmsg_set(why, "the backup is truncated: it ends inside its header");
        return ERR_CORRUPT;
    }
    if (load_be32(bytes + CRC_AT) != crc32c(0, bytes, CRC_AT)) {
        errmsg_set(why, "the backup is damaged: its header does not match its checksum");
        return ERR_CORRUPT;
    }
    if (load_be32(bytes + FORMAT_AT) != FORMAT) {
        errmsg_set(why, "the backup has format %" PRIu32 "; use the fluxmq that has written it",
                   load_be32(bytes + FORMAT_AT));
        return ERR_UNSUPPORTED_VERSION;
    }

    uint64_t expected = load_be64(bytes + SIZE_AT), found = size - BACKUP_HEADER_SIZE;

    if (found != expected) {
        errmsg_set(why,
                   "the backup is %s: it has %" PRIu64 " bytes of metadata instead of %" PRIu64,
                   found < expected ? "truncated" : "damaged", found, expected);
        return ERR_CORRUPT;
    }
    return ERR_NONE;
}

enum err backup_decode(const uint8_t *bytes, size_t size, struct backup *out, struct errmsg *why)
{
    struct errmsg problem = {""};
    enum err e = check_header(bytes, size, why);

    *out = (struct backup){.image = NULL};
    if (e != ERR_NONE)
        return e;
    e = snapshot_decode(bytes + BACKUP_HEADER_SIZE, size - BACKUP_HEADER_SIZE, &out->image,
                        &problem);
    if (e != ERR_NONE) {
        errmsg_set(why, "the backup %s: %s",
                   e == ERR_UNSUPPORTED_VERSION ? "needs a newer fluxmq" : "is damaged",
                   problem.text);
        return e;
    }
    out->term = load_be64(bytes + TERM_AT);
    out->unix_ms = (int64_t)load_be64(bytes + TIME_AT);
    return ERR_NONE;
}
