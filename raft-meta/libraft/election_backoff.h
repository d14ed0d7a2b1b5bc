/* raft-meta/libraft/election_backoff.h -- the election timeout of a voter whose elections fail.
 *
 * A candidate syncs its term and its vote, and then each voter does the same before it responds.
 * If that takes longer than the election timeout, every election fails in the same way. So the
 * timeout grows until a leader has committed an entry of its term.
 *
 *  E1  While a leader is established, the timeout is the configured one. The first election after
 *      a failure therefore begins as early on a slow disk as on a fast one.
 *  E2  If a term has lasted for the timeout without an established leader, its end doubles the
 *      timeout. A term that another voter ends sooner does not show that the timeout is too short.
 *  E3  The timeout is at least twice the time that this voter took to store its term and vote,
 *      because the other voters probably have the same kind of disk.
 *  E4  The timeout exceeds BACKOFF_UNHEARD_FACTOR times the configured one only while other voters
 *      take part in the elections. So neither a network partition nor one stalled sync delays the
 *      first election after it by more than that.
 *
 * Safety never depends on the timeout. This is a core: it reads no clock and does no I/O.
 */
#ifndef FLUXMQ_RAFT_META_ELECTION_BACKOFF_H
#define FLUXMQ_RAFT_META_ELECTION_BACKOFF_H

#include <stdbool.h>
#include <stdint.h>

#define BACKOFF_UNHEARD_FACTOR 4
#define BACKOFF_MAX_FACTOR     64

struct election_backoff {
    uint32_t configured_ms, timeout_ms;
    uint64_t term_began_ms;
    uint64_t store_ms; /* what storing the current term and its vote has taken */
    bool electing;     /* the current term has no established leader yet */
    bool heard;        /* another voter has voted or asked for a vote since the last doubling */
};

void election_backoff_init(struct election_backoff *b, uint32_t configured_ms);
/* This voter enters a new term. */
void election_backoff_on_term(struct election_backoff *b, uint64_t now_ms);
/* This voter has stored its term or its vote. */
void election_backoff_on_stored(struct election_backoff *b, uint64_t took_ms);
/* Another voter has asked for a vote or has responded to such a request. Pre-votes do not count,
 * and neither does a request from a candidate with an older log. */
void election_backoff_on_heard(struct election_backoff *b);
/* An entry of the current term is committed. */
void election_backoff_on_established(struct election_backoff *b);

#endif
