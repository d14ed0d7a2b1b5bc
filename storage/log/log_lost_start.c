/* storage/log/log_lost_start.c -- remembers that a log has lost its oldest segments (F19).
 *
 * Only the first start after the loss can notice it, so FILE_LOST_START tells the later ones. If a
 * crash keeps the file for too long, the replica is at worst copied once more.
 */
#include "storage/log/log_internal.h"

void log_note_lost_start(struct log *l)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    atomic_store(&l->has_lost_start, true);
    log_path(l, FILE_LOST_START, path);
    if (file_replace(l->env, path, "", 0, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s; do not restart the node before %s is in sync again",
                 why.text, log_folder(l).text);
}

bool log_has_lost_start(const struct log *l)
{
    return atomic_load(&l->has_lost_start);
}

void log_forget_lost_start(struct log *l)
{
    if (!log_has_lost_start(l))
        return;
    mutex_lock(&l->lock);
    atomic_store(&l->has_lost_start, false);
    log_want(l, LOG_WORK_FORGET_LOST_START);
    log_unlock(l);
    log_kick(l);
}

void log_discard_lost_start(struct log *l)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    log_path(l, FILE_LOST_START, path);

    enum err e = log_remove_path(l, path, &why);

    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        log_warn(l->logger, "storage", "%s", why.text);
}
