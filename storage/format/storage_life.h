/* storage/format/storage_life.h -- was the page cache lost, or only the process? [H2]
 *
 * An incarnation is one process of this node, by its random id. Two small files in each log
 * directory say which of them have written there:
 *
 *   storage-life  is never synced: it lies in the very page cache that it witnesses, whose exact
 *                 name it holds. While that name is the same, all that its incarnations published
 *                 is there.
 *   disk-life     is synced before the node registers. It tells this disk, and not a copy of it,
 *                 and which incarnations had all they published on it after a clean stop.
 *
 * Both are text of one form (ids in Kafka's base64; numbers as disk_identify() gives them):
 *
 *   version=1
 *   boot=ID
 *   file_system=ext4 super_block=4711 warnings=0 errors=0
 *   directory=DEVICE INODE BORN
 *   file=DEVICE INODE BORN               of this very file: a copy betrays itself
 *   whole=ID ID                          all that these published is here
 *   synced=ID ID ID                      all that these had synced is here
 *   end
 *   journaled                            only in disk-life, while the directory has a journal
 *
 * Thread: any; nothing here keeps state.
 */
#ifndef FLUXMQ_STORAGE_STORAGE_LIFE_H
#define FLUXMQ_STORAGE_STORAGE_LIFE_H

#include "protocol/base/env.h"
#include "storage/format/checkpoint.h"

#define FILE_STORAGE_LIFE "storage-life"
#define FILE_DISK_LIFE    "disk-life"
#define LIVES_MAX         16

struct lives {
    struct uuid v[LIVES_MAX];
    int count;
};
/* When there is no room the first one, which the cluster may know, and the newest stay. */
void lives_add(struct lives *l, const struct uuid *id);

struct storage_life {
    struct disk_identity directory, file;
    struct lives whole, synced;
    bool is_journaled;
};
void storage_life_format(const struct storage_life *l, struct text *t);
MUST_USE enum err storage_life_parse(const uint8_t *p, size_t size, struct storage_life *out,
                                     struct errmsg *why);

/* Reads the file; *file_now is what it is now, zero when that cannot be told. ERR_NOT_FOUND,
 * ERR_MALFORMED, ERR_IO. [pool] */
MUST_USE enum err storage_life_read(struct env *env, const char *dir, const char *name,
                                    struct storage_life *out, struct disk_identity *file_now,
                                    struct errmsg *why);
/* Puts it in the place of the old one, with the identity of the new file. [pool] */
MUST_USE enum err storage_life_write(struct env *env, const char *dir, const char *name,
                                     struct storage_life *l, bool synced, struct errmsg *why);

/* Durably removes the line "journaled" from disk-life. It needs no free space. [pool] */
MUST_USE enum err storage_life_end_journaled(struct env *env, const char *dir, struct errmsg *why);

/* Whether directory and file are those of then. */
bool storage_life_is_same_disk(const struct storage_life *l, const struct disk_identity *directory,
                               const struct disk_identity *file, struct errmsg *why);
/* And in the same page cache, whose file system has met no error since. */
bool storage_life_is_same_cache(const struct storage_life *l, const struct disk_identity *directory,
                                const struct disk_identity *file, struct errmsg *why);

#endif
