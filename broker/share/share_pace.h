/* broker/share/share_pace.h -- how many records one member gets in a response.
 *
 * The pace is a moving average of the time that the member takes to finish a record. It belongs to
 * the share session, because the records of all partitions in a response wait for each other.
 *
 * Invariants
 *  SH7  A response has no more records than its member's limit, which is the largest of one record,
 *       the paced size and the bulk size. After a lock has expired in a partition, the paced size
 * of each of its members is one record, because the jobs may have become slower for all.
 *
 * The *paced size* is what the member finishes in a quarter of the lock time. The other three
 * quarters are for slower jobs, and for clients that fetch ahead or from several brokers at once.
 * A member that was never measured gets what it asks for, as in Kafka.
 *
 * The *bulk size* is for members that need long for each poll, however few records it has. Smaller
 * deliveries would only lower their throughput. It keeps a large delivery that was finished in good
 * time, and doubles while the member takes little longer than for one record. Only a *trial* with a
 * few records can tell such a member from one with long jobs. Each failed trial delays the next.
 *
 * Thread: one at a time. Units: `*_ns` are monotonic nanoseconds.
 */
#ifndef FLUXMQ_BROKER_SHARE_PACE_H
#define FLUXMQ_BROKER_SHARE_PACE_H

#include <stdbool.h>
#include <stdint.h>

/* It starts as all zeros. */
struct share_pace {
    uint64_t record_ns; /* the average time for a record */
    uint64_t poll_ns;   /* the average time for a poll of one record, or for the quickest polls */
    uint64_t since_ns;  /* the last delivery or measurement; 0: it has had no delivery */
    uint64_t restarted_ns; /* when the paced size last went back to one record */
    int32_t paced;         /* 0: not measured */
    int32_t bulk;
    int32_t pause;      /* for how many measurements the last failed trial stopped the trials */
    int32_t pause_left; /* so many of them are still to come */
};

int32_t share_pace_limit(const struct share_pace *p);
/* Lowers the paced size to one record. A quick member then gets four times as many each time. A
 * member keeps its bulk size unless it has been idle or stuck for a lock time. */
void share_pace_restart(struct share_pace *p, int32_t lock_ms, uint64_t now_ns);
void share_pace_on_delivery(struct share_pace *p, uint64_t now_ns);
/* The member has accepted or rejected so many records. Released records do not count, because a job
 * that fails at once says nothing about one that succeeds. With `has_lost_locks`, it no longer held
 * some of them. */
void share_pace_on_finished(struct share_pace *p, int64_t records, bool has_lost_locks,
                            int32_t lock_ms, uint64_t now_ns);

#endif
