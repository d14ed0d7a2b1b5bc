/* broker/share/dead_letter_rights.h -- the rights with which a group's dead letters are written.
 *
 * SH9  A dead letter needs the rights of the user who last configured the group's dead letters.
 *
 * That user is stored among the group's configs, in the same command as the change, under a key
 * that no client can read or alter (broker/handlers/cluster/dead_letter_configs.h). The check at
 * each write covers what the check of that request cannot: topics that the group reads only later,
 * later denials, and two changes that race. A group without a stored user is not checked.
 *
 * Thread: a worker.
 */
#ifndef FLUXMQ_BROKER_SHARE_DEAD_LETTER_RIGHTS_H
#define FLUXMQ_BROKER_SHARE_DEAD_LETTER_RIGHTS_H

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

/* Its value is the client's address, a space, and the user's name. If the user has groups, a
 * newline, the list of the groups and another newline replace the space. */
#define DEAD_LETTER_USER_KEY "errors.deadletterqueue.configured.by"
/* The value for settings that a cluster link has copied. It has no right (Y22). */
#define DEAD_LETTER_USER_LINK "link"

struct worker;

/* Whether the group's failed records of `source` may go to `target`, which is created if it does
 * not exist. If not, `why` names the user and the missing right. */
MUST_USE bool dead_letter_rights_allow(struct worker *w, struct str group, struct str source,
                                       struct str target, struct errmsg *why);

#endif
