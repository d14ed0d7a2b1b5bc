/* broker/client/member.h -- membership in a consumer group, by the classic protocol. It offers
 * the assignors of strategy.h, and gives up all its partitions whenever it joins.
 *
 * Thread: one. There is no heartbeat thread, so the caller must call member_heartbeat() often.
 */
#ifndef FLUXMQ_BROKER_CLIENT_MEMBER_H
#define FLUXMQ_BROKER_CLIENT_MEMBER_H

#include "broker/client/strategy.h"

#define MEMBER_ID_BYTES_MAX 512

/* Set the first field, and zero the rest. */
struct member {
    struct str group;
    char id[MEMBER_ID_BYTES_MAX];
    int32_t generation;
    enum strategy strategy; /* the one that the group has chosen */
    /* If it leads the group: the topics of all members, and the number of their partitions. */
    struct str_array led_topics;
    int32_t led_partition_count;
};

/* Joins the group, or joins it again, and adds the assigned partitions to an empty list. The member
 * uses memory of `a->arena` until the next call. */
MUST_USE bool member_join(struct admin *a, struct member *m, struct str_array topics,
                          struct partition_list *assigned);

enum member_state { MEMBER_STABLE, MEMBER_MUST_JOIN, MEMBER_FAILED };
enum member_state member_heartbeat(struct admin *a, struct member *m);
enum member_state member_commit(struct admin *a, struct member *m, const struct partition_list *l);
/* The leader must start a rebalance if the topics of any member have got more partitions. */
enum member_state member_check_topics(struct admin *a, const struct member *m);
/* Leaves the group if it can, and keeps the recorded failure as it is. */
void member_leave(struct admin *a, struct member *m);

/* Adds the partitions of a classic member's assignment to a list, and sorts it. */
void member_read_assignment(struct admin *a, struct bytes assignment, struct partition_list *out);

#endif
