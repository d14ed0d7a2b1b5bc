/* storage/log/log_salvage.c -- puts the records that a truncation will drop into a salvage entry.
 *
 * The log's own files are not changed here. A new entry is built in a directory that a start would
 * delete, and gets its name when it is complete.
 */
#include "storage/log/log_salvage.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_internal.h"
#include "storage/salvage/salvage_catalog.h"

struct salvaging {
    struct log *log;
    const struct dropped_tail *tail;
    struct salvage_manifest wanted;
    struct salvage_entry entry; /* its start offset falls with each file that is added */
    char path[LOG_PATH_MAX];    /* of the entry's directory */
};

static enum err copy_segment(struct log *l, const struct segment_view *v, uint64_t position,
                             const char *path, struct errmsg *why)
{
    struct space_claim space;
    struct file *copy = NULL;
    struct errmsg ignored;
    /* The truncation frees as many bytes, so the copy may borrow from the reserve (SP4). */
    enum err e = log_space_claim_for_cleaner(l, 0, v->size_bytes - position, &space, why);

    if (e != ERR_NONE)
        return e;
    e = log_write_copy(l, v->file, position, v->size_bytes - position, path, &copy, why);
    log_space_end_claim(&space);
    if (copy != NULL)
        file_unref(copy);
    if (e != ERR_NONE)
        (void)!disk_unlink(l->env, path, &ignored);
    return e;
}

static enum err link_segment(struct log *l, const struct segment_view *v, const char *path,
                             struct errmsg *why)
{
    char from[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    enum err e = ERR_NONE;

    segment_file_name(v->base_offset, ".log", name);
    log_path(l, name, from);
    /* The partition may be on another file system, or on one without hard links. */
    if (disk_link(l->env, from, path, why) != ERR_NONE)
        return copy_segment(l, v, 0, path, why);
    if (file_ready_end(v->file) > v->size_bytes)
        e = file_trim(v->file, why);
    if (e == ERR_NONE && v->next_offset > l->recovery_point && !MUTANT(211)) {
        int mark = log_doubt_begin_sync(l);

        e = file_sync(v->file, why);
        log_doubt_end(l, mark, e);
    }
    return e == ERR_NONE ? e : ERR_IO; /* a failed sync is final (S3) */
}

static void segment_path(const struct salvaging *x, int64_t offset, struct text *out)
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(offset, ".log", name);
    text_add(out, "%s/%s", x->path, name);
}

/* The file is named by the first offset that belongs to the entry. */
static enum err add_segment(struct salvaging *x, struct segment *s, struct errmsg *why)
{
    int64_t offset = MAX(s->base_offset, x->wanted.start_offset);
    uint64_t position = s == x->tail->split ? x->tail->position : 0;
    struct text path = {.ptr = NULL};
    struct segment_view v;

    if (s->size_bytes == position)
        return ERR_NONE;

    enum err e = log_view_segment(x->log, s, &v, why);

    if (e != ERR_NONE)
        return e;
    segment_path(x, offset, &path);
    e = s == x->tail->split ? copy_segment(x->log, &v, position, path.ptr, why)
                            : link_segment(x->log, &v, path.ptr, why);
    if (e == ERR_NONE) {
        x->entry.manifest.start_offset = offset;
        x->entry.size_bytes += v.size_bytes - position;
        x->entry.manifest.segment_bytes += (int64_t)(v.size_bytes - position);
    }
    text_deinit(&path);
    segment_view_drop(&v);
    return e;
}

/* Returns the last segment with records that the entry still lacks, starting at *index. */
static struct segment *next_segment(const struct salvaging *x, int *index)
{
    struct log *l = x->log;
    struct segment *s = NULL;

    mutex_lock(&l->lock);
    *index = MIN(*index, l->segment_count) - 1;
    if (*index >= 0 && l->segments[*index]->next_offset > x->wanted.start_offset)
        s = l->segments[*index];
    log_unlock(l);
    return s;
}

