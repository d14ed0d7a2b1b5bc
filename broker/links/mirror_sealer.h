/* broker/links/mirror_sealer.h -- the leaders' part in a promotion or a failover.
 *
 * While a mirror is sealing, each leader reports its log's end as the cut, when that log is
 * replicated and synced. While it is aborting, each leader aborts the source's open transactions,
 * and reports when the markers are replicated and synced.
 *
 * The sealer keeps nothing for a partition. It compares the image with the replicas in passes, so a
 * new leader or a lost report needs no handling of its own.
 *
 * Thread: the meta thread, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_LINKS_MIRROR_SEALER_H
#define FLUXMQ_BROKER_LINKS_MIRROR_SEALER_H

#include "broker/context/node_context.h"

struct mirror_sealer;

/* Any thread. A static sentence that says what the replica's sealing waits for, or NULL. */
const char *mirror_sealer_problem(struct replica *r);

/* These follow the functions of links.h that have the same names. */
struct mirror_sealer *mirror_sealer_new(struct node *n);
void mirror_sealer_start(struct mirror_sealer *s);
void mirror_sealer_on_delta(struct mirror_sealer *s, const struct image_delta *delta);
void mirror_sealer_end(struct mirror_sealer *s, struct message *over);
void mirror_sealer_free(struct mirror_sealer *s);

#endif
