/* broker/replicas/dir_rules.h -- what the image and the configs say about this node's log
 * directories.
 *
 * Thread: any. No function waits for a disk.
 */
#ifndef FLUXMQ_BROKER_DIR_RULES_H
#define FLUXMQ_BROKER_DIR_RULES_H

#include "broker/context/node_context.h"

/* Whether the feature level allows moves. */
bool dir_rules_apply(const struct image *i);
/* Whether the directory is online, healthy and not cordoned. */
bool dir_rules_is_target(const struct node *n, const struct image *i, int index);
/* Whether every directory that has not failed is cordoned. */
bool dir_rules_all_cordoned(const struct node *n, const struct image *i);
/* Whether the node's registration still says otherwise. */
bool dir_rules_owes_cordon(const struct node *n, const struct image *i);
/* Whether the node is in the ISR or the ELR. */
bool dir_rules_is_electable(const struct partition_image *p, int32_t node_id);
/* Whether a reassignment is adding the node's replica. */
bool dir_rules_is_adding(const struct partition_image *p, int32_t node_id);
/* DM5: whether this node may give up its log of the partition and begin an empty one. */
bool dir_rules_may_remake(const struct node *n, const struct image *i,
                          const struct log_identity *id);
/* Whether the image has the log in the directory where it is. */
bool dir_rules_is_assigned(const struct node *n, const struct image *i, const struct log *l);
/* DM3, at the start. This one renames directories. */
void dir_rules_settle_copies(struct node *n);
/* LD2: whether this node must neither create nor serve its replica yet, because the log may be in a
 * late directory. With `is_new`, the replica was assigned while this process ran. */
bool dir_rules_awaits_late_dir(const struct node *n, const struct partition_image *p,
                               const struct log_identity *id, bool is_new);

#endif
