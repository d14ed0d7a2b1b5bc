#include "storage/dir/log_move.h"

#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/descriptors.h"
#include "protocol/base/mutant.h"
#include "storage/dir/log_copy.h"
#include "storage/dir/log_late.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_locks.h"

/* The most that is copied while appends wait. An active segment's indexes may be half of it. */
#define LAST_PASS_BYTES_MAX ((uint64_t)64 << 20)
/* Each file costs a sync, however small it is. A segment has four or five. */
#define LAST_PASS_FILES_MAX  48
#define SHORT_PASS_FILES_MAX 32

struct log_move {
    struct log *log; /* a reference */
    struct log_dir *source, *target;
    struct log_copy copy;
    bool is_short_pass, is_relief;
    bool has_marked; /* it has created FILE_MOVED; otherwise the source had that already */
    uint32_t cell; /* the log's entry in the published-offsets of the directory that it is not in */
    char name[288]; /* of the copy's directory */
    char path[];
};

bool log_move_name_fits(struct str topic, int32_t partition)
{
    return topic.len + snprintf(NULL, 0, "-%d.%032d" FUTURE_SUFFIX, partition, 0) < 255;
}

enum err log_move_begin(struct log *l, int target, bool is_lasting, struct log_move **out,
                        struct errmsg *why)
{
    struct log_dir *d = log_dir_sibling(l->dir, target);
    char folder[288], name[256], path[LOG_PATH_MAX];

    CHECK(d != l->dir);
    log_name(l, folder);
    log_dir_name_aside(d, folder, is_lasting ? FUTURE_SUFFIX : "-delete", name);
    (void)log_dir_path(d, name, path);

    enum err e = disk_mkdir(l->env, path, why);

    if (e != ERR_NONE)
        return e;

    struct log_move *v = xcalloc(1, sizeof *v + strlen(path) + 1);

    v->log = log_ref(l);
    v->source = l->dir;
    v->target = d;
    v->is_relief = !is_lasting;
    v->copy = (struct log_copy){.log = l, .target = d, .path = v->path};
    memcpy(v->name, name, strlen(name) + 1);
    memcpy(v->path, path, strlen(path) + 1);
    *out = v;
    return ERR_NONE;
}

void log_move_discard(struct log_move *v)
{
    if (v->log->dir != v->target && v->name[0] != '\0' && atomic_load(&v->target->offline) == NULL)
        (void)log_dir_set_folder_aside(v->target, v->name, "-delete", 0);
}

void log_move_free(struct log_move *v)
{
    log_copy_deinit(&v->copy);
    log_unref(v->log);
    free(v);
}

/* ---- copying ---- */

static enum err check_ends(const struct log_move *v, struct errmsg *why)
{
    if (v->log->closed || v->log->stopping)
        errmsg_set(why, "the replica was removed from this node");
    else if (log_offline_reason(v->log) != NULL)
        errmsg_set(why, "the replica is offline");
    else if (atomic_load(&v->target->offline) != NULL)
        errmsg_set(why, "the target directory has failed");
    else
        return ERR_NONE;
    return ERR_CLOSED;
}

static enum err refuse_space(const struct space_account *a, struct errmsg *why)
{
    errmsg_set(why, "the target directory has too little free space");
    if (a->last_copy_bytes >> 20 > 0)
        errmsg_set(
            why,
            "the target directory has too little free space: deleted topics, deleted records "
            "and salvage entries hold %lld MiB there, which `fluxmq topic purge` and `fluxmq "
            "salvage drop` free",
            (long long)(a->last_copy_bytes >> 20));
    return ERR_NO_SPACE;
}

/* DM4, and SA2 for a relief. */
static enum err check_space(const struct log_move *v, struct space_account *a, struct errmsg *why)
{
    uint64_t ignored;

    (void)log_space_is_low(v->target, &ignored); /* this reads the free space */
    *a = log_account_of(v->target);

    int64_t room_bytes =
        v->is_relief ? space_before_relief(a, SPACE_GROWTH_UNKNOWN) : space_before_margin(a);
    bool fits = !space_is_known(a) || room_bytes >= (int64_t)v->copy.left_bytes;

    return fits && !atomic_load(&v->target->below_reserve) ? ERR_NONE : refuse_space(a, why);
}

