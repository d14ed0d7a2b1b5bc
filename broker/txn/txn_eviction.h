/* broker/txn/txn_eviction.h -- chooses the idle transactional ids that make room for new ones.
 *
 * The ids that have been idle longest may belong to a job that runs once a day, so age alone does
 * not decide. The ids are divided into classes, and the oldest of the largest class go.
 *
 * Thread: any; it reads only the table.
 */
#ifndef FLUXMQ_BROKER_TXN_EVICTION_H
#define FLUXMQ_BROKER_TXN_EVICTION_H

#include "raft-meta/image/txn_table.h"

/* How ids are divided, from the finest way to the coarsest. Each way also separates the ids that
 * have had at most one transaction from the others. */
enum txn_division {
    TXN_BY_FAMILY, /* raft-meta/image/txn_family.h */
    TXN_BY_PREFIX,
    TXN_BY_USE_ALONE,
};

struct txn_eviction {
    enum txn_division division;
    uint64_t class_key;
    int64_t update_ms; /* the ids of the class that have not changed since then go */
};

/* Chooses the oldest eighth of a class from a sample of the table. It takes the finest division in
 * which a class has an eighth of the idle ids' bytes. `*example` is one of the chosen ids, and is
 * borrowed from the table. False: the sample has no idle id. */
bool txn_eviction_choose(const struct txn_table *t, struct txn_eviction *out, struct str *example);
bool txn_eviction_takes(const struct txn_eviction *e, const struct txn_image *x);

#endif
