/* broker/share/share_pace.h -- how many records one member gets in a response.
 *
 * The pace is a moving average of the time that the member takes to finish a record. It belongs to
 * the share session, because the records of all partitions in a response wait for each other.
 *
 * Invariants
 *  SH7  A response has no more records than its member finishes in a quarter of the lock time, but
 *       at least one, and at least the member's bulk size. After a lock has expired in a partition,
 *       each member's next delivery from it is a single record, because the jobs may have become
 *       slower for all members.
 *
 * A member that was never measured gets what it asks for, as in Kafka. The other three quarters are
 * for slower jobs, and for clients that fetch ahead or from several brokers at once.
 *
 * Some members need a long time for each poll, however few records it has, such as for a bulk load.
 * Smaller deliveries would only lower their throughput. So while a slow member takes little longer
 * than for its smallest deliveries, its bulk size doubles. Only a trial with two records can tell
 * such a member from one with long jobs.
 *
 * Thread: one at a time. Units: `*_ns` are monotonic nanoseconds.
 */
#ifndef FLUXMQ_BROKER_SHARE_PACE_H
#define FLUXMQ_BROKER_SHARE_PACE_H

#include <stdbool.h>
#include <stdint.h>

/* It starts as all zeros. */
struct share_pace {
    uint64_t record_ns;    /* the time for one record; 0: not measured */
    uint64_t since_ns;     /* the last delivery or measurement; 0: it has had no delivery */
    uint64_t restarted_ns; /* when it last went back to a single record */
    uint64_t smallest_ns;  /* the time for `smallest` records, as a moving average */
    int32_t smallest;      /* about the fewest records of a measurement; 0: not measured */
    int32_t bulk;          /* the bulk size, or 0 */
    int32_t pause;         /* for how many measurements the last late trial stopped the trials */
    int32_t pause_left;    /* so many measurements will not change the bulk size */
    bool is_on_trial;      /* a restart keeps this, since it can precede the late acknowledgement */
};

int32_t share_pace_limit(const struct share_pace *p, int32_t lock_ms);
/* Lowers the limit to one record. A quick member then gets up to four times as many each time. */
void share_pace_restart(struct share_pace *p, int32_t lock_ms, uint64_t now_ns);
void share_pace_on_delivery(struct share_pace *p, uint64_t now_ns);
/* The member has accepted or rejected so many records, in time or too late. Released records do not
 * count, because a job that fails at once says nothing about one that succeeds. */
void share_pace_on_finished(struct share_pace *p, int64_t records, int32_t lock_ms,
                            uint64_t now_ns);
/* The member no longer held what it has finished. Call it before share_pace_on_finished(). */
void share_pace_on_late(struct share_pace *p);

#endif
