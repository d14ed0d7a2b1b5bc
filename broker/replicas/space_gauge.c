#include "broker/replicas/space_gauge.h"

#include <stdlib.h>

#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_manager.h"

struct space_figures {
    int64_t total_bytes, usable_bytes, held_bytes;
};

struct space_gauge {
    struct log_dir *dir;
    atomic_int refs; /* the owner has one, and so has a running job */
    struct job job;
    struct space_figures last, next; /* `next` belongs to the job while it runs */
};

struct space_gauge *space_gauge_new(struct log_manager *logs, int dir)
{
    struct space_gauge *g = xcalloc(1, sizeof *g);

    g->dir = &logs->dirs[dir];
    atomic_init(&g->refs, 1);
    return g;
}

void space_gauge_free(struct space_gauge *g)
{
    if (atomic_fetch_sub(&g->refs, 1) == 1)
        free(g);
}

int32_t space_gauge_file_system(const struct space_gauge *g)
{
    return g->dir->budget->first_dir->index;
}

static void take_reading(struct job *j)
{
    struct space_gauge *g = CONTAINER_OF(j, struct space_gauge, job);
    struct log_manager *logs = g->dir->manager;
    struct log_dir_view view;
    uint64_t usable;

    log_manager_dir_view(logs, g->dir->index, &view);
    (void)log_space_is_low(g->dir, &usable);
    /* Preallocation and kept records give way before an append is refused (B3, KP5). */
    if (!view.below_reserve)
        usable += atomic_load(&g->dir->budget->preallocated_bytes) + log_dir_kept_bytes(g->dir);
    g->next.total_bytes = (int64_t)MIN(view.space.total_bytes, (uint64_t)INT64_MAX / 2);
    g->next.usable_bytes = (int64_t)MIN(usable, (uint64_t)g->next.total_bytes);
    space_gauge_free(g);
    log_manager_unref(logs);
}

/* Returns false if the job is still running. */
static bool collect(struct space_gauge *g)
{
    if (atomic_load(&g->refs) > 1)
        return false;
    g->last = g->next;
    return true;
}

void space_gauge_refresh(struct space_gauge *g, int64_t held_bytes)
{
    if (!collect(g) || atomic_load(&g->dir->offline) != NULL)
        return;
    g->next.held_bytes = held_bytes;
    g->job = (struct job){.work = take_reading};
    atomic_fetch_add(&g->refs, 1);
    log_manager_ref(g->dir->manager);
    log_dir_submit(g->dir, JOB_SHORT, &g->job);
}

struct peer_load_peer_load_dir space_gauge_read(struct space_gauge *g, int64_t held_bytes)
{
    (void)collect(g);

    int64_t grown = MAX(held_bytes - g->last.held_bytes, (int64_t)0);

    return (struct peer_load_peer_load_dir){
        .file_system = space_gauge_file_system(g),
        .total_bytes = g->last.total_bytes,
        .usable_bytes = MAX(g->last.usable_bytes - grown, (int64_t)0),
        .is_failed = atomic_load(&g->dir->offline) != NULL,
    };
}
