#include "storage/log/log_locks.h"

#include "protocol/base/mutant.h"

/* The lock analysis is off in this file, because callers are told only about `structure`. */

NO_LOCK_CHECK void log_lock_files(struct log *l)
{
    mutex_lock(&l->upkeep);
    mutex_lock(&l->naming);
    mutex_lock(&l->structure);
    log_write_deferred_snapshot(l); /* after a truncation it would be of another history (S5) */
    log_trim_rolled(l, false);
}

NO_LOCK_CHECK void log_unlock_files(struct log *l)
{
    mutex_unlock(&l->structure);
    mutex_unlock(&l->naming);
    mutex_unlock(&l->upkeep);
}

NO_LOCK_CHECK void log_lock_upkeep(struct log *l)
{
    mutex_lock(&l->upkeep);
    mutex_lock(&l->structure);
    l->may_pause = !MUTANT(236);
    log_write_deferred_snapshot(l);
}

NO_LOCK_CHECK void log_unlock_upkeep(struct log *l)
{
    l->may_pause = false;
    mutex_unlock(&l->structure);
    mutex_unlock(&l->upkeep);
}

NO_LOCK_CHECK bool log_pause_upkeep(struct log *l)
{
    if (!l->may_pause)
        return false;
    l->may_pause = false;
    mutex_unlock(&l->structure);
    return true;
}

NO_LOCK_CHECK void log_resume_upkeep(struct log *l, bool paused)
{
    if (!paused)
        return;
    mutex_lock(&l->structure);
    l->may_pause = true;
}
