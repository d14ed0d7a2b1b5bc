#include "storage/log/log_keep.h"

#include <inttypes.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "storage/format/gaps_state.h"
#include "storage/log/log_age.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_salvage.h"
#include "storage/salvage/salvage_catalog.h"

#define KEEP_MS_MAX (INT64_MAX / 4)
/* KP2: deletions that follow each other share an entry, for this part of the time that it stays. */
#define SHARED_PART   24
#define SHARED_MS_MIN INT64_C(60000)

/* It belongs to log.lock. */
struct keep_mark {
    struct keep_order order;
    uint64_t made_ns;
    int64_t next_offset; /* the records below it have been linked */
    /* Those below it are linked before the log start offset passes them. Otherwise a restart before
     * the next check of the retention would forget them. */
    int64_t ahead_offset;
    int64_t due_offset; /* the retention takes those below it at its next check */
};

/* ---- the mark ---- */

static bool is_current(const struct log *l, const struct keep_mark *m)
{
    return m != NULL &&
           elapsed_ns(env_now_ns(l->env), m->made_ns) / 1000000 < (uint64_t)m->order.keep_ms;
}

static struct keep_mark *set_mark(struct log *l, const struct keep_order *o) REQUIRES(l->lock)
{
    struct keep_mark *m = l->keep;
    int64_t from_offset = MAX(o->from_offset, log_start_offset(l));

    if (o->keep_ms <= 0 || o->below_offset <= from_offset)
        return NULL;
    if (!is_current(l, m) || m->order.purge_count != o->purge_count ||
        m->order.below_offset < from_offset) {
        m = m != NULL ? m : xmalloc(sizeof *m);
        atomic_store(&l->keep, m);
        *m = (struct keep_mark){.order = *o, .next_offset = from_offset};
        m->order.from_offset = from_offset;
    } else if (m->order.below_offset >= o->below_offset) {
        return m;
    }
    m->order.below_offset = o->below_offset;
    m->order.keep_ms = MIN(o->keep_ms, KEEP_MS_MAX);
    m->made_ns = env_now_ns(l->env);
    return m;
}

void log_keep(struct log *l, const struct keep_order *order)
{
    mutex_lock(&l->lock);
    (void)set_mark(l, order);
    log_unlock(l);
}

static bool is_lower(int64_t limit, int64_t before)
{
    return limit >= 0 && (before < 0 || limit < before);
}

bool log_retention_is_shorter(const struct log_config *next, const struct log_config *before)
{
    return next->cleanup_delete &&
           (!before->cleanup_delete || is_lower(next->retention_ms, before->retention_ms) ||
            is_lower(next->retention_bytes, before->retention_bytes) ||
            (before->counts_arrival && !next->counts_arrival && next->retention_ms >= 0));
}

void log_keep_from_retention(struct log *l, const struct log_config *next,
                             const struct log_config *before, struct keep_order order)
{
    int64_t now_ms = env_unix_ms(l->env), keep_ms = MIN(order.keep_ms, KEEP_MS_MAX);

    mutex_lock(&l->lock);
    /* A limit of the size takes as much as is appended, which cannot be foreseen. */
    if (!is_lower(next->retention_bytes, before->cleanup_delete ? before->retention_bytes : -1))
        order.below_offset =
            MIN(order.below_offset, log_retained_start_by(l, next, INT64_MAX, now_ms + keep_ms,
                                                          keep_ms + LOG_AGE_SLACK_MS));

    struct keep_mark *m = set_mark(l, &order);

    if (m != NULL) {
        m->ahead_offset = order.below_offset;
        m->due_offset =
            log_retained_start_by(l, next, order.below_offset, now_ms, LOG_AGE_SLACK_MS);
        log_want(l, LOG_WORK_DELETE_BELOW);
    }
    log_unlock(l);
    log_kick(l);
}

bool log_keep_order(struct log *l, int64_t start_offset, struct keep_order *out)
{
    if (atomic_load_explicit(&l->keep, memory_order_relaxed) == NULL || MUTANT(418))
        return false;
    mutex_lock(&l->lock);

    const struct keep_mark *m = l->keep;
    bool is_due =
        start_offset < MIN(m->order.below_offset, log_start_offset(l)) && is_current(l, m);

    *out = m->order;
    log_unlock(l);
    return is_due;
}

/* ---- the entry ---- */

