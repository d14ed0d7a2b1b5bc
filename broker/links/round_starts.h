/* broker/links/round_starts.h -- whether the mirrors have deleted what the source has. This is a
 * core.
 *
 * Only the leaders move a log start offset, and only after a later copy of the group offsets (Y5).
 * A round compares the start offsets of both clusters. While a deletion is pending, it announces
 * each copy of offsets at once.
 *
 * Y20: a promotion seals and confirms its mirrors only if they have followed the source's start
 * offsets.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_STARTS_H
#define FLUXMQ_BROKER_LINKS_ROUND_STARTS_H

#include "broker/links/promotion.h"

/* The source's retention may never stand still in all partitions at once. So a promotion that waits
 * for nothing else takes new start offsets only in so many rounds. */
#define ROUND_STARTS_TRIES_MAX 10

/* Whether the round asks the source, or this cluster, for the topic's start offsets. */
bool round_starts_needs_source(const struct round_topic *t);
bool round_starts_needs_local(const struct round_topic *t);

/* Remembers the source's start offsets. Call it after round_topics_confirm(). */
void round_starts_take(struct round_topics *l);
/* Whether a mirror that fetches still has records that the source has deleted. */
bool round_starts_are_pending(const struct round_topics *l);
/* Takes the step that a promotion would take otherwise, and returns the one that Y20 allows. The
 * other arguments are those of promotion_decide(). */
enum promotion_step round_starts_allow(enum promotion_step step, struct round_topic **topics,
                                       int32_t count, struct round_report *report,
                                       struct errmsg *why);
/* Names the topics that start at another offset than their source. Call it once in a round. */
void round_starts_report(struct round_topics *l, const struct image *i, struct round_report *out);

#endif
