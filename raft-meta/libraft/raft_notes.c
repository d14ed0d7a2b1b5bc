/* raft-meta/libraft/raft_notes.c -- checksummed marker files beside libraft's directory; see
 * raft_files.h. */
#include "raft-meta/libraft/raft_files_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"
#include "protocol/records/crc32c.h"
#include "raft-meta/libraft/raft_space.h"

#define NOTE_BYTES_MAX (64u << 10)
#define NOTE_SUM_SIZE  16 /* "crc32c 01234567\n" */

void raft_note_path(const char *dir, const char *name, char out[PATH_BYTES_MAX])
{
    (void)snprintf(out, PATH_BYTES_MAX, "%s.%s", dir, name);
}

static void note_sum(const char *text, size_t size, char out[NOTE_SUM_SIZE + 1])
{
    (void)snprintf(out, NOTE_SUM_SIZE + 1, "crc32c %08x\n", (unsigned)crc32c(0, text, size));
}

enum err raft_note_write(struct env *env, const char *dir, const char *name, const char *text,
                         struct errmsg *why)
{
    char path[PATH_BYTES_MAX], sum[NOTE_SUM_SIZE + 1];
    size_t size = strlen(text);
    char *whole = xmalloc(size + sizeof sum);
    unsigned pauses = 0;
    enum err e;

    raft_note_path(dir, name, path);
    note_sum(text, size, sum);
    memcpy(whole, text, size);
    memcpy(whole + size, sum, sizeof sum);
    do {
        e = file_replace(env, path, whole, size + NOTE_SUM_SIZE, why);
    } while (descriptors_awaited(env, e) || raft_space_awaited(env, dir, e, &pauses));
    free(whole);
    return e;
}

enum err raft_note_read(struct env *env, const char *dir, const char *name, char **text,
                        struct errmsg *why)
{
    char path[PATH_BYTES_MAX], sum[NOTE_SUM_SIZE + 1];
    uint8_t *p = NULL;
    size_t size = 0;
    enum err e;

    *text = NULL;
    raft_note_path(dir, name, path);
    e = file_slurp(env, path, NOTE_BYTES_MAX, &p, &size, why);
    if (e != ERR_NONE)
        return e == ERR_TOO_LARGE ? ERR_CORRUPT : e;
    if (size >= NOTE_SUM_SIZE) {
        size -= NOTE_SUM_SIZE;
        note_sum((const char *)p, size, sum);
        if (memcmp(p + size, sum, NOTE_SUM_SIZE) == 0) {
            p[size] = 0;
            *text = (char *)p;
            return ERR_NONE;
        }
    }
    errmsg_set(why, "%s: offset 0: does not match its checksum", path);
    free(p);
    return ERR_CORRUPT;
}

enum err raft_note_remove(struct env *env, const char *dir, const char *name, struct errmsg *why)
{
    char path[PATH_BYTES_MAX];
    enum err e;

    raft_note_path(dir, name, path);
    e = disk_unlink(env, path, why);
    if (e != ERR_NONE)
        return e;
    *strrchr(path, '/') = 0;
    do {
        e = dir_sync(env, path, why);
    } while (descriptors_awaited(env, e));
    return e;
}
