/* broker/cluster/replica_reports.h -- what this broker reports about its replicas.
 *
 * It reports offline replicas, log end offsets and log directory assignments. This is a part of
 * membership.h, which says when each function is called and on which thread.
 */
#ifndef FLUXMQ_BROKER_REPLICA_REPORTS_H
#define FLUXMQ_BROKER_REPLICA_REPORTS_H

#include "broker/cluster/own_proposal.h"
#include "protocol/base/line_budget.h"

struct replica_reports {
    struct node *node;
    struct line_budget offline_lines;
    bool ended; /* the node stops, so nothing more is proposed */
    bool telling_ends, telling_online;
    bool telling_homes, homes_are_told;
    bool home_is_kept;            /* of a single replica: see tell_home() */
    uint64_t homes_looked_at;     /* replica_manager_added() then; 0: look again */
    struct own_proposal *offline; /* replicas that went offline; NULL: none since the last one */
    bool offline_is_due;
    struct message offline_due;
    struct loop_timer report_again; /* some report of an offline replica was lost */
};

void replica_reports_init(struct replica_reports *m, struct node *n);
void replica_reports_attach(struct replica_reports *m, struct loop *meta_loop);
void replica_reports_end(struct replica_reports *m);

void replica_reports_offline(struct replica_reports *m, const struct log_identity *id,
                             const char *why);
/* Reports every replica that is offline now. Call it after registering and before unfencing. */
void replica_reports_all_offline(struct replica_reports *m);
void replica_reports_on_topics_changed(struct replica_reports *m);
void replica_reports_tick(struct replica_reports *m);

#endif
