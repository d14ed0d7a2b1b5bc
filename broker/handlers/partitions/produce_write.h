/* broker/handlers/partitions/produce_write.h -- the append of one batch of a Produce, as a job.
 *
 * If the disk blocks the write and the partition gets another leader, the request is answered
 * without it. So the job borrows nothing from the request.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_PRODUCE_WRITE_H
#define FLUXMQ_BROKER_PRODUCE_WRITE_H

#include "broker/network/request.h"
#include "replication/replica_job.h"
#include "replication/replica_txn.h"

struct produce_write {
    /* These are the results of replica_append(). */
    enum err err;
    struct replica_append_result result;

    struct replica_job job;
    struct request *request;
    void (*resume)(struct request *r);
    atomic_bool is_abandoned;
    atomic_bool is_taken; /* by the job's thread, or else by produce_write_abandon() */
    struct replica_append append;
    struct record_batch batch;
    struct replica_txn txn;
    struct iobuf *buffer;     /* has the batch */
    struct image_hold *image; /* has the due markers of `txn`; or NULL */
};

/* The batch must lie in `buffer`. `image` is the one that a->txn was verified against, or NULL. The
 * write is freed when resume(r) has returned. */
struct produce_write *produce_write_start(struct request *r, struct replica *replica,
                                          const struct replica_append *a, struct iobuf *buffer,
                                          struct image *image, void (*resume)(struct request *r));
/* The request is not resumed. If the append has not begun, it never does, so it cannot pass the
 * batches that the client sends afterwards. Its buffer is then released at once. */
void produce_write_abandon(struct produce_write *w);

#endif
