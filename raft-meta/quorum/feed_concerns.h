/* raft-meta/quorum/feed_concerns.h -- which observers need a command at once (Q50).
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_RAFT_META_FEED_CONCERNS_H
#define FLUXMQ_RAFT_META_FEED_CONCERNS_H

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/concerns.h"

/* Adds the proposer of offset commits, transactions and reports of markers, and every node for any
 * other command. fsm_note_concerns() adds the other brokers that a transaction concerns. */
void feed_concerns_add(struct concerns *out, const MetaCommand *c);

#endif
