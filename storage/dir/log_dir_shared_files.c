#include "storage/dir/log_dir_shared_files.h"

#include <stdlib.h>

#include "protocol/base/grow.h"
#include "storage/dir/log_manager.h"
#include "storage/salvage/salvage_catalog.h"

struct shared_files {
    uint64_t own_bytes;
    struct shared_file {
        int64_t base_offset;
        uint64_t inode, size_bytes;
    } * files; /* of the entry, by base offset */
    size_t count;
};

static void add_file(void *ctx, const struct dir_entry *e)
{
    struct shared_files *x = ctx;
    int64_t base_offset;

    if (!segment_name_offset(e->name, ".log", &base_offset))
        return;
    x->files = grow_by_one(x->files, x->count, sizeof *x->files);
    x->files[x->count++] = (struct shared_file){base_offset, e->inode, e->size_bytes};
    x->own_bytes += e->size_bytes;
}

static int by_base_offset(const void *left, const void *right)
{
    const struct shared_file *a = left, *b = right;

    return (a->base_offset > b->base_offset) - (a->base_offset < b->base_offset);
}

static void subtract_if_shared(void *ctx, const struct dir_entry *e)
{
    struct shared_files *x = ctx;
    struct shared_file key;

    if (!segment_name_offset(e->name, ".log", &key.base_offset))
        return;

    const struct shared_file *f = bsearch(&key, x->files, x->count, sizeof key, by_base_offset);

    if (f != NULL && f->inode == e->inode)
        x->own_bytes -= f->size_bytes;
}

/* It changes when retention, the cleaner or a move has taken files from the log. */
static int64_t state_of(struct log *l)
{
    mutex_lock(&l->lock);
    uint64_t state = (uint64_t)(l->segment_count > 0 ? l->segments[0]->base_offset : 0) +
                     (uint64_t)l->cleaning.cleaned_offset + l->cleaning.cuts;

    log_unlock(l);
    return (int64_t)(state & INT64_MAX);
}

/* `sharer` is the directory that may have the same files, or NULL. */
static void measure_beside(struct log_manager *m, const struct salvage_entry *e, const char *path,
                           const char *sharer, int64_t state)
{
    struct shared_files x = {.own_bytes = 0};
    struct errmsg ignored;

    if (dir_list(m->env, path, add_file, &x, &ignored) == ERR_NONE &&
        (x.count == 0 || sharer == NULL ||
         dir_list(m->env, sharer, subtract_if_shared, &x, &ignored) == ERR_NONE))
        salvage_catalog_set_own_bytes(m->shared.salvage, e->id, state, x.own_bytes);
    free(x.files);
}

static bool is_kept_topic_of(const void *ctx, const struct salvage_entry *e)
{
    const struct salvage_entry *records = ctx;

    return e->manifest.cause == SALVAGE_KEPT_TOPIC && e->dir_index == records->dir_index &&
           e->manifest.partition == records->manifest.partition &&
           uuid_eq(&e->manifest.topic_id, &records->manifest.topic_id);
}

/* If the replica has moved away, or its kept topic was evicted, only the entry has the files. */
static void measure_without_log(struct log_manager *m, const struct salvage_entry *e,
                                const char *path)
{
    struct salvage_catalog *c = m->shared.salvage;
    /* It is negative, unlike a log's state, and changes when a kept topic comes or goes. */
    int64_t state = -1 - (int64_t)salvage_catalog_bytes(c, e->dir_index, SALVAGE_KEPT_TOPIC);
    struct salvage_entry topic;
    char sharer[LOG_PATH_MAX];

    if (!salvage_catalog_needs_measuring(c, e->id, state))
        return;

    bool is_shared = salvage_catalog_list_some(c, "", is_kept_topic_of, e, &topic, 1) > 0;

    if (is_shared)
        (void)log_dir_path(&m->dirs[topic.dir_index], topic.name, sharer);
    measure_beside(m, e, path, is_shared ? sharer : NULL, state);
}

void log_manager_measure_own_bytes(struct log_manager *m, const struct salvage_entry *e,
                                   const char *path)
{
    struct log *l = log_manager_find(m, &e->manifest.topic_id, e->manifest.partition);

    if (l == NULL) {
        if (e->manifest.cause == SALVAGE_KEPT_RECORDS)
            measure_without_log(m, e, path);
        return;
    }

    int64_t state = state_of(l);

    if (salvage_catalog_needs_measuring(m->shared.salvage, e->id, state))
        measure_beside(m, e, path, l->dir->index == e->dir_index ? log_folder(l).text : NULL,
                       state);
    log_unref(l);
}
