#include "broker/handlers/partitions/produce_write.h"

#include <stdlib.h>

#include "broker/network/client_quota.h"
#include "broker/network/worker.h"

static void append(struct replica_job *j)
{
    struct produce_write *w = CONTAINER_OF(j, struct produce_write, job);

    if (!atomic_exchange(&w->is_taken, true))
        w->err = replica_append(j->replica, &w->append, &w->result);
}

static void release_input(struct produce_write *w)
{
    if (w->buffer != NULL)
        iobuf_unref(w->buffer);
    image_hold_release(w->image);
    w->buffer = NULL;
    w->image = NULL;
}

static void on_appended(struct replica_job *j)
{
    struct produce_write *w = CONTAINER_OF(j, struct produce_write, job);

    release_input(w);
    if (atomic_load(&w->is_abandoned))
        replica_job_count_abandoned(j->replica, -1);
    else
        client_quota_resume(w->request, j->job.cost_ns, w->resume);
    free(w);
}

struct produce_write *produce_write_start(struct request *r, struct replica *replica,
                                          const struct replica_append *a, struct iobuf *buffer,
                                          struct image *image, void (*resume)(struct request *r))
{
    struct produce_write *w = xmalloc(sizeof *w);

    /* An initializer would first clear the whole struct for each batch. */
    w->job.work = append;
    w->job.done = on_appended;
    w->request = r;
    w->resume = resume;
    atomic_init(&w->is_abandoned, false);
    atomic_init(&w->is_taken, false);
    w->batch = *a->batch;
    w->buffer = iobuf_ref(buffer);
    w->image = NULL;
    w->append = *a;
    w->append.batch = &w->batch;
    w->append.is_abandoned = &w->is_abandoned;
    if (a->txn != NULL) {
        w->txn = *a->txn;
        w->append.txn = &w->txn;
        w->image = image_cache_hold(&r->worker->images, image);
    }
    replica_job_start(&w->job, replica, r->worker->loop);
    return w;
}

void produce_write_abandon(struct produce_write *w)
{
    atomic_store(&w->is_abandoned, true);
    replica_job_count_abandoned(w->job.replica, 1);
    if (!atomic_exchange(&w->is_taken, true))
        release_input(w);
}