/* The youngest segments come first, so that the entry is still a suffix of the log if the disk has
 * no space for a copy (SV2). */
static enum err add_segments(struct salvaging *x, struct errmsg *why)
{
    enum err e = ERR_NONE;
    int index = INT32_MAX;

    for (struct segment *s; e == ERR_NONE && (s = next_segment(x, &index)) != NULL;)
        e = add_segment(x, s, why);
    if (e == ERR_NONE) {
        x->entry.manifest.start_offset = x->wanted.start_offset;
        e = log_salvage_begun(x->log, x->wanted.start_offset, x->path, why);
    }
    return e == ERR_NO_SPACE ? ERR_NONE : e;
}

enum err log_salvage_publish(struct log *l, struct salvage_entry *entry, const char *built_path,
                             struct errmsg *why)
{
    struct log_dir *d = l->dir;
    char folder[288], path[LOG_PATH_MAX];

    log_name(l, folder);
    log_dir_name_aside(d, folder, SALVAGE_SUFFIX, entry->name);
    (void)log_dir_path(d, entry->name, path);

    enum err e = salvage_manifest_write(d->env, built_path, &entry->manifest, !MUTANT(211), why);

    if (e == ERR_NONE)
        e = disk_rename(d->env, built_path, path, why);
    if (e == ERR_NONE)
        salvage_catalog_add(d->shared->salvage, entry);
    return e;
}

static enum err make_entry(struct salvaging *x, struct errmsg *why)
{
    struct log_dir *d = x->log->dir;
    char folder[288];

    x->entry = (struct salvage_entry){.dir_index = d->index, .manifest = x->wanted};
    x->entry.manifest.start_offset = x->wanted.end_offset;
    log_name(x->log, folder);
    log_dir_name_aside(d, folder, "-delete", x->entry.name);
    (void)log_dir_path(d, x->entry.name, x->path);

    enum err e = disk_mkdir(d->env, x->path, why);

    if (e == ERR_NONE)
        e = add_segments(x, why);
    if (e == ERR_NONE && x->entry.size_bytes > 0)
        e = log_salvage_publish(x->log, &x->entry, x->path, why);
    if (e != ERR_NONE || x->entry.size_bytes == 0)
        d->calls->remove_later(d->manager, x->path, 0);
    return e;
}

/* An interrupted extension may have left files below the entry's start. They may be links to the
 * log's own segments, so they must not be overwritten. */
static enum err remove_unfinished(const struct salvaging *x, struct errmsg *why)
{
    struct folder f;
    enum err e = folder_read(x->log->env, x->path, &f, why);

    for (int i = 0;
         e == ERR_NONE && i < f.segment_count && f.segments[i] < x->entry.manifest.start_offset;
         i++) {
        struct text path = {.ptr = NULL};

        segment_path(x, f.segments[i], &path);
        e = disk_unlink(x->log->env, path.ptr, why);
        text_deinit(&path);
    }
    folder_deinit(&f);
    return e;
}

/* A follower may need several truncations to find where its log diverges (F3). They share one
 * entry, so that a transaction's records and its marker stay together (SV2). */
static enum err extend_entry(struct salvaging *x, struct errmsg *why)
{
    struct log_dir *d = x->log->dir;
    struct salvage_entry before = x->entry;

    (void)log_dir_path(d, x->entry.name, x->path);

    enum err e = remove_unfinished(x, why);

    if (e == ERR_NONE && before.manifest.start_offset > x->wanted.start_offset) {
        e = add_segments(x, why);
        if (e == ERR_NONE) /* the manifest must never name records whose files a crash can lose */
            e = dir_sync(d->env, x->path, why);
    }
    if (e == ERR_NONE)
        e = salvage_manifest_write(d->env, x->path, &x->entry.manifest, true, why);
    salvage_catalog_release(d->shared->salvage, e == ERR_NONE ? &x->entry : &before);
    return e;
}

/* An entry of the same event is used again if it begins where the log now ends. It is also used if
 * it has the records already, because their truncation failed or was interrupted. */
