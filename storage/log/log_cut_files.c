/* storage/log/log_cut_files.c -- removes the files in which recovery kept truncated records, once
 * they are no longer needed. */
#include <stdlib.h>
#include <string.h>

#include "storage/log/log_internal.h"

/* Whether a sync lets go of something that recovery had cut. */
bool log_cut_is_due(const struct log *l)
{
    return l->cut_kept && (l->in_sync || (l->alone && l->older_cut_count > 0));
}

void log_set_in_sync(struct log *l, bool in_sync, bool alone)
{
    mutex_lock(&l->lock);
    bool due = log_cut_is_due(l);

    l->in_sync = in_sync;
    if (in_sync)
        atomic_store(&l->was_in_sync, true);
    l->in_sync_synced = l->in_sync_synced && in_sync;
    l->alone = alone;
    due = !due && log_cut_is_due(l);
    log_unlock(l);
    if (due)
        log_request_sync(l);
}

/* False when it could not be removed. */
static bool discard_cut_file(struct log *l, const char *file, const char *reason)
{
    char path[LOG_PATH_MAX], name[288];
    struct errmsg why;

    log_path(l, file, path);
    log_name(l, name);

    enum err e = log_remove_path(l, path, &why);

    if (e == ERR_NONE)
        log_info(l->logger, "storage", "%s: %s, so %s was removed", name, reason, file);
    else if (e != ERR_NOT_FOUND)
        log_warn(l->logger, "storage", "%s", why.text);
    return e == ERR_NONE || e == ERR_NOT_FOUND;
}

struct cut_files {
    struct log *log;
    bool left; /* one that could not be removed */
};

static void discard_each_cut(void *ctx, const struct dir_entry *e)
{
    struct cut_files *c = ctx;
    size_t n = strlen(e->name), suffix = strlen(LOG_CUT_SUFFIX);

    if (!e->is_dir && n >= suffix && strcmp(e->name + n - suffix, LOG_CUT_SUFFIX) == 0 &&
        !discard_cut_file(c->log, e->name, "the replica is in sync again"))
        c->left = true;
}

static void discard_older_cuts(struct log *l)
{
    for (int i = 0; i < l->older_cut_count; i++) {
        (void)discard_cut_file(l, l->older_cuts[i],
                               "only the records of the latest truncation are kept");
        free(l->older_cuts[i]);
    }
    mutex_lock(&l->lock);
    l->older_cut_count = 0;
    log_unlock(l);
}

void log_discard_cut(struct log *l)
{
    struct cut_files c = {.log = l};
    char path[LOG_PATH_MAX];
    struct errmsg why;

    mutex_lock(&l->lock);
    bool all = l->in_sync_synced;

    log_unlock(l);
    discard_older_cuts(l);
    log_path(l, "", path);
    if (!all || dir_list(l->env, path, discard_each_cut, &c, &why) != ERR_NONE)
        return; /* what stays is found again at the next start */
    mutex_lock(&l->lock);
    l->cut_kept = c.left;
    log_unlock(l);
}
