/* protocol/base/slow_calls.h -- remembers that writes and syncs have been slow of late.
 *
 * A look at the unfinished operations misses a disk that completes each call within a second or
 * two. Calls that overlap count once, so a pause of the whole process does not look like a slow
 * disk.
 *
 * Thread: any. The result is only for reports, so a race may miscount a call.
 * Units: `*_ns` are monotonic.
 */
#ifndef FLUXMQ_PROTOCOL_BASE_SLOW_CALLS_H
#define FLUXMQ_PROTOCOL_BASE_SLOW_CALLS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define SLOW_CALL_NS           UINT64_C(250000000)
#define SLOW_CALLS_CONSTANT_NS UINT64_C(3000000000)
#define SLOW_CALL_BYTES_MAX    (1u << 20) /* a larger call may take long on a good disk */
#define SLOW_CALL_MEMORY_NS    UINT64_C(5000000000)

struct slow_calls {
    _Atomic uint64_t ended_ns, took_ns; /* of the last one that counted */
    _Atomic uint64_t count;
    _Atomic uint64_t unbroken_ns; /* how long any slow call has run since the last fast sync */
    _Atomic uint64_t covered_ns;  /* `unbroken_ns` accounts for the time until then */
};

static inline void slow_calls_add_time(struct slow_calls *s, uint64_t began_ns, uint64_t ended_ns)
{
    uint64_t covered_ns = atomic_load(&s->covered_ns);

    if (ended_ns <= covered_ns ||
        !atomic_compare_exchange_strong(&s->covered_ns, &covered_ns, ended_ns))
        return;
    if (began_ns > covered_ns + SLOW_CALL_MEMORY_NS)
        atomic_store(&s->unbroken_ns, 0);
    atomic_fetch_add(&s->unbroken_ns, ended_ns - (began_ns > covered_ns ? began_ns : covered_ns));
}

static inline void slow_calls_note(struct slow_calls *s, uint64_t began_ns, uint64_t ended_ns,
                                   bool is_sync)
{
    if (ended_ns < began_ns + SLOW_CALL_NS) {
        if (is_sync) {
            atomic_store(&s->unbroken_ns, 0);
            atomic_store(&s->covered_ns, ended_ns);
        }
        return;
    }
    slow_calls_add_time(s, began_ns, ended_ns);

    uint64_t last_ns = atomic_load(&s->ended_ns);

    if (began_ns < last_ns || !atomic_compare_exchange_strong(&s->ended_ns, &last_ns, ended_ns))
        return;
    if (began_ns > last_ns + SLOW_CALL_MEMORY_NS)
        atomic_store(&s->count, 0);
    atomic_store(&s->took_ns, ended_ns - began_ns);
    atomic_fetch_add(&s->count, 1);
}

/* Returns how long the last slow call took, if it was recent and not the only one. Otherwise 0. */
static inline int64_t slow_calls_recent_ms(struct slow_calls *s, uint64_t now_ns)
{
    return atomic_load(&s->count) >= 2 && now_ns <= atomic_load(&s->ended_ns) + SLOW_CALL_MEMORY_NS
               ? (int64_t)(atomic_load(&s->took_ns) / 1000000)
               : 0;
}

/* Whether no sync was fast during seconds of slow calls. A disk that is only busy has some. */
static inline bool slow_calls_are_constant(struct slow_calls *s)
{
    return atomic_load(&s->unbroken_ns) >= SLOW_CALLS_CONSTANT_NS;
}

#endif
