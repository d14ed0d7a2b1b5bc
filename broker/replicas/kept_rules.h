/* broker/replicas/kept_rules.h -- what the image and the configs ask a replica to keep for a
 * restore, and what a restored replica is made of.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_KEPT_RULES_H
#define FLUXMQ_BROKER_KEPT_RULES_H

#include "protocol/base/keep_order.h"
#include "raft-meta/image/kept_table.h"
#include "storage/dir/log_dir_kept.h"

struct config;
struct node;

/* log.deleted.retention.ms, or 0 below its feature level. */
int64_t kept_rules_keep_ms(const struct config *c, const struct image *i);
/* For a DeleteRecords. The caller fills in the offsets. */
struct keep_order kept_rules_order(const struct config *c, const struct image *i,
                                   const struct topic_image *t);
/* If the topic's retention is shorter in `after`, its replicas here keep what that takes. Call this
 * before they get the new configs. `before` may be NULL. */
void kept_rules_follow_retention(struct node *n, const struct image *before,
                                 const struct image *after, const struct topic_image *t);
/* Call this before a replica is removed. Returns the high watermark with which this node keeps it,
 * or -1 if its topic is not kept. */
int64_t kept_rules_prepare_entry(struct node *n, const struct image *i, const struct uuid *topic_id,
                                 int32_t partition);

/* False if the partition was not restored, or no entry counts for it any more. */
bool kept_rules_origin(const struct image *i, const struct topic_image *t, int32_t partition,
                       struct log_origin *out);
/* Call this before the log gets its replica. */
void kept_rules_begin_log(const struct image *i, const struct topic_image *t, struct log *l);

/* A number that changes with each purge, and is the same after a restart. */
uint64_t kept_rules_purge_stamp(const struct image *i);

/* What the kept entries were last compared with. It starts zeroed. */
struct kept_review {
    struct kept_table table;
    uint64_t entry_changes;
};
/* Whether records may have been purged since the last review. */
bool kept_review_has_new_purge(const struct kept_review *last, const struct image *i);
/* True once after each change of the table or of the entries. */
bool kept_review_is_due(struct kept_review *last, const struct image *i, uint64_t entry_changes);
void kept_review_deinit(struct kept_review *last);

#endif