static int64_t rank_for_reuse(const void *ctx, const struct salvage_entry *e)
{
    const struct salvaging *x = ctx;
    const struct salvage_manifest *has = &e->manifest, *wanted = &x->wanted;

    if (has->partition != wanted->partition || has->cause_epoch != wanted->cause_epoch ||
        !uuid_eq(&has->topic_id, &wanted->topic_id) || e->dir_index != x->log->dir->index)
        return -1;

    /* If the tail is the larger part, the entry may share the file that is about to shrink. */
    const struct segment *split = x->tail->split;
    bool may_share = split != NULL && x->tail->position < split->size_bytes - x->tail->position;

    if (has->start_offset == wanted->start_offset && has->end_offset >= wanted->end_offset &&
        !may_share)
        return 0;
    return has->start_offset == wanted->end_offset ? 1 : -1;
}

static void report(const struct salvaging *x, int64_t kept_offset)
{
    const struct salvage_manifest *m = &x->wanted;
    struct log *l = x->log;

    if (kept_offset > m->start_offset) {
        salvage_catalog_count_eviction(l->dir->shared->salvage);
        log_error(l->logger, "storage",
                  "%s-%d: the truncated offsets %" PRId64 " to %" PRId64
                  " are deleted to free disk space, because %s has no room to salvage them",
                  m->topic, m->partition, m->start_offset, kept_offset - 1, l->dir->path);
    }
    if (kept_offset < m->end_offset && x->entry.size_bytes > 0)
        log_warn(l->logger, "storage",
                 "%s-%d: the truncated offsets %" PRId64 " to %" PRId64
                 " may have been committed, and are kept as salvage entry %s in %s; see `fluxmq "
                 "salvage list`",
                 m->topic, m->partition, kept_offset, m->end_offset - 1, x->entry.id,
                 x->entry.name);
}

struct salvage_manifest log_salvage_manifest(struct log *l, enum salvage_cause cause)
{
    struct salvage_manifest m = {
        .topic_id = l->id.topic_id,
        .partition = l->id.partition,
        .cause = cause,
        .cause_epoch = -1,
        .start_offset = log_start_offset(l),
        .end_offset = log_end_offset(l),
        .created_unix_ms = env_unix_ms(l->env),
    };

    m.last_epoch = log_latest_epoch(l);
    m.renewed_unix_ms = m.created_unix_ms;
    m.synced_offset = l->recovery_point;
    (void)snprintf(m.topic, sizeof m.topic, "%s", l->id.topic);
    return m;
}

enum err log_salvage(struct log *l, const struct salvage_order *order,
                     const struct dropped_tail *tail, struct errmsg *why)
{
    struct log_dir *d = l->dir;
    struct salvaging x = {.log = l, .tail = tail, .wanted = log_salvage_manifest(l, order->cause)};

    x.wanted.cause_epoch = MAX(order->cause_epoch, x.wanted.last_epoch + 1);
    x.wanted.start_offset = MAX(x.wanted.start_offset, MAX(tail->offset, order->from_offset));
    if (x.wanted.start_offset >= x.wanted.end_offset)
        return ERR_NONE;

    /* A last epoch without records would hide that the other replicas' entries are copies. */
    x.wanted.last_epoch = log_leader_epoch_at(l, x.wanted.end_offset - 1);

    bool exists = salvage_catalog_claim_lowest(d->shared->salvage, rank_for_reuse, &x, &x.entry);
    enum err e = exists ? extend_entry(&x, why) : ERR_NOT_FOUND;

    if (e == ERR_NOT_FOUND) /* an operator may have removed the directory by hand */
        e = make_entry(&x, why);
    if (e == ERR_NONE && !MUTANT(211))
        e = log_dir_sync_names(d, atomic_fetch_add(&d->names_changed, 1) + 1, why);
    if (e != ERR_NONE && e != ERR_NO_SPACE)
        return e;
    report(&x, e == ERR_NONE ? x.entry.manifest.start_offset : x.wanted.end_offset);
    return ERR_NONE;
}