struct keeping {
    struct log *log;
    struct salvage_manifest wanted;
    int64_t *bases; /* of the segments to link */
    int count;
    bool has_gaps;
    struct salvage_entry entry;
    char path[LOG_PATH_MAX]; /* of the entry's directory */
};

/* The markers of the kept records may be in any later segment. The entry's size counts only the
 * segments that the log gives up. */
static void choose_segments(struct keeping *x, const struct log *l) REQUIRES(l->lock)
{
    bool has_transactions = l->producers->marked_count > 0 || l->producers->open_count > 0;

    x->bases = xcalloc((size_t)l->segment_count + 1, sizeof *x->bases);
    x->has_gaps = l->gaps || l->cleaning.touched_offset > 0;
    for (int i = 0; i < l->segment_count; i++) {
        const struct segment *s = l->segments[i];

        if (s->size_bytes == 0 || s->next_offset <= x->wanted.start_offset ||
            (s->base_offset >= x->wanted.end_offset && !has_transactions))
            continue;
        x->bases[x->count++] = s->base_offset;
        if (s->next_offset <= MIN(x->wanted.end_offset, MAX(l->start_offset, l->keep->due_offset)))
            x->wanted.segment_bytes += (int64_t)s->size_bytes;
    }
}

static void entry_file(const struct keeping *x, int64_t base_offset, struct text *out)
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(base_offset, ".log", name);
    text_add(out, "%s/%s", x->path, name);
}

/* A truncation or the cleaner may have replaced the log's files since the last extension. */
static enum err unlink_outdated(const struct keeping *x, struct errmsg *why)
{
    struct folder f;
    enum err e = folder_read(x->log->env, x->path, &f, why);

    for (int i = f.segment_count - 1; e == ERR_NONE && i >= 0 && f.segments[i] >= x->bases[0];
         i--) {
        struct text path = {.ptr = NULL};

        entry_file(x, f.segments[i], &path);
        e = disk_unlink(x->log->env, path.ptr, why);
        text_deinit(&path);
    }
    folder_deinit(&f);
    return e;
}

static enum err fill_entry(struct keeping *x, struct errmsg *why)
{
    struct log *l = x->log;
    enum err e = ERR_NONE;

    for (int i = 0; e == ERR_NONE && i < x->count; i++) {
        char from[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
        struct text to = {.ptr = NULL};

        segment_file_name(x->bases[i], ".log", name);
        log_path(l, name, from);
        entry_file(x, x->bases[i], &to);
        e = disk_link(l->env, from, to.ptr, why);
        text_deinit(&to);
    }
    if (e == ERR_NONE && x->has_gaps)
        e = gaps_state_write(l->env, x->path, 0, why);
    x->entry.size_bytes = (uint64_t)x->entry.manifest.segment_bytes;
    return e == ERR_NONE ? salvage_manifest_write(l->env, x->path, &x->entry.manifest, true, why)
                         : e;
}

static enum err make_entry(struct keeping *x, struct errmsg *why)
{
    struct log_dir *d = x->log->dir;
    char folder[288], path[LOG_PATH_MAX];

    if (!log_make_trash(x->log, x->path)) {
        errmsg_set(why, "%s cannot be created", x->path);
        return ERR_IO;
    }
    x->entry = (struct salvage_entry){.dir_index = d->index, .manifest = x->wanted};
    log_name(x->log, folder);
    log_dir_name_aside(d, folder, SALVAGE_SUFFIX, x->entry.name);
    (void)log_dir_path(d, x->entry.name, path);

    enum err e = fill_entry(x, why);

    if (e == ERR_NONE)
        e = disk_rename(d->env, x->path, path, why);
    if (e != ERR_NONE) {
        d->calls->remove_later(d->manager, x->path, 0);
        return e;
    }
    salvage_catalog_add(d->shared->salvage, &x->entry);
    return log_dir_sync_names(d, atomic_fetch_add(&d->names_changed, 1) + 1, why);
}

static enum err extend_entry(struct keeping *x, struct errmsg *why)
{
    struct salvage_entry before = x->entry;
    struct salvage_manifest *m = &x->entry.manifest;

    (void)log_dir_path(x->log->dir, x->entry.name, x->path);
    m->end_offset = MAX(m->end_offset, x->wanted.end_offset);
    m->renewed_unix_ms = x->wanted.renewed_unix_ms;
    m->keep_ms = x->wanted.keep_ms;
    m->segment_bytes += x->wanted.segment_bytes;

