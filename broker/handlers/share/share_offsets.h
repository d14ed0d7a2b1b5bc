/* broker/handlers/share/share_offsets.h -- what the three APIs of start offsets have in common.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_SHARE_OFFSETS_H
#define FLUXMQ_BROKER_HANDLERS_SHARE_OFFSETS_H

#include "broker/network/request.h"

/* Waits for a barrier, and then calls next(). So the image has every topic and share partition that
 * the client can know of. `e` is ERR_COORDINATOR_NOT_AVAILABLE if the quorum has not answered. */
void share_offsets_catch_up(struct request *r, void (*next)(struct request *r, enum err e));
/* Checks the feature level, the group's id, and that this node coordinates the group. */
MUST_USE enum err share_offsets_check_group(const struct request *r, const struct image *i,
                                            struct str group);
/* The text for an error of these APIs, or the null string. */
struct str share_offsets_message(enum err e);
int32_t share_offsets_timeout_ms(const struct request *r);
/* Serves an AlterShareGroupOffsets with OWN_TAG_SHARE_DROPS, after share_offsets_catch_up(). */
void share_drops_clear(struct request *r, enum err e);

#endif
