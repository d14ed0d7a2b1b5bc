/* broker/groups/group_expiry.h -- removes expired offsets, and evicts unused groups (GR7).
 *
 * The coordinator walks the groups of its worker. Every offsets.retention.check.interval.ms, such a
 * walk is a *look*: it begins, runs the survey, visits each group and ends.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_GROUP_EXPIRY_H
#define FLUXMQ_BROKER_GROUP_EXPIRY_H

#include "broker/groups/group_batch.h"
#include "raft-meta/groups/offset_expiry.h"

#define GROUP_EXPIRY_STEP 50 /* groups in one turn of the worker */

struct group_expiry;

/* It adds its commands to `batch`, and must live until that is idle. */
struct group_expiry *group_expiry_new(struct worker *w, struct group_batch *batch);
void group_expiry_free(struct group_expiry *x);

bool group_expiry_is_looking(const struct group_expiry *x);
void group_expiry_begin(struct group_expiry *x);
/* Near the limit of the metadata, it finds out which groups must go. Returns whether it needs
 * another turn before the first visit. */
bool group_expiry_survey(struct group_expiry *x);
/* Only a partition's leader knows where its log starts, so call this whoever coordinates the group.
 * It warns of unread records that will soon be deleted, and removes offsets below the start. */
void group_expiry_visit_as_leader(struct group_expiry *x, const struct image *i,
                                  const struct group_image *g);
/* `live` is the group's core, or NULL if the group is not running. */
void group_expiry_visit_as_coordinator(struct group_expiry *x, const struct image *i,
                                       const struct group_image *g, const struct group *live);
void group_expiry_end(struct group_expiry *x);

#endif
