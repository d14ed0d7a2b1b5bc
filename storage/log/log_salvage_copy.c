/* storage/log/log_salvage_copy.c -- as in log_salvage.c, the entry is built in a directory that a
 * start would delete, and gets its name when it is complete. */
#include "storage/log/log_salvage_copy.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/log/log_internal.h"
#include "storage/log/log_salvage.h"
#include "storage/salvage/salvage_catalog.h"

struct salvage_copy {
    struct log *log;
    struct salvage_entry entry;
    char path[LOG_PATH_MAX]; /* while it is built */
};

enum err salvage_copy_begin(struct log *l, const uint64_t id[2], struct salvage_copy **out,
                            struct errmsg *why)
{
    struct salvage_entry entry = {.dir_index = l->dir->index}, found;
    char folder[288], name[256];

    log_name(l, folder);
    (void)snprintf(entry.name, sizeof entry.name, "%.213s.%016" PRIx64 "%016" PRIx64 SALVAGE_SUFFIX,
                   folder, id[0], id[1]);
    salvage_make_id(entry.name, 0, entry.id);
    if (salvage_catalog_find(l->dir->shared->salvage, entry.id, &found) &&
        strcmp(found.name, entry.name) == 0)
        return ERR_EXISTS;
    entry.manifest = log_salvage_manifest(l, SALVAGE_ELECTION);
    /* These records may share their epochs with others, so the entry counts as no copy. */
    entry.manifest.last_epoch = -1;

    struct salvage_copy *c = xcalloc(1, sizeof *c);

    c->log = l;
    c->entry = entry;
    log_dir_name_aside(l->dir, folder, "-delete", name);
    (void)log_dir_path(log_dir_sibling(l->dir, entry.dir_index), name, c->path);

    enum err e = disk_mkdir(l->env, c->path, why);

    if (e == ERR_NONE)
        *out = c;
    else
        free(c);
    return e;
}

static enum err write_segment(struct salvage_copy *c, int64_t offset, struct bytes batches,
                              struct errmsg *why)
{
    char name[SEGMENT_NAME_SIZE];
    struct text path = {.ptr = NULL};
    struct file *f;

    segment_file_name(offset, ".log", name);
    text_add(&path, "%s/%s", c->path, name);

    enum err e = file_open(c->log->env, path.ptr, FILE_CREATE | FILE_TRUNCATE, &f, why);

    text_deinit(&path);
    if (e != ERR_NONE)
        return e;
    e = file_write(f, 0, batches.ptr, (size_t)batches.len, why);
    if (e == ERR_NONE)
        e = file_sync(f, why);
    file_unref(f);
    return e;
}

enum err salvage_copy_add(struct salvage_copy *c, int64_t offset, int64_t end_offset,
                          struct bytes batches, struct errmsg *why)
{
    struct salvage_manifest *m = &c->entry.manifest;
    uint64_t size = (uint64_t)batches.len;
    struct space_claim space;
    enum err e = log_space_claim(c->log, 0, size, size, &space, why);

    if (e != ERR_NONE)
        return e;
    e = write_segment(c, offset, batches, why);
    log_space_end_claim(&space);
    if (c->entry.size_bytes == 0)
        m->start_offset = offset;
    m->end_offset = m->synced_offset = end_offset;
    m->segment_bytes += batches.len;
    c->entry.size_bytes += size;
    return e;
}

static enum err publish(struct salvage_copy *c, struct errmsg *why)
{
    struct log_dir *d = log_dir_sibling(c->log->dir, c->entry.dir_index); /* the log may move */
    char path[LOG_PATH_MAX];

    (void)log_dir_path(d, c->entry.name, path);

    enum err e = salvage_manifest_write(d->env, c->path, &c->entry.manifest, true, why);

    if (e == ERR_NONE)
        e = disk_rename(d->env, c->path, path, why);
    if (e == ERR_NONE)
        e = log_dir_sync_names(d, atomic_fetch_add(&d->names_changed, 1) + 1, why);
    if (e != ERR_NONE)
        return e;
    salvage_catalog_add(d->shared->salvage, &c->entry);
    log_warn(c->log->logger, "storage",
             "%s-%d: the offsets %" PRId64 " to %" PRId64
             " are kept as salvage entry %s in %s; see `fluxmq salvage list`",
             c->entry.manifest.topic, c->entry.manifest.partition, c->entry.manifest.start_offset,
             c->entry.manifest.end_offset - 1, c->entry.id, c->entry.name);
    return ERR_NONE;
}

enum err salvage_copy_end(struct salvage_copy *c, enum err so_far, struct errmsg *why)
{
    struct log_dir *d = c->log->dir;
    enum err e = so_far == ERR_NONE && c->entry.size_bytes > 0 ? publish(c, why) : so_far;

    if (e != ERR_NONE || c->entry.size_bytes == 0)
        d->calls->remove_later(d->manager, c->path, 0);
    free(c);
    return e;
}
