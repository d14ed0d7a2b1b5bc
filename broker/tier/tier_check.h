/* broker/tier/tier_check.h -- the part of a sweep that finds missing, archived and expiring objects
 * (TS15).
 *
 * It only reads, so it also runs if the sweep may not delete. It shares the sweep's listings, and
 * its reads of the current manifest and its pages.
 *
 * Thread: that of the sweep.
 */
#ifndef FLUXMQ_BROKER_TIER_CHECK_H
#define FLUXMQ_BROKER_TIER_CHECK_H

#include "broker/tier/tier_task.h"
#include "storage/tier/tier_census.h"
#include "storage/tier/tier_garbage.h"

struct tier_check_result {
    uint64_t generation;                   /* of the manifest; 0: there was nothing to check */
    struct tier_loss losses[TIER_PRESENT]; /* by presence */
    struct tier_loss damage; /* the first suspect object that is damaged, and the last suspect */
    /* A lifecycle rule deletes objects this long after their upload. 0: the store names no rule. */
    int64_t lifetime_ms;
    int64_t safe_retention_ms; /* see tier_census_safe_retention_ms() */
};

enum tier_check_stage {
    TIER_CHECK_SKIPPED,
    TIER_CHECK_LISTING,
    TIER_CHECK_DONE,
    TIER_CHECK_FAILED
};

/* It begins as zeros, except for `suspects`. */
struct tier_check {
    struct tier_suspects suspects; /* TIER_CHECK_DONE leaves those that must be read again */
    enum tier_check_stage stage;
    struct tier_check_result result; /* in TIER_CHECK_DONE */
    struct errmsg why;               /* in TIER_CHECK_FAILED */
    /* Private. */
    struct tier_census census;
    int64_t manifest_expiry_ms, now_ms;
};

/* Reads the manifest of `state` and its pages, and keeps all their names in `garbage`. Returns the
 * status of a read that has failed, and then the sweep must not delete. */
MUST_USE enum s3_status tier_check_begin(struct tier_check *c, const struct tier_task *t,
                                         const struct tier_partition *state,
                                         struct tier_garbage *garbage, struct s3_failure *f);
/* In TIER_CHECK_LISTING, the check needs the listing of each chunk. Otherwise this does nothing. */
void tier_check_take_listing(struct tier_check *c, const struct tier_task *t,
                             const struct s3_listing *keys);
void tier_check_fail(struct tier_check *c, const struct errmsg *why);
/* Call it in every stage. It releases the check's memory. */
void tier_check_end(struct tier_check *c, const struct tier_task *t);

/* Reads the whole object, and compares it with its checksums. */
MUST_USE enum s3_status tier_check_object(struct tier_bucket *b, const struct tier_place *place,
                                          const struct tier_entry *object, struct s3_failure *f);

/* A borrower has no sweep (TS12), so this is its whole check, with listings of its own. */
void tier_check_borrowed(struct tier_check *c, struct tier_task *t);

#endif
