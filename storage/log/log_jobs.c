/* storage/log/log_jobs.c -- the two pool jobs of a log: one serves appends, the other does upkeep.
 */
#include <stdlib.h>

#include "storage/log/log_locks.h"
#include "storage/log/log_resume_point.h"
#include "storage/salvage/salvage_catalog.h"

/* It exists only while it waits for a thread, and holds a reference to its log. */
struct log_job {
    struct job job;
    struct log *log;
};

static void submit_job(struct log *l, enum job_class class, void (*work)(struct job *j))
{
    struct log_job *j = xmalloc(sizeof *j);

    *j = (struct log_job){.job.work = work, .log = log_ref(l)};
    log_dir_submit(l->dir, class, &j->job);
}

static struct log *take_log(struct job *job)
{
    struct log_job *j = CONTAINER_OF(job, struct log_job, job);
    struct log *l = j->log;

    free(j);
    return l;
}

/* For another log's append. The files of a log that is offline, deleted or stopping stay as they
 * are. */
static void give_back_if_in_use(struct log *l)
{
    if (log_offline_reason(l) == NULL && !l->closed && !l->stopping)
        log_give_back(l);
}

static void report_offline(struct log *l)
{
    struct log_observer observer;

    l->dir->calls->end_life(l->dir);
    log_space_lower_preallocation(l, 0);
    mutex_lock(&l->lock);
    observer = l->observer;
    log_unlock(l);
    if (observer.on_offline != NULL)
        observer.on_offline(observer.ctx, l, log_offline_reason(l));
    log_wake_waiters(l);
}

static void tend_active_segment(struct log *l, unsigned work)
{
    struct errmsg why = {""};

    if (log_offline_reason(l) != NULL || l->closed || l->stopping)
        return;
    if ((work & LOG_WORK_STORE_INDEXES) && log_active(l) != NULL)
        log_failed(l, log_store_indexes(l, log_active(l), &why), &why);
    if (work & LOG_WORK_GIVE_BACK)
        log_give_back(l);
}

static void do_upkeep(struct log *l, unsigned work)
{
    if (log_offline_reason(l) != NULL || l->closed || l->stopping)
        return;
    if (work & LOG_WORK_DELETE_BELOW)
        (void)log_delete_below_start(l);
    if (work & LOG_WORK_TRIM_ROLLED)
        log_trim_rolled(l, true);
    if (work & LOG_WORK_DISCARD_CUT)
        log_discard_cut(l);
    if (work & LOG_WORK_FORGET_LOST_START)
        log_discard_lost_start(l);
    if (work & LOG_WORK_RESUME_POINT)
        log_resume_point_store(l);
    if (work & LOG_WORK_REST)
        log_rest(l);
}

static void run_upkeep(struct job *j)
{
    struct log *l = take_log(j);

    for (;;) {
        mutex_lock(&l->lock);
        unsigned work = l->upkeep_work;

        l->upkeep_work = 0;
        l->upkeep_working = work != 0;
        log_unlock(l);
        if (work == 0)
            break;
        log_lock_upkeep(l); /* which does LOG_WORK_SNAPSHOT */
        do_upkeep(l, work);
        log_unlock_upkeep(l);
        log_kick(l);
    }
    log_unref(l);
}

/* U3. Work that syncs also stays off the threads that serve the appends of other logs. */
static void pass_to_upkeep(struct log *l, unsigned work)
{
    const unsigned syncing =
        LOG_WORK_DELETE_BELOW | LOG_WORK_SNAPSHOT | LOG_WORK_RESUME_POINT | LOG_WORK_TRIM_ROLLED;

    work &= syncing | LOG_WORK_DISCARD_CUT | LOG_WORK_FORGET_LOST_START | LOG_WORK_REST;
    if (work == 0)
        return;
    mutex_lock(&l->lock);
    bool submit = !l->upkeep_working;

    l->upkeep_work |= work;
    l->upkeep_working = true;
    log_unlock(l);
    if (!submit)
        return;
    submit_job(l, (work & syncing) != 0 ? JOB_LONG : JOB_SHORT, run_upkeep);
}

static bool try_make_room(struct log *l)
{
    mutex_lock(&l->structure);
    bool has_room = log_make_room(l, false);

    mutex_unlock(&l->structure);
    return has_room;
}

/* Uploaded segments and salvage entries are deleted before an append is refused, but after all
 * preallocation is released (SP9, SV3). A file system may report freed space late, so no more is
 * deleted than the append can need. A copy evicts no last copy (SA1). Returns false if the append
 * still lacks space. */
static bool make_room_by_deleting(struct log *l)
{
    struct log_dir *d = l->dir;
    bool has_room;

    if ((salvage_catalog_is_empty(d->shared->salvage) && !atomic_load(&d->shared->may_evict)) ||
        log_account_is_bound_by_floor(l))
        return false;
    mutex_lock(&d->shared->giving_way);
    log_space_reclaim(l, give_back_if_in_use, give_back_if_in_use);

    uint64_t left =
                 log_space_shortfall_for(d, log_account_margin_bytes(l) + LOG_SPACE_RESUME_BYTES) +
                 STEP_BYTES_MAX,
             freed = 1;

    mutex_lock(&l->lock);
    left += l->room_wanted;
    log_unlock(l);
    while (!(has_room = try_make_room(l)) && left > 0 && freed > 0) {
        freed = d->calls->give_way(d, !log_account_is_copy(l));
        left -= MIN(left, freed);
    }
    mutex_unlock(&d->shared->giving_way);
    return has_room;
}

static void log_work(struct job *j)
{
    struct log *l = take_log(j);

    for (;;) {
        mutex_lock(&l->lock);
        unsigned work = l->work;

        l->work = 0;
        if (work == 0)
            l->working = false;
        log_unlock(l);
        if (work == 0)
            break;
        if ((work & LOG_WORK_ROOM) && log_descriptors_need_sync(l))
            log_sync(l);
        mutex_lock(&l->structure);
        if (work & LOG_WORK_REPORT_OFFLINE)
            report_offline(l);

        bool lacks_space = (work & LOG_WORK_ROOM) && !log_make_room(l, false);

        tend_active_segment(l, work);
        mutex_unlock(&l->structure);
        pass_to_upkeep(l, work);
        if (lacks_space && !log_account_is_copy(l))
            log_journal_give_way(l->dir);
        lacks_space = lacks_space && !make_room_by_deleting(l);
        if (lacks_space) /* it takes the `structure` of other logs, so ours must be free */
            log_space_reclaim(l, give_back_if_in_use, log_make_room_or_refuse);
    }
    log_unref(l);
}

void log_submit_work(struct log *l)
{
    submit_job(l, JOB_SHORT, log_work);
}
