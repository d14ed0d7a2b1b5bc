/* raft-meta/fsm/fsm_acl.h -- the commands that create and delete ACLs.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_RAFT_META_FSM_ACL_H
#define FLUXMQ_RAFT_META_FSM_ACL_H

#include "meta_command.pb-c.h"
#include "raft-meta/image/acl.h"

/* The limits of one DeleteAcls command. Its outcome lists what was deleted and stays in the image,
 * and elections wait while the command is applied. An ACL counts once for each filter. */
#define ACL_DELETE_COUNT_MAX      10000 /* Kafka's limit */
#define ACL_DELETE_TEXT_BYTES_MAX ((int64_t)4 << 20)
#define ACL_DELETE_LOOKED_AT_MAX  500000

struct fsm_step;

MetaOutcome *fsm_create_acls(struct fsm_step *s, const MetaCreateAcls *c);
MetaOutcome *fsm_delete_acls(struct fsm_step *s, const MetaDeleteAcls *c);

/* Both convert an ACL or a filter, and the result borrows its strings. */
struct acl acl_from_proto(const MetaAcl *m);
void acl_to_proto(const struct acl *a, MetaAcl *out);

#endif
