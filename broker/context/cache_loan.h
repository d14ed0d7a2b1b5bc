/* broker/context/cache_loan.h -- bytes of the cache of tiered storage that a response holds.
 *
 * They count against remote.log.cache.bytes until they are sent. If other readers wait for that
 * memory, a connection that does not send them is closed.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CACHE_LOAN_H
#define FLUXMQ_BROKER_CACHE_LOAN_H

#include "protocol/base/bytes.h"
#include "protocol/base/iobuf.h"

/* While readers wait, a loan is overdue if its connection has sent nothing for the first time, or
 * if it is older than the second. The second is the request timeout of most clients. */
#define CACHE_LOAN_STALL_NS UINT64_C(3000000000)
#define CACHE_LOAN_MAX_NS   UINT64_C(30000000000)

struct cache_loan {
    struct iobuf buf;
    uint64_t lent_ns;
    const atomic_bool *is_cache_starved;
    void (*give_back)(struct cache_loan *l); /* after the last reference */
};

/* Sets `buf`, with one reference. The caller sets the other fields. */
void cache_loan_init(struct cache_loan *l, const uint8_t *bytes, size_t size);
/* `b` may be any iobuf. */
bool cache_loan_is_overdue(const struct iobuf *b, uint64_t stalled_for_ns, uint64_t now_ns);

#endif
