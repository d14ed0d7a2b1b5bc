/* broker/client/link_fresh.h -- describes a link as of a round that began after the call (Y21).
 *
 * The coordinator reports the age of its last round, so no two clocks are compared.
 *
 * Thread: one; it blocks. Ownership: results live in the admin's arena.
 */
#ifndef FLUXMQ_BROKER_CLIENT_LINK_FRESH_H
#define FLUXMQ_BROKER_CLIENT_LINK_FRESH_H

#include "broker/client/links.h"

struct link_fresh {
    int64_t wait_ms;        /* after this time, an older round has to do */
    bool is_best_effort;    /* it does not wait for a source that was unreachable, or an old node */
    struct links_view view; /* the result */
    bool is_fresh;          /* likewise; the round may still have failed */
};

/* Fails as links_describe() does. */
struct peer_link_result_peer_link *link_fresh_describe(struct admin *a,
                                                       const struct peer_link_call *call,
                                                       struct link_fresh *f);

#endif
