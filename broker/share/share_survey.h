/* broker/share/share_survey.h -- both ends of SHARE_CALL_SURVEY, with which a group's coordinator
 * asks the partitions' leaders where records wait (SH8), and has them fix its start offsets (SH11).
 *
 * Thread: a worker.
 */
#ifndef FLUXMQ_BROKER_SHARE_SURVEY_H
#define FLUXMQ_BROKER_SHARE_SURVEY_H

#include "broker/share/share_client.h"
#include "broker/share/share_store_host.h"
#include "raft-meta/groups/group_share_survey.h"

/* It runs once on the same worker, and never inside share_survey_start(). A partition whose leader
 * has not responded counts as having no backlog. The arguments are valid only during the call. */
typedef void share_survey_fn(struct worker *w, struct str group,
                             const struct group_share_survey *survey);

/* Takes `survey` over, which must have a partition to ask for. */
void share_survey_start(struct worker *w, struct str group, struct group_share_survey *survey,
                        share_survey_fn *done);

/* On the partition's leader. The outcome's value is one byte, an enum share_backlog. */
MUST_USE enum err share_survey_serve(struct worker *w,
                                     const struct peer_share_request_peer_share_call *call,
                                     uint64_t caller_index, struct share_outcome *out);

#endif
