/* broker/planner/loads.h -- folds the brokers' reports of their load into a layout.
 *
 * Before the first report, the layout has its nodes, its topics with their ids, and its partitions
 * with their leaders and replicas, in any order. All sizes and rates are 0. A broker
 * without a report stays like that.
 *
 * Pure. Ownership: borrows the layout, and keeps nothing of a report.
 */
#ifndef FLUXMQ_BROKER_PLANNER_LOADS_H
#define FLUXMQ_BROKER_PLANNER_LOADS_H

#include "broker/planner/layout.h"

#define LOADS_DIRS_MAX 256
/* A larger disk counts as this large. A report whose replicas add up to more is invalid. So no sum
 * over 4,096 nodes overflows. */
#define LOADS_BYTES_MAX ((int64_t)1 << 50)

struct loads {
    struct layout *layout;
    struct loads_entry *index; /* the partitions, by topic id and number */
    int32_t suspects;          /* partitions that a report has frozen */
};

void loads_init(struct loads *s, struct layout *l);
void loads_deinit(struct loads *s);

/* Call it at most once for each broker. It skips the replicas that the layout does not have there.
 * If the report is invalid or not that broker's, it changes nothing and returns false. */
MUST_USE bool loads_fold(struct loads *s, int32_t node_id, const struct peer_load *report);
/* The account of a directory's file system, in a report that loads_fold() has accepted. */
struct space_account loads_account(const struct peer_load_peer_load_dir *dir);

#endif
