/* raft-meta/libraft/election_backoff.c -- see election_backoff.h for the rules E1 to E4. */
#include "raft-meta/libraft/election_backoff.h"

#include "protocol/base/check.h"

/* libraft draws a timeout of up to twice this value as an int. */
#define TIMEOUT_MS_MAX (INT32_MAX / 2)

static void raise_timeout(struct election_backoff *b, uint64_t wanted_ms, uint64_t most_factor)
{
    uint64_t most_ms = MIN(b->configured_ms * most_factor, (uint64_t)TIMEOUT_MS_MAX);
    uint32_t timeout_ms = (uint32_t)MIN(wanted_ms, most_ms);

    b->timeout_ms = MAX(b->timeout_ms, timeout_ms);
}

void election_backoff_init(struct election_backoff *b, uint32_t configured_ms)
{
    *b = (struct election_backoff){.configured_ms = configured_ms, .timeout_ms = configured_ms};
}

void election_backoff_on_term(struct election_backoff *b, uint64_t now_ms)
{
    if (b->electing && now_ms >= b->term_began_ms + b->timeout_ms) /* E2, E4 */
        raise_timeout(b, 2 * (uint64_t)b->timeout_ms,
                      b->heard ? BACKOFF_MAX_FACTOR : BACKOFF_UNHEARD_FACTOR);
    b->term_began_ms = now_ms;
    b->electing = true;
    b->heard = false;
    b->store_ms = 0;
}

void election_backoff_on_stored(struct election_backoff *b, uint64_t took_ms)
{
    b->store_ms += took_ms;
    if (b->electing) /* E3, E4 */
        raise_timeout(b, 2 * b->store_ms, BACKOFF_UNHEARD_FACTOR);
}

void election_backoff_on_heard(struct election_backoff *b)
{
    b->heard = true;
}

void election_backoff_on_established(struct election_backoff *b)
{
    election_backoff_init(b, b->configured_ms); /* E1 */
}
