/* raft-meta/fsm/fsm_link_findings.h -- stores what a link has found out about its source (Y19).
 *
 * proto/meta_link.proto describes the commands, and raft-meta/image/link_notes.h the state.
 */
#ifndef FLUXMQ_RAFT_META_FSM_LINK_FINDINGS_H
#define FLUXMQ_RAFT_META_FSM_LINK_FINDINGS_H

#include "protocol/base/arena.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/link_notes.h"

MetaOutcome *fsm_link_findings(struct fsm_step *s, const MetaLinkFindings *c);
MetaOutcome *fsm_acknowledge_findings(struct fsm_step *s, const MetaAcknowledgeFindings *c);
/* Counts the offsets of a SKIP report. A repeated report counts no offset twice. */
void fsm_count_skip(struct mirror_partition *p, const MetaMirrorReports__Item *item);

/* A message with copies of the texts. The arena must have space for it. */
MetaLinkNotes *link_notes_to_proto(struct arena *a, struct str link, struct str kind,
                                   const struct link_notes *notes);
/* Stores the message's list. Returns false, and changes nothing, if the message is invalid. */
MUST_USE bool link_notes_take_proto(struct link_table *t, const MetaLinkNotes *m);

#endif
