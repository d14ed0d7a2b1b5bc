/* raft-meta/libraft/raft_snapshot_file.c -- see raft_snapshot_file.h. */
#include "raft-meta/libraft/raft_snapshot_file.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"

#define READ_BYTES ((size_t)256 << 10)

static const char magic[8] = "FMQFILE";

struct raft_buffer snapshot_reference_new(const char *path, size_t size)
{
    size_t path_size = strlen(path) + 1;
    struct snapshot_reference *r = raft_malloc(sizeof *r + path_size);

    CHECK(r != NULL);
    memcpy(r->magic, magic, sizeof magic);
    r->size = size;
    memcpy(r->path, path, path_size);
    return (struct raft_buffer){r, sizeof *r + path_size};
}

const struct snapshot_reference *snapshot_reference_of(const struct raft_buffer *b)
{
    return b->len > sizeof(struct snapshot_reference) && memcmp(b->base, magic, sizeof magic) == 0
               ? b->base
               : NULL;
}

enum err snapshot_file_append(struct snapshot_file *f, const uint8_t *bytes, size_t size,
                              struct errmsg *why)
{
    while (size > 0) {
        size_t step = MIN(size, f->written_back + SNAPSHOT_FILE_STEP_BYTES - f->size);
        enum err e = file_write(f->file, f->size, bytes, step, why);

        if (e != ERR_NONE)
            return e;
        f->size += step;
        bytes += step;
        size -= step;
        if (f->size - f->written_back < SNAPSHOT_FILE_STEP_BYTES)
            continue;
        e = file_write_back(f->file, f->written_back, SNAPSHOT_FILE_STEP_BYTES, why);
        if (e != ERR_NONE)
            return e;
        f->written_back = f->size;
    }
    return ERR_NONE;
}

enum err snapshot_file_write(struct env *env, const char *path, const struct snapshot_plan *plan,
                             const _Atomic bool *cancelled, struct errmsg *why)
{
    struct snapshot_file f = {.file = NULL};
    struct errmsg ignored;
    enum err e;

    do {
        e = file_open(env, path, FILE_CREATE | FILE_TRUNCATE, &f.file, why);
    } while (descriptors_awaited(env, e));
    if (e != ERR_NONE)
        return e;
    for (size_t k = 0; k < snapshot_plan_part_count(plan) && e == ERR_NONE; k++) {
        struct snapshot_part part;

        snapshot_plan_encode_part(plan, k, &part);
        e = atomic_load(cancelled) ? ERR_CLOSED
                                   : snapshot_file_append(&f, part.bytes, part.size, why);
        free(part.bytes);
    }
    if (e == ERR_NONE)
        e = file_sync(f.file, why);
    file_unref(f.file);
    if (e != ERR_NONE)
        (void)!disk_unlink(env, path, &ignored);
    return e;
}

enum err snapshot_file_read(struct file *f, size_t offset, uint8_t *out, size_t size,
                            struct errmsg *why)
{
    size_t n_read = 0;

    if (file_read(f, offset, out, size, &n_read) == ERR_NONE && n_read == size)
        return ERR_NONE;
    errmsg_set(why, "offset %zu: the snapshot file cannot be read", offset);
    return ERR_IO;
}

static enum err decode(struct file *f, size_t size, enum snapshot_decoding mode, struct image **out,
                       struct errmsg *why)
{
    struct snapshot_decoder *d = snapshot_decoder_new(size, mode);
    uint8_t *piece = xmalloc(MIN(size, READ_BYTES) + 1);
    enum err e = ERR_NONE;

    for (size_t at = 0; at < size && e == ERR_NONE; at += READ_BYTES) {
        size_t step = MIN(size - at, READ_BYTES);

        e = snapshot_file_read(f, at, piece, step, why);
        if (e == ERR_NONE)
            e = snapshot_decoder_add(d, piece, step, why);
    }
    if (e == ERR_NONE)
        e = snapshot_decoder_finish(d, out, why);
    free(piece);
    snapshot_decoder_free(d);
    return e;
}

static enum err decode_path(struct env *env, const char *path, enum snapshot_decoding mode,
                            struct image **out, struct errmsg *why)
{
    struct file *f;
    enum err e;

    do {
        e = file_open(env, path, FILE_READ_ONLY, &f, why);
    } while (descriptors_awaited(env, e));
    *out = NULL;
    if (e != ERR_NONE)
        return e;
    if (file_size(f) <= SNAPSHOT_BYTES_MAX) {
        e = decode(f, (size_t)file_size(f), mode, out, why);
    } else {
        errmsg_set(why, "it is too large");
        e = ERR_TOO_LARGE;
    }
    file_unref(f);
    return e;
}

enum err snapshot_file_decode(struct env *env, const char *path, struct image **out,
                              struct errmsg *why)
{
    return decode_path(env, path, SNAPSHOT_BUILD_IMAGE, out, why);
}

enum err snapshot_file_check_hashes(struct env *env, const char *path, struct errmsg *why)
{
    struct image *none = NULL;

    return decode_path(env, path, SNAPSHOT_CHECK_HASHES, &none, why);
}
