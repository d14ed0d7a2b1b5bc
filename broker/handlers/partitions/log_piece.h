/* broker/handlers/partitions/log_piece.h -- serves a node that repairs its replica
 * (broker/replicas/repairer.h). Any replica responds, also one that is damaged itself.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_LOG_PIECE_H
#define FLUXMQ_BROKER_HANDLERS_LOG_PIECE_H

#include "broker/network/request.h"

/* Fills in the response's only partition, and ends the request. */
void log_piece_answer(struct request *r, const struct peer_piece_question *q,
                      struct offset_for_leader_epoch_response_epoch_end_offset *out);

#endif
