/* broker/cluster/kept_reports.h -- reports the offsets of the deleted partitions that this broker
 * has led.
 *
 * The state machine does not know whether a deleted topic had records. It needs that to choose the
 * topics that it forgets (KP7), and a restore needs it to say what is missing (KP8). The offsets
 * come from the broker's kept entries, so a broker that was down reports them when it is back.
 * This is a part of membership.h.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_BROKER_KEPT_REPORTS_H
#define FLUXMQ_BROKER_KEPT_REPORTS_H

#include "broker/replicas/kept_rules.h"

/* It starts zeroed, but for `node`. */
struct kept_reports {
    struct node *node;
    struct kept_review review;
    bool is_due, is_in_flight;
};

void kept_reports_tick(struct kept_reports *m);
void kept_reports_deinit(struct kept_reports *m);

#endif