/* Disposable copies give way one step at a time, so a move that is given up costs few of them. */
static enum err copy_step(struct log_move *v, uint64_t bytes, struct errmsg *why)
{
    struct space_account a;
    enum err e = check_space(v, &a, why);

    if (e != ERR_NONE)
        return e;
    if (!log_dir_free_for_copy(v->target,
                               MIN(bytes, v->copy.left_bytes) + (uint64_t)space_margin(&a)))
        return refuse_space(&a, why);
    return log_copy_some(&v->copy, bytes, why);
}

/* Nothing can give way while the log's locks are held, so the rest must fit into the free space. */
static enum err copy_rest(struct log_move *v, struct errmsg *why)
{
    struct space_account a;
    enum err e = check_space(v, &a, why);

    if (e != ERR_NONE)
        return e;
    if (log_space_shortfall_for(v->target, v->copy.left_bytes) > 0)
        return ERR_AGAIN;
    return log_copy_some(&v->copy, UINT64_MAX, why);
}

static enum err begin_pass(struct log_move *v, struct errmsg *why)
{
    mutex_lock(&v->log->upkeep);

    enum err e = check_ends(v, why);

    if (e == ERR_NONE)
        e = log_copy_begin_pass(&v->copy, false, why);
    mutex_unlock(&v->log->upkeep);
    v->is_short_pass = v->copy.left_bytes <= LOG_MOVE_STEP_BYTES &&
                       (v->copy.changed_count <= SHORT_PASS_FILES_MAX || MUTANT(732));
    return e;
}

enum err log_move_copy(struct log_move *v, uint64_t bytes, struct log_move_progress *out,
                       struct errmsg *why)
{
    enum err e = log_copy_pass_is_over(&v->copy) || v->copy.is_last_pass ? begin_pass(v, why)
                                                                         : check_ends(v, why);

    if (e == ERR_NONE)
        e = copy_step(v, bytes, why);
    out->written_bytes = v->copy.written_bytes;
    out->has_caught_up = e == ERR_NONE && v->is_short_pass && log_copy_pass_is_over(&v->copy);
    log_copy_progress(&v->copy, &out->size_bytes, &out->end_offset);
    return e == ERR_NO_DESCRIPTORS ? ERR_AGAIN : e;
}

/* ---- the switch; nothing else changes the log's files meanwhile ---- */

/* S3: after a failed write-back, the copy may have got other bytes than were appended. */
static enum err ask_for_write_errors(struct log *l, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < l->segment_count && e == ERR_NONE; i++) {
        if (!l->segments[i]->dirty || l->segments[i]->file == NULL)
            continue;

        int mark = log_doubt_begin_sync(l);

        e = file_ask_errors(l->segments[i]->file, why);
        log_doubt_end(l, mark, e);
    }
    if (e != ERR_NONE)
        log_failed(l, ERR_IO, why);
    return e;
}

/* DM3: without this file, a start leaves a single replica with two copies to the operator. It is
 * created before there are two, because a disk that refuses the rename may refuse it as well. */
static enum err mark_copy(struct log_move *v, struct errmsg *why)
{
    char path[LOG_PATH_MAX + sizeof FILE_MOVED];
    struct file *f;

    (void)snprintf(path, sizeof path, "%s/" FILE_MOVED, v->path);

    enum err e = file_open(v->log->env, path, FILE_CREATE | FILE_EXCLUSIVE, &f, why);

    if (e == ERR_NONE) {
        v->has_marked = true;
        file_unref(f);
    }
    return e == ERR_EXISTS ? ERR_NONE : e;
}

static bool is_too_long_to_wait_for(const struct log_copy *c)
{
    return c->left_bytes > LAST_PASS_BYTES_MAX ||
           (c->changed_count > LAST_PASS_FILES_MAX && !MUTANT(733));
}

static enum err complete_copy(struct log_move *v, struct errmsg *why)
{
    enum err e = check_ends(v, why);

    if (e == ERR_NONE && !MUTANT(490))
        e = log_copy_begin_pass(&v->copy, true, why);
    if (e == ERR_NONE)
        e = is_too_long_to_wait_for(&v->copy) ? ERR_AGAIN : copy_rest(v, why);
    if (e == ERR_NONE)
        e = ask_for_write_errors(v->log, why);
    if (e == ERR_NONE && !MUTANT(722))
        e = mark_copy(v, why);
    return e == ERR_NONE ? dir_sync(v->log->env, v->path, why) : e;
}

