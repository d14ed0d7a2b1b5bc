#include "storage/log/piece_size.h"

#include <stdbool.h>

#define TARGET_NS     UINT64_C(100000000)
#define ROUND_SAMPLES 8
#define ROUND_NS      UINT64_C(2000000000)
/* After this many rounds, a neighbouring size is measured again. */
#define PROBE_ROUNDS 16

/* Whether half a piece keeps at least three quarters of the throughput. */
static bool halving_pays(uint64_t whole_ns, uint64_t half_ns)
{
    return half_ns * 3 <= whole_ns * 2;
}

static int next_halvings(const struct piece_size *p)
{
    int now = p->halvings;
    uint64_t ns = p->mean_ns[now];
    bool probes = p->rounds % PROBE_ROUNDS == 0, probes_up = p->rounds % (2 * PROBE_ROUNDS) == 0;

    /* If more writers have joined, the means of the larger sizes are too low. Without this rule,
     * each would look better than the last, and the disk's queue would grow to seconds. */
    if (now < PIECE_HALVINGS_MAX && ns > TARGET_NS && p->mean_ns[now + 1] != 0 &&
        halving_pays(ns, p->mean_ns[now + 1]))
        return now + 1;
    if (now > 0 && (ns < TARGET_NS / 2 || probes_up || !halving_pays(p->mean_ns[now - 1], ns)))
        return now - 1;
    if (now < PIECE_HALVINGS_MAX && ns > TARGET_NS &&
        (probes || halving_pays(ns, p->mean_ns[now + 1])))
        return now + 1;
    return now;
}

void piece_size_on_written(struct piece_size *p, uint64_t took_ns)
{
    p->round_ns += took_ns;
    if (++p->samples < ROUND_SAMPLES && p->round_ns < ROUND_NS)
        return;
    p->mean_ns[p->halvings] = p->round_ns / p->samples;
    p->round_ns = p->samples = 0;
    p->rounds++;
    p->halvings = next_halvings(p);
}
