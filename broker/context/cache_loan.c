#include "broker/context/cache_loan.h"

#include "protocol/base/elapsed.h"

static void release(struct iobuf *b)
{
    struct cache_loan *l = CONTAINER_OF(b, struct cache_loan, buf);

    l->give_back(l);
}

void cache_loan_init(struct cache_loan *l, const uint8_t *bytes, size_t size)
{
    l->buf = (struct iobuf){.refs = 1, .len = size, .ptr = bytes, .release = release};
}

bool cache_loan_is_overdue(const struct iobuf *b, uint64_t stalled_for_ns, uint64_t now_ns)
{
    if (b->release != release)
        return false;

    const struct cache_loan *l = CONTAINER_OF(b, const struct cache_loan, buf);

    return atomic_load(l->is_cache_starved) &&
           (stalled_for_ns >= CACHE_LOAN_STALL_NS ||
            elapsed_ns(now_ns, l->lent_ns) >= CACHE_LOAN_MAX_NS);
}
