/* storage/dir/log_syncer.c -- the jobs that fsync the logs of a directory: group commit without
 * linger. */
#include <stdlib.h>

#include "storage/dir/log_manager.h"

/* Logs that one syncer takes at once: those that somebody waits for, and of the others so few that
 * who asks meanwhile hardly notices. */
#define SYNC_ROUND_MAX  128
#define SYNC_BEHIND_MAX 4
/* Syncs of different files overlap on the disk, so acknowledgements get more syncers. Background
 * syncs alone neither start nor keep more than SYNCERS_PER_DIR. */
#define AWAITED_SYNCERS_PER_DIR 4

struct sync_job {
    struct job job;
    struct log_dir *dir;
};

static int take_queued(struct list *queue, int most, struct log **out)
{
    int count = 0;

    for (struct list_node *n; count < most && (n = list_pop_front(queue)) != NULL;) {
        struct log *l = list_entry(n, struct log, sync_node);

        l->sync_need = SYNC_NONE; /* who asks from now on is not covered by this round */
        out[count++] = l;
    }
    return count;
}

/* Takes who waits; the syncer ends when nobody does. */
static int take_round(struct log_dir *d, struct log *round[SYNC_ROUND_MAX + SYNC_BEHIND_MAX])
{
    mutex_lock(&d->lock);
    int count = take_queued(&d->sync_awaited, SYNC_ROUND_MAX, round);

    if (count > 0 || d->syncers <= SYNCERS_PER_DIR)
        count += take_queued(&d->sync_behind, SYNC_BEHIND_MAX, round + count);
    if (count == 0)
        d->syncers--;
    mutex_unlock(&d->lock);
    return count;
}

/* False: another syncer is at that log, which is queued again when that has ended. To wait would
 * keep this thread from the other logs, and from all else that waits for one. */
static bool begin_sync(struct log_dir *d, struct log *l)
{
    mutex_lock(&d->lock);
    bool alone = !l->sync_running;

    l->sync_running = true;
    if (!alone)
        l->sync_again = SYNC_AWAITED;
    mutex_unlock(&d->lock);
    return alone;
}

static void end_sync(struct log_dir *d, struct log *l)
{
    mutex_lock(&d->lock);
    enum sync_need again = l->sync_again;

    l->sync_running = false;
    l->sync_again = SYNC_NONE;
    mutex_unlock(&d->lock);
    if (again != SYNC_NONE)
        log_dir_request_sync(d, l, again);
}

static void run_syncer(struct job *j)
{
    struct sync_job *s = CONTAINER_OF(j, struct sync_job, job);
    struct log_dir *d = s->dir;
    struct log *round[SYNC_ROUND_MAX + SYNC_BEHIND_MAX];
    int count = take_round(d, round);

    if (count == 0) {
        log_manager_unref(d->manager);
        free(s);
        return;
    }
    for (int i = 0; count > 1 && i < count; i++)
        log_sync_begin(round[i]);
    for (int i = 0; i < count; i++) {
        if (begin_sync(d, round[i])) {
            log_sync(round[i]);
            end_sync(d, round[i]);
        }
        log_unref(round[i]);
    }
    /* Behind whoever else waits for a sync: a directory that is always written to would keep the
     * threads from the others. */
    env_pool_submit(d->env, JOB_SYNC, j);
}

void log_dir_request_sync(struct log_dir *d, struct log *l, enum sync_need need)
{
    struct sync_job *s = NULL;

    mutex_lock(&d->lock);
    if (l->sync_running) {
        l->sync_again = MAX(l->sync_again, need);
        mutex_unlock(&d->lock);
        return;
    }
    if (need > l->sync_need) {
        if (l->sync_need == SYNC_NONE)
            (void)log_ref(l);
        else
            list_remove(&l->sync_node);
        l->sync_need = need;
        list_push_back(need == SYNC_AWAITED ? &d->sync_awaited : &d->sync_behind, &l->sync_node);
    }
    if (d->syncers < (need == SYNC_AWAITED ? AWAITED_SYNCERS_PER_DIR : SYNCERS_PER_DIR)) {
        d->syncers++;
        s = xcalloc(1, sizeof *s);
        s->dir = d;
        s->job.work = run_syncer;
        log_manager_ref(d->manager);
    }
    mutex_unlock(&d->lock);
    if (s != NULL)
        env_pool_submit(d->env, JOB_SYNC, &s->job);
}