static void set_arriving(struct log_dir *d, struct log *l)
{
    mutex_lock(&d->checkpoint_lock);
    CHECK(l == NULL || d->arriving == NULL);
    d->arriving = l;
    mutex_unlock(&d->checkpoint_lock);
}

static enum err sync_names(struct log_dir *d, struct errmsg *why)
{
    enum err e;

    do {
        e = log_dir_sync_names(d, atomic_fetch_add(&d->names_changed, 1) + 1, why);
    } while (descriptors_awaited(d->env, e));
    return e;
}

/* If a name cannot be taken away for good, its directory must vouch for nothing (DM2). */
static bool retire_folder(struct log_dir *d, const char *folder, int64_t delay_ms)
{
    struct errmsg why;

    errmsg_set(&why, "the outdated copy of %s cannot be renamed", folder);
    if (log_dir_set_folder_aside(d, folder, "-delete", delay_ms) && sync_names(d, &why) == ERR_NONE)
        return true;
    log_dir_end_life(d);
    log_dir_set_offline(d, why.text);
    return false;
}

static void unmark_log(struct log *l)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    log_path(l, FILE_MOVED, path);
    if (disk_unlink(l->env, path, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
}

/* DM1. A start misses neither a log whose published offset is 0, nor one that only a checkpoint
 * names. So a crash between these steps puts the target's other logs in no doubt. */
static enum err name_copy(struct log_move *v, const char *folder, struct errmsg *why)
{
    const struct log *l = v->log;
    const struct published_entry entry = {.topic_id = l->id.topic_id, .partition = l->id.partition};
    struct log_dir *d = v->target;
    char path[LOG_PATH_MAX];
    enum err e = log_dir_write_checkpoints(d, why);

    (void)log_dir_path(d, folder, path);
    if (e == ERR_NONE && d->published != NULL)
        e = published_add(d->published, &entry, &v->cell, why);
    if (e == ERR_NONE)
        e = disk_rename(l->env, v->path, path, why);
    if (e != ERR_NONE)
        return e;
    v->name[0] = '\0';
    e = sync_names(d, why);
    return e == ERR_NONE && v->cell != 0
               ? published_store(d->published, v->cell, log_end_offset(l), why)
               : e;
}

/* The segments open their copies when they are next used. Returns the number of files in `out`. */
static size_t take_files(struct log *l, struct file **out) REQUIRES(l->lock)
{
    size_t count = 0;

    for (int i = 0; i < l->segment_count; i++) {
        struct segment *s = l->segments[i];
        struct file **places[] = {&s->file, &s->offsets.file, &s->times.file};

        for (size_t k = 0; k < ARRAY_COUNT(places); k++) {
            if (*places[k] != NULL)
                out[count++] = *places[k];
            *places[k] = NULL;
        }
        s->dirty = s->index_dirty = false;
        s->index_checked = s->index_checked && !s->sealed; /* S6 */
    }
    return count;
}

static void change_directory(struct log_move *v, struct log *l) REQUIRES(l->lock)
{
    struct log_dir *d = v->source;
    uint32_t cell = l->cell;

    log_write_back_leave(l);
    log_space_lower_preallocation(l, 0);
    mutex_lock(&d->lock);
    int references = log_unlink_from_lists(l);

    l->dir = v->target;
    atomic_store(&v->target->has_new_ages, true);
    mutex_unlock(&d->lock);
    atomic_fetch_sub(&l->refs, references); /* the move has another one */
    atomic_fetch_sub(&d->log_count, 1);
    atomic_fetch_add(&v->target->log_count, 1);
    l->cell = v->cell;
    v->cell = cell;
    v->target->arriving = NULL;
    l->written_max = l->written_high_watermark = INT64_MAX;
    l->name_change = 0;
    l->no_space_epoch = 0;
    l->cleaning.cuts++; /* a round of the cleaner has its output in the source */
    log_touch(l);
}

static enum err adopt_copy(struct log_move *v, struct errmsg *why)
{
    struct log *l = v->log;
    struct log_manager *m = v->source->manager;
    struct log_dir *first = MIN(v->source, v->target), *second = MAX(v->source, v->target);
    struct file **files = xcalloc((size_t)l->segment_count * 3 + 1, sizeof(struct file *));
    size_t count = 0;

    mutex_lock(&first->checkpoint_lock);
    mutex_lock(&second->checkpoint_lock);
    mutex_lock(&l->opening);
    mutex_lock(&m->lock);
    mutex_lock(&l->lock);
    errmsg_set(why, "the replica was removed from this node");

    enum err e = log_manager_lists(m, l) ? check_ends(v, why) : ERR_CLOSED;

    if (e == ERR_NONE) {
        count = take_files(l, files);
        change_directory(v, l);
    }
    log_unlock(l);
    mutex_unlock(&m->lock);
    mutex_unlock(&l->opening);
    mutex_unlock(&second->checkpoint_lock);
    mutex_unlock(&first->checkpoint_lock);
    for (size_t i = 0; i < count; i++)
        file_unref(files[i]);
    free(files);
    return e;
}

static enum err commit(struct log_move *v, int64_t delay_ms, struct errmsg *why)
{
    char folder[288];
    uint64_t ignored;

    log_name(v->log, folder);
    set_arriving(v->target, v->log);

    enum err e = name_copy(v, folder, why);

    if (e == ERR_NONE)
        e = adopt_copy(v, why);

    struct log_dir *left = e == ERR_NONE ? v->source : v->target;

    if (e != ERR_NONE) {
        set_arriving(left, NULL);
        log_dir_name_left(left, folder);
    }

    bool is_retired = v->name[0] == '\0' &&
                      retire_folder(left, folder, log_space_is_low(left, &ignored) ? 0 : delay_ms);

    if (e == ERR_NONE && is_retired && v->has_marked)
        unmark_log(v->log);
    if (v->cell != 0)
        published_forget(left->published, v->cell);
    v->cell = 0;
    /* EP2, for the log may come back. */
    if (e == ERR_NONE && left->published != NULL &&
        published_outdate(left->published, why) != ERR_NONE)
        log_warn(left->logger, "storage", "%s", why->text);
    return e;
}

static enum err switch_with_appends_waiting(struct log_move *v, struct errmsg *why)
{
    struct log *l = v->log;

    mutex_lock(&l->sync_lock);
    log_lock_files(l);
    log_lock_between_writes(l);
    int64_t delay_ms = l->config->file_delete_delay_ms;

    l->gate = LOG_GATE_CLOSED;
    log_unlock(l);

    enum err e = complete_copy(v, why);

    if (e == ERR_NONE)
        e = commit(v, delay_ms, why);
    if (e == ERR_NONE)
        log_witness_start(l, 0);
    mutex_lock(&l->lock);
    bool awaits_start = l->start_awaited;

    l->gate = LOG_GATE_OPEN;
    if (!list_empty(&l->waiters))
        log_want(l, LOG_WORK_ROOM);
    log_unlock(l);
    log_unlock_files(l);
    mutex_unlock(&l->sync_lock);
    log_kick(l);
    if (e == ERR_NONE) { /* what was asked of the source directory is asked of the target */
        log_write_back_start(v->source);
        log_request_sync(l);
        log_dir_start_moved(v->target);
        if (awaits_start)
            log_keep_start(l);
    }
    return e;
}

enum err log_move_switch(struct log_move *v, struct errmsg *why)
{
    struct log_move_progress progress;
    enum err e = log_move_copy(v, LAST_PASS_BYTES_MAX, &progress, why);

    if (e == ERR_NONE) {
        e = log_commit_leave(v->log, why); /* JN3, for the log may come back */
        if (e == ERR_NONE)
            e = switch_with_appends_waiting(v, why);
        log_commit_return(v->log);
    }
    return e == ERR_NO_DESCRIPTORS && v->name[0] != '\0' ? ERR_AGAIN : e;
}

/* ---- after a restart ---- */

void log_manager_take_futures(struct log_manager *m,
                              bool (*fn)(void *ctx, const struct log_identity *id, int target),
                              void *ctx)
{
    if (log_manager_late_path(m) != NULL) /* that directory may hold a source, or add a copy */
        return;
    list_for_each_safe (n, &m->futures) {
        struct future *f = list_entry(n, struct future, node);
        char path[LOG_PATH_MAX];

        (void)log_dir_path(f->dir, f->name, path);
        if (fn(ctx, &f->id, f->dir->index))
            log_manager_remove_later(m, path, 0);
        else
            log_warn(m->logger, "storage",
                     "%s is ignored, because the move that made it cannot go on. It may hold a "
                     "part of the partition's records",
                     path);
        free(f);
    }
    list_init(&m->futures);
}
