#include "storage/dir/log_dir_reopen.h"

#include <stdio.h>

#include "storage/dir/log_manager.h"
#include "storage/log/log_salvage.h"
#include "storage/log/log_tail.h"

/* ---- the front of a log, in a new directory ---- */

struct front {
    struct log *log;
    const struct log_place *end;
    struct salvage_entry entry;
    enum err err;
    struct errmsg *why;
};

static bool is_in_front(const char *name, int64_t segment)
{
    static const char *const suffixes[] = {".log", ".index", ".timeindex", ".txnindex"};
    static const char *const names[] = {
        "partition.metadata", "leader-epoch-checkpoint", FILE_CLEANED, FILE_GAPS, FILE_LINK,
        FILE_LOST_START};
    int64_t offset;

    for (size_t k = 0; k < ARRAY_COUNT(suffixes); k++)
        if (segment_name_offset(name, suffixes[k], &offset))
            return offset < segment;
    for (size_t k = 0; k < ARRAY_COUNT(names); k++)
        if (strcmp(name, names[k]) == 0)
            return true;
    return segment_name_offset(name, ".snapshot", &offset) && offset <= segment;
}

static void new_path(const struct front *f, const char *name, char out[LOG_PATH_MAX])
{
    char inner[2 * sizeof f->entry.name];

    (void)snprintf(inner, sizeof inner, "%s/%.255s", f->entry.name, name);
    (void)log_dir_path(f->log->dir, inner, out);
}

static void link_file(void *ctx, const struct dir_entry *e)
{
    struct front *f = ctx;
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX];

    if (f->err != ERR_NONE || !is_in_front(e->name, f->end->segment))
        return;
    log_path(f->log, e->name, from);
    new_path(f, e->name, to);
    f->err = disk_link(f->log->env, from, to, f->why);
}

static enum err copy_last_segment(struct front *f)
{
    char name[SEGMENT_NAME_SIZE], path[LOG_PATH_MAX];
    struct file *from, *copy = NULL;

    segment_file_name(f->end->segment, ".log", name);
    log_path(f->log, name, path);

    enum err e = file_open(f->log->env, path, FILE_READ_ONLY, &from, f->why);

    if (e != ERR_NONE)
        return e;
    new_path(f, name, path);
    e = log_write_copy(f->log, from, 0, f->end->position, path, &copy, f->why);
    if (copy != NULL)
        file_unref(copy);
    file_unref(from);
    return e;
}

static enum err build_front(struct front *f, const char *path)
{
    struct env *env = f->log->env;
    enum err e = disk_mkdir(env, path, f->why);

    if (e == ERR_NONE)
        e = dir_list(env, log_folder(f->log).text, link_file, f, f->why);
    if (e == ERR_NONE)
        e = f->err == ERR_NONE ? copy_last_segment(f) : f->err;
    return e == ERR_NONE ? dir_sync(env, path, f->why) : e;
}

/* ---- reopening ---- */

/* What a start would know of the log. */
static struct salvage_manifest facts_of(struct log *l, int64_t high_watermark)
{
    mutex_lock(&l->lock);

    struct salvage_manifest m = {.start_offset = l->kept_start,
                                 .end_offset =
                                     MAX(log_end_offset(l), l->found_offline ? l->reached : 0),
                                 .synced_offset = l->recovery_point,
                                 .high_watermark = high_watermark};

    log_unlock(l);
    return m;
}

/* If the node crashes between the two renames, the replica begins empty beside the entry. */
static enum err reopen_front(struct log *old, const struct log_reopening *how, struct errmsg *why)
{
    struct front f = {
        old, &how->end, {.manifest = facts_of(old, how->high_watermark)}, ERR_NONE, why};
    char folder[288], path[LOG_PATH_MAX];

    f.entry.manifest.synced_offset = MIN(f.entry.manifest.synced_offset, how->end.offset);
    log_name(old, folder);
    log_dir_name_aside(old->dir, folder, "-delete", f.entry.name);
    (void)log_dir_path(old->dir, f.entry.name, path);

    enum err e = build_front(&f, path);

    if (e == ERR_NONE) {
        log_manager_keep_damaged(old->dir->manager, old);
        e = log_dir_reopen_stray(old->dir, &old->id, &f.entry, why);
    }
    if (e != ERR_NONE)
        log_manager_remove_later(old->dir->manager, path, 0);
    return e;
}

static void keep_ages(struct log *old, struct log *l)
{
    struct buffer claims;

    buffer_init(&claims, AGES_FILE_BYTES_MAX);
    log_age_export(old, 0, &claims);
    log_age_import(l, buffer_bytes(&claims), 0);
    buffer_deinit(&claims);
}

enum err log_manager_reopen(struct log_manager *m, struct log *old, const struct log_reopening *how,
                            struct errmsg *why)
{
    const struct salvage_manifest facts = facts_of(old, how->high_watermark);
    const struct log_tail tail = {.end_offset = facts.end_offset,
                                  .stamp = old->found_offline ? old->stamp : 0,
                                  .salvages = old->has_damaged_tail,
                                  .cause =
                                      how->may_be_last_copy ? SALVAGE_ELECTION : SALVAGE_DAMAGED};

    CHECK(log_offline_reason(old) != NULL);

    enum err e = log_commit_leave(old, why); /* the new log's recovery replays the saved runs */

    if (e != ERR_NONE)
        return e;
    if (!how->truncates)
        log_dir_recover_again(old, &facts, &tail);
    else if (how->end.segment >= 0)
        e = reopen_front(old, how, why);
    else
        log_manager_keep_damaged(m, old);

    struct log *l = log_manager_find(m, &old->id.topic_id, old->id.partition);

    if (l != NULL) {
        /* The start offset may not have been stored yet. But that of a log whose recovery has
         * failed is only a checkpoint's, which the new log has checked (S13). */
        if (!old->found_offline)
            (void)!log_advance_start(l, MIN(log_start_offset(old), log_end_offset(l)));
        keep_ages(old, l);
        if (how->truncates && l != old)
            atomic_store(&l->copy_reason, COPY_REPAIRED);
        log_unref(l);
    }
    return e;
}
