/* broker/links/promotion.h -- when a promotion may take its next step. This is a core.
 *
 * A promotion loses no record. It seals its mirrors when the source is quiet, the mirrors have all
 * records, and a later round has copied the configs and group offsets. It confirms the cuts only if
 * the source still ends there afterwards. A new coordinator can go on in any step, because it only
 * has to observe the source again.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_PROMOTION_H
#define FLUXMQ_BROKER_LINKS_PROMOTION_H

#include "broker/links/round_topics.h"

#define PROMOTION_STILL_MS 5000
/* A plan calls a source topic written to if its ends have changed within this time. */
#define PROMOTION_WRITES_MS 10000

enum promotion_step { PROMOTION_WAIT, PROMOTION_SEAL, PROMOTION_CONFIRM, PROMOTION_ABANDON };

struct promotion_input {
    const struct round_topics *list;
    const struct image *image;
    /* The round has read the source's ends between these two times. */
    uint64_t asked_ns, now_ns;
    /* NULL: the link copies no offsets. Otherwise why a copy is late, or "". */
    const char *offsets_obstacle;
};

/* Call it for each mirror in each round, so that a source that was quiet before the promotion need
 * not be watched again. */
void promotion_observe(struct round_topic *t, uint64_t now_ns);
/* `topics` are all mirrors of one promotion. It adds what each waits for to the report, and fills
 * `why` for PROMOTION_ABANDON. */
enum promotion_step promotion_decide(const struct promotion_input *in, struct round_topic **topics,
                                     int32_t count, struct round_report *report,
                                     struct errmsg *why);
/* Adds the lists `unchecked` and `source_writes`, which the plans of the commands need (Y21). */
void promotion_report(const struct round_topics *l, uint64_t now_ns, struct round_report *out);

#endif
