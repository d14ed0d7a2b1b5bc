#include "protocol/base/reserve_file.h"

#define PROBE_STEP_BYTES (UINT64_C(1) << 20)

enum err reserve_file_fill(struct env *env, const char *path, uint64_t bytes)
{
    struct errmsg ignored;
    struct file *f;
    enum err e = file_open(env, path, FILE_CREATE | FILE_RESERVING, &f, &ignored);

    if (e != ERR_NONE)
        return e;
    e = file_ready(f, bytes, &ignored);
    file_unref(f);
    return e;
}

bool reserve_file_remove(struct env *env, const char *path)
{
    struct errmsg ignored;
    struct file *f;
    enum err e = file_open(env, path, 0, &f, &ignored);

    if (e == ERR_NOT_FOUND)
        return false;

    bool removed = disk_unlink(env, path, &ignored) == ERR_NONE;

    if (e != ERR_NONE)
        return removed;
    if (removed) /* xfs would free the blocks later */
        (void)!file_truncate(f, 0, &ignored);
    file_unref(f);
    return removed;
}

/* Allocates at most *bytes, and lowers that number to what fits. */
static enum err allocate_and_sync(struct env *env, const char *path, uint64_t *bytes)
{
    struct errmsg ignored;
    struct file *f;
    uint64_t wanted = *bytes;
    enum err e = file_open(env, path, FILE_CREATE | FILE_TRUNCATE | FILE_RESERVING, &f, &ignored);

    *bytes = 0;
    if (e != ERR_NONE)
        return e;
    e = file_write(f, 0, "x", 1, &ignored);
    while (e == ERR_NONE && *bytes < wanted) {
        uint64_t end = MIN(*bytes + PROBE_STEP_BYTES, wanted);

        e = file_ready(f, end, &ignored);
        if (e == ERR_NONE)
            *bytes = end;
    }
    if (e == ERR_NONE)
        e = file_sync(f, &ignored);
    file_unref(f);
    (void)reserve_file_remove(env, path);
    return e;
}

uint64_t reserve_file_probe(struct env *env, const char *path, uint64_t bytes_max)
{
    /* If only the sync fails, that does not tell how much fits, so half as much is tried. */
    for (uint64_t wanted = bytes_max; wanted >= PROBE_STEP_BYTES; wanted /= 2) {
        uint64_t bytes = wanted;
        enum err e = allocate_and_sync(env, path, &bytes);

        if (e != ERR_NO_SPACE)
            return wanted;
        if (bytes < wanted)
            return bytes;
    }
    return 0;
}
