/* broker/client/share_member.h -- membership in a share group (KIP-932).
 *
 * Thread: one. There is no heartbeat thread, so the caller must call share_member_keep() often.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SHARE_MEMBER_H
#define FLUXMQ_BROKER_CLIENT_SHARE_MEMBER_H

#include "broker/client/partitions.h"

struct share_member {
    struct str group;
    char id[UUID_TEXT_SIZE];
    int32_t epoch;           /* 0: it has to join */
    struct str_array topics; /* borrowed; the caller may replace them between calls */
    int64_t due_ms;          /* of the next heartbeat */
    bool has_new_assignment; /* the caller clears it */
    const struct share_group_heartbeat_response_assignment *assignment; /* may be NULL */
    struct arena responses[2]; /* one keeps the assignment while the other is reused */
    int reused;
};

void share_member_init(struct share_member *m, struct str group);
void share_member_deinit(struct share_member *m);
/* Sends a heartbeat if one is due. A member that the group has removed joins again. */
MUST_USE bool share_member_keep(struct admin *a, struct share_member *m);
/* The partition must have its topic id. */
bool share_member_has(const struct share_member *m, const struct listed_partition *p);
/* If this fails, the group removes the member after its session timeout. */
void share_member_leave(struct admin *a, struct share_member *m);

#endif
