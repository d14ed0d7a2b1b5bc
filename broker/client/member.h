/* broker/client/member.h -- membership in a consumer group, by the classic protocol with the range
 * assignor, which Kafka's Java client and librdkafka offer by default.
 *
 * Thread: one. There is no heartbeat thread, so the caller must call member_heartbeat() often.
 */
#ifndef FLUXMQ_BROKER_CLIENT_MEMBER_H
#define FLUXMQ_BROKER_CLIENT_MEMBER_H

#include "broker/client/partitions.h"

#define MEMBER_ID_BYTES_MAX 512

/* Set the first two fields, and zero the rest. */
struct member {
    struct str group;
    struct str_array topics;
    char id[MEMBER_ID_BYTES_MAX];
    int32_t generation;
};

/* Joins the group, or joins it again, and adds the assigned partitions to an empty list. */
MUST_USE bool member_join(struct admin *a, struct member *m, struct partition_list *assigned);

enum member_state { MEMBER_STABLE, MEMBER_MUST_JOIN, MEMBER_FAILED };
enum member_state member_heartbeat(struct admin *a, struct member *m);
enum member_state member_commit(struct admin *a, struct member *m, const struct partition_list *l);
/* Leaves the group if it can, and keeps the recorded failure as it is. */
void member_leave(struct admin *a, struct member *m);

/* Adds the partitions of a classic member's assignment to a list, and sorts it. */
void member_read_assignment(struct admin *a, struct bytes assignment, struct partition_list *out);

#endif
