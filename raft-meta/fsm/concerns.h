/* raft-meta/fsm/concerns.h -- the brokers that need an entry at once. The others may get it later,
 * in a batch.
 *
 * The set holds node ids modulo CONCERNS_BITS, so it may name too many brokers but never too few.
 * It is not part of the state, and no outcome depends on it.
 */
#ifndef FLUXMQ_RAFT_META_CONCERNS_H
#define FLUXMQ_RAFT_META_CONCERNS_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define CONCERNS_BITS 256

struct fsm_step;

struct concerns {
    uint64_t bits[CONCERNS_BITS / 64];
};

/* It ignores -1, which stands for no leader or no coordinator. */
static inline void concerns_add(struct concerns *c, int32_t node)
{
    if (node >= 0)
        c->bits[node % CONCERNS_BITS / 64] |= UINT64_C(1) << node % 64;
}

static inline void concerns_add_all(struct concerns *c)
{
    memset(c->bits, 0xff, sizeof c->bits);
}

static inline bool concerns_has(const struct concerns *c, int32_t node)
{
    return node >= 0 && (c->bits[node % CONCERNS_BITS / 64] >> node % 64 & 1) != 0;
}

/* From now on, the step's commands about transactions and markers add to `out` the partition
 * leaders and the coordinators that act on them. They do not add their proposer as such. */
void fsm_note_concerns(struct fsm_step *s, struct concerns *out);

#endif
