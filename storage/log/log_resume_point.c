#include "storage/log/log_resume_point.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"

/* With flush.messages=1, syncs are frequent, and each point costs them a sync of the directory. */
#define EVERY_MS 10000

/* Returns NULL if no remembered state is synced and later than the last snapshot. */
static const struct producers_then *next_state(const struct log *l) REQUIRES(l->lock)
{
    for (int i = 0; l->remembered != NULL && i < 2; i++) {
        const struct producers_then *t = &l->remembered->states[i];

        if (t->bytes != NULL && t->offset > l->stray_snapshot && t->offset < l->recovery_point)
            return t; /* RP1 */
    }
    return NULL;
}

void log_resume_point_consider(struct log *l)
{
    if (next_state(l) == NULL || atomic_load(&l->dir->below_reserve))
        return;

    uint64_t now_ns = env_now_ns(l->env);

    if (now_ns < l->remembered->next_point_ns)
        return;
    l->remembered->next_point_ns = after_ms(now_ns, EVERY_MS);
    log_want(l, LOG_WORK_RESUME_POINT);
}

/* Upkeep pauses for its syncs, and the log can roll meanwhile. The snapshot then stays in the
 * rolled segment, where it is still right. */
static enum err store_snapshot(struct log *l, const struct producers_then *t, struct errmsg *why)
{
    enum err e = log_write_snapshot(l, t->offset, t->bytes, t->size, why);

    if (e != ERR_NONE)
        return e;
    mutex_lock(&l->lock);
    int64_t previous = l->stray_snapshot;

    l->stray_snapshot = t->offset;
    log_unlock(l);

    bool is_sound;

    e = log_sync_snapshot(l, t->offset, &is_sound, why);
    if (previous >= 0 && previous != log_active(l)->base_offset)
        log_discard_stray(l, previous); /* RP2 */
    return e;
}

void log_resume_point_store(struct log *l)
{
    struct producers_then copy = {.bytes = NULL};
    struct errmsg why = {""};

    mutex_lock(&l->lock);
    const struct producers_then *t = next_state(l);

    if (t != NULL) {
        copy = *t;
        copy.bytes = memcpy(xmalloc(t->size), t->bytes, t->size);
    }
    log_unlock(l);
    if (copy.bytes == NULL)
        return;

    enum err e = log_store_indexes(l, log_active(l), &why);

    log_failed(l, e == ERR_NONE ? store_snapshot(l, &copy, &why) : e, &why);
    free(copy.bytes);
}
