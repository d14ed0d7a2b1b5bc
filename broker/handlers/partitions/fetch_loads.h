/* broker/handlers/partitions/fetch_loads.h -- how long one Fetch may load cold records, and on
 * which threads.
 *
 * A round of loads visits the request's partitions in order, and then the request reads again.
 *
 * Invariants
 *  FL1  Consumers and followers load on different threads, and no append waits for either (J1).
 *  FL2  One job ends after REQUEST_SLICE_NS, so a request for many partitions does not keep a
 *       thread from other connections.
 *  FL3  If a round takes too long, the remaining cold partitions are left for the next request. A
 *       round always loads at least one partition, so the reader makes progress.
 *  FL4  Nothing is loaded for a connection that has closed, because no limit counts its requests.
 *
 * Thread: the request's worker, except for fetch_loads_run().
 */
#ifndef FLUXMQ_BROKER_FETCH_LOADS_H
#define FLUXMQ_BROKER_FETCH_LOADS_H

#include "broker/network/request.h"
#include "storage/log/log.h"

/* The time of a round (FL3). A follower's request also replicates the partitions that are in sync,
 * and producers wait for those. A consumer must get a response before its request times out. */
#define FETCH_LOADS_FOLLOWER_NS UINT64_C(100000000)
#define FETCH_LOADS_CONSUMER_NS UINT64_C(3000000000)

/* It starts as all zeros. */
struct fetch_loads {
    int rounds;
    int32_t next, end; /* the partitions that this round has still to visit */
    bool is_partial;   /* the partitions from `end` on are left for the next request */
    uint64_t until_ns;
};

/* Begins a round over `count` partitions. Returns false if the request has had all its rounds. */
bool fetch_loads_begin(struct fetch_loads *l, const struct request *r, int32_t count);
enum job_class fetch_loads_class(const struct request *r);
/* One job, on the pool. `load` returns whether partition i had to be loaded. */
void fetch_loads_run(struct fetch_loads *l, struct request *r,
                     bool (*load)(struct request *r, int32_t i));
/* After a job. Returns whether the round needs another one. */
bool fetch_loads_continue(struct fetch_loads *l, const struct request *r);
/* Whether partition i gets no records in this request if it is cold. */
bool fetch_loads_skips(const struct fetch_loads *l, int32_t i);

/* On the pool. Loads what a read from `offset` has found to be cold. */
MUST_USE enum err fetch_loads_range(struct log *log, int64_t offset,
                                    const struct log_read_result *read);

#endif
