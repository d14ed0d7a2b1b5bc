/* storage/log/log_lost_start.c -- finds that a log has lost its oldest segments (F19).
 *
 * Retention deletes segments before it checkpoints the new start (S13). After a crash, only the
 * start limit in published-offsets can therefore tell its work from a loss (L5).
 *
 * Only the first start after the loss can notice it, so FILE_LOST_START tells the later ones. If a
 * crash keeps the file for too long, the replica is at worst copied once more.
 */
#include "protocol/base/mutant.h"
#include "storage/format/published.h"
#include "storage/log/log_internal.h"

uint64_t log_start_limit(struct log *l)
{
    mutex_lock(&l->lock);

    /* A restart of the log lowers the start offset before it removes the segments. */
    int64_t first = l->segment_count > 0 ? l->segments[0]->base_offset : 0;
    int64_t start = MAX(log_start_offset(l), first);

    log_unlock(l);
    return log_offline_reason(l) == NULL ? (uint64_t)start + 1 : 0;
}

/* A failure must not stop a deletion, which may be what frees the disk. Without storage-life, the
 * next start believes no limit. */
void log_witness_start(struct log *l, int64_t next_start)
{
    uint64_t limit = log_start_limit(l);
    struct errmsg why = {""};
    enum err e = ERR_NONE;

    if (limit > 0)
        limit = MAX(limit, (uint64_t)next_start + 1);
    mutex_lock(&l->writing);
    if (l->cell != 0) {
        int slot = log_dir_io_begin(l->dir); /* a store into the mapping can wait for the disk */

        e = published_store_start_limit(l->dir->published, l->cell, limit, &why);
        log_dir_io_end(l->dir, slot);
    }
    mutex_unlock(&l->writing);
    if (e != ERR_NONE) {
        log_warn(l->logger, "storage", "%s", why.text);
        l->dir->calls->end_life(l->dir);
    }
}

bool log_exceeds_start_limit(const struct log *l, int64_t checkpointed_start)
{
    const struct published_before *b = &l->dir->before;
    const struct published_entry *e =
        published_find(b->v, b->count, &l->id.topic_id, l->id.partition);

    if (e == NULL || e->start_limit == 0 || log_offline_reason(l) != NULL || l->segment_count == 0)
        return false;

    int64_t first = l->segments[0]->base_offset;

    return first > checkpointed_start && (uint64_t)first >= e->start_limit && !MUTANT(833);
}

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