    enum err e = unlink_outdated(x, why);

    if (e == ERR_NONE)
        e = fill_entry(x, why);
    salvage_catalog_release(x->log->dir->shared->salvage, e == ERR_NONE ? &x->entry : &before);
    return e;
}

/* If the log has a new leader epoch, an unclean election may have replaced the entry's records. */
static int64_t rank_for_extension(const void *ctx, const struct salvage_entry *e)
{
    const struct keeping *x = ctx;
    const struct salvage_manifest *has = &e->manifest, *wanted = &x->wanted;
    int64_t shared_ms = MIN(wanted->keep_ms, MAX(wanted->keep_ms / SHARED_PART, SHARED_MS_MIN));
    bool continues =
        has->cause == SALVAGE_KEPT_RECORDS && has->partition == wanted->partition &&
        uuid_eq(&has->topic_id, &wanted->topic_id) && e->dir_index == x->log->dir->index &&
        has->purge_count == wanted->purge_count && has->end_offset == wanted->start_offset &&
        (has->last_epoch == wanted->last_epoch || MUTANT(729));

    return continues && wanted->created_unix_ms - has->created_unix_ms < shared_ms ? 0 : -1;
}

/* Returns false if there is nothing to link. */
static bool take_mark(struct keeping *x)
{
    struct log *l = x->log;

    mutex_lock(&l->lock);

    struct keep_mark *m = l->keep;
    int64_t passed = MIN(MAX(log_start_offset(l), m->ahead_offset), log_end_offset(l));

    x->wanted.start_offset = m->next_offset;
    x->wanted.end_offset = MIN(m->order.below_offset, passed);
    x->wanted.keep_ms = m->order.keep_ms;
    x->wanted.purge_count = m->order.purge_count;
    if (x->wanted.start_offset < x->wanted.end_offset) {
        m->next_offset = x->wanted.end_offset;
        choose_segments(x, l);
    }
    log_unlock(l);
    if (x->count > 0) /* a follower may have restarted its log since the mark */
        x->wanted.start_offset = MAX(x->wanted.start_offset, x->bases[0]);
    return x->count > 0 && x->wanted.start_offset < x->wanted.end_offset;
}

/* The journal's runs are replayed only into the log, so the entry needs those bytes synced. */
static enum err sync_journaled(const struct keeping *x, struct errmsg *why)
{
    struct log *l = x->log;
    enum err e = ERR_NONE;

    for (int i = 0; e == ERR_NONE && i < x->count; i++) {
        mutex_lock(&l->lock);

        const struct segment *s = l->segments[log_find_segment(l, x->bases[i])];
        bool is_due = log_commit_is_pinned(l) && s->file != NULL && (s->dirty || l->syncing);
        struct file *f = is_due ? file_ref(s->file) : NULL;

        log_unlock(l);
        if (f == NULL)
            continue;

        int mark = log_doubt_begin_sync(l);

        e = file_sync(f, why);
        log_doubt_end(l, mark, e);
        file_unref(f);
    }
    if (e != ERR_NONE)
        log_failed(l, ERR_IO, why); /* S3 */
    return e;
}

/* A failure does not stop the deletion, which may be what frees the disk. */
void log_keep_marked(struct log *l)
{
    if (l->keep == NULL)
        return;

    struct keeping x = {.log = l, .wanted = log_salvage_manifest(l, SALVAGE_KEPT_RECORDS)};
    struct errmsg why = {""};

    if (take_mark(&x)) {
        log_trim_rolled(l, false); /* the links would keep the preallocation too */

        bool paused = log_pause_upkeep(l);
        enum err e = sync_journaled(&x, &why);
        bool exists =
            e == ERR_NONE &&
            salvage_catalog_claim_lowest(l->dir->shared->salvage, rank_for_extension, &x, &x.entry);

        if (e != ERR_NONE || (exists ? extend_entry(&x, &why) : make_entry(&x, &why)) != ERR_NONE)
            log_warn(l->logger, "storage",
                     "%s-%d: this replica cannot keep the deleted offsets %" PRId64 " to %" PRId64
                     " for `fluxmq topic restore`: %s",
                     l->id.topic, l->id.partition, x.wanted.start_offset, x.wanted.end_offset - 1,
                     why.text);
        log_resume_upkeep(l, paused);
    }
    free(x.bases);
}
