/* raft-meta/fsm/healing.h -- what the controller's own moves may do (docs/internals/healing.md).
 *
 * The controller plans on an image that may be out of date when its command is applied, and it may
 * have been deposed by then. So the state machine checks each move again.
 *
 * Invariants, from HEALING_LEVEL on
 *  HL1  Neither the start nor the cancellation of a healing move shrinks an ISR, or elects a leader
 *       from outside the ISR. Only a growth (factor_growth.h) changes the replication factor.
 *  HL2  Healing changes no pinned topic and no move of an operator. It neither adds nor removes a
 *       replica on a node in maintenance.
 *  HL3  No healing move starts during a restore, or after a rack or many brokers have vanished.
 *  HL4  A replica is replaced only after it has been out of sync for
 *       cluster.healing.broker.timeout.ms. Only the controller knows that time. Below
 *       PROBATION_LEVEL, a fenced broker also keeps its replicas until it has been fenced so long.
 *  HL5  A change of configs cancels the moves that it forbids, unless that would break HL1.
 *  HL9  From PROBATION_LEVEL on, only a replacement may move a partition wholly onto brokers that
 *       are on probation.
 *
 * Pure.
 */
#ifndef FLUXMQ_RAFT_META_HEALING_H
#define FLUXMQ_RAFT_META_HEALING_H

#include "meta_command.pb-c.h"
#include "protocol/base/move_reason.h"
#include "raft-meta/image/image.h"

#define HEALING_KEY          "cluster.healing"
#define HEALING_TIMEOUT_KEY  "cluster.healing.broker.timeout.ms"
#define HEALING_INTERVAL_KEY "cluster.healing.interval.ms"
#define HEALING_PINNED_KEY   "healing.pinned"

enum healing_mode { HEALING_OFF, HEALING_REPORT, HEALING_ON };

/* As in "gone_broker", and in "to replace a broker that is gone". Any number is allowed. */
const char *move_reason_name(int reason);
const char *move_reason_text(int reason);

/* `value` is that of HEALING_KEY. Below HEALING_LEVEL, the mode is always HEALING_OFF. */
enum healing_mode healing_mode_of(const struct image *i, struct str value);
bool healing_is_pinned(const struct image *i, struct str topic);
/* HL4. `now_ms` is a cluster time. A node that is no longer registered is gone too. */
bool healing_broker_is_gone(const struct image *i, int32_t node, int64_t now_ms,
                            int64_t timeout_ms);
/* HL3. If it returns true, `why` is a clause that follows "because". */
bool healing_must_wait(const struct image *i, int64_t timeout_ms, struct errmsg *why);
/* The same for registered brokers that are down or out of sync, each since its own time. */
struct healing_absence {
    const struct broker_image *broker;
    int64_t since_ms;
};
bool healing_is_mass_failure(const struct image *i, const struct healing_absence *all,
                             int32_t count, int64_t timeout_ms, struct errmsg *why);
/* HL9. A broker is on probation until it has been up for the timeout. If no broker has been, as in
 * a new cluster, none is safer than another, and none is on probation. */
bool healing_is_on_probation(const struct image *i, int32_t node, int64_t now_ms,
                             int64_t timeout_ms);
/* Whether a move for this reason may start or go on. A growth needs only that healing is not off.
 */
bool healing_mode_allows(enum healing_mode mode, int reason);
/* HL1. Whether `p` has a healing move whose new replicas have nothing that others may lack. */
bool healing_may_cancel(const struct partition_image *p);

/* ---- for the state machine ---- */

MUST_USE bool healing_admits_command(const struct image *i, const MetaHealing *h,
                                     struct errmsg *why);
/* Returns why the item is refused, or NULL. */
const char *healing_refuses_item(const struct image *i, const struct topic_image *t,
                                 const MetaAlterReassignments__Item *in, const MetaHealing *h);
/* Whether the configs of `after` turn healing off, and those of `before` did not. */
bool healing_is_stopped(const struct image *before, const struct image *after);
/* HL2, for a move that is running. */
bool healing_may_go_on(const struct image *i, const struct topic_image *t,
                       const struct partition_image *p);

#endif
